"""The mistake of each broker in `support/unseen_brokers.py` occurs in a cluster."""

import pytest

from extensions.observe.tests.support.unseen_brokers import FAULTY_BROKERS
from testbed.simulation.implementations import Crashed, LocalMember
from testbed.simulation.schedule import Shape, schedule_of
from testbed.simulation.seeded_run import play


@pytest.mark.slow_except(every=4)
@pytest.mark.long_except(every=4)
@pytest.mark.parametrize("faulty", FAULTY_BROKERS, ids=lambda each: each.name)
def test_some_seed_shows_a_mismatch_in_the_defective_call(faulty):
    members = [LocalMember(faulty), LocalMember(faulty), LocalMember()]
    runs = (play(schedule_of(str(n), Shape()), members, until_mismatch=True) for n in range(150))

    run = next(each for each in runs if each.mismatch)

    assert run.mismatch.op in faulty.calls
    assert not isinstance(run.steps[run.mismatch.step].reply, Crashed)
