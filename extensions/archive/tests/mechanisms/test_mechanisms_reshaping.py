"""The model of splits and merges: its steps and bounds.

To *reshape* is to split or merge. The frontend f2 does so once it has fenced and sealed each
parent's *head*, its active segment. `f2.work` is its progress, and `Reshaping(0)` has no tries
left. `f1.1` is the first batch of f1.
"""

from dataclasses import replace

import pytest

from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.model.malachi.scopes.naming import rules_of
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.scope_files.scope_levels import Size
from malachi_model.checker.search import textbook
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.search.chosen_invariants import judged_by
from malachi_model.extensions.archive.mechanisms.formatting import of_ranges
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import Failed, Reshaping
from malachi_model.extensions.archive.scopes.building import build_model
from malachi_model.extensions.archive.scopes.naming import settings_by_name, settings_named
from tests.support.searches.stepping import Run

LOST = settings_by_name()["split-lost"]
SMALL = replace(settings_by_name()["split"], batches=(("0",), ("1",)), refreshes=(0, 1))


def run(scope: str) -> Run:
    """A `Run` in the initial state of the named scope."""
    bounds = settings_named(scope)
    assert bounds is not None
    return Run(build_model(scope, bounds, rules_of(scope)), of_ranges)


SPLITTING = ("f2 begins to read", "f2 refreshes", "f2 looks for a head", "f2's fence arrives")


def test_a_split_closes_the_head_that_another_frontend_opened() -> None:
    """[ROL-23, ROL-40] f1 writes a record.

    f2, which never wrote, seals that segment and splits r0.
    """
    walk = run("split")
    walk.take("f1.1 is sent", "f1.1 arrives", "f1.1 is answered", *SPLITTING)

    walk.take("f2 records a seal", "f2 reshapes")

    assert walk.variables["f2.work"] == Reshaping(0, is_done=True)
    assert walk.shown()["control plane lists"] == (
        "r0 sealed [0, 2) with s0 from 0 to 1; r1 active [0, 1); r2 active [1, 2)"
    )


def test_a_stale_frontend_writes_nothing_into_a_retired_range() -> None:
    """[ROL-41] f1's batch arrives after f2's split, and the fenced primary refuses it."""
    walk = run("split")
    walk.take("f1.1 is sent", *SPLITTING, "f2 records a seal", "f2 reshapes")

    walk.take("f1.1 arrives", "f1.1 is answered")

    assert isinstance(walk.variables["f1.1"], Failed)


def test_a_split_whose_seal_was_lost_leaves_an_orphaned_fence_that_a_coordinator_heals() -> None:
    """[HEA-15, RNG-15] The answer to f2's fence is lost, so s0 is fenced but not sealed.

    The coordinator seals it, and r0 stays active and unsplit.
    """
    walk = run("split-lost")
    walk.take("f1.1 is sent", *SPLITTING, "f2's fence is lost")
    assert walk.shown()["logs"] == "r0.s0: nothing, fenced"

    walk.take("a coordinator heals", "f2.1 is sent", "f2 looks for a head")

    assert walk.shown()["control plane lists"] == "r0 active [0, 2) with s0 from 0 to 0"


@pytest.mark.parametrize("delivery", [0, 1], ids=["lost", "unanswered"])
def test_a_split_whose_seal_got_no_answer_is_not_sent(delivery: int) -> None:
    """[ROL-48, S13, P9] The range stays whole, and the split can be tried again."""
    walk = run("split-lost")
    walk.take("f1.1 is sent", *SPLITTING)
    outcome = walk.outcomes("f2 records unheard")[delivery]
    walk.variables.update(zip(walk.steps["f2 records unheard"].writes, outcome.values, strict=True))

    assert not walk.outcomes("f2 reshapes")
    assert walk.outcomes("f2 looks for a head")


def test_a_split_whose_head_has_expired_meanwhile_is_not_sent() -> None:
    """[ROL-48, S13] The segment vanishes between f2's fence and its seal, so f2 gives up.

    The test imitates expiry by resetting the control plane to its initial state.
    """
    walk = run("split")
    walk.take("f1.1 is sent", *SPLITTING)
    walk.variables["control"] = run("split").variables["control"]

    walk.take("f2 records a seal")

    assert walk.variables["f2.work"] == Reshaping(0)
    assert not walk.outcomes("f2 reshapes")


def test_a_merge_closes_one_parent_after_the_other() -> None:
    """Frontend f1 opens a segment in r1 and in r2.

    f2 seals each in turn, and merges the ranges into r3.
    """
    walk = run("merge")
    walk.take("f1.1 is sent", "f1.2 is sent", *SPLITTING, "f2 records a seal")
    assert walk.shown()["f2.work"] == "heads closed: r1"

    walk.take("f2 looks for a head", "f2's fence arrives", "f2 records a seal", "f2 reshapes")

    assert str(walk.shown()["control plane lists"]).endswith("r3 active [0, 2)")


def test_a_split_without_a_fence_is_refused() -> None:
    """[RNG-9] f2 has not refreshed, so it misses f1's active segment.

    The control plane refuses its split.
    """
    walk = run("split")
    walk.take("f1.1 is sent", "f2 looks for a head", "f2 reshapes")

    assert walk.variables["f2.work"] == Reshaping(0)
    assert walk.shown()["f2 lists"] == "r0 active [0, 2)"


@pytest.mark.long
@pytest.mark.parametrize(
    "bounds",
    [
        SMALL,
        replace(SMALL, splits=(0,), reshapes=((), (1, 2))),
        replace(LOST, batches=(("0",), ())),
    ],
)
def test_the_search_counts_the_same_as_a_textbook_search(bounds: ScopeSettings) -> None:
    model = build_model("small", bounds)

    report, counted = search(model), textbook.search(model)

    assert (report.states, report.transitions, report.depth) == (
        counted.states,
        counted.transitions,
        counted.depth,
    )
    assert report.states > 100


def test_without_a_coordinator_an_orphaned_fence_stays() -> None:
    """[ROL-39, P2] The range takes no writes for ever, unless somebody splits it."""
    report = search(
        build_model("small", replace(settings_by_name()["split-again"], is_healed=False))
    )

    assert report.trace is not None
    assert report.trace.law.name == "a_closed_head_is_recorded_at_last"


def test_a_split_that_asks_the_cache_alone_cannot_be_tried_again() -> None:
    """[RNG-15, P9] With the defect D01, a split fences only a head that its own frontend has
    cached. It misses a segment that another frontend opened, so every try is refused.
    """
    settings = DEFECTS_BY_NAME["D01"].put_into("split-again")

    report = search(judged_by(settings, {"a_refused_reshape_can_be_tried_again"}))

    assert report.trace is not None
    assert report.trace.law.name == "a_refused_reshape_can_be_tried_again"


@pytest.mark.long_except(every=2)
@pytest.mark.parametrize("name", ["split-again", "merge-raft"])
def test_a_scope_has_its_pinned_size_and_all_invariants_hold(name: str) -> None:
    scope = scope_named(name)
    assert scope is not None

    report = search(scope.build())

    assert report.verdict == "holds"
    assert scope.size == Size(report.states, report.transitions, report.depth)


@pytest.mark.parametrize("name", ["spl", "split:", "split:tries", "split:tries=0", "merge:bits=2"])
def test_an_invalid_scope_name_gives_no_settings(name: str) -> None:
    assert settings_named(name) is None


def test_a_scope_name_can_encode_other_bounds() -> None:
    bounds = settings_named("split:faults=2,tries=3,segments=1,refreshes=0+1")

    assert bounds == replace(LOST, is_healed=False, faults=2, tries=3, segments=1)
