"""What a run leaves behind: its steps, what clients saw, and what went wrong."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from malachi_model.checker.cluster.schedule import Schedule
from malachi_model.checker.invariants.facts import Fact
from malachi_model.checker.judge.logs.calls import Mismatch
from malachi_model.checker.protocol.calls import Arguments
from malachi_model.checker.protocol.environment import Effect, World
from malachi_model.checker.system.events import Happened
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.vocabulary import Broker, Dispatch, Record, SegmentId, VnodeId


class Snapshot(NamedTuple):
    """A read of the control plane."""

    time: int
    number: int
    world: World
    indexes: dict[VnodeId, int]


class Exchanged(NamedTuple):
    """An effect of a call."""

    effect: Effect
    answer: Any
    is_done: bool = True
    """Whether it happened, whatever it was answered."""
    entry: int | None = None
    """Of a command: its index in the replicated log."""
    reached: frozenset[Broker] = frozenset()
    """Of a batch: the followers that it reached."""


class Called(NamedTuple):
    """A call of a frontend. The entries and appends that it caused follow it in the trace."""

    time: int
    node: str
    incarnation: int
    op: str
    args: Arguments
    effects: Sequence[Exchanged]
    reply: Any
    before: Frontend | None
    after: Frontend | None
    read: Snapshot | None


class Entry(NamedTuple):
    """An entry of the replicated log."""

    time: int
    vnode: VnodeId
    number: int
    command: Command
    reply: CommandReply
    caller: str
    """The frontend within whose call it was applied; empty for all others."""


class Stored(NamedTuple):
    """Something that a store did: `append`, `fence`, `copy` or `drop`."""

    time: int
    broker: Broker
    name: str
    segment_id: SegmentId
    log: Log | None
    """Its copy afterwards."""
    reply: Any = None
    records: tuple[Record, ...] = ()
    """The batch that came, from a frontend or from the primary."""
    dispatch: Dispatch | None = None
    """Of an append that no call waited for: what was planned."""
    reached: frozenset[Broker] = frozenset()


class Note(NamedTuple):
    """Something else that a story tells."""

    time: int
    text: str


Step = Snapshot | Called | Entry | Stored | Note


class Departure(NamedTuple):
    """A call that the specification does not allow."""

    step: int
    node: str
    op: str
    mismatch: Mismatch


class Harm(NamedTuple):
    """A promise to clients that was broken."""

    kind: str
    clause: str
    text: str
    invariant: str = ""
    """The name of the invariant that is broken; empty for a crash and for worse service."""


class Seen(NamedTuple):
    """The facts of one act or message."""

    facts: Sequence[Fact]
    time: int
    action: int
    """The seed of the action that it belongs to; 0 for none."""
    steps: int
    """How many steps the run had after it."""
    is_final: bool
    """Whether the faults and the writes had ended."""


class Served(NamedTuple):
    """How a request ended."""

    time: int
    request: str
    outcome: str
    rank: tuple[float, ...]
    """Of two outcomes of one request, the higher is the better."""


@dataclass(slots=True)
class Run:
    """One schedule, played."""

    schedule: Schedule
    begun: World
    blank: Frontend
    steps: list[Step] = field(default_factory=list)
    events: list[Happened] = field(default_factory=list)
    """The same as invariants take it."""
    events_until_departure: int = 0
    """How many of them there are up to the one with the departure."""
    seen: list[Seen] = field(default_factory=list)
    """What `Clients` makes a client history of."""
    acknowledged: list[tuple[SegmentId, int, tuple[Record, ...]]] = field(default_factory=list)
    """The planned batches that a frontend heard to be stored, each with its last offset."""
    departure: Departure | None = None
    harm: list[Harm] = field(default_factory=list)
    known: set[tuple[str, str]] = field(default_factory=set)
    """The known failures that it showed."""
    opened: frozenset[str] = frozenset()
    """The holes that had opened when clients were first harmed."""
    unjudged: set[str] = field(default_factory=set)
    """What could not be played or judged, in sentences."""
    calls: int = 0
    judged: Counter[str] = field(default_factory=Counter)
    """How many records were `acknowledged` and `delivered`, and how many `answers` were judged."""
