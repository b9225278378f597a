"""Draws the few kinds of requests and faults of a swarm run, and its settings.

A run that has a little of everything seldom repeats anything often enough to reach a deep state.
In *swarm testing* (Groce et al., 2012), a run leaves most features out, and has much of the rest.
For example, a run that only splits and merges soon merges ranges of unequal depth.

A protocol lists its requests and faults in one table of `Kind`s, and its settings in another. They
are drawn apart, so that a bug that needs five replicas does not also use up one of a run's kinds.
After an edit, `Affinities` learns which kinds and settings lead to the edited code.

Every draw is built on `random()` alone, which is the same in every version of Python.
"""

from collections import Counter
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from math import sqrt
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from random import Random  # the cache of verdicts could not follow it


Preferences = tuple[tuple[str, float], ...]
"""The names of some kinds and settings, each with a factor that makes it likelier to be drawn."""

STRONGEST_PREFERENCE = 16
"""The factor of a kind without which some edited code never runs. Most runs then have that kind."""
STANDARD_ERRORS = 2
"""A kind is preferred only as far as its effect exceeds so many standard errors of chance."""


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of request or fault."""

    name: str
    needs: tuple[str, ...] = ()
    """The kinds and settings without which it does nothing. For example, a merge needs a split."""
    weight: float = 1
    """How often it is drawn, compared with the other kinds."""


@dataclass(frozen=True, slots=True)
class Setting:
    """A setting that has its plain value in most runs."""

    name: str
    plain: Any
    others: tuple[Any, ...]
    chance: float = 0.2
    """The share of the runs that have one of the other values, if no kind needs that."""


def draw_weighted[Option](dice: Random, weights: Mapping[Option, float]) -> Option:
    """Draw one key of a table, with a probability in proportion to its weight."""
    point = dice.random() * sum(weights.values())
    *earlier, last = weights
    for option in earlier:
        point -= weights[option]
        if point < 0:
            return option
    return last


def draw_kinds(
    dice: Random, table: Sequence[Kind], count: int, preferences: Preferences = ()
) -> tuple[str, ...]:
    """Draw `count` different kinds. Return their names and those of all that they need, sorted."""
    factors = dict(preferences)
    left = {kind.name: kind.weight * factors.get(kind.name, 1) for kind in table}
    drawn: list[str] = []
    while left and len(drawn) < count:
        drawn.append(draw_weighted(dice, left))
        del left[drawn[-1]]
    return with_prerequisites(table, drawn)


def with_prerequisites(table: Sequence[Kind], names: Iterable[str]) -> tuple[str, ...]:
    """Return some names and those of all that they need, directly or not, sorted."""
    needs = {kind.name: kind.needs for kind in table}
    found: set[str] = set()
    waiting = list(names)
    while waiting:
        name = waiting.pop()
        if name not in found:
            found.add(name)
            waiting += needs.get(name, ())
    return tuple(sorted(found))


def draw_settings(
    dice: Random,
    table: Sequence[Setting],
    needed: Collection[str] = (),
    preferences: Preferences = (),
) -> dict[str, Any]:
    """Draw a value for each setting. One that is named in `needed` never has its plain value."""
    factors = dict(preferences)
    values = {}
    for setting in table:
        odds = {True: setting.chance * factors.get(setting.name, 1), False: 1 - setting.chance}
        is_varied = draw_weighted(dice, odds) or setting.name in needed
        other = setting.others[int(dice.random() * len(setting.others))]
        values[setting.name] = other if is_varied else setting.plain
    return values


def varied_settings(table: Sequence[Setting], values: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the names of the settings that do not have their plain values."""
    return tuple(setting.name for setting in table if values[setting.name] != setting.plain)


class Affinities:
    """Learns from finished runs which kinds and settings lead to edited code.

    A *sign* is anything that shows the edit at work, such as a branch that was taken, or a step
    that differed. Suppose that a fifth of all runs have merges, but all that took some branch do.
    Then that branch needs a merge, and merges are preferred. A sign that every run shows, or that
    does not depend on the kinds, changes nothing.
    """

    def __init__(self) -> None:
        self._runs = 0
        self._runs_with: Counter[str] = Counter()
        self._runs_showing: Counter[Hashable] = Counter()
        self._together: Counter[tuple[str, Hashable]] = Counter()

    def note(self, names: Iterable[str], signs: Iterable[Hashable]) -> None:
        """Count a run that had these kinds and varied settings, and showed these signs."""
        had, shown = set(names), set(signs)
        self._runs += 1
        self._runs_with.update(had)
        self._runs_showing.update(shown)
        self._together.update((name, sign) for name in had for sign in shown)

    def preferences(self) -> Preferences:
        """Return the factors for the next runs. Each is that of the sign that needs it most."""
        factors: dict[str, float] = {}
        for name, sign in self._together:
            factor = 1 + (STRONGEST_PREFERENCE - 1) * self._need(name, sign)
            if factor > factors.get(name, 1):
                factors[name] = factor
        return tuple(sorted(factors.items()))

    def _need(self, name: str, sign: Hashable) -> float:
        """Return nearly 1 if a sign never shows without a kind, and at most 0 if it is no help."""
        usual = self._runs_with[name] / self._runs
        if usual == 1:
            return 0
        showing = self._runs_showing[sign]
        # Two imaginary runs with the usual share keep a single lucky run from deciding.
        share = (self._together[name, sign] + 2 * usual) / (showing + 2)
        error = sqrt(usual * (1 - usual) * (1 / showing - 1 / self._runs))
        return (share - usual - STANDARD_ERRORS * error) / (1 - usual)
