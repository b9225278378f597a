"""What the queues and streams of a topic hold at a moment of a case, as laws are shown it."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import cached_property

from malachi_model.checker.cases.history import (
    Batch,
    History,
    Moment,
    Said,
    place_of,
    shared,
    topic_of,
)
from malachi_model.checker.cases.machine import Called
from malachi_model.checker.world.projection import copy_of, seen_by
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.hashing import position_of
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec import ideal
from malachi_model.spec.ideal import Queue
from malachi_model.spec.premises import Judgement
from malachi_model.spec.truth import Acknowledged, Copy, Listing, Passage, Passed, Seen, edge_of
from malachi_model.spec.vocabulary import (
    ConsumeCursor,
    Count,
    Cursor,
    Offset,
    Page,
    PolicyName,
    Position,
    Range,
    RangeId,
    Record,
    SegmentId,
    State,
    TopicName,
    TopicPolicy,
)

Place = tuple[SegmentId, Offset]
ENDLESS = 1 << 4096
"""Beyond every offset."""
Marks = Mapping[Place, bytes]
"""By place in the logs, which record stands there: those that clients sent once bear one mark."""


def stored_at(now: Moment, topic: TopicName) -> dict[SegmentId, Log]:
    """What the primaries of a topic's listed segments hold."""
    logs = ((segment_id, now.log(segment_id)) for segment_id, _ in now.segments(topic))
    return {segment_id: log for segment_id, log in logs if log is not None}


def marks_of(
    history: History, now: Moment, topic: TopicName, only: Iterable[Batch] | None = None
) -> tuple[Marks, list[Acknowledged]]:
    """Tell the records of a topic apart, and answer the acknowledged ones by their marks.

    Two records with the same key and value are the same one where clients sent it less often. Where
    batches are given, all other records are left out.
    """
    logs = stored_at(now, topic)
    marks: dict[Place, bytes] = {}
    first: dict[tuple[bytes | None, bytes], bytes] = {}
    safe: list[Acknowledged] = []
    for number, batch in enumerate(history.batches if only is None else only):
        if batch.is_shown and topic_of(batch.said.segment_id) == topic:
            safe.append(marked(batch, number))
            for record, mine in zip(batch.said.records, safe[-1].records, strict=True):
                first.setdefault((record.key, record.value), mine.value)
                place = (batch.said.segment_id, record.offset or Offset(0))
                if same(at(logs.get(place[0]), place[1]), record):
                    marks.setdefault(place, mine.value)
    others: Counter[tuple[bytes | None, bytes]] = Counter()
    for segment_id, log in sorted(logs.items()) if only is None else ():
        for record in log.records:
            place, said = (segment_id, record.offset or Offset(0)), (record.key, record.value)
            if place not in marks:
                others[said] += 1
                spare = history.sent[topic, *said] - history.safe[topic, *said]
                is_repeated = said in first and others[said] > spare
                marks[place] = first[said] if is_repeated else repr(place).encode()
    return marks, safe


def marked(batch: Batch, number: int) -> Acknowledged:
    """An acknowledged batch whose records have marks for values."""
    records = (
        replace(one, value=f"{number}.{at}".encode()) for at, one in enumerate(batch.said.records)
    )
    return replace(batch.said, records=tuple(records))


def at(log: Log | None, offset: Offset) -> Record | None:
    """What a log holds at an offset."""
    if log is None or not 0 <= offset - log.start < len(log.records):
        return None
    return log.records[offset - log.start]


def same(one: Record | None, other: Record) -> bool:
    """Whether a log holds what a client sent."""
    return one is not None and (one.key, one.value) == (other.key, other.value)


class Queues:
    """The queues of a topic at a moment; positions that the same ranges own have the same one."""

    def __init__(self, now: Moment, topic: TopicName, marks: Marks) -> None:
        by_segment: dict[SegmentId, dict[Offset, bytes]] = {}
        for (segment_id, offset), mark in marks.items():
            by_segment.setdefault(segment_id, {})[offset] = mark
        self.blocks = tuple(sorted(metadata_of(now.plane, topic).ranges.items()))
        self.listing = now.segments(topic)
        self.size = now.listed.topics[topic].keyspace_size
        self.logs = {
            segment_id: with_marks(log, by_segment.get(segment_id, {}))
            for segment_id, log in stored_at(now, topic).items()
        }
        self.known: dict[tuple[RangeId, ...], Queue] = {}
        self.by_value: dict[tuple[RangeId, ...], dict[bytes, list[Record]]] = {}

    def at(self, key: bytes | None) -> Queue:
        """The queue that a key belongs to."""
        return self.known[self.learned(key)]

    def standing(self, key: bytes | None, value: bytes) -> Queue:
        """What of it has a given value."""
        return tuple(self.by_value[self.learned(key)].get(value, ()))

    def learned(self, key: bytes | None) -> tuple[RangeId, ...]:
        """The ranges that own a key; their queue is known from then on."""
        position = position_of(key, self.size)
        owners = tuple(one for one, block in self.blocks if is_in(block, position))
        if owners not in self.known:
            queue = ideal.queue(self.blocks, self.listing, self.logs, position)
            self.known[owners] = queue
            found = self.by_value.setdefault(owners, {})
            for record in queue:
                found.setdefault(record.value, []).append(record)
        return owners


def with_marks(log: Log, marks: Mapping[Offset, bytes]) -> Copy:
    """Return the marked records of a log, with their marks for values."""
    found = ((at(log, offset), mark) for offset, mark in sorted(marks.items()))
    records = (replace(one, value=mark) for one, mark in found if one is not None)
    return replace(copy_of(log), records=tuple(records))


def is_in(block: Range, position: Position) -> bool:
    """Whether a range covers a position."""
    return block.key_start <= position < block.key_end


def stored_spans(now: Moment, listing: Listing) -> Iterator[tuple[Log, int]]:
    """Yield the log of each listed segment, and how many of its records are below the edge."""
    for segment_id, segment in listing:
        log, edge = now.log(segment_id), edge_of(segment)
        if log is not None:
            yield log, max(0, (log.end if edge is None else min(log.end, edge)) - log.start)


def records_in(now: Moment, listing: Listing, offsets: range) -> Iterator[Record]:
    """Yield what listed segments store at some offsets, below every edge."""
    for log, size in stored_spans(now, listing):
        first, end = (max(0, each - log.start) for each in (offsets.start, offsets.stop))
        yield from log.records[first : min(end, size)]


def safe_in(history: History, range_id: RangeId, offsets: range) -> Iterator[Record]:
    """Yield all that was ever acknowledged at some offsets of a range."""
    index = history.by_offset.get(range_id, {})
    is_few = offsets.stop - offsets.start < len(index)
    for offset in offsets if is_few else filter(offsets.__contains__, index):
        for one in index.get(offset, ()):
            if one.is_shown or one.said in history.expired:
                yield one.said.records[offset - one.said.first]


def end_of(history: History, now: Moment, range_id: RangeId) -> Offset:
    """How far the log of a range reaches, expired records included."""
    listing = segments_of(now.listed, range_id)
    expired = (one.last for one in history.expired if one.segment_id.range_id == range_id)
    ends = (Offset(log.start + size) for log, size in stored_spans(now, listing) if size)
    starts = (segment.start_offset for _, segment in listing)
    return max([Offset(0), *starts, *ends, *(Offset(last + 1) for last in expired)])


def sources_of(front: Frontend, range_id: RangeId) -> tuple[RangeId, ...]:
    """The sources of a range's stream, as its frontend lists them."""
    block = metadata_of(front.view, range_id.topic).ranges.get(range_id)
    return () if block is None else (*block.parents, range_id)


def stream_of(
    front: Frontend, history: History, now: Moment, range_id: RangeId, first: Cursor, end: Cursor
) -> Iterator[Passed]:
    """Yield all that a stream holds or held between two cursors, in order."""
    block = metadata_of(front.view, range_id.topic).ranges[range_id]
    for place, source in enumerate(sources_of(front, range_id)):
        if not first.source <= place <= end.source:
            continue
        offsets = range(
            first.offset if place == first.source else -ENDLESS,
            end.offset if place == end.source else ENDLESS,
        )
        stored = list(records_in(now, segments_of(now.listed, source), offsets))
        there = set(stored)
        lost = [one for one in safe_in(history, source, offsets) if one not in there]
        for record in sorted((*lost, *stored), key=lambda one: one.offset or 0):
            yield Passed(
                place,
                record,
                is_stored=record in there,
                is_in_slice=source == range_id
                or is_in(block, position_of(record.key, block.keyspace_size)),
                is_known=(record.offset or 0) < front.offsets.get(source, Offset(0)),
            )


def passage_of(
    front: Frontend,
    stream: Iterable[Passed],
    range_id: RangeId,
    asked: ConsumeCursor,
    budget: Count,
    page: Page,
) -> Passage:
    """A page with all that it passed."""
    passed = ideal.passed(tuple(stream), asked, page.cursor)
    return Passage(sources_of(front, range_id), asked, budget, page, passed)


@dataclass
class Taken:
    """One step of a case, with all that a law may look at."""

    made: Called
    before: Moment
    after: Moment
    history: History
    """With this step in it."""
    policies: Mapping[PolicyName, TopicPolicy]
    """What each policy name stands for."""

    @cached_property
    def topics(self) -> list[TopicName]:
        """The topics that are listed afterwards."""
        return sorted(self.after.listed.topics)

    @cached_property
    def listings(self) -> dict[RangeId, Listing]:
        """The segments of each range, as they are listed afterwards."""
        return listings(self.after)

    @cached_property
    def earlier(self) -> dict[RangeId, Listing]:
        """The same before the step."""
        return listings(self.before)

    @cached_property
    def added(self) -> frozenset[Said] | None:
        """What stores have taken, where the step has changed nothing but the end of open logs.

        Then what was judged before stands as it stood. None where the step has changed more.
        """
        before, after = self.before, self.after
        held, now = before.listed, after.listed
        is_as_listed = held.ranges == now.ranges and all(
            now.segments.get(segment_id) == segment for segment_id, segment in held.segments.items()
        )
        old_logs, logs = before.world.logs, after.world.logs
        is_longer = len(old_logs) <= len(logs)
        if not (is_as_listed and is_longer and before.world.copies == after.world.copies):
            return None
        found: set[Said] = set()
        for segment_id, log in logs.items():
            old = old_logs.get(segment_id)
            if old is log:
                continue
            listing = self.listings.get(segment_id.range_id, ())
            size = shared(old, log)
            is_last = bool(listing) and listing[-1][0] == segment_id
            is_open = is_last and listing[-1][1].state is State.ACTIVE
            if not is_open or (old is not None and size != len(old.records)):
                return None
            found |= {(topic_of(segment_id), one.key, one.value) for one in log.records[size:]}
        return frozenset(found)

    @cached_property
    def range_id(self) -> RangeId:
        """The range that the call is about."""
        args = self.made.args
        found: RangeId = args["roll"].range_id if "roll" in args else args["range"]
        return found

    @cached_property
    def seen(self) -> tuple[Seen, Seen]:
        """What the frontend remembers of that range, before and after."""
        name, range_id = self.made.frontend, self.range_id
        now = seen_by(self.after.fronts[name], range_id)
        held = self.before.fronts.get(name)
        return now if held is None else seen_by(held, range_id), now

    @property
    def front(self) -> Frontend:
        """The frontend that is called, as it was."""
        return self.before.fronts[self.made.frontend]

    @property
    def page(self) -> Page | None:
        """The page that a consumer was given; none for an error."""
        return self.made.reply if isinstance(self.made.reply, Page) else None

    @cached_property
    def passage(self) -> Passage | None:
        """The page with all that it passed; none for an error, and for a cursor of no source."""
        args, page = self.made.args, self.page
        asked = args["cursor"]
        known = len(sources_of(self.front, self.range_id))
        if page is None or (isinstance(asked, Cursor) and asked.source >= known):
            return None
        cursors = place_of(asked), place_of(page.cursor)
        stream = stream_of(self.front, self.history, self.before, self.range_id, *cursors)
        return passage_of(self.front, stream, self.range_id, asked, args["max"], page)


Judge = Callable[[Judgement, Taken], bool]
"""Shows a step to a law."""
Bound = tuple[Judgement, Judge]


def listings(now: Moment) -> dict[RangeId, Listing]:
    """By range, its segments as the control plane lists them."""
    found: dict[RangeId, list[SegmentId]] = {range_id: [] for range_id in now.listed.ranges}
    for segment_id in sorted(now.listed.segments):
        found.setdefault(segment_id.range_id, []).append(segment_id)
    return {
        range_id: tuple((each, now.listed.segments[each]) for each in several)
        for range_id, several in found.items()
    }
