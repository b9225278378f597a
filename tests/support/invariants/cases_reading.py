"""Examples for the invariants of reading and of recovery after a restart.

`tell` takes an invariant, tuples of arguments that satisfy it (`holds`), and tuples that violate it
(`broken`). Together they show that each condition of the invariant is needed.

The range `HERE` has the segments `FIRST` and `SECOND`, on the brokers `A` and `B`. A *listing* is a
range's segments, as pairs of an id and metadata: `OPEN` is active from offset 0, `CLOSED` is sealed
with three records, and `NEXT` is active from offset 3.

`SEEN` is an idle frontend's state for that range. Its `counter`, the next offset, is 3. It may
cache an active segment as its `head` (`HEAD` for the first, `LATER` for the second). It *owes a
roll* while it still has to fence a segment (stop its writes) and seal it.

A consumer reads a range's ancestors first, and then the range: these are its *sources*. A cursor is
the index of a source and an offset. A *skip* tells the consumer that some offsets are gone.
"""

from collections.abc import Iterator
from dataclasses import replace

from malachi_model.spec.laws import reading, recovering
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Eof, MetadataUnavailable, NoBrokers, Records
from malachi_model.spec.truth import Copy, Passage, Passed, Stored, Viewed
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Count,
    Cursor,
    HistoryPage,
    Offset,
    Origin,
    Page,
    RangeId,
    Skip,
    Source,
    VnodeId,
)
from tests.support.invariants.invariant_cases import (
    CHILD,
    CLOSED,
    FIRST,
    HERE,
    OPEN,
    SEEN,
    A,
    B,
    Case,
    record,
    tell,
)

ONE_ACTIVE, SEALED = ((FIRST, OPEN),), ((FIRST, CLOSED),)
PAGE = Page((), Cursor(1, Offset(3)), ())
SKIP = Skip(CHILD, HERE, Offset(1), Count(2), Origin.START, Source.ANCESTOR)
VNODE = VnodeId("v")
UNKNOWN = replace(SEEN, is_recovered=False)


def passage(page: Page, *passed: Passed, sources: tuple[RangeId, ...] = (HERE, CHILD)) -> Passage:
    """Return a page that was read from the start, with the records that its cursor has passed."""
    return Passage(sources, START, Count(1), page, passed)


def passed(offset: int, *, is_stored: bool = True, is_known: bool = True) -> Passed:
    """Return a record of the ancestor that a cursor has passed, whether delivered or not."""
    return Passed(0, record(offset), is_stored=is_stored, is_in_slice=True, is_known=is_known)


def of_pages() -> Iterator[Case]:
    """Cases for whom a frontend asks for a page, how far it reads, and when it refuses."""
    yield from tell(
        # Arguments: reads, listing
        reading.a_page_asks_primaries_alone,
        holds=[(((A, FIRST),), ONE_ACTIVE)],
        broken=[(((B, FIRST),), ONE_ACTIVE)],
    )
    yield from tell(
        # Arguments: is_failed, answer
        reading.a_failed_read_fails_the_page,
        holds=[(False, PAGE), (True, NoBrokers())],
        broken=[(True, PAGE)],
    )
    yield from tell(
        # Arguments: seen, answer
        reading.a_range_whose_end_is_unknown_serves_no_page,
        holds=[(SEEN, PAGE), (UNKNOWN, NoBrokers())],
        broken=[(UNKNOWN, PAGE)],
    )
    full = replace(PAGE, records=(record(0),), cursor=START)
    yield from tell(
        # Arguments: passage, seen
        reading.a_page_with_room_has_read_to_the_known_end,
        holds=[
            (passage(PAGE), replace(SEEN, listing=SEALED)),
            (passage(full), replace(SEEN, listing=SEALED)),
            (replace(passage(full), budget=Count(2)), replace(SEEN, listing=SEALED)),
        ],
        broken=[
            (passage(replace(PAGE, cursor=Cursor(0, Offset(3)))), replace(SEEN, listing=SEALED)),
            (passage(replace(PAGE, cursor=Cursor(1, Offset(2)))), replace(SEEN, listing=SEALED)),
        ],
    )
    yield from tell(
        reading.a_page_stands_in_order,
        holds=[([(0, 0, 3), (0, 3, 1), (1, 0, 2)],)],
        broken=[([(0, 0, 3), (0, 2, 1)],), ([(1, 0, 1), (0, 5, 1)],)],
    )
    yield from tell(
        # Arguments: budget, answer
        reading.an_empty_budget_is_refused,
        holds=[(Count(1), PAGE), (Count(0), NoBrokers())],
        broken=[(Count(0), PAGE)],
    )


def of_skips() -> Iterator[Case]:
    """Cases for which offsets a skip covers. `SKIP` covers 1 and 2 of the ancestor."""
    counted, open_ended = (
        replace(PAGE, skips=(SKIP,)),
        replace(PAGE, skips=(replace(SKIP, offsets=None),)),
    )
    # Arguments: passage, source, offset, is_gone
    invariant = reading.a_skip_counts_each_offset_that_is_gone_once
    yield from tell(
        invariant,
        holds=[
            (passage(counted), 0, Offset(2), True),
            (passage(counted), 0, Offset(0), False),
            (passage(counted), 1, Offset(2), False),
            (passage(open_ended), 0, Offset(2), True),
            (passage(open_ended), 0, Offset(0), False),
            (passage(open_ended), 1, Offset(2), False),
        ],
        broken=[
            (passage(counted), 0, Offset(2), False),
            (passage(counted), 0, Offset(0), True),
        ],
    )


def of_turns() -> Iterator[Case]:
    """Cases for one turn of the loop that fills a page, which reads from a single source."""
    counted, open_ended = (
        replace(PAGE, skips=(SKIP,)),
        replace(PAGE, skips=(replace(SKIP, offsets=None),)),
    )
    yield from tell(
        reading.a_skip_of_unknown_length_ends_its_source,
        holds=[(passage(open_ended),), (passage(replace(counted, cursor=Cursor(0, Offset(3)))),)],
        broken=[(passage(replace(open_ended, cursor=Cursor(0, Offset(3)))),)],
    )
    yield from tell(
        # Arguments: passage, stood, stretches, skips
        reading.a_turn_adds_only_of_its_source,
        holds=[(passage(PAGE), Cursor(0, Offset(0)), [(0, 0, 1)], [SKIP])],
        broken=[
            (passage(PAGE), Cursor(0, Offset(0)), [(1, 0, 1)], [SKIP]),
            (passage(PAGE), Cursor(1, Offset(0)), [(1, 0, 1)], [SKIP]),
        ],
    )
    yield from tell(
        # Arguments: stood, page
        reading.a_turn_stays_in_its_source_or_begins_the_next,
        holds=[
            (Cursor(1, Offset(0)), PAGE),
            (Cursor(0, Offset(2)), replace(PAGE, cursor=Cursor(1, Offset(0)))),
        ],
        broken=[(Cursor(0, Offset(2)), PAGE)],
    )


def of_reads() -> Iterator[Case]:
    """Cases for a single read, which must return the next stored record and miss none."""
    one, two = Count(1), [passed(1), passed(2)]
    above_counter = passed(3, is_known=False)
    # Arguments: offset, budget, reply, stretch
    invariant = reading.a_read_answers_the_next_listed_record
    yield from tell(
        invariant,
        holds=[
            (Offset(1), one, Records((record(1),)), two),
            (Offset(3), one, Eof(), [*two, above_counter]),
        ],
        broken=[
            (Offset(1), one, Records(()), two),
            (Offset(1), one, Records((record(1), record(2))), two),
            (Offset(1), one, Records((record(2),)), two),
            (Offset(1), one, Eof(), two),
            (Offset(1), one, NoBrokers(), two),
        ],
    )
    returned, stored = [record(3)], passed(3)
    yield from tell(
        # Arguments: offset, behind, came, each
        reading.a_read_steps_over_no_stored_record,
        holds=[
            (Offset(1), Offset(4), returned, stored),
            (Offset(1), Offset(3), [], stored),
            (Offset(4), Offset(5), [], stored),
            (Offset(1), Offset(5), [], passed(3, is_stored=False)),
            (Offset(-1), None, [], stored),
            (Offset(1), None, [], above_counter),
        ],
        broken=[
            (Offset(1), Offset(4), [], stored),
            (Offset(4), Offset(5), returned, stored),
            (Offset(4), Offset(3), returned, stored),
            (Offset(1), Offset(4), returned, passed(3, is_stored=False)),
            (Offset(-1), None, returned, stored),
            (Offset(1), None, [], stored),
        ],
    )


def of_histories() -> Iterator[Case]:
    """Cases for paging through a range's whole history, and for resuming at a commit."""
    middle, next_one = Cursor(0, Offset(4)), HistoryPage((), Cursor(1, Offset(0)))
    yield from tell(
        # Arguments: asked, page
        reading.a_page_of_a_history_is_further_on,
        holds=[(middle, next_one), (middle, HistoryPage((), DONE)), (DONE, HistoryPage((), DONE))],
        broken=[
            (middle, HistoryPage((), middle)),
            (DONE, next_one),
            (START, HistoryPage((), START)),
        ],
    )
    yield from tell(
        reading.paging_a_history_ends,
        holds=[((HistoryPage((), DONE),),)],
        broken=[((),), ((next_one,),)],
    )
    yield from tell(
        # Arguments: promised, resumed
        reading.a_group_resumes_where_it_committed,
        holds=[(None, middle), (middle, middle)],
        broken=[(middle, START)],
    )


def of_recovering() -> Iterator[Case]:
    """Cases for a restarted frontend, which must learn a range's end before it serves reads."""
    early, late = Viewed(Map(), frozenset(), ()), Viewed(Map(), frozenset({VNODE}), ())
    yield from tell(
        # Arguments: before, after
        recovering.a_read_that_began_earlier_is_given_up,
        holds=[((early, late), (late,))],
        broken=[((early, late), (early, late)), ((early, late), (early,))],
    )
    yield from tell(
        # Arguments: before, after
        recovering.a_seal_leaves_a_recovery_due,
        holds=[(SEEN, SEEN), (UNKNOWN, UNKNOWN)],
        broken=[(UNKNOWN, SEEN)],
    )
    short = replace(SEEN, counter=Offset(2), listing=SEALED)
    log = Copy(Offset(0), tuple(map(record, range(4))), None)
    yield from tell(
        # Arguments: seen, stored
        recovering.a_recovery_learns_where_the_range_ends,
        holds=[
            (replace(short, listing=()), None),
            (replace(short, is_recovered=False), None),
            (replace(short, counter=Offset(3)), None),
            (replace(short, listing=ONE_ACTIVE), None),
        ],
        broken=[(short, None), (replace(SEEN, listing=ONE_ACTIVE), Stored(log, log))],
    )
    yield from tell(
        # Arguments: seen, reply
        recovering.an_unrecovered_range_is_not_read,
        holds=[(SEEN, PAGE), (UNKNOWN, MetadataUnavailable())],
        broken=[(UNKNOWN, PAGE)],
    )
    without_end = replace(SEEN, counter=None, listing=ONE_ACTIVE)
    yield from tell(
        # Arguments: seen, reply
        recovering.a_range_whose_end_was_never_learned_is_not_read,
        holds=[
            (replace(without_end, counter=Offset(0)), PAGE),
            (replace(without_end, listing=()), PAGE),
            (without_end, MetadataUnavailable()),
        ],
        broken=[(without_end, PAGE)],
    )


CASES = (
    *of_pages(),
    *of_skips(),
    *of_turns(),
    *of_reads(),
    *of_histories(),
    *of_recovering(),
)
