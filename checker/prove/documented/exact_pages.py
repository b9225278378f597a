"""Proof obligations for reading: every page of records is exact, for all offsets and sizes.

A page is read from any cursor with any budget (the most records to return). An invariant about each
record of a page is checked at one arbitrary position of the stream. It sees the page as if no other
position existed. If the proof is limited to one segment, ranges have no ancestors. The obligations
are:

`read`: one read of a range of up to two segments.

`read_consume`: a page of a range that has no ancestors and up to two segments.

`read_consume comes short`: the same with one segment, where a read returns less than it could.

`read_consume passes a loss`: a page whose ancestor has an expired segment and then a sealed one,
empty or not.

`stream_history`: a page of a range with one open segment, whose ancestor has one or none.

`read_consume unrecovered`: a page of a range that waits for a recovery.

`read_history`: the whole history of a range like that of `stream_history`, with up to 1500 records
in each segment.

`read_consume goes on`: one iteration of the loop that fills a page, from any partial page.

The last one proves pages of any length, by induction. Each iteration (a "turn" in the code) reads
one segment or leaves an ancestor, until the page is full or the range is read to its end. If the
page invariants hold before the first iteration, and each iteration preserves them, they hold for
every page. An iteration looks only at the range that the cursor is in, so two ranges are enough:
any ancestor, and the consumer's range. The iteration is the reference's own code: `read_consume`
resumes from the partial page, and is stopped before its next iteration.

`draw.integer(name, n)` is an unknown of at least n, and `draw.pick` tries each option on a path of
its own. `claim(invariant, *arguments)` is a goal, and `ProofStep(label, before, after, claims)`
adds the texts for a counterexample. A page's *sources* are the range's ancestors and then the range
itself. A cursor is an index into them, and an offset.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, fields, replace
from enum import Enum
from typing import TYPE_CHECKING, cast

from malachi_model.checker.model.malachi.calls.rules import Rules
from malachi_model.checker.model.malachi.mechanisms.variables import RANGE, TOPIC
from malachi_model.checker.prove.documented.proving import (
    Claim,
    Obligation,
    ProofStep,
    claim,
    invariants_in,
)
from malachi_model.checker.prove.documented.readers import (
    CHILD,
    FAILING,
    SHORT,
    UNTROUBLED,
    AnyRange,
    AnyReader,
    PageRead,
    StreamPosition,
    Trouble,
    any_cursor,
    any_position,
    any_range,
    any_range_with_loss,
    any_reader,
    cursor_pair,
    describe_answer,
    lazy_answer_text,
    reader_of,
    records_at,
    seen_by,
)
from malachi_model.checker.prove.engine.paths import Draw
from malachi_model.checker.prove.engine.stand_ins import AnyRun
from malachi_model.checker.versions.patching import Patch, replaced
from malachi_model.reference import reading as machine
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.laws import reading
from malachi_model.spec.laws.reading import cursor_of
from malachi_model.spec.replies import Eof, Records, Refusal
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Count,
    Cursor,
    HistoryCursor,
    HistoryPage,
    Offset,
    Origin,
    Page,
    Record,
    Skip,
)
from malachi_model.spec.vocabulary import Source as SourceOf

if TYPE_CHECKING:
    from malachi_model.spec.truth import Passed

MOST_OF_A_HISTORY = 1500
"""The maximum number of records per segment in the proof of `read_history`."""
PAGES = ("read", "read_consume", "stream_history")
"""The names of the reading functions that the proof obligations of this module cover."""
MOST_OF_A_PAGE = 2
"""The maximum number of segments in the proofs about reading a range without ancestors."""


def reading_obligations(rules: Rules, segments: int) -> Mapping[str, Obligation]:
    """Return the proof obligations for whole calls of the reading functions, by name."""
    most, is_child = min(segments, MOST_OF_A_PAGE), segments > 1
    return {
        "read": read_obligation(rules, most),
        "read_consume": consume_obligation(rules, most, FAILING),
        "read_consume comes short": consume_obligation(rules, 1, SHORT),
        **(
            {
                "read_consume passes a loss": consume_obligation(
                    rules, most, UNTROUBLED, is_child=True
                )
            }
            if is_child
            else {}
        ),
        "read_consume unrecovered": unknown_end_obligation(rules),
        "stream_history": stream_obligation(rules, is_child=is_child),
        "read_history": history_obligation(is_child=is_child),
    }


def read_obligation(rules: Rules, segments: int) -> Obligation:
    """Return the proof obligation for one call of `read`, with any offset and record limit."""

    def read_at_any_offset(draw: Draw) -> Iterable[ProofStep]:
        reader = any_reader(draw, segments, UNTROUBLED, is_child=False)
        offset, budget = Offset(draw.integer("at")), Count(draw.integer("budget"))
        reply = rules.read(reader.front, RANGE, offset, budget, reader.store.read)
        before = reader.lazy_texts(asked=lambda: f"{budget} records from {offset}")
        claims = [claim(reading.an_empty_budget_is_refused, budget, reply)]
        if isinstance(reply, Records | Eof):
            records = reply.records if isinstance(reply, Records) else ()
            none_skipped = _no_record_skipped_claim(draw, reader, offset, records)
            claims += [none_skipped, *primary_read_claims(reader)]
        yield ProofStep("a read", before, before | lazy_answer_text(reply), tuple(claims))

    return read_at_any_offset


def _no_record_skipped_claim(
    draw: Draw, reader: AnyReader, offset: Offset, records: tuple[Record, ...]
) -> Claim:
    """Return the claim that a read's `records` skip no stored record, at any one position."""
    behind = Offset((records[-1].offset or 0) + 1) if records else None
    place = any_position(draw, reader.sources)
    came = tuple(records_at(records, place))
    # The description of a position does not depend on the page, so a dummy page will do.
    each = reader.page_read(START, Count(1), Page((), START)).describe_position(place)
    return claim(reading.a_read_steps_over_no_stored_record, offset, behind, came, each)


def consume_obligation(
    rules: Rules, segments: int, troubles: Sequence[Trouble], *, is_child: bool = False
) -> Obligation:
    """Return the proof obligation for one call of `read_consume`, with any cursor and limit.

    `troubles` are the store faults to try. `is_child` adds an ancestor with an expired segment.
    """

    def consume_any_page(draw: Draw) -> Iterable[ProofStep]:
        reader = (
            reader_of(draw, (any_range_with_loss(draw), AnyRange(CHILD, ())), troubles, only=0)
            if is_child
            else any_reader(draw, segments, troubles, is_child=False)
        )
        cursor = any_cursor(draw, len(reader.sources), may_start=segments == 1)
        budget = Count(draw.integer("budget"))
        front = reader.front
        answer = rules.read_consume(front, reader.range_id, cursor, budget, reader.store.read)
        before = reader.lazy_texts(asked=lambda: f"{budget} records from {cursor_pair(cursor)}")
        budget_claim = claim(reading.an_empty_budget_is_refused, budget, answer)
        failure_claim = claim(reading.a_failed_read_fails_the_page, reader.store.is_failed, answer)
        claims = [budget_claim, failure_claim, *primary_read_claims(reader)]
        if isinstance(answer, Page):
            claims += _page_claims(draw, reader, reader.page_read(cursor, budget, answer))
        yield ProofStep("a page", before, before | lazy_answer_text(answer), tuple(claims))

    return consume_any_page


def unknown_end_obligation(rules: Rules) -> Obligation:
    """Return the proof obligation for reading a range whose end the frontend does not know."""

    def consume_while_unrecovered(draw: Draw) -> Iterable[ProofStep]:
        reader = any_reader(draw, 1, UNTROUBLED, is_child=False)
        front = replace(reader.front, unrecovered=frozenset({reader.range_id}))
        cursor, budget = any_cursor(draw, 1), Count(draw.integer("budget"))
        answer = rules.read_consume(front, reader.range_id, cursor, budget, reader.store.read)
        before = reader.lazy_texts(
            asked=lambda: f"{budget} records from {cursor_pair(cursor)}",
            recovery=lambda: "is waited for",
        )
        invariant = reading.a_range_whose_end_is_unknown_serves_no_page
        seen = seen_by(front, reader.range_id)
        of_budget = claim(reading.an_empty_budget_is_refused, budget, answer)
        claims = (of_budget, claim(invariant, seen, answer))
        yield ProofStep("a page", before, before | lazy_answer_text(answer), claims)

    return consume_while_unrecovered


def _page_claims(draw: Draw, reader: AnyReader, asked: PageRead) -> Iterator[Claim]:
    yield from whole_page_claims(asked)
    yield claim(reading.a_page_stands_in_order, asked.record_groups())
    # This holds only if the frontend's counter is not ahead of the stored records.
    if reader.is_level:
        seen = seen_by(reader.front, reader.range_id)
        yield claim(reading.a_page_with_room_has_read_to_the_known_end, asked.passage(), seen)
    yield from position_claims(asked, any_position(draw, reader.sources))


def whole_page_claims(asked: PageRead) -> Iterator[Claim]:
    """Yield the claims to prove about a page as a whole, not about its single records."""
    whole = asked.passage()
    yield claim(reading.a_skip_is_behind_the_cursor, whole)
    yield claim(reading.a_skip_of_unknown_length_ends_its_source, whole)
    yield claim(reading.a_page_keeps_within_its_budget, whole)
    yield claim(reading.a_page_never_goes_back, whole)
    yield claim(reading.a_consumer_never_leaves_the_range_itself, whole)


def position_claims(asked: PageRead, place: StreamPosition) -> Iterator[Claim]:
    """Yield the invariants to prove about what a page of records holds at one offset, `place`."""
    passage = asked.passage_at(place)
    for invariant in (
        reading.a_page_delivers_what_is_stored_between_its_cursors,
        reading.a_page_lists_what_it_passed_and_is_no_longer_stored,
        reading.a_skip_covers_nothing_that_is_stored,
    ):
        yield claim(invariant, passage)
    counts = reading.a_skip_counts_each_offset_that_is_gone_once
    yield claim(counts, passage, place.source, place.offset, asked.is_gone(place))


def primary_read_claims(reader: AnyReader) -> Iterator[Claim]:
    """Yield the claim that a reading frontend sent its reads only to the primaries of segments."""
    listing = tuple(sorted(metadata_of(reader.front.view, TOPIC).segments.items()))
    yield claim(reading.a_page_asks_primaries_alone, tuple(reader.store.asked), listing)


def stream_obligation(rules: Rules, *, is_child: bool) -> Obligation:
    """Return the proof obligation for `stream_history`, with any cursor and record limit."""

    def stream_any_history_page(draw: Draw) -> Iterable[ProofStep]:
        reader = any_reader(draw, 1, UNTROUBLED, is_child=is_child)
        cursor: HistoryCursor = DONE
        if not draw.pick("is done", (False, True)):
            cursor = any_cursor(draw, len(reader.sources))
        budget = Count(draw.integer("budget"))
        answer = rules.stream_history(
            reader.front, reader.range_id, cursor, budget, reader.store.read
        )
        before = reader.lazy_texts(asked=lambda: f"{budget} records from {cursor}")
        claims: list[Claim] = []
        if isinstance(answer, HistoryPage):
            advances = claim(reading.a_page_of_a_history_is_further_on, cursor, answer)
            of_history = _history_claim(draw, reader, cursor, answer)
            claims = [advances, of_history, *primary_read_claims(reader)]
        yield ProofStep(
            "a page of a history", before, before | lazy_answer_text(answer), tuple(claims)
        )

    return stream_any_history_page


def history_obligation(*, is_child: bool) -> Obligation:
    """Return the proof obligation for `read_history`, which reads a range and its ancestors."""

    def read_any_history(draw: Draw) -> Iterable[ProofStep]:
        """Yield the proof step that reads the whole history of a short symbolic range."""
        reader = any_reader(draw, 1, UNTROUBLED, is_child=is_child)
        for source in reader.sources:
            draw.assume(lambda source=source: source.end <= MOST_OF_A_HISTORY)  # type: ignore[misc] # mypy cannot infer a lambda with a default
        answer = machine.read_history(reader.front, reader.range_id, reader.store.read)
        before = reader.lazy_texts()
        claims: list[Claim] = []
        if isinstance(answer, Records):
            page = HistoryPage(answer.records, DONE)
            claims = [_history_claim(draw, reader, START, page), *primary_read_claims(reader)]
        yield ProofStep("a history", before, before | lazy_answer_text(answer), tuple(claims))

    return read_any_history


def _history_claim(
    draw: Draw, reader: AnyReader, cursor: HistoryCursor, page: HistoryPage
) -> Claim:
    """Return the claim that a history page matches the listed records at an arbitrary position."""
    place = any_position(draw, reader.sources)
    came = HistoryPage(tuple(records_at(page.records, place)), page.cursor)
    begun, ended = cursor_pair(cursor, reader.sources), cursor_pair(page.cursor, reader.sources)
    # The record at that position is expected only if it lies between the two cursors.
    stretch: tuple[Passed, ...] = ()
    if place.is_a_record and begun <= (place.source, place.offset) < ended:
        each = reader.page_read(START, Count(1), Page((), START)).describe_position(place)
        stretch = (replace(each, is_stored=each.is_stored and each.is_known),)
    return claim(reading.a_history_holds_what_is_listed, (came,), stretch)


NOT_OF_ONE_CALL = frozenset(
    {
        "a_consumer_stands_within_the_log",
        "a_group_resumes_where_it_committed",
        "a_page_leaves_the_frontend_as_it_was",
        "a_page_lists_every_loss_that_it_passed",
        "a_read_answers_the_next_listed_record",
        "paging_a_history_ends",
    }
)
"""The invariants about reading that are not proved: they need whole runs, or real records."""
INVARIANTS = tuple(
    invariant for invariant in invariants_in(reading) if invariant.__name__ not in NOT_OF_ONE_CALL
)
"""The invariants about reading that this module's obligations prove."""
INVARIANT_NAMES = frozenset(invariant.__name__ for invariant in INVARIANTS)


MOST = 1
"""The most segments per range in the proof of one iteration of `read_consume`.

With two, there are ten times as many execution paths.
"""
BEFORE = b"before"
"""A dummy value for the records that a partly filled page already holds.

Only the one record that the proof examines has its real value.
"""
ENDS_OF_A_TURN = ("_add_records", "_next_source")
"""The functions that `read_consume` calls at the end of each loop iteration but the last.

The proof patches them to stop the loop after one iteration.
"""


class PageAspect(Enum):
    """What the proof checks of a page of records: all of it, its last skip, or one offset.

    A skip is a gap in the offsets that the page reports.
    """

    WHOLE = "as a whole"
    SKIPS = "at the last skip so far"
    PLACE = "at one place of the source where it stands"


TROUBLES: Mapping[PageAspect, tuple[Trouble, ...]] = {
    PageAspect.WHOLE: (("limits", 1), ("fails", 1)),
    PageAspect.SKIPS: (None,),
    PageAspect.PLACE: (("limits", 1),),
}
"""The store faults to inject into one iteration of `read_consume`, for each kind of check.

A read that fails is tried only for the check of the whole page, since a failed page has no records.
"""


class IterationDoneError(Exception):
    """Raised to stop `read_consume` after one loop iteration, with its page still incomplete."""

    def __init__(self, page: Page) -> None:
        super().__init__(f"the page stands at {page.cursor}")
        self.page = page


@dataclass(frozen=True, slots=True)
class Partial:
    """A partly filled page of records, with the cursor and the record limit of its request."""

    cursor: Cursor
    budget: Count
    page: Page
    has_begun: bool

    def in_words(self) -> str:
        """Describe the partial page for display."""
        return describe_answer(self.page) if self.has_begun else "nothing"


def iteration_obligation(segments: int, *, is_child: bool) -> Obligation:
    """Return the obligation that one iteration of `read_consume`'s loop keeps the page correct.

    The iteration reads in the consumer's range, or in an ancestor of that range.
    """

    def run_any_iteration(draw: Draw) -> Iterable[ProofStep]:
        stands_in = draw.pick("the page stands in", (1, 0) if is_child else (0,))
        look = draw.pick("it is looked at", tuple(PageAspect))
        sources = _any_sources(draw, segments, stands_in, is_child=is_child)
        reader = reader_of(draw, sources, TROUBLES[look], stands_in)
        place = any_position(draw, sources, within=stands_in) if look is PageAspect.PLACE else None
        sofar = _any_partial_page(draw, reader, stands_in, place, look)
        answer, is_over = _run_iteration(reader, sofar)
        before = reader.lazy_texts(
            asked=lambda: f"{sofar.budget} records from {cursor_pair(sofar.cursor)}",
            page=sofar.in_words,
        )
        claims = tuple(_iteration_claims(reader, sofar, place, answer, is_over=is_over))
        yield ProofStep("a turn of a page", before, before | lazy_answer_text(answer), claims)

    return run_any_iteration


def _run_iteration(reader: AnyReader, sofar: Partial) -> tuple[Page | Refusal, bool]:
    """Run one iteration of `read_consume`'s loop; return its result and whether the call ended."""
    try:
        with patched_for_one_iteration(sofar.page if sofar.has_begun else None):
            answer = machine.read_consume(
                reader.front, reader.range_id, sofar.cursor, sofar.budget, reader.store.read
            )
    except IterationDoneError as turned:
        return turned.page, False
    return answer, True


def patched_for_one_iteration(page: Page | None) -> AbstractContextManager[None]:
    """Within the block, make `read_consume` resume from `page` and run one loop iteration."""
    own = dict(vars(machine))

    # The `walk` of the reference has a private class, with the same fields as a page.
    def consume_from_partial_page(
        front: object, sources: object, block: object, walk: Page, *others: object
    ) -> object:
        if page is not None:
            held = {each.name: getattr(page, each.name) for each in fields(page)}
            walk = replace(walk, **held)
        return own["_consume"](front, sources, block, walk, *others)

    stops = (Patch(machine, name, _stop_after(own[name])) for name in ENDS_OF_A_TURN)
    return replaced([Patch(machine, "_consume", consume_from_partial_page), *stops])


def _stop_after(function: Callable[..., object]) -> Callable[..., None]:
    """Wrap a function so that it raises IterationDoneError with the page that it has built."""

    def call_and_stop(*given: object) -> None:
        walk = cast("Page", function(*given))
        raise IterationDoneError(Page(walk.records, walk.cursor, walk.skips))

    return call_and_stop


def _iteration_claims(
    reader: AnyReader,
    sofar: Partial,
    place: StreamPosition | None,
    answer: Page | Refusal,
    *,
    is_over: bool,
) -> Iterator[Claim]:
    """Yield the claims to prove about a page after one iteration of `read_consume`'s loop.

    They concern the single position `place`, or the page as a whole if `place` is None.
    """
    if place is None:
        yield claim(reading.an_empty_budget_is_refused, sofar.budget, answer)
        yield claim(reading.a_failed_read_fails_the_page, reader.store.is_failed, answer)
        yield from primary_read_claims(reader)
    if not isinstance(answer, Page):
        return
    asked = reader.page_read(sofar.cursor, sofar.budget, answer)
    if place is not None:
        yield claim(reading.a_page_stands_in_order, asked.record_groups())
        yield from position_claims(asked, place)
        return
    stood, added = cursor_of(sofar.page.cursor), answer.skips[len(sofar.page.skips) :]
    yield from whole_page_claims(asked)
    yield claim(reading.a_skip_covers_nothing_that_is_stored, asked.passage())
    yield claim(
        reading.a_turn_adds_only_of_its_source, asked.passage(), stood, asked.record_groups(), added
    )
    yield claim(reading.a_turn_stays_in_its_source_or_begins_the_next, stood, answer)
    if is_over and reader.is_level:
        seen = seen_by(reader.front, reader.range_id)
        yield claim(reading.a_page_with_room_has_read_to_the_known_end, asked.passage(), seen)


def _any_sources(
    draw: Draw, segments: int, stands_in: int, *, is_child: bool
) -> tuple[AnyRange, ...]:
    """Return the symbolic ranges that a page reads. Only that at index `stands_in` has segments."""
    if not is_child:
        return (any_range(draw, RANGE, segments, is_ancestor=False),)
    if stands_in:
        return AnyRange(RANGE, ()), any_range(draw, CHILD, segments, is_ancestor=False)
    return any_range(draw, RANGE, segments, is_ancestor=True), AnyRange(CHILD, ())


def _any_partial_page(
    draw: Draw, reader: AnyReader, stands_in: int, place: StreamPosition | None, look: PageAspect
) -> Partial:
    """Return an arbitrary, partly filled page of records that satisfies the invariants.

    It may also be the empty page before the first loop iteration.
    """
    start = Offset(draw.integer("at", 0))
    if not draw.pick("the page has begun", (False, True)):
        cursor = Cursor(stands_in, start)
        return Partial(cursor, Count(draw.integer("budget")), Page((), cursor), has_begun=False)
    # `cursor` is the request's, and `stands` is how far the page has come since.
    cursor = Cursor(draw.pick("the cursor is in", range(stands_in + 1)), start)
    further = draw.integer("further", 0)
    stands = Cursor(stands_in, Offset(start + further if cursor.source == stands_in else further))
    others = AnyRun(None, BEFORE, count=Count(draw.integer("held", 0)))
    records: tuple[Record, ...] = ()
    skips: tuple[Skip, ...] = ()
    if look is PageAspect.SKIPS:
        skips = (_any_skip(draw, reader, stands),)
    elif place is not None:
        passed = reader.page_read(cursor, Count(0), Page((), stands))
        records, skips = _any_content_at(draw, passed, place, stands)
    budget = Count(others.count + len(records) + draw.integer("room", 0))
    return Partial(cursor, budget, Page((others, *records), stands, skips), has_begun=True)


def _any_skip(draw: Draw, reader: AnyReader, stands: Cursor) -> Skip:
    """Return an arbitrary skip (a reported gap) that lies before the cursor `stands`."""
    # The skip is in the cursor's own source, or in the ancestor (source 0) with a known or an
    # unknown length.
    kinds = ("here", "before", "endless") if stands.source else ("here",)
    kind = draw.pick("its last skip is", kinds)
    if kind == "endless":
        return _make_skip(reader.sources, 0, Offset(draw.integer("skip.from", 0)), None)
    count = Count(draw.integer("skip.offsets", 1))
    if kind == "before":
        return _make_skip(reader.sources, 0, Offset(draw.integer("skip.from", 0)), count)
    begins = Offset(stands.offset - count - draw.integer("skip.gap", 0))
    return _make_skip(reader.sources, stands.source, begins, count)


def _any_content_at(
    draw: Draw, passed: PageRead, place: StreamPosition, stands: Cursor
) -> tuple[tuple[Record, ...], tuple[Skip, ...]]:
    """Choose the records and skips that a correct, partly filled page may hold for one position."""
    if not passed.covers(place):
        return (), ()
    # A stored record with one of the reader's keys must be in the page. An expired one may be.
    held = place.held
    is_stored = held is not None and held.is_listed
    records: tuple[Record, ...] = ()
    if held is not None and place.is_in_slice and (is_stored or draw.pick("it came", (0, 1))):
        records = (held.record(place.offset, is_in_slice=True),)
    if is_stored:
        return records, ()
    # A position that is gone lies within a skip. In a finished ancestor, its length may be unknown.
    is_endless = place.source < stands.source and draw.pick("its skip is endless", (False, True))
    if not is_endless and not passed.is_gone(place):
        return records, ()
    begins = Offset(place.offset - draw.integer("skip.before", 0))
    if is_endless:
        return records, (_make_skip(passed.sources, place.source, begins, None),)
    count = Count(place.offset + 1 - begins + draw.integer("skip.behind", 0))
    if place.source == stands.source:
        draw.assume(lambda: begins + count <= stands.offset)
    return records, (_make_skip(passed.sources, place.source, begins, count),)


def _make_skip(
    sources: tuple[AnyRange, ...], source: int, begins: Offset, count: Count | None
) -> Skip:
    """Return a skip of `count` offsets (None if unknown) from `begins`, in `sources[source]`."""
    names = [each.range_id for each in sources]
    kind = SourceOf.SELF if names[source] == names[-1] else SourceOf.ANCESTOR
    return Skip(names[-1], names[source], begins, count, Origin.CURSOR, kind)
