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
    """Append a batch, whose records share one key. The result is a `Placement`."""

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


TopicCommand = CreateTopic | SealTopic | DeleteTopic | BindTopicPolicy | SplitRange | MergeRanges
VnodeOperation = Commit | GetCommitted | AddVnode
"""What a vnode decides alone. A frontend only passes it on."""
Operation = Produce | Consume | Describe | Roll | TopicCommand | VnodeOperation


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


Result = Ok | Created | Placement | Page | Ranges | Committed | Refusal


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


@dataclass(frozen=True, slots=True)
class Formatted:
    """A store tells a vnode that the disk which it lists is gone, and which disk came after it."""

    old: Disk
    new: Disk


# To a vnode. A coordinator needs no reply to its commands, so they have no request.


@dataclass(frozen=True, slots=True)
class Fetch:
    """Asks for a `View` of a topic."""

    request: RequestId
    topic: TopicName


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


@dataclass(frozen=True, slots=True)
class Joined:
    """A new vnode has stored its handover."""


# From a vnode.


@dataclass(frozen=True, slots=True)
class View:
    """A topic, as its vnode had it when the question arrived."""

    request: RequestId | None
    topic: Topic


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
)
Routed = Fetch | OpenSegment | RecordSeal | Operate | Forward | MoveReplica | Expire
"""The messages that only one vnode may answer. The ring says which."""
ToVnode = Routed | ListTopics | Handover | Joined | Formatted
ToFrontend = Request | View | Decided | Moved | Stored | Absent | Closed | Served | Fenced
ToCoordinator = View | Moved | Inventory | Fenced
Message = ToStore | ToVnode | ToFrontend | ToCoordinator | Response


class Send(NamedTuple):
    """A message that a step sends. It leaves after the step's durable state is written."""

    to: Address
    message: Message


Sends = tuple[Send, ...]
