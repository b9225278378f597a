"""Draws which broker or copy a fault of a random run hits.

A run that destroys most copies of a segment tests little, because nothing is guaranteed for that
segment afterwards. So most runs allow only the losses that the protocol has to survive. For
example, while b1's copy of a segment on b1, b2 and b3 is being rebuilt, b2 keeps its disk.
"""

from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.random.mixes import Dice, Mix
from malachi_model.extensions.target.model.simulator.actions import DamageCopy, LoseDisk, Stop
from malachi_model.spec.vocabulary import Broker, SegmentId

# Each probability has its reason beside it, but the exact values are guesses.
NEW_VICTIM = 0.7  # otherwise the last broker is hit again, perhaps while it is still recovering
ANY_BROKER = 0.2  # otherwise a replica of some segment, since only replicas have records to lose
NEWEST_SEGMENT = 0.6  # the last listed segment is often the active one, where the races are
NEWEST_COPY = 0.5  # likewise; damage to an older copy tests healing


class Victims:
    """Draws brokers, and the losses that they may have now."""

    def __init__(self, dice: Dice, player: Player, mix: Mix) -> None:
        self.dice = dice
        self.player = player
        self.network = player.network
        self.mix = mix
        self._last: Broker | None = None

    def broker(self) -> Broker:
        """Draw a broker. Faults often hit the same one again."""
        if self._last is None or self.dice.chance(NEW_VICTIM):
            self._last = self._new_broker()
        return self._last

    def _new_broker(self) -> Broker:
        """Draw a broker, mostly from the replicas of a recent segment, above all its primary."""
        segments = list(self.player.truth.listed())
        if not segments or self.dice.chance(ANY_BROKER):
            return self.dice.choice(self.network.layout.brokers)
        segment = segments[-1] if self.dice.chance(NEWEST_SEGMENT) else self.dice.choice(segments)
        return self.dice.choice((segment.primary, *segment.replicas)).broker

    def lost_disk(self, broker: Broker) -> LoseDisk | None:
        """Return the loss of a broker's disk, if the run may have it."""
        is_possible = broker not in self.network.dead and self._may_lose(broker)
        return LoseDisk(broker) if is_possible else None

    def death(self, broker: Broker) -> Stop | None:
        """Return the death of a broker, if the run may have it."""
        is_possible = broker not in self.network.stopped and self._may_lose(broker)
        return Stop(broker, is_final=True) if is_possible else None

    def damage(self, broker: Broker) -> DamageCopy | None:
        """Draw a copy of a broker, and return its damage if the run may have it."""
        copies = sorted(self.network.store_of(broker).copies)
        if not copies or broker in self.network.stopped:
            return None
        segment_id = copies[-1] if self.dice.chance(NEWEST_COPY) else self.dice.choice(copies)
        return DamageCopy(broker, segment_id) if self._may_lose(broker, segment_id) else None

    def _may_lose(self, broker: Broker, segment_id: SegmentId | None = None) -> bool:
        """Whether this run lets a broker lose its disk now, or only its copy of `segment_id`."""
        if self.mix.is_reckless:
            return True
        layout, losses = self.network.layout, self.player.losses
        if layout.settings.replicas <= losses.majority:
            return False  # With one or two replicas, a majority needs them all.
        if self.mix.trusts_health:
            # Like an operator, such a run relies on the health check alone.
            return self.player.races.is_health_confirmed()
        others = set(layout.brokers) - self.network.dead - {broker}
        return len(others) >= losses.majority and losses.allows(broker, segment_id)
