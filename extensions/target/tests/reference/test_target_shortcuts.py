"""Runs in which the repaired protocol does harm once the shortcuts of its model are gone.

The target protocol survives each. The stage judges every step, and `serve` demands liveness.

`brokers()` lists a segment's replicas with the primary first, `coordinate()` lets failover and
healing run, and `values()` is what a new consumer reads. A `Placement` has a batch's range and its
first and last offset.
"""

import pytest

from extensions.target.tests.support.target_stage import ROOT, Stage, batch, either, kind
from malachi_model.extensions.target.model.simulator.actions import (
    DamageCopy,
    LoseDisk,
    Restart,
    Stop,
)
from malachi_model.reference.target.messages import (
    AddVnode,
    Commit,
    Committed,
    GetCommitted,
    Roll,
    Unavailable,
)
from malachi_model.reference.target.values import Policy
from malachi_model.spec.commands import CreateTopic, DeleteTopic
from malachi_model.spec.replies import Created, Ok
from malachi_model.spec.vocabulary import Cursor, Placement, RangeId


@pytest.fixture
def stage():
    """Three brokers and three replicas. After the test, liveness is required."""
    made = Stage()
    yield made
    made.serve()


@pytest.mark.parametrize("repairs", [True, False], ids=["with-healing", "left-to-the-audit"])
def test_a_replica_set_does_not_shrink_to_the_one_broker_that_is_up(stage, repairs):
    """With only b1 up, no segment opens. The later one has all three brokers, and survives b1."""
    stage.do(Stop("b2"))
    stage.do(Stop("b3"))
    stage.tick("f1")

    assert stage.produce("a") == Unavailable()
    assert stage.truth.log(ROOT).segments == ()

    stage.do(Restart("b2"))
    stage.do(Restart("b3"))
    if repairs:
        stage.coordinate()
    assert isinstance(stage.produce("b"), Placement)
    assert sorted(stage.brokers()) == ["b1", "b2", "b3"]
    stage.do(Stop("b1"))
    assert stage.values("f2")[-1] == "b"


def test_a_produce_during_another_frontends_roll_lands_in_a_listed_segment(stage):
    """The frontend f2 has fenced the segment, but its seal is delayed while f1 writes twice.

    The late seal must hide neither record.
    """
    stage.produce("a")
    roll = stage.begin(Roll(ROOT), "f2", hold=kind("RecordSeal"))

    assert stage.produce("b") == Placement(ROOT, 1, 1)
    assert stage.produce("c") == Placement(ROOT, 2, 2)

    stage.release()
    stage.coordinate()
    assert stage.result(roll) == Ok()
    assert stage.values("f2") == ["a", "b", "c"]


def test_a_commit_through_a_stale_ring_reaches_the_new_vnode(stage):
    """The topic moves to the vnode v2 without f1's knowledge.

    A commit through f1 still lands there.
    """
    stage.produce("a")
    assert stage.ask(AddVnode("v2"), "f2") == Ok()

    assert stage.ask(Commit("g", ROOT, Cursor(0, 1))) == Ok()

    assert stage.ask(GetCommitted("g", ROOT), "f2") == Committed(Cursor(0, 1))
    assert "t" not in stage.network.nodes["v1"].entries


def test_the_ids_of_a_deleted_topic_move_with_its_name(stage):
    """A deleted topic is created again on another vnode, and must not reuse the range id 0."""
    stage.produce("a")
    stage.ask(DeleteTopic("t"))
    stage.coordinate()
    stage.ask(AddVnode("v2"))

    assert stage.ask(CreateTopic("t", 2), "f2") == Created((RangeId("t", 1),))
    assert stage.produce("b", "f2") == Placement(RangeId("t", 1), 0, 0)


@pytest.mark.parametrize("hold", [kind("Handover"), None], ids=["between", "stale-ring"])
def test_the_sweep_spares_a_topic_that_moves_to_another_vnode(stage, hold):
    """While the topic moves to v2, the coordinator finds it at no vnode that it knows.

    It must not delete the copies as orphans. `kind("Nothing")` matches no message.
    """
    stage.produce("a")
    stage.begin(AddVnode("v2"), hold=hold)

    stage.coordinate(hold=either(kind("Moved", to="c1"), hold or kind("Nothing")))

    stage.release()
    assert stage.values("f2") == ["a"]


def test_a_frontend_with_the_old_ring_still_serves_a_topic_that_has_moved(stage):
    stage.produce("a")
    stage.ask(AddVnode("v2"), "f2")
    stage.tick("f1")

    assert stage.produce("b") == Placement(ROOT, 1, 1)
    assert stage.values() == ["a", "b"]


@pytest.mark.parametrize("fault", ["disk", "damage"])
def test_a_primary_that_has_lost_its_copy_gives_no_offset_twice(stage, fault):
    stage.produce("a")
    primary = stage.brokers()[0]
    stage.do(LoseDisk(primary) if fault == "disk" else DamageCopy(primary, stage.segment().id))

    assert stage.produce("b") == Placement(ROOT, 1, 1)

    stage.roll()
    assert stage.values() == ["a", "b"]


def test_a_blank_follower_and_a_lagging_one_seal_no_record_out(stage):
    """Only the unreachable primary still has "a": one follower missed it, and one lost its disk.

    The followers must not seal the segment without it. Once the primary is back, the seal includes
    it.
    """
    stage.produce("x")
    primary, holder, lagging = stage.brokers()
    stage.produce("a", lose=kind("Replicate", to=lagging))
    stage.do(LoseDisk(holder))

    stage.coordinate(suspects=[primary], lose=kind(None, to=primary))
    assert stage.segment(0).seal is None

    stage.coordinate()
    assert stage.segment(0).seal.end == 2
    assert stage.values() == ["x", "a"]


def test_a_primary_that_has_lost_its_fence_acknowledges_nothing_above_the_seal(stage):
    """After f2 seals the segment, damage destroys the primary's fenced copy.

    The frontend f1 still writes there, and its batch must end up in a new segment.
    """
    stage.produce("a")
    stage.roll("f2")
    stage.do(DamageCopy(stage.brokers()[0], stage.segment().id))

    assert stage.produce("b") == Placement(ROOT, 1, 1)

    assert stage.segment().start == 1
    assert stage.values("f2") == ["a", "b"]


def test_a_roll_does_not_seal_at_the_end_of_a_primary_that_has_lost_its_tail(stage):
    stage.produce("a")
    stage.produce("b")
    stage.do(DamageCopy(stage.brokers()[0], stage.segment().id))

    assert stage.roll() == Ok()

    assert stage.segment().seal.end == 2


def test_healing_fills_a_short_and_a_damaged_copy_before_the_last_good_one_stops():
    """The third copy misses a record, and later the first is damaged.

    Both are healed, so the records are still readable when the second broker stops.
    """
    stage = Stage(brokers=4)
    stage.produce("x")
    first, second, third = stage.brokers()
    stage.produce("a", lose=kind("Replicate", to=third))
    stage.roll(lose=kind(None, to=third))
    stage.coordinate()
    stage.do(DamageCopy(first, stage.segment().id))
    stage.coordinate()

    stage.do(Stop(second))

    assert stage.values("f2") == ["x", "a"]
    stage.serve()


def test_healing_keeps_the_racks_of_a_hard_policy():
    """The replica in rack b stops, and must move within that rack to survive the loss of rack a."""
    stage = Stage(brokers=4, racks="abab", replicas=2, default_policy=Policy("rack", 2))
    stage.produce("a")
    stage.roll()
    (in_rack_b,) = {"b2", "b4"} & set(stage.brokers())
    stage.do(Stop(in_rack_b))
    stage.coordinate()

    stage.do(Stop("b1"))
    stage.do(Stop("b3"))

    assert stage.values("f2") == ["a"]


def test_a_reader_is_served_while_the_primary_is_always_one_batch_ahead(stage):
    """Each read happens while one batch is not yet replicated, and gets just the earlier ones."""
    stage.do(Stop("b3"))
    stage.tick("f1", "f2")
    stage.produce("a")
    acknowledged = ["a"]

    for value in "bcd":
        stage.begin(batch(value), hold=kind("Replicate"))
        assert stage.values("f2") == acknowledged
        stage.release()
        acknowledged.append(value)


def test_a_primary_that_reaches_everybody_but_its_followers_is_replaced():
    stage = Stage()
    stage.produce("a")
    primary, *followers = stage.brokers()
    stage.is_cut = lambda each: (
        primary in (each.sender, each.to) and not {each.sender, each.to}.isdisjoint(followers)
    )

    assert isinstance(stage.produce("b"), Placement)
    assert isinstance(stage.produce("c"), Placement)

    assert stage.brokers()[0] != primary
    assert stage.values("f2") == ["a", "b", "c"]


def test_the_retry_of_a_client_is_a_new_record(stage):
    """The first reply is lost. Producers are not idempotent, so the retry is stored again."""
    stage.begin(batch("a"), lose=kind("Response"))

    assert stage.produce("a") == Placement(ROOT, 1, 1)

    assert stage.values() == ["a", "a"]


def test_a_frontend_that_starts_while_its_vnode_is_silent_denies_nothing(stage):
    """A restarted frontend without metadata says "unavailable", not "no such topic"
    or "no commit".
    """
    stage.produce("a")
    stage.ask(Commit("g", ROOT, Cursor(0, 1)))
    stage.do(Restart("f1"))

    assert stage.produce("b", lose=kind(None, to="v1")) == Unavailable()
    assert stage.ask(GetCommitted("g", ROOT), lose=kind(None, to="v1")) == Unavailable()

    assert stage.ask(GetCommitted("g", ROOT)) == Committed(Cursor(0, 1))
