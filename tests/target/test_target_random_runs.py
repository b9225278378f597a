"""What the random runs of the target protocol reach, and that a second judge agrees with them."""

from collections import Counter

import pytest

from malachi_model.checker.commands.core.check_run import TARGET_RUNS
from malachi_model.checker.model.network.races import RACES
from malachi_model.checker.model.network.random_runs import play_seed
from malachi_model.checker.model.scopes.scope_types import Level
from malachi_model.checker.support.exits import Exit
from tests.support.branches import LISTED, all_branches_reached
from tests.support.sampling import sample_and_sweep
from tests.support.target_histories import lines_of, verdict_of

DEFAULT_SEEDS = range(TARGET_RUNS[Level.QUICK])


@pytest.mark.slow
@sample_and_sweep("count", 60, 2_000)
def test_the_judge_of_client_histories_agrees(count):
    exits, races, due = Counter(), Counter(), 0

    for seed in range(1_000_000, 1_000_000 + count):
        run = play_seed(seed)
        verdict = verdict_of(lines_of(run.player))
        assert (seed, run.player.breaches, verdict.anomalies) == (seed, [], [])
        exits[verdict.exit()] += 1
        races.update(run.player.races.reached)
        due += run.was_due

    print(exits, races, due)  # noqa: T201 - the figures of the manual, with `pytest -s`
    # It cannot decide about a topic that is deleted, since nobody reads that to its end.
    assert exits[Exit.OK] > count / 2
    assert due > 0.8 * count
    assert races["two-failovers"] >= count / 20
    if count >= len(DEFAULT_SEEDS):
        assert races["disks-in-turn"] >= count / 10
        assert races.keys() == RACES.keys()


def test_the_judge_of_client_histories_notices_a_record_that_is_taken_from_a_run():
    lines = next(
        lines
        for seed in range(50)
        if (verdict := verdict_of(lines := lines_of(play_seed(seed).player))).exit() is Exit.OK
        and not verdict.skipped
    )
    acknowledged = {line["ok"] for line in lines if "ok" in line}
    produce = next(it for it in lines if it.get("op") == "produce" and it["invoke"] in acknowledged)

    for line in lines:
        if "ok" in line and "records" in line:
            line["records"] = [each for each in line["records"] if each != produce["records"][0]]

    assert "lost" in {anomaly.kind for anomaly in verdict_of(lines).anomalies}


@pytest.mark.long
def test_the_runs_of_the_default_check_reach_each_branch_that_is_not_listed(tmp_path):
    with all_branches_reached(tmp_path / "report.json", LISTED["target"], "reference/target"):
        for seed in DEFAULT_SEEDS:
            assert play_seed(seed).player.breaches == []
