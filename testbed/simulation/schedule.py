"""Expands a seed into a schedule: the cluster's settings, and the acts with their times.

Each action draws its script line and the faults of its messages from its own seed. Removing one
action does not change the draws of the others.

An *act* is something that can happen in the cluster, such as a produce or a restart. An *action* is
one occurrence of it, such as "at 40 ms, the second frontend restarts". `Dice` is a seeded random
generator.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from malachi_model.checker.calls.calls import Mode
from malachi_model.checker.model.malachi.cluster.acts.scripts import kinds_of_acts
from malachi_model.checker.model.malachi.cluster.registry import ACTS
from malachi_model.checker.model.malachi.random.dice import Dice

OF_MESSAGES = ("delay", "lose", "duplicate")
OF_ACTS: Mapping[str, str] = {
    **{kind: kind for kind in ("stop", "restart", "expire", "move")},
    "jump": "clock",
    **dict.fromkeys(("hold_topic", "move_topic"), "migrate"),
    **dict.fromkeys(("end_topic", "create_again"), "delete"),
}
"""The acts and kinds of acts that count as faults, each with its name in `FAULTS`."""
FAULTS = (*OF_MESSAGES, *dict.fromkeys(OF_ACTS.values()))
WEIGHTS = {
    "produce": 28,
    "roll": 16,
    "read": 15,
    "refresh": 6,
    "commit": 6,
    "stop": 5,
    **dict.fromkeys(("expire", "reshape", "failover", "recover"), 4),
}
"""The relative frequency of the kinds of acts. Every other kind has 2."""


@dataclass(frozen=True, slots=True)
class Shape:
    """The options that apply to every seed."""

    frontends: int = 3
    actions: int = 80
    mode: Mode = "raft"
    faults: tuple[str, ...] = FAULTS
    first_offset: int = 0
    """The offset at which the first segment of each topic starts."""
    repairs: tuple[str, ...] = ()
    is_defensive: bool = True
    """Whether frontends also get inputs that no real caller or control plane produces."""


class SeedSettings(NamedTuple):
    """The settings of a simulated cluster that are chosen at random from the seed."""

    topics: int
    replicas: int
    segment_bytes: int
    has_racks: bool
    fault_rate: float


class Action(NamedTuple):
    """An act in a schedule, with its start time, its frontend and its own seed."""

    at: int
    name: str
    """The act's name in `ACTS`."""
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


def _fault_of(act: str) -> str | None:
    """Return the fault that an act counts as, if any."""
    return OF_ACTS.get(act, OF_ACTS.get(ACTS[act].kind))


def schedule_of(seed: str, shape: Shape) -> Schedule:
    """Return the schedule that a seed generates, with the seed's mutations applied."""
    first, *mutations = map(int, seed.split("."))
    dice = Dice(first)
    settings = SeedSettings(
        topics=dice.pick((1, 1, 2)),
        replicas=dice.pick((1, 3, 3)),
        segment_bytes=dice.pick((40, 120, 120, 300, 2000)),
        has_racks=dice.flip(0.25),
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
    faults = {each for each in FAULTS if dice.flip(2 / 3) and each in shape.faults}
    # A pool to draw from, in which each kind of act appears in proportion to its frequency.
    names: list[str] = []
    for kind in kinds_of_acts():
        factor = dice.pick((2, 2, 4) if kind == "produce" else (0, 2, 2, 6))
        acts = _weighted_acts(kind, faults)
        names += [dice.pick(acts) for _ in range(factor * WEIGHTS.get(kind, 2) if acts else 0)]
    gap, of_messages = dice.pick((6, 20, 50)), frozenset(faults.intersection(OF_MESSAGES))
    for _ in range(number):
        at += dice.pick(range(1, gap + 1))
        frontend, seed = dice.pick(range(shape.frontends)), dice.pick(range(1, 1 << 48))
        yield Action(at, dice.pick(names), frontend, seed, of_messages)


def _weighted_acts(kind: str, faults: set[str]) -> list[str]:
    """List the acts of a kind that `faults` allows, repeating those to be drawn more often."""
    return [
        name
        for name, act in sorted(ACTS.items())
        if act.kind == kind and _fault_of(name) in {None, *faults}
        for _ in range(3 if act.is_searched else 1)
    ]
