"""The inductive invariant of every segment's history, and the theorem that follows from it.

Records survive because any two majorities intersect. A record is *durable* once a majority of the
segment's original replicas has confirmed it, or once it lies below the seal. A seal needs a
majority that is fenced and has confirmed nothing above the sealed end. For example, if b1 and b2
have confirmed the records below 5, every majority includes one of them, so no seal is below 5. A
majority of the current replicas has stored the complete sealed segment, so a complete copy is left
as long as fewer than half of them are lost.

Each function returns a formula over history variables (see `model/invariants/history.py`):

- `first` is the replica set with which a segment was opened, primary first. `listed` is the current
  replica set, and `moves` counts its changes. A *head* is an active segment.
- `written` is the end of what the primary wrote. `watched` locates one arbitrary batch.
- A segment is *covered* once its removal has been requested.
- A copy is *sound* (intact) if it is open or fenced, and *whole* if it reaches the sealed end. Its
  `confirmed` is where it ended when it was last open, and its `move` is the number of the replica
  move for which it was healed, or 0. Its `status` is an integer: `OPEN`, `FENCED`, `DAMAGED` or
  `REMOVED`, in this order. `holds_unless_damaged(end)` says that it reaches `end` or is damaged.
- `segment.is_end(offset)` says that the offset is the segment's start or the end of a batch.

`ascending(a, b, c)` means a <= b <= c, so `ascending(a + 1, b)` means a < b. `implies(p, q, r)`
means that p implies both q and r.

The rest of the invariant says what each message in flight guarantees
(`model/invariants/guarantees.py`), and what is true of each role's state (the `*_steps`
modules).
"""

from collections.abc import Iterable
from itertools import combinations

from malachi_model.checker.support.formulas import (
    Formula,
    all_of,
    any_of,
    ascending,
    equal,
    implies,
    negation,
)
from malachi_model.extensions.target.model.invariants.history import (
    DAMAGED,
    OPEN,
    REMOVED,
    is_among,
    majority,
    same_broker,
    same_disk,
    same_disks,
)
from malachi_model.extensions.target.prove.symbolic.history import AnySegment, range_key
from malachi_model.reference.target.values import Disk

# The theorem, for the records of a segment below `end`. The guarantee of a `Response` says that
# each record that a client is told of is durable, and is the one that the primary wrote there.


def a_durable_record_stays_stored(segment: AnySegment, end: int) -> Formula:
    """[TGT-8] A sound, listed disk has it, unless a request covers it or half are lost.

    This is the main theorem. If the records below `end` are durable, nobody has requested their
    removal, and most current replicas are neither lost nor damaged, then the segment has not
    expired and one of those replicas has the records.
    """
    lost = [
        any_of(segment.history.is_lost(disk), equal(segment.copy(disk).status, DAMAGED))
        for disk in segment.listed
    ]
    is_held = (
        all_of(
            negation(is_lost), segment.copy(disk).is_sound, ascending(end, segment.copy(disk).end)
        )
        for disk, is_lost in zip(segment.listed, lost, strict=True)
    )
    are_few_lost = majority(map(negation, lost))
    premise = all_of(_is_durable(segment, end), are_few_lost, negation(segment.is_covered))
    return implies(premise, negation(segment.is_expired), any_of(*is_held))


def a_durable_record_lies_below_the_seal(segment: AnySegment, end: int) -> Formula:
    """[TGT-18] No seal leaves out a record that was acknowledged or served."""
    return implies(
        all_of(_is_durable(segment, end), segment.is_sealed), ascending(end, segment.seal_end)
    )


def no_other_segment_has_its_offset(segment: AnySegment, end: int, other: AnySegment) -> Formula:
    """[TGT-22] Each later segment of the range starts above a durable record."""
    return implies(
        all_of(_is_durable(segment, end), _precedes(segment, other)), ascending(end, other.start)
    )


def _is_durable(segment: AnySegment, end: int) -> Formula:
    """Whether the segment has at least one record below `end`, and all of those are durable."""
    return all_of(segment.is_opened, ascending(segment.start + 1, end), segment.is_durable(end))


# The invariant of one segment.


def only_sealed_and_covered_segments_expire(segment: AnySegment) -> Formula:
    """[TGT-27] Segments expire oldest first, after their seal, and only on request.

    The three counters are the segment numbers below which the range's segments have been opened,
    have expired, and have been requested for removal.
    """
    opened, expired, covered = segment.range
    is_in_order = all_of(ascending(0, expired, opened), ascending(expired, covered))
    return all_of(is_in_order, implies(segment.is_expired, segment.is_sealed))


def replicas_change_only_after_the_seal(segment: AnySegment) -> Formula:
    """[TGT-26] Replicas are on different brokers. Only a move of a sealed segment changes them.

    Moreover, a replica that is not one of the original ones has been healed for some move.
    """
    newcomers = (
        any_of(is_among(disk, segment.first), ascending(1, segment.copy(disk).move))
        for disk in segment.listed
    )
    is_unmoved = all_of(
        equal(segment.moves, 0),
        implies(segment.is_opened, same_disks(segment.listed, segment.first)),
    )
    return all_of(
        ascending(0, segment.moves),
        implies(segment.is_opened, are_apart(segment.first), are_apart(segment.listed), *newcomers),
        implies(negation(segment.is_sealed), is_unmoved),
    )


def batches_are_written_whole(segment: AnySegment) -> Formula:
    """[TGT-3] A batch lies within what the primary wrote, and nothing is written before opening.

    The watched batch occupies the offsets from `low` up to, but not including, `high`.
    """
    is_placed, low, high = segment.watched
    return all_of(
        ascending(segment.start, segment.written),
        equal(segment.bytes_below(segment.start), 0),
        implies(is_placed, ascending(segment.start, low, high - 1, segment.written - 1)),
        implies(
            negation(segment.is_opened),
            equal(segment.written, segment.start),
            negation(segment.is_sealed),
        ),
    )


def a_majority_confirms_nothing_above_the_seal(segment: AnySegment) -> Formula:
    """[TGT-18] A majority of the first replicas was closed at or below the seal.

    A closed copy never confirms again, so no record above the seal can ever become durable.
    """
    copies = map(segment.copy, segment.first)
    closed = (
        all_of(negation(copy.is_open), ascending(copy.confirmed, segment.seal_end))
        for copy in copies
    )
    return implies(segment.is_sealed, segment.is_end(segment.seal_end), majority(closed))


def a_majority_holds_a_sealed_segment(segment: AnySegment) -> Formula:
    """[TGT-18] A majority of the listed disks has stored it whole. Lost and damaged ones count."""
    whole = (segment.copy(disk).holds_unless_damaged(segment.seal_end) for disk in segment.listed)
    return implies(all_of(segment.is_sealed, negation(segment.is_expired)), majority(whole))


# The invariant of one copy.


def a_copy_is_a_prefix(segment: AnySegment, disk: Disk) -> Formula:
    """[TGT-3] A copy ends after a written batch. A damaged or removed one is empty."""
    copy = segment.copy(disk)
    return all_of(
        all_of(ascending(OPEN, copy.status, REMOVED), segment.is_end(copy.end)),
        ascending(segment.start, copy.confirmed, segment.written),
        implies(copy.is_open, equal(copy.confirmed, copy.end)),
        implies(negation(copy.is_sound), equal(copy.end, segment.start)),
        implies(negation(segment.is_opened), copy.is_open),
    )


def the_primary_has_all_that_it_wrote(segment: AnySegment, disk: Disk) -> Formula:
    """[TGT-3] A sound primary has every record, unless healing has made its copy anew.

    A healed copy is closed and reaches the sealed end, which may be below `written`.
    """
    copy = segment.copy(disk)
    is_healed = all_of(
        segment.is_sealed, negation(copy.is_open), ascending(segment.seal_end, copy.end)
    )
    primary = segment.first[0]
    is_sound_primary = all_of(same_disk(disk, primary), copy.is_sound)
    return implies(is_sound_primary, any_of(equal(copy.end, segment.written), is_healed))


def a_replica_of_a_head_holds_what_it_confirmed(segment: AnySegment, disk: Disk) -> Formula:
    """[TGT-7] Before the seal, only damage takes records or a fence from a replica.

    So the copy of an active segment's replica is never removed.
    """
    copy = segment.copy(disk)
    is_kept = all_of(copy.is_sound, ascending(copy.confirmed, copy.end))
    is_of_head = all_of(
        segment.is_opened, negation(segment.is_sealed), is_among(disk, segment.first)
    )
    return implies(is_of_head, any_of(is_kept, equal(copy.status, DAMAGED)))


def a_copy_for_the_next_move_is_whole(segment: AnySegment, disk: Disk) -> Formula:
    """[TGT-12] A copy that was healed for a move stays whole until that move is decided.

    A delayed `MoveReplica` may still put that copy into the replica set.
    """
    copy = segment.copy(disk)
    is_awaited = all_of(ascending(segment.moves + 1, copy.move), negation(segment.is_expired))
    return all_of(
        ascending(0, copy.move),
        implies(negation(segment.is_sealed), equal(copy.move, 0)),
        implies(is_awaited, copy.holds_unless_damaged(segment.seal_end)),
    )


# The invariant of two segments.


def segments_share_no_offset(one: AnySegment, other: AnySegment) -> Formula:
    """[TGT-22] A segment starts at or above the seal of each earlier one, expired or not."""
    return implies(_precedes(one, other), one.is_sealed, ascending(one.seal_end, other.start))


def _precedes(one: AnySegment, other: AnySegment) -> Formula:
    """Whether both segments were opened in the same range, and `one` has the lower number."""
    is_same_range = equal(range_key(one.id.range_id), range_key(other.id.range_id))
    is_earlier = all_of(is_same_range, ascending(one.id.seq + 1, other.id.seq))
    return all_of(is_earlier, one.is_opened, other.is_opened)


def are_apart(disks: Iterable[Disk]) -> Formula:
    """Whether no two disks belong to the same broker."""
    pairs = combinations(disks, 2)
    return all_of(*(negation(same_broker(one.broker, other.broker)) for one, other in pairs))


OF_A_SEGMENT = (
    only_sealed_and_covered_segments_expire,
    replicas_change_only_after_the_seal,
    batches_are_written_whole,
    a_majority_confirms_nothing_above_the_seal,
    a_majority_holds_a_sealed_segment,
)
OF_A_COPY = (
    a_copy_is_a_prefix,
    the_primary_has_all_that_it_wrote,
    a_replica_of_a_head_holds_what_it_confirmed,
    a_copy_for_the_next_move_is_whole,
)
