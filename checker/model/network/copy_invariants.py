"""The invariants of one listed segment and its copies. They hold in every state.

Each function returns the harm in words, or None if its invariant holds. A seal on too few copies
harms no client until the next fault, so these look at the disks.
"""

from collections.abc import Iterator

from malachi_model.checker.model.network.truth import Truth, range_name, segment_name
from malachi_model.reference.target.values import Segment


def no_acknowledged_record_is_lost(truth: Truth, segment: Segment) -> str | None:
    """[TGT-8] Every record that was acknowledged or served has been stored by a majority of its
    segment's replicas. A copy that a fault has since destroyed still counts.
    """
    promised = truth.promised.get(segment.id.range_id, 0)
    end = promised if segment.seal is None else min(promised, segment.seal.end)
    return _too_few_holders(truth, segment, end)


def a_sealed_segment_is_on_a_majority(truth: Truth, segment: Segment) -> str | None:
    """[TGT-18] A majority of a sealed segment's replicas has a complete copy. A copy that a fault
    has since destroyed still counts.
    """
    return None if segment.seal is None else _too_few_holders(truth, segment, segment.seal.end)


def _too_few_holders(truth: Truth, segment: Segment, end: int) -> str | None:
    if end <= segment.start:
        return None
    lacking = [
        disk.broker
        for disk in segment.replicas
        if (copy := truth.copy_on(disk, segment)) is not None and copy.span.end < end
    ]
    if 2 * (len(segment.replicas) - len(lacking)) > truth.settings.replicas:
        return None
    name = segment_name(segment.id)
    return f"{' and '.join(lacking)} lack offset {end - 1} of {name}, and have lost no disk"


def no_acknowledged_record_lies_above_a_seal(truth: Truth, segment: Segment) -> str | None:
    """[TGT-18] When a range has no active segment, its last sealed end lies above every record that
    was acknowledged or served.
    """
    range_id = segment.id.range_id
    log, promised = truth.log(range_id), truth.promised.get(range_id, 0)
    if log.head is not None or promised <= log.edge:
        return None
    name = range_name(range_id)
    sealed = f"the last seal of {name} keeps only the offsets below {log.edge}"
    return f"{sealed}, but a client has been told of offset {promised - 1}"


def the_copies_of_a_segment_agree(truth: Truth, segment: Segment) -> str | None:
    """[TGT-3] All copies of a segment agree: at each offset, a copy has the record that was first
    stored there, and no copy has a gap.
    """
    written = truth.written.get(segment.id)
    if written is None:
        return None
    for broker, store in truth.stores.items():
        copy = store.copies.get(segment.id)
        if copy is None:
            continue
        span, count = copy.span, len(copy.span.records)
        expected = (segment.start, written.records[:count], written.requests[:count])
        if (span.start, span.records, span.requests) != expected:
            return (
                f"{broker} has other records in {segment_name(segment.id)} than were stored first"
            )
    return None


def excess_losses(truth: Truth) -> Iterator[str]:
    """Yield a sentence on each listed segment that has lost the majority of its copies."""
    majority = truth.settings.replicas // 2 + 1
    for segment in truth.listed():
        listed = len(segment.replicas)
        intact = sum(truth.copy_on(disk, segment) is not None for disk in segment.replicas)
        if intact < min(majority, listed):
            yield (
                f"Intact copies of {segment_name(segment.id)}: {intact} of {listed}."
                f" The protocol needs {majority}."
            )


COPY_INVARIANTS = (
    no_acknowledged_record_is_lost,
    no_acknowledged_record_lies_above_a_seal,
    a_sealed_segment_is_on_a_majority,
    the_copies_of_a_segment_agree,
)
