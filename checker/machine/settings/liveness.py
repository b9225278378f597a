"""The machine's liveness properties as goals of a search, and the fairness that they assume.

A step is weakly fair if it needs no budget: a frontend's delivery of one kind of message, or its
action with the budget `any`. A fair action with a number could spend that too early.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import replace

from malachi_model.checker.machine.settings.budgets import ANY, usage_of
from malachi_model.checker.machine.steps.lists import messages_of
from malachi_model.checker.machine.steps.moves import Acting, Asking, start_in
from malachi_model.checker.machine.steps.variables import variables_of
from malachi_model.checker.search.model import Goal, Model, ProgressGoal, Step
from malachi_model.checker.search.report import Trace
from malachi_model.checker.search.traces import can_change
from malachi_model.checker.support.wording import listed
from malachi_model.reference.machine import invariants
from malachi_model.reference.machine.state import State

Condition = Callable[[State], bool]
Pair = tuple[Condition, Condition]

RULE_ID = "machine"
"""What a report prints in place of the id of a built-in property's rule."""


def built_in_pairs() -> dict[str, Pair]:
    """Return the machine's own liveness properties. Each has the name of its second condition."""
    return {pair[1].__name__: pair for pair in invariants.LEADS_TO}


def timers_of(name: str, actions: Collection[str] = ()) -> list[str]:
    """Return the actions that have to be fair for a built-in property, in a budget with others."""
    timers = next(some for pair, some in invariants.LEADS_TO.items() if pair[1].__name__ == name)
    return fair_in(dict.fromkeys(actions, 1), [timer.__name__ for timer in timers])


def fair_in(budget: Mapping[str, int], timers: Iterable[str]) -> list[str]:
    """Return a property's timers, with those that it needs too if the budget lets a broker stop."""
    may_stop = any(takes_broker_down(word) for word, times in budget.items() if times)
    further = invariants.AFTER_A_STOP if may_stop else ()
    return [*timers, *(timer.__name__ for timer in further)]


def takes_broker_down(word: str) -> bool:
    """Return whether a word of a budget lets a broker stop, for good or for a while."""
    return word == "stop" if (usage := usage_of(word)) is None else usage.takes_broker_down


def lacking_in(budget: Mapping[str, int], name: str) -> list[str]:
    """Return the settings that a budget lacks for a built-in property, such as `refresh=any`."""
    timers = fair_in(budget, timers_of(name))
    return [f"{timer}=any" for timer in timers if budget.get(timer) != ANY]


def names_due_in(budget: Mapping[str, int]) -> list[str]:
    """Return the built-in properties whose timers are all fair in a budget."""
    return [name for name in built_in_pairs() if not lacking_in(budget, name)]


def with_built_in(model: Model, name: str, *, is_asked: bool) -> Model:
    """Return a model that checks a built-in property. If it `is_asked`, some state must owe it."""
    pair = built_in_pairs()[name]
    others = tuple(goal for goal in model.progress if goal.name != name)
    title = name, RULE_ID, sentence_of(pair[1])
    return with_pair(replace(model, progress=others), title, pair, is_asked=is_asked)


def sentence_of(function: Callable[[State], object]) -> str:
    """Return the first paragraph of a property's docstring."""
    return " ".join((function.__doc__ or function.__name__).partition("\n\n")[0].split())


def with_pair(model: Model, title: tuple[str, str, str], pair: Pair, *, is_asked: bool) -> Model:
    """Return a model in which a pair's first condition leads to its second."""
    start = start_in(model)
    reads = variables_of(start)
    owed, reached = (Asking(start, condition) for condition in pair)
    asked = [Goal(f"the first condition of {title[0]}", reads, owed)] if is_asked else []
    return replace(
        model,
        progress=(*model.progress, ProgressGoal(*title, "inevitable", reads, reached, owed)),
        goals=(*model.goals, *asked),
        fair=frozenset(step.rule_name for step in fair_steps(model)),
    )


def runs_come_to_rest(state: State) -> bool:
    """Once the budget is spent, messages do not keep causing each other."""
    return invariants.is_at_rest(state)


def is_any_state(_state: State) -> bool:
    """Be the first condition of a property that holds from every state."""
    return True


def coming_to_rest(model: Model) -> Model:
    """Return a model in which each fair run has to come to rest, unless an action is `any`."""
    if fair_actions(model):
        return model
    title = runs_come_to_rest.__name__, RULE_ID, sentence_of(runs_come_to_rest)
    ending = with_pair(model, title, (is_any_state, runs_come_to_rest), is_asked=False)
    return replace(model, termination=ending.progress[-1], fair=ending.fair)


def fair_steps(model: Model) -> list[Step]:
    """Return the steps that need no budget."""
    reads = variables_of(start_in(model))
    return [it for it in model.steps if isinstance(it.rule, Acting) and it.reads == reads]


def fair_actions(model: Model) -> list[str]:
    """Return the actions with the budget `any`."""
    names = {step.rule_name for step in fair_steps(model)}
    return sorted(names.difference(it.__name__ for it in messages_of(start_in(model))))


def why_fair(model: Model, trace: Trace) -> Iterator[str]:
    """Yield the sentences that say why a counterexample may go on for ever as it does."""
    assert trace.loop is not None, "it violates a liveness property"
    loop = trace.moves[trace.loop :]
    timers = fair_actions(model)
    if not loop:
        idle = f", and {listed(timers)} would change nothing" if timers else ""
        yield f"That is fair: no message can arrive that changes the state{idle}."
    else:
        taken = [*dict.fromkeys(move.step for move in loop)]
        yield f"The loop is fair: it takes {listed(taken)}."
        is_passed_over = False
        for step in fair_steps(model):
            is_enabled = [can_change(step, move.parts) for move in loop]
            if step.name not in taken and any(is_enabled):
                number = trace.loop + 1 + is_enabled.index(False)
                yield f"It never takes {step.name}, which can change nothing after step {number}."
                is_passed_over = True
        yield "No other fair step can change any of its states."
        if is_passed_over:
            yield "To assume strong fairness, give the action that disables such a step a number."
    yield "Only messages and actions with the budget `any` have to happen."
