"""Spends a fixed number of random runs on the states in which an edit of the rules matters.

An edit often does harm only in a rare state, which ordinary random runs miss. The method here is
that of a directed greybox fuzzer, whose corpus holds states of earlier runs:

1. A `Watcher` plays a run, a `Trial`. It reports each `Place`: a state in which edited code ran, or
   gave another result than the *recorded* code, which is the last accepted version.
2. A later trial replays the run up to such a place, and takes a `Turn`: it draws the remaining
   steps from another seed. Its own places are kept too.

For example, suppose that an edited branch runs at step 80 of seed 5. Later trials replay those 80
steps, and then try a lost disk, a late message or another request. Each kind of place gets the same
share of the trials, so a rare kind is tried as often as a common one. A known bug ends a run before
the edit can do harm, so a place gets fewer trials if the runs through it have ended that way.

An *arranged* trial plays the script of a seeded defect, which reaches a known race.

The trials of a round follow from the first seed and the earlier rounds alone, so the result does
not depend on time or on the number of workers.
"""

from collections import Counter
from collections.abc import Hashable, Sequence
from dataclasses import dataclass, field
from itertools import count
from random import Random
from typing import Any, NamedTuple, Protocol

from malachi_model.checker.search.report import collector_paused
from malachi_model.checker.search.swarm import Affinities, Preferences
from malachi_model.checker.support.processes import REQUEST, map_in_workers
from malachi_model.checker.versions.evidence import Evidence, gathering

# The shares below balance finding new places against trying the known ones further. The exact
# numbers are guesses. `python -m bench.detection.edits` helps to judge a change.
ROUND = 50
"""How many trials are chosen at once: enough to keep the workers busy, and few enough that a new
place is soon used."""
FRESH = 0.3
"""The usual share of the runs that begin with a new seed, once there is a place to go back to."""
ARRANGED = 0.3
"""The share of the runs that are arranged ones, until each of them has been played."""
WITHOUT_DIFFERENCE = 0.15
"""The share of the others that go back to where edited code has given its recorded result."""
MOST_TURNS = 4
"""The most turns of one trial. Each makes the beginning that has to be replayed longer."""
AFTER_A_TURN = 200
"""About how many steps a run takes after its last turn. Those before it are played again."""
KEPT = 4
"""How many places are kept of one kind in one context. Several bring several clusters."""
REMEMBERED = 30
"""How many of the trials that pass a probe are kept for `trials_in_the_edit`."""


class Turn(NamedTuple):
    """After `at` steps of a run, take the steps of `lead`, and draw the rest from another seed."""

    at: int
    seed: int
    lead: tuple[Any, ...] = ()
    preferences: Preferences = ()
    """The kinds that the rest prefers, if it is drawn as a swarm."""
    aim: frozenset[object] = frozenset()
    """The `read` of its place, which the faults of the rest prefer."""


class Trial(NamedTuple):
    """A run to play: the random run of a seed, which switches to another seed at each turn."""

    seed: int
    turns: tuple[Turn, ...] = ()
    history: Any = None
    """The `history` of the run that the last turn leaves."""
    arranged: int | None = None
    """The number of the arranged run that takes the place of the seed's."""
    preferences: Preferences = ()
    """The kinds and settings that the seed's run prefers, if it is a swarm run."""

    @property
    def seeds(self) -> tuple[int, ...]:
        """The seeds of its parts, which tell it from every other trial."""
        return self.seed, *(turn.seed for turn in self.turns)


class Place(NamedTuple):
    """A state worth returning to: the one after `at` steps of a run and the steps of `lead`."""

    kind: Hashable
    """What the edit does there."""
    context: Hashable
    """What tells the state from others of its kind."""
    at: int
    lead: tuple[Any, ...] = ()
    differs: bool = True
    """False if edited code runs there, and gives its recorded result."""
    read: frozenset[object] = frozenset()
    """What the edited code has read there, if the watcher needs that to be kept."""


class Difference(NamedTuple):
    """A step, and what it does on the recorded rules and on the edited ones."""

    step: str
    before: Sequence[str]
    after: Sequence[str]


class Observation(NamedTuple):
    """What a watcher has seen in a run, after its last turn."""

    is_broken: bool
    taken: set[str]
    """The probes that the run has passed."""
    places: Sequence[Place] = ()
    difference: Difference | None = None
    history: Any = None
    """Whatever saves the watcher from drawing this run again, when a later one leaves it."""
    false_guarantee: str | None = None
    """How a message has broken a guarantee on which the proof relies."""
    features: tuple[str, ...] = ()
    """The kinds and varied settings of a run without a turn, from which `Affinities` learns."""
    ends_in_known_bug: bool = False
    effect: str = ""
    """What clients notice of the edit, if the watcher has compared their answers."""
    steps: int = 0
    """The length of such a run."""


class Watcher(Protocol):
    """Plays the runs of one protocol, and compares them with the recorded rules."""

    arranged_runs: int
    """How many runs it has that are arranged to reach a race."""
    fresh_share: float
    """The share of its runs that begin with a new seed, once there is a place to go back to."""

    def watch(self, trial: Trial) -> Observation:
        """Play a run on the edited rules. Raises ModelError if a rule misbehaves."""

    def repeat(self, trial: Trial) -> None:
        """Run the steps of a trial on the edit's copy of the current rules, and report nothing."""

    def shrink_trial(self, trial: Trial) -> object:
        """Return a short form of a failing run, as the protocol's sampler does for a seed."""


class _Endings:
    """Counts how each run, and the trials that went on from it, have ended."""

    def __init__(self) -> None:
        self._all: Counter[tuple[int, ...]] = Counter()
        self._known: Counter[tuple[int, ...]] = Counter()

    def note(self, trial: Trial, *, is_known_bug: bool) -> None:
        """Count the end of a trial for its own places, and for those of the run that it left."""
        for run in (trial.seeds, trial.seeds[:-1]):
            self._all[run] += 1
            self._known[run] += is_known_bug

    def prospect(self, trial: Trial) -> float:
        """Return the weight of a run's places: 1, or less after known bugs.

        It is never 0, because some edits matter only in a state to which a known bug leads.
        """
        run = trial.seeds
        return (1 - self._known[run] / (1 + self._all[run])) ** 2


class _Places:
    """A corpus of places, each with the trial that reaches it, grouped by kind and context."""

    def __init__(self, dice: Random, endings: _Endings) -> None:
        self._dice, self._endings = dice, endings
        self.kinds: dict[Hashable, dict[Hashable, list[tuple[Trial, Place]]]] = {}
        self._tries: Counter[Hashable] = Counter()
        """How often each kind was drawn, and each pair of a kind and a context."""
        self._seeds: Counter[int] = Counter()
        """How often a place in the run of each seed was drawn."""

    def add(self, trial: Trial, place: Place) -> None:
        """Keep a place, if it is among the `KEPT` cheapest of its kind and context.

        Each seed gets only one of those, because its cluster may be one in which no harm is
        possible.
        """
        kept = self.kinds.setdefault(place.kind, {}).setdefault(place.context, [])
        if all(other.seed != trial.seed for other, _ in kept):
            kept.append((trial, place))
            kept.sort(key=self._cost)
            del kept[KEPT:]

    def _cost(self, kept: tuple[Trial, Place]) -> float:
        """Return the cost of returning to a place; cheaper places are preferred.

        The cost is the number of steps to play, multiplied up for a seed that was often used,
        because another seed brings another cluster, and for a run that leads to known bugs.
        """
        trial, place = kept
        steps = AFTER_A_TURN + place.at
        return steps * (1 + self._seeds[trial.seed]) / self._endings.prospect(trial)

    def draw(self, preferences: Preferences = ()) -> Trial:
        """Return a trial that continues from a place, mostly an early one that was seldom tried."""
        dice, tries = self._dice, self._tries
        # The kind is drawn first, so that a kind with many places gets no larger share.
        kinds = list(self.kinds)
        (kind,) = dice.choices(kinds, [1 / (1 + tries[kind]) for kind in kinds])
        # Each context is represented by its cheapest place.
        candidates, weights = [], []
        for context, kept in self.kinds[kind].items():
            cheapest = min(kept, key=self._cost)
            candidates.append(cheapest)
            weights.append(1 / (1 + tries[kind, context]) / self._cost(cheapest))
        ((trial, place),) = dice.choices(candidates, weights)
        tries.update([kind, (kind, place.context)])
        self._seeds[trial.seed] += 1
        turn = Turn(place.at, dice.getrandbits(32), place.lead, preferences, place.read)
        return trial._replace(turns=(*trial.turns, turn))


@dataclass(slots=True)
class EditTally:
    """The counts and the outcome of the edit-guided runs."""

    runs: int = 0
    mattered: int = 0
    """In how many of them a step had another result than on the recorded rules."""
    taken: set[str] = field(default_factory=set)
    difference: Difference | None = None
    false_guarantee: str | None = None
    failing: Trial | None = None
    """The first run that breaks an invariant."""
    evidence: Evidence = field(default_factory=Counter)
    """What the user's invariants have done."""
    effects: Counter[str] = field(default_factory=Counter)
    """For each effect on clients, the number of runs that have it."""
    examples: dict[str, tuple[int, Trial]] = field(default_factory=dict)
    """For each of those, the steps and the trial of the shortest run."""

    def note_effect(self, effect: str, steps: int, trial: Trial) -> None:
        """Count a run whose answers were compared."""
        self.effects[effect] += 1
        fewest, _ = self.examples.setdefault(effect, (steps, trial))
        if steps < fewest:
            self.examples[effect] = steps, trial


class NearEdit:
    """Chooses and plays the edit-guided runs of one protocol, in rounds."""

    def __init__(self, watcher: Watcher, first_seed: int) -> None:
        self.watcher = watcher
        self.tally = EditTally()
        self._seeds = count(first_seed)
        self._dice = Random(first_seed)  # noqa: S311 - it has to repeat
        self._endings = _Endings()
        self._differing = _Places(self._dice, self._endings)
        """The places at which the edited code has given another result."""
        # Known bugs do not count here: they lead to the rare states in which an edit may differ.
        self._others = _Places(self._dice, _Endings())
        """The places at which it has run, and has given the recorded result."""
        self._affinities = Affinities()
        self._unplayed = list(reversed(range(watcher.arranged_runs)))
        self._paused: list[Trial] = []
        """The trials of the current round that are still to be played."""
        self._passes: Counter[str] = Counter()
        self._reaching: list[tuple[int, Trial]] = []
        """Trials that ran edited code, each with how many had passed its rarest probe before."""

    def trials_in_the_edit(self, budget: int) -> list[Trial]:
        """Return about `budget` played trials, which pass each probe that any has."""
        ranked = sorted(self._reaching, key=lambda pair: pair[0])
        return [trial for at, (rank, trial) in enumerate(ranked) if at < budget or rank == 0]

    def _draw_round(self, most: int) -> list[Trial]:
        preferences = self._affinities.preferences()
        return [self.next_trial(preferences) for _ in range(min(most, ROUND))]

    def play_round(self, most: int, workers: int, pause_after: int | None = None) -> None:
        """Play one round of at most `most` trials.

        After `pause_after` trials, the rest of the round is left to the next call. The round ends
        early at a violation or an interrupt.
        """
        due = self._paused or self._draw_round(most)
        trials = due[:pause_after]
        self._paused = due[len(trials) :]
        ended: dict[int, Observation] = {}
        counted = 0
        with collector_paused():
            for index, (observation, evidence) in map_in_workers(self._watch, trials, workers):
                self.tally.evidence += evidence
                ended[index] = observation
                # Results count in the order of the trials, whichever worker ends first.
                while counted in ended:
                    self._count(trials[counted], ended[counted])
                    counted += 1
                    if self.tally.failing is not None or REQUEST.is_made:
                        return

    def _watch(self, trial: Trial) -> tuple[Observation, Evidence]:
        with gathering() as evidence:
            return self.watcher.watch(trial), evidence

    def next_trial(self, preferences: Preferences | None = None) -> Trial:
        """Draw a run: an arranged one, one that goes back to a place, or that of the next seed."""
        dice = self._dice
        if preferences is None:
            preferences = self._affinities.preferences()
        if self._unplayed and dice.random() < ARRANGED:
            return Trial(next(self._seeds), arranged=self._unplayed.pop())
        if dice.random() >= self.watcher.fresh_share and (places := self._choose_places()).kinds:
            return places.draw(preferences)
        return Trial(next(self._seeds), preferences=preferences)

    def _choose_places(self) -> _Places:
        """Draw the corpus for the next trial, favouring the places that are closest to harm.

        One holds the places with a changed result, and the other those at which edited code ran
        without a difference.
        """
        dice, differing, others = self._dice, self._differing, self._others
        if differing.kinds and (not others.kinds or dice.random() >= WITHOUT_DIFFERENCE):
            return differing
        return others

    def _count(self, trial: Trial, seen: Observation) -> None:
        """Add a trial's result to the tally, and keep its places for later trials."""
        tally = self.tally
        tally.runs += 1
        tally.mattered += seen.difference is not None
        tally.taken |= seen.taken
        if seen.taken and (rank := min(self._passes[probe] for probe in seen.taken)) < REMEMBERED:
            self._reaching.append((rank, trial))
        self._passes.update(seen.taken)
        tally.difference = tally.difference or seen.difference
        tally.false_guarantee = tally.false_guarantee or seen.false_guarantee
        if seen.effect:
            tally.note_effect(seen.effect, seen.steps, trial)
        self._endings.note(trial, is_known_bug=seen.ends_in_known_bug)
        if seen.features:
            differences = [place.kind for place in seen.places if place.differs]
            self._affinities.note(seen.features, [*seen.taken, *differences])
        if seen.is_broken:
            tally.failing = trial
        elif len(trial.turns) < MOST_TURNS:
            origin = trial._replace(history=seen.history)
            for place in seen.places:
                corpus = self._differing if place.differs else self._others
                corpus.add(origin, place)
