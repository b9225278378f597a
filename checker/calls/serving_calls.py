"""The calls that today's servers make for a client, and that the API document lacks.

They put the decisions of `reference/today.py` behind Malachi's signatures. An adapter may leave
them out, and only `conform run --protocol today` makes them.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from malachi_model.checker.calls.calls import Answered, Arguments, Call, Effects
from malachi_model.checker.calls.operations import OPERATIONS, Operation, operation_of
from malachi_model.checker.rules.rules import RAFT, Function, Rules
from malachi_model.checker.support.values import field_names
from malachi_model.reference import producing, ranges, repairs, today
from malachi_model.reference.frontend import Frontend
from malachi_model.spec import vocabulary as words
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    Failed,
    MetadataUnavailable,
    NoSuchRange,
    RangeSealed,
    Refusal,
)
from malachi_model.spec.vocabulary import Broker, Cursor, Offset, RangeId, Record, SegmentId, State


@dataclass(frozen=True, slots=True)
class _Recovering(Frontend):
    """A frontend that keeps the wait for a mark apart from `unrecovered`, as Malachi does."""

    found_ends: Map[RangeId, Offset] = field(default_factory=Map)


def awaiting_mark(
    read: Callable[..., repairs.Reply], front: Frontend, range_id: RangeId, *given: object
) -> repairs.Reply:
    """[TDY-13] Let a read wait for the mark if a recovery has found records above the horizon."""
    found = front.found_ends.get(range_id) if isinstance(front, _Recovering) else None
    if found and found > repairs.horizon(front, range_id):
        front = repairs.await_the_mark(lambda same, *_: same, front, range_id, words.Sequence(0))
    return read(front, range_id, *given)


@dataclass(frozen=True, slots=True)
class _ServingPath:
    """The calls, for a frontend with these rules. `base` is the call that `base_of` names."""

    rules: Rules = RAFT
    base: Function = producing.produce_plan

    def stream_segment(
        self, front: Frontend, range_id: RangeId
    ) -> tuple[Frontend, tuple[SegmentId, Broker] | Refusal]:
        """[TDY-1] Return a range's head and its primary, and open the head if there is none."""
        block = ranges.metadata(front).ranges.get(range_id)
        if block is None or block.state is not State.ACTIVE:
            return front, NoSuchRange() if block is None else RangeSealed()
        # The rule finds the range by a record's key, so every key is made to fall into this one.
        aimed = replace(front.options, position_fun=lambda *_: block.key_start)
        given = replace(front, options=aimed), range_id.topic, (Record(b"", b""),)
        after, primary = self.rules.open_stream(self.base, *given)
        after = replace(after, options=front.options)
        if isinstance(primary, Refusal):
            return after, primary
        if after.offsets[range_id] == 0 and range_id not in {*front.offsets, *after.guessed}:
            # Where the model stores a counter of 0 for a segment that it opens, Malachi has none.
            after = replace(after, offsets=front.offsets)
        return after, (after.heads[range_id].id, primary)

    def produce_primaries(
        self, front: Frontend, topic: words.TopicName, records: tuple[Record, ...]
    ) -> tuple[Frontend, Map[RangeId, Broker] | Refusal]:
        """[TDY-1] Return the primary of each range that some records fall into."""
        groups = producing.route(front, topic, records)
        if isinstance(groups, Refusal):
            return front, groups
        primaries = {}
        for range_id, _ in groups:
            front, reply = self.stream_segment(front, range_id)
            if isinstance(reply, Refusal):
                return front, reply
            _, primaries[range_id] = reply
        return front, Map(primaries)

    def stream_target(
        self, front: Frontend, range_id: RangeId
    ) -> tuple[Broker | None, tuple[RangeId, ...]]:
        """[TDY-3] Return the leader of an active range, and the descendants of any other."""
        active = ranges.active_range_ids(front, range_id.topic)
        if range_id in active:
            return today.leader_of(front, range_id), ()
        return None, tuple(one for one in active if range_id in today.ancestors_of(front, one))

    def keys_in_range(
        self, front: Frontend, range_id: RangeId, records: tuple[Record, ...]
    ) -> bool:
        """[PRD-3] Whether a range covers the key of each record."""
        block = ranges.metadata(front).ranges.get(range_id)
        blocks = [(range_id, block)] if block else []
        return all(producing.owning_range(front, blocks, record.key) for record in records)

    def consume_start(
        self,
        front: Frontend,
        range_id: RangeId,
        cursor: words.HistoryCursor,
        group: words.Group | None,
    ) -> words.ConsumeCursor | Refusal:
        """[TDY-4] Return where a consumer begins: at a cursor, or at the commit of its group."""
        if range_id not in ranges.metadata(front).ranges:
            return NoSuchRange()
        if group is not None:
            committed = ranges.committed_offsets(front, group, range_id.topic)
            cursor = committed.get(range_id, words.START)
        latest = self._latest(front, range_id)
        if cursor == words.DONE:
            # Here Malachi heeds only the wait for a mark, and not the wait for the range's end.
            recovered = replace(front, unrecovered=frozenset())
            is_waiting = awaiting_mark(self.rules.is_unrecovered, recovered, range_id)
            return MetadataUnavailable() if is_waiting else latest
        if not isinstance(cursor, Cursor):
            return Cursor(0, Offset(0))
        if cursor.source == latest.source and range_id in front.unrecovered:
            return MetadataUnavailable()
        is_invalid = self.rules.is_beyond_the_end(front, range_id, cursor)
        return Failed("invalid_position") if is_invalid or cursor.source > latest.source else cursor

    def is_consume_ready(self, front: Frontend, range_id: RangeId, cursor: Cursor) -> bool:
        """[TDY-5] Whether a cursor lies below the horizon, so that its consumer is woken."""
        return cursor < self._latest(front, range_id)

    def await_horizon(self, front: Frontend, range_id: RangeId, end_offset: Offset) -> Frontend:
        """[TDY-13] Note the end that a recovery has found at the primary alone."""
        if not isinstance(front, _Recovering):
            front = _Recovering(*(getattr(front, name) for name in field_names(Frontend)))
        return replace(front, found_ends=front.found_ends.set(range_id, end_offset))

    def seed_counter(
        self, front: Frontend, range_id: RangeId, next_offset: Offset, min_seq: words.Sequence
    ) -> Frontend:
        """[TDY-11] Take the end that a recovery has found at the primary, and set no mark."""
        after: Frontend = self.base(front, range_id, next_offset, min_seq)[0]
        return replace(after, durable=front.durable)

    def seed_durable(self, front: Frontend, range_id: RangeId, end_offset: Offset) -> Frontend:
        """[TDY-13] Raise a range's mark to the end that a majority has answered."""
        wait = self.rules.seed_unrecovered_range
        return self.rules.recover_mark(wait, front, range_id, end_offset)

    def has_mark(self, front: Frontend, range_id: RangeId) -> bool:
        """[TDY-11] Whether a range has a mark, so that no recovery asks its replicas."""
        return range_id in front.durable

    def _latest(self, front: Frontend, range_id: RangeId) -> Cursor:
        end = repairs.horizon(front, range_id)
        if "steady-horizon" in self.rules.repairs:
            end = repairs.read_to_the_mark(repairs.horizon, front, range_id)
        return Cursor(len(today.ancestors_of(front, range_id)), end)


_PATH = _ServingPath()
SERVING_CALLS: Mapping[str, Call] = {
    "stream_segment": Call(_PATH.stream_segment, "plan"),
    "produce_primaries": Call(_PATH.produce_primaries, "plan"),
    "stream_target": Call(_PATH.stream_target, "plan"),
    "keys_in_range": Call(_PATH.keys_in_range, "plan"),
    "consume_start": Call(_PATH.consume_start, "history"),
    "consume_ready": Call(_PATH.is_consume_ready, "history"),
    "await_horizon": Call(_PATH.await_horizon, "recover"),
    "seed_counter": Call(_PATH.seed_counter, "recover"),
    "seed_durable": Call(_PATH.seed_durable, "recover"),
    "has_mark": Call(_PATH.has_mark, "recover"),
}
WIRE_OPERATIONS = {**OPERATIONS, **{op: operation_of(call) for op, call in SERVING_CALLS.items()}}
"""All calls that have messages. To run one of the serving path, use `serving_operation`."""


def base_of(op: str) -> str:
    """Return the call of the API document on which a call of the serving path may build."""
    return "seed_range_state" if op == "seed_counter" else "produce_plan"


def serving_operation(op: str, rules: Rules, base: Operation) -> Operation:
    """Return a call of the serving path, for a frontend that has this form of `base_of(op)`."""
    call = SERVING_CALLS[op]

    def run(front: Frontend, args: Arguments, effects: Effects) -> Answered:
        def run_base(seen: Frontend, *values: object) -> Answered:
            return base.run(seen, dict(zip(base.arguments, values, strict=True)), effects)

        method = getattr(_ServingPath(rules, run_base), call.function.__name__)
        return call.split_result(front, method(front, *(args[name] for name in call.arguments)))

    return replace(WIRE_OPERATIONS[op], run=run)
