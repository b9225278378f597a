"""Random walks are repeatable by their seed, and are shrunk if they violate an invariant.

`counters` has the steps "left up", "right up" and "swap", and `below(n)` demands `right < n`. In a
report, `walked` is the length of the failing walk before shrinking, and `rests` counts the walks
that ended in a state that no step changes.
"""

import os
import subprocess
import sys

import pytest

from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.report.malachi.runs.counterexamples import format_trace
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.search.model import Goal, Law, Model, Outcome, Parts, Step, StepLaw
from malachi_model.checker.search.simulation import (
    AcyclicRun,
    Choice,
    WalkMonitor,
    WalkReport,
    WalkShrinker,
    simulate,
)
from malachi_model.checker.search.tables import Tables
from malachi_model.checker.support.errors import ModelError
from tests.support.searches.search_models import below, counters
from tests.support.searches.toy_models import diners, relay


def steps_of(report: WalkReport) -> list[str]:
    """Return the steps of the counterexample."""
    assert report.trace is not None
    return [move.step for move in report.trace.moves]


def climbing(invariant: Law) -> Model:
    """Return two counters that never swap, with an invariant:
    only one way leads to a high count.
    """
    return counters(most=30, steps=counters(most=30).steps[:2], laws=(invariant,))


def test_walks_take_as_many_steps_as_they_are_given() -> None:
    report = simulate(counters(most=50), walks=3, steps=50)

    assert (report.verdict, report.walks, report.steps, report.rests) == ("unbroken", 3, 150, 0)
    assert report.trace is None


def test_a_walk_ends_where_no_step_can_be_taken() -> None:
    # Each walk has two steps: a letter is posted, and arrives.
    report = simulate(relay(0), walks=5, steps=50)

    assert (report.walks, report.steps, report.rests) == (5, 10, 5)


def test_a_walk_does_not_repeat_a_step_that_changes_nothing() -> None:
    # After the run's one step, only the audit is left, which may be repeated for ever.
    model = scope_named("run:steps=1: f1 produces a0 at once").build()

    report = simulate(model, walks=3, steps=50)

    assert (report.walks, report.steps, report.rests) == (3, 6, 3)


def test_a_walk_that_breaks_an_invariant_is_shrunk_to_a_shortest_run() -> None:
    report = simulate(climbing(below(5)), steps=10_000)

    assert report.verdict == "broken"
    assert report.walked is not None
    assert report.walked > 5
    assert steps_of(report) == ["right up"] * 5


def no_swap_of_two(_step: Step, before: Parts, _after: Parts) -> bool:
    """A step invariant that fails for a step from left = 2, right = 0."""
    return dict(before) != {"left": 2, "right": 0}


def test_a_walk_that_breaks_a_step_invariant_is_shrunk_to_its_last_step() -> None:
    invariant = StepLaw("no_swap", "T-2", "Two and none stay.", frozenset({"swap"}), no_swap_of_two)

    report = simulate(counters(step_laws=(invariant,)))

    assert report.broken is not None
    assert report.broken.name == "no_swap"
    assert steps_of(report)[-1] == "swap"
    assert steps_of(report).count("swap") <= 2


@pytest.mark.slow
def test_a_walk_into_a_dead_end_is_shrunk_to_the_way_there() -> None:
    report = simulate(diners())

    assert report.broken is not None
    assert report.broken.name == "no_dead_end"
    assert sorted(steps_of(report)) == ["Ada takes the left fork", "Bo takes the right fork"]
    assert simulate(diners(is_ordered=True)).verdict == "unbroken"


def test_a_long_walk_through_fencecore_finds_its_defect_in_few_steps() -> None:
    """`fencecore` models fencing and sealing. Its seeded defect can break either invariant."""
    model = fencecore(2, 2, 2, has_defect=True)

    report = simulate(model, walks=200, steps=500, seed=7)

    assert report.broken is not None
    assert report.broken.clause in {"SealedLen", "AckBelowEnd"}
    assert report.walked is not None
    assert report.walked >= len(steps_of(report))
    assert len(steps_of(report)) <= 12


def test_no_single_move_of_a_shrunk_run_can_be_left_out() -> None:
    """Shrinking an already shrunk counterexample changes nothing."""
    model = fencecore(2, 2, 2, has_defect=True)
    report = simulate(model, walks=200, steps=500, seed=3)
    assert report.broken is not None
    invariant = next(invariant for invariant in model.laws if invariant.name == report.broken.name)
    sentry = WalkMonitor(Tables(model))
    names = [step.name for step in model.steps]
    run = _choices(model, sentry, report)

    again = WalkShrinker(sentry, invariant).shrink(run)

    assert [names[step] for step, _ in again] == steps_of(report)


def _choices(model: Model, sentry: WalkMonitor, report: WalkReport) -> list[Choice]:
    """Convert the report's trace into the (step, outcome) indices that replay it."""
    assert report.trace is not None
    path, names = AcyclicRun(sentry), [step.name for step in model.steps]
    for move in report.trace.moves:
        step = names.index(move.step)
        wanted = tuple(move.parts.values())
        for outcome in range(len(path.entries[step])):
            trial = AcyclicRun(sentry)
            for choice in (*path.choices, (step, outcome)):
                trial.take_move(choice)
            if tuple(sentry.tables.variables_of(trial.row).values()) == wanted:
                path = trial
                break
    return path.choices


def test_an_acyclic_run_drops_its_cycles() -> None:
    # A choice is (step, outcome). Step 2 swaps the counters, so two in a row lead back.
    path = AcyclicRun(WalkMonitor(Tables(counters())))

    for choice in [(0, 0), (2, 0), (2, 0), (1, 0), (2, 0), (2, 0)]:
        path.take_move(choice)

    assert path.choices == [(0, 0), (1, 0)]


def test_a_walk_depends_on_the_seed() -> None:
    model = counters(most=30, laws=(below(9),))

    walked = {simulate(model, seed=seed).walked for seed in range(5)}

    assert len(walked) > 1


@pytest.mark.slow
def test_random_walks_report_reached_goals_and_rules_that_never_fired() -> None:
    goals = (
        Goal("far", ("left",), lambda left: left == 3),
        Goal("too_far", ("left", "right"), lambda left, right: left + right == 7),
    )
    rest = Step("rest", "rest", ("left",), ("left",), lambda _left: [])

    report = simulate(counters(goals=goals, steps=(*counters().steps, rest)))

    assert [(goal.name, goal.reached) for goal in report.goals] == [
        ("far", True),
        ("too_far", False),
    ]
    assert report.unfired_rules == ("rest",)
    assert report.verdict == "unbroken"


def test_walks_stop_when_their_time_is_used_up() -> None:
    report = simulate(counters(most=10**9), walks=10, steps=10**9, max_seconds=0.05)

    assert report.stopped_by == "max_seconds"
    assert report.walks < 10


def test_walks_say_how_far_they_are() -> None:
    """After each walk, the callback gets the numbers of walks and steps so far."""
    heard: list[tuple[int, int]] = []

    simulate(counters(), walks=2, steps=5, progress=lambda *said: heard.append(said))

    assert heard == [(1, 5), (2, 10)]


@pytest.mark.slow
def test_walks_refuse_a_rule_that_answers_differently_for_the_same_values(golden) -> None:
    seen: list[int] = []

    def rule(left: int) -> list[Outcome]:
        seen.append(left)
        return [Outcome(f"after {len(seen)} calls", (left,))]

    model = counters(steps=(*counters().steps, Step("s", "r", ("left",), ("left",), rule)))

    with golden.raises("simulate", ModelError):
        simulate(model)


def test_a_shrunk_run_is_as_short_as_the_search_says_where_there_is_one_way() -> None:
    model = climbing(below(7))
    shortest = search(model).trace
    assert shortest is not None

    report = simulate(model, seed=1)

    assert report.trace == shortest


PRINT_REPORT = """
from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.simulation import simulate
from malachi_model.checker.report.malachi.runs.counterexamples import format_trace
report = simulate(fencecore(2, 2, 2, has_defect=True), walks=50, steps=200, seed=5)
print(report.walks, report.steps, report.walked)
print(format_trace(report.trace))
"""


@pytest.mark.long
def test_a_seed_walks_the_same_way_under_every_hash_seed() -> None:
    told = {
        subprocess.run(
            [sys.executable, "-c", PRINT_REPORT],
            env={**os.environ, "PYTHONHASHSEED": seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for seed in ("0", "1", "2")
    }

    assert len(told) == 1


def test_a_seed_walks_the_way_it_always_walked() -> None:
    """The values are recorded from a run, so that a seed which a user has saved stays valid."""
    report = simulate(counters(most=30, laws=(below(9),)), seed=11)

    assert (report.walks, report.steps, report.walked) == (1, 27, 27)
    assert report.trace is not None
    assert format_trace(report.trace).startswith(" 1. 0 goes up\n      left: 0 -> 1\n 2.")
