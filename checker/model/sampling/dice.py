"""The random generator of all random runs."""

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
