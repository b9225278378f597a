"""Keys that are equal if and only if no code can tell their values apart.

`Typed` is such a key, but it walks through a whole value for each lookup. A step changes little of
a value, and the rest consists of the very objects that an earlier value had. So each part gets a
number for its *shape*: its type, and the numbers of its own parts. An earlier object's number is
found by its `id()`. Values of one shape are alike, and only a new shape needs `Typed`.
"""

from collections.abc import Callable, Hashable, Iterable
from dataclasses import fields, is_dataclass
from functools import cache
from operator import attrgetter
from typing import Any

from malachi_model.spec.maps import Map
from malachi_model.spec.typed import ATOMS, Typed


class ValueKeys:
    """The keys of one search."""

    def __init__(self) -> None:
        self._keys: dict[Typed, int] = {}
        self._key_of_shape: dict[int, int] = {}
        self._shapes: dict[Hashable, int] = {}
        self._by_identity: dict[int, int] = {}
        self._kept: list[object] = []
        """Keeps those objects alive, so that no other gets such an `id()`."""

    def of(self, value: Hashable) -> Hashable:
        """Return a value's key. Raises TypeError if it has no hash."""
        shape = self._shape_of(value, is_kept=False)
        if shape not in self._key_of_shape:
            self._key_of_shape[shape] = self._keys.setdefault(Typed((value,)), shape)
        return self._key_of_shape[shape]

    def keep_parts_of(self, value: Hashable) -> None:
        """Remember the parts of a value from which steps will make others."""
        self._shape_of(value, is_kept=True)

    def _shape_of(self, value: Hashable, *, is_kept: bool) -> int:
        kind, known = type(value), self._by_identity.get
        shape: Hashable
        if kind in ATOMS:
            shape = kind, value
        elif parts_of := _parts_getter(kind):
            parts = [known(id(it)) or self._shape_of(it, is_kept=is_kept) for it in parts_of(value)]
            shape = kind, *parts
        else:
            shape = kind, Typed((value,))
        number = self._shapes.setdefault(shape, len(self._shapes) + 1)
        if is_kept:
            self._by_identity[id(value)] = number
            self._kept.append(value)
        return number


@cache
def _parts_getter(kind: Any) -> Callable[[Any], Iterable[Any]] | None:  # noqa: ANN401 - any class
    """Return the function that lists a value's parts, if those are all that there is to it."""
    if kind is Map:
        return lambda value: (*value.keys(), *value.values())
    if kind is frozenset:
        return iter
    if issubclass(kind, tuple):
        return tuple.__iter__ if kind.__eq__ is tuple.__eq__ and not kind.__dictoffset__ else None
    if not (is_dataclass(kind) and "__dataclass_params__" in vars(kind)):
        return None
    methods = (vars(kind).get(name) for name in ("__eq__", "__hash__"))
    files = {getattr(getattr(it, "__code__", None), "co_filename", None) for it in methods}
    counts = [it.compare and it.hash is not False for it in fields(kind)]
    if files != {"<string>"} or not counts or not all(counts):
        return None
    return attrgetter("__class__", *(it.name for it in fields(kind)))
