"""How a frontend divides a batch with many keys, one step at a time.

`working_on(batch, view)` is a frontend with the request `P`, and `told(result)` is its reply. The
keys of `OF_LEFT` and `OF_RIGHT` lie in the ranges 1 and 2, the halves of `ROOT`. The part for range
n is sent as the client `p#n`, and a `Part` names its records by their indexes in the batch.
"""

from extensions.target.tests.support.target_nodes import (
    KEYS,
    OF_LEFT,
    OF_RIGHT,
    SPLIT,
    told,
    working_on,
)
from extensions.target.tests.support.target_values import (
    HEAD,
    LEFT,
    NOW,
    RIGHT,
    ROOT,
    S0,
    P,
    sealed,
    to_all,
    topic,
)
from malachi_model.reference.target.events import Tick
from malachi_model.reference.target.messages import (
    Absent,
    Append,
    Locate,
    Part,
    Parts,
    Produce,
    Send,
    Stored,
    Unavailable,
    View,
)
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.commands import SplitRange
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Placement, Record, SegmentId

MIXED = Produce("t", (OF_LEFT, OF_RIGHT, replace(OF_LEFT, value=b"later")))
LEFT_HEAD, RIGHT_HEAD = (replace(HEAD, id=SegmentId(each, 0)) for each in (LEFT, RIGHT))
HALVES = topic(sealed(12), LEFT_HEAD, RIGHT_HEAD, commands=SPLIT)
LEFT_PART, RIGHT_PART = RequestId("p#1", 1), RequestId("p#2", 1)
APPENDS = [
    Send("b1", Append(LEFT_PART, LEFT_HEAD, MIXED.records[::2])),
    Send("b1", Append(RIGHT_PART, RIGHT_HEAD, (OF_RIGHT,))),
]


def test_a_batch_whose_keys_share_a_range_stays_whole():
    """[TGT-61]"""
    node = working_on(MIXED)

    assert node.gets(View(P, topic(HEAD))) == [Send("b1", Append(P, HEAD, MIXED.records))]
    assert node.gets(Stored(P, S0, 10)) == told(Placement(ROOT, 10, 12))


def test_each_part_keeps_its_order_and_has_its_own_result():
    """[TGT-61] The records 0 and 2 go left and time out, and record 1 is stored on the right.

    The client gets one reply with both results.
    """
    node = working_on(MIXED, timeout=1)

    assert node.gets(View(P, HALVES)) == APPENDS
    assert node.ignores(View(P, HALVES))
    assert node.gets(Stored(RIGHT_PART, RIGHT_HEAD.id, 10)) == []
    assert node.on(Tick(NOW)) == told(
        Parts((Part((0, 2), Unavailable()), Part((1,), Placement(RIGHT, 10, 10))))
    )
    assert (node.state.jobs, node.state.parts) == (Map(), Map())


def test_a_batch_that_was_sent_is_divided_only_when_it_is_absent():
    """[TGT-61] The batch went to the root before the split, so the frontend first asks whether it
    is there.
    """
    node = working_on(MIXED, topic(HEAD))
    assert node.gets(View(P, HALVES)) == to_all(Locate(P, sealed(12)))

    node.gets(Absent(P, S0))
    assert node.gets(View(P, HALVES)) == APPENDS


def test_a_part_that_is_divided_again_reports_its_places_in_the_whole_batch():
    """[TGT-61] The left half splits into the ranges 3 and 4 while its part is under way.

    The four records belong to the ranges 2, 3, 4 and 3. The reply at the timeout groups their
    original indexes that way.
    """
    quarters = topic(commands=[*SPLIT, SplitRange(LEFT)])
    key_in = {quarters.range_for(key).seq: key for key in KEYS}
    records = tuple(Record(key_in[seq], b"v") for seq in (2, 3, 4, 3))
    node = working_on(Produce("t", records), topic(commands=SPLIT), timeout=1)

    sends = node.gets(View(LEFT_PART, quarters))
    assert [message.request.client for _, message in sends] == ["p#1#3", "p#1#4"]

    ((_, response),) = node.on(Tick(NOW))
    assert [part.places for part in response.result.parts] == [(0,), (1, 3), (2,)]
