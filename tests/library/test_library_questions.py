"""A user's invariants of the machine's state, and the question whether a state can be reached."""

from copy import copy, deepcopy
from types import SimpleNamespace

import pytest

from malachi_model import FunctionError, check, reach
from malachi_model.checker.commands.main import run
from malachi_model.checker.model.malachi.machine import passes
from malachi_model.checker.model.scopes.machine_scopes import parse_machine, start_of
from malachi_model.reference import rolling
from malachi_model.reference.machine import actions, invariants
from tests.support.machine.plain_walk import walk

pytestmark = pytest.mark.slow

ROLL, TWO = "machine:produce=1,roll=1", "machine:produce=2"


def sent(state):
    return {(message.frontend, message.action.__name__) for message in state.network}


def assigning(state):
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
