"""Examples for the invariants of producing and of rolling over to a new segment.

`tell` takes an invariant, tuples of arguments that satisfy it (`holds`), and tuples that violate it
(`broken`). Together they show that each condition of the invariant is needed.

The range `HERE` has the segments `FIRST` and `SECOND`, on the brokers `A` and `B`. A *listing* is a
range's segments, as pairs of an id and metadata: `OPEN` is active from offset 0, `CLOSED` is sealed
with three records, and `NEXT` is active from offset 3.

`SEEN` is an idle frontend's state for that range. Its `counter`, the next offset, is 3. It may
cache an active segment as its `head` (`HEAD` for the first, `LATER` for the second). It *owes a
roll* while it still has to fence a segment (stop its writes) and seal it.

`HEARD` and `REFUSED` are a primary's replies to a batch, and `CLOSING` is its reply to a fence.
"""

from collections.abc import Iterator
from dataclasses import replace

from malachi_model.spec.laws import contracts, producing, rolling
from malachi_model.spec.replies import Appended, Failed, NoSuchSegment, Ok, Sealed
from malachi_model.spec.truth import Acknowledged, Asked, Closing, Copy, Heard
from malachi_model.spec.vocabulary import (
    ByteSize,
    Count,
    Fencing,
    Millis,
    Offset,
    Position,
    Range,
    Sequence,
    State,
)
from tests.support.invariants.invariant_cases import (
    CLOSED,
    FIRST,
    HEAD,
    LATER,
    NEXT,
    NOW,
    OPEN,
    ROLL,
    SECOND,
    SEEN,
    Case,
    record,
    tell,
)

ONE_ACTIVE, ONE_SEALED = ((FIRST, OPEN),), ((FIRST, CLOSED),)
LOG = Copy(Offset(0), (record(0), record(1), record(2)), (Offset(3), ByteSize(30)))
UNFENCED = replace(LOG, answered=None)
CLOSING = Closing(FIRST, Offset(0), Offset(3), ByteSize(30))
HEARD = Heard(FIRST, (record(3), record(4)), Appended(Offset(4)))
REFUSED = replace(HEARD, reply=Sealed(Offset(3)))
WINDOW = Millis(5)
LATE = Millis(12)
WRITING = replace(SEEN, head=HEAD, listing=ONE_ACTIVE)
ACKNOWLEDGED = Acknowledged(FIRST, Offset(1), Offset(2), LOG.records[1:])


def of_counters() -> Iterator[Case]:
    """Cases for how the counter moves when a batch is planned, and when its primary replies."""
    three = Count(3)
    up = replace(WRITING, counter=Offset(6))
    high = replace(SEEN, head=replace(LATER, start_offset=Offset(9)), counter=Offset(12))
    yield from tell(
        # Arguments: before, count, after
        producing.a_plan_raises_the_counter_by_its_batch,
        holds=[
            (WRITING, three, up),
            (SEEN, three, high),
            (SEEN, three, replace(SEEN, counter=Offset(6))),
            (WRITING, three, replace(high, counter=Offset(6))),
        ],
        broken=[(WRITING, three, WRITING)],
    )
    raised = replace(WRITING, counter=Offset(5))
    yield from tell(
        # Arguments: before, heard, after
        producing.an_answer_only_raises_the_counter,
        holds=[(WRITING, HEARD, raised), (WRITING, REFUSED, WRITING), (SEEN, HEARD, SEEN)],
        broken=[(WRITING, HEARD, WRITING)],
    )
    yield from tell(
        # Arguments: before, heard, after
        producing.an_answer_for_another_segment_changes_nothing,
        holds=[(SEEN, HEARD, SEEN), (WRITING, HEARD, raised), (SEEN, REFUSED, WRITING)],
        broken=[(SEEN, HEARD, raised)],
    )
    waiting = replace(WRITING, is_recovered=False)
    yield from tell(
        # Arguments: before, heard, after
        producing.an_adopted_answer_ends_the_wait,
        holds=[
            (waiting, HEARD, raised),
            (waiting, REFUSED, waiting),
            (replace(waiting, head=None), HEARD, replace(waiting, head=None)),
        ],
        broken=[(waiting, HEARD, waiting)],
    )


def of_batches() -> Iterator[Case]:
    """Cases for the offsets and the range in which an acknowledged batch may lie."""
    yield from tell(
        # Arguments: listing, batch
        producing.acknowledged_records_lie_below_the_edge,
        holds=[(ONE_ACTIVE, ACKNOWLEDGED), (ONE_SEALED, ACKNOWLEDGED)],
        broken=[((), ACKNOWLEDGED), (ONE_SEALED, replace(ACKNOWLEDGED, last=Offset(3)))],
    )
    after = replace(ACKNOWLEDGED, first=Offset(3), last=Offset(3))
    yield from tell(
        # Arguments: one, other
        producing.no_two_acknowledged_records_share_an_offset,
        holds=[(ACKNOWLEDGED, after), (after, ACKNOWLEDGED)],
        broken=[(ACKNOWLEDGED, replace(after, first=Offset(2)))],
    )
    block = Range(Position(1), Position(3), 4)
    retired = replace(block, state=State.SEALED)
    yield from tell(
        # Arguments: block, heard
        producing.a_retired_range_takes_no_record,
        holds=[(block, HEARD), (retired, REFUSED)],
        broken=[(retired, HEARD)],
    )
    yield from tell(
        # Arguments: position, block
        producing.a_record_lies_in_the_range_that_owns_its_key,
        holds=[(Position(1), block)],
        broken=[(Position(1), None), (Position(0), block), (Position(3), block)],
    )


def of_fences() -> Iterator[Case]:
    """Cases for a fence: it freezes a copy, and its reply gives the length for the seal."""
    yield from tell(
        # Arguments: before, after
        rolling.a_fenced_copy_never_changes,
        holds=[(LOG, LOG), (UNFENCED, LOG)],
        broken=[(LOG, UNFENCED)],
    )
    yield from tell(
        # Arguments: closing, after
        rolling.a_fence_answers_where_the_log_ends,
        holds=[(CLOSING, LOG)],
        broken=[(CLOSING, UNFENCED), (replace(CLOSING, end=Offset(2)), LOG)],
    )
    yield from tell(
        # Arguments: before, closing
        rolling.a_fence_of_a_closed_log_answers_as_the_first,
        holds=[(None, CLOSING), (UNFENCED, CLOSING), (LOG, CLOSING)],
        broken=[(LOG, replace(CLOSING, byte_size=ByteSize(9)))],
    )
    yield from tell(
        # Arguments: listing, segment_id, stored
        rolling.a_sealed_length_is_what_closing_answered,
        holds=[((), FIRST, None), (ONE_ACTIVE, FIRST, None), (ONE_SEALED, FIRST, (UNFENCED, LOG))],
        broken=[
            (ONE_SEALED, FIRST, None),
            (ONE_SEALED, FIRST, (UNFENCED,)),
            (ONE_SEALED, FIRST, (replace(LOG, records=()),)),
        ],
    )
    owing = replace(SEEN, owed=ROLL)
    marked = replace(SEEN, owed=replace(ROLL, fence_sent_at=NOW))
    yield from tell(
        # Arguments: before, now, retry_after
        rolling.a_fence_is_sent_at_once_and_again_only_past_the_window,
        holds=[(owing, NOW, WINDOW), (marked, LATE, WINDOW)],
        broken=[(SEEN, NOW, WINDOW), (marked, NOW, WINDOW)],
    )


def of_windows() -> Iterator[Case]:
    """Cases for retrying a fence. One that was sent at `NOW` has timed out at `LATE`."""
    owing = replace(SEEN, owed=ROLL)
    marked = replace(SEEN, owed=replace(ROLL, fence_sent_at=NOW))
    yield from tell(
        # Arguments: seen, due, now, retry_after
        rolling.an_owed_roll_is_due_again_past_its_window,
        holds=[
            (SEEN, False, NOW, WINDOW),
            (owing, True, NOW, WINDOW),
            (marked, False, NOW, WINDOW),
            (marked, True, LATE, WINDOW),
        ],
        broken=[(SEEN, True, NOW, WINDOW)],
    )
    awaiting = replace(SEEN, awaited=Fencing(FIRST, NOW))
    yield from tell(
        # Arguments: seen, is_awaited, now, window
        rolling.a_fence_is_awaited_only_inside_its_window,
        holds=[
            (SEEN, False, NOW, WINDOW),
            (awaiting, True, NOW, WINDOW),
            (awaiting, False, LATE, WINDOW),
        ],
        broken=[(SEEN, True, NOW, WINDOW)],
    )
    yield from tell(
        # Arguments: before, segment_id, after
        rolling.a_failed_fence_stays_owed_and_is_awaited_no_longer,
        holds=[(SEEN, FIRST, SEEN), (awaiting, FIRST, SEEN), (awaiting, SECOND, awaiting)],
        broken=[(awaiting, FIRST, awaiting), (awaiting, SECOND, SEEN)],
    )


def of_rolls() -> Iterator[Case]:
    """Cases for a frontend that owes a roll, and has not yet sealed the segment."""
    owing = replace(WRITING, owed=ROLL)
    yield from tell(
        # Arguments: before, after
        rolling.a_range_stays_writable_while_it_owes_a_roll,
        holds=[(SEEN, WRITING), (WRITING, WRITING)],
        broken=[(SEEN, SEEN), (WRITING, replace(WRITING, head=LATER))],
    )
    yield from tell(
        # Arguments: before, after
        rolling.an_owed_roll_is_kept,
        holds=[(WRITING, owing), (owing, owing)],
        broken=[(owing, WRITING)],
    )
    yield from tell(
        # Arguments: segment_id, after
        rolling.the_sequence_passes_a_rolled_segment,
        holds=[(FIRST, replace(SEEN, sequence=Sequence(1)))],
        broken=[(FIRST, SEEN), (FIRST, replace(SEEN, sequence=Sequence(0)))],
    )
    bare = ((FIRST, replace(OPEN, replica_set=())),)
    yield from tell(
        # Arguments: seen, roll
        rolling.the_head_to_fence_is_the_listed_one,
        holds=[(SEEN, None), (replace(SEEN, listing=bare), None), (WRITING, ROLL)],
        broken=[(WRITING, None), (WRITING, replace(ROLL, segment_id=SECOND))],
    )
    moved, done = replace(WRITING, counter=Offset(9)), replace(WRITING, listing=ONE_SEALED)
    yield from tell(
        # Arguments: before, after
        rolling.a_refresh_moves_the_counter_only_behind_a_sealed_head,
        holds=[(WRITING, WRITING), (WRITING, replace(done, counter=Offset(9))), (SEEN, SEEN)],
        broken=[(WRITING, moved), (WRITING, replace(moved, listing=())), (SEEN, moved)],
    )


def of_seals() -> Iterator[Case]:
    """Cases for a frontend's state after it has recorded the reply to a fence as a seal."""
    sealed = replace(SEEN, listing=ONE_SEALED)
    counter_ahead = replace(sealed, counter=Offset(9))
    yield from tell(
        # Arguments: before, closing, after
        rolling.a_recorded_seal_sets_the_counter_to_the_edge,
        holds=[
            (WRITING, CLOSING, sealed),
            (WRITING, CLOSING, replace(WRITING, counter=Offset(9))),
            (SEEN, CLOSING, replace(SEEN, counter=Offset(9))),
            (sealed, CLOSING, counter_ahead),
        ],
        broken=[(WRITING, CLOSING, counter_ahead)],
    )
    later = replace(
        WRITING, head=replace(HEAD, id=FIRST._replace(seq=Sequence(9))), counter=Offset(9)
    )
    yield from tell(
        # Arguments: before, closing, after
        rolling.a_seal_behind_a_later_head_lowers_no_counter,
        holds=[
            (later, CLOSING, later),
            (WRITING, CLOSING, replace(WRITING, counter=Offset(0))),
            (replace(later, head=None), CLOSING, WRITING),
        ],
        broken=[(later, CLOSING, replace(later, counter=Offset(2)))],
    )
    yield from tell(
        # Arguments: before, closing, recorded
        rolling.an_answer_is_recorded_unless_the_view_says_sealed,
        holds=[(sealed, CLOSING, None), (WRITING, CLOSING, ()), (WRITING, CLOSING, ONE_SEALED)],
        broken=[(WRITING, CLOSING, None), (WRITING, CLOSING, ONE_ACTIVE)],
    )
    yield from tell(
        # Arguments: closing, after
        rolling.the_sequence_passes_a_sealed_segment,
        holds=[(CLOSING, replace(sealed, sequence=1)), (CLOSING, replace(WRITING, sequence=None))],
        broken=[(CLOSING, replace(sealed, sequence=each)) for each in (None, 0)],
    )
    yield from tell(
        # Arguments: before, closing, after
        rolling.an_answer_for_a_sealed_segment_only_clears,
        holds=[(replace(sealed, owed=ROLL), CLOSING, sealed), (WRITING, CLOSING, sealed)],
        broken=[(sealed, CLOSING, counter_ahead)],
    )


def of_refusals() -> Iterator[Case]:
    """Cases for a frontend's state after a fenced primary has refused its batch."""
    after = replace(WRITING, head=None)
    yield from tell(
        # Arguments: before, heard, after
        rolling.a_refusal_sets_the_counter_to_the_end_it_names,
        holds=[(WRITING, REFUSED, after), (SEEN, REFUSED, SEEN), (WRITING, HEARD, WRITING)],
        broken=[(WRITING, REFUSED, replace(after, counter=Offset(9))), (WRITING, REFUSED, WRITING)],
    )
    ahead = replace(SEEN, head=LATER, owed=ROLL, counter=Offset(9))
    yield from tell(
        # Arguments: before, heard, after
        rolling.a_refusal_sets_the_counter_to_the_end_it_names,
        holds=[
            (ahead, REFUSED, replace(ahead, owed=None)),
            (replace(ahead, head=None), REFUSED, after),
            (replace(ahead, head=HEAD), REFUSED, after),
        ],
        broken=[(ahead, REFUSED, replace(after, head=LATER))],
    )
    yield from tell(
        # Arguments: before, heard, after
        rolling.a_refusal_for_another_segment_changes_nothing,
        holds=[(SEEN, REFUSED, SEEN), (WRITING, REFUSED, after), (SEEN, HEARD, WRITING)],
        broken=[(SEEN, REFUSED, WRITING)],
    )
    other = replace(SEEN, head=LATER, owed=replace(ROLL, segment_id=SECOND))
    named = replace(SEEN, head=HEAD, owed=ROLL)
    yield from tell(
        # Arguments: before, heard, after
        rolling.a_refusal_drops_only_what_it_names,
        holds=[
            (other, REFUSED, other),
            (named, REFUSED, SEEN),
            (SEEN, REFUSED, named),
            (other, HEARD, SEEN),
        ],
        broken=[
            (other, REFUSED, replace(other, head=None)),
            (other, REFUSED, replace(other, owed=None)),
        ],
    )


def of_waits() -> Iterator[Case]:
    """Cases for whether a frontend holds a refused batch for a retry, or fails it."""
    # Arguments: before, heard, now, window
    invariant = producing.a_refused_batch_is_held_once_behind_an_own_fence
    awaiting = replace(WRITING, awaited=Fencing(FIRST, NOW))
    elsewhere = replace(WRITING, awaited=Fencing(SECOND, NOW), listing=((SECOND, NEXT),))

    def case_of(before: object, heard: object, now: Millis, *, again: bool, held: bool) -> Case:
        given = {"is_again": again, "is_held": held}
        return Case(invariant, (before, heard, now, WINDOW), "", given)

    yield case_of(awaiting, REFUSED, NOW, again=False, held=True)
    yield case_of(awaiting, REFUSED, LATE, again=False, held=False)
    yield case_of(awaiting, REFUSED, NOW, again=True, held=False)
    yield case_of(awaiting, HEARD, NOW, again=False, held=False)
    yield case_of(elsewhere, REFUSED, NOW, again=False, held=False)
    yield case_of(WRITING, REFUSED, NOW, again=False, held=False)
    yield case_of(SEEN, REFUSED, NOW, again=False, held=False)
    yield case_of(replace(WRITING, listing=ONE_SEALED), REFUSED, NOW, again=False, held=True)
    never = case_of(awaiting, REFUSED, NOW, again=False, held=False)
    yield replace(never, broken="not held")


def sealing(reply) -> Asked:
    """A call whose one command got this reply."""
    return Asked(((None, reply),), reply, ())


def of_whole_calls() -> Iterator[Case]:
    """Cases for what a seal and a failed produce leave behind."""
    fencing = replace(WRITING, owed=ROLL, awaited=Fencing(FIRST, NOW))
    done, failed, gone = sealing(Ok()), sealing(Failed("down")), sealing(NoSuchSegment())
    unsent = Asked((), Ok(), ())
    yield from tell(
        # Arguments: before, closing, asked, after
        rolling.a_seal_is_recorded_whole_or_not_at_all,
        holds=[
            (fencing, CLOSING, done, SEEN),
            (fencing, CLOSING, gone, WRITING),
            (fencing, CLOSING, unsent, WRITING),
        ],
        broken=[
            (fencing, CLOSING, done, WRITING),
            (fencing, CLOSING, failed, WRITING),
            (fencing, CLOSING, gone, SEEN),
        ],
    )
    yield from tell(
        rolling.a_recorded_seal_ends_the_wait_for_its_fence,
        holds=[(fencing, CLOSING, done, SEEN), (fencing, CLOSING, unsent, fencing)],
        broken=[(fencing, CLOSING, done, fencing), (fencing, CLOSING, failed, SEEN)],
    )
    stored = replace(WRITING, counter=Offset(5))
    yield from tell(
        # Arguments: before, replicated, after
        producing.a_produce_keeps_only_the_batches_that_were_stored,
        holds=[(SEEN, HEARD, stored), (stored, REFUSED, SEEN), (SEEN, None, SEEN)],
        broken=[
            (SEEN, HEARD, WRITING),
            (SEEN, HEARD, replace(stored, head=None)),
            (SEEN, HEARD, replace(stored, is_recovered=False)),
            (stored, REFUSED, WRITING),
            (stored, REFUSED, replace(stored, head=None)),
            (SEEN, REFUSED, WRITING),
        ],
    )


def of_contracts() -> Iterator[Case]:
    """Cases for what a call must leave alone."""
    unknown, failed = replace(SEEN, is_recovered=False), Failed("down")
    yield from tell(
        contracts.a_learned_end_stays_learned,
        holds=[(SEEN, SEEN), (unknown, unknown)],
        broken=[(SEEN, unknown), (SEEN, replace(SEEN, counter=None))],
    )
    waiting, owing = replace(SEEN, awaited=Fencing(FIRST, NOW)), replace(SEEN, owed=ROLL)
    fencing = replace(waiting, owed=ROLL)
    yield from tell(
        contracts.a_refresh_ends_a_wait_only_with_its_roll,
        holds=[(fencing, SEEN), (waiting, waiting)],
        broken=[(fencing, owing), (waiting, SEEN)],
    )
    unplaced = replace(SEEN, head=replace(HEAD, replica_set=()))
    yield from tell(
        # Arguments: before, is_routable, answers, reply
        contracts.a_produce_fails_only_for_a_cause,
        holds=[
            (SEEN, True, [], Ok()),
            (SEEN, False, [], failed),
            (unplaced, True, [], failed),
            (SEEN, True, [failed], failed),
        ],
        broken=[(WRITING, True, [], failed), (SEEN, True, [Ok()], failed)],
    )


CASES = (
    *of_contracts(),
    *of_whole_calls(),
    *of_counters(),
    *of_batches(),
    *of_fences(),
    *of_windows(),
    *of_rolls(),
    *of_seals(),
    *of_refusals(),
    *of_waits(),
)
