"""Draws the graphs of the documentation, such as package imports and segment life cycles.

Each is written as DOT and as SVG.
"""

import ast
import re
import sys
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from hashlib import sha256
from html import escape
from pathlib import Path
from random import Random
from subprocess import run

import networkx as nx
import pydot

from malachi_model.checker.machine.scopes.machine_scopes import start_of
from malachi_model.checker.machine.settings.budgets import MachineSettings
from malachi_model.checker.machine.steps.moves import Acting
from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.report.lookup.citations import ROOT, python_files
from malachi_model.checker.search.model import Model, Parts
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.wording import id_text
from malachi_model.extensions.archive.mechanisms.variables import Copies
from malachi_model.extensions.tools.graph import as_dot, reachable_graph
from malachi_model.reference import controlplane
from malachi_model.reference.controlplane import Metadata, ranges_of, segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import FRONTENDS, Action
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of
from malachi_model.spec.commands import CreateTopic, MergeRanges, SplitRange
from malachi_model.spec.vocabulary import Range, RangeId, SegmentId, Sequence, TopicName

FIRST = SegmentId(RangeId(TopicName("t"), Sequence(0)), Sequence(0))
"""The id of a topic's first segment, whose life cycle the generated pictures show."""
UNLISTED = "not listed"
WALKS, TRIES = 80, 200
MOST = 2_000
"""The most states explored per model for a picture.

They are enough to see the first segment sealed and the next one opened.
"""
CALLS: Mapping[str, str] = {
    "append": "append",
    "append short": "append at a minority",
    "close": "fence",
    "delay": "retry_after passes",
    "delist": "delete_segment",
    "fail fence": "forget_fence",
    "fail over": "failover: seal_segment",
    "fence": "fences_to_send",
    "hear": "forget_sealed",
    "hold": "forget_sealed",
    "install": "refresh",
    "lose fence": "a fence is lost",
    "open": "produce_plan",
    "open unheard": "produce_plan, no answer",
    "plan": "produce_plan",
    "record": "record_fence",
    "record unheard": "record_fence, no answer",
    "remove copy": "the last copy is deleted",
    "settle": "record_fence",
}
"""Maps each rule of the model to its arrow label, usually the call that the rule makes."""

Projection = Callable[[Parts], str]
"""A function that reduces a state to a short label, which names a node of the graph."""


def draw_life_cycle(
    name: str, title: str, projection: Projection, scopes: tuple[str, ...]
) -> GraphDrawing:
    """Draw the first states of some scopes, with the calls that lead from one to another.

    `projection` reduces each state to a label, and states with the same label share a node.
    """
    calls: dict[tuple[str, str], set[str]] = {}
    start = ""
    for scope in map(scope_named, scopes):
        assert scope is not None, f"pictures are taken in the scopes {scopes}"
        model = scope.build()
        start = projection(model.initial)
        for rule, before, after in transitions(model):
            ends = projection(before), projection(after)
            if ends[0] != ends[1]:
                # A return to the first label gets a node of its own.
                last = f"{start}\nagain" if ends[1] == start else ends[1]
                calls.setdefault((ends[0], last), set()).add(CALLS[rule])
    arrows = {ends: "\n".join(sorted(said)) for ends, said in calls.items()}
    return draw_arrows(f"life-of-{name}", title, arrows, start)


def transitions(model: Model) -> Iterator[tuple[str, Parts, Parts]]:
    """Yield (rule name, before, after) for a model's first `MOST` states, breadth first."""
    seen = {tuple(model.initial.values())}
    waiting = deque([model.initial])
    while waiting:
        before = waiting.popleft()
        for step in model.steps:
            for outcome in step.rule(*(before[name] for name in step.reads)):
                after = {**before, **dict(zip(step.writes, outcome.values, strict=True))}
                yield step.rule_name, before, after
                if len(seen) < MOST and (key := tuple(after.values())) not in seen:
                    seen.add(key)
                    waiting.append(after)


def view_label(view: View) -> str:
    """Return a label that says how a view lists the topic's first segment."""
    for segment_id, segment in segments_of(metadata_of(view, FIRST.range_id.topic), FIRST.range_id):
        if segment_id == FIRST:
            return segment.state.name.lower()
    return UNLISTED


def plane_label(variables: Parts) -> str:
    """Return a label that says how the control plane lists the topic's first segment."""
    return next(view_label(value) for value in variables.values() if isinstance(value, View))


def first_segment_logs(variables: Parts) -> list[Log]:
    """Return the stored copies of the first segment.

    If the model distinguishes the primary from the followers, return only the primary's.
    """
    # The variable is `s0`, or has its owner in front, as in `b1.s0`.
    held = [variables[name] for name in sorted(variables) if name == "s0" or name.endswith(".s0")]
    logs = [each.primary if isinstance(each, Copies) else each for each in held]
    return [each for each in logs if isinstance(each, Log)]


def segment_label(variables: Parts) -> str:
    """Label a state by how the first segment is listed, and by whether its log is fenced."""
    state, logs = plane_label(variables), first_segment_logs(variables)
    if not logs:
        return f"{state}\nno log"
    if state == UNLISTED:
        return f"{state}\na log is left"
    return f"{state}\nlog {'fenced' if any(log.fenced for log in logs) else 'open'}"


def refreshing_frontend(variables: Parts) -> Frontend:
    """Return the frontend that refreshes its view, or the first frontend if none does."""
    # A frontend that refreshes has a second variable for that, such as `f1.read`.
    readers = [name.removesuffix(".read") for name in sorted(variables) if name.endswith(".read")]
    names = [*readers, *sorted(variables)]
    return next(v for name in names if isinstance(v := variables.get(name), Frontend))


def roll_label(variables: Parts) -> str:
    """Label a state by how far the roll of the first segment has progressed."""
    front = refreshing_frontend(variables)
    roll, fencing = front.rolling.get(FIRST.range_id), front.fencing.get(FIRST.range_id)
    is_pending = roll is not None and roll.segment_id == FIRST
    pending = "pending" if is_pending else "not pending"
    awaits = "awaited" if fencing is not None and fencing.segment_id == FIRST else "not awaited"
    return f"roll {pending}\nfence {awaits}\nsegment {plane_label(variables)}"


def refresh_label(variables: Parts) -> str:
    """Label a state by how a frontend's view and the control plane list the first segment."""
    front = refreshing_frontend(variables)
    head = front.heads.get(FIRST.range_id)
    cached = "cached as active" if head is not None and head.id == FIRST else "not cached"
    return f"view: {view_label(front.view)}\n{cached}\ncontrol plane: {plane_label(variables)}"


FONT = "Courier"
"""The font used for layout. It is wide, so that the text also fits in the reader's font."""
LAYERS = ("spec", "reference", "checker")
STATES = 9
"""How many states of the FenceCore model are drawn. A larger graph is unreadable."""
BITS = 32
"""The size in bits of the keyspace in the picture of splits and merges."""
LIVES: tuple[tuple[str, str, Projection, tuple[str, ...]], ...] = (
    ("segment", "The life of a segment", segment_label, ("roll", "retention")),
    ("roll", "The life of a roll and its fence", roll_label, ("roll", "faults")),
    ("view", "A frontend's view and the control plane", refresh_label, ("roll",)),
)
"""The life-cycle pictures, each as (name, title, function that labels a state, scope names)."""


@dataclass(frozen=True, slots=True)
class GraphDrawing:
    """A graph in DOT, with its name, title and description."""

    name: str
    title: str
    description: str
    """The alternative text for readers who cannot see the picture."""
    dot: str

    @property
    def content_hash(self) -> str:
        """A hash of the drawing's content, stored in its SVG to detect an outdated file."""
        text = f"{self.title}\n{self.description}\n{self.dot}"
        return sha256(text.encode()).hexdigest()[:16]


def drawings() -> Iterator[GraphDrawing]:
    """Yield every generated graph."""
    yield draw_machine()
    yield draw_imports()
    yield draw_split_and_merge()
    yield draw_states()
    yield from (draw_life_cycle(*life) for life in LIVES)


def empty_graph(name: str) -> pydot.Dot:
    """Return an empty graph with the style that all drawings share."""
    made = pydot.Dot(name, graph_type="digraph", rankdir="TB", bgcolor="transparent")
    made.set_node_defaults(shape="box", fontname=FONT)
    made.set_edge_defaults(fontname=FONT, fontsize="11")
    return made


def quoted(text: str) -> str:
    """Quote a string for DOT, preserving its line breaks."""
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n") + '"'


def draw_arrows(
    name: str, title: str, arrows: dict[tuple[str, str], str], start: str = ""
) -> GraphDrawing:
    """Return a drawing of the directed graph `arrows`, which maps (from, to) to an edge's label."""
    made = empty_graph(quoted(name))
    for node in dict.fromkeys(end for ends in sorted(arrows) for end in ends):
        made.add_node(pydot.Node(quoted(node), peripheries="2" if node == start else "1"))
    for (source, target), label in sorted(arrows.items()):
        made.add_edge(pydot.Edge(quoted(source), quoted(target), label=quoted(label)))
    said = [f"{a} to {b}" + (f" by {t}" if t else "") for (a, b), t in sorted(arrows.items())]
    text = "; ".join(said).replace("\n", ", ") + "."
    return GraphDrawing(name, title, text, made.to_string())


def draw_machine() -> GraphDrawing:
    """Return the drawing of the machine's actions, with an arrow to each message that one sends."""
    # A variant's message would add arrows from nearly every action.
    shown = [action for action in actions.ACTIONS if action.__module__ == actions.__name__]
    made = empty_graph("machine")
    made.set("rankdir", "LR")
    made.set("nodesep", "0.08")
    sentences, sends = [], observed_sends()
    for action in reversed(shown):  # the layout puts the first node at the bottom
        name = action.__name__
        style = "rounded" if action in actions.MESSAGES else "bold"
        made.add_node(pydot.Node(quoted(name), style=style, height="0.3"))
        for message in shown:
            if (action, message) in sends:
                made.add_edge(pydot.Edge(quoted(name), quoted(message.__name__)))
                sentences.append(f"{name} sends {message.__name__}.")
    return GraphDrawing("machine", "The machine's actions", " ".join(sentences), made.to_string())


def observed_sends() -> set[tuple[Action, Action]]:
    """Return each action with each kind of message that it has sent in some random runs."""
    dice, found = Random(0), set[tuple[Action, Action]]()  # noqa: S311 - the same runs every time
    for _ in range(WALKS):
        constants = {"segment_records": dice.choice((0, 1)), "wait": True}
        state = start_of(MachineSettings({}, (), "documented", frozenset(), constants))
        # Faults would cut short most produces that wait for a fence, so some runs have none.
        allowed = dice.choice((actions.ACTIONS, (actions.produce, *actions.MESSAGES)))
        for _ in range(TRIES):
            action, frontend = dice.choice(allowed), dice.choice(FRONTENDS)
            if afters := Acting(state, action, frontend).states_after(state):
                after = dice.choice(afters)
                found.update((action, sent.action) for sent in after.network - state.network)
                state = after
    return found


def draw_imports(root: Path = ROOT) -> GraphDrawing:
    """Return the drawing of imports between packages, without transitive imports.

    The arrows point down. The modules directly in `checker/` do not count as a package.
    """
    found: nx.DiGraph[str] = nx.DiGraph()
    for floor in LAYERS:
        for page in python_files(root, floor):
            here = package_name(root, page.relative_to(root).with_suffix("").parts[:-1])
            for there in imported_packages(root, page):
                if there != here and "checker" not in {here, there}:
                    found.add_edge(here, there)
    arrows = dict.fromkeys(sorted(transitive_reduction(found)), "")
    return draw_arrows("packages", "Which package imports which", arrows)


def transitive_reduction(found: nx.DiGraph[str]) -> Iterator[tuple[str, str]]:
    """Yield the edges of a graph's transitive reduction, and all edges within cycles."""
    # Each cycle becomes one node, and `of` maps the original nodes to these.
    circles = nx.condensation(found)
    of, kept = circles.graph["mapping"], nx.transitive_reduction(circles)
    for source, target in found.edges:
        if of[source] == of[target] or kept.has_edge(of[source], of[target]):
            yield source, target


def imported_packages(root: Path, page: Path) -> Iterator[str]:
    """Yield each package of the project that a module names in a `from ... import`."""
    for node in ast.walk(ast.parse(page.read_text("utf-8-sig"))):
        if isinstance(node, ast.ImportFrom) and node.module:
            words = tuple(node.module.removeprefix("malachi_model.").split("."))
            if words[0] in LAYERS:
                yield package_name(root, words)


def package_name(root: Path, words: tuple[str, ...]) -> str:
    """Return the dotted name of a module's package, cut to at most two components."""
    if words[:2] == ("reference", "releases"):  # they lie between the rules and `variants.py`
        return "reference"
    first = words[:2]
    return ".".join(first if root.joinpath(*first).is_dir() else first[:1])


def draw_split_and_merge() -> GraphDrawing:
    """Return the drawing of a topic's ranges as the control plane splits and merges them."""
    topic = TopicName("t")
    metadata, arrows = Metadata(), {}
    first = RangeId(topic, Sequence(0))
    halves = RangeId(topic, Sequence(1)), RangeId(topic, Sequence(2))
    for command in (CreateTopic(topic, BITS), SplitRange(first), MergeRanges(*halves)):
        metadata, _ = controlplane.apply(metadata, command)
    known = dict(ranges_of(metadata, topic))
    for range_id, each in known.items():
        for parent in direct_parents(each, known):
            rule = "split_range" if parent == first else "merge_ranges"
            arrows[range_label(parent, known), range_label(range_id, known)] = rule
    label = range_label(first, known)
    return draw_arrows("lineage", "Ranges over a split and a merge", arrows, label)


def direct_parents(each: Range, known: dict[RangeId, Range]) -> list[RangeId]:
    """Return the direct parents of a range: those that are not ancestors of another parent."""
    older = {one for parent in each.parents for one in known[parent].parents}
    return [parent for parent in each.parents if parent not in older]


def range_label(range_id: RangeId, known: dict[RangeId, Range]) -> str:
    """Return the node label of a range: its name, its key interval and its state."""
    each = known[range_id]
    keys = f"keys {each.key_start:#x} to {each.key_end:#x}"
    return f"{id_text(range_id)}\n{keys}\n{each.state.name.lower()}"


def draw_states() -> GraphDrawing:
    """Return the drawing of the first states of the smallest FenceCore model."""
    # One frontend, one segment and one batch.
    found = reachable_graph(fencecore(1, 1, 1), max_states=STATES)
    few = replace(found, name="states of fencecore-1-1-1")
    text = f"{len(few.nodes)} states and {len(few.edges)} steps, from the initial one on."
    style = f'node [shape=box, fontname="{FONT}"]; edge [fontname="{FONT}", fontsize=11];'
    style += " rankdir=LR; bgcolor=transparent;"
    dot = as_dot(few).replace("node [shape=box];", style)
    return GraphDrawing("states", "The first states of FenceCore", text, dot)


WHEEL = "graphviz-pure"
PROGRAMS = (str(Path(sys.executable).parent / WHEEL), WHEEL, "dot")
"""The graph layout programs to try, in order.

First comes the program of the package `graphviz-pure`, beside this Python and then on PATH. Last
comes Graphviz's `dot`.
"""
STYLE = """<style>
svg { color: #1a1a1a; }
@media (prefers-color-scheme: dark) { svg { color: #eee; background: #161616; } }
@media print { svg { color: #000; background: #fff; } }
text { fill: currentColor; font-family: sans-serif; }
</style>"""


def render_svg(drawing: GraphDrawing, programs: tuple[str, ...] = PROGRAMS) -> str:
    """Render a drawing as SVG with its title and description; raise if no renderer is installed."""
    for program in programs:
        try:
            found = run(  # noqa: S603 - a program of the list above
                [program, "-Tsvg"], input=drawing.dot, capture_output=True, text=True, check=False
            )
        except FileNotFoundError:
            continue
        assert found.returncode == 0, f"{drawing.name} is DOT: {found.stderr}"
        return style_svg(found.stdout, drawing)
    raise CommandError(
        "pictures cannot be laid out: neither graphviz-pure nor dot is found; install the wheel "
        "graphviz-pure, or Graphviz"
    )


def style_svg(svg: str, drawing: GraphDrawing) -> str:
    """Fit an SVG to the page's colours and width, drop its links and ids, and add alt text.

    The SVG also gets the hash of the drawing, because layout programs produce different output for
    the same graph.
    """
    svg = svg[svg.index("<svg") :]
    svg = re.sub(r'(stroke|fill)="black"', r'\1="currentColor"', svg)
    fluid = r'<svg width="100%" style="max-width:\1pt;min-width:min(\1pt,34rem)"'
    svg = re.sub(r'<svg width="(\d+)pt" height="\d+pt"', fluid, svg)
    svg = re.sub(r' font-family="[^"]*"', "", svg)
    # Pictures stand together on a page: what has a name in one of them has it in no other.
    svg = re.sub(r"<title>[^<]*</title>|</?a\b[^>]*>", "", svg)
    svg = re.sub(r' id="[^"]*"', "", svg)
    words = (
        f"<title>{escape(drawing.title)}</title><desc>{escape(drawing.description)}</desc>{STYLE}"
    )
    end = svg.index(">") + 1
    return svg[: end - 1] + f' role="img" data-drawn="{drawing.content_hash}">' + words + svg[end:]
