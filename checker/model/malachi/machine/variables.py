"""Divides a state of the machine into the variables of a search, and puts it together again.

Each field is a variable, except for two. Each frontend is one, such as `f1`. The network has one
*inbox* for each frontend and kind of message, such as `f1 seal`.
"""

from collections.abc import Callable, Hashable, Iterable, Mapping
from dataclasses import fields
from typing import Any

from malachi_model.checker.model.malachi.machine.footprints import NETWORK, mentioned_by
from malachi_model.reference.machine.actions import MESSAGES
from malachi_model.reference.machine.state import FRONTENDS, Action, State, Step
from malachi_model.spec.maps import Map

NO_VARIABLES = ("rules", "is_today", "step", "frontends", "network")
FIELDS = tuple(field.name for field in fields(State) if field.name not in NO_VARIABLES)


def inbox_of(frontend: str, action: Action) -> str:
    """Return the name of the variable with a frontend's messages of one kind."""
    return f"{frontend} {action.__name__}"


INBOXES = tuple(inbox_of(frontend, action) for frontend in FRONTENDS for action in MESSAGES)
VARIABLES = (*FRONTENDS, *FIELDS, *INBOXES)


def touched_by(function: Callable[..., object], frontend: str = "") -> tuple[str, ...]:
    """Return the variables that a function can read or write when it runs for a frontend."""
    names = set(mentioned_by(function))
    inboxes = {f"{frontend} {name.partition(' ')[2]}" for name in names if " " in name}
    if NETWORK in names or not inboxes.issubset(INBOXES):
        return VARIABLES
    if "frontends" in names:
        names.update(FRONTENDS)
    if "front" in names:
        names.add(frontend)
    return tuple(name for name in VARIABLES if name in names or name in inboxes)


def state_of(start: State, values: Mapping[str, Any]) -> State:
    """Return a state of the same protocol as `start`, which has only these variables."""
    state = object.__new__(type(start))
    state.rules = start.rules
    state.is_today = start.is_today
    state.frontends = Map({name: values[name] for name in FRONTENDS if name in values})
    state.network = frozenset().union(*(values[name] for name in INBOXES if name in values))
    for name in FIELDS:
        if name in values:
            setattr(state, name, values[name])
    return state


def values_of(state: State, names: Iterable[str] = VARIABLES) -> dict[str, Hashable]:
    """Return some variables of a state. They have to include the inbox of each message."""
    values: dict[str, Any] = {}
    for name in names:
        if name in FIELDS:
            values[name] = getattr(state, name)
        else:
            values[name] = state.frontends[name] if name in FRONTENDS else frozenset[Step]()
    for message in state.network:
        values[inbox_of(message.frontend, message.action)] |= {message}
    return values
