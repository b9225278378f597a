"""The happenings: the cluster's internal events. Unlike facts, they never reach the observer.

`malachi/cluster/known_bugs.py` and `cluster/monitors.py` inspect them.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Literal, NamedTuple

from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import Copy, FenceAnswer
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply, ReadReply
from malachi_model.spec.vocabulary import (
    Broker,
    Dispatch,
    HistoryCursor,
    Offset,
    Placement,
    RangeId,
    Record,
    Segment,
    SegmentId,
    VnodeId,
)


class Applied(NamedTuple):
    """The control plane has applied or refused a command."""

    command: Command
    reply: CommandReply
    caller: str
    """The frontend that waits for the reply; empty if none does."""
    before: View
    after: View


class Replied(NamedTuple):
    """A frontend has received the reply to a command, or has stopped waiting for it."""

    command: Command
    reply: CommandReply
    held: View
    came: View
    is_answered: bool


class Copied(NamedTuple):
    """A broker has changed its copy of a segment, or has refused a batch."""

    action: Literal["append", "copy", "fence", "drop"]
    broker: Broker
    segment_id: SegmentId
    before: Log | None
    log: Log | None
    reply: object = None
    dispatch: Dispatch | None = None
    reached: frozenset[Broker] = frozenset()
    """The followers that the batch reached."""


class Turned(NamedTuple):
    """A call has taken a frontend's state from `before` to `after`, which may be the same."""

    before: Frontend
    after: Frontend


class Installed(NamedTuple):
    """A frontend has replaced its view with a read of the control plane."""

    before: View
    read: View
    replayed: tuple[Command, ...]
    view: View
    since: tuple[Command, ...]
    """The commands that the frontend has journaled since the read began."""
    unread: frozenset[VnodeId]


class BatchRefused(NamedTuple):
    """A frontend learns that a segment, which is already sealed, has refused its batch."""

    segment_id: SegmentId


class Promised(NamedTuple):
    """A frontend tells a client that its records are stored."""

    placements: tuple[Placement, ...]


class Paged(NamedTuple):
    """A frontend is about to serve a range to a consumer."""

    range_id: RangeId


class Unanswered(NamedTuple):
    """A frontend has finished a recovery in which the primary of a range did not answer."""

    range_id: RangeId
    before: Frontend
    """The frontend before the recovery."""


class Served(NamedTuple):
    """A broker has answered a read."""

    segment_id: SegmentId
    offset: Offset
    reply: ReadReply
    has_copy: bool


class Passed(NamedTuple):
    """The coordinator has finished looking for head segments that it must seal."""

    view: View


class BatchSent(NamedTuple):
    """A frontend sends a batch to a segment."""

    segment_id: SegmentId


class Asked(NamedTuple):
    """A frontend's question to a store during a read, with the records that it got."""

    broker: Broker
    segment_id: SegmentId
    offset: Offset
    records: tuple[Record, ...]


class Read(NamedTuple):
    """A frontend has answered one call of any kind of read."""

    call: str
    range_id: RangeId
    start: HistoryCursor
    asked: Sequence[Asked]
    reply: object


class FailingOver(NamedTuple):
    """A failover has chosen the segments to fence, or after the fences those to seal."""

    metadata: Metadata
    live: Collection[Broker]
    damaged: Collection[Copy]
    chosen: Collection[SegmentId]
    heard: Sequence[tuple[SegmentId, FenceAnswer]] | None = None
    """The answers to its fences; None before it has sent any."""


class Probed(NamedTuple):
    """The coordinator has looked for fenced copies of active segments, and planned its seals."""

    metadata: Metadata
    plan: Sequence[Command]
    left_to_failover: Collection[SegmentId] = ()
    """The heads that a failover seals instead (TDY-35)."""


class Removed(NamedTuple):
    """A broker has been told to delete its copy of a segment."""

    before: Log | None
    left: Log | None


class OrphansChosen(NamedTuple):
    """The sweep for orphans has chosen which of the stored segments to delete."""

    metadata: Metadata
    stored: Collection[SegmentId]
    chosen: Collection[SegmentId]
    unsure: Collection[SegmentId]
    """Those that came after it had listed the disks, or whose vnode did not answer."""


class Missed(NamedTuple):
    """An order, such as to delete a copy, has not reached its broker."""

    segment_id: SegmentId
    broker: Broker


class Measured(NamedTuple):
    """A recovery has chosen a head's end. `answers` says where each live replica ends."""

    segment_id: SegmentId
    segment: Segment
    answers: Mapping[Broker, Offset]
    end: Offset | None
    asks_followers: bool = True
    """False if only the primary was asked, as in the documented protocol."""


class SourceMissing(NamedTuple):
    """Healing has found no copy to give to the spare. `answers` has those of the live replicas."""

    segment_id: SegmentId
    segment: Segment
    answers: Mapping[Broker, Log | None]


class Naming(NamedTuple):
    """Healing has made its copy, and is about to name it. `seen` is the segment before the copy."""

    segment_id: SegmentId
    seen: Segment
    spare: Broker
    is_copied: bool
    """False if the rules name the spare although it has never got the copy."""


class Cleared(NamedTuple):
    """A broker has got the order to delete its copy, because the given move has replaced it."""

    segment_id: SegmentId
    broker: Broker
    move: int
    is_obeyed: bool


class Wiped(NamedTuple):
    """A broker has got the order to delete its copy, because the segment's topic was deleted."""

    segment_id: SegmentId
    broker: Broker


class Doubting(NamedTuple):
    """A read has reached the horizon of a range in which a primary has answered with `end`."""

    segment_id: SegmentId
    end: Offset
    is_refused: bool


class VersionCounted(NamedTuple):
    """The control plane has judged an operator's command, and so may have a new version."""

    reply: CommandReply
    before: int
    after: int


class Landed(NamedTuple):
    """A command that nobody waits for has reached the control plane."""

    command: Command
    version: int
    current: int
    """The version of the command's topic before it landed."""
    is_applied: bool


Happening = (
    Applied
    | Replied
    | Copied
    | Turned
    | Installed
    | BatchRefused
    | Promised
    | Paged
    | Unanswered
    | Served
    | Passed
    | BatchSent
    | Read
    | FailingOver
    | Probed
    | Removed
    | OrphansChosen
    | Missed
    | Measured
    | SourceMissing
    | Naming
    | Cleared
    | Wiped
    | Doubting
    | VersionCounted
    | Landed
)
