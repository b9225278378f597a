"""Constructs a real run, of single steps, to a state of the exact covering search.

A state of the search has a set of states for each node, and its path records only the *moves*: the
steps that changed the history variables or sent a new message. A counterexample also needs the
steps in between, which the search took while it *saturated* each state (see `node_sets`).

This module recovers them by going backward along the path, as in backward slicing. At each point it
knows which states each node may be in for the rest of the run to work, and which messages the rest
of the run receives. It adds only steps that lead to such a state or send such a message.

For example, the last move is a store's reply "full" to Query. Undoing it shows that the store had
to be full, and that Query is needed. Undoing the saturation before it finds the step on Write that
made the store full, so Write is needed too. The run ends with Write and Query, and the steps that
sent those two messages are found further back.

A node's states and the *signals* (events, and notes for the history variables) are numbered. A set
of them is an integer (`Bits`) in which bit n stands for the number n, and `members` lists it. A
step's *label* is the set of signals that it emits, and a node's *inbox* is the set of events that
it can take. A `Turn` is one node's share of a saturation. A *history* is a value of the history
variables. It decides which requests and faults are enabled, and which signals are *visible*, that
is, make a step a move.
"""

from collections.abc import Mapping
from typing import Any

from malachi_model.checker.support.errors import InternalError
from malachi_model.extensions.target.covering.node_sets import NodeSets
from malachi_model.extensions.target.covering.search import Graph, Move, State, Turn
from malachi_model.extensions.target.covering.system import Bits, members


def witness(graph: Graph, state: State, chosen: Mapping[int, int], needed: Bits = 0) -> list[Any]:
    """Return the events of a real run that ends in one of the states that `state` stands for.

    `chosen` maps the indices of some nodes to the state in which each has to end. The other nodes
    end in any state of their sets. The run sends at least the messages in `needed`.
    """
    assert not graph.is_wide, "a state of a wide graph may have no run"
    unfolding = _Unfolding(graph, state, chosen, needed)
    for reached in reversed(state.path()):
        parent, move = reached.parent, reached.move
        # The search does not keep the turns of a saturation, so it is repeated to record them.
        turns: list[Turn] = []
        unsaturated = graph.after(parent, move) if parent and move else graph.first()
        graph.saturate(unsaturated, turns)
        _, visibility = graph.context(reached.history)
        visible_notes = visibility.visible() & graph.system.signals.notes
        for turn in reversed(turns):
            unfolding.undo_turn(turn, visible_notes)
        if parent and move:
            unfolding.undo_move(parent, move)
    return unfolding.events[::-1]


class _Unfolding:
    """A run that is being built from its end towards its start."""

    def __init__(self, graph: Graph, last: State, chosen: Mapping[int, int], needed: Bits) -> None:
        """Begin with an empty run that ends in `last`. `witness` describes the other arguments."""
        self.graph = graph
        self.needed = needed
        """The events that the rest of the run takes. Earlier steps have to send the messages."""
        self.nodes = {node.name: node for node in graph.nodes}
        self.wanted = {
            node.name: 1 << chosen[node_index] if node_index in chosen else last.sets[node_index]
            for node_index, node in enumerate(graph.nodes)
        }
        """For each node, the states from which the rest of the run can happen."""
        self.events: list[Any] = []
        """The rest of the run, the last event first."""

    def undo_move(self, before: State, move: Move) -> None:
        """Prepend one step that has the visible effect of `move`, and ends in a wanted state."""
        node = self.graph.nodes[move.node_index]
        enabled, visibility = self.graph.context(before.history)
        inbox = (before.sent | enabled) & self.graph.system.signals.events_for[node.name]
        new_signals = visibility.visible() & ~before.sent
        for state in members(before.sets[move.node_index]):
            for event in members(inbox):
                target, label = node.step(state, event)
                is_wanted = self.wanted[node.name] >> target & 1
                if is_wanted and label & new_signals == move.label & new_signals:
                    self._prepend(node, state, (event,))
                    return
        raise InternalError(f"no step of {node.name} explains a move of the covering search")

    def undo_turn(self, turn: Turn, visible_notes: Bits) -> None:
        """Prepend those steps of a node's turn in a saturation that the rest of the run needs."""
        messages = [1 << number for number in members(turn.new_messages & self.needed)]
        if turn.node in self.nodes:
            # Even if no message is needed, the node may need steps to get into a wanted state. The
            # empty set, 0, asks for those.
            for message in messages or [0]:
                self._undo_steps(turn, visible_notes, message)
            return
        # The node is stateless, so each message can come from a separate run of it.
        for message in messages:
            needed, events = self.graph.system.stateless[turn.node].run_that_sends(
                turn.inbox, message
            )
            self.needed |= needed
            self.events += reversed(events)

    def _undo_steps(self, turn: Turn, visible_notes: Bits, message: Bits) -> None:
        """Prepend the fewest steps of a node that send `message` and end in a wanted state.

        `message` is a set of one message, or is empty. The steps begin in a state that the node had
        before its turn, and must not change the history variables.
        """
        node, wanted = self.nodes[turn.node], self.wanted[turn.node]
        if not message and wanted & turn.before:
            # No step is needed, because the node can be in a wanted state before its turn.
            self.wanted[turn.node] &= turn.before
            return
        # A breadth-first search over pairs of a state and the message, if that is still unsent.
        # Each pair maps to the state in which its path begins, and to the path's events.
        paths: dict[tuple[int, Bits], tuple[int, tuple[int, ...]]]
        paths = {(state, message): (state, ()) for state in members(turn.before)}
        queue, inbox = list(paths), list(members(turn.inbox))
        for state, unsent in queue:
            start, events = paths[state, unsent]
            for event in inbox:
                target, label = node.step(state, event)
                after = target, unsent & ~label
                if label & visible_notes or after in paths:
                    continue
                if not unsent & ~label and wanted >> target & 1:
                    self._prepend(node, start, (*events, event))
                    return
                paths[after] = start, (*events, event)
                queue.append(after)
        raise InternalError(f"no steps of {node.name} explain a state of the covering search")

    def _prepend(self, node: NodeSets, start: int, events: tuple[int, ...]) -> None:
        """Put a node's events, which begin in the state `start`, before the rest of the run."""
        self.wanted[node.name] = 1 << start
        for event in reversed(events):
            self.needed |= 1 << event
            self.events.append(self.graph.system.signals.values[event])
