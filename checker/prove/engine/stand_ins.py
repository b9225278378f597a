"""Lazy and symbolic substitutes for the reference's values during symbolic execution.

A field of a frontend gets its arbitrary value only when it is first read, so that no execution path
forks on a field that nothing uses. An `AnyRun` is one value that counts as any number of records.
While paths are explored, the modules of the reference see a `len` that counts the records in an
`AnyRun`, and caching functions are evaluated again on each path.
"""

import builtins
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, fields, is_dataclass
from enum import Enum
from functools import _lru_cache_wrapper, lru_cache
from types import MethodType
from typing import Any, ClassVar, Generic, Self, TypeVar, cast

from malachi_model.checker.model.malachi.invariants.projection import (
    IdentityCached,
    listing_in,
    seen_by,
    segments_in,
)
from malachi_model.checker.model.malachi.mechanisms.variables import RANGE, TOPIC
from malachi_model.checker.prove.engine.integers import is_symbolic, value_of
from malachi_model.checker.prove.engine.paths import Draw, active_draw
from malachi_model.checker.support.checkouts import SCOPED
from malachi_model.checker.versions.patching import Patch, replaced
from malachi_model.reference import store
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import Listing, Seen
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Count, Millis, RangeId, Record, Roll, State

_CACHE_IGNORES = ("_LISTINGS", "builtins", "id", "sys")  # a memo, `len`, and the loaded modules

Key = TypeVar("Key")
Value = TypeVar("Value")


class LazyMap(Generic[Key, Value]):
    """A map with at most one entry, whose symbolic value is chosen when the map is first read."""

    def __init__(self, name: str, key: Key, make: Callable[[Draw], Value | None]) -> None:
        self.name = name
        self.key = key
        self.make = make

    def _materialised(self) -> Map[Key, Value]:
        """Return this map as an ordinary `Map`. The first call on a path chooses its entry."""
        value = active_draw().once(self.name, self.make)
        return Map() if value is None else Map({self.key: value})

    def get(self, key: Key, default: Value | None = None) -> Value | None:
        """Return the value of a key, or `default`."""
        return self._materialised().get(key, default)

    def __getitem__(self, key: Key) -> Value:
        return self._materialised()[key]

    def __contains__(self, key: Key) -> bool:
        return key in self._materialised()

    def __iter__(self) -> Iterator[Key]:
        return iter(self._materialised())

    def __len__(self) -> int:
        return len(self._materialised())

    def items(self) -> Iterator[tuple[Key, Value]]:
        """Return an iterator over the entries."""
        return iter(self._materialised().items())

    def values(self) -> Iterator[Value]:
        """Return an iterator over the values."""
        return iter(self._materialised().values())

    def set(self, key: Key, value: Value) -> Map[Key, Value]:
        """Return a copy of the map in which `key` has this value.

        If `key` is the map's only possible key, the old lazy entry is not evaluated.
        """
        return Map({key: value}) if key == self.key else self._materialised().set(key, value)

    def delete(self, key: Key) -> Map[Key, Value]:
        """Return a map without the key."""
        return self._materialised().delete(key)

    def update(self, entries: Mapping[Key, Value]) -> object:
        """Return a map with these entries set, or this lazy map if there are no entries."""
        return self._materialised().update(entries) if entries else self

    def __eq__(self, other: object) -> bool:
        if self is other:
            return True
        theirs = other._materialised() if isinstance(other, LazyMap) else other
        return self._materialised() == theirs

    def __hash__(self) -> int:
        raise TypeError("a lazy symbolic value cannot be hashed")


def lazy_map(name: str, key: Key, make: Callable[[Draw], Value | None]) -> Map[Key, Value]:
    """Return a map with at most one entry, which `make` creates when the map is first read."""
    return cast("Map[Key, Value]", LazyMap(name, key, make))


class LazyTuple(Generic[Value]):
    """A tuple that is one of several options; the choice is made when it is first read."""

    def __init__(self, name: str, options: tuple[tuple[Value, ...], ...]) -> None:
        self.name = name
        self.options = options

    def _materialised(self) -> tuple[Value, ...]:
        """Return the tuple that this path has chosen. The first call makes that choice."""
        return active_draw().once(self.name, lambda draw: draw.pick(self.name, self.options))

    def __getitem__(self, place: int) -> Value:
        return self._materialised()[place]

    def __iter__(self) -> Iterator[Value]:
        return iter(self._materialised())

    def __len__(self) -> int:
        return len(self._materialised())

    def __eq__(self, other: object) -> bool:
        return self is other or (isinstance(other, LazyTuple | tuple) and (*self,) == (*other,))

    def __hash__(self) -> int:
        return hash(self._materialised())


def lazy_tuple(name: str, options: tuple[tuple[Value, ...], ...]) -> tuple[Value, ...]:
    """Return a tuple that is one of `options`; the choice is made when it is first read."""
    return cast("tuple[Value, ...]", LazyTuple(name, options))


class LazyRoll(Roll):
    """A roll whose `fence_sent_at` gets its symbolic value only when it is first read."""

    __slots__ = ("make", "name")

    # What `replace` makes of it is a plain roll.
    __class__ = Roll  # type: ignore[assignment] # what isinstance answers by

    name: str
    make: Callable[[Draw], Millis | None]

    @property
    def fence_sent_at(self) -> Millis | None:
        """The time at which the fence was last sent, or None."""
        return active_draw().once(self.name, self.make)

    def __eq__(self, other: object) -> bool:
        if self is other:
            return True
        if not isinstance(other, Roll):
            return NotImplemented
        return all(getattr(self, each.name) == getattr(other, each.name) for each in fields(Roll))

    def __hash__(self) -> int:
        raise TypeError("a lazy symbolic value cannot be hashed")


def lazy_roll(roll: Roll, name: str, make: Callable[[Draw], Millis | None]) -> Roll:
    """Return a copy of a roll whose `fence_sent_at` is created by `make` when it is first read."""
    held = object.__new__(LazyRoll)
    for each in fields(Roll):
        if each.name != "fence_sent_at":
            object.__setattr__(held, each.name, getattr(roll, each.name))
    object.__setattr__(held, "name", name)
    object.__setattr__(held, "make", make)
    return held


class LazyRanges(frozenset):  # type: ignore[type-arg] # of range ids
    """A lazy set that either is empty or holds the proof's single range.

    Which of the two is decided when the set is first read.
    """

    name: str

    def __contains__(self, _range_id: object) -> bool:
        # The sign of an unknown serves as the arbitrary bool.
        return active_draw().once(self.name, lambda draw: draw.integer(self.name)) > 0

    def __sub__(self, _other: object) -> frozenset[RangeId]:
        # There is only one range, so taking it away leaves nothing, whatever the set held.
        return frozenset()

    def __or__(self, other: Any) -> frozenset[RangeId]:  # noqa: ANN401 - a set of that range
        # `other` has the only range, so the union does not depend on this set.
        return frozenset(other)


def _segments_in_view(front: Frontend) -> Listing:
    return segments_of(metadata_of(front.view, TOPIC), RANGE)


_SHOWN: Mapping[str, tuple[Callable[[Frontend], object], Callable[[Frontend], object]]] = {
    "counter": (lambda front: front.offsets, lambda front: front.offsets.get(RANGE)),
    "sequence": (lambda front: front.sequences, lambda front: front.sequences.get(RANGE)),
    "head": (lambda front: front.heads, lambda front: front.heads.get(RANGE)),
    "owed": (lambda front: front.rolling, lambda front: front.rolling.get(RANGE)),
    "awaited": (lambda front: front.fencing, lambda front: front.fencing.get(RANGE)),
    "listing": (lambda front: front.view, _segments_in_view),
    "journal": (lambda front: front.journal, lambda front: front.journal or ()),
    "is_recovered": (lambda front: front.unrecovered, lambda front: RANGE not in front.unrecovered),
    "is_guessed": (lambda front: front.guessed, lambda front: RANGE in front.guessed),
}
"""How to compute each field of `Seen`, the summary of a frontend that invariants receive.

Each field has two functions. The first returns the frontend's attribute that the field comes from,
and the second the field's value.
"""


class LazySeen:
    """A lazy version of `spec.truth.Seen`, the summary of a frontend that invariants receive.

    Each field is computed only when it is read. When two instances are compared, a field is not
    computed if both take it from the same object.
    """

    __class__ = Seen  # type: ignore[assignment] # what isinstance answers by
    __dataclass_fields__: ClassVar = {each.name: each for each in fields(Seen)}
    next_offset = Seen.next_offset

    def __init__(self, front: Frontend, changes: Mapping[str, object] | None = None) -> None:
        self.front = front
        self.changes = changes or {}

    def copy_with(self, **changes: object) -> "LazySeen":
        """Return a copy with some fields replaced, without evaluating any lazy field."""
        return LazySeen(self.front, {**self.changes, **changes})

    @property
    def is_retired(self) -> bool:
        """Whether the view lists the range as sealed. As in `Seen`, comparisons ignore this."""
        block = metadata_of(self.front.view, TOPIC).ranges.get(RANGE)
        return block is not None and block.state is State.SEALED

    def __getattr__(self, name: str) -> object:
        if name in self.changes:
            return self.changes[name]
        if name not in _SHOWN:
            raise AttributeError(name)
        return _SHOWN[name][1](self.front)

    def __eq__(self, other: object) -> bool:
        if type(other) is not LazySeen:
            return all(getattr(self, name) == getattr(other, name) for name in _SHOWN)
        return all(
            self._has_same_source(other, name) or getattr(self, name) == getattr(other, name)
            for name in _SHOWN
        )

    def _has_same_source(self, other: "LazySeen", name: str) -> bool:
        """Return whether both objects compute the named field from the identical frontend value."""
        if name in self.changes or name in other.changes:
            return False
        where, _ = _SHOWN[name]
        return where(self.front) is where(other.front)

    def __hash__(self) -> int:
        raise TypeError("a lazy symbolic value cannot be hashed")


KEEPING = tuple(
    f"malachi_model.{each.replace('/', '.')}."
    for each in (
        "checker/model/malachi/invariants",
        "checker/model/malachi/guarantees",
        *SCOPED,
        "checker/prove",
    )
)
"""The name prefixes of the modules whose caches symbolic execution must bypass.

Their cached results depend on integers, so they may be wrong on another execution path.
"""
MEASURED = ("malachi_model.reference.", "malachi_model.spec.", *KEEPING)
"""The name prefixes of the modules in which symbolic execution replaces `len`.

The new `len` counts an `AnyRun` (one value for many records) as that many records.
"""
UNMEASURED = frozenset(
    {
        "malachi_model.checker.prove.engine.formulas",
        "malachi_model.checker.prove.engine.implication",
        "malachi_model.checker.prove.repaired.scenes",
        "malachi_model.checker.prove.engine.integers",
        "malachi_model.checker.prove.engine.paths",
        "malachi_model.checker.prove.engine.regions",
        "malachi_model.checker.prove.engine.solving",
        "malachi_model.checker.prove.engine.stand_ins",
        "malachi_model.checker.prove.documented.symbolic_search",
    }
)
"""The modules that symbolic execution does not patch, although `MEASURED` matches them.

They handle no records, and their cached results are valid on every execution path.
"""
JUDGING = "malachi_model.spec.laws."
"""The name prefix of the invariants' modules, in which symbolic execution patches `replace`.

The patched function copies a `LazySeen` without evaluating its lazy fields.
"""


ONE = Count(1)


_LISTINGS: dict[int, tuple[View, Listing]] = {}
"""A cache of each view's list of segments, by the view's `id()`.

The view is stored too, so that its `id()` is not reused.
"""
MOST_LISTINGS = 1 << 10


def cached_listing(view: View, _topic: object = TOPIC) -> Listing:
    """Return the segments that a view lists for the single range `RANGE`, with caching.

    All segment ids are concrete, so sorting them does not fork the execution path.
    """
    if type(view.vnodes) is not Map:
        # It is drawn when it is looked at, on each path for itself.
        return segments_of(metadata_of(view, TOPIC), RANGE)
    if id(view) not in _LISTINGS:
        if len(_LISTINGS) >= MOST_LISTINGS:
            _LISTINGS.clear()
        _LISTINGS[id(view)] = view, segments_of(metadata_of(view, TOPIC), RANGE)
    return _LISTINGS[id(view)][1]


def lazy_replace(some: object, **changes: object) -> object:
    """Copy a dataclass with some fields replaced, without evaluating those of a `LazySeen`."""
    if type(some) is LazySeen:
        return some.copy_with(**changes)
    return replace(cast("Any", some), **changes)


def lazy_seen_by(front: Frontend, _range_id: RangeId = RANGE) -> LazySeen:
    """Return what a frontend knows about the proof's single range, with lazy fields."""
    return LazySeen(front)


INSTEAD: dict[object, object] = {
    seen_by: lazy_seen_by,
    segments_in: cached_listing,
    listing_in: cached_listing,
}
"""The substitute for each caching function during symbolic execution."""


class SymbolicLength:
    """A sequence whose length may be a symbolic integer."""

    size: int

    def _from_start(self, index: int | None, default: int) -> int:
        """Resolve a missing or negative index as Python does for a tuple."""
        if index is None:
            return default
        return index if index >= 0 else index + self.size


class Blob(SymbolicLength, bytes):
    """A placeholder for bytes of which only the length matters."""

    def __new__(cls, size: int) -> Self:
        """Create a placeholder for `size` bytes."""
        blob = super().__new__(cls)
        blob.size = size
        return blob

    def __eq__(self, other: object) -> bool:
        return self is other or (isinstance(other, Blob) and self.size == other.size)

    def __hash__(self) -> int:
        return hash(self.size)


@dataclass(frozen=True, slots=True)
class AnyRun(Record):
    """One value that represents any number of consecutive records; `offset` is the first one's."""

    count: Count = ONE


def run_of(count: int, byte_size: int, overhead: int) -> AnyRun:
    """Return an `AnyRun` of `count` records that take `byte_size` bytes, `overhead` included."""
    return AnyRun(key=None, value=Blob(byte_size - overhead), count=Count(count))


def symbolic_len(some: object) -> int:
    """Return the length like `len`, but count an `AnyRun` as the records that it represents."""
    if isinstance(some, SymbolicLength):
        return some.size
    if isinstance(some, tuple | list):
        for each in some:
            if isinstance(each, AnyRun):
                return sum((each.count if isinstance(each, AnyRun) else 1) for each in some)
    return builtins.len(cast("tuple[object, ...]", some))


@lru_cache(1)
def _modules_to_patch(modules: tuple[str, ...]) -> list[str]:
    """Return the names of the modules in which symbolic execution patches `len` and caches."""
    return [name for name in modules if name.startswith((*MEASURED, JUDGING, *KEEPING))]


def symbolic_lengths() -> AbstractContextManager[None]:
    """Within the `with` block, patch the reference so that it can run on symbolic records.

    `len` then counts an `AnyRun` (one value for many records) as that many records, and caches are
    bypassed. A nested block has no further effect.
    """
    return replaced(_symbolic_patches())


def _symbolic_patches() -> Iterator[Patch]:
    if "len" in vars(store):
        return
    keepers = _lru_cache_wrapper, IdentityCached
    for name in _modules_to_patch(tuple(sys.modules)):
        module = sys.modules[name]
        if name.startswith(MEASURED) and name not in UNMEASURED and "len" not in vars(module):
            yield Patch(module, "len", symbolic_len)
        if name.startswith(JUDGING) and vars(module).get("replace") is replace:
            yield Patch(module, "replace", lazy_replace)
        if name.startswith(KEEPING) and name not in UNMEASURED:
            for word, value in list(vars(module).items()):
                memo = value.__self__ if isinstance(value, MethodType) else value
                if isinstance(memo, keepers):
                    yield Patch(module, word, INSTEAD.get(memo, memo.__wrapped__))


def with_concrete_integers(value: object, values: Mapping[str, int]) -> object:
    """Return a value with each unknown in it replaced by its concrete integer."""
    if is_symbolic(value):
        return value_of(value, values)
    if isinstance(value, Blob):
        return Blob(value_of(value.size, values))
    if isinstance(value, Map):
        return Map((key, with_concrete_integers(each, values)) for key, each in value.items())
    if isinstance(value, tuple | list):
        return _concretise_tuple(value, values)
    if is_dataclass(value) and not isinstance(value, type | Enum):
        found = {each.name: getattr(value, each.name) for each in fields(value)}
        changed = {
            name: new
            for name, held in found.items()
            if (new := with_concrete_integers(held, values)) is not held
        }
        return replace(value, **changed) if changed else value
    return value


def _concretise_tuple(
    value: tuple[object, ...] | list[object], values: Mapping[str, int]
) -> object:
    """Return a tuple or list of the same type, with `values` in place of its unknowns."""
    row = [with_concrete_integers(each, values) for each in value]
    if all(one is other for one, other in zip(row, value, strict=True)):
        return value
    make: Callable[..., object] = type(value)
    return make(*row) if hasattr(value, "_fields") else make(row)
