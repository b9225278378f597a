"""Says how the results of one step differ between the recorded role and the edited role.

A role is a pure function, so both versions can get the same state and event (differential testing).
For example, the recorded coordinator may send a `Fence` where the edited one sends a `RecordSeal`.
`difference_of` puts that into words for the report. `kind_of_difference` leaves out the values, so
that a report can group the steps that differ in the same way.
"""

from collections.abc import Callable, Hashable, Iterator
from dataclasses import fields
from typing import NamedTuple

from malachi_model.checker.model.edits.near_edit import Difference
from malachi_model.checker.support.differences import differences
from malachi_model.checker.versions.rule_copies import RuleCopy
from malachi_model.extensions.target.model.playing.wording import NAMES, envelope_text, value_text
from malachi_model.extensions.target.model.simulator.nodes import Node, Roles
from malachi_model.reference.target.messages import Sends
from malachi_model.reference.target.values import Address

MOST = 4
"""The most messages, and the most fields, that are printed of one result."""


class Stepped(NamedTuple):
    """What a role has returned."""

    node: Node
    sends: Sends


Result = Stepped | None
"""None if the role cannot take the step, as the recorded one cannot at a new kind of message."""


def roles_of(rules: RuleCopy) -> Roles:
    """Return the step functions of the four roles in one version of the rules."""
    imported = {role.name: getattr(Roles(), role.name) for role in fields(Roles)}
    return Roles(**{name: rules.counterpart(step) for name, step in imported.items()})


def result_of(step: Callable[..., tuple[Node, Sends]], *arguments: object) -> Result:
    """Call a step function outside any run. Return its result, or None if it raises."""
    try:
        node, sends = step(*arguments)
        return Stepped(node, tuple(sends))
    except Exception:  # noqa: BLE001 - a run that comes to this step reports an edited role's error
        return None


def kind_of_difference(before: Result, after: Result) -> Hashable:
    """Return the kinds of the messages that only one result has, and the fields that differ."""
    if before is None or after is None:
        return before is None  # all that can be said is which version cannot take the step
    names = (field.name for field in fields(after.node))
    return (
        frozenset(type(message).__name__ for _, message in _own_sends(before, after)),
        frozenset(type(message).__name__ for _, message in _own_sends(after, before)),
        tuple(name for name in names if getattr(before.node, name) != getattr(after.node, name)),
    )


def difference_of(step: str, node: Address, before: Result, after: Result) -> Difference:
    """Return in words what only the recorded role does in a step, and only the edited one."""
    return Difference(step, [*_own_lines(node, before, after)], [*_own_lines(node, after, before)])


def _own_sends(own: Stepped, other: Stepped) -> Sends:
    """Return the messages that `own` sends and `other` does not."""
    return tuple(send for send in own.sends if send not in other.sends)


def _own_lines(node: Address, own: Result, other: Result) -> Iterator[str]:
    """Yield lines on what `own` does and `other` does not: its messages, and then its state."""
    if own is None:
        yield f"{node} cannot take this step"
        return
    if other is None:
        yield f"{node} takes this step"
        other = Stepped(own.node, ())
    sends, others = _own_sends(own, other), _own_sends(other, own)
    if not (sends or others) and own.sends != other.sends:
        sends = own.sends  # they differ in order or in number
    if others and not sends:
        yield "sends no such message"
    # Two messages may have the same short text, so the fields in which they differ are added.
    alike = {envelope_text(node, to, message): message for to, message in others}
    for to, message in sends[:MOST]:
        text = envelope_text(node, to, message)
        details = _field_lines(message, alike.get(text, message), path="")
        yield ", ".join([f"sends {text}", *details])
    if sends[MOST:]:
        yield f"and {len(sends) - MOST} more"
    yield from _field_lines(own.node, other.node, node)


def _field_lines(own: object, other: object, path: str) -> Iterator[str]:
    """Yield the first few fields in which `own` differs from `other`, with its values."""
    for change in differences(own, other, path, NAMES)[:MOST]:
        yield f"{change.path} is {value_text(change.before)}"
