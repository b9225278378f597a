"""The faults of revisions 2 and 3. Each story ends well, and badly without its fix."""

from contextlib import suppress
from dataclasses import replace

import pytest

from malachi_model import Cluster, RequestError, Roles
from malachi_model.reference.coordinating import RetentionPolicy
from malachi_model.reference.target import coordinator
from malachi_model.reference.target.messages import Produce, Replicate, Tail
from malachi_model.reference.target.values import Policy
from malachi_model.spec.vocabulary import Record
from testbed.defects.target_edits import edited

HOUR = 3_600_000


def deliver_all(cluster):
    while cluster.in_flight:
        cluster.deliver()


def play_round(cluster, suspects_of=None):
    """Tick each live node and deliver all messages. `suspects_of` adds false suspicions."""
    for node in ("c1", "v1", *cluster.frontends, *cluster.brokers):
        if node not in cluster.stopped:
            stopped = [each for each in cluster.brokers if each in cluster.stopped]
            cluster.tick(node, [*stopped, *(suspects_of or {}).get(node, ())])
    deliver_all(cluster)


def is_acknowledged(request):
    try:
        request.result()
    except RequestError:
        return False
    return True


def can_write(cluster):
    """Whether the cluster can open a new segment and store a record in it."""
    cluster.roll("t")
    try:
        cluster.produce("t", b"more")
    except RequestError:
        return False
    return True


def records_survive_a_paused_coordinator(check_invariants=False):
    """Whether records survive a coordinator that slept through a change to longer retention."""
    an_hour = Policy(retention=RetentionPolicy(max_age_ms=HOUR))
    policies = {"forever": Policy()}
    cluster = Cluster(policy=an_hour, policies=policies, check_invariants=check_invariants)
    root = cluster.create_topic("t")
    cluster.produce("t", b"keep me")
    cluster.roll("t")
    cluster.tick("c1")
    deliver_all(cluster)  # c1 has a view, and pauses
    cluster.advance(60_000)
    cluster.bind_policy("t", "forever")
    cluster.advance(2 * HOUR)
    cluster.tick("c1")
    deliver_all(cluster)
    return [each.value for each in cluster.read(root).records] == [b"keep me"]


def a_lost_transfer_is_repeated_in_a_busy_cluster():
    """b3 is the slowest broker, so each new segment of the busy topic is short there."""
    cluster = Cluster(frontends=1, segment_max_bytes=100)
    cluster.create_topic("old")
    cluster.create_topic("busy")
    cluster.produce("old", b"acknowledged")
    cluster.roll("old")
    cluster.settle()
    cluster.damage("b3", "old")
    lost = []

    def deliver_one():
        flying = cluster.in_flight
        chosen = next((each for each in flying if each.to != "b3"), flying[0])
        message = chosen.message
        if isinstance(message, Tail) and message.segment.id.range_id.topic == "old" and not lost:
            lost.append(cluster.drop(chosen))
        else:
            cluster.deliver(chosen)

    guaranteed_rounds = 28
    for _ in range(guaranteed_rounds):
        for node in ("c1", "v1", "f1", *cluster.brokers):
            cluster.tick(node)
        while cluster.in_flight:
            deliver_one()
        for _ in range(6):
            pending = cluster.submit(Produce("busy", (Record(b"k", bytes(30)),)))
            while not pending.is_done:
                deliver_one()
        while cluster.in_flight:
            deliver_one()
        if len(cluster.holders(cluster.segments("old")[0])) == 3:
            assert lost
            return True
    return False


def nobody_in_a_crowd_times_out(frontends=("f1",) * 3 + ("f2",) * 3, slower=None):
    """Each batch fills a segment, and each message takes a twentieth of a tick."""
    cluster = Cluster(frontends=2, segment_max_bytes=10)
    cluster.create_topic("t")
    batch = Produce("t", (Record(b"k", bytes(30)),))
    pending = [cluster.submit(batch, frontend=each) for each in frontends]
    for _ in range(20):
        for node in ("c1", "v1", *cluster.frontends, *cluster.brokers):
            cluster.tick(node)
        for _ in range(20):
            for message in sorted(cluster.in_flight, key=lambda it: it.sender == slower):
                cluster.deliver(message)
            for place, request in enumerate(pending):
                if request.is_done:
                    if not is_acknowledged(request):
                        return False
                    pending[place] = cluster.submit(batch, frontend=frontends[place])
    return True


def writes_go_on_after_retirements_beside_dead_brokers():
    """Whether writes work after attempts to retire two of the three live brokers."""
    cluster = Cluster(brokers=5, frontends=1)
    cluster.create_topic("t")
    cluster.stop("b4")
    cluster.stop("b5")
    play_round(cluster)
    for broker in ("b1", "b2"):
        with suppress(RequestError):
            cluster.retire_broker(broker)
    return can_write(cluster)


def writes_go_on_after_an_attempt_to_retire_a_whole_rack():
    """Whether writes work after an attempt to retire the only broker of a required rack."""
    cluster = Cluster(brokers=4, racks="aabc", policy=Policy("rack", 3))
    cluster.create_topic("t")
    with suppress(RequestError):
        cluster.retire_broker("b4")
    return can_write(cluster)


def a_spare_broker_does_not_stop_writes(racks, needed, *stopped):
    """Whether a produce succeeds with some brokers stopped, if `needed` racks are required."""
    cluster = Cluster(brokers=len(racks), racks=racks, policy=Policy("rack", needed))
    cluster.create_topic("t")
    for broker in stopped:
        cluster.stop(broker)
    for _ in range(3):
        play_round(cluster)
    pending = cluster.submit(Produce("t", (Record(b"k", b"v"),)))
    deliver_all(cluster)
    return pending.is_done and is_acknowledged(pending)


def a_false_suspicion_beside_a_dead_rack_does_not_stop_writes():
    """Whether writes work with one required rack dead and another falsely suspected."""
    cluster = Cluster(brokers=4, racks="abca", policy=Policy("rack", 3))
    cluster.create_topic("t")
    cluster.stop("b3")
    for _ in range(3):
        play_round(cluster, {"c1": ["b2"]})
    return can_write(cluster)


def a_late_move_keeps_the_racks_of_a_new_policy():
    """Whether a move that was planned under an old policy leaves the racks that a new one needs."""
    policies = {"hard": Policy("rack", 3)}
    cluster = Cluster(brokers=4, racks="aabc", policy=Policy("rack"), policies=policies, grace=0)
    cluster.create_topic("t")
    cluster.produce("t", b"a")
    cluster.roll("t")
    for _ in range(2):
        play_round(cluster, {"c1": ["b4"]})  # the second round copies the segment to the spare
    play_round(cluster, {"c1": ["b4"]})
    cluster.bind_policy("t", "hard")
    play_round(cluster, {"c1": ["b4"]})  # c1 asks for the move, by its view of the old policy
    return "b4" in [disk.broker for disk in cluster.segments("t")[0].replicas]


def a_restarted_frontend_cannot_retire_beside_dead_brokers():
    """Whether writes survive retirements through a frontend that forgot which brokers are dead."""
    cluster = Cluster(brokers=5, frontends=1)
    cluster.create_topic("t")
    cluster.stop("b4")
    cluster.stop("b5")
    for _ in range(2):
        play_round(cluster)
    cluster.stop("f1")
    cluster.start("f1")
    for broker in ("b1", "b2"):
        with suppress(RequestError):
            cluster.retire_broker(broker)
    return can_write(cluster)


def comes_to_rest_although_one_node_suspects_a_rack(node):
    """Whether segments stop rolling although this node keeps suspecting a healthy rack."""
    cluster = Cluster(brokers=4, frontends=1, racks="aabc", policy=Policy("rack"), grace=2)
    cluster.create_topic("t")
    for _ in range(30):
        play_round(cluster, {node: ["b4"]})
        cluster.submit(Produce("t", (Record(b"k", b"v"),)))
        deliver_all(cluster)
    return len(cluster.segments("t")) <= 3


def a_retirement_under_an_unmet_policy_leaves_the_cluster_healthy():
    policies = {"three": Policy("rack", 3)}
    cluster = Cluster(brokers=5, racks="aaaba", policy=Policy("rack"), policies=policies)
    cluster.create_topic("t")
    cluster.produce("t", b"a")
    cluster.bind_policy("t", "three")
    cluster.retire_broker("b1")  # its rack has others
    with suppress(RequestError):
        cluster.retire_broker("b4")
    for _ in range(28):
        play_round(cluster)
    return bool(cluster.health())


def healing_is_in_time_although_a_vnode_joins():
    grace, topics = 30, ("t", "u", "orders", "logs")
    cluster = Cluster(brokers=4, frontends=1, grace=grace)
    for topic in topics:
        cluster.create_topic(topic)
        for _ in range(2):
            cluster.produce(topic, b"a")
            cluster.roll(topic)
    cluster.stop("b1")
    for count in range(grace + 20):
        play_round(cluster)
        if count == grace - 3:
            cluster.add_vnode("v2")
    segments = [segment for topic in topics for segment in cluster.segments(topic)]
    return all(disk.broker != "b1" for segment in segments for disk in segment.replicas)


def an_untried_copy_gets_past_a_busy_topic():
    """b3 gets its records last, so the new segments of the busy topic are short there."""

    def with_a_small_window(node, event):
        settings = replace(node.settings, healing_window=1)
        return coordinator.step(replace(node, settings=settings), event)

    roles = Roles(coordinator=with_a_small_window)
    cluster = Cluster(frontends=1, segment_max_bytes=50, roles=roles)
    cluster.create_topic("old")
    cluster.create_topic("busy")
    cluster.produce("old", b"a")
    cluster.roll("old")
    cluster.settle()

    def deliver(until=None):
        while (until is None or not until.is_done) and (flying := cluster.in_flight):
            fast = (it for it in flying if (it.to, type(it.message)) != ("b3", Replicate))
            cluster.deliver(next(fast, flying[0]))

    def busy_round():
        for node in ("c1", "v1", "f1", *cluster.brokers):
            cluster.tick(node)
        deliver()
        for _ in range(14):
            deliver(until=cluster.submit(Produce("busy", (Record(b"k", bytes(30)),))))
        deliver()

    busy_round()
    cluster.damage("b3", "old")
    guaranteed_rounds = 28
    for _ in range(guaranteed_rounds):
        busy_round()
        if len(cluster.holders(cluster.segments("old")[0])) == 3:
            return True
    return False


IGNORES_THE_LIMITS = ("vnode", "limits != vnode.settings.retention_of(topic)", "False")
FIXES = {
    "expiry": (records_survive_a_paused_coordinator, IGNORES_THE_LIMITS),
    "healing": (
        a_lost_transfer_is_repeated_in_a_busy_cluster,
        ("pacing", "other.age >= transfer.age", "True"),
    ),
    "crowd": (nobody_in_a_crowd_times_out, ("producing", "suspects, job.ticks)", "suspects)")),
    "dead-brokers": (
        writes_go_on_after_retirements_beside_dead_brokers,
        ("brokers", "if broker not in suspects]", "]"),
    ),
    "last-of-a-rack": (
        writes_go_on_after_an_attempt_to_retire_a_whole_rack,
        ("brokers", "if policy.min_domains is not None:", "if False:"),
    ),
    "spare": (
        lambda: a_spare_broker_does_not_stop_writes("aaabc", 2, "b4", "b5"),
        ("placement", "Merit(keeps_policy,", "Merit(True,"),
    ),
    "spare-and-false-suspicion": (
        a_false_suspicion_beside_a_dead_rack_does_not_stop_writes,
        ("vnode", "and not vnode.avoided:", "and False:"),
    ),
    "late-move": (
        a_late_move_keeps_the_racks_of_a_new_policy,
        ("vnode", " or thins_out(vnode, topic, message):", ":"),
    ),
    "restarted-frontend": (
        a_restarted_frontend_cannot_retire_beside_dead_brokers,
        ("vnode", "suspects |= brokers.absent(settings, vnode.absences)", "pass"),
    ),
    "frontend-disagrees": (
        lambda: comes_to_rest_although_one_node_suspects_a_rack("f1"),
        ("placement", "broker in disputed)", "False)"),
    ),
    "coordinator-disagrees": (
        lambda: comes_to_rest_although_one_node_suspects_a_rack("c1"),
        ("brokers", "if count >= enough)", "if False)"),
    ),
    "slower-frontend": (
        lambda: nobody_in_a_crowd_times_out(("f1", "f1", "f2"), slower="f2"),
        ("vnode", "longest >= OVERDUE_TICKS", "False"),
    ),
    "unmet-policy": (
        a_retirement_under_an_unmet_policy_leaves_the_cluster_healthy,
        ("brokers", "min(policy.min_domains, possible)", "policy.min_domains <= possible"),
    ),
    "new-vnode": (
        healing_is_in_time_although_a_vnode_joins,
        ("vnode", "absences=handover.absences,", ""),
    ),
    "untried-copy": (
        an_untried_copy_gets_past_a_busy_topic,
        ("pacing", "queued.setdefault(", "queued.get("),
    ),
}


@pytest.mark.slow_except("expiry", "spare")
@pytest.mark.parametrize("name", FIXES)
def test_each_story_ends_well_only_with_its_fix(name):
    """[TGT-23, TGT-27, TGT-34, TGT-55, TGT-58, TGT-60, TGT-65, TGT-67] `FIXES` pairs each story
    with an edit (module, old text, new text) that takes its fix out.
    """
    ends_well, without_the_fix = FIXES[name]

    assert ends_well()
    with edited(*without_the_fix):
        assert not ends_well()


def test_a_fourth_broker_does_not_stop_writes_while_the_only_one_of_a_rack_restarts():
    """[TGT-23] Three racks are required, and b3, alone in rack c, is down.

    A new segment must still list b3. Choosing the live b4 in rack a instead would violate the
    policy.
    """
    assert a_spare_broker_does_not_stop_writes("abc", 3, "b3")
    assert a_spare_broker_does_not_stop_writes("abca", 3, "b3")


def test_commands_that_keep_the_limits_do_not_hold_retention_up():
    """[TGT-27] Binding the same policy in every round changes the topic's version, but the segment
    expires.
    """
    keeps_nothing = Policy(retention=RetentionPolicy(max_bytes=0))
    cluster = Cluster(policies={"short": keeps_nothing})
    cluster.create_topic("t")
    cluster.produce("t", b"a")
    cluster.roll("t")
    for _ in range(3):
        cluster.bind_policy("t", "short")
        play_round(cluster)

    assert cluster.segments("t") == []


def test_the_invariant_pairs_each_policy_with_the_clock_of_its_time():
    """[TGT-50] The record is one minute old when its limit of an hour is lifted, and expires two
    hours later.

    That expiry, by the edited vnode, is a violation: the record was never too old while the limit
    applied.
    """
    assert records_survive_a_paused_coordinator(check_invariants=True)
    with edited(*IGNORES_THE_LIMITS), pytest.raises(AssertionError, match="never exceeded"):
        records_survive_a_paused_coordinator(check_invariants=True)
