"""Draws a random run in episodes: a request, some ticks or a fault, each with all that it causes.

`drawing` mixes single messages, and so finds races, but its cluster seldom gets far. Here most
messages arrive at once. So segments grow long, copies move back and forth, and brokers die one
after the other. Meanwhile a few messages are held back, and old ones arrive once more.

No kind of message is named here, so a new one gets the same trouble as all others.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from itertools import count

from malachi_model.checker.model.network.actions import (
    Action,
    Ask,
    Deliver,
    Drop,
    Elapse,
    Fire,
    LoseDisk,
    MessageId,
    Restart,
    SetClock,
    Stop,
)
from malachi_model.checker.model.network.mixes import Dice, Mix
from malachi_model.checker.model.network.player import Player
from malachi_model.checker.model.network.service import ROUND_MS, Serve, Service
from malachi_model.checker.model.network.transport import Played
from malachi_model.checker.model.network.victims import Victims
from malachi_model.checker.model.network.workload import SHORT_BATCHES, Workload
from malachi_model.reference.target.messages import Operation, Roll
from malachi_model.reference.target.values import Address, RequestId
from malachi_model.spec.vocabulary import Broker

LONGEST_EPISODE = 300
"""After so many messages, the next episode begins although the nodes are still talking."""
BATCHES = (SHORT_BATCHES, SHORT_BATCHES, (1, 2, 3, 5, 9), (1, 1, 2, 6, 20, 70))
"""The lengths of batches. Each run has one of these lists."""
DAY_MS = 86_400_000

Link = tuple[Address, Address]


class Episodes:
    """Draws the episodes of one run, and plays them. The run may have begun in another way."""

    def __init__(self, dice: Dice, player: Player, mix: Mix) -> None:
        self.dice = dice
        self.player = player
        self.network = player.network
        self.layout = player.network.layout
        self.mix = mix
        self.workload = Workload(dice, player.truth, mix.names, mix.kinds, mix.focus.produce_weight)
        self.workload.batches = dice.choice(BATCHES)
        self.victims = Victims(dice, player, is_reckless=mix.is_reckless)
        self.script: list[Action | Serve] = []
        """What was drawn. Played again, it gives the same run."""
        self.was_due = False
        """Whether service was due in the last phase."""
        self._weights = self._draw_weights()
        self._holding = dice.choice((0.02, 0.06, 0.12))
        """How often the messages of a kind are held back in an episode."""
        self._capacity = dice.choice((2, 4, 8)) if dice.chance(0.08) else None
        """How many messages a link carries between two ticks."""
        self._carried: Counter[Link] = Counter()
        self._moving: list[MessageId] = []
        self._held: list[MessageId] = []
        self._fates: dict[str, float] = {}
        """For each kind of message, the share that this episode holds back."""
        self._cut: set[Link] = set()
        self._isolated: Address | None = None
        self._old: dict[str, list[MessageId]] = {}
        """By kind, the messages that have been sent to nodes."""
        self._potent: set[str] = set()
        """The kinds of messages that have changed the state of a node."""

    def _draw_weights(self) -> dict[Callable[[], None], float]:
        """Draw how often this run has each kind of episode. It has much of a few kinds."""
        focus = self.mix.focus
        usual = {
            self._ask: 1.5 + 30 * focus.asking,
            self._ask_at_once: 8 * focus.asking,
            self._ask_in_series: 0.4,
            self._tick_a_frontend: 1.5,
            self._tick_any_node: 0.6,
            self._coordinate: 4 * focus.coordinating,
            self._partition: 1.2,
            self._fault: 2.0,
            self._release: 1.5,
            self._repeat: 2.0,
        }
        return {each: weight * self.dice.choice((0.3, 1, 1, 3)) for each, weight in usual.items()}

    # Whole runs.

    def play(self) -> None:
        """Play a run from its beginning. Raises BreachError at its first breach."""
        dice = self.dice
        if dice.chance(0.3):
            self._partition()
        for kind in self.mix.focus.opening if dice.chance(0.7) else ():
            self._ask(kind)
        self._play_episodes(dice.randint(300, 900))
        self._end_faults()

    def go_on(self, actions: Iterable[Action]) -> None:
        """Play some actions, and then episodes, of which the first aim at the last step's node."""
        dice = self.dice
        for action in actions:
            self._do(action)
        last = self.player.played[-1] if self.player.played else None
        fresh = {envelope.id for envelope in last.sent} if last else set()
        self._moving, self._held = [], []
        older, newer = dice.choice((0, 0.5, 1, 1)), dice.choice((0, 0, 0.5, 1))
        for message_id in self.network.in_flight:
            is_held = dice.chance(newer if message_id in fresh else older)
            (self._held if is_held else self._moving).append(message_id)
        self._flow()
        if last is not None and last.node is not None:
            aimed = (self._fault, self._partition, self._release, self._repeat)
            for episode in dice.sample(aimed, dice.randint(0, 2)):
                episode(last.node)
        self._probe()
        self._play_episodes(dice.choice((30, 100, 250)))
        self._end_faults()

    def _play_episodes(self, steps: int) -> None:
        end = len(self.script) + steps
        episodes, weights = list(self._weights), list(self._weights.values())
        while len(self.script) < end:
            self._fates.clear()
            self.dice.choices(episodes, weights)[0]()
            if self.dice.chance(0.3):
                self._restart_all()

    def _end_faults(self) -> None:
        dice, mix = self.dice, self.mix
        self._restart_all()
        self._capacity = None
        if dice.chance(0.5):
            # Some promises are judged at a seal.
            for head in [each for each in self.player.truth.listed() if each.seal is None]:
                self._send(Roll(head.id.range_id))
            self._flow()
        loss = dice.choice((0.5, 1))
        for message_id in self._held:
            if dice.chance(loss):
                self._do(Drop(message_id))
        plan = Serve(
            dice.getrandbits(32),
            mix.names,
            mix.kinds,
            cuts_off_a_primary=dice.chance(0.1),
            limits_links=dice.chance(0.4),
            demands_causes=False,
        )
        self.script.append(plan)
        self.was_due = Service(self.player, plan).play()

    # Messages.

    def _do(self, action: Action) -> Played:
        self.script.append(action)
        played, nodes = self.player.do(action), self.network.nodes
        if isinstance(action, Deliver) and played.node and nodes[played.node] is not played.before:
            self._potent.add(action.id.kind)
        for message_id, _ in played.sent:
            is_inner = message_id.to in nodes and message_id.sender in nodes
            is_held = is_inner and self._is_held(message_id)
            (self._held if is_held else self._moving).append(message_id)
            if message_id.to in nodes:
                self._old.setdefault(message_id.kind, []).append(message_id)
        return played

    def _is_held(self, message_id: MessageId) -> bool:
        dice, kind = self.dice, message_id.kind
        if kind not in self._fates:
            is_hit = dice.chance(0.35 if kind in self.mix.slow else self._holding)
            self._fates[kind] = dice.one_of((0.5, 1)) if is_hit else 0
        return (message_id.sender, message_id.to) in self._cut or dice.chance(self._fates[kind])

    def _flow(self) -> None:
        """Deliver in any order all that is not held back, as far as the links carry it."""
        moving, queued = self._moving, []
        for _ in range(LONGEST_EPISODE):
            if not moving:
                break
            message_id = moving.pop(int(self.dice.random() * len(moving)))
            if self._capacity is not None:
                link = (message_id.sender, message_id.to)
                self._carried[link] += 1
                if self._carried[link] > self._capacity:
                    queued.append(message_id)
                    continue
            self._do(Deliver(message_id))
        moving += queued

    def _release(self, to: Address | None = None) -> None:
        """Let the held messages of one kind arrive, at one node or at all."""
        dice = self.dice
        held = [each for each in self._held if to in (None, each.to)]
        if not held:
            return
        kind = self._draw_kind({each.kind for each in held})
        chosen = [each for each in held if each.kind == kind]
        if dice.chance(0.5):
            self._cut, self._isolated = set(), None
        for message_id in dice.sample(chosen, min(len(chosen), dice.choice((1, 3, 6)))):
            self._held.remove(message_id)
            self._do(Deliver(message_id))
        self._flow()
        if dice.chance(0.3):
            self._probe()

    def _repeat(self, to: Address | None = None) -> None:
        """Let some old messages arrive once more, at one node or at any."""
        dice, reached = self.dice, set()
        for _ in range(dice.choice((2, 4, 8)) if self._old else 0):
            old = self._old[self._draw_kind(self._old)]
            old = [each for each in old if to in (None, each.to) and self._is_awaited(each)]
            for message_id in dice.sample(old, min(len(old), dice.choice((1, 2)))):
                self._do(Deliver(message_id, is_old=True))
                reached.add(message_id.to)
        self._flow()
        for coordinator in self.layout.coordinators:
            if coordinator in reached and dice.chance(0.5):
                self._tick([coordinator], self._suspects())
        if dice.chance(0.3):
            self._probe()

    def _draw_kind(self, kinds: Iterable[str]) -> str:
        """Draw a kind of message. A rare one is as likely as any, and a mere question less so."""
        ordered = sorted(kinds)
        return self.dice.choices(ordered, [5 if it in self._potent else 1 for it in ordered])[0]

    def _is_awaited(self, message_id: MessageId) -> bool:
        """Whether a message is anything but a node's reply for a request that has ended."""
        if (
            message_id.to not in self.layout.frontends
            or message_id.sender not in self.network.nodes
        ):
            return True
        request = getattr(self.network.sent[message_id], "request", None)
        call = self.player.truth.calls.get(request) if request else None
        return call is None or call.result is None or self.dice.chance(0.02)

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

    def _send(self, wanted: Operation | str | None = None) -> None:
        """Let a client ask for an operation, for one of a kind, or for any."""
        request = self._next_request()
        if wanted is None:
            wanted = self.workload.draw(request)
        elif isinstance(wanted, str):
            wanted = self.workload.of_kind(wanted, request, self.mix.names[0])
        self._do(Ask(request, self.dice.choice(self.layout.frontends), wanted))

    def _ask(self, wanted: Operation | str | None = None) -> None:
        self._fates.clear()
        self._send(wanted)
        self._flow()

    def _ask_at_once(self) -> None:
        for _ in range(self.dice.choice((2, 2, 3, 6))):
            self._send()
        self._flow()

    def _ask_in_series(self) -> None:
        """Ask for the same many times, to get past what a node keeps only the last few of."""
        dice = self.dice
        other = dice.choice(self.workload.kinds)
        kinds = dice.choice((["produce"], ["produce", other], [other]))
        for kind in kinds * (dice.choice((6, 6, 10, 18)) // len(kinds)):
            self._send(kind)
            self._flow()
        self._repeat()

    def _probe(self) -> None:
        """Read or write at once, while a node may be in a state that will not last."""
        self._ask(self.workload.read_of_the_end() if self.dice.chance(0.6) else "produce")

    # Timers.

    def _tick(self, nodes: Iterable[Address], suspects: frozenset[Broker]) -> None:
        self._carried.clear()
        self._do(Elapse(ROUND_MS))
        for node in nodes:
            if node not in self.network.stopped:
                self._do(Fire(node, suspects))
        self._flow()

    def _suspects(self, wrongly: float = 0.1) -> frozenset[Broker]:
        """Draw what a failure detector says: mostly the silent brokers, and at times another."""
        dice, brokers = self.dice, self.layout.brokers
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
            for _ in range(0 if frontend in self.network.stopped else settings.timeout - 1):
                self._do(Fire(frontend, suspects))
        for _ in range(dice.choice((1, 1, settings.patience))):
            self._tick([frontend], suspects)

    def _tick_any_node(self) -> None:
        dice = self.dice
        if dice.chance(0.15):
            self._do(Elapse(dice.choice((100, 100 * DAY_MS))))
        if dice.chance(0.4):
            self._tick(sorted(self.layout.settings.tokens), self._suspects())
            return
        stores = self.layout.brokers if dice.chance(0.5) else [self.victims.broker()] * 6
        self._tick(stores, self._suspects())

    def _coordinate(self) -> None:
        """Let one coordinator work for some ticks, or two that suspect different brokers."""
        dice, coordinators = self.dice, self.layout.coordinators
        wrongly = 0.7 if "suspicion" in self.mix.faults else 0.1
        working = dice.sample(coordinators, min(len(coordinators), dice.choice((1, 1, 2))))
        suspects = {each: self._suspects(wrongly) for each in working}
        for _ in range(dice.choice((1, 2, 3, 4, 5))):
            for coordinator in working:
                self._tick([coordinator], suspects[coordinator])
            if dice.chance(0.15):
                self._repeat()

    # Faults.

    def _any_node(self) -> Address:
        is_broker = self.dice.chance(0.75)
        return self.victims.broker() if is_broker else self.dice.choice(list(self.network.nodes))

    def _partition(self, node: Address | None = None) -> None:
        """End the partition, or cut a node off: from all nodes, from the stores, or from some."""
        dice, nodes = self.dice, list(self.network.nodes)
        if node is None and self._cut and dice.chance(0.6):
            self._cut, self._isolated = set(), None
            return
        node = self._isolated = node or self._any_node()
        others = dice.choice((nodes, self.layout.brokers, dice.sample(nodes, len(nodes) // 2)))
        outward: set[Link] = {(node, other) for other in others}
        inward: set[Link] = {(other, node) for other in others}
        self._cut = dice.choice((outward, inward, inward, outward | inward))

    def _fault(self, node: Address | None = None) -> None:
        """Let a fault hit a node. Late and old messages then meet what is left of it."""
        dice = self.dice
        node = node or self._any_node()
        fault = self._draw_fault(node)
        if fault is None or not self.network.is_possible(fault):
            return
        self._do(fault)
        self._flow()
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

    def _draw_fault(self, node: Address) -> Action | None:
        dice, is_broker = self.dice, node in self.layout.brokers
        match dice.choice((*self.mix.faults, "crash", "disk", "damage", "damage", "death")):
            case "disk" if is_broker:
                return self.victims.lost_disk(Broker(node))
            case "damage" if is_broker:
                return self.victims.damage(Broker(node))
            case "death" if is_broker:
                return self.victims.death(Broker(node)) if dice.chance(0.5) else None
            case "clock":
                return SetClock(node, dice.choice((1, 1, DAY_MS)) * dice.randint(-200, 200))
            case _:
                return Restart(node) if dice.chance(0.8) else Stop(node)

    def _restart_all(self) -> None:
        for node in sorted(self.network.stopped - self.network.dead):
            self._do(Restart(node))
