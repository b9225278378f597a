"""What is inside the cursors of G1 and the tokens of G3, which Malachi calls opaque.

The demo server makes them as Malachi does. A client looks inside only for what no request tells it,
and does without where it finds another layout.
"""

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Mapping
from struct import Struct
from zlib import crc32

from malachi_model.checker.live.codec import BYTES, U8, U32, Cursor, FrameError

Position = tuple[int, int]
"""An index into a range's ancestors and the range itself, and an offset there."""
BEGINNING: Position = (0, 0)
MAP, PAIR, BINARY, SMALL, INTEGER = b"\x83t", b"h\2", b"m", b"a", b"b"
"""Tags of Erlang's external term format."""
TOKEN = Struct(">BIIHQ")


def cursor_of(topic: str, positions: Mapping[int, Position]) -> str:
    """Return the cursor with these positions, by range number."""
    name = PAIR + BINARY + BYTES.write(topic.encode(errors="surrogateescape"))
    pairs = (
        name + _integer(number) + PAIR + _integer(source) + _integer(offset)
        for number, (source, offset) in sorted(positions.items())
    )
    return urlsafe_b64encode(MAP + U32.write(len(positions)) + b"".join(pairs)).decode()


def positions_in(cursor: str) -> dict[int, Position] | None:
    """Return the positions of a cursor by range number, or None if it is no cursor."""
    positions = {}
    try:
        term = Cursor(urlsafe_b64decode(cursor))
        _expect(term, MAP)
        for _ in range(U32.read(term)):
            _expect(term, PAIR + BINARY)
            BYTES.read(term)
            number = _next_integer(term)
            _expect(term, PAIR)
            positions[number] = _next_integer(term), _next_integer(term)
    except (ValueError, FrameError):
        return None
    return positions


def token_of(topic: str, issuer: int, position: Position) -> bytes:
    """Return the token that a range issues for a position."""
    return TOKEN.pack(1, crc32(topic.encode(errors="surrogateescape")), issuer, *position)


def position_in(token: bytes, topic: str) -> tuple[int, Position] | None:
    """Return the range that issued a token and its position, or None if it is none of the topic."""
    if len(token) != TOKEN.size:
        return None
    _, _, issuer, source, offset = TOKEN.unpack(token)
    position = source, offset
    return (issuer, position) if token == token_of(topic, issuer, position) else None


def _integer(value: int) -> bytes:
    return SMALL + U8.write(value) if value < 1 << 8 else INTEGER + U32.write(value)


def _next_integer(term: Cursor) -> int:
    tag = term.take(1)
    if tag not in {SMALL, INTEGER}:
        raise FrameError("no integer")
    return (U8 if tag == SMALL else U32).read(term)


def _expect(term: Cursor, tags: bytes) -> None:
    if term.take(len(tags)) != tags:
        raise FrameError("another term")
