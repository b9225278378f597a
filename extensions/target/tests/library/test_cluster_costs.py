"""What the target sends and keeps grows with its work. Without its guard, each cost runs away."""

from dataclasses import replace

import pytest

from extensions.target.tests.support.unguarded_roles import deliver_all, roles_with, ship_each_time
from malachi_model import Cluster, Policy, RetentionPolicy, Roles
from malachi_model.reference.target import brokers, closing, store
from malachi_model.spec.maps import Map
from testbed import target_costs

SIZE = 30


def feed_at_each_batch(segment, copy, lead):
    """A wasteful rule: the primary resends all unconfirmed records with each new batch."""
    is_new_batch = any(end < copy.span.end for end in lead.sent.values())
    return store.feed_followers(segment, copy, replace(lead, sent=Map()) if is_new_batch else lead)


def level_at_each_report(_before, heard):
    """A wasteful rule: ask for write-backs again at each answer to a fence."""
    return closing.write_backs(heard)


def send_all_at_once(_settings, transfers, _inventories, sends):
    """A wasteful rule: start all healing transfers at once, without pacing."""
    return transfers, list(sends)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("case", "needed", "unguarded"),
    [
        (target_costs.backlog, 2 * SIZE, {"store.feed_followers": feed_at_each_batch}),
        (target_costs.crowd, 2 * SIZE, {"store.feed_followers": feed_at_each_batch}),
        (
            target_costs.failover,
            SIZE,
            {"closing.level": level_at_each_report, "store.ship": ship_each_time},
        ),
        (target_costs.healing, SIZE, {"pacing.pace": send_all_at_once}),
    ],
)
def test_each_record_is_sent_about_once_to_each_store_that_needs_it(case, needed, unguarded):
    """Each `case` runs a workload of `SIZE` records, and counts the records sent between stores.

    `needed` is the minimum: two followers need each record, or one after a failover or a lost disk.
    With the wasteful rules in `unguarded`, the same workload sends over five times as many.
    """
    assert needed <= case(SIZE) <= needed + 1
    assert case(SIZE, roles_with(unguarded)) > 5 * needed


def test_an_empty_poll_does_not_grow_with_the_segments():
    """`empty_poll(n)` counts the bytes sent for a caught-up consumer of a topic with n segments.

    They grow only if the control plane replies with the topic's whole metadata.
    """
    few = target_costs.empty_poll(5)
    assert target_costs.empty_poll(50) < 1.1 * few
    whole_views = roles_with({"views.fetched": lambda topic, _fetch: topic})
    assert target_costs.empty_poll(50, whole_views) > 3 * few


def with_sealed_segments(count, **settings):
    """A cluster whose topic has `count` sealed segments of one record each."""
    cluster = Cluster(**settings)
    cluster.create_topic("t")
    for _ in range(count):
        cluster.produce("t", b"x")
        cluster.roll("t")
    return cluster


def moves_in(cluster):
    """How many replica moves the topic's segments have had in all."""
    return sum(segment.moves for segment in cluster.segments("t"))


@pytest.mark.parametrize(("settings", "does_move"), [({}, False), ({"grace": 0}, True)])
def test_a_short_absence_moves_nothing(settings, does_move):
    """Three times, b1 is down for six ticks of the coordinator.

    The default grace period is eight ticks, so its replicas move only if `grace` is 0.
    """
    cluster = with_sealed_segments(4, brokers=4, **settings)
    for _ in range(3):
        cluster.stop("b1")
        for _ in range(6):
            cluster.tick("c1")
            deliver_all(cluster)
        cluster.start("b1")
        cluster.settle()
    assert (moves_in(cluster) > 0) == does_move


def count_for_each_alone(settings, absences, coordinator, suspects):
    """A defect: one coordinator's report never resets the absences that another has counted."""
    others = {key: count for key, count in absences.items() if key[0] != coordinator}
    return brokers.count_absences(settings, absences, coordinator, suspects).update(others)


def moves_in_a_quarrel(roles):
    """The number of replica moves while two coordinators suspect different brokers."""
    cluster = with_sealed_segments(4, brokers=4, coordinators=2, roles=roles)
    for _ in range(50):
        cluster.tick("c1", ["b1"])
        cluster.tick("c2", ["b2"])
        deliver_all(cluster)
    return moves_in(cluster)


@pytest.mark.slow
def test_two_coordinators_that_disagree_move_nothing():
    assert moves_in_a_quarrel(Roles()) == 0
    assert moves_in_a_quarrel(roles_with({"brokers.count_absences": count_for_each_alone})) > 8


def test_a_dead_broker_is_replaced_although_one_of_two_coordinators_is_down():
    cluster = with_sealed_segments(4, brokers=4, coordinators=2)
    cluster.settle()
    cluster.stop("c2")
    cluster.stop("b1")
    cluster.settle()
    assert all(cluster.holders(each) == ["b2", "b3", "b4"] for each in cluster.segments("t"))


def test_a_store_keeps_one_number_for_all_expired_segments():
    """Of 20 segments, retention keeps two.

    Each of the three stores then has those two copies, and a single entry for the 18 others.
    """
    latest = {}

    def watched(state, event):
        latest[state.disk.broker] = state
        return store.step(state, event)

    policy = Policy(retention=RetentionPolicy(max_bytes=80))
    cluster = with_sealed_segments(20, policy=policy, roles=Roles(store=watched))
    cluster.settle()
    assert len(cluster.segments("t")) == 2
    assert [(len(each.copies), len(each.expired)) for each in latest.values()] == [(2, 1)] * 3
