"""The safety invariants about a segment and its copies. They have to hold in every state.

These invariants look at the disks, and not at what clients are told. For example, a segment that is
sealed with one complete copy out of three harms no client until that copy is lost. Looking at the
disks finds the mistake without having to wait for that fault.

Each function returns the harm in words, or None if its invariant holds. It reads the `Truth`, which
is the checker's record of the whole cluster. There, `promised` has for each range the end of what
was acknowledged or served, and `written` has the records that were first stored in each segment. In
a range's log, `head` is the active segment, and `edge` is where the sealed segments end.
"""

from collections.abc import Iterator

from malachi_model.checker.support.wording import counted, listed
from malachi_model.extensions.target.model.invariants.harms import Harm
from malachi_model.extensions.target.model.invariants.truth import Truth, range_name, segment_name
from malachi_model.reference.target.values import Segment, Span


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
    """Return the harm if no majority of a segment's replicas has the records below `end`."""
    if end <= segment.start:
        return None
    # `copy_on` returns None for a lost disk or a damaged copy. Those count as holders, because a
    # fault has destroyed the records there, and the protocol is not to blame.
    lacking = [
        disk.broker
        for disk in segment.replicas
        if (copy := truth.copy_on(disk, segment)) is not None and copy.span.end < end
    ]
    holders, needed = len(segment.replicas) - len(lacking), truth.settings.replicas // 2 + 1
    if holders >= needed:
        return None
    said = (
        f"offset {end - 1} of {segment_name(segment.id)} is on {holders} of"
        f" {counted(len(segment.replicas), 'replica')}, where it must be on {needed}"
    )
    if any(truth.copy_on(disk, segment) is None for disk in segment.replicas):
        said += " (a copy that a fault has destroyed counts as having it)"
    if lacking:
        said += f"; no fault explains why it is missing on {listed(lacking)}"
    return Harm(said, segment.id)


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
    return Harm(f"{sealed}, but a client has been told of offset {promised - 1}", segment.id)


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
            copy_name = f"the copy of {segment_name(segment.id)} on {broker}"
            return Harm(f"{copy_name} {_difference(span, written, segment.start)}", segment.id)
    return None


def _difference(copied: Span, written: Span, start: int) -> str:
    """Say where a copy first differs from what was written to a segment that begins at `start`."""
    if copied.start != start:
        return f"begins at offset {copied.start}, but the segment begins at offset {start}"
    for offset in range(start, copied.end):
        if copied.between(offset, offset + 1) != written.between(offset, offset + 1):
            return f"has another record at offset {offset} than the one that was first stored there"
    return "does not have one request id for each of its records"


def excess_losses(truth: Truth) -> Iterator[str]:
    """Yield a sentence on each segment that has lost the majority of its copies."""
    majority = truth.settings.replicas // 2 + 1
    for segment in truth.listed():
        replicas = len(segment.replicas)
        intact = sum(truth.copy_on(disk, segment) is not None for disk in segment.replicas)
        if intact < min(majority, replicas):
            yield (
                f"Intact copies of {segment_name(segment.id)}: {intact} of {replicas}."
                f" The protocol needs {majority}."
            )


COPY_INVARIANTS = (
    no_acknowledged_record_is_lost,
    no_acknowledged_record_lies_above_a_seal,
    a_sealed_segment_is_on_a_majority,
    the_copies_of_a_segment_agree,
)
