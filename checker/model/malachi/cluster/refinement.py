"""Checks that the cluster's steps are steps of the abstract log, on which the proof rests.

The proof shows that for a few neighbouring segments. Here it is checked on listings of any length.
Whether a request covers an expiry is left to the promises.

A frontend's *horizon* in a range is the newest segment that it lists, and the offset below which it
takes records for durable (`mark`).
"""

from collections.abc import Iterator
from functools import partial

from malachi_model.checker.invariants import abstract_log
from malachi_model.checker.invariants.abstract_log import Horizon, entry_in
from malachi_model.checker.model.malachi.cluster.known_bugs import Cluster
from malachi_model.checker.model.malachi.guarantees.internal_events import (
    Applied,
    OrphansChosen,
    Read,
    Turned,
)
from malachi_model.checker.support.formulas import Formula
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repairs import OF_OPERATORS
from malachi_model.reference.vnodes import View, metadata_of, topic_of
from malachi_model.spec.vocabulary import RangeId, Segment, SegmentId, Sequence

Judged = Applied | OrphansChosen | Turned | Read
"""The events that can change the abstract log."""


def abstract_steps(it: Judged, cluster: Cluster) -> Iterator[Formula]:
    """Yield the conditions under which the abstract log allows an event's changes and reads."""
    if isinstance(it, Turned):
        if it.after.view is not it.before.view or it.after.durable is not it.before.durable:
            yield from (_is_horizon_step(it, each, cluster) for each in it.after.durable)
    elif isinstance(it, Read):
        for _, segment_id, _, records in (each for each in it.asked if each.records):
            front, end = cluster.front, max(each.offset or 0 for each in records) + 1
            entry = entry_in(_metadata_for(front.view, segment_id.range_id), segment_id)
            yield abstract_log.may_serve(_horizon_of(front, segment_id.range_id), entry, end)
    elif isinstance(it, OrphansChosen):
        for each in it.chosen:
            yield abstract_log.may_discard(entry_in(_metadata_for(cluster.control, each[0]), each))
    elif it.after is not it.before and not isinstance(it.command, OF_OPERATORS):
        topic = topic_of(it.command)
        if topic is not None and topic in (before := metadata_of(it.before, topic)).topics:
            after, committed = metadata_of(it.after, topic), partial(_committed_end, cluster)
            yield abstract_log.is_allowed_change(topic, before, after, committed, is_covered=True)


def _is_horizon_step(it: Turned, range_id: RangeId, cluster: Cluster) -> Formula:
    """Return whether a call changes a range's horizon as allowed. True if the range is gone."""
    # `it` is the frontend before and after the call. First try without relying on the copies.
    old, new = (_horizon_of(each, range_id) for each in it)
    if abstract_log.moves_horizon(old, new, new.newest, is_committed=False):
        return True
    log, newest = (
        _metadata_for(cluster.control, range_id),
        SegmentId(range_id, Sequence(new.newest)),
    )
    if range_id not in log.ranges:
        return True
    if (segment := log.segments.get(newest)) is not None:
        end = entry_in(log, newest, _committed_end(cluster, newest, segment)).end
    else:  # it has expired, and ended where a later one starts or before that
        later = (one for each, one in log.segments.items() if each[0] == range_id and each > newest)
        end = min((each.start_offset for each in later), default=0)
    return abstract_log.moves_horizon(old, new, new.newest, new.mark <= end)


def _horizon_of(front: Frontend, range_id: RangeId) -> Horizon:
    """Return a range's newest segment number in a frontend's view (or -1), and its durable mark."""
    listed = _metadata_for(front.view, range_id).segments
    newest = max((each.seq for each in listed if each.range_id == range_id), default=-1)
    return Horizon(newest, front.durable.get(range_id, 0))


def _committed_end(cluster: Cluster, segment_id: SegmentId, segment: Segment) -> int:
    """Return the end that a majority of a head's replicas reached before they were fenced."""
    logs = map(cluster.copies(segment_id).get, segment.replica_set)
    ends = sorted(segment.start_offset if it is None else (it.latch or it).end for it in logs)
    # The lower median: this replica and those after it are a majority.
    return ends[(len(ends) - 1) // 2] if ends else segment.start_offset


def _metadata_for(view: View, range_id: RangeId) -> Metadata:
    return metadata_of(view, range_id.topic)
