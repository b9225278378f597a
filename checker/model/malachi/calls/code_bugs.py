"""The bugs of Malachi's code that its documented protocol does not have, as changes of the rules.

Like a seeded defect, each takes the rule that it replaces, and then that rule's arguments.
"""

from collections.abc import Callable, Iterator, Mapping
from itertools import pairwise
from typing import Any

from malachi_model.checker.model.malachi.calls.rules import Changes
from malachi_model.reference import ranges, rolling, today
from malachi_model.reference.calling import Commanded
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.repairs import Reply
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.truth import edge_of
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import ConsumeCursor, Cursor, Offset, RangeId, Roll


def ancestors_of(front: Frontend, range_id: RangeId) -> tuple[RangeId, ...]:
    """Return the ancestors of a range in a frontend's view, the oldest first."""
    block = metadata_of(front.view, range_id.topic).ranges.get(range_id)
    return () if block is None else block.parents


def gaps_before_empty(front: Frontend, range_id: RangeId) -> Iterator[tuple[Offset, Offset]]:
    """Yield the start and the end of each gap between two segments of which the second is empty."""
    listed = segments_of(metadata_of(front.view, range_id.topic), range_id)
    for (_, before), (_, segment) in pairwise(listed):
        edge = edge_of(before)
        if edge is not None and segment.length == 0 and edge < segment.start_offset:
            yield edge, segment.start_offset


def pass_unrecovered_ancestors(
    read: Callable[..., Reply], front: Frontend, range_id: RangeId, *given: object
) -> Reply:
    """Read as if the ancestors were recovered, which is the bug `mute-ancestor`."""
    return read(replace(front, unrecovered=front.unrecovered & {range_id}), range_id, *given)


def stop_at_gap_before_empty(
    read: Callable[..., Reply],
    front: Frontend,
    range_id: RangeId,
    cursor: ConsumeCursor,
    *given: object,
) -> Reply:
    """End each source at the next gap that an empty segment follows: `gap-before-empty`."""
    for index, source in enumerate((*ancestors_of(front, range_id), range_id)):
        offset = cursor.offset if isinstance(cursor, Cursor) and cursor.source == index else 0
        for gap_start, gap_end in gaps_before_empty(front, source):
            if offset < gap_end:
                end = min(gap_start, front.offsets.get(source, Offset(0)))
                front = replace(front, offsets=front.offsets.set(source, end))
    return read(front, range_id, cursor, *given)


def keep_roll_of_expired_segment(
    record_fence: Callable[..., Commanded],
    front: Frontend,
    roll: Roll,
    *given: Any,  # noqa: ANN401 - as the rule
) -> Commanded:
    """Fail if the log lacks a segment that the view lists, which is the bug `expired-fence`."""
    segment = ranges.metadata(front).segments.get(roll.segment_id)
    if segment is not None and segment.length is None:
        return rolling.record_seal(front, roll, *given)
    return record_fence(front, roll, *given)


CODE_BUGS: Mapping[str, Changes] = {
    "mute-ancestor": {"read_consume": pass_unrecovered_ancestors},
    "gap-before-empty": {"read_consume": stop_at_gap_before_empty},
    "expired-fence": {"record_fence": keep_roll_of_expired_segment},
    "empty-before-last": {"last_segments": today.first_at_last_start},
}
"""The changes that put each bug into the documented rules."""
