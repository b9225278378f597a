"""Every property is kept by a check of some kind, and the table says which.

Safety properties are numbered with S, and liveness properties with P. A check of the kind "pinned"
is an ordinary test.
"""

from dataclasses import replace

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.report.lookup.spec_lookup import properties
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.traceability.properties import (
    Guarantee,
    as_text,
    properties_with_checks,
)


@pytest.fixture(scope="module")
def kept() -> tuple[Guarantee, ...]:
    """The whole table."""
    return properties_with_checks()


@pytest.mark.slow
def test_every_property_is_covered_by_checks(kept: tuple[Guarantee, ...]) -> None:
    assert [each.name for each in kept] == list(properties())
    assert [gap for each in kept for gap in each.coverage_gaps()] == []


@pytest.mark.slow
def test_the_liveness_properties_have_inevitability_checks(kept: tuple[Guarantee, ...]) -> None:
    """[ROL-38, ROL-39, RFR-30, RDG-32, RFR-32, ROL-42, RFR-15] These properties have such a check.

    A check of the kind "inevitable" shows that a goal is always reached once the faults stop.
    """
    inevitable = [each.name for each in kept if "inevitable" in each.kinds]

    assert inevitable == ["P1", "P2", "P3", "P4", "P5", "P6", "P9", "P10"]


@pytest.mark.slow
def test_a_property_that_loses_its_checks_is_named(kept: tuple[Guarantee, ...], golden) -> None:
    """Any property needs some check, and a liveness property needs more than ordinary tests."""
    first, progress = kept[0], kept[-1]

    golden("spec", list(replace(first, by={}).coverage_gaps()), "S1")
    golden("spec", list(replace(progress, by={"pinned": ("a test",)}).coverage_gaps()), "P10")


@pytest.mark.slow
def test_no_property_needs_the_tests_that_a_wheel_lacks(kept, tmp_path):
    installed = properties_with_checks(tmp_path)

    assert installed == tuple(replace(each, by={**each.by, "pinned": ()}) for each in kept)
    assert [gap for each in installed for gap in each.coverage_gaps()] == []


@pytest.mark.slow
def test_the_table_names_each_check(kept: tuple[Guarantee, ...]) -> None:
    """[RDG-4] The property that reads skip gaps has an invariant that cites it, and tests."""
    (guarantee,) = (each for each in kept if each.name == "S19")

    assert "a_read_answers_the_next_listed_record" in as_text([guarantee])
    assert guarantee.by["pinned"][0] in as_text([guarantee])


@pytest.mark.slow
def test_the_command_shows_what_keeps_a_property(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["spec", "--properties", "p3"]) == Exit.OK
    assert "inevitable f2_leaves_a_stale_head_at_last" in capsys.readouterr().out


@pytest.mark.slow
@pytest.mark.parametrize(
    "arguments",
    [["S99"], ["--format", "json"]],
)
def test_invalid_arguments_are_a_usage_error(
    arguments: list[str], capsys: pytest.CaptureFixture[str], golden
) -> None:
    assert run(["spec", "--properties", *arguments]) == Exit.USAGE
    golden("spec", capsys.readouterr().err)
