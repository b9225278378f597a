"""Unfolds a state of an exact graph into single steps that lead to it.

It works backward. At each point it knows the state that each node has to be in, and the messages
that later steps need. Whatever serves neither is left out.
"""

from collections.abc import Mapping
from typing import Any

from malachi_model.checker.search.covering.node_sets import NodeSets
from malachi_model.checker.search.covering.search import Graph, Move, State, Turn
from malachi_model.checker.search.covering.system import Bits, members
from malachi_model.checker.support.errors import InternalError


def witness(graph: Graph, state: State, chosen: Mapping[int, int], needed: Bits = 0) -> list[Any]:
    """Return the events of a run that ends with a state's ghost, and has sent what is `needed`.

    `chosen` has, for the indices of some nodes, the member of its set in which each has to end.
    """
    assert not graph.is_wide, "a state of a wide graph may have no run"
    unfolding = _Unfolding(graph, state, chosen, needed)
    for each in reversed(state.path()):
        parent, move = each.parent, each.move
        turns: list[Turn] = []
        graph.settle(graph.after(parent, move) if parent and move else graph.first(), turns)
        seen = graph.context(each.ghost)[1].loud() & graph.system.signals.notes
        for turn in reversed(turns):
            unfolding.undo_turn(turn, seen)
        if parent and move:
            unfolding.undo_move(parent, move)
    return unfolding.events[::-1]


class _Unfolding:
    def __init__(self, graph: Graph, last: State, chosen: Mapping[int, int], needed: Bits) -> None:
        self.graph, self.needed = graph, needed
        self.nodes = {node.name: node for node in graph.nodes}
        self.wanted = {
            node.name: 1 << chosen[place] if place in chosen else last.sets[place]
            for place, node in enumerate(graph.nodes)
        }
        """For each node, the states from which the rest of the run can happen."""
        self.events: list[Any] = []
        """The rest of the run, the last event first."""

    def undo_move(self, before: State, move: Move) -> None:
        node = self.graph.nodes[move.place]
        offers, attention = self.graph.context(before.ghost)
        inbox = (before.sent | offers) & self.graph.system.signals.events_for[node.name]
        news = attention.loud() & ~before.sent
        for state in members(before.sets[move.place]):
            for event in members(inbox):
                target, label = node.step(state, event)
                if self.wanted[node.name] >> target & 1 and label & news == move.label & news:
                    self._prepend(node, state, (event,))
                    return
        raise InternalError(f"no step of {node.name} explains a move of the covering search")

    def undo_turn(self, turn: Turn, seen: Bits) -> None:
        messages = [1 << each for each in members(turn.news & self.needed)]
        if turn.node in self.nodes:
            for message in messages or [0]:
                self._undo_steps(turn, seen, message)
            return
        for message in messages:
            needed, events = self.graph.system.stateless[turn.node].way_to(turn.inbox, message)
            self.needed |= needed
            self.events += reversed(events)

    def _undo_steps(self, turn: Turn, seen: Bits, message: Bits) -> None:
        """Prepend the fewest unseen steps that send a message, if any, and end as is wanted."""
        node, wanted = self.nodes[turn.node], self.wanted[turn.node]
        if not message and wanted & turn.before:
            self.wanted[turn.node] &= turn.before
            return
        ways: dict[tuple[int, Bits], tuple[int, tuple[int, ...]]]
        ways = {(state, message): (state, ()) for state in members(turn.before)}
        queue, inbox = list(ways), list(members(turn.inbox))
        for state, unsent in queue:
            start, events = ways[state, unsent]
            for event in inbox:
                target, label = node.step(state, event)
                after = target, unsent & ~label
                if label & seen or after in ways:
                    continue
                if not unsent & ~label and wanted >> target & 1:
                    self._prepend(node, start, (*events, event))
                    return
                ways[after] = start, (*events, event)
                queue.append(after)
        raise InternalError(f"no steps of {node.name} explain a state of the covering search")

    def _prepend(self, node: NodeSets, start: int, events: tuple[int, ...]) -> None:
        self.wanted[node.name] = 1 << start
        for event in reversed(events):
            self.needed |= 1 << event
            self.events.append(self.graph.system.signals.values[event])
