"""Refreshing: dropping what a newer view has moved past, and recovering after a restart.

`busy()` is a frontend whose *head* (cached active segment) is `S0`. It owes that segment's roll,
and awaits the fence that it sent at time 5. `counting(n)` is its next offset (the *counter*), and
`numbering(n)` its next segment number. The commands `opened(id, start)` and `sealed(id, length)`
give a segment its *edge*, start plus length. To *seed* is to take over what a recovery has found.

A range is *unrecovered* while its end is unknown. `seed_unrecovered_range` records a recovery that
has learned only the next segment number. A range is *retired* once it is split or merged.
"""

from dataclasses import replace

import pytest

from malachi_model.reference import vnodes
from malachi_model.reference.commanding import in_memory
from malachi_model.reference.producing import adopt_offsets, produce_plan
from malachi_model.reference.ranges import metadata
from malachi_model.reference.refreshing import (
    drop_stale_active_segments,
    is_unrecovered,
    seed_range_state,
    seed_unrecovered_range,
)
from malachi_model.reference.rolling import (
    due_rolls,
    forget_sealed,
    is_awaiting_fence,
    record_seal,
    request_rolls,
)
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import DeleteSegment
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Ok
from malachi_model.spec.vocabulary import ByteSize, Millis, Offset, Sequence, VnodeId
from tests.support.oracles.values import (
    CREATE,
    LEFT,
    NOW,
    ROOT,
    S0,
    S1,
    SPLIT,
    TOPIC,
    awaiting,
    batch,
    caching,
    counting,
    fencing_of,
    frontend,
    head_of,
    nobody,
    numbering,
    opened,
    owing,
    roll_of,
    sealed,
    view_after,
)
from tests.support.oracles.writers import busy

V0, V1 = VnodeId("v0"), VnodeId("v1")

# Dropping what is stale.


@pytest.mark.parametrize("counter", [1, 9])
def test_a_head_that_the_view_calls_sealed_is_dropped_and_the_counter_set_to_its_edge(
    counter: int,
) -> None:
    """[RFR-12, RFR-19, RFR-30, S9, S22, P3, D04] The segment ends at 3 + 2 = 5.

    The counter moves there from below or from above. At time 6, within a wait of 9 ms, the fence is
    still awaited.
    """
    front = replace(
        busy(),
        offsets=counting(counter),
        view=view_after(CREATE, opened(S0, 3), sealed(S0, 2)),
        rolling=owing(roll_of(S0, 3)),
    )

    dropped = drop_stale_active_segments(front)

    assert dropped == replace(front, offsets=counting(5), heads=Map(), rolling=Map())
    assert is_awaiting_fence(dropped, ROOT, S0, Millis(6), Millis(9))


def test_the_head_of_a_retired_range_is_evicted_and_its_counter_left_alone() -> None:
    """[RFR-13, S22] The range was split, and the view lists no segment that gives an edge."""
    front = replace(busy(), view=view_after(CREATE, SPLIT), rolling=Map())

    dropped = drop_stale_active_segments(front)

    assert dropped == replace(front, heads=Map())


def test_the_roll_of_a_sealed_head_goes_with_it_and_that_of_a_retired_range_stays() -> None:
    """[RFR-34, S22, P1] A sealed segment needs no fence. That of a retired range still may."""
    front = busy()
    closed = replace(front, view=view_after(CREATE, opened(S0), sealed(S0, 9)))
    retired = replace(front, view=view_after(CREATE, SPLIT))

    after_seal = drop_stale_active_segments(closed)
    after_split = drop_stale_active_segments(retired)

    assert (after_seal.rolling, after_seal.fencing) == (Map(), front.fencing)
    assert (after_split.heads, after_split.rolling) == (Map(), front.rolling)


@pytest.mark.parametrize(
    "view",
    [view_after(CREATE), view_after(CREATE, opened(S0)), vnodes.single()],
    ids=["unlisted", "active", "no topic"],
)
def test_a_head_that_the_view_does_not_call_sealed_stays(view: View) -> None:
    """[RFR-14, S22] The view may not have caught up with it."""
    front = replace(busy(), view=view)

    assert drop_stale_active_segments(front) == front


@pytest.mark.parametrize("cached", [True, False], ids=["cached", "uncached"])
def test_a_roll_whose_segment_is_sealed_is_dropped_with_its_wait(cached: bool) -> None:
    """[RFR-15, RFR-19, RFR-31, S22, S26, P1, P10, D23] Segment 0 is sealed.

    Its roll and its awaited fence are dropped, whether the frontend has segment 1 as its head or
    has no head.
    """
    front = replace(
        busy(),
        heads=caching(head_of(S1, 2)) if cached else Map(),
        view=view_after(CREATE, opened(S0), sealed(S0, 2), opened(S1, 2)),
    )

    dropped = drop_stale_active_segments(front)

    assert dropped == replace(front, rolling=Map(), fencing=Map())


def test_a_roll_behind_a_later_head_is_dropped_though_its_segment_is_gone() -> None:
    """[RFR-15, RFR-31, S22, P10, D23] Segment 0 has been deleted, and segment 1 is active.

    Dropping the old roll makes room for that of segment 1, because a range has only one pending
    roll.
    """
    front = replace(
        busy(),
        heads=Map(),
        view=view_after(CREATE, opened(S0), sealed(S0, 2), DeleteSegment(S0), opened(S1, 2)),
    )

    dropped = drop_stale_active_segments(front)
    asked = request_rolls(dropped, [(S1, metadata(front).segments[S1])])

    assert dropped.rolling == Map()
    assert due_rolls(asked) == (roll_of(S1, 2),)


def test_a_dropped_roll_ends_no_wait_for_another_segment() -> None:
    """[RFR-19, S26] The stale roll is for segment 0, but the awaited fence is for segment 1."""
    front = replace(
        busy(),
        heads=Map(),
        fencing=awaiting(fencing_of(S1, 5)),
        view=view_after(CREATE, opened(S0), sealed(S0, 2)),
    )

    assert drop_stale_active_segments(front) == replace(front, rolling=Map())


@pytest.mark.parametrize(
    "view",
    [
        view_after(CREATE),
        view_after(CREATE, opened(S0)),
        view_after(CREATE, opened(S1)),
        view_after(CREATE, opened(S0), sealed(S0, 2)),
    ],
    ids=["nothing", "an older head", "itself", "an older sealed"],
)
def test_the_roll_of_a_head_that_the_view_has_not_caught_up_with_is_kept(view: View) -> None:
    """[RFR-16, S22, P1, D07, D24] None of these views shows that segment 1 has ended."""
    front = replace(busy(), heads=Map(), rolling=owing(roll_of(S1, 0, 5)), view=view)

    assert drop_stale_active_segments(front) == front


def test_stale_heads_are_dropped_before_rolls_so_the_fence_stays_awaited() -> None:
    """[RFR-18, RFR-19, S22] Dropping the stale head also removes its roll.

    The later pass over stale rolls, which would end the wait for the fence, then finds nothing.
    """
    front = replace(busy(), view=view_after(CREATE, opened(S0), sealed(S0, 2), opened(S1, 2)))

    dropped = drop_stale_active_segments(front)

    assert (dropped.rolling, dropped.fencing) == (Map(), front.fencing)


# Recovering.


@pytest.mark.parametrize(
    ("offset", "seq", "counter", "floor"), [(1, 0, 4, 2), (9, 7, 9, 7), (4, 2, 4, 2)]
)
def test_a_seed_raises_counter_and_sequence_and_lowers_neither(
    offset: int, seq: int, counter: int, floor: int
) -> None:
    """[RFR-20, S9, S27, D29] The results are max(4, offset) and max(2, seq)."""
    front = replace(frontend(), offsets=counting(4), sequences=numbering(2))

    seeded = seed_range_state(front, ROOT, Offset(offset), Sequence(seq))

    assert seeded == replace(front, offsets=counting(counter), sequences=numbering(floor))


def test_a_restarted_frontend_learns_the_end_and_the_next_sequence_by_a_seed() -> None:
    """[RFR-20, RFR-29, S18, S27, D05] Even zeros are stored, because 0 differs from unknown."""
    seeded = seed_range_state(frontend(), ROOT, Offset(0), Sequence(0))

    assert (seeded.offsets, seeded.sequences) == (counting(0), numbering(0))


def test_a_seed_ends_the_wait_for_a_recovery() -> None:
    """[RFR-21, RFR-25, RFR-32, S20, P6] Of two unrecovered ranges, only the seeded one recovers."""
    front = seed_unrecovered_range(frontend(), ROOT, Sequence(1))
    front = seed_unrecovered_range(front, LEFT, Sequence(1))

    seeded = seed_range_state(front, ROOT, Offset(0), Sequence(1))

    assert not is_unrecovered(seeded, ROOT)
    assert is_unrecovered(seeded, LEFT)


def test_a_range_whose_end_was_never_learned_becomes_unrecovered() -> None:
    """[RFR-22, RFR-24, RFR-25, S20] Its counter gets the placeholder 0."""
    front = seed_unrecovered_range(frontend(), ROOT, Sequence(3))

    assert is_unrecovered(front, ROOT)
    assert (front.offsets, front.sequences) == (counting(0), numbering(3))
    assert not is_unrecovered(front, LEFT)


@pytest.mark.parametrize("counter", [0, 4])
def test_a_known_end_survives_a_probe_that_failed(counter: int) -> None:
    """[RFR-23, RFR-24, RFR-35, S20, D31] A range with a counter, even 0, stays recovered.

    The failed recovery only raises its next segment number.
    """
    front = replace(frontend(), offsets=counting(counter))

    probed = seed_unrecovered_range(front, ROOT, Sequence(3))

    assert probed == replace(front, sequences=numbering(3))


def test_marking_an_unrecovered_range_again_changes_nothing() -> None:
    """[RFR-22, RFR-24, RFR-35, S20] The placeholder 0 is not mistaken for a known end.

    The next segment number does not fall from 3 to 1.
    """
    front = seed_unrecovered_range(frontend(), ROOT, Sequence(3))

    assert seed_unrecovered_range(front, ROOT, Sequence(1)) == front


def test_offsets_that_a_plan_reserved_do_not_end_the_wait() -> None:
    """[RFR-22, RFR-25, RFR-26, S20] Planning two records raises the counter to 2.

    That is only a guess, so the range stays unrecovered until a primary's reply is adopted.
    """
    front = seed_unrecovered_range(frontend(opened(S0)), ROOT, Sequence(1))

    front, _ = produce_plan(front, TOPIC, batch(2), nobody)
    probed = seed_unrecovered_range(front, ROOT, Sequence(1))

    assert is_unrecovered(probed, ROOT)
    assert probed.offsets == counting(2)
    assert not is_unrecovered(adopt_offsets(probed, ROOT, S0, Offset(1)), ROOT)


def test_a_seal_does_not_end_the_wait_for_a_recovery() -> None:
    """[RFR-27, S20] The frontend either seals the segment itself, or has a write refused by it."""
    front = replace(busy(), unrecovered=frozenset({ROOT}), view=view_after(CREATE, opened(S0)))

    recorded, reply = record_seal(front, roll_of(S0), Offset(2), ByteSize(0), NOW, in_memory)
    refused = forget_sealed(front, ROOT, S0, Offset(2))

    assert reply == Ok()
    assert is_unrecovered(recorded, ROOT)
    assert is_unrecovered(refused, ROOT)


def test_a_listed_head_stays_though_a_sealed_segment_has_a_higher_id() -> None:
    """[RFR-36] The view lists the head as active, so the higher id does not make it stale."""
    front = replace(busy(), view=view_after(CREATE, opened(S1), sealed(S1, 0), opened(S0)))

    assert drop_stale_active_segments(front) == front


def test_a_head_that_was_sealed_empty_leaves_the_counter_at_its_start() -> None:
    """[RFR-12]"""
    front = replace(busy(), view=view_after(CREATE, opened(S0), sealed(S0, 0)))

    assert drop_stale_active_segments(front).offsets == counting(0)
