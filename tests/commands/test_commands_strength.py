"""Which defects the search alone catches, the prover alone, or both.

A *defect* is a bug that we put into the rules on purpose. The prover *refutes* it if some step of
the proof (an *obligation*) fails with it. `REFUTED` and `KNOWN` record that step and its invariant.
"""

import json
from dataclasses import replace
from typing import Any

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.report.malachi.bugs.expectations import RecordResult, expectation_of
from malachi_model.checker.search.report import InvariantReport, Trace
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.archive.prove import refuting as strength
from malachi_model.extensions.archive.prove.refuting import REFUTED
from malachi_model.extensions.tools.traceability.strength import DefectComparison, refutation_of
from tests.support.outputs.schemas import validator

D09 = next(each for each in DEFECTS if each.name == "D09")
D34 = next(each for each in DEFECTS if each.name == "D34")
OTHER = next(each for each in DEFECTS if each.name == "D61")


def report_of(names: list[str], capsys: pytest.CaptureFixture[str]) -> tuple[int, Any]:
    """Run `defects --strength`, and return its exit code and its validated JSON report."""
    code = run(["defects", *names, "--strength", "--format", "json"])
    report = json.loads(capsys.readouterr().out)
    validator("defects").validate(report)
    return code, report


@pytest.mark.slow
def test_one_table_shows_which_defects_the_search_and_the_prover_catch(
    capsys: pytest.CaptureFixture[str], golden
) -> None:
    """[ROL-6] Both catch D09, a wrong counter after a seal.

    D61 is a bug in merges, and the table says why the prover does not try it.
    """
    code = run(["defects", "D09", "D61", "--strength"])
    out = capsys.readouterr().out

    assert code == Exit.OK
    assert "D09" in out
    golden("defects", out)


@pytest.mark.slow
def test_json_says_whether_the_search_and_the_prover_catch_a_defect(
    capsys: pytest.CaptureFixture[str],
) -> None:
    code, report = report_of(["D09"], capsys)

    assert code == Exit.OK
    assert report["strength"] == [
        {
            "name": "D09",
            "caught": "both",
            "step": "f1/s0 is recorded",
            "law": REFUTED["D09"].invariant,
        }
    ]


@pytest.mark.slow
def test_a_defect_of_pages_is_refuted_in_the_obligation_that_is_named() -> None:
    """With D59, an empty page does not advance the cursor.

    The result would be None if the recorded step held.
    """
    assert refutation_of("D59") == strength.KNOWN["D59"]


@pytest.mark.slow
def test_a_defect_that_is_refuted_no_more_is_a_failure(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], golden
) -> None:
    """The record is changed to name an invariant that D09 does not violate, so the prover cannot
    confirm it.
    """
    other = REFUTED["D09"]._replace(invariant="a_latch_names_the_end_of_its_log")
    monkeypatch.setitem(strength.REFUTED, "D09", other)

    code = run(["defects", "D09", "--strength"])

    assert code == Exit.BROKEN
    golden("defects", capsys.readouterr().out)


@pytest.mark.parametrize(
    ("defect", "is_caught", "is_refuted", "expected"),
    [
        (D09, True, True, "both"),
        (D09, False, True, "prover only"),
        (D34, True, False, "search only"),
        (OTHER, False, False, "neither"),
    ],
)
def test_a_defect_is_classified_as_caught_by_search_prover_both_or_neither(
    defect: Defect, is_caught: bool, is_refuted: bool, expected: str
) -> None:
    trace = Trace({}, (), InvariantReport(defect.caught_by, "", "", "broken"))
    caught = RecordResult(expectation_of(defect), trace if is_caught else None, 1)

    found = DefectComparison(caught, REFUTED["D09"] if is_refuted else None)

    assert found.strength == expected
    assert found.prover_phrase
    assert replace(found, refutation=None).as_json()["step"] is None
