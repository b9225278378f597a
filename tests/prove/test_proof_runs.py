"""What all proofs share: the arguments of `prove`, its worker processes and its cache."""

import json
import os
import signal
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path
from subprocess import PIPE

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.prove.contracts.names import invariant_names
from malachi_model.checker.prove.proof_run import Plain, Proofs, ProofSetup, prove_in_parallel
from malachi_model.checker.prove.reports.outcome import ProofOutcome
from malachi_model.checker.support import pool
from malachi_model.checker.support.exits import Exit
from malachi_model.reference.repair_table import REPAIRS
from tests.support.outputs.schemas import validator

ASKED = ProofSetup(1, repairs=tuple(REPAIRS))
STEP = "a broker restarts"


@pytest.fixture(autouse=True)
def own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Give the test an empty cache folder."""
    monkeypatch.setenv("MALACHI_MODEL_CACHE", str(tmp_path))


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
        invariant_names()
    )
    assert {name for name, invariant in found.items() if invariant["scopes"]} >= {
        "a_requested_roll_is_owed"
    }
    assert len(lines) == len(found) + 1
    said = {line.split("  ")[0]: line for line in lines}
    assert "  ROL-15  proved, searched in " in said["a_requested_roll_is_owed"]
    assert said["a_page_stands_in_order"].endswith("  proved")
    searched = {
        name: len(invariant["scopes"])
        for name, invariant in found.items()
        if not invariant["is_proved"]
    }
    assert searched["what_the_membership_says_is_taken_over"] > 0
    for name, count in searched.items():
        where = {0: "for known bugs", 1: "in 1 scope"}.get(count, f"in {count} scopes")
        assert said[name].endswith(f" searched {where}")


def test_a_process_that_is_killed_leaves_its_step_unknown(monkeypatch, golden) -> None:
    monkeypatch.setattr(pool, "PROGRAM", "import signal; signal.raise_signal(signal.SIGKILL)")
    found: list[Plain] = []

    prove_in_parallel([STEP], ASKED, None, 1, found.append)

    golden("prove", found[0]["unknown"])


@pytest.mark.slow
@pytest.mark.linux("the child processes in /proc")
def test_an_interrupt_ends_all_processes_and_is_told_in_one_line(golden) -> None:
    """Press Ctrl-C once the first worker exists.

    Standard error then has the opening line, and one line about the interrupt.
    """
    command = [
        sys.executable,
        "-m",
        "malachi_model.checker",
        "prove",
        "--repaired",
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
    begun, end = err.splitlines()
    assert " steps to prove, " in begun
    golden("prove", end)


@pytest.mark.slow
@pytest.mark.parametrize("text", ["", "0\n{}"])
def test_a_damaged_file_is_not_taken_for_a_proof(text: str, tmp_path: Path) -> None:
    """A cached result is found until its file is emptied or overwritten."""
    proofs = Proofs(ASKED, ASKED.rules(None))
    result, reason = proofs.prove_and_cache(STEP)
    (file,) = tmp_path.rglob("verdicts/*")
    assert (proofs.cached_result(STEP), reason) == (result, None)

    file.write_text(text)

    assert proofs.cached_result(STEP) is None


@pytest.mark.slow
def test_a_worker_is_not_taken_from_the_folder_it_is_started_in(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # A worker that imported this `json.py` would exit, and leave its step unknown. The proof has no
    # seeded defect (None) and one worker.
    (tmp_path / "json.py").write_text("raise SystemExit(9)")
    monkeypatch.chdir(tmp_path)
    found: list[Plain] = []

    prove_in_parallel([STEP], ASKED, None, 1, found.append)

    assert [each["unknown"] for each in found] == [None]


def test_a_worker_that_cannot_be_started_leaves_its_step_unknown(
    monkeypatch: pytest.MonkeyPatch,
    golden,
) -> None:
    # Two obligations, no seeded defect (None), and one worker.
    monkeypatch.setattr(sys, "executable", "/no/such/program")
    found: list[Plain] = []

    prove_in_parallel(["a", "b"], ASKED, None, 1, found.append)

    golden("prove", [each["unknown"] for each in found])
    assert len(found) == 2


@pytest.mark.slow
def test_an_undecided_obligation_is_not_cached() -> None:
    proofs = Proofs(replace(ASKED, timeout=1e-9), ASKED.rules(None))

    result, _ = proofs.prove_and_cache(STEP)

    assert result["unknown"] is not None
    assert proofs.cached_result(STEP) is None


def test_smtlib_export_refuses_a_folder_with_other_files(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    (tmp_path / "file").touch()

    code = run(["prove", "--smtlib", str(tmp_path)])

    assert code == Exit.USAGE
    golden("prove", capsys.readouterr().err)


def test_an_smtlib_folder_that_cannot_be_created_is_a_usage_error(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    (tmp_path / "file").touch()

    code = run(["prove", "--smtlib", str(tmp_path / "file" / "folder")])

    assert code == Exit.USAGE
    golden("prove", capsys.readouterr().err)


@pytest.mark.parametrize(
    "arguments",
    [
        "--list a_requested_roll_is_owned",
        "a_requested_roll_is_owned",
        "what_the_membership_says_is_taken_over",
        "--segments 0",
        "--segments 1",
        "--timeout 0",
        "--defect D999",
        "--without a_requested_roll_is_owed",
    ],
)
def test_invalid_arguments_of_prove_are_a_usage_error(arguments, capsys, golden):
    assert run(["prove", *arguments.split()]) == Exit.USAGE
    golden("prove", capsys.readouterr().err)


def test_an_invariant_that_judged_no_step_is_not_proved():
    judged = {"law": "one", "clause": "ROL-15", "verdict": "proved", "paths": 1, "seconds": 0}
    results = [{"step": "it", "unknown": None, "laws": [judged | {"refuted": None}]}]

    assert ProofOutcome(results, ["one"]).unknown == []
    assert ProofOutcome(results, ["one", "other"]).unknown == [("other", "it applied to no step")]


CACHE_AFTER_CHANGES = f"""
import sys
from malachi_model.checker.prove.proof_run import Proofs, ProofSetup

def proofs():
    return Proofs({ASKED}, {ASKED}.rules(None))

assert "malachi_model.reference.target.client" not in sys.modules
proofs().prove_and_cache({STEP!r})
import malachi_model.reference.target.client
print(proofs().cached_result({STEP!r}) is not None)
malachi_model.reference.repairs._closed.__defaults__ = (0,)
print(proofs().cached_result({STEP!r}) is not None)
"""


@pytest.mark.slow
def test_a_cached_proof_survives_an_unrelated_import_but_no_edit_of_a_helper() -> None:
    """A lemma looks up the helper `_closed` by its name, which the cache key cannot follow."""
    printed = subprocess.check_output([sys.executable, "-c", CACHE_AFTER_CHANGES], text=True)

    assert printed.split() == ["True", "False"]
