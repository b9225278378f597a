"""Lets another version of the rules choose the same brokers as a run has.

A script names brokers, as in "b2 stops", but the rules choose where a segment lives. If an edit
heals to b5 where the recorded rules take b4, only the edited run may meet a late order to delete a
copy at b5. That is a known bug, and the recorded rules show it too once they take b5.

They only follow a choice that is open to them. So a dead spare is still the edit's fault.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from malachi_model.checker.model.malachi.random.player import ChosenBrokers, Player
from malachi_model.reference import placing
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.vocabulary import Broker, SegmentId


@dataclass(frozen=True, eq=False)
class FreeChoices:
    """The brokers that the rules have preferred in one run."""

    rankings: Mapping[SegmentId, tuple[Broker, ...]]
    """For the placement of each segment, all brokers with the best one first."""
    chosen: ChosenBrokers

    def impose_on(self, player: Player) -> None:
        """Make a player that has not begun prefer the same brokers."""
        own = player.setup.options.rank_fun

        def rank(segment_id: SegmentId, broker: Broker) -> int:
            if (ranking := self.rankings.get(segment_id)) is None:
                return own(segment_id, broker)
            return -ranking.index(broker) if broker in ranking else -len(ranking)

        player.preferred = self.chosen
        player.setup = replace(player.setup, options=replace(player.setup.options, rank_fun=rank))
        player.variables[:] = [
            replace(it, options=replace(it.options, rank_fun=rank))
            if isinstance(it, Frontend)
            else it
            for it in player.variables
        ]


def choices_in(player: Player) -> FreeChoices:
    """Return the choices of a finished run."""
    options = player.setup.options
    segments = {segment_id for step in player.footprints for segment_id in step.segments}
    rankings = {it: placing.ranking(it, options.brokers, options.rank_fun) for it in segments}
    return FreeChoices(rankings, player.chosen)
