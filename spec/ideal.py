"""The ideal: a topic is a queue for each key.

Whatever frontends, segments, ranges and fences do, clients may see nothing but this. A queue grows
at its back, by records that somebody produced. It loses nothing but at its front, by retention.
A record that was acknowledged stands in the queue of its key from then on. A consumer takes the
records of a queue in order, each once, and is told of those that retention took before it came.

The machine refines it: `queue` says which queue a topic stands for, the invariants of
`spec.laws.ideal` hold every step of the machine to a step of a queue.
"""

from collections.abc import Iterator, Mapping, Sequence

from malachi_model.spec.truth import Blocks, Copy, Listing, Passed, edge_of
from malachi_model.spec.vocabulary import (
    START,
    ConsumeCursor,
    Cursor,
    Offset,
    Position,
    Record,
    SegmentId,
)

Queue = tuple[Record, ...]
"""The records of one key, or of all keys at one position, oldest first."""


def queue(
    blocks: Blocks, listing: Listing, logs: Mapping[SegmentId, Copy], position: Position
) -> Queue:
    """Return the records of all ranges that cover a position, ancestors first, up to each edge.

    Range ids grow, so the ascending order of ids puts every ancestor before its children.
    """
    owners = {range_id for range_id, block in blocks if block.key_start <= position < block.key_end}
    return tuple(
        record
        for segment_id, segment in listing
        if segment_id.range_id in owners and segment_id in logs
        for record in logs[segment_id].records
        if record.offset is not None
        and ((edge := edge_of(segment)) is None or record.offset < edge)
    )


def grows(before: Queue, after: Queue) -> bool:
    """Whether `after` is `before` with zero or more records appended."""
    return after[: len(before)] == before


def holds(standing: Queue, record: Record) -> bool:
    """Whether exactly one record of a queue has this record's value."""
    return [each.value for each in standing].count(record.value) == 1


def passed(
    stream: Sequence[Passed], asked: ConsumeCursor, answered: ConsumeCursor
) -> tuple[Passed, ...]:
    """Return the part of a stream from the cursor `asked` up to, but not including, `answered`."""
    return tuple(
        each for each in stream if _at(asked) <= (each.source, each.offset) < _at(answered)
    )


def is_taken_in_order(stretch: Sequence[Passed], delivered: Sequence[Record]) -> bool:
    """Whether `delivered` is the stretch's records of the range's keys, in order and each once.

    Records that are no longer stored may be missing.
    """
    waiting = iter(delivered)
    expected = next(waiting, None)
    for each in stretch:
        if not each.is_in_slice:
            continue
        if expected is not None and each.record == expected:
            expected = next(waiting, None)
        elif each.is_stored:
            return False
    return expected is None


def missing(stretch: Sequence[Passed], delivered: Sequence[Record]) -> Iterator[Passed]:
    """Yield the stretch's records of the range's keys that were not delivered."""
    return (each for each in stretch if each.is_in_slice and each.record not in delivered)


def _at(cursor: ConsumeCursor) -> Cursor:
    return Cursor(0, Offset(0)) if cursor == START else cursor
