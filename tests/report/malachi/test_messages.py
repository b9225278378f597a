"""The messages of a counterexample come from its events, and the bug's step is marked.

A *known counterexample*, such as F60, is a known counterexample. In F60, the frontend f2 knows only
the broker b2. f1 produces a0 to b1, and in step 3, f2 produces b0 to b2 although its registration
is refused. Then things settle, f1 produces c0, and a consumer reads.

In F83, f1 produces twice, b2 stops, f1 restarts (step 4), b2 returns, things settle, and a consumer
reads. In a *recovery*, a frontend asks where a range ends. Its *horizon* is the offset at which
reads stop.
"""

from dataclasses import replace

import pytest

from malachi_model.checker.bugs.protocol_bugs import protocol_bug_of
from malachi_model.checker.model.malachi.cluster.search.model import scripted_model
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.counterexamples.catalogue import counterexample_named
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.report.malachi.runs.messages import replay_steps
from malachi_model.checker.report.malachi.runs.notation import script_text
from malachi_model.checker.report.malachi.runs.sequence_diagrams import (
    diagram_of_trace,
    legend_of,
    sequence_mermaid,
)
from malachi_model.checker.report.malachi.runs.shown_steps import Message
from malachi_model.checker.rules.rules import REFERENCE
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.report import Move
from malachi_model.extensions.tools.explorer.screens import ScreenRequest, handle_request
from tests.support.outputs.diagram_grammar import faults_of
from tests.support.searches.traces_by_hand import taken

PLANE = "control plane"


def diagram_of_counterexample(name):
    """The sequence diagram of a known counterexample's counterexample."""
    model = counterexample_named(name).build()
    return diagram_of_trace(model, search(model).trace, protocol_bug_of(name))


def arrows(step):
    """The messages of a step in a diagram, as (sender, receiver, text)."""
    return [(it.sender, it.receiver, it.text) for it in step.messages if it.kind != "does"]


def test_the_worst_bug_shows_the_refusal_the_wrong_view_and_the_second_primary():
    scene = diagram_of_counterexample("F60")

    assert scene.participants == ("client", "f1", "f2", PLANE, "b1", "b2")
    assert arrows(scene.steps[2]) == [
        ("client", "f2", "produce rec-b0"),
        ("f2", PLANE, "register_segment t/r0/s0 from 0 on b2"),
        (PLANE, "f2", "refused: segment_exists"),
        ("f2", "b2", "append rec-b0 to t/r0/s0"),
        ("b2", "f2", "stored, last offset 0"),
        ("f2", "client", "rec-b0 acknowledged"),
    ]
    assert "on b2 (the control plane has: active from 0 on b1)" in scene.steps[2].messages[3].text
    assert faults_of(sequence_mermaid(scene, ["the end"])) == []


def test_pages_that_continue_one_another_share_a_request_and_an_answer():
    """The consumer reads two pages.

    The client gets one pair of arrows, and b1 still answers twice.
    """
    read = arrows(diagram_of_counterexample("F60").steps[-1])

    assert [each for each in read if "client" in each] == [
        ("client", "f1", "read_consume t/r0 from start"),
        ("f1", "client", "rec-a0 rec-c0; go on from t/r0 at 2"),
    ]
    assert [text for sender, _, text in read if sender == "b1"] == ["rec-a0", "rec-c0"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "number", "cause"),
    [
        ("F60", 3, "refused: segment_exists"),
        ("F6", 3, "refused: "),
        ("F15", 3, "segments: none"),
        ("F50", 6, "refused: sealed at 0"),
        ("F42", 5, "asks no broker; its counters: t/r0 at 0"),
        ("F83", 4, "sets its read horizon to 1, because no majority has confirmed more"),
        ("F71", 6, "register_segment t/r0/s1 from 2"),
        ("F29", 2, "now lists position of group g in t"),
    ],
)
def test_one_step_is_marked_and_its_messages_show_the_cause(name, number, cause):
    steps = diagram_of_counterexample(name).steps

    assert [(at, it.bugs) for at, it in enumerate(steps, 1) if it.bugs] == [
        (number, (protocol_bug_of(name),))
    ]
    assert any(cause in each.text for each in steps[number - 1].messages)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "notes"),
    [
        ("F71", [(5, "f2", "counter of t/r0 at 2, although it just heard that the end is 1")]),
        ("F83", [(6, "f1", "read horizon of t/r0 at 1, although it just heard that the end is 2")]),
        ("F15", []),
    ],
)
def test_a_note_says_that_a_frontend_keeps_another_end_than_it_has_heard(name, notes):
    """Each note is (step, frontend, text). F15 has no such disagreement."""
    steps = enumerate(diagram_of_counterexample(name).steps, 1)
    kept = [(at, it) for at, step in steps for it in step.messages if "keeps" in it.text]

    assert [(at, it.sender, it.text.removeprefix("keeps its ")) for at, it in kept] == notes


@pytest.mark.slow
def test_a_request_comes_before_its_answer_and_before_the_commands_that_route_it():
    """The first produce begins with the client's request, and the restart with
    f1's question to b1.
    """
    steps = diagram_of_counterexample("F83").steps

    assert arrows(steps[0])[0] == ("client", "f1", "produce rec-p0")
    assert arrows(steps[3])[:2] == [
        ("f1", "b1", "recovery: where does your copy end?"),
        ("b1", "f1", "ends at 2"),
    ]


@pytest.mark.slow
def test_a_recovery_asks_followers_only_for_a_horizon():
    """After its restart, f1 needs a horizon and asks all replicas.

    Later it asks only the primary.
    """
    restart, _, settling, _ = diagram_of_counterexample("F83").steps[3:]

    assert {to for _, to, text in arrows(restart) if "recovery" in text} == {"b1", "b2", "b3"}
    assert {to for _, to, text in arrows(settling) if "recovery" in text} == {"b1"}


@pytest.mark.slow
def test_the_coordinator_acts_from_the_lane_of_its_frontend():
    """In step 4 of F71, the coordinator on f1 fails over, so every request is drawn from f1."""
    failover = diagram_of_counterexample("F71").steps[3]

    assert {it.sender for it in failover.messages if it.kind == "says"} == {"f1"}
    assert ("f1", "b2", "as coordinator: fence t/r0/s0") in arrows(failover)


def test_the_legend_explains_only_the_words_and_arrows_that_occur():
    scene = diagram_of_counterexample("F60")
    whole, start = legend_of(scene), legend_of(replace(scene, steps=scene.steps[:2]))

    assert all(it in start for it in ("t/r0/s0 is segment 0", "rec-a0 is a record", "dashed arrow"))
    assert "A view" not in start
    assert all(it in whole for it in ("A view", "A counter", "known bug", "things settle"))
    assert not any(it in whole for it in ("horizon", "coordinator", "cross"))


def test_a_view_is_not_compared_with_what_a_later_command_of_the_step_does():
    """Step 2 of F42 seals and then splits.

    The view is right after each, so no note calls it stale.
    """
    split = diagram_of_counterexample("F42").steps[1]

    assert "split_range t/r0" in [each.text for each in split.messages]
    assert not any("its view has" in each.text for each in split.messages)


def test_a_broker_that_was_not_asked_gives_no_answer():
    """The seeded defect D02 seals without a fence, so no broker appears. No known bug is marked."""
    model = next(each for each in DEFECTS if each.name == "D02").build()

    scene = diagram_of_trace(model, search(model).trace)

    assert scene.participants == ("f1", PLANE)
    assert not any(step.bugs for step in scene.steps)


def test_an_answer_is_shown_in_the_step_in_which_the_frontend_hears_it():
    """The primary b3 stores the batch f1.1 in the second step, but its answer
    is drawn in the third.
    """
    names = ("f1.1 opens a segment", "f1.1 reaches s0", "f1.1 is answered")

    _, reaches, answered = replay_steps(*taken("faults", [(each, None) for each in names]))

    assert arrows(reaches) == [("f1", "b3", 'append "f1.1.1" to t/r0/s0')]
    assert arrows(answered) == [("b3", "f1", "stored, last offset 0")]


@pytest.mark.parametrize("name", ["F26", "F85"])
def test_a_late_command_comes_from_the_frontend_that_gave_up_and_gets_no_answer(name):
    """A commit (F26) or a policy binding (F85) times out, and arrives later as a single arrow."""
    steps = diagram_of_counterexample(name).steps

    (lost,) = (it for step in steps for it in step.messages if it.kind == "loses")
    (landing,) = (step for step in steps if step.bugs)
    assert arrows(landing) == [(lost.sender, PLANE, f"late: {lost.text.rpartition(' (')[0]}")]


def test_a_lost_answer_is_shown_as_lost():
    """Frontend f1 registers a segment, and the control plane's answer is lost ("unheard")."""
    (step,) = replay_steps(*taken("faults", [("f1.1 opens unheard", None)]))

    assert step.messages[1] == Message("loses", PLANE, "f1", "the answer is lost")
    assert [*step.lines()] == [
        "f1 to control plane: register_segment t/r0/s0 from 0 on b3 b1 b2 => the answer is lost"
    ]


@pytest.mark.parametrize(
    ("fault", "receiver"), [("register_segment is lost", PLANE), ("the batch is lost", "b1")]
)
def test_a_lost_request_gets_no_answer(fault, receiver):
    """Build a trace of the script's first step by hand.

    `taken` only supplies an empty trace to fill.
    """
    script = Script(first=(f"f1 produces a0 and waits, but {fault}",))
    model = scripted_model("lost", script, 0, REFERENCE)
    _, trace = taken("faults", [])
    step = model.steps[0]
    ((label, values),) = step.rule(*(model.initial[each] for each in step.reads))
    move = Move(step.name, label, dict(zip(step.writes, values, strict=True)))

    (shown,) = replay_steps(model, replace(trace, initial=model.initial, moves=(move,)))

    assert [it.receiver for it in shown.messages if it.kind == "loses"] == [receiver]
    assert receiver not in [each.sender for each in shown.messages]


@pytest.mark.slow
def test_the_audit_is_folded_to_what_writes_and_what_fails():
    """All records expire and f1 restarts, so the audit (the final write and read) fails.

    Its label keeps only the last of its parts, and its arrows the write and the failing read. The
    text still lists every part.
    """
    first = ("f1 produces p0", "f1 rolls", "f1 expires what is more than 0 records", "f1 restarts")
    script = Script(frontends=1, first=first, acts=1, anytime=("wait",))
    model = scripted_model("expired", script, 0, REFERENCE)
    trace = search(model).trace

    *earlier, audit = replay_steps(model, trace, protocol_bug_of("F15"))

    assert trace.moves[-1].label.count(" / ") > 1
    assert audit.label == f"the audit fails: {script_text(trace.moves[-1].label).split(' / ')[-1]}"
    assert [text for sender, _, text in arrows(audit) if sender == "client"] == [
        "produce rec-x0",
        "read_consume t/r0 from t/r0 at 0",
    ]
    assert [it.name for step in earlier for it in step.bugs] == ["expired-range"]
    assert not any(step.bugs for step in replay_steps(model, trace))
    shown = [line[2:] for line in audit.lines() if line.startswith("- ")]
    said = script_text(trace.moves[-1].label).removeprefix("the audit: ").split(" / ")
    assert [each for each in shown if each in said] == said


def test_the_explorer_shows_the_messages_the_mark_and_the_diagram_so_far():
    screen = handle_request(ScreenRequest("F60", at=3, draw=True))

    assert screen.messages == [*diagram_of_counterexample("F60").steps[2].lines()]
    assert screen.flags == {3: "⚠ triggers the known bug refused-command"}
    assert "segment_exists" in screen.diagram
    assert "things settle" not in screen.diagram
    assert not handle_request(ScreenRequest("F60", at=3)).diagram
