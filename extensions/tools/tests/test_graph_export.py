"""The reachable graph, slices and views of it, and what other tools are given.

A *view* projects the graph on some variables, and a step that changes none of them is *silent*. The
toy models are `counters` (two counters from 0 to 3, which can swap), `relay(losses)` (a letter that
is resent until it arrives) and `diners` (two philosophers who can deadlock).
"""

import json
import random
import subprocess
import sys
from collections.abc import Sequence
from itertools import product
from pathlib import Path

import networkx as nx
import pytest

from malachi_model.checker.check import selected_scopes
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.search.model import Model, Outcome, Step
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.tools.graph import (
    UNSEEN,
    Graph,
    NumberedEdge,
    as_dot,
    as_graphml,
    as_networkx,
    equivalence_classes,
    project_graph,
    reachable_graph,
    subgraph_around,
    subgraph_where,
)
from tests.support.outputs.schemas import validator
from tests.support.searches.search_models import below, counters
from tests.support.searches.toy_models import diners, relay


def edges_of(graph: Graph) -> list[tuple[int, int, str]]:
    """Return the edges as tuples."""
    return [(edge.source, edge.target, edge.label) for edge in graph.edges]


@pytest.mark.slow
def test_the_graph_has_every_state_at_its_depth_and_every_outcome() -> None:
    """The counters have 12 edges that raise each of the two, and 16 swaps."""
    graph, report = reachable_graph(fencecore(2, 1, 1)), search(fencecore(2, 1, 1))

    assert len(graph.nodes) == report.states
    assert max(node.depth for node in graph.nodes) == report.depth
    assert graph.is_whole
    assert len(reachable_graph(counters()).edges) == 40


def test_a_slice_by_depth_leaves_the_later_states_out() -> None:
    """The deepest states are not expanded, so the swap from node 3 to node 5 is missing."""
    graph = reachable_graph(counters(), max_depth=2)

    assert [dict(node.variables) for node in graph.nodes] == [
        {"left": 0, "right": 0},
        {"left": 1, "right": 0},
        {"left": 0, "right": 1},
        {"left": 2, "right": 0},
        {"left": 1, "right": 1},
        {"left": 0, "right": 2},
    ]
    assert not graph.is_whole
    assert (3, 5, "they swap") not in edges_of(graph)


def test_a_slice_by_a_predicate_keeps_the_edges_between_its_states() -> None:
    graph = subgraph_where(
        reachable_graph(counters()), lambda variables: variables["left"] == variables["right"]
    )

    assert [dict(node.variables)["left"] for node in graph.nodes] == [0, 1, 2, 3]
    assert edges_of(graph) == [(each, each, "they swap") for each in range(4)]


@pytest.mark.parametrize(("radius", "states"), [(0, 3), (1, 8), (9, 16)])
def test_a_slice_around_a_trace_keeps_what_is_near_it(radius: int, states: int) -> None:
    """The counterexample raises `right` twice, so it has 3 of the 16 states."""
    trace = search(counters(laws=(below(2),))).trace
    assert trace is not None

    graph = subgraph_around(reachable_graph(counters()), trace, radius)

    assert len(graph.nodes) == states


def test_a_projection_merges_states_that_agree_on_its_variables() -> None:
    """Of the six states, the receiver waits in four and is served in two."""
    view = project_graph(reachable_graph(relay(1)), ["receiver"])

    assert [(dict(node.variables), node.states) for node in view.nodes] == [
        ({"receiver": "waits"}, 4),
        ({"receiver": "served"}, 2),
    ]
    assert edges_of(view) == [(0, 1, "the letter arrives")]


def chooser() -> Model:
    """Return a model that decides in secret whether it will ever ring."""

    def decide(mind: str) -> list[Outcome]:
        return [
            Outcome(f"it decides to {what}", (what,)) for what in ("ring", "rest") if mind == "open"
        ]

    def ring(mind: str, bell: str) -> list[Outcome]:
        can_ring = mind == "ring" and bell == "silent"
        return [Outcome("the bell rings", ("rung",))] if can_ring else []

    return Model(
        "chooser",
        {"mind": "open", "bell": "silent"},
        (
            Step("decide", "decide", ("mind",), ("mind",), decide),
            Step("ring", "ring", ("mind", "bell"), ("bell",), ring),
        ),
    )


def test_a_minimised_view_tells_states_apart_by_what_comes_after() -> None:
    """The bell has not rung in three states: undecided, about to ring, and never to ring.

    A plain view merges them. A minimised one keeps them apart, joined by edges labelled `UNSEEN`.
    """
    merged = project_graph(reachable_graph(chooser()), ["bell"])
    minimised = project_graph(reachable_graph(chooser()), ["bell"], is_minimised=True)

    assert edges_of(merged) == [(0, 1, "the bell rings")]
    assert [dict(node.variables)["bell"] for node in minimised.nodes] == [
        "silent",
        "silent",
        "silent",
        "rung",
    ]
    assert edges_of(minimised) == [(0, 1, UNSEEN), (0, 2, UNSEEN), (1, 3, "the bell rings")]


def test_a_minimised_view_merges_what_only_silent_steps_tell_apart() -> None:
    """The letter can still arrive from all 8 waiting states, so they become one node."""
    minimised = project_graph(reachable_graph(relay(3)), ["receiver"], is_minimised=True)

    assert [node.states for node in minimised.nodes] == [8, 4]
    assert edges_of(minimised) == [(0, 1, "the letter arrives")]


def simulates(
    left: int,
    right: int,
    seen: Sequence[int],
    arrows: Sequence[NumberedEdge],
    pairs: set[tuple[int, int]],
) -> bool:
    """Return whether each arrow of one node is matched by the other, by the definition."""
    # `seen[n]` is what the view shows of node n, and `pairs` are the nodes still taken as
    # equivalent. `right` may take silent steps before it matches an arrow of `left`.
    for arrow in arrows:
        if arrow.source != left:
            continue
        is_silent = seen[arrow.source] == seen[arrow.target]
        if is_silent and (arrow.target, right) in pairs:
            continue
        reach, stack = {right}, [right]
        while stack:
            place = stack.pop()
            for each in arrows:
                is_inert = each.source == place and seen[each.target] == seen[place]
                if is_inert and each.target not in reach:
                    reach.add(each.target)
                    stack.append(each.target)
        if not any(
            each.source in reach
            and (left, each.source) in pairs
            and (arrow.target, each.target) in pairs
            and (is_silent == (seen[each.source] == seen[each.target]))
            and (is_silent or each.label == arrow.label)
            for each in arrows
        ):
            return False
    return True


def bisimilar(seen: Sequence[int], arrows: Sequence[NumberedEdge]) -> set[tuple[int, int]]:
    """Return the largest branching bisimulation, by taking pairs away until none has to go."""
    pairs = {
        (left, right)
        for left, right in product(range(len(seen)), repeat=2)
        if seen[left] == seen[right]
    }
    while True:
        kept = {
            (left, right)
            for left, right in pairs
            if simulates(left, right, seen, arrows, pairs)
            and simulates(right, left, seen, arrows, pairs)
        }
        if kept == pairs:
            return pairs
        pairs = kept


@pytest.mark.parametrize("seed", range(60))
def test_classes_are_those_of_the_largest_bisimulation(seed: int) -> None:
    """Compare with the naive algorithm above, on random graphs of 7 nodes and 10 edges."""
    draw = random.Random(seed)
    seen = [draw.randrange(2) for _ in range(7)]
    arrows = [
        NumberedEdge(draw.randrange(7), draw.randrange(7), draw.choice("ab")) for _ in range(10)
    ]

    found = equivalence_classes(seen, arrows)

    same = {pair for pair in product(range(7), repeat=2) if found[pair[0]] == found[pair[1]]}
    assert same == bisimilar(seen, arrows)


def test_networkx_is_given_the_states_as_text() -> None:
    """The node without outgoing edges is the deadlock."""
    made = as_networkx(reachable_graph(diners()))

    assert isinstance(made, nx.MultiDiGraph)
    assert made.nodes[0] == {
        "left fork": "free",
        "right fork": "free",
        "depth": 0,
        "states": 1,
    }
    assert made.number_of_edges() == len(reachable_graph(diners()).edges)
    assert [node for node, out in made.out_degree() if out == 0] != []


def test_graphml_is_read_back_as_the_same_graph(tmp_path: Path) -> None:
    path = tmp_path / "graph.graphml"
    path.write_text(as_graphml(reachable_graph(diners())), "utf-8")

    read, given = nx.read_graphml(path, node_type=int), as_networkx(reachable_graph(diners()))
    assert [read.nodes[node] for node in read] == [given.nodes[node] for node in given]
    assert sorted(read.edges(data="label")) == sorted(given.edges(data="label"))


def test_dot_names_every_node_and_edge_and_marks_the_initial_state() -> None:
    text = as_dot(project_graph(reachable_graph(relay(1)), ["receiver"]))

    assert text == (
        'digraph "relay" {\n'
        "  node [shape=box];\n"
        '  0 [label="receiver: waits" peripheries=2];\n'
        '  1 [label="receiver: served"];\n'
        '  0 -> 1 [label="the letter arrives"];\n'
        "}\n"
    )


def test_dot_shows_many_variables_in_a_tooltip_and_quotes_what_it_must() -> None:
    model = counters(initial={"left": 0, "right": 0, **{f'a "{n}"\\': "x\ny" for n in range(9)}})

    text = as_dot(reachable_graph(model, max_depth=0))

    assert '0 [label="0" peripheries=2 tooltip="left: 0\\nright: 0\\na \\"0\\"\\\\: x y' in text


def test_a_node_of_the_machine_is_labelled_with_what_has_changed(capsys) -> None:
    assert run(["graph", "machine:produce=1,roll=1", "--depth", "1"]) == Exit.OK

    label = capsys.readouterr().out.split('\n  1 [label="')[1].partition('" tooltip')[0]
    lines = label.split("\\n")
    assert lines[0] == "1, after 0"
    assert {"f1 counters: t/r0 at 1", "f1 append: append(rec-1 for t/r0/s0)"} < {*lines}
    assert [line for line in lines if line.startswith(("f2", "roll"))] == []


def stands_for(monkeypatch: pytest.MonkeyPatch, model: Model) -> None:
    """Make every scope name resolve to this model."""
    scope = Scope("toy", "a toy", lambda: model)
    monkeypatch.setattr(selected_scopes, "scope_named", lambda *_: scope)


def test_the_command_writes_json_that_keeps_to_its_schema(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    stands_for(monkeypatch, diners())

    code = run(["graph", "toy", "--format", "json", "--where", "left fork=free"])

    graph = json.loads(capsys.readouterr().out)
    validator("graph").validate(graph)
    assert code == Exit.OK
    assert {node["parts"]["left fork"] for node in graph["nodes"]} == {"free"}


def test_the_command_writes_graphml_to_a_file(tmp_path: Path) -> None:
    path = tmp_path / "graph.graphml"

    code = run(["graph", "fencecore-2-1-1", "--depth", "3", "--format", "graphml", "-o", str(path)])

    assert code == Exit.OK
    assert nx.read_graphml(path).nodes["0"]["depth"] == 0


@pytest.mark.slow
def test_the_command_shows_the_view_of_one_frontend(capsys: pytest.CaptureFixture[str]) -> None:
    # The label occurs once in each node, and the whole graph has 2,857 states.
    project = ["--project", "cached f0", "--project", "owed f0"]

    merged = run(["graph", "fencecore-2-1-1", *project]), capsys.readouterr().out
    minimised = run(["graph", "fencecore-2-1-1", *project, "--minimise"]), capsys.readouterr().out

    assert merged[0] == minimised[0] == Exit.OK
    assert 0 < merged[1].count("cached f0") < minimised[1].count("cached f0") < 2_857


def test_the_command_looks_around_the_counterexample(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The counterexample raises `right` twice, so its three states all have left = 0."""
    stands_for(monkeypatch, counters(laws=(below(2),)))

    code = run(["graph", "toy", "--around", "0"])

    assert code == Exit.OK
    assert capsys.readouterr().out.count('label="left: 0') == 3


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (["--max-states", "5"], Exit.UNFINISHED),
        (["--minimise"], Exit.USAGE),
        (["--project", "lef"], Exit.USAGE),
        (["--where", "left"], Exit.USAGE),
        (["--where", "up=1"], Exit.USAGE),
        (["--where", "left=9"], Exit.NOTHING),
        (["--around", "1"], Exit.NOTHING),
        (["-o", "no/such/place"], Exit.USAGE),
    ],
)
def test_what_the_command_cannot_do_is_one_line_and_an_exit_code(
    arguments: list[str],
    code: Exit,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    golden,
) -> None:
    stands_for(monkeypatch, counters())

    found = run(["graph", "toy", *arguments])

    (line,) = capsys.readouterr().err.splitlines()
    assert found == code
    golden("graph", line)


@pytest.mark.slow
def test_dot_needs_no_heavy_library() -> None:
    probe = (
        "import sys; from malachi_model.checker.commands.main import run;"
        "run(['graph', 'fencecore-1-1-1']);"
        "sys.exit(sorted({'llvmlite', 'numpy', 'networkx', 'rich'} & set(sys.modules)) or 0)"
    )

    done = subprocess.run([sys.executable, "-c", probe], capture_output=True, check=False)

    assert (done.returncode, done.stderr) == (0, b"")


@pytest.mark.long
def test_the_graph_is_the_same_under_every_hash_seed() -> None:
    probe = (
        "from malachi_model.checker.commands.main import run;"
        "run(['graph', 'fencecore-2-1-1', '--project', 'cp', '--minimise'])"
    )

    said = {
        subprocess.run(
            [sys.executable, "-c", probe],
            env={"PYTHONHASHSEED": seed},
            capture_output=True,
            check=True,
        ).stdout
        for seed in ("0", "1", "2")
    }

    assert len(said) == 1
