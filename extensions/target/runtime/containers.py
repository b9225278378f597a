"""A list and a map that take the place of the large ones in a store's state.

To the role, they are immutable like a tuple and a `Map`. But they know what a step has changed, so
the cost of a write depends neither on the length of its copy nor on the number of copies.
"""

from collections.abc import Callable, ItemsView, Iterable, Iterator, Mapping, Sequence
from dataclasses import MISSING, dataclass, field
from typing import Any

from malachi_model.spec.maps import Map

Value = Any


@dataclass(slots=True)
class Backing:
    """The items that the versions of a long list share. They are only ever appended to."""

    read: Callable[[int, int], tuple[Value, ...]]
    on_disk: int
    """So many items are not in memory. `read` returns those between two indexes."""
    in_memory: list[Value]
    _indexes: dict[Value, int] = field(default_factory=dict)
    _indexed: int = 0

    def find(self, value: Value) -> int | None:
        """Return the index of the first item that equals a value."""
        if self.on_disk and value in (earlier := self.read(0, self.on_disk)):
            return earlier.index(value)
        for place in range(self._indexed, len(self.in_memory)):
            self._indexes.setdefault(self.in_memory[place], self.on_disk + place)
        self._indexed = len(self.in_memory)
        return self._indexes.get(value)


class LongList(Sequence[Value]):
    """The first items of a backing, like a slice in Go.

    `longer = shorter + more` appends to the backing. `shorter` keeps its length, and so its value.
    """

    def __init__(self, backing: Backing) -> None:
        self.backing = backing
        self._length = backing.on_disk + len(backing.in_memory)

    def __len__(self) -> int:
        return self._length

    def __getitem__(self, part: int | slice) -> Value:
        if isinstance(part, int) or part.step is not None:
            return self[:][part]
        start, stop, _ = part.indices(self._length)
        if start >= stop:
            return ()
        on_disk = self.backing.on_disk
        earlier = self.backing.read(start, min(stop, on_disk)) if start < on_disk else ()
        return (*earlier, *self.backing.in_memory[max(0, start - on_disk) : max(0, stop - on_disk)])

    def __iter__(self) -> Iterator[Value]:
        values: tuple[Value, ...] = self[:]
        return iter(values)

    def __reversed__(self) -> Iterator[Value]:
        return reversed(self[:])

    def __add__(self, more: Sequence[Value]) -> Sequence[Value]:
        if not more:
            return self
        if self._length < self.backing.on_disk + len(self.backing.in_memory):
            return (*self, *more)  # Another version has taken the next places of the backing.
        self.backing.in_memory.extend(more)
        return LongList(self.backing)

    def __radd__(self, earlier: Sequence[Value]) -> Sequence[Value]:
        return (*earlier, *self)

    def __contains__(self, value: object) -> bool:
        found = self.backing.find(value)
        return found is not None and found < self._length

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Sequence) and tuple(self) == tuple(other)

    def __hash__(self) -> int:
        return hash(tuple(self))

    def index(self, value: object, *bounds: int) -> int:
        """Return the index of the first item that equals a value."""
        found = self.backing.find(value)
        if bounds or found is None or found >= self._length:
            return tuple(self).index(value, *bounds)
        return found

    def extends(self, other: object) -> bool:
        """Whether this list was made by appending to the other."""
        if not isinstance(other, LongList):
            return False
        return other.backing is self.backing and len(other) <= len(self)


@dataclass(slots=True, eq=False)
class TrackedMap(Mapping[Value, Value]):
    """A map that knows at which keys it may differ from the one that it was made of."""

    entries: Map[Value, Value]
    origin: Map[Value, Value]
    touched: frozenset[Value] = frozenset()

    def __getitem__(self, key: Value) -> Value:
        return self.entries[key]

    def __iter__(self) -> Iterator[Value]:
        return iter(self.entries)

    def __len__(self) -> int:
        return len(self.entries)

    def __hash__(self) -> int:
        return hash(self.entries)

    def items(self) -> ItemsView[Value, Value]:
        """Return every key with its value."""
        return self.entries.items()

    def set(self, key: Value, value: Value) -> TrackedMap:
        """Return a map in which a key has this value."""
        return TrackedMap(self.entries.set(key, value), self.origin, self.touched | {key})

    def delete(self, key: Value) -> TrackedMap:
        """Return a map without this key."""
        return TrackedMap(self.entries.delete(key), self.origin, self.touched | {key})

    def update(self, entries: Value) -> Map[Value, Value]:
        """Return a plain map with these entries added or replaced."""
        return self.entries.update(entries)

    def mutate(self) -> Value:
        """Return a mutable copy, which `finish` turns into a plain map."""
        return self.entries.mutate()


def changed_keys(before: Mapping[Value, Value], after: Mapping[Value, Value]) -> Iterable[Value]:
    """Return the keys that only one map has, or whose values are not the same object."""
    if (
        isinstance(before, TrackedMap)
        and isinstance(after, TrackedMap)
        and after.origin is before.entries
    ):
        return [key for key in sorted(after.touched) if before.get(key) is not after.get(key)]
    changed = [key for key, part in after.items() if before.get(key, MISSING) is not part]
    return changed + [key for key in before if key not in after]
