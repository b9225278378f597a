"""Takes the steps of a counterexample again, to learn what the search has not kept of them."""

from contextlib import suppress
from copy import copy
from typing import ClassVar, NamedTuple, Self, cast

from malachi_model.checker.machine.steps.lists import always_of, at_rest_of, settled
from malachi_model.checker.machine.steps.moves import (
    FAILED,
    SETTLING,
    Acting,
    Asking,
    Settling,
    Stepping,
    harm_in,
    recovery_comes_to_an_end,
    start_in,
)
from malachi_model.checker.machine.steps.slips import require_valid_state
from malachi_model.checker.machine.steps.variables import key_of, state_of, values_of
from malachi_model.checker.search import model as search
from malachi_model.checker.search.report import Trace
from malachi_model.checker.versions.evidence import seeing_by
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.rules import Copies
from malachi_model.reference.machine.state import State, Step
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.vocabulary import SegmentId

SHOWN_OF_LIVELOCK = 12
"""A report shows so many of the messages that go on for ever."""


class Transition(NamedTuple):
    """The states around one step, which is `after.step`."""

    before: State
    after: Watched


class Watched(State):
    """A state that remembers how it came about."""

    watched_path: tuple[Transition, ...] = ()
    watched_commands: tuple[tuple[Command, CommandReply], ...] = ()
    """What its last step has told the control plane."""
    watched_disks: tuple[Map[SegmentId, Copies], ...] = ()
    """The disks at each of those commands."""
    watched_states: ClassVar[list[Watched]]
    """All states that were made from the same first one, in order."""

    def begin(self, step: Step) -> Self:
        """Begin a step, and note it."""
        after = super().begin(step)
        after.watched_path = (*self.watched_path, Transition(self, after))
        after.watched_commands = after.watched_disks = ()
        self.watched_states.append(after)
        return after

    def tell(self, view: View, command: Command) -> tuple[View, CommandReply]:
        """Send a command, and note it."""
        view, reply = super().tell(view, command)
        self.watched_commands += ((command, reply),)
        self.watched_disks += (getattr(self, "disks", Map()),)  # an edit may have renamed it
        return view, reply


def _watched(start: State, values: search.Parts) -> Watched:
    # The list is in a class, so that a state from `dataclasses.replace` has it too.
    kind = type("State", (Watched, type(start)), {"watched_states": [], "stands_for": type(start)})
    first: State = object.__new__(kind)
    first.rules, first.is_today, first.constants = start.rules, start.is_today, start.constants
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
        wanted = key_of(state_of(rule.start, after))
        found = (it for it in rule.states_after(state) if key_of(it) == wanted)
        return cast("Watched", next(found)).watched_path
    failed = after[FAILED]
    assert isinstance(failed, tuple)
    name = invariant if invariant in failed else failed[0]
    _harm_at_rest(state, name)
    if not state.watched_states:
        return ()
    path = state.watched_states[-1].watched_path
    if name == recovery_comes_to_an_end.__name__:
        return path[: len(path) - invariants.MOST_ARRIVALS + SHOWN_OF_LIVELOCK]
    is_disabled = actions.take(path[-1].before, path[-1].after.step) is None
    return path[:-1] if is_disabled else path


@seeing_by(None)
def steps_to_error_at_rest(start: State, values: search.Parts) -> list[tuple[State, Step]]:
    """Return the steps from a state at rest up to a faulty one, each with the state before it."""
    state = _watched(start, values)
    with suppress(Exception):
        if invariants.is_at_rest(state_of(start, values)):
            recovery_comes_to_an_end(state)
    for after in state.watched_states:
        # A watched state takes any new attribute, so only a plain one shows each error.
        before = state_of(start, values_of(after.watched_path[-1].before))
        try:
            if (plain := actions.take(before, after.step)) is not None:
                require_valid_state(before, plain)
        except Exception:  # noqa: BLE001 - the caller takes that step again
            earlier = [(it.before, it.after.step) for it in after.watched_path[:-1]]
            return [*earlier, (before, after.step)]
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
        if move.step == SETTLING:
            with suppress(invariants.LivelockError):
                state = settled(state)
        states.append(state)
    return tuple(states)


def harm_at_end(model: search.Model, trace: Trace) -> str | None:
    """Return what the violated invariant says of a trace's end, if it is one of the machine."""
    path = [trace.initial, *(move.parts for move in trace.moves)]
    state = state_of(start_in(model), path[-1])
    if model.termination and model.termination.name == trace.law.name:
        return "messages keep causing each other, so the cluster never comes to rest"
    if any(goal.name == trace.law.name for goal in model.progress):
        return f"the outcome that {trace.law.name} waits for never comes"
    for of_steps in model.step_laws:
        if of_steps.name == trace.law.name and isinstance(of_steps.holds, Stepping):
            return of_steps.holds.harm(*path[-2:])
    for invariant in model.laws:
        if invariant.name == trace.law.name and isinstance(invariant.holds, Asking):
            return harm_in(state, invariant.holds.invariant)
    return harm_by_name(state, trace.law.name)


def harm_by_name(state: State, name: str) -> str | None:
    """Return how a state, or the state once it has settled, violates the invariant of this name."""
    for invariant in always_of(state):
        if invariant.__name__ == name:
            harm = harm_in(copy(state), invariant)
            if harm is not None or not invariants.is_at_rest(state):
                return harm
    return _harm_at_rest(state, name)


def _harm_at_rest(state: State, name: str) -> str | None:
    if name == recovery_comes_to_an_end.__name__:
        return recovery_comes_to_an_end(state)
    named = (harm_in(settled(state), it) for it in at_rest_of(state) if it.__name__ == name)
    return next(named, None)
