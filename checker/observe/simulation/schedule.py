"""Expands a seed into a schedule: the cluster's settings, and the timed actions.

Each action draws the faults of its messages from its own seed. Removing one action does not change
the others, so a schedule can be shrunk and mutated.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple, TypeVar

from malachi_model.checker.model.calls.environment import Mode
from malachi_model.spec.values import replace

Choice = TypeVar("Choice")
SEED = re.compile(r"[0-9]{1,18}(\.[0-9]{1,18}){0,64}")
"""Matches a seed such as `31` or `31.960`. Each number after a dot is one mutation."""
WORD, MIX = (1 << 64) - 1, 0xBF58476D1CE4E5B9
TIMES, PLUS = 6364136223846793005, 1442695040888963407
"""The multiplier and the increment of Knuth's linear congruential generator for MMIX."""
OF_MESSAGES = ("delay", "lose", "duplicate")
OF_NODES: Mapping[str, float] = {
    "stop": 3,
    "restart": 2,
    "expire": 4,
    "clock": 1,
    "move": 1.5,
    "migrate": 0.5,
}
"""The faults that are scheduled as actions, such as a restart, with their relative frequency."""
FAULTS = (*OF_MESSAGES, *OF_NODES)
WORK: Mapping[str, float] = {
    "write": 22,
    "produce": 6,
    "consume": 10,
    "fetch": 3,
    "history": 2.5,
    "commit": 4,
    "tick": 6,
    "sweep": 4,
    "refresh": 9,
    "split": 1.5,
    "merge": 1.5,
    "heal": 4,
    "configure": 1.5,
    "inspect": 1,
}
"""The scheduled actions that are not faults, with their relative frequency."""


@dataclass(frozen=True, slots=True)
class Shape:
    """The user's options for `cluster` that apply to every seed."""

    frontends: int = 3
    actions: int = 80
    mode: Mode = "raft"
    faults: tuple[str, ...] = FAULTS
    first_offset: int = 0
    """The offset at which the first segment of each topic starts."""
    repairs: tuple[str, ...] = ()
    is_defensive: bool = True
    """Whether frontends also get inputs that no real caller or control plane produces."""
    known: frozenset[tuple[str, str]] = frozenset()
    """The mismatches that are known failures, each as its call and the field that differs."""


class SeedSettings(NamedTuple):
    """The settings of a simulated cluster that are chosen at random from the seed."""

    topics: int
    replicas: int
    segment_bytes: int
    has_racks: bool
    fault_rate: float


class Action(NamedTuple):
    """An action of a schedule, with its start time, its frontend and its own seed."""

    at: int
    name: str
    frontend: int
    seed: int
    faults: frozenset[str]
    """The faults that the action's messages may suffer."""


@dataclass(frozen=True, slots=True)
class Schedule:
    """The plan of one run: its seed, its settings and its timed actions."""

    seed: str
    shape: Shape
    settings: SeedSettings
    actions: tuple[Action, ...]


class Dice:
    """A random generator that uses the high bits of a linear congruential generator.

    A run creates thousands of them, so seeding has to be cheap.
    """

    __slots__ = ("_faults", "_rate", "_state", "seed")

    def __init__(self, seed: int, faults: frozenset[str] = frozenset(), rate: float = 0) -> None:
        self.seed, self._faults, self._rate = seed, faults, rate
        mixed = (seed + (seed >> 64) * TIMES) * MIX & WORD
        self._state = mixed ^ mixed >> 29

    def below(self, bound: int) -> int:
        """Draw a random integer from 0 to `bound - 1`."""
        self._state = state = (self._state * TIMES + PLUS) & WORD
        return state * bound >> 64

    def pick(self, choices: Sequence[Choice]) -> Choice:
        """Choose one element at random."""
        return choices[self.below(len(choices))]

    def one_in(self, many: int) -> bool:
        """Return True with a probability of 1 in `many`."""
        return self.below(many) == 0

    def hits(self, fault: str, times: float = 1) -> bool:
        """Return True if `fault` is enabled and a draw falls below `times` the fault rate.

        A random number is used up even if this fault is disabled, unless all faults are.
        """
        if not self._faults:
            return False
        self._state = state = (self._state * TIMES + PLUS) & WORD
        return fault in self._faults and state < self._rate * times * WORD

    def fork(self) -> "Dice":
        """Return a new random generator, seeded from this one, with the same fault settings."""
        return Dice(self.below(1 << 48), self._faults, self._rate)


def schedule_of(seed: str, shape: Shape) -> Schedule:
    """Return the schedule that a seed generates, with the seed's mutations applied."""
    first, *mutations = map(int, seed.split("."))
    dice = Dice(first)
    settings = SeedSettings(
        topics=dice.pick((1, 1, 2)),
        replicas=dice.pick((1, 3, 3)),
        segment_bytes=dice.pick((40, 120, 120, 300, 2000)),
        has_racks=dice.one_in(4),
        fault_rate=dice.pick((0.04, 0.1, 0.2)),
    )
    actions = list(draw_actions(dice, shape, shape.actions, 0))
    for number in mutations:
        # The last two digits say what percentage of the actions stays. Others follow them.
        dice = Dice(number << 64 | first)
        kept = actions[: len(actions) * (number % 100) // 100]
        drawn = draw_actions(dice, shape, shape.actions - len(kept), kept[-1].at if kept else 0)
        actions = [*kept, *drawn]
    return Schedule(seed, shape, settings, tuple(actions))


def draw_actions(dice: Dice, shape: Shape, number: int, at: int) -> Iterator[Action]:
    """Yield `number` random actions that start after the time `at`.

    The frequency of each kind of action is chosen once for the whole list. So some faults are off,
    and some actions are much more frequent than others.
    """
    faults = [each for each in FAULTS if not dice.one_in(3) and each in shape.faults]
    weights = {**WORK, **{name: weight for name, weight in OF_NODES.items() if name in faults}}
    names = [
        name
        for name, weight in weights.items()
        for _ in range(int(weight * dice.pick((2, 2, 4) if name == "write" else (0, 2, 2, 6))))
    ]
    gap, of_messages = dice.pick((6, 20, 50)), frozenset(faults) & frozenset(OF_MESSAGES)
    for _ in range(number):
        at += 1 + dice.below(gap)
        frontend, seed = dice.below(shape.frontends), dice.below(1 << 48)
        yield Action(at, dice.pick(names), frontend, seed, of_messages)


def jittered(schedule: Schedule, seed: int) -> Schedule:
    """Return the schedule with each action delayed by a small random time."""
    dice = Dice(seed)
    actions = [each._replace(at=each.at + dice.below(20)) for each in schedule.actions]
    return replace(schedule, actions=tuple(sorted(actions, key=lambda each: each.at)))
