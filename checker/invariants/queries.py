"""`Queries`: the interface through which invariants query one moment of a run.

It has two implementations: for a state of a searched scope
(`cluster/search/state_invariants.py`), and for a moment of a stream of events
(`run_state.py`). Each supplies the basic queries; the rest is computed here.
"""

from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Literal

from malachi_model.checker.invariants import projection
from malachi_model.checker.invariants.projection import (
    listing_in,
    range_entry,
    sources_of,
)
from malachi_model.checker.rules.rules import Rules
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.hashing import position_of
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import CommittedPosition
from malachi_model.spec.ideal import Queue
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import (
    Acknowledged,
    Copy,
    Delivered,
    Expired,
    Listing,
    Passed,
    Replicas,
    Stored,
    edge_of,
    entry_of,
)
from malachi_model.spec.vocabulary import (
    Broker,
    Cursor,
    Group,
    Offset,
    PolicyName,
    Position,
    RangeId,
    Record,
    SegmentId,
    TopicName,
    TopicPolicy,
)

Need = Literal[
    "control",  # the control plane
    "frontends",
    "copies",  # of segments, in any form
    "primaries",  # the primary's copy of a segment, whichever broker that is
    "logs",  # the primaries' copies of all segments at once
    "replicas",  # the copy of each broker
    "spares",  # which brokers hold a segment that was not placed on them
    "batches",  # those that are acknowledged and have not expired
    "spans",  # the offsets of all batches that were ever acknowledged
    "past",  # the records of all those batches
    "gone",  # the ids of the segments that expired
    "delivered",  # the records that consumers were given
    "consumers",  # where they are, and what they committed
    "reader",  # a frontend together with the logs that it reads
    "callers",  # what the callers of frontends remember and decide
    "reads",  # the reads of the control plane that are under way
]
"""A kind of data that a run must provide for an invariant to be checked on it."""

ENDLESS = 1 << 4096
"""An integer larger than every offset."""


class NoValueError(Exception):
    """Raised when a run lacks a value that an invariant needs; that check is then skipped."""


@dataclass(slots=True)
class PastFacts:
    """Facts about a run's past that distinguish one known counterexample from another."""

    refused: set[SegmentId] = field(default_factory=set)
    """The segments whose registration the control plane refused."""
    removed: set[SegmentId] = field(default_factory=set)
    """The segments that went with a deleted topic or before it, even if their ids are reused."""
    seconded: set[SegmentId] = field(default_factory=set)
    """The segments that received a second seal."""
    moved: set[SegmentId] = field(default_factory=set)
    """The segments that were given other replicas while they were open."""
    made_again: set[TopicName] = field(default_factory=set)
    """The topics that were re-created under the name of an earlier topic."""
    viewed: dict[str, str] = field(default_factory=dict)
    """For each frontend, the call that last changed its view."""


class Queries:
    """One moment of a run, as invariants query it.

    A method is called only if the run provides the kind of data that it returns. Methods that list
    ranges, segments or batches may leave out those which the last step cannot have affected.
    """

    __slots__ = ()

    plane: View
    is_raft: bool
    rules: Rules | None = None
    """The rules with which a search makes read-only calls of frontends; None in a recorded run."""
    marks: PastFacts | None = None
    """Facts about the run's past; None in a search, whose states have no history."""
    policies: Mapping[PolicyName, TopicPolicy] = Map()
    gone: Container[SegmentId] = frozenset()
    replaced: Container[TopicName] = frozenset()
    """The topics that the last step deleted, or moved between vnodes."""

    # Stores

    def log(self, segment_id: SegmentId, broker: Broker | None = None) -> Log | None:
        """Return a broker's copy of a segment; by default the primary's."""
        raise NotImplementedError

    def copies_by_broker(self, segment_id: SegmentId) -> Mapping[Broker, Log]:
        """Return a segment's copies by broker. Raises NoValueError if the run has a single log."""
        raise NotImplementedError

    def copies(self, segment_id: SegmentId) -> Iterable[Copy]:
        """Return each replica's copy of a segment, for comparison with the sealed length."""
        raise NotImplementedError

    def changed_logs(self) -> Iterable[tuple[Log, Log]]:
        """Return a (before, after) pair of logs for each copy that a step kept or changed."""
        raise NotImplementedError

    def spares(self, segment_id: SegmentId) -> Iterable[Broker]:
        """Return the brokers that may have been added to a segment after it was sealed."""
        raise NotImplementedError

    def copy(self, segment_id: SegmentId, broker: Broker | None = None) -> Copy | None:
        """Return a broker's log of a segment as a `Copy`; by default the primary's."""
        log = self.log(segment_id, broker)
        return None if log is None else projection.copy_of(log)

    def stored(self, segment_id: SegmentId) -> Stored | None:
        """Return a segment's copies or None, assuming that the majority equals the primary."""
        copy = self.copy(segment_id)
        return None if copy is None else Stored(copy, copy)

    def replicas(self, segment_id: SegmentId) -> Replicas:
        """Return each broker's copy of a segment, as (broker, `Copy`) pairs."""
        held = self.copies_by_broker(segment_id).items()
        return tuple([(broker, projection.copy_of(log)) for broker, log in held])

    # Subjects

    def topics(self) -> Iterable[TopicName]:
        """Return the topics to check, by default all that the control plane lists."""
        return projection.topics_in(self.plane)

    def ranges(self) -> Iterable[RangeId]:
        """Return the ranges to check, by default all that the control plane lists."""
        return projection.ranges_in(self.plane)

    def segments(self) -> Iterable[SegmentId]:
        """Return the segments to check, by default all that the control plane lists."""
        return [each for one in self.ranges() for each, _ in listing_in(self.plane, one)]

    def segment_groups(self, range_id: RangeId) -> Iterable[Listing]:
        """Return a range's segments, in groups within which the offsets must have no gaps."""
        return (listing_in(self.plane, range_id),)

    def fronts(self) -> Iterable[Frontend]:
        """Return the state of every frontend."""
        raise NotImplementedError

    def reader(self) -> Frontend:
        """Return the frontend that consumers read through."""
        raise NotImplementedError

    # What clients were told

    def batches(self) -> Iterable[Acknowledged]:
        """Return the acknowledged, unexpired batches that have to be checked in this state."""
        raise NotImplementedError

    def stored_batches(self) -> Iterable[Acknowledged]:
        """Return the acknowledged batches to check, without those whose answer a test made up."""
        return self.batches()

    def batches_by_range(self) -> Mapping[RangeId, tuple[Acknowledged | Expired, ...]]:
        """Return, for each range, all batches that were ever acknowledged, even expired ones."""
        raise NotImplementedError

    def written_ranges(self) -> Iterable[RangeId]:
        """Return the ranges in which at least one record was ever acknowledged."""
        raise NotImplementedError

    def acknowledged(self, range_id: RangeId, offsets: range) -> Iterable[Record]:
        """Return the records that were ever acknowledged at some offsets of a range."""
        raise NotImplementedError

    def expired_end(self, range_id: RangeId) -> int:
        """Return the offset after a range's last acknowledged record that has expired."""
        raise NotImplementedError

    def batches_with_queues(self) -> Iterable[tuple[Acknowledged, Queue]]:
        """Return each acknowledged batch, with all stored records of its key, oldest first."""
        raise NotImplementedError

    def changed_queues(self) -> Iterable[tuple[RangeId | None, Queue, Queue]]:
        """Return (range or None, queue before, queue after) for each key that may have changed."""
        raise NotImplementedError

    def delivered(self) -> Iterable[Delivered]:
        """Return the records given to consumers that have to be checked in this state."""
        raise NotImplementedError

    def delivered_in(self, range_id: RangeId) -> Iterable[Delivered]:
        """Return the records that consumers were given from one range."""
        return [each for each in self.delivered() if each.segment_id.range_id == range_id]

    def cursors(self) -> Iterable[tuple[RangeId, Cursor]]:
        """Return each consumer's cursor, with the range that the cursor points into."""
        raise NotImplementedError

    def confirmed_commits(
        self, frontend: str, group: Group, topic: TopicName
    ) -> Iterable[tuple[RangeId, CommittedPosition | None]]:
        """Return, by range, the last committed position that a frontend confirmed to a group."""
        raise NotImplementedError

    def position(self, key: bytes | None, keyspace_size: int) -> Position:
        """Return the position of a key in the keyspace."""
        return position_of(key, keyspace_size)

    def readable_end(self, front: Frontend, range_id: RangeId) -> Offset | None:
        """Return the offset that a page must reach in a range's head, unless the page is full."""
        return front.offsets.get(range_id)

    # What there is to read

    def end(self, range_id: RangeId) -> Offset:
        """Return the offset at which a range's log ends.

        Expired records count. Records beyond a sealed end or in an unlisted segment do not.
        """
        listing = listing_in(self.plane, range_id)
        ends = (log.start + size for log, size in self._visible_logs(listing) if size)
        starts = (segment.start_offset for _, segment in listing)
        return Offset(max([self.expired_end(range_id), *starts, *ends]))

    def records_between(
        self, front: Frontend, range_id: RangeId, first: Cursor, end: Cursor
    ) -> Iterator[Passed]:
        """Yield each stored or acknowledged record from cursor `first` up to `end`, in order."""
        for place, source in enumerate(sources_of(front, range_id)):
            if not first.source <= place <= end.source:
                continue
            start = first.offset if place == first.source else -ENDLESS
            offsets = range(start, end.offset if place == end.source else ENDLESS)
            stored = [
                record
                for log, size in self._visible_logs(listing_in(self.plane, source))
                for record in log.records[
                    max(0, offsets.start - log.start) : min(size, max(0, offsets.stop - log.start))
                ]
            ]
            there, counter = set(stored), front.offsets.get(source, 0)
            lost = [each for each in self.acknowledged(source, offsets) if each not in there]
            for record in sorted((*lost, *stored), key=lambda each: each.offset or 0):
                yield Passed(
                    place,
                    record,
                    is_stored=record in there,
                    is_in_slice=self._belongs_to_range(front, range_id, source, record),
                    is_known=(record.offset or 0) < counter,
                )

    def records_in(self, front: Frontend, range_id: RangeId, source: RangeId) -> tuple[Passed, ...]:
        """Return the stored records of the segments that a frontend's view lists for `source`.

        `source` is the range itself or one of its ancestors. Raises NoValueError if a store has
        lost one of the segments.
        """
        counter, found = front.offsets.get(source, 0), list[Passed]()
        for segment_id, segment in listing_in(front.view, source):
            log, edge = self.log(segment_id, *segment.replica_set[:1]), edge_of(segment)
            if log is None or not segment.replica_set:
                raise NoValueError
            for record in log.records[: None if edge is None else max(0, edge - log.start)]:
                is_known = (record.offset or 0) < counter
                is_in_slice = self._belongs_to_range(front, range_id, source, record)
                # The source's index is left at 0, and a record counts as stored only below the
                # counter.
                found.append(Passed(0, record, is_known, is_in_slice, is_known))
        return tuple(found)

    def is_listed(self, segment_id: SegmentId) -> bool:
        """Return whether the control plane lists a segment."""
        return entry_of(listing_in(self.plane, segment_id.range_id), segment_id) is not None

    def _visible_logs(self, listing: Listing) -> Iterator[tuple[Log, int]]:
        """Yield each listed segment's log, and how many of its records consumers can see."""
        for segment_id, segment in listing:
            log, edge = self.log(segment_id), edge_of(segment)
            if log is not None:
                yield log, max(0, (log.end if edge is None else min(log.end, edge)) - log.start)

    def _belongs_to_range(
        self, front: Frontend, range_id: RangeId, source: RangeId, record: Record
    ) -> bool:
        """Return whether a record stored in `source` is one that consumers of `range_id` get."""
        block = None if source == range_id else range_entry(front.view, range_id)
        if block is None:
            return True
        return block.key_start <= self.position(record.key, block.keyspace_size) < block.key_end


def as_cursor(cursor: object) -> Cursor:
    """Return a cursor as a (source, offset) pair; the start cursor becomes (0, 0).

    `source` is an index into the list of the range's ancestors followed by the range itself.
    """
    return cursor if isinstance(cursor, Cursor) else Cursor(0, Offset(0))
