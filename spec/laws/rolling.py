"""The invariants of rolling, which closes a range's active segment so that the next can open.

A roll has three steps. A frontend notes that it *owes* the roll. It sends a *fence*, at which the
primary stops taking records and answers with its end. Then it records that end in the control
plane, which *seals* the segment. For example, a frontend has reserved offsets up to 9, but the
fence answers 7. The segment is sealed at 7, and the frontend's next offset goes back to 7.

- A `Listing` has the (id, segment) pairs that the control plane or a view lists, oldest first.
- A range's *head* is its active segment. The *edge* of a sealed segment is its end offset.
- `Seen` is one frontend's state for one range: the next offset (`counter`), the number of the next
  segment (`sequence`), the cached `head`, the pending roll (`owed`), the unanswered fence
  (`awaited`), and the `listing` in its *view*, which is its cached copy of the metadata.
- `Closing` is the answer to a fence. `Heard` is the reply to a batch, which a fenced copy refuses
  with `Sealed`. A *plan* reserves the offsets for a batch.

`@after` names the steps after which an invariant is checked; without it, the invariant is about
states. `@where` gives its precondition. A docstring begins with the id of the rule, and may end
with ids from `spec/properties.md`. `@tempting` marks a plausible claim that Malachi violates, which
is kept to show a known bug.
"""

from collections.abc import Iterable

from malachi_model.spec.premises import after, everywhere, tempting, where
from malachi_model.spec.replies import AlreadySealed, NoSuchSegment, Ok, Sealed
from malachi_model.spec.truth import (
    Asked,
    Closing,
    Copy,
    Heard,
    Listing,
    Seen,
    edge_of,
    edge_shown,
    entry_of,
    is_sealed_in,
    segments_named,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Fencing, Millis, Roll, SegmentId, State


@after("any change")
@where("the copy was closed before", lambda before, _: before.is_fenced)
def a_fenced_copy_never_changes(before: Copy, after: Copy) -> bool:
    """[ROL-1] A fenced copy keeps exactly its records and the answer to its first fence. (S3)"""
    return not before.is_fenced or before == after


@after("a closed log")
@everywhere
def a_fence_answers_where_the_log_ends(closing: Closing, after: Copy) -> bool:
    """[ROL-43] A fence closes the log, and answers the offset after its last record. (S3, S4)"""
    return after.is_fenced and closing.end == after.end


@after("a closed log")
@where("the log was closed before", lambda before, _: before is not None and before.is_fenced)
def a_fence_of_a_closed_log_answers_as_the_first(before: Copy | None, closing: Closing) -> bool:
    """[ROL-1] A repeated fence answers the same end and byte size as the first one. (S3)"""
    if before is None or before.answered is None:
        return True
    return before.answered == (closing.end, closing.byte_size)


@where(
    "the segment is listed as sealed",
    lambda listing, segment_id, _: is_sealed_in(listing, segment_id),
)
def a_sealed_length_is_what_closing_answered(
    listing: Listing, segment_id: SegmentId, stored: Iterable[Copy] | None
) -> bool:
    """[ROL-3] The edge of a sealed segment is the end of one of its fenced copies. (S4)"""
    segment = entry_of(listing, segment_id)
    if segment is None or segment.state is State.ACTIVE:
        return True
    return stored is not None and any(
        copy.is_fenced and copy.end == edge_of(segment) for copy in stored
    )


@after("a recorded seal")
@where(
    "the view has come to say sealed",
    lambda before, closing, after: (
        not calls_sealed(before, closing) and calls_sealed(after, closing)
    ),
)
def a_recorded_seal_sets_the_counter_to_the_edge(
    before: Seen, closing: Closing, after: Seen
) -> bool:
    """[ROL-6] Recording a seal sets the counter to the edge, even if that lowers it. (S9)"""
    segment = entry_of(after.listing, closing.segment_id)
    if segment is None or segment.state is State.ACTIVE or calls_sealed(before, closing):
        return True
    return after.counter == edge_of(segment)


@tempting
@after("a recorded seal")
@where(
    "a later segment is cached as active",
    lambda before, closing, _: before.head is not None and before.head.id > closing.segment_id,
)
def a_seal_behind_a_later_head_lowers_no_counter(
    before: Seen, closing: Closing, after: Seen
) -> bool:
    """[ROL-6] Sealing a segment older than the cached head never lowers the counter. (S9, S33)

    Tempting and false: a seal sets the counter to its own edge, even if later segments exist.
    """
    if before.head is None or before.head.id <= closing.segment_id:
        return True
    return after.next_offset >= before.next_offset


@after("a recorded seal")
@where(
    "somebody else came first, and the view does not say so",
    lambda recorded, closing, before, _: (
        is_sealed_in(recorded, closing.segment_id) and not calls_sealed(before, closing)
    ),
)
def a_conflict_takes_the_length_on_record(
    recorded: Listing, closing: Closing, before: Seen, after: Seen
) -> bool:
    """[ROL-8] A frontend whose seal comes second continues at the edge of the first seal. (S6)"""
    # `recorded` is the control plane's listing, which may have a seal that the view lacks.
    segment = entry_of(recorded, closing.segment_id)
    if segment is None or segment.state is State.ACTIVE or calls_sealed(before, closing):
        return True
    return after.counter == edge_of(segment) and not names(after, closing.segment_id)


@after("an unanswered seal")
@everywhere
def a_seal_without_an_answer_changes_nothing(before: Seen, after: Seen) -> bool:
    """[ROL-5] The head stays cached and the roll pending until the seal is known. (S12)"""
    return before == after


@after("an answered fence")
@where("the view does not say sealed", lambda before, closing, _: not calls_sealed(before, closing))
def an_answer_is_recorded_unless_the_view_says_sealed(
    before: Seen, closing: Closing, recorded: Listing | None
) -> bool:
    """[ROL-25] A fence's answer leads to a seal, unless the view already lists one. (S29)

    `recorded` is what the control plane lists afterwards, or None if it got no command.
    """
    if calls_sealed(before, closing):
        return True
    if recorded is None:
        return False
    segment = entry_of(recorded, closing.segment_id)
    return segment is None or segment.state is State.SEALED


@after("an answered fence")
@where("the view says sealed", lambda before, closing, _: calls_sealed(before, closing))
def an_answer_for_a_sealed_segment_only_clears(before: Seen, closing: Closing, after: Seen) -> bool:
    """[ROL-26] If the view lists the seal, a fence's answer moves no head or counter. (S29)

    It only clears the segment's pending roll and awaited fence.
    """
    return not calls_sealed(before, closing) or after == cleared(before, closing.segment_id)


@after("an answer")
@where(
    "a refusal names the active segment, or the segment of the pending roll",
    lambda before, heard, _: is_refusal(heard) and names(before, heard.segment_id),
)
def a_refusal_sets_the_counter_to_the_end_it_names(before: Seen, heard: Heard, after: Seen) -> bool:
    """[ROL-29] A `sealed` refusal drops the cached head and the pending roll of its segment. (S9)

    If it drops either, it sets the counter to the end that it names, unless a later head is cached.
    """
    match heard.reply:
        case Sealed(end_offset) if names(before, heard.segment_id):
            is_late = before.head is not None and before.head.id > heard.segment_id
            counter = before.counter if is_late else end_offset
            return after.counter == counter and not names(after, heard.segment_id)
        case _:
            return True


@after("an answer")
@where(
    "a refusal names neither the active segment nor the segment of the pending roll",
    lambda before, heard, _: is_refusal(heard) and not names(before, heard.segment_id),
)
def a_refusal_for_another_segment_changes_nothing(before: Seen, heard: Heard, after: Seen) -> bool:
    """[ROL-7] A `sealed` refusal counts only for the cached head or the pending roll. (S10)"""
    match heard.reply:
        case Sealed():
            return names(before, heard.segment_id) or before == after
        case _:
            return True


@after("an answer")
@where(
    "a refusal does not name the active segment, or does not name the segment of the pending roll",
    lambda before, heard, _: is_refusal(heard) and has_another(before, heard.segment_id),
)
def a_refusal_drops_only_what_it_names(before: Seen, heard: Heard, after: Seen) -> bool:
    """[ROL-30] A `sealed` refusal keeps a cached head or a pending roll of another segment. (S10)

    No scope has a refusal for the owed roll's segment while another head is cached: a frontend
    caches a segment until it is closed, and then asks for no roll of it. A test covers that case.
    """
    if not isinstance(heard.reply, Sealed):
        return True
    head, owed = before.head, before.owed
    is_head_kept = head is None or head.id == heard.segment_id or after.head == head
    is_roll_kept = owed is None or owed.segment_id == heard.segment_id or after.owed == owed
    return is_head_kept and is_roll_kept


@after("an answer")
@everywhere
def a_refusal_leaves_what_is_awaited(before: Seen, after: Seen) -> bool:
    """[ROL-20] The reply to a batch does not change which fence the frontend awaits. (S26)"""
    return after.awaited == before.awaited


@after("a sent fence", "a failed fence", "a passed window", "a settled fence", "a request to roll")
@everywhere
def a_step_without_a_cause_moves_no_counter(before: Seen, after: Seen) -> bool:
    """[ROL-44] Requesting a roll, or sending or giving up a fence, moves no counter. (S9)"""
    return before.counter == after.counter


@after("a refresh alone")
@where(
    "the view does not show a cached active segment as sealed",
    lambda before, after: before.head is None or edge_shown(after.listing, before.head.id) is None,
)
def a_refresh_moves_the_counter_only_behind_a_sealed_head(before: Seen, after: Seen) -> bool:
    """[ROL-44] A refresh moves the counter only if it shows where the cached head ended. (S9)"""
    is_caused = before.head is not None and edge_shown(after.listing, before.head.id) is not None
    return is_caused or before.counter == after.counter


@after("a sent fence")
@everywhere
def a_fence_is_sent_at_once_and_again_only_past_the_window(
    before: Seen, now: Millis, retry_after: Millis
) -> bool:
    """[ROL-17] Only a pending roll gets a fence, and another only after `retry_after`. (S25)"""
    return before.owed is not None and is_due(before.owed.fence_sent_at, now, retry_after)


@after("a sent fence")
@everywhere
def a_sent_fence_is_marked(after: Seen, now: Millis) -> bool:
    """[ROL-18] The roll and the awaited fence carry the time of the last send. (S25)"""
    roll = after.owed
    return (
        roll is not None
        and roll.fence_sent_at == now
        and after.awaited == Fencing(roll.segment_id, now)
    )


@where(
    "a roll is pending, or is considered necessary",
    lambda seen, due, *_: due or seen.owed is not None,
)
def an_owed_roll_is_due_again_past_its_window(
    seen: Seen, due: bool, now: Millis, retry_after: Millis
) -> bool:
    """[ROL-17] A pending roll's fence is due at once, and `retry_after` after a send. (S25, P7)"""
    return due == (seen.owed is not None and is_due(seen.owed.fence_sent_at, now, retry_after))


@where(
    "a fence was sent, or one is taken for awaited",
    lambda seen, is_awaited, *_: is_awaited or seen.awaited is not None,
)
def a_fence_is_awaited_only_inside_its_window(
    seen: Seen, is_awaited: bool, now: Millis, window: Millis
) -> bool:
    """[ROL-19] An unanswered fence is awaited exactly until its window has passed. (S26, P4)"""
    is_open = seen.awaited is not None and not is_due(seen.awaited.sent_at, now, window)
    return is_awaited == is_open


@after("a failed fence")
@everywhere
def a_failed_fence_stays_owed_and_is_awaited_no_longer(
    before: Seen, segment_id: SegmentId, after: Seen
) -> bool:
    """[ROL-22] A fence that fails is no longer awaited, but its roll stays pending. (S26)"""
    is_awaited = before.awaited is not None and before.awaited.segment_id == segment_id
    return after == (replace(before, awaited=None) if is_awaited else before)


@after("a plan")
@everywhere
def a_range_stays_writable_while_it_owes_a_roll(before: Seen, after: Seen) -> bool:
    """[ROL-12] A plan keeps the cached head or opens one, even if it fills the segment. (S28)"""
    return after.head is not None and (before.head is None or after.head.id == before.head.id)


@after("a plan", "a failed plan", "a request to roll")
@where("a roll was pending before", lambda before, _: before.owed is not None)
def an_owed_roll_is_kept(before: Seen, after: Seen) -> bool:
    """[ROL-13] A range has one pending roll at a time, and keeps the one it has. (S28)"""
    return before.owed is None or after.owed == before.owed


@after("a request to roll")
@everywhere
def a_requested_roll_is_owed(after: Seen) -> bool:
    """[ROL-15] A requested roll is pending, even if the segment was never cached. (S28)"""
    return after.owed is not None


@after("a request to roll")
@everywhere
def the_sequence_passes_a_rolled_segment(segment_id: SegmentId, after: Seen) -> bool:
    """[ROL-16] The next segment is not registered under the id that the roll closes. (S27)"""
    return after.sequence is not None and after.sequence > segment_id.seq


@tempting
@after("a recorded seal")
@where("the view says sealed", lambda closing, after: calls_sealed(after, closing))
def the_sequence_passes_a_sealed_segment(closing: Closing, after: Seen) -> bool:
    """[ROL-37] The next segment is not registered under the id that was just sealed. (S27)

    Tempting and false: `request_rolls` raises the sequence, and a seal for a split does not.
    """
    is_past = after.sequence is not None and after.sequence > closing.segment_id.seq
    return is_past or not calls_sealed(after, closing)


@after("a search for a head")
@where("an active segment with replicas is listed", lambda seen, _: bool(heads_in(seen.listing)))
def the_head_to_fence_is_the_listed_one(seen: Seen, roll: Roll | None) -> bool:
    """[ROL-23] A split or a merge fences the head in the view, whichever head is cached. (S13)"""
    heads = heads_in(seen.listing)
    return not heads or (roll is not None and roll.segment_id == heads[0])


@after("a recorded seal")
@where("a seal is sent", lambda _, __, asked, ___: len(asked.heard) == 1)
def a_seal_is_recorded_whole_or_not_at_all(
    before: Seen, closing: Closing, asked: Asked, after: Seen
) -> bool:
    """[ROL-5] A seal drops its segment's head and roll together. A refused one keeps both. (S12)

    The roll of a segment that the control plane no longer lists may be dropped (ROL-27).
    """
    match asked.heard:
        case [(_, Ok() | AlreadySealed())] if isinstance(asked.reply, Ok):
            return not names(after, closing.segment_id)
        case [(_, NoSuchSegment())]:
            return (after.head, after.counter) == (before.head, before.counter)
        case [_]:
            kept = before.head, before.owed, before.counter
            return (after.head, after.owed, after.counter) == kept
        case _:
            return True


@after("a recorded seal")
@everywhere
def a_recorded_seal_ends_the_wait_for_its_fence(
    before: Seen, closing: Closing, asked: Asked, after: Seen
) -> bool:
    """[ROL-20] A frontend awaits a fence until it has recorded that segment's seal. (S26)"""
    if not isinstance(asked.reply, Ok):
        return after.awaited == before.awaited
    return not asked.heard or after.awaited == cleared(before, closing.segment_id).awaited


def calls_sealed(seen: Seen, closing: Closing) -> bool:
    """Whether a frontend's view says that the segment is sealed."""
    return is_sealed_in(seen.listing, closing.segment_id)


def is_refusal(heard: Heard) -> bool:
    """Whether a batch is refused because its segment is closed."""
    return isinstance(heard.reply, Sealed)


def heads_in(listing: Listing) -> list[SegmentId]:
    """Return the ids of the active segments that have at least one replica."""
    return [
        segment_id
        for segment_id, segment in listing
        if segment.state is State.ACTIVE and segment.replica_set
    ]


def names(seen: Seen, segment_id: SegmentId) -> bool:
    """Whether a frontend writes to a segment or has a pending roll of it."""
    return segment_id in segments_named(seen)


def has_another(seen: Seen, segment_id: SegmentId) -> bool:
    """Whether a frontend writes to another segment, or has a pending roll of another one."""
    head, owed = seen.head, seen.owed
    return (head is not None and head.id != segment_id) or (
        owed is not None and owed.segment_id != segment_id
    )


def cleared(seen: Seen, segment_id: SegmentId) -> Seen:
    """Return a frontend's state without this segment's pending roll and awaited fence."""
    owed, awaited = seen.owed, seen.awaited
    return replace(
        seen,
        owed=None if owed and owed.segment_id == segment_id else owed,
        awaited=None if awaited and awaited.segment_id == segment_id else awaited,
    )


def is_due(sent_at: Millis | None, now: Millis, retry_after: Millis) -> bool:
    """Whether a fence was never sent, or was sent at least `retry_after` ago."""
    return sent_at is None or now - sent_at >= retry_after
