"""Pages of any length, by induction: each iteration of the read loop keeps the invariants.

A *turn* is one iteration. A page reads its *sources* in order: the range's ancestors, and then the
range itself. A `Change` gets the page before a turn (`walk`) and after it (`left`), and returns a
wrong version of the latter.
"""

import random
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

import pytest

from malachi_model.checker.model.malachi.mechanisms.variables import RANGE
from malachi_model.checker.prove.documented.exact_pages import (
    IterationDoneError,
    iteration_obligation,
    patched_for_one_iteration,
)
from malachi_model.checker.prove.documented.proving import replay_refuted
from malachi_model.checker.prove.documented.readers import CHILD, UNTROUBLED, any_range, reader_of
from malachi_model.checker.prove.engine.paths import Draw, ExcludedError, using_draw
from malachi_model.checker.prove.engine.stand_ins import symbolic_lengths
from malachi_model.checker.prove.proof_run import counterexample_json
from malachi_model.reference import reading as machine
from malachi_model.spec.laws import reading
from malachi_model.spec.truth import Passage
from malachi_model.spec.vocabulary import Count, Cursor, Offset, Origin, Page, Record, Skip
from malachi_model.spec.vocabulary import Source as SourceOf
from testbed.scenes.scene_cases import RandomDraw
from tests.support.searches.refuting import refuted

BILLION = 1_000_000_000


@dataclass(frozen=True)
class Walk:
    """The partial page that one iteration of the read loop passes to the next."""

    cursor: Cursor
    records: tuple[Record, ...]
    skips: tuple[Skip, ...]


Change = Callable[[Walk, Walk], Walk]


def in_turns(draw: Draw) -> tuple[object, object, int]:
    """Return a page read in one call, the same page read by iterations, and their number.

    The range and its ancestor have up to two segments each.
    """
    sources = (
        any_range(draw, RANGE, 2, is_ancestor=True),
        any_range(draw, CHILD, 2, is_ancestor=False),
    )
    scene = reader_of(draw, sources, UNTROUBLED)
    cursor = Cursor(draw.pick("in", (0, 1)), Offset(draw.integer("at", 0)))
    budget, page, count = Count(draw.integer("budget")), None, 1
    while True:
        try:
            with patched_for_one_iteration(page):
                found = machine.read_consume(scene.front, CHILD, cursor, budget, scene.store.read)
        except IterationDoneError as turned:
            page, count = turned.page, count + 1
        else:
            break
    whole = machine.read_consume(scene.front, CHILD, cursor, budget, scene.store.read)
    return whole, found, count


def test_a_page_equals_the_result_of_its_loop_iterations_in_sequence() -> None:
    """[RDG-17] Compare both ways of reading on 300 random inputs.

    Invalid inputs are skipped, so the last assertions check that enough remain, and that some need
    more than two iterations.
    """
    source = random.Random(1)
    turns: list[int] = []
    with symbolic_lengths():
        for _ in range(300):
            draw = RandomDraw(source)
            with using_draw(draw), suppress(ExcludedError):
                whole, found, count = in_turns(draw)

                assert found == whole
                turns.append(count)
    assert len(turns) > 150
    assert sum(count > 2 for count in turns) > 20


def skipping_one_more(walk: Walk, left: Walk) -> Walk:
    """[RDG-22] A defect: a new skip of a billion offsets or more counts one too many."""
    if len(left.skips) == len(walk.skips):
        return left
    last = left.skips[-1]
    if last.offsets is None or last.offsets < BILLION:
        return left
    return replace(left, skips=(*walk.skips, replace(last, offsets=Count(last.offsets + 1))))


def forgetting_what_came(walk: Walk, left: Walk) -> Walk:
    """[RDG-14] A defect: an iteration drops the records that the page already had."""
    return replace(left, records=left.records[len(walk.records) :])


def standing_still(walk: Walk, left: Walk) -> Walk:
    """[RDG-11] A change: the cursor stays where it was, and the records come again."""
    return replace(left, cursor=walk.cursor)


def beginning_at_one(_walk: Walk, left: Walk) -> Walk:
    """[RDG-12] A defect: the next source is read from offset 1 instead of 0."""
    return replace(left, cursor=Cursor(left.cursor.source, Offset(1)))


DELIVERED = "a_page_delivers_what_is_stored_between_its_cursors"
ANCESTOR = {"the page stands in": 1, "r0 has segments": 0, "the page has begun": 0}
ITSELF = {"the page stands in": 0, "it is looked at": 2, "r1 has segments": 1, "r1 is open": 0}
CHANGES: dict[str, tuple[Change, int, str, Mapping[str, int]]] = {
    "_next_source skips": (
        skipping_one_more,
        3,
        "a_skip_counts_each_offset_that_is_gone_once",
        ANCESTOR | {"it is looked at": 2},
    ),
    "_next_source begins": (
        beginning_at_one,
        3,
        "a_turn_stays_in_its_source_or_begins_the_next",
        ANCESTOR | {"it is looked at": 0},
    ),
    "_add_records forgets": (
        forgetting_what_came,
        0,
        DELIVERED,
        ITSELF | {"the page has begun": 1},
    ),
    "_add_records stays": (standing_still, 0, DELIVERED, ITSELF | {"the page has begun": 0}),
}
"""The defects, each named after the function that it patches, with the invariant that it breaks.
"""


@pytest.mark.slow_except(every=3)
@pytest.mark.parametrize("name", CHANGES)
def test_a_defect_in_one_loop_iteration_is_refuted_with_a_replayable_counterexample(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """[RDG-14, RDG-22] Patch one helper of the read loop, and prove one iteration.

    The counterexample must replay with ordinary integers. Its report must show both ranges, the
    page so far, the request and the answer.
    """
    # `place` says which argument of the patched function is the page so far. `picks` fixes some of
    # the proof's choices by index, so that only the case with the defect runs.
    change, place, invariant, picks = CHANGES[name]
    function = name.partition(" ")[0]
    original: Callable[..., Walk] = getattr(machine, function)
    monkeypatch.setattr(machine, function, lambda *given: change(given[place], original(*given)))
    stage = iteration_obligation(1, is_child=True)

    found = refuted(stage, invariant, picks)

    assert replay_refuted(stage, found, invariant).label == "a turn of a page"
    said: Any = counterexample_json(stage, found, invariant)
    assert {line.partition(":")[0] for line in said["before"]} >= {"r0", "r1", "page", "asked"}
    assert any("answer" in line for line in said["changes"])
    if "skips" in name:
        assert max(found.values.values()) >= BILLION


def test_the_reading_module_is_restored_after_running_one_iteration() -> None:
    original = dict(vars(machine))

    with patched_for_one_iteration(None):
        assert vars(machine)["_consume"] is not original["_consume"]

    assert vars(machine) == original


def page_with(cursor: Cursor, *skips: Skip) -> Passage:
    """A page of a range with one ancestor, asked for in the middle of the ancestor."""
    return Passage((RANGE, CHILD), Cursor(0, Offset(4)), Count(1), Page((), cursor, skips), ())


def test_a_page_that_goes_back_is_caught() -> None:
    """The request is at offset 4 of source 0, so only the last cursor lies before it."""
    invariant = reading.a_page_never_goes_back

    assert invariant(page_with(Cursor(0, Offset(4))))
    assert invariant(page_with(Cursor(1, Offset(0))))
    assert not invariant(page_with(Cursor(0, Offset(3))))


def test_an_unknown_skip_in_the_source_of_the_cursor_is_caught() -> None:
    # A skip of unknown length (None) covers the rest of source 0, so the cursor has to leave it.
    invariant = reading.a_skip_of_unknown_length_ends_its_source
    skip = Skip(CHILD, RANGE, Offset(4), None, Origin.CURSOR, SourceOf.ANCESTOR)

    assert invariant(page_with(Cursor(1, Offset(0)), skip))
    assert not invariant(page_with(Cursor(0, Offset(9)), skip))
    assert invariant(page_with(Cursor(0, Offset(9)), replace(skip, offsets=Count(5))))
