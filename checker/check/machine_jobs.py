"""What a check does with the machine beyond its default budgets: walks, and further budgets."""

from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from malachi_model.checker.check import selected_scopes, walks
from malachi_model.checker.check.plan import Job, Plan, Result
from malachi_model.checker.check.searching import Searcher
from malachi_model.checker.machine.scopes.lookup import OF_A_VARIANT
from malachi_model.checker.machine.scopes.machine_scopes import (
    MACHINE,
    NAMES,
    machine_scope,
    with_change,
)
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT
from malachi_model.checker.protocols.protocols import DOCUMENTED, REPAIRED, TODAY, protocol_of
from malachi_model.checker.report.searches.search_verdicts import judge_search
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.verdicts import Item, Passed, Untested
from malachi_model.checker.versions.watched_edits import TARGET

if TYPE_CHECKING:
    from malachi_model.checker.check.questions import Questions

USUAL = ("produce=1,roll=1,consume=1",)
"""What a plain check searches symbolically in each protocol."""
AFTER_AN_EDIT = {
    "produce=1,split=1,expire=1,consume=1": ("repaired",),
    "produce=1,restart=1,refresh=1,consume=1": tuple(NAMES),
    "produce=1,fail_over=1,refresh=1,consume=1": ("repaired",),
    "produce=1,roll=1,stop=1,heal=1": ("repaired",),
    "produce=2,roll=1": ("today", "repaired"),
}
"""The further budgets, each with the protocols in which it holds, even if a segment fills up."""


def machine_jobs(plan: Plan, scopes: Sequence[Scope], questions: Questions | None) -> list[Job]:
    """Return the jobs of a check with the default budgets. `scopes` are those of all shards."""
    request = plan.request
    experiment = questions.change.experiment if questions else NO_EXPERIMENT
    if request.is_symbolic:
        return []
    if request.names and MACHINE not in request.names:
        budgets = [scope for scope in plan.scopes if scope.machine]
        listing = partial(walks.list_contracts, request, experiment, budgets)
        is_due = budgets and (request.files or plan.are_rules_edited)
        return [Job("the contracts", listing)] if is_due else []
    jobs = []
    # A protocol with only some repairs gets no walks.
    of_budgets = {protocol_of(scope) for scope in scopes if scope.machine}
    protocols = {it.name for it in of_budgets & {DOCUMENTED, TODAY, REPAIRED}}
    is_partial = request.invariants or request.leads_to
    if protocols and not is_partial and (request.shard is None or request.shard.number == 1):
        of_edit = _numbers_of_edit(plan)
        is_thorough = bool(request.level or request.files or of_edit is not None)
        numbers = sorted({*(of_edit or ()), *(questions.change.numbers() if questions else ())})
        jobs.append(Job(walks.NAME, partial(walks.play, request, experiment, protocols, numbers)))
        if not (request.names or request.without):
            names = symbolic_budgets(protocols, is_thorough=is_thorough)
            jobs.append(
                Job("the symbolic budgets", partial(search_all_numbers, plan.searcher, names))
            )
    if questions is not None and request.files:
        jobs += (Job(name, partial(_try_broken_budget, plan, name)) for name in plan.broken_budgets)
    return jobs


def _numbers_of_edit(plan: Plan) -> Collection[int] | None:
    """Return the numbers in an edit of Malachi's rules; None if there is no such edit."""
    if not plan.are_rules_edited:
        return None
    from malachi_model.checker.versions.rule_edits import rule_edit  # noqa: PLC0415 - slow to import

    edit = plan.edit or rule_edit()
    if edit is None or all(it.path.startswith(TARGET) for it in edit.edits):
        return None
    return edit.numbers()


def symbolic_budgets(protocols: Collection[str], *, is_thorough: bool) -> list[str]:
    """Return the budgets that a check without a named scope searches for all numbers."""
    budgets = dict.fromkeys(USUAL, tuple(NAMES)) | (AFTER_AN_EDIT if is_thorough else {})
    return [
        NAMES[protocol].format(budget)
        for budget, among in budgets.items()
        for protocol in among
        if protocol in protocols
    ]


def search_all_numbers(searcher: Searcher, names: Sequence[str]) -> Result:
    """Search some budgets for all batch sizes and offsets, up to the first that fails."""
    METER.show("searching the machine for all batch sizes and offsets")
    items: list[Item] = []
    for name in names:
        scope = machine_scope(name, OF_A_VARIANT)
        assert scope is not None, "it is a budget"
        search = searcher.search_symbolically(scope)
        match judge_search(f"all numbers in {name}", search.scope, search.report):
            case Passed():
                items.append(Passed(name, 1, "symbolic budget"))
            case Untested() as item if search.report.stopped_by:
                return Result([*items, item])
            case Untested() as item:
                # The other searches run the code that this one cannot follow, on real records.
                items.append(replace(item, is_optional=not search.report.unconfirmed))
            case _:
                return Result(items, search=search)
    return Result(items)


def _try_broken_budget(plan: Plan, name: str) -> Result:
    """Search a budget that a known bug breaks. It is reported only if the change makes it hold."""
    plain = selected_scopes.scopes_named([name])
    (scope,) = selected_scopes.with_chosen_invariants(plain, plan.request.without, plan.asked_of)
    search = plan.searcher.search(scope)
    holds = isinstance(judge_search(name, search.scope, search.report), Passed)
    if holds and plan.experiment and plan.experiment.versions:
        # Merely to replace an action can take an optional one off the path that has the bug.
        idle = with_change(plain[0], plan.experiment.without_effect())
        holds = plan.searcher.search(idle).report.trace is not None
    return Result(search=search if holds else None)
