"""Encodes and decodes read positions: the cursors of protocol G1 and the tokens of G3.

Malachi calls both opaque. The demo server builds them as Malachi does. A client decodes them only
for information that no request provides, and does without it if the layout is different.
"""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Mapping
from struct import Struct
from zlib import crc32

from malachi_model.extensions.observe.live.frames import BYTES, U8, U32, Cursor, FrameError

Position = tuple[int, int]
"""A reader's position in a range: which source range it is reading, and the offset there.

The sources are the range's ancestors, followed by the range itself; the position holds an index
into that list.
"""
BEGINNING: Position = (0, 0)
MAP, PAIR, BINARY, SMALL, INTEGER = b"\x83t", b"h\2", b"m", b"a", b"b"
"""Tags of Erlang's external term format."""
TOKEN = Struct(">BIIHQ")
"""A G3 token: version, checksum of the topic, issuing range, source and offset."""


def encode_cursor(topic: str, positions: Mapping[int, Position]) -> str:
    """Encode positions, keyed by range number, as a G1 cursor."""
    # The cursor is the Erlang map `{topic, range} => {source, offset}`, in Base64.
    name = PAIR + BINARY + BYTES.write(topic.encode(errors="surrogateescape"))
    pairs = (
        name + _encode_integer(number) + PAIR + _encode_integer(source) + _encode_integer(offset)
        for number, (source, offset) in sorted(positions.items())
    )
    return urlsafe_b64encode(MAP + U32.write(len(positions)) + b"".join(pairs)).decode()


def decode_cursor(cursor: str) -> dict[int, Position] | None:
    """Decode a G1 cursor to positions by range number; return None if it is invalid."""
    positions = {}
    try:
        term = Cursor(urlsafe_b64decode(cursor))
        _expect(term, MAP)
        for _ in range(U32.read(term)):
            _expect(term, PAIR + BINARY)
            BYTES.read(term)  # skip the topic's name
            number = _read_integer(term)
            _expect(term, PAIR)
            positions[number] = _read_integer(term), _read_integer(term)
    except ValueError, FrameError:
        return None
    return positions


def encode_token(topic: str, issuer: int, position: Position) -> bytes:
    """Encode a read position as a token of protocol G3, issued by the range `issuer`."""
    return TOKEN.pack(1, crc32(topic.encode(errors="surrogateescape")), issuer, *position)


def decode_token(token: bytes, topic: str) -> tuple[int, Position] | None:
    """Decode a G3 token to (issuing range, position); None if it is not valid for the topic."""
    if len(token) != TOKEN.size:
        return None
    _, _, issuer, source, offset = TOKEN.unpack(token)
    position = source, offset
    return (issuer, position) if token == encode_token(topic, issuer, position) else None


def _encode_integer(value: int) -> bytes:
    """Encode a non-negative integer of at most four bytes in Erlang's external term format."""
    return SMALL + U8.write(value) if value < 1 << 8 else INTEGER + U32.write(value)


def _read_integer(term: Cursor) -> int:
    """Decode the next integer of an Erlang term. Raises FrameError."""
    tag = term.take(1)
    if tag not in {SMALL, INTEGER}:
        raise FrameError("no integer")
    return (U8 if tag == SMALL else U32).read(term)


def _expect(term: Cursor, tags: bytes) -> None:
    """Read the next bytes of a term, and raise FrameError unless they equal `tags`."""
    if term.take(len(tags)) != tags:
        raise FrameError("another term")
