"""The invariants of reading: what a page delivers, which losses it reports, and where it stops.

A consumer of a range reads its *sources* in turn: the ancestors from which the range was split or
merged, and then the range itself. A cursor is the index of a source and an offset in it. For
example, a consumer asks for two records at (0, 3), but offsets 3 and 4 have expired. The page then
has a *skip* of two offsets from 3, the records 5 and 6, and the cursor (0, 7).

- A `Passage` is a page with its request: the cursor `asked`, and the most records (`budget`). Its
  field `passed` has all records that were written between the two cursors, delivered or not.
- Such a record `is_known` if it is below the frontend's *counter*, its next offset for the range.
- `Seen` is a frontend's state for one range. It is *recovered* once it knows the range's end.
- The *edge* of a sealed segment is its end offset.
- A *history* reads the same sources as a consumer, but ends with the cursor DONE.

`@after` names the steps after which an invariant is checked; without it, the invariant is about
states. `@where` gives its precondition. A docstring begins with the id of the rule, and may end
with ids from `spec/properties.md`. `@tempting` marks a plausible claim that Malachi violates, which
is kept to show a known bug.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise

from malachi_model.spec import ideal
from malachi_model.spec.premises import after, everywhere, tempting, where
from malachi_model.spec.replies import Eof, ReadReply, Records, Refusal
from malachi_model.spec.truth import Listing, Passage, Passed, Seen, edge_of, entry_of
from malachi_model.spec.vocabulary import (
    DONE,
    Broker,
    ConsumeCursor,
    Count,
    Cursor,
    HistoryCursor,
    HistoryPage,
    Offset,
    Page,
    Record,
    SegmentId,
    Skip,
)

Reads = Sequence[tuple[Broker, SegmentId]]
"""The stores that a page asked, and for which segment."""


@after("a request for a page")
@everywhere
def a_page_leaves_the_frontend_as_it_was(before: Seen, after: Seen) -> bool:
    """[RDG-34] Reading a page changes nothing in the frontend, so it cannot disturb a producer."""
    return before == after


@after("a page")
@where(
    "the page passed or delivered a record",
    lambda passage: bool(passage.passed or passage.page.records),
)
def a_page_delivers_what_is_stored_between_its_cursors(passage: Passage) -> bool:
    """[RDG-14] A page delivers the records between its cursors, once and in order. (S15, S16)

    Only the range's keys count. An expired record may be missing, or come from a remaining copy.
    """
    return ideal.is_taken_in_order(passage.passed, passage.page.records)


@after("a page")
@where(
    "the page passed a record that is gone, and the frontend knows of it",
    lambda passage: any(each.is_known for each in lost_in(passage)),
)
def a_page_lists_what_it_passed_and_is_no_longer_stored(passage: Passage) -> bool:
    """[RDG-20] A page lists a skip for each lost record that it passes. (S17)

    This is required only below the frontend's counter, since it cannot know of later records.
    """
    return all(is_told(passage, each) for each in lost_in(passage) if each.is_known)


@tempting
@after("a page")
@where("the page passed a record that is gone", lambda passage: any(True for _ in lost_in(passage)))
def a_page_lists_every_loss_that_it_passed(passage: Passage) -> bool:
    """[RDG-20] A page lists a skip for each lost record it passes, even above the counter. (S17)

    Tempting and false: if an ancestor lists no segment and its end was never learned, a page from
    its start passes it without a skip.
    """
    return all(is_told(passage, each) for each in lost_in(passage))


@after("a page")
@where("the page lists a skip", lambda passage: bool(passage.page.skips))
def a_skip_covers_nothing_that_is_stored(passage: Passage) -> bool:
    """[RDG-20] A page's skips are in order, are not empty, and cover no stored record. (S17)"""
    skips = passage.page.skips
    starts = [(passage.sources.index(skip.source_range_id), skip.from_offset) for skip in skips]
    return (
        all(earlier < later for earlier, later in pairwise(starts))
        and all(skip.offsets is None or skip.offsets > 0 for skip in skips)
        and not any(
            covers(passage, skip, record)
            for skip in skips
            for record in passage.passed
            if record.is_stored
        )
    )


@after("a page")
@where("the page lists a skip", lambda passage: bool(passage.page.skips))
def a_skip_is_behind_the_cursor(passage: Passage) -> bool:
    """[RDG-20] Each skip of a page ends at or before the cursor that the page returns. (S17)"""
    source, offset = cursor_of(passage.page.cursor)
    return all(
        (passage.sources.index(skip.source_range_id), skip.from_offset + (skip.offsets or 0))
        <= (source, offset)
        for skip in passage.page.skips
    )


@after("a page")
@everywhere
def a_page_keeps_within_its_budget(passage: Passage) -> bool:
    """[RDG-9] A page delivers no more records than the consumer asked for. (S33)"""
    return len(passage.page.records) <= passage.budget


@after("a request for a page")
@where("a store was asked", lambda reads, _: bool(reads))
def a_page_asks_primaries_alone(reads: Reads, listing: Listing) -> bool:
    """[RDG-7] Each read goes to the listed primary of its segment. (S33)"""
    return all(
        (segment := entry_of(listing, segment_id)) is not None and segment.replica_set[0] == broker
        for broker, segment_id in reads
    )


@after("a request for a page")
@where("a read has failed", lambda is_failed, _: is_failed)
def a_failed_read_fails_the_page(is_failed: bool, answer: Page | Refusal) -> bool:
    """[RDG-8] If any read from a store fails, the whole page is refused. (S17, S18)"""
    return not is_failed or isinstance(answer, Refusal)


@after("a request for a page")
@where("the end of the range is not known", lambda seen, _: not seen.is_recovered)
def a_range_whose_end_is_unknown_serves_no_page(seen: Seen, answer: Page | Refusal) -> bool:
    """[RDG-16] An unrecovered range refuses a page, since an empty one would mislead. (S18)"""
    return seen.is_recovered or isinstance(answer, Refusal)


@after("a page")
@where("the page is empty", lambda passage, _: len(passage.page.records) == 0)
def a_page_with_room_has_read_to_the_known_end(passage: Passage, seen: Seen) -> bool:
    """[RDG-33] An empty page reaches the known end of the range itself. (S18, S19, P5)

    That is the highest end of the segments in the view that are not empty. A sealed segment ends
    at its edge, and an active one at the counter. Any other page may end early (RDG-17).
    """
    if len(passage.page.records) > 0:
        return True
    source, offset = cursor_of(passage.page.cursor)
    ends = []
    for _, segment in seen.listing:
        edge = edge_of(segment)
        end = seen.next_offset if edge is None else edge
        if end > segment.start_offset:
            ends.append(end)
    return source >= len(passage.sources) - 1 and offset >= max(ends, default=0)


@after("a page")
@everywhere
def a_consumer_never_leaves_the_range_itself(passage: Passage) -> bool:
    """[RDG-18] A cursor never moves past the last source, where more records may arrive. (S34)"""
    return cursor_of(passage.page.cursor).source < len(passage.sources)


@everywhere
def a_consumer_stands_within_the_log(end: Offset, cursor: ConsumeCursor) -> bool:
    """[RDG-31] A consumer's cursor is never past the end of the range that it points into. (S37)

    `end` covers all records of that range that are stored or were ever acknowledged.
    """
    return cursor_of(cursor).offset <= end


@everywhere
def a_read_answers_the_next_listed_record(
    offset: Offset, budget: Count, reply: ReadReply, stretch: Sequence[Passed]
) -> bool:
    """[RDG-33] A read returns the next stored records, or `eof` if it knows of none. (S19, S33)

    The stretch is what the stores hold of the segments that the frontend lists for the range.
    """
    ahead = [each for each in stretch if each.offset >= offset]
    match reply:
        case Records(records):
            expected = [each.record for each in ahead[: len(records)]]
            return 0 < len(records) <= budget and list(records) == expected
        case Eof():
            return not any(each.is_known for each in ahead)
        case _:
            return False


@where("two stretches came", lambda stretches: len(stretches) > 1)
def a_page_stands_in_order(stretches: Sequence[tuple[int, int, int]]) -> bool:
    """[RDG-14] A page's records are ordered by source and offset, and none repeats. (S15, S16)

    Each stretch is a run of records, given as (source, first offset, count).
    """
    return all(
        source < next_source or (source == next_source and first + count <= next_first)
        for (source, first, count), (next_source, next_first, _) in pairwise(stretches)
    )


@where(
    "no skip of unknown length reaches it",
    lambda passage, source, offset, _: all(
        skip.offsets is not None for skip in skips_before(passage, source, offset)
    ),
)
def a_skip_counts_each_offset_that_is_gone_once(
    passage: Passage, source: int, offset: Offset, is_gone: bool
) -> bool:
    """[RDG-21] A lost offset that a page passed is in one skip, and any other in none. (S17)

    This checks one offset of one source. It holds if a skip of unknown length reaches the offset.
    """
    skips = list(skips_before(passage, source, offset))
    if any(skip.offsets is None for skip in skips):
        return True
    covering_skips = sum(offset < skip.from_offset + (skip.offsets or 0) for skip in skips)
    return covering_skips == (1 if is_gone else 0)


@after("a page")
@everywhere
def a_page_never_goes_back(passage: Passage) -> bool:
    """[RDG-11] A page's cursor is never before the cursor of the request. (S16)"""
    return cursor_of(passage.asked) <= cursor_of(passage.page.cursor)


@everywhere
def a_turn_adds_only_of_its_source(
    passage: Passage,
    stood: Cursor,
    stretches: Sequence[tuple[int, int, int]],
    skips: Sequence[Skip],
) -> bool:
    """[RDG-12] One turn of the paging loop adds records and skips of one source only. (S15, S16)

    `stood` is the cursor before the turn, and names that source.
    """
    return all(source == stood.source for source, _, _ in stretches) and all(
        passage.sources.index(skip.source_range_id) == stood.source for skip in skips
    )


@everywhere
def a_turn_stays_in_its_source_or_begins_the_next(stood: Cursor, page: Page) -> bool:
    """[RDG-12] A turn of the paging loop keeps its source, or starts the next at 0. (S15, S16)"""
    now = cursor_of(page.cursor)
    return now.source == stood.source or now == Cursor(stood.source + 1, Offset(0))


@where(
    "the page lists a skip of unknown length",
    lambda passage: any(skip.offsets is None for skip in passage.page.skips),
)
def a_skip_of_unknown_length_ends_its_source(passage: Passage) -> bool:
    """[RDG-23] After a skip of unknown length, the cursor is in a later source. (S17)"""
    source, _ = cursor_of(passage.page.cursor)
    return all(
        skip.offsets is not None or passage.sources.index(skip.source_range_id) < source
        for skip in passage.page.skips
    )


@everywhere
def a_read_steps_over_no_stored_record(
    offset: Offset, behind: Offset | None, came: Sequence[Record], each: Passed
) -> bool:
    """[RDG-4] A read returns each stored record from `offset` to its last record once. (S19)

    This checks one record, `each`, against what `came` at its offset. `behind` is the offset after
    the last returned record, or None for `eof`, which is always the answer below offset 0.
    """
    if not each.is_stored or each.offset < offset:
        return not came
    # The read has answered `eof`, which is wrong if the frontend knows of this record.
    if behind is None:
        return not came and (offset < 0 or not each.is_known)
    return list(came) == ([each.record] if each.offset < behind else [])


@everywhere
def a_page_of_a_history_is_further_on(asked: HistoryCursor, page: HistoryPage) -> bool:
    """[RDG-27] Each page of a history advances the cursor, or returns DONE. (S34, P8)"""
    if asked == DONE or page.cursor == DONE:  # noqa: PLR1714 - what is unknown has no hash
        return page.cursor == DONE
    start = asked if isinstance(asked, Cursor) else Cursor(0, Offset(0))
    return isinstance(page.cursor, Cursor) and start < page.cursor


@where("the budget is empty", lambda budget, _: budget < 1)
def an_empty_budget_is_refused(budget: Count, answer: object) -> bool:
    """[RDG-10] A request for fewer than one record is refused. (S33)"""
    return budget >= 1 or isinstance(answer, Refusal)


@where(
    "a record is listed or delivered",
    lambda pages, stretch: bool(stretch) or any(page.records for page in pages),
)
def a_history_holds_what_is_listed(pages: Sequence[HistoryPage], stretch: Sequence[Passed]) -> bool:
    """[RDG-12] A history has each stored record of the range's keys once, ancestors first. (S15)

    In `stretch`, only records that the frontend knows of count as stored. Later ones are optional.
    """
    return ideal.is_taken_in_order(stretch, [each for page in pages for each in page.records])


@everywhere
def paging_a_history_ends(pages: Sequence[HistoryPage]) -> bool:
    """[RDG-28] Paging through a history ends with a page whose cursor is DONE. (S34, P8)"""
    return bool(pages) and pages[-1].cursor == DONE


@after("a resumed consumer")
@where("a position was confirmed", lambda promised, _: promised is not None)
def a_group_resumes_where_it_committed(
    promised: ConsumeCursor | None, resumed: ConsumeCursor
) -> bool:
    """[RNG-26] A group resumes at the position of its acknowledged commit. (S31)

    `promised` is None if no commit was acknowledged, or if the range has been retired since.
    """
    return promised is None or resumed == promised


def skips_before(passage: Passage, source: int, offset: Offset) -> Iterator[Skip]:
    """Yield the page's skips in one source that begin at or before an offset."""
    return (
        skip
        for skip in passage.page.skips
        if skip.source_range_id == passage.sources[source] and skip.from_offset <= offset
    )


def lost_in(passage: Passage) -> Iterator[Passed]:
    """Yield the records of the range's keys that a page left out and that are no longer stored."""
    missing = ideal.missing(passage.passed, passage.page.records)
    return (each for each in missing if not each.is_stored)


def is_told(passage: Passage, lost: Passed) -> bool:
    """Whether a page lists a skip that covers a record."""
    return any(covers(passage, skip, lost) for skip in passage.page.skips)


def covers(passage: Passage, skip: Skip, each: Passed) -> bool:
    """Whether a record lies in a skip; one of unknown length reaches to the end of its source."""
    if passage.sources[each.source] != skip.source_range_id or each.offset < skip.from_offset:
        return False
    return skip.offsets is None or each.offset < skip.from_offset + skip.offsets


def cursor_of(cursor: ConsumeCursor) -> Cursor:
    """Convert `start` to the first cursor, and return any other cursor unchanged."""
    return cursor if isinstance(cursor, Cursor) else Cursor(0, Offset(0))
