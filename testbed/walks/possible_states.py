"""Recognises states of a frontend that cannot exist. A port may do anything in such a state."""

from collections.abc import Iterator

from malachi_model.reference.controlplane import Metadata, ranges_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import merged
from malachi_model.spec.laws.ranges import the_active_ranges_tile_the_keyspace
from malachi_model.spec.vocabulary import RangeId, SegmentId, State


def held_segments(front: Frontend) -> list[tuple[RangeId, SegmentId]]:
    """Return the segments that a frontend writes to, rolls or fences, each with its range."""
    return [
        *((range_id, head.id) for range_id, head in front.heads.items()),
        *((range_id, roll.segment_id) for range_id, roll in front.rolling.items()),
        *((range_id, fence.segment_id) for range_id, fence in front.fencing.items()),
    ]


def impossibilities(front: Frontend) -> Iterator[str]:
    """Yield the reasons why no real calls lead to this state."""
    yield from _of_metadata(merged(front.view))
    for range_id, segment_id in held_segments(front):
        if segment_id.range_id != range_id:
            yield "a segment is held under another range"
        if front.sequences.get(range_id, 0) <= segment_id.seq:
            yield "the next segment would reuse the number of one that is held"
    if not {*front.heads, *front.unrecovered} <= {*front.offsets}:
        yield "a range that is written or unrecovered has no counter"


def _of_metadata(metadata: Metadata) -> Iterator[str]:
    for name, topic in metadata.topics.items():
        blocks = ranges_of(metadata, name)
        if topic.state is State.ACTIVE and not the_active_ranges_tile_the_keyspace(blocks):
            yield "the active ranges do not tile the keyspace"
    for block in metadata.ranges.values():
        width = block.key_end - block.key_start
        if width.bit_count() != 1 or block.key_start % width:
            yield "no halving gives a range's block"
    if any((segment.length or 0) < 0 for segment in metadata.segments.values()):
        yield "a segment has a negative length"
