"""Divides a state of the machine into the variables of a search, and puts it together again.

Each field is a variable, except for two. Each frontend is one, such as `f1`. The network has one
*inbox* for each frontend and kind of message, such as `f1 seal`.
"""

from collections.abc import Hashable, Mapping
from dataclasses import fields
from functools import lru_cache
from typing import Any, cast

from malachi_model.checker.machine.steps.lists import messages_of
from malachi_model.reference.machine.state import Action, State, Step
from malachi_model.spec.maps import Map
from malachi_model.spec.typed import Typed

CONSTANTS = ("rules", "is_today", "constants")
NO_VARIABLES = (*CONSTANTS, "step", "frontends", "network")


def fields_of(state: State) -> tuple[str, ...]:
    """Return the names of the fields that are variables as they are."""
    return _fields_in(cast("Hashable", state.__class__))


@lru_cache
def _fields_in(kind: type[State]) -> tuple[str, ...]:
    return tuple(field.name for field in fields(kind) if field.name not in NO_VARIABLES)


def inbox_of(frontend: str, action: Action) -> str:
    """Return the name of the variable with a frontend's messages of one kind."""
    return f"{frontend} {action.__name__}"


def inboxes_of(state: State) -> tuple[str, ...]:
    """Return the names of all variables with messages."""
    return _inboxes(state.constants.frontends, messages_of(state))


@lru_cache
def _inboxes(frontends: tuple[str, ...], messages: tuple[Action, ...]) -> tuple[str, ...]:
    return tuple(inbox_of(frontend, action) for frontend in frontends for action in messages)


def variables_of(state: State) -> tuple[str, ...]:
    """Return the names of a state's variables."""
    return (*state.constants.frontends, *fields_of(state), *inboxes_of(state))


def frontends_in(values: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the names of the frontends in a state of a search."""
    return tuple(sorted(values["restarts"]))


def fields_in(values: Mapping[str, Any]) -> list[str]:
    """Return the names of the fields in a state of a search."""
    return [name for name in values if name.isidentifier() and name not in values["restarts"]]


def inboxes_in(values: Mapping[str, Any]) -> list[str]:
    """Return the names of the inboxes in a state of a search."""
    prefixes = tuple(f"{frontend} " for frontend in values["restarts"])
    return [name for name in values if name.startswith(prefixes)]


def state_of(start: State, values: Mapping[str, Any]) -> State:
    """Return the state with these variables, and with the protocol and settings of `start`."""
    state = object.__new__(type(start))
    state.rules = start.rules
    state.is_today = start.is_today
    state.constants = start.constants
    state.frontends = Map({name: values[name] for name in state.constants.frontends})
    state.network = frozenset().union(*(values[name] for name in inboxes_of(start)))
    for name in fields_of(start):
        setattr(state, name, values[name])
    return state


def values_of(state: State) -> dict[str, Hashable]:
    """Return the variables of a state."""
    inboxes = dict.fromkeys(inboxes_of(state), frozenset[Step]())
    for message in state.network:
        inboxes[inbox_of(message.frontend, message.action)] |= {message}
    frontends = {name: state.frontends[name] for name in state.constants.frontends}
    return {**frontends, **{name: getattr(state, name) for name in fields_of(state)}, **inboxes}


def key_of(state: State) -> Typed:
    """Return what is equal for two states if and only if no code can tell them apart."""
    return Typed((state.frontends, state.network, *(getattr(state, it) for it in fields_of(state))))
