"""What `check` says while it runs: its plan, how far it is, and each protocol's result."""

from collections import Counter
from collections.abc import Hashable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from malachi_model.checker.commands.core.checking import check_table
from malachi_model.checker.commands.core.checking.check_searches import job_of
from malachi_model.checker.commands.core.checking.check_state import CheckState
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.protocols.protocols import (
    Protocol,
)
from malachi_model.checker.search.report import Report, making_lasting_objects
from malachi_model.checker.support import output
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import the_protocol
from malachi_model.checker.support.wording import counted

if TYPE_CHECKING:
    from malachi_model.checker.model.parallel.campaign import Sample, Tally
    from malachi_model.checker.report.malachi.bugs.expectations import ExpectedSearch

# Typical CPU seconds. They only weigh the tasks against each other, so they may be rough.
GUIDED_FACTOR = 2  # an edit-guided run repeats its steps on the recorded rules
RECORD_SECONDS = 0.1
MODERATE_SCOPE_SECONDS = 0.4
UNSIZED_SCOPE_SECONDS = 15


def scope_seconds(scope: Scope) -> float:
    """Return the CPU seconds that the search of a scope is expected to take."""
    if scope.size is None:
        return MODERATE_SCOPE_SECONDS if scope.is_moderate else UNSIZED_SCOPE_SECONDS
    # A large fixed script repeats few distinct steps, whose results the search looks up.
    calls_rules_often = scope.script and (scope.script.is_open or scope.is_small)
    return 0.1 + scope.size.transitions / (8_000 if calls_rules_often else 300_000)


def plan_line(protocols: Sequence[Protocol], scopes: int, runs: int) -> str:
    """Return the first line of a check, which says what it is going to do."""
    which = f"{len(protocols)} protocols"
    if len(protocols) == 1:
        which = the_protocol(protocols[0].adjective)
    line = f"Checking {which}: every state of {counted(scopes, 'scope')} (small clusters)"
    return f"{line}, and {counted(runs, 'random run')}." if runs else f"{line}."


@dataclass(slots=True)
class Part:
    """The searches and random runs of one protocol."""

    waiting: set[Hashable] = field(default_factory=set)
    """The names of the scopes, and the batches of random runs, that have no result yet."""
    searched: list[tuple[Scope, Report]] = field(default_factory=list)
    is_whole: bool = True
    """Whether every random run so far has ended, and without a violation."""
    bugs_in_runs: set[str] = field(default_factory=set)


class CheckProgress:
    """Follows the results of one check as they arrive."""

    def __init__(self) -> None:
        self._parts: dict[Protocol, Part] = {}
        self._costs: dict[Hashable, float] = {}
        """The expected seconds of each task that is not cached. Only these tasks are counted."""
        self._is_partly_cached = False
        self._totals: Counter[str] = Counter()
        self._done: Counter[str] = Counter()

    def announce(self, run: CheckState, scopes: Sequence[Scope]) -> None:
        """Say what the check is going to do. This must not wait for a slow import."""
        runs = sum(each.size for each in run.campaigns.campaigns)
        if not run.is_named:
            protocols = {check_table.row_protocol(scope, run.protocols) for scope in scopes}
            protocols |= {each.protocol for each in run.campaigns.campaigns}
            _tell(run, plan_line([*protocols] or run.protocols, len(scopes), runs))
        elif not all(scope.is_small or scope.is_one_run for scope in scopes):
            which = scopes[0].name if len(scopes) == 1 else counted(len(scopes), "scope")
            METER.announce(f"searching every state of {which}")

    def expect(
        self,
        run: CheckState,
        scopes: Sequence[Scope],
        records: "Sequence[ExpectedSearch]",
    ) -> None:
        """Give the meter the work of the check that is not cached, with its expected times."""
        with making_lasting_objects():
            for scope in scopes:
                self._part(check_table.row_protocol(scope, run.protocols)).waiting.add(scope.name)
                if not (run.can_use_cache and run.searches.has_result(job_of(scope))):
                    self._costs[scope.name] = scope_seconds(scope)
                    self._totals["scope"] += 1
            for sample in run.campaigns.samples():
                protocol = run.campaigns.protocol_of(sample)
                self._part(protocol).waiting.add(sample)
                if not run.searches.has_result(sample):
                    self._costs[sample] = len(sample.seeds) * protocol.run_seconds
                    self._totals["random run"] += len(sample.seeds)
            tasks = sum(len(part.waiting) for part in self._parts.values())
            self._is_partly_cached = len(self._costs) < tasks
            for record in records:
                if not run.searches.has_result(record.job):
                    self._costs[record.kind, record.name] = RECORD_SECONDS
        if run.guided:
            seconds = sum(it.budget * it.protocol.run_seconds for it in run.guided)
            self._costs[run.edit_check] = GUIDED_FACTOR * seconds
        METER.expect(self._costs)
        self._show_counts()

    def expect_only_scopes(self) -> None:
        """Forget the runs and the self-tests, which a violation ends."""
        del self._totals["random run"]
        for task in self._costs:
            if not isinstance(task, str):
                METER.skip(task)

    def note_scope(self, run: CheckState, scope: Scope, report: Report) -> None:
        """Count a search that has ended, unless it is counted already."""
        protocol = check_table.row_protocol(scope, run.protocols)
        part = self._part(protocol)
        if scope.name in part.waiting:
            part.searched.append((scope, report))
            self._done["scope"] += scope.name in self._costs
            self._note(run, protocol, scope.name)

    def note_sample(self, run: CheckState, sample: "Sample", tally: "Tally") -> None:
        """Count a batch of random runs that has ended."""
        protocol = run.campaigns.protocol_of(sample)
        part = self._part(protocol)
        part.is_whole &= tally.failing is None and tally.runs == len(sample.seeds)
        part.bugs_in_runs.update(tally.bugs)
        if sample in self._costs:
            self._done["random run"] += tally.runs
        self._note(run, protocol, sample)

    def note_record(self, record: "ExpectedSearch", done: int, total: int) -> None:
        """Count a search for the counterexample of a seeded defect or of a known bug."""
        METER.advance((record.kind, record.name))
        METER.show(f"{done} of {total} seeded defects and known bugs found again")

    def _part(self, protocol: Protocol) -> Part:
        return self._parts.setdefault(protocol, Part())

    def _note(self, run: CheckState, protocol: Protocol, task: Hashable) -> None:
        METER.advance(task)
        self._show_counts()
        part = self._parts[protocol]
        part.waiting.discard(task)
        # With one protocol, or after a violation, the next thing to read is the final report.
        has_failed = run.is_broken or run.campaigns.is_failure_announced
        if part.waiting or len(self._parts) == 1 or run.is_named or has_failed:
            return
        result = check_table.result_of(
            part.searched, are_runs_whole=part.is_whole, bugs_in_runs=part.bugs_in_runs
        )
        later = ", apart from edit-guided runs" if _has_guided_runs_left(run, protocol) else ""
        _tell(run, f"Checked {the_protocol(protocol.adjective)}{later}: {result}.")

    def _show_counts(self) -> None:
        counts = (f"{self._done[it]:,} of {counted(n, it)}" for it, n in self._totals.items())
        cached = "; the rest is cached" if self._is_partly_cached else ""
        METER.show(", ".join(counts) + cached if self._totals else "reading cached results")


def _has_guided_runs_left(run: CheckState, protocol: Protocol) -> bool:
    return any(it.protocol == protocol and it.near.tally.spent < it.budget for it in run.guided)


def _tell(run: CheckState, line: str) -> None:
    """Print a line at once: as part of a text report, or else beside the JSON."""
    if run.form == "text":
        output.say(line)
        output.flush_stdout()
    else:
        METER.announce(line)
