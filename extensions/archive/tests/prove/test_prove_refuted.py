"""What is told of a refuted step: two states, a run to it, and the invariants that exclude it.

A step is refuted from any state that satisfies the invariants, which need not be reachable. So
`search_violating_runs(rules, invariants, segments, most_states)` looks for a real run too. In
`ProofSetup(n)`, n is the most segments in a range.

In the name of a step, `f1` is a frontend, `f1.1` its first batch, and `f1/s0` its fence of segment
0. A name such as D09 is a seeded defect. In JSON, a "law" is an invariant.
"""

import json
import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.prove.proof_run import ProofSetup
from malachi_model.checker.prove.reports.outcome import ProofOutcome
from malachi_model.checker.rules.rules import REFERENCE, Rules, with_changes
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.support import pool
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.prove import command
from malachi_model.extensions.archive.prove.obligations import invariant_names, obligations
from malachi_model.extensions.archive.prove.proving import (
    LISTING_INVARIANTS,
    Obligation,
    holds_in_state,
    model_for,
    violated_invariants,
)
from malachi_model.extensions.archive.prove.refuting import (
    REFUTED,
    model_checking_only,
    rules_of,
    search_violating_runs,
)
from malachi_model.extensions.archive.prove.report import print_authoritative_report
from malachi_model.extensions.archive.prove.results import run_obligation as run_task
from malachi_model.extensions.archive.prove.start_states import TAKEN_OUT
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repair_table import ignoring_original
from malachi_model.spec.vocabulary import Dispatch, Offset
from testbed.second_solver import second
from tests.support.outputs.schemas import validator

DEPENDENTS: Mapping[str, tuple[str, str, int]] = {
    "a_copy_begins_where_its_segment_is_listed": (
        "f1 recovers",
        "a_recovery_only_raises",
        1,
    ),
    "a_frontend_names_segments_where_they_begin": (
        "f1 fences s0",
        "a_message_names_its_segment_where_it_begins",
        1,
    ),
    "a_frontend_skips_no_sequence": (
        "f1.1 opens unheard",
        "segments_are_numbered_without_a_gap",
        1,
    ),
    "a_latch_names_the_end_of_its_log": (
        "f1/s0 closes",
        "a_fence_answers_where_the_log_ends",
        1,
    ),
    "a_message_names_its_segment_where_it_begins": (
        "f1/s0 is recorded",
        "a_conflict_takes_the_length_on_record",
        1,
    ),
    "a_sealed_length_is_what_closing_answered": (
        "overlap",
        "acknowledged_records_lie_below_the_edge",
        1,
    ),
    "a_view_lists_what_the_control_plane_does": (
        "growth",
        "a_view_is_a_listing_of_its_time",
        2,
    ),
    "an_answered_batch_lies_in_every_copy_that_counts": (
        "f1.1 reaches s0",
        "no_offset_is_acknowledged_twice",
        1,
    ),
    "an_answered_fence_tells_the_latch_of_its_primary": (
        "f1/s0 is unheard",
        "a_sealed_length_is_what_closing_answered",
        1,
    ),
    "no_segment_ends_before_it_begins": (
        "f1.1 opens a segment",
        "a_plan_raises_the_counter_by_its_batch",
        2,
    ),
    "nobody_counts_before_the_first_segment": (
        "f1.1 opens unheard",
        "the_segments_of_a_range_tile_its_offsets",
        1,
    ),
    "the_segments_of_a_range_tile_its_offsets": (
        "f1.1 opens a segment",
        "no_segment_ends_before_it_begins",
        2,
    ),
}
"""For each invariant that can be left out: a step, an invariant that it breaks then,
and how many segments.
"""


@pytest.fixture(autouse=True)
def own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Give the test an empty cache folder."""
    monkeypatch.setenv("MALACHI_MODEL_CACHE", str(tmp_path / "cache"))


@pytest.fixture
def only(monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Let the command prove a few of its steps, so that a test is short."""

    def choose(*names: str) -> None:
        def some(rules: Rules, segments: int) -> dict[str, Obligation]:
            return {name: obligations(rules, segments)[name] for name in names}

        monkeypatch.setattr(command, "obligations", some)

    return choose


def report_of(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> tuple[int, Any]:
    """Run `prove`, and return its exit code and its validated JSON report."""
    code = run(["prove", "--segments", "1", *arguments, "--format", "json"])
    report = json.loads(capsys.readouterr().out)
    validator("prove").validate(report)
    return code, report


def test_a_step_is_known_for_each_invariant_that_can_be_left_out() -> None:
    assert set(DEPENDENTS) == {invariant.__name__ for invariant in TAKEN_OUT}


@pytest.mark.slow_except(every=5)
@pytest.mark.long_except(every=5)
@pytest.mark.parametrize("invariant", DEPENDENTS)
def test_omitting_a_supporting_invariant_refutes_its_dependent_and_is_named_as_the_cause(
    invariant: str,
) -> None:
    """[ROL-43, PRD-10, PRD-15, RNG-42] Without `invariant`, the step can start in an impossible
    state. From there it breaks the invariant `other`. The report must name the omitted invariant as
    one that excludes this state.
    """
    step, other, segments = DEPENDENTS[invariant]

    result: Any = run_task(step, ProofSetup(segments, without=frozenset({invariant})))

    refutations = {each["law"]: each["refuted"] for each in result["laws"] if each["refuted"]}
    assert invariant not in {each["law"] for each in result["laws"]}
    assert invariant in refutations[other]["excluded_by"]
    assert (
        refutations[other]["before"] != refutations[other]["after"]
        or not refutations[other]["changes"]
    )


@pytest.mark.slow
def test_omitting_an_invariant_shows_a_counterexample_to_induction_without_a_run(
    only: Callable[..., None], capsys: pytest.CaptureFixture[str], golden
) -> None:
    """The omitted invariant says that a fence remembers the true end of its log.

    Without it, the proof starts from an empty log whose fence answers 1. No real run reaches that
    state, so the report only lists the scopes that it has searched.
    """
    only("f1/s0 closes")

    code = run(
        [
            *("prove", "--segments", "1", "--max-states", "100"),
            *("--without", "a_latch_names_the_end_of_its_log"),
        ]
    )
    out = capsys.readouterr().out

    assert code == Exit.BROKEN
    assert "s0 at its primary: no record from 0, fenced" in out
    assert "fence f1/s0: asked -> answered: ends at 1" in out
    assert re.search(r"\(\d+ of faults, .* \d+ of prove, \d+ of faults with", out)
    golden("prove", out, "REFUTED", " of faults, ", ": a_latch_names_the_end_of_its_log")


def test_refusing_to_omit_an_invariant_lists_those_that_can_be_omitted(
    capsys: pytest.CaptureFixture[str],
) -> None:
    code = run(["prove", "--without", "a_requested_roll_is_owed"])

    assert code == Exit.USAGE
    (line,) = capsys.readouterr().err.splitlines()
    assert "a_latch_names_the_end_of_its_log" in line
    assert "\\n" not in line


@pytest.mark.parametrize(
    "arguments",
    [
        ["--without", "a_latch_names_the_end"],
        ["a_recorded_seal_sets"],
        ["what_the_membership_says_is_taken_over"],
        ["nosuch"],
    ],
)
def test_an_unknown_invariant_name_gets_suggestions(
    arguments: list[str], capsys: pytest.CaptureFixture[str], golden
) -> None:
    """The cases are two truncated names, an invariant outside the proof, and nonsense."""
    code = run(["prove", *arguments])

    assert code == Exit.USAGE
    golden("prove", capsys.readouterr().err)


def test_smtlib_export_refuses_a_folder_with_other_files(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    (tmp_path / "file").touch()

    code = run(["prove", "--smtlib", str(tmp_path)])

    assert code == Exit.USAGE
    golden("prove", capsys.readouterr().err)


@pytest.mark.slow
def test_a_reachable_refuted_step_is_reported_with_a_run(
    capsys: pytest.CaptureFixture[str],
    golden,
) -> None:
    """[ROL-6] The defect D09 leaves a wrong next offset after a seal.

    The proof refutes that step. The search gets only the faulty rules, and finds a run of four
    steps to the same violation.
    """
    invariant = "a_recorded_seal_sets_the_counter_to_the_edge"
    rules = rules_of("D09")
    result: Any = run_task("f1/s0 is recorded", ProofSetup(1), rules)
    result["laws"] = [each for each in result["laws"] if each["law"] == invariant]

    outcome = ProofOutcome([result])
    outcome.reach = search_violating_runs(rules, {invariant}, 1)
    print_authoritative_report(outcome, ProofSetup(1), is_long=True)
    out = capsys.readouterr().out

    assert [step for step, _ in outcome.refuted] == ["f1/s0 is recorded"]
    golden("prove", out, invariant, "4 steps", "1. f1 opens s0")
    assert len(outcome.reach.traces[invariant].moves) == 4


@pytest.mark.slow
@pytest.mark.parametrize("change", ["False", "seen.next_offset < 1_000_000"])
def test_an_invariant_that_is_made_false_is_refuted_by_the_command(
    change: str,
    only: Callable[..., None],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    """[ROL-44] Replace an invariant by one that is always false, or false from a million on.

    In the second case, the counterexample must contain such a large number.
    """
    # The processes that prove import the invariant themselves, so it is changed where they start.
    lines = [
        "from malachi_model.extensions.archive.prove import proving",
        "from malachi_model.spec.laws import supporting",
        "def changed(seen, listing):",
        f"    '''[ROL-44] It is not.'''\n    return {change}",
        "changed.__name__ = 'nobody_counts_before_the_first_segment'",
        "proving.FRONT_INVARIANTS = (changed,)",
        pool.PROGRAM,
    ]
    monkeypatch.setattr(pool, "PROGRAM", "\n".join(lines))
    only("f1.1 is answered")

    code, report = report_of(
        ["nobody_counts_before_the_first_segment", "--max-states", "50"], capsys
    )

    assert code == Exit.BROKEN
    assert report["verdict"] == "refuted"
    values = [
        invariant["refuted"]["values"] for step in report["steps"] for invariant in step["laws"]
    ]
    assert change == "False" or max(values[0].values()) >= 1_000_000


@pytest.mark.slow
def test_a_process_that_is_killed_makes_its_step_unknown_and_exits_with_3(
    only: Callable[..., None],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    only("f1 sweeps", "initially")
    original = pool.NewPython.send

    def killed(worker: pool.NewPython, task: object) -> None:
        if task == "f1 sweeps":
            worker.process.kill()
        original(worker, task)

    monkeypatch.setattr(pool.NewPython, "send", killed)

    code, report = report_of([], capsys)

    assert code == Exit.UNDETERMINED
    assert report["verdict"] == "unknown"
    assert [step["step"] for step in report["steps"] if step["unknown"]] == ["f1 sweeps"]


def adopt_below_a_million(
    front: Frontend, dispatch: Dispatch, last: Offset
) -> tuple[Frontend, bool]:
    """[PRD-23] A defect: the frontend ignores a primary's reply from offset 1,000,000 on."""
    return (front, True) if last >= 1_000_000 else REFERENCE.adopt_answer(front, dispatch, last)


@pytest.mark.long
def test_a_run_is_found_for_a_defect_that_needs_a_million_records() -> None:
    """[PRD-23] No run of small batches breaks the invariant; a batch of a million records does."""
    invariant = "an_answer_only_raises_the_counter"

    found = search_violating_runs(
        with_changes(REFERENCE, {"adopt_answer": ignoring_original(adopt_below_a_million)}),
        {invariant},
        1,
        200,
    )

    assert found.traces[invariant].moves[-1].label.endswith("stored at 1 to 1000000")
    assert sum(found.numbers[invariant][f"{name}.1.records"] for name in ("f1", "f2")) > 1_000_000
    assert "faults" in dict(found.scopes)


@pytest.mark.long
def test_no_run_of_the_reference_breaks_an_invariant_that_is_proved() -> None:
    """Check every proved invariant in about the first 700 states of a small cluster."""
    bounds = ScopeSettings(segments=1, refreshes=(1, 0), sweepers=("f1",), faults=1)

    model = model_checking_only("small", bounds, REFERENCE, invariant_names())
    report = search(model, max_states=700, options=Options(engine="plain"))

    assert report.trace is None
    judging = {invariant.name for invariant in model.laws} | {
        invariant.name for invariant in model.step_laws
    }
    assert judging == set(invariant_names())


def test_the_initial_state_violates_no_invariant_of_the_proof() -> None:
    parts = model_for(REFERENCE, 1).initial

    assert violated_invariants(parts) == ()
    assert violated_invariants({"f1": parts["f1"]}) == ()
    assert all(holds_in_state(invariant.__name__, parts) for invariant in LISTING_INVARIANTS)


@pytest.mark.slow_except(every=3)
@pytest.mark.parametrize("defect", ["D02", "D03", "D12"])
def test_a_violating_run_is_found_for_a_defect_without_knowing_its_scope(defect: str) -> None:
    """The search gets the faulty rules, but not the cluster in which the defect is
    known to show.
    """
    invariant = "a_sealed_length_is_what_closing_answered"

    found = search_violating_runs(rules_of(defect), {invariant, REFUTED[defect].invariant}, 2, 1000)

    assert found.traces[REFUTED[defect].invariant].moves


@pytest.mark.slow
def test_another_solver_gives_the_same_answers_to_what_is_exported(
    only: Callable[..., None], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """[ROL-44, RFR-20] Export the solver queries of three steps, and compare the answers."""
    # A file's name ends with our solver's answer. `second` puts its question to the other solver.
    only("f1 recovers", "overlap", "f1/s0 is recorded")

    code, report = report_of(["--smtlib", str(tmp_path / "scripts")], capsys)
    found = sorted((tmp_path / "scripts").glob("*/*.smt2"))

    assert code == Exit.UNDETERMINED  # three steps leave most invariants unjudged
    assert {invariant["verdict"] for step in report["steps"] for invariant in step["laws"]} == {
        "proved"
    }
    assert {path.parent.name for path in found} == {"f1-recovers", "overlap", "f1-s0-is-recorded"}
    answers = [path.stem.partition("-")[2] for path in found]
    assert set(answers) == {"sat", "unsat"}
    assert [second(path.read_text("utf-8")) for path in found] == answers


def test_an_smtlib_folder_that_cannot_be_created_is_a_usage_error(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    (tmp_path / "file").touch()

    code = run(["prove", "--smtlib", str(tmp_path / "file" / "folder")])

    assert code == Exit.USAGE
    golden("prove", capsys.readouterr().err)


@pytest.mark.long
def test_a_step_invariant_of_the_proof_is_searched_in_scopes_that_lack_some_of_its_rules() -> None:
    """The invariant also checks the rule `record unheard`, which only some scopes have."""
    reach = search_violating_runs(rules_of(None), {"a_full_head_owes_a_roll"}, 1, most=20)

    assert reach.traces == {}
    assert dict(reach.scopes).keys() >= {"faults", "roll", "race", "age", "prove"}
