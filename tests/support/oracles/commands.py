"""Short ways to write the control plane's commands, for its tests.

For example, `after(create(), register(s(0, 0)))` is the metadata with the topic t, whose range 0
has an active segment 0.
"""

from malachi_model.reference.controlplane import Metadata, apply
from malachi_model.spec.commands import (
    BeginMigration,
    Command,
    CommittedPosition,
    CreateTopic,
    Positions,
    RegisterSegment,
    SealSegment,
    SplitRange,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Refusal
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    ByteSize,
    Count,
    Group,
    Millis,
    Offset,
    RangeId,
    SegmentId,
    Sequence,
    TopicName,
)

T, U = TopicName("t"), TopicName("u")
P, Q = Broker("p"), Broker("q")
G = Group("g")


def r(seq: int, topic: TopicName = T) -> RangeId:
    """A range of topic t."""
    return RangeId(topic, Sequence(seq))


def s(range_seq: int, seq: int, topic: TopicName = T) -> SegmentId:
    """A segment of a range of topic t."""
    return SegmentId(r(range_seq, topic), Sequence(seq))


def create(topic: TopicName = T, bits: int = 2) -> CreateTopic:
    """Return the command that creates a topic with `2 ** bits` key positions."""
    return CreateTopic(topic, bits)


def register(id_: SegmentId, start: int = 0) -> RegisterSegment:
    """Return the command that opens a segment at the offset `start`."""
    return RegisterSegment(id_.range_id, id_, (P,), Offset(start))


def seal(id_: SegmentId, length: int = 1) -> SealSegment:
    """Return the command that seals a segment with `length` records."""
    return SealSegment(id_, Count(length), ByteSize(43), Millis(9))


def at(*ids: RangeId) -> Positions:
    """Return a consumer group's positions at the start of each of these ranges."""
    return Map[RangeId, CommittedPosition]((range_id, START) for range_id in ids)


def after(*commands: Command) -> Metadata:
    """Return the metadata after some commands, which must all succeed."""
    metadata = Metadata()
    for command in commands:
        metadata, reply = apply(metadata, command)
        assert not isinstance(reply, Refusal), (command, reply)
    return metadata


def tell(metadata: Metadata, command: Command) -> CommandReply:
    """Return the reply to a command, and assert that a refusal has changed nothing."""
    changed, reply = apply(metadata, command)
    assert changed == metadata or not isinstance(reply, Refusal)
    return reply


HEAD = (create(), register(s(0, 0)))
CLOSED = (*HEAD, seal(s(0, 0), 3))
HALVES = (create(), SplitRange(r(0)))
MOVING = (*HEAD, create(U), BeginMigration(T))
