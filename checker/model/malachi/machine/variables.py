"""Divides a state of the machine into the variables of a search, and puts it together again.

Each field is a variable, except for two. Each frontend is one, such as `f1`. The network has one
*inbox* for each frontend and kind of message, such as `f1 seal`.
"""

from collections.abc import Hashable, Mapping
from dataclasses import fields
from typing import Any

from malachi_model.reference.machine.actions import MESSAGES
from malachi_model.reference.machine.state import FRONTENDS, Action, State, Step
from malachi_model.spec.maps import Map

NO_VARIABLES = ("rules", "is_today", "step", "frontends", "network")
FIELDS = tuple(field.name for field in fields(State) if field.name not in NO_VARIABLES)


def inbox_of(frontend: str, action: Action) -> str:
    """Return the name of the variable with a frontend's messages of one kind."""
    return f"{frontend} {action.__name__}"


INBOXES = tuple(
    dict.fromkeys(inbox_of(frontend, action) for frontend in FRONTENDS for action in MESSAGES)
)
VARIABLES = (*FRONTENDS, *FIELDS, *INBOXES)


def state_of(start: State, values: Mapping[str, Any]) -> State:
    """Return the state with these variables, and with the protocol of `start`."""
    state = object.__new__(type(start))
    state.rules = start.rules
    state.is_today = start.is_today
    state.frontends = Map({name: values[name] for name in FRONTENDS})
    state.network = frozenset().union(*(values[name] for name in INBOXES))
    for name in FIELDS:
        setattr(state, name, values[name])
    return state


def values_of(state: State) -> dict[str, Hashable]:
    """Return the variables of a state."""
    inboxes = dict.fromkeys(INBOXES, frozenset[Step]())
    for message in state.network:
        inboxes[inbox_of(message.frontend, message.action)] |= {message}
    frontends = {name: state.frontends[name] for name in FRONTENDS}
    return {**frontends, **{name: getattr(state, name) for name in FIELDS}, **inboxes}
