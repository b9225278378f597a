"""The liveness invariants: what has to be true some rounds after the faults have ended.

Each function returns a description of the violation, or None if its invariant holds.
`playing.liveness` plays the rounds, and calls each function at its deadline.

An invariant describes the result that users can expect, and never the steps that a role should have
taken. For example, `healing_finishes` does not ask which move a coordinator would choose. It only
asks whether a copy is still missing, or whether any move is left that would improve a segment.

Each reads the `Truth`, which is the checker's record of the whole cluster. These terms are used:

- A broker is *live* if it runs, and *in service* if it has joined and is not retired. A *spare* for
  a segment is a broker that is both, and is not in the segment's replica set.
- A *move* replaces one replica of a sealed segment. The segment's `moves` counts these, and a
  copy's `move` is the number of the move for which it was made.
- A *domain* is a failure domain, such as a rack. A *hard* policy demands `min_domains` of them.
- A *head* is a range's active segment. A deleted topic has no ranges in its metadata.
"""

from collections.abc import Iterator, Mapping
from itertools import combinations
from typing import NamedTuple

from malachi_model.extensions.target.model.invariants.batches import is_unavailable
from malachi_model.extensions.target.model.invariants.cost_invariants import RUN_COST_INVARIANTS
from malachi_model.extensions.target.model.invariants.harms import Harm
from malachi_model.extensions.target.model.invariants.truth import (
    Call,
    Truth,
    request_name,
    results_in,
    segment_name,
)
from malachi_model.reference.target.messages import Health, Roll, Unavailable
from malachi_model.reference.target.values import Policy, Segment
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import InsufficientDomains
from malachi_model.spec.vocabulary import Broker, RangeId, SegmentId


class Backlog(NamedTuple):
    """The work that the coordinators had before them when their deadline began to run.

    Producers may go on writing, so the cluster as a whole is never finished. Only what existed at
    that moment has to be.
    """

    segments: frozenset[SegmentId]
    live: frozenset[Broker]
    now: int
    promised: Map[RangeId, int]
    """For each range, the end of the records that had been acknowledged."""


class Answered(NamedTuple):
    """A request that has to succeed, after its client has waited long enough for the reply."""

    call: Call
    live: frozenset[Broker]
    down: frozenset[Broker] = frozenset()
    """The brokers that do not run, and that a new segment may still have as a minority."""
    retired: frozenset[Broker] | None = None
    """The brokers whose retirement can justify a refusal, or None for all that are retired."""


class Starved(NamedTuple):
    """A consumer's last attempt to get a page, on links that carry `capacity` messages a tick."""

    call: Call
    capacity: int


class QuietPeriod(NamedTuple):
    """The last few rounds, in which a producer has written and nothing else has happened."""

    before: Mapping[SegmentId, Segment]
    """All segments, as they were at the beginning of those rounds."""
    old: frozenset[SegmentId]
    """The segments that have had time to reach their final place."""


def every_valid_request_succeeds(truth: Truth, answered: Answered) -> str | None:
    """[TGT-45] Every request gets a reply other than "unavailable". A request is refused for lack
    of failure domains only if there really are too few.
    """
    call = answered.call
    name = request_name(call.request)
    if call.result is None:
        return Harm(f"{name} gets no answer, and no remaining fault excuses that", call.request)
    if is_unavailable(call.result):
        said = f"{name} had to succeed, because no remaining fault excuses the reply unavailable"
        return Harm(said, call.request)
    if any(isinstance(each, InsufficientDomains) for each in results_in(call.result)):
        # The topic may have been rebound meanwhile, and any of its policies justifies the refusal.
        policies = [truth.policy_of(listing.topic) for listing in truth.during(call)]
        if all(_has_enough_domains(truth, answered, policy) for policy in policies):
            said = f"{name} is refused for lack of domains, although the brokers span enough"
            return Harm(said, call.request)
    return None


def _has_enough_domains(truth: Truth, answered: Answered, policy: Policy) -> bool:
    """Whether some replica set meets a policy, and has a majority that runs.

    A further broker only adds to these sets, so it can never justify a refusal.
    """
    retired = truth.retired if answered.retired is None else answered.retired
    in_service = truth.members() - retired
    live, down = answered.live & in_service, answered.down & in_service
    replicas, needed = truth.settings.replicas, policy.min_domains or 0
    if min(replicas, truth.domains(live, policy)) >= needed:
        return True  # The live brokers alone span enough domains.
    return any(
        len(live.intersection(brokers)) > replicas // 2 and truth.domains(brokers, policy) >= needed
        for brokers in combinations(sorted(live | down), replicas)
    )


def repeated_consumes_make_progress(_truth: Truth, starved: Starved) -> str | None:
    """[TGT-42] A consumer gets one page after the other, even over links of limited capacity."""
    call, capacity = starved
    if call.result is not None and not isinstance(call.result, Unavailable):
        return None
    name = request_name(call.request)
    links = f"links that carry {capacity} messages in a tick"
    return Harm(
        f"{name} gets no page, although the consumer has kept trying on {links}", call.request
    )


def healing_finishes(truth: Truth, backlog: Backlog) -> str | None:
    """[TGT-49] Every copy ends up intact, complete and placed as the topic's policy requires,
    provided that a suitable broker is available.
    """
    serving = backlog.live & truth.in_service()
    for segment in _segments_of(truth, backlog):
        name = segment_name(segment.id)
        for disk in segment.replicas:
            if disk.broker in serving and truth.needs_healing(disk, segment):
                if truth.copy_on(disk, segment) is None:
                    said = (
                        f"the lost or damaged copy of {name} on {disk.broker} is still not rebuilt"
                    )
                else:
                    said = f"the copy of {name} on {disk.broker} still ends below the seal"
                return Harm(said, segment.id)
        for old, spare in _better_places(truth, segment, serving):
            if old not in truth.retired:  # the next invariant reports those
                why = "is running" if old not in serving else "would add a failure domain"
                said = f"{name} still has a replica on {old}, although the spare {spare} {why}"
                return Harm(said, segment.id)
    return None


def a_retired_broker_is_drained(truth: Truth, backlog: Backlog) -> str | None:
    """[TGT-58] A retired broker is removed from every replica set, provided that a live broker that
    is not retired can replace it.
    """
    if not truth.retired:
        return None
    for segment in _segments_of(truth, backlog):
        for old, spare in _better_places(truth, segment, backlog.live & truth.in_service()):
            if old in truth.retired:
                name = segment_name(segment.id)
                said = f"{name} still has a replica on the retired broker {old}"
                return Harm(f"{said}, although {spare} could take its place", segment.id)
    return None


def _better_places(
    truth: Truth, segment: Segment, serving: frozenset[Broker]
) -> Iterator[tuple[Broker, Broker]]:
    """Yield each broker of a replica set with each spare that would be better in its place."""
    policy = truth.policy_of(truth.topic(segment.id.range_id.topic))
    listed = {disk.broker for disk in segment.replicas}
    for spare in sorted(serving - listed):
        before = truth.domains(listed, policy)
        for old in sorted(listed):
            after = truth.domains(listed - {old} | {spare}, policy)
            # A hard policy may leave a copy on a dead broker rather than give up a domain.
            needed = min(before, policy.min_domains or 0)
            if old in truth.retired and truth.terms.drains_under_any_policy:
                # A domain that the cluster has let retire is no excuse: it never comes back.
                needed = min(needed, truth.domains(truth.in_service(), policy))
            if after > before or (old not in serving and after >= needed):
                yield old, spare


def each_copy_of_a_head_catches_up(truth: Truth, backlog: Backlog) -> str | None:
    """[TGT-52, TGT-47] If a live replica of an active segment lacks an acknowledged record, then
    either the replica catches up or the segment is sealed.
    """
    for head in _segments_of(truth, backlog):
        if head.seal is not None:
            continue
        end = backlog.promised.get(head.id.range_id, 0)
        for disk in head.replicas:
            copy = truth.copy_on(disk, head)
            if disk.broker in backlog.live and copy is not None and copy.span.end < end:
                said = f"{disk.broker} still lacks offset {end - 1} of {segment_name(head.id)}"
                return Harm(
                    f"{said}, which was acknowledged, and the segment is not sealed", head.id
                )
    return None


def health_says_yes_once_all_is_healed(truth: Truth, answered: Answered) -> str | None:
    """[TGT-64] Once all copies are healed and all dead brokers are retired, a health check reports
    a healthy result.
    """
    call, live = answered.call, answered.live
    if not isinstance(call.result, Health) or call.result.is_healed or not is_healed(truth, live):
        return None
    said = f"{request_name(call.request)} is told that healing has not finished"
    return Harm(f"{said}, although every replica has an intact, complete copy", call.request)


def is_healed(truth: Truth, live: frozenset[Broker]) -> bool:
    """Whether the brokers in service all run, and every replica has an intact, complete copy."""
    serving = truth.in_service()
    return serving <= live and all(
        _is_fully_replicated(truth, each, serving) for each in truth.listed()
    )


def _is_fully_replicated(truth: Truth, segment: Segment, brokers: frozenset[Broker]) -> bool:
    """Whether each listed copy of a segment is at one of these brokers, and needs no healing."""
    return all(
        disk.broker in brokers and not truth.needs_healing(disk, segment)
        for disk in segment.replicas
    )


def every_head_is_closed_in_time(truth: Truth, backlog: Backlog) -> str | None:
    """[TGT-47] An active segment gets sealed if it is full or old, if its primary is dead, or if
    its range is retired.
    """
    for segment in _segments_of(truth, backlog):
        if segment.seal is None and (
            _should_roll(truth, segment, backlog.now) or segment.primary.broker not in backlog.live
        ):
            is_dead = segment.primary.broker not in backlog.live
            why = "its primary is dead" if is_dead else "it is full, old or in a retired range"
            return Harm(f"{segment_name(segment.id)} is still active, although {why}", segment.id)
    return None


def _should_roll(truth: Truth, head: Segment, now: int) -> bool:
    """Whether a segment is full or old, or its range is retired."""
    settings, range_id = truth.settings, head.id.range_id
    max_age = settings.segment_max_age_ms
    return (
        not truth.topic(range_id.topic).is_active(range_id)
        or truth.content(head).size >= settings.segment_max_bytes
        or (max_age is not None and now - head.opened_at >= max_age)
    )


def no_record_outlives_its_retention(truth: Truth, backlog: Backlog) -> str | None:
    """[TGT-50] The oldest sealed segment of a range expires if it exceeds a retention limit or if
    its topic was deleted.
    """
    for segment in _segments_of(truth, backlog):
        range_id = segment.id.range_id
        topic, segments = truth.topic(range_id.topic), truth.log(range_id).segments
        is_oldest = segment is segments[0]
        if segment.seal is None or not is_oldest:
            continue
        limits = truth.policy_of(topic).retention
        # A segment that producers have added since may be too new for a coordinator to know.
        size = sum(each.seal.size for each in segments if each.seal and each.id in backlog.segments)
        age = backlog.now - segment.seal.sealed_at
        if (
            range_id not in topic.metadata.ranges
            or (limits.max_bytes is not None and size > limits.max_bytes)
            or (limits.max_age_ms is not None and age > limits.max_age_ms)
        ):
            is_deleted = range_id not in topic.metadata.ranges
            why = "its topic is deleted" if is_deleted else "it exceeds a retention limit"
            return Harm(f"{segment_name(segment.id)} has not expired, although {why}", segment.id)
    return None


def no_orphan_stays_on_a_disk(truth: Truth, backlog: Backlog) -> str | None:
    """[TGT-51] A live broker deletes its copy of a segment that has expired, or that has moved to
    other brokers and is fully healed there.
    """
    for broker in sorted(backlog.live):
        store = truth.stores[broker]
        for segment_id, copy in store.copies.items():
            if not copy.span.records or segment_id not in backlog.segments:
                continue
            segment = truth.topic(segment_id.range_id.topic).segment(segment_id)
            # A copy with a higher `move` was made for a move that may still be recorded.
            if segment is None or (
                store.disk not in segment.replicas
                and copy.move <= segment.moves
                and _is_fully_replicated(truth, segment, backlog.live)
            ):
                why = "has expired" if segment is None else "is complete on other brokers"
                said = f"{broker} still has a copy of {segment_name(segment_id)}, which {why}"
                return Harm(said, segment_id)
    return None


def the_cluster_comes_to_rest(truth: Truth, period: QuietPeriod) -> str | None:
    """[TGT-23, TGT-47] Even if some nodes keep suspecting a live broker, the cluster stops moving
    old segments, and stops sealing segments that are neither full nor old.
    """
    for name in sorted(truth.listings):
        for segment in truth.segments_ever(name):
            was, seal = period.before.get(segment.id), segment.seal
            is_newly_sealed = was is None or was.seal is None
            if seal and is_newly_sealed and not _should_roll(truth, segment, seal.sealed_at):
                said = f"segments are still sealed without need, such as {segment_name(segment.id)}"
                return Harm(f"{said}, which was neither full nor old", segment.id)
            if was is not None and segment.id in period.old and segment.moves > was.moves:
                said = f"a replica of {segment_name(segment.id)} has moved again"
                return Harm(f"{said}, although the cluster has had time to settle", segment.id)
    return None


def no_segment_is_closed_without_a_cause(truth: Truth, segment: Segment) -> str | None:
    """[TGT-47] In a run without faults, a segment is sealed only if it is full, old or misplaced,
    if its range is retired, or if a client asked for a roll.
    """
    if segment.seal is None or _should_roll(truth, segment, segment.seal.sealed_at):
        return None
    range_id = segment.id.range_id
    history = truth.history(range_id.topic)
    # The attributes, such as `rack`, by which the topic's policies have ever spread its copies.
    spreads = {truth.policy_of(each.topic).spread_by for each in history}
    is_drained = any(disk.broker in truth.retired for disk in segment.replicas)
    has_new_places = bool(truth.memberships[-1].added) and spreads != {None}
    # The segment may have been misplaced if the topic's spread has changed, if one of its brokers
    # is retired, or if a new broker may offer a better spread.
    if len(spreads) > 1 or is_drained or has_new_places:
        return None
    if any(call.operation == Roll(range_id) for call in truth.calls.values()):
        return None
    said = f"{segment_name(segment.id)} is sealed, although it is neither full nor old"
    return Harm(f"{said}, and no client has asked for a roll", segment.id)


def _segments_of(truth: Truth, backlog: Backlog) -> list[Segment]:
    """Return the segments of a backlog that have not expired, as they are now."""
    return [segment for segment in truth.listed() if segment.id in backlog.segments]


BACKLOG_INVARIANTS = (
    healing_finishes,
    a_retired_broker_is_drained,
    each_copy_of_a_head_catches_up,
    every_head_is_closed_in_time,
    no_record_outlives_its_retention,
    no_orphan_stays_on_a_disk,
)
AWAITING_HEALING = (healing_finishes, a_retired_broker_is_drained, no_orphan_stays_on_a_disk)
"""Those of the backlog's invariants that may have to wait until a copy has been rebuilt."""
COST_INVARIANTS = (no_segment_is_closed_without_a_cause, *RUN_COST_INVARIANTS)
LIVENESS_INVARIANTS = (
    every_valid_request_succeeds,
    repeated_consumes_make_progress,
    *BACKLOG_INVARIANTS,
    health_says_yes_once_all_is_healed,
    the_cluster_comes_to_rest,
    *COST_INVARIANTS,
)
