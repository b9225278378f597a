"""The obligations of reading: each offset between a page's cursors is delivered or skipped, once.

An invariant about all records of a page is checked at one unknown offset, as if the page had no
other. `read_consume` fills its page in a loop, so `turn` proves one turn of that loop after any
earlier ones: it keeps the page so far, and adds an exact page. Exact pages that follow each other
make an exact page, which covers any number of reads and ancestors. That last step is on paper.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import AbstractContextManager
from functools import partial

from malachi_model.checker.prove.contracts.arbitrary import Drawn, integer, pick
from malachi_model.checker.prove.contracts.judging import (
    Case,
    Check,
    Scene,
    case,
    the_proof_covers_the_result,
)
from malachi_model.checker.prove.contracts.streams import (
    Shape,
    Stream,
    unread_record,
)
from malachi_model.checker.prove.engine.stand_ins import AnyRun, tuple_of_runs
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.versions.patching import Patch, replaced
from malachi_model.reference import reading
from malachi_model.spec.laws import reading as invariants
from malachi_model.spec.replies import Eof, Failed, Records
from malachi_model.spec.truth import Passage, Passed, Seen
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import DONE, START, Cursor, HistoryPage, Page

_EARLIER_SKIP = object()
"""Stands for the skips of earlier turns. A rule that looks at them leaves the proof undecided."""


class _TurnEndedError(Exception):
    """The loop of `read_consume` is about to begin its second turn."""


class _Turn:
    """Makes the loop of `read_consume` resume after any page, and stop after one turn."""

    def __init__(self) -> None:
        self._own = dict(vars(reading))
        self.held = AnyRun(None, b"", count=integer("held"))
        self.is_last = self.keeps_the_page = True

    def patches(self) -> AbstractContextManager[None]:
        """Within the block, `read_consume` returns only what this turn adds."""
        ends = ("_add_records", "_next_source")
        stops = [Patch(reading, name, partial(self._stop_after, self._own[name])) for name in ends]
        return replaced([Patch(reading, "_consume", self._resume), *stops])

    @staticmethod
    def _stop_after(function: Callable[..., object], *given: object) -> None:
        raise _TurnEndedError(function(*given))

    def _resume(self, *given: Drawn) -> object:
        *first, walk, room, read = given
        walk = replace(walk, records=tuple_of_runs([self.held]), skips=(_EARLIER_SKIP,))
        try:
            page = self._own["_consume"](*first, walk, self.held.count + room, read)
        except _TurnEndedError as ended:
            (page,) = ended.args
            self.is_last = False
            self.keeps_the_page = page.cursor > walk.cursor
        if not hasattr(page, "cursor"):
            return page
        records = [*page.records]
        self.keeps_the_page &= records[:1] == [self.held] and page.skips[:1] == walk.skips
        added = tuple_of_runs(run for run in records if run is not self.held)
        return Page(added, page.cursor, tuple(it for it in page.skips if it is not _EARLIER_SKIP))


class _Request:
    """Any request to read a stream. Each public method makes one call, and returns its checks."""

    def __init__(self, stream: Stream, rules: Rules) -> None:
        self._rules, self._stream, self._own = rules, stream, stream.own
        self._range = stream.sources[stream.own]
        self._cursor: Drawn
        self._cursor, self._budget = stream.any_request()
        self._answer: Drawn = None

    def _call(self, function: Callable[..., object], *given: object) -> None:
        self._answer = function(self._stream.front, self._range, *given, self._stream.read)

    def _may_start_at(self, *cursors: object) -> None:
        if self._cursor.source == 0:
            self._cursor = pick("cursor", self._cursor, *cursors)

    def turn(self) -> list[Check]:
        """Take one turn of the loop of `read_consume`."""
        turn = _Turn()
        with turn.patches():
            self._call(self._rules.read_consume, self._cursor, self._budget)

        def of_turn() -> Iterator[Case]:
            yield case(the_proof_covers_the_result, turn.keeps_the_page)
            if isinstance(page := self._answer, Page):
                stood, added = (
                    self._cursor,
                    ([*map(self._stream.span_of, page.records)], page.skips),
                )
                yield case(invariants.a_turn_stays_in_its_source_or_begins_the_next, stood, page)
                yield case(
                    invariants.a_turn_adds_only_of_its_source, self._passage(), stood, *added
                )

        return [*self._page_checks(is_over=turn.is_last, earlier=turn.held.count), of_turn]

    def read_consume(self) -> list[Check]:
        """Read a whole page."""
        self._may_start_at(START)
        self._call(self._rules.read_consume, self._cursor, self._budget)
        return self._page_checks(is_over=True)

    def stream_history(self) -> list[Check]:
        """Read a page of the history."""
        self._may_start_at(START, DONE)
        self._call(self._rules.stream_history, self._cursor, self._budget)
        if not isinstance(self._answer, HistoryPage):
            return [self._of_any_read]
        return [self._of_any_read, partial(self._of_history, self._answer)]

    def read_history(self) -> list[Check]:
        """Read the whole history."""
        self._cursor = START
        self._call(self._rules.read_history)
        if not isinstance(self._answer, Records):
            return []
        return [partial(self._of_history, HistoryPage(self._answer.records, DONE))]

    def read(self) -> list[Check]:
        """Read by offset."""
        self._call(self._rules.read, self._cursor.offset, self._budget)

        def at_any_offset() -> Iterator[Case]:
            records = [*getattr(self._answer, "records", ())]
            behind = sum(self._stream.span_of(records[-1])[1:]) if records else None
            for _, offset in self._stream.places(self._own):
                record = unread_record(self._own, offset, is_stored=False)
                if offset < self._stream.ends[self._own]:
                    is_known = behind is not None or offset < self._stream.readable_end(self._own)
                    record = replace(self._stream.record_at(self._own, offset), is_known=is_known)
                given = (
                    self._cursor.offset,
                    behind,
                    self._stream.records_at(records, self._own, offset),
                    record,
                )
                yield case(invariants.a_read_steps_over_no_stored_record, *given)

        is_served = isinstance(self._answer, Records | Eof)
        return [self._of_any_read, at_any_offset] if is_served else [self._of_any_read]

    def _passage(self) -> Passage:
        return Passage(self._stream.sources, self._cursor, self._budget, self._answer, ())

    def _seen(self, counter: Drawn = None) -> Seen:
        is_recovered = self._range not in self._stream.front.unrecovered
        return Seen(
            counter, None, None, None, None, self._stream.listing(self._own), (), is_recovered
        )

    def _page_checks(self, *, is_over: bool, earlier: Drawn = 0) -> list[Check]:
        def of_reply() -> Iterator[Case]:
            stream, answer = self._stream, self._answer
            yield case(invariants.a_range_whose_end_is_unknown_serves_no_page, self._seen(), answer)
            # After `earlier` records the page is not empty, whatever this turn adds.
            if is_over and isinstance(answer, Page) and earlier == 0:
                seen = self._seen(min(stream.readable_end(self._own), stream.ends[self._own]))
                yield case(
                    invariants.a_page_with_room_has_read_to_the_known_end, self._passage(), seen
                )

        if not isinstance(self._answer, Page):
            return [self._of_any_read, of_reply]
        return [self._of_any_read, of_reply, self._of_page, self._of_page_at_any_offset]

    def _of_any_read(self) -> Iterator[Case]:
        stream = self._stream
        if self._cursor != DONE:
            yield case(invariants.an_empty_budget_is_refused, self._budget, self._answer)
        is_failed = any(isinstance(reply, Failed) for reply in stream.replies)
        yield case(invariants.a_failed_read_fails_the_page, is_failed, self._answer)
        yield case(invariants.a_page_asks_primaries_alone, stream.reads, (*stream.listed.items(),))

    def _of_page(self) -> Iterator[Case]:
        yield case(
            invariants.a_page_stands_in_order, [*map(self._stream.span_of, self._answer.records)]
        )
        for invariant in (
            invariants.a_page_keeps_within_its_budget,
            invariants.a_page_never_goes_back,
            invariants.a_skip_is_behind_the_cursor,
            invariants.a_skip_of_unknown_length_ends_its_source,
            invariants.a_consumer_never_leaves_the_range_itself,
        ):
            yield case(invariant, self._passage())

    def _places(self) -> Iterable[tuple[int, Drawn]]:
        return self._stream.places(*range(len(self._stream.sources)))

    def _passed(self, page: Page | HistoryPage, source: int, offset: Drawn) -> tuple[Passed, ...]:
        """Return the record at an offset of a source, if the page's cursor has passed it."""
        begun, ended = (
            (len(self._stream.sources), 0) if cursor == DONE else invariants.cursor_of(cursor)
            for cursor in (self._cursor, page.cursor)
        )
        # Comparing the pairs would take one more path, for an offset that equals a cursor's.
        has_begun = source > begun[0] or (source == begun[0] and offset >= begun[1])
        if not has_begun or source > ended[0] or (source == ended[0] and offset >= ended[1]):
            return ()
        if offset < self._stream.ends[source]:
            return (self._stream.record_at(source, offset),)
        # A cursor beyond the end of the range itself would miss a record that is written later.
        is_missed = source == self._own and page.cursor != DONE
        return (unread_record(source, offset, is_stored=True),) if is_missed else ()

    def _of_page_at_any_offset(self) -> Iterator[Case]:
        for source, offset in self._places():
            yield from self._of_page_at(source, offset)

    def _of_page_at(self, source: int, offset: Drawn) -> Iterator[Case]:
        passed = self._passed(self._answer, source, offset)
        page = replace(
            self._answer, records=self._stream.records_at(self._answer.records, source, offset)
        )
        passage = replace(self._passage(), page=page, passed=passed)
        yield case(invariants.a_page_delivers_what_is_stored_between_its_cursors, passage)
        yield case(invariants.a_page_lists_what_it_passed_and_is_no_longer_stored, passage)
        yield case(invariants.a_skip_covers_nothing_that_is_stored, passage)
        is_gone = any(not record.is_stored for record in passed)
        yield case(
            invariants.a_skip_counts_each_offset_that_is_gone_once, passage, source, offset, is_gone
        )
        # That invariant excuses a skip of unknown length, which is only for an unknown end.
        if any(skip.offsets is None for skip in invariants.skips_before(passage, source, offset)):
            yield case(the_proof_covers_the_result, not self._stream.listing(source))

    def _of_history(self, page: HistoryPage) -> Iterator[Case]:
        yield case(invariants.a_page_of_a_history_is_further_on, self._cursor, page)
        yield case(invariants.a_page_stands_in_order, [*map(self._stream.span_of, page.records)])
        for source, offset in self._places():
            yield from self._of_history_at(page, source, offset)

    def _of_history_at(self, page: HistoryPage, source: int, offset: Drawn) -> Iterator[Case]:
        passed = self._passed(page, source, offset)
        came = HistoryPage(self._stream.records_at(page.records, source, offset), page.cursor)
        # A history leaves a source at the end that its frontend knows.
        has_left = not isinstance(page.cursor, Cursor) or source < page.cursor.source
        if passed and has_left and not came.records and offset >= self._stream.readable_end(source):
            passed = ()
        yield case(invariants.a_history_holds_what_is_listed, [came], passed)

    def story(self) -> tuple[dict[str, object], dict[str, object]]:
        """Return what was asked, and what was answered."""
        stream, front = self._stream, self._stream.front
        asked = {"sources": self._stream.sources, "segments in the view": stream.listed}
        known = {
            "offsets": front.offsets,
            "durable": front.durable,
            "unrecovered": front.unrecovered,
        }
        request = {"cursor": self._cursor, "max_records": self._budget}
        return {**asked, **known, **request}, {"answers": stream.replies, "reply": self._answer}


def any_read(
    call: str, shape: Shape, premises: frozenset[str], rules: Rules, _claimed: Collection[str]
) -> Scene:
    """A frontend reads any stream with the named call, or takes one `turn` of `read_consume`."""
    return read_scene(call, Stream(shape, premises), rules)


def read_scene(call: str, stream: Stream, rules: Rules) -> Scene:
    """A frontend reads this stream."""
    request = _Request(stream, rules)
    return Scene(getattr(request, call)(), request.story)
