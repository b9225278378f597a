"""Random walks of the machine that real servers can take too.

The machine delivers messages in any order, and a real cluster does not. So these walks keep to
three rules. A message within a node arrives at once. A message between two nodes arrives after the
earlier ones on its link. And a step that the machine takes at once, although it asks other nodes,
happens only while nothing else is under way to or from its node.
"""

from collections import Counter
from collections.abc import Iterator
from random import Random
from typing import TYPE_CHECKING, NamedTuple, cast

from malachi_model.checker.model.malachi.calls.todays_rules import todays_rules_with
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import Action, State, Step, initial
from malachi_model.reference.releases import Release

if TYPE_CHECKING:
    from malachi_model.reference.machine.rules import Rules

NODES = 3
BUDGET: dict[Action, int] = {
    actions.produce: 6,
    actions.consume: 3,
    actions.refresh: 3,
    actions.roll: 3,
    actions.expire: 1,
    actions.restart: 1,
}
AFTER_A_REFRESH = (actions.roll, actions.expire)
"""The machine's coordinator reads the control plane first, and a real one reads its node's view."""
MOST_STEPS = 60

type Link = tuple[str, str]


class Stride(NamedTuple):
    """A step of a walk, and the state once the messages within its node have arrived."""

    step: Step
    link: Link | None
    """The link on which its message arrives. None for a request, a timer or a fault."""
    state: State


def node_of(name: str) -> str:
    """Return the node of a frontend or a broker: n1 for f1 and for b1."""
    return f"n{name[1:]}"


def link_of(message: Step) -> Link | None:
    """Return the link that a message crosses, or None if it stays on its node."""
    here = node_of(message.frontend)
    match message.action, message.arguments:
        case actions.replicate, (batch, _, follower):
            ends = node_of(batch.primary), node_of(follower)
        case actions.fence, (head,):
            ends = here, node_of(head.primary)
        case actions.seal, (head, *_):
            ends = node_of(head.primary), here
        case _:
            return None
    return None if ends[0] == ends[1] else ends


class Walk:
    """One walk, which yields its strides. Each segment has the next node for its primary."""

    def __init__(self, release: Release, seed: str) -> None:
        rules = cast("Rules", todays_rules_with((), release=release))
        sizes = {"frontends": NODES, "brokers": NODES, "primaries": NODES}
        self._state = initial(rules, is_today=True, wait=True, **sizes)
        self._random = Random(seed)  # noqa: S311 - no secret
        self._left = Counter(BUDGET)
        self._under_way: list[Step] = []
        """The messages between nodes, oldest first."""

    def __iter__(self) -> Iterator[Stride]:
        for _ in range(MOST_STEPS):
            steps = [*self._arrivals(), *self._spontaneous_steps()]
            self._random.shuffle(steps)
            step = next((it for it in steps if actions.take(self._state, it)), None)
            if step is None:
                return
            self._left[step.action] -= 1
            if step.action in AFTER_A_REFRESH:
                yield self._take(step._replace(action=actions.refresh))
            if actions.take(self._state, step):
                yield self._take(step)

    def _arrivals(self) -> Iterator[Step]:
        links = [link_of(message) for message in self._under_way]
        for place, (message, link) in enumerate(zip(self._under_way, links, strict=True)):
            # The machine's follower answers within the step, so the way back has to be free too.
            is_blocked = message.action is actions.replicate and link and link[::-1] in links
            if link not in links[:place] and not is_blocked:
                yield message

    def _spontaneous_steps(self) -> Iterator[Step]:
        state = self._state
        busy = {node for message in self._under_way for node in link_of(message) or ()}
        primaries = {node_of(it.replica_set[0]) for it in state.metadata.segments.values()}
        for frontend, front in sorted(state.frontends.items()):
            node = node_of(frontend)
            for action in (action for action in BUDGET if self._left[action] > 0):
                reads_own_copies = action is actions.consume and primaries <= {node}
                asks_nobody = action is actions.produce or reads_own_copies
                # The real clock stands still too, so a real node would not send its fence again.
                repeats_a_fence = action is actions.roll and front.rolling
                # A real primary would take a late answer for one about a removed copy's successor.
                removes_too_early = action is actions.expire and busy
                if (asks_nobody or node not in busy) and not (repeats_a_fence or removes_too_early):
                    arguments = (b"0",) if action is actions.produce else ()
                    yield Step(action, arguments, frontend, state.restarts[frontend])

    def _take(self, step: Step) -> Stride:
        within_node = [step]
        if step in self._under_way:
            self._under_way.remove(step)
        while within_node:
            before = self._state
            self._state = actions.take(before, within_node.pop(0)) or before
            for message in sorted(self._state.network - before.network, key=str):
                (self._under_way if link_of(message) else within_node).append(message)
        return Stride(step, link_of(step), self._state)
