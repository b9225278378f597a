"""`check --adapter`: searches budgets with the user's frontend in the place of ours."""

import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING

from malachi_model.checker.check import selected_scopes
from malachi_model.checker.check.plan import Job, Plan, Result, Results, Subject
from malachi_model.checker.check.reach import negation_of
from malachi_model.checker.check.request import PAST_BUGS
from malachi_model.checker.conform.frontend.reports.terminal import last_lines
from malachi_model.checker.conform.searching import reports
from malachi_model.checker.conform.searching.search import AdapterSearch, Budget, configured
from malachi_model.checker.conform.searching.search import Result as BudgetResult
from malachi_model.checker.conform.searching.selection import Selection, select
from malachi_model.checker.library.reaching import judge_witness, result_of
from malachi_model.checker.machine.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.machine.scopes.machine_scopes import MACHINE
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.added_invariants import Condition
from malachi_model.checker.protocols.protocols import protocol_of
from malachi_model.checker.report.malachi.runs.counterexamples import displayed_trace, trace_json
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import Checklist, Failed, Item, Passed
from malachi_model.checker.support.wording import listed, printable
from malachi_model.checker.versions.evidence import gathering

if TYPE_CHECKING:
    from malachi_model.checker.check.questions import Questions


def plan_for_frontend(plan: Plan, questions: "Questions | None") -> Plan:
    """Choose the budgets, and start the adapter. Raises CommandError."""
    request = plan.request
    selection, broken = _budgets_for(
        plan, questions.change.experiment if questions else NO_EXPERIMENT
    )
    scopes = [budget.scope for budget in selection.budgets]
    if questions is not None:
        plan = questions.added_to(plan, scopes)
    asking = questions.asked_of if questions else None
    if request.without:  # it refuses an unknown name, which one budget alone may lack
        selected_scopes.with_chosen_invariants(scopes, request.without, asking)

    def asked_of(scope: Scope) -> Scope:
        (asked,) = selected_scopes.with_chosen_invariants([scope], (), asking)
        return reports.without_invariants(asked, request.without)

    plan = replace(plan, broken_budgets={} if request.conditions else broken)
    return with_frontend(plan, selection, asked_of, questions.conditions if questions else {})


def _budgets_for(plan: Plan, experiment: Experiment) -> tuple[Selection, dict[str, str]]:
    """Return the budgets, and those that the name `machine` omits since known bugs break them."""
    request, names = plan.request, plan.request.names or (MACHINE,)
    setup = configured(request.config)
    selection = select(setup, names, request.protocol_name, request.repairs, experiment)
    broken: dict[str, str] = {}
    if MACHINE in names:
        scopes = [budget.scope for budget in selection.budgets]
        protocols = {protocol_of(it.scope) for it in selection.budgets if it.is_default}
        for protocol in protocols:
            broken |= selected_scopes.budgets_with_bugs(protocol, scopes, experiment)
    if not request.goes_past_bugs:
        return selection, broken
    selection = select(setup, [*names, *broken], request.protocol_name, request.repairs, experiment)
    budgets = [
        it._replace(excused="the reference's harms") if it.excused == "nothing" else it
        for it in selection.budgets
    ]
    return selection._replace(budgets=budgets), {}


def with_frontend(
    plan: Plan,
    selection: Selection,
    asked_of: Callable[[Scope], Scope],
    conditions: Mapping[str, Condition],
) -> Plan:
    """Start the adapter, and add a job for each budget. `asked_of` adds the user's questions."""
    engine = AdapterSearch(selection.setup, asked_of, plan.searcher.search_model)
    frontend = Frontend(
        plan, selection, plan.searcher.resources.enter_context(engine), [*conditions]
    )
    frontend.opening = [printable(reports.heading(engine))]
    jobs = [
        Job(it.scope.name, partial(frontend.search, it), is_asked_for=True)
        for it in selection.budgets
    ]
    if plan.confirm and jobs:
        jobs[0] = replace(jobs[0], budget=asked_of(selection.budgets[0].scope))
    if conditions:
        jobs = [
            Job(f"{name} in {it.scope.name}", partial(frontend.reach, it, name, condition))
            for it in selection.budgets
            for name, condition in conditions.items()
        ]
    untested = [*selection.untested, *plan.untested]
    return replace(plan, subject=frontend, jobs=jobs, untested=untested)


@dataclass
class Frontend(Subject):
    """A user's frontend, behind its adapter."""

    plan: Plan
    selection: Selection
    engine: AdapterSearch
    conditions: Sequence[str]
    searched: list[BudgetResult] = field(default_factory=list)
    """The searches so far, apart from those that have found a witness."""
    title, heading = "your frontend", "Your frontend"

    def search(self, budget: Budget) -> Result:
        """Search a budget for violations."""
        METER.show(f"searching {budget.scope.name}")
        with gathering() as evidence:
            found = self.engine.search(budget)
        self.searched.append(found)
        lines = [*reports.result_lines(found), *last_lines(found.stderr)]
        has_failed = isinstance(found.item, Failed)
        if has_failed and self.plan.request.has_adapter:  # a program has no use for commands
            lines += self._commands_for(found)
        return Result([found.item], lines, has_failed, evidence=evidence)

    def _commands_for(self, found: BudgetResult) -> list[str]:
        """Save a failing run, and return the commands that show it again."""
        request, budget = self.plan.request, found.budget
        words = ["--adapter", *found.scope.options]
        words += ["--config", str(request.config)] if request.config else []
        words += (word for name in request.without for word in ("--without", name))
        words += [PAST_BUGS] if request.goes_past_bugs else []
        name = MACHINE if budget.is_default or budget.bug else budget.argument
        lines = [f"See it again: malachi-model check {shlex.join([name, *words])}"]
        if path := self._save(found, found.scope.name, is_violation=True):
            lines.append(f"Play only this run: malachi-model check {shlex.join([path, *words])}")
        return lines

    def _save(self, found: BudgetResult, name: str, *, is_violation: bool) -> str | None:
        if (out := self.plan.out) is None or not (found.trace and found.trace.moves):
            return None
        stem = out.new_stem(name)
        path = out.write_text(f"{stem}.toml", reports.case_text(found))
        out.draw(stem, found.scope, found.trace, is_violation=is_violation)
        return str(path) if path else None

    def reach(self, budget: Budget, name: str, condition: Condition) -> Result:
        """Search a budget for a state that meets a condition."""
        METER.show(f"searching {budget.scope.name}")
        engine, asked_of = self.engine, self.engine.asked_of
        engine.asked_of = lambda scope: negation_of(asked_of(scope), condition)
        found = engine.search(budget._replace(excused="nothing"))
        engine.asked_of = asked_of
        subject = f"{name} in {budget.scope.name}"
        if found.trace and found.report:
            report = replace(found.report, trace=found.trace)
            self._save(found, f"{budget.scope.name}-{name}", is_violation=False)
            lines = [str(result_of(found.scope, found.scope.build(), report)), ""]
            return Result([judge_witness(subject, found.scope, report)], lines)
        if not (found.report and isinstance(found.item, Passed)):
            return Result([found.item])
        self.searched.append(found)
        doubts = (
            [] if engine.has_digest else ["no state is such a one, but the adapter sends no digest"]
        )
        return Result([judge_witness(subject, found.scope, found.report, doubts)])

    def finish(self, results: Results, /) -> Result:
        """Look for what keeps the searches without a counterexample from being proofs."""
        has_failed = any(isinstance(it, Failed) for result in results.done for it in result.items)
        if REQUEST.is_made or has_failed or not any(it.report for it in self.searched):
            return Result()
        METER.show("looking for hidden state")
        with REQUEST:
            doubts = [*self.engine.doubts()]
        return Result(doubts, [*reports.coverage_lines(self.engine)])

    def checklist(self, results: Results, items: Sequence[Item], /) -> Checklist:
        """Return the checklist. A doubt about the frontend itself matters most, and comes first."""
        ordered = sorted(items, key=lambda item: item not in results.closing.items)
        checklist = reports.checklist(self.engine, self.selection, self.searched, ordered)
        if self.conditions:
            return replace(checklist, claim=f"{listed(self.conditions)} can be reached")
        return checklist

    def as_json(self, results: Results, /) -> dict[str, object]:
        """Return the field `adapter`."""
        budgets = [
            {
                "name": it.budget.scope.name,
                "states": it.report.states if it.report else 0,
                "trace": it.trace and trace_json(displayed_trace(it.scope, it.trace)),
            }
            for it in self.searched
        ]
        content = {
            "implementation": self.engine.process.welcome.implementation,
            "calls": self.engine.calls,
            "never_ran": self.engine.never_ran(),
            "budgets": budgets,
            "lines": [*self.opening, *results.lines],
        }
        return {"adapter": content}
