"""Collects the options of `conform run` from the command line and the configuration file.

It also works out which of them the command that replays a failure has to repeat.
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from malachi_model.checker.commands.conform.run_reports import ReportPaths
from malachi_model.checker.commands.options import given_parameters, is_on_command_line
from malachi_model.checker.conform.frontend.reports.summary import Rerun
from malachi_model.checker.conform.frontend.runner import configuration
from malachi_model.checker.conform.frontend.runner.configuration import (
    NAMES_ADAPTER,
    AdapterSpec,
)
from malachi_model.checker.conform.frontend.scenarios.defensive import DEFENSIVE
from malachi_model.checker.conform.frontend.scenarios.exhaustive import SOURCES
from malachi_model.checker.conform.frontend.selection import ConformSettings, needs_random_scenarios
from malachi_model.checker.model.malachi.fixes.declared_fixes import NO_FIXES
from malachi_model.checker.support.exits import Exit, unknown_name
from malachi_model.checker.support.report_files import applied_configuration
from malachi_model.checker.support.verdicts import (
    Untested,
)
from malachi_model.reference.repair_table import REPAIRS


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


def collect_options(given: dict[str, Any]) -> RunOptions:
    """Collect the command-line options into a `RunOptions`."""
    left = dict(given)
    named = {name: left[name] for name in AdapterSpec.__dataclass_fields__}
    left = {name: left[name] for name in left.keys() - named.keys() | {"repairs"}}
    written = {name: left.pop(name) for name in ReportPaths.__dataclass_fields__}
    adapter = AdapterSpec(**named)
    rerun = rerun_arguments(given, adapter)
    return RunOptions(adapter=adapter, reports=ReportPaths(**written), rerun=rerun, **left)


def with_configured_options(given: dict[str, Any]) -> dict[str, Any]:
    """Return the options, with those that the user left out read from the configuration file.

    `config` is the file that applies, and `folder` is the working directory of its program.
    """
    path = given["config"] or applied_configuration()
    merged = {**given, "config": path, "folder": None, "fixed": NO_FIXES, "configured": frozenset()}
    merged["protocol"] = "today" if merged.pop("protocol_name") == "today" else "documented"
    if path is None:
        return merged
    names_adapter = any(given[name] for name in NAMES_ADAPTER)
    left_out = {*NAMES_ADAPTER, "folder"} if names_adapter else set()
    if given["repairs"]:  # These options choose a protocol too.
        left_out.add("protocol")
    configured = {
        name: value
        for name, value in configuration.read_configuration(path).items()
        if name not in left_out and not is_on_command_line(name)
    }
    return merged | configured | {"configured": frozenset(configured)}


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
        is_on_command_line("only") and len(asked.only) == 1 and EXACT_NAME.fullmatch(asked.only[0])
    )
    excused = repeated_options(asked.scopes, asked.profiles) if is_rerun else set()
    reason = "none of its scenarios is selected"
    for setting, option in unmet:
        if is_on_command_line(setting):
            yield Untested(option, reason, Exit.NOTHING, is_optional=setting in excused)
        elif setting in asked.configured:
            yield Untested(f"the configured {option}", reason, is_optional=True)
    if not (asked.walks or asked.files) and needs_random_scenarios(asked.only):
        is_configured = "walks" in asked.configured and not is_on_command_line("walks")
        setting = "the setting `walks`" if is_configured else "--runs"
        yield Untested("all walks, both random and stored", f"{setting} is 0", is_optional=True)


def rerun_arguments(given: dict[str, Any], adapter: AdapterSpec) -> Rerun:
    """Return the arguments that replay a scenario with this run's settings and adapter."""
    deciding = repeated_options(given["scopes"], given["profiles"])
    options = [] if given["config"] is None else ["--config", str(given["config"])]
    for each in given_parameters():
        if each.name in deciding:
            value = given[each.name]
            for one in value if isinstance(value, tuple) else (value,):
                options += [each.opts[0]] if one is True else [each.opts[0], str(one)]
    if repairs := given["repairs"]:
        options += repair_arguments(repairs)
    elif is_on_command_line("protocol"):
        options += ["--protocol", adapter.protocol]
    if any(map(is_on_command_line, ("argv", "address", "reference"))):
        return Rerun(tuple(options), adapter.arguments)
    return Rerun(tuple(options), ("--tcp",) if is_on_command_line("tcp") else ())


def repair_arguments(repairs: tuple[str, ...]) -> list[str]:
    """Return the command-line options that select these repairs."""
    return ["--repaired"] if len(repairs) == len(REPAIRS) else ["--repairs", ",".join(repairs)]


def selection_phrase(asked: RunOptions) -> str:
    """Return the user's selection options for a message, such as " by --only roll-*", or ""."""
    named = {"--scenarios": asked.files, "--profile": asked.profiles, "--only": asked.only}
    said = [f"{option} {each}" for option, several in named.items() for each in several]
    return f" by {', '.join(said)}" if said else ""
