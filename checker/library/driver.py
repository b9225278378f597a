"""Runs the network of a `Cluster`: it picks the order of messages, and fires the timers."""

from collections import deque
from random import Random

from malachi_model.checker.library.requests import Pending
from malachi_model.checker.model.network.invariants.judge import Judge
from malachi_model.checker.model.network.simulator.actions import (
    Action,
    Ask,
    Deliver,
    Drop,
    Elapse,
    Fire,
    MessageId,
)
from malachi_model.checker.model.network.simulator.nodes import Layout, Roles
from malachi_model.checker.model.network.simulator.transport import Network, Played
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.messages import Operate, Operation, Response
from malachi_model.reference.target.values import Address, Membership, RequestId, Segment, Topic
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.vocabulary import Broker, RangeId, TopicName, VnodeId

TICK_MS = 100
"""How much time passes before each round of timers."""
REMEMBERED_STEPS = 2_000
"""How many of the latest steps can be drawn."""
QUIET_ROUNDS = 4
"""A coordinator needs two rounds to act, and a third if it has to learn of a vnode first."""
MOST_ROUNDS = 1_000
MOST_MESSAGES = 10_000_000


class Driver:
    """A network with clients. It knows no rule of the protocol."""

    def __init__(self, layout: Layout, roles: Roles, seed: int, *, is_judged: bool) -> None:
        self.network = Network(layout, roles, remembers=False)
        self.dice = Random(seed)  # noqa: S311 - it has to repeat
        self.judge = Judge(self.network) if is_judged else None
        self.steps: deque[Played] = deque(maxlen=REMEMBERED_STEPS)
        self.seen_by_clients: list[Ask | Response] = []
        self.roots: dict[RangeId, RangeId] = {}
        """The first range of the topic of each range, which outlives the topic's deletion."""
        self.cut_off: frozenset[Address] = frozenset()
        self._pending: dict[Address, tuple[RequestId, Pending]] = {}
        self._requests = 0

    def do(self, action: Action) -> None:
        """Carry out an action. If the run is judged, raise AssertionError at a breach."""
        played = self.network.do(action)
        self.steps.append(played)
        message = played.message
        if isinstance(action, Ask):
            self.seen_by_clients.append(action)
        elif isinstance(message, Response) and isinstance(action, Deliver):
            self._receive(message)
        elif isinstance(message, Operate):
            for topic in self.topics():
                ranges = topic.metadata.ranges
                self.roots.update((each, min(ranges)) for each in ranges if each not in self.roots)
        for breach in self.judge.observe(played) if self.judge else ():
            raise AssertionError(f"{breach.harm}. This violates {breach.invariant}.")

    def _receive(self, response: Response) -> None:
        request, pending = self._pending.get(response.request.client, (None, None))
        if pending is not None and request == response.request:
            del self._pending[response.request.client]
            pending._answer = response.result  # noqa: SLF001 - only the driver answers
            self.seen_by_clients.append(response)

    def submit(self, operation: Operation, frontend: Address | None, role: str = "p") -> Pending:
        """Let an idle client send a request, to the given frontend or to any that it reaches."""
        if frontend is None:
            frontends = self.network.layout.frontends
            away = self.network.stopped | self.cut_off
            frontend = self.dice.choice([it for it in frontends if it not in away] or frontends)
        # A client has one request at a time.
        names = (f"{role}{number}" for number in range(1, len(self._pending) + 2))
        client = next(name for name in names if name not in self._pending)
        self._requests += 1
        request, pending = RequestId(client, self._requests), Pending(operation)
        self._pending[client] = request, pending
        self.do(Ask(request, frontend, operation))
        return pending

    def wait_for(self, pending: Pending) -> None:
        """Deliver messages and fire timers until a request is answered or has timed out."""
        self.deliver_all()
        for _ in range(self.network.layout.settings.timeout):
            if pending.is_done:
                return
            self.play_round()
        # Its frontend is down, and the client gives up.
        self._pending = {name: it for name, it in self._pending.items() if it[1] is not pending}

    def deliver(self, message_id: MessageId, *, is_repeated: bool = False) -> None:
        """Let a message arrive, unless a partition is in its way."""
        nodes = self.network.nodes
        is_between_nodes = message_id.sender in nodes and message_id.to in nodes
        if is_between_nodes and not self._reaches(message_id.sender, message_id.to):
            self.do(Drop(message_id))
        else:
            self.do(Deliver(message_id, is_repeated))

    def deliver_all(self) -> None:
        """Let messages arrive, in an order that the seed decides, until none is left."""
        in_flight = self.network.in_flight
        for _ in range(MOST_MESSAGES):
            if not in_flight:
                return
            # A choice among all would take time that grows with the square of their number.
            oldest = [each for each, _ in zip(in_flight, range(8), strict=False)]
            self.deliver(self.dice.choice(oldest))
        raise RuntimeError(f"the nodes are still talking after {MOST_MESSAGES:,} messages")

    def suspects_of(self, node: Address) -> frozenset[Broker]:
        """Return the brokers that a right failure detector reports to a node."""
        return frozenset(
            broker
            for broker in self.network.layout.brokers
            if broker in self.network.stopped or not self._reaches(node, broker)
        )

    def _reaches(self, sender: Address, to: Address) -> bool:
        return (sender in self.cut_off) == (to in self.cut_off)

    def play_round(self) -> None:
        """Let time pass, fire the timer of each running node, and deliver all that follows."""
        self.do(Elapse(TICK_MS))
        for node in self.network.nodes:
            if node not in self.network.stopped:
                self.do(Fire(node, self.suspects_of(node)))
        self.deliver_all()

    def settle(self) -> None:
        """Play rounds until no request is under way, and no disk or vnode changes any more."""
        self.deliver_all()
        # A transfer that was lost is tried again only when a coordinator has waited for it.
        quiet_rounds = QUIET_ROUNDS + self.network.layout.settings.healing_patience
        quiet = 0
        for _ in range(MOST_ROUNDS):
            before = self._lasting_state()
            self.play_round()
            is_busy = any(
                isinstance(it, Frontend) and it.jobs for it in self.network.nodes.values()
            )
            quiet = quiet + 1 if before == self._lasting_state() and not is_busy else 0
            if quiet == quiet_rounds:
                return

    def _lasting_state(self) -> list[object]:
        layout, nodes = self.network.layout, self.network.nodes
        return [nodes[name] for name in (*layout.brokers, *layout.settings.tokens)]

    def _vnodes(self) -> list[Vnode]:
        return [node for node in self.network.nodes.values() if isinstance(node, Vnode)]

    def membership(self) -> Membership:
        """Return the newest membership that a vnode has."""
        return max((vnode.membership for vnode in self._vnodes()), key=lambda each: each.version)

    def proposed_heads(self, topic: TopicName) -> list[Segment]:
        """Return the heads that a topic's vnode has proposed, and has not opened or dropped."""
        return [
            vnode.proposals[range_id].head
            for vnode in self._vnodes()
            for range_id in sorted(vnode.proposals)
            if range_id.topic == topic and topic in vnode.entries
        ]

    def joined_vnodes(self) -> frozenset[VnodeId]:
        """Return the vnodes that are on the ring of any vnode. The others are spare."""
        vnodes = self._vnodes()
        return frozenset(name for vnode in vnodes for name in vnode.ring)

    def topics(self) -> list[Topic]:
        """Return what the vnodes list, by name. A topic in a handover is with its old vnode."""
        vnodes = self._vnodes()
        handed = [it.entries for vnode in vnodes for it in vnode.handovers.values()]
        found = {
            name: entry.topic
            for entries in (*handed, *(vnode.entries for vnode in vnodes))
            for name, entry in entries.items()
        }
        return [found[name] for name in sorted(found)]
