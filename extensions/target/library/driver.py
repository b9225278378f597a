"""Runs the network of a `Cluster`: it picks the order of messages, and fires the timers."""

from collections import Counter, deque
from random import Random

from malachi_model.checker.library.requests import Pending
from malachi_model.extensions.target.model.invariants.invariant_checker import InvariantChecker
from malachi_model.extensions.target.model.invariants.truth import Violation
from malachi_model.extensions.target.model.simulator.actions import (
    Action,
    Ask,
    Deliver,
    Drop,
    Elapse,
    Fire,
    Interruption,
    MessageId,
)
from malachi_model.extensions.target.model.simulator.nodes import Layout, Roles
from malachi_model.extensions.target.model.simulator.transport import Network, Played
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.messages import (
    Operate,
    Operation,
    Response,
    Result,
    Unavailable,
)
from malachi_model.reference.target.values import Address, Membership, RequestId, Segment, Topic
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.vocabulary import Broker, RangeId, TopicName, VnodeId

TICK_MS = 100
"""How much time passes before each round of timers."""
REMEMBERED_STEPS = 2_000
"""How many of the latest steps can be drawn."""
QUIET_ROUNDS = 4
"""A coordinator needs two rounds to act, and a third if it has to learn of a vnode first."""
MOST_RETRIES = 20
"""After so many retries of its client, the application gives up."""
MOST_ROUNDS = 1_000
MOST_MESSAGES = 10_000_000


def _raise_first(violations: list[Violation]) -> None:
    if violations:
        raise AssertionError(f"{violations[0].harm}. This violates {violations[0].invariant}.")


class Driver:
    """A network with clients. It knows no rule of the protocol."""

    def __init__(self, layout: Layout, roles: Roles, seed: int, *, is_judged: bool) -> None:
        self.network = Network(layout, roles, remembers=False)
        self.dice = Random(seed)  # noqa: S311 - it has to repeat
        self.checker = InvariantChecker(self.network) if is_judged else None
        self.steps: deque[Played] = deque(maxlen=REMEMBERED_STEPS)
        self.seen_by_clients: list[Ask | Response] = []
        self.roots: dict[RangeId, RangeId] = {}
        """The first range of the topic of each range, which outlives the topic's deletion."""
        self.cut_off: frozenset[Address] = frozenset()
        self._pending: dict[Address, Pending] = {}
        self._retries: dict[Address, int] = {}
        """How often each client has retried its latest operation."""
        self._endings: dict[Address, Interruption | None] = {}
        """How the last request of each client's previous operation has ended."""
        self._requests = 0

    def do(self, action: Action) -> None:
        """Carry out an action. If the run is judged, raise AssertionError at a violation."""
        played = self.network.do(action)
        self.steps.append(played)
        message = played.message
        if isinstance(action, Ask) and not action.is_retry:
            self.seen_by_clients.append(action)
        elif isinstance(message, Operate):
            for topic in self.topics():
                ranges = topic.metadata.ranges
                self.roots.update((each, min(ranges)) for each in ranges if each not in self.roots)
        if self.checker:
            _raise_first(self.checker.observe(played))
        if isinstance(message, Response) and isinstance(action, Deliver):
            name = message.request.client
            if name in self._pending and self.network.sessions[name].ask.request == message.request:
                self._end_request(name, None)

    def _end_request(self, name: Address, after: Interruption | None) -> None:
        """Tell a client how its request has ended, and carry out what it decides."""
        session = self.network.sessions[name]
        if self.checker:
            _raise_first(self.checker.end_request(name, [after]))
        _, output = session.end(self.network.client, after)
        if isinstance(output, Operation) and self._retries[name] < MOST_RETRIES:
            self._retries[name] += 1
            request, frontend = self._next_request(name), self._any_frontend()
            self.do(Ask(request, frontend, session.ask.operation, after, is_retry=True))
            return
        result = output if isinstance(output, Result) else Unavailable()
        self._pending.pop(name)._answer = result  # noqa: SLF001 - only the driver answers
        self._endings[name] = after
        # In a history, a call whose outcome nobody has reported stays open.
        if after is None or result != Unavailable():
            self.seen_by_clients.append(Response(session.first, result))

    def interrupt(self, pending: Pending, interruption: Interruption) -> None:
        """Let the client that waits for a request time out or restart. Raises ValueError."""
        for name, waiting in self._pending.items():
            if waiting is pending:
                self._end_request(name, interruption)
                return
        raise ValueError("no client of this cluster is waiting for that request")

    def submit(self, operation: Operation, frontend: Address | None, role: str = "p") -> Pending:
        """Let an idle client send a request, to the given frontend or to any that it reaches."""
        frontend = frontend or self._any_frontend()
        # A client has one request at a time.
        names = (f"{role}{number}" for number in range(1, len(self._pending) + 2))
        client = next(name for name in names if name not in self._pending)
        pending = self._pending[client] = Pending(operation)
        self._retries[client] = 0
        self.do(Ask(self._next_request(client), frontend, operation, self._endings.get(client)))
        return pending

    def _next_request(self, client: Address) -> RequestId:
        self._requests += 1
        return RequestId(client, self._requests)

    def _any_frontend(self) -> Address:
        frontends = self.network.layout.frontends
        away = self.network.stopped | self.cut_off
        return self.dice.choice([name for name in frontends if name not in away] or frontends)

    def wait_for(self, pending: Pending) -> None:
        """Deliver messages and fire timers until the client has a result, or gives up."""
        name = next(name for name, waiting in self._pending.items() if waiting is pending)
        self.deliver_all()
        rounds: Counter[RequestId] = Counter()
        while not pending.is_done:
            request = self.network.sessions[name].ask.request
            if rounds[request] < self.network.layout.settings.timeout:
                rounds[request] += 1
                self.play_round()
            else:  # Its frontend is down.
                self._end_request(name, "timeout")
                self.deliver_all()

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
