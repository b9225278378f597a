"""The script acts of brokers and the coordinator: stops, failovers, healing and retention.

The coordinator runs on a frontend, which refreshes its view before each of these jobs.
"""

from malachi_model.checker.model.cluster.cluster import Cluster, act, listed_in, message, values_of
from malachi_model.checker.model.cluster.operating import SEGMENT, segment_named
from malachi_model.checker.model.cluster.refreshing import refresh_quietly
from malachi_model.checker.model.cluster.state import RECORD_SIZE, place
from malachi_model.checker.model.promises import facts
from malachi_model.checker.model.promises.facts import size_of
from malachi_model.checker.model.promises.happenings import Passed
from malachi_model.reference import calling, coordinating, ranges, vnodes
from malachi_model.reference.calling import Healing
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import FenceAnswer, RetentionPolicy
from malachi_model.reference.store import Log
from malachi_model.spec.commands import Command, SealSegment, SetSegmentReplicas
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Refusal, Unexpected
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, ByteSize, Millis, Offset, Segment, SegmentId

COORDINATOR = "the coordinator"

Asked = tuple[tuple[SegmentId, Broker, Offset], ...]
"""The copies that a failover still has to fence, each with the start of its segment."""
Heard = tuple[tuple[SegmentId, FenceAnswer], ...]


@act(r"(b\d) stops")
def stop(cluster: Cluster, broker: Broker) -> None:
    """Stop a broker."""
    cluster.surround(down=cluster.surroundings.down | {broker})
    cluster.disturb()


@act(r"(b\d) stops and F fails over")
def stop_and_fail_over(cluster: Cluster, broker: Broker) -> None:
    """Stop a broker, and begin a failover at once."""
    stop(cluster, broker)
    fail_over(cluster, None)


@act(r"(b\d) is cut off from its followers")
def isolate(cluster: Cluster, broker: Broker) -> None:
    """Isolate a broker: it still accepts batches, but cannot copy them to its followers."""
    cluster.surround(isolated=cluster.surroundings.isolated | {broker})
    cluster.disturb()


@act(r"(b\d) comes back")
def come_back(cluster: Cluster, broker: Broker) -> None:
    """[ROL-34] Bring a broker back, with its disk intact and its connections restored."""
    around = cluster.surroundings
    cluster.surround(down=around.down - {broker}, isolated=around.isolated - {broker})
    for segment_id, copies in sorted(cluster.disks.items()):
        if broker in copies and (kept := cluster.rules.come_back(copies[broker])) != copies[broker]:
            cluster.put("copy", segment_id, broker, kept)


@act("all brokers come back")
def all_come_back(cluster: Cluster) -> None:
    """Bring back every broker that is down or isolated."""
    for broker in sorted(cluster.surroundings.down | cluster.surroundings.isolated):
        come_back(cluster, broker)


@act(r"the copies at (b\d) are damaged")
def damage(cluster: Cluster, broker: Broker) -> None:
    """Damage a broker's copies: they answer as if they were empty, and are reported as failed."""
    damaged = {(each, broker) for each in cluster.disks}
    cluster.surround(damaged=cluster.surroundings.damaged | damaged)
    cluster.disturb()


@act(r"F fails over(?: from (b\d))?")
def fail_over(cluster: Cluster, suspected: Broker | None) -> None:
    """[HEA-8, HEA-25] Begin to fence the head segments whose primary is down or presumed dead."""
    rules, metadata, damaged = cluster.rules, _begin(cluster), cluster.surroundings.damaged
    live = tuple(each for each in cluster.live if each != suspected)
    asked = tuple(
        (segment_id, broker, metadata.segments[segment_id].start_offset)
        for segment_id, brokers in rules.failover_candidates(metadata, live, damaged)
        if rules.may_fence(brokers, metadata.segments[segment_id].replica_set)
        for broker in brokers
    )
    for segment_id, _, _ in asked:
        replicas = metadata.segments[segment_id].replica_set
        is_dead = replicas[0] not in live or 2 * len({*replicas} & {*live}) <= len(replicas)
        cluster.report(facts.FailoverBegan(is_dead or segment_id in dict(damaged)))
    if asked:
        next_copy(cluster, live, asked, ())
    else:
        cluster.happen(Passed(cluster.front.view))


@message
def next_copy(cluster: Cluster, live: tuple[Broker, ...], asked: Asked, heard: Heard) -> None:
    """Fence the next copy in a failover; after the last, go on to the decision."""
    segment_id, broker, start = asked[0]
    if not cluster.is_up(broker):
        cluster.say(f"{COORDINATOR} finds {broker} down")
    elif cluster.goes_wrong("fences", f"the fence does not reach {broker}"):
        cluster.disturb()
    else:
        answer = FenceAnswer(broker, *cluster.close(COORDINATOR, segment_id, broker, start))
        heard = (*heard, (segment_id, answer))
    if asked[1:]:
        cluster.then(next_copy, live, asked[1:], heard)
    else:
        cluster.then(decide_failover, live, heard)


@message
def decide_failover(cluster: Cluster, live: tuple[Broker, ...], heard: Heard) -> None:
    """[HEA-9, HEA-10] Seal each segment for which a majority has answered."""
    answers = {one: [answer for each, answer in heard if each == one] for one, _ in heard}
    metadata, damaged = ranges.metadata(cluster.front), cluster.surroundings.damaged
    if cluster.goes_wrong("stray answers", "every broker answers twice"):
        for segment_id in answers.keys() & metadata.segments.keys():
            segment = metadata.segments[segment_id]
            others = (each for each in live if each not in segment.replica_set)
            strays = (FenceAnswer(each, segment.start_offset, ByteSize(0)) for each in others)
            answers[segment_id] += [*answers[segment_id], *strays]
    plan = cluster.rules.failover_plan(metadata, live, answers, cluster.now, damaged)
    _say_sealed(cluster, plan)
    for commands in [(each,) for each in plan] if cluster.setup.is_today else [plan]:
        cluster.front, reply = cluster.rules.apply_heal_reply(cluster.front, commands, cluster.tell)
        if isinstance(reply, Unexpected) or (isinstance(reply, Refusal) and not reply.is_definite):
            break  # today's coordinator sends nothing after a command without an answer
    for segment_id in answers:
        cluster.report(facts.FenceEnded(COORDINATOR, segment_id))


@act("F looks for orphaned fences")
def seal_orphans(cluster: Cluster) -> None:
    """[HEA-14, HEA-15] Seal the head segments whose primary reports that it is fenced."""
    metadata, answers = _begin(cluster), []
    for primary, segments in coordinating.orphaned_fence_candidates(metadata, cluster.live):
        for segment_id, _ in segments:
            _fence_if_shut(cluster, segment_id, metadata.segments[segment_id])
            held = cluster.copies(segment_id).get(primary)
            if probed := cluster.rules.probe(held):
                answers.append((segment_id, *probed[1:]))
                if probed[0] != held:
                    cluster.put("fence", segment_id, primary, probed[0])
    plan = cluster.rules.orphaned_fence_plan(metadata, answers, cluster.now)
    _say_sealed(cluster, plan)
    if plan:
        cluster.front = cluster.rules.apply_heal(cluster.front, plan, cluster.tell)
    cluster.happen(Passed(cluster.front.view))


def _fence_if_shut(cluster: Cluster, segment_id: SegmentId, segment: Segment) -> None:
    """Fence an active segment's primary if `rules.is_shut` says that the segment must close.

    That rule looks at the copies on the brokers that are up, for example for a fenced follower.
    """
    live = Map(pair for pair in cluster.copies(segment_id).items() if cluster.is_up(pair[0]))
    if cluster.rules.is_shut(segment.replica_set, live):
        cluster.close(COORDINATOR, segment_id, segment.replica_set[0], segment.start_offset)
        cluster.report(facts.FenceEnded(COORDINATOR, segment_id))


@act("F cuts overruns")
def cut_overruns(cluster: Cluster) -> None:
    """[HEA-18] Truncate the copies that extend past their segment's sealed end."""
    ends = [
        (segment_id, broker, copies[broker].end)
        for segment_id, copies in sorted(cluster.disks.items())
        for broker in filter(cluster.is_up, sorted(copies))
    ]
    for each in cluster.rules.sealed_overrun(_begin(cluster), ends):
        cluster.say(f"{place(each.segment_id)} at {each.broker} ends at {each.edge}")
        log = cluster.rules.cut(cluster.disks[each.segment_id][each.broker], each.edge)
        cluster.put("drop", each.segment_id, each.broker, log)


@act("F heals")
def heal(cluster: Cluster) -> None:
    """[HEA-17, HEA-27] Copy each sealed segment that lacks a replica, and record the new one."""
    metadata, live = _begin(cluster), cluster.live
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
    segment = _begin(cluster).segments.get(segment_id)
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


@act(r"F (expires|finds) what is (?:older than (\d+))?(?: or )?(?:more than (\d+) records?)?")
def expire(cluster: Cluster, verb: str, age: str | None, records: str | None) -> None:
    """[HEA-19, HEA-20, HEA-23] Run retention: find the segments over the age or size limit.

    They are removed if `verb` is `expires`.
    """
    policy = RetentionPolicy(
        None if age is None else Millis(int(age)),
        None if records is None else ByteSize(int(records) * RECORD_SIZE),
    )
    rules = cluster.rules
    found = rules.retention_expired(_begin(cluster), policy, cluster.now)
    for segment_id in rules.orphans(vnodes.merged(cluster.control), sorted(cluster.disks)):
        cluster.remove(segment_id, sorted(cluster.copies(segment_id)))
    chosen = [each for each in found if rules.may_expire(cluster.front, each)]
    if not cluster.surroundings.skews:  # ages mean nothing once a clock has jumped
        control = cluster.control
        sizes = ((each, size_of(cluster.records_of(each, control))) for each in cluster.disks)
        limits, held = (policy.max_age_ms, policy.max_bytes), sorted(e for e in sizes if e[1])
        cluster.report(facts.Retaining(*limits, cluster.now, frozenset(found), tuple(held)))
    for segment_id in chosen if verb == "expires" else ():
        _remove(cluster, segment_id)


@act(f"F drops {SEGMENT}")
def drop(cluster: Cluster, *name: str) -> None:
    """Remove one sealed segment as retention does, without refreshing the frontend's view first."""
    _remove(cluster, segment_named(*name))


def _remove(cluster: Cluster, segment_id: SegmentId) -> None:
    rules, copies = cluster.rules, cluster.copies(segment_id)
    held = max((log.records for _, log in sorted(copies.items())), key=len, default=())
    cluster.say(f"{place(segment_id)} goes with {values_of(held)}")
    cluster.front, reply = rules.delete_segment(cluster.front, segment_id, cluster.tell)
    if rules.is_removal_repeated(reply):
        cluster.front, reply = rules.delete_segment(cluster.front, segment_id, cluster.tell)
    if rules.may_remove_copies(not calling.is_unlisted(reply)):
        cluster.remove(segment_id, sorted(copies))


def _begin(cluster: Cluster) -> Metadata:
    """Refresh the coordinator's frontend within this step, and return its new metadata."""
    refresh_quietly(cluster)
    return ranges.metadata(cluster.front)


def _say_sealed(cluster: Cluster, plan: tuple[Command, ...]) -> None:
    seals = (each for each in plan if isinstance(each, SealSegment))
    said = ", ".join(f"{place(each.segment_id)} with length {each.length}" for each in seals)
    cluster.say(f"{COORDINATOR} seals {said or 'nothing'}")
