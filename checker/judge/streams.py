"""A stream as its readers saw it: one row of records, and cursors that are places in it."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from malachi_model.checker.judge.history import START, Consume, Ended
from malachi_model.checker.judge.records import (
    Anomaly,
    Ending,
    Kind,
    Ledger,
    Queue,
    Readings,
    Record,
    Stream,
    overtaken,
    phantom,
    said,
    sent_later,
    times,
)
from malachi_model.checker.wording import counted


@dataclass(frozen=True, slots=True)
class Place:
    """Where a cursor stands in a row."""

    row: "Row"
    at: int
    left: float = 0
    """How many reported skips are not yet matched to records of the row."""


@dataclass(frozen=True, slots=True)
class End:
    """A reading to the end was given an empty page: nothing stands behind this place."""

    at: int
    left: float
    """So many records were told as passed there."""
    began: int
    """The line on which the page was asked for."""
    answered: int
    known: int
    """So many records of the row had been delivered when the page was asked for."""


@dataclass(slots=True, eq=False)
class Row:
    """A stretch of a stream that was read without a gap."""

    topic: str
    stream: str
    since: int
    """The line on which this reading began: what was sent earlier may be missing from the row.
    -1 if it starts at the beginning of the stream."""
    records: list[Record] = field(default_factory=list)
    places: dict[Record, int] = field(default_factory=dict)
    """The last place of each record."""
    repeats: dict[Record, int] = field(default_factory=dict)
    """In how many places a record stands that stands in several."""
    holes: dict[int, float] = field(default_factory=dict)
    """Before these places records were told as passed."""
    excused: float = 0
    """How many missing records reported skips still excuse."""
    forgiven: set[Record] = field(default_factory=set)
    """The missing records that were excused so."""
    latest: dict[Queue, Record] = field(default_factory=dict)
    """For each key the record in the row that was sent last."""
    seen: dict[Queue, int] = field(default_factory=dict)
    """For each key how many of the acknowledged records were looked for."""
    furthest: dict[tuple[int, Queue], Record] = field(default_factory=dict)
    """For each batch and key the record in the row that stood last in the batch."""
    missing: list[tuple[Record, int, Record, int]] = field(default_factory=list)
    """A missing record, how often it should stand there, the record that came without it, and
    the line that shows it."""
    passed: dict[Record, int] = field(default_factory=dict)
    """Records that one reader was given and another was not, and the line that shows it."""
    replaced: dict[Record, tuple[Record, int]] = field(default_factory=dict)
    """Records in whose place another one came to stand, and the line that shows it."""
    ends: dict[int, End] = field(default_factory=dict)
    """The last end that was found at each place, as long as no final reading has more there."""
    again: list[tuple[int, int, int]] = field(default_factory=list)
    """Stretches that were delivered after an end was found, with the line that asked for them."""
    reached: int = 0
    """How far the reading to the end has come."""

    @property
    def is_whole(self) -> bool:
        """Whether it begins where the stream does."""
        return self.since < 0

    @property
    def until(self) -> int:
        """The line on which a reading to the end asked for more and there was none; 0 without."""
        return max((end.began for end in self.ends.values()), default=0)

    @property
    def is_patchy(self) -> bool:
        """Whether some of its records were told as passed."""
        return bool(self.holes)

    def append(self, line: int, record: Record) -> Iterator[Anomaly]:
        """A record is seen for the first time at the end of the row."""
        count = self._placed(record)
        if count > record.attempts:
            yield Anomaly("duplicated", line, f"{said(record)} is delivered {times(count)}")
        elif count > record.most:
            record.most = count
            if record.more_delivered is not None:
                record.more_delivered.append(line)
            elif count > 1:
                record.more_delivered = [line]
        record.delivered = min(record.delivered, line)
        if other := sent_later(self.latest, record) or self._later_in_batch(record):
            yield Anomaly("reordered", line, f"{overtaken(record, other)}, in stream {self.stream}")
        self._look_for_missing(line, record)

    def count(self, record: Record) -> int:
        """In how many places a record stands."""
        return self.repeats.get(record, 1) if record in self.places else 0

    def _placed(self, record: Record) -> int:
        """Put a record at the end; in how many places it stands then."""
        count = 1
        if record in self.places:
            count = self.repeats[record] = self.repeats.get(record, 1) + 1
        self.places[record] = len(self.records)
        self.records.append(record)
        return count

    def replace(self, at: int, line: int, other: Record) -> None:
        """Remove the records from a place on: a later reader got another one there."""
        for record in self.records[at:]:
            self.replaced[record] = other, line
            count = self.repeats.pop(record, 1)
            if count == 1:
                self.places.pop(record, None)
            elif count > 2:  # noqa: PLR2004 # it still stands in several places
                self.repeats[record] = count - 1
        del self.records[at:]

    def _later_in_batch(self, record: Record) -> Record | None:
        """A later record of the same batch and key that came before."""
        if record.batch < 0:
            return None
        place = record.batch, record.queue
        other = self.furthest.get(place, record)
        if record.index < other.index:
            return other
        self.furthest[place] = record
        return None

    def _look_for_missing(self, line: int, record: Record) -> None:
        """What was acknowledged before this record was sent stands before it."""
        each = record.previous if record.batch >= 0 else None
        while each is not None and each not in self.places:
            if each.batch >= 0:
                self._look_for(line, each, 1, record)
            each = each.previous
        queue = record.queue
        at = self.seen.get(queue, 0)
        if at == len(queue.lines) or queue.lines[at] >= record.begun:
            return
        while at < len(queue.lines) and queue.lines[at] < record.begun:
            self._look_for(line, queue.records[at], queue.counts[at], record)
            at += 1
        self.seen[queue] = at

    def _look_for(self, line: int, due: Record, count: int, record: Record) -> None:
        """One of them."""
        if self.count(due) >= count or due.begun <= self.since:
            return
        if due in self.forgiven:
            return
        if self.excused >= 1:
            self.excused -= 1
            self.forgiven.add(due)
        else:
            self.missing.append((due, count, record, line))

    def lost(self) -> Iterator[tuple[Record, Anomaly]]:
        """What one reader was not given in its place, and what never came."""
        of = f"in stream {self.stream}"
        for each, line in self.passed.items():
            text = f"{said(each)} is passed {of}, and another reader was given it"
            yield each, Anomaly("lost", line, text)
        for each, (other, line) in self.replaced.items():
            if each not in self.places:
                text = f"{said(each)} was delivered {of}, and now {said(other)} stands there"
                yield each, Anomaly("lost", line, text)
        for each, count, record, line in self.missing:
            if each.acknowledged and self.count(each) < count:
                text = f"{said(each)} is missing before {said(record)}, which was sent later"
                if count > 1:
                    text += f", {times(count)} as it was acknowledged"
                yield each, Anomaly("lost", line, f"{text}, {of}")

    def moved(self) -> Iterator[tuple[Record, Anomaly]]:
        """Records that one reader was given between others that another one had in a row."""
        told = set()
        for each, (other, line) in self.replaced.items():
            if each in self.places and other not in told:
                told.add(other)
                text = f"{said(other)} comes in between others that a reader had in a row"
                yield other, Anomaly("reordered", line, text)

    def gone(self) -> Iterator[tuple[Record, int]]:
        """What was delivered and is not in a later reading to the end, nor delivered after it."""
        if not any(end.known > end.at + end.left for end in self.ends.values()):
            return
        last = [0] * len(self.records)
        for start, to, began in sorted(self.again, key=lambda each: each[2]):
            last[start:to] = [began] * (min(to, len(last)) - start)
        ends = sorted(self.ends.values(), key=lambda end: end.at, reverse=True)
        latest: End | None = None
        left = 0.0
        for at, record in enumerate(self.records):
            while ends and ends[-1].at <= at:
                end = ends.pop()
                if latest is None or end.began > latest.began:
                    latest, left = end, end.left
            if latest is None or at >= latest.known or last[at] > latest.answered:
                continue
            if left >= 1:
                left -= 1
            else:
                yield record, latest.began


def differing(rows: Iterable[Row]) -> Iterator[tuple[Record, Anomaly]]:
    """Streams of a topic that share a key have the same records of it, as far as they go."""
    whole: defaultdict[str, list[Row]] = defaultdict(list)
    for row in rows:
        if row.is_whole:
            whole[row.topic].append(row)
    by_key: defaultdict[Queue, list[tuple[Row, list[Record]]]] = defaultdict(list)
    for own in whole.values():
        if len(own) == 1:
            continue
        for row in own:
            found: defaultdict[Queue, list[Record]] = defaultdict(list)
            for record in row.records:
                found[record.queue].append(record)
            for queue, records in found.items():
                by_key[queue].append((row, records))
    for shared in by_key.values():
        shared.sort(key=lambda each: (each[0].is_patchy, -len(each[1])))
        longest, reference = shared[0]
        for row, records in shared[1:]:
            is_patchy = row.is_patchy or longest.is_patchy
            yield from (swapped if is_patchy else parted)(longest, reference, row, records)


def parted(
    longest: Row, reference: list[Record], row: Row, records: list[Record]
) -> Iterator[tuple[Record, Anomaly]]:
    """Where one stream leaves the other, neither of them with a gap that was told."""
    for at, (first, second) in enumerate(zip(reference, records, strict=False)):
        if first is not second:
            is_there = any(each is first for each in records[at:])
            kind: Kind = "reordered" if is_there else "lost"
            text = f"{said(first)} comes before {said(second)} in stream {longest.stream}"
            yield first, Anomaly(kind, int(second.delivered), f"{text}, and not in {row.stream}")
            return


def swapped(
    longest: Row, reference: list[Record], row: Row, records: list[Record]
) -> Iterator[tuple[Record, Anomaly]]:
    """Two records that come in two orders, where there are gaps that were told."""
    places = {id(record): at for at, record in enumerate(reference)}
    last = -1
    for record in records:
        at = places.get(id(record), last)
        if at < last:
            text = f"{said(record)} comes later in stream {row.stream} than in {longest.stream}"
            yield record, Anomaly("reordered", int(record.delivered), text)
            return
        last = at


class SingleDelivery(Readings):
    """All streams, and the places that their cursors stand for."""

    def __init__(self, ledger: Ledger) -> None:
        super().__init__(ledger)
        self._rows: list[Row] = []
        self._places: dict[Stream, dict[str, Place]] = {}

    def asked(self, asked: Consume) -> int:
        """A page is asked for; how many records of its row are known by then."""
        if not asked.is_final:
            return 0
        self._final[asked.topic].add(asked.stream)
        place = self._places.get((asked.topic, asked.stream), {}).get(asked.origin)
        if place is None:
            return 0
        place.row.reached = max(place.row.reached, place.at)
        return len(place.row.records)

    def page(
        self, line: int, began: int, asked: Consume, known: int, got: Ended
    ) -> Iterator[Anomaly]:
        """A page was answered; `known` is what `asked` said."""
        places = self._places.setdefault((asked.topic, asked.stream), {})
        place = places.get(asked.origin)
        if place is None:
            place = places[asked.origin] = self._begun(asked, began)
        walk = Walk(place, got.skipped, line)
        start = walk.at
        for key, value in got.records:
            record = self._ledger.records.get((asked.topic, key, value))
            if record is None or record.attempts < 1:
                yield phantom(line, (asked.topic, key, value), record)
            else:
                yield from walk.take(record)
        if walk.row.ends and walk.at > start:
            walk.row.again.append((start, walk.at, began))
        if asked.is_final:
            walk.final(start, began, known, is_empty=not got.records)
        if got.cursor is not None:
            yield from walk.end(places, got.cursor)

    def _begun(self, asked: Consume, began: int) -> Place:
        """A reading begins at the beginning, or at a cursor that nobody had been answered."""
        is_whole = asked.origin == START
        self.unplaced += not is_whole
        row = Row(asked.topic, asked.stream, -1 if is_whole else began)
        self._rows.append(row)
        return Place(row, 0)

    def found(self) -> Iterator[tuple[Record, Anomaly]]:
        """What shows only at the end. One record may be told as lost for several reasons."""
        for row in self._rows:
            yield from row.lost()
            yield from row.moved()
        yield from differing(self._rows)
        endings = [self._ending(topic, streams) for topic, streams in self._final.items()]
        for ending, rows in endings:
            yield from gone(ending, rows)
        yield from self._end(ending for ending, _ in endings)

    def _ending(self, topic: str, streams: set[str]) -> tuple[Ending, list[Row]]:
        """How a topic was read to the end, and the rows of those streams."""
        by_stream: dict[str, list[Row]] = {stream: [] for stream in sorted(streams)}
        for row in self._rows:
            if row.topic == topic and row.stream in streams:
                by_stream[row.stream].append(row)
        rows = [row for own in by_stream.values() for row in own]
        ended = {stream: [row for row in own if row.ends] for stream, own in by_stream.items()}
        ending = Ending(
            topic,
            [stream for stream, own in ended.items() if not own],
            min((max(row.until for row in own) for own in ended.values() if own), default=0),
            max((min(row.since for row in own) for own in ended.values() if own), default=-1),
            sum(row.excused for row in rows),
        )
        return ending, rows

    def streams_of(self, queue: Queue) -> int:
        """In how many streams records of a queue were read."""
        return len({row.stream for row in self._rows if queue in row.latest})


def gone(ending: Ending, rows: Iterable[Row]) -> Iterator[tuple[Record, Anomaly]]:
    """What streams had and have no more. Count what stands in them."""
    for row in rows:
        missing: Counter[Record] = Counter()
        for record, line in row.gone():
            missing[record] += 1
            text = f"{said(record)} was delivered in stream {row.stream}"
            text += ", and is gone where it was read to the end"
            yield record, Anomaly("lost", line, text)
        ending.forgiven |= row.forgiven
        if row.ends:
            for record in row.places:
                record.final = max(record.final, row.count(record) - missing[record])
        else:
            for record, count in Counter(row.records[: row.reached]).items():
                record.final = max(record.final, count)


class Walk:
    """One page, record by record, from the place of its cursor."""

    def __init__(self, place: Place, skipped: float, line: int) -> None:
        self.row = place.row
        self.at = min(place.at, len(self.row.records))
        self._left = place.left + skipped
        self._line = line

    def take(self, record: Record) -> Iterator[Anomaly]:
        """The next record of the page."""
        records = self.row.records
        if self.at < len(records):
            if records[self.at] is record:
                self.at += 1
                return
            if record in self.row.places:
                yield from self._elsewhere(record)
                return
            if not self._skip_rest():
                if self.row.holes.get(self.at, 0) >= 1:
                    return
                self.row.replace(self.at, self._line, record)
        self._told()
        yield from self.row.append(self._line, record)
        self.at += 1

    def _skip_rest(self) -> bool:
        """Skip the rest of the row if enough skips were reported; answer whether it did."""
        behind = len(self.row.records) - self.at
        if behind > self._left:
            return False
        self._left -= behind
        self.at += behind
        return True

    def _told(self) -> None:
        """What was told as passed may be missing at the end of the row."""
        if self._left:
            self.row.excused += self._left
            self.row.holes[self.at] = self._left
            self._left = 0

    def _elsewhere(self, record: Record) -> Iterator[Anomaly]:
        """A record that another reader was given in another place."""
        records = self.row.records
        place = self.row.places[record]
        if self.row.count(record) > 1:
            later = range(self.at, len(records))
            place = next((at for at in later if records[at] is record), 0)
        if place >= self.at:
            self._pass(place)
            self.at = place + 1
        elif self.row.passed.pop(record, 0):
            text = f"{said(record)} comes later than where another reader was given it"
            yield Anomaly("reordered", self._line, text)
        else:
            yield Anomaly("duplicated", self._line, f"{said(record)} is delivered again")

    def _pass(self, place: int) -> None:
        """Records that another reader was given are not in this page."""
        passed = place - self.at
        if passed <= self._left:
            self._left -= passed
            return
        for each in self.row.records[self.at : place]:
            self.row.passed.setdefault(each, self._line)

    def final(self, start: int, began: int, known: int, *, is_empty: bool) -> None:
        """The page belongs to a reading to the end, which an empty one finds."""
        row = self.row
        row.reached = max(row.reached, self.at)
        if is_empty and self._skip_rest():
            self._told()
        if row.ends:
            for at in range(start, self.at):
                if at in row.ends and row.ends[at].answered < began:
                    del row.ends[at]
        if is_empty:
            row.ends[self.at] = End(self.at, self._left, began, self._line, known)

    def end(self, places: dict[str, Place], cursor: str) -> Iterator[Anomaly]:
        """The cursor of the page."""
        known = places.get(cursor)
        if known is None or known.row is not self.row:
            places[cursor] = Place(self.row, self.at, self._left)
        elif known.at > self.at:
            self._pass(min(known.at, len(self.row.records)))
        elif known.at + known.left < self.at:
            again = counted(self.at - known.at, "record")
            text = f"in stream {self.row.stream}, a page's cursor lies {again} before its end"
            yield Anomaly("duplicated", self._line, text)
