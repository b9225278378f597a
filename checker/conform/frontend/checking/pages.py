"""Judges a page that ends elsewhere than the reference's.

The source document only limits the size of a page. So the frontend chooses where a page ends, and
the reference decides what lies before that end. For example, a consumer asks for ten records, and
gets three with the cursor (1, 0). The reference then reads a stream that is cut off at (1, 0), and
has to find the same records and skips. If a store failed on the way there, it finds that error.

A read that begins below the frontend's offset counter may return records above it, and how many
depends on the size of that read. Such records are optional.

The functions here wrap the reference's read directly, inside any repair. So they see the counters
and the stores as the repairs present them.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

from malachi_model.checker.calls.calls import Arguments
from malachi_model.checker.calls.environment import Backend, ReadEffect
from malachi_model.checker.calls.freedoms import entry_of
from malachi_model.checker.calls.operations import wrap_operation
from malachi_model.checker.conform.frontend.checking.behaviours import (
    Behaviour,
    CallInput,
    PredictionEffects,
    allowed_operations,
)
from malachi_model.checker.conform.frontend.checking.variants import DeclaredProtocol
from malachi_model.checker.invariants.projection import sources_of
from malachi_model.checker.invariants.queries import as_cursor
from malachi_model.checker.rules.rules import Function
from malachi_model.checker.support.values import grouped
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.freedoms import READS
from malachi_model.spec.replies import Eof, ReadFun, ReadReply, Records, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    DONE,
    Broker,
    Count,
    Cursor,
    HistoryPage,
    Offset,
    Page,
    RangeId,
    Record,
    SegmentId,
)


class StoreRead(NamedTuple):
    """A read that a frontend sent to a store, and the store's reply."""

    effect: ReadEffect
    answer: ReadReply
    is_true: bool = True
    """Whether the reply is the store's real content, and not an injected fault."""


class SeenPage(NamedTuple):
    """What the frontend's reply shows of where its page ends. An error shows nothing."""

    records: Sequence[object] = ()
    cursor: object = None


def allowed_pages(
    call: CallInput,
    frontend: Frontend,
    protocol: DeclaredProtocol,
    seen: SeenPage,
    reads: Sequence[StoreRead],
    new_stores: Callable[[], PredictionEffects],
) -> Iterator[Behaviour]:
    """Yield the allowed behaviours of a read call that made these reads, and ends as `seen`."""
    if (
        protocol.today
        and "REP-9" not in protocol.today.lacking
        and _gives_up_early(frontend, reads)
    ):
        return
    heard: set[tuple[SegmentId, Offset | None]] = set()
    for effect, answer, _ in reads:
        if isinstance(answer, Refusal):
            yield Behaviour((), answer, frontend)
        elif isinstance(answer, Records):
            heard.update((effect.segment, record.offset) for record in answer.records)
    choices: tuple[IsTaken | None, ...] = (
        lambda segment_id, record: (segment_id, record.offset) in heard,
        lambda _, record: record in seen.records,
        None,
    )
    backend = new_stores().backend
    for is_taken in choices:
        rule = partial(RULES[call.operation.name], PageReader(seen, len(heard), is_taken))
        own = call._replace(operation=wrap_operation(call.operation, (rule,)))
        for operation in allowed_operations(own, frontend, backend, protocol):
            with suppress(WrongEndError):
                stores = new_stores()
                behaviour = stores.behaviour(operation, *operation.run(frontend, call.args, stores))
                yield behaviour
                if operation.name == "read" and behaviour.reply == Records(()):
                    yield behaviour._replace(reply=Eof())


def _gives_up_early(frontend: Frontend, reads: Sequence[StoreRead]) -> bool:
    """[REP-9] Return whether a sealed segment gave no records, and a replica was not asked."""
    for (segment_id, _), tries in grouped(
        ((read.effect.segment, read.effect.offset), read) for read in reads
    ).items():
        segment = entry_of(frontend, segment_id)
        is_served = any(isinstance(one.answer, Records) and one.answer.records for one in tries)
        asked = {read.effect.primary for read in tries}
        if segment and segment.length and not is_served and asked < {*segment.replica_set}:
            return True
    return False


class WrongEndError(Exception):
    """Raised if no correct page can end where the frontend's does."""


IsTaken = Callable[[SegmentId, Record], bool]
"""A function that guesses whether the frontend has taken a record at or above its counter."""


@dataclass(frozen=True, slots=True)
class PageReader:
    """Makes each of the reference's reads end where the frontend's page does."""

    seen: SeenPage
    heard: int
    """How many records the stores have given to the frontend."""
    is_taken: IsTaken | None
    """None for a frontend that asks for nothing at or above its counter."""

    def read(
        self,
        original: Function,
        frontend: Frontend,
        range_id: RangeId,
        offset: Offset,
        most: Count,
        read_fun: ReadFun,
    ) -> object:
        """[RDG-9] Read as many records as the frontend has returned, if need be across segments."""
        wanted = min(len(self.seen.records) or most, most)
        read_fun = self._near_counters(frontend, read_fun)
        records: tuple[Record, ...] = ()
        while True:
            reply = original(frontend, range_id, offset, wanted - len(records), read_fun)
            if isinstance(reply, Refusal):
                return reply
            if reply in (Eof(), Records(())):
                return Records(records) if records else reply
            records += reply.records
            if len(records) >= wanted:
                return Records(records)
            offset = _offset_after(records)

    def read_history(
        self, original: Function, frontend: Frontend, range_id: RangeId, read_fun: ReadFun
    ) -> object:
        """[RDG-29] Read a whole history, in which only the optional records can differ."""
        return original(frontend, range_id, self._near_counters(frontend, read_fun))

    def read_consume(self, original: Function, frontend: Frontend, *given: Any) -> object:  # noqa: ANN401 - those of the call
        """[RDG-17] Read up to the frontend's cursor, unless its page is empty."""
        if self.seen.records:
            return self._page_until(self.seen.cursor, original, frontend, *given)
        # An empty page means "caught up", so the reference must find nothing however far it reads.
        return self._page_until(None, original, frontend, *given)

    def stream_history(self, original: Function, frontend: Frontend, *given: Any) -> object:  # noqa: ANN401 - those of the call
        """[RDG-26] Read up to the frontend's cursor, through any number of segments."""
        filling = partial(_filled_history, original)
        return self._page_until(self.seen.cursor, filling, frontend, *given)

    def _page_until(
        self,
        stop: object,
        read_page: Function,
        frontend: Frontend,
        range_id: RangeId,
        cursor: object,
        most: Count,
        read_fun: ReadFun,
    ) -> object:
        """Return the page from `cursor` to `stop`, or a full page if `stop` is None."""
        near_counters = self._near_counters(frontend, read_fun)
        if stop is None:
            return read_page(frontend, range_id, cursor, most, near_counters)
        sources = sources_of(frontend, range_id)
        end = Cursor(len(sources), Offset(0)) if stop == DONE else as_cursor(stop)
        if cursor == DONE or end <= as_cursor(cursor) or len(self.seen.records) > most:
            raise WrongEndError
        found: list[tuple[Cursor, Record]] = []

        def read(broker: Broker, segment_id: SegmentId, offset: Offset, count: Count) -> ReadReply:
            index = sources.index(segment_id.range_id)
            # In the source where the page ends, its cursor says how far the frontend has read.
            store = read_fun if index == end.source else near_counters
            reply = store(broker, segment_id, offset, count)
            if isinstance(reply, Records):
                found.extend((Cursor(index, Offset(one.offset or 0)), one) for one in reply.records)
            return reply

        # With this much room, each read reaches as far as any of the frontend's.
        room = most + self.heard + 1
        page = read_page(_ending_at(frontend, sources, end), range_id, cursor, room, read)
        if isinstance(page, Refusal):
            return page
        if end not in _possible_ends(frontend, sources, page, [place for place, _ in found]):
            raise WrongEndError
        # Records of two sources can be equal, so they are told apart by identity.
        beyond = {id(record) for place, record in found if place >= end}
        records = tuple(record for record in page.records if id(record) not in beyond)
        if isinstance(page, HistoryPage):
            return HistoryPage(records, DONE if stop == DONE else end)
        skips = (
            skip
            for skip in page.skips
            if Cursor(sources.index(skip.source_range_id), skip.from_offset) < end
        )
        return Page(records, end, tuple(skips))

    def _near_counters(self, frontend: Frontend, read_fun: ReadFun) -> ReadFun:
        """Return stores whose replies pass a counter only as far as the frontend has followed."""

        def read(broker: Broker, segment_id: SegmentId, offset: Offset, most: Count) -> ReadReply:
            counter = frontend.offsets.get(segment_id.range_id, 0)
            if self.is_taken is None and offset >= counter:
                return Records(())
            reply = read_fun(broker, segment_id, offset, most)
            if not isinstance(reply, Records):
                return reply
            records = list(reply.records)
            while records and _offset_after(records) > counter:
                if self.is_taken is not None and self.is_taken(segment_id, records[-1]):
                    break
                records.pop()
            return Records(tuple(records))

        return read


RULES: Mapping[str, Function] = {
    "read": PageReader.read,
    "read_history": PageReader.read_history,
    "read_consume": PageReader.read_consume,
    "stream_history": PageReader.stream_history,
}


def _filled_history(
    stream_history: Function,
    frontend: Frontend,
    range_id: RangeId,
    cursor: object,
    most: Count,
    read_fun: ReadFun,
) -> object:
    """Join pages of a history until they have `most` records, or it ends."""
    records: tuple[Record, ...] = ()
    while True:
        page = stream_history(frontend, range_id, cursor, most - len(records), read_fun)
        if isinstance(page, Refusal):
            return page
        records, cursor = records + page.records, page.cursor
        if cursor == DONE or len(records) >= most:
            return HistoryPage(records, page.cursor)


def _ending_at(frontend: Frontend, sources: Sequence[RangeId], end: Cursor) -> Frontend:
    """Return a frontend that begins no read from `end` on, and waits for no ancestor there."""
    counters = {
        source: min(frontend.offsets[source], end.offset if index == end.source else Offset(0))
        for index, source in enumerate(sources)
        if index >= end.source and source in frontend.offsets
    }
    unrecovered = frontend.unrecovered.difference(sources[end.source : -1])
    return replace(frontend, offsets=frontend.offsets.update(counters), unrecovered=unrecovered)


def _possible_ends(
    frontend: Frontend, sources: Sequence[RangeId], page: Page | HistoryPage, read: list[Cursor]
) -> Iterator[object]:
    """Yield the cursors at which a page may end, given the places of the records that were read."""
    yield page.cursor
    yield from read
    yield from ((source, offset + 1) for source, offset in read)
    yield from ((index, 0) for index in range(len(sources)))
    if isinstance(page, HistoryPage):
        yield len(sources), 0
        # A history reports no skips, so it may step over a gap without a record behind it.
        for index, source in enumerate(sources):
            listed = segments_of(metadata_of(frontend.view, source.topic), source)
            yield from ((index, segment.start_offset) for _, segment in listed)


def _offset_after(records: Sequence[Record]) -> Offset:
    return Offset((records[-1].offset or 0) + 1)


def next_page_args(args: Arguments, page: object, full: object) -> Arguments | None:
    """Return the arguments that go on after a correct page, if it ends before the page `full`."""
    match page, full:
        case Records(records), Records(wanted) if "offset" in args and records and wanted:
            if _offset_after(records) < _offset_after(wanted):
                return {**args, "offset": _offset_after(records)}
        case Page(records, Cursor() as cursor), Page(_, end) if records:
            if cursor < as_cursor(end):
                return {**args, "cursor": cursor}
        case HistoryPage(_, Cursor() as cursor), HistoryPage(_, end):
            if end == DONE or cursor < as_cursor(end):
                return {**args, "cursor": cursor}
        case _:
            pass
    return None


class ReplayingStores(PredictionEffects):
    """Simulated stores that repeat the injected faults that the tested frontend's reads got."""

    def __init__(self, backend: Backend, reads: Sequence[StoreRead]) -> None:
        super().__init__(backend)
        self._faults = {(read.effect.segment, read.effect.offset): read.answer for read in reads}
        for read in reads:
            if read.is_true:  # A frontend that asks again may get past a fault.
                self._faults.pop((read.effect.segment, read.effect.offset), None)

    def read(
        self, broker: Broker, segment_id: SegmentId, offset: Offset, max_records: Count
    ) -> ReadReply:
        """Repeat the fault at this offset, or else read from the store up to the next fault."""
        if (segment_id, offset) in self._faults:
            return self._faults[segment_id, offset]
        ahead = (at - offset for faulty, at in self._faults if faulty == segment_id and at > offset)
        return super().read(broker, segment_id, offset, Count(min([max_records, *ahead])))


def is_read_allowed(frontend: Frontend, op: str, range_id: RangeId, effect: ReadEffect) -> bool:
    """Return whether a call that reads a range may send this read request to a store.

    The read must go to a replica of a segment of the range or of one of its ancestors.
    """
    metadata = metadata_of(frontend.view, range_id.topic)
    block, segment = metadata.ranges.get(range_id), metadata.segments.get(effect.segment)
    return (
        op in READS.calls
        and block is not None
        and segment is not None
        and segment.range_id in {*block.parents, range_id}
        and effect.primary in segment.replica_set
    )
