"""The invariants of producing: where acknowledged records are, and how the next offset moves.

A frontend first *plans* a batch: it reserves offsets from its own counter. The primary decides the
real offsets. For example, a plan for two records raises the counter from 5 to 7. Another frontend
was faster, so the primary stores them at 6 and 7, and its reply raises the counter to 8.

- A `Listing` has the (id, segment) pairs that the control plane or a view lists, oldest first.
- A range's *head* is its active segment. The *edge* of a sealed segment is its end offset.
- `Seen` is one frontend's state for one range: the next offset (`counter`), the number of the next
  segment (`sequence`), the cached `head`, the pending roll (`owed`), the unanswered fence
  (`awaited`), and the `listing` in its *view*, which is its cached copy of the metadata.
- `Heard` is the primary's reply to a batch: `Appended`, `Sealed` if it is fenced, or a failure.
- A range is *recovered* once the frontend knows its end, and *retired* after a split or a merge.

`@after` names the steps after which an invariant is checked; without it, the invariant is about
states. `@where` gives its precondition. A docstring begins with the id of the rule, and may end
with ids from `spec/properties.md`.
"""

from collections.abc import Sequence
from itertools import pairwise

from malachi_model.spec.premises import after, everywhere, where
from malachi_model.spec.replies import Appended, Sealed
from malachi_model.spec.truth import (
    Acknowledged,
    Expired,
    Heard,
    Listing,
    Seen,
    Stored,
    edge_of,
    entry_of,
    segments_named,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Count, Millis, Position, Range, Record, State


@where(
    "the segment is sealed, or no longer listed",
    lambda listing, batch: (
        (segment := entry_of(listing, batch.segment_id)) is None or edge_of(segment) is not None
    ),
)
def acknowledged_records_lie_below_the_edge(listing: Listing, batch: Acknowledged) -> bool:
    """[ROL-35] No seal hides a record that a client was told is safe. (S5)"""
    segment = entry_of(listing, batch.segment_id)
    if segment is None:
        return False
    edge = edge_of(segment)
    return edge is None or batch.last < edge


@everywhere
def an_acknowledged_record_stands_where_it_was_placed(stored: Stored, batch: Acknowledged) -> bool:
    """[PRD-27] The primary holds each acknowledged record at its reported offset. (S7, S8)"""
    first = batch.first - stored.primary.start
    held = stored.primary.records[first : first + len(batch.records)]
    return [record.value for record in held] == [record.value for record in batch.records]


@everywhere
def no_two_acknowledged_records_share_an_offset(one: Acknowledged, other: Acknowledged) -> bool:
    """[PRD-27] Two acknowledged batches of a range never overlap, even if one has expired. (S7)"""
    return one.last < other.first or other.last < one.first


@after("an answer")
@everywhere
def an_answered_batch_is_acknowledged_where_it_stands(
    heard: Heard, acknowledged: Acknowledged | None
) -> bool:
    """[PRD-31] A batch is acknowledged exactly if it succeeded, at the primary's offsets. (S8)"""
    match heard.reply:
        case Appended(last):
            return (
                acknowledged is not None
                and acknowledged.last == last
                and acknowledged.first == last - len(heard.records) + 1
            )
        case _:
            return acknowledged is None


@after("a plan")
@everywhere
def a_plan_raises_the_counter_by_its_batch(before: Seen, count: Count, after: Seen) -> bool:
    """[PRD-16] Offsets are reserved at the counter, or at the start of an adopted head. (S9)"""
    first_offset = before.next_offset
    if before.head is None and after.head is not None:
        # Another frontend may have opened this segment, at an offset above our counter.
        first_offset = max(first_offset, after.head.start_offset)
    return after.counter == first_offset + count


@after("an answer")
@where(
    "a reply names the cached active segment",
    lambda before, heard, _: is_answer(heard) and is_head(before, heard),
)
def an_answer_only_raises_the_counter(before: Seen, heard: Heard, after: Seen) -> bool:
    """[PRD-23] A success for the cached head moves the counter past the batch, never down. (S9)"""
    if not isinstance(heard.reply, Appended) or not is_head(before, heard):
        return True
    return after.counter == max(before.next_offset, heard.reply.last + 1)


@after("an answer")
@where(
    "a reply does not name the cached active segment",
    lambda before, heard, _: is_answer(heard) and not is_head(before, heard),
)
def an_answer_for_another_segment_changes_nothing(before: Seen, heard: Heard, after: Seen) -> bool:
    """[PRD-24] A success for any segment but the cached head leaves the frontend as it is. (S10)"""
    return is_head(before, heard) or not isinstance(heard.reply, Appended) or before == after


@after("an answer")
@where(
    "a reply names the cached active segment",
    lambda before, heard, _: is_answer(heard) and is_head(before, heard),
)
def an_adopted_answer_ends_the_wait(before: Seen, heard: Heard, after: Seen) -> bool:
    """[PRD-25] A range counts as recovered once a batch to its cached head has succeeded. (S20)"""
    if not isinstance(heard.reply, Appended) or not is_head(before, heard):
        return True
    return after.is_recovered


@after("an answer")
@where(
    "a batch is refused, or held",
    lambda _, heard, *__, is_held, **___: is_held or isinstance(heard.reply, Sealed),
)
def a_refused_batch_is_held_once_behind_an_own_fence(
    before: Seen, heard: Heard, now: Millis, window: Millis, *, is_again: bool, is_held: bool
) -> bool:
    """[PRD-29] A batch is held for a retry exactly if its frontend's own fence refused it. (P4)

    A fence counts as its own while it is awaited, or if the view lists the segment as sealed.
    No batch is held twice.
    """
    segment, awaited = entry_of(before.listing, heard.segment_id), before.awaited
    is_recorded = segment is not None and segment.state is State.SEALED
    is_awaited = (
        awaited is not None
        and awaited.segment_id == heard.segment_id
        and now - awaited.sent_at < window
    )
    is_own = isinstance(heard.reply, Sealed) and (is_recorded or is_awaited)
    return is_held == (is_own and not is_again)


@after("a stored batch")
@where("the range is retired", lambda block, _: block.state is not State.ACTIVE)
def a_retired_range_takes_no_record(block: Range, heard: Heard) -> bool:
    """[ROL-41] No batch succeeds in a range that is retired. (S14)"""
    return block.state is State.ACTIVE or not isinstance(heard.reply, Appended)


@everywhere
def a_record_lies_in_the_range_that_owns_its_key(position: Position, block: Range | None) -> bool:
    """[PRD-3] A record is acknowledged in a range that covers the position of its key. (S36)

    `block` is None if the control plane does not list the range.
    """
    return block is not None and block.key_start <= position < block.key_end


@where("more than one record was acknowledged", lambda acknowledged: len(acknowledged) > 1)
def no_offset_is_given_twice(acknowledged: Sequence[Record]) -> bool:
    """[PRD-27] A range's acknowledged records, even expired ones, have distinct offsets. (S7)"""
    offsets = [record.offset for record in acknowledged]
    return len(set(offsets)) == len(offsets)


@where("more than one batch was acknowledged", lambda batches: len(batches) > 1)
def no_two_acknowledged_batches_share_an_offset(
    batches: tuple[Acknowledged | Expired, ...],
) -> bool:
    """[PRD-27] The acknowledged batches of a range, even expired ones, never overlap. (S7)"""
    spans = sorted((batch.first, batch.last) for batch in batches)
    return all(last < next_first for (_, last), (next_first, _) in pairwise(spans))


@after("a failed batch")
@everywhere
def a_failed_batch_gives_no_offsets_back(before: Seen, after: Seen) -> bool:
    """[PRD-18] A failed batch leaves the frontend unchanged, as it may have been stored. (S9)"""
    return before == after


@after("a failed plan")
@everywhere
def a_plan_that_fails_changes_nothing(before: Seen, after: Seen) -> bool:
    """[PRD-17] A plan that returns an error leaves the frontend unchanged. (S11)"""
    return before == after


@after("a failed produce")
@everywhere
def a_produce_keeps_only_the_batches_that_were_stored(
    before: Seen, replicated: Heard | None, after: Seen
) -> bool:
    """[PRD-20] A produce keeps what its stored batches did, and undoes a failed one. (S11)

    `replicated` is the reply to this range's batch, or None if none was sent. The view is not
    compared, since the batch of another range may have brought a newer one.
    """
    match replicated:
        case Heard(reply=Appended(last)):
            return is_head(after, replicated) and after.next_offset > last and after.is_recovered
        case Heard(segment_id, reply=Sealed(end)) if segment_id in segments_named(before):
            # The refusal tells where the segment ends, and the frontend continues there (ROL-29).
            is_forgotten = segment_id not in segments_named(after)
            return is_forgotten and (after.counter, after.sequence) == (end, before.sequence)
        case _:
            return replace(after, listing=(), journal=()) == replace(before, listing=(), journal=())


def is_answer(heard: Heard) -> bool:
    """Whether the reply to a batch is a success (`Appended`)."""
    return isinstance(heard.reply, Appended)


def is_head(seen: Seen, heard: Heard) -> bool:
    """Whether an answer names the segment that the frontend caches."""
    return seen.head is not None and seen.head.id == heard.segment_id
