"""How the parts of a world are shown to the invariants: as the values of `spec.truth`."""

from collections.abc import Callable, Hashable, Iterable, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Generic, ParamSpec, TypeVar, cast

from malachi_model.checker.world.behaviours.parts import (
    RANGE,
    TOPIC,
    Answered,
    Consumer,
    Copies,
    FailingOver,
    Fence,
    Logs,
    PageUnderWay,
    Past,
    Told,
    past_of,
    position_of,
)
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.controlplane import Metadata, ranges_of, segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of, route, topic_of
from malachi_model.spec import ideal, truth
from malachi_model.spec.commands import Command
from malachi_model.spec.ideal import Queue
from malachi_model.spec.maps import Map
from malachi_model.spec.truth import (
    Asked,
    Asking,
    Blocks,
    Catalog,
    Closing,
    Heard,
    Known,
    Listing,
    Passage,
    Passed,
    Replicas,
    Seen,
    Shard,
    Stored,
    Viewed,
    Wish,
    edge_of,
)
from malachi_model.spec.vocabulary import (
    Broker,
    Offset,
    Page,
    PolicyName,
    Position,
    Range,
    RangeId,
    Record,
    SegmentId,
    TopicName,
    TopicPolicy,
    VnodeId,
)

_CACHE_IGNORES = ("id",)  # it is the key of a memo

MOST_KEPT = 1 << 16
Given = ParamSpec("Given")
Answer = TypeVar("Answer")


class Remembering(Generic[Given, Answer]):
    """A function of immutable values that is run once for the same ones.

    Its first value is known by its identity: to hash a frontend costs more than most questions
    about it, and a search asks about the very same objects again and again.
    """

    def __init__(self, function: Callable[Given, Answer]) -> None:
        self.__wrapped__ = function
        self._known: dict[Hashable, tuple[object, Answer]] = {}
        """With each answer the object that it is about, so that no other takes its place."""

    def _answer(self, first: object, *rest: Hashable) -> Answer:
        key = (id(first), rest) if rest else id(first)
        known = self._known.get(key)
        if known is not None:
            return known[1]
        if len(self._known) >= MOST_KEPT:
            self._known.clear()
        answer = self.__wrapped__(first, *rest)  # type: ignore[call-arg,arg-type] # none is named
        self._known[key] = first, answer
        return answer

    if TYPE_CHECKING:

        def __call__(self, *values: Given.args, **_: Given.kwargs) -> Answer:
            """Answer as the function does."""

    else:
        __call__ = _answer

    def cache_clear(self) -> None:
        """Forget every answer."""
        self._known.clear()


def is_topic_listed(view: View) -> bool:
    """Whether the topic is there: of one that was deleted nothing is left to judge."""
    return TOPIC in metadata_of(view, TOPIC).topics


@Remembering
def blocks_of(view: View) -> Blocks:
    """The ranges that a view, or the control plane, lists."""
    return ranges_of(metadata_of(view, TOPIC), TOPIC)


@Remembering
def listing_of(view: View) -> Listing:
    """The segments that it lists, of all ranges."""
    listed = metadata_of(view, TOPIC).segments.items()
    return tuple(sorted(pair for pair in listed if pair[0].range_id.topic == TOPIC))


@Remembering
def listing_in(view: View, range_id: RangeId) -> Listing:
    """The segments that it lists for one range."""
    return segments_of(metadata_of(view, range_id.topic), range_id)


@Remembering
def seen_by(front: Frontend, range_id: RangeId = RANGE) -> Seen:
    """What a frontend remembers of one range."""
    return Seen(
        counter=front.offsets.get(range_id),
        sequence=front.sequences.get(range_id),
        head=front.heads.get(range_id),
        owed=front.rolling.get(range_id),
        awaited=front.fencing.get(range_id),
        listing=listing_in(front.view, range_id),
        journal=tuple(each for each in front.journal or () if is_about(each, range_id)),
        is_recovered=range_id not in front.unrecovered,
        is_guessed=range_id in front.guessed,
    )


def is_about(command: Command, range_id: RangeId) -> bool:
    """Whether a command is about a range, or about none in particular."""
    segment_id = getattr(command, "segment_id", None)
    return segment_id is None or segment_id.range_id == range_id


def copy_of(log: Log) -> truth.Copy:
    """One replica's log."""
    latch = log.latch
    answered = None if latch is None else (latch.end, latch.byte_size)
    return truth.Copy(log.start, log.records, answered)


@Remembering
def stored_in(copies: Copies) -> Stored:
    """The replicas of a segment."""
    return Stored(copy_of(copies.primary), copy_of(copies.majority))


@Remembering
def copies_in(logs: Logs) -> Mapping[SegmentId, truth.Copy]:
    """The primary's copy of each segment."""
    return {segment_id: copy_of(log) for segment_id, log in logs.items()}


@Remembering
def queue_at(view: View, logs: Logs, position: Position) -> Queue:
    """The queue that the control plane and the logs stand for at a position."""
    return ideal.queue(blocks_of(view), listing_of(view), copies_in(logs), position)


shown = Remembering(copy_of)
"""One copy as the laws see it."""


def replicas_in(brokers: Iterable[Broker], copies: Iterable[Hashable]) -> Replicas:
    """The copies of a segment that are there, by the brokers that hold them."""
    pairs = zip(brokers, cast("Iterable[Log | None]", copies), strict=True)
    return tuple((broker, shown(log)) for broker, log in pairs if log is not None)


def heard_in(slot: Answered) -> Heard:
    """The answer to a batch."""
    return Heard(slot.dispatch.segment_id, slot.dispatch.records, slot.reply)


def closing_in(fence: Fence) -> Closing:
    """The answer to a fence."""
    assert fence.closed is not None, "a fence is shown to a law once it is answered"
    return Closing(
        fence.roll.segment_id, fence.roll.start_offset, fence.closed.end, fence.closed.byte_size
    )


def asking_in(held: FailingOver) -> Asking:
    """What a failover asked and heard."""
    ends = tuple((each.broker, each.end_offset) for each in held.answers)
    return Asking(held.segment_id, held.asked, held.failed, ends)


@lru_cache(maxsize=MOST_KEPT)
def catalog_of(view: View) -> Catalog:
    """What a view lists, by vnode."""
    return Map((vnode, shard_of(one)) for vnode, one in view.vnodes.items())


def shard_of(metadata: Metadata) -> Shard:
    """What one vnode lists."""
    return Shard(metadata.topics, metadata.ranges, metadata.segments, metadata.committed)


@Remembering
def known_by(front: Frontend) -> Known:
    """What a frontend holds of the control plane."""
    return Known(catalog_of(front.view), front.heads, front.journal)


def viewed_in(begun: PendingRead) -> Viewed:
    """A read, as it is installed, and what was commanded since of the vnodes that it read."""
    since = tuple(each for each in begun.since if owner_of(begun.view, each) not in begun.unread)
    return Viewed(catalog_of(begun.view), begun.unread, since)


def owner_of(view: View, command: Command) -> VnodeId | None:
    """The vnode that takes a command."""
    topic = topic_of(command)
    return None if topic is None else route(view, topic)


def asked_in(told: Told) -> Asked:
    """A call and what was heard of it."""
    return Asked(told.heard, told.reply)


def wish_of(
    policies: Map[PolicyName, TopicPolicy], front: Frontend, topic: TopicName | None
) -> Wish:
    """How a frontend is to place a segment of a topic; its own rule where none is named."""
    options = front.options
    spread_by = options.spread_by
    if topic is not None:
        known = metadata_of(front.view, topic).topics.get(topic)
        policy = None if known is None or known.policy is None else known.policy
        if policy is not None and policy in policies:
            spread_by = policies[policy].spread_by
    return Wish(
        options.brokers,
        options.replication_factor,
        spread_by,
        options.broker_attributes,
        options.min_domains,
        options.placement_policy != "soft",
    )


@Remembering
def records_in(view: View, logs: Logs, range_id: RangeId) -> tuple[Record, ...]:
    """The records of a range that somebody lists and a store holds, below every edge."""
    return tuple(
        record
        for segment_id, segment in listing_in(view, range_id)
        if segment_id in logs
        for record in logs[segment_id].records
        if (edge := edge_of(segment)) is None or (record.offset or 0) < edge
    )


@Remembering
def end_of(view: View, logs: Logs, past: Past, range_id: RangeId) -> Offset:
    """How far the log of a range reaches, expired records included, hidden ones not."""
    listed = dict(listing_in(view, range_id))
    expired = past_of(Map({each: past[each] for each in past if each not in listed}), range_id)
    known = (*expired, *records_in(view, logs, range_id))
    starts = [segment.start_offset for segment in listed.values()]
    return Offset(max([0, *starts, *((record.offset or 0) + 1 for record in known)]))


def sources_of(front: Frontend, range_id: RangeId) -> tuple[RangeId, ...]:
    """The sources of a range's stream, as its frontend lists them."""
    block = dict(blocks_of(front.view)).get(range_id)
    return () if block is None else (*block.parents, range_id)


def is_in_slice(block: Range, source: RangeId, range_id: RangeId, record: Record) -> bool:
    """Whether a record belongs to the range's stream."""
    position = position_of(record.key, block.keyspace_size)
    return source == range_id or block.key_start <= position < block.key_end


@Remembering
def stream_of(
    front: Frontend, view: View, logs: Logs, past: Past, range_id: RangeId
) -> tuple[Passed, ...]:
    """All that a stream holds or held, in order."""
    blocks = dict(blocks_of(front.view))
    entries: list[Passed] = []
    for place, source in enumerate(sources_of(front, range_id)):
        stored = records_in(view, logs, source)
        lost = [record for record in past_of(past, source) if record not in stored]
        entries += [
            Passed(
                place,
                record,
                is_stored=record in stored,
                is_in_slice=is_in_slice(blocks[range_id], source, range_id, record),
                is_known=(record.offset or 0) < front.offsets.get(source, Offset(0)),
            )
            for record in (*lost, *stored)
        ]
    return tuple(sorted(entries, key=lambda each: (each.source, each.offset)))


def passage_of(
    front: Frontend,
    consumer: Consumer,
    asked: PageUnderWay,
    view: View,
    logs: Logs,
    past: Past,
) -> Passage | None:
    """A page with all that it passed; none for an error."""
    if not isinstance(asked.answer, Page):
        return None
    stream = stream_of(front, view, logs, past, consumer.range_id)
    return Passage(
        sources_of(front, consumer.range_id),
        consumer.cursor,
        asked.budget,
        asked.answer,
        ideal.passed(stream, consumer.cursor, asked.answer.cursor),
    )


@Remembering
def listed_of(
    front: Frontend, logs: Logs, range_id: RangeId, source: RangeId
) -> tuple[Passed, ...] | None:
    """What a frontend lists of one source of a stream; none where a store has lost some of it."""
    if any(each not in logs for each, _ in listing_in(front.view, source)):
        return None
    block = dict(blocks_of(front.view))[range_id]
    counter = front.offsets.get(source, Offset(0))
    return tuple(
        Passed(
            0,
            record,
            is_stored=(is_known := (record.offset or 0) < counter),
            is_in_slice=is_in_slice(block, source, range_id, record),
            is_known=is_known,
        )
        for record in records_in(front.view, logs, source)
    )
