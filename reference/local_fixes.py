"""The small fixes that `malachi-model findings` advises, as changes of today's rules.

A *local fix* has the name of its bug, such as `low-horizon`. `LOCAL_FIXES` lists them at the end.
Like a repair, each function here takes the rule that it replaces, and then that rule's arguments.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Protocol, TypeVar

from malachi_model.reference import producing, ranges, repairs, vnodes
from malachi_model.reference.calling import Ends, PendingRead
from malachi_model.reference.controlplane import Metadata, active_segment, sealed_edge, segments_of
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.releases.v0_30_0.coordinator import compare_the_old_set
from malachi_model.reference.repair_table import PRODUCES, REPAIRS, Changes
from malachi_model.reference.today import ancestors_of
from malachi_model.reference.today_table import CODE_BUGS
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import (
    Command,
    RegisterSegment,
    ReplaceSegmentReplicas,
    SealSegment,
    SetSegmentReplicas,
)
from malachi_model.spec.replies import (
    AlreadySealed,
    CommandReply,
    Failed,
    MetadataUnavailable,
    Refusal,
)
from malachi_model.spec.truth import Listing, edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    Millis,
    Offset,
    RangeId,
    Record,
    Roll,
    Segment,
    SegmentId,
    State,
    TopicName,
)

_Bringing = Callable[[View, View, Command, CommandReply], View]
_Moving = Callable[..., Frontend]
_Called = tuple[Frontend, Any]
_Reply = TypeVar("_Reply")


class Recovery(Protocol):
    """The rules with which a frontend recovers its ranges."""

    @property
    def last_segments(self) -> Callable[[Metadata], Listing]:
        """The rule that chooses the segments whose ends a recovery needs."""
        raise NotImplementedError

    def recover(self, front: Frontend, ends: Ends) -> Frontend:
        """Set each range's state from the end of its last segment."""
        raise NotImplementedError


# Retention


def expire_all_but_the_last(
    expired: Callable[..., tuple[SegmentId, ...]], metadata: Metadata, *given: object
) -> tuple[SegmentId, ...]:
    """Return the expired segments, except the last segment of each active range."""
    return tuple(each for each in expired(metadata, *given) if not _is_kept(metadata, each))


def delete_unless_last(
    delete: Callable[..., _Called], front: Frontend, segment_id: SegmentId, tell: CommandFun
) -> _Called:
    """Send no deletion that retention would not plan. The act `drops` skips the planning."""
    if _is_kept(ranges.metadata(front), segment_id):
        return front, Failed("kept")
    return delete(front, segment_id, tell)


def _is_kept(metadata: Metadata, segment_id: SegmentId) -> bool:
    block = metadata.ranges.get(segment_id.range_id)
    if block is not None and block.state is not State.ACTIVE:
        return False
    return all(listed <= segment_id for listed, _ in segments_of(metadata, segment_id.range_id))


# What a command leaves in its sender's view


def skip_refused_registration(
    bring: _Bringing, newest: View, held: View, request: Command, reply: CommandReply
) -> View:
    """Keep the view if a registration is refused. A refused seal still reaches the view."""
    if isinstance(request, RegisterSegment) and isinstance(reply, Refusal):
        return held
    return bring(newest, held, request, reply)


def reread_if_replies_differ(
    bring: _Bringing, newest: View, held: View, request: Command, reply: CommandReply
) -> View:
    """Read the command's vnode again, if the view would have given another reply than the log."""
    topic = vnodes.topic_of(request)
    if topic is None or vnodes.command(held, request, Millis(0))[1] == reply:
        return bring(newest, held, request, reply)
    for name in sorted({topic, *metadata_of(newest, topic).topics}):
        held = repairs.with_topic(held, newest, name)
    return held


def apply_winning_seal(
    bring: _Bringing, newest: View, held: View, request: Command, reply: CommandReply
) -> View:
    """Apply a seal that has lost with the length of the one that has won."""
    if isinstance(request, SealSegment) and isinstance(reply, AlreadySealed):
        request = replace(request, length=reply.existing)
    return bring(newest, held, request, reply)


def replay_since_the_read(
    original: _Moving, front: Frontend, begun: PendingRead, *given: object
) -> Frontend:
    """[RFR-8] At a refresh, replay only the commands that succeeded since its read began."""
    return original(replace(front, journal=begun.since), begun, *given)


# Produces


def open_at_sealed_end(
    produce: Callable[..., _Reply],
    front: Frontend,
    topic: TopicName,
    records: tuple[Record, ...],
    *given: object,
) -> _Reply:
    """Set the counter to the last sealed end, in each range where a produce opens a segment.

    Unlike the repair `open-at-edge`, it leaves cached heads and segment numbers alone.
    """
    metadata = metadata_of(front.view, topic)
    groups = producing.route(front, topic, records)
    for range_id, _ in () if isinstance(groups, Refusal) else groups:
        edge = sealed_edge(metadata, range_id)
        has_head = range_id in front.heads or active_segment(metadata, range_id)
        if edge is not None and not has_head:
            front = replace(front, offsets=front.offsets.set(range_id, edge))
    return produce(front, topic, records, *given)


def place_on_two_domains(
    produce: Callable[..., _Called], front: Frontend, *given: object
) -> _Called:
    """Produce with a hard minimum of two failure domains, if there are to be several replicas."""
    options = front.options
    if options.replication_factor == 1:
        return produce(front, *given)
    strict = replace(options, min_domains=max(2, options.min_domains or 0), placement_policy="hard")
    after, reply = produce(replace(front, options=strict), *given)
    return replace(after, options=options), reply


def seated_behind_no_later_head(
    original: Callable[..., _Called], front: Frontend, roll: Roll, *given: object
) -> _Called:
    """[ROL-6] Record a seal, but keep the offset counter if a later segment is cached as head."""
    after, reply = original(front, roll, *given)
    head = front.heads.get(roll.range_id)
    if head is None or head.id <= roll.segment_id:
        return after, reply
    return replace(after, offsets=front.offsets), reply


# Recovery and reads


def wait_for_silent_replicas(
    durable_mark: Callable[..., Offset | None], segment: Segment, answers: Mapping[Broker, Offset]
) -> Offset | None:
    """Set no horizon below the highest reported end while a replica is silent."""
    mark = durable_mark(segment, answers)
    is_one_silent = len(answers) < len(segment.replica_set)
    if mark is not None and is_one_silent and mark < max(answers.values()):
        return None
    return mark


def recover_sealed_ends(rules: Recovery, install: _Moving, *given: object) -> Frontend:
    """Install a read, and at once recover each range that needs no probe."""
    front = install(*given)
    last = rules.last_segments(ranges.metadata(front))
    ends = ((segment_id, edge_of(segment)) for segment_id, segment in last)
    return rules.recover(front, tuple(pair for pair in ends if pair[1] is not None))


def wait_for_ancestors(
    read: Callable[..., _Reply], front: Frontend, range_id: RangeId, *given: object
) -> _Reply | MetadataUnavailable:
    """Refuse to read a range while one of its ancestors is unrecovered."""
    if front.unrecovered.intersection(ancestors_of(front, range_id)):
        return MetadataUnavailable()
    return read(front, range_id, *given)


def accept_the_active_start(
    is_beyond_the_end: Callable[..., bool], front: Frontend, range_id: RangeId, cursor: object
) -> bool:
    """Count the start of the active segment as an end that the node knows."""
    listed = active_segment(metadata_of(front.view, range_id.topic), range_id)
    if listed is not None:
        end = max(front.offsets.get(range_id, Offset(0)), listed[1].start_offset)
        front = replace(front, offsets=front.offsets.set(range_id, end))
    return is_beyond_the_end(front, range_id, cursor)


# Healing


def name_the_old_set(
    heal: Callable[..., _Called], front: Frontend, commands: Iterable[Command], tell: CommandFun
) -> _Called:
    """Send each move with the set that it replaces. A failover only reorders, and names none."""
    listed = ranges.metadata(front).segments

    def named(command: Command) -> Command:
        if not isinstance(command, SetSegmentReplicas) or command.segment_id not in listed:
            return command
        old = listed[command.segment_id].replica_set
        if {*old} == {*command.replica_set}:
            return command
        return ReplaceSegmentReplicas(command.segment_id, command.replica_set, old, moves=0)

    return heal(front, tuple(map(named, commands)), tell)


LOCAL_FIXES: Mapping[str, Changes] = {
    **{bug: {} for bug in CODE_BUGS},
    "expired-range": {
        "retention_expired": expire_all_but_the_last,
        "delete_segment": delete_unless_last,
    },
    "refused-command": {"bring": skip_refused_registration},
    "low-horizon": {"durable_mark": wait_for_silent_replicas},
    "counter-off-edge": dict.fromkeys(PRODUCES, open_at_sealed_end),
    "uncommitted-read": {"bring": apply_winning_seal},
    "split-ids": {"bring": reread_if_replies_differ},
    "partial-view": {"bring": reread_if_replies_differ},
    "short-set": dict.fromkeys(PRODUCES, place_on_two_domains),
    "forgotten-fence": REPAIRS["keep-latch"].changes,
    "mute-ancestor": {"read_consume": wait_for_ancestors},
    "refused-cursor": {"is_beyond_the_end": accept_the_active_start},
    "late-move": {"apply_heal_reply": name_the_old_set, "command": compare_the_old_set},
    "late-removal": {"clears_only_failed_copies": True},
    "closed-head": {"refreshes_after_refusal": True},
    "late-message": dict.fromkeys(("record_fence", "record_seal"), seated_behind_no_later_head),
    "stale-replay": {"install": replay_since_the_read},
}
"""The changes of each local fix. That of a bug in `CODE_BUGS` also takes the bug out."""
STALE_END = "stale-end"
"""Its fix calls the recovery of the finished rules, so it is added last."""
