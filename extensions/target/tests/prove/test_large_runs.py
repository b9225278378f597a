"""Where the proof of the target is undecided, runs with large sizes look for a counterexample.

The runs take their sizes from the constants in the code. `EDITS` maps the size that the report must
name to an edit that plants such a limit: (module, old text, new text).
"""

import json

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.support.exits import Exit
from malachi_model.extensions.target.commands import prove as command
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.extensions.target.prove.bounds import large_runs
from malachi_model.extensions.target.prove.bounds.large_runs import DIMENSIONS, Run, refute_by_runs
from malachi_model.reference.target.values import Segment
from malachi_model.spec.vocabulary import Page, Placement
from testbed.defects.target_edits import edited

NEW = "    new = span.between(copy.span.end, span.end)\n"
EDITS = {
    "request numbers up to 257 apart": (
        "store",
        "offset_of(request)\n    if copy.status",
        "offset_of(request._replace(number=request.number & 255))\n    if copy.status",
    ),
    "offsets and segment numbers from 1,002 on": (
        "topics",
        "Segment(segment_id, log.edge, ",
        "Segment(segment_id, log.edge % 1000, ",
    ),
    "a key, a value and a header of 514 bytes each": (
        "store",
        NEW,
        (
            f"{NEW}    cut = tuple(replace(it, value=it.value[:512]) for it in new.records)\n"
            "    new = replace(new, records=cut)\n"
        ),
    ),
    "a batch of 102 records": (
        "producing",
        "Append(job.request, head, produce.records)",
        "Append(job.request, head, produce.records[:100])",
    ),
    "9 segments in a range": ("topics", "(*log.segments, head)", "(*log.segments[-7:], head)"),
}


@pytest.mark.parametrize("dimension", DIMENSIONS, ids=lambda each: each.play.__name__)
def test_the_reference_stores_and_serves_in_each_kind_of_run_without_a_violation(dimension):
    # The run has no deadline, and 7 is the size to try in this dimension.
    played = Run(Roles(), float("inf"))
    dimension.play(played, 7)

    results = [call.result for call in played.checker.calls.values()]
    assert played.violation is None
    assert isinstance(results[-1], Placement)
    assert all(each.records for each in results if isinstance(each, Page))


@pytest.mark.slow
@pytest.mark.parametrize("sizes", EDITS)
def test_a_limit_is_refuted_by_a_run_just_above_it(sizes, capsys):
    """The report names the size that exceeds the planted limit, and fits one screen."""
    with edited(*EDITS[sizes]):
        result = refute_by_runs()
    command.print_refutation(result["step"], *result["laws"])
    shown = capsys.readouterr().out

    assert shown.startswith(f"REFUTED by a run with {sizes}:")
    assert shown.count("\n") <= 24


def test_a_capped_quorum_is_refuted_with_twice_as_many_replicas(monkeypatch):
    """A quorum capped at 7 is no majority of the 2 * 7 + 2 replicas that the run tries."""

    def majority(self):
        return min(len(self.replicas) // 2 + 1, 7)

    monkeypatch.setattr(Segment, "majority", property(majority))
    monkeypatch.setattr(large_runs, "large_constants", lambda: {("Segment.majority", 7)})

    (invariant,) = refute_by_runs()["laws"]
    assert invariant["refuted"]["label"].startswith("a run with 16 replicas:")


def test_a_constant_may_be_a_number_of_bits():
    """The edit has the constant 31, but changes only offsets from 2**31 on."""
    with edited("topics", "log.edge, ", "log.edge - (log.edge >> 31), "):
        (invariant,) = refute_by_runs()["laws"]

    assert f"from {2**31 + 2:,} on" in invariant["refuted"]["label"]


@pytest.mark.parametrize("line", ["assert len(new.records) < 1000", "new.records[1000]"])
def test_runs_without_a_violation_decide_nothing_even_if_a_role_crashes(line, monkeypatch):
    """A crash loses no record, so it refutes nothing.

    Only the three cheapest kinds of run are tried.
    """
    monkeypatch.setattr(large_runs, "DIMENSIONS", DIMENSIONS[:3])
    with edited("store", NEW, f"{NEW}    {line}\n"):
        result = refute_by_runs()

    assert (result["laws"], result["unknown"]) == ([], "no run breaks the theorem")


def test_runs_whose_time_is_used_up_decide_nothing():
    with edited(*EDITS["9 segments in a range"]):
        assert refute_by_runs(timeout=-1)["unknown"] is not None


@pytest.mark.slow
def test_the_command_stays_undecided_if_no_run_breaks_the_theorem(capsys):
    """The tiny time limit leaves the step unproved, so the command falls back on large runs."""
    part = ["prove", "--protocol", "target", "store", "Append", "--timeout", "0.001"]
    code = run([*part, "--format", "json"])
    said = capsys.readouterr()

    assert (code, json.loads(said.out)["verdict"]) == (Exit.UNDETERMINED, "unknown")
    assert f"trying {large_runs.LARGE_RUNS}" in said.err
