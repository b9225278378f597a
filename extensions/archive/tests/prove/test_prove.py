"""What is proved for every integer, what is refuted with numbers, and what the command says.

The proof has one obligation for each step of the model. In `ProofSetup(n)`, `obligations(rules, n)`
and `model_for(rules, n)`, n is the most segments that a range has.

An obligation is named after its step, where `f1` is a frontend and `f1.1` its first batch. A name
such as D61 is a seeded defect: a bug that is switched on to test the proof. In JSON, a "law" is an
invariant. The fixture `golden` compares a text with the recorded output of a command.
"""

import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from dataclasses import fields, replace
from functools import partial
from pathlib import Path
from subprocess import PIPE
from typing import TYPE_CHECKING, Any, cast

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.invariants.projection import seen_by
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.prove.contracts.names import invariant_names as names_in_both_proofs
from malachi_model.checker.prove.engine.paths import Draw
from malachi_model.checker.prove.engine.stand_ins import LazySeen
from malachi_model.checker.prove.proof_run import (
    Plain,
    Proofs,
    ProofSetup,
    cached_prover,
    prove_in_parallel,
)
from malachi_model.checker.rules.first_topic import RANGE
from malachi_model.checker.rules.rules import REFERENCE
from malachi_model.checker.support import pool
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.archive.prove.closure import SHAPE
from malachi_model.extensions.archive.prove.obligations import CUT, invariant_names, obligations
from malachi_model.extensions.archive.prove.proving import (
    Claim,
    Obligation,
    ProofStep,
    claim,
    model_for,
    prove_obligation,
    replay_refuted,
)
from malachi_model.extensions.archive.prove.refuting import KNOWN, REFUTED, is_covered, rules_of
from malachi_model.extensions.archive.prove.results import run_obligation
from malachi_model.extensions.archive.prove.start_states import STATES_BEFORE
from malachi_model.spec.truth import Seen
from tests.support.outputs.schemas import validator

if TYPE_CHECKING:
    from malachi_model.reference.frontend import Frontend

PROVER = partial(cached_prover, run=run_obligation)


@pytest.fixture(autouse=True)
def own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Give the test an empty cache folder."""
    monkeypatch.setenv("MALACHI_MODEL_CACHE", str(tmp_path))


def report_of(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> tuple[int, Any]:
    """Run `prove`, and return its exit code and its validated JSON report."""
    code = run(["prove", *arguments, "--format", "json"])
    report = json.loads(capsys.readouterr().out)
    validator("prove").validate(report)
    return code, report


@pytest.mark.long
def test_every_invariant_is_proved_and_a_second_proof_comes_from_the_cache(
    capsys: pytest.CaptureFixture[str], golden
) -> None:
    """[ROL-4, PRD-27, ROL-35] Prove with one segment, and run the command twice more.

    The second report equals the first even in its timings, so it is cached. The third run checks
    the table for people. `SHAPE` is the extra claim that a step ends in a state which the proof
    covers, "drawing" is the time spent outside the invariants, and `CUT` lists what the proof
    leaves out.
    """
    code, report = report_of(["--segments", "1"], capsys)
    command = [sys.executable, "-m", "malachi_model.checker", "prove", "--segments", "1"]
    again = subprocess.run([*command, "--format", "json"], capture_output=True, check=True)
    table = subprocess.check_output([*command, "a_requested_roll_is_owed"], text=True)

    assert code == Exit.OK
    assert report["verdict"] == "proved"
    assert {invariant["law"] for step in report["steps"] for invariant in step["laws"]} == {
        *invariant_names(),
        SHAPE,
    }
    assert (json.loads(again.stdout), again.stderr) == (report, b"")
    assert re.search(r"a_requested_roll_is_owed +ROL-15 +proved", table)
    drawing = sum(step["drawing"] for step in report["steps"])
    assert 0 < drawing < sum(step["seconds"] for step in report["steps"])
    (timing,) = [line for line in table.splitlines() if line.startswith("time")]
    assert f" {drawing:,.1f} s " in timing
    golden("prove", re.sub(r"\d[\d,.]*", "N", timing))
    assert "f1 sweeps" in table
    assert re.search(r"\b1 segment\b", table)
    assert all(f"CUT: {what}" in table for what in CUT)


def test_every_invariant_is_listed_with_where_it_is_proved_or_searched(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The text of `prove --list` agrees with its JSON, and has one line for each invariant.

    A scope is a small cluster that is searched exhaustively.
    """
    run(["prove", "--list"])
    lines = capsys.readouterr().out.splitlines()
    run(["prove", "--list", "--format", "json"])
    report = json.loads(capsys.readouterr().out)

    validator("laws").validate(report)
    found = {invariant["law"]: invariant for invariant in report["laws"]}
    assert {name for name, invariant in found.items() if invariant["is_proved"]} == set(
        names_in_both_proofs()
    )
    assert {name for name, invariant in found.items() if invariant["scopes"]} >= {
        "a_requested_roll_is_owed"
    }
    assert len(lines) == len(found) + 1
    said = {line.split("  ")[0]: line for line in lines}
    assert "  ROL-15  proved, searched in " in said["a_requested_roll_is_owed"]
    assert said["no_offset_is_acknowledged_twice"].endswith("  proved")
    searched = {
        name: len(invariant["scopes"])
        for name, invariant in found.items()
        if not invariant["is_proved"]
    }
    assert searched["what_the_membership_says_is_taken_over"] > 0
    for name, count in searched.items():
        where = {0: "for known bugs", 1: "in 1 scope"}.get(count, f"in {count} scopes")
        assert said[name].endswith(f" searched {where}")


@pytest.mark.parametrize(
    "arguments",
    [
        ["--list", "a_requested_roll_is_owned"],
        ["a_requested_roll_is_owned"],
        ["--segments", "0"],
        ["--timeout", "0"],
        ["--defect", "D999"],
        ["--defect", "D61"],
    ],
)
def test_invalid_arguments_of_prove_are_a_usage_error(
    arguments: list[str], capsys: pytest.CaptureFixture[str], golden
) -> None:
    """The invariant is misspelt, D999 does not exist, and the proof does not cover D61."""
    code = run(["prove", *arguments])

    assert code == Exit.USAGE
    golden("prove", capsys.readouterr().err)


NEED_NO_PROOF = {
    "hold": "a batch that is held fails: no invariant of numbers looks at either",
    "lose fence": "a message is gone, and what is true of any one is true of those that are left",
}
"""The rules that cannot break any invariant about integers, each with the reason."""


def test_every_rule_of_the_model_is_proved_or_listed_as_needing_no_proof() -> None:
    """`STATES_BEFORE` has an entry for each rule that the proof runs."""
    rules = {step.rule_name for step in model_for(REFERENCE, 1).steps}

    assert rules == set(STATES_BEFORE) | set(NEED_NO_PROOF)


@pytest.mark.slow_except(every=14)
@pytest.mark.long_except(every=7)
@pytest.mark.parametrize("defect", REFUTED)
def test_the_step_that_refutes_a_defect_replays_on_concrete_integers(defect: str) -> None:
    """`REFUTED` names the step and the invariant at which each defect fails.

    The solver's counterexample must break that invariant with ordinary integers too, or
    `replay_refuted` raises.
    """
    step, invariant, segments = REFUTED[defect]
    stage = obligations(rules_of(defect), segments)[step]
    judged = prove_obligation(step, stage, {invariant}.__contains__).invariants[invariant]
    assert judged.refuted is not None

    taken = replay_refuted(stage, judged.refuted, invariant)

    assert taken.label


def test_every_defect_that_the_proof_covers_has_a_known_refutation() -> None:
    assert {defect.name for defect in DEFECTS if is_covered(defect.name)} == set(KNOWN)


def stage_with(stage: Obligation, more: Callable[[ProofStep], Claim]) -> Obligation:
    """The proof obligation with its claims replaced by the one that `more` makes."""

    def longer(draw: Draw) -> Iterable[ProofStep]:
        for taken in stage(draw):
            yield replace(taken, claims=(more(taken),))

    return longer


def counter_below(bound: int) -> Callable[[ProofStep], Claim]:
    """An invariant that holds on small numbers only."""

    def claimed(taken: ProofStep) -> Claim:
        front = cast("Frontend", taken.after["f1"])

        def the_counter_is_small() -> bool:
            """[ROL-44] It is not."""
            return cast("Seen", LazySeen(front)).next_offset < bound

        return claim(the_counter_is_small)

    return claimed


@pytest.mark.parametrize("bound", [1, 1_000_000, 1 << 40])
def test_an_invariant_that_holds_on_small_numbers_only_is_refuted(bound: int) -> None:
    """The false claim is that f1's next offset stays below `bound`, however large that is."""
    stage = stage_with(obligations(REFERENCE, 1)["f1.1 is answered"], counter_below(bound))

    judged = prove_obligation("it", stage).invariants["the_counter_is_small"]

    assert judged.refuted is not None
    assert replay_refuted(stage, judged.refuted, "the_counter_is_small").label


def test_a_process_that_is_killed_leaves_its_step_unknown(monkeypatch, golden) -> None:
    monkeypatch.setattr(pool, "PROGRAM", "import signal; signal.raise_signal(signal.SIGKILL)")
    found: list[Plain] = []

    prove_in_parallel(["f1.1 is planned"], ProofSetup(3), None, 1, found.append, PROVER)

    golden("prove", found[0]["unknown"])


@pytest.mark.slow
@pytest.mark.linux("the child processes in /proc")
def test_an_interrupt_ends_all_processes_and_is_told_in_one_line(golden) -> None:
    """Press Ctrl-C once the first worker exists.

    Standard error then has the two opening lines, and one line about the interrupt.
    """
    command = [
        sys.executable,
        "-m",
        "malachi_model.checker",
        "prove",
        "--mode=authoritative",
        "--no-cache",
    ]
    with subprocess.Popen(
        command, stdout=PIPE, stderr=PIPE, text=True, start_new_session=True
    ) as process:
        tasks = Path(f"/proc/{process.pid}/task")
        # The first child is the guard of `support/stop_guard.py`.
        while sum(len(it.read_text("utf-8").split()) for it in tasks.glob("*/children")) < 2:
            time.sleep(0.1)
        # As a terminal does it, to the whole group, while the processes are being started.
        os.killpg(process.pid, signal.SIGINT)
        out, err = process.communicate(timeout=120)

    assert process.returncode == Exit.UNFINISHED
    assert out == ""
    hint, begun, end = err.splitlines()
    assert "prove --protocol target" in hint
    assert "prove --repaired" in hint
    assert " steps to prove, " in begun
    golden("prove", end)


@pytest.mark.slow
def test_what_is_not_decided_in_time_is_no_proof(
    capsys: pytest.CaptureFixture[str], golden
) -> None:
    code, report = report_of(["--segments", "1", "--timeout", "0.001"], capsys)

    assert code == Exit.UNDETERMINED
    assert report["verdict"] == "unknown"
    golden("prove", sorted({step["unknown"] for step in report["steps"]} - {None}))


@pytest.mark.slow
@pytest.mark.parametrize("text", ["", "0\n{}"])
def test_a_damaged_file_is_not_taken_for_a_proof(text: str, tmp_path: Path) -> None:
    """A cached result is found until its file is emptied or overwritten."""
    proofs = Proofs(ProofSetup(1), REFERENCE, run_obligation)
    result, reason = proofs.prove_and_cache("initially")
    (file,) = tmp_path.rglob("verdicts/*")
    assert (proofs.cached_result("initially"), reason) == (result, None)

    file.write_text(text)

    assert proofs.cached_result("initially") is None


@pytest.mark.slow
def test_a_worker_is_not_taken_from_the_folder_it_is_started_in(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # A worker that imported this `json.py` would exit, and leave its step unknown. The proof has no
    # seeded defect (None) and one worker.
    (tmp_path / "json.py").write_text("raise SystemExit(9)")
    monkeypatch.chdir(tmp_path)
    found: list[Plain] = []
    name = next(iter(obligations(REFERENCE, 1)))

    prove_in_parallel([name], ProofSetup(1), None, 1, found.append, PROVER)

    assert [each["unknown"] for each in found] == [None]


def test_a_worker_that_cannot_be_started_leaves_its_step_unknown(
    monkeypatch: pytest.MonkeyPatch,
    golden,
) -> None:
    # Two obligations, no seeded defect (None), and one worker.
    monkeypatch.setattr(sys, "executable", "/no/such/program")
    found: list[Plain] = []

    prove_in_parallel(["a", "b"], ProofSetup(1), None, 1, found.append, PROVER)

    golden("prove", [each["unknown"] for each in found])
    assert len(found) == 2


@pytest.mark.slow
def test_an_undecided_obligation_is_not_cached() -> None:
    proofs = Proofs(ProofSetup(1, timeout=1e-9), REFERENCE, run_obligation)

    result, _ = proofs.prove_and_cache("f1 sweeps")

    assert result["unknown"] is not None
    assert proofs.cached_result("f1 sweeps") is None


def test_the_lazy_view_of_a_frontend_equals_the_eager_one() -> None:
    # Both give what the invariants see of a frontend. `LazySeen` is the proof's version.
    front = cast("Frontend", model_for(REFERENCE, 1).initial["f1"])

    eager, lazy = seen_by(front, RANGE), cast("Seen", LazySeen(front))

    assert lazy == eager
    assert replace(lazy, counter=None) == eager
    assert all(getattr(lazy, each.name) == getattr(eager, each.name) for each in fields(Seen))
    assert lazy.next_offset == eager.next_offset


CACHE_AFTER_CHANGES = """
import sys
from malachi_model.checker.prove.proof_run import REFERENCE, Proofs, ProofSetup
from malachi_model.extensions.archive.prove.results import run_obligation

def is_cached():
    return Proofs(ProofSetup(1), REFERENCE, run_obligation).cached_result("initially") is not None

assert "malachi_model.reference.target.client" not in sys.modules
Proofs(ProofSetup(1), REFERENCE, run_obligation).prove_and_cache("initially")
import malachi_model.reference.target.client
print(is_cached())
malachi_model.reference.repairs._closed.__defaults__ = (0,)
print(is_cached())
"""


@pytest.mark.slow
def test_a_cached_proof_survives_an_unrelated_import_but_no_edit_of_a_helper() -> None:
    """A lemma looks up the helper `_closed` by its name, which the cache key cannot follow."""
    printed = subprocess.check_output([sys.executable, "-c", CACHE_AFTER_CHANGES], text=True)

    assert printed.split() == ["True", "False"]
