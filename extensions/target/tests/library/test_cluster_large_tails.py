"""A large tail crosses a link once, however many nodes ask for it, and again only if it is lost.

A *tail* is the records that a short copy lacks. Asked for a large one again, a store sends only a
*reminder*: a `Tail` without records, which makes the receiver ask if it has missed the first.
"""

import pytest

from extensions.target.tests.support.unguarded_roles import roles_with, ship_each_time
from malachi_model import Cluster, Roles
from malachi_model.reference.target.messages import Roll, Tail

VALUES = [b"first", b"x" * 1000]


def with_queued_tails(roles):
    """Two frontends close a head for three ticks, while the link to its short copy stands still."""
    cluster = Cluster(roles=roles, check_invariants=True)
    root = cluster.create_topic("t")
    cluster.produce("t", VALUES[0])
    primary, _, short = (disk.broker for disk in cluster.segments("t")[0].replicas)
    cluster.partition(short)
    cluster.produce("t", VALUES[1])
    cluster.partition()
    cluster.stop(primary)
    rolls = [cluster.submit(Roll(root), frontend=name) for name in cluster.frontends]
    for _ in range(3):
        for name in cluster.frontends:
            cluster.tick(name)
        while others := [sent for sent in cluster.in_flight if not isinstance(sent.message, Tail)]:
            cluster.deliver(others[0])
    assert len(cluster.in_flight) == 6
    return cluster, rolls


def tails_with_records(cluster):
    """Deliver all messages, and count the `Tail` messages that carry records."""
    count = 0
    while cluster.in_flight:
        message = cluster.deliver().message
        count += isinstance(message, Tail) and len(message.span.records) > 0
    return count


@pytest.mark.parametrize("is_lost", [False, True])
def test_one_large_tail_arrives(is_lost):
    """Six `Tail` messages are queued: one with the records, and five reminders.

    If the first is lost, the reminders cause a single resend. That one is confirmed to only one
    frontend, so only one roll finishes without a further tick.
    """
    cluster, rolls = with_queued_tails(Roles())
    if is_lost:
        assert cluster.drop().message.span.records
    assert tails_with_records(cluster) == 1
    assert sum(roll.is_done for roll in rolls) == (1 if is_lost else 2)
    assert [record.value for record in cluster.consume("t")] == VALUES


def test_without_reminders_each_request_sends_the_tail():
    cluster, _ = with_queued_tails(roles_with({"store.ship": ship_each_time}))
    assert tails_with_records(cluster) == 6


def test_a_broker_that_loses_its_disk_twice_gets_a_large_segment_twice():
    """The source remembers that it has sent the segment to b1, and must still send it again."""
    cluster = Cluster(check_invariants=True)
    cluster.create_topic("t")
    cluster.produce("t", *VALUES)
    for _ in range(2):
        cluster.lose_disk("b1")
        cluster.settle()
        assert cluster.holders(cluster.segments("t")[0]) == ["b1", "b2", "b3"]
