"""Saves the calls of a pure function whose inputs differ only in fields that it does not read.

The function gets stand-ins, which log each field that it reads. Its next read depends only on the
values that it has got so far. So its calls form a decision tree, with the results at the leaves.
"""

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field, is_dataclass
from itertools import count
from typing import Any, Generic, TypeVar

from malachi_model.checker.model.network.uncut.excerpts import Excerpt, ReadsMoreError, Tripwire

Result = TypeVar("Result")


class StandIn(Excerpt):
    """Takes the place of a value. Its fields can be read during a call, and nothing else works."""

    __slots__ = ("_cache", "_serial", "_value")

    def __init__(self, value: object, cache: "ReadCache[Any]") -> None:
        super().__init__(cache.tripwire)
        self._value, self._cache = value, cache
        self._serial = next(cache.serials)
        if not is_dataclass(value) or hasattr(value, "__len__") or hasattr(value, "__bool__"):
            # It may be false, or fit a sequence pattern, and a stand-in never does.
            cache.tripwire.is_tripped = True

    def __getattr__(self, name: str) -> object:
        reads = self._cache.reads
        if reads is None or name.startswith("_"):
            self._refuse()
        reads[self._serial, name] = found = getattr(self._value, name)
        return found

    def __bool__(self) -> bool:
        return True


@dataclass(slots=True)
class _Fork:
    """The field that is read next, and what follows for each of its values."""

    place: int
    name: str
    branches: dict[Hashable, Any] = field(default_factory=dict)


class ReadCache(Generic[Result]):
    """The results of one function. A key has all of its input that no stand-in has."""

    def __init__(self) -> None:
        self.tripwire = Tripwire()
        self.reads: dict[tuple[int, str], Hashable] | None = None
        self.serials = count()
        self._trees: dict[Hashable, Any] = {}

    @property
    def is_usable(self) -> bool:
        """False once a stand-in was used in another way: compared, kept or sent, for example."""
        return not self.tripwire.is_tripped

    def find(self, key: Hashable, values: Sequence[object]) -> Result | None:
        """Return the result of an earlier call that has read just what these values have too."""
        found = self._trees.get(key)
        while type(found) is _Fork:
            found = found.branches.get(getattr(values[found.place], found.name))
        return found

    def call(
        self, key: Hashable, stand_ins: Sequence[StandIn], function: Callable[[], Result]
    ) -> Result | None:
        """Call the function, which reads these stand-ins. Return None if it needs real values."""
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
        places = [each._serial for each in stand_ins]  # noqa: SLF001 - a public name could hide a field
        branches = self._trees
        for (serial, name), value in reads.items():
            if key not in branches:
                branches[key] = _Fork(places.index(serial), name)
            branches, key = branches[key].branches, value
        branches[key] = result
        return result
