"""Judges client logs in which records have offsets, as in Kafka and similar systems.

A partition has one order, and an offset with a value identifies a record in it. So equal values at
different offsets are different records.

Each delivered (offset, value) pair, a *cell*, is first matched with the send that stored it. Each
continuous read must then get the known records between its first and last offset once, and in
order. For example, if 4, 5 and 6 are acknowledged, the read "4 6" shows a loss, "4 5 5 6" a
duplicate, and "4 6 5" a reordering. A record that no send explains is a *phantom*.
"""

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import groupby

from malachi_model.checker.support.wording import counted
from malachi_model.extensions.observe.histories.anomalies import (
    NEVER,
    AffectedRecord,
    Anomalies,
    Effort,
    HistoryClient,
    HistoryVerdict,
    Kind,
    Outcome,
    Send,
    Sighting,
    Spot,
    TooMuchWorkError,
    shorten,
)

Cell = tuple[int, str]
"""An offset, and the value of the record at that offset."""


@dataclass(slots=True, eq=False)
class SentRecord:
    """An attempt to append one record."""

    client: HistoryClient
    value: str
    spot: Spot
    outcome: Outcome = "lost"
    offset: int | None = None
    clock: int = 0
    """The id of the clock that measured `began` and `ended`.

    Times from different clocks cannot be compared.
    """
    began: int = 0
    ended: float = NEVER
    answered: Spot | None = None
    index: int = 0
    """The record's place among those that one operation sent, in their order."""


@dataclass(slots=True)
class PolledPage:
    """The records that one poll returned from one partition."""

    spot: Spot
    cells: list[Cell]
    time: int = 0
    """When the poll ended, on the clock of the sends; 0 if the reader has a clock of its own."""
    outcome: Outcome = "ok"
    """How the poll's transaction ended.

    The records show what the partition held in any case, but only `ok` delivers them for certain.
    """


@dataclass(slots=True, eq=False)
class ReadRun:
    """A continuous read: one reader's polls of one partition, with no jump in its position."""

    reader: HistoryClient
    is_from_start: bool = False
    """Whether this read certainly starts at the beginning of the partition."""
    pages: list[PolledPage] = field(default_factory=list)
    end: Spot | None = None
    """The line at which this read reached the partition's end after the last send, or None."""
    ended: float = NEVER
    """The time at which this read reached the partition's end."""
    began: int = 0
    """The time of this read's first record, on the reader's own clock; 0 if it is unknown."""

    @property
    def first_offset(self) -> float:
        """The offset where this read began.

        It is -1 for a read from the beginning, and `NEVER` for any other read without pages.
        """
        if self.is_from_start:
            return -1
        if not self.pages:
            return NEVER
        offset, _ = self.pages[0].cells[0]
        return offset

    @property
    def last_offset(self) -> int:
        """The highest offset that the reader received in this read, or -1 if there is none."""
        return max((offset for offset, _ in self.received()), default=-1)

    def received(self) -> Iterator[Cell]:
        """Yield the offset and value of each record that the reader received in this read."""
        for page in self.pages:
            yield from page.cells


@dataclass(slots=True)
class PartitionLog:
    """All sends to one partition, and all reads of it."""

    name: str
    sent: list[SentRecord] = field(default_factory=list)
    runs: list[ReadRun] = field(default_factory=list)
    """The continuous reads of the partition. The reads of each reader are in time order."""
    unlogged: bool = False
    """Whether a producer may have sent records that are missing from its log."""
    counted_alike: bool = False
    """Whether unlogged records may have the same values as logged ones."""
    topic: str | None = None
    """The partition's topic, if an earlier test may have used it. Jepsen makes its own topics."""


@dataclass(slots=True, eq=False)
class PartitionRecord:
    """A record that was acknowledged or delivered."""

    offset: int | None
    value: str
    sent: SentRecord | None
    seen: Sighting | None = None
    """The record's first delivery."""
    due: float = NEVER
    """The time from which every read to the partition's end must include the record.

    It is 0 if the record was acknowledged. Otherwise it is the record's first delivery in a read
    that does not cover the whole partition.
    """
    began: int = 0
    """The earliest time at which the record can have been sent."""
    stored: float = NEVER
    """The time of the record's acknowledgement."""
    delivered: float = NEVER
    """The time of the record's first delivery, on the clock of the sends."""
    is_certain: bool = True
    """Whether `sent` is the only send that can have stored the record."""
    is_received: bool = False
    """Whether a poll that succeeded returned the record."""
    may_be_received: bool = False
    """Whether a poll that succeeded, or whose outcome is unknown, returned the record."""

    @property
    def is_acknowledged(self) -> bool:
        """Whether the record's send succeeded."""
        return self.sent is not None and self.sent.outcome == "ok"


def judge_offsets(
    logs: list[PartitionLog], verdict: HistoryVerdict, everybody: list[Sighting]
) -> None:
    """Judge each partition's sends and reads into `verdict`; too much work leaves it unfinished.

    If the readers are known to have read everything between them, `everybody` holds the last line
    of each, and a record that none received is lost. Otherwise `everybody` is empty.
    """
    found = Anomalies()
    verdict.produced = sum(len(log.sent) for log in logs)
    pages = [page for log in logs for run in log.runs for page in run.pages]
    verdict.delivered = sum(len(page.cells) for page in pages if page.outcome == "ok")
    effort = Effort(verdict.events + verdict.produced + sum(len(page.cells) for page in pages))
    earlier: list[tuple[PartitionLog, int]] = []
    for log in logs:
        partition = PartitionChecker(log, found, effort)
        try:
            partition.report_anomalies(everybody)
        except TooMuchWorkError as error:
            verdict.unfinished = str(error)
        partition.count_records(verdict)
        if partition.earlier:
            earlier.append((log, len(partition.earlier)))
    count_earlier(earlier, verdict)
    verdict.anomalies = found.sorted_by_line()


def count_earlier(earlier: list[tuple[PartitionLog, int]], verdict: HistoryVerdict) -> None:
    """Add to the verdict the delivered records that may come from an earlier test.

    They count as earlier if sends may be unlogged, or if their topic has such records below an
    acknowledged one. Otherwise they are unclear: the log of their producer may be missing.
    """
    used = {log.topic for log, _ in earlier if any(each.outcome == "ok" for each in log.sent)}
    for log, count in earlier:
        if log.topic in used or log.unlogged:
            verdict.earlier += count
        else:
            verdict.unclear.append(
                f"{shorten(log.name)} delivered {counted(count, 'record')} and acknowledged none, "
                "so nothing shows who wrote there: give every producer's log, or use a new topic"
            )


class PartitionChecker:
    """Checks the sends and the reads of one partition for anomalies."""

    def __init__(self, log: PartitionLog, found: Anomalies, effort: Effort) -> None:
        self._log, self._found, self._effort = log, found, effort
        self._cells: dict[Cell, PartitionRecord] = {}
        self._records: list[PartitionRecord] = []
        """The records that match a logged send.

        If two were acknowledged at the same offset, both are listed, and one of them is lost.
        """
        self._unplaced: defaultdict[str, list[SentRecord]] = defaultdict(list)
        """For each value, its sends whose offset is unknown.

        The send that most likely stored the value comes last.
        """
        for send in sorted(log.sent, key=lambda send: ("fail", "lost", "ok").index(send.outcome)):
            if send.outcome == "ok" and send.offset is not None:
                self._records.append(PartitionRecord(send.offset, send.value, send, due=0))
                self._cells.setdefault((send.offset, send.value), self._records[-1])
            else:
                self._unplaced[send.value].append(send)
        self.earlier: list[Cell] = []
        """The records that may be from an earlier test."""
        self._unexplained: list[PartitionRecord] = []
        """The delivered records that match no send, or only a refused one."""
        self._disputed: set[PartitionRecord] = set()
        """The unacknowledged records that one read to the end received, and another did not."""
        self._match_sends()
        placed = (each for each in self._records if each.offset is not None)
        self._ordered = sorted(placed, key=offset_of)
        """The records whose offset is known, sorted by it."""

    def _deliveries(self) -> Iterator[tuple[ReadRun, PolledPage, Cell]]:
        """Yield each delivered record with its read and its page."""
        for run in self._log.runs:
            for page in run.pages:
                for cell in page.cells:
                    yield run, page, cell

    def _match_sends(self) -> None:
        """Match each delivered (offset, value) to its send, and set each record's times."""
        first_acknowledged = min((at for at, _ in self._cells), default=NEVER)
        unmatched = sorted({cell for _, _, cell in self._deliveries()} - self._cells.keys())
        # Records below the first acknowledged offset may be left over from an earlier test.
        below = [cell for cell in unmatched if cell[0] < first_acknowledged]
        if self._log.topic is not None and not self._may_be_unplaced_sends(below):
            self.earlier, unmatched = below, unmatched[len(below) :]
            self._cells |= {cell: PartitionRecord(*cell, None) for cell in below}
        for record in self._records:
            assert record.sent
            record.began, record.stored = record.sent.began, record.sent.ended
        self._match_unplaced(unmatched)
        for run, page, cell in self._deliveries():
            record = self._cells[cell]
            record.is_received |= page.outcome == "ok"
            record.may_be_received |= page.outcome != "fail"
            if record.seen is None or 0 < page.time < record.delivered:
                record.seen, record.delivered = self._sighting(run, page.spot), page.time or NEVER
            if run.end is None or not run.is_from_start:
                record.due = min(record.due, page.time)

    def _match_unplaced(self, cells: list[Cell]) -> None:
        """Give the sends that logged no offset the offsets at which their values were delivered."""
        begins = {
            value: sorted((each.began for each in attempts if each.outcome != "fail"), reverse=True)
            for value, attempts in self._unplaced.items()
        }
        repeated = {value for value, times in begins.items() if len(times) > 1}
        for offset, value in cells:
            attempts = self._unplaced.get(value)
            sent = attempts.pop() if attempts else None
            record = self._cells[offset, value] = PartitionRecord(offset, value, sent)
            if sent is None or sent.outcome == "fail":
                self._unexplained.append(record)
                continue
            self._records.append(record)
            # If a value was sent several times, nothing tells which send stored which offset. So
            # assume the earliest possible start, and no time of acknowledgement.
            record.began = begins[value].pop()
            record.is_certain = value not in repeated
            record.stored = sent.ended if record.is_certain else NEVER
            record.due = 0 if sent.outcome == "ok" else NEVER
        # An acknowledged send that nobody received is a record too, at an unknown offset.
        for attempts in self._unplaced.values():
            acknowledged = (each for each in attempts if each.outcome == "ok")
            self._records += (
                PartitionRecord(None, each.value, each, due=0) for each in acknowledged
            )

    def _may_be_unplaced_sends(self, cells: list[Cell]) -> bool:
        """Return whether all these records can come from sends whose offset is unknown."""
        needed = Counter(value for _, value in cells)
        return all(count <= len(self._unplaced.get(value, ())) for value, count in needed.items())

    def report_anomalies(self, everybody: list[Sighting]) -> None:
        """Report the partition's anomalies. `everybody` is as in `judge_offsets`."""
        for run in self._log.runs:
            self._judge_run(run)
        self._judge_shared_offsets()
        if everybody:
            self._report_unreceived(everybody)
        self._judge_times()
        self._judge_unexplained()

    def _report_unreceived(self, last_lines: list[Sighting]) -> None:
        """Report each acknowledged record that no reader got as lost, where each reader stops."""
        for record in self._records:
            is_missing = record.is_acknowledged and not record.may_be_received
            if is_missing and not self._found.has("lost", record):
                self._effort.spend(len(last_lines))
                for stop in last_lines:
                    how = f"is missing where {stop.reader} stops, and no other reader got it"
                    self._report("lost", record, stop._replace(stream=self._log.name), how)

    def _judge_run(self, run: ReadRun) -> None:
        """Check that a continuous read gets every record between its offsets once, and in order."""
        received: dict[PartitionRecord, Spot] = {}
        at_offset: dict[int, PartitionRecord] = {}
        advances: list[tuple[int, Spot]] = []
        """Each new highest offset of this read, with the input line that shows it."""
        for page in run.pages:
            for cell in page.cells:
                offset, record = cell[0], self._cells[cell]
                is_ahead = not advances or offset > advances[-1][0]
                if is_ahead:
                    advances.append((offset, page.spot))
                else:
                    self._report_backwards(
                        run, page, record, received, at_offset.get(offset), advances[-1]
                    )
                received.setdefault(record, page.spot)
                at_offset[offset] = record
        # Each known record within the read's offsets is lost if the read passed over it.
        last = advances[-1][0] if advances else -1
        start = bisect_left(self._ordered, run.first_offset, key=offset_of)
        stop = bisect_right(self._ordered, last, key=offset_of)
        self._effort.spend(max(stop - start, 0))
        for record in self._ordered[start:stop]:
            if record not in received:
                offset, spot = advances[
                    bisect_left(advances, offset_of(record), key=lambda at: at[0])
                ]
                what = "another record there" if offset == record.offset else f"offset {offset}"
                self._report_lost(record, run, spot, f"is given {what}")
        if run.end is not None:
            self._judge_end(run, run.end, self._ordered[stop:])

    def _report_backwards(
        self,
        run: ReadRun,
        page: PolledPage,
        record: PartitionRecord,
        got: dict[PartitionRecord, Spot],
        replaced: PartitionRecord | None,
        highest: tuple[int, Spot],
    ) -> None:
        """Report the duplicate, loss or reordering shown by an offset that does not advance."""
        sighting = self._sighting(run, page.spot)
        if record in got:
            how = f"is delivered to {run.reader} again without a rebalance: first on {got[record]}"
            self._report("duplicated", record, sighting, how, got[record])
        elif replaced is not None:
            self._report_lost(replaced, run, page.spot, "is given another record there")
        else:
            how = f"is delivered to {run.reader} after offset {highest[0]}"
            self._report("reordered", record, sighting, how, highest[1])

    def _judge_end(self, run: ReadRun, end: Spot, beyond: list[PartitionRecord]) -> None:
        """Report stored records beyond a read's end as lost; count uncertain ones as unread.

        A record counts as stored if it was acknowledged, or delivered earlier in a read that does
        not cover the whole partition.
        """
        self._effort.spend(len(self._records) - len(self._ordered) + len(beyond))
        # The records without an offset are at the end of `_records`.
        for record in (*beyond, *self._records[len(self._ordered) :]):
            if record.due < run.ended:
                self._report_lost(record, run, end, "reaches the end")
            elif record.due == NEVER and record.sent and record.sent.began < run.ended:
                self._disputed.add(record)

    def _judge_shared_offsets(self) -> None:
        """Report a loss where two records have the same offset, unless one is reported already."""
        for _, group in groupby(self._ordered, key=offset_of):
            *others, last = group
            if others and not any(self._found.has("lost", each) for each in (*others, last)):
                for each in others:
                    how = f"has the same offset as {self._affected_record(last)}"
                    self._report("lost", each, self._first_sighting(last), how)

    def _judge_times(self) -> None:
        """Report each record read before it was sent, or stored after one that was sent later.

        Offsets and times show this, whichever clients sent and read the records.
        """
        latest: dict[int, PartitionRecord] = {}
        """For each clock, the record that was sent last among those at lower offsets."""
        batches: dict[Spot, tuple[int, PartitionRecord]] = {}
        """For each operation, the highest index in its batch so far, with that record."""
        for record in self._ordered:
            sent = record.sent
            assert sent
            if record.delivered < record.began:
                sighting = self._first_sighting(record)
                how = f"is delivered to {sighting.reader} before it was sent"
                self._report("phantom", record, sighting, how)
                continue
            if self._found.has("lost", record):
                continue
            other = latest.setdefault(sent.clock, record)
            is_late = min(record.stored, record.delivered) < other.began
            if record.began > other.began:
                latest[sent.clock] = record
            # The records of one batch share their times, so their indices give their order.
            if record.is_certain:
                index, ahead = batches.get(sent.spot, (0, record))
                if sent.index >= index:
                    batches[sent.spot] = sent.index, record
                elif not is_late:
                    is_late, other = True, ahead
            if is_late and other.offset != record.offset:
                how = f"is stored after {self._affected_record(other)}, which was sent later"
                self._report("reordered", record, self._first_sighting(record), how)

    def _first_sighting(self, record: PartitionRecord) -> Sighting:
        """Return where a client learned a record's offset: its first reader, or its producer."""
        sent = record.sent
        assert sent
        return record.seen or Sighting(sent.answered or sent.spot, sent.client, self._log.name)

    def _judge_unexplained(self) -> None:
        """Report phantoms and duplicates, unless a loss or an unlogged send may explain them."""
        if not self._unexplained:
            return
        log = self._log
        records_by_value: defaultdict[str, list[PartitionRecord]] = defaultdict(list)
        for record in self._records:
            records_by_value[record.value].append(record)
        unexplained = set(self._unexplained)
        offsets_read: defaultdict[tuple[HistoryClient, str], set[int]] = defaultdict(set)
        for run, _, (offset, value) in self._deliveries():
            offsets_read[run.reader, value].add(offset)
        for run, page, cell in self._deliveries():
            record, same_value = self._cells[cell], records_by_value.get(cell[1], [])
            if record not in unexplained or (
                log.unlogged and (log.counted_alike or not same_value)
            ):
                continue
            self._effort.spend(len(same_value))
            sighting = self._sighting(run, page.spot)
            how = f"is delivered to {run.reader}, and "
            also_read = [
                each for each in same_value if each.offset in offsets_read[run.reader, record.value]
            ]
            lost = any(self._found.has("lost", each) for each in same_value)
            if record.sent is not None:
                self._report("phantom", record, sighting, how + "its send was refused for certain")
            elif also_read or (not lost and any(each.seen for each in same_value)):
                other = (also_read or [each for each in same_value if each.seen])[0]
                how += f"is a copy of {self._affected_record(other)}"
                self._report("duplicated", record, sighting, how)
            elif not lost:
                self._report("phantom", record, sighting, how + "nobody had sent it at that offset")

    def count_records(self, verdict: HistoryVerdict) -> None:
        """Add this partition's counts of judged and unjudged records to the verdict."""
        for record in self._records:
            verdict.acknowledged += record.is_acknowledged
            verdict.confirmed += record.is_acknowledged and record.is_received
            is_undecided = (
                record.is_acknowledged and not record.is_received
            ) or record in self._disputed
            verdict.unread += is_undecided and not self._found.has("lost", record)

    def _report_lost(self, record: PartitionRecord, run: ReadRun, spot: Spot, where: str) -> None:
        """Report a record as lost; `where` says what the reader did instead of getting it."""
        self._effort.spend(Effort.KEPT)
        how, first = f"is missing where {run.reader} {where}", record.seen
        if first is None:
            self._report("lost", record, self._sighting(run, spot), how)
        else:
            how += f"; it was {'delivered' if record.is_received else 'polled'} on {first.spot}"
            self._report("lost", record, self._sighting(run, spot), how, first.spot)

    def _sighting(self, run: ReadRun, spot: Spot) -> Sighting:
        """Return a `Sighting` that names an input line, the reader of `run` and this partition."""
        return Sighting(spot, run.reader, self._log.name)

    def _affected_record(self, record: PartitionRecord) -> AffectedRecord:
        """Return a record with its send, for use in an anomaly."""
        sent = record.sent
        sends = () if sent is None else (Send(sent.client, sent.spot, sent.outcome, sent.answered),)
        return AffectedRecord(self._log.name, None, record.value, sends, record.offset)

    def _report(
        self, kind: Kind, record: PartitionRecord, sighting: Sighting, how: str, *related: Spot
    ) -> None:
        """Report an anomaly of a record; `how` describes it and cites the lines `related`."""
        self._found.add(kind, record, self._affected_record(record), sighting, how, *related)


def offset_of(record: PartitionRecord) -> int:
    """Return a record's offset as a sort key; 0 if it has none."""
    return record.offset or 0
