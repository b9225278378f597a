"""The guarantees on which the proof relies are true in runs, and false for wrong roles.

A message's *guarantee* is what must be true when it is sent. `with_messages_judged` replays a run,
and checks that for each message. `stage.coordinate(n)` gives the coordinator n ticks.
"""

from dataclasses import replace

import pytest

from extensions.target.tests.support.target_stage import Stage
from malachi_model.checker.model.cases.case_types import Breaks, Heading
from malachi_model.extensions.target.model.invariants.guarantees import GUARANTEES
from malachi_model.extensions.target.model.invariants.statements import statement_of
from malachi_model.extensions.target.model.playing.stage import kind
from malachi_model.extensions.target.model.random.random_runs import (
    Run,
    play_script,
    play_seed,
    shrink,
    with_messages_judged,
)
from malachi_model.extensions.target.model.simulator.actions import LoseDisk
from malachi_model.extensions.target.model.target_cases import case_of_run, run_target_case
from malachi_model.reference.target.store import SMALL_TAIL_BYTES
from testbed.defects.target_edits import edited


def run_with_a_lost_large_tail():
    """A run in which the records that would heal a lost disk are held back in the network."""
    stage = Stage()
    stage.produce("a" * SMALL_TAIL_BYTES)
    stage.do(LoseDisk(stage.segment().primary.broker))
    stage.coordinate(16, hold=kind("Tail"))
    stage.coordinate(8)
    return Run(stage.player, ())


@pytest.mark.slow
def test_messages_of_every_kind_keep_their_guarantees_in_runs():
    """Eight random runs and a scripted one together send every message that has a guarantee."""
    sent = set()
    for plain in (run_with_a_lost_large_tail(), *map(play_seed, range(1, 9))):
        run = with_messages_judged(plain)
        assert not run.player.violations
        sent |= {type(each.message) for played in run.player.played for each in played.sent}

    assert {each for each in GUARANTEES if GUARANTEES[each]} <= sent


@pytest.mark.slow
def test_a_false_message_is_no_harm_and_a_case_about_it_plays_again():
    """The edit makes a store's inventory report a move number that is one too high.

    That violates no invariant, but it breaks the message's guarantee. The shrunk run, saved as a
    case, must break it again.
    """
    with edited(
        "store", "copy.size, copy.move)\n        for", "copy.size, copy.move + 1)\n        for"
    ):
        stage = Stage()
        stage.produce("a")
        stage.coordinate()
        run = play_script(stage.network.layout, stage.script)
        short = shrink(with_messages_judged(run))
        again = run_target_case(case_of_run(short, Heading("false")))

    assert not run.broken
    (violation,) = short.player.violations
    assert "Inventory" in violation.harm
    assert statement_of(violation.invariant).rule_id
    assert again.broken
    assert again.breaks_as_expected


def test_a_case_that_expects_a_retired_invariant_is_judged_by_the_promises():
    """An old saved case expects a violation of an invariant that no longer exists.

    Its harmless run still passes, with a note.
    """
    stage = Stage()
    stage.produce("a")
    case = case_of_run(play_script(stage.network.layout, stage.script), Heading("old"))

    result = run_target_case(replace(case, breaks=Breaks("an_inventory_is_true", 1)))

    assert result.breaks_as_expected
    assert "an_inventory_is_true is retired" in str(result.outcome)


def test_records_survive_the_loss_of_all_three_first_disks_in_turn():
    stage = Stage()
    stage.produce("a")
    first = stage.segment().replicas

    for place, disk in enumerate(first):
        stage.do(LoseDisk(disk.broker))
        stage.coordinate()
        # The premise of the theorem: healing has finished before the next disk is lost.
        for segment in stage.truth.listed():
            assert all(stage.truth.copy_on(each, segment) for each in segment.replicas)
        stage.produce(str(place))

    assert not {*first} & {*stage.segment(0).replicas}
    assert stage.values() == ["a", "0", "1", "2"]
    assert not with_messages_judged(Run(stage.player, ())).broken
