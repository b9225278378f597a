"""A path of a script or of an open search becomes a run that does the same.

A *path* is a sequence of moves in a search's state space, and a *run* is a script of numbered
steps. A move is a tuple with the next state at index 1, and the invariants' verdict at index 2.
"""

from dataclasses import replace
from random import Random

import pytest

from malachi_model.checker.model.malachi.cluster.acts.scripts import mistakes_in
from malachi_model.checker.model.malachi.cluster.search.model import scripted_model
from malachi_model.checker.model.malachi.cluster.search.ordered import parse_step
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.random.paths import script_of_tasks, script_of_trace
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.malachi.scopes.naming import (
    is_one_run,
    is_scripted,
    model_named,
    name_of_run,
    rules_of,
    settings_named,
)
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.search.explore import search

CLUSTERS = [
    each.name
    for each in SCOPES
    if each.is_counted and is_scripted(each.name) and not is_one_run(each.name)
]


def replayed(run, rules):
    """Play the steps of a script with the given rules, and return the player."""
    player = Player(run, rules)
    for line in run.steps:
        player.play(parse_step(line))
    return player


def random_path(space, seed):
    """Return the tasks of a random path, its last state, and what its last step breaks."""
    dice, state, tasks, broken = Random(seed), space.first, [], frozenset()
    while not broken and (moves := [it for it in space.moves(state) if it[1] != state]):
        move = dice.choice(moves)
        tasks += space.tasks_of_move(state, move)
        state, broken = move[1], move[2].broken
    return tasks, state, broken


@pytest.mark.slow
@pytest.mark.long_except(every=8)
@pytest.mark.parametrize("name", CLUSTERS)
def test_a_random_path_becomes_a_run_with_the_same_end(name):
    """The run violates the same invariants as the path, and ends with the same control plane.

    `state[1]` encodes the cluster's variables, of which the control plane is the fourth from last.
    """
    settings, rules = settings_named(name), rules_of(name)
    space = scripted_model(name, settings.script, settings.faults, rules).steps[0].rule.space

    for seed in range(4):
        tasks, state, broken = random_path(space, seed)
        run = script_of_tasks(settings.script, rules, tasks)

        if run is None:  # some faults within an atomic act cannot be written as a step
            assert any(task.is_whole and fault_at for task, fault_at in tasks)
            continue
        player = replayed(run, rules)
        assert (player.broken, player.unmet) == (broken, {})
        assert player.control == space.stepper.decode_state(state[1])[-4]
        assert not list(mistakes_in(run))
        assert settings_named(name_of_run(run, ())).script == run


@pytest.mark.slow
@pytest.mark.parametrize("name", ["client-quiet-range", "open-pair"])
def test_a_counterexample_becomes_a_run_that_breaks_the_same_invariant(name):
    """Searching that run as a scope, and converting its trace once more, gives the same steps."""
    model = model_named(name)
    trace = search(model).trace

    run = script_of_trace(settings_named(name).script, model, trace)

    assert trace.law.name in replayed(run, rules_of(name)).broken
    again = model_named(name_of_run(run, ()))
    steps = script_of_trace(run, again, search(again).trace).steps
    assert steps == run.steps[: len(steps)]


def test_a_fault_in_the_second_of_two_like_messages_of_an_atomic_act_has_no_run():
    """After a split, one atomic produce sends two batches.

    The first three moves have no fault, or one in the first batch. The fourth hits the second
    batch, and cannot be converted to a run.
    """
    script = Script(
        first=("f1 splits r0",), together=(("f1 produces a0 b3 at once",),), last=(), frontends=1
    )
    script, rules = replace(script, unreliable=("batches",)), rules_of("run")
    space = scripted_model("two", script, 1, rules).steps[0].rule.space
    (split,) = space.moves(space.first)
    start = space.tasks_of_move(space.first, split)

    runs = [
        script_of_tasks(script, rules, [*start, *space.tasks_of_move(split[1], move)])
        for move in space.moves(split[1])
    ]

    assert [run and run.steps[-1] for run in runs[:4]] == [
        "2: f1 produces a0 b3 at once",
        "2: f1 produces a0 b3 at once, but the batch is lost",
        "2: f1 produces a0 b3 at once, but the answer is lost",
        None,
    ]
