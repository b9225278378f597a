"""Divides a state of the machine into the variables of a search, and puts it together again.

Each field is a variable, except for two. Each frontend is one, such as `f1`. The network has one
*inbox* for each frontend and kind of message, such as `f1 seal`.
"""

from collections.abc import Hashable, Mapping
from dataclasses import fields
from functools import cache
from typing import Any

from malachi_model.reference.machine.actions import MESSAGES
from malachi_model.reference.machine.state import Action, State, Step
from malachi_model.spec.maps import Map

CONSTANTS = ("rules", "is_today", "constants")
NO_VARIABLES = (*CONSTANTS, "step", "frontends", "network")
FIELDS = tuple(field.name for field in fields(State) if field.name not in NO_VARIABLES)


def inbox_of(frontend: str, action: Action) -> str:
    """Return the name of the variable with a frontend's messages of one kind."""
    return f"{frontend} {action.__name__}"


@cache
def inboxes_of(frontends: tuple[str, ...]) -> tuple[str, ...]:
    """Return the names of all variables with messages."""
    names = (inbox_of(frontend, action) for frontend in frontends for action in MESSAGES)
    return tuple(dict.fromkeys(names))


def variables_of(state: State) -> tuple[str, ...]:
    """Return the names of a state's variables."""
    frontends = state.constants.frontends
    return (*frontends, *FIELDS, *inboxes_of(frontends))


def frontends_in(values: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the names of the frontends in a state of a search."""
    return tuple(sorted(values["restarts"]))


def state_of(start: State, values: Mapping[str, Any]) -> State:
    """Return the state with these variables, and with the protocol and settings of `start`."""
    state = object.__new__(type(start))
    state.rules = start.rules
    state.is_today = start.is_today
    state.constants = start.constants
    state.frontends = Map({name: values[name] for name in state.constants.frontends})
    state.network = frozenset().union(
        *(values[name] for name in inboxes_of(state.constants.frontends))
    )
    for name in FIELDS:
        setattr(state, name, values[name])
    return state


def values_of(state: State) -> dict[str, Hashable]:
    """Return the variables of a state."""
    inboxes = dict.fromkeys(inboxes_of(state.constants.frontends), frozenset[Step]())
    for message in state.network:
        inboxes[inbox_of(message.frontend, message.action)] |= {message}
    frontends = {name: state.frontends[name] for name in state.constants.frontends}
    return {**frontends, **{name: getattr(state, name) for name in FIELDS}, **inboxes}
