"""Sequences of records of unknown length, on which the real `Span` can run.

A copy may hold any number of records, so the proof cannot list them. But the roles only slice,
join, count and measure records. So a sequence is represented by a few *pieces*, each of which says
where its records come from: a range of offsets of a segment, or of indexes into a request's batch.
Slicing and joining are then arithmetic on the bounds of the pieces, which may be unknowns.

For example, a copy with five records is `Piece(segment, 0, 5)`. Appending a batch of two adds
`Piece(request, 0, 2)`. Slicing the result with `[3:6]` gives `Piece(segment, 3, 2)` followed by
`Piece(request, 0, 1)`.

An operation that pieces cannot express raises `NotSymbolicError`, and leaves the proof undecided.

A comparison of unknowns makes the symbolic execution *branch*: it is explored with each possible
result. `is_symbolic(number)` says whether a number depends on an unknown, and never branches.
"""

from collections.abc import Iterator
from typing import Any, NamedTuple, Protocol

from malachi_model.checker.prove.engine.integers import NotSymbolicError, is_symbolic
from malachi_model.checker.prove.engine.proxies import StandIn
from malachi_model.checker.prove.engine.stand_ins import SymbolicLength, TupleStandIn, from_start
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.vocabulary import Record, SegmentId


class Piece(NamedTuple):
    """Consecutive records of a segment from the offset `first`, or of a batch from that place."""

    source: SegmentId | RequestId
    first: int
    length: int


class Contents(Protocol):
    """Answers the questions about records that their positions do not answer."""

    def size_of(self, piece: Piece) -> int:
        """Return how many bytes the records of a piece take."""

    def key_of(self, source: SegmentId | RequestId) -> bytes | None:
        """Return the key of a record."""

    def turns_of(self, piece: Piece) -> tuple[Piece, ...]:
        """Return the parts of a piece that a loop takes, one in each turn."""

    def find(self, piece: Piece, request: RequestId) -> int | None:
        """Return the place in a piece of a request's first record there, or None."""

    def one_of(self, piece: Piece) -> tuple[int, Record]:
        """Return any one record of a piece that is not empty, and its place in the piece."""


class Chunk(StandIn):
    """Stands for all records of a piece in one iteration of a loop.

    That is enough for a loop that sums the records' sizes or looks at their key.
    """

    real_type = Record

    def __init__(self, contents: Contents, piece: Piece) -> None:
        self._contents, self._piece = contents, piece

    @property
    def key(self) -> bytes | None:
        """The key of a record. All records of a batch have the same."""
        return self._contents.key_of(self._piece.source)

    def encoded_size(self) -> int:
        """Return how many bytes all these records take."""
        return self._contents.size_of(self._piece)


class Run(SymbolicLength, TupleStandIn):
    """A tuple of any length, as pieces that may be empty. `Records` and `Requests` are such."""

    def __init__(self, contents: Contents, *pieces: Piece) -> None:
        self.contents, self.pieces = contents, pieces
        self.size = sum(piece.length for piece in pieces)

    def __add__(self, other: object) -> Run:
        """Concatenate, and merge adjacent pieces, because each piece costs paths in a slice."""
        pieces = list(self.pieces)
        for piece in self._known_pieces(other):
            if pieces and _continues(pieces[-1], piece):
                pieces[-1] = pieces[-1]._replace(length=pieces[-1].length + piece.length)
            else:
                pieces.append(piece)
        # Prefer the right operand's `contents`, since the empty default of a `Span` has None.
        contents = other.contents if isinstance(other, Run) else self.contents
        return type(self)(contents, *pieces)

    def __radd__(self, other: object) -> Run:
        """Handle `() + run`, as when records are appended to an empty tuple."""
        return type(self)(self.contents, *self._known_pieces(other)) + self

    def _known_pieces(self, other: object) -> tuple[Piece, ...]:
        """Return the pieces of the other operand of `+`, which must be a like run or `()`."""
        pieces = pieces_of(other, type(self))
        if pieces is None:
            raise NotSymbolicError("records of the log are joined with others")
        return pieces

    def __getitem__(self, part: slice | int) -> Any:  # noqa: ANN401 - as for a tuple
        """Return a slice, or for an index a `Chunk` of one record."""
        if not isinstance(part, slice):
            if len(self.pieces) != 1 or not isinstance(self, Records):
                raise NotSymbolicError("a log is indexed by something other than a slice")
            source, first, _ = self.pieces[0]
            place = from_start(part, 0, self.size)
            if not 0 <= place < self.size:
                raise IndexError("tuple index out of range")
            return Chunk(self.contents, Piece(source, first + place, 1))
        if part.step is not None:
            raise NotSymbolicError("a log is sliced with a step")
        if not self.pieces:
            return self
        low = from_start(part.start, 0, self.size)
        high = from_start(part.stop, self.size, self.size)
        high = high if high >= low else low  # noqa: FURB136 - `max` would branch on equality too
        pieces = []
        for piece in self.pieces:
            # `low` and `high` are relative to this piece. A piece that is surely empty is dropped.
            first, last = _within(low, piece.length), _within(high, piece.length)
            if is_symbolic(last - first) or last != first:
                pieces.append(Piece(piece.source, piece.first + first, last - first))
            low, high = low - piece.length, high - piece.length
        return type(self)(self.contents, *pieces)


class Records(Run):
    """The records of a span or of a batch."""

    def __iter__(self) -> Iterator[Chunk]:
        """Yield one `Chunk` for each piece, since the number of records is unknown."""
        return (Chunk(self.contents, piece) for piece in self._turns())

    def _turns(self) -> Iterator[Piece]:
        """Yield the pieces that a loop visits, one in each iteration."""
        return (turn for piece in self.pieces for turn in self.contents.turns_of(piece))

    def enumerated(self, start: int) -> Iterator[tuple[int, Record]]:
        """Act as `enumerate(self, start)`, but yield only one arbitrary record of each piece.

        The record's index is an unknown, so what is proved of it holds for all records of its
        piece.
        """
        for piece in self._turns():
            if piece.length > 0:
                place, record = self.contents.one_of(piece)
                yield start + place, record
            start += piece.length


class Requests(Run):
    """The request of each record of a span."""

    def __iter__(self) -> Iterator[RequestId]:
        raise NotSymbolicError("a loop goes through the requests of a log")

    def __contains__(self, request: RequestId) -> bool:
        return self._find(request) is not None

    def index(self, request: RequestId) -> int:
        """Return the index of a request's first record."""
        found = self._find(request)
        if found is None:
            raise ValueError("the request is not in the span")
        return found

    def _find(self, request: RequestId) -> int | None:
        """Return the index of a request's first record in the whole sequence, or None."""
        before = 0
        for piece in self.pieces:
            place = self.contents.find(piece, request)
            if place is not None:
                return before + place
            before += piece.length
        return None


def pieces_of(value: object, kind: type[Run]) -> tuple[Piece, ...] | None:
    """Return the pieces of records or requests, or None if the value is neither that nor empty."""
    if isinstance(value, kind):
        return value.pieces
    return () if type(value) is tuple and not value else None


def _continues(one: Piece, other: Piece) -> bool:
    """Whether two pieces are adjacent for all values of the unknowns.

    The sources are compared by identity, because `==` would branch. A wrong False is harmless: the
    pieces then just stay separate.
    """
    gap = other.first - one.first - one.length
    return one.source is other.source and not is_symbolic(gap) and gap == 0


def _within(index: int, length: int) -> int:
    """Clamp an index to the range from 0 to `length`."""
    if index >= 0:
        return index if index <= length else length  # noqa: FURB136 - `min` would branch on equality too
    return 0
