"""Logs with offsets, as clients of Kafka and of its like saw them, as events for the judge.

The judge knows a queue for each key and no offsets. One partition becomes a topic of its own with
one key, because a partition has one order. What the offsets prove is told in the order of events:
a record that was acknowledged at a lower offset is sent before one at a higher offset.
"""

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.inputs import UnreadableError, read_lines, rereadable
from malachi_model.checker.judge.history import START, Consume, Ended, Event, HistoryError, Produce

NEVER = float("inf")
GAP = 2**-20
"""Told as passed beside the records that were acknowledged: others may have stood there too."""
STRANGER = "a producer that did not log it"


class Spot(NamedTuple):
    """A line of a file."""

    file: str
    line: int


class Moment(int):
    """A place in the order of events, which people read as a line of a file."""

    spot: Spot

    def __str__(self) -> str:
        return str(self.spot.line)


class FarMoment(Moment):
    """The same where there are several files."""

    def __str__(self) -> str:
        return f"{self.spot.line} of {self.spot.file}"


class OneKey(str):
    """The key of every record of a partition: messages leave it out."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "\0"


ONE_KEY = OneKey("one")


def without_key(text: str) -> str:
    """A message of the judge without the key that no tool wrote."""
    return text.replace(f" of key {ONE_KEY!r}", "")


@dataclass(slots=True)
class Sent:
    """An attempt to append one record."""

    client: str
    value: str
    spot: Spot
    outcome: str = "lost"
    """As in a native history: `ok`, `fail` or `lost`."""
    offset: int | None = None
    clock: int = 0
    """Attempts with one clock have an order in time, by when they began and ended."""
    began: int = 0
    ended: float = NEVER


@dataclass(slots=True)
class Run:
    """What a client was given of a partition without a jump of its position."""

    client: str
    is_from_start: bool = False
    """Whether its first page certainly begins where the partition does."""
    pages: list[tuple[Spot, list[tuple[int, str]]]] = field(default_factory=list)
    """Offsets and values, with the line on which each page stands."""

    @property
    def first(self) -> int:
        """The lowest offset from which it read."""
        return -1 if self.is_from_start else self.pages[0][1][0][0]

    @property
    def last(self) -> int:
        """The highest offset that it was given."""
        return max((at for _, page in self.pages for at, _ in page), default=-1)


@dataclass(slots=True)
class Log:
    """One partition."""

    name: str
    sent: list[Sent] = field(default_factory=list)
    runs: list[Run] = field(default_factory=list)
    end: float | None = None
    """The highest offset that was there when somebody read to the end; none if nobody did."""
    is_sent_known: bool = True
    """Whether every attempt was written down, so that other records can have no sender."""


@dataclass(slots=True)
class Converted:
    """What a tool wrote, ready for the judge."""

    logs: list[Log]
    lines: int
    """How many lines or operations were read."""
    files: int = 1
    notes: list[str] = field(default_factory=list)
    """What the reader has to know about the verdict."""

    @property
    def delivered(self) -> int:
        """How many records were given to clients."""
        return sum(len(page) for log in self.logs for run in log.runs for _, page in run.pages)

    def events(self) -> Iterator[tuple[int, Event]]:
        """The events, partition by partition."""
        return Writer(has_many_files=self.files > 1).events(self.logs)


class Writer:
    """Writes partitions down as events."""

    def __init__(self, *, has_many_files: bool) -> None:
        self._moment = FarMoment if has_many_files else Moment
        self._orders = count(1)
        self._calls = count(1)

    def events(self, logs: Iterable[Log]) -> Iterator[tuple[int, Event]]:
        """All events: of each partition first what was sent, then what was read."""
        for log in logs:
            names = Names(log)
            yield from self._sent(log, names)
            yield from self._read(log, names)
            if log.end is not None:
                yield from self._read_to_the_end(log, names, log.end)

    def _at(self, spot: Spot) -> Moment:
        """The next moment."""
        moment = self._moment(next(self._orders))
        moment.spot = spot
        return moment

    def _sent(self, log: Log, names: "Names") -> Iterator[tuple[int, Event]]:
        late = []
        for each in in_order(log.sent):
            call = next(self._calls)
            records = ((ONE_KEY, names.of(each)),)
            yield self._at(each.spot), Produce(call, each.client, log.name, records)
            if each.outcome == "ok" and each.offset is None:
                late.append((each.spot, call))
            else:
                yield self._at(each.spot), Ended(each.outcome, call)
        for spot, call in late:
            yield self._at(spot), Ended("ok", call)

    def _read(self, log: Log, names: "Names") -> Iterator[tuple[int, Event]]:
        stored = stored_in(log)
        for run, stream, before in packed(log.runs):
            passed: float = 0
            if not run.is_from_start and run.first > before + 1:
                skipped = bisect_left(stored, run.first) - bisect_right(stored, before)
                passed = max(skipped, 0) + GAP
            for spot, page in run.pages:
                records = tuple(names.at(offset, value) for offset, value in page)
                yield from self._page(log, stream, spot, records, passed)
                passed = 0

    def _read_to_the_end(self, log: Log, names: "Names", end: float) -> Iterator[tuple[int, Event]]:
        """One reading of all that anybody was given and that was there at the end."""
        stream = Stream("everything that was read")
        cells = {
            (offset, names.at(offset, value)): spot
            for run in log.runs
            for spot, page in run.pages
            for offset, value in page
            if offset <= end
        }
        found = sorted(cells.items())
        last = found[-1][1] if found else log.sent[-1].spot if log.sent else Spot("", 0)
        yield from self._page(log, stream, last, tuple(name for (_, name), _ in found), 0)
        yield from self._page(log, stream, last, (), 0, is_final=True)

    def _page(
        self,
        log: Log,
        stream: "Stream",
        spot: Spot,
        names: tuple[str, ...],
        passed: float,
        *,
        is_final: bool = False,
    ) -> Iterator[tuple[int, Event]]:
        call = next(self._calls)
        asked = Consume(call, stream.name, log.name, stream.name, stream.cursor, is_final)
        yield self._at(spot), asked
        if names or not stream.pages:
            stream.pages += 1
        records = tuple((ONE_KEY, name) for name in names)
        yield self._at(spot), Ended("ok", call, records, stream.cursor, passed)


@dataclass(slots=True)
class Stream:
    """Runs that one reader could have made, one behind the other."""

    name: str
    pages: int = 0

    @property
    def cursor(self) -> str:
        """Where the next page begins."""
        return f"page {self.pages}" if self.pages else START


def packed(runs: Iterable[Run]) -> Iterator[tuple[Run, Stream, int]]:
    """Runs with the streams in which they are told, and the offset up to which each had come.

    A run goes on where an earlier one of the same client ended, so that few streams are compared.
    """
    free: defaultdict[str, list[tuple[int, int, Stream]]] = defaultdict(list)
    made: Counter[str] = Counter()
    for run in sorted(runs, key=lambda each: each.first):
        if not run.pages:
            continue
        streams = free[run.client]
        at = bisect_left(streams, (run.first, -1))
        if run.is_from_start or not at:
            made[run.client] += 1
            again = f" ({made[run.client]})" if made[run.client] > 1 else ""
            stream, before = Stream(run.client + again), -1
        else:
            before, _, stream = streams.pop(at - 1)
        yield run, stream, before
        place = (max(run.last, before), id(stream), stream)
        streams.insert(bisect_left(streams, place[:2]), place)


def stored_in(log: Log) -> list[int]:
    """The offsets that were acknowledged."""
    return sorted(
        each.offset for each in log.sent if each.outcome == "ok" and each.offset is not None
    )


def in_order(sent: list[Sent]) -> list[Sent]:
    """Attempts in the order of their offsets, those without one in front.

    Where one was acknowledged before another one was sent, it comes first whatever the offsets
    say: the judge finds the contradiction.
    """
    placed = sorted(
        (each for each in sent if each.offset is not None and each.outcome != "fail"),
        key=lambda each: each.offset or 0,
    )
    ranks: dict[int, int] = {id(each): rank for rank, each in enumerate(placed)}
    by_clock = defaultdict(list)
    for each in placed:
        by_clock[each.clock].append(each)
    for same in by_clock.values():
        same.sort(key=lambda each: each.began)
        begins = [each.began for each in same]
        lowest = [len(placed)] * (len(same) + 1)
        for at in range(len(same) - 1, -1, -1):
            lowest[at] = min(lowest[at + 1], ranks[id(same[at])])
        for each in same:
            behind = lowest[bisect_right(begins, each.ended)]
            ranks[id(each)] = min(ranks[id(each)], behind)
    placed.sort(key=lambda each: (ranks[id(each)], each.ended))
    others = [each for each in sent if id(each) not in ranks]
    return others + placed


class Names:
    """What the judge calls each record: its value, with the offset where a value is not unique."""

    def __init__(self, log: Log) -> None:
        self._at: dict[tuple[int, str], str] = {}
        attempts: defaultdict[str, list[Sent]] = defaultdict(list)
        for each in log.sent:
            attempts[each.value].append(each)
        cells = {pair for run in log.runs for _, page in run.pages for pair in page}
        known = {
            (each.offset, each.value)
            for each in log.sent
            if each.offset is not None and each.outcome != "fail"
        }
        free = {
            value: sorted(
                (each for each in found if each.offset is None or each.outcome == "fail"),
                key=lambda each: ("fail", "lost", "ok").index(each.outcome),
            )
            for value, found in attempts.items()
        }
        unknown: dict[str, list[int]] = {}
        for offset, value in sorted(cells - known):
            if free.get(value):
                free[value].pop().offset = offset
            elif value in attempts:
                unknown.setdefault(value, []).append(offset)
            elif not log.is_sent_known:
                log.sent.append(Sent(STRANGER, value, Spot("", 0), offset=offset))
        self._shared = {value for value, found in attempts.items() if len(found) > 1}
        for value, offsets in unknown.items():
            places = [each.offset for each in attempts[value] if each.offset is not None]
            for offset in offsets:
                far = {abs(at - offset): at for at in places}
                self._at[offset, value] = self._named(value, far[min(far)] if far else None)

    def _named(self, value: str, offset: int | None) -> str:
        if value not in self._shared:
            return value
        return f"{value} (no offset)" if offset is None else f"{value} (offset {offset})"

    def of(self, sent: Sent) -> str:
        """The record of an attempt."""
        return self._named(sent.value, sent.offset)

    def at(self, offset: int, value: str) -> str:
        """The record that was delivered at an offset."""
        return self._at.get((offset, value)) or self._named(value, offset)


LINE_BYTES = 256 << 20
"""The longest line that is read: a whole history may stand on one."""
HEAD = 1 << 16
"""So many bytes are looked at to find out what a file is."""


@dataclass(frozen=True, slots=True)
class Source:
    """A file under the name that people know it by."""

    path: Path
    name: str
    label: str = ""
    """A short name, for places of which there are many."""

    def head(self) -> bytes:
        """The first bytes. Raises HistoryError."""
        try:
            with self.path.open("rb") as file:
                return file.read(HEAD)
        except OSError as error:
            raise HistoryError(f"{self.name} cannot be read: {error.strerror}") from None

    def lines(self) -> Iterator[tuple[int, bytes]]:
        """Its lines that are not blank, in UTF-8, with their numbers. Raises HistoryError."""
        try:
            for number, line in read_lines(self.path, LINE_BYTES):
                yield number, line[:-2] + b"\n" if line.endswith(b"\r\n") else line
        except UnreadableError as error:
            raise self.error(error.line, str(error)) from None

    def error(self, line: int | None, said: str) -> HistoryError:
        """What is wrong with a line, or with the file."""
        if line is None:
            return HistoryError(f"{self.name} cannot be read: {said}")
        return HistoryError(f"{self.name}, line {line}: {said}")


@contextmanager
def opened(paths: Sequence[Path]) -> Iterator[list[Source]]:
    """Files by their paths; `-` is standard input. Raises HistoryError."""
    for at, path in enumerate(paths):
        if any(path.exists() and path.samefile(each) for each in paths[:at] if each.exists()):
            raise HistoryError(f"{path} is given twice: name each file once")
    labels = [path.name for path in paths]
    if len(set(labels)) < len(labels):
        labels = list(map(str, paths))
    with ExitStack() as stack:
        sources = []
        for path, label in zip(paths, labels, strict=True):
            names = ("standard input",) * 2 if str(path) == "-" else (str(path), label)
            try:
                sources.append(Source(stack.enter_context(rereadable(path)), *names))
            except UnreadableError as error:
                raise HistoryError(f"{names[0]} cannot be read: {error}") from None
        yield sources
