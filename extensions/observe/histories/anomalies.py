"""The result of judging a history: anomalies, their records and readers, and coverage counts.

A *history* lists the calls of clients and their results. An *anomaly* is a result that no correct
log could give. For example, "b" is acknowledged, and three readers reach the end without it. That
is one anomaly of the kind `lost`, with three *sightings*.
"""

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import (
    Checklist,
    Failed,
    Item,
    Passed,
    Untested,
    conclude,
)
from malachi_model.checker.support.wording import counted, listed

Kind = Literal["lost", "duplicated", "reordered", "phantom", "position"]
MEANINGS = {
    "lost": "A reading lacks a record that was acknowledged, or that another reading has.",
    "duplicated": "A reading has a record more often than it was sent.",
    "reordered": "A reading has two records of one key in another order than they were sent in, or"
    " than another reading has them in.",
    "phantom": "A reading has a record that nobody sent, or whose every send was refused.",
    "position": "A consumer group gets a position that it never committed, or an older one than the"
    " same node had acknowledged.",
}
"""What each kind of anomaly means. A reading is what one client read of one stream."""
HISTORY_PROTOCOL = "guarantees of any log protocol"
"""What a verdict names as the protocol, since a history shows nothing of a broker's insides."""
HISTORY_CLAIM = "no record was lost, duplicated or reordered"
"""What a pass shows if each record was sent once."""
Outcome = Literal["ok", "fail", "lost"]
"""How a call ended: it succeeded, it was certainly refused, or its result is unknown."""
NEVER = float("inf")
"""The timestamp of an event that never happens, or is not known to happen."""
LONGEST = 100
"""The most characters of a value or a name that a report shows."""


ADVICE = " into the header"
"""The last words of each note that advises the user to change the history's header."""


def shorten(text: str) -> str:
    """Return a text unchanged if short, else its first `LONGEST` characters and its length."""
    return text if len(text) <= LONGEST else f"{text[:LONGEST]}... ({len(text):,} characters)"


class Spot(NamedTuple):
    """The file and the line number of an input line. `file` is empty if there is one file."""

    line: int
    file: str = ""

    def __str__(self) -> str:
        return f"line {self.line} of {self.file}" if self.file else f"line {self.line}"


class HistoryClient(NamedTuple):
    """A client's name, and the node that the client asked, if the history names that node."""

    name: str
    node: str | None = None

    def __str__(self) -> str:
        return shorten(self.name) + ("" if self.node is None else f" through {shorten(self.node)}")


class Sighting(NamedTuple):
    """One observation of an anomaly: which reader saw it, in which stream, on which line."""

    spot: Spot
    reader: HistoryClient
    stream: str


class Send(NamedTuple):
    """An attempt to produce a record."""

    producer: HistoryClient
    spot: Spot
    outcome: Outcome
    ended: Spot | None = None


class AffectedRecord(NamedTuple):
    """The record that an anomaly is about."""

    topic: str
    key: str | None
    value: str
    sends: tuple[Send, ...] = ()
    """The first few attempts to produce the record."""
    offset: int | None = None

    def __str__(self) -> str:
        text = repr(shorten(self.value))
        if self.key is not None:
            text += f" of key {shorten(self.key)!r}"
        if self.offset is not None:
            text += f" at offset {self.offset}"
        text += f" in {shorten(self.topic)}"
        if not self.sends:
            return text
        acknowledged = ", acknowledged" * any(each.outcome == "ok" for each in self.sends)
        producer, spot, *_ = self.sends[0]
        return f"{text} (sent by {shorten(producer.name)} on {spot}{acknowledged})"


@dataclass(slots=True)
class Anomaly:
    """A wrong result that a reader saw, such as a lost, duplicated or reordered record."""

    kind: Kind
    record: AffectedRecord | None
    how: str
    """The report's description of what the first reader saw of this anomaly."""
    sightings: dict[HistoryClient, Sighting]
    """For each reader that saw the anomaly, where it first saw it."""
    related: tuple[Spot, ...] = ()
    """The other input lines that the description in `how` refers to."""

    @property
    def first(self) -> Sighting:
        """Return the earliest observation of the anomaly: its input line, reader and stream."""
        return min(self.sightings.values(), key=lambda each: each.spot)

    @property
    def line(self) -> int:
        """Return the number of the input line on which a reader first saw the anomaly."""
        return self.first.spot.line

    @property
    def value(self) -> str | None:
        """Return the untruncated value of the anomaly's record, if the anomaly has a record."""
        return None if self.record is None else self.record.value

    @property
    def text(self) -> str:
        """Return the anomaly as a sentence."""
        return self.how if self.record is None else f"{self.record} {self.how}"


class Anomalies:
    """Collects one anomaly for each kind and record, however many readers saw it."""

    def __init__(self) -> None:
        self._found: dict[tuple[Kind, Hashable], tuple[Spot, Anomaly]] = {}

    def add(
        self,
        kind: Kind,
        about: Hashable,
        record: AffectedRecord | None,
        sighting: Sighting,
        how: str,
        *related: Spot,
    ) -> None:
        """Record a sighting of an anomaly; `how` describes it and cites the lines `related`.

        Observations with the same `kind` and the same `about`, usually the record, form one
        anomaly.
        """
        first, known = self._found.get((kind, about), (sighting.spot, None))
        sightings = {} if known is None else known.sightings
        # Sightings come in any order. Keep each reader's earliest, and describe the earliest of
        # all.
        if sighting.spot <= sightings.get(sighting.reader, sighting).spot:
            sightings[sighting.reader] = sighting
        if known is None or sighting.spot < first:
            self._found[kind, about] = sighting.spot, Anomaly(kind, record, how, sightings, related)

    def has(self, kind: Kind, about: Hashable) -> bool:
        """Return whether an anomaly of this kind is recorded for `about`, such as a record."""
        return (kind, about) in self._found

    def sorted_by_line(self) -> list[Anomaly]:
        """Return the anomalies, sorted by the input line on which each was first seen."""
        return [each for _, each in sorted(self._found.values(), key=lambda each: each[0])]


class TooMuchWorkError(Exception):
    """Raised when judging a history takes far more work than is normal for its size."""

    def __str__(self) -> str:
        return "too many readers lack too many records: not all of them were compared"


class Effort:
    """A work budget that keeps the checker's time and memory proportional to the input's size.

    It matters when many readers lack many records.
    """

    FREE = 5_000_000
    """The budget that any history has, however small it is."""
    PER_RECORD = 30
    KEPT = 10
    """How much of the work budget it costs to remember one missing record for the report."""

    def __init__(self, records: int) -> None:
        self._left = self.FREE + self.PER_RECORD * records

    def spend(self, steps: int = 1) -> None:
        """Subtract `steps` units from the work budget. Raises TooMuchWorkError if overdrawn."""
        self._left -= steps
        if self._left < 0:
            raise TooMuchWorkError


@dataclass(slots=True)
class HistoryVerdict:
    """The result of judging a history."""

    events: int = 0
    faults: int = 0
    """The number of lines in the history that note a fault, such as a killed node."""
    calls: defaultdict[str, Counter[Outcome]] = field(default_factory=lambda: defaultdict(Counter))
    """For each kind of call, the number of calls with each outcome."""
    produced: int = 0
    """The number of records in all produce calls."""
    acknowledged: int = 0
    """The number of records in produce calls that succeeded."""
    confirmed: int = 0
    """The number of acknowledged records that some reader received."""
    delivered: int = 0
    """The number of records in the pages that readers received."""
    skipped: int = 0
    """The number of records that readers did not get because a page reported a skip.

    Only final readings count: those that read a stream to its end after all produces.
    """
    unread: int = 0
    """The number of records for which the history does not show if they are stored or lost."""
    earlier: int = 0
    """The number of delivered records that are older than the history, and so not judged."""
    unplaced: int = 0
    """How many reads start at a cursor whose position the history does not show.

    A read is one reader's sequence of pages, linked by their cursors.
    """
    final_readings: int = 0
    finished_readings: int = 0
    """How many times a reader read a stream to its end after all produces had ended."""
    anomalies: list[Anomaly] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    """Remarks for the report that help the user to understand the verdict."""
    cut: str = ""
    """Why the file counts as truncated; empty if it is complete."""
    unfinished: str = ""
    """Why the checker gave up; empty if it finished."""
    unclear: list[str] = field(default_factory=list)
    """A message for each place where the input neither proves nor rules out an anomaly."""
    left_out: list[Untested] = field(default_factory=list)
    """The optional checks that this input does not allow."""

    @property
    def is_empty(self) -> bool:
        """Return whether no record was sent or read."""
        return not self.produced and not self.delivered

    def doubts(self) -> Iterable[str]:
        """Yield the reasons why the verdict would be undecided even without any anomaly."""
        if self.unfinished:
            yield self.unfinished
        yield from self.unclear
        if self.unread:
            them = "it" if self.unread == 1 else "them"
            records = counted(self.unread, "record")
            yield f"{records} may be lost: no reading to the end shows {them}"
        elif not self.acknowledged:
            yield "nothing was acknowledged"
        elif not self.confirmed:
            yield "no acknowledged record was delivered"

    def checklist_items(self, name: str = "the history") -> list[Item]:
        """Return what failed, passed or stayed untested; reports call the history `name`."""
        items: list[Item] = []
        if self.anomalies:
            items.append(Failed(name, anomalies_phrase(self.anomalies)))
        if self.cut:
            items.append(Untested("the end of the history", self.cut, Exit.USAGE))
        if self.is_empty:
            items.append(Untested(name, "no record was sent or read", Exit.NOTHING))
        else:
            items += [Untested(name, doubt) for doubt in self.undecided_reasons()]
        if not items:
            items.append(Passed(name, self.confirmed, "acknowledged record"))
        if self.earlier:
            records = counted(self.earlier, "older record")
            items.append(Untested(records, "sent before the history began", is_optional=True))
        return [*items, *self.left_out]

    def undecided_reasons(self) -> list[str]:
        """Return the doubts to report, without those that may only follow from an anomaly."""
        is_worth_reporting = self.unread or self.unfinished or not (self.anomalies or self.is_empty)
        return list(self.doubts()) if is_worth_reporting else []

    def checklist(self, name: str = "the history") -> Checklist:
        """Return the checklist of a command that judges nothing but this history."""
        # A correct history may have duplicates, if a producer has retried a send.
        claim = "the clients saw no anomaly, such as a lost record"
        return Checklist(HISTORY_PROTOCOL, claim, self.checklist_items(name))

    def exit(self) -> Exit:
        """Return the exit code that this history has by itself."""
        return conclude(self.checklist()).exit_code


def anomalies_phrase(anomalies: Iterable[Anomaly]) -> str:
    """Return a phrase such as `the clients' reads show 2 lost records and 1 wrong position`."""
    counts = Counter(anomaly.kind for anomaly in anomalies)
    parts = [
        counted(count, "wrong position" if kind == "position" else f"{kind} record")
        for kind, count in sorted(counts.items())
    ]
    return f"the clients' reads show {listed(parts)}"
