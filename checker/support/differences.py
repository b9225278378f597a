"""Compares two nested values and lists the paths at which they differ."""

from collections.abc import Callable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import fields, is_dataclass
from typing import Any, NamedTuple


class Absent:
    """A placeholder for a value that is missing on one side of a comparison."""

    def __repr__(self) -> str:
        return "nothing"


ABSENT = Absent()
Names = Mapping[type, Any]
"""The types whose values are printed by a name, each with the function that returns it."""
NO_NAMES: Names = {}


class PathChange(NamedTuple):
    """One place where two values differ."""

    path: str
    """The path to the differing member, in Python syntax: `offsets[t.0]`, `heads[2].end`."""
    before: object
    after: object


class Compound(NamedTuple):
    """The members of a list, dict or object, and the information needed to print them."""

    members: dict[str, object]
    """The members, keyed by the last part of their path: `.end`, `[2]`."""
    opening: str
    """The string printed before the members: `(` for a tuple, `Segment(` for a class."""
    closing: str
    has_names: bool
    """Whether the members are printed with their names."""


def differences(
    before: object, after: object, path: str = "", names: Names = NO_NAMES
) -> tuple[PathChange, ...]:
    """Return the innermost paths at which two values differ, in a stable order.

    Recurses into dataclasses, named tuples, tuples, lists, mappings and sets. Equal values of the
    same kind do not differ; values of different kinds differ as a whole.
    """
    return tuple(_differences_at(before, after, path, names))


def diff_lines(before: Mapping[str, object], after: Mapping[str, object]) -> tuple[str, ...]:
    """Return one line `path: old -> new` for each difference between two states."""
    found = (each for name in before for each in differences(before[name], after[name], name))
    return tuple(f"{each.path}: {shown(each.before)} -> {shown(each.after)}" for each in found)


def format_scalar(value: object) -> str:
    """Format a value that has no members, such as a number or a function."""
    if callable(value):
        # A function's own text names where it lies in memory, which no two processes share.
        return str(getattr(value, "__qualname__", type(value).__qualname__))
    return value if isinstance(value, str) else "none" if value is None else repr(value)


def shown(
    value: object, leaf: Callable[[object], str] = format_scalar, names: Names = NO_NAMES
) -> str:
    """Format a value with all its members, as a string that is the same in every process.

    `leaf` formats the values that have no members.
    """
    if type(value) in names:
        return str(names[type(value)](value))
    content = as_compound(value, names)
    if content is None:
        return leaf(value)
    if content.has_names:
        sign = ": " if isinstance(value, Mapping) else "="
        inside = [
            f"{name.strip('.[]')}{sign}{shown(x, leaf, names)}"
            for name, x in content.members.items()
        ]
    else:
        inside = [shown(each, leaf, names) for each in content.members.values()]
    return content.opening + ", ".join(inside) + content.closing


def as_compound(value: object, names: Names = NO_NAMES) -> Compound | None:
    """Return the members of a compound value, or None for a scalar."""
    if is_dataclass(value) and not isinstance(value, type):
        # A field without `init` may never have been set.
        names_set = (each.name for each in fields(value) if each.init or hasattr(value, each.name))
        named = {f".{name}": getattr(value, name) for name in names_set}
        return Compound(named, f"{type(value).__name__}(", ")", has_names=True)
    if isinstance(value, tuple) and hasattr(value, "_fields"):
        named = {f".{name}": each for name, each in zip(value._fields, value, strict=True)}
        return Compound(named, f"{type(value).__name__}(", ")", has_names=True)
    if isinstance(value, tuple | list):
        placed = {f"[{index}]": each for index, each in enumerate(value)}
        opening, closing = "()" if isinstance(value, tuple) else "[]"
        return Compound(placed, opening, closing, has_names=False)
    if isinstance(value, Mapping):
        keyed = {f"[{shown(key, names=names)}]": each for key, each in value.items()}
        return Compound(dict(sorted(keyed.items())), "{", "}", has_names=True)
    if isinstance(value, AbstractSet):
        held = {f"[{shown(each, names=names)}]": each for each in value}
        return Compound(dict(sorted(held.items())), "{", "}", has_names=False)
    return None


def _differences_at(before: object, after: object, path: str, names: Names) -> Iterator[PathChange]:
    """Yield the innermost differences between two values, with paths that begin with `path`."""
    if type(before) is not type(after):
        yield PathChange(path, before, after)
        return
    if before == after:
        return
    left, right = as_compound(before, names), as_compound(after, names)
    if left is None or right is None or type(before) in names:
        yield PathChange(path, before, after)
        return
    for name in left.members | right.members:
        inside = left.members.get(name, ABSENT), right.members.get(name, ABSENT)
        yield from _differences_at(*inside, (path + name).removeprefix("."), names)
