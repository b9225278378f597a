"""`conform run` catches each defective broker that was written without a look at its scenarios."""

import pytest

from extensions.observe.tests.support import more_brokers, unseen_brokers
from malachi_model.checker.conform.frontend.playing.bench import Bench
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenarios
from malachi_model.checker.conform.frontend.scenarios.selected_walks import (
    selected_walk,
    selected_walk_names,
)
from malachi_model.checker.conform.transport.channel import InProcess
from malachi_model.checker.conform.transport.messages import Limits

BROKERS = (*more_brokers.FAULTY_BROKERS, *unseen_brokers.FAULTY_BROKERS)


def default_scenarios():
    yield from shipped_scenarios()
    yield from map(selected_walk, selected_walk_names())


@pytest.mark.slow
@pytest.mark.parametrize("broker", BROKERS, ids=lambda each: each.name)
def test_a_scenario_of_the_default_run_shows_a_mismatch(broker):
    bench = Bench(lambda: InProcess(broker.adapter()), Limits())
    telling = (each for each in default_scenarios() if each.ops & broker.calls.keys())

    assert any(bench.play(each, each.steps, "L3").mismatch for each in telling)
