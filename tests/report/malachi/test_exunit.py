"""`findings --exunit`, as far as it can be tested without a checkout of Malachi."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from malachi_model.checker.bugs.bugs import BUGS, BugEvidence
from malachi_model.checker.commands.main import run
from malachi_model.checker.report.malachi.exunit.node_tests import (
    BODIES,
    HELPERS,
    SKIPPED,
    node_test_name,
    stamped,
)
from testbed.elixir import PROJECT

HOLES = Path("test/holes")
TESTED = [bug for bug in BUGS.values() if bug.evidence == BugEvidence.NODES]
OWN_TEST = """defmodule OwnTest do
  use ExUnit.Case
  test "the user's own", do: assert(1 + 1 == 2)
end
"""
WITHOUT_NODES = """Code.require_file("findings_helper.exs", __DIR__)

if Findings.asked_for?("toy", __ENV__.file) do
  defmodule ToyTest do
    use ExUnit.Case
    import Findings.Rig
    @moduletag finding: "toy", skip: Findings.skip("toy", __ENV__.file), rig: 1
    @harm "Toys break.\\n"

    finding "open", "no trigger", do: refute(trigger and rig == 1)
    finding "unsound", "fails too", do: assert(trigger and rig == 1)
    finding "unsupported", "runs", do: trigger and apply(Absent, :function, [rig])
  end
end
"""

needs_elixir = pytest.mark.skipif(
    shutil.which("mix") is None, reason="elixir is not installed: apt-get install elixir"
)


@pytest.fixture(autouse=True)
def checkout(tmp_path, monkeypatch):
    """The current folder is an empty Mix project of a version in which every bug is open."""
    monkeypatch.chdir(tmp_path)
    Path("mix.exs").write_text(PROJECT.format(version="0.27.0"))
    Path("test").mkdir()
    Path("test/test_helper.exs").write_text("ExUnit.start()\n")


def write(*given, fixed=None):
    if fixed is not None:
        Path("malachi-conform.toml").write_text(f"fixed = {fixed}")
    return run(["findings", *given, "--exunit", str(HOLES)])


def written():
    return {path.name for path in HOLES.iterdir()}


def not_skipped():
    return {bug.name for bug in TESTED} - {*(HOLES / SKIPPED).read_text().splitlines()}


def mix(*arguments):
    environment = os.environ | {"MIX_ENV": "test"}
    command = ["mix", *arguments]
    return subprocess.run(
        command, env=environment, capture_output=True, text=True, timeout=300, check=False
    )


def test_exactly_the_bugs_that_were_shown_on_real_nodes_have_a_test(capsys):
    assert write() == 0

    assert {path.name for path in BODIES.iterdir()} == {f"{bug.name}.exs" for bug in TESTED}
    assert written() == {*HELPERS, SKIPPED, *map(node_test_name, TESTED)}
    assert len(not_skipped()) == len(TESTED)
    assert f"mix test {HOLES}\n" in capsys.readouterr().out


def test_a_named_bug_gets_its_test_alone_which_says_what_a_user_sees(capsys):
    assert write("expired-range", "late-move") == 0

    assert written() == {*HELPERS, SKIPPED, "expired_range_test.exs"}
    assert "No test: late-move." in capsys.readouterr().out
    text = " ".join((HOLES / "expired_range_test.exs").read_text().split())
    assert BUGS["expired-range"].seen_as in text


@pytest.mark.parametrize("name", [*HELPERS, SKIPPED, "expired_range_test.exs"])
def test_an_edited_file_is_kept_and_the_others_are_written(name, capsys):
    assert write("expired-range") == 0
    edited = (HOLES / name).read_bytes() + b"# mine \xff\n"
    (HOLES / name).write_bytes(edited)

    assert write(fixed=[]) == 0

    assert (HOLES / name).read_bytes() == edited
    assert f"Kept {HOLES / name}" in capsys.readouterr().out
    assert "low_horizon_test.exs" in written()


def test_a_file_that_another_version_wrote_is_replaced_unless_it_was_edited():
    HOLES.mkdir()
    (HOLES / "expired_range_test.exs").write_text(stamped("older\n"))

    assert write("expired-range") == 0
    assert "ExpiredRangeTest" in (HOLES / "expired_range_test.exs").read_text()


def test_only_the_tests_of_fixed_bugs_run_and_they_follow_the_setting():
    assert write(fixed=["stale-head:own"]) == 0
    assert not_skipped() == {"stale-head"}

    Path("mix.exs").write_text(PROJECT.format(version="0.30.0"))
    assert write(fixed=[]) == 0
    assert not_skipped() == {"refused-command", "returning-primary", "short-set", "stale-ring"}


@pytest.mark.parametrize(
    ("given", "code"),
    [("late-move", 5), ("F15", 2), ("expired-rang", 2), ("--remedies", 2), ("--format json", 2)],
)
def test_nothing_is_written_without_a_test_or_with_another_mode(given, code):
    assert write(*given.split()) == code
    assert not HOLES.exists()


@pytest.mark.slow
@needs_elixir
def test_a_plain_mix_test_loads_neither_the_tests_nor_their_rig():
    assert write() == 0
    Path("test/own_test.exs").write_text(OWN_TEST)
    (HOLES / "rig_helper.exs").write_text("System.halt(1)")

    done = mix("test", "--include", "multinode", "--warnings-as-errors")

    assert done.returncode == 0, done.stderr
    assert "1 test, 0 failures" in done.stdout


@pytest.mark.slow
@needs_elixir
def test_all_tests_compile_and_are_laid_out_as_malachis_formatter_does():
    assert write(fixed=[]) == 0
    Path(".formatter.exs").write_text('[inputs: ["test/holes/*.exs"], line_length: 120]')
    count = 2 * sum(path.read_text().count('\nfinding "') for path in BODIES.iterdir())

    formatted, tested = mix("format", "--check-formatted"), mix("test", str(HOLES))

    assert formatted.returncode == 0, formatted.stderr
    assert f"{count} tests, 0 failures, {count} skipped" in tested.stdout, tested.stderr
    assert "unused" not in tested.stderr


@pytest.mark.slow
@needs_elixir
@pytest.mark.parametrize("asking", ["--only finding:toy", "test/holes/toy_test.exs"])
def test_a_named_test_runs_although_it_is_skipped_and_a_failure_says_what_it_means(asking):
    assert write("expired-range") == 0
    (HOLES / "toy_test.exs").write_text(WITHOUT_NODES)
    (HOLES / SKIPPED).write_text("toy\n")

    printed = mix("test", *asking.split()).stdout

    assert "6 tests, 3 failures" in printed
    assert printed.count("The bug toy shows. Toys break.") == 1
    assert printed.count("The control failed") == 1
    assert printed.count("The setup failed") == 1
