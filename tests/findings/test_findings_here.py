"""`findings --here`: a bug is shown, not shown or not tested, and its places are the checkout's.

CI has no Malachi, so most tests give the small log of `tests/conform/servers` a made-up bug.
"""

import json
import os
import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.bugs.bugs import BUGS, OPEN_BUGS, Place, file_of
from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.servers import vm
from malachi_model.checker.conform.servers.builds import find_build
from malachi_model.checker.conform.servers.causes import CAUSES
from malachi_model.checker.conform.servers.schedules import Schedule, Setup
from malachi_model.checker.conform.servers.stored_schedules import Stored, stored_schedules
from malachi_model.checker.findings import here as findings_here
from malachi_model.checker.findings.checkout_places import find_place, read_definitions
from malachi_model.checker.findings.here import (
    Player,
    Result,
    play_traced,
    show_bugs_here,
)
from malachi_model.checker.findings.triggers import TRIGGERS
from malachi_model.checker.support.exits import Exit
from testbed.checkouts import ROOT
from tests.support.outputs.schemas import validator

SMALL_LOG = ROOT / "tests/conform/servers"
DRIVER = SMALL_LOG / "small_log_driver.ex"
CHECKOUT = os.environ.get("MALACHI_CHECKOUT")
BUG = replace(BUGS["gap-before-empty"], places={"Log.append/2": Place(1, "It races.")})
RACE = Schedule(Setup(), (("produce", "n1"), ("produce", "n2"), ("wait", 0)))
CALM = Schedule(Setup(), (("produce", "n1"), ("wait", 0)))
SOURCE = '''defmodule Example.Log do
  @doc """
  def append(in_a, comment)
  """
  def append(log), do: log
  def append(log, record, options \\\\ []) when is_list(options), do: {log, record}

  def handle({:read, _}, _from), do: :delete

  def handle(
        {:delete, _},
        _from
      ),
      do: :ok

  defp twice(one), do: one

  defmodule Inner do
    @moduledoc false
    defp twice(one), do: one
  end
end
'''

needs_elixir = pytest.mark.skipif(not shutil.which("elixir"), reason="elixir is not installed")
needs_malachi = pytest.mark.skipif(not CHECKOUT, reason="MALACHI_CHECKOUT names no v0.30.0")


@pytest.fixture(scope="module")
def logs(tmp_path_factory):
    """A folder with a compiled checkout that has a race, one without it, and one that escapes."""
    folder = tmp_path_factory.mktemp("logs")
    mistakes = ["none", "read_then_write", "escape"]
    for mistake in mistakes:
        (folder / mistake / "lib").mkdir(parents=True)
        (folder / mistake / "lib/log.ex").write_text(SOURCE)
    script = [SMALL_LOG / "build_small_logs.exs", folder, *mistakes]
    subprocess.run(["elixir", "--erl", vm.VM_FLAGS, *script], check=True, capture_output=True)
    return folder


@pytest.fixture
def store(monkeypatch):
    """Make the race of two producers the bug `BUG`. Return the function that sets its schedules."""

    def set_schedules(*schedules):
        stored = [Stored(BUG.name, BUG.name, "Two clients produce.", it, it) for it in schedules]
        monkeypatch.setattr(findings_here, "stored_schedules", lambda: stored)

    def is_race(played):
        return len({move[1] for _, move in played.history.moves if move[0] == "produce"}) > 1

    monkeypatch.setitem(TRIGGERS, BUG.name, is_race)
    monkeypatch.setitem(CAUSES, BUG.name, lambda _: True)
    set_schedules(RACE)
    return set_schedules


def player_of(checkout):
    return Player(find_build(checkout), vm.compile_scheduler(DRIVER))


def test_each_stored_schedule_belongs_to_a_bug_with_a_cause_and_a_trigger():
    assert {it.bug for it in stored_schedules()} <= TRIGGERS.keys() & CAUSES.keys()
    assert {*TRIGGERS, *CAUSES} <= BUGS.keys()


@pytest.mark.parametrize(
    ("given", "said"),
    [
        ("", "has no compiled Malachi"),
        ("expired-rang", "did you mean expired-range"),
        ("F15", "name its bug, expired-range"),
        ("--all", "--here goes with no other option"),
        ("--config missing.toml", "--here goes with no other option"),
    ],
)
def test_bad_input_gets_one_line(given, said, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)

    assert run(["findings", "--here", *given.split()]) == Exit.USAGE
    (line,) = capsys.readouterr().err.splitlines()
    assert said in line


@needs_elixir
@pytest.mark.slow
@pytest.mark.usefixtures("store")
def test_a_shown_bug_fails_with_the_lines_of_the_checkout(logs, capsys, golden):
    untested = replace(BUGS["late-move"], places={"Log.gone/1": Place(1, "")})

    assert show_bugs_here([BUG, untested], logs / "read_then_write", "text", DRIVER) == Exit.BROKEN

    golden("findings", capsys.readouterr().out)


@needs_elixir
@pytest.mark.slow
@pytest.mark.usefixtures("store")
def test_without_a_name_the_bugs_without_a_schedule_are_listed_and_fail_nothing(logs, capsys):
    assert show_bugs_here([], logs / "none", "json", DRIVER) == Exit.OK

    report = json.loads(capsys.readouterr().out)
    validator("findings-here").validate(report)
    results = {row["name"]: row["result"] for row in report["bugs"]}
    assert results == dict.fromkeys(OPEN_BUGS, "not tested") | {BUG.name: "not shown"}
    assert show_bugs_here([BUGS["late-move"]], logs / "none", "text", DRIVER) == Exit.UNDETERMINED


@needs_elixir
@pytest.mark.slow
@pytest.mark.usefixtures("store")
def test_a_pass_names_what_our_own_partial_fix_leaves(logs, capsys, monkeypatch):
    fix = BUGS["blank-primary"].tried
    monkeypatch.setitem(BUGS, BUG.name, replace(BUG, tried=fix))

    assert show_bugs_here([BUG], logs / "none", "text", DRIVER) == Exit.OK

    said = capsys.readouterr().out
    assert fix.risk in said
    assert f"the rest of {BUG.name}" in said.partition("PASS")[2]


@needs_elixir
@pytest.mark.slow
def test_a_harmless_run_that_misses_the_trigger_has_tested_nothing(logs, store, monkeypatch):
    with player_of(logs / "read_then_write") as player:
        store(CALM)
        missed = player.try_bug(BUG)
        store(CALM, RACE)
        of_both = player.try_bug(BUG)
        monkeypatch.setitem(CAUSES, BUG.name, lambda _: False)
        store(RACE)
        other_harm = player.try_bug(BUG)

    assert (missed.result, of_both.result) == (Result.NOT_TESTED, Result.SHOWN)
    assert "does not reach the trigger" in missed.reason
    assert other_harm.result == Result.NOT_TESTED


@needs_elixir
@pytest.mark.slow
def test_a_calm_run_reaches_no_trigger(logs):
    with vm.Vm(find_build(logs / "none"), vm.compile_scheduler(DRIVER)) as started:
        _, played = play_traced(started, CALM)

    assert [bug for bug, is_reached in TRIGGERS.items() if is_reached(played)] == []


@needs_elixir
@pytest.mark.long
def test_code_that_leaves_the_scheduler_is_not_tested_and_is_soon_given_up(
    logs, store, monkeypatch
):
    played = []
    monkeypatch.setattr(
        findings_here, "play_traced", lambda *given: played.append(given) or play_traced(*given)
    )
    store(*[RACE] * 5)

    with player_of(logs / "escape") as player:
        tested = player.try_bug(BUG)

    assert tested.result == Result.NOT_TESTED
    assert "would escape the scheduler" in tested.reason
    assert len(played) == findings_here.RUNS_TO_GIVE_UP


@needs_elixir
@pytest.mark.slow
def test_a_place_is_found_by_its_module_function_arity_and_atom(tmp_path):
    expected = {
        ("Log.append/1", ""): 5,
        ("Log.append/2", ""): 6,
        ("Log.append/4", ""): 5,  # its arity has changed
        ("Log.handle/2", "delete"): 10,
        ("Log.handle/2", ""): 8,
        ("Inner.twice/1", ""): 20,
        ("Other.handle/2", ""): None,
        ("Log.handle/2", "write"): None,
        ("Log.gone/1", ""): None,
    }
    (tmp_path / "lib").mkdir()
    (tmp_path / "lib/a log.ex").write_text(SOURCE)
    (tmp_path / "lib/broken.ex").write_text("defmodule Broken do def gone(")

    definitions = read_definitions(tmp_path, [place for place, _ in expected])

    found = {key: find_place(*key, definitions) for key in expected}
    assert {key: it and it.line for key, it in found.items()} == expected
    assert {it.file for it in definitions} == {"lib/a log.ex"}


@needs_malachi
@pytest.mark.long
def test_on_malachi_each_schedule_reaches_its_trigger_and_its_control_does_not():
    with vm.Vm(find_build(Path(CHECKOUT)), vm.compile_scheduler()) as started:
        reached = {
            stored.name: [
                TRIGGERS[stored.bug](play_traced(started, schedule)[1])
                for schedule in (stored.schedule, stored.control)
            ]
            for stored in stored_schedules()
        }

    assert reached == {name: [True, False] for name in reached}


@needs_malachi
@pytest.mark.long
def test_on_malachi_each_place_is_a_function_in_its_file():
    places = {it for bug in BUGS.values() if not bug.fixed_in for it in bug.places.items()}

    definitions = read_definitions(Path(CHECKOUT), [name for name, _ in places])

    for name, place in places:
        found = find_place(name, place.atom, definitions)
        assert found.file == file_of(name), name
        assert int(name[-1]) in found.arities, name
        lines = Path(CHECKOUT, found.file).read_text("utf-8").splitlines()
        between = "\n".join(lines[found.line : place.line])
        assert place.line > found.line - 20, name
        assert {*re.findall(r"(?m)^  defp? ([\w?!]+)", between)} <= {found.name}, name
