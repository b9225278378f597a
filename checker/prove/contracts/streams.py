"""Any stream of records for the proof of pages: a view, a frontend's counters, and the stores.

A stream has three *sources*: the two parents of a merge, and then the range itself. Offsets, marks,
the range's keys and each record's key are unknowns. A replica may fail, say `eof`, return fewer
records, or hold records above the sealed end. It never returns a wrong record.

The documented rules need two premises, which Malachi does not keep:

- `COUNTER`: the range's counter is at or above its sealed ends. An ancestor's is at its end,
  or the ancestor is unrecovered.
- `COPIES`: a replica says `eof` only at the real end.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from malachi_model.checker.prove.contracts.arbitrary import (
    Bounds,
    Drawn,
    any_subset,
    assume,
    integer,
    pick,
    view_of,
)
from malachi_model.checker.prove.engine.paths import active_draw
from malachi_model.checker.prove.engine.stand_ins import AnyRun, RunTuple, lazy_map
from malachi_model.checker.rules.first_topic import BROKERS, TOPIC
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.spec.laws.repairs import a_view_is_as_the_proof_of_pages_assumes
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Eof, Failed, ReadReply, Records
from malachi_model.spec.truth import Listing, Passed
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    Cursor,
    Range,
    RangeId,
    Record,
    Segment,
    SegmentId,
    Sequence,
    State,
)

COUNTER, COPIES = "counter", "copies"
SOURCES = tuple(RangeId(TOPIC, Sequence(seq)) for seq in (2, 1, 3))
"""The parents are not in the order of their ids, since a merge may name them either way."""
OWN = len(SOURCES) - 1


@dataclass(frozen=True, slots=True)
class Shape:
    """The limits of one obligation's stream."""

    segments: Mapping[int, int]
    """The most segments that each source lists. The cursor is in the first of these sources."""
    reads: int = 1
    """The most reads that return records."""
    is_faulty: bool = False
    """Whether a segment has two replicas that may fail, and a reply has two different keys."""


def _position_of(key: object, _size: int = 0) -> Drawn:
    return active_draw().once(f"key {key}", lambda _: integer(f"key {key}"))


class Stream:
    """A frontend with its view of a stream, and the stores that answer its reads."""

    sources, own = SOURCES, OWN

    def __init__(self, shape: Shape, premises: frozenset[str]) -> None:
        self._shape, self._premises = shape, premises
        self.listed: dict[SegmentId, Segment] = {}
        self.ends: list[Drawn] = [0] * len(self.sources)
        """Where each source really ends."""
        self.reads: list[tuple[Broker, SegmentId]] = []
        self.replies: list[ReadReply] = []
        self._counters: dict[RangeId, Drawn] = {}
        self._unrecovered: set[RangeId] = set()
        for source, most in shape.segments.items():
            self._add_segments(source, pick(f"r{source} lists", *range(most + 1)))
            self._add_counter(source)

        low, own = integer("low"), self.sources[self.own]
        self.block = Range(
            low, low + integer("width", 1), 1 << 32, parents=self.sources[: self.own]
        )
        free = [
            self.sources[it] for it in shape.segments if it == self.own or COUNTER not in premises
        ]
        mark = int | None if self.own in shape.segments else type(None)
        self.front = Frontend(
            Options(BROKERS, position_fun=_position_of),
            view_of(ranges=Map({own: self.block}), segments=Map(self.listed)),
            Map(self._counters),
            unrecovered=any_subset("unrecovered", *free) | self._unrecovered,
            guessed=any_subset("guessed", *free),
            durable=lazy_map("mark", own, lambda _: Bounds().any_value(mark, "mark")),
        )

    def listing(self, source: int) -> Listing:
        """Return the segments that the view lists for a source."""
        return tuple(
            pair for pair in self.listed.items() if pair[0].range_id == self.sources[source]
        )

    def _add_segments(self, source: int, count: int) -> None:
        """List any segments of the form that the searches check in each view."""
        replicas = BROKERS[:2] if self._shape.is_faulty else BROKERS[:1]
        for seq in range(count):
            name = f"r{source}.s{seq}"
            start, end = integer(f"{name}.start", None), integer(f"{name}.end", None)
            segment = Segment(self.sources[source], replicas, start)
            if pick(f"{name} is sealed", True, False):
                segment = replace(segment, state=State.SEALED, length=end - start)
            else:
                assume(start <= end)
            self.listed[SegmentId(self.sources[source], Sequence(seq))] = segment
            self.ends[source] = end
        assume(
            a_view_is_as_the_proof_of_pages_assumes(self.listing(source), source != self.own, None)
        )

    def _add_counter(self, source: int) -> None:
        name, range_id, listing = f"r{source}", self.sources[source], self.listing(source)
        if COUNTER not in self._premises:
            counter = Bounds().any_value(int | None, f"{name}.counter")
            assume(a_view_is_as_the_proof_of_pages_assumes(listing, source != self.own, counter))
        elif source == self.own:
            counter = integer(f"{name}.counter")
            assume(all(counter >= it.start_offset + (it.length or 0) for _, it in listing))
        elif pick(f"{name} is recovered", True, False):
            # Its last segments may have expired, so that only the counter has its end.
            counter = integer(f"{name}.counter")
            assume(counter >= self.ends[source])
            self.ends[source] = counter
        else:
            counter = 0
            self._unrecovered.add(range_id)
        if counter is not None:
            self._counters[range_id] = counter

    def read(self, broker: Broker, segment_id: SegmentId, offset: Drawn, most: int) -> ReadReply:
        """Answer a read as any replica may."""
        self.reads.append((broker, segment_id))
        self.replies.append(self._any_reply(f"read {len(self.reads)}", segment_id, offset, most))
        return self.replies[-1]

    def _faults(self) -> tuple[ReadReply, ...]:
        lies = () if COPIES in self._premises else (Eof(), Records(()))
        return Failed("down"), *lies

    def _any_reply(self, name: Drawn, segment_id: Drawn, offset: Drawn, most: int) -> ReadReply:
        if self._shape.is_faulty:
            fault: ReadReply | None = pick(name, None, *self._faults())
            if fault is not None:
                return fault
        if self.listed[segment_id].length is None:
            most = min(most, self.ends[self.own] - offset)
        if most < 1:
            return Eof()
        count = integer(f"{name}.count", 1)
        assume(len(self._batches()) < self._shape.reads and count <= most)
        # A record's value names its segment. The last record stands alone, for its own offset.
        last = Record(name, segment_id, offset=offset + count - 1)
        if count == 1:
            return Records((last,))
        key: Drawn = f"{name} before" if self._shape.is_faulty else name
        return Records(_Reply((AnyRun(key, segment_id, offset=offset, count=count - 1), last)))

    def _batches(self) -> list[tuple[Record, ...]]:
        return [it.records for it in self.replies if isinstance(it, Records) and it.records]

    def readable_end(self, source: int) -> Drawn:
        """Return the offset below which the frontend has to serve what a source lists."""
        if COUNTER in self._premises:
            return self._counters.get(self.sources[source], 0)
        edges = (it.start_offset + (it.length or 0) for _, it in self.listing(source))
        return max([self.front.durable.get(self.sources[source], 0), *edges])

    def record_at(self, source: int, offset: Drawn) -> Passed:
        """Return what was written at an offset below a source's end."""
        holders: list[object] = [
            key
            for key, segment in self.listing(source)
            if segment.start_offset <= offset
            if segment.length is None or offset < segment.start_offset + segment.length
        ]
        for batch in self._batches():
            for record in self.records_at(batch, source, offset):
                if record.value in holders:
                    low, high = self.block.key_start, self.block.key_end
                    is_wanted = source == self.own or low <= _position_of(record.key) < high
                    return Passed(source, record, True, is_wanted, True)
        return unread_record(source, offset, is_stored=bool(holders))

    def span_of(self, run: Drawn) -> tuple[int, int, int]:
        """Return the source, the first offset and the length of a run of records."""
        return self.sources.index(run.value.range_id), run.offset, getattr(run, "count", 1)

    def records_at(self, runs: Iterable[Record], source: int, offset: Drawn) -> tuple[Record, ...]:
        """Return those of some records that have this source and offset."""
        found = []
        for run in runs:
            its_source, first, count = self.span_of(run)
            if its_source == source and first <= offset < first + count:
                found.append(Record(run.key, run.value, offset=offset))
        return tuple(found)

    def any_request(self) -> tuple[Cursor, Drawn]:
        """Return a cursor, and a number of records to ask for."""
        return Cursor(min(self._shape.segments), integer("at")), integer("budget", None)

    def places(self, *sources: int) -> Iterable[tuple[int, Drawn]]:
        """Return where to check a page: at any offset of one of these sources."""
        return [(pick("x.source", *sources), integer("x"))]


class _Reply(RunTuple):
    """Records with consecutive offsets."""

    __slots__ = ()

    def __getitem__(self, part: Drawn) -> Drawn:
        found = super().__getitem__(part)
        if isinstance(part, slice):
            return found
        return Record(found.key, found.value, offset=found.offset)

    def part_of(self, run: Drawn, first: int, end: int) -> Drawn:
        """Return some of the records of a run."""
        return replace(run, offset=run.offset + first, count=end - first)


def unread_record(source: int, offset: Drawn, *, is_stored: bool) -> Passed:
    """Return a record that no read has returned. In the worst case, it has a key of the range."""
    return Passed(source, Record(None, b"", offset=offset), is_stored, True, True)
