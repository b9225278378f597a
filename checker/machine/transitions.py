"""Takes the steps of a counterexample again, to learn what the search has not kept of them."""

from collections.abc import Iterable
from contextlib import suppress
from copy import copy
from typing import ClassVar, NamedTuple, Self, cast

from malachi_model.checker.machine.labels import call_text
from malachi_model.checker.machine.moves import (
    FAILED,
    SETTLING,
    Acting,
    Asking,
    Settling,
    Stepping,
    all_invariants,
    harm_in,
)
from malachi_model.checker.machine.variables import state_of, values_of
from malachi_model.checker.search import model as search
from malachi_model.checker.search.report import Trace
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.state import State, Step
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply

INVARIANTS = {it.__name__: it for it in (*invariants.ALWAYS, *invariants.AT_REST)}


class Transition(NamedTuple):
    """The states around one step, which is `after.step`."""

    before: State
    after: "Watched"


class Watched(State):
    """A state that remembers how it came about."""

    path: tuple[Transition, ...] = ()
    commands: tuple[tuple[Command, CommandReply], ...] = ()
    """What its last step has told the control plane."""
    begun: ClassVar[list["Watched"]]
    """All states that were made from the same first one, in order."""

    def begin(self, step: Step) -> Self:
        """Begin a step, and note it."""
        after = super().begin(step)
        after.path = (*self.path, Transition(self, after))
        after.commands = ()
        self.begun.append(after)
        return after

    def tell(self, view: View, command: Command) -> tuple[View, CommandReply]:
        """Send a command, and note it."""
        view, reply = super().tell(view, command)
        self.commands += ((command, reply),)
        return view, reply


def _watched(start: State, values: search.Parts) -> Watched:
    # The list is in a class, so that a state from `dataclasses.replace` has it too.
    kind = type("State", (Watched, type(start)), {"begun": []})
    first = kind(start.rules, start.is_today, start.control, start.frontends, start.restarts)
    first.constants = start.constants
    state = state_of(first, values)
    assert isinstance(state, Watched)
    return state


def transitions_in(
    step: search.Step, before: search.Parts, after: search.Parts, invariant: str = ""
) -> tuple[Transition, ...]:
    """Return the machine's steps in one move of a search.

    Where the cluster comes to rest, those are the timers, and then the request with which
    `invariant` fails, or else the first invariant that does.
    """
    rule = step.rule
    assert isinstance(rule, Acting | Settling), "it is a step of the machine"
    state = _watched(rule.start, before)
    if isinstance(rule, Acting):
        found = (it for it in rule.states_after(state) if values_of(it).items() <= after.items())
        return cast("Watched", next(found)).path
    failed = after[FAILED]
    assert isinstance(failed, tuple)
    name = invariant if invariant in failed else failed[0]
    harm_in(invariants.settled(state), INVARIANTS[name])
    if not state.begun:
        return ()
    path = state.begun[-1].path
    is_disabled = actions.take(path[-1].before, path[-1].after.step) is None
    return path[:-1] if is_disabled else path


def steps_to_error_at_rest(start: State, values: search.Parts) -> list[Step]:
    """Return the steps from a state at rest up to one that raises; none unless one does."""
    state = _watched(start, values)
    with suppress(Exception):
        settled = invariants.settled(state)
        for invariant in all_invariants():
            invariant(copy(settled))
    for after in state.begun:
        try:
            # A watched state takes any new attribute, so only a plain one shows each error.
            actions.take(state_of(start, values_of(after.path[-1].before)), after.step)
        except Exception:  # noqa: BLE001 - the caller has the error already
            return [transition.after.step for transition in after.path]
    return []


def run_of(model: search.Model, trace: Trace) -> list[tuple[Transition, ...]]:
    """Return the machine's steps for each move of a trace."""
    steps = {step.name: step for step in model.steps}
    states = [trace.initial, *(move.parts for move in trace.moves)]
    return [
        transitions_in(steps[move.step], before, move.parts, trace.law.name)
        for before, move in zip(states, trace.moves, strict=False)
    ]


def states_in(start: State, trace: Trace) -> tuple[State, ...]:
    """Return a trace's first state, and that after each move. Coming to rest lets it settle."""
    states = [state_of(start, trace.initial)]
    for move in trace.moves:
        state = state_of(start, move.parts)
        states.append(invariants.settled(state) if move.step == SETTLING else state)
    return tuple(states)


def harm_at_end(model: search.Model, trace: Trace) -> str | None:
    """Return what the violated invariant says of a trace's end, if it is one of the machine."""
    rule = model.steps[-1].rule
    assert isinstance(rule, Settling), "it is a model of the machine"
    path = [trace.initial, *(move.parts for move in trace.moves)]
    state = state_of(rule.start, path[-1])
    if any(goal.name == trace.law.name for goal in model.progress):
        return f"the outcome that {trace.law.name} waits for never comes"
    for of_steps in model.step_laws:
        if of_steps.name == trace.law.name and isinstance(of_steps.holds, Stepping):
            return of_steps.holds.harm(*path[-2:])
    for invariant in model.laws:
        if invariant.name == trace.law.name and isinstance(invariant.holds, Asking):
            return harm_in(state, invariant.holds.invariant)
    return _harm_by_name(state, trace.law.name) if trace.law.name in INVARIANTS else None


def is_kept_after(state: State, steps: Iterable[Step], invariant: str) -> bool:
    """Take the steps of a run of other rules, as far as possible, and evaluate an invariant."""
    for step in steps:
        found = list(actions.outcomes(state, step.action, step.frontend))
        same = [after for after in found if call_text(after.step) == call_text(step)]
        state = min(same or found, key=lambda after: str(after.step), default=state)
    return invariant in INVARIANTS and _harm_by_name(state, invariant) is None


def _harm_by_name(state: State, name: str) -> str | None:
    invariant = INVARIANTS[name]
    if invariant in invariants.ALWAYS:
        harm = harm_in(copy(state), invariant)
        if harm is not None or not invariants.is_at_rest(state):
            return harm
    return harm_in(invariants.settled(state), invariant)
