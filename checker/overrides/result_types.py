"""Compares what a user's function returns with the type that its caller expects."""

from collections.abc import Iterable
from dataclasses import fields, is_dataclass
from types import NoneType, UnionType
from typing import Any, Literal, NewType, Union, get_args, get_origin

from malachi_model.checker.support.signatures import annotations_of
from malachi_model.checker.support.wording import cut_middle

LONGEST_VALUE = 80
"""How much of a wrong value an error quotes."""


def fits(value: object, kind: object) -> bool:  # noqa: PLR0911 - one case for each kind of type
    """Return whether a value can serve as one of this type. In doubt, it can.

    It looks into tuples, but not into other collections or into the fields of a value.
    """
    origin, parts = get_origin(kind), get_args(kind)
    if isinstance(kind, NewType):
        return fits(value, kind.__supertype__)
    if origin in (Union, UnionType):
        return any(fits(value, each) for each in parts)
    if origin is Literal:
        return value in parts
    if origin is tuple:
        return isinstance(value, tuple | list) and _items_fit(tuple(value), parts)
    base = origin or kind
    if base is Any or not isinstance(base, type):
        return True
    is_collection = issubclass(base, Iterable) and not issubclass(base, str | bytes)
    if is_collection:
        return isinstance(value, Iterable) and not isinstance(value, str | bytes)
    return isinstance(value, base)


def _items_fit(items: tuple[object, ...], kinds: tuple[object, ...]) -> bool:
    if Ellipsis in kinds:
        return all(fits(each, kinds[0]) for each in items)
    return len(items) == len(kinds) and all(map(fits, items, kinds))


def wrong_field(value: object) -> str | None:
    """Name a field of the wrong type in a value, also inside its fields and tuples, if any."""
    if is_dataclass(value):
        kinds = {each.name: each.type for each in fields(value)}
    else:
        kinds = annotations_of(type(value)) if isinstance(value, tuple) else {}
    for name, kind in kinds.items():
        if not fits(getattr(value, name), kind):
            return f"{type(value).__name__}, whose {name} must be {type_text(kind)}"
    parts = value if isinstance(value, tuple | list) else [getattr(value, name) for name in kinds]
    return next(filter(None, map(wrong_field, parts)), None)


def type_text(kind: object) -> str:
    """Return a type in words, without the modules of its classes."""
    origin, parts = get_origin(kind), get_args(kind)
    if isinstance(kind, NewType):
        return type_text(kind.__supertype__)
    if origin in (Union, UnionType):
        return " or ".join(map(type_text, parts))
    if origin is tuple:
        return f"({', '.join(map(type_text, parts))})"
    if origin is Literal:
        return " or ".join(map(repr, parts))
    if kind is Ellipsis:
        return "..."
    return "None" if kind is NoneType else getattr(origin or kind, "__name__", str(kind))


def wrong_result(value: object, kind: object) -> str:
    """Return the rest of a sentence about a function that has returned a value of another type."""
    return f"returns {cut_middle(repr(value), LONGEST_VALUE)}, and must return {type_text(kind)}"
