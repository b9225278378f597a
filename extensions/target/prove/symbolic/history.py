"""The history variables of an arbitrary cluster, as uninterpreted functions for the solver.

The invariant speaks of all segments and disks, of which there may be any number. So each history
variable is a function of which the solver knows nothing, except that equal arguments give equal
results. For example, `seal_end(range, seq)` is a segment's sealed end. A tuple of such integer
arguments is a *key*.

A change is kept in a list and applied when the variable is read, as in the theory of arrays. After
segment (0, 3) is sealed at 5, reading `seal_end(r, s)` gives the term "if (r, s) = (0, 3) then 5
else seal_end(r, s)".

The history does not locate every batch. It follows one *watched* request, whose id is an unknown (a
Skolem constant). What is proved of that request holds for every request, without a quantifier.

Records have no contents here. A record is identified by its origin, which is an offset of a segment
or an index into a request's batch (see `records`).

Each history variable is read by its name, as in `history.value("seal_end", *key)`. Formulas are
built with `all_of`, `any_of` and `equal`, and `ascending(a, b, c)` means a <= b <= c. Unlike
Python's own operators, these do not make the symbolic execution branch. A `Piece(source, first,
length)` stands for consecutive records of a segment or of a request's batch.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, NamedTuple

from malachi_model.checker.prove.engine.formulas import either, integer_of, smt_call
from malachi_model.checker.prove.engine.integers import Number, unknown
from malachi_model.checker.support.formulas import (
    Formula,
    all_equal,
    all_of,
    any_of,
    ascending,
    equal,
    negation,
)
from malachi_model.extensions.target.model.invariants.history import (
    CopyHistory,
    History,
    RangeHistory,
    SegmentHistory,
)
from malachi_model.extensions.target.prove.symbolic.lazy import Lazy, either_answer
from malachi_model.extensions.target.prove.symbolic.names import (
    COORDINATOR,
    FRONTEND,
    NAME,
    code_of,
)
from malachi_model.extensions.target.prove.symbolic.records import (
    Piece,
    Records,
    Requests,
    pieces_of,
)
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.values import Address, Disk, RequestId, Settings, Span
from malachi_model.spec.vocabulary import Cursor, RangeId, Record, SegmentId

WATCHED = (unknown("watched client"), unknown("watched number"))
"""The one request whose batch the history follows. It can be any."""
Key = tuple[Any, ...]
Owner = RangeId | RequestId | None
"""The range of a log, or the batch of a part."""


class Change(NamedTuple):
    """A new value of one function, for one list of arguments."""

    name: str
    key: Key
    value: Any


class Write(NamedTuple):
    """The batch that a primary writes in the current step."""

    segment_id: SegmentId
    request: RequestId
    offset: int


class Origin(NamedTuple):
    """Stands for the value of a single record: where the record was read."""

    source: SegmentId | RequestId
    offset: int

    def __bool__(self) -> bool:
        """Explore both answers, because the real value may be empty or not."""
        return either_answer(f"the record at {self.offset} has a value")


_VALUES: dict[Key, Any] = {}
"""The results of `any_value`, which every execution path asks for again."""


def any_value(name: str, *key: Any) -> Any:  # noqa: ANN401 - an integer or a formula
    """Return the term `name(*key)`. It is Boolean if `name` begins with `is_`, else an integer."""
    # An unknown (a `Number`) cannot be hashed, so the cache uses the linear expression that it
    # consists of: its terms (`parts`) and its constant (`rest`).
    cache_key = (
        name,
        *[
            (argument.parts, argument.rest) if type(argument) is Number else argument
            for argument in key
        ],
    )
    if cache_key not in _VALUES:
        _VALUES[cache_key] = (smt_call if name.startswith("is_") else integer_of)(name, *key)
    return _VALUES[cache_key]


def key_of(segment_id: SegmentId) -> Key:
    """Return the key of a segment: its range's key and its own number."""
    return range_key(segment_id.range_id), segment_id.seq


def limits_key(limits: RetentionPolicy) -> Key:
    """Return the key of retention limits: for age and size, whether it is set, and its value."""
    age, size = limits.max_age_ms, limits.max_bytes
    return (*((0, 0) if age is None else (1, age)), *((0, 0) if size is None else (1, size)))


def range_key(range_id: RangeId) -> int:
    """Return the key of a range: its number in the topic `NAME`, and negative in the other.

    The proof has only two topics, so one integer can identify a range of either.
    """
    return range_id.seq if range_id.topic == NAME else -1 - range_id.seq


def request_key(request: RequestId) -> Key:
    """Return the key of a request: its client as an integer, and its number."""
    return code_of(request.client), request.number


def batch_size(piece: Piece) -> int:
    """Return how many bytes a part of a request's batch takes.

    `batch_bytes(request, n)` stands for the size of the batch's first n records, so the sizes of
    adjacent pieces add up.
    """
    assert isinstance(piece.source, RequestId)
    key, end = request_key(piece.source), piece.first + piece.length
    return integer_of("batch_bytes", *key, end) - integer_of("batch_bytes", *key, piece.first)


@dataclass(frozen=True)
class AnyHistory(History):
    """An arbitrary history (`base`), and the changes that the current step has made to it."""

    settings: Settings
    known: Sequence[SegmentId] = ()
    """The segments that the current obligation has named so far."""
    sources: Callable[[], Sequence[RangeId]] = tuple
    """Returns the ranges that the consume of the current obligation reads."""
    given: Mapping[int, tuple[object, Owner]] = field(default_factory=dict)
    """The inputs whose invariant is assumed, by `id`, each with its owner: see `Scene.give`."""
    parts: Sequence[RequestId] = ()
    """The parts of batches that the current obligation has named so far."""
    base: Callable[..., Any] = any_value
    """Returns the value of a variable before the changes, given its name and its key."""
    changes: tuple[Change, ...] = ()
    write: Write | None = None

    def value(self, name: str, *key: Any) -> Any:  # noqa: ANN401 - an integer or a formula
        """Return a history variable at a key. The latest change at an equal key wins."""
        found = self.base(name, *key)
        for change in self.changes:
            if change.name == name:
                found = either(all_equal(key, change.key), change.value, found)
        return found

    def changed(self, key: Key, **values: object) -> AnyHistory:
        """Return the history in which some functions have new values for these arguments."""
        changes = (Change(name, key, value) for name, value in values.items())
        return replace(self, changes=(*self.changes, *changes))

    def is_given(self, value: object, owner: Owner = None) -> bool:
        """Whether a value is an unchanged input of the step, so that its invariant is known.

        The invariant was assumed before the step, and the lemmas show that each change keeps it.
        Values are immutable, so an input is unchanged if it is still the same object. The invariant
        of a log holds only for its own range, and that of a part only for its own batch, so the
        `owner` has to be the same too.
        """
        if id(value) not in self.given:
            return False
        _, assumed_owner = self.given[id(value)]
        return assumed_owner == owner

    def range(self, range_id: RangeId) -> RangeHistory:
        """Return how many segments of a range are opened, expired, and requested for removal."""
        key = range_key(range_id)
        return RangeHistory(*(self.value(name, key) for name in RangeHistory._fields))

    def over_limits(self, range_id: RangeId, limits: RetentionPolicy) -> int:
        """Return the number below which a range's segments have been seen to exceed some limits."""
        return int_of(self.value("over_limits", range_key(range_id), *limits_key(limits)))

    def segment(self, segment_id: SegmentId) -> AnySegment:
        """Return the history of a segment."""
        return AnySegment(self, segment_id)

    def some_segments(self, range_id: RangeId) -> Iterator[SegmentHistory]:
        """Yield the segments of a range that this path has named.

        They are the candidate witnesses for a claim of the form "some segment has this property".
        """
        return (self.segment(each) for each in tuple(self.known) if each.range_id == range_id)

    def is_lost(self, disk: Disk) -> Formula:
        """Whether a disk is destroyed, or its broker dead for good."""
        is_lost: Formula = self.value("is_lost", *disk)
        return is_lost

    def is_watched(self, request: RequestId) -> Formula:
        """Whether this is the request whose batch the history follows."""
        return all_equal(request_key(request), WATCHED)

    def count_of(self, request: RequestId) -> int:
        """Return how many records a request produces."""
        return int_of(any_value("count", *request_key(request)))

    def is_batch_of(self, request: RequestId, records: tuple[Record, ...]) -> Formula:
        """Whether these are all records of a request, and at least one."""
        # A batch is either a short tuple of single records, or one piece of unknown length.
        if type(records) is tuple:
            return bool(records) and self._consists_of(request, [*map(_origin_of, records)])
        pieces = pieces_of(records, Records) or ()
        if len(pieces) != 1 or not isinstance(source := pieces[0].source, RequestId):
            return False
        _, first, count = pieces[0]
        is_whole = all_of(equal(first, 0), equal(count, self.count_of(request)))
        return all_of(_is_same_request(source, request), is_whole, ascending(1, count))

    def some_parts(self, batch: RequestId) -> Sequence[RequestId]:  # noqa: ARG002 - `is_part` tells them apart
        """Return the parts of batches that this path has named, as candidate witnesses."""
        return self.parts

    def is_part(self, part: RequestId, batch: RequestId, places: tuple[int, ...]) -> Formula:
        """Whether the records of `part` are those that `batch` has at the indexes `places`."""
        return self._consists_of(part, [Origin(batch, place) for place in places])

    def _consists_of(self, request: RequestId, origins: Sequence[Origin | None]) -> Formula:
        """Whether a request's records are exactly the ones with these origins, in order.

        `record(request, n)` stands for the contents of a request's record at index n.
        """
        claims = [equal(self.count_of(request), len(origins))]
        for place, origin in enumerate(origins):
            if origin is None or not isinstance(origin.source, RequestId):
                return False
            record = any_value("record", *request_key(origin.source), origin.offset)
            claims.append(equal(any_value("record", *request_key(request), place), record))
        return all_of(*claims)

    def is_coordinator(self, node: Address) -> Formula:
        """Whether an address is that of a coordinator."""
        # These two are the concrete names of the proof's own nodes. Any other may have either role.
        if node is COORDINATOR or node is FRONTEND:
            return node is COORDINATOR
        is_one: Formula = any_value("is_coordinator", code_of(node))
        return is_one

    def source_of(self, request: RequestId, cursor: Cursor) -> RangeId | None:  # noqa: ARG002 - an obligation has one consume
        """Return the range that a cursor of a consume points into, or None if there is none."""
        sources = self.sources()
        return sources[cursor.source] if 0 <= cursor.source < len(sources) else None


class AnySegment(SegmentHistory):
    """The history variables of one segment.

    The lengths are stored relative to the segment's start, so that opening a segment at some offset
    also makes all its empty copies end there.
    """

    def __init__(self, history: AnyHistory, segment_id: SegmentId) -> None:
        self.history, self.id, self.key = history, segment_id, key_of(segment_id)

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401 - an integer or a formula
        """Read a history variable that has only the segment as its key, and cache it."""
        if name not in {"start", "moves", "is_sealed", "seal_end", "sealed_at"}:
            raise AttributeError(name)
        vars(self)[name] = value = self.history.value(name, *self.key)
        return value

    @cached_property
    def range(self) -> RangeHistory:  # type: ignore[override] # computed when it is needed
        """How many segments of its range are opened, expired, and requested for removal."""
        return self.history.range(self.id.range_id)

    @cached_property
    def written(self) -> int:  # type: ignore[override] # computed on demand
        """The end of what the primary has written."""
        return self.start + int_of(self.history.value("written", *self.key))

    @cached_property
    def first(self) -> tuple[Disk, ...]:  # type: ignore[override] # computed on demand
        """The replicas with which it was opened."""
        return self._replicas("first")

    @cached_property
    def listed(self) -> tuple[Disk, ...]:  # type: ignore[override] # computed on demand
        """The replicas that it has now."""
        return self._replicas("listed")

    def _replicas(self, which: str) -> tuple[Disk, ...]:
        """Return the original ("first") or the current ("listed") replica set."""
        value, key = self.history.value, self.key
        return tuple(
            Disk(value(f"{which}_broker", *key, place), value(f"{which}_disk", *key, place))
            for place in range(self.history.settings.replicas)
        )

    def copy(self, disk: Disk) -> CopyHistory:
        """Return what a disk has of the segment."""
        status, length, confirmed, move = (
            self.history.value(name, *self.key, *disk)
            for name in ("status", "length", "confirmed", "move")
        )
        return CopyHistory(status, self.start + length, self.start + confirmed, move)

    def bytes_below(self, end: int) -> int:
        """Return how many bytes the written records below an offset take."""
        return int_of(self.history.value("bytes", *self.key, end - self.start))

    @cached_property
    def watched(self) -> tuple[Formula, int, int]:
        """Whether the watched batch is written, and if so its first offset and its end."""
        is_placed, place = (self.history.value(name, *self.key) for name in ("is_placed", "place"))
        return is_placed, place, place + any_value("count", *WATCHED)

    def splits_no_batch(self, end: int) -> Formula:
        """Whether the watched batch lies wholly below or wholly above an offset."""
        is_placed, low, high = self.watched
        return any_of(negation(is_placed), ascending(end, low), ascending(high, end))

    def place_of(self, request: RequestId) -> tuple[Formula, int]:  # noqa: ARG002 - only one is watched
        """Return whether the watched batch is written here, and its first offset.

        The result applies to `request` only if that is the watched one, which the caller checks.
        """
        is_placed, first, _end = self.watched
        return is_placed, first

    def contains(self, span: Span) -> Formula:
        """Whether each record of a span, and its request, is what the primary wrote there."""
        records, requests = pieces_of(span.records, Records), pieces_of(span.requests, Requests)
        if records is None or requests is None:
            return False
        # A span has two parallel sequences: its records, and the request of each record. Both must
        # match the segment, and both must end at the same offset.
        claims, ends = [], []
        for pieces in (records, requests):
            offset = span.start
            for piece in pieces:
                claims.append(any_of(equal(piece.length, 0), self._has_at(piece, offset)))
                offset += piece.length
            ends.append(offset)
        distinct_claims = dict.fromkeys(claims)  # the two sequences mostly have the same pieces
        return all_of(*distinct_claims, equal(*ends))

    def contains_record(self, record: Record) -> Formula:
        """Whether a record was read at the offset that it names, and is otherwise unchanged."""
        # A record from a copy is a `Lazy`, whose `lazy_changes` are the fields that the step has
        # replaced. A store serves a record by filling in its offset. Any other change falsifies it.
        read: Any = record
        if type(read) is not Lazy or read.lazy_changes.keys() != {"offset"}:
            return False
        origin: Any = record.value
        if not isinstance(origin, Origin):
            return False
        return self._has_at(Piece(origin.source, origin.offset, 1), int_of(record.offset))

    def _has_at(self, piece: Piece, offset: int) -> Formula:
        """Whether the primary wrote the records of `piece` into this segment at `offset`."""
        is_written = ascending(self.start, offset, offset + piece.length, self.written)
        if isinstance(piece.source, SegmentId):
            is_here = all_of(all_equal(key_of(piece.source), self.key), equal(piece.first, offset))
            return all_of(is_here, is_written)
        # Records that come straight from a request are in the segment only if this step wrote them.
        write = self.history.write
        if write is None:
            return False
        is_that_batch = _is_same_request(piece.source, write.request)
        is_here = all_equal(key_of(write.segment_id), self.key)
        is_at_offset = equal(write.offset + piece.first, offset)
        return all_of(is_that_batch, is_here, is_at_offset, is_written)


def _origin_of(record: Any) -> Origin | None:  # noqa: ANN401 - whatever a role takes for a record
    """Return where a record comes from, or None if a role has made or changed it."""
    # The proof's input records are `Lazy`, and `lazy_changes` has the fields that a role replaced.
    is_unchanged_input = type(record) is Lazy and not record.lazy_changes
    return record.value if is_unchanged_input and isinstance(record.value, Origin) else None


def int_of(value: Any) -> int:  # noqa: ANN401 - see `AnyHistory.value`
    """Tell the type checker that a value of a function is an integer."""
    return value  # type: ignore[no-any-return] # the caller knows which variable it has read


def _is_same_request(one: RequestId, other: RequestId) -> Formula:
    """Return the formula that two request ids are equal. Unlike `==`, this does not branch."""
    return all_equal(request_key(one), request_key(other))
