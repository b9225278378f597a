"""Reading: the pages of a range's history.

A *history* has the range's *slice* (its keys) of each ancestor, and then its own records.
`at(source, offset)` is a cursor into these. `history(front, range, page_size, stores)` reads all
pages. `root=` and `left=` are the ends that the frontend knows, and `stretch(first, count, key)`
makes stored records. The key `HIGH` lies outside `LEFT`.
"""

from dataclasses import replace

from malachi_model.reference.reading import read_history, stream_history
from malachi_model.spec.replies import ReadReply, Records
from malachi_model.spec.vocabulary import DONE, START, Count, HistoryPage
from tests.support.oracles.readers import HIGH, L0, THREE, at, consume, history, reader, three
from tests.support.oracles.values import (
    LEFT,
    ROOT,
    S0,
    SPLIT,
    Shelf,
    opened,
    record,
    sealed,
    stretch,
    unasked,
    values_of,
)


def test_each_nonempty_read_of_a_history_becomes_one_page() -> None:
    """[RDG-9, RDG-11, RDG-26, S33, S34, P8] Three segments of two records give three pages.

    An empty last page says that the history is done.
    """
    pages = history(reader(*three(), root=6), ROOT, 9, THREE)

    assert pages == [
        HistoryPage(stretch(0, 2), at(0, 2)),
        HistoryPage(stretch(2, 2), at(0, 4)),
        HistoryPage(stretch(4, 2), at(0, 6)),
        HistoryPage((), DONE),
    ]


def test_a_history_page_outside_the_slice_is_empty_and_moves_on() -> None:
    """[RDG-13, RDG-26, RDG-27, S34, P8] The parent's three records are filtered out.

    They give two empty pages, whose cursors still advance. The range's own record is not filtered
    by key.
    """
    front = reader(opened(S0), sealed(S0, 3), SPLIT, opened(L0), root=3, left=1)
    shelf = Shelf({S0: stretch(0, 3, HIGH), L0: (record("own", HIGH, 0),)})

    pages = history(front, LEFT, 2, shelf)

    assert [(values_of(page.records), page.cursor) for page in pages] == [
        ([], at(0, 2)),
        ([], at(0, 3)),
        (["own"], at(1, 1)),
        ([], DONE),
    ]


def test_a_history_goes_to_the_next_source_where_a_read_finds_nothing() -> None:
    """[RDG-26, RDG-27, S34, P8, D59] Every store replies with zero records.

    The reader takes that as the end of the source, so the history finishes, and a consumer moves on
    from the parent to `LEFT`.
    """
    front = reader(opened(S0), sealed(S0, 3), SPLIT, opened(L0), root=3, left=1)

    def empty(*_asked: object) -> ReadReply:
        return Records(())

    assert history(front, LEFT, 9, empty) == [HistoryPage((), DONE)]
    assert consume(front, START, 9, empty, LEFT).cursor == at(1, 0)


def test_a_history_that_is_done_stays_done_before_any_other_check() -> None:
    """[RDG-28, S34, P8] Neither the unknown range nor the page size 0 is refused."""
    gone = stream_history(reader(), LEFT, DONE, Count(0), unasked)

    assert gone == HistoryPage((), DONE)


def test_a_whole_history_is_read_into_one_list() -> None:
    """[RDG-29, S34, P8] By pages of 1000 records."""
    # Item 3 of a request to the store is its limit of records.
    front = reader(opened(S0), root=2500)
    shelf = Shelf({S0: stretch(0, 2500)})

    whole = read_history(front, ROOT, shelf)

    assert whole == Records(stretch(0, 2500))
    assert [asked[3] for asked in shelf.asked] == [1000] * 3


def test_a_history_below_an_unrecovered_counter_is_not_refused() -> None:
    """[RDG-16, S18] A range is unrecovered while its end is unknown.

    That blocks consumers, but an operator may still read its history.
    """
    front = replace(reader(opened(S0), root=0), unrecovered=frozenset({ROOT}))

    assert read_history(front, ROOT, unasked) == Records(())
