"""A report blames an edit only for its own harm, and no error of the checker loses a violation."""

import json
import os
import subprocess
import sys

import pytest

from malachi_model.checker.check import run as running
from malachi_model.checker.commands.main import run
from malachi_model.checker.report import control
from malachi_model.checker.report.malachi.runs import malachi_stories
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.versions import edits, recorded_rules
from malachi_model.checker.versions.record_format import RulesRecord, encode_record
from testbed.checkouts import Checkout
from tests.support.outputs.schemas import validator

pytestmark = pytest.mark.slow
ROLLING, STORE = "reference/rolling.py", "reference/target/store.py"
FAILING = "client-quiet-range"
"""A scope that a known bug breaks."""
CHECKS = """
import contextlib, io, json, sys
from malachi_model.checker.check.turns import Turns
from malachi_model.checker.commands.main import run
Turns.collect_results = lambda *_: None  # leaves the harm to the edit-guided runs
for command in json.loads(sys.argv[1]):
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        code = run(command + ["--jobs", "1"] * (command[0] == "check"))
    print(json.dumps([code, printed.getvalue()]))
"""


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    return Checkout(tmp_path_factory.mktemp("blame"))


def reports_of(copy, recorded, edited, *commands):
    """Run failing commands in one process, with these texts in the record and in `reference`."""
    sources = recorded_rules.current_sources()
    planted = {name.removeprefix("reference/"): text.encode() for name, text in recorded.items()}
    record = encode_record(RulesRecord(sources | planted, replaced={})).decode()
    with copy.edited(recorded_rules.FILE, record), copy.edited(*edited):
        printed = subprocess.check_output(
            [sys.executable, "-c", CHECKS, json.dumps(commands)],
            cwd=copy.root,
            env=os.environ | copy.variables | {"MALACHI_MODEL_NO_CACHE": "1"},
        )
    codes, reports = zip(*map(json.loads, printed.splitlines()), strict=True)
    assert codes == (Exit.BROKEN,) * len(commands)
    return reports


def assert_inherited(report):
    assert "This fault was there before your edit" in report, report
    assert "Edited since" not in report
    assert "THE EDIT MATTERS" not in report


def with_planted_fault(copy, *commands):
    """The recorded rules send no fence. The edit also forgets the rolls' earlier fences."""
    recorded, edited = (
        copy.with_first_line(ROLLING, "fences_to_send", f"return {front}, ()")
        for front in ("front", "replace(front, fencing=type(front.fencing)())")
    )
    return reports_of(copy, {ROLLING: recorded}, (ROLLING, edited), *commands)


def test_a_fault_in_the_recorded_rules_of_malachi_is_not_blamed_on_an_edit(copy):
    steps = "steps=1: f1 produces a0 at once; 2: f1 rolls at once"
    scopes = "roll-raft", "client-retry", f"run-repaired:{steps}", f"run:callers=today,{steps}"

    for report in with_planted_fault(copy, *(["check", scope] for scope in scopes)):
        assert_inherited(report)
        assert "\nFAIL (inherited): " in report


@pytest.mark.long
@pytest.mark.parametrize("protocol", ["documented", "today", "repaired"])
def test_nor_is_it_in_fixed_and_guided_runs(copy, protocol):
    fixed, guided = with_planted_fault(
        copy,
        ["simulate", "--protocol", protocol, "--runs", "40"],
        ["check", "-x", "--protocol", protocol],
    )

    assert_inherited(fixed)
    assert_inherited(guided)
    assert "Guided by the edit" in guided


@pytest.mark.long
def test_a_fault_in_the_recorded_target_is_not_blamed_on_an_edit(copy):
    """The recorded primary acknowledges alone, and the edit only rewrites that."""
    text, mark = (copy.root / STORE).read_text(), "[segment.majority - 1]"

    searched, fixed, guided = reports_of(
        copy,
        {STORE: text.replace(mark, "[0]")},
        (STORE, text.replace(mark, "[:1][0]")),
        ["check", "target-retry"],
        ["simulate", "--protocol", "target", "--runs", "20"],
        ["check", "-x", "--protocol", "target", "--format", "json"],
    )

    assert_inherited(searched)
    assert_inherited(fixed)
    validator("check").validate(report := json.loads(guided))
    assert (report["verdict"], report["edit"]["outcome"]) == ("broken", "inherited")
    assert "edits" not in report


def test_a_fence_that_is_never_sent_again_is_told_before_an_inherited_fault(copy):
    """The report replays the run on the old code, which clears memos that its story then needs."""
    retry = " or now - roll.fence_sent_at >= retry_after"
    edited = ROLLING, (copy.root / ROLLING).read_text().replace(retry, "")

    (report,) = reports_of(copy, {}, edited, ["check", FAILING, "client-retry"])

    assert "THE EDIT MATTERS" in report
    assert "\nFAIL (broken): client-retry: " in report


@pytest.fixture
def edited(monkeypatch):
    """Pretend that a rule is edited, and that the recorded rules cannot play any run."""
    monkeypatch.setattr(
        edits, "edited_definitions", lambda: [edits.Edit("record_seal", ROLLING, 1)]
    )
    monkeypatch.setattr(control, "call_on_recorded_rules", lambda *_, **__: None)


def fail(*_arguments, **_options):
    raise ValueError("our own mistake")


@pytest.mark.usefixtures("edited")
@pytest.mark.parametrize(("before", "result"), [(None, "undecided"), ({"another record"}, "new")])
def test_only_the_same_record_clears_an_edit(before, result, monkeypatch, capsys):
    monkeypatch.setattr(control, "call_on_recorded_rules", lambda *_, **__: before)

    assert run(["check", FAILING, "--format", "json"]) == Exit.BROKEN
    assert json.loads(capsys.readouterr().out)["scopes"][0]["control"] == result


@pytest.mark.usefixtures("edited")
def test_a_violation_is_reported_although_its_control_and_its_story_fail(monkeypatch, capsys):
    monkeypatch.setattr(control, "call_on_recorded_rules", fail)
    monkeypatch.setattr(malachi_stories, "story_of_scope", fail)

    assert run(["check", FAILING]) == Exit.BROKEN
    printed, complaints = capsys.readouterr()
    assert "may have been there before" in printed
    assert "\n 1. " in printed
    assert "our own mistake" in complaints


@pytest.mark.usefixtures("edited")
def test_an_error_of_the_checker_names_no_edit_and_keeps_the_violation(monkeypatch, capsys):
    monkeypatch.setattr(running, "_locate_size_change", fail)

    assert run(["check", FAILING]) == Exit.INTERNAL
    complaints = capsys.readouterr().err
    assert "internal error: ValueError" in complaints
    assert f"See it again: malachi-model check {FAILING}" in complaints
    assert "record_seal" not in complaints
