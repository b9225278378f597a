"""The traced search gives the same report after a checkpoint, and with or without machine code."""

import json
import subprocess
import sys
from dataclasses import replace
from unittest.mock import patch

import pytest

from malachi_model.checker.search import explore
from malachi_model.checker.search.compiled.tree_tables import Trees
from malachi_model.checker.search.explore import search
from malachi_model.checker.search.explore.options import Options
from malachi_model.checker.support.errors import CheckpointError
from testbed.checkouts import ROOT
from tests.support.machine.comparing import searched
from tests.support.machine.sources import Machine, Sources

pytestmark = pytest.mark.slow
BUDGET = {"produce": 1, "refresh": 1, "restart": 1, "lose": 1}
IN_ANOTHER_PROCESS = f"""
import json, pathlib, sys
from malachi_model.checker.search.explore import Options, search
from tests.support.machine.sources import Machine
machine = Machine()
machine.passes.EXACT_STATES = int(sys.argv[2])
options = Options(checkpoint=pathlib.Path(sys.argv[1]), resume=True, warn=sys.exit)
report = search(machine.model_of({BUDGET}), options=options)
print(json.dumps([report.verdict, report.states, report.transitions, report.notes]))
"""


@pytest.fixture(params=[10**6, 0], ids=["exact", "reduced"])
def machine(request, monkeypatch):
    machine = Machine()
    monkeypatch.setattr(machine.passes, "EXACT_STATES", request.param)
    return machine


def timeless(report):
    return replace(report, seconds=0, rule_calls=0, engine="")


def interrupt(machine, folder, states=150):
    """Search a part of the states, and leave a checkpoint."""
    options = Options(checkpoint=folder, checkpoint_seconds=0.05)
    report = search(machine.model_of(BUDGET), max_states=states, options=options)
    assert (report.verdict, report.stopped_by) == ("unfinished", "max_states")
    return report


def resume(machine, folder):
    """Search on from a checkpoint, and return the report."""
    warnings = []
    options = Options(checkpoint=folder, resume=True, warn=warnings.append)
    report = search(machine.model_of(BUDGET), options=options)
    assert warnings == []
    return report


@pytest.mark.parametrize("states", [5, 150])
def test_a_search_that_resumes_gives_the_same_report(machine, tmp_path, states):
    whole = searched(machine.model_of(BUDGET)).report

    part = interrupt(machine, tmp_path, states)
    resumed, once_more = resume(machine, tmp_path), resume(machine, tmp_path)

    assert part.states < whole.states
    assert whole.is_reduced == (machine.passes.EXACT_STATES == 0)
    assert timeless(resumed) == timeless(once_more) == timeless(whole)


def test_another_process_resumes_to_the_same_report(machine, tmp_path, monkeypatch):
    whole = searched(machine.model_of(BUDGET)).report
    interrupt(machine, tmp_path)
    monkeypatch.setenv("PYTHONHASHSEED", "7")

    arguments = [str(tmp_path), str(machine.passes.EXACT_STATES)]
    printed = subprocess.check_output(
        [sys.executable, "-c", IN_ANOTHER_PROCESS, *arguments], cwd=ROOT
    )

    assert json.loads(printed) == ["holds", whole.states, whole.transitions, [*whole.notes]]


@pytest.mark.parametrize(
    ("function", "code"),
    [
        ("actions.append", "require(state.produced < 1)"),
        ("actions._recover", "state.expired |= {b'gone'}"),
        ("state.store", "log = None"),
        ("variants.routes", "return {}"),
        ("invariants.offsets_are_unique", "return not state.disks"),
    ],
)
def test_a_checkpoint_is_refused_after_an_edit(tmp_path, function, code):
    sources = Sources()
    with sources.imported(tmp_path) as machine:
        interrupt(machine, tmp_path / "checkpoint")
    sources.begin_with(function, code)

    with sources.imported(tmp_path) as machine, pytest.raises(CheckpointError, match="other rules"):
        resume(machine, tmp_path / "checkpoint")


def test_a_checkpoint_does_not_hide_an_edit_that_only_changes_a_value(tmp_path):
    def marking(value):
        sources = Sources()
        sources.add_member(f"mark: int = 0\ndef note(self):\n    self.mark = {value}")
        sources.begin_with("actions.append", "state.note()")
        sources.add_invariant("is_small", "return state.mark < 2")
        return sources.imported(tmp_path)

    with marking(1) as machine:
        interrupt(machine, tmp_path / "checkpoint")
    with marking(1) as machine:
        assert resume(machine, tmp_path / "checkpoint").verdict == "holds"
    with marking(2) as machine, pytest.raises(CheckpointError, match="other rules"):
        resume(machine, tmp_path / "checkpoint")


def test_a_checkpoint_is_refused_if_any_of_its_files_is_damaged(tmp_path):
    machine = Machine()
    interrupt(machine, tmp_path)
    files = [it for it in tmp_path.rglob("*") if it.is_file()]

    assert len(files) == 5
    for path in files:
        intact = path.read_bytes()
        middle = len(intact) // 2
        flipped = intact[:middle] + bytes([intact[middle] ^ 1]) + intact[middle + 1 :]
        for damaged in (intact[:middle], flipped):
            path.write_bytes(damaged)
            with pytest.raises(CheckpointError):
                resume(machine, tmp_path)
        path.write_bytes(intact)
    assert resume(machine, tmp_path).verdict == "holds"


@pytest.mark.long_except("reduced-holds", "exact-broken")
@pytest.mark.parametrize(
    ("budget", "verdict"),
    [({"produce": 1, "restart": 1, "lose": 1}, "holds"), ({"produce": 2, "roll": 1}, "broken")],
    ids=["holds", "broken"],
)
def test_the_loops_give_the_same_report_interpreted_and_compiled(machine, budget, verdict):
    model = machine.model_of(budget)

    compiled = searched(model, engine="compiled").report
    with patch.object(Trees, "use_machine_code"):
        interpreted = searched(model).report

    assert (compiled.engine, interpreted.engine) == ("compiled", "plain")
    assert compiled.verdict == verdict
    assert timeless(compiled) == timeless(interpreted)


def not_followed_late():
    sources = Sources()
    sources.append("actions", "from copy import deepcopy")
    sources.begin_with("actions.install", "if state.produced > 2:\n    deepcopy(state)")
    return sources


def test_a_search_that_gives_each_step_the_whole_state_resumes_too(tmp_path, monkeypatch):
    monkeypatch.setattr(explore, "FIRST_STATES", 10)  # only machine code writes a checkpoint
    options = {"checkpoint": tmp_path / "checkpoint", "checkpoint_seconds": 0, "engine": "compiled"}

    with not_followed_late().imported(tmp_path) as machine:
        model = machine.model_of({"produce": 1, "refresh": 1})
        part = search(model, max_states=5, options=Options(**options))
        after_trees = searched(model, resume=True, **options)
        after_whole_states = searched(model, resume=True, **options)
        whole = searched(model)

    assert part.stopped_by == "max_states"
    assert "cannot follow" in after_trees.fallbacks[0]
    assert "wrote the checkpoint" in after_whole_states.fallbacks[0]
    for found in (after_trees, after_whole_states):
        assert len(found.fallbacks) == 1
        assert (found.report.verdict, found.report.states) == ("holds", whole.report.states)


def test_a_checkpoint_is_refused_after_an_edit_of_the_plumbing(tmp_path):
    sources = Sources()
    with sources.imported(tmp_path) as machine:
        interrupt(machine, tmp_path / "checkpoint")
    sources.begin_with("state.cancel", "self.holders = Map()")

    with sources.imported(tmp_path) as machine, pytest.raises(CheckpointError, match="remove it"):
        resume(machine, tmp_path / "checkpoint")
