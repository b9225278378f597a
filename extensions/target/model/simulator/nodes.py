"""The nodes of a cluster: which role each runs, how it begins, and what a fault leaves of it.

A node is an immutable state, and its role is a pure function from that state and an event to a new
state and some messages. A fault is therefore a function on states too. For example, `crashed` keeps
only the fields that the role declares as `DURABLE`.

A *revision* is a released version of the protocol. `module_in` and `class_in` return a role's
module or class as it was in that revision.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, assert_never

from malachi_model.extensions.target.model.simulator.actions import DamageCopy, LoseDisk, Restart
from malachi_model.extensions.target.model.simulator.revisions import (
    FIRST,
    LATEST,
    class_in,
    module_in,
    why_unknown,
)
from malachi_model.reference.target import client as clients
from malachi_model.reference.target import coordinator, frontend, ring, store, topics, vnode
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.events import Damage, Delivery, Start, Tick
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.messages import Entry, Message, Sends
from malachi_model.reference.target.store import Copy, Store
from malachi_model.reference.target.values import Address, Disk, Log, Settings, Span, Topic
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, SegmentId, TopicName

NAME = re.compile(r"[A-Za-z0-9_-]{1,64}")
"""The form of the name of a node or a client."""

Node = Frontend | Store | Vnode | Coordinator
Event = Delivery[Message] | Tick | Start | Damage


@dataclass(frozen=True, slots=True)
class Roles:
    """The step function of each role. A defect, or a user's own role, replaces one of them."""

    frontend: Callable[[Frontend, Any], tuple[Frontend, Sends]] = frontend.step
    store: Callable[[Store, Any], tuple[Store, Sends]] = store.step
    vnode: Callable[[Vnode, Any], tuple[Vnode, Sends]] = vnode.step
    coordinator: Callable[[Coordinator, Any], tuple[Coordinator, Sends]] = coordinator.step
    client: Callable[[clients.Client, Any], clients.Stepped] = clients.step

    def step(self, node: Node, event: Event) -> tuple[Node, Sends]:
        """Let a node take one step."""
        if isinstance(node, Store):  # `match` would be several times slower.
            return self.store(node, event)
        if isinstance(node, Frontend):
            return self.frontend(node, event)
        if isinstance(node, Vnode):
            return self.vnode(node, event)
        return self.coordinator(node, event)

    def step_at(self, _name: Address, node: Node, event: Event) -> tuple[Node, Sends]:
        """Let the node of this name take one step. Only a role in another process needs a name."""
        return self.step(node, event)


def roles_in(revision: int) -> Roles:
    """Return the roles of a revision that exists."""
    return Roles(
        *(module_in(revision, role).step for role in (frontend, store, vnode, coordinator))
    )


@dataclass(frozen=True, slots=True)
class OldTopic:
    """A topic that exists when a run begins, and all of whose records have expired."""

    name: TopicName
    bits: int = 4
    next_offset: int = 0
    next_segment: int = 0


@dataclass(frozen=True, slots=True)
class Layout:
    """The nodes of a cluster. The settings name its first brokers and its vnodes."""

    settings: Settings
    frontends: tuple[Address, ...] = ("f1",)
    coordinators: tuple[Address, ...] = ("c1",)
    topics: tuple[OldTopic, ...] = ()
    newcomers: tuple[Disk, ...] = ()
    """The disks of stores that run, and that no role knows until an `AddBroker` names them."""
    revision: int = LATEST
    """The revision of the protocol that the nodes speak."""

    def __post_init__(self) -> None:
        if (reason := why_unknown(self.revision)) is not None:
            raise ValueError(reason)
        if self.newcomers and self.revision == FIRST:
            raise ValueError(f"no broker can join in revision {FIRST}: name revision {LATEST}")

    @property
    def disks(self) -> tuple[Disk, ...]:
        """The first disk of each store."""
        return self.settings.first_disks + self.newcomers

    @property
    def brokers(self) -> tuple[Broker, ...]:
        """The names of the stores."""
        return tuple(disk.broker for disk in self.disks)


def first_nodes(layout: Layout) -> dict[Address, Node]:
    """Return the state of each node of a cluster that has just been formed."""
    settings, revision = layout.settings, layout.revision
    first_state = module_in(revision, vnode).first_state
    owner_of, apply = module_in(revision, ring).owner_of, module_in(revision, topics).apply
    vnodes = {name: first_state(settings, name) for name in sorted(settings.tokens)}
    for old in layout.topics:
        # Create the topic at the vnode that owns its name. Its one range gets a log without any
        # segment, which goes on from the old topic's offset and segment number.
        owner = vnodes[owner_of(settings, settings.first_ring, old.name)]
        topic, _ = apply(Topic(old.name), CreateTopic(old.name, old.bits))
        logs = Map((root, Log(old.next_offset, (), old.next_segment)) for root in topic.logs)
        entries = owner.entries.set(old.name, Entry(replace(topic, logs=logs)))
        vnodes[owner.name] = replace(owner, entries=entries)
    nodes: dict[Address, Node] = {name: Frontend(settings) for name in layout.frontends}
    nodes.update((disk.broker, Store(settings, disk)) for disk in layout.disks)
    nodes.update(vnodes.items())
    nodes.update((name, Coordinator(settings)) for name in layout.coordinators)
    return nodes


def crashed(node: Node, revision: int = LATEST) -> Node:
    """Return what a crash leaves of a node: its settings, and the fields that are durable."""
    durable = class_in(revision, node.__class__).DURABLE
    return node.__class__(node.settings, **{name: getattr(node, name) for name in durable})


def with_blank_disk(node: Store, revision: int = LATEST) -> Store:
    """Return a store whose disk has been replaced by an empty one."""
    blank: Store = module_in(revision, store).blank(node.settings, node.disk.broker)
    return blank


def after_fault(
    fault: Restart | LoseDisk | DamageCopy, node: Node, fresh_id: int, revision: int = LATEST
) -> tuple[Node, Event]:
    """Return what a fault leaves of a node, and the event with which the node goes on.

    Only a store that starts with an empty disk uses `fresh_id`, as the id of that disk.
    """
    match fault:
        case Restart():
            return crashed(node, revision), Start(fresh_id)
        case LoseDisk():
            assert isinstance(node, Store)
            return with_blank_disk(node, revision), Start(fresh_id)
        case DamageCopy(_, segment_id):
            assert isinstance(node, Store)
            return with_erased_copy(node, segment_id), Damage(segment_id)
        case _:
            assert_never(fault)


def with_erased_copy(node: Store, segment_id: SegmentId) -> Store:
    """Return a store that has lost the records and the fence of a copy, and is not told yet."""
    copy = node.copies[segment_id]
    # What is left is an empty, open copy. It only remembers the replica move that it was made for.
    erased = Copy(Span(copy.span.start), move=copy.move)
    return replace(node, copies=node.copies.set(segment_id, erased))
