"""The benchmark that stores a run for a surviving mutant shrinks that run first.

A *mutant* is a copy of the rules with one small automatic change. A run *kills* it if the mutant
fails in that run, and it *survives* if no test kills it.
"""

from functools import partial

import pytest

from bench.generators.survivor_gaps import short_run_that_kills
from malachi_model.extensions.target.model.playing.stage import Stage, small_layout
from malachi_model.extensions.target.model.random.random_runs import Run
from malachi_model.extensions.target.model.simulator.actions import Stop
from malachi_model.extensions.target.roles.trials import play_saved
from testbed.mutants.role_mutants import FOLDER, MutatedRole
from tests.support.harness.named_mutants import mutant_named

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def mutant():
    """A coordinator that raises an error when a replica of an active segment has not reported."""
    return mutant_named("coordinator:must_close:comparison_changed:5", FOLDER)


def stage_after_writes():
    """A small simulated cluster in which three records have been produced."""
    stage = Stage(small_layout())
    for value in "abc":
        stage.produce(value)
    return stage


def test_a_run_in_which_a_mutant_raises_an_error_is_shrunk(mutant):
    """A broker stops, so the coordinator misses its report and the mutant raises.

    The shrunk run has less than a third of the steps, and the mutant still fails in it.
    """
    stage = stage_after_writes()
    stage.do(Stop(stage.brokers()[-1]))
    stage.coordinate(2)

    short = short_run_that_kills(mutant, Run(stage.player, tuple(stage.script)))

    assert len(short.script) < len(stage.script) / 3
    layout = short.player.network.layout
    assert MutatedRole(mutant, "coordinator").fails(partial(play_saved, layout, short.script))


def test_a_run_that_a_mutant_passes_makes_no_test(mutant):
    """No broker stops here, so the mutant never raises, and there is no run to store."""
    stage = stage_after_writes()

    assert short_run_that_kills(mutant, Run(stage.player, tuple(stage.script))) is None
