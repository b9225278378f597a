"""The guarantees on which the proof relies are true in runs, and false for wrong roles."""

import pytest

from malachi_model.checker.model.network.actions import LoseDisk
from malachi_model.checker.model.network.guarantees import GUARANTEES
from malachi_model.checker.model.network.random_runs import (
    MESSAGES_EVERY,
    Run,
    play_script,
    play_seed,
    shrink,
    with_messages_judged,
)
from malachi_model.checker.model.network.scope_runs import model_of_run
from malachi_model.checker.model.network.statements import statement_of
from tests.support.target_edits import edited
from tests.support.target_stage import Stage


@pytest.mark.slow
def test_messages_of_every_kind_keep_their_guarantees_in_random_runs():
    sent = set()
    for seed in range(1, 9):
        run = with_messages_judged(play_seed(seed))
        assert not run.player.breaches, seed
        sent |= {type(each.message) for played in run.player.played for each in played.sent}

    assert {each for each in GUARANTEES if GUARANTEES[each]} <= sent


@pytest.mark.slow
def test_a_random_run_fails_for_a_false_message_that_harms_nobody_yet():
    with edited(
        "store", "copy.size, copy.move)\n        for", "copy.size, copy.move + 1)\n        for"
    ):
        runs = (play_seed(MESSAGES_EVERY * number) for number in range(10))
        failed = next(run for run in runs if "each_message_keeps_its_guarantee" in run.broken)
        short = shrink(failed)
        again = play_script(short.player.network.layout, short.script)

    (breach,) = short.player.breaches
    assert "Inventory" in breach.harm
    assert statement_of(breach.invariant).clause
    assert len(short.script) < len(failed.script)
    assert again.broken == short.broken
    assert [law.name for law in model_of_run("run", short, []).laws] == [breach.invariant]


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
