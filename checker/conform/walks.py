"""Generates random walks: scenarios whose calls are drawn at random from a seed.

Each call is chosen from the state of the reference, never from that of the broker under test. So a
seed gives the same steps for every broker, and a walk that is played twice is identical byte for
byte.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import lru_cache
from random import Random
from typing import Any, Literal, TypeVar

from malachi_model.checker.conform.scenarios import Scenario
from malachi_model.checker.conform.state import BLANK
from malachi_model.checker.conform.steps import (
    Call,
    Step,
    ViewOf,
    WorldOfRun,
    by_others,
)
from malachi_model.checker.conform.ways import Asked, foreseen
from malachi_model.checker.protocol.calls import PROFILES, Kind, Profile
from malachi_model.checker.protocol.environment import MODES, Fault, World, world_of
from malachi_model.checker.protocol.operations import OPERATIONS
from malachi_model.reference import rolling
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import merged
from malachi_model.spec import commands, replies
from malachi_model.spec.commands import Command, CommittedPosition
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import (
    DONE,
    START,
    Attributes,
    Broker,
    ByteSize,
    Count,
    Cursor,
    Group,
    Millis,
    Offset,
    PolicyName,
    RangeId,
    Record,
    Roll,
    Segment,
    SegmentId,
    Sequence,
    TopicName,
    TopicPolicy,
    VnodeId,
)

Value = TypeVar("Value")

TOPICS = (TopicName("t"), TopicName("u"))
KEYS = (None, b"a", b"b", b"c", b"d", b"e")
BROKERS = tuple(Broker(name) for name in ("b1", "b2", "b3", "b4"))
RACKS = ("east", "west")
GROUPS = (Group("g"), Group("h"))
POLICY_NAMES = (PolicyName("racks"), PolicyName("plain"), PolicyName("unknown"))


class Walker:
    """Generates one random scenario, and runs each new step on the reference.

    The next step is chosen from the state that results.
    """

    def __init__(self, chance: Random, begun: World) -> None:
        self.chance = chance
        self.steps: list[Step] = []
        self.brokers: list[str] = []
        self.remembered: set[str] = set()
        self.clock = 100
        self._outside = WorldOfRun(begun)
        self._fronts: dict[str, Frontend] = {}
        self.taken: tuple[Command, ...] = ()
        """The commands that the last `take_journal` returned, until they are replayed."""
        self.cursors: dict[RangeId, Any] = {}
        """For each range, the cursor that its last read returned."""

    @property
    def now(self) -> Millis:
        """The simulated time, in milliseconds."""
        return Millis(self.clock)

    def rarely(self) -> bool:
        """Return True with probability 1/15."""
        return self.chance.randrange(15) == 0

    def evenly(self) -> bool:
        """Return True with probability 1/2."""
        return self.chance.randrange(2) == 0

    def mostly(self) -> bool:
        """Return True with probability 4/5."""
        return self.chance.randrange(5) > 0

    @property
    def mode(self) -> str:
        """The mode of the control plane, such as `raft` or `memory`."""
        return self._outside.world.mode

    def front(self, broker: str) -> Frontend:
        """Return the reference's frontend for the named broker."""
        return self._fronts[broker]

    def take(self, step: Step) -> None:
        """Execute a step on the reference, and append it to the random scenario."""
        self.steps.append(step)
        if not isinstance(step, Call):
            self._outside.take(step)
            return
        _, ours = self._outside.arguments(step.args, is_logged=False)
        asked = Asked(OPERATIONS[step.op], ours, step.faults, step.now)
        front = BLANK if step.op == "open" else self._fronts[step.broker]
        found = foreseen(asked, front, self._outside.world)
        if found.exchanges:
            self._outside.world = found.exchanges[-1].world
        self._fronts[step.broker] = found.front
        self._remember(step, found.reply)

    def _remember(self, step: Call, reply: object) -> None:
        """Save the journal or the cursor in a reply, for use by later calls."""
        if step.op == "take_journal" and isinstance(reply, tuple):
            self.taken = reply
        cursor = getattr(reply, "cursor", None)
        if cursor is not None:
            self.cursors[step.args["range"]] = cursor

    def listed(self, broker: str | None = None) -> Metadata:
        """Return the control plane's metadata or, if a broker is named, that of its view."""
        if not self.brokers or (broker is None and self.mode != "memory"):
            return merged(self._outside.world.authority)
        return merged(self._fronts[broker or self.brokers[0]].view)

    def one(self, some: Iterable[Value], other: Value) -> Value:
        """Choose one element of `some` at random; return `other` if there is none."""
        found = sorted(some)  # type: ignore[type-var] # ids compare
        return self.chance.choice(found) if found else other

    def range_id(self, broker: str) -> RangeId:
        """Pick a random range id, usually one that the broker's view lists."""
        if self.rarely():
            return RangeId(self.topic(), Sequence(self.chance.randrange(9)))
        return self.one(self.listed(broker).ranges, RangeId(TOPICS[0], Sequence(0)))

    def active_ranges(self) -> list[RangeId]:
        """Return the sorted ids of the ranges that are active in the control plane."""
        listed = self.listed().ranges.items()
        return sorted(key for key, one in listed if one.state.value == "active")

    def active_range(self, broker: str) -> RangeId:
        """Draw the id of an active range, if there is one."""
        listed = self.listed(broker).ranges.items()
        active = [key for key, one in listed if one.state.value == "active"]
        return self.one(active, RangeId(TOPICS[0], Sequence(0)))

    def segment_id(self, broker: str | None = None) -> SegmentId:
        """Pick a random segment id, usually one that is listed in a view or cached as a head."""
        if self.rarely():
            root = RangeId(self.topic(), Sequence(0))
            return SegmentId(root, Sequence(self.chance.randrange(5)))
        known = set(self.listed(broker).segments)
        if broker is not None:
            known |= {head.id for head in self._fronts[broker].heads.values()}
        return self.one(known, SegmentId(RangeId(TOPICS[0], Sequence(0)), Sequence(0)))

    def head_id(self, broker: str) -> SegmentId:
        """Pick a random segment id, usually one that the broker appends to or is fencing."""
        front = self._fronts[broker]
        known = {head.id for head in front.heads.values()}
        known |= {fencing.segment_id for fencing in front.fencing.values()}
        return (
            self.one(known, self.segment_id(broker)) if self.mostly() else self.segment_id(broker)
        )

    def segment_and_start(self) -> tuple[SegmentId, Offset]:
        """Draw a segment id from the control plane, and return it with its start offset."""
        segment_id = self.segment_id()
        known = self.listed().segments.get(segment_id)
        return segment_id, Offset(0) if known is None else known.start_offset

    def end_of(self, segment_id: SegmentId, start: Offset) -> Offset:
        """Return the end offset of a segment's log, or `start` if it has no log."""
        log = self._outside.world.logs.get(segment_id)
        return start if log is None else log.end

    def topic(self) -> TopicName:
        """Draw a topic name, usually of the topic that exists from the start."""
        return self.chance.choices(TOPICS, (5, 1))[0]

    def offset(self) -> Offset:
        """Pick a random offset from 0 to 7."""
        return Offset(self.chance.randrange(8))

    def records(self) -> tuple[Record, ...]:
        """Draw one to four records; some are long, so that segments fill up."""
        return tuple(
            Record(self.chance.choice(KEYS), b"v" * self.chance.choice((0, 1, 1, 90)))
            for _ in range(self.chance.choice((1, 1, 2, 4)))
        )

    def some_brokers(self) -> tuple[Broker, ...]:
        """Draw one to three brokers on which to place segments."""
        return tuple(self.chance.sample(BROKERS, self.chance.choice((1, 2, 3, 3))))

    def attributes(self) -> Map[Broker, Attributes]:
        """Draw a rack for some of the brokers; the others get no attributes."""
        return Map({one: Map({"rack": self.chance.choice(RACKS)}) for one in self.some_brokers()})

    def options(self) -> dict[str, Any]:
        """Pick random arguments for the call `open`."""
        return {
            "brokers": self.some_brokers(),
            "replication_factor": self.chance.choice((1, 2, 3)),
            "segment_max_bytes": ByteSize(self.chance.choice((100, 200, 1000))),
            "spread_by": self.chance.choice((None, None, "rack")),
            "broker_attributes": self.attributes(),
            "min_domains": self.chance.choice((None, None, 1, 2)),
            "placement_policy": self.chance.choice(("hard", "soft", "soft")),
            "view": ViewOf(),
        }

    def roll(self, broker: str) -> Roll:
        """Pick a random roll (a request to close a segment), usually a pending one.

        Otherwise the roll is for the segment that the broker appends to, or for any other segment.
        """
        front = self._fronts[broker]
        owed = rolling.due_rolls(front)
        if owed and self.mostly():
            return self.chance.choice(owed)
        found = rolling.active_roll(front, self.range_id(broker))
        if found is not None:
            return found
        segment_id = self.segment_id(broker)
        return Roll(segment_id.range_id, segment_id, BROKERS[0], self.offset())

    def command(self) -> Command:
        """Pick a random command that another party could send to the control plane."""
        segment_id, range_id = self.segment_id(), self.active_range(self.brokers[0])
        listed = self.listed().segments.get(segment_id)
        start = Offset(0) if listed is None else listed.start_offset
        length = Count(self.chance.randrange(4))
        new = SegmentId(range_id, Sequence(self.chance.randrange(5)))
        return self.chance.choice(
            (
                commands.SealSegment(segment_id, length, ByteSize(length * 40), self.now),
                commands.SealSegment(segment_id, length, ByteSize(length * 40), self.now),
                commands.RegisterSegment(range_id, new, self.some_brokers(), self.offset()),
                commands.SetSegmentReplicas(segment_id, self.some_brokers()),
                commands.DeleteSegment(segment_id),
                commands.SplitRange(range_id),
                commands.CreateTopic(TOPICS[1], 2),
                commands.SealTopic(self.topic()),
                commands.DeleteTopic(TOPICS[1]),
                commands.BeginMigration(TOPICS[1]),
                commands.EndMigration(TOPICS[1]),
                commands.CommitOffset(GROUPS[0], TOPICS[0], self.positions(self.brokers[0])),
                commands.RegisterSegment(range_id, new, self.some_brokers(), start),
            )
        )

    def heal_command(self) -> Command:
        """Draw a command of the heal coordinator, which moves replicas and seals segments."""
        segment_id = self.segment_id()
        length = Count(self.chance.randrange(4))
        if self.evenly():
            return commands.SetSegmentReplicas(segment_id, self.some_brokers())
        return commands.SealSegment(segment_id, length, ByteSize(length * 40), self.now)

    def positions(self, broker: str) -> Map[RangeId, CommittedPosition]:
        """Pick random positions, in one or two ranges, for a consumer group to commit."""
        ranges = {self.range_id(broker) for _ in range(self.chance.choice((1, 2)))}
        return Map({one: self.position(one) for one in sorted(ranges)})

    def position(self, range_id: RangeId) -> CommittedPosition:
        """Pick a random cursor for a consumer: where it last stopped, the start, or anywhere."""
        last = self.cursors.get(range_id)
        if last is not None and last != DONE and self.evenly():
            found: CommittedPosition = last
            return found
        if self.evenly():
            return START
        return Cursor(self.chance.randrange(3), self.offset())

    def segments(self, broker: str) -> tuple[tuple[SegmentId, Segment], ...]:
        """Pick one or two random segments with their ids, as the argument of `request_rolls`."""
        known = self.listed(self.chance.choice((None, broker))).segments
        ids = sorted(known)
        chosen = sorted(self.chance.sample(ids, min(len(ids), self.chance.choice((1, 2)))))
        return tuple((one, known[one]) for one in chosen)


Drawn = dict[str, Any]
Draw = Callable[[Walker, str], Any]
"""A function that picks random arguments for a call of the named broker: one, or all."""


def some_brokers(walker: Walker, _broker: str) -> tuple[Broker, ...]:
    """Pick a random list of one to three storage brokers; occasionally an empty list."""
    return () if walker.rarely() else walker.some_brokers()


def some_time(walker: Walker, _broker: str = "") -> Millis:
    """Draw a short duration in milliseconds."""
    return Millis(walker.chance.choice((0, 5, 20)))


def some_plan(walker: Walker, _broker: str) -> tuple[Command, ...]:
    """Draw one or two commands of the heal coordinator, which moves replicas and seals segments."""
    return tuple(walker.heal_command() for _ in range(walker.chance.choice((1, 1, 2))))


ARGUMENTS: Mapping[str, Draw] = {
    "attributes": lambda walker, _: walker.attributes(),
    "brokers": some_brokers,
    "commands": some_plan,
    "group": lambda walker, _: walker.chance.choice(GROUPS),
    "max": lambda walker, _: Count(walker.chance.choice((0, 1, 2, 2, 5, 50))),
    "min_seq": lambda walker, _: Sequence(walker.chance.randrange(4)),
    "now": lambda walker, _: walker.now,
    "offset": lambda walker, _: walker.offset(),
    "policy": lambda walker, _: walker.chance.choice(POLICY_NAMES),
    "positions": Walker.positions,
    "range": Walker.range_id,
    "retry_after": some_time,
    "roll": Walker.roll,
    "segment": Walker.segment_id,
    "segments": Walker.segments,
    "topic": lambda walker, _: walker.topic(),
    "view": lambda _walker, _: ViewOf(),
}
"""Maps the name of an argument to the function that picks a random value for it."""


def a_new_topic(walker: Walker, _broker: str) -> Drawn:
    """Draw the name and size of a topic to create; some are invalid on purpose."""
    name = walker.chance.choice((*TOPICS, TOPICS[1], "", "no spaces"))
    return {"topic": name, "bits": walker.chance.choice((0, 1, 2, 3, 33))}


def a_binding(walker: Walker, _broker: str) -> Drawn:
    """Pick a random topic and policy name (or None) for `bind_topic_policy`."""
    return {"topic": walker.topic(), "policy": walker.chance.choice((None, "", *POLICY_NAMES))}


def a_batch(walker: Walker, _broker: str) -> Drawn:
    """Draw a topic and records to produce, occasionally no records."""
    records = () if walker.rarely() else walker.records()
    return {"topic": walker.topic(), "records": records}


def an_answer(walker: Walker, broker: str) -> Drawn:
    """Draw the arguments of `adopt_offsets`: a segment, and the last offset of a batch in it."""
    segment_id = walker.head_id(broker)
    return {"range": segment_id.range_id, "segment": segment_id, "last": walker.offset()}


def a_refusal(walker: Walker, broker: str) -> Drawn:
    """Pick random arguments for `forget_sealed`: a segment, its range and its end offset."""
    segment_id = walker.head_id(broker)
    return {"range": segment_id.range_id, "segment": segment_id, "end_offset": walker.offset()}


def a_wait(walker: Walker, broker: str) -> Drawn:
    """Pick random arguments for `awaiting_fence`: a range, a segment and a time window."""
    segment_id = walker.head_id(broker)
    found = {"range": segment_id.range_id, "segment": segment_id}
    return {**found, "now": walker.now, "window": some_time(walker)}


def a_wait_of_a_topic(walker: Walker, _broker: str) -> Drawn:
    """Pick random arguments for `range_awaiting_fence`: a topic and a time window."""
    window = some_time(walker)
    return {"topic": walker.topic(), "now": walker.now, "window": window}


def a_fence_answered(walker: Walker, broker: str) -> Drawn:
    """Pick a random roll and an answer to its fence, for `record_fence` or `record_seal`.

    Usually this also adds a step that really fences the segment.
    """
    roll = walker.roll(broker)
    if walker.mostly():
        walker.take(
            by_others("store_fence", segment=roll.segment_id, start_offset=roll.start_offset)
        )
    end = walker.end_of(roll.segment_id, roll.start_offset)
    if walker.rarely():
        end = Offset(end + 1)
    size = ByteSize(40 * max(0, end - roll.start_offset))
    return {"roll": roll, "end_offset": end, "byte_size": size, "sealed_at": walker.now}


def a_read_view(walker: Walker, _broker: str) -> Drawn:
    """Draw a current or older view of the control plane, possibly with an unreadable vnode."""
    names = [None, None, *sorted(walker.remembered)]
    blank = (VnodeId("vnode_1"),) if walker.rarely() else ()
    return {"view": ViewOf(walker.chance.choice(names), blank), "unreachable": blank}


def a_journal(walker: Walker, _broker: str) -> Drawn:
    """Pick commands for `replay_journal`: usually the last journal, else random commands."""
    taken, walker.taken = walker.taken, ()
    if taken and walker.mostly():
        return {"commands": taken}
    return {"commands": tuple(walker.command() for _ in range(2))}


def a_recovery(walker: Walker, broker: str) -> Drawn:
    """Pick random arguments for `seed_range_state`: a range, an offset and a sequence."""
    sequence = Sequence(walker.chance.randrange(4))
    range_id = walker.range_id(broker)
    return {"range": range_id, "next_offset": walker.offset(), "min_seq": sequence}


def a_page(walker: Walker, broker: str) -> Drawn:
    """Pick random arguments for `read_consume`: a range, a cursor and a page size."""
    range_id = walker.range_id(broker)
    cursor = walker.position(range_id)
    return {"range": range_id, "cursor": cursor, "max": ARGUMENTS["max"](walker, broker)}


def a_history_page(walker: Walker, broker: str) -> Drawn:
    """Pick random arguments for `stream_history`; occasionally the cursor is `DONE`."""
    drawn = a_page(walker, broker)
    return drawn | {"cursor": DONE} if walker.rarely() else drawn


DRAWN: Mapping[str, Draw] = {
    "create_topic": a_new_topic,
    "split_range": lambda walker, broker: {"range": walker.active_range(broker)},
    "merge_ranges": lambda walker, broker: {
        name: walker.active_range(broker) for name in ("first", "second")
    },
    "bind_topic_policy": a_binding,
    "produce": a_batch,
    "produce_plan": a_batch,
    "adopt_offsets": an_answer,
    "awaiting_fence": a_wait,
    "range_awaiting_fence": a_wait_of_a_topic,
    "record_fence": a_fence_answered,
    "record_seal": a_fence_answered,
    "forget_sealed": a_refusal,
    "put_cache": a_read_view,
    "replay_journal": a_journal,
    "seed_range_state": a_recovery,
    "read_consume": a_page,
    "stream_history": a_history_page,
}
"""Maps a call to a function that picks all its random arguments together.

The arguments of other calls are picked one by one.
"""


def drawn(walker: Walker, broker: str, op: str) -> Drawn:
    """Pick random arguments for the call `op` of a broker."""
    if op in DRAWN:
        found: Drawn = DRAWN[op](walker, broker)
        return found
    return {name: ARGUMENTS[name](walker, broker) for name in OPERATIONS[op].arguments}


OFTEN_MADE: Mapping[int, str] = {
    10: "produce",
    5: "produce_plan",
    4: "read_consume",
    3: (
        "bind_topic_policy adopt_offsets fences_to_send record_fence put_cache "
        "drop_stale_active_segments seed_range_state seed_unrecovered_range apply_heal "
        "apply_heal_reply read stream_history"
    ),
    1: (
        "create_topic active_range_ids metadata committed_offsets topic_policy_name "
        "topics_bound_to domain_violations_over active_roll due_rolls range_awaiting_fence "
        "forget_fence journal unrecovered read_history"
    ),
}
"""Maps a weight to the calls that random scenarios choose with that weight.

Every call that is not listed has the weight 2.
"""
WEIGHTS: Mapping[str, int] = dict.fromkeys((op for op in OPERATIONS if op != "open"), 2) | {
    op: weight for weight, ops in OFTEN_MADE.items() for op in ops.split()
}
"""The weight with which each call is drawn at random.

`open` has none, because it begins every random scenario.
"""


WalkKind = Profile | Literal["mixed"]
"""Which calls a random scenario makes: those of one profile (group of calls), or all."""
LENGTH = 60
FAULTY = 0.15
"""The probability of an injected fault in a call that may send a command, append or read."""
AROUND = 0.15
"""The share of random steps in which another party acts on the control plane or a store."""
POLICIES = Map({PolicyName("racks"): TopicPolicy("rack"), PolicyName("plain"): TopicPolicy(None)})
VNODES = ((VnodeId("vnode_0"), 0), (VnodeId("vnode_1"), 2**31))


@lru_cache(64)
def walk(kind: WalkKind, seed: int, length: int = LENGTH) -> Scenario:
    """Generate the random scenario for a seed.

    It mixes the calls of one profile (group of calls) with the core calls, or uses all calls.
    """
    chance = Random(f"{kind} {seed}")  # noqa: S311 # the same for the same seed
    mode = chance.choice(MODES)
    begun = world_of(mode, chance.choice((VNODES, *[VNODES[:1]] * 4)), POLICIES)
    steps = walked(Walker(chance, begun), kind, length)
    profiles: tuple[Profile, ...] = () if kind == "mixed" else (kind,)
    return Scenario(f"walk-{kind}-{seed}", begun, steps, (), f"{mode}, at random", profiles)


def walks(
    profiles: Collection[Profile], count: int, seed: int, length: int = LENGTH
) -> Iterator[Scenario]:
    """Yield `count` random scenarios per profile, with consecutive seeds starting at `seed`.

    A profile is a group of calls. If all profiles are selected, also yield scenarios that mix all
    calls.
    """
    kinds: list[WalkKind] = [one for one in PROFILES if one in profiles]
    if len(kinds) == len(PROFILES):
        kinds.append("mixed")
    for kind in kinds:
        for number in range(seed, seed + count):
            yield walk(kind, number, length)


def walked(walker: Walker, kind: WalkKind, length: int) -> tuple[Step, ...]:
    """Generate the steps of a random scenario.

    They may first fill the control plane. Then they open one or two brokers and make random calls.
    """
    chance, steps = walker.chance, walker.steps
    ops = [op for op in WEIGHTS if OPERATIONS[op].profile in profiles_of(kind)]
    weights = [WEIGHTS[op] * (3 if OPERATIONS[op].profile == kind else 1) for op in ops]
    if walker.evenly():
        a_past(walker)
    for broker in ("f1", "f2")[: chance.choice((1, 1, 2))]:
        walker.take(Call(broker, "open", walker.options()))
        walker.brokers.append(broker)
        if "journal" in ops and walker.mostly():
            walker.take(Call(broker, "journal"))
    walker.take(Call("f1", "create_topic", {"topic": "t", "bits": chance.choice((1, 2, 3))}))
    end = len(steps) + length
    while len(steps) < end:
        if chance.random() < AROUND:
            around(walker)
        else:
            called(walker, chance.choices(ops, weights)[0])
    return tuple(steps)


def profiles_of(kind: WalkKind) -> frozenset[Profile]:
    """Return the profiles (groups of calls) that a random scenario of this kind draws from."""
    if kind == "mixed":
        return frozenset(PROFILES)
    return frozenset({"core"} if kind == "core" else {"core", "plan", kind})


def a_past(walker: Walker) -> None:
    """Add steps that create a topic with split and merged ranges and sealed segments."""
    chance, topic = walker.chance, TopicName("t")
    walker.take(
        by_others(
            "authority_command", command=commands.CreateTopic(topic, chance.choice((1, 2, 3)))
        )
    )
    for _ in range(chance.choice((0, 1, 2, 3))):
        some_segments(walker)
        active = walker.active_ranges()
        if len(active) > 1 and walker.evenly():
            walker.take(
                by_others(
                    "authority_command", command=commands.MergeRanges(*chance.sample(active, 2))
                )
            )
        else:
            walker.take(
                by_others("authority_command", command=commands.SplitRange(chance.choice(active)))
            )
    some_segments(walker)


def some_segments(walker: Walker) -> None:
    """Add steps that create consecutive sealed segments in a range, and sometimes delete one."""
    chance = walker.chance
    range_id = chance.choice(walker.active_ranges())
    start = Offset(0)
    for number in range(chance.choice((0, 1, 2, 3))):
        segment_id = SegmentId(range_id, Sequence(number))
        replicas = walker.some_brokers()
        walker.take(
            by_others(
                "authority_command",
                command=commands.RegisterSegment(range_id, segment_id, replicas, start),
            )
        )
        walker.take(
            by_others(
                "store_append", segment=segment_id, base_offset=start, records=walker.records()
            )
        )
        stored = walker.end_of(segment_id, start) - start
        length = Count(chance.choice((0, stored, stored, max(0, stored - 1))))
        size = ByteSize(40 * length)
        walker.take(
            by_others(
                "authority_command",
                command=commands.SealSegment(segment_id, length, size, walker.now),
            )
        )
        start = Offset(start + length)
        if chance.randrange(4) == 0:
            walker.take(by_others("authority_command", command=commands.DeleteSegment(segment_id)))


def called(walker: Walker, op: str) -> None:
    """Add one call with arguments drawn from the current state, possibly with a fault."""
    broker = walker.chance.choice(walker.brokers)
    args = drawn(walker, broker, op)
    faults = tuple(drawn_faults(walker, op))
    walker.clock += walker.chance.choice((0, 1, 10))
    walker.take(Call(broker, op, args, faults, walker.now))


def drawn_faults(walker: Walker, op: str) -> list[Fault]:
    """Draw at most one fault to inject into a command, an append or a read of the call `op`."""
    chance = walker.chance
    kinds = [kind for kind in OPERATIONS[op].effects for _ in range(OFTEN.get(kind, 0))]
    if not kinds or chance.random() >= FAULTY:
        return []
    kind = chance.choice(kinds)
    at = chance.choice((0, 0, 0, 1))
    return [FAULTS[kind](walker, at)]


def command_fault(walker: Walker, at: int) -> Fault:
    """Draw a fault for a command to the control plane.

    The command times out, whether it was applied or not, or its reply refers to state that this
    broker has not seen.
    """
    answer = walker.chance.choice(
        (
            replies.Failed("timeout"),
            replies.Failed("timeout"),
            replies.Unexpected("later"),
            replies.SegmentExists(),
            replies.SegmentOverlap(),
            replies.ActiveSegmentExists(),
            replies.AlreadySealed(Count(walker.chance.randrange(4))),
            replies.NoSuchSegment(),
            replies.Migrating(),
            replies.Ok(),
        )
    )
    return Fault("command", at, answer, walker.evenly())


def replicate_fault(walker: Walker, at: int) -> Fault:
    """Draw a fault for the append of a batch.

    The append fails, whether the batch was stored or not; or it lands at another offset; or it
    meets a fence that no broker here knows of.
    """
    answer = walker.chance.choice(
        (
            replies.Failed("no_quorum"),
            replies.Failed("timeout"),
            replies.Sealed(Offset(walker.chance.randrange(6))),
            replies.Appended(Offset(walker.chance.randrange(1, 9))),
        )
    )
    return Fault("replicate", at, answer, walker.evenly())


def read_fault(walker: Walker, at: int) -> Fault:
    """Draw a fault for a read: it fails, or returns no records."""
    answer = walker.chance.choice(
        (replies.Failed("unreachable"), replies.Eof(), replies.Records(()))
    )
    return Fault("read", at, answer)


FAULTS: Mapping[Kind, Callable[[Walker, int], Fault]] = {
    "command": command_fault,
    "replicate": replicate_fault,
    "read": read_fault,
}
OFTEN: Mapping[Kind, int] = {"command": 1, "replicate": 2, "read": 1}
"""How often faults hit commands, appends and reads, relative to each other.

Policy lookups never get a fault.
"""


def around(walker: Walker) -> None:
    """Add one random step in which another party acts on the control plane or a store."""
    match walker.chance.randrange(5):
        case 0:
            name = walker.chance.choice(("early", "late"))
            walker.take(by_others("snapshot", name=name))
            walker.remembered.add(name)
        case 1:
            segment, start = walker.segment_and_start()
            walker.take(by_others("store_fence", segment=segment, start_offset=start))
        case 2:
            segment, start = walker.segment_and_start()
            walker.take(
                by_others(
                    "store_append", segment=segment, base_offset=start, records=walker.records()
                )
            )
        case _:
            walker.take(by_others("authority_command", command=walker.command()))
