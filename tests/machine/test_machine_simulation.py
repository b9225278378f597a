"""`simulate BUDGET`, with a user's design and invariants."""

import json
import signal
from pathlib import Path

import pytest

from malachi_model.checker.commands.core import simulate
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.scopes import simulating
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.processes import REQUEST, handle_signal

pytestmark = pytest.mark.slow

LARGE = "machine-repaired:produce=14,roll=2,consume=2"
DESIGN = """
from dataclasses import dataclass
from malachi_model.reference.machine.state import State

@dataclass
class Counting(State):
    pings: int = 0

def ping(state):
    state.pings += 1

SPONTANEOUS = {ping: [()]}
"""
SIX = "def few(state):\n    return len(state.acknowledged) < 6\n"
FEW = "def few(state):\n    return state.pings < 3 or state.produced < {}\n"


@pytest.fixture
def simulated(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)

    def played(line, **files):
        for name, text in files.items():
            Path(f"{name}.py").write_text(text, "utf-8")
        return run(["simulate", *line.split()]), *capsys.readouterr()

    return played


def test_a_violation_beyond_any_search_is_shrunk_and_saved_alike_on_any_cores(
    simulated, monkeypatch
):
    line = f"{LARGE},ping=5 --with design.py --invariant ask.py --out saved --format json"
    reports = []
    for cores in (1, 2):
        monkeypatch.setattr(simulate, "cores", lambda cores=cores: cores)
        code, out, _ = simulated(line, design=DESIGN, ask=FEW.format(12))
        assert code == Exit.BROKEN
        reports.append(json.loads(out) | {"seconds": 0})

    assert reports[0] == reports[1]
    assert json.dumps(reports[0]["trace"]).count("ping()") == 3
    assert [*Path("saved").glob("*.toml")]


def test_a_time_alone_means_as_many_walks_as_fit(simulated, monkeypatch):
    looks = iter(range(150))
    monkeypatch.setattr(simulate, "cores", lambda: 1)
    monkeypatch.setattr(simulate.Limits, "is_out_of_time", lambda _: next(looks, None) is None)

    code, out, _ = simulated("machine:produce=1 --max-seconds 999 --format json")

    assert code == Exit.OK
    assert json.loads(out)["walks"] > 100


def test_an_action_property_is_checked(simulated):
    ask = "def never_two(before, after):\n    return (before.produced, after.produced) != (1, 2)\n"

    code, out, _ = simulated(f"{LARGE} --invariant ask.py", ask=ask)

    assert code == Exit.BROKEN
    assert "a run violates never_two" in out
    assert "--invariant ask.py --runs 100" in out


def test_a_design_that_no_walk_runs_is_undecided(simulated):
    design = "def fail_fence(original, state):\n    original(state)\n"

    code, out, _ = simulated("machine:produce=1 --runs 5 --with design.py", design=design)

    assert code == Exit.UNDETERMINED
    assert "your action fail_fence" in out


def test_a_variable_outside_the_state_is_refused(simulated):
    design = "SEEN = []\ndef produce(original, state, key):\n    SEEN.append(key)\n"
    design += "    original(state, key)\n"

    code, _, error = simulated("machine:produce=2 --with design.py", design=design)

    assert code == Exit.USAGE
    assert "design.py:3" in error


@pytest.mark.parametrize("scope", ["", "race"])
def test_a_design_needs_a_budget(simulated, scope):
    code, _, error = simulated(f"{scope} --with design.py", design=DESIGN)

    assert code == Exit.USAGE
    assert "machine:produce=" in error


def test_an_interrupt_while_a_walk_is_shortened_keeps_the_violation(simulated, monkeypatch):
    original = simulating.shrunk
    monkeypatch.setattr(REQUEST, "is_made", False)  # so that it is put back

    def interrupted(*arguments):
        handle_signal(signal.SIGINT, None)
        return original(*arguments)

    monkeypatch.setattr(simulating, "shrunk", interrupted)
    code, out, _ = simulated(f"{LARGE} --invariant few.py", few=SIX)

    assert code == Exit.BROKEN
    assert "An interrupt cut the shrinking short" in out


def test_shortening_a_walk_ends_with_its_budget(simulated, monkeypatch):
    def steps_shown():
        _, out, _ = simulated(f"{LARGE} --invariant few.py --format json", few=SIX)
        return len(json.loads(out)["trace"]["steps"])

    shortest = steps_shown()
    monkeypatch.setattr(simulating, "SHRINKING_STEPS", 1)

    assert steps_shown() > shortest
