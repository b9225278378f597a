"""A feature with its own client, requests and guarantees is checked without an edit of the checker.

The test of `extensions/target/docs/try-a-design-change.md` runs both designs of idempotent
producers.

Two features are kept as patches. `RECEIPTS` makes producers idempotent, by keeping a receipt for
each client's latest batch. `FORGET` adds a request that deletes a group's committed position.
"""

import re
import subprocess
from dataclasses import dataclass, field

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.model.cases.case_types import Violated
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.target.model.simulator import new_requests
from testbed.checkouts import ROOT, Checkout

DATA = ROOT / "tests/data"
RECEIPTS = ("idempotent_producers/naive", "idempotent_producers/receipts")
FORGET = "new_request/forget"
SIMULATE = ("simulate", "--protocol", "target", "--runs")
SCOPE = """
[forget]
sentence = "A duplicate of a Forget meets a later commit."
[forget.network]
brokers = 1
replicas = 1
repeats = true
first = ["p0 asks f1 to commit 0:0 in t/r0"]
requests = ["o1 asks f1 to Forget group=g range_id=t/r0", "p1 asks f1 to commit 0:0 in t/r0"]
"""
NOT_AFTER_THE_REPLY = """
def no_committed_position_is_forgotten(truth, change):
    call = truth.calls.get(change.after.request)
    return "it takes effect after its reply" if call and call.result is not None else None
"""


def checkout_with(folder, *patches):
    copy = Checkout(folder)
    for name in patches:
        subprocess.run(["git", "apply", "-C1", DATA / f"{name}.patch"], cwd=copy.root, check=True)
    return copy


@pytest.mark.parametrize("example", ["idempotent_producers", "new_request", "long_polls"])
def test_an_example_changes_no_file_of_the_checker(example):
    text = "".join(patch.read_text("utf-8") for patch in (DATA / example).glob("*.patch"))

    assert set(re.findall(r"(?m)^\+\+\+ b/(\w+)/", text)) == {"reference", "spec"}


@pytest.mark.long
@pytest.mark.parametrize("mistake", ["no-stale-guard", "split-drops-receipts"])
def test_the_default_random_runs_find_a_mistake_in_the_receipts(tmp_path, mistake):
    """One mistake accepts a batch older than the receipt, and one drops the receipts at a split."""
    copy = checkout_with(tmp_path, *RECEIPTS, f"idempotent_producers/mistake-{mistake}")

    done = copy.run(*SIMULATE, "1000")

    assert done.returncode == 1, done.stderr
    assert re.search("stored (twice|more than once)", " ".join(done.stdout.split()))


@pytest.mark.long
def test_a_mistake_in_a_new_request_is_found_told_saved_and_searched(tmp_path):
    """The faulty vnode does not remember a `Forget`, so a duplicate deletes a later commit.

    The default check, its saved case and a search of `SCOPE` all name the violation. The case
    expects it, and so exits with 0.
    """
    copy = checkout_with(tmp_path, FORGET, "new_request/mistake-not-remembered")
    (copy.root / "forget.toml").write_text(SCOPE, "utf-8")

    drawn = copy.run("check", "-x", "--protocol", "target", "--no-proof", "--out", "saved")
    replayed, searched = copy.run("judge", "saved"), copy.run("check", "forget.toml")

    assert (drawn.returncode, replayed.returncode, searched.returncode) == (1, 0, 1)
    assert "Forget group " in drawn.stdout
    for done in (drawn, replayed, searched):
        assert "violates a_request_changes_positions_once" in done.stdout
        assert "You have replaced no_committed_position_is_forgotten." in done.stdout


@pytest.mark.slow
@pytest.mark.parametrize("lines", ["", "most_segments = 1"], ids=["plain", "covering"])
@pytest.mark.parametrize("is_wrong", [pytest.param(False, marks=pytest.mark.long), True])
def test_a_search_checks_a_change_with_the_replies_of_that_moment(tmp_path, lines, is_wrong):
    """A user's invariant forbids a change by a request that already has its reply.

    Only the faulty vnode, which applies a duplicate `Forget` again, may violate it.
    """
    copy = checkout_with(tmp_path, FORGET, *["new_request/mistake-not-remembered"] * is_wrong)
    (copy.root / "spec/own_invariants.py").write_text(NOT_AFTER_THE_REPLY, "utf-8")
    (copy.root / "forget.toml").write_text(SCOPE + lines, "utf-8")

    done = copy.run("check", "forget.toml")

    assert done.returncode == int(is_wrong), done.stdout + done.stderr
    assert ("What happened: The client o1 asked to Forget" in done.stdout) == is_wrong


def test_a_new_request_that_was_never_answered_is_no_pass(monkeypatch, capsys):
    """Two requests are declared as new, but `Forget` does not exist here, so no run sends it."""
    monkeypatch.setattr(new_requests, "NEW_REQUESTS", ("Produce", "Forget"))

    assert run([*SIMULATE, "2"]) == Exit.UNDETERMINED

    said = capsys.readouterr().out
    assert re.search("Produce was answered [1-9]", said)
    assert "Forget was answered 0 times" in said


def test_a_new_field_that_was_never_set_is_no_pass(monkeypatch, capsys):
    monkeypatch.setattr(new_requests, "NEW_FIELDS", ("Commit.reset",))

    assert run([*SIMULATE, "1"]) == Exit.UNDETERMINED
    assert "non-default Commit.reset was answered 0 times" in capsys.readouterr().out


def test_a_new_field_counts_only_if_it_differs_from_its_default(monkeypatch):
    @dataclass
    class Roll:
        force: bool = False
        tags: tuple = field(default_factory=tuple)

    monkeypatch.setattr(new_requests, "NEW_FIELDS", ("Roll.force", "Roll.tags"))

    assert list(new_requests.exercised_by(Roll())) == ["Roll"]
    assert list(new_requests.exercised_by(Roll(force=True))) == ["Roll", "Roll.force"]
    assert list(new_requests.exercised_by(Roll(tags=("a",)))) == ["Roll", "Roll.tags"]


@pytest.mark.long
def test_a_run_without_a_marked_step_shows_the_edited_lines_of_all_steps(tmp_path):
    """The faulty vnode ignores a reset to offset 0, just as the code before the edit does."""
    copy = checkout_with(tmp_path, "new_request/reset-ignored-at-zero")

    done = copy.run(*SIMULATE, "100")

    assert "The edited lines that ran in any step" in done.stdout
    assert "if operation.reset and operation.cursor.offset:" in done.stdout
    assert "cursor = operation.cursor" not in done.stdout, "that line has not run"


def test_a_case_reports_the_violation_of_an_invariant_that_cites_no_rule():
    assert Violated(3, "mine", "own", "it is wrong").text().endswith("mine [own]: it is wrong")


@pytest.mark.long
@pytest.mark.parametrize("patches", [RECEIPTS, (FORGET,)], ids=["receipts", "forget"])
def test_a_right_design_raises_no_alarm(tmp_path, patches):
    done = checkout_with(tmp_path, *patches).run(*SIMULATE, "1000")

    assert done.returncode == 0, done.stdout + done.stderr
