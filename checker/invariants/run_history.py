"""Tracks what clients were told during a run, and which records each key has, in order."""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from malachi_model.checker.calls.event_recorder import AnyEvent
from malachi_model.checker.calls.events import Event
from malachi_model.checker.invariants.projection import (
    blocks_in,
    listing_in,
    segments_in,
)
from malachi_model.checker.invariants.queries import PastFacts, as_cursor
from malachi_model.checker.invariants.subjects import commands_in, effects_of
from malachi_model.reference.hashing import position_of
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec import ideal, replies
from malachi_model.spec.commands import (
    CommitOffset,
    CommittedPosition,
    CreateTopic,
    RegisterSegment,
    SealSegment,
)
from malachi_model.spec.ideal import Queue
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import Acknowledged, Copy, Delivered, edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    START,
    Broker,
    Cursor,
    Group,
    Offset,
    Page,
    PolicyName,
    Position,
    RangeId,
    Record,
    SegmentId,
    State,
    TopicName,
    TopicPolicy,
)

_CACHE_IGNORES = ("id",)  # it only tells apart the objects of one run
Content = tuple[bytes | None, bytes]
"""The key and the value of a record. Clients may send the same content several times."""
Place = tuple[SegmentId, Offset]
APPENDS = frozenset({"store_append", "store_force"})
READS = frozenset({"read_consume", "read", "stream_history"})


class Instant(NamedTuple):
    """A snapshot of the control plane and the stores between two events."""

    plane: View
    copies: Mapping[SegmentId, Mapping[Broker, Log]] = Map()
    """Each broker's copy of a segment."""
    logs: Mapping[SegmentId, Log] = Map()
    """For each segment whose replicas the run does not show separately, its one log."""

    def log(self, segment_id: SegmentId, broker: Broker | None = None) -> Log | None:
        """Return a broker's copy of a segment, by default the primary's, or None if it has none."""
        held = self.copies.get(segment_id)
        if held is not None and broker is None:
            segment = metadata_of(self.plane, segment_id.range_id.topic).segments.get(segment_id)
            broker = segment.replica_set[0] if segment and segment.replica_set else None
        if held is None or broker is not None:
            return self.logs.get(segment_id) if held is None or broker is None else held.get(broker)
        longest = max((log for _, log in sorted(held.items())), key=lambda it: it.end, default=None)
        return self.logs.get(segment_id, longest)


class AckedBatch(NamedTuple):
    """A batch that a client was told is stored."""

    said: Acknowledged
    is_stored: bool
    """Whether a store really acknowledged the batch.

    False if a test case only supplied the store's answer, so that no log holds the batch.
    """
    sent_at: int = 0
    """The index of the earliest event in which the batch may have been sent."""
    acknowledged_at: int = 0


@dataclass(slots=True)
class TopicHistory:
    """What was sent, acknowledged and delivered in one topic since it was created."""

    batches: dict[RangeId, list[AckedBatch]] = field(default_factory=dict)
    """The acknowledged batches that have not expired."""
    expired: dict[RangeId, list[AckedBatch]] = field(default_factory=dict)
    expired_edges: dict[RangeId, int] = field(default_factory=dict)
    """For each range, the offset at which its expired segments end.

    Records that were never acknowledged count too.
    """
    by_offset: dict[RangeId, dict[int, list[AckedBatch]]] = field(default_factory=dict)
    """The live and the expired batches of each range, indexed by every offset that they cover."""
    delivered: dict[RangeId, dict[Delivered, None]] = field(default_factory=dict)
    cursors: dict[RangeId, set[Cursor]] = field(default_factory=dict)
    """For each range, the cursors that consumers were given and have not used yet."""
    promised: dict[tuple[Group, RangeId], tuple[str, CommittedPosition]] = field(
        default_factory=dict
    )
    """For each group and range, the last commit: the frontend that took it, and the position.

    A commit is listed only if that frontend confirmed it to the group.
    """
    sent: Counter[Content] = field(default_factory=Counter)
    """How often clients sent each (key, value) pair."""
    first_sent: dict[Content, int] = field(default_factory=dict)
    """For each (key, value) pair, the number of the event in which it was first sent."""
    safe: Counter[Content] = field(default_factory=Counter)
    """How often each (key, value) pair was acknowledged."""
    stored: Counter[Content] = field(default_factory=Counter)
    """How often primaries stored each (key, value) pair, or answered that they had stored it.

    No log holds the pair more often than this.
    """

    def all_batches(self) -> list[AckedBatch]:
        """Return the topic's acknowledged batches that have not expired, of all ranges."""
        return [each for some in self.batches.values() for each in some]

    def is_overlapping(self, one: AckedBatch) -> bool:
        """Return whether another acknowledged batch shares an offset with a batch."""
        index = self.by_offset[one.said.segment_id.range_id]
        return any(len(index[at]) > 1 for at in range(one.said.first, one.said.last + 1))


@dataclass(slots=True)
class RunLog:
    """The record of a run so far: each topic's history, and the batches under way."""

    is_raft: bool
    policies: Mapping[PolicyName, TopicPolicy]
    position_fun: Callable[[bytes | None, int], Position] = position_of
    """The frontends' function from a key and the size of a keyspace to the key's position."""
    topics: dict[TopicName, TopicHistory] = field(default_factory=lambda: defaultdict(TopicHistory))
    count: int = 0
    """The number of events so far."""
    marks: PastFacts = field(default_factory=PastFacts)
    latest: list[AckedBatch] = field(default_factory=list)
    """The batches that the last event has acknowledged."""
    read_last: list[Delivered] = field(default_factory=list)
    """The records that the last event has delivered."""
    gone: set[SegmentId] = field(default_factory=set)
    """The segments that were removed from the control plane."""
    given: dict[RangeId, set[Cursor]] = field(default_factory=dict)
    """For each range, every cursor that was ever returned to a consumer.

    This includes cursors from an earlier, deleted topic of the same name.
    """
    spares: dict[SegmentId, set[Broker]] = field(default_factory=dict)
    """The brokers that were added to a segment after it was sealed."""
    created: set[TopicName] = field(default_factory=set)
    landed: dict[Place, tuple[Record, ...]] = field(default_factory=dict)
    """The batches that are stored, but whose answer no frontend has handled yet.

    The key is the segment and the batch's last offset.
    """
    planned: dict[SegmentId, list[tuple[Record, ...]]] = field(default_factory=dict)
    """The batches that a frontend has planned and no store has received yet, oldest first."""

    def topic_of(self, range_id: RangeId) -> TopicHistory:
        """Return the history of a range's topic."""
        return self.topics[range_id.topic]

    def record_commands(self, event: AnyEvent, before: View, after: View) -> None:
        """Update the run's history from the commands that an event sent to the control plane.

        This includes the facts by which known counterexamples are recognised (`PastFacts`).
        """
        for command, reply in commands_in(event):
            match command:
                case CreateTopic(topic) if _lists_topic(after, topic) > _lists_topic(before, topic):
                    self._begin_topic(topic)
                case CommitOffset(group, topic, positions):
                    promised = self.topics[topic].promised
                    for range_id, position in positions.items():
                        promised.pop((group, range_id), None)
                        if event.call == "commit_offset" and event.reply == replies.Ok():
                            promised[group, range_id] = event.frontend, position
                case RegisterSegment() if isinstance(event, Event) and isinstance(
                    reply, replies.Refusal
                ):
                    self.marks.refused.add(command.segment_id)
                case SealSegment() if isinstance(event, Event) and isinstance(
                    reply, replies.AlreadySealed
                ):
                    self.marks.seconded.add(command.segment_id)
                case _:
                    pass
        if isinstance(event, Event):
            old, new = event.before.view, event.after.view
            if event.call == "open" or (old is not new and old != new):
                self.marks.viewed[event.frontend] = event.call

    def _begin_topic(self, topic: TopicName) -> None:
        """Reset the history of a newly created topic, except for its counts of stored records."""
        if topic in self.created:
            self.marks.made_again.add(topic)
        self.created.add(topic)
        self.topics[topic] = TopicHistory(stored=self.topics[topic].stored)  # logs may remain
        self.gone = {each for each in self.gone if each.range_id.topic != topic}
        self.spares = {k: v for k, v in self.spares.items() if k.range_id.topic != topic}

    def record_segment_changes(self, range_id: RangeId, before: View, after: View) -> None:
        """Record a range's segments that were removed or got other replicas between two views."""
        now, topic = dict(listing_in(after, range_id)), self.topic_of(range_id)
        for segment_id, old in listing_in(before, range_id):
            new = now.get(segment_id)
            if new is None:
                self.gone.add(segment_id)
                self._expire_segment(topic, segment_id)
                edges = topic.expired_edges
                edges[range_id] = max(edges.get(range_id, 0), edge_of(old) or 0)
            elif new.replica_set != old.replica_set and new.state is State.ACTIVE:
                self.marks.moved.add(segment_id)
            elif new.replica_set != old.replica_set and old.state is State.SEALED:
                added = {*new.replica_set} - {*old.replica_set}
                self.spares.setdefault(segment_id, set()).update(added)

    def _expire_segment(self, topic: TopicHistory, segment_id: SegmentId) -> None:
        """Mark a segment's acknowledged batches as expired, and forget its delivered records."""
        range_id = segment_id.range_id
        batches, delivered = topic.batches.get(range_id, []), topic.delivered.get(range_id, {})
        topic.expired.setdefault(range_id, []).extend(
            each for each in batches if each.said.segment_id == segment_id
        )
        topic.batches[range_id] = [each for each in batches if each.said.segment_id != segment_id]
        topic.delivered[range_id] = {it: None for it in delivered if it.segment_id != segment_id}

    def record_traffic(self, event: AnyEvent, made_up: Collection[int]) -> None:
        """Add the records that an event sent, acknowledged or delivered to the run's history."""
        self.count += 1
        self._note_sent(event)
        self.latest = [*map(self._with_event_numbers, self._take_acknowledged(event, made_up))]
        for one in self.latest:
            range_id = one.said.segment_id.range_id
            topic = self.topic_of(range_id)
            topic.batches.setdefault(range_id, []).append(one)
            for offset, record in enumerate(one.said.records, one.said.first):
                topic.safe[record.key, record.value] += 1
                topic.stored[record.key, record.value] += not one.is_stored
                topic.by_offset.setdefault(range_id, {}).setdefault(offset, []).append(one)
        self.read_last = []
        if event.call in READS:
            self._note_consumed(event)

    def _with_event_numbers(self, one: AckedBatch) -> AckedBatch:
        """Return the batch with the numbers of the events that first sent and acknowledged it."""
        first_sent = self.topic_of(one.said.segment_id.range_id).first_sent
        sent_at = min((first_sent.get((it.key, it.value), 0) for it in one.said.records), default=0)
        return one._replace(sent_at=sent_at, acknowledged_at=self.count)

    def _note_sent(self, event: AnyEvent) -> None:
        """Remember the records that a produce or append sends, to match later acknowledgements."""
        args, reply = event.args, event.reply
        if event.call in {"produce", "produce_plan"}:
            topic = args["topic"]
            for each in reply.dispatches if isinstance(reply, replies.Planned) else ():
                self.planned.setdefault(each.segment_id, []).append(each.records)
        elif event.call in APPENDS:
            segment_id, records = args["segment"], args["records"]
            topic = segment_id.range_id.topic
            if isinstance(reply, replies.Appended):
                self.landed[segment_id, reply.last] = records
                if records in self.planned.get(segment_id, ()):
                    self.planned[segment_id].remove(records)
        else:
            return
        if not args.get("is_planned"):
            for each in args["records"]:
                self.topics[topic].sent[each.key, each.value] += 1
                self.topics[topic].first_sent.setdefault((each.key, each.value), self.count)

    def _take_acknowledged(self, event: AnyEvent, made_up: Collection[int]) -> Iterator[AckedBatch]:
        """Yield the batches that a call acknowledges, and remove them from those under way.

        A failed `produce` yields none, since it does not say which of its batches are stored. For
        `adopt_offsets`, the result is the batch that a store took at these offsets. If the run does
        not show the store, it is the oldest batch that was planned for the segment.
        """
        if isinstance(event, Event) and isinstance(event.reply, replies.Produced):
            for at, (kind, (sent, *_), answer) in enumerate(event.effects):
                if kind == "replicate" and isinstance(answer, replies.Appended):
                    acked = _as_acked(sent.segment_id, answer.last, sent.records)
                    yield AckedBatch(acked, at not in made_up)
        elif event.call == "adopt_offsets":
            segment_id, last = event.args["segment"], event.args["last"]
            landed = self.landed.pop((segment_id, last), None)
            planned = self.planned.get(segment_id)
            if landed is not None:
                yield AckedBatch(_as_acked(segment_id, last, landed), is_stored=True)
            elif planned:
                yield AckedBatch(_as_acked(segment_id, last, planned.pop(0)), is_stored=False)

    def _note_consumed(self, event: AnyEvent) -> None:
        """Remember the records that a read delivered, and the cursor that it gave the consumer."""
        # Each read from a store is (kind, (broker, segment, offset, count), answer).
        for _, (_, segment_id, *_), answer in effects_of(event, "read"):
            if isinstance(answer, replies.Records):
                found = [Delivered(segment_id, each) for each in answer.records]
                delivered = self.topic_of(segment_id.range_id).delivered
                delivered.setdefault(segment_id.range_id, {}).update(dict.fromkeys(found))
                self.read_last += found
        if isinstance(event.reply, Page) and isinstance(event.reply.cursor, Cursor):
            range_id, cursor = event.args["range"], event.reply.cursor
            asked = as_cursor(event.args["cursor"])
            given = self.given.setdefault(range_id, {as_cursor(START)})
            if asked != cursor or asked in given:  # else the page only repeats a made-up cursor
                cursors = self.topic_of(range_id).cursors.setdefault(range_id, set())
                cursors.discard(asked)
                cursors.add(cursor)
                given.add(cursor)


def _lists_topic(view: View, topic: TopicName) -> bool:
    return topic in metadata_of(view, topic).topics


def _as_acked(segment_id: SegmentId, last: Offset, records: tuple[Record, ...]) -> Acknowledged:
    """Return an acknowledged batch, with its records numbered so that the last is at `last`."""
    first = Offset(last - len(records) + 1)
    placed = tuple(replace(one, offset=Offset(at)) for at, one in enumerate(records, first))
    return Acknowledged(segment_id, first, last, placed)


def kept_prefix_length(old: Log | None, new: Log) -> int:
    """Return the number of records in `old` if they are a prefix of `new`, and otherwise 0."""
    if old is None or old.start != new.start:
        return 0
    size = len(old.records)
    return size if old is new or old.records == new.records[:size] else 0


def record_at(log: Log | None, offset: int) -> Record | None:
    """Return the record at an offset of a log, or None if there is none."""
    if log is None or not 0 <= offset - log.start < len(log.records):
        return None
    return log.records[offset - log.start]


class KeyQueues:
    """The records of each key of a topic at one moment, oldest first. Such a list is a queue.

    Each record's value is replaced by a unique id. The invariants identify a record by its value,
    but the clients of a run may send a value twice.
    """

    def __init__(self, now: Instant, topic: TopicName) -> None:
        self.now, self.topic = now, topic
        self.ids: dict[Place, bytes] = {}
        """The id of each record that the queues include. Fill this before the first query."""
        self._queues: dict[tuple[RangeId, ...], Queue] = {}

    @cached_property
    def logs(self) -> Mapping[SegmentId, Log]:
        """The primary's copy of each segment that the control plane lists."""
        found = ((each, self.now.log(each)) for each, _ in segments_in(self.now.plane, self.topic))
        return {segment_id: log for segment_id, log in found if log is not None}

    def placed_records(self) -> Iterator[tuple[Place, Record]]:
        """Yield each record in the primaries' logs, with its segment and offset."""
        for segment_id, log in self.logs.items():
            for record in log.records:
                yield (segment_id, record.offset or Offset(0)), record

    @cached_property
    def _copies(self) -> Mapping[SegmentId, Copy]:
        """Each segment's records that are in `ids`, with the unique id in place of the value."""
        records: dict[SegmentId, list[Record]] = {}
        for (segment_id, offset), value in sorted(self.ids.items()):
            if (record := record_at(self.now.log(segment_id), offset)) is not None:
                records.setdefault(segment_id, []).append(Record(record.key, value, offset=offset))
        return {each: Copy(Offset(0), tuple(its), None) for each, its in records.items()}

    def queue_of(self, key: bytes | None) -> Queue:
        """Return a key's queue: the records at the key's position in the keyspace, oldest first."""
        plane = self.now.plane
        blocks = blocks_in(plane, self.topic)
        position = position_of(key, metadata_of(plane, self.topic).topics[self.topic].keyspace_size)
        owners = tuple(each for each, it in blocks if it.key_start <= position < it.key_end)
        if owners not in self._queues:
            listing = segments_in(plane, self.topic)
            self._queues[owners] = ideal.queue(blocks, listing, self._copies, position)
        return self._queues[owners]


def acknowledged_in_queues(
    now: Instant,
    name: TopicName,
    topic: TopicHistory,
    batches: Iterable[AckedBatch],
    *,
    is_whole: bool,
) -> Iterator[tuple[Acknowledged, Queue]]:
    """Yield each record of `batches` that a store acknowledged, with its occurrences in logs.

    Values are replaced by unique ids. If `is_whole` is False, only the offsets of `batches` are
    read. If it is True, all stored records are read, to find duplicates. A record that was stored
    more often than it was sent then gets the id of the acknowledged original.
    """
    queues, first, found = KeyQueues(now, name), dict[Content, bytes](), list[Acknowledged]()
    for number, (said, is_stored, *_) in enumerate(batches):
        for record in said.records if is_stored else ():
            place, own = (said.segment_id, record.offset or Offset(0)), f"{number}.{record.offset}"
            first.setdefault((record.key, record.value), own.encode())
            held = record_at(now.log(said.segment_id), place[1])
            if held is not None and (held.key, held.value) == (record.key, record.value):
                queues.ids.setdefault(place, own.encode())
            one = (Record(record.key, own.encode()),)
            found.append(Acknowledged(said.segment_id, said.first, said.last, one))
    others = Counter[Content]()
    for place, record in queues.placed_records() if is_whole else ():
        content = record.key, record.value
        if place not in queues.ids:
            others[content] += 1
            if content in first and others[content] > topic.sent[content] - topic.safe[content]:
                queues.ids[place] = first[content]
    by_id: dict[int, dict[bytes, list[Record]]] = {}
    for batch in found:
        queue = queues.queue_of(batch.records[0].key)
        if id(queue) not in by_id:
            index = by_id[id(queue)] = {}
            for record in queue:
                index.setdefault(record.value, []).append(record)
        yield batch, tuple(by_id[id(queue)].get(batch.records[0].value, ()))


def queues_before_and_after(
    before: Instant, after: Instant, name: TopicName, topic: TopicHistory
) -> Iterator[tuple[Queue, Queue]]:
    """Yield each acknowledged or delivered key's records before and after a step, oldest first.

    Expired records are left out. The first list has only the records that were acknowledged or
    delivered to a client.
    """
    heard = [(it.said.segment_id, each) for it in topic.all_batches() for each in it.said.records]
    heard += [(it.segment_id, it.record) for some in topic.delivered.values() for it in some]
    known = {(segment_id, record.offset, record.value) for segment_id, record in heard}
    old, new, ids = KeyQueues(before, name), KeyQueues(after, name), dict[object, bytes]()
    for place, record in old.placed_records():
        ids[*place, record.value] = str(len(ids)).encode()
        if (*place, record.value) in known:
            old.ids[place] = ids[*place, record.value]
    for place, record in new.placed_records():
        if (*place, record.value) in known or (*place, record.value) not in ids:
            new.ids[place] = ids.setdefault((*place, record.value), str(len(ids)).encode())
    for key in dict.fromkeys(record.key for _, record in heard):
        earlier = tuple(each for each in old.queue_of(key) if each.key == key)
        yield earlier, tuple(each for each in new.queue_of(key) if each.key == key)
