"""`check --adapter`: searches budgets with the user's frontend in the place of ours."""

import shlex
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from malachi_model.checker.check import selected_scopes
from malachi_model.checker.check.plan import Job, Plan, Result, Results, Subject
from malachi_model.checker.check.reach import negation_of
from malachi_model.checker.check.reach_search import judge_witness, result_of
from malachi_model.checker.check.request import PAST_BUGS, Request
from malachi_model.checker.check.run import judged
from malachi_model.checker.check.saving import OutFolder
from malachi_model.checker.check.searching import Searcher
from malachi_model.checker.conform.frontend.formats.terminal import last_lines
from malachi_model.checker.conform.frontend.results.summary import SearchResults
from malachi_model.checker.conform.searching import reports
from malachi_model.checker.conform.searching.search import AdapterSearch, Budget, configured
from malachi_model.checker.conform.searching.search import Result as BudgetResult
from malachi_model.checker.conform.searching.selection import Selection, select
from malachi_model.checker.conform.searching.shares import Audit
from malachi_model.checker.machine.scopes.machine_scopes import MACHINE
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.model.scopes.added_invariants import Condition
from malachi_model.checker.protocols.protocols import protocol_of
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import Checklist, Failed, Item, Passed
from malachi_model.checker.support.wording import listed, printable
from malachi_model.checker.versions.evidence import gathering

if TYPE_CHECKING:
    from malachi_model.checker.check.questions import Questions


def plan_for_frontend(plan: Plan, questions: Questions | None) -> Plan:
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


def search_for_conformance(
    engine: AdapterSearch, selection: Selection, workers: int, config: Path | None, out: Path | None
) -> SearchResults:
    """Do the search of `conform run`. With `config`, a counterexample names its command."""
    request = Request(has_adapter=bool(config), workers=workers, config=config, form="json")
    with ExitStack() as resources:
        plan = Plan(request, Searcher(request, resources), out=OutFolder(out) if out else None)
        results, conclusion = judged(with_frontend(plan, selection, lambda it: it, {}, engine))
    held = [it for it in results.done if all(isinstance(item, Passed) for item in it.items)]
    brief = [line for it in results.done if it not in held for line in it.lines]
    gone = tuple(dict.fromkeys(bug for it in _searched(results) for bug in it.gone))
    return SearchResults(
        conclusion.items, tuple(results.lines), tuple(brief), len(held), gone, conclusion.next_step
    )


def with_frontend(
    plan: Plan,
    selection: Selection,
    asked_of: Callable[[Scope], Scope],
    conditions: Mapping[str, Condition],
    started: AdapterSearch | None = None,
) -> Plan:
    """Start the adapter, and add a job for each budget. `asked_of` adds the user's questions."""
    shares = [0] if conditions else selection.shares
    engine = started or plan.searcher.resources.enter_context(
        AdapterSearch(selection.setup, asked_of, shares=len({*shares}))
    )
    engine.run_search = lambda model, most: plan.searcher.search_model(model, most_states=most)
    frontend = Frontend(plan, selection, engine, [*conditions])
    frontend.opening = [printable(reports.heading(engine))]
    frontend.is_parallel = not conditions and selection.setup.adapter.address is None
    jobs = [
        Job(f"{name} in {it.scope.name}", partial(frontend.reach, it, name, condition))
        for it in selection.budgets
        for name, condition in conditions.items()
    ] or [
        Job(it.scope.name, partial(frontend.search, at), is_asked_for=True, share=shares[at])
        for at, it in enumerate(selection.budgets)
    ]
    if plan.confirm and jobs and not conditions:
        jobs[0] = replace(jobs[0], budget=asked_of(selection.budgets[0].scope))
    untested = [*selection.untested, *plan.untested]
    return replace(plan, subject=frontend, jobs=jobs, untested=untested)


@dataclass
class Frontend(Subject):
    """A user's frontend, behind its adapter. The `details` of a result are a `Searched`."""

    plan: Plan
    selection: Selection
    engine: AdapterSearch
    conditions: Sequence[str]
    last: BudgetResult | None = None
    """The latest search in this process."""
    title, heading = "your frontend", "Your frontend"

    def search(self, at: int) -> Result:
        """Search one of the budgets for violations."""
        budget = self.selection.budgets[at]
        METER.show(f"searching {budget.scope.name}")
        with gathering() as evidence:
            self.last, audit = self.engine.search_in_share(budget, self.selection.shares, at)
        found, has_failed = self.last, isinstance(self.last.item, Failed)
        lines = [*reports.result_lines(found), *last_lines(found.stderr)]
        machine = found.budget.scope.machine
        can_be_saved = has_failed and not (machine and machine.experiment)
        path = self._save(found, found.scope.name, is_violation=True) if can_be_saved else None
        if has_failed and self.plan.request.has_adapter:  # a program has no use for commands
            lines += self._commands_for(found, path)
        details = reports.Searched.of(found, audit)
        return Result([found.item], lines, has_failed, evidence=evidence, details=details)

    def _commands_for(self, found: BudgetResult, path: str | None) -> list[str]:
        """Return the commands that show a failing run again, also from its saved case."""
        request, budget = self.plan.request, found.budget
        words = ["--adapter", *found.scope.options]
        words += ["--config", str(request.config)] if request.config else []
        words += (word for name in request.without for word in ("--without", name))
        # With fixes, a budget that the user names excuses other harms than one that we choose.
        needs_all = budget.is_chosen and bool(self.selection.setup.adapter.fixed)
        excuses = budget.excused == "the reference's harms" and not needs_all
        words += [PAST_BUGS] if request.goes_past_bugs or excuses else []
        name = MACHINE if needs_all else budget.argument
        lines = [f"See it again: malachi-model check {shlex.join([name, *words])}"]
        if path:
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
        doubts = (
            []
            if engine.has_digest
            else ["no run reaches such a state, but the adapter sends no digest"]
        )
        item = judge_witness(subject, found.scope, found.report, doubts)
        return Result([item], details=reports.Searched.of(found))

    def finish(self, results: Results, /) -> Result:
        """Tell what keeps the searches without a counterexample from being proofs."""
        searched = _searched(results)
        audits = [it.audit for it in searched if it.audit]
        has_failed = any(isinstance(it, Failed) for result in results.done for it in result.items)
        if REQUEST.is_made or has_failed or all(it.states is None for it in searched):
            return Result(details=Audit.of_all(audits))
        with REQUEST:
            audit = self.engine.end_share() if self.conditions else Audit.of_all(audits)
        return Result(audit.doubts, [*reports.coverage_lines(audit)], details=audit)

    def checklist(self, results: Results, items: Sequence[Item], /) -> Checklist:
        """Return the checklist. A doubt about the frontend itself matters most, and comes first."""
        ordered = sorted(items, key=lambda item: item not in results.closing.items)
        checklist = reports.checklist(_audit(results), self.selection, _searched(results), ordered)
        if self.conditions:
            return replace(checklist, claim=f"{listed(self.conditions)} can be reached")
        return checklist

    def as_json(self, results: Results, /) -> dict[str, object]:
        """Return the field `adapter`."""
        content = reports.as_json(self.engine, _audit(results), _searched(results))
        return {"adapter": {**content, "lines": [*self.opening, *results.lines]}}


def _searched(results: Results) -> list[reports.Searched]:
    return [result.details for result in results.done if result.details]


def _audit(results: Results) -> Audit:
    return results.closing.details or Audit.of_all([])
