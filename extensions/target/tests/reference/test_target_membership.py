"""Brokers that join, retire or stay away, one step of a vnode or coordinator at a time.

The cluster begins with b1 to b3. `listing(view)` is a vnode, and `opened(node, *suspects)` has it
open a segment. `informed(view, reports)` is a coordinator, and `acts(node, *suspects)` is what it
orders at a tick. `report(move=1)` is a complete copy that is ready for the segment's first move,
`MoveReplica(segment, 0, old, new)`.
"""

import pytest

from extensions.target.tests.support.target_nodes import (
    BOTH,
    WHOLE,
    acts,
    answer,
    informed,
    listing,
    opened,
    report,
)
from extensions.target.tests.support.target_values import (
    B1,
    B2,
    B3,
    B4,
    NOW,
    ROOT,
    S0,
    SETTINGS,
    P,
    Q,
    sealed,
    to_all,
    topic,
)
from malachi_model.reference.target import brokers
from malachi_model.reference.target.events import Tick
from malachi_model.reference.target.messages import (
    AddBroker,
    AddVnode,
    Decided,
    Formatted,
    Forward,
    ListCopies,
    ListTopics,
    Members,
    Moved,
    MoveReplica,
    NoSuchBroker,
    RetireBroker,
    Send,
    TooFewBrokers,
    View,
)
from malachi_model.reference.target.values import Disk, Membership, Policy, RequestId
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import AlreadyExists, InsufficientDomains, Ok
from malachi_model.spec.values import replace

JOINED = Membership(Map({B4: Map()}))
REPLACED = replace(JOINED, retired=frozenset({"b1"}))


def results(node, *changes):
    """Send membership changes to a vnode, and return the result of each."""
    messages = [Forward(RequestId("o", number), each) for number, each in enumerate(changes)]
    return [answer(node, message).result for message in messages]


def test_a_head_gets_a_new_broker_and_never_a_retired_one():
    """[TGT-23, TGT-58] After b4 replaces b1, even a restarted vnode that is warned of all others
    does not use b1.
    """
    node = listing(topic())

    assert results(node, AddBroker(B4), RetireBroker("b1")) == [Ok(), Ok()]
    node.restarts()

    assert set(opened(node, "b2", "b3", "b4").topic.logs[ROOT].head.replicas) == {B2, B3, B4}
    assert [to for to, _ in node.on(Tick(NOW))] == ["b2", "b3", "b4"]


def test_the_attributes_of_a_new_broker_count_for_placement():
    """[TGT-58] The policy needs two racks, and there is only one until b4 joins in rack b."""
    one_rack = Map((disk.broker, Map(rack="a")) for disk in SETTINGS.first_disks)
    node = listing(topic(), attributes=one_rack, default_policy=Policy("rack", 2))
    assert opened(node).result == InsufficientDomains(1, 2)

    results(node, AddBroker(B4, Map(rack="b")))

    assert B4 in opened(node).topic.logs[ROOT].head.replicas


@pytest.mark.parametrize(
    ("change", "result"),
    [
        (AddBroker(B4), Ok()),
        (RetireBroker("b1"), Ok()),
        (AddBroker(B1), AlreadyExists()),
        (AddBroker(B2), AlreadyExists()),
        (AddBroker(Disk("b4", 1)), AlreadyExists()),
        (AddBroker(B4, Map(rack="a")), AlreadyExists()),
        (RetireBroker("b9"), NoSuchBroker()),
        (RetireBroker("b2"), TooFewBrokers()),
    ],
)
def test_a_repeated_or_refused_change_leaves_the_brokers(change, result):
    """[TGT-58] After b4 has replaced b1, exact repeats succeed and all else here is refused."""
    node = listing()

    assert results(node, AddBroker(B4), RetireBroker("b1"), change)[-1] == result
    assert node.state.membership == REPLACED


def test_a_membership_keeps_enough_brokers_for_a_replica_set():
    """[TGT-58] Of four brokers, one may retire, but not two, since a segment needs three.

    This calls `apply` directly, because a vnode has a second check that gives the same refusal.
    """
    assert brokers.apply(SETTINGS, JOINED, RetireBroker("b1")) == REPLACED
    assert brokers.apply(SETTINGS, REPLACED, RetireBroker("b2")) == TooFewBrokers()


def test_a_retired_newcomer_cannot_join_again():
    """[TGT-58]"""
    changes = AddBroker(B4), RetireBroker("b4"), AddBroker(B4)

    assert results(listing(), *changes) == [Ok(), Ok(), AlreadyExists()]


def test_a_refused_change_stays_refused_when_its_message_arrives_again():
    """[TGT-58] Retiring b1 is refused, and would be possible after b4 joins.

    A duplicate still gets the first answer, even after a restart. Once its client has made a newer
    request, it is ignored.
    """
    node, retirement = listing(), Forward(P, RetireBroker("b1"))
    node.gets(retirement)
    node.gets(Forward(Q, AddBroker(B4)))
    node.restarts()
    assert answer(node, retirement) == Decided(P, TooFewBrokers())

    node.gets(Forward(RequestId("p", 2), AddBroker(B4)))
    assert node.ignores(retirement)


def test_one_vnode_decides_and_tells_the_others_and_the_coordinators():
    """[TGT-58, TGT-59] Only v1 changes the membership, so v2 redirects the request.

    Then v1 tells v2 at once and at each tick, and tells a coordinator when it polls.
    """
    node, change = listing(first_ring=BOTH), Forward(P, AddBroker(B4))
    news = Send("v2", Members(JOINED))

    assert answer(listing(name="v2", first_ring=BOTH), change) == Moved(P, BOTH)
    assert node.gets(change) == [Send("f1", Decided(P, Ok())), news]
    assert news in node.on(Tick(NOW))
    assert node.gets(ListTopics(BOTH), "c1") == [Send("c1", Members(JOINED))]


def test_a_membership_brings_back_no_retired_broker_and_no_lost_disk():
    """[TGT-59] The vnode learns that b4 has a new disk and b1 has retired.

    Late `Members` undo neither.
    """
    node, new = listing(name="v2", first_ring=BOTH), Disk("b4", 1)
    node.gets(Members(JOINED), "v1")
    node.gets(Formatted(B4, new), "b4")
    node.gets(Members(REPLACED), "v1")

    assert node.ignores(Members(JOINED), "v1")
    assert node.ignores(Members(REPLACED), "v1")
    assert node.state.disks["b4"] == new


def test_a_vnode_that_has_not_joined_takes_no_membership():
    """[TGT-59]"""
    assert listing(name="v2").ignores(Members(JOINED), "v1")


def test_a_new_vnode_gets_the_membership_with_its_handover():
    """[TGT-33, TGT-59]"""
    old, new = listing(), listing(name="v2")
    results(old, AddBroker(B4), RetireBroker("b1"))

    new.gets(old.gets(Forward(P, AddVnode("v2")))[0].message, "v1")

    assert new.state.membership == REPLACED


def test_a_coordinator_drains_a_retired_broker_and_still_asks_it():
    """[TGT-46, TGT-48, TGT-59] The coordinator hears that b4 has replaced b1, and then gets an
    older membership.

    It moves b1's replica to b4. After the poll of the vnode, its tick still polls all four brokers.
    """
    node = informed(topic(sealed(12)), WHOLE | {B4: report(move=1)}, first_disks=(B1, B2, B3))
    node.gets(Members(REPLACED), "v1")
    node.gets(Members(JOINED), "v2")

    assert acts(node) == [Send("v1", MoveReplica(S0, 0, B1, B4))]
    assert node.on(Tick(NOW))[1:] == to_all(ListCopies(), (B1, B2, B3, B4))


@pytest.mark.parametrize(("membership", "moves"), [(Membership(), 0), (JOINED, 1)])
def test_a_coordinator_moves_nothing_beside_a_broker_that_it_does_not_know(membership, moves):
    """[TGT-48] The segment lists b4.

    The suspected b1 is replaced only once the coordinator knows of b4.
    """
    node = informed(topic(replace(sealed(12), replicas=(B1, B2, B4))), {B3: report(move=1)})
    node.gets(Members(membership), "v1")

    assert acts(node, "b1") == [Send("v1", MoveReplica(S0, 0, B1, B3))] * moves


def test_a_coordinator_moves_nothing_to_a_broker_that_it_does_not_know():
    """[TGT-48]"""
    node = informed(topic(sealed(12)), {B4: report(move=1)}, first_disks=(B1, B2, B3))

    assert acts(node, "b1") == []


def given_up(node, asker, *suspects):
    """Let a coordinator ask, and return the brokers whose copies it may move."""
    ((_, view),) = node.gets(ListTopics(BOTH, frozenset(suspects)), asker)
    return {"b1", "b2", "b3"} - view.spared


def test_the_grace_period_is_as_long_with_two_coordinators_and_begins_anew():
    """[TGT-60] Two coordinators take turns to suspect b1, and each may move its copies from its
    third poll on.

    One poll without the suspicion resets the count for both.
    """
    node = listing(topic(), grace=3)

    answers = [given_up(node, asker, "b1") for asker in ("c1", "c2") * 4]
    assert answers == [set()] * 4 + [{"b1"}] * 4

    assert given_up(node, "c2") == set()
    assert given_up(node, "c1", "b1") == set()


def test_two_coordinators_that_disagree_may_move_nothing():
    """[TGT-60] Each coordinator reaches the broker that the other suspects, which resets the
    other's count.
    """
    node = listing(topic(), grace=2)

    for _ in range(10):
        assert given_up(node, "c1", "b1") == given_up(node, "c2", "b2") == set()


@pytest.mark.parametrize(("new", "moves"), [(B4, 0), (Disk("b3", 1), 1)], ids=["away", "blank"])
def test_a_spared_broker_keeps_its_copies_unless_its_disk_is_lost(new, moves):
    """[TGT-48, TGT-60] The view says that the suspected b3 is still in its grace period.

    Its replica moves to b4 only if b3 reports a new, blank disk.
    """
    node = informed(None, WHOLE | {B4: report(move=1), new: report(move=1)})
    node.gets(View(None, topic(sealed(12)), frozenset({"b3"})), "v1")

    assert acts(node, "b3") == [Send("v1", MoveReplica(S0, 0, B3, B4))] * moves
