"""A symbolic frontend that serves reads, with its ranges, their segments and their stores.

A store replies as `reference.store.read` does: it returns the records from an offset on, each with
its offset, and at most as many as were requested. One value (an `AnyRun`) represents consecutive
records that look alike. The last record of a reply is separate, so that it has its own offset.

An invariant about a page is proved at one arbitrary offset, and so holds at all offsets. Unless
stated otherwise, the frontend's view equals the control plane, and its offset counter for a range
is at or above the end of the listed segments.

`draw.integer(name, n)` is an unknown of at least n, and `draw.pick(name, options)` tries each
option. The *slice* is the set of keys of the range being read. A record's value, such as "r0.s1",
names its range and segment.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from malachi_model.checker.model.malachi.calls.rules import NOW
from malachi_model.checker.model.malachi.mechanisms.variables import BROKERS, RANGE, TOPIC
from malachi_model.checker.model.malachi.scopes.building import initial_view
from malachi_model.checker.prove.engine.paths import Draw
from malachi_model.checker.prove.engine.stand_ins import AnyRun
from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.frontend import open as open_frontend
from malachi_model.reference.vnodes import DEFAULT_VNODE, View, metadata_of
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import SplitRange
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Eof, Failed, ReadReply, Records, Refusal
from malachi_model.spec.truth import Passage, Passed, Seen
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Broker,
    ByteSize,
    ConsumeCursor,
    Count,
    Cursor,
    HistoryCursor,
    Millis,
    Offset,
    Page,
    Position,
    RangeId,
    Record,
    Segment,
    SegmentId,
    State,
)
from malachi_model.spec.vocabulary import Sequence as SequenceOf

INSIDE, OUTSIDE = b"in", b"out"
"""Two record keys: one that belongs to the range being read, and one that does not."""


@dataclass(frozen=True, slots=True)
class RecordGroup:
    """Consecutive records of a segment. Either all or none have keys of the range being read."""

    first: int
    count: int
    is_in_slice: bool


@dataclass(frozen=True, slots=True)
class StoredSegment:
    """A symbolic segment with its records. It may still be listed, or may have expired."""

    segment_id: SegmentId
    segment: Segment
    is_listed: bool
    stretches: tuple[RecordGroup, ...]
    """The segment's records below its sealed end, or all of them if it is open."""
    beyond: int = 0
    """The number of extra records that its store holds above the sealed end."""

    @property
    def start(self) -> int:
        """The start offset of the segment."""
        return self.segment.start_offset

    @property
    def count(self) -> int:
        """The number of records in the segment, without any stored beyond its sealed end."""
        return sum(each.count for each in self.stretches)

    def stored_groups(self) -> Iterator[RecordGroup]:
        """Yield the groups of consecutive records in the store, also those above the sealed end."""
        yield from self.stretches
        if self.segment.state is State.SEALED:
            yield RecordGroup(self.start + self.count, self.beyond, is_in_slice=True)

    def record(self, offset: int, *, is_in_slice: bool) -> Record:
        """Return the record at an offset; its value names the segment."""
        key = INSIDE if is_in_slice else OUTSIDE
        name = f"r{self.segment_id.range_id.seq}.s{self.segment_id.seq}"
        return Record(key, name.encode(), offset=Offset(offset))


@dataclass(frozen=True, slots=True)
class AnyRange:
    """A range that a page is read from, with all segments that it ever had.

    It is the consumer's own range or one of its ancestors.
    """

    range_id: RangeId
    stored: tuple[StoredSegment, ...]

    @property
    def listed(self) -> dict[SegmentId, Segment]:
        """The segments that the control plane still lists, by id."""
        return {each.segment_id: each.segment for each in self.stored if each.is_listed}

    @property
    def is_open(self) -> bool:
        """Whether the range's last segment is open."""
        return bool(self.stored) and self.stored[-1].segment.state is State.ACTIVE

    @property
    def end(self) -> int:
        """The end offset of the last segment's records; 0 if there is no segment."""
        return self.stored[-1].start + self.stored[-1].count if self.stored else 0


@dataclass(slots=True)
class SymbolicStore:
    """A symbolic store that serves and records reads; one read may fail or return too little."""

    draw: Draw
    sources: Sequence[AnyRange]
    trouble: tuple[str, int] | None = None
    """The fault to inject, as its kind and the number of the affected read; None for none.

    With `fails`, that read returns an error. With `short`, it is limited to fewer records than were
    requested. With `limits`, it is limited to any number up to the requested one.
    """
    asked: list[tuple[Broker, SegmentId]] = field(default_factory=list)
    is_failed: bool = False

    def read(
        self, broker: Broker, segment_id: SegmentId, offset: Offset, at_most: Count
    ) -> ReadReply:
        """Answer a read as a store would, or with the chosen fault, and record who was asked."""
        self.asked.append((broker, segment_id))
        kind = self.trouble[0] if self.trouble and self.trouble[1] == len(self.asked) else "whole"
        if kind == "fails":
            self.is_failed = True
            return Failed("unavailable")
        stored = (each for source in self.sources for each in source.stored)
        held = next(each for each in stored if each.segment_id == segment_id)
        left: int = at_most
        if kind in {"short", "limits"}:
            left = self.draw.integer("read so many", 1)
            most = at_most if kind == "limits" else at_most - 1
            self.draw.assume(lambda: left <= most)
        records: list[Record] = []
        for stretch in held.stored_groups():
            first = max(stretch.first, offset)
            count = min(stretch.first + stretch.count - first, left)
            if count > 0:
                records += consecutive_records(held, first, count, is_in_slice=stretch.is_in_slice)
                left -= count
        return Records(tuple(records)) if records else Eof()


def consecutive_records(
    held: StoredSegment, first: int, count: int, *, is_in_slice: bool
) -> tuple[Record, ...]:
    """Return `count` consecutive records of a segment, as two values.

    The first value (an `AnyRun`) represents all records but the last. `count` must be at least 1.
    """
    one = held.record(first, is_in_slice=is_in_slice)
    others = AnyRun(one.key, one.value, offset=one.offset, count=Count(count - 1))
    return others, replace(one, offset=Offset(first + count - 1))


def any_range(draw: Draw, range_id: RangeId, most: int, *, is_ancestor: bool) -> AnyRange:
    """Return a symbolic range with up to `most` segments, each sealed or expired.

    The last one may be open, unless this is an ancestor of the range being read. In an ancestor's
    segment, the keys of all records, of none, or of only the last ones belong to the range being
    read.
    """
    name = f"r{range_id.seq}"
    count = draw.pick(f"{name} has segments", range(most + 1))
    is_open = count > 0 and not is_ancestor and draw.pick(f"{name} is open", (False, True))
    stored: list[StoredSegment] = []
    start = 0
    for seq in range(count):
        form = "open" if is_open and seq == count - 1 else None
        held = _any_segment(draw, range_id, seq, start, form, is_ancestor=is_ancestor)
        stored.append(held)
        start += held.count
    return AnyRange(range_id, tuple(stored))


def any_range_with_loss(draw: Draw) -> AnyRange:
    """Return a symbolic range with an expired segment followed by a sealed one.

    All its records have keys of the range being read.
    """
    gone = _any_segment(draw, RANGE, 0, 0, "expired", is_ancestor=False)
    kept = _any_segment(draw, RANGE, 1, gone.count, "sealed", is_ancestor=False)
    return AnyRange(RANGE, (gone, kept))


def any_open_range(draw: Draw, range_id: RangeId) -> AnyRange:
    """Return a symbolic range that has a single open segment."""
    return AnyRange(range_id, (_any_segment(draw, range_id, 0, 0, "open", is_ancestor=False),))


def _any_segment(
    draw: Draw, range_id: RangeId, seq: int, start: int, form: str | None, *, is_ancestor: bool
) -> StoredSegment:
    """Return a symbolic open, sealed or expired segment. Without a `form`, it is never open."""
    name = f"r{range_id.seq}.s{seq}"
    form = form or draw.pick(f"{name} is", ("sealed", "expired"))
    stretches: tuple[RecordGroup, ...] = (
        RecordGroup(start, draw.integer(f"{name}.count", 0), is_in_slice=True),
    )
    if is_ancestor and form == "sealed":
        stretches = _any_key_groups(draw, name, stretches[0])
    segment = Segment(range_id, BROKERS, Offset(start), opened_at=Millis(0))
    beyond = 0
    if form != "open":
        length = Count(sum(each.count for each in stretches))
        segment = replace(
            segment, state=State.SEALED, length=length, byte_size=ByteSize(0), sealed_at=Millis(0)
        )
        beyond = draw.integer(f"{name}.beyond", 0)
    segment_id = SegmentId(range_id, SequenceOf(seq))
    return StoredSegment(segment_id, segment, form != "expired", stretches, beyond)


def _any_key_groups(draw: Draw, name: str, inside: RecordGroup) -> tuple[RecordGroup, ...]:
    """Choose whether all, none or only the last of a segment's records have the reader's keys."""
    kind = draw.pick(f"{name} lies in the slice", ("whole", "not", "behind others"))
    if kind == "whole":
        return (inside,)
    if kind == "not":
        return (replace(inside, is_in_slice=False),)
    others = draw.integer(f"{name}.others", 1)
    outside = RecordGroup(inside.first, others, is_in_slice=False)
    return outside, replace(inside, first=inside.first + others)


@dataclass(frozen=True, slots=True)
class StreamPosition:
    """A position in a consumer's stream: an offset in its range or in an ancestor range.

    `held` is the segment that stored a record there, if any ever did.
    """

    source: int
    range_id: RangeId
    offset: Offset
    held: StoredSegment | None
    is_in_slice: bool = True

    @property
    def is_a_record(self) -> bool:
        """Whether a record was ever stored at this position."""
        return self.held is not None


def any_position(
    draw: Draw, sources: Sequence[AnyRange], name: str = "x", within: int | None = None
) -> StreamPosition:
    """Return an arbitrary offset in any of the ranges `sources`, or in the one at index `within`.

    The offset lies in one of that range's segments, or above all of them.
    """
    inside = draw.integer(f"{name}.place", 0)
    chosen = [at for at, _ in enumerate(sources) if within in {None, at}]
    stored = [(at, held) for at in chosen for held in sources[at].stored]
    above: list[tuple[int, StoredSegment | None]] = [(at, None) for at in chosen]
    at, held = draw.pick(f"{name} lies in", [*stored, *above])
    if held is None:
        return StreamPosition(at, sources[at].range_id, Offset(sources[at].end + inside), None)
    stretch = draw.pick(f"{name} lies in the stretch", held.stretches)
    draw.assume(lambda: inside < stretch.count)
    offset = Offset(stretch.first + inside)
    return StreamPosition(at, sources[at].range_id, offset, held, stretch.is_in_slice)


@dataclass(frozen=True, slots=True)
class PageRead:
    """A page of records that was read, with its request and the ranges that it came from."""

    front: Frontend
    sources: tuple[AnyRange, ...]
    cursor: ConsumeCursor
    budget: Count
    page: Page

    def passage(self) -> Passage:
        """Return the page as an argument for the invariants that concern no single offset."""
        names = tuple(source.range_id for source in self.sources)
        return Passage(names, self.cursor, self.budget, self.page, ())

    def passage_at(self, place: StreamPosition) -> Passage:
        """Return the page as an argument for invariants, with only its records at `place`."""
        page = replace(self.page, records=tuple(records_at(self.page.records, place)))
        is_passed = place.is_a_record and self.covers(place)
        passed = (self.describe_position(place),) if is_passed else ()
        return replace(self.passage(), page=page, passed=passed)

    def record_groups(self) -> tuple[tuple[int, int, int], ...]:
        """Return each group of consecutive records as (range index, first offset, length)."""
        names = [f"r{source.range_id.seq}." for source in self.sources]
        return tuple(
            (source, piece.offset or 0, piece.count if isinstance(piece, AnyRun) else 1)
            for piece in self.page.records
            for source, name in enumerate(names)
            if piece.value.startswith(name.encode())
        )

    def covers(self, place: StreamPosition) -> bool:
        """Return whether a position is at or after the request's cursor, and before the page's."""
        begun, ended = cursor_pair(self.cursor), cursor_pair(self.page.cursor, self.sources)
        return bool(begun <= (place.source, place.offset) < ended)

    def describe_position(self, place: StreamPosition) -> Passed:
        """Describe a position for the invariants: its record, and whether that is still stored."""
        held = place.held
        record = Record(None, b"", offset=place.offset)
        if held is not None:
            record = held.record(place.offset, is_in_slice=place.is_in_slice)
        return Passed(
            place.source,
            record,
            is_stored=held is not None and held.is_listed,
            is_in_slice=place.is_in_slice,
            is_known=self.is_known(place),
        )

    def is_known(self, place: StreamPosition) -> bool:
        """Return whether a position is below the frontend's next offset for that range."""
        return place.offset < self.front.offsets.get(place.range_id, Offset(0))

    def is_gone(self, place: StreamPosition) -> bool:
        """Return whether the page moved past a position whose record is missing or expired.

        Only positions below the frontend's offset counter count.
        """
        is_stored = place.held is not None and place.held.is_listed
        return not is_stored and self.is_known(place) and self.covers(place)


def cursor_pair(
    cursor: ConsumeCursor | HistoryCursor, sources: Sequence[AnyRange] = ()
) -> tuple[int, int]:
    """Convert a cursor to a pair: the index of its range in `sources`, and its offset.

    The cursor `DONE` comes after the last range.
    """
    if cursor == DONE:
        return len(sources), 0
    return (cursor.source, cursor.offset) if isinstance(cursor, Cursor) else (0, 0)


def records_at(records: Sequence[Record], place: StreamPosition) -> Iterator[Record]:
    """Yield the record delivered at a position, once for each time it was delivered."""
    name = f"r{place.range_id.seq}.".encode()
    for piece in records:
        if not piece.value.startswith(name):
            continue
        assert piece.offset is not None, "what a store answers has an offset"
        count = piece.count if isinstance(piece, AnyRun) else 1
        if piece.offset <= place.offset < piece.offset + count:
            yield Record(piece.key, piece.value, offset=place.offset)


CHILD = RangeId(TOPIC, vocabulary.Sequence(1))
"""The id of the child range, whose ancestor is the first range."""
Trouble = tuple[str, int] | None
UNTROUBLED: tuple[Trouble, ...] = (None,)
FAILING: tuple[Trouble, ...] = (None, ("fails", 1), ("fails", 2))
SHORT: tuple[Trouble, ...] = (("short", 1), ("short", 2))
"""The faults in which the first or the second read of a page returns too little."""
SPLIT = vnodes.command(initial_view(), SplitRange(RANGE), NOW)[0]


@dataclass(frozen=True, slots=True)
class LazyText:
    """A value shown in a counterexample, as a function that builds its description on demand."""

    words: Callable[[], str]


@dataclass(frozen=True, slots=True)
class AnyReader:
    """A symbolic frontend with its ranges and stores."""

    range_id: RangeId
    sources: tuple[AnyRange, ...]
    front: Frontend
    store: SymbolicStore
    is_level: bool
    """Whether the open segment, if any, holds records right up to the frontend's counter.

    It is False if the counter may be ahead of the stored records.
    """

    def page_read(self, cursor: ConsumeCursor, budget: Count, page: Page) -> PageRead:
        """Bundle a page with its request and this reader's ranges, to check invariants on it."""
        return PageRead(self.front, self.sources, cursor, budget, page)

    def lazy_texts(self, **others: Callable[[], str]) -> dict[str, LazyText]:
        """Return the texts that show this reader in a counterexample, together with `others`."""
        told: dict[str, Callable[[], str]] = {
            f"r{each.range_id.seq}": partial(_describe_range, each) for each in self.sources
        }
        told["counters"] = lambda: ", ".join(
            f"r{each.seq} {counter}" for each, counter in sorted(self.front.offsets.items())
        )
        trouble = self.store.trouble
        told["trouble"] = lambda: f"read {trouble[1]} {trouble[0]}" if trouble else "none"
        return {name: LazyText(words) for name, words in (told | others).items()}


def any_reader(
    draw: Draw, segments: int, troubles: Sequence[Trouble], *, is_child: bool
) -> AnyReader:
    """Return a symbolic frontend that reads a range, or with `is_child` that range's child."""
    sources: tuple[AnyRange, ...] = (any_range(draw, RANGE, segments, is_ancestor=is_child),)
    if is_child:
        sources = (*sources, any_open_range(draw, CHILD))
    return reader_of(draw, sources, troubles)


def reader_of(
    draw: Draw, sources: tuple[AnyRange, ...], troubles: Sequence[Trouble], only: int | None = None
) -> AnyReader:
    """Return a symbolic frontend that reads the last of `sources`; the others are its ancestors.

    The frontend has an offset counter for each of these ranges, or just for the one that `only`
    selects.
    """
    range_id = sources[-1].range_id
    view = _view_with_segments(sources, SPLIT if len(sources) > 1 else initial_view())
    front = open_frontend(brokers=BROKERS, replication_factor=len(BROKERS), view=view)
    front = replace(front, options=replace(front.options, position_fun=position_of))
    counters: dict[RangeId, Offset] = {}
    is_level = True
    for place, source in enumerate(sources):
        if only not in {None, place}:
            continue
        counter, is_at_end = _any_counter(draw, source)
        is_level = is_level and is_at_end
        if counter is not None:
            counters[source.range_id] = counter
    store = SymbolicStore(draw, sources, draw.pick("trouble", troubles))
    return AnyReader(range_id, sources, replace(front, offsets=Map(counters)), store, is_level)


def _any_counter(draw: Draw, source: AnyRange) -> tuple[Offset | None, bool]:
    """Return an arbitrary offset counter for a range, at or above the range's end.

    The counter may be None only if the range lists no segment. The second value is False if the
    counter is ahead of an open segment's records.
    """
    name = f"r{source.range_id.seq}"
    if not source.listed and not draw.pick(f"the end of {name} is known", (True, False)):
        return None, True
    is_above = not source.is_open or draw.pick(f"the counter of {name} is above", (False, True))
    above = draw.integer(f"{name}.above", 0) if is_above else 0
    return Offset(source.end + above), not (source.is_open and is_above)


def any_cursor(draw: Draw, sources: int, *, may_start: bool = True) -> ConsumeCursor:
    """Return an arbitrary cursor into one of the ranges being read, or possibly `START`.

    `sources` is the number of those ranges. `START` acts like offset 0, except in how skips are
    reported.
    """
    start = (None,) if may_start else ()
    source = draw.pick("the cursor is in", (*start, *range(sources)))
    return START if source is None else Cursor(source, Offset(draw.integer("at", 0)))


def position_of(key: bytes | None, size: int) -> Position:
    """Return a key's position in the keyspace. Only `INSIDE` falls into the child range."""
    return Position(0) if key == INSIDE else Position(size - 1)


def seen_by(front: Frontend, range_id: RangeId) -> Seen:
    """Return what a frontend knows about a range, as far as the reading invariants need it."""
    listing = segments_of(metadata_of(front.view, TOPIC), range_id)
    is_recovered = range_id not in front.unrecovered
    # Reads need no segment number, head, pending roll, awaited fence or journal.
    return Seen(front.offsets.get(range_id), None, None, None, None, listing, (), is_recovered)


def _view_with_segments(sources: Sequence[AnyRange], view: View) -> View:
    metadata = metadata_of(view, TOPIC)
    found = {each: segment for source in sources for each, segment in source.listed.items()}
    listed = replace(metadata, segments=metadata.segments.update(found))
    return replace(view, vnodes=view.vnodes.set(DEFAULT_VNODE, listed))


def _describe_range(source: AnyRange) -> str:
    """Describe a range's segments, for a counterexample."""
    return "; ".join(map(_describe_segment, source.stored)) or "no segment"


def _describe_segment(held: StoredSegment) -> str:
    name = f"s{held.segment_id.seq}"
    if not held.is_listed:
        return f"{name} expired, held {held.start} to {held.start + held.count}"
    variables = (
        f"{each.count} from {each.first}{'' if each.is_in_slice else ' of other keys'}"
        for each in held.stretches
    )
    above = f", {held.beyond} above its edge" if held.beyond else ""
    return f"{name} {held.segment.state.value}, holds {' and '.join(variables)}{above}"


def lazy_answer_text(answer: object) -> dict[str, LazyText]:
    """Wrap a reply under the name `answer`, so that a counterexample can display it."""
    return {"answer": LazyText(lambda: describe_answer(answer))}


def describe_answer(answer: object) -> str:
    """Describe a page or an error for display."""
    if isinstance(answer, Refusal):
        return answer.name
    records = getattr(answer, "records", ())
    pieces = [
        _describe_records(each) for each in records if not isinstance(each, AnyRun) or each.count
    ]
    skips = [
        f"skips {'so many' if skip.offsets is None else skip.offsets} from {skip.from_offset}"
        for skip in getattr(answer, "skips", ())
    ]
    cursor = getattr(answer, "cursor", None)
    return "; ".join([", ".join(pieces) or "nothing", *skips, f"then {cursor}" * bool(cursor)])


def _describe_records(piece: Record) -> str:
    name = piece.value.decode()
    if not isinstance(piece, AnyRun):
        return f"{name} {piece.offset}"
    if piece.offset is None:
        return f"{piece.count} {name}"
    return f"{name} {piece.offset} to {piece.offset + piece.count - 1}"
