"""Finds the nodes, segments and ranges that edited code reads in a step, so that faults aim there.

For example, an edited read picks the follower b3 of r1.s0. If that choice is wrong, it shows when
b3 or that segment has a fault. What a function has picked is in its variables when it returns.
"""

from collections.abc import Callable, Iterator
from types import FrameType

from malachi_model.checker.versions.rule_edits import RuleEdit
from malachi_model.checker.versions.tracing import tracing_calls
from malachi_model.spec.vocabulary import RangeId, SegmentId

NAMING_FIELDS = ("id", "segment", "segment_id", "range_id", "broker", "sender", "message")
"""The fields that say what a value is about. A whole state or view would name everything."""


def read_by(edit: RuleEdit, step: Callable[[], object]) -> frozenset[object]:
    """Take a step, and return the names and ids in the variables of its edited functions."""
    edited = {definition.name for definition in edit.edits}
    found: set[object] = set()

    def note(frame: FrameType, event: str, _value: object) -> None:
        if event == "return" and frame.f_code.co_qualname in edited:
            found.update(_names_in([*frame.f_locals.values()]))

    with tracing_calls(note):
        step()
    return frozenset(found)


def _names_in(value: object) -> Iterator[object]:
    if isinstance(value, str | SegmentId | RangeId):
        yield value
    elif isinstance(value, tuple | list | set | frozenset):
        for member in value:
            yield from _names_in(member)
    elif value is not None:
        yield from _names_in([getattr(value, name, None) for name in NAMING_FIELDS])
