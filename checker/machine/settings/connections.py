"""The setting `in_order=1`, with which the machine's messages travel as on Malachi's connections.

The frontend f1 and the broker b1 are one node, n1. A *link* is one direction between two nodes, and
keeps its order. For example, if b1 has forwarded rec-1 and then rec-2 to b2, then rec-2 cannot
arrive first. And f2 cannot read from b1 before both have arrived, since the answer would be behind
them. `delay_of` has the rules.

The traced search keeps the network itself, so such a budget gets the plain search.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple, Self

from malachi_model.checker.machine.user_code.layers import Layer
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import Action, State, Step, require
from malachi_model.spec.additions import NOTHING
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Broker, Segment

IN_ORDER = "in_order"
PASSES = (actions.fail_over, actions.seal_orphans, actions.heal)
OF_A_PASS = (actions.fence_next, actions.seal_highest, actions.relist)
"""The later steps of a coordinator's pass. They are no messages in Malachi, and cross no link."""
TO_OWN_NODE = (actions.install, actions.retry)
WITHIN_A_NODE = "only a fence and its answer can be slow within a node"

type Link = tuple[str, str]


class Delay(NamedTuple):
    """Why a step cannot be taken yet."""

    reason: str
    first: Step
    """A message that has to arrive before it."""


@dataclass
class InOrder(State):
    """A state that knows in which order its messages were sent."""

    sent: tuple[Step, ...] = ()
    """Sorted by link, and then by age. So states do not differ in the order between two links."""

    def begin(self, step: Step) -> Self:
        """Also forget a message that nobody hears any more, since that gets no call of `do`."""
        after = super().begin(step)
        if step.restarts != self.restarts[step.frontend] and step.action in actions.TO_FRONTENDS:
            after.sent = tuple(it for it in self.sent if it != step)
        return after

    def send(self, action: Action, *arguments: object, **named: object) -> None:
        """Put a message behind the others of its link."""
        before = self.network
        super().send(action, *arguments, **named)
        self.sent = tuple(sorted((*self.sent, *(self.network - before)), key=_lane_of))

    def do(self, action: Action, *arguments: object) -> object:
        """Perform an action. If it is the step's own, no message may have to arrive first."""
        step = self.step
        if action is not step.action:
            return super().do(action, *arguments)
        self.sent = tuple(it for it in self.sent if it in self.network or it == step)
        require(delay_of(self, step) is None)
        self.sent = tuple(it for it in self.sent if it != step)
        if action is actions.lose:
            self._lose_the_rest(step.arguments[0])
        result = super().do(action, *arguments)
        self.sent = tuple(it for it in self.sent if it in self.network)
        # A primary that is down hears no follower's answer.
        self.holders = Map({it: n for it, n in self.holders.items() if it.primary in self.live})
        return result

    def _lose_the_rest(self, lost: Step) -> None:
        """A connection breaks in both directions, and a pass ends with all its later steps."""
        if link := link_of(lost):
            self.network -= {it for it in self.sent if link_of(it) in {link, link[::-1]}}
        elif lost.action in OF_A_PASS:
            steps = (it for it in self.sent if it.action in OF_A_PASS)
            self.network -= {it for it in steps if it.frontend == lost.frontend}


LAYER = Layer((InOrder,), NOTHING, ())


def node_of(name: str) -> str:
    """Return the node of a frontend or a broker: n1 for f1 and for b1."""
    return f"n{name[1:]}"


def link_of(message: Step) -> Link | None:
    """Return the link of a message, whose ends may be one node. None if it has no link."""
    here = node_of(message.frontend)
    match message.action, message.arguments:
        case actions.replicate, (batch, _, follower):
            return node_of(batch.primary), node_of(follower)
        case ((actions.append | actions.fence), (request,)):
            return here, node_of(request.primary)
        case ((actions.acknowledge | actions.refuse | actions.seal), (request, *_)):
            return node_of(request.primary), here
        case _:
            return (here, here) if message.action in TO_OWN_NODE else None


def arrives_at_once(message: Step) -> bool:
    """Return whether a message stays on its node, and is no fence or answer to one."""
    return _stays_on_its_node(message) and message.action not in {actions.fence, actions.seal}


def _stays_on_its_node(message: Step) -> bool:
    link = link_of(message)
    return link is not None and link[0] == link[1]


def _lane_of(message: Step) -> tuple[str, ...]:
    return link_of(message) or (message.frontend,)


def delay_of(state: InOrder, step: Step) -> Delay | None:
    """Return why a step has to wait for a message, if it has to."""
    return next(_delays(state, step), None)


def _delays(state: InOrder, step: Step) -> Iterator[Delay]:
    if local := next(filter(arrives_at_once, state.sent), None):
        if local != step:
            yield Delay(WITHIN_A_NODE, local)
        return
    if step.action is actions.lose and _stays_on_its_node(step.arguments[0]):
        yield Delay("nothing is lost within a node", step.arguments[0])
    if link := link_of(step):
        if (first := _first_on(state, link)) and first != step:
            yield Delay("a connection keeps the order of its messages", first)
        if step.action is actions.replicate and (ahead := _ahead_of_answer(state, link)):
            yield Delay("a follower's answer cannot overtake a message on its connection", ahead)
    if step.action in (*PASSES, *OF_A_PASS):
        own = (it for it in state.sent if it.frontend == step.frontend and it.action in OF_A_PASS)
        if (first := next(own, step)) != step:
            yield Delay("a coordinator takes the steps of its passes one by one", first)
    yield from _delays_of_calls(state, step)


def _ahead_of_answer(state: InOrder, link: Link) -> Step | None:
    """Return a message that is ahead of a follower's answer, on its way to the frontend."""
    primary, follower = link
    back = _first_on(state, (follower, primary))
    # Two nodes may forward batches to each other, and one of those has to go first.
    if back and back.action is not actions.replicate:
        return back
    own = [it for it in state.sent if link_of(it) == (primary, primary)]
    return own[0] if any(it.action is actions.seal for it in own) else None


def _delays_of_calls(state: InOrder, step: Step) -> Iterator[Delay]:
    here = node_of(step.frontend)
    for there in map(node_of, _brokers_called(state, step)):
        ahead = _first_on(state, (here, there)), _first_on(state, (there, here))
        for first in filter(None, ahead):
            # A restarted frontend is a new process, to which its own store has sent nothing.
            is_own_answer = here == there and first.action is actions.seal
            if not (step.action is actions.restart and is_own_answer):
                yield Delay("a call cannot overtake a message on its connection", first)


def _first_on(state: InOrder, link: Link) -> Step | None:
    return next((it for it in state.sent if link_of(it) == link), None)


def _brokers_called(state: State, step: Step) -> Iterable[Broker]:  # noqa: PLR0911 - one case for each action
    """Return the brokers whose answers an action may need within its own step."""
    recorded = state.metadata.segments
    known = state.rules.metadata(state.frontends[step.frontend]).segments
    # A refresh replays the journal, which can keep an expired segment in the view.
    listed = [*recorded.values(), *(it for name, it in known.items() if name not in recorded)]
    active = [it for it in listed if it.length is None]
    match step.action.__name__, step.arguments:
        case "fence_next", (_, unfenced, _):
            return [unfenced[0][1]]
        case "fail_over", (suspect,):
            return [it for it in _replicas(active) if it != suspect]
        case "seal_orphans", _:
            return _replicas(active)
        case (("refresh" | "restart"), _):
            # A leader may ask all replicas how far consumers can read.
            led = (it for it in active if node_of(it.replica_set[0]) == node_of(step.frontend))
            return [*(it.replica_set[0] for it in active), *_replicas(led)]
        case "produce", _:
            return [Broker(f"b{step.frontend[1:]}")]
        case (("expire" | "lapse" | "drop" | "retain"), _):
            return _replicas(it for it in listed if it.length is not None)
        case (("consume" | "split" | "merge" | "close"), _):
            # A frontend keeps the head that it has opened, even if its view does not list that.
            heads = state.frontends[step.frontend].heads.values()
            sets = [it.replica_set for it in known.values()] + [it.replica_set for it in heads]
            return [replicas[0] for replicas in sets]
        case (("write" | "heal" | "trim"), _):
            return state.constants.brokers
        case _:
            return ()


def _replicas(segments: Iterable[Segment]) -> list[Broker]:
    return [broker for segment in segments for broker in segment.replica_set]
