"""What the coordinator of Malachi v0.30.0 decides differently from that of v0.28.3."""

from collections.abc import Callable, Collection, Iterable, Mapping

from malachi_model.reference import coordinating, ranges, repairs, vnodes
from malachi_model.reference.calling import Candidates, Healing
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import Copy, FenceAnswer
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.repair_table import Changes, ignoring_original
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, ReplaceSegmentReplicas, SetSegmentReplicas
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.vocabulary import Broker, Millis, SegmentId

# Fences that nobody has recorded (e5009d2c)


def closed_heads(
    metadata: Metadata,
    live: Collection[Broker],
    copies_of: Callable[[SegmentId], Mapping[Broker, Log]],
    failed: Collection[Copy],
) -> Candidates:
    """[TDY-35] Return the heads that need a failover although their primary is live.

    Each comes with the replicas to fence.
    """
    found = []
    for primary, heads in coordinating.orphaned_fence_candidates(metadata, live):
        for segment_id, start in heads:
            copies, replicas = copies_of(segment_id), metadata.segments[segment_id].replica_set
            asked = tuple(it for it in replicas if it in live and (segment_id, it) not in failed)
            followers = [copies[it] for it in replicas[1:] if it in live and it in copies]
            if _is_closed(copies.get(primary, Log(start)), followers):
                found.append((segment_id, asked))
    return tuple(found)


def _is_closed(primary: Log, followers: list[Log]) -> bool:
    # A failover has fenced this follower and then stalled, so the primary may lack a majority.
    if any(follower.fenced for follower in followers):
        return True
    # The primary has lost records, so a seal at its end would cut them off the followers.
    return primary.fenced and any(follower.end > primary.end for follower in followers)


def seal_what_was_fenced(
    metadata: Metadata,
    live: Collection[Broker],
    answers: Mapping[SegmentId, Iterable[FenceAnswer]],
    now: Millis,
    failed: Collection[Copy] = (),
) -> tuple[Command, ...]:
    """[TDY-35] Seal each head of which enough replicas have answered, whyever they were fenced."""
    plan: list[Command] = []
    for segment_id in sorted(answers):
        segment = metadata.segments.get(segment_id)
        if segment is None or segment.length is not None:
            continue
        sound = [it for it in segment.replica_set if it in live and (segment_id, it) not in failed]
        heard = {it.broker: it for it in answers[segment_id] if it.broker in sound}
        if repairs.are_enough(heard, segment.replica_set):
            plan += coordinating.seal_at_highest(segment_id, segment, heard.values(), now)
    return tuple(plan)


# A failover's new order of the replicas (e5009d2c)


def name_the_replicas_seen(
    send_failover: Callable[..., Frontend],
    heal: Callable[..., object],
    front: Frontend,
    plan: Iterable[Command],
    tell: CommandFun,
) -> Frontend:
    """[TDY-36] Send a failover's commands. Each move names the replicas that it reorders."""
    listed = ranges.metadata(front).segments

    def named(command: Command) -> Command:
        if isinstance(command, ReplaceSegmentReplicas):
            return command
        if not isinstance(command, SetSegmentReplicas) or command.segment_id not in listed:
            return command
        seen = listed[command.segment_id].replica_set
        return ReplaceSegmentReplicas(command.segment_id, command.replica_set, seen, moves=0)

    return send_failover(heal, front, tuple(map(named, plan)), tell)


def compare_the_old_set(
    decide: Callable[[View, Command], tuple[View, CommandReply]], view: View, request: Command
) -> tuple[View, CommandReply]:
    """[TDY-36] Refuse a move whose old set is no longer listed. Unlike REP-15, count no moves."""
    if isinstance(request, ReplaceSegmentReplicas) and is_outdated(request, view):
        return view, repairs.SET_CHANGED
    return decide(view, request)


def is_outdated(move: ReplaceSegmentReplicas, view: View) -> bool:
    """[TDY-36] Whether a view lists other replicas than those that a move names."""
    segment = vnodes.merged(view).segments.get(move.segment_id)
    return segment is not None and segment.replica_set != move.expected


# The replicas after healing (a0b26e64)


def survivors_then_spare(healing: Healing) -> tuple[Broker, ...]:
    """[TDY-37] Return the new replica set: the survivors in their old order, and then the spare."""
    return (*(it for it in healing.replica_set if it != healing.dead), healing.spare)


CHANGES: Changes = {
    "closed_heads": ignoring_original(closed_heads),
    "failover_plan": ignoring_original(seal_what_was_fenced),
    "send_failover": name_the_replicas_seen,
    "command": compare_the_old_set,
    "healed_set": ignoring_original(survivors_then_spare),
}
