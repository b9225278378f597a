"""The mistake of each broker in `tests/support/clusters/unseen_brokers.py` occurs in a cluster."""

import pytest

from malachi_model.checker.observe.simulation.implementations import Crashed, LocalMember
from malachi_model.checker.observe.simulation.schedule import Shape, schedule_of
from malachi_model.checker.observe.simulation.seeded_run import play
from tests.support.clusters.unseen_brokers import FAULTY_BROKERS


@pytest.mark.slow_except(every=4)
@pytest.mark.long_except(every=4)
@pytest.mark.parametrize("faulty", FAULTY_BROKERS, ids=lambda each: each.name)
def test_some_seed_shows_a_mismatch_in_the_defective_call(faulty):
    members = [LocalMember(faulty), LocalMember(faulty), LocalMember()]
    runs = (play(schedule_of(str(n), Shape()), members, until_mismatch=True) for n in range(150))

    run = next(each for each in runs if each.mismatch)

    assert run.mismatch.op in faulty.calls
    assert not isinstance(run.steps[run.mismatch.step].reply, Crashed)
