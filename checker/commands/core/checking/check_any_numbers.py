"""The budgets of the machine that a `check` searches for all batch sizes and offsets."""

import sys
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field, replace

import click

from malachi_model.checker.machine.budgets import with_numbers
from malachi_model.checker.machine.type_tests import type_tests_in
from malachi_model.checker.model.scopes.lookup import OF_A_VARIANT
from malachi_model.checker.model.scopes.machine_scopes import machine_scope
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.report.searches import search_verdicts
from malachi_model.checker.search.explore import Options
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Limits, Report, with_evidence
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import MOST_NAMED, Item, Passed, Untested
from malachi_model.checker.support.wording import counted, listed

NAMES = {
    "documented": "machine:{}",
    "today": "machine:{},callers=today",
    "repaired": "machine-repaired:{}",
}
REAL = "It was replayed with real records."
NOT_REAL = "That is too many records to make, so each one in its replay below stands for many."
TYPE_TEST = "asks for a `type`, which is not `int` for an unknown number: use `isinstance`"
USUAL = ("produce=1,roll=1,consume=1",)
"""What a plain check searches in each protocol."""
AFTER_AN_EDIT = {
    "produce=1,split=1,expire=1,consume=1": tuple(NAMES),
    "produce=1,restart=1,refresh=1,consume=1": tuple(NAMES),
    "produce=1,fail_over=1,refresh=1,consume=1": ("today", "repaired"),
    "produce=1,roll=1,stop=1,heal=1": ("repaired",),
    "produce=2,roll=1": ("today", "repaired"),
}
"""The further budgets, each with protocols in which no known bug breaks it."""


def _type_tests_of_the_reference() -> list[str]:
    names = (name for name in sys.modules if name.startswith("malachi_model.reference."))
    of_malachi = sorted(name for name in names if ".target" not in name)
    return list(type_tests_in(sys.modules[name] for name in of_malachi))


class SymbolicBudget:
    """One budget with unknown numbers. After a violation, its scope has the smallest of them."""

    def __init__(self, plain: Scope) -> None:
        from malachi_model.checker.prove.machine.search import Outcome  # noqa: PLC0415 - slow to import
        from malachi_model.checker.prove.machine.unknowns import Unknowns  # noqa: PLC0415 - as above

        assert plain.machine is not None, "it is a budget"
        self._build = plain.build
        self._constants = {"segment_records": 0, **plain.machine.constants}
        if self._model().progress:
            raise CommandError(
                f"{plain.name}: --data symbolic checks no liveness: leave out --data"
            )
        self.outcome: Outcome = Outcome(Unknowns.of(plain.machine))
        own = plain.machine.experiment.type_tests if plain.machine.experiment else ()
        self.outcome.doubts |= dict.fromkeys((*_type_tests_of_the_reference(), *own), TYPE_TEST)
        self.scope = replace(
            plain,
            build=self._model,
            machine=replace(plain.machine, constants=self._constants),
            size=None,
            findings=(),
            options=(*plain.options, "--data", "symbolic"),
        )

    def _model(self) -> Model:
        return with_numbers(self._build, self._constants)

    def search(self, limits: Limits, options: Options) -> Report:
        """Search each case, and return one report for all."""
        from malachi_model.checker.prove.machine.batches import sized_batches  # noqa: PLC0415 - slow to import
        from malachi_model.checker.prove.machine.search import SymbolicSearch  # noqa: PLC0415 - as above

        try:
            report = with_evidence(SymbolicSearch(self._build, self.outcome, limits, options).run)
        except ModelError:
            complain(f"the error below happens with {self._numbers()}")
            raise
        if report.trace is not None:
            # The reports take the steps of the counterexample again.
            self._constants |= self.outcome.settings
            report = replace(report, trace=replace(report.trace, remark=self._remark()))
            click.get_current_context().with_resource(sized_batches())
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
            yield "  Each record has the size of rec-1, and each batch has one key."
        if report.trace is not None:
            # A case with a doubt may hide a violation with smaller numbers.
            which = "found with" if outcome.doubts else "with"
            yield f"  The smallest numbers {which} a violation are {self._numbers()}."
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


def default_budgets(protocols: Collection[str], *, is_thorough: bool) -> list[str]:
    """Return the names of the budgets that a check without a named scope searches."""
    budgets = dict.fromkeys(USUAL, tuple(NAMES)) | (AFTER_AN_EDIT if is_thorough else {})
    return [
        NAMES[protocol].format(budget)
        for budget, among in budgets.items()
        for protocol in among
        if protocol in protocols
    ]


@dataclass
class CheckedNumbers:
    """The symbolic budgets of a check without a named scope, and what has become of them."""

    protocols: Collection[str]
    checklist: list[Item] = field(default_factory=list)
    is_done: bool = False

    def search(
        self, limits: Callable[[], Limits], *, is_thorough: bool
    ) -> tuple[SymbolicBudget, Report] | None:
        """Search them, and return the first that fails."""
        METER.show("searching the machine for all batch sizes and offsets")
        for name in default_budgets(self.protocols, is_thorough=is_thorough):
            scope = machine_scope(name, OF_A_VARIANT)
            assert scope is not None, "it is a budget"
            budget = SymbolicBudget(scope)
            report = budget.search(limits(), Options())
            if report.trace is not None:
                return budget, report
            if report.stopped_by or REQUEST.is_made:
                return None
            if doubt := search_verdicts.why_undetermined(report):
                # The other searches run that code too, on real records.
                self.checklist.append(Untested(f"all numbers in {name}", doubt, is_optional=True))
            else:
                self.checklist.append(Passed(name, 1, "symbolic budget"))
        self.is_done = True
        return None

    def items(self) -> Iterator[Item]:
        """Yield their part of the checklist."""
        yield from self.checklist
        if not self.is_done:
            reason = "the check ended before them"
            yield Untested("the symbolic budgets", reason, Exit.UNFINISHED, "unfinished")
