"""Which defects the search alone catches, the prover alone, or both.

A *defect* is a bug that we put into the rules on purpose. The prover *refutes* it if some step of
the proof (an *obligation*) fails with it. `REFUTED` records that step and its invariant.
"""

import json
from dataclasses import replace
from typing import Any

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.prove.contracts.refuted import REFUTED
from malachi_model.checker.report.malachi.bugs.expectations import RecordResult, expectation_of
from malachi_model.checker.search.report import InvariantReport, Trace
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.tools.traceability.strength import DefectComparison, refutation_of
from tests.support.outputs.schemas import validator

D46 = next(each for each in DEFECTS if each.name == "D46")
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
    """Both catch D46, which mishandles a failed fence.

    D61 is a bug in merges, which no contract is known to refute.
    """
    code = run(["defects", "D46", "D61", "--strength"])
    out = capsys.readouterr().out

    assert code == Exit.OK
    assert "D46" in out
    golden("defects", out)


@pytest.mark.slow
def test_json_says_whether_the_search_and_the_prover_catch_a_defect(
    capsys: pytest.CaptureFixture[str],
) -> None:
    code, report = report_of(["D46"], capsys)

    assert code == Exit.OK
    assert report["strength"] == [
        {
            "name": "D46",
            "caught": "both",
            "step": REFUTED["D46"].step,
            "law": REFUTED["D46"].invariant,
        }
    ]


@pytest.mark.slow
def test_a_defect_of_pages_is_refuted_in_the_obligation_that_is_named() -> None:
    """With D59, an empty page does not advance the cursor.

    The result would be None if the recorded step held.
    """
    assert refutation_of("D59") == REFUTED["D59"]


@pytest.mark.slow
def test_a_defect_that_is_refuted_no_more_is_a_failure(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], golden
) -> None:
    """The record is changed to name an invariant that D46 does not violate, so the prover cannot
    confirm it.
    """
    other = REFUTED["D46"]._replace(invariant="a_call_changes_only_what_it_is_for")
    monkeypatch.setitem(REFUTED, "D46", other)

    code = run(["defects", "D46", "--strength"])

    assert code == Exit.BROKEN
    golden("defects", capsys.readouterr().out)


@pytest.mark.parametrize(
    ("defect", "is_caught", "is_refuted", "expected"),
    [
        (D46, True, True, "both"),
        (D46, False, True, "prover only"),
        (D34, True, False, "search only"),
        (OTHER, False, False, "neither"),
    ],
)
def test_a_defect_is_classified_as_caught_by_search_prover_both_or_neither(
    defect: Defect, is_caught: bool, is_refuted: bool, expected: str
) -> None:
    trace = Trace({}, (), InvariantReport(defect.caught_by, "", "", "broken"))
    caught = RecordResult(expectation_of(defect), trace if is_caught else None, 1)

    found = DefectComparison(caught, REFUTED["D46"] if is_refuted else None)

    assert found.strength == expected
    assert found.prover_phrase
    assert replace(found, refutation=None).as_json()["step"] is None
