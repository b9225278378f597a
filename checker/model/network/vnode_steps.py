"""The invariants of one step of a vnode. `step_judge` says what they are for."""

from collections.abc import Callable, Sequence
from functools import wraps
from typing import Any

from malachi_model.checker.model.network.definitions import (
    domains_of,
    head_of,
    heads_in_line,
    listed_in,
    owner_in,
    policy_of,
    range_of,
    retired_heads,
    subject_of,
)
from malachi_model.checker.model.network.steps import (
    Due,
    Step,
    StepInvariant,
    StepInvariants,
    expect,
)
from malachi_model.reference import controlplane
from malachi_model.reference.placing import ranking
from malachi_model.reference.target import messages as m
from malachi_model.reference.target.events import Delivery, Tick
from malachi_model.reference.target.messages import Entry
from malachi_model.reference.target.values import Log, RequestId, Seal, Segment, Topic
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec import replies
from malachi_model.spec.commands import CreateTopic, DeleteTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, RangeId, SegmentId, VnodeId
from malachi_model.spec.vocabulary import Sequence as Seq

# Who may answer.


def only_the_owner_answers(step: Step[Vnode, Delivery[m.Routed]]) -> str | None:
    """[TGT-20, TGT-34] A vnode that has not joined is silent, and another owner's is redirected."""
    vnode, sender, message = step.before, step.event.sender, step.event.message
    if _is_owner(vnode, message):
        return None
    request = getattr(message, "request", None)
    if vnode.ring:
        return expect(step, [(sender, m.Moved(request, vnode.ring))])
    return expect(step, early=vnode.early | ({(sender, request)} if request else set()))


def _is_owner(vnode: Vnode, message: m.Routed) -> bool:
    if len(vnode.ring) < 2:  # noqa: PLR2004 - it has not joined, or is alone
        return bool(vnode.ring)
    return owner_in(vnode.settings, vnode.ring, subject_of(message)) == vnode.name


def at_the_owner(invariant: Callable[[Step[Vnode, Any], Entry], str | None]) -> StepInvariant:
    """Judge only the steps of the vnode that owns the message's name, and pass on its entry."""

    @wraps(invariant)
    def judge(step: Step[Vnode, Delivery[m.Routed]]) -> str | None:
        vnode, name = step.before, subject_of(step.event.message)
        if isinstance(name, m.AddVnode) or not _is_owner(vnode, step.event.message):
            return None
        return invariant(step, vnode.entries.get(name) or Entry(Topic(name)))

    return judge


def _keeps(
    step: Step[Vnode, Delivery[object]], entry: Entry, answer: m.Message | None = None
) -> str | None:
    """Expect a step that writes one entry, and gives the sender this answer."""
    entries = step.before.entries.set(entry.topic.name, entry)
    return expect(step, () if answer is None else [(step.event.sender, answer)], entries=entries)


def _answers(step: Step[Vnode, Delivery[object]], answer: m.Message | None) -> str | None:
    """Expect a step that changes nothing, and gives the sender this answer."""
    return expect(step, () if answer is None else [(step.event.sender, answer)])


# Views and segments.


@at_the_owner
def a_view_shows_the_topic_as_it_is(
    step: Step[Vnode, Delivery[m.Fetch]], entry: Entry
) -> str | None:
    """[TGT-21] A vnode answers `Fetch` with the topic that it has now."""
    return _answers(step, m.View(step.event.message.request, entry.topic))


def a_coordinator_is_shown_every_name(step: Step[Vnode, Delivery[m.ListTopics]]) -> str | None:
    """[TGT-21] A coordinator gets a view of each entry, and the ring if it lacks a vnode of it."""
    vnode, sender = step.before, step.event.sender
    due: list[Due] = [
        (sender, m.View(None, vnode.entries[name].topic)) for name in sorted(vnode.entries)
    ]
    if vnode.ring - step.event.message.ring:
        due.append((sender, m.Moved(None, vnode.ring)))
    return expect(step, due)


@at_the_owner
def a_head_opens_at_the_edge_on_the_best_brokers(
    step: Step[Vnode, Delivery[m.OpenSegment]], entry: Entry
) -> str | None:
    """[TGT-22, TGT-23] A key's range gets a head unless one is in the way, or a policy refuses."""
    vnode, message, topic = step.before, step.event.message, entry.topic
    range_id = range_of(topic, message.key)
    if range_id is None:
        refusal = replies.RangeSealed() if topic.metadata.topics else replies.NoSuchTopic()
        return _answers(step, m.Decided(message.request, refusal))
    if heads_in_line(topic, range_id):
        return _answers(step, m.View(message.request, topic))

    log, policy = topic.logs[range_id], policy_of(vnode.settings, topic)
    segment_id = SegmentId(range_id, Seq(log.next_seq))
    brokers = _best_brokers(step, topic, segment_id)
    covered = domains_of(vnode.settings, policy, brokers)
    if policy.min_domains is not None and covered < policy.min_domains:
        lack = replies.InsufficientDomains(covered, policy.min_domains)
        return _answers(step, m.Decided(message.request, lack))
    edge = max([log.start] + [each.seal.end for each in log.segments if each.seal is not None])
    disks = tuple(vnode.disks[broker] for broker in brokers)
    head = Segment(segment_id, edge, disks, step.event.now, None, 0)
    entry = _with_log(entry, range_id, Log(log.start, (*log.segments, head), log.next_seq + 1))
    return _keeps(step, entry, m.View(message.request, entry.topic))


def _best_brokers(
    step: Step[Vnode, Delivery[m.OpenSegment]], topic: Topic, segment_id: SegmentId
) -> list[Broker]:
    """Choose the brokers of a new segment. Among equals, follow the vnode's own choice."""
    settings, suspects = step.before.settings, step.event.message.suspects
    policy, entry = policy_of(settings, topic), step.after.entries.get(topic.name)
    opened = None if entry is None else listed_in(entry.topic, segment_id)
    taken = [] if opened is None else [disk.broker for disk in opened.replicas]
    ranked = ranking(segment_id, (disk.broker for disk in settings.first_disks))
    left = list(dict.fromkeys([*taken, *ranked]))
    chosen: list[Broker] = []
    for _ in range(settings.replicas):
        trusted = [broker for broker in left if broker not in suspects] or left
        if policy.spread_by is not None:
            trusted = sorted(trusted, key=lambda it: -domains_of(settings, policy, [*chosen, it]))
        chosen.append(trusted[0])
        left.remove(chosen[-1])
    return chosen


@at_the_owner
def the_first_seal_is_kept(step: Step[Vnode, Delivery[m.RecordSeal]], entry: Entry) -> str | None:
    """[TGT-25, TGT-24] A vnode seals only a listed head, and checks an empty one's primary."""
    message = step.event.message
    due: list[Due] = []
    head = head_of(entry.topic.logs[message.segment_id.range_id])
    if head is not None and head.id == message.segment_id:
        seal = Seal(message.end, message.size, step.event.now)
        entry = _with_segment(entry, replace(head, seal=seal))
        if seal.end == head.start:
            due.append((head.replicas[0].broker, m.CheckDisk(head.replicas[0])))
    if message.request is not None:
        due.insert(0, (step.event.sender, m.View(message.request, entry.topic)))
    return expect(step, due, entries=step.before.entries.set(entry.topic.name, entry))


@at_the_owner
def a_replica_moves_from_the_expected_state(
    step: Step[Vnode, Delivery[m.MoveReplica]], entry: Entry
) -> str | None:
    """[TGT-26] A move that names the segment's number of moves replaces one disk, and counts."""
    move = step.event.message
    segment = listed_in(entry.topic, move.segment_id)
    if segment is None or segment.moves != move.moves:
        return expect(step)
    disks = tuple(move.new if disk == move.old else disk for disk in segment.replicas)
    return _keeps(
        step, _with_segment(entry, replace(segment, replicas=disks, moves=move.moves + 1))
    )


@at_the_owner
def segments_expire_from_the_oldest_on(
    step: Step[Vnode, Delivery[m.Expire]], entry: Entry
) -> str | None:
    """[TGT-27] A listed segment goes with all earlier ones, and the log then starts at its seal."""
    segment_id = step.event.message.segment_id
    last, log = listed_in(entry.topic, segment_id), entry.topic.logs[segment_id.range_id]
    if last is None or last.seal is None:
        return expect(step)
    later = log.segments[log.segments.index(last) + 1 :]
    return _keeps(step, _with_log(entry, last.id.range_id, Log(last.seal.end, later, log.next_seq)))


def _with_log(entry: Entry, range_id: RangeId, log: Log) -> Entry:
    return replace(entry, topic=replace(entry.topic, logs=entry.topic.logs.set(range_id, log)))


def _with_segment(entry: Entry, changed: Segment) -> Entry:
    log = entry.topic.logs[changed.id.range_id]
    segments = tuple(changed if each.id == changed.id else each for each in log.segments)
    return _with_log(entry, changed.id.range_id, Log(log.start, segments, log.next_seq))


# Commands and commits.


@at_the_owner
def a_command_is_decided_once_for_one_version(
    step: Step[Vnode, Delivery[m.Operate]], entry: Entry
) -> str | None:
    """[TGT-30, TGT-28, TGT-29, TGT-31] A command is decided once, and told after its seals."""
    message, request = step.event.message, step.event.message.request
    if _is_new(entry, request):
        if message.version != entry.topic.version or retired_heads(entry.topic):
            return _answers(step, m.View(request, entry.topic))
        topic, result = _applied(entry.topic, message.command)
        is_deletion = isinstance(message.command, DeleteTopic)
        decided = entry.decided.set(request.client, (request.number, result))
        entry = Entry(topic, Map() if is_deletion else entry.positions, decided)
    if retired_heads(entry.topic):
        return _keeps(step, entry, m.View(request, entry.topic))
    return _keeps(step, entry, _kept_result(entry, request))


def _applied(topic: Topic, command: m.TopicCommand) -> tuple[Topic, m.Result]:
    """Apply a command by the documented rules, but go on counting the ranges of a deleted topic."""
    metadata, result = controlplane.apply(topic.metadata, command)
    if isinstance(result, replies.Refusal):
        return topic, result
    if isinstance(command, CreateTopic):
        count = max((each.seq + 1 for each in topic.logs), default=0)
        ranges = Map((RangeId(topic.name, Seq(count)), each) for each in metadata.ranges.values())
        listed = replace(metadata.topics[topic.name], next_range_seq=Seq(count + 1))
        metadata = replace(metadata, topics=Map({topic.name: listed}), ranges=ranges)
    new: Sequence[RangeId] = sorted(each for each in metadata.ranges if each not in topic.logs)
    logs = topic.logs.update((each, Log(0, (), 0)) for each in new)
    told = replies.Created(tuple(new)) if new else replies.Ok()
    return Topic(topic.name, metadata, logs, topic.version + 1), told


@at_the_owner
def a_new_commit_raises_its_position(
    step: Step[Vnode, Delivery[m.Forward]], entry: Entry
) -> str | None:
    """[TGT-32] A commit is decided once and lowers nothing, and a question gets the position."""
    request, operation = step.event.message.request, step.event.message.operation
    assert not isinstance(operation, m.AddVnode)
    key, positions = (operation.group, operation.range_id), entry.positions
    is_listed = operation.range_id in entry.topic.metadata.ranges
    if isinstance(operation, m.GetCommitted):
        found = m.Committed(positions.get(key)) if is_listed else replies.NoSuchRange()
        return _answers(step, m.Decided(request, found))
    if not _is_new(entry, request):
        return _answers(step, _kept_result(entry, request))
    if is_listed and (key not in positions or positions[key] < operation.cursor):
        positions = positions.set(key, operation.cursor)
    result = replies.Ok() if is_listed else replies.NoSuchRange()
    decided = entry.decided.set(request.client, (request.number, result))
    return _keeps(step, Entry(entry.topic, positions, decided), m.Decided(request, result))


def _is_new(entry: Entry, request: RequestId) -> bool:
    return request.client not in entry.decided or entry.decided[request.client][0] < request.number


def _kept_result(entry: Entry, request: RequestId) -> m.Decided | None:
    number, result = entry.decided[request.client]
    return m.Decided(request, result) if number == request.number else None


# Disks and splits.


def a_vnode_asks_again_at_each_tick(step: Step[Vnode, Tick]) -> str | None:
    """[TGT-24, TGT-33] At a tick, a vnode checks each disk and repeats each open handover."""
    vnode = step.before
    checks = [(disk.broker, m.CheckDisk(disk)) for disk in sorted(vnode.disks.values())]
    return expect(step, [*checks, *vnode.handovers.items()])


def a_disk_replaces_only_its_predecessor(step: Step[Vnode, Delivery[m.Formatted]]) -> str | None:
    """[TGT-24] A vnode learns of a new disk from a report that names the one that it knows."""
    disks, report = step.before.disks, step.event.message
    if report.old not in disks.values():
        return expect(step)
    return expect(step, disks=disks.set(report.old.broker, report.new))


def a_split_hands_over_whole_entries(step: Step[Vnode, Delivery[m.Forward]]) -> str | None:
    """[TGT-33] The owner of a new vnode's token hands over each entry that the new one owns."""
    vnode, frontend, message = step.before, step.event.sender, step.event.message
    if not isinstance(message.operation, m.AddVnode) or not _is_owner(vnode, message):
        return None
    new = message.operation.vnode
    if new == vnode.name:
        return _answers(step, m.Decided(message.request, replies.Ok()))
    ring = vnode.ring | {new}
    parts: dict[bool, dict[Any, Entry]] = {True: {}, False: {}}
    for name, entry in vnode.entries.items():
        parts[owner_in(vnode.settings, ring, name) == new][name] = entry
    handover = m.Handover(ring, vnode.disks, Map(parts[True]))
    due: list[Due] = [(new, handover), (frontend, m.Moved(message.request, ring))]
    handovers = vnode.handovers.set(new, handover)
    return expect(step, due, ring=ring, entries=Map(parts[False]), handovers=handovers)


def only_the_first_handover_is_stored(step: Step[Vnode, Delivery[m.Handover]]) -> str | None:
    """[TGT-34] A vnode confirms each handover, stores the first, and calls early requests back."""
    vnode, handover = step.before, step.event.message
    if vnode.ring:
        return _answers(step, m.Joined())
    ring, disks, entries = handover.ring, handover.disks, handover.entries
    due: list[Due] = [(step.event.sender, m.Joined())]
    due += [(frontend, m.Moved(request, ring)) for frontend, request in vnode.early]
    return expect(step, due, ring=ring, disks=disks, entries=entries, early=frozenset())


def a_handover_is_kept_until_confirmed(step: Step[Vnode, Delivery[m.Joined]]) -> str | None:
    """[TGT-33] `Joined` ends the handover to its sender, and no other."""
    handovers, sender = step.before.handovers, VnodeId(step.event.sender)
    return expect(step, handovers=handovers.delete(sender) if sender in handovers else handovers)


VNODE_INVARIANTS: StepInvariants = {
    Tick: (a_vnode_asks_again_at_each_tick,),
    m.Fetch: (only_the_owner_answers, a_view_shows_the_topic_as_it_is),
    m.OpenSegment: (only_the_owner_answers, a_head_opens_at_the_edge_on_the_best_brokers),
    m.RecordSeal: (only_the_owner_answers, the_first_seal_is_kept),
    m.MoveReplica: (only_the_owner_answers, a_replica_moves_from_the_expected_state),
    m.Expire: (only_the_owner_answers, segments_expire_from_the_oldest_on),
    m.Operate: (only_the_owner_answers, a_command_is_decided_once_for_one_version),
    m.Forward: (
        only_the_owner_answers,
        a_new_commit_raises_its_position,
        a_split_hands_over_whole_entries,
    ),
    m.ListTopics: (a_coordinator_is_shown_every_name,),
    m.Formatted: (a_disk_replaces_only_its_predecessor,),
    m.Handover: (only_the_first_handover_is_stored,),
    m.Joined: (a_handover_is_kept_until_confirmed,),
}
