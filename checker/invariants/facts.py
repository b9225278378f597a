"""What the cluster reports to the observer: requests, answers, faults, and what disks hold.

No fact shows a frontend's counters, heads or rolls. A plain string among the facts is a phrase for
the reader of a trace.
"""

from collections.abc import Hashable
from dataclasses import dataclass

from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Attributes,
    Broker,
    ByteSize,
    Millis,
    Offset,
    Page,
    Placement,
    RangeId,
    Record,
    SegmentId,
    TopicName,
)

Setting = tuple[TopicName, str]
"""Something that clients set and look up: a topic, and `keys`, `policy` or `g in r1`."""


@dataclass(frozen=True, slots=True)
class Acting:
    """The facts that follow happen at this frontend."""

    frontend: str


# Faults and time


@dataclass(frozen=True, slots=True)
class Faulted:
    """A message of this step met a fault."""


@dataclass(frozen=True, slots=True)
class Disturbed:
    """A fault left something behind, such as a broker that is down or a command without answer."""


@dataclass(frozen=True, slots=True)
class WindowPassed:
    """As much time has passed as a fence is awaited."""


@dataclass(frozen=True, slots=True)
class StillHeld:
    """After a window has passed, so many produces still wait for a fence."""

    count: int


@dataclass(frozen=True, slots=True)
class Settled:
    """The timers of all frontends have run, without faults."""

    now: Millis


# Produces


@dataclass(frozen=True, slots=True)
class Requested:
    """A client asks to produce records."""

    topic: TopicName
    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class Sent:
    """The frontend has sent records to a segment, so they count towards its size."""

    segment_id: SegmentId
    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class Aimed:
    """The frontend has chosen a segment for a batch."""

    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class TurnedAway:
    """The frontend hears that a segment has refused a batch. The seal is recorded by now."""

    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class Stored:
    """A primary has stored records."""

    segment_id: SegmentId
    records: tuple[Record, ...]
    """With their offsets."""
    holders: tuple[Broker, ...] | None
    """Where a segment's first batch arrived while all brokers were up; otherwise None."""
    now: Millis | None
    """None if some copy is fenced: the segment's age no longer changes."""
    is_duplicate: bool = False
    """Whether the network delivered the batch a second time."""


@dataclass(frozen=True, slots=True)
class Acknowledged:
    """The client is told that its records are stored."""

    records: tuple[Record, ...]
    placements: tuple[Placement, ...]
    is_closed: bool
    """Whether their segment is fenced by now."""


@dataclass(frozen=True, slots=True)
class Refused:
    """The client is told that its produce failed."""

    records: tuple[Record, ...]
    error: str
    is_excused: bool = False
    """Whether the specification lets it fail: it was refused twice, or a part of it is stored."""


@dataclass(frozen=True, slots=True)
class OnDisks:
    """By value, how many copies hold each record."""

    copies: Map[bytes, int]


# Other requests


@dataclass(frozen=True, slots=True)
class Responded:
    """A request other than a produce is answered."""

    what: str
    error: str
    is_excused: bool = False


@dataclass(frozen=True, slots=True)
class Set:
    """A request may have changed settings."""

    values: tuple[tuple[Setting, Hashable], ...]
    is_confirmed: bool


@dataclass(frozen=True, slots=True)
class Shown:
    """A frontend answers what it knows of settings."""

    values: tuple[tuple[Setting, Hashable], ...]


@dataclass(frozen=True, slots=True)
class Pruned:
    """After a commit, the retired ranges in which the group still has a position."""

    left: frozenset[RangeId]


@dataclass(frozen=True, slots=True)
class Counted:
    """A frontend answers how many segments are placed on too few racks."""

    thin: Map[TopicName, int]
    placed: tuple[tuple[TopicName, tuple[Broker, ...]], ...]
    """Where each segment really is."""


@dataclass(frozen=True, slots=True)
class Informed:
    """A frontend hears which brokers there are, or which racks they are in."""

    brokers: tuple[Broker, ...] | None = None
    racks: Map[Broker, Attributes] | None = None


# The control plane


@dataclass(frozen=True, slots=True)
class Changed:
    """Topics, ranges or segments changed at the control plane."""

    is_known: bool
    """Whether the acting frontend made the change, so that it is not behind."""


@dataclass(frozen=True, slots=True)
class Opened:
    """A segment is registered."""

    segment_id: SegmentId
    now: Millis


@dataclass(frozen=True, slots=True)
class Moved:
    """A segment is given other replicas."""

    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class Expired:
    """A segment is removed from the control plane, with these records below its edge."""

    segment_id: SegmentId
    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class TopicDeleted:
    """A topic is deleted, with all its records."""

    topic: TopicName


# Fences


@dataclass(frozen=True, slots=True)
class Swept:
    """Rolls are requested for the segments of a topic that were opened by this time."""

    topic: TopicName
    opened_by: Millis


@dataclass(frozen=True, slots=True)
class FenceSent:
    """The frontend sends the fence of a roll."""

    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class FailoverBegan:
    """A coordinator is about to fence a copy."""

    is_failing: bool
    """Whether the primary is taken for dead, or a copy is damaged or fenced."""


@dataclass(frozen=True, slots=True)
class Fenced:
    """Somebody's fence closes a copy."""

    who: str
    segment_id: SegmentId


@dataclass(frozen=True, slots=True)
class FenceEnded:
    """Somebody is done with a fence: its answer was recorded, or it never reached a copy."""

    who: str
    segment_id: SegmentId
    is_recorded: bool = True


# Refreshes and recoveries. A number tells apart those that are under way at one frontend.


@dataclass(frozen=True, slots=True)
class ReadBegan:
    """The frontend reads the control plane."""

    number: int
    unread: frozenset[TopicName] | None
    """The topics of the vnodes that did not answer; None if all answered."""


@dataclass(frozen=True, slots=True)
class ReadEnded:
    """The frontend installs a read, or gives it up."""

    number: int
    is_installed: bool


@dataclass(frozen=True, slots=True)
class RecoveryBegan:
    """The frontend asks primaries where its ranges end."""

    number: int


@dataclass(frozen=True, slots=True)
class RecoveryEnded:
    """The frontend gets their answers."""

    number: int
    answered: frozenset[RangeId]
    mute: frozenset[RangeId]


@dataclass(frozen=True, slots=True)
class Restarted:
    """The frontend loses its memory, and reads the control plane."""

    unfenced: frozenset[SegmentId]
    """The heads that no fence has reached. A roll that was owed for one is forgotten."""


# Consumers


@dataclass(frozen=True, slots=True)
class Pages:
    """What a consumer is answered in one range."""

    range_id: RangeId
    positions: range
    sources: tuple[RangeId, ...]
    """The range itself, and those of its ancestors that have segments."""
    asked: Hashable
    """The cursor of the first request."""
    pages: tuple[Page, ...]
    error: str
    is_endless: bool
    is_elsewhere: bool = False
    """Whether the consumer is sent to another node for this range."""


@dataclass(frozen=True, slots=True)
class Consuming:
    """A consumer reads the ranges that the frontend calls active."""

    consumer: str
    """Empty for one that begins at the start and never comes back."""
    topic: TopicName
    ranges: tuple[Pages, ...]
    budget: int
    is_once: bool = False
    """Whether it asks for one page of each range."""
    has_skips: bool = True
    has_ancestors: bool = True
    is_judged: bool = True
    """Whether all that the consumer has got is judged now. If not, a later read judges it."""


@dataclass(frozen=True, slots=True)
class Fetched:
    """Somebody reads at one offset. No promise is judged by it."""

    range_id: RangeId
    offset: Offset
    records: tuple[Record, ...]


# Coordinators


@dataclass(frozen=True, slots=True)
class Healed:
    """After a pass of healing, the live replicas of a segment that had lost one."""

    segment_id: SegmentId
    holders: tuple[Broker, ...]
    live: tuple[Broker, ...]


@dataclass(frozen=True, slots=True)
class Retaining:
    """Retention has chosen what to remove."""

    max_age: Millis | None
    max_bytes: ByteSize | None
    now: Millis
    chosen: frozenset[SegmentId]
    sizes: tuple[tuple[SegmentId, int], ...]
    """The bytes of each segment that has records on some disk."""


@dataclass(frozen=True, slots=True)
class HoleOpened:
    """The documented protocol has just done what a listed hole describes."""

    name: str


Fact = object
"""One of the classes above, or a phrase."""


def size_of(records: tuple[Record, ...]) -> int:
    """Return the bytes of records (PRD-1), counted without the reference."""
    return sum(
        39 + len(each.key or b"") + len(each.value) + sum(8 + len(k + v) for k, v in each.headers)
        for each in records
    )
