"""The manual seal, from Malachi v0.30.0 on: an operator seals a segment that has lost its majority.

This is the seal without loss, which needs a surviving primary. Retries may have grown its copy
since the operator looked, so it may be cut down to the end of what it has acknowledged. Malachi
does that even if a roll has fenced the copy meanwhile, which is the bug `manual-cut`.
"""

from collections.abc import Callable

from malachi_model.reference import repairs
from malachi_model.reference.controlplane import active_segment
from malachi_model.reference.frontend import without
from malachi_model.reference.machine import invariants
from malachi_model.reference.machine.state import NOW, ROOT, State, require
from malachi_model.reference.store import Log, byte_size
from malachi_model.spec.additions import Usage
from malachi_model.spec.commands import SealSegment
from malachi_model.spec.vocabulary import Broker, ByteSize, Count, Offset, SegmentId

BUG = "manual-cut"


def lose_followers(state: State) -> None:
    """All followers of the first range's active segment stop for good, before any fence."""
    listed = active_segment(state.metadata, ROOT)
    require(state.live == state.constants.brokers and listed)
    assert listed is not None, "the guard has passed"
    segment_id, segment = listed
    require(not any(log.fenced for log in state.copies(segment_id).values()))
    state.live = tuple(broker for broker in state.live if broker not in segment.replica_set[1:])


def seal_by_hand(state: State, below: int) -> None:
    """The operator finds a blocked range, and orders a seal so far below its primary's end."""
    listed = active_segment(state.metadata, ROOT)
    require(listed)
    assert listed is not None, "the guard has passed"
    segment_id, segment = listed
    primary = segment.replica_set[0]
    survivors = tuple(broker for broker in segment.replica_set if broker in state.live)
    require(survivors == (primary,) and not repairs.are_enough(survivors, segment.replica_set))
    log = state.copies(segment_id).get(primary, Log(segment.start_offset))
    require(_floor(state, log) <= log.end - below)
    state.send(cut_and_fence, segment_id, primary, Offset(log.end - below), segment.start_offset)


def cut_and_fence(
    state: State, segment_id: SegmentId, primary: Broker, end: Offset, start: Offset
) -> None:
    """The primary closes its copy at the operator's offset, unless it has acknowledged more."""
    log = state.copies(segment_id).get(primary, Log(start))
    if primary not in state.live or not _floor(state, log) <= end <= log.end:
        return
    # A fence has answered with the copy's end, and that seal may be recorded before this one.
    if log.fenced and end < log.end and BUG not in state.rules.code_bugs:
        return
    dropped = {record.value for record in log.records[end - log.start :]}
    for batch in [it for it in state.holders if it.records[-1].value in dropped]:
        state.holders = without(state.holders, batch)
    log = state.rules.cut(log, end)
    state.store(segment_id, primary, log)
    state.send(record_by_hand, segment_id, Count(end - start), byte_size(log))


def record_by_hand(state: State, segment_id: SegmentId, length: Count, size: ByteSize) -> None:
    """The control plane records the operator's seal, unless another came first."""
    state.tell(state.control, SealSegment(segment_id, length, size, NOW))


def _floor(state: State, log: Log) -> int:
    """Return the lowest end to which a primary may be cut: that of its last answered batch."""
    # With REP-21, consumers may have read records that a recovery has spread without an answer.
    if state.rules.followers_behind is not None:
        return log.end
    waiting = {record.value for batch in state.holders for record in batch.records}
    ends = enumerate(log.records, log.start + 1)
    return max((end for end, record in ends if record.value not in waiting), default=log.start)


def settled(original: Callable[[State], State], state: State) -> State:
    """The operator seals a blocked range before the periodic jobs run."""
    return original(invariants.run(state, state.constants.frontends[:1], seal_by_hand, 0))


SPONTANEOUS = {lose_followers: [()], seal_by_hand: [(0,), (1,)]}
TO_BROKERS = (cut_and_fence, record_by_hand)
USAGE = {
    lose_followers: Usage(takes_broker_down=True, is_beyond_limits=True),
    seal_by_hand: Usage(
        needs=("lose_followers",),
        is_beyond_limits=True,
        sends=(cut_and_fence, record_by_hand),
        bug=BUG,
    ),
}
