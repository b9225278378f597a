"""Keeps the durable fields of a role in a database, and writes only what a step has changed.

A state is a tree of immutable values, and a step shares all unchanged branches with the state
before it. Each value in that tree is one row, whose key is its path. For example, a fence changes
only the row `copies / SEGMENT / status`. To find such rows, `Storage` walks the old and the new
tree together, and skips each branch that is the same object in both.

The records of a copy, and their request ids, are *long lists*. The row of a long list holds only
its length, and its items are appended in chunks. A `StoredList` takes the place of a long list in
the state, so that the items need not stay in memory.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import MISSING, replace
from functools import cache
from pathlib import Path
from typing import Any, get_args, get_origin

import orjson

from malachi_model.checker.model.target.formats.codecs import field_types
from malachi_model.checker.model.target.simulator.nodes import Node
from malachi_model.checker.runtime.database import DamageError, Database, sync, verified
from malachi_model.checker.runtime.wire import CODECS
from malachi_model.checker.support.exits import CommandError
from malachi_model.reference.target.messages import Entry, Status
from malachi_model.reference.target.store import Copy, Store
from malachi_model.reference.target.values import Log, RequestId, Segment, Span, Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Record, SegmentId

DIVIDED_CLASSES = frozenset({Copy, Span, Entry, Topic, Log})
"""Each field of these has its own row, as does each entry of a map and each segment of a log."""
SEGMENTS = tuple[Segment, ...]
LONG_LISTS = {"records": tuple[Record, ...], "requests": tuple[RequestId, ...]}
"""The long lists of a `Span`, with their types."""
CHUNK_ITEMS = 256
SEPARATOR = b"\t"
"""Separates the steps of a path. It cannot occur in their JSON."""
SINGLE_FILE = "state"
"""A folder of an earlier `conform serve` has all durable fields here, as JSON with a checksum."""

Kind = Any
"""A type, as an annotation names it."""
Value = Any
"""Any part of a state, or `MISSING` where one of two states has no such part."""
Tree = Mapping[bytes, Mapping[bytes, bytes]]
"""For each path, the rows directly below it, by the last step of their own paths."""


class DamagedCopyError(Exception):
    """The stored records of a copy fail their checksums."""

    def __init__(self, segment_id: SegmentId) -> None:
        super().__init__(segment_id)
        self.segment_id = segment_id


class StoredList(Sequence[Any]):
    """Acts like a tuple, and reads only the items that are asked for. Raises DamagedCopyError."""

    def __init__(self, database: Database, path: bytes, kind: Kind, length: int) -> None:
        self._database, self._path, self._kind, self._length = database, path, kind, length

    def __len__(self) -> int:
        return self._length

    def __getitem__(self, part: int | slice) -> Value:
        if isinstance(part, int) or part.step is not None:
            return self[:][part]
        start, stop, _ = part.indices(self._length)
        try:
            return self._read(start, stop) if start < stop else ()
        except DamageError:
            raise DamagedCopyError(_decode(SegmentId, self._path.split(SEPARATOR)[1])) from None

    def __iter__(self) -> Iterator[Any]:
        return iter(self[:])

    def __add__(self, more: Sequence[Any]) -> Sequence[Any]:
        return (*self, *more) if more else self

    def __radd__(self, earlier: Sequence[Any]) -> Sequence[Any]:
        return (*earlier, *self)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Sequence) and tuple(self) == tuple(other)

    def __hash__(self) -> int:
        return hash(tuple(self))

    def index(self, value: object, *bounds: int) -> int:
        """Return the index of the first item that equals a value."""
        return tuple(self).index(value, *bounds)

    def _read(self, start: int, stop: int) -> Value:
        terms = []
        for chunk_stop, data in self._database.chunks(self._path, start):
            chunk = orjson.loads(data)
            chunk_start = chunk_stop - len(chunk)
            if not chunk_start <= start < chunk_stop:
                break  # A chunk is missing.
            terms += chunk[start - chunk_start : stop - chunk_start]
            if chunk_stop >= stop:
                return CODECS.of(self._kind).decode(terms, "a chunk")
            start = chunk_stop
        raise DamageError


class Storage:
    """The durable state of one node."""

    def __init__(self, folder: Path, *, syncs: bool = True) -> None:
        self._folder = folder
        self._database = Database(folder, syncs=syncs)
        self._is_empty = True

    def load(self, first: Node) -> Node:
        """Return the saved state, or `first` if nothing was saved. Raises CommandError."""
        try:
            return self._load(first)
        except DamageError:
            if not isinstance(first, Store):
                role = type(first).__name__.lower()
                said = f"the files in {self._folder} are damaged, so this {role} cannot start"
                raise CommandError(said) from None
        # A store comes back as a new disk, and the cluster heals that.
        self._delete_single_file()
        self._database.erase()
        return first

    def write(self, before: Node, after: Node) -> None:
        """Write what one step has changed. It is durable only after `commit`."""
        if any(getattr(before, name) is not getattr(after, name) for name in after.DURABLE):
            self._write_fields(None if self._is_empty else before, after)

    def commit(self) -> None:
        """Make all steps that were written durable, with one sync."""
        self._database.commit()

    def without_closed_records(self, store: Store) -> Store:
        """Return an equal store in which only the open copies have their records in memory."""
        copies = store.copies
        for segment_id, copy in store.copies.items():
            records: Sequence[Record] = copy.span.records
            if copy.status is Status.OPEN or not records or isinstance(records, StoredList):
                continue
            lists: dict[str, Any] = {}
            for name, kind in LONG_LISTS.items():
                steps = (b"copies", _encode(SegmentId, segment_id), b"span", name.encode())
                length = len(getattr(copy.span, name))
                lists[name] = StoredList(self._database, SEPARATOR.join(steps), kind, length)
            copies = copies.set(segment_id, replace(copy, span=replace(copy.span, **lists)))
        return replace(store, copies=copies)

    def close(self) -> None:
        """Release the folder."""
        self._database.close()

    # Writing.

    def _write_fields(self, before: Node | None, after: Node) -> None:
        types = _field_types(type(after))
        for name in after.DURABLE:
            old = MISSING if before is None else getattr(before, name)
            if old is not getattr(after, name):
                self._write(name.encode(), types[name], old, getattr(after, name))
        self._is_empty = False

    def _write(self, path: bytes, kind: Kind, old: Value, new: Value) -> None:
        if _is_long_list(path, kind):
            self._write_list(path, kind, old, new)
        elif _is_divided(kind):
            self._write_parts(path, kind, old, new)
        elif old != new:
            self._database.put(path, None if new is MISSING else _encode(kind, new))

    def _write_parts(self, path: bytes, kind: Kind, old: Value, new: Value) -> None:
        if old is MISSING or new is MISSING:
            self._database.put(path, None if new is MISSING else b"")
        before, after = _parts(kind, old), _parts(kind, new)
        changed = [key for key, part in after.items() if before.get(key, MISSING) is not part]
        for key in changed + [key for key in before if key not in after]:
            if kind in DIVIDED_CLASSES:
                step, part_kind = key.encode(), _field_types(kind)[key]
            else:
                key_kind, part_kind = _entry_types(kind)
                step = _encode(key_kind, key)
            old_part, new_part = before.get(key, MISSING), after.get(key, MISSING)
            self._write(path + SEPARATOR + step, part_kind, old_part, new_part)

    def _write_list(self, path: bytes, kind: Kind, old: Value, new: Value) -> None:
        items = () if new is MISSING else tuple(new)
        kept = 0 if old is MISSING else len(old)
        if kept and (len(items) < kept or items[:kept] != old):
            self._database.delete_chunks(path)
            kept = 0
        for start in range(kept, len(items), CHUNK_ITEMS):
            chunk = items[start : start + CHUNK_ITEMS]
            self._database.add_chunk(path, start + len(chunk), _encode(kind, chunk))
        if old is MISSING or new is MISSING or len(old) != len(items):
            self._database.put(path, None if new is MISSING else b"%d" % len(items))

    # Reading.

    def _load(self, first: Node) -> Node:
        types, node = _field_types(type(first)), first
        if rows := self._database.load():
            below: dict[bytes, dict[bytes, bytes]] = {}
            for path, data in rows.items():
                parent, _, step = path.rpartition(SEPARATOR)
                below.setdefault(parent, {})[step] = data
            node = replace(first, **self._read_fields(b"", type(first), below))
            self._is_empty = False
        elif (self._folder / SINGLE_FILE).exists():
            saved = orjson.loads(verified((self._folder / SINGLE_FILE).read_bytes()))
            fields = {name: CODECS.of(types[name]).decode(saved[name], name) for name in saved}
            node = replace(first, **fields)
            self._write_fields(None, node)
            self.commit()
        self._delete_single_file()
        return node

    def _read(self, parent: bytes, step: bytes, kind: Kind, below: Tree) -> Value:
        path = parent + SEPARATOR + step if parent else step
        if _is_long_list(path, kind):
            return StoredList(self._database, path, kind, int(below[parent][step]))
        if not _is_divided(kind):
            return _decode(kind, below[parent][step])
        if kind in DIVIDED_CLASSES:
            return kind(**self._read_fields(path, kind, below))
        key_kind, part_kind = _entry_types(kind)
        parts = {
            _decode(key_kind, key): self._read(path, key, part_kind, below)
            for key in below.get(path, ())
        }
        return tuple(parts[seq] for seq in sorted(parts)) if kind == SEGMENTS else Map(parts)

    def _read_fields(self, path: bytes, kind: Kind, below: Tree) -> dict[str, Value]:
        return {
            name: self._read(path, name.encode(), field_kind, below)
            for name, field_kind in _field_types(kind).items()
            if name.encode() in below[path]
        }

    def _delete_single_file(self) -> None:
        if (self._folder / SINGLE_FILE).exists():
            (self._folder / SINGLE_FILE).unlink()
            sync(self._folder)


_field_types: Callable[[Kind], dict[str, Kind]] = cache(field_types)


def _is_long_list(path: bytes, kind: Kind) -> bool:
    return kind in LONG_LISTS.values() and path.startswith(b"copies" + SEPARATOR)


def _is_divided(kind: Kind) -> bool:
    origin: object = get_origin(kind)
    return kind in DIVIDED_CLASSES or kind == SEGMENTS or origin is Map


def _entry_types(kind: Kind) -> tuple[Kind, ...]:
    """Return the types of the keys and of the values of a map, or of a log's segments."""
    return (int, Segment) if kind == SEGMENTS else get_args(kind)


def _parts(kind: Kind, value: Value) -> Mapping[Any, Value]:
    """Return the parts of a divided value by their keys."""
    if value is MISSING:
        return {}
    if kind in DIVIDED_CLASSES:
        return {name: getattr(value, name) for name in _field_types(kind)}
    if kind == SEGMENTS:
        return {segment.id.seq: segment for segment in value}
    entries: Mapping[Any, Value] = value
    return entries


def _encode(kind: Kind, value: Value) -> bytes:
    return orjson.dumps(CODECS.of(kind).encode(value))


def _decode(kind: Kind, data: bytes) -> Value:
    return CODECS.of(kind).decode(orjson.loads(data), "a row")
