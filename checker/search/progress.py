"""Checks progress goals (liveness) and dead ends on the whole reachable graph of a model.

A goal that must stay possible is checked by backward reachability from the states that satisfy it.

A goal that must occur is checked by fair cycle detection. The graph is finite, so a run that avoids
the goal for ever ends up inside one strongly connected component of the states without the goal.
The run counts only if it is *weakly fair*: it must not ignore for ever a fair step that stays
enabled. Such a run exists exactly if each fair step is taken inside the component, or is disabled
in one of its states, because one cycle can then visit all those places.

For example, a client retries in a loop between the states A and B, and the fair step "reply" leads
to the goal. If "reply" is enabled in both states, the loop is unfair, and no counterexample. If it
is disabled in B, the loop is fair, and is reported as a *lasso*: a path, followed by a cycle.

A step that changes nothing counts as disabled, and a run may stay in a state in which no fair step
is enabled. `owed` marks the states from which a goal is required. States and edges are numbered,
and the computations are vectorised over all edges.

In a `StateGraph`, the states are numbered breadth first, so a lower number is never deeper. The
edges of state `s` have the numbers from `starts[s]` up to `starts[s + 1]`. For each edge, `targets`
has the state that it leads to, and `steps` and `outcomes` have the indices of its step and outcome.
`require_time` raises OutOfTimeError once the time limit has passed.

An `InvariantReport` is the result for one goal. Each counterexample is replayed with the
model's rules by a function `traces.confirm_...`, which raises if the replay disagrees.
"""

from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

import numpy as np
import numpy.typing as npt

from malachi_model.checker.search import traces
from malachi_model.checker.search.model import Accepting, Model, ProgressGoal
from malachi_model.checker.search.report import (
    STUCK,
    GoalResult,
    InvariantReport,
    Limits,
    OutOfTimeError,
    Trace,
    progress_goals,
)
from malachi_model.checker.search.state_graph import (
    Edge,
    StateGraph,
    build_graph,
    components,
    graph_from_tables,
)
from malachi_model.checker.search.tables import Tables
from malachi_model.checker.support.processes import REQUEST

if TYPE_CHECKING:
    from array import array

Numbers = npt.NDArray[np.int64]
Marks = npt.NDArray[np.bool_]
MOST_ROUNDS = 200
"""The maximum number of quick passes that discard states which lie on no cycle.

Tarjan's algorithm then finds the components among the remaining states.
"""
BEGINS, NEVER = -1, -2
"""Markers used in place of an edge number: the start of a path, and an unreached state."""


class PathTree(NamedTuple):
    """The shortest paths from a set of start states: each state's distance and last edge."""

    distance: Numbers
    edge: Numbers
    """For each state, the number of the last edge of its shortest path.

    It is BEGINS for a start state, and NEVER for a state that no path reaches.
    """

    def reached_flags(self) -> bytearray:
        """Return a flag (0 or 1) for each state: whether a path from a start state reaches it."""
        return bytearray((self.edge != NEVER).tobytes())


class EdgeArrays:
    """The edges of a graph as NumPy arrays, sorted by source state."""

    def __init__(
        self,
        starts: array[int],
        targets: array[int],
        require_time: Callable[[], None] = lambda: None,
    ) -> None:
        self._require_time = require_time
        self.starts, self.targets = _copy_to_numpy(starts), _copy_to_numpy(targets)
        self._compact = starts, targets
        """The original arrays, which the plain Python code of Tarjan's algorithm reads."""
        self.states = len(starts) - 1
        self.sources = np.repeat(np.arange(self.states), np.diff(self.starts))
        """For each edge, the state that it leaves."""
        self.is_move = self.sources != self.targets
        """For each edge, whether it changes the state."""

    def reach_flags(self, goals: bytearray) -> bytearray:
        """Return a flag (0 or 1) for each state: whether a goal state is reachable from it."""
        # Sort the edges by their targets, which gives the reversed graph, and search that.
        edges_by_target = np.argsort(self.targets, kind="stable")
        incoming_starts = np.searchsorted(self.targets[edges_by_target], np.arange(self.states + 1))
        reach = _bool_array(goals)
        frontier = np.flatnonzero(reach)
        while frontier.size:
            self._require_time()
            incoming = edges_by_target[_outgoing_edges(incoming_starts, frontier)]
            sources = self.sources[incoming]
            frontier = np.unique(sources[~reach[sources]])
            reach[frontier] = True
        return bytearray(reach.tobytes())

    def find_paths(self, avoiding: bytearray, owed: bytearray, layers: Sequence[int]) -> PathTree:
        """Return the shortest goal-avoiding paths from the states that must reach the goal.

        `avoiding` flags the states that do not satisfy the goal, and `owed` those from which it
        must be reached. `layers` has the number of the first state at each depth.

        A path's distance starts at the depth of its first state, plus one. So the distances compare
        whole runs from the initial state, and the nearest state has the shortest counterexample.
        """
        inside = _bool_array(avoiding)
        start_states = np.flatnonzero(inside & _bool_array(owed))
        # The states are numbered breadth first, so these distances are sorted.
        start_distances = np.searchsorted(np.asarray(layers), start_states, side="right")
        paths = PathTree(np.full(self.states, -1), np.full(self.states, NEVER))
        edges, distance = np.zeros(0, np.int64), int(start_distances.min(initial=0))
        # A breadth-first search in which each start state joins when its own distance is reached.
        while edges.size or distance <= start_distances.max(initial=-1):
            self._require_time()
            # Add the start states at this distance, unless a shorter path has reached them.
            first, end = np.searchsorted(start_distances, (distance, distance + 1))
            new_starts = start_states[first:end]
            new_starts = new_starts[paths.edge[new_starts] == NEVER]
            paths.edge[new_starts] = BEGINS
            # `edges` leave the previous frontier. Keep those that lead to an unreached state.
            edges = edges[paths.edge[self.targets[edges]] == NEVER]
            # If several edges lead to one state, the last one written wins. Reverse them, so that
            # the edge with the lowest number wins.
            paths.edge[self.targets[edges[::-1]]] = edges[::-1]
            frontier = np.unique(np.concatenate((new_starts, self.targets[edges])))
            paths.distance[frontier] = distance
            edges = _outgoing_edges(self.starts, frontier)
            edges = edges[self.is_move[edges] & inside[self.targets[edges]]]
            distance += 1
        return paths

    def components(self, region: bytearray) -> Numbers:
        """Return each state's strongly connected component; -1 for states not in `region`.

        States on no cycle are found first, by repeatedly removing states without predecessors or
        successors. Only the rest is traversed.
        """
        inside = _bool_array(region)
        core = self._trim_acyclic(inside)
        flags = bytearray(core.tobytes())
        found = _copy_to_numpy(components(*self._compact, flags, self._require_time))
        # Each state on no cycle is a component by itself.
        alone = np.flatnonzero(inside & ~core)
        found[alone] = np.arange(alone.size) + (found.max(initial=-1) + 1)
        return found

    def _trim_acyclic(self, inside: Marks) -> Marks:
        """Return `inside` without the states that quick passes show to lie on no cycle."""
        core = inside.copy()
        edges = np.flatnonzero(self.is_move & core[self.sources] & core[self.targets])
        for _ in range(MOST_ROUNDS):
            self._require_time()
            has_predecessor = np.zeros(self.states, np.bool_)
            has_predecessor[self.targets[edges]] = True
            has_successor = np.zeros(self.states, np.bool_)
            has_successor[self.sources[edges]] = True
            core &= has_predecessor & has_successor
            remaining = edges[core[self.sources[edges]] & core[self.targets[edges]]]
            if remaining.size == edges.size:
                break
            edges = remaining
        return core

    def fair_flags(
        self, component: Numbers, steps: array[int], fair_steps: frozenset[int]
    ) -> Marks:
        """Return for each strongly connected component whether a fair run can stay in it.

        It can if each weakly fair step is taken inside the component, or is disabled in one of its
        states.

        `component` has each state's component, or -1 for none, and `steps` has each edge's step.
        """
        component_count = int(component.max(initial=-1)) + 1
        states_per_component = np.bincount(component[component >= 0], minlength=component_count)
        step_of_edge = np.asarray(steps)
        is_relevant = self.is_move & (component[self.sources] >= 0)
        fair = np.ones(component_count, np.bool_)
        for fair_step in sorted(fair_steps):
            self._require_time()
            edges = np.flatnonzero(is_relevant & (step_of_edge == fair_step))
            sources = self.sources[edges]
            # For each component: in how many states the step is enabled, and whether some edge of
            # the step stays inside the component.
            enabling_states = np.bincount(component[np.unique(sources)], minlength=component_count)
            taken = np.zeros(component_count, np.bool_)
            stays = component[sources] == component[self.targets[edges]]
            taken[component[sources[stays]]] = True
            fair &= (enabling_states < states_per_component) | taken
        return fair


def nearest_fair_state(component: Numbers, fair: Marks, paths: PathTree | None) -> int | None:
    """Return the nearest state of a strongly connected component where a fair run can stay.

    On a tie the lowest state wins. Returns None if there is no such component.

    `component` has each state's component, or -1 for none, and `fair` has a flag for each
    component. The distances are those of `paths`. Without `paths`, the lowest state is the nearest
    one.
    """
    states = np.flatnonzero(component >= 0)
    states = states[fair[component[states]]]
    if not states.size:
        return None
    return int(states[0] if paths is None else states[np.argmin(paths.distance[states])])


def _outgoing_edges(starts: Numbers, states: Numbers) -> Numbers:
    """Return the numbers of the edges that leave the given states, state by state."""
    # This concatenates the ranges from `starts[s]` to `starts[s + 1]` without a Python loop: it
    # counts from 0, and shifts each state's stretch to where its edges begin.
    counts = starts[states + 1] - starts[states]
    total = int(counts.sum())
    shifts = np.repeat(starts[states] - np.concatenate(([0], np.cumsum(counts)[:-1])), counts)
    return np.arange(total) + shifts if total else np.zeros(0, np.int64)


def _bool_array(given: bytearray) -> Marks:
    """Copy flags of 0 and 1 into a NumPy array of booleans."""
    return np.frombuffer(bytes(given), np.bool_).copy()


def _copy_to_numpy(given: array[int]) -> Numbers:
    """Copy an array of 64-bit integers into a NumPy array."""
    return np.frombuffer(given, np.int64).copy() if len(given) else np.zeros(0, np.int64)


class Lasso(NamedTuple):
    """An infinite run, as edge numbers: an initial path, then a cycle that repeats for ever."""

    stem: list[int]
    cycle: list[int]
    """The edges of the cycle; empty if the run stays in its last state."""

    @property
    def remark(self) -> str:
        """What a report says after the last step."""
        return f"... and so on, from {len(self.stem) + 1} again." if self.cycle else RESTS


class FairRuns:
    """Looks for infinite runs that are fair: they do not ignore a fair step that stays enabled."""

    def __init__(self, graph: StateGraph, *, is_thorough: bool = False) -> None:
        """If `is_thorough`, a cycle also takes the fair steps that it enables only now and then."""
        self._graph, self._is_thorough = graph, is_thorough
        model = graph.tables.model
        self._fair = frozenset(
            place
            for place, step in enumerate(model.steps)
            if step.name in model.fair or step.rule_name in model.fair
        )
        """The indices of the weakly fair steps."""

    def find_lasso(self, avoiding: bytearray, owed: bytearray | None) -> Lasso | None:
        """Return a fair run that from some point on never reaches a goal, or None.

        `avoiding` flags the states that do not satisfy the goal. If `owed` is given, it flags the
        states from which the goal is required, and the run must avoid the goal from one of those
        on.
        """
        graph = self._graph
        edges = EdgeArrays(graph.starts, graph.targets, graph.require_time)
        paths = None if owed is None else edges.find_paths(avoiding, owed, graph.layers)
        component = edges.components(avoiding if paths is None else paths.reached_flags())
        entry = nearest_fair_state(
            component, edges.fair_flags(component, graph.steps, self._fair), paths
        )
        return None if entry is None else self._lasso_at(entry, component, paths)

    def lasso_into(self, component: Numbers, avoiding: bytearray, owed: bytearray) -> Lasso:
        """Return such a run, given the fair components. Any other state has the component -1."""
        graph = self._graph
        edges = EdgeArrays(graph.starts, graph.targets, graph.require_time)
        paths = edges.find_paths(avoiding, owed, graph.layers)
        entry = nearest_fair_state(component, np.ones(component.max() + 1, np.bool_), paths)
        assert entry is not None, "some component is fair"
        return self._lasso_at(entry, component, paths)

    def _lasso_at(self, entry: int, component: Numbers, paths: PathTree | None) -> Lasso:
        inside = set(np.flatnonzero(component == component[entry]).tolist())
        cycle = self._fair_cycle(entry, inside)
        if self._is_thorough:
            cycle = self._with_passed_over(cycle, entry, inside)
        return Lasso(self._path_to_cycle(entry, paths), cycle)

    def _state_changing_edges(self, state: int) -> Iterator[tuple[int, Edge]]:
        """Yield the edges from a state to another state, each with its number."""
        graph = self._graph
        for number in graph.edges_from(state):
            target = graph.targets[number]
            if target != state:
                yield number, Edge(state, graph.steps[number], graph.outcomes[number], target)

    def _enabled_fair_steps(self, state: int) -> set[int]:
        """Return the fair steps that can change a state."""
        return {edge.step for _, edge in self._state_changing_edges(state)} & self._fair

    def _path_to_cycle(self, entry: int, paths: PathTree | None) -> list[int]:
        """Return the edges of a path from the initial state to `entry`, where a cycle begins.

        If `paths` is given, the path first goes to a state from which the goal is required. From
        there it follows `paths`, and so avoids the goal.
        """
        avoiding_edges: list[int] = []
        # Follow `paths` backward, until the negative marker BEGINS shows a start state.
        while paths is not None and paths.edge[entry] >= 0:
            avoiding_edges.append(int(paths.edge[entry]))
            entry = self._graph.edge(avoiding_edges[-1]).source
        return self._graph.path_to(entry) + avoiding_edges[::-1]

    def _fair_cycle(self, entry: int, inside: set[int]) -> list[int]:
        """Return a cycle through `entry` on which every fair step is taken or disabled.

        The cycle stays within `inside`, the states of the component of `entry`. It is empty if the
        run may stay in `entry`.
        """
        cycle: list[int] = []
        # The fair steps that have been enabled all along the cycle so far, and were never taken.
        here, neglected = entry, self._enabled_fair_steps(entry)
        while neglected:
            path = self._shortest_path(here, inside, step=min(neglected))
            for edge in map(self._graph.edge, path):
                neglected = (neglected & self._enabled_fair_steps(edge.target)) - {edge.step}
                here = edge.target
            cycle += path
        return cycle + self._shortest_path(here, inside, goal=entry)

    def _with_passed_over(self, cycle: list[int], entry: int, inside: set[int]) -> list[int]:
        """Extend a cycle by each fair step that it enables, unless that step has to leave `inside`.

        The reader then need not wonder whether such a step would have led to the goal.
        """
        graph, tried = self._graph, set[int]()
        while True:
            tried.update(graph.steps[edge] for edge in cycle)
            enabled = {it for edge in cycle for it in self._enabled_fair_steps(graph.targets[edge])}
            if enabled <= tried:
                return cycle
            tried.add(step := min(enabled - tried))
            if path := self._shortest_path(entry, inside, taking=step):
                cycle = [
                    *cycle,
                    *path,
                    *self._shortest_path(graph.targets[path[-1]], inside, goal=entry),
                ]

    def _shortest_path(
        self,
        start: int,
        inside: set[int],
        *,
        step: int | None = None,
        goal: int | None = None,
        taking: int | None = None,
    ) -> list[int]:
        """Return a shortest path within `inside` that reaches `goal` or gives `step` its turn.

        A step has its turn when it is taken or disabled, but the step `taking` has to be taken.
        Without such a path, the result is empty.
        """
        edge_into: dict[int, int] = {start: -1}
        queue = deque([start])
        while goal != start and queue:
            state = queue.popleft()
            for number, edge in self._state_changing_edges(state):
                if edge.target not in inside:
                    continue
                gives_turn = step is not None and (
                    edge.step == step or step not in self._enabled_fair_steps(edge.target)
                )
                if gives_turn or edge.target == goal or edge.step == taking:
                    return [*self._path_from_parents(state, edge_into), number]
                if edge.target not in edge_into:
                    edge_into[edge.target] = number
                    queue.append(edge.target)
        return []

    def _path_from_parents(self, state: int, edge_into: dict[int, int]) -> list[int]:
        """Return the edges that lead to `state`, given the edge into each visited state.

        The state in which the path begins has -1 in place of an edge.
        """
        path: list[int] = []
        while edge_into[state] >= 0:
            path.append(edge_into[state])
            state = self._graph.edge(path[-1]).source
        return path[::-1]


LOST = "From here no way leads to it any more."
RESTS = "No step is forced to happen here, so the cluster may stay in this state for ever."


def check_progress(
    model: Model, searched: Tables | None = None, limits: Limits | None = None
) -> tuple[GoalResult, ...]:
    """Check a model's progress goals in their declared order, and then check for dead ends.

    The model's invariants must hold, because the whole graph is walked. If `searched` has the
    tables of a complete search, no rule is run again. Raises ModelError if the model breaks its
    contract, and InternalError if the rules do not confirm a trace. An interrupt ends the check
    early, and so does the time limit of that search. The goals that are left have no result.
    """
    results = []
    with suppress(OutOfTimeError):
        graph = build_graph(model) if searched is None else graph_from_tables(searched, limits)
        for name, goal in progress_goals(model):
            # An interrupt sets `REQUEST.is_made`, and may have left the graph incomplete.
            if REQUEST.is_made or not graph.is_whole:
                break
            results.append(_check_goal(graph, name, goal))
    return tuple(results)


def _check_goal(graph: StateGraph, name: str, goal: ProgressGoal | Accepting) -> GoalResult:
    """Check one liveness goal, or dead ends; return the verdict with any counterexample."""
    # A counterexample contains this report. It is replaced below if none is found.
    invariant = InvariantReport(name, goal.clause, goal.sentence, "broken")
    if isinstance(goal, Accepting):
        trace = _dead_end_trace(graph, goal, invariant)
        met = None
    else:
        owed = _goal_required_flags(graph, goal)
        # The report says from how many states the goal is required.
        state_count = len(graph.starts) - 1
        met = state_count if owed is None else sum(owed)
        find_trace = _unreachable_trace if goal.kind == "possible" else _lasso_trace
        trace = find_trace(graph, goal, owed, invariant)
        # `but_for` lists the known bugs that excuse a failure of this goal.
        if trace is not None and goal.but_for:
            return _check_with_excuses(graph, name, goal)
    if trace is None:
        invariant = InvariantReport(name, goal.clause, goal.sentence, "holds", met=met)
    return GoalResult(invariant, trace)


def _check_with_excuses(graph: StateGraph, name: str, goal: ProgressGoal) -> GoalResult:
    """Check a failed progress goal again, and let the states of known bugs count as reaching it.

    `goal.but_for` has the name of each known bug, with a predicate that detects it in a state. The
    result names those bugs that some state shows.
    """
    known_bugs = {
        bug: shows_bug
        for bug, shows_bug in goal.but_for
        if any(graph.flags_where(bug, shows_bug, goal.reads))
    }

    def reached(*values: object) -> bool:
        """Return whether the goal is reached, or the state shows a known bug."""
        return goal.reached(*values) or any(shows_bug(*values) for shows_bug in known_bugs.values())

    found = _check_goal(graph, name, replace(goal, reached=reached, but_for=()))
    return replace(found, invariant=replace(found.invariant, but_for=tuple(known_bugs)))


def _dead_end_trace(
    graph: StateGraph, accepting: Accepting, invariant: InvariantReport
) -> Trace | None:
    """Return a trace to a state that is not accepting and that no step leaves, or None."""
    accepted = graph.flags_where("the accepting states", accepting.accepts, accepting.reads)
    for state, may_rest in enumerate(accepted):
        targets = graph.targets[graph.starts[state] : graph.starts[state + 1]]
        if not may_rest and all(target == state for target in targets):
            moves = graph.moves(graph.path_to(state))
            trace = traces.trace_of_moves(graph.tables.model, moves, invariant, remark=STUCK)
            traces.confirm_dead_end(graph.tables.model, trace, accepting)
            return trace
    return None


def _unreachable_trace(
    graph: StateGraph, goal: ProgressGoal, owed: bytearray | None, invariant: InvariantReport
) -> Trace | None:
    """Return a trace to a state that must be able to reach the goal but cannot, or None."""
    edges = EdgeArrays(graph.starts, graph.targets, graph.require_time)
    can_reach = edges.reach_flags(_goal_flags(graph, goal))
    for state, is_possible in enumerate(can_reach):
        if not is_possible and (owed is None or owed[state]):
            moves = graph.moves(graph.path_to(state))
            trace = traces.trace_of_moves(graph.tables.model, moves, invariant, remark=LOST)
            traces.confirm_unreachable(graph.tables.model, trace, goal)
            return trace
    return None


def _lasso_trace(
    graph: StateGraph, goal: ProgressGoal, owed: bytearray | None, invariant: InvariantReport
) -> Trace | None:
    """Return a trace of a fair run in which a required goal is never reached, or None."""
    avoiding = bytearray(not reached for reached in _goal_flags(graph, goal))
    lasso = FairRuns(graph).find_lasso(avoiding, owed)
    if lasso is None:
        return None
    moves, loop = graph.moves([*lasso.stem, *lasso.cycle]), len(lasso.stem)
    remark = lasso.remark
    trace = traces.trace_of_moves(graph.tables.model, moves, invariant, loop=loop, remark=remark)
    traces.confirm_lasso(graph.tables.model, trace, goal)
    return trace


def _goal_flags(graph: StateGraph, goal: ProgressGoal) -> bytearray:
    """Return a flag (0 or 1) for each state: whether it satisfies the goal."""
    return graph.flags_where(f"the progress goal {goal.name}", goal.reached, goal.reads)


def _goal_required_flags(graph: StateGraph, goal: ProgressGoal) -> bytearray | None:
    """Return a flag per state for whether the goal is required there; None if it always is."""
    if goal.owed is None:
        return None
    return graph.flags_where(f"the progress goal {goal.name}", goal.owed, goal.reads)
