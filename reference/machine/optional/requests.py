"""Requests that wait for their answers. Each is one step, so a small budget has a long history."""

from collections.abc import Iterable
from dataclasses import dataclass

from malachi_model.reference.machine import actions, shortcuts, variants
from malachi_model.reference.machine.state import (
    RIGHT,
    TOPIC,
    Action,
    DisabledError,
    State,
    require,
)
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command
from malachi_model.spec.replies import CommandReply, Failed, Refusal, ReplicateReply, Sealed
from malachi_model.spec.vocabulary import Dispatch, RangeId, Record, SegmentId


@dataclass
class WithFailures(State):
    """A state that remembers the writes that should not have failed."""

    needless: frozenset[Refusal] = frozenset()
    """The errors of those that had no cause."""
    repeated: frozenset[SegmentId] = frozenset()
    """The sealed segments to which a retry went, although they had just refused it."""


def may_fail(state: State) -> bool:
    """Whether a request has a cause to fail: a broker is down, or its frontend lacks some news."""
    metadata = state.metadata
    if state.live != state.constants.brokers or state.rules.metadata(state.front) != metadata:
        return True
    heads = (it for it, segment in metadata.segments.items() if segment.length is None)
    is_closing = any(log.fenced for head in heads for log in state.copies(head).values())
    return is_closing or any(state.rules.is_unrecovered(state.front, it) for it in metadata.ranges)


def write(state: WithFailures, key: bytes | None) -> None:
    """A client calls `produce/4`, which waits for the live replicas. It retries a `sealed` once."""
    steps = actions.produce, actions.append, actions.replicate, actions.acknowledge
    if shortcuts.bypasses(state, write, *steps, actions.refuse, actions.retry):
        shortcuts.complete(state, actions.produce, key)
        return
    require(key in state.constants.keys or RIGHT in state.metadata.ranges)
    records = actions.new_batch(state, key)
    actions.note_order(state, records)
    if not variants.open_stream(state, records[0]):
        return
    options = state.front.options
    racks = {options.broker_attributes.get(broker) for broker in options.brokers}
    is_excused = may_fail(state) or len(racks) < (options.min_domains or 0)
    call = Call(state, records)
    if isinstance(call.reply, Sealed):
        refused = call.sent[-1].segment_id
        segment = state.metadata.segments.get(refused)
        is_sealed = segment is not None and segment.length is not None
        if len({record.key for record in records}) > 1:
            # It is not retried, since one of its ranges may have stored its part. Whatever its
            # view, a frontend may have cached a segment that is sealed or gone.
            is_excused |= is_sealed or segment is None
        elif _is_taken_again(state, records[0]):
            call = Call(state, records)
            if is_sealed and not call.has_timed_out:
                state.repeated |= {it.segment_id for it in call.sent if it.segment_id == refused}
        else:
            return
    if isinstance(call.reply, Refusal) and not (is_excused or call.has_timed_out):
        state.needless |= {call.reply}
    due = [head.range_id for head in state.rules.due_rolls(state.front)]
    if due and shortcuts.bypasses(state, write, actions.send_fences):
        shortcuts.complete(state, actions.send_fences)
    else:
        _seal_heads(state, write, due)


def _seal_heads(state: State, shortcut: Action, ranges: Iterable[RangeId]) -> None:
    for range_id in ranges:
        if not shortcuts.bypasses(state, shortcut, actions.fence, actions.seal):
            actions.seal_head(state, range_id)
        elif head := state.rules.active_roll(state.front, range_id):
            shortcuts.complete(state, actions.fence, head)


def _is_taken_again(state: State, record: Record) -> bool:
    """Whether a retry stays at its frontend. Today, it is sent to the next segment's primary."""
    try:
        return variants.open_stream(state, record)
    except DisabledError:
        return False


class Call:
    """Makes one call of `produce/4`, and keeps what it has sent and answered."""

    def __init__(self, state: State, records: tuple[Record, ...]) -> None:
        self._state = state
        self.sent: list[Dispatch] = []
        self.has_timed_out = False
        given = TOPIC, records, self._replicate, self._tell
        state.front, self.reply = state.rules.produce(state.front, *given)
        for placed in getattr(self.reply, "placements", ()):  # a refusal has none
            batch = [it for it in self.sent if it.range_id == placed.range_id][-1]
            actions.tell_producer(state, batch, placed.last)

    def _replicate(self, batch: Dispatch) -> ReplicateReply:
        state = self._state
        self.sent.append(batch)
        if batch.primary not in state.live:
            return Failed("unavailable")
        given = batch.replica_set, batch.base_offset, batch.records, frozenset(state.live)
        copies, reply = state.rules.append_with_quorum(state.copies(batch.segment_id), *given)
        state.disks = state.disks.set(batch.segment_id, copies)
        return reply

    def _tell(self, view: View, command: Command) -> tuple[View, CommandReply]:
        view, reply = self._state.tell(view, command)
        self.has_timed_out |= isinstance(reply, Failed)
        return view, reply


def close(state: State) -> None:
    """A frontend fences and seals the active segments that it knows."""
    ranges = state.rules.active_range_ids(state.front, TOPIC)
    require(any(state.rules.active_roll(state.front, range_id) for range_id in ranges))
    if shortcuts.bypasses(state, close, actions.roll, actions.send_fences):
        shortcuts.complete(state, actions.roll)
    else:
        _seal_heads(state, close, ranges)


def reshape(state: State, place: int, parents: int) -> None:
    """A frontend splits any active range, or merges any two neighbours, at any depth."""
    ranges = state.rules.metadata(state.front).ranges
    active = state.rules.active_range_ids(state.front, TOPIC)
    chosen = sorted(active, key=lambda it: ranges[it].key_start)[place : place + parents]
    require(len(chosen) == parents)
    state.do(actions.split if parents == 1 else actions.merge, *chosen)


def writes_fail_only_for_a_cause(state: WithFailures) -> str | None:
    """A write succeeds if all brokers are up, no fence awaits its seal, and its view is current."""
    if state.needless:
        return f"a write failed with {min(state.needless, key=str)}, although nothing was wrong"
    return None


def retries_leave_a_sealed_segment(state: WithFailures) -> str | None:
    """A write that a sealed segment has refused is not sent there again."""
    return "a retry went back to the sealed segment that had refused it" if state.repeated else None


SPONTANEOUS = {
    write: [(b"0",), (b"3",)],
    close: [()],
    reshape: [(place, parents) for place in range(3) for parents in (1, 2)],
}
ALWAYS = (writes_fail_only_for_a_cause, retries_leave_a_sealed_segment)
