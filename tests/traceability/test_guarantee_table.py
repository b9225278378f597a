"""The table of guarantees is up to date, and claims no more than its evidence."""

import shlex

import pytest

from malachi_model.checker.bugs.bugs import bug_name_of
from malachi_model.checker.commands.main import run
from malachi_model.checker.explain.meanings import look_up
from malachi_model.checker.invariants.of_harm import INVARIANTS
from malachi_model.checker.model.malachi.cluster.search.checked_model import go_on_after
from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.model.malachi.random.demands import demandable
from malachi_model.checker.model.scopes.counts import recorded_counts
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.protocols.protocols import TODAY, chosen_protocol, protocol_of
from malachi_model.checker.prove.contracts.claims import CLAIMS
from malachi_model.checker.report.lookup.guarantees import (
    WHILE_A_FAULT_LASTS,
    Cell,
    recorded_table,
    verdict_facts,
)
from malachi_model.checker.report.lookup.spec_lookup import properties
from malachi_model.checker.report.malachi.bugs.explanations import searched_invariants
from malachi_model.checker.rules.rules import with_changes
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.checker.search.explore import search
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.target.model.invariants.statements import INVARIANTS as OF_TARGET
from tests.support.pages.files import FILES, ROOT
from tests.support.pages.guarantee_evidence import (
    MALACHI,
    RUNS,
    Evidence,
    runs_of_machine,
    scripts_of_bugs,
    violations_in_machine,
)
from tests.support.pages.guarantee_runs import EVERY_INVARIANT, WITNESSES, Survey
from tests.support.pages.guarantee_table import (
    COLUMNS,
    GUARANTEES,
    RANDOM_RUN,
    ROWS,
    catch_of,
    cell_of,
    invariants_of,
)
from tests.support.pages.machine_table import ROWS as MACHINE_ROWS

LOST = "no_acknowledged_record_is_lost"
POSITIVE = {"proved", "searched", "sampled"}
PROOF = Cell("proved", "if x")
SEARCHED = Evidence(scopes=["roll"])
VIOLATED = Evidence(scopes=["roll"], violations={"late-move": "explain F72"})


@pytest.mark.slow
def test_the_derived_files_are_up_to_date():
    for name, text in FILES.items():
        assert (ROOT / name).read_text("utf-8") == text(), "run `python -m tests.support.pages`"


@pytest.mark.parametrize(
    ("evidence", "proof", "text"),
    [
        ({"a": SEARCHED}, None, "searched"),
        ({"a": SEARCHED}, PROOF, "proved if x"),
        ({"a": SEARCHED, "b": Evidence(runs=1)}, None, "sampled"),
        ({"a": SEARCHED, "b": Evidence()}, None, "no result: `b` never applied"),
        ({"a": SEARCHED, "b": VIOLATED}, PROOF, "violated by late-move"),
        ({"a": SEARCHED, "wide": VIOLATED}, None, "no result: late-move may violate it"),
        ({"a": Evidence(scopes=["roll"], suspects={"x"})}, None, "no result: x may violate it"),
        (
            {"a": Evidence(runs=9, failing_seeds=[7])},
            PROOF,
            "no result: seed 7 fails, and no witness is stored",
        ),
    ],
)
def test_a_row_gets_the_weakest_verdict_of_its_invariants(evidence, proof, text):
    assert cell_of(TODAY, evidence, ["wide"], proof).text() == text


def rows_with(verdicts, protocol):
    return {row for row, it in recorded_table().items() if it[protocol.name].verdict in verdicts}


@pytest.mark.parametrize("protocol", MALACHI, ids=lambda it: it.name)
def test_each_guarantee_is_violated_or_has_a_seeded_defect(protocol):
    holding = INVARIANTS.keys() & rows_with(POSITIVE, protocol)

    assert holding == INVARIANTS.keys() - rows_with({"violated"}, protocol)
    assert holding == ROWS["catches"][protocol.name].keys()


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "row"), [(name, row) for name, rows in ROWS["catches"].items() for row in rows]
)
def test_the_evidence_for_a_guarantee_catches_a_seeded_defect(name, row):
    protocol = chosen_protocol(name)
    defect, place = catch_of(protocol, row)
    if place == RANDOM_RUN:

        class Defective(Survey):
            rules = with_changes(protocol.sampler().rules, DEFECTS_BY_NAME[defect].changes)

        survey = Defective(frozenset(protocol.repairs), protocol.callers)
        assert any(row in survey.play(seed).violated for seed in range(RUNS))
    else:
        model = judged_by(DEFECTS_BY_NAME[defect].put_into(place), {row})
        go_on_after(model, EVERY_INVARIANT - {row})

        assert protocol_of(scope_named(place)) == protocol
        assert recorded_counts()[place][row].met != "0"
        assert search(model).trace is not None


@pytest.mark.long
@pytest.mark.parametrize("protocol", MALACHI, ids=lambda it: it.name)
def test_further_random_runs_refute_no_positive_cell(protocol):
    rows = rows_with(POSITIVE, protocol)
    claimed = {invariant for row in rows for invariant in invariants_of(row, protocol)}
    survey = Survey(frozenset(protocol.repairs), protocol.callers)

    for seed in range(RUNS, 4 * RUNS):
        player = survey.play(seed)
        refuted = player.violated & claimed
        assert not refuted, f"add this witness: {survey.witness(player, min(refuted))}"


@pytest.mark.slow
def test_the_rows_are_complete_and_name_only_what_exists():
    assert recorded_table().keys() == {*INVARIANTS, *WHILE_A_FAULT_LASTS, *properties()}
    assert recorded_table().keys() >= {*ROWS["target"], *ROWS["theorem"]["rows"]}
    for table in ("malachi", "documented", "wider"):
        for row, names in ROWS[table].items():
            assert row in recorded_table()
            assert {*names} <= {*demandable(), *searched_invariants()}, row
    for protocol, limits in ROWS["narrowed"].items():
        assert {row: recorded_table()[row][protocol].limit for row in limits} == limits
    for names in (*ROWS["target"].values(), ROWS["exercised_in_target_scopes"]):
        assert {*names} <= OF_TARGET.keys()


def test_the_page_has_each_verdict_of_a_guarantee_and_links_to_a_theorem():
    page = (ROOT / "docs/reference/guarantees.md").read_text("utf-8")

    for row in GUARANTEES:
        cells = recorded_table()[row]
        shown = page.partition(f"\n| `{row}`: ")[2].partition("\n")[0].split(" | ")[1:]
        for cell, text in zip(cells.values(), shown, strict=True):
            if cell.verdict == "proved" and row in ROWS["theorem"]["rows"]:
                assert "[the theorem]" in text
            assert text.startswith(cell.text(most_bugs=1))


def test_explain_names_the_invariants_of_each_positive_cell():
    for row, cells in recorded_table().items():
        for protocol, cell in cells.items():
            if cell.verdict in POSITIVE and not cell.limit.startswith("if "):
                assert cell.invariants, (row, protocol)
            assert ", ".join(cell.invariants) in dict(verdict_facts(row))[protocol]


def test_the_page_has_each_property_beside_its_verdict():
    page = (ROOT / "docs/reference/guarantees.md").read_text("utf-8")
    _, _, *lines = page.rpartition("\n\n")[2].splitlines()
    shown = [
        (name, protocol.name, verdict.strip())
        for verdict, *cells in (line.strip("|").split("|") for line in lines)
        for protocol, names in zip(COLUMNS, cells, strict=True)
        for name in names.replace(",", "").split()
    ]

    assert sorted(shown) == sorted(
        (name, protocol, f"{cell.verdict} {cell.limit}".strip())
        for name in properties()
        for protocol, cell in recorded_table()[name].items()
    )


def test_a_proved_cell_names_the_invariants_of_the_proof_and_not_those_of_the_searches():
    assert recorded_table()["S24"]["today"].invariants == CLAIMS["today"].invariants_of("S24")
    assert invariants_of("S24", TODAY) != CLAIMS["today"].invariants_of("S24")


def test_an_invariant_that_check_reports_as_violated_supports_no_positive_cell():
    violated = {(it.invariant, protocol) for it in WITNESSES for protocol in it.protocols}
    claimed = {
        (invariant, protocol)
        for cells in recorded_table().values()
        for protocol, cell in cells.items()
        for invariant in cell.invariants
    }

    assert ("no_request_fails_without_a_cause", "repaired") in violated
    assert not claimed & violated


@pytest.mark.parametrize("invariant", ROWS["machine"])
@pytest.mark.parametrize("protocol", MALACHI, ids=lambda it: it.name)
def test_the_table_agrees_with_the_machines(invariant, protocol):
    same = ROWS["machine"][invariant]
    is_violated = (invariant, protocol.name) in violations_in_machine()

    for row in same["rows"]:
        cell = recorded_table()[row][protocol.name]
        assert cell.verdict in ({"violated"} if is_violated else POSITIVE), row
        if bug := same.get("bugs", {}).get(protocol.name):
            assert bug in cell.bugs, row


def test_only_two_invariants_of_the_machine_have_no_row_here():
    alone = {*MACHINE_ROWS} - ROWS["machine"].keys()

    assert alone == {"split_succeeds", "fenced_segment_is_sealed"}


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


@pytest.mark.parametrize("protocol", MALACHI, ids=lambda it: it.name)
def test_a_violated_cell_offers_a_run_of_the_bug_that_it_names_first(protocol):
    runs = {*scripts_of_bugs(), *((it.bug_in(protocol), it.name_in(protocol)) for it in WITNESSES)}
    runs |= {(bug, command.split()[1]) for *_, bug, command in runs_of_machine()}

    for row in rows_with({"violated"}, protocol):
        cell = recorded_table()[row][protocol.name]
        verb, name, *_ = shlex.split(cell.command)
        if verb == "explain":
            assert bug_name_of(name) == cell.bugs[0], row
        else:
            assert (cell.bugs[0], name) in runs, row


@pytest.mark.slow
def test_explain_begins_with_the_verdicts_of_a_guarantee(capsys):
    run(["explain", LOST])
    printed = capsys.readouterr().out

    assert printed.splitlines()[1].split()[:2] == ["documented", "violated"]
    assert printed.count("proved if most copies survive") == 1


@pytest.mark.slow
def test_the_command_of_a_violated_cell_shows_the_violation(capsys):
    assert run(shlex.split(recorded_table()[LOST]["today"].command)) != Exit.USAGE
    assert f"broken: {LOST}" in capsys.readouterr().out


@pytest.mark.slow
def test_the_run_that_explain_prints_can_be_copied_with_its_line_breaks(capsys):
    run(["explain", "S3"])
    name = capsys.readouterr().out.partition("check '")[2].partition("'")[0]
    run(["check", "--jobs", "1", name])

    assert "\n" in name
    assert "broken: a_broker_never_forgets_a_fence" in capsys.readouterr().out


@pytest.mark.slow
def test_explain_has_the_verdicts_of_each_property_and_of_a_guarantee():
    for name in (*properties(), *WHILE_A_FAULT_LASTS, LOST):
        found, entries = look_up(name)

        facts = {fact for each in (found, *entries) if each for fact in each.facts}
        assert len(facts & {*verdict_facts(name)}) == 4, name


@pytest.mark.slow
@pytest.mark.parametrize("command", [["explain"], ["spec", "--properties"]])
def test_a_violated_property_is_printed_with_its_bug(command, capsys):
    assert run([*command, "S21"]) == Exit.OK
    said = " ".join(capsys.readouterr().out.split())
    assert "documented violated by stale-replay, refused-command" in said
