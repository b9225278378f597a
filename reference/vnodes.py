"""The control plane cut into vnodes, as one value: what a frontend caches and what is true.

A topic lives whole on one vnode, the one its name routes to on a ring of tokens.
"""

from bisect import bisect_left
from collections.abc import Iterable
from dataclasses import dataclass
from operator import itemgetter

from malachi_model.reference.controlplane import Metadata, apply
from malachi_model.reference.hashing import position_of
from malachi_model.spec.commands import (
    BeginMigration,
    BindTopicPolicy,
    Command,
    CommitOffset,
    CreateTopic,
    DeleteSegment,
    DeleteTopic,
    EndMigration,
    ExtractTopic,
    InsertTopic,
    MergeRanges,
    OtherCommand,
    RegisterSegment,
    SealSegment,
    SealTopic,
    SetSegmentReplicas,
    SplitRange,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    CommandReply,
    Exported,
    NoVnode,
    RangeTopicMismatch,
    UnknownCommand,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Millis, TopicName, VnodeId

RING_BITS = 32
DEFAULT_VNODE = VnodeId("vnode_0")
NOTHING = Metadata()
"""What a vnode knows that was told nothing yet."""

_TOKEN = itemgetter(0)


@dataclass(frozen=True, slots=True)
class View:
    """Every vnode's metadata, and the ring that says which vnode owns a topic."""

    ring: tuple[tuple[int, VnodeId], ...]
    """The hash ring, sorted by token. A topic belongs to the first token at or above its hash."""
    vnodes: Map[VnodeId, Metadata]
    ring_bits: int = RING_BITS


def single() -> View:
    """Return a view with one empty vnode, which owns every topic."""
    return sharded([(DEFAULT_VNODE, 0)])


def sharded(tokens: Iterable[tuple[VnodeId, int]], ring_bits: int = RING_BITS) -> View:
    """Return a view with an empty vnode at each of these tokens of the ring."""
    ring = tuple(sorted((token, vnode) for vnode, token in tokens))
    return View(ring, Map((vnode, NOTHING) for _, vnode in ring), ring_bits)


def route(view: View, topic: TopicName) -> VnodeId | None:
    """[RNG-30] Return the vnode that owns a topic: the next on the ring from the topic's hash."""
    if len(view.ring) <= 1:
        return view.ring[0][1] if view.ring else None
    position = position_of(topic.encode(), 1 << view.ring_bits)
    index = bisect_left(view.ring, position, key=_TOKEN)
    return view.ring[index % len(view.ring)][1]


def metadata_of(view: View, topic: TopicName) -> Metadata:
    """[RNG-31] Return the metadata of a topic's vnode, or empty metadata if the ring is empty."""
    owner = route(view, topic)
    return NOTHING if owner is None else view.vnodes.get(owner, NOTHING)


def merged(view: View) -> Metadata:
    """[RNG-37] Return the metadata of all vnodes, merged into one."""
    if len(view.vnodes) == 1:
        return next(iter(view.vnodes.values()))
    whole = NOTHING
    for _, one in sorted(view.vnodes.items(), key=_TOKEN):
        whole = Metadata(
            whole.topics.update(one.topics),
            whole.ranges.update(one.ranges),
            whole.segments.update(one.segments),
            whole.committed.update(one.committed),
            whole.migrating | one.migrating,
        )
    return whole


def command(view: View, command: Command, now: Millis | None = None) -> tuple[View, CommandReply]:
    """[RNG-33] Apply a command at its topic's vnode, but refuse a merge across two topics."""
    if isinstance(command, MergeRanges) and command.first.topic != command.second.topic:
        return view, RangeTopicMismatch()
    return submit(view, command, now)


def submit(view: View, command: Command, now: Millis | None = None) -> tuple[View, CommandReply]:
    """[RNG-30, RNG-31, RNG-32, RNG-49] Apply a command at the vnode that owns its topic."""
    topic = topic_of(command)
    if topic is None:
        return view, UnknownCommand()
    owner = route(view, topic)
    if owner is None:
        return view, NoVnode()
    return submit_to(view, owner, command, now)


def submit_to(
    view: View, vnode: VnodeId, command: Command, now: Millis | None = None
) -> tuple[View, CommandReply]:
    """Apply a command at the given vnode, whether or not that vnode owns the command's topic."""
    metadata = view.vnodes.get(vnode)
    if metadata is None:
        return view, NoVnode()
    changed, reply = apply(metadata, command, now)
    if changed is metadata:
        return view, reply
    return View(view.ring, view.vnodes.set(vnode, changed), view.ring_bits), reply


def topic_of(command: Command) -> TopicName | None:
    """[RNG-32, RNG-48, RNG-49] Return the topic that routes a command, or None if none does."""
    match command:
        case CreateTopic() | SealTopic() | DeleteTopic() | CommitOffset() | BindTopicPolicy():
            return command.topic
        case SplitRange() | RegisterSegment():
            return command.range_id.topic
        case MergeRanges():
            return command.first.topic
        case SealSegment() | DeleteSegment() | SetSegmentReplicas():
            return command.segment_id.range_id.topic
        case BeginMigration() | EndMigration() | ExtractTopic() | InsertTopic() | OtherCommand():
            return None


def retain(new: View, old: View, unreachable: Iterable[VnodeId]) -> View:
    """[RFR-2] Return the new view, with the old view's metadata for the `unreachable` vnodes."""
    kept = {
        vnode: old.vnodes[vnode]
        for vnode in unreachable
        if vnode in old.vnodes and vnode in new.vnodes
    }
    return replace(new, vnodes=new.vnodes.update(kept)) if kept else new


def topics_moving(view: View, vnode: VnodeId, token: int) -> tuple[tuple[TopicName, VnodeId], ...]:
    """[RNG-44] Return the topics that a new vnode would own, each with its current vnode."""
    grown = _with_vnode(view, vnode, token)
    held = ((topic, holder) for holder, one in view.vnodes.items() for topic in one.topics)
    return tuple(sorted(pair for pair in held if route(grown, pair[0]) == vnode))


def begin_vnode_split(view: View, vnode: VnodeId, token: int) -> View:
    """[RNG-44] Mark each topic that a new vnode would own as migrating, which blocks changes."""
    for topic, holder in topics_moving(view, vnode, token):
        view, _ = submit_to(view, holder, BeginMigration(topic))
    return view


def split_vnode(view: View, vnode: VnodeId, token: int) -> View:
    """[RNG-44] Add a vnode to the ring, and move to it the topics that it now owns."""
    grown = _with_vnode(view, vnode, token)
    for topic, holder in topics_moving(view, vnode, token):
        grown, taken = submit_to(grown, holder, ExtractTopic(topic))
        if isinstance(taken, Exported) and taken.topic is not None:
            grown, _ = submit_to(grown, vnode, InsertTopic(taken.topic))
    return grown


def _with_vnode(view: View, vnode: VnodeId, token: int) -> View:
    ring = tuple(sorted((*view.ring, (token, vnode))))
    return replace(view, ring=ring, vnodes=view.vnodes.set(vnode, NOTHING))
