"""The terms of `spec/target.md` that the invariants of steps use.

The roles have functions for the same terms. An invariant that called them would share their
mistakes.
"""

from collections.abc import Iterable

from malachi_model.checker.model.network.steps import Due
from malachi_model.checker.model.network.truth import name_of
from malachi_model.reference.hashing import position_of
from malachi_model.reference.placing import domains_covered
from malachi_model.reference.target import messages
from malachi_model.reference.target.closing import Closing
from malachi_model.reference.target.messages import AddVnode, Fence, Fenced, Routed, SendTail
from malachi_model.reference.target.values import Log, Policy, Ring, Segment, Settings, Topic
from malachi_model.spec.vocabulary import (
    Broker,
    Range,
    RangeId,
    SegmentId,
    State,
    TopicName,
    VnodeId,
)

RING_SIZE = 1 << 32


# Views.


def head_of(log: Log) -> Segment | None:
    """Return the segment of a log that has no seal."""
    last = log.segments[-1] if log.segments else None
    return last if last is not None and last.seal is None else None


def listed_in(topic: Topic, segment_id: SegmentId) -> Segment | None:
    """Return a segment as a view lists it."""
    log = topic.logs.get(segment_id.range_id)
    for segment in () if log is None else log.segments:
        if segment.id == segment_id:
            return segment
    return None


def is_expired(topic: Topic, segment_id: SegmentId) -> bool:
    """Whether a view is new enough to know of a segment, and does not list it."""
    log = topic.logs.get(segment_id.range_id)
    is_known = log is not None and segment_id.seq < log.next_seq
    return is_known and listed_in(topic, segment_id) is None


def is_active(topic: Topic, range_id: RangeId) -> bool:
    """Whether a range takes records."""
    block = topic.metadata.ranges.get(range_id)
    return block is not None and block.state is State.ACTIVE


def is_key_of(block: Range, key: bytes | None) -> bool:
    """Whether a range owns the position of a key."""
    return position_of(key, block.keyspace_size) in range(block.key_start, block.key_end)


def range_of(topic: Topic, key: bytes | None) -> RangeId | None:
    """Return the active range that owns a key."""
    for range_id, block in topic.metadata.ranges.items():
        if block.state is State.ACTIVE and is_key_of(block, key):
            return range_id
    return None


def heads_in_line(topic: Topic, range_id: RangeId) -> list[Segment]:
    """Return the heads of a range's ancestors, oldest first, and then its own."""
    sources = (*topic.metadata.ranges[range_id].parents, range_id)
    return [head for source in sources if (head := head_of(topic.logs[source])) is not None]


def retired_heads(topic: Topic) -> list[Segment]:
    """Return the heads of the ranges that are not active."""
    return [
        head
        for range_id, log in topic.logs.items()
        if (head := head_of(log)) is not None and not is_active(topic, range_id)
    ]


def policy_of(settings: Settings, topic: Topic) -> Policy:
    """Return the policy that a topic names, or the default if that is missing or undefined."""
    listed = topic.metadata.topics.get(topic.name)
    name = None if listed is None else listed.policy
    if name is not None and name in settings.policies:
        return settings.policies[name]
    return settings.default_policy


def domains_of(settings: Settings, policy: Policy, brokers: Iterable[Broker]) -> int:
    """Count the domains of a policy that some brokers span."""
    return domains_covered(brokers, policy.spread_by, settings.attributes)


# The ring.


def subject_of(message: Routed) -> TopicName | AddVnode:
    """Return the name that a routed message is about, or the vnode that it adds."""
    name: TopicName | None
    match message:
        case messages.Fetch() | messages.OpenSegment():
            name = message.topic
        case messages.Operate():
            name = name_of(message.command)
        case messages.Forward(_, operation):
            if isinstance(operation, AddVnode):
                return operation
            name = operation.range_id.topic
        case _:
            name = message.segment_id.range_id.topic
    assert name is not None
    return name


def owner_in(settings: Settings, ring: Ring, subject: TopicName | AddVnode) -> VnodeId:
    """Return the vnode with the first token at or after a subject, or else with the lowest."""
    if len(ring) == 1:
        return next(iter(ring))
    if isinstance(subject, AddVnode):
        position = settings.tokens[subject.vnode]
    else:
        position = position_of(subject.encode(), RING_SIZE)
    tokens = sorted((settings.tokens[vnode], vnode) for vnode in ring)
    return next((vnode for token, vnode in tokens if token >= position), tokens[0][1])


def to_owner(settings: Settings, joined: Ring, message: Routed) -> Due:
    """Address a message as a node does that has heard of these vnodes."""
    return owner_in(settings, settings.first_ring | joined, subject_of(message)), message


# Closing a head.


def fences_of(head: Segment) -> list[Due]:
    """Return a `Fence` for each replica."""
    fence = Fence(head)
    return [(disk.broker, fence) for disk in head.replicas]


def after_report(closing: Closing, fenced: Fenced) -> tuple[Closing | None, list[Due]]:
    """Return a closing that has noted an end, or None if that is the seal, and the due tails."""
    head, ends = closing.segment, closing.ends
    if fenced.disk not in ends or ends[fenced.disk] < fenced.end:
        ends = ends.set(fenced.disk, fenced.end)
    if 2 * list(ends.values()).count(fenced.end) > len(head.replicas):
        return None, []
    tails: list[Due] = []
    if 2 * len(ends) > len(head.replicas):
        tails = [
            (longer.broker, SendTail(head, ends[shorter], shorter.broker))
            for longer in ends
            for shorter in ends
            if ends[shorter] < ends[longer]
        ]
    return Closing(head, ends), tails
