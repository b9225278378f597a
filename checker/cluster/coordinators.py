"""Healing, retention and rolls by age, as `reference.coordinating` decides them; and outages."""

from functools import partial

from malachi_model.checker.cluster.callers import fenced, tick
from malachi_model.checker.cluster.harness import Cluster, Node, Process, delay_of
from malachi_model.checker.cluster.members import BROKERS
from malachi_model.checker.cluster.schedule import Dice
from malachi_model.reference import coordinating, store
from malachi_model.reference.coordinating import FenceAnswer, RetentionPolicy
from malachi_model.reference.store import Latch, Log
from malachi_model.spec.commands import BeginMigration, EndMigration, SetSegmentReplicas
from malachi_model.spec.replies import Ok
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, ByteSize, Millis, Roll, SegmentId, State

RETENTION = (
    RetentionPolicy(max_age_ms=Millis(100)),
    RetentionPolicy(max_age_ms=Millis(400)),
    RetentionPolicy(max_bytes=ByteSize(250)),
)


def sweep(cluster: Cluster, node: Node, dice: Dice) -> Process:
    """[HEA-24] Ask a frontend to roll the segments that are too old."""
    limits = dict.fromkeys(cluster.topics, Millis(dice.pick((0, 50))))
    old = coordinating.age_rolls(cluster.listed, limits, cluster.clock(node))
    yield delay_of(dice)
    if old:
        cluster.call(node, dice, "request_rolls", segments=old)
        yield delay_of(dice)
        tick(cluster, node, dice)


def expire(cluster: Cluster, node: Node, dice: Dice) -> Process:
    """[HEA-23] Remove expired segments from the control plane, and then their copies."""
    policy = dice.pick(RETENTION)
    for each in coordinating.retention_expired(cluster.listed, policy, cluster.clock(node)):
        reply = cluster.call(node, dice, "delete_segment", segment=each)
        yield delay_of(dice)
        for broker in sorted(cluster.copies.get(each, ())) if reply == Ok() else ():
            cluster.put("drop", broker, each, None)


def heal(cluster: Cluster, node: Node, dice: Dice) -> Process:
    """[HEA-29] One round of the coordinator, through a frontend."""
    yield from fail_over(cluster, node, dice)
    seal_orphans(cluster, node, dice)
    for segment_id, dead, spare in coordinating.healing_candidates(cluster.listed, cluster.live)[
        :2
    ]:
        replace_replica(cluster, node, dice, segment_id, dead, spare)
    if dice.one_in(3):
        cut_overruns(cluster)


def fail_over(cluster: Cluster, node: Node, dice: Dice) -> Process:
    """[HEA-25] Fence the followers of a dead primary, and seal where they end."""
    listed, live = cluster.listed, frozenset(cluster.live)
    answers: dict[SegmentId, list[FenceAnswer]] = {}
    for each, brokers in coordinating.failover_candidates(listed, live):
        segment = listed.segments[each]
        for broker in brokers if 2 * len(brokers) > len(segment.replica_set) else ():
            roll = Roll(each.range_id, each, broker, segment.start_offset)
            got = yield from fenced(cluster, dice, roll)
            if isinstance(got, Latch):
                answers.setdefault(each, []).append(FenceAnswer(broker, got.end, got.byte_size))
    if plan := coordinating.failover_plan(listed, live, answers, cluster.clock(node)):
        cluster.call(node, dice, "apply_heal_reply", commands=plan)


def seal_orphans(cluster: Cluster, node: Node, dice: Dice) -> None:
    """[HEA-15] Seal the active segments whose primaries are fenced."""
    answers = [
        (each, log.latch.end, log.latch.byte_size)
        for broker, asked in coordinating.orphaned_fence_candidates(cluster.listed, cluster.live)
        for each, _ in asked
        if (log := cluster.copy_at(broker, each)) and log.latch
    ]
    if plan := coordinating.orphaned_fence_plan(cluster.listed, answers, cluster.clock(node)):
        cluster.call(node, dice, dice.pick(("apply_heal", "apply_heal_reply")), commands=plan)


def cut_overruns(cluster: Cluster) -> None:
    """[HEA-18] Cut the copies that reach above their sealed edge."""
    ends = [
        (each, broker, log.end)
        for each in sorted(cluster.listed.segments)
        for broker in sorted(cluster.live)
        if (log := cluster.copy_at(broker, each))
    ]
    for one in coordinating.sealed_overrun(cluster.listed, ends):
        log = store.cut(cluster.copies[one.segment_id][one.broker], one.edge)
        cluster.put("drop", one.broker, one.segment_id, log)
        cluster.fence(one.broker, one.segment_id, log.start)


def replace_replica(
    cluster: Cluster, node: Node, dice: Dice, segment_id: SegmentId, old: Broker, new: Broker
) -> None:
    """[HEA-7, HEA-17] Copy a sealed segment to a broker, list that, and remove the old copy."""
    segment = cluster.listed.segments[segment_id]
    sources = [each for each in segment.replica_set if each in cluster.live]
    logs = (cluster.copy_at(each, segment_id) or Log(segment.start_offset) for each in sources)
    whole = next((log for log in logs if len(log.records) >= (segment.length or 0)), None)
    if whole is None or cluster.copy_at(new, segment_id):
        return
    cluster.put("copy", new, segment_id, Log(whole.start, whole.records[: segment.length]))
    cluster.fence(new, segment_id, whole.start)
    replicas = tuple(new if each == old else each for each in segment.replica_set)
    commands = (SetSegmentReplicas(segment_id, replicas),)
    if cluster.call(node, dice, "apply_heal_reply", commands=commands) == Ok():
        cluster.later(100 + dice.below(200), partial(clear_copy, cluster, old, segment_id))


def clear_copy(cluster: Cluster, broker: Broker, segment_id: SegmentId) -> None:
    """Remove a copy that was replaced."""
    if cluster.copy_at(broker, segment_id):
        cluster.put("drop", broker, segment_id, None)


def move(cluster: Cluster, node: Node, dice: Dice) -> None:
    """An operator moves a replica of a segment, or leaves the segment without any for a while."""
    listed = sorted(pair for pair in cluster.listed.segments.items() if pair[1].replica_set)
    if not listed:
        return
    segment_id, segment = dice.pick([*listed, *listed[-1:] * len(listed)])
    replicas = segment.replica_set
    spare, command = sorted(cluster.live - set(replicas)), SetSegmentReplicas(segment_id, replicas)
    if dice.one_in(4):
        cluster.emptied[segment_id] = replicas
        cluster.spawn(restore_replicas(cluster, node, dice), node, dice.below(150))
        command = replace(command, replica_set=())
    elif spare and segment.state is State.SEALED:
        replace_replica(cluster, node, dice, segment_id, dice.pick(replicas), spare[0])
        return
    elif spare and len(replicas) > 1:
        command = replace(command, replica_set=(*replicas[:-1], spare[0]))
    cluster.call(node, dice, "apply_heal_reply", commands=(command,))


def restore_replicas(cluster: Cluster, node: Node, dice: Dice) -> Process:
    """The operator gives back the replicas that segments were left without."""
    listed = cluster.listed.segments
    commands = tuple(
        SetSegmentReplicas(each, listed[each].replica_set or replicas)
        for each, replicas in cluster.emptied.items()
        if each in listed
    )
    if commands:
        cluster.call(node, dice, "apply_heal_reply", commands=commands)
    yield from ()


def migrate(cluster: Cluster, _node: Node, dice: Dice) -> None:
    """A topic is held for a move to another vnode, which is then called off."""
    topic = dice.pick(cluster.topics)
    cluster.tell(BeginMigration(topic))
    cluster.later(dice.below(80), partial(cluster.tell, EndMigration(topic)))


def stop(cluster: Cluster, node: Node, dice: Dice) -> None:
    """A broker stops, mostly a primary, and comes back with its disk."""
    primaries = [
        each for each, _ in coordinating.orphaned_fence_candidates(cluster.listed, BROKERS)
    ]
    broker = dice.pick([*BROKERS, *primaries * len(BROKERS)])
    troubled = cluster.isolated | (set(BROKERS) - cluster.live)
    if broker not in troubled and len(troubled) <= 1:
        cluster.isolated.add(broker)
        cluster.spawn(outage(cluster, node, dice, broker))


def outage(cluster: Cluster, healer: Node, dice: Dice, broker: Broker) -> Process:
    """It may lose its followers first. Frontends may hear of it, and a coordinator may act."""
    is_told, is_healed, alone = dice.one_in(3), dice.one_in(2), dice.pick((0, 30, 100))

    def tell(node: Node, own: Dice) -> Process:
        cluster.call(node, own, "set_brokers", brokers=tuple(sorted(cluster.live)))
        yield from ()

    def switch(word: str) -> None:
        cluster.live ^= {broker}
        cluster.note(f"{broker} {word}")
        for node in cluster.nodes if is_told else ():
            cluster.spawn(tell(node, dice.fork()), node, delay_of(dice))

    if alone:
        cluster.note(f"{broker} is cut off from the other brokers")
        yield alone
    cluster.isolated.remove(broker)
    switch("stops")
    if is_healed:
        cluster.spawn(heal(cluster, healer, dice.fork()), healer, delay_of(dice))
    yield 20 + dice.below(400)
    switch("comes back")
