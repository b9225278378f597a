"""The explorer shows a violated `leads_to`, with its property and its loop."""

import os
import subprocess
import sys

import pytest

from extensions.tools.tests.explorer.test_explorer import END, after, look
from malachi_model.extensions.tools.commands.explore import link_to
from malachi_model.extensions.tools.explorer.stepping.subjects import PROGRAMS
from testbed.checkouts import Checkout
from tests.support.machine.sources import Sources

pytestmark = pytest.mark.slow

PROGRAM = """
from malachi_model import check
def produced(state): return state.produced > 0
def acknowledged(state): return bool(state.acknowledged)
check("machine:produce=1,roll=1", leads_to=[(produced, acknowledged)])
"""
PROPERTY = "produced_leads_to_acknowledged: Whenever produced holds"
STAYS = "The cluster may stay in this state for ever."


@pytest.fixture
def link(tmp_path, monkeypatch):
    monkeypatch.setattr(sys, "path", [*sys.path])
    (tmp_path / "live.py").write_text(PROGRAM)
    yield link_to(str(tmp_path / "live.py"))
    PROGRAMS.clear()


def test_only_the_last_step_of_the_counterexample_violates_the_property(link):
    screen = look(link, at=END)

    (violation,) = screen.sides[0].violations
    assert violation.invariant.startswith(PROPERTY)
    assert violation.sentence.endswith(STAYS)
    assert screen.breaking == [violation.step] == [len(screen.labels) - 1]
    assert look(link, at=screen.at - 1).sides[0].violations == []


def test_a_run_that_reaches_the_outcome_violates_nothing(link):
    steps = ("f1: produce", "b1: append", "b2: replicate", "b3: replicate", "f1: acknowledge")

    (side,) = after(f"{link}&at=0", *steps).sides

    assert side.violations == []
    assert any(line.startswith(PROPERTY) for line in side.invariants)


def test_the_search_from_a_state_leads_to_the_violation(link):
    found = look(link, at=0, search=60).searched

    assert "produced_leads_to_acknowledged" in found.words
    assert STAYS in look(link, at=0, take=found.way).sides[0].violations[0].sentence


def test_the_browser_shows_the_property(link, page, server):
    page.goto(server.register_url(look(link, at=END).link))

    assert STAYS in page.inner_text(".harm")
    assert PROPERTY in page.inner_text("#sides")


def test_the_terminal_marks_the_steps_of_a_loop(tmp_path):
    sources, copy = Sources(), Checkout(tmp_path)
    sources.add_member("is_pinged: bool = False")
    sources.add_message("pong", "state.send(pong, 1 - turn)", parameters="state, turn")
    sources.add_action("ping", "state.is_pinged = True\nstate.send(pong, 0)")
    for module, text in sources.texts.items():
        (copy.root / f"reference/machine/{module}.py").write_text(text, "utf-8")
    (tmp_path / "loop.py").write_text(
        "from malachi_model import check\n"
        "def pinged(state): return state.is_pinged\n"
        "def quiet(state): return not state.network\n"
        "check('machine:produce=1,ping=1', leads_to=[(pinged, quiet)])\n"
    )
    command = ["-m", "malachi_model.checker", "explore", tmp_path / "loop.py", "--terminal"]

    printed = subprocess.check_output(
        [sys.executable, *command],
        input="f\nf\nf\n",
        cwd=copy.root,
        env=os.environ | copy.variables,
        text=True,
    )

    assert "Steps 2 to 3 may repeat for ever." in printed
    assert "pinged_leads_to_quiet: Whenever pinged holds" in printed
    marked = {line[2:8] for line in printed.splitlines() if "↺" in line}
    assert marked == {"step 2", "step 3"}
