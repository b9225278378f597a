"""The stored patches have the outcomes that `tests/data/patches.toml` lists.

All of them would take many hours. So each version of the project draws a sample of its own, and
checks it with other random runs than the version before.
"""

import json
import tomllib
from random import Random

import pytest

from malachi_model.checker.support.exits import Exit
from testbed.checkouts import ROOT, Checkout
from testbed.edit_trials import METHODS, run_check
from testbed.outcomes import outcome_of
from testbed.stored_edits import listed_edits
from tests.support.outputs.schemas import validator

VERSION = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]["version"]
FIRST_SEED = f"--first-seed={Random(VERSION).randrange(100_000)}"


def sample(outcome, count, version=VERSION):
    """Draw some of the patches whose first expected outcome is `outcome`."""
    edits = [edit for edit in listed_edits() if edit.expected[:1] == (outcome,)]
    # Each patch has its own lot, so that a new patch does not replace the whole sample.
    return sorted(edits, key=lambda edit: Random(f"{version} {edit.name}").random())[:count]


def each_of(edits):
    return pytest.mark.parametrize("edit", edits, ids=lambda edit: edit.name)


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    """A temporary copy of the project, whose files a test may edit."""
    return Checkout(tmp_path_factory.mktemp("patches"))


def test_each_version_has_a_sample_of_its_own():
    assert sample("broken", 5, "1.0.0") == sample("broken", 5, "1.0.0")
    assert sample("broken", 5, "1.0.0") != sample("broken", 5, "1.1.0")


@pytest.mark.long
@each_of(sample("broken", 8))
def test_check_finds_the_harm_anew_and_its_run_plays_again(copy, edit, tmp_path):
    with edit.applied_to(copy):
        done = run_check(copy, edit, FIRST_SEED, "--out", str(tmp_path))
        again = copy.run("run", str(tmp_path))

    outcome, evidence = outcome_of(done)
    assert outcome in edit.expected, f"with {FIRST_SEED}: {evidence}"
    assert done.returncode == Exit.BROKEN
    validator("check").validate(json.loads(done.stdout))
    # The saved case expects the violation. A known miss leaves no case.
    assert (again.returncode == Exit.OK) == (outcome == "broken"), again.stdout


@pytest.mark.long
@pytest.mark.early
@each_of([*sample("changed", 1), *sample("same", 1)])
def test_check_raises_no_alarm_for_a_correct_patch(copy, edit):
    with edit.applied_to(copy):
        outcome, evidence = outcome_of(run_check(copy, edit, FIRST_SEED))

    assert outcome in edit.expected, f"with {FIRST_SEED}: {evidence}"


@pytest.mark.long
@pytest.mark.early
@each_of(sample("not equivalent", 1))
def test_check_shows_an_input_for_a_refactoring_that_relies_on_an_invariant(copy, edit):
    """The outcome is `not exercised` if the patch removes a branch that only such inputs take."""
    with edit.applied_to(copy):
        done = run_check(copy, edit, FIRST_SEED)

    assert outcome_of(done)[0] in edit.expected, f"with {FIRST_SEED}"
    compared = json.loads(done.stdout)["edit"]["functions"]["compared"]
    assert any(function["difference"] for function in compared)


@pytest.mark.long
@each_of([*sample("refuted", 4), *sample("fails", 4), *sample("passes", 2)])
def test_the_proof_and_the_tests_of_roles_judge_a_patch_as_listed(copy, edit):
    with edit.applied_to(copy):
        outcome, evidence = METHODS[edit.method](copy, edit, ())

    assert outcome in edit.expected, evidence
