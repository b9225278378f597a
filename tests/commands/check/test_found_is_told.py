"""What a search has found reaches the verdict, and what it has left out is named."""

import json
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from malachi_model.checker.check import machine_jobs, selected_scopes, walks
from malachi_model.checker.check.request import Request
from malachi_model.checker.check.select import select
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.scopes import machine_harms
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.protocols.protocols import RUNS
from malachi_model.checker.prove.machine.search import SymbolicSearch
from malachi_model.checker.report.searches.search_verdicts import judge_search
from malachi_model.checker.scope_files.scope_levels import Level
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.verdicts import Checklist, Failed, Passed, conclude

pytestmark = pytest.mark.slow

WITH_A_BUG = "machine:produce=1,fail_over=1"
SMALL = "machine-repaired:produce=1"
CAP = """
from dataclasses import replace

def append(original, log, records):
    longer, reply = original(log, records)
    return replace(longer, records=longer.records[:65536]), reply
"""
RARE = """
def produce_plan(original, front, *given):
    if len(front.offsets) > 99:
        return original(front, *given)
    return original(front, *given)
"""
ECHO = """
def call(state):
    state.send(ping)
def ping(state):
    state.send(pong)
def pong(state):
    {}
SPONTANEOUS = {{call: [()]}}
TO_FRONTENDS = [ping, pong]
"""


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def few_budgets(monkeypatch):
    """Let the machine have one default budget, one that a known bug breaks, and a few walks."""
    listed = [scope_named("machine-timeout"), scope_named("machine:bind=2,look_up=1,callers=today")]
    monkeypatch.setattr(selected_scopes, "listed_machine_scopes", lambda: listed)
    monkeypatch.setattr(machine_harms, "small_searches", lambda *_: [])
    monkeypatch.setattr(walks, "USUAL", (3, 0))
    return listed[1].name


@pytest.mark.parametrize("stop", ["max_states", "max_seconds", "memory", "disk", "interrupt"])
def test_a_search_that_was_cut_off_is_no_pass_and_a_violation_always_fails(stop):
    whole, broken = (scope_named(name) for name in (SMALL, WITH_A_BUG))
    reports = [search(scope.build()) for scope in (whole, broken)]

    items = [judge_search("it", whole, replace(it, stopped_by=stop)) for it in reports]

    assert isinstance(judge_search("it", whole, reports[0]), Passed)
    assert items[0].exit_code == Exit.UNFINISHED
    assert isinstance(items[1], Failed)
    assert isinstance(judge_search("it", broken, replace(reports[1], trace=None)), Failed)


@pytest.mark.parametrize("is_replayed", [True, False])
def test_a_plain_check_does_not_pass_what_its_symbolic_search_has_found(monkeypatch, is_replayed):
    Path("cap.py").write_text(CAP, "utf-8")
    if not is_replayed:
        monkeypatch.setattr(SymbolicSearch, "_replayed", lambda *_: None)
    with ExitStack() as resources:
        plan = select(Request(names=("client-roll",), files=(Path("cap.py"),)), resources)
        scope_named(SMALL).build()  # as the earlier searches of a check do

        result = machine_jobs.search_all_numbers(plan.searcher, [SMALL])

    if is_replayed:
        # With the two batches that are written and read at rest, that is above 65,536.
        assert "21,846" in result.search.report.trace.remark
    else:
        items = [Passed("the scopes", 1, "scope"), *result.items]
        assert conclude(Checklist("", "", items)).verdict == "UNDECIDED"


def test_the_cache_raises_no_doubt_in_the_symbolic_budgets(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("MALACHI_MODEL_CACHE", str(tmp_path))
    monkeypatch.delenv("MALACHI_MODEL_NO_CACHE", raising=False)
    monkeypatch.setattr(selected_scopes, "SCOPES", [scope_named("machine-timeout-repaired")])
    monkeypatch.setattr(machine_jobs, "USUAL", ("produce=1,consume=1",))
    monkeypatch.setattr(walks, "USUAL", (3, 0))
    monkeypatch.setitem(RUNS, Level.QUICK, 1)

    assert run(["check", "--repaired", "--jobs", "1"]) == Exit.OK
    assert "1 symbolic budget" in capsys.readouterr().out


def test_a_run_that_cannot_be_saved_is_still_shown_and_fails(capsys):
    Path("taken").touch()

    code = run(["check", WITH_A_BUG, "--out", "taken/runs"])

    printed, complaints = capsys.readouterr()
    assert code == Exit.BROKEN
    assert "Harm:" in printed
    assert "Not checked: the saved runs" in printed
    assert "cannot be written" in complaints


def test_the_whole_machine_names_the_budgets_that_it_leaves_out(few_budgets, capsys):
    assert run(["check", "machine"]) == Exit.OK

    printed = capsys.readouterr().out
    assert f"known bugs break them: {few_budgets}" in printed
    assert "Not tested: 1 further budget (known bugs break them" in printed


def test_the_whole_machine_can_search_them_past_their_bugs(few_budgets, capsys):
    assert run(["check", "machine", "--past-known-bugs", "--format", "json"]) == Exit.OK

    report = json.loads(capsys.readouterr().out)
    assert {it["name"]: it["but_for"] for it in report["scopes"]}[few_budgets] == ["stale-replay"]
    assert "further budget" not in report["conclusion"]["lines"][0]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("def late(state):\n    return len(state.live) <= 9\n", Exit.OK),
        ("def late(state):\n    return not state.acknowledged\n", Exit.BROKEN),
        ("def late(before, after):\n    return not after.acknowledged\n", Exit.BROKEN),
    ],
    ids=["holds", "invariant", "action property"],
)
def test_a_search_past_known_bugs_finds_what_none_of_them_explains(text, expected, capsys):
    """The known bug needs three steps, and an acknowledgement needs more."""
    Path("ask.py").write_text(text, "utf-8")
    words = ["check", "machine:bind=2,look_up=1,produce=1,callers=today"]
    words += ["--invariant", "ask.py"]
    assert run(words) == Exit.BROKEN
    assert "violates a_refresh_brings_the_settings" in capsys.readouterr().out

    assert run([*words, "--past-known-bugs"]) == expected

    said = "apart from the known bugs" if expected == Exit.OK else "a run violates late"
    assert said in capsys.readouterr().out


@pytest.mark.parametrize(
    ("answer", "more", "expected"),
    [
        ("pass", "", Exit.OK),
        ("state.send(ping)", "", Exit.UNFINISHED),
        ("state.send(ping)", "--without runs_come_to_rest", Exit.OK),
    ],
    ids=["no loop", "loop", "allowed loop"],
)
def test_a_search_past_known_bugs_does_not_pass_messages_that_loop(answer, more, expected, capsys):
    """The known bug ends the fast search before that looks for loops."""
    Path("echo.py").write_text(ECHO.format(answer), "utf-8")
    budget = "machine:bind=2,look_up=1,produce=0,call=1,callers=today"

    code = run(["check", budget, "--with", "echo.py", "--past-known-bugs", *more.split()])

    said = "apart from the known bugs" if expected == Exit.OK else "before it could check liveness"
    assert (code, said in " ".join(capsys.readouterr().out.split())) == (expected, True)


@pytest.mark.usefixtures("few_budgets")
def test_an_invariant_at_rest_is_checked_beside_a_change_in_the_default_budgets(capsys):
    """Those budgets are chosen by what the change adds, before the invariant is loaded."""
    Path("rare.py").write_text(RARE, "utf-8")
    text = "def unread(state):\n    return not state.acknowledged\nAT_REST = [unread]\n"
    Path("ask.py").write_text(text, "utf-8")

    assert run(["check", "machine", "--with", "rare.py", "--invariant", "ask.py"]) == Exit.BROKEN
    assert "a run violates unread" in capsys.readouterr().out


@pytest.mark.usefixtures("few_budgets")
@pytest.mark.parametrize(("name", "expected"), [("machine", Exit.UNDETERMINED), (SMALL, Exit.OK)])
def test_the_whole_machine_does_not_pass_code_that_never_ran(name, expected, capsys):
    Path("rare.py").write_text(RARE, "utf-8")

    assert run(["check", name, "--with", "rare.py"]) == expected
    assert "part of produce_plan" in capsys.readouterr().out
