"""Each function of the frontend gives the same results on symbolic and concrete integers.

A *scene* calls one function on drawn arguments. `explored` returns its symbolic paths by *shape*:
the choices that are not integers. `difference` (on random integers) and `mismatch` (on given ones)
run it concretely, and return how that disagrees with the paths, or None.
"""

import json
import random
from dataclasses import replace
from functools import cache
from pathlib import Path

import pytest

from malachi_model.checker.prove.engine.paths import ReplayedDraw
from testbed.scenes.scene_cases import difference, explored, mismatch, with_quotients
from testbed.scenes.scenes import REFUSED, SCENES, WITHOUT_NUMBERS, Scene
from tests.spec.test_spec_rules import FUNCTIONS, NEIGHBOURS
from tests.support.searches.path_coverage import overlapping, uncovered

BOUNDARIES = Path(__file__).parents[2] / "data" / "boundaries.json"
INPUTS = 30
"""For each scene. `python -m bench.cross_checks.paths` runs 10,000."""


def test_every_function_of_malachi_has_a_symbolic_example_or_is_listed_as_exempt() -> None:
    """`FUNCTIONS` and `NEIGHBOURS` name Malachi's functions.

    One is exempt from having a scene if it computes no number, or cannot run on symbolic integers
    (`REFUSED`).
    """
    shown = {scene.function for scene in SCENES}

    assert not (FUNCTIONS | NEIGHBOURS) - shown - WITHOUT_NUMBERS - set(REFUSED)
    assert not shown & (WITHOUT_NUMBERS | set(REFUSED))


@cache
def boundaries() -> dict[str, list[ReplayedDraw]]:
    """The cases at the edges, by scene. `python -m bench.generators.boundaries` writes them."""
    found: dict[str, list[ReplayedDraw]] = {}
    for scene, _, picks, values in json.loads(BOUNDARIES.read_text("utf-8")):
        found.setdefault(scene, []).append(ReplayedDraw(values, picks))
    return found


@pytest.mark.slow_except(every=20)
@pytest.mark.long_except(every=10)
@pytest.mark.parametrize("scene", SCENES, ids=lambda scene: scene.name)
def test_the_symbolic_paths_of_a_function_cover_all_integers_without_overlap(scene: Scene) -> None:
    # The checks on `largest` are controls: a dropped path must leave a gap, and a repeated one an
    # overlap. The last assertion says that the stored cases take every path.
    found = explored(scene)
    source = random.Random(scene.name)
    largest = max(found.values(), key=len)

    assert [shape for shape, paths in found.items() if uncovered(paths) is not None] == []
    assert [shape for shape, paths in found.items() if overlapping(paths) is not None] == []
    assert uncovered(largest[1:]) is not None
    assert uncovered(largest[:-1]) is not None
    assert overlapping((*largest, largest[-1])) == (len(largest) - 1, len(largest))
    assert [
        disagreement for _ in range(INPUTS) if (disagreement := difference(scene, found, source))
    ] == []
    boundary_cases = boundaries()[scene.name]
    assert [
        disagreement for case in boundary_cases if (disagreement := mismatch(scene, found, case))
    ] == []
    assert {path.condition for paths in found.values() for path in paths} == {
        path.condition
        for case in boundary_cases
        for path in found[frozenset(case.picks.items())]
        if all(atom.is_true(with_quotients(path, case.values)) for atom in path.condition)
    }


def test_a_symbolic_path_that_disagrees_with_a_concrete_run_is_detected() -> None:
    """Replace the outcome of every path by nonsense, which the comparison must report."""
    scene = next(each for each in SCENES if each.name == "adopt_offsets")
    wrong = {
        shape: tuple(replace(path, outcome="something else") for path in paths)
        for shape, paths in explored(scene).items()
    }

    disagreement = difference(scene, wrong, random.Random(1))

    assert disagreement is not None
    assert "something else" in disagreement.why


def test_a_path_that_is_missing_is_noticed() -> None:
    """With no paths at all, none matches the random input."""
    scene = next(each for each in SCENES if each.name == "raise_counter")

    disagreement = difference(scene, {}, random.Random(1))

    assert disagreement is not None
    assert disagreement.why == "0 paths are for them"
