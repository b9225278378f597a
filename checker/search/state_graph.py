"""The reachable graph of a model in arrays, and its strongly connected components.

The edges are in compressed sparse row form, which needs no object for each edge. For example,
`starts` = [0, 2, 3] and `targets` = [0, 1, 0] mean that state 0 has edges to 0 and 1, and that
state 1 has an edge to 0. A state is stored as a *row*: a tuple with the id of each variable's
value.

`Tables` gives the values their ids, and runs the rules. `Successors` caches the results, and
returns a state's `Entries`: for each step, None if it is disabled, or else its index and its
outcomes. An outcome lists the positions that it writes in a row, and their new value ids.
"""

import sys
from array import array
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from malachi_model.checker.search.model import Model, Parts
from malachi_model.checker.search.report import STATES_BETWEEN_LOOKS, Limits, collector_paused
from malachi_model.checker.search.tables import (
    Choice,
    Entries,
    Entry,
    Row,
    StateTest,
    Successors,
    Tables,
)
from malachi_model.checker.support.processes import REQUEST, StopFlag


class Edge(NamedTuple):
    """An edge of the state graph: one outcome of one step, taken from one state."""

    source: int
    step: int
    outcome: int
    target: int


class StateGraph:
    """A model's state graph, with the states numbered in breadth-first order."""

    def __init__(self, tables: Tables, limits: Limits | None = None) -> None:
        self.tables = tables
        self.require_time = (limits or Limits()).require_time
        """Raises OutOfTimeError after the time limit. Each long loop over the graph calls it."""
        self.rows: list[Row] = [tables.initial]
        self.parents = array("q", [-1])
        """For each state, the edge that first led to it; -1 for the initial state."""
        self.layers: list[int] = []
        """For each depth, the number of the first state at that depth."""
        self.starts = array("q", [0])
        """For each state, the number of its first outgoing edge.

        One more entry at the end holds the total number of edges. A state that was not expanded has
        no edges.
        """
        self.steps = array("l")
        """For each edge, the index of its step in the model."""
        self.outcomes = array("l")
        """For each edge, the index of its outcome among those of its step."""
        self.targets = array("q")
        """For each edge, the state that it leads to."""
        self.is_whole = True
        """Whether the graph contains every reachable state and edge."""

    def edge(self, number: int) -> Edge:
        """Return an edge by its number."""
        source = bisect_right(self.starts, number) - 1
        return Edge(source, self.steps[number], self.outcomes[number], self.targets[number])

    def edges_from(self, state: int) -> range:
        """Return the numbers of the edges that leave a state."""
        return range(self.starts[state], self.starts[state + 1])

    def states_at(self, depth: int) -> range:
        """Return the numbers of the states whose shortest path has `depth` steps."""
        starts = [*self.layers, len(self.rows)]
        return range(starts[depth], starts[depth + 1])

    def moves(self, path: Sequence[int]) -> list[Choice]:
        """Return the step and the outcome of each edge of a path."""
        return [(self.steps[edge], self.outcomes[edge]) for edge in path]

    def variables_of(self, state: int) -> Parts:
        """Return the values of all variables of a state, by name."""
        return self.tables.variables_of(self.rows[state])

    def path_to(self, state: int) -> list[int]:
        """Return the edges of a shortest path from the initial state to a state."""
        path = []
        while self.parents[state] >= 0:
            path.append(self.parents[state])
            state = self.edge(path[-1]).source
        return path[::-1]

    def flags_where(
        self, who: str, predicate: Callable[..., bool], reads: Sequence[str]
    ) -> bytearray:
        """Evaluate a predicate on every state, and return 0 or 1 for each.

        `reads` names the state variables that the predicate takes. `who` is its name in errors.
        """
        holds_in, flags = StateTest(self.tables, who, predicate, reads).holds_in, bytearray()
        for start in range(0, len(self.rows), STATES_BETWEEN_LOOKS):
            self.require_time()
            flags.extend(map(holds_in, self.rows[start : start + STATES_BETWEEN_LOOKS]))
        return flags


def build_graph(
    model: Model, *, max_states: int | None = None, max_depth: int | None = None
) -> StateGraph:
    """Build the state graph of a model, or its first layers.

    Ends early, with `is_whole` false, after the layer that exceeds `max_states`, or before the
    states at `max_depth` are expanded. Raises ModelError if the model is broken.
    """
    tables = Tables(model)
    # Nobody sets this new flag, so only the two limits can leave the graph incomplete.
    never_stop = StopFlag()
    return _expand_all(
        StateGraph(tables), tables.new_step_cache(), never_stop, max_states, max_depth
    )


def graph_from_tables(tables: Tables, limits: Limits | None = None) -> StateGraph:
    """Build a model's state graph from the cached results of a complete search.

    No rule is run again. Ends early, with `is_whole` false, if the command is interrupted. Raises
    OutOfTimeError if the time of `limits` runs out.
    """
    return _expand_all(StateGraph(tables, limits), tables.filled_step_cache(), REQUEST)


def _expand_all(
    graph: StateGraph,
    successors: Successors[Entry],
    stop: StopFlag,
    max_states: int | None = None,
    max_depth: int | None = None,
) -> StateGraph:
    """Expand a graph breadth first, until it is complete, a limit is reached or `stop` is set."""
    numbers = {graph.tables.initial: 0}
    # For each state that waits to be expanded: the outcomes in its parent, and the step from there.
    # The parent's outcomes are reused for those steps whose inputs did not change.
    origins = deque([successors.nothing])
    layer_end = 0
    with collector_paused():
        for state, row in enumerate(graph.rows):
            if state == layer_end:
                graph.layers.append(state)
                layer_end = len(graph.rows)
                if len(graph.layers) - 1 == max_depth or layer_end > (max_states or sys.maxsize):
                    break
            if stop.is_made:
                break
            if state % STATES_BETWEEN_LOOKS == 0:
                graph.require_time()
            _add_edges(
                graph, row, successors.outcomes_in(row, *origins.popleft()), numbers, origins
            )
    graph.is_whole = not origins
    # Give each state that was not expanded an empty range of edges.
    graph.starts.extend([len(graph.targets)] * len(origins))
    return graph


def _add_edges(
    graph: StateGraph,
    row: Row,
    entries: Entries,
    numbers: dict[Row, int],
    origins: deque[tuple[Entries, int]],
) -> None:
    """Add a state's outgoing edges, given its steps' outcomes. Number and queue the new states."""
    for step, changes in filter(None, entries):
        for outcome, (positions, ids) in enumerate(changes):
            successor = list(row)
            for position, value in zip(positions, ids):  # noqa: B905 - equal lengths, and `strict` is slow
                successor[position] = value
            after = tuple(successor)
            target = numbers.get(after)
            if target is None:
                target = numbers[after] = len(graph.rows)
                graph.rows.append(after)
                # This is the number of the edge that is appended below.
                graph.parents.append(len(graph.targets))
                origins.append((entries, step))
            graph.steps.append(step)
            graph.outcomes.append(outcome)
            graph.targets.append(target)
    graph.starts.append(len(graph.targets))


def components(
    starts: Sequence[int],
    targets: Sequence[int],
    region: bytearray,
    require_time: Callable[[], None] = lambda: None,
) -> array[int]:
    """Return the number of each node's strongly connected component, or -1 outside the region.

    The edges of node `n` are `targets[starts[n]:starts[n + 1]]`; edges that leave the region are
    ignored. `region` has a flag (0 or 1) for each node. An edge between components leads to the one
    with the lower number. `require_time` is called now and then, and may raise to end the work.
    """
    return _Tarjan(starts, targets, region, require_time).run()


class _Tarjan:
    """Tarjan's algorithm for strongly connected components, with an explicit stack."""

    def __init__(
        self,
        starts: Sequence[int],
        targets: Sequence[int],
        region: bytearray,
        require_time: Callable[[], None],
    ) -> None:
        self._require_time = require_time
        self._starts, self._targets, self._region = starts, targets, region
        self._component = array("q", [-1]) * len(region)
        """Each node's component, or -1 as long as it has none."""
        self._low = array("q", [0]) * len(region)
        """Each node's low-link value in Tarjan's algorithm, or 0 if the node is not visited yet."""
        self._stack: list[int] = []
        """The visited nodes that have no component yet, in the order of their visits."""
        self._visits = 0
        self._component_count = 0

    def run(self) -> array[int]:
        """Return each node's strongly connected component; negative outside the region."""
        for node, is_inside in enumerate(self._region):
            if is_inside and not self._low[node]:
                self._visit_from(node)
        return self._component

    def _visit_from(self, root: int) -> None:
        """Search depth first from `root`, and number each component when the search leaves it."""
        path = [(root, self._discover(root), self._targets_of(root))]
        low, component, region = self._low, self._component, self._region
        while path:
            node, visit_number, edges = path[-1]
            for target in edges:
                if not region[target] or component[target] >= 0:
                    continue
                if not low[target]:
                    path.append((target, self._discover(target), self._targets_of(target)))
                    break
                low[node] = min(low[node], low[target])
            else:
                # All edges are done. If they reach no earlier node on the stack, this node is the
                # first of its component.
                path.pop()
                if low[node] == visit_number:
                    self._pop_component(node)
                elif path:
                    above = path[-1][0]
                    low[above] = min(low[above], low[node])

    def _targets_of(self, node: int) -> Iterator[int]:
        """Return an iterator over a node's successors, so that its visit can be resumed."""
        return iter(self._targets[self._starts[node] : self._starts[node + 1]])

    def _discover(self, node: int) -> int:
        """Give a node the next visit number, push it on the stack, and return that number."""
        self._visits += 1
        if self._visits % STATES_BETWEEN_LOOKS == 0:
            self._require_time()
        self._low[node] = self._visits
        self._stack.append(node)
        return self._visits

    def _pop_component(self, root: int) -> None:
        """Pop the nodes down to `root` from the stack, and number them as one new component."""
        while True:
            node = self._stack.pop()
            self._component[node] = self._component_count
            if node == root:
                break
        self._component_count += 1
