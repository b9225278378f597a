"""An operator of a `Cluster` replaces brokers by `health` alone, while clients write and follow."""

from collections import defaultdict
from random import Random

import pytest

from extensions.target.tests.support.unguarded_roles import deliver_all
from malachi_model import (
    Cluster,
    LastPage,
    Placement,
    Policy,
    Record,
    RequestError,
    RetentionPolicy,
)
from malachi_model.reference.target.messages import AddBroker, Obstacle, Reason

KEYS = [b"%d" % number for number in range(8)]


class Clients:
    """A producer of batches with many keys, and a consumer that follows splits and merges."""

    def __init__(self, cluster, dice):
        self.cluster, self.dice = cluster, dice
        self.cursors = {cluster.create_topic("t"): "start"}
        self.finished = set()
        self.written, self.read = defaultdict(list), defaultdict(list)

    def write(self):
        """Produce one batch, all parts of which have to succeed."""
        records = [Record(self.dice.choice(KEYS), self.dice.randbytes(4)) for _ in range(3)]
        parts = self.cluster.produce_batch("t", records)
        assert sorted(place for part in parts for place in part.places) == [0, 1, 2]
        assert all(isinstance(part.result, Placement) for part in parts)
        for record in records:
            self.written[record.key].append(record.value)

    def poll(self):
        """Read one page of each range, and return whether any cursor has changed."""
        before = dict(self.cursors)
        for range_id, cursor in before.items():
            page = self.cluster.read(range_id, cursor)
            self.cursors[range_id] = page.cursor
            for record in page.records:
                self.read[record.key].append(record.value)
            if isinstance(page, LastPage):
                del self.cursors[range_id]
                self.finished.add(range_id)
                ready = [each for each in page.successors if self.finished.issuperset(each.after)]
                self.cursors.update((each.range_id, each.cursor) for each in ready)
        return self.cursors != before

    def work_until_healed(self):
        """Write, read and fire the timers, until the answer of `health` is yes."""
        cluster = self.cluster
        for _ in range(40):
            self.write()
            self.poll()
            for node in (*cluster.brokers, *cluster.frontends, "v1", "v2", "c1", "c2"):
                cluster.tick(node)
            if cluster.health().is_healed:
                return
        pytest.fail(f"healing does not finish: {cluster.health()}")


@pytest.mark.slow
@pytest.mark.parametrize("way", ["dies first", "dies while it drains", "is drained"])
def test_each_broker_is_replaced_twice_and_nothing_is_lost(way):
    """An operator replaces b1 to b3 by b4 to b6, and those by b7 to b9, waiting for health each
    time.

    Meanwhile clients write and read, and the topic splits and merges in turn. The consumer must get
    each key's records once and in order.
    """
    cluster = Cluster(
        seed=len(way), vnodes=2, coordinators=2, segment_max_bytes=800, check_invariants=True
    )
    clients = Clients(cluster, Random(way))
    clients.work_until_healed()
    for _ in range(2):
        for old in cluster.brokers:
            ranges = cluster.ranges("t")
            (cluster.split if len(ranges) == 1 else cluster.merge)(*ranges)
            if way == "dies first":
                cluster.stop(old)
            clients.write()
            cluster.add_broker()
            cluster.retire_broker(old)
            assert not cluster.health().is_healed
            if way == "dies while it drains":
                cluster.stop(old)
            clients.work_until_healed()
            cluster.stop(old)

    assert cluster.brokers == ("b7", "b8", "b9")
    while clients.poll():
        pass
    assert clients.read == clients.written
    assert len(cluster.consume("t")) == sum(map(len, clients.written.values()))
    assert cluster.judge()


def test_a_dead_broker_without_copies_is_an_obstacle_until_it_is_retired():
    cluster = Cluster(brokers=4)
    cluster.stop("b2")
    assert cluster.health().obstacles == (Obstacle(Reason.SILENT, "b2"),)
    assert not cluster.health()
    cluster.retire_broker("b2")
    assert cluster.health()


def test_an_error_names_only_a_few_keys_of_a_batch():
    records = [Record(b"%d" % number, b"") for number in range(1000)]
    with pytest.raises(RequestError, match="key 5 and 994 other keys: no_such_topic"):
        Cluster().produce_batch("t", records)


def test_health_says_no_until_each_vnode_knows_of_a_new_disk():
    """A vnode, a shard of the control plane, checks the disks at its tick. Only v1 has ticked."""
    cluster = Cluster(vnodes=2)
    cluster.lose_disk("b1")
    cluster.tick("v1")
    deliver_all(cluster)
    assert cluster.health().obstacles == (Obstacle(Reason.BEHIND, "v2"),)
    cluster.settle()
    assert cluster.health().is_healed


def test_the_last_broker_of_a_needed_rack_retires_only_after_another_has_joined():
    """The policy needs three racks, and b3 is alone in rack c.

    A new broker in rack a is no help.
    """
    cluster = Cluster(racks="abc", policy=Policy("rack", 3))
    cluster.create_topic("t")
    cluster.produce("t", b"a")
    cluster.add_broker("a")
    with pytest.raises(RequestError, match="too_few_brokers"):
        cluster.retire_broker("b3")
    new = cluster.add_broker("c")
    cluster.retire_broker("b3")
    cluster.settle()
    assert cluster.health().is_healed
    assert cluster.holders(cluster.segments("t")[0]) == ["b1", "b2", new]


def test_a_broker_that_timed_out_joins_at_the_next_try():
    cluster = Cluster()
    cluster.stop("v1")
    with pytest.raises(RequestError, match="unavailable"):
        cluster.add_broker()
    cluster.start("v1")
    assert cluster.add_broker() == "b4"
    assert cluster.brokers == ("b1", "b2", "b3", "b4")


def test_wrong_changes_of_the_brokers_change_nothing():
    cluster = Cluster()
    with pytest.raises(RequestError, match="too_few_brokers"):
        cluster.retire_broker("b1")
    with pytest.raises(ValueError, match="must be one of b1, b2, b3"):
        cluster.retire_broker("b4")
    with pytest.raises(TypeError, match="rack must be str"):
        cluster.add_broker(1)
    with pytest.raises(TypeError, match="disk"):
        cluster.submit(AddBroker("b4"))
    assert cluster.add_broker() == "b4"


def test_health_waits_for_a_short_copy_and_names_it_if_nobody_heals():
    """A follower misses the last record of a sealed segment, and the coordinator c1 is down.

    The health check reports that copy. Once c1 is back, the check waits until it has healed the
    copy.
    """
    cluster = Cluster()
    cluster.create_topic("t")
    cluster.produce("t", b"a")
    (head,) = cluster.segments("t")
    slow = head.replicas[-1].broker
    cluster.stop("c1")
    cluster.partition(slow)
    cluster.produce("t", b"b")
    cluster.roll("t")
    cluster.partition()
    assert cluster.health().obstacles == (Obstacle(Reason.SHORT, slow, head.id),)
    cluster.start("c1")
    assert cluster.health().is_healed
    assert slow in cluster.holders(cluster.segments("t")[0])


def test_health_waits_for_no_short_copy_that_has_expired():
    """The partitioned b1 misses a segment, which retention deletes while the health check waits."""
    cluster = Cluster(policy=Policy(retention=RetentionPolicy(max_bytes=0)))
    cluster.create_topic("t")
    cluster.partition("b1")
    cluster.produce("t", b"a")
    cluster.roll("t")
    cluster.partition()
    cluster.produce("t", b"b")
    short = cluster.segments("t")[0]
    assert cluster.holders(short) == ["b2", "b3"]
    assert cluster.health().is_healed
    assert short not in cluster.segments("t")


def test_the_help_of_health_says_that_two_replicas_survive_no_loss():
    """A healthy cluster with two replicas loses one disk, and with it the majority.

    It no longer passes `judge`, so the help of `health` has to warn of this case.
    """
    cluster = Cluster(replicas=2)
    cluster.create_topic("t")
    cluster.produce("t", b"a")
    assert cluster.health()

    cluster.lose_disk(cluster.segments("t")[0].replicas[1].broker)
    cluster.settle()

    assert not cluster.judge()
    assert "two replicas" in Cluster.health.__doc__
