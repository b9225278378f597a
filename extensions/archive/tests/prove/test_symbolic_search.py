"""Searches with unknown integers: one state stands for all batches and bytes.

A symbolic state has a *shape*, its values written as sums of unknowns, and a *region*, the
constraints on those unknowns. It is *covered* if the regions already seen with its shape include
its own. `f1.1` is the first batch of the frontend f1, and `batches=((1,), (1,))` gives each of two
frontends one batch.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

import pytest

from malachi_model.checker.invariants.known_counterexamples import RECOGNISERS
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.model.malachi.scopes.naming import model_named
from malachi_model.checker.model.scopes.scopes import SCOPES, scope_named
from malachi_model.checker.model.scopes.symbolic_scopes import why_not_symbolic
from malachi_model.checker.prove.engine.integers import (
    Atom,
    NotSymbolicError,
    Number,
    deciding,
    unknown,
)
from malachi_model.checker.prove.engine.regions import EVERYWHERE, NOWHERE, Regions
from malachi_model.checker.prove.engine.stand_ins import with_concrete_integers
from malachi_model.checker.rules.rules import REFERENCE, Rules, with_changes
from malachi_model.checker.search.breadth_first import Search, search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Limits
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.stepping import owner_of
from malachi_model.extensions.archive.prove.symbolic_search import SPELLING, search_all_integers
from malachi_model.extensions.archive.prove.symbolic_search import RegionSearch as SymbolicSearch
from malachi_model.extensions.archive.prove.unknown_batches import (
    LEAST_BYTES,
    counted_records,
    cut_between_batches,
    symbolic_batches,
    symbolic_model,
    symbolic_scope,
)
from malachi_model.extensions.archive.scopes.building import build_model
from malachi_model.reference import producing, store
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repair_table import ignoring_original
from malachi_model.reference.store import Log
from malachi_model.spec.vocabulary import ByteSize, Dispatch, Offset

MILLION = 1_000_000
NUMERIC_DEFECTS = (
    *("D02", "D03", "D06", "D09", "D10", "D11", "D12", "D13", "D19", "D21"),
    *("D29", "D32", "D41", "D42", "D96"),
    *("D93", "D99", "D116", "D119", "D136"),
)
"""Defects of counters, lengths, places and the ends of copies."""
ONE_SEGMENT = ScopeSettings(batches=((1,), (1,)), segments=1, roll_at=0)


def adopt_below_a_million(
    front: Frontend, dispatch: Dispatch, last: Offset
) -> tuple[Frontend, bool]:
    """A defect: the frontend ignores a primary's reply from offset 1,000,000 on."""
    if last >= MILLION:
        return front, True
    return producing.adopt_offsets(front, dispatch.range_id, dispatch.segment_id, last), True


def fence_with_short_bytes(log: Log) -> tuple[Log, Offset, ByteSize]:
    """A defect: the size that a fence reports is capped at 32 bits."""
    closed, end, size = store.fence(log)
    return closed, end, ByteSize(min(size, (1 << 32) - 1))


@pytest.mark.long
def test_a_rule_that_is_wrong_from_a_million_on_is_found_with_a_million_records() -> None:
    """[PRD-23] The concrete search has small batches, and misses the defect.

    The symbolic search finds it with the fewest records that reach offset 1,000,000.
    """
    model = build_model(
        "million",
        ONE_SEGMENT,
        with_changes(REFERENCE, {"adopt_answer": ignoring_original(adopt_below_a_million)}),
    )

    small = search(replace(model, goals=(), limits=()))
    found = search_all_integers(model)

    assert [invariant.name for invariant in small.laws if invariant.verdict == "broken"] == []
    assert found.report.trace is not None
    assert found.report.trace.law.name == "an_answer_only_raises_the_counter"
    records = found.numbers["f1.1.records"] + found.numbers["f2.1.records"]
    assert records == MILLION + 1
    assert found.report.trace.moves[-1].label.endswith("stored at 1 to 1000000")


def test_a_rule_that_is_wrong_for_four_gigabytes_is_found_with_as_many() -> None:
    """[ROL-1] The faulty fence misreports sizes from 2**32 on, so the search picks that size."""
    bounds = ScopeSettings(batches=((1,), ()), segments=1, roll_at=0, sweepers=("f1", "f2"))
    model = build_model("bytes", bounds, Rules(fence=fence_with_short_bytes))

    found = search_all_integers(model)

    assert found.report.trace is not None
    assert found.report.trace.law.name == "a_fence_of_a_closed_log_answers_as_the_first"
    assert found.numbers["f1.1.bytes"] == 1 << 32


@pytest.mark.long_except(every=12)
@pytest.mark.parametrize("name", NUMERIC_DEFECTS)
def test_a_numeric_defect_is_caught_by_the_same_invariant_in_as_many_steps(name: str) -> None:
    """Each seeded defect records how the concrete search catches it, and this search must agree."""
    defect = next(each for each in DEFECTS if each.name == name)

    trace = search_all_integers(defect.build()).report.trace

    assert trace is not None
    assert (trace.law.name, len(trace.moves)) == (defect.caught_by, defect.steps)


def states_of(model: Model, values: dict[str, int]) -> set[tuple[object, ...]]:
    """Every state that a concrete search reaches with these sizes of batches."""
    with symbolic_batches():
        run = Search(symbolic_model(model).with_values(values, is_counted=True), Limits())
        run.run()
        return {
            tuple(
                with_concrete_integers(value, {}) for value in run.tables.variables_of(row).values()
            )
            for row in run.rows
        }


def states_within(model: Model, values: dict[str, int]) -> set[tuple[object, ...]]:
    """The states of a symbolic search whose constraints allow `values`, with those filled in."""
    # Row i holds the ids of a state's values, and `inside[i]` is the number of its region.
    chosen = symbolic_model(model)
    with symbolic_batches():
        run = SymbolicSearch(chosen.with_unknowns(), Regions(chosen.unknowns.domain()), Limits())
        run.run()
    places = range(len(run.tables.names))
    return {
        tuple(with_concrete_integers(value, values) for value in run.tables.values_of(places, row))
        for row, region in zip(run.rows, run.inside, strict=True)
        if all(atom.is_true(values) for atom in run.regions.atoms[region])
    }


@pytest.mark.long
@pytest.mark.parametrize(
    ("bounds", "numbers"),
    [
        (ScopeSettings(batches=((1,), (1,)), segments=2), (1, 55, 2, 111, 60)),
        (ScopeSettings(batches=((1,), (1,)), segments=2), (7, 400, 7, 401, 1000)),
        (ScopeSettings(batches=((1,), (1,)), segments=2), (3, 200, 1, 56, 200)),
        (ScopeSettings(batches=((1, 1), ()), segments=2), (2, 110, 5, 300, 300)),
    ],
)
def test_symbolic_and_concrete_searches_reach_the_same_states(
    bounds: ScopeSettings, numbers: tuple[int, ...]
) -> None:
    """Filling `numbers` into the symbolic states gives exactly the states of a concrete search."""
    # `numbers` has the records and the bytes of each batch, and last the size of a full segment.
    model = build_model("alike", bounds)
    names = [
        f"{slot}.{each}" for slot in symbolic_model(model).unknowns.slots for each in BATCH_UNKNOWNS
    ]
    values = dict(zip([*names, "segment_max_bytes"], numbers, strict=True))

    states = states_within(model, values)

    assert states == states_of(model, values)
    assert len(states) >= 20


BATCH_UNKNOWNS = ("records", "bytes")


def restarting() -> Model:
    """A model in which a frontend restarts while its batch is in flight."""
    shared = ScopeSettings(batches=((), (1,)), segments=1, roll_at=0, refreshes=(0, 1), faults=0)
    return build_model("alike", replace(shared, restarts={"f2": 1}))


@pytest.mark.long
@pytest.mark.parametrize(
    ("build", "numbers"),
    [
        (restarting, (2, 111, 1_000)),
        (partial(model_named, "moves:batches=1+0"), (3, 170, 100)),
    ],
)
def test_symbolic_and_concrete_searches_agree_with_restarts_and_replicas(
    build: Callable[[], Model], numbers: tuple[int, ...]
) -> None:
    """[RFR-28, HEA-9, HEA-17] One model restarts a frontend, and the other moves replicas.

    `numbers` has the batch's records, its bytes, and the size of a full segment. The last assertion
    also compares with a search that stores each record separately.
    """
    model = replace(build(), progress=(), goals=())
    names = [
        f"{slot}.{each}" for slot in symbolic_model(model).unknowns.slots for each in BATCH_UNKNOWNS
    ]
    values = dict(zip([*names, "segment_max_bytes"], numbers, strict=True))

    states = states_within(model, values)

    assert states == states_of(model, values)
    assert len(states) == search(symbolic_model(model).with_values(values)).states


def test_a_batch_that_would_be_cut_in_two_is_refused(golden) -> None:
    """[HEA-18] A symbolic batch is one value, so a log can be truncated only between batches."""
    # The log has one batch of 5 records and 500 bytes, so offset 3 lies inside it.
    with symbolic_batches():
        log = store.append_past_latch(Log(Offset(0)), counted_records("f1.1", 5, 500))

        assert cut_between_batches(store.cut, log, Offset(5)).end == 5
        assert cut_between_batches(store.cut, log, Offset(0)).end == 0
        with golden.raises("check", NotSymbolicError):
            cut_between_batches(store.cut, log, Offset(3))


@pytest.mark.long
def test_a_covered_state_is_dropped_and_counted() -> None:
    """Two batches of one frontend differ in whether the first has filled the segment."""
    # More states than shapes means that some shape was kept with several regions.
    result = search_all_integers(
        build_model("covered", ScopeSettings(batches=((1, 1), ()), segments=2))
    )

    assert {invariant.verdict for invariant in result.report.laws} == {"holds"}
    assert result.covered > 0
    assert result.shapes < result.report.states
    assert result.regions > 1


@pytest.mark.long
def test_a_search_says_what_bounds_are_left(golden) -> None:
    """Sizes are unbounded, but the numbers of batches and segments are not.

    A bound's field `felt` is "hit" if it has blocked a step.
    """
    result = search_all_integers(build_model("bounds", replace(ONE_SEGMENT, roll_at=1)))

    reported = {bound.name: (bound.text, bound.felt) for bound in result.report.bounds}

    golden("check", reported["batches"][0])
    assert reported["segments"] == ("at most 1", "hit")
    golden("check", reported["size roll"])


@pytest.mark.long
def test_a_search_stops_at_a_number_of_states_and_at_a_size_of_memory() -> None:
    model = build_model("stopped", ScopeSettings(segments=2))

    many = search_all_integers(model, Limits(max_states=300)).report
    large = search_all_integers(model, memory=1 << 20).report

    assert (many.verdict, many.stopped_by) == ("unfinished", "max_states")
    assert (large.verdict, large.stopped_by) == ("unfinished", "memory")


def test_a_rule_that_needs_the_concrete_value_of_a_symbolic_integer_is_refused(golden) -> None:
    """`range(last)` needs a real integer, so the search raises instead of guessing one."""

    def counting(front: Frontend, dispatch: Dispatch, last: Offset) -> tuple[Frontend, bool]:
        return REFERENCE.adopt_answer(front, dispatch, Offset(len(range(last)) + 0))

    model = build_model(
        "counting",
        ONE_SEGMENT,
        with_changes(REFERENCE, {"adopt_answer": ignoring_original(counting)}),
    )

    with golden.raises("check", NotSymbolicError):
        search_all_integers(model)


def test_an_error_on_a_feasible_path_is_raised() -> None:
    """The rule raises only from offset 1,000,000 on, which a symbolic batch can reach."""

    def failing(front: Frontend, dispatch: Dispatch, last: Offset) -> tuple[Frontend, bool]:
        if last >= MILLION:
            raise ArithmeticError("too far")
        return REFERENCE.adopt_answer(front, dispatch, last)

    model = build_model(
        "failing",
        ONE_SEGMENT,
        with_changes(REFERENCE, {"adopt_answer": ignoring_original(failing)}),
    )

    with pytest.raises(Exception, match="ArithmeticError"):
        search_all_integers(model)


def test_symbolic_sums_with_the_same_terms_are_equal() -> None:
    # Under `SPELLING`, sums are compared as they are written. Without it, they have no hash.
    one, same, other = unknown("n") + 1, 1 + unknown("n"), unknown("m") + 1

    with deciding(SPELLING):
        assert len({one, same, other}) == 2
        assert one == same
        assert one != other
    with pytest.raises(NotSymbolicError):
        hash(one)


def at_most(bound: int, name: str = "n") -> Atom:
    """The constraint `name <= bound`."""
    return Atom(((name, 1),), "<=", bound)


def test_a_region_keeps_only_constraints_that_the_others_do_not_imply() -> None:
    """Given n <= 100, adding n <= 200 changes nothing, and n <= 5 replaces n <= 10."""
    regions = Regions((at_most(100),))

    low = regions.narrow(EVERYWHERE, at_most(10))
    lower = regions.narrow(low, at_most(5))

    assert regions.narrow(EVERYWHERE, at_most(200)) == EVERYWHERE
    assert regions.narrow(low, at_most(10).negated) == NOWHERE
    assert regions.atoms[lower] == (at_most(5),)
    assert regions.narrow(EVERYWHERE, at_most(5)) == lower
    assert regions.intersect(low, lower) == lower


def test_a_region_is_covered_by_one_or_by_several_together() -> None:
    """Together, n <= 10 and n > 5 cover all integers, but n <= 10 and n > 20 leave a gap."""
    regions = Regions(())
    low = regions.narrow(EVERYWHERE, at_most(10))
    high = regions.narrow(EVERYWHERE, at_most(5).negated)
    far = regions.narrow(EVERYWHERE, at_most(20).negated)

    assert regions.is_covered(far, (high,))
    assert regions.is_covered(EVERYWHERE, (low, high))
    assert not regions.is_covered(EVERYWHERE, (low, far))
    assert not regions.is_covered(low, (high,))


def test_the_smallest_values_of_a_region_minimise_their_sum() -> None:
    # The domain is n >= 7 and m >= 3, and the region adds m + n >= 100.
    least = (at_most(6).negated, at_most(2, "m").negated)
    regions = Regions(least)

    region = regions.narrow(EVERYWHERE, Atom((("m", 1), ("n", 1)), "<=", 99, holds=False))

    assert sum(regions.smallest_values(region).values()) == 100
    assert regions.smallest_values(EVERYWHERE) == {"m": 3, "n": 7}


def test_a_scope_supports_symbolic_search_or_says_why_not() -> None:
    offered = [scope.name for scope in SCOPES if why_not_symbolic(scope) is None]

    assert {"roll", "faults", "batches", "age", "race", "recovery"} <= set(offered)
    assert {"recover", "expire-remembered", "failover", "doubts", "healing"} <= set(offered)
    assert scope_named("roll:faults=0") is not None
    for name in ("settling", "quiet", "served", "split", "read", "journal", "fencecore-2-1-1"):
        scope = scope_named(name)
        assert scope is not None
        assert why_not_symbolic(scope), name


WITH_COUNTEREXAMPLE = {
    "F6": "age-raft:batches=1+1,refreshes=0+0,faults=0",
    "F7": "roll-raft:batches=0+2,segments=2",
    "F8": "roll-raft:batches=0+1,segments=2",
    "F39": "failover-raft:batches=1+0,cuts=1",
}


@pytest.mark.long
@pytest.mark.parametrize(
    "counterexample", sorted({name for each in RECOGNISERS.values() for name in each.in_searches})
)
def test_each_counterexample_that_a_search_tolerates_is_recognised_on_symbolic_integers(
    counterexample,
):
    """A search notes a known counterexample, such as F6, in `but_for` instead of failing.

    In a scope that has this bug, the symbolic search must not fail either.
    """
    scope = scope_named(WITH_COUNTEREXAMPLE[counterexample])

    assert counterexample in search(scope.build()).but_for
    assert search_all_integers(symbolic_scope(scope).build()).report.trace is None


@pytest.mark.long
def test_the_size_of_a_search_is_the_same_each_time() -> None:
    """[RNG-2] No branch in the scope "race" depends on the size of a batch.

    So each shape has one region, and the counts equal the recorded ones of the concrete search.
    """
    scope = scope_named("race")
    assert scope is not None
    assert scope.size is not None

    result = search_all_integers(scope.build())

    report = result.report
    assert report.verdict == "holds"
    assert (report.states, report.transitions) == (scope.size.states, scope.size.transitions)
    assert result.shapes == report.states


def test_concrete_records_are_distinct_and_add_up_to_the_chosen_size() -> None:
    """Ask for a batch of three records, 9 bytes above their minimum size.

    The model's producing step must then hold three ordinary records of that total size.
    """
    chosen = symbolic_model(build_model("named", ONE_SEGMENT))
    values = {"f1.1.records": 3, "f1.1.bytes": 3 * LEAST_BYTES + 9, "segment_max_bytes": 9999}
    values |= {"f2.1.records": 1, "f2.1.bytes": LEAST_BYTES}

    model = chosen.with_values(values)

    step = next(each for each in model.steps if each.name == "f1.1 is planned")
    records = owner_of(step.rule).records
    assert len({record.value for record in records}) == 3
    assert sum(map(producing.encoded_size, records)) == values["f1.1.bytes"]
    assert not any(type(record.value) is Number for record in records)
