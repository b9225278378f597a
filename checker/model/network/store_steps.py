"""The invariants of one step of a store. `step_judge` says what they are for."""

from malachi_model.checker.model.network.steps import Due, Step, StepInvariants, expect
from malachi_model.reference.producing import encoded_size
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.events import Damage, Delivery, Start, Tick
from malachi_model.reference.target.messages import Status
from malachi_model.reference.target.store import BLANK, Copy, Lead, Store, Waiter
from malachi_model.reference.target.values import Disk, RequestId, Segment, Span
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import SegmentId

SOUND = (Status.OPEN, Status.FENCED)
NO_LEAD = Lead(Map(), ())


def a_store_starts_blank_or_fenced(step: Step[Store, Start]) -> str | None:
    """[TGT-1, TGT-2] A blank disk gets the fresh id, and any other fences its open copies."""
    store = step.before
    if store.disk.id == BLANK:
        return expect(step, disk=Disk(store.disk.broker, step.event.fresh_id))
    copies = Map(
        (key, replace(copy, status=Status.FENCED) if copy.status is Status.OPEN else copy)
        for key, copy in store.copies.items()
    )
    return expect(step, copies=copies, leads=Map())


def a_store_does_nothing_at_a_tick(step: Step[Store, Tick]) -> str | None:
    """[TGT-6] A store repeats nothing by itself."""
    return expect(step)


# Writing.


def a_primary_takes_a_batch_once(step: Step[Store, Delivery[m.Append]]) -> str | None:
    """[TGT-3, TGT-4, TGT-5, TGT-6] An open primary stores a new batch that fits, and replicates."""
    store, frontend, message = step.before, step.event.sender, step.event.message
    request, segment, count = message.request, message.segment, len(message.records)
    copy = _copy_in(store, segment)
    offset = _offset_in(copy, request)
    if segment.replicas[0] != store.disk or copy.status is not Status.OPEN:
        is_sure = segment.replicas[0] == store.disk and copy.status is Status.FENCED
        refusal = m.Absent if is_sure and offset is None else m.Closed
        return expect(step, [(frontend, refusal(request, segment.id))])

    if offset is None and copy.size < store.settings.segment_max_bytes:
        offset = copy.span.end
        copy = _extended(copy, Span(offset, message.records, (request,) * count))
    if offset is None:
        waiter = Waiter(frontend, m.Absent(request, segment.id), copy.span.end)
    else:
        waiter = Waiter(frontend, m.Stored(request, segment.id, offset), offset + count)
    lead = store.leads.get(segment.id, NO_LEAD)
    tails: list[Due] = [
        (disk.broker, m.Replicate(segment, _part_of(copy, held, copy.span.end)))
        for disk in segment.replicas[1:]
        if (held := lead.held.get(disk, segment.start)) < copy.span.end
    ]
    waiters = lead.waiters if waiter in lead.waiters else (*lead.waiters, waiter)
    lead, answers = _answered(segment, copy, Lead(lead.held, waiters))
    copies, leads = store.copies.set(segment.id, copy), store.leads.set(segment.id, lead)
    return expect(step, tails + answers, copies=copies, leads=leads)


def only_an_open_listed_copy_confirms(step: Step[Store, Delivery[m.Replicate]]) -> str | None:
    """[TGT-7] A follower stores and confirms records if it is listed and its copy is open."""
    store, segment = step.before, step.event.message.segment
    copy = _copy_in(store, segment)
    if store.disk not in segment.replicas or copy.status is not Status.OPEN:
        return expect(step)
    copy = _extended(copy, step.event.message.span)
    holds = (segment.replicas[0].broker, m.Holds(segment, store.disk, copy.span.end))
    return expect(step, [holds], copies=store.copies.set(segment.id, copy))


def a_primary_answers_what_a_majority_has(step: Step[Store, Delivery[m.Holds]]) -> str | None:
    """[TGT-8] A follower's end only rises, and each answer leaves when a majority has its end."""
    store, holds = step.before, step.event.message
    segment = holds.segment
    if segment.id not in store.leads:
        return expect(step)
    lead = store.leads[segment.id]
    if lead.held.get(holds.disk, holds.end) <= holds.end:
        lead = Lead(lead.held.set(holds.disk, holds.end), lead.waiters)
    lead, answers = _answered(segment, _copy_in(store, segment), lead)
    return expect(step, answers, leads=store.leads.set(segment.id, lead))


def _committed_end(segment: Segment, copy: Copy, lead: Lead) -> int:
    """Return the highest end that more than half of the replicas have reached."""
    ends = [copy.span.end] + [lead.held.get(disk, segment.start) for disk in segment.replicas[1:]]
    return sorted(ends)[(len(ends) - 1) // 2]


def _answered(segment: Segment, copy: Copy, lead: Lead) -> tuple[Lead, list[Due]]:
    """Return a lead without the answers that are due, and those answers."""
    end = _committed_end(segment, copy, lead)
    due: list[Due] = [(each.frontend, each.answer) for each in lead.waiters if each.end <= end]
    if due:
        lead = Lead(lead.held, tuple(each for each in lead.waiters if each.end > end))
    return lead, due


# Closing, healing and removing.


def only_a_sound_listed_copy_votes(step: Step[Store, Delivery[m.Fence]]) -> str | None:
    """[TGT-9] A store fences its copy and reports the end if it is listed and the copy is sound."""
    store, head = step.before, step.event.message.segment
    copy = _copy_in(store, head)
    if store.disk not in head.replicas or copy.status not in SOUND:
        return expect(step)
    vote = (step.event.sender, m.Fenced(head.id, store.disk, copy.span.end, copy.size))
    if copy.status is Status.OPEN:
        copy = Copy(copy.span, copy.size, Status.FENCED, copy.move)
    return _closes(step, head.id, copy, vote)


def a_tail_comes_from_a_sound_copy(step: Step[Store, Delivery[m.SendTail]]) -> str | None:
    """[TGT-10] A sound copy sends its tail: of a head to its own end, and else to the seal."""
    order = step.event.message
    segment, copy = order.segment, _copy_in(step.before, order.segment)
    end = copy.span.end if segment.seal is None else segment.seal.end
    if copy.status not in SOUND or copy.span.end < end:
        return expect(step)
    tail = m.Tail(segment, _part_of(copy, order.start, end), step.event.sender)
    return expect(step, [(order.to, tail)])


def a_tail_leaves_no_gap_and_lowers_no_move(step: Step[Store, Delivery[m.Tail]]) -> str | None:
    """[TGT-11, TGT-12] A head's tail extends a fenced copy, and a sealed segment's heals any."""
    tail = step.event.message
    segment, copy = tail.segment, _copy_in(step.before, tail.segment)
    if copy.span.end < tail.span.start or (not segment.seal and copy.status is not Status.FENCED):
        return expect(step)
    copy, disk = _extended(copy, tail.span), step.before.disk
    if segment.seal is None:
        vote = (tail.asker, m.Fenced(segment.id, disk, copy.span.end, copy.size))
        return _closes(step, segment.id, copy, *([vote] if disk in segment.replicas else []))
    move = copy.move if copy.move > segment.moves else segment.moves + 1
    return _closes(step, segment.id, Copy(copy.span, copy.size, Status.FENCED, move))


def a_copy_goes_unless_it_is_newer(step: Step[Store, Delivery[m.Remove]]) -> str | None:
    """[TGT-13, TGT-14] A store removes a copy that is not newer than the order, and marks it."""
    order = step.event.message
    copy = step.before.copies.get(order.segment_id)
    if copy is None or (order.moves is not None and order.moves < copy.move):
        return expect(step)
    return _closes(step, order.segment_id, _emptied(copy, Status.REMOVED))


def a_damaged_copy_is_marked(step: Step[Store, Damage]) -> str | None:
    """[TGT-14] Of a damaged copy, a store keeps only that status and the move."""
    segment_id = step.event.segment_id
    return _closes(step, segment_id, _emptied(step.before.copies[segment_id], Status.DAMAGED))


def _closes(step: Step[Store, object], segment_id: SegmentId, copy: Copy, *due: Due) -> str | None:
    """Expect a step that writes a copy that is not open, and so ends the store's lead."""
    store = step.before
    copies = store.copies.set(segment_id, copy)
    if segment_id not in store.leads:
        return expect(step, due, copies=copies)
    dismissed = [
        (each.frontend, m.Closed(each.answer.request, segment_id))
        for each in store.leads[segment_id].waiters
    ]
    return expect(step, [*due, *dismissed], copies=copies, leads=store.leads.delete(segment_id))


# Questions.


def a_store_serves_what_stays(step: Step[Store, Delivery[m.Read]]) -> str | None:
    """[TGT-15] A store serves some of the records below the seal or the committed end."""
    store, frontend, read = step.before, step.event.sender, step.event.message
    segment, copy = read.segment, _copy_in(step.before, read.segment)
    if segment.seal is not None:
        end = min(copy.span.end, segment.seal.end)
        if end <= read.start:
            return expect(step)
    elif segment.replicas[0] == store.disk and copy.status is Status.OPEN:
        end = _committed_end(segment, copy, store.leads.get(segment.id, NO_LEAD))
    else:
        return expect(step, [(frontend, m.Closed(read.request, segment.id))])
    # How many it serves is free, from one on.
    counts = [len(it.span.records) for _, it in step.sends if isinstance(it, m.Served)]
    count = min(read.max_records, max([1, *counts]))
    span = _part_of(copy, read.start, min(end, read.start + count))
    return expect(step, [(frontend, m.Served(read.request, segment.id, span))])


def only_a_whole_copy_locates_a_batch(step: Step[Store, Delivery[m.Locate]]) -> str | None:
    """[TGT-16] A copy that reaches the seal says whether a batch begins below it."""
    request, segment = step.event.message.request, step.event.message.segment
    copy = _copy_in(step.before, segment)
    if segment.seal is None or copy.span.end < segment.seal.end:
        return expect(step)
    offset = _offset_in(copy, request)
    if offset is not None and offset < segment.seal.end:
        return expect(step, [(step.event.sender, m.Stored(request, segment.id, offset))])
    return expect(step, [(step.event.sender, m.Absent(request, segment.id))])


def an_inventory_is_true(step: Step[Store, Delivery[m.ListCopies]]) -> str | None:
    """[TGT-17] An inventory names the disk, and reports each copy that is not removed."""
    store = step.before
    reports = {
        key: m.CopyReport(copy.status, copy.span.end, copy.size, copy.move)
        for key, copy in store.copies.items()
        if copy.status is not Status.REMOVED
    }
    return expect(step, [(step.event.sender, m.Inventory(store.disk, Map(reports)))])


def a_new_disk_is_reported(step: Step[Store, Delivery[m.CheckDisk]]) -> str | None:
    """[TGT-24] A store tells a vnode that knows another disk which one it has now."""
    known, own = step.event.message.disk, step.before.disk
    return expect(step, () if known == own else [(step.event.sender, m.Formatted(known, own))])


# Copies.


def _copy_in(store: Store, segment: Segment) -> Copy:
    return store.copies.get(segment.id) or Copy(Span(segment.start), 0, Status.OPEN, 0)


def _emptied(copy: Copy, status: Status) -> Copy:
    return Copy(Span(copy.span.start), 0, status, copy.move)


def _offset_in(copy: Copy, request: RequestId) -> int | None:
    requests = copy.span.requests
    return copy.span.start + requests.index(request) if request in requests else None


def _part_of(copy: Copy, start: int, end: int) -> Span:
    span = copy.span
    part = slice(start - span.start, max(end - span.start, 0))
    return Span(start, span.records[part], span.requests[part])


def _extended(copy: Copy, tail: Span) -> Copy:
    span, known = copy.span, copy.span.end - tail.start
    new = tail.records[known:]
    longer = Span(span.start, span.records + new, span.requests + tail.requests[known:])
    return Copy(longer, copy.size + sum(map(encoded_size, new)), copy.status, copy.move)


STORE_INVARIANTS: StepInvariants = {
    Start: (a_store_starts_blank_or_fenced,),
    Tick: (a_store_does_nothing_at_a_tick,),
    Damage: (a_damaged_copy_is_marked,),
    m.Append: (a_primary_takes_a_batch_once,),
    m.Replicate: (only_an_open_listed_copy_confirms,),
    m.Holds: (a_primary_answers_what_a_majority_has,),
    m.Fence: (only_a_sound_listed_copy_votes,),
    m.SendTail: (a_tail_comes_from_a_sound_copy,),
    m.Tail: (a_tail_leaves_no_gap_and_lowers_no_move,),
    m.Remove: (a_copy_goes_unless_it_is_newer,),
    m.Read: (a_store_serves_what_stays,),
    m.Locate: (only_a_whole_copy_locates_a_batch,),
    m.ListCopies: (an_inventory_is_true,),
    m.CheckDisk: (a_new_disk_is_reported,),
}
