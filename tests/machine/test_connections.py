"""With `in_order=1`, the machine's messages travel as on connections between nodes."""

from collections import defaultdict
from itertools import filterfalse
from random import Random

import pytest

from malachi_model import check
from malachi_model.checker.machine.scopes.machine_scopes import parse_machine, start_of
from malachi_model.checker.machine.settings.connections import arrives_at_once, link_of
from malachi_model.checker.machine.steps.labels import call_text
from malachi_model.reference.machine import actions


def start(budget="produce=1", *, in_order=1):
    return start_of(parse_machine(f"machine:{budget},in_order={in_order},callers=today"))


def next_states(state):
    return {f"{it.step.frontend} {call_text(it.step)}": it for it in actions.successors(state)}


def after(state, *labels):
    for label in labels:
        state = next_states(state)[label]
    return state


def forwarded(number, follower):
    return f"f1 replicate(rec-{number} for t/r0/s0, follower={follower})"


def with_two_batches(**settings):
    """b1 has stored rec-1 and rec-2, and has forwarded them."""
    steps = [("f1 produce(key=0)", f"f1 append(rec-{number} for t/r0/s0)") for number in (1, 2)]
    return after(start(**settings), *steps[0], *steps[1])


@pytest.mark.parametrize("overtaking", [forwarded(2, "b2"), "f2 refresh()", "f1 seal_orphans()"])
def test_no_message_and_no_call_overtakes_a_batch_on_its_link(overtaking):
    assert overtaking in next_states(with_two_batches(in_order=0))
    assert overtaking not in next_states(with_two_batches())


def test_two_links_are_independent():
    state = after(
        with_two_batches(), forwarded(1, "b3"), "f1 acknowledge(rec-1 for t/r0/s0, offset=0)"
    )

    assert {forwarded(1, "b2"), forwarded(2, "b3")} <= next_states(state).keys()


def test_a_batch_reaches_the_store_of_its_own_node_at_once_but_a_fence_need_not():
    produced = after(start(), "f1 produce(key=0)")
    rolled = after(produced, "f1 append(rec-1 for t/r0/s0)", "f1 roll()")

    assert [*next_states(produced)] == ["f1 append(rec-1 for t/r0/s0)"]
    assert {"f1 fence(t/r0/s0)", forwarded(1, "b2")} <= next_states(rolled).keys()


def test_an_acknowledgement_does_not_overtake_the_answer_to_a_fence():
    fenced = after(with_two_batches(), "f1 roll()", "f1 fence(t/r0/s0)")

    assert forwarded(1, "b2") not in next_states(fenced)
    assert forwarded(1, "b2") in next_states(after(fenced, "f1 seal(t/r0/s0, end=2)"))


def test_a_loss_takes_all_that_is_on_its_connection():
    state = after(with_two_batches(), f"f1 lose({forwarded(2, 'b2').removeprefix('f1 ')})")

    assert {link_of(message) for message in state.network} == {("n1", "n3")}
    assert len(state.sent) == len(state.network) == 2


def test_a_stopped_primary_acknowledges_nothing():
    steps = "f1 stop(broker=b1)", forwarded(1, "b2")

    def answers(state):
        return [it for it in after(state, *steps).network if it.action is actions.acknowledge]

    assert answers(with_two_batches(in_order=0))
    assert not answers(with_two_batches())


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_in_a_random_run_each_link_is_a_queue_and_some_message_can_always_arrive(seed):
    random, state, queues = Random(seed), start("produce=1,primaries=2"), defaultdict(list)
    for _ in range(30):
        found = [it for _, it in sorted(next_states(state).items())]
        arrivals = [it for it in found if it.step in state.network]
        writes = [it for it in found if it.step.action in {actions.produce, actions.roll}]
        assert bool(arrivals) == bool(state.network)
        before, state = state, random.choice(arrivals + writes)
        if state.step in before.network and not arrives_at_once(state.step):
            assert queues[link_of(state.step)].pop(0) == state.step
        for message in filterfalse(arrives_at_once, state.network - before.network):
            queues[link_of(message)].append(message)


@pytest.mark.slow
def test_a_budget_is_searched_with_the_setting():
    assert check("machine:produce=1,refresh=1,in_order=1,callers=today")
    assert not check("machine:produce=1,roll=1,fail_over=1,consume=1,in_order=1,callers=today")


def test_the_documented_protocol_has_no_connections():
    assert "callers=today" in parse_machine("machine:produce=1,in_order=1")
