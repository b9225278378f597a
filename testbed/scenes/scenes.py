"""Every function of the source on drawn values.

A scene is a function of the reference, with the parts of the frontend that it looks at. An argument
is drawn by its name in the signature, unless the scene says otherwise, and effects are answered by
a control plane, a primary and a store that answer what they like.
"""

import sys
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from inspect import signature

from malachi_model.checker.calls.calls import CALLS, EFFECTS
from malachi_model.checker.prove.engine.integers import NotSymbolicError
from malachi_model.checker.prove.engine.paths import Draw
from malachi_model.checker.prove.engine.stand_ins import AnyRun, run_of
from malachi_model.checker.rules.first_topic import BROKERS, RANGE, TOPIC, segment_of
from malachi_model.reference import controlplane, coordinating, producing, rolling, store, vnodes
from malachi_model.reference import frontend as frontends
from malachi_model.reference.calling import Healing, whole_copies
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.coordinating import FenceAnswer, RetentionPolicy
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Latch, Log
from malachi_model.reference.vnodes import DEFAULT_VNODE, View, metadata_of
from malachi_model.spec.commands import (
    Command,
    CommitOffset,
    CommittedPosition,
    CreateTopic,
    RegisterSegment,
    SealSegment,
    SetSegmentReplicas,
)
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    Appended,
    CommandReply,
    Eof,
    Failed,
    InvalidArgument,
    ReadReply,
    Records,
    ReplicateReply,
    Sealed,
)
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Count,
    Cursor,
    Dispatch,
    Fencing,
    Group,
    Head,
    Millis,
    Offset,
    Position,
    Range,
    RangeId,
    Record,
    Roll,
    Segment,
    SegmentId,
    Sequence,
    State,
    VnodeId,
)

FIRST_VIEW = vnodes.command(vnodes.single(), CreateTopic(TOPIC, 1))[0]
"""A view that lists the topic with its root range, and no segment."""
GROUP = Group("g")
BOOLS = (False, True)


@dataclass(frozen=True, slots=True)
class Scene:
    """A function on values that are drawn: shapes are picked, integers are unknown."""

    name: str
    """`record_fence`; one that shows another side of a function says which."""
    function: str
    call: Callable[[Draw], object]
    """Draws the arguments, calls the function, and answers what came of it."""


# Numbers, and what the control plane lists.


def any_run(draw: Draw, name: str) -> AnyRun:
    """Return one value for any number of records, of any byte size."""
    count = draw.integer(f"{name}.count", 1)
    size = producing.RECORD_OVERHEAD * count + draw.integer(f"{name}.content", 0)
    return run_of(count, size, producing.RECORD_OVERHEAD)


def offset(draw: Draw, name: str) -> Offset:
    """Any offset."""
    return Offset(draw.integer(name, 0))


def size(draw: Draw, name: str) -> ByteSize:
    """Any number of bytes."""
    return ByteSize(draw.integer(name, 0))


def millis(draw: Draw, name: str) -> Millis:
    """Any time."""
    return Millis(draw.integer(name))


def segment(draw: Draw, name: str, state: State) -> Segment:
    """A segment with any numbers."""
    listed = Segment(RANGE, BROKERS, offset(draw, f"{name}.start"), State.ACTIVE)
    if state is State.ACTIVE:
        return listed
    return replace(
        listed,
        state=state,
        length=Count(draw.integer(f"{name}.length", 0)),
        byte_size=size(draw, f"{name}.bytes"),
        sealed_at=millis(draw, f"{name}.sealed_at"),
    )


def view(draw: Draw, name: str, most: int = 1) -> View:
    """A view that lists up to so many segments, each in any state."""
    found: dict[SegmentId, Segment] = {}
    for seq in range(most):
        state = draw.pick(f"{name}.s{seq}", (None, State.ACTIVE, State.SEALED))
        if state is not None:
            found[segment_of(seq)] = segment(draw, f"{name}.s{seq}", state)
    return with_metadata(segments=Map[SegmentId, Segment](found))


def with_metadata(**changes: object) -> View:
    """The first view, whose topic has some other fields."""
    listed = replace(metadata_of(FIRST_VIEW, TOPIC), **changes)  # type: ignore[arg-type] # by name
    return replace(FIRST_VIEW, vnodes=FIRST_VIEW.vnodes.set(DEFAULT_VNODE, listed))


def metadata(draw: Draw, most: int = 2) -> Metadata:
    """What the control plane lists of the topic."""
    return metadata_of(view(draw, "plane", most), TOPIC)


def blocks(draw: Draw) -> View:
    """A view whose root range covers any block."""
    start, end = draw.integer("key_start", 0), draw.integer("key_end", 0)
    block = Range(Position(start), Position(end), draw.integer("keyspace", 2))
    return with_metadata(ranges=metadata_of(FIRST_VIEW, TOPIC).ranges.set(RANGE, block))


def opened(draw: Draw) -> Metadata:
    """One open segment, which says when it was opened or does not."""
    opened_at = millis(draw, "opened_at")
    dated = draw.pick("is dated", BOOLS)
    listed = replace(segment(draw, "opened", State.ACTIVE), opened_at=opened_at if dated else None)
    return metadata_of(
        with_metadata(segments=Map[SegmentId, Segment]({segment_of(0): listed})), TOPIC
    )


# Commands.


def seal(draw: Draw) -> SealSegment:
    """A seal of the first segment."""
    length, told = Count(draw.integer("told.length", 0)), size(draw, "told.bytes")
    return SealSegment(segment_of(0), length, told, millis(draw, "told.at"))


def register(draw: Draw, seq: int) -> RegisterSegment:
    """A segment that is opened at any offset."""
    return RegisterSegment(RANGE, segment_of(seq), BROKERS, offset(draw, "told.start"))


def position(draw: Draw, name: str) -> Map[RangeId, CommittedPosition]:
    """A position to commit."""
    at: CommittedPosition = "start"
    if draw.pick(name, ("start", "cursor")) == "cursor":
        at = Cursor(draw.integer(f"{name}.source", 0), offset(draw, f"{name}.offset"))
    return Map({RANGE: at})


def commit(draw: Draw, name: str = "told") -> CommitOffset:
    """A commit of a position."""
    return CommitOffset(GROUP, TOPIC, position(draw, name))


def committed(draw: Draw, name: str) -> View:
    """A view in which a position was committed."""
    return vnodes.command(FIRST_VIEW, commit(draw, name), millis(draw, "now"))[0]


# Parts of a frontend. Each takes how many segments there are.


Part = Callable[[Draw, Frontend, int], Frontend]


def seen(draw: Draw, front: Frontend, most: int) -> Frontend:
    """Its view."""
    return replace(front, view=view(draw, "seen", most))


def counter(draw: Draw, front: Frontend, _most: int) -> Frontend:
    """Any counter, or none."""
    if not draw.pick("has a counter", BOOLS):
        return front
    return replace(front, offsets=front.offsets.set(RANGE, offset(draw, "counter")))


def sequence(draw: Draw, front: Frontend, _most: int) -> Frontend:
    """Any next sequence, or none."""
    if not draw.pick("has a sequence", BOOLS):
        return front
    floor = Sequence(draw.integer("sequence", 0))
    return replace(front, sequences=front.sequences.set(RANGE, floor))


def head(draw: Draw, front: Frontend, most: int) -> Frontend:
    """The head at one of the segments, or none."""
    seq = draw.pick("head", (None, *range(most)))
    if seq is None:
        return front
    tally = size(draw, "head.bytes")
    found = Head(segment_of(seq), offset(draw, "head.start"), tally, BROKERS)
    return replace(front, heads=front.heads.set(RANGE, found))


def roll(draw: Draw, name: str, most: int = 2) -> Roll:
    """A roll of one of the segments."""
    seq = draw.pick(name, range(most))
    return Roll(RANGE, segment_of(seq), BROKERS[0], offset(draw, f"{name}.start"))


def owed(draw: Draw, front: Frontend, most: int) -> Frontend:
    """A roll that is owed, or none."""
    if not draw.pick("owes a roll", BOOLS):
        return front
    return replace(front, rolling=front.rolling.set(RANGE, roll(draw, "owed", most)))


def sent(draw: Draw, front: Frontend, _most: int) -> Frontend:
    """When the fence of the owed roll was sent, if it was."""
    due = front.rolling.get(RANGE)
    if due is None or not draw.pick("is sent", BOOLS):
        return front
    marked = replace(due, fence_sent_at=millis(draw, "owed.sent_at"))
    return replace(front, rolling=front.rolling.set(RANGE, marked))


def awaited(draw: Draw, front: Frontend, most: int) -> Frontend:
    """A fence that is awaited, or none."""
    seq = draw.pick("awaits", (None, *range(most)))
    if seq is None:
        return front
    fencing = Fencing(segment_of(seq), millis(draw, "awaited.sent_at"))
    return replace(front, fencing=front.fencing.set(RANGE, fencing))


def awaited_elsewhere(draw: Draw, front: Frontend, _most: int) -> Frontend:
    """A fence that another range awaits, or none."""
    if not draw.pick("another range awaits", BOOLS):
        return front
    other = RangeId(TOPIC, Sequence(1))
    fencing = Fencing(SegmentId(other, Sequence(0)), millis(draw, "other.sent_at"))
    return replace(front, fencing=front.fencing.set(other, fencing))


def unrecovered(draw: Draw, front: Frontend, _most: int) -> Frontend:
    """Whether its range waits for a recovery."""
    waits = draw.pick("is unrecovered", BOOLS)
    return replace(front, unrecovered=frozenset({RANGE})) if waits else front


def journal(draw: Draw, front: Frontend, _most: int) -> Frontend:
    """A journal with a seal in it, or none."""
    keeps = draw.pick("keeps a journal", BOOLS)
    return replace(front, journal=(seal(draw),)) if keeps else front


def spread(draw: Draw, front: Frontend, _most: int) -> Frontend:
    """Over how many domains segments are spread."""
    options = replace(front.options, spread_by="rack", min_domains=draw.integer("min_domains"))
    return replace(front, options=options)


def holding(make: Callable[[Draw], View]) -> Part:
    """A view of another kind."""
    return lambda draw, front, _most: replace(front, view=make(draw))


def writing(floors: tuple[int | None, ...]) -> Part:
    """The view of the control plane or an old one, and one of these as the next sequence."""

    def part(draw: Draw, front: Frontend, most: int) -> Frontend:
        newest = draw.once("plane", lambda draw: view(draw, "plane", most))
        front = replace(front, view=draw.pick("its view", (newest, FIRST_VIEW)))
        floor = draw.pick("sequence", floors)
        if floor is None:
            return front
        return replace(front, sequences=front.sequences.set(RANGE, Sequence(floor)))

    return part


ROLLING = (seen, head, owed, awaited)


# What a function reaches beside its arguments.


class Surroundings:
    """A control plane, a primary and a store, each of which answers what it likes."""

    def __init__(
        self,
        draw: Draw,
        effects: Iterable[str],
        plane: Callable[[Draw], View],
        *,
        may_be_mute: bool,
        found: tuple[str, ...],
    ) -> None:
        self.draw = draw
        self.noted: list[object] = []
        """What was sent and asked for."""
        if "command" in effects:
            self.listed = plane(draw)
            self.now = now(draw)
            self.is_mute = may_be_mute and draw.pick("is mute", BOOLS)
        if "replicate" in effects:
            replies: tuple[ReplicateReply, ...] = (
                Appended(offset(draw, "last")),
                Sealed(offset(draw, "end")),
                Failed("no"),
            )
            self.reply = draw.pick("reply", replies)
        if "read" in effects:
            self.found = draw.pick("answer 1", found)

    def command(self, held: View, command: Command) -> tuple[View, CommandReply]:
        """Take a command, and answer with the newest view."""
        if self.is_mute:
            return held, Failed("unanswered")
        self.listed, reply = vnodes.command(self.listed, command, self.now)
        return self.listed, reply

    def replicate(self, dispatch: Dispatch) -> ReplicateReply:
        """Take a batch."""
        self.noted.append(dispatch)
        return self.reply

    def read(self, broker: Broker, segment_id: SegmentId, at: Offset, most: Count) -> ReadReply:
        """Answer the first question with a record at any offset, nothing or an error."""
        self.noted.append((broker, segment_id, at, most))
        if len(self.noted) > 1 or self.found == "eof":
            return Eof()
        if self.found == "failed":
            return Failed("away")
        return Records((Record(None, b"v", offset=offset(self.draw, "answer 1.offset")),))


def now(draw: Draw) -> Millis:
    """What time it is."""
    return draw.once("now", lambda draw: millis(draw, "now"))


def plane_of(draw: Draw) -> View:
    """What the control plane lists: up to one segment, unless it was drawn before."""
    return draw.once("plane", lambda draw: view(draw, "plane"))


def log(draw: Draw, name: str = "log") -> Log:
    """A log of any length, closed or not."""
    records = (any_run(draw, name),) if draw.pick(f"{name} is written", BOOLS) else ()
    latch = None
    if draw.pick(f"{name} is closed", BOOLS):
        latch = Latch(offset(draw, f"{name}.closed"), size(draw, f"{name}.closed.bytes"))
    return Log(offset(draw, f"{name}.start"), records, latch)


def two_records(draw: Draw) -> Log:
    """A log of two records that stand where they like."""
    stored = tuple(Record(None, each, offset=offset(draw, each.decode())) for each in (b"a", b"b"))
    return Log(offset(draw, "start"), stored)


def retention(draw: Draw) -> RetentionPolicy:
    """A limit of age, of size or of both."""
    by_age, by_size = draw.pick("limits", ((True, False), (False, True), (True, True)))
    return RetentionPolicy(
        Millis(draw.integer("max_age", 0)) if by_age else None,
        size(draw, "max_bytes") if by_size else None,
    )


def fence_answers(draw: Draw) -> Mapping[SegmentId, tuple[FenceAnswer, ...]]:
    """What two replicas answer to the fence of a failover."""
    return {
        segment_of(0): tuple(
            FenceAnswer(each, offset(draw, f"{each}.end"), ByteSize(draw.integer(f"{each}.bytes")))
            for each in BROKERS[1:]
        )
    }


def cursor(draw: Draw) -> Cursor:
    """Any place in the range."""
    return Cursor(0, offset(draw, "at"))


ARGUMENTS: Mapping[str, Callable[[Draw], object]] = {
    "base": partial(offset, name="base"),
    "byte_size": partial(size, name="bytes"),
    "command": seal,
    "commands": lambda draw: (seal(draw),),
    "cursor": cursor,
    "end_offset": partial(offset, name="end"),
    "floor": lambda draw: draw.integer("floor"),
    "group": lambda _: GROUP,
    "last": partial(offset, name="last"),
    "live": lambda _: BROKERS,
    "log": log,
    "max_records": lambda draw: draw.integer("max_records"),
    "metadata": metadata,
    "min_seq": lambda draw: draw.integer("floor", 0),
    "next_offset": partial(offset, name="end"),
    "now": now,
    "offset": partial(offset, name="at"),
    "positions": partial(position, name="told"),
    "range_id": lambda _: RANGE,
    "record": partial(any_run, name="batch"),
    "records": lambda draw: (any_run(draw, "batch"),),
    "retry_after": partial(millis, name="retry_after"),
    "roll": partial(roll, name="fenced", most=1),
    "sealed_at": now,
    "segment_id": lambda _: segment_of(0),
    "topic": lambda _: TOPIC,
    "window": partial(millis, name="window"),
}
"""How arguments are drawn, by the names of parameters."""


def scene(
    function: Callable[..., object] | str,
    *parts: Part,
    most: int = 1,
    name: str = "",
    plane: Callable[[Draw], View] = plane_of,
    may_be_mute: bool = False,
    found: tuple[str, ...] = ("records", "eof", "failed"),
    **given: Callable[[Draw], object],
) -> Scene:
    """A function, or a call by its name, on a frontend of which these parts are drawn."""
    called = CALLS[function].function if isinstance(function, str) else function
    effects = {name: kind for name, kind in EFFECTS.items() if kind != "policy"}
    arguments = {**ARGUMENTS, **given}
    known = {"front", *effects, *arguments}
    parameters = [each for each in signature(called).parameters if each in known]
    reached = [effects[each] for each in parameters if each in effects]

    def call(draw: Draw) -> object:
        front = frontend(draw, parts, most) if "front" in parameters else None
        around = Surroundings(draw, reached, plane, may_be_mute=may_be_mute, found=found)
        made = {each: getattr(around, kind) for each, kind in effects.items()} | {"front": front}
        args = [made[each] if each in made else arguments[each](draw) for each in parameters]
        # As its module has it now: whoever listens may stand in its place.
        answer = getattr(sys.modules[called.__module__], called.__name__)(*args)
        # The text of a refusal names an unknown.
        answer = "refused" if isinstance(answer, InvalidArgument) else answer
        return answer, getattr(around, "listed", None), tuple(around.noted)

    return Scene(name or called.__name__, (name or called.__name__).partition(" ")[0], call)


def frontend(draw: Draw, parts: Iterable[Part], most: int) -> Frontend:
    """A frontend of which some parts are drawn; the others are empty."""
    limit = ByteSize(draw.integer("segment_max_bytes", 1))
    front = frontends.open(brokers=BROKERS, replication_factor=len(BROKERS), view=FIRST_VIEW)
    front = replace(front, options=replace(front.options, segment_max_bytes=limit))
    for part in parts:
        front = part(draw, front, most)
    return front


def open_frontend(draw: Draw) -> object:
    """Open a frontend with any threshold and any number of replicas."""
    factor, limit = draw.integer("replication_factor"), draw.integer("segment_max_bytes")
    try:
        return frontends.open(
            brokers=BROKERS,
            replication_factor=factor,
            segment_max_bytes=ByteSize(limit),
            view=FIRST_VIEW,
        )
    except (ValueError, NotSymbolicError) as error:
        # The refusal prints digits, which an unknown lacks. Both errors begin with the option.
        return str(error).partition(" ")[0]


def one_of(name: str) -> Callable[[Draw], SegmentId]:
    """One of two segments."""
    return lambda draw: segment_of(draw.pick(name, (0, 1)))


def any_blocks(draw: Draw) -> View:
    """The same blocks for a frontend and its control plane."""
    return draw.once("blocks", blocks)


def maybe_committed(draw: Draw) -> View:
    """A view in which a position was committed, or none."""
    return committed(draw, "held") if draw.pick("has committed", BOOLS) else FIRST_VIEW


SCENES: tuple[Scene, ...] = (
    scene("split_range", holding(any_blocks), plane=any_blocks),
    scene("active_range_ids", holding(blocks)),
    scene("delete_segment", seen),
    scene("commit_offset", plane=lambda _: FIRST_VIEW),
    scene("committed_offsets", holding(partial(committed, name="told"))),
    scene("metadata", seen, most=2),
    scene(controlplane.register_segment, command=partial(register, seq=2)),
    scene(controlplane.seal_segment, metadata=partial(metadata, most=1)),
    scene(
        controlplane.apply,
        name="apply a commit",
        metadata=lambda _: metadata_of(FIRST_VIEW, TOPIC),
        command=commit,
    ),
    Scene("open", "open", open_frontend),
    scene("domain_violations", seen, spread, most=2),
    scene("produce_plan", writing((None, 1)), head, counter, owed),
    scene("produce_plan", writing((2,)), counter, most=2, name="produce_plan among two segments"),
    scene("produce", writing((None, 1)), head, counter),
    scene("adopt_offsets", head, counter, unrecovered, most=2, segment_id=one_of("answered")),
    scene(producing.encoded_size),
    scene(producing.raise_counter, counter),
    scene("active_roll", seen, head, most=2),
    scene("due_rolls", owed, sent, most=2),
    scene(
        "request_rolls",
        owed,
        sequence,
        most=2,
        segments=lambda draw: sorted(metadata(draw).segments.items(), key=lambda pair: pair[0]),
    ),
    scene("fences_to_send", *ROLLING, sent),
    scene("awaiting_fence", awaited, most=2),
    scene("range_awaiting_fence", awaited, awaited_elsewhere, most=2),
    scene("forget_fence", *ROLLING, roll=partial(roll, name="failed")),
    scene("record_fence", *ROLLING, counter),
    scene("record_seal", *ROLLING, counter, may_be_mute=True),
    scene("forget_sealed", head, owed, counter, most=2, segment_id=one_of("refused")),
    scene(rolling.raise_sequence, sequence),
    scene(
        "put_cache",
        seen,
        view=partial(view, name="read"),
        unreachable=lambda draw: map(VnodeId, draw.pick("unreachable", ((), ("vnode_0",)))),
    ),
    scene("drop_stale_active_segments", *ROLLING, counter, most=2),
    scene("take_journal", journal),
    scene(
        "replay_journal",
        holding(partial(view, name="read")),
        commands=lambda draw: (seal(draw), register(draw, 1)),
    ),
    scene(
        "replay_journal",
        holding(maybe_committed),
        name="replay_journal of a commit",
        commands=lambda draw: (commit(draw),),
    ),
    scene("seed_range_state", sequence, counter, unrecovered),
    scene("seed_unrecovered_range", sequence, counter, unrecovered),
    scene("apply_heal", seen, head),
    scene(
        "apply_heal_reply",
        seen,
        head,
        owed,
        counter,
        commands=lambda draw: (seal(draw), SetSegmentReplicas(segment_of(0), BROKERS[:1])),
    ),
    scene(coordinating.failover_candidates, live=lambda _: BROKERS[1:]),
    scene(coordinating.failover_plan, live=lambda _: BROKERS[1:], answers=fence_answers),
    scene(coordinating.orphaned_fence_candidates),
    scene(
        coordinating.orphaned_fence_plan,
        answers=lambda draw: ((segment_of(0), offset(draw, "end"), size(draw, "bytes")),),
    ),
    scene(
        coordinating.sealed_overrun,
        ends=lambda draw: [
            (segment_of(seq), BROKERS[0], offset(draw, f"s{seq}.end")) for seq in (0, 1)
        ],
    ),
    scene(coordinating.retention_expired, policy=retention),
    scene(
        coordinating.age_rolls,
        metadata=opened,
        max_age_ms=lambda draw: {TOPIC: Millis(draw.integer("max_age", 0))},
    ),
    scene("read", seen, counter, most=2, found=("records",)),
    scene(
        "read_consume",
        seen,
        counter,
        cursor=lambda draw: draw.pick("cursor", (lambda _: "start", cursor))(draw),
    ),
    scene("stream_history", seen, counter),
    scene("read_history", seen, counter),
    scene(store.append),
    scene(store.fence),
    scene(
        store.read,
        name="read from a store",
        log=two_records,
        at_most=lambda draw: draw.integer("at_most"),
    ),
    scene(store.cut, log=two_records, edge=partial(offset, name="edge")),
    scene(
        store.append_with_quorum,
        copies=lambda draw: Map({BROKERS[0]: log(draw)}),
        replica_set=lambda _: BROKERS,
        reached=lambda draw: frozenset(
            draw.pick("reached", (BROKERS[1:1], BROKERS[1:2], BROKERS[1:3]))
        ),
    ),
    scene(
        whole_copies,
        healing=lambda draw: Healing(
            segment_of(0), BROKERS[:2], *BROKERS[1:3], offset(draw, "start"), offset(draw, "edge")
        ),
        copies=lambda draw: Map({BROKERS[0]: log(draw)}),
    ),
)

WITHOUT_NUMBERS = frozenset(
    {
        "bind_topic_policy",
        "healing_candidates",
        "is_unrecovered",
        "journal",
        "set_broker_attributes",
        "set_brokers",
        "topic_policy_name",
        "topics_bound_to",
    }
)
"""Functions that move no number."""
REFUSED: Mapping[str, str] = {
    "create_topic": "the size of a keyspace is a power of two, made by shifting bits",
    "merge_ranges": "whether two blocks are buddies is asked of the bits of where they start",
}
"""Functions that cannot be run on unknown integers, and why."""
