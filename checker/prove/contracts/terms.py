"""The terms on which `same_function` runs code, and what annotations say about their values."""

from collections import abc
from dataclasses import dataclass, field
from enum import Enum
from functools import cache
from hashlib import sha256
from types import FunctionType, NoneType, UnionType
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints

from malachi_model.checker.prove.engine.type_hints import is_record
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace

Kind = Any
"""A type as in an annotation, or None if it is not known."""
EAGER = (tuple, list, set, frozenset, dict, Map, sorted, min, max, sum)
"""These use up a generator before they return."""
_COLLECTIONS = (tuple, frozenset, abc.Sequence, abc.Collection)
_MAPS = (Map, abc.Mapping)


@dataclass(frozen=True, slots=True)
class Term:
    """Stands for a value, by a hash of how it was computed."""

    name: str
    kind: Kind = field(default=None, compare=False, repr=False)
    parts: tuple[Term, ...] = field(default=(), compare=False, repr=False)
    """The elements of a tuple that the code has built."""
    value: Any = field(default=None, compare=False, repr=False)
    """The object behind a global name."""


def term(*parts: object, kind: Kind = None) -> Term:
    """Return the term for an operation and its operands."""
    return Term(sha256(repr(parts).encode()).hexdigest(), kind)


def constant(value: object) -> Term:
    """Return the term for a literal."""
    return Term(repr(value), type(value))


def of_global(name: str, value: object) -> Term:
    """Return the term for a module's constant, class or function."""
    return Term(f"global {name}", type(value) if is_plain(type(value)) else None, value=value)


def origin_of(kind: Kind) -> object:
    """Return `tuple` for `tuple[int, ...]`, and None for a type without parameters."""
    return get_origin(kind)


def options_of(kind: Kind) -> tuple[Kind, ...]:
    """Return the members of a union, or else the type alone."""
    return get_args(kind) if origin_of(kind) in (Union, UnionType) else (kind,)


def without_none(kind: Kind) -> Kind:
    """Return `X` for `X | None`, and `int` for `Offset`. Any other union counts as unknown."""
    first, *more = [it for it in options_of(kind) if it is not NoneType] or [None]
    return None if more else getattr(first, "__supertype__", first)


def is_plain(kind: Kind) -> bool:
    """Whether the values of a type never change."""
    if origin_of(kind) in (*_COLLECTIONS, *_MAPS, Union, UnionType):
        return all(part is ... or is_plain(part) for part in get_args(kind))
    kind = getattr(kind, "__supertype__", kind)
    if not isinstance(kind, type):
        return origin_of(kind) is Literal
    return _is_frozen(kind) or issubclass(kind, int | str | bytes | Enum | None)


def _is_frozen(kind: Kind) -> bool:
    return is_record(kind) and (issubclass(kind, tuple) or kind.__dataclass_params__.frozen)


def has_method(kind: Kind, name: str) -> bool:
    """Whether a type is a list or a map with this method, so that looking it up cannot fail."""
    owner = origin_of(kind) or kind
    return owner in (list, *_MAPS) and not name.startswith("_") and name in dir(owner)


@cache
def hints_of(owner: Kind) -> dict[str, Kind]:
    """Return the types of a function's parameters, or of a frozen record's fields."""
    has_hints = isinstance(owner, FunctionType) or _is_frozen(owner)
    return get_type_hints(owner) if has_hints else {}


def result_of(function: object) -> Kind:
    """Return the type of what a global function or class returns."""
    if isinstance(function, FunctionType) and function is not replace:
        return hints_of(function).get("return")
    if function is len:
        return int
    return function if is_plain(function) else None


def method_result(owner: Kind, method: str, count: int) -> Kind:
    """Return the type of what a map's method returns for so many arguments, if it cannot fail."""
    if origin_of(owner) not in _MAPS:
        return None
    key, value = get_args(owner)
    row: Kind = tuple
    results = {
        ("get", 1): value | None,
        ("values", 0): row[value, ...],
        ("items", 0): row[row[key, value], ...],
    }
    return results.get((method, count))


def element_of(kind: Kind, place: int | None = None) -> Kind:
    """Return the type of a collection's elements, or of the one at a place in a tuple."""
    origin, parts = origin_of(kind), get_args(kind)
    if origin is tuple and ... not in parts:
        return parts[place] if place is not None and place < len(parts) else None
    return parts[0] if origin in (*_COLLECTIONS, *_MAPS, list, abc.Iterable) else None
