"""The acts of brokers and of the coordinator: stops, failovers, repairs and retention.

The coordinator runs on a frontend, which refreshes at the beginning of each pass.
"""

from malachi_model.checker.world.behaviours.parts import place
from malachi_model.checker.world.clients.operating import SEGMENT, range_named, wish_for
from malachi_model.checker.world.clients.parts import RECORD_SIZE, size_of
from malachi_model.checker.world.clients.refreshing import install, refresh
from malachi_model.checker.world.clients.scene import Scene, act, message, values_of
from malachi_model.reference import coordinating, healing, ranges
from malachi_model.reference.calling import Healing
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import FenceAnswer, RetentionPolicy
from malachi_model.reference.store import Log
from malachi_model.spec.answers import Closure, Retained, Spread
from malachi_model.spec.commands import Command, SealSegment, SetSegmentReplicas
from malachi_model.spec.replies import NoSuchSegment, Ok
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Millis,
    Offset,
    Record,
    SegmentId,
    Sequence,
)

COORDINATOR = "the coordinator"

Asked = tuple[tuple[SegmentId, Broker, Offset], ...]
"""Copies that a failover still has to fence, each with the start of its segment."""
Heard = tuple[tuple[SegmentId, FenceAnswer], ...]


@act(r"(b\d) stops")
def stop(scene: Scene, broker: Broker) -> None:
    """Stop a broker."""
    scene.surround(down=scene.surroundings.down | {broker})
    scene.note(is_disturbed=True)


@act(r"(b\d) comes back")
def come_back(scene: Scene, broker: Broker) -> None:
    """[ROL-34] Start it again, with its disk."""
    scene.surround(down=scene.surroundings.down - {broker})
    for segment_id, copies in scene.disks.items():
        if broker in copies:
            scene.keep(segment_id, broker, scene.rules.come_back(copies[broker]))


@act(r"the copies at (b\d) are damaged")
def damage(scene: Scene, broker: Broker) -> None:
    """Let a broker's copies answer as if they were empty. They are reported as failed."""
    scene.surround(damaged=scene.surroundings.damaged | {(each, broker) for each in scene.disks})
    scene.note(is_disturbed=True)


@act(r"F fails over(?: from (b\d))?")
def fail_over(scene: Scene, suspected: Broker | None) -> None:
    """[HEA-8, HEA-25] Fence the heads whose primary is down, or is taken for dead."""
    metadata, live = _begin(scene), tuple(each for each in _live(scene) if each != suspected)
    found = scene.rules.failover_candidates(metadata, live, scene.surroundings.damaged)
    asked = tuple(
        (segment_id, broker, metadata.segments[segment_id].start_offset)
        for segment_id, brokers in found
        if scene.rules.may_fence(brokers, metadata.segments[segment_id].replica_set)
        for broker in brokers
    )
    damaged = {each for each, _ in scene.surroundings.damaged}
    for segment_id, _, _ in asked:
        is_failing = metadata.segments[segment_id].replica_set[0] not in live
        scene.answers.append(Closure(False, is_failing or segment_id in damaged))
    if asked:
        next_copy(scene, live, asked, ())


@message
def next_copy(scene: Scene, live: tuple[Broker, ...], asked: Asked, heard: Heard) -> None:
    """Fence the next copy."""
    segment_id, broker, start = asked[0]
    if not scene.is_up(broker):
        scene.say(f"{COORDINATOR} finds {broker} down")
    elif scene.goes_wrong("fences", f"the fence does not reach {broker}"):
        scene.note(is_disturbed=True)
    else:
        answer = FenceAnswer(broker, *scene.close(COORDINATOR, segment_id, broker, start))
        heard = (*heard, (segment_id, answer))
    if asked[1:]:
        scene.then(next_copy, live, asked[1:], heard)
    else:
        scene.then(decide_failover, live, heard)


@message
def decide_failover(scene: Scene, live: tuple[Broker, ...], heard: Heard) -> None:
    """[HEA-9, HEA-10] Seal what a majority has answered for."""
    answers = {one: [answer for each, answer in heard if each == one] for one, _ in heard}
    metadata, damaged = ranges.metadata(scene.front), scene.surroundings.damaged
    if scene.goes_wrong("stray answers", "every broker answers twice"):
        for segment_id, answered in answers.items():
            segment = metadata.segments[segment_id]
            others = (each for each in live if each not in segment.replica_set)
            answered += [
                *answered,
                *(FenceAnswer(each, segment.start_offset, ByteSize(0)) for each in others),
            ]
    plan = scene.rules.failover_plan(metadata, live, answers, scene.now, damaged)
    _say_sealed(scene, plan)
    scene.front, _ = scene.rules.apply_heal_reply(scene.front, plan, scene.tell)
    for segment_id in answers:
        scene.has_recorded(COORDINATOR, segment_id)


@act("F looks for orphaned fences")
def seal_orphans(scene: Scene) -> None:
    """[HEA-14, HEA-15] Seal the heads whose primary says that it is fenced."""
    metadata, answers = _begin(scene), []
    for primary, segments in coordinating.orphaned_fence_candidates(metadata, _live(scene)):
        for segment_id, _ in segments:
            if probed := scene.rules.probe(scene.copies(segment_id).get(primary)):
                scene.keep(segment_id, primary, probed[0])
                answers.append((segment_id, *probed[1:]))
    plan = scene.rules.orphaned_fence_plan(metadata, answers, scene.now)
    _say_sealed(scene, plan)
    scene.front = healing.apply_heal(scene.front, plan, scene.tell)


@act("F cuts overruns")
def cut_overruns(scene: Scene) -> None:
    """[HEA-18] Cut the copies that reach above a sealed edge."""
    ends = [
        (segment_id, broker, copies[broker].end)
        for segment_id, copies in sorted(scene.disks.items())
        for broker in filter(scene.is_up, sorted(copies))
    ]
    for each in scene.rules.sealed_overrun(_begin(scene), ends):
        scene.say(f"{place(each.segment_id)} at {each.broker} ends at {each.edge}")
        log = scene.disks[each.segment_id][each.broker]
        scene.keep(each.segment_id, each.broker, scene.rules.cut(log, each.edge))


@act("F heals")
def heal(scene: Scene) -> None:
    """[HEA-17, HEA-27] Copy each sealed segment that lacks a replica, and name the new one."""
    metadata, rules = _begin(scene), scene.rules
    for segment_id, dead, spare in coordinating.healing_candidates(metadata, _live(scene)):
        segment, copies = metadata.segments[segment_id], scene.copies(segment_id)
        start, edge = segment.start_offset, edge_of(segment) or segment.start_offset
        work = Healing(segment_id, segment.replica_set, dead, spare, start, edge)
        logs = {
            each: copies.get(each, Log(start)) for each in filter(scene.is_up, work.replica_set)
        }
        holders = [each for each, log in logs.items() if log.end >= edge]
        if holders and not scene.goes_wrong("followers", "the copying fails"):
            scene.keep(segment_id, spare, rules.cut(logs[holders[0]], edge))
            work = replace(work, holders=(*holders, spare))
        if rules.may_name(work):
            command = SetSegmentReplicas(segment_id, rules.healed_set(work))
            scene.say(f"{place(segment_id)} moves to {' '.join(command.replica_set)}")
            scene.front, reply = rules.apply_heal_reply(scene.front, (command,), scene.tell)
            if rules.may_clear_old_copy(reply):
                scene.keep(segment_id, dead, rules.remove(copies.get(dead)))
    for segment_id in () if scene.has_failed else sorted(scene.history.closed_by):
        wish = replace(wish_for(scene, segment_id.range_id.topic), brokers=_live(scene))
        scene.answers.append(
            Spread(tuple(filter(scene.is_up, sorted(scene.copies(segment_id)))), wish)
        )


@act(r"F expires what is (?:older than (\d))?(?: or )?(?:more than (\d) records?)?")
def expire(scene: Scene, age: str | None, records: str | None) -> None:
    """[HEA-19, HEA-20, HEA-23] Remove what is too old, or too much for its range."""
    policy = RetentionPolicy(
        None if age is None else Millis(int(age)),
        None if records is None else ByteSize(int(records) * RECORD_SIZE),
    )
    rules = scene.rules
    found = rules.retention_expired(_begin(scene), policy, scene.now)
    chosen = [each for each in found if rules.may_expire(scene.front, each)]
    _judge_retention(scene, policy, found)
    for segment_id in chosen:
        _remove(scene, segment_id)


@act(f"F drops {SEGMENT}")
def drop(scene: Scene, name: str, seq: str) -> None:
    """Remove one sealed segment as retention does, on whatever view the frontend has."""
    _remove(scene, SegmentId(range_named(name), Sequence(int(seq))))


def _remove(scene: Scene, segment_id: SegmentId) -> None:
    rules = scene.rules
    held, history = _records(scene, segment_id), scene.history
    scene.say(f"{place(segment_id)} goes with {values_of(held)}")
    values = {each.value for each in held}
    scene.note(expired=history.expired | {each for each in history.written if each.value in values})
    scene.front, reply = rules.delete_segment(scene.front, segment_id, scene.tell)
    if rules.is_removal_repeated(reply):
        scene.front, reply = rules.delete_segment(scene.front, segment_id, scene.tell)
    copies, is_listed = scene.copies(segment_id), not isinstance(reply, Ok | NoSuchSegment)
    if rules.may_remove_copies(is_listed):
        for broker, log in copies.items():
            scene.keep(segment_id, broker, rules.remove(log))


def _judge_retention(scene: Scene, policy: RetentionPolicy, found: tuple[SegmentId, ...]) -> None:
    """Tell the invariants what became of the records of each segment."""
    history = scene.history
    sizes = {each: size_of(_records(scene, each)) for each in history.written_at}
    for segment_id in sorted(filter(sizes.__getitem__, sizes)):
        later = (
            each
            for each in history.closed_by
            if each.range_id == segment_id.range_id and each >= segment_id
        )
        closed_by = history.closed_by.get(segment_id)
        retained = Retained(
            is_removed=segment_id in found,
            age=Millis(scene.now - history.written_at[segment_id]),
            size=ByteSize(sum(sizes.get(each, 0) for each in later)),
            closed_for=None if closed_by is None else Millis(scene.now - closed_by),
            max_age=policy.max_age_ms,
            max_bytes=policy.max_bytes,
            may_fail=scene.may_fail or None in history.closed_by.values(),
        )
        scene.answers.append(retained)


def _records(scene: Scene, segment_id: SegmentId) -> tuple[Record, ...]:
    """What the longest copy of a segment holds."""
    return max((log.records for log in scene.copies(segment_id).values()), key=len, default=())


def _begin(scene: Scene) -> Metadata:
    """Refresh within this step, and answer what the frontend lists then."""
    refresh(scene)
    install(scene, *scene.following.pop().given)
    if not scene.has_failed:
        scene.phrases.clear()
    return ranges.metadata(scene.front)


def _live(scene: Scene) -> tuple[Broker, ...]:
    return tuple(filter(scene.is_up, scene.script.broker_names))


def _say_sealed(scene: Scene, plan: tuple[Command, ...]) -> None:
    seals = (each for each in plan if isinstance(each, SealSegment))
    said = ", ".join(f"{place(each.segment_id)} with length {each.length}" for each in seals)
    scene.say(f"{COORDINATOR} seals {said or 'nothing'}")
