"""The phase after the last fault, in which service is due.

In a round, every timer fires, and then all messages arrive, in any order. Suspicion and clocks are
right. Stopped nodes stay stopped. A phase may also cut off a primary that nobody suspects.
"""

from dataclasses import dataclass
from random import Random

from malachi_model.checker.model.network.actions import Deliver, Drop, Elapse, Fire, SetClock
from malachi_model.checker.model.network.judge import breaches_of
from malachi_model.checker.model.network.player import Player
from malachi_model.checker.model.network.service_invariants import (
    BACKLOG_INVARIANTS,
    Answered,
    Backlog,
    every_valid_request_succeeds,
    is_service_due,
    no_segment_is_closed_without_a_cause,
)
from malachi_model.checker.model.network.truth import Breach
from malachi_model.checker.model.network.workload import Workload
from malachi_model.reference.target.messages import Consume, Operation, Result
from malachi_model.reference.target.values import Address, RequestId
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    ConsumeCursor,
    Page,
    Placement,
    RangeId,
    TopicName,
)

_CACHE_IGNORES = ("Random",)  # its draws follow from the seed

RECOVERY_ROUNDS = 3
"""A request that is made this many rounds after the last fault has to succeed, within its round."""
BACKLOG_ROUNDS = 20
"""After so many more, healing, retention and the sweep have to be done with what was there."""
MOST_MESSAGES = 20_000
"""A round with more messages is taken for one that never ends."""
ROUND_MS = 10
SHARE_OF_STORES = 0.7
"""How often a primary is cut off from the other stores, and not from the frontend."""
CLIENTS = ("p1", "p2", "p3")
WRITER, READER = "writer", "reader"


@dataclass(frozen=True, slots=True)
class Serve:
    """A phase without faults. It plays the same way whenever it begins in the same state."""

    seed: int
    names: tuple[TopicName, ...]
    kinds: tuple[str, ...] = ()
    """The kinds of requests that clients make beside produces."""
    busy_rounds: int = 1
    """In how many rounds clients make requests at the same time."""
    keeps_writing: bool = False
    """Whether a producer writes in each later round too."""
    cuts_off_a_primary: bool = False
    """Whether a frontend then has to get past a primary that runs, and whose links stay cut."""


class Service:
    """Plays a `Serve`, and judges it."""

    def __init__(self, player: Player, plan: Serve) -> None:
        self.player = player
        self.plan = plan
        self.network = player.network
        self.truth = player.truth
        self.dice = Random(plan.seed)  # noqa: S311 - it has to repeat
        self.workload = Workload(self.dice, self.truth, plan.names, plan.kinds)
        layout, stopped = self.network.layout, self.network.stopped
        self.live = frozenset(layout.brokers) - stopped
        self.dead = frozenset(layout.brokers) & stopped
        self.frontends = [each for each in layout.frontends if each not in stopped]
        self.is_due = False
        self._cut: set[tuple[Address, Address]] = set()
        """The links that lose every message, each as its sender and its receiver."""

    def play(self) -> bool:
        """Play the phase, and return whether service was due. Raises BreachError at a breach."""
        is_faultless = not self.player.played
        for node, skew in sorted(self.network.skews.items()):
            if skew:
                self.player.do(SetClock(node, 0))
        for _ in range(0 if is_faultless else RECOVERY_ROUNDS):
            self._round(self._writes())
        self.is_due = self._is_control_plane_up() and is_service_due(self.truth, self.live)
        if self.is_due:
            for _ in range(self.plan.busy_rounds):
                self._round(CLIENTS * 2 if is_faultless else CLIENTS)
            self._work_off_backlog()
            if self.plan.cuts_off_a_primary and not is_faultless:
                self._get_past_a_primary()
        if self.frontends:
            self._read_everything()
        if is_faultless:
            self._demand_causes_of_seals()
        return self.is_due

    def _demand_causes_of_seals(self) -> None:
        checks = [no_segment_is_closed_without_a_cause]
        for name in sorted(self.truth.listings):
            for segment in self.truth.segments_ever(name):
                self._demand(list(breaches_of(checks, self.truth, segment)))

    def _is_control_plane_up(self) -> bool:
        layout, stopped = self.network.layout, self.network.stopped
        has_coordinator = any(each not in stopped for each in layout.coordinators)
        return (
            bool(self.frontends) and has_coordinator and stopped.isdisjoint(layout.settings.tokens)
        )

    def _writes(self) -> tuple[str, ...]:
        return (WRITER,) if self.plan.keeps_writing and self.frontends else ()

    def _round(self, clients: tuple[str, ...]) -> None:
        """Fire all timers. While the messages arrive, each of these clients makes a request."""
        player, network = self.player, self.network
        player.do(Elapse(ROUND_MS))
        for node in network.nodes:
            # A store's timer does nothing.
            if node not in network.stopped and node not in self.live:
                player.do(Fire(node, self.dead))
        asked: list[RequestId] = []
        for client in clients:
            self._deliver(self.dice.randrange(12))
            if any(each.client == client and not self._result(each) for each in asked):
                self._deliver()
            request = player.next_request(client)
            if client == WRITER:
                operation: Operation = self.workload.produce(request, self.plan.names[0])
            else:
                operation = self.workload.draw(request)
            asked.append(player.ask(client, self.dice.choice(self.frontends), operation))
        self._deliver()
        for request in asked:
            self._demand_success(request)

    def _deliver(self, count: int | None = None) -> None:
        """Let some messages arrive in a random order, or all until none is left."""
        in_flight, dice = self.network.in_flight, self.dice
        for _ in range(MOST_MESSAGES if count is None else count):
            if not in_flight:
                return
            chosen = [*in_flight][int(dice.random() * len(in_flight))]
            is_lost = self._cut and (chosen.sender, chosen.to) in self._cut
            self.player.do(Drop(chosen) if is_lost else Deliver(chosen))
        if count is None:
            harm = f"the nodes are still talking after {MOST_MESSAGES:,} messages"
            self.player.fail(Breach(every_valid_request_succeeds.__name__, harm))

    def _result(self, request: RequestId) -> Result | None:
        return self.truth.calls[request].result

    def _demand_success(self, request: RequestId) -> None:
        """Demand that a request has succeeded within the round in which it was made."""
        if self.is_due:
            answered = Answered(self.truth.calls[request], self.live)
            self._demand(list(breaches_of([every_valid_request_succeeds], self.truth, answered)))

    def _demand(self, breaches: list[Breach]) -> None:
        if breaches:
            self.player.fail(*breaches)

    def _work_off_backlog(self) -> None:
        """Play rounds until the coordinators are done with the segments that there are now."""
        truth = self.truth
        segments = frozenset(
            each.id for name in truth.listings for each in truth.segments_ever(name)
        )
        backlog = Backlog(segments, self.live, self.network.now)
        for _ in range(BACKLOG_ROUNDS):
            if next(breaches_of(BACKLOG_INVARIANTS, truth, backlog), None) is None:
                return
            self._round(self._writes())
        self._demand(list(breaches_of(BACKLOG_INVARIANTS, truth, backlog)))

    def _get_past_a_primary(self) -> None:
        """Cut links of a head's primary, and demand that a frontend serves requests all the same.

        No failure detector sees such a fault, so only the frontend's own timer fires.
        """
        player, dice, settings = self.player, self.dice, self.truth.settings
        if settings.timeout <= settings.patience:
            return  # A request ends before its frontend gives a head up.
        frontend = dice.choice(self.frontends)
        produce = self.workload.produce(player.next_request(WRITER), self.plan.names[0])
        placed = self._ask_patiently(frontend, produce, self.live)
        head = self.truth.log(placed.range_id).head if isinstance(placed, Placement) else None
        if head is None or not is_service_due(self.truth, self.live - {head.primary.broker}):
            return
        primary = head.primary.broker
        others = sorted(self.live - {primary}) if dice.random() < SHARE_OF_STORES else [frontend]
        outward: set[tuple[Address, Address]] = {(primary, each) for each in others}
        inward = {(receiver, sender) for sender, receiver in outward}
        self._cut = dice.choice((outward, inward, outward | inward))
        operations: list[Operation] = [produce, Consume(head.id.range_id, START, 1000)]
        for operation in dice.sample(operations, 2):
            self._ask_patiently(frontend, operation, self.live - {primary})
        self._cut = set()

    def _ask_patiently(
        self, frontend: Address, operation: Operation, live: frozenset[Broker]
    ) -> Result | None:
        """Demand that a request succeeds after at most `patience` ticks of its frontend."""
        request = self.player.ask(WRITER, frontend, operation)
        self._deliver()
        for _ in range(self.truth.settings.patience):
            if self._result(request) is None:
                self.player.do(Fire(frontend, self.dead))
                self._deliver()
        answered = Answered(self.truth.calls[request], live)
        self._demand(list(breaches_of([every_valid_request_succeeds], self.truth, answered)))
        return self._result(request)

    def _read_everything(self) -> None:
        """Let a new consumer read each range that has no successor, until it has caught up."""
        for name in sorted(self.truth.listings):
            ranges = self.truth.topic(name).metadata.ranges
            ancestors = {parent for block in ranges.values() for parent in block.parents}
            for range_id in sorted(set(ranges) - ancestors):
                self._read(range_id)

    def _read(self, range_id: RangeId) -> None:
        cursor: ConsumeCursor = START
        frontend = self.dice.choice(self.frontends)
        while True:
            request = self.player.ask(READER, frontend, Consume(range_id, cursor, 1000))
            self._deliver()
            self._demand_success(request)
            page = self._result(request)
            if not isinstance(page, Page) or not page.records:
                return
            cursor = page.cursor
