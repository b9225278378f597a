"""Lazy and symbolic substitutes for the reference's values during symbolic execution.

A field of a frontend gets its arbitrary value only when it is first read, so that no execution path
forks on a field that nothing uses. An `AnyRun` is one value that counts as any number of records.
While paths are explored, the modules of the reference see a `len` that counts the records in an
`AnyRun`, and caching functions are evaluated again on each path.
"""

import builtins
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, fields, is_dataclass
from enum import Enum
from functools import _lru_cache_wrapper, lru_cache
from operator import methodcaller
from types import MethodType
from typing import Any, ClassVar, NoReturn, cast

from malachi_model.checker.invariants.projection import (
    IdentityCached,
    journal_of,
    listing_in,
    seen_by,
)
from malachi_model.checker.prove.engine.integers import (
    is_asked_by_the_reference,
    is_symbolic,
    value_of,
)
from malachi_model.checker.prove.engine.loops import note_loop
from malachi_model.checker.prove.engine.paths import Draw, active_draw
from malachi_model.checker.prove.engine.proxies import StandIn, UnsupportedError
from malachi_model.checker.rules.first_topic import RANGE, TOPIC
from malachi_model.checker.support.checkouts import SCOPED
from malachi_model.checker.versions.patching import Patch, replaced
from malachi_model.reference import producing, reading, store
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import Listing, Seen
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Count, Millis, RangeId, Record, Roll, State

_CACHE_IGNORES = ("_LISTINGS", "builtins", "id", "sys")  # a memo, `len`, and the loaded modules


class MapStandIn(StandIn, dict):  # type: ignore[type-arg, misc] # only its storage is used
    """Stands for the `Map` that `real_value` returns.

    It is a dict only for `Map(value)` and `update(value)`. Those take anything else for a sequence
    of pairs, and so would take the id of a range for a key and a value.
    """

    real_type = Map

    def __iter__(self) -> Iterator[Any]:
        # `Map` goes through the keys, and reads their values from the dict's own storage.
        entries: Map[Any, Any] = self.real_value()
        dict.clear(self)
        dict.update(self, entries.items())
        return iter(entries)


# No method of a dict may answer in place of the map's.
for _method in sorted({*vars(dict)} - {*dir(StandIn), "__class_getitem__"}):
    setattr(MapStandIn, _method, property(methodcaller("__getattr__", _method)))


@Sequence.register  # for patterns such as `case [first, *_]`
class TupleStandIn(StandIn):
    """Stands for a tuple."""

    real_type = tuple


class LazyMap[Key, Value](MapStandIn):
    """A map with at most one entry, whose symbolic value is chosen when the map is first read."""

    def __init__(self, name: str, key: Key, make: Callable[[Draw], Value | None]) -> None:
        self.name = name
        self.key = key
        self.make = make

    def real_value(self) -> Map[Key, Value]:
        """Return this map as an ordinary `Map`. The first call on a path chooses its entry."""
        value = active_draw().once(self.name, self.make)
        return Map() if value is None else Map({self.key: value})

    def set(self, key: Key, value: Value) -> Map[Key, Value]:
        """Return a copy of the map in which `key` has this value.

        If `key` is the map's only possible key, the old lazy entry is not evaluated.
        """
        return Map({key: value}) if key == self.key else self.real_value().set(key, value)

    def update(self, entries: Mapping[Key, Value]) -> object:  # type: ignore[override] # as for `Map`
        """Return a map with these entries set, or this lazy map if there are no entries."""
        changes = Map(entries)
        return self.real_value().update(changes) if changes else self


def lazy_map[Key, Value](
    name: str, key: Key, make: Callable[[Draw], Value | None]
) -> Map[Key, Value]:
    """Return a map with at most one entry, which `make` creates when the map is first read."""
    return cast("Map[Key, Value]", LazyMap(name, key, make))


class LazyTuple[Value](TupleStandIn):
    """A tuple that is one of several options; the choice is made when it is first read."""

    def __init__(self, name: str, options: tuple[tuple[Value, ...], ...]) -> None:
        self.name = name
        self.options = options

    def real_value(self) -> tuple[Value, ...]:
        """Return the tuple that this path has chosen. The first call makes that choice."""
        return active_draw().once(self.name, lambda draw: draw.pick(self.name, self.options))

    def __hash__(self) -> int:
        return hash(self.real_value())


def lazy_tuple[Value](name: str, options: tuple[tuple[Value, ...], ...]) -> tuple[Value, ...]:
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


class LazyRanges(StandIn):
    """A lazy set that either is empty or holds the proof's single range.

    Which of the two is decided when the set is first read.
    """

    real_type = frozenset

    def __init__(self, name: str, range_id: RangeId) -> None:
        self.name = name
        self.range_id = range_id

    def real_value(self) -> frozenset[RangeId]:
        """Return the set that this path has chosen. The sign of an unknown makes that choice."""
        sign = active_draw().once(self.name, lambda draw: draw.integer(self.name))
        return frozenset({self.range_id} if sign > 0 else ())

    # If `other` has the only range, these results do not depend on this set, which stays unread.

    def __sub__(self, other: frozenset[RangeId]) -> frozenset[RangeId]:
        return (frozenset() if self.range_id in other else self.real_value()) - other

    def __or__(self, other: frozenset[RangeId]) -> frozenset[RangeId]:
        return (frozenset() if self.range_id in other else self.real_value()) | other


def _segments_in_view(front: Frontend) -> Listing:
    return segments_of(metadata_of(front.view, TOPIC), RANGE)


_SHOWN: Mapping[str, tuple[Callable[[Frontend], object], Callable[[Frontend], object]]] = {
    "counter": (lambda front: front.offsets, lambda front: front.offsets.get(RANGE)),
    "sequence": (lambda front: front.sequences, lambda front: front.sequences.get(RANGE)),
    "head": (lambda front: front.heads, lambda front: front.heads.get(RANGE)),
    "owed": (lambda front: front.rolling, lambda front: front.rolling.get(RANGE)),
    "awaited": (lambda front: front.fencing, lambda front: front.fencing.get(RANGE)),
    "listing": (lambda front: front.view, _segments_in_view),
    "journal": (lambda front: front.journal, lambda front: journal_of(front, RANGE)),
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

    def copy_with(self, **changes: object) -> LazySeen:
        """Return a copy with some fields replaced, without evaluating any lazy field."""
        for name in changes.keys() - self.__dataclass_fields__.keys():
            raise TypeError(f"Seen has no field {name}")
        return LazySeen(self.front, {**self.changes, **changes})

    @property
    def is_retired(self) -> bool:
        """Whether the view lists the range as sealed. As in `Seen`, comparisons ignore this."""
        if "is_retired" in self.changes:
            return bool(self.changes["is_retired"])
        block = metadata_of(self.front.view, TOPIC).ranges.get(RANGE)
        return block is not None and block.state is State.SEALED

    def __getattr__(self, name: str) -> object:
        if name in self.changes:
            return self.changes[name]
        if name not in _SHOWN:
            raise AttributeError(name)
        return _SHOWN[name][1](self.front)

    def __eq__(self, other: object) -> bool:
        if not isinstance(cast("Any", other), Seen):
            return False
        if type(other) is not LazySeen:
            return all(getattr(self, name) == getattr(other, name) for name in _SHOWN)
        return all(
            self._has_same_source(other, name) or getattr(self, name) == getattr(other, name)
            for name in _SHOWN
        )

    def _has_same_source(self, other: LazySeen, name: str) -> bool:
        """Return whether both objects compute the named field from the identical frontend value."""
        if name in self.changes or name in other.changes:
            return False
        where, _ = _SHOWN[name]
        return where(self.front) is where(other.front)

    def __repr__(self) -> str:
        return repr(Seen(**{name: getattr(self, name) for name in self.__dataclass_fields__}))

    def __hash__(self) -> int:
        raise TypeError("a lazy symbolic value cannot be hashed")


KEEPING = tuple(
    f"malachi_model.{each.replace('/', '.')}."
    for each in (
        "checker/invariants",
        "checker/model/malachi/guarantees",
        *SCOPED,
        "checker/prove",
        "extensions/target/prove",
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
        "malachi_model.checker.prove.engine.loops",
        "malachi_model.checker.prove.engine.paths",
        "malachi_model.checker.prove.engine.proxies",
        "malachi_model.checker.prove.engine.solving",
        "malachi_model.checker.prove.engine.stand_ins",
    }
)
"""The modules that symbolic execution does not patch, although `MEASURED` matches them.

They handle no records, and their cached results are valid on every execution path.
"""
WITH_RECORDS = (producing, reading, store)
"""The modules that collect records, in which symbolic execution replaces `tuple`."""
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


def cached_listing(view: View, range_id: RangeId = RANGE) -> Listing:
    """Return the segments that a view lists for a range, with caching for `RANGE`.

    All segment ids are concrete, so sorting them does not fork the execution path.
    """
    # A lazy view is drawn when it is looked at, on each path for itself.
    if type(view.vnodes) is not Map or range_id != RANGE:
        return listing_in.__wrapped__(view, range_id)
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


def lazy_seen_by(front: Frontend, range_id: RangeId = RANGE) -> LazySeen | Seen:
    """Return what a frontend knows about a range. For the proof's range, the fields are lazy."""
    return LazySeen(front) if range_id == RANGE else seen_by.__wrapped__(front, range_id)


INSTEAD: dict[object, object] = {
    seen_by: lazy_seen_by,
    listing_in: cached_listing,
}
"""The substitute for each caching function during symbolic execution."""


def from_start(index: int | None, default: int, size: int) -> int:
    """Resolve a missing or negative index as Python does for a tuple of this size."""
    if index is None:
        return default
    return index if index >= 0 else index + size


class SymbolicLength(StandIn):
    """A sequence of unknown content, whose length may be a symbolic integer."""

    size: int

    def __bool__(self) -> bool:
        return self.size > 0

    def __eq__(self, other: object) -> bool:
        """Compare as far as the types and the lengths decide."""
        if self is other:
            return True
        if not isinstance(other, self.real_type) or self.size != symbolic_len(other):
            return False
        return self.size == 0 or self.has_content_of(other)

    __hash__ = StandIn.__hash__

    def has_content_of(self, _other: object) -> bool:
        """Return whether a sequence of the same length has the same elements."""
        self.refuse("its content, to compare it")


class Blob(SymbolicLength):
    """A placeholder for bytes of which only the length is known."""

    real_type = bytes

    def __init__(self, size: int) -> None:
        self.size = size

    def __hash__(self) -> int:
        return hash(self.size)

    def has_content_of(self, other: object) -> bool:
        """Refuse, except in a replay with concrete sizes, where all blobs have the same filling."""
        is_replay = type(other) is Blob and not any(map(is_symbolic, (self.size, other.size)))
        return is_replay or super().has_content_of(other)


@dataclass(frozen=True, slots=True)
class AnyRun(Record):
    """One value that represents any number of consecutive records; `offset` is the first one's."""

    count: Count = ONE


def run_of(count: int, byte_size: int, overhead: int) -> AnyRun:
    """Return an `AnyRun` of `count` records that take `byte_size` bytes, `overhead` included."""
    return AnyRun(key=None, value=cast("bytes", Blob(byte_size - overhead)), count=Count(count))


class RunTuple(tuple[Record, ...]):
    """A tuple in which each `AnyRun` takes as many positions as it has records."""

    __slots__ = ()

    def __bool__(self) -> bool:
        return symbolic_len(self) > 0

    def __iter__(self) -> Iterator[Record]:
        note_loop()
        return super().__iter__()

    def __len__(self) -> int:
        # The reference's `len` is `symbolic_len`, so it gets here by a pattern such as `case [_]`.
        return self._refuse() if is_asked_by_the_reference() else super().__len__()

    def __repr__(self) -> str:
        return self._refuse() if is_asked_by_the_reference() else super().__repr__()

    def __add__(self, later: tuple[Record, ...]) -> RunTuple:  # type: ignore[override] # only of records
        if isinstance(later, StandIn):
            return NotImplemented
        return type(self)(tuple.__add__(self, later))

    def __radd__(self, earlier: tuple[Record, ...]) -> RunTuple:
        return type(self)(tuple.__add__(earlier, self))

    def __getitem__(self, part: Any) -> Any:  # noqa: ANN401 - as for a tuple
        size = symbolic_len(self)
        if isinstance(part, slice):
            if part.step is not None:
                self._refuse()
            return self._between(from_start(part.start, 0, size), from_start(part.stop, size, size))
        place = from_start(part, 0, size)
        for record in self._between(place, place + 1):
            return record
        raise IndexError("tuple index out of range")

    def _between(self, low: int, high: int) -> RunTuple:
        """Return the records from the position `low` up to `high`."""
        found = []
        for record in self:
            # `low` and `high` are relative to this element.
            count = symbolic_len((record,))
            first, end = max(0, low), min(count, high)
            if first < end:
                found.append(record if end - first == count else self.part_of(record, first, end))
            low, high = low - count, high - count
        return type(self)(found)

    def part_of(self, _run: Record, _first: int, _end: int) -> Record:
        """Return some of the records of a run, as a run."""
        self._refuse()

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, tuple):
            return False
        if tuple.__eq__(self, other) is True:
            return True
        if symbolic_len(self) != symbolic_len(other):
            return False
        # The same records may be divided into runs in another way.
        return not self or self._refuse()

    def __ne__(self, other: object) -> bool:
        return not self == other

    __hash__ = tuple.__hash__

    def _refuse(self, *_: object) -> NoReturn:
        raise UnsupportedError("one value stands for many records, but the code needs single ones")

    __reversed__ = __contains__ = __mul__ = __rmul__ = index = count = _refuse
    __lt__ = __le__ = __gt__ = __ge__ = _refuse


def tuple_of_runs(values: Iterable[Any] = ()) -> tuple[Any, ...]:
    """Act like `tuple`, but return a `RunTuple` if any value is an `AnyRun`."""
    found = tuple(values)
    return RunTuple(found) if any(isinstance(each, AnyRun) for each in found) else found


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
    yield from (Patch(module, "tuple", tuple_of_runs) for module in WITH_RECORDS)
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
