"""Malachi's client protocol: the layout of each frame, for clients and for servers.

A payload is a dict with the fields of its layout. All integers are unsigned and big-endian.

A *layout* both writes and reads one type of value, and layouts nest. For example,
`RowLayout(source=U16, offset=U64)` turns `{"source": 1, "offset": 7}` into ten bytes, and back.
`LAYOUTS` has the request and the response of each API key.
"""

import re
from collections.abc import Mapping
from enum import IntEnum
from struct import Struct
from struct import error as StructError  # noqa: N812 - it is a class
from typing import Any, NamedTuple, Protocol

Fields = dict[str, Any]
LENGTH, REQUEST, RESPONSE = Struct(">I"), Struct(">HI"), Struct(">IH")
"""The `struct` formats of a frame's length prefix, a request header and a response header.

A request header has the API key and the correlation id. A response header has the correlation id
and the status.
"""
FORMS = {1: Struct(">B"), 2: Struct(">H"), 4: LENGTH, 8: Struct(">Q")}
"""The formats of unsigned big-endian integers, by their size in bytes."""
LONGEST_TOKEN = 64
WORD = re.compile(r"[a-z_]+")


class FrameError(Exception):
    """Raised when bytes do not match their layout."""


class ApiKey(IntEnum):
    """The API key, which identifies the type of a request."""

    AUTH = 0
    CREATE_TOPIC = 1
    PRODUCE = 2
    FETCH = 3
    COMMIT = 4
    SUBSCRIBE = 5
    STREAM_ACK = 6
    LEAVE_GROUP = 7
    MTLS_AUTH = 12
    CLUSTER_STATE = 24
    TOPIC_ROUTES = 25
    OPEN_STREAM = 26
    APPEND = 27
    CLOSE_STREAM = 28
    OPEN_CONSUME = 29
    CONSUME_ACK = 30
    FETCH_RANGE = 31
    JOIN_GROUP = 32
    GROUP_HEARTBEAT = 33
    COMMIT_OFFSETS = 34
    OPEN_CONSUME_STORED = 39
    FETCH_STORED = 40


class Push(IntEnum):
    """The kinds of frames that a server pushes on a stream, from protocol generation G3 on."""

    APPEND_ACK = 0
    MOVED = 1
    RECORDS = 2


class Start(IntEnum):
    """The kinds of start position for a read, from protocol generation G3 on."""

    EARLIEST = 0
    LATEST = 1
    TOKEN = 2
    COMMIT = 3


class Cursor:
    """Reads a byte string from front to back."""

    __slots__ = ("at", "data")

    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def take(self, size: int) -> bytes:
        """Consume and return the next `size` bytes. Raises FrameError if there are too few."""
        start = self.at
        self.at += size
        if self.at > len(self.data):
            raise FrameError("it ends too early")
        return self.data[start : self.at]

    def unpack(self, form: Struct) -> tuple[int, ...]:
        """Read and return the next integers, in the `struct` format `form`. Raises FrameError."""
        start = self.at
        self.at += form.size
        try:
            return form.unpack_from(self.data, start)
        except StructError:
            raise FrameError("it ends too early") from None


class WireLayout(Protocol):
    """The binary encoding of one type of value."""

    def write(self, value: Any) -> bytes:  # noqa: ANN401 - each layout has its own type
        """Encode a value as bytes."""

    def read(self, cursor: Cursor) -> Any:  # noqa: ANN401 - as above
        """Decode the next value from the cursor. Raises FrameError."""


class Integer(NamedTuple):
    """The layout of an integer of `size` bytes. If `only` is set, decoding rejects other values."""

    size: int
    only: range | None = None

    def write(self, value: int) -> bytes:
        """Encode an integer as `size` big-endian bytes."""
        return value.to_bytes(self.size)

    def read(self, cursor: Cursor) -> int:
        """Decode the next integer. Raises FrameError if `only` is set and does not contain it."""
        (value,) = cursor.unpack(FORMS[self.size])
        if self.only is not None and value not in self.only:
            raise FrameError(f"a field cannot be {value}")
        return value


U8, U16, U32, U64 = Integer(1), Integer(2), Integer(4), Integer(8)
FLAG, POSITIVE = Integer(1, range(2)), Integer(4, range(1, 1 << 32))


class Bytes(NamedTuple):
    """The layout of a length-prefixed byte string."""

    length: Integer = U32

    def write(self, value: bytes) -> bytes:
        """Encode a byte string as its length, followed by its bytes."""
        return self.length.write(len(value)) + value

    def read(self, cursor: Cursor) -> bytes:
        """Decode the next length-prefixed byte string."""
        return cursor.take(self.length.read(cursor))


class Text:
    """The layout of a string. Bytes that are not valid UTF-8 are preserved as surrogates."""

    def write(self, value: str) -> bytes:
        """Encode a string as length-prefixed UTF-8."""
        return BYTES.write(value.encode(errors="surrogateescape"))

    def read(self, cursor: Cursor) -> str:
        """Decode the next length-prefixed UTF-8 string."""
        return BYTES.read(cursor).decode(errors="surrogateescape")


class Maybe(NamedTuple):
    """The layout of an optional value: the byte 0 for None, or the byte 1 and the value."""

    inner: WireLayout

    def write(self, value: object) -> bytes:
        """Encode None as the byte 0, and any other value as the byte 1 and the value."""
        return b"\0" if value is None else b"\1" + self.inner.write(value)

    def read(self, cursor: Cursor) -> object:
        """Decode the next optional value: None if its first byte is 0."""
        return self.inner.read(cursor) if FLAG.read(cursor) else None


class List(NamedTuple):
    """The layout of a list: its count, then its items."""

    item: WireLayout
    length: Integer = U16

    def write(self, value: list[object]) -> bytes:
        """Encode a list as its length, followed by its items."""
        return self.length.write(len(value)) + b"".join(map(self.item.write, value))

    def read(self, cursor: Cursor) -> list[object]:
        """Decode the next list: its length, then that many items."""
        return [self.item.read(cursor) for _ in range(self.length.read(cursor))]


class RowLayout:
    """The layout of named fields, one after the other."""

    def __init__(self, **fields: WireLayout) -> None:
        self.fields = fields

    def write(self, value: Mapping[str, object]) -> bytes:
        """Encode the fields of `value` one after the other, in the layout's order."""
        return b"".join([each.write(value[name]) for name, each in self.fields.items()])

    def read(self, cursor: Cursor) -> Fields:
        """Decode the layout's fields one after the other, and return them by name."""
        return {name: each.read(cursor) for name, each in self.fields.items()}


class Kinds:
    """The layout of a tagged union: one byte, `kind`, selects which fields follow."""

    def __init__(self, *rows: RowLayout) -> None:
        self.rows, self._kind = rows, Integer(1, range(len(rows)))

    def write(self, value: Fields) -> bytes:
        """Encode the byte `kind`, followed by the fields of that kind."""
        return U8.write(value["kind"]) + self.rows[value["kind"]].write(value)

    def read(self, cursor: Cursor) -> Fields:
        """Decode the byte `kind` and the fields of that kind, and return all by name."""
        kind = self._kind.read(cursor)
        return {"kind": kind, **self.rows[kind].read(cursor)}


class BatchLayout(NamedTuple):
    """The layout of a batch: codec, count, sizes, entries. Compressed batches are rejected."""

    entry: RowLayout

    def write(self, value: list[Fields]) -> bytes:
        """Encode a list of entries as an uncompressed batch."""
        entries = b"".join(map(self.entry.write, value))
        return b"\0" + U32.write(len(value)) + U32.write(len(entries)) + BYTES.write(entries)

    def read(self, cursor: Cursor) -> list[Fields]:
        """Decode a batch's entries. Raises FrameError if it is compressed or has a wrong size."""
        if U8.read(cursor):
            raise FrameError("a batch is compressed")
        count, inflated, size = U32.read(cursor), U32.read(cursor), U32.read(cursor)
        end = cursor.at + size
        entries = [self.entry.read(cursor) for _ in range(count)]
        if inflated != size or cursor.at != end:
            raise FrameError("a batch does not have the size that it declares")
        return entries


BYTES = Bytes()
STR, BINARY = Maybe(Text()), Maybe(BYTES)
TOKEN = Bytes(Integer(1, range(LONGEST_TOKEN + 1)))
HEADER = RowLayout(name=BINARY, value=BINARY)


class RecordLayout(RowLayout):
    """The layout of a record. For speed, it decodes several fields at once."""

    TAIL = Struct(">QI")

    def __init__(self) -> None:
        super().__init__(key=BINARY, value=BYTES, timestamp=U64, headers=List(HEADER, U32))

    def read(self, cursor: Cursor) -> Fields:
        """Decode the next record: its key, value, timestamp and headers."""
        key, value = BINARY.read(cursor), BYTES.read(cursor)
        timestamp, count = cursor.unpack(self.TAIL)
        headers = [HEADER.read(cursor) for _ in range(count)] if count else []
        return {"key": key, "value": value, "timestamp": timestamp, "headers": headers}


RECORD = RecordLayout()
RECORDS = List(RECORD, U32)
POS = RowLayout(source=U16, offset=U64)
START = Kinds(RowLayout(), RowLayout(), RowLayout(token=TOKEN), RowLayout(group=STR))
SEG = Maybe(RowLayout(segment_number=U32, primary=STR))
ENTRIES = BatchLayout(RowLayout(pos=POS, flags=FLAG, record=RECORD))
APPENDED = BatchLayout(RowLayout(flags=FLAG, record=RECORD))
PAGE_HEAD = RowLayout(next=TOKEN, ack=POS, skip=U32, backlog=U64, expired=U64, exact=FLAG)
PAGE = RowLayout(**PAGE_HEAD.fields, batch=ENTRIES)


class StoredPageLayout:
    """The layout of a page in generation G4. Its value has the same fields as that of `PAGE`.

    Such a page has several batches. Either they come as their producers appended them, each after
    its first offset, or each of their entries has its own position.
    """

    AS_APPENDED, POSITIONED = range(2)
    BATCHES = Kinds(
        RowLayout(batches=List(RowLayout(base=U64, entries=APPENDED))),
        RowLayout(batches=List(RowLayout(entries=ENTRIES))),
    )

    def write(self, value: Fields) -> bytes:
        """Encode a page with one batch of positioned entries, or with none if it is empty."""
        batches = [{"entries": value["batch"]}] if value["batch"] else []
        body = self.BATCHES.write({"kind": self.POSITIONED, "batches": batches})
        return PAGE_HEAD.write(value) + U16.write(value["ack"]["source"]) + body

    def read(self, cursor: Cursor) -> Fields:
        """Decode a page, and join its batches into one in which each entry has its position."""
        head, source = PAGE_HEAD.read(cursor), U16.read(cursor)
        body, entries = self.BATCHES.read(cursor), []
        for batch in body["batches"]:
            if body["kind"] == self.POSITIONED:
                entries += batch["entries"]
                continue
            for offset, entry in enumerate(batch["entries"], batch["base"]):
                entries.append({"pos": {"source": source, "offset": offset}, **entry})
        return {**head, "batch": entries}


STORED_PAGE = StoredPageLayout()
MEMBER: Mapping[str, WireLayout] = {"topic": STR, "group": STR, "member": STR}
ROUTED: Mapping[str, WireLayout] = {"topic": STR, "range": U32, "routes_version": U64}
FETCHED = RowLayout(records=RECORDS, cursor=STR)
ASSIGNED = RowLayout(generation=U64, session_ms=U32, ranges=List(U32))
BROKER = RowLayout(id=STR, host=STR, port=U16, status=U8)
RANGE = RowLayout(range=U32, key_start=U64, key_end=U64, state=U8, seg=SEG)
NOTHING, ERROR = RowLayout(), RowLayout(reason=STR)
APPEND_ACK = RowLayout(
    stream=U32, n=U64, appends=U32, bytes=U32, errors=List(RowLayout(sequence=U64, reason=STR))
)
MOVED = RowLayout(
    stream=U32, reason=STR, routes_version=U64, targets=List(RowLayout(range=U32, seg=SEG))
)
PUSH = Kinds(APPEND_ACK, MOVED, RowLayout(stream=U32, page=PAGE))
STORED_PUSH = Kinds(APPEND_ACK, MOVED, RowLayout(stream=U32, page=STORED_PAGE))
"""The pushes of generation G4, which differ from those of G3 only in their pages."""
OPEN_CONSUME = (
    RowLayout(**ROUTED, start=START, window=POSITIVE, max=U32, max_bytes=U32, accept=U8),
    RowLayout(stream=U32, token=TOKEN),
)
RANGE_FETCH = RowLayout(**ROUTED, start=START, max=U32, max_bytes=U32, wait_ms=U32, accept=U8)
LAYOUTS: Mapping[int, tuple[RowLayout, RowLayout]] = {
    ApiKey.AUTH: (RowLayout(user=STR, password=STR), RowLayout(token=STR)),
    ApiKey.CREATE_TOPIC: (RowLayout(topic=STR, bits=U8), NOTHING),
    ApiKey.PRODUCE: (RowLayout(topic=STR, records=RECORDS), RowLayout(count=U32)),
    ApiKey.FETCH: (
        RowLayout(topic=STR, cursor=STR, group=STR, member=STR, max=U32, wait_ms=U32),
        FETCHED,
    ),
    ApiKey.COMMIT: (RowLayout(topic=STR, group=STR, cursor=STR), NOTHING),
    ApiKey.SUBSCRIBE: (RowLayout(**MEMBER, window=U32, max=U32), FETCHED),
    ApiKey.STREAM_ACK: (RowLayout(**MEMBER, cursor=STR, count=U32), NOTHING),
    ApiKey.LEAVE_GROUP: (RowLayout(**MEMBER), NOTHING),
    ApiKey.MTLS_AUTH: (NOTHING, RowLayout(token=STR)),
    ApiKey.CLUSTER_STATE: (
        NOTHING,
        RowLayout(version=U64, streams_on=U8, brokers=List(BROKER), vnodes=List(U32)),
    ),
    ApiKey.TOPIC_ROUTES: (
        RowLayout(topic=STR),
        RowLayout(topic=STR, version=U64, bits=U8, ranges=List(RANGE)),
    ),
    ApiKey.OPEN_STREAM: (
        RowLayout(
            **ROUTED,
            codec=FLAG,
            window_appends=POSITIVE,
            window_bytes=POSITIVE,
            producer_id=STR,
            label=STR,
        ),
        RowLayout(stream=U32, segment=U32, appends=U32, bytes=U32, routes_version=U64),
    ),
    ApiKey.APPEND: (RowLayout(stream=U32, sequence=U64, batch=APPENDED), NOTHING),
    ApiKey.CLOSE_STREAM: (RowLayout(stream=U32), NOTHING),
    ApiKey.OPEN_CONSUME: OPEN_CONSUME,
    ApiKey.CONSUME_ACK: (RowLayout(stream=U32, pos=POS, window=U32), NOTHING),
    ApiKey.FETCH_RANGE: (RANGE_FETCH, RowLayout(page=PAGE)),
    ApiKey.JOIN_GROUP: (RowLayout(**MEMBER), ASSIGNED),
    ApiKey.GROUP_HEARTBEAT: (RowLayout(**MEMBER, generation=U64), ASSIGNED),
    ApiKey.COMMIT_OFFSETS: (
        RowLayout(**MEMBER, generation=U64, positions=List(RowLayout(range=U32, token=TOKEN))),
        NOTHING,
    ),
    ApiKey.OPEN_CONSUME_STORED: OPEN_CONSUME,
    ApiKey.FETCH_STORED: (RANGE_FETCH, RowLayout(page=STORED_PAGE)),
}
"""For each API key, the payload layouts of its request and of its successful response."""


def with_length_prefix(body: bytes) -> bytes:
    """Return a frame body prefixed with its length."""
    return LENGTH.pack(len(body)) + body


def request_frame(key: int, correlation: int, fields: Fields) -> bytes:
    """Return the frame of a request."""
    return with_length_prefix(REQUEST.pack(key, correlation) + LAYOUTS[key][0].write(fields))


def success_frame(layout: WireLayout, correlation: int, fields: Fields) -> bytes:
    """Return the frame of a successful response or, with the layout `PUSH`, of a push."""
    return with_length_prefix(RESPONSE.pack(correlation, 0) + layout.write(fields))


def error_frame(correlation: int, reason: str) -> bytes:
    """Return an error response frame for the request with this correlation id."""
    return with_length_prefix(RESPONSE.pack(correlation, 1) + ERROR.write({"reason": reason}))


def split_frame(head: Struct, body: bytes) -> tuple[int, int, bytes]:
    """Split a frame body into its two header integers and its payload. Raises FrameError."""
    if len(body) < head.size:
        raise FrameError("it is shorter than a header")
    first, second = head.unpack_from(body)
    return first, second, body[head.size :]


def decode_payload(layout: RowLayout | Kinds, payload: bytes) -> Fields:
    """Decode a whole payload into its fields. Raises FrameError, also if bytes are left over."""
    cursor = Cursor(payload)
    fields = layout.read(cursor)
    if cursor.at != len(payload):
        raise FrameError("it has bytes after its last field")
    return fields


def error_word(reason: str) -> str:
    """Return the first word of an error, such as `sealed` of `{:sealed, 4}`."""
    found = WORD.match(reason.removeprefix("{:"))
    return found[0] if found else ""
