"""What was produced: each record with its attempts, and the times by which it was stored.

Topic, key and value identify a record. A client that sends it again makes another attempt, and each
attempt may store one copy. A time is the number of a line.
"""

from bisect import bisect_left
from dataclasses import dataclass, field

from malachi_model.checker.judge.anomalies import NEVER, Client, Outcome, Send, Spot, Subject
from malachi_model.checker.judge.history import Produce, Promise

SENDS = 10
"""An anomaly lists so many attempts of its record."""
Name = tuple[str, str | None, str]


@dataclass(slots=True, eq=False)
class Attempt:
    """One produce call."""

    client: Client
    begun: int
    records: list["Record"]
    outcome: Outcome = "lost"
    ended: int = 0

    def send(self) -> Send:
        """Return the attempt as an anomaly names it."""
        ended = Spot(self.ended) if self.ended else None
        return Send(self.client, Spot(self.begun), self.outcome, ended)


@dataclass(slots=True, eq=False)
class Queue:
    """The records of one key."""

    stored: list["Copy"] = field(default_factory=list)
    """The copies that were certainly stored, in the order of `Copy.stored`."""


@dataclass(slots=True, eq=False)
class Record:
    """A record that was sent or delivered."""

    name: Name
    queue: Queue
    attempts: tuple[Attempt, ...] | list[Attempt] = ()
    copies: tuple["Copy", ...] = ()
    """One for each attempt that was not refused, in the order in which they would be stored."""

    def subject(self) -> Subject:
        """Return the record as an anomaly names it."""
        return Subject(*self.name, tuple(each.send() for each in self.attempts[:SENDS]))


@dataclass(slots=True, eq=False)
class Copy:
    """The first, second, ... place that a record may have in its queue."""

    record: Record
    number: int
    """From 0."""
    begun: int
    """It was not stored before this time."""
    is_single: bool
    """Whether only one attempt can have stored the record."""
    batch: Attempt | None = None
    """The attempt of a single copy."""
    index: int = 0
    """Its place in that attempt."""
    previous: "Copy | None" = None
    """The stored copy of the same key before it in its attempt, if that attempt is known."""
    is_acknowledged: bool = False
    delivered: float = NEVER
    """When it was delivered first."""
    last_asked: int = 0
    """When the last page that holds it was asked for."""
    due: float = NEVER
    """When it was acknowledged, or delivered outside the final readings, whichever came first."""
    stored: float = NEVER
    """When it was acknowledged or delivered, whichever came first."""
    is_in_final: bool = False
    """Whether a final reading holds it."""

    @property
    def ended(self) -> float:
        """Return the time after which no copy of the record was stored."""
        return self.stored if self.is_single else NEVER

    def precedes(self, other: "Copy") -> bool:
        """Return whether the produce calls show that it is before every copy of another record."""
        if self.batch is not None and self.batch is other.batch:
            return self.index < other.index
        return self.ended < other.record.copies[0].begun


class Ledger:
    """All records, by name."""

    def __init__(self, promise: Promise) -> None:
        self._promise = promise
        self.records: dict[Name, Record] = {}
        self._queues: dict[tuple[str, str | None], Queue] = {}
        self._attempts: list[Attempt] = []

    def record(self, topic: str, key: str | None, value: str) -> Record:
        """Return the record of this name. One that nobody sent has no attempts."""
        name = topic, key, value
        record = self.records.get(name)
        if record is None:
            queue = self._queues.get((topic, key))
            if queue is None or self._is_spread(name):
                queue = self._queues[topic, key] = Queue()
            record = self.records[name] = Record(name, queue)
        return record

    def _is_spread(self, name: Name) -> bool:
        return name[1] is None and self._promise.without_key == "spread"

    def begin(self, line: int, asked: Produce) -> Attempt:
        """Note that a produce call begins. The caller sets its outcome."""
        records = [self.record(asked.topic, key, value) for key, value in asked.records]
        attempt = Attempt(asked.client, line, records)
        for record in records:
            if isinstance(record.attempts, list):
                record.attempts.append(attempt)
            else:  # a tuple is smaller, and most records are sent once
                record.attempts = [*record.attempts, attempt] if record.attempts else (attempt,)
        self._attempts.append(attempt)
        return attempt

    def make_copies(self) -> None:
        """Give each record its copies, once all outcomes are known."""
        for record in self.records.values():
            begins = [each.begun for each in record.attempts if each.outcome != "fail"]
            record.copies = tuple(
                Copy(record, number, begun, len(begins) == 1) for number, begun in enumerate(begins)
            )

    def settle(self) -> None:
        """Work out when each copy was stored, once all deliveries are known."""
        for record in self.records.values():
            self._acknowledge(record)
            for copy in record.copies:
                copy.stored = min(copy.due, copy.delivered)
                if copy.number and self._is_spread(record.name):
                    copy.due = copy.stored = NEVER  # it may be in another stream than the first
                if copy.stored < NEVER:
                    record.queue.stored.append(copy)
        for queue in self._queues.values():
            queue.stored.sort(key=lambda each: each.stored)
        for attempt in self._attempts:
            if attempt.outcome != "fail" and len(attempt.records) > 1:
                link_batch(attempt)

    def _acknowledge(self, record: Record) -> None:
        """An acknowledged attempt adds a copy to those that were delivered before it began."""
        copies = record.copies[:1] if self._promise.is_repeating else record.copies
        answers = sorted(
            (each.ended, each.begun) for each in record.attempts if each.outcome == "ok"
        )
        count = latest = 0
        for number, (ended, begun) in enumerate(answers[: len(copies)]):
            copies[number].is_acknowledged = True
            before, count = count, max(count, number + 1)
            if begun >= latest:
                seen = bisect_left(copies, float(begun), key=lambda each: each.delivered)
                count, latest = max(before, seen) + 1, begun
            for copy in copies[before:count]:
                copy.due = min(copy.due, ended)


def link_batch(attempt: Attempt) -> None:
    """Note the order of the records of one produce call."""
    last: dict[Queue, Copy] = {}
    for index, record in enumerate(attempt.records):
        copy = record.copies[0]
        if copy.is_single:
            copy.batch, copy.index = attempt, index
        elif attempt.outcome != "ok" or attempt.ended > record.copies[1].begun:
            continue  # another attempt may have stored the first copy
        copy.previous = last.get(record.queue)
        if copy.stored < NEVER:
            last[record.queue] = copy
