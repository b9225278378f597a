"""How a vnode changes one topic: the commands of operators, and the life of segments."""

from collections.abc import Collection

from malachi_model.reference import controlplane
from malachi_model.reference.target.messages import MoveReplica, RecordSeal, Result, TopicCommand
from malachi_model.reference.target.placement import choose_brokers
from malachi_model.reference.target.values import Disk, Log, Seal, Segment, Settings, Topic
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Created, NoSuchTopic, Ok, RangeSealed, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, RangeId, SegmentId, Sequence


def apply(topic: Topic, command: TopicCommand) -> tuple[Topic, Result]:
    """[TGT-28, TGT-29] Apply or refuse a command, by the rules of the documented control plane.

    A range is retired at once, even if it has a head. If the command waited for the seal, producers
    could open a new head each time, and it would never succeed.
    """
    metadata, result = controlplane.apply(topic.metadata, command)
    if isinstance(result, Refusal):
        return topic, result
    assert isinstance(result, Ok | Created)
    if isinstance(command, CreateTopic):
        # With the ids of a deleted topic, old cursors, views and copies would fit the new one.
        root = RangeId(topic.name, Sequence(len(topic.logs)))
        metadata, result = _with_root(metadata, root), Created((root,))
    new_ranges = result.range_ids if isinstance(result, Created) else ()
    logs = topic.logs.update((range_id, Log()) for range_id in new_ranges)
    return Topic(topic.name, metadata, logs, topic.version + 1), result


def _with_root(created: controlplane.Metadata, root: RangeId) -> controlplane.Metadata:
    """[TGT-29] Give the only range of a new topic another id, from which later ranges count on."""
    (block,) = created.ranges.values()
    listed = replace(created.topics[root.topic], next_range_seq=Sequence(root.seq + 1))
    return replace(created, topics=Map({root.topic: listed}), ranges=Map({root: block}))


def open_segment(
    settings: Settings,
    disks: Map[Broker, Disk],
    topic: Topic,
    key: bytes | None,
    suspects: Collection[Broker],
    now: int,
    disputed: Collection[Broker] = (),
) -> Topic | Refusal:
    """[TGT-22] Open a segment in a key's range, unless it or an ancestor has an active one."""
    range_id = topic.range_for(key)
    if range_id is None:
        return RangeSealed() if topic.exists else NoSuchTopic()
    if topic.head_before(range_id) is not None:
        # If the range itself has one, two frontends asked at once. If an ancestor has one, a stale
        # frontend can still write there, and consumers would get one key's records out of order.
        return topic
    log = topic.logs[range_id]
    segment_id = SegmentId(range_id, Sequence(log.next_seq))
    brokers = choose_brokers(settings, settings.policy_of(topic), segment_id, suspects, disputed)
    if isinstance(brokers, Refusal):
        return brokers
    head = Segment(segment_id, log.edge, tuple(disks[broker] for broker in brokers), now)
    return _with_log(topic, range_id, Log(log.start, (*log.segments, head), log.next_seq + 1))


def record_seal(topic: Topic, message: RecordSeal, now: int) -> Topic:
    """[TGT-25] Seal an active segment."""
    segment = topic.segment(message.segment_id)
    if segment is None or segment.seal is not None:
        # Two nodes that close one segment can find different ends, and each is safe. The first one
        # counts, because the next segment may already begin there.
        return topic
    return _with_segment(topic, replace(segment, seal=Seal(message.end, message.size, now)))


def move_replica(topic: Topic, message: MoveReplica) -> Topic:
    """[TGT-26] Replace one replica of a sealed segment by a disk that has a healed copy."""
    segment = topic.segment(message.segment_id)
    if segment is None or segment.moves != message.moves:
        # Another move came first. Since then, the sweep has been free to delete the new copy.
        return topic
    replicas = tuple(message.new if disk == message.old else disk for disk in segment.replicas)
    return _with_segment(topic, replace(segment, replicas=replicas, moves=segment.moves + 1))


def expire(topic: Topic, segment_id: SegmentId) -> Topic:
    """[TGT-27] Drop a sealed segment and all earlier ones. The sweep deletes the copies."""
    last = topic.segment(segment_id)
    if last is None:
        return topic
    assert last.seal is not None
    log = topic.logs[segment_id.range_id]
    kept = tuple(segment for segment in log.segments if segment.id.seq > segment_id.seq)
    return _with_log(topic, segment_id.range_id, Log(last.seal.end, kept, log.next_seq))


def _with_segment(topic: Topic, changed: Segment) -> Topic:
    log = topic.logs[changed.id.range_id]
    segments = tuple(changed if each.id == changed.id else each for each in log.segments)
    return _with_log(topic, changed.id.range_id, replace(log, segments=segments))


def _with_log(topic: Topic, range_id: RangeId, log: Log) -> Topic:
    return replace(topic, logs=topic.logs.set(range_id, log))
