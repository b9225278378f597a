"""A signal ends a check of a user's code, and puts no blame on that code."""

import os
import signal
import subprocess
import sys
import time

import pytest

from malachi_model.checker.support.checkouts import INSTALLED
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.stop_guard import rule_in
from malachi_model.checker.support.verdicts import Checklist, Untested, conclude

HANGING = """\
import itertools, sys

def holds(state):
    print("begun", file=sys.stderr, flush=True)
    return sum(itertools.repeat(0)) == 0
"""


@pytest.mark.slow
def test_sigterm_ends_an_invariant_that_hangs_in_a_built_in_function(tmp_path):
    (tmp_path / "mine.py").write_text(HANGING)
    arguments = ["check", "machine:produce=1", "--invariant", tmp_path / "mine.py"]
    command = [sys.executable, "-m", "malachi_model.checker", *arguments]

    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert "begun\n" in iter(process.stderr.readline, "")
            time.sleep(0.5)
            process.terminate()
            said = process.communicate(timeout=60)[1]
        finally:
            process.kill()

    assert process.returncode == -signal.SIGKILL
    assert "mine.py:5" in said


def stack(*files):
    frames = "".join(f'  File "{file}", line 7 in work\n' for file in files)
    return f"Current thread 0x1 (most recent call first):\n{frames}"


def test_the_guard_kills_for_a_rule_and_never_for_the_checkers_own_call():
    search, rule = INSTALLED / "checker/search/tables.py", INSTALLED / "reference/store.py"
    supervisor = INSTALLED / "checker/versions/evidence.py"

    assert "mine.py:7" in rule_in(stack(os.__file__, supervisor, "/home/mine.py", search))
    assert "reference/store.py:7" in rule_in(stack(search) + stack(rule, search))
    assert rule_in(stack(pytest.__file__, search, rule)) is None


def test_code_is_not_called_unexercised_by_a_check_that_was_cut_short():
    idle = Untested("mine", "it was never evaluated", kind="not exercised")
    stopped = Untested("machine", "it was interrupted", Exit.UNFINISHED, "unfinished")

    conclusion = conclude(Checklist("protocol", "claim", [idle, stopped]))

    assert conclusion.exit_code is Exit.UNFINISHED
    assert "machine: it was interrupted" in conclusion.lines[0]
    assert "never" not in conclusion.text()
    assert conclude(Checklist("protocol", "claim", [idle])).exit_code is Exit.UNDETERMINED
