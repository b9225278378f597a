"""The script acts of brokers and of the coordinator that closes segments: stops and failovers.

The coordinator runs on a frontend, which refreshes its view before each of its jobs.

`@act` takes a script line's regex, the act's kind, and a function that lists the lines possible
now. `F` stands for a frontend, and `now.either(a, b)` is `a` in a search and `b` in a random run. A
`@message` is a later step of an act. A *tail* is the end at which a segment is to be sealed.
"""

from collections.abc import Iterable, Mapping

from malachi_model.checker.model.malachi.cluster.acts.refreshing import refresh_quietly
from malachi_model.checker.model.malachi.cluster.acts.tails import Tail, may_seal, write_back
from malachi_model.checker.model.malachi.cluster.cluster import Cluster
from malachi_model.checker.model.malachi.cluster.registry import act, message
from malachi_model.checker.model.malachi.cluster.situation import Lines, Situation
from malachi_model.checker.model.malachi.cluster.state import segment_name
from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.internal_events import (
    FailingOver,
    Passed,
    Probed,
)
from malachi_model.reference import calling, ranges
from malachi_model.reference.calling import FenceAnswers, Unfenced
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import FenceAnswer
from malachi_model.spec.commands import Command, SealSegment, SetSegmentReplicas
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Broker, ByteSize, Offset, Segment, SegmentId

COORDINATOR = "the coordinator"

Plan = tuple[Command, ...]
Fenced = tuple[SegmentId, ...]


def _stoppable_brokers(now: Situation) -> list[Broker]:
    """Return the brokers that may stop next, which is none once enough of them are down."""
    if now.is_random_run:
        return now.live if 2 * len(now.down) <= now.setup.options.replication_factor else []
    # To stay small, a search stops one broker at a time, and only one of the first two.
    return [] if now.down or now.setup.options.replication_factor == 1 else now.live[:2]


def _stop_primary_lines(now: Situation) -> Iterable[str]:
    """Return the possible script lines in which a primary stops and a frontend fails over."""
    primaries = {each for _, one in now.heads for each in one.replica_set[:1] if each in now.live}
    chosen = now.either(_stoppable_brokers(now)[:1] if now.heads else (), sorted(primaries))
    return (f"{each} stops and F fails over" for each in chosen)


def _come_back_lines(now: Situation) -> Iterable[str]:
    return (f"{each} comes back" for each in sorted(now.down | now.around.isolated))


@act(
    r"(b\d) stops",
    "stop",
    lambda now: (f"{each} stops" for each in _stoppable_brokers(now)),
    is_searched=True,
)
def stop(cluster: Cluster, broker: Broker) -> None:
    """Stop a broker."""
    cluster.set_surroundings(down=cluster.surroundings.down | {broker})
    cluster.report_disruption()


@act(r"(b\d) stops and F fails over", "stop", _stop_primary_lines, is_searched=True)
def stop_and_fail_over(cluster: Cluster, broker: Broker) -> None:
    """Stop a broker, and begin a failover at once."""
    stop(cluster, broker)
    fail_over(cluster, None)


@act(
    r"(b\d) is cut off from its followers",
    "stop",
    lambda now: (f"{each} is cut off from its followers" for each in now.live[:2]),
)
def isolate(cluster: Cluster, broker: Broker) -> None:
    """Isolate a broker: it still accepts batches, but cannot copy them to its followers."""
    cluster.set_surroundings(isolated=cluster.surroundings.isolated | {broker})
    cluster.report_disruption()


@act(r"(b\d) comes back", "stop", _come_back_lines, is_searched=True)
def come_back(cluster: Cluster, broker: Broker) -> None:
    """[ROL-34] Bring a broker back, with its disk intact and its connections restored."""
    around = cluster.surroundings
    cluster.set_surroundings(down=around.down - {broker}, isolated=around.isolated - {broker})
    for segment_id, copies in sorted(cluster.disks.items()):
        if broker in copies and (kept := cluster.rules.come_back(copies[broker])) != copies[broker]:
            cluster.set_copy("copy", segment_id, broker, kept)


@act(r"(b\d) comes back without its disk", "", lambda _: ())
def come_back_blank(cluster: Cluster, broker: Broker) -> None:
    """Bring a broker back without its copies, and let nobody notice. Only scripts do this."""
    for segment_id, copies in sorted(cluster.disks.items()):
        if broker in copies:
            cluster.set_copy("drop", segment_id, broker, None)
    come_back(cluster, broker)


@act("all brokers come back", "stop", lambda now: ["all brokers come back"] if now.down else ())
def all_come_back(cluster: Cluster) -> None:
    """Bring back every broker that is down or isolated."""
    for broker in sorted(cluster.surroundings.down | cluster.surroundings.isolated):
        come_back(cluster, broker)


def _damage_lines(now: Situation) -> Lines:
    """Yield a line to damage each live broker's copies, if every segment keeps a sound majority.

    Unlisted copies count too, since a move that is under way may list one.
    """
    for broker in now.live if now.disks else ():
        on_disks = {(it, broker) for it in now.disks if broker in now.copies(it)}
        damaged = now.around.damaged | on_disks
        if all(
            2 * sum(each == it for it, _ in damaged) < len(one.replica_set)
            for each, one in (*now.sealed, *now.heads)
        ):
            yield f"the copies at {broker} are damaged"


@act(r"the copies at (b\d) are damaged", "stop", _damage_lines)
def damage(cluster: Cluster, broker: Broker) -> None:
    """Damage a broker's copies: they answer as if they were empty, and are reported as failed."""
    damaged = {(each, broker) for each, copies in cluster.disks.items() if broker in copies}
    cluster.set_surroundings(damaged=cluster.surroundings.damaged | damaged)
    cluster.report_disruption()


def _failover_lines(now: Situation) -> Lines:
    """Yield the script lines that start a failover, also from a primary that is only suspected."""
    yield from now.either((), ["F fails over"])
    for primary in dict.fromkeys(one.replica_set[:1] for _, one in now.heads):
        if primary and now.setup.options.replication_factor > 1:
            yield f"F fails over from {primary[0]}"


@act(r"F fails over(?: from (b\d))?", "failover", _failover_lines, is_searched=True)
def fail_over(cluster: Cluster, suspected: Broker | None) -> None:
    """[HEA-8, HEA-25] Begin to fence heads with a dead or `suspected` primary or a damaged copy."""
    rules = cluster.rules
    metadata = refreshed_metadata(cluster)
    damaged = cluster.surroundings.damaged
    live = tuple(each for each in cluster.live if each != suspected)
    candidates = rules.failover_candidates(metadata, live, damaged)
    asked = calling.copies_to_fence(rules.may_fence, metadata, candidates)
    cluster.emit(FailingOver(metadata, live, damaged, [each for each, _, _ in asked]))
    for segment_id, _, _ in asked:
        replicas = metadata.segments[segment_id].replica_set
        is_dead = replicas[0] not in live or 2 * len({*replicas} & {*live}) <= len(replicas)
        cluster.report(facts.FailoverBegan(is_dead or segment_id in dict(damaged)))
    if asked:
        next_copy(cluster, live, asked, ())
    else:
        cluster.emit(Passed(cluster.front.view))


@message
def next_copy(
    cluster: Cluster, live: tuple[Broker, ...], asked: Unfenced, heard: FenceAnswers
) -> None:
    """Send a failover's fence to the next copy in `asked`, and add any answer to `heard`."""
    segment_id, broker, start = asked[0]
    if not cluster.is_up(broker):
        cluster.say(f"{COORDINATOR} finds {broker} down")
    elif cluster.injects_fault("fences", f"the fence does not reach {broker}", segment_id):
        cluster.report_disruption()
    else:
        answer = FenceAnswer(broker, *cluster.fence_copy(COORDINATOR, segment_id, broker, start))
        heard = (*heard, (segment_id, answer))
    if asked[1:]:
        cluster.then(next_copy, live, asked[1:], heard)
    else:
        cluster.then(decide_failover, live, heard)


@message
def decide_failover(cluster: Cluster, live: tuple[Broker, ...], heard: FenceAnswers) -> None:
    """[HEA-9, HEA-10] Plan a failover's seals from the answers, to be sent after any write-back."""
    answers = calling.answers_by_segment(heard)
    metadata, damaged = ranges.metadata(cluster.front), cluster.surroundings.damaged
    if cluster.injects_fault("stray answers", "every broker answers twice"):
        for segment_id in answers.keys() & metadata.segments.keys():
            segment = metadata.segments[segment_id]
            others = (each for each in live if each not in segment.replica_set)
            strays = (FenceAnswer(each, segment.start_offset, ByteSize(0)) for each in others)
            answers[segment_id] += [*answers[segment_id], *strays]
    plan = cluster.rules.failover_plan(metadata, live, answers, cluster.now, damaged)
    plan = tuple(_with_chosen_primary(cluster, command, metadata, answers) for command in plan)
    sealed = [each.segment_id for each in plan if isinstance(each, SealSegment)]
    cluster.emit(FailingOver(metadata, live, damaged, sealed, heard))
    highest = {one: calling.highest_answer(its) for one, its in answers.items() if its}
    tails = tuple(
        Tail(each.segment_id, best.broker, best.end_offset)
        for each in plan
        if isinstance(each, SealSegment) and (best := highest.get(each.segment_id))
    )
    # Copy the last records to replicas that lack them, if the rules ask for it. Then call
    # `send_failover` with the remaining arguments.
    write_back(cluster, tails, send_failover, plan, tails, tuple(answers))


def _with_chosen_primary(
    cluster: Cluster,
    command: Command,
    metadata: Metadata,
    answers: Mapping[SegmentId, list[FenceAnswer]],
) -> Command:
    """Let the cluster choose a failover's primary among the replicas that are equally long."""
    if not (isinstance(command, SetSegmentReplicas) and command.replica_set):
        return command
    segment_id, own = command.segment_id, command.replica_set[0]
    ends = {answer.broker: answer.end_offset for answer in answers.get(segment_id, ())}
    equals = [it for it in command.replica_set if it in ends and ends[it] == ends.get(own)]
    if (primary := cluster.choose("primary", segment_id, own, equals)) == own:
        return command
    rest = (it for it in metadata.segments[segment_id].replica_set if it != primary)
    return SetSegmentReplicas(segment_id, (primary, *rest))


@message
def send_failover(cluster: Cluster, plan: Plan, tails: tuple[Tail, ...], fenced: Fenced) -> None:
    """Send a failover's commands, except for segments whose tail is on too few replicas."""
    plan = _without_unsafe_seals(cluster, plan, tails)
    _trace_seals(cluster, plan)
    heal = cluster.rules.apply_heal_reply
    if cluster.setup.is_today:
        cluster.front = cluster.rules.send_failover(heal, cluster.front, plan, cluster.tell)
    else:
        cluster.front, _ = heal(cluster.front, plan, cluster.tell)
    for segment_id in fenced:
        cluster.report(facts.FenceEnded(COORDINATOR, segment_id))


def _seal_orphans_lines(now: Situation) -> Lines:
    """Offer the act "F looks for orphaned fences" if a head is fenced or the run is random."""
    if now.is_random_run or any(
        log.fenced for it, _ in now.heads for log in now.copies(it).values()
    ):
        yield "F looks for orphaned fences"


@act("F looks for orphaned fences", "failover", _seal_orphans_lines, is_searched=True)
def seal_orphans(cluster: Cluster) -> None:
    """[HEA-14, HEA-15] Seal each head whose primary is fenced; some rules fence it first."""
    metadata, tails, shut = refreshed_metadata(cluster), list[Tail](), list[SegmentId]()

    def probe(segment_id: SegmentId, primary: Broker) -> tuple[Offset, ByteSize] | None:
        """Return a primary's end and size if it is fenced, fencing it first if rules say so."""
        shut.extend(_fence_primary_if_needed(cluster, segment_id, metadata.segments[segment_id]))
        held = cluster.copies(segment_id).get(primary)
        if not (probed := cluster.rules.probe(held)):
            return None
        # `probed` is the copy after the probe, its end and its byte size.
        tails.append(Tail(segment_id, primary, probed[1]))
        if probed[0] != held:
            cluster.set_copy("fence", segment_id, primary, probed[0])
        return probed[1:]

    plan_seals = cluster.rules.orphaned_fence_plan
    plan = calling.seal_fenced_heads(plan_seals, metadata, cluster.live, cluster.now, probe)
    closed = _closed_heads(cluster, metadata)
    plan = calling.without_segments(plan, dict(closed))
    cluster.emit(Probed(metadata, plan, [segment_id for segment_id, _ in closed]))
    write_back(cluster, tails, orphans_are_held, plan, tuple(tails), tuple(shut))
    if asked := calling.copies_to_fence(cluster.rules.may_fence, metadata, closed):
        for _ in {segment_id for segment_id, _, _ in asked}:
            cluster.report(facts.FailoverBegan(is_failing=True))
        cluster.send(next_copy, cluster.live, asked, ())


def _closed_heads(cluster: Cluster, metadata: Metadata) -> calling.Candidates:
    """[TDY-35] Return the heads that are sealed by a failover, although their primary is live."""
    find, damaged = cluster.rules.closed_heads, cluster.surroundings.damaged
    return () if find is None else find(metadata, cluster.live, cluster.copies, damaged)


@message
def orphans_are_held(cluster: Cluster, plan: Plan, tails: tuple[Tail, ...], shut: Fenced) -> None:
    """Send the seals of fenced heads, except where too few replicas hold the last records."""
    if plan := _without_unsafe_seals(cluster, plan, tails):
        cluster.send(send_seals, plan, shut)
    else:
        send_seals(cluster, plan, shut)


def _without_unsafe_seals(cluster: Cluster, plan: Plan, tails: tuple[Tail, ...]) -> Plan:
    """Return a plan without the commands for segments whose tail is on too few replicas."""
    short = {each.segment_id for each in tails if not may_seal(cluster, each)}
    return calling.without_segments(plan, short)


@message
def send_seals(cluster: Cluster, plan: Plan, shut: Fenced) -> None:
    """Send the seals of the heads whose primary has reported that it is fenced."""
    _trace_seals(cluster, plan)
    if plan:
        cluster.front = cluster.rules.apply_heal(cluster.front, plan, cluster.tell)
    for segment_id in shut:
        cluster.report(facts.FenceEnded(COORDINATOR, segment_id))
    cluster.emit(Passed(cluster.front.view))


def _fence_primary_if_needed(cluster: Cluster, segment_id: SegmentId, segment: Segment) -> Fenced:
    """Fence a head's primary if `Rules.is_shut` asks for it. Return the ids fenced: one or none."""
    live = Map(pair for pair in cluster.copies(segment_id).items() if cluster.is_up(pair[0]))
    if not cluster.rules.is_shut(segment.replica_set, live):
        return ()
    cluster.fence_copy(COORDINATOR, segment_id, segment.replica_set[0], segment.start_offset)
    return (segment_id,)


def refreshed_metadata(cluster: Cluster) -> Metadata:
    """Refresh the coordinator's frontend within this step, and return its new metadata."""
    refresh_quietly(cluster)
    return ranges.metadata(cluster.front)


def _trace_seals(cluster: Cluster, plan: Plan) -> None:
    """Add a phrase to the trace that says which segments a plan seals, and with which lengths."""
    seals = (each for each in plan if isinstance(each, SealSegment))
    said = ", ".join(f"{segment_name(each.segment_id)} with length {each.length}" for each in seals)
    cluster.say(f"{COORDINATOR} seals {said or 'nothing'}")
