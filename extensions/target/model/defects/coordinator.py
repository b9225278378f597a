"""Defects of the coordinator.

`@seeded(number, event, run, invariant)` registers a function as the defect T<number>. It replaces
the coordinator's step at that kind of event, unless it returns None, and must break the invariant
in that scripted run. A step returns the new state and the messages to send.

Most defects call the correct `coordinator.step` on a falsified state. `misconfigured` overrides
settings for one step, `without` drops some of its messages, and `with_messages` rewrites them.
"""

from collections.abc import Callable
from dataclasses import replace

from malachi_model.extensions.target.model.defects import arrangements as runs
from malachi_model.extensions.target.model.defects import load_arrangements as load_runs
from malachi_model.extensions.target.model.defects import operator_arrangements as operator_runs
from malachi_model.extensions.target.model.defects.seeding import (
    misconfigured,
    seeder,
    with_messages,
    with_segments,
    without,
)
from malachi_model.extensions.target.model.invariants import copy_invariants as copies
from malachi_model.extensions.target.model.invariants import cost_invariants as costs
from malachi_model.extensions.target.model.invariants import listing_invariants as listings
from malachi_model.extensions.target.model.invariants import liveness_invariants as liveness
from malachi_model.extensions.target.model.invariants import operator_invariants as operators
from malachi_model.reference.target import closing, coordinator
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.coordinator import Coordinator, Stepped
from malachi_model.reference.target.events import Delivery, Tick
from malachi_model.reference.target.pacing import Transfer
from malachi_model.reference.target.ring import routed
from malachi_model.reference.target.values import Segment
from malachi_model.spec.maps import Map

seeded = seeder("coordinator")


def _seal_at(node: Coordinator, fenced: m.Fenced) -> Stepped:
    """End a closing with a seal at one replica's end."""
    # A coordinator wants no reply, so the request id is None. `routed` addresses the topic's vnode.
    seal = m.RecordSeal(None, fenced.segment_id, fenced.end, fenced.size)
    closings = node.closings.delete(fenced.segment_id)
    return replace(node, closings=closings), (routed(node.settings, node.ring, seal),)


def _lists(segment: Segment, broker: str) -> bool:
    # A segment "lists" the brokers of its replica set.
    return any(disk.broker == broker for disk in segment.replicas)


# Heads.


@seeded(
    61, m.Fenced, runs.failover_at_a_short_copy, copies.no_acknowledged_record_lies_above_a_seal
)
def failover_seals_after_one_fence(node: Coordinator, event: Delivery[m.Fenced]) -> Stepped | None:
    """[TGT-18] A coordinator seals an active segment where the first replica that replies ends."""
    return _seal_at(node, event.message) if event.message.segment_id in node.closings else None


@seeded(62, m.Fenced, runs.failover_with_different_ends, copies.a_sealed_segment_is_on_a_majority)
def seal_without_a_write_back(node: Coordinator, event: Delivery[m.Fenced]) -> Stepped | None:
    """[TGT-19] A coordinator seals at the longest copy of a majority, and fills no other."""
    fenced = event.message
    if fenced.segment_id not in node.closings:
        return None
    # `heard.ends` has the end of each replica that has replied to the fence, including this one.
    heard = closing.hear(node.closings[fenced.segment_id], fenced)
    if len(heard.ends) < heard.segment.majority or fenced.end < max(heard.ends.values()):
        return None
    return _seal_at(node, fenced)


@seeded(63, Tick, runs.idle_head, liveness.every_head_is_closed_in_time)
def old_head_stays_open(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-47] A coordinator does not look at the age of an active segment."""
    return misconfigured(coordinator.step, node, event, {"segment_max_age_ms": None})


@seeded(64, Tick, runs.no_faults, liveness.no_segment_is_closed_without_a_cause)
def every_head_is_closed(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-47] A coordinator takes each active segment that has a record for a full one."""
    return misconfigured(coordinator.step, node, event, {"segment_max_bytes": 1})


# Healing.


@seeded(65, Tick, runs.move_without_its_records, copies.no_acknowledged_record_is_lost)
def move_lists_an_unfilled_copy(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-49] A coordinator adds a new copy to the replica set before that copy is complete."""
    after, sends = coordinator.step(node, event)
    # Pretend that each copy which this tick asks for has already arrived, marked for the segment's
    # next move. A second tick on those inventories gives the premature moves.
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


@seeded(66, Tick, runs.sealed_segment_loses_a_disk, liveness.healing_finishes)
def healing_is_left_out(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-49] A coordinator fills no copy of a sealed segment."""
    # `SendTail` is the request that one store send another the records that it lacks.
    return without(coordinator.step(node, event), lambda message: isinstance(message, m.SendTail))


@seeded(111, Tick, operator_runs.move_from_the_last_copy, liveness.healing_finishes)
def unlisted_copy_is_no_source(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-49] A coordinator heals only from listed copies, even if none of them is complete."""
    # A `SendTail` is addressed to the source, so drop those that go outside the replica set.
    after, sends = coordinator.step(node, event)
    return after, tuple(
        m.Send(to, message)
        for to, message in sends
        if not isinstance(message, m.SendTail) or _lists(message.segment, to)
    )


@seeded(112, m.Members, operator_runs.replaced_broker, liveness.a_retired_broker_is_drained)
def retired_broker_keeps_its_copies(node: Coordinator, event: Delivery[m.Members]) -> Stepped:
    """[TGT-48] A coordinator learns which brokers have joined, but not which are retired."""
    everyone = replace(event.message.membership, retired=frozenset())
    return coordinator.step(node, replace(event, message=m.Members(everyone)))


@seeded(113, Tick, operator_runs.lost_transfer, liveness.healing_finishes)
def lost_transfer_is_not_repeated(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-65] A coordinator waits for ever for a copy that it has asked for once."""
    # `healing_patience` is the number of ticks before a retry.
    return misconfigured(coordinator.step, node, event, {"healing_patience": 1 << 30})


@seeded(
    118,
    Tick,
    operator_runs.view_before_the_membership,
    costs.no_short_absence_moves_a_segment,
)
def move_ignores_an_unknown_rack(node: Coordinator, event: Tick) -> Stepped | None:
    """[TGT-48] A coordinator moves a copy without knowing the attributes of each replica."""
    known = [disk.broker for disk in node.membership.first_disks(node.settings)]
    logs = [log for topic in node.views.values() for log in topic.logs.values()]
    listed = {disk for log in logs for segment in log.segments for disk in segment.replicas}
    unknown = sorted(disk for disk in listed if disk.broker not in known)
    if not unknown:
        return None
    # The correct step moves nothing while a replica's broker is unknown. As one of the cluster's
    # first disks it counts as known, though without a rack.
    disks = (*node.settings.first_disks, *unknown)
    return misconfigured(coordinator.step, node, event, {"first_disks": disks})


@seeded(
    122,
    Tick,
    operator_runs.inventory_before_the_membership,
    costs.no_short_absence_moves_a_segment,
)
def move_goes_to_an_unknown_broker(node: Coordinator, event: Tick) -> Stepped | None:
    """[TGT-48] A coordinator moves a copy to a broker of which it knows only an inventory."""
    known = [disk.broker for disk in node.membership.first_disks(node.settings)]
    unknown = sorted(it.disk for broker, it in node.inventories.items() if broker not in known)
    if not unknown:
        return None
    # As one of the cluster's first disks, the stranger may get copies. It would also be asked for
    # its inventory, which is no part of this defect, so that `ListCopies` is dropped.
    disks = (*node.settings.first_disks, *unknown)
    after, sends = misconfigured(coordinator.step, node, event, {"first_disks": disks})
    return after, tuple(
        it for it in sends if it.to in known or not isinstance(it.message, m.ListCopies)
    )


# Retention and the sweep.


@seeded(67, Tick, runs.old_head, listings.no_record_expires_before_its_time)
def age_counts_from_the_opening(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-50] Retention measures the age of a segment from its opening, and not from its seal."""

    def older(segment: Segment) -> Segment:
        seal = segment.seal and replace(segment.seal, sealed_at=segment.opened_at)
        return replace(segment, seal=seal)

    # Take the correct tick, and add the expiries of a tick that sees backdated seals.
    views = Map((name, with_segments(topic, older)) for name, topic in node.views.items())
    hasty = coordinator.step(replace(node, views=views), event)[1]
    after, sends = coordinator.step(node, event)
    expiries = [it for it in hasty if isinstance(it.message, m.Expire) and it not in sends]
    return after, (*sends, *expiries)


@seeded(68, Tick, runs.use_after_expiry, liveness.no_record_outlives_its_retention)
def retention_is_left_out(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-50] A coordinator lets no segment expire."""
    return without(coordinator.step(node, event), lambda message: isinstance(message, m.Expire))


@seeded(69, Tick, runs.lost_view, copies.no_acknowledged_record_is_lost)
def sweep_deletes_without_a_view(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-51] The sweep takes a copy for an orphan if no view of its topic has arrived."""
    after, sends = coordinator.step(node, event)
    # `Remove(id, None)` says that the segment has expired, so the store deletes it unconditionally.
    removals = [
        m.Send(broker, m.Remove(segment_id, None))
        for broker in sorted(node.inventories)
        for segment_id in sorted(node.inventories[broker].copies)
        if segment_id.range_id.topic not in node.views
    ]
    return after, (*sends, *removals)


@seeded(70, Tick, runs.move_beside_a_short_copy, liveness.no_orphan_stays_on_a_disk)
def moved_copy_is_not_swept(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-51] The sweep deletes expired copies, but not those that have moved away."""

    def is_of_a_move(message: m.Message) -> bool:
        # The `Remove` of an expired copy has no count of moves.
        return isinstance(message, m.Remove) and message.moves is not None

    return without(coordinator.step(node, event), is_of_a_move)


def _sweeping(node: Coordinator, event: Tick, is_safe: Callable[[Segment], bool]) -> Stepped:
    """Take a tick that also removes the moved copies of each segment that seems safe."""
    after, sends = coordinator.step(node, event)
    removals = []
    for broker, inventory in sorted(node.inventories.items()):
        for segment_id in sorted(inventory.copies):
            topic = node.views.get(segment_id.range_id.topic)
            segment = None if topic is None else topic.segment(segment_id)
            if segment and coordinator.is_leftover(inventory, segment) and is_safe(segment):
                removals.append(m.Send(broker, m.Remove(segment_id, segment.moves)))
    return after, (*sends, *(each for each in removals if each not in sends))


@seeded(114, Tick, operator_runs.move_from_the_last_copy, operators.no_needed_copy_is_removed)
def sweep_removes_the_last_copy(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-51] The sweep deletes a moved copy without looking at the listed ones."""
    return _sweeping(node, event, lambda _segment: True)


@seeded(115, Tick, operator_runs.sweep_with_old_reports, operators.no_needed_copy_is_removed)
def sweep_trusts_old_reports(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-51] The sweep deletes a moved copy if the listed ones were complete before the move."""

    def was_whole(segment: Segment) -> bool:
        # Each report is newer than a move with this number.
        return coordinator.is_safe_without_leftovers(node, replace(segment, moves=-1))

    return _sweeping(node, event, was_whole)


@seeded(116, Tick, runs.move_beside_a_short_copy, liveness.no_orphan_stays_on_a_disk)
def reports_are_not_renewed(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-49] A coordinator has no listed copy confirmed after a move, so the sweep waits."""

    def is_a_confirmation(message: m.Message) -> bool:
        # To confirm a copy, healing sends it an empty tail: one that starts at or above the seal.
        if not isinstance(message, m.SendTail) or (seal := message.segment.seal) is None:
            return False
        is_empty = message.segment.start < seal.end <= message.start
        return is_empty and _lists(message.segment, message.to)

    return without(coordinator.step(node, event), is_a_confirmation)


@seeded(117, Tick, operator_runs.undefined_policy, listings.no_record_expires_before_its_time)
def undefined_policy_expires_records(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-50] A topic whose policy is not defined gets the retention of the default policy."""
    # The correct step keeps everything under an undefined policy. So define each policy name in
    # use: `policy_of` gives the default policy for an undefined one.
    policies = Map(
        (listed.policy, node.settings.policy_of(topic))
        for topic in node.views.values()
        for listed in topic.metadata.topics.values()
        if listed.policy is not None
    )

    def with_true_limits(expiry: m.Expire) -> m.Expire:
        # The vnode would refuse an `Expire` that named the default limits.
        topic = node.views[expiry.segment_id.range_id.topic]
        return replace(expiry, limits=expiry.limits and node.settings.retention_of(topic))

    stepped = misconfigured(coordinator.step, node, event, {"policies": policies})
    return with_messages(stepped, m.Expire, with_true_limits)


@seeded(124, Tick, load_runs.paused_coordinator, listings.no_record_expires_before_its_time)
def expiry_names_no_limits(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-50] A coordinator does not say by which limits it lets segments expire."""
    # Without the limits, the vnode cannot see that the topic's policy has changed meanwhile.
    stepped = coordinator.step(node, event)
    return with_messages(stepped, m.Expire, lambda expiry: m.Expire(expiry.segment_id))


# Healing under load.


@seeded(125, Tick, load_runs.busy_healing, liveness.healing_finishes)
def any_arrival_renews_a_transfer(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-65] A lost transfer counts as under way for as long as later ones keep arriving."""
    # The correct step restarts a transfer's timeout only if a transfer at least as old has arrived,
    # behind which it may be queued. With all ages set to 0, every arrival passes that test.
    ageless = Map(
        (broker, Map((segment_id, replace(it, age=0)) for segment_id, it in transfers.items()))
        for broker, transfers in node.transfers.items()
    )
    return coordinator.step(replace(node, transfers=ageless), event)


@seeded(133, Tick, load_runs.healing_through_a_small_window, liveness.healing_finishes)
def retry_stays_behind_new_transfers(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-65] A lost transfer is tried again only when no new segment waits for the window."""

    # After a timeout, `ticks_left` keeps falling below 0, and the correct step prefers the
    # transfers that have waited longest. Here it never gets below 0.
    def without_waiting(transfer: Transfer) -> Transfer:
        # As the oldest transfer with one tick left, it runs out anew at each tick.
        return transfer if transfer.ticks_left > 0 else replace(transfer, ticks_left=1, age=1 << 30)

    forgetful = Map(
        (broker, Map((segment_id, without_waiting(it)) for segment_id, it in transfers.items()))
        for broker, transfers in node.transfers.items()
    )
    return coordinator.step(replace(node, transfers=forgetful), event)


@seeded(140, Tick, load_runs.healing_beside_a_busy_topic, liveness.healing_finishes)
def untried_copy_stays_behind(node: Coordinator, event: Tick) -> Stepped:
    """[TGT-65] The ticks for which a copy has waited count only after its first try."""
    # A copy that waits for its first try is a transfer with 0 tries, which counts the ticks of
    # waiting. Dropping those before each tick resets the count.
    tried = Map(
        (broker, Map((segment_id, it) for segment_id, it in transfers.items() if it.tries > 0))
        for broker, transfers in node.transfers.items()
    )
    return coordinator.step(replace(node, transfers=tried), event)


@seeded(143, m.Moved, load_runs.vnode_joins_during_a_grace_period, liveness.healing_finishes)
def new_vnode_hears_of_no_suspects(node: Coordinator, event: Delivery[m.Moved]) -> Stepped:
    """[TGT-46] A coordinator's first question to a new vnode passes for a tick without suspects."""
    # The rebuilt question lacks the flag `is_between_ticks`, so the vnode restarts all grace
    # periods.
    stepped = coordinator.step(node, event)
    return with_messages(stepped, m.ListTopics, lambda question: m.ListTopics(question.ring))
