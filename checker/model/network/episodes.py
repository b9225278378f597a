"""Draws a random run in episodes: a request, some ticks or a fault, each with all that it causes.

`drawing` mixes single messages, and so finds races, but its cluster seldom gets far. Here most
messages arrive at once. So segments grow long, copies move back and forth, and brokers die one
after the other. Meanwhile a few messages are held back, and old ones arrive once more.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from functools import partial
from itertools import count, product

from malachi_model.checker.model.network.actions import (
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
from malachi_model.checker.model.network.mixes import FAULTS, Dice, Mix, kinds_for
from malachi_model.checker.model.network.player import Player
from malachi_model.checker.model.network.service import ROUND_MS, Serve, Service
from malachi_model.checker.model.network.traffic import Link, Traffic
from malachi_model.checker.model.network.victims import Victims
from malachi_model.checker.model.network.workload import KINDS, SHORT_BATCHES
from malachi_model.reference.target.messages import Operation, RetireBroker, Roll
from malachi_model.reference.target.values import Address, RequestId
from malachi_model.spec.vocabulary import Broker

BATCHES = (SHORT_BATCHES, SHORT_BATCHES, (1, 2, 3, 5, 9), (1, 2, 6, 20, 40, 70))
"""The lengths of batches. Each run has one of these lists."""
PLACING = ("bind", "bind", "broker")
"""The kinds of requests that change where copies belong."""
DAY_MS = 86_400_000
OUTAGES = (10, 10, 12, 18, 34)
"""For how many ticks a long outage lasts. Each is longer than any timeout of a run."""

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
        self.workload.batches = dice.choice(BATCHES)
        if "reshape" in mix.opening and dice.chance(0.35):
            self.workload.batches = (1, 2, 40, 70)  # a child has to pass many records of its parent
        self.victims = Victims(dice, player, mix)
        self.traffic = Traffic(dice, player, mix.slow)
        self.script = self.traffic.script
        """What was drawn. Played again, it gives the same run."""
        self.was_due = False
        """Whether service was due in the last phase."""
        self._weights = self._draw_weights()
        self._isolated: Address | None = None
        """The node that a partition has cut off."""

    def _draw_weights(self) -> dict[Episode, float]:
        """Draw how often this run has each kind of episode. It has much of a few kinds."""
        focus = self.mix.focus
        # Bound methods would form a cycle, which keeps each finished run in memory.
        usual: dict[Episode, float] = {
            Episodes._ask_and_overtake: 1.5 + 20 * focus.asking,
            Episodes._ask_twice: 15 * focus.asking,
            Episodes._ask_at_once: 8 * focus.asking,
            Episodes._ask_around_a_write: 10 * focus.asking,
            Episodes._ask_and_renew_heads: 1.5 if self._spares() else 0.4,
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
        return {each: weight * self.dice.choice((0.3, 1, 1, 3)) for each, weight in usual.items()}

    def _spares(self) -> int:
        return len(self.layout.settings.first_disks) - self.layout.settings.replicas

    # Whole runs.

    def play(self) -> None:
        """Play a run from its beginning. Raises BreachError at its first breach."""
        dice = self.dice
        if dice.chance(0.4):
            dice.choice((self._partition, self._write_to_a_minority))()
        with self.traffic.mostly_calm() if dice.chance(0.5) else nullcontext():
            for kind in self.mix.opening * dice.choice((0, 1, 1, 2)):
                self._ask_and_overtake(kind)
        if self.layout.settings.replicas > 2:  # noqa: PLR2004 - one may go
            if self.mix.trusts_health:
                self._lose_brokers_by_health()
            elif dice.chance(0.15 + 0.15 * self._spares()):
                with self.traffic.mostly_calm():
                    self._lose_brokers_in_turn()
        self._play_episodes(max(100, dice.randint(250, 720) - len(self.script)))
        self._end_faults()

    def go_on(self, actions: Iterable[Action]) -> None:
        """Play some actions, and then episodes, of which the first aim at the last step's node."""
        dice = self.dice
        self.traffic.take_over(actions)
        last = self.player.played[-1] if self.player.played else None
        if last is not None and last.node is not None and dice.chance(0.12):
            self._outage_around(last.node)
        self.traffic.flow()
        if last is not None and last.node is not None:
            aimed = (self._fault, self._partition, self._release, self._repeat)
            for episode in dice.sample(aimed, dice.randint(0, 2)):
                episode(last.node)
        sequels = (
            *(self._probe, self._ask, self._overtake, self.traffic.repeat_each_kind),
            *(partial(self._ask_around_a_write, pairs=4), self._ask_and_renew_heads),
        )
        for _ in range(dice.randint(0, 3)):
            dice.choice(sequels)()
        self._play_episodes(dice.choice((30, 100, 250)))
        self._end_faults(lasting_cuts=0.5)

    def _play_episodes(self, steps: int) -> None:
        end = len(self.script) + steps
        episodes, weights = list(self._weights), list(self._weights.values())
        while len(self.script) < end:
            self.traffic.draw_anew()
            self.dice.choices(episodes, weights)[0](self)
            if self.dice.chance(0.3):
                self._restart_all()

    def _end_faults(self, lasting_cuts: float = 0.2) -> None:
        """Demand service: in a share of the runs, with the links of a primary cut."""
        dice, mix = self.dice, self.mix
        self._restart_all()
        self.traffic.capacity = None
        for _ in range(len(self.layout.settings.tokens) - 1 if dice.chance(0.6) else 0):
            self._ask("vnode")  # a handover has most to lose now
        self.traffic.repeat_each_kind()
        if dice.chance(0.5):
            self._roll()  # some promises are judged at a seal
        # A fault late in the run finds the most records, and leaves its healing to be judged.
        for _ in range(dice.randint(0, 3)):
            draw_loss = self.victims.damage if dice.chance(0.85) else self.victims.lost_disk
            if (fault := draw_loss(self.victims.broker())) is not None:
                self.traffic.do(fault)
        loss = dice.choice((0.5, 1))
        for message_id in self.traffic.held:
            if dice.chance(loss):
                self.traffic.do(Drop(message_id))
        for nodes in (self.layout.coordinators, self.layout.frontends):
            # One node of each role has to be enough.
            if len(nodes) > 1 and self.network.stopped.isdisjoint(nodes) and dice.chance(0.8):
                self.traffic.do(Stop(dice.choice(nodes)))
        plan = Serve(
            dice.getrandbits(32),
            mix.names,
            mix.kinds,
            cuts_off_a_primary=dice.chance(lasting_cuts),
            limits_links=dice.chance(0.8 if "reshape" in mix.kinds else 0.1),
            demands_causes=False,
        )
        self.script.append(plan)
        self.was_due = Service(self.player, plan).play()

    # Late and old messages.

    def _release(self, to: Address | None = None) -> None:
        """Let held messages of one kind arrive, at one node or at any."""
        dice, traffic = self.dice, self.traffic
        held = [each for each in traffic.held if to in (None, each.to)]
        if held and dice.chance(0.5):
            self._reconnect()
        traffic.release(traffic.some_of_a_kind(held, dice.choice((1, 3, 6))))
        if held and dice.chance(0.3):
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
            changes += [self._roll] * 3
            if dice.chance(0.6):
                self._isolated = sender
                traffic.cut = {(node, sender) for node in self.network.nodes}
        else:
            changes += [self._ask, self._probe, self._roll]
        for change in dice.choices(changes, k=dice.randint(1, 3)):
            traffic.draw_anew()
            change()
        if dice.chance(0.7 if to in self.brokers else 0.3):
            self._hit(to if dice.chance(0.75) else sender)
        self._reconnect()
        traffic.draw_anew()
        traffic.release(late)

    def _repeat(self, to: Address | None = None) -> None:
        """Let some old messages arrive once more, and often let their receivers act on them."""
        reached = self.traffic.repeat_some(to)
        for coordinator in self.layout.coordinators:
            if coordinator in reached and self.dice.chance(0.5):
                self._tick([coordinator], self._suspects())
        if self.dice.chance(0.3):
            self._probe()

    def _repeat_each_kind(self) -> None:
        self.traffic.repeat_each_kind()

    # Requests.

    def _next_request(self) -> RequestId:
        """Return the next request of a client that waits for no answer, often a new one."""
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
        self.traffic.draw_anew()
        request = self._send(wanted)
        self.traffic.flow()
        if self.player.truth.calls[request].result is None and self.dice.chance(0.3):
            self.traffic.draw_anew()
            self._tick_the_stores()  # one held message may keep all later batches waiting

    def _ask_and_overtake(self, kind: str | None = None) -> None:
        """Let a client ask. If its request gets stuck on the way, the cluster often goes on."""
        self.traffic.draw_anew()
        earlier = len(self.traffic.held)
        request = self._send(kind)
        if self.dice.chance(0.15):
            # A timer fires, or another client asks, in the middle of the request.
            self.traffic.flow(self.dice.randint(1, 9))
            self.dice.choice((self._tick_a_frontend, self._probe))()
        self.traffic.flow()
        if self.player.truth.calls[request].result is None and self.dice.chance(0.6):
            self._overtake(self.traffic.held[earlier:])

    def _ask_twice(self) -> None:
        """Stop a request at any point, and let it go on after others of its kind."""
        dice, traffic, earlier = self.dice, self.traffic, len(self.traffic.held)
        kind, frontend = dice.choice(self.workload.kinds), dice.choice(self.layout.frontends)
        self._send(kind, frontend)
        traffic.flow(dice.choice((1, 2, 3, 3, 3, 4, 5, 7)))
        traffic.hold_all()
        late = traffic.held[earlier:]
        if dice.chance(0.5):
            self._let_time_out(frontend)
        with self.traffic.mostly_calm():
            for _ in range(dice.randint(1, 3)):
                self._ask(dice.choice((kind, kind, "consume", None)))
        if dice.chance(0.5):
            self._tick([frontend], self._suspects())
        traffic.release(late)

    def _ask_around_a_write(self, pairs: int = 1) -> None:
        """Let pairs of equal requests overlap at one frontend, with a write between the two.

        What the first has learned by then is too old for the second, or for its own second try.
        """
        dice, traffic = self.dice, self.traffic
        if dice.chance(0.5):
            with self.traffic.mostly_calm():
                self._roll()
        kind = dice.choice(self.workload.kinds)
        # No answer depends more on the next write than that to a consumer which has caught up.
        poll = partial(self.workload.read_of_the_end, lag=0)
        wanted = [kind if dice.chance(0.5) else poll() for _ in range(pairs)]
        frontend, earlier = dice.choice(self.layout.frontends), len(traffic.held)
        firsts = []
        for each in wanted:
            firsts.append(self.player.truth.calls[self._send(each, frontend)].operation)
            traffic.flow(dice.choice((2, 2, 4, dice.randint(1, 8))))  # mostly, a reply is under way
            traffic.hold_all()
        late = traffic.held[earlier:]
        with self.traffic.mostly_calm():
            for write in dice.choice((["produce"], ["produce"], ["roll", "produce"], [kind, None])):
                self._ask(write)
        if dice.chance(0.75) or frontend in self.network.stopped:
            for operation in firsts:
                self._send(operation, frontend)
        else:
            traffic.do(Fire(frontend))
        traffic.flow(pairs - 1 + dice.choice((1, 1, 2, 3, 4)))
        traffic.release(late)

    def _ask_and_renew_heads(self) -> None:
        """Follow any request with a roll and a produce: much shows only in the next head."""
        dice = self.dice
        kind = dice.choice(kinds_for(self.layout, PLACING if dice.chance(0.6) else KINDS))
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

    def _suspects(self, wrongly: float = 0.1) -> frozenset[Broker]:
        """Draw what a failure detector says: mostly the silent brokers, and at times another."""
        dice, brokers = self.dice, self.brokers
        suspects = {each for each in brokers if each in self.network.stopped and dice.chance(0.9)}
        suspects |= {each for each in brokers if each == self._isolated and dice.chance(0.6)}
        if dice.chance(wrongly):
            suspects.add(self.victims.broker())
        return frozenset(suspects)

    def _tick_a_frontend(self) -> None:
        """Let a frontend ask again, give a primary up, or give its requests up."""
        dice, settings = self.dice, self.layout.settings
        frontend, suspects = dice.choice(self.layout.frontends), self._suspects()
        if dice.chance(0.12):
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
        dice = self.dice
        if dice.chance(0.15):
            self.traffic.do(Elapse(dice.choice((100, 100 * DAY_MS))))
        vnodes = sorted(self.layout.settings.tokens) * dice.choice((1, 1, 3))
        self._tick(vnodes if dice.chance(0.6) else [self.victims.broker()] * 6, self._suspects())

    def _coordinate(self) -> None:
        """Let one coordinator work for some ticks, or two that suspect different brokers."""
        dice, coordinators = self.dice, self.layout.coordinators
        wrongly = 0.7 if "suspicion" in self.mix.faults else 0.1
        working = dice.sample(coordinators, min(len(coordinators), dice.choice((1, 1, 2))))
        suspects = {each: self._suspects(wrongly) for each in working}
        if dice.chance(0.15):
            self.traffic.do(Restart(working[0]))  # it then acts on whatever it hears first
        for _ in range(dice.choice((1, 2, 3, 4, 5))):
            for coordinator in working:
                self._tick([coordinator], suspects[coordinator])
            if dice.chance(0.15):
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
        is_broker = self.dice.chance(0.75)
        return self.victims.broker() if is_broker else self.dice.choice(list(self.network.nodes))

    def _partition(self, node: Address | None = None) -> None:
        """End the partition, or cut a node off: from all nodes, from the stores, or from some."""
        dice, nodes = self.dice, list(self.network.nodes)
        if node is None and self.traffic.cut and dice.chance(0.6):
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
        if dice.chance(0.7 if node in self.layout.coordinators else 0.3):
            self._partition(self._any_node())
        else:
            self._isolated, traffic.cut = node, {(node, other) for other in nodes}
        traffic.hold_all()
        suspects = self._suspects()
        for _ in range(dice.choice(OUTAGES)):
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
        reached = dice.sample(self.brokers, max(0, self.player.losses.majority - 2))
        self.traffic.cut = set(product(self.brokers, set(self.brokers) - set(reached)))
        self._ask("produce")
        self._reconnect()
        self._overtake(self.traffic.held[earlier:])

    def _fault(self, node: Address | None = None) -> None:
        """Let a fault hit a node. Late and old messages then meet what is left of it."""
        dice = self.dice
        node = node or self._any_node()
        fault = self._hit(node)
        if fault is None:
            return
        if node in self.network.stopped:
            self._coordinate()
            return
        if isinstance(fault, LoseDisk) and dice.chance(0.5):
            self._tick(sorted(self.layout.settings.tokens), self._suspects())
        for episode in (self._release, self._repeat):
            if dice.chance(0.6):
                episode(node)
        if dice.chance(0.4):
            self._probe()

    def _hit(self, node: Address) -> Action | None:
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
                return Restart(node) if dice.chance(0.8) else Stop(node)

    def _lose_brokers_in_turn(self) -> None:
        """Let brokers die or return blank, with time for healing after each."""
        dice, victims = self.dice, self.victims
        self._reconnect()
        lagging, self.traffic.lagging = self.traffic.lagging, []
        for _ in range(dice.choice((2, 2, 3))):
            self._ask("produce")
            listed = {disk.broker for each in self.player.truth.listed() for disk in each.replicas}
            broker = dice.choice(sorted(listed - self.network.dead) or self.brokers)
            may_die = len(self.network.dead) < self._spares() and dice.chance(0.8)
            if (loss := victims.death(broker) if may_die else victims.lost_disk(broker)) is None:
                continue
            self.traffic.do(loss)
            dead = frozenset(self.brokers) & self.network.stopped
            others = (*self.layout.frontends, *sorted(self.layout.settings.tokens))
            self._tick([node for node in others if dice.chance(0.7)], dead)
            for _ in range(7 + (self.layout.settings.grace if dead else 0)):
                self.traffic.draw_anew()
                self._tick(self.layout.coordinators[:1], dead)
        self.traffic.lagging = lagging
        self._ask("produce")

    def _lose_brokers_by_health(self) -> None:
        """Take one disk after the other, each at any time after a yes of `CheckHealth`."""
        dice, victims = self.dice, self.victims
        self.traffic.lagging = []
        for _ in range(dice.choice((2, 2, 3))):
            if dice.chance(0.7):
                self._ask("produce")
            if dice.chance(0.25):
                self._replace([victims.broker()])  # it is drained, and may be the next to go
            self._wait_for_health()
            self._play_episodes(dice.choice((0, 0, 1, 40)))
            has_spare = len(self.brokers) - len(self.network.dead) > self.layout.settings.replicas
            draw_loss = victims.death if has_spare and dice.chance(0.5) else victims.lost_disk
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
        if dead and dice.chance(0.9):
            self._replace(sorted(dead))
        for _ in range(5):
            self._ask("health")
            if self.player.races.is_health_confirmed():
                return
            self._tick([each for each in sorted(layout.settings.tokens) if dice.chance(0.4)], dead)
            for _ in range(dice.randint(1, 3)):
                self.traffic.draw_anew()
                self._tick(layout.coordinators[:1], dead)

    def _restart_all(self) -> None:
        for node in sorted(self.network.stopped - self.network.dead):
            self.traffic.do(Restart(node))
