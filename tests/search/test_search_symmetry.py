"""Search up to symmetry, held against the whole search.

A `Symmetry` has a name, a renaming of variables, one of steps, and a function that renames values.
In `fencecore(frontends, segments, batches)`, the frontends are interchangeable.
"""

from collections.abc import Hashable
from dataclasses import replace

import pytest

from malachi_model.checker.model.scopes.fencecore import fencecore
from malachi_model.checker.search.explore import Engine, Options, search
from malachi_model.checker.search.model import (
    Accepting,
    Law,
    Model,
    Outcome,
    Parts,
    ProgressGoal,
    Step,
    StepLaw,
    Symmetry,
)
from malachi_model.checker.search.report import Limits
from malachi_model.checker.search.symmetry import SymmetricSearch
from malachi_model.checker.support.errors import ModelError
from tests.support.searches.search_models import counters

WHOLE = Options(engine="plain")
REDUCED = Options(symmetry=True)


def same(_variable: str, value: Hashable) -> Hashable:
    """Rename nothing."""
    return value


def later(_variable: str, value: Hashable) -> Hashable:
    """An invalid renaming: it adds 1, so repeating it never returns to the original value."""
    return value + 1 if isinstance(value, int) and value else value


def turned_about(_variable: str, value: Hashable) -> Hashable:
    """An invalid renaming that swaps the counter values 1 and 2."""
    return {1: 2, 2: 1}.get(value, value) if isinstance(value, int) else value


def exchange(left: str, right: str) -> Symmetry:
    """Return the symmetry of two counters."""
    return Symmetry(
        f"{left} and {right}",
        {left: right, right: left},
        {f"{left} up": f"{right} up", f"{right} up": f"{left} up"},
        same,
    )


def trio(most: int = 3, **changes: object) -> Model:
    """Return three counters that go up to a limit, any two of which may change places."""

    def up(value: int) -> list[Outcome]:
        return [Outcome(f"{value} goes up", (value + 1,))] if value < most else []

    names = ("a", "b", "c")
    model = Model(
        name="trio",
        initial=dict.fromkeys(names, 0),
        steps=tuple(Step(f"{name} up", "up", (name,), (name,), up) for name in names),
        symmetries=(exchange("a", "b"), exchange("b", "c")),
    )
    return replace(model, **changes)


@pytest.mark.slow
@pytest.mark.parametrize("model", [fencecore(2, 1, 1), fencecore(2, 1, 2), trio(4)])
def test_the_symmetry_classes_of_a_reduced_search_add_up_to_the_full_state_count(
    model: Model,
) -> None:
    whole = search(model, options=WHOLE)
    reduced = SymmetricSearch(model, Limits())

    reduced.run()

    report = reduced.report()
    assert report.verdict == whole.verdict == "holds"
    assert report.depth == whole.depth
    assert report.states < whole.states
    assert (
        sum(len(set(reduced.tables.symmetric_states(row))) for row in reduced.rows) == whole.states
    )


def test_three_interchangeable_processes_reduce_to_one_state_per_symmetry_class() -> None:
    # Three counters with five values each form 35 multisets.
    report = search(trio(4), options=REDUCED)

    assert report.states == 35
    assert report.engine == "plain, up to symmetry"
    assert report.is_reduced


def ordered(a: int, b: int) -> bool:
    """Return whether b is not two ahead of a: an invariant that is itself not symmetric."""
    return b < a + 2


def no_third(_step: Step, before: Parts, _after: Parts) -> bool:
    """A step invariant that fails when the counter b goes from 2 to 3."""
    return dict(before) != {"b": 2}


@pytest.mark.parametrize(
    "model",
    [
        fencecore(2, 2, 2, has_defect=True),
        trio(laws=(Law("ordered", "T-1", "Ordered.", ("a", "b"), ordered),)),
        trio(step_laws=(StepLaw("no_third", "T-2", "No third.", frozenset(), no_third),)),
    ],
    ids=["fencecore", "law", "step invariant"],
)
def test_an_invariant_that_breaks_anywhere_is_found_with_a_trace_as_short(model: Model) -> None:
    whole = search(model, options=WHOLE)

    reduced = search(model, options=REDUCED)

    assert reduced.trace is not None
    assert whole.trace is not None
    assert len(reduced.trace.moves) == len(whole.trace.moves)
    assert reduced.trace.law.clause == whole.trace.law.clause


def limited(most: int, name: str) -> Step:
    """Return a step that goes up to a limit of its own."""

    def up(value: int) -> list[Outcome]:
        return [Outcome("up", (value + 1,))] if value < most else []

    return Step(f"{name} up", "up", (name,), (name,), up)


def colours(left: str, right: str) -> Symmetry:
    """The symmetry that swaps two colours in all values, and renames no variable."""
    other = {left: right, right: left}

    def renamed(_variable: str, value: Hashable) -> Hashable:
        return other.get(value, value) if isinstance(value, str) else value

    return Symmetry(f"{left} and {right}", {}, {}, renamed, other)


def dipped(name: str, *paints: str) -> Step:
    """A step that gives an unpainted variable any one of these colours."""

    def dip(value: str | None) -> list[Outcome]:
        return [Outcome(f"{paint}", (paint,)) for paint in paints] if value is None else []

    return Step(f"dip {name}", "dip", (name,), (name,), dip)


def painted(count: int = 3, **changes: object) -> Model:
    """A model of `count` variables, each painted once in one of three interchangeable colours."""
    names = "abcdefghijkl"[:count]
    model = Model(
        name="painted",
        initial=dict.fromkeys(names),
        steps=tuple(dipped(name, "red", "blue", "green") for name in names),
        laws=(Law("apart", "T-1", "Apart.", ("a",), lambda a: a is None or a in PAINTS),),
        symmetries=(colours("red", "blue"), colours("blue", "green")),
    )
    return replace(model, **changes)


PAINTS = ("red", "blue", "green")


@pytest.mark.parametrize("engine", ["plain", "compiled"])
def test_a_symmetry_can_rename_values_without_renaming_variables(engine: Engine) -> None:
    options = Options(symmetry=True, engine=engine, plain_states=10)
    # Burnside: the average over the exchanges of the states that each leaves as they are.
    for count in (3, 6):
        report = search(painted(count), options=options)

        assert report.verdict == "holds"
        assert report.states == (4**count + 3 * 2**count + 2 * 1) // 6


@pytest.mark.parametrize("engine", ["plain", "compiled"])
def test_an_invariant_that_tells_colours_apart_breaks_on_a_renamed_state(engine: Engine) -> None:
    """The search keeps one state for all three colours of b, and must still check green."""
    invariant = Law("not_green", "T-2", "B is not green.", ("b",), lambda b: b != "green")
    options = Options(symmetry=True, engine=engine, plain_states=2)

    report = search(painted(laws=(invariant,)), options=options)

    assert report.trace is not None
    assert [move.step for move in report.trace.moves] == ["dip b"]


@pytest.mark.parametrize(
    "model",
    [
        trio(steps=(limited(3, "a"), limited(3, "b"), limited(2, "c"))),
        trio(initial={"a": 0, "b": 0, "c": 1}),
        trio(symmetries=(replace(exchange("a", "b"), parts={"a": "b"}),)),
        trio(symmetries=(replace(exchange("a", "b"), steps={}),)),
        counters(),
        trio(symmetries=(replace(exchange("a", "b"), renamed=later),)),
        trio(symmetries=(Symmetry("only values", {}, {}, turned_about),)),
        painted(symmetries=(replace(colours("red", "blue"), names={"red": "blue"}),)),
        painted(symmetries=(replace(colours("red", "blue"), names={}),)),
        painted(steps=(dipped("a", "red", "blue"),)),
    ],
)
def test_a_false_symmetry_is_refused(model: Model, golden) -> None:
    """Each model declares a symmetry that it does not have, except `counters()`, which has none.

    In order: c has another limit, c starts elsewhere, variables are renamed one way only, and steps
    are not renamed. After `counters()` come two invalid renamings of values, two wrong tables of
    names, and a step that lacks one colour.
    """
    with golden.raises("check", ModelError):
        search(model, options=REDUCED)


def test_progress_goals_and_dead_ends_are_not_judged_up_to_symmetry(golden) -> None:
    goal = ProgressGoal("g", "T-3", "G.", "possible", ("a",), bool)
    rest = Accepting("T-4", "Rest.", ("a",), bool)

    for model in (trio(progress=(goal,)), trio(accepting=rest)):
        with golden.raises("check", ModelError):
            search(model, options=REDUCED)


@pytest.mark.slow
def test_a_larger_symmetry_group_switches_to_the_compiled_engine_sooner() -> None:
    """Three frontends have six permutations, so each state costs more than with two."""
    few, many = (
        search(fencecore(2, 1, 1), options=REDUCED),
        search(fencecore(3, 1, 1), options=REDUCED),
    )

    assert few.engine == "plain, up to symmetry"
    assert many.engine == "compiled, up to symmetry"
    assert (many.states, many.transitions, many.depth) == (47_047, 338_183, 32)


def test_a_search_up_to_symmetry_stops_at_its_limits() -> None:
    report = search(fencecore(2, 2, 1), max_states=100, options=REDUCED)

    assert (report.verdict, report.stopped_by) == ("unfinished", "max_states")
