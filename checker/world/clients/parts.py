"""The parts of a world with clients, beside frontends and the control plane."""

from collections.abc import Hashable
from dataclasses import dataclass
from typing import Any, NamedTuple

from malachi_model.reference.calling import PendingRead
from malachi_model.reference.store import Log
from malachi_model.spec.answers import Written
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    START,
    Attributes,
    Broker,
    ConsumeCursor,
    Millis,
    Position,
    RangeId,
    Record,
    SegmentId,
    Skip,
    TopicName,
)

FRONTENDS = ("f1", "f2")
BITS = 2
"""A topic has four positions, so a range can be split twice in a row."""

BEGINNING = Millis(10)
"""The clock does not start at 0, where a time and an age are the same."""

Disks = Map[SegmentId, Map[Broker, Log]]
"""Every copy of every segment."""

Setting = tuple[TopicName, str]
"""Something that clients set and look up: a topic, and `keys`, `policy` or `g in r1`."""


def position_of(key: bytes | None, size: int) -> Position:
    """A key falls at the number that it spells, the empty one at 0, and none at the last."""
    return Position(size - 1 if key is None else int(key or 0) % size)


def record_named(name: str) -> Record:
    """The record `a0`: the letter tells it from others. `_` is no key, and `-` the empty one.

    Clocks of producers mean nothing, so a later letter has an earlier timestamp.
    """
    key = {"_": None, "-": b""}.get(name[1], name[1].encode())
    return Record(key, name.encode(), ((b"h", b"v"),), Millis(ord("z") - ord(name[0])))


RECORD_SIZE = 52
"""The bytes of a record with a key of one digit (PRD-1)."""


def size_of(records: tuple[Record, ...]) -> int:
    """The bytes of records, counted without the reference."""
    return sum(RECORD_SIZE - 1 + len(each.key or b"") for each in records)


def rank_of(_segment_id: SegmentId, broker: Broker) -> int:
    """The broker with the lowest number is the primary, so that a script can name it."""
    return -int(broker[1:])


class Task(NamedTuple):
    """What an actor does next: an act of its script, or the next message of one."""

    name: str
    """Of the function that does it."""
    front: str
    given: tuple[Any, ...]
    words: str = ""
    """The line of the script; empty for a message."""
    is_whole: bool = False
    """Whether the act is one step with all its messages."""
    fault: str = ""
    """What the script lets go wrong in it."""
    is_wrong: bool = False
    """Whether it has to be refused."""


class Request(NamedTuple):
    """A produce that has no answer yet."""

    topic: TopicName
    records: tuple[Record, ...]
    may_fail: bool
    is_again: bool = False


@dataclass(frozen=True, slots=True)
class Surroundings:
    """The clock, the brokers, and what the callers of frontends keep."""

    now: Millis = BEGINNING
    down: frozenset[Broker] = frozenset()
    damaged: frozenset[tuple[SegmentId, Broker]] = frozenset()
    """Copies that answer as if they were empty."""
    held: tuple[tuple[str, SegmentId, Request], ...] = ()
    """Produces that wait for their frontend's own fence."""
    reads: Map[str, tuple[PendingRead, ...]] = Map()
    """By frontend the reads of the control plane that it may still install."""


class Bookmark(NamedTuple):
    """How far a consumer has come in one range."""

    cursor: ConsumeCursor = START
    records: tuple[Record, ...] = ()
    skips: tuple[Skip, ...] = ()


@dataclass(frozen=True, slots=True)
class Exposure:
    """What a frontend has been told, and so what its clients may expect of it.

    It follows from the messages that reached the frontend, and never from what it made of them.
    """

    brokers: tuple[Broker, ...]
    racks: Map[Broker, Attributes]
    due: frozenset[Written] = frozenset()
    ends: frozenset[RangeId] = frozenset()
    """The ranges whose end it has heard."""
    old_ends: frozenset[RangeId] = frozenset()
    """Those of which it heard from a segment that was closed by then: it may take that for the end,
    and need not (PRD-24)."""
    versions: Map[Setting, int] = Map()
    """The oldest version of each setting that it may still show."""
    sent: Map[SegmentId, int] = Map()
    """The bytes that it has sent to each segment, where size rolls segments."""
    is_behind: bool = False
    """Whether others changed segments or ranges since the read that it installed last."""
    is_overtaken: bool = False
    """The same since the read that it began last."""


@dataclass(frozen=True, slots=True)
class History:
    """What an observer has noted of requests, answers and faults. No rule reads it."""

    exposures: Map[str, Exposure]
    written: frozenset[Written] = frozenset()
    acknowledged: frozenset[bytes] = frozenset()
    promised: frozenset[Written] = frozenset()
    """What was acknowledged or delivered."""
    expired: frozenset[Written] = frozenset()
    order: frozenset[tuple[bytes, bytes]] = frozenset()
    bookmarks: Map[RangeId, Bookmark] = Map()
    """Those of the consumer that stays."""
    settings: Map[Setting, tuple[Hashable, ...]] = Map()
    """Every version of each, also those whose command got no answer. Version 0 is `None`."""
    confirmed: Map[Setting, int] = Map()
    opened_at: Map[SegmentId, Millis] = Map()
    written_at: Map[SegmentId, Millis] = Map()
    closed_by: Map[SegmentId, Millis | None] = Map()
    """Segments that are full, old or fenced, with the time by which each had to be sealed; none
    while there was no time for that."""
    closing: frozenset[tuple[str, SegmentId]] = frozenset()
    """Who has fenced a segment and has not yet recorded the answer."""
    is_disturbed: bool = False
    """Whether a fault has left something behind since things last settled."""
