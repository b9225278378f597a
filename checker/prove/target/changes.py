"""The ways in which a history can change, each with the conditions under which it may.

A step of a role has to show these conditions, and `lemmas` may assume them.
"""

from dataclasses import replace
from typing import NamedTuple

from malachi_model.checker.model.network.history import (
    DAMAGED,
    REMOVED,
    CopyHistory,
    is_among,
    majority,
    same_disk,
)
from malachi_model.checker.prove.durability.formulas import either, integer_if
from malachi_model.checker.prove.target.conditions import Claim, claim
from malachi_model.checker.prove.target.history import (
    AnyHistory,
    AnySegment,
    Write,
    batch_size,
    limits_key,
)
from malachi_model.checker.prove.target.invariant import are_apart
from malachi_model.checker.prove.target.records import Piece
from malachi_model.checker.support.formulas import (
    Formula,
    all_of,
    any_of,
    ascending,
    equal,
    implies,
    negation,
)
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.values import Disk, RequestId
from malachi_model.spec.vocabulary import RangeId, SegmentId, Sequence


class Changed(NamedTuple):
    """A history after a change, and the conditions of that change."""

    history: AnyHistory
    conditions: tuple[Claim, ...] = ()


# What a store does.


def write_batch(it: AnySegment, disk: Disk, request: RequestId) -> Changed:
    """Add a request's batch to what the primary wrote, and to the primary's copy."""
    history = it.history
    count, is_watched = history.count_of(request), history.is_watched(request)
    length = it.written - it.start + count
    size = it.bytes_below(it.written) + batch_size(Piece(request, 0, count))
    is_placed, place, _ = it.watched
    after = (
        history.changed(
            it.key,
            written=length,
            is_placed=any_of(is_watched, is_placed),
            place=either(is_watched, it.written, place),
        )
        .changed((*it.key, length), bytes=size)
        .changed((*it.key, *disk), length=length, confirmed=length)
    )
    conditions = (claim(only_an_open_primary_writes_a_batch_once, it, disk, request),)
    return Changed(replace(after, write=Write(it.id, request, it.written)), conditions)


def only_an_open_primary_writes_a_batch_once(
    it: AnySegment, disk: Disk, request: RequestId
) -> Formula:
    """[TGT-3] Only the primary's open copy takes a batch: a new one, and while it is not full."""
    history = it.history
    return all_of(
        all_of(it.is_opened, same_disk(disk, it.first[0]), it.copy(disk).is_open),
        implies(history.is_watched(request), negation(it.watched[0])),
        ascending(1, history.count_of(request)),
        ascending(it.bytes_below(it.written) + 1, history.settings.segment_max_bytes),
    )


def change_copy(it: AnySegment, disk: Disk, new: CopyHistory, *, is_damage: bool) -> Changed:
    """Give a copy another status, end and move. What it has confirmed follows from these."""
    confirmed = integer_if(new.is_open, new.end, it.copy(disk).confirmed)
    after = it.history.changed(
        (*it.key, *disk),
        status=new.status,
        length=new.end - it.start,
        confirmed=confirmed - it.start,
        move=new.move,
    )
    conditions = (
        claim(a_copy_ends_after_a_written_batch, it, new),
        claim(a_closed_copy_never_opens_again, it.copy(disk), new),
        claim(a_copy_loses_records_only_by_damage_or_when_unlisted, it, disk, new, is_damage),
        claim(only_a_whole_copy_is_healed, it, disk, new),
    )
    return Changed(after, conditions)


def a_copy_ends_after_a_written_batch(it: AnySegment, new: CopyHistory) -> Formula:
    """[TGT-3] A copy is of an opened segment, and ends after a batch that the primary wrote."""
    is_empty = implies(negation(new.is_sound), equal(new.end, it.start))
    return all_of(it.is_opened, it.is_end(new.end), is_empty)


def a_closed_copy_never_opens_again(old: CopyHistory, new: CopyHistory) -> Formula:
    """[TGT-14] A copy that was fenced, damaged or removed never confirms records again."""
    return implies(new.is_open, old.is_open)


def a_copy_loses_records_only_by_damage_or_when_unlisted(
    it: AnySegment, disk: Disk, new: CopyHistory, is_damage: bool
) -> Formula:
    """[TGT-13] A store deletes a copy only if no listing has it, or can still come to have it."""
    old = it.copy(disk)
    is_unlisted = all_of(negation(is_among(disk, it.listed)), ascending(old.move, it.moves))
    return any_of(
        all_of(new.is_sound, ascending(old.end, new.end)),
        all_of(negation(old.is_sound), equal(new.status, old.status)),
        all_of(equal(new.status, DAMAGED), is_damage),
        all_of(equal(new.status, REMOVED), any_of(it.is_expired, is_unlisted)),
    )


def only_a_whole_copy_is_healed(it: AnySegment, disk: Disk, new: CopyHistory) -> Formula:
    """[TGT-12] A copy's move never falls. It rises, or a lost copy returns, only if it is whole."""
    old = it.copy(disk)
    has_returned = all_of(negation(old.is_sound), new.is_sound)
    is_healed = any_of(has_returned, ascending(old.move + 1, new.move))
    is_whole = all_of(it.is_sealed, ascending(it.seal_end, new.end))
    return all_of(ascending(old.move, new.move), implies(is_healed, is_whole))


# What a vnode does.


def open_segment(it: AnySegment, start: int, replicas: tuple[Disk, ...]) -> Changed:
    """List a new head."""
    after = it.history.changed(it.key[:1], opened=it.id.seq + 1).changed(it.key, start=start)
    for which in ("first", "listed"):
        after = _with_replicas(after, it, which, replicas)
    return Changed(after, (claim(a_segment_opens_at_the_last_seal, it, start, replicas),))


def a_segment_opens_at_the_last_seal(
    it: AnySegment, start: int, replicas: tuple[Disk, ...]
) -> Formula:
    """[TGT-22] A new segment has the next id, starts at the last seal, and has all replicas."""
    last = it.history.segment(predecessor(it.id))
    follows = any_of(equal(it.id.seq, 0), all_of(last.is_sealed, equal(last.seal_end, start)))
    is_replicated = len(replicas) == it.history.settings.replicas and are_apart(replicas)
    return all_of(equal(it.id.seq, it.range.opened), follows, is_replicated)


def seal_segment(it: AnySegment, end: int, now: int) -> Changed:
    """Seal a head."""
    after = it.history.changed(it.key, is_sealed=True, seal_end=end, sealed_at=now)
    return Changed(after, (claim(a_majority_is_fenced_at_the_seal, it, end),))


def a_majority_is_fenced_at_the_seal(it: AnySegment, end: int) -> Formula:
    """[TGT-25] A segment is sealed once, at an end at which a majority is fenced."""
    is_agreed = majority(it.is_fenced_at(disk, end) for disk in it.first)
    return all_of(it.is_opened, negation(it.is_sealed), it.is_end(end), is_agreed)


def move_replica(it: AnySegment, replicas: tuple[Disk, ...]) -> Changed:
    """List other replicas for a sealed segment."""
    after = _with_replicas(it.history.changed(it.key, moves=it.moves + 1), it, "listed", replicas)
    return Changed(after, (claim(a_move_lists_only_a_copy_healed_for_it, it, replicas),))


def a_move_lists_only_a_copy_healed_for_it(it: AnySegment, replicas: tuple[Disk, ...]) -> Formula:
    """[TGT-26] A move of a sealed segment lists a new disk only if it was healed for that move."""
    if len(replicas) != len(it.listed):
        return False
    kept_or_healed = (
        any_of(same_disk(old, new), ascending(it.moves + 1, it.copy(new).move))
        for old, new in zip(it.listed, replicas, strict=True)
    )
    return all_of(it.is_sealed, are_apart(replicas), *kept_or_healed)


def expire_below(history: AnyHistory, range_id: RangeId, seq: int) -> Changed:
    """Stop listing the segments of a range below a number."""
    last = history.segment(SegmentId(range_id, Sequence(seq - 1)))
    after = history.changed(last.key[:1], expired=seq)
    return Changed(after, (claim(a_segment_expires_only_on_request, last),))


def a_segment_expires_only_on_request(last: AnySegment) -> Formula:
    """[TGT-27] Only sealed segments that a request covers stop being listed, and none returns."""
    is_due = all_of(ascending(last.range.expired, last.id.seq), last.is_sealed, last.is_covered)
    return any_of(equal(last.range.expired, last.id.seq + 1), is_due)


def _with_replicas(
    history: AnyHistory, it: AnySegment, which: str, replicas: tuple[Disk, ...]
) -> AnyHistory:
    for place, disk in enumerate(replicas):
        values = {f"{which}_broker": disk.broker, f"{which}_disk": disk.id}
        history = history.changed((*it.key, place), **values)
    return history


def predecessor(segment_id: SegmentId) -> SegmentId:
    """Return the id before a segment's in its range."""
    return SegmentId(segment_id.range_id, Sequence(segment_id.seq - 1))


# What happens to the cluster. These changes have no conditions.


def request_removal(it: AnySegment, is_requested: Formula) -> Changed:
    """Let a request cover a segment and all earlier ones, if a formula holds."""
    is_new = all_of(is_requested, negation(it.is_covered))
    covered = integer_if(is_new, it.id.seq + 1, it.range.covered)
    return Changed(it.history.changed(it.key[:1], covered=covered))


def exceed_limits(it: AnySegment, limits: RetentionPolicy, is_over: Formula) -> Changed:
    """Note that a segment and all earlier ones exceed some limits, if a formula holds."""
    before = it.history.over_limits(it.id.range_id, limits)
    after = integer_if(all_of(is_over, ascending(before, it.id.seq)), it.id.seq + 1, before)
    return Changed(it.history.changed((*it.key[:1], *limits_key(limits)), over_limits=after))


def lose_disk(history: AnyHistory, disk: Disk) -> Changed:
    """Destroy a disk."""
    return Changed(history.changed(tuple(disk), is_lost=True))
