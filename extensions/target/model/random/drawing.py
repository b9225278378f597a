"""Generates a random run of the target one step at a time.

This is a discrete-event simulation in which time is the number of the step. Each message that is
sent gets a random time of arrival, mostly a few steps ahead and sometimes hundreds. At each step,
the generator either injects a fault, fires timers, lets a client send a request, or delivers the
message that is due next. For example, an `Append` that is sent at step 10 and due at step 140 is
overtaken by a whole failover, and then reaches a primary that has been fenced.

Since many requests are under way at once, these runs find races between them. They seldom build a
long history, which is what `episodes` is for. A run has up to three phases with faults, and each is
followed by the `LivenessPhase`.
"""

import heapq
import itertools
from collections.abc import Callable

from malachi_model.extensions.target.model.playing.added_requests import added_asks
from malachi_model.extensions.target.model.playing.liveness import CLIENTS, LivenessPhase, Serve
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.rounds import MOST_MESSAGES
from malachi_model.extensions.target.model.random.mixes import (
    HEALING,
    Dice,
    Mix,
    with_later_options,
)
from malachi_model.extensions.target.model.random.victims import Victims
from malachi_model.extensions.target.model.simulator.actions import (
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
from malachi_model.reference.target.messages import (
    CheckHealth,
    Message,
    Operate,
    Operation,
    Unavailable,
)
from malachi_model.reference.target.values import Address, RequestId
from malachi_model.spec.vocabulary import Broker

SHORT_DELAY = 6
"""Within how many steps a message is due, unless it is late."""
LONG_DELAY = 150
"""How many steps a late message, a pause or a partition can last."""

# The rates and counts of this module. Each has its reason beside it, but the exact values are not
# derived from anything. `bench/detection/target_defects.py` shows what a change does to the bugs
# found. An entry that is listed twice in a tuple is chosen twice as often.

# The shape of a run.
NO_FAULTS = 0.06  # without faults, requests have to succeed from the first round on
DISKS_IN_TURN = 0.27  # a flaw of healing loses records only when the next disk is lost
LOST_DISKS = (2, 2, 2, 2, 2, 2, 3)  # mostly two, since each adds a liveness phase
STEPS_PER_LOST_DISK = (35, 80)  # the least and the most; short, as such a run has several phases
STEPS = (70, 250)  # enough for some requests and a few faults, and short enough for many runs
STEPS_FOR_HEALING = (150, 330)  # a move of a copy takes several ticks of a coordinator
CALM_OPENING = 0.5  # under faults, few runs would get as far as the opening requests lead
STOP_SPARE_NODE = 0.9  # one frontend and one coordinator have to be enough
KEEP_WRITING = 0.2  # in the liveness phase; writes must not keep the background work from ending
LASTING_CUT = 0.25  # in the liveness phase; it takes several timeouts, so it is expensive

# Messages. The first of its kind gets extra trouble, or rare kinds would nearly never get any.
CRASH_AT_FIRST_OF_KIND = 0.1  # the sender has written its durable state, and the message is lost
LATE_FIRST_OF_KIND = 0.2
LATE_IF_SLOW = 0.4  # for the kinds and requests that this run has chosen to be slow
REPEATED_IF_SLOW = 0.3
LATE_DELAYS = (30, LONG_DELAY, 2 * LONG_DELAY)  # to be overtaken by a request, or by a failover
LATE_DUPLICATE = 0.8  # a duplicate that arrives at once is the easy case
LATE_RIGHT_AFTER_NEWER = 0.4  # at a random time, it would mostly find that its request has ended

# Clients.
PROBE = 0.5  # after a fault or a command, while a node may be in a state that will not last
PROBE_READS_THE_END = 0.6  # the last acknowledged record is the first to be missed
KEEP_WAITING = 0.7  # otherwise the client gives up on a request that has no reply yet
RECONNECT = 0.6  # under a new name, its next request does not supersede the one that may be late

# Timers.
TICK_MS = (1, 10, 40)  # against limits of age up to 150, so that segments expire at various ticks
WEIGHTS_OF_TIMERS = (4, 2, 5)  # all frontends, all stores, or one node that thus runs ahead

# Faults.
FAULT = 0.025  # for each step; with more, few requests would finish between two faults
FAULT_AIMED_AT_BROKER = 0.5  # only brokers hold records; otherwise any node is drawn
CRASH_OF_ALL = 0.1  # as in a power cut, after which only durable state is left
DOWNTIMES = (1, 1, 20, 80)  # in steps; after a short one, old messages reach the restarted node
SHORTEST_FAULT = 10  # in steps; a shorter pause or partition would be like an ordinary delay
LARGEST_CLOCK_JUMP_MS = 200  # a little more than the limits of age that runs draw
LINK_IN_PARTITION = 0.6  # for each direction by itself, so that most partitions are asymmetric
SUSPECT_SILENT = 0.85  # a failure detector misses a silent broker now and then


def _subject_of(message_id: MessageId, message: Message) -> object:
    """Return the receiver of a message, with the request, segment or kind that it is about."""
    segment = getattr(message, "segment", None)
    about = segment.id if segment else getattr(message, "request", None)
    return message_id.to, about or getattr(message, "segment_id", message_id.kind)


class Drawer:
    """Draws the actions of one run, and plays them."""

    def __init__(self, dice: Dice, player: Player, mix: Mix) -> None:
        self.dice = dice
        self.player = player
        self.network = player.network
        self.layout = player.network.layout
        self.mix = mix
        self.workload = mix.workload(dice, player.truth)
        self._step = 0
        self._unsent = set(mix.focus.messages)
        """The kinds of messages of the focus that no node has sent yet."""
        self._clients = list(CLIENTS)
        self._client_numbers = itertools.count(len(CLIENTS) + 1)
        self._arrivals: list[tuple[float, MessageId]] = []
        """A heap of the messages in flight, by the step at which each is due."""
        self._lingering: set[RequestId] = set()
        """The requests that are slow, so that their jobs see the cluster change."""
        self._late: dict[object, list[MessageId]] = {}
        """The messages that are late, by their receiver and what they are about."""
        self._held_until: dict[Address | tuple[Address, Address], int] = {}
        """The nodes that are paused and the links that are cut, and until which step."""
        self._restarts: dict[Address, int] = {}
        """The step at which each crashed node starts again."""
        self._suspected: dict[Broker, int] = {}
        """The brokers that are suspected although they run, and until which step."""
        self._victims = Victims(dice, player, mix)

    def play(self) -> None:
        """Play the run. Raises ViolationError at its first violation."""
        dice = self.dice
        tolerates_a_loss = self.layout.settings.replicas > self.player.losses.majority
        if dice.chance(NO_FAULTS):
            self._serve(busy_rounds=dice.randint(2, 4))
        elif tolerates_a_loss and dice.chance(DISKS_IN_TURN):
            # Disks are lost one after the other, with healing in between.
            losses = dice.choice(LOST_DISKS)
            for number in range(1, losses + 1):
                self._play_faults(dice.randint(*STEPS_PER_LOST_DISK), loses_disk=True)
                self._serve(busy_rounds=dice.randint(0, 1), is_last=number == losses)
        else:
            least, most = STEPS_FOR_HEALING if self.mix.focus is HEALING else STEPS
            steps = dice.randint(least, most)
            if dice.chance(CALM_OPENING):
                self._play_opening()
            # The steps of the opening count half, so that a run with one is not much longer.
            self._play_faults(steps - len(self.player.script) // 2, loses_disk=False)
            self._serve(busy_rounds=dice.choice((0, 1, 1)))

    def _play_opening(self) -> None:
        """Serve the opening requests of the run one by one, without any fault."""
        client, frontend = self._clients[0], self.layout.frontends[0]
        for kind in self.mix.opening:
            request = self.player.next_request(client)
            operation = self.workload.of_kind(kind, request, self.mix.names[0])
            action: Action | None = Ask(request, frontend, operation)
            while action is not None and len(self.player.script) < MOST_MESSAGES:
                self.player.do(action)
                action = next(map(Deliver, self.network.in_flight), None)

    def _serve(self, busy_rounds: int, *, is_last: bool = True) -> None:
        """Run a liveness phase, in which clients ask at the same time for some rounds."""
        dice, mix = self.dice, self.mix
        keeps_writing = dice.chance(KEEP_WRITING)
        cuts = dice.chance(LASTING_CUT)
        plan = Serve(
            dice.getrandbits(32),
            mix.names,
            mix.kinds,
            busy_rounds,
            keeps_writing=keeps_writing,
            cuts_off_a_primary=cuts,
            demands_causes=False,
        )
        if is_last:
            plan = with_later_options(plan, self.player.truth, self.network.dead)
        LivenessPhase(self.player, plan).play()

    def _play_faults(self, steps: int, *, loses_disk: bool) -> None:
        """Play a phase with faults. At its end, only dead brokers and spare nodes are down."""
        dice, mix = self.dice, self.mix
        self._arrivals.clear()
        self._late.clear()
        self._restart_all()
        # A run that relies on the health check may lose a disk only after a healthy result.
        self._ask(CheckHealth() if mix.trusts_health else None)
        loss_at = dice.randrange(steps // 2, steps) if loses_disk else None
        for count in range(steps):
            self._step += 1
            self._restart_due()
            # One number chooses between a fault, a tick, a request and a delivery, by their shares.
            draw = dice.random()
            if count == loss_at:
                self._lose(self._victims.lost_disk)
            elif draw < FAULT and mix.faults:
                self._fault(dice.choice(mix.faults))
                self._probe()
            elif draw < FAULT + mix.ticking:
                self._tick()
            elif draw < FAULT + mix.ticking + mix.focus.asking:
                self._ask()
            elif not self._deliver_next():
                # Nothing is about to arrive.
                (self._tick if dice.chance(mix.focus.coordinating) else self._ask)()
        self._restart_all()
        for nodes in (self.layout.coordinators, self.layout.frontends):
            if len(nodes) > 1 and dice.chance(STOP_SPARE_NODE):
                self._do(Stop(dice.choice(nodes)))

    def _restart_all(self) -> None:
        """Restart the nodes that are down, except the brokers that have died for good."""
        for node in sorted(self.network.stopped - self.network.dead):
            self._do(Restart(node))
        self._restarts.clear()

    def _do(self, action: Action) -> None:
        """Play an action, and draw when each message that it sends will arrive."""
        played, mix = self.player.do(action), self.mix
        if not played.sent:
            return
        sent = [envelope.id for envelope in played.sent]
        new_kinds = self._unsent.intersection(message_id.kind for message_id in sent)
        self._unsent -= new_kinds
        may_crash = bool(new_kinds) and "crash" in mix.faults
        if may_crash and played.node is not None and self.dice.chance(CRASH_AT_FIRST_OF_KIND):
            # The node has written its durable state, and crashes before its messages leave.
            for message_id in sent:
                self._do(Drop(message_id))
            self._crash([played.node])
            return
        for message_id, message in played.sent:
            if self._is_slow(message_id, message):
                self._schedule(message_id, LATE_IF_SLOW)
            elif message_id.kind in new_kinds:
                self._schedule(message_id, LATE_FIRST_OF_KIND)
            else:
                self._schedule(message_id, mix.delay)
        step = played.step
        if type(played.message) is Operate and step is not None and step.after is not step.before:
            # Other clients meet a command that is applied, and whose segments are not yet sealed.
            self._probe()

    def _is_slow(self, message_id: MessageId, message: Message) -> bool:
        """Whether a message is often late and repeated, for its kind or for its request."""
        if message_id.kind in self.mix.slow:
            return True
        return message_id.kind != "Request" and getattr(message, "request", None) in self._lingering

    def _schedule(self, message_id: MessageId, lateness: float) -> None:
        """Let a message arrive soon, or with the probability `lateness` up to much later."""
        dice = self.dice
        longest = SHORT_DELAY
        if dice.chance(lateness):
            longest = dice.choice(LATE_DELAYS)
            subject = _subject_of(message_id, self.network.in_flight[message_id])
            self._late.setdefault(subject, []).append(message_id)
        heapq.heappush(self._arrivals, (self._step + dice.random() * longest, message_id))

    def _follow_with_a_late_one(self, subject: object) -> None:
        """Often let a late message arrive right after a newer one on the same subject."""
        late = self._late.get(subject)
        if late and self.dice.chance(LATE_RIGHT_AFTER_NEWER):
            chosen = late.pop(self.dice.randrange(len(late)))
            # A time in the past puts it first. Its old entry stays in the heap, and is skipped.
            heapq.heappush(self._arrivals, (self._step - LONG_DELAY, chosen))

    def _deliver_next(self) -> bool:
        """Deliver, repeat or lose the next message. Return False if none is about to arrive."""
        dice, mix, held = self.dice, self.mix, self._held_until
        while self._arrivals and self._arrivals[0][0] < self._step + SHORT_DELAY:
            _, message_id = heapq.heappop(self._arrivals)
            message = self.network.in_flight.get(message_id)
            if message is None:
                continue  # It has arrived before its time.
            link = (message_id.sender, message_id.to)
            until = max(held.get(message_id.to, 0), held.get(link, 0))
            if until > self._step:
                # Its receiver is paused, or its link is cut. It arrives soon after that ends.
                due = until + SHORT_DELAY + SHORT_DELAY * dice.random()
                heapq.heappush(self._arrivals, (due, message_id))
                continue
            if self._late:
                self._follow_with_a_late_one(_subject_of(message_id, message))
            repetition = REPEATED_IF_SLOW if self._is_slow(message_id, message) else mix.repetition
            if dice.chance(mix.loss):
                self._do(Drop(message_id))
            elif dice.chance(repetition):
                self._do(Deliver(message_id, is_repeated=True))
                self._schedule(message_id, LATE_DUPLICATE)
            else:
                self._do(Deliver(message_id))
            return True
        return False

    def _probe(self) -> None:
        """After a fault or a command, a client often writes or reads at once."""
        if self.mix.focus is not HEALING and self.dice.chance(PROBE):
            reads = self.dice.chance(PROBE_READS_THE_END)
            self._ask(self.workload.read_of_the_end() if reads else None)

    def _ask(self, operation: Operation | None = None) -> None:
        """Let a client make a request. One whose last request has no reply may give that up."""
        for added in added_asks(self.player, self.workload):
            self._do(added)
        dice = self.dice
        index = dice.randrange(len(self._clients))
        request = self.player.next_request(self._clients[index])
        last = self.player.truth.calls.get(request._replace(number=request.number - 1))
        if last is not None and last.result is None and dice.chance(KEEP_WAITING):
            return
        if last is not None and last.result in (None, Unavailable()) and dice.chance(RECONNECT):
            self._clients[index] = f"p{next(self._client_numbers)}"
            request = RequestId(self._clients[index], 0)
        if dice.chance(self.mix.lingering):
            self._lingering.add(request)
        frontend = dice.choice(self.layout.frontends)
        self._do(Ask(request, frontend, operation or self.workload.draw(request)))

    def _tick(self) -> None:
        """Fire the timers of all coordinators, of all frontends, of all stores, or of one node."""
        dice, layout = self.dice, self.layout
        self._do(Elapse(dice.choice(TICK_MS)))
        nodes: tuple[Address, ...] = layout.coordinators
        if not dice.chance(self.mix.focus.coordinating):
            vnodes = sorted(layout.settings.tokens)
            store = dice.choice(layout.brokers)
            single = (dice.choice([*layout.frontends, *layout.coordinators, *vnodes, store]),)
            nodes = dice.choices((layout.frontends, layout.brokers, single), WEIGHTS_OF_TIMERS)[0]
        for node in nodes:
            if node not in self.network.stopped and self._held_until.get(node, 0) <= self._step:
                self._do(Fire(node, self._suspects()))

    def _suspects(self) -> frozenset[Broker]:
        """Draw the brokers that a failure detector suspects."""
        silent = (
            broker
            for broker in self.layout.brokers
            if broker in self.network.stopped
            or self._held_until.get(broker, 0) > self._step
            or self._suspected.get(broker, 0) > self._step
        )
        return frozenset(broker for broker in silent if self.dice.chance(SUSPECT_SILENT))

    def _restart_due(self) -> None:
        """Restart the crashed nodes whose downtime has ended."""
        for node, step in list(self._restarts.items()):
            if step <= self._step:
                del self._restarts[node]
                self._do(Restart(node))

    def _fault(self, kind: str) -> None:
        """Inject a fault of one of the kinds in `mixes.FAULTS`."""
        dice, nodes = self.dice, list(self.network.nodes)
        node = self._victims.broker() if dice.chance(FAULT_AIMED_AT_BROKER) else dice.choice(nodes)
        until = self._step + dice.randrange(SHORTEST_FAULT, LONG_DELAY)
        match kind:
            case "crash":
                self._crash(nodes if dice.chance(CRASH_OF_ALL) else [node])
            case "disk":
                self._lose(self._victims.lost_disk)
            case "damage":
                self._lose(self._victims.damage)
            case "death":
                self._lose(self._victims.death)
            case "pause":
                self._held_until[node] = until
            case "partition":
                links = [link for other in nodes for link in ((node, other), (other, node))]
                cut = [link for link in links if dice.chance(LINK_IN_PARTITION)]
                self._held_until.update((link, until) for link in cut)
            case "suspicion":
                self._suspected[self._victims.broker()] = until
            case "clock":
                jump = dice.randint(-LARGEST_CLOCK_JUMP_MS, LARGEST_CLOCK_JUMP_MS)
                self._do(SetClock(node, jump))
            case _:
                raise NotImplementedError(
                    f"add a case for the fault {kind!r} to `Drawer._fault` in random/drawing.py"
                )

    def _crash(self, nodes: list[Address]) -> None:
        """Stop these nodes, and draw when each of them restarts."""
        for node in nodes:
            if node not in self.network.stopped:
                self._do(Stop(node))
                self._restarts[node] = self._step + self.dice.choice(DOWNTIMES)

    def _lose(self, draw_loss: Callable[[Broker], Action | None]) -> None:
        """Draw a broker, and inject the loss that `draw_loss` returns if the run allows one."""
        broker = self._victims.broker()
        if (loss := draw_loss(broker)) is not None:
            self._restarts.pop(broker, None)  # the loss decides whether the broker runs again
            self._do(loss)
