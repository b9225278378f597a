"""Keys that are equal if and only if no code can tell their values apart.

`Typed` is such a key, but it walks through a whole value for each lookup. A step changes few of a
frontend's fields, and the others are the very objects that an earlier value had. So the key of a
dataclass consists of a number for each field, which is found by the object's `id()` if possible.
"""

from collections.abc import Callable, Hashable
from dataclasses import fields, is_dataclass
from functools import cache
from operator import attrgetter
from typing import Any

from malachi_model.spec.typed import Typed


class ValueKeys:
    """The keys of one search."""

    def __init__(self) -> None:
        self._numbers: dict[Hashable, int] = {}
        self._by_identity: dict[int, int] = {}
        self._kept: list[object] = []
        """Keeps those objects alive, so that no other gets such an `id()`."""

    def of(self, value: Hashable) -> Hashable:
        """Return a value's key. Raises TypeError if it has no hash."""
        parts_of = _parts_getter(type(value))
        if parts_of is None:
            return Typed((value,))
        known = self._by_identity.get
        return tuple([known(id(it)) or self._number_of(it) for it in parts_of(value)])

    def _number_of(self, part: Hashable) -> int:
        return self._numbers.setdefault(Typed((part,)), len(self._numbers) + 1)

    def keep_parts_of(self, value: Hashable) -> None:
        """Remember the fields of a value from which steps will make others."""
        parts_of = _parts_getter(type(value))
        for part in parts_of(value) if parts_of else ():
            if id(part) not in self._by_identity:
                self._by_identity[id(part)] = self._number_of(part)
                self._kept.append(part)


@cache
def _parts_getter(kind: Any) -> Callable[[Any], tuple[Any, ...]] | None:  # noqa: ANN401 - any class
    """Return the function that lists a value's class and fields, if those decide its equality."""
    if not (is_dataclass(kind) and "__dataclass_params__" in vars(kind)):
        return None
    methods = (vars(kind).get(name) for name in ("__eq__", "__hash__"))
    files = {getattr(getattr(it, "__code__", None), "co_filename", None) for it in methods}
    counts = [it.compare and it.hash is not False for it in fields(kind)]
    if files != {"<string>"} or not counts or not all(counts):
        return None
    return attrgetter("__class__", *(it.name for it in fields(kind)))
