"""A saved run names what its faults hit, so that it means the same after a reordering.

The records a0 and c3 go to different ranges, and "(2)" aims a fault at the second matching message.
A step's *footprint* notes which segments it and its faults touched. `unmet` has the faults that
found nothing to hit.
"""

import pytest

from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.random.footprints import (
    have_stopped_alike,
    partial_produces,
)
from malachi_model.checker.model.malachi.random.player import Player
from malachi_model.checker.model.malachi.random.shrinking import script_of
from malachi_model.checker.model.malachi.scopes.naming import name_of_run, settings_named
from malachi_model.checker.rules.repairs import rules_with
from malachi_model.reference import producing

RULES = rules_with(frozenset())


def played(*steps):
    """Split the root range on three brokers, play the steps, and return the player."""
    script = Script(
        brokers=3, replicas=3, messages="apart", steps=("1: f1 splits r0 at once", *steps)
    )
    return Player(script, RULES).play_script()


def replayed_in_reverse(player, monkeypatch):
    """Play the saved form of a run on rules that take a produce's ranges in descending order."""
    route = producing.route
    monkeypatch.setattr(producing, "route", lambda *given: route(*given)[::-1])
    saved = settings_named(name_of_run(script_of(player), ())).script
    return Player(saved, RULES).play_script()


@pytest.mark.parametrize(
    "steps",
    [
        ["2: f1 produces a0 c3 and waits, but it misses b2 (2)"],
        ["2: f1 produces a0 c3 at once, but the batch is lost"],
        ["2: f1 produces a0 c3", "2: goes on with message 2, but the batch is lost"],
    ],
)
def test_a_saved_fault_hits_the_same_batch_in_any_order(steps, monkeypatch):
    """A fault hits one of two batches. Replayed in the opposite order, it hits the same segment."""
    player = played(*steps)

    again = replayed_in_reverse(player, monkeypatch)

    assert not again.unmet
    assert again.footprints[len(steps)].faults == player.footprints[len(steps)].faults != []
    assert again.disks == player.disks


def test_an_act_on_one_segment_needs_no_name():
    """With only one batch, the saved step gets no suffix such as "for r1.s0"."""
    step = "2: f1 produces a0 and waits, but it misses b2"

    assert script_of(played(step)).steps[1] == step


def test_a_fault_for_a_segment_that_the_step_does_not_touch_is_unmet():
    """The record a0 goes to r1, so a fault for r2.s0 has nothing to hit."""
    assert played("2: f1 produces a0 and waits, but it misses b2 for r2.s0").unmet


def test_a_produce_that_fails_after_other_ranges_makes_another_run(monkeypatch):
    """A produce stops at the lost batch c3.

    It has stored a0 by then, but not in the reversed order.
    """
    player = played("2: f1 produces a0 c3 and waits, but the batch is lost (2)")
    reached = partial_produces(player.footprints)

    again = replayed_in_reverse(player, monkeypatch)

    assert not again.unmet
    assert have_stopped_alike(reached, reached)
    assert not have_stopped_alike(reached, partial_produces(again.footprints))
