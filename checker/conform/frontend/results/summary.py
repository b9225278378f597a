"""All that a run has found, which the verdict and every report are made from."""

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.calls.calls import PROFILES
from malachi_model.checker.conform.frontend.checking.mismatches import OUTCOMES, CallMismatch
from malachi_model.checker.conform.frontend.playing.accepted import (
    NOTHING_ACCEPTED,
    Acceptance,
    FoundChange,
    Sighting,
)
from malachi_model.checker.conform.frontend.playing.suite_run import ScenarioResult
from malachi_model.checker.conform.frontend.results import known_failures
from malachi_model.checker.conform.frontend.results.causes import (
    UNDETERMINED,
    FailureGroup,
    Mistakes,
    SharedDefect,
    group_by_cause,
    is_failure,
)
from malachi_model.checker.conform.frontend.results.claims import (
    claim_in_words,
    claim_of_run,
    profile_levels,
)
from malachi_model.checker.conform.frontend.results.hashes import causes_of_hashes
from malachi_model.checker.conform.frontend.results.known_failures import CheckedResult
from malachi_model.checker.conform.frontend.results.rerun import Rerun
from malachi_model.checker.conform.frontend.scenarios.exhaustive import Exhaustive
from malachi_model.checker.conform.source.changes import touching
from malachi_model.checker.conform.transport.messages import LEVELS
from malachi_model.checker.conform.transport.pipes_and_sockets import BadEnding
from malachi_model.checker.model.malachi.fixes.declared_fixes import NO_FIXES, DeclaredFixes
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import Failed, Item, Untested
from malachi_model.checker.support.wording import counted, listed
from malachi_model.reference.releases import Release

COMMITS = 3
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
        """Whether it has a result."""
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
    undeclared: str = ""
    """The setting or the option with which failed scenarios would pass."""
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

    def commit_lines(self, mismatch: CallMismatch | None) -> list[str]:
        """Return the newest commits since the release that have changed a call which differs."""
        checkout = self.acceptance.checkout
        if not (mismatch and mismatch.op and checkout):
            return []
        commits = touching(checkout.commits, checkout.changed_behind(mismatch.op, mismatch.rule_id))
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

    @cached_property
    def edited_again(self) -> list[str]:
        """The functions of those changes that the checkout has changed once more."""
        return sorted({name for it in self.changes for name in self.acceptance.edited_again(it)})

    @property
    def differs(self) -> bool:
        """Whether a call has differed from the reference, even if that is accepted or known."""
        return bool(self.causes or self.changes or self.known_count)

    @property
    def never_ran(self) -> list[str]:
        """Those of `exports` that no scenario has run."""
        return sorted(self.exports.difference(*(each.result.ran for each in self.weighed)))

    @property
    def mistakes(self) -> Mistakes:
        """The failures that a wrong hash explains."""
        return causes_of_hashes(self.hashes, [each.result for each in self.weighed])

    @cached_property
    def causes(self) -> tuple[FailureGroup, ...]:
        """The unexpected failures, grouped by cause. All reports begin with them."""
        groups = group_by_cause(self.weighed, self.mistakes)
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


COUNTED = ("pass", CHANGED, *OUTCOMES[1:])


def _outcome_in_reports(result: ScenarioResult) -> str:
    """A scenario in which accepted calls differ is no failure, but not as the reference either."""
    return CHANGED if result.outcome == "pass" and result.changes else result.outcome


def counts_line(summary: Summary) -> str:
    """Return a line such as `3 scenarios, 40 calls: 2 pass, 1 fail/state, 1 known`."""
    counts = Counter(_outcome_in_reports(each.result) for each in summary.weighed)
    text = ", ".join(f"{counts[it]:,} {it}" for it in COUNTED if counts[it])
    known = f", {summary.known_count:,} known" if summary.known_count else ""
    scenarios = counted(len(summary.weighed), "scenario")
    calls = counted(sum(each.result.calls for each in summary.weighed), "call")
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
        if found := Counter(_outcome_in_reports(it) for it in results if profile in it.profiles):
            others = [f", {found[one]:,} {one}" for one in COUNTED[1:] if found[one]]
            level = f"; reaches {LEVELS[reached[profile]]}" if reached[profile] >= 0 else ""
            passing = f"{found['pass']:,} of {found.total():,} pass"
            yield f"profile {profile}: {passing}{''.join(others)}{level}"
