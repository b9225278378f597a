"""Converts a model so that its batches have any number of records and bytes.

A batch becomes one value (an `AnyRun`) that represents an unknown number of records. Each record
has a name of `NAME_BYTES` bytes, and the batch may have any number of bytes beyond that. Once the
unknowns have concrete values, a batch is turned into that many real records.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, fields, is_dataclass, replace
from functools import partial
from typing import Any, cast

from malachi_model.checker.invariants import projection
from malachi_model.checker.invariants.projection import IdentityCached
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.prove.engine.integers import Atom, NotSymbolicError, atom_of, unknown
from malachi_model.checker.prove.engine.solving import Clause
from malachi_model.checker.prove.engine.stand_ins import (
    WITH_RECORDS,
    AnyRun,
    Blob,
    RunTuple,
    symbolic_lengths,
    tuple_of_runs,
)
from malachi_model.checker.search.model import Model, Parts, Step
from malachi_model.checker.versions.patching import Patch, replaced
from malachi_model.extensions.archive.mechanisms.stepping import owner_of, with_owner
from malachi_model.reference import store
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.producing import RECORD_OVERHEAD
from malachi_model.reference.store import Log
from malachi_model.spec.vocabulary import ByteSize, Count, Offset, Record

NAME_BYTES = 16
"""The number of bytes in a record's name."""
LEAST_BYTES = RECORD_OVERHEAD + NAME_BYTES
PART = "a part of"
THRESHOLD = "segment_max_bytes"


class BatchBytes(Blob):
    """The placeholder for the bytes of a batch's records, labelled with the batch's name."""

    name: str

    def __eq__(self, other: object) -> bool:
        if isinstance(other, BatchBytes):
            return self.name == other.name and self.size == other.size
        return super().__eq__(other)

    def __hash__(self) -> int:
        return hash(self.name)


class SliceableRecords(RunTuple):
    """A tuple of named batches, which can be compared, and sliced within a batch."""

    __slots__ = ()

    def part_of(self, run: Record, first: int, end: int) -> Record:
        """Return an `AnyRun` for some of the records of a batch. Their size is a new unknown."""
        name = f"{PART} {cast('BatchBytes', run.value).name} from {first} to {end}"
        part = BatchBytes(unknown_size(name))
        part.name = name
        offset = None if run.offset is None else Offset(run.offset + first)
        return AnyRun(None, cast("bytes", part), offset=offset, count=Count(end - first))

    def __eq__(self, other: object) -> bool:
        # Whole batches differ if their names do. Parts may add up to the same records.
        if isinstance(other, SliceableRecords):
            names = (getattr(record.value, "name", "") for record in (*self, *other))
            if not any(name.startswith(PART) for name in names):
                return tuple.__eq__(self, other)
        return super().__eq__(other)

    __hash__ = tuple.__hash__


def _sliceable_tuple(values: Iterable[object] = ()) -> tuple[object, ...]:
    """Act like `tuple`, but collect batches into `SliceableRecords`."""
    found = tuple_of_runs(values)
    return SliceableRecords(found) if isinstance(found, RunTuple) else found


@dataclass(frozen=True, slots=True)
class Unknowns:
    """The symbolic integers of a model: the batch sizes, and the size at which a segment rolls."""

    slots: tuple[str, ...]
    """The names of the model's batches, such as `f1.1`."""
    is_rolled: bool
    """Whether the batches can fill a segment. If not, its size limit exceeds their total."""

    @property
    def threshold(self) -> ByteSize:
        """The symbolic number of bytes that fills a segment."""
        return ByteSize(unknown(THRESHOLD))

    def domain(self) -> Clause:
        """Return the constraints on the unknown sizes of batches and segments.

        Each batch has at least one record, and each record has room for its name. A segment's size
        limit is positive and, if the model has no size rolls, above the sum of all batches.
        """
        # `atom_of(x, "<=")` is the constraint x <= 0.
        found: list[Atom | bool] = [atom_of(1 - self.threshold, "<=")]
        for slot in self.slots:
            count, size = unknown_count(slot), unknown_size(slot)
            found += [atom_of(1 - count, "<="), atom_of(count * LEAST_BYTES - size, "<=")]
        if not self.is_rolled:
            total = sum(map(unknown_size, self.slots))
            found.append(atom_of(total + 1 - self.threshold, "<="))
        return tuple(each for each in found if isinstance(each, Atom))

    def records(self) -> Mapping[str, tuple[Record, ...]]:
        """The records of each batch as one value (an `AnyRun`) of unknown size, by batch name."""
        return {
            slot: counted_records(slot, unknown_count(slot), unknown_size(slot))
            for slot in self.slots
        }


def unknown_count(slot: str) -> int:
    """Return the symbolic integer for the number of records in the batch named `slot`."""
    return unknown(f"{slot}.records")


def unknown_size(slot: str) -> int:
    """Return the symbolic integer for the size in bytes of the batch named `slot`."""
    return unknown(f"{slot}.bytes")


def counted_records(slot: str, count: int, size: int) -> tuple[Record, ...]:
    """Return a batch of `count` records and `size` bytes as a single `AnyRun`."""
    content = BatchBytes(size - RECORD_OVERHEAD)
    content.name = slot
    return SliceableRecords([AnyRun(None, cast("bytes", content), count=Count(count))])


def real_records(slot: str, count: int, size: int) -> tuple[Record, ...]:
    """Return `count` concrete records for the batch `slot`, padded to `size` bytes in total."""
    names = (f"{slot}.{number}".ljust(NAME_BYTES).encode() for number in range(1, count + 1))
    first, *others = names
    spare = b" " * (size - count * LEAST_BYTES)
    return tuple(Record(None, value) for value in (first + spare, *others))


def collapse_batches(value: object) -> object:
    """Return a value for display, in which the records of each batch are shown as one item."""
    if isinstance(value, tuple) and value and all(isinstance(each, Record) for each in value):
        return tuple(_batch_summaries(cast("tuple[Record, ...]", value)))
    if is_dataclass(value) and not isinstance(value, type):
        found = {each.name: getattr(value, each.name) for each in fields(value)}
        changed = {name: collapse_batches(held) for name, held in found.items()}
        if any(changed[name] is not held for name, held in found.items()):
            return replace(value, **changed)
    return value


def _batch_summaries(records: Iterable[Record]) -> Iterator[Record]:
    """Yield for each batch one record whose value gives the batch's name and record count."""
    groups: dict[str, int] = {}
    for record in records:
        name = _batch_name_of_record(record)
        groups[name] = groups.get(name, 0) + (record.count if isinstance(record, AnyRun) else 1)
    for name, count in groups.items():
        yield Record(None, f"{name} ({count:,} record{'' if count == 1 else 's'})".encode())


def _batch_name_of_record(record: Record) -> str:
    if isinstance(record.value, BatchBytes):
        return record.value.name
    # A real record's value is padded text such as "f1.1.3": its batch, and its number in it.
    return record.value.decode().rstrip().rpartition(".")[0]


Cut = Callable[[Log, Offset], Log]
Batches = Mapping[str, tuple[Record, ...]]


@dataclass(frozen=True, slots=True)
class AnySizes:
    """A model together with the unknowns that replace its batch and segment sizes."""

    plain: Model
    unknowns: Unknowns

    def with_unknowns(self) -> Model:
        """Return the model with symbolic batch sizes and a symbolic segment size limit."""
        model = with_batches(self.plain, self.unknowns.records(), self.unknowns.threshold)
        return replace(model, bounds=symbolic_bounds(self))

    def with_values(self, values: Mapping[str, int], *, is_counted: bool = False) -> Model:
        """Return the model with the concrete batch and segment sizes in `values`.

        With `is_counted`, each batch stays one value (an `AnyRun`) instead of becoming real
        records.
        """
        make = counted_records if is_counted else real_records
        batches = {
            slot: make(slot, values[f"{slot}.records"], values[f"{slot}.bytes"])
            for slot in self.unknowns.slots
        }
        model = with_batches(self.plain, batches, ByteSize(values[THRESHOLD]))
        return replace(model, bounds=symbolic_bounds(self))


def symbolic_model(model: Model) -> AnySizes:
    """Find a model's batches, and return the model with the unknowns for their sizes."""
    owners: list[Any] = [owner_of(step.rule) for step in model.steps]
    slots = [owner.slot for owner in owners if _produces_batch(owner)]
    is_rolled = model.bounds["size roll"] != "none"
    return AnySizes(model, Unknowns(tuple(dict.fromkeys(slots)), is_rolled))


def with_batches(model: Model, batches: Batches, threshold: ByteSize) -> Model:
    """Return a copy of a model with these batches and this segment size threshold."""
    return replace(
        model,
        initial={name: _with_threshold(value, threshold) for name, value in model.initial.items()},
        steps=tuple(_step_with_batches(step, batches) for step in model.steps),
        limits=tuple(replace(it, is_hit=_rebind(it.is_hit, batches)) for it in model.limits),
    )


def symbolic_bounds(any_sizes: AnySizes) -> Mapping[str, str]:
    """Return a description of each bound that remains in the symbolic model."""
    each = ", ".join(any_sizes.unknowns.slots)
    said = "at any number of bytes from 1 on"
    if not any_sizes.unknowns.is_rolled:
        said = "none: more bytes than all batches have fill a segment"
    batches = (
        f"{each}: each of any number of records from 1 on, each of {LEAST_BYTES} bytes or more"
    )
    return {**any_sizes.plain.bounds, "batches": batches, "size roll": said}


def _with_threshold(value: Hashable, threshold: ByteSize) -> Hashable:
    """Return a frontend with this segment size threshold, or any other value unchanged."""
    if not isinstance(value, Frontend):
        return value
    return replace(value, options=replace(value.options, segment_max_bytes=threshold))


def _step_with_batches(step: Step, batches: Batches) -> Step:
    """Return a copy of a step whose rule uses these batches, and may not split one."""
    return replace(step, rule=_forbid_batch_splits(_rebind(step.rule, batches)))


def _forbid_batch_splits[Function: Callable[..., object]](rule: Function) -> Function:
    """Return the rule, changed to raise an error if it truncates a copy inside a batch."""
    owner: Any = owner_of(rule)
    rules: Any = getattr(owner, "rules", None)
    if not hasattr(rules, "cut"):
        return rule
    whole = replace(rules, cut=partial(cut_between_batches, rules.cut))
    return with_owner(rule, replace(owner, rules=whole))


def cut_between_batches(cut: Cut, log: Log, edge: Offset) -> Log:
    """Truncate a log at offset `edge`; raise NotSymbolicError if that would split a batch."""
    for record in log.records:
        if isinstance(record, AnyRun) and record.offset is not None:
            behind = record.offset + record.count
            if record.offset < edge < behind:
                raise NotSymbolicError(
                    f"a symbolic batch ending at {behind} cannot be split at {edge}"
                )
    return cut(log, edge)


def _rebind[Function: Callable[..., object]](function: Function, batches: Batches) -> Function:
    """Return a method of a batch's producer, rebound to use that batch's records in `batches`.

    Any other function is returned unchanged.
    """
    owner: Any = owner_of(function)
    if not _produces_batch(owner):
        return function
    return with_owner(function, replace(owner, records=batches[owner.slot]))


def _produces_batch(owner: object) -> bool:
    """Return whether an object defines the steps that produce one batch."""
    return is_dataclass(owner) and hasattr(owner, "records") and hasattr(owner, "slot")


@contextmanager
def symbolic_batches() -> Iterator[None]:
    """Within the block, patch the reference to run on batches of unknown size.

    `len` counts an `AnyRun` as many records, caches are bypassed, and a log's records can be sliced
    at symbolic indexes.
    """
    patches = [
        Patch(projection, "copy_of", _with_sliceable_records(projection.copy_of)),
        Patch(store, "append_past_latch", _with_sliceable_records(store.append_past_latch)),
        *(Patch(module, "tuple", _sliceable_tuple) for module in WITH_RECORDS),
        Patch(IdentityCached, "__call__", _call_uncached),
    ]
    with symbolic_lengths(), replaced(patches):
        yield


def _with_sliceable_records(function: Callable[..., Any]) -> Callable[..., object]:
    """Wrap a function that returns a log or a copy, so that its records are `SliceableRecords`."""

    def wrapped(*arguments: object, **keywords: object) -> object:
        stored = function(*arguments, **keywords)
        return replace(stored, records=SliceableRecords(stored.records))

    return wrapped


def _call_uncached(remembering: IdentityCached[..., object], *values: object) -> object:
    """Call a cached function without its cache: a result on one path may be wrong on another."""
    return remembering.__wrapped__(*values)


def symbolic_scope(scope: Scope) -> Scope:
    """Return a copy of a scope that displays logs by batch,
    and expects no size or known counterexamples.
    """

    def show(variables: Parts) -> Parts:
        return scope.show({name: collapse_batches(value) for name, value in variables.items()})

    return replace(scope, size=None, findings=(), show=show)
