"""Recognises the rare races in a run, so that a report can say how often each was reached.

Random runs that violate nothing prove little if they never reach the hard cases. So `RACES` names
those cases, as coverage points. For example, a run has reached `late-record` if a `Replicate` with
new records arrives at a follower that is already fenced. A race is no violation, because the
protocol has to cope with each of them.

These terms are used:

- A segment *lists* the disks of its replica set. A *move* replaces one of them. The segment's
  `moves` counts these, and a copy's `move` is the number of the move for which it was made.
- A `Played` is one step that has happened, with the state of its node `before` the step.
- A vnode's `ring` is the set of the vnodes that it knows to have joined. A new vnode gets its
  topics in a `Handover`, and a vnode that does not own a topic replies `Moved`, with its ring.
- A frontend divides a batch by range into *parts*. `batch_of` gives the batch's id for a part's id.
"""

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import get_args

from malachi_model.extensions.target.model.invariants.truth import Truth
from malachi_model.extensions.target.model.simulator.actions import (
    DamageCopy,
    Deliver,
    LoseDisk,
    Stop,
)
from malachi_model.extensions.target.model.simulator.costs import batch_of
from malachi_model.extensions.target.model.simulator.nodes import Node
from malachi_model.extensions.target.model.simulator.transport import Network, Played
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.messages import (
    Append,
    CheckDisk,
    Fence,
    Handover,
    Health,
    ListCopies,
    ListTopics,
    Locate,
    Members,
    Message,
    Moved,
    MoveReplica,
    Operate,
    Probe,
    RecordSeal,
    Remove,
    Replicate,
    Routed,
    Status,
    Tail,
    ToCoordinator,
    ToFrontend,
)
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Disk, Topic
from malachi_model.reference.target.vnode import Vnode
from malachi_model.reference.vnodes import topic_of
from malachi_model.spec.vocabulary import TopicName

RACES: Mapping[str, str] = {
    "disks-in-turn": "a listed disk is lost after healing has replaced another",
    "too-many-lost": "half of a segment's copies or more are lost",
    "two-failovers": "two coordinators fence the same active segment at once",
    "two-seals": "a seal arrives for a segment that is sealed at another end",
    "write-back": "a tail is written back before a seal",
    "late-record": "a fenced follower gets a record",
    "blank-fence": "an empty disk is asked to fence its predecessor's copy",
    "late-batch": "a batch arrives for a copy that was removed",
    "repeated-batch": "a primary gets a batch again",
    "located-batch": "a frontend looks for its batch in a sealed segment",
    "late-move": "a move arrives after another one",
    "late-removal": "an order to remove a copy arrives when its disk is listed",
    "late-command": "a command arrives for an older version of its topic",
    "stale-ring": "a request is sent to a vnode that has given its topic away",
    "early-request": "a request reaches a new vnode before the handover",
    "repeated-handover": "a handover arrives again",
    "blank-probe": "a vnode probes a disk that is lost",
    "parts-meet": "two parts of one batch reach the same segment",
    "drained-copy": "a move takes a copy from a retired broker",
    "late-members": "a vnode gets an older membership than its own",
    "loss-by-health": "a further listed disk is lost after a yes of CheckHealth",
}
LOSSES = (LoseDisk, DamageCopy)
UNEVENTFUL = {*get_args(ToFrontend | ToCoordinator), ListCopies, ListTopics, CheckDisk} - {Members}
"""The arrival of these messages shows no race. Most steps of a run are such arrivals."""


class Races:
    """Collects the races of one run."""

    def __init__(self, network: Network, truth: Truth) -> None:
        self.network = network
        self.truth = truth
        self.reached: set[str] = set()
        self._lost: set[Disk] = set()
        """The disks that were in a segment's replica set when they were lost."""
        self._calls_at_last_loss = 0
        """How many requests clients had made when a disk or a copy was last lost."""

    def is_health_confirmed(self) -> bool:
        """Whether a health check that was requested after the last loss has reported healthy."""
        later = islice(self.truth.calls.values(), self._calls_at_last_loss, None)
        return any(isinstance(call.result, Health) and call.result.is_healed for call in later)

    def observe(self, played: Played) -> None:
        """Take note of the step that the network has just taken."""
        before, message = played.before, played.message
        if type(message) in UNEVENTFUL:
            return
        is_death = isinstance(played.action, Stop) and played.action.is_final
        if isinstance(played.action, LOSSES) or (is_death and isinstance(before, Store)):
            self.reached.update(self._of_loss(played))
            self._calls_at_last_loss = len(self.truth.calls)
        elif isinstance(before, Coordinator):
            if not isinstance(played.action, Deliver) and self._do_failovers_overlap():
                self.reached.add("two-failovers")
        elif isinstance(before, Store) and message is not None:
            self.reached.update(_at_store(self.truth, before, message))
        elif isinstance(before, Vnode) and message is not None:
            self.reached.update(_at_vnode(before, message))
            # The vnode turns a request away without changing its ring, so the sender's was old.
            if isinstance(message, Routed) and any(
                isinstance(sent, Moved) and sent.request is not None and before.ring == sent.ring
                for _, sent in played.sent
            ):
                self.reached.add("stale-ring")

    def _do_failovers_overlap(self) -> bool:
        """Whether two coordinators are fencing the same segment, which is still active."""
        nodes = [self.network.nodes[name] for name in self.network.layout.coordinators]
        fencing = [key for node in nodes if isinstance(node, Coordinator) for key in node.closings]
        return any(
            fencing.count(segment_id) > 1
            and (active := self.truth.log(segment_id.range_id).head) is not None
            and active.id == segment_id
            for segment_id in fencing
        )

    def _of_loss(self, played: Played) -> Iterator[str]:
        """Yield the races that show in the loss of a disk or a copy, and remember a lost disk."""
        assert isinstance(played.before, Store)
        segments = list(self.truth.listed())
        listed = {disk for segment in segments for disk in segment.replicas}
        if isinstance(played.action, LoseDisk | Stop) and played.before.disk in listed:
            if self._lost and self._lost.isdisjoint(listed):
                yield "disks-in-turn"
            if self._lost and self.is_health_confirmed():
                yield "loss-by-health"
            self._lost.add(played.before.disk)
        for segment in segments:
            # `copy_on` returns None for a lost disk or a damaged copy.
            lost = sum(self.truth.copy_on(disk, segment) is None for disk in segment.replicas)
            if 2 * lost >= len(segment.replicas):
                yield "too-many-lost"


def races_at(truth: Truth, node: Node, message: Message) -> Iterator[str]:
    """Yield the races that show in a message and in the node that it is about to reach."""
    if isinstance(node, Store):
        yield from _at_store(truth, node, message)
    elif isinstance(node, Vnode):
        yield from _at_vnode(node, message)


def _at_store(truth: Truth, store: Store, message: Message) -> Iterator[str]:
    """Yield the races that show when a message reaches a store in this state."""
    match message:
        case Append():
            yield from _of_batch(store, message)
        case Probe(disk) if disk != store.disk:
            yield "blank-probe"
        case Replicate(segment, span) if (copy := store.copies.get(segment.id)) is not None:
            if copy.status is Status.FENCED and copy.span.end < span.end:
                yield "late-record"
        case Fence(segment) if store.disk not in segment.replicas:
            yield "blank-fence"
        case Tail(segment) if segment.seal is None:
            yield "write-back"
        case Locate():
            yield "located-batch"
        case Remove(segment_id, int(moves)) if (copy := store.copies.get(segment_id)) is not None:
            listed = truth.topic(segment_id.range_id.topic).segment(segment_id)
            if listed is not None and store.disk in listed.replicas and copy.move > moves:
                yield "late-removal"
        case _:
            return


def _of_batch(store: Store, append: Append) -> Iterator[str]:
    """Yield the races that show when an `Append` reaches a store in this state."""
    request, segment_id = append.request, append.segment.id
    copy = store.copies.get(segment_id)
    if copy is None:
        if segment_id.seq < store.expired.get(segment_id.range_id, 0):
            # The store has forgotten the copy, because the segment has expired.
            yield "late-batch"
    elif copy.status is Status.REMOVED:
        yield "late-batch"
    elif request in copy.span.requests:
        yield "repeated-batch"
    elif batch_of(request) != request and batch_of(request) in map(batch_of, {*copy.span.requests}):
        yield "parts-meet"


def _at_vnode(vnode: Vnode, message: Message) -> Iterator[str]:  # noqa: C901 - one case for each race
    """Yield the races that show when a message reaches a vnode in this state."""
    match message:
        case Handover():
            if vnode.ring:  # A vnode has a ring only once it has joined.
                yield "repeated-handover"
            elif vnode.early:  # These requests have been waiting for the handover.
                yield "early-request"
        case RecordSeal(_, segment_id, end) if topic := _topic(vnode, segment_id.range_id.topic):
            segment = topic.segment(segment_id)
            if segment is not None and segment.seal is not None and segment.seal.end != end:
                yield "two-seals"
        case MoveReplica(segment_id, moves) if topic := _topic(vnode, segment_id.range_id.topic):
            segment = topic.segment(segment_id)
            if segment is not None and segment.moves > moves:
                yield "late-move"
            elif message.old.broker in vnode.membership.retired:
                yield "drained-copy"
        case Members(membership) if membership.version < vnode.membership.version:
            yield "late-members"
        case Operate(request, command, version) if topic := _topic(vnode, topic_of(command)):
            decided = vnode.entries[topic.name].decided.get(request.client)
            # That is the number and the result of the client's latest decided command. A duplicate
            # of a decided command does not count.
            if topic.version > version and (decided is None or decided[0] < request.number):
                yield "late-command"
        case _:
            return


def _topic(vnode: Vnode, name: TopicName | None) -> Topic | None:
    """Return a vnode's metadata of a topic, or None if it has none under that name."""
    entry = None if name is None else vnode.entries.get(name)
    return None if entry is None else entry.topic
