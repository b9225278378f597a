"""Supporting invariants, which make the invariants of the chapters inductive.

An invariant can hold in every reachable state, and still be broken by a step from an unreachable
state that satisfies it. These invariants exclude such states: from any state that satisfies them
and those of the chapters, every step leads to another such state, whatever its integers are.

For example, take a state in which a fence's answer in flight says 5, although the copy ends at 7.
Recording that seal would hide two records. No run reaches that state, and an invariant here says
so.

- A `Listing` has the (id, segment) pairs that the control plane or a view lists, oldest first.
- A range's *head* is its active segment. The *edge* of a sealed segment is its end offset.
- `Seen` is one frontend's state for one range: the next offset (`counter`), the number of the next
  segment (`sequence`), the cached `head`, the pending roll (`owed`), the unanswered fence
  (`awaited`), and the `listing` in its *view*, which is its cached copy of the metadata.
- A *fence* stops a copy from taking records. Its *latch* (`answered`) is the (end, byte size) with
  which it answered its first fence. `Closing` is such an answer in flight.
- A *plan* reserves offsets for a batch. A head's *tally* counts the bytes that were sent to it.
"""

from malachi_model.spec.laws.ranges import (
    a_range_has_at_most_one_head,
    the_segments_of_a_range_tile_its_offsets,
)
from malachi_model.spec.truth import Acknowledged, Closing, Copy, Listing, Seen, Stored, entry_of
from malachi_model.spec.vocabulary import ByteSize, Dispatch, Offset, Segment, SegmentId, State


def segments_are_numbered_without_a_gap(listing: Listing) -> bool:
    """[PRD-10] The segments of a range are numbered 0, 1, 2 and so on, as long as none expires."""
    return all(segment_id.seq == index for index, (segment_id, _) in enumerate(listing))


def no_segment_ends_before_it_begins(listing: Listing) -> bool:
    """[ROL-43] A sealed segment has a length, which is 0 or more, and none begins below 0."""
    return all(
        segment.start_offset >= 0
        and (segment.state is State.ACTIVE if segment.length is None else segment.length >= 0)
        for _, segment in listing
    )


def a_listing_only_grows(before: Listing, after: Listing) -> bool:
    """[RNG-19] A step changes a listing only by sealing, or by appending one active segment."""
    if len(after) not in {len(before), len(before) + 1}:
        return False
    return all(
        old_id == new_id and (old == new or is_closed_from(old, new))
        for (old_id, old), (new_id, new) in zip(before, after, strict=False)
    ) and (len(after) == len(before) or after[-1][1].state is State.ACTIVE)


def a_frontend_names_segments_where_they_begin(seen: Seen, listing: Listing) -> bool:
    """[PRD-15] A frontend's head, pending roll and awaited fence all name listed segments.

    The head and the roll also have the listed start offset.
    """
    head, owed, awaited = seen.head, seen.owed, seen.awaited
    return (
        (head is None or begins_at(listing, head.id, head.start_offset))
        and (owed is None or begins_at(listing, owed.segment_id, owed.start_offset))
        and (awaited is None or entry_of(listing, awaited.segment_id) is not None)
    )


def a_frontend_skips_no_sequence(seen: Seen, listing: Listing) -> bool:
    """[PRD-10] The next sequence is at most one past the last segment that is listed."""
    return (seen.sequence or 0) <= len(listing)


def nobody_counts_before_the_first_segment(seen: Seen, listing: Listing) -> bool:
    """[ROL-44] While a range lists no segment, each frontend's next offset in it is 0."""
    return len(listing) > 0 or seen.next_offset == 0


def a_view_lists_what_the_control_plane_does(seen: Seen, listing: Listing) -> bool:
    """[RNG-42] A view differs from the control plane only by missing later seals and segments.

    This holds only if no journal is replayed. The replay of a command that was refused or came
    second can put into a view what the control plane never listed.
    """
    return is_of(seen.listing, listing)


def a_view_is_a_listing_of_its_time(view: Listing) -> bool:
    """[RNG-42] A view is an earlier listing of the control plane, so it has the same invariants."""
    return (
        segments_are_numbered_without_a_gap(view)
        and no_segment_ends_before_it_begins(view)
        and a_range_has_at_most_one_head(view)
        and the_segments_of_a_range_tile_its_offsets(view)
    )


def a_message_names_its_segment_where_it_begins(
    segment_id: SegmentId, start: Offset, listing: Listing
) -> bool:
    """[PRD-15] A batch or a fence under way is for a listed segment, and names its start."""
    return begins_at(listing, segment_id, start)


def a_copy_begins_where_its_segment_is_listed(
    segment_id: SegmentId, stored: Stored | None, listing: Listing
) -> bool:
    """[ROL-31] Each stored copy belongs to a listed segment, and begins at that segment's start."""
    return stored is None or all(begins_at(listing, segment_id, copy.start) for copy in stored)


def a_latch_names_the_end_of_its_log(copy: Copy) -> bool:
    """[ROL-1] A fenced copy still ends at the offset that its first fence answered."""
    return copy.answered is None or copy.answered[0] == copy.end


def an_answered_fence_tells_the_latch_of_its_primary(
    closing: Closing, stored: Stored | None
) -> bool:
    """[ROL-43] A fence's answer in flight has the end and the byte size of the primary's latch."""
    return stored is not None and stored.primary.answered == (closing.end, closing.byte_size)


def an_answered_batch_lies_in_every_copy_that_counts(
    batch: Acknowledged, stored: Stored | None
) -> bool:
    """[ROL-32] The primary and a majority hold every offset of a batch that has succeeded."""
    return (
        stored is not None
        and stored.primary.start <= batch.first <= batch.last
        and batch.last < stored.primary.end
        and batch.last < stored.majority.end
    )


def a_refusal_names_the_end_of_its_primary(end: Offset, stored: Stored | None) -> bool:
    """[ROL-2] A `sealed` refusal in flight names the end at which the primary was fenced."""
    return (
        stored is not None
        and stored.primary.answered is not None
        and stored.primary.answered[0] == end
    )


def a_plan_tallies_what_it_sends(before: Seen, batch: ByteSize, after: Seen) -> bool:
    """[PRD-26] The head's tally grows by the bytes of the batch, from 0 where the head is new."""
    if after.head is None:
        return False
    is_kept = before.head is not None and before.head.id == after.head.id
    held = before.head.bytes if before.head is not None and is_kept else 0
    return after.head.bytes == held + batch


def a_full_head_owes_a_roll(limit: ByteSize, after: Seen) -> bool:
    """[ROL-11] A roll is pending once the tally of the head has reached the limit."""
    return after.head is None or after.head.bytes < limit or after.owed is not None


def a_batch_is_planned_below_the_counter(dispatch: Dispatch, after: Seen) -> bool:
    """[PRD-15] A planned batch has one offset for each record, and ends just below the counter."""
    return (
        dispatch.last == dispatch.first + dispatch.count - 1 and after.counter == dispatch.last + 1
    )


def a_recorded_seal_has_the_bytes_of_the_answer(
    before: Listing, closing: Closing, after: Listing
) -> bool:
    """[RNG-46] The bytes that the fence answered are recorded with its end, once."""
    known, now = entry_of(before, closing.segment_id), entry_of(after, closing.segment_id)
    if known is None or now is None or known.state is State.SEALED or now.state is State.ACTIVE:
        return True
    return now.byte_size == closing.byte_size


def no_offset_is_acknowledged_twice(one: Acknowledged, other: Acknowledged) -> bool:
    """[PRD-27] Two batches of a range never share an offset, in one segment or in two. (S7)"""
    return one.last < other.first or other.last < one.first


def begins_at(listing: Listing, segment_id: SegmentId, start: Offset) -> bool:
    """Whether a segment is listed with this start."""
    segment = entry_of(listing, segment_id)
    return segment is not None and segment.start_offset == start


def is_of(view: Listing, listing: Listing) -> bool:
    """Whether a view is a prefix of a listing, apart from segments that were sealed since."""
    return len(view) <= len(listing) and all(
        old_id == new_id and (old == new or is_closed_from(old, new))
        for (old_id, old), (new_id, new) in zip(view, listing, strict=False)
    )


def is_closed_from(old: Segment, new: Segment) -> bool:
    """Whether `old` is active, and `new` is sealed and has the same start."""
    return (
        old.state is State.ACTIVE
        and new.state is State.SEALED
        and old.start_offset == new.start_offset
    )
