"""The loop of the covering search.

A state has a ghost, the messages sent so far, and a set of states for each node. It stands for
every combination of these node states. It *covers* a state with the same ghost whose messages and
sets are all within its own: it can do whatever that one can, so that one is dropped.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count
from operator import eq, or_
from typing import TYPE_CHECKING, NamedTuple

from malachi_model.checker.search.covering.node_sets import Attention, NodeSets
from malachi_model.checker.search.covering.system import Bits, Ghosts, Phase, System

if TYPE_CHECKING:
    from random import Random


class Move(NamedTuple):
    """A step of one node that a judge sees, or that sends something new."""

    place: int
    """The index of the node."""
    label: Bits
    targets: Bits


@dataclass(slots=True, eq=False)
class State:
    """A state of the search, and how it was reached."""

    ghost: int
    sent: Bits
    sets: tuple[Bits, ...]
    parent: "State | None" = None
    move: Move | None = None
    depth: int = 0
    past: Bits = 1
    """The ghosts on the way to it, and to the states that were joined with it."""
    is_covered: bool = False

    def path(self) -> list["State"]:
        """Return the states from the first to this one."""
        path = [self]
        while (parent := path[-1].parent) is not None:
            path.append(parent)
        return path[::-1]


class Turn(NamedTuple):
    """One node's part in settling a state."""

    node: Hashable
    before: Bits
    """Its states until then; none if it is stateless."""
    inbox: Bits
    news: Bits


def node_sets(system: System, watch: Callable[[], None] = lambda: None) -> list[NodeSets]:
    """Return the tables of a system's nodes, which any number of graphs can share."""
    return [NodeSets(system, name, watch) for name in system.first_states]


class Graph:
    """The states and moves of a system. A wide graph also has some that cannot happen."""

    def __init__(
        self, system: System, nodes: Sequence[NodeSets], ghosts: Ghosts, *, is_wide: bool = False
    ) -> None:
        self.system, self.nodes, self.ghosts, self.is_wide = system, nodes, ghosts, is_wide
        self._attentions: dict[Phase, Attention] = {}
        self._contexts: dict[int, tuple[Bits, Attention]] = {}

    def context(self, ghost: int) -> tuple[Bits, Attention]:
        """Return the events that a ghost offers, and the signals that matter under it."""
        if ghost not in self._contexts:
            offers, phase, _ = self.ghosts.outlook(ghost)
            attention = Attention(self.system, phase, is_wide=self.is_wide)
            self._contexts[ghost] = offers, self._attentions.setdefault(phase, attention)
        return self._contexts[ghost]

    def first(self) -> State:
        """Return the first state, which is not settled yet."""
        return State(0, self.system.first_events, (1,) * len(self.nodes))

    def moves(self, state: State) -> list[Move]:
        """Return the moves of a settled state."""
        offers, attention = self.context(state.ghost)
        events, events_for = state.sent | offers, self.system.signals.events_for
        return [
            Move(place, label, targets)
            for place, node in enumerate(self.nodes)
            for label, targets in node.settle(
                state.sets[place], events & events_for[node.name], state.sent, attention
            ).moves
        ]

    def after(self, state: State, move: Move) -> State:
        """Return the state right after a move, which is not settled yet."""
        place, label, targets = move
        note = label & self.system.signals.notes
        ghost = self.ghosts.after(state.ghost, note.bit_length() - 1) if note else state.ghost
        sets = (*state.sets[:place], targets, *state.sets[place + 1 :])
        sent, past = state.sent | label & ~note, state.past | 1 << ghost
        return State(ghost, sent, sets, state, move, state.depth + 1, past)

    def settle(self, state: State, turns: list[Turn] | None = None) -> State:
        """Let the nodes settle in turn, until none has news. This changes `state`."""
        offers, attention = self.context(state.ghost)
        events_for = self.system.signals.events_for
        sent, sets = state.sent, list(state.sets)
        settled_on = self._settled_in_parent(state)
        before = None
        while sent != before:
            before = sent
            for place, node in enumerate(self.nodes):
                inbox = (sent | offers) & events_for[node.name]
                if (inbox, sent & node.emitted) != settled_on.get(place):
                    states, sends, _ = node.settle(sets[place], inbox, sent, attention)
                    if turns is not None:
                        turns.append(Turn(node.name, sets[place], inbox, sends & ~sent))
                    sets[place] = states
                    sent |= sends
                    settled_on[place] = inbox, sent & node.emitted
            for name, stateless in self.system.stateless.items():
                inbox = sent & events_for[name]
                sends = stateless.sends(inbox)
                if turns is not None:
                    turns.append(Turn(name, 0, inbox, sends & ~sent))
                sent |= sends
        state.sent, state.sets = sent, tuple(sets)
        return state

    def _settled_in_parent(self, state: State) -> dict[int, tuple[Bits, Bits]]:
        """Return the inbox and the sent messages on which each unchanged node has settled."""
        parent, context = state.parent, self.context(state.ghost)
        if parent is None or self.context(parent.ghost) != context:
            return {}
        events, events_for = parent.sent | context[0], self.system.signals.events_for
        return {
            place: (events & events_for[node.name], parent.sent & node.emitted)
            for place, node in enumerate(self.nodes)
            if state.sets[place] == parent.sets[place]
        }

    def random_path(self, random: "Random", most_moves: int) -> list[State]:
        """Return the states of one run of random moves."""
        state = self.settle(self.first())
        while state.depth < most_moves and (moves := self.moves(state)):
            state = self.settle(self.after(state, random.choice(moves)))
        return state.path()


class Search:
    """Visits states until each state of a graph is covered by a visited one.

    With `along`, it keeps to the ghosts that this accepts, and takes the highest ranks first.
    """

    def __init__(self, graph: Graph, along: Callable[[int], bool] | None = None) -> None:
        self.graph = graph
        self.states = self.transitions = self.depth = 0
        self.queue: list[tuple[int, int, int, State]] = []
        self._along = along
        self._kept: defaultdict[int, list[State]] = defaultdict(list)
        self._likely: defaultdict[tuple[int, Bits], list[State]] = defaultdict(list)
        """For a ghost and binding messages, the states that have covered one with these."""
        self._by_outline: dict[Hashable, State] = {}
        self._order = count()

    def __iter__(self) -> Iterator[State]:
        """Yield each state before its moves are tried."""
        graph = self.graph
        self._add(graph.first())
        while self.queue:
            state = heappop(self.queue)[-1]
            if state.is_covered:
                continue
            self.states += 1
            self.depth = max(self.depth, state.depth)
            yield state
            for move in graph.moves(state):
                self.transitions += 1
                after = graph.after(state, move)
                if self._along is None or self._along(after.ghost):
                    self._add(after)

    def _add(self, state: State) -> None:
        kept, sent = self._kept[state.ghost], state.sent
        likely = self._likely[state.ghost, sent & self.graph.context(state.ghost)[1].loud()]
        if _cover_among(likely, state) is not None:
            return
        if (cover := _cover_among(kept, state)) is not None:
            likely.append(cover)
            return
        likely.append(state)
        self.graph.settle(state)
        if self.graph.is_wide:
            self._join(state)
        sent = state.sent
        for other in [each for each in kept if each.sent | sent == sent]:
            if _are_within(other.sets, state.sets):
                other.is_covered = True
                kept.remove(other)
        kept.append(state)
        rank = self.graph.ghosts.outlook(state.ghost).rank
        binding = sent & self.graph.context(state.ghost)[1].loud()
        order = rank if self._along is None else -rank, binding.bit_count(), next(self._order)
        heappush(self.queue, (*order, state))

    def _join(self, state: State) -> None:
        """Let a state also cover the last one with the same binding messages and traits."""
        graph = self.graph
        _, attention = graph.context(state.ghost)
        traits = [node.traits(states) for node, states in zip(graph.nodes, state.sets, strict=True)]
        outline = state.ghost, state.sent & attention.loud(), *map(attention.essence, traits)
        other = self._by_outline.get(outline)
        self._by_outline[outline] = state
        if other is not None:
            joined = state.sent | other.sent, tuple(map(or_, state.sets, other.sets))
            if joined != (state.sent, state.sets):
                state.sent, state.sets = joined
                state.past |= other.past
                graph.settle(state)


def _cover_among(others: Sequence[State], state: State) -> State | None:
    sent, sets = state.sent, state.sets
    for other in reversed(others):
        if other.sent & sent == sent and _are_within(sets, other.sets):
            return other
    return None


def _are_within(smaller: tuple[Bits, ...], larger: tuple[Bits, ...]) -> bool:
    return all(map(eq, map(or_, smaller, larger), larger))
