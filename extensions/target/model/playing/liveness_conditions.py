"""Decides whether liveness is required of a cluster whose faults have ended.

Enough nodes have to run, and no segment may have lost most of its copies. For example, if b1 and b2
both lose their disks while a segment is on b1, b2 and b3, nothing can bring that segment back.

The decision rests on the faults alone, which `Losses` has weighed as they happened. It must not
rest on how the cluster looks now: a protocol that had thrown its copies away would then be excused.
"""

from malachi_model.extensions.target.model.invariants.losses import Stake
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.spec.vocabulary import Broker


class Conditions:
    """The conditions for liveness, in a run whose last fault has just happened."""

    def __init__(self, player: Player) -> None:
        self.network = player.network
        self.truth = player.truth
        self.losses = player.losses
        layout, stopped = self.network.layout, self.network.stopped
        self.live = frozenset(layout.brokers) - stopped
        self.dead = frozenset(layout.brokers) & stopped
        """A broker that is still stopped counts as one that dies now."""
        self.frontends = [name for name in layout.frontends if name not in stopped]
        self._at_stake = self.losses.forfeited_without(self.dead)
        """The segments, open or only proposed, that the dead brokers leave without a majority."""

    def are_met(self) -> bool:
        """Whether liveness is required now."""
        return self._is_control_plane_up() and self._are_brokers_enough(self._at_stake, self.dead)

    def would_be_met_without(self, broker: Broker) -> bool:
        """Whether enough brokers and copies would be left if one more broker died now."""
        down = self.dead | {broker}
        return self._are_brokers_enough(self.losses.forfeited_without(down), down)

    def can_open_segments(self, down: frozenset[Broker]) -> bool:
        """Whether the brokers in service that are not down can be a majority of a new segment."""
        return len((self.live - down) & self.truth.in_service()) >= self.losses.majority

    def _are_brokers_enough(self, at_stake: set[Stake], down: frozenset[Broker]) -> bool:
        """Whether segments can open, and each one that had lost its majority is gone or healed.

        `at_stake` is what loses its majority only through the brokers that are `down`. An early
        revision of the protocol needs a majority for every segment, whatever has taken it away.
        """
        losses, truth = self.losses, self.truth
        forfeited = losses.forfeited | losses.segments_among(at_stake)
        return self.can_open_segments(down) and all(
            losses.has_majority(segment, down)
            for segment in truth.listed()
            if segment.id in forfeited or not truth.terms.survives_listing_lost_disks
        )

    def _is_control_plane_up(self) -> bool:
        """Whether a frontend, a coordinator and all vnodes run. The `tokens` name the vnodes."""
        layout, stopped = self.network.layout, self.network.stopped
        has_coordinator = any(name not in stopped for name in layout.coordinators)
        has_all_vnodes = stopped.isdisjoint(layout.settings.tokens)
        return bool(self.frontends) and has_coordinator and has_all_vnodes
