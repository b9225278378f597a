"""Keeps the durable fields of a role in a database, and writes only what a step has changed.

A state is a tree of immutable values, and a step shares all unchanged branches with the state
before it. Each value in that tree is one row, whose key is its path. For example, a fence changes
only the row `copies / SEGMENT / status`. To find such rows, `Storage` walks the old and the new
tree together, and skips each branch that is the same object in both.

The records of a copy, and their request ids, are *long lists*. The row of a long list holds only
its length, and its items are appended in chunks. In the state, a `LongList` takes its place.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import MISSING
from functools import cache, partial
from pathlib import Path
from typing import Any, get_args, get_origin

import orjson

from malachi_model.checker.support.exits import CommandError
from malachi_model.extensions.target.model.formats.codecs import field_types
from malachi_model.extensions.target.model.simulator.nodes import Node
from malachi_model.extensions.target.runtime.containers import (
    Backing,
    LongList,
    TrackedMap,
    changed_keys,
)
from malachi_model.extensions.target.runtime.database import DamageError, Database, sync, verified
from malachi_model.extensions.target.runtime.wire import CODECS
from malachi_model.reference.target.messages import Entry, Status
from malachi_model.reference.target.store import Copy, Store
from malachi_model.reference.target.values import Log, RequestId, Segment, Span, Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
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


class DamagedCopyError(DamageError):
    """The stored records of a copy fail their checksums."""

    def __init__(self, segment_id: SegmentId) -> None:
        super().__init__(segment_id)
        self.segment_id = segment_id


class Storage:
    """The durable state of one node."""

    def __init__(
        self, folder: Path, *, syncs: bool = True, log: Callable[[str], None] = lambda _: None
    ) -> None:
        self._folder, self._log = folder, log
        self._database = Database(folder, syncs=syncs)
        self._is_empty = True

    def load(self, first: Node) -> Node:
        """Return the saved state, or `first` if nothing was saved. Raises CommandError."""
        try:
            return self._load(first)
        except DamageError:
            self.give_up(first)
        return first

    def give_up(self, node: Node) -> None:
        """Give a store with damaged files a new disk. For other roles, raise CommandError."""
        if not isinstance(node, Store):
            role = type(node).__name__.lower()
            said = f"the files in {self._folder} are damaged, so this {role} cannot start"
            raise CommandError(f"{said}: put back an intact db, and its db-wal if it had one")
        kept = self._database.set_aside(SINGLE_FILE)
        self._log(f"damage: the database is damaged, and its files are set aside as {kept}")

    def save(self, before: Node, after: Node) -> Node:
        """Make some steps durable, with one sync. Return an equal state to go on with."""
        if all(getattr(before, name) is getattr(after, name) for name in after.DURABLE):
            return after
        self._write_fields(None if self._is_empty else before, after)
        self._database.commit()
        if not isinstance(before, Store) or not isinstance(after, Store):
            return after
        plain = [
            segment_id
            for segment_id in changed_keys(before.copies, after.copies)
            if segment_id in after.copies and _backing_of(after.copies[segment_id]) is None
        ]
        return self._with_long_lists(after, plain, in_memory=True)

    def free_space(self, saved: Node) -> Node:
        """Shrink the files, and return an equal state with only the open copies in memory."""
        self._database.shrink()
        if not isinstance(saved, Store):
            return saved
        closed = []
        for segment_id, copy in saved.copies.items():
            if copy.status is not Status.OPEN:
                backing = _backing_of(copy)
                if backing is None or backing.in_memory:
                    closed.append(segment_id)
        return self._with_long_lists(saved, closed, in_memory=False)

    def close(self) -> None:
        """Release the folder."""
        self._database.close()

    def _with_long_lists(self, store: Store, ids: Iterable[SegmentId], *, in_memory: bool) -> Store:
        """Give some saved copies new long lists, and track the changes of all from now on."""
        copies: Value = store.copies
        if isinstance(copies, TrackedMap):
            copies = copies.entries
        for segment_id in ids:
            copy, lists = copies[segment_id], {}
            for name, kind in LONG_LISTS.items():
                steps = (b"copies", _encode(SegmentId, segment_id), b"span", name.encode())
                read = partial(_read_items, self._database, SEPARATOR.join(steps), kind)
                items = getattr(copy.span, name)
                kept = list(items) if in_memory else []
                lists[name] = LongList(Backing(read, len(items) - len(kept), kept))
            copies = copies.set(segment_id, replace(copy, span=replace(copy.span, **lists)))
        tracked: Value = TrackedMap(copies, origin=copies)
        return replace(store, copies=tracked)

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
        for key in changed_keys(before, after):
            if kind in DIVIDED_CLASSES:
                step, part_kind = key.encode(), _field_types(kind)[key]
            else:
                key_kind, part_kind = _entry_types(kind)
                step = _encode(key_kind, key)
            old_part, new_part = before.get(key, MISSING), after.get(key, MISSING)
            self._write(path + SEPARATOR + step, part_kind, old_part, new_part)

    def _write_list(self, path: bytes, kind: Kind, old: Value, new: Value) -> None:
        items: Sequence[Value]
        if isinstance(new, LongList) and new.extends(old):
            items, kept = new, len(old)
        else:
            items, kept = (() if new is MISSING else tuple(new)), 0
            if old is not MISSING:
                self._database.delete_chunks(path)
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
            self._database.commit()
        self._delete_single_file()
        return node

    def _read(self, parent: bytes, step: bytes, kind: Kind, below: Tree) -> Value:
        path = parent + SEPARATOR + step if parent else step
        if _is_long_list(path, kind):
            read = partial(_read_items, self._database, path, kind)
            return LongList(Backing(read, int(below[parent][step]), []))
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


def _read_items(database: Database, path: bytes, kind: Kind, start: int, stop: int) -> Value:
    """Return a part of a long list. Raises DamagedCopyError."""
    terms = []
    with suppress(DamageError):
        for chunk_stop, data in database.chunks(path, start):
            chunk = orjson.loads(data)
            chunk_start = chunk_stop - len(chunk)
            if not chunk_start <= start < chunk_stop:
                break  # A chunk is missing.
            terms += chunk[start - chunk_start : stop - chunk_start]
            if chunk_stop >= stop:
                return CODECS.of(kind).decode(terms, "a chunk")
            start = chunk_stop
    raise DamagedCopyError(_decode(SegmentId, path.split(SEPARATOR)[1]))


def _backing_of(copy: Copy) -> Backing | None:
    records: Sequence[Record] = copy.span.records
    return records.backing if isinstance(records, LongList) else None


def _is_long_list(path: bytes, kind: Kind) -> bool:
    return kind in LONG_LISTS.values() and path.startswith(b"copies" + SEPARATOR)


@cache
def _is_divided(kind: Kind) -> bool:
    origin: object = get_origin(kind)
    return kind in DIVIDED_CLASSES or kind == SEGMENTS or origin is Map


@cache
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
