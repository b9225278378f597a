"""The obligations of a vnode: its listings change only as allowed, and its views are true."""

from typing import Any

from malachi_model.checker.model.network.guarantees import was_log
from malachi_model.checker.model.network.history import History, same_broker
from malachi_model.checker.model.network.nodes import Event, crashed
from malachi_model.checker.prove.target import arbitrary, changes
from malachi_model.checker.prove.target.arbitrary import NAME, PASTS
from malachi_model.checker.prove.target.scene import OWNER, SUCCESSOR, Scene
from malachi_model.checker.support.formulas import (
    Formula,
    all_of,
    any_of,
    equal,
    iff,
)
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.messages import Entry, Formatted, Forward, Handover, Operate
from malachi_model.reference.target.values import Log, Topic
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Ok
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Page, Placement, RangeId, SegmentId, Sequence

# What the state of a vnode guarantees.


def a_vnode_lists_the_history(history: History, range_id: RangeId, log: Log) -> Formula:
    """[TGT-22] A range lists each segment that has not expired, with its seal and its replicas."""
    first_seq, known = log.next_seq - len(log.segments), history.range(range_id)
    last_expired = history.segment(SegmentId(range_id, Sequence(first_seq - 1)))
    is_current = (
        all_of(iff(it.is_sealed, segment.seal is not None), equal(it.moves, segment.moves))
        for segment in log.segments
        for it in [history.segment(segment.id)]
    )
    return all_of(
        was_log(history, range_id, log),
        all_of(equal(log.next_seq, known.opened), equal(first_seq, known.expired)),
        any_of(equal(first_seq, 0), equal(log.start, last_expired.seal_end)),
        *is_current,
    )


def a_topic_stays_with_one_vnode(entries: list[Entry], before: Entry | None) -> Formula:
    """[TGT-33] A topic stays where it is, or leaves unchanged in one handover."""
    return len(entries) == 1 or (before is None and not entries)


def only_a_command_changes_ranges(event: Event, before: Topic, after: Topic) -> Formula:
    """[TGT-28] Only an operator's command deletes a topic, or changes its ranges or its policy."""
    is_command = isinstance(event, Delivery) and isinstance(event.message, Operate)
    return after.name == NAME and (is_command or after.metadata == before.metadata)


def a_vnode_lists_each_disk_under_its_broker(vnode: Vnode) -> Formula:
    """[TGT-24] The disk that a vnode lists for a broker belongs to that broker."""
    return all_of(*(same_broker(broker, disk.broker) for broker, disk in vnode.disks.items()))


def a_vnode_remembers_no_acknowledgement(entry: Entry) -> Formula:
    """[TGT-30] No result that a vnode remembers acknowledges or serves a record."""
    return not any(isinstance(result, Placement | Page) for _, result in entry.decided.values())


# Any vnode.


def any_log(scene: Scene, range_id: RangeId, most: int) -> Log:
    """Return any listing that the owner of a range can have now."""
    log = arbitrary.log(scene, f"r{range_id.seq}", range_id, most)
    scene.consider(SegmentId(range_id, Sequence(log.next_seq - len(log.segments) - 1)))
    scene.assume(a_vnode_lists_the_history(scene.before, range_id, log))
    return log


def _any_entry(scene: Scene, kind: type) -> Entry | None:
    pasts = ("created",) if kind is Formatted else (*PASTS, None)
    past = scene.pick("the topic was", *pasts)
    if past is None:
        return None
    topic = arbitrary.topic_after(PASTS[past])
    logs = Map(
        (each, any_log(scene, each, arbitrary.most_segments(past, each, scene.bounds.segments)))
        for each in sorted(topic.logs)
    )
    is_first = kind in {Operate, Forward} and scene.may("it is the client's first command")
    decided: Any = Map() if is_first else Map(p1=(scene.integer("decided.number"), Ok()))
    return Entry(replace(topic, logs=logs, version=scene.integer("version")), Map(), decided)


def take_step(scene: Scene, kind: type) -> None:
    """Let any vnode take one step on any event of a kind."""
    scene.has_retention = False  # a vnode does not look at the limits
    place = scene.pick("the vnode", "owns the topic", "has handed it over", "has not joined")
    disks = Map((broker, arbitrary.disk_on(scene, "known", broker)) for broker in scene.brokers)
    is_arriving = place == "has not joined" and kind is Handover
    entry = _any_entry(scene, kind) if place == "owns the topic" or is_arriving else None
    entries = Map() if entry is None else Map({NAME: entry})
    vnode = {
        "owns the topic": Vnode(scene.settings, OWNER, frozenset({OWNER}), disks, entries),
        "has handed it over": Vnode(scene.settings, OWNER, frozenset({OWNER, SUCCESSOR}), disks),
        "has not joined": Vnode(scene.settings, SUCCESSOR),
    }[place]

    event: Event
    if kind is Start:
        event, vnode = Start(scene.integer("fresh_id", 0)), crashed(vnode)  # type: ignore[assignment]
    elif kind is Tick:
        event = Tick(scene.integer("now"), arbitrary.suspects(scene, "it suspects"))
    else:
        event = arbitrary.delivery(scene, kind, vnode.name)
        if is_arriving:
            event = replace(event, message=Handover(frozenset({OWNER, SUCCESSOR}), disks, entries))
    after = scene.step(vnode, event)

    scene.require(a_vnode_lists_each_disk_under_its_broker, after)
    handovers = (message for _, message in scene.sends if isinstance(message, Handover))
    kept = [*after.entries.values(), *(each for it in handovers for each in it.entries.values())]
    if place == "owns the topic" or is_arriving:
        scene.require(a_topic_stays_with_one_vnode, kept, entry)
        for each in kept:
            _follow_topic(scene, event, Topic(NAME) if entry is None else entry.topic, each)
    else:
        scene.require(only_the_owner_lists_a_topic, kept)
    scene.require_guarantees(*scene.sends)


def only_the_owner_lists_a_topic(entries: list[Entry]) -> Formula:
    """[TGT-33] A vnode that does not own a name lists nothing under it."""
    return not entries


def _follow_topic(scene: Scene, event: Event, before: Topic, entry: Entry) -> None:
    """Change the history as the step has changed a topic."""
    after = entry.topic
    scene.require(a_vnode_remembers_no_acknowledgement, entry)
    scene.require(only_a_command_changes_ranges, event, before, after)
    for range_id in sorted({*before.logs, *after.logs}):
        old, new = before.logs.get(range_id), after.logs.get(range_id, Log())
        if old is None:
            # A range that the topic has never had is listed like one without segments.
            old = Log()
            scene.assume(a_vnode_lists_the_history(scene.before, range_id, old))
        if new is not old:
            _follow_log(scene, event, range_id, old, new)
        scene.require(a_vnode_lists_the_history, scene.history, range_id, new)


def _follow_log(scene: Scene, event: Event, range_id: RangeId, old: Log, new: Log) -> None:
    for segment in new.segments:
        was = next((each for each in old.segments if each.id == segment.id), None)
        it = scene.history.segment(segment.id)
        if was is None:
            scene.consider(segment.id)
            scene.change(changes.open_segment(it, segment.start, segment.replicas))
        elif was.seal is None and segment.seal is not None and isinstance(event, Delivery):
            scene.change(changes.seal_segment(it, segment.seal.end, event.now))
        elif segment.moves != was.moves:
            scene.change(changes.move_replica(it, segment.replicas))
    scene.change(changes.expire_below(scene.history, range_id, new.next_seq - len(new.segments)))
