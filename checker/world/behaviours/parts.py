"""What stands between the participants: batches and fences on their way, copies, reads.

A part is small on purpose: what no rule reads any more is not kept, so that two states that can
do the same things are the same state.
"""

from dataclasses import dataclass
from typing import Any, NamedTuple, TypeVar

from malachi_model.checker.invariants import projection
from malachi_model.checker.invariants.projection import Remembering, blocks_in, segments_in
from malachi_model.reference.calling import Healing, PendingRead
from malachi_model.reference.coordinating import FenceAnswer
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Refusal, ReplicateReply
from malachi_model.spec.truth import (
    Acknowledged,
    Asking,
    Blocks,
    Closing,
    Delivered,
    Listing,
    Stored,
)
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
    TopicName,
)

TOPIC = TopicName("t")
RANGE = RangeId(TOPIC, Sequence(0))
BROKERS = (Broker("b1"), Broker("b2"), Broker("b3"))


def segment_of(seq: int) -> SegmentId:
    """The segment of the range with this sequence."""
    return SegmentId(RANGE, Sequence(seq))


def blocks_of(view: View) -> Blocks:
    """Return the ranges that a view lists for the topic."""
    return blocks_in(view, TOPIC)


def listing_of(view: View) -> Listing:
    """Return the segments that a view lists for all ranges of the topic."""
    return segments_in(view, TOPIC)


@dataclass(frozen=True, slots=True)
class Sent:
    """A batch on its way to the primary."""

    dispatch: Dispatch
    is_again: bool
    """Whether it was planned before, and is not held a second time."""


@dataclass(frozen=True, slots=True)
class Answered:
    """The primary's answer on its way back."""

    dispatch: Dispatch
    reply: ReplicateReply
    is_again: bool


@dataclass(frozen=True, slots=True)
class Held:
    """A batch refused by this frontend's own fence, to be planned once more behind it."""

    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class Failed:
    """The client was told that the batch failed; it may stand in the log all the same."""


Batch = None | Sent | Answered | Held | Acknowledged | Failed
"""The whole life of a batch; none before it is planned. What was acknowledged stays visible."""


class Closed(NamedTuple):
    """What closing a segment answered."""

    end: Offset
    byte_size: ByteSize


@dataclass(frozen=True, slots=True)
class Fence:
    """One frontend's fence of one segment: the request, or the answer on its way back."""

    roll: Roll
    closed: Closed | None = None

    @property
    def closing(self) -> Closing:
        """The answer, as invariants take it."""
        assert self.closed is not None, "the fence is answered"
        return Closing(self.roll.segment_id, self.roll.start_offset, *self.closed)


@dataclass(frozen=True, slots=True)
class Copies:
    """The replicas of a segment: the primary, and the others, which answer as one."""

    primary: Log
    majority: Log


@Remembering
def stored_in(copies: Copies) -> Stored:
    """Return the replicas of a segment as invariants take them."""
    return Stored(projection.copy_of(copies.primary), projection.copy_of(copies.majority))


@dataclass(frozen=True, slots=True)
class Reading:
    """One frontend's reads of the control plane."""

    left: int
    """How many more it may begin."""
    view: View | None = None
    """What it has read and not installed yet."""
    is_recovering: bool = False
    """Whether it has installed a read, and not recovered its range since."""


def record_of(frontend: str, batch: int, record: int) -> Record:
    """A record whose value tells it from all others."""
    return Record(key=None, value=f"{frontend}.{batch}.{record}".encode())


Logs = Map[SegmentId, Log]
"""The primary's log of each segment that a batch or a fence has reached."""
PRIMARY: tuple[Broker, ...] = BROKERS[:1]
"""One replica each: what a failover does to a retired range stands in other worlds."""


@dataclass(frozen=True, slots=True)
class Reshaping:
    """How far one frontend has come with a split or a merge."""

    left: int
    """How many more times it may begin."""
    ready: tuple[RangeId, ...] = ()
    """The parents that have no head, or whose head's seal is recorded."""
    fence: Fence | None = None
    """The fence of the next parent: the request, or the answer on its way back."""
    is_under_way: bool = False
    is_done: bool = False
    """Whether the control plane said that the children took over."""


def range_of(seq: int) -> RangeId:
    """The range of the topic with this sequence."""
    return RangeId(TOPIC, Sequence(seq))


def place(segment_id: SegmentId) -> str:
    """The short name of a segment: `r0.s1`, or `r0.s1 of u` in another topic than `t`."""
    (topic, seq), number = segment_id
    return f"r{seq}.s{number}" + ("" if topic == TOPIC else f" of {topic}")


def record_with_key(frontend: str, batch: int, key: str) -> Record:
    """A record whose value tells it from all others. Its key is its position."""
    return Record(key=key.encode(), value=f"{frontend}.{batch}".encode())


def position_of(key: bytes | None, _size: int) -> Position:
    """Where a key of this world falls: at the number that it spells."""
    assert key is not None, "every record of this world has a key"
    return Position(int(key))


@dataclass(frozen=True, slots=True)
class Orphan:
    """A batch on its way whose frontend has restarted: nobody waits for the answer."""

    dispatch: Dispatch


SPARE = Broker("b4")
"""A broker that holds nothing at first, and may be given copies."""


@dataclass(frozen=True, slots=True)
class FailingOver:
    """A failover under way: the copies that are asked, and what they answered."""

    segment_id: SegmentId
    start: Offset
    asked: tuple[Broker, ...]
    """In set order."""
    failed: tuple[Broker, ...] = ()
    """Whose copies were reported."""
    answers: tuple[FenceAnswer, ...] = ()
    """In ascending broker name, so that the order of arrival leaves no trace."""

    def with_answer(self, answer: FenceAnswer) -> "FailingOver":
        """The same, one answer later."""
        heard = sorted((*self.answers, answer), key=lambda each: each.broker)
        return replace(self, answers=tuple(heard))

    @property
    def asking(self) -> Asking:
        """What was asked and heard, as invariants take it."""
        ends = tuple((each.broker, each.end_offset) for each in self.answers)
        return Asking(self.segment_id, self.asked, self.failed, ends)

    def waits_for(self, broker: Broker) -> bool:
        """Whether a copy was asked and has not answered."""
        return broker in self.asked and all(each.broker != broker for each in self.answers)


@dataclass(frozen=True, slots=True)
class Probed:
    """A primary answered that it is fenced, under a segment that is called active."""

    segment_id: SegmentId
    end: Offset
    byte_size: ByteSize


@dataclass(frozen=True, slots=True)
class Expiring:
    """A segment that expired: whether it is listed still, and whose copies are there."""

    segment_id: SegmentId
    brokers: tuple[Broker, ...]
    """In ascending name, so that the order of removal leaves no trace."""
    is_listed: bool = True

    def without(self, broker: Broker) -> "Expiring | None":
        """The same, one copy later; none where nothing is left to do."""
        left = tuple(each for each in self.brokers if each != broker)
        return replace(self, brokers=left) if left or self.is_listed else None


@dataclass(frozen=True, slots=True)
class Scrubbing:
    """A copy that is a replica no longer is to be cleared away."""

    segment_id: SegmentId
    broker: Broker

    @property
    def brokers(self) -> tuple[Broker, ...]:
        """Whose copy is there."""
        return (self.broker,)

    def without(self, _: Broker) -> None:
        """Nothing is left to do."""


Pass = None | FailingOver | Probed | Expiring | Healing | Scrubbing
Copy = Log | None


@dataclass(frozen=True, slots=True)
class Reader:
    """A consumer: how many pages it may still read, where it stands, what it was given."""

    left: int
    cursor: ConsumeCursor = START
    delivered: tuple[Delivered, ...] = ()


def by_broker(
    brokers: tuple[Broker, ...], values: tuple[Any, ...]
) -> tuple[dict[Broker, Any], dict[Broker, Any]]:
    """What two parts of each broker hold, as its copy of a segment and whether it is up."""
    first, second = values[: len(brokers)], values[len(brokers) :]
    return dict(zip(brokers, first, strict=True)), dict(zip(brokers, second, strict=True))


def copy_named(broker: Broker, segment: int) -> str:
    """The part that holds a broker's copy of a segment: `b1.s0`."""
    return f"{broker}.s{segment}"


GROUP = Group("g")
Past = Map[SegmentId, tuple[Record, ...]]
"""A ghost: each segment's acknowledged records, kept when they expire."""


def past_of(past: Past, range_id: RangeId) -> tuple[Record, ...]:
    """All that was ever acknowledged in a range, in the order of its segments."""
    return tuple(
        record
        for segment_id, records in sorted(past.items())
        if segment_id.range_id == range_id
        for record in records
    )


@dataclass(frozen=True, slots=True)
class Left:
    """What may still happen to the topic, in any order of the kinds."""

    keys: tuple[int, ...] = ()
    """The keys of the records that are still produced, in this order."""
    spares: int = 0
    """Batches that open a head and never arrive."""
    rolls: int = 0
    shapes: tuple[tuple[int, ...], ...] = ()
    """The ranges that are split, or pairs that are merged, in this order."""
    own: tuple[tuple[int, ...], ...] = ()
    """The same, run by the frontend that reads."""
    expiries: int = 0
    shortages: int = 0
    """Batches that reach their primary and no majority."""
    failovers: int = 0
    deaths: int = 0
    """Restarts of the frontend that writes."""
    remakes: int = 0
    """How often the topic is deleted and created again."""


@dataclass(frozen=True, slots=True)
class PageUnderWay:
    """A page on its way to the consumer, with what it was asked with and how it came about."""

    budget: Count
    answer: Page | Refusal
    reads: tuple[tuple[Broker, SegmentId], ...]
    """The stores that were asked, in order."""
    is_failed: bool = False
    """Whether one of them answered an error."""


@dataclass(frozen=True, slots=True)
class Consumer:
    """A consumer of one range, and where it stands in its stream."""

    range_id: RangeId
    cursor: ConsumeCursor = START
    asked: PageUnderWay | None = None
    promised: ConsumeCursor | None = None
    """A ghost: what its last commit that was answered said."""


@dataclass(frozen=True, slots=True)
class Troubles:
    """How much more may go wrong for the frontend that reads."""

    failures: int = 0
    """Reads that a store answers with an error."""
    restarts: int = 0
    mutes: int = 0
    """Recoveries in which the primaries of open segments are mute."""
    commits: int = 0
    crashes: int = 0
    """How often the consumer starts again from what was committed."""


Counts = TypeVar("Counts", Left, Troubles)


def less(left: Counts, count: str) -> Counts:
    """One less of what a field counts, or all but the first of what it lists."""
    value = getattr(left, count)
    fewer: dict[str, Any] = {count: value[1:] if isinstance(value, tuple) else value - 1}
    return replace(left, **fewer)


@dataclass(frozen=True, slots=True)
class Told:
    """What became of an order: each command with its answer, and what the caller was answered."""

    heard: tuple[tuple[Command, CommandReply], ...]
    reply: CommandReply


@dataclass(frozen=True, slots=True)
class Reads:
    """One frontend's reads of the control plane."""

    left: int
    """How many more it may begin."""
    begun: tuple[PendingRead, ...] = ()
    """Those under way, in the order in which they began."""

    def begin(self, begun: PendingRead) -> "Reads":
        """The same, with one more under way."""
        return Reads(self.left - 1, (*self.begun, begun))

    def after(self, commands: tuple[Command, ...]) -> "Reads":
        """The same, after own commands took."""
        later = tuple(replace(each, since=each.since + commands) for each in self.begun)
        return Reads(self.left, later)
