"""Makes any value of a type from its annotation. Integers are unknowns, and collections are short.

The parts of a value are unrelated: a frontend's head, roll, counter and view may all disagree with
each other. A collection is chosen only when it is first read, so that a call which ignores the
journal has no execution path for each journal.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from inspect import signature
from types import NoneType, UnionType
from typing import Any, Literal, TypeVar, Union, get_args, get_origin, get_type_hints

from malachi_model.checker.prove.engine.paths import ExcludedError, active_draw
from malachi_model.checker.prove.engine.proxies import StandIn
from malachi_model.checker.prove.engine.stand_ins import (
    MapStandIn,
    TupleStandIn,
    lazy_map,
    lazy_roll,
    lazy_tuple,
    run_of,
    tuple_of_runs,
)
from malachi_model.checker.rules.first_topic import BROKERS, RANGE, TOPIC
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.producing import RECORD_OVERHEAD
from malachi_model.reference.vnodes import DEFAULT_VNODE, View
from malachi_model.spec import commands
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    ConsumeCursor,
    Millis,
    Range,
    RangeId,
    Record,
    Roll,
    Segment,
    SegmentId,
    State,
    Topic,
    TopicName,
)

Value = TypeVar("Value")
Drawn = Any
"""A value of the type that was asked for, or its stand-in."""
KEYS: Drawn = 4
SIBLING = RANGE._replace(seq=RANGE.seq + 1)  # type: ignore[arg-type] # a sequence


def pick(name: str, *options: object) -> Drawn:
    """Return each option, on an execution path of its own."""
    return active_draw().pick(name, options)


def integer(name: str, at_least: int | None = 0) -> Drawn:
    """Return an unknown integer."""
    return active_draw().integer(name, at_least)


def assume(is_true: bool) -> None:
    """End this execution path unless something is true on it."""
    if not is_true:
        raise ExcludedError


class _Late(StandIn):
    """A real collection that is made on its first use in each execution path."""

    def __init__(self, name: str, make: Callable[[], object]) -> None:
        self.name, self.make = name, make

    def real_value(self) -> Drawn:
        """Return the collection of this path."""
        return active_draw().once(self.name, lambda _: self.make())


class _LateMap(_Late, MapStandIn):  # type: ignore[misc] # the hash is that of `StandIn`
    pass


class _LateTuple(_Late, TupleStandIn):
    pass


class _LateSet(_Late):
    real_type = frozenset

    def __sub__(self, other: object) -> Drawn:
        """Take a range out without choosing the set, which most callers never read afterwards."""
        if type(other) is not set:
            return self.real_value() - other
        gone = frozenset(other)
        return _LateSet(f"{self.name} - {gone}", lambda: self.real_value() - gone)


def late(kind: type, name: str, make: Callable[[], object]) -> Drawn:
    """Return a stand-in for the map, tuple or frozenset that `make` returns."""
    classes: dict[type, type[_Late]] = {Map: _LateMap, tuple: _LateTuple, frozenset: _LateSet}
    return classes[kind](name, make)


def any_subset(name: str, *members: object) -> Drawn:
    """Return any set of these members."""

    def choose() -> frozenset[object]:
        return frozenset(it for it in members if pick(f"{name} has {it}", False, True))

    return late(frozenset, name, choose)


def view_of(**parts: Drawn) -> View:
    """Return the view of one vnode, whose `Metadata` has these fields."""
    return View(((0, DEFAULT_VNODE),), Map({DEFAULT_VNODE: Metadata(**parts)}))


def block_of(start: Drawn, end: Drawn, state: State = State.ACTIVE) -> Range:
    """Return the range with these keys."""
    return Range(start, end, KEYS, state)


@dataclass(frozen=True, slots=True)
class Bounds:
    """The limits of one obligation's values, apart from: one topic, one vnode and one range."""

    segments: int = 2
    """The most segments that a view lists."""
    lengths: tuple[int, ...] = (0, 1)
    """The lengths of a list among the arguments."""
    command: object = commands.SealSegment | commands.SetSegmentReplicas | commands.DeleteSegment
    """The type of a command among the arguments."""
    journaled: object = commands.OtherCommand
    """The type of the journal's entry. Only a refresh looks at it."""
    unset: tuple[str, ...] = ()
    """The fields of a frontend that keep their defaults."""
    ranges: tuple[RangeId, ...] = (RANGE,)
    """The ranges that the values may name."""

    def any_value(self, kind: Drawn, name: str) -> Drawn:
        """Return any value of a type. Its unknowns and choices are named after `name`."""
        if kind in _SPECIAL:
            return _SPECIAL[kind](self, name)
        origin: object = get_origin(kind)
        parts = get_args(kind)
        if hasattr(kind, "__supertype__"):
            return self.any_value(kind.__supertype__, name)
        if origin is Literal:
            return pick(name, *parts)
        if origin in (Union, UnionType):
            return self.any_value(pick(f"{name} is", *parts), name)
        if origin in (Iterable, Sequence, tuple, Map):
            return self._any_collection(origin, parts, name)
        return self.any_instance(kind, name)

    def _any_collection(self, origin: object, parts: tuple[Any, ...], name: str) -> Drawn:
        if origin is Map:
            key = self.any_value(parts[0], f"{name}.key")
            return lazy_map(
                name, key, lambda _: self.any_value(pick(name, NoneType, parts[1]), name)
            )
        if origin is not tuple or ... in parts:
            parts = parts[:1] * pick(f"{name} has", *self.lengths)
        return tuple(self.any_value(part, f"{name}.{at}") for at, part in enumerate(parts))

    def any_instance(self, kind: Callable[..., Value], name: str, **given: object) -> Value:
        """Return an instance of a class, with any value in each field that is not given."""
        for field, hint in _Fields.of(kind).items():
            if field not in given:
                given[field] = self.any_value(hint, f"{name}.{field}")
        return kind(**given)

    def any_segment(self, name: str, *, is_active: bool) -> Segment:
        """Return any segment. A sealed one may even end before it starts."""
        replicas = self.any_value(tuple[Broker, ...], f"{name}.replicas")
        segment = Segment(RANGE, replicas, integer(f"{name}.start"), opened_at=Millis(0))
        if is_active:
            return segment
        length = integer(f"{name}.edge") - segment.start_offset
        size, at = integer(f"{name}.bytes"), integer(f"{name}.at", None)
        return replace(segment, state=State.SEALED, length=length, byte_size=size, sealed_at=at)

    def any_segments(self, name: str) -> Map[SegmentId, Segment]:
        """Return segments with any ids and offsets, of which at most one is active."""
        count = pick(f"{name} lists", *range(self.segments + 1))
        active = pick(f"{name} has active", None, *range(count))
        seq: Drawn = -1
        listed = {}
        for at in range(count):
            seq += integer(f"{name}.{at}.step", 1)
            listed[SegmentId(RANGE, seq)] = self.any_segment(f"{name}.{at}", is_active=at == active)
        return Map(listed)

    def any_view(self, name: Drawn) -> View:
        """Return any view. It has its name as a policy, so comparing two reads nothing else."""
        return view_of(
            topics=Map({TOPIC: Topic(KEYS, policy=name)}),
            ranges=late(Map, f"{name}.ranges", lambda: Map(pick(f"{name}.range", *_RANGES))),
            segments=late(Map, f"{name}.segments", lambda: self.any_segments(name)),
            migrating=any_subset(f"{name}.migrating", TOPIC),
        )

    def any_frontend(self, name: str) -> Frontend:
        """Return any frontend in which no number is negative, and only a counter can be a guess."""
        options = Options(BROKERS, 3, integer(f"{name}.limit", 1), rank_fun=lambda *_: 0)
        entries = tuple[self.journaled, ...]  # type: ignore[name-defined] # a type as a value
        journal = late(tuple, "journal", lambda: Bounds().any_value(entries, "journal"))
        given = {field: getattr(_EMPTY, field) for field in self.unset}
        if "journal" not in given:
            given["journal"] = pick(f"{name} journals", None, journal)
        front = self.any_instance(Frontend, name, options=options, **given)
        guessed = late(frozenset, "guesses", lambda: front.guessed & frozenset(front.offsets))
        return replace(front, guessed=guessed)

    def any_batch(self, name: str) -> tuple[Record, ...]:
        """Return at least one record."""
        return tuple_of_runs([any_records(name)])

    def any_roll(self, name: str) -> Roll:
        """Return any roll, sent or not."""
        roll, sent = self.any_instance(Roll, name, fence_sent_at=None), f"{name}.sent"
        return lazy_roll(roll, sent, lambda _: self.any_value(Millis | None, sent))


class _Fields:
    """Holds a cache that is valid on all paths. Symbolic execution bypasses those of a module."""

    @staticmethod
    @cache
    def of(kind: type) -> dict[str, object]:
        """Return the type of each field of a class."""
        hints = get_type_hints(kind)
        return {field: hints[field] for field in signature(kind).parameters}


def any_records(name: str) -> Record:
    """Return one value that stands for any number of records, of any size."""
    count, size = integer(f"{name}.count", 1), integer(f"{name}.bytes", RECORD_OVERHEAD)
    return run_of(count, size, RECORD_OVERHEAD)


def _any_positions(bounds: Bounds, name: str) -> commands.Positions:
    return Map({RANGE: bounds.any_value(ConsumeCursor, name)})


_EMPTY = Frontend(Options(BROKERS), view_of())
_RANGES: tuple[Drawn, ...] = (*({RANGE: block_of(0, KEYS, state)} for state in State), {})
_SPECIAL: Mapping[object, Callable[[Bounds, str], object]] = {
    NoneType: lambda *_: None,
    int: lambda _, name: integer(name),
    str: lambda *_: "x",
    Millis: lambda _, name: integer(name, None),
    TopicName: lambda *_: TOPIC,
    RangeId: lambda *_: RANGE,
    frozenset[RangeId]: lambda _, name: any_subset(name, RANGE),
    tuple[Broker, ...]: lambda _, name: lazy_tuple(name, ((f"{name} 1", f"{name} 2"), ())),
    Record: lambda _, name: any_records(name),
    Segment: lambda it, name: it.any_segment(name, is_active=pick(f"{name} active", True, False)),
    commands.Command: lambda it, name: it.any_value(it.command, name),
    commands.Positions: _any_positions,
    Roll: Bounds.any_roll,
    View: Bounds.any_view,
}
"""The types whose values are not made from their fields."""
