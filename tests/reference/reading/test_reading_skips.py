"""Reading: what a consumer is told of an ancestor that lost records.

The consumer of `LEFT` reads its parent `ROOT` as source 0, and keeps the key `LOW` but not `HIGH`.
Its cursor is `at(source, offset)`, and 9 is the size of a page. `root=n` is the frontend's
*counter*, the end that it knows, and an *edge* is a sealed end. A `Skip` begins with the consumer's
range, the source's range, the first lost offset and the count.
"""

from dataclasses import replace

from malachi_model.reference.frontend import Frontend
from malachi_model.spec.commands import Command, DeleteSegment, MergeRanges
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import START, Count, Offset, Origin, Page, Skip, Source, State
from tests.support.oracles.readers import CHILD, HIGH, L0, L1, LOW, at, closed, consume, reader
from tests.support.oracles.values import (
    LEFT,
    RIGHT,
    ROOT,
    S0,
    S1,
    SPLIT,
    Shelf,
    opened,
    record,
    sealed,
    segment_of,
    stretch,
    unasked,
    values_of,
)


def ancestor(*commands: Command, **counters: int) -> Frontend:
    """A reader of the left half of a range that had two segments of two records."""
    written = (opened(S0), sealed(S0, 2), opened(S1, 2), sealed(S1, 2))
    return reader(*written, SPLIT, *commands, **counters)


def test_the_skip_for_an_ancestors_expired_prefix_ends_at_the_first_record_read() -> None:
    """[RDG-20, RDG-21, RDG-25, S17] The offsets 0 and 1 have expired.

    Record x at offset 2 ends the skip, although its key is filtered out.
    """
    front = ancestor(DeleteSegment(S0), root=4)
    shelf = Shelf({S1: (record("x", HIGH, 2), record("y", LOW, 3))})

    page = consume(front, START, 9, shelf, LEFT)

    skip = Skip(LEFT, ROOT, Offset(0), Count(2), Origin.START, Source.ANCESTOR)
    assert (values_of(page.records), page.skips, page.cursor) == (["y"], (skip,), at(1, 0))


def test_what_an_ancestor_lost_at_its_end_is_counted_from_its_highest_edge() -> None:
    """[RDG-22, RDG-25, S17, P5] The remaining segment ends at 2, and the counter is 4."""
    front = ancestor(DeleteSegment(S1), root=4)
    shelf = Shelf({S0: stretch(0, 2, HIGH)})

    page = consume(front, at(0, 1), 9, shelf, LEFT)

    skip = Skip(LEFT, ROOT, Offset(2), Count(2), Origin.CURSOR, Source.ANCESTOR)
    assert page == Page((), at(1, 0), (skip,))


def test_what_an_ancestor_lost_is_counted_from_the_highest_of_several_edges() -> None:
    """[RDG-22, S17] The segments end at 2 and 4, and the counter is 6, so 4 and 5 are lost."""
    front = ancestor(root=6)
    shelf = Shelf({S0: stretch(0, 2, HIGH), S1: stretch(2, 2, HIGH)})

    page = consume(front, START, 9, shelf, LEFT)

    skip = Skip(LEFT, ROOT, Offset(4), Count(2), Origin.START, Source.ANCESTOR)
    assert page == Page((), at(1, 0), (skip,))


def test_an_ancestor_that_expired_whole_is_counted_from_the_cursor() -> None:
    """[RDG-22, RDG-32, S17, P5] The cursor is at 1 and the counter is 4, so 3 offsets are lost."""
    front = ancestor(DeleteSegment(S0), DeleteSegment(S1), root=4)

    page = consume(front, at(0, 1), 9, unasked, LEFT)

    skip = Skip(LEFT, ROOT, Offset(1), Count(3), Origin.CURSOR, Source.ANCESTOR)
    assert page == Page((), at(1, 0), (skip,))


def test_an_ancestor_with_an_open_head_is_counted_from_where_that_begins() -> None:
    """[RDG-22, RDG-40, S17] The parent's metadata is edited to list one active segment, from 2.

    Its store is empty and the counter is 5, so the offsets 2 to 4 are lost.
    """
    listed = {S1: replace(closed(2, 0), state=State.ACTIVE, length=None)}
    front = reader(SPLIT, root=5)
    known = front.view.vnodes
    ((name, metadata),) = known.items()
    vnodes = known.set(name, replace(metadata, segments=Map(listed)))
    front = replace(front, view=replace(front.view, vnodes=vnodes))

    page = consume(front, START, 9, Shelf({}), LEFT)

    skip = Skip(LEFT, ROOT, Offset(2), Count(3), Origin.START, Source.ANCESTOR)
    assert page == Page((), at(1, 0), (skip,))


def test_an_ancestor_whose_end_was_never_learned_is_an_unknown_loss_above_0() -> None:
    """[RDG-23, RDG-24, RFR-35, S17] Both segments have expired, and the parent's end is unknown.

    `front` has no counter, and `waiting` only a placeholder. A cursor at 1 shows that records
    existed, so it gets a skip with the count None. A cursor at the start gets no skip.
    """
    front = ancestor(DeleteSegment(S0), DeleteSegment(S1))
    waiting = replace(
        ancestor(DeleteSegment(S0), DeleteSegment(S1), root=0), unrecovered=frozenset({ROOT})
    )
    unknown = Skip(LEFT, ROOT, Offset(1), None, Origin.CURSOR, Source.ANCESTOR)

    assert consume(front, at(0, 1), 9, unasked, LEFT) == Page((), at(1, 0), (unknown,))
    assert consume(waiting, at(0, 1), 9, unasked, LEFT) == Page((), at(1, 0), (unknown,))
    assert consume(front, START, 9, unasked, LEFT) == Page((), at(1, 0))


def test_an_ancestor_that_lists_something_or_whose_end_is_known_is_no_unknown_loss() -> None:
    """[RDG-23, RDG-24, S17] The cursor is at the parent's end, 4.

    The frontend can tell that from its counter, from the listed segments, or from both, so it
    reports no skip.
    """
    known = ancestor(DeleteSegment(S0), DeleteSegment(S1), root=4)

    assert consume(known, at(0, 4), 9, unasked, LEFT) == Page((), at(1, 0))
    assert consume(ancestor(), at(0, 4), 9, unasked, LEFT) == Page((), at(1, 0))
    assert consume(ancestor(root=4), at(0, 4), 9, unasked, LEFT) == Page((), at(1, 0))


def test_the_skips_of_a_page_come_oldest_first() -> None:
    """[RDG-20, RDG-25, S17] One page crosses three gaps.

    They are the parent's deleted first segment, the offsets from the parent's edge 4 to its counter
    9, and the deleted first segment of `LEFT`.
    """
    front = ancestor(
        DeleteSegment(S0), opened(L0, 0), sealed(L0, 2), opened(L1, 2), DeleteSegment(L0),
        root=9, left=3,
    )  # fmt: skip
    shelf = Shelf({S1: stretch(2, 2, LOW), L1: stretch(2, 1)})

    page = consume(front, START, 9, shelf, LEFT)

    assert [(skip.source_range_id, skip.from_offset, skip.offsets) for skip in page.skips] == [
        (ROOT, 0, 2),
        (ROOT, 4, 5),
        (LEFT, 0, 2),
    ]
    assert [skip.source for skip in page.skips] == [Source.ANCESTOR, Source.ANCESTOR, Source.SELF]
    assert {skip.origin for skip in page.skips} == {Origin.START}
    assert values_of(page.records) == ["2", "3", "2"]


def test_an_ancestor_shared_by_two_parents_is_read_once() -> None:
    """[RDG-12, RDG-39, RNG-12, S15, S16, D61] `ROOT` is split, and its halves merge into `CHILD`.

    The sources are `ROOT`, `LEFT`, `RIGHT` and `CHILD`, so the cursor ends in source 3.
    """
    front = reader(
        opened(S0), sealed(S0, 1), SPLIT, opened(L0), sealed(L0, 1), MergeRanges(LEFT, RIGHT),
        opened(segment_of(0, CHILD)), root=1, left=1, child=1,
    )  # fmt: skip
    shelf = Shelf(
        {
            S0: (record("a", HIGH, 0),),
            L0: (record("b", LOW, 0),),
            segment_of(0, CHILD): (record("c", HIGH, 0),),
        }
    )

    page = consume(front, START, 9, shelf, CHILD)

    assert values_of(page.records) == ["a", "b", "c"]
    assert page.cursor == at(3, 1)
