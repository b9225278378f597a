"""`RunState`: the `Queries` that invariants see after each event of a recorded run."""
# ruff: noqa: D102 # `Queries` describes the methods that `RunState` overrides

from collections.abc import Collection, Iterable, Iterator, Mapping
from functools import cached_property
from typing import Any, get_args

from malachi_model.checker.calls.event_recorder import AnyEvent
from malachi_model.checker.invariants import projection
from malachi_model.checker.invariants.projection import (
    blocks_in,
    listing_in,
    range_entry,
    topics_in,
)
from malachi_model.checker.invariants.queries import (
    Need,
    NoValueError,
    Queries,
    as_cursor,
)
from malachi_model.checker.invariants.run_history import (
    Instant,
    RunLog,
    acknowledged_in_queues,
    kept_prefix_length,
    queues_before_and_after,
    record_at,
)
from malachi_model.checker.invariants.subjects import commands_in
from malachi_model.checker.invariants.table import REMOVING
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, merged, metadata_of
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import CommittedPosition, DeleteTopic, ExtractTopic, InsertTopic
from malachi_model.spec.ideal import Queue
from malachi_model.spec.truth import Acknowledged, Copy, Delivered, Expired, Listing, edge_of
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Cursor,
    Group,
    Offset,
    Position,
    RangeId,
    Record,
    SegmentId,
    TopicName,
)

ACTIVE = vocabulary.State.ACTIVE


class RunState(Queries):
    """The state after one event of a run, as invariants query it.

    Its methods list only the ranges, segments and batches that the event may have affected.
    """

    def __init__(
        self, history: RunLog, now: Instant, event: AnyEvent, before: Instant, *, is_made_up: bool
    ) -> None:
        self.now, self.event, self.before, self.history = now, event, before, history
        self.plane, self.is_raft, self.policies = now.plane, history.is_raft, history.policies
        self.marks, self.gone, self.is_made_up = history.marks, history.gone, is_made_up
        self.relisted: list[RangeId] = []
        """The ranges whose metadata or segments the event changed at the control plane."""
        self.touched: list[SegmentId] = []
        """The segments that have a copy which the event changed."""
        self.shaken: dict[TopicName, RangeId] = {}
        """The topics in which some key's records changed in another way than by an append.

        Each topic maps to the range where that happened.
        """
        self.doubled: set[TopicName] = set()
        """The topics that have stored some (key, value) pair more often than it was sent."""

    def position(self, key: bytes | None, keyspace_size: int) -> Position:
        """Return the position that this run's frontends give a key in the keyspace."""
        return self.history.position_fun(key, keyspace_size)

    @property
    def changed_kinds(self) -> tuple[Need, ...]:
        """The kinds of data that the event changed, such as `copies` or `batches`.

        A state invariant that reads none of them need not be checked again.
        """
        if self.plane is not self.before.plane:
            return get_args(Need)
        is_read = self.event.call == "read_consume" or self.history.read_last
        of_stores = ("copies", "primaries", "logs", "replicas", "reader") if self.touched else ()
        of_batches = ("batches", "spans", "past") if self.history.latest else ()
        return (*of_stores, *of_batches, *(("delivered", "consumers") if is_read else ()))

    def record_event(self, made_up: Collection[int]) -> None:
        """Add this event to the history, and note the ranges, segments and topics it changed."""
        history, old, new = self.history, self.before.plane, self.plane
        history.record_commands(self.event, old, new)
        self.gone = history.gone
        if old is not new:
            self.replaced = tuple(
                it.export.name if isinstance(it, InsertTopic) else it.topic
                for it, _ in commands_in(self.event)
                if isinstance(it, DeleteTopic | ExtractTopic | InsertTopic)
            )
            if self.replaced:
                deleted = {*merged(old).segments} - {*merged(new).segments}
                history.marks.removed |= history.gone | deleted
            self.relisted = [*self._changed_ranges()]
            for range_id in self.relisted:
                history.record_segment_changes(range_id, old, new)
                if range_entry(old, range_id) is None and history.topic_of(range_id).batches.get(
                    range_id
                ):
                    self.shaken[range_id.topic] = range_id  # it is listed again
        history.record_traffic(self.event, made_up)
        if self.before is self.now:
            return
        of_logs = _changed_keys(self.before.logs, self.now.logs)
        touched = (*of_logs, *_changed_keys(self.before.copies, self.now.copies))
        self.touched = sorted({*touched})
        for segment_id in {*touched, *self._changed_segments(old), *self._changed_segments(new)}:
            self._count_new_records(segment_id)

    def _changed_ranges(self) -> Iterator[RangeId]:
        """Yield each listed range whose entry or segments this event changed."""
        old, new = self.before.plane, self.plane
        for topic in topics_in(new):
            was, now = metadata_of(old, topic), metadata_of(new, topic)
            if was.segments is not now.segments or was.ranges is not now.ranges:
                changed = {each.range_id for each in _changed_keys(was.segments, now.segments)}
                changed.update(_changed_keys(was.ranges, now.ranges))
                yield from (each for each, _ in blocks_in(new, topic) if each in changed)

    def _changed_segments(self, view: View) -> Iterator[SegmentId]:
        """Yield the segments in `view` whose entry at the control plane the event changed."""
        for range_id in self.relisted:
            old, new = (
                metadata_of(it, range_id.topic).segments for it in (self.before.plane, self.plane)
            )
            for each, _ in listing_in(view, range_id):
                if old.get(each) != new.get(each):
                    yield each

    def _count_new_records(self, segment_id: SegmentId) -> None:
        """Count a primary's new records; note the topic if one is stored more often than sent.

        Also add the topic to `shaken` if its readable records changed in any other way than by an
        append at the end of the range.
        """
        range_id = segment_id.range_id
        topic, log = self.history.topic_of(range_id), self.now.log(segment_id)
        for each in (
            log.records[kept_prefix_length(self.before.log(segment_id), log) :] if log else ()
        ):
            topic.stored[each.key, each.value] += 1
            if topic.stored[each.key, each.value] > topic.sent[each.key, each.value]:
                self.doubled.add(range_id.topic)
        old, new = _visible_records(self.before, segment_id), _visible_records(self.now, segment_id)
        if old != new and (block := range_entry(self.plane, range_id)) is not None:
            listing = listing_in(self.plane, range_id)
            is_back = bool(listing) and listing[-1][0] == segment_id and block.state is ACTIVE
            if not is_back or new[: len(old)] != old:
                self.shaken.setdefault(range_id.topic, range_id)

    def _has_topic(self, topic: TopicName) -> bool:
        return topic in metadata_of(self.plane, topic).topics

    # The methods of `Queries`

    def log(self, segment_id: SegmentId, broker: Broker | None = None) -> Log | None:
        return self.now.log(segment_id, broker)

    def copies_by_broker(self, segment_id: SegmentId) -> Mapping[Broker, Log]:
        if segment_id not in self.now.copies:
            raise NoValueError
        return self.now.copies[segment_id]

    def copies(self, segment_id: SegmentId) -> Iterable[Copy]:
        """Return a segment's copies, treating each unfenced copy as fenced at its current end.

        This is needed because a recorded run may seal a segment without showing the fence.
        """
        log = self.now.logs.get(segment_id)
        segment = metadata_of(self.plane, segment_id.range_id.topic).segments.get(segment_id)
        is_alone = segment is not None and len(segment.replica_set) == 1
        if segment_id not in self.now.copies and log is not None and is_alone:
            return [_as_fenced_copy(log)]
        return [*map(_as_fenced_copy, self.copies_by_broker(segment_id).values())]

    def changed_logs(self) -> Iterator[tuple[Log, Log]]:
        """Yield (old, new) for each changed copy, unless the call is one that removes records."""
        for each in () if self.event.call in REMOVING else self.touched:
            for broker in self.now.copies.get(each, (None,)):
                old, new = self.before.log(each, broker), self.now.log(each, broker)
                if old is not None and new is not None and old is not new:
                    yield old, new

    def spares(self, segment_id: SegmentId) -> Iterable[Broker]:
        # The brokers that became replicas after the segment was sealed.
        return sorted(self.history.spares.get(segment_id, ()))

    def topics(self) -> Iterable[TopicName]:
        """Return only the topics that the event removed, or in which it changed a range."""
        if self.plane is self.before.plane:
            return ()
        vanished = (each for each in topics_in(self.before.plane) if not self._has_topic(each))
        return dict.fromkeys((*(each.topic for each in self.relisted), *vanished))

    def ranges(self) -> Iterable[RangeId]:
        """Return only the ranges whose metadata or segments the event changed."""
        return self.relisted

    def segments(self) -> Iterable[SegmentId]:
        """Return only the listed segments whose entry or copies the event changed."""
        return self._segments

    @cached_property
    def _segments(self) -> list[SegmentId]:
        """The listed segments whose entry or copies the event changed, sorted by id."""
        return sorted({*self._changed_segments(self.plane), *filter(self.is_listed, self.touched)})

    def segment_groups(self, range_id: RangeId) -> Iterable[Listing]:
        """Return a range's listed segments, in groups with consecutive segment numbers.

        A new group begins where a segment is missing, because it was removed or never registered.
        """
        rows: list[Listing] = []
        for entry in listing_in(self.plane, range_id):
            # An entry is (id, segment). Compare its number with that of the last group's last
            # entry.
            if rows and rows[-1][-1][0].seq + 1 == entry[0].seq:
                rows[-1] = (*rows[-1], entry)
            else:
                rows.append((entry,))
        return rows

    def batches(self) -> Iterable[Acknowledged]:
        """Return only the batches that are new, or whose segment changed or is not listed."""
        history = self.history
        listed = (
            it for each in self.relisted for it in history.topic_of(each).batches.get(each, ())
        )
        changed = {*self._segments}
        said = (it.said for it in listed)
        found = [it for it in said if it.segment_id in changed or not self.is_listed(it.segment_id)]
        return found + [
            it.said for it in history.latest if self._has_topic(it.said.segment_id.range_id.topic)
        ]

    def stored_batches(self) -> Iterable[Acknowledged]:
        """Return the stored batches of listed segments that the event added or may have harmed."""
        history, found = self.history, list(self.history.latest)
        for each in self._segments:
            old, new = self.before.log(each), self.now.log(each)
            if (
                old is not None and (new is None or kept_prefix_length(old, new) < len(old.records))
            ) or not self._was_listed(each):
                batches = history.topic_of(each.range_id).batches.get(each.range_id, ())
                found += [it for it in batches if it.said.segment_id == each]
        return [it.said for it in found if it.is_stored and self.is_listed(it.said.segment_id)]

    def _was_listed(self, segment_id: SegmentId) -> bool:
        """Return whether the control plane listed a segment before the event."""
        return segment_id in metadata_of(self.before.plane, segment_id.range_id.topic).segments

    def batches_by_range(self) -> Mapping[RangeId, tuple[Acknowledged | Expired, ...]]:
        """Return all batches of each range where a newly acknowledged batch overlaps another."""
        found: dict[RangeId, tuple[Acknowledged | Expired, ...]] = {}
        for one in self.history.latest:
            range_id = one.said.segment_id.range_id
            topic = self.history.topic_of(range_id)
            if topic.is_overlapping(one) and self._has_topic(range_id.topic):
                expired = (Expired(it.first, it.last) for it, *_ in topic.expired.get(range_id, ()))
                found[range_id] = (*(each.said for each in topic.batches[range_id]), *expired)
        return found

    def acknowledged(self, range_id: RangeId, offsets: range) -> Iterator[Record]:
        """Yield the acknowledged records at `offsets` that were stored, or have expired."""
        index = self.history.topic_of(range_id).by_offset.get(range_id, {})
        is_few = offsets.stop - offsets.start < len(index)
        for offset in offsets if is_few else filter(offsets.__contains__, index):
            for said, is_stored, *_ in index.get(offset, ()):
                if is_stored or said.segment_id in self.gone:
                    yield said.records[offset - said.first]

    def expired_end(self, range_id: RangeId) -> int:
        # The offset after the last acknowledged batch (`said`) whose segment was removed.
        expired = self.history.topic_of(range_id).expired.get(range_id, ())
        return max((each.said.last + 1 for each in expired), default=0)

    def end(self, range_id: RangeId) -> Offset:
        """Return the offset at which a range's log ends, counting its expired segments."""
        expired = self.history.topic_of(range_id).expired_edges.get(range_id, 0)
        return Offset(max(super().end(range_id), expired))

    def batches_with_queues(self) -> Iterator[tuple[Acknowledged, Queue]]:
        """Yield the acknowledged batches that the event may have affected, each with its queue."""
        latest = self.history.latest
        acknowledged = (each.said.segment_id.range_id.topic for each in latest)
        for name in filter(self._has_topic, sorted({*self.shaken, *self.doubled, *acknowledged})):
            topic = self.history.topics[name]
            # Checking the new batches is enough, unless records may be lost, moved or duplicated.
            is_whole = (
                name in self.shaken
                or name in self.doubled
                or not all(
                    not topic.is_overlapping(one)
                    and topic.stored[it.key, it.value] <= topic.sent[it.key, it.value]
                    and record_at(self.now.log(one.said.segment_id), it.offset or 0) == it
                    for one in latest
                    for it in one.said.records
                )
            )
            batches = topic.all_batches() if is_whole else latest
            yield from acknowledged_in_queues(self.now, name, topic, batches, is_whole=is_whole)

    def changed_queues(self) -> Iterator[tuple[RangeId, Queue, Queue]]:
        # Appends at the end cannot reorder a key's records, so only `shaken` topics are compared.
        for name, range_id in sorted(self.shaken.items()):
            if name in metadata_of(self.before.plane, name).topics:
                for pair in queues_before_and_after(
                    self.before, self.now, name, self.history.topics[name]
                ):
                    yield range_id, *pair

    def delivered(self) -> Iterable[Delivered]:
        """Return only the delivered records that are new, or whose segment the event changed."""
        changed = {*self._segments}
        earlier = (it for each in self.relisted for it in self.delivered_in(each))
        return [*self.history.read_last, *(it for it in earlier if it.segment_id in changed)]

    def delivered_in(self, range_id: RangeId) -> Iterable[Delivered]:
        return self.history.topic_of(range_id).delivered.get(range_id, ())

    def cursors(self) -> Iterator[tuple[RangeId, Cursor]]:
        """Yield each consumer cursor to check, with the range or ancestor that it points into."""
        history, args = self.history, self.event.args
        found = [
            (range_id, cursor)
            for topic in sorted({*self.shaken, *self.topics()})
            for range_id, cursors in history.topics[topic].cursors.items()
            for cursor in sorted(cursors)
        ]
        if self.event.call == "read_consume":
            asked = as_cursor(args["cursor"])
            if asked in history.given.get(args["range"], ()):
                found.append((args["range"], asked))
        for range_id, cursor in found:
            block = range_entry(self.plane, range_id)
            if block is not None and cursor.source <= len(block.parents):
                yield (*block.parents, range_id)[cursor.source], cursor

    def confirmed_commits(
        self, frontend: str, group: Group, topic: TopicName
    ) -> Iterator[tuple[RangeId, CommittedPosition | None]]:
        """Yield the group's last committed position in each range, if `frontend` confirmed it."""
        for (its, range_id), (name, position) in self.history.topics[topic].promised.items():
            if (its, name) == (group, frontend):
                yield range_id, position

    def readable_end(self, front: Frontend, range_id: RangeId) -> Offset | None:
        """Return a frontend's next offset, capped at the stored end. May raise NoValueError.

        The cap is needed because a frontend reserves offsets before its batch is stored.
        """
        counter = front.offsets.get(range_id)
        if self.is_made_up or counter is None:
            raise NoValueError
        heads = (each for each, it in listing_in(front.view, range_id) if edge_of(it) is None)
        logs = (self.log(each) for each in heads if self.history.planned.get(each))
        return min(counter, self.end(range_id), *(each.end for each in logs if each is not None))


def _changed_keys(old: Mapping[Any, object], new: Mapping[Any, object]) -> list[Any]:
    """Return the keys whose values in the two maps are not the same object."""
    if old is new:
        return []
    found = [key for key, value in new.items() if old.get(key) is not value]
    return found + [key for key in old if key not in new]


def _visible_records(now: Instant, segment_id: SegmentId) -> tuple[Record, ...]:
    """Return the records of a segment that consumers can see, which end at its seal, if any."""
    segment = metadata_of(now.plane, segment_id.range_id.topic).segments.get(segment_id)
    log = None if segment is None else now.log(segment_id)
    if segment is None or log is None:
        return ()
    edge = edge_of(segment)
    return log.records if edge is None else log.records[: max(0, edge - log.start)]


def _as_fenced_copy(log: Log) -> Copy:
    """Convert a log to a fenced `Copy`: as it was at its fence, or as if it were fenced now."""
    if log.latch is None:
        return Copy(log.start, log.records, (log.end, ByteSize(0)))
    copy = projection.copy_of(log)
    return Copy(copy.start, copy.records[: log.latch.end - log.start], copy.answered)
