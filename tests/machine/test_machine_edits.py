"""A reader extends the machine in a copy of the checkout, and edits nothing but the machine."""

import json
import os
import subprocess
import sys
from contextlib import contextmanager

import pytest

from testbed.checkouts import Checkout
from tests.support.outputs.schemas import validator

pytestmark = pytest.mark.slow
SCOPE = "machine-stop:callers=today"
SMALL_CHECK = f"""
import sys
from malachi_model.checker.check import selected_scopes, walks
from malachi_model.checker.machine.scopes import machine_harms
from malachi_model.checker.protocols import protocols
from malachi_model.checker.commands.main import run
selected_scopes.SCOPES = [selected_scopes.scope_named("{SCOPE}")]
selected_scopes.listed_machine_scopes = lambda: selected_scopes.SCOPES
walks.USUAL = (5, 0) if "machine" in sys.argv else (20, 0)
machine_harms.small_searches = lambda *_: []
protocols.RUNS[protocols.Level.QUICK] = 1
sys.exit(run(["check", "--protocol", "today", "--jobs", "1", "--no-cache", *sys.argv[1:]]))
"""
COME_BACK = '''
def come_back(state, broker):
    """A broker starts again."""
    require(broker not in state.live)
    state.live = state.constants.brokers
    state.returns += 1
    if state.returns > 9:
        state.returns = 9
'''
INVARIANT = '''
def few_returns(state):
    """Few brokers come back."""
    if state.returns > {most}:
        return "too many brokers came back"
    return None
'''


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    return Checkout(tmp_path_factory.mktemp("machine"))


def edit(copy, module, line, *, above="", below=""):
    """Add some text around the line that begins with `line`, for the time of a `with` block."""
    name = f"reference/machine/{module}.py"
    text = (copy.root / name).read_text("utf-8")
    (whole,) = (it for it in text.splitlines(keepends=True) if it.startswith(line))
    return copy.edited(name, text.replace(whole, f"{above}{whole}{below}"))


@contextmanager
def extended(copy, most):
    invariant = INVARIANT.format(most=most)
    with (
        edit(copy, "state", "    produced:", above="    returns: int = 0\n"),
        edit(copy, "actions", "SPONTANEOUS:", above=COME_BACK, below="    come_back: [(B2,)],\n"),
        edit(copy, "invariants", "ALWAYS =", above=invariant, below="    few_returns,\n"),
    ):
        yield


def whole_check(copy, *options):
    command = [sys.executable, "-c", SMALL_CHECK, *options]
    variables = os.environ | copy.variables
    return subprocess.run(
        command, cwd=copy.root, env=variables, capture_output=True, text=True, check=False
    )


def test_check_finds_the_run_in_which_a_new_action_violates_a_new_invariant(copy):
    with extended(copy, most=0):
        done = whole_check(copy)

    assert done.returncode == 1
    assert " 2. come_back(broker=b2)" in done.stdout
    assert "Harm: too many brokers came back." in done.stdout
    assert "FAIL (broken)" in done.stdout
    assert "before your edit" not in done.stdout


@pytest.mark.long
def test_a_harmless_extension_is_a_change_and_its_unreached_lines_are_named(copy):
    with extended(copy, most=9):
        report = json.loads(whole_check(copy, "--format", "json").stdout)

    validator("check").validate(report)
    assert report["edit"]["outcome"] == "changed"
    assert report["edit"]["protocols"] == []
    assert "part of the edit of actions.come_back" in str(report["conclusion"])
    assert "few_returns" not in str(report["conclusion"])
    assert {budget["problem"] for budget in report["budgets"]} == {None}


def test_a_named_scope_says_that_it_has_searched_the_new_action(copy):
    with extended(copy, most=1):
        done = copy.run("check", "machine:produce=1,stop=1", "--no-cache")

    assert done.returncode == 0
    assert "with a budget of 1: come_back" in done.stdout


def test_the_whole_machine_does_not_pass_an_edited_line_that_never_ran(copy):
    name, rare = "reference/producing.py", "if len(front.offsets) > 99:\n        _unused = 1"

    with copy.edited(name, copy.with_first_line(name, "produce_plan", rare)):
        done = whole_check(copy, "machine")

    assert done.returncode == 3, done.stdout + done.stderr
    assert "UNDECIDED (not exercised): part of the edit of producing.produce_plan" in done.stdout


def test_a_message_that_is_not_listed_gets_one_clear_line(copy):
    with edit(copy, "actions", "    state.produced += 1", below="    state.send(send_fences)\n"):
        done = copy.run("check", SCOPE, "--no-cache")

    assert "internal error" not in done.stderr
    assert "add send_fences to TO_BROKERS or TO_FRONTENDS" in done.stderr
    assert "Traceback" not in done.stderr


def test_the_report_shows_a_safety_invariant_that_fails_only_once_the_cluster_has_settled(copy):
    erase = "    state.disks = type(state.disks)()\n"
    with edit(copy, "actions", "    since = (state.front.journal", above=erase):
        done = copy.run("check", "machine:produce=1", "--no-cache")

    assert done.returncode == 1
    assert "broken: acknowledged_is_durable" in done.stdout
    assert "the cluster comes to rest" in done.stdout
    assert "Harm: rec-1 was acknowledged, but the log has it on 0 of 3 replicas." in done.stdout
