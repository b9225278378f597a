"""The search in plain Python, compared with a textbook search that caches nothing.

In the toy model `counters()`, `left` and `right` rise from 0 to 3 and can swap. `below(n)` is the
invariant `right < n`. `fencecore(frontends, segments, batches)` is a larger model.
"""

import os
import subprocess
import sys

import pytest

from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.report.malachi.runs.counterexamples import format_trace
from malachi_model.checker.search import textbook
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.search.model import Goal, Law, Model, Outcome, Parts, Step, StepLaw
from malachi_model.checker.search.report import Move, Progress, Trace
from malachi_model.checker.search.traces import confirm_violation
from malachi_model.checker.support.errors import InternalError, ModelError
from tests.support.searches.search_models import below, counters


def test_a_search_counts_distinct_states_and_all_transitions() -> None:
    # A rule runs once for each value that it reads: 4 for each counter, and 16 pairs for the swap.
    report = search(counters())

    assert (report.states, report.transitions, report.depth) == (16, 40, 6)
    assert report.rule_calls == 4 + 4 + 16


@pytest.mark.slow_except(every=3)
@pytest.mark.parametrize(
    "model",
    [
        counters(),
        counters(laws=(below(2),)),
        fencecore(2, 1, 1),
        fencecore(1, 2, 2),
        fencecore(2, 2, 1, has_defect=True),
    ],
)
def test_the_plain_search_finds_what_a_naive_loop_finds(model: Model) -> None:
    report, counted = search(model), textbook.search(model)

    assert (report.states, report.transitions, report.depth) == (
        counted.states,
        counted.transitions,
        counted.depth,
    )
    assert {each.name for each in report.laws if each.verdict == "broken"} == counted.broken


def test_the_trace_is_a_shortest_one_and_the_first_in_the_order_of_the_steps() -> None:
    """The search stops at the violation of `below(2)`, so `below(4)` stays undecided."""
    report = search(counters(laws=(below(2), below(4))))

    assert report.verdict == "broken"
    assert [each.verdict for each in report.laws] == ["broken", "unfinished"]
    assert report.trace is not None
    assert [move.step for move in report.trace.moves] == ["right up", "right up"]


def test_an_invariant_that_the_initial_state_breaks_needs_no_step(golden) -> None:
    report = search(counters(laws=(below(0),)))

    assert report.trace is not None
    assert report.trace.moves == ()
    assert report.states == 1
    golden("check", format_trace(report.trace), "below_0")


def no_swap_of_two(_step: Step, before: Parts, _after: Parts) -> bool:
    """A step invariant that fails for a step from left = 2, right = 0."""
    return dict(before) != {"left": 2, "right": 0}


def test_a_step_invariant_is_broken_by_the_last_step_of_its_trace() -> None:
    invariant = StepLaw("no_swap", "T-2", "Two and none stay.", frozenset({"swap"}), no_swap_of_two)

    report = search(counters(step_laws=(invariant,)))

    assert report.trace is not None
    assert [move.step for move in report.trace.moves] == ["left up", "left up", "swap"]
    assert dict(report.trace.moves[-1].parts) == {"left": 0, "right": 2}


def test_a_goal_that_no_state_reaches_fails_the_model(golden) -> None:
    """Four states have left = 3, but the sum of the counters never exceeds 6."""
    goals = (
        Goal("far", ("left",), lambda left: left == 3),
        Goal("too_far", ("left", "right"), lambda left, right: left + right == 7),
    )

    report = search(counters(goals=goals))

    assert [(goal.reached, goal.states) for goal in report.goals] == [(True, 4), (False, 0)]
    assert report.verdict == "broken"
    golden("check", report.failures, "too_far")


def never(_left: int) -> list[Outcome]:
    """A rule that is never enabled."""
    return []


def test_a_rule_that_never_fires_fails_the_model_unless_it_is_expected(golden) -> None:
    """The reverse fails too: "swap" is declared dead, but it fires."""
    steps = (*counters().steps, Step("rest", "rest", ("left",), ("left",), never))

    unexpected = search(counters(steps=steps))
    expected = search(counters(steps=steps, expected_dead=frozenset({"rest"})))
    fired_anyway = search(counters(expected_dead=frozenset({"swap"})))

    assert unexpected.failures == ("the rule rest never fires",)
    assert expected.verdict == "holds"
    golden("check", fired_anyway.failures)


def test_a_search_that_passes_a_limit_is_unfinished() -> None:
    by_states = search(fencecore(2, 2, 1), max_states=1000)
    by_time = search(fencecore(2, 2, 1), max_seconds=0.0)

    assert (by_states.verdict, by_states.stopped_by) == ("unfinished", "max_states")
    assert 1000 < by_states.states < 5000
    assert {each.verdict for each in by_states.laws} == {"unfinished"}
    assert (by_time.verdict, by_time.stopped_by) == ("unfinished", "max_seconds")


@pytest.mark.slow
def test_a_search_says_how_far_it_is() -> None:
    heard: list[Progress] = []

    report = search(fencecore(2, 3, 1), progress=heard.append)

    assert heard
    assert heard[-1].states <= report.states
    assert [each.layer for each in heard] == sorted(each.layer for each in heard)


def broken_rule(_left: int) -> list[Outcome]:
    """A rule that raises."""
    raise ZeroDivisionError("no")


def short_rule(_left: int) -> list[Outcome]:
    """A rule that returns too few values."""
    return [Outcome("short", ())]


def list_rule(_left: int) -> list[Outcome]:
    """A rule that returns an unhashable value."""
    return [Outcome("a list", ([],))]


@pytest.mark.parametrize(
    "step",
    [
        Step("s", "r", ("left",), ("left",), broken_rule),
        Step("s", "r", ("left",), ("left",), short_rule),
        Step("s", "r", ("left",), ("left",), list_rule),
        Step("s", "r", ("middle",), (), never),
        counters().steps[0],
    ],
)
def test_a_model_that_breaks_its_contract_is_refused_by_the_name_of_the_step(
    step: Step, golden
) -> None:
    """The last two cases read an unknown variable, and repeat the name of a step."""
    model = counters(steps=(*counters().steps, step))

    with golden.raises("check", ModelError):
        search(model)


def test_an_invariant_that_raises_is_named() -> None:
    invariant = Law("odd", "T-3", "Odd.", ("left",), lambda left: bool(1 // left))

    with pytest.raises(ModelError, match="the invariant odd raises ZeroDivisionError"):
        search(counters(laws=(invariant,)))


def test_a_trace_that_the_rules_do_not_confirm_is_an_internal_error(golden) -> None:
    """Spoil a real trace in three ways: a wrong state, a missing last step, and a wrong start."""
    invariant = below(2)
    trace = search(counters(laws=(invariant,))).trace
    assert trace is not None
    first = trace.moves[0]
    forged = Move(first.step, first.label, {**first.parts, "left": 3})

    with golden.raises("check", InternalError):
        confirm_violation(
            counters(), Trace(trace.initial, (forged, *trace.moves[1:]), trace.law), invariant
        )
    with golden.raises("check", InternalError, "below_2"):
        confirm_violation(counters(), Trace(trace.initial, trace.moves[:1], trace.law), invariant)
    with golden.raises("check", InternalError):
        confirm_violation(counters(), Trace(first.parts, trace.moves[1:], trace.law), invariant)


def test_a_story_tells_what_changed(golden) -> None:
    """A printed trace shows each step's changes, and the command that reproduces it."""
    trace = search(counters(laws=(below(2),))).trace
    assert trace is not None

    golden("check", format_trace(trace))


PRINT_REPORT = """
from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.report.malachi.runs.counterexamples import format_trace
report = search(fencecore(2, 2, 2, has_defect=True))
print(report.states, report.transitions, report.rule_calls)
print(format_trace(report.trace))
"""


@pytest.mark.slow
def test_counts_and_traces_are_the_same_under_every_hash_seed() -> None:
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
    assert "f0 seals t/r0/s0 at 1" in told.pop()
