"""Turns the machine and a *budget* into a model for the search.

A budget such as `produce=2, roll=1` says how often each spontaneous action may happen. Messages
need none. What is left of the budget is part of the state, so the model is finite. An action
with the budget `any` needs none either, and then the model is finite only if no variable grows.

A state at rest has one further step, which lets it settle and notes the invariants that then fail.
"""

from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from operator import not_
from textwrap import wrap

from malachi_model.checker.machine.searching.growth import growth_in
from malachi_model.checker.machine.searching.traced_search import TracedSearch
from malachi_model.checker.machine.settings import liveness
from malachi_model.checker.machine.settings.budgets import ANY, SETTINGS
from malachi_model.checker.machine.steps import slips
from malachi_model.checker.machine.steps.lists import actions_of, always_of, at_rest_of, messages_of
from malachi_model.checker.machine.steps.moves import (
    FAILED,
    SETTLING,
    SETTLING_RULE,
    Acting,
    Arriving,
    Holding,
    Settling,
    recovery_comes_to_an_end,
    start_in,
)
from malachi_model.checker.machine.steps.plumbing import edited_plumbing
from malachi_model.checker.machine.steps.variables import inbox_of, values_of, variables_of
from malachi_model.checker.search.model import Goal, Guard, Law, Model, Parts, Step
from malachi_model.checker.search.report import GoalReport, Report, Verdict
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import Action, State
from malachi_model.spec.typed import Typed

# The first finds what the model's own steps find, and the second only words an unfinished search.
_CACHE_IGNORES = ("TracedSearch", "growth_in")

RULE_ID = liveness.RULE_ID
WIDTH = 100
ARRIVES = "that was sent arrives"
"""How the name of a message's goal ends."""
ONLY_THE_MACHINE = "The machine alone is the weaker check, and misses harm that other models find."
ONLY_RECOVERY = "The machine's liveness here is that each run comes to rest, and then recovers."
MAY_LOOP = "The machine's liveness here is that a run recovers if it comes to rest."
ONLY_IF_FAIR = "Liveness assumes that messages and the actions with the budget `any` are fair."


def is_only_at_rest(model: Model, invariant: str) -> bool:
    """Return whether a model's invariant of this name sees only settled states."""
    holds = next((it.holds for it in model.laws if it.name == invariant), None)
    return isinstance(holds, Holding) and holds.invariant not in always_of(holds.start)


def limit_of_liveness(budgets: Iterable[Mapping[str, int]], without: Sequence[str]) -> str:
    """Return what a pass of some budgets, `without` some checks, does not say about liveness."""
    if any(map(liveness.names_due_in, budgets)):
        return ONLY_IF_FAIR
    return MAY_LOOP if liveness.runs_come_to_rest.__name__ in without else ONLY_RECOVERY


def is_machine(state: Parts) -> bool:
    """Return whether a state of a search is one of the machine."""
    return FAILED in state


def machine_model(
    name: str, start: State, budget: Mapping[str, int], added: tuple[str, ...] = ()
) -> Model:
    """Return the model in which some run has to use up each entry of `budget`.

    Each action in `added` may happen once, but need not.
    """
    slips.require_names(at_rest_of(start))
    slips.require_fitting_actions(start, SETTINGS)
    slips.require_constant_start(start)
    allowed = {**dict.fromkeys(added, 1), **budget}
    left = {_left(action): times for action, times in allowed.items() if times > 0}
    steps = (
        *(step for action in actions_of(start) for step in _steps_of(action, start, allowed)),
        Step(SETTLING, SETTLING_RULE, variables_of(start), (FAILED,), Settling(start)),
    )
    goals = (
        Goal(f"use up the budget {action}={times}", (_left(action),), not_)
        for action, times in budget.items()
        if times > 0
    )
    model = Model(
        name,
        {**values_of(start), **left, FAILED: ()},
        steps,
        tuple(_invariants(start)),
        goals=(*goals, *_arrival_goals(start)),
        bounds={action: _bound_text(times) for action, times in allowed.items() if times},
        review=_reviewed,
        traced_search=TracedSearch(start, steps),
        key_of_value=_with_types,
    )
    for due in liveness.names_due_in(allowed):
        model = liveness.with_built_in(model, due, is_asked=False)
    return liveness.coming_to_rest(model)


def _bound_text(times: int) -> str:
    return "none, and it is weakly fair" if times == ANY else f"at most {times}"


def parts_along(model: Model, path: Sequence[State]) -> list[Parts]:
    """Return the states of a run as those of its model, which also count down the budget."""
    found = [model.initial]
    for state in path:
        parts = {**found[-1], **values_of(state)}
        if isinstance(times := parts.get(name := _left(state.step.action.__name__)), int):
            parts[name] = times - 1
        found.append(parts)
    return found[1:]


def _with_types(value: Hashable) -> Hashable:
    return Typed((value,))


def _left(action: str) -> str:
    return f"{action} left"


def _steps_of(action: Action, start: State, allowed: Mapping[str, int]) -> Iterator[Step]:
    name = action.__name__
    is_endless = allowed.get(name) == ANY
    budget = () if is_endless or action in messages_of(start) else (_left(name),)
    if budget and not allowed.get(name):
        return
    names = (*variables_of(start), *budget)
    for frontend in start.constants.frontends:
        guard: Guard | None = Guard(budget or (inbox_of(frontend, action),), bool)
        if not budget and {"successors", "outcomes"} & {*edited_plumbing()}:
            guard = None  # a message may now arrive without being under way
        if is_endless:
            guard = None
        for lost in messages_of(start) if action is actions.lose else (None,):
            title = f"{frontend} {name} {lost.__name__}" if lost else f"{frontend} {name}"
            yield Step(title, name, names, names, Acting(start, action, frontend, lost), guard)


def _invariants(start: State) -> Iterator[Law]:
    for invariant in dict.fromkeys(
        (*always_of(start), *at_rest_of(start), recovery_comes_to_an_end)
    ):
        name, sentence = invariant.__name__, liveness.sentence_of(invariant)
        yield Law(
            name, RULE_ID, sentence, (*variables_of(start), FAILED), Holding(start, invariant)
        )


def _arrival_goals(start: State) -> Iterator[Goal]:
    for action in messages_of(start):
        sent = f"a {action.__name__}"
        yield Goal(
            f"{sent} {ARRIVES}", variables_of(start), Arriving(start, action, is_blocked=False)
        )
        yield Goal(
            f"{sent} is blocked", variables_of(start), Arriving(start, action, is_blocked=True)
        )


def _reviewed(model: Model, report: Report) -> Report:
    """Accept that a budget does not lead to every message, but not that one can never arrive."""
    reached = {goal.name for goal in report.goals if goal.reached}
    arrivals = [goal.name for goal in model.goals if isinstance(goal.reached, Arriving)]
    stuck = [
        arrives
        for arrives, is_blocked in zip(arrivals[::2], arrivals[1::2], strict=True)
        if is_blocked in reached and arrives not in reached
    ]
    goals = [goal for goal in report.goals if goal.name not in arrivals]
    # The counts must not depend on what an engine has cached, and none counts the states at rest.
    cases = {it.name: report.states for it in model.laws if not is_only_at_rest(model, it.name)}
    laws = tuple(replace(it, cases=cases.get(it.name)) for it in report.laws)
    fired = {action: action not in report.dead_rules for action in model.bounds}
    messages = [message.__name__ for message in messages_of(start_in(model))]
    fired |= {name: f"a {name} {ARRIVES}" in reached for name in messages}
    report = replace(report, laws=laws, goals=tuple(goals), dead_rules=())
    if report.trace is not None or report.stopped_by is not None:
        return _explained(model, report)
    stuck += (f"{it}=any happens" for it in liveness.fair_actions(model) if not fired[it])
    report = replace(report, fired=tuple(fired.items()))
    verdict: Verdict = "broken" if report.failures else "holds"
    goals += (GoalReport(name, reached=False) for name in stuck)
    return replace(report, verdict=verdict, goals=tuple(goals), missed_goals=tuple(stuck))


def _explained(model: Model, report: Report) -> Report:
    """Say why an endless counterexample is fair, or what may keep a search from ending."""
    trace = report.trace
    if trace is not None and trace.loop is not None:
        remark = "\n".join((trace.remark, *wrap(" ".join(liveness.why_fair(model, trace)), WIDTH)))
        return replace(report, trace=replace(trace, remark=remark))
    if trace is None and not report.growth:
        return replace(report, growth=growth_in(model))
    return report
