"""Batches of any size. A *run* is one value that stands for consecutive records of a batch.

A batch of `batch1 > 1` records is two runs, of `mark1` and `batch1 - mark1` records. The invariants
see each run as its first record. Since `mark1` is unknown too, they see any record of the batch.
"""

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from functools import partial
from types import FrameType
from typing import Any, Self

from malachi_model.checker.prove.engine.integers import is_symbolic
from malachi_model.checker.prove.machine.askers import asker, caller, line_of
from malachi_model.checker.prove.machine.cases import Case, current_case, doubt
from malachi_model.checker.prove.machine.reviewed import judges_each_record, reviewed_name_of
from malachi_model.checker.support.rule_errors import OWN_RULES
from malachi_model.checker.versions.patching import Patch, replaced
from malachi_model.reference import producing, reading, store
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State
from malachi_model.spec.vocabulary import Offset, Record

SINGLE_RECORDS = "needs the single records of a batch of unknown size"
NEEDS_VALUE = "needs the value of a record within a batch of unknown size"
KNOWN_OF_A_RECORD = ("key", "headers", "timestamp", "offset", "__class__")
"""`isinstance` asks for the last."""
COUNTING = ("malachi_model.reference.", "malachi_model.checker.defects.", OWN_RULES)
"""The modules whose `len` and `enumerate` count the records of a run."""


@dataclass(frozen=True, slots=True)
class Run(Record):
    """So many records with the key of the first, whose value and offset it has."""

    count: int = 1
    before: int = 0
    """How many records were made before it. A record grows with the digits of its number."""


class Picked(Run):
    """One record from within a run. Its value is unknown."""

    __slots__ = ()
    __hash__ = Run.__hash__

    def __getattribute__(self, name: str) -> Any:  # noqa: ANN401 - any field
        if name not in KNOWN_OF_A_RECORD and asker(caller()):
            doubt(NEEDS_VALUE)
        return super().__getattribute__(name)

    def __eq__(self, other: object) -> bool:
        if isinstance(other, Record) and asker(caller()):
            doubt(NEEDS_VALUE)
        return super().__eq__(other)


def ask_for_records(frame: FrameType, what: str = SINGLE_RECORDS) -> FrameType | None:
    """Raise a doubt unless the code that asks may see one record for many. Return its frame."""
    case, asking = current_case(), asker(frame)
    if case is None or asking is None:
        return None
    if not (reviewed_name_of(asking) or judges_each_record(asking, case.invariants)):
        doubt(what, line_of(asking.f_code.co_filename, asking.f_lineno))
    return asking


def _guarded(method: Callable[..., Any]) -> Callable[..., Any]:
    def guarded(*arguments: object) -> object:
        ask_for_records(caller())
        return method(*arguments)

    return guarded


class Runs(tuple[Record, ...]):
    """A tuple of records, of which some are runs."""

    __slots__ = ()
    stands_for = tuple
    __hash__ = tuple.__hash__

    def __iter__(self) -> Iterator[Record]:
        asking = ask_for_records(caller())
        if asking and (stops := STOPS.get(reviewed_name_of(asking))):
            stops(self, asking.f_locals)
        return super().__iter__()

    def __reversed__(self) -> Iterator[Record]:
        ask_for_records(caller())
        return reversed(_elements(self))

    def __bool__(self) -> bool:
        return True

    def __eq__(self, other: object) -> bool:
        if type(other) is tuple and other:
            ask_for_records(caller())
        return tuple.__eq__(self, other)

    def __ne__(self, other: object) -> bool:
        if type(other) is tuple and other:
            ask_for_records(caller())
        return tuple.__ne__(self, other)

    def __add__(self, later: object) -> Any:  # noqa: ANN401 - or NotImplemented
        is_tuple = isinstance(later, tuple)
        return Runs(_elements(self) + _elements(later)) if is_tuple else NotImplemented

    def __radd__(self, earlier: object) -> Any:  # noqa: ANN401 - or NotImplemented
        is_tuple = isinstance(earlier, tuple)
        return Runs(_elements(earlier) + _elements(self)) if is_tuple else NotImplemented

    def __getitem__(self, at: Any) -> Any:  # noqa: ANN401 - as for a tuple
        if asker(caller()) is None:
            return tuple.__getitem__(self, at)
        size = count_of(self)
        if not isinstance(at, slice):
            return self._record_at(at if at >= 0 else at + size, size)
        if at.step is not None:
            doubt(SINGLE_RECORDS)
            return collected(_elements(self)[:: at.step])
        low, high = at.start or 0, size if at.stop is None else at.stop
        return self._between(low if low >= 0 else low + size, high if high >= 0 else high + size)

    def _record_at(self, place: int, size: int) -> Record:
        if not 0 <= place < size:
            raise IndexError("tuple index out of range")
        for run in _elements(self):
            if place < _count(run):
                break
            place -= _count(run)
        if not isinstance(run, Run):
            return run
        offset, before = _moved(run.offset, place), run.before + place
        return Picked(run.key, run.value, run.headers, run.timestamp, offset, 1, before)

    def _between(self, low: int, high: int) -> tuple[Record, ...]:
        found = []
        for run in _elements(self):
            count = _count(run)
            if low <= 0 and count <= high:
                found.append(run)
            elif (first := max(low, 0)) < (end := min(high, count)):
                doubt("takes a slice that ends inside a batch of unknown size")
                assert isinstance(run, Run), "a single record is never cut"
                found.append(replace(run, offset=_moved(run.offset, first), count=end - first))
            low, high = low - count, high - count
        return collected(found)

    __len__, __repr__ = _guarded(tuple.__len__), _guarded(tuple.__repr__)
    __mul__, __rmul__ = _guarded(tuple.__mul__), _guarded(tuple.__rmul__)
    __lt__, __le__ = _guarded(tuple.__lt__), _guarded(tuple.__le__)
    __gt__, __ge__ = _guarded(tuple.__gt__), _guarded(tuple.__ge__)
    __contains__ = _guarded(tuple.__contains__)
    index, count = _guarded(tuple.index), _guarded(tuple.count)


def _elements(values: Any) -> list[Record]:  # noqa: ANN401 - any tuple
    return [*tuple.__iter__(values)]


def _count(record: object) -> int:
    return record.count if isinstance(record, Run) else 1


def _moved(offset: Offset | None, places: int) -> Offset | None:
    return None if offset is None else Offset(offset + places)


def _require_whole_read(runs: Runs, variables: Mapping[str, Any]) -> None:
    offset, room = variables["offset"], variables["at_most"]
    for run in _elements(runs):
        if run.offset is not None and room > 0 and offset < run.offset + _count(run):
            if run.offset < offset or room < _count(run):
                doubt("reads only a part of a batch of unknown size")
            room -= _count(run)


def _require_whole_cut(runs: Runs, variables: Mapping[str, Any]) -> None:
    for run in _elements(runs):
        if run.offset is not None and run.offset < variables["edge"] < run.offset + _count(run):
            doubt("cuts a log inside a batch of unknown size")


STOPS = {"store.read": _require_whole_read, "store.cut": _require_whole_cut}
"""For each reviewed loop that stops at some record, the test that a run ends there."""


def collected(values: Iterable[Any] = ()) -> tuple[Any, ...]:
    """Act like `tuple`, but return `Runs` if a value is a run."""
    if type(values) is Runs:
        return values
    found = tuple(values)
    return Runs(found) if any(isinstance(it, Run) for it in found) else found


def count_of(values: Any) -> int:  # noqa: ANN401 - anything with a length
    """Act like `len`, but count each record of a run."""
    if type(values) is Runs:
        return sum(map(_count, _elements(values)))
    return sum(map(_count, values)) if type(values) in {list, tuple} else len(values)


def numbered(values: Iterable[Any], start: int = 0) -> Iterator[tuple[int, Any]]:
    """Act like `enumerate`, but give each record of a run a number."""
    if type(values) is Runs:
        ask_for_records(caller())
    return _numbered(values, start)


def _numbered(values: Iterable[Any], number: int) -> Iterator[tuple[int, Any]]:
    for value in values:
        yield number, value
        number += _count(value)


class Batches(int):
    """Takes the place of the setting `batch`, and has a size for each produce."""

    sizes: Sequence[int]
    marks: Sequence[int] | None
    """Where each batch's second run begins; None if the records are real."""

    def __new__(cls, sizes: Sequence[int], marks: Sequence[int] | None) -> Self:
        """Return the setting."""
        batches = super().__new__(cls, 1 if any(map(is_symbolic, sizes)) else max(sizes))
        batches.sizes, batches.marks = sizes, marks
        return batches

    def size_of(self, number: int) -> int:
        """Return a batch's size. A further one, as in the test of recovery, is like the last."""
        return self.sizes[min(number, len(self.sizes) - 1)]

    def __reduce__(self) -> tuple[object, ...]:
        return Batches, (self.sizes, self.marks)


NewBatch = Callable[[State, bytes | None], tuple[Record, ...]]


def _new_batch(original: NewBatch, state: State, key: bytes | None) -> tuple[Record, ...]:
    """Make a batch of its own size, out of the records that the machine makes."""
    batches, produced = state.constants.batch, state.produced
    if not isinstance(batches, Batches):
        return original(state, key)
    if state.constants.record_bytes and batches.marks is not None:
        doubt("has large records in a batch of unknown size")
    number, left = 0, produced
    while left > 0:
        number, left = number + 1, left - batches.size_of(number)
    size = batches.size_of(number)
    if batches.marks is None:
        return _made_by(original, state, key, produced, size)
    if left != 0:
        doubt("produces after `state.produced` was changed")
    first, marked = _made_by(original, state, key, 2 * number, 2)
    state.produced = produced + size
    mark = batches.marks[min(number, len(batches.marks) - 1)]
    if size == 1:
        return Runs([Run(first.key, first.value, before=produced)])
    head = Run(first.key, first.value, count=mark, before=produced)
    return Runs([head, Run(marked.key, marked.value, count=size - mark, before=produced + mark)])


def _made_by(
    original: NewBatch, state: State, key: bytes | None, produced: int, size: int
) -> tuple[Record, ...]:
    constants = state.constants
    state.constants, state.produced = replace(constants, batch=size), produced
    try:
        return original(state, key)
    finally:
        state.constants = constants


def _encoded_size(original: Callable[[Record], int], record: Record) -> int:
    if not isinstance(record, Run):
        return original(record)
    digits = (current_case() or Case({})).further_digits
    shortest = original(Record(record.key, b"rec-1", record.headers))
    return record.count * shortest + digits(record.before + record.count) - digits(record.before)


def sized_batches() -> AbstractContextManager[None]:
    """Within the block, the machine knows `Batches` and runs. Other searches are not affected."""
    modules = [it for name, it in sys.modules.items() if name.startswith(COUNTING)]
    size_of_one = producing.encoded_size
    size_of_run = partial(_encoded_size, size_of_one)
    patches = [Patch(actions, "new_batch", partial(_new_batch, actions.new_batch))]
    patches += (Patch(module, "tuple", collected) for module in (producing, reading, store))
    for module in modules:
        names = vars(module)
        counting = {"len": count_of, "enumerate": numbered}
        patches += (Patch(module, name, it) for name, it in counting.items() if name not in names)
        if names.get("encoded_size") is size_of_one:
            patches.append(Patch(module, "encoded_size", size_of_run))
    return replaced(patches)
