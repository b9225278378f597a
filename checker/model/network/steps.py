"""One step of a role, and the comparison of a step with what its clause asks for."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields
from textwrap import shorten
from typing import Any, Generic, TypeVar

from malachi_model.checker.model.network.nodes import Node
from malachi_model.checker.model.network.truth import (
    disk_name,
    range_name,
    request_name,
    segment_name,
)
from malachi_model.checker.support.differences import Names, differences, shown
from malachi_model.reference.target.messages import Message, Sends
from malachi_model.reference.target.values import Address, Disk, RequestId
from malachi_model.spec.vocabulary import RangeId, SegmentId

Node_co = TypeVar("Node_co", bound=Node, covariant=True)
Event_co = TypeVar("Event_co", covariant=True)
NAMES: Names = {
    SegmentId: segment_name,
    RangeId: range_name,
    RequestId: request_name,
    Disk: disk_name,
}
"""Ids are printed as in the steps of a run."""
LONGEST = 70
"""The most characters that are printed of one value."""


@dataclass(slots=True)
class Step(Generic[Node_co, Event_co]):
    """What a role was given, and what it returned."""

    before: Node_co
    event: Event_co
    after: Node_co
    sends: Sends


Due = tuple[Address, Message]
"""A message that a clause asks for, with its receiver."""
StepInvariant = Callable[[Step[Any, Any]], str | None]
"""Returns what the node does wrong, as in `does not send Holds to b1`, or None."""
StepInvariants = Mapping[type, tuple[StepInvariant, ...]]
"""The invariants of one role, by the class of the message or other event that causes the step."""


def expect(step: Step[Node, object], due: Sequence[Due] = (), **changes: object) -> str | None:
    """Say how a step differs from one that sends these messages and changes only these fields."""
    before, after = step.before, step.after
    for name, wanted in changes.items():
        if getattr(after, name) != wanted:
            return f"is left with a wrong {_first_difference(name, wanted, getattr(after, name))}"
    if after is not before:
        for name in before.__slots__:
            if name not in changes:
                found, kept = getattr(after, name), getattr(before, name)
                if found is not kept and found != kept:
                    return f"changes, without a cause, its {_first_difference(name, kept, found)}"
    return None if step.sends == tuple(due) else difference(step.sends, due)


def difference(sent: Sequence[Due], due: Sequence[Due]) -> str | None:
    """Name a message that is wrong or missing. Their order is free, and so is a repetition."""
    missing = [each for each in due if each not in sent]
    for to, message in sent:
        if (to, message) in due:
            continue
        kind = type(message).__name__
        for receiver, right in missing:
            if receiver == to and type(right) is type(message):
                names = (each.name for each in fields(right))
                name = next(it for it in names if getattr(right, it) != getattr(message, it))
                return f"sends {kind} to {to} with a wrong `{name}`"
        return f"sends {kind} to {to} without a cause"
    for to, message in missing:
        return f"does not send {type(message).__name__} to {to}"
    return None


def _first_difference(name: str, wanted: object, found: object) -> str:
    """Name the innermost place at which a field of a node is wrong, with both values."""
    for path, due, actual in differences(wanted, found, name, NAMES):
        return f"`{path}`: it is {_in_brief(actual)}, and should be {_in_brief(due)}"
    return f"`{name}`"


def _in_brief(value: object) -> str:
    return shorten(shown(value, names=NAMES), LONGEST, placeholder=" ...")
