"""Symbolic brokers, segment ids and log records, on which the reference runs in the proof."""

import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass, fields, replace
from functools import cached_property
from numbers import Real
from typing import Any, cast

from malachi_model.checker.prove.engine.formulas import integer_if
from malachi_model.checker.prove.engine.integers import NotSymbolicError, is_integer, unknown
from malachi_model.checker.prove.engine.loops import note_loop
from malachi_model.checker.prove.engine.paths import active_draw
from malachi_model.checker.prove.engine.proxies import StandIn, UnsupportedError
from malachi_model.checker.prove.engine.stand_ins import (
    AnyRun,
    Blob,
    RunTuple,
    SymbolicLength,
    TupleStandIn,
    from_start,
    symbolic_len,
    tuple_of_runs,
)
from malachi_model.checker.prove.repaired.invariant import ListEntry
from malachi_model.checker.support.formulas import ascending, equal
from malachi_model.checker.versions.patching import Patch, replaced
from malachi_model.reference import producing, store
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.repairs import MovedSegment
from malachi_model.reference.store import Log
from malachi_model.spec.vocabulary import Broker, Count, RangeId, Record, Segment, SegmentId

_CACHE_IGNORES = ("id",)  # it tells listings apart


MOST_GROUPS = 5
"""Into how many groups a loop may split consecutive records."""


class AnyBroker(StandIn):
    """A broker identified by an unknown integer. Brokers created together are known to differ."""

    __slots__ = ("group", "name", "number")

    real_type = str

    def __init__(self, group: str, number: int) -> None:
        self.group, self.name, self.number = group, str(number), number

    def __eq__(self, other: object) -> bool:
        if isinstance(other, AnyBroker) and other.group == self.group:
            return other is self
        return isinstance(other, str) and self.number == self._number_of(other)

    def __lt__(self, other: object) -> bool:
        return self.number < self._number_of(other)

    def __gt__(self, other: object) -> bool:
        return self.number > self._number_of(other)

    def _number_of(self, other: object) -> int:
        return other.number if isinstance(other, AnyBroker) else self.refuse("its letters")

    def __bool__(self) -> bool:
        return True

    def __hash__(self) -> int:
        # Any two may be equal, so sets and maps have to compare them.
        return 0


def broker_number(broker: object) -> int:
    """Return the number of a broker: 2 for b2."""
    if isinstance(broker, AnyBroker):
        return broker.number
    if isinstance(broker, str) and re.fullmatch(r"b\d+", broker):
        return int(broker[1:])
    raise ValueError(f"{broker!r} is not the name of a broker, such as b2")


def broker_numbers(brokers: Iterable[Broker]) -> tuple[int, ...]:
    """Return each broker's number, such as 2 for `b2`."""
    return tuple(map(broker_number, brokers))


def entry_of(segment: Segment) -> ListEntry:
    """Convert a segment from a view into the `ListEntry` that the invariant's functions take."""
    edge = None if segment.length is None else segment.start_offset + segment.length
    moves = segment.moves if isinstance(segment, MovedSegment) else 0
    seal: Any = () if edge is None else (segment.byte_size, segment.sealed_at)
    return ListEntry(segment.start_offset, edge, broker_numbers(segment.replica_set), moves, *seal)


def end_of(log: Log) -> int:
    """Return the offset after the last record of a log."""
    return log.start + symbolic_len(log.records)


class LazyLog:
    """A log whose latch and class are chosen only when more than its records or ends is read."""

    def __init__(self, log: Log, finish: Callable[[], Log]) -> None:
        self.start, self.records, self.end, self._finish = log.start, log.records, log.end, finish

    @cached_property
    def chosen(self) -> Log:
        """The complete log. The first access chooses whether it is open, healed or fenced."""
        log = self._finish()
        assert log.end == self.end, "the end of a log does not depend on its latch"
        return log

    __class__ = property(lambda self: type(self.chosen))  # what isinstance answers by

    def __getattr__(self, name: str) -> object:
        return getattr(self.chosen, name)

    def __eq__(self, other: object) -> bool:
        return self.chosen == other

    def __repr__(self) -> str:
        raise UnsupportedError("a log is symbolic, but the code needs its text")

    __hash__ = None  # type: ignore[assignment] # it has unknowns


NO_SEGMENT = unknown("no segment.seq")
"""An integer below all segment ids: the newest segment of a view that lists none."""


def newest_segment_seq(metadata: Metadata) -> int:
    """Return the highest segment number in one range's metadata, or `NO_SEGMENT` if it has none."""
    found = NO_SEGMENT
    for each in metadata.segments:
        # This is max(found, each.seq) as a term, which does not fork the path.
        found = integer_if(ascending(found, each.seq), each.seq, found)
    return found


class AnyMetadata(Metadata):
    """Control plane metadata for which `==` may give either answer if the sizes are equal.

    The proof explores both answers, which covers the real one. That takes two execution paths,
    whereas comparing the fields would take dozens.
    """

    __slots__ = ()

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Metadata) or type(other) not in {Metadata, AnyMetadata}:
            return False
        if len(other.segments) != len(self.segments):
            return False
        if other is self or not self.segments:
            names = (each.name for each in fields(Metadata) if each.name != "segments")
            return all(getattr(self, name) == getattr(other, name) for name in names)
        pair = (self, other)  # kept, so that no other value gets one of these two identities
        name = f"equal {sorted(map(id, pair))}"
        draw = active_draw()
        is_equal = draw.once(name, lambda _: (draw.pick("equal", (False, True)), pair))[0]
        # All that the proof keeps of equality is that both have the same newest segment.
        scene: Any = draw.made["scene"]
        scene.assumed.append(not is_equal or equal(*map(newest_segment_seq, pair)))
        return is_equal

    __hash__ = None  # type: ignore[assignment] # it has unknowns


@dataclass(frozen=True, slots=True, eq=False)
class RecordRun(AnyRun):
    """One value that represents consecutive records, which the primary wrote at offset `serial`.

    `serial` identifies the records: the reference does not know this field, and so cannot change
    it.
    """

    serial: int = 0

    def __eq__(self, other: object) -> bool:
        if other is not self and isinstance(other, Record):
            raise NotSymbolicError("records are compared by their values")
        return other is self

    __hash__ = None  # type: ignore[assignment] # it has unknowns


def record_run(serial: int, count: int, offset: int | None) -> RecordRun:
    """Return `count` consecutive records of unknown byte size, as one `RecordRun` value."""
    size: Any = Blob(unknown(f"bytes of {count} records from {serial}"))
    run = RecordRun(None, size, count=Count(count), serial=serial)
    if offset is not None:
        object.__setattr__(run, "offset", _Consecutive(run, offset, []))
    return run


def first_offset(run: Record) -> int | None:
    """Return the first offset of the consecutive records that `run` represents."""
    offset: object = run.offset
    return offset.first if isinstance(offset, _Consecutive) else run.offset


def last_offset(run: RecordRun) -> int | None:
    """Return the offset of a run's last record. A plain integer is that of all its records."""
    offset: object = run.offset
    return offset.first + run.count - 1 if isinstance(offset, _Consecutive) else run.offset


class _Consecutive(StandIn):
    """The offsets or indexes of many consecutive records, as one value inside a loop.

    One iteration of the loop handles all these records at once. If a comparison would give
    different results for them, the group is shortened, and the next iteration handles the rest.
    """

    real_type = int

    def __init__(self, run: RecordRun, first: int, loop: list[RecordRun]) -> None:
        self.run, self.first = run, first
        self.loop = loop
        """A list that holds the run of records that the loop is currently handling."""

    def _common(self, number: int) -> int:
        """Return an operand, which has to be an integer that is the same for all the records."""
        return number if is_integer(number) else self.refuse("its value for each record")

    def __bool__(self) -> bool:
        return self != 0

    def __add__(self, more: int) -> _Consecutive:
        return _Consecutive(self.run, self.first + self._common(more), self.loop)

    __radd__ = __add__

    def __sub__(self, less: int) -> _Consecutive:
        return self + -less

    def __mod__(self, divisor: int) -> _Consecutive:
        if self._common(divisor) < 1:
            self.refuse("its remainder by a divisor that is not positive")
        rest = _Consecutive(self.run, self.first % divisor, self.loop)
        rest.__lt__(divisor)  # which shortens the group to where the remainders begin again
        return rest

    def __and__(self, mask: int) -> _Consecutive:
        # Only a mask of the form 2**n - 1 is the same as a remainder.
        if mask & (mask + 1):
            raise NotSymbolicError("offsets are masked by something other than their low bits")
        return self % (mask + 1)

    def __lt__(self, bound: int) -> bool:
        if self.first >= self._common(bound):
            return False
        # If the bound falls inside the group, shorten the group to the records below it.
        if self.first + self.run.count > bound:
            if not any(self.run is run for run in self.loop):
                raise NotSymbolicError("offsets are compared outside the loop over their records")
            object.__setattr__(self.run, "count", bound - self.first)
        return True

    def __le__(self, bound: int) -> bool:
        return self < bound + 1

    def __ge__(self, bound: int) -> bool:
        return not self < bound

    def __gt__(self, bound: int) -> bool:
        return not self < bound + 1

    def __eq__(self, other: object) -> bool:
        number: Any = other
        return isinstance(other, Real) and self >= number and self <= number

    __hash__ = None  # type: ignore[assignment] # it has unknowns


class RunList(SymbolicLength, TupleStandIn):
    """The records of a log, as a few values (runs) that each represent many records.

    A run's length is an unknown integer. Slicing and looping split the runs where necessary.
    """

    def __init__(self, *runs: RecordRun) -> None:
        self.runs = runs
        self.size = sum(each.count for each in runs)

    def __add__(self, other: object) -> RunList:
        return RunList(*self.runs, *runs_of(other)) if isinstance(other, tuple) else NotImplemented

    def __radd__(self, other: object) -> RunList:
        return RunList(*runs_of(other), *self.runs) if isinstance(other, tuple) else NotImplemented

    def __iter__(self) -> Iterator[RecordRun]:
        note_loop(splits_runs=True)
        return (run for _, run in self.enumerated(0))

    def enumerated(self, place: int) -> Iterator[tuple[_Consecutive, RecordRun]]:
        """Yield each group of consecutive records with its indexes, as `enumerate` would."""
        loop: list[RecordRun] = []
        for run in self.runs:
            done, groups = 0, 0
            while done < run.count:
                if (groups := groups + 1) > MOST_GROUPS:
                    raise NotSymbolicError("a loop tells too many groups of records apart")
                loop[:] = [piece := _slice_run(run, done, run.count)]
                if isinstance(offset := cast("object", piece.offset), _Consecutive):
                    offset.loop = loop
                yield _Consecutive(piece, place + done, loop), piece
                loop.clear()
                # A comparison in the caller's loop may have shortened the piece meanwhile.
                done += piece.count
            place += run.count

    def __getitem__(self, part: slice | int) -> RunList:
        if not isinstance(part, slice) or part.step is not None:
            raise NotSymbolicError("a log is indexed by something other than a plain slice")
        low = from_start(part.start, 0, self.size)
        high = from_start(part.stop, self.size, self.size)
        runs = []
        for run in self.runs:
            first, last = max(low, 0), min(high, run.count)
            runs += [_slice_run(run, first, last)] if first < last else []
            low, high = low - run.count, high - run.count
        return RunList(*runs)


def runs_of(records: object) -> tuple[RecordRun, ...]:
    """Return a log's or batch's records as runs: values that each represent many records."""
    return records.runs if isinstance(records, RunList) else tuple(cast("list[RecordRun]", records))


def _slice_run(run: RecordRun, low: int, high: int) -> RecordRun:
    offset: object = run.offset
    if isinstance(offset, _Consecutive):
        return record_run(run.serial + low, high - low, offset.first + low)
    return replace(record_run(run.serial + low, high - low, None), offset=run.offset)


def _tuple_or_run_list(values: Iterable[object] = ()) -> object:
    """Act like `tuple`, but collect `RecordRun` values into a `RunList`."""
    found = tuple(values)
    if found and isinstance(found[0], RecordRun):
        return RunList(*runs_of(found))
    return tuple_of_runs(found)


def _symbolic_enumerate(values: Iterable[object], start: int = 0) -> object:
    """Act like `enumerate`, but go through a `RunList` by groups of records."""
    if isinstance(values, RunList | RunTuple):
        note_loop(splits_runs=isinstance(values, RunList))
    return values.enumerated(start) if isinstance(values, RunList) else enumerate(values, start)


def symbolic_records() -> AbstractContextManager[None]:
    """Within the block, let `tuple` and `enumerate` in `producing` and `store` take a `RunList`."""
    names = {"tuple": _tuple_or_run_list, "enumerate": _symbolic_enumerate}
    return replaced(Patch(module, *each) for module in (producing, store) for each in names.items())


def symbolic_ids() -> AbstractContextManager[None]:
    """Within the block, give all ids of ranges and segments the same hash.

    A symbolic sequence number cannot be hashed, so maps then have to compare the ids instead.
    """
    return replaced(Patch(kind, "__hash__", lambda _: 0) for kind in (RangeId, SegmentId))
