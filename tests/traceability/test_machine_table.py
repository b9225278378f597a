"""The table of verdicts is what the machine says, and each cell's commands repeat it."""

import re

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from tests.support.pages.files import ROOT, SEARCHED_FILES
from tests.support.pages.guarantee_evidence import ROWS as GUARANTEE_ROWS
from tests.support.pages.machine_table import PAGE, ROWS, cell_text, coverage, sentence_of
from tests.support.pages.machine_verdicts import (
    LISTED,
    SCOPE_NAMES,
    searched,
    verdict_on,
)

ADVICE = "run `python -m tests.support.pages`"
TEXT = (ROOT / PAGE).read_text("utf-8")
COMMANDS = [
    (section.split()[0], *row)
    for section in TEXT.split("\n### ")[1:]
    for row in re.findall(r"(?m)^\| (\w+) \| (.+) \| `(?:malachi-model|pytest) (.+)` \|$", section)
]
"""The page's rows: the invariant, the protocol, the result, and the command's arguments."""
TABLE = [row.split(" | ") for row in re.findall(r"(?m)^\| (.+\[commands].+) \|$", TEXT)]
SAMPLED = "consumer_catches_up"


@pytest.mark.long
def test_the_table_and_its_commands_are_up_to_date():
    for name, text in SEARCHED_FILES.items():
        assert (ROOT / name).read_text("utf-8") == text(), ADVICE


def test_the_page_claims_the_faults_and_replicas_that_its_budgets_have(monkeypatch):
    assert coverage() in TEXT, ADVICE
    assert coverage().endswith("no broker pauses.")

    monkeypatch.setitem(LISTED, "budgets", [f"{LISTED['fair']},replicas=2"])
    assert "two or three replicas" in coverage()


def test_the_readme_counts_the_violations_in_the_table():
    readme = (ROOT / "README.md").read_text("utf-8")
    _, _, today, repaired = (column.count("violated") for column in zip(*TABLE, strict=True))

    assert f"[{len(TABLE)} main properties]" in readme
    assert re.findall(r"violates (\d+)", readme) == [str(today), str(repaired)]


def test_the_table_has_each_invariant_in_its_own_words_with_the_results_of_its_commands():
    assert len(TABLE) == len(ROWS), ADVICE
    for invariant, (words, *cells) in zip(ROWS, TABLE, strict=True):
        assert words.startswith(sentence_of(invariant)), ADVICE
        for protocol, cell in zip(SCOPE_NAMES, cells, strict=True):
            commands = {
                result.split()[0]: arguments.split()[1]
                for name, column, result, arguments in COMMANDS
                if (name, column) == (invariant, protocol)
            }
            assert {*re.findall("violated|held", cell)} == commands.keys() - {"catches"}
            if "held" in cell:
                assert commands["catches"].startswith(f"{commands['held']},defects=")


@pytest.mark.parametrize(
    ("invariant", "protocol", "result", "arguments"),
    [
        pytest.param(
            invariant,
            protocol,
            result,
            arguments,
            id=f"{invariant}-{protocol}-{result}",
            marks=pytest.mark.slow if invariant == SAMPLED else pytest.mark.long,
        )
        for invariant, protocol, result, arguments in COMMANDS
        if arguments.startswith("check")
    ],
)
def test_a_command_gives_the_result_beside_it(invariant, protocol, result, arguments, capsys):
    code = run([*arguments.split(), "--jobs", "1"])
    printed = capsys.readouterr().out

    assert invariant not in arguments.split()
    if result.startswith("held"):
        assert code == Exit.OK
        assert f"holds, {result.removeprefix('held in ')}" in printed
    else:
        assert code == 1
        assert re.search(rf"(?m)^broken: {invariant}\b", printed)
        bugs = GUARANTEE_ROWS["machine"].get(invariant, {}).get("bugs", {})
        if result == "violated" and bugs:
            assert f"known bug {bugs[protocol]}" in " ".join(printed.split())


@pytest.mark.slow
def test_neither_a_passing_budget_nor_an_earlier_violation_hides_a_violation():
    listed = ["produce=1", "produce=2,roll=1,expire=1"]

    verdict = verdict_on("offsets_are_unique", "documented", listed)

    assert cell_text(verdict) == "violated"
    assert "acknowledged_is_durable" in verdict.violation.without


@pytest.mark.slow
@pytest.mark.parametrize(
    ("invariant", "budget"),
    [
        ("consumer_catches_up", "produce=2,roll=1,stop=1,lose=1,replicas=2"),
        ("produce_succeeds", "produce=1,stop=1,replicas=1"),
    ],
)
def test_fewer_replicas_have_the_harms_that_the_page_names(invariant, budget):
    assert cell_text(verdict_on(invariant, "repaired", [budget])) == "violated"


@pytest.mark.slow
def test_a_budget_in_which_the_defect_violates_only_other_invariants_gives_no_cell(monkeypatch):
    monkeypatch.setitem(LISTED, "shown", "produce=1,roll=1")

    with pytest.raises(AssertionError, match="needs a defect against offsets_are_unique"):
        verdict_on("offsets_are_unique", "repaired", ["produce=1,roll=1"])


@pytest.mark.slow
def test_a_budget_that_no_run_uses_up_gives_no_cell():
    with pytest.raises(AssertionError, match="is undecided"):
        searched("machine:produce=1,heal=1", ())
