"""Searches in which batch sizes and offsets are unknowns, and their results in words."""

from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace

from malachi_model.checker.check.request import Request
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.report.searches import search_verdicts
from malachi_model.checker.report.searches.check_report import (
    ExtraAnalyses,
    invariant_lines,
)
from malachi_model.checker.search.explore import Options
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Limits, Report, with_evidence
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.verdicts import MOST_NAMED
from malachi_model.checker.support.wording import counted, listed
from malachi_model.checker.versions.own_rules import with_fresh_copies
from malachi_model.checker.versions.recorded_rules import edited_files

REAL = "It was replayed with real records."
NOT_REAL = "That is too many records to make, so each one in its replay below stands for many."


class SymbolicBudget:
    """One budget with unknown numbers. After a violation, its scope has the smallest of them."""

    def __init__(self, plain: Scope) -> None:
        from malachi_model.checker.prove.machine.search import Outcome  # noqa: PLC0415 - slow to import
        from malachi_model.checker.prove.machine.unknowns import Unknowns  # noqa: PLC0415 - as above

        assert plain.machine is not None, "it is a budget"
        self._build = plain.build_with
        self._constants = {"segment_records": 0, **plain.machine.constants}
        self.outcome: Outcome = Outcome(Unknowns.of(plain.machine))
        self.scope = replace(
            plain,
            build=self._model,
            machine=replace(plain.machine, constants=self._constants),
            size=None,
            findings=(),
            options=(*plain.options, "--data", "symbolic"),
        )

    def _model(self) -> Model:
        return self._build(self._constants)

    def search(self, limits: Limits, options: Options) -> Report:
        """Search each case, and return one report for all."""
        from malachi_model.checker.prove.machine.search import SymbolicSearch  # noqa: PLC0415 - slow to import

        try:
            report = with_evidence(SymbolicSearch(self._build, self.outcome, limits, options).run)
        except ModelError:
            complain(f"the error below happens with {self._numbers()}")
            raise
        if report.trace is not None:
            self._constants |= self.outcome.settings
            trace = replace(report.trace, remark=self._remark())
            if edited_files() and not self.outcome.is_real:
                # The replay on the recorded rules would have to make each of those records.
                trace = replace(trace, control="undecided")
            report = replace(report, trace=trace)
        return search_verdicts.with_milder_verdict(self.scope, report)

    def _numbers(self) -> str:
        names, values = self.outcome.unknowns.names, self.outcome.numbers
        return ", ".join(f"{name} = {values[name]:,}" for name in names) or "the budget's numbers"

    def _remark(self) -> str:
        many = "" if self.outcome.is_real else " Each record above stands for many."
        return f"This run has {self._numbers()}.{many}"

    def lines(self, report: Report) -> Iterator[str]:
        """Yield the result, with the unknowns and the number of cases."""
        outcome, verdict = self.outcome, search_verdicts.verdict_of(report)
        ranges = [f"{it} >= {int(it != 'start')}" for it in outcome.unknowns.names]
        claim = f" for all {listed(ranges)}" if ranges else " for the numbers that it gives"
        verdict = {"holds": f"holds{claim}", "undetermined": "undecided"}.get(verdict, verdict)
        yield f"{self.scope.name}: {verdict}"
        yield (
            f"  {counted(outcome.cases, 'case')} from Z3, {counted(report.states, 'state')} in all,"
            f" {report.seconds:.1f} s"
        )
        if outcome.unknowns.batches:
            yield "  Each batch has one key."
        if report.trace is not None:
            # A case with a doubt may hide a violation with smaller numbers.
            which = "found with" if outcome.doubts else "with"
            smallest = f"The smallest numbers {which} a violation are"
            found = smallest if outcome.is_smallest else "A confirming search fails with"
            yield f"  {found} {self._numbers()}."
            yield f"  {REAL if outcome.is_real else NOT_REAL}"
        elif report.doubts:
            yield from (f"  {doubt}" for doubt in report.doubts[:MOST_NAMED])
            given = "batch=2" if outcome.unknowns.batches else "start=5"
            yield f"  A number that the budget gives, as in {given}, is not unknown."
        elif doubt := search_verdicts.why_undetermined(report):
            yield f"  {doubt}"

    def as_json(self) -> dict[str, object]:
        """Return the field `unknowns` of its report."""
        outcome, names = self.outcome, self.outcome.unknowns.names
        found = {
            "names": list(names),
            "cases": outcome.cases,
            "doubts": [{"line": line, "reason": it} for line, it in outcome.doubts.items()],
        }
        if outcome.broken is None:
            return found
        numbers = {name: outcome.numbers[name] for name in names}
        return {**found, "numbers": numbers, "real_records": outcome.is_real}


def search_budget(
    scope: Scope, request: Request, limits: Limits, resources: ExitStack
) -> tuple[Scope, Report, ExtraAnalyses]:
    """Search a budget. The scope that is returned has the smallest numbers with a violation."""
    from malachi_model.checker.prove.machine.batches import sized_batches  # noqa: PLC0415 - slow to import

    budget = SymbolicBudget(scope)
    with with_fresh_copies():
        # Each worker would take all the memory that the user has allowed.
        workers = 1 if request.memory else request.workers
        options = Options(workers=workers, memory=request.memory, spill=request.spill)
        report = budget.search(limits, options)
    if report.trace is not None:  # the reports take its steps again
        resources.enter_context(sized_batches())
        resources.enter_context(with_fresh_copies())
    details = invariant_lines(budget.scope, report) if request.is_verbose else ()
    text = (*budget.lines(report), *(f"  {line}" for line in details))
    return budget.scope, report, ExtraAnalyses(fields={"unknowns": budget.as_json()}, text=text)
