"""The invariant of the history of every segment, and the theorem that follows from it.

The rest of the inductive invariant says what each message in flight guarantees
(`model/network/guarantees.py`), and what the state of each role does (the `*_steps` modules).
"""

from collections.abc import Iterable
from itertools import combinations

from malachi_model.checker.model.network.history import (
    DAMAGED,
    OPEN,
    REMOVED,
    is_among,
    majority,
    same_broker,
    same_disk,
    same_disks,
)
from malachi_model.checker.prove.target.history import AnySegment
from malachi_model.checker.support.formulas import (
    Formula,
    all_of,
    any_of,
    ascending,
    equal,
    implies,
    negation,
)
from malachi_model.reference.target.values import Disk

# The theorem, for the records of a segment below `end`. The guarantee of a `Response` says that
# each record that a client is told of is durable, and is the one that the primary wrote there.


def a_durable_record_stays_stored(it: AnySegment, end: int) -> Formula:
    """[TGT-8] A sound, listed disk has it, unless a request covers it or half are lost."""
    lost = [
        any_of(it.history.is_lost(disk), equal(it.copy(disk).status, DAMAGED)) for disk in it.listed
    ]
    is_held = (
        all_of(negation(is_lost), it.copy(disk).is_sound, ascending(end, it.copy(disk).end))
        for disk, is_lost in zip(it.listed, lost, strict=True)
    )
    are_few_lost = majority(map(negation, lost))
    premise = all_of(_is_durable(it, end), are_few_lost, negation(it.is_covered))
    return implies(premise, negation(it.is_expired), any_of(*is_held))


def a_durable_record_lies_below_the_seal(it: AnySegment, end: int) -> Formula:
    """[TGT-18] No seal leaves out a record that was acknowledged or served."""
    return implies(all_of(_is_durable(it, end), it.is_sealed), ascending(end, it.seal_end))


def no_other_segment_has_its_offset(it: AnySegment, end: int, other: AnySegment) -> Formula:
    """[TGT-22] Each later segment of the range starts above a durable record."""
    return implies(all_of(_is_durable(it, end), _precedes(it, other)), ascending(end, other.start))


def _is_durable(it: AnySegment, end: int) -> Formula:
    return all_of(it.is_opened, ascending(it.start + 1, end), it.is_durable(end))


# The invariant of one segment.


def only_sealed_and_covered_segments_expire(it: AnySegment) -> Formula:
    """[TGT-27] Segments expire oldest first, after their seal, and only on request."""
    opened, expired, covered = it.range
    is_in_order = all_of(ascending(0, expired, opened), ascending(expired, covered))
    return all_of(is_in_order, implies(it.is_expired, it.is_sealed))


def replicas_change_only_after_the_seal(it: AnySegment) -> Formula:
    """[TGT-26] Replicas are on different brokers. Only a move of a sealed segment changes them."""
    newcomers = (
        any_of(is_among(disk, it.first), ascending(1, it.copy(disk).move)) for disk in it.listed
    )
    is_unmoved = all_of(equal(it.moves, 0), implies(it.is_opened, same_disks(it.listed, it.first)))
    return all_of(
        ascending(0, it.moves),
        implies(it.is_opened, are_apart(it.first), are_apart(it.listed), *newcomers),
        implies(negation(it.is_sealed), is_unmoved),
    )


def batches_are_written_whole(it: AnySegment) -> Formula:
    """[TGT-3] A batch lies within what the primary wrote, and nothing is written before opening."""
    is_placed, low, high = it.watched
    return all_of(
        ascending(it.start, it.written),
        equal(it.bytes_below(it.start), 0),
        implies(is_placed, ascending(it.start, low, high - 1, it.written - 1)),
        implies(negation(it.is_opened), equal(it.written, it.start), negation(it.is_sealed)),
    )


def a_majority_confirms_nothing_above_the_seal(it: AnySegment) -> Formula:
    """[TGT-18] A majority of the first replicas was closed at or below the seal."""
    copies = map(it.copy, it.first)
    closed = (all_of(negation(c.is_open), ascending(c.confirmed, it.seal_end)) for c in copies)
    return implies(it.is_sealed, it.is_end(it.seal_end), majority(closed))


def a_majority_holds_a_sealed_segment(it: AnySegment) -> Formula:
    """[TGT-18] A majority of the listed disks has stored it whole. Lost and damaged ones count."""
    whole = (it.copy(disk).holds_unless_damaged(it.seal_end) for disk in it.listed)
    return implies(all_of(it.is_sealed, negation(it.is_expired)), majority(whole))


# The invariant of one copy.


def a_copy_is_a_prefix(it: AnySegment, disk: Disk) -> Formula:
    """[TGT-3] A copy ends after a written batch. A damaged or removed one is empty."""
    copy = it.copy(disk)
    return all_of(
        all_of(ascending(OPEN, copy.status, REMOVED), it.is_end(copy.end)),
        ascending(it.start, copy.confirmed, it.written),
        implies(copy.is_open, equal(copy.confirmed, copy.end)),
        implies(negation(copy.is_sound), equal(copy.end, it.start)),
        implies(negation(it.is_opened), copy.is_open),
    )


def the_primary_has_all_that_it_wrote(it: AnySegment, disk: Disk) -> Formula:
    """[TGT-3] A sound primary has every record, unless healing has made its copy anew."""
    copy = it.copy(disk)
    is_healed = all_of(it.is_sealed, negation(copy.is_open), ascending(it.seal_end, copy.end))
    is_sound_primary = all_of(same_disk(disk, it.first[0]), copy.is_sound)
    return implies(is_sound_primary, any_of(equal(copy.end, it.written), is_healed))


def a_replica_of_a_head_holds_what_it_confirmed(it: AnySegment, disk: Disk) -> Formula:
    """[TGT-7] Before the seal, only damage takes records or a fence from a replica."""
    copy = it.copy(disk)
    is_kept = all_of(copy.is_sound, ascending(copy.confirmed, copy.end))
    is_of_head = all_of(it.is_opened, negation(it.is_sealed), is_among(disk, it.first))
    return implies(is_of_head, any_of(is_kept, equal(copy.status, DAMAGED)))


def a_copy_for_the_next_move_is_whole(it: AnySegment, disk: Disk) -> Formula:
    """[TGT-12] A copy that was healed for a move stays whole until that move is decided."""
    copy = it.copy(disk)
    is_awaited = all_of(ascending(it.moves + 1, copy.move), negation(it.is_expired))
    return all_of(
        ascending(0, copy.move),
        implies(negation(it.is_sealed), equal(copy.move, 0)),
        implies(is_awaited, copy.holds_unless_damaged(it.seal_end)),
    )


# The invariant of two segments.


def segments_share_no_offset(one: AnySegment, other: AnySegment) -> Formula:
    """[TGT-22] A segment starts at or above the seal of each earlier one, expired or not."""
    return implies(_precedes(one, other), one.is_sealed, ascending(one.seal_end, other.start))


def _precedes(one: AnySegment, other: AnySegment) -> Formula:
    is_earlier = all_of(equal(one.key[0], other.key[0]), ascending(one.id.seq + 1, other.id.seq))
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
