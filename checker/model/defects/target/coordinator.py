"""Defects of the coordinator."""

from dataclasses import replace

from malachi_model.checker.model.defects.target import arrangements as runs
from malachi_model.checker.model.defects.target.seeding import (
    misconfigured,
    seeder,
    with_segments,
    without,
)
from malachi_model.checker.model.network import copy_invariants as copies
from malachi_model.checker.model.network import listing_invariants as listings
from malachi_model.checker.model.network import service_invariants as service
from malachi_model.reference.target import closing, coordinator
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.coordinator import Coordinator, Stepped
from malachi_model.reference.target.events import Delivery, Tick
from malachi_model.reference.target.ring import routed
from malachi_model.reference.target.values import Segment
from malachi_model.spec.maps import Map

seeded = seeder("coordinator")


def _seal_at(node: Coordinator, fenced: m.Fenced) -> Stepped:
    """End a closing with a seal at one replica's end."""
    seal = m.RecordSeal(None, fenced.segment_id, fenced.end, fenced.size)
    closings = node.closings.delete(fenced.segment_id)
    return replace(node, closings=closings), (routed(node.settings, node.ring, seal),)


# Heads.


@seeded(
    61, m.Fenced, runs.failover_at_a_short_copy, copies.no_acknowledged_record_lies_above_a_seal
)
def failover_seals_after_one_fence(node: Coordinator, event: Delivery[m.Fenced]) -> Stepped | None:
    """[TGT-18] A coordinator seals a head where the first replica that answers ends."""
    return _seal_at(node, event.message) if event.message.segment_id in node.closings else None


@seeded(62, m.Fenced, runs.failover_with_different_ends, copies.a_sealed_segment_is_on_a_majority)
def seal_without_a_write_back(node: Coordinator, event: Delivery[m.Fenced]) -> Stepped | None:
    """[TGT-19] A coordinator seals at the longest copy of a majority, and fills no other."""
    fenced = event.message
    if fenced.segment_id not in node.closings:
        return None
    heard = closing.hear(node.closings[fenced.segment_id], fenced)
    if len(heard.ends) < heard.segment.majority or fenced.end < max(heard.ends.values()):
        return None
    return _seal_at(node, fenced)


@seeded(63, Tick, runs.idle_head, service.every_head_is_closed_in_time)
def old_head_stays_open(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-47] A coordinator does not look at the age of a head."""
    return misconfigured(coordinator.step, node, event, {"segment_max_age_ms": None})


@seeded(64, Tick, runs.no_faults, service.no_segment_is_closed_without_a_cause)
def every_head_is_closed(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-47] A coordinator takes each head that has a record for a full one."""
    return misconfigured(coordinator.step, node, event, {"segment_max_bytes": 1})


# Healing.


@seeded(65, Tick, runs.move_without_its_records, copies.no_acknowledged_record_is_lost)
def move_lists_an_unfilled_copy(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-49] A coordinator has a new copy listed when it has asked for it, before it is whole."""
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


@seeded(66, Tick, runs.sealed_segment_loses_a_disk, service.healing_finishes)
def healing_is_left_out(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-49] A coordinator fills no copy of a sealed segment."""
    return without(coordinator.step(node, event), lambda message: isinstance(message, m.SendTail))


# Retention and the sweep.


@seeded(67, Tick, runs.old_head, listings.no_record_expires_before_its_time)
def age_counts_from_the_opening(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-50] Retention measures the age of a segment from its opening, and not from its seal."""

    def older(segment: Segment) -> Segment:
        seal = segment.seal and replace(segment.seal, sealed_at=segment.opened_at)
        return replace(segment, seal=seal)

    views = Map((name, with_segments(topic, older)) for name, topic in node.views.items())
    hasty = coordinator.step(replace(node, views=views), event)[1]
    after, sends = coordinator.step(node, event)
    expiries = [it for it in hasty if isinstance(it.message, m.Expire) and it not in sends]
    return after, (*sends, *expiries)


@seeded(68, Tick, runs.use_after_expiry, service.no_record_outlives_its_retention)
def retention_is_left_out(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-50] A coordinator lets no segment expire."""
    return without(coordinator.step(node, event), lambda message: isinstance(message, m.Expire))


@seeded(69, Tick, runs.lost_view, copies.no_acknowledged_record_is_lost)
def sweep_deletes_without_a_view(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-51] The sweep takes a copy for an orphan if no view of its topic has arrived."""
    after, sends = coordinator.step(node, event)
    removals = [
        m.Send(broker, m.Remove(segment_id, None))
        for broker in sorted(node.inventories)
        for segment_id in sorted(node.inventories[broker].copies)
        if segment_id.range_id.topic not in node.views
    ]
    return after, (*sends, *removals)


@seeded(70, Tick, runs.move_beside_a_short_copy, service.no_orphan_stays_on_a_disk)
def moved_copy_is_not_swept(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-51] The sweep deletes expired copies, but not those that have moved away."""

    def is_of_a_move(message: m.Message) -> bool:
        return isinstance(message, m.Remove) and message.moves is not None

    return without(coordinator.step(node, event), is_of_a_move)
