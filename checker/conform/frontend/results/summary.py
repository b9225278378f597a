"""Summarises a run: its failures by cause, its counts, and the level it reached.

The conformance *level* says what is compared: L0 only the form of messages, L1 also replies, L2
also the frontend's requests, and L3 also its state.

A *profile* is a group of calls, and reaches the lowest level that any of its scenarios does. For
example, if one scenario of `roll` leaves a wrong state and all of `core` pass, the run's *claim* is
`L3 core; L2 roll`.
"""

import os
import re
import shlex
import string
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from glob import escape
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.calls.calls import PROFILES
from malachi_model.checker.conform.frontend.checking import mismatches
from malachi_model.checker.conform.frontend.checking.mismatches import (
    DIFFERENCES,
    OUTCOMES,
    CallMismatch,
    Outcome,
)
from malachi_model.checker.conform.frontend.playing.accepted import (
    NOTHING_ACCEPTED,
    Acceptance,
    FoundChange,
    Sighting,
)
from malachi_model.checker.conform.frontend.playing.suite_run import WALK, ShrunkFailure
from malachi_model.checker.conform.frontend.results import known_failures
from malachi_model.checker.conform.frontend.results.diagnosis import find_shared_defects
from malachi_model.checker.conform.frontend.results.hashes import (
    PLACEMENT,
    POSITION,
    RING,
    causes_of_hashes,
)
from malachi_model.checker.conform.frontend.results.known_failures import (
    CheckedResult,
    Mistakes,
    SharedDefect,
)
from malachi_model.checker.conform.frontend.results.open_bugs import entries_to_declare
from malachi_model.checker.conform.frontend.scenarios.exhaustive import Exhaustive
from malachi_model.checker.conform.frontend.scenarios.probes import ProbeResults
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    profiles_in_name,
    shipped_names,
    shipped_scenario,
)
from malachi_model.checker.conform.source.changes import commits_behind
from malachi_model.checker.conform.transport.messages import LEVELS
from malachi_model.checker.conform.transport.pipes_and_sockets import BadEnding
from malachi_model.checker.model.malachi.fixes.declared_fixes import NO_FIXES, DeclaredFixes
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.values import grouped
from malachi_model.checker.support.verdicts import (
    Failed,
    Item,
    Untested,
)
from malachi_model.checker.support.wording import counted, listed
from malachi_model.reference.releases import Release
from malachi_model.spec.clauses import sentence_of


def claim_of_run(
    shown: Iterable[tuple[str | None, Sequence[str]]],
    seen: Collection[str],
    *,
    is_whole: bool = True,
) -> str:
    """Return the claim of a run: the conformance level that each profile passed.

    The claim also says how much was tested, as in `L1 core (of a selection: 4 of the 61 scenarios
    that ship)`. For an interrupted run it begins with `partial`. Programs read this form in stored
    reports; people get `claim_in_words`.

    `shown` holds, for each scenario, the level that it passed and its profiles (groups). `seen`
    holds the ids of the scenarios that were played.
    """
    levels = list(shown)
    text = format_claim(levels)
    if not is_whole:
        return f"partial ({text} of what was played)"
    claimed_profiles = {
        profile for profile, level_index in profile_levels(levels).items() if level_index >= 0
    }
    required = {
        name
        for name in shipped_names()
        if claimed_profiles.issuperset(
            profiles_in_name(name) or shipped_scenario(name).reported_profiles
        )
    }
    played = required.intersection(seen)
    if played == required:
        return text
    return f"{text} (of a selection: {len(played)} of the {len(required)} scenarios that ship)"


def format_claim(shown: Iterable[tuple[str | None, Sequence[str]]]) -> str:
    """Format the level that each profile (group of scenarios) passed, such as `L1 core`.

    `shown` holds the level that each scenario passed, with the scenario's profiles.
    """
    reached = profile_levels(shown)
    phrases = []
    for level_index in range(len(LEVELS) - 1, -1, -1):
        names = [one for one in PROFILES if reached.get(one) == level_index]
        if names:
            phrases.append(f"{LEVELS[level_index]} {'+'.join(names)}")
    return "; ".join(phrases) or "nothing"


PARTIAL = re.compile(r"partial \((.*) of what was played\)")
SELECTION = re.compile(r"(.*) \(of a selection: (\d+) of the (\d+) scenarios that ship\)")
REACHED = re.compile(r"(L\d) ([a-z+]+)")


def claim_in_words(claim: str) -> str:
    """Reword a stored claim for people: `L2 core+plan` becomes `L2 in core, plan`.

    It takes a string because stored reports have only that. An unknown form is returned unchanged.
    """
    if found := PARTIAL.fullmatch(claim):
        return f"unknown, as the run did not finish (until then: {claim_in_words(found[1])})"
    if found := SELECTION.fullmatch(claim):
        ran = f"{found[2]} of the {found[3]} standard scenarios of the passed profiles ran"
        return f"{claim_in_words(found[1])} (a partial test: {ran})"
    if claim == "nothing":
        return "none"
    return REACHED.sub(lambda each: f"{each[1]} in {each[2].replace('+', ', ')}", claim)


def profile_levels(shown: Iterable[tuple[str | None, Sequence[str]]]) -> dict[str, int]:
    """Map each profile to the index of the highest level that all its scenarios passed, or to -1.

    `shown` holds the level that each scenario passed, with the scenario's profiles.
    """
    reached: dict[str, int] = {}
    for level, profiles in shown:
        level_index = next((at for at, one in enumerate(LEVELS) if one == level), -1)
        for profile in profiles:
            reached[profile] = min(reached.get(profile, len(LEVELS)), level_index)
    return reached


PROGRAM = ("malachi-model", "conform", "run")


@dataclass(frozen=True, slots=True)
class Rerun:
    """The `conform run` command line of a run, without its selection of scenarios."""

    options: tuple[str, ...] = ()
    """The options that change a scenario's result, or that say where its file is."""
    adapter: tuple[str, ...] = ()
    """The arguments that name the adapter, at the end of the command."""

    def command_for(self, scenario: str) -> str:
        """Return the command line that plays only this scenario."""
        # `--only` takes patterns, and the name of a file may look like one.
        only = ("--only", escape(scenario))
        return shell_command((*PROGRAM, *self.options, *only, *self.adapter))


def shell_command(words: Iterable[str]) -> str:
    """Join words into a shell command on one line, with unprintable characters escaped."""
    return " ".join(
        shlex.quote(each) if each.isprintable() else quote_with_escapes(each) for each in words
    )


def quote_with_escapes(word: str) -> str:
    """Quote a word that has control characters, using the shell's `$'...'` syntax."""
    kept = frozenset(string.printable.encode()) - frozenset(b"\t\n\r\x0b\x0c\\'")
    escapes = (chr(one) if one in kept else f"\\x{one:02x}" for one in os.fsencode(word))
    return f"$'{''.join(escapes)}'"


PLACES = 2
"""The maximum number of differing fields that are printed for one failure cause."""
CRASHES = 3
"""The maximum number of distinct exceptions that are printed for one failure cause."""
COMMITS = 3
MENDED = "Take the entry off the list, or let --write-known write the list again."
"""The advice to print for a known failure that no longer occurs."""
UNDETERMINED: frozenset[Outcome] = frozenset({"unsupported", "inconclusive"})
"""The outcomes that are neither a pass nor a failure of the frontend."""
HARM, CHANGED = "harm", "changed"
"""The kinds of failure: a run shows what a client suffers, or a call only differs."""


class SearchResults(NamedTuple):
    """What the search of the machine with the frontend has found, or why there was none."""

    items: tuple[Item, ...] = ()
    lines: tuple[str, ...] = ()
    brief: tuple[str, ...] = ()
    """The lines of the budgets that do not simply hold."""
    held: int = 0
    """The number of those that do."""
    gone: tuple[str, ...] = ()
    """The open bugs whose harm the frontend does not do in a budget where the reference does."""
    advice: str = ""
    limits: str = ""

    @property
    def violation(self) -> Failed | None:
        """The item of its counterexample, if it has one."""
        return next((item for item in self.items if isinstance(item, Failed)), None)

    @property
    def has_run(self) -> bool:
        """Whether it has a result, so that no report needs to guess at harm."""
        return bool(self.held or self.violation)

    @property
    def is_clean(self) -> bool:
        """Whether it has finished without new harm."""
        doubts = (it for it in self.items if isinstance(it, Untested) and not it.is_optional)
        return bool(self.held) and not self.violation and not any(doubts)

    def report_lines(self, *, is_verbose: bool) -> list[str]:
        """Return its part of a report. Only a verbose one lists the budgets that hold."""
        lines = [*(self.lines if is_verbose else self.brief)]
        if self.held and not (self.violation or is_verbose):
            budgets = counted(self.held, "budget")
            lines.insert(0, f"search of the machine: no new harm in {budgets} (-v lists them)")
        if self.gone:
            lines.append(
                f"possibly fixed: {listed(self.gone)}, whose harm has gone from a budget. To"
                f' have that tested, add "{self.gone[0]}:own" to `fixed`.'
            )
        return lines


NO_SEARCH = SearchResults()


@dataclass(frozen=True, slots=True)
class FailingScenario:
    """The result of one scenario in which a failure cause occurs."""

    weighed: CheckedResult
    failure: ShrunkFailure | None = None

    @property
    def id(self) -> str:
        """The id of the scenario."""
        return self.weighed.result.scenario.id

    @property
    def step_count(self) -> int:
        """The number of steps of the failing run, or of the whole scenario if there is none."""
        steps = () if self.failure is None else self.failure.steps
        return len(steps or self.weighed.result.scenario.steps)

    @property
    def is_random(self) -> bool:
        """Whether the scenario was generated at random."""
        return self.id.startswith(WALK)

    @property
    def is_behind(self) -> bool:
        """Whether the scenario had already failed in an earlier step."""
        return any(self.failure is later for later in self.weighed.unknown[1:])

    @property
    def rule_id(self) -> str:
        """The rule that the first wrong call breaks; empty if there is none."""
        return self.failure.mismatch.first.rule_id if self.failure else ""

    @property
    def misapplied(self) -> bool:
        """Whether the frontend's view has applied a command wrongly."""
        return bool(self.failure and self.failure.mismatch.first.rule_id_of_symptom)

    @property
    def complaint(self) -> str:
        """What the list of known failures has against the result; empty for a new failure."""
        return "" if self.weighed.complaint in OUTCOMES else self.weighed.complaint


@dataclass(frozen=True, slots=True)
class FailureGroup:
    """All failing scenarios that share one cause."""

    title: str
    """A one-sentence description of the cause."""
    shown: tuple[FailingScenario, ...]
    """The scenarios in which the cause occurs, the one that shows it best first."""
    mistake: SharedDefect | None = None

    @property
    def first(self) -> FailingScenario:
        """The failing scenario that shows the cause best."""
        return self.shown[0]

    @property
    def mismatch(self) -> CallMismatch | None:
        """The mismatch in that scenario, or None."""
        return None if self.first.failure is None else self.first.failure.mismatch.first

    @property
    def rule_id(self) -> str:
        """The rule of the known mistake, else the one that most failures break, else empty."""
        if self.mistake is not None and self.mistake.rule_id:
            return self.mistake.rule_id
        return self.first.rule_id

    @property
    def advice(self) -> str:
        """Advice on how to fix this failure cause; empty if there is none."""
        return "" if self.mistake is None else self.mistake.cure

    @property
    def scenario_count_text(self) -> str:
        """The number of scenarios as a phrase, such as `7 scenarios`."""
        count = counted(len(self.shown), "scenario")
        return f"later in {count}" if self.first.is_behind else count

    @property
    def crash_messages(self) -> tuple[str, ...]:
        """The frontend's first few distinct exception texts, then a count of the rest."""
        mismatches = (each.failure.mismatch for each in self.shown if each.failure is not None)
        texts = dict.fromkeys(each.text for each in mismatches if each.outcome == "fail/crash")
        more = len(texts) - CRASHES
        rest = [f"and {counted(more, 'other exception')}"] if more > 0 else []
        return (*list(texts)[:CRASHES], *rest)

    @property
    def is_change(self) -> bool:
        """Whether calls only differ, so that `--accept` can accept them."""
        checked, failure = self.first.weighed, self.first.failure
        if failure is None:
            return not checked.result.is_as_accepted
        return failure.mismatch.outcome in DIFFERENCES and is_ordinary_failure(checked)

    def lines(self, rerun: Rerun, *, guesses: bool = True) -> Iterator[str]:
        """Yield lines with the rule, the observed behaviour and the command to reproduce it."""
        mismatch = self.mismatch
        known = self.first.weighed.known
        if mismatch is None and known is not None:
            yield f"It was known as `{known.signature}`. {MENDED}"
        if self.rule_id:
            yield f"{self.rule_id}: {sentence_of(self.rule_id)}"
            if self.advice or guesses:
                yield self.advice or mismatches.harm_sentence(self.rule_id)
        if self.first.weighed.result.note:
            yield self.first.weighed.result.note
        if mismatch is not None and not self.title.startswith(
            text := mismatches.summarise(mismatch)
        ):
            yield f"here: {text}"
        yield from self.crash_messages
        if mismatch is not None:
            yield from map(mismatches.difference_in_words, mismatch.places[:PLACES])
        others = {one.rule_id for one in self.shown if one.misapplied == self.first.misapplied}
        if others := others - {"", self.rule_id, self.first.rule_id}:
            yield f"its other scenarios break {', '.join(sorted(others))}"
        yield f"See it again: {rerun.command_for(self.first.id)}"


def group_by_cause(checked: Iterable[CheckedResult], defects: Mistakes) -> tuple[FailureGroup, ...]:
    """Group the unexpected results by cause, the cause with the most scenarios first."""
    failing = [
        FailingScenario(result, failure)
        for result in checked
        if is_failure(result)
        for failure in result.unknown or (None,)
    ]
    firsts = [one.failure.mismatch.first for one in failing if one.failure]
    blamed = {first.command for first in firsts if first.rule_id_of_symptom}
    traits = [{(one.complaint, it) for it in _traits(one, defects, blamed)} for one in failing]
    causes = grouped(zip(mismatches.common_causes(traits), failing, strict=True))
    groups = (_as_group(scenarios, defects) for scenarios in causes.values())
    return tuple(sorted(groups, key=lambda group: (group.first.is_behind, -len(group.shown))))


def _traits(scenario: FailingScenario, defects: Mistakes, blamed: set[str]) -> set[object]:
    """Return the traits of a failure. Failures that share one have the same cause.

    `blamed` has the commands that the frontend is known to misapply.
    """
    if scenario.failure is None:  # such as a known failure that passes
        return {scenario.weighed.known and scenario.weighed.known.key}
    first, defect = scenario.failure.mismatch.first, _defect_of(scenario, defects)
    if defect is not None and defect.rule_id:  # A probe has confirmed it.
        return {defect}
    if first.outcome not in DIFFERENCES:  # A wrong result must not hide a crash or a timeout.
        return {defect or (first.op, first.outcome)}
    if first.command in blamed:
        applying = f"applying {first.command}"
        is_blamed = bool(first.rule_id_of_symptom)
        return {applying, first.rule_id, (first.op, first.rule_id)} if is_blamed else {applying}
    # A seeded defect that reproduces a failure tells it from other mistakes in the same call.
    return mismatches.traits_of(first) - {first.op} | {defect or first.op}


def _defect_of(scenario: FailingScenario, defects: Mistakes) -> SharedDefect | None:
    """Return the defect that explains a failure, if there is one."""
    if scenario.failure is None:
        return None
    mismatch = scenario.failure.mismatch
    defect = defects.get(mismatch.key)
    # A seeded defect is only a guess from the late symptom, whereas a wrong hash was measured.
    is_traced = mismatch.earlier is not None or mismatch.rule_id_of_symptom
    return None if is_traced and defect not in {PLACEMENT, POSITION, RING} else defect


def _as_group(failing: list[FailingScenario], defects: Mistakes) -> FailureGroup:
    """Describe one cause by its shortest failure of the rule that it breaks most often."""
    # A scenario counts only for its first failure, unless that would hide a cause.
    counting = [one for one in failing if not one.is_behind] or failing
    rules = Counter(one.rule_id for one in [it for it in counting if it.misapplied] or counting)
    counting.sort(key=lambda one: (-rules[one.rule_id], one.step_count, one.is_random))
    shown = tuple(alike[0] for alike in grouped((one.id, one) for one in counting).values())
    first = shown[0]
    explaining = {_defect_of(one, defects) for one in shown}
    defect = explaining.pop() if len(explaining) == 1 else None
    if defect is not None:
        title = f"{defect.text} ({first.complaint})" if first.complaint else defect.text
    else:
        title = result_title(first.weighed, first.failure)
    return FailureGroup(title, shown, defect)


def is_failure(checked: CheckedResult) -> bool:
    """Return whether a result makes the run fail."""
    return not checked.is_expected and checked.result.outcome not in UNDETERMINED


def is_ordinary_failure(checked: CheckedResult) -> bool:
    """Return whether a result is an ordinary failure: neither listed as known nor flaky."""
    return checked.complaint in OUTCOMES and checked.result.outcome != "flaky"


def result_title(checked: CheckedResult, failure: ShrunkFailure | None) -> str:
    """Return a one-sentence title for an unexpected result."""
    if failure is None:
        is_known = checked.known is not None
        return (
            f"{checked.result.scenario.id} {checked.complaint}" if is_known else checked.complaint
        )
    text = mismatches.summarise(failure.mismatch.first)
    return text if is_ordinary_failure(checked) else f"{text} ({checked.complaint})"


@dataclass(frozen=True)
class Summary:
    """All results of a run, compared with the known failures."""

    implementation: str
    level: str
    """The conformance level at which the run was checked."""
    rerun: Rerun
    """The command line that plays one of the scenarios again."""
    weighed: tuple[CheckedResult, ...]
    """The result of each played scenario, compared with the known failures."""
    is_whole: bool = True
    """Whether the run finished; False if it was interrupted."""
    left_out: tuple[str, ...] = ()
    """Scenarios that were skipped because they need Malachi's hash and the adapter has another."""
    exhausted: tuple[Exhaustive, ...] = ()
    """For each scope of `--exhaustive`, its scenarios and the calls that cannot be tested."""
    unplayed: int = 0
    """The number of scenarios not yet played when the run was interrupted."""
    files: tuple[Path, ...] = ()
    """The user's files that reports can cite as the run's location, in order of preference."""
    unstarted: str = ""
    """Why the adapter could not be started or restarted; empty if it could."""
    unmatched: tuple[str, ...] = ()
    """The options that match no scenario, such as `--only roll-typo`."""
    repairs: tuple[str, ...] = ()
    """The repairs that the user required of the frontend."""
    probed: ProbeResults | None = None
    """The results of the scenarios that detect repairs; None if the run reports no bugs."""
    hashes: tuple[SharedDefect, ...] = ()
    """The defects found if the frontend declares Erlang's `phash2` but uses another hash."""
    listed: tuple[known_failures.KnownFailure, ...] = ()
    """The entries of the user's list of known failures."""
    opaque: tuple[str, ...] = ()
    """The fields of the state that this level compares, and that the adapter cannot show."""
    bad_endings: tuple[BadEnding, ...] = ()
    errors: tuple[Failed | Untested, ...] = ()
    """What else went wrong outside the scenarios, such as a malformed welcome."""
    unmet: tuple[Untested, ...] = ()
    """The requested profiles, random runs, scopes and files of which nothing is selected."""
    unseen: tuple[Untested, ...] = ()
    """The declared fixes that the scenarios could not see."""
    fixed: DeclaredFixes = NO_FIXES
    detected: tuple[str, ...] = ()
    """The repairs and fixes that the frontend has shown without declaring them."""
    undeclared: tuple[str, ...] = ()
    """The bugs whose option A would explain some failures, but is not in `fixed`."""
    release: Release | None = None
    """The release whose protocol the frontend had to follow; None for the documented one."""
    stopped_by: str = ""
    """The option that has ended the run, if it is not whole."""
    exports: frozenset[str] = frozenset()
    """The frontend's public functions, if its adapter names them."""
    search: SearchResults = NO_SEARCH
    unstarted_code: Exit = Exit.USAGE
    acceptance: Acceptance = NOTHING_ACCEPTED
    accepts_into: Path | None = None
    """With `--accept`, the file that gets the changes if the run passes."""
    version: str = ""
    """The version that the adapter has given for its checkout."""
    checkout: Path | None = None
    """The folder in which the adapter has run, which may be a checkout of Malachi."""

    def commit_lines(self, mismatch: CallMismatch | None) -> list[str]:
        """Return the newest commits since the release that have changed a call which differs."""
        if not (mismatch and mismatch.op and self.checkout and self.release):
            return []
        commits = commits_behind(self.checkout, self.release, mismatch.op, mismatch.rule_id)
        lines = [f"may come from: {commit}" for commit in commits[:COMMITS]]
        more = len(commits) - COMMITS
        return lines + [f"or from {more} earlier (`conform changes` lists them)"] * (more > 0)

    @cached_property
    def changes(self) -> list[FoundChange]:
        """The accepted changes that the scenarios have shown, and with `--accept` the new ones."""
        results = (each.result for each in self.weighed)
        return self.acceptance.found_in(
            Sighting(result.scenario, change) for result in results for change in result.changes
        )

    @property
    def to_declare(self) -> list[str]:
        """The entries of `fixed` for those of our fixes that the frontend seems to have."""
        found = entries_to_declare(self.detected, self.fixed.repairs) if self.is_today else []
        return self.fixed.without_own_ways(found)

    @property
    def guesses(self) -> bool:
        """Whether a report says what harm a difference might do, since no search has shown it."""
        return not self.search.has_run

    @property
    def differs(self) -> bool:
        """Whether a call has differed from the reference, even if that is accepted or known."""
        return bool(self.causes or self.changes or self.known_count)

    @property
    def is_today(self) -> bool:
        """Whether the frontend had to follow a release, and not the documented protocol."""
        return self.release is not None

    @property
    def never_ran(self) -> list[str]:
        """Those of `exports` that no scenario has run."""
        return sorted(self.exports.difference(*(each.result.ran for each in self.weighed)))

    @cached_property
    def shared_defects(self) -> Mistakes:
        """A map from failure causes to defects that explain them, found by replaying the runs."""
        level = next(each for each in LEVELS if each == self.level)
        hashed = causes_of_hashes(self.hashes, [each.result for each in self.weighed])
        return {**find_shared_defects((each.result for each in self.weighed), level), **hashed}

    @cached_property
    def causes(self) -> tuple[FailureGroup, ...]:
        """The unexpected failures, grouped by cause. All reports begin with them."""
        groups = group_by_cause(self.weighed, self.shared_defects)
        # A wrong hash can cause any other failure, so it has to be fixed first.
        return tuple(sorted(groups, key=lambda group: group.mistake not in self.hashes))

    @property
    def failed(self) -> tuple[CheckedResult, ...]:
        """The results that make the run fail."""
        return tuple(filter(is_failure, self.weighed))

    @property
    def untested(self) -> tuple[CheckedResult, ...]:
        """The results that are unsupported or inconclusive, and were not expected to be."""
        unexpected = (each for each in self.weighed if not each.is_expected)
        return tuple(each for each in unexpected if each.result.outcome in UNDETERMINED)

    @property
    def interruption(self) -> str:
        """A phrase such as `interrupted after 66 of 91 scenarios`; empty for a complete run."""
        if self.is_whole:
            return ""
        played = len(self.weighed)
        how = f"stopped by {self.stopped_by}" if self.stopped_by else "interrupted"
        return f"{how} after {played:,} of {played + self.unplayed:,} scenarios"

    @property
    def stop_message(self) -> str:
        """A phrase that says where the run was interrupted and why; empty if it finished."""
        return ": ".join(filter(None, (self.interruption, self.unstarted)))

    @property
    def claim(self) -> str:
        """The level that each profile (group of scenarios) passed, such as `L1 core`.

        It also says if only some scenarios were played.
        """
        results = [each.result for each in self.weighed]
        shown = ((each.level, each.profiles) for each in results)
        seen = {*self.left_out, *(each.scenario.id for each in results)}
        return claim_of_run(shown, seen, is_whole=self.is_whole)

    @property
    def level_reached(self) -> str:
        """The level reached in each profile, in words, with a hint if none is reached."""
        is_unclear = self.claim == "nothing" and "pass" in self.counts
        why = " (every scenario of a profile must pass to reach one)" if is_unclear else ""
        return claim_in_words(self.claim) + why

    @property
    def counts(self) -> Mapping[str, int]:
        """The number of results with each outcome that occurred, in the order of `OUTCOMES`."""
        found = Counter(each.result.outcome for each in self.weighed)
        return {outcome: found[outcome] for outcome in OUTCOMES if found[outcome]}

    @property
    def known_count(self) -> int:
        """The number of failures that the list of known failures expects."""
        return sum(each.known is not None and each.is_expected for each in self.weighed)

    @property
    def bugs_met(self) -> Mapping[str, int]:
        """The number of passed scenarios in which each open bug gave its wrong answer."""
        return Counter(sorted(bug for each in self.weighed for bug in each.result.bugs_met))

    @property
    def call_count(self) -> int:
        """The total number of calls, without reruns of a scenario."""
        return sum(each.result.calls for each in self.weighed)

    @property
    def scope_lines(self) -> tuple[str, ...]:
        """One line for each scope of `--exhaustive`, which says how much of it was tested."""
        ids = {each.result.scenario.id for each in self.weighed}
        lines = []
        for scope in self.exhausted:
            played, total = sum(each.id in ids for each in scope.scenarios), len(scope.scenarios)
            part = f"; only {played:,} of their {counted(total, 'scenario')} were run"
            lines.append(scope.line() + (part if played < total else ""))
        return tuple(lines)

    @property
    def gaps(self) -> tuple[Untested, ...]:
        """What the user asked for, and no scenario has shown."""
        found = [
            Untested("the selection", f"no scenario is selected by {option}", Exit.NOTHING)
            for option in self.unmatched
        ]
        for scope in self.exhausted:
            name = f"--exhaustive {scope.scope}"
            if scope.unsupported:
                transitions = f"{counted(scope.unsupported, 'transition')} of {scope.scope}"
                found.append(Untested(name, f"the adapter lacks calls for {transitions}"))
            elif not scope.covered:
                found.append(Untested(name, f"no transition of {scope.scope} can be run"))
        if self.weighed and self.is_whole and not self.failed and "pass" not in self.counts:
            found.append(Untested("the frontend", "no scenario passed"))
        return tuple(found)


def causes_line(summary: Summary) -> str:
    """Return a line such as `31 failures, with 8 different causes`."""
    failures, causes = len(summary.failed), len(summary.causes)
    text = counted(failures, "failure")
    if causes > 1:
        return f"{text}, with {causes:,} different causes"
    return f"{text}, with the same cause" if failures > 1 else text


def counts_line(summary: Summary) -> str:
    """Return a line such as `3 scenarios, 40 calls: 2 pass, 1 fail/state, 1 known`."""
    text = ", ".join(f"{count:,} {outcome}" for outcome, count in summary.counts.items())
    known = f", {summary.known_count:,} known" if summary.known_count else ""
    scenarios, calls = (
        counted(len(summary.weighed), "scenario"),
        counted(summary.call_count, "call"),
    )
    ran = sum(it.result.outcome != "unsupported" or it.result.calls > 0 for it in summary.weighed)
    is_part = 0 < ran < len(summary.weighed)
    played = f"{scenarios} ({ran:,} ran, making {calls})" if is_part else f"{scenarios}, {calls}"
    return f"{played}: {text or 'none'}{known}"


def profile_lines(summary: Summary) -> Iterator[str]:
    """Yield a line per profile with its outcomes: `profile core: 61 of 61 pass; reaches L3`.

    A scenario counts for every profile that it tests.
    """
    results = [each.result for each in summary.weighed]
    reached = profile_levels((result.level, result.profiles) for result in results)
    for profile in PROFILES:
        if found := Counter(result.outcome for result in results if profile in result.profiles):
            others = [f", {found[one]:,} {one}" for one in OUTCOMES if one != "pass" and found[one]]
            level = f"; reaches {LEVELS[reached[profile]]}" if reached[profile] >= 0 else ""
            passing = f"{found['pass']:,} of {found.total():,} pass"
            yield f"profile {profile}: {passing}{''.join(others)}{level}"
