"""`cluster` still catches every defective broker that it caught at release 9734c5a."""

import tomllib
from pathlib import Path

import pytest

from extensions.observe.tests.support import more_brokers, unseen_brokers
from malachi_model.checker.conform.frontend.stand_ins.defective import FAULTY_BROKERS
from malachi_model.extensions.observe.simulation.campaign import Campaign
from malachi_model.extensions.observe.simulation.implementations import LocalMember
from malachi_model.extensions.observe.simulation.schedule import Shape

CAUGHT = tomllib.loads(
    (Path(__file__).parents[4] / "tests" / "data/released/caught.toml").read_text("utf-8")
)
BROKERS = {
    each.name: each
    for each in (*FAULTY_BROKERS, *more_brokers.FAULTY_BROKERS, *unseen_brokers.FAULTY_BROKERS)
}


def departs(broker, first, seeds):
    """Return whether one of so many steered seeds shows a mismatch of a broker."""
    campaign = Campaign([LocalMember(broker), LocalMember(broker), LocalMember()], Shape())
    return any(campaign.mismatches for _ in campaign.play_seeds(first, seeds))


@pytest.mark.long_except(every=40)
@pytest.mark.slow_except("D10")
@pytest.mark.parametrize("name", CAUGHT)
def test_each_defective_broker_is_caught_within_a_generous_number_of_seeds(name):
    """The run behind a seed belongs to one release, so the limit is far above what was needed."""
    caught = CAUGHT[name]

    assert departs(BROKERS[name], caught.get("start", "1"), 200 + 5 * caught["seeds"])


@pytest.mark.slow
def test_the_reference_has_no_mismatch():
    assert not departs(None, "1", 15)
