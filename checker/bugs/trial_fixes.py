"""The remedies: small changes of a rule, off by default, that each remove a counterexample.

Like a defect, a remedy takes the function that it replaces, and then that function's arguments.
"""

from collections.abc import Callable, Iterable
from typing import Any

from malachi_model.checker.rules.first_topic import TOPIC
from malachi_model.checker.rules.rules import NOW
from malachi_model.reference import producing, refreshing, rolling, store, vnodes
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.controlplane import Metadata, segments_of
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.local_fixes import replay_since_the_read
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import (
    Command,
    CommitOffset,
    CreateTopic,
    MergeRanges,
    Positions,
    SealSegment,
    SetSegmentReplicas,
    SplitRange,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    CommandReply,
    Eof,
    InvalidArgument,
    MetadataUnavailable,
    Ok,
    ReadReply,
    Records,
    Refusal,
    SegmentActive,
    Unexpected,
)
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Count,
    Offset,
    Page,
    RangeId,
    Roll,
    Segment,
    SegmentId,
    Sequence,
    State,
)
from malachi_model.spec.words import rank_of

Answering = Callable[[View, Command], tuple[View, CommandReply]]
Moving = Callable[..., Frontend]
Called = tuple[Frontend, Any]


# The journal, and what a refresh installs and replays


def journaling_what_took(
    original: Callable[..., Called], front: Frontend, *given: object
) -> Called:
    """[RFR-6] Run a call, but add only its successful commands to the frontend's journal.

    A refused command had no effect, even if its answer carried a new view. So a refresh must not
    replay it.
    """
    *before, tell = given
    assert callable(tell), "a call is given its command_fun last"
    refused: set[Command] = set()

    def tell_and_record(view: View, command: Command) -> tuple[View, CommandReply]:
        brought, reply = tell(view, command)
        refused.update({command} if isinstance(reply, Refusal | Unexpected) else set())
        return brought, reply

    after, reply = original(front, *before, tell_and_record)
    if after.journal is None or front.journal is None:
        return after, reply
    added = after.journal[len(front.journal) :]
    took = tuple(command for command in added if command not in refused)
    return replace(after, journal=(*front.journal, *took)), reply


def overtaken_read_dropped(original: Moving, front: Frontend, view: View) -> Frontend:
    """[RFR-4] Discard a refresh's read if a command was answered since the last refresh.

    The view that came with that answer is newer than the read.
    """
    taken, emptied = refreshing.take_journal(front)
    return refreshing.drop_stale_active_segments(emptied) if taken else original(front, view)


def unknown_vnode_awaited(original: Moving, front: Frontend, begun: PendingRead) -> Frontend:
    """[RFR-2] Discard a refresh's read if a vnode that is not in the view did not answer.

    Topics may have moved to that vnode (a shard of the control plane).
    """
    return original(front, begun) if begun.unread <= set(front.view.vnodes) else front


def install_no_reshape(original: Moving, front: Frontend, view: View) -> Frontend:
    """[RFR-3] Refresh the view, but do not replay the splits and merges in the journal."""
    if front.journal is None:
        return original(front, view)
    kept = (each for each in front.journal if not isinstance(each, SplitRange | MergeRanges))
    return original(replace(front, journal=tuple(kept)), view)


def untaken_replay_dropped(
    original: Moving, front: Frontend, begun: PendingRead, *given: object
) -> Frontend:
    """[RFR-9] Discard a refresh's read if replaying a successful command on it is refused.

    The refusal shows that the frontend's current view is newer than the read.
    """
    _, emptied = refreshing.take_journal(front)
    view = refreshing.put_cache(emptied, begun.view, begun.unread).view
    for command in begun.since:
        view, reply = vnodes.command(view, command, NOW)
        if isinstance(reply, Refusal):
            return refreshing.drop_stale_active_segments(emptied)
    return replay_since_the_read(original, front, begun, *given)


def replayed_as_it_is(_: object, front: Frontend, commands: Iterable[Command]) -> Frontend:
    """[RFR-10] Replay every command, even a commit whose position is lower than the view's."""
    for command in commands:
        front = replace(front, view=vnodes.command(front.view, command)[0])
    return front


# What a command leaves in the caller's own view


def bring_what_took(
    _: object, _newest: View, held: View, request: Command, reply: CommandReply
) -> View:
    """[RNG-43] Apply a command to the frontend's view only if the control plane accepted it."""
    return held if isinstance(reply, Refusal) else vnodes.command(held, request, NOW)[0]


def bring_what_is_listed(
    _: object, newest: View, held: View, request: Command, reply: CommandReply
) -> View:
    """[RNG-43] Apply an accepted command to the view; after a refusal, take the newest view.

    A refusal alone does not say which segment is active, or where the last one ends. With its old
    view, the frontend would be refused again, and could not write until its next refresh.
    """
    return newest if isinstance(reply, Refusal) else vnodes.command(held, request, NOW)[0]


def take_what_the_log_took(
    _: object, _newest: View, held: View, request: Command, reply: CommandReply
) -> View:
    """[RNG-43] Apply a command to the view only if the view answers as the control plane did."""
    applied, own = vnodes.command(held, request, NOW)
    return applied if own == reply else held


def reshapes_by_refresh(
    _: object, _newest: View, held: View, request: Command, _reply: CommandReply
) -> View:
    """[RNG-43] Apply a command to the view, but leave splits and merges to the next refresh."""
    is_reshape = isinstance(request, SplitRange | MergeRanges)
    return held if is_reshape else vnodes.command(held, request, NOW)[0]


# Seals, rolls and recoveries


def sequence_raised_by_a_seal(
    original: Callable[..., Called], front: Frontend, roll: Roll, *given: object
) -> Called:
    """[ROL-37] After a successful seal, raise the next segment number past the sealed segment."""
    after, reply = original(front, roll, *given)
    if isinstance(reply, Ok):
        after = rolling.raise_sequence(after, roll.range_id, Sequence(roll.segment_id.seq + 1))
    return after, reply


def refusal_seals_the_view(original: Moving, front: Frontend, *given: object) -> Frontend:
    """[RFR-30] When a refused batch drops a cached head, mark that segment as sealed in the view.

    Only the frontend's view changes. No command goes to the control plane.
    """
    return with_dropped_heads_sealed(front, original(front, *given))


def refused_produce_seals_the_view(
    original: Callable[..., Called], front: Frontend, *given: object
) -> Called:
    """[RFR-30] Run a produce, and mark each cached head that it drops as sealed in the view."""
    after, reply = original(front, *given)
    return with_dropped_heads_sealed(front, after), reply


def with_dropped_heads_sealed(before: Frontend, after: Frontend) -> Frontend:
    """Return `after`, with each head that it dropped since `before` sealed in its view.

    The segment ends at the offset counter. It is left alone if the frontend still waits for the
    answer to its own fence of that range.
    """
    for range_id, head in before.heads.items():
        if range_id not in after.heads and range_id not in after.fencing:
            length = Count(after.offsets[range_id] - head.start_offset)
            journal = [SealSegment(head.id, length, ByteSize(0), NOW)]
            after = refreshing.replay_journal(after, journal)
    return after


def seated_recovery(
    original: Moving, front: Frontend, range_id: RangeId, end: Offset, floor: Sequence
) -> Frontend:
    """[RFR-29] After a recovery, set the offset counter to the last listed segment's sealed end.

    There are two exceptions. A frontend that has seen a later segment knows more than its view
    does, and a frontend that caches a head still writes to it.
    """
    seeded = original(front, range_id, end, floor)
    listing = segments_of(metadata_of(front.view, range_id.topic), range_id)
    edge = edge_of(listing[-1][1]) if listing else None
    knows_more = seeded.sequences.get(range_id, floor) > floor
    if edge is None or range_id in front.heads or knows_more:
        return seeded
    return replace(seeded, offsets=seeded.offsets.set(range_id, edge))


def ageless_heads_skipped(
    original: Moving, front: Frontend, segments: Iterable[tuple[SegmentId, Segment]]
) -> Frontend:
    """[HEA-24] Request rolls by age only for segments whose opening time is already known."""
    return original(front, [each for each in segments if each[1].opened_at is not None])


def head_moved_by_what_took(
    original: Callable[..., Called], front: Frontend, commands: Iterable[Command], tell: CommandFun
) -> Called:
    """[HEA-2] Give the cached head new replicas only if the command that sets them succeeded."""
    answer: CommandReply = Ok()
    for command in commands:
        healed, reply = original(front, (command,), tell)
        did_not_move = isinstance(command, SetSegmentReplicas) and isinstance(reply, Refusal)
        front = replace(healed, heads=front.heads) if did_not_move else healed
        answer = reply if isinstance(answer, Ok) else answer
    return front, answer


# Reads


def unlearned_is_unrecovered(
    original: Callable[..., Page | Refusal], front: Frontend, range_id: RangeId, *given: object
) -> Page | Refusal:
    """[RDG-16] Refuse to read a range that has segments but no offset counter here.

    Without the counter, the frontend does not know where the range ends.
    """
    listing = segments_of(metadata_of(front.view, range_id.topic), range_id)
    if range_id not in front.offsets and listing:
        return MetadataUnavailable()
    return original(front, range_id, *given)


def reading_to_the_listed_edge[Reply](
    original: Callable[..., Reply], front: Frontend, range_id: RangeId, *given: object
) -> Reply:
    """[RDG-1] Read a range and its ancestors at least to the highest sealed ends in the view.

    The reference stops at the frontend's offset counter, which may be lower.
    """
    metadata = metadata_of(front.view, range_id.topic)
    block = metadata.ranges.get(range_id)
    for source in () if block is None else (*block.parents, range_id):
        for _, segment in segments_of(metadata, source):
            edge = edge_of(segment)
            if edge is not None:
                front = producing.raise_counter(front, source, edge)
    return original(front, range_id, *given)


def acknowledged_alone(_: object, log: Log, acknowledged: Offset) -> Log:
    """[RDG-35] Return the log with only the records that a majority is known to hold."""
    known = tuple(each for each in log.records if (each.offset or 0) < acknowledged)
    return replace(log, records=known)


# The control plane


def newest_kept(_: object, sealed: tuple[SegmentId, ...]) -> tuple[SegmentId, ...]:
    """[HEA-22] Return the sealed segment that may expire: the first, unless it is the only one."""
    return sealed[:1] if len(sealed) > 1 else ()


def expired_but_the_newest(
    original: Callable[..., tuple[SegmentId, ...]], metadata: Metadata, *given: object
) -> tuple[SegmentId, ...]:
    """[PRD-27] Return the expired segments, except the newest sealed segment of each range."""
    newest = {
        segment_id.range_id: segment_id
        for segment_id, segment in sorted(metadata.segments.items())
        if segment.state is State.SEALED
    }
    return tuple(each for each in original(metadata, *given) if each not in newest.values())


def active_ones_stay(
    original: Answering, view: View, request: Command
) -> tuple[View, CommandReply]:
    """[ROL-32] Let the control plane refuse to change the replicas of an active segment."""
    if isinstance(request, SetSegmentReplicas):
        listed = metadata_of(view, request.segment_id.range_id.topic).segments
        segment = listed.get(request.segment_id)
        if segment is not None and segment.state is State.ACTIVE:
            return view, SegmentActive()
    return original(view, request)


def commits_only_upwards(
    original: Answering, view: View, request: Command
) -> tuple[View, CommandReply]:
    """[RNG-24] Let the control plane refuse a commit that would lower a group's position."""
    if isinstance(request, CommitOffset):
        key = (request.group, request.topic)
        held: Positions = metadata_of(view, request.topic).committed.get(key, Map())
        if any(
            rank_of(position) < rank_of(held.get(range_id, position))
            for range_id, position in request.positions.items()
        ):
            return view, InvalidArgument("positions", "a position lies below the one that is held")
    return original(view, request)


def positions_dropped(
    original: Answering, view: View, request: Command
) -> tuple[View, CommandReply]:
    """[RNG-5] When a topic is created, drop the positions committed for an old one of that name."""
    now, reply = original(view, request)
    if not isinstance(request, CreateTopic) or isinstance(reply, Refusal):
        return now, reply
    # `committed` is keyed by (group, topic).
    shards = {
        vnode: replace(
            one,
            committed=Map(
                (key, each) for key, each in one.committed.items() if key[1] != request.topic
            ),
        )
        for vnode, one in now.vnodes.items()
    }
    return replace(now, vnodes=now.vnodes.update(shards)), reply


def ids_go_on(original: Callable[[View, int], View], view: View, bits: int) -> View:
    """[RNG-8] When a topic is deleted and created again, give its range an id not used before."""
    # This scope has one vnode and one topic, which `original` creates again with a single range.
    ((topic, before),) = (each for one in view.vnodes.values() for each in one.topics.items())
    made = original(view, bits)
    metadata = metadata_of(made, topic)
    ((_, root),) = metadata.ranges.items()
    following = before.next_range_seq
    topics = metadata.topics.set(
        topic, replace(metadata.topics[topic], next_range_seq=Sequence(following + 1))
    )
    renamed = replace(metadata, topics=topics, ranges=Map({RangeId(topic, following): root}))
    return replace(made, vnodes=Map(dict.fromkeys(made.vnodes, renamed)))


# Brokers and coordinators


def remove_but_the_latch(_: object, copy: Log | None) -> Log | None:
    """[ROL-34] Delete the records of a segment's copy, but keep the empty log as fenced."""
    return None if copy is None else store.fence(replace(copy, records=()))[0]


def move_behind_own_seal(
    original: Callable[..., Called], front: Frontend, commands: Iterable[Command], tell: CommandFun
) -> Called:
    """[HEA-26] Send a heal's commands in order, and stop at the first one that fails."""
    reply: CommandReply = Ok()
    for command in commands:
        front, reply = original(front, (command,), tell)
        if not isinstance(reply, Ok):
            break
    return front, reply


def as_listed_there(_: object, _front: Frontend, newest: View) -> Metadata:
    """[HEA-18] Return the topic's metadata from the control plane, not from the frontend's view."""
    return metadata_of(newest, TOPIC)


def is_shut(_: object, replica_set: tuple[Broker, ...], held: Map[Broker, Log]) -> bool:
    """[HEA-14] Return whether a follower is fenced, which this remedy answers with a failover."""
    return any(each in held and held[each].fenced for each in replica_set[1:])


def other_replicas_asked(
    original: Callable[..., ReadReply],
    held: Map[Broker, Log],
    replica_set: tuple[Broker, ...],
    broker: Broker,
    *given: object,
) -> ReadReply:
    """[RDG-33] Read from the first replica that returns records, or answer `eof` if none does."""
    asked = (each for each in (broker, *replica_set) if each in held)
    replies = (original(held, replica_set, each, *given) for each in asked)
    return next((each for each in replies if isinstance(each, Records)), Eof())


def removal_repeated(_: object, reply: CommandReply) -> bool:
    """[HEA-23] Return whether to resend a segment's removal: yes, if its outcome is unknown."""
    return isinstance(reply, Refusal) and not reply.is_definite
