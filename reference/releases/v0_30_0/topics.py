"""How Malachi v0.30.0 keeps a new topic apart from a deleted one of the same name.

Each vnode has a *floor* for range ids. For example, a topic with the ranges 0, 1 and 2 is deleted,
which raises the floor to 3. The next topic on that vnode begins with range 3, whatever its name. So
no counter, copy or cursor of the old topic belongs to a range of the new one.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import ClassVar

from malachi_model.reference import vnodes
from malachi_model.reference.controlplane import Metadata, ranges_of
from malachi_model.reference.frontend import CommandFun, Frontend
from malachi_model.reference.repairs import Deciding, RememberingMetadata
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import Command, CommitOffset, CreateTopic, DeleteTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Created, Refusal
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import RangeId, Sequence, TopicName


@dataclass(frozen=True, slots=True)
class CreatedAt(CreateTopic):
    """A journal entry for a new topic whose first range is not 0. It is never sent."""

    tag: ClassVar[str] = "created_at"

    root: Sequence


@dataclass(frozen=True, slots=True)
class DeletedAt(DeleteTopic):
    """A journal entry for a deletion, with the first range of its topic. It is never sent."""

    tag: ClassVar[str] = "deleted_at"

    root: Sequence


def retire_topics(decide: Deciding, view: View, request: Command) -> tuple[View, CommandReply]:
    """[TDY-33] Apply a command. A deletion raises the floor, at which a new topic begins."""
    after, reply = decide(view, request)
    if isinstance(reply, Refusal):
        return after, reply
    match request:
        case DeleteTopic(topic):
            unused = metadata_of(view, topic).topics[topic].next_range_seq
            return _without_commits(_with_floor(after, topic, unused), topic), reply
        case CreateTopic(topic) if root := range_floor(view, topic):
            return _with_root(after, topic, root), Created((RangeId(topic, root),))
        case _:
            return drop_dead_positions(after, request), reply


def drop_dead_positions(view: View, request: Command) -> View:
    """[TDY-33] After a commit for an unknown topic, drop the ranges that can never exist."""
    if not isinstance(request, CommitOffset):
        return view
    metadata, key = metadata_of(view, request.topic), (request.group, request.topic)
    floor = range_floor(view, request.topic)
    if not floor or request.topic in metadata.topics or key not in metadata.committed:
        return view
    kept = Map(pair for pair in metadata.committed[key].items() if pair[0].seq >= floor)
    committed = metadata.committed.set(key, kept)
    return _with_metadata(view, request.topic, replace(metadata, committed=committed))


def range_floor(view: View, topic: TopicName) -> Sequence:
    """[TDY-33] Return the id of the first range that a topic of this name would get."""
    floors = list(_floors(metadata_of(view, topic)).values())
    # A vnode split hands the floor on. In the model, it stays with the name's former vnode.
    floors += (_floors(metadata).get(topic, Sequence(0)) for metadata in view.vnodes.values())
    return max(floors, default=Sequence(0))


def follow_create(view: View, request: CreateTopic, root: Sequence) -> View:
    """[TDY-34] Put a created topic into a view, unless the view has it or has seen it deleted."""
    topic = request.topic
    held = metadata_of(view, topic).topics.get(topic)
    if (range_floor(view, topic) if held is None else held.next_range_seq) > root:
        return view
    if held is not None:
        view, _ = retire_topics(vnodes.submit, view, DeleteTopic(topic))
    if root > range_floor(view, topic):
        view = _with_floor(view, topic, root)
    return retire_topics(vnodes.submit, view, request)[0]


def follow_delete(view: View, entry: DeleteTopic) -> View:
    """[TDY-34] Take a deleted topic out of a view, but not a later one of that name."""
    if isinstance(entry, DeletedAt) and _root_of(view, entry.topic) > entry.root:
        return view
    return retire_topics(vnodes.submit, view, entry)[0]


def without_deleted(entries: tuple[Command, ...]) -> list[Command]:
    """[TDY-34] Return a journal without what was done to each topic before its deletion."""
    kept: list[Command] = []
    for entry in entries:
        if isinstance(entry, DeletedAt):
            kept = [
                earlier
                for earlier in kept
                if isinstance(earlier, DeletedAt) or vnodes.topic_of(earlier) != entry.topic
            ]
        kept.append(entry)
    return kept


def follow_topic(held: View, request: CreateTopic | DeleteTopic, reply: CommandReply) -> View:
    """[TDY-34] Return the view after a reply. A new topic gets the range id of that reply."""
    if isinstance(request, CreateTopic) and isinstance(reply, Created):
        return follow_create(held, request, reply.range_ids[0].seq)
    return retire_topics(vnodes.submit, held, request)[0]


def journal_the_root(
    create_topic: Callable[..., tuple[Frontend, CommandReply]],
    front: Frontend,
    topic: TopicName,
    bits: int,
    command_fun: CommandFun,
) -> tuple[Frontend, CommandReply]:
    """[TDY-34] Create a topic, and note in its journal entry which range id it has got."""
    after, reply = create_topic(front, topic, bits, command_fun)
    if not isinstance(reply, Created) or not reply.range_ids or after.journal == front.journal:
        return after, reply
    if root := reply.range_ids[0].seq:
        after = replace(after, journal=(*(front.journal or ()), CreatedAt(topic, bits, root)))
    return after, reply


def journal_deleted_roots(before: Frontend, after: Frontend) -> Frontend:
    """[TDY-34] Note in each new journal entry of a deletion which topic it has deleted."""
    if before.journal is None or after.journal is None:
        return after
    added = tuple(
        DeletedAt(entry.topic, _root_of(before.view, entry.topic))
        if isinstance(entry, DeleteTopic)
        else entry
        for entry in after.journal[len(before.journal) :]
    )
    return replace(after, journal=(*before.journal, *added))


def _root_of(view: View, topic: TopicName) -> Sequence:
    listed = ranges_of(metadata_of(view, topic), topic)
    return listed[0][0].seq if listed else Sequence(0)


def _floors(metadata: Metadata) -> Map[TopicName, Sequence]:
    """Return a vnode's floor, as the value to which each topic has raised it."""
    return metadata.next_range_seq if isinstance(metadata, RememberingMetadata) else Map()


def _with_floor(view: View, topic: TopicName, floor: Sequence) -> View:
    old = metadata_of(view, topic)
    floors = _floors(old).set(topic, max(floor, _floors(old).get(topic, floor)))
    parts = old.topics, old.ranges, old.segments, old.committed, old.migrating
    return _with_metadata(view, topic, RememberingMetadata(*parts, floors))


def _without_commits(view: View, topic: TopicName) -> View:
    metadata = metadata_of(view, topic)
    others = Map(pair for pair in metadata.committed.items() if pair[0][1] != topic)
    return _with_metadata(view, topic, replace(metadata, committed=others))


def _with_root(view: View, topic: TopicName, root: Sequence) -> View:
    """Give the only range of a new topic another id."""
    metadata, first = metadata_of(view, topic), RangeId(topic, Sequence(0))
    counted = replace(metadata.topics[topic], next_range_seq=Sequence(root + 1))
    ranges = metadata.ranges.delete(first).set(RangeId(topic, root), metadata.ranges[first])
    topics = metadata.topics.set(topic, counted)
    return _with_metadata(view, topic, replace(metadata, topics=topics, ranges=ranges))


def _with_metadata(view: View, topic: TopicName, metadata: Metadata) -> View:
    owner = vnodes.route(view, topic)
    return view if owner is None else replace(view, vnodes=view.vnodes.set(owner, metadata))
