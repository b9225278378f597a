"""The vnode of revision 1."""

from malachi_model.reference.target import topics
from malachi_model.reference.target import vnode as latest
from malachi_model.reference.target.events import Delivery, Start, Tick
from malachi_model.reference.target.messages import (
    Decided,
    Entry,
    ListTopics,
    Moved,
    MoveReplica,
    OpenSegment,
    RecordSeal,
    Send,
    Sends,
    ToVnode,
    View,
)
from malachi_model.reference.target.ring import owner_of, subject_of
from malachi_model.reference.target.values import Address, Ring, Topic
from malachi_model.reference.target.vnode import Stepped, Vnode, check_primary
from malachi_model.spec.replies import Refusal
from malachi_model.spec.values import replace

SegmentChange = OpenSegment | RecordSeal | MoveReplica


def step(vnode: Vnode, event: Delivery[ToVnode] | Tick | Start) -> Stepped:
    """Return the vnode after an event, and the messages that it sends."""
    match event:
        case Delivery(sender, ListTopics(ring)):
            return vnode, list_topics(vnode, sender, ring)
        case Delivery(sender, message, now) if isinstance(message, SegmentChange):
            return serve(vnode, sender, message, now)
        case _:
            return latest.step(vnode, event)


def serve(vnode: Vnode, sender: Address, message: SegmentChange, now: int) -> Stepped:
    """Change a segment if this vnode owns its topic, or redirect the message."""
    name = subject_of(message)
    assert isinstance(name, str)
    if not vnode.ring or owner_of(vnode.settings, vnode.ring, name) != vnode.name:
        return latest.serve(vnode, sender, message, now)
    entry = vnode.entries.get(name, Entry(Topic(name)))
    topic, reply = _decide(vnode, entry.topic, message, now)
    if topic != entry.topic:
        vnode = replace(vnode, entries=vnode.entries.set(name, replace(entry, topic=topic)))
    checks = check_primary(entry.topic, message) if isinstance(message, RecordSeal) else ()
    return vnode, (() if reply is None else (Send(sender, reply),)) + checks


def _decide(
    vnode: Vnode, topic: Topic, message: SegmentChange, now: int
) -> tuple[Topic, View | Decided | None]:
    """A head opens at once, a move may list any disk, and a view has all segments."""
    match message:
        case OpenSegment(request, _, key, suspects):
            opened = topics.open_segment(vnode.settings, vnode.disks, topic, key, suspects, now)
            if isinstance(opened, Refusal):
                return topic, Decided(request, opened)
            return opened, View(request, opened)
        case RecordSeal(request):
            sealed = topics.record_seal(topic, message, now)
            return sealed, None if request is None else View(request, sealed)
        case MoveReplica():
            return topics.move_replica(topic, message), None


def list_topics(vnode: Vnode, coordinator: Address, ring: Ring) -> Sends:
    """Send a view of each topic, which spares no broker, and the ring if it is news."""
    topics_here = [vnode.entries[name].topic for name in sorted(vnode.entries)]
    sends = [Send(coordinator, View(None, topic)) for topic in topics_here]
    if not vnode.ring <= ring:
        sends.append(Send(coordinator, Moved(None, vnode.ring)))
    return tuple(sends)
