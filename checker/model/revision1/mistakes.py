"""The old forms of those seeded mistakes that are made in a step which has changed.

`defects/target` says under the same name what each does wrong.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, NamedTuple

from malachi_model.checker.model.defects.target.seeding import (
    Mistake,
    misconfigured,
    with_logs,
    with_segments,
    without,
)
from malachi_model.checker.model.network.nodes import Node
from malachi_model.checker.model.revision1 import coordinator, frontend, store, vnode
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.events import Delivery, Tick
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.jobs import Job
from malachi_model.reference.target.store import Copy, Lead, Store
from malachi_model.reference.target.values import Log, Segment, Span, Topic
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Ok
from malachi_model.spec.vocabulary import Page, RangeId, SegmentId, TopicName

Stepped = tuple[Node, m.Sends]


class OldForm(NamedTuple):
    """What these two fields of a `TargetDefect` were in revision 1."""

    trigger: object
    mistake: Callable[[Any, Any], Stepped | None]


OLD_FORMS: dict[str, OldForm] = {}


def _old(name: str, trigger: object) -> Callable[[Mistake], Mistake]:
    def register(mistake: Mistake) -> Mistake:
        OLD_FORMS[name] = OldForm(trigger, mistake)
        return mistake

    return register


# The store.


def _with_copy(node: Store, segment_id: SegmentId, copy: Copy) -> Store:
    return replace(node, copies=node.copies.set(segment_id, copy))


@_old("T05", m.Append)
def _minority_acknowledges(node: Store, event: Delivery[m.Append]) -> Stepped:
    after, sends = store.step(node, event)
    lead = after.leads.get(event.message.segment.id, Lead())
    return after, (*sends, *(m.Send(each.frontend, each.answer) for each in lead.waiters))


@_old("T06", m.Append)
def _repeated_batch_is_stored_again(node: Store, event: Delivery[m.Append]) -> Stepped | None:
    request, segment, records = event.message.request, event.message.segment, event.message.records
    copy = node.copies.get(segment.id)
    if copy is None or copy.status is not m.Status.OPEN or request not in copy.span.requests:
        return None
    again = Span(copy.span.end, records, (request,) * len(records))
    longer = replace(copy, span=copy.span.followed_by(again), size=copy.size + again.size)
    return store.step(_with_copy(node, segment.id, longer), event)


@_old("T08", m.Append)
def _full_segment_takes_batches(node: Store, event: Delivery[m.Append]) -> Stepped:
    return misconfigured(store.step, node, event, {"segment_max_bytes": 1 << 62})


@_old("T12", m.Holds)
def _late_confirmation_counts(node: Store, event: Delivery[m.Holds]) -> Stepped | None:
    holds = event.message
    lead = node.leads.get(holds.segment.id)
    if lead is None:
        return None
    lowered = replace(lead, held=lead.held.set(holds.disk, holds.end))
    return store.step(replace(node, leads=node.leads.set(holds.segment.id, lowered)), event)


@_old("T14", m.Remove)
def _deleted_copy_forgets_its_fence(node: Store, event: Delivery[m.Remove]) -> Stepped:
    after, sends = store.step(node, event)
    kept = Map(pair for pair in after.copies.items() if pair[1].status is not m.Status.REMOVED)
    return replace(after, copies=kept), sends


@_old("T15", m.Remove)
def _late_remove_is_obeyed(node: Store, event: Delivery[m.Remove]) -> Stepped:
    return store.step(node, replace(event, message=replace(event.message, moves=None)))


@_old("T16", m.Read)
def _primary_serves_a_minority(node: Store, event: Delivery[m.Read]) -> Stepped | None:
    segment = event.message.segment
    copy = node.copies.get(segment.id)
    if copy is None:
        return None
    lead = Lead(Map((disk, copy.span.end) for disk in segment.replicas))
    return node, store.step(replace(node, leads=Map({segment.id: lead})), event)[1]


@_old("T17", m.Read)
def _read_passes_the_seal(node: Store, event: Delivery[m.Read]) -> Stepped | None:
    segment = event.message.segment
    copy = node.copies.get(segment.id)
    if copy is None or segment.seal is None:
        return None
    longer = replace(segment, seal=replace(segment.seal, end=copy.span.end))
    return store.step(node, replace(event, message=replace(event.message, segment=longer)))


@_old("T18", m.Read)
def _one_record_too_many(node: Store, event: Delivery[m.Read]) -> Stepped:
    more = replace(event.message, max_records=event.message.max_records + 1)
    return store.step(node, replace(event, message=more))


# The frontend.


def _job_of(node: Frontend, reply: m.View | m.Decided | m.Absent, kind: type) -> Job | None:
    """Return the job that a reply is for, if its operation is of this kind."""
    job = None if reply.request is None else node.jobs.get(reply.request)
    return job if job is not None and isinstance(job.operation, kind) else None


def _seeing(node: Frontend, event: Delivery[m.View], topic: Topic) -> Stepped:
    """Take a step as if a view had shown this topic."""
    return frontend.step(node, replace(event, message=replace(event.message, topic=topic)))


@_old("T21", m.Request)
def _repeated_request_is_served_again(node: Frontend, event: Delivery[m.Request]) -> Stepped | None:
    if event.message.request in node.jobs:
        return None
    others = Map(pair for pair in node.taken.items() if pair[0] != event.message.request.client)
    return frontend.step(replace(node, taken=others), event)


@_old("T23", m.Request)
def _wrong_argument_is_accepted(node: Frontend, event: Delivery[m.Request]) -> Stepped | None:
    consume = event.message.operation
    if not isinstance(consume, m.Consume) or consume.max_records > 0:
        return None
    accepted = replace(event.message, operation=replace(consume, max_records=1))
    return frontend.step(node, replace(event, message=accepted))


@_old("T27", m.View)
def _expired_batch_is_sent_again(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    job = _job_of(node, event.message, m.Produce)
    if job is None or job.segment is None or not event.message.topic.has_expired(job.segment.id):
        return None
    freed = node.jobs.set(job.request, replace(job, segment=None))
    return frontend.step(replace(node, jobs=freed), event)


@_old("T29", m.Fenced)
def _roll_seals_after_one_fence(node: Frontend, event: Delivery[m.Fenced]) -> Stepped:
    fenced, jobs = event.message, node.jobs
    for job in node.jobs.values():
        if job.closing is not None and job.closing.segment.id == fenced.segment_id:
            ends = Map((disk, fenced.end) for disk in job.closing.segment.replicas)
            jobs = jobs.set(job.request, replace(job, closing=replace(job.closing, ends=ends)))
    return frontend.step(replace(node, jobs=jobs), event)


@_old("T30", m.View)
def _roll_is_confirmed_before_the_seal(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    job = _job_of(node, event.message, m.Roll)
    after, sends = (node, ()) if job is None else frontend.step(node, event)
    if job is None or job.request not in after.jobs:
        return None
    confirmation = m.Send(job.request.client, m.Response(job.request, Ok()))
    return replace(after, jobs=after.jobs.delete(job.request)), (*sends, confirmation)


@_old("T31", m.Request)
def _consume_uses_a_cached_view(node: Frontend, event: Delivery[m.Request]) -> Stepped | None:
    request, consume = event.message.request, event.message.operation
    if not isinstance(consume, m.Consume) or consume.range_id.topic not in node.views:
        return None
    begun, _ = frontend.step(node, event)
    if request in node.jobs or request not in begun.jobs:
        return None
    cached = m.View(request, node.views[consume.range_id.topic])
    return frontend.step(begun, Delivery(event.sender, cached, event.now))


@_old("T32", m.View)
def _cursor_leaves_an_open_ancestor(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    topic = event.message.topic
    if _job_of(node, event.message, m.Consume) is None:
        return None

    def without_head(range_id: RangeId, log: Log) -> Log:
        is_kept = log.head is None or topic.is_active(range_id)
        return log if is_kept else Log(log.start, log.segments[:-1], log.next_seq - 1)

    return _seeing(node, event, with_logs(topic, without_head))


@_old("T33", m.View)
def _suspected_segment_is_skipped(node: Frontend, event: Delivery[m.View]) -> Stepped | None:
    if _job_of(node, event.message, m.Consume) is None:
        return None

    def without_oldest(_range_id: RangeId, log: Log) -> Log:
        for oldest in log.segments[:1]:
            if oldest.seal is not None and oldest.primary.broker in node.suspects:
                return Log(oldest.seal.end, log.segments[1:], log.next_seq)
        return log

    return _seeing(node, event, with_logs(event.message.topic, without_oldest))


@_old("T34", m.View | m.Served)
def _skip_is_not_reported(node: Frontend, event: Delivery[m.View | m.Served]) -> Stepped:
    def silenced(message: m.Message) -> m.Message:
        if isinstance(message, m.Response) and isinstance(message.result, Page):
            return replace(message, result=replace(message.result, skips=()))
        return message

    after, sends = frontend.step(node, event)
    return after, tuple(m.Send(to, silenced(message)) for to, message in sends)


@_old("T35", Tick)
def _consume_begins_again_at_each_tick(node: Frontend, event: Tick) -> Stepped:
    jobs = Map((request, replace(job, page=None)) for request, job in node.jobs.items())
    return frontend.step(replace(node, jobs=jobs), event)


# The vnode.


def _with_topic(node: Vnode, name: TopicName, change: Callable[[Topic], Topic]) -> Vnode:
    """Return a vnode in which a topic is changed, if it has that topic."""
    entry = node.entries.get(name)
    if entry is None:
        return node
    return replace(node, entries=node.entries.set(name, replace(entry, topic=change(entry.topic))))


@_old("T41", m.OpenSegment)
def _replica_set_shrinks(node: Vnode, event: Delivery[m.OpenSegment]) -> Stepped:
    live = len(node.settings.first_disks) - len(event.message.suspects)
    replicas = max(1, min(node.settings.replicas, live))
    return misconfigured(vnode.step, node, event, {"replicas": replicas})


@_old("T42", m.OpenSegment)
def _head_opens_beside_its_ancestor(node: Vnode, event: Delivery[m.OpenSegment]) -> Stepped | None:
    name = event.message.topic
    if name not in node.entries:
        return None
    true = node.entries[name].topic.metadata
    orphans = Map((key, replace(block, parents=())) for key, block in true.ranges.items())
    blind = _with_topic(node, name, lambda it: replace(it, metadata=replace(true, ranges=orphans)))
    opened, _ = vnode.step(blind, event)
    return vnode.step(_with_topic(opened, name, lambda it: replace(it, metadata=true)), event)


@_old("T43", m.RecordSeal)
def _second_seal_counts(node: Vnode, event: Delivery[m.RecordSeal]) -> Stepped:
    sealed, end = event.message.segment_id, event.message.end

    def unsealed(segment: Segment) -> Segment:
        differs = segment.id == sealed and segment.seal is not None and segment.seal.end != end
        return replace(segment, seal=None) if differs else segment

    reopened = _with_topic(node, sealed.range_id.topic, lambda it: with_segments(it, unsealed))
    return vnode.step(reopened, event)


@_old("T44", m.MoveReplica)
def _late_move_is_applied(node: Vnode, event: Delivery[m.MoveReplica]) -> Stepped | None:
    move = event.message
    entry = node.entries.get(move.segment_id.range_id.topic)
    segment = None if entry is None else entry.topic.segment(move.segment_id)
    if segment is None or move.old not in segment.replicas:
        return None
    return vnode.step(node, replace(event, message=replace(move, moves=segment.moves)))


# The coordinator.


@_old("T63", Tick)
def _old_head_stays_open(node: Coordinator, event: Tick) -> Stepped:
    return misconfigured(coordinator.step, node, event, {"segment_max_age_ms": None})


@_old("T64", Tick)
def _every_head_is_closed(node: Coordinator, event: Tick) -> Stepped:
    return misconfigured(coordinator.step, node, event, {"segment_max_bytes": 1})


@_old("T65", Tick)
def _move_lists_an_unfilled_copy(node: Coordinator, event: Tick) -> Stepped:
    after, sends = coordinator.step(node, event)
    inventories = node.inventories
    for _, message in sends:
        if isinstance(message, m.SendTail) and (seal := message.segment.seal) is not None:
            segment, inventory = message.segment, inventories[message.to]
            whole = m.CopyReport(m.Status.FENCED, seal.end, seal.size, segment.moves + 1)
            hoped = replace(inventory, copies=inventory.copies.set(segment.id, whole))
            inventories = inventories.set(message.to, hoped)
    _, hasty = coordinator.step(replace(node, inventories=inventories), event)
    moves = [it for it in hasty if isinstance(it.message, m.MoveReplica) and it not in sends]
    return after, (*sends, *moves)


@_old("T66", Tick)
def _healing_is_left_out(node: Coordinator, event: Tick) -> Stepped:
    return without(coordinator.step(node, event), lambda message: isinstance(message, m.SendTail))


@_old("T67", Tick)
def _age_counts_from_the_opening(node: Coordinator, event: Tick) -> Stepped:
    def older(segment: Segment) -> Segment:
        seal = segment.seal and replace(segment.seal, sealed_at=segment.opened_at)
        return replace(segment, seal=seal)

    views = Map((name, with_segments(topic, older)) for name, topic in node.views.items())
    hasty = coordinator.step(replace(node, views=views), event)[1]
    after, sends = coordinator.step(node, event)
    expiries = [it for it in hasty if isinstance(it.message, m.Expire) and it not in sends]
    return after, (*sends, *expiries)


@_old("T68", Tick)
def _retention_is_left_out(node: Coordinator, event: Tick) -> Stepped:
    return without(coordinator.step(node, event), lambda message: isinstance(message, m.Expire))


@_old("T69", Tick)
def _sweep_deletes_without_a_view(node: Coordinator, event: Tick) -> Stepped:
    after, sends = coordinator.step(node, event)
    removals = [
        m.Send(broker, m.Remove(segment_id, None))
        for broker in sorted(node.inventories)
        for segment_id in sorted(node.inventories[broker].copies)
        if segment_id.range_id.topic not in node.views
    ]
    return after, (*sends, *removals)


@_old("T70", Tick)
def _moved_copy_is_not_swept(node: Coordinator, event: Tick) -> Stepped:
    def is_of_a_move(message: m.Message) -> bool:
        return isinstance(message, m.Remove) and message.moves is not None

    return without(coordinator.step(node, event), is_of_a_move)
