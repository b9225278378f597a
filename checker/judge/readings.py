"""Readings: the chains of pages that readers got, linked by their cursors.

Each page is linked to the page that returned its cursor. The pages of a stream form trees, since a
reader may ask twice with one cursor. A reading is a path from a root. Readings are never merged, so
an anomaly in one is what its reader really saw.
"""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import IntEnum, auto

from malachi_model.checker.judge.anomalies import NEVER, Client, Sighting, Spot
from malachi_model.checker.judge.history import START, Consume, Ended, Promise
from malachi_model.checker.judge.records import Copy, Queue, Record


class Gap(IntEnum):
    """A reason why a reading may legitimately lack records. Reasons are tried in this order."""

    RESUMED = auto()
    """The cursor is unknown, and may lie after records that another group member received."""
    UNCOUNTED = auto()
    """The page reports a skip, but not its size."""
    COUNTED = auto()
    """The page reports how many records it skips."""
    OUTSIDE = auto()
    """The reading begins at a cursor whose position is unknown."""
    RETENTION = auto()
    """Retention may have removed the oldest records without a report."""


@dataclass(slots=True, eq=False)
class Page:
    """A consume call and the page of records that it returned."""

    reader: Client
    stream: "Stream"
    began: int
    is_final: bool
    parent: "Page | None"
    gaps: tuple[Gap, ...]
    """The reasons why records may be missing before or inside this page."""
    line: int = 0
    records: tuple[Record, ...] = ()
    cursor: str | None = None
    skipped: float = 0
    root: int = 0
    """The line of the first page of the reading that this page belongs to."""
    digest: int | None = None
    """A hash of all records of the reading so far, in any order; None after a gap."""
    children: tuple["Page", ...] | list["Page"] = ()
    is_end: bool = False
    """Whether this is an empty final page, after which its reader got no further page."""
    leads_to_final: bool = False
    """Whether this page is part of a reading that leads to a final call."""

    def sighting(self) -> Sighting:
        """Return the page's line, reader and stream, for use in an anomaly."""
        return Sighting(Spot(self.line), self.reader, self.stream.name)


@dataclass(slots=True, eq=False)
class Stream:
    """The pages of one stream."""

    topic: str
    name: str
    promise: Promise
    roots: list[Page] = field(default_factory=list)
    final_readers: dict[Client, None] = field(default_factory=dict)
    """The readers that asked for a final page, as an ordered set."""
    disputes: dict[str, dict[int, Page]] = field(default_factory=dict)
    """The cursors that readings reached with different records, with a page for each digest."""
    commits: dict[str, int] = field(default_factory=dict)
    """The last two clients that committed a position, each with the line where it began."""
    _answered: dict[str, Page] = field(default_factory=dict)
    """For each cursor, the first page without a gap that returned it."""
    _handed: dict[str | None, Page | None] = field(default_factory=dict)
    """For each cursor, the page that another reader continues from; None if it is ambiguous."""
    _own: defaultdict[Client, dict[str | None, Page]] = field(
        default_factory=lambda: defaultdict(dict)
    )
    """For each reader and cursor, the last page that returned that cursor to the reader.

    The key None holds its last page of all. A reader without a node means that client through any
    node.
    """
    _begun: dict[tuple[str, Record], Page] = field(default_factory=dict)
    """The pages without a known cursor, by their reader and first record."""

    def committed(self, client: str, line: int) -> None:
        """Note that a client begins to commit a position."""
        others = [each for each in self.commits.items() if each[0] != client]
        self.commits = dict([*others[-1:], (client, line)])

    def ask(self, line: int, asked: Consume) -> Page:
        """Return a new, still empty page for a consume call that begins."""
        reader, parent = asked.client, self._parent(asked)
        gaps: tuple[Gap, ...] = ()
        if asked.origin is None:
            since = parent.line if parent else 0
            is_moved = any(name != reader.name and at > since for name, at in self.commits.items())
            gaps = (Gap.RESUMED,) if is_moved or not asked.is_final else ()
        elif parent is None and asked.origin != START:
            gaps = (Gap.OUTSIDE,)
        if self.promise.retention == "unreported" and not (parent and parent.is_final):
            gaps += (Gap.RETENTION,)
        if asked.is_final:
            self.final_readers[reader] = None
            lead_to_final(parent)
        return Page(reader, self, line, asked.is_final, parent, gaps)

    def _parent(self, asked: Consume) -> Page | None:
        """Return the page that a call continues: the reader's own, or else another reader's."""
        origin = asked.origin
        own = self._own[asked.client].get(origin)
        if origin == START:
            return own
        latest = self._own[Client(asked.client.name)].get(origin)
        if origin is None and asked.is_final and latest is not None and latest.is_final:
            return own
        if latest is not None:
            return own if own is not None and own.root != latest.root else latest
        return self._handed.get(origin)

    def answer(
        self, line: int, page: Page, origin: str | None, got: Ended, records: tuple[Record, ...]
    ) -> None:
        """Fill a page with its answer, and link it into its reading."""
        page.line, page.records, page.cursor = line, records, got.cursor
        if got.skipped == NEVER:
            page.gaps += (Gap.UNCOUNTED,)
        elif got.skipped:
            page.gaps, page.skipped = (*page.gaps, Gap.COUNTED), got.skipped
        if origin is None and records and not self.promise.is_repeating:
            self._go_back(page)
        self._link(page)
        page.is_end = page.is_final and not records
        page.leads_to_final = page.is_final
        own, anywhere = self._own[page.reader], self._own[Client(page.reader.name)]
        own[None] = anywhere[None] = page
        if origin == START:
            own.pop(START, None)
        if page.cursor == START:
            if not records and (origin == START or page.parent is None):
                own[START] = page
        elif page.cursor is not None:
            own[page.cursor] = anywhere[page.cursor] = page
            self._compare(page.cursor, page)

    def _go_back(self, page: Page) -> None:
        """Give a page without a cursor the parent of an earlier page with the same first record."""
        first = page.records[0]
        if len(first.attempts) == 1:
            page.parent = self._begun.setdefault((page.reader.name, first), page).parent

    def _link(self, page: Page) -> None:
        parent = page.parent
        before = 0 if parent is None else parent.digest
        if before is not None and not page.gaps:
            page.digest = before + sum(hash(each.name) for each in page.records)
        if parent is None:
            page.root = page.line
            self.roots.append(page)
            return
        page.root = parent.root
        if isinstance(parent.children, list):
            parent.children.append(page)
        else:  # a tuple is smaller, and most pages have one child
            parent.children = [*parent.children, page] if parent.children else (page,)
        if parent.reader == page.reader and (page.is_final or page.records):
            parent.is_end = False

    def _compare(self, cursor: str, page: Page) -> None:
        """Note whether another reading got other records before the same cursor."""
        handed = self._handed.setdefault(cursor, page)
        if page.digest is None or self.promise.is_repeating:  # there a cursor is several places
            return
        first = self._answered.setdefault(cursor, page)
        if first.digest is not None and first.digest != page.digest:
            self.disputes.setdefault(cursor, {first.digest: first}).setdefault(page.digest, page)
        if handed is not None and handed.digest != page.digest and not page.is_final:
            self._handed[cursor] = page if handed.digest is None else None


def lead_to_final(page: Page | None) -> None:
    """Mark a page and its ancestors as leading to a final call."""
    while page is not None and not page.leads_to_final:
        page.leads_to_final, page = True, page.parent


@dataclass(slots=True, eq=False)
class Delivery:
    """The delivery of one copy of a record within a reading."""

    copy: Copy
    page: Page
    at: int
    """The number of copies that the reading got before this one."""
    previous: "Delivery | None"
    """The previous delivery with the same key."""
    latest: Copy
    """The copy that was sent last among those delivered so far with this key."""
    oldest: float
    """The earliest `Copy.ended` among the copies of this key since the last gap."""


@dataclass(slots=True, eq=False)
class Missing:
    """A record copy that a reading should have received by a certain page, but did not."""

    copy: Copy
    page: Page
    before: Copy | None = None
    """The later copy whose delivery revealed the gap. None at a cursor or at the end."""
    witness: Page | None = None
    """A page of another reading that shows the copy's position, if the produce calls do not."""
    excuse: Gap | None = None
    came: bool = False
    """Whether the reading received the copy later."""


class Reading:
    """The records that a reader has received up to a page.

    `walk` moves this state through the trees of pages of a stream.
    """

    def __init__(self) -> None:
        self.followed: dict[Copy, tuple[Delivery, ...]] = {}
        """For each copy, the deliveries of its key that directly preceded it in any reading.

        `restore` does not undo this.
        """
        self.got: dict[Copy, Delivery] = {}
        self.last: dict[Queue, Delivery] = {}
        self.missing: dict[Copy, Missing] = {}
        self.passed: dict[tuple[Copy, int] | Page | Delivery, Missing | None] = {}
        """Each skip of a copy by a cursor, and the parts of other readings already searched."""
        self.repeats: dict[Record, list[int]] = {}
        """For each record that was sent several times, the numbers of the copies received."""
        self.gaps: dict[Gap, int] = {}
        """The line of the last gap of each kind."""
        self.skips: float = 0
        """How many more missing records the reported skips can account for."""
        self.gapless: float = 0
        """The index (`Delivery.at`) of the first delivery after the last gap."""
        self.oldest: float = NEVER
        """The earliest `Copy.ended` among the deliveries of any key since the last gap."""
        self.complete = 0
        """The length of the prefix of the stream's due copies that the reading has received."""

    def walk(self, stream: Stream) -> Iterator[Page]:
        """Yield each page of a stream, with the reading set to its state just before it."""
        stack = [(page, self.state()) for page in reversed(stream.roots)]
        empty = self.state()
        while stack:
            page, state = stack.pop()
            self.restore(state)
            while True:
                self._enter(page)
                yield page
                if len(page.children) != 1:
                    break
                page = page.children[0]
            state = self.state()
            stack += ((each, state) for each in reversed(page.children))
        self.restore(empty)

    def _enter(self, page: Page) -> None:
        if page.gaps:
            self.gaps = self.gaps | dict.fromkeys(page.gaps, page.line)
            self.skips += page.skipped
            # A reported skip may be anywhere in its page; the other gaps are before it.
            is_inside = Gap.COUNTED in page.gaps or Gap.UNCOUNTED in page.gaps
            self.gapless, self.oldest = NEVER if is_inside else len(self.got), NEVER
        elif self.gapless == NEVER:
            self.gapless = len(self.got)

    def next_copy(self, record: Record, page: Page) -> Copy | None:
        """Return the earliest copy that a delivered record can be, or None if no copy is left."""
        copies = record.copies
        if len(copies) > 1 and not page.stream.promise.is_repeating:
            numbers = self.repeats.get(record)
            if numbers and len(numbers) == len(copies):
                return None
            number = numbers[-1] + 1 if numbers else 0
            while number + 1 < len(copies) and self._is_excused(copies[number], page):
                number += 1
            if number == len(copies):  # an excused copy came after all
                return next((each for each in copies if each not in self.got), None)
            copy = copies[number]
        elif copies:
            copy = copies[0]
        else:
            return None
        return None if copy in self.got or copy.begun > page.line else copy

    def _is_excused(self, copy: Copy, page: Page) -> bool:
        """Return whether a gap explains a missing copy, and the next copy may have been sent."""
        missing = self.missing.get(copy)
        is_sent = copy.record.copies[copy.number + 1].begun < page.line
        return is_sent and missing is not None and missing.excuse is not None

    def add(self, copy: Copy, page: Page) -> Delivery:
        """Append a copy to the reading, and return its delivery."""
        queue, at = copy.record.queue, len(self.got)
        previous, latest, oldest = self.last.get(queue), copy, copy.ended
        if at >= self.gapless and oldest < self.oldest:
            self.oldest = oldest
        if previous is not None:
            if previous.latest.begun > copy.begun:
                latest = previous.latest
            if previous.at >= self.gapless and previous.oldest < oldest:
                oldest = previous.oldest
        made = self.got[copy] = self.last[queue] = Delivery(
            copy, page, at, previous, latest, oldest
        )
        if not copy.is_single:
            numbers = self.repeats.setdefault(copy.record, [])
            numbers.append(max(copy.number, numbers[-1]) if numbers else copy.number)
        return made

    def passes(self, copy: Copy) -> Iterator[Missing]:
        """Yield a `Missing` for each time that a cursor of the reading skipped this copy."""
        count = 0
        while found := self.passed.get((copy, count)):
            yield found
            count += 1

    def state(self) -> "State":
        """Return a checkpoint of the reading, for `restore`."""
        sizes = len(self.got), len(self.missing), len(self.passed)
        return sizes, self.gaps, self.skips, self.gapless, self.oldest, self.complete

    def restore(self, state: "State") -> None:
        """Roll the reading back to a checkpoint from `state`."""
        sizes, self.gaps, self.skips, self.gapless, self.oldest, self.complete = state
        while len(self.got) > sizes[0]:
            copy, undone = self.got.popitem()
            if undone.previous is None:
                del self.last[copy.record.queue]
            else:
                self.last[copy.record.queue] = undone.previous
            if not copy.is_single:
                self.repeats[copy.record].pop()
        while len(self.missing) > sizes[1]:
            self.missing.popitem()
        while len(self.passed) > sizes[2]:
            self.passed.popitem()

    @property
    def may_go_back(self) -> bool:
        """Whether the reader may go back to a commit that precedes records it never received."""
        return Gap.RESUMED in self.gaps or Gap.OUTSIDE in self.gaps

    def excuse(self, copy: Copy, page: Page) -> Gap | None:
        """Return the gap that can explain a missing copy, or None.

        This uses up one counted skip.
        """
        if not self.gaps or self._follows_the_gaps(copy):
            return None
        first = copy.record.copies[0]
        for gap, line in sorted(self.gaps.items()):
            if first.begun > line or (gap is Gap.RESUMED and first.delivered > line):
                continue
            if gap is Gap.COUNTED:
                if self.skips < 1:
                    continue
                self.skips -= 1
            if gap is not Gap.RETENTION or self._may_have_expired(copy, page):
                return gap
        return None

    def _follows_the_gaps(self, copy: Copy) -> bool:
        """Return whether the reading got, after its last gap, an earlier copy of the same key."""
        last = self.last.get(copy.record.queue)
        if last is None or last.at < self.gapless:
            return False
        if last.oldest < copy.record.copies[0].begun or last.copy.precedes(copy):
            return True
        followed = self.followed.get(copy, ())
        earlier = (self.got.get(each.copy) for each in followed if each.copy.is_single)
        return copy.is_single and any(each and each.at >= self.gapless for each in earlier)

    def _may_have_expired(self, copy: Copy, page: Page) -> bool:
        """Return whether a missing copy may have been removed by retention.

        It cannot if the copy, or an older one of its stream, is shown to still exist.
        """
        if copy.is_single and not page.is_final and copy.last_asked > page.line:
            return False
        return page.stream.promise.is_repeating or copy.record.copies[0].begun < self.oldest


State = tuple[tuple[int, int, int], dict[Gap, int], float, float, float, int]
