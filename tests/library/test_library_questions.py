"""A user's invariants of the machine's state, and the question whether a state can be reached."""

from copy import copy, deepcopy
from dataclasses import replace
from types import SimpleNamespace

import pytest

from malachi_model import FunctionError, check, reach
from malachi_model.checker.commands.main import run
from malachi_model.checker.machine.scopes.machine_scopes import parse_machine, start_of
from malachi_model.checker.machine.searching import passes
from malachi_model.reference import rolling
from malachi_model.reference.machine import actions, invariants
from tests.support.machine.plain_walk import walk

pytestmark = pytest.mark.slow

ROLL, TWO = "machine:produce=1,roll=1", "machine:produce=2"


def sent(state):
    return {(message.frontend, message.action.__name__) for message in state.network}


def assigning(state):
    state = copy(state)
    state.produced += 1
    return state.produced > 2


CONDITIONS = {
    "initial": (ROLL, lambda state: not state.produced),
    "f1": (ROLL, lambda state: bool(state.frontends["f1"].rolling)),
    "f2": (ROLL, lambda state: bool(state.frontends["f2"].rolling)),
    "ack of f1": (ROLL, lambda state: any(it.frontend == "f1" for it in state.acknowledged)),
    "ack of f2": (ROLL, lambda state: any(it.frontend == "f2" for it in state.acknowledged)),
    "f3": (f"{ROLL},frontends=3", lambda state: sent(state) == {("f3", "seal"), ("f2", "refuse")}),
    "network": (ROLL, lambda state: sent(state) == {("f2", "acknowledge"), ("f1", "seal")}),
    "no network": (ROLL, lambda state: sent(state) >= {("f2", "fence"), ("f1", "seal")}),
    "at rest": (ROLL, lambda state: bool(state.acknowledged) and invariants.is_at_rest(state)),
    "idle message": (
        "machine:produce=1,restart=1",
        lambda state: state.restarts["f2"] == 1 and sent(state) == {("f2", "acknowledge")},
    ),
    "history": (TWO, lambda state: bool(state.ordered)),
    "no history": (ROLL, lambda state: bool(state.ordered)),
    "assigning": (ROLL, assigning),
    "replacing": (ROLL, lambda state: replace(state, produced=1) == state),
    "running": (
        ROLL,
        lambda state: bool(invariants.run(state, ("f2",), actions.consume).delivered),
    ),
    "untraceable": ("machine:produce=1", lambda state: bool(deepcopy(state).acknowledged)),
}


@pytest.mark.parametrize("name", CONDITIONS)
def test_each_reduction_gives_the_answer_of_a_plain_walk(name, monkeypatch):
    scope, condition = CONDITIONS[name]

    def never(state):
        return not condition(state)

    only_ours = SimpleNamespace(ALWAYS=(never,), is_at_rest=lambda _: False)
    settings = parse_machine(scope)
    machine = SimpleNamespace(actions=actions, invariants=only_ours)
    plain = walk(machine, start_of(settings), settings.budget)
    assert bool(plain.broken) == (name not in {"no network", "no history", "assigning"})

    for exact_states in (passes.EXACT_STATES, 0):
        monkeypatch.setattr(passes, "EXACT_STATES", exact_states)
        found, checked = reach(scope, condition), check(scope, invariants=[never])

        if plain.broken:
            assert (found.verdict, checked.invariant) == ("reached", "never")
            assert len(found.steps) == len(checked.steps) == plain.depth
            assert condition(copy(found.state))
        else:
            assert (found.verdict, checked.verdict) == ("unreachable", "holds")
            assert not exact_states or found.states == checked.states == plain.states


def test_a_witness_goes_on_after_a_known_bug_and_plays_again(tmp_path):
    scope = "machine:produce=2,roll=1"

    def lost_and_quiet(state):
        return bool(invariants.acknowledged_is_durable(state)) and not state.network

    found = reach(scope, lost_and_quiet)
    found.save(tmp_path / "case.toml")

    assert len(found.steps) > len(check(scope).steps) > 0
    assert run(["judge", str(tmp_path / "case.toml")]) == 0


def test_a_search_that_leaves_something_out_does_not_call_a_state_unreachable():
    rules = {"record_fence": rolling.record_fence}

    assert reach(TWO, lambda _state: False, max_states=1).verdict == "undecided"
    assert reach("machine:produce=1,heal=1", lambda _state: False).verdict == "undecided"
    assert reach("machine:produce=1", lambda _state: False, rules=rules).verdict == "undecided"


def test_a_question_that_cannot_be_answered_is_refused(tmp_path):
    with pytest.raises(FunctionError, match="must return bool"):
        reach(ROLL, lambda _state: None)
    with pytest.raises(FunctionError, match="AttributeError"):
        check(ROLL, invariants=[lambda state: state.acked])
    with pytest.raises(ValueError, match="no scope of the machine"):
        reach("race", lambda _state: True)
    with pytest.raises(TypeError, match="only the machine has a `state`"):
        check("race", invariants=[lambda _state: True])
    with pytest.raises(ValueError, match="no witness"):
        reach(ROLL, lambda _state: False).save(tmp_path / "case.toml")


def test_an_invariant_may_not_change_the_state_or_mix_true_with_none():
    with pytest.raises(FunctionError, match=r"questions.py:\d+: .* assigns to state.disks"):
        check(ROLL, invariants=[lambda state: state.store(None, "b1", None)])
    with pytest.raises(FunctionError, match="mixes bools with None"):
        check(ROLL, invariants=[lambda state: state.cursors.get(None) and False])


def test_an_action_property_sees_each_step_that_changes_the_state():
    def nothing_is_acknowledged(before, after):
        assert before.acknowledged == after.acknowledged

    found = check(ROLL, invariants=[nothing_is_acknowledged])

    assert [len(state.acknowledged) for state in found.run] == [0, 0, 0, 0, 1]
    assert check(ROLL, invariants=[lambda before, after: before.produced <= after.produced])
    assert check("machine:produce=1,consume=2", invariants=[lambda before, after: before != after])


def test_a_run_has_the_state_after_each_step_and_ends_settled():
    witness = reach(TWO, lambda state: state.produced == 2)
    found = check("machine:produce=1,fail_over=1")

    assert [state.produced for state in witness.run] == [0, 1, 2]
    assert len(found.run) == len(found.steps) + 1
    assert found.run[-2] != found.run[-1] == invariants.settled(found.run[-2])


def test_only_the_delivery_of_messages_is_fair():
    def produced(state):
        return state.produced > 0

    def verdict(budget, cause, outcome):
        return check(f"machine:produce=1{budget}", leads_to=[(cause, outcome)]).verdict

    assert verdict("", produced, lambda state: bool(state.acknowledged)) == "holds"
    assert verdict(",lose=1", produced, lambda state: bool(state.acknowledged)) == "broken"
    assert verdict("", lambda _state: True, produced) == "broken"
    assert verdict("", lambda _state: False, produced) == "undecided"
    with pytest.raises(FunctionError, match="must return bool"):
        verdict("", produced, lambda _state: None)
