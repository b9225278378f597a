"""Defects in the storage brokers, and in the coordinators that fail over, heal and expire.

Each defect replaces the function `rule`, and gets it as its first argument. A rule named `may_...`
is a safety check, which a defect disables by returning True. A log's `latch` records its fence.
"""

from collections.abc import Callable, Collection, Iterable, Mapping

from malachi_model.checker.defects.controlplane import head_removed
from malachi_model.checker.defects.registering import change, defect
from malachi_model.checker.rules.rules import Appending
from malachi_model.reference import store
from malachi_model.reference.calling import Healing
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import Copy, FenceAnswer
from malachi_model.reference.store import Log
from malachi_model.spec.commands import Command, SealSegment, SetSegmentReplicas
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, ReadReply, Sealed
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Count,
    Millis,
    Offset,
    Record,
    SegmentId,
    State,
)

Stored = tuple[Log, Appended | Sealed]
Storing = Callable[[Log, tuple[Record, ...]], Stored]
Closed = tuple[Log, Offset, ByteSize]
Closing = Callable[[Log], Closed]
Answers = Mapping[SegmentId, Iterable[FenceAnswer]]
Plan = tuple[Command, ...]
Planning = Callable[..., Plan]
Asked = tuple[tuple[SegmentId, tuple[Broker, ...]], ...]
Failed = Collection[Copy]
NEVER_CHANGES = "a_fenced_copy_never_changes"
ANSWERED = "a_failover_seals_only_what_a_majority_answered"
AT_THE_HEAD = "an_acknowledged_record_is_at_the_head_of_its_set"
IN_PLACE = "an_acknowledged_record_stands_where_it_was_placed"
NAMED = "no_copy_goes_that_the_control_plane_names"


@defect("D65", rule="append", scope="read", steps=2, invariant="no_offset_is_given_twice")
def offset_given_twice(original: Storing, log: Log, records: tuple[Record, ...]) -> Stored:
    """[ROL-31] A store gives a record the same offset as the previous record."""
    longer, reply = original(log, records)
    if not log.records or not isinstance(reply, Appended):
        return longer, reply
    again = replace(longer.records[-1], offset=log.records[-1].offset)
    return replace(longer, records=(*log.records, again)), Appended(Offset(reply.last - 1))


@change(rule="append", scope="roll", invariant=NEVER_CHANGES)
def append_past_the_latch(_: object, log: Log, records: tuple[Record, ...]) -> Stored:
    """A store appends and acknowledges records although its log is fenced."""
    longer = store.append_past_latch(log, records)
    return longer, Appended(Offset(longer.end - 1))


@change(rule="append", scope="client-roll", invariant="a_producer_is_told_where_its_records_are")
@change(rule="append", scope="roll", invariant=IN_PLACE)
def append_elsewhere(original: Storing, log: Log, records: tuple[Record, ...]) -> Stored:
    """A store acknowledges a batch with an offset that is one too high."""
    stored, reply = original(log, records)
    return stored, Appended(Offset(reply.last + 1)) if isinstance(reply, Appended) else reply


@change(rule="append", scope="recover", invariant="no_two_acknowledged_batches_share_an_offset")
def answer_zero(original: Storing, log: Log, records: tuple[Record, ...]) -> Stored:
    """A store acknowledges every batch with offset 0."""
    stored, reply = original(log, records)
    return stored, Appended(Offset(0)) if isinstance(reply, Appended) else reply


@change(rule="append", scope="race", invariant=IN_PLACE)
def append_repeats(original: Storing, log: Log, records: tuple[Record, ...]) -> Stored:
    """A store appends its last record again instead of the records that it received."""
    if log.records and not log.fenced:
        records = tuple(replace(log.records[-1], offset=None) for _ in records)
    return original(log, records)


@change(rule="append", scope="race", invariant=NEVER_CHANGES)
def refusal_forgets_bytes(original: Storing, log: Log, records: tuple[Record, ...]) -> Stored:
    """A fenced store changes its recorded byte size when it refuses a batch."""
    stored, reply = original(log, records)
    if isinstance(reply, Sealed) and stored.latch is not None:
        stored = replace(stored, latch=replace(stored.latch, byte_size=ByteSize(7)))
    return stored, reply


@change(
    rule="append_with_quorum",
    scope="failover",
    invariant="no_two_acknowledged_records_share_an_offset",
)
def answer_the_base(
    original: Callable[..., Appending],
    copies: Map[Broker, Log],
    replica_set: tuple[Broker, ...],
    base: Offset,
    *given: object,
) -> Appending:
    """A primary acknowledges every batch with the segment's first offset."""
    stored, reply = original(copies, replica_set, base, *given)
    return stored, Appended(base) if isinstance(reply, Appended) else reply


@change(rule="fence", scope="roll", invariant="a_fence_answers_where_the_log_ends")
def fence_one_short(original: Closing, log: Log) -> Closed:
    """A store replies to a fence with an end that leaves out the last record."""
    closed, end, byte_size = original(log)
    return closed, Offset(max(log.start, end - 1)), byte_size


@change(rule="fence", scope="roll", invariant="a_fence_of_a_closed_log_answers_as_the_first")
def fence_forgets_bytes(original: Closing, log: Log) -> Closed:
    """A store that is already fenced answers another fence with a size of 0 bytes."""
    closed, end, byte_size = original(log)
    return closed, end, ByteSize(0) if log.fenced else byte_size


@change(rule="probe", scope="failover", invariant="a_probe_fences_nothing")
def probe_that_fences(_: object, log: Log | None) -> Closed | None:
    """A coordinator fences an active segment when it should only ask whether the active segment is
    fenced.
    """
    return None if log is None else store.fence(log)


@change(rule="cut", scope="failover", invariant="a_cut_copy_ends_at_the_edge")
def cut_and_leave_open(original: Callable[[Log, Offset], Log], log: Log, edge: Offset) -> Log:
    """A copy of a segment is left unfenced after it is truncated to the sealed end."""
    return replace(original(log, edge), latch=None)


@defect("D90", rule="come_back", scope="failover", steps=5, invariant=NEVER_CHANGES)
def latch_lost_at_restart(_: object, log: Log) -> Log:
    """[ROL-34] A restarted broker keeps its records, but forgets that its log is fenced."""
    return replace(log, latch=None)


@defect(
    "D95", rule="serve", scope="served", steps=8, invariant="a_delivered_record_lies_below_the_edge"
)
def minority_is_served(
    original: Callable[..., ReadReply],
    held: Map[Broker, Log],
    replica_set: tuple[Broker, ...],
    *given: object,
) -> ReadReply:
    """[RDG-37] A primary that should serve only what a majority holds counts too few replicas."""
    # `original` serves what a majority of the given replicas holds: here, of one in place of three.
    return original(held, replica_set[: len(replica_set) // 2], *given)


@defect(
    "D135", rule="may_fence", scope="doubts", steps=2, invariant="a_failover_fences_no_minority"
)
def minority_fenced(*_: object) -> bool:
    """[HEA-25] A failover sends its fences even if it cannot reach a majority of the replicas."""
    return True


def failover_commands(
    metadata: Metadata,
    answers: Answers,
    now: Millis,
    failed: Failed,
    fewest: int,
    pick: Callable[[Iterable[Offset]], Offset] = max,
) -> Plan:
    """Return the commands of a failover, which seal each segment and choose its new primary.

    A segment needs at least `fewest` answers to its fences. `pick` chooses the end among them.
    """
    plan: list[Command] = []
    for segment_id, listed in answers.items():
        segment = metadata.segments[segment_id]
        heard = [each for each in listed if (segment_id, each.broker) not in failed]
        if len(heard) < fewest or segment.state is State.SEALED:
            continue
        end = pick([each.end_offset for each in heard])
        holder = next(each for each in heard if each.end_offset == end)
        rest = tuple(each for each in segment.replica_set if each != holder.broker)
        length = Count(end - segment.start_offset)
        plan.append(SealSegment(segment_id, length, holder.byte_size, now))
        plan.append(SetSegmentReplicas(segment_id, (holder.broker, *rest)))
    return tuple(plan)


@defect("D91", rule="failover_plan", scope="failover", steps=5, invariant=ANSWERED)
def seal_below_a_majority(
    _: object, metadata: Metadata, _live: object, answers: Answers, now: Millis, failed: Failed
) -> Plan:
    """[HEA-9] A failover seals a segment after one replica's answer, without a majority."""
    return failover_commands(metadata, answers, now, failed, fewest=1)


def candidates_with_failed_copies(
    original: Callable[..., Asked], metadata: Metadata, live: Collection[Broker], failed: Failed
) -> Asked:
    """[HEA-8] Choose all live replicas for a failover's fences, even those with failed copies."""
    candidates = original(metadata, live, failed)
    sets = {each: metadata.segments[each].replica_set for each, _ in candidates}
    return tuple((each, tuple(one for one in found if one in live)) for each, found in sets.items())


@defect(
    "D92",
    rule="failover_plan",
    scope="doubts",
    steps=5,
    invariant=ANSWERED,
    failover_candidates=candidates_with_failed_copies,
)
def failed_copy_counts(
    _: object, metadata: Metadata, _live: object, answers: Answers, now: Millis, _failed: object
) -> Plan:
    """[HEA-12] A failover also fences a copy that is reported as failed, and counts its answer."""
    return failover_commands(metadata, answers, now, (), fewest=2)


@defect(
    "D93",
    rule="failover_plan",
    scope="doubts",
    steps=6,
    invariant="a_failover_seals_at_the_highest_end",
)
def seal_at_the_lowest_end(
    original: Planning,
    metadata: Metadata,
    live: object,
    answers: Answers,
    now: Millis,
    failed: Failed,
) -> Plan:
    """[HEA-10] A failover seals at the lowest end that the replicas answer, not the highest."""
    if not original(metadata, live, answers, now, failed):
        return ()
    return failover_commands(metadata, answers, now, failed, fewest=2, pick=min)


@defect(
    "D99",
    rule="failover_plan",
    scope="failover",
    steps=6,
    invariant="a_failover_puts_the_holder_first",
)
def dead_primary_stays_first(original: Planning, *given: object) -> Plan:
    """[HEA-11] A failover seals a segment, but keeps the dead broker as its primary."""
    return tuple(command for command in original(*given) if isinstance(command, SealSegment))


@change(rule="failover_plan", scope="doubts", invariant=AT_THE_HEAD)
def last_one_first(original: Planning, *given: object) -> Plan:
    """A failover records the new list of replicas in reverse order."""
    return tuple(
        replace(each, replica_set=each.replica_set[::-1])
        if isinstance(each, SetSegmentReplicas)
        else each
        for each in original(*given)
    )


@change(
    rule="orphaned_fence_plan", scope="split-again", invariant="a_closed_head_is_recorded_at_last"
)
def orphans_ignored(*_: object) -> Plan:
    """A coordinator never seals an active segment that was left fenced."""
    return ()


@change(
    rule="orphaned_fence_plan",
    scope="failover",
    invariant="an_orphaned_fence_is_sealed_where_it_ends",
)
def orphan_sealed_too_high(original: Planning, *given: object) -> Plan:
    """A coordinator seals an active segment that was left fenced one offset past its real end."""
    return tuple(
        replace(each, length=Count(each.length + 1)) if isinstance(each, SealSegment) else each
        for each in original(*given)
    )


@defect("D08", rule="may_clear_old_copy", scope="healing", steps=11, invariant=NAMED)
def heal_reply_discarded(*_: object) -> bool:
    """[HEA-7] A heal deletes the old copy although the command with the new replicas was lost."""
    return True


@defect(
    "D97",
    rule="may_name",
    scope="healing",
    steps=8,
    invariant="a_new_replica_is_named_only_once_it_is_copied",
)
def healed_before_copied(*_: object) -> bool:
    """[HEA-17] A heal records a new replica before that replica has copied the segment."""
    return True


@defect("D136", rule="healed_set", scope="healing", steps=10, invariant=AT_THE_HEAD)
def short_copy_leads(_: object, healed: Healing) -> tuple[Broker, ...]:
    """A heal keeps the order of the replicas, so an incomplete copy may become the primary."""
    # The surviving replicas in their old order, then the new one. The first is the primary.
    return (*(each for each in healed.replica_set if each != healed.dead), healed.spare)


@defect(
    "D94",
    rule="retention_expired",
    scope="retention",
    steps=4,
    invariant="only_sealed_segments_are_removed",
    command=head_removed,
)
def active_segment_expires(_: object, metadata: Metadata, *_given: object) -> tuple[SegmentId, ...]:
    """[HEA-21] Retention also removes active segments, and the control plane allows it."""
    # Every listed segment counts as expired. `head_removed`, above, lets the removal succeed.
    return tuple(sorted(metadata.segments))


@defect("D98", rule="may_remove_copies", scope="retention", steps=7, invariant=NAMED)
def copies_before_listing(*_: object) -> bool:
    """[HEA-23] An expired segment's copies are deleted while the control plane still lists it."""
    return True


@defect(
    "D118",
    rule="may_expire",
    scope="expire-remembered",
    steps=7,
    invariant="an_expired_id_is_not_given_again",
)
def newest_expires(*_: object) -> bool:
    """[HEA-20] Retention removes a range's last segment, so the range's end is forgotten."""
    return True


@change(
    rule="retention_expired", scope="client-limits", invariant="no_record_expires_before_its_time"
)
def retention_runs_ahead(
    original: Callable[..., tuple[SegmentId, ...]], metadata: Metadata, policy: object, now: Millis
) -> tuple[SegmentId, ...]:
    """Retention uses a clock that runs ahead, so segments expire too early."""
    return original(metadata, policy, now + 3)


@change(
    rule="failover_candidates",
    scope="client-even",
    invariant="no_segment_is_closed_without_a_cause",
)
def dead_follower_fails_over(
    original: Callable[..., Asked], metadata: Metadata, live: Collection[Broker], failed: Failed
) -> Asked:
    """A segment fails over when any of its replicas is down, not only its primary."""
    down = {
        (segment_id, broker)
        for segment_id, segment in metadata.segments.items()
        for broker in segment.replica_set
        if broker not in live
    }
    # One failed copy is enough for a failover, so pass each stopped broker's copy as failed.
    return original(metadata, live, {*failed, *down})
