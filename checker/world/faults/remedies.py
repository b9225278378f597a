"""The smallest rules that close findings, each in the place of another. None is on by default.

They are called as faults are: with the function that they take the place of first.
"""

from collections.abc import Callable, Iterable
from typing import Any, TypeVar

from malachi_model.checker.protocol.rules import NOW
from malachi_model.checker.world.behaviours.parts import TOPIC
from malachi_model.reference import producing, refreshing, rolling, store, vnodes
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.controlplane import Metadata, segments_of
from malachi_model.reference.frontend import CommandFun, Frontend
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
Reply = TypeVar("Reply")


# The journal, and what a refresh installs and replays


def journaling_what_took(
    original: Callable[..., Called], front: Frontend, *given: object
) -> Called:
    """[RFR-6] Keep of a call only the commands that were answered with success.

    A command that was refused was not done, whatever view came with the answer, and there is
    nothing in it to be done again.
    """
    *before, tell = given
    assert callable(tell), "a call is given its command_fun last"
    refused: set[Command] = set()

    def listening(view: View, command: Command) -> tuple[View, CommandReply]:
        brought, reply = tell(view, command)
        refused.update({command} if isinstance(reply, Refusal | Unexpected) else set())
        return brought, reply

    after, reply = original(front, *before, listening)
    if after.journal is None or front.journal is None:
        return after, reply
    added = after.journal[len(front.journal) :]
    took = tuple(command for command in added if command not in refused)
    return replace(after, journal=(*front.journal, *took)), reply


def overtaken_read_dropped(original: Moving, front: Frontend, view: View) -> Frontend:
    """[RFR-4] Install no read once an answer has come since the last one: its view is newer."""
    taken, emptied = refreshing.take_journal(front)
    return refreshing.drop_stale_active_segments(emptied) if taken else original(front, view)


def unknown_vnode_awaited(original: Moving, front: Frontend, begun: PendingRead) -> Frontend:
    """[RFR-2] Install no read that lacks a vnode of which nothing is held: topics moved there."""
    return original(front, begun) if begun.unread <= set(front.view.vnodes) else front


def install_no_reshape(original: Moving, front: Frontend, view: View) -> Frontend:
    """[RFR-3] Install a read, and replay what was journaled but for splits and merges."""
    if front.journal is None:
        return original(front, view)
    kept = (each for each in front.journal if not isinstance(each, SplitRange | MergeRanges))
    return original(replace(front, journal=tuple(kept)), view)


def replay_since_the_read(
    original: Moving, front: Frontend, begun: PendingRead, *given: object
) -> Frontend:
    """[RFR-8] Replay what was commanded since this read began and took, and nothing older."""
    return original(replace(front, journal=begun.since), begun, *given)


def untaken_replay_dropped(
    original: Moving, front: Frontend, begun: PendingRead, *given: object
) -> Frontend:
    """[RFR-9] Install no read on which something is refused that took: what is held is newer."""
    _, emptied = refreshing.take_journal(front)
    view = refreshing.put_cache(emptied, begun.view, begun.unread).view
    for command in begun.since:
        view, reply = vnodes.command(view, command, NOW)
        if isinstance(reply, Refusal):
            return refreshing.drop_stale_active_segments(emptied)
    return replay_since_the_read(original, front, begun, *given)


def replayed_as_it_is(_: object, front: Frontend, commands: Iterable[Command]) -> Frontend:
    """[RFR-10] Apply a commit like any other command, also where it is lower than the view's."""
    for command in commands:
        front = replace(front, view=vnodes.command(front.view, command)[0])
    return front


# What a command leaves in the caller's own view


def bring_what_took(
    _: object, _newest: View, held: View, request: Command, reply: CommandReply
) -> View:
    """[RNG-43] Apply to the own view only what the log answered with success."""
    return held if isinstance(reply, Refusal) else vnodes.command(held, request, NOW)[0]


def bring_what_is_listed(
    _: object, newest: View, held: View, request: Command, reply: CommandReply
) -> View:
    """[RNG-43] Apply to the own view what took, and behind a refusal take over what is listed.

    A refusal alone does not say which segment is open or where the last one ends. A frontend that
    only left its view as it was would be refused again until it refreshed, and wrote nothing.
    """
    return newest if isinstance(reply, Refusal) else vnodes.command(held, request, NOW)[0]


def take_what_the_log_took(
    _: object, _newest: View, held: View, request: Command, reply: CommandReply
) -> View:
    """[RNG-43] In the mode raft: apply a command where the own view agrees with the log."""
    applied, own = vnodes.command(held, request, NOW)
    return applied if own == reply else held


def reshapes_by_refresh(
    _: object, _newest: View, held: View, request: Command, _reply: CommandReply
) -> View:
    """[RNG-43] In the mode raft: show a split or a merge with the next refresh, with all else."""
    is_reshape = isinstance(request, SplitRange | MergeRanges)
    return held if is_reshape else vnodes.command(held, request, NOW)[0]


# Seals, rolls and recoveries


def seated_behind_no_later_head(
    original: Callable[..., Called], front: Frontend, roll: Roll, *given: object
) -> Called:
    """[ROL-6] Leave the counter where it is while the head of a later segment is cached."""
    after, reply = original(front, roll, *given)
    head = front.heads.get(roll.range_id)
    if head is None or head.id <= roll.segment_id:
        return after, reply
    return replace(after, offsets=front.offsets), reply


def sequence_raised_by_a_seal(
    original: Callable[..., Called], front: Frontend, roll: Roll, *given: object
) -> Called:
    """[ROL-37] Raise the sequence past a segment whose seal was recorded."""
    after, reply = original(front, roll, *given)
    if isinstance(reply, Ok):
        after = rolling.raise_sequence(after, roll.range_id, Sequence(roll.segment_id.seq + 1))
    return after, reply


def refusal_seals_the_view(original: Moving, front: Frontend, *given: object) -> Frontend:
    """[RFR-30] List a head that a refusal has dropped as sealed, in the own view alone."""
    return with_dropped_heads_sealed(front, original(front, *given))


def refused_produce_seals_the_view(
    original: Callable[..., Called], front: Frontend, *given: object
) -> Called:
    """[RFR-30] The same where a produce hears the refusal itself."""
    after, reply = original(front, *given)
    return with_dropped_heads_sealed(front, after), reply


def with_dropped_heads_sealed(before: Frontend, after: Frontend) -> Frontend:
    """Seal each dropped head at the counter, unless an own fence still has to record it."""
    for range_id, head in before.heads.items():
        if range_id not in after.heads and range_id not in after.fencing:
            length = Count(after.offsets[range_id] - head.start_offset)
            after = refreshing.replay_journal(
                after, [SealSegment(head.id, length, ByteSize(0), NOW)]
            )
    return after


def seated_recovery(
    original: Moving, front: Frontend, range_id: RangeId, end: Offset, floor: Sequence
) -> Frontend:
    """[RFR-29] Sit at the edge of the last segment that is known, where it is sealed.

    A frontend that has had a later segment knows better than the view that it has read, and one
    that caches a head writes to it.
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
    """[HEA-24] Roll by age only what has an opening time; a refresh brings it."""
    return original(front, [each for each in segments if each[1].opened_at is not None])


def head_moved_by_what_took(
    original: Callable[..., Called],
    front: Frontend,
    commands: Iterable[Command],
    tell: CommandFun,
) -> Called:
    """[HEA-2] Let the cached head follow a new replica set only where the command took."""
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
    """[RDG-16] Refuse a range that lists a segment and has no counter here."""
    listing = segments_of(metadata_of(front.view, range_id.topic), range_id)
    if range_id not in front.offsets and listing:
        return MetadataUnavailable()
    return original(front, range_id, *given)


def reading_to_the_listed_edge(
    original: Callable[..., Reply], front: Frontend, range_id: RangeId, *given: object
) -> Reply:
    """[RDG-1] Read each source up to its highest listed edge, if that is above the counter."""
    metadata = metadata_of(front.view, range_id.topic)
    block = metadata.ranges.get(range_id)
    for source in () if block is None else (*block.parents, range_id):
        for _, segment in segments_of(metadata, source):
            edge = edge_of(segment)
            if edge is not None:
                front = producing.raise_counter(front, source, edge)
    return original(front, range_id, *given)


def acknowledged_alone(_: object, log: Log, acknowledged: Offset) -> Log:
    """[RDG-35] Show of a log what a majority is known to hold."""
    known = tuple(each for each in log.records if (each.offset or 0) < acknowledged)
    return replace(log, records=known)


# The control plane


def newest_kept(_: object, sealed: tuple[SegmentId, ...]) -> tuple[SegmentId, ...]:
    """[HEA-22] Keep the newest sealed segment of a range, however old it is."""
    return sealed[:1] if len(sealed) > 1 else ()


def expired_but_the_newest(
    original: Callable[..., tuple[SegmentId, ...]], metadata: Metadata, *given: object
) -> tuple[SegmentId, ...]:
    """[PRD-27] Keep the newest sealed segment of a range, however old it is."""
    newest = {
        segment_id.range_id: segment_id
        for segment_id, segment in sorted(metadata.segments.items())
        if segment.state is State.SEALED
    }
    return tuple(each for each in original(metadata, *given) if each not in newest.values())


def active_ones_stay(
    original: Answering, view: View, request: Command
) -> tuple[View, CommandReply]:
    """[ROL-32] Give no active segment other replicas."""
    if isinstance(request, SetSegmentReplicas):
        listed = metadata_of(view, request.segment_id.range_id.topic).segments
        segment = listed.get(request.segment_id)
        if segment is not None and segment.state is State.ACTIVE:
            return view, SegmentActive()
    return original(view, request)


def commits_only_upwards(
    original: Answering, view: View, request: Command
) -> tuple[View, CommandReply]:
    """[RNG-24] Let the control plane refuse what would take a group back."""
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
    """[RNG-5] Let a new topic begin without what was committed for another of its name."""
    now, reply = original(view, request)
    if not isinstance(request, CreateTopic) or isinstance(reply, Refusal):
        return now, reply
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
    """[RNG-8] Give a topic that is made again no range id that it had before."""
    ((topic, before),) = (each for one in view.vnodes.values() for each in one.topics.items())
    made = original(view, bits)
    metadata = metadata_of(made, topic)
    ((_, root),) = metadata.ranges.items()
    following = before.next_range_seq
    renamed = replace(
        metadata,
        topics=metadata.topics.set(
            topic, replace(metadata.topics[topic], next_range_seq=Sequence(following + 1))
        ),
        ranges=Map({RangeId(topic, following): root}),
    )
    return replace(made, vnodes=Map(dict.fromkeys(made.vnodes, renamed)))


# Brokers and coordinators


def remove_but_the_latch(_: object, copy: Log | None) -> Log | None:
    """[ROL-34] Keep of a removed copy that it is closed."""
    return None if copy is None else store.fence(replace(copy, records=()))[0]


def move_behind_own_seal(
    original: Callable[..., Called], front: Frontend, commands: Iterable[Command], tell: CommandFun
) -> Called:
    """[HEA-26] Send a plan's later commands only where the ones before it took."""
    reply: CommandReply = Ok()
    for command in commands:
        front, reply = original(front, (command,), tell)
        if not isinstance(reply, Ok):
            break
    return front, reply


def as_listed_there(_: object, _front: Frontend, newest: View) -> Metadata:
    """[HEA-18] Take the sealed edges from the control plane itself."""
    return metadata_of(newest, TOPIC)


def is_shut(_: object, replica_set: tuple[Broker, ...], held: Map[Broker, Log]) -> bool:
    """[HEA-14] Take a closed follower for a cause for a failover."""
    return any(each in held and held[each].fenced for each in replica_set[1:])


def other_replicas_asked(
    original: Callable[..., ReadReply],
    held: Map[Broker, Log],
    replica_set: tuple[Broker, ...],
    broker: Broker,
    *given: object,
) -> ReadReply:
    """[RDG-33] Believe an `eof` only if the other replicas have nothing there either."""
    asked = (each for each in (broker, *replica_set) if each in held)
    replies = (original(held, replica_set, each, *given) for each in asked)
    return next((each for each in replies if isinstance(each, Records)), Eof())


def removal_repeated(_: object, reply: CommandReply) -> bool:
    """[HEA-23] Send a removal again that got no answer."""
    return isinstance(reply, Refusal) and not reply.is_definite
