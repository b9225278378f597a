"""A counterexample of Malachi's protocol reads like one of the target.

The *target* is the redesigned protocol. `script_text` turns a script's short names into printed
ones: the record a0 becomes rec-a0, and the segment r0.s0 of the topic t becomes t/r0/s0.
"""

import json
import re
from dataclasses import replace

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.cases.scope_runs import NO_INVARIANT
from malachi_model.checker.model.malachi.defects.seeding import model_with
from malachi_model.checker.model.scopes.scopes import scope_with
from malachi_model.checker.report.malachi.runs.malachi_stories import story_of
from malachi_model.checker.report.malachi.runs.marked_steps import defect_in
from malachi_model.checker.report.malachi.runs.notation import (
    script_text,
    segment_text,
    small_model_text,
)
from malachi_model.checker.report.malachi.runs.state_texts import label_text, state_text
from malachi_model.checker.search.traces import trace_of_moves
from malachi_model.extensions.target.model.invariants.truth import segment_name
from malachi_model.extensions.tools.explorer.screens import ScreenRequest, handle_request
from malachi_model.spec.vocabulary import RangeId, SegmentId


def steps_of(*lines, **changes):
    """Return the printed steps of a run of atomic acts, with some rules replaced."""
    steps = (re.sub("(, but|$)", r" at once\1", line, count=1) for line in lines)
    name = "run-repaired:steps=" + "; ".join(f"{at}: {it}" for at, it in enumerate(steps, 1))
    scope, model = scope_with(name, "a test"), model_with(name, changes)
    trace = trace_of_moves(model, [(1, 0)] * len(lines), NO_INVARIANT)
    return "\n".join(story_of(scope, model, trace, defect_in(scope)).step_lines(is_whole=False))


def printed(capsys, *arguments):
    """Run a command that must succeed, and return its output as one line."""
    assert run(list(arguments)) == 0
    return " ".join(capsys.readouterr().out.split())


def test_both_protocols_name_a_segment_alike():
    segment = SegmentId(RangeId("u", 2), 3)

    assert segment_text(segment) == script_text("r2.s3 of u") == segment_name(segment)
    assert small_model_text("r2 active [0, 2) with s3").endswith("t/r2/s3")


@pytest.mark.parametrize(
    ("label", "text"),
    [
        (
            "f1 produces b1 f1 r0, but it misses b1",
            "f1 produces rec-b1 rec-f1 rec-r0, but it misses b1",
        ),
        ("b1 b2 reaches r0.s0 at b1 b2", "rec-b1 rec-b2 reaches t/r0/s0 at b1 b2"),
        ("f1 sends b1 to r0.s0 of u", "f1 sends rec-b1 to u/r0/s0"),
        (
            "b1 finds b1 down; b1 fails with timeout",
            "rec-b1 finds b1 down; rec-b1 fails with timeout",
        ),
        ("b2 holds b2", "b2 holds rec-b2"),
        ("r0 gives r0 s0 a_ a-", "t/r0 gives rec-r0 rec-s0 rec-a_ rec-a-"),
    ],
)
def test_a_record_never_looks_like_a_node_or_a_range(label, text):
    """Records named b1, f1 or r0 get the prefix, and nodes do not.

    Converting twice changes nothing.
    """
    assert script_text(label) == script_text(text) == text


@pytest.mark.parametrize(
    "label",
    ["f1 creates r1", "f1 deletes r1", "f1 binds t to r1", "f1 hears that the racks are r1 r2"],
)
def test_the_names_that_a_script_chooses_are_kept(label):
    """Here r1 is a topic, a policy or a rack, so it must not become the range t/r1."""
    assert script_text(label) == label


def test_the_text_of_a_users_own_model_is_kept():
    state = {"s0": "r0.s1"}

    assert label_text("r0 gives b0", state) == "r0 gives b0"
    assert state_text(state) == state


@pytest.mark.slow
def test_two_topics_never_print_alike():
    """Both t and u have a range r0, and "(2)" aims the fault at u's.

    No r0 is printed without its topic.
    """
    said = steps_of(
        "f1 creates u",
        "f1 produces a0",
        "f1 produces b0 to u",
        "the consumer reads in u through f1",
        "f2 restarts, but the primary of r0 is mute (2)",
    )

    assert "u/r0 gives rec-b0" in said
    assert "the primary of u/r0 is mute" in said
    assert not re.search(r"(?<!/)\br0", said)
    assert "MATTERS" not in said


@pytest.mark.slow
def test_a_fence_that_is_withheld_while_things_settle_is_shown_and_marked():
    """The defect waits 1,000 ms before it resends a failed fence.

    The story shows the fence that is not sent, and compares that step without and with the defect.
    """

    def never_again(original, front, now, _window):
        return original(front, now, 1_000)

    lines = "f1 produces a0", "f1 rolls, but the fence fails", "things settle"
    step, without, with_it = re.split(
        "with(?:out)? it:", steps_of(*lines, fences_to_send=never_again)
    )

    assert "f1 does not send the fence of t/r0/s0" in step.partition("things settle")[2]
    assert "f1 sends the fence of t/r0/s0" in without
    assert "last sent at time 10" in with_it


@pytest.mark.slow
def test_a_defect_has_its_harm_a_legend_and_its_step_with_and_without_it(capsys):
    """The defect D03 seals at the frontend's counter (1), instead of the store's end (0)."""
    parts = (
        "What happened: .*? a consumer does not get",
        "malachi-model explain legend",
        r"4\. f1 records",
        "without it: .*? with length 0",
        "with it: .*? with length 1",
    )

    assert re.search(".*".join(parts), printed(capsys, "defects", "D03"))


def test_the_whole_legend_has_an_example_in_each_sentence_that_needs_one(capsys):
    text = printed(capsys, "explain", "legend")

    assert "t/r0/s1 is segment 1 of range 0" in text
    assert "rec-1 is the record of the machine's produce number 1" in text
    assert "A fence closes" in text
    assert "\\" not in text


@pytest.mark.slow
def test_the_worst_harm_comes_first_and_stored_labels_keep_their_syntax(capsys, tmp_path):
    """The counterexample F60 loses b0.

    Stories print it as rec-b0, while JSON and case files keep b0.
    """
    report = json.loads(
        printed(capsys, "findings", "F60", "--format", "json", "--out", str(tmp_path))
    )
    case = tmp_path / "F60.toml"

    for command in (["findings", "F60"], ["explain", "F60"], ["judge", "--story", str(case)]):
        assert "What happened: The acknowledged record rec-b0 is lost" in printed(capsys, *command)
    for stored in (str(report), case.read_text()):
        assert "f2 produces b0" in stored
        assert "disks[r0.s0 at b2]" in stored


@pytest.mark.slow
def test_the_explorer_shows_the_step_of_a_defect_with_and_without_it():
    """The defect D03 first matters in step 4, where the correct rule seals with length 0."""
    screen = handle_request(ScreenRequest("D03", at=4))

    assert list(screen.flags) == [4]
    assert any("without it" in line and "length 0" in line for line in screen.messages)


@pytest.mark.parametrize(("rule_id", "words"), [("own", "mine."), ("ROL-3", "the rule ROL-3")])
def test_an_invariant_that_cites_no_rule_is_called_by_its_name(rule_id, words):
    scope = scope_with("run-repaired:steps=1: f1 refreshes at once", "a test")
    model = scope.build()
    trace = trace_of_moves(model, [(1, 0)], replace(NO_INVARIANT, name="mine", clause=rule_id))

    assert f"ends where it breaks {words}" in story_of(scope, model, trace).opening()[0]
