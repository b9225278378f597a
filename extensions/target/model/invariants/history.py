"""The history variables in which the guarantees of messages are stated. No role can read them.

A message may arrive long after it was sent, so what it guarantees has to stay true for ever. "The
copy on b2 ends at 5" does not, but "b2 once confirmed the records below 5" does. The classes here
give access to such facts about the past of each range, segment and copy.

A run supplies the facts as plain values (`message_checker.py`), and the proof as unknowns of a
solver. So each question is answered with a `Formula`, which is a bool in a run. Formulas are built
with `all_of`, `any_of` and `equal`, and `ascending(a, b, c)` means `a <= b <= c`. A segment is
*covered* once somebody has asked for its removal, for example by deleting its topic.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from itertools import combinations
from typing import NamedTuple

from malachi_model.checker.support.formulas import (
    Formula,
    all_of,
    any_of,
    ascending,
    equal,
    negation,
)
from malachi_model.extensions.target.model.invariants.terms import CURRENT, Terms
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.messages import Status
from malachi_model.reference.target.values import (
    Address,
    Disk,
    Log,
    Policy,
    RequestId,
    Settings,
    Span,
    Topic,
)
from malachi_model.spec.vocabulary import Cursor, RangeId, Record, SegmentId

STATUSES = (Status.OPEN, Status.FENCED, Status.DAMAGED, Status.REMOVED)
OPEN, FENCED, DAMAGED, REMOVED = range(len(STATUSES))
_NO_LIMITS = RetentionPolicy(max_age_ms=None, max_bytes=None)
"""Those of a topic whose policy is not defined."""


class CopyHistory(NamedTuple):
    """What a disk has of a segment.

    A lost disk keeps the values that it had last. So does an expired copy that a store forgets.
    """

    status: int
    """An index into `STATUSES`. A disk that has never had a copy has an empty, open one."""
    end: int
    confirmed: int
    """Where the copy ended when it was last open. No acknowledgement can count on more."""
    move: int
    """The number of the replica move for which healing has made the copy, or else 0."""

    @property
    def is_open(self) -> Formula:
        """Whether the copy can still confirm records."""
        return equal(self.status, OPEN)

    @property
    def is_sound(self) -> Formula:
        """Whether the copy is intact, which means that it is open or fenced."""
        return ascending(self.status, FENCED)  # These two come first in `STATUSES`.

    def holds_unless_damaged(self, end: int) -> Formula:
        """Whether the copy has all records below `end`, or has lost them by damage."""
        return any_of(equal(self.status, DAMAGED), ascending(end, self.end))


class RangeHistory(NamedTuple):
    """How far the segments of a range have come, by their numbers. Each number only rises."""

    opened: int
    """The segments below this number have been opened."""
    expired: int
    """The segments below this number have expired."""
    covered: int
    """A request covers the removal of the segments below this number."""


class SegmentHistory(ABC):
    """All that has happened to one segment. Only an opened segment has meaningful values."""

    id: SegmentId
    range: RangeHistory
    start: int
    written: int
    """The end of what the primary has written. It is the only sequence that copies may hold."""
    first: tuple[Disk, ...]
    """The replicas with which it was opened; the primary is the first."""
    listed: tuple[Disk, ...]
    """The replicas that it has now."""
    moves: int
    """How often one of its replicas has been replaced."""
    is_sealed: Formula
    seal_end: int
    sealed_at: int

    @abstractmethod
    def copy(self, disk: Disk) -> CopyHistory:
        """Return what a disk has of the segment."""

    @abstractmethod
    def bytes_below(self, end: int) -> int:
        """Return how many bytes the written records below an offset take."""

    @abstractmethod
    def splits_no_batch(self, end: int) -> Formula:
        """Whether each written batch lies wholly below or wholly above an offset."""

    @abstractmethod
    def place_of(self, request: RequestId) -> tuple[Formula, int]:
        """Return whether the primary has written a request's batch, and if so at which offset."""

    @abstractmethod
    def contains(self, span: Span) -> Formula:
        """Whether each record of a span is the one that the primary wrote at its offset."""

    @abstractmethod
    def contains_record(self, record: Record) -> Formula:
        """Whether a record is the one that the primary wrote at the record's offset."""

    @property
    def is_opened(self) -> Formula:
        """Whether a vnode has opened the segment, even if it has expired since."""
        return ascending(0, self.id.seq, self.range.opened - 1)

    @property
    def is_expired(self) -> Formula:
        """Whether the segment was opened and has since expired."""
        return ascending(0, self.id.seq, self.range.expired - 1)

    @property
    def is_covered(self) -> Formula:
        """Whether the segment may be removed, because somebody has asked for that."""
        return ascending(self.id.seq, self.range.covered - 1)

    def is_end(self, end: int) -> Formula:
        """Whether a copy can end at an offset: at the start, or after a written batch."""
        return all_of(ascending(self.start, end, self.written), self.splits_no_batch(end))

    def is_durable(self, end: int) -> Formula:
        """Whether the records below `end` are confirmed by a majority, or lie below the seal."""
        is_confirmed = majority(ascending(end, self.copy(disk).confirmed) for disk in self.first)
        return any_of(is_confirmed, all_of(self.is_sealed, ascending(end, self.seal_end)))

    def is_fenced_at(self, disk: Disk, end: int) -> Formula:
        """Whether a disk never confirms a record from `end` on, and has stored all below it.

        A damaged copy may have lost those records since.
        """
        copy = self.copy(disk)
        is_closed = all_of(negation(copy.is_open), ascending(copy.confirmed, end))
        return all_of(is_closed, copy.holds_unless_damaged(end))


class History(ABC):
    """All that has happened to a cluster."""

    settings: Settings
    terms: Terms = CURRENT

    def is_given(self, _value: object, _owner: RangeId | RequestId | None = None) -> bool:
        """Whether the proof already assumes that a value is true, so that it needs no formula.

        The value is a segment, a topic, a range's log or a batch's part. A run assumes nothing.
        """
        return False

    @abstractmethod
    def range(self, range_id: RangeId) -> RangeHistory:
        """Return how far the segments of a range have come."""

    @abstractmethod
    def over_limits(self, range_id: RangeId, limits: RetentionPolicy) -> int:
        """Return the number below which a range's segments have been seen to exceed some limits.

        A segment that exceeds a limit does so for good. That alone is no request to remove it,
        because its topic may have other limits.
        """

    @abstractmethod
    def segment(self, segment_id: SegmentId) -> SegmentHistory:
        """Return the history of a segment."""

    @abstractmethod
    def some_segments(self, range_id: RangeId) -> Iterator[SegmentHistory]:
        """Yield the candidates for a claim of the form "some segment of this range has ..."."""

    @abstractmethod
    def is_watched(self, request: RequestId) -> Formula:
        """Whether the batch of a request is followed. The proof follows one, which can be any."""

    @abstractmethod
    def count_of(self, request: RequestId) -> int:
        """Return how many records a request produces."""

    @abstractmethod
    def is_batch_of(self, request: RequestId, records: tuple[Record, ...]) -> Formula:
        """Whether these are the records that the client has sent with a request."""

    @abstractmethod
    def some_parts(self, batch: RequestId) -> Iterable[RequestId]:
        """Return the candidates for a claim of the form "some part of this batch is ...".

        A part has the id `client#n`, and has the records of the batch whose keys the range n owns.
        """

    @abstractmethod
    def is_part(self, part: RequestId, batch: RequestId, places: tuple[int, ...]) -> Formula:
        """Whether the records of `part` are those at the indices `places` of `batch`."""

    @abstractmethod
    def is_coordinator(self, node: Address) -> Formula:
        """Whether an address is that of a coordinator."""

    @abstractmethod
    def source_of(self, request: RequestId, cursor: Cursor) -> RangeId | None:
        """Return the range that a cursor of a consume points into: its own, or an ancestor."""


def majority(formulas: Iterable[Formula]) -> Formula:
    """Return the formula that more than half of the given ones hold."""
    given = tuple(formulas)
    return any_of(*(all_of(*some) for some in combinations(given, len(given) // 2 + 1)))


def end_of(span: Span) -> int:
    """Return the offset after a span's last record, without asking the code under test."""
    # In the proof, the number of records is an unknown. `len` cannot return that, so it is `size`.
    count: int | None = getattr(span.records, "size", None)
    return span.start + (len(span.records) if count is None else count)


def first_seq_of(log: Log) -> int:
    """Return the number of a log's first listed segment, without asking the code under test."""
    # `next_seq` is the number of the next segment, and a partial view has `omitted` some others.
    return log.next_seq - len(log.segments) - log.omitted


def same_broker(one: object, other: object) -> Formula:
    """Whether two addresses are equal. In the proof, a broker's name is an integer."""
    # Any other unknown string of the proof has the integer that stands for it in `code`.
    one, other = getattr(one, "code", one), getattr(other, "code", other)
    if isinstance(one, int) and isinstance(other, int):
        return equal(one, other)
    return one == other


def same_disk(one: Disk, other: Disk) -> Formula:
    """Whether two disks are the same."""
    return all_of(same_broker(one.broker, other.broker), equal(one.id, other.id))


def same_disks(some: tuple[Disk, ...], others: tuple[Disk, ...]) -> Formula:
    """Whether two replica sets have the same disks in the same order."""
    return len(some) == len(others) and all_of(*map(same_disk, some, others))


def is_among(disk: Disk, disks: Iterable[Disk]) -> Formula:
    """Whether a disk is one of several."""
    return any_of(*(same_disk(disk, each) for each in disks))


def limits_of(settings: Settings, topic: Topic) -> RetentionPolicy:
    """Return the limits of a topic's retention, without asking the code under test."""
    listed = topic.metadata.topics.get(topic.name)
    policy: Policy | None = settings.default_policy
    if listed is not None and listed.policy is not None:
        policy = settings.policies.get(listed.policy)
    return _NO_LIMITS if policy is None else policy.retention


def needs_policy(terms: Terms, view: Topic, range_id: RangeId) -> bool:
    """Whether a range's segments may expire only while its topic still has the view's limits.

    That is so unless the topic is deleted, or the protocol is of an earlier revision.
    """
    return terms.expires_by_policy_of_the_moment and range_id in view.metadata.ranges


def segments_due(
    settings: Settings, view: Topic, range_id: RangeId, now: int
) -> Iterator[tuple[SegmentId, Formula]]:
    """Yield each sealed segment of a view, and whether it and all earlier ones are due to go.

    One is due if its topic is deleted, or if it is over the view's limits by a coordinator's clock.
    This reads only fields. `prove/argument/requests.py` shows that they say what clients
    requested.
    """
    limits = limits_of(settings, view)
    log = view.logs[range_id]
    sealed = [(it.id, it.seal) for it in log.segments if it.seal is not None]
    is_due = equal(log.omitted, 0)
    # Nothing is due in a view that leaves segments out, because those would have to be due too.
    for place, (segment_id, seal) in enumerate(sealed):
        # A segment is over the limit of size if it and the later sealed ones together exceed it.
        # A deleted topic has no ranges in its metadata.
        kept_bytes = sum(later.size for _, later in sealed[place:])
        is_over = range_id not in view.metadata.ranges or any_of(
            limits.max_age_ms is not None
            and ascending(seal.sealed_at + limits.max_age_ms, now - 1),
            limits.max_bytes is not None and ascending(limits.max_bytes, kept_bytes - 1),
        )
        is_due = all_of(is_due, is_over)
        yield segment_id, is_due
