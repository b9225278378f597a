"""The data types that record a run: its steps, what clients saw, and what went wrong."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from malachi_model.checker.calls.calls import Arguments
from malachi_model.checker.calls.environment import Backend, Effect
from malachi_model.checker.model.malachi.cluster.steps.events import Happened
from malachi_model.checker.model.malachi.guarantees.facts import Fact
from malachi_model.checker.model.malachi.guarantees.violations import Violation
from malachi_model.extensions.observe.logs.calls.logged_calls import Mismatch
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.answers import Answer
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.vocabulary import Broker, Record, SegmentId, VnodeId
from testbed.simulation.schedule import Action, Schedule


class PlaneSnapshot(NamedTuple):
    """The state of the control plane at the moment when it was read."""

    time: int
    backend: Backend
    indexes: dict[VnodeId, int]


class Exchanged(NamedTuple):
    """A command, an append or a read that a call made, with its answer."""

    effect: Effect
    answer: Any
    entry: int | None = None
    """If this is a command, its index in the control plane's replicated log."""
    view: View | None = None
    """If this is a command, the view that came with its answer."""


class CallRecord(NamedTuple):
    """One call of a frontend, as a step of a run.

    The control plane entries and the appends that it caused are the next steps.
    """

    time: int
    node: str
    incarnation: int
    op: str
    args: Arguments
    effects: Sequence[Exchanged]
    reply: Any
    before: Frontend | None
    after: Frontend | None
    read: PlaneSnapshot | None


class PlaneEntry(NamedTuple):
    """A command that the control plane applied, as an entry of its replicated log."""

    time: int
    vnode: VnodeId
    number: int
    command: Command
    reply: CommandReply


class StoreStep(NamedTuple):
    """Something that a store did: `append`, `fence`, `copy` or `drop`."""

    time: int
    broker: Broker
    name: str
    segment_id: SegmentId
    log: Log | None
    """The store's copy of the segment after the step."""
    reply: Any = None
    records: tuple[Record, ...] = ()
    """The records that the store received, from a frontend or from the primary."""
    reached: frozenset[Broker] = frozenset()
    """The followers that received the batch."""


class Note(NamedTuple):
    """A timed line of text in a run's description, such as a fault."""

    time: int
    text: str


Step = PlaneSnapshot | CallRecord | PlaneEntry | StoreStep | Note


class RunMismatch(NamedTuple):
    """A mismatch: a call in which a frontend does what the specification does not allow."""

    step: int
    node: str
    op: str
    mismatch: Mismatch


class ClientHarm(NamedTuple):
    """A violation of a guarantee to clients."""

    kind: str
    clause: str
    text: str
    invariant: str = ""
    """The name of the broken invariant.

    It is empty if the harm is a crash.
    """
    holes: tuple[str, ...] = ()
    """The known bugs of the protocol that cause this harm."""


class ClientFacts(NamedTuple):
    """The facts that clients observed during one action or message, such as acknowledgements."""

    facts: Sequence[Fact]
    time: int
    is_final: bool
    """Whether these facts come from the end of the run, after all faults and writes."""


@dataclass(slots=True)
class SeedRun:
    """The record of one played schedule: its steps, its first mismatch, and its harm."""

    schedule: Schedule
    begun: Backend
    """The control plane and the stores at the start of the run."""
    blank: Frontend
    """An empty frontend with the hash functions that the run uses."""
    steps: list[Step] = field(default_factory=list)
    """The calls, commands and store changes in order. Only `DetailedSimulation` records them."""
    events: list[Happened] = field(default_factory=list)
    """The run's events, in the form in which the invariants are checked on them."""
    steps_until_move: int | None = None
    """The number of steps before a new vnode joined the ring, if one did."""
    triggered: dict[int, set[str]] = field(default_factory=dict)
    """By an event's index, the known bugs that its step has triggered, if there are any."""
    seen: list[ClientFacts] = field(default_factory=list)
    """What clients saw at each step; `Clients` builds a client history from it."""
    acknowledged: list[tuple[SegmentId, int, tuple[Record, ...]]] = field(default_factory=list)
    """The batches of `produce_plan` that were acknowledged to a frontend.

    Each comes with its last offset.
    """
    mismatch: RunMismatch | None = None
    harm: list[ClientHarm] = field(default_factory=list)
    """The violations other than `isolated`, in order. The first may be the cause of the others."""
    isolated: list[ClientHarm] = field(default_factory=list)
    """The violations that are explained by known bugs which break no other invariant."""
    violations: dict[Violation, frozenset[str]] = field(default_factory=dict)
    """All violations of guarantees, each with the bugs that had touched its topic when it came."""
    sightings: dict[Violation, tuple[Answer, str]] = field(default_factory=dict)
    """For each of those, the first answer that shows it, and that answer's step in words."""
    lines: dict[Action, str] = field(default_factory=dict)
    """The script line of each action that could begin."""
    unjudged: set[str] = field(default_factory=set)
    """Messages about the parts of the run that could not be played or judged."""
    calls: int = 0
    judged: Counter[str] = field(default_factory=Counter)
    """How many records were `acknowledged` and `delivered`, and how many `answers` were judged."""

    @property
    def reported(self) -> dict[str, ClientHarm]:
        """The violations to report, by kind. Most of `harm` only follows from its first."""
        return {each.kind: each for each in (*self.isolated, *self.harm[:1])}
