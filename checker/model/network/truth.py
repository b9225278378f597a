"""What the judges know: every disk, all that was ever written and listed, and every request."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from malachi_model.reference.target.messages import (
    AddVnode,
    Commit,
    Consume,
    Describe,
    Entry,
    GetCommitted,
    Message,
    Operation,
    Produce,
    Result,
    Roll,
    Status,
)
from malachi_model.reference.target.store import Copy, Store
from malachi_model.reference.target.values import (
    Disk,
    Log,
    RequestId,
    Segment,
    Settings,
    Span,
    Topic,
)
from malachi_model.reference.vnodes import topic_of
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    Broker,
    Cursor,
    Group,
    Offset,
    Page,
    Placement,
    Range,
    RangeId,
    SegmentId,
    TopicName,
    VnodeId,
)


class Breach(NamedTuple):
    """An invariant that does not hold, and the harm in words."""

    invariant: str
    harm: str


@dataclass(frozen=True, slots=True)
class Listing:
    """One state of a name in the control plane, whichever vnode had it."""

    topic: Topic
    positions: Map[tuple[Group, RangeId], Cursor] = Map()
    expired: tuple[Segment, ...] = ()
    """Every segment that was listed earlier and is no more."""
    cause: Message | None = None
    """The message that led to this state."""
    now: int = 0
    """The vnode's clock at that step."""


@dataclass(frozen=True, slots=True)
class Call:
    """A client's request, with what was true when it was made."""

    request: RequestId
    operation: Operation
    since: int
    """The index of its topic's listing at that time."""
    promised: Map[RangeId, int]
    result: Result | None = None
    until: int | None = None
    """The index of its topic's listing when the frontend answered."""


@dataclass(slots=True)
class Truth:
    """All that the judges may look at. No role sees any of it."""

    settings: Settings
    stores: Mapping[Broker, Store]
    listings: Mapping[TopicName, Sequence[Listing]]
    """The states that each name has had, oldest first. See `history`."""
    written: Mapping[SegmentId, Span]
    """The records that were first stored at each offset of a segment, even if they are gone."""
    calls: Mapping[RequestId, Call]
    promised: Map[RangeId, int] = Map()
    """For each range, the end of what was acknowledged to a producer or served to a consumer."""
    joined: frozenset[VnodeId] = frozenset()
    latest_clock: int = 0
    """The highest time that a coordinator's clock has shown at a tick."""

    def history(self, name: TopicName) -> Sequence[Listing]:
        """Return the states that a name has had. The first is from before the run."""
        return self.listings.get(name) or (Listing(Topic(name)),)

    def topic(self, name: TopicName) -> Topic:
        """Return what the control plane lists under a name now."""
        return self.history(name)[-1].topic

    def log(self, range_id: RangeId) -> Log:
        """Return the segments that a range has now."""
        return self.topic(range_id.topic).logs.get(range_id, Log())

    def block(self, range_id: RangeId) -> Range | None:
        """Return a range, also one of a deleted topic, or None if there has never been one."""
        for listing in reversed(self.history(range_id.topic)):
            if range_id in listing.topic.metadata.ranges:
                return listing.topic.metadata.ranges[range_id]
        return None

    def listed(self) -> Iterator[Segment]:
        """Yield every segment that is listed now."""
        for name in sorted(self.listings):
            logs = self.topic(name).logs
            for range_id in sorted(logs):
                yield from logs[range_id].segments

    def segments_ever(self, name: TopicName) -> Iterator[Segment]:
        """Yield the expired and the listed segments of a name."""
        listing = self.history(name)[-1]
        yield from listing.expired
        for range_id in sorted(listing.topic.logs):
            yield from listing.topic.logs[range_id].segments

    def content(self, segment: Segment) -> Span:
        """Return the records of a segment: those below its seal, or all that a head was given."""
        written = self.written.get(segment.id, Span(segment.start))
        return written if segment.seal is None else written.between(written.start, segment.seal.end)

    def copy_on(self, disk: Disk, segment: Segment) -> Copy | None:
        """Return a disk's copy of a segment, or None if the disk is lost or the copy damaged."""
        store = self.stores[disk.broker]
        if store.disk != disk:
            return None
        copy = store.copies.get(segment.id)
        if copy is None:
            return Copy(Span(segment.start))
        return None if copy.status is Status.DAMAGED else copy

    def is_whole(self, disk: Disk, segment: Segment) -> bool:
        """Whether a segment is sealed, and a disk has all its records."""
        copy = self.copy_on(disk, segment)
        return copy is not None and segment.seal is not None and copy.span.end >= segment.seal.end

    def begin(self, request: RequestId, operation: Operation) -> Call:
        """Return the call for a request that is made now."""
        return Call(request, operation, self.index_for(operation), self.promised)

    def index_for(self, operation: Operation) -> int:
        """Return the index of the latest listing of an operation's topic."""
        name = name_of(operation)
        return 0 if name is None else len(self.history(name)) - 1

    def during(self, call: Call) -> Sequence[Listing]:
        """Return the states that a call's topic has had since the call began."""
        name = name_of(call.operation)
        return () if name is None else self.history(name)[call.since :]

    def promised_after(self, call: Call) -> Map[RangeId, int]:
        """Return `promised`, raised by what a call's result acknowledges or serves."""
        promised = self.promised
        ends: list[tuple[RangeId, int]] = []
        if isinstance(call.result, Placement):
            ends.append((call.result.range_id, call.result.last + 1))
        if isinstance(call.result, Page) and isinstance(call.operation, Consume):
            passed = self.passed(call.operation, call.result)
            ends += [(source, end) for source, start, end in passed if start < end]
        for range_id, end in ends:
            promised = promised.set(range_id, max(end, promised.get(range_id, 0)))
        return promised

    def passed(self, consume: Consume, page: Page) -> list[tuple[RangeId, int, int]]:
        """Return the offsets that a page's cursor has passed: a start and an end in each source."""
        before, after = as_cursor(consume.cursor), as_cursor(page.cursor)
        stretches = []
        for index, source in enumerate(self.sources(consume.range_id)):
            if before.source <= index <= after.source:
                start = before.offset if index == before.source else 0
                end = after.offset if index == after.source else max(start, self.log(source).edge)
                stretches.append((source, start, end))
        return stretches

    def sources(self, range_id: RangeId) -> tuple[RangeId, ...]:
        """Return the ranges whose records make up a range's stream, oldest first."""
        block = self.block(range_id)
        return () if block is None else (*block.parents, range_id)


def as_cursor(cursor: Cursor | str) -> Cursor:
    """Return a cursor, with the start of a stream as a cursor too."""
    return cursor if isinstance(cursor, Cursor) else Cursor(0, Offset(0))


def name_of(operation: Operation) -> TopicName | None:
    """Return the name of the topic that an operation is about, if it is about one."""
    match operation:
        case Produce(name) | Describe(name):
            return name
        case Consume() | Roll() | Commit() | GetCommitted():
            return operation.range_id.topic
        case AddVnode():
            return None
        case _:
            return topic_of(operation)


def next_listing(last: Listing, entry: Entry, cause: Message | None, now: int) -> Listing | None:
    """Return the listing that follows from a vnode's entry, or None if it says nothing new."""
    if entry.topic == last.topic and entry.positions == last.positions:
        return None
    gone = []
    for range_id in sorted(last.topic.logs):
        before, after = last.topic.logs[range_id], entry.topic.logs.get(range_id, Log())
        if after is not before:
            kept = {segment.id for segment in after.segments}
            gone += [segment for segment in before.segments if segment.id not in kept]
    return Listing(entry.topic, entry.positions, (*last.expired, *gone), cause, now)


def with_new_records(written: Span | None, stored: Span) -> Span:
    """Return what was written to a segment, with the records by which a copy goes beyond it."""
    if written is None:
        return stored
    count = len(written.records)
    if len(stored.records) <= count:
        return written
    records = written.records + stored.records[count:]
    return Span(written.start, records, written.requests + stored.requests[count:])


def segment_name(segment_id: SegmentId) -> str:
    """Return a segment's id as reports print it: `t/r0/s1`."""
    return f"{range_name(segment_id.range_id)}/s{segment_id.seq}"


def range_name(range_id: RangeId) -> str:
    """Return a range's id as reports print it: `t/r0`."""
    return f"{range_id.topic}/r{range_id.seq}"


def disk_name(disk: Disk) -> str:
    """Return `b1` for a broker's first disk, and `b1#2` for a later one with the id 2."""
    return f"{disk.broker}#{disk.id}" if disk.id else disk.broker


def request_name(request: RequestId) -> str:
    """Return a request's id as reports print it: `p1.2`."""
    return f"{request.client}.{request.number}"
