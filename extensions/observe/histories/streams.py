"""Compares what each reader received with what was sent, and with what other readers received.

A reading is one reader's chain of pages, linked by cursors. A first pass over all readings collects
what they show of each record. A second pass judges them. So no reading is trusted more than
another, and their order does not change the verdict.

For example, "a" is acknowledged before "b" is sent with the same key. A reader that gets "b" first
is *missing* "a". If "a" comes later, it was reordered, and if it never comes, it was lost. Where
the sends do not prove the order, another reader that got "a" before "b" is a *witness* to it.

Times are line numbers of the history. Each attempt to send a record may store one *copy* of it. A
*gap* is a place where a reader may rightly lack records, such as a reported skip.
"""

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from operator import attrgetter

from malachi_model.extensions.observe.histories import anomalies, cursor_chains, records
from malachi_model.extensions.observe.histories.anomalies import (
    ADVICE,
    NEVER,
    Anomalies,
    Effort,
    Kind,
)
from malachi_model.extensions.observe.histories.cursor_chains import Excuse, Missing, ReadPage
from malachi_model.extensions.observe.histories.final_reads import EndChecker
from malachi_model.extensions.observe.histories.native import Promise
from malachi_model.extensions.observe.histories.records import HistoryRecord, Ledger, RecordCopy


class StreamChecker:
    """Checks the pages that all readers of a history received, and fills in the verdict."""

    def __init__(
        self, ledger: Ledger, promise: Promise, found: Anomalies, verdict: anomalies.HistoryVerdict
    ) -> None:
        self._ledger, self._promise, self._found, self._verdict = ledger, promise, found, verdict
        self._effort = Effort(verdict.events + verdict.produced + verdict.delivered)
        self._reading = cursor_chains.ReaderState()
        self._ends = EndChecker(self._reading, self._effort)
        self._next: dict[RecordCopy | records.KeyQueue, cursor_chains.DeliveredCopy] = {}
        """Maps each record to the next delivery with the same key.

        It also maps each key to its first delivery. Each entry comes from the first reader that got
        that far without any possible skip.
        """
        self._forks: list[tuple[cursor_chains.DeliveredCopy, cursor_chains.DeliveredCopy]] = []
        """Pairs of deliveries in which two readers disagree on the next record of a key.

        Neither reader had a valid reason to skip records.
        """
        self._copies: defaultdict[ReadPage, list[RecordCopy]] = defaultdict(list)
        """The records of each page.

        They are kept only for streams in which two readers got different records before the same
        cursor.
        """
        self._passed: list[Missing] = []
        """The records that one reader received before a cursor, and another reader did not."""
        self._blamed: set[records.KeyQueue] = set()
        """The record keys for which an anomaly has already been reported."""
        self._earlier: set[HistoryRecord] = set()
        """The delivered records that were in the topic before the history began."""
        self._advice: dict[str, None] = {}

    def judge(self, streams: Sequence[cursor_chains.PageStream]) -> None:
        """Report the anomalies in these streams. Too much work leaves the verdict unfinished."""
        verdict, reading = self._verdict, self._reading
        self._ledger.make_copies()
        try:
            for stream in streams:
                for page in reading.walk(stream):
                    self._collect_evidence(page)
            self._ledger.compute_stored_times()
            self._ends.compute_due_records(streams, self._ledger)
            for stream in streams:
                for page in reading.walk(stream):
                    self._judge_page(page)
            self._ends.judge_unplaced()
        except anomalies.TooMuchWorkError as error:
            verdict.unfinished = str(error)
            for each in reading.missing.values():
                each.came |= not each.page.is_end  # the rest of its reading was not looked at
        self._report_missing(self._ends.missing)
        if not verdict.unfinished:
            if not self._blamed:  # a reading that goes on shows more clearly what is wrong
                self._report_missing(self._passed)
            self._report_disagreements()
        self._ends.count_records(streams, self._ledger, self._found, verdict)
        verdict.earlier = len(self._earlier)
        verdict.notes += self._advice

    def _collect_evidence(self, page: ReadPage) -> None:
        """Record what a page shows of its records: by when they were stored, and in which order."""
        reading, known = self._reading, self._ends.known[page.stream]
        is_ordered = not (self._promise.allows_repeats and reading.may_go_back)
        for record in page.records:
            copy = reading.match_copy(record, page)
            if copy is None:
                continue
            delivery = reading.add_delivery(copy, page)
            known[record] = None
            copy.delivered = min(copy.delivered, page.line)
            copy.last_asked = max(copy.last_asked, page.began)
            if not page.is_final:
                copy.due = min(copy.due, page.line)
            if page.stream.disputes:
                self._copies[page].append(copy)
            # After a gap nobody knows which copy of a repeated record this is.
            if (
                delivery.previous is not None
                and is_ordered
                and (copy.is_single or not reading.gaps)
            ):
                self._note_order(copy, delivery.previous)
            if not reading.gaps:
                first = self._next.setdefault(
                    record.queue if delivery.previous is None else delivery.previous.copy, delivery
                )
                if first.copy is not copy:
                    self._forks.append((first, delivery))

    def _note_order(self, copy: RecordCopy, previous: cursor_chains.DeliveredCopy) -> None:
        """Note that a reader got `copy` right after `previous`, among the records of one key."""
        known = self._reading.followed.get(copy, ())
        self._effort.spend(len(known))
        for each in known:
            if each.copy is previous.copy:
                return
        self._reading.followed[copy] = (*known, previous)

    def _judge_page(self, page: ReadPage) -> None:
        """Check a page against what its reader has received so far, and add its records to that."""
        reading = self._reading
        for record in page.records:
            copy = reading.match_copy(record, page)
            if copy is None:
                self._judge_surplus(record, page)
            else:
                self._check_predecessors(copy, page)
                reading.add_delivery(copy, page)
                copy.is_in_final |= page.leads_to_final
        if self._promise.allows_repeats:
            self._check_repeats(page)
        if page.digest is not None and page.cursor in page.stream.disputes:
            self._compare_cursor(page, page.stream.disputes[page.cursor])
        self._ends.check_end(page)

    def _judge_surplus(self, record: HistoryRecord, page: ReadPage) -> None:
        """Judge a delivery that no send explains: a duplicate, a phantom or an older record."""
        if record.copies and record.copies[0].begun < page.line:
            if not self._promise.allows_repeats:
                first = self._reading.got.get(record.copies[0])
                self._report_duplicate(record, page, first.page if first else page)
            return
        is_sent = bool(record.attempts) and record.attempts[0].begun < page.line
        # A record from before the history can only come before the other records of its key.
        if not is_sent and record.queue not in self._reading.last:
            if self._promise.topics == "used":
                self._earlier.add(record)
                return
            self._suggest("the topics had records before the history began", '"topics": "used"')
        why = "every attempt was refused for certain" if is_sent else "nobody had sent it"
        self._report_anomaly("phantom", record, page, f"is delivered to {page.reader}, and {why}")

    def _check_repeats(self, page: ReadPage) -> None:
        """Report a record that one page holds more often than it was sent.

        This is wrong even with at-least-once delivery: a reader that goes back to a commit gets
        records again in a later page, never twice in one.
        """
        begun = attrgetter("begun")
        for record, count in Counter(page.records).items():
            # The bisection counts the sends that began before the page was returned.
            if count > 1 and 0 < bisect_left(record.copies, page.line, key=begun) < count:
                self._report_duplicate(record, page, page)

    def _report_duplicate(self, record: HistoryRecord, page: ReadPage, first: ReadPage) -> None:
        """Report a record that a reader got more often than it was sent."""
        how = f"is delivered to {page.reader} more often than it was sent, in {stream_name(page)}"
        if first is page:
            self._report_anomaly("duplicated", record, page, how)
            return
        whom = ""
        if first.reader.name != page.reader.name:
            whom = f" to {first.reader}, whose cursor this reading continues,"
        how += f": first{whom} on line {first.line}"
        self._report_anomaly("duplicated", record, page, how, first.line)
        self._suggest("a reader may be given again what it had", '"delivery": "at-least-once"')

    def _check_predecessors(self, copy: RecordCopy, page: ReadPage) -> None:
        """Report a record that is out of order, and note missing earlier records of its key."""
        reading = self._reading
        last = reading.last.get(copy.record.queue)
        if last is not None:
            self._check_order(copy, page, last)
        for passed in reading.skips_of(copy) if reading.passed else ():
            passed.came = True
        stored = copy.record.queue.stored
        since = 0 if last is None else last.latest.begun
        # Right after a gap of unknown size, all earlier records are excused. Listing them would be
        # slow if there are many short readings.
        gap_line = max(reading.gaps.get(Excuse.OUTSIDE, 0), reading.gaps.get(Excuse.UNCOUNTED, 0))
        is_after_gap = gap_line == page.line and (last is None or last.at < reading.gapless)
        if is_after_gap:
            return
        if copy.begun > since:
            # Whatever was stored before this record was sent must have come first. The records
            # stored before `since` were checked at an earlier delivery.
            start = bisect_left(stored, float(since), key=attrgetter("stored"))
            for index in range(start, len(stored)):
                if stored[index].stored >= copy.begun:
                    break
                if stored[index] not in reading.got and stored[index] not in reading.missing:
                    self._ends.note_missing(Missing(stored[index], page, copy))
        if copy.previous is not None or copy in reading.followed:
            for each in self._skipped_before(copy, page):
                self._ends.note_missing(each)

    def _skipped_before(self, copy: RecordCopy, page: ReadPage) -> Iterator[Missing]:
        """Yield the records that the reader lacks before `copy`, and mark them as searched.

        They precede it in the same produce call, or in what another reader received.
        """
        got, missing, searched = self._reading.got, self._reading.missing, self._reading.passed
        skipped = []
        other = copy.previous
        while other is not None and other not in got and other not in missing:
            skipped.append(Missing(other, page, copy))
            other = other.previous
        yield from reversed(skipped)
        for first in self._reading.followed.get(copy, ()):
            skipped = []
            delivery: cursor_chains.DeliveredCopy | None = first
            while delivery is not None and delivery.copy not in got and delivery not in searched:
                if copy.precedes(delivery.copy):
                    break  # it is the witness that has the wrong order
                self._effort.spend()
                searched[delivery] = None
                if delivery.copy not in missing:
                    skipped.append(Missing(delivery.copy, page, copy, delivery.page))
                delivery = delivery.previous
            yield from reversed(skipped)

    def _check_order(
        self, copy: RecordCopy, page: ReadPage, last: cursor_chains.DeliveredCopy
    ) -> None:
        """Report a record delivered out of its key's order, unless it is an allowed repeat."""
        reading = self._reading
        missing = reading.missing.get(copy)
        if missing is not None:
            missing.came = True
        is_excused = missing is None or missing.excuse is not None
        is_later_copy = not copy.is_single
        if is_excused and self._promise.allows_repeats and (reading.may_go_back or is_later_copy):
            return
        # Find a record that the reader already has, although it belongs after this one.
        other = None if missing is None else missing.before
        if other is None:
            other = last.latest if copy.precedes(last.latest) else last.copy
            if not copy.precedes(other):
                return
        how = f"is delivered to {page.reader} after {other.record.for_report()}"
        lines = [reading.got[other].page.line]
        if missing is not None and missing.witness is not None:
            if self._found.has("reordered", copy.record):
                return  # the other of the two orders is reported
            witness = missing.witness
            how += f", and to {witness.reader} before it, on line {witness.line}"
            lines.append(witness.line)
        else:
            is_together = copy.begun == other.begun
            how += " of the same produce" if is_together else ", which was sent later"
            other = copy
        # Two orders are one anomaly, however many records one of them overtakes.
        how += f", in {stream_name(page)}"
        self._report_anomaly("reordered", copy.record, page, how, *lines, about=other.record)

    def _compare_cursor(self, page: ReadPage, others: dict[int, ReadPage]) -> None:
        """Note the records that this reader lacks, but other readers got before the same cursor."""
        reading = self._reading
        self._effort.spend(len(others))
        for digest, last in others.items():
            # Walk back through the pages of each reading that got different records.
            other = last if digest != page.digest else None
            while other is not None and other not in reading.passed:
                reading.passed[other] = None
                self._effort.spend(1 + len(other.records))
                for copy in self._copies.get(other, ()):
                    if copy not in reading.got and copy not in reading.missing:
                        count = sum(1 for _ in reading.skips_of(copy))
                        self._effort.spend(count + Effort.KEPT)
                        missing = reading.passed[copy, count] = Missing(copy, page, witness=other)
                        self._passed.append(missing)
                other = other.parent

    def _report_missing(self, missing: list[Missing]) -> None:
        """Report as lost each missing record that its reader did not receive later either."""
        for each in missing:
            if not each.came:
                self._report_lost(each)

    def _report_lost(self, missing: Missing) -> None:
        """Report a stored copy of a record that a reader should have received and did not."""
        copy, page, witness = missing.copy, missing.page, missing.witness
        how = "is missing" if not copy.number else f"is missing for the {ordinal_word(copy)} time"
        lines = [] if copy.delivered == NEVER else [int(copy.delivered)]
        if missing.before is not None:
            how += f" where {page.reader} is given {missing.before.record.for_report()}"
            how += f" in {stream_name(page)}"
        elif witness is not None:
            how += f" before the cursor that {page.reader} is answered in {stream_name(page)}"
        else:
            how += f" where {page.reader} reaches the end of {stream_name(page)}"
        if witness is not None:
            how += f"; {witness.reader} got it before that, on line {witness.line}"
            lines = [witness.line]
        elif lines:
            how += f"; it was delivered on line {lines[0]}"
        self._report_anomaly("lost", copy.record, page, how, *lines)
        self._advise_on_loss(missing)

    def _advise_on_loss(self, missing: Missing) -> None:
        """Suggest the settings of the header that could explain a lost record."""
        record, page = missing.copy.record, missing.page
        if page.parent is None and missing.before and self._promise.retention == "reported":
            self._suggest("retention ran and pages do not report it", '"retention": "unreported"')
        if record.name[1] is None and len(self._ends.streams_of(record.queue)) > 1:
            self._suggest("records without a key go to any stream", '"without_key": "spread"')

    def _report_disagreements(self) -> None:
        """Report a lost record where two readers disagree on the next record of a key.

        Keys that already have an anomaly are skipped.
        """
        for fork in self._forks:
            first, second = sorted(fork, key=lambda each: each.page.line)
            if first.copy.record.queue in self._blamed:
                continue
            given = second.copy.record.for_report()
            how = f"is missing where {second.page.reader} is given {given}"
            how += f" in {stream_name(second.page)}; {first.page.reader} got it at that position"
            how += f", on line {first.page.line}"
            self._report_anomaly("lost", first.copy.record, second.page, how, first.page.line)
            self._advise_on_loss(Missing(first.copy, second.page))

    def _report_anomaly(
        self,
        kind: Kind,
        record: HistoryRecord,
        page: ReadPage,
        how: str,
        *lines: int,
        about: HistoryRecord | None = None,
    ) -> None:
        """Report an anomaly of a record that `page` shows, and note that its key has one."""
        self._blamed.add(record.queue)
        related = map(anomalies.Spot, dict.fromkeys(lines))
        self._found.add(kind, about or record, record.for_report(), page.sighting(), how, *related)

    def _suggest(self, condition: str, setting: str) -> None:
        """Add a note to the verdict: if `condition` holds, the header should have `setting`."""
        self._advice[f"if {condition}, write {setting}{ADVICE}"] = None


def stream_name(page: ReadPage) -> str:
    """Return the name of a page's stream, for use in a message."""
    return f"stream {anomalies.shorten(page.stream.name)}"


def ordinal_word(copy: RecordCopy) -> str:
    """Return which copy of its record this is: `second` for index 1, `third`, `4th` and so on."""
    nth = copy.number + 1
    suffixes = {1: "st", 2: "nd", 3: "rd"}  # codespell:ignore nd
    suffix = "th" if nth // 10 % 10 == 1 else suffixes.get(nth % 10, "th")
    return {2: "second", 3: "third"}.get(nth, f"{nth}{suffix}")
