"""How a vnode proposes a head, opens it or drops it, one step at a time.

A *head* is an active segment. The vnode sends `Probe(disk, proposal_number)` to its disks, and
opens it once a majority has answered `Present`. `listing(topic())` is a vnode with an empty topic,
and `open_segment()` is the request `P` for a head. `AGAIN` tells the frontend to ask anew.
"""

import pytest

from extensions.target.tests.support.target_nodes import answer, listing, open_segment, opened
from extensions.target.tests.support.target_values import B1, B2, B3, B4, NOW, ROOT, S0, P, Q, topic
from malachi_model.reference.target.events import Tick
from malachi_model.reference.target.messages import (
    AddVnode,
    Fetch,
    Formatted,
    Forward,
    Moved,
    OpenSegment,
    Operate,
    Present,
    Probe,
    RecordSeal,
    RetireBroker,
    Send,
    View,
)
from malachi_model.reference.target.values import Disk, Policy, RequestId, Segment
from malachi_model.spec.commands import BindTopicPolicy, CreateTopic, DeleteTopic, SplitRange
from malachi_model.spec.maps import Map

FIVE = (B1, B2, B3, B4, Disk("b5", 0))
AGAIN = Send("f1", Moved(P, frozenset({"v1"})))


def proposing(**settings):
    """A vnode that has made its first proposal, and the disks of that head."""
    node = listing(topic(), first_disks=FIVE, **settings)
    return node, [probe.disk for _, probe in node.gets(open_segment())]


def test_no_view_shows_a_proposed_head():
    """[TGT-54]"""
    node, disks = proposing()

    assert len(set(disks)) == 3
    assert answer(node, Fetch(Q, "t")) == View(Q, topic())


def test_a_second_request_joins_the_proposal_and_probes_its_silent_disks():
    """[TGT-54, TGT-55] One disk has answered when f2 asks too.

    Its suspicion does not change the chosen disks. The next answer makes a majority, and both
    frontends get the same segment.
    """
    node, (first, second, third) = proposing()
    node.gets(Present(first, 0))

    sends = node.gets(OpenSegment(Q, "t", b"other", frozenset({second.broker})), "f2")
    assert sends == [Send(disk.broker, Probe(disk, 0)) for disk in (second, third)]

    view = topic(Segment(S0, 0, (first, second, third), NOW))
    assert node.gets(Present(third, 0)) == [Send("f1", View(P, view)), Send("f2", View(Q, view))]
    assert node.ignores(Present(second, 0))


@pytest.mark.parametrize(("replicas", "needed"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)])
def test_a_head_opens_with_the_disk_that_makes_a_majority(replicas, needed):
    """[TGT-55] One disk too few answers, and each does so twice.

    Only a further disk opens the segment.
    """
    node, disks = proposing(replicas=replicas)

    for disk in disks[: needed - 1] * 2:
        assert node.gets(Present(disk, 0)) == []

    assert answer(node, Present(disks[-1], 0)).topic.logs[ROOT].head.replicas == tuple(disks)


def test_an_answer_to_an_earlier_proposal_does_not_count_also_after_a_restart():
    """[TGT-54, TGT-55] The count of proposals survives a restart, so a late answer to number 0 is
    not one to 1.
    """
    node, disks = proposing()
    node.restarts()

    assert node.gets(open_segment()) == [Send(disk.broker, Probe(disk, 1)) for disk in disks]
    assert node.ignores(Present(disks[0], 0))


@pytest.mark.parametrize(
    "change",
    [
        Operate(Q, SplitRange(ROOT), 1),
        Operate(Q, DeleteTopic("t"), 1),
        Operate(Q, BindTopicPolicy("t", "hard"), 1),
        Forward(Q, AddVnode("v2")),
    ],
    ids=["split", "deleted", "policy", "handed-over"],
)
def test_a_head_that_the_vnode_would_no_longer_choose_is_dropped(change):
    """[TGT-55] The topic changes between two answers.

    The second opens nothing, and the frontend asks anew.
    """
    node, disks = proposing(policies=Map(hard=Policy("rack", 3)))
    node.gets(Present(disks[0], 0))
    node.gets(change)
    entries = node.state.entries

    assert answer(node, Present(disks[1], 0)) == Moved(P, node.state.ring)
    assert (node.state.entries, node.state.proposals) == (entries, Map())


def test_a_proposal_is_dropped_in_time_and_the_next_avoids_its_silent_brokers():
    """[TGT-56] Two of three disks stay silent for two ticks.

    The next segment uses the other three of the five brokers, and a tick later the vnode no longer
    avoids any.
    """
    node, (present, *silent) = proposing(patience=2)
    node.gets(Present(present, 0))

    assert AGAIN not in node.on(Tick(NOW))
    assert AGAIN in node.on(Tick(NOW))
    assert set(opened(node).topic.logs[ROOT].head.replicas) == set(FIVE) - set(silent)

    node.on(Tick(NOW))
    assert not node.state.avoided


def test_a_proposal_with_a_lost_disk_is_dropped_without_a_tick():
    """[TGT-56] `Formatted` reports a replaced disk.

    It ends the proposal only if that has the old disk.
    """
    node, disks = proposing()
    other = min(set(FIVE) - set(disks))

    assert node.gets(Formatted(other, Disk(other.broker, 1))) == []
    assert node.gets(Formatted(disks[0], Disk(disks[0].broker, 1))) == [AGAIN]


def test_proposals_are_dropped_in_the_order_of_their_ranges():
    """[TGT-56] A saved run names messages by their numbers, so their order must not vary."""
    node = listing(patience=1)
    requests = [RequestId(name, 1) for name in "abcdefgh"]
    for request in reversed(requests):
        node.gets(Operate(Q, CreateTopic(request.client, 1), 0))
        node.gets(OpenSegment(request, request.client, None, frozenset()))

    sent = [send.message for send in node.on(Tick(NOW))]

    assert [message.request for message in sent if isinstance(message, Moved)] == requests


def test_a_proposal_with_a_retired_broker_is_dropped_without_a_tick():
    """[TGT-56]"""
    node, disks = proposing()

    assert AGAIN in node.gets(Forward(Q, RetireBroker(disks[0].broker)))


@pytest.mark.parametrize(
    ("ticks", "yields"),
    [((1, 0), [False, False]), ((2, 1), [False, True]), ((2, 2), [False, False])],
)
def test_only_a_younger_request_yields_and_only_to_an_overdue_one(ticks, yields):
    """[TGT-67]"""
    # A request is overdue after two ticks. One that must yield lets the others append first.
    node = listing(topic())
    for request, waited in zip((P, Q), ticks, strict=True):
        node.gets(OpenSegment(request, "t", None, frozenset(), waited))
    node.gets(Present(B1, 0))

    assert [view.must_yield for _, view in node.gets(Present(B2, 0))] == yields


def test_a_latecomer_yields_until_the_next_tick():
    """[TGT-67] A segment opens for `P`, which has waited two ticks and is overdue.

    Until the next tick, `Q` is told to let it append first. The reply to a `Fetch` never says so,
    since fetching is how `Q` waits.
    """
    node, late = listing(topic()), OpenSegment(Q, "t", None, frozenset())
    node.gets(OpenSegment(P, "t", None, frozenset(), ticks=2))
    for disk in (B1, B2):
        node.gets(Present(disk, 0))

    assert answer(node, late).must_yield
    assert not answer(node, Fetch(Q, "t", S0)).must_yield
    assert answer(node, RecordSeal(Q, S0, 1, 1)).must_yield
    node.on(Tick(NOW))
    assert not answer(node, RecordSeal(Q, S0, 1, 1)).must_yield
