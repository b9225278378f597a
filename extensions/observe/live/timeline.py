"""Extracts a timeline from a run's history: calls, latencies, faults and each record's events."""

from array import array
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import orjson

from malachi_model.checker.support.wording import counted
from malachi_model.extensions.observe.histories.anomalies import Anomaly, shorten
from malachi_model.extensions.observe.histories.native import OUTCOMES
from malachi_model.extensions.observe.live.frames import Fields

BUCKETS = 100
DELIVERIES = 8
"""The most deliveries of a record that the report lists, besides those that show the anomaly."""
ENDS = {"ok": "acknowledged", "fail": "refused, so not stored", "lost": "outcome unknown"}


class FaultSpan(NamedTuple):
    """The time span of a fault in seconds, from the start of its command until it is undone."""

    name: str
    node: str
    began: float
    ended: float
    error: str
    undo_began: float | None = None
    """When the command `undo` was started; None for a one-time action."""
    do_ended: float | None = None
    has_stopped_node: bool = False
    """Whether a node that answered a probe just before the fault stopped answering during it."""

    @property
    def in_effect(self) -> float:
        """From when the fault was certainly on. A command such as `ssh` needs time to act."""
        if self.undo_began is None or self.do_ended is None:
            return self.began  # a one-time action may be over when its command ends
        return self.do_ended

    def overlaps(self, since: float, until: float) -> bool:
        """Return whether the fault was on at any time from `since` to `until`, in seconds."""
        return self.began <= until and since <= self.ended


def recorded_lines(path: Path) -> Iterator[tuple[Fields, Fields | None]]:
    """Yield each line that `HistoryRecorder` wrote, and the start of the call that it ends, if any.

    Each line gets its number as `line`, and the end of a call also its `outcome`.
    """
    under_way: dict[int, Fields] = {}
    with path.open("rb") as file:
        for number, line in enumerate(map(orjson.loads, file), 1):
            line["line"] = number
            if "invoke" in line:
                under_way[line["invoke"]] = line
            call = None
            for outcome in line.keys() & OUTCOMES:
                line["outcome"] = outcome
                call = under_way.pop(line[outcome])
            yield line, call


def note_fault(spans: list[FaultSpan], line: Fields) -> None:
    """Update `spans` from a history's fault line: add a new span, or end the last of its kind."""
    seconds = line["time"] / 1000
    if line["phase"] == "begin":
        spans.append(FaultSpan(line["fault"], line["node"], seconds, seconds, ""))
    else:
        named = line["fault"], line["node"]
        newest_first = reversed(range(len(spans)))
        at = next(at for at in newest_first if (spans[at].name, spans[at].node) == named)
        undo_began = line["undo_time"] / 1000 if "undo_time" in line else None
        do_ended = line["done_time"] / 1000 if "done_time" in line else None
        spans[at] = spans[at]._replace(
            ended=seconds,
            error=line.get("error", ""),
            undo_began=undo_began,
            do_ended=do_ended,
            has_stopped_node="stopped" in line,
        )


class RecordEvent(NamedTuple):
    """One thing that happened to a record, such as its send or a delivery."""

    line: int
    seconds: float
    text: str
    kind: str = ""
    """The kind of the event, for highlighting: `anomaly`, `fault`, or empty for any other."""


def _event_at(line: Fields, text: str, kind: str = "") -> RecordEvent:
    return RecordEvent(line["line"], line["time"] / 1000, text, kind)


@dataclass(slots=True, eq=False)
class RecordLife:
    """Everything that happened to the record of one anomaly, for the HTML report."""

    anomaly: Anomaly
    moments: list[RecordEvent] = field(default_factory=list)
    deliveries: int = 0

    @property
    def unlisted(self) -> int:
        """Return how many deliveries of the record the HTML report leaves out for brevity."""
        return max(0, self.deliveries - DELIVERIES)


class Timeline:
    """Collects the data for the charts in one pass over a history that `HistoryRecorder` wrote."""

    def __init__(self, path: Path, seconds: float, anomalies: Sequence[Anomaly]) -> None:
        self.seconds = max(seconds, 0.001)
        self.buckets = max(1, min(BUCKETS, int(seconds * 4)))
        self.calls: defaultdict[str, Counter[int]] = defaultdict(Counter)
        """For each outcome, the number of calls that ended in each time bucket."""
        self.latencies: defaultdict[tuple[str, int], array[float]] = defaultdict(lambda: array("f"))
        """The latencies of successful calls in milliseconds, by kind of call and time bucket."""
        self.errors: Counter[tuple[str, str, str]] = Counter()
        """The number of errors, by kind of call, outcome and error text."""
        self.faults: list[FaultSpan] = []
        self.lives = [RecordLife(each) for each in anomalies]
        self._by_value: defaultdict[str | None, list[RecordLife]] = defaultdict(list)
        self._by_line: defaultdict[int, list[RecordLife]] = defaultdict(list)
        self._fault_moments: list[RecordEvent] = []
        for life in self.lives:
            anomaly = life.anomaly
            self._by_value[anomaly.value].append(life)
            seen = sorted(each.spot for each in anomaly.sightings.values())[:DELIVERIES]
            for number in {each.line for each in (*seen, *anomaly.related)}:
                self._by_line[number].append(life)
        for line, call in recorded_lines(path):
            if call:
                self._count_call(call, line)
                self._note_end(call, line)
            elif "invoke" in line:
                self._note_start(line)
            elif "fault" in line:
                note_fault(self.faults, line)
                text = f"fault {line['phase']}s: {line['fault']} {line['node']}"
                self._fault_moments.append(_event_at(line, text, "fault"))
        for life in self.lives:
            self._add_faults(life)

    def _count_call(self, call: Fields, answer: Fields) -> None:
        """Count a finished call in its time bucket, with its latency or its error."""
        bucket = min(self.buckets - 1, int(answer["time"] / 1000 / self.seconds * self.buckets))
        outcome = answer["outcome"]
        self.calls[outcome][bucket] += 1
        if outcome == "ok":
            self.latencies[call["op"], bucket].append(answer["time"] - call["time"])
        else:
            self.errors[call["op"], outcome, answer["error"]] += 1

    def _tracked_records_in(self, line: Fields) -> Iterator[RecordLife]:
        """Yield the `RecordLife` of each anomaly whose record occurs in this history line."""
        if self.lives:
            for record in line.get("records", ()):
                yield from self._by_value.get(record["value"], ())

    def _note_start(self, call: Fields) -> None:
        """When a send or commit begins, add it to the events of each anomaly that it concerns."""
        for life in self._tracked_records_in(call):
            text = f"{call['client']} sends it to {call['node']}"
            life.moments.append(_event_at(call, text))
        if "cursor" in call:
            for life in self._by_line.get(call["line"], ()):
                text = f"{call['client']} commits {call['cursor']} through {call['node']}"
                life.moments.append(_event_at(call, text))

    def _note_end(self, call: Fields, answer: Fields) -> None:
        """Add the end of a call to the timelines of the anomalies that it concerns."""
        number = answer["line"]
        for life in self._tracked_records_in(call):
            error = f" ({answer['error']})" if "error" in answer else ""
            life.moments.append(_event_at(answer, ENDS[answer["outcome"]] + error))
        if call["op"] == "produce":
            return
        who = f"{call['client']} through {call['node']}"
        # A read is listed if the anomaly cites its line, or if it is one of the record's first
        # deliveries.
        copies = Counter(self._tracked_records_in(answer))
        named = self._by_line.get(number, [])
        for life in {*copies, *named}:
            life.deliveries += life not in named
            if life in named or life.deliveries <= DELIVERIES:
                is_seen = any(each.spot.line == number for each in life.anomaly.sightings.values())
                text = f"{who} {_answer_in_words(answer, copies[life])}"
                life.moments.append(_event_at(answer, text, "anomaly" if is_seen else ""))

    def _add_faults(self, life: RecordLife) -> None:
        """Add to a record's events the first few faults between its sending and its anomaly."""
        first = min((each.line for each in life.moments), default=0)
        before = sum(each.line < first for each in self._fault_moments)
        # Starts and ends alternate. After an odd number, a fault is on, so include its start.
        since = self._fault_moments[before - before % 2 :]
        life.moments += [each for each in since if each.line < life.anomaly.line][: 2 * DELIVERIES]
        life.moments.sort()


def _answer_in_words(answer: Fields, copies: int) -> str:
    """Describe the answer to a read, which holds a tracked record `copies` times."""
    if "records" not in answer:
        return f"is answered the position {answer.get('cursor')}"
    if not (records := answer["records"]):
        return "gets an empty page" + (f" ({answer['error']})" if "error" in answer else "")
    page = f"a page of {counted(len(records), 'record')}"
    if copies:
        return f"gets it{'' if copies == 1 else f' {copies} times'} in {page}"
    return f"gets {page} without it, which ends with {shorten(records[-1]['value'])!r}"
