"""Pictures are made from code and traces, can be read by everybody, and are not stale."""

import shutil
from dataclasses import replace
from itertools import permutations
from pathlib import Path
from xml.etree import ElementTree as ET

import networkx as nx
import pytest
from playwright.sync_api import sync_playwright

from malachi_model.checker.bugs.bugs import RANKED_PROTOCOL_BUGS
from malachi_model.checker.bugs.today import status_of
from malachi_model.checker.explain.by_name import explanation_of
from malachi_model.checker.report.malachi.bugs.stories import Story, initial_fields, stories
from malachi_model.checker.report.malachi.runs.sequence_diagrams import (
    SequenceDiagram,
    sequence_svg,
)
from malachi_model.checker.report.malachi.runs.shown_steps import Message, ShownStep
from malachi_model.checker.support.exits import CommandError
from malachi_model.extensions.tools.pages.diagrams import (
    GraphDrawing,
    draw_arrows,
    draw_split_and_merge,
    drawings,
    render_svg,
)
from testbed import screenshots

FOLDER = Path(__file__).resolve().parents[2] / "diagrams"
SVG = "{http://www.w3.org/2000/svg}"


def committed(name: str) -> str:
    """A committed picture."""
    return (FOLDER / name).read_text("utf-8")


def story_named(name: str) -> Story:
    """The story of a defect or a known counterexample."""
    (story,) = stories([explanation_of(name)])
    return story


@pytest.fixture(scope="module")
def made() -> tuple[GraphDrawing, ...]:
    """All the graphs."""
    return tuple(drawings())


@pytest.mark.slow
@pytest.mark.parametrize("name", ["life-of-segment", "machine"])
def test_a_graph_of_the_manual_is_not_stale_and_told_in_words(
    name: str,
    made: tuple[GraphDrawing, ...],
) -> None:
    """Run `malachi-model draw --graphs`, and commit what it writes.

    Programs lay graphs out differently, so the picture's mark is compared and not its bytes.
    """
    (graph,) = (each for each in made if each.name == name)
    root = ET.fromstring(committed(f"{name}.svg"))  # noqa: S314 - our own

    assert committed(f"{name}.dot") == graph.dot
    assert root.get("data-drawn") == graph.content_hash
    assert root.findtext(f"{SVG}title") == graph.title
    assert root.findtext(f"{SVG}desc") == graph.description


def test_the_picture_of_a_counterexample_is_not_stale() -> None:
    """One is committed, for the manual; `malachi-model draw` and the site make all of them."""
    story = story_named("D02")

    assert committed("D02.mmd") == story.told.diagram
    assert committed("D02.svg") == story.svg


def test_the_readme_shows_the_current_picture_of_the_worst_open_flaw() -> None:
    """Run `malachi-model draw`, and commit what it writes of this counterexample."""
    name = status_of(RANKED_PROTOCOL_BUGS[0]).counterexample

    assert f"(diagrams/{name}.svg)" in (FOLDER.parent / "README.md").read_text("utf-8")
    assert committed(f"{name}.svg") == story_named(name).svg


FAULTS_OF_LAYOUT = """() => [...document.querySelectorAll("svg")].flatMap((svg) => {
  const box = (each) => each.getBoundingClientRect(), texts = [...svg.querySelectorAll("text")];
  const holds = (a, b) => a.left <= b.left && b.right <= a.right
    && a.top <= b.top && b.bottom <= a.bottom;
  const meets = (a, b) => Math.min(a.right, b.right) - Math.max(a.left, b.left) > 0.5
    && Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top) > 1;
  const arrows = [...svg.querySelectorAll("line:not(.life)")].map(box)
    .map(({ left, right, top }) => ({ left, right, top: top - 1, bottom: top + 1 }));
  return texts.filter((text) => !holds(box(text.parentNode.firstChild), box(text))
    || !holds(box(svg), box(text))
    || texts.some((other) => other !== text && meets(box(text), box(other)))
    || arrows.some((it) => meets(box(text), it))
  ).map((text) => text.textContent);
})"""


@pytest.mark.long
def test_no_text_of_a_diagram_leaves_its_box_or_lies_on_another_text_or_an_arrow() -> None:
    """Lay out the five worst bugs and a diagram of overlong texts, at desktop and phone width."""
    if (chromium := shutil.which("chromium")) is None:
        pytest.skip("needs Chromium: apt install chromium")
    wide, lanes = "W" * 90 + " and more words" * 9, ("f1", "W" * 40, "b1")
    kinds = ("says", "answers", "loses")
    sent = [Message(kind, *ends, wide) for kind in kinds for ends in permutations(lanes, 2)]
    step = ShownStep(
        wide, (*sent, *(Message("does", it, it, wide) for it in lanes)), RANKED_PROTOCOL_BUGS[:1]
    )
    drawn = [story_named(status_of(each).counterexample).svg for each in RANKED_PROTOCOL_BUGS[:5]]
    drawn.append(sequence_svg(SequenceDiagram(lanes, (step,)), "Long", [wide]))

    with sync_playwright() as driver:
        page = driver.chromium.launch(executable_path=chromium).new_page()
        page.set_content("".join(drawn))
        for width in (1400, 390):
            page.set_viewport_size({"width": width, "height": 900})
            assert page.evaluate(FAULTS_OF_LAYOUT) == []
        page.add_style_tag(content="svg text { font-size: 17px; }")
        assert page.evaluate(FAULTS_OF_LAYOUT), "the check sees text that is too large"


def test_the_picture_of_the_explorer_is_small_not_stale_and_shows_a_broken_invariant() -> None:
    """If this fails, run `python -m bench.generators.picture`, and commit what it writes.

    After its header, the PNG has a mark of the screen that it shows. Only the second of its two
    sides has a violation.
    """
    png, shown = screenshots.FILE.read_bytes(), screenshots.screen()

    assert png[screenshots.HEADER :].startswith(screenshots.mark(shown))
    assert len(png) < 150_000
    assert [bool(side.violations) for side in shown.sides] == [False, True]


def test_the_picture_of_the_target_is_small_and_not_stale() -> None:
    """If this fails, run `python -m bench.generators.picture`, and commit what it writes."""
    png = screenshots.TARGET_FILE.read_bytes()

    assert png[screenshots.HEADER :].startswith(screenshots.mark(screenshots.target_screen()))
    assert len(png) < 150_000


@pytest.mark.slow
def test_the_life_cycle_of_a_segment_shows_registration_fence_and_removal(
    made: tuple[GraphDrawing, ...],
) -> None:
    told = next(each.description for each in made if each.name == "life-of-segment")

    for step in (
        "not listed, no log to active, no log by produce_plan",
        "active, no log to active, log open by append",
        "active, log open to active, log fenced by fence",
        "active, log fenced to sealed, log fenced by failover: seal_segment, record_fence",
        "sealed, log fenced to not listed, a log is left by delete_segment",
    ):
        assert step in told


@pytest.mark.slow
def test_a_view_catches_up_by_a_refresh(made: tuple[GraphDrawing, ...]) -> None:
    """The graph of a frontend's cached metadata has an arrow from a stale state
    to the current one.
    """
    told = next(each.description for each in made if each.name == "life-of-view")

    behind = "view: active, cached as active, control plane: sealed"
    assert f"{behind} to view: sealed, not cached, control plane: sealed by" in told
    assert "refresh" in told


def test_the_initial_state_begins_with_the_fields_that_change() -> None:
    """The fields c and d exist only for a while, and e never changes."""
    states = [{"e": "z", "a": 0, "d": "y"}, {"e": "z", "a": 1, "c": "x"}, {"e": "z", "a": 1}]

    assert [*initial_fields(states).items()] == [("a", "0"), ("d", "y"), ("c", ""), ("e", "z")]


def test_a_picture_follows_the_light_or_dark_colour_scheme() -> None:
    svg = render_svg(draw_arrows("few", "Few", {("a", "b"): "go"}))

    assert "currentColor" in svg
    assert "prefers-color-scheme: dark" in svg
    assert 'width="100%"' in svg


def test_without_a_renderer_it_is_said_what_is_missing(golden) -> None:
    with golden.raises("draw", CommandError):
        render_svg(draw_arrows("few", "Few", {("a", "b"): "go"}), ("no-such-program",))


@pytest.mark.slow
def test_imports_of_packages_point_down(made: tuple[GraphDrawing, ...]) -> None:
    """The description lists the imports as "a to b; c to d.", which is parsed back into a graph."""
    (drawing,) = (each for each in made if each.name == "packages")
    arrows = nx.DiGraph(each.split(" to ") for each in drawing.description[:-1].split("; "))

    assert nx.is_directed_acyclic_graph(arrows)
    assert set(arrows["checker.search"]) <= {"checker.support", "checker.versions"}
    below = {"checker.support", "checker.versions", "spec"}  # the observers know its value types
    assert nx.descendants(arrows, "checker.search") == below
    assert nx.descendants(arrows, "reference") == {"spec"}
    assert {"checker.search", "reference", "spec.laws"} <= nx.descendants(arrows, "checker.model")


def test_a_merged_range_descends_from_both_halves() -> None:
    told = draw_split_and_merge().description

    assert told.count("by split_range") == 2
    assert told.count("by merge_ranges") == 2


def test_a_lost_message_is_drawn_as_lost_and_the_invariant_stands_at_the_end(golden) -> None:
    """Draw one message as lost and as delivered.

    Only the first picture has a line of the class "loses".
    """
    lost = Message("loses", "f1", "store", "a < b")
    scene = SequenceDiagram(("f1", "store"), (ShownStep("one", (lost,)),))

    root = ET.fromstring(sequence_svg(scene, "Lost", ["Breaks an invariant"]))  # noqa: S314 - our own
    kept = ET.fromstring(  # noqa: S314 - our own
        sequence_svg(
            replace(scene, steps=(ShownStep("one", (replace(lost, kind="says"),)),)), "Kept", []
        )
    )

    golden("draw", root.findtext(f"{SVG}desc"))
    assert [e.get("class") for e in root.iter(f"{SVG}line")].count("loses") == 1
    golden("draw", [text.text for text in root.iter(f"{SVG}text")])
    assert [e.get("class") for e in kept.iter(f"{SVG}line")].count("loses") == 0
