"""The random generator of the cluster model's runs.

A reported seed has to give the same run on every machine. Python guarantees that only for
`random()`, and may change methods such as `choice` between releases. So `pick` and `flip` are built
on `random()` alone. For example, `Dice(7).pick((1, 1, 2))` is the same everywhere, and over many
seeds it gives 1 twice as often as 2.
"""

from collections.abc import Sequence
from random import Random
from typing import TypeVar

_CACHE_IGNORES = ("Dice",)  # its draws follow from the seed

Item = TypeVar("Item")


class Dice(Random):
    """A random generator whose draws are the same in every version of Python."""

    def pick(self, choices: Sequence[Item]) -> Item:
        """Return one of the choices."""
        return choices[int(self.random() * len(choices))]

    def flip(self, chance: float) -> bool:
        """Return True with the given probability."""
        return self.random() < chance
