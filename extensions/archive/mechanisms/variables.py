"""The values of a scope's state variables: batches and fences in transit, copies, and reads.

Each value drops all data that no rule will read again. So two states with the same future are
equal, and the search visits only one.
"""

from dataclasses import dataclass
from typing import Any, NamedTuple

from malachi_model.checker.invariants import projection
from malachi_model.checker.invariants.projection import (
    IdentityCached,
    blocks_in,
    segments_in,
)
from malachi_model.checker.rules.first_topic import TOPIC
from malachi_model.reference.calling import Healing, PendingRead
from malachi_model.reference.coordinating import FenceAnswer
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec import truth
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Refusal, ReplicateReply
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    ByteSize,
    ConsumeCursor,
    Count,
    Dispatch,
    Group,
    Offset,
    Page,
    Position,
    RangeId,
    Record,
    Roll,
    SegmentId,
    Sequence,
)


def stored_at(sent: Dispatch, last: Offset) -> str:
    """Format a batch's offsets as `stored at 2` or `stored at 2 to 4`; `last` is the last one."""
    # Strings are compared, because comparing symbolic integers would split a path of a proof.
    ends = dict.fromkeys((f"{last - sent.count + 1}", f"{last}"))
    return f"stored at {' to '.join(ends)}"


def listed_ranges(view: View) -> truth.Blocks:
    """Return the ranges that a view lists for the topic."""
    return blocks_in(view, TOPIC)


def topic_listing(view: View) -> truth.Listing:
    """Return the segments that a view lists for all ranges of the topic."""
    return segments_in(view, TOPIC)


@dataclass(frozen=True, slots=True)
class Sent:
    """A batch on its way to the primary."""

    dispatch: Dispatch
    is_again: bool
    """Whether the batch is being resent, after a refusal caused by its frontend's own fence.

    A batch is resent in this way only once.
    """


@dataclass(frozen=True, slots=True)
class Answered:
    """The primary's answer to a batch, on its way back to the frontend."""

    dispatch: Dispatch
    reply: ReplicateReply
    is_again: bool


@dataclass(frozen=True, slots=True)
class Held:
    """A batch that its segment refused because the batch's own frontend had fenced it.

    The frontend holds the batch, and plans it again once the segment is sealed.
    """

    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class Failed:
    """A batch that the client was told has failed. It may still be stored in the log."""


Batch = None | Sent | Answered | Held | truth.Acknowledged | Failed
"""The state of a batch; None before it is planned. An acknowledged batch stays in the state."""


class Closed(NamedTuple):
    """The answer to a fence: the segment's end offset and its size in bytes."""

    end: Offset
    byte_size: ByteSize


@dataclass(frozen=True, slots=True)
class Fence:
    """One frontend's fence of one segment: the request, or the answer on its way back."""

    roll: Roll
    closed: Closed | None = None

    @property
    def closing(self) -> truth.Closing:
        """The fence's answer as a `Closing`, the type that invariants take as an argument."""
        assert self.closed is not None, "the fence is answered"
        return truth.Closing(self.roll.segment_id, self.roll.start_offset, *self.closed)


@dataclass(frozen=True, slots=True)
class Copies:
    """The replicas of a segment: the primary's log, and one log that represents all followers."""

    primary: Log
    majority: Log


@IdentityCached
def stored_in(copies: Copies) -> truth.Stored:
    """Convert a segment's replicas to `Stored`, the type that invariants take as an argument."""
    return truth.Stored(projection.copy_of(copies.primary), projection.copy_of(copies.majority))


@dataclass(frozen=True, slots=True)
class Reading:
    """The state of one frontend's control plane reads, of which at most one is under way."""

    left: int
    """The number of reads that the frontend may still begin."""
    view: View | None = None
    """The result of a read of the control plane that has not replaced the view yet."""
    is_recovering: bool = False
    """Whether the frontend has refreshed its view, but not yet learned where its range ends."""


def record_of(frontend: str, batch: int, record: int) -> Record:
    """Return a record without a key, whose value is unique to this frontend, batch and index."""
    return Record(key=None, value=f"{frontend}.{batch}.{record}".encode())


Logs = Map[SegmentId, Log]
"""The primary's log of each segment that a batch or a fence has reached."""


@dataclass(frozen=True, slots=True)
class Reshaping:
    """The progress of one frontend's split or merge."""

    left: int
    """The number of attempts at the split or merge that are left."""
    ready: tuple[RangeId, ...] = ()
    """The parent ranges that are ready to be split or merged: all their segments are sealed."""
    fence: Fence | None = None
    """The fence under way for the next range to split or merge: the request, or its answer."""
    is_under_way: bool = False
    is_done: bool = False
    """Whether the control plane has confirmed the split or merge."""


def range_of(seq: int) -> RangeId:
    """Return the id of the topic's range with this sequence number."""
    return RangeId(TOPIC, Sequence(seq))


def record_with_key(frontend: str, batch: int, key: str) -> Record:
    """Return a record with the given key, whose value is unique to this frontend and batch."""
    return Record(key=key.encode(), value=f"{frontend}.{batch}".encode())


def position_of(key: bytes | None, _size: int) -> Position:
    """Return a key's position in the keyspace: in these scopes, the key read as an integer."""
    assert key is not None, "every record of this scope has a key"
    return Position(int(key))


@dataclass(frozen=True, slots=True)
class Orphan:
    """A batch on its way whose frontend has restarted: nobody waits for the answer."""

    dispatch: Dispatch


SPARE = Broker("b4")
"""A broker that holds nothing at first, and may be given copies."""


@dataclass(frozen=True, slots=True)
class FailingOver:
    """A failover in progress: the brokers that it fences, and their answers so far."""

    segment_id: SegmentId
    start: Offset
    asked: tuple[Broker, ...]
    """The brokers that the failover fences, in the order of the replica set."""
    failed: tuple[Broker, ...] = ()
    """The brokers whose copies were reported as failed."""
    answers: tuple[FenceAnswer, ...] = ()
    """The answers so far, sorted by broker so that their order of arrival does not matter."""

    def with_answer(self, answer: FenceAnswer) -> FailingOver:
        """Return this failover with one more answer added."""
        heard = sorted((*self.answers, answer), key=lambda each: each.broker)
        return replace(self, answers=tuple(heard))

    @property
    def asking(self) -> truth.Asking:
        """The brokers to fence and their answers so far, as the type that invariants take."""
        ends = tuple((each.broker, each.end_offset) for each in self.answers)
        return truth.Asking(self.segment_id, self.asked, self.failed, ends)

    def is_waiting_for(self, broker: Broker) -> bool:
        """Return whether the failover has to fence a broker, and has no answer from it yet."""
        return broker in self.asked and all(each.broker != broker for each in self.answers)


@dataclass(frozen=True, slots=True)
class Probed:
    """The coordinator's state after it found the primary of an active segment fenced."""

    segment_id: SegmentId
    end: Offset
    byte_size: ByteSize


@dataclass(frozen=True, slots=True)
class Expiring:
    """The coordinator's progress in removing an expired segment.

    It holds whether the control plane still lists the segment, and which brokers still have a copy.
    """

    segment_id: SegmentId
    brokers: tuple[Broker, ...]
    """The brokers that still have a copy, sorted so that the order of removal does not matter."""
    is_listed: bool = True

    def without(self, broker: Broker) -> Expiring | None:
        """Return this removal with one broker's copy done, or None if nothing is left to do."""
        left = tuple(each for each in self.brokers if each != broker)
        return replace(self, brokers=left) if left or self.is_listed else None


@dataclass(frozen=True, slots=True)
class Scrubbing:
    """The coordinator's state while it still has to delete the copy of a former replica."""

    segment_id: SegmentId
    broker: Broker

    @property
    def brokers(self) -> tuple[Broker, ...]:
        """The broker whose copy is still to be deleted, as a tuple of one."""
        return (self.broker,)

    def without(self, _: Broker) -> None:
        """Return None: the coordinator's job is over once its only copy is handled."""


Pass = None | FailingOver | Probed | Expiring | Healing | Scrubbing
Copy = Log | None


@dataclass(frozen=True, slots=True)
class Reader:
    """A consumer: how many pages it may still read, its cursor, and the records that it got."""

    left: int
    cursor: ConsumeCursor = START
    delivered: tuple[truth.Delivered, ...] = ()


def halves_by_broker(
    brokers: tuple[Broker, ...], values: tuple[Any, ...]
) -> tuple[dict[Broker, Any], dict[Broker, Any]]:
    """Split `values`, such as all copies and then all up flags, into two dicts keyed by broker."""
    first, second = values[: len(brokers)], values[len(brokers) :]
    return dict(zip(brokers, first, strict=True)), dict(zip(brokers, second, strict=True))


def copy_name(broker: Broker, segment: int) -> str:
    """Return the name of the state variable that holds a broker's copy of a segment: `b1.s0`."""
    return f"{broker}.s{segment}"


GROUP = Group("g")
Past = Map[SegmentId, tuple[Record, ...]]
"""Each segment's acknowledged records, kept even after they expire, for the invariants."""


def acked_in(past: Past, range_id: RangeId) -> tuple[Record, ...]:
    """Return all records that were ever acknowledged in a range, in the order of its segments."""
    own = (held for segment_id, held in sorted(past.items()) if segment_id.range_id == range_id)
    return tuple(record for records in own for record in records)


@dataclass(frozen=True, slots=True)
class Left:
    """How many changes of each kind may still happen to a topic while a consumer reads it.

    Changes of different kinds may come in any order.
    """

    keys: tuple[int, ...] = ()
    """The keys of the records that are still to be produced, in this order."""
    spares: int = 0
    """The number of batches that may still open a head segment and then get lost."""
    rolls: int = 0
    shapes: tuple[tuple[int, ...], ...] = ()
    """The ranges still to be split, or pairs of ranges to be merged, in this order."""
    own: tuple[tuple[int, ...], ...] = ()
    """The splits and merges that the consumer's own frontend runs, in the form of `shapes`."""
    expiries: int = 0
    shortages: int = 0
    """The number of batches that may still reach their primary but not a majority."""
    failovers: int = 0
    deaths: int = 0
    """The number of restarts of the writing frontend."""
    remakes: int = 0
    """How often the topic is deleted and created again."""


@dataclass(frozen=True, slots=True)
class PageUnderWay:
    """A page on its way to the consumer, with its requested size and the stores it came from."""

    budget: Count
    answer: Page | Refusal
    reads: tuple[tuple[Broker, SegmentId], ...]
    """The stores that were asked, in order."""
    is_failed: bool = False
    """Whether one of the stores answered with an error."""


@dataclass(frozen=True, slots=True)
class Consumer:
    """A consumer of one range, with its cursor and its pending page."""

    range_id: RangeId
    cursor: ConsumeCursor = START
    asked: PageUnderWay | None = None
    promised: ConsumeCursor | None = None
    """The cursor of the consumer's last confirmed commit, kept only for the invariants."""


@dataclass(frozen=True, slots=True)
class Troubles:
    """The remaining budget of faults and other events for the reading frontend and its consumer."""

    failures: int = 0
    """The number of reads that a store answers with an error."""
    restarts: int = 0
    mutes: int = 0
    """How often primaries may fail to answer when the frontend asks where segments end."""
    commits: int = 0
    crashes: int = 0
    """The number of times that the consumer restarts from its committed cursor."""


def spend[Counts: (Left, Troubles)](left: Counts, count: str) -> Counts:
    """Return a copy of the budget `left` with one use of the field named `count` removed.

    A number is decremented, and a tuple loses its first item.
    """
    value = getattr(left, count)
    fewer: dict[str, Any] = {count: value[1:] if isinstance(value, tuple) else value - 1}
    return replace(left, **fewer)


@dataclass(frozen=True, slots=True)
class CommandResult:
    """The result of a frontend's call: the commands that it sent, their replies, and its reply."""

    heard: tuple[tuple[Command, CommandReply], ...]
    reply: CommandReply


@dataclass(frozen=True, slots=True)
class Reads:
    """The state of one frontend's control plane reads, of which several may be under way."""

    left: int
    """The number of reads that the frontend may still begin."""
    begun: tuple[PendingRead, ...] = ()
    """The reads under way, in the order in which they began."""

    def begin(self, begun: PendingRead) -> Reads:
        """Return a copy with one more read in progress, and one fewer left in the budget."""
        return Reads(self.left - 1, (*self.begun, begun))

    def with_commands(self, commands: tuple[Command, ...]) -> Reads:
        """Return a copy in which `commands` are added to each pending read's `since`.

        These are the frontend's own commands that succeeded after the read began.
        """
        later = tuple(replace(each, since=each.since + commands) for each in self.begun)
        return Reads(self.left, later)
