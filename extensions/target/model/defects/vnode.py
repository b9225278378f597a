"""Defects of the vnode.

Each is registered by `@seeded(number, kind of event, run that shows it, invariant that breaks)`. At
such an event it returns the vnode's new state and its messages, or None for the correct behaviour.
Most disable a guard by calling the correct `vnode.step` with a falsified state or message, or with
other settings (`misconfigured`).

A vnode opens an active segment, or *head*, in two steps. At `OpenSegment` it makes a *proposal* and
probes the chosen disks. Once a majority has replied `Present`, it repeats the choice, and opens the
segment if the result is the same. `absences` counts the ticks for which the coordinators have
suspected each broker.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace

from malachi_model.extensions.target.model.defects import arrangements as runs
from malachi_model.extensions.target.model.defects import client_arrangements as client_runs
from malachi_model.extensions.target.model.defects import load_arrangements as load_runs
from malachi_model.extensions.target.model.defects import operator_arrangements as operator_runs
from malachi_model.extensions.target.model.defects.seeding import (
    misconfigured,
    seeder,
    with_logs,
    with_messages,
    with_segments,
    without,
)
from malachi_model.extensions.target.model.invariants import answer_invariants as answers
from malachi_model.extensions.target.model.invariants import cost_invariants as costs
from malachi_model.extensions.target.model.invariants import listing_invariants as listings
from malachi_model.extensions.target.model.invariants import liveness_invariants as liveness
from malachi_model.extensions.target.model.invariants import operator_invariants as operators
from malachi_model.reference.target import messages as m
from malachi_model.reference.target import placement, vnode
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.ring import name_in
from malachi_model.reference.target.values import Log, Membership, Policy, Segment, Topic
from malachi_model.reference.target.vnode import Proposal, Stepped, Vnode
from malachi_model.spec.commands import CreateTopic, SplitRange
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import InsufficientDomains, Refusal
from malachi_model.spec.vocabulary import Broker, RangeId, TopicName

seeded = seeder("vnode")
Opening = m.OpenSegment | m.Present


def _with_topic(node: Vnode, name: TopicName, change: Callable[[Topic], Topic]) -> Vnode:
    """Return a vnode in which a topic is changed, if it has that topic."""
    entry = node.entries.get(name)
    if entry is None:
        return node
    return replace(node, entries=node.entries.set(name, replace(entry, topic=change(entry.topic))))


def _with_views(stepped: Stepped, change: Callable[[Topic], Topic]) -> Stepped:
    """Return a step in whose views the topic is changed."""
    return with_messages(stepped, m.View, lambda view: replace(view, topic=change(view.topic)))


def _answer_alone(node: Vnode, event: Delivery[m.Fetch]) -> Stepped:
    """Answer as if this vnode owned every name."""
    # On a ring of one vnode, nothing is redirected. Keep only the messages of that step.
    return node, vnode.step(replace(node, ring=frozenset({node.name})), event)[1]


def _has_applied(before: Vnode, after: Vnode, name: TopicName) -> bool:
    """Whether a step has applied an operator's command to a topic that the vnode had."""
    had = before.entries.get(name)
    return had is not None and after.entries[name].topic.version > had.topic.version


def _proposal_for(node: Vnode, present: m.Present) -> Proposal | None:
    """Return the proposal that a store answers, if the vnode still has it."""
    return next((it for it in node.proposals.values() if it.number == present.proposal), None)


def _wish_behind(node: Vnode, message: Opening) -> tuple[TopicName, frozenset[Broker]] | None:
    """Return the topic and the suspects for which a step chooses a head, or chooses it again."""
    if isinstance(message, m.OpenSegment):
        return message.topic, message.suspects | node.avoided
    proposal = _proposal_for(node, message)
    return None if proposal is None else (proposal.head.id.range_id.topic, proposal.suspects)


# Segments.


@seeded(41, Opening, runs.suspected_broker, listings.records_are_kept_where_the_operator_asked)
def replica_set_shrinks(node: Vnode, event: Delivery[Opening]) -> Stepped | None:
    """[TGT-23] A new segment lists only the brokers that are not suspected."""
    if (wish := _wish_behind(node, event.message)) is None:
        return None
    _, suspects = wish
    live = len(set(node.membership.in_service(node.settings)) - suspects)
    replicas = max(1, min(node.settings.replicas, live))
    return misconfigured(vnode.step, node, event, {"replicas": replicas})


@seeded(42, Opening, runs.unfinished_split, listings.a_range_opens_after_its_ancestors_have_closed)
def head_opens_beside_its_ancestor(node: Vnode, event: Delivery[Opening]) -> Stepped | None:
    """[TGT-22] A range gets an active segment while one of its ancestors still has one."""
    if (wish := _wish_behind(node, event.message)) is None:
        return None
    name, _ = wish
    if name not in node.entries:
        return None
    # Hide all ancestry for this step, and then put it back into the state and the sent views.
    true = node.entries[name].topic.metadata
    orphans = Map((key, replace(block, parents=())) for key, block in true.ranges.items())
    blind = _with_topic(node, name, lambda it: replace(it, metadata=replace(true, ranges=orphans)))

    def restored(topic: Topic) -> Topic:
        return replace(topic, metadata=true)

    after, sends = _with_views(vnode.step(blind, event), restored)
    return _with_topic(after, name, restored), sends


@seeded(43, m.RecordSeal, runs.two_seals, listings.a_seal_is_final_and_true)
def second_seal_counts(node: Vnode, event: Delivery[m.RecordSeal]) -> Stepped:
    """[TGT-25] A seal at another end replaces the first one."""
    # The correct step ignores a seal of a sealed segment, so remove the first seal beforehand.
    sealed, end = event.message.segment_id, event.message.end

    def unsealed(segment: Segment) -> Segment:
        differs = segment.id == sealed and segment.seal is not None and segment.seal.end != end
        return replace(segment, seal=None) if differs else segment

    reopened = _with_topic(node, sealed.range_id.topic, lambda it: with_segments(it, unsealed))
    return vnode.step(reopened, event)


@seeded(44, m.MoveReplica, runs.late_move, listings.records_are_kept_where_the_operator_asked)
def late_move_is_applied(node: Vnode, event: Delivery[m.MoveReplica]) -> Stepped | None:
    """[TGT-26] A move is applied although another one came first."""
    move = event.message
    entry = node.entries.get(move.segment_id.range_id.topic)
    segment = None if entry is None else entry.topic.segment(move.segment_id)
    if segment is None or move.old not in segment.replicas:
        return None
    # A move is a compare-and-set on the segment's count of moves. Give it the current count.
    return vnode.step(node, replace(event, message=replace(move, moves=segment.moves)))


@seeded(45, m.Expire, runs.use_after_expiry, listings.no_offset_or_id_is_used_twice)
def empty_range_begins_again(node: Vnode, event: Delivery[m.Expire]) -> Stepped:
    """[TGT-27] A range whose last segment has expired begins again at offset 0."""

    def rewound(_range_id: RangeId, log: Log) -> Log:
        return log if log.segments else replace(log, start=0)

    after, sends = vnode.step(node, event)
    name = event.message.segment_id.range_id.topic
    return _with_topic(after, name, lambda it: with_logs(it, rewound)), sends


# Commands and commits.


@seeded(46, m.Operate, runs.plain_commands, listings.no_offset_or_id_is_used_twice)
def ids_of_a_deleted_topic_return(node: Vnode, event: Delivery[m.Operate]) -> Stepped | None:
    """[TGT-29] A topic that is created again gets the ids of the deleted one."""
    command = event.message.command
    if not isinstance(command, CreateTopic):
        return None
    if not _has_applied(node, vnode.step(node, event)[0], command.topic):
        return None
    # The new root range is numbered after the logs that the deleted topic has left, so drop those.
    return vnode.step(_with_topic(node, command.topic, lambda it: replace(it, logs=Map())), event)


@seeded(47, m.Operate, runs.plain_commands, listings.a_topic_changes_only_as_an_operator_asked)
def split_drops_the_policy(node: Vnode, event: Delivery[m.Operate]) -> Stepped | None:
    """[TGT-28] A split of a range unbinds the topic's policy."""
    command = event.message.command
    after, sends = vnode.step(node, event)
    if not isinstance(command, SplitRange) or not _has_applied(node, after, command.range_id.topic):
        return None

    def unbound(topic: Topic) -> Topic:
        listed = replace(topic.metadata.topics[topic.name], policy=None)
        return replace(topic, metadata=replace(topic.metadata, topics=Map({topic.name: listed})))

    return _with_topic(after, command.range_id.topic, unbound), sends


@seeded(48, m.Operate, runs.late_command, listings.no_command_takes_effect_twice_or_too_late)
def late_command_is_applied(node: Vnode, event: Delivery[m.Operate]) -> Stepped | None:
    """[TGT-30] A command is applied whatever version of the topic it was sent for."""
    entry = node.entries.get(name_in(event.message.command))
    if entry is None:
        return None
    current = replace(event.message, version=entry.topic.version)
    return vnode.step(node, replace(event, message=current))


@seeded(49, m.Operate, runs.plain_requests, answers.what_is_confirmed_as_closed_takes_no_records)
def command_is_confirmed_before_the_seal(node: Vnode, event: Delivery[m.Operate]) -> Stepped | None:
    """[TGT-31] A command is confirmed while a range that it has retired still has an active
    segment.
    """
    request, name = event.message.request, name_in(event.message.command)
    after, _ = vnode.step(node, event)
    if not _has_applied(node, after, name):
        return None
    # The correct step has stored (request number, result), but holds the reply back until the seal.
    _, result = after.entries[name].decided[request.client]
    return after, (m.Send(event.sender, m.Decided(request, result)),)


@seeded(50, m.Forward, runs.late_commit, listings.no_committed_position_is_forgotten)
def late_commit_lowers_a_position(node: Vnode, event: Delivery[m.Forward]) -> Stepped | None:
    """[TGT-32] The commit that arrives last counts, and not the highest."""
    commit = event.message.operation
    if not isinstance(commit, m.Commit):
        return None
    after, sends = vnode.step(node, event)
    name, key = commit.range_id.topic, (commit.group, commit.range_id)
    entry = after.entries.get(name)
    if entry is None or entry == node.entries.get(name) or key not in entry.positions:
        return None
    # The correct step has accepted the commit, and kept the higher cursor. Overwrite that.
    lowered = replace(entry, positions=entry.positions.set(key, commit.cursor))
    return replace(after, entries=after.entries.set(name, lowered)), sends


# A split of a vnode.


@seeded(51, m.Fetch, runs.stale_ring, answers.an_answer_was_true_during_its_request)
def stale_ring_is_answered(node: Vnode, event: Delivery[m.Fetch]) -> Stepped | None:
    """[TGT-20] A vnode answers for a topic that it has given to another."""
    # A vnode with an empty ring has not joined yet, and so has given nothing away.
    return _answer_alone(node, event) if node.ring else None


@seeded(52, m.Fetch, runs.lost_handover, answers.an_answer_was_true_during_its_request)
def new_vnode_answers_early(node: Vnode, event: Delivery[m.Fetch]) -> Stepped | None:
    """[TGT-34] A new vnode answers before its handover has arrived."""
    # The ring is empty until the handover arrives.
    return None if node.ring else _answer_alone(node, event)


@seeded(53, m.Handover, runs.repeated_handover, listings.no_offset_or_id_is_used_twice)
def repeated_handover_is_applied(node: Vnode, event: Delivery[m.Handover]) -> Stepped:
    """[TGT-34] A vnode takes over its topics again when the handover arrives again."""
    # An empty ring marks a vnode that still waits for its handover.
    return vnode.step(replace(node, ring=frozenset()), event)


@seeded(54, m.Handover, runs.stale_ring, listings.no_committed_position_is_forgotten)
def handover_drops_positions(node: Vnode, event: Delivery[m.Handover]) -> Stepped:
    """[TGT-33] A topic moves to a new vnode without its committed positions."""
    entries = event.message.entries
    bare = Map((name, replace(entry, positions=Map())) for name, entry in entries.items())
    return vnode.step(node, replace(event, message=replace(event.message, entries=bare)))


@seeded(55, Tick, runs.lost_handover, liveness.every_valid_request_succeeds)
def handover_is_sent_once(node: Vnode, event: Tick) -> Stepped:
    """[TGT-33] A vnode does not repeat a handover that is not confirmed."""
    return without(vnode.step(node, event), lambda message: isinstance(message, m.Handover))


# Proposed heads.


def _as_if_answered(node: Vnode, presents: Iterable[m.Present], now: int) -> Stepped:
    """Take the steps for answers that no store has given."""
    sends: m.Sends = ()
    for present in presents:
        node, sent = vnode.step(node, Delivery(present.disk.broker, present, now))
        sends += sent
    return node, sends


@seeded(
    78, m.OpenSegment, operator_runs.opening_on_dead_brokers, liveness.every_valid_request_succeeds
)
def head_opens_without_a_probe(node: Vnode, event: Delivery[m.OpenSegment]) -> Stepped | None:
    """[TGT-54] A vnode opens an active segment without asking whether its disks are there."""
    after, sends = vnode.step(node, event)
    hoped = [m.Present(it.disk, it.proposal) for _, it in sends if isinstance(it, m.Probe)]
    return _as_if_answered(after, hoped, event.now) if hoped else None


@seeded(79, m.Present, operator_runs.opening_on_dead_brokers, liveness.every_valid_request_succeeds)
def one_answer_opens_a_head(node: Vnode, event: Delivery[m.Present]) -> Stepped | None:
    """[TGT-55] A vnode opens an active segment as soon as one of its disks has replied."""
    proposal = _proposal_for(node, event.message)
    return None if proposal is None else vnode.open_head(node, proposal, event.now)


@seeded(80, m.Present, operator_runs.late_answers_to_a_probe, liveness.every_valid_request_succeeds)
def answer_to_an_old_probe_counts(node: Vnode, event: Delivery[m.Present]) -> Stepped:
    """[TGT-55] A disk's answer counts for each proposal that has the disk, also for a later one."""
    disk = event.message.disk
    numbers = sorted(it.number for it in node.proposals.values() if disk in it.head.replicas)
    return _as_if_answered(node, [m.Present(disk, number) for number in numbers], event.now)


@seeded(81, Start, operator_runs.late_answers_to_a_probe, liveness.every_valid_request_succeeds)
def restart_reuses_proposal_numbers(node: Vnode, _event: Start) -> Stepped:
    """[TGT-54] A vnode that restarts numbers its proposals from 0 again."""
    return replace(node, next_proposal=0), ()


@seeded(
    82,
    m.Present,
    operator_runs.seal_during_a_proposal,
    listings.a_range_opens_after_its_ancestors_have_closed,
)
def outdated_proposal_opens(node: Vnode, event: Delivery[m.Present]) -> Stepped | None:
    """[TGT-55] A proposed segment opens although a command has since changed its topic."""
    proposal = _proposal_for(node, event.message)
    after, sends = vnode.step(node, event)
    if proposal is None or _proposal_for(after, event.message) is not None:
        return None
    # The correct step has either opened the proposal or dropped it. Open it in the latter case too.
    head = replace(proposal.head, opened_at=event.now)

    def opened(range_id: RangeId, log: Log) -> Log:
        if range_id != head.id.range_id or log.head is not None:
            return log
        return Log(log.start, (*log.segments, head), log.next_seq + 1)

    return _with_topic(after, head.id.range_id.topic, lambda it: with_logs(it, opened)), sends


@seeded(83, Tick, operator_runs.opening_on_dead_brokers, liveness.every_valid_request_succeeds)
def proposal_is_never_dropped(node: Vnode, event: Tick) -> Stepped:
    """[TGT-56] A vnode waits for ever for the disks of a proposed active segment."""
    # Hide the proposals from the tick, which would age them and drop the overdue ones.
    after, sends = vnode.step(replace(node, proposals=Map()), event)
    return replace(after, proposals=node.proposals), sends


@seeded(121, Tick, operator_runs.racks_miss_their_probes, liveness.every_valid_request_succeeds)
def silent_broker_stays_avoided(node: Vnode, event: Tick) -> Stepped:
    """[TGT-56] A vnode avoids a broker for ever, once it has not replied a proposal."""
    # The correct tick replaces the set `avoided`. This one only adds to it.
    after, sends = vnode.step(node, event)
    return replace(after, avoided=node.avoided | after.avoided), sends


# Brief views.


@seeded(
    84,
    m.Fetch,
    client_runs.search_among_many_segments,
    answers.a_producer_is_told_where_its_records_are,
)
def brief_view_hides_its_gaps(node: Vnode, event: Delivery[m.Fetch]) -> Stepped:
    """[TGT-57] A partial view does not say how many segments it leaves out."""

    def uncounted(topic: Topic) -> Topic:
        return with_logs(topic, lambda _, log: replace(log, omitted=0))

    return _with_views(vnode.step(node, event), uncounted)


# Brokers and their disks.


@seeded(
    85,
    m.Forward,
    operator_runs.refused_retirement,
    operators.the_brokers_change_only_as_an_operator_asked,
)
def needed_broker_retires(node: Vnode, event: Delivery[m.Forward]) -> Stepped:
    """[TGT-58] A broker retires although fewer are left than a segment has replicas."""
    return misconfigured(vnode.step, node, event, {"replicas": 1})


@seeded(
    86,
    m.Forward,
    operator_runs.refused_retirement,
    operators.the_brokers_change_only_as_an_operator_asked,
)
def refused_change_is_decided_again(node: Vnode, event: Delivery[m.Forward]) -> Stepped:
    """[TGT-58] A vnode does not remember that it has refused a change of the brokers."""
    # Each pair is (client, (request number, result)).
    granted = Map(pair for pair in node.decided.items() if not isinstance(pair[1][1], Refusal))
    return vnode.step(replace(node, decided=granted), event)


@seeded(87, m.Members, operator_runs.late_membership, operators.no_lost_disk_is_listed_after_a_yes)
def late_membership_counts(node: Vnode, event: Delivery[m.Members]) -> Stepped | None:
    """[TGT-59] A vnode takes the membership that arrives last, and not the newest."""
    membership = event.message.membership
    if membership.version >= node.membership.version:
        return None
    return replace(node, membership=membership), ()


@seeded(
    88,
    m.Handover,
    operator_runs.handover_after_a_retirement,
    operators.no_lost_disk_is_listed_after_a_yes,
)
def handover_drops_the_membership(node: Vnode, event: Delivery[m.Handover]) -> Stepped:
    """[TGT-34] A new vnode begins with the brokers of which the cluster was formed."""
    return vnode.step(node, replace(event, message=replace(event.message, membership=Membership())))


@seeded(
    89,
    m.MoveReplica,
    operator_runs.late_move_after_a_yes,
    operators.no_lost_disk_is_listed_after_a_yes,
)
def move_lists_a_lost_disk(node: Vnode, event: Delivery[m.MoveReplica]) -> Stepped:
    """[TGT-26] A move lists a disk although the vnode knows another one for its broker."""
    new = event.message.new
    after, sends = vnode.step(replace(node, disks=node.disks.set(new.broker, new)), event)
    return replace(after, disks=node.disks), sends


@seeded(90, m.ListTopics, operator_runs.short_absence, costs.no_short_absence_moves_a_segment)
def grace_period_is_left_out(node: Vnode, event: Delivery[m.ListTopics]) -> Stepped:
    """[TGT-60] A vnode lets the copies of a broker move as soon as it is suspected."""
    return misconfigured(vnode.step, node, event, {"grace": 0})


@seeded(91, m.ListTopics, operator_runs.long_absence, liveness.healing_finishes)
def grace_period_never_ends(node: Vnode, event: Delivery[m.ListTopics]) -> Stepped:
    """[TGT-60] A vnode counts each suspicion of a broker as the first."""
    return vnode.step(replace(node, absences=Map()), event)


@seeded(119, Tick, operator_runs.lost_membership, liveness.health_says_yes_once_all_is_healed)
def membership_is_sent_once(node: Vnode, event: Tick) -> Stepped:
    """[TGT-59] A vnode does not repeat the membership to the other vnodes."""
    return without(vnode.step(node, event), lambda message: isinstance(message, m.Members))


# Policies, racks and load.


@seeded(123, m.Expire, load_runs.paused_coordinator, listings.no_record_expires_before_its_time)
def outdated_expiry_counts(node: Vnode, event: Delivery[m.Expire]) -> Stepped:
    """[TGT-27] A vnode applies an `Expire` although the topic has got other limits meanwhile."""
    # Strip the message of its retention limits, which the correct step compares with the topic's.
    return vnode.step(node, replace(event, message=m.Expire(event.message.segment_id)))


@seeded(126, m.OpenSegment, load_runs.crowd, liveness.every_valid_request_succeeds)
def producers_are_served_by_name(node: Vnode, event: Delivery[m.OpenSegment]) -> Stepped:
    """[TGT-55] The producers that wait for a segment are answered in the order of their names."""
    # The correct order is by the ticks waited, and then by name. With 0 ticks for all, names
    # decide.
    return vnode.step(node, replace(event, message=replace(event.message, ticks=0)))


@seeded(128, m.Forward, load_runs.retirement_beside_the_dead, liveness.every_valid_request_succeeds)
def dead_brokers_count_as_left(node: Vnode, event: Delivery[m.Forward]) -> Stepped:
    """[TGT-58] A vnode counts on suspected brokers when it lets another one retire."""
    trusting = replace(event, message=replace(event.message, suspects=frozenset()))
    after, sends = vnode.step(replace(node, absences=Map()), trusting)
    return replace(after, absences=node.absences), sends


@seeded(129, m.Forward, load_runs.retirement_of_a_rack, liveness.every_valid_request_succeeds)
def needed_rack_retires(node: Vnode, event: Delivery[m.Forward]) -> Stepped:
    """[TGT-58] A vnode lets the last broker of a rack retire, although a policy needs the rack."""
    return misconfigured(vnode.step, node, event, {"default_policy": Policy(), "policies": Map()})


@seeded(
    130, m.OpenSegment, load_runs.spare_beside_a_dead_rack, liveness.every_valid_request_succeeds
)
def spare_broker_beats_a_hard_policy(node: Vnode, event: Delivery[m.OpenSegment]) -> Stepped | None:
    """[TGT-23] A vnode refuses a segment, rather than take a suspected broker beside a spare."""
    asked, settings = event.message, node.membership.applied_to(node.settings)
    trusted = set(node.membership.in_service(node.settings)) - asked.suspects
    if asked.topic not in node.entries or len(trusted) < settings.replicas:
        return None
    policy = settings.policy_of(node.entries[asked.topic].topic)
    covered = placement.most_domains(settings, policy, trusted)
    if policy.min_domains is None or covered >= policy.min_domains:
        return None
    refusal = m.Decided(asked.request, InsufficientDomains(covered, policy.min_domains))
    return node, (m.Send(event.sender, refusal),)


@seeded(131, m.OpenSegment, load_runs.frontend_suspects_a_rack, liveness.the_cluster_comes_to_rest)
def frontend_keeps_a_follower_away(node: Vnode, event: Delivery[m.OpenSegment]) -> Stepped:
    """[TGT-23] A vnode leaves a rack out of a segment because only the frontend suspects it."""
    # A broker that only a frontend suspects may still be a follower. One in `avoided` is a last
    # resort.
    after, sends = vnode.step(replace(node, avoided=node.avoided | event.message.suspects), event)
    return replace(after, avoided=node.avoided), sends


@seeded(
    132, m.OpenSegment, load_runs.coordinators_suspect_a_rack, liveness.the_cluster_comes_to_rest
)
def placement_ignores_absences(node: Vnode, event: Delivery[m.OpenSegment]) -> Stepped:
    """[TGT-23] A vnode puts each new segment on a broker that the coordinators cannot reach."""
    after, sends = vnode.step(replace(node, absences=Map()), event)
    return replace(after, absences=node.absences), sends


@seeded(
    134,
    m.MoveReplica,
    load_runs.move_under_an_old_policy,
    listings.records_are_kept_where_the_operator_asked,
)
def move_ignores_a_new_policy(node: Vnode, event: Delivery[m.MoveReplica]) -> Stepped:
    """[TGT-26] A vnode applies a move that takes away a rack which the topic now demands."""
    # Without named policies, the move is checked against the default policy.
    return misconfigured(vnode.step, node, event, {"policies": Map()})


def _without_yielding(stepped: Stepped) -> Stepped:
    # `must_yield` tells a produce to wait a round trip, so that an older one gets there first.
    return with_messages(stepped, m.View, lambda view: replace(view, must_yield=False))


@seeded(136, m.Present, load_runs.crowd_on_unequal_links, liveness.every_valid_request_succeeds)
def waiting_producers_race(node: Vnode, event: Delivery[m.Present]) -> Stepped:
    """[TGT-67] A vnode lets all waiting producers use a new segment at once, old or young."""
    return _without_yielding(vnode.step(node, event))


@seeded(137, m.OpenSegment, load_runs.crowd_with_a_latecomer, liveness.every_valid_request_succeeds)
def latecomer_overtakes(node: Vnode, event: Delivery[m.OpenSegment]) -> Stepped:
    """[TGT-67] A producer that asks just after a segment has opened need not yield."""
    return _without_yielding(vnode.step(node, event))


@seeded(
    139, m.Forward, load_runs.retirement_under_an_unmet_policy, liveness.a_retired_broker_is_drained
)
def retirement_skips_an_unmet_policy(node: Vnode, event: Delivery[m.Forward]) -> Stepped:
    """[TGT-58] A vnode lets a whole rack retire, because a policy lacks racks anyway."""
    settings = node.membership.applied_to(node.settings)
    in_service = node.membership.in_service(node.settings)
    # Let the step see only the policies for which the brokers in service span enough racks.
    met = Map(
        (name, policy)
        for name, policy in settings.policies.items()
        if placement.most_domains(settings, policy, in_service) >= (policy.min_domains or 0)
    )
    return misconfigured(vnode.step, node, event, {"policies": met})


@seeded(141, m.Handover, load_runs.vnode_joins_during_a_grace_period, liveness.healing_finishes)
def handover_restarts_the_grace_period(node: Vnode, event: Delivery[m.Handover]) -> Stepped:
    """[TGT-34] A new vnode does not take over for how long each broker has been suspected."""
    return vnode.step(node, replace(event, message=replace(event.message, absences=Map())))


@seeded(142, m.ListTopics, load_runs.vnode_joins_during_a_grace_period, liveness.healing_finishes)
def any_question_ends_an_absence(node: Vnode, event: Delivery[m.ListTopics]) -> Stepped:
    """[TGT-60] A vnode takes a `ListTopics` between two ticks as news that all brokers are back."""
    # Such a message names no suspects. Without the flag, it counts as a tick that suspects nobody.
    return vnode.step(node, replace(event, message=replace(event.message, is_between_ticks=False)))


@seeded(145, m.Present, load_runs.crowd_with_a_late_seal, liveness.every_valid_request_succeeds)
def lead_waits_for_patience(node: Vnode, event: Delivery[m.Present]) -> Stepped | None:
    """[TGT-67] A vnode gives the oldest producer a lead only after `patience` ticks."""
    for proposal in node.proposals.values():
        longest = max(proposal.waited.values(), default=0)
        if proposal.number == event.message.proposal and longest < node.settings.patience:
            after, sends = _without_yielding(vnode.step(node, event))
            return replace(after, crowded=node.crowded), sends
    return None


@seeded(146, m.RecordSeal, load_runs.crowd_with_a_late_seal, liveness.every_valid_request_succeeds)
def late_sealer_overtakes(node: Vnode, event: Delivery[m.RecordSeal]) -> Stepped:
    """[TGT-67] A producer that sees a new segment in the reply to its seal need not yield."""
    return _without_yielding(vnode.step(node, event))


@seeded(
    147, m.Present, load_runs.crowd_with_an_overdue_producer, liveness.every_valid_request_succeeds
)
def oldest_producer_yields_too(node: Vnode, event: Delivery[m.Present]) -> Stepped:
    """[TGT-67] In a crowded topic, all waiting producers yield, so the oldest gets no lead."""
    after, sends = vnode.step(node, event)
    return with_messages(
        (after, sends), m.View, lambda it: replace(it, must_yield=it.topic.name in after.crowded)
    )
