"""Rolling: owing a roll, sending its fence, awaiting the answer, a roll on demand.

A frontend *owes* `roll_of(segment, start, sent_at)` until the segment is sealed, and awaits
`fencing_of(segment, sent_at)`. `roller(next_offset)` has both for `S0`, sent at time 5. Two
`Millis` in a call are the time now and the length of the wait. `numbering(n)` is the next segment
number.

A *head* is a range's active segment. `request_rolls` asks for *age rolls*, of segments that have
been open too long. `active_roll` builds the *roll on demand* that a split or a merge needs.
"""

from dataclasses import replace

import pytest

from malachi_model.reference.commanding import in_memory
from malachi_model.reference.producing import produce_plan
from malachi_model.reference.rolling import (
    active_roll,
    due_rolls,
    fences_to_send,
    forget_fence,
    forget_sealed,
    is_awaiting_fence,
    range_awaiting_fence,
    record_fence,
    record_seal,
    request_rolls,
)
from malachi_model.spec.commands import RegisterSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import ActiveSegmentExists, Created, Ok, Planned
from malachi_model.spec.vocabulary import (
    ByteSize,
    Count,
    Millis,
    Offset,
    RangeId,
    Roll,
    Segment,
    Sequence,
    State,
)
from tests.support.oracles.values import (
    B1,
    B2,
    CREATE,
    LEFT,
    NOW,
    OTHER,
    RIGHT,
    ROOT,
    S0,
    S1,
    S2,
    SPLIT,
    ControlPlane,
    awaiting,
    batch,
    caching,
    fencing_of,
    frontend,
    head_of,
    numbering,
    opened,
    owing,
    roll_of,
    sealed,
    segment_of,
    view_after,
)
from tests.support.oracles.writers import roller

BYTES = ByteSize(77)


def listed(start: int = 0, state: State = State.ACTIVE, range_id: RangeId = ROOT) -> Segment:
    """A segment as the control plane lists it."""
    return Segment(range_id, (B1,), Offset(start), state)


# Owing rolls, and sending their fences.


def test_owed_rolls_are_listed_in_ascending_range_id_and_not_marked() -> None:
    """[ROL-14, S28] Listing the rolls does not mark their fences as sent."""
    ids = [RangeId(ROOT.topic, Sequence(seq)) for seq in range(20)]
    rolls = [roll_of(segment_of(0, one)) for one in ids]
    front = replace(frontend(), rolling=owing(*reversed(rolls)))

    due = due_rolls(front)

    assert due == tuple(rolls)


def test_an_age_roll_is_owed_for_a_segment_that_is_not_cached() -> None:
    """[ROL-15, ROL-16, S27, S28, D25, D26] The roll is built from the given segment.

    The next segment number rises to 1, so that the successor gets a new id.
    """
    front = frontend()
    segment = replace(listed(3), replica_set=(B2, B1))

    asked = request_rolls(front, [(S0, segment)])

    assert due_rolls(asked) == (Roll(ROOT, S0, B2, Offset(3)),)
    assert asked.sequences == numbering(1)
    assert (asked.heads, asked.offsets) == (Map(), Map())


@pytest.mark.parametrize(
    "segment",
    [listed(state=State.SEALED), replace(listed(), replica_set=())],
    ids=["sealed", "no replica"],
)
def test_an_age_roll_skips_what_is_sealed_or_has_no_replica(segment: Segment) -> None:
    """[ROL-15, ROL-16, S28] Of the two segments, only the usable one in `LEFT` has any effect."""
    front = frontend()

    asked = request_rolls(front, [(S2, segment), (segment_of(0, LEFT), listed(range_id=LEFT))])

    assert [roll.range_id for roll in due_rolls(asked)] == [LEFT]
    assert asked.sequences == numbering(1, LEFT)


def test_the_id_of_a_rolled_segment_is_never_registered_again() -> None:
    """[ROL-37, ROL-16, S27, D26] The frontend rolls segment 0, which it has never written to.

    Its next produce must register segment 1.
    """
    control = ControlPlane(view_after(CREATE, opened(S0)))
    owes = request_rolls(frontend(opened(S0)), [(S0, listed())])

    closed, _ = record_fence(owes, roll_of(S0), Offset(2), BYTES, NOW, control)
    _, reply = produce_plan(closed, ROOT.topic, batch(1), control)

    assert isinstance(reply, Planned)
    assert [each.segment_id for each in reply.dispatches] == [S1]
    assert [each.segment_id for each in control.took if isinstance(each, RegisterSegment)] == [S1]


def test_a_second_request_keeps_the_owed_roll_and_its_send_mark() -> None:
    """[ROL-13, ROL-16, S25, S28, D27] The fence for segment 0 is sent at time 0.

    A request for segment 1 then only raises the next segment number, so no fence is due at time 10.
    """
    front = request_rolls(frontend(), [(S0, listed())])
    front, _ = fences_to_send(front, Millis(0), Millis(100))

    again = request_rolls(front, [(S1, listed(4))])

    assert again == replace(front, sequences=numbering(2))
    assert fences_to_send(again, Millis(10), Millis(100))[1] == ()


def test_a_request_never_lowers_the_sequence() -> None:
    """[ROL-16, S27] A frontend that is ahead stays ahead."""
    front = replace(frontend(), sequences=numbering(7))

    asked = request_rolls(front, [(S0, listed())])

    assert asked.sequences == front.sequences


def test_a_fence_is_sent_at_once_then_not_before_the_retry_then_again() -> None:
    """[ROL-17, ROL-18, S25, P7, D43, D44] A lost fence does not leave the roll owed for ever."""
    front = replace(frontend(), rolling=owing(roll_of(S0)))

    front, first = fences_to_send(front, Millis(100), Millis(50))
    waiting, early = fences_to_send(front, Millis(149), Millis(50))
    _, again = fences_to_send(front, Millis(150), Millis(50))

    assert first == (roll_of(S0, 0, 100),)
    assert (waiting, early) == (front, ())
    assert again == (roll_of(S0, 0, 150),)


def test_a_sent_fence_is_marked_and_awaited_in_place_of_another() -> None:
    """[ROL-18, S25, S26] The roll records the time 100, and its fence replaces the awaited one."""
    front = replace(frontend(), rolling=owing(roll_of(S1)), fencing=awaiting(fencing_of(S0)))

    sent, rolls = fences_to_send(front, Millis(100), Millis(50))

    assert sent.rolling == owing(*rolls)
    assert sent.fencing == awaiting(fencing_of(S1, 100))


def test_fences_go_out_in_ascending_range_id() -> None:
    """[ROL-17] Range 3 is left out, because its fence was sent only 1 ms ago."""
    ids = [RangeId(ROOT.topic, Sequence(seq)) for seq in range(20)]
    rolls = [roll_of(segment_of(0, one), sent_at=99 if one == ids[3] else None) for one in ids]
    front = replace(frontend(), rolling=owing(*reversed(rolls)))

    _, sent = fences_to_send(front, Millis(100), Millis(50))

    assert [roll.range_id for roll in sent] == [*ids[:3], *ids[4:]]


# Awaiting a fence.


@pytest.mark.parametrize(("now", "awaited"), [(100, True), (199, True), (200, False)])
def test_a_fence_is_awaited_less_than_a_window_long(now: int, awaited: bool) -> None:
    """[ROL-19, ROL-21, S26, P4, D45] An answer that was lost holds nobody up for ever."""
    front = replace(frontend(), fencing=awaiting(fencing_of(S0, 100)))

    assert is_awaiting_fence(front, ROOT, S0, Millis(now), Millis(100)) == awaited
    found = range_awaiting_fence(front, ROOT.topic, Millis(now), Millis(100))
    assert found == (ROOT if awaited else None)


def test_a_fence_is_awaited_for_its_own_segment_and_range_alone() -> None:
    """[ROL-19, S26] The wait has not expired, but it is for segment 0 of `ROOT` only."""
    front = replace(frontend(), fencing=awaiting(fencing_of(S0)))

    assert not is_awaiting_fence(front, ROOT, S1, Millis(1), Millis(9))
    assert not is_awaiting_fence(front, LEFT, S0, Millis(1), Millis(9))


def test_the_lowest_awaiting_range_of_the_topic_is_named() -> None:
    """[ROL-21, ROL-42, S26] `ROOT` has the lowest id, but its wait from time -100 has expired.

    `LEFT` comes next.
    """
    others = RangeId(OTHER, Sequence(0))
    fences = [fencing_of(segment_of(0, one)) for one in (RIGHT, LEFT, others)]
    front = replace(frontend(), fencing=awaiting(fencing_of(S0, -100), *fences))

    assert range_awaiting_fence(front, ROOT.topic, Millis(1), Millis(9)) == LEFT
    assert range_awaiting_fence(front, OTHER, Millis(1), Millis(9)) == others


def test_a_failed_fence_is_awaited_no_more_and_its_roll_stays_owed() -> None:
    """[ROL-22, S26, P1, D46] The roll keeps its time of sending, which delays the retry."""
    front = roller(9)

    forgotten = forget_fence(front, roll_of(S0))

    assert forgotten == replace(front, fencing=Map())


def test_a_failed_fence_does_not_end_the_wait_for_another() -> None:
    """[ROL-22, S26] The failures are for another segment, and for another range."""
    front = roller(9)

    assert forget_fence(front, roll_of(S1)) == front
    assert forget_fence(front, roll_of(segment_of(0, LEFT))) == front


def test_a_produce_refused_behind_an_own_fence_is_planned_again_once_it_is_answered() -> None:
    """[PRD-29, ROL-20, ROL-42, ROL-4, S26, P2, P4] The frontend's own fence overtakes a write.

    The write is refused, and the range waits for the fence's answer. That answer seals the segment
    at 4, so the retry goes to the next segment at offset 4.
    """
    front = roller(9)
    refused = forget_sealed(front, ROOT, S0, Offset(4))
    waits = range_awaiting_fence(refused, ROOT.topic, Millis(6), Millis(100))

    recorded, _ = record_fence(refused, roll_of(S0), Offset(4), BYTES, NOW, in_memory)
    _, reply = produce_plan(recorded, ROOT.topic, batch(1), in_memory)

    assert waits == ROOT
    assert range_awaiting_fence(recorded, ROOT.topic, Millis(6), Millis(100)) is None
    assert isinstance(reply, Planned)
    assert [(each.segment_id, each.first) for each in reply.dispatches] == [(S1, 4)]


# The roll of a range on demand.


def test_the_roll_on_demand_is_that_of_the_listed_head_whoever_opened_it() -> None:
    """[ROL-23, ROL-40, S13, D01] The metadata lists segment 1 as active.

    It is rolled even if this frontend has cached an older segment or none, because any frontend may
    run a split.
    """
    front = replace(
        frontend(opened(S0), sealed(S0, 2), opened(S1, 2, (B2, B1))),
        heads=caching(head_of(S0)),
    )

    assert active_roll(front, ROOT) == Roll(ROOT, S1, B2, Offset(2))
    assert active_roll(replace(front, heads=Map()), ROOT) == Roll(ROOT, S1, B2, Offset(2))


def test_the_roll_on_demand_falls_back_on_the_cached_head() -> None:
    """[ROL-24, S13] The cache is used only if the metadata lists no active segment.

    In `bare`, it lists one without replicas, so there is no roll.
    """
    front = replace(frontend(), heads=caching(head_of(S0, 3)))
    bare = replace(front, view=view_after(CREATE, opened(S1, 3, ())))

    assert active_roll(front, ROOT) == Roll(ROOT, S0, B1, Offset(3))
    assert active_roll(bare, ROOT) is None


def test_there_is_no_roll_on_demand_without_a_head_that_has_a_replica() -> None:
    """[ROL-24, S13] `front` has only a sealed segment, and `bare` a head without replicas."""
    front = frontend(opened(S0), sealed(S0, 2))
    bare = replace(front, heads=Map({ROOT: replace(head_of(S1, 2), replica_set=())}))

    assert active_roll(front, ROOT) is None
    assert active_roll(bare, ROOT) is None


def test_a_range_retires_only_after_its_head_is_fenced_and_sealed() -> None:
    """[ROL-40, S13, P9, D50] The same split is refused before the seal, and accepted after it."""
    control = ControlPlane(view_after(CREATE, opened(S0)))
    operator = frontend(opened(S0))
    roll = active_roll(operator, ROOT)
    assert roll is not None
    early = control(operator.view, SPLIT)[1]

    operator, reply = record_seal(operator, roll, Offset(2), BYTES, NOW, control)

    assert (early, reply) == (ActiveSegmentExists(), Ok())
    assert control(operator.view, SPLIT)[1] == Created((LEFT, RIGHT))
    assert control.metadata.segments[S0].length == Count(2)
