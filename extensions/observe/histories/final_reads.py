"""Checks that a reader who reads a stream to its end, after all produces, gets every record.

Such a read is called a final reading. It must include each record that was acknowledged, or
delivered outside the final readings, before its last page was requested. The module also counts the
records that stay undecided.

Each final reading is judged separately. A record that one of them received is not required in the
others for that reason alone, so their order does not matter.

For example, "b" is acknowledged on line 10, so it is *due* from then on (times are line numbers). A
final reading requests its last, empty page on line 20 without having received "b". Then "b" is
lost, unless the reading has an `Excuse`, such as a reported skip.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from malachi_model.checker.support.wording import counted
from malachi_model.extensions.observe.histories import anomalies, cursor_chains
from malachi_model.extensions.observe.histories.anomalies import NEVER, Anomalies, Effort, shorten
from malachi_model.extensions.observe.histories.cursor_chains import Excuse, Missing, PageStream
from malachi_model.extensions.observe.histories.records import (
    HistoryRecord,
    KeyQueue,
    Ledger,
    RecordCopy,
)


class StreamEnd(NamedTuple):
    """The last page of a read to a stream's end, and the reader's state there."""

    page: cursor_chains.ReadPage
    state: cursor_chains.ReaderCheckpoint


class EndChecker:
    """Tracks the records that readers missed, and checks that final readings are complete.

    A final reading reads a stream to its end after all produces.
    """

    def __init__(self, reading: cursor_chains.ReaderState, effort: Effort) -> None:
        self._reading, self._effort = reading, effort
        self.known: defaultdict[PageStream, dict[HistoryRecord, None]] = defaultdict(dict)
        """The records that any reader received, for each stream."""
        self.missing: list[Missing] = []
        """The records that a reader missed, with no reported skip or other valid reason."""
        self._excused: dict[Excuse, set[RecordCopy]] = {gap: set() for gap in Excuse}
        self._disputed: set[RecordCopy] = set()
        """The unacknowledged records that some reads to the end received, and others did not."""
        self._streams_by_key: defaultdict[KeyQueue, dict[PageStream, None]] = defaultdict(dict)
        self._due: dict[PageStream, list[RecordCopy]] = {}
        """The records that a final reading of each stream must have, sorted by when they are due.
        """
        self._strays: defaultdict[str, list[RecordCopy]] = defaultdict(list)
        """For each topic, the records that no reader received, and whose stream is unknown."""
        self._final_streams: defaultdict[str, list[PageStream]] = defaultdict(list)
        """For each topic, the streams in which a final reading began."""
        self._unfinished_topics: set[str] = set()
        """The topics in which readers tried to read a stream to its end, and all failed to."""
        self._ends: defaultdict[PageStream, list[StreamEnd]] = defaultdict(list)

    def streams_of(self, queue: KeyQueue) -> Sequence[PageStream]:
        """Return the streams from which readers received records of the key that `queue` holds."""
        return list(self._streams_by_key.get(queue, ()))

    def compute_due_records(self, streams: Sequence[PageStream], ledger: Ledger) -> None:
        """Work out which records a reader must have received by the end of each stream."""
        due: dict[PageStream, list[HistoryRecord]] = {}
        for stream in streams:
            for record in self.known[stream]:
                self._streams_by_key[record.queue][stream] = None
            if stream.final_readers:
                self._final_streams[stream.topic].append(stream)
                due[stream] = list(self.known[stream])
                if not any(final_pages(stream)):
                    self._unfinished_topics.add(stream.topic)
        # A record that none of these streams delivered belongs where its key was seen. If that
        # leaves several streams, `judge_unplaced` decides.
        placed = {record for records in due.values() for record in records}
        homes = {
            key: [each for each in candidates if each in due]
            for key, candidates in self._streams_by_key.items()
        }
        for record in ledger.records.values():
            topic = record.name[0]
            if (
                record not in placed
                and topic in self._final_streams
                and topic not in self._unfinished_topics
            ):
                candidates = homes.get(record.queue) or self._final_streams[topic]
                if len(candidates) == 1:
                    due[candidates[0]].append(record)
                else:
                    self._strays[topic] += record.copies
        for stream, records in due.items():
            copies = (copy for each in records for copy in each.copies if copy.stored < NEVER)
            self._due[stream] = sorted(copies, key=lambda each: each.due)

    def note_missing(self, missing: Missing) -> None:
        """Record that the current reader missed a record, and any excuse such as retention."""
        self._effort.spend(2)
        self._reading.missing[missing.copy] = missing
        missing.excuse = self._reading.use_excuse(missing.copy, missing.page)
        if missing.excuse is None:
            self._keep_missing(missing)
        elif missing.page.leads_to_final or missing.excuse is Excuse.RETENTION:
            self._excused[missing.excuse].add(missing.copy)

    def _keep_missing(self, missing: Missing) -> None:
        """Keep a missing record for the report. Raises TooMuchWorkError if there are too many."""
        self.missing.append(missing)
        self._effort.spend(Effort.KEPT)

    def check_end(self, page: cursor_chains.ReadPage) -> None:
        """If this page ends a read to the end of the stream, check that no record is missing."""
        reading, due = self._reading, self._due.get(page.stream)
        if due is None or not page.leads_to_final:
            return
        start = reading.complete
        while reading.complete < len(due) and due[reading.complete] in reading.got:
            reading.complete += 1
        self._effort.spend(reading.complete - start)
        if not page.is_end:
            return
        # Other pages may continue from this one, so undo afterwards what this check notes.
        state = reading.checkpoint()
        self._effort.spend(len(due) - reading.complete)
        for copy in due[reading.complete :]:
            if copy not in reading.got:
                self._judge_lacking(copy, page)
        self._ends[page.stream].append(StreamEnd(page, reading.checkpoint()))
        reading.restore(state)

    def _judge_lacking(self, copy: RecordCopy, page: cursor_chains.ReadPage) -> None:
        """Decide whether a record that a reader lacks at the end is missing or may be absent."""
        known = self._reading.missing.get(copy)
        if known is not None:
            if known.excuse is None:
                self._keep_missing(Missing(copy, page))
        elif copy.due < page.began:
            self.note_missing(Missing(copy, page))
        elif (
            copy.due == NEVER
            and copy.begun < page.began
            and not self._reading.use_excuse(copy, page)
        ):
            self._disputed.add(copy)

    def judge_unplaced(self) -> None:
        """Note as missing or as excused each required record whose stream no reader shows.

        Such a record could be in any stream of its topic, so the final pages of all those streams
        are considered together.
        """
        for topic, strays in self._strays.items():
            streams = self._final_streams[topic]
            ends = [end for stream in streams for end in self._ends[stream]]
            gapped = [end for end in ends if end.state.gaps]
            last_pages = {
                end.page.reader: end.page for end in sorted(ends, key=lambda at: at.page.line)
            }
            # A record counts only if every stream was read to its end after the record was due.
            earliest_end = min(max(end.page.began for end in self._ends[each]) for each in streams)
            skips = sum(max(end.state.skips for end in self._ends[each]) for each in streams)
            lent = sum(max(end.state.lent for end in self._ends[each]) for each in streams)
            all_gaps = {gap for end in gapped for gap in end.state.gaps}
            for copy in strays:
                if copy.due > earliest_end or any(copy in each for each in self._excused.values()):
                    continue
                self._effort.spend(len(gapped))
                gaps = {gap for end in gapped for gap in excuses_at(end, copy)}
                gap, skips, lent = cursor_chains.choose_excuse(gaps, all_gaps, skips, lent)
                if gap is None:
                    for page in last_pages.values():
                        if page.began > copy.due:
                            self._keep_missing(Missing(copy, page))
                else:
                    self._excused[gap].add(copy)

    def count_records(
        self,
        streams: Sequence[PageStream],
        ledger: Ledger,
        found: Anomalies,
        verdict: anomalies.HistoryVerdict,
    ) -> None:
        """Write into the verdict how many records were judged, and why the others were not."""
        skipped = self._excused[Excuse.COUNTED] | self._excused[Excuse.UNCOUNTED]
        unread: set[RecordCopy] = set()
        expired = self._accept_expired(streams)
        for record in ledger.records.values():
            delivered = sum(each.delivered < NEVER for each in record.copies)
            acknowledged = sum(each.outcome == "ok" for each in record.attempts)
            confirms_all_sends = delivered and streams[0].promise.allows_repeats
            verdict.acknowledged += acknowledged
            verdict.confirmed += (
                acknowledged if confirms_all_sends else min(acknowledged, delivered)
            )
            if not found.has("lost", record):
                unread.update(each for each in record.copies if self._is_undecided(each, skipped))
        verdict.unread, verdict.skipped = len(unread), len(skipped)
        for stream in streams:
            ended = {page.reader for page in final_pages(stream)}
            verdict.unplaced += sum(Excuse.OUTSIDE in page.gaps for page in stream.roots)
            verdict.final_readings += len(stream.final_readers)
            verdict.finished_readings += len(ended)
            if unread and stream.final_readers and not ended:
                verdict.notes.append(
                    f"stream {shorten(stream.name)} of {shorten(stream.topic)} was not read to the "
                    "end: no final reading ends with an empty page"
                )
        if unread & self._excused[Excuse.RETENTION]:
            verdict.notes.append("a reading lacks the oldest records, which may have expired")
        if expired:
            note = f"a reading lacks {counted(expired, 'record')} that other readers got"
            verdict.notes.append(f"{note}, and that retention may have removed by then")
        if unread & self._disputed:
            verdict.notes.append("final readings differ in records that were never acknowledged")

    def _accept_expired(self, streams: Sequence[PageStream]) -> int:
        """Stop doubting delivered records that were old enough to expire; return their number.

        That needs the age limit: without it, nothing tells their expiry from a loss.
        """
        if not streams or streams[0].promise.retention_ms is None:
            return 0
        expired = {each for each in self._excused[Excuse.RETENTION] if each.delivered < NEVER}
        self._excused[Excuse.RETENTION] -= expired
        return len(expired)

    def _is_undecided(self, copy: RecordCopy, skipped: set[RecordCopy]) -> bool:
        """Return True if the history does not show whether a record was stored or lost."""
        if copy in self._disputed or copy in self._excused[Excuse.RETENTION]:
            return True
        if copy.is_in_final:
            return False
        if copy.record.name[0] in self._unfinished_topics:
            # No reader reached the end, so the record's absence proves nothing.
            return copy.stored < NEVER or copy.is_acknowledged
        if copy in skipped or copy in self._excused[Excuse.RESUMED]:
            return False
        if copy.delivered == NEVER:
            return copy.is_acknowledged
        return copy in self._excused[Excuse.OUTSIDE]


def excuses_at(end: StreamEnd, copy: RecordCopy) -> Iterator[Excuse]:
    """Yield each gap, such as a reported skip, that can explain why a reader lacks a record."""
    first, page = copy.record.copies[0], end.page
    may_be_oldest = page.stream.promise.allows_repeats or first.begun < end.state.oldest
    may_have_expired = may_be_oldest and first.begun < page.young_from
    for gap, line in end.state.gaps.items():
        # A gap can only hide a record that existed before the gap's line.
        since = first.delivered if gap is Excuse.RESUMED else first.begun
        if since < line and (gap is not Excuse.RETENTION or may_have_expired):
            yield gap


def final_pages(stream: PageStream) -> Iterator[cursor_chains.ReadPage]:
    """Yield each page with which a reader reached the end of a stream after all produces."""
    stack = list(stream.roots)
    while stack:
        page = stack.pop()
        if page.is_end:
            yield page
        if page.leads_to_final:
            stack += page.children
