"""Defects of the store.

In `@seeded(5, m.Append, run, invariant)`, the defect T05 handles each `Append` in place of the
correct `store.step`, and `invariant` must break in the scripted `run`. The result is the new state
and the messages to send. None means that the store behaves correctly this time.

A copy's `span` has its records, each with its request id. A primary keeps a *lead* for each open
copy: the end that each follower has confirmed (`held`), the end of what is on its way there
(`sent`), and the replies that wait for a majority (`waiters`).
"""

from dataclasses import replace

from malachi_model.extensions.target.model.defects import arrangements as runs
from malachi_model.extensions.target.model.defects import client_arrangements as client_runs
from malachi_model.extensions.target.model.defects import operator_arrangements as operator_runs
from malachi_model.extensions.target.model.defects.seeding import (
    misconfigured,
    seeder,
    with_messages,
    without,
)
from malachi_model.extensions.target.model.invariants import answer_invariants as answers
from malachi_model.extensions.target.model.invariants import copy_invariants as copies
from malachi_model.extensions.target.model.invariants import cost_invariants as costs
from malachi_model.extensions.target.model.invariants import listing_invariants as listings
from malachi_model.extensions.target.model.invariants import liveness_invariants as liveness
from malachi_model.extensions.target.model.simulator.costs import batch_of
from malachi_model.reference.target import messages as m
from malachi_model.reference.target import store
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.store import Copy, Stepped, Store
from malachi_model.reference.target.values import Disk, Segment, Span
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import SegmentId

seeded = seeder("store")


def _with_copy(node: Store, segment_id: SegmentId, copy: Copy) -> Store:
    return replace(node, copies=node.copies.set(segment_id, copy))


def _listed_predecessor(node: Store, segment: Segment) -> Disk | None:
    """Return the lost disk of this broker that a segment lists, if it lists one."""
    others = (disk for disk in segment.replicas if disk != node.disk)
    return next((disk for disk in others if disk.broker == node.disk.broker), None)


# Starting.


@seeded(1, m.Fence, runs.roll_after_a_lost_disk, copies.no_acknowledged_record_lies_above_a_seal)
def blank_store_votes(node: Store, event: Delivery[m.Fence]) -> Stepped | None:
    """[TGT-9] A store with a new disk replies to a fence for the disk that it has replaced."""
    segment = event.message.segment
    lost = _listed_predecessor(node, segment)
    if lost is None:
        return None
    # Report an empty copy: it ends at the segment's start, and has 0 bytes.
    return node, (m.Send(event.sender, m.Fenced(segment.id, lost, segment.start, 0)),)


@seeded(2, Start, runs.roll_after_a_lost_disk, copies.no_acknowledged_record_is_lost)
def blank_disk_has_an_old_id(node: Store, event: Start) -> Stepped | None:
    """[TGT-1] An empty disk is formatted with the id of its broker's first disk."""
    for first in node.settings.first_disks:
        if first.broker == node.disk.broker:
            return store.step(node, replace(event, fresh_id=first.id))
    return None  # The settings have no disk of a broker that has joined later.


@seeded(
    3, Start, runs.read_after_a_restart, answers.no_consumer_is_caught_up_while_records_are_stored
)
def restart_fences_nothing(node: Store, _event: Start) -> Stepped | None:
    """[TGT-2] A store that restarts leaves its copies open."""
    # A blank disk still needs the correct step, which formats it.
    return None if node.disk.id == store.BLANK else (node, ())


@seeded(4, m.CheckDisk | m.Probe, runs.disks_in_turn, liveness.every_valid_request_succeeds)
def new_disk_is_not_reported(node: Store, event: Delivery[m.CheckDisk | m.Probe]) -> Stepped:
    """[TGT-24] A store does not tell the vnodes that it has a new disk."""
    return without(store.step(node, event), lambda message: isinstance(message, m.Formatted))


@seeded(71, m.Probe, operator_runs.opening_on_lost_disks, liveness.every_valid_request_succeeds)
def blank_disk_answers_a_probe(node: Store, event: Delivery[m.Probe]) -> Stepped:
    """[TGT-55] A store with a new disk replies to a probe for the disk that it has replaced."""
    return node, (m.Send(event.sender, m.Present(event.message.disk, event.message.proposal)),)


# Writing.


@seeded(5, m.Append, runs.unreplicated_batch, copies.no_acknowledged_record_is_lost)
def minority_acknowledges(node: Store, event: Delivery[m.Append]) -> Stepped:
    """[TGT-8] The primary acknowledges a batch as soon as it has stored it itself."""
    after, sends = store.step(node, event)
    lead = after.leads.get(event.message.segment.id, store.Lead())
    return after, (*sends, *(m.Send(each.frontend, each.answer) for each in lead.waiters))


@seeded(6, m.Append, runs.lost_acknowledgement, listings.a_batch_is_stored_at_most_once)
def repeated_batch_is_stored_again(node: Store, event: Delivery[m.Append]) -> Stepped | None:
    """[TGT-4] The primary stores a batch again when it gets it again."""
    request, segment, records = event.message.request, event.message.segment, event.message.records
    copy = node.copies.get(segment.id)
    if copy is None or copy.status is not m.Status.OPEN or request not in copy.span.requests:
        return None
    again = Span(copy.span.end, records, (request,) * len(records))
    longer = replace(copy, span=copy.span.followed_by(again), size=copy.size + again.size)
    return store.step(_with_copy(node, segment.id, longer), event)


@seeded(
    7,
    m.Append,
    runs.batch_again_at_a_fenced_primary,
    answers.a_producer_is_told_where_its_records_are,
)
def fenced_primary_denies_its_batch(node: Store, event: Delivery[m.Append]) -> Stepped | None:
    """[TGT-4] A fenced primary says that a batch is absent, without looking for it."""
    request, segment = event.message.request, event.message.segment
    copy = node.copies.get(segment.id)
    if segment.primary != node.disk or copy is None or copy.status is not m.Status.FENCED:
        return None
    return node, (m.Send(event.sender, m.Absent(request, segment.id)),)


@seeded(8, m.Append, runs.full_segment, listings.no_batch_goes_into_a_full_segment)
def full_segment_takes_batches(node: Store, event: Delivery[m.Append]) -> Stepped:
    """[TGT-5] The primary does not look at the size of a segment."""
    return misconfigured(store.step, node, event, {"segment_max_bytes": 1 << 62})


@seeded(
    9, m.Replicate, runs.batch_after_the_fences, copies.no_acknowledged_record_lies_above_a_seal
)
def fenced_follower_confirms(node: Store, event: Delivery[m.Replicate]) -> Stepped | None:
    """[TGT-7] A fenced follower still stores and confirms records."""
    segment_id = event.message.segment.id
    copy = node.copies.get(segment_id)
    if copy is None or copy.status is not m.Status.FENCED:
        return None
    reopened = _with_copy(node, segment_id, replace(copy, status=m.Status.OPEN))
    after, sends = store.step(reopened, event)
    fenced = replace(after.copies[segment_id], status=m.Status.FENCED)
    return _with_copy(after, segment_id, fenced), sends


@seeded(
    10,
    m.Replicate,
    runs.late_record_at_a_blank_disk,
    copies.no_acknowledged_record_lies_above_a_seal,
)
def blank_follower_confirms(node: Store, event: Delivery[m.Replicate]) -> Stepped | None:
    """[TGT-7] A store with a new disk confirms records for the disk that it has replaced."""
    lost = _listed_predecessor(node, event.message.segment)
    if lost is None or event.message.span.start > event.message.segment.start:
        return None
    # Take the correct step under the lost disk's identity. Records that start later were left out
    # above, since they would leave a gap in an empty copy.
    after, sends = store.step(replace(node, disk=lost), event)
    return replace(after, disk=node.disk), sends


@seeded(11, m.Replicate, runs.repeated_records, copies.the_copies_of_a_segment_agree)
def follower_ignores_offsets(node: Store, event: Delivery[m.Replicate]) -> Stepped | None:
    """[TGT-7] A follower appends all records that it gets, also those that it has."""
    message = event.message
    copy = node.copies.get(message.segment.id)
    if copy is None:
        return None
    # Relabel the records as starting at the copy's end, so that all of them seem new.
    shifted = replace(message, span=replace(message.span, start=copy.span.end))
    return store.step(node, replace(event, message=shifted))


@seeded(
    12, m.Holds, runs.late_confirmation, answers.no_consumer_is_caught_up_while_records_are_stored
)
def late_confirmation_counts(node: Store, event: Delivery[m.Holds]) -> Stepped | None:
    """[TGT-8] The primary keeps a follower's latest confirmation, and not its highest."""
    holds = event.message
    lead = node.leads.get(holds.segment.id)
    if lead is None:
        return None
    # The correct step takes the maximum of the known end and the new one, so overwrite the known
    # one.
    lowered = replace(lead, held=lead.held.set(holds.disk, holds.end))
    return store.step(replace(node, leads=node.leads.set(holds.segment.id, lowered)), event)


@seeded(72, m.Append, client_runs.slow_followers, costs.no_record_is_replicated_over_and_over)
def each_batch_sends_all_again(node: Store, event: Delivery[m.Append]) -> Stepped | None:
    """[TGT-6] With each batch, the primary sends the records again that are still on their way."""
    segment_id = event.message.segment.id
    lead = node.leads.get(segment_id)
    if lead is None:
        return None
    leads = node.leads.set(segment_id, replace(lead, sent=Map()))
    return store.step(replace(node, leads=leads), event)


@seeded(73, Tick, client_runs.lagging_follower, liveness.each_copy_of_a_head_catches_up)
def follower_is_not_reminded(node: Store, _event: Tick) -> Stepped:
    """[TGT-52] The primary waits for ever for the confirmation of records that were lost."""
    # The correct tick sends heartbeats, whose replies reveal the loss. This one does nothing.
    return node, ()


@seeded(
    74,
    m.Append,
    client_runs.parts_meet_after_a_merge,
    answers.a_producer_is_told_where_its_records_are,
)
def parts_share_an_id(node: Store, event: Delivery[m.Append]) -> Stepped | None:
    """[TGT-61] The primary takes a part of a batch for a repeat of another part."""
    request, segment_id = event.message.request, event.message.segment.id
    copy = node.copies.get(segment_id)
    if copy is None or request in copy.span.requests:
        return None
    # For this one step, label the stored parts of the same batch with the arriving part's id.
    renamed = tuple(
        request if batch_of(it) == batch_of(request) else it for it in copy.span.requests
    )
    if request not in renamed:
        return None
    confused = replace(copy, span=replace(copy.span, requests=renamed))
    after, sends = store.step(_with_copy(node, segment_id, confused), event)
    return _with_copy(after, segment_id, copy), sends


# Closing and removing.


@seeded(13, m.Fence, runs.roll_after_damage, copies.no_acknowledged_record_lies_above_a_seal)
def damaged_copy_votes(node: Store, event: Delivery[m.Fence]) -> Stepped | None:
    """[TGT-9] A damaged copy replies to a fence with what is left of it."""
    segment = event.message.segment
    copy = node.copies.get(segment.id)
    if copy is None or copy.status is not m.Status.DAMAGED or node.disk not in segment.replicas:
        return None
    # Damage has emptied the copy, so it reports the segment's start as its end, and 0 bytes.
    return node, (m.Send(event.sender, m.Fenced(segment.id, node.disk, copy.span.end, 0)),)


@seeded(14, m.Remove, runs.use_after_expiry, answers.a_producer_is_told_where_its_records_are)
def deleted_copy_forgets_its_fence(node: Store, event: Delivery[m.Remove]) -> Stepped:
    """[TGT-14] A store keeps no trace of a copy that it has deleted."""
    after, sends = store.step(node, event)
    # There are two traces: a tombstone with the status REMOVED, and each range's mark of expiry.
    kept = Map(pair for pair in after.copies.items() if pair[1].status is not m.Status.REMOVED)
    return replace(after, copies=kept, expired=Map()), sends


@seeded(15, m.Remove, runs.late_removals, copies.no_acknowledged_record_is_lost)
def late_remove_is_obeyed(node: Store, event: Delivery[m.Remove]) -> Stepped | None:
    """[TGT-13] A store deletes a copy that healing has made after the order was given."""
    copy = node.copies.get(event.message.segment_id)
    if copy is None or event.message.moves is None:
        return None
    # The correct step ignores an order whose count of moves is below the copy's. Make them equal.
    return store.step(node, replace(event, message=replace(event.message, moves=copy.move)))


@seeded(
    75,
    m.Remove,
    operator_runs.late_order_after_expiry,
    answers.a_producer_is_told_where_its_records_are,
)
def late_order_lowers_the_watermark(node: Store, event: Delivery[m.Remove]) -> Stepped | None:
    """[TGT-53] A store remembers the latest expiry that it is told of, and not the highest."""
    # An order without `moves` announces an expiry. `expired` has, for each range, the segment
    # number below which all have expired. With that reset to 0, even an old order seems new.
    if event.message.moves is not None:
        return None
    forgotten = node.expired.set(event.message.segment_id.range_id, 0)
    return store.step(replace(node, expired=forgotten), event)


@seeded(76, m.Tail, operator_runs.late_tail_after_expiry, liveness.no_orphan_stays_on_a_disk)
def late_tail_revives_a_copy(node: Store, event: Delivery[m.Tail]) -> Stepped:
    """[TGT-53] A store makes a copy of a segment that it knows to have expired."""
    after, sends = store.step(replace(node, expired=Map()), event)
    return replace(after, expired=node.expired), sends


@seeded(
    120, m.Resend, operator_runs.failover_loses_a_large_tail, liveness.every_valid_request_succeeds
)
def lost_tail_is_not_sent_again(node: Store, _event: Delivery[m.Resend]) -> Stepped:
    """[TGT-66] A store sends a large tail only once, even if the receiver says that it is lost."""
    return node, ()


# Reading.


@seeded(16, m.Read, runs.unreplicated_batch, copies.no_acknowledged_record_is_lost)
def primary_serves_a_minority(node: Store, event: Delivery[m.Read]) -> Stepped | None:
    """[TGT-15] The primary serves records that no majority has stored."""
    segment = event.message.segment
    copy = node.copies.get(segment.id)
    if copy is None:
        return None
    # Pretend that every replica has confirmed the whole copy, and keep only that step's messages.
    lead = store.Lead(Map((disk, copy.span.end) for disk in segment.replicas))
    return node, store.step(replace(node, leads=Map({segment.id: lead})), event)[1]


@seeded(17, m.Read, runs.read_at_a_long_copy, answers.a_page_has_what_its_cursor_passes)
def read_passes_the_seal(node: Store, event: Delivery[m.Read]) -> Stepped | None:
    """[TGT-15] A store serves its entire copy of a sealed segment, also above the seal."""
    segment = event.message.segment
    copy = node.copies.get(segment.id)
    if copy is None or segment.seal is None:
        return None
    longer = replace(segment, seal=replace(segment.seal, end=copy.span.end))
    return store.step(node, replace(event, message=replace(event.message, segment=longer)))


@seeded(18, m.Read, runs.plain_requests, answers.no_consumer_gets_more_than_it_asked_for)
def one_record_too_many(node: Store, event: Delivery[m.Read]) -> Stepped:
    """[TGT-15] A store serves one record more than it is asked for."""
    more = replace(event.message, max_records=event.message.max_records + 1)
    return store.step(node, replace(event, message=more))


@seeded(19, m.Locate, runs.search_at_a_short_copy, answers.a_producer_is_told_where_its_records_are)
def short_copy_denies_a_batch(node: Store, event: Delivery[m.Locate]) -> Stepped:
    """[TGT-16] A short copy says that a batch is absent from a sealed segment."""
    # The correct step sends nothing if the copy is short. Send `Absent` in place of that silence.
    absent = m.Absent(event.message.request, event.message.segment.id)
    return node, store.step(node, event)[1] or (m.Send(event.sender, absent),)


@seeded(77, m.Read, client_runs.cursor_beyond_the_end, answers.a_cursor_beyond_the_end_is_refused)
def read_past_the_end_is_served(node: Store, event: Delivery[m.Read]) -> Stepped:
    """[TGT-62] The primary answers a read beyond its end as if the consumer had caught up."""
    read = event.message
    nothing = m.Served(read.request, read.segment.id, Span(read.start))
    return with_messages(store.step(node, event), m.PastEnd, lambda _: nothing)
