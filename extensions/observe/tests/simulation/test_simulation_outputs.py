"""The event logs and histories of correct runs agree with what the simulator itself has found."""

from itertools import islice, pairwise

import pytest

from malachi_model.checker.support.exits import Exit
from testbed.histories.cluster_logs import (
    anomalies_in,
    endless_log,
    has_emptied_a_range,
    judged,
    run_of,
)
from testbed.simulation.event_log import event_log_lines
from testbed.simulation.run_types import StoreStep
from testbed.simulation.schedule import FAULTS


@pytest.mark.slow
@pytest.mark.long_except(every=2)
@pytest.mark.parametrize("faults", [FAULTS, tuple(set(FAULTS) - {"expire"})], ids=["all", "kept"])
def test_an_anomaly_in_the_history_of_a_run_is_harm_in_that_run(faults):
    """Some losses of expired records break no invariant, if a range has lost all its segments."""
    runs = [run_of(seed, faults=faults) for seed in range(40)]

    anomalous = [run for run in runs if anomalies_in(run)]

    assert sum(bool(run.harm) for run in anomalous) >= 3
    for run in (each for each in anomalous if not each.harm):
        kinds = {each.kind for each in anomalies_in(run)}
        assert (kinds, has_emptied_a_range(run)) == ({"lost"}, True), run.schedule.seed


@pytest.mark.slow
def test_the_log_of_a_run_without_faults_passes():
    reports = [
        judged(event_log_lines(run)) for n in range(8) if not (run := run_of(n, faults=())).harm
    ]

    assert [each.impossible + each.harm for each in reports] == [[]] * len(reports)
    assert Exit.OK in [each.exit() for each in reports]


@pytest.mark.slow
def test_a_copy_that_healing_replaces_is_logged_as_dropped():
    def is_replacing(run):
        """Return whether a store drops a copy and gets a new one at the same time."""
        stored = [each for each in run.steps if isinstance(each, StoreStep)]
        return any(
            (one.name, other.name) == ("drop", "copy") and one[:2] == other[:2]
            for one, other in pairwise(stored)
        )

    runs = (run_of(seed, faults=("stop", "move", "delay")) for seed in range(300))

    assert judged(event_log_lines(next(filter(is_replacing, runs)))).impossible == []


@pytest.mark.slow
def test_the_endless_log_of_the_benchmarks_has_no_impossible_event():
    assert judged(islice(endless_log(20), 900)).impossible == []
