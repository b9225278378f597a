"""Races in which the target could break its promise. Each is played with and without its guard.

A *head* is an active segment. A *vnode* is a shard of the control plane, and probes a head's disks
before it opens the head. A disk is a pair (broker, id), and a broker's first disk has the id 0.
"""

from dataclasses import replace

import pytest

from extensions.target.tests.support.unguarded_roles import deliver_all, roles_with
from malachi_model import Cluster, Cursor, Record, RequestError, Roles
from malachi_model.reference.target import consuming, store, vnode
from malachi_model.reference.target.jobs import Wait
from malachi_model.reference.target.messages import (
    Consume,
    MoveReplica,
    PastEnd,
    Produce,
    Send,
    Served,
)
from malachi_model.reference.target.values import Span

TOPICS = [f"t{number}" for number in range(6)]


def takes_records(cluster, topic):
    """Whether a produce to the topic succeeds."""
    try:
        cluster.produce(topic, b"x")
    except RequestError:
        return False
    return True


# Heads on lost disks.


def open_at_once(state, frontend, message, now):
    """A defect: the vnode opens a segment without waiting for its disks to answer the probes."""
    state, sends = vnode.propose(state, frontend, message, now)
    for proposal in state.proposals.values():
        return vnode.open_head(state, proposal, now)
    return state, sends


def filled(brokers, roles):
    """A cluster in which each topic has one sealed segment."""
    cluster = Cluster(brokers=brokers, seed=1, roles=roles)
    for topic in TOPICS:
        cluster.create_topic(topic)
        cluster.produce(topic, b"old")
        cluster.roll(topic)
    return cluster


def most_lost_disks_in_a_segment(cluster, lost=("b1", "b2")):
    """The largest number of original disks of the `lost` brokers that any one segment lists."""
    segments = [segment for topic in TOPICS for segment in cluster.segments(topic)]
    return max(sum((broker, 0) in each.replicas for broker in lost) for each in segments)


def two_die_in_turn(roles):
    """A cluster in which b1 and then b2 have died, with healing after each death."""
    cluster = filled(5, roles)
    for broker in ("b1", "b2"):
        cluster.stop(broker)
        cluster.settle()
        assert most_lost_disks_in_a_segment(cluster, [broker]) == 0
    # The restart makes the vnode forget whom the coordinator suspects.
    cluster.stop("v1")
    cluster.start("v1")
    return cluster


def frontend_suspects_nobody(roles):
    """A cluster with two dead brokers, and a restarted frontend that suspects neither."""
    cluster = two_die_in_turn(roles)
    cluster.stop("f1")
    cluster.start("f1")
    return cluster


def frontend_suspects_all(roles):
    """A cluster with two dead brokers, and a frontend that suspects every broker."""
    cluster = two_die_in_turn(roles)
    cluster.tick("f1", cluster.brokers)
    return cluster


def vnode_has_old_disks(roles):
    """A cluster in which two disks were replaced, and the vnode does not know it yet."""
    cluster = Cluster(seed=1, roles=roles)
    for topic in TOPICS:
        cluster.create_topic(topic)
    cluster.lose_disk("b1")
    cluster.lose_disk("b2")
    return cluster


def dead_topics(cluster):
    """Let a segment open on two lost disks, and return the topics that stay unwritable."""
    for topic in TOPICS:
        cluster.submit(Produce(topic, (Record(None, b"new"),)), frontend="f1")
    for _ in range(2 * len(TOPICS)):
        cluster.deliver()
    assert most_lost_disks_in_a_segment(cluster) == 2
    cluster.settle()
    return [topic for topic in TOPICS if not takes_records(cluster, topic)]


@pytest.mark.parametrize(
    "story", [frontend_suspects_nobody, frontend_suspects_all, vnode_has_old_disks]
)
def test_a_head_that_is_chosen_on_two_lost_disks_stops_no_topic(story):
    """Each story makes the vnode choose the lost disks of b1 and b2 for a new segment.

    They never answer its probes, so it chooses again. Without probes, the segment opens with only
    one of its three replicas, and its topic takes no more writes.
    """
    assert dead_topics(story(Roles())) == []
    assert dead_topics(story(roles_with({"vnode.propose": open_at_once}))) != []


def losses_while_opening(roles):
    """b1 is dead. Lose b2 after each message of an opening at which no segment lists b1."""
    survived, was_listed = [], False
    for count in range(12):
        cluster = Cluster(brokers=4, seed=1, roles=roles)
        cluster.create_topic("t0")
        cluster.stop("b1")
        cluster.submit(Produce("t0", (Record(None, b"a"),)), frontend="f1")
        for _ in range(count):
            if cluster.in_flight:
                cluster.deliver()
        if any(("b1", 0) in segment.replicas for segment in cluster.segments("t0")):
            was_listed = True
            continue
        cluster.lose_disk("b2")
        cluster.settle()
        survived.append(takes_records(cluster, "t0"))
    assert was_listed
    return set(survived)


def test_a_loss_while_a_head_opens_stops_no_topic():
    """With b1 dead, b2 loses its disk at each point during the opening of a segment.

    The topic always stays writable, unless the vnode skips its probes.
    """
    assert losses_while_opening(Roles()) == {True}
    assert False in losses_while_opening(roles_with({"vnode.propose": open_at_once}))


# The last copy.


def survives_a_move_to_a_lost_spare(roles, grace):
    """Whether acknowledged records survive when a replica moves to a disk that was just lost."""
    cluster = Cluster(brokers=4, seed=1, roles=roles, grace=grace)
    cluster.create_topic("t")
    cluster.produce("t", b"first")
    good, doomed, slow = (disk.broker for disk in cluster.segments("t")[0].replicas)
    (spare,) = set(cluster.brokers) - {good, doomed, slow}
    cluster.partition(slow)
    cluster.produce("t", b"acknowledged")
    cluster.roll("t")
    tick_until_a_move(cluster, good)
    cluster.lose_disk(spare)
    cluster.lose_disk(doomed)
    deliver_all(cluster)
    (segment,) = cluster.segments("t")
    assert segment.replicas == ((spare, 0), (doomed, 0), (slow, 0))
    assert cluster.holders(segment) == []

    cluster.tick("c1", cluster.brokers)
    deliver_all(cluster)
    cluster.partition()
    cluster.settle()
    if not cluster.health().is_healed:
        return False
    return [record.value for record in cluster.consume("t")] == [b"first", b"acknowledged"]


def tick_until_a_move(cluster, suspect):
    """Tick the coordinator, which suspects one broker, until a `MoveReplica` is in flight."""
    for _ in range(100):
        cluster.tick("c1", [suspect])
        if any(isinstance(sent.message, MoveReplica) for sent in cluster.in_flight):
            return
        deliver_all(cluster)
    pytest.fail("the coordinator moves nothing")


@pytest.mark.parametrize("grace", [0, 8, 40])
def test_the_sweep_leaves_the_last_copy_whatever_the_grace_period(grace):
    """A replica moves off a healthy broker, and two listed disks are lost just before that.

    The third is short, so the only complete copy is no longer listed. The sweep, which deletes
    unlisted copies, must keep it. An `eager` sweep loses the acknowledged record.
    """
    assert survives_a_move_to_a_lost_spare(Roles(), grace)
    eager = roles_with({"coordinator.is_safe_without_leftovers": lambda _state, _segment: True})
    assert not survives_a_move_to_a_lost_spare(eager, grace)


# The quiet half of a split.


def deliver_without_new_time(job, consume, served):
    """A defect: a consume that makes progress does not restart its timeout."""
    outcome = consuming.deliver(job, consume, served)
    if isinstance(outcome, Wait):
        return replace(outcome, job=replace(outcome.job, ticks=job.ticks))
    return outcome


def read_the_quiet_half(roles):
    """Read a child range whose only record follows 2,000 parent records of its sibling's keys."""
    cluster = Cluster(seed=1, roles=roles)
    root = cluster.create_topic("t", 4)
    for _ in range(20):
        cluster.produce("t", *[b"hot"] * 100, key=b"a")
    cluster.split(root)
    quiet = cluster.produce("t", b"wanted", key=b"b").range_id
    pending, ticks = cluster.submit(Consume(quiet, "start", 10), frontend="f1"), 0
    while not pending.is_done:
        for _ in range(20):
            for sent in cluster.in_flight:
                cluster.deliver(sent)
        cluster.tick("f1")
        ticks += 1
    assert ticks > 8, "the scan has to outlast the timeout"
    return [record.value for record in pending.result().records]


def test_a_consumer_gets_past_many_records_of_the_other_half():
    """Skipping 2,000 records takes longer than the timeout, so progress has to restart it."""
    assert read_the_quiet_half(Roles()) == [b"wanted"]
    with pytest.raises(RequestError, match="unavailable"):
        read_the_quiet_half(roles_with({"consuming.deliver": deliver_without_new_time}))


# A cursor beyond the end.


def read_beyond_the_end(state, frontend, message):
    """A defect: a store answers a read past the end with an empty page, and does not refuse it."""
    nothing = Send(frontend, Served(message.request, message.segment.id, Span(message.start)))
    sends = store.read(state, frontend, message)
    return tuple(nothing if isinstance(send.message, PastEnd) else send for send in sends)


def with_one_record(is_rolled, roles):
    """A cluster with one record, in a sealed segment if `is_rolled`, and its root range."""
    cluster = Cluster(seed=1, roles=roles)
    root = cluster.create_topic("t")
    cluster.produce("t", b"a")
    if is_rolled:
        cluster.roll("t")
    return cluster, root


@pytest.mark.parametrize("is_rolled", [False, True])
@pytest.mark.parametrize("wild", [Cursor(0, 2), Cursor(0, 5), Cursor(1, 0)])
def test_a_cursor_beyond_the_end_is_refused(wild, is_rolled):
    """The range has one record, so it ends at `Cursor(source=0, offset=1)`.

    A later cursor can be neither committed nor read. The group keeps its position, and so gets all
    six later records.
    """
    cluster, root = with_one_record(is_rolled, Roles())
    cluster.commit("g", root, Cursor(0, 1))
    with pytest.raises(RequestError, match="beyond the end"):
        cluster.commit("g", root, wild)
    with pytest.raises(RequestError, match="beyond the end"):
        cluster.read(root, wild)
    cluster.produce("t", *[b"later"] * 6)
    assert len(cluster.read(root, cluster.committed("g", root)).records) == 6


@pytest.mark.parametrize(
    ("is_rolled", "unguarded"),
    [
        (False, {"store.read": read_beyond_the_end}),
        (True, {"consuming.is_beyond_end": lambda _view, _range, _cursor: False}),
    ],
)
def test_without_the_refusal_a_group_passes_records_in_silence(is_rolled, unguarded):
    """A group commits offset 5 of a log that ends at 1, and six more records follow.

    It gets only the offsets 5 and 6, and is not told that it has skipped 1 to 4.
    """
    cluster, root = with_one_record(is_rolled, roles_with(unguarded))
    cluster.commit("g", root, Cursor(0, 5))
    cluster.produce("t", *[b"later"] * 6)
    page = cluster.read(root, cluster.committed("g", root))
    assert (len(page.records), page.skips) == (2, ())
