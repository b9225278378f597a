"""The vnode: one Raft group of the control plane, which owns the names on its arc of the ring.

A step stands for one entry of the group's log, so its steps are linearizable, reads included.
`topics` has the changes to a topic. This module says who may ask for them, and how a vnode splits.
"""

from dataclasses import dataclass, field
from typing import ClassVar

from malachi_model.reference.target import topics
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.messages import (
    AddVnode,
    CheckDisk,
    Commit,
    Committed,
    Decided,
    Entry,
    Expire,
    Fetch,
    Formatted,
    Forward,
    GetCommitted,
    Handover,
    Joined,
    ListTopics,
    Moved,
    MoveReplica,
    OpenSegment,
    Operate,
    RecordSeal,
    Result,
    Routed,
    Send,
    Sends,
    ToVnode,
    View,
)
from malachi_model.reference.target.ring import owner_of, subject_of
from malachi_model.reference.target.values import Address, Disk, RequestId, Ring, Settings, Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import NoSuchRange, Ok, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, TopicName, VnodeId


@dataclass(frozen=True, slots=True)
class Vnode:
    """The state of a vnode."""

    DURABLE: ClassVar[tuple[str, ...]] = ("name", "ring", "disks", "entries", "handovers")

    settings: Settings = field(hash=False, repr=False)
    name: VnodeId
    ring: Ring = frozenset()
    """Empty until the vnode has joined. Only a vnode splits its own arc, so it knows that arc."""
    disks: Map[Broker, Disk] = Map()
    """The last known disk of each broker."""
    entries: Map[TopicName, Entry] = Map()
    handovers: Map[VnodeId, Handover] = Map()
    """Those that the new vnode has not confirmed yet."""
    early: frozenset[tuple[Address, RequestId]] = frozenset()
    """The requests that arrived before this vnode's own handover, with their frontends."""


Stepped = tuple[Vnode, Sends]
Answered = tuple[Entry, View | Decided | None]


def first_state(settings: Settings, name: VnodeId) -> Vnode:
    """Return a vnode of a cluster that has just been formed."""
    if name not in settings.first_ring:
        return Vnode(settings, name)
    disks = Map((disk.broker, disk) for disk in settings.first_disks)
    return Vnode(settings, name, settings.first_ring, disks)


def step(vnode: Vnode, event: Delivery[ToVnode] | Tick | Start) -> Stepped:
    """Return the vnode after an event, and the messages that it sends."""
    match event:
        case Delivery(sender, message, now):
            return _receive(vnode, sender, message, now)
        case Tick():
            checks = [Send(broker, CheckDisk(disk)) for broker, disk in sorted(vnode.disks.items())]
            repeats = [Send(name, vnode.handovers[name]) for name in sorted(vnode.handovers)]
            return vnode, (*checks, *repeats)
        case Start():
            return vnode, ()


def _receive(vnode: Vnode, sender: Address, message: ToVnode, now: int) -> Stepped:
    match message:
        case ListTopics(ring):
            return vnode, list_topics(vnode, sender, ring)
        case Formatted():
            return note_disk(vnode, message), ()
        case Handover():
            return join(vnode, sender, message)
        case Joined():
            waiting = Map(pair for pair in vnode.handovers.items() if pair[0] != sender)
            return replace(vnode, handovers=waiting), ()
        case _:
            return serve(vnode, sender, message, now)


def serve(vnode: Vnode, sender: Address, message: Routed, now: int) -> Stepped:
    """[TGT-20, TGT-21, TGT-34] Answer a message if this vnode owns its subject, or redirect it."""
    subject = subject_of(message)
    request = None if isinstance(message, MoveReplica | Expire) else message.request
    if not vnode.ring:
        # The redirect has overtaken the handover. An answer now would deny topics that exist.
        early = vnode.early if request is None else vnode.early | {(sender, request)}
        return replace(vnode, early=early), ()
    if owner_of(vnode.settings, vnode.ring, subject) != vnode.name:
        # The sender has a stale ring. An answer from here would deny a topic that has moved, or
        # create a second one of its name.
        return vnode, (Send(sender, Moved(request, vnode.ring)),)
    if isinstance(subject, AddVnode):
        assert request is not None
        return split(vnode, sender, request, subject.vnode)

    before = vnode.entries.get(subject, Entry(Topic(subject)))
    entry, reply = _decide(vnode, before, message, now)
    if entry != before:
        vnode = replace(vnode, entries=vnode.entries.set(subject, entry))
    checks = check_primary(before.topic, message) if isinstance(message, RecordSeal) else ()
    return vnode, (() if reply is None else (Send(sender, reply),)) + checks


def _decide(vnode: Vnode, entry: Entry, message: Routed, now: int) -> Answered:  # noqa: PLR0911 - one case for each message
    topic = entry.topic
    match message:
        case Fetch(request):
            return entry, View(request, topic)
        case OpenSegment(request, _, key, suspects):
            opened = topics.open_segment(vnode.settings, vnode.disks, topic, key, suspects, now)
            if isinstance(opened, Refusal):
                return entry, Decided(request, opened)
            return replace(entry, topic=opened), View(request, opened)
        case RecordSeal(request):
            sealed = topics.record_seal(topic, message, now)
            return replace(entry, topic=sealed), None if request is None else View(request, sealed)
        case MoveReplica():
            return replace(entry, topic=topics.move_replica(topic, message)), None
        case Expire(segment_id):
            return replace(entry, topic=topics.expire(topic, segment_id)), None
        case Operate():
            return operate(entry, message)
        case Forward(request, operation):
            assert not isinstance(operation, AddVnode)
            if isinstance(operation, Commit):
                return commit(entry, request, operation)
            return entry, Decided(request, committed(entry, operation))


# Commands and commits.


def operate(entry: Entry, message: Operate) -> Answered:
    """[TGT-30, TGT-31] Apply a command once, and confirm it when its retired heads are sealed.

    Until then the reply is a view, from which the frontend sees what it has to do first.
    """
    request = message.request
    if _is_new(entry, request):
        if message.version != entry.topic.version:
            # The command may have timed out long ago. It must not undo a later one, or delete the
            # next topic of this name.
            return entry, View(request, entry.topic)
        if entry.topic.retired_head() is not None:
            # The last command is not finished. If a deleted topic were created again now, a stale
            # frontend could get the new topic's records acknowledged in the old one.
            return entry, View(request, entry.topic)
        topic, result = topics.apply(entry.topic, message.command)
        entry = _remember(replace(entry, topic=topic), request, result)
        if not topic.exists:
            entry = replace(entry, positions=Map())
    if entry.topic.retired_head() is not None:
        # A stale frontend can still write to that head, so the range is not yet sealed or gone.
        return entry, View(request, entry.topic)
    return entry, _recall(entry, request)


def commit(entry: Entry, request: RequestId, operation: Commit) -> Answered:
    """[TGT-32] Raise the position of a group in a range."""
    if not _is_new(entry, request):
        return entry, _recall(entry, request)
    result: Result = NoSuchRange()
    if operation.range_id in entry.topic.metadata.ranges:
        key = (operation.group, operation.range_id)
        # A commit that timed out can arrive after a later one of another member of the group.
        cursor = max(operation.cursor, entry.positions.get(key, operation.cursor))
        entry, result = replace(entry, positions=entry.positions.set(key, cursor)), Ok()
    return _remember(entry, request, result), Decided(request, result)


def committed(entry: Entry, operation: GetCommitted) -> Result:
    """[TGT-32] Return the position of a group in a range."""
    if operation.range_id not in entry.topic.metadata.ranges:
        return NoSuchRange()
    return Committed(entry.positions.get((operation.group, operation.range_id)))


def _is_new(entry: Entry, request: RequestId) -> bool:
    latest = entry.decided.get(request.client)
    return latest is None or request.number > latest[0]


def _remember(entry: Entry, request: RequestId, result: Result) -> Entry:
    """[TGT-30] Keep a result, also a refusal: a repeated message must not succeed after a no."""
    return replace(entry, decided=entry.decided.set(request.client, (request.number, result)))


def _recall(entry: Entry, request: RequestId) -> Decided | None:
    """Return the result of a request, or None if its client has gone on to a later one."""
    number, result = entry.decided[request.client]
    return Decided(request, result) if number == request.number else None


# What coordinators and stores ask and tell.


def list_topics(vnode: Vnode, coordinator: Address, ring: Ring) -> Sends:
    """[TGT-21] Send a view of each topic, and the ring if the coordinator lacks a vnode."""
    topics_here = [vnode.entries[name].topic for name in sorted(vnode.entries)]
    sends = [Send(coordinator, View(None, topic)) for topic in topics_here]
    if not vnode.ring <= ring:
        sends.append(Send(coordinator, Moved(None, vnode.ring)))
    return tuple(sends)


def check_primary(topic: Topic, message: RecordSeal) -> Sends:
    """[TGT-24] Ask the primary of a head that is sealed without a record for its disk."""
    head = topic.segment(message.segment_id)
    if head is None or head.seal is not None or message.end != head.start:
        return ()
    # If that disk is lost, and the other brokers are suspected, the next head gets it again. Until
    # this vnode's next tick, a produce would open and close one empty segment after the other.
    return (Send(head.primary.broker, CheckDisk(head.primary)),)


def note_disk(vnode: Vnode, message: Formatted) -> Vnode:
    """[TGT-24] List a broker's new disk for the segments that open from now on."""
    if vnode.disks.get(message.old.broker) != message.old:
        # A late report could otherwise bring back a disk that has been lost since.
        return vnode
    return replace(vnode, disks=vnode.disks.set(message.new.broker, message.new))


# A split of a vnode.


def split(vnode: Vnode, frontend: Address, request: RequestId, new: VnodeId) -> Stepped:
    """[TGT-33] Give up the names that a new vnode owns, and hand them over.

    The ring changes and the names leave in one step, so no name ever has two owners. The request
    is sent on to the new vnode, which confirms it once it has joined.
    """
    if new == vnode.name:
        return vnode, (Send(frontend, Decided(request, Ok())),)
    ring = vnode.ring | {new}
    # The entries of deleted topics move too: they keep their ids from being used again.
    leaving = Map(
        (name, entry)
        for name, entry in vnode.entries.items()
        if owner_of(vnode.settings, ring, name) == new
    )
    staying = Map(pair for pair in vnode.entries.items() if pair[0] not in leaving)
    handover = Handover(ring, vnode.disks, leaving)
    vnode = replace(vnode, ring=ring, entries=staying, handovers=vnode.handovers.set(new, handover))
    return vnode, (Send(new, handover), Send(frontend, Moved(request, ring)))


def join(vnode: Vnode, source: Address, handover: Handover) -> Stepped:
    """[TGT-34] Take over the names of a handover, and let the early requests ask again."""
    confirmation = Send(source, Joined())
    if vnode.ring:
        # A repeated handover would undo all that has happened since the first.
        return vnode, (confirmation,)
    ring = handover.ring
    again = [Send(frontend, Moved(request, ring)) for frontend, request in sorted(vnode.early)]
    joined = Vnode(vnode.settings, vnode.name, ring, handover.disks, handover.entries)
    return joined, (confirmation, *again)
