"""The invariants of pages that only the proof checks, on plain values."""

from dataclasses import replace

from malachi_model.checker.rules.first_topic import RANGE
from malachi_model.spec.laws import reading
from malachi_model.spec.truth import Passage, Passed
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Count,
    Cursor,
    HistoryPage,
    Offset,
    Origin,
    Page,
    Record,
    Skip,
)
from malachi_model.spec.vocabulary import Source as SourceOf

CHILD = RANGE._replace(seq=1)


def page_with(*skips: tuple[int, int]) -> Passage:
    """A read whose page has these skips, each given as (first offset, count)."""
    found = tuple(
        Skip(RANGE, RANGE, Offset(first), Count(count), Origin.CURSOR, SourceOf.SELF)
        for first, count in skips
    )
    return Passage((RANGE,), START, Count(1), Page((), Cursor(0, Offset(9)), found), ())


def test_each_missing_offset_must_be_in_exactly_one_skip() -> None:
    # After the page come a source's index, one of its offsets, and whether that offset is gone.
    invariant = reading.a_skip_counts_each_offset_that_is_gone_once

    assert invariant(page_with((2, 3)), 0, Offset(4), True)
    assert not invariant(page_with((2, 3)), 0, Offset(5), True)
    assert not invariant(page_with((2, 3), (4, 1)), 0, Offset(4), True)
    assert not invariant(page_with((2, 3)), 0, Offset(4), False)


def test_a_page_in_order_goes_up_and_gives_nothing_twice() -> None:
    # Each triple is a run of records: (source, first offset, count).
    invariant = reading.a_page_stands_in_order

    assert invariant([(0, 0, 3), (0, 3, 1), (1, 0, 2)])
    assert not invariant([(0, 0, 3), (0, 2, 1)])
    assert not invariant([(1, 0, 2), (0, 5, 1)])


def test_a_history_page_whose_cursor_does_not_advance_is_caught() -> None:
    """A page must return a later cursor or `DONE`, and nothing may follow `DONE`."""
    invariant = reading.a_page_of_a_history_is_further_on
    at = Cursor(0, Offset(4))

    assert invariant(at, HistoryPage((), Cursor(1, Offset(0))))
    assert invariant(at, HistoryPage((), DONE))
    assert not invariant(at, HistoryPage((), at))
    assert not invariant(DONE, HistoryPage((), at))


def test_a_read_that_steps_over_a_record_is_caught() -> None:
    # The arguments: the offset asked for, the end of the reply (None for eof), what the reply has
    # at the stored record's offset, and that record.
    invariant = reading.a_read_steps_over_no_stored_record
    record = Record(None, b"v", offset=Offset(3))
    stored = Passed(0, record, is_stored=True, is_in_slice=True, is_known=True)

    assert invariant(Offset(1), Offset(4), [record], stored)
    assert invariant(Offset(-1), None, [], stored)
    assert not invariant(Offset(1), Offset(5), [], stored)
    assert not invariant(Offset(1), Offset(5), [record, record], stored)
    assert not invariant(Offset(1), None, [], stored)


def test_a_budget_below_one_is_refused() -> None:
    """The invariant fails if a request for 0 records gets a page instead of a refusal."""
    assert not reading.an_empty_budget_is_refused(Count(0), Page((), START))
    assert reading.an_empty_budget_is_refused(Count(1), Page((), START))


def child_page_with(cursor: Cursor, *skips: Skip) -> Passage:
    """A page of a range with one ancestor, asked for in the middle of the ancestor."""
    return Passage((RANGE, CHILD), Cursor(0, Offset(4)), Count(1), Page((), cursor, skips), ())


def test_a_page_that_goes_back_is_caught() -> None:
    """The request is at offset 4 of source 0, so only the last cursor lies before it."""
    invariant = reading.a_page_never_goes_back

    assert invariant(child_page_with(Cursor(0, Offset(4))))
    assert invariant(child_page_with(Cursor(1, Offset(0))))
    assert not invariant(child_page_with(Cursor(0, Offset(3))))


def test_an_unknown_skip_in_the_source_of_the_cursor_is_caught() -> None:
    # A skip of unknown length (None) covers the rest of source 0, so the cursor has to leave it.
    invariant = reading.a_skip_of_unknown_length_ends_its_source
    skip = Skip(CHILD, RANGE, Offset(4), None, Origin.CURSOR, SourceOf.ANCESTOR)

    assert invariant(child_page_with(Cursor(1, Offset(0)), skip))
    assert not invariant(child_page_with(Cursor(0, Offset(9)), skip))
    assert invariant(child_page_with(Cursor(0, Offset(9)), replace(skip, offsets=Count(5))))
