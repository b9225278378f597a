"""A saved counterexample is played as it was saved, and without `[breaks]` it tests the fix."""

import re
import tomllib
from pathlib import Path

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.searching.selection import saved_run
from malachi_model.checker.model.cases.case_files import case_to_toml, load_case
from malachi_model.checker.model.cases.migration import OLD_ADAPTER_RUN, OLD_EXCUSE
from malachi_model.checker.support.exits import Exit
from tests.support.outputs.schemas import validator

pytestmark = pytest.mark.slow

DATA = Path(__file__).parents[2] / "data/cases"
BREAKS = r"\[breaks\]\n(.+\n)+"
KEEPS_COUNTER = """
from dataclasses import replace

def record_seal(original, front, roll, *rest):
    before = front.offsets.get(roll.range_id, 0)
    after, reply = original(front, roll, *rest)
    if after.offsets.get(roll.range_id, before) < before:
        after = replace(after, offsets=after.offsets.set(roll.range_id, before))
    return after, reply
"""


@pytest.fixture
def judge(tmp_path, monkeypatch, capsys):
    """Judges the text of a case, and returns the exit code and the output."""
    monkeypatch.chdir(tmp_path)

    def judging(text, *options):
        Path("case.toml").write_text(text, "utf-8")
        capsys.readouterr()
        return run(["judge", "case.toml", *options]), " ".join("".join(capsys.readouterr()).split())

    return judging


@pytest.fixture
def saved(judge):
    """A run that violates an invariant at rest, but only with `mine.py`."""
    del judge
    Path("mine.py").write_text(KEEPS_COUNTER, "utf-8")
    code = run(["check", "machine:produce=1,roll=1", "--with=mine.py", "--out=runs", "--jobs=1"])
    assert code == Exit.BROKEN
    return next(Path("runs").glob("*.toml")).read_text("utf-8")


def test_a_saved_run_names_its_files_and_is_not_played_without_them(saved, judge):
    validator("case").validate(tomllib.loads(saved))
    code, said = judge(saved)

    assert tomllib.loads(saved)["world"]["with"] == ["mine.py"]
    assert (code, "add --with mine.py" in said) == (Exit.USAGE, True)
    assert judge(saved, "--with", "mine.py")[0] == Exit.OK


def test_without_breaks_a_saved_run_fails_with_the_bug_and_passes_without(saved, judge):
    test = re.sub(BREAKS, "", saved)

    code, said = judge(test, "--with", "mine.py")
    assert (code, "violates produce_succeeds" in said) == (Exit.BROKEN, True)
    code, said = judge(test, "--story", "--out", "again")
    assert (code, "Not tested: mine.py" in said, "migrated" in said) == (Exit.OK, True, False)


def test_an_old_run_that_ends_at_rest_is_migrated_to_a_regression_test(saved, judge):
    old = re.sub(rf"{BREAKS}|(with|violated) = .*\n", "", saved)

    code, said = judge(old)

    assert (code, "migrated: it ends in a violation" in said) == (Exit.OK, True)
    assert judge(old, "--with", "mine.py")[0] == Exit.BROKEN


def test_a_regression_test_of_an_invariant_that_is_not_loaded_does_not_pass(saved, judge):
    code, said = judge(re.sub(BREAKS, "", saved).replace("produce_succeeds", "my_own"))

    assert (code, "add --with mine.py" in said) == (Exit.USAGE, True)


def test_a_regression_test_none_of_whose_steps_is_possible_is_undecided(saved, judge):
    head, *steps = re.sub(BREAKS, "", saved).split("[[steps]]")

    assert judge("[[steps]]".join([head, *steps[2:]]))[0] == Exit.UNDETERMINED


def counterexamples():
    return sorted([*DATA.glob("defects/*.toml"), *DATA.glob("findings/*.toml")])


@pytest.mark.parametrize("path", counterexamples(), ids=lambda path: path.stem)
def test_each_stored_counterexample_without_breaks_fails_while_its_bug_is_there(path, judge):
    code, said = judge(re.sub(BREAKS, "", case_to_toml(load_case(path))))

    assert code == Exit.BROKEN, said


def test_a_run_that_loops_for_ever_fails_without_breaks_until_its_bug_is_fixed(judge):
    run(["check", "machine-owed:defects=D144", "--out=runs", "--jobs=1"])
    saved = next(Path("runs").glob("*.toml")).read_text("utf-8")
    test = re.sub(BREAKS, "", saved)

    assert "loop" in tomllib.loads(saved)["breaks"]
    assert judge(test)[0] == Exit.BROKEN
    assert judge(test.replace(":defects=D144", ""))[0] == Exit.OK


def test_a_regression_test_does_not_compare_the_states_of_the_bug(judge):
    fixed = case_to_toml(load_case(DATA / "defects/D09.toml")).replace('defect = "D09"\n', "")

    code, said = judge(fixed)
    assert (code, "remove the table [breaks]" in said) == (Exit.BROKEN, True)
    assert judge(re.sub(BREAKS, "", fixed))[0] == Exit.OK


@pytest.mark.parametrize(
    ("about", "fields", "is_excused", "is_migrated"),
    [
        (OLD_ADAPTER_RUN + OLD_EXCUSE, "", True, True),
        (OLD_ADAPTER_RUN, "", False, False),
        (OLD_ADAPTER_RUN + OLD_EXCUSE, "adapter = true", False, False),
        ("my own words", "adapter = true\nexcuses_open_bugs = true", True, False),
    ],
)
def test_only_the_description_of_an_old_run_excuses_open_bugs(
    about, fields, is_excused, is_migrated, tmp_path
):
    (tmp_path / "run.toml").write_text(
        f'format = "malachi-case/1"\nname = "run"\nabout = "{about}"\n'
        f'[world]\nscope = "machine:produce=1"\n{fields}\n[[steps]]\nstep = "f1 produce"\n'
    )

    case = saved_run(str(tmp_path / "run.toml"))

    assert (case.setup.excuses_open_bugs, bool(case.migrations)) == (is_excused, is_migrated)
