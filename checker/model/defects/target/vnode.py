"""Defects of the vnode."""

from collections.abc import Callable
from dataclasses import replace

from malachi_model.checker.model.defects.target import arrangements as runs
from malachi_model.checker.model.defects.target.seeding import (
    misconfigured,
    seeder,
    with_logs,
    with_messages,
    with_segments,
    without,
)
from malachi_model.checker.model.network import answer_invariants as answers
from malachi_model.checker.model.network import listing_invariants as listings
from malachi_model.checker.model.network import service_invariants as service
from malachi_model.reference.target import messages as m
from malachi_model.reference.target import vnode
from malachi_model.reference.target.events import Delivery, Tick
from malachi_model.reference.target.ring import name_in
from malachi_model.reference.target.values import Log, Segment, Topic
from malachi_model.reference.target.vnode import Proposal, Stepped, Vnode
from malachi_model.spec.commands import CreateTopic, SplitRange
from malachi_model.spec.maps import Map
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
    """[TGT-22] A range gets a head while one of its ancestors still has one."""
    if (wish := _wish_behind(node, event.message)) is None:
        return None
    name, _ = wish
    if name not in node.entries:
        return None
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
    """[TGT-31] A command is confirmed while a range that it has retired still has a head."""
    request, name = event.message.request, name_in(event.message.command)
    after, _ = vnode.step(node, event)
    if not _has_applied(node, after, name):
        return None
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
    lowered = replace(entry, positions=entry.positions.set(key, commit.cursor))
    return replace(after, entries=after.entries.set(name, lowered)), sends


# A split of a vnode.


@seeded(51, m.Fetch, runs.stale_ring, answers.an_answer_was_true_during_its_request)
def stale_ring_is_answered(node: Vnode, event: Delivery[m.Fetch]) -> Stepped | None:
    """[TGT-20] A vnode answers for a topic that it has given to another."""
    return _answer_alone(node, event) if node.ring else None


@seeded(52, m.Fetch, runs.lost_handover, answers.an_answer_was_true_during_its_request)
def new_vnode_answers_early(node: Vnode, event: Delivery[m.Fetch]) -> Stepped | None:
    """[TGT-34] A new vnode answers before its handover has arrived."""
    return None if node.ring else _answer_alone(node, event)


@seeded(53, m.Handover, runs.repeated_handover, listings.no_offset_or_id_is_used_twice)
def repeated_handover_is_applied(node: Vnode, event: Delivery[m.Handover]) -> Stepped:
    """[TGT-34] A vnode takes over its topics again when the handover arrives again."""
    return vnode.step(replace(node, ring=frozenset()), event)


@seeded(54, m.Handover, runs.stale_ring, listings.no_committed_position_is_forgotten)
def handover_drops_positions(node: Vnode, event: Delivery[m.Handover]) -> Stepped:
    """[TGT-33] A topic moves to a new vnode without its committed positions."""
    entries = event.message.entries
    bare = Map((name, replace(entry, positions=Map())) for name, entry in entries.items())
    return vnode.step(node, replace(event, message=replace(event.message, entries=bare)))


@seeded(55, Tick, runs.lost_handover, service.every_valid_request_succeeds)
def handover_is_sent_once(node: Vnode, event: Tick) -> Stepped:
    """[TGT-33] A vnode does not repeat a handover that is not confirmed."""
    return without(vnode.step(node, event), lambda message: isinstance(message, m.Handover))
