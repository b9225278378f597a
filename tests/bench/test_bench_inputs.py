"""The benchmarks still understand the stored bugs, and the reports of today's commands."""

import math
import sys
from dataclasses import replace

import pytest

from bench.detection import default_catches, edits, first_failure, frontend_edits
from bench.peers import ours, pythons
from bench.peers.measuring import run
from bench.speed import release
from testbed.checkouts import COMMAND, ROOT, Checkout
from testbed.elixir import sources_of
from testbed.stored_edits import DATA, edits_in

pytestmark = pytest.mark.slow


def test_each_stored_edit_of_the_elixir_stand_in_still_fits():
    sources = {
        it.name: it.read_text("utf-8") for it in sources_of("malachi", "today", "production")
    }

    for name, edit in frontend_edits.EDITS.items():
        assert all(sources[it["file"]].count(it["old"]) == 1 for it in edit["changes"]), name


def test_only_harmful_changes_are_tried_and_each_on_the_protocols_that_it_edits():
    protocols = {
        bug.name.partition("/")[2]: [protocol.name for protocol in bug.protocols]
        for bug in default_catches.harmful_changes()
    }

    assert protocols["harmful-malachi-compact-journal"] == ["documented", "repaired"]
    assert protocols["harmful-late-move"] == ["target"]
    assert "documented-correct-ranges-in-arrival-order" not in protocols


@pytest.mark.long
def test_the_wait_for_a_failure_ends_with_its_report_or_counts_as_endless(tmp_path):
    (edit,) = (it for it in first_failure.harmful_edits() if it.name.endswith("damaged-vote"))
    copy = Checkout(tmp_path)

    assert "a run violates" in first_failure.waiting_for(copy, edit, most_seconds=900).verdict
    assert first_failure.waiting_for(copy, edit, most_seconds=0).cpu == math.inf


@pytest.mark.long
def test_the_runner_fails_if_a_patch_has_another_outcome_than_is_expected(capsys):
    """One scripted run shows the store's mistake, while we claim that it should pass."""
    (edit,) = edits_in(DATA / "role_changes/harmful-store-locate-at-seal.patch")

    assert (edit.method, edit.expected) == ("role", ("fails",))
    assert not edits.judge_all(
        [replace(edit, expected=("passes",))], ["--only=batch-after-the-fences"]
    )
    assert "EXPECTED passes; FAIL" in capsys.readouterr().out


@pytest.mark.long
def test_the_number_of_runs_is_read_from_the_report_on_a_role():
    options = ["--role=vnode", "--reference", "--only=plain-requests", "--only=two-seals"]
    today = run([*COMMAND, "conform", "run", *options], ROOT, release.LIMIT)
    earlier = today._replace(output="the vnode passes 3 runs, in which it took 38 steps")

    assert release.figures_of_role(today)[0] == 2
    assert release.figures_of_role(earlier)[0] == 3


def test_our_search_counts_in_a_race_that_is_too_small_for_some_rules(monkeypatch, capsys):
    """With one frontend, two rules never fire. SPIN, Rumur and TLC find 50 states too."""
    monkeypatch.setattr(sys, "argv", ["ours", "1", "1", "1"])

    ours.main()

    assert pythons.counts(capsys.readouterr().out).states == 50
