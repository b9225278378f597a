"""Producing: planning, replicating, adopting.

`writer(counter, tally)` is a frontend whose *head* (cached active segment) is `S0`. The *counter*
is its next offset, which `counting(n)` also gives, and the *tally* is the bytes sent to the head.
`halves()` has a split topic, so the keys `LOW` and `HIGH` form one *group* for each range.
`Primary` gives prepared replies, and `nobody` is a control plane that must not be asked.
"""

from dataclasses import replace

import pytest

from malachi_model.reference.commanding import in_memory
from malachi_model.reference.producing import adopt_offsets, encoded_size, produce, produce_plan
from malachi_model.reference.ranges import metadata
from malachi_model.reference.rolling import due_rolls, fences_to_send
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, Failed, Planned, Produced, Sealed
from malachi_model.spec.vocabulary import ByteSize, Count, Dispatch, Millis, Offset, Placement
from tests.support.oracles.values import (
    B1,
    B2,
    LEFT,
    RIGHT,
    ROOT,
    S0,
    S1,
    TOPIC,
    ControlPlane,
    Primary,
    batch,
    counting,
    frontend,
    nobody,
    numbering,
    opened,
    owing,
    record,
    roll_of,
    segment_of,
)
from tests.support.oracles.writers import HIGH, LOW, failing_for, halves, planned, writer

# Planning.


def test_a_dispatch_says_all_that_a_primary_needs() -> None:
    """[PRD-15] The segment starts at 3 with the primary B2, and the counter is 5.

    So the dispatch has the base offset 3, and the offsets 5 to 6 for its two records.
    """
    front = frontend(opened(S0, 3, (B2, B1)))

    _, reply = produce_plan(replace(front, offsets=counting(5)), TOPIC, batch(2), nobody)

    dispatch = Dispatch(ROOT, B2, S0, (B2, B1), Offset(3), batch(2), Offset(5), Offset(6), Count(2))
    assert reply == Planned((Placement(ROOT, Offset(5), Offset(6)),), (dispatch,))


def test_a_plan_reserves_offsets_before_anything_is_sent() -> None:
    """[PRD-16, S9] The second plan starts after the first, which has not been sent."""
    front = writer(4)

    once, first = produce_plan(front, TOPIC, batch(2), nobody)
    twice, second = produce_plan(once, TOPIC, batch(3), nobody)

    assert (once.offsets, twice.offsets) == (counting(6), counting(9))
    assert [each.first for each in planned(first).dispatches] == [4]
    assert [each.first for each in planned(second).dispatches] == [6]


def test_a_plan_whose_second_group_fails_returns_the_frontend_it_was_given() -> None:
    """[PRD-17, S11, D41] `LEFT` registers a segment, and then `RIGHT` times out.

    The frontend forgets the head and the offsets that it had reserved for `LEFT`.
    """
    front = replace(halves(), journal=())
    control = ControlPlane(front.view)
    records = [record(key=LOW), record(key=HIGH)]

    refused = produce_plan(front, TOPIC, records, failing_for(RIGHT, control))

    assert refused == (front, Failed("timeout"))
    assert control.sent == [opened(segment_of(0, LEFT))]


def test_a_failed_dispatch_gives_no_offsets_back() -> None:
    """[PRD-18, PRD-28, S9, D42] The failed batch may still be stored, at the offsets 4 and 5."""
    front, _ = produce_plan(writer(4), TOPIC, batch(2), nobody)

    # The dispatch failed: nothing is told to the frontend, and nothing changes.
    _, reply = produce_plan(front, TOPIC, batch(1), nobody)

    assert [each.first for each in planned(reply).dispatches] == [6]


def test_a_plan_tallies_what_it_sends_and_owes_a_roll_at_the_threshold() -> None:
    """[PRD-26, ROL-11, ROL-12, ROL-36, S28, D02, D28] A segment is full after two records.

    The second plan therefore makes a roll due. The third still goes to the same segment, because
    nobody has sealed it yet.
    """
    size = encoded_size(batch(1)[0])
    front = replace(
        writer(), options=replace(writer().options, segment_max_bytes=ByteSize(2 * size))
    )

    below, _ = produce_plan(front, TOPIC, batch(1), nobody)
    reached, _ = produce_plan(below, TOPIC, batch(1), nobody)
    beyond, reply = produce_plan(reached, TOPIC, batch(1), nobody)

    assert (below.heads[ROOT].bytes, due_rolls(below)) == (size, ())
    assert (reached.heads[ROOT].bytes, due_rolls(reached)) == (2 * size, (roll_of(S0),))
    assert (beyond.heads[ROOT].bytes, due_rolls(beyond)) == (3 * size, (roll_of(S0),))
    assert [each.segment_id for each in planned(reply).dispatches] == [S0]


def test_a_crossed_threshold_keeps_the_roll_that_is_owed_already() -> None:
    """[ROL-11, ROL-13, S25, S28, D27] The head is full while another segment's roll is pending.

    That roll is not replaced. Its fence was sent at time 9, so at time 10 its retry after 100 ms is
    not due.
    """
    size = encoded_size(batch(1)[0])
    front = replace(
        writer(tally=size),
        rolling=owing(roll_of(S1, 4, 9)),
        options=replace(writer().options, segment_max_bytes=size),
    )

    crossed, _ = produce_plan(front, TOPIC, batch(1), nobody)

    assert crossed.rolling == front.rolling
    assert fences_to_send(crossed, Millis(10), Millis(100))[1] == ()


def test_every_group_is_tallied_for_its_own_head() -> None:
    """[PRD-26, S28] Each head counts only the bytes of the records in its own range."""
    front = halves()
    records = [record("long", LOW), record("x", HIGH), record("y", HIGH)]

    front, _ = produce_plan(front, TOPIC, records, in_memory)

    assert front.heads[LEFT].bytes == encoded_size(records[0])
    assert front.heads[RIGHT].bytes == encoded_size(records[1]) + encoded_size(records[2])


# Replicating at once.


def test_a_produce_reports_the_offsets_that_the_primary_assigned() -> None:
    """[PRD-19, S8, S9, D06] The frontend plans the offsets 4 to 6.

    Another frontend has written meanwhile, so the primary reports 12 as the last offset. The
    producer is told 10 to 12.
    """
    primary = Primary([Appended(Offset(12))])

    front, reply = produce(writer(4), TOPIC, batch(3), primary, nobody)

    assert reply == Produced((Placement(ROOT, Offset(10), Offset(12)),))
    assert front.offsets == counting(13)
    assert (primary.dispatches[0].first, primary.dispatches[0].last) == (4, 6)


def test_a_produce_tallies_what_was_acknowledged() -> None:
    """[PRD-26, ROL-11, ROL-12, S28] One record fills the segment, so a roll becomes due."""
    size = encoded_size(batch(1)[0])
    front = replace(writer(), options=replace(writer().options, segment_max_bytes=size))

    front, _ = produce(front, TOPIC, batch(1), Primary([Appended(Offset(0))]), nobody)

    assert front.heads[ROOT].bytes == size
    assert due_rolls(front) == (roll_of(S0),)


def test_a_produce_keeps_the_groups_that_committed_and_stops_at_the_failing_one() -> None:
    """[PRD-20, PRD-21, PRD-28, S11] The batch for `LEFT` succeeds, and that for `RIGHT` fails.

    The frontend keeps nothing about `RIGHT`, although its new segment stays registered in the
    control plane.
    """
    control = ControlPlane(halves().view)
    front = replace(halves(), journal=())
    primary = Primary([Appended(Offset(0)), Failed("no_quorum")])
    records = [record(key=LOW), record(key=HIGH)]

    front, reply = produce(front, TOPIC, records, primary, control)

    assert reply == Failed("no_quorum")
    assert (set(front.heads), front.offsets) == ({LEFT}, counting(1, LEFT))
    assert front.sequences == numbering(1, LEFT)
    assert front.journal == (opened(segment_of(0, LEFT)),)
    assert segment_of(0, RIGHT) not in metadata(front).segments
    assert segment_of(0, RIGHT) in control.metadata.segments


def test_a_produce_stops_before_the_groups_behind_the_failing_one() -> None:
    """[PRD-20, S11] `LEFT` goes first, whatever the order of the records.

    Its batch times out, so no segment is registered for `RIGHT`.
    """
    control = ControlPlane(halves().view)
    primary = Primary([Failed("timeout")])

    front, reply = produce(halves(), TOPIC, [record(key=HIGH), record(key=LOW)], primary, control)

    assert (front, reply) == (halves(), Failed("timeout"))
    assert control.sent == [opened(segment_of(0, LEFT))]


def test_a_produce_whose_registration_fails_keeps_the_groups_before_it() -> None:
    """[PRD-20, S11] The batch for `LEFT` is stored before `RIGHT` fails to register."""
    control = ControlPlane(halves().view)
    records = [record(key=LOW), record(key=HIGH)]

    front, reply = produce(
        halves(), TOPIC, records, Primary([Appended(Offset(0))]), failing_for(RIGHT, control)
    )

    assert reply == Failed("timeout")
    assert set(front.heads) == {LEFT}


def test_a_sealed_refusal_evicts_the_cached_head_and_moves_the_counter_to_its_end() -> None:
    """[PRD-22, S9, S10, P3] The segment was fenced at 2, so the next one must start there."""
    front = replace(writer(4), rolling=owing(roll_of(S0)))

    after_refusal, reply = produce(front, TOPIC, batch(1), Primary([Sealed(Offset(2))]), nobody)

    assert reply == Sealed(Offset(2))
    assert after_refusal == replace(front, offsets=counting(2), heads=Map(), rolling=Map())


def test_a_sealed_refusal_of_a_segment_opened_in_this_call_undoes_the_opening_first() -> None:
    """[PRD-21, PRD-22, S10] The frontend caches the head only during this call.

    The refusal undoes that. Now neither a head nor a roll names the segment, so the counter is not
    set to its end.
    """
    front = replace(frontend(opened(S0)), journal=())

    refused = produce(front, TOPIC, batch(1), Primary([Sealed(Offset(2))]), nobody)

    assert refused == (front, Sealed(Offset(2)))


def test_a_sealed_refusal_of_an_adopted_head_clears_the_roll_that_names_it() -> None:
    """[PRD-22, ROL-7, S10] The frontend has no head, but a pending roll of the segment.

    Because that roll names the segment, the refusal drops the roll and sets the counter to 2.
    """
    front = replace(frontend(opened(S0)), rolling=owing(roll_of(S0)))

    refused = produce(front, TOPIC, batch(1), Primary([Sealed(Offset(2))]), nobody)

    assert refused == (
        replace(front, rolling=Map(), offsets=counting(2)),
        Sealed(Offset(2)),
    )


# Adopting.


@pytest.mark.parametrize(("last", "counter"), [(2, 6), (5, 6), (6, 7), (9, 10)])
def test_an_adopted_answer_only_raises_the_counter(last: int, counter: int) -> None:
    """[PRD-23, S8, S9, D06, D19] The counter becomes max(6, last + 1).

    Lowering it would reuse the offsets of batches that are still in flight.
    """
    front = writer(6)

    assert adopt_offsets(front, ROOT, S0, Offset(last)) == replace(front, offsets=counting(counter))


def test_an_answer_for_a_segment_that_is_not_the_head_changes_nothing() -> None:
    """[PRD-24, S1, S10, D18] A late reply could otherwise raise the counter past a sealed end."""
    front = replace(writer(1), unrecovered=frozenset({ROOT}))
    headless = replace(front, heads=Map())

    assert adopt_offsets(front, ROOT, S1, Offset(41)) == front
    assert adopt_offsets(headless, ROOT, S0, Offset(41)) == headless
    assert adopt_offsets(front, LEFT, S0, Offset(41)) == front


@pytest.mark.parametrize("last", [3, 9])
def test_any_adopted_answer_ends_the_wait_for_a_recovery(last: int) -> None:
    """[PRD-25, RFR-26, S20, P6, D32] A range is unrecovered while its end is unknown.

    The primary's reply tells that end, even if it does not move the counter, as with `last` = 3.
    """
    front = replace(writer(4), unrecovered=frozenset({ROOT, LEFT}))

    adopted = adopt_offsets(front, ROOT, S0, Offset(last))

    assert adopted.unrecovered == frozenset({LEFT})


def test_a_produce_to_an_unrecovered_range_is_sent_and_ends_the_wait() -> None:
    """[PRD-25, RFR-26, RFR-32, S20, P6, D32] The primary's reply reveals the unknown end."""
    front = replace(writer(0), unrecovered=frozenset({ROOT}))

    front, reply = produce(front, TOPIC, batch(1), Primary([Appended(Offset(7))]), nobody)

    assert reply == Produced((Placement(ROOT, Offset(7), Offset(7)),))
    assert front.unrecovered == frozenset()
