"""The obligations of a store: its copies change only as allowed, and its messages are true."""

from typing import Any

from malachi_model.checker.model.network import guarantees
from malachi_model.checker.model.network.history import (
    OPEN,
    STATUSES,
    CopyHistory,
    History,
    SegmentHistory,
    same_disk,
)
from malachi_model.checker.model.network.nodes import (
    Event,
    crashed,
    with_blank_disk,
    with_erased_copy,
)
from malachi_model.checker.prove.paths import ExcludedError
from malachi_model.checker.prove.target import arbitrary, changes
from malachi_model.checker.prove.target.history import key_of
from malachi_model.checker.prove.target.lazy import changed_fields, lazy
from malachi_model.checker.prove.target.records import Records, pieces_of
from malachi_model.checker.prove.target.scene import Scene
from malachi_model.checker.support.formulas import Formula, all_equal, all_of, equal
from malachi_model.reference.target.events import Damage, Delivery, Start, Tick
from malachi_model.reference.target.messages import Absent, Append, Status, Stored
from malachi_model.reference.target.store import Copy, Lead, Store, Waiter
from malachi_model.reference.target.values import Disk, RequestId
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import SegmentId

# What the state of a store guarantees.


def a_disk_has_the_written_records(it: SegmentHistory, disk: Disk, copy: Copy | None) -> Formula:
    """[TGT-3] A copy has the primary's records at their offsets, and knows their size."""
    known, found = it.copy(disk), _as_history(it, copy)
    is_known = all_of(*(equal(known[place], found[place]) for place in (0, 1, 3)))
    if copy is None:
        return is_known
    is_prefix = all_of(it.is_opened, equal(copy.span.start, it.start), it.contains(copy.span))
    return all_of(is_known, is_prefix, equal(copy.size, it.bytes_below(known.end)))


def only_an_open_primary_leads(it: SegmentHistory, disk: Disk, copy: Copy | None) -> Formula:
    """[TGT-9] A store counts confirmations only while it is the primary and its copy is open."""
    return copy is not None and copy.status is Status.OPEN and same_disk(disk, it.first[0])


def a_primary_counts_only_what_was_confirmed(it: SegmentHistory, held: Map[Disk, int]) -> Formula:
    """[TGT-8] Each end that a primary has noted was confirmed by that follower."""
    return all_of(*(guarantees.has_confirmed(it, disk, end) for disk, end in held.items()))


def a_pending_answer_waits_for_its_batch(
    history: History, segment_id: SegmentId, waiter: Waiter
) -> Formula:
    """[TGT-4] A pending answer is true as soon as a majority has the records below its end."""
    answer = waiter.answer
    is_here = all_equal(key_of(answer.segment_id), key_of(segment_id))
    if isinstance(answer, Absent):
        return all_of(is_here, guarantees.absent(history, waiter.frontend, answer))
    it, request = history.segment(segment_id), answer.request
    is_written = guarantees.is_written_at(history, it, request, answer.offset)
    is_awaited = equal(waiter.end, answer.offset + history.count_of(request))
    return all_of(is_here, it.is_opened, is_written, is_awaited)


def a_store_keeps_its_disk(expected: Disk, after: Store) -> Formula:
    """[TGT-1] A store keeps the id of its disk. A blank disk gets the fresh id, and no copy."""
    return same_disk(after.disk, expected)


def _as_history(it: SegmentHistory, copy: Copy | None) -> CopyHistory:
    """Return a copy as the history has it, except for what it has confirmed."""
    if copy is None:
        return CopyHistory(OPEN, it.start, 0, 0)
    return CopyHistory(STATUSES.index(copy.status), copy.span.end, 0, copy.move)


# Any store.


def any_copy(scene: Scene, name: str, disk: Disk, *statuses: Status | None) -> Copy | None:
    """Return any copy that a disk can have of the segment with this name."""
    segment_id, status = arbitrary.segment_id(scene, name), scene.pick(f"{name}.copy", *statuses)
    copy = None
    if status is not None:
        is_sound = status in {Status.OPEN, Status.FENCED}
        length = scene.integer(f"{name}.copy.length", 0) if is_sound else 0
        span = arbitrary.span_of(scene, segment_id, arbitrary.start_of(scene, name), length)
        size, move = (scene.integer(f"{name}.copy.{each}") for each in ("size", "move"))
        copy = Copy(span, size, status, move)
    scene.consider(disk)
    scene.assume(a_disk_has_the_written_records(scene.before.segment(segment_id), disk, copy))
    return copy


def any_waiter(scene: Scene, segment_id: SegmentId) -> Waiter:
    """Return any answer that a primary holds back."""
    request = arbitrary.request(scene, "waiter")
    stored = Stored(request, segment_id, scene.integer("waiter.offset"))
    answer: Any = scene.pick("the pending answer", stored, Absent(request, segment_id))
    waiter = Waiter("f1", answer, scene.integer("waiter.end"))
    scene.assume(a_pending_answer_waits_for_its_batch(scene.before, segment_id, waiter))
    return waiter


def _any_lead(scene: Scene, disk: Disk, copy: Copy) -> Lead:
    segment_id = arbitrary.segment_id(scene)
    it = scene.before.segment(segment_id)
    scene.assume(only_an_open_primary_leads(it, disk, copy))

    def held() -> Map[Disk, int]:
        ends = {}
        for follower in arbitrary.first_disks(scene)[1:]:
            if scene.may(f"b{follower.broker} has confirmed"):
                ends[follower] = arbitrary.offset_in(scene, f"held by b{follower.broker}")
                scene.hint(ends[follower], copy.span.end)
        scene.assume(a_primary_counts_only_what_was_confirmed(it, Map(ends)))
        return Map(ends)

    def waiters() -> tuple[Waiter, ...]:
        return (any_waiter(scene, segment_id),) if scene.may("an answer is pending") else ()

    return lazy(Lead, held=held, waiters=waiters)


def _any_store(scene: Scene) -> Store:
    """Return a store with any copy of the message's segment, or none, and one of another."""
    subject = arbitrary.segment_id(scene, range_id=arbitrary.any_range(scene, "segment"))
    other = arbitrary.segment_id(scene, "other", subject.range_id)
    if other == subject:
        raise ExcludedError("the other copy is of another segment")
    disk = arbitrary.any_disk(scene, "store")
    copies = {other: any_copy(scene, "other", disk, Status.OPEN)}
    copy = any_copy(scene, arbitrary.SUBJECT, disk, None, *Status)
    scene.assume(*scene.invariant_of(subject))
    leads = {}
    if copy is not None:
        copies[subject] = copy
        # The primary is the first replica of a message's segment, or a move has unlisted it.
        may_lead = copy.status is Status.OPEN and disk.broker in {
            scene.brokers[0],
            scene.brokers[-1],
        }
        if may_lead and scene.may("the store leads"):
            leads[subject] = _any_lead(scene, disk, copy)
    return Store(scene.settings, disk, Map(copies), Map(leads))  # type: ignore[arg-type]


# The step.


def take_step(scene: Scene, kind: type) -> None:
    """Let any store take one step on any event of a kind."""
    before = left = _any_store(scene)
    subject, expected = arbitrary.segment_id(scene), before.disk
    event: Event
    if kind is Start:
        event, left = Start(scene.integer("fresh_id", 0)), crashed(before)  # type: ignore[assignment]
        if scene.may("the disk is blank"):
            # No disk has had the fresh id, so the history has no copy on it.
            before = left = with_blank_disk(before)
            expected = Disk(before.disk.broker, event.fresh_id)
    elif kind is Damage:
        event = Damage(subject)
        left = with_erased_copy(before, subject) if subject in before.copies else before
    elif kind is Tick:
        event = Tick(scene.integer("now"), arbitrary.suspects(scene, "it suspects"))
    else:
        event = arbitrary.delivery(scene, kind, before.disk.broker)
    after = scene.step(left, event)

    scene.require(a_store_keeps_its_disk, expected, after)
    changed = [key for key in before.copies if key not in after.copies]
    changed += [key for key, copy in after.copies.items() if copy is not before.copies.get(key)]
    for segment_id in changed:
        _follow_copy(scene, event, expected, segment_id, after.copies.get(segment_id))
    for segment_id, lead in after.leads.items():
        _require_lead(scene, after, segment_id, changed_fields(before.leads.get(segment_id), lead))
    scene.require_guarantees(*scene.sends)


def _follow_copy(
    scene: Scene, event: Event, disk: Disk, segment_id: SegmentId, copy: Copy | None
) -> None:
    """Change the history as the step has changed a copy."""
    pieces = () if copy is None else pieces_of(copy.span.records, Records) or ()
    is_write = any(isinstance(piece.source, RequestId) for piece in pieces)
    if is_write and isinstance(event, Delivery) and isinstance(event.message, Append):
        it = scene.history.segment(segment_id)
        scene.change(changes.write_batch(it, disk, event.message.request))
    it = scene.history.segment(segment_id)
    is_damage = isinstance(event, Damage) and event.segment_id == segment_id
    scene.change(changes.change_copy(it, disk, _as_history(it, copy), is_damage=is_damage))
    scene.require(a_disk_has_the_written_records, scene.history.segment(segment_id), disk, copy)


def _require_lead(scene: Scene, store: Store, segment_id: SegmentId, new: dict[str, Any]) -> None:
    it = scene.history.segment(segment_id)
    scene.require(only_an_open_primary_leads, it, store.disk, store.copies.get(segment_id))
    scene.require(a_primary_counts_only_what_was_confirmed, it, new.get("held", Map()))
    for waiter in new.get("waiters", ()):
        scene.require(a_pending_answer_waits_for_its_batch, scene.history, segment_id, waiter)
