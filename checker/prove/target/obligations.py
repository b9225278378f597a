"""The obligations of the proof. They come from the types: one for each role and kind of event."""

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from types import ModuleType
from typing import get_args, get_origin, get_type_hints

from malachi_model.checker.model.network.guarantees import GUARANTEES
from malachi_model.checker.prove.target import (
    coordinator_steps,
    frontend_steps,
    store_steps,
    vnode_steps,
)
from malachi_model.checker.prove.target.arbitrary import MESSAGES
from malachi_model.checker.prove.target.lemmas import LEMMAS
from malachi_model.checker.prove.target.scene import Scene
from malachi_model.reference.target import coordinator, frontend, messages, store, vnode
from malachi_model.reference.target.events import Damage, Delivery, Start, Tick

Obligation = Callable[[Scene], None]

ROLES: Mapping[ModuleType, Callable[..., None]] = {
    coordinator: coordinator_steps.take_step,
    store: store_steps.take_step,
    frontend: frontend_steps.take_step,
    vnode: vnode_steps.take_step,
}


class IncompleteError(Exception):
    """Raised when the protocol has a kind of message or event that the proof does not know."""


def kinds_of_event(role: ModuleType) -> Iterator[type]:
    """Yield each kind of message, and each other event, that a role's `step` takes."""
    for kind in get_args(get_type_hints(role.step)["event"]):
        if get_origin(kind) is Delivery:
            yield from get_args(get_args(kind)[0])
        else:
            yield kind


def obligations() -> dict[str, Obligation]:
    """Return all obligations by name. Raises IncompleteError if one cannot be stated."""
    for kind in get_args(messages.Message):
        if kind not in GUARANTEES:
            raise IncompleteError(
                f"the message {kind.__name__} has no guarantee:"
                " add it to checker/model/network/guarantees.py"
            )
    found: dict[str, Obligation] = {}
    for role, take_step in ROLES.items():
        name = role.__name__.rpartition(".")[2]
        for kind in kinds_of_event(role):
            if kind not in MESSAGES and kind not in {Start, Tick, Damage}:
                raise IncompleteError(
                    f"a {name} takes {kind.__name__}, but the proof cannot choose one:"
                    " add it to checker/prove/target/arbitrary.py"
                )
            found[f"a {name} gets {kind.__name__}"] = partial(take_step, kind=kind)
    return {**found, **LEMMAS}
