"""A frontend that differs from the reference in the ways that Malachi's own does.

Some differences are allowed, such as reading more records than needed, and others are Malachi's
known bugs. The conformance tests have to tell the two apart. Each function here wraps or replaces
one operation of the reference.
"""

from dataclasses import replace

from malachi_model.checker.bugs.trial_fixes import head_moved_by_what_took
from malachi_model.checker.calls.calls import (
    Answered,
    Arguments,
    Effects,
    Forwarder,
    Run,
)
from malachi_model.checker.calls.operations import (
    OPERATIONS,
    Operation,
    operation_with,
)
from malachi_model.checker.conform.frontend.stand_ins.defective import (
    crash_without_replicas,
    hide_unknown_loss,
    stall_before_empty,
)
from malachi_model.checker.conform.frontend.stand_ins.serving import (
    ReferenceAdapter,
    reference_adapter,
)
from malachi_model.reference import rolling
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.replies import Eof, ReadReply, Records
from malachi_model.spec.vocabulary import Broker, Count, Offset, SegmentId, State

READS = ("read", "read_consume", "stream_history", "read_history")
PRODUCES = ("produce", "produce_plan")
HISTORY = 1000


class Careful(Forwarder):
    """Reads a whole page from a store, and then drops the records that were not wanted.

    If a replica returns nothing although records are known to exist, it asks the next replica.
    """

    def __init__(self, front: Frontend, effects: Effects, page: int) -> None:
        super().__init__(effects)
        self._front = front
        self._page = page

    def read(
        self, broker: Broker, segment_id: SegmentId, offset: Offset, max_records: Count
    ) -> ReadReply:
        """Read from `broker`, and then from the other replicas if its copy is too short."""
        segment = metadata_of(self._front.view, segment_id.range_id.topic).segments[segment_id]
        known_records = self._front.offsets.get(segment_id.range_id, 0) - offset
        count = self._page
        if segment.state is State.SEALED:
            count = min(count, segment.start_offset + (segment.length or 0) - offset)
        others = [replica for replica in segment.replica_set if replica != broker]
        for replica in (broker, *others):
            answer = self.effects.read(replica, segment_id, offset, Count(count))
            if count == 0 or known_records <= 0 or answer not in (Eof(), Records(())):
                break
        if isinstance(answer, Records):
            return Records(answer.records[:max_records])
        return answer


def careful(call: Run) -> Run:
    """Return an operation that does its reads through `Careful`."""

    def run(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        return call(front, args, Careful(front, effects, args.get("max", HISTORY)))

    return run


def nothing_asked_for(call: Run) -> Run:
    """Return a read that passes a request for 0 records on to the store, instead of refusing it."""

    def run(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        if args["max"] > 0:
            return call(front, args, effects)
        return OPERATIONS["read"].run(front, {**args, "max": 1}, Careful(front, effects, 0))

    return run


def healed(op: str) -> Run:
    """Return a heal that changes the cached replicas only if the control plane accepts the move."""
    return operation_with(op, head_moved_by_what_took).run


def gone_segment_stays_owed(front: Frontend, args: Arguments, effects: Effects) -> Answered:
    """Record a fence's reply, but keep retrying if a deleted segment is still cached as active."""
    arguments = [args[name] for name in OPERATIONS["record_fence"].arguments]
    roll = args["roll"]
    segment = metadata_of(front.view, roll.range_id.topic).segments.get(roll.segment_id)
    is_active = segment is not None and segment.state is State.ACTIVE
    call = rolling.record_seal if is_active else rolling.record_fence
    return call(front, *arguments, effects.command)


def newest() -> ReferenceAdapter:
    """Return the adapter of the frontend with all these differences."""
    runs: dict[str, Run] = {op: crash_without_replicas(OPERATIONS[op].run) for op in PRODUCES}
    for op in READS:
        runs[op] = crash_without_replicas(careful(OPERATIONS[op].run))
    runs["read"] = nothing_asked_for(stall_before_empty(runs["read"]))
    runs["read_consume"] = stall_before_empty(hide_unknown_loss(runs["read_consume"]))
    runs |= {op: healed(op) for op in ("apply_heal", "apply_heal_reply")}
    runs["record_fence"] = gone_segment_stays_owed
    calls: dict[str, Operation] = {
        op: replace(OPERATIONS[op], run=run, grouped=None) for op, run in runs.items()
    }
    return reference_adapter({**OPERATIONS, **calls}, "a broker in production")
