"""`malachi-model graph`: the export of a scope's state graph."""

import json
from pathlib import Path
from typing import Literal

import click

from malachi_model.checker.check.selected_scopes import scopes_named
from malachi_model.checker.commands import options
from malachi_model.checker.commands.options import OUTPUT, int_option
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.report.malachi.runs import counterexamples
from malachi_model.checker.report.malachi.runs.state_texts import whole_machine_text
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.search.explore import search_failed_run
from malachi_model.checker.support.differences import shown
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import say, write_file
from malachi_model.checker.support.wording import unknown
from malachi_model.extensions.tools.graph import (
    Graph,
    as_dot,
    as_graphml,
    as_json,
    labelled_by_changes,
    project_graph,
    reachable_graph,
    subgraph_around,
    subgraph_where,
)

GraphFormat = Literal["dot", "graphml", "json"]


@click.command("graph")
@click.argument("name", metavar="SCOPE")
@options.format_option_for(
    "dot", "graphml", "json", said="DOT for Graphviz, GraphML for yEd and Gephi, or JSON."
)
@int_option(
    "--depth",
    least=0,
    said="Include only the states that are at most this many steps from the initial state.",
)
@click.option(
    "--where",
    "wheres",
    multiple=True,
    metavar="VARIABLE=VALUE",
    help="Include only the states in which VARIABLE has this value. May be repeated.",
)
@int_option(
    "--around",
    "radius",
    least=0,
    metavar="N",
    said="Include only the states that are at most N steps from the scope's counterexample, if it"
    " has one.",
)
@click.option(
    "--project",
    "variables",
    multiple=True,
    metavar="VARIABLE",
    help="Merge all states that have the same value for VARIABLE. If you repeat the option, states"
    " are merged only if they agree on all named variables.",
)
@click.option(
    "--minimise",
    "is_minimised",
    is_flag=True,
    help="With --project, merge two states only if the same behaviour can follow from both.",
)
@int_option("--max-states", default=20_000, said="Fail if the graph has more states.")
@options.output_option(
    "-o",
    "--out",
    "output",
    type=OUTPUT,
    help="Write to this file instead of standard output.",
)
def graph_command(
    name: str,
    form: GraphFormat,
    depth: int | None,
    wheres: tuple[str, ...],
    radius: int | None,
    variables: tuple[str, ...],
    is_minimised: bool,
    max_states: int,
    output: Path | None,
) -> int:
    """Export the states and steps of SCOPE as a graph, for use in other tools.

    The options --depth, --where and --around select which states to include, and --project then
    merges similar states. In these options, VARIABLE names one variable of a state, as a node's
    tooltip shows it. A node's label says what has changed since the first node that leads to it.
    """
    (scope,) = scopes_named([name])
    if is_minimised and not variables:
        raise CommandError("--minimise needs --project: name the parts of the state to keep")
    graph = bounded_graph(scope, depth, max_states)
    for condition in wheres:
        graph = filter_graph(graph, condition)
    if radius is not None:
        graph = subgraph_near_counterexample(scope, graph, radius)
    if not graph.nodes:
        raise CommandError(
            "no state matches all of --depth, --where and --around: leave one out", Exit.NOTHING
        )
    if variables:
        for variable in variables:
            require_variable(graph, variable)
        graph = project_graph(graph, variables, is_minimised=is_minimised)
    if form != "json":
        in_words = whole_machine_text if scope.machine and not variables else dict
        graph = labelled_by_changes(graph, in_words)
    text = serialise_graph(graph, form)
    if output is None:
        say(text, nl=False)
    else:
        write_file(output, text)
    return Exit.OK


def bounded_graph(scope: Scope, depth: int | None, max_states: int) -> Graph:
    """Return a scope's state graph up to `depth`; raise CommandError above `max_states`."""
    model = scope.build()
    try:
        graph = reachable_graph(model, max_states=max_states, max_depth=depth, show=scope.show)
    except ModelError as error:
        error.run = search_failed_run(model, error, None)
        raise
    if len(graph.nodes) > max_states:
        raise CommandError(
            f"{scope.name} has more than {max_states:,} states:"
            " give a smaller --depth or a larger --max-states",
            Exit.UNFINISHED,
        )
    return graph


def filter_graph(graph: Graph, condition: str) -> Graph:
    """Return the subgraph of the states that satisfy `VARIABLE=VALUE`. Raises CommandError."""
    variable, sign, value = condition.partition("=")
    if not sign:
        raise CommandError(f"--where {condition!r} is not of the form VARIABLE=VALUE")
    require_variable(graph, variable)
    return subgraph_where(graph, lambda variables: shown(variables[variable]) == value)


def subgraph_near_counterexample(scope: Scope, graph: Graph, radius: int) -> Graph:
    """Search the scope; return the subgraph within `radius` steps of its counterexample."""
    trace = search(scope.build()).trace
    if trace is None:
        raise CommandError(f"{scope.name} has no counterexample to look around", Exit.NOTHING)
    return subgraph_around(graph, counterexamples.displayed_trace(scope, trace), radius)


def require_variable(graph: Graph, variable: str) -> None:
    """Raise CommandError if the states of a graph have no state variable with this name."""
    known = [] if not graph.nodes else list(graph.nodes[0].variables)
    if variable not in known:
        said, listed = unknown("variable", variable, known), ", ".join(known)
        raise CommandError(said if listed in said else f"{said} (the states show {listed})")


def serialise_graph(graph: Graph, form: GraphFormat) -> str:
    """Serialise a graph in the given format."""
    match form:
        case "dot":
            return as_dot(graph)
        case "graphml":
            return as_graphml(graph)
        case "json":
            named = {"schema": "malachi-model/graph/1", **as_json(graph)}
            return json.dumps(named, indent=2, ensure_ascii=True) + "\n"
