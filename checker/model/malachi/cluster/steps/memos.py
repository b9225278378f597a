"""Memoises a function on only those values of a state that it actually read.

A state is a tuple of numbers, one for each value. While a function runs, `Reads` records the
positions that it reads. Its result is stored in a decision tree that branches only on those
positions. So the result is reused for every state with the same numbers at those positions.
"""

from collections.abc import Hashable, Iterable, Mapping, Sequence
from typing import Any, TypeVar

Result = TypeVar("Result")
Changes = tuple[tuple[int, int], ...]
"""The changes to a state, as pairs of a position and the interned number of its new value."""
Tree = dict[int | None, Any]
"""A decision tree of memoised results. Its root, a result or a branch, has the key None.

A branch is a list of two items: the position in the state to read next, and a dictionary that maps
each number seen there to a result or a branch.
"""


class Values(list[Any]):
    """An interning table: a list of all values seen, in which a value's index is its number."""

    def __init__(self) -> None:
        self._numbers: dict[Hashable, int] = {}

    def number(self, value: Hashable) -> int:
        """Return the number of a value, assigning the next number if the value is new."""
        found = self._numbers.setdefault(value, len(self))
        if found == len(self):
            self.append(value)
        return found

    def numbers(self, values: Iterable[Hashable]) -> tuple[int, ...]:
        """Intern each of the given values, and return their numbers."""
        return tuple(map(self.number, values))


def look_up_memo(tree: Tree, numbers: Sequence[int]) -> Any:  # noqa: ANN401 - any result
    """Return the memoised result for the state `numbers`, or None if there is none."""
    branch = tree.get(None)
    while type(branch) is list:
        branch = branch[1].get(numbers[branch[0]])
    return branch


def apply_changes(numbers: Sequence[int], changes: Changes) -> tuple[int, ...]:
    """Return a state's numbers with the given changes applied."""
    after = list(numbers)
    for place, number in changes:
        after[place] = number
    return tuple(after)


class Reads:
    """Records which values of a state one call of a function reads."""

    __slots__ = ("numbers", "seen", "values")

    def __init__(self, values: Values, numbers: Sequence[int]) -> None:
        self.values, self.numbers = values, numbers
        self.seen: dict[int, Any] = {}
        """The values that were read, by their positions, in the order of reading."""

    def read(self, place: int) -> Any:  # noqa: ANN401 - any value
        """Return the state's value at a position, and record the read."""
        value = self.seen[place] = self.values[self.numbers[place]]
        return value

    def changes(self, touched: Iterable[tuple[int, Hashable]]) -> Changes:
        """Return the changes of a call, given the final value at each position that it touched."""
        seen, number = self.seen, self.values.number
        # `seen` itself is the default, so a value that was set without being read counts as
        # changed.
        return tuple([(at, number(last)) for at, last in touched if seen.get(at, seen) is not last])

    def remember(self, tree: Tree, result: Result) -> Result:
        """Memoise this call's result in `tree`, keyed by the values that it read, and return it."""
        children, edge = tree, None
        for place in self.seen:
            branch = children.get(edge) or children.setdefault(edge, [place, {}])
            children, edge = branch[1], self.numbers[place]
        children[edge] = result
        return result


class Fields:
    """A proxy for an object that records which of its fields are read.

    To set a field, write to `vars(proxy)`.
    """

    __slots__ = ("__dict__", "_places", "_reads")

    def __init__(self, reads: Reads, places: Mapping[str, int]) -> None:
        self._reads, self._places = reads, places

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401 - of any field
        value = self.__dict__[name] = self._reads.read(self._places[name])
        return value

    def touched(self) -> list[tuple[int, Hashable]]:
        """Return the position and the final value of each field that was read or set."""
        places = self._places
        return [(places[name], value) for name, value in self.__dict__.items()]
