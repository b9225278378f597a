"""The guards and decisions of a vnode, one step at a time.

A *vnode* is a shard of the control plane. `listing(topic(*segments))` is one with the topic t,
`listed(node)` is its metadata now, and `answer` returns its only reply. `HEAD` is the active
segment `S0` from offset 10, and `sealed(end)` seals it. In the ring `BOTH`, v2 owns every topic.

`P`, `Q` and `R` are requests, for which a coordinator sends None. The values with numbers are
`Operate(request, command, topic_version)`, `RecordSeal(request, segment, end, bytes)`,
`MoveReplica(segment, moves_so_far, old, new)` and `Log(start, segments, next_number)`.

A *ring* is the set of vnodes, which share the topics by consistent hashing. A range's *edge* is the
end of its sealed segments. A *domain* is a rack, and the *hard* `Policy("rack", 3)` demands three.
"""

import pytest

from extensions.target.tests.support.target_nodes import (
    BOTH,
    answer,
    listed,
    listing,
    open_segment,
    opened,
)
from extensions.target.tests.support.target_values import (
    B1,
    B2,
    B3,
    B4,
    HEAD,
    LEFT,
    NOW,
    RIGHT,
    ROOT,
    S0,
    S1,
    S2,
    SETTINGS,
    SIZE,
    P,
    Q,
    R,
    after,
    sealed,
    topic,
    with_log,
)
from malachi_model.reference.hashing import position_of
from malachi_model.reference.placing import ranking
from malachi_model.reference.target.events import Start, Tick
from malachi_model.reference.target.messages import (
    AddVnode,
    CheckDisk,
    Commit,
    Committed,
    Decided,
    Entry,
    Expire,
    Fetch,
    Formatted,
    Forward,
    GetCommitted,
    Handover,
    Joined,
    ListTopics,
    Moved,
    MoveReplica,
    Operate,
    RecordSeal,
    RetireBroker,
    Send,
    View,
)
from malachi_model.reference.target.ring import owner_of
from malachi_model.reference.target.values import Disk, Log, Policy, RequestId, Segment, Topic
from malachi_model.spec.commands import (
    BindTopicPolicy,
    CreateTopic,
    DeleteTopic,
    MergeRanges,
    SealTopic,
    SplitRange,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    AlreadyExists,
    Created,
    InsufficientDomains,
    NoSuchRange,
    NoSuchTopic,
    Ok,
    RangeSealed,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Cursor, RangeId

P2 = RequestId("p", 2)
RANKED = ranking(S0, ("b1", "b2", "b3", "b4"))


def test_a_name_belongs_to_the_first_token_at_or_after_its_hash():
    """[TGT-20] The tokens of v1, v2 and v3 lie just before, at and just after the topic's hash.

    Without v2 and v3, the ring wraps around to v4. A request to add v2 goes to the present owner of
    v2's token.
    """
    at = position_of(b"t", 1 << 32)
    settings = replace(SETTINGS, tokens=Map(v1=at - 1, v2=at, v3=at + 1, v4=0))

    assert owner_of(settings, frozenset({"v1", "v2", "v3", "v4"}), "t") == "v2"
    assert owner_of(settings, frozenset({"v1", "v3", "v4"}), "t") == "v3"
    assert owner_of(settings, frozenset({"v1", "v4"}), "t") == "v4"
    assert owner_of(settings, frozenset({"v1", "v3", "v4"}), AddVnode("v2")) == "v3"


@pytest.mark.parametrize(
    ("message", "request_id"),
    [
        (Fetch(P, "t"), P),
        (open_segment(), P),
        (Operate(P, CreateTopic("t", 4), 0), P),
        (Forward(P, GetCommitted("g", ROOT)), P),
        (RecordSeal(None, S0, 10, 0), None),
        (MoveReplica(S0, 0, B1, B4), None),
        (Expire(S0), None),
    ],
    ids=lambda each: type(each).__name__,
)
def test_a_vnode_redirects_a_message_for_a_name_that_it_does_not_own(message, request_id):
    """[TGT-20]"""
    node = listing(first_ring=BOTH)

    assert answer(node, message) == Moved(request_id, BOTH)
    assert not node.state.entries


def test_a_fetch_gets_the_topic_or_an_empty_view_and_stores_nothing():
    """[TGT-21]"""
    node = listing(topic(HEAD))
    before = node.state

    assert answer(node, Fetch(P, "t")) == View(P, topic(HEAD))
    assert answer(node, Fetch(P, "u")) == View(P, Topic("u"))
    assert node.on(Start(1)) == []
    assert node.state == before


def test_a_coordinator_gets_each_topic_and_the_ring_if_it_lacks_a_vnode():
    """[TGT-21]"""
    node = listing(topic(), "v2", first_ring=BOTH, grace=0)
    view = Send("c1", View(None, topic()))

    assert node.gets(ListTopics(BOTH), "c1") == [view]
    assert node.gets(ListTopics(frozenset({"v2"})), "c1") == [view, Send("c1", Moved(None, BOTH))]


@pytest.mark.parametrize(
    "log", [Log(10, (sealed(12),), 1), Log(12, (), 1)], ids=["kept", "expired"]
)
def test_a_head_opens_at_the_edge_with_the_next_id(log):
    """[TGT-22] The first segment ended at 12.

    Whether it is kept or has expired, `S1` opens at 12.
    """
    node = listing(with_log(topic(), log))

    view = opened(node)

    disks = tuple(Disk(broker, 0) for broker in ranking(S1, ("b1", "b2", "b3")))
    longer = Log(log.start, (*log.segments, Segment(S1, 12, disks, NOW)), 2)
    assert view == View(P, with_log(topic(), longer)) == View(P, listed(node))


@pytest.mark.parametrize("commands", [(), (SplitRange(ROOT),)], ids=["own", "ancestor"])
def test_no_head_opens_while_another_is_in_the_way(commands):
    """[TGT-22]"""
    view = topic(HEAD, commands=commands)

    assert answer(listing(view), open_segment()) == View(P, view)


@pytest.mark.parametrize(
    ("command", "refusal"), [(SealTopic("t"), RangeSealed()), (DeleteTopic("t"), NoSuchTopic())]
)
def test_a_sealed_or_deleted_topic_gets_no_head(command, refusal):
    """[TGT-22]"""
    assert answer(listing(topic(commands=[command])), open_segment()) == Decided(P, refusal)


def placed(*suspects, racks="abcd", policy=SETTINGS.default_policy, absent=(), grace=8):
    """The brokers of a first segment as places in its ranking, or the refusal.

    The frontend has the `suspects`, and a coordinator has reported the `absent` ones twice.
    """
    attributes = Map((name, Map(rack=rack)) for name, rack in zip(RANKED, racks, strict=True))
    disks = (B1, B2, B3, B4)
    settings = {"first_disks": disks, "attributes": attributes, "default_policy": policy}
    node = listing(topic(), grace=grace, **settings)
    for _ in range(2):
        node.gets(ListTopics(node.state.ring, frozenset(RANKED[place] for place in absent)), "c1")
    reply = opened(node, *(RANKED[place] for place in suspects))
    if isinstance(reply, Decided):
        return reply.result
    return [RANKED.index(disk.broker) for disk in reply.topic.logs[ROOT].head.replicas]


def test_suspected_brokers_come_last_and_still_fill_the_set():
    """[TGT-23] The numbers are brokers, from the most preferred (0) on.

    The arguments are the suspected ones.
    """
    assert placed() == [0, 1, 2]
    assert placed(0) == [1, 2, 3]
    assert placed(0, 1, 2) == [3, 0, 1]


def test_a_new_domain_comes_before_the_ranking_and_after_suspicion():
    """[TGT-23] The least preferred broker, 3, is alone in rack b.

    It is chosen second, unless it is absent.
    """
    assert placed(racks="aaab", policy=Policy("rack")) == [0, 3, 1]
    assert placed(3, absent=[3], racks="aaab", policy=Policy("rack")) == [0, 1, 2]
    assert placed(absent=[3], racks="aaab", policy=Policy("rack")) == [0, 1, 2]


def test_a_broker_that_only_the_frontend_suspects_may_add_a_domain_as_a_follower():
    """[TGT-23] Broker 0 is alone in rack b, and the coordinator still reaches it.

    So it is chosen, but not as the primary. Without a grace period, the frontend's suspicion is
    enough to leave it out.
    """
    assert placed(0, racks="baaa", policy=Policy("rack")) == [1, 0, 2]
    assert placed(0, racks="baaa", policy=Policy("rack"), grace=0) == [1, 2, 3]


def test_a_hard_policy_takes_suspected_brokers_rather_than_refuse():
    """[TGT-23] Three racks need the brokers 1 and 2, so they are chosen even if everybody suspects
    them.
    """
    hard = Policy("rack", 3)

    assert placed(2, absent=[2], racks="abca", policy=hard) == [0, 1, 2]
    assert placed(1, 2, absent=[1, 2], racks="abca", policy=hard) == [0, 1, 2]


def test_a_hard_policy_refuses_a_set_in_too_few_domains():
    """[TGT-23]"""
    assert placed(racks="aaab", policy=Policy("rack", 2)) == [0, 3, 1]
    assert placed(racks="aaab", policy=Policy("rack", 3)) == InsufficientDomains(2, 3)


def test_a_vnode_replaces_only_the_disk_that_it_knows():
    """[TGT-24] `Formatted(old, new)` reports a replaced disk.

    A late report of b1's second disk is ignored.
    """
    node, second, third = listing(topic()), Disk("b1", 1), Disk("b1", 2)
    node.gets(Formatted(B1, third), "b1")

    assert node.ignores(Formatted(B1, second), "b1")
    assert node.on(Tick(NOW)) == [Send(it.broker, CheckDisk(it)) for it in (third, B2, B3)]
    assert third in opened(node).topic.logs[ROOT].head.replicas


def test_the_seal_of_an_empty_head_makes_a_vnode_check_its_primary_once():
    """[TGT-24] A segment may have stayed empty because its primary's disk is lost, so the vnode
    asks b1.
    """
    node, empty = listing(topic(HEAD)), RecordSeal(None, S0, HEAD.start, 0)

    assert node.gets(empty, "c1") == [Send("b1", CheckDisk(B1))]
    assert node.ignores(empty, "c1")


def test_a_disk_that_a_coordinator_reports_is_checked_and_not_believed():
    """[TGT-24] The report may be outdated, so the vnode asks b1 itself.

    `B2` is no news, and b4 is no member.
    """
    node, reported = listing(), frozenset({Disk("b1", 1), B2, B4})

    assert node.gets(ListTopics(BOTH, new_disks=reported), "c1") == [Send("b1", CheckDisk(B1))]
    assert node.state.disks["b1"] == B1


def test_several_reported_disks_are_all_checked_in_a_fixed_order():
    """[TGT-24] Any order is correct, but a seed has to give the same run in every process."""
    reported = frozenset({Disk("b1", 1), Disk("b2", 1)})

    sends = listing().gets(ListTopics(BOTH, new_disks=reported), "c1")

    assert sends == [Send("b1", CheckDisk(B1)), Send("b2", CheckDisk(B2))]


def test_the_first_seal_counts():
    """[TGT-25] The segment is sealed at 12.

    A second seal at 11, or one of an unknown segment, changes nothing.
    """
    node = listing(topic(HEAD))

    assert node.gets(RecordSeal(None, S0, 12, 2 * SIZE), "c1") == []
    assert answer(node, RecordSeal(P, S0, 11, SIZE)) == View(P, topic(sealed(12)))
    assert node.ignores(RecordSeal(None, S1, 13, SIZE), "c1")


def test_a_move_takes_the_place_of_the_old_disk_once():
    """[TGT-26] After one move, another that still expects zero moves is ignored, as is one of an
    unknown segment.
    """
    node = listing(topic(sealed(12)), first_disks=(B1, B2, B3, B4))

    assert node.gets(MoveReplica(S0, 0, B2, B4), "c1") == []
    assert listed(node) == topic(replace(sealed(12), replicas=(B1, B4, B3), moves=1))
    assert node.ignores(MoveReplica(S0, 0, B3, B2), "c1")
    assert node.ignores(MoveReplica(S1, 0, B3, B2), "c1")


def test_a_move_lists_no_disk_that_is_unknown_lost_or_retired():
    """[TGT-26] Three moves to b4 fail: to a disk not yet reported, to its replaced disk, and after
    it retires.
    """
    node, new = listing(topic(sealed(12)), first_disks=(B1, B2, B3, B4)), Disk("b4", 1)
    assert node.ignores(MoveReplica(S0, 0, B2, new), "c1")

    node.gets(Formatted(B4, new), "b4")
    assert node.ignores(MoveReplica(S0, 0, B2, B4), "c1")

    node.gets(Forward(P, RetireBroker("b4")))
    assert node.ignores(MoveReplica(S0, 0, B2, new), "c1")


def test_an_expiry_takes_the_earlier_segments_along_and_keeps_the_edge():
    """[TGT-27]"""
    second = sealed(13, after(sealed(12)))
    third = sealed(15, after(second))
    node = listing(topic(sealed(12), second, third))

    assert node.gets(Expire(S1), "c1") == []
    assert listed(node).logs[ROOT] == Log(13, (third,), 3)
    assert node.ignores(Expire(S0), "c1")

    node.gets(Expire(S2), "c1")
    assert listed(node).logs[ROOT] == Log(15, (), 3)


def test_a_split_retires_a_range_with_a_head_at_once():
    """[TGT-28]"""
    node = listing(topic(HEAD))

    node.gets(Operate(P, SplitRange(ROOT), 1))

    assert listed(node).version == 2
    assert [listed(node).is_active(each) for each in (ROOT, LEFT, RIGHT)] == [False, True, True]
    assert listed(node).logs == Map({ROOT: Log(10, (HEAD,), 1), LEFT: Log(), RIGHT: Log()})


@pytest.mark.parametrize(
    ("command", "refusal"),
    [
        (CreateTopic("t", 4), AlreadyExists()),
        (SplitRange(LEFT), NoSuchRange()),
        (MergeRanges(ROOT, RangeId("u", 0)), NoSuchRange()),
    ],
)
def test_a_refused_command_leaves_the_topic_and_its_version(command, refusal):
    """[TGT-28]"""
    node = listing(topic())

    assert answer(node, Operate(P, command, 1)) == Decided(P, refusal)
    assert listed(node) == topic()


def test_a_topic_that_is_created_again_counts_its_ranges_on():
    """[TGT-29] The deleted topic had the ranges 0 to 2, so the new one begins with 3."""
    node = listing(topic(commands=[SplitRange(ROOT), DeleteTopic("t")]))
    root, left, right = (RangeId("t", seq) for seq in (3, 4, 5))

    assert answer(node, Operate(P, CreateTopic("t", 4), 3)) == Decided(P, Created((root,)))
    assert answer(node, Operate(Q, SplitRange(root), 4)) == Decided(Q, Created((left, right)))


def test_a_command_for_another_version_gets_a_view():
    """[TGT-30]"""
    node = listing(topic())

    assert answer(node, Operate(P, DeleteTopic("t"), 0)) == View(P, topic())
    assert node.state.entries["t"] == Entry(topic())


def test_a_command_waits_for_the_head_that_an_earlier_one_has_retired():
    """[TGT-30] The deleted topic still has an active segment.

    The frontend gets a view, to seal that first.
    """
    deleted = topic(HEAD, commands=[DeleteTopic("t")])

    assert answer(listing(deleted), Operate(P, CreateTopic("t", 4), 2)) == View(P, deleted)


def test_a_repeated_command_gets_its_first_result_also_a_refusal():
    """[TGT-30] Creating an existing topic is refused.

    A repeat after the topic's deletion must not create it.
    """
    node = listing(topic())
    node.gets(Operate(P, CreateTopic("t", 4), 1))
    node.gets(Operate(Q, DeleteTopic("t"), 1))

    assert answer(node, Operate(P, CreateTopic("t", 4), 2)) == Decided(P, AlreadyExists())
    assert not listed(node).exists


def test_a_command_is_confirmed_when_its_head_is_sealed():
    """[TGT-31] The command takes effect once, at the first try.

    Until the seal, each try only gets a view.
    """
    node, command = listing(topic(HEAD)), SealTopic("t")

    assert answer(node, Operate(P, command, 1)) == View(P, topic(HEAD, commands=[command]))
    assert isinstance(answer(node, Operate(P, command, 2)), View)

    node.gets(RecordSeal(P, S0, 10, 0))
    assert answer(node, Operate(P, command, 2)) == Decided(P, Ok())
    assert listed(node).version == 2


def test_a_request_gets_no_result_after_its_client_has_gone_on():
    """[TGT-31] The client's request 1 arrives after its request 2, and must not bring the old
    policy back.
    """
    node = listing(topic())
    node.gets(Operate(P2, BindTopicPolicy("t", "new"), 1))

    assert node.ignores(Operate(P, BindTopicPolicy("t", "old"), 2))


def position(node, group="g"):
    """Ask the vnode for a group's committed position in the root range."""
    return answer(node, Forward(R, GetCommitted(group, ROOT))).result


def test_a_position_only_rises():
    """[TGT-32] Cursors compare by source range first, so the last commit, (0, 12), is
    below (1, 2).
    """
    node = listing(topic())

    for request, cursor in ((P, Cursor(0, 9)), (P2, Cursor(1, 2)), (Q, Cursor(0, 12))):
        assert answer(node, Forward(request, Commit("g", ROOT, cursor))) == Decided(request, Ok())

    assert position(node) == Committed(Cursor(1, 2))
    assert position(node, "other") == Committed(None)


def test_a_refused_commit_stays_refused_when_the_range_appears():
    """[TGT-32]"""
    node, commit = listing(), Forward(P, Commit("g", ROOT, Cursor(0, 1)))
    assert answer(node, commit) == Decided(P, NoSuchRange())
    assert position(node) == NoSuchRange()

    node.gets(Operate(Q, CreateTopic("t", 4), 0))

    assert answer(node, commit) == Decided(P, NoSuchRange())
    assert position(node) == Committed(None)


@pytest.mark.parametrize(("command", "count"), [(DeleteTopic("t"), 0), (SplitRange(ROOT), 1)])
def test_positions_go_only_with_their_topic(command, count):
    """[TGT-28] A deletion drops a group's committed position, and a split keeps it."""
    node = listing(topic())
    node.gets(Forward(P, Commit("g", ROOT, Cursor(0, 1))))

    node.gets(Operate(Q, command, 1))

    assert len(node.state.entries["t"].positions) == count


def test_a_split_hands_over_the_new_vnodes_names_until_it_confirms():
    """[TGT-33] The new vnode v2 takes over the topic t, while the topic `kept` stays at v1.

    The handover is repeated at each tick, until v2 itself answers `Joined`.
    """
    node = listing(topic(), tokens=Map(v1=0, v2=position_of(b"t", 1 << 32)))
    names = (f"u{number}" for number in range(100))
    kept = next(it for it in names if owner_of(node.state.settings, BOTH, it) == "v1")
    node.gets(Operate(Q, CreateTopic(kept, 4), 0))
    handover = Send("v2", Handover(BOTH, node.state.disks, Map(t=Entry(topic()))))

    assert node.gets(Forward(P, AddVnode("v2"))) == [handover, Send("f1", Moved(P, BOTH))]
    assert (node.state.ring, list(node.state.entries)) == (BOTH, [kept])
    assert node.ignores(Joined(), "v3")
    assert handover in node.on(Tick(NOW))

    node.gets(Joined(), "v2")
    assert handover not in node.on(Tick(NOW))


def test_a_new_vnode_serves_after_its_first_handover_and_stores_no_second():
    """[TGT-33, TGT-34] Before its handover, v2 answers nothing.

    Then it tells the waiting frontend to ask again. A duplicate of the handover is confirmed, but
    does not undo the seal that was recorded since.
    """
    node = listing(name="v2")
    handover = Handover(BOTH, Map(b1=B1), Map(t=Entry(topic(HEAD))))
    assert node.gets(Fetch(P, "t")) == []
    assert node.ignores(Expire(S0), "c1")

    assert node.gets(handover, "v1") == [Send("v1", Joined()), Send("f1", Moved(P, BOTH))]
    assert answer(node, Forward(Q, AddVnode("v2"))) == Decided(Q, Ok())

    node.gets(RecordSeal(P, S0, 10, 0))
    assert node.gets(handover, "v1") == [Send("v1", Joined())]
    assert (listed(node), node.state.disks) == (topic(sealed(10)), Map(b1=B1))


@pytest.mark.parametrize(
    "wrong",
    [
        {"replicas": 0},
        {"replicas": 4},
        {"tokens": Map(v1=0, v2=0)},
        {"grace": -1},
        {"healing_window": 0},
        {"healing_patience": 0},
    ],
)
def test_a_cluster_is_not_formed_with_impossible_settings(wrong):
    with pytest.raises(ValueError, match=r"replicas|token|grace|healing"):
        type(SETTINGS)(SETTINGS.first_disks, **wrong)
