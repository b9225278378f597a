"""Plays the rounds and the clients' requests of a liveness phase, and enforces their deadlines.

A method that makes a demand raises ViolationError if it is not met, which ends the run. The
`Truth` is the checker's record of the whole cluster, and its `terms` say what the cluster's
revision of the protocol guarantees. A `Placement` is the reply to a successful produce.
`play_round(())` plays a round in which no client sends a request.
"""

from collections.abc import Callable, Iterable
from itertools import count
from random import Random
from typing import TypeVar

from malachi_model.extensions.target.model.invariants.batches import is_unavailable
from malachi_model.extensions.target.model.invariants.client_results import ClientHarm
from malachi_model.extensions.target.model.invariants.invariant_checker import violations_of
from malachi_model.extensions.target.model.invariants.liveness_invariants import (
    AWAITING_HEALING,
    BACKLOG_INVARIANTS,
    Answered,
    Backlog,
    QuietPeriod,
    Starved,
    every_valid_request_succeeds,
)
from malachi_model.extensions.target.model.invariants.truth import Call, Truth, Violation
from malachi_model.extensions.target.model.playing.added_requests import (
    draw_added_kind,
    draw_by_type,
)
from malachi_model.extensions.target.model.playing.deadlines import BACKLOG_ROUNDS, Deadlines
from malachi_model.extensions.target.model.playing.liveness_conditions import Conditions
from malachi_model.extensions.target.model.playing.own_liveness import (
    check_at_rest,
    enforce_deadlines,
)
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.rounds import (
    Rounds,
)
from malachi_model.extensions.target.model.playing.workload import Workload
from malachi_model.extensions.target.model.simulator.actions import Ask, Serve
from malachi_model.reference.target.messages import (
    AddVnode,
    Operation,
    Produce,
    Result,
)
from malachi_model.reference.target.values import Address, RequestId, Segment
from malachi_model.spec.vocabulary import (
    Broker,
    Placement,
    SegmentId,
    TopicName,
)

_CACHE_IGNORES = ("Random", "FixedDice")  # their draws follow from the seed

RECOVERY_ROUNDS = 3
"""A request that is made this many rounds after the last fault has to succeed."""
TRIES_AFTER_EXPIRY = 3
"""How often a producer sends a batch, if retention removes segments while it waits."""
LEAST_PATIENCE, LEAST_TIMEOUT = 2, 8
"""With lower settings, a frontend may give a request up before it has tried each way."""
JOIN_BEFORE_GRACE_ENDS = 6
"""A vnode joins so many rounds early, because the grace period began before the deadline did."""
MOST_STEPS_BETWEEN_REQUESTS = 12
"""A request takes about so many messages, so the next one can begin at any point of it."""
MOST_FURTHER_REQUESTS = 4
"""How far a client is followed that asks again after a success. It may poll for ever."""
WRITER, READER, OPERATOR = "writer", "reader", "inspector"

Subject = TypeVar("Subject", bound=Answered | Backlog | Starved | QuietPeriod)


class FixedDice(Random):
    """Dice without a state, so that one more draw does not change the later ones."""

    def random(self) -> float:
        """Return nearly 1, so that nothing happens which only has some probability."""
        return 0.999

    def getrandbits(self, _count: int, /) -> int:
        """Return 0, so that `choice` and `randrange` give their first value."""
        return 0


def dice_of(plan: Serve) -> Random:
    """Return fresh dice for the choices that a plan leaves open."""
    return Random(plan.seed) if plan.is_random else FixedDice()  # noqa: S311 - it has to repeat


class Driver:
    """Plays the rounds and requests of one liveness phase, and holds its state."""

    def __init__(self, player: Player, plan: Serve) -> None:
        self.player = player
        self.plan = plan
        self.network = player.network
        self.truth = player.truth
        self.dice = dice_of(plan)
        self.workload = Workload(self.dice, self.truth, plan.names, plan.kinds)
        self.conditions = Conditions(player)
        # Fixed dice give all links the same speed, so that messages keep their order.
        has_speeds = plan.varies_order or not plan.is_random
        self.rounds = Rounds(player, self.dice, self.conditions, varies_order=has_speeds)
        self.rounds.slow_senders = plan.slow_frontends or ()
        self.live, self.dead = self.conditions.live, self.conditions.dead
        self.frontends = self.conditions.frontends
        self.members = self.truth.members()
        """The brokers that every vnode knows. No request can count on one that is just joining."""
        self.retired = self.truth.retired
        """The brokers that were retired by the end of the rounds of recovery."""
        self.is_due = False
        """Whether liveness is required. It is decided after the rounds of recovery."""
        self._waiting_rounds = 0
        """For how many rounds requests have waited, on links that were neither cut nor limited."""
        settings = self.truth.settings
        self.is_patient = settings.patience >= LEAST_PATIENCE and settings.timeout >= LEAST_TIMEOUT
        """Whether the settings give a request that has to wait enough time to succeed."""
        self.outwaits_brokers = self.is_patient and settings.timeout >= 2 * (settings.patience + 1)
        """Whether it also has time to give up on a primary, and then on a proposed segment."""
        self.tried: set[str] = set()
        """The conditional options whose checks have really begun."""

    # Rounds.

    def play_round(self, clients: tuple[str, ...]) -> None:
        """Fire the timers. While the messages arrive, each of these clients makes a request."""
        player = self.player
        self.rounds.fire(self.network.nodes)
        # Each client's latest request in this round, with the frontend that it went to.
        asked: dict[Address, tuple[RequestId, Address]] = {}
        # Waiting for one reply may play further rounds, through which all other requests wait too.
        rounds_before = self._waiting_rounds
        for client in clients:
            self.rounds.deliver(self.dice.randrange(MOST_STEPS_BETWEEN_REQUESTS))
            if client in asked:
                # A client has one request at a time, so its last one has to end first.
                request, frontend = asked[client]
                if self.result(request) is None:
                    self.rounds.deliver()
                has_waited = self._waiting_rounds > rounds_before
                self.demand_success(request, frontend, has_waited=has_waited)
            request = player.next_request(client)
            if client == WRITER:
                operation: Operation = self.workload.produce(request, self.plan.names[0])
            elif self.plan.tries_new_requests and (added := draw_added_kind(player, self.workload)):
                operation = draw_by_type(added, self.workload, request)
            else:
                operation = self.workload.draw(request)
            frontend = self.dice.choice(self.frontends)
            asked[client] = player.ask(client, frontend, operation), frontend
        self.rounds.deliver()
        if self.is_due and not asked:
            check_at_rest(player, RECOVERY_ROUNDS)
        for request, frontend in asked.values():
            has_waited = self._waiting_rounds > rounds_before
            self.demand_success(request, frontend, has_waited=has_waited)

    def _waiting_round(self) -> None:
        """Play a round in which clients only wait for their replies."""
        self._waiting_rounds += 1
        self.play_round(())

    # Requests.

    def result(self, request: RequestId) -> Result | None:
        """Return the result of a request, or None if it has no reply yet."""
        return self.truth.calls[request].result

    def demand_success(
        self, request: RequestId, frontend: Address, *, has_waited: bool = False
    ) -> Result | None:
        """Demand that a request succeeds, if liveness is required. Return its last result.

        It `has_waited` if timers have fired since it was made, while another request was waiting.
        """
        if not self.is_due:
            return self.result(request)
        check_at_rest(self.player, RECOVERY_ROUNDS)
        has_waited = has_waited or self.result(request) is None
        enforce_deadlines(self.player, request, frontend, self._waiting_round)
        call = self.truth.calls[request]
        if has_waited:
            call = self.last_try(request, frontend, self._waiting_round)
            if is_unavailable(call.result) and not self.outwaits_brokers:
                return call.result  # With such short timeouts, a request that waits may fail.
        suspected = frozenset[Broker]().union(*self.rounds.false_suspects.values())
        self.demand([every_valid_request_succeeds], self.answered(call, suspected))
        if call.result is not None and not is_unavailable(call.result):
            self._follow_client(call, frontend)
        return call.result

    def _follow_client(self, call: Call, frontend: Address) -> None:
        """Demand that a client hands a success to its application, or else asks again."""
        client, step = call.request.client, self.network.client
        session = self.network.sessions[client]
        if session.ask.request != call.request:
            return
        _, output = session.end(step, None)
        if isinstance(output, Operation):
            if len(self.truth.attempts(call)) <= MOST_FURTHER_REQUESTS:
                request = self.player.next_request(client)
                self.player.do(Ask(request, frontend, call.wanted, is_retry=True))
                self.rounds.deliver()
                self.demand_success(request, frontend)
        elif output is None or is_unavailable(output):
            said = f"{client} neither hands a success to its application nor asks again"
            name = every_valid_request_succeeds.__name__
            self.player.fail(Violation(name, ClientHarm(said, call.request)))

    def answered(self, call: Call, unreachable: frozenset[Broker] = frozenset()) -> Answered:
        """Return a call with the brokers that the cluster could have used for it."""
        terms, members = self.truth.terms, self.members
        down = members & (self.dead | unreachable)
        return Answered(
            call,
            live=(members & self.live) - down,
            down=down if terms.counts_domains_of_dead_brokers else frozenset(),
            # Since the rounds of recovery, every node has known which brokers are dead. So the
            # cluster could have refused any later retirement that does harm.
            retired=self.retired if terms.retires_only_spare_brokers else None,
        )

    def ask(self, frontend: Address, operation: Operation, client: str = WRITER) -> Result | None:
        """Send one request, and demand that it succeeds if liveness is required."""
        request = self.player.ask(client, frontend, operation)
        self.rounds.deliver()
        return self.demand_success(request, frontend)

    def last_try(self, request: RequestId, frontend: Address, wait: Callable[[], None]) -> Call:
        """Let a client wait for its reply, and retry as often as it may have to.

        `wait` plays one round. Return the last call, which has no result if no reply came in time.
        """
        # A consume's timeout begins again whenever it passes a record, so each record adds a round.
        records = sum(len(span.records) for span in self.truth.written.values())
        for tries in count(1):
            for _ in range(self.truth.settings.timeout + BACKLOG_ROUNDS + records):
                if self.result(request) is not None:
                    break
                wait()
            call = self.truth.calls[request]
            if not is_unavailable(call.result) or tries >= self.tries_for(call):
                break
            request = self.player.ask(request.client, frontend, call.wanted)
        return call

    def tries_for(self, call: Call) -> int:
        """Return how often a client may have to send a request."""
        # If the segment that may have a batch expires, nobody can tell whether it had the batch.
        # An implementation that takes some ticks for a produce cannot rule that out.
        listings = self.truth.during(call) if isinstance(call.operation, Produce) else ()
        if listings and len(listings[-1].expired) > len(listings[0].expired):
            return TRIES_AFTER_EXPIRY
        return self.truth.terms.tries

    def demand(
        self, invariants: Iterable[Callable[[Truth, Subject], str | None]], subject: Subject
    ) -> None:
        """Check some invariants on a subject, and raise ViolationError if one is violated."""
        violations = list(violations_of(invariants, self.truth, subject))
        if not violations:
            return
        # Before revision 3, an operator could retire the live brokers and leave the dead ones. A
        # violation is excused there if too few brokers are left to open a segment.
        is_excusable = not self.truth.terms.retires_only_spare_brokers
        if not is_excusable or self.conditions.can_open_segments(self.dead):
            self.player.fail(*violations)

    # The work of coordinators.

    def work_off_backlog(self, next_round: Callable[[], None]) -> None:
        """Play rounds until the coordinators are done with the segments that there are now."""
        truth = self.truth
        backlog = Backlog(frozenset(self.segments()), self.live, self.network.now, truth.promised)
        deadlines = Deadlines(truth, backlog.segments)
        joining_round = max(0, deadlines.grace - JOIN_BEFORE_GRACE_ENDS)
        other_work = [each for each in BACKLOG_INVARIANTS if each not in AWAITING_HEALING]
        for played in count():
            if next(violations_of(BACKLOG_INVARIANTS, truth, backlog), None) is None:
                return
            if played == deadlines.of_healing:
                break
            # Such work leaves this list as soon as its invariant has held once.
            other_work = [it for it in other_work if any(violations_of([it], truth, backlog))]
            if played == deadlines.of_other_work:
                self.demand(other_work, backlog)
            if self.plan.adds_a_vnode and played == joining_round:
                self._add_a_vnode()
            next_round()
            deadlines.note_round()
        self.demand(BACKLOG_INVARIANTS, backlog)

    def _add_a_vnode(self) -> None:
        """Let a vnode join, if the settings name one that has not joined yet."""
        if spare := sorted(set(self.truth.settings.tokens).difference(self.truth.joined)):
            self.tried.add("adds_a_vnode")
            self.ask(self.dice.choice(self.frontends), AddVnode(spare[0]), OPERATOR)

    def segments(self) -> dict[SegmentId, Segment]:
        """Return all segments that there have been, in their latest form."""
        truth = self.truth
        return {each.id: each for name in truth.listings for each in truth.segments_ever(name)}

    # Writing.

    def batch(
        self, client: str = WRITER, length: int = 0, name: TopicName | None = None
    ) -> Produce:
        """Return a client's next batch. All these have one key, so that they meet in one range."""
        request = self.player.next_request(client)
        return self.workload.one_record(request, name or self.plan.names[0], length)

    def write(self, frontend: Address, name: TopicName | None = None) -> Segment | None:
        """Produce a record, by default to the first topic, and return its range's last segment.

        Return None if the cluster has a reason to refuse it, such as a deleted topic.
        """
        placed = self.ask(frontend, self.batch(name=name))
        segments = self.truth.log(placed.range_id).segments if isinstance(placed, Placement) else ()
        return segments[-1] if segments else None
