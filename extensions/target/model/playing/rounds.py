"""The timers and the network during the liveness phase.

The protocol has no notion of seconds, so its deadlines are counted in *rounds*. In a round, the
timer of every running node fires, and then all messages arrive, including the replies that they
cause. The order is random, so a design cannot pass by relying on one order.

Some checks need another network. One broker can be slow, so that its copies fall behind. Or each
message takes a fixed share of a round, so that a request which is passed over runs out of time.

A fresh draw for each message is fair in the long run, so it hides a design that gets stuck only if
the same reply always comes first. With `varies_order`, each link gets a random speed for the whole
phase. Messages then travel in hops, and within a hop, those on faster links arrive first.

The `Player` carries out each action, and checks the safety invariants. `Conditions` knows which
brokers are `live` or `dead`, and whether the faults so far still leave liveness required.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING

from malachi_model.extensions.target.model.invariants.liveness_invariants import (
    every_valid_request_succeeds,
)
from malachi_model.extensions.target.model.invariants.truth import Violation
from malachi_model.extensions.target.model.playing.liveness_conditions import Conditions
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.simulator.actions import (
    Deliver,
    Drop,
    Elapse,
    Fire,
    MessageId,
    segment_id_in,
)
from malachi_model.reference.target.values import Address, RequestId
from malachi_model.spec.vocabulary import Broker, SegmentId

if TYPE_CHECKING:
    from random import Random  # the cache of verdicts could not follow it

ROUND_MS = 10
"""How far the clocks advance in a round."""
LEAST_CAPACITY = 4
"""Consumers make progress if each link carries so many messages in a tick."""
HOPS = 20
"""If all messages take the same time, so many can follow one another between two ticks."""
MOST_MESSAGES = 20_000
"""A round with more messages is taken for one that never ends."""
MESSAGES_PER_SEGMENT = 100
"""A large cluster may send so many instead, since one round can heal or read all its segments."""
STORM = 1_000
"""A round seldom has so many messages, unless they multiply."""

Link = tuple[Address, Address]
"""A sender and a receiver."""


@dataclass(slots=True)
class PlannedLoss:
    """One message about a segment will be lost, whatever its kind."""

    segment_id: SegmentId
    after: int
    """How many messages about that segment arrive first."""


class Rounds:
    """Fires the timers and delivers the messages of a cluster whose faults have ended."""

    def __init__(
        self, player: Player, dice: Random, conditions: Conditions, *, varies_order: bool = False
    ) -> None:
        self.player = player
        self.network = player.network
        self.dice = dice
        self.conditions = conditions
        self.cut: set[Link] = set()
        """The links that lose every message."""
        self.planned_loss: PlannedLoss | None = None
        """It is None again once the message is lost."""
        self.false_suspects: dict[Address, frozenset[Broker]] = {}
        """The live brokers that a node suspects."""
        self.slow_senders: tuple[Address, ...] = ()
        """With `varies_order`, their messages are the last of each hop, in this order."""
        self._varies_order = varies_order
        self._delays: dict[Link, float] = {}

    def fire(self, nodes: Iterable[Address]) -> None:
        """Begin a round: advance the clocks, and fire the timers of those nodes that run."""
        self.player.do(Elapse(ROUND_MS))
        self.fire_timers(nodes)

    def fire_timers(self, nodes: Iterable[Address]) -> None:
        """Fire the timers of those nodes that run, with the suspects of a perfect detector."""
        # An operator may have added a broker that does not exist.
        suspects = self.conditions.dead | (self.player.truth.members() - self.conditions.live)
        for node in nodes:
            if node not in self.network.stopped:
                self.player.do(Fire(node, suspects.union(self.false_suspects.get(node, ()))))

    def deliver(self, count: int | None = None) -> None:
        """Let `count` messages arrive in a random order, or by default all until none is left.

        Without a count, it is a violation of liveness if the messages never end.
        """
        in_flight, arrivals = self.network.in_flight, self._arrivals()
        most = max(MOST_MESSAGES, MESSAGES_PER_SEGMENT * len(self.player.truth.written))
        for number in range(1, 1 + (most if count is None else count)):
            if number % STORM == 0:
                self._calm_a_storm()
            if not in_flight:
                return
            self._deliver_or_lose(next(arrivals))
        if count is None:
            harm = f"the nodes are still talking after {most:,} messages"
            self.player.fail(Violation(every_valid_request_succeeds.__name__, harm))

    def _arrivals(self) -> Iterator[MessageId]:
        """Yield the message that arrives next, for as long as any is in flight."""
        in_flight = self.network.in_flight
        while in_flight:
            if self._varies_order:
                yield from (message_id for message_id in self._hop() if message_id in in_flight)
            else:
                yield [*in_flight][int(self.dice.random() * len(in_flight))]

    def _hop(self) -> list[MessageId]:
        """Return the messages that are in flight now, in the order in which they will arrive."""
        in_flight = self.network.in_flight
        return sorted(in_flight, key=self._delay_of) if self._varies_order else list(in_flight)

    def _delay_of(self, message_id: MessageId) -> float:
        if message_id.sender in self.slow_senders:
            return 1 + self.slow_senders.index(message_id.sender)  # A drawn delay is below 1.
        return self._delays.setdefault((message_id.sender, message_id.to), self.dice.random())

    def _deliver_or_lose(self, message_id: MessageId) -> None:
        """Deliver a message, unless its link is cut or the planned loss falls on it."""
        is_lost = (message_id.sender, message_id.to) in self.cut
        loss = self.planned_loss
        if loss and segment_id_in(self.network.in_flight[message_id]) == loss.segment_id:
            if loss.after == 0:
                is_lost = True
                self.planned_loss = None
            loss.after -= 1
        self.player.do(Drop(message_id) if is_lost else Deliver(message_id))

    def _calm_a_storm(self) -> None:
        """Of each group of equal messages in flight, lose all but one.

        Messages that multiply would otherwise crowd out the message that ends their exchange. If
        liveness is not required, the nodes may talk for ever, so all their messages are lost.
        """
        is_required = self.conditions.are_met()
        seen = set()
        for message_id, message in list(self.network.in_flight.items()):
            content = (message_id.sender, message_id.to, message)
            if content in seen or not is_required:
                self.player.do(Drop(message_id))
            seen.add(content)

    def deliver_within_capacity(self) -> None:
        """Let each link carry its oldest messages, as many as it can in one tick."""
        carried: Counter[Link] = Counter()
        while True:
            in_flight = self.network.in_flight
            free = (each for each in in_flight if carried[each.sender, each.to] < LEAST_CAPACITY)
            if (chosen := next(free, None)) is None:
                return
            carried[chosen.sender, chosen.to] += 1
            self.player.do(Deliver(chosen))

    def deliver_past(self, slow: Broker, until: RequestId | None = None) -> None:
        """Deliver messages until a request has its reply, or until none is left.

        The slow broker gets a message only when there is none for anybody else, so it takes part
        in a request only if the request cannot do without it. It gets its newest message first.
        A fence thus overtakes the records that it follows, and leaves a short copy.
        """
        in_flight, calls = self.network.in_flight, self.player.truth.calls
        for _ in range(STORM):
            if not in_flight or (until is not None and calls[until].result is not None):
                return
            newest = next(reversed(in_flight))
            self._deliver_or_lose(next((each for each in in_flight if each.to != slow), newest))
        self.deliver()  # it deals with nodes that keep talking

    def deliver_one_hop(self) -> None:
        """Deliver the messages that are in flight now, in order, but none of their replies."""
        if len(self.network.in_flight) >= STORM:
            self._calm_a_storm()
        for message_id in self._hop():
            self._deliver_or_lose(message_id)

    def deliver_in_order(self) -> None:
        """Deliver all messages hop by hop, as links of about the same speed do."""
        for _ in range(HOPS):
            self.deliver_one_hop()
        self.deliver()  # What is left after so many hops arrives in a random order.
