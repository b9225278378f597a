"""What `check` says while it runs: its plan, how far it is, and each protocol's result."""

from collections import Counter
from collections.abc import Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from malachi_model.checker.check import table
from malachi_model.checker.check.plan import Plan, Results
from malachi_model.checker.check.searching import job_of
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.protocols.protocols import (
    REPAIRED,
    Protocol,
)
from malachi_model.checker.report.searches.check_report import detail_lines
from malachi_model.checker.report.searches.failure_report import first_violation_lines
from malachi_model.checker.report.searches.long_runs import abridged
from malachi_model.checker.search.report import Report, making_lasting_objects
from malachi_model.checker.support import output
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import the_protocol
from malachi_model.checker.support.wording import counted, printable, wrapped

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


def opening_lines(plan: Plan) -> Iterator[str]:
    """Yield what the user's files change, and what the check is about if not our rules."""
    if plan.rule_files is not None:
        from malachi_model.checker.check import rule_files  # noqa: PLC0415 - slow to import

        yield from rule_files.opening_lines(plan, plan.rule_files)
    elif plan.experiment is not None:
        yield from wrapped(printable(plan.experiment.summary()))
    yield from plan.subject.opening if plan.subject else ()


@dataclass(slots=True)
class Part:
    """The searches and random runs of one protocol."""

    waiting: set[Hashable] = field(default_factory=set)
    """The names of the scopes, and the batches of random runs, that have no result yet."""
    searched: list[tuple[Scope, Report]] = field(default_factory=list)
    is_whole: bool = True
    """Whether every random run so far has ended, and without a violation."""
    bugs_in_runs: set[str] = field(default_factory=set)


class Progress:
    """Follows the results of one check as they arrive."""

    def __init__(self, results: Results) -> None:
        self._results, self._plan, self._request = results, results.plan, results.request
        self._is_violation_shown = False
        self._parts: dict[Protocol, Part] = {}
        self._costs: dict[Hashable, float] = {}
        """The expected seconds of each task that is not cached. Only these tasks are counted."""
        self._is_partly_cached = False
        self._totals: Counter[str] = Counter()
        self._done: Counter[str] = Counter()

    def announce(self) -> None:
        """Say what the check is going to do. This must not wait for a slow import."""
        self.show_lines(opening_lines(self._plan))
        if self._plan.subject is not None:
            return
        scopes, runs = self._plan.scopes, sum(each.size for each in self._plan.campaigns.campaigns)
        if not self._request.is_named:
            protocols = {table.row_protocol(scope, self._plan.protocols) for scope in scopes}
            protocols |= {each.protocol for each in self._plan.campaigns.campaigns}
            self._tell(plan_line([*protocols] or self._plan.protocols, len(scopes), runs))
        elif not all(scope.is_small or scope.is_one_run for scope in scopes):
            which = scopes[0].name if len(scopes) == 1 else counted(len(scopes), "scope")
            METER.announce(f"searching every state of {which}")

    def expect(self) -> None:
        """Give the meter the work of the check that is not cached, with its expected times."""
        with making_lasting_objects():
            for scope in self._plan.scopes:
                self._part(table.row_protocol(scope, self._plan.protocols)).waiting.add(scope.name)
                if not (
                    self._request.is_plain_search
                    and self._plan.searcher.cache.has_result(job_of(scope))
                ):
                    self._costs[scope.name] = scope_seconds(scope)
                    self._totals["scope"] += 1
            for sample in self._plan.campaigns.samples():
                protocol = self._plan.campaigns.protocol_of(sample)
                self._part(protocol).waiting.add(sample)
                if not self._plan.searcher.cache.has_result(sample):
                    self._costs[sample] = len(sample.seeds) * protocol.run_seconds
                    self._totals["random run"] += len(sample.seeds)
            tasks = sum(len(part.waiting) for part in self._parts.values())
            self._is_partly_cached = len(self._costs) < tasks
            for record in self._plan.records():
                if not self._plan.searcher.cache.has_result(record.job):
                    self._costs[record.kind, record.name] = RECORD_SECONDS
        if self._plan.guided:
            seconds = sum(it.budget * it.protocol.run_seconds for it in self._plan.guided)
            self._costs[self._plan.edit_check] = GUIDED_FACTOR * seconds
        METER.expect(self._costs)
        self._show_counts()

    def expect_only_scopes(self) -> None:
        """Forget the runs and the self-tests, which a violation ends."""
        del self._totals["random run"]
        for task in self._costs:
            if not isinstance(task, str):
                METER.skip(task)

    def note_scope(self, scope: Scope, report: Report) -> None:
        """Count a search that has ended, unless it is counted already."""
        protocol = table.row_protocol(scope, self._plan.protocols)
        part = self._part(protocol)
        if scope.name in part.waiting:
            part.searched.append((scope, report))
            self._done["scope"] += scope.name in self._costs
            self._note(protocol, scope.name)

    def note_sample(self, sample: Sample, tally: Tally) -> None:
        """Count a batch of random runs that has ended."""
        protocol = self._plan.campaigns.protocol_of(sample)
        part = self._part(protocol)
        part.is_whole &= tally.failing is None and tally.runs == len(sample.seeds)
        part.bugs_in_runs.update(tally.bugs)
        if sample in self._costs:
            self._done["random run"] += tally.runs
        self._note(protocol, sample)

    def note_record(self, record: ExpectedSearch, done: int, total: int) -> None:
        """Count a search for the counterexample of a seeded defect or of a known bug."""
        METER.advance((record.kind, record.name))
        METER.show(f"{done} of {total} seeded defects and known bugs found again")

    def show_lines(self, lines: Iterable[str]) -> None:
        """Print some lines of a text report at once."""
        if self._request.form == "text":
            for line in lines:
                output.say(line)
            output.flush_stdout()

    def show_scope(self, scope: Scope, report: Report) -> None:
        """Print the result of a search, if the user has named its scope or it is symbolic."""
        seen = self._results.seen[scope.name]
        if seen.text or self._request.is_named:
            is_verbose = self._request.is_verbose
            self.show_lines(seen.text or detail_lines(scope, report, seen, is_verbose=is_verbose))

    def show_first_violation(self, found: tuple[Scope, Report]) -> None:
        """Tell of the first violation on standard error, with its steps if the search goes on."""
        scope, report = found
        if self._is_violation_shown or self._request.is_named or report.trace is None:
            return
        self._is_violation_shown = True
        is_last = all(each.name in self._results.ahead for each in self._results.skipped)
        if not (is_last or self._request.is_fail_fast or REQUEST.is_made):
            said = "an invariant is broken. The search goes on; Ctrl-C or -x ends it here."
            output.complain(said, abridged(first_violation_lines(*found), None))
        elif found is not self._plan.campaigns.failed_run:  # that one was announced with its seed
            output.complain(f"a run in {scope.name} violates an invariant: {report.trace.law.name}")

    def _tell(self, line: str) -> None:
        """Print a line at once: as part of a text report, or else beside the JSON."""
        self.show_lines([line])
        if self._request.form != "text":
            METER.announce(line)

    def _part(self, protocol: Protocol) -> Part:
        return self._parts.setdefault(protocol, Part())

    def _note(self, protocol: Protocol, task: Hashable) -> None:
        METER.advance(task)
        self._show_counts()
        part = self._parts[protocol]
        part.waiting.discard(task)
        # With one protocol, or after a violation, the next thing to read is the final report.
        has_failed = self._results.is_broken or self._plan.campaigns.is_failure_announced
        if part.waiting or len(self._parts) == 1 or self._request.is_named or has_failed:
            return
        result = table.result_of(
            part.searched, are_runs_whole=part.is_whole, bugs_in_runs=part.bugs_in_runs
        )
        if protocol == REPAIRED and result == table.CLEAN:
            result = "no new violation found"  # the table will say that it has known limits
        later = (
            ", apart from edit-guided runs" if _has_guided_runs_left(self._plan, protocol) else ""
        )
        self._tell(f"Checked {the_protocol(protocol.adjective)}{later}: {result}.")

    def _show_counts(self) -> None:
        counts = (f"{self._done[it]:,} of {counted(n, it)}" for it, n in self._totals.items())
        cached = "; the rest is cached" if self._is_partly_cached else ""
        METER.show(", ".join(counts) + cached if self._totals else "reading cached results")


def _has_guided_runs_left(plan: Plan, protocol: Protocol) -> bool:
    return any(it.protocol == protocol and it.near.tally.runs < it.budget for it in plan.guided)
