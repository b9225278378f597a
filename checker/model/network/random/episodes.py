"""Generates a random run of the target as a series of episodes.

A run that picks each step at random, as in `drawing`, finds short races, but its cluster seldom
gets far: few requests finish, so there is little to lose. Many bugs need a long history first, such
as a copy that has moved twice, and then a single message that arrives at the wrong moment.

So this generator works in *episodes*. An episode is a request, some ticks or a fault, together with
all the messages that it causes. Most of those arrive at once, but `Traffic` holds a few back, and a
later episode releases them or delivers an old message again. For example:

1. `_write_to_a_minority`: a batch reaches the primary b1, and its replication is held back.
2. `_overtake`: a client rolls the segment, so b2 and b3 are fenced without the batch.
3. The held messages are released, and meet the fenced followers.

An episode only chooses among actions that the network always allows, and `Player` checks the
invariants after each action. So a badly chosen episode can miss a bug, but cannot report a false
one. Every run ends with the liveness phase of `service`.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from functools import partial
from itertools import count, product

from malachi_model.checker.model.network.playing.player import Player
from malachi_model.checker.model.network.playing.rounds import ROUND_MS
from malachi_model.checker.model.network.playing.service import Serve, Service
from malachi_model.checker.model.network.playing.workload import KINDS, SHORT_BATCHES
from malachi_model.checker.model.network.random.mixes import (
    FAULTS,
    Dice,
    Mix,
    kinds_for,
    with_later_options,
)
from malachi_model.checker.model.network.random.traffic import Link, Traffic
from malachi_model.checker.model.network.random.victims import Victims
from malachi_model.checker.model.network.simulator.actions import (
    Action,
    Ask,
    Drop,
    Elapse,
    Fire,
    LoseDisk,
    MessageId,
    Restart,
    SetClock,
    Stop,
)
from malachi_model.reference.target.messages import Operation, RetireBroker, Roll
from malachi_model.reference.target.values import Address, RequestId
from malachi_model.spec.vocabulary import Broker

BATCH_LENGTHS = (SHORT_BATCHES, SHORT_BATCHES, (1, 2, 3, 5, 9), (1, 2, 6, 20, 40, 70))
"""Each run draws the lengths of its batches from one of these lists."""
PLACEMENT_KINDS = ("bind", "bind", "broker")
"""The kinds of requests that change where copies belong."""
DAY_MS = 86_400_000
OUTAGE_TICKS = (10, 10, 12, 18, 34)
"""For how many ticks a long outage lasts. Each is longer than any timeout of a run."""

# The probabilities of this module. Each has its reason beside it, but the exact values are not
# derived from anything. `bench/target_defects.py` shows what a change does to the bugs found.

# How a run begins.
LONG_PARENT = 0.35  # after a split, a consumer of the child has to pass many records
EARLY_PARTITION = 0.4  # an empty cluster has races of its own, such as for its first segment
CALM_OPENING = 0.5  # with held messages, the opening requests often get stuck
LOSSES_IN_TURN = 0.15  # added again for each spare broker, since healing then has more to do
OUTAGE_AT_GIVEN_NODE = 0.12  # rare, because a long outage costs many steps

# Requests.
STORE_TICK_IF_STUCK = 0.3  # one held `Replicate` keeps all later batches waiting
INTERRUPTED_REQUEST = 0.15  # a timer fires, or another client asks, in the middle of a request
OVERTAKE_IF_STUCK = 0.6  # a held message does most harm after the cluster has changed
TIME_OUT_FIRST = 0.5  # the held messages then belong to a request that has ended
TICK_BEFORE_RELEASE = 0.5  # the frontend asks again, so two replies compete
ROLL_BEFORE_PAIR = 0.5  # the write between the pair then has to open a segment
PAIR_OF_ANY_KIND = 0.5  # otherwise consumes at the end, which depend most on the next write
SECOND_REQUEST = 0.75  # otherwise a tick makes the first request try again
PLACEMENT_REQUEST = 0.6  # a wrong placement shows only in the next segment

# Late and repeated messages.
RECONNECT_BEFORE_RELEASE = 0.5  # otherwise the replies to the released messages are held too
PROBE_AFTER_LATE_MESSAGE = 0.3  # a later message may repair the harm before a client sees it
ISOLATE_LATE_SENDER = 0.6  # the broker then misses the fence that overtakes its message
FAULT_BEFORE_LATE_AT_BROKER = 0.7  # a store has much to lose: its disk, or a copy
FAULT_BEFORE_LATE_ELSEWHERE = 0.3  # other nodes can only crash
FAULT_AT_RECEIVER = 0.75  # otherwise it hits the sender, whose message is then out of date
TICK_AFTER_OLD_REPORT = 0.5  # a coordinator acts on a report only at its next tick

# Timers and failure detectors.
SUSPECT_STOPPED = 0.9  # a detector may miss a broker that is down
SUSPECT_ISOLATED = 0.6  # and it misses a partition more often
FALSE_SUSPICION = 0.1  # rare by default, since each one closes segments
FREQUENT_FALSE_SUSPICION = 0.7  # in a run whose faults include "suspicion"
FRONTEND_TIME_OUT = 0.12  # rare, since it ends all the requests of that frontend
JUMP_IN_TIME = 0.15  # otherwise no segment would get old enough for a long retention
VNODES_TICK = 0.6  # otherwise one store ticks several times in a row
COORDINATOR_RESTART = 0.15  # it then acts on whatever it hears first
REPEAT_BETWEEN_TICKS = 0.15  # an old report then replaces a newer one

# Faults.
FAULT_AT_BROKER = 0.75  # only brokers hold records
END_PARTITION = 0.6  # little happens in a cluster that stays partitioned
OUTAGE_BESIDE_COORDINATOR = 0.7  # a coordinator that hears nothing does nothing, so cut another
OUTAGE_BESIDE_OTHER_NODE = 0.3  # other nodes keep retrying, so mostly cut their own links
INSTANT_RESTART = 0.8  # otherwise the node stays down for some episodes
RESTART_STOPPED = 0.3  # after each episode, so a node stays down for about three of them
VNODES_NOTICE_LOSS = 0.5  # otherwise they keep placing segments on the lost disk
LATE_MESSAGE_AFTER_FAULT = 0.6  # it meets a node that has forgotten the exchange
PROBE_AFTER_FAULT = 0.4  # healing may repair the harm before a client sees it
DEATH_IF_SPARE = 0.8  # otherwise the broker returns with an empty disk
NOTICE_BEFORE_HEALING = 0.7  # for each frontend and vnode; the others keep an outdated picture

# An operator who relies on `CheckHealth`.
PRODUCE_BEFORE_HEALTH = 0.7  # so that an active segment has records to lose
RETIRE_LIVE_BROKER = 0.25  # it is drained, and may be the next to be lost
DEATH_AFTER_HEALTH = 0.5  # otherwise the broker returns with an empty disk
RETIRE_DEAD_BROKERS = 0.9  # without that, the cluster must never be called healthy
VNODE_TICK_WHILE_WAITING = 0.4  # so that some vnodes lag behind the health check

# How a run ends.
LAST_VNODES_JOIN = 0.6  # a handover has most to lose at the end
LAST_ROLL = 0.5  # some invariants are checked only when a segment is sealed
LAST_LOSS_IS_DAMAGE = 0.85  # a lost disk would rule out most further losses
STOP_SPARE_NODE = 0.8  # one frontend and one coordinator have to be enough
LASTING_CUT = 0.2  # in the liveness phase; it takes several timeouts, so it is expensive
LASTING_CUT_AFTER_GIVEN_STEPS = 0.5  # those runs are short, and can afford it more often
LIMITED_LINKS = 0.1  # in the liveness phase
LIMITED_LINKS_AFTER_SPLITS = 0.8  # reading through a parent range takes the most messages

Episode = Callable[["Episodes"], None]


class Episodes:
    """Draws the episodes of one run, and plays them. The run may have begun in another way."""

    def __init__(self, dice: Dice, player: Player, mix: Mix) -> None:
        self.dice = dice
        self.player = player
        self.network = player.network
        self.layout = player.network.layout
        self.brokers = self.layout.brokers
        self.mix = mix
        self.workload = mix.workload(dice, player.truth)
        self.workload.batches = dice.choice(BATCH_LENGTHS)
        if "reshape" in mix.opening and dice.chance(LONG_PARENT):
            self.workload.batches = (1, 2, 40, 70)
        self.victims = Victims(dice, player, mix)
        self.traffic = Traffic(dice, player, mix.slow)
        self.script = self.traffic.script
        """What was drawn. Played again, it gives the same run."""
        self.was_due = False
        """Whether liveness was required at the end of the run."""
        self._weights = self._draw_weights()
        self._isolated: Address | None = None
        """The node that a partition has cut off."""

    def _draw_weights(self) -> dict[Episode, float]:
        """Draw how often this run has each kind of episode.

        Each usual weight is scaled at random, so that a run has much of a few kinds. Two rare
        episodes then meet more often than in runs that all have the same weights.
        """
        focus = self.mix.focus
        # Bound methods would form a cycle, which keeps each finished run in memory.
        usual: dict[Episode, float] = {
            Episodes._ask_and_overtake: 1.5 + 20 * focus.asking,
            Episodes._ask_twice: 15 * focus.asking,
            Episodes._ask_at_once: 8 * focus.asking,
            Episodes._ask_around_a_write: 10 * focus.asking,
            Episodes._ask_and_open_new_segments: 1.5 if self._spares() else 0.4,
            Episodes._ask_into_an_outage: 0.5,
            Episodes._ask_in_series: 0.4,
            Episodes._tick_the_stores: 1.0,
            Episodes._tick_a_frontend: 1.5,
            Episodes._tick_any_node: 0.6,
            Episodes._coordinate: 4 * focus.coordinating,
            Episodes._partition: 1.2,
            Episodes._write_to_a_minority: 1.5 if "roll" in self.mix.kinds else 0.3,
            Episodes._fault: 2.0,
            Episodes._release: 1.5,
            Episodes._repeat: 1.5,
            Episodes._repeat_each_kind: 0.3,
            Episodes._overtake: 0.5,
            Episodes._suspect_in_turn: focus.coordinating * self._spares(),
        }
        if self.mix.trusts_health:
            usual[Episodes._wait_for_health] = 3.0
        scales = (0.3, 1, 1, 3)
        return {episode: weight * self.dice.choice(scales) for episode, weight in usual.items()}

    def _spares(self) -> int:
        """Count the first brokers beyond those that one segment needs."""
        return len(self.layout.settings.first_disks) - self.layout.settings.replicas

    # Whole runs.

    def play(self) -> None:
        """Play a run from its beginning. Raises BreachError at its first violation."""
        dice = self.dice
        if dice.chance(EARLY_PARTITION):
            dice.choice((self._partition, self._write_to_a_minority))()
        with self.traffic.mostly_calm() if dice.chance(CALM_OPENING) else nullcontext():
            for kind in self.mix.opening * dice.choice((0, 1, 1, 2)):
                self._ask_and_overtake(kind)
        if self.layout.settings.replicas > 2:  # noqa: PLR2004 - with fewer, no loss is tolerated
            if self.mix.trusts_health:
                self._lose_brokers_by_health()
            elif dice.chance(LOSSES_IN_TURN * (1 + self._spares())):
                with self.traffic.mostly_calm():
                    self._lose_brokers_in_turn()
        self._play_episodes(max(100, dice.randint(250, 720) - len(self.script)))
        self._end_faults()

    def go_on(self, actions: Iterable[Action]) -> None:
        """Play the given beginning of a run, and draw the rest.

        The caller wants to know what the last given step can lead to, so the first episodes aim at
        the node that took that step.
        """
        dice = self.dice
        self.traffic.take_over(actions)
        last = self.player.played[-1] if self.player.played else None
        if last is not None and last.node is not None and dice.chance(OUTAGE_AT_GIVEN_NODE):
            self._outage_around(last.node)
        self.traffic.flow()
        if last is not None and last.node is not None:
            aimed = (self._fault, self._partition, self._release, self._repeat)
            for episode in dice.sample(aimed, dice.randint(0, 2)):
                episode(last.node)
        sequels = (
            *(self._probe, self._ask, self._overtake, self.traffic.repeat_each_kind),
            *(partial(self._ask_around_a_write, pairs=4), self._ask_and_open_new_segments),
        )
        for _ in range(dice.randint(0, 3)):
            dice.choice(sequels)()
        self._play_episodes(dice.choice((30, 100, 250)))
        self._end_faults(lasting_cuts=LASTING_CUT_AFTER_GIVEN_STEPS)

    def _play_episodes(self, steps: int) -> None:
        """Play randomly chosen episodes until the run is at least `steps` actions longer."""
        end = len(self.script) + steps
        episodes, weights = list(self._weights), list(self._weights.values())
        while len(self.script) < end:
            self.traffic.draw_anew()
            self.dice.choices(episodes, weights)[0](self)
            if self.dice.chance(RESTART_STOPPED):
                self._restart_all()

    def _end_faults(self, lasting_cuts: float = LASTING_CUT) -> None:
        """Inject the last faults, and then run the liveness phase."""
        dice, mix = self.dice, self.mix
        self._restart_all()
        self.traffic.capacity = None
        for _ in range(
            len(self.layout.settings.tokens) - 1 if dice.chance(LAST_VNODES_JOIN) else 0
        ):
            self._ask("vnode")
        self.traffic.repeat_each_kind()
        if dice.chance(LAST_ROLL):
            self._roll()
        # A fault late in the run finds the most records, and the liveness phase has to heal it.
        for _ in range(dice.randint(0, 3)):
            is_damage = dice.chance(LAST_LOSS_IS_DAMAGE)
            draw_loss = self.victims.damage if is_damage else self.victims.lost_disk
            if (fault := draw_loss(self.victims.broker())) is not None:
                self.traffic.do(fault)
        loss = dice.choice((0.5, 1))
        for message_id in self.traffic.held:
            if dice.chance(loss):
                self.traffic.do(Drop(message_id))
        for nodes in (self.layout.coordinators, self.layout.frontends):
            if (
                len(nodes) > 1
                and self.network.stopped.isdisjoint(nodes)
                and dice.chance(STOP_SPARE_NODE)
            ):
                self.traffic.do(Stop(dice.choice(nodes)))
        limited_links = LIMITED_LINKS_AFTER_SPLITS if "reshape" in mix.kinds else LIMITED_LINKS
        plan = Serve(
            dice.getrandbits(32),
            mix.names,
            mix.kinds,
            cuts_off_a_primary=dice.chance(lasting_cuts),
            limits_links=dice.chance(limited_links),
            demands_causes=False,
        )
        plan = with_later_options(plan, self.player.truth, self.network.dead)
        self.script.append(plan)
        self.was_due = Service(self.player, plan).play()

    # Late and old messages.

    def _release(self, to: Address | None = None) -> None:
        """Let held messages of one kind arrive, at one node or at any."""
        dice, traffic = self.dice, self.traffic
        held = [each for each in traffic.held if to in (None, each.to)]
        if held and dice.chance(RECONNECT_BEFORE_RELEASE):
            self._reconnect()
        traffic.release(traffic.some_of_a_kind(held, dice.choice((1, 3, 6))))
        if held and dice.chance(PROBE_AFTER_LATE_MESSAGE):
            self._probe()

    def _overtake(self, among: Sequence[MessageId] = ()) -> None:
        """Let held messages arrive after changes of which their sender may know nothing."""
        dice, traffic = self.dice, self.traffic
        late = traffic.some_of_a_kind(among or traffic.held, 2)
        if not late:
            return
        sender, to, _, _ = late[0]
        changes: list[Callable[[], None]] = [self._ask, self._tick_a_frontend, self._coordinate]
        if sender in self.brokers:
            # What a store has sent is mostly about an active segment, so a seal outdates it.
            changes += [self._roll] * 3
            if dice.chance(ISOLATE_LATE_SENDER):
                self._isolated = sender
                traffic.cut = {(node, sender) for node in self.network.nodes}
        else:
            changes += [self._ask, self._probe, self._roll]
        for change in dice.choices(changes, k=dice.randint(1, 3)):
            traffic.draw_anew()
            change()
        rate = FAULT_BEFORE_LATE_AT_BROKER if to in self.brokers else FAULT_BEFORE_LATE_ELSEWHERE
        if dice.chance(rate):
            self._inject_fault(to if dice.chance(FAULT_AT_RECEIVER) else sender)
        self._reconnect()
        traffic.draw_anew()
        traffic.release(late)

    def _repeat(self, to: Address | None = None) -> None:
        """Let some old messages arrive once more, and often let their receivers act on them."""
        reached = self.traffic.repeat_some(to)
        for coordinator in self.layout.coordinators:
            if coordinator in reached and self.dice.chance(TICK_AFTER_OLD_REPORT):
                self._tick([coordinator], self._suspects())
        if self.dice.chance(PROBE_AFTER_LATE_MESSAGE):
            self._probe()

    def _repeat_each_kind(self) -> None:
        """Repeat old messages of each kind that has changed a node's durable state."""
        self.traffic.repeat_each_kind()

    # Requests.

    def _next_request(self) -> RequestId:
        """Return the next request id of a client that is not waiting for a reply.

        The search often begins at a high number, so that new clients keep appearing.
        """
        calls, first = self.player.truth.calls, self.dice.choice((1, 1, 2, len(self.script) // 10))
        for number in count(max(first, 1)):
            request = self.player.next_request(f"p{number}")
            last = calls.get(request._replace(number=request.number - 1))
            if last is None or last.result is not None:
                break
        return request

    def _send(self, wanted: Operation | str | None = None, at: Address | None = None) -> RequestId:
        """Let a client ask for an operation, for one of a kind, or for any."""
        request = self._next_request()
        if wanted is None:
            wanted = self.workload.draw(request)
        elif isinstance(wanted, str):
            wanted = self.workload.of_kind(wanted, request, self.mix.names[0])
        self.traffic.do(Ask(request, at or self.dice.choice(self.layout.frontends), wanted))
        return request

    def _ask(self, wanted: Operation | str | None = None) -> None:
        """Send a request, and deliver all the messages that it causes and that are not held."""
        self.traffic.draw_anew()
        request = self._send(wanted)
        self.traffic.flow()
        if self.player.truth.calls[request].result is None and self.dice.chance(
            STORE_TICK_IF_STUCK
        ):
            self.traffic.draw_anew()
            self._tick_the_stores()

    def _ask_and_overtake(self, kind: str | None = None) -> None:
        """Let a client ask. If its request gets stuck on the way, the cluster often goes on."""
        self.traffic.draw_anew()
        earlier = len(self.traffic.held)
        request = self._send(kind)
        if self.dice.chance(INTERRUPTED_REQUEST):
            self.traffic.flow(self.dice.randint(1, 9))
            self.dice.choice((self._tick_a_frontend, self._probe))()
        self.traffic.flow()
        if self.player.truth.calls[request].result is None and self.dice.chance(OVERTAKE_IF_STUCK):
            self._overtake(self.traffic.held[earlier:])

    def _ask_twice(self) -> None:
        """Stop a request at any point, and let it go on after others of its kind."""
        dice, traffic, earlier = self.dice, self.traffic, len(self.traffic.held)
        kind, frontend = dice.choice(self.workload.kinds), dice.choice(self.layout.frontends)
        self._send(kind, frontend)
        traffic.flow(dice.choice((1, 2, 3, 3, 3, 4, 5, 7)))
        traffic.hold_all()
        late = traffic.held[earlier:]
        if dice.chance(TIME_OUT_FIRST):
            self._let_time_out(frontend)
        with self.traffic.mostly_calm():
            for _ in range(dice.randint(1, 3)):
                self._ask(dice.choice((kind, kind, "consume", None)))
        if dice.chance(TICK_BEFORE_RELEASE):
            self._tick([frontend], self._suspects())
        traffic.release(late)

    def _ask_around_a_write(self, pairs: int = 1) -> None:
        """Let pairs of equal requests overlap at one frontend, with a write between the two.

        What the first has learned by then is too old for the second, or for its own second try.
        """
        dice, traffic = self.dice, self.traffic
        if dice.chance(ROLL_BEFORE_PAIR):
            with self.traffic.mostly_calm():
                self._roll()
        kind = dice.choice(self.workload.kinds)
        poll = partial(self.workload.read_of_the_end, lag=0)
        wanted = [kind if dice.chance(PAIR_OF_ANY_KIND) else poll() for _ in range(pairs)]
        frontend, earlier = dice.choice(self.layout.frontends), len(traffic.held)
        firsts = []
        for asked in wanted:
            firsts.append(self.player.truth.calls[self._send(asked, frontend)].operation)
            traffic.flow(dice.choice((2, 2, 4, dice.randint(1, 8))))  # mostly, a reply is under way
            traffic.hold_all()
        late = traffic.held[earlier:]
        with self.traffic.mostly_calm():
            for write in dice.choice((["produce"], ["produce"], ["roll", "produce"], [kind, None])):
                self._ask(write)
        if dice.chance(SECOND_REQUEST) or frontend in self.network.stopped:
            for operation in firsts:
                self._send(operation, frontend)
        else:
            traffic.do(Fire(frontend))
        traffic.flow(pairs - 1 + dice.choice((1, 1, 2, 3, 4)))
        traffic.release(late)

    def _ask_and_open_new_segments(self) -> None:
        """Follow any request with a roll and a produce: much shows only in the next segment."""
        dice = self.dice
        kind = dice.choice(
            kinds_for(self.layout, PLACEMENT_KINDS if dice.chance(PLACEMENT_REQUEST) else KINDS)
        )
        with self.traffic.mostly_calm():
            for _ in range(dice.randint(1, 3)):
                self._ask(kind)
                self._roll()
                self._ask("produce")

    def _ask_into_an_outage(self) -> None:
        """Let a long outage begin at any point of a request."""
        self._send(self.dice.choice(self.workload.kinds))
        self.traffic.flow(self.dice.choice((1, 2, 2, 3, 4, self.dice.randint(5, 14))))
        self._outage_around(self.player.played[-1].node or self._any_node())

    def _ask_at_once(self) -> None:
        for _ in range(self.dice.choice((2, 2, 3, 6))):
            self._send()
        self.traffic.flow()

    def _ask_in_series(self) -> None:
        """Ask for the same many times, to get past what a node keeps only the last few of."""
        dice = self.dice
        other = dice.choice(self.workload.kinds)
        kinds = dice.choice((["produce"], ["produce", other], [other]))
        with self.traffic.mostly_calm():
            for kind in kinds * (dice.choice((6, 6, 10, 18)) // len(kinds)):
                self._send(kind)
                self.traffic.flow()
        self._repeat()

    def _roll(self) -> None:
        """Ask for a roll of every active segment."""
        for head in [each for each in self.player.truth.listed() if each.seal is None]:
            self._send(Roll(head.id.range_id))
        self.traffic.flow()

    def _probe(self) -> None:
        """Read or write at once, while a node may be in a state that will not last."""
        self._ask(self.dice.choice((self.workload.read_of_the_end(), "consume", "produce")))

    # Timers.

    def _tick(self, nodes: Iterable[Address], suspects: frozenset[Broker]) -> None:
        self.traffic.do(Elapse(ROUND_MS))
        for node in nodes:
            if node not in self.network.stopped:
                self.traffic.do(Fire(node, suspects))
        self.traffic.flow()

    def _suspects(self, wrongly: float = FALSE_SUSPICION) -> frozenset[Broker]:
        """Draw what a failure detector says: mostly the silent brokers, and at times another."""
        dice, brokers = self.dice, self.brokers
        stopped = [broker for broker in brokers if broker in self.network.stopped]
        isolated = [broker for broker in brokers if broker == self._isolated]
        suspects = {broker for broker in stopped if dice.chance(SUSPECT_STOPPED)}
        suspects |= {broker for broker in isolated if dice.chance(SUSPECT_ISOLATED)}
        if dice.chance(wrongly):
            suspects.add(self.victims.broker())
        return frozenset(suspects)

    def _tick_a_frontend(self) -> None:
        """Let a frontend ask again, give a primary up, or give its requests up."""
        dice, settings = self.dice, self.layout.settings
        frontend, suspects = dice.choice(self.layout.frontends), self._suspects()
        if dice.chance(FRONTEND_TIME_OUT):
            self._let_time_out(frontend)
        for _ in range(dice.choice((1, 1, settings.patience))):
            self._tick([frontend], suspects)

    def _let_time_out(self, frontend: Address) -> None:
        """Let a frontend tick until its requests end, while none of its messages gets through."""
        for _ in range(0 if frontend in self.network.stopped else self.layout.settings.timeout):
            self.traffic.do(Fire(frontend))
        self.traffic.hold_all()

    def _tick_the_stores(self) -> None:
        self._tick(self.brokers, frozenset())

    def _tick_any_node(self) -> None:
        """Fire the timers that no other episode favours: those of the vnodes, or of one store."""
        dice = self.dice
        if dice.chance(JUMP_IN_TIME):
            self.traffic.do(Elapse(dice.choice((100, 100 * DAY_MS))))
        vnodes = sorted(self.layout.settings.tokens) * dice.choice((1, 1, 3))
        self._tick(
            vnodes if dice.chance(VNODES_TICK) else [self.victims.broker()] * 6, self._suspects()
        )

    def _coordinate(self) -> None:
        """Let one coordinator work for some ticks, or two that suspect different brokers."""
        dice, coordinators = self.dice, self.layout.coordinators
        wrongly = FREQUENT_FALSE_SUSPICION if "suspicion" in self.mix.faults else FALSE_SUSPICION
        working = dice.sample(coordinators, min(len(coordinators), dice.choice((1, 1, 2))))
        suspects = {each: self._suspects(wrongly) for each in working}
        if dice.chance(COORDINATOR_RESTART):
            self.traffic.do(Restart(working[0]))
        for _ in range(dice.choice((1, 2, 3, 4, 5))):
            for coordinator in working:
                self._tick([coordinator], suspects[coordinator])
            if dice.chance(REPEAT_BETWEEN_TICKS):
                self._repeat()

    def _suspect_in_turn(self) -> None:
        """Let coordinators suspect one broker after the other, so that moves undo each other."""
        dice = self.dice
        with self.traffic.mostly_calm():
            if not any(self.player.truth.listed()):
                self._ask("produce")
            self._roll()
        for _ in range(dice.randint(2, 3)):
            self.traffic.draw_anew()
            coordinator, suspects = dice.choice(self.layout.coordinators), self._suspects(1)
            for _ in range(dice.randint(3, 6) + min(self.layout.settings.grace, 3)):
                self._tick([coordinator], suspects)
        self.traffic.repeat_each_kind()

    # Faults.

    def _any_node(self) -> Address:
        is_broker = self.dice.chance(FAULT_AT_BROKER)
        return self.victims.broker() if is_broker else self.dice.choice(list(self.network.nodes))

    def _partition(self, node: Address | None = None) -> None:
        """End the partition, or cut a node off: from all nodes, from the stores, or from some."""
        dice, nodes = self.dice, list(self.network.nodes)
        if node is None and self.traffic.cut and dice.chance(END_PARTITION):
            self._reconnect()
            return
        node = self._isolated = node or self._any_node()
        others = dice.choice((nodes, self.brokers, dice.sample(nodes, len(nodes) // 2)))
        outward: set[Link] = {(node, other) for other in others}
        inward: set[Link] = {(other, node) for other in others}
        self.traffic.cut = dice.choice((outward, inward, inward, outward | inward))

    def _outage_around(self, node: Address) -> None:
        """Let a node tick for long, while its links lose everything, or those of another node."""
        dice, traffic, nodes = self.dice, self.traffic, list(self.network.nodes)
        is_coordinator = node in self.layout.coordinators
        if dice.chance(OUTAGE_BESIDE_COORDINATOR if is_coordinator else OUTAGE_BESIDE_OTHER_NODE):
            self._partition(self._any_node())
        else:
            self._isolated, traffic.cut = node, {(node, other) for other in nodes}
        traffic.hold_all()
        suspects = self._suspects()
        for _ in range(dice.choice(OUTAGE_TICKS)):
            self._tick([node], suspects)
        for message_id in [each for each in traffic.held if (each.sender, each.to) in traffic.cut]:
            traffic.held.remove(message_id)
            traffic.do(Drop(message_id))
        self._reconnect()

    def _reconnect(self) -> None:
        self.traffic.cut, self._isolated = set(), None

    def _write_to_a_minority(self) -> None:
        """Let a batch reach too few stores, and go on without it: the case that fences are for."""
        dice, earlier = self.dice, len(self.traffic.held)
        # With the primary, that is at most one store less than a majority.
        reached = dice.sample(self.brokers, max(0, self.player.losses.majority - 2))
        self.traffic.cut = set(product(self.brokers, set(self.brokers) - set(reached)))
        self._ask("produce")
        self._reconnect()
        self._overtake(self.traffic.held[earlier:])

    def _fault(self, node: Address | None = None) -> None:
        """Let a fault hit a node. Late and old messages then meet what is left of it."""
        dice = self.dice
        node = node or self._any_node()
        fault = self._inject_fault(node)
        if fault is None:
            return
        if node in self.network.stopped:
            self._coordinate()  # no message reaches the node, so try a failover instead
            return
        if isinstance(fault, LoseDisk) and dice.chance(VNODES_NOTICE_LOSS):
            self._tick(sorted(self.layout.settings.tokens), self._suspects())
        for episode in (self._release, self._repeat):
            if dice.chance(LATE_MESSAGE_AFTER_FAULT):
                episode(node)
        if dice.chance(PROBE_AFTER_FAULT):
            self._probe()

    def _inject_fault(self, node: Address) -> Action | None:
        """Let a random fault hit a node, and return it. Return None if it cannot happen now."""
        fault = self._draw_fault(node)
        if fault is None or not self.network.is_possible(fault):
            return None
        self.traffic.do(fault)
        self.traffic.flow()
        return fault

    def _draw_fault(self, node: Address) -> Action | None:
        dice, is_broker = self.dice, node in self.brokers
        match dice.choice(("crash", "crash", "disk", "damage", "damage", dice.choice(FAULTS))):
            case "disk" if is_broker:
                return self.victims.lost_disk(Broker(node))
            case "damage" if is_broker:
                return self.victims.damage(Broker(node))
            case "death" if is_broker:
                return self.victims.death(Broker(node))
            case "clock":
                return SetClock(node, dice.choice((1, 1, DAY_MS)) * dice.randint(-200, 200))
            case _:
                return Restart(node) if dice.chance(INSTANT_RESTART) else Stop(node)

    def _lose_brokers_in_turn(self) -> None:
        """Let brokers die or lose their disks, with time for healing after each."""
        dice, victims = self.dice, self.victims
        self._reconnect()
        # A lagging broker would never be healed, and then no second loss would be tolerated.
        lagging, self.traffic.lagging = self.traffic.lagging, []
        for _ in range(dice.choice((2, 2, 3))):
            self._ask("produce")
            listed = {disk.broker for each in self.player.truth.listed() for disk in each.replicas}
            broker = dice.choice(sorted(listed - self.network.dead) or self.brokers)
            may_die = len(self.network.dead) < self._spares() and dice.chance(DEATH_IF_SPARE)
            if (loss := victims.death(broker) if may_die else victims.lost_disk(broker)) is None:
                continue
            self.traffic.do(loss)
            dead = frozenset(self.brokers) & self.network.stopped
            others = (*self.layout.frontends, *sorted(self.layout.settings.tokens))
            self._tick([node for node in others if dice.chance(NOTICE_BEFORE_HEALING)], dead)
            for _ in range(7 + (self.layout.settings.grace if dead else 0)):
                self.traffic.draw_anew()
                self._tick(self.layout.coordinators[:1], dead)
        self.traffic.lagging = lagging
        self._ask("produce")

    def _lose_brokers_by_health(self) -> None:
        """Take one disk after the other, each at any time after a healthy `CheckHealth`."""
        dice, victims = self.dice, self.victims
        self.traffic.lagging = []
        for _ in range(dice.choice((2, 2, 3))):
            if dice.chance(PRODUCE_BEFORE_HEALTH):
                self._ask("produce")
            if dice.chance(RETIRE_LIVE_BROKER):
                self._replace([victims.broker()])  # it is drained, and may be the next to go
            self._wait_for_health()
            self._play_episodes(dice.choice((0, 0, 1, 40)))
            has_spare = len(self.brokers) - len(self.network.dead) > self.layout.settings.replicas
            dies = has_spare and dice.chance(DEATH_AFTER_HEALTH)
            draw_loss = victims.death if dies else victims.lost_disk
            if (loss := draw_loss(victims.broker())) is None:
                return
            self.traffic.do(loss)

    def _replace(self, brokers: Iterable[Broker]) -> None:
        """Let the newcomers join, and retire some brokers."""
        for broker in sorted({*self.brokers} - self.player.truth.members() - self.network.dead):
            self._ask(self.workload.joining(broker))
        for broker in brokers:
            self._ask(RetireBroker(broker))

    def _wait_for_health(self) -> None:
        """Do as an operator: replace the dead brokers, and ask until healing has finished."""
        dice, layout, network = self.dice, self.layout, self.network
        self._reconnect()
        self._restart_all()
        dead = frozenset(self.brokers) & network.dead
        if dead and dice.chance(RETIRE_DEAD_BROKERS):
            self._replace(sorted(dead))
        for _ in range(5):
            self._ask("health")
            if self.player.races.is_health_confirmed():
                return
            vnodes = sorted(layout.settings.tokens)
            self._tick([vnode for vnode in vnodes if dice.chance(VNODE_TICK_WHILE_WAITING)], dead)
            for _ in range(dice.randint(1, 3)):
                self.traffic.draw_anew()
                self._tick(layout.coordinators[:1], dead)

    def _restart_all(self) -> None:
        for node in sorted(self.network.stopped - self.network.dead):
            self.traffic.do(Restart(node))
