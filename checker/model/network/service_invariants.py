"""The promises of service: what has to happen once the faults have ended.

Each function returns the harm in words, or None if its promise is kept. `service` says when each is
due.
"""

from typing import NamedTuple

from malachi_model.checker.model.network.truth import Call, Truth, request_name, segment_name
from malachi_model.reference.placing import domains_covered
from malachi_model.reference.target.messages import Roll, Unavailable
from malachi_model.reference.target.values import Segment
from malachi_model.spec.replies import InsufficientDomains
from malachi_model.spec.vocabulary import Broker, SegmentId


class Backlog(NamedTuple):
    """The segments that the coordinators have had time for, and the lasting facts."""

    segments: frozenset[SegmentId]
    live: frozenset[Broker]
    now: int


class Answered(NamedTuple):
    """A request that was made while service was due, some rounds later."""

    call: Call
    live: frozenset[Broker]


class Starved(NamedTuple):
    """The last of some consumes from one cursor, on links that carry only so much."""

    call: Call
    capacity: int


def every_valid_request_succeeds(truth: Truth, answered: Answered) -> str | None:
    """[TGT-45] A request is answered, not with "unavailable", and gets a place if there is one."""
    call, live = answered
    name = request_name(call.request)
    if call.result is None:
        return f"{name} gets no answer"
    if isinstance(call.result, Unavailable):
        return f"{name} is answered with unavailable"
    if isinstance(call.result, InsufficientDomains):
        settings = truth.settings
        policies = [settings.policy_of(listing.topic) for listing in truth.during(call)]
        if all(
            min(settings.replicas, domains_covered(live, policy.spread_by, settings.attributes))
            >= (policy.min_domains or 0)
            for policy in policies
        ):
            return f"{name} is refused for lack of domains, and there are enough"
    return None


def repeated_consumes_make_progress(_truth: Truth, starved: Starved) -> str | None:
    """[TGT-42] On links of limited capacity, a consumer that tries again gets its next page."""
    call, capacity = starved
    if call.result is not None and not isinstance(call.result, Unavailable):
        return None
    name = request_name(call.request)
    return f"no try up to {name} gets a page, on links that carry {capacity} messages in a tick"


def healing_finishes(truth: Truth, backlog: Backlog) -> str | None:
    """[TGT-49] Given a broker for it, each copy is sound, whole, and where the policy wants it."""
    for segment in _listed(truth, backlog):
        name = segment_name(segment.id)
        for disk in segment.replicas:
            if disk.broker in backlog.live:
                copy = truth.copy_on(disk, segment)
                if copy is None:
                    return f"{name} still lists a lost disk or a damaged copy at {disk.broker}"
                if segment.seal is not None and copy.span.end < segment.seal.end:
                    return f"{disk.broker} still has a short copy of {name}"
        if (misplaced := _misplaced(truth, segment, backlog.live)) is not None:
            return f"{name} still lists {misplaced[0]}, though {misplaced[1]} is a better place"
    return None


def _misplaced(
    truth: Truth, segment: Segment, live: frozenset[Broker]
) -> tuple[Broker, Broker] | None:
    """Return a listed broker and a spare that should have taken its place, if there are such."""
    settings = truth.settings
    policy = settings.policy_of(truth.topic(segment.id.range_id.topic))
    listed = {disk.broker for disk in segment.replicas}
    for spare in sorted(live - listed):
        before = domains_covered(listed, policy.spread_by, settings.attributes)
        for old in sorted(listed):
            after = domains_covered(listed - {old} | {spare}, policy.spread_by, settings.attributes)
            is_allowed = after >= min(before, policy.min_domains or 0)
            if after > before or (old not in live and is_allowed):
                return old, spare
    return None


def every_head_is_closed_in_time(truth: Truth, backlog: Backlog) -> str | None:
    """[TGT-47] No head stays open that is full or old, has a dead primary, or a retired range."""
    for segment in _listed(truth, backlog):
        if segment.seal is None and (
            _is_due_to_roll(truth, segment, backlog.now)
            or segment.primary.broker not in backlog.live
        ):
            return f"{segment_name(segment.id)} is still a head"
    return None


def _is_due_to_roll(truth: Truth, head: Segment, now: int) -> bool:
    settings, range_id = truth.settings, head.id.range_id
    max_age = settings.segment_max_age_ms
    return (
        not truth.topic(range_id.topic).is_active(range_id)
        or truth.content(head).size >= settings.segment_max_bytes
        or (max_age is not None and now - head.opened_at >= max_age)
    )


def no_record_outlives_its_retention(truth: Truth, backlog: Backlog) -> str | None:
    """[TGT-50] No range begins with a sealed segment over a limit, or of a deleted topic."""
    for segment in _listed(truth, backlog):
        range_id = segment.id.range_id
        topic, segments = truth.topic(range_id.topic), truth.log(range_id).segments
        if segment.seal is None or segment is not segments[0]:
            continue
        limits = truth.settings.policy_of(topic).retention
        size = sum(each.seal.size for each in segments if each.seal and each.id in backlog.segments)
        age = backlog.now - segment.seal.sealed_at
        if (
            range_id not in topic.metadata.ranges
            or (limits.max_bytes is not None and size > limits.max_bytes)
            or (limits.max_age_ms is not None and age > limits.max_age_ms)
        ):
            return f"{segment_name(segment.id)} is still listed"
    return None


def no_orphan_stays_on_a_disk(truth: Truth, backlog: Backlog) -> str | None:
    """[TGT-51] No live broker keeps records that have expired, or that a move has taken from it."""
    for broker in sorted(backlog.live):
        store = truth.stores[broker]
        for segment_id, copy in store.copies.items():
            if not copy.span.records or segment_id not in backlog.segments:
                continue
            segment = truth.topic(segment_id.range_id.topic).segment(segment_id)
            if segment is None or (
                store.disk not in segment.replicas and copy.move <= segment.moves
            ):
                return f"{broker} still has a copy of {segment_name(segment_id)}"
    return None


def no_segment_is_closed_without_a_cause(truth: Truth, segment: Segment) -> str | None:
    """[TGT-47] Without faults, only a full, old, rolled, retired or misplaced head is sealed."""
    if segment.seal is None or _is_due_to_roll(truth, segment, segment.seal.sealed_at):
        return None
    range_id = segment.id.range_id
    history = truth.history(range_id.topic)
    is_rebound = len({truth.settings.policy_of(each.topic).spread_by for each in history}) > 1
    if is_rebound or any(call.operation == Roll(range_id) for call in truth.calls.values()):
        return None
    return f"{segment_name(segment.id)} is sealed, and nothing has asked for it"


def _listed(truth: Truth, backlog: Backlog) -> list[Segment]:
    return [segment for segment in truth.listed() if segment.id in backlog.segments]


BACKLOG_INVARIANTS = (
    healing_finishes,
    every_head_is_closed_in_time,
    no_record_outlives_its_retention,
    no_orphan_stays_on_a_disk,
)
SERVICE_INVARIANTS = (
    every_valid_request_succeeds,
    repeated_consumes_make_progress,
    *BACKLOG_INVARIANTS,
    no_segment_is_closed_without_a_cause,
)
