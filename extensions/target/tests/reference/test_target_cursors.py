"""Brief views, cursors beyond the end, and the last page of a range, one step at a time.

`working_on(operation, view)` is a frontend with the request `P`, and `told(result)` its reply to
the client. `listing(view)` is a vnode. The segment `HEAD` begins at offset 10, and `sealed(end)`
seals it at that *edge*. In `Cursor(source, offset)`, the sources are the range's ancestors and then
the range itself.
"""

import pytest

from extensions.target.tests.support.target_nodes import (
    SPLIT,
    answer,
    consume,
    listing,
    served,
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
    S1,
    S2,
    SIZE,
    P,
    after,
    sealed,
    topic,
)
from malachi_model.reference.target import consuming, views
from malachi_model.reference.target.events import Tick
from malachi_model.reference.target.messages import (
    Commit,
    Consume,
    Decided,
    Fetch,
    Forward,
    LastPage,
    PastEnd,
    Place,
    Read,
    RecordSeal,
    Send,
    Successor,
    View,
)
from malachi_model.reference.target.values import Topic
from malachi_model.spec.commands import MergeRanges, SealTopic
from malachi_model.spec.replies import Ok
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import START, Cursor, RangeId, SegmentId

REFUSED = told(consuming.BEYOND_THE_END)
ROW = tuple(
    sealed(seq + 1, replace(HEAD, id=SegmentId(ROOT, seq), start=seq)) for seq in range(1, 7)
)
"""Six segments with one record each, after one that has expired."""


def reading_and_committing(cursor):
    """A consume and a commit, both at this cursor."""
    return [Consume(ROOT, cursor, 5), Commit("g", ROOT, cursor)]


@pytest.mark.parametrize(
    ("message", "shown"),
    [
        (Fetch(P, "t"), [1, 2, 3, 4, 5, 6]),
        (Fetch(P, "t", S0), [1, 6]),
        (Fetch(P, "t", S1), [1, 6]),
        (Fetch(P, "t", S2), [1, 2, 6]),
        (RecordSeal(P, S2, 3, SIZE), [1, 2, 6]),
        (Fetch(P, "t", place=Place(ROOT, Cursor(0, 4))), [1, 4, 6]),
        (Fetch(P, "t", place=Place(ROOT, Cursor(0, 6))), [1, 6]),
        (Fetch(P, "t", place=Place(ROOT, Cursor(1, 4))), [1, 6]),
        (Fetch(P, "t", place=Place(LEFT, Cursor(0, 4))), [1, 6]),
    ],
)
def test_a_brief_view_has_the_wanted_segment_and_tells_omitted_from_expired(message, shown):
    """[TGT-57] A vnode sends only a range's first and last segment, and the one that the message is
    about.

    `shown` has their numbers, and segment n holds offset n. Only segment 0 may look expired.
    """
    view = answer(listing(topic(*ROW)), message).topic

    assert [each.id.seq for each in view.logs[ROOT].segments] == shown
    assert view.has_expired(S0)
    for segment in ROW:
        assert not view.has_expired(segment.id)
        assert view.segment(segment.id) == (segment if segment.id.seq in shown else None)


def test_a_consume_asks_for_a_segment_that_its_view_leaves_out():
    """[TGT-40, TGT-57] The brief view has only the segments 1 and 6, so the frontend asks for the
    one with offset 3.
    """
    sends = working_on(consume(3)).gets(View(P, views.brief(topic(*ROW))))

    assert sends == [Send("v1", Fetch(P, "t", place=Place(ROOT, Cursor(0, 3))))]


@pytest.mark.parametrize(
    "operation", reading_and_committing(Cursor(0, 13)) + reading_and_committing(Cursor(1, 0))
)
def test_a_view_refuses_a_cursor_beyond_the_edge_or_the_last_source(operation):
    """[TGT-62]"""
    assert working_on(operation).gets(View(P, topic(sealed(12)))) == REFUSED


@pytest.mark.parametrize("operation", reading_and_committing(Cursor(0, 13)))
def test_the_primary_refuses_a_cursor_beyond_the_end_of_a_head(operation):
    """[TGT-62]"""
    assert working_on(operation, topic(HEAD)).gets(PastEnd(P, S0)) == REFUSED


def test_an_overtaken_view_refuses_no_cursor_that_a_newer_one_has_moved():
    """[TGT-62] A view whose log starts at 12 has moved the cursor there, and then older views
    arrive.

    By those, 12 is beyond the end. The frontend must fetch the metadata again, and not refuse.
    """
    node = working_on(Consume(ROOT, START, 5), topic(after(sealed(12))))
    again = [Send("v1", Fetch(P, "t", place=Place(ROOT, Cursor(0, 12))))]

    assert node.gets(View(P, topic())) == again
    assert node.gets(View(P, topic(HEAD))) == [Send("b1", Read(P, HEAD, 12, 5))]
    assert node.gets(PastEnd(P, S0)) == again


@pytest.mark.parametrize("view", [topic(HEAD), topic(sealed(10)), topic(after(sealed(12)))])
def test_a_commit_up_to_the_edge_needs_no_store(view):
    """[TGT-62] Each view shows by itself that the log has reached offset 10."""
    commit = Commit("g", ROOT, Cursor(0, 10))

    assert working_on(commit).gets(View(P, view)) == [Send("v1", Forward(P, commit))]


def test_a_commit_in_a_head_is_checked_once_and_then_only_the_vnode_decides():
    """[TGT-62] Only the primary knows whether the log has reached 11, so the frontend reads there
    first.

    Once the commit is forwarded it may take effect, so no late view or `PastEnd` may refuse it.
    """
    commit = Commit("g", ROOT, Cursor(0, 11))
    node, forward = working_on(commit), [Send("v1", Forward(P, commit))]

    assert node.gets(View(P, topic(HEAD))) == [Send("b1", Read(P, HEAD, 11, 1))]
    assert node.gets(served(start=11)) == forward
    assert node.ignores(View(P, Topic("t")))
    assert node.ignores(PastEnd(P, S0))
    assert node.on(Tick(NOW)) == forward
    assert node.gets(Decided(P, Ok())) == told(Ok())


MERGED = (*SPLIT, MergeRanges(LEFT, RIGHT))
HALVES = tuple(Successor(half, Cursor(1, 0), (ROOT,)) for half in (LEFT, RIGHT))


@pytest.mark.parametrize(
    ("commands", "successors"), [(SPLIT, HALVES), (MERGED, HALVES), ((SealTopic("t"),), ())]
)
def test_the_last_page_of_a_retired_range_names_its_direct_successors(commands, successors):
    """[TGT-63] At the end of the root, a consumer is sent to both halves, even if they have merged
    since.

    A sealed topic has no successors.
    """
    sends = working_on(consume(12)).gets(View(P, topic(sealed(12), commands=commands)))

    assert sends == told(LastPage((), Cursor(0, 12), (), successors))


def test_a_merged_range_is_read_after_both_parents_and_from_its_own_records():
    """[TGT-63] The merged range 3 has three ancestors, the root and both halves, so it is its own
    source 3.
    """
    sends = working_on(Consume(LEFT, START, 5)).gets(View(P, topic(commands=MERGED)))

    merged = Successor(RangeId("t", 3), Cursor(3, 0), (LEFT, RIGHT))
    assert sends == told(LastPage((), Cursor(1, 0), (), (merged,)))
