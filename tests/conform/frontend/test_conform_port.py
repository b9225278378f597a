"""A port that shares no code with the reference passes, and a porter's mistakes in it fail."""

import re

import pytest

from malachi_model.checker.commands.main import run
from malachi_model.checker.conform.frontend.results.hashes import PLACEMENT, POSITION, RING
from malachi_model.checker.support.exits import Exit
from testbed.javascript_port import BLIND_TRIAL, PORT, SCENARIOS, patched_port_command, port_command
from tests.support.adapters.javascript_port import conform_port, needs_node

pytestmark = [needs_node, pytest.mark.slow]


def test_the_port_passes_its_own_scenarios_unless_it_has_a_mistake():
    assert conform_port("--scenarios", SCENARIOS) == Exit.OK
    assert conform_port("--scenarios", SCENARIOS, changes=["M04"]) == Exit.BROKEN


def test_the_port_passes_the_boundary_value_cases():
    assert conform_port("--exhaustive", "edges", "--only", "local-edges-*") == Exit.OK


@pytest.mark.long
def test_the_port_passes_the_walks_with_inputs_of_real_size_and_shape():
    assert conform_port("--only", "walk-selected-*-*") == Exit.OK


CAUGHT_BY = {"M02": "ranges-4", "M04": "rolls-1", "M08": "topics-2"} | dict(
    re.findall(r'(?m)^  (W\d+): .*"(\S+)"\],$', (PORT / "value_mistakes.js").read_text("utf-8"))
)


@pytest.mark.long_except("M04", "M08", "W01", "W03")
@pytest.mark.parametrize("mistake", CAUGHT_BY)
def test_a_porters_mistake_fails_a_walk_of_the_default_run(mistake):
    walks = f"walk-selected-{CAUGHT_BY[mistake]}"

    assert conform_port("--only", walks, changes=[mistake]) == Exit.BROKEN


@pytest.mark.parametrize(
    ("mistake", "walk"),
    [("merge-neighbours", "refusals-1"), ("policy-null-fallback", "policies-2")],
)
def test_a_mistake_that_the_blind_trial_missed_fails(mistake, walk, tmp_path):
    port = patched_port_command(BLIND_TRIAL / f"mistake-{mistake}.diff", tmp_path)

    code = run(["conform", "run", "--no-shrink", f"--only=walk-selected-{walk}", "--", *port])

    assert code == Exit.BROKEN


@pytest.mark.long_except("H2")
@pytest.mark.parametrize(
    ("mistake", "cause"),
    [("H1", PLACEMENT), ("H2", RING), ("H3", POSITION), ("H4", POSITION)],
    ids=["H1", "H2", "H3", "H4"],
)
def test_a_wrong_input_of_a_hash_is_one_cause(mistake, cause, capsys):
    scenarios = ("core-key*", "cache-vnodes-*", "walk-selected-topics-2", "walk-selected-names-1")

    code = conform_port(*(f"--only={each}" for each in scenarios), changes=[mistake])

    (title,) = re.findall(r"(?m)^\d+\. .*", capsys.readouterr().out)
    assert code == Exit.BROKEN
    assert cause.text in title


@pytest.mark.parametrize("change", ["M02", "X1"])
def test_a_port_that_applies_its_splits_and_drops_a_merge_fails(change, capsys):
    code = conform_port("--scenarios", SCENARIOS, "--only", "*halves*", changes=[change])

    assert code == Exit.BROKEN
    assert "merge_ranges: " in capsys.readouterr().out


@pytest.mark.parametrize("jobs", [1, 2])
def test_exitfirst_stops_at_the_first_failure(jobs, capsys):
    # Two scenarios fail, so the first failure is never the last result, whichever worker is faster.
    port = port_command("X1", "X2")

    code = run(["conform", "run", "-x", f"-j{jobs}", "--only=reshape-*", "--", *port])

    said = capsys.readouterr().out
    played, selected = re.search(r"stopped by -x after (\d+) of (\d+)", said).groups()
    assert code == Exit.BROKEN
    assert int(played) < int(selected)
    assert "\n1 failure:" in said
