"""The script acts that repair the copies of sealed segments."""

from malachi_model.checker.model.cluster.cluster import Cluster, act, listed_in
from malachi_model.checker.model.cluster.coordinating import begin_job
from malachi_model.checker.model.cluster.operating import SEGMENT, segment_named
from malachi_model.checker.model.cluster.state import place
from malachi_model.checker.model.promises import facts
from malachi_model.reference import coordinating, vnodes
from malachi_model.reference.calling import Healing
from malachi_model.reference.store import Log
from malachi_model.spec.commands import SetSegmentReplicas
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Segment, SegmentId


@act("F cuts overruns")
def cut_overruns(cluster: Cluster) -> None:
    """[HEA-18] Truncate the copies that extend past their segment's sealed end."""
    ends = [
        (segment_id, broker, copies[broker].end)
        for segment_id, copies in sorted(cluster.disks.items())
        for broker in filter(cluster.is_up, sorted(copies))
    ]
    for each in cluster.rules.sealed_overrun(begin_job(cluster), ends):
        cluster.say(f"{place(each.segment_id)} at {each.broker} ends at {each.edge}")
        log = cluster.rules.cut(cluster.disks[each.segment_id][each.broker], each.edge)
        cluster.put("drop", each.segment_id, each.broker, log)


@act("F heals")
def heal(cluster: Cluster) -> None:
    """[HEA-17, HEA-27] Copy each sealed segment that lacks a replica, and record the new one."""
    metadata, live = begin_job(cluster), cluster.live
    listed = () if vnodes.merged(cluster.control).migrating else sorted(metadata.segments.items())
    healable = [pair for pair in listed if _is_healable(cluster, *pair)]
    for segment_id, dead, spare in coordinating.healing_candidates(metadata, live):
        _replace(cluster, segment_id, metadata.segments[segment_id], dead, spare)
    for segment_id, old in healable:
        copies, now = cluster.copies(segment_id), listed_in(cluster.control, segment_id) or old
        there = (each for each in now.replica_set if each in old.replica_set or each in copies)
        cluster.report(facts.Healed(segment_id, tuple(sorted(filter(cluster.is_up, there))), live))


@act(rf"F replaces (b\d) by (b\d) in {SEGMENT}")
def replace_replica(cluster: Cluster, old: Broker, new: Broker, *name: str) -> None:
    """Move one replica of a sealed segment, as healing does for a dead broker."""
    segment_id = segment_named(*name)
    segment = begin_job(cluster).segments.get(segment_id)
    if segment is None or segment.length is None or not cluster.is_up(new):
        return
    if old in segment.replica_set and new not in segment.replica_set:
        _replace(cluster, segment_id, segment, old, new)


def _is_healable(cluster: Cluster, segment_id: SegmentId, segment: Segment) -> bool:
    """Return whether a sealed segment has lost one replica, and a live one has a full copy."""
    edge, copies = edge_of(segment), cluster.copies(segment_id)
    live = [each for each in segment.replica_set if cluster.is_up(each)]
    wanted = cluster.setup.options.replication_factor
    if edge is None or not len(live) + 1 == len(segment.replica_set) == wanted:
        return False
    return any(each in copies and copies[each].end >= edge > copies[each].start for each in live)


def _replace(
    cluster: Cluster, segment_id: SegmentId, segment: Segment, dead: Broker, spare: Broker
) -> None:
    """[HEA-7, HEA-17] Copy a sealed segment to `spare`, record that, and delete the old copy."""
    rules, copies, start = cluster.rules, cluster.copies(segment_id), segment.start_offset
    work = Healing(segment_id, segment.replica_set, dead, spare, start, edge_of(segment) or start)
    logs = {each: copies.get(each, Log(start)) for each in filter(cluster.is_up, work.replica_set)}
    whole = [each for each, log in logs.items() if log.start <= start and log.end >= work.edge]
    if whole and not cluster.goes_wrong("followers", "the copying fails"):
        cluster.put("copy", segment_id, spare, rules.cut(logs[whole[0]], work.edge))
        work = replace(work, holders=(*(each for each in whole if each != dead), spare))
    if rules.may_name(work):
        command = SetSegmentReplicas(segment_id, rules.healed_set(work))
        cluster.say(f"{place(segment_id)} moves to {' '.join(command.replica_set)}")
        cluster.front, reply = rules.apply_heal_reply(cluster.front, (command,), cluster.tell)
        if rules.may_clear_old_copy(reply):
            cluster.remove(segment_id, (dead,))
