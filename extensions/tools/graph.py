"""Exports a model's state graph, or a part of it, in the DOT, GraphML and JSON formats.

A whole graph is too large to read, so it can be projected onto a few state variables.
Simply merging the states that look alike may invent paths. For example, if two states both show
"open" but only one can go on to "sealed", the merged node suggests that both can. So the graph can
instead be minimised by branching bisimulation, which merges states only if their futures look alike
too. `equivalence_classes` computes that by partition refinement with signatures.
"""

from array import array
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cache
from typing import TYPE_CHECKING, NamedTuple

from malachi_model.checker.search.model import Model, Parts
from malachi_model.checker.search.report import Trace
from malachi_model.checker.search.state_graph import build_graph, components
from malachi_model.checker.search.tables import Row
from malachi_model.checker.support.differences import differences, shown
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.wording import cut_middle


class NumberedEdge(NamedTuple):
    """A labelled transition between two numbered nodes: one outcome of a step."""

    source: int
    target: int
    label: str


def equivalence_classes(
    seen: Sequence[Hashable], numbered_edges: Sequence[NumberedEdge]
) -> list[int]:
    """Group the nodes that an observer cannot distinguish, and return each node's class.

    This is branching bisimilarity. `seen` is what the observer sees of each node, and an edge that
    does not change it is silent. Two nodes are in one class if they look the same and each can
    imitate the other for ever. To imitate a visible edge, a node may take silent edges within its
    class, and must then take an edge with the same label into the same class. Infinite silent runs
    are ignored. Classes are numbered in the order of the nodes.
    """
    silent = [edge for edge in numbered_edges if seen[edge.source] == seen[edge.target]]
    # Nodes on a cycle of silent edges are always equivalent, so they are treated as one group.
    group_of = _silent_components(len(seen), silent)
    looks = dict(zip(group_of, seen, strict=True))
    # For each group, the label and the target group of each edge. A silent edge has no label.
    leaving: list[set[tuple[str | None, int]]] = [set() for _ in looks]
    for source, target, label in numbered_edges:
        if group_of[source] != group_of[target]:
            is_silent = seen[source] == seen[target]
            leaving[group_of[source]].add((None if is_silent else label, group_of[target]))
    # `blocks` has the number of each group's class. At first, groups that look the same share one.
    blocks = _number_distinct(looks[group] for group in range(len(looks)))
    while (finer := _refine(blocks, leaving)) != blocks:
        blocks = finer
    return _number_distinct(blocks[group] for group in group_of)


def _silent_components(nodes: int, silent: Sequence[NumberedEdge]) -> Sequence[int]:
    """Return each node's strongly connected component, using only the `silent` edges."""
    leaving: list[list[int]] = [[] for _ in range(nodes)]
    for edge in silent:
        leaving[edge.source].append(edge.target)
    # `components` takes the targets of all edges in one array, the index at which each node's edges
    # start in it, and a flag for each node that is to be included. Here all nodes are included.
    starts, targets = array("q", [0]), array("q")
    for found in leaving:
        targets.extend(found)
        starts.append(len(targets))
    return components(starts, targets, bytearray(b"\1" * nodes))


def _refine(blocks: Sequence[int], leaving: Sequence[set[tuple[str | None, int]]]) -> list[int]:
    """Split each class whose members can take different transitions; return the new classes.

    `blocks` and the result have the number of each group's class.
    """
    # A group's signature is the labels and classes that it can go to, after any silent edges within
    # its own class. A silent edge into another class counts as a transition without a label.
    signatures: list[frozenset[tuple[str | None, int]]] = []
    for block, edges in zip(blocks, leaving, strict=True):
        signature: set[tuple[str | None, int]] = set()
        for label, target in edges:
            if label is None and blocks[target] == block:
                # A silent edge leads to a lower number, whose signature is already complete.
                signature |= signatures[target]
            else:
                signature.add((label, blocks[target]))
        signatures.append(frozenset(signature))
    return _number_distinct(zip(blocks, signatures, strict=True))


UNSEEN = "(unseen)"
"""The label of an edge that changes no visible variable, but changes what can happen next."""


@dataclass(frozen=True, slots=True)
class GraphNode:
    """A node of a drawn graph: one state, or several that agree on the visible variables."""

    variables: Parts
    """The values of the state variables that the node shows."""
    depth: int
    """The length of a shortest path from the initial state to the node."""
    states: int = 1
    """The number of states that the node represents."""
    label: tuple[str, ...] = ()
    """The lines from `labelled_by_changes`."""


@dataclass(frozen=True, slots=True)
class Graph:
    """A state graph with numbered nodes. The initial state, if it is included, comes first."""

    name: str
    nodes: tuple[GraphNode, ...]
    edges: tuple[NumberedEdge, ...]
    is_whole: bool
    """Whether the graph is complete: no limit on states or depth cut off a state or an edge."""


def reachable_graph(
    model: Model,
    *,
    max_states: int | None = None,
    max_depth: int | None = None,
    show: Callable[[Parts], Parts] = dict,
) -> Graph:
    """Return a model's state graph, or its first layers, with `show` applied to each state."""
    recorded = build_graph(model, max_states=max_states, max_depth=max_depth)
    tables = recorded.tables

    @cache
    def labels_of(step: int, read_ids: Row) -> list[str]:
        return [outcome.label for outcome in tables.call_rule(step, read_ids)]

    def labelled(number: int) -> NumberedEdge:
        source, step, outcome, target = recorded.edge(number)
        labels = labels_of(step, tables.read_ids(step, recorded.rows[source]))
        return NumberedEdge(source, target, labels[outcome])

    nodes = [
        GraphNode(show(recorded.variables_of(state)), depth)
        for depth in range(len(recorded.layers))
        for state in recorded.states_at(depth)
    ]
    # The dict removes duplicate edges, and keeps their order.
    edges = dict.fromkeys(map(labelled, range(len(recorded.targets))))
    return Graph(model.name, tuple(nodes), tuple(edges), recorded.is_whole)


def subgraph_where(graph: Graph, keep: Callable[[Parts], bool]) -> Graph:
    """Return the subgraph of the states that satisfy `keep`, with the edges between them."""
    return _subgraph(
        graph, [place for place, node in enumerate(graph.nodes) if keep(node.variables)]
    )


def subgraph_around(graph: Graph, trace: Trace, radius: int) -> Graph:
    """Return the subgraph of the states that are at most `radius` edges away from a trace.

    The trace's states must be in the same form as those of the graph.
    """
    indices = {_state_key(node.variables): index for index, node in enumerate(graph.nodes)}
    states = [trace.initial, *(move.parts for move in trace.moves)]
    neighbours: list[list[int]] = [[] for _ in graph.nodes]
    for edge in graph.edges:
        neighbours[edge.source].append(edge.target)
        neighbours[edge.target].append(edge.source)
    distance = {indices[key]: 0 for key in map(_state_key, states) if key in indices}
    queue = deque(distance)
    while queue:
        index = queue.popleft()
        if distance[index] < radius:
            fresh = [each for each in dict.fromkeys(neighbours[index]) if each not in distance]
            distance |= dict.fromkeys(fresh, distance[index] + 1)
            queue += fresh
    return _subgraph(graph, sorted(distance))


def project_graph(graph: Graph, variables: Sequence[str], *, is_minimised: bool = False) -> Graph:
    """Return the projection of a graph onto `variables`.

    States that agree on these variables become one node, and edges that do not change them are
    dropped. The result may have paths that no run takes. With `is_minimised`, states are merged
    only if their futures look the same too, so a run can take every path. Raises ModelError if the
    model has no such variable.
    """
    for name in variables:
        if any(name not in node.variables for node in graph.nodes):
            raise ModelError(f"{graph.name}: its states have no variable named {name!r}")
    seen = [tuple(node.variables[name] for name in variables) for node in graph.nodes]
    new_number = equivalence_classes(seen, graph.edges) if is_minimised else _number_distinct(seen)
    nodes: dict[int, GraphNode] = {}
    for node, number, values in zip(graph.nodes, new_number, seen, strict=True):
        merged_node = nodes.get(
            number, GraphNode(dict(zip(variables, values, strict=True)), node.depth, 0)
        )
        nodes[number] = replace(merged_node, states=merged_node.states + node.states)
    edges = dict.fromkeys(
        NumberedEdge(
            new_number[source],
            new_number[target],
            label if seen[source] != seen[target] else UNSEEN,
        )
        for source, target, label in graph.edges
        if new_number[source] != new_number[target]
    )
    return Graph(graph.name, tuple(nodes.values()), tuple(edges), graph.is_whole)


def labelled_by_changes(graph: Graph, in_words: Callable[[Parts], Parts] = dict) -> Graph:
    """Label each node with the values in which it differs from the first node that leads to it."""
    states = [in_words(node.variables) for node in graph.nodes]
    nodes = list(graph.nodes)
    for source, target, _ in graph.edges:
        if source < target and not nodes[target].label:
            lines = [
                cut_middle(f"{change.path}: {shown(change.after)}", LONGEST_LINE)
                for name, value in states[target].items()
                for change in differences(states[source].get(name), value, name)
            ]
            nodes[target] = replace(nodes[target], label=(f"{target}, after {source}", *lines))
    return replace(graph, nodes=tuple(nodes))


def _number_distinct(seen: Iterable[Hashable]) -> list[int]:
    """Return a number for each value, such that equal values get the same number."""
    numbers: dict[Hashable, int] = {}
    return [numbers.setdefault(each, len(numbers)) for each in seen]


def _state_key(variables: Parts) -> Hashable:
    """Return a hashable form of a state's variables."""
    return frozenset(variables.items())


def _subgraph(graph: Graph, places: Sequence[int]) -> Graph:
    """Return the subgraph of the nodes with the indices `places`, renumbered in that order."""
    new_number = {index: number for number, index in enumerate(places)}
    kept = (edge for edge in graph.edges if edge.source in new_number and edge.target in new_number)
    edges = tuple(
        NumberedEdge(new_number[edge.source], new_number[edge.target], edge.label) for edge in kept
    )
    nodes = tuple(graph.nodes[index] for index in places)
    return replace(graph, nodes=nodes, edges=edges)


if TYPE_CHECKING:
    import networkx as nx

LONGEST_LINE = 100
MOST_VARIABLES_SHOWN = 6
"""The most state variables that a drawn node shows. With more, a tooltip shows them."""


def as_networkx(graph: Graph) -> nx.MultiDiGraph[int]:
    """Convert a graph to NetworkX. Each node has `depth`, `states` and its state variables.

    The values of the variables are converted to strings.
    """
    import networkx as nx  # noqa: PLC0415 - slow to import, and only this needs it

    result: nx.MultiDiGraph[int] = nx.MultiDiGraph(name=graph.name)
    for number, node in enumerate(graph.nodes):
        result.add_node(number, **_formatted_variables(node), depth=node.depth, states=node.states)
        if node.label:
            result.nodes[number].setdefault("label", "\n".join(node.label))
    for edge in graph.edges:
        result.add_edge(edge.source, edge.target, label=edge.label)
    return result


def as_graphml(graph: Graph) -> str:
    """Return the graph as GraphML."""
    import networkx as nx  # noqa: PLC0415 - slow to import, and only this needs it

    return "\n".join(nx.generate_graphml(as_networkx(graph))) + "\n"


def as_dot(graph: Graph) -> str:
    """Return the graph in the language of Graphviz; the initial state has two borders."""
    lines = [f"digraph {_quote_for_dot(graph.name)} {{", "  node [shape=box];"]
    for number, node in enumerate(graph.nodes):
        texts = [f"{name}: {text}" for name, text in _formatted_variables(node).items()]
        fits = len(texts) <= MOST_VARIABLES_SHOWN
        label = texts if fits else node.label or [str(number)]
        border = " peripheries=2" if node.depth == 0 else ""
        tooltip = "" if fits else f" tooltip={_quote_for_dot(*texts)}"
        lines.append(f"  {number} [label={_quote_for_dot(*label)}{border}{tooltip}];")
    lines += [
        f"  {edge.source} -> {edge.target} [label={_quote_for_dot(edge.label)}];"
        for edge in graph.edges
    ]
    return "\n".join([*lines, "}"]) + "\n"


def as_json(graph: Graph) -> dict[str, object]:
    """Return the graph as a JSON-serialisable dict."""
    return {
        "name": graph.name,
        "whole": graph.is_whole,
        "nodes": [
            {
                "id": number,
                "depth": node.depth,
                "states": node.states,
                "parts": _formatted_variables(node),
            }
            for number, node in enumerate(graph.nodes)
        ],
        "edges": [
            {"source": edge.source, "target": edge.target, "label": edge.label}
            for edge in graph.edges
        ],
    }


def _formatted_variables(node: GraphNode) -> dict[str, str]:
    """Return the text that shows each state variable of a node, by the variable's name."""
    return {name: shown(value) for name, value in node.variables.items()}


def _quote_for_dot(*lines: str) -> str:
    """Join lines into one quoted string of the DOT language."""
    escaped = [line.replace("\\", "\\\\").replace('"', '\\"').replace("\n", " ") for line in lines]
    return '"' + "\\n".join(escaped) + '"'
