"""Defects in how a frontend reads records: single reads, consumers' pages and histories.

A consumer of a range reads its ancestors first. A `Cursor` holds `source`, an index into that list
of ranges, and an offset there. Most defects call the correct function, `original`, with an altered
frontend, or alter the page that it returns.
"""

from collections.abc import Callable
from functools import wraps
from typing import NamedTuple

from malachi_model.checker.defects.controlplane import with_metadata
from malachi_model.checker.defects.registering import change, defect
from malachi_model.checker.defects.rolling import with_counter
from malachi_model.checker.invariants.projection import sources_of
from malachi_model.checker.invariants.queries import as_cursor
from malachi_model.reference.controlplane import Metadata, segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.replies import Eof, ReadReply, Records, Refusal
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Broker,
    ConsumeCursor,
    Count,
    Cursor,
    HistoryCursor,
    HistoryPage,
    Offset,
    Page,
    Position,
    RangeId,
    Segment,
    SegmentId,
    Skip,
)

Answer = Page | Refusal
Stores = Callable[..., ReadReply]
Paging = Callable[..., Answer]
History = HistoryPage | Refusal
READ_TO_THE_END = "a_page_with_room_has_read_to_the_known_end"
BETWEEN = "a_page_delivers_what_is_stored_between_its_cursors"


def with_changed_view(
    front: Frontend, range_id: RangeId, change: Callable[[Metadata], Metadata]
) -> Frontend:
    """Return a copy of the frontend, with `change` applied to its view of a range's topic."""
    metadata = change(metadata_of(front.view, range_id.topic))
    return replace(front, view=with_metadata(front.view, range_id.topic, metadata))


def with_only_segments(front: Frontend, range_id: RangeId, kept: set[SegmentId]) -> Frontend:
    """Return a copy of the frontend whose view lists only the `kept` segments of a range."""

    def without_others(metadata: Metadata) -> Metadata:
        segments = metadata.segments
        for each, _ in segments_of(metadata, range_id):
            segments = segments if each in kept else segments.delete(each)
        return replace(metadata, segments=segments)

    return with_changed_view(front, range_id, without_others)


@defect(
    "D30",
    rule="read_consume",
    scope="read-holes",
    steps=3,
    invariant="a_range_whose_end_is_unknown_serves_no_page",
)
def unknown_end_served(original: Paging, front: Frontend, *given: object) -> Answer:
    """[RDG-16] A frontend serves a page of a range without knowing where the range ends."""
    return original(replace(front, unrecovered=frozenset[RangeId]()), *given)


@defect(
    "D120",
    rule="read_consume",
    scope="recover",
    steps=3,
    invariant="an_unrecovered_range_is_not_read",
)
def unrecovered_range_served(original: Paging, front: Frontend, *given: object) -> Answer:
    """[RDG-16] A frontend serves a range up to its offset counter before it learns the real end."""
    return unknown_end_served(original, front, *given)


@defect("D52", rule="read_consume", scope="read-holes", steps=8, invariant=READ_TO_THE_END)
def hole_wedges(
    original: Paging, front: Frontend, range_id: RangeId, cursor: ConsumeCursor, *given: object
) -> Answer:
    """[RDG-4] A page finds no records after a gap between two segments."""
    at, narrow = as_cursor(cursor), front
    for place, source in enumerate(sources_of(front, range_id)):
        narrow = with_view_cut_at_gap(
            narrow, source, at.offset if place == at.source else Offset(0)
        )
    return original(narrow, range_id, cursor, *given)


def with_view_cut_at_gap(front: Frontend, range_id: RangeId, offset: Offset) -> Frontend:
    """Return a copy of the frontend whose view of a range ends at the first gap after `offset`."""
    kept: set[SegmentId] = set()
    at = offset
    for each, segment in segments_of(metadata_of(front.view, range_id.topic), range_id):
        edge = edge_of(segment)
        if segment.start_offset <= at and (edge is None or at <= edge):
            kept.add(each)
            at = at if edge is None else edge
        elif edge is not None and edge <= offset:
            kept.add(each)
    return with_only_segments(front, range_id, kept)


@defect(
    "D54",
    rule="read",
    scope="read-holes",
    steps=4,
    invariant="a_read_answers_the_next_listed_record",
)
def zero_length_wedges(
    original: Callable[..., ReadReply], front: Frontend, range_id: RangeId, *given: object
) -> ReadReply:
    """[RDG-5] If several segments start at the same offset, a read asks only the first."""
    listed = segments_of(metadata_of(front.view, range_id.topic), range_id)
    starts = [segment.start_offset for _, segment in listed]
    # Compared one by one, so that it runs on offsets that nobody knows.
    firsts = {
        each
        for place, (each, segment) in enumerate(listed)
        if all(start != segment.start_offset for start in starts[:place])
    }
    return original(with_only_segments(front, range_id, firsts), range_id, *given)


@change(rule="read_consume", scope="read-overrun", invariant="a_page_never_goes_back")
def page_leads_back(
    original: Paging, front: Frontend, range_id: RangeId, cursor: ConsumeCursor, *given: object
) -> Answer:
    """[RDG-11] Every page after the first returns a cursor that points to the start."""
    page = original(front, range_id, cursor, *given)
    return replace(page, cursor=START) if isinstance(page, Page) and cursor != START else page


@defect("D53", rule="read_consume", scope="read", steps=6, invariant=BETWEEN)
def count_from_request(
    original: Paging, front: Frontend, range_id: RangeId, cursor: ConsumeCursor, *given: object
) -> Answer:
    """[RDG-11] The next cursor is the requested offset plus the record count, ignoring gaps."""
    page, at = original(front, range_id, cursor, *given), as_cursor(cursor)
    if isinstance(page, Refusal) or not isinstance(page.cursor, Cursor) or not page.records:
        return page
    if page.cursor.source != at.source:
        return page
    return replace(page, cursor=Cursor(at.source, Offset(at.offset + len(page.records))))


class StoreRead(NamedTuple):
    """The arguments of one read from a store."""

    broker: Broker
    segment_id: SegmentId
    offset: Offset
    at_most: Count


def store_read_defect(change: Callable[[Frontend, Count, Stores, StoreRead], ReadReply]) -> Paging:
    """Make a defect of `read_consume` in which `change` answers each read from a store."""

    @wraps(change)
    def read_page(
        call: Paging, front: Frontend, range_id: RangeId, at: object, most: Count, stores: Stores
    ) -> Answer:
        return call(
            front, range_id, at, most, lambda *read: change(front, most, stores, StoreRead(*read))
        )

    return read_page


@defect("D55", rule="read_consume", scope="read-overrun", steps=1, invariant=BETWEEN)
@store_read_defect
def no_clamp(_front: Frontend, most: Count, stores: Stores, read: StoreRead) -> ReadReply:
    """[RDG-6] A read asks a sealed segment for records beyond its recorded length."""
    # The frontend had lowered `read.at_most` to stop at the sealed end. `most` is a whole page.
    return stores(*read._replace(at_most=most))


@defect(
    "D74", rule="read_consume", scope="read", steps=6, invariant="a_page_keeps_within_its_budget"
)
@store_read_defect
def page_overfull(front: Frontend, most: Count, stores: Stores, read: StoreRead) -> ReadReply:
    """[RDG-9] A read asks each segment for a full page, even if the page already has records."""
    edge = edge_of(segments_in(front)[read.segment_id])
    room = most if edge is None else min(most, Count(edge - read.offset))
    return stores(*read._replace(at_most=room))


def segments_in(front: Frontend) -> dict[SegmentId, Segment]:
    """Return all segments in a frontend's view, by id."""
    return {each: one for part in front.view.vnodes.values() for each, one in part.segments.items()}


@defect("D57", rule="read_consume", scope="read", steps=3, invariant="a_failed_read_fails_the_page")
@store_read_defect
def error_is_eof(_front: Frontend, _most: Count, stores: Stores, read: StoreRead) -> ReadReply:
    """[RDG-8] A frontend treats a failed read from a store as the end of the data."""
    reply = stores(*read)
    return Eof() if isinstance(reply, Refusal) else reply


@defect("D67", rule="read_consume", scope="read", steps=3, invariant="a_page_asks_primaries_alone")
@store_read_defect
def last_replica_asked(front: Frontend, _most: Count, stores: Stores, read: StoreRead) -> ReadReply:
    """[RDG-7] A read asks the last replica of a segment instead of its primary."""
    return stores(*read._replace(broker=segments_in(front)[read.segment_id].replica_set[-1]))


@defect(
    "D58",
    rule="read_consume",
    scope="read",
    steps=1,
    invariant="a_consumer_never_leaves_the_range_itself",
)
def self_source_ends(
    original: Paging,
    front: Frontend,
    range_id: RangeId,
    cursor: ConsumeCursor,
    most: Count,
    *given: object,
) -> Answer:
    """[RDG-18] A page that reaches the end of the log returns a cursor past the range itself."""
    page = original(front, range_id, cursor, most, *given)
    if isinstance(page, Refusal) or len(page.records) >= most:
        return page
    return replace(page, cursor=Cursor(len(sources_of(front, range_id)), Offset(0)))


@defect(
    "D73",
    rule="read_consume",
    scope="read",
    steps=6,
    invariant="a_page_lists_what_it_passed_and_is_no_longer_stored",
)
def skips_unsaid(original: Paging, *given: object) -> Answer:
    """[RDG-20] A page skips expired records without reporting them."""
    page = original(*given)
    return page if isinstance(page, Refusal) else replace(page, skips=())


@defect(
    "D79",
    rule="read_consume",
    scope="read",
    steps=6,
    invariant="a_skip_covers_nothing_that_is_stored",
)
def skip_too_long(original: Paging, *given: object) -> Answer:
    """[RDG-21] A page reports one skipped offset too many, so a stored record counts as lost."""
    page = original(*given)
    if isinstance(page, Refusal):
        return page
    longer = (replace(each, offsets=Count((each.offsets or 0) + 1)) for each in page.skips)
    return replace(page, skips=tuple(longer))


@defect(
    "D66", rule="read_consume", scope="read-holes", steps=8, invariant="a_skip_is_behind_the_cursor"
)
def skip_listed_ahead(
    original: Paging,
    front: Frontend,
    range_id: RangeId,
    cursor: ConsumeCursor,
    most: Count,
    *given: object,
) -> Answer:
    """[RDG-20] A page reports a gap that its cursor has not passed, so the next page repeats it."""
    page = original(front, range_id, cursor, most, *given)
    if isinstance(page, Refusal) or len(page.records) < most:
        return page
    ahead = original(front, range_id, page.cursor, most, *given)
    return page if isinstance(ahead, Refusal) else replace(page, skips=(*page.skips, *ahead.skips))


@defect(
    "D138",
    rule="after_page",
    scope="read",
    steps=4,
    invariant="a_page_leaves_the_frontend_as_it_was",
)
def page_moves_the_counter(
    _: object, front: Frontend, range_id: RangeId, answer: Answer
) -> Frontend:
    """[RDG-34] A frontend sets its offset counter to the end of a page that it served."""
    if not isinstance(answer, Page) or not answer.records or answer.cursor == START:
        return front
    return with_counter(front, range_id, answer.cursor.offset)


@defect("D59", rule="stream_history", scope="read", steps=3, invariant="paging_a_history_ends")
def empty_page_loops(
    original: Callable[..., History],
    front: Frontend,
    range_id: RangeId,
    cursor: HistoryCursor,
    most: Count,
    stores: Stores,
) -> History:
    """[RDG-27, RDG-28] An empty page of a range's history does not advance the cursor."""
    found: list[ReadReply] = []

    def read_and_record(*asked: object) -> ReadReply:
        found.append(stores(*asked))
        return found[-1]

    page = original(front, range_id, cursor, most, read_and_record)
    if isinstance(page, Refusal):
        return page
    # If the page or any store's reply was empty, return the cursor of the request.
    is_empty = not page.records and page.cursor != DONE
    return HistoryPage((), cursor) if is_empty or Records(()) in found else page


@defect(
    "D68", rule="stream_history", scope="read", steps=3, invariant="a_history_holds_what_is_listed"
)
def history_unfiltered(
    original: Callable[..., History], front: Frontend, range_id: RangeId, *given: object
) -> History:
    """[RDG-13] A range's history includes an ancestor's records with keys of other ranges."""

    def with_all_keys(metadata: Metadata) -> Metadata:
        if (block := metadata.ranges.get(range_id)) is None:
            return metadata
        every = replace(block, key_start=Position(0), key_end=Position(block.keyspace_size))
        return replace(metadata, ranges=metadata.ranges.set(range_id, every))

    return original(with_changed_view(front, range_id, with_all_keys), range_id, *given)


@defect(
    "D150",
    rule="read_consume",
    scope="read-empty",
    steps=8,
    invariant="a_page_lists_what_it_passed_and_is_no_longer_stored",
)
def empty_seal_hides_a_loss(original: Paging, front: Frontend, *given: object) -> Answer:
    """[RDG-22] If an ancestor range ends in an empty segment, expired records before it are not
    reported.
    """
    page = original(front, *given)
    if not isinstance(page, Page):
        return page
    told = (truncate_skip(front, skip) for skip in page.skips)
    return replace(page, skips=tuple(skip for skip in told if skip.offsets != 0))


def truncate_skip(front: Frontend, skip: Skip) -> Skip:
    """Return a skip without the offsets before an ancestor range's final empty segments.

    A skip reports expired offsets to a consumer. All other skips are returned unchanged.
    """
    listed = segments_of(metadata_of(front.view, skip.range_id.topic), skip.source_range_id)
    above = [each for _, each in listed if each.start_offset > skip.from_offset]
    is_own = skip.source_range_id == skip.range_id
    if is_own or not above or any(each.length != 0 for each in above):
        return skip
    start = above[-1].start_offset
    left = Count(skip.from_offset + (skip.offsets or 0) - start)
    return replace(skip, from_offset=start, offsets=left)
