"""A field that a change of the design adds to a message shows in the steps of a run."""

from dataclasses import dataclass, field

import pytest

from malachi_model.extensions.target.model.playing.wording import message_text
from malachi_model.reference.target import messages
from malachi_model.reference.target.values import Disk
from malachi_model.spec.vocabulary import RangeId, SegmentId


@dataclass(frozen=True)
class Fenced(messages.Fenced):
    """The message with two more fields."""

    is_last: bool = False
    tries: int = field(default_factory=int)


@pytest.mark.parametrize(
    ("given", "added"),
    [({}, ""), ({"is_last": True}, ", is_last True"), ({"tries": 2}, ", tries 2")],
)
def test_a_new_field_is_shown_unless_it_has_its_default(given, added):
    """The message says that b1's copy is fenced at offset 3, with 30 bytes."""
    message = Fenced(SegmentId(RangeId("t", 0), 0), Disk("b1", 0), 3, 30, **given)

    assert message_text(message) == f"Fenced t/r0/s0 at 3{added}"
