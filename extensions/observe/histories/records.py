"""Tracks the produced records, their attempts, and the times by which they were stored.

Topic, key and value identify a record. A client that sends it again makes another attempt, and each
attempt may store one copy. A time is a line number.

For example, a send of "a" times out, and its retry is acknowledged on line 9. The log may now hold
one or two copies of "a". The first is *due* from line 9 on: a read to the end must have it. A
second copy is allowed, and a third would be a duplicate.
"""

from bisect import bisect_left
from dataclasses import dataclass, field

from malachi_model.extensions.observe.histories import anomalies
from malachi_model.extensions.observe.histories.anomalies import NEVER, AffectedRecord, Send, Spot
from malachi_model.extensions.observe.histories.native import Produce, Promise

SENDS = 10
"""The most attempts to produce a record that the report of an anomaly lists."""
Name = tuple[str, str | None, str]
"""A record's topic, key and value."""


@dataclass(slots=True, eq=False)
class Attempt:
    """One produce call: an attempt to store each of its records."""

    client: anomalies.HistoryClient
    begun: int
    records: list[HistoryRecord]
    outcome: anomalies.Outcome = "lost"
    ended: int = 0

    def as_send(self) -> Send:
        """Describe this produce call as a `Send`, for the report of an anomaly."""
        ended = Spot(self.ended) if self.ended else None
        return Send(self.client, Spot(self.begun), self.outcome, ended)


@dataclass(slots=True, eq=False)
class KeyQueue:
    """The records that have the same key, and so must keep their order."""

    stored: list[RecordCopy] = field(default_factory=list)
    """This key's records that are known to be stored, sorted by the time by which each was."""


@dataclass(slots=True, eq=False)
class HistoryRecord:
    """A record that was sent or delivered."""

    name: Name
    queue: KeyQueue
    attempts: tuple[Attempt, ...] | list[Attempt] = ()
    copies: tuple[RecordCopy, ...] = ()
    """The copies of this record that the log may hold: one for each send that was not refused.

    They are in the order of the sends.
    """

    def for_report(self) -> AffectedRecord:
        """Return this record with its first `SENDS` attempts, for the report of an anomaly."""
        return AffectedRecord(*self.name, tuple(each.as_send() for each in self.attempts[:SENDS]))


@dataclass(slots=True, eq=False)
class RecordCopy:
    """One possible occurrence of a record in the log: each attempt to send it may store a copy."""

    record: HistoryRecord
    number: int
    """The index of this copy among the record's copies, from 0."""
    begun: int
    """The earliest time at which the copy can have been stored."""
    is_single: bool
    """Whether only one attempt can have stored the record."""
    batch: Attempt | None = None
    """The produce call that stored this copy of the record, if only one call can have done so."""
    index: int = 0
    """The record's index in the batch of the produce call that stored it."""
    previous: RecordCopy | None = None
    """The stored record with the same key that comes before this one in its batch, if known."""
    is_acknowledged: bool = False
    delivered: float = NEVER
    """The time of the copy's first delivery."""
    last_asked: int = 0
    """The start time of the latest consume call that returned this copy of the record."""
    due: float = NEVER
    """The time from which every read to the stream's end must include this copy of the record.

    It is the time of its acknowledgement, or of its first delivery by a consume call not marked as
    final, whichever is earlier.
    """
    stored: float = NEVER
    """When this copy of the record was first known to be stored: acknowledged or delivered."""
    is_in_final: bool = False
    """Whether a read to the stream's end, made after all produces, received this record copy."""

    @property
    def all_stored_by(self) -> float:
        """The time by which all copies of the record had been stored; `NEVER` if it is unknown."""
        return self.stored if self.is_single else NEVER

    def precedes(self, other: RecordCopy) -> bool:
        """Return whether the produce calls prove that this record was stored before `other`.

        It was if it comes first in the same batch, or was stored before the other record was first
        sent.
        """
        if self.batch is not None and self.batch is other.batch:
            return self.index < other.index
        return self.all_stored_by < other.record.copies[0].begun


class Ledger:
    """All records of a history, by topic, key and value."""

    def __init__(self, promise: Promise) -> None:
        self._promise = promise
        self.records: dict[Name, HistoryRecord] = {}
        self._queues: dict[tuple[str, str | None], KeyQueue] = {}
        self._attempts: list[Attempt] = []

    def intern_record(self, topic: str, key: str | None, value: str) -> HistoryRecord:
        """Return the record with this topic, key and value, adding it to the ledger if new."""
        name = topic, key, value
        record = self.records.get(name)
        if record is None:
            queue = self._queues.get((topic, key))
            if queue is None or self._may_go_anywhere(name):
                queue = self._queues[topic, key] = KeyQueue()
            record = self.records[name] = HistoryRecord(name, queue)
        return record

    def _may_go_anywhere(self, name: Name) -> bool:
        """Return whether a record has no key and the header lets such records go to any stream."""
        return name[1] is None and self._promise.without_key == "spread"

    def begin_produce(self, line: int, call: Produce) -> Attempt:
        """Add a produce call and its records; return its `Attempt`, whose outcome is set later."""
        records = [self.intern_record(call.topic, key, value) for key, value in call.records]
        attempt = Attempt(call.client, line, records)
        for record in records:
            if isinstance(record.attempts, list):
                record.attempts.append(attempt)
            else:  # a tuple is smaller, and most records are sent once
                record.attempts = [*record.attempts, attempt] if record.attempts else (attempt,)
        self._attempts.append(attempt)
        return attempt

    def make_copies(self) -> None:
        """Give each record one possible copy in the log for each send that was not refused.

        Call this once the outcomes of all produce calls are known.
        """
        for record in self.records.values():
            begins = [each.begun for each in record.attempts if each.outcome != "fail"]
            record.copies = tuple(
                RecordCopy(record, number, begun, len(begins) == 1)
                for number, begun in enumerate(begins)
            )

    def compute_stored_times(self) -> None:
        """Compute by when each copy of a record was stored. Call it once all deliveries are in."""
        for record in self.records.values():
            self._mark_acknowledged(record)
            for copy in record.copies:
                copy.stored = min(copy.due, copy.delivered)
                if copy.number and self._may_go_anywhere(record.name):
                    copy.due = copy.stored = NEVER  # it may be in another stream than the first
                if copy.stored < NEVER:
                    record.queue.stored.append(copy)
        for queue in self._queues.values():
            queue.stored.sort(key=lambda each: each.stored)
        for attempt in self._attempts:
            if attempt.outcome != "fail" and len(attempt.records) > 1:
                link_batch(attempt)

    def _mark_acknowledged(self, record: HistoryRecord) -> None:
        """Mark the copies of a record that acknowledged sends prove, and set when each is due.

        Each acknowledged send proves one more copy than had been delivered before it began.
        """
        copies = record.copies[:1] if self._promise.allows_repeats else record.copies
        answers = sorted(
            (each.ended, each.begun) for each in record.attempts if each.outcome == "ok"
        )
        proven = latest_begin = 0
        for number, (ended, begun) in enumerate(answers[: len(copies)]):
            copies[number].is_acknowledged = True
            proven_before = proven
            proven = max(proven, number + 1)
            if begun >= latest_begin:
                delivered_before = bisect_left(
                    copies, float(begun), key=lambda each: each.delivered
                )
                proven, latest_begin = max(proven_before, delivered_before) + 1, begun
            for copy in copies[proven_before:proven]:
                copy.due = min(copy.due, ended)


def link_batch(attempt: Attempt) -> None:
    """Link each record of a produce call to the previous stored one of its key in that call."""
    last: dict[KeyQueue, RecordCopy] = {}
    for index, record in enumerate(attempt.records):
        copy = record.copies[0]
        if copy.is_single:
            copy.batch, copy.index = attempt, index
        elif attempt.outcome != "ok" or attempt.ended > record.copies[1].begun:
            continue  # another attempt may have stored the first copy
        copy.previous = last.get(record.queue)
        if copy.stored < NEVER:
            last[record.queue] = copy
