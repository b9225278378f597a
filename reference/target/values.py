"""The nouns of the target protocol: disks, records, segments, topics and settings."""

from dataclasses import dataclass
from typing import NamedTuple

from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.hashing import position_of
from malachi_model.reference.producing import encoded_size
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Attributes,
    Broker,
    PolicyName,
    Range,
    RangeId,
    Record,
    SegmentId,
    State,
    TopicName,
    VnodeId,
)

Address = str
"""The name of a node or of a client. A store has the name of its broker."""


class RequestId(NamedTuple):
    """A request of a client. A client has one request at a time, and numbers them upward."""

    client: Address
    number: int


class Disk(NamedTuple):
    """One disk of a broker. A broker that returns blank has a disk with another id."""

    broker: Broker
    id: int
    """Drawn when the disk is formatted. Ids are only compared for equality."""


@dataclass(frozen=True, slots=True)
class Span:
    """Consecutive records of a segment, each with the request that produced it."""

    start: int
    records: tuple[Record, ...] = ()
    requests: tuple[RequestId, ...] = ()

    @property
    def end(self) -> int:
        """The offset after the last record."""
        return self.start + len(self.records)

    @property
    def size(self) -> int:
        """How many bytes the records take."""
        return sum(encoded_size(record) for record in self.records)

    def between(self, start: int, end: int) -> "Span":
        """Return the records from `start` up to `end`. The span must not begin after `start`."""
        part = slice(start - self.start, max(start, end) - self.start)
        return Span(start, self.records[part], self.requests[part])

    def followed_by(self, other: "Span") -> "Span":
        """Return this span with the records of one that starts at its end."""
        return Span(self.start, self.records + other.records, self.requests + other.requests)

    def offset_of(self, request: RequestId) -> int | None:
        """Return the offset of a request's first record, or None if the span has none."""
        if request not in self.requests:
            return None
        return self.start + self.requests.index(request)


@dataclass(frozen=True, slots=True)
class Seal:
    """Where a segment ends, for good."""

    end: int
    size: int
    sealed_at: int


@dataclass(frozen=True, slots=True)
class Segment:
    """A run of a range's offsets, as a vnode lists it. Without a seal, it is the range's head."""

    id: SegmentId
    start: int
    replicas: tuple[Disk, ...]
    """Always as many as are configured. They change only after the seal."""
    opened_at: int
    seal: Seal | None = None
    moves: int = 0
    """How often one of the replicas has been replaced."""

    @property
    def primary(self) -> Disk:
        """The only replica that assigns offsets."""
        return self.replicas[0]

    @property
    def majority(self) -> int:
        """How many replicas form a quorum. Any two quorums share a replica."""
        return len(self.replicas) // 2 + 1


@dataclass(frozen=True, slots=True)
class Log:
    """The segments of one range. It outlives them, so that no offset or id is used twice."""

    start: int = 0
    """The first offset that has not expired."""
    segments: tuple[Segment, ...] = ()
    """Oldest first, without gaps. Only the last one can lack a seal."""
    next_seq: int = 0

    @property
    def head(self) -> Segment | None:
        """The segment that takes records, if there is one."""
        if self.segments and self.segments[-1].seal is None:
            return self.segments[-1]
        return None

    @property
    def edge(self) -> int:
        """The offset at which the sealed segments end."""
        for segment in reversed(self.segments):
            if segment.seal is not None:
                return segment.seal.end
        return self.start


@dataclass(frozen=True, slots=True)
class Topic:
    """What a vnode lists under one name. It stays when the topic of that name is deleted."""

    name: TopicName
    metadata: Metadata = Metadata()  # noqa: RUF009 - it is frozen
    """The topic and its ranges, as the documented control plane keeps them. It has no segments."""
    logs: Map[RangeId, Log] = Map()
    """One for each range that a topic of this name has ever had."""
    version: int = 0
    """How many commands of operators have changed it."""

    @property
    def exists(self) -> bool:
        """Whether a topic has this name now."""
        return self.name in self.metadata.topics

    def is_active(self, range_id: RangeId) -> bool:
        """Whether a range takes records: it is not split, merged, sealed or deleted."""
        block = self.metadata.ranges.get(range_id)
        return block is not None and block.state is State.ACTIVE

    def range_for(self, key: bytes | None) -> RangeId | None:
        """Return the active range that owns a key. A sealed or deleted topic has none."""
        for range_id, block in self.metadata.ranges.items():
            if block.state is State.ACTIVE and owns(block, key):
                return range_id
        return None

    def head_before(self, range_id: RangeId) -> Segment | None:
        """Return the head that a range's next segment has to wait for: its own or an ancestor's."""
        for source in (*self.metadata.ranges[range_id].parents, range_id):
            if (head := self.logs[source].head) is not None:
                return head
        return None

    def retired_head(self) -> Segment | None:
        """Return a head whose range is no longer active, and which therefore has to be closed."""
        for range_id in sorted(self.logs):
            head = self.logs[range_id].head
            if head is not None and not self.is_active(range_id):
                return head
        return None

    def segment(self, segment_id: SegmentId) -> Segment | None:
        """Return a segment, or None if it is not listed."""
        log = self.logs.get(segment_id.range_id, Log())
        place = segment_id.seq - (log.next_seq - len(log.segments))
        return log.segments[place] if 0 <= place < len(log.segments) else None

    def has_expired(self, segment_id: SegmentId) -> bool:
        """Whether a segment was listed and is no more. A view that is too old to know says no."""
        log = self.logs.get(segment_id.range_id, Log())
        return segment_id.seq < log.next_seq - len(log.segments)


def owns(block: Range, key: bytes | None) -> bool:
    """Whether a key falls into a range."""
    return block.key_start <= position_of(key, block.keyspace_size) < block.key_end


@dataclass(frozen=True, slots=True)
class Policy:
    """Where a topic's copies lie, and how long its records stay."""

    spread_by: str | None = None
    """The attribute of brokers, such as `rack`, whose values a segment should span."""
    min_domains: int | None = None
    """Makes the policy hard: no segment is opened that spans fewer of these values."""
    retention: RetentionPolicy = RetentionPolicy()  # noqa: RUF009 - it is frozen


Ring = frozenset[VnodeId]
"""The vnodes that a node knows to have joined. None ever leaves, so two rings merge by union."""


@dataclass(frozen=True, slots=True)
class Settings:
    """What every node is told when the cluster is formed. It never changes."""

    first_disks: tuple[Disk, ...]
    """One for each broker."""
    replicas: int = 3
    attributes: Map[Broker, Attributes] = Map()
    tokens: Map[VnodeId, int] = Map({VnodeId("v1"): 0})
    """The place on the ring of each vnode, also of those that have not joined yet."""
    first_ring: Ring = frozenset({VnodeId("v1")})
    policies: Map[PolicyName, Policy] = Map()
    default_policy: Policy = Policy()
    """For a topic that is bound to no policy, or to a name that is not defined."""
    segment_max_bytes: int = 64 * 1024
    segment_max_age_ms: int | None = None
    patience: int = 2
    """After this many ticks without an answer from a primary, a frontend closes the segment."""
    timeout: int = 8
    """After this many ticks, a frontend gives a request up."""

    def __post_init__(self) -> None:
        if not 1 <= self.replicas <= len(self.first_disks):
            raise ValueError(
                f"replicas is {self.replicas}, and must be from 1 to the number of brokers, "
                f"which is {len(self.first_disks)}"
            )
        if len(set(self.tokens.values())) < len(self.tokens):
            raise ValueError("two vnodes have the same token")

    def policy_of(self, topic: Topic) -> Policy:
        """Return the policy that applies to a topic."""
        listed = topic.metadata.topics.get(topic.name)
        if listed is None or listed.policy is None:
            return self.default_policy
        return self.policies.get(listed.policy, self.default_policy)
