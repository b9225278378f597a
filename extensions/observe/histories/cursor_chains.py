"""Links the pages that readers received into chains, by their cursors.

Each page is linked to the page that returned its cursor. The pages of a stream form trees, because
a reader may use one cursor twice. A path from a root is called a reading. Readings are never
merged, so an anomaly in one is what its reader really saw.

For example, a reader asks from `start`, and gets [a, b] with the cursor c1. It asks from c1 and
gets [c]. After a restart it asks from c1 again, and gets [c, d]. That makes two readings, "a b c"
and "a b c d", and neither has a duplicate.

Times are line numbers of the history. Each attempt to send a record may store one *copy* of it. A
*gap* is a place where a reading may rightly lack records, for one of the reasons in `Excuse`. A
*final* read goes to the stream's end after all produces.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from enum import IntEnum, auto
from typing import NamedTuple

from malachi_model.extensions.observe.histories.anomalies import (
    NEVER,
    HistoryClient,
    Sighting,
    Spot,
)
from malachi_model.extensions.observe.histories.native import START, CallOutcome, Consume, Promise
from malachi_model.extensions.observe.histories.records import HistoryRecord, KeyQueue, RecordCopy


class Excuse(IntEnum):
    """A valid reason why a reader may lack records. The reasons are tried in this order."""

    RESUMED = auto()
    """The reader resumed at an unknown cursor, so another group member may have got the records."""
    UNCOUNTED = auto()
    """The page reports that it skipped records, but not how many."""
    COUNTED = auto()
    """The page reports how many records it skips."""
    OUTSIDE = auto()
    """The reader starts at a cursor whose position the history does not show."""
    RETENTION = auto()
    """Retention may have removed the oldest records without a report."""


def choose_excuse(
    fitting: Collection[Excuse], gaps: Collection[Excuse], skips: float, lent: int
) -> tuple[Excuse | None, float, int]:
    """Return the excuse for a missing record, and the skips that are then left and lent.

    `fitting` are those of the reader's `gaps` that can explain this record. A skip is only lent to
    a record that has a weaker excuse too. If another record needs that skip, the two swap excuses,
    so the order in which records are missed blames none of them.
    """
    best = min(fitting, default=None)
    if best is not Excuse.COUNTED:
        return best, skips, lent
    weaker = min((gap for gap in fitting if gap is not best), default=None)
    if skips >= 1:
        return best, skips - 1, lent + (weaker is not None)
    if weaker is None and lent:
        # No skip is left, so take one back from a record that has another excuse.
        return max(gaps), skips, lent - 1
    return weaker, skips, lent


@dataclass(slots=True, eq=False)
class ReadPage:
    """A consume call and the page of records that it returned."""

    reader: HistoryClient
    stream: PageStream
    began: int
    """The line on which the call began. `line` is the one on which it ended."""
    is_final: bool
    parent: ReadPage | None
    gaps: tuple[Excuse, ...]
    """The reasons why records may be missing before or inside this page."""
    line: int = 0
    records: tuple[HistoryRecord, ...] = ()
    cursor: str | None = None
    skipped: float = 0
    young_from: float = NEVER
    """The input line from which the records that were sent are too young to have expired."""
    root: int = 0
    """The input line of the first page in this page's chain of pages, linked by cursors."""
    digest: int | None = None
    """A hash of all records that the reader has received up to and including this page.

    It does not depend on their order. It is None if records may have been skipped on the way.
    """
    children: tuple[ReadPage, ...] | list[ReadPage] = ()
    is_end: bool = False
    """Whether the reader reached the stream's end with this page, after all produces.

    The page is then empty, and its reader got no further page.
    """
    leads_to_final: bool = False
    """Whether this page belongs to a read to the stream's end, made after all produces.

    It does if it is marked as final, or if a consume call marked as final continues from it.
    """

    def sighting(self) -> Sighting:
        """Return the page's line, reader and stream, for use in an anomaly."""
        return Sighting(Spot(self.line), self.reader, self.stream.name)


@dataclass(slots=True, eq=False)
class PageStream:
    """The pages that all readers received from one stream, linked by their cursors."""

    topic: str
    name: str
    promise: Promise
    roots: list[ReadPage] = field(default_factory=list)
    final_readers: dict[HistoryClient, None] = field(default_factory=dict)
    """The readers that began a read to the stream's end after all produces, as an ordered set."""
    disputes: dict[str, dict[int, ReadPage]] = field(default_factory=dict)
    """The cursors that two readers reached although they had received different records.

    For each cursor, it maps the hash of each set of records to a page that returned the cursor.
    """
    commits: dict[str, int] = field(default_factory=dict)
    """The last two clients that committed a position, each with the line where its commit began."""
    _answered: dict[str, ReadPage] = field(default_factory=dict)
    """For each cursor, the first page that returned it with no records skipped on the way."""
    _handed: dict[str | None, ReadPage | None] = field(default_factory=dict)
    """For each cursor, the page that precedes it, for a reader that got it from another reader.

    It is None if several pages returned that cursor, and different records came before them.
    """
    _own: defaultdict[HistoryClient, dict[str | None, ReadPage]] = field(
        default_factory=lambda: defaultdict(dict)
    )
    """For each reader and cursor, the last page that returned that cursor to the reader.

    The cursor None maps to the reader's latest page. Each page is also stored under its client
    without a node, to find it whichever node served it.
    """
    _begun: dict[tuple[str, HistoryRecord], ReadPage] = field(default_factory=dict)
    """The pages that were requested without a known cursor, by reader name and first record."""

    def note_commit(self, client: str, line: int) -> None:
        """Note that a client begins a commit, which may move where other readers resume."""
        others = [each for each in self.commits.items() if each[0] != client]
        self.commits = dict([*others[-1:], (client, line)])

    def begin_page(self, line: int, call: Consume) -> ReadPage:
        """Begin the page of a consume call, noting why records before it may be missing."""
        reader, parent = call.client, self._parent_page(call)
        gaps: tuple[Excuse, ...] = ()
        if call.origin is None:
            # Without a cursor, the reader resumes at its group's position, which others may move.
            since = parent.line if parent else 0
            is_moved = any(
                name != reader.name and commit_line > since
                for name, commit_line in self.commits.items()
            )
            gaps = (Excuse.RESUMED,) if is_moved or not call.is_final else ()
        elif parent is None and call.origin != START:
            gaps = (Excuse.OUTSIDE,)
        if self.promise.retention == "unreported" and not (parent and parent.is_final):
            gaps += (Excuse.RETENTION,)
        if call.is_final:
            self.final_readers[reader] = None
            mark_final_chain(parent)
        return ReadPage(reader, self, line, call.is_final, parent, gaps)

    def _parent_page(self, call: Consume) -> ReadPage | None:
        """Return the page that gave a consume call its cursor, preferably the reader's own."""
        origin = call.origin
        # `own` came through the same node, and `latest` through any node.
        own = self._own[call.client].get(origin)
        if origin == START:
            return own
        latest = self._own[HistoryClient(call.client.name)].get(origin)
        if origin is None and call.is_final and latest is not None and latest.is_final:
            return own  # final reads through different nodes are separate readings
        if latest is not None:
            return own if own is not None and own.root != latest.root else latest
        return self._handed.get(origin)

    def fill_page(
        self,
        line: int,
        page: ReadPage,
        origin: str | None,
        outcome: CallOutcome,
        records: tuple[HistoryRecord, ...],
    ) -> None:
        """Fill a page with the answer to its consume call, so that later pages can follow it."""
        page.line, page.records, page.cursor = line, records, outcome.cursor
        if outcome.skipped == NEVER:
            page.gaps += (Excuse.UNCOUNTED,)
        elif outcome.skipped:
            page.gaps, page.skipped = (*page.gaps, Excuse.COUNTED), outcome.skipped
        if origin is None and records and not self.promise.allows_repeats:
            self._link_if_retry(page)
        self._attach_page(page)
        page.is_end = page.is_final and not records
        page.leads_to_final = page.is_final
        via_this_node = self._own[page.reader]
        via_any_node = self._own[HistoryClient(page.reader.name)]
        via_this_node[None] = via_any_node[None] = page
        # A read from `START` begins a new reading, unless an empty page has just returned `START`.
        if origin == START:
            via_this_node.pop(START, None)
        if page.cursor == START:
            if not records and (origin == START or page.parent is None):
                via_this_node[START] = page
        elif page.cursor is not None:
            via_this_node[page.cursor] = via_any_node[page.cursor] = page
            self._index_cursor(page.cursor, page)

    def _link_if_retry(self, page: ReadPage) -> None:
        """Treat a page that was read without a cursor as a retry, if its first record repeats.

        It then continues from the same place as the reader's earlier page with that first record. A
        record that was sent more than once proves no retry, since it may be stored twice.
        """
        first = page.records[0]
        if len(first.attempts) == 1:
            page.parent = self._begun.setdefault((page.reader.name, first), page).parent

    def _attach_page(self, page: ReadPage) -> None:
        """Add an answered page to the stream's trees, under its parent or as a new root."""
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
        # The reader went on, so the parent was not the end after all.
        if parent.reader == page.reader and (page.is_final or page.records):
            parent.is_end = False

    def _index_cursor(self, cursor: str, page: ReadPage) -> None:
        """Remember which page returned a cursor, to link later pages and to compare readers."""
        handed = self._handed.setdefault(cursor, page)
        # With at-least-once delivery, one cursor may stand for several places in a reading.
        if page.digest is None or self.promise.allows_repeats:
            return
        first = self._answered.setdefault(cursor, page)
        if first.digest is not None and first.digest != page.digest:
            self.disputes.setdefault(cursor, {first.digest: first}).setdefault(page.digest, page)
        # Prefer a page without gaps. If two such pages differ, the cursor's place is unknown.
        if handed is not None and handed.digest != page.digest and not page.is_final:
            self._handed[cursor] = page if handed.digest is None else None


def mark_final_chain(page: ReadPage | None) -> None:
    """Mark a page and all earlier pages of its chain as part of a read to the stream's end."""
    while page is not None and not page.leads_to_final:
        page.leads_to_final = True
        page = page.parent


@dataclass(slots=True, eq=False)
class DeliveredCopy:
    """One delivery of a record to a reader, with its place in the reader's chain of pages."""

    copy: RecordCopy
    page: ReadPage
    at: int
    """The number of records that the reader received before this one, in this chain of pages."""
    previous: DeliveredCopy | None
    """The previous delivery with the same key."""
    latest: RecordCopy
    """Of the records with this key that the reader has received so far, the one sent last."""
    oldest: float
    """The earliest time by which a received record with this key is known to have been stored.

    Deliveries from before the reader's last possible skip do not count.
    """


@dataclass(slots=True, eq=False)
class Missing:
    """A stored record that a reader should have received by a certain page, but did not."""

    copy: RecordCopy
    page: ReadPage
    before: RecordCopy | None = None
    """The later record whose delivery showed that this one was skipped.

    It is None if the record was found missing at a cursor or at the end of the stream.
    """
    witness: ReadPage | None = None
    """Another reader's page that proves the record's position, if the sends do not prove it."""
    excuse: Excuse | None = None
    came: bool = False
    """Whether the reader did receive the missing record later."""


class ReaderCheckpoint(NamedTuple):
    """A saved `ReaderState`. Its large dicts only grow, so their sizes are enough to roll back."""

    got_count: int
    missing_count: int
    passed_count: int
    gaps: dict[Excuse, int]
    skips: float
    lent: int
    gapless: float
    oldest: float
    complete: int


class ReaderState:
    """The records that a reader has received along one chain of pages, up to the current page.

    One instance serves all chains of a stream: `walk` advances it, and rolls it back where chains
    branch.
    """

    def __init__(self) -> None:
        self.followed: dict[RecordCopy, tuple[DeliveredCopy, ...]] = {}
        """For each record, the records of its key that any reader received directly before it.

        `restore` does not roll this back.
        """
        self.got: dict[RecordCopy, DeliveredCopy] = {}
        """The copies that the reader has received, in order."""
        self.last: dict[KeyQueue, DeliveredCopy] = {}
        """The reader's last delivery of each key."""
        self.missing: dict[RecordCopy, Missing] = {}
        self.passed: dict[tuple[RecordCopy, int] | ReadPage | DeliveredCopy, Missing | None] = {}
        """The records that this reader's cursors skipped, keyed by (record copy, nth skip).

        The pages and deliveries of other readers that were already searched for skipped records are
        keys too, with the value None.
        """
        self.repeats: dict[HistoryRecord, list[int]] = {}
        """For each record that was sent several times, which copies the reader has got."""
        self.gaps: dict[Excuse, int] = {}
        """For each valid reason for missing records, the line of the last page with it."""
        self.skips: float = 0
        """How many records pages reported as skipped, minus those already found missing."""
        self.lent = 0
        """How many of the used skips went to records that have another excuse too."""
        self.gapless: float = 0
        """The index of the first record that the reader received after its last possible skip."""
        self.oldest: float = NEVER
        """The earliest time by which one of the received records is known to have been stored.

        Deliveries from before the reader's last possible skip do not count.
        """
        self.complete = 0
        """The index of the first required record that the reader has not received.

        The stream's required records are sorted by the time from which they are required.
        """

    def walk(self, stream: PageStream) -> Iterator[ReadPage]:
        """Yield each page of a stream, with this state set to what its reader got before it."""
        stack = [(page, self.checkpoint()) for page in reversed(stream.roots)]
        empty = self.checkpoint()
        while stack:
            page, state = stack.pop()
            self.restore(state)
            # A chain that does not branch needs no checkpoint.
            while True:
                self._note_gaps(page)
                yield page
                if len(page.children) != 1:
                    break
                page = page.children[0]
            state = self.checkpoint()
            stack += ((each, state) for each in reversed(page.children))
        self.restore(empty)

    def _note_gaps(self, page: ReadPage) -> None:
        """Note why records may be missing at a page, and where the reads without a gap begin."""
        if page.gaps:
            self.gaps = self.gaps | dict.fromkeys(page.gaps, page.line)
            self.skips += page.skipped
            # A reported skip may be anywhere in its page; the other gaps are before it.
            is_inside = Excuse.COUNTED in page.gaps or Excuse.UNCOUNTED in page.gaps
            self.gapless = NEVER if is_inside else len(self.got)
            self.oldest = NEVER
        elif self.gapless == NEVER:
            self.gapless = len(self.got)

    def match_copy(self, record: HistoryRecord, page: ReadPage) -> RecordCopy | None:
        """Return the earliest stored copy of a record that the page can be delivering.

        Each attempt to send the record may store one copy. Returns None if no copy is left.
        """
        copies = record.copies
        if len(copies) > 1 and not page.stream.promise.allows_repeats:
            numbers = self.repeats.get(record)
            if numbers and len(numbers) == len(copies):
                return None
            # Take the copy after the last one received, passing over those that a gap excuses.
            number = numbers[-1] + 1 if numbers else 0
            while number + 1 < len(copies) and self._may_be_next_copy(copies[number], page):
                number += 1
            if number == len(copies):  # an excused copy came after all
                return next((each for each in copies if each not in self.got), None)
            copy = copies[number]
        elif copies:
            copy = copies[0]
        else:
            return None
        return None if copy in self.got or copy.begun > page.line else copy

    def _may_be_next_copy(self, copy: RecordCopy, page: ReadPage) -> bool:
        """Return whether the reader may have rightly skipped `copy` and got the record's next copy.

        That needs an excuse for the skip, and a resend that began before the page was returned.
        """
        missing = self.missing.get(copy)
        is_sent = copy.record.copies[copy.number + 1].begun < page.line
        return is_sent and missing is not None and missing.excuse is not None

    def add_delivery(self, copy: RecordCopy, page: ReadPage) -> DeliveredCopy:
        """Note that the reader received a copy of a record, and return the `DeliveredCopy`."""
        queue = copy.record.queue
        index = len(self.got)
        previous = self.last.get(queue)
        latest = copy
        oldest = copy.all_stored_by
        if index >= self.gapless and oldest < self.oldest:
            self.oldest = oldest
        if previous is not None:
            if previous.latest.begun > copy.begun:
                latest = previous.latest
            if previous.at >= self.gapless and previous.oldest < oldest:
                oldest = previous.oldest
        delivery = self.got[copy] = self.last[queue] = DeliveredCopy(
            copy, page, index, previous, latest, oldest
        )
        if not copy.is_single:
            numbers = self.repeats.setdefault(copy.record, [])
            numbers.append(max(copy.number, numbers[-1]) if numbers else copy.number)
        return delivery

    def skips_of(self, copy: RecordCopy) -> Iterator[Missing]:
        """Yield a `Missing` for each time that the reader skipped this copy of a record."""
        count = 0
        while found := self.passed.get((copy, count)):
            yield found
            count += 1

    def checkpoint(self) -> ReaderCheckpoint:
        """Return a checkpoint of what the reader has received so far, for `restore`."""
        sizes = len(self.got), len(self.missing), len(self.passed)
        return ReaderCheckpoint(
            *sizes, self.gaps, self.skips, self.lent, self.gapless, self.oldest, self.complete
        )

    def restore(self, state: ReaderCheckpoint) -> None:
        """Roll back what the reader has received to a state that `checkpoint` returned."""
        self.gaps, self.skips, self.lent = state.gaps, state.skips, state.lent
        self.gapless, self.oldest, self.complete = state.gapless, state.oldest, state.complete
        while len(self.got) > state.got_count:
            copy, undone = self.got.popitem()
            if undone.previous is None:
                del self.last[copy.record.queue]
            else:
                self.last[copy.record.queue] = undone.previous
            if not copy.is_single:
                self.repeats[copy.record].pop()
        while len(self.missing) > state.missing_count:
            self.missing.popitem()
        while len(self.passed) > state.passed_count:
            self.passed.popitem()

    @property
    def may_go_back(self) -> bool:
        """Whether the reader may later go back to records that it has never received.

        It may if it started at an unknown position, because its group's commit can lie before that.
        """
        return Excuse.RESUMED in self.gaps or Excuse.OUTSIDE in self.gaps

    def use_excuse(self, copy: RecordCopy, page: ReadPage) -> Excuse | None:
        """Return a valid reason why the reader lacks a record, such as retention, or None.

        If the reason is a page that reported how many records it skipped, one of those skips is
        used up.
        """
        if not self.gaps or self._is_after_last_gap(copy):
            return None
        first, fitting = copy.record.copies[0], []
        for gap, line in self.gaps.items():
            # A gap cannot hide a record that was sent after it. And a group can have moved past a
            # record only if somebody had received it.
            if first.begun > line or (gap is Excuse.RESUMED and first.delivered > line):
                continue
            if gap is not Excuse.RETENTION or self._may_have_expired(copy, page):
                fitting.append(gap)
        excuse, self.skips, self.lent = choose_excuse(fitting, self.gaps, self.skips, self.lent)
        return excuse

    def _is_after_last_gap(self, copy: RecordCopy) -> bool:
        """Return whether a missing record comes after the reader's last possible skip.

        It does if the reader received an earlier record of the same key after that skip.
        """
        last = self.last.get(copy.record.queue)
        if last is None or last.at < self.gapless:
            return False
        # Either the sends prove that order, or another reader saw it.
        if last.oldest < copy.record.copies[0].begun or last.copy.precedes(copy):
            return True
        followed = self.followed.get(copy, ())
        earlier = (self.got.get(each.copy) for each in followed if each.copy.is_single)
        return copy.is_single and any(each and each.at >= self.gapless for each in earlier)

    def _may_have_expired(self, copy: RecordCopy, page: ReadPage) -> bool:
        """Return whether a record that the reader lacks may have been removed by retention.

        It cannot have been if it is too young, or if a read shows that this record or an older one
        of its stream still exists.
        """
        if copy.record.copies[0].begun >= page.young_from:
            return False
        if copy.is_single and not page.is_final and copy.last_asked > page.line:
            return False
        return page.stream.promise.allows_repeats or copy.record.copies[0].begun < self.oldest
