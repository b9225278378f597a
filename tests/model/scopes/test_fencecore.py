"""FenceCore, the small benchmark model of fencing, has its known state counts.

Its size is (frontends, segments, batches of each frontend). TLC, SPIN and Rumur gave these counts.
"""

from dataclasses import replace

import pytest

from malachi_model.checker.model.scopes.fencecore import Segment, Store, fencecore
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.search.model import Model

OPEN, SHUT = Segment(is_sealed=False, start=0, length=0), Segment(is_sealed=True, start=0, length=1)
LATER = Segment(is_sealed=False, start=2, length=0)


def only(model: Model, rule_id: str) -> Model:
    """Return the model with the invariants of one spec rule."""
    return replace(
        model, laws=tuple(invariant for invariant in model.laws if invariant.clause == rule_id)
    )


@pytest.mark.slow_except(every=3)
@pytest.mark.parametrize(
    ("size", "states", "transitions", "depth"),
    [
        ((2, 1, 1), 2_857, 12_612, None),
        ((2, 2, 1), 23_867, 119_514, 26),
        ((2, 3, 1), 79_149, 411_228, 31),
    ],
)
def test_fencecore_has_exactly_the_states_known_of_it(
    size: tuple[int, int, int], states: int, transitions: int, depth: int | None
) -> None:
    report = search(fencecore(*size))

    assert report.verdict == "holds"
    assert (report.states, report.transitions) == (states, transitions)
    assert depth is None or report.depth == depth
    assert report.failures == ()


def test_its_defect_breaks_an_invariant_in_six_steps() -> None:
    report = search(fencecore(2, 2, 2, has_defect=True))

    assert report.verdict == "broken"
    assert report.trace is not None
    assert len(report.trace.moves) == 6
    assert report.trace.law.clause == "SealedLen"


def test_its_defect_hides_an_acknowledged_record_in_ten_steps() -> None:
    """With only this invariant, the search goes on until a record is
    acknowledged beyond the seal.
    """
    report = search(only(fencecore(2, 2, 2, has_defect=True), "AckBelowEnd"))

    assert report.trace is not None
    assert [move.label for move in report.trace.moves][-3:] == [
        "s0 is fenced for f0",
        "f0 seals s0 at 0",
        "f1 hears that its record 0 stands in s0",
    ]
    assert len(report.trace.moves) == 10


@pytest.mark.parametrize(
    ("rule_id", "state"),
    [
        ("AckBelowEnd", ((SHUT,), frozenset({1}))),
        ("SealedLen", ((SHUT,), Store(1, is_fenced=False))),
        ("SealedLen", ((SHUT,), Store(2, is_fenced=True))),
        ("Tile", ((SHUT, LATER),)),
        ("Tile", ((LATER,),)),
        ("OneActive", ((OPEN, OPEN),)),
    ],
)
def test_each_of_its_invariants_can_be_broken(rule_id: str, state: tuple[object, ...]) -> None:
    """`state` has what the invariant reads: the segments, and perhaps acknowledged offsets or a
    store. The rows are a record beyond the seal, a seal without a fence, a seal of the wrong
    length, two gaps, and two active segments.
    """
    invariant = next(
        invariant for invariant in fencecore(2, 2, 2).laws if invariant.clause == rule_id
    )

    assert not invariant.holds(*state)
