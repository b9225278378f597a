"""Judges client logs in which records have offsets, as in Kafka and similar systems.

A partition has one order, and an offset with a value identifies a record in it. So equal values at
different offsets are different records.
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from malachi_model.checker.judge.anomalies import (
    NEVER,
    Anomalies,
    Client,
    Effort,
    Kind,
    Outcome,
    Send,
    Sighting,
    Spot,
    Subject,
    TooMuchWorkError,
    Verdict,
)

Cell = tuple[int, str]
"""An offset, and the value of the record at that offset."""


@dataclass(slots=True, eq=False)
class Sent:
    """An attempt to append one record."""

    client: Client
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


@dataclass(slots=True)
class Page:
    """The records that one poll returned from one partition."""

    spot: Spot
    cells: list[Cell]
    time: int = 0


@dataclass(slots=True, eq=False)
class Run:
    """A continuous read: one reader's polls of one partition, with no jump in its position."""

    reader: Client
    is_from_start: bool = False
    """Whether this read certainly starts at the beginning of the partition."""
    pages: list[Page] = field(default_factory=list)
    end: Spot | None = None
    """The line at which this read reached the partition's end after the last send, or None."""
    ended: float = NEVER
    """The time at which this read reached the partition's end."""

    @property
    def first(self) -> float:
        """The offset at which this read started; -1 for the beginning of the partition."""
        return -1 if self.is_from_start else self.pages[0].cells[0][0] if self.pages else NEVER

    @property
    def last(self) -> int:
        """The highest offset that the reader received in this read, or -1 if there is none."""
        return max((at for at, _ in self.cells()), default=-1)

    def cells(self) -> Iterator[Cell]:
        """Yield the offset and value of each record that the reader received in this read."""
        for page in self.pages:
            yield from page.cells


@dataclass(slots=True)
class Log:
    """All sends to one partition, and all reads of it."""

    name: str
    sent: list[Sent] = field(default_factory=list)
    runs: list[Run] = field(default_factory=list)
    """The continuous reads of the partition. The reads of each reader are in time order."""
    unlogged: bool = False
    """Whether a producer may have sent records that are missing from its log."""
    counted_alike: bool = False
    """Whether unlogged records may have the same values as logged ones."""


@dataclass(slots=True, eq=False)
class Record:
    """A record that was acknowledged or delivered."""

    offset: int | None
    value: str
    sent: Sent | None
    seen: Sighting | None = None
    """The record's first delivery."""
    due: float = NEVER
    """The time from which every read to the partition's end must include the record.

    It is 0 if the record was acknowledged. Otherwise it is the record's first delivery in a read
    that does not cover the whole partition.
    """


def judge(logs: Iterable[Log], verdict: Verdict, everybody: list[Sighting]) -> Verdict:
    """Judge the sends and reads of each partition, and write the result into the verdict.

    If the readers are known to have read everything between them, `everybody` holds the last line
    of each, and a record that none received is lost. Otherwise `everybody` is empty.
    """
    logs, found = list(logs), Anomalies()
    verdict.produced = sum(len(log.sent) for log in logs)
    verdict.delivered = sum(
        len(page.cells) for log in logs for run in log.runs for page in run.pages
    )
    effort = Effort(verdict.events + verdict.produced + verdict.delivered)
    for log in logs:
        partition = Partition(log, found, effort)
        try:
            partition.judge(everybody)
        except TooMuchWorkError as error:
            verdict.unfinished = str(error)
        partition.count(verdict)
    verdict.anomalies = found.in_order()
    return verdict


class Partition:
    """Checks the sends and the reads of one partition for anomalies."""

    def __init__(self, log: Log, found: Anomalies, effort: Effort) -> None:
        self._log, self._found, self._effort = log, found, effort
        self._cells: dict[Cell, Record] = {}
        self._records: list[Record] = []
        """The records that match a logged send.

        If two were acknowledged at the same offset, both are listed, and one of them is lost.
        """
        self._unplaced: defaultdict[str, list[Sent]] = defaultdict(list)
        """For each value, its sends whose offset is unknown.

        The send that most likely stored the value comes last.
        """
        for each in sorted(log.sent, key=lambda each: ("fail", "lost", "ok").index(each.outcome)):
            if each.outcome == "ok" and each.offset is not None:
                self._records.append(Record(each.offset, each.value, each, due=0))
                self._cells.setdefault((each.offset, each.value), self._records[-1])
            else:
                self._unplaced[each.value].append(each)
        self._earlier: set[Cell] = set()
        self._strangers: list[Record] = []
        self._disputed: set[Record] = set()
        self._identify()
        self._ordered = sorted(
            (each for each in self._records if each.offset is not None), key=offset_of
        )

    def _deliveries(self) -> Iterator[tuple[Run, Page, Cell]]:
        for run in self._log.runs:
            for page in run.pages:
                for cell in page.cells:
                    if cell not in self._earlier:
                        yield run, page, cell

    def _identify(self) -> None:
        """Match each delivered (offset, value) pair to the send that stored it."""
        first = min((at for at, _ in self._cells), default=NEVER)
        others = sorted({cell for _, _, cell in self._deliveries()} - self._cells.keys())
        below = [cell for cell in others if cell[0] < first]
        if not self._explains(below):
            self._earlier, others = set(below), others[len(below) :]
        for offset, value in others:
            attempts = self._unplaced.get(value)
            sent = attempts.pop() if attempts else None
            record = self._cells[offset, value] = Record(offset, value, sent)
            is_sent = sent is not None and sent.outcome != "fail"
            (self._records if is_sent else self._strangers).append(record)
            if sent is not None and sent.outcome == "ok":
                record.due = 0
        for attempts in self._unplaced.values():
            self._records += (
                Record(None, each.value, each, due=0) for each in attempts if each.outcome == "ok"
            )
        for run, page, cell in self._deliveries():
            record = self._cells[cell]
            record.seen = record.seen or self._sighting(run, page.spot)
            if run.end is None or not run.is_from_start:
                record.due = min(record.due, page.time)

    def _explains(self, cells: list[Cell]) -> bool:
        """Return whether all these records can come from sends whose offset is unknown."""
        needed: defaultdict[str, int] = defaultdict(int)
        for _, value in cells:
            needed[value] += 1
        return all(count <= len(self._unplaced.get(value, ())) for value, count in needed.items())

    def judge(self, everybody: list[Sighting]) -> None:
        """Report the anomalies. Raises TooMuchWorkError."""
        for run in self._log.runs:
            self._judge_run(run)
        self._judge_times()
        for record in self._records if everybody else ():
            if record.seen is None and not self._found.has("lost", record):
                self._effort.spend(len(everybody))
                for each in everybody:
                    how = f"is missing where {each.reader} stops, and no other reader got it"
                    self._add("lost", record, each._replace(stream=self._log.name), how)
        self._judge_strangers()

    def _judge_run(self, run: Run) -> None:
        """Check that a continuous read gets every record between its offsets once, and in order."""
        got: dict[Record, Spot] = {}
        at_offset: dict[int, Record] = {}
        steps: list[tuple[int, Spot]] = []
        """Each new highest offset of this read, with the input line that shows it."""
        for page in run.pages:
            for cell in page.cells:
                offset, record = cell[0], self._cells.get(cell)
                is_ahead = not steps or offset > steps[-1][0]
                if is_ahead:
                    steps.append((offset, page.spot))
                if record is None:
                    continue
                if not is_ahead:
                    self._went_back(run, page, record, got, at_offset.get(offset), steps[-1])
                got.setdefault(record, page.spot)
                at_offset[offset] = record
        last = steps[-1][0] if steps else -1
        start = bisect_left(self._ordered, run.first, key=offset_of)
        stop = bisect_right(self._ordered, last, key=offset_of)
        self._effort.spend(max(stop - start, 0))
        for record in self._ordered[start:stop]:
            if record not in got:
                offset, spot = steps[bisect_left(steps, offset_of(record), key=lambda at: at[0])]
                what = "another record there" if offset == record.offset else f"offset {offset}"
                self._lost(record, run, spot, f"is given {what}")
        if run.end is not None:
            self._judge_end(run, run.end, self._ordered[stop:])

    def _went_back(
        self,
        run: Run,
        page: Page,
        record: Record,
        got: dict[Record, Spot],
        replaced: Record | None,
        highest: tuple[int, Spot],
    ) -> None:
        """Report a record that a reader got at an offset that it had already reached or passed.

        This shows a duplicated, a replaced or a reordered record.
        """
        seen = self._sighting(run, page.spot)
        if record in got:
            how = f"is delivered to {run.reader} again without a rebalance: first on {got[record]}"
            self._add("duplicated", record, seen, how, got[record])
        elif replaced is not None:
            self._lost(replaced, run, page.spot, "is given another record there")
        else:
            how = f"is delivered to {run.reader} after offset {highest[0]}"
            self._add("reordered", record, seen, how, highest[1])

    def _judge_end(self, run: Run, end: Spot, beyond: list[Record]) -> None:
        """Report stored records as lost if a reader reached the end before their offsets.

        A record counts as stored if it was acknowledged, or delivered earlier in a read that does
        not cover the whole partition.
        """
        self._effort.spend(len(self._records) - len(self._ordered) + len(beyond))
        for record in (*beyond, *self._records[len(self._ordered) :]):
            if record.due < run.ended:
                self._lost(record, run, end, "reaches the end")
            elif record.due == NEVER and record.sent and record.sent.began < run.ended:
                self._disputed.add(record)

    def _judge_times(self) -> None:
        """Report a reader that gets B before A, though A was acknowledged before B was sent."""
        got: set[tuple[Client, Record]] = set()
        latest: dict[tuple[Client, int], tuple[int, Record]] = {}
        for run, page, cell in self._deliveries():
            record = self._cells[cell]
            if record.sent is None or (run.reader, record) in got:
                continue
            got.add((run.reader, record))
            sent = record.sent
            began, other = latest.setdefault((run.reader, sent.clock), (sent.began, record))
            if sent.began > began:
                latest[run.reader, sent.clock] = sent.began, record
            elif sent.ended < began and offset_of(other) < offset_of(record):
                how = f"is delivered to {run.reader} after {self._subject(other)}"
                how += ", which was sent later"
                self._add("reordered", record, self._sighting(run, page.spot), how)

    def _judge_strangers(self) -> None:
        """Report the delivered records that no send explains, as phantoms or duplicates."""
        log = self._log
        namesakes: defaultdict[str, list[Record]] = defaultdict(list)
        for record in self._records if self._strangers else ():
            namesakes[record.value].append(record)
        strangers = set(self._strangers)
        values: defaultdict[tuple[Client, str], set[int]] = defaultdict(set)
        for run, _, (offset, value) in self._deliveries() if strangers else ():
            values[run.reader, value].add(offset)
        for run, page, cell in self._deliveries() if strangers else ():
            record, others = self._cells[cell], namesakes.get(cell[1], [])
            if record not in strangers or (log.unlogged and (log.counted_alike or not others)):
                continue
            self._effort.spend(len(others))
            seen, how = self._sighting(run, page.spot), f"is delivered to {run.reader}, and "
            own = [each for each in others if each.offset in values[run.reader, record.value]]
            lost = any(self._found.has("lost", each) for each in others)
            if record.sent is not None:
                self._add("phantom", record, seen, how + "its send was refused for certain")
            elif own or (not lost and any(each.seen for each in others)):
                other = (own or [each for each in others if each.seen])[0]
                self._add("duplicated", record, seen, how + f"is a copy of {self._subject(other)}")
            elif not lost:
                self._add("phantom", record, seen, how + "nobody had sent it at that offset")

    def count(self, verdict: Verdict) -> None:
        """Add this partition's counts of judged and unjudged records to the verdict."""
        for each in self._records:
            is_acknowledged = each.sent is not None and each.sent.outcome == "ok"
            verdict.acknowledged += is_acknowledged
            verdict.confirmed += is_acknowledged and each.seen is not None
            is_open = each.seen is None or each in self._disputed
            verdict.unread += is_open and not self._found.has("lost", each)
        verdict.earlier += len(self._earlier)

    def _lost(self, record: Record, run: Run, spot: Spot, where: str) -> None:
        self._effort.spend(Effort.KEPT)
        how, seen = f"is missing where {run.reader} {where}", record.seen
        if seen is None:
            self._add("lost", record, self._sighting(run, spot), how)
        else:
            how += f"; it was delivered on {seen.spot}"
            self._add("lost", record, self._sighting(run, spot), how, seen.spot)

    def _sighting(self, run: Run, spot: Spot) -> Sighting:
        return Sighting(spot, run.reader, self._log.name)

    def _subject(self, record: Record) -> Subject:
        sent = record.sent
        sends = () if sent is None else (Send(sent.client, sent.spot, sent.outcome, sent.answered),)
        return Subject(self._log.name, None, record.value, sends, record.offset)

    def _add(self, kind: Kind, record: Record, seen: Sighting, how: str, *related: Spot) -> None:
        self._found.add(kind, record, self._subject(record), seen, how, *related)


def offset_of(record: Record) -> int:
    """Return the offset of a record that has one."""
    return record.offset or 0
