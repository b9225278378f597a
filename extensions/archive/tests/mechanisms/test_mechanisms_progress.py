"""Liveness of rolls, refreshes and held batches, and the fairness that each needs.

A frontend *owes* a roll until that is *settled*, normally by the segment's seal. It *holds* a batch
that its own fence has overtaken. `FAIR` lists the rules that must run in the end, for each goal.
"""

from dataclasses import replace

import pytest

from malachi_model.checker.model.malachi.defects.defects import DEFECTS_BY_NAME
from malachi_model.checker.model.malachi.scopes.naming import model_named
from malachi_model.checker.rules.rules import REFERENCE, Rules, with_changes
from malachi_model.checker.search.breadth_first import search
from malachi_model.checker.search.model import Model
from malachi_model.extensions.archive.mechanisms.progress import FAIR
from malachi_model.extensions.archive.mechanisms.settings import ScopeSettings
from malachi_model.extensions.archive.scopes.building import build_model
from malachi_model.reference import refreshing
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.vocabulary import Offset, RangeId, Sequence

ALONE = ScopeSettings(batches=((1,), ()), faults=1, settles="owed rolls")
"""One frontend, one batch, one thing that fails."""


def settling(rules: Rules = REFERENCE, bounds: ScopeSettings = ALONE) -> Model:
    """A model of pending rolls that checks only liveness, so that nothing else fails first."""
    model = build_model("settling", bounds, rules)
    return replace(model, laws=(), step_laws=(), goals=(), expected_dead=frozenset())


def broken(model: Model) -> set[str]:
    """The names of the violated liveness properties, without their common prefix."""
    return {
        invariant.name.removeprefix("an_owed_roll_of_")
        for invariant in search(model).laws
        if invariant.verdict == "broken"
    }


def test_an_owed_roll_is_settled_in_the_end_whatever_fails_once() -> None:
    """[ROL-38, P1] The fence's answer, a refused batch or a resent fence settles the roll."""
    assert broken(settling()) == set()


@pytest.mark.long
def test_two_frontends_settle_the_rolls_they_owe() -> None:
    """[ROL-38, P1] Whoever is second finds the segment sealed and clears its roll."""
    assert broken(settling(bounds=ScopeSettings(settles="owed rolls"))) == set()


@pytest.mark.parametrize("rule", sorted(FAIR["owed rolls"]))
def test_a_roll_can_stay_pending_if_any_fairness_assumption_is_dropped(rule: str) -> None:
    """[ROL-38, P1] If this rule need never run, the roll can stay pending,
    though it could still settle.
    """
    model = settling()

    found = broken(replace(model, fair=model.fair - {rule}))

    assert "f1_is_settled_at_last" in found
    assert "f1_can_still_be_settled" not in found


def behind(rules: Rules = REFERENCE) -> Model:
    """A model of a frontend with stale metadata that checks only liveness."""
    model = model_named("renewing", rules)
    return replace(model, laws=(), step_laws=(), goals=(), expected_dead=frozenset())


LEAVES = "f2_leaves_a_stale_head_at_last"
READS = "f2_can_read_its_range_at_last"
HEARS = "an_answer_to_f2_1_makes_the_range_readable_at_last"


def recovered_silently(
    front: Frontend, range_id: RangeId, end: Offset, floor: Sequence
) -> Frontend:
    """A defect: a recovery learns the end, but leaves the range marked as unrecovered."""
    seeded = refreshing.seed_range_state(front, range_id, end, floor)
    return replace(seeded, unrecovered=front.unrecovered)


@pytest.mark.long
def test_a_frontend_that_is_behind_catches_up_in_the_end() -> None:
    """[RFR-30, RFR-32, P3, P6] One refresh, one recovery or one answered produce is enough."""
    assert broken(behind()) == set()


@pytest.mark.long
@pytest.mark.parametrize(
    ("rule", "stays"),
    [
        ("read", {LEAVES, READS}),
        ("install", {LEAVES, READS}),
        ("recover", {LEAVES, READS}),
        ("hear", {HEARS}),
    ],
)
def test_a_frontend_can_stay_stale_if_any_fairness_assumption_is_dropped(
    rule: str, stays: set[str]
) -> None:
    """[RFR-30, RFR-32, P3, P6] If this rule need never run, the goals in `stays` fail.

    A pending recovery blocks the next metadata read, so it fails the same goals as a missing
    refresh.
    """
    model = behind()

    assert broken(replace(model, fair=model.fair - {rule})) == stays


@pytest.mark.long
@pytest.mark.parametrize(
    ("rules", "stays"),
    [
        (with_changes(REFERENCE, DEFECTS_BY_NAME["D04"].changes), {LEAVES}),
        (with_changes(REFERENCE, DEFECTS_BY_NAME["D32"].changes), {HEARS}),
        (Rules(seed_range_state=recovered_silently), {READS}),
    ],
    ids=["D04", "D32", "silent"],
)
def test_a_frontend_that_keeps_stale_state_or_ignores_updates_never_catches_up(
    rules: Rules, stays: set[str]
) -> None:
    """[RFR-30, RFR-32, P3, P6, D04, D32] Each defect violates exactly one goal.

    D04 keeps a sealed segment as active after a refresh. With D32, an answered produce leaves the
    range unreadable.
    """
    assert broken(behind(rules)) == stays


@pytest.mark.long
def test_a_held_batch_is_answered_in_the_end() -> None:
    """[ROL-42, P4] The fence's answer or a timeout releases the batch, even if
    one message is lost.
    """
    assert broken(replace(model_named("holding"), laws=(), step_laws=())) == set()


@pytest.mark.long_except(every=4)
@pytest.mark.parametrize("rule", sorted(FAIR["held batches"]))
def test_a_batch_can_stay_held_if_any_fairness_assumption_is_dropped(rule: str) -> None:
    """[ROL-42, P4] If this rule need never run, a batch can wait for ever.

    The rule "plan" sends to a segment that is already open, so it needs the larger model with a
    second batch.
    """
    small = ScopeSettings(batches=((1,), ()), faults=1, settles="held batches")
    model = model_named("holding") if rule == "plan" else build_model("small", small)
    alone = replace(model, laws=(), step_laws=(), goals=())

    assert broken(alone) == set()
    assert broken(replace(alone, fair=alone.fair - {rule})) == {"no_batch_is_held_for_ever"}


def test_a_fence_that_is_never_sent_again_leaves_its_roll_owed_for_ever() -> None:
    """[ROL-38, P1, P7] The defect D44 never resends a fence, so after a loss no
    run settles the roll.
    """
    rules = with_changes(REFERENCE, DEFECTS_BY_NAME["D44"].changes)

    assert broken(settling(rules)) == {"f1_can_still_be_settled", "f1_is_settled_at_last"}
