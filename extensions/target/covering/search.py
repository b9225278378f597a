"""The main loop of the covering search: reachability with subsumption, over sets of node states.

A `State` of the search has three parts: a *history* (the value of the history variables), the
messages sent so far, and a set of states for each node. It *contains* every real state that has
this history, has sent no other messages, and has each node in some state of its set.

A node's step is *quiet* if it changes no history variable and sends no new message, and any other
step is a *move*. The search *saturates* each state, which adds the results of all quiet steps to
the sets (see `node_sets`). It then follows each move to a new state. State A *covers* state B if
both have the same history, and A has all of B's messages and node states. B is then dropped.

Saturation also takes each *reversible* move, which only sends messages, and after which the node
can return to every state of its set. Such messages say nothing about the node's present state, so
they simply count as sent. The step is quiet from then on, because its messages are no longer new.

For example, the stores b1 and b2 have each been sent Write and Query. A store silently becomes full
on Write, and replies "full" to Query once it is. The search has four states:

    state   b1              b2              replies sent
    1       {empty, full}   {empty, full}   none
    2       {full}          {empty, full}   b1's
    3       {empty, full}   {full}          b2's
    4       {full}          {full}          both

State 1 alone stands for four real states. State 4 is reached from both 2 and 3, and the second
arrival is dropped as covered. State 2 does not cover state 1, since it lacks b1's state "empty".

Why no reachable state is missed: by induction, each state of a real run is contained in a visited
state. That is true of the initial state. Now let a real state be contained in the visited state S,
and let a node take a step. The step's event is possible in S too, because S has the same history
and at least the same messages, and the network never removes a message. There are two cases:

1. The step is quiet in S. Its result is then contained in S, because S is saturated.
2. The step is part of a move of S. Its result is then contained in the state after that move. That
   state is visited, or is covered by a visited state, which contains all that it contains.

The argument needs pure step functions, and two promises of the system: a note that is said to be
invisible never changes the history, and `Stateless.sends` leaves out no message. It also needs the
search to run to its end, without the filter `along`.

An *exact* search also invents nothing: some real run reaches each combination of the node states,
and `witnesses` constructs that run. A *wide* search gives this up for speed. It lets quiet steps
send messages that are not *binding* (see `Phase.is_binding`), and it joins similar states. Both
only make states contain more, so the induction still holds, but a violation may be a false alarm.

Histories, messages, notes and node states are numbered. A set of them is an integer (`Bits`) in
which bit n stands for the number n, so `a | b == b` says that `a` is a subset of `b`. A *note* is
what a step tells the history variables. A node's *inbox* is the set of events that it can take. A
history's *phase* decides which notes and messages are *visible*, that is, make a step a move. A
*stateless* node has no set of states, because what it can send depends only on its inbox.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import dataclass
from heapq import heappop, heappush
from itertools import count
from operator import eq, or_
from typing import TYPE_CHECKING, NamedTuple

from malachi_model.extensions.target.covering.node_sets import NodeSets, Visibility
from malachi_model.extensions.target.covering.system import Bits, Histories, Phase, System

if TYPE_CHECKING:
    from random import Random


class Move(NamedTuple):
    """Steps of one node that change the history variables or send a new message."""

    node_index: int
    """The index of the node in `Graph.nodes`."""
    label: Bits
    """The messages that the move sends, and its note for the history variables, if it has one."""
    targets: Bits
    """The states that the node can be in afterwards."""


@dataclass(slots=True, eq=False)
class State:
    """A state of the search, and how it was reached."""

    history: int
    """The number of the history."""
    sent: Bits
    sets: tuple[Bits, ...]
    """The possible states of each node, in the order of `Graph.nodes`."""
    parent: State | None = None
    move: Move | None = None
    depth: int = 0
    histories_on_path: Bits = 1
    """The histories on the path to this state, and to the states that were joined with it.

    They guide the exact search that looks for a real run to a state of a wide search.
    """
    is_covered: bool = False
    """Whether a state that was found later covers this one, which then need not be visited."""

    def path(self) -> list[State]:
        """Return the states from the first to this one."""
        path = [self]
        while (parent := path[-1].parent) is not None:
            path.append(parent)
        return path[::-1]


class Turn(NamedTuple):
    """Records one node's turn in `Graph.saturate`, so that `witnesses` can retrace it."""

    node: Hashable
    before: Bits
    """The node's states before its turn, or the empty set for a stateless node."""
    inbox: Bits
    new_messages: Bits


def node_sets(system: System, check_limits: Callable[[], None] = lambda: None) -> list[NodeSets]:
    """Return a cache of steps for each node of a system. Any number of graphs can share them."""
    return [NodeSets(system, name, check_limits) for name in system.first_states]


class Graph:
    """Computes a system's states and moves. A wide graph also has some that cannot happen."""

    def __init__(
        self,
        system: System,
        nodes: Sequence[NodeSets],
        histories: Histories,
        *,
        is_wide: bool = False,
    ) -> None:
        self.system, self.nodes, self.histories, self.is_wide = system, nodes, histories, is_wide
        self._visibilities: dict[Phase, Visibility] = {}
        """One `Visibility` for each phase, which all histories in that phase share."""
        self._contexts: dict[int, tuple[Bits, Visibility]] = {}
        """The cached results of `context`, by history."""

    def context(self, history: int) -> tuple[Bits, Visibility]:
        """Return the requests and faults that a history enables, and which signals are visible."""
        if history not in self._contexts:
            enabled, phase, _ = self.histories.summary(history)
            visibility = Visibility(self.system, phase, is_wide=self.is_wide)
            self._contexts[history] = enabled, self._visibilities.setdefault(phase, visibility)
        return self._contexts[history]

    def first(self) -> State:
        """Return the initial state, which is not saturated yet."""
        # The initial history and each node's initial state have the number 0, whose set is 1.
        return State(0, self.system.first_events, (1,) * len(self.nodes))

    def moves(self, state: State) -> list[Move]:
        """Return the moves of all nodes in a saturated state."""
        enabled, visibility = self.context(state.history)
        events, events_for = state.sent | enabled, self.system.signals.events_for
        return [
            Move(node_index, label, targets)
            for node_index, node in enumerate(self.nodes)
            for label, targets in node.saturate(
                state.sets[node_index], events & events_for[node.name], state.sent, visibility
            ).moves
        ]

    def after(self, state: State, move: Move) -> State:
        """Return the state right after a move, which is not saturated yet."""
        node_index, label, targets = move
        note = label & self.system.signals.notes
        # A label has at most one note, so the highest bit is that note's number.
        history = (
            self.histories.after(state.history, note.bit_length() - 1) if note else state.history
        )
        sets = (*state.sets[:node_index], targets, *state.sets[node_index + 1 :])
        sent = state.sent | (label & ~note)
        histories_on_path = state.histories_on_path | (1 << history)
        return State(history, sent, sets, state, move, state.depth + 1, histories_on_path)

    def saturate(self, state: State, turns: list[Turn] | None = None) -> State:
        """Add to `state`, in place, all that the nodes can do without a move, and return it.

        One node's messages can enable steps of another, so the nodes take turns until none sends
        anything new. If `turns` is given, each turn is appended to it.
        """
        enabled, visibility = self.context(state.history)
        events_for = self.system.signals.events_for
        sent, sets = state.sent, list(state.sets)
        # For a node's index: its inbox and its own sent messages when it was last saturated.
        saturated_on = self._saturated_in_parent(state)
        sent_before = None
        while sent != sent_before:
            sent_before = sent
            for node_index, node in enumerate(self.nodes):
                inbox = (sent | enabled) & events_for[node.name]
                # A node can do more only if its inbox has grown, or if one of its own messages is
                # no longer new, which turns a move into a quiet step.
                if (inbox, sent & node.emitted) != saturated_on.get(node_index):
                    states, sends, _ = node.saturate(sets[node_index], inbox, sent, visibility)
                    if turns is not None:
                        turns.append(Turn(node.name, sets[node_index], inbox, sends & ~sent))
                    sets[node_index] = states
                    sent |= sends
                    saturated_on[node_index] = inbox, sent & node.emitted
            for name, stateless in self.system.stateless.items():
                inbox = sent & events_for[name]
                sends = stateless.sends(inbox)
                if turns is not None:
                    turns.append(Turn(name, 0, inbox, sends & ~sent))
                sent |= sends
        state.sent, state.sets = sent, tuple(sets)
        return state

    def _saturated_in_parent(self, state: State) -> dict[int, tuple[Bits, Bits]]:
        """Return the nodes that were saturated in the parent state, and still have the same set.

        The result maps each such node's index to its inbox and its own sent messages in the parent.
        As long as these stay the same, `saturate` can skip the node.
        """
        parent, context = state.parent, self.context(state.history)
        if parent is None or self.context(parent.history) != context:
            # In another phase, other steps may be quiet.
            return {}
        enabled, _ = context
        events, events_for = parent.sent | enabled, self.system.signals.events_for
        return {
            node_index: (events & events_for[node.name], parent.sent & node.emitted)
            for node_index, node in enumerate(self.nodes)
            if state.sets[node_index] == parent.sets[node_index]
        }

    def random_path(self, random: Random, most_moves: int) -> list[State]:
        """Return the states of one run of random moves, for checks that need only a sample."""
        state = self.saturate(self.first())
        while state.depth < most_moves and (moves := self.moves(state)):
            state = self.saturate(self.after(state, random.choice(moves)))
        return state.path()


class Search:
    """Visits states until each state of a graph is covered by a visited one.

    With `along`, the search is not complete. It enters only states whose history `along` accepts,
    and takes the highest ranks first. That finds a run with a given history quickly.
    """

    def __init__(self, graph: Graph, along: Callable[[int], bool] | None = None) -> None:
        self.graph = graph
        self.states = self.transitions = self.depth = 0
        self.queue: list[tuple[int, int, int, State]] = []
        """A heap of the states to visit, each after the three numbers that decide its priority."""
        self._along = along
        self._kept: defaultdict[int, list[State]] = defaultdict(list)
        """For each history, the states that no other covers: an antichain."""
        self._likely_covers: defaultdict[tuple[int, Bits], list[State]] = defaultdict(list)
        """For a history and its visible messages, the states that have covered a state with these.

        Trying them first saves most scans of `_kept`.
        """
        self._by_join_key: dict[Hashable, State] = {}
        """In a wide search, the latest state of each group of states that are joined."""
        self._order = count()
        """Numbers the queued states, so that those of equal priority are visited oldest first."""

    def __iter__(self) -> Iterator[State]:
        """Yield each state before its moves are tried."""
        graph = self.graph
        self._add(graph.first())
        while self.queue:
            _, _, _, state = heappop(self.queue)
            if state.is_covered:
                continue
            self.states += 1
            self.depth = max(self.depth, state.depth)
            yield state
            for move in graph.moves(state):
                self.transitions += 1
                after = graph.after(state, move)
                if self._along is None or self._along(after.history):
                    self._add(after)

    def _add(self, state: State) -> None:
        """Saturate and queue a state unless it is covered, and drop the states that it covers."""
        kept, sent = self._kept[state.history], state.sent
        _, visibility = self.graph.context(state.history)
        likely_covers = self._likely_covers[state.history, sent & visibility.visible()]
        # Saturating is expensive, so the test comes first. That loses nothing, because the cover
        # contains the real states right after the move, and every run goes on from those.
        if _cover_among(likely_covers, state) is not None:
            return
        if (cover := _cover_among(kept, state)) is not None:
            likely_covers.append(cover)
            return
        likely_covers.append(state)
        self.graph.saturate(state)
        if self.graph.is_wide:
            self._join(state)
        # Drop the states that this one now covers: their messages and sets are subsets of its own.
        sent = state.sent
        for other in [old for old in kept if old.sent | sent == sent]:
            if _are_within(other.sets, state.sets):
                other.is_covered = True
                kept.remove(other)
        kept.append(state)
        rank = self.graph.histories.summary(state.history).rank
        binding = sent & visibility.visible()
        # The order affects only speed. A state can be covered only by one with the same history, so
        # it pays to find all states of a history before any is visited. The system ranks its
        # histories so that a move usually leads to a higher rank, and so the lowest rank goes
        # first.
        order = rank if self._along is None else -rank, binding.bit_count(), next(self._order)
        heappush(self.queue, (*order, state))

    def _join(self, state: State) -> None:
        """Enlarge a state of a wide search, so that it also covers the latest similar state.

        Two states are similar if they have the same history, the same binding messages and the same
        relevant traits, which are the properties of node states that the system wants kept apart.
        The union may combine node states that no real run combines.
        """
        graph = self.graph
        _, visibility = graph.context(state.history)
        traits = [node.traits(states) for node, states in zip(graph.nodes, state.sets, strict=True)]
        join_key = (
            state.history,
            state.sent & visibility.visible(),
            *map(visibility.relevant_traits, traits),
        )
        other = self._by_join_key.get(join_key)
        self._by_join_key[join_key] = state
        if other is not None:
            joined = state.sent | other.sent, tuple(map(or_, state.sets, other.sets))
            if joined != (state.sent, state.sets):
                state.sent, state.sets = joined
                state.histories_on_path |= other.histories_on_path
                graph.saturate(state)


def _cover_among(others: Sequence[State], state: State) -> State | None:
    """Return a state of `others` that covers `state`, or None. All must have the same history."""
    sent, sets = state.sent, state.sets
    for other in reversed(others):
        if other.sent & sent == sent and _are_within(sets, other.sets):
            return other
    return None


def _are_within(smaller: tuple[Bits, ...], larger: tuple[Bits, ...]) -> bool:
    """Whether each set in `smaller` is a subset of the set at the same index in `larger`."""
    # This is `small | large == large` for each pair. It uses `map` because it runs very often.
    return all(map(eq, map(or_, smaller, larger), larger))
