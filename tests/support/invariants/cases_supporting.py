"""Examples for the supporting invariants, which the proofs of the other invariants assume.

`tell` takes an invariant, tuples of arguments that satisfy it (`holds`), and tuples that violate it
(`broken`). Together they show that each condition of the invariant is needed.

The range `HERE` has the segments `FIRST` and `SECOND`, on the brokers `A` and `B`. A *listing* is a
range's segments, as pairs of an id and metadata: `OPEN` is active from offset 0, `CLOSED` is sealed
with three records, and `NEXT` is active from offset 3.

`SEEN` is an idle frontend's state for that range. Its `counter`, the next offset, is 3. It may
cache an active segment as its `head` (`HEAD` for the first, `LATER` for the second). It *owes a
roll* while it still has to fence a segment (stop its writes) and seal it.
"""

from collections.abc import Iterator
from dataclasses import replace

from malachi_model.spec.laws import supporting
from malachi_model.spec.truth import Acknowledged, Closing, Copy, Stored
from malachi_model.spec.vocabulary import (
    ByteSize,
    Count,
    Dispatch,
    Fencing,
    Offset,
    Sequence,
    State,
)
from tests.support.invariants.invariant_cases import (
    CLOSED,
    FIRST,
    HEAD,
    HERE,
    NEXT,
    NOW,
    OPEN,
    ROLL,
    SECOND,
    SEEN,
    A,
    B,
    Case,
    record,
    tell,
)

ONE_ACTIVE, BOTH = ((FIRST, OPEN),), ((FIRST, CLOSED), (SECOND, NEXT))
LOG = Copy(Offset(0), (record(0), record(1), record(2)), (Offset(3), ByteSize(30)))
UNFENCED = replace(LOG, answered=None)
STORED = Stored(LOG, UNFENCED)
SHORT = replace(LOG, records=LOG.records[:1], answered=None)


def of_listings() -> Iterator[Case]:
    """Cases for how a listing may change in one step, and for the bounds of its segments."""
    moved = ((FIRST, replace(OPEN, replica_set=(B,))),)
    yield from tell(
        # Arguments: before, after
        supporting.a_listing_only_grows,
        holds=[
            (ONE_ACTIVE, ONE_ACTIVE),
            (ONE_ACTIVE, BOTH),
            (ONE_ACTIVE, BOTH[:1]),
            (BOTH[:1], BOTH),
            ((), ONE_ACTIVE),
            (BOTH, BOTH),
        ],
        broken=[
            (ONE_ACTIVE, ()),
            ((), BOTH),
            (ONE_ACTIVE, ((SECOND, OPEN),)),
            (ONE_ACTIVE, moved),
            (BOTH[:1], (BOTH[0], (SECOND, CLOSED))),
        ],
    )
    yield from tell(
        supporting.no_segment_ends_before_it_begins,
        holds=[(BOTH,)],
        broken=[
            (((FIRST, replace(OPEN, start_offset=Offset(-1))),),),
            (((FIRST, replace(CLOSED, length=Count(-1))),),),
            (((FIRST, replace(CLOSED, length=None)),),),
        ],
    )


def of_beginnings() -> Iterator[Case]:
    """Cases for well-formed listings, for a range without segments, and for a seal's size."""
    yield from tell(
        supporting.a_view_is_a_listing_of_its_time,
        holds=[(BOTH,)],
        broken=[
            (((SECOND, NEXT),),),
            (((FIRST, replace(CLOSED, length=Count(-1))),),),
            (((FIRST, replace(CLOSED, state=State.ACTIVE)), (SECOND, NEXT)),),
            (((FIRST, OPEN), (SECOND, replace(NEXT, state=State.SEALED, length=Count(0)))),),
            ((BOTH[0], (SECOND, replace(NEXT, start_offset=Offset(4)))),),
        ],
    )
    yield from tell(
        # Arguments: seen, listing
        supporting.nobody_counts_before_the_first_segment,
        holds=[(SEEN, ONE_ACTIVE), (replace(SEEN, counter=None), ())],
        broken=[(SEEN, ())],
    )
    closing = Closing(FIRST, Offset(0), Offset(3), ByteSize(30))
    yield from tell(
        # Arguments: before, closing, after
        supporting.a_recorded_seal_has_the_bytes_of_the_answer,
        holds=[
            (ONE_ACTIVE, closing, BOTH),
            ((), closing, ()),
            (ONE_ACTIVE, closing, ()),
            (ONE_ACTIVE, closing, ONE_ACTIVE),
            (BOTH, replace(closing, byte_size=ByteSize(9)), BOTH),
            ((), replace(closing, byte_size=ByteSize(9)), BOTH),
        ],
        broken=[(ONE_ACTIVE, replace(closing, byte_size=ByteSize(9)), BOTH)],
    )


def of_frontends() -> Iterator[Case]:
    """Cases for the segments that a frontend refers to, and for rolling a full one."""
    full = replace(SEEN, head=HEAD, owed=ROLL, awaited=Fencing(FIRST, NOW))
    yield from tell(
        # Arguments: seen, listing
        supporting.a_frontend_names_segments_where_they_begin,
        holds=[(SEEN, ()), (full, ONE_ACTIVE)],
        broken=[
            (replace(SEEN, head=HEAD), ()),
            (replace(SEEN, owed=ROLL), ()),
            (replace(SEEN, awaited=full.awaited), ()),
        ],
    )
    heavy = replace(SEEN, head=replace(HEAD, bytes=ByteSize(9)))
    limit = ByteSize(5)
    yield from tell(
        # Arguments: limit, after
        supporting.a_full_head_owes_a_roll,
        holds=[
            (limit, SEEN),
            (limit, full),
            (ByteSize(10), heavy),
            (limit, replace(heavy, owed=ROLL)),
        ],
        broken=[(limit, heavy)],
    )


def of_plans() -> Iterator[Case]:
    """Cases for the bytes, offsets and segment numbers that a frontend counts for a batch."""
    heavy = replace(SEEN, head=replace(HEAD, bytes=ByteSize(9)))
    later = replace(heavy, head=replace(HEAD, bytes=ByteSize(12)))
    fresh = replace(heavy, head=replace(HEAD, id=SECOND, bytes=ByteSize(3)))
    batch = ByteSize(3)
    yield from tell(
        # Arguments: before, batch, after
        supporting.a_plan_tallies_what_it_sends,
        holds=[(heavy, batch, later), (heavy, batch, fresh), (SEEN, batch, fresh)],
        broken=[(heavy, batch, SEEN), (heavy, batch, heavy)],
    )
    sent = Dispatch(
        HERE, A, FIRST, (A, B), Offset(0), (record(1), record(2)), Offset(1), Offset(2), Count(2)
    )
    yield from tell(
        # Arguments: dispatch, after
        supporting.a_batch_is_planned_below_the_counter,
        holds=[(sent, SEEN)],
        broken=[(replace(sent, count=Count(3)), SEEN), (sent, replace(SEEN, counter=Offset(4)))],
    )
    yield from tell(
        # Arguments: seen, listing
        supporting.a_frontend_skips_no_sequence,
        holds=[(SEEN, ()), (replace(SEEN, sequence=Sequence(1)), ONE_ACTIVE)],
        broken=[(replace(SEEN, sequence=Sequence(1)), ())],
    )


def of_stores() -> Iterator[Case]:
    """Cases for a segment's copies. A *latch* is the reply that a copy gave to its first fence."""
    moved = replace(LOG, start=Offset(1))
    yield from tell(
        # Arguments: segment_id, stored, listing
        supporting.a_copy_begins_where_its_segment_is_listed,
        holds=[(FIRST, None, ()), (FIRST, STORED, ONE_ACTIVE)],
        broken=[
            (FIRST, Stored(LOG, moved), ONE_ACTIVE),
            (FIRST, Stored(moved, UNFENCED), ONE_ACTIVE),
        ],
    )
    yield from tell(
        supporting.a_latch_names_the_end_of_its_log,
        holds=[(UNFENCED,), (LOG,)],
        broken=[(replace(LOG, records=()),)],
    )
    closing = Closing(FIRST, Offset(0), Offset(3), ByteSize(30))
    yield from tell(
        # Arguments: closing, stored
        supporting.an_answered_fence_tells_the_latch_of_its_primary,
        holds=[(closing, STORED)],
        broken=[(closing, None), (closing, Stored(UNFENCED, LOG))],
    )


def of_answers() -> Iterator[Case]:
    """Cases for a primary's reply in flight, which must agree with the stored copies."""
    acknowledged = Acknowledged(FIRST, Offset(1), Offset(2), LOG.records[1:])
    yield from tell(
        # Arguments: batch, stored
        supporting.an_answered_batch_lies_in_every_copy_that_counts,
        holds=[(acknowledged, STORED)],
        broken=[
            (acknowledged, None),
            (replace(acknowledged, first=Offset(-1)), STORED),
            (replace(acknowledged, first=Offset(3)), STORED),
            (acknowledged, Stored(SHORT, UNFENCED)),
            (acknowledged, Stored(LOG, SHORT)),
        ],
    )
    yield from tell(
        # Arguments: end, stored
        supporting.a_refusal_names_the_end_of_its_primary,
        holds=[(Offset(3), STORED)],
        broken=[(Offset(3), None), (Offset(3), Stored(UNFENCED, LOG)), (Offset(2), STORED)],
    )
    after = replace(acknowledged, first=Offset(3), last=Offset(3))
    yield from tell(
        # Arguments: one, other
        supporting.no_offset_is_acknowledged_twice,
        holds=[(acknowledged, after), (after, acknowledged)],
        broken=[(acknowledged, replace(after, first=Offset(2)))],
    )


CASES = (
    *of_listings(),
    *of_beginnings(),
    *of_frontends(),
    *of_plans(),
    *of_stores(),
    *of_answers(),
)
