"""The repair `full-sets` in the machine, and the cases that were saved before it."""

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from tests.support.harness.checking_files import check_files  # noqa: F401 - a fixture

pytestmark = pytest.mark.slow

BUDGET = "produce=1,pause=2,notice=1,brokers=3"
WITHOUT = f"machine-repaired:{BUDGET},without=full-sets"


@pytest.mark.parametrize("scope", [f"machine:{BUDGET}", f"machine:{BUDGET},callers=today", WITHOUT])
def test_without_the_repair_the_report_names_short_set(check, scope):
    code, out, _ = check(scope)

    assert code == Exit.BROKEN
    assert "triggers the known bug short-set" in " ".join(out.split())


def test_with_the_repair_the_same_budget_holds(check):
    """[REP-25]"""
    assert check(f"machine-repaired:{BUDGET}")[0] == Exit.OK


def test_a_case_from_before_the_repair_plays_as_recorded_but_a_wrong_one_fails(check, tmp_path):
    check(f"{WITHOUT} --out saved")
    (path,) = (tmp_path / "saved").glob("*.toml")
    old = path.read_text("utf-8").replace(",without=full-sets", "")

    path.write_text(old, "utf-8")
    assert run(["judge", str(path)]) == Exit.OK

    path.write_text(old.replace("acknowledged_is_durable", "offsets_are_unique"), "utf-8")
    assert run(["judge", str(path)]) != Exit.OK
