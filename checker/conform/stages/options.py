"""The options of `conform run`, and which of them select nothing."""

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, fields
from pathlib import Path

from malachi_model.checker.conform.frontend.checking.mismatches import BREAKDOWNS
from malachi_model.checker.conform.frontend.playing.configuration import NAMES_ADAPTER
from malachi_model.checker.conform.frontend.playing.suite_run import WALK
from malachi_model.checker.conform.frontend.results.summary import SearchResults, Summary
from malachi_model.checker.conform.frontend.scenarios.defensive import DEFENSIVE, realistic_scenario
from malachi_model.checker.conform.frontend.scenarios.exhaustive import SOURCES, Exhaustive
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.scenarios.selected_walks import PREFIX
from malachi_model.checker.conform.frontend.selection import (
    FOUNDATION,
    ConformSettings,
    needs_random_scenarios,
)
from malachi_model.checker.support.exits import CommandError, Exit, unknown_name
from malachi_model.checker.support.overwrites import FILES
from malachi_model.checker.support.verdicts import Untested


@dataclass(frozen=True, slots=True)
class ReportPaths:
    """The paths of the requested reports. Fields are named after the options of `conform run`."""

    events_path: Path | None = None
    junit_path: Path | None = None
    markdown_path: Path | None = None
    sarif_path: Path | None = None
    transcript_path: Path | None = None
    html_path: Path | None = None
    save: Path | None = None
    write_known: Path | None = None

    @property
    def need_messages(self) -> bool:
        """Whether a requested report needs the messages exchanged with the adapter."""
        return self.html_path is not None or self.transcript_path is not None

    def declare(self) -> None:
        """Note the reports, which a configuration may name. Raises CommandError for an input."""
        for field in fields(self):
            if (path := getattr(self, field.name)) is None:
                continue
            if field.name.endswith("_path"):
                FILES.add_output(path, f"--{field.name.removesuffix('_path')}")
            else:  # a folder, or a list that is read before it is replaced
                FILES.add_input(path, "--out" if field.name == "save" else "--write-known")


@dataclass(frozen=True, slots=True, kw_only=True)
class RunOptions(ConformSettings):
    """The options of `conform run`, including those that are not part of `ConformSettings`."""

    reports: ReportPaths
    scopes: tuple[str, ...]
    jobs: int
    no_shrink: bool
    no_search: bool
    exitfirst: bool
    verbose: bool
    configured: frozenset[str]
    """The names of the settings that come from the configuration file."""
    typed: frozenset[str]
    """Those that come from the command line."""

    @property
    def is_as_configured(self) -> bool:
        """Whether the configuration alone names this adapter and its protocol."""
        others = {*NAMES_ADAPTER, "tcp", "protocol", "repairs"}
        return self.config is not None and self.typed.isdisjoint(others) and not self.repairs

    def refuse_conflicts(self) -> None:
        """Raise CommandError for options that cannot work together."""
        if self.jobs < 1 or (self.jobs > 1 and self.adapter.address is not None):
            raise CommandError("-j must be 1 or more, and exactly 1 with --connect")
        for scope in self.scopes:
            if scope not in SOURCES and not scope.startswith("machine"):
                known = (*SOURCES, "machine")
                raise unknown_name("scope of transitions", scope, known, "conform run --help")
        if self.accept and (reason := self._why_search_is_left_out()):
            raise CommandError(f"--accept needs the search, and there is none: {reason}")
        if self.accept and self.reports.write_known:
            raise CommandError("--accept and --write-known exclude each other: leave one out")

    def _why_search_is_left_out(self) -> str:
        reasons = {
            "left out by --no-search": self.no_search,
            "`check machine` searches the reference": self.adapter.reference,
            "this run selects scenarios": self.only or self.profiles or self.files,
        }
        return next((reason for reason, applies in reasons.items() if applies), "")

    def why_no_search(self, summary: Summary) -> str:
        """Return why no search of the machine follows some scenarios, or an empty string."""
        if reason := self._why_search_is_left_out():
            return reason
        outcomes = {each.result.outcome for each in summary.weighed}
        reasons = {
            "the scenarios did not end": not summary.is_whole,
            "the adapter lacks calls": "unsupported" in outcomes,
            "the adapter broke down": outcomes & BREAKDOWNS,
            "a scenario had another result when it was repeated": "flaky" in outcomes,
        }
        return next((reason for reason, applies in reasons.items() if applies), "")

    def without_search(self, reason: str) -> SearchResults:
        """Return what a run lacks without the search. Only that can judge a fix of the user's."""
        unjudged = "only the search can judge this fix"
        own = (Untested(fix.entry, unjudged) for fix in self.adapter.fixed.own_ways)
        return SearchResults((*own, Untested("the search", reason, is_optional=not self.accept)))


DECIDING = {"files", "scopes", "level", "no_shrink", "known_path", "start_ms", "turn_ms", "effects"}
"""The options that affect which scenarios exist, or what their results are."""


def repeated_options(scopes: tuple[str, ...], profiles: tuple[str, ...]) -> set[str]:
    """Return the options that the command after `See it again:` repeats.

    With `--exhaustive` it also repeats `--profile`, because the generated scenarios are numbered
    within the selected profiles.
    """
    is_narrowed = scopes or DEFENSIVE in profiles
    return DECIDING | ({"profiles"} if is_narrowed else set())


def unmet_requests(
    asked: ConformSettings,
    available: Sequence[Scenario],
    scopes: Sequence[Exhaustive],
    selected: Sequence[Scenario],
) -> Iterator[tuple[str, str]]:
    """Yield the setting and the option of each, such as `("profiles", "--profile heal")`.

    A folder or a scope that has no scenario to begin with is reported by `Summary.gaps` instead.

    For example, `--profile core --profile heal --only 'core-*'` selects no scenario of `heal`.
    """
    for profile in asked.profiles:
        if not any(_tests_profile(scenario, profile) for scenario in selected):
            yield "profiles", f"--profile {profile}"

    seeds = range(asked.seed, asked.seed + asked.walks)
    if seeds and not any(_is_drawn_from(scenario, seeds) for scenario in selected):
        yield "walks", f"--runs {asked.walks}"

    names = {scenario.id for scenario in selected}
    for scope in scopes:
        if scope.scenarios and names.isdisjoint(scenario.id for scenario in scope.scenarios):
            yield "scopes", f"--exhaustive {scope.scope}"

    for path in asked.files:
        below = {one.id for one in available if one.path and one.path.is_relative_to(path)}
        if below and names.isdisjoint(below):
            yield "files", f"--scenarios {path}"


def _tests_profile(scenario: Scenario, profile: str) -> bool:
    """Whether a scenario tests a profile (group of calls), beyond using it for its setup."""
    if profile == DEFENSIVE:
        return realistic_scenario(scenario) is not scenario
    return profile in {*scenario.reported_profiles, *(scenario.called_profiles - FOUNDATION)}


def _is_drawn_from(scenario: Scenario, seeds: range) -> bool:
    """Whether a scenario is a random one, such as `walk-core-3`, with one of these seeds."""
    name = scenario.id
    if scenario.path is not None or not name.startswith(WALK) or name.startswith(PREFIX):
        return False
    _, _, seed = name.split("-", maxsplit=2)
    return int(seed) in seeds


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
