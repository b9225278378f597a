"""The table of guarantees is up to date, and claims no more than its evidence."""

import shlex

import pytest

from malachi_model.checker.commands.core.shared.protocols import TODAY, protocol_of
from malachi_model.checker.commands.main import run
from malachi_model.checker.commands.tools.explain import look_up
from malachi_model.checker.model.malachi.bugs.bugs import bug_name_of
from malachi_model.checker.model.malachi.guarantees.harm import INVARIANTS
from malachi_model.checker.model.scopes.counts import recorded_counts
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.model.target.invariants.statements import INVARIANTS as OF_TARGET
from malachi_model.checker.report.lookup.guarantees import recorded_table, verdict_facts
from malachi_model.checker.report.lookup.spec_lookup import properties
from malachi_model.checker.support.exits import Exit
from tests.support.pages.files import FILES, ROOT
from tests.support.pages.guarantee_evidence import Evidence
from tests.support.pages.guarantee_table import ROWS, cell_of, invariants_of

LOST = "no_acknowledged_record_is_lost"
SEARCHED = Evidence(scopes=["roll"])
VIOLATED = Evidence(scopes=["roll"], violations={"late-move": "explain F72"})


@pytest.mark.slow
def test_the_derived_files_are_up_to_date():
    for name, text in FILES.items():
        assert (ROOT / name).read_text("utf-8") == text(), "run `python -m tests.support.pages`"


@pytest.mark.parametrize(
    ("evidence", "proved_if", "text"),
    [
        ({"a": SEARCHED}, "", "searched"),
        ({"a": SEARCHED}, "if x", "proved if x"),
        ({"a": SEARCHED, "b": Evidence(is_sampled=True)}, "", "sampled"),
        ({"a": SEARCHED, "b": Evidence()}, "", "searched in part"),
        ({"a": SEARCHED, "b": Evidence(is_replaced=True)}, "", "searched in part"),
        ({"a": SEARCHED, "b": VIOLATED}, "if x", "violated by late-move"),
        ({"a": SEARCHED, "wide": VIOLATED}, "", "undecided because of late-move"),
        ({"a": Evidence(scopes=["roll"], suspects={"x"})}, "", "undecided because of x"),
        ({"a": Evidence()}, "", "no result"),
        ({"a": Evidence(is_replaced=True)}, "", "not applicable"),
    ],
)
def test_a_row_gets_the_weakest_verdict_of_its_invariants(evidence, proved_if, text):
    assert cell_of(TODAY, evidence, ["wide"], proved_if).text() == text


@pytest.mark.slow
def test_the_rows_are_complete_and_name_only_what_exists():
    assert recorded_table().keys() == {*INVARIANTS, *properties()}
    assert recorded_table().keys() >= {*ROWS["target"], *ROWS["theorem"]["rows"]}
    assert all(map(invariants_of, recorded_table()))
    for row, wider in ROWS["wider"].items():
        assert {*wider} < {*invariants_of(row)}, row
    for names in (*ROWS["target"].values(), ROWS["exercised_in_target_scopes"]):
        assert {*names} <= OF_TARGET.keys()


def test_the_table_has_each_expected_failure_of_a_guarantee():
    failures = [
        (scope, invariant, cause)
        for scope, counts in recorded_counts().items()
        for invariant in counts.keys() & INVARIANTS.keys()
        for cause in counts[invariant].counterexamples
    ]

    assert failures
    for scope, invariant, cause in failures:
        cell = recorded_table()[invariant][protocol_of(scope_named(scope)).name]
        assert bug_name_of(cause) in cell.bugs


@pytest.mark.slow
def test_the_command_of_a_violated_cell_shows_the_violation(capsys):
    assert run(shlex.split(recorded_table()[LOST]["today"].command)) != Exit.USAGE
    assert f"broken: {LOST}" in capsys.readouterr().out


@pytest.mark.slow
def test_explain_has_the_verdicts_of_each_property_and_of_a_guarantee():
    for name in (*properties(), LOST):
        found, entries = look_up(name)

        facts = {fact for each in (found, *entries) if each for fact in each.facts}
        assert len(facts & {*verdict_facts(name)}) == 4, name


@pytest.mark.slow
@pytest.mark.parametrize("command", [["explain"], ["spec", "--properties"]])
def test_a_violated_property_is_printed_with_its_bug(command, capsys):
    assert run([*command, "S21"]) == Exit.OK
    assert "documented violated by refused-command" in " ".join(capsys.readouterr().out.split())
