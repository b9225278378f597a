"""The frontend of Malachi v0.30.0, with that of v0.28.3 as the control.

Each test has one frontend with a journal. Another party changes the control plane with `others`.
"""

import pytest

from malachi_model.checker.rules.todays_rules import protocol_rules
from malachi_model.reference import frontend, vnodes
from malachi_model.reference.releases.v0_30_0.opening import TOO_FEW_REPLICAS
from malachi_model.spec.commands import (
    BeginMigration,
    BindTopicPolicy,
    CommitOffset,
    CreateTopic,
    DeleteTopic,
    RegisterSegment,
    ReplaceSegmentReplicas,
    SealSegment,
    SetSegmentReplicas,
    SplitRange,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    Appended,
    Created,
    Failed,
    Migrating,
    Planned,
    SegmentExists,
    SegmentOverlap,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Cursor, RangeId, Record, Segment, SegmentId, TopicPolicy

OLD, NEW = "v0.28.3", "v0.30.0"
R0, R1, R2 = (RangeId("t", seq) for seq in range(3))
S0, S1, S2 = (SegmentId(R0, seq) for seq in range(3))
RECORDS = (Record(b"k", b"v"),)
FIVE = ("b1", "b2", "b3", "b4", "b5")
AT_ONE = Map({R0: Cursor(0, 1)})


def opened(segment_id, start):
    return RegisterSegment(segment_id.range_id, segment_id, ("b2",), start)


def sealed(segment_id, start, length):
    return opened(segment_id, start), SealSegment(segment_id, length, 0, 0)


class Node:
    """A frontend of a release, and its control plane, which has the topic t."""

    def __init__(self, release=NEW, *before, repairs=(), brokers=("b1",), **options):
        self.rules = protocol_rules(release, frozenset(repairs))
        self.log, self.sent = vnodes.single(), []
        self.others(CreateTopic("t", 2), *before)
        front = frontend.open(brokers=brokers, view=self.log, **options)
        in_order = replace(front.options, rank_fun=lambda _, broker: -FIVE.index(broker))
        self.front = self.rules.journal(replace(front, options=in_order))

    def others(self, *commands):
        """Let another party send commands."""
        for command in commands:
            self.log, _ = self.rules.command(self.log, command)
        return self

    def tell(self, view, command):
        """Answer a command of the frontend."""
        self.sent.append(command)
        self.log, reply = self.rules.command(self.log, command)
        return self.rules.bring(self.log, view, command, reply), reply

    def call(self, name, *arguments):
        """Make a call that sends commands, and return its reply."""
        self.front, reply = getattr(self.rules, name)(self.front, *arguments, self.tell)
        return reply

    def plan(self, records=RECORDS):
        """Plan a produce."""
        return self.call("produce_plan", "t", records)

    def replayed_on(self, view):
        """Return the metadata after a refresh that has read this view."""
        front = self.rules.replay_journal(replace(self.front, view=view), self.front.journal)
        return self.rules.metadata(front)

    @property
    def metadata(self):
        """What the frontend's view has."""
        return self.rules.metadata(self.front)


def test_the_loser_of_a_race_writes_to_the_winners_replicas():
    """[TDY-25] v0.28.3 applies its refused registration, and so writes to replicas of its own."""
    plans = [Node(release).others(opened(S0, 0)).plan() for release in (OLD, NEW)]

    assert [plan.dispatches[0].replica_set for plan in plans] == [("b1",), ("b2",)]


@pytest.mark.parametrize(("counter", "named"), [(1, {S0, S1}), (2, {S1}), (4, set())])
def test_a_refusal_names_the_sealed_segments_from_the_requested_start_on(counter, named):
    """[TDY-25] s0 ends at 1, and s1 at 3."""
    node = Node().others(*sealed(S0, 0, 1), *sealed(S1, 1, 2))
    request = RegisterSegment(R0, S2, ("b1",), counter)

    view = node.rules.bring(node.log, node.front.view, request, SegmentOverlap())

    assert {name for name, _ in view.ahead} == named


def test_only_a_produce_learns_from_a_refusal():
    """[TDY-25] A registration among a coordinator's commands leaves the frontend as it is."""
    node = Node().others(opened(S0, 0))
    before = node.front

    assert node.call("apply_heal_reply", (opened(S0, 0),)) == SegmentExists()
    assert node.front == before


def test_a_replay_adds_the_learned_segments_to_an_older_read():
    """[TDY-26] The read still has s0 as active. A read with a seal keeps its own."""
    node = Node().others(opened(S0, 0))
    older = node.log
    node.others(sealed(S0, 0, 5)[1], opened(S1, 5)).plan()
    newer = node.others(sealed(S1, 5, 1)[1]).log

    assert node.replayed_on(older).segments == node.metadata.segments
    assert {name: it.length for name, it in node.metadata.segments.items()} == {S0: 5, S1: None}
    assert node.replayed_on(newer).segments[S1].length == 1
    assert node.replayed_on(vnodes.single()).segments == Map()


def test_a_produce_registers_again_behind_a_sealed_segment():
    """[TDY-27] The second registration has the next id, and starts at the sealed end."""
    node = Node().others(*sealed(S0, 0, 5))

    (batch,) = node.plan().dispatches

    assert [(it.segment_id, it.start_offset) for it in node.sent] == [(S0, 0), (S1, 5)]
    assert (batch.segment_id, batch.first) == (S1, 5)


@pytest.mark.parametrize(("rivals", "is_planned"), [(2, True), (3, False)])
def test_a_produce_gives_up_after_three_registrations(rivals, is_planned):
    """[TDY-27] A rival opens and seals that segment before each try. A failure learns nothing."""
    node = Node()
    before = node.front

    def after_a_rival(view, command):
        if len(node.sent) < rivals:
            node.others(*sealed(command.segment_id, command.start_offset, 1))
        return node.tell(view, command)

    after, reply = node.rules.produce_plan(before, "t", RECORDS, after_a_rival)

    assert len(node.sent) == 3
    assert isinstance(reply, Planned) if is_planned else (after, reply) == (before, SegmentExists())


def test_a_lost_race_in_one_range_sends_no_batch_twice():
    """[TDY-27] r1 is written before r2 loses. If the batch of r2 fails, r1 stays written."""
    node = Node(NEW, SplitRange(R0)).others(*sealed(SegmentId(R2, 0), 0, 5))
    records, batches = tuple(Record(bytes([key]), b"v") for key in b"abcd"), []

    def replicate(batch):
        batches.append(batch.segment_id)
        return Appended(batch.last) if batch.range_id == R1 else Failed("timeout")

    assert node.call("produce", "t", records, replicate) == Failed("timeout")
    assert batches == [SegmentId(R1, 0), SegmentId(R2, 1)]
    assert [*node.front.heads] == [R1]
    assert [*node.metadata.segments] == [SegmentId(R1, 0)]


@pytest.mark.parametrize(
    ("factor", "configured", "floor"), [(2, 3, 1), (3, 2, 1), (3, 3, 2), (4, 5, 3), (5, 3, 2)]
)
def test_a_segment_opens_on_a_majority_of_a_full_set(factor, configured, floor):
    """[TDY-28] The floor comes from the brokers at the start, however many are left."""

    def reply_with(live, release=NEW):
        node = Node(release, brokers=FIVE[:configured], replication_factor=factor)
        for brokers in (FIVE[:1], FIVE[:live]):
            node.front = node.rules.set_brokers(node.front, brokers)
        return node.plan()

    assert isinstance(reply_with(floor), Planned)
    assert isinstance(reply_with(1, OLD), Planned)
    assert floor == 1 or reply_with(floor - 1) == TOO_FEW_REPLICAS


@pytest.mark.parametrize(
    ("racks", "servers", "replicas"),
    [
        ("abcde", "b1", "b1 b2 b3"),
        ("abcde", "b3 b4", "b3 b1 b2"),
        ("abcde", "", "b1 b2 b3"),
        ("abcde", "b4 b5", "b4 b1 b2"),
        ("abcad", "b4", "b4 b2 b3"),
    ],
)
def test_a_joining_broker_holds_a_replica_but_does_not_lead(racks, servers, replicas):
    """[TDY-29] The brokers rank in the order of their names."""
    attributes = Map(
        (broker, Map({"rack": rack, "serving": str(broker in servers).lower()}))
        for broker, rack in zip(FIVE, racks, strict=True)
    )
    node = Node(brokers=FIVE, replication_factor=3, spread_by="rack", broker_attributes=attributes)
    options = node.front.options

    assert node.plan().dispatches[0].replica_set == tuple(replicas.split())
    assert node.front.options == options


@pytest.mark.parametrize(("release", "policy"), [(OLD, "p"), (NEW, None)])
def test_a_command_on_a_moving_topic_stays_out_of_the_view(release, policy):
    """[TDY-30] The view has not heard of the move, so it would take the command."""
    node = Node(release)
    node.log, _ = vnodes.submit_to(node.log, vnodes.DEFAULT_VNODE, BeginMigration("t"))

    assert node.call("bind_topic_policy", "t", "p") == Migrating()
    assert node.metadata.topics["t"].policy == policy


@pytest.mark.parametrize(("release", "entries", "kept"), [(OLD, 1, Map()), (NEW, 2, AT_ONE)])
def test_a_repeated_commit_is_journaled_and_a_known_one_is_not_replayed(release, entries, kept):
    """[TDY-31] After a split, the control plane still has the position in the parent."""
    node = Node(release)
    for _ in range(2):
        node.call("commit_offset", "g", "t", AT_ONE)

    assert node.front.journal == (CommitOffset("g", "t", AT_ONE),) * entries
    assert node.replayed_on(node.others(SplitRange(R0)).log).committed["g", "t"] == kept


def test_a_replay_leaves_out_a_move_whose_old_replicas_are_no_longer_listed():
    """[TDY-36] The frontend has put b2 first, and another one has then replaced b3 by b4."""
    node = Node(NEW, RegisterSegment(R0, S0, ("b1", "b2", "b3"), 0), SealSegment(S0, 0, 0, 0))
    older = node.log
    move = ReplaceSegmentReplicas(S0, ("b2", "b1", "b3"), ("b1", "b2", "b3"), 0)
    node.call("apply_heal_reply", (move,))
    newer = node.others(SetSegmentReplicas(S0, ("b2", "b1", "b4"))).log

    assert node.replayed_on(older).segments[S0].replica_set == ("b2", "b1", "b3")
    assert node.replayed_on(newer).segments[S0].replica_set == ("b2", "b1", "b4")


def test_a_replay_still_raises_a_position():
    """[TDY-31] The read is from before the commit."""
    node = Node()
    older = node.log
    node.call("commit_offset", "g", "t", AT_ONE)

    assert node.replayed_on(older).committed["g", "t"] == AT_ONE


@pytest.mark.parametrize(("spread_by", "thin"), [("zone", 1), ("rack", 0), (None, 0)])
def test_domains_are_counted_by_the_attribute_of_the_topics_policy(spread_by, thin):
    """[TDY-32] Two brokers are in two racks of one zone."""
    places = Map((broker, Map({"rack": broker, "zone": "z"})) for broker in FIVE)
    segment = RegisterSegment(R0, S0, FIVE[:2], 0)
    options = {"spread_by": "rack", "min_domains": 2, "broker_attributes": places}
    node = Node(NEW, segment, BindTopicPolicy("t", "p"), **options)

    counts = node.rules.domain_violations(node.front, lambda _: TopicPolicy(spread_by))

    assert counts.get("t", 0) == thin


@pytest.mark.parametrize("repairs", [(), ("fetch-topic", "new-range-ids")])
@pytest.mark.parametrize("name", ["t", "u"])
def test_a_topic_after_a_deletion_begins_at_the_floor(name, repairs):
    """[TDY-33] The deleted topic had three ranges. Our own repair adds nothing to that."""
    history = CommitOffset("g", "t", AT_ONE), SplitRange(R0), DeleteTopic("t")
    node = Node(NEW, *history, repairs=repairs)

    assert node.call("create_topic", name, 2) == Created((RangeId(name, 3),))
    assert node.metadata.topics[name].next_range_seq == 4
    assert node.metadata.committed == Map()


def test_a_commit_for_a_deleted_topic_keeps_no_range_below_the_floor():
    """[TDY-33] That holds at the control plane, in the view and in a replay."""
    node = Node(NEW, DeleteTopic("t"))
    older = node.log
    node.call("commit_offset", "g", "t", AT_ONE.set(R1, Cursor(0, 1)))

    for metadata in (vnodes.merged(node.log), node.metadata, node.replayed_on(older)):
        assert [*metadata.committed["g", "t"]] == [R1]


def test_a_created_topic_replaces_the_deleted_one_in_the_view_and_in_a_replay():
    """[TDY-34] The frontend has missed the deletion. A read after the next one stays empty."""
    node = Node()
    older = node.log
    node.others(DeleteTopic("t")).call("create_topic", "t", 2)

    assert [*node.metadata.ranges] == [*node.replayed_on(older).ranges] == [R1]
    assert node.replayed_on(node.others(DeleteTopic("t")).log).topics == Map()


def test_a_replayed_deletion_spares_the_next_topic_of_that_name():
    """[TDY-34] So does the binding that came before the deletion."""
    node = Node()
    older = node.log
    node.call("bind_topic_policy", "t", "p")
    node.call("apply_heal_reply", (DeleteTopic("t"),))

    assert node.replayed_on(older).topics == Map()
    assert node.replayed_on(node.others(CreateTopic("t", 2)).log).topics["t"].policy is None


def test_a_roll_is_noted_although_the_view_has_its_seal():
    """[ROL-15] The sweep has read the segment as active."""
    node = Node(NEW, *sealed(S0, 0, 1))

    front = node.rules.request_rolls(node.front, ((S0, Segment(R0, ("b2",), 0)),))

    assert front.rolling[R0].segment_id == S0
