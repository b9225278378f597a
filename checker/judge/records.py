"""What was produced: each record with its attempts, and when they began and ended.

A record is told by topic, key and value. A client that sends it again makes another attempt, and
each attempt may store it once: an indefinite one does, or does not, or does later.
"""

import re
from ast import literal_eval
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Literal

from malachi_model.checker.judge.history import Produce

NEVER = float("inf")
"""The end of an attempt that has none, or that says nothing."""

MOST = 1 << 60
"""As often as anybody asks."""

Named = tuple[str, str | None, str]
"""A record by topic, key and value."""


@dataclass(slots=True, eq=False)
class Queue:
    """What was acknowledged of a key, in the order of that; a record once for each attempt."""

    records: list["Record"] = field(default_factory=list)
    lines: list[int] = field(default_factory=list)
    counts: list[int] = field(default_factory=list)
    """In how many places the record has to stand from that line on."""


@dataclass(slots=True, eq=False)
class Record:
    """One record, and all attempts at it."""

    name: Named
    queue: Queue
    begun: int
    """The line on which the first attempt began."""
    client: str
    attempts: int = 0
    """Those that may store it: they were not refused for certain."""
    acknowledged: int = 0
    """Attempts that were answered with success."""
    first_acknowledged: float = NEVER
    last_acknowledged: float = NEVER
    most: int = 0
    """In so many places of one stream it was delivered at most."""
    delivered: float = NEVER
    """The line on which it was delivered first."""
    batch: int = -1
    """The one attempt that has it, if others of the same key are in there too; else none."""
    index: int = 0
    """Its place in that attempt."""
    previous: "Record | None" = None
    """The one before it of the same key in that attempt."""
    stands: int = 0
    """In how many places it has to stand since its last acknowledgement."""
    latest: int = 0
    """The line on which the latest attempt began that was acknowledged."""
    more_delivered: list[int] | None = None
    """The lines on which it was first delivered in a second, third ... place of one stream."""
    final: int = 0
    """In how many places it stands in what was read to the end."""

    @property
    def ended(self) -> float:
        """The line by which it stood for certain in all its places."""
        return self.last_acknowledged if self.acknowledged == self.attempts else NEVER

    def due(self, line: float) -> int:
        """In how many places it has to stand from a line on."""
        stands = self.stands if self.last_acknowledged < line else self.first_acknowledged < line
        return max(stands, self.seen(line))

    def seen(self, line: float) -> int:
        """In how many places of one stream it was delivered before a line."""
        return (self.delivered < line) + bisect_left(self.more_delivered or (), line)

    def acknowledge(self, line: int, began: int) -> None:
        """An attempt that began on one line is answered with success on another."""
        self.acknowledged += 1
        self.last_acknowledged = line
        self.first_acknowledged = min(self.first_acknowledged, line)
        if began >= self.latest:
            # It adds one to those that were delivered before it began, whoever had sent them.
            self.stands = max(self.stands, self.seen(began)) + 1
            self.latest = began
        else:
            self.stands = max(self.stands, self.acknowledged)


@dataclass(slots=True)
class Ledger:
    """All records, by name and by key."""

    is_spread: bool = False
    """Whether each record without a key is a queue of its own."""
    records: dict[Named, Record] = field(default_factory=dict)
    queues: dict[tuple[str, str | None], Queue] = field(default_factory=dict)
    open: dict[int, tuple[int, list[Record]]] = field(default_factory=dict)
    """The attempts that have not ended: the line on which each began, and its records."""

    def begin(self, line: int, asked: Produce) -> None:
        """An attempt begins."""
        made = []
        last: dict[Queue, Record] = {}
        is_mixed = len(asked.records) > 1 and len({key for key, _ in asked.records}) < len(
            asked.records
        )
        for index, (key, value) in enumerate(asked.records):
            name = (asked.topic, key, value)
            record = self.records.get(name)
            if record is None:
                record = Record(name, self._queue(asked.topic, key), line, asked.client)
                self.records[name] = record
                if is_mixed:
                    record.batch, record.index = asked.id, index
                    record.previous = last.get(record.queue)
                    last[record.queue] = record
            else:
                record.batch = -1
            record.attempts += 1
            made.append(record)
        self.open[asked.id] = line, made

    def _queue(self, topic: str, key: str | None) -> Queue:
        """The queue in which a new record stands."""
        if key is None and self.is_spread:
            return Queue()
        queue = self.queues.get((topic, key))
        if queue is None:
            queue = self.queues[topic, key] = Queue()
        return queue

    def end(self, line: int, outcome: str, number: int) -> None:
        """An attempt ends. One that says nothing stays open for ever."""
        began, records = self.open.pop(number)
        for record in records:
            if outcome == "fail":
                record.attempts -= 1
            elif outcome == "ok":
                record.acknowledge(line, began)
                record.queue.records.append(record)
                record.queue.lines.append(line)
                record.queue.counts.append(record.stands)


Kind = Literal["lost", "duplicated", "reordered", "phantom", "position"]
CLAUSES: dict[Kind, str] = {
    "lost": "ROL-35",
    "duplicated": "RDG-14",
    "reordered": "RDG-14",
    "phantom": "RDG-35",
    "position": "RFR-33",
}
"""What each kind of anomaly breaks."""


@dataclass(frozen=True, slots=True)
class Anomaly:
    """Something that no queue for each key explains."""

    kind: Kind
    line: int
    """Where it shows."""
    text: str
    """Of a record, it begins with the record's value in quotes."""

    @property
    def value(self) -> str | None:
        """The value of the record that it is about, if it is about one."""
        found = re.match(r"""(['"])(?:\\.|[^\\])*?\1""", self.text)
        return None if found is None else str(literal_eval(found[0]))


def said(record: Record) -> str:
    """A record for people."""
    topic, key, value = record.name
    of = "without a key" if key is None else f"of key {key!r}"
    when = "" if record.first_acknowledged == NEVER else ", acknowledged"
    return f"{value!r} {of} in {topic} (sent by {record.client} on line {record.begun}{when})"


def sent_later(latest: dict[Queue, Record], record: Record) -> Record | None:
    """Note a delivery. Answers an earlier one of its key that was sent after this one had ended."""
    other = latest.setdefault(record.queue, record)
    if record.begun > other.begun:
        latest[record.queue] = record
    return other if record.ended < other.begun else None


def overtaken(record: Record, other: Record) -> str:
    """That a record is delivered behind one that it should precede."""
    is_together = record.batch >= 0 and record.batch == other.batch
    why = "of the same produce" if is_together else "which was sent later"
    return f"{said(record)} is delivered behind {said(other)}, {why}"


def times(count: int) -> str:
    """`once`, `twice`."""
    return {1: "once", 2: "twice"}.get(count, f"{count:,} times")


@dataclass(slots=True)
class Ending:
    """What the readings of a topic to its end show: what is missing there was lost."""

    topic: str = ""
    open: list[str] = field(default_factory=list)
    """The streams that somebody began to read to the end, and never came there."""
    until: int = 0
    """The line on which the first of the ends was asked for."""
    since: int = -1
    """What was sent up to this line may stand before where a reading to the end began."""
    excused: float = 0
    """So many records may be missing, as they were told as passed."""
    forgiven: set[Record] = field(default_factory=set)
    """Records that are taken for those."""
    unread: list[Record] = field(default_factory=list)
    """Records that are neither shown nor missing for certain."""

    def judge(self, record: Record, *, is_repeated: bool) -> Iterator[tuple[Record, Anomaly]]:
        """A record of the topic, whose places in what was read to the end were counted."""
        if record in self.forgiven:
            return
        due = record.due(NEVER if self.open else self.until)
        if due <= record.final:
            if record.acknowledged > (MOST if is_repeated and record.most else record.most):
                self.unread.append(record)
        elif self.excused >= 1:
            self.excused -= 1
        elif self.open or record.begun <= self.since:
            self.unread.append(record)
        else:
            text = f"{said(record)} is not in what was read to the end"
            if record.final:
                stands = f"{said(record)} stands {times(record.final)} in what was read to the end"
                how = "acknowledged" if record.acknowledged >= due else "delivered"
                text = f"{stands}, and was {how} {times(due)}"
            yield record, Anomaly("lost", self.until, text)


class Readings:
    """All that readers were given, and what it says of the records of a ledger."""

    is_repeated = False
    """Whether a page may hold again what was delivered before, so that nobody counts places."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._final: defaultdict[str, set[str]] = defaultdict(set)
        """For each topic the streams that somebody began to read to the end."""
        self.unplaced = 0
        """Pages from cursors that nobody was answered."""
        self.unread: list[Record] = []
        """Records that may be there or lost."""
        self.notes: list[str] = []
        """Why they are neither."""

    def _end(self, endings: Iterable[Ending]) -> Iterator[tuple[Record, Anomaly]]:
        """Judge each record by how its topic was read to the end."""
        topics = defaultdict(Ending, {each.topic: each for each in endings})
        for record in self._ledger.records.values():
            yield from topics[record.name[0]].judge(record, is_repeated=self.is_repeated)
        for _, ending in sorted(topics.items()):
            self.unread += ending.unread
            self.notes += (
                f"stream {stream} of {ending.topic} was not read to the end: "
                "no page of its final reading is empty"
                for stream in (ending.open if ending.unread else ())
            )


Stream = tuple[str, str]
"""A topic, and the name of one of its streams."""


def phantom(line: int, name: tuple[str, str | None, str], record: Record | None) -> Anomaly:
    """A record that nobody can have stored."""
    if record is not None:
        text = f"{said(record)} is delivered, and every attempt was refused for certain"
        return Anomaly("phantom", line, text)
    topic, key, value = name
    of = "without a key" if key is None else f"of key {key!r}"
    return Anomaly("phantom", line, f"{value!r} {of} is delivered in {topic}: nobody had sent it")
