"""The permitted changes of the history variables, each with its preconditions.

These are the actions of an abstract specification, and they join the two halves of the proof. A
step of a role has to establish the preconditions of each change that it makes. `lemmas` assumes the
preconditions, and shows that the change keeps the invariant. For example, a vnode may seal a
segment at offset 5 only if a majority of the original replicas is fenced at 5.

A change returns the new history together with its preconditions, and checks nothing itself.
`history.changed(key, name=value)` assigns to the history variable `name` at `key`. A key is
`(range,)`, `(range, segment number)`, or the latter followed by a disk, a length or a position in
the replica set. The lengths of copies are counted from the segment's start.

`first` is a segment's original replica set, and `listed` is its current one. A segment is *covered*
once its removal has been requested. A copy is *sound* if it is open or fenced, and *whole* if it
reaches the sealed end. Its `move` numbers the replica move for which it was healed. `ascending(a,
b)` means a <= b.

A range has three counters: the segment numbers below which its segments are `opened`, `expired` and
`covered`. The history locates the batch of just one arbitrary request, the *watched* one. `either`
and `integer_if` build the term "if condition then a else b", without branching.
"""

from dataclasses import replace
from typing import NamedTuple

from malachi_model.checker.prove.engine.formulas import either, integer_if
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
    REMOVED,
    CopyHistory,
    is_among,
    majority,
    same_disk,
)
from malachi_model.extensions.target.prove.argument.conditions import Claim, claim
from malachi_model.extensions.target.prove.argument.invariant import are_apart
from malachi_model.extensions.target.prove.symbolic.history import (
    AnyHistory,
    AnySegment,
    Key,
    Write,
    batch_size,
    limits_key,
)
from malachi_model.extensions.target.prove.symbolic.records import Piece
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.values import Disk, RequestId
from malachi_model.spec.vocabulary import RangeId, SegmentId, Sequence


class Changed(NamedTuple):
    """A history after a change, and the conditions of that change."""

    history: AnyHistory
    conditions: tuple[Claim, ...] = ()


# What a store does.


def write_batch(segment: AnySegment, disk: Disk, request: RequestId) -> Changed:
    """Add a request's batch to what the primary wrote, and to the primary's copy."""
    history = segment.history
    count, is_watched = history.count_of(request), history.is_watched(request)
    length = segment.written - segment.start + count
    size = segment.bytes_below(segment.written) + batch_size(Piece(request, 0, count))
    # The history records the offset of only one arbitrary batch, the watched one. That offset
    # changes only if this is the watched request.
    is_placed, place, _end = segment.watched
    # Three things change: the segment, its size in bytes at the new length, and the primary's copy.
    after = (
        history.changed(
            segment.key,
            written=length,
            is_placed=any_of(is_watched, is_placed),
            place=either(is_watched, segment.written, place),
        )
        .changed((*segment.key, length), bytes=size)
        .changed((*segment.key, *disk), length=length, confirmed=length)
    )
    conditions = (claim(only_an_open_primary_writes_a_batch_once, segment, disk, request),)
    return Changed(replace(after, write=Write(segment.id, request, segment.written)), conditions)


def only_an_open_primary_writes_a_batch_once(
    segment: AnySegment, disk: Disk, request: RequestId
) -> Formula:
    """[TGT-3] Only the primary's open copy takes a batch: a new one, and while it is not full.

    "Once" is stated for the watched request. That can be any request, so it holds for all.
    """
    history, primary = segment.history, segment.first[0]
    is_written_already, _first, _end = segment.watched
    return all_of(
        all_of(segment.is_opened, same_disk(disk, primary), segment.copy(disk).is_open),
        implies(history.is_watched(request), negation(is_written_already)),
        ascending(1, history.count_of(request)),
        ascending(segment.bytes_below(segment.written) + 1, history.settings.segment_max_bytes),
    )


def change_copy(segment: AnySegment, disk: Disk, new: CopyHistory, *, is_damage: bool) -> Changed:
    """Set a copy's status, end and move. Its confirmed end changes only if it stays open.

    `is_damage` says that the current event damages this copy, which allows it to lose its records.
    """
    confirmed = integer_if(new.is_open, new.end, segment.copy(disk).confirmed)
    after = segment.history.changed(
        (*segment.key, *disk),
        status=new.status,
        length=new.end - segment.start,
        confirmed=confirmed - segment.start,
        move=new.move,
    )
    conditions = (
        claim(a_copy_ends_after_a_written_batch, segment, new),
        claim(a_closed_copy_never_opens_again, segment.copy(disk), new),
        claim(a_copy_loses_records_only_by_damage_or_when_unlisted, segment, disk, new, is_damage),
        claim(only_a_whole_copy_is_healed, segment, disk, new),
    )
    return Changed(after, conditions)


def a_copy_ends_after_a_written_batch(segment: AnySegment, new: CopyHistory) -> Formula:
    """[TGT-3] A copy is of an opened segment, and ends after a batch that the primary wrote."""
    is_empty_unless_sound = implies(negation(new.is_sound), equal(new.end, segment.start))
    return all_of(segment.is_opened, segment.is_end(new.end), is_empty_unless_sound)


def a_closed_copy_never_opens_again(old: CopyHistory, new: CopyHistory) -> Formula:
    """[TGT-14] A copy that was fenced, damaged or removed never confirms records again."""
    return implies(new.is_open, old.is_open)


def a_copy_loses_records_only_by_damage_or_when_unlisted(
    segment: AnySegment, disk: Disk, new: CopyHistory, is_damage: bool
) -> Formula:
    """[TGT-13] A store deletes a copy only if no listing has it, or can still come to have it.

    There are four permitted outcomes: the copy is intact and no shorter; it was already damaged or
    removed and stays so; the event damages it; or it is removed and nobody needs it.
    """
    old = segment.copy(disk)
    # A copy that was healed for a future move is still needed, because that move may yet happen.
    is_unlisted = all_of(
        negation(is_among(disk, segment.listed)), ascending(old.move, segment.moves)
    )
    return any_of(
        all_of(new.is_sound, ascending(old.end, new.end)),
        all_of(negation(old.is_sound), equal(new.status, old.status)),
        all_of(equal(new.status, DAMAGED), is_damage),
        all_of(equal(new.status, REMOVED), any_of(segment.is_expired, is_unlisted)),
    )


def only_a_whole_copy_is_healed(segment: AnySegment, disk: Disk, new: CopyHistory) -> Formula:
    """[TGT-12] A copy's move never falls. It rises, or a lost copy returns, only if it is whole.

    A copy counts as healed if its move number rises, or if it was damaged or removed and is intact
    again. In both cases the segment must be sealed, and the copy must reach the sealed end.
    """
    old = segment.copy(disk)
    has_returned = all_of(negation(old.is_sound), new.is_sound)
    is_healed = any_of(has_returned, ascending(old.move + 1, new.move))
    is_whole = all_of(segment.is_sealed, ascending(segment.seal_end, new.end))
    return all_of(ascending(old.move, new.move), implies(is_healed, is_whole))


# What a vnode does.


def open_segment(segment: AnySegment, start: int, replicas: tuple[Disk, ...]) -> Changed:
    """Open the next segment of a range, at the offset `start` and on these replicas."""
    after = segment.history.changed(_key_of_range(segment), opened=segment.id.seq + 1)
    after = after.changed(segment.key, start=start)
    for which in ("first", "listed"):
        after = _with_replicas(after, segment, which, replicas)
    return Changed(after, (claim(a_segment_opens_at_the_last_seal, segment, start, replicas),))


def a_segment_opens_at_the_last_seal(
    segment: AnySegment, start: int, replicas: tuple[Disk, ...]
) -> Formula:
    """[TGT-22] A new segment has the next id, starts at the last seal, and has all replicas."""
    last = segment.history.segment(predecessor(segment.id))
    follows = any_of(equal(segment.id.seq, 0), all_of(last.is_sealed, equal(last.seal_end, start)))
    is_replicated = len(replicas) == segment.history.settings.replicas and are_apart(replicas)
    return all_of(equal(segment.id.seq, segment.range.opened), follows, is_replicated)


def seal_segment(segment: AnySegment, end: int, now: int) -> Changed:
    """Seal an active segment at the offset `end` and the time `now`."""
    after = segment.history.changed(segment.key, is_sealed=True, seal_end=end, sealed_at=now)
    return Changed(after, (claim(a_majority_is_fenced_at_the_seal, segment, end),))


def a_majority_is_fenced_at_the_seal(segment: AnySegment, end: int) -> Formula:
    """[TGT-25] A segment is sealed once, at an end at which a majority is fenced."""
    is_agreed = majority(segment.is_fenced_at(disk, end) for disk in segment.first)
    return all_of(segment.is_opened, negation(segment.is_sealed), segment.is_end(end), is_agreed)


def move_replica(segment: AnySegment, replicas: tuple[Disk, ...]) -> Changed:
    """Give a sealed segment a new replica set, and count the move."""
    after = _with_replicas(
        segment.history.changed(segment.key, moves=segment.moves + 1), segment, "listed", replicas
    )
    return Changed(after, (claim(a_move_lists_only_a_copy_healed_for_it, segment, replicas),))


def a_move_lists_only_a_copy_healed_for_it(
    segment: AnySegment, replicas: tuple[Disk, ...]
) -> Formula:
    """[TGT-26] A move of a sealed segment lists a new disk only if it was healed for that move."""
    if len(replicas) != len(segment.listed):
        return False
    kept_or_healed = (
        any_of(same_disk(old, new), ascending(segment.moves + 1, segment.copy(new).move))
        for old, new in zip(segment.listed, replicas, strict=True)
    )
    return all_of(segment.is_sealed, are_apart(replicas), *kept_or_healed)


def expire_below(history: AnyHistory, range_id: RangeId, seq: int) -> Changed:
    """Expire all segments of a range whose numbers are below `seq`."""
    last = history.segment(SegmentId(range_id, Sequence(seq - 1)))
    after = history.changed(_key_of_range(last), expired=seq)
    return Changed(after, (claim(a_segment_expires_only_on_request, last),))


def a_segment_expires_only_on_request(last: AnySegment) -> Formula:
    """[TGT-27] Only sealed segments that a request covers stop being listed, and none returns.

    `last` is the newest expired segment after the change. Either it was that before, so that
    nothing changes, or it is sealed and its removal has been requested.
    """
    is_due = all_of(ascending(last.range.expired, last.id.seq), last.is_sealed, last.is_covered)
    return any_of(equal(last.range.expired, last.id.seq + 1), is_due)


def _with_replicas(
    history: AnyHistory, segment: AnySegment, which: str, replicas: tuple[Disk, ...]
) -> AnyHistory:
    """Return the history with a new replica set. `which` is "first" or "listed"."""
    for place, disk in enumerate(replicas):
        values = {f"{which}_broker": disk.broker, f"{which}_disk": disk.id}
        history = history.changed((*segment.key, place), **values)
    return history


def _key_of_range(segment: AnySegment) -> Key:
    """Return the key of a segment's range, which is the segment's key without its number."""
    return segment.key[:1]


def predecessor(segment_id: SegmentId) -> SegmentId:
    """Return the id of the previous segment of the same range."""
    return SegmentId(segment_id.range_id, Sequence(segment_id.seq - 1))


# What happens to the cluster. These changes have no conditions.


def request_removal(segment: AnySegment, is_requested: Formula) -> Changed:
    """Record that a segment and all earlier ones may be removed, if `is_requested` holds."""
    is_new = all_of(is_requested, negation(segment.is_covered))
    covered = integer_if(is_new, segment.id.seq + 1, segment.range.covered)
    return Changed(segment.history.changed(_key_of_range(segment), covered=covered))


def exceed_limits(segment: AnySegment, limits: RetentionPolicy, is_over: Formula) -> Changed:
    """Record that a segment and all earlier ones exceed retention limits, if `is_over` holds.

    For each range and set of limits, the history keeps the segment number below which all segments
    exceed those limits. That number never falls.
    """
    before = segment.history.over_limits(segment.id.range_id, limits)
    after = integer_if(
        all_of(is_over, ascending(before, segment.id.seq)), segment.id.seq + 1, before
    )
    key = (*_key_of_range(segment), *limits_key(limits))
    return Changed(segment.history.changed(key, over_limits=after))


def lose_disk(history: AnyHistory, disk: Disk) -> Changed:
    """Destroy a disk."""
    return Changed(history.changed(tuple(disk), is_lost=True))
