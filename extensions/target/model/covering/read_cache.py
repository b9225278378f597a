"""Memoizes a pure function by the fields that it reads, and not by its whole input.

A coordinator's tick gets an inventory from each store, but reads only a few of their fields. Most
combinations of inventories therefore give the same result. To find out which, the function gets
stand-ins, which log each field that it reads. This is known as selective memoization.

A pure function's next read depends only on the values that it has read so far. So its calls form a
decision tree, with a field at each inner node and a result at each leaf.

For example, a call reads `a.status`, finds DAMAGED, and returns. Every later input with that status
gets the same result without a call, whatever its `a.end` is. An input with the status OPEN finds no
branch, so the function is called, and its reads become a new branch.

Any other use of a stand-in, such as comparing it, makes the cache unusable for good. The base class
`Excerpt` refuses such a use: it raises ReadsMoreError, and sets the flag of a shared `Tripwire` in
case the function catches that error.
"""

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field, is_dataclass
from itertools import count
from typing import Any

from malachi_model.extensions.target.model.covering.excerpts import (
    Excerpt,
    ReadsMoreError,
    Tripwire,
)


class StandIn(Excerpt):
    """Takes the place of a dataclass, and logs which of its fields a cached call reads."""

    __slots__ = ("_cache", "_serial", "_value")

    def __init__(self, value: object, cache: ReadCache[Any]) -> None:
        super().__init__(cache.tripwire)
        self._value, self._cache = value, cache
        self._serial = next(cache.serials)
        if not is_dataclass(value) or hasattr(value, "__len__") or hasattr(value, "__bool__"):
            # Such a value may be false, or fit a sequence pattern. A stand-in never does, so the
            # function could behave differently without a logged read.
            cache.tripwire.is_tripped = True

    def __getattr__(self, name: str) -> object:
        reads = self._cache.reads
        # A read outside `ReadCache.call` could not be logged.
        if reads is None or name.startswith("_"):
            self._refuse()
        reads[self._serial, name] = found = getattr(self._value, name)
        return found

    def __bool__(self) -> bool:
        return True


@dataclass(slots=True)
class _Decision:
    """An inner node of the decision tree: the field that the function reads next."""

    index: int
    """Which of the function's stand-ins the field belongs to."""
    name: str
    branches: dict[Hashable, Any] = field(default_factory=dict)
    """For each value of the field, the next decision or the result."""


class ReadCache[Result]:
    """The results of one function, as one decision tree for each key.

    The key must identify all of the function's input that is not behind a stand-in.
    """

    def __init__(self) -> None:
        self.tripwire = Tripwire()
        self.reads: dict[tuple[int, str], Hashable] | None = None
        """During a call, the values read so far, by the stand-in's serial number and the field."""
        self.serials = count()
        """Gives each stand-in its serial number."""
        self._trees: dict[Hashable, Any] = {}
        """For each key, the root of its tree: a `_Decision`, or a result that needed no read."""

    @property
    def is_usable(self) -> bool:
        """Whether stand-ins were only ever used to read fields, and never compared or hashed."""
        return not self.tripwire.is_tripped

    def find(self, key: Hashable, values: Sequence[object]) -> Result | None:
        """Return the cached result for these real values, or None if the function has to run."""
        found = self._trees.get(key)
        while type(found) is _Decision:
            found = found.branches.get(getattr(values[found.index], found.name))
        return found

    def call(
        self, key: Hashable, stand_ins: Sequence[StandIn], function: Callable[[], Result]
    ) -> Result | None:
        """Call a function that reads these stand-ins, and cache its result under what it read.

        Return None if the function uses a stand-in in another way, and so needs the real values.
        """
        reads: dict[tuple[int, str], Hashable] = {}
        self.reads = reads
        try:
            result = function()
        except ReadsMoreError:
            return None
        finally:
            self.reads = None
        if not self.is_usable:
            return None
        serials = [each._serial for each in stand_ins]  # noqa: SLF001 - a public name could hide a field
        # Follow the reads down the tree, add the decisions that are missing, and end in a leaf.
        branches = self._trees
        for (serial, name), value in reads.items():
            if key not in branches:
                branches[key] = _Decision(serials.index(serial), name)
            branches, key = branches[key].branches, value
        branches[key] = result
        return result
