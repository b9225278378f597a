"""The liveness phase: after the last fault of a run, the cluster has to recover in bounded time.

A finite run cannot show that something never happens, so each "eventually" of the protocol is
checked as a deadline, counted in the rounds of `rounds`. As in TigerBeetle's liveness mode, dead
brokers stay dead. A restart would hide a design that waits for them.

For example, after b1 has died, the phase goes like this:

1. Three rounds pass, in which the nodes suspect b1 and fail over.
2. `Conditions` says whether the faults were few enough for liveness to be required.
3. Clients send requests, and each has to succeed.
4. Rounds pass until the coordinators have finished their *backlog*: healing, retention and the
   sweep. Here, each copy of b1 has to be rebuilt elsewhere.
5. A new consumer reads everything, so that the safety invariants notice a lost record.

`Serve` has options that add further demands. The deadlines leave room for the choices that an
implementation may make: one that asks the replicas one after the other is slower, and correct.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import TypeVar

from malachi_model.checker.model.network.actions import SetClock
from malachi_model.checker.model.network.batches import is_unavailable
from malachi_model.checker.model.network.cost_invariants import RUN_COST_INVARIANTS
from malachi_model.checker.model.network.judge import breaches_of
from malachi_model.checker.model.network.player import Player
from malachi_model.checker.model.network.rounds import LEAST_CAPACITY, Link, Rounds
from malachi_model.checker.model.network.service_conditions import Conditions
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
from malachi_model.checker.model.network.truth import Call, Truth, results_in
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
MOST_STEPS_BETWEEN_REQUESTS = 12
"""A request takes about so many messages, so the next one can begin at any point of it."""
SHARE_OF_STORES = 0.7
"""How often a primary is cut off from the other stores, and not from the frontend."""
CLIENTS = ("p1", "p2", "p3")
WRITER, READER, INSPECTOR = "writer", "reader", "inspector"

Subject = TypeVar("Subject", bound=Answered | Backlog | Starved)


@dataclass(frozen=True, slots=True)
class Serve:
    """The plan of a liveness phase. It plays the same way whenever it begins in the same state."""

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
    """Whether a needless seal, move or message is a violation, although it does no harm."""


class Service:
    """Plays a liveness phase, and checks its invariants."""

    def __init__(self, player: Player, plan: Serve) -> None:
        self.player = player
        self.plan = plan
        self.network = player.network
        self.truth = player.truth
        self.dice = Random(plan.seed)  # noqa: S311 - it has to repeat
        self.workload = Workload(self.dice, self.truth, plan.names, plan.kinds)
        self.conditions = Conditions(player)
        self.rounds = Rounds(player, self.dice, self.conditions)
        self.live, self.dead = self.conditions.live, self.conditions.dead
        self.frontends = self.conditions.frontends
        self._usable = self.live
        """The live brokers, without those that join later. No request can count on a newcomer."""
        self.is_due = False
        """Whether liveness is required. It is decided after the rounds of recovery."""
        self._waiting_rounds = 0
        """For how many rounds requests have waited, on links that were neither cut nor limited."""
        settings = self.truth.settings
        self._is_patient = settings.patience >= LEAST_PATIENCE and settings.timeout >= LEAST_TIMEOUT
        """Whether the settings give a request that has to wait enough time to succeed."""

    def play(self) -> bool:
        """Play the phase, and return whether liveness was required. Raises BreachError."""
        is_faultless = not self.player.played
        for node, skew in sorted(self.network.skews.items()):
            if skew:
                self.player.do(SetClock(node, 0))
        for _ in range(0 if is_faultless else RECOVERY_ROUNDS):
            self._round(self._writes())
        self.is_due = self.conditions.are_met()
        if self.is_due:
            self._demand_service(is_faultless=is_faultless)
        elif self.frontends:
            self._read_everything()  # the reads may fail, but must not return a wrong record
        if self.plan.demands_causes:
            if is_faultless:
                self._demand_causes_of_seals()
            for breach in breaches_of(RUN_COST_INVARIANTS, self.truth, self.player.played):
                self.player.fail(breach)
        return self.is_due

    def _demand_service(self, *, is_faultless: bool) -> None:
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

    def _demand_causes_of_seals(self) -> None:
        checks = [no_segment_is_closed_without_a_cause]
        for name in sorted(self.truth.listings):
            for segment in self.truth.segments_ever(name):
                for breach in breaches_of(checks, self.truth, segment):
                    self.player.fail(breach)

    def _writes(self) -> tuple[str, ...]:
        """Return the clients that write in a round in which nobody else asks."""
        return (WRITER,) if self.plan.keeps_writing and self.frontends else ()

    # Rounds.

    def _round(self, clients: tuple[str, ...]) -> None:
        """Fire the timers. While the messages arrive, each of these clients makes a request."""
        player = self.player
        self.rounds.fire(self.network.nodes)
        asked: dict[Address, tuple[RequestId, Address]] = {}
        begun = self._waiting_rounds
        for client in clients:
            self.rounds.deliver(self.dice.randrange(MOST_STEPS_BETWEEN_REQUESTS))
            if client in asked:
                # A client has one request at a time, so its last one has to end first.
                if self._result(asked[client][0]) is None:
                    self.rounds.deliver()
                self._demand_success(*asked[client], has_waited=self._waiting_rounds > begun)
            request = player.next_request(client)
            if client == WRITER:
                operation: Operation = self.workload.produce(request, self.plan.names[0])
            else:
                operation = self.workload.draw(request)
            frontend = self.dice.choice(self.frontends)
            asked[client] = player.ask(client, frontend, operation), frontend
        self.rounds.deliver()
        for request, frontend in asked.values():
            self._demand_success(request, frontend, has_waited=self._waiting_rounds > begun)

    def _waiting_round(self) -> None:
        """Play a round in which clients only wait for their replies."""
        self._waiting_rounds += 1
        self._round(())

    def _lone_round(self, frontend: Address, deliver: Callable[[], None]) -> None:
        """Play a round in which no coordinator helps a frontend, or gets in its way."""
        self.rounds.fire([frontend, *sorted(self.live), *sorted(self.truth.joined)])
        deliver()

    # Requests.

    def _result(self, request: RequestId) -> Result | None:
        return self.truth.calls[request].result

    def _demand_success(
        self, request: RequestId, frontend: Address, *, has_waited: bool = False
    ) -> Result | None:
        """Demand that a request succeeds, if liveness is required. Return its last result.

        It `has_waited` if timers have fired since it was made, while another request was waiting.
        """
        if not self.is_due:
            return self._result(request)
        call = self.truth.calls[request]
        if call.result is None or has_waited:
            call = self._last_try(request, frontend, self._waiting_round)
            if is_unavailable(call.result) and not self._is_patient:
                return call.result
        self._demand([every_valid_request_succeeds], Answered(call, self._usable))
        return call.result

    def _last_try(self, request: RequestId, frontend: Address, wait: Callable[[], None]) -> Call:
        """Let a client wait for its answer and try again, and return the call that it ends with."""
        # A consume's timeout begins again whenever it passes a record, so each record adds a round.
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
        self, invariants: Iterable[Callable[[Truth, Subject], str | None]], subject: Subject
    ) -> None:
        """Check some invariants. Raises BreachError."""
        breaches = list(breaches_of(invariants, self.truth, subject))
        # During the phase, an operator may have retired live brokers and left the dead ones.
        if breaches and self.conditions.can_open_segments(self.dead):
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
        """Demand a healthy result if all is healed. That news may take some rounds to spread."""
        frontend = self.dice.choice(self.frontends)
        for tries in range(TRIES):
            if tries > 0:
                self._round(())
            if not is_healed(self.truth, self.live):
                return
            request = self.player.ask(INSPECTOR, frontend, CheckHealth())
            self.rounds.deliver()
            health = self._demand_success(request, frontend)
            if isinstance(health, Health) and health.is_healed:
                return
        answered = Answered(self.truth.calls[request], self.live)
        self._demand([health_says_yes_once_all_is_healed], answered)

    # Links that stay cut, or carry little.

    def _get_past_a_primary(self) -> None:
        """Cut some links of a primary, and demand that a frontend serves requests all the same.

        No failure detector sees such a fault, so the frontend has to help itself.
        """
        player, dice, settings = self.player, self.dice, self.truth.settings
        if settings.timeout <= settings.patience:
            return  # A request ends before its frontend gives a primary up.
        frontend = dice.choice(self.frontends)
        produce = self.workload.produce(player.next_request(WRITER), self.plan.names[0])
        placed = results_in(self._ask_patiently(frontend, produce, self.live))[0]
        head = self.truth.log(placed.range_id).head if isinstance(placed, Placement) else None
        if head is None:
            return
        primary = head.primary.broker
        if not self.conditions.would_be_met_without(primary):
            return
        others = sorted(self.live - {primary}) if dice.random() < SHARE_OF_STORES else [frontend]
        outward: set[Link] = {(primary, each) for each in others}
        inward = {(receiver, sender) for sender, receiver in outward}
        self.rounds.cut = dice.choice((outward, inward, outward | inward))
        operations: list[Operation] = [produce, Consume(head.id.range_id, START, 1000)]
        for operation in dice.sample(operations, 2):
            self._ask_patiently(frontend, operation, self.live - {primary})
        self.rounds.cut = set()

    def _ask_patiently(
        self, frontend: Address, operation: Operation, live: frozenset[Broker]
    ) -> Result | None:
        """Demand that a request succeeds which is alone in the cluster."""
        request = self.player.ask(WRITER, frontend, operation)
        self.rounds.deliver()
        call = self._last_try(
            request, frontend, partial(self._lone_round, frontend, self.rounds.deliver)
        )
        if self._is_patient or not is_unavailable(call.result):
            self._demand([every_valid_request_succeeds], Answered(call, live))
        return call.result

    def _read_on_limited_links(self, range_id: RangeId) -> None:
        """Demand that a consumer gets the first pages of a range, with one record in each."""
        cursor: ConsumeCursor = START
        frontend = self.dice.choice(self.frontends)
        wait = partial(self._lone_round, frontend, self.rounds.deliver_within_capacity)
        for _ in range(2):
            request = self.player.ask(READER, frontend, Consume(range_id, cursor, 1))
            self.rounds.deliver_within_capacity()
            call = self._last_try(request, frontend, wait)
            self._demand([repeated_consumes_make_progress], Starved(call, LEAST_CAPACITY))
            self.rounds.deliver()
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
            self.rounds.deliver()
            page = self._demand_success(request, frontend)
            if not isinstance(page, Page) or not page.records:
                return
            cursor = page.cursor
