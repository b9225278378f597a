"""The invariants of single steps, the further steps of a run, and faults that last."""

from typing import get_args

import pytest

from malachi_model.checker.model.defects.target.catalogue import TARGET_DEFECTS
from malachi_model.checker.model.network.actions import Deliver, Fire, LoseDisk, Restart
from malachi_model.checker.model.network.further_steps import to_a_wrong_step
from malachi_model.checker.model.network.mixes import Dice
from malachi_model.checker.model.network.nodes import Roles
from malachi_model.checker.model.network.random_runs import play_script, play_seed, shrink
from malachi_model.checker.model.network.service import Serve
from malachi_model.checker.model.network.statements import ALL_INVARIANTS, statement_of
from malachi_model.checker.model.network.step_judge import (
    BY_ROLE,
    DURABLE,
    STEP_INVARIANTS,
    breach_in,
)
from malachi_model.checker.model.network.steps import difference
from malachi_model.reference.target import messages, store
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.events import Start, Tick
from malachi_model.reference.target.frontend import Frontend
from malachi_model.reference.target.messages import AddVnode, CheckDisk, Joined
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Disk
from malachi_model.reference.target.vnode import Vnode
from malachi_model.spec.clauses import TARGET, clauses
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Placement
from tests.support.target_edits import edited
from tests.support.target_stage import Stage, batch, either, kind

RECEIVED = {
    Store: messages.ToStore,
    Vnode: messages.ToVnode,
    Frontend: messages.ToFrontend,
    Coordinator: messages.ToCoordinator,
}


def first_breach(player):
    return next(filter(None, map(breach_in, player.played)), None)


def further_run(stage):
    tries = (to_a_wrong_step(stage.player.played, Roles(), Dice(seed)) for seed in range(20))
    return next(filter(None, tries))


@pytest.mark.parametrize("role", RECEIVED)
def test_each_event_of_a_role_has_an_invariant(role):
    assert {Start, Tick, *get_args(RECEIVED[role])} <= BY_ROLE[role].keys()
    assert DURABLE[role] == role.DURABLE


def test_each_clause_is_stated_by_an_invariant_of_a_step():
    stated = " ".join(each.__doc__ for each in STEP_INVARIANTS).replace("]", ",")
    missing = {it.id for it in clauses() if it.chapter == TARGET and f"{it.id}," not in stated}

    assert missing == {"TGT-36"}  # `a_wrong_request_is_refused` judges it
    assert all(ALL_INVARIANTS[each.__name__] is each for each in STEP_INVARIANTS)
    assert all(statement_of(each.__name__).clause for each in STEP_INVARIANTS)


@pytest.mark.parametrize("defect", TARGET_DEFECTS, ids=lambda each: each.name)
def test_a_seeded_defect_takes_a_wrong_step_and_the_true_roles_take_none(defect):
    if defect.clause != "TGT-36":
        assert first_breach(defect.play().player) is not None
    assert first_breach(defect.shown_in.play(Roles(), defect.name).player) is None


def test_messages_may_come_in_any_order_and_twice():
    check, joined = ("b1", CheckDisk(Disk("b1", 0))), ("v1", Joined())

    assert difference([joined, check, joined], [check, joined]) is None
    assert difference([check], [check, joined]) == "does not send Joined to v1"
    assert difference([check, joined], [check]) == "sends Joined to v1 without a cause"
    other = ("b1", CheckDisk(Disk("b1", 1)))
    assert difference([other], [check]) == "sends CheckDisk to b1 with a wrong `disk`"


def test_a_fenced_follower_that_confirms_is_noticed_though_no_record_is_lost():
    with edited("store", "    if copy.status is not Status.OPEN:\n", "    if not copy.is_sound:\n"):
        stage = Stage()
        stage.produce("a")
        late = stage.brokers()[2]
        stage.produce("b", hold=either(kind("Replicate", to=late), kind("Tail")))
        stage.roll(hold=kind("Tail"))
        assert first_breach(stage.player) is None

        stage.release(kind("Replicate"))

    assert first_breach(stage.player).invariant == "only_an_open_listed_copy_confirms"


def test_a_field_that_is_not_durable_is_noticed_at_the_crash(monkeypatch):
    monkeypatch.setattr(Vnode, "DURABLE", ("name", "ring", "disks", "entries"))
    stage = Stage()
    stage.begin(AddVnode("v2"), hold=kind("Handover"))

    stage.do(Restart("v1"))

    assert first_breach(stage.player).harm == "v1 loses its `handovers` in a crash"


def test_a_guard_against_a_repeated_message_is_tried_after_a_run_that_repeats_none():
    with edited("vnode", "    if vnode.ring:\n", "    if False:\n"):
        stage = Stage()
        stage.ask(AddVnode("v2"))
        stage.produce("a")
        assert first_breach(stage.player) is None

        actions = further_run(stage)
        again = play_script(stage.network.layout, actions)

    assert isinstance(actions[-1], Deliver)
    assert actions[-1].id.kind == "Handover"
    assert breach_in(again.player.played[-1]).invariant == "only_the_first_handover_is_stored"


def test_a_guard_for_a_suspicion_is_tried_after_a_run_that_has_none():
    with edited("coordinator", "if head.primary.broker in event.suspects:", "if False:"):
        stage = Stage()
        stage.produce("a")
        stage.coordinate(2)
        assert first_breach(stage.player) is None

        actions = further_run(stage)
        again = play_script(stage.network.layout, actions)

    assert isinstance(actions[-1], Fire)
    assert again.broken == {"a_coordinator_does_what_its_reports_call_for"}


@pytest.mark.slow
def test_a_wrong_step_is_shrunk_and_plays_again():
    with edited("jobs", "silence=job.silence if is_same else 0", "silence=0"):
        name = "a_job_goes_on_as_its_view_allows"
        short = shrink(next(run for run in map(play_seed, range(50)) if name in run.broken))
        again = play_script(short.player.network.layout, short.script)

    assert again.broken == {name}
    assert len(short.script) < 30


def test_a_wrong_step_is_reported_in_the_place_of_the_error_that_it_causes():
    def step(node, event):
        if any(copy.move < 0 for copy in node.copies.values()):
            raise ValueError("a negative move")
        after, sends = store.step(node, event)
        copies = after.copies.update(
            (key, replace(it, move=-1)) for key, it in after.copies.items()
        )
        return replace(after, copies=copies), sends

    broken = play_seed(1, Roles(store=step)).broken

    assert broken & {each.__name__ for each in STEP_INVARIANTS}


def test_a_frontend_that_waits_for_a_primary_that_is_cut_off_breaks_service():
    def breaches():
        found = []
        for seed in range(4):
            stage = Stage()
            stage.produce("a")
            plan = Serve(seed, ("t",), cuts_off_a_primary=True)
            found += play_script(stage.network.layout, [*stage.script, plan]).broken
        return found

    assert breaches() == []
    with edited("jobs", "silence=job.silence if is_same else 0", "silence=0"):
        assert "every_valid_request_succeeds" in breaches()


def test_a_produce_gets_past_a_lost_disk_that_is_the_only_one_not_suspected():
    """[TGT-24]"""
    stage = Stage()
    stage.do(LoseDisk("b1"))
    stage.tick("f1", suspects=("b2", "b3"))

    request = stage.begin(batch("a"))

    assert isinstance(stage.result(request), Placement)
    assert stage.segment().primary == stage.network.store_of("b1").disk
