"""The phase after the last fault, in which service is due.

In a round, every timer fires, and then all messages arrive, in any order. Suspicion and clocks are
right. Stopped nodes stay stopped. A phase may also cut off a primary that nobody suspects,
or limit what the links carry.

The deadlines leave room for the chapter's free choices: a design that asks one replica after the
other is slower, and keeps every promise.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import TypeVar

from malachi_model.checker.model.network.actions import Deliver, Drop, Elapse, Fire, SetClock
from malachi_model.checker.model.network.batches import is_unavailable
from malachi_model.checker.model.network.cost_invariants import RUN_COST_INVARIANTS
from malachi_model.checker.model.network.judge import breaches_of
from malachi_model.checker.model.network.losses import Stake
from malachi_model.checker.model.network.player import Player
from malachi_model.checker.model.network.service_invariants import (
    BACKLOG_INVARIANTS,
    Answered,
    Backlog,
    Starved,
    every_valid_request_succeeds,
    health_says_yes_once_all_is_healed,
    is_healed,
    no_segment_is_closed_without_a_cause,
    repeated_consumes_make_progress,
)
from malachi_model.checker.model.network.truth import Breach, Call, Truth, results_in
from malachi_model.checker.model.network.workload import Workload
from malachi_model.reference.target.messages import (
    CheckHealth,
    Consume,
    Health,
    Operation,
    Result,
)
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
"""A request that is made this many rounds after the last fault has to succeed."""
TRIES = 3
"""How often a client makes a request that has waited for a tick, and ended as unavailable."""
LEAST_PATIENCE, LEAST_TIMEOUT = 2, 8
"""With lower settings, a frontend may give a request up before it has tried each way."""
BACKLOG_ROUNDS = 20
"""Healing, retention and the sweep have to be done after the grace period and so many rounds."""
LEAST_CAPACITY = 4
"""Consumers make progress if each link carries so many messages in a tick."""
MOST_MESSAGES = 20_000
"""A round with more messages is taken for one that never ends."""
STORM = 1_000
"""A round seldom has so many messages, unless they multiply."""
ROUND_MS = 10
SHARE_OF_STORES = 0.7
"""How often a primary is cut off from the other stores, and not from the frontend."""
CLIENTS = ("p1", "p2", "p3")
WRITER, READER, INSPECTOR = "writer", "reader", "inspector"

Due = TypeVar("Due", bound=Answered | Backlog | Starved)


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
    limits_links: bool = False
    """Whether a consumer then has to make progress on links of the least capacity."""
    demands_causes: bool = True
    """Whether the costs are judged. A needless seal, move or message is no harm."""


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
        self._at_stake = player.losses.forfeited_without(self.dead)
        """A broker that is still stopped counts as one that dies now."""
        self._usable = self.live
        """The live brokers, without those that join later. No request can count on a newcomer."""
        self.is_due = False
        self._slow_rounds = 0
        """For how many rounds requests have waited, on links that were neither cut nor limited."""
        settings = layout.settings
        self._is_patient = settings.patience >= LEAST_PATIENCE and settings.timeout >= LEAST_TIMEOUT
        self._is_demanding = False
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
        self.is_due = self._is_due_now()
        if self.is_due:
            self._demand_service(is_faultless=is_faultless)
        if self.frontends and not self._is_demanding:
            self._read_everything()  # for the promises of safety
        if self.plan.demands_causes:
            if is_faultless:
                self._demand_causes_of_seals()
            for breach in breaches_of(RUN_COST_INVARIANTS, self.truth, self.player.played):
                self.player.fail(breach)
        return self.is_due

    def _demand_service(self, *, is_faultless: bool) -> None:
        self._is_demanding = True
        self._usable = self.live & self.truth.members()
        for _ in range(self.plan.busy_rounds):
            self._round(CLIENTS * 2 if is_faultless else CLIENTS)
        self._work_off_backlog()
        if self.truth.terms.reports_health:
            self._ask_for_health()
        if self.plan.cuts_off_a_primary and not is_faultless:
            self._get_past_a_primary()
        self._read_everything()
        if self.plan.limits_links and self._is_patient:
            for range_id in self._last_ranges():
                self._read_on_limited_links(range_id)

    def _is_due_now(self) -> bool:
        return self._is_control_plane_up() and self._are_brokers_enough(self._at_stake, self.dead)

    def _are_brokers_enough(self, at_stake: set[Stake], down: frozenset[Broker]) -> bool:
        """Whether a majority of a new segment runs, and each forfeited one is gone or healed."""
        losses, truth = self.player.losses, self.truth
        forfeited = losses.forfeited | losses.segments_among(at_stake)
        return self._can_open_heads(down) and all(
            losses.has_majority(segment, down)
            for segment in truth.listed()
            if segment.id in forfeited or not truth.terms.survives_listing_lost_disks
        )

    def _can_open_heads(self, down: frozenset[Broker]) -> bool:
        return len((self.live - down) & self.truth.in_service()) >= self.player.losses.majority

    def _demand_causes_of_seals(self) -> None:
        checks = [no_segment_is_closed_without_a_cause]
        for name in sorted(self.truth.listings):
            for segment in self.truth.segments_ever(name):
                for breach in breaches_of(checks, self.truth, segment):
                    self.player.fail(breach)

    def _is_control_plane_up(self) -> bool:
        layout, stopped = self.network.layout, self.network.stopped
        has_coordinator = any(each not in stopped for each in layout.coordinators)
        return (
            bool(self.frontends) and has_coordinator and stopped.isdisjoint(layout.settings.tokens)
        )

    def _writes(self) -> tuple[str, ...]:
        return (WRITER,) if self.plan.keeps_writing and self.frontends else ()

    # Rounds.

    def _round(self, clients: tuple[str, ...]) -> None:
        """Fire the timers. While the messages arrive, each of these clients makes a request."""
        player = self.player
        player.do(Elapse(ROUND_MS))
        self._fire(self.network.nodes)
        asked: dict[Address, tuple[RequestId, Address]] = {}
        begun = self._slow_rounds
        for client in clients:
            self._deliver(self.dice.randrange(12))
            if client in asked:
                if self._result(asked[client][0]) is None:
                    self._deliver()
                self._demand_success(*asked[client], has_waited=self._slow_rounds > begun)
            request = player.next_request(client)
            if client == WRITER:
                operation: Operation = self.workload.produce(request, self.plan.names[0])
            else:
                operation = self.workload.draw(request)
            frontend = self.dice.choice(self.frontends)
            asked[client] = player.ask(client, frontend, operation), frontend
        self._deliver()
        for request, frontend in asked.values():
            self._demand_success(request, frontend, has_waited=self._slow_rounds > begun)

    def _slow_round(self) -> None:
        self._slow_rounds += 1
        self._round(())

    def _lone_round(self, frontend: Address, deliver: Callable[[], None]) -> None:
        """Play a round in which no coordinator helps a frontend, or gets in its way."""
        self.player.do(Elapse(ROUND_MS))
        self._fire([frontend, *sorted(self.live), *sorted(self.truth.joined)])
        deliver()

    def _fire(self, nodes: Iterable[Address]) -> None:
        # An operator may have added a broker that does not exist.
        suspects = self.dead | (self.truth.members() - self.live)
        for node in nodes:
            if node not in self.network.stopped:
                self.player.do(Fire(node, suspects))

    def _deliver(self, count: int | None = None) -> None:
        """Let some messages arrive in a random order, or all until none is left."""
        in_flight, dice = self.network.in_flight, self.dice
        for number in range(1, 1 + (MOST_MESSAGES if count is None else count)):
            if number % STORM == 0:
                self._calm_a_storm()
            if not in_flight:
                return
            chosen = [*in_flight][int(dice.random() * len(in_flight))]
            is_lost = self._cut and (chosen.sender, chosen.to) in self._cut
            self.player.do(Drop(chosen) if is_lost else Deliver(chosen))
        if count is None:
            harm = f"the nodes are still talking after {MOST_MESSAGES:,} messages"
            self.player.fail(Breach(every_valid_request_succeeds.__name__, harm))

    def _calm_a_storm(self) -> None:
        """Lose all but one of equal messages, so that they do not crowd out the one that ends them.

        Where no service is due, nodes may talk for ever, so all their messages are lost.
        """
        is_due = self._is_due_now()
        seen = set()
        for message_id, message in list(self.network.in_flight.items()):
            content = (message_id.sender, message_id.to, message)
            if content in seen or not is_due:
                self.player.do(Drop(message_id))
            seen.add(content)

    def _deliver_within_capacity(self) -> None:
        """Let each link carry its oldest messages, as many as it can in one tick."""
        carried: Counter[tuple[Address, Address]] = Counter()
        while True:
            in_flight = self.network.in_flight
            free = (each for each in in_flight if carried[each.sender, each.to] < LEAST_CAPACITY)
            if (chosen := next(free, None)) is None:
                return
            carried[chosen.sender, chosen.to] += 1
            self.player.do(Deliver(chosen))

    # Requests.

    def _result(self, request: RequestId) -> Result | None:
        return self.truth.calls[request].result

    def _demand_success(
        self, request: RequestId, frontend: Address, *, has_waited: bool = False
    ) -> Result | None:
        """Demand that a request succeeds, if service is due. Return the result of its last try."""
        if not self._is_demanding:
            return self._result(request)
        call = self.truth.calls[request]
        if call.result is None or has_waited:
            call = self._last_try(request, frontend, self._slow_round)
            if is_unavailable(call.result) and not self._is_patient:
                return call.result
        self._demand([every_valid_request_succeeds], Answered(call, self._usable))
        return call.result

    def _last_try(self, request: RequestId, frontend: Address, wait: Callable[[], None]) -> Call:
        """Let a client wait for its answer and try again, and return the call that it ends with."""
        # A frontend may count only the ticks in which a request has passed no record.
        records = sum(len(span.records) for span in self.truth.written.values())
        for tries in range(1, TRIES + 1):
            for _ in range(self.truth.settings.timeout + BACKLOG_ROUNDS + records):
                if self._result(request) is not None:
                    break
                wait()
            call = self.truth.calls[request]
            if tries == TRIES or not is_unavailable(call.result):
                break
            request = self.player.ask(request.client, frontend, call.operation)
        return call

    def _demand(
        self, invariants: Iterable[Callable[[Truth, Due], str | None]], subject: Due
    ) -> None:
        """Judge some promises. Raises BreachError."""
        breaches = list(breaches_of(invariants, self.truth, subject))
        # During the phase, an operator may have retired live brokers and left the dead ones.
        if breaches and self._can_open_heads(self.dead):
            self.player.fail(*breaches)

    # The work of coordinators.

    def _work_off_backlog(self) -> None:
        """Play rounds until the coordinators are done with the segments that there are now."""
        truth = self.truth
        segments = frozenset(
            each.id for name in truth.listings for each in truth.segments_ever(name)
        )
        backlog = Backlog(segments, self.live, self.network.now, truth.promised)
        grace = truth.settings.grace if truth.terms.has_grace_period else 0
        for _ in range(grace + BACKLOG_ROUNDS):
            if next(breaches_of(BACKLOG_INVARIANTS, truth, backlog), None) is None:
                return
            self._round(self._writes())
        self._demand(BACKLOG_INVARIANTS, backlog)

    def _ask_for_health(self) -> None:
        """Demand a yes if all is healed. The news may take some rounds to reach each node."""
        frontend = self.dice.choice(self.frontends)
        for tries in range(TRIES):
            if tries > 0:
                self._round(())
            if not is_healed(self.truth, self.live):
                return
            request = self.player.ask(INSPECTOR, frontend, CheckHealth())
            self._deliver()
            health = self._demand_success(request, frontend)
            if isinstance(health, Health) and health.is_healed:
                return
        answered = Answered(self.truth.calls[request], self.live)
        self._demand([health_says_yes_once_all_is_healed], answered)

    # Links that stay cut, or carry little.

    def _get_past_a_primary(self) -> None:
        """Cut links of a head's primary, and demand that a frontend serves requests all the same.

        No failure detector sees such a fault, so the frontend has to help itself.
        """
        player, dice, settings = self.player, self.dice, self.truth.settings
        if settings.timeout <= settings.patience:
            return  # A request ends before its frontend gives a head up.
        frontend = dice.choice(self.frontends)
        produce = self.workload.produce(player.next_request(WRITER), self.plan.names[0])
        placed = results_in(self._ask_patiently(frontend, produce, self.live))[0]
        head = self.truth.log(placed.range_id).head if isinstance(placed, Placement) else None
        if head is None:
            return
        primary = head.primary.broker
        down = self.dead | {primary}
        if not self._are_brokers_enough(player.losses.forfeited_without(down), down):
            return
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
        """Demand that a request succeeds which is alone in the cluster."""
        request = self.player.ask(WRITER, frontend, operation)
        self._deliver()
        call = self._last_try(request, frontend, partial(self._lone_round, frontend, self._deliver))
        if self._is_patient or not is_unavailable(call.result):
            self._demand([every_valid_request_succeeds], Answered(call, live))
        return call.result

    def _read_on_limited_links(self, range_id: RangeId) -> None:
        """Demand that a consumer gets the first pages of a range, with one record in each."""
        cursor: ConsumeCursor = START
        frontend = self.dice.choice(self.frontends)
        wait = partial(self._lone_round, frontend, self._deliver_within_capacity)
        for _ in range(2):
            request = self.player.ask(READER, frontend, Consume(range_id, cursor, 1))
            self._deliver_within_capacity()
            call = self._last_try(request, frontend, wait)
            self._demand([repeated_consumes_make_progress], Starved(call, LEAST_CAPACITY))
            self._deliver()
            if not isinstance(call.result, Page) or not call.result.records:
                return
            cursor = call.result.cursor

    # Reading.

    def _last_ranges(self) -> list[RangeId]:
        """Return the ranges that have no successor."""
        found = []
        for name in sorted(self.truth.listings):
            ranges = self.truth.topic(name).metadata.ranges
            ancestors = {parent for block in ranges.values() for parent in block.parents}
            found += sorted(set(ranges) - ancestors)
        return found

    def _read_everything(self) -> None:
        """Let a new consumer read each stream, until it has caught up."""
        for range_id in self._last_ranges():
            self._read(range_id)

    def _read(self, range_id: RangeId) -> None:
        cursor: ConsumeCursor = START
        frontend = self.dice.choice(self.frontends)
        while True:
            request = self.player.ask(READER, frontend, Consume(range_id, cursor, 1000))
            self._deliver()
            page = self._demand_success(request, frontend)
            if not isinstance(page, Page) or not page.records:
                return
            cursor = page.cursor
