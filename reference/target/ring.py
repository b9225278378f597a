"""Which vnode owns a name, according to the ring that a node knows."""

from malachi_model.reference.hashing import position_of
from malachi_model.reference.target.messages import (
    AddVnode,
    BrokerChange,
    Commit,
    Expire,
    Fetch,
    Forward,
    GetCommitted,
    MoveReplica,
    OpenSegment,
    Operate,
    RecordSeal,
    Routed,
    Send,
    TopicCommand,
)
from malachi_model.reference.target.values import Ring, Settings
from malachi_model.reference.vnodes import RING_BITS, topic_of
from malachi_model.spec.vocabulary import TopicName, VnodeId

Subject = TopicName | AddVnode | BrokerChange


def routed(settings: Settings, ring: Ring, message: Routed) -> Send:
    """Address a message to the vnode that has to answer it."""
    return Send(owner_of(settings, ring, subject_of(message)), message)


def owner_of(settings: Settings, ring: Ring, subject: Subject) -> VnodeId:
    """[TGT-20] Return the first vnode at or after a name's hash, or a new vnode's token."""
    if isinstance(subject, BrokerChange):
        # One vnode decides them all. Two could each retire a broker that the other counts on.
        return min(settings.first_ring)
    size = 1 << RING_BITS
    if isinstance(subject, AddVnode):
        position = settings.tokens[subject.vnode]
    else:
        position = position_of(subject.encode(), size)
    return min(ring, key=lambda vnode: (settings.tokens[vnode] - position) % size)


def subject_of(message: Routed) -> Subject:
    """[TGT-20] Return what a message is routed by."""
    match message:
        case Fetch() | OpenSegment():
            return message.topic
        case RecordSeal() | MoveReplica() | Expire():
            return message.segment_id.range_id.topic
        case Operate():
            return name_in(message.command)
        case Forward(_, operation):
            if isinstance(operation, Commit | GetCommitted):
                return operation.range_id.topic
            return operation


def name_in(command: TopicCommand) -> TopicName:
    """Return the name of the topic that a command is about."""
    name = topic_of(command)
    assert name is not None
    return name
