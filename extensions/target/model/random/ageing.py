"""Gives a cluster a past, from which a swarm run then begins.

In a new cluster, every disk has the id 0, every broker is in the settings, and every log is whole.
Code that relies on any of that passes most runs, because their faults leave little time to change
it. So an *aged* run first goes through a cluster's ordinary life, in a random order and with no
message lost. These are steps of the run like any other: they are checked, saved and shrunk.
"""

from collections.abc import Sequence
from itertools import combinations

from malachi_model.extensions.target.model.invariants.liveness_invariants import is_healed
from malachi_model.extensions.target.model.playing.player import Player
from malachi_model.extensions.target.model.playing.workload import Workload
from malachi_model.extensions.target.model.random.mixes import Dice
from malachi_model.extensions.target.model.random.reactive_faults import ReactiveFaults
from malachi_model.extensions.target.model.random.swarm_table import CLEAN_UP
from malachi_model.extensions.target.model.simulator.actions import Ask, Stop
from malachi_model.reference.keyspace import are_buddies
from malachi_model.reference.target.messages import Operation, RetireBroker, Roll
from malachi_model.spec.commands import BindTopicPolicy, MergeRanges, SplitRange
from malachi_model.spec.vocabulary import RangeId

_CACHE_IGNORES = ("Dice",)  # its draws follow from the seed

CLIENT = "q0"
# Each value has its reason beside it, but the exact numbers are guesses.
RESHAPES = (2, 3, 3, 4)  # three give a range an ancestor that has none of its keys
MERGE = 0.7  # otherwise a second split, so that ranges differ in depth
SWITCH_OFF = 0.5  # a retired broker that still runs is a source for healing
MOST_HEALING_TICKS = 6  # enough to seal and move a segment; the run inherits what is left


class Ageing:
    """Plays the past of a cluster whose layout `draw_swarm` has drawn for that."""

    def __init__(self, dice: Dice, player: Player) -> None:
        self.dice, self.player, self.truth = dice, player, player.truth
        self.layout = player.network.layout
        self.name = self.layout.topics[0].name
        self.workload = Workload(dice, self.truth, [self.name], kinds=())
        self.faults = ReactiveFaults(dice, player)  # It holds no message before its first move.

    def play(self) -> None:
        """Play the past. Raises ViolationError."""
        events = [self._replace_a_broker, self._replace_a_disk, self._expire]
        events += [self._reshape] * self.dice.one_of(RESHAPES)
        self._write()
        for event in self.dice.sample(events, len(events)):
            event()

    def _replace_a_broker(self) -> None:
        leaving = self.dice.one_of(sorted(self.truth.in_service()))
        self._ask(self.workload.joining(self.layout.newcomers[0].broker))
        self._ask(RetireBroker(leaving))
        self._heal()
        is_spare = leaving in self.truth.retired and self.player.losses.allows(leaving)
        if is_spare and self.dice.chance(SWITCH_OFF):
            self.faults.do(Stop(leaving, is_final=True))

    def _replace_a_disk(self) -> None:
        self.faults.inject("disk")
        self._heal()

    def _reshape(self) -> None:
        ranges, active = self.truth.topic(self.name).metadata.ranges, self._active_ranges()
        pairs = [(a, b) for a, b in combinations(active, 2) if are_buddies(ranges[a], ranges[b])]
        if pairs and self.dice.chance(MERGE):
            self._ask(MergeRanges(*self.dice.one_of(pairs)))
        elif active:
            self._ask(SplitRange(self.dice.one_of(active)))
        self._write()

    def _expire(self) -> None:
        """Limit the size for a while, so that the larger ranges lose their oldest segments."""
        self._write()
        for range_id in self._active_ranges():
            self._ask(Roll(range_id))
        self._ask(BindTopicPolicy(self.name, CLEAN_UP))
        for _ in range(2):  # A coordinator acts on what it has asked for at its last tick.
            self.faults.fire(self.layout.coordinators[:1])
        self._ask(BindTopicPolicy(self.name, None))

    def _heal(self) -> None:
        for _ in range(MOST_HEALING_TICKS):
            self.faults.fire(self.layout.coordinators[:1])
            if is_healed(self.truth, self.truth.in_service()):
                return

    def _active_ranges(self) -> Sequence[RangeId]:
        topic = self.truth.topic(self.name)
        return sorted(filter(topic.is_active, topic.logs))

    def _write(self) -> None:
        self._ask(self.workload.of_kind("keys", self.player.next_request(CLIENT), self.name))

    def _ask(self, operation: Operation) -> None:
        frontend = self.dice.one_of(self.layout.frontends)
        self.faults.do(Ask(self.player.next_request(CLIENT), frontend, operation))
        self.faults.flow()
