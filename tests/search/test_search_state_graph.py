"""Reachability, components and shortest paths of the state graph agree with networkx.

The successors of state n are `targets[starts[n]:starts[n + 1]]`. A set of states is a bytearray
with one flag for each state.
"""

import random
from array import array
from collections.abc import Callable
from functools import partial

import networkx as nx
import pytest

from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.search.progress import EdgeArrays
from malachi_model.checker.search.state_graph import build_graph
from tests.support.harness.work_counts import bytes_allocated, lines_run

Graph = tuple["array[int]", "array[int]", bytearray, bytearray]


def random_graph(seed: int) -> Graph:
    """Return starts and targets of a sparse graph, with a region and some other states."""
    draw = random.Random(seed)
    states = draw.randrange(2, 40)
    starts, targets = array("q", [0]), array("q")
    for _ in range(states):
        targets.extend(draw.randrange(states) for _ in range(draw.choice((0, 1, 1, 2))))
        starts.append(len(targets))
    region, goals = (
        bytearray(draw.random() < share for _ in range(states)) for share in (0.8, 0.2)
    )
    return starts, targets, region, goals


def drawn(starts, targets) -> nx.DiGraph:
    """Convert a graph from adjacency arrays to networkx."""
    graph = nx.DiGraph()
    graph.add_nodes_from(range(len(starts) - 1))
    for source in range(len(starts) - 1):
        graph.add_edges_from(
            (source, each) for each in targets[starts[source] : starts[source + 1]]
        )
    return graph


@pytest.mark.parametrize("seed", range(60))
def test_reach_and_components_are_those_of_networkx(seed: int) -> None:
    # States outside the region get the component -1.
    starts, targets, region, goals = random_graph(seed)
    graph = drawn(starts, targets)

    arrays = EdgeArrays(starts, targets)

    found: dict[int, set[int]] = {}
    for state, number in enumerate(arrays.components(region).tolist()):
        found.setdefault(number, set()).add(state)
    inside = graph.subgraph(state for state in graph if region[state])
    assert found.pop(-1, set()) == set(graph) - set(inside)
    assert sorted(map(sorted, found.values())) == sorted(
        map(sorted, nx.strongly_connected_components(inside))
    )
    reach = {each for goal in graph if goals[goal] for each in (goal, *nx.ancestors(graph, goal))}
    assert arrays.reach_flags(goals) == bytearray(state in reach for state in graph)


@pytest.mark.slow
def test_paths_within_a_subgraph_are_shortest() -> None:
    # A path begins at an `owed` state, counts that state's depth, and stays within `avoiding`. For
    # networkx, weighted edges from an extra node "begin" stand for those depths.
    scope = scope_named("settling")
    assert scope is not None
    recorded = build_graph(scope.build(), max_depth=9)
    draw = random.Random(5)
    avoiding, owed = (
        bytearray(draw.random() < share for _ in recorded.rows) for share in (0.9, 0.05)
    )
    graph = drawn(recorded.starts, recorded.targets)
    graph = nx.DiGraph(graph.subgraph(state for state in graph if avoiding[state]))
    depth = [0] * len(recorded.rows)
    for layer, start in enumerate(recorded.layers):
        depth[start:] = [layer] * (len(depth) - start)
    begins = [state for state in graph if owed[state]]
    graph.add_weighted_edges_from(("begin", state, depth[state] + 1) for state in begins)

    ways = EdgeArrays(recorded.starts, recorded.targets).find_paths(avoiding, owed, recorded.layers)

    expected = nx.single_source_dijkstra_path_length(graph, "begin", weight="weight")
    assert ways.reached_flags() == bytearray(
        state in expected for state in range(len(recorded.rows))
    )
    assert all(ways.distance[each] == far for each, far in expected.items() if each != "begin")


def analyses_of_a_chain(states: int) -> dict[str, Callable[[], object]]:
    """Return each analysis of a graph in which every state leads to the next two, ready to call."""
    starts = array("q", range(0, 2 * states + 1, 2))
    targets = array("q", (min(states - 1, n + far) for n in range(states) for far in (1, 2)))
    arrays = EdgeArrays(starts, targets)
    components = partial(arrays.components, bytearray(b"\1" * states))
    steps = array("l", [0, 1] * states)
    fair = partial(arrays.fair_flags, components(), steps, frozenset(steps))
    reach = partial(arrays.reach_flags, bytearray(states - 1) + b"\1")

    # No edge leads back, so every state reaches the last one, and a fair run can stay only there.
    assert (len(fair()), fair().sum(), sum(reach())) == (states, 1, states)
    build = partial(EdgeArrays, starts, targets)
    return {"arrays": build, "components": components, "fairness": fair, "reach": reach}


@pytest.mark.slow
def test_the_work_of_each_analysis_is_linear_in_the_graph() -> None:
    """Four times the states may cost six times the work, where a quadratic analysis needs 16.

    The margin is for the fixed number of states that `components` trims off the chain's ends.
    """
    small, large = analyses_of_a_chain(1_000), analyses_of_a_chain(4_000)

    for name in small:
        for work in (lines_run, bytes_allocated):
            assert work(large[name]) < 6 * work(small[name]), (name, work.__name__)
