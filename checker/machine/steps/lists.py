"""The lists of the machine that a state belongs to: its own, and what a file has added."""

from collections.abc import Callable, Mapping
from typing import Any

from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.state import Action, ActionError, State

Invariant = Callable[[State], object]


def spontaneous_of(state: State) -> Mapping[Action, list[tuple[object, ...]]]:
    """Return the spontaneous actions, each with the arguments to try."""
    listed = (*actions.SPONTANEOUS, *state.constants.added.spontaneous)
    return {action: actions.choices_of(state, action) for action in listed}


def messages_of(state: State) -> tuple[Action, ...]:
    """Return the kinds of message."""
    return tuple(dict.fromkeys((*actions.MESSAGES, *state.constants.added.messages)))


def is_to_broker(state: State, action: Action) -> bool:
    """Return whether a kind of message goes to a broker."""
    return action in actions.TO_BROKERS or action in state.constants.added.to_brokers


def actions_of(state: State) -> tuple[Action, ...]:
    """Return all actions."""
    added = state.constants.added
    return tuple(dict.fromkeys((*actions.ACTIONS, *added.spontaneous, *added.messages)))


def always_of(state: State) -> tuple[Invariant, ...]:
    """Return the invariants of every state."""
    return tuple(dict.fromkeys((*invariants.ALWAYS, *state.constants.added.always)))


def at_rest_of(state: State) -> tuple[Invariant, ...]:
    """Return the invariants that a settled state has to keep, which include those of all."""
    at_rest = (*invariants.AT_REST, *state.constants.added.at_rest)
    return tuple(dict.fromkeys((*at_rest, *always_of(state))))


def code_of(state: State, function: Callable[..., Any]) -> Callable[..., Any]:
    """Return what runs for a function of the machine: its replacement, or else itself."""
    return state.constants.added.replacements.get(function, function)


def settled(state: State) -> State:
    """Return a state at rest after the periodic jobs."""
    function = code_of(state, invariants.settled)
    after = function(state)
    if not isinstance(after, State):
        raise ActionError(function, "has to return the settled state")
    return after
