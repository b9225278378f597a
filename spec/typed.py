"""Tells apart values that Python calls equal, such as two named tuples with the same members."""

from collections.abc import Callable, Iterable
from dataclasses import fields, is_dataclass
from functools import cache
from operator import attrgetter
from typing import Any

from malachi_model.spec.maps import Map


class Typed(tuple[Any, ...]):
    """A tuple that equals another only if their members have the same types, at any depth."""

    __slots__ = ()
    __hash__ = tuple.__hash__
    stands_for = tuple
    """The type that it counts as, inside another."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, tuple) and tuple.__eq__(self, other) and _are_alike(self, other)

    def __ne__(self, other: object) -> bool:
        return not self == other


def _are_alike(firsts: Iterable[Any], seconds: Iterable[Any]) -> bool:
    """Whether equal values have the same types, pair by pair."""
    for first, second in zip(firsts, seconds, strict=False):
        if first is not second and not _is_alike(first, second):
            return False
    return True


def _is_alike(first: Any, second: Any) -> bool:  # noqa: ANN401 - any values
    kind: Any = type(first)
    if kind is not type(second) and _counted_type(first) is not _counted_type(second):
        return False
    if isinstance(first, tuple):
        return _are_alike(first, second)
    if kind is Map or isinstance(first, frozenset):
        twins = {key: key for key in second}
        if not _are_alike(first, map(twins.get, first)):
            return False
        return kind is not Map or _are_alike(first.values(), map(second.get, first))
    members = _fields_of(kind)
    return members is None or _are_alike(members(first), members(second))


def _counted_type(value: object) -> object:
    return getattr(type(value), "stands_for", type(value))


@cache
def _fields_of(kind: type) -> Callable[[Any], tuple[Any, ...]] | None:
    """Return the function that lists the fields of a dataclass's value, if it has any."""
    names = [field.name for field in fields(kind)] if is_dataclass(kind) else []
    return attrgetter(*names, "__class__") if names else None  # one name would give no tuple
