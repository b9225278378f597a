"""The coordinator of revision 1."""

from collections.abc import Iterator

from malachi_model.reference.target import closing
from malachi_model.reference.target import coordinator as latest
from malachi_model.reference.target.closing import Closing
from malachi_model.reference.target.coordinator import (
    Coordinator,
    Stepped,
    _is_whole,
    _report,
    _to_vnode,
    _wanted_move,
    count_expired,
    must_close,
)
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.messages import (
    Expire,
    Fenced,
    ListCopies,
    ListTopics,
    MoveReplica,
    RecordSeal,
    Remove,
    Send,
    SendTail,
    ToCoordinator,
    View,
)
from malachi_model.reference.target.values import Segment, Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, RangeId, SegmentId


def step(coordinator: Coordinator, event: Delivery[ToCoordinator] | Tick | Start) -> Stepped:
    """Return the coordinator after an event, and the messages that it sends."""
    match event:
        case Delivery(_, View(_, topic)):
            return replace(coordinator, views=coordinator.views.set(topic.name, topic)), ()
        case Delivery(_, Fenced() as fenced):
            return hear_fence(coordinator, fenced)
        case Tick():
            return tick(coordinator, event)
        case _:
            return latest.step(coordinator, event)


def tick(coordinator: Coordinator, event: Tick) -> Stepped:
    """Act on all that has been reported since the last tick, without pacing, and ask again."""
    sends: list[Send] = []
    closings: dict[SegmentId, Closing] = {}
    for name in sorted(coordinator.views):
        topic = coordinator.views[name]
        for range_id in sorted(topic.logs):
            head = topic.logs[range_id].head
            if head is not None and must_close(coordinator, topic, head, event):
                closings[head.id] = Closing(head)
                sends += closing.fences(head)
            sends += _tend_sealed(coordinator, topic, range_id, event)
    sends += sweep(coordinator)

    settings, ring = coordinator.settings, coordinator.ring
    sends += [Send(vnode, ListTopics(ring)) for vnode in sorted(ring)]
    sends += [Send(disk.broker, ListCopies()) for disk in settings.first_disks]
    return Coordinator(settings, coordinator.joined, closings=Map(closings)), tuple(sends)


def _tend_sealed(
    coordinator: Coordinator, topic: Topic, range_id: RangeId, event: Tick
) -> Iterator[Send]:
    """Expire and heal. A topic whose policy is not defined has the default retention."""
    log = topic.logs[range_id]
    sealed = [segment for segment in log.segments if segment.seal is not None]
    if range_id in topic.metadata.ranges:
        count = count_expired(log, coordinator.settings.policy_of(topic).retention, event.now)
    else:
        count = len(sealed)  # its topic is deleted
    if count > 0:
        yield _to_vnode(coordinator, Expire(sealed[count - 1].id))
    for segment in sealed[count:]:
        yield from heal(coordinator, topic, segment, event.suspects)


def hear_fence(coordinator: Coordinator, fenced: Fenced) -> Stepped:
    """Note a replica's end, and record the seal, or ask for all write-backs again."""
    before = coordinator.closings.get(fenced.segment_id)
    if before is None:
        return coordinator, ()
    heard = closing.hear(before, fenced)
    if not closing.is_agreed(heard, fenced.end):
        closings = coordinator.closings.set(fenced.segment_id, heard)
        return replace(coordinator, closings=closings), closing.write_backs(heard)
    seal = RecordSeal(None, fenced.segment_id, fenced.end, fenced.size)
    closings = coordinator.closings.delete(fenced.segment_id)
    return replace(coordinator, closings=closings), (_to_vnode(coordinator, seal),)


def heal(
    coordinator: Coordinator, topic: Topic, segment: Segment, suspects: frozenset[Broker]
) -> Iterator[Send]:
    """Fill copies from every listed source, and take the next step of a move."""
    reports = {
        disk: report
        for disk in segment.replicas
        if (report := _report(coordinator, disk, segment)) is not None
    }
    sources = [disk for disk, report in reports.items() if _is_whole(report, segment)]
    wanting = {disk: report for disk, report in reports.items() if disk not in sources}

    move = _wanted_move(coordinator, topic, segment, suspects)
    if move is not None:
        old, new = move
        report = _report(coordinator, new, segment)
        assert report is not None
        if _is_whole(report, segment) and report.move > segment.moves:
            yield _to_vnode(coordinator, MoveReplica(segment.id, segment.moves, old, new))
        else:
            wanting[new] = report

    for disk, report in wanting.items():
        for source in sources:
            yield Send(source.broker, SendTail(segment, report.end, disk.broker))


def sweep(coordinator: Coordinator) -> Iterator[Send]:
    """Delete each copy that has expired or moved away, whatever the listed disks have."""
    for broker in sorted(coordinator.inventories):
        inventory = coordinator.inventories[broker]
        for segment_id in sorted(inventory.copies):
            topic = coordinator.views.get(segment_id.range_id.topic)
            if topic is None:
                continue
            segment = topic.segment(segment_id)
            if topic.has_expired(segment_id):
                yield Send(broker, Remove(segment_id, None))
            elif segment is not None and all(disk.broker != broker for disk in segment.replicas):
                yield Send(broker, Remove(segment_id, segment.moves))
