"""Reading: what a consumer is told where a store has less than the control plane lists.

`consume(front, cursor, max_records, stores, LEFT)` first reads the parent `ROOT`, whose end the
frontend takes to be `root`. The cursor `at(1, 0)` has passed that parent. `sealed` takes a length,
and a `Skip` has the first missing offset and the count.
"""

from malachi_model.reference.reading import read, read_consume, stream_history
from malachi_model.spec.commands import DeleteSegment
from malachi_model.spec.replies import InvalidArgument
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Count,
    HistoryPage,
    Offset,
    Origin,
    Page,
    Skip,
    Source,
)
from tests.support.oracles.readers import at, consume, reader
from tests.support.oracles.values import LEFT, ROOT, S0, S1, SPLIT, Shelf, opened, sealed, unasked

EMPTY = Shelf({})


def test_the_skip_for_an_ancestor_with_empty_stores_starts_at_its_highest_sealed_end() -> None:
    """[RDG-22, S17] The parent's segments end at 4, but the frontend knows the end 6.

    Only the offsets 4 and 5 are reported as skipped. The lower ones are still listed, although
    their stores return nothing.
    """
    two = (opened(S0), sealed(S0, 2), opened(S1, 2), sealed(S1, 2), SPLIT)

    page = consume(reader(*two, root=6), START, 9, EMPTY, LEFT)

    skip = Skip(LEFT, ROOT, Offset(4), Count(2), Origin.START, Source.ANCESTOR)
    assert page == Page((), at(1, 0), (skip,))


def test_an_ancestor_that_expired_whole_is_counted_from_its_first_record() -> None:
    """[RDG-22, RDG-40, S17] The parent's only segment is deleted, so all 4 offsets are skipped."""
    gone = (opened(S0), sealed(S0, 4), SPLIT, DeleteSegment(S0))

    page = consume(reader(*gone, root=4), START, 9, unasked, LEFT)

    skip = Skip(LEFT, ROOT, Offset(0), Count(4), Origin.START, Source.ANCESTOR)
    assert page == Page((), at(1, 0), (skip,))


def test_an_ancestor_that_never_held_a_record_lost_none() -> None:
    """[RDG-22, RDG-25, S17] The parent has only an empty segment, so the page has no skip."""
    page = consume(reader(opened(S0), sealed(S0, 0), SPLIT), START, 9, unasked, LEFT)

    assert page == Page((), at(1, 0))


def test_a_budget_that_holds_no_record_is_refused_by_its_name() -> None:
    """[RDG-10] The refusal names `max_records`, even for the unknown range `LEFT`.

    Only a history that is already `DONE` is answered without this check.
    """
    refusal = InvalidArgument("max_records", "is 0, and must be 1 or more")
    front = reader(opened(S0), root=0)

    assert read(front, ROOT, Offset(0), Count(0), unasked) == refusal
    assert read_consume(front, ROOT, START, Count(0), unasked) == refusal
    assert stream_history(front, ROOT, START, Count(0), unasked) == refusal
    assert read_consume(front, LEFT, START, Count(0), unasked) == refusal
    assert stream_history(front, LEFT, START, Count(0), unasked) == refusal
    assert stream_history(front, LEFT, DONE, Count(0), unasked) == HistoryPage((), DONE)
