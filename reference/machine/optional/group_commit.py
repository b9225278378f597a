"""Replication group commit, which is off by default: one flush covers many batches.

Malachi's primary then forwards a batch before its own disk has it, which is the bug `forked-tail`.
Since v0.30.0 it answers only after its flush, so a crash can take only unanswered batches. Without
the bug, a primary flushes before it forwards, and a crash takes no batch that a follower can get.
"""

from malachi_model.reference.frontend import without
from malachi_model.reference.machine import actions, variants
from malachi_model.reference.machine.state import State, require
from malachi_model.spec.additions import Usage
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Broker, Dispatch, SegmentId

BUG = "forked-tail"


def crash(state: State, unflushed: int) -> None:
    """A primary's node is killed before it flushes its last batches, and is back at once."""
    frontends, brokers = state.constants.frontends, state.constants.brokers
    require(frontends.index(state.step.frontend) < len(brokers))
    node = variants.node_of(state)
    waiting = [batch for batch in state.holders if batch.primary == node]
    require(node in state.live and len(waiting) >= unflushed)
    if BUG in state.rules.code_bugs:
        for segment_id in sorted({batch.segment_id for batch in waiting}):
            for _ in range(unflushed):
                _lose_last_batch(state, segment_id, node)
    for batch in waiting:
        state.holders = without(state.holders, batch)
    state.do(actions.restart)


def _lose_last_batch(state: State, segment_id: SegmentId, primary: Broker) -> None:
    """Take the last batch off a primary's copy, unless a fence or an answer has flushed it."""
    log = state.copies(segment_id).get(primary)
    if log is None or log.fenced or not log.records:
        return
    if batch := _waiting_with(state, log.records[-1].value):
        state.store(segment_id, primary, replace(log, records=log.records[: -len(batch.records)]))


def _waiting_with(state: State, value: bytes) -> Dispatch | None:
    return next((batch for batch in state.holders if batch.records[-1].value == value), None)


SPONTANEOUS = {crash: [(1,), (2,)]}
USAGE = {crash: Usage(needs=("produce",), bug=BUG)}
