"""The network of a swarm run, whose faults react to the messages that are sent.

Many bugs need a message that is outdated when it arrives, and a fault at a random time and place
seldom outdates one. So a run *watches* one or two kinds of messages. It holds such a message back
for a few *moves*, each of which is a request, a fault or some ticks. Meanwhile all other messages
arrive, and the faults aim at what the held message names. For example, while b2's `Fenced` is held,
b2 loses its disk, and a coordinator notices that. Only then does the frontend get the reply.

A hold may also end in a long loss, in which every message of its kind is lost for many rounds. That
outlasts a node that gives up after some retries.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TypeVar

from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.rounds import ROUND_MS
from malachi_model.extensions.target.model.random.mixes import Dice
from malachi_model.extensions.target.model.simulator.actions import (
    Action,
    DamageCopy,
    Deliver,
    Drop,
    Elapse,
    Envelope,
    Fire,
    LoseDisk,
    MessageId,
    Restart,
    SetClock,
    Stop,
)
from malachi_model.reference.target.values import Address
from malachi_model.spec.vocabulary import Broker, SegmentId

_CACHE_IGNORES = ("Dice",)  # its draws follow from the seed
Target = TypeVar("Target", bound=Address | SegmentId)

# Each value has its reason beside it, but the exact numbers are guesses. An entry that is listed
# twice in a tuple is chosen twice as often.
WATCHED_KINDS = (0, 1, 1, 2, 2, 2)  # without holds, a run builds the longest history
ROUTINE = frozenset(
    {
        *("Request", "Fetch", "View", "OpenSegment", "Probe", "Present", "Append", "Replicate"),
        *("Holds", "Stored", "ListTopics", "ListCopies", "Inventory", "CheckDisk"),
    }
)
"""The messages of produces and ticks, which every run sends."""
ROUTINE_WEIGHT = 0.25  # every run can watch these, but only a few can watch each of the others
HOLD = 0.7  # of the watched messages; the others let the run get ahead
HOLD_MOVES = (0, 0, 1, 2, 3, 5, 9)  # after this one; in a long hold, a passing state is over again
FAULT_MOVES = (1, 2, 3, 4, 6)
AIMED = 0.85  # otherwise a fault hits any node or copy
LONG_LOSS = 0.1  # of the holds; it is rare, because it costs many steps
LONG_LOSS_ROUNDS = (4, 10, 20)  # beyond each default patience, the timeout, and twice the timeout
SINGLE_LOSS = 0.1  # of the other holds
RETRY_BEFORE_RELEASE = 0.7  # both ends tick, so that a retry meets the original
SKEWS_MS = (0, 30, -30, 200, -200, 9_999, -9_999)  # below, near and beyond the limits of age
OVERTAKING = (0, 0.2, 1)  # in a run, the share of deliveries that take any message, not the oldest
LONGEST_EXCHANGE = 300  # in messages; nodes may keep talking until a held message arrives


@dataclass(slots=True)
class Hold:
    """Messages of one kind that are held back."""

    ids: list[MessageId]
    targets: set[Address | SegmentId]
    """The sender and the receiver of the first message, and the nodes and segments in it."""
    until: int
    """The move after which the hold ends."""
    alike_in: tuple[str, ...]
    """A later message is held too if its id agrees with the first one's in these fields."""

    def covers(self, later: MessageId) -> bool:
        """Whether a later message of this kind has to wait too."""
        return all(getattr(later, name) == getattr(self.ids[0], name) for name in self.alike_in)


EXTENTS = ((), ("sender", "to"), ("sender", "to", "number"))
"""A hold takes all messages of its kind, those on one link, or a single one."""


class ReactiveFaults:
    """Delivers, holds back and loses the messages of one run, and injects its faults."""

    def __init__(self, dice: Dice, player: Player) -> None:
        self.dice = dice
        self.player = player
        self.network = player.network
        self.holds: dict[str, Hold] = {}
        """The kinds of all messages that were held back so far."""
        self._watches = dice.one_of(WATCHED_KINDS)
        self._overtaking = dice.one_of(OVERTAKING)
        self._ranks: dict[str, float] = {}
        """A random rank for each kind of message that was sent. The highest ones are watched."""
        self._watched: list[str] = []
        self._ready: list[MessageId] = []
        self._for_paused_nodes: list[MessageId] = []
        self._lasting: dict[tuple[str, Address], int] = {}
        """For each condition of a node, such as "deaf", the move after which it ends."""
        self._move = 0
        """The number of the current move. Nothing is held in move 0, the opening of a run."""

    # Messages and timers.

    def do(self, action: Action) -> None:
        """Play an action if it is possible, and queue or hold the messages that it sends."""
        if not self.network.is_possible(action):
            return
        for sent in self.player.do(action).sent:
            hold = self._hold_for(sent)
            (self._ready if hold is None else hold.ids).append(sent.id)

    def flow(self, most: int = LONGEST_EXCHANGE) -> None:
        """Deliver the messages that are not held, and their replies, but no more than `most`."""
        dice, ready, lasting = self.dice, self._ready, self._lasting
        for _ in range(most):
            if not ready:
                return
            sent = ready.pop(dice.one_of(range(len(ready))) if dice.chance(self._overtaking) else 0)
            if ("paused", sent.to) in lasting:
                self._for_paused_nodes.append(sent)
            elif ("deaf", sent.to) in lasting or ("mute", sent.sender) in lasting:
                self.do(Drop(sent))
            else:
                self.do(Deliver(sent))

    def fire(self, nodes: Sequence[Address]) -> None:
        """Play a round of some nodes. They suspect each broker that has a lasting fault."""
        silent = self.network.stopped.union(node for _, node in self._lasting)
        suspects = frozenset(self.network.layout.brokers) & silent
        self.do(Elapse(ROUND_MS))
        for node in self.dice.sample(nodes, len(nodes)):
            if ("paused", node) not in self._lasting:
                self.do(Fire(node, suspects))
        self.flow()

    @contextmanager
    def stalled(self) -> Iterator[None]:
        """Set the messages that are under way aside. Afterwards they go on, in any order."""
        waiting, self._ready = self._ready, []
        yield
        self._ready += self.dice.sample(waiting, len(waiting))

    def _hold_for(self, sent: Envelope) -> Hold | None:
        """Return the hold that takes a new message, which may begin with it, or else None."""
        dice, kind = self.dice, sent.id.kind
        if sent.id.to not in self.network.nodes:
            return None  # A client takes no step, so a late reply changes nothing.
        if kind not in self._ranks:
            # Weighted reservoir sampling, so that a run watches only kinds that it really sends.
            weight = ROUTINE_WEIGHT if kind in ROUTINE else 1
            self._ranks[kind] = dice.random() ** (1 / weight)
            by_rank = sorted(self._ranks, key=self._ranks.__getitem__, reverse=True)
            self._watched = by_rank[: self._watches]
        if kind in self.holds:
            return self.holds[kind] if self.holds[kind].covers(sent.id) else None
        if kind in self._watched and self._move > 0 and dice.chance(HOLD):
            until = self._move + dice.one_of(HOLD_MOVES)
            self.holds[kind] = Hold([], self._named_in(sent), until, dice.one_of(EXTENTS))
        return self.holds.get(kind)

    def _named_in(self, sent: Envelope) -> set[Address | SegmentId]:
        """Return the nodes and segments in a message or its id, whatever fields it has."""
        text = repr(sent)
        known: list[Address | SegmentId] = [*self.network.nodes]
        known += [segment.id for segment in self.player.truth.listed()]
        return {name for name in known if repr(name) in text}

    # The end of holds and faults.

    def end_move(self) -> None:
        """End the faults and the holds whose time is up."""
        self._end(self._move)
        self._move += 1

    def end_all(self) -> None:
        """End all holds, and all faults but deaths and wrong clocks. Hold nothing from now on."""
        self._watches, self._watched = 0, []
        self._end(float("inf"))
        self.flow()

    def _end(self, move: float) -> None:
        for (condition, node), until in list(self._lasting.items()):
            if until <= move:
                del self._lasting[condition, node]
                if condition == "stopped":
                    self.do(Restart(node))
        self._ready += self._for_paused_nodes
        self._for_paused_nodes = []
        for kind, hold in list(self.holds.items()):
            if hold.until <= move:
                self._release(kind)

    def _release(self, kind: str) -> None:
        """End a hold. Its messages arrive, or are lost, perhaps with all their retries."""
        dice, hold = self.dice, self.holds[kind]
        ends = hold.ids[0].sender, hold.ids[0].to
        is_long_loss = dice.chance(LONG_LOSS)
        if is_long_loss:
            hold.alike_in = ()
            nodes = dice.one_of((tuple(self.network.nodes), self.network.layout.coordinators, ends))
            for _ in range(dice.one_of(LONG_LOSS_ROUNDS)):
                self.fire(nodes)
        elif dice.chance(RETRY_BEFORE_RELEASE):
            self.fire(ends)
        del self.holds[kind]
        if is_long_loss or dice.chance(SINGLE_LOSS):
            for sent in hold.ids:
                self.do(Drop(sent))
        else:
            self._ready += hold.ids
        self.flow()

    # Faults.

    def target(self, among: Iterable[Target]) -> Target:
        """Draw one of some nodes or segments, mostly one that a held message names."""
        options, holds = list(among), self.holds.values()
        aimed = [option for option in options if any(option in hold.targets for hold in holds)]
        return self.dice.one_of(aimed if aimed and self.dice.chance(AIMED) else options)

    def inject(self, kind: str) -> None:  # noqa: C901 - one case for each kind
        """Inject a fault of one of the table's kinds. Some last for a few moves."""
        dice, node = self.dice, self.target(self.network.nodes)
        until = self._move + dice.one_of(FAULT_MOVES)
        match kind:
            case "disk" | "death":
                self._lose_a_disk(is_final=kind == "death")
            case "damage":
                self._damage_a_copy(self.target(self.network.layout.brokers))
            case "crash":
                self.do(Restart(node))
            case "outage":
                self.do(Stop(node))
                self._lasting["stopped", node] = until
            case "pause":
                self._lasting["paused", node] = until
            case "partition":
                for condition in dice.one_of((["deaf"], ["mute"], ["deaf", "mute"])):
                    self._lasting[condition, node] = until
            case "suspicion":
                self._lasting["suspected", self.target(self.network.layout.brokers)] = until
            case "clock":
                for skewed in dice.one_of(([node], list(self.network.nodes))):
                    self.do(SetClock(skewed, dice.one_of(SKEWS_MS)))
            case "duplicate":
                self._repeat_old_messages()
            case _:
                raise ValueError(f"swarm runs cannot inject the fault {kind!r}")

    def _lose_a_disk(self, *, is_final: bool) -> None:
        """Destroy any disk whose loss the guarantees permit, and if `is_final`, its broker too."""
        losses = self.player.losses
        alive = [name for name in self.network.layout.brokers if name not in self.network.dead]
        permitted = [broker for broker in alive if losses.allows(broker)]
        if is_final:
            # Without a majority for new segments, the rest of the run would test nothing.
            serving = self.player.truth.in_service().intersection(alive)
            permitted = [name for name in permitted if len(serving - {name}) >= losses.majority]
        if permitted:
            broker = self.target(permitted)
            self.do(Stop(broker, is_final=True) if is_final else LoseDisk(broker))

    def _damage_a_copy(self, broker: Broker) -> None:
        """Destroy one of a broker's copies, if the guarantees permit that."""
        copies = self.network.store_of(broker).copies
        needed = self.player.losses.forfeited_without({broker})
        if permitted := [segment_id for segment_id in sorted(copies) if segment_id not in needed]:
            self.do(DamageCopy(broker, self.target(permitted)))

    def _repeat_old_messages(self) -> None:
        """Deliver two earlier messages of one kind again, often of a watched kind."""
        dice, kinds = self.dice, list(self._ranks)
        if not kinds:
            return
        kind = dice.one_of(dice.one_of((self._watched or kinds, kinds)))
        earlier = [sent for sent in self.network.sent if sent.kind == kind]
        for _ in range(2):
            self.do(Deliver(dice.one_of(earlier), is_old=True))
