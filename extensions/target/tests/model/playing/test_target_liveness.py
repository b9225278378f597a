"""When the target must be live, and which choices liveness leaves to an implementation.

`Stage(n)` is a cluster of n brokers, and a *head* is an active segment. The step
`Serve(seed, topics)` ends the faults and checks liveness. A run's `was_due` says whether liveness
was required, and `broken` names the violated invariants. `edited(module, old, new)` alters a role.
"""

from dataclasses import replace

import pytest

from extensions.target.tests.support.target_stage import ROOT, Stage, batch, kind
from malachi_model.extensions.target.model.playing.deadlines import BACKLOG_ROUNDS
from malachi_model.extensions.target.model.playing.liveness import Serve
from malachi_model.extensions.target.model.playing.liveness_driver import Driver
from malachi_model.extensions.target.model.random.random_runs import (
    play_script,
    play_seed,
    serve_after,
)
from malachi_model.extensions.target.model.simulator.actions import (
    DamageCopy,
    LoseDisk,
    Restart,
    Stop,
)
from malachi_model.extensions.target.model.simulator.nodes import Roles
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target import store
from malachi_model.reference.target.events import Tick
from malachi_model.reference.target.messages import (
    CheckHealth,
    Produce,
    Replicate,
    RetireBroker,
    Roll,
)
from malachi_model.reference.target.values import Policy
from malachi_model.spec.commands import SplitRange
from testbed.defects.target_edits import edited
from tests.support.harness.sampling import sample_and_sweep

UNSERVED = {"every_valid_request_succeeds"}


def served(stage, **plan):
    """Replay the stage's script, then check liveness. Return the run."""
    return play_script(stage.network.layout, [*stage.script, Serve(0, ("t",), **plan)])


def two_dead_brokers():
    """Two of five brokers die, and they are those that the first head would prefer."""
    rehearsal, stage = Stage(5), Stage(5)
    rehearsal.produce("a")
    for broker in rehearsal.brokers()[:2]:
        stage.do(Stop(broker, is_final=True))
    for _ in range(3):
        stage.tick("f1")
    return stage


def head_on_replaced_disks():
    """A cluster in which a produce begins just after two of three disks were replaced."""
    stage = Stage()
    stage.do(LoseDisk("b1"))
    stage.do(LoseDisk("b2"))
    stage.begin(batch("a"))
    return stage


@pytest.mark.parametrize("is_healed", [False, True])
@pytest.mark.parametrize("fault", ["blank", "dead", "damaged"])
def test_liveness_is_required_after_a_second_loss_only_if_the_first_was_healed(fault, is_healed):
    """Two of a segment's three replicas fail in turn.

    Without healing between, no majority is left.
    """
    stage = Stage(5)
    stage.produce("a")
    segment = stage.segment().id
    for broker in stage.brokers()[:2]:
        faults = {"blank": LoseDisk(broker), "dead": Stop(broker, is_final=True)}
        stage.do(faults.get(fault, DamageCopy(broker, segment)))
        stage.coordinate(8 if is_healed else 0)

    run = serve_after(stage.network.layout, stage.script)

    assert (run.was_due, run.broken) == (is_healed, set())


def test_copies_that_the_protocol_gives_up_by_itself_excuse_nothing():
    """The edited store marks its open copies as damaged at a restart, and two brokers restart.

    No fault has destroyed a copy, so liveness is still required, and fails.
    """
    stage = Stage()
    stage.produce("a")
    with edited(
        "store",
        "segment_id: replace(copy, status=Status.FENCED)",
        "segment_id: replace(copy, status=Status.DAMAGED)",
    ):
        stage.do(Restart("b1"))
        stage.do(Restart("b2"))

        assert served(stage).broken == UNSERVED


@pytest.mark.slow
@pytest.mark.parametrize("replicas", [2, 3])
def test_a_storm_of_empty_tails_breaks_no_promise(replicas):
    """Eight rolls ask the primary for a record that only it has, and it loses its disk first.

    The requests reach the empty disk, and the messages that follow must violate nothing. Liveness
    is required only with three replicas, where a majority is left.
    """
    stage = Stage(replicas=replicas)
    stage.begin(batch("a"), lose=kind("Replicate"))
    primary, _, *others = stage.brokers()
    stage.is_cut = lambda message: message.to in others
    for _ in range(8):
        stage.begin(Roll(ROOT), hold=kind("SendTail"))
    stage.do(LoseDisk(primary))

    run = served(stage)

    assert (run.was_due, run.broken) == (replicas == 3, set())


def test_a_dead_broker_does_not_return():
    stage = Stage()
    stage.do(Stop("b1", is_final=True))

    assert not any(map(stage.network.is_possible, [Restart("b1"), LoseDisk("b1")]))


@pytest.mark.parametrize("story", ["restart", "all suspected", "replaced disks"])
def test_disks_that_were_lost_before_a_head_was_proposed_excuse_nothing(story):
    """Two disks are gone before the first produce, and the frontend's suspicions are no help.

    No segment has lost a copy, so the protocol must find working disks and serve.
    """
    stage = head_on_replaced_disks() if story == "replaced disks" else two_dead_brokers()
    if story == "restart":
        stage.do(Restart("f1"))
    if story == "all suspected":
        stage.tick("f1", suspects=stage.network.layout.brokers)
    stage.begin(batch("a"))

    run = served(stage)

    assert (run.was_due, run.broken) == (True, set())


@pytest.mark.parametrize("has_answered", [False, True])
def test_losses_under_a_proposed_head_excuse_only_that_very_head(has_answered):
    """Two of three disks are lost while the vnode probes them for a new segment.

    If they had already answered `Present`, the segment opens on them, and loses its guarantees (it
    is `forfeited`). Otherwise it opens on their replacements, and liveness is required.
    """
    stage = Stage()
    stage.begin(batch("a"), hold=kind("Present" if has_answered else "Probe"))
    stage.do(LoseDisk("b1"))
    assert not stage.player.losses.allows("b2")
    stage.do(LoseDisk("b2"))
    stage.release()

    run = served(stage)

    assert run.player.losses.forfeited == ({stage.segment(0).id} if has_answered else set())
    assert (run.was_due, run.broken) == (not has_answered, set())


def test_a_placement_that_ignores_warnings_is_harm():
    """The edited placement ignores suspicions, and so keeps choosing the two dead brokers."""
    with edited("placement", "[*chosen, broker], suspects,", "[*chosen, broker], (),"):
        stage = two_dead_brokers()
        stage.begin(batch("a"))

        assert served(stage).broken == UNSERVED


def test_a_vnode_that_never_learns_of_a_new_disk_is_harm():
    """The edited vnode ignores reports of replaced disks, and so keeps probing the lost ones."""
    with edited("vnode", "if vnode.disks.get(message.old.broker) != message.old:", "if True:"):
        assert served(head_on_replaced_disks()).broken == UNSERVED


def test_liveness_is_not_required_if_live_brokers_retire_before_dead_ones_are_suspected():
    """With b4 and b5 dead, b1 and b2 retire. Only one of the three remaining brokers is alive."""
    stage = Stage(brokers=5)
    for broker in ("b4", "b5"):
        stage.do(Stop(broker, is_final=True))
    for broker in sorted(set(stage.network.layout.brokers) - stage.network.dead)[:2]:
        stage.ask(RetireBroker(broker))

    run = served(stage)

    assert (run.was_due, run.broken) == (False, set())


def test_a_consume_has_to_get_through_a_long_parent_on_limited_links():
    """After a split, one half's consumer has to skip 50 records of the other half over slow links.

    With the edit, that progress no longer restarts its timeout.
    """
    stage = Stage()
    stage.ask(Produce("t", batch("a").records * 50))
    stage.ask(SplitRange(ROOT))

    assert served(stage, limits_links=True).broken == set()
    with edited("consuming", "page=page, ticks=0", "page=page"):
        assert served(stage, limits_links=True).broken == {"repeated_consumes_make_progress"}


@pytest.mark.parametrize(
    ("produces", "broken"), [(0, set()), (1, {"each_copy_of_a_head_catches_up"})]
)
def test_a_head_may_keep_a_fenced_follower_only_while_that_lacks_no_record(produces, broken):
    """A restart fences a follower's copy, and the edited coordinator does not seal the segment.

    That is a violation only if a later record is produced, which the follower can never get.
    """
    stage = Stage()
    stage.produce("a")
    stage.do(Restart(stage.brokers()[1]))
    for _ in range(produces):
        stage.produce("b")

    assert served(stage, busy_rounds=0).broken == set()
    with edited("coordinator", "report.status is not Status.OPEN:", "False:"):
        assert served(stage, busy_rounds=0).broken == broken


def test_healing_may_wait_for_the_grace_period():
    """The grace period is twice the usual deadline for healing, and the late move still passes."""
    stage = Stage(4, grace=2 * BACKLOG_ROUNDS)
    stage.produce("a")
    stage.do(Stop(stage.brokers()[0], is_final=True))

    run = served(stage)

    assert (run.was_due, run.broken) == (True, set())
    assert next(run.player.truth.listed()).moves == 1


@pytest.mark.parametrize(("asked", "broken"), [("1 + job.ticks", set()), ("1", UNSERVED)])
def test_a_consume_may_ask_one_replica_first_but_not_only_that(asked, broken):
    """The first replica is dead. Asking one more at each tick passes, and asking only it fails."""
    stage = Stage()
    stage.produce("a")
    stage.roll()
    stage.do(Stop(stage.brokers()[0], is_final=True))

    with edited("consuming", "in segment.replicas)", f"in segment.replicas[: {asked}])"):
        assert served(stage).broken == broken


def with_sealed_segments(count, **settings):
    stage = Stage(**settings)
    for _ in range(count):
        stage.produce("a")
        stage.roll()
    return stage


@pytest.mark.slow
def test_a_long_backlog_may_heal_through_the_smallest_window():
    stage = with_sealed_segments(70, healing_window=1, healing_patience=1)
    stage.do(LoseDisk("b2"))

    run = served(stage, demands_causes=False)

    assert (run.was_due, run.broken) == (True, set())


@pytest.mark.slow
@pytest.mark.parametrize(("forgotten", "broken"), [(None, set()), (3, {"healing_finishes"})])
def test_healing_may_take_one_segment_after_the_other_but_forget_none(forgotten, broken):
    stage = with_sealed_segments(BACKLOG_ROUNDS)
    stage.do(LoseDisk("b1"))
    heal = "heal(coordinator, topic, segment, event.suspects)"
    one = f"if segment.id.seq != {forgotten} and (work := [*{heal}]): yield from work; return"

    with edited("coordinator", f"yield from {heal}", one):
        run = served(stage)

    assert run.broken == broken
    assert run.was_due or broken


@pytest.mark.slow
def test_retention_may_remove_one_segment_after_the_other():
    policy = Policy(retention=RetentionPolicy(max_bytes=0))
    stage = with_sealed_segments(BACKLOG_ROUNDS + 10, default_policy=policy)

    with edited("coordinator", "sealed[count - 1].id", "sealed[0].id"):
        run = served(stage)

    assert (run.was_due, run.broken) == (True, set())


def test_a_lost_transfer_may_wait_for_as_long_as_the_settings_say():
    stage = with_sealed_segments(1, healing_patience=2 * BACKLOG_ROUNDS)
    stage.do(Stop("c2"))
    stage.do(LoseDisk("b1"))
    stage.coordinate(2, lose=kind("Tail"))

    run = served(stage)

    assert (run.was_due, run.broken) == (True, set())


@pytest.mark.slow
@sample_and_sweep("count", 100, 2_000)
def test_the_reference_answers_each_request_within_its_round(count, monkeypatch):
    """The liveness check allows a request several rounds of ticks, but the reference needs only
    one.

    `noting` asserts that each time the check is about to demand a result.
    """
    demand = Driver.demand_success

    def noting(liveness, request, *others, **named):
        # A request may still be open only if a majority is missing, in the cluster or for some
        # segment.
        call = liveness.truth.calls[request]
        waits_for_the_dead = call.operation == CheckHealth() and liveness.dead
        losses, segments = liveness.player.losses, liveness.truth.listed()
        if liveness.is_due and call.result is None and not waits_for_the_dead:
            too_few = len(liveness.live & liveness.truth.in_service()) < losses.majority
            assert too_few or not all(losses.has_majority(it, liveness.dead) for it in segments)
        return demand(liveness, request, *others, **named)

    monkeypatch.setattr(Driver, "demand_success", noting)

    assert sum(play_seed(seed).was_due for seed in range(count)) > 0.9 * count


def test_a_primary_may_replicate_at_its_tick():
    """This store holds back each `Replicate` until its next tick, which is slow but still live."""
    waiting = {}

    def step(node, event):
        if isinstance(event, Tick):
            return node, tuple(waiting.pop(node.disk, ()))
        after, sends = store.step(node, event)
        later = [each for each in sends if isinstance(each.message, Replicate)]
        waiting.setdefault(node.disk, []).extend(later)
        return after, tuple(each for each in sends if each not in later)

    run = serve_after(Stage().network.layout, [], replace(Roles(), store=step))

    assert (run.was_due, run.broken) == (True, set())
