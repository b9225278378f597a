"""Remembers what a function did by the values that it really read.

A state is a row of numbers, one for each value. While a function runs, `Reads` notes the places
that it looks at. Its result goes into a tree that branches on just those places, so it is found
again in every state that agrees there.
"""

from collections.abc import Hashable, Iterable, Mapping, Sequence
from typing import Any, TypeVar

Result = TypeVar("Result")
Changes = tuple[tuple[int, int], ...]
"""The place and the new number of each value that changed."""
Tree = dict[int | None, Any]
"""Under None it has a result or a branch. A branch is a list: the place that is read next, and a
dictionary with a result or a branch for each number found there."""


class Values(list[Any]):
    """Every value that has occurred. Its place is its number."""

    def __init__(self) -> None:
        self._numbers: dict[Hashable, int] = {}

    def number(self, value: Hashable) -> int:
        """Return the number of a value."""
        found = self._numbers.setdefault(value, len(self))
        if found == len(self):
            self.append(value)
        return found

    def numbers(self, values: Iterable[Hashable]) -> tuple[int, ...]:
        """Return the numbers of some values."""
        return tuple(map(self.number, values))


def recalled(tree: Tree, numbers: Sequence[int]) -> Any:  # noqa: ANN401 - any result
    """Return the result for a state, or None if the function has to be run."""
    branch = tree.get(None)
    while type(branch) is list:
        branch = branch[1].get(numbers[branch[0]])
    return branch


def changed(numbers: Sequence[int], changes: Changes) -> tuple[int, ...]:
    """Return a state after some changes."""
    after = list(numbers)
    for place, number in changes:
        after[place] = number
    return tuple(after)


class Reads:
    """What one run of a function reads of a state."""

    __slots__ = ("numbers", "seen", "values")

    def __init__(self, values: Values, numbers: Sequence[int]) -> None:
        self.values, self.numbers = values, numbers
        self.seen: dict[int, Any] = {}
        """The values that were read, by their places, in the order of reading."""

    def read(self, place: int) -> Any:  # noqa: ANN401 - any value
        """Return the value at a place."""
        value = self.seen[place] = self.values[self.numbers[place]]
        return value

    def changes(self, touched: Iterable[tuple[int, Hashable]]) -> Changes:
        """Return the changes among the last values of some places."""
        seen, number = self.seen, self.values.number
        return tuple([(at, number(last)) for at, last in touched if seen.get(at, seen) is not last])

    def remember(self, tree: Tree, result: Result) -> Result:
        """Put the result of this run into a tree, and return it."""
        children, edge = tree, None
        for place in self.seen:
            branch = children.get(edge) or children.setdefault(edge, [place, {}])
            children, edge = branch[1], self.numbers[place]
        children[edge] = result
        return result


class Fields:
    """Stands for a value whose fields have places of their own. They are set through `vars`."""

    __slots__ = ("__dict__", "_places", "_reads")

    def __init__(self, reads: Reads, places: Mapping[str, int]) -> None:
        self._reads, self._places = reads, places

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401 - of any field
        value = self.__dict__[name] = self._reads.read(self._places[name])
        return value

    def touched(self) -> list[tuple[int, Hashable]]:
        """Return the place and the last value of each field that was read or set."""
        places = self._places
        return [(places[name], value) for name, value in self.__dict__.items()]
