"""Readings of a system that delivers at least once.

A page may hold again what its reader was given before, and a cursor may stand for several places,
such as one in each range of a topic. So a reading is a path of pages from cursor to cursor, and
what it was given of a key for the first time is the beginning of the queue of that key. The paths
are walked once all pages are there: each page once, and taken back on the way out.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import starmap

from malachi_model.checker.judge.history import START, Consume, Ended
from malachi_model.checker.judge.records import (
    MOST,
    Anomaly,
    Ending,
    Ledger,
    Queue,
    Readings,
    Record,
    Stream,
    overtaken,
    phantom,
    said,
    sent_later,
)

SEARCHES = 100
"""So often the names of records are looked up that one reader was given before a cursor, and
another was not. One is enough for a verdict."""


@dataclass(slots=True, eq=False)
class Page:
    """What was answered to one request."""

    line: int
    began: int
    origin: str
    records: tuple[Record, ...]
    cursor: str
    skipped: float
    is_final: bool
    previous: "Page | None" = None
    """The one that answered its cursor."""
    is_placed: bool = False
    """Whether a reading from the beginning leads to it."""


@dataclass(slots=True)
class Pages:
    """The pages of a stream by the cursor that each was asked with."""

    behind: defaultdict[str, list[Page]] = field(default_factory=lambda: defaultdict(list))
    last_final: Page | None = None
    """The page of a final reading that was asked for last; only an empty one is the end."""
    first: dict[str, tuple[int, int, Page | None]] = field(default_factory=dict)
    """The page that answered each cursor first, and the count and sum of its path."""
    since: int = -1
    """When the reading to the end began, if it began at a cursor that nobody was answered."""
    excused: float = 0
    """So many records were told as passed in the reading to the end."""


@dataclass(slots=True)
class Path:
    """What a reading was given up to a page."""

    places: dict[Queue, int] = field(default_factory=dict)
    """How far it is in each queue."""
    count: int = 0
    """How many records it was given, each counted once."""
    sum: int = 0
    """The sum of their hashes: two paths that were given other records differ in it."""
    left: float = 0
    """So many records were told as passed, and are not accounted for."""


@dataclass(slots=True)
class Step:
    """A page of a path, those that follow it, and what is to be taken back behind them."""

    following: Iterator[Page]
    page: Page | None
    places: dict[Queue, int]
    count: int
    sum: int
    left: float


class Redelivery(Readings):
    """All readings of all streams."""

    is_repeated = True

    def __init__(self, ledger: Ledger) -> None:
        super().__init__(ledger)
        self._streams: defaultdict[Stream, Pages] = defaultdict(Pages)
        self._queues: defaultdict[Queue, list[Record]] = defaultdict(list)
        self._places: dict[Record, int] = {}
        self._passed: dict[Record, int] = {}
        self._latest: dict[Queue, Record] = {}
        self._seen: dict[Queue, int] = {}
        self._missing: list[tuple[Record, Record, int]] = []
        self._searches = SEARCHES

    def asked(self, asked: Consume) -> int:
        """A page is asked for."""
        if asked.is_final:
            self._final[asked.topic].add(asked.stream)
        return 0

    def page(
        self, line: int, began: int, asked: Consume, known: int, got: Ended
    ) -> Iterator[Anomaly]:
        """A page was answered."""
        del known
        records = []
        for key, value in got.records:
            record = self._ledger.records.get((asked.topic, key, value))
            if record is None or record.attempts < 1:
                yield phantom(line, (asked.topic, key, value), record)
            else:
                records.append(record)
                record.delivered, record.most = min(record.delivered, line), 1
        pages = self._streams[asked.topic, asked.stream]
        to = asked.origin if got.cursor is None else got.cursor
        page = Page(line, began, asked.origin, tuple(records), to, got.skipped, asked.is_final)
        pages.behind[asked.origin].append(page)
        if asked.is_final and (pages.last_final is None or began > pages.last_final.began):
            pages.last_final = page

    def found(self) -> Iterator[tuple[Record, Anomaly]]:
        """What no queue for each key explains."""
        for pages in self._streams.values():
            yield from self._walk(pages)
        for record, line in self._passed.items():
            text = f"{said(record)} is passed, and another reader was given it"
            yield record, Anomaly("lost", line, text)
        yield from self._behind()
        yield from self._end(starmap(self._ending, self._final.items()))

    def _walk(self, pages: Pages) -> Iterator[tuple[Record, Anomaly]]:
        """Follow each path from the beginning of a stream."""
        path = Path()
        pages.first[START] = 0, 0, None
        beginning = Step(iter(pages.behind.get(START, ())), None, {}, 0, 0, 0)
        stack = [beginning]
        while stack:
            step = stack[-1]
            page = next(step.following, None)
            if page is None:
                stack.pop()
                path.places.update(step.places)
                path.count, path.sum, path.left = step.count, step.sum, step.left
                continue
            page.previous, page.is_placed = step.page, True
            places: dict[Queue, int] = {}
            step = Step(iter(()), page, places, path.count, path.sum, path.left)
            path.left += page.skipped
            for record in page.records:
                places.setdefault(record.queue, path.places.get(record.queue, 0))
                yield from self._take(path, page, record)
            if page is pages.last_final:
                self._reached(pages, path)
            known = pages.first.get(page.cursor)
            if known is None:
                pages.first[page.cursor] = path.count, path.sum, page
                step.following = iter(pages.behind.get(page.cursor, ()))
            elif path.count <= known[0] and path.sum != known[1]:
                self._compare(known[2], page, path)
            stack.append(step)
        self._left_over(pages)

    def _left_over(self, pages: Pages) -> None:
        """Pages behind cursors that nobody was answered: they show nothing of what was before."""
        others = [page for own in pages.behind.values() for page in own if not page.is_placed]
        answered: defaultdict[str, list[Page]] = defaultdict(list)
        for page in sorted(others, key=lambda each: each.line):
            answered[page.cursor].append(page)

        def before(page: Page) -> Page | None:
            """The page that had answered its cursor."""
            own = answered.get(page.origin, [])
            at = bisect_left(own, page.began, key=lambda each: each.line)
            return own[at - 1] if at else None

        self.unplaced += sum(before(page) is None for page in others)
        last = pages.last_final
        while last is not None and not last.is_placed:
            for record in last.records:
                record.final = MOST
            pages.excused += last.skipped
            pages.since, last = last.began, before(last)

    def _take(self, path: Path, page: Page, record: Record) -> Iterator[tuple[Record, Anomaly]]:
        """The next record of a page: one that was given before, or the next of its queue."""
        queue = self._queues[record.queue]
        at, place = path.places.get(record.queue, 0), self._places.get(record)
        if place is not None and place < at:
            if self._passed.pop(record, 0):
                text = f"{said(record)} comes later than where another reader was given it"
                yield record, Anomaly("reordered", page.line, text)
            return
        if place is None:
            place = self._places[record] = len(queue)
            queue.append(record)
            yield from self._look_before(page.line, record)
        if place - at <= path.left:
            path.left -= place - at
        else:
            for each in queue[at:place]:
                self._passed.setdefault(each, page.line)
        path.places[record.queue] = place + 1
        path.count += place + 1 - at
        path.sum += sum(map(hash, queue[at : place + 1]))

    def _look_before(self, line: int, record: Record) -> Iterator[tuple[Record, Anomaly]]:
        """Whether a record that is new in its queue comes behind all that it has to."""
        if other := sent_later(self._latest, record):
            yield record, Anomaly("reordered", line, overtaken(record, other))
        each = record.previous if record.batch >= 0 else None
        while each is not None and each not in self._places:
            self._missing.append((each, record, line))
            each = each.previous
        queue, at = record.queue, self._seen.get(record.queue, 0)
        while at < len(queue.lines) and queue.lines[at] < record.begun:
            if queue.records[at] not in self._places:
                self._missing.append((queue.records[at], record, line))
            at += 1
        self._seen[queue] = at

    def _behind(self) -> Iterator[tuple[Record, Anomaly]]:
        """What should come before another record: it came later, or never."""
        for each, record, line in self._missing:
            if each in self._places:
                if each.batch >= 0 and each.batch == record.batch:
                    yield each, Anomaly("reordered", line, overtaken(each, record))
            elif each.acknowledged:
                text = f"{said(each)} is missing before {said(record)}, which was sent later"
                yield each, Anomaly("lost", line, text)

    def _compare(self, each: Page | None, page: Page, path: Path) -> None:
        """Find what another reader was given before the cursor of a page, and this one was not."""
        if self._searches == 0:
            return
        self._searches -= 1
        missing = []
        while each is not None:
            missing += [
                record
                for record in each.records
                if self._places[record] >= path.places.get(record.queue, 0)
            ]
            each = each.previous
        if len(missing) > path.left:
            for record in missing:
                self._passed.setdefault(record, page.line)

    def _reached(self, pages: Pages, path: Path) -> None:
        """What the reading to the end was given."""
        for queue, place in path.places.items():
            for record in self._queues[queue][:place]:
                record.final = MOST
        pages.excused += path.left

    def _ending(self, topic: str, streams: set[str]) -> Ending:
        """How a topic was read to the end: the last page of that is empty."""
        read = {stream: self._streams[topic, stream] for stream in sorted(streams)}
        lasts = {stream: pages.last_final for stream, pages in read.items()}
        ends = {stream: page.began for stream, page in lasts.items() if page and not page.records}
        return Ending(
            topic,
            [stream for stream in read if stream not in ends],
            min(ends.values(), default=0),
            max(pages.since for pages in read.values()),
            sum(pages.excused for pages in read.values()),
        )

    def streams_of(self, queue: Queue) -> int:
        """In how many streams of a topic a queue was read: they are not told apart here."""
        return int(queue in self._queues)
