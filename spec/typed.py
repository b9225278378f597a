"""Tells apart values that Python calls equal, such as two named tuples with the same members."""

from collections.abc import Callable, Iterable
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache
from operator import attrgetter
from types import FunctionType, NoneType
from typing import Any

from malachi_model.spec.maps import Map

ATOMS = frozenset({NoneType, bool, int, str, bytes, FunctionType})


class Typed(tuple[Any, ...]):
    """A tuple that equals another only if all their types and fields do, at any depth."""

    __slots__ = ()
    __hash__ = tuple.__hash__
    stands_for = tuple
    """The type that it counts as, inside another."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, tuple) and tuple.__eq__(self, other) and _are_alike(self, other)

    def __ne__(self, other: object) -> bool:
        return not self == other


def _are_alike(firsts: Iterable[Any], seconds: Iterable[Any]) -> bool:
    """Whether equal values have the same types and fields, pair by pair."""
    for first, second in zip(firsts, seconds, strict=False):
        if first is not second and not _is_alike(first, second):
            return False
    return True


def _is_alike(first: Any, second: Any) -> bool:  # noqa: ANN401 - any values
    kind: Any = type(first)
    if kind is not type(second) and _counted_type(first) is not _counted_type(second):
        return False
    return kind in ATOMS or _has_alike_parts(kind, first, second)


def _has_alike_parts(kind: Any, first: Any, second: Any) -> bool:  # noqa: ANN401 - any values
    if whole := _unseen_by_equality(kind):
        return Typed(whole(first)) == Typed(whole(second))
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


@cache
def _unseen_by_equality(kind: Any) -> Callable[[Any], Iterable[Any]] | None:  # noqa: ANN401 - any class
    """Return the function that lists all of a value, unless `==` is known to look at all of it."""
    if issubclass(kind, Enum | type) or hasattr(kind, "stands_for"):
        return None
    if (members := _fields_of(kind)) is not None:
        is_generated = (
            getattr(getattr(kind.__eq__, "__code__", None), "co_filename", "") == "<string>"
        )
        is_whole = (
            is_generated and "__eq__" in vars(kind) and all(it.compare for it in fields(kind))
        )
        return None if is_whole else members
    if issubclass(kind, tuple) and kind.__eq__ is tuple.__eq__ and not kind.__dictoffset__:
        return None
    if kind.__module__.startswith("malachi_model.") or kind in {frozenset, Map}:
        return None
    return _content_of


def _content_of(value: Any) -> Iterable[Any]:  # noqa: ANN401 - any value
    """List what a copy of a value would get. For example, that tells 0.0 from -0.0."""
    kind = type(value)
    if not isinstance(kind.__eq__, FunctionType) and not hasattr(value, "__dict__"):
        return (repr(value),)
    _, arguments, *state = value.__reduce_ex__(2)
    return (arguments[1:], *state[:1]) if arguments[:1] == (kind,) else (arguments, *state[:1])
