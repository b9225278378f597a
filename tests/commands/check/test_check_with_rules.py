"""`check --with FILE.py`, for a file that only replaces rules.

A whole check is cut down here to a few small scopes, runs and known counterexamples.
"""

import json
import re
import shlex
import subprocess
import sys
from pathlib import Path
from textwrap import dedent

import pytest

from malachi_model.checker.check import selected_scopes
from malachi_model.checker.commands.main import run
from malachi_model.checker.protocols import protocols
from malachi_model.checker.report.malachi.bugs import expectations
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.support.exits import Exit
from tests.support.outputs.junit_files import is_red, schema_errors
from tests.support.outputs.schemas import validator

pytestmark = pytest.mark.slow
WRITING, REFRESHING = "moves", "overlap"
"""A scope that calls `record_seal`, and one that does not."""
SAME = """
    def record_seal(original, *given):
        return original(*given)
"""
TOO_LONG = """
    def record_seal(original, front, roll, end, *rest):
        return original(front, roll, end + 1, *rest)
"""
FIX = """
    from malachi_model.reference.local_fixes import skip_refused_registration

    def bring(original, *given):
        return skip_refused_registration(original, *given)
"""


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(text, name="mine.py"):
    Path(name).write_text(dedent(text).lstrip(), "utf-8")


@pytest.fixture
def checked(capsys):
    """Check a file with this text, and return the exit code and the JSON report."""

    def check(text, *arguments):
        write(text)
        code = run(["check", *arguments, "--with", "mine.py", "--format", "json", "--jobs", "1"])
        report = json.loads(capsys.readouterr().out)
        validator("check").validate(report)
        return code, report

    return check


@pytest.fixture
def whole(checked, monkeypatch, with_small_models):  # noqa: ARG001 - a fixture
    """Like `checked`, for a small whole check of the documented protocol."""
    scopes = selected_scopes.scopes_named([WRITING, REFRESHING], Level.QUICK)
    records = [it for it in expectations.expected_records() if it.name in {"F6", "D03"}]
    monkeypatch.setattr(selected_scopes, "scopes_named", lambda *_, **__: scopes)
    monkeypatch.setattr(expectations, "expected_records", lambda: records)
    monkeypatch.setitem(protocols.RUNS, Level.QUICK, 2)
    return lambda text, *arguments: checked(text, "--protocol", "documented", *arguments)


def untested(report):
    items = report["conclusion"]["items"]
    return {item["name"]: item["optional"] for item in items if item["status"] == "untested"}


def in_new_process(*arguments):
    command = [sys.executable, "-m", "malachi_model.checker", *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def test_a_harmful_file_is_shown_with_its_lines_and_a_command_that_repeats_the_failure():
    text = """
        def record_fence(original, front, roll, end, *rest):
            return original(front, roll, front.offsets.get(roll.range_id, 0), *rest)
    """
    write(text, "my rules.py")

    first = in_new_process("check", "-x", "--with", "my rules.py")
    again = in_new_process(
        *shlex.split(re.findall("See it again.*: malachi-model (.*)", first.stdout)[0])
    )

    assert (first.returncode, again.returncode) == (Exit.BROKEN, Exit.BROKEN)
    assert "record_fence (my rules.py:1)" in first.stdout
    assert "+     return original(front, roll, front.offsets" in first.stdout
    assert "THE EDIT MATTERS HERE" in first.stdout


def test_no_verdict_comes_from_the_cache_or_gets_into_it():
    assert run(["check", WRITING]) == Exit.OK
    write(TOO_LONG)
    assert run(["check", WRITING, "--with", "mine.py"]) == Exit.BROKEN
    write(SAME)
    assert run(["check", WRITING, "--with", "mine.py"]) == Exit.OK
    write(TOO_LONG)
    assert run(["check", WRITING, "--with", "mine.py"]) == Exit.BROKEN
    assert run(["check", WRITING]) == Exit.OK


def test_a_named_scope_that_never_calls_a_rule_is_undecided(checked):
    code, report = checked(SAME, REFRESHING)

    assert (code, untested(report)) == (Exit.UNDETERMINED, {"record_seal (mine.py:1)": False})


def test_a_function_that_no_rule_uses_is_named(checked):
    code, report = checked(f"{SAME}\n    def never_broken(state): return None", WRITING)

    assert (code, untested(report)) == (Exit.UNDETERMINED, {"never_broken": False})


@pytest.mark.long
def test_the_machine_runs_a_rule_once_beside_another_model(checked):
    text = """
        from inspect import stack

        def record_seal(original, *given):
            assert sum(it.filename == __file__ for it in stack(0)) == 1
            return original(*given)
    """

    code, report = checked(text, "client-forgotten", "machine:produce=1,roll=1")

    assert (code, len(report["scopes"])) == (Exit.OK, 2)


def test_a_known_counterexample_that_leaves_a_named_scope_is_no_failure(checked):
    text = """
        from malachi_model.reference.local_fixes import wait_for_silent_replicas

        def durable_mark(original, *given):
            return wait_for_silent_replicas(original, *given)
    """

    code, report = checked(text, "client-low-horizon:callers=today", "--junit", "junit.xml")

    assert (code, [*report["experiment"]["no_longer_shown"].values()]) == (Exit.OK, ["low-horizon"])
    assert (is_red(Path("junit.xml")), schema_errors("junit.xml")) == (False, [])


def test_a_rule_that_keeps_a_scope_from_its_goals_is_undecided(checked):
    code, report = checked("def may_expire(original, *_): return False", "expire-remembered-raft")

    assert code == Exit.UNDETERMINED
    assert "no run reaches the goal" in report["conclusion"]["lines"][0]


def test_a_violation_that_the_scope_has_anyway_is_inherited():
    Path("strict.toml").write_text('[strict]\nfindings = []\nworld.like = "race"', "utf-8")
    write(SAME)

    done = in_new_process("check", "strict.toml", "--with", "mine.py")

    assert (done.returncode, "FAIL (inherited)" in done.stdout) == (Exit.BROKEN, True)


@pytest.mark.long
def test_a_file_that_changes_nothing_is_the_same(whole):
    code, report = whole(SAME)

    assert (code, report["edit"]["outcome"]) == (Exit.OK, "same")
    assert report["edit"]["functions"]["compared"][0]["inputs"] > 0
    assert untested(report) == {"the proofs": True, "the seeded defects": True}


def test_a_line_of_a_helper_that_never_runs_is_named(whole):
    write(
        """
        def checked(roll):
            if roll.primary == "nobody":
                return roll
            return roll
        """,
        "helpers.py",
    )
    text = """
        from helpers import checked

        def record_seal(original, front, roll, *rest):
            return original(front, checked(roll), *rest)
    """

    code, report = whole(text)

    assert (code, report["edit"]["outcome"]) == (Exit.UNDETERMINED, "not exercised")
    places = {(Path(it["file"]).name, it["line"]) for it in report["edit"]["not_exercised"]}
    assert places == {("helpers.py", 2), ("helpers.py", 3)}


def test_a_limit_that_no_run_reaches_is_not_equivalent(whole):
    text = """
        def is_quorum(original, holders, replica_set):
            return original(holders % 50, replica_set)
    """

    code, report = whole(text)

    assert (code, report["edit"]["outcome"]) == (Exit.UNDETERMINED, "not equivalent")


@pytest.mark.long
def test_a_change_that_no_client_notices_passes(whole):
    text = """
        from dataclasses import replace

        def adopt_offsets(original, front, range_id, *rest):
            front = original(front, range_id, *rest)
            return replace(front, sequences=front.sequences.set(range_id._replace(topic="x"), 0))
    """

    code, report = whole(text, "--junit", "junit.xml")

    assert (code, report["edit"]["outcome"]) == (Exit.OK, "changed")
    assert not is_red(Path("junit.xml"))


def test_a_change_that_clients_notice_is_left_to_the_user(whole):
    text = """
        def serve(original, held, replica_set, broker, offset, at_most):
            return original(held, replica_set, broker, offset, min(at_most, 1))
    """

    code, report = whole(text)

    assert (code, report["edit"]["outcome"]) == (Exit.UNDETERMINED, "changed")


@pytest.mark.long
def test_a_known_counterexample_that_disappears_is_reported_and_fails_nothing(whole):
    _, report = whole(FIX)

    assert report["experiment"]["no_longer_shown"] == {"F6": "refused-command"}
    assert report["verdict"] != "broken"


def test_a_rule_that_ignores_original_is_told_what_it_drops(capsys):
    write(
        """
        from malachi_model.reference import producing

        def adopt_offsets(original, *given):
            return producing.adopt_offsets(*given)
        """
    )

    for options, is_told in ((["--repaired"], True), ([], False)):
        run(["check", "client-forgotten", "--with", "mine.py", *options])
        assert ("adopt_offsets (mine.py:3) never calls" in capsys.readouterr().out) == is_told


SLIPS = {
    "mine.py:2: record_seal raises AttributeError": "original, front, *_):\n    front.nope",
    "mine.py:1: record_seal returns None": "original, *given):\n    original(*given)",
    "mine.py:1: record_seal does not fit": "original):\n    pass",
    "mine.py:1: record_seal replaces a rule: give": "front, *rest):\n    pass",
    "mine.py:2: record_seal changes the global": "original, *_):\n    SEEN.append(1)\nSEEN = []",
    "malachi-model check machine --with mine.py": (
        "original, *given):\n    return original(*given)\n"
        "def stays(state):\n    return None\nALWAYS = [stays]"
    ),
}


@pytest.mark.parametrize("words", SLIPS)
def test_a_slip_is_reported_with_its_place(words, capsys):
    write(f"def record_seal({SLIPS[words]}")

    assert run(["check", WRITING, "--with", "mine.py"]) == Exit.USAGE
    assert words in capsys.readouterr().err


def test_a_wrong_field_in_a_result_is_blamed_on_the_file():
    write(
        """
        from dataclasses import replace

        def record_seal(original, *given):
            front, reply = original(*given)
            return replace(front, heads=None), reply
        """
    )

    done = in_new_process("check", WRITING, "--with", "mine.py")

    assert (done.returncode, "record_seal (mine.py:3)" in done.stderr) == (Exit.USAGE, True)


@pytest.mark.parametrize(
    "arguments",
    [
        "--record",
        "--record-rules",
        "--out saved",
        "--shard 1/2",
        "--protocol target",
        "target-service",
    ],
)
def test_what_cannot_run_a_file_is_refused_in_one_line(arguments, capsys):
    write(SAME)

    assert run(["check", *arguments.split(), "--with", "mine.py"]) == Exit.USAGE

    (line,) = capsys.readouterr().err.splitlines()
    assert "--with" in line
