"""Symbolic integers: arithmetic, branching on comparisons, and unsupported operations.

`explorer.integer(name, at_least)` makes an unknown. `explorer.paths(run)` calls `run` once for each
feasible way through its comparisons. A path's *witness* has integers that take it.
"""

import random

import pytest

from malachi_model.checker.invariants import for_search
from malachi_model.checker.prove.engine.integers import NotSymbolicError, unknown, value_of
from malachi_model.checker.prove.engine.paths import ExcludedError, Explorer, ReplayedDraw
from malachi_model.checker.prove.engine.solving import Solver, UndecidedError
from malachi_model.checker.prove.engine.stand_ins import (
    Blob,
    run_of,
    symbolic_len,
    symbolic_lengths,
)
from malachi_model.checker.rules.first_topic import BROKERS, RANGE, TOPIC, segment_of
from malachi_model.checker.search.model import Step
from malachi_model.extensions.archive.mechanisms.variables import record_of
from malachi_model.reference import placing, store, vnodes
from malachi_model.reference.controlplane import merge_ranges
from malachi_model.reference.producing import RECORD_OVERHEAD, produce_plan
from malachi_model.reference.store import Log
from malachi_model.spec.commands import CreateTopic, MergeRanges
from malachi_model.spec.replies import Appended
from malachi_model.spec.vocabulary import Offset, Position, Range, RangeId, Sequence, Topic
from tests.support.searches.path_coverage import outside, shared


def test_a_sum_keeps_its_unknowns_apart_and_its_constants_together() -> None:
    one, other = unknown("one"), unknown("other")

    total = 3 + one + other - 5 - one - one

    assert f"{total}" == "-one + other - 2"
    assert value_of(total, {"one": 4, "other": 9}) == 3


def test_what_cancels_out_is_a_plain_integer() -> None:
    one = unknown("one")

    assert type(one - one + 7) is int


def test_a_comparison_explores_both_branches_if_both_are_feasible() -> None:
    explorer = Explorer()

    found = [path.outcome for path in explorer.paths(lambda: explorer.integer("n") < 3)]

    assert sorted(found) == [False, True]


def test_a_comparison_skips_an_infeasible_branch() -> None:
    explorer = Explorer()

    found = [path.outcome for path in explorer.paths(lambda: explorer.integer("n", 3) < 3)]

    assert found == [False]


def test_the_solver_prunes_a_path_with_contradictory_conditions() -> None:
    """One path fails the first comparison, and one the second. None passes both."""
    explorer = Explorer()

    def run() -> bool:
        one, other = explorer.integer("one"), explorer.integer("other")
        return one + 1 < other and other + 1 < one

    assert [path.outcome for path in explorer.paths(run)] == [False, False]


@pytest.mark.parametrize("sign", ["<", "<=", ">", ">=", "==", "!="])
def test_the_witness_of_a_path_gives_the_outcome_of_that_path(sign: str) -> None:
    explorer = Explorer()

    def run() -> bool:
        numbers = {"one": explorer.integer("one"), "other": explorer.integer("other")}
        return bool(eval(f"2 * one - 3 {sign} other + 1", numbers))  # noqa: S307 - of this test

    for path in explorer.paths(run):
        numbers = {"one": 0, "other": 0, **path.witness}
        assert eval(f"2 * one - 3 {sign} other + 1", numbers) is path.outcome  # noqa: S307 - of this test


def test_the_largest_of_three_is_found_on_every_path() -> None:
    explorer = Explorer()

    def run() -> int:
        return max(explorer.integer(name) for name in "abc")

    for path in explorer.paths(run):
        values = {name: path.witness.get(name, 0) for name in "abc"}
        assert value_of(path.outcome, values) == max(values.values())


def test_shifts_and_the_absolute_value_are_exact() -> None:
    """Clearing the low three bits lowers a number by 0 to 7, on every path."""
    explorer = Explorer()

    def run() -> bool:
        number = explorer.integer("n")
        return 0 <= abs(number) - (abs(number) >> 3 << 3) < 8 and abs(number) >= max(
            number, -number
        )

    assert {path.outcome for path in explorer.paths(run)} == {True}


def test_sorting_works_by_comparisons() -> None:
    # Three unknowns have six orders.
    explorer = Explorer()

    found = list(explorer.paths(lambda: sorted(explorer.integer(name) for name in "abc")))

    assert len({tuple(map(str, path.outcome)) for path in found}) == 6


def test_half_of_an_unknown_is_exact() -> None:
    explorer = Explorer()

    def run() -> tuple[int, int]:
        number = explorer.integer("n", 0)
        return number, number // 2

    for path in explorer.paths(run):
        number, half = (value_of(each, path.witness) for each in path.outcome)
        assert half == number // 2


def test_an_assumption_prunes_the_paths_that_contradict_it() -> None:
    explorer = Explorer()

    def run() -> bool:
        one, other = explorer.integer("one"), explorer.integer("other")
        explorer.assume(lambda: one > other or one < other - 5)
        return one == other

    assert [path.outcome for path in explorer.paths(run)] == [False]


def test_an_assumption_that_cannot_hold_ends_the_path() -> None:
    explorer = Explorer()

    def run() -> None:
        number = explorer.integer("n", 1)
        explorer.assume(lambda: number < 1)

    assert list(explorer.paths(run)) == []


def test_listed_values_that_an_assumption_rules_out_are_refused() -> None:
    """`ReplayedDraw` replays fixed values in place of unknowns, and still checks assumptions."""
    with pytest.raises(ExcludedError):
        ReplayedDraw({"n": 1}, {}).assume(lambda: False)


def test_gaps_and_overlaps_between_path_conditions_are_detected() -> None:
    # `outside` finds values that meet no condition, and `shared` the indexes of two that overlap.
    # The empty tuple assumes nothing about the inputs.
    explorer = Explorer()
    low, high = explorer.paths(lambda: explorer.integer("n") < 3)

    assert outside((), [low.condition, high.condition]) is None
    assert outside((), [low.condition]) is not None
    assert shared((), [low.condition, high.condition]) is None
    assert shared((), [low.condition, high.condition, low.condition]) == (0, 2)


def test_a_solver_that_gives_up_decides_nothing() -> None:
    # Four subset sums over 40 unknowns are too hard for one millisecond.
    explorer = Explorer(Solver(timeout=0.001))

    def run() -> bool:
        numbers = [explorer.integer(f"n{number}", 0) for number in range(40)]
        weights = random.Random(1)
        sums = [sum(number * weights.randrange(100) for number in numbers) for _ in range(4)]
        return all(number <= 1 for number in numbers) and all(total == 990 for total in sums)

    with pytest.raises(UndecidedError):
        list(explorer.paths(run))


def test_the_time_limit_ends_an_exploration_in_which_every_input_is_excluded(golden) -> None:
    """There are 9**9 combinations of choices, and none yields a path or asks the solver."""
    explorer = Explorer(Solver(timeout=0.05))
    drawn = []

    def run() -> None:
        drawn.append([explorer.pick(f"p{number}", range(9)) for number in range(9)])
        raise ExcludedError("no such shape is spoken of")

    with golden.raises("prove", UndecidedError):
        list(explorer.paths(run))
    assert drawn


@pytest.mark.parametrize(
    ("what", "asked"),
    [
        ("hash", lambda number: {number}),
        ("hash", lambda number: {number: 1}),
        ("index", lambda number: "abc"[number]),
        ("slice", lambda number: "abc"[:number]),
        ("count", range),
        ("int", int),
        ("float", float),
        ("bits", lambda number: number ^ 3),
        ("bits", lambda number: 1 << number),
        ("divides", lambda number: 2 % number),
        ("product", lambda number: number * number),
        ("positive constant", lambda number: number // 0),
    ],
)
def test_an_operation_that_needs_a_concrete_value_is_refused_by_name(
    what: str, asked: object
) -> None:
    assert callable(asked)

    with pytest.raises(NotSymbolicError, match=what):
        asked(unknown("n") + 1)


def test_a_comparison_outside_of_any_exploration_is_refused(golden) -> None:
    with golden.raises("prove", NotSymbolicError):
        bool(unknown("n") < 3)


def test_a_keyspace_of_unknown_size_is_refused_and_not_taken_for_a_wrong_one() -> None:
    """The size is `1 << bits`, which must raise instead of giving an ordinary refusal."""
    explorer = Explorer()

    def run() -> object:
        return vnodes.command(vnodes.single(), CreateTopic(TOPIC, explorer.integer("bits", 1)))

    with pytest.raises(NotSymbolicError, match="bits"):
        list(explorer.paths(run))


def test_the_bitwise_buddy_test_is_refused_on_symbolic_integers() -> None:
    """A merge uses bit operations to check that two ranges are halves of one block of keys."""
    explorer = Explorer()
    metadata = next(iter(vnodes.single().vnodes.values()))

    def run() -> object:
        block = Range(Position(explorer.integer("a")), Position(explorer.integer("b")), 4)
        second = RangeId(TOPIC, Sequence(1))
        known = type(metadata)(
            metadata.topics.set(TOPIC, Topic(4)),
            metadata.ranges.set(RANGE, block).set(second, block),
        )
        return merge_ranges(known, MergeRanges(RANGE, second))

    with pytest.raises(NotSymbolicError, match="bits"):
        list(explorer.paths(run))


def test_an_unknown_number_of_replicas_is_refused() -> None:
    """Placement slices the list of brokers by this number, which needs a real integer."""
    explorer = Explorer()

    def run() -> object:
        return placing.place(segment_of(0), BROKERS, explorer.integer("factor", 1))

    with pytest.raises(NotSymbolicError, match="slice"):
        list(explorer.paths(run))


def test_the_store_treats_a_run_of_three_records_like_three_single_records() -> None:
    # `run_of` makes one value that stands for three records. `fence` returns (log, end, bytes).
    three = tuple(record_of("f1", 1, number) for number in (1, 2, 3))
    size = store.byte_size(Log(Offset(0), three))

    with symbolic_lengths():
        one = run_of(3, size, RECORD_OVERHEAD)
        longer, answer = store.append(Log(Offset(4)), (one,))
        closed = store.fence(longer)

    assert answer == Appended(Offset(6))
    assert closed[1:] == store.fence(store.append(Log(Offset(4)), three)[0])[1:]


def test_the_symbolic_len_is_removed_when_its_context_ends() -> None:
    """The context shadows `len` in the reference's modules, so that lengths can be unknown."""
    with symbolic_lengths():
        assert "len" in vars(store)

    assert "len" not in vars(store)
    assert symbolic_len([1, 2]) == 2
    assert symbolic_len(Blob(7)) == 7
    assert produce_plan.__globals__.get("len") is None


def test_transitions_are_not_cached_across_symbolic_paths():
    # The model is a dummy. Only the identity of the result matters, which shows a cache hit.
    step, parts = Step("idle", "idle", (), (), list), {}
    source = for_search.ModelView([step], {}, lambda *_: None, lambda _: frozenset(), list)
    given = source, step, parts, parts
    assert for_search.transition_of(*given) is for_search.transition_of(*given)
    with symbolic_lengths():
        first = for_search.transition_of(*given)
        assert for_search.transition_of(*given) is not first
