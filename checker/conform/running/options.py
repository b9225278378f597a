"""The options of `conform run`, and which of them select nothing."""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from malachi_model.checker.conform.frontend.scenarios.defensive import DEFENSIVE
from malachi_model.checker.conform.frontend.scenarios.exhaustive import SOURCES
from malachi_model.checker.conform.frontend.selection import ConformSettings, needs_random_scenarios
from malachi_model.checker.conform.running.reports import ReportPaths
from malachi_model.checker.support.exits import Exit, unknown_name
from malachi_model.checker.support.verdicts import (
    Untested,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOptions(ConformSettings):
    """The options of `conform run`, including those that are not part of `ConformSettings`."""

    reports: ReportPaths
    scopes: tuple[str, ...]
    jobs: int
    no_shrink: bool
    exitfirst: bool
    verbose: bool
    configured: frozenset[str]
    """The names of the settings that come from the configuration file."""
    typed: frozenset[str]
    """Those that come from the command line."""


def refuse_unknown_scopes(scopes: tuple[str, ...]) -> None:
    """Raise an error for a scope whose transitions cannot be tested exhaustively."""
    for scope in scopes:
        if scope not in SOURCES and not scope.startswith("machine"):
            known = (*SOURCES, "machine")
            raise unknown_name("scope of transitions", scope, known, "conform run --help")


DECIDING = {"files", "scopes", "level", "no_shrink", "known_path", "start_ms", "turn_ms", "effects"}
"""The options that affect which scenarios exist, or what their results are."""


def repeated_options(scopes: tuple[str, ...], profiles: tuple[str, ...]) -> set[str]:
    """Return the options that the command after `See it again:` repeats.

    With `--exhaustive` it also repeats `--profile`, because the generated scenarios are numbered
    within the selected profiles.
    """
    is_narrowed = scopes or DEFENSIVE in profiles
    return DECIDING | ({"profiles"} if is_narrowed else set())


EXACT_NAME = re.compile(r"([^*?\[]|\[[*?\[]\])+")
"""A pattern of `--only` in which every wildcard is escaped."""


def unmet_items(asked: RunOptions, unmet: Iterable[tuple[str, str]]) -> Iterator[Untested]:
    """Yield an item for each request of which nothing runs. A default is not a request."""
    # The command after `See it again:` has to pass once its one scenario does.
    is_rerun = (
        "only" in asked.typed and len(asked.only) == 1 and EXACT_NAME.fullmatch(asked.only[0])
    )
    excused = repeated_options(asked.scopes, asked.profiles) if is_rerun else set()
    reason = "none of its scenarios is selected"
    for setting, option in unmet:
        if setting in asked.typed:
            yield Untested(option, reason, Exit.NOTHING, is_optional=setting in excused)
        elif setting in asked.configured:
            yield Untested(f"the configured {option}", reason, is_optional=True)
    if not (asked.walks or asked.files) and needs_random_scenarios(asked.only):
        is_configured = "walks" in asked.configured
        setting = "the setting `walks`" if is_configured else "--runs"
        yield Untested("all walks, both random and stored", f"{setting} is 0", is_optional=True)


def selection_phrase(asked: RunOptions) -> str:
    """Return the user's selection options for a message, such as " by --only roll-*", or ""."""
    named = {"--scenarios": asked.files, "--profile": asked.profiles, "--only": asked.only}
    said = [f"{option} {each}" for option, several in named.items() for each in several]
    return f" by {', '.join(said)}" if said else ""
