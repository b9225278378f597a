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

That light load hides two kinds of bugs, so `Serve` has options for more. In an idle cluster, no
request closes a segment that a stuck coordinator has left open. In a busy one, new work can keep
old work waiting for ever.

The deadlines leave room for the choices that an implementation may make: one that asks the replicas
one after the other is slower, and correct.

A method that makes a demand raises ViolationError if it is not met, which ends the run. The
`Truth` is the checker's record of the whole cluster, and its `terms` say what the cluster's
revision of the protocol guarantees. A `Placement` is the reply to a successful produce, and a log's
`head` is the range's active segment. `_round(())` plays a round in which no client sends a request.
"""

from collections.abc import Callable, Iterable
from functools import partial
from itertools import count
from random import Random
from typing import TypeVar

from malachi_model.checker.model.target.invariants.batches import is_unavailable
from malachi_model.checker.model.target.invariants.cost_invariants import RUN_COST_INVARIANTS
from malachi_model.checker.model.target.invariants.invariant_checker import violations_of
from malachi_model.checker.model.target.invariants.liveness_invariants import (
    AWAITING_HEALING,
    BACKLOG_INVARIANTS,
    Answered,
    Backlog,
    QuietPeriod,
    Starved,
    every_valid_request_succeeds,
    health_says_yes_once_all_is_healed,
    is_healed,
    no_segment_is_closed_without_a_cause,
    repeated_consumes_make_progress,
    the_cluster_comes_to_rest,
)
from malachi_model.checker.model.target.invariants.partial_healing import HealingProgress
from malachi_model.checker.model.target.invariants.truth import Call, Truth, results_in
from malachi_model.checker.model.target.playing.added_requests import draw_added_kind, draw_by_type
from malachi_model.checker.model.target.playing.liveness_conditions import Conditions
from malachi_model.checker.model.target.playing.liveness_options import CONDITIONAL_OPTIONS
from malachi_model.checker.model.target.playing.player import Player
from malachi_model.checker.model.target.playing.rounds import (
    HOPS,
    LEAST_CAPACITY,
    Link,
    PlannedLoss,
    Rounds,
)
from malachi_model.checker.model.target.playing.workload import Workload
from malachi_model.checker.model.target.simulator.actions import DamageCopy, SetClock
from malachi_model.checker.model.target.simulator.actions import Serve as Serve  # noqa: PLC0414 - callers take the plan from here
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.messages import (
    AddVnode,
    CheckHealth,
    Consume,
    Health,
    Operation,
    Produce,
    Result,
    RetireBroker,
    Roll,
)
from malachi_model.reference.target.values import Address, Policy, RequestId, Segment
from malachi_model.spec.commands import BindTopicPolicy
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    ConsumeCursor,
    Page,
    Placement,
    PolicyName,
    RangeId,
    SegmentId,
    TopicName,
)

_CACHE_IGNORES = ("Random",)  # its draws follow from the seed

RECOVERY_ROUNDS = 3
"""A request that is made this many rounds after the last fault has to succeed."""
HEALTH_CHECKS = 3
"""An operator who asks once in each round gets a healthy result within so many requests."""
TRIES_AFTER_EXPIRY = 3
"""How often a producer sends a batch, if retention removes segments while it waits."""
LEAST_PATIENCE, LEAST_TIMEOUT = 2, 8
"""With lower settings, a frontend may give a request up before it has tried each way."""
BACKLOG_ROUNDS = 20
"""Healing, retention and the sweep have to be done after the grace period and so many rounds."""
JOIN_BEFORE_GRACE_ENDS = 6
"""A vnode joins so many rounds early, because the grace period began before the deadline did."""
ROUNDS_PER_CHUNK = 5
"""Healing gets so many more rounds for each round in which an incomplete copy has grown.

That is enough for a design that asks for the next chunk only after the default `healing_patience`.
"""
MOST_STEPS_BETWEEN_REQUESTS = 12
"""A request takes about so many messages, so the next one can begin at any point of it."""
LOADS = (1, 2)
"""How many new copies healing gets in each round. Two are more than the smallest window."""
MOST_SEGMENTS_PER_ROUND = 6
"""A steady load writes and seals up to so many segments in a round."""
CROWDS = (3, 4, 5)
"""How many producers compete. If they take turns, five need about half of `LEAST_TIMEOUT`."""
TURNS = 2
"""How often each of them has to be served. Only its first batch has a fair start."""
SHARE_OF_PAUSING_CROWDS = 1 / 3
"""How often they let a hop pass after each reply, which gives a crowd another rhythm."""
QUIET_ROUNDS = 5
"""A cluster is at rest after so many rounds without a change. A move takes up to four."""
LEAST_GRACE = 1
"""Without a grace period, a vnode does not keep track of whom the coordinators suspect."""
SHARE_OF_FRONTENDS = 0.7
"""How often it is a frontend that suspects a live broker, and not the coordinators."""
SHARE_OF_STORES = 0.7
"""How often a primary is cut off from the other stores, and not from the frontend."""
CLIENTS = ("p1", "p2", "p3")
WRITER, READER, OPERATOR = "writer", "reader", "inspector"
KEEP_EVERYTHING = PolicyName("undefined")
"""A topic whose policy is not defined has no retention."""

Subject = TypeVar("Subject", bound=Answered | Backlog | Starved | QuietPeriod)


class LivenessPhase:
    """Plays a liveness phase, and checks its invariants."""

    def __init__(self, player: Player, plan: Serve) -> None:
        self.player = player
        self.plan = plan
        self.network = player.network
        self.truth = player.truth
        self.dice = Random(plan.seed)  # noqa: S311 - it has to repeat
        self.workload = Workload(self.dice, self.truth, plan.names, plan.kinds)
        self.conditions = Conditions(player)
        self.rounds = Rounds(player, self.dice, self.conditions, varies_order=plan.varies_order)
        self.live, self.dead = self.conditions.live, self.conditions.dead
        self.frontends = self.conditions.frontends
        self._members = self.truth.members()
        """The brokers that every vnode knows. No request can count on one that is just joining."""
        self._retired = self.truth.retired
        """The brokers that were retired by the end of the rounds of recovery."""
        self.is_due = False
        """Whether liveness is required. It is decided after the rounds of recovery."""
        self._waiting_rounds = 0
        """For how many rounds requests have waited, on links that were neither cut nor limited."""
        settings = self.truth.settings
        self._is_patient = settings.patience >= LEAST_PATIENCE and settings.timeout >= LEAST_TIMEOUT
        """Whether the settings give a request that has to wait enough time to succeed."""
        self._tried: set[str] = set()
        """The conditional options whose checks have really begun."""

    @property
    def untried_options(self) -> list[str]:
        """The options that the plan asks for, and whose checks the phase has left out."""
        asked = [option for option in CONDITIONAL_OPTIONS if getattr(self.plan, option)]
        return [option for option in asked if option not in self._tried]

    def play(self) -> bool:
        """Play the phase, and return whether liveness was required. Raises ViolationError."""
        is_faultless = not self.player.played  # Nothing at all has happened before this phase.
        # A wrong clock is a fault too, so it ends here.
        for node, skew in sorted(self.network.skews.items()):
            if skew:
                self.player.do(SetClock(node, 0))
        for _ in range(0 if is_faultless else RECOVERY_ROUNDS):
            self._round(() if self.plan.begins_idle else self._writes())
        self.is_due = self.conditions.are_met()
        if self.is_due:
            self._require_liveness(is_faultless=is_faultless)
        elif self.frontends:
            self._read_everything()  # the reads may fail, but must not return a wrong record
        if self.plan.demands_causes:
            adds_faults = self.plan.heals_under_load or self.plan.suspects_a_live_broker
            if is_faultless and not adds_faults:
                self._demand_causes_of_seals()
            for violation in violations_of(RUN_COST_INVARIANTS, self.truth, self.player.played):
                self.player.fail(violation)
        return self.is_due

    def _require_liveness(self, *, is_faultless: bool) -> None:
        """Play what follows the rounds of recovery if liveness is required, with the options."""
        self._members, self._retired = self.truth.members(), self.truth.retired
        if self.plan.begins_idle:
            self._work_off_backlog(partial(self._round, ()))
        for _ in range(self.plan.busy_rounds):
            self._round(CLIENTS * 2 if is_faultless else CLIENTS)
        self._work_off_backlog(partial(self._round, self._writes()))
        # The clients may have added a broker, which every vnode knows by now.
        self._members = self.truth.members()
        if self.truth.terms.reports_health:
            self._ask_for_health()
        if self.plan.cuts_off_a_primary and not is_faultless:
            self._get_past_a_primary()
        self._require_liveness_under_load()
        self._read_everything()
        if self.plan.limits_links and self._is_patient:
            for range_id in self._last_ranges():
                self._tried.add("limits_links")
                self._read_on_limited_links(range_id)
        if self.plan.retires_brokers:
            self._write_after_retirements()

    def _demand_causes_of_seals(self) -> None:
        """Demand that each segment which was sealed in this run had a reason to be."""
        checks = [no_segment_is_closed_without_a_cause]
        for name in sorted(self.truth.listings):
            for segment in self.truth.segments_ever(name):
                for violation in violations_of(checks, self.truth, segment):
                    self.player.fail(violation)

    def _writes(self) -> tuple[str, ...]:
        """Return the clients that write in a round in which nobody else asks."""
        return (WRITER,) if self.plan.keeps_writing and self.frontends else ()

    # Rounds.

    def _round(self, clients: tuple[str, ...]) -> None:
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
                if self._result(request) is None:
                    self.rounds.deliver()
                has_waited = self._waiting_rounds > rounds_before
                self._demand_success(request, frontend, has_waited=has_waited)
            request = player.next_request(client)
            if client == WRITER:
                operation: Operation = self.workload.produce(request, self.plan.names[0])
            elif added := draw_added_kind(player, self.workload):
                operation = draw_by_type(added, self.workload, request)
            else:
                operation = self.workload.draw(request)
            frontend = self.dice.choice(self.frontends)
            asked[client] = player.ask(client, frontend, operation), frontend
        self.rounds.deliver()
        for request, frontend in asked.values():
            has_waited = self._waiting_rounds > rounds_before
            self._demand_success(request, frontend, has_waited=has_waited)

    def _waiting_round(self) -> None:
        """Play a round in which clients only wait for their replies."""
        self._waiting_rounds += 1
        self._round(())

    def _lone_round(self, frontend: Address, deliver: Callable[[], None]) -> None:
        """Play a round in which no coordinator helps a frontend, or gets in its way."""
        vnodes = sorted(self.truth.joined)
        self.rounds.fire([frontend, *sorted(self.live), *vnodes])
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
                return call.result  # With such short timeouts, a request that waits may fail.
        suspected = frozenset[Broker]().union(*self.rounds.false_suspects.values())
        self._demand([every_valid_request_succeeds], self._answered(call, suspected))
        return call.result

    def _answered(self, call: Call, unreachable: frozenset[Broker] = frozenset()) -> Answered:
        """Return a call with the brokers that the cluster could have used for it."""
        terms, members = self.truth.terms, self._members
        down = members & (self.dead | unreachable)
        return Answered(
            call,
            live=(members & self.live) - down,
            down=down if terms.counts_domains_of_dead_brokers else frozenset(),
            # Since the rounds of recovery, every node has known which brokers are dead. So the
            # cluster could have refused any later retirement that does harm.
            retired=self._retired if terms.retires_only_spare_brokers else None,
        )

    def _ask(self, frontend: Address, operation: Operation, client: str = WRITER) -> Result | None:
        """Send one request, and demand that it succeeds if liveness is required."""
        request = self.player.ask(client, frontend, operation)
        self.rounds.deliver()
        return self._demand_success(request, frontend)

    def _last_try(self, request: RequestId, frontend: Address, wait: Callable[[], None]) -> Call:
        """Let a client wait for its reply, and retry as often as it may have to.

        `wait` plays one round. Return the last call, which has no result if no reply came in time.
        """
        # A consume's timeout begins again whenever it passes a record, so each record adds a round.
        records = sum(len(span.records) for span in self.truth.written.values())
        for tries in count(1):
            for _ in range(self.truth.settings.timeout + BACKLOG_ROUNDS + records):
                if self._result(request) is not None:
                    break
                wait()
            call = self.truth.calls[request]
            if not is_unavailable(call.result) or tries >= self._tries_for(call):
                break
            request = self.player.ask(request.client, frontend, call.wanted)
        return call

    def _tries_for(self, call: Call) -> int:
        """Return how often a client may have to send a request."""
        # If the segment that may have a batch expires, nobody can tell whether it had the batch.
        # An implementation that takes some ticks for a produce cannot rule that out.
        listings = self.truth.during(call) if isinstance(call.operation, Produce) else ()
        if listings and len(listings[-1].expired) > len(listings[0].expired):
            return TRIES_AFTER_EXPIRY
        return self.truth.terms.tries

    def _demand(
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

    def _work_off_backlog(self, play_round: Callable[[], None]) -> None:
        """Play rounds until the coordinators are done with the segments that there are now."""
        truth = self.truth
        backlog = Backlog(frozenset(self._segments()), self.live, self.network.now, truth.promised)
        grace = truth.settings.grace if truth.terms.has_grace_period else 0
        # Both deadlines count rounds. The second applies to the work that may have to wait for a
        # copy to be rebuilt, and moves whenever an incomplete copy grows.
        deadline = deadline_of_healing = grace + BACKLOG_ROUNDS
        progress = HealingProgress(truth, backlog.segments)
        other_work = [each for each in BACKLOG_INVARIANTS if each not in AWAITING_HEALING]
        for played in count():
            if next(violations_of(BACKLOG_INVARIANTS, truth, backlog), None) is None:
                return
            if played == deadline_of_healing:
                break
            # Progress of healing is no reason to put off a seal or an expiry. Such work keeps the
            # first deadline, and leaves this list as soon as its invariant has held once.
            other_work = [it for it in other_work if any(violations_of([it], truth, backlog))]
            if played == deadline:
                self._demand(other_work, backlog)
            if self.plan.adds_a_vnode and played == max(0, grace - JOIN_BEFORE_GRACE_ENDS):
                self._add_a_vnode()
            play_round()
            if progress.has_advanced():
                deadline_of_healing += ROUNDS_PER_CHUNK
        self._demand(BACKLOG_INVARIANTS, backlog)

    def _add_a_vnode(self) -> None:
        """Let a vnode join, if the settings name one that has not joined yet."""
        if spare := sorted(set(self.truth.settings.tokens).difference(self.truth.joined)):
            self._tried.add("adds_a_vnode")
            self._ask(self.dice.choice(self.frontends), AddVnode(spare[0]), OPERATOR)

    def _segments(self) -> dict[SegmentId, Segment]:
        """Return all segments that there have been, in their latest form."""
        truth = self.truth
        return {each.id: each for name in truth.listings for each in truth.segments_ever(name)}

    def _ask_for_health(self) -> None:
        """Demand a healthy result if all is healed. That news may take some rounds to spread."""
        frontend = self.dice.choice(self.frontends)
        for tries in range(HEALTH_CHECKS):
            if tries > 0:
                self._round(())
            if not is_healed(self.truth, self.live):
                return
            request = self.player.ask(OPERATOR, frontend, CheckHealth())
            self.rounds.deliver()
            health = self._demand_success(request, frontend)
            if isinstance(health, Health) and health.is_healed:
                return
        answered = Answered(self.truth.calls[request], self.live)
        self._demand([health_says_yes_once_all_is_healed], answered)

    # A busy cluster.

    def _require_liveness_under_load(self) -> None:
        """Play those of the plan's options that keep the cluster busy."""
        plan = self.plan
        if not (plan.heals_under_load or plan.serves_a_crowd or plan.suspects_a_live_broker):
            return
        for _ in range(RECOVERY_ROUNDS if plan.cuts_off_a_primary else 0):
            self._round(())  # Cutting the primary off was a fault, from which to recover first.
        if plan.heals_under_load:
            self._heal_under_load()
        if plan.serves_a_crowd and self._is_patient:
            self._tried.add("serves_a_crowd")
            self._serve_a_crowd()
        if plan.suspects_a_live_broker:
            self._come_to_rest()

    def _batch(
        self, client: str = WRITER, length: int = 0, name: TopicName | None = None
    ) -> Produce:
        """Return a client's next batch. All these have one key, so that they meet in one range."""
        request = self.player.next_request(client)
        return self.workload.one_record(
            request, name or self.plan.names[0], key=None, length=length
        )

    def _write(self, frontend: Address, name: TopicName | None = None) -> Segment | None:
        """Produce a record, by default to the first topic, and return its range's last segment.

        Return None if the cluster has a reason to refuse it, such as a deleted topic.
        """
        placed = self._ask(frontend, self._batch(name=name))
        segments = self.truth.log(placed.range_id).segments if isinstance(placed, Placement) else ()
        return segments[-1] if segments else None

    def _expendable(self, segment: Segment) -> list[Broker]:
        """Return the live brokers of a segment, as far as the cluster could afford to lose one."""
        brokers = [disk.broker for disk in segment.replicas if disk.broker in self.live]
        return [broker for broker in brokers if self.conditions.would_be_met_without(broker)]

    def _heal_under_load(self) -> None:
        """Damage a copy on a slow broker, lose one message of its healing, and keep writing.

        The slow broker misses the end of most new segments, so healing always has newer work for
        it. That work must not keep the coordinators from asking for the damaged copy again.
        """
        dice, frontend, names = self.dice, self.dice.choice(self.frontends), self.plan.names
        if (busy := self._write_to_keep(frontend, names[0])) is None:
            return
        segment = busy
        if len(names) > 1 and self.truth.terms.heals_beside_a_busy_topic:
            # In the busy range itself, the damaged segment would sort before all new ones.
            segment = self._write_to_keep(frontend, names[-1]) or busy
        if not (brokers := self._expendable(segment)):
            return
        slow = dice.choice(brokers)
        self._ask(frontend, Roll(segment.id.range_id))
        load = dice.choice(LOADS)
        busy_round = partial(self._busy_round, frontend, busy.id.range_id, slow, load)
        busy_round()  # so that the newer work is there from the start
        is_held = segment.id in self.truth.stores[slow].copies  # an earlier expiry may have hit it
        if not is_held or not self.conditions.would_be_met_without(slow):
            return
        self._tried.add("heals_under_load")
        self.player.do(DamageCopy(slow, segment.id))
        # The first two messages are the order to send the copy, and the copy itself.
        self.rounds.planned_loss = PlannedLoss(segment.id, after=dice.randint(0, 1))
        for _ in range(RECOVERY_ROUNDS):
            if self.rounds.planned_loss is not None:
                busy_round()
        # The deadline runs from the last fault, so no message may be lost from here on.
        self.rounds.planned_loss = None
        self._work_off_backlog(busy_round)

    def _write_to_keep(self, frontend: Address, name: TopicName) -> Segment | None:
        """Turn a topic's retention off, and write. A segment that expires needs no healing."""
        if self.truth.policy_of(self.truth.topic(name)).retention != RetentionPolicy():
            self._ask(frontend, BindTopicPolicy(name, KEEP_EVERYTHING), OPERATOR)
        return self._write(frontend, name)

    def _busy_round(self, frontend: Address, range_id: RangeId, slow: Broker, load: int) -> None:
        """Play a round in which the slow broker misses the records of `load` new segments."""
        self.rounds.fire(self.network.nodes)
        self.rounds.deliver_in_order()
        missed = 0
        for _ in range(MOST_SEGMENTS_PER_ROUND):
            self._ask_past(slow, frontend, self._batch())
            head = self.truth.log(range_id).head
            self._ask_past(slow, frontend, Roll(range_id))
            # A broker can miss records only as a follower. Without a head, nothing was written.
            if head is None or slow in {disk.broker for disk in head.replicas[1:]}:
                missed += 1
            if missed == load:
                break
        self.rounds.deliver_past(slow)

    def _ask_past(self, slow: Broker, frontend: Address, operation: Operation) -> None:
        """Demand that a request succeeds, and let the slow broker wait if it is not needed."""
        request = self.player.ask(WRITER, frontend, operation)
        self.rounds.deliver_past(slow, until=request)
        self._demand_success(request, frontend)

    def _serve_a_crowd(self) -> None:
        """Let producers compete for one range, and demand that none of them times out.

        Each batch fills a segment, so all but one producer have to go on to the next segment. A
        producer sends its next batch as soon as it has its reply. If the cluster favours some
        producers, the others therefore wait for ever.
        """
        dice, settings = self.dice, self.truth.settings
        frontends = dice.sample(self.frontends, dice.randint(1, len(self.frontends)))
        # Each producer's frontend, and how many replies the producer has had.
        crowd = {f"{WRITER}{n + 1}": dice.choice(frontends) for n in range(dice.choice(CROWDS))}
        turns = dict.fromkeys(crowd, 0)
        # With dice of its own, so that a seed has the same crowd under the terms of any revision.
        pauses = Random(self.plan.seed).random() < SHARE_OF_PAUSING_CROWDS  # noqa: S311 - it has to repeat
        pauses &= self.truth.terms.is_fair_between_frontends

        def send(client: str) -> RequestId:
            batch = self._batch(client, length=settings.segment_max_bytes)
            return self.player.ask(client, crowd[client], batch)

        # Producers can fall into a rhythm in which one of them is always a message late. Whether
        # they do depends on when each begins, and on how the ticks fall between the messages. So
        # time passes in hops, each the delay of one message, and a round has `HOPS` of them. Each
        # producer starts at a random hop, and each node ticks at its own hop of every round.
        starts = {client: dice.randrange(HOPS) for client in dice.sample(sorted(crowd), len(crowd))}
        phases = {node: dice.randrange(HOPS) for node in self.network.nodes}
        waiting: list[RequestId] = []
        for hop in range(TURNS * (settings.timeout + 1) * HOPS):
            if hop % HOPS == 0:
                self.rounds.fire(())  # This only advances the clocks.
            self.rounds.fire_timers(node for node in phases if phases[node] == hop % HOPS)
            waiting += [send(client) for client, start in starts.items() if start == hop]
            self.rounds.deliver_one_hop()
            for request in [each for each in waiting if self._result(each) is not None]:
                waiting.remove(request)
                call = self.truth.calls[request]
                if self._tries_for(call) == 1:  # otherwise its next batch stands for the retry
                    self._demand([every_valid_request_succeeds], self._answered(call))
                turns[request.client] += 1
                if min(turns.values()) < TURNS:
                    if pauses:
                        starts[request.client] = hop + 2
                    else:
                        waiting.append(send(request.client))
            if not waiting and hop >= max(HOPS, *starts.values()):
                break
        self.rounds.deliver()
        for request in waiting:
            self._demand_success(request, crowd[request.client], has_waited=True)

    def _come_to_rest(self) -> None:
        """Let some nodes suspect a live broker, and demand that the cluster settles all the same.

        The frontend and the coordinators then disagree about where segments belong. If each keeps
        undoing the other's choice, every request succeeds, but the cluster works for nothing.
        """
        truth, frontend = self.truth, self.dice.choice(self.frontends)
        policy = self._bind_a_spreading_policy(frontend)
        segment = self._write(frontend)
        if segment is None or not (brokers := self._expendable(segment)):
            return
        # Suspect the broker that placement can least do without: one that is alone in its rack, if
        # there is one. The shuffle breaks ties.
        serving = self.live & truth.in_service()
        self.dice.shuffle(brokers)
        suspect = min(brokers, key=lambda broker: truth.domains(serving - {broker}, policy))
        is_frontend_wrong = self.dice.random() < SHARE_OF_FRONTENDS
        mistaken = [frontend] if is_frontend_wrong else self.network.layout.coordinators
        self.rounds.false_suspects = dict.fromkeys(mistaken, frozenset({suspect}))
        self._round(())
        self._ask(frontend, Roll(segment.id.range_id))  # only a new segment can avoid the broker
        self._write(frontend)
        if truth.settings.grace >= LEAST_GRACE:
            self._tried.add("suspects_a_live_broker")
            self._write_until_at_rest(frontend)
        self.rounds.false_suspects = {}
        self._round(())

    def _bind_a_spreading_policy(self, frontend: Address) -> Policy:
        """Have the first topic spread its copies, if a policy does that. Return its policy."""
        truth, name = self.truth, self.plan.names[0]
        policies = truth.settings.policies
        spreading = [each for each in sorted(policies) if policies[each].spread_by is not None]
        if spreading and truth.policy_of(truth.topic(name)).spread_by is None:
            self._ask(frontend, BindTopicPolicy(name, self.dice.choice(spreading)), OPERATOR)
        return truth.policy_of(truth.topic(name))

    def _write_until_at_rest(self, frontend: Address) -> None:
        """Write once in each round, until nothing else has changed for some rounds."""
        states = [self._segments()]  # all segments at the start, and then after each round
        for _ in range(self.truth.settings.grace + BACKLOG_ROUNDS):
            self._round(())
            self._write(frontend)
            states.append(self._segments())
            if len(states) > QUIET_ROUNDS:
                period = QuietPeriod(before=states[-1 - QUIET_ROUNDS], old=frozenset(states[0]))
                if the_cluster_comes_to_rest(self.truth, period) is None:
                    return
        # The deadline has passed. It is longer than `QUIET_ROUNDS`, so `period` is set.
        self._demand([the_cluster_comes_to_rest], period)

    # Retirements.

    def _write_after_retirements(self) -> None:
        """Try to retire each live broker, and demand that a new segment can still open."""
        frontend = self.dice.choice(self.frontends)
        if (segment := self._write(frontend)) is None:
            return
        self._tried.add("retires_brokers")
        brokers = sorted(self.live & self.truth.in_service())
        for broker in self.dice.sample(brokers, len(brokers)):
            self._ask(frontend, RetireBroker(broker), OPERATOR)
        self._ask(frontend, Roll(segment.id.range_id))
        self._write(frontend)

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
        # This produce only serves to find an active segment. Its batch has one key, so one result.
        placed = results_in(self._ask_patiently(frontend, produce))[0]
        head = self.truth.log(placed.range_id).head if isinstance(placed, Placement) else None
        if head is None:
            return
        primary = head.primary.broker
        if not self.conditions.would_be_met_without(primary):
            return
        others = sorted(self.live - {primary}) if dice.random() < SHARE_OF_STORES else [frontend]
        outward: set[Link] = {(primary, each) for each in others}
        inward = {(receiver, sender) for sender, receiver in outward}
        self._tried.add("cuts_off_a_primary")
        self.rounds.cut = dice.choice((outward, inward, outward | inward))
        operations: list[Operation] = [produce, Consume(head.id.range_id, START, max_records=1000)]
        for operation in dice.sample(operations, 2):
            self._ask_patiently(frontend, operation, frozenset({primary}))
        self.rounds.cut = set()

    def _ask_patiently(
        self, frontend: Address, operation: Operation, unreachable: frozenset[Broker] = frozenset()
    ) -> Result | None:
        """Demand that a request succeeds while no other client and no coordinator is active.

        The cluster need not use the `unreachable` brokers for it. Return the request's last result.
        """
        request = self.player.ask(WRITER, frontend, operation)
        self.rounds.deliver()
        call = self._last_try(
            request, frontend, partial(self._lone_round, frontend, self.rounds.deliver)
        )
        if self._is_patient or not is_unavailable(call.result):
            self._demand([every_valid_request_succeeds], self._answered(call, unreachable))
        return call.result

    def _read_on_limited_links(self, range_id: RangeId) -> None:
        """Demand that a consumer gets the first pages of a range, with one record in each."""
        cursor: ConsumeCursor = START
        frontend = self.dice.choice(self.frontends)
        wait = partial(self._lone_round, frontend, self.rounds.deliver_within_capacity)
        for _ in range(2):
            request = self.player.ask(READER, frontend, Consume(range_id, cursor, max_records=1))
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
        """Read a range from the start, page by page, until a reply has no records."""
        cursor: ConsumeCursor = START
        frontend = self.dice.choice(self.frontends)
        while True:
            page = self._ask(frontend, Consume(range_id, cursor, max_records=1000), READER)
            if not isinstance(page, Page) or not page.records:
                return
            cursor = page.cursor
