"""Draws a random run from a seed: a cluster, phases with faults, and service after each of them."""

import heapq
from dataclasses import dataclass
from random import Random

from malachi_model.checker.model.network.actions import (
    Action,
    Ask,
    DamageCopy,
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
from malachi_model.checker.model.network.nodes import Layout, OldTopic
from malachi_model.checker.model.network.player import Player
from malachi_model.checker.model.network.service import CLIENTS, Serve, Service
from malachi_model.checker.model.network.workload import KINDS, Workload
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.values import Address, Disk, Policy, Settings
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Millis,
    PolicyName,
    SegmentId,
    TopicName,
    VnodeId,
)

_CACHE_IGNORES = ("Dice",)  # its draws follow from the seed

NAMES = (TopicName("t"), TopicName("u"))
FAULTS = ("crash", "disk", "damage", "death", "pause", "partition", "suspicion", "clock")
"""The kinds of faults that a run may have, beside lost, late and repeated messages."""
LONG = 150
"""How many steps a late message, a pause or a partition can last."""


class Dice(Random):
    """A seeded source of choices."""

    def chance(self, probability: float) -> bool:
        """Return True with this probability."""
        return self.random() < probability

    def some(self, options: tuple[str, ...], probability: float) -> tuple[str, ...]:
        """Return each option with this probability."""
        return tuple(each for each in options if self.chance(probability))


def draw_layout(dice: Dice) -> Layout:
    """Draw the nodes and the settings of a cluster."""
    replicas = dice.choice((1, 2, 3, 3, 3, 3, 3, 3, 3, 4, 5))
    brokers = [Broker(f"b{n + 1}") for n in range(replicas + dice.choice((0, 0, 1, 1, 2)))]
    racks = dice.choice(("ab", "abc", "aab", "abcde"))
    vnodes = [VnodeId(f"v{n + 1}") for n in range(dice.choice((1, 1, 2, 3)))]
    settings = Settings(
        first_disks=tuple(Disk(broker, 0) for broker in brokers),
        replicas=replicas,
        attributes=Map(
            (broker, Map(rack=racks[place % len(racks)])) for place, broker in enumerate(brokers)
        ),
        tokens=Map(zip(vnodes, dice.sample(range(1 << 32), len(vnodes)), strict=True)),
        first_ring=frozenset(vnodes[: dice.choice((1, 1, 1, 2))]),
        policies=Map((PolicyName(name), _draw_policy(dice, replicas)) for name in ("x", "y")),
        default_policy=_draw_policy(dice, replicas) if dice.chance(0.5) else Policy(),
        # A record takes about 40 bytes.
        segment_max_bytes=dice.choice((1, dice.randint(30, 200), dice.randint(30, 200), 1 << 20)),
        segment_max_age_ms=dice.randint(10, 200) if dice.chance(0.2) else None,
        patience=dice.randint(1, 3),
        timeout=dice.randint(1, 8),
    )
    is_old = dice.chance(0.3)
    first = OldTopic(
        NAMES[0],
        bits=dice.randint(1, 3),
        next_offset=(1 << dice.choice((8, 16, 31, 32, 53, 63))) - dice.randint(0, 3)
        if is_old
        else 0,
        next_segment=dice.choice((9, 99, 255, 1 << 16)) if is_old else 0,
    )
    return Layout(
        settings,
        frontends=("f1", "f2", "f3")[: dice.choice((1, 2, 2, 2, 3))],
        coordinators=("c1", "c2")[: dice.choice((1, 2))],
        topics=(first,),
    )


def _draw_policy(dice: Dice, replicas: int) -> Policy:
    is_spread = dice.chance(0.5)
    retention = RetentionPolicy(
        max_age_ms=Millis(dice.randint(0, 150)) if dice.chance(0.3) else None,
        max_bytes=ByteSize(dice.choice((0, dice.randint(30, 300)))) if dice.chance(0.3) else None,
    )
    min_domains = dice.randint(1, min(replicas, 3)) if is_spread and dice.chance(0.5) else None
    return Policy("rack" if is_spread else None, min_domains, retention)


@dataclass(frozen=True, slots=True)
class Mix:
    """What one run is made of. Each run has only some kinds, so that these meet more often."""

    names: tuple[TopicName, ...]
    kinds: tuple[str, ...]
    faults: tuple[str, ...]
    loss: float
    delay: float
    repetition: float
    ticking: float
    is_reckless: bool
    """Whether it may lose more disks than the protocol survives."""


def draw_mix(dice: Dice) -> Mix:
    """Draw the kinds of requests and faults of a run, and how unreliable its network is."""
    return Mix(
        names=NAMES[: dice.choice((1, 1, 2))],
        kinds=dice.some(tuple(KINDS), 0.45),
        faults=dice.some(FAULTS, 0.4),
        loss=dice.choice((0.0, 0.03, 0.1)),
        delay=dice.choice((0.03, 0.1, 0.2)),
        repetition=dice.choice((0.0, 0.05, 0.2)),
        ticking=dice.choice((0.02, 0.04, 0.07)),
        is_reckless=dice.chance(0.06),
    )


class Drawer:
    """Draws the actions of one run, and plays them."""

    def __init__(self, dice: Dice, player: Player) -> None:
        self.dice = dice
        self.player = player
        self.network = player.network
        self.layout = player.network.layout
        self.mix = draw_mix(dice)
        self.workload = Workload(dice, player.truth, self.mix.names, self.mix.kinds)
        self.script: list[Action | Serve] = []
        """What was drawn. Played again, it gives the same run."""
        self.was_due = False
        """Whether service was due in the last phase."""
        self._step = 0
        self._arrivals: list[tuple[float, MessageId]] = []
        self._held_until: dict[Address | tuple[Address, Address], int] = {}
        """The nodes that are paused and the links that are cut, and until which step."""
        self._restarts: dict[Address, int] = {}
        self._dead: set[Broker] = set()
        self._suspected: dict[Broker, int] = {}

    def play(self) -> None:
        """Play the run. Raises BreachError at its first breach."""
        dice = self.dice
        if dice.chance(0.1):
            self._serve(busy_rounds=dice.randint(2, 5))
        elif self.layout.settings.replicas > 2 and dice.chance(0.3):  # noqa: PLR2004 - one may go
            # Disks are lost one after the other, with healing in between.
            for _ in range(dice.choice((2, 2, 2, 3))):
                self._play_faults(dice.randint(40, 100), loses_disk=True)
                self._serve(busy_rounds=dice.randint(0, 1))
        else:
            self._play_faults(dice.randint(80, 400), loses_disk=False)
            self._serve(busy_rounds=1)

    def _serve(self, busy_rounds: int) -> None:
        dice, mix = self.dice, self.mix
        plan = Serve(dice.getrandbits(32), mix.names, mix.kinds, busy_rounds, dice.chance(0.2))
        self.script.append(plan)
        self.was_due = Service(self.player, plan).play()

    def _play_faults(self, steps: int, *, loses_disk: bool) -> None:
        """Play a phase with faults. At its end all nodes run, but for dead brokers."""
        dice, mix = self.dice, self.mix
        self._arrivals.clear()
        loss_at = dice.randrange(steps // 2, steps) if loses_disk else None
        for count in range(steps):
            self._step += 1
            self._restart_due()
            draw = dice.random()
            if count == loss_at:
                self._lose_disk()
            elif draw < 0.025 and mix.faults:  # noqa: PLR2004 - a share of the steps
                self._fault(dice.choice(mix.faults))
            elif draw < 0.025 + mix.ticking:
                self._tick()
            elif draw < 0.085 + mix.ticking:
                self._ask()
            elif not self._deliver_next():
                # Nothing is about to arrive.
                (self._ask if dice.chance(0.6) else self._tick)()
        for node in sorted(self.network.stopped - self._dead):
            self._do(Restart(node))
        self._restarts.clear()

    def _do(self, action: Action) -> None:
        self.script.append(action)
        for message_id, _ in self.player.do(action).sent:
            self._schedule(message_id, is_late=self.dice.chance(self.mix.delay))

    def _schedule(self, message_id: MessageId, *, is_late: bool) -> None:
        delay = self.dice.random() * (LONG if is_late else 6)
        heapq.heappush(self._arrivals, (self._step + delay, message_id))

    def _deliver_next(self) -> bool:
        """Deliver, repeat or lose the next message. Return False if none is about to arrive."""
        dice, mix, held = self.dice, self.mix, self._held_until
        while self._arrivals and self._arrivals[0][0] < self._step + 6:
            _, message_id = heapq.heappop(self._arrivals)
            link = (message_id.sender, message_id.to)
            until = max(held.get(message_id.to, 0), held.get(link, 0))
            if until > self._step:
                heapq.heappush(self._arrivals, (until + 6 + 6 * dice.random(), message_id))
                continue
            if dice.chance(mix.loss):
                self._do(Drop(message_id))
            elif dice.chance(mix.repetition):
                self._do(Deliver(message_id, is_repeated=True))
                self._schedule(message_id, is_late=dice.chance(0.6))
            else:
                self._do(Deliver(message_id))
            return True
        return False

    def _ask(self) -> None:
        """Let a client make a request. One that has waited in vain may give up and go on."""
        client = self.dice.choice(CLIENTS)
        request = self.player.next_request(client)
        last = self.player.truth.calls.get(request._replace(number=request.number - 1))
        if last is None or last.result is not None or self.dice.chance(0.3):
            frontend = self.dice.choice(self.layout.frontends)
            self._do(Ask(request, frontend, self.workload.draw(request)))

    def _tick(self) -> None:
        """Fire the timers of all coordinators, or of one node."""
        dice, layout = self.dice, self.layout
        self._do(Elapse(dice.choice((1, 10, 40))))
        nodes: tuple[Address, ...] = layout.coordinators
        if dice.chance(0.55):
            vnodes = sorted(layout.settings.tokens)
            nodes = (dice.choice([*layout.frontends * 2, *layout.coordinators, *vnodes]),)
        for node in nodes:
            if node not in self.network.stopped and self._held_until.get(node, 0) <= self._step:
                self._do(Fire(node, self._suspects()))

    def _suspects(self) -> frozenset[Broker]:
        """Draw what a failure detector says. It misses a silent broker now and then."""
        silent = (
            broker
            for broker in self.layout.brokers
            if broker in self.network.stopped
            or self._held_until.get(broker, 0) > self._step
            or self._suspected.get(broker, 0) > self._step
        )
        return frozenset(broker for broker in silent if self.dice.chance(0.85))

    def _restart_due(self) -> None:
        for node, step in list(self._restarts.items()):
            if step <= self._step:
                del self._restarts[node]
                self._do(Restart(node))

    def _fault(self, kind: str) -> None:
        dice, nodes = self.dice, list(self.network.nodes)
        node, until = dice.choice(nodes), self._step + dice.randrange(10, LONG)
        match kind:
            case "crash":
                self._crash(nodes if dice.chance(0.1) else [node])
            case "disk":
                self._lose_disk()
            case "damage":
                self._damage()
            case "death":
                self._kill()
            case "pause":
                self._held_until[node] = until
            case "partition":
                # Some of the links to a node and from it, each direction by itself.
                links = [link for other in nodes for link in ((node, other), (other, node))]
                self._held_until.update((link, until) for link in links if dice.chance(0.6))
            case "suspicion":
                self._suspected[self._victim()] = until
            case _:
                self._do(SetClock(node, dice.randint(-200, 200)))

    def _crash(self, nodes: list[Address]) -> None:
        for node in nodes:
            if node not in self.network.stopped:
                self._do(Stop(node))
                self._restarts[node] = self._step + self.dice.choice((1, 1, 20, 80))

    def _victim(self) -> Broker:
        """Draw a broker, and more often one that a segment lists as its primary or at all."""
        segments = list(self.player.truth.listed())
        if not segments or self.dice.chance(0.2):
            return self.dice.choice(self.layout.brokers)
        segment = segments[-1] if self.dice.chance(0.6) else self.dice.choice(segments)
        return self.dice.choice((segment.primary, *segment.replicas)).broker

    def _lose_disk(self) -> None:
        broker = self._victim()
        if broker not in self._dead and self._is_survivable(broker):
            self._restarts.pop(broker, None)
            self._do(LoseDisk(broker))

    def _kill(self) -> None:
        broker = self._victim()
        if broker not in self.network.stopped and self._is_survivable(broker):
            self._dead.add(broker)
            self._do(Stop(broker))

    def _damage(self) -> None:
        broker = self._victim()
        copies = sorted(self.network.store_of(broker).copies)
        if copies and broker not in self.network.stopped:
            segment_id = copies[-1] if self.dice.chance(0.5) else self.dice.choice(copies)
            if self._is_survivable(broker, segment_id):
                self._do(DamageCopy(broker, segment_id))

    def _is_survivable(self, broker: Broker, only: SegmentId | None = None) -> bool:
        """Whether fewer than half of each segment's copies are lost if a broker loses its own."""
        truth, replicas = self.player.truth, self.layout.settings.replicas
        if self.mix.is_reckless:
            return True
        if 2 * len(self._dead | {broker}) >= replicas:
            return False
        for segment in truth.listed():
            if only is None or only == segment.id:
                lost = sum(
                    disk.broker == broker
                    or disk.broker in self._dead
                    or truth.copy_on(disk, segment) is None
                    for disk in segment.replicas
                )
                if 2 * lost >= replicas:
                    return False
        return True
