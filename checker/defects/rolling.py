"""Defects in how a frontend closes a segment: in rolls, fences and seals.

A frontend keeps, by range, its cached active segment (`heads`), its offset counter (`offsets`), its
pending roll (`rolling`) and the fence that it awaits (`fencing`). A defect gets the correct `rule`
as its first argument, and `steps` is the length of its shortest counterexample.
"""

from collections.abc import Callable, Iterable

from malachi_model.checker.defects.controlplane import registers_anywhere
from malachi_model.checker.defects.registering import change, defect
from malachi_model.checker.invariants.projection import listing_in
from malachi_model.reference import rolling
from malachi_model.reference.frontend import CommandFun, Frontend, without
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import AlreadySealed, CommandReply, Ok, Refusal
from malachi_model.spec.truth import is_sealed_in
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    ByteSize,
    Millis,
    Offset,
    RangeId,
    Roll,
    Segment,
    SegmentId,
)

Recorded = tuple[Frontend, Ok | Refusal]
Recording = Callable[..., Recorded]
Fenced = tuple[Frontend, tuple[Roll, ...]]
Sending = Callable[..., Fenced]
Moving = Callable[..., Frontend]
Listed = Iterable[tuple[SegmentId, Segment]]
Awaiting = Callable[..., bool]
ANSWERED = "an_answer_is_recorded_unless_the_view_says_sealed"
RESENT = "an_owed_roll_is_due_again_past_its_window"
TILE = "the_segments_of_a_range_tile_its_offsets"


def counter_of(front: Frontend, range_id: RangeId) -> Offset:
    """Return the frontend's offset counter for a range: the offset that it expects next."""
    return front.offsets.get(range_id, Offset(0))


def with_counter(front: Frontend, range_id: RangeId, counter: Offset) -> Frontend:
    """Return a copy of the frontend whose offset counter for a range is `counter`."""
    return replace(front, offsets=front.offsets.set(range_id, counter))


@defect(
    "D01",
    rule="active_roll",
    scope="split",
    steps=4,
    invariant="the_head_to_fence_is_the_listed_one",
)
def split_fences_cache(_: object, front: Frontend, range_id: RangeId) -> Roll | None:
    """[ROL-23] A split looks for the active segment to fence in the frontend's cache, not in its
    view.
    """
    head = front.heads.get(range_id)
    if head is None or not head.replica_set:
        return None
    return Roll(range_id, head.id, head.replica_set[0], head.start_offset)


@defect(
    "D02",
    rule="end_without_fence",
    scope="roll",
    steps=3,
    invariant="a_sealed_length_is_what_closing_answered",
)
def roll_without_fence(_: object, front: Frontend, roll: Roll) -> tuple[Offset, ByteSize]:
    """[ROL-36] A pending roll is sealed at the frontend's counter, and no fence is sent."""
    # The correct rule returns None, so a fence is sent. An end and a size stand in for its answer.
    head = front.heads.get(roll.range_id)
    return counter_of(front, roll.range_id), ByteSize(0) if head is None else head.bytes


@change(rule="record_fence", scope="roll", invariant="acknowledged_records_lie_below_the_edge")
@defect(
    "D03",
    rule="record_fence",
    scope="roll",
    steps=4,
    invariant="a_sealed_length_is_what_closing_answered",
)
def length_from_counter(
    original: Recording, front: Frontend, roll: Roll, _end: Offset, *given: object
) -> Recorded:
    """[ROL-3] A seal records the frontend's offset counter instead of the fence's answer."""
    return original(front, roll, counter_of(front, roll.range_id), *given)


@change(rule="record_fence", scope="race", invariant="a_sealed_length_is_what_closing_answered")
def length_one_more(
    original: Recording, front: Frontend, roll: Roll, end: Offset, *given: object
) -> Recorded:
    """A seal records an end that is one offset higher than the fence answered."""
    return original(front, roll, Offset(end + 1), *given)


@defect(
    "D75", rule="record_seal", scope="read", steps=5, invariant="a_consumer_stands_within_the_log"
)
def sealed_below_the_reader(
    original: Recording, front: Frontend, roll: Roll, end: Offset, *given: object
) -> Recorded:
    """[ROL-3] A seal leaves out the segment's last record, which a consumer has already read."""
    return original(front, roll, Offset(max(roll.start_offset, end - 1)), *given)


@defect(
    "D09",
    rule="record_fence",
    scope="roll",
    steps=4,
    invariant="a_recorded_seal_sets_the_counter_to_the_edge",
)
def seal_keeps_max(original: Recording, front: Frontend, roll: Roll, *given: object) -> Recorded:
    """[ROL-6] A seal only raises the offset counter, instead of setting it to the sealed end."""
    recorded, reply = original(front, roll, *given)
    return with_higher_counter(front, recorded, roll.range_id), reply


@change(rule="record_fence", scope="roll", invariant=TILE, command=registers_anywhere)
@change(
    rule="record_fence",
    scope="retention",
    invariant="a_new_segment_begins_where_the_sealed_ones_end",
    command=registers_anywhere,
)
def seal_keeps_max_and_nobody_refuses(
    original: Recording, front: Frontend, roll: Roll, *given: object
) -> Recorded:
    """A seal never lowers the offset counter, and the control plane accepts any start offset."""
    # The control plane's half of this defect is `command=registers_anywhere`, above.
    return seal_keeps_max(original, front, roll, *given)


@defect(
    "D10",
    rule="forget_sealed",
    scope="roll",
    steps=5,
    invariant="a_refusal_sets_the_counter_to_the_end_it_names",
)
def refusal_keeps_max(
    original: Moving, front: Frontend, range_id: RangeId, *given: object
) -> Frontend:
    """[ROL-29] When a fenced segment refuses a batch, the offset counter is never lowered."""
    return with_higher_counter(front, original(front, range_id, *given), range_id)


def with_higher_counter(before: Frontend, after: Frontend, range_id: RangeId) -> Frontend:
    """Return `after`, but with the range's offset counter from `before` if that is higher."""
    if range_id not in after.offsets:
        return after
    highest = max(counter_of(before, range_id), counter_of(after, range_id))
    return with_counter(after, range_id, highest)


@defect(
    "D11",
    rule="record_fence",
    scope="roll",
    steps=6,
    invariant="a_conflict_takes_the_length_on_record",
)
def conflict_is_error(
    original: Recording,
    front: Frontend,
    roll: Roll,
    end: Offset,
    size: ByteSize,
    now: Millis,
    tell: CommandFun,
) -> Recorded:
    """[ROL-8] If a segment is already sealed, the frontend fails instead of adopting its length."""
    conflicts: list[AlreadySealed] = []

    def tell_and_record(view: View, command: Command) -> tuple[View, CommandReply]:
        brought, reply = tell(view, command)
        conflicts.extend([reply] if isinstance(reply, AlreadySealed) else [])
        return brought, reply

    recorded: Recorded = original(front, roll, end, size, now, tell_and_record)
    return (front, conflicts[0]) if conflicts else recorded


@defect(
    "D13",
    rule="record_fence",
    scope="faults",
    steps=4,
    invariant="a_seal_without_an_answer_changes_nothing",
)
def seal_half_done(original: Recording, front: Frontend, roll: Roll, *given: object) -> Recorded:
    """[ROL-5] A frontend drops its cached active segment and pending roll although the seal got no
    reply.
    """
    recorded, reply = original(front, roll, *given)
    if isinstance(reply, Ok):
        return recorded, reply
    return rolling.evict_head(rolling.drop_roll(recorded, roll), roll.range_id), reply


@defect("D14", rule="record_fence", scope="roll", steps=6, invariant=ANSWERED)
def answer_needs_owed_roll(
    original: Recording, front: Frontend, roll: Roll, *given: object
) -> Recorded:
    """[ROL-25, ROL-46] A fence's answer is ignored if a refused batch has cleared the roll."""
    if roll.range_id not in front.rolling:
        return rolling.forget_fence(front, roll), Ok()
    return original(front, roll, *given)


@defect("D15", rule="record_fence", scope="age", steps=5, invariant=ANSWERED)
def answer_needs_view(original: Recording, front: Frontend, roll: Roll, *given: object) -> Recorded:
    """[ROL-27] A fence's answer is ignored if the segment is not in the frontend's view."""
    if roll.segment_id not in metadata_of(front.view, roll.range_id.topic).segments:
        return rolling.drop_roll(front, roll), Ok()
    return original(front, roll, *given)


@defect(
    "D160",
    rule="record_fence",
    scope="client-gone",
    steps=21,
    invariant="no_record_outlives_its_retention",
)
def roll_of_an_expired_segment_stays(
    original: Recording, front: Frontend, roll: Roll, *given: object
) -> Recorded:
    """[ROL-28] A roll stays pending after its seal is answered with `no_such_segment`."""
    if is_sealed_in(listing_in(front.view, roll.range_id), roll.segment_id):
        return original(front, roll, *given)
    # This skips `record_fence`, and so also its handling of `no_such_segment`.
    return late_answer_seals(original, front, roll, *given)


@defect(
    "D16",
    rule="record_fence",
    scope="roll",
    steps=11,
    invariant="an_answer_for_a_sealed_segment_only_clears",
)
def late_answer_seals(_: object, *given: object) -> Recorded:
    """[ROL-26] A late answer to a fence seals a segment that the view already lists as sealed."""
    # `record_fence` looks at the view first. `record_seal` always sends the seal.
    return rolling.record_seal(*given)  # type: ignore[arg-type] # as record_fence is called


@defect(
    "D21",
    rule="forget_sealed",
    scope="batches",
    steps=7,
    invariant="a_refusal_for_another_segment_changes_nothing",
)
def refusal_unguarded(
    original: Moving, front: Frontend, range_id: RangeId, segment_id: SegmentId, end: Offset
) -> Frontend:
    """[ROL-7] A frontend drops its active segment even when another segment refuses a batch."""
    seated = original(front, range_id, segment_id, end)
    return with_counter(rolling.evict_head(seated, range_id), range_id, end)


@change(
    rule="forget_sealed", scope="race", invariant="a_refusal_for_another_segment_changes_nothing"
)
def stale_refusal_counts(
    original: Moving, front: Frontend, range_id: RangeId, segment_id: SegmentId, end: Offset
) -> Frontend:
    """A frontend raises its offset counter when an older segment refuses a batch."""
    # `original` returns the very same frontend if it ignores the refusal as outdated.
    seated: Frontend = original(front, range_id, segment_id, end)
    if seated is not front:
        return seated
    return with_counter(front, range_id, max(end, Offset(counter_of(front, range_id) + 1)))


@change(rule="forget_sealed", scope="race", invariant="a_refusal_drops_only_what_it_names")
def forget_every_roll(original: Moving, front: Frontend, *given: object) -> Frontend:
    """When a segment refuses a batch, the frontend drops the pending rolls of all segments."""
    seated: Frontend = original(front, *given)
    return seated if seated is front else replace(seated, rolling=Map())


@defect(
    "D132",
    rule="forget_sealed",
    scope="roll",
    steps=5,
    invariant="a_refusal_leaves_what_is_awaited",
)
def refusal_ends_the_wait(
    original: Moving, front: Frontend, range_id: RangeId, *given: object
) -> Frontend:
    """[ROL-20] When a segment refuses a batch, the frontend stops waiting for its own fence."""
    seated = original(front, range_id, *given)
    return replace(seated, fencing=without(seated.fencing, range_id))


@defect(
    "D133", rule="forget_sealed", scope="roll", steps=9, invariant="a_seal_leaves_a_recovery_due"
)
def refusal_ends_a_recovery(
    original: Moving, front: Frontend, range_id: RangeId, *given: object
) -> Frontend:
    """[RFR-27] When a segment refuses a batch, the frontend treats the range's end as known."""
    seated = original(front, range_id, *given)
    return replace(seated, unrecovered=seated.unrecovered - {range_id})


@defect(
    "D145",
    rule="forget_sealed",
    scope="roll",
    steps=5,
    invariant="a_refusal_sets_the_counter_to_the_end_it_names",
)
def refusal_not_told(_: object, front: Frontend, *_given: object) -> Frontend:
    """[PRD-34] A fenced segment's refusal of a batch reaches the client, but not the frontend."""
    # `forget_sealed` would drop the cached segment and set the counter to the fenced end.
    return front


@defect("D25", rule="request_rolls", scope="age", steps=2, invariant="a_requested_roll_is_owed")
def age_roll_from_cache(original: Moving, front: Frontend, segments: Listed) -> Frontend:
    """[ROL-15] A roll by age is ignored unless the frontend caches the segment as its active
    segment.
    """
    cached = {head.id for head in front.heads.values()}
    return original(front, tuple(each for each in segments if each[0] in cached))


@change(rule="request_rolls", scope="age", invariant="a_requested_roll_is_owed")
def request_owes_nothing(original: Moving, front: Frontend, segments: Listed) -> Frontend:
    """A requested roll of an uncached segment only raises the next segment number."""
    listed = tuple(segments)
    passed = original(front, listed).sequences
    return replace(age_roll_from_cache(original, front, listed), sequences=passed)


@defect(
    "D26",
    rule="request_rolls",
    scope="age",
    steps=2,
    invariant="the_sequence_passes_a_rolled_segment",
)
def age_roll_keeps_seq(original: Moving, front: Frontend, segments: Listed) -> Frontend:
    """[ROL-16] A roll by age does not raise the next segment number past the rolled segment."""
    return replace(original(front, segments), sequences=front.sequences)


@defect("D27", rule="request_rolls", scope="age", steps=4, invariant="an_owed_roll_is_kept")
def roll_replaced(original: Moving, front: Frontend, segments: Listed) -> Frontend:
    """[ROL-13] A second request replaces a pending roll, and loses the time its fence was sent."""
    listed = tuple(segments)
    for segment_id, _ in listed:
        front = replace(front, rolling=without(front.rolling, segment_id.range_id))
    return original(front, listed)


@change(rule="request_rolls", scope="race", invariant="a_step_without_a_cause_moves_no_counter")
def requests_move_the_counter(original: Moving, front: Frontend, segments: Listed) -> Frontend:
    """A request for a roll sets the offset counter to the start of the segment."""
    listed = tuple(segments)
    owing = original(front, listed)
    moved = {segment.range_id: segment.start_offset for _, segment in listed}
    return replace(owing, offsets=owing.offsets.update(moved))


@defect("D43", rule="fences_to_send", scope="roll", steps=2, invariant="a_sent_fence_is_marked")
def fence_per_produce(original: Sending, front: Frontend, *given: object) -> Fenced:
    """[ROL-18] A frontend does not record that it has sent a fence."""
    # `original` returns the frontend with the fences marked as sent, and the rolls to fence.
    return front, original(front, *given)[1]


@defect("D144", rule="fences_to_send", scope="age", steps=2, invariant=RESENT)
def fence_needs_a_produce(original: Sending, front: Frontend, *given: object) -> Fenced:
    """[ROL-47] A frontend sends fences only for ranges that it writes to itself."""
    unwritten = {each: roll for each, roll in front.rolling.items() if each not in front.heads}
    return send_fences_except(original, front, unwritten, *given)


@defect("D44", rule="fences_to_send", scope="roll", steps=4, invariant=RESENT)
def fence_never_resent(original: Sending, front: Frontend, *given: object) -> Fenced:
    """[ROL-17, ROL-38] A frontend never resends a fence, even if no reply comes."""
    sent = {each: roll for each, roll in front.rolling.items() if roll.fence_sent_at is not None}
    return send_fences_except(original, front, sent, *given)


def send_fences_except(
    original: Sending, front: Frontend, rolls: dict[RangeId, Roll], *given: object
) -> Fenced:
    """Call `original` to send the fences of all pending rolls except those in `rolls`."""
    others = Map((each, roll) for each, roll in front.rolling.items() if each not in rolls)
    marked, sent = original(replace(front, rolling=others), *given)
    return replace(marked, rolling=marked.rolling.update(rolls)), sent


@change(
    rule="fences_to_send",
    scope="roll",
    invariant="a_fence_is_sent_at_once_and_again_only_past_the_window",
)
def fence_always(original: Sending, front: Frontend, now: Millis, _window: Millis) -> Fenced:
    """A frontend resends a fence at every opportunity, without waiting for the timeout."""
    return original(front, now, Millis(0))


@change(rule="fences_to_send", scope="roll", invariant="a_step_without_a_cause_moves_no_counter")
def fences_move_the_counter(original: Sending, front: Frontend, *given: object) -> Fenced:
    """Sending a fence resets the offset counter to the start of the fenced segment."""
    marked, rolls = original(front, *given)
    moved = marked.offsets.update({roll.range_id: roll.start_offset for roll in rolls})
    return replace(marked, offsets=moved), rolls


@defect(
    "D45",
    rule="is_awaiting_fence",
    scope="roll",
    steps=4,
    invariant="a_fence_is_awaited_only_inside_its_window",
)
def wait_unbounded(
    original: Awaiting, front: Frontend, range_id: RangeId, head: SegmentId, now: Millis, _: Millis
) -> bool:
    """[ROL-19, ROL-42] A frontend waits for a fence's answer without any timeout."""
    # The last argument is the timeout.
    return original(front, range_id, head, now, Millis(2**40))


@defect(
    "D46",
    rule="forget_fence",
    scope="faults",
    steps=3,
    invariant="a_failed_fence_stays_owed_and_is_awaited_no_longer",
)
def failed_fence_still_awaited(_: object, front: Frontend, _roll: Roll) -> Frontend:
    """[ROL-22, ROL-46] A frontend keeps waiting for the answer to a fence that has failed."""
    return front


@change(
    rule="forget_fence",
    scope="faults",
    invariant="a_failed_fence_stays_owed_and_is_awaited_no_longer",
)
def roll_forgotten_with_its_fence(_: object, front: Frontend, roll: Roll) -> Frontend:
    """[ROL-22] A frontend drops a pending roll when its fence fails."""
    return rolling.drop_roll(front, roll)


@defect("D139", rule="is_let_go", scope="holding", steps=8, invariant="no_batch_is_held_for_ever")
def held_for_ever(_: object, _is_waiting: bool, _is_recorded: bool) -> bool:
    """A caller holds a refused batch until the fence's answer comes, without any timeout."""
    # `is_let_go` decides whether to stop waiting, and fail the batch.
    return False


@change(rule="record_fence", scope="recovery", invariant="a_seal_is_recorded_whole_or_not_at_all")
def sealed_roll_still_owed(original: Recording, front: Frontend, *given: object) -> Recorded:
    """[ROL-5] A frontend records a seal, but keeps the segment's pending roll."""
    recorded, reply = original(front, *given)
    is_new = recorded.view != front.view
    return (replace(recorded, rolling=front.rolling) if is_new else recorded), reply


@change(
    rule="record_fence", scope="recovery", invariant="a_recorded_seal_ends_the_wait_for_its_fence"
)
def recorded_fence_still_awaited(original: Recording, front: Frontend, *given: object) -> Recorded:
    """[ROL-20] A frontend records a seal, but keeps waiting for the answer to its fence."""
    recorded, reply = original(front, *given)
    return replace(recorded, fencing=front.fencing), reply
