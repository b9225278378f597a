"""The stored patches have the outcomes that `tests/data/patches.toml` lists.

All of them would take many hours. So each version of the project draws a sample of its own, and
checks it with other random runs than the version before.
"""

import json
from random import Random

import pytest

from malachi_model.checker.support.exits import Exit
from malachi_model.reference.repair_table import REPAIRS
from testbed.checkouts import Checkout
from testbed.edit_trials import METHODS, run_check
from testbed.outcomes import outcome_of
from testbed.stored_edits import listed_edits
from tests.support.harness.sampling import VERSION, sample_of_version
from tests.support.outputs.schemas import validator

FIRST_SEED = f"--first-seed={Random(VERSION).randrange(100_000)}"


def sample(count, *outcomes, version=VERSION):
    """Draw some of the patches whose first expected outcome is among `outcomes`."""
    edits = {it.name: it for it in listed_edits() if it.expected and it.expected[0] in outcomes}
    return [edits[name] for name in sample_of_version(edits, count, version)]


def each_of(edits):
    return pytest.mark.parametrize("edit", edits, ids=lambda edit: edit.name)


@pytest.fixture(scope="module")
def copy(tmp_path_factory):
    """A temporary copy of the project, whose files a test may edit."""
    return Checkout(tmp_path_factory.mktemp("patches"))


def test_each_version_has_a_sample_of_its_own():
    assert sample(5, "broken", version="1.0.0") == sample(5, "broken", version="1.0.0")
    assert sample(5, "broken", version="1.0.0") != sample(5, "broken", version="1.1.0")


@pytest.mark.long
@each_of(sample(6, "broken"))
def test_check_finds_the_harm_anew_and_its_run_plays_again(copy, edit, tmp_path):
    with edit.applied_to(copy):
        done = run_check(copy, edit, FIRST_SEED, "--out", str(tmp_path))
        again = copy.run("judge", "--kind=case", str(tmp_path))

    outcome, evidence = outcome_of(done)
    assert outcome in edit.expected, f"with {FIRST_SEED}: {evidence}"
    # Even where `check` misses the harm, it must not end with 0.
    is_undecided = outcome in {"not exercised", "not equivalent"}
    assert done.returncode == (Exit.UNDETERMINED if is_undecided else Exit.BROKEN)
    validator("check").validate(json.loads(done.stdout))
    # The saved case expects the violation. A known miss leaves no case.
    assert (again.returncode == Exit.OK) == (outcome == "broken"), again.stdout


@pytest.fixture
def starved_healing():
    """A patch that does harm only behind four segments that cannot be healed."""
    (edit,) = (it for it in listed_edits() if it.name.endswith("/documented-starved-healing"))
    return edit


@pytest.mark.long
def test_check_finds_starved_healing_with_its_default_seed(copy, starved_healing):
    with starved_healing.applied_to(copy):
        outcome, evidence = outcome_of(run_check(copy, starved_healing))

    assert outcome == "broken", evidence


@pytest.mark.long
def test_simulate_finds_starved_healing_if_a_segment_can_have_one_replica(copy, starved_healing):
    repairs = ",".join(name for name in REPAIRS if name != "full-sets")

    with starved_healing.applied_to(copy):
        done = copy.run("simulate", "--repairs", repairs)

    assert done.returncode == Exit.BROKEN
    assert "violates records_are_kept_where_the_operator_asked" in done.stdout


@pytest.mark.long
@pytest.mark.early
@each_of(sample(1, "changed", "same"))
def test_check_raises_no_alarm_for_a_correct_patch(copy, edit):
    with edit.applied_to(copy):
        outcome, evidence = outcome_of(run_check(copy, edit, FIRST_SEED))

    assert outcome in edit.expected, f"with {FIRST_SEED}: {evidence}"


@pytest.mark.long
@pytest.mark.early
@each_of(sample(1, "not equivalent"))
def test_check_shows_an_input_for_a_refactoring_that_relies_on_an_invariant(copy, edit):
    """The outcome is `not exercised` if the patch removes a branch that only such inputs take."""
    with edit.applied_to(copy):
        done = run_check(copy, edit, FIRST_SEED)

    assert outcome_of(done)[0] in edit.expected, f"with {FIRST_SEED}"
    compared = json.loads(done.stdout)["edit"]["functions"]["compared"]
    assert any(function["difference"] for function in compared)


@pytest.mark.long
@each_of([*sample(4, "refuted"), *sample(4, "fails"), *sample(2, "passes")])
def test_the_proof_and_the_tests_of_roles_judge_a_patch_as_listed(copy, edit):
    with edit.applied_to(copy):
        outcome, evidence = METHODS[edit.method](copy, edit, ())

    assert outcome in edit.expected, evidence
