"""A cluster on which a test or a seeded defect arranges a race by hand.

A random run may need thousands of tries to hit one race. On a `Stage`, a few lines of Python make
it happen. Messages arrive in the order of their sending, except for those that a selector holds,
loses or repeats. For example, `stage.produce("a", hold=kind("Replicate", to="b2"))` keeps the
record from b2, `stage.roll()` seals the segment, and `stage.release()` lets the record arrive late.
The safety invariants are checked after every step.
"""

from collections.abc import Callable, Iterable
from typing import Any, TypedDict, Unpack

from malachi_model.extensions.target.model.playing.liveness import LivenessPhase, Serve
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.rounds import MOST_MESSAGES, ROUND_MS
from malachi_model.extensions.target.model.simulator.actions import (
    Action,
    Ask,
    Deliver,
    Drop,
    Elapse,
    Fire,
    MessageId,
)
from malachi_model.extensions.target.model.simulator.nodes import Layout, OldTopic, Roles
from malachi_model.extensions.target.model.simulator.transport import Played
from malachi_model.reference.target.messages import Operation, Produce, Result, Roll
from malachi_model.reference.target.values import Address, Disk, RequestId, Segment, Settings
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Attributes,
    Broker,
    RangeId,
    Record,
    Sequence,
    TopicName,
    VnodeId,
)

TOPIC = TopicName("t")
ROOT = RangeId(TOPIC, Sequence(0))
TOKENS = Map({VnodeId("v1"): 0, VnodeId("v2"): (1 << 32) - 1})
"""When v2 joins, it takes over every topic."""

Selector = Callable[[MessageId], bool]


class Fates(TypedDict, total=False):
    """Selects the messages that do not simply arrive."""

    hold: Selector | None
    """They stay in flight until `release`."""
    lose: Selector | None
    repeat: Selector | None
    """They arrive, and a duplicate stays in flight until `release`."""


class StageError(Exception):
    """A race cannot be arranged as it is written, because the roles send other messages."""


def kind(name: str | None, *, to: str | None = None, sender: str | None = None) -> Selector:
    """Select the messages of one kind, or of any kind if `name` is None."""
    return lambda each: (
        name in (None, each.kind) and to in (None, each.to) and sender in (None, each.sender)
    )


def either(*selectors: Selector) -> Selector:
    """Select the messages that one of these selects."""
    return lambda each: any(selects(each) for selects in selectors)


def batch(value: str, key: bytes | None = b"k") -> Produce:
    """Return a produce of one record to t."""
    return Produce(TOPIC, (Record(key, value.encode()),))


def small_layout(
    brokers: int = 3,
    racks: str = "",
    bits: int = 4,
    *,
    newcomers: int = 0,
    grace: int = 0,
    **settings: Any,  # noqa: ANN401 - fields of `Settings`
) -> Layout:
    """Return a cluster with two frontends, two coordinators and the topic t.

    `racks` has one letter for each broker's rack, and the topic's key space has `bits` bits. The
    `newcomers` are further stores that have not joined, and are numbered after the brokers. Without
    a `grace` period, a suspected broker's copies move at once, which makes races shorter.
    """
    names = [Broker(f"b{number + 1}") for number in range(brokers + newcomers)]
    attributes = Map[Broker, Attributes](
        (name, Map(rack=rack)) for name, rack in zip(names[:brokers], racks, strict=False)
    )
    disks = tuple(Disk(name, 0) for name in names)
    all_settings = Settings(
        disks[:brokers], attributes=attributes, tokens=TOKENS, grace=grace, **settings
    )
    return Layout(
        all_settings,
        frontends=("f1", "f2"),
        coordinators=("c1", "c2"),
        topics=(OldTopic(TOPIC, bits),),
        newcomers=disks[brokers:],
    )


class Stage:
    """Plays requests and ticks on a `small_layout`. Any violation raises ViolationError at once."""

    def __init__(self, layout: Layout, roles: Roles = Roles()) -> None:
        self.player = Player(layout, roles)
        self.network = self.player.network
        self.truth = self.player.truth
        self.script = self.player.script
        self.held: set[MessageId] = set()
        """The messages that stay in flight until `release`."""
        self.is_cut: Selector = lambda _id: False
        """Selects the messages that are lost, from now on."""
        self.clients = 0

    def do(self, action: Action) -> Played:
        """Play one action."""
        if not self.network.is_possible(action):
            raise StageError(f"a {type(action).__name__} cannot happen")
        return self.player.do(action)

    def new_client(self) -> Address:
        """Return the name of a client that has made no request."""
        self.clients += 1
        return f"p{self.clients}"

    def begin(self, operation: Operation, at: Address = "f1", **fates: Unpack[Fates]) -> RequestId:
        """Let a new client make a request, deliver what follows, and return the request's id."""
        request = self.player.next_request(self.new_client())
        self.do(Ask(request, at, operation))
        self.deliver(**fates)
        return request

    def result(self, request: RequestId) -> Result | None:
        """Return the answer to a request, or None."""
        return self.truth.calls[request].result

    def ask(self, operation: Operation, at: Address = "f1", **fates: Unpack[Fates]) -> Result:
        """Make a request, and wait for its answer. No coordinator or other frontend gets a tick."""
        request = self.begin(operation, at, **fates)
        layout = self.network.layout
        # A primary repeats lost records at its tick, and a vnode gives up a proposed segment.
        vnodes = sorted(layout.settings.tokens)
        timers = (*layout.brokers, *vnodes)
        running = [node for node in timers if node not in self.network.stopped]
        for _ in range(layout.settings.timeout):
            if self.result(request) is None:
                self.tick(at, *running, **fates)
        result = self.result(request)
        if result is None:
            raise StageError(f"{at} does not answer within its timeout")
        return result

    def deliver(self, **fates: Unpack[Fates]) -> None:
        """Deliver the messages in the order of their sending, until only held ones are left."""
        hold, lose, repeat = fates.get("hold"), fates.get("lose"), fates.get("repeat")
        last_step = len(self.script) + MOST_MESSAGES
        while due := [each for each in self.network.in_flight if each not in self.held]:
            if len(self.script) > last_step:
                raise StageError(f"the nodes are still talking after {MOST_MESSAGES:,} messages")
            if hold is not None and hold(due[0]):
                self.held.add(due[0])
            elif self.is_cut(due[0]) or (lose is not None and lose(due[0])):
                self.do(Drop(due[0]))
            elif repeat is not None and repeat(due[0]):
                self.held.add(due[0])
                self.do(Deliver(due[0], is_repeated=True))
            else:
                self.do(Deliver(due[0]))

    def release(self, selects: Selector | None = None, **fates: Unpack[Fates]) -> None:
        """Let held messages arrive. There must be one, or the race has not been arranged."""
        released = {each for each in self.held if selects is None or selects(each)}
        if not released:
            raise StageError("no message is held")
        self.held -= released
        self.deliver(**fates)

    def tick(
        self, *nodes: Address, suspects: Iterable[Broker] = (), **fates: Unpack[Fates]
    ) -> None:
        """Fire the timers of some nodes. They suspect these brokers, and the stopped ones."""
        stopped = [each for each in self.network.layout.brokers if each in self.network.stopped]
        self.do(Elapse(ROUND_MS))
        for node in nodes:
            self.do(Fire(node, frozenset({*suspects, *stopped})))
        self.deliver(**fates)

    def coordinate(
        self, passes: int = 12, suspects: Iterable[Broker] = (), **fates: Unpack[Fates]
    ) -> None:
        """Tick the coordinator c1 and the vnodes `passes` times, so that failover and healing run.

        The frontends get no tick, and so keep their cached views of the metadata.
        """
        for _ in range(passes):
            self.tick("c1", "v1", "v2", suspects=suspects, **fates)

    def produce(
        self, value: str, at: Address = "f1", key: bytes | None = b"k", **fates: Unpack[Fates]
    ) -> Result:
        """Produce one record to t, and return the answer."""
        return self.ask(batch(value, key), at, **fates)

    def roll(self, at: Address = "f1", **fates: Unpack[Fates]) -> Result:
        """Roll the root range, and return the answer."""
        return self.ask(Roll(ROOT), at, **fates)

    def segment(self, place: int = -1, range_id: RangeId = ROOT) -> Segment:
        """Return the segment at an index of a range's log, by default the root range's last."""
        segments = self.truth.log(range_id).segments
        if not segments:
            raise StageError("the range has no segment")
        return segments[place]

    def brokers(self, place: int = -1) -> list[Broker]:
        """Return the brokers of a segment of the root range; the primary is the first."""
        return [disk.broker for disk in self.segment(place).replicas]

    def end_faults(self, plan: Serve) -> bool:
        """Stop holding messages, and check liveness. Return whether liveness was required."""
        self.held.clear()
        return LivenessPhase(self.player, plan).play()
