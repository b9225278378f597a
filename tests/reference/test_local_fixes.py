"""The small fixes, where no listed scope runs them."""

import pytest

from malachi_model.reference.local_fixes import skip_refused_registration
from malachi_model.spec.commands import DeleteSegment, RegisterSegment
from malachi_model.spec.replies import NoSuchRange, NoSuchSegment, Ok
from malachi_model.spec.vocabulary import RangeId, SegmentId

R0 = RangeId("t", 0)
REGISTER = RegisterSegment(R0, SegmentId(R0, 0), ("b1",), 0)


def bring(*given):
    return given


def test_a_refused_registration_leaves_the_view_as_it_is():
    assert skip_refused_registration(bring, "newest", "held", REGISTER, NoSuchRange()) == "held"


@pytest.mark.parametrize(
    ("command", "reply"), [(REGISTER, Ok()), (DeleteSegment(SegmentId(R0, 0)), NoSuchSegment())]
)
def test_any_other_reply_reaches_the_original_rule_with_both_views(command, reply):
    """With the repair `fetch-topic`, that rule takes the topic from the newest view."""
    given = ("newest", "held", command, reply)

    assert skip_refused_registration(bring, *given) == given
