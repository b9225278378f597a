"""Checks that a snapshot of the control plane still has what its repairs must never forget.

A snapshot may come after commands that the log lacks, so it cannot be compared with the replay. But
no command lowers an edge, a position or a count that a repair keeps.

For example, a group's committed offset is 9 after entry 20, and a snapshot at entry 30 shows 4.
With the repair `commit-upward`, no entries in between can explain that.
"""

from collections.abc import Callable, Collection, Iterator, Mapping
from typing import NamedTuple

from malachi_model.checker.support.wording import id_text
from malachi_model.extensions.observe.logs.formats.stamps import segments_by_range
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.repairs import MovedSegment, RememberingMetadata
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import Cursor, RangeId, Segment, SegmentId, Sequence, TopicName

Found = Iterator[tuple[RangeId, str]]
"""The ranges of which a later state has forgotten something, each with a description."""


class Forgotten(NamedTuple):
    """Something that a repair has to keep, and that a later state of the control plane lacks."""

    repair: str
    range_id: RangeId
    text: str


def lowered_edges(earlier: Metadata, later: Metadata) -> Found:
    """[REP-10] Yield each range whose last segment has gone, or ends lower than it did."""
    now = segments_by_range(later)
    for range_id, listed in segments_by_range(earlier).items():
        if range_id not in later.ranges:
            continue
        last_id, last = listed[-1]
        had = f"it had {id_text(last_id)}, which reached {_reach(last)}"
        if range_id not in now:
            yield range_id, f"range {id_text(range_id)} lists no segment; {had}"
            continue
        new_id, new = now[range_id][-1]
        if new_id < last_id or _reach(new) < _reach(last):
            ends = f"ends with {id_text(new_id)} at {_reach(new)}"
            yield range_id, f"range {id_text(range_id)} {ends}; {had}"


def is_kept_edge(metadata: Metadata, segment_id: SegmentId) -> bool:
    """[REP-10] Return whether a segment is the last one of its range, and sealed empty."""
    listed = segments_by_range(metadata).get(segment_id.range_id, ())
    return any(each == segment_id and segment.length == 0 for each, segment in listed[-1:])


def _reach(segment: Segment) -> int:
    """Return the edge of a sealed segment, or the start of an active one."""
    return segment.start_offset + (segment.length or 0)


def reused_range_ids(earlier: Metadata, later: Metadata) -> Found:
    """[REP-11] Yield each range with the id of a deleted one, or whose topic counts lower."""
    deleted = _first_unused_ids(earlier)
    for range_id in later.ranges:
        before, now = (each.topics.get(range_id.topic) for each in (earlier, later))
        is_counted_anew = before and now and now.next_range_seq < before.next_range_seq
        if range_id.seq < deleted.get(range_id.topic, 0) or is_counted_anew:
            yield range_id, f"range {id_text(range_id)} has an id that a deleted topic had"


def _first_unused_ids(metadata: Metadata) -> Map[TopicName, Sequence]:
    """Return for each deleted topic the first range id that it never had."""
    return metadata.next_range_seq if isinstance(metadata, RememberingMetadata) else Map()


def lowered_positions(earlier: Metadata, later: Metadata) -> Found:
    """[REP-12] Yield each range in which a group's position is lower than it was."""
    for (group, topic), positions in later.committed.items():
        for range_id, now in positions.items():
            before = earlier.committed.get((group, topic), Map()).get(range_id)
            if isinstance(before, Cursor) and not (isinstance(now, Cursor) and before <= now):
                yield range_id, f"group {group!r} has gone back in range {id_text(range_id)}"


def moved_heads(earlier: Metadata, later: Metadata) -> Found:
    """[REP-13] Yield each range whose segment is still active, but has other replicas."""
    for segment_id, now in later.segments.items():
        before = earlier.segments.get(segment_id)
        is_still_active = before is not None and before.length is None and now.length is None
        if before and is_still_active and before.replica_set != now.replica_set:
            yield segment_id.range_id, f"the active {id_text(segment_id)} has other replicas"


def uncounted_moves(earlier: Metadata, later: Metadata) -> Found:
    """[REP-15] Yield each range with a segment whose number of moves is lower than it must be."""
    for segment_id, now in later.segments.items():
        if (before := earlier.segments.get(segment_id)) is None:
            continue
        least = _moves(before) + (before.replica_set != now.replica_set)
        if _moves(now) < least:
            counts = f"counts {_moves(now)} moves, and has had at least {least}"
            yield segment_id.range_id, f"segment {id_text(segment_id)} {counts}"


def _moves(segment: Segment) -> int:
    return segment.moves if isinstance(segment, MovedSegment) else 0


CHECKS: Mapping[str, Callable[[Metadata, Metadata], Found]] = {
    "keep-edge": lowered_edges,
    "new-range-ids": reused_range_ids,
    "commit-upward": lowered_positions,
    "fixed-head": moved_heads,
    "expected-replicas": uncounted_moves,
}
"""For each repair of the control plane, the search for what a later state has forgotten."""


def first_forgotten(
    repairs: Collection[str], earlier: Metadata, later: Metadata
) -> Forgotten | None:
    """Return the first thing that `later` lacks although one of these repairs keeps it, or None."""
    for name, check in CHECKS.items():
        if name in repairs:
            for range_id, text in check(earlier, later):
                return Forgotten(name, range_id, text)
    return None


def with_unshown_memory(earlier: Metadata, shown: Metadata) -> Metadata:
    """Return a snapshot with what the repairs remembered before, where it does not show that.

    No snapshot shows the ids of deleted topics, and one need not show the groups' positions.
    """
    kept = Map(pair for pair in earlier.committed.items() if pair[0][1] in shown.topics)
    parts = shown.topics, shown.ranges, shown.segments, kept.update(shown.committed)
    return RememberingMetadata(*parts, shown.migrating, _first_unused_ids(earlier))
