"""The invariants of one step of a coordinator. `step_judge` says what they are for."""

from collections.abc import Iterator

from malachi_model.checker.model.network.definitions import (
    after_report,
    domains_of,
    fences_of,
    head_of,
    is_active,
    is_expired,
    listed_in,
    policy_of,
    to_owner,
)
from malachi_model.checker.model.network.steps import Due, Step, StepInvariants, expect
from malachi_model.reference.placing import ranking
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.closing import Closing
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.events import Delivery, Tick
from malachi_model.reference.target.messages import CopyReport, Status
from malachi_model.reference.target.values import Disk, Segment, Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import RangeId, SegmentId


def a_coordinator_only_notes_a_report(
    step: Step[Coordinator, Delivery[m.View | m.Inventory | m.Moved]],
) -> str | None:
    """[TGT-46] A coordinator keeps the last view and inventory, and asks each new vnode at once."""
    before, report = step.before, step.event.message
    if isinstance(report, m.Inventory):
        return expect(step, inventories=before.inventories.set(report.disk.broker, report))
    if isinstance(report, m.View):
        return expect(step, views=before.views.set(report.topic.name, report.topic))
    ring = before.settings.first_ring | before.joined
    due = [(vnode, m.ListTopics(ring | report.ring)) for vnode in sorted(report.ring - ring)]
    return expect(step, due, joined=before.joined | report.ring)


def a_coordinator_seals_where_a_majority_is_fenced(
    step: Step[Coordinator, Delivery[m.Fenced]],
) -> str | None:
    """[TGT-18, TGT-19] A coordinator that closes the head notes the end, and seals or levels."""
    before, fenced = step.before, step.event.message
    if fenced.segment_id not in before.closings:
        return expect(step)
    closing, tails = after_report(before.closings[fenced.segment_id], fenced)
    if closing is not None:
        return expect(step, tails, closings=before.closings.set(fenced.segment_id, closing))
    seal = m.RecordSeal(None, fenced.segment_id, fenced.end, fenced.size)
    due = [to_owner(before.settings, before.joined, seal)]
    return expect(step, due, closings=before.closings.delete(fenced.segment_id))


def a_coordinator_does_what_its_reports_call_for(step: Step[Coordinator, Tick]) -> str | None:
    """[TGT-46, TGT-47, TGT-48, TGT-49, TGT-50, TGT-51] A tick acts on each report, once."""
    before, duties = step.before, Duties(step.before, step.event)
    due: list[Due] = []
    closings = {}
    for name in sorted(before.views):
        view = before.views[name]
        for range_id in sorted(view.logs):
            head = head_of(view.logs[range_id])
            if head is not None and duties.is_due_to_close(view, head):
                closings[head.id] = Closing(head, Map())
                due += fences_of(head)
            due += duties.for_sealed(view, range_id)
    due += duties.removals()
    ring, list_copies = before.settings.first_ring | before.joined, m.ListCopies()
    due += [(vnode, m.ListTopics(ring)) for vnode in sorted(ring)]
    due += [(disk.broker, list_copies) for disk in before.settings.first_disks]
    kept: Map[SegmentId, Closing] = Map(closings)
    return expect(step, due, views=Map(), inventories=Map(), closings=kept)


class Duties:
    """What the reports that a coordinator has at a tick call for."""

    def __init__(self, coordinator: Coordinator, tick: Tick) -> None:
        self.coordinator, self.settings, self.tick = coordinator, coordinator.settings, tick
        self.reported = {each.disk: each.copies for each in coordinator.inventories.values()}
        self.live = {it.broker: it for it in self.reported if it.broker not in tick.suspects}

    def is_due_to_close(self, view: Topic, head: Segment) -> bool:
        """Whether a head is retired, old, full or unsound, or needs a move."""
        max_age, max_bytes = self.settings.segment_max_age_ms, self.settings.segment_max_bytes
        reports = [self._report(disk, head) for disk in head.replicas if disk in self.reported]
        return (
            not is_active(view, head.id.range_id)
            or (max_age is not None and head.opened_at + max_age <= self.tick.now)
            or head.replicas[0].broker in self.tick.suspects
            or any(it.status is not Status.OPEN or it.size >= max_bytes for it in reports)
            or self._best_move(view, head) is not None
        )

    def for_sealed(self, view: Topic, range_id: RangeId) -> Iterator[Due]:
        """Yield the expiry of a range's oldest segments, and the healing of the others."""
        limits = policy_of(self.settings, view).retention
        sealed = [(it, it.seal) for it in view.logs[range_id].segments if it.seal is not None]
        last = None
        while sealed:
            age, size = self.tick.now - sealed[0][1].sealed_at, sum(it.size for _, it in sealed)
            if not (
                range_id not in view.metadata.ranges
                or (limits.max_age_ms is not None and age > limits.max_age_ms)
                or (limits.max_bytes is not None and size > limits.max_bytes)
            ):
                break
            last, _ = sealed.pop(0)
        if last is not None:
            yield to_owner(self.settings, self.coordinator.joined, m.Expire(last.id))
        for segment, seal in sealed:
            yield from self._healing(view, segment, seal.end)

    def _healing(self, view: Topic, segment: Segment, end: int) -> Iterator[Due]:
        def is_whole(disk: Disk) -> bool:
            report = self._report(disk, segment)
            return report.status is not Status.DAMAGED and end <= report.end

        heard = [disk for disk in segment.replicas if disk in self.reported]
        sources = list(filter(is_whole, heard))
        in_need = [disk for disk in heard if disk not in sources]
        if (move := self._best_move(view, segment)) is not None:
            old, new = move
            if is_whole(new) and segment.moves < self._report(new, segment).move:
                order = m.MoveReplica(segment.id, segment.moves, old, new)
                yield to_owner(self.settings, self.coordinator.joined, order)
            else:
                in_need.append(new)
        for disk in in_need:
            tail = m.SendTail(segment, self._report(disk, segment).end, disk.broker)
            yield from ((source.broker, tail) for source in sources)

    def _best_move(self, view: Topic, segment: Segment) -> tuple[Disk, Disk] | None:
        """Return the earliest replica whose move helps most, and the first disk for it."""
        spares = [it.broker for it in self.live.values() if it not in segment.replicas]
        if not spares:
            return None
        settings, policy = self.settings, policy_of(self.settings, view)
        brokers = [disk.broker for disk in segment.replicas]
        spanned = domains_of(settings, policy, brokers)
        gains: dict[tuple[Disk, Disk], tuple[bool, int]] = {}
        for old in segment.replicas:
            is_gone = self._is_gone(old)
            if not is_gone and policy.spread_by is None:
                continue
            others = [broker for broker in brokers if broker != old.broker]
            for broker in ranking(segment.id, spares):
                covered = domains_of(settings, policy, [*others, broker])
                is_allowed = broker not in others and covered >= min(
                    spanned, policy.min_domains or 0
                )
                if is_allowed and (is_gone or covered > spanned):
                    gains[old, self.live[broker]] = (is_gone, covered)
        return max(gains, key=gains.__getitem__, default=None)

    def _is_gone(self, disk: Disk) -> bool:
        has_another = disk.broker in self.coordinator.inventories and disk not in self.reported
        return has_another or disk.broker in self.tick.suspects

    def _report(self, disk: Disk, segment: Segment) -> CopyReport:
        return self.reported[disk].get(segment.id) or CopyReport(Status.OPEN, segment.start, 0, 0)

    def removals(self) -> Iterator[Due]:
        """Yield a `Remove` for each reported copy that a view rules out."""
        for disk in sorted(self.reported):
            for segment_id in sorted(self.reported[disk]):
                view = self.coordinator.views.get(segment_id.range_id.topic)
                if view is None:
                    continue
                segment = listed_in(view, segment_id)
                if segment is None:
                    if is_expired(view, segment_id):
                        yield disk.broker, m.Remove(segment_id, None)
                elif disk.broker not in [each.broker for each in segment.replicas]:
                    yield disk.broker, m.Remove(segment_id, segment.moves)


COORDINATOR_INVARIANTS: StepInvariants = {
    Tick: (a_coordinator_does_what_its_reports_call_for,),
    m.View: (a_coordinator_only_notes_a_report,),
    m.Inventory: (a_coordinator_only_notes_a_report,),
    m.Moved: (a_coordinator_only_notes_a_report,),
    m.Fenced: (a_coordinator_seals_where_a_majority_is_fenced,),
}
