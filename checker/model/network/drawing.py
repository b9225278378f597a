"""Draws a random run one message at a time: phases with faults, and service after each."""

import heapq
import itertools
from collections.abc import Callable

from malachi_model.checker.model.network.actions import (
    Action,
    Ask,
    Deliver,
    Drop,
    Elapse,
    Fire,
    MessageId,
    Restart,
    SetClock,
    Stop,
)
from malachi_model.checker.model.network.mixes import HEALING, Dice, Mix
from malachi_model.checker.model.network.player import Player
from malachi_model.checker.model.network.service import CLIENTS, MOST_MESSAGES, Serve, Service
from malachi_model.checker.model.network.victims import Victims
from malachi_model.reference.target.messages import (
    CheckHealth,
    Message,
    Operate,
    Operation,
    Unavailable,
)
from malachi_model.reference.target.values import Address, RequestId
from malachi_model.spec.vocabulary import Broker

LONG = 150
"""How many steps a late message, a pause or a partition can last."""
FAULTING = 0.025
"""The share of the steps that are faults."""


def _subject_of(message_id: MessageId, message: Message) -> object:
    """Return the receiver of a message, with the request, segment or kind that it is about."""
    segment = getattr(message, "segment", None)
    about = segment.id if segment else getattr(message, "request", None)
    return message_id.to, about or getattr(message, "segment_id", message_id.kind)


class Drawer:
    """Draws the actions of one run, and plays them."""

    def __init__(self, dice: Dice, player: Player, mix: Mix, *, cuts_links: bool = False) -> None:
        self.dice = dice
        self.player = player
        self.network = player.network
        self.layout = player.network.layout
        self.mix = mix
        self.cuts_links = cuts_links
        """Whether links may stay cut. A frontend with another `patience` need not pass that."""
        self.workload = mix.workload(dice, player.truth)
        self.script: list[Action | Serve] = []
        """What was drawn. Played again, it gives the same run."""
        self.was_due = False
        """Whether service was due in the last phase."""
        self._step = 0
        self._unsent = set(mix.focus.messages)
        """The kinds of messages of the focus that no node has sent yet."""
        self._clients = list(CLIENTS)
        self._client_numbers = itertools.count(len(CLIENTS) + 1)
        self._arrivals: list[tuple[float, MessageId]] = []
        self._lingering: set[RequestId] = set()
        """The requests that are slow, so that their jobs see the cluster change."""
        self._late: dict[object, list[MessageId]] = {}
        """The messages that are late, by their receiver and what they are about."""
        self._held_until: dict[Address | tuple[Address, Address], int] = {}
        """The nodes that are paused and the links that are cut, and until which step."""
        self._restarts: dict[Address, int] = {}
        self._suspected: dict[Broker, int] = {}
        self._victims = Victims(dice, player, mix)

    def play(self) -> None:
        """Play the run. Raises BreachError at its first breach."""
        dice = self.dice
        if dice.chance(0.06):
            self._serve(busy_rounds=dice.randint(2, 4))
        elif self.layout.settings.replicas > 2 and dice.chance(0.27):  # noqa: PLR2004 - one may go
            # Disks are lost one after the other, with healing in between.
            for _ in range(dice.choice((2, 2, 2, 2, 2, 2, 3))):
                self._play_faults(dice.randint(35, 80), loses_disk=True)
                self._serve(busy_rounds=dice.randint(0, 1))
        else:
            steps = dice.randint(150, 330) if self.mix.focus is HEALING else dice.randint(70, 250)
            if dice.chance(0.5):
                self._play_opening()
            self._play_faults(steps - len(self.script) // 2, loses_disk=False)
            self._serve(busy_rounds=dice.choice((0, 1, 1)))

    def _play_opening(self) -> None:
        """Serve some requests one by one. Under faults, few runs would get as far as they lead."""
        client, frontend = self._clients[0], self.layout.frontends[0]
        for kind in self.mix.opening:
            request = self.player.next_request(client)
            operation = self.workload.of_kind(kind, request, self.mix.names[0])
            action: Action | None = Ask(request, frontend, operation)
            while action is not None and len(self.script) < MOST_MESSAGES:
                self.script.append(action)
                self.player.do(action)
                action = next(map(Deliver, self.network.in_flight), None)

    def _serve(self, busy_rounds: int) -> None:
        dice, mix = self.dice, self.mix
        keeps_writing, cuts = dice.chance(0.2), dice.chance(0.25) and self.cuts_links
        plan = Serve(
            dice.getrandbits(32),
            mix.names,
            mix.kinds,
            busy_rounds,
            keeps_writing,
            cuts,
            demands_causes=False,
        )
        self.script.append(plan)
        self.was_due = Service(self.player, plan).play()

    def _play_faults(self, steps: int, *, loses_disk: bool) -> None:
        """Play a phase with faults. At its end, only dead brokers and spare nodes are down."""
        dice, mix = self.dice, self.mix
        self._arrivals.clear()
        self._late.clear()
        self._restart_all()
        self._ask(CheckHealth() if mix.trusts_health else None)
        loss_at = dice.randrange(steps // 2, steps) if loses_disk else None
        for count in range(steps):
            self._step += 1
            self._restart_due()
            draw = dice.random()
            if count == loss_at:
                self._lose(self._victims.lost_disk)
            elif draw < FAULTING and mix.faults:
                self._fault(dice.choice(mix.faults))
                self._probe()
            elif draw < FAULTING + mix.ticking:
                self._tick()
            elif draw < FAULTING + mix.ticking + mix.focus.asking:
                self._ask()
            elif not self._deliver_next():
                # Nothing is about to arrive.
                (self._tick if dice.chance(mix.focus.coordinating) else self._ask)()
        self._restart_all()
        for nodes in (self.layout.coordinators, self.layout.frontends):
            # One node of each role has to be enough.
            if len(nodes) > 1 and dice.chance(0.9):
                self._do(Stop(dice.choice(nodes)))

    def _restart_all(self) -> None:
        for node in sorted(self.network.stopped - self.network.dead):
            self._do(Restart(node))
        self._restarts.clear()

    def _do(self, action: Action) -> None:
        self.script.append(action)
        played, mix = self.player.do(action), self.mix
        if not played.sent:
            return
        sent = [envelope.id for envelope in played.sent]
        # The first message of a kind gets more than its share of trouble. Otherwise the rare kinds,
        # such as those of a handover, would nearly always arrive at once.
        first = self._unsent.intersection([each.kind for each in sent])
        self._unsent -= first
        if first and played.node is not None and "crash" in mix.faults and self.dice.chance(0.1):
            # The node has written its durable state, and crashes before its messages leave.
            for message_id in sent:
                self._do(Drop(message_id))
            self._crash([played.node])
            return
        for message_id, message in played.sent:
            lateness = 0.2 if message_id.kind in first else mix.delay
            self._schedule(message_id, 0.4 if self._is_slow(message_id, message) else lateness)
        step = played.step
        if type(played.message) is Operate and step is not None and step.after is not step.before:
            # Other clients meet a command that is applied, and whose heads are not yet sealed.
            self._probe()

    def _is_slow(self, message_id: MessageId, message: Message) -> bool:
        """Whether a message is often late and repeated, for its kind or for its request."""
        if message_id.kind in self.mix.slow:
            return True
        return message_id.kind != "Request" and getattr(message, "request", None) in self._lingering

    def _schedule(self, message_id: MessageId, lateness: float) -> None:
        """Let a message arrive soon, or with the probability `lateness` up to much later."""
        dice = self.dice
        longest = 6
        if dice.chance(lateness):
            longest = dice.choice((30, LONG, 2 * LONG))
            subject = _subject_of(message_id, self.network.in_flight[message_id])
            self._late.setdefault(subject, []).append(message_id)
        heapq.heappush(self._arrivals, (self._step + dice.random() * longest, message_id))

    def _follow_with_a_late_one(self, subject: object) -> None:
        """Often let a late message arrive right after a newer one on the same subject.

        At a random time, it would mostly find that its request has ended, and change nothing.
        """
        late = self._late.get(subject)
        if late and self.dice.chance(0.4):
            chosen = late.pop(self.dice.randrange(len(late)))
            heapq.heappush(self._arrivals, (self._step - LONG, chosen))

    def _deliver_next(self) -> bool:
        """Deliver, repeat or lose the next message. Return False if none is about to arrive."""
        dice, mix, held = self.dice, self.mix, self._held_until
        while self._arrivals and self._arrivals[0][0] < self._step + 6:
            _, message_id = heapq.heappop(self._arrivals)
            message = self.network.in_flight.get(message_id)
            if message is None:
                continue  # It has arrived before its time.
            link = (message_id.sender, message_id.to)
            until = max(held.get(message_id.to, 0), held.get(link, 0))
            if until > self._step:
                heapq.heappush(self._arrivals, (until + 6 + 6 * dice.random(), message_id))
                continue
            if self._late:
                self._follow_with_a_late_one(_subject_of(message_id, message))
            if dice.chance(mix.loss):
                self._do(Drop(message_id))
            elif dice.chance(0.3 if self._is_slow(message_id, message) else mix.repetition):
                self._do(Deliver(message_id, is_repeated=True))
                self._schedule(message_id, 0.8)
            else:
                self._do(Deliver(message_id))
            return True
        return False

    def _probe(self) -> None:
        """After a fault or a command, a client often writes or reads at once."""
        if self.mix.focus is not HEALING and self.dice.chance(0.5):
            self._ask(self.workload.read_of_the_end() if self.dice.chance(0.6) else None)

    def _ask(self, operation: Operation | None = None) -> None:
        """Let a client make a request. One that has waited in vain may give up and go on."""
        dice, place = self.dice, self.dice.randrange(len(self._clients))
        request = self.player.next_request(self._clients[place])
        last = self.player.truth.calls.get(request._replace(number=request.number - 1))
        if last is not None and last.result is None and dice.chance(0.7):
            return
        if last is not None and last.result in (None, Unavailable()) and dice.chance(0.6):
            # It connects anew, so its next request does not supersede the one that may be late.
            self._clients[place] = f"p{next(self._client_numbers)}"
            request = RequestId(self._clients[place], 0)
        if dice.chance(self.mix.lingering):
            self._lingering.add(request)
        frontend = dice.choice(self.layout.frontends)
        self._do(Ask(request, frontend, operation or self.workload.draw(request)))

    def _tick(self) -> None:
        """Fire the timers of all coordinators, of all frontends, of all stores, or of one node."""
        dice, layout = self.dice, self.layout
        self._do(Elapse(dice.choice((1, 10, 40))))
        nodes: tuple[Address, ...] = layout.coordinators
        if not dice.chance(self.mix.focus.coordinating):
            vnodes = sorted(layout.settings.tokens)
            store = dice.choice(layout.brokers)
            single = (dice.choice([*layout.frontends, *layout.coordinators, *vnodes, store]),)
            nodes = dice.choices((layout.frontends, layout.brokers, single), (4, 2, 5))[0]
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
        node = self._victims.broker() if dice.chance(0.5) else dice.choice(nodes)
        until = self._step + dice.randrange(10, LONG)
        match kind:
            case "crash":
                self._crash(nodes if dice.chance(0.1) else [node])
            case "disk":
                self._lose(self._victims.lost_disk)
            case "damage":
                self._lose(self._victims.damage)
            case "death":
                self._lose(self._victims.death)
            case "pause":
                self._held_until[node] = until
            case "partition":
                # Some of the links to a node and from it, each direction by itself.
                links = [link for other in nodes for link in ((node, other), (other, node))]
                self._held_until.update((link, until) for link in links if dice.chance(0.6))
            case "suspicion":
                self._suspected[self._victims.broker()] = until
            case _:
                self._do(SetClock(node, dice.randint(-200, 200)))

    def _crash(self, nodes: list[Address]) -> None:
        for node in nodes:
            if node not in self.network.stopped:
                self._do(Stop(node))
                self._restarts[node] = self._step + self.dice.choice((1, 1, 20, 80))

    def _lose(self, draw_loss: Callable[[Broker], Action | None]) -> None:
        broker = self._victims.broker()
        if (loss := draw_loss(broker)) is not None:
            self._restarts.pop(broker, None)
            self._do(loss)
