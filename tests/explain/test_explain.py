"""`explain`: the sentence, story and diagram of each invariant, defect and counterexample.

A defect (D41) is a seeded mistake, and a counterexample (F6) is a counterexample of a known bug.
`faults_of` lists the syntax errors in a Mermaid diagram.
"""

import json
import re
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.explain import meanings as explain_command
from malachi_model.checker.explain.by_name import (
    explanation_of,
    known_names,
    proved_only_invariants,
)
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.prove.contracts.names import invariant_names
from malachi_model.checker.report.lookup.citations import implementers, place_of_invariant
from malachi_model.checker.report.malachi.bugs.explanations import (
    replacement_places,
    searched_invariants,
)
from malachi_model.checker.report.malachi.bugs.stories import (
    DisplayedRun,
    FieldChange,
    markdown,
    plain_lines,
)
from malachi_model.checker.report.malachi.runs.sequence_diagrams import (
    diagram_of_trace,
    escape_mermaid,
    sequence_mermaid,
)
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.model import Model, Outcome, Step
from malachi_model.checker.search.report import Move, Trace
from malachi_model.checker.support.exits import Exit
from tests.support.outputs.diagram_grammar import faults_of
from tests.support.outputs.schemas import validator
from tests.support.searches.toy_models import diners

ROOT = Path(__file__).resolve().parents[2]


def explained(name: str, form: str, capsys: pytest.CaptureFixture[str]) -> str:
    """What the command writes."""
    code = run(["explain", name, "--format", form])

    shown = capsys.readouterr()
    assert code == Exit.OK
    assert not shown.err
    return shown.out


def trace_of(model: Model) -> Trace:
    """The counterexample of a model."""
    trace = search(model).trace
    assert trace is not None
    return trace


def test_the_explanation_of_a_defect_includes_its_rule_and_its_diagram(
    capsys: pytest.CaptureFixture[str],
) -> None:
    said = explained("seal-keeps-max", "text", capsys)

    assert said.startswith("D09 SEAL-KEEPS-MAX\n")
    for words in (
        "the defect a seal only raises the offset counter, instead of setting it",
        "the rule      ROL-6 ",
        "the property  S9: A frontend's offset counter changes only",
        "record_seal: Seal a segment at its fenced end",
        "changed code  checker/defects/rolling.py:",
        "3. f1's fence closes t/r0/s0 at 0\n     f1 to b3: fence t/r0/s0\n",
        "\n     t/r0/s0 at its primary  nothing  ->  no record from 0",
        "This violates a_recorded_seal_sets_the_counter_to_the_edge [ROL-6]",
        "See it again: malachi-model defects D09",
        "\nsequenceDiagram\n",
    ):
        assert words in said or words in " ".join(said.split())


def test_an_invariant_is_explained_by_the_defect_that_violates_it_soonest(
    capsys: pytest.CaptureFixture[str],
    golden,
) -> None:
    said = explained("no_sealed_head_survives_a_refresh", "text", capsys)

    golden("explain", said, "roll, roll-raft, age", "D04 STALE-HEAD-ONLY-ON-HEAL-NODE")
    assert "spec/laws/refreshing.py:" in said


@pytest.mark.slow
def test_an_invariant_that_no_named_change_breaks_says_so(
    capsys: pytest.CaptureFixture[str], golden
) -> None:
    unbroken = [
        name
        for name in searched_invariants()
        if (found := explanation_of(name)) and found.shown_by is None
    ]

    said = explained(unbroken[0], "text", capsys)

    golden("explain", said)


@pytest.mark.parametrize("name", ["D41", "F6", "no_sealed_head_survives_a_refresh"])
def test_the_json_of_an_explanation_keeps_to_its_schema(
    name: str, capsys: pytest.CaptureFixture[str]
) -> None:
    content = json.loads(explained(name, "json", capsys))

    validator("explain").validate(content)
    assert faults_of(content["diagram"]) == []
    assert content["trace"]["law"]["name"] == content["law"]["name"]


def test_the_diagram_alone_is_valid(capsys: pytest.CaptureFixture[str]) -> None:
    diagram = explained("D02", "mermaid", capsys)

    assert faults_of(diagram) == []
    assert 'Note over p1,p2: 2. f1 takes 1 for the "end" of t/r0/s0' in diagram


def test_the_page_holds_tables_and_the_diagram(capsys: pytest.CaptureFixture[str]) -> None:
    page = explained("D41", "markdown", capsys)

    assert page.startswith("# D41 PLAN-LEAKS\n")
    assert "    | f1 counter | none | 1 |" in page
    assert faults_of(page.split("```mermaid\n")[1].split("```")[0]) == []


def test_a_terminal_is_shown_tables(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(explain_command, "is_terminal", lambda: True)
    monkeypatch.setenv("COLUMNS", "120")

    said = explained("D41", "text", capsys)

    assert "┃" in said
    assert "\x1b[1m" in said
    assert "│ f1 counter" in said
    assert "sequenceDiagram" in said


@pytest.mark.parametrize(
    ("name", "said"),
    [
        ("D410", "did you mean D41"),
        ("no_sealed_head_survives_a_refersh", "did you mean no_sealed_head_survives_a_refresh"),
        ("a_sealed_length", "did you mean a_sealed_length_is_what_closing_answered"),
        ("SEAL-KEEPS-MIN", "did you mean SEAL-KEEPS-MAX"),
        ("xyzzy", "in the manual"),
    ],
)
def test_an_unknown_name_gets_one_line_with_the_nearest(
    name: str, said: str, capsys: pytest.CaptureFixture[str]
) -> None:
    code = run(["explain", name])

    (line,) = capsys.readouterr().err.splitlines()
    assert code == Exit.USAGE
    assert said in line


def test_a_rule_that_one_invariant_is_about_is_explained_by_it(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert explained("rol-3", "text", capsys) == explained(
        "a_sealed_length_is_what_closing_answered", "text", capsys
    )


def test_the_explanation_of_an_invariant_says_whether_it_is_proved() -> None:
    facts = {
        name: dict(found.facts)
        for name in ("a_requested_roll_is_owed", "what_the_membership_says_is_taken_over")
        if (found := explanation_of(name)) is not None
    }

    assert facts["a_requested_roll_is_owed"]["proved"].endswith("prove a_requested_roll_is_owed")
    assert "not proved" in facts["what_the_membership_says_is_taken_over"]


@pytest.mark.long
def test_every_name_can_be_explained_and_its_invariant_is_known() -> None:
    found = [explanation_of(name) for name in known_names()]

    assert None not in found
    known = {*searched_invariants(), *proved_only_invariants()}
    assert all(each.invariant.name in known for each in found if each is not None)


@pytest.mark.parametrize(
    ("name", "file"),
    [
        ("a_page_stands_in_order", "spec/laws/reading.py:"),
    ],
)
def test_an_invariant_that_the_prover_alone_judges_is_explained_too(
    name: str, file: str, capsys: pytest.CaptureFixture[str], golden
) -> None:
    said = explained(name, "text", capsys)

    golden("explain", said)
    assert f"malachi-model prove {name}" in said
    assert file in said


def test_every_invariant_that_is_proved_can_be_explained() -> None:
    assert [name for name in invariant_names() if explanation_of(name) is None] == []


def test_the_explanation_of_a_progress_goal_has_its_source_location() -> None:
    """[ROL-39] F36 violates a liveness goal, which is defined in the model and not in spec/laws."""
    explanation = explanation_of("F36")

    assert explanation is not None
    assert explanation.invariant_at is not None
    assert explanation.invariant_at.file == "extensions/archive/mechanisms/progress.py"
    line = (ROOT / explanation.invariant_at.file).read_text("utf-8").splitlines()
    assert "def " in line[explanation.invariant_at.line - 1]


@pytest.mark.parametrize("defect", DEFECTS, ids=lambda defect: defect.name)
def test_the_source_location_of_every_defect_is_correct(defect: Defect) -> None:
    places = list(replacement_places(defect))

    assert places
    for place in places:
        line = (ROOT / place.file).read_text("utf-8").splitlines()[place.line - 1]
        assert f"{place.function}" in line


def test_the_implementer_of_a_rule_is_the_function_that_cites_it() -> None:
    """[ROL-6] `explain` points to the function whose docstring cites the rule."""
    (place,) = implementers("ROL-6")

    line = (ROOT / place.file).read_text("utf-8").splitlines()[place.line - 1]
    assert (place.file, place.function) == ("reference/rolling.py", "record_seal")
    assert line.startswith("def record_seal(")
    assert place_of_invariant("no_such_law") is None


def test_a_rule_for_callers_is_implemented_in_the_calling_module() -> None:
    """[PRD-18] This rule says what the caller of a frontend does after a failed batch."""
    assert [place.file for place in implementers("PRD-18")] == ["reference/calling.py"]


def test_a_model_without_participants_is_drawn_as_a_single_lane() -> None:
    """`diners` is a toy model that names no nodes, so its diagram has one lane and no messages."""
    model = diners()
    scene = diagram_of_trace(model, trace_of(model))

    assert scene.participants == ("diners",)
    assert [step.messages for step in scene.steps] == [()] * len(trace_of(model).moves)


def test_mermaid_syntax_in_labels_is_escaped() -> None:
    def up(x: int) -> list[Outcome]:
        return [Outcome("the end; #1", (x + 1,))] if x < 1 else []

    model = Model("a; b # end", {"x": 0}, (Step("up", "up", ("x",), ("x",), up),))
    moves = (Move("up", "the end; #1", {"x": 1}),)
    trace = replace(trace_of(diners()), initial={"x": 0}, moves=moves)

    diagram = sequence_mermaid(diagram_of_trace(model, trace), ["the end; #2"])

    assert faults_of(diagram) == []
    assert escape_mermaid("end; #1\nEnd") == '"end"#59; #35;1 "End"'


def test_a_lasso_counterexample_marks_where_its_loop_begins(golden) -> None:
    """A lasso is a run that ends in an endless loop. Here the loop is the second step (index 1)."""
    found = explanation_of("D41")
    assert found is not None
    steps = (("one", (FieldChange("x", "0", "1"),)), ("two", ()))

    told = DisplayedRun(
        "In a toy", steps, loop=1, remark="It may stay so.", diagram="sequenceDiagram\n"
    )

    lines = list(plain_lines(found, told))
    assert lines.index("And for ever:") == lines.index("2. two") - 1
    assert "     nothing changes" in lines
    page = markdown(found, told)
    golden("explain", page)


def test_a_run_in_a_terminal_says_where_its_legend_is_and_a_page_has_it(capsys) -> None:
    assert run(["explain", "D02"]) == Exit.OK
    terminal = " ".join(capsys.readouterr().out.split())
    assert run(["explain", "D02", "--format", "markdown"]) == Exit.OK

    assert "malachi-model explain legend" in terminal
    assert "is batch 1 of f1" not in terminal
    assert "is batch 1 of f1" in capsys.readouterr().out


def test_all_counterexamples_have_an_invariant_that_is_known() -> None:
    assert {counterexample.invariant for counterexample in COUNTEREXAMPLES} <= set(
        searched_invariants()
    )


@pytest.mark.parametrize("form", ["text", "markdown"])
def test_a_counterexample_begins_with_the_harm_and_the_run_and_ends_with_the_rules(form, capsys):
    said = explained("F60", form, capsys)

    parts = ("what goes wrong", "what users see", "1. f2 hears", "This violates", "REP-1", "PLC-15")
    places = [said.index(each) for each in parts]
    assert places == sorted(places)


def test_the_json_of_a_counterexample_has_its_bare_mode_and_the_grounds_of_its_steps(capsys):
    """The control plane's mode is one word, and each step begins with the rule that allows it."""
    facts = {it["what"]: it["said"] for it in json.loads(explained("F60", "json", capsys))["facts"]}

    assert facts["mode"] == "raft"
    assert facts["step 1"].startswith("PLC-15")


@pytest.mark.parametrize(
    "name",
    [
        "<b>a<br/>",
        "&lt;",
        "%%{init: {}}%%",
        "$$x$$",
        "`a`",
        "wrap:a",
        "style:#1;",
        "#35;",
        "\xb6\xdf",
    ],
)
def test_a_name_stays_text_in_mermaid(name):
    escaped = escape_mermaid(name)

    assert re.sub(r"#(\d+);", lambda found: chr(int(found[1])), escaped) == name
    assert not re.search(r"[#;<&%$`\xb6]|wrap:|style", re.sub(r"#\d+;", " ", escaped))
