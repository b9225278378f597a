"""Draws execution paths of an obligation whose bounds are too wide to go through them all.

That proves nothing. But it refutes an edit that needs a second entry in a map, a third vnode, or
two inputs that no case varies together. Each path still stands for all integers that take it.

As in a fuzzer, most paths are earlier ones with a few other choices. Those that took a rare way
through the edited functions come back most often. The dice have a fixed seed.
"""

import re
from collections import Counter
from collections.abc import Callable, Collection, Hashable, Sequence
from random import Random
from typing import NamedTuple

from malachi_model.checker.prove.integers import Atom

Choices = dict[str | Atom, int]
"""The option that a path has taken at each named choice, and at each comparison."""

FRESH = 0.1
"""The share of the paths that follow no earlier one."""
NEAR_THE_EDIT = 0.7
CHANGED = (0.03, 0.1, 0.25, 0.5)
"""The shares of an earlier path's choices that a later one may draw anew."""
EQUAL = 0.7
"""How often two unknowns are equal. A step mostly ends early if two ids differ."""
KEPT = 4


class Sample(NamedTuple):
    """So many paths of an obligation."""

    obligation: str
    paths: int

    @property
    def name(self) -> str:
        """How a worker is asked for it."""
        return f"{self.obligation} (a sample of {self.paths} wider paths)"


def sample_named(name: str) -> Sample | None:
    """Return the sample with a name, or None if that is the name of something else."""
    found = re.fullmatch(r"(.*) \(a sample of (\d+) wider paths\)", name)
    return None if found is None else Sample(found[1], int(found[2]))


class _Pool:
    """Earlier paths, by what they have done."""

    def __init__(self) -> None:
        self.paths: dict[Hashable, list[Choices]] = {}
        self.seen = Counter[Hashable]()

    def wants(self, feature: Hashable) -> bool:
        """Whether to keep a path with a feature. The more there were, the fewer are kept."""
        return self.seen[feature].bit_count() <= 1

    def note(self, feature: Hashable, choices: Choices) -> None:
        """Count a path with a feature, and keep it if it is wanted."""
        if self.wants(feature):
            self.paths[feature] = [*self.paths.get(feature, ()), choices][-KEPT:]
        self.seen[feature] += 1

    def draw(self, dice: Random) -> Choices:
        """Return a path, most likely one with a rare feature."""
        (feature,) = dice.choices([*self.paths], [1 / self.seen[it] for it in self.paths])
        self.seen[feature] += 1
        return dice.choice(self.paths[feature])


class Sampler:
    """Makes the choices of some paths, for an `Explorer`."""

    def __init__(self, paths: int, edited: Collection[str] = ()) -> None:
        self._left, self._edited = paths, edited
        self._dice = Random(0)  # noqa: S311 - it has to repeat
        self._near, self._others = _Pool(), _Pool()
        self._earlier: Choices = {}
        self._made: Choices = {}
        self._changed = 0.0

    def option(self, name: str, count: int) -> int:
        """Return which of so many options to take."""
        return self._choose(name, self._dice.randrange(count)) % count

    def prefers(self, atom: Atom) -> bool:
        """Return whether a comparison shall hold, if it can come out both ways."""
        chance = EQUAL if atom.kind == "==" and len(atom.parts) > 1 else 0.5
        return bool(self._choose(atom, self._dice.random() < chance))

    def _choose(self, key: str | Atom, drawn: int) -> int:
        is_new = self._dice.random() < self._changed
        self._made[key] = drawn if is_new else self._earlier.get(key, drawn)
        return self._made[key]

    def note(
        self, branches: Collection[str], conditions: Sequence[str], is_possible: Callable[[], bool]
    ) -> None:
        """Learn which branches the current path has taken, and which conditions it has claimed."""
        near = sorted(it for it in branches if it.partition(": ")[0] in self._edited)
        features: list[tuple[_Pool, Hashable]] = [(self._others, it) for it in sorted(branches)]
        features += [(self._near, (branch, it)) for branch in near for it in conditions]
        if any(pool.wants(feature) for pool, feature in features) and not is_possible():
            return
        for pool, feature in features:
            pool.note(feature, self._made)

    def goes_on(self) -> bool:
        """Begin the next path, if one is left."""
        dice = self._dice
        pool = self._near if self._near.paths and dice.random() < NEAR_THE_EDIT else self._others
        self._earlier = pool.draw(dice) if pool.paths and dice.random() >= FRESH else {}
        self._made, self._changed = {}, dice.choice(CHANGED)
        self._left -= 1
        return self._left > 0
