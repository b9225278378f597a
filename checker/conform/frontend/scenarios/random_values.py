"""Draws the values and the arguments of a random scenario, from the state of the reference.

Blindly drawn ids would nearly always be refused. So the `Walker` runs each step on the reference as
it adds it, and mostly draws what exists by then: after a split, for example, it may read one of the
new halves.
"""

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from random import Random
from typing import Any, TypeVar

from malachi_model.checker.calls.environment import Backend
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.conform.frontend.checking.behaviours import CallInput, predict
from malachi_model.checker.conform.frontend.checking.steps import (
    BrokerCall,
    RunEnvironment,
    Step,
    ViewOf,
    outer_event,
)
from malachi_model.checker.conform.transport.reported_state import BLANK
from malachi_model.reference import rolling
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import merged
from malachi_model.spec import commands, vocabulary
from malachi_model.spec.commands import Command, CommittedPosition
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import ByteSize, Offset, RangeId, Segment, SegmentId, Sequence

Value = TypeVar("Value")

TOPICS = (vocabulary.TopicName("t"), vocabulary.TopicName("u"))
KEYS = (None, b"a", b"b", b"c", b"d", b"e")
BROKERS = tuple(vocabulary.Broker(name) for name in ("b1", "b2", "b3", "b4"))
RACKS = ("east", "west")
GROUPS = (vocabulary.Group("g"), vocabulary.Group("h"))
POLICY_NAMES = (
    vocabulary.PolicyName("racks"),
    vocabulary.PolicyName("plain"),
    vocabulary.PolicyName("unknown"),
)


class Walker:
    """Generates one random scenario, choosing each step from the reference's current state."""

    def __init__(self, chance: Random, backend: Backend) -> None:
        self.chance = chance
        self.steps: list[Step] = []
        self.brokers: list[str] = []
        self.remembered: set[str] = set()
        self.clock = 100
        self._outside = RunEnvironment(backend)
        self._fronts: dict[str, Frontend] = {}
        self.taken: tuple[Command, ...] = ()
        """The commands that the last `take_journal` returned, until they are replayed."""
        self.cursors: dict[RangeId, Any] = {}
        """For each range, the cursor that its last read returned."""

    @property
    def now(self) -> vocabulary.Millis:
        """The simulated time, in milliseconds."""
        return vocabulary.Millis(self.clock)

    def rarely(self) -> bool:
        """Return True with probability 1/15."""
        return self.chance.randrange(15) == 0

    def half_the_time(self) -> bool:
        """Return True with probability 1/2."""
        return self.chance.randrange(2) == 0

    def mostly(self) -> bool:
        """Return True with probability 4/5."""
        return self.chance.randrange(5) > 0

    @property
    def mode(self) -> str:
        """The mode of the control plane, such as `raft` or `memory`."""
        return self._outside.backend.mode

    def add_step(self, step: Step) -> None:
        """Execute a step on the reference, and append it to the random scenario."""
        self.steps.append(step)
        if not isinstance(step, BrokerCall):
            self._outside.apply_event(step)
            return
        _, args = self._outside.resolve_arguments(step.args, is_logged=False)
        call = CallInput(OPERATIONS[step.op], args, step.faults, step.now)
        frontend = BLANK if step.op == "open" else self._fronts[step.broker]
        behaviour = predict(call, frontend, self._outside.backend)
        if behaviour.exchanges:
            self._outside.backend = behaviour.exchanges[-1].backend
        self._fronts[step.broker] = behaviour.front
        self._save_for_later(step, behaviour.reply)

    def _save_for_later(self, step: BrokerCall, reply: object) -> None:
        if step.op == "take_journal" and isinstance(reply, tuple):
            self.taken = reply
        cursor = getattr(reply, "cursor", None)
        if cursor is not None:
            self.cursors[step.args["range"]] = cursor

    def metadata(self, broker: str | None = None) -> Metadata:
        """Return the metadata in the view of frontend `broker`, or by default the true metadata.

        In `memory` mode, the first frontend's view takes the place of the control plane.
        """
        if not self.brokers or (broker is None and self.mode != "memory"):
            return merged(self._outside.backend.authority)
        return merged(self._fronts[broker or self.brokers[0]].view)

    def choose(self, some: Iterable[Value], other: Value) -> Value:
        """Choose one element of `some` at random; return `other` if there is none."""
        found = sorted(some)  # type: ignore[type-var] # ids compare
        return self.chance.choice(found) if found else other

    def draw_range_id(self, broker: str) -> RangeId:
        """Pick a random range id, usually one in the view of the frontend named `broker`."""
        if self.rarely():
            return RangeId(self.draw_topic(), Sequence(self.chance.randrange(9)))
        return self.choose(self.metadata(broker).ranges, RangeId(TOPICS[0], Sequence(0)))

    def active_ranges(self, broker: str | None = None) -> list[RangeId]:
        """Return the sorted ids of the active ranges in a frontend's view or the control plane."""
        listed = self.metadata(broker).ranges.items()
        return sorted(key for key, one in listed if one.state.value == "active")

    def draw_active_range(self, broker: str) -> RangeId:
        """Draw a range that is active in the frontend's view, or else the first topic's root."""
        return self.choose(self.active_ranges(broker), RangeId(TOPICS[0], Sequence(0)))

    def draw_segment_id(self, broker: str | None = None) -> SegmentId:
        """Pick a random segment id, usually one that is listed in a view or cached as a head."""
        if self.rarely():
            root = RangeId(self.draw_topic(), Sequence(0))
            return SegmentId(root, Sequence(self.chance.randrange(5)))
        known = set(self.metadata(broker).segments)
        if broker is not None:
            known |= {head.id for head in self._fronts[broker].heads.values()}
        return self.choose(known, SegmentId(RangeId(TOPICS[0], Sequence(0)), Sequence(0)))

    def draw_head_id(self, broker: str) -> SegmentId:
        """Pick a random segment id, usually one that the frontend appends to or is fencing."""
        frontend = self._fronts[broker]
        known = {head.id for head in frontend.heads.values()}
        known |= {fencing.segment_id for fencing in frontend.fencing.values()}
        if self.mostly():
            return self.choose(known, self.draw_segment_id(broker))
        return self.draw_segment_id(broker)

    def draw_segment_and_start(self) -> tuple[SegmentId, Offset]:
        """Draw a segment id; return it with its start offset, or with 0 if it is not listed."""
        segment_id = self.draw_segment_id()
        known = self.metadata().segments.get(segment_id)
        return segment_id, Offset(0) if known is None else known.start_offset

    def stored_end(self, segment_id: SegmentId, start: Offset) -> Offset:
        """Return the end offset of a segment's log, or `start` if it has no log."""
        log = self._outside.backend.logs.get(segment_id)
        return start if log is None else log.end

    def draw_topic(self) -> vocabulary.TopicName:
        """Draw a topic name, usually of the topic that exists from the start."""
        return self.chance.choices(TOPICS, (5, 1))[0]

    def draw_offset(self) -> Offset:
        """Pick a random offset from 0 to 7."""
        return Offset(self.chance.randrange(8))

    def draw_records(self) -> tuple[vocabulary.Record, ...]:
        """Draw one to four records; some are long, so that segments fill up."""
        return tuple(
            vocabulary.Record(self.chance.choice(KEYS), b"v" * self.chance.choice((0, 1, 1, 90)))
            for _ in range(self.chance.choice((1, 1, 2, 4)))
        )

    def draw_brokers(self) -> tuple[vocabulary.Broker, ...]:
        """Draw one to three brokers on which to place segments."""
        return tuple(self.chance.sample(BROKERS, self.chance.choice((1, 2, 3, 3))))

    def draw_attributes(self) -> Map[vocabulary.Broker, vocabulary.Attributes]:
        """Draw a rack for some of the brokers; the others get no attributes."""
        return Map({one: Map({"rack": self.chance.choice(RACKS)}) for one in self.draw_brokers()})

    def draw_options(self) -> dict[str, Any]:
        """Pick random arguments for the call `open`."""
        return {
            "brokers": self.draw_brokers(),
            "replication_factor": self.chance.choice((1, 2, 3)),
            "segment_max_bytes": ByteSize(self.chance.choice((100, 200, 1000))),
            "spread_by": self.chance.choice((None, None, "rack")),
            "broker_attributes": self.draw_attributes(),
            "min_domains": self.chance.choice((None, None, 1, 2)),
            "placement_policy": self.chance.choice(("hard", "soft", "soft")),
            "view": ViewOf(),
        }

    def draw_roll(self, broker: str) -> vocabulary.Roll:
        """Pick a random roll for the frontend `broker`, usually one that is due."""
        frontend = self._fronts[broker]
        owed = rolling.due_rolls(frontend)
        if owed and self.mostly():
            return self.chance.choice(owed)
        found = rolling.active_roll(frontend, self.draw_range_id(broker))
        if found is not None:
            return found
        segment_id = self.draw_segment_id(broker)
        return vocabulary.Roll(segment_id.range_id, segment_id, BROKERS[0], self.draw_offset())

    def draw_command(self) -> Command:
        """Pick a random command that another party could send to the control plane."""
        segment_id, start = self.draw_segment_and_start()
        range_id = self.draw_active_range(self.brokers[0])
        length = vocabulary.Count(self.chance.randrange(4))
        new = SegmentId(range_id, Sequence(self.chance.randrange(5)))
        return self.chance.choice(
            (
                commands.SealSegment(segment_id, length, ByteSize(length * 40), self.now),
                commands.SealSegment(segment_id, length, ByteSize(length * 40), self.now),
                commands.RegisterSegment(range_id, new, self.draw_brokers(), self.draw_offset()),
                commands.SetSegmentReplicas(segment_id, self.draw_brokers()),
                commands.DeleteSegment(segment_id),
                commands.SplitRange(range_id),
                commands.CreateTopic(TOPICS[1], 2),
                commands.SealTopic(self.draw_topic()),
                commands.DeleteTopic(TOPICS[1]),
                commands.BeginMigration(TOPICS[1]),
                commands.EndMigration(TOPICS[1]),
                commands.CommitOffset(GROUPS[0], TOPICS[0], self.draw_positions(self.brokers[0])),
                commands.RegisterSegment(range_id, new, self.draw_brokers(), start),
            )
        )

    def draw_heal_command(self) -> Command:
        """Draw a command of the heal coordinator, which moves replicas and seals segments."""
        segment_id = self.draw_segment_id()
        length = vocabulary.Count(self.chance.randrange(4))
        if self.half_the_time():
            return commands.SetSegmentReplicas(segment_id, self.draw_brokers())
        return commands.SealSegment(segment_id, length, ByteSize(length * 40), self.now)

    def draw_positions(self, broker: str) -> Map[RangeId, CommittedPosition]:
        """Pick random positions, in one or two ranges, for a consumer group to commit."""
        ranges = {self.draw_range_id(broker) for _ in range(self.chance.choice((1, 2)))}
        return Map({one: self.draw_position(one) for one in sorted(ranges)})

    def draw_position(self, range_id: RangeId) -> CommittedPosition:
        """Pick a random cursor for a consumer: where it last stopped, the start, or anywhere."""
        last = self.cursors.get(range_id)
        if last is not None and last != vocabulary.DONE and self.half_the_time():
            found: CommittedPosition = last
            return found
        if self.half_the_time():
            return vocabulary.START
        return vocabulary.Cursor(self.chance.randrange(3), self.draw_offset())

    def draw_segments(self, broker: str) -> tuple[tuple[SegmentId, Segment], ...]:
        """Pick one or two random segments with their ids, as the argument of `request_rolls`."""
        known = self.metadata(self.chance.choice((None, broker))).segments
        ids = sorted(known)
        chosen = sorted(self.chance.sample(ids, min(len(ids), self.chance.choice((1, 2)))))
        return tuple((one, known[one]) for one in chosen)


Drawn = dict[str, Any]
Draw = Callable[[Walker, str], Any]
"""A function that picks random arguments for a call of the named frontend: one, or all."""


def draw_brokers(walker: Walker, _broker: str) -> tuple[vocabulary.Broker, ...]:
    """Pick a random list of one to three storage brokers; occasionally an empty list."""
    return () if walker.rarely() else walker.draw_brokers()


def draw_duration(walker: Walker, _broker: str = "") -> vocabulary.Millis:
    """Pick a random duration of 0, 5 or 20 milliseconds."""
    return vocabulary.Millis(walker.chance.choice((0, 5, 20)))


def draw_heal_plan(walker: Walker, _broker: str) -> tuple[Command, ...]:
    """Draw one or two commands of the heal coordinator, which moves replicas and seals segments."""
    return tuple(walker.draw_heal_command() for _ in range(walker.chance.choice((1, 1, 2))))


ARGUMENTS: Mapping[str, Draw] = {
    "attributes": lambda walker, _: walker.draw_attributes(),
    "brokers": draw_brokers,
    "commands": draw_heal_plan,
    "group": lambda walker, _: walker.chance.choice(GROUPS),
    "max": lambda walker, _: vocabulary.Count(walker.chance.choice((0, 1, 2, 2, 5, 50))),
    "min_seq": lambda walker, _: vocabulary.Sequence(walker.chance.randrange(4)),
    "now": lambda walker, _: walker.now,
    **dict.fromkeys(("offset", "last", "end_offset"), lambda walker, _: walker.draw_offset()),
    "policy": lambda walker, _: walker.chance.choice(POLICY_NAMES),
    "positions": Walker.draw_positions,
    "range": Walker.draw_range_id,
    **dict.fromkeys(("retry_after", "window"), draw_duration),
    "roll": Walker.draw_roll,
    "segment": Walker.draw_segment_id,
    "segments": Walker.draw_segments,
    "topic": lambda walker, _: walker.draw_topic(),
    "view": lambda _walker, _: ViewOf(),
}
"""Maps the name of an argument to the function that picks a random value for it."""


def draw_new_topic(walker: Walker, _broker: str) -> Drawn:
    """Draw the name and size of a topic to create; some are invalid on purpose."""
    name = walker.chance.choice((*TOPICS, TOPICS[1], "", "no spaces"))
    return {"topic": name, "bits": walker.chance.choice((0, 1, 2, 3, 33))}


def draw_policy_binding(walker: Walker, _broker: str) -> Drawn:
    """Pick a random topic and policy name (or None) for `bind_topic_policy`."""
    return {"topic": walker.draw_topic(), "policy": walker.chance.choice((None, "", *POLICY_NAMES))}


def a_batch(walker: Walker, _broker: str) -> Drawn:
    """Pick random arguments for a produce: a topic and its records, occasionally none."""
    records = () if walker.rarely() else walker.draw_records()
    return {"topic": walker.draw_topic(), "records": records}


def draw_about_head(op: str, walker: Walker, broker: str) -> Drawn:
    """Pick a segment that the frontend mostly knows, its range, and a call's further arguments."""
    segment_id = walker.draw_head_id(broker)
    _, _, *others = OPERATIONS[op].arguments
    drawn = {name: ARGUMENTS[name](walker, broker) for name in others}
    return {"range": segment_id.range_id, "segment": segment_id, **drawn}


def draw_range_awaiting_fence(walker: Walker, _broker: str) -> Drawn:
    """Pick random arguments for `range_awaiting_fence`: a topic and a time window."""
    window = draw_duration(walker)
    return {"topic": walker.draw_topic(), "now": walker.now, "window": window}


def draw_fence_answer(walker: Walker, broker: str) -> Drawn:
    """Pick a random roll and an answer to its fence, for `record_fence` or `record_seal`.

    Usually this also adds a step that really fences the segment.
    """
    roll = walker.draw_roll(broker)
    if walker.mostly():
        walker.add_step(
            outer_event("store_fence", segment=roll.segment_id, start_offset=roll.start_offset)
        )
    end = walker.stored_end(roll.segment_id, roll.start_offset)
    if walker.rarely():
        end = vocabulary.Offset(end + 1)
    size = vocabulary.ByteSize(40 * max(0, end - roll.start_offset))
    return {"roll": roll, "end_offset": end, "byte_size": size, "sealed_at": walker.now}


def draw_view(walker: Walker, _broker: str) -> Drawn:
    """Pick random arguments for `put_cache`: a current or older view, and unreadable vnodes."""
    names = [None, None, *sorted(walker.remembered)]
    blank = (vocabulary.VnodeId("vnode_1"),) if walker.rarely() else ()
    return {"view": ViewOf(walker.chance.choice(names), blank), "unreachable": blank}


def draw_journal(walker: Walker, _broker: str) -> Drawn:
    """Pick commands for `replay_journal`: usually the last journal taken, which is used up."""
    taken, walker.taken = walker.taken, ()
    if taken and walker.mostly():
        return {"commands": taken}
    return {"commands": tuple(walker.draw_command() for _ in range(2))}


def draw_range_state(walker: Walker, broker: str) -> Drawn:
    """Pick random arguments for `seed_range_state`: a range, an offset and a sequence."""
    sequence = vocabulary.Sequence(walker.chance.randrange(4))
    range_id = walker.draw_range_id(broker)
    return {"range": range_id, "next_offset": walker.draw_offset(), "min_seq": sequence}


def draw_read_arguments(walker: Walker, broker: str) -> Drawn:
    """Pick random arguments for `read_consume`: a range, a cursor and a page size."""
    range_id = walker.draw_range_id(broker)
    cursor = walker.draw_position(range_id)
    return {"range": range_id, "cursor": cursor, "max": ARGUMENTS["max"](walker, broker)}


def draw_history_arguments(walker: Walker, broker: str) -> Drawn:
    """Pick random arguments for `stream_history`; occasionally the cursor is `DONE`."""
    drawn = draw_read_arguments(walker, broker)
    return drawn | {"cursor": vocabulary.DONE} if walker.rarely() else drawn


DRAWN: Mapping[str, Draw] = {
    "create_topic": draw_new_topic,
    "split_range": lambda walker, broker: {"range": walker.draw_active_range(broker)},
    "merge_ranges": lambda walker, broker: {
        name: walker.draw_active_range(broker) for name in ("first", "second")
    },
    "bind_topic_policy": draw_policy_binding,
    "produce": a_batch,
    "produce_plan": a_batch,
    **{
        op: partial(draw_about_head, op)
        for op in ("adopt_offsets", "awaiting_fence", "forget_sealed")
    },
    "range_awaiting_fence": draw_range_awaiting_fence,
    "record_fence": draw_fence_answer,
    "record_seal": draw_fence_answer,
    "put_cache": draw_view,
    "replay_journal": draw_journal,
    "seed_range_state": draw_range_state,
    "read_consume": draw_read_arguments,
    "stream_history": draw_history_arguments,
}
"""Maps a call to a function that picks all its random arguments together.

The arguments of other calls are picked one by one.
"""


def draw_arguments(walker: Walker, broker: str, op: str) -> Drawn:
    """Pick random arguments for the call `op` of the frontend named `broker`.

    The `Walker` knows the reference's state, so most arguments name things that exist. A few are
    wrong on purpose. For example, `record_seal` usually gets the real end of a segment, and rarely
    one more.
    """
    if op in DRAWN:
        found: Drawn = DRAWN[op](walker, broker)
        return found
    return {name: ARGUMENTS[name](walker, broker) for name in OPERATIONS[op].arguments}
