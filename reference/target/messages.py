"""Everything that clients and roles say to each other.

The network may lose, delay, repeat and reorder any message. So each message states a fact that
stays true, or asks for something that is harmless when it comes late or twice.
"""

from dataclasses import dataclass
from enum import Enum
from typing import ClassVar, NamedTuple

from malachi_model.reference.target.values import (
    Address,
    Disk,
    Membership,
    RequestId,
    Ring,
    Segment,
    Span,
    Topic,
)
from malachi_model.spec.commands import (
    BindTopicPolicy,
    CreateTopic,
    DeleteTopic,
    MergeRanges,
    SealTopic,
    SplitRange,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Created, Ok, Refusal
from malachi_model.spec.vocabulary import (
    Attributes,
    Broker,
    ConsumeCursor,
    Cursor,
    Group,
    Page,
    Placement,
    Range,
    RangeId,
    Record,
    SegmentId,
    TopicName,
    VnodeId,
)

# What a client can ask for.


@dataclass(frozen=True, slots=True)
class Produce:
    """Append a batch. The result is a `Placement`, or `Parts` if the batch had to be divided."""

    topic: TopicName
    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class Consume:
    """Read the next `Page` of a range. A page without records means: caught up."""

    range_id: RangeId
    cursor: ConsumeCursor
    max_records: int


@dataclass(frozen=True, slots=True)
class Describe:
    """List the `Ranges` of a topic."""

    topic: TopicName


@dataclass(frozen=True, slots=True)
class Roll:
    """Seal the head of a range, if it has one."""

    range_id: RangeId


@dataclass(frozen=True, slots=True)
class Commit:
    """Raise the position of a consumer group in a range. A lower cursor changes nothing."""

    group: Group
    range_id: RangeId
    cursor: Cursor


@dataclass(frozen=True, slots=True)
class GetCommitted:
    """Read the `Committed` position of a consumer group in a range."""

    group: Group
    range_id: RangeId


@dataclass(frozen=True, slots=True)
class AddVnode:
    """Let a vnode join the ring. It takes over a part of the topics of one other vnode."""

    vnode: VnodeId


@dataclass(frozen=True, slots=True)
class AddBroker:
    """Let a broker join, with its formatted disk and its attributes."""

    disk: Disk
    attributes: Attributes = Map()


@dataclass(frozen=True, slots=True)
class RetireBroker:
    """Take a broker out of service for good. If it is alive, healing drains it."""

    broker: Broker


@dataclass(frozen=True, slots=True)
class CheckHealth:
    """Ask whether healing has finished. The result is the cluster's `Health`."""


BrokerChange = AddBroker | RetireBroker
TopicCommand = CreateTopic | SealTopic | DeleteTopic | BindTopicPolicy | SplitRange | MergeRanges
VnodeOperation = Commit | GetCommitted | AddVnode | BrokerChange
"""What a frontend passes on to a vnode, which decides it."""
Operation = Produce | Consume | Describe | Roll | TopicCommand | VnodeOperation | CheckHealth


# What a client can be told, beside the replies of the documented protocol.


@dataclass(frozen=True, slots=True)
class Ranges:
    """All ranges of a topic, active and retired, by ascending id."""

    ranges: tuple[tuple[RangeId, Range], ...]


@dataclass(frozen=True, slots=True)
class Committed:
    """The position of a consumer group, or None if it has committed none."""

    cursor: Cursor | None


@dataclass(frozen=True, slots=True)
class Unavailable(Refusal):
    """The frontend could not find out. The request may have taken effect, or may still do so."""

    name: ClassVar[str] = "unavailable"
    is_definite: ClassVar[bool] = False


@dataclass(frozen=True, slots=True)
class NoSuchBroker(Refusal):
    """No broker of this name has joined."""

    name: ClassVar[str] = "no_such_broker"


@dataclass(frozen=True, slots=True)
class TooFewBrokers(Refusal):
    """Fewer brokers would be left than a segment has replicas. Add another one first."""

    name: ClassVar[str] = "too_few_brokers"


@dataclass(frozen=True, slots=True)
class Part:
    """What became of some records of a batch. The records of one key are in the same part."""

    places: tuple[int, ...]
    """Where these records are in the batch, counted from 0."""
    result: Placement | Refusal


@dataclass(frozen=True, slots=True)
class Parts:
    """The result of a batch whose keys fell into several ranges. Each record is in one part."""

    parts: tuple[Part, ...]


@dataclass(frozen=True, slots=True)
class Successor:
    """A range in which the keys of a retired range go on."""

    range_id: RangeId
    cursor: Cursor
    """Where its own records begin."""
    after: tuple[RangeId, ...]
    """The ranges that have to be read to their last pages first. A merge has two."""


@dataclass(frozen=True, slots=True)
class LastPage(Page):
    """The page at the end of a retired range. It has no records, and none will follow."""

    successors: tuple[Successor, ...] = ()
    """Empty if the topic was sealed."""


class Reason(Enum):
    """What keeps healing from being finished."""

    SILENT = "silent"
    """The node has not answered. A dead broker has to be retired."""
    BEHIND = "behind"
    """The vnode has not yet learned of a new disk, or of a change of the brokers."""
    RETIRED = "retired"
    """The segment lists a retired broker."""
    LOST = "lost"
    """The segment lists a disk that the broker no longer has."""
    DAMAGED = "damaged"
    SHORT = "short"
    """The copy ends below the seal."""


@dataclass(frozen=True, slots=True)
class Obstacle:
    """One thing that healing waits for: at a node, and perhaps for one segment."""

    reason: Reason
    node: Address
    segment_id: SegmentId | None = None


@dataclass(frozen=True, slots=True)
class Health:
    """Whether healing has finished, by reports that are newer than the request."""

    obstacles: tuple[Obstacle, ...]

    @property
    def is_healed(self) -> bool:
        """Whether nothing waits. Then one disk may be lost, counted from the request on."""
        return not self.obstacles


Result = Ok | Created | Placement | Parts | Page | LastPage | Ranges | Committed | Health | Refusal


# Between a client and a frontend.


@dataclass(frozen=True, slots=True)
class Request:
    """A client asks for an operation. A client that tries again uses a new id."""

    request: RequestId
    operation: Operation


@dataclass(frozen=True, slots=True)
class Response:
    """The one answer to a request."""

    request: RequestId
    result: Result


# To a store.


@dataclass(frozen=True, slots=True)
class Append:
    """Asks the primary of a head to give a batch its offsets, and to replicate it."""

    request: RequestId
    segment: Segment
    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class Replicate:
    """The primary sends a follower the records that it has not confirmed yet."""

    segment: Segment
    span: Span


@dataclass(frozen=True, slots=True)
class Holds:
    """A follower tells the primary that it stored the records below `end` before any fence."""

    segment: Segment
    disk: Disk
    end: int


@dataclass(frozen=True, slots=True)
class Fence:
    """Asks a replica of a head to take no more batches, and to say where its copy ends."""

    segment: Segment


@dataclass(frozen=True, slots=True)
class SendTail:
    """Asks a store to send another broker the records of a segment from `start` on."""

    segment: Segment
    start: int
    to: Broker


@dataclass(frozen=True, slots=True)
class Tail:
    """Records for a copy that lacks them. Those of a sealed segment reach up to its seal."""

    segment: Segment
    span: Span
    asker: Address
    """Who sent the `SendTail`."""
    is_reminder: bool = False
    """Whether it is empty because the records below its start were sent before."""


@dataclass(frozen=True, slots=True)
class Resend:
    """A store answers a reminder: the tail has not come, and its copy still ends at `start`."""

    segment: Segment
    start: int
    asker: Address


@dataclass(frozen=True, slots=True)
class Read:
    """Asks the primary of a head, or any replica of a sealed segment, for records."""

    request: RequestId
    segment: Segment
    start: int
    max_records: int


@dataclass(frozen=True, slots=True)
class Locate:
    """Asks a replica of a sealed segment whether a request's batch lies below the seal."""

    request: RequestId
    segment: Segment


@dataclass(frozen=True, slots=True)
class ListCopies:
    """Asks a store for its `Inventory`."""

    request: RequestId | None = None


@dataclass(frozen=True, slots=True)
class Remove:
    """Tells a store to delete a copy that is not listed."""

    segment_id: SegmentId
    moves: int | None
    """The segment's moves in a listing that lacks this broker; None if the segment has expired."""


@dataclass(frozen=True, slots=True)
class CheckDisk:
    """A vnode tells a store which disk it lists for the broker."""

    disk: Disk


@dataclass(frozen=True, slots=True)
class Probe:
    """A vnode asks a store whether it has the disk that a proposed head lists."""

    disk: Disk
    proposal: int


# From a store.


@dataclass(frozen=True, slots=True)
class Stored:
    """A request's batch begins at this offset, and a majority of the replicas has stored it."""

    request: RequestId
    segment_id: SegmentId
    offset: int


@dataclass(frozen=True, slots=True)
class Absent:
    """A request's batch is not part of this segment, and never will be."""

    request: RequestId
    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class Closed:
    """The primary no longer serves this head. A batch may or may not be part of the segment."""

    request: RequestId
    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class Served:
    """Records that are part of the segment for good. If empty, no more are acknowledged."""

    request: RequestId
    segment_id: SegmentId
    span: Span


@dataclass(frozen=True, slots=True)
class PastEnd:
    """A read of a head begins beyond all that its primary has acknowledged."""

    request: RequestId
    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class Fenced:
    """A replica's copy is fenced, and holds all records below `end`, which take `size` bytes."""

    segment_id: SegmentId
    disk: Disk
    end: int
    size: int


class Status(Enum):
    """What a store can do with its copy of a segment."""

    OPEN = "open"
    FENCED = "fenced"
    """It serves its records, and counts for no further acknowledgement."""
    DAMAGED = "damaged"
    """Its records and its fence are gone. It has no say until healing has filled it again."""
    REMOVED = "removed"
    """It was deleted. The store remembers that, and otherwise treats it like a damaged one."""


@dataclass(frozen=True, slots=True)
class CopyReport:
    """One line of an inventory."""

    status: Status
    end: int
    size: int
    move: int
    """The latest move of the segment for which healing has made or confirmed this copy."""


@dataclass(frozen=True, slots=True)
class Inventory:
    """The copies on a store's disk, without the removed ones."""

    disk: Disk
    copies: Map[SegmentId, CopyReport]
    request: RequestId | None = None


@dataclass(frozen=True, slots=True)
class Formatted:
    """A store tells a vnode that the disk which it lists is gone, and which disk came after it."""

    old: Disk
    new: Disk


@dataclass(frozen=True, slots=True)
class Present:
    """This disk was there after the vnode had made this proposal."""

    disk: Disk
    proposal: int


# To a vnode. A coordinator needs no reply to its commands, so they have no request.


@dataclass(frozen=True, slots=True)
class Place:
    """A cursor with its range."""

    range_id: RangeId
    cursor: Cursor


@dataclass(frozen=True, slots=True)
class Fetch:
    """Asks for a `View` of a topic: a brief one that shows a segment or a place, or else all."""

    request: RequestId
    topic: TopicName
    segment_id: SegmentId | None = None
    place: Place | None = None


@dataclass(frozen=True, slots=True)
class OpenSegment:
    """Asks that the range of a key gets a head, if possible without the suspected brokers."""

    request: RequestId
    topic: TopicName
    key: bytes | None
    suspects: frozenset[Broker]


@dataclass(frozen=True, slots=True)
class RecordSeal:
    """A majority of a head's replicas has been fenced at exactly this end."""

    request: RequestId | None
    segment_id: SegmentId
    end: int
    size: int


@dataclass(frozen=True, slots=True)
class Operate:
    """An operator's command, for the version of the topic that the frontend has just read."""

    request: RequestId
    command: TopicCommand
    version: int


@dataclass(frozen=True, slots=True)
class Forward:
    """An operation that the vnode decides alone."""

    request: RequestId
    operation: VnodeOperation


@dataclass(frozen=True, slots=True)
class MoveReplica:
    """`new` has a whole copy for the move after `moves`. Asks to list it in the place of `old`."""

    segment_id: SegmentId
    moves: int
    old: Disk
    new: Disk


@dataclass(frozen=True, slots=True)
class Expire:
    """Asks to stop listing a sealed segment, and all earlier ones of its range."""

    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class ListTopics:
    """Asks for a `View` of each topic, and for the ring if the vnode knows more than this one."""

    ring: Ring
    suspects: frozenset[Broker] = frozenset()
    new_disks: frozenset[Disk] = frozenset()
    """The disks that have reported to the coordinator, and are not their brokers' first."""


@dataclass(frozen=True, slots=True)
class Audit:
    """Asks a vnode for all that it lists, and all that it may list."""

    request: RequestId


@dataclass(frozen=True, slots=True)
class Entry:
    """All that a vnode keeps under one name. It moves to another vnode in one piece."""

    topic: Topic
    positions: Map[tuple[Group, RangeId], Cursor] = Map()
    decided: Map[Address, tuple[int, Result]] = Map()
    """For each client, the number and the result of its latest command or commit."""


@dataclass(frozen=True, slots=True)
class Handover:
    """A vnode gives a new one the names that it now owns, and has stopped serving them."""

    ring: Ring
    disks: Map[Broker, Disk]
    entries: Map[TopicName, Entry]
    membership: Membership = Membership()  # noqa: RUF009 - it is frozen


@dataclass(frozen=True, slots=True)
class Joined:
    """A new vnode has stored its handover."""


# From a vnode.


@dataclass(frozen=True, slots=True)
class View:
    """A topic, as its vnode had it when the question arrived."""

    request: RequestId | None
    topic: Topic
    spared: frozenset[Broker] = frozenset()
    """For a coordinator: the brokers that have not been suspected for the whole grace period."""


@dataclass(frozen=True, slots=True)
class Members:
    """These brokers have joined, and these are retired."""

    membership: Membership


@dataclass(frozen=True, slots=True)
class Audited:
    """What a vnode knew when an `Audit` arrived."""

    request: RequestId
    vnode: VnodeId
    ring: Ring
    membership: Membership
    disks: Map[Broker, Disk]
    segments: tuple[Segment, ...]


@dataclass(frozen=True, slots=True)
class Decided:
    """The vnode's result of a request."""

    request: RequestId
    result: Result


@dataclass(frozen=True, slots=True)
class Moved:
    """These vnodes have joined. The request, if there is one, has to be sent again."""

    request: RequestId | None
    ring: Ring


ToStore = (
    Append
    | Replicate
    | Holds
    | Fence
    | SendTail
    | Tail
    | Read
    | Locate
    | ListCopies
    | Remove
    | CheckDisk
    | Probe
    | Resend
)
Routed = Fetch | OpenSegment | RecordSeal | Operate | Forward | MoveReplica | Expire
"""The messages that only one vnode may answer. The ring says which."""
ToVnode = Routed | ListTopics | Handover | Joined | Formatted | Present | Members | Audit
ToFrontend = (
    Request
    | View
    | Decided
    | Moved
    | Stored
    | Absent
    | Closed
    | Served
    | Fenced
    | PastEnd
    | Audited
    | Inventory
)
ToCoordinator = View | Moved | Inventory | Fenced | Members
Message = ToStore | ToVnode | ToFrontend | ToCoordinator | Response


class Send(NamedTuple):
    """A message that a step sends. It leaves after the step's durable state is written."""

    to: Address
    message: Message


Sends = tuple[Send, ...]
