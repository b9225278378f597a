"""`check --data symbolic`: searches in which batch sizes and byte counts are unknowns."""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from itertools import chain
from types import MappingProxyType
from typing import TYPE_CHECKING

from malachi_model.checker.commands.core.checking.check_any_numbers import SymbolicBudget
from malachi_model.checker.commands.core.checking.check_run import CheckRun
from malachi_model.checker.commands.core.checking.check_searches import show_progress
from malachi_model.checker.model.malachi.scopes.naming import tolerated_counterexamples
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.symbolic_scopes import why_not_symbolic
from malachi_model.checker.report.malachi.runs.known_causes import causes_text
from malachi_model.checker.report.searches import check_report, search_verdicts
from malachi_model.checker.report.searches.check_report import (
    INCOMPLETE,
    bound_lines,
    invariant_lines,
    summary_lines,
)
from malachi_model.checker.report.searches.search_verdicts import verdict_of
from malachi_model.checker.search.explore import Options
from malachi_model.checker.search.report import Limits, Report
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.verdicts import Conclusion, Untested
from malachi_model.checker.support.wording import counted

if TYPE_CHECKING:
    from malachi_model.checker.prove.documented.symbolic_search import SymbolicResult


class SymbolicRun(CheckRun):
    """A run of `check --data symbolic`, in which batch sizes and byte counts are unknowns."""

    state_unit = "symbolic state"
    prints_each_scope = True

    refused: Mapping[str, str] = MappingProxyType({})
    """For each scope that cannot be searched symbolically, the reason."""
    budgets: Mapping[str, SymbolicBudget] = MappingProxyType({})
    """The scopes of the machine, by name."""

    def supported_scopes(self, scopes: Sequence[Scope], *, are_named: bool) -> tuple[Scope, ...]:
        """Return the symbolic form of each scope that has one; store the others in `refused`.

        If the user named the scopes, one without a symbolic form raises CommandError instead.
        """
        self.budgets = {it.name: SymbolicBudget(it) for it in scopes if it.machine and are_named}
        others = [each for each in scopes if each.name not in self.budgets]
        self.refused = {each.name: why for each in others if (why := _why_left_out(each))}
        for name, why in self.refused.items() if are_named else ():
            raise CommandError(
                f"{name} is not searched with --data symbolic: {why}; leave out --data"
            )
        if self.refused:
            name = counted(len(self.refused), "other scope")
            self.untested.append(Untested(name, "not offered for symbolic data", is_optional=True))
        return tuple(self._symbolic(each) for each in scopes if each.name not in self.refused)

    def _symbolic(self, scope: Scope) -> Scope:
        if scope.machine:
            return self.budgets[scope.name].scope
        from malachi_model.checker.prove.documented.unknown_batches import symbolic_scope  # noqa: PLC0415 - slow to import

        return symbolic_scope(scope)

    @property
    def can_use_cache(self) -> bool:
        """Always False: a symbolic search never uses a cached report."""
        return False

    def search_scope(self, scope: Scope) -> Report:
        """Search a scope symbolically, store the details in `seen`, and return its report."""
        limits = Limits(self.max_states, self.max_seconds, partial(show_progress, scope))
        if budget := self.budgets.get(scope.name):
            report = budget.search(limits, Options(memory=self.given["memory"]))
            self.seen[scope.name] = check_report.ExtraAnalyses(
                fields={"unknowns": budget.as_json()}
            )
            return report
        from malachi_model.checker.prove.documented.symbolic_search import search_all_integers  # noqa: PLC0415 - slow to import

        found = search_all_integers(scope.build(), limits, self.given["memory"])
        report = search_verdicts.with_milder_verdict(scope, found.report)
        names = ("shapes", "covered", "regions", "questions")
        numbers = {"numbers": dict(found.numbers)} if found.numbers else {}
        fields = {"symbolic": {name: getattr(found, name) for name in names} | numbers}
        text = symbolic_lines(scope, report, found, is_whole=self.is_verbose or self.is_named)
        self.seen[scope.name] = check_report.ExtraAnalyses(fields=fields, text=tuple(text))
        return report

    @property
    def may_hide_known_bugs(self) -> bool:
        """Whether a scope tolerates known bugs. This search does not say which have occurred."""
        return any(tolerated_counterexamples(it.name) for it in self.scopes if not it.machine)

    def differs_from_record(self, _scope: Scope, _report: Report, /) -> bool:
        """Return False: nothing is recorded for a symbolic search."""
        return False

    def detail_lines(self, scope: Scope, report: Report) -> Iterator[str]:
        """Yield the text report of one scope, with each invariant if details were requested."""
        if budget := self.budgets.get(scope.name):
            details = check_report.invariant_lines(scope, report) if self.is_verbose else ()
            return chain(budget.lines(report), (f"  {line}" for line in details))
        return iter(self.seen[scope.name].text)

    def extra_json(self) -> dict[str, object]:
        """Return the additional fields of the JSON report."""
        refused = [{"name": name, "reason": why} for name, why in self.refused.items()]
        return {"data": "symbolic", "refused": refused}

    def lines(self, _conclusion: Conclusion, /) -> Iterator[str]:
        """Yield lines on the scopes that were not searched."""
        if any(report.trace for scope, report in self.reports if scope.machine):
            yield from self.failure_lines()
        yield from (f"{scope.name}: not searched" for scope in self.skipped)
        for why in dict.fromkeys(self.refused.values()):
            names = ", ".join(name for name, each in self.refused.items() if each == why)
            yield f"not offered: {names}: {why}"


def _why_left_out(scope: Scope) -> str | None:
    return "a budget is searched only if you name it" if scope.machine else why_not_symbolic(scope)


def symbolic_lines(
    scope: Scope, report: Report, result: "SymbolicResult", *, is_whole: bool
) -> Iterator[str]:
    """Yield the text report of one symbolic search."""
    from malachi_model.checker.report.malachi.runs.counterexamples import (  # noqa: PLC0415 - slow to import
        steps_without_messages,
        trace_report,
    )

    verdict, let_pass = verdict_of(report), ""
    # This search tolerates the known violations without noting which of them occur.
    if known := tolerated_counterexamples(scope.name):
        verdict = "no new violation" if verdict == "holds" else verdict
        let_pass = f", tolerating any of {causes_text(known)}"
    yield (
        f"{scope.name}: {verdict} for all batches and bytes{let_pass},"
        f" {counted(report.states, 'symbolic state')}, {counted(report.transitions, 'step')},"
        f" depth {report.depth}, {report.seconds:.1f} s"
    )
    yield (
        f"  {counted(result.shapes, 'shape')}; {counted(result.covered, 'state')} covered by"
        f" others; {counted(result.regions, 'set')} of integers told apart, by"
        f" {counted(result.questions, 'question')} to the solver"
    )
    for line in invariant_lines(scope, report) if is_whole else summary_lines(scope, report):
        yield f"  {line}"
    if known:
        yield "  an invariant that only those known bugs violate is counted as holding here"
    if report.stopped_by is not None:
        yield f"  stopped by {report.stopped_by}: {INCOMPLETE}"
    yield from (f"  {line}" for line in bound_lines(report))
    if report.trace is not None:
        yield f"with {', '.join(f'{name} = {value:,}' for name, value in result.numbers.items())}:"
        again = f"malachi-model check --data symbolic {scope.name}"
        yield trace_report(scope, report.trace, again, steps_without_messages(report.trace))
