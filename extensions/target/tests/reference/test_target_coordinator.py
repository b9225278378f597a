"""The guards and decisions of a coordinator, one step at a time.

`informed(view, reports)` is a coordinator with this metadata and each disk's `report(end)` on the
segment `S0`, or None for no copy. `acts(node, *suspects)` fires its timer, and returns what it
sends apart from polls. `HEAD` is `S0` while active, from offset 10 on the disks `B1` (the primary)
to `B3`. `sealed(end)` is the same segment sealed, and in `WHOLE` all three copies reach offset 12.

The messages with numbers are `Fenced(segment, disk, end, bytes)`, `SendTail(segment, start, to)`,
`MoveReplica(segment, moves_so_far, old, new)` and `Remove(segment, moves)`, with None for an
expiry. A report's `move` is the latest move for which healing has made or confirmed that copy.
"""

import pytest

from extensions.target.tests.support.target_nodes import WHOLE, acts, informed, report
from extensions.target.tests.support.target_values import (
    B1,
    B2,
    B3,
    B4,
    HEAD,
    NOW,
    ROOT,
    S0,
    S1,
    SETTINGS,
    SIZE,
    after,
    sealed,
    to_all,
    topic,
)
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.placing import ranking
from malachi_model.reference.target.coordinator import Coordinator
from malachi_model.reference.target.events import Start, Tick
from malachi_model.reference.target.messages import (
    Expire,
    Fence,
    Fenced,
    Inventory,
    ListCopies,
    ListTopics,
    Moved,
    MoveReplica,
    RecordSeal,
    Remove,
    Send,
    SendTail,
    Status,
)
from malachi_model.reference.target.pacing import Transfer, pace
from malachi_model.reference.target.values import Disk, Policy
from malachi_model.spec.commands import BindTopicPolicy, DeleteTopic, SplitRange
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace

OPEN, FENCED, DAMAGED, _ = Status
B5, NEW_B3 = Disk("b5", 0), Disk("b3", 1)
FENCES = to_all(Fence(HEAD))


def in_racks(racks, min_domains=None):
    """Settings that spread replicas by rack. With "aab", b1 and b2 are in rack a, b3 in rack b."""
    attributes = Map((f"b{number}", Map(rack=rack)) for number, rack in enumerate(racks, 1))
    return {"attributes": attributes, "default_policy": Policy("rack", min_domains)}


def test_a_new_vnode_is_asked_at_once_and_a_known_one_is_not():
    """[TGT-46] `Moved` tells the coordinator of v2.

    Waiting for a tick to ask it would delay a failover.
    """
    node, ring = informed(None), frozenset({"v1", "v2"})

    assert node.gets(Moved(None, ring)) == [Send("v2", ListTopics(ring, is_between_ticks=True))]
    assert node.gets(Moved(None, ring)) == []


def test_a_tick_asks_every_known_vnode_and_every_broker():
    """[TGT-46] The coordinator has heard of v2, and a late `Moved` with only v1 does not make it
    forget.
    """
    node, ring = informed(None), frozenset({"v1", "v2"})
    node.gets(Moved(None, ring))
    node.gets(Moved(None, frozenset({"v1"})))
    assert node.on(Start(1)) == []

    questions = [Send("v1", ListTopics(ring)), Send("v2", ListTopics(ring)), *to_all(ListCopies())]
    assert node.on(Tick(NOW)) == node.on(Tick(NOW)) == questions


def test_a_tick_forgets_the_reports_and_the_closings_of_the_last():
    """[TGT-46] A fenced copy on b2 makes the first tick begin to seal the segment.

    No new reports arrive, so the second tick knows nothing, and a late reply to the fence is
    ignored.
    """
    node = informed(topic(HEAD), {B2: report(11)})

    assert acts(node) == FENCES
    assert acts(node, "b1") == []
    assert node.state == Coordinator(SETTINGS)
    assert node.ignores(Fenced(S0, B1, 11, SIZE))


def test_a_healthy_head_stays_open():
    """[TGT-47]"""
    # The head is 900 ms old and has `SIZE` bytes, so it is just below both limits.
    reports = {B1: report(11, OPEN), B2: None, B4: None}
    node = informed(topic(HEAD), reports, segment_max_bytes=SIZE + 1, segment_max_age_ms=901)

    assert acts(node) == []


@pytest.mark.parametrize(
    ("node", "suspects"),
    [
        pytest.param(lambda: informed(topic(HEAD, commands=[SplitRange(ROOT)])), (), id="retired"),
        pytest.param(lambda: informed(topic(HEAD), segment_max_age_ms=900), (), id="old"),
        pytest.param(
            lambda: informed(topic(HEAD), {B3: report(11, OPEN)}, segment_max_bytes=SIZE),
            (),
            id="full",
        ),
        pytest.param(lambda: informed(topic(HEAD)), ("b1",), id="suspected-primary"),
        pytest.param(lambda: informed(topic(HEAD), {B3: report(10, DAMAGED)}), (), id="damaged"),
        pytest.param(lambda: informed(topic(HEAD), {NEW_B3: None}), (), id="lost-disk"),
        pytest.param(lambda: informed(topic(HEAD), {B4: None}), ("b3",), id="spare"),
    ],
)
def test_a_head_that_cannot_go_on_is_fenced(node, suspects):
    """[TGT-47]"""
    assert acts(node(), *suspects) == FENCES


def test_a_suspected_follower_without_a_spare_closes_no_head():
    """[TGT-47, TGT-48] The only broker that could replace b3 is suspected too, so a new segment
    would be no better.
    """
    assert acts(informed(topic(HEAD), {B3: None, B4: None}), "b3", "b4") == []


def test_a_seal_needs_a_majority_at_the_same_end():
    """[TGT-18] The coordinator fences the segment, and seals it once b2 and b3 both report the end
    12.

    A repeated or older reply of b2 is no second vote.
    """
    node = informed(topic(HEAD))
    acts(node, "b1")

    assert node.gets(Fenced(S0, B2, 12, 2 * SIZE)) == []
    assert node.ignores(Fenced(S0, B2, 12, 2 * SIZE))
    assert node.ignores(Fenced(S0, B2, 11, SIZE))
    assert node.gets(Fenced(S0, B3, 12, 2 * SIZE)) == [
        Send("v1", RecordSeal(None, S0, 12, 2 * SIZE))
    ]
    assert node.ignores(Fenced(S0, B1, 12, 2 * SIZE))


def test_each_longer_copy_fills_each_shorter_one_once_a_majority_is_fenced():
    """[TGT-19] Three of five replicas report the ends 12, 11 and 10.

    Copying begins with the third reply.
    """
    head = replace(HEAD, replicas=(B1, B2, B3, B4, B5))
    node = informed(topic(head))
    acts(node, "b1")

    assert node.gets(Fenced(S0, B2, 12, 2 * SIZE)) == []
    assert node.gets(Fenced(S0, B3, 11, SIZE)) == []
    assert node.gets(Fenced(S0, B4, 10, 0)) == [
        Send("b2", SendTail(head, 11, "b3")),
        Send("b2", SendTail(head, 10, "b4")),
        Send("b3", SendTail(head, 10, "b4")),
    ]


def test_a_source_is_asked_again_only_when_it_has_grown():
    """[TGT-19] The copies on b2, b3 and b4 end at 12, 11 and 10.

    When b3 reaches 12, it has more for b4.
    """
    head = replace(HEAD, replicas=(B1, B2, B3, B4, B5))
    node = informed(topic(head))
    acts(node, "b1")
    for disk, count in ((B2, 2), (B3, 1), (B4, 0)):
        node.gets(Fenced(S0, disk, 10 + count, count * SIZE))

    assert node.ignores(Fenced(S0, B3, 11, SIZE))
    assert node.gets(Fenced(S0, B3, 12, 2 * SIZE)) == [Send("b3", SendTail(head, 10, "b4"))]


def move_of(spares, *suspects, **settings):
    """The old and the new disk of the move that is made if each spare has a copy for it."""
    reports = WHOLE | dict.fromkeys(spares, report(move=1))
    sends = acts(informed(topic(sealed(12)), reports, **settings), *suspects)
    moves = [each.message for each in sends if isinstance(each.message, MoveReplica)]
    return [(each.old, each.new) for each in moves]


def test_a_disk_that_is_gone_is_replaced_by_the_first_live_one_in_the_ranking():
    """[TGT-48] `ranking` is the segment's order of preference among brokers.

    A suspected b2 is replaced by the best spare that is not suspected, and b3's lost disk by its
    new one.
    """
    first, second = (Disk(broker, 0) for broker in ranking(S0, ("b4", "b5")))

    assert move_of([B4, B5]) == []
    assert move_of([B4, B5], "b2") == [(B2, first)]
    assert move_of([B4, B5], "b2", first.broker) == [(B2, second)]
    assert move_of([NEW_B3]) == [(B3, NEW_B3)]


def test_a_move_gains_a_domain_but_a_disk_that_is_gone_comes_first():
    """[TGT-48] With b2 and b3 in one rack, b2's replica moves to b4 if that adds a rack.

    If b1 is suspected, b4 replaces b1 instead.
    """
    assert move_of([B4], **in_racks("abbc")) == [(B2, B4)]
    assert move_of([B4], "b1", **in_racks("abbc")) == [(B1, B4)]
    assert move_of([B4], **in_racks("abba")) == []


@pytest.mark.parametrize(
    ("racks", "min_domains", "moves"),
    [("abca", None, 1), ("abca", 2, 1), ("abca", 3, 0), ("abbb", 3, 1)],
)
def test_a_hard_policy_allows_no_move_that_loses_a_required_domain(racks, min_domains, moves):
    """[TGT-48] Replacing the suspected b3 by b4 leaves two racks.

    That is refused only if the policy needs three and the segment has three now.
    """
    assert move_of([B4], "b3", **in_racks(racks, min_domains)) == [(B3, B4)] * moves


@pytest.mark.parametrize(
    ("held", "start"), [(None, 10), (report(11), 11), (report(10, DAMAGED), 10)]
)
def test_a_whole_copy_is_asked_to_fill_a_listed_one(held, start):
    """[TGT-49] The copy on b3 is missing, short or damaged.

    The complete one on b1 sends what it lacks.
    """
    node = informed(topic(sealed(12)), WHOLE | {B3: held})

    assert acts(node) == [Send("b1", SendTail(sealed(12), start, "b3"))]


def test_an_empty_tail_closes_a_primary_that_has_missed_its_fence():
    """[TGT-49, TGT-52] The segment is sealed at 12, but b1's copy is still open, and would keep
    replicating.

    A transfer from b1's own end carries no records, and closes the copy. Brokers without any copy
    of an empty segment need nothing.
    """
    node = informed(topic(sealed(12)), WHOLE | {B1: report(13, OPEN)})

    assert acts(node) == to_all(SendTail(sealed(12), 13, "b1"), (B2, B3))
    assert acts(informed(topic(sealed(10)), dict.fromkeys(HEAD.replicas))) == []


def test_an_unlisted_copy_is_the_source_if_no_listed_one_is_whole():
    """[TGT-49]"""
    node = informed(topic(sealed(12)), {B3: report(11), B4: report()})

    assert acts(node) == [Send("b4", SendTail(sealed(12), 11, "b3"))]


def test_a_damaged_copy_of_an_empty_segment_is_healed_too():
    """[TGT-49]"""
    node = informed(topic(sealed(10)), {B1: None, B3: report(10, DAMAGED)})

    assert acts(node) == [Send("b1", SendTail(sealed(10), 10, "b3"))]


@pytest.mark.parametrize(
    ("held", "start"), [(None, 10), (report(11, move=2), 11), (report(move=1), 12)]
)
def test_a_new_disk_is_listed_only_with_a_whole_copy_for_this_move(held, start):
    """[TGT-49] The segment has moved once, and b3's new disk is to be listed by move 2.

    A copy that is missing, short or confirmed only for move 1 first gets a transfer.
    """
    segment = replace(sealed(12), moves=1)
    sources = {B1: report(), B2: report()}

    sends = acts(informed(topic(segment), sources | {NEW_B3: held}))
    assert {each.message for each in sends} == {SendTail(segment, start, "b3")}

    sends = acts(informed(topic(segment), sources | {NEW_B3: report(move=2)}))
    assert Send("v1", MoveReplica(S0, 1, B3, NEW_B3)) in sends


FIRST = sealed(12, at=100)
SECOND = sealed(13, after(FIRST), at=200)


@pytest.mark.parametrize(
    ("limits", "last"),
    [
        (RetentionPolicy(), None),
        (RetentionPolicy(max_age_ms=900), None),
        (RetentionPolicy(max_age_ms=899), S0),
        (RetentionPolicy(max_age_ms=799), S1),
        (RetentionPolicy(max_bytes=3 * SIZE), None),
        (RetentionPolicy(max_bytes=SIZE), S0),
        (RetentionPolicy(max_bytes=SIZE - 1), S1),
    ],
)
def test_the_oldest_sealed_segments_over_a_limit_expire(limits, last):
    """[TGT-50]"""
    # At the tick, `FIRST` (two records) was sealed 900 ms ago, and `SECOND` (one record) 800 ms
    # ago.
    view = topic(FIRST, SECOND, after(SECOND), commands=[BindTopicPolicy("t", "short")])
    node = informed(view, policies=Map(short=Policy(retention=limits)))

    assert acts(node) == ([] if last is None else [Send("v1", Expire(last, limits))])


def test_a_topic_whose_policy_is_undefined_keeps_its_records():
    """[TGT-50]"""
    default = Policy(retention=RetentionPolicy(max_bytes=0))
    misspelt = topic(FIRST, commands=[BindTopicPolicy("t", "unknown")])

    assert acts(informed(topic(FIRST), default_policy=default)) == [
        Send("v1", Expire(S0, default.retention))
    ]
    assert acts(informed(misspelt, default_policy=default)) == []


def test_no_segment_expires_before_an_earlier_one():
    """[TGT-50] The second segment is 800 ms old, but the first has a later seal time and is within
    the limit.
    """
    policy = Policy(retention=RetentionPolicy(max_age_ms=500))

    assert acts(informed(topic(sealed(12, at=NOW), SECOND), default_policy=policy)) == []


def test_the_segments_of_a_deleted_topic_expire_and_are_not_healed():
    """[TGT-50]"""
    node = informed(topic(FIRST, SECOND, commands=[DeleteTopic("t")]), WHOLE | {B3: None})

    assert acts(node) == [Send("v1", Expire(S1))]


def test_every_transfer_that_waits_for_its_next_try_counts_the_tick():
    """[TGT-65] Two transfers to b4 are due for a retry, and the window has room for one.

    The one with fewer tries starts. The other's `ticks_left` falls below zero, which records how
    long it has waited.
    """
    sends = [Send("b1", SendTail(segment, segment.start, "b4")) for segment in (FIRST, SECOND)]
    settings = replace(SETTINGS, healing_window=1)

    # Each segment is the one left waiting once, so the order of the map cannot hide a mistake.
    for starts, waits in ((FIRST, SECOND), (SECOND, FIRST)):
        transfers = {
            starts.id: Transfer(starts.seal.end, tries=1, ticks_left=0),
            waits.id: Transfer(waits.seal.end, tries=3, ticks_left=0),
        }
        later, (started,) = pace(settings, Map(b4=Map(transfers)), Map(), sends)

        assert started.message.segment == starts
        assert later["b4"][waits.id].ticks_left == -1


def test_the_sweep_removes_the_newest_expired_copy_first():
    """[TGT-51] Only the third segment is still listed, and b1 has copies of the first two.

    A store deletes earlier copies along with an expired one, so the first message can do all the
    work.
    """
    node = informed(topic(sealed(14, after(SECOND))))
    node.gets(Inventory(B1, Map({S0: report(), S1: report(13)})), "b1")

    assert acts(node) == [Send("b1", Remove(S1, None)), Send("b1", Remove(S0, None))]


def test_the_sweep_removes_what_has_expired_or_moved_away():
    """[TGT-51] First, b1 has a copy of `S0`, which the metadata no longer lists.

    Second, b4 has a copy but is no replica, and all three replicas have confirmed theirs since the
    last move.
    """
    moved = replace(sealed(12), moves=2)
    confirmed = dict.fromkeys(moved.replicas, report(move=3))

    assert acts(informed(topic(SECOND), {B1: report()})) == [Send("b1", Remove(S0, None))]
    assert acts(informed(topic(moved), confirmed | {B4: report()})) == [Send("b4", Remove(S0, 2))]


@pytest.mark.parametrize(
    "third",
    [{}, {NEW_B3: None}, {B3: report(10, DAMAGED, move=2)}, {B3: report(move=1)}],
    ids=["silent", "lost", "damaged", "older-than-the-move"],
)
def test_a_moved_copy_stays_until_each_listed_one_is_whole_after_the_move(third):
    """[TGT-51] The unlisted b4 keeps its copy, since only b1 and b2 have confirmed theirs after
    move 1.
    """
    reports = {B1: report(move=2), B2: report(move=2), B4: report()} | third

    sends = acts(informed(topic(replace(sealed(12), moves=1)), reports))

    assert not [each for each in sends if isinstance(each.message, Remove)]


def test_empty_tails_renew_the_reports_only_while_a_moved_copy_waits():
    """[TGT-49, TGT-51] The copy on b3 has not been confirmed since move 1, which an empty transfer
    would do.

    That is needed only if b4 has a leftover copy to delete, and not if b4's copy is meant for move
    2.
    """
    moved = replace(sealed(12), moves=1)
    reports = {B1: report(move=2), B2: report(move=2), B3: report(move=1)}

    assert acts(informed(topic(moved), reports)) == []
    assert acts(informed(topic(moved), reports | {B4: report(move=2)})) == []
    assert acts(informed(topic(moved), reports | {B4: report(move=1)})) == to_all(
        SendTail(moved, 12, "b3"), (B1, B2)
    )


@pytest.mark.parametrize("view", [None, topic()], ids=["no-view", "older-view"])
def test_the_sweep_does_not_remove_a_copy_because_metadata_is_missing(view):
    """[TGT-51]"""
    assert acts(informed(view, {B4: report()})) == []


def test_a_late_inventory_of_a_lost_disk_removes_nothing_from_its_successor():
    """[TGT-51] The report of b3's old disk looks like an unlisted copy, but a `Remove` would hit
    the new disk.
    """
    healed = replace(sealed(12), replicas=(B1, B2, NEW_B3), moves=1)

    sends = acts(informed(topic(healed), WHOLE))

    assert not [each for each in sends if isinstance(each.message, Remove)]
