"""The safety invariants about one change that the control plane makes to a topic's metadata.

The checker keeps every version of the metadata under a topic's name as a `Listing`. After a vnode
has added a version, these invariants compare it with the version before. For example, if t/r0/s0
was sealed at offset 3 before the change, it has to be sealed at offset 3 afterwards too.

Each function returns the harm in words, or None if its invariant holds.

A listing's `cause` is the message that led to it: `Operate` for an operator's command, or `Forward`
for a commit. In a range's `Log`, `start` is the first offset that has not expired, `edge` is where
the sealed segments end, and `head` is the active segment, if there is one. The variable `was` is a
segment as it was before the change, or None if the change has opened it. `truth.terms` says what
the cluster's revision of the protocol guarantees.
"""

from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

from malachi_model.checker.support.wording import counted, listed
from malachi_model.extensions.target.model.invariants.batches import (
    in_log,
    is_refused,
    refused_keys,
    with_keys,
)
from malachi_model.extensions.target.model.invariants.harms import Harm, cursor_text
from malachi_model.extensions.target.model.invariants.truth import (
    EMPTY_LOG,
    Listing,
    Truth,
    range_name,
    request_name,
    segment_name,
)
from malachi_model.reference import controlplane
from malachi_model.reference.target.messages import Commit, Forward, Operate, Produce
from malachi_model.reference.target.values import Log, RequestId, Seal, Segment, Topic
from malachi_model.spec.commands import CreateTopic
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import RangeId, TopicName


class Change(NamedTuple):
    """Two consecutive versions of the metadata under one topic name."""

    before: Listing
    after: Listing
    segments: tuple[tuple[Segment | None, Segment], ...]
    """Each segment that is new or different, with what it was before."""


def latest_change(truth: Truth, name: TopicName) -> Change | None:
    """Return the latest change of a name, or None if there has been none."""
    history = truth.history(name)
    if len(history) == 1:
        return None
    before, after = history[-2:]
    segments = []
    for _, old, new in _changed_logs(before.topic, after.topic):
        known = {segment.id: segment for segment in old.segments}
        segments += [
            (was, segment)
            for segment in new.segments
            if (was := known.get(segment.id)) is not segment and was != segment
        ]
    return Change(before, after, tuple(segments))


def _changed_logs(before: Topic, after: Topic) -> Iterator[tuple[RangeId, Log, Log]]:
    """Yield each range whose segments may have changed, with its log before and after."""
    for range_id in sorted({*before.logs, *after.logs}):
        old, new = before.logs.get(range_id, EMPTY_LOG), after.logs.get(range_id, EMPTY_LOG)
        if old is not new:  # A vnode keeps the same object for a log that it has not changed.
            yield range_id, old, new


def no_offset_or_id_is_used_twice(truth: Truth, change: Change) -> str | None:
    """[TGT-22, TGT-29] The segments of a range follow each other without gaps or overlaps, and no
    id is ever used again.
    """
    before, after = change.before.topic, change.after.topic
    for range_id, old, new in _changed_logs(before, after):
        end: int | None = new.start  # where the next segment must begin; None after an active one
        for segment in new.segments:
            if segment.start != end:
                begins = f"{segment_name(segment.id)} begins at offset {segment.start}"
                ends = "is still active" if end is None else f"ends at offset {end}"
                return Harm(f"{begins}, but what comes before it in the range {ends}", segment.id)
            end = None if segment.seal is None else segment.seal.end
        # The start of a log moves only when segments expire, so an empty log has to keep it.
        if new.edge < old.edge or (not old.segments and new.start != old.start):
            return f"the end of {range_name(range_id)} jumps from offset {old.edge} to {new.edge}"
    used = {segment.id for segment in change.before.expired}
    for was, segment in change.segments:
        if was is None and segment.id in used:
            return Harm(
                f"a new segment gets the id {segment_name(segment.id)}, which was used before",
                segment.id,
            )
    for range_id in after.metadata.ranges:
        if range_id not in before.metadata.ranges and any(
            range_id in each.topic.metadata.ranges for each in truth.history(after.name)[:-1]
        ):
            return f"a new range gets the id {range_name(range_id)}, which was used before"
    return None


def a_seal_is_final_and_true(truth: Truth, change: Change) -> str | None:
    """[TGT-25] A seal never changes. It states the true end and size of the segment's records, and
    its timestamp is not backdated.
    """
    for was, segment in change.segments:
        name = segment_name(segment.id)
        if was is not None and was.seal is not None:
            if segment.seal != was.seal:
                now = (
                    "is removed" if segment.seal is None else f"becomes {_seal_text(segment.seal)}"
                )
                return Harm(f"the seal of {name} was {_seal_text(was.seal)}, and {now}", segment.id)
        elif segment.seal is not None:
            content = truth.content(segment)
            if (segment.seal.end, segment.seal.size) != (content.end, content.size):
                return Harm(
                    f"{name} is sealed at offset {segment.seal.end} with {segment.seal.size} bytes,"
                    f" but its records end at offset {content.end} and have {content.size} bytes",
                    segment.id,
                )
            # Retention counts from the seal's time, so an earlier one would delete records too
            # soon. It may be ahead of this vnode's clock, but only as far as a clock has been.
            latest = max(listing.now for listing in truth.history(segment.id.range_id.topic))
            if not change.after.now <= segment.seal.sealed_at <= latest:
                stamped = f"the seal of {name} has the time {segment.seal.sealed_at:,} ms"
                return Harm(
                    f"{stamped}, but the vnode's clock shows {change.after.now:,} ms", segment.id
                )
    return None


def _seal_text(seal: Seal) -> str:
    return f"(end {seal.end}, {seal.size} bytes, time {seal.sealed_at:,} ms)"


def records_are_kept_where_the_operator_asked(truth: Truth, change: Change) -> str | None:
    """[TGT-23] Every segment has the configured number of replicas. It opens in as many failure
    domains as a hard policy of its topic requires, and no move takes such a domain away.
    """
    settings = truth.settings
    for was, segment in change.segments:
        name, brokers = segment_name(segment.id), {disk.broker for disk in segment.replicas}
        if not len(brokers) == len(segment.replicas) == settings.replicas:
            has = (
                f"{counted(len(segment.replicas), 'replica')} on {counted(len(brokers), 'broker')}"
            )
            return Harm(f"{name} has {has}, where it needs {settings.replicas} of each", segment.id)
        if was is not None and was.seal is None and was.replicas != segment.replicas:
            return Harm(
                f"the replica set of {name} changes before the segment is sealed", segment.id
            )
    for was, segment in change.segments:
        if was is None:
            policy = truth.policy_of(change.after.topic)
            brokers = {disk.broker for disk in segment.replicas}
            covered = truth.domains(brokers, policy)
            if covered < (policy.min_domains or 0):
                opens = f"{segment_name(segment.id)} opens in {counted(covered, 'failure domain')}"
                return Harm(f"{opens}, but its policy requires {policy.min_domains}", segment.id)
        elif was.replicas != segment.replicas and _loses_a_required_domain(truth, was, segment):
            old, new = (listed([disk.broker for disk in it.replicas]) for it in (was, segment))
            return Harm(
                f"{segment_name(segment.id)} moves from {old} to {new}, which span fewer failure"
                " domains than its policy requires",
                segment.id,
            )
    return None


def _loses_a_required_domain(truth: Truth, was: Segment, segment: Segment) -> bool:
    """Whether a move takes away a failure domain that the topic's policy requires."""
    history = truth.history(segment.id.range_id.topic)
    # The move is allowed if it suits the policy in one of these versions. Today that has to be the
    # version just before it. An earlier revision may follow any that its coordinator can have seen.
    versions = history[-2:] if truth.terms.moves_by_policy_of_the_moment else history
    for listing in versions:
        if listing.topic.segment(segment.id) == was:
            policy = truth.policy_of(listing.topic)
            before, after = (
                truth.domains([disk.broker for disk in each.replicas], policy)
                for each in (was, segment)
            )
            if after >= min(before, policy.min_domains or 0):
                return False
    return True


def a_range_opens_after_its_ancestors_have_closed(_truth: Truth, change: Change) -> str | None:
    """[TGT-22] A segment is opened only in an active range, and only when no ancestor of that range
    still has an active segment.
    """
    topic = change.after.topic
    for was, segment in change.segments:
        if was is not None:
            continue
        range_id = segment.id.range_id
        if not topic.is_active(range_id):
            return Harm(f"{segment_name(segment.id)} opens in a range that is retired", segment.id)
        for parent in topic.metadata.ranges[range_id].parents:
            if topic.logs[parent].head is not None:
                ancestor = f"its ancestor {range_name(parent)} still has an active segment"
                return Harm(f"{segment_name(segment.id)} opens while {ancestor}", segment.id)
    if topic.exists and not change.before.topic.exists:
        for range_id, log in topic.logs.items():
            if log.head is not None:
                return (
                    f"{topic.name} is created again while {range_name(range_id)}, a range of the"
                    " deleted topic, still has an active segment"
                )
    return None


def no_record_expires_before_its_time(truth: Truth, change: Change) -> str | None:
    """[TGT-50] A segment expires only after it is sealed. Either its topic was deleted, or at some
    moment it exceeded the retention policy that its topic had at that same moment.
    """
    newly_expired = change.after.expired[len(change.before.expired) :]
    for segment in newly_expired:
        versions = _with_last_clocks(truth, change.after.topic.name)
        name = segment_name(segment.id)
        if segment.seal is None:
            return Harm(f"{name} has expired while it was still active", segment.id)
        if not any(_may_expire(truth, topic, segment, clock) for topic, clock in versions):
            said = f"{name} has expired, although it never exceeded its topic's retention policy"
            return Harm(said + _age_text(truth, change.before.topic, segment.seal), segment.id)
    return None


def _age_text(truth: Truth, topic: Topic, seal: Seal) -> str:
    """Return the words that show a segment to be too young, if its topic limits the age."""
    max_age_ms = truth.policy_of(topic).retention.max_age_ms
    if max_age_ms is None:
        return ""
    return (
        f"; it was sealed at {seal.sealed_at:,} ms and has to be kept for {max_age_ms:,} ms, but no"
        f" coordinator's clock has passed {truth.latest_clock:,} ms"
    )


def _with_last_clocks(truth: Truth, name: TopicName) -> Iterator[tuple[Topic, int]]:
    """Yield each earlier version of a topic, with the latest time at which its limits applied.

    That is the time when the next version replaced it. In a search, and in the earlier revisions of
    the protocol, it is the current time.
    """
    for listing, following in pairwise(truth.history(name)):
        clock = following.latest_clock
        if clock is None or not truth.terms.expires_by_policy_of_the_moment:
            clock = truth.latest_clock
        yield listing.topic, clock


def _may_expire(truth: Truth, topic: Topic, segment: Segment, clock: int) -> bool:
    """Whether this version of a topic allows a segment to expire when the time is `clock`."""
    known = topic.segment(segment.id)
    if known is None or known.seal is None:
        return False
    if segment.id.range_id not in topic.metadata.ranges:
        return True  # The topic has been deleted.
    limits = truth.policy_of(topic).retention
    age = clock - known.seal.sealed_at
    if limits.max_age_ms is not None and age > limits.max_age_ms:
        return True
    # The limit of size applies to this segment and all later sealed ones together.
    later = [each for each in topic.logs[segment.id.range_id].segments if each.id >= segment.id]
    size = sum(each.seal.size for each in later if each.seal is not None)
    return limits.max_bytes is not None and size > limits.max_bytes


def a_batch_is_stored_at_most_once(truth: Truth, change: Change) -> str | None:
    """[TGT-39] A batch's records with the same key are stored together or not at all. If they are
    stored, the log has them exactly once and in order.
    """
    for was, segment in change.segments:
        if segment.seal is None or (was is not None and was.seal is not None):
            continue  # Only a segment that this change seals has to be checked.
        content = truth.content(segment)
        # For each client's request, the keys that the segment has records of.
        keys: dict[RequestId, set[bytes | None]] = {}
        for request, record in zip(content.requests, content.records, strict=False):
            keys.setdefault(truth.origin_of(request), set()).add(record.key)
        for request, sealed_keys in keys.items():
            call, name = truth.calls.get(request), request_name(request)
            if call is None or not isinstance(call.operation, Produce):
                said = f"{segment_name(segment.id)} has records of {name}, which is not a produce"
                return Harm(said, segment.id)
            if sealed_keys & refused_keys(call):
                said = f"{name} was refused, but its records are in {segment_name(segment.id)}"
                return Harm(said, request)
            found, sent = in_log(truth, call), call.operation.records
            for key in sorted(sealed_keys, key=repr):  # A key may be None, which has no order.
                stored, wanted = with_keys(found, {key}), with_keys(sent, {key})
                if stored != wanted:
                    return Harm(_miscount(name, len(stored), len(wanted)), request)
    return None


def _miscount(name: str, stored: int, sent: int) -> str:
    """Say how the log differs from what the request `name` has sent with one key."""
    numbers = f"the client sent {counted(sent, 'record')} with one key, and the log has {stored}"
    if stored > sent:
        return f"records of {name} are stored more than once: {numbers}"
    if stored < sent:
        return f"only a part of {name} is stored: {numbers}"
    return f"the records of {name} are stored in another order or with other contents"


def no_batch_goes_into_a_full_segment(truth: Truth, change: Change) -> str | None:
    """[TGT-5] A segment accepts a batch only while the segment is still below its size limit."""
    for was, segment in change.segments:
        if segment.seal is not None and was is not None and was.seal is None:
            content = truth.content(segment)
            # A segment only grows, so it suffices to check its size where the last batch begins.
            last = content.offset_of(content.requests[-1]) if content.requests else None
            before_last = content.between(content.start, content.start if last is None else last)
            if before_last.size >= truth.settings.segment_max_bytes:
                return Harm(
                    f"{segment_name(segment.id)} accepted a batch when it already had"
                    f" {before_last.size} bytes, and its limit is"
                    f" {truth.settings.segment_max_bytes}",
                    segment.id,
                )
    return None


def a_topic_changes_only_as_an_operator_asked(truth: Truth, change: Change) -> str | None:
    """[TGT-28] Every change to a topic is exactly what an operator's command asked for."""
    before, after = change.before.topic, change.after.topic
    if after.metadata == before.metadata:
        return None
    cause = change.after.cause
    if not isinstance(cause, Operate) or truth.calls[cause.request].operation != cause.command:
        return f"the ranges, the state or the policy of {after.name} change without a command"
    expected, _ = controlplane.apply(before.metadata, cause.command)
    if isinstance(cause.command, CreateTopic) and not before.exists:
        # The target gives a new topic's range an id that was never used, which the documented
        # control plane does not. So the ranges are compared without their ids.
        is_right = list(after.metadata.ranges.values()) == list(expected.ranges.values())
    else:
        is_right = after.metadata == expected
    if is_right:
        return None
    said = (
        f"{after.name} changes in another way than the command {request_name(cause.request)} asks"
    )
    return Harm(said, cause.request)


def no_command_takes_effect_twice_or_too_late(truth: Truth, change: Change) -> str | None:
    """[TGT-30] A command is applied at most once. If a newer command takes effect after the older
    command's request has ended, the older command is never applied afterwards.
    """
    cause = change.after.cause
    if not isinstance(cause, Operate):
        return None
    call, name = truth.calls[cause.request], request_name(cause.request)
    earlier = truth.history(change.after.topic.name)[:-1]
    if any(is_applied(each, cause.request) for each in earlier):
        return Harm(f"the command {name} is applied a second time", cause.request)
    if is_refused(call.result):
        return Harm(f"the command {name} is applied after it was refused", cause.request)
    # `until` is the index of the version that was the latest when the request ended, if it has.
    if call.until is not None and any(
        isinstance(each.cause, Operate) for each in earlier[call.until + 1 :]
    ):
        said = f"the command {name} is applied after its request has ended"
        return Harm(f"{said} and a newer command has taken effect", cause.request)
    return None


def is_applied(listing: Listing, request: RequestId) -> bool:
    """Whether this version of the metadata was made by this request's command or commit."""
    return isinstance(listing.cause, Operate | Forward) and listing.cause.request == request


def no_committed_position_is_forgotten(truth: Truth, change: Change) -> str | None:
    """[TGT-32] A consumer group's position only moves forward, and only because of a commit that
    was not refused. It disappears only when its topic is deleted.
    """
    before, after = change.before.positions, change.after.positions
    if after == before or (not change.after.topic.exists and after == Map()):
        return None
    asked = {
        ((commit.group, commit.range_id), commit.cursor)
        for call in truth.calls.values()
        if isinstance(commit := call.operation, Commit) and not is_refused(call.result)
    }
    for key in sorted({*before, *after}):
        old, new = before.get(key), after.get(key)
        group, range_id = key
        whose = f"the position of the group {group} in {range_name(range_id)}"
        if new is None:
            return f"{whose}, which was {cursor_text(before[key])}, vanishes"
        if old is not None and new < old:
            return f"{whose} falls from {cursor_text(old)} to {cursor_text(new)}"
        if new != old and (key, new) not in asked:
            return f"{whose} becomes {cursor_text(new)}, although no accepted commit asked for that"
    return None


LISTING_INVARIANTS = (
    no_offset_or_id_is_used_twice,
    a_seal_is_final_and_true,
    records_are_kept_where_the_operator_asked,
    a_range_opens_after_its_ancestors_have_closed,
    no_record_expires_before_its_time,
    a_batch_is_stored_at_most_once,
    no_batch_goes_into_a_full_segment,
    a_topic_changes_only_as_an_operator_asked,
    no_command_takes_effect_twice_or_too_late,
    no_committed_position_is_forgotten,
)
