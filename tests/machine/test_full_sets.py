"""The repair `full-sets` in the machine, and the cases that were saved before it."""

import re

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture

pytestmark = pytest.mark.slow

BUDGET = "produce=1,pause=2,notice=1,brokers=3"
WITHOUT = f"machine-repaired:{BUDGET},without=full-sets"


@pytest.mark.parametrize(
    "scope", [f"machine:{BUDGET}", f"machine:{BUDGET},callers=v0.28.3", WITHOUT]
)
def test_without_the_repair_the_report_names_short_set(check, scope):
    code, out, _ = check(scope)

    assert code == Exit.BROKEN
    assert "triggers the known bug short-set" in " ".join(out.split())


def test_with_the_repair_the_same_budget_holds(check):
    """[REP-25]"""
    assert check(f"machine-repaired:{BUDGET}")[0] == Exit.OK


@pytest.fixture
def cured(check, tmp_path):
    """A saved counterexample, from whose scope the user has removed `without=full-sets`."""
    check(f"{WITHOUT} --out saved")
    (path,) = (tmp_path / "saved").glob("*.toml")
    path.write_text(path.read_text("utf-8").replace(",without=full-sets", ""), "utf-8")
    return path


def judged(path, pattern, replacement, capsys):
    """Edit a case, and return the exit code and the output of `judge`."""
    path.write_text(re.sub(pattern, replacement, path.read_text("utf-8")), "utf-8")
    return run(["judge", str(path)]), "".join(capsys.readouterr())


def test_a_new_case_is_played_with_the_repair_that_its_scope_names(cured, capsys):
    code, said = judged(cured, "^", "", capsys)

    assert (code, "remove the table [breaks]" in said) == (Exit.USAGE, True)
    code, said = judged(cured, r"\[breaks\]\n(.+\n)+", "", capsys)
    assert (code, "migrated" in said) == (Exit.OK, False)


@pytest.mark.parametrize(
    "pattern", [r"all_repairs = .*\n", r', "full-sets"'], ids=["no list", "a shorter list"]
)
def test_a_case_from_before_the_repair_plays_without_it_and_says_so(cured, pattern, capsys):
    code, said = judged(cured, pattern, "", capsys)

    assert code == Exit.OK
    assert "migrated: it is taken to be older than full-sets" in said
    assert "1 case of an earlier version had to be migrated" in said
    assert judged(cured, "acknowledged_is_durable", "offsets_are_unique", capsys)[0] != Exit.OK
