"""A simulated cluster: its nodes, the messages in flight, and the clocks.

The network makes no choices, and knows no rule of the protocol. Its caller picks each action, and
the network carries it out. For example, for `Deliver` it takes the message out of `in_flight`,
calls the step function of the receiver's role, stores the receiver's new state, and puts what the
receiver sends in flight. A message stays there until an action delivers or drops it, so any delay
and any order is possible.
"""

from dataclasses import dataclass
from typing import NamedTuple, assert_never

from malachi_model.extensions.target.model.simulator.actions import (
    Action,
    Ask,
    DamageCopy,
    Deliver,
    Drop,
    Elapse,
    Envelope,
    Fire,
    LoseDisk,
    MessageId,
    Restart,
    SetClock,
    Stop,
)
from malachi_model.extensions.target.model.simulator.clients import (
    ClientStep,
    Session,
    bypass,
    can_ask,
    session_after,
)
from malachi_model.extensions.target.model.simulator.nodes import (
    Event,
    Layout,
    Node,
    Roles,
    after_fault,
    crashed,
    first_nodes,
)
from malachi_model.extensions.target.model.simulator.revisions import LATEST
from malachi_model.reference.target.events import Delivery, Tick
from malachi_model.reference.target.messages import (
    AddBroker,
    Message,
    Request,
    Response,
    Send,
    Sends,
)
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Address, Disk
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker


@dataclass(slots=True)
class Step:
    """What a role was given, and what it returned."""

    before: Node
    event: Event
    after: Node
    sends: Sends


class Played(NamedTuple):
    """An action that has happened, with what it led to."""

    action: Action
    message: Message | None = None
    """The message that arrived or was lost."""
    node: Address | None = None
    """The node whose state may have changed; None if the action reached no node."""
    before: Node | None = None
    """That node's state before the action."""
    sent: tuple[Envelope, ...] = ()
    step: Step | None = None
    """The step of its role, if it took one. That begins with what a fault has left of the node."""

    @property
    def carried(self) -> Message | None:
        """The message that arrived or was lost, or the request that a client has sent."""
        return self.sent[0].message if self.sent and isinstance(self.action, Ask) else self.message


class Network:
    """The nodes of one cluster, and the messages between them and their clients."""

    def __init__(self, layout: Layout, roles: Roles = Roles(), *, remembers: bool = True) -> None:
        self.layout = layout
        self.roles = roles
        self.nodes = first_nodes(layout)
        self.sessions: dict[Address, Session] = {}
        """Each client that has sent a request. The one that did so last is last."""
        self.stopped: set[Address] = set()
        self.dead: set[Address] = set()
        """Those of the stopped nodes that never start again."""
        self.remembers = remembers
        self.sent: dict[MessageId, Message] = {}
        """Every message so far, if the network `remembers` them. Each can arrive once more."""
        self.in_flight: dict[MessageId, Message] = {}
        """In the order in which they were sent.

        `random.traffic.Traffic` keeps its own lists of these messages. An action that removes
        messages without naming them has to be handled there too, or a run ends in a KeyError.
        """
        self.now = 0
        self.skews: dict[Address, int] = {}
        """How many milliseconds each node's clock is ahead of the true time, `now`."""
        self._counts: dict[tuple[Address, Address, str], int] = {}
        """How many messages were sent so far, by sender, receiver and kind."""
        self._last_disk_id = max(disk.id for disk in layout.disks)

    @property
    def client(self) -> ClientStep:
        """The step function of the clients."""
        return self.roles.client if self.layout.revision == LATEST else bypass

    def install(self, broker: Broker) -> Disk:
        """Add a running, empty store for a broker that an operator may later add to the cluster."""
        disk = Disk(broker, 0)
        self.layout = replace(self.layout, newcomers=(*self.layout.newcomers, disk))
        self.nodes[broker] = Store(self.layout.settings, disk)
        return disk

    def clock_of(self, node: Address) -> int:
        """Return the time that a node's clock shows."""
        return self.now + self.skews.get(node, 0)

    def store_of(self, broker: Broker) -> Store:
        """Return the state of a broker's store."""
        store = self.nodes[broker]
        assert isinstance(store, Store)
        return store

    def is_possible(self, action: Action) -> bool:  # noqa: C901, PLR0911 - one case for each action
        """Whether an action can happen now."""
        if isinstance(action, Deliver):
            return action.id in (self.sent if action.is_old else self.in_flight)
        match action:
            case Drop():
                return action.id in self.in_flight
            case Fire(node) | Stop(node):
                return node in self.nodes and node not in self.stopped
            case Restart(node):
                return node in self.nodes and node not in self.dead
            case SetClock(node):
                return node in self.nodes
            case LoseDisk(broker):
                return broker in self.layout.brokers and broker not in self.dead
            case DamageCopy(broker, segment_id):
                is_running = broker in self.layout.brokers and broker not in self.stopped
                return is_running and segment_id in self.store_of(broker).copies
            case Ask(operation=AddBroker(disk)) if disk.broker not in self.layout.brokers:
                return False  # An operator adds only a broker whose store is running.
            case Ask():
                is_willing = can_ask(self.client, self.sessions.get(action.request.client), action)
                return is_willing and action.frontend in self.layout.frontends
            case Elapse(ms):
                return ms >= 0
            case _:
                assert_never(action)

    def do(self, action: Action) -> Played:  # noqa: PLR0911 - one case for each action
        """Carry out an action that is possible."""
        if isinstance(action, Deliver):  # Most actions are deliveries, so they are tested first.
            return self._deliver(action)
        match action:
            case Fire(node, suspects):
                return self._step(action, node, Tick(self.clock_of(node), suspects))
            case Elapse(ms):
                self.now += ms
                return Played(action)
            case Ask():
                return self._ask(action)
            case Drop():
                return Played(action, self.in_flight.pop(action.id))
            case Stop(node):
                before = self.nodes[node]
                self.nodes[node] = crashed(before, self.layout.revision)
                self.stopped.add(node)
                if action.is_final:
                    self.dead.add(node)
                return Played(action, None, node, before)
            case Restart(node) | LoseDisk(node) | DamageCopy(node):
                self.stopped.discard(node)
                self._last_disk_id += isinstance(action, LoseDisk)
                before = self.nodes[node]
                left, event = after_fault(action, before, self._last_disk_id, self.layout.revision)
                return self._step(action, node, event, left)
            case SetClock(node, skew_ms):
                self.skews[node] = skew_ms
                return Played(action)
            case _:
                assert_never(action)

    def _ask(self, ask: Ask) -> Played:
        """Let a client take its steps, and put its request in flight."""
        name = ask.request.client
        session = session_after(self.client, self.sessions.pop(name, None), ask)
        self.sessions[name] = session
        sends = (Send(ask.frontend, Request(ask.request, session.sent)),)
        return Played(ask, sent=self._send(name, sends))

    def _note_reply(self, response: Response) -> None:
        session = self.sessions.get(response.request.client)
        if session is not None and session.ask.request == response.request:
            self.sessions[response.request.client] = session._replace(reply=response.result)

    def _deliver(self, action: Deliver) -> Played:
        """Hand a message to its receiver. A client or a stopped node takes no step on it."""
        sender, to = action.id.sender, action.id.to
        if action.is_old:  # a duplicate of any earlier message, whether or not that is in flight
            message = self.sent[action.id]
        elif action.is_repeated:  # The message arrives, and a duplicate stays in flight.
            message = self.in_flight[action.id]
        else:
            message = self.in_flight.pop(action.id)
        if to not in self.nodes or to in self.stopped:
            return Played(action, message)
        return self._step(action, to, Delivery(sender, message, self.clock_of(to)))

    def _step(
        self, action: Action, node: Address, event: Event, left: Node | None = None
    ) -> Played:
        """Let a node take a step: from its state, or from what a fault has `left` of it."""
        before = self.nodes[node]
        given = before if left is None else left
        after, sends = self.roles.step_at(node, given, event)
        self.nodes[node] = after
        sent = () if sends == () else self._send(node, sends)
        arrived = event.message if type(event) is Delivery else None
        step = Step(given, event, after, sends)
        return tuple.__new__(Played, (action, arrived, node, before, sent, step))  # see `_send`

    def _send(self, sender: Address, sends: Sends) -> tuple[Envelope, ...]:
        """Put a node's messages in flight. Each gets the next number of its kind on its link."""
        envelopes, counts = [], self._counts
        for to, message in sends:
            kind = type(message).__name__
            link = (sender, to, kind)
            counts[link] = number = counts.get(link, 0) + 1
            # This is the hottest loop of a run. `tuple.__new__` builds the same named tuples as
            # their constructors do, in half the time.
            message_id = tuple.__new__(MessageId, (sender, to, kind, number))
            self.in_flight[message_id] = message
            if self.remembers:
                self.sent[message_id] = message
            if type(message) is Response:
                self._note_reply(message)
            envelopes.append(tuple.__new__(Envelope, (message_id, message)))
        return tuple(envelopes)
