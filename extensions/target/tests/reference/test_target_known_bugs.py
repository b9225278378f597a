"""The situation of each design flaw, and of some bugs of the code, played on the target.

The stage judges every step. After each situation, the test demands liveness too.

`begin` starts a request, while `ask` and `produce` also wait for its result, such as
`Placement(range, first, last)`. `hold` delays messages until `release()`. `brokers()` lists a
segment's replicas, the primary first, and `values()` is what a new consumer reads.
"""

import pytest

from extensions.target.tests.support.target_stage import ROOT, Stage, batch, either, kind
from malachi_model.checker.bugs.protocol_bugs import open_bugs
from malachi_model.extensions.target.model.simulator.actions import Deliver, Restart, Stop
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target.messages import (
    AddVnode,
    Commit,
    Committed,
    Consume,
    GetCommitted,
    Roll,
    Unavailable,
)
from malachi_model.reference.target.values import Policy
from malachi_model.reference.today_table import CODE_BUGS
from malachi_model.spec.commands import BindTopicPolicy, CreateTopic, DeleteTopic, SplitRange
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import NoSuchRange, Ok
from malachi_model.spec.vocabulary import START, Cursor, Placement, RangeId

SITUATIONS = {}
KEEP_NOTHING = Policy(retention=RetentionPolicy(max_bytes=0))
NEW_ROOT = RangeId("t", 1)


def situation(**settings):
    """Register a function as the situation of the bug that has its name."""

    def register(play):
        SITUATIONS[play.__name__.replace("_", "-")] = play, settings
        return play

    return register


def test_every_known_bug_has_a_situation():
    assert SITUATIONS.keys() - CODE_BUGS.keys() == {bug.name for bug in open_bugs(frozenset())}


@situation(brokers=5)
def refused_command(stage):
    """Two frontends race to open a segment on different brokers. Both write to the same one."""
    stage.tick("f1", suspects=["b1", "b2"])
    stage.tick("f2", suspects=["b4", "b5"])
    first = stage.begin(batch("a"), "f1", hold=kind("OpenSegment"))
    assert stage.produce("b", "f2") == Placement(ROOT, 0, 0)
    stage.release()
    assert stage.result(first) == Placement(ROOT, 1, 1)
    assert len(stage.truth.log(ROOT).segments) == 1


@situation(default_policy=KEEP_NOTHING)
def expired_range(stage):
    """All segments of a range expire, and the frontend restarts. Offsets still continue."""
    stage.produce("a")
    _, _, caught_up = stage.stream()
    stage.roll()
    stage.coordinate()
    assert stage.truth.log(ROOT).segments == ()
    stage.do(Restart("f1"))
    assert stage.produce("b") == Placement(ROOT, 1, 1)
    assert [each.value for each in stage.stream(cursor=caught_up)[0]] == [b"b"]


@situation()
def uncommitted_read(stage):
    """A record reaches only the primary, which then stops. No consumer has seen that record."""
    stage.produce("a")
    stage.begin(batch("b"), lose=kind("Replicate"))
    assert stage.values("f2") == ["a"]
    stage.do(Stop(stage.brokers()[0]))
    stage.coordinate()
    assert stage.segment(0).seal.end == 1


@situation()
def stale_end(stage):
    """One frontend appends and splits. The other still serves every record."""
    stage.produce("a", "f2")
    stage.produce("b", "f1")
    stage.ask(SplitRange(ROOT), "f1")
    assert stage.values("f2") == ["a", "b"]


@situation()
def closed_head(stage):
    """A frontend writes to a segment that another has sealed. The batch goes to the next one."""
    stage.produce("a", "f1")
    stage.roll("f2")
    request = stage.begin(batch("b"), "f1")
    assert stage.result(request) == Placement(ROOT, 1, 1)


@situation()
def recreated_topic(stage):
    """A topic is deleted and created again. Old cursors and commits do not apply to it."""
    stage.produce("a", "f1")
    stage.ask(Commit("g", ROOT, Cursor(0, 1)))
    stage.ask(DeleteTopic("t"), "f2")
    stage.ask(CreateTopic("t", 2), "f2")
    assert stage.produce("b", "f1") == Placement(NEW_ROOT, 0, 0)
    assert stage.ask(GetCommitted("g", NEW_ROOT)) == Committed(None)
    assert stage.ask(Consume(ROOT, Cursor(0, 1), 1)) == NoSuchRange()


@situation(policies=Map(x=Policy(), y=Policy()))
def stale_replay(stage):
    """A policy change is retried after a newer one. The newer policy stays."""
    first = stage.begin(BindTopicPolicy("t", "x"), "f1", hold=kind("Decided"))
    assert stage.ask(BindTopicPolicy("t", "y"), "f2") == Ok()
    stage.tick("f1")
    stage.release()
    assert stage.result(first) == Ok()
    assert stage.truth.topic("t").metadata.topics["t"].policy == "y"


@situation()
def late_message(stage):
    """Answers to a fence arrive after the next segment has opened. No record is hidden."""
    stage.produce("a")
    stage.begin(Roll(ROOT), "f1", hold=kind("Fenced", to="f1"))
    stage.produce("b", "f2")
    stage.release()
    assert stage.values("f1") == ["a", "b"]
    assert stage.produce("c", "f1") == Placement(ROOT, 2, 2)


@situation()
def returning_primary(stage):
    """A failover is abandoned after fencing the followers. The segment is still sealed."""
    stage.produce("a")
    primary = stage.brokers()[0]
    stage.coordinate(2, suspects=[primary], lose=either(kind("Fenced"), kind(None, to=primary)))
    stage.do(Restart("c1"))
    stage.coordinate()
    assert stage.segment(0).seal is not None
    assert stage.produce("b") == Placement(ROOT, 1, 1)


@situation(default_policy=KEEP_NOTHING)
def forgotten_fence(stage):
    """A frontend writes to a segment that has expired. The batch is not acknowledged."""
    stage.produce("a", "f1")
    stage.roll("f2")
    stage.coordinate()
    # f1 has not ticked, and still has the head. It cannot tell where its batch went.
    assert stage.produce("b", "f1") == Unavailable()
    assert stage.produce("c", "f1") == Placement(ROOT, 1, 1)


@situation()
def split_ids(stage):
    """Two frontends split different ranges at once. Each reports the ids that it really got."""
    lower, upper = stage.ask(SplitRange(ROOT)).range_ids
    first = stage.begin(SplitRange(lower), "f1", hold=kind("Operate"))
    second = stage.ask(SplitRange(upper), "f2")
    stage.release()
    assert [each.seq for each in second.range_ids] == [3, 4]
    assert [each.seq for each in stage.result(first).range_ids] == [5, 6]


@situation(brokers=5)
def moved_head(stage):
    """The followers of an active segment are suspected. They move only after its seal."""
    stage.produce("a")
    head = stage.segment()
    stage.coordinate(suspects=stage.brokers()[1:])
    listed = [each.topic.segment(head.id) for each in stage.truth.history("t")]
    assert {each.replicas for each in listed if each and not each.seal} == {head.replicas}
    assert stage.segment(0).moves == 2
    assert stage.produce("b") == Placement(ROOT, 1, 1)


@situation()
def unread_vnode(stage):
    """A topic moves to an unreachable vnode. A produce is unavailable until that one answers."""
    stage.produce("a")
    stage.ask(AddVnode("v2"), "f2")
    stage.tick("f1")
    assert stage.produce("b", lose=kind(None, to="v2")) == Unavailable()
    assert stage.produce("c", lose=kind(None, to="v1")) == Placement(ROOT, 1, 1)


@situation(default_policy=KEEP_NOTHING)
def unanswered_removal(stage):
    """Orders to delete expired copies are lost. A restarted coordinator still deletes them."""
    stage.produce("a")
    stage.roll()
    stage.coordinate(lose=kind("Remove"))
    assert records_on_disks(stage) == 3
    stage.do(Restart("c1"))
    stage.coordinate()
    assert records_on_disks(stage) == 0


@situation()
def older_read(stage):
    """Old metadata arrives after a roll. The waiting batch still goes to the new segment."""
    stage.produce("a", "f2")
    late = stage.begin(batch("c"), "f1", hold=kind("View"))
    stage.roll("f2")
    stage.produce("b", "f1")
    stage.release()
    assert stage.result(late) == Placement(ROOT, 2, 2)
    assert stage.values("f1") == ["a", "b", "c"]


@situation(segment_max_age_ms=10)
def partial_view(stage):
    """A frontend reads a range that another began. It gets every record, and no skip."""
    stage.produce("a", "f2")
    stage.coordinate()
    stage.produce("b", "f1")
    records, skips, _ = stage.stream(at="f1")
    assert ([each.value for each in records], skips) == ([b"a", b"b"], [])


@situation(brokers=6)
def missing_copy(stage):
    """A read arrives after the replicas have moved. It is retried, and returns the record."""
    stage.produce("a")
    stage.roll()
    read = stage.begin(Consume(ROOT, START, 9), hold=kind("Read"))
    stage.coordinate(20, suspects=stage.brokers())
    stage.release()
    assert stage.result(read) is None
    stage.tick("f1")
    assert [each.value for each in stage.result(read).records] == [b"a"]


@situation()
def counter_off_edge(stage):
    """A failover drops an unreplicated record. The next record follows the seal without a gap."""
    stage.produce("a")
    stage.begin(batch("lost"), "f2", lose=kind("Replicate"))
    stage.do(Restart("f2"))
    stage.do(Stop(stage.brokers()[0]))
    stage.coordinate()
    assert stage.produce("b", "f2") == Placement(ROOT, 1, 1)


@situation(brokers=5)
def late_move(stage):
    """A replica move arrives after a newer one. It is ignored."""
    stage.produce("a")
    stage.roll()
    leaving = stage.brokers()[0]
    for _ in range(6):
        stage.tick("c2", suspects=[leaving], hold=kind("MoveReplica"))
    (spare,) = {stage.network.in_flight[each].new.broker for each in stage.held}
    stage.coordinate(suspects=[leaving, spare])
    stage.coordinate()
    moved = stage.segment()
    stage.release()
    assert stage.segment() == moved
    assert spare not in stage.brokers()


@situation(brokers=2, replicas=2)
def no_majority(stage):
    """Two replicas promise no liveness with one down. They lose nothing, and go on afterwards."""
    stage.produce("a")
    primary = stage.brokers()[0]
    stage.do(Stop(primary))
    assert stage.produce("b") == Unavailable()
    stage.do(Restart(primary))
    assert stage.produce("c") == Placement(ROOT, 1, 1)


@situation()
def thin_tail(stage):
    """A seal includes a record that only the primary had. It survives the primary's death."""
    stage.produce("a")
    stage.begin(batch("b"), "f2", lose=kind("Replicate"))
    primary, _, unreached = stage.brokers()
    stage.roll(lose=kind(None, to=unreached))
    assert stage.segment(0).seal.end == 2
    stage.do(Stop(primary))
    assert stage.values() == ["a", "b"]


@situation()
def dead_replica(stage):
    """The first replica of a sealed segment stops. Another replica serves the read."""
    stage.produce("a")
    stage.roll()
    stage.do(Stop(stage.brokers()[0]))
    assert stage.values() == ["a"]


@situation()
def low_horizon(stage):
    """Nodes restart while the only live follower lags. All acknowledged records are served."""
    stage.produce("a")
    _, holder, behind = stage.brokers()
    stage.produce("b", lose=kind("Replicate", to=behind))
    stage.do(Stop(holder))
    stage.do(Restart("f1"))
    stage.do(Restart(stage.brokers()[0]))
    assert stage.values("f1") == ["a", "b"]


@situation()
def refusal_horizon(stage):
    """A fenced primary refuses a batch. Nobody reads its last record, which a failover drops."""
    stage.produce("a")
    primary, *followers = stage.brokers()
    cut_off = either(kind("Fenced"), *(kind(None, to=follower) for follower in followers))
    stage.begin(batch("lost"), "f2", lose=cut_off)
    stage.begin(Roll(ROOT), "f2", lose=cut_off)
    stage.begin(batch("refused"), "f1", lose=cut_off)
    assert stage.network.store_of(primary).copies[stage.segment().id].span.end == 2
    read = stage.begin(Consume(ROOT, START, 9), "f1", lose=cut_off)
    assert stage.result(read) is None
    stage.do(Stop(primary))
    stage.coordinate()
    assert stage.segment(0).seal.end == 1
    for _ in range(3):
        stage.tick("f1")
    assert [each.value for each in stage.result(read).records] == [b"a"]


@situation()
def horizon_wait(stage):
    """A node restarts without its followers, and another one seals. The first still serves."""
    stage.produce("a")
    primary, *followers = stage.brokers()
    for follower in followers:
        stage.do(Stop(follower))
    stage.do(Restart(primary))
    stage.do(Restart("f1"))
    stage.begin(Consume(ROOT, START, 9), "f1")
    for follower in followers:
        stage.do(Restart(follower))
    stage.roll("f2")
    assert stage.segment(0).seal.end == 1
    assert stage.values("f1") == ["a"]


@situation()
def late_deletion(stage):
    """A deletion arrives after the topic was created again. The new topic keeps its records."""
    assert stage.ask(DeleteTopic("t"), hold=kind("Operate")) == Unavailable()
    stage.ask(DeleteTopic("t"))
    stage.ask(CreateTopic("t", 2))
    stage.produce("a")
    stage.release()
    assert stage.values() == ["a"]


@situation(policies=Map(x=KEEP_NOTHING, y=Policy()))
def late_binding(stage):
    """A policy change that timed out arrives after a newer one. The newer policy stays."""
    assert stage.ask(BindTopicPolicy("t", "x"), hold=kind("Operate")) == Unavailable()
    assert stage.ask(BindTopicPolicy("t", "y")) == Ok()
    stage.release()
    assert stage.truth.topic("t").metadata.topics["t"].policy == "y"


@situation(brokers=4)
def late_removal(stage):
    """An order to delete a copy arrives after the replica has moved back. The copy stays."""
    stage.produce("a")
    stage.roll()
    returning, other, _ = stage.brokers()
    orders = kind("Remove", to=returning)
    stage.coordinate(suspects=[returning], hold=orders)
    assert returning not in stage.brokers()
    stage.coordinate(suspects=[other], hold=orders)
    assert returning in stage.brokers()
    stage.release()
    assert stage.network.store_of(returning).copies[stage.segment().id].span.end == 1


@situation()
def late_wipe(stage):
    """Orders to delete an old topic's copies arrive late. The new topic keeps its records."""
    stage.produce("a", "f1")
    primary = stage.brokers()[0]
    stage.ask(DeleteTopic("t"), "f2", lose=kind("Fence", to=primary))
    stage.ask(CreateTopic("t", 2), "f2")
    # The old primary knows of nothing, and stores the batch. No follower confirms it.
    assert stage.produce("b", "f1") == Placement(NEW_ROOT, 0, 0)
    stage.coordinate(hold=kind("Remove"))
    stage.produce("c", "f1")
    for order in sorted(stage.held):
        stage.do(Deliver(order))
    assert stage.values() == ["b", "c"]


def records_on_disks(stage):
    """The number of records in all copies on all stores."""
    stores = stage.truth.stores.values()
    return sum(len(copy.span.records) for store in stores for copy in store.copies.values())


@pytest.mark.parametrize("bug", SITUATIONS)
def test_the_target_survives_the_scenario_of_each_known_bug_of_malachi(bug):
    """Each function with `@situation` tells its story and asserts its outcome.

    Liveness comes last.
    """
    play, settings = SITUATIONS[bug]
    stage = Stage(**settings)

    play(stage)

    stage.serve()
