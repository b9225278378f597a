"""What the invariants allow a design that heals a copy in several steps.

The reference rebuilds a copy with one message, but another design may send a few records at a time.
For example, s0 is sealed with 4 records, the copy on b2 is damaged, and healing has brought back
the first 2 records. The fault is still the reason why b2 lacks records, so the protocol is not to
blame. That excuse ends when the copy is complete, and a copy that was not damaged never has it. The
random runs and both kinds of exhaustive search follow such copies with `partly_healed_after`.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from malachi_model.extensions.target.model.invariants.truth import Copies
from malachi_model.reference.target.messages import Status
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Disk, Segment
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import SegmentId


class Write(NamedTuple):
    """A store has changed the length of a copy, or no longer marks that copy as damaged."""

    disk: Disk
    segment_id: SegmentId
    records: int
    """How many records the copy has now."""
    was_damaged: bool


def writes_between(
    before: Store, after: Store, segment_ids: Iterable[SegmentId]
) -> Iterator[Write]:
    """Yield what one step of a store has written to its copies of these segments."""
    for segment_id in segment_ids:
        old, new = before.copies.get(segment_id), after.copies.get(segment_id)
        # An unchanged copy is the same object. Damaging or removing a copy is no write.
        if new is old or new is None or new.status in (Status.DAMAGED, Status.REMOVED):
            continue
        was_damaged = old is not None and old.status is Status.DAMAGED
        records = len(new.span.records)
        if was_damaged or records != (0 if old is None else len(old.span.records)):
            yield Write(after.disk, segment_id, records, was_damaged)


def sealed_lengths(segments: Iterable[Segment]) -> Map[SegmentId, int]:
    """Return the number of records in each of these segments that is sealed."""
    return Map((each.id, each.seal.end - each.start) for each in segments if each.seal is not None)


def partly_healed_after(
    partly_healed: Copies, writes: Iterable[Write], lengths: Mapping[SegmentId, int]
) -> Copies:
    """Return the partly healed copies after some writes. `lengths` comes from `sealed_lengths`.

    A copy, named by its disk and its segment, enters the set when it gets its first record back.
    If a store merely forgets that a copy is damaged, no healing has begun, and nothing is excused.
    A copy of an active segment never counts as partly healed. Once it is no longer marked as
    damaged, it answers fences again, so it has to have every record that it once confirmed.
    """
    for disk, segment_id, records, was_damaged in writes:
        if records >= lengths.get(segment_id, 0):  # The copy is complete, or its segment is active.
            partly_healed -= {(disk, segment_id)}
        elif was_damaged and records > 0:
            partly_healed |= {(disk, segment_id)}
    return partly_healed
