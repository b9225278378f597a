"""The values that make up a state of the cluster, and the settings that it begins with.

The state changes by *acts*: what a client, an operator or a timer starts. A *script line*, such as
`f1 produces a0`, names an act, and its later steps are *messages*. `cluster.py` has an example.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, NamedTuple

from malachi_model.checker.rules.rules import WINDOW
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.frontend import Options
from malachi_model.reference.repairs import Versions
from malachi_model.reference.store import Log
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Attributes,
    Broker,
    ConsumeCursor,
    Group,
    Millis,
    Offset,
    PolicyName,
    Position,
    RangeId,
    Record,
    SegmentId,
    Sequence,
    TopicName,
    TopicPolicy,
    VnodeId,
)

TOPIC, OTHER = TopicName("t"), TopicName("u")
GROUPS = (Group("g"), Group("h"))
BITS = 2
"""The usual size of a topic's keyspace in bits. Four positions allow two splits in a row."""
BEGINNING = Millis(10)
"""The initial time. It is not 0, where a time and an age would be indistinguishable."""
POLICIES = Map(
    {PolicyName("anywhere"): TopicPolicy(None), PolicyName("zones"): TopicPolicy("zone")}
)
"""The topic policies that exist in the cluster. `zones` needs zones, which no broker has."""
RECORD_SIZE = 52
"""The encoded size in bytes of a record such as `a0` (PRD-1)."""
STALE = -1
"""The value of `Task.incarnation` for a message whose sender has restarted since."""
SHARED = ("control", "disks", "surroundings", "callers")
"""The names of the state variables that belong to no single frontend."""

Disks = Map[SegmentId, Map[Broker, Log]]
"""Every copy of every segment."""


def position_of(key: bytes | None, size: int) -> Position:
    """Return a key's position in the keyspace: the key read as an integer, modulo `size`.

    The empty key has position 0, and None has the last position.
    """
    return Position(size - 1 if key is None else int(key or 0) % size)


def rank_of(_segment_id: SegmentId, broker: Broker) -> int:
    """Rank brokers for placement by their numbers, so that a script knows the primary."""
    return -int(broker[1:])


def alternating_rank(segment_id: SegmentId, broker: Broker) -> int:
    """Rank brokers for placement by number, but put b2 first for the segments s1, s3 and so on."""
    return 0 if broker == "b2" and segment_id.seq % 2 else rank_of(segment_id, broker)


def record_named(name: str) -> Record:
    """Return the record for a name such as `a0`: letters, then one character for the key.

    `_` means no key, and `-` the empty key. A later letter gets an earlier timestamp, to check that
    nothing depends on the producers' clocks.
    """
    key = {"_": None, "-": b""}.get(name[-1], name[-1].encode())
    return Record(key, name.encode(), ((b"h", b"v"),), Millis(ord("z") - ord(name[0])))


def range_named(name: str) -> RangeId:
    """Parse the name of a range, such as `r1` or `r0 of u`."""
    number, _, topic = name.partition(" of ")
    return RangeId(TopicName(topic or TOPIC), Sequence(int(number[1:])))


def range_name(range_id: RangeId) -> str:
    """Return the name of a range: `r1`, or `r0 of u`."""
    return f"r{range_id.seq}" + ("" if range_id.topic == TOPIC else f" of {range_id.topic}")


def segment_name(segment_id: SegmentId) -> str:
    """Return a segment's name: `r0.s1` in the default topic, `r0.s1 of u` in a topic `u`."""
    (topic, seq), number = segment_id
    return f"r{seq}.s{number}" + ("" if topic == TOPIC else f" of {topic}")


def segment_in(values: Iterable[object]) -> SegmentId | None:
    """Return the first segment that the arguments of a message name, or None."""
    named = (getattr(value, "segment_id", value) for value in values)
    return next((name for name in named if isinstance(name, SegmentId)), None)


def racks_named(names: str) -> Map[Broker, Attributes]:
    """Parse the racks of b1, b2 and so on from a string such as `a a b`.

    A broker with `?` has no rack, and one with `-` is unknown.
    """
    return Map(
        (Broker(f"b{number}"), Map({"shelf" if each == "?" else "rack": each}))
        for number, each in enumerate(names.split(), 1)
        if each != "-"
    )


class Task(NamedTuple):
    """What one step runs: the beginning of an act, or one of its messages."""

    name: str
    """The name of the function that runs the task."""
    front: str
    given: tuple[Any, ...]
    words: str = ""
    """The text of the script line; empty for a message."""
    is_whole: bool = False
    """Whether the act is atomic: one step with all its messages. Exported traces use this name."""
    fault: str = ""
    """The faults that the script line requests."""
    is_wrong: bool = False
    """Whether the script expects the request to be refused (`in vain`)."""
    incarnation: int | None = None
    """For a message, how often its frontend had restarted when it was sent."""


class Request(NamedTuple):
    """A produce request that has no answer yet."""

    topic: TopicName
    records: tuple[Record, ...]
    is_again: bool = False
    """Whether this is its second try, after a fence refused the first."""
    deadline: Millis | None = None
    """When its wait ends, once the frontend awaits a later fence than the one that refused it."""


class Refresh(NamedTuple):
    """A read of the control plane that is under way."""

    number: int
    read: PendingRead | None
    """The result of the read; None once a later read has replaced the view."""
    journaled: int = 0
    """The length of the frontend's journal of commands when the read began."""


class Wipe(NamedTuple):
    """The progress of deleting the copies of a deleted topic's head."""

    replicas: tuple[Broker, ...]
    wiped: frozenset[Broker]
    start: Offset


@dataclass(frozen=True, slots=True)
class Surroundings:
    """The environment of the frontends: the clocks, and the current failures of nodes."""

    now: Millis = BEGINNING
    down: frozenset[Broker] = frozenset()
    isolated: frozenset[Broker] = frozenset()
    """The brokers that frontends can reach, but that cannot reach their followers."""
    damaged: frozenset[tuple[SegmentId, Broker]] = frozenset()
    """Copies that answer as if they were empty."""
    skews: Map[str, int] = Map()
    """For each frontend, how far its clock is ahead."""
    incarnations: Map[str, int] = Map()
    """How often each frontend has restarted."""


@dataclass(frozen=True, slots=True)
class Callers:
    """All remaining state: work in progress, consumers' cursors, and what repairs keep track of."""

    held: tuple[tuple[str, SegmentId, Request], ...] = ()
    """The produces that wait for a seal, after a refusal caused by their frontend's own fence."""
    refreshes: Map[str, tuple[Refresh, ...]] = Map()
    recoveries: frozenset[tuple[str, int]] = frozenset()
    """The unanswered queries for where ranges end, each as its frontend and a number."""
    cursors: Map[tuple[str, RangeId], ConsumeCursor] = Map()
    """The cursor of each consumer in each range."""
    appends: Map[tuple[SegmentId, Offset, tuple[Record, ...]], tuple[int, int]] = Map()
    """For each batch whose primary waits for followers: how many hold it, and how many are left.

    The key includes the records, because an expired segment's id and offsets can be used again.
    """
    wipes: Map[SegmentId, Wipe] = Map()
    """The heads of deleted topics that some replica has not wiped yet."""
    doubts: Map[tuple[str, RangeId], tuple[SegmentId, Offset]] = Map()
    """[REP-21] By frontend and range, a primary's end that a recovery could not confirm."""
    outdated: frozenset[tuple[str, int]] = frozenset()
    """[REP-21] The recoveries whose answers are discarded, as they may be older than a doubt."""
    versions: Versions = Map()
    """[REP-22] The versions of the topics' names, which the control plane keeps."""
    unswept: frozenset[tuple[str, SegmentId]] = frozenset()
    """[ROL-13] By frontend, the heads left to its next sweep, as it owed an earlier roll."""
    removals: tuple[tuple[SegmentId, Broker], ...] = ()
    """The orders under way to delete a copy of an expired segment, sorted."""


@dataclass(frozen=True, slots=True)
class Setup:
    """The fixed settings of a cluster: its frontends, options, hash ring, topics and faults."""

    frontends: tuple[str, ...]
    options: Options
    ring: tuple[tuple[VnodeId, int], ...]
    unreliable: frozenset[str] = frozenset()
    """The kinds of messages that a fault may hit."""
    topics: tuple[TopicName, ...] = (TOPIC,)
    window: Millis = WINDOW
    """The timeout for the answer to a fence."""
    tick: Millis | None = None
    """The time between two calls of a frontend's timer while things settle; None for a window."""
    bits: int = BITS
    """The size of a topic's keyspace in bits."""
    first_offset: int = 0
    most_pages: int = 40
    """A consumer that needs more pages than this is assumed never to finish."""
    bugs: frozenset[str] | None = None
    """The known bugs whose triggers are reported; None for all."""
    is_today: bool = False
    """Whether frontends are called as in today's Malachi (`reference/today.py`)."""
    has_instant_delivery: bool = True
    """Whether a message between brokers, or an order to one, arrives in the step that sends it."""

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the state variables. The last, `history`, is the observer's."""
        return (*self.frontends, *SHARED, "history")
