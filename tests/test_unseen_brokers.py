"""The mistake of each broker in `tests/unseen_brokers.py` occurs in a cluster."""

import pytest

from malachi_model.checker.cluster.members import Crashed, Local
from malachi_model.checker.cluster.runs import play
from malachi_model.checker.cluster.schedule import Shape, schedule_of
from tests.unseen_brokers import FAULTY_BROKERS

SEEDS = {"U03": "10", "U06": "2", "U07": "2", "U10": "4", "U13": "2", "U14": "8", "U15": "3"}
"""The first seed that shows a mistake, where that is not 1."""


@pytest.mark.parametrize("faulty", FAULTY_BROKERS, ids=lambda each: each.name)
def test_a_known_seed_shows_a_departure_in_a_faulty_call(faulty):
    schedule = schedule_of(SEEDS.get(faulty.name, "1"), Shape())

    run = play(schedule, [Local(faulty), Local(faulty), Local()], until_departure=True)

    assert run.departure is not None
    assert run.departure.op in faulty.calls
    assert not isinstance(run.steps[run.departure.step].reply, Crashed)
