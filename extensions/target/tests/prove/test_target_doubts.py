"""What the report says about branches that no path of the proof has taken."""

import json
import shutil
from subprocess import CompletedProcess

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.prove.engine.branches import branches_of
from malachi_model.checker.prove.proof_run import crashed_result
from malachi_model.extensions.target.commands import prove as command
from malachi_model.extensions.target.prove import guards
from malachi_model.extensions.target.prove.bounds.constants import modules_in
from malachi_model.reference import target
from testbed.outcomes import PROVE, verdict_of
from testbed.pinned_patches import DESIGN_CHANGES

pytestmark = pytest.mark.slow
UNPATCHED = "target.frontend.step"
"""A function with more branches than a report shows, which come before those of the store."""
PATCHED = "target.store.step"
PATCH = DESIGN_CHANGES / "correct-new-message.patch"


@pytest.fixture
def report_without(monkeypatch, capsys):
    """Returns the JSON of a proof whose paths take every branch outside some functions."""

    def report(*functions):
        branches = branches_of(modules_in(target))
        taken = [branch.name for branch in branches if branch.function not in functions]
        result = {**crashed_result("an obligation"), "unknown": None, "taken": taken}
        monkeypatch.setattr(command, "prove_until_refuted", lambda *_: [result])
        monkeypatch.setattr(command, "_results_of_runs", lambda *_: [])
        monkeypatch.setattr(guards, "untested_constants", lambda *_: [])
        run(list(PROVE))
        return capsys.readouterr().out

    return report


@pytest.mark.long
def test_the_report_names_the_function_of_a_branch_that_it_does_not_show(report_without):
    """The branches of `UNPATCHED` fill the report, but its summary still names `PATCHED`."""
    steps = json.loads(report_without(UNPATCHED, PATCHED))["steps"]

    shown = [step["definitions"] for step in steps if step["step"] == "a branch"]
    (summary,) = (step for step in steps if step["step"] == "the branches")
    assert shown == [[UNPATCHED]] * guards.MOST_BRANCHES
    assert summary["definitions"] == [UNPATCHED, PATCHED]


@pytest.mark.skipif(not shutil.which("git"), reason="git is not installed")
@pytest.mark.parametrize(
    ("functions", "expected"), [([UNPATCHED], "proved"), ([UNPATCHED, PATCHED], "unknown")]
)
def test_an_untaken_branch_of_a_pinned_patch_cannot_hide_behind_others(
    report_without, functions, expected
):
    """`verdict_of` ignores untaken branches outside the functions that `PATCH` edits.

    It must notice those of `PATCHED`, although the report has no room to show them. Exit code 3
    means undecided.
    """
    done = CompletedProcess([], 3, report_without(*functions), "")

    assert verdict_of(done, PATCH)[0] == expected
