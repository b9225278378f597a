"""Compares the values of two versions by structure, because each has its own classes."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache
from typing import Any

from malachi_model.checker.support.differences import ABSENT, PathChange, format_scalar, shown
from malachi_model.extensions.tools.compare.results import SIDES, Gap

PLAIN = frozenset({int, str, bytes, bool, float, type(None)})
Places = tuple[PathChange, ...]


@cache
def fields_of(kind: type) -> tuple[str, ...] | None:
    """Return the field names of a dataclass or a named tuple, or None for any other type.

    A field that is neither given nor compared, like the machine's `step`, is no part of a value.
    """
    if is_dataclass(kind):
        return tuple(each.name for each in fields(kind) if each.init or each.compare)
    return getattr(kind, "_fields", None) if issubclass(kind, tuple) else None


def is_sequence(kind: type) -> bool:
    """Return whether a type is a list, or a tuple without names, like a message's arguments."""
    return issubclass(kind, tuple | list) and fields_of(kind) is None


def is_same(old: object, new: object) -> bool:
    """Return whether two values are equal, and their classes have the same name."""
    return (type(old).__name__, old) == (type(new).__name__, new)


def shape_of(kind: type) -> tuple[str, ...]:
    """Return the name of a class, followed by the names of its fields."""
    return kind.__name__, *(fields_of(kind) or ())


def field_paths(places: Iterable[PathChange]) -> tuple[str, ...]:
    """Return the distinct field paths at which values differ, without map keys and indices."""
    return tuple(sorted({re.sub(r"\[.*?\]", "", each.path) for each in places}))


def split_by_field(place: PathChange) -> Places:
    """Break a difference down into fields, if one value's class is a subclass of the other's.

    Any other difference is returned unchanged.
    """
    kinds: tuple[type, type] = type(place.before), type(place.after)
    # Each version has classes of its own, so ancestors are compared by name.
    old, new = ({each.__name__ for each in kind.__mro__} for kind in kinds)
    if not (old < new or new < old):
        return (place,)
    names = dict.fromkeys(name for kind in kinds for name in fields_of(kind) or ())
    pairs = ((name, *(getattr(each, name, ABSENT) for each in place[1:])) for name in names)
    found = (ValueComparer().diff(one, other, f"{place.path}.{name}") for name, one, other in pairs)
    return tuple(each for some in found for each in some) or (place,)


class ValueComparer:
    """Compares values of two versions on the fields that both have.

    A field that only one version has is noted as not compared. It is still part of that version's
    state, so any effect of it shows later in the shared fields. The same holds for functions, which
    cannot be compared.
    """

    def __init__(
        self, shared: Collection[tuple[str, ...]] = (), ignored: Collection[str] = ()
    ) -> None:
        self._ignored = ignored
        """The names of the classes and fields that are not compared, such as `History.holes`."""
        self._shared = shared
        """The name and field names of each class that both versions have."""
        self.gaps: list[Gap] = []
        self._fields: dict[tuple[type, type], tuple[str, ...] | None] = {}
        self._known: dict[tuple[int, int], tuple[Places, object, object]] = {}
        """A cache of comparison results, keyed by the `id()` of both values.

        It helps because states share most of their objects. It keeps the values alive, so that no
        `id()` is reused.
        """

    def diff(self, old: object, new: object, path: str = "") -> Places:
        """Return the differences between two values, each at the innermost field that differs."""
        if old is new or (type(old) in PLAIN and type(old) is type(new) and old == new):
            return ()
        key = id(old), id(new)
        known = self._known.get(key)
        if known is None:
            known = self._known[key] = tuple(self._nested_differences(old, new)), old, new
        # The cached differences (`known[0]`) have paths relative to the two values.
        return known[0] and tuple(each._replace(path=path + each.path) for each in known[0])

    def is_opaque(self, value: object) -> bool:
        """Return whether a value cannot be compared, such as a function."""
        return callable(value)

    def _nested_differences(self, old: Any, new: Any) -> Iterator[PathChange]:  # noqa: ANN401 - any values
        """Yield the differences between two values, by descending into their structure."""
        kinds = type(old), type(new)
        if kinds not in self._fields:
            self._fields[kinds] = self._common_fields(*kinds)
        if (names := self._fields[kinds]) is not None:
            for name in names:
                yield from self.diff(getattr(old, name), getattr(new, name), f".{name}")
        elif isinstance(old, Mapping) and isinstance(new, Mapping):
            yield from self._map_differences(old, new)
        elif isinstance(old, AbstractSet) and isinstance(new, AbstractSet):
            yield from self._map_differences(
                {each: each for each in old}, {each: each for each in new}
            )
        elif all(map(is_sequence, kinds)) and len(old) == len(new):
            for at, pair in enumerate(zip(old, new, strict=True)):
                yield from self.diff(*pair, f"[{at}]")
        elif isinstance(old, Enum) and isinstance(new, Enum):
            yield from self.diff(old.value, new.value)
        elif not (is_same(old, new) or all(map(self.is_opaque, (old, new)))):
            yield PathChange("", old, new)

    def _map_differences(self, old: Mapping[Any, Any], new: Mapping[Any, Any]) -> list[PathChange]:
        """Return the differences between two maps, sorted by path."""
        left = dict(new.items())
        found: list[PathChange] = []
        for key, value in old.items():
            # A key of the old version's class equals no new key, so it is matched by structure.
            alike = (each for each in left if not self.diff(key, each))
            other = left.pop(key if key in left else next(alike, ABSENT), ABSENT)
            if self.diff(value, other):
                found.extend(self.diff(value, other, f"[{format_value(key)}]"))
        found += (
            PathChange(f"[{format_value(key)}]", ABSENT, value) for key, value in left.items()
        )
        return sorted(found, key=lambda each: each.path)

    def _common_fields(self, old: type, new: type) -> tuple[str, ...] | None:
        """Return the fields on which two types can be compared, or None if they are unrelated.

        A field that only one of them has is noted in `gaps`.
        """
        before, after = fields_of(old), fields_of(new)
        if before is None or after is None:
            return None
        if old.__name__ != new.__name__:
            # A model may rename its own classes. The name of a reply or a command is behaviour.
            is_inner = all(".checker." in each.__module__ for each in (old, new))
            if not is_inner or all(shape_of(each) in self._shared for each in (old, new)):
                return None
            self.gaps.append(Gap("declaration", old.__name__, f"taken to be {new.__name__} now"))
        for side, kind, own, other in zip(
            SIDES, (old, new), (before, after), (after, before), strict=True
        ):
            said = f"a field that only the {side} version has"
            lacking = (name for name in own if name not in other)
            self.gaps += (Gap("declaration", f"{kind.__name__}.{name}", said) for name in lacking)
        common = (name for name in before if name in after)
        ignored = {*self._ignored}
        return tuple(
            name for name in common if not {new.__name__, f"{new.__name__}.{name}"} & ignored
        )


def format_value(value: object) -> str:
    """Format a value for readers, with enums as their values, such as `sealed`."""
    return shown(value, lambda one: str(one.value) if isinstance(one, Enum) else format_scalar(one))
