"""All shortest counterexamples, not only the first.

The toy model `counters` raises or swaps `left` and `right`, and `below(n)` demands `right < n`. The
last argument of `all_shortest_traces` is the most traces to return.
"""

from dataclasses import replace

from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.search.model import Parts, Step, StepLaw
from malachi_model.checker.search.report import Trace
from malachi_model.checker.search.traces import all_shortest_traces
from tests.support.searches.search_models import below, counters
from tests.support.searches.toy_models import diners


def first_of(model_trace: Trace | None) -> Trace:
    """Assert that there is a trace, and return it."""
    assert model_trace is not None
    return model_trace


def steps_of(traces: tuple[Trace, ...]) -> list[list[str]]:
    """Return the steps of each trace."""
    return [[move.step for move in trace.moves] for trace in traces]


def test_every_shortest_way_to_a_broken_invariant_is_found_in_the_order_of_the_steps() -> None:
    model = counters(laws=(below(2),))

    found = all_shortest_traces(model, first_of(search(model).trace), 10)

    assert steps_of(found) == [["right up", "right up"]]


def test_shortest_traces_to_the_same_state_are_listed_separately() -> None:
    """Any two increments break `left + right < 2`. The two middle traces both end in (1, 1)."""
    invariant = replace(
        below(9), reads=("left", "right"), holds=lambda left, right: left + right < 2
    )
    model = counters(laws=(invariant,))

    found = all_shortest_traces(model, first_of(search(model).trace), 10)

    assert steps_of(found) == [
        ["left up", "left up"],
        ["left up", "right up"],
        ["right up", "left up"],
        ["right up", "right up"],
    ]
    assert found[0] == search(model).trace


def test_the_number_of_shortest_traces_is_limited_as_requested() -> None:
    invariant = replace(
        below(9), reads=("left", "right"), holds=lambda left, right: left + right < 2
    )
    model = counters(laws=(invariant,))
    trace = first_of(search(model).trace)

    assert (
        steps_of(all_shortest_traces(model, trace, 2))
        == steps_of(all_shortest_traces(model, trace, 9))[:2]
    )


def one_sided(_step: Step, before: Parts, _after: Parts) -> bool:
    """A step invariant that fails for a step from a state with one counter at 1 and one at 0."""
    return {before["left"], before["right"]} != {0, 1}


def test_a_step_invariant_is_broken_by_each_last_step_that_breaks_it() -> None:
    invariant = StepLaw("even", "T-2", "Only equals swap.", frozenset({"swap"}), one_sided)
    model = counters(step_laws=(invariant,))

    found = all_shortest_traces(model, first_of(search(model).trace), 10)

    assert steps_of(found) == [["left up", "swap"], ["right up", "swap"]]


def test_an_invariant_that_the_initial_state_breaks_has_one_counterexample() -> None:
    model = counters(laws=(below(0),))
    trace = first_of(search(model).trace)

    assert all_shortest_traces(model, trace, 10) == (trace,)


def test_a_deadlock_has_only_one_shortest_trace_listed() -> None:
    """For a deadlock, only the given trace is returned, although either diner could begin."""
    trace = first_of(search(diners()).trace)

    assert all_shortest_traces(diners(), trace, 10) == (trace,)


def test_the_defect_of_fencecore_has_several_shortest_traces_of_six_steps() -> None:
    model = fencecore(2, 2, 2, has_defect=True)
    trace = first_of(search(model).trace)

    found = all_shortest_traces(model, trace, 1_000)

    assert trace in found
    assert {len(each.moves) for each in found} == {6}
    assert len(found) == len({tuple(move.label for move in each.moves) for each in found})
