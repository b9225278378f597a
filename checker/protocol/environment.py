"""The environment of a call: the control plane, the stores and the policies, and their faults.

What a call asks of it is an effect, which has a message of its own. A world is a value: a call runs
in an environment, which takes the world on with each effect and keeps what was exchanged.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from types import MappingProxyType
from typing import Any, Literal, NamedTuple, get_args

from malachi_model.checker.protocol.calls import Kind
from malachi_model.checker.protocol.codecs import Codec, bare, record_of, single, variant
from malachi_model.checker.protocol.repairs import decided
from malachi_model.checker.protocol.terms import MalformedError
from malachi_model.checker.protocol.values import BOOK, LoggedView, codec_of, record_codec, view
from malachi_model.reference import commanding, store, vnodes
from malachi_model.reference.frontend import without
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import BeginMigration, Command, EndMigration
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import (
    Appended,
    CommandReply,
    Eof,
    NoVnode,
    ReadReply,
    ReplicateReply,
)
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Broker,
    ByteSize,
    Count,
    Dispatch,
    Millis,
    Offset,
    PolicyName,
    Record,
    Segment,
    SegmentId,
    TopicPolicy,
    VnodeId,
)


@dataclass(frozen=True, slots=True)
class CommandEffect:
    """A command for the control plane."""

    command: Command


@dataclass(frozen=True, slots=True)
class ReplicateEffect:
    """A batch for the primary of a segment."""

    primary: Broker
    segment: SegmentId
    replica_set: tuple[Broker, ...]
    base_offset: Offset
    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class ReadEffect:
    """A read of a log."""

    primary: Broker
    segment: SegmentId
    offset: Offset
    max: Count


@dataclass(frozen=True, slots=True)
class PolicyEffect:
    """A look at the policy store. It changes nothing, and may come at any time."""

    name: PolicyName


Effect = CommandEffect | ReplicateEffect | ReadEffect | PolicyEffect

KINDS: Mapping[type, Kind] = MappingProxyType(
    {
        CommandEffect: "command",
        ReplicateEffect: "replicate",
        ReadEffect: "read",
        PolicyEffect: "policy",
    }
)
EFFECTS: Mapping[Kind, Codec[Any]] = MappingProxyType(
    {kind: record_codec(effect) for effect, kind in KINDS.items()}
)


@dataclass(frozen=True, slots=True)
class Installed:
    """The view that comes with an answer, to be held in place of the own one."""

    view: Any
    """A view, or the log that leads to it."""


Coming = Installed | Literal["keep", "apply"]
"""What becomes of the caller's view: as it was; the command is applied to it; replaced."""


@dataclass(frozen=True, slots=True)
class CommandAnswer:
    """What the control plane answered, and what becomes of the caller's view."""

    reply: CommandReply
    view: Coming


ANSWERS: Mapping[Kind, Codec[Any]] = MappingProxyType(
    {
        "command": record_of(
            CommandAnswer,
            reply=codec_of(CommandReply),
            view=variant(
                bare("keep", "keep"), bare("apply", "apply"), single("set", Installed, "view", view)
            ),
        ),
        "replicate": codec_of(ReplicateReply),
        "read": codec_of(ReadReply),
        "policy": codec_of(TopicPolicy | None),
    }
)
BOOK.update({f"Effect.{kind}": codec.schema for kind, codec in EFFECTS.items()})
BOOK.update({f"Answer.{kind}": codec.schema for kind, codec in ANSWERS.items()})

Answer = CommandAnswer | ReplicateReply | ReadReply | TopicPolicy | None


def replicating(dispatch: Dispatch) -> ReplicateEffect:
    """What of a dispatch travels to the primary."""
    return ReplicateEffect(
        dispatch.primary,
        dispatch.segment_id,
        dispatch.replica_set,
        dispatch.base_offset,
        dispatch.records,
    )


Mode = Literal["memory", "authoritative", "raft"]
MODES: tuple[Mode, ...] = get_args(Mode)
"""How a command reaches the control plane (RNG-41, RNG-42, RNG-43)."""
Held = Map[Broker, Log]
"""What each replica of a segment holds."""


@dataclass(frozen=True, slots=True)
class Fault:
    """An effect of a call that is answered otherwise than the world would."""

    kind: Kind
    at: int | None
    """Which effect of its kind within the call, from 0; none for all of them."""
    answer: CommandReply | ReplicateReply | ReadReply
    is_applied: bool = False
    """Whether it happened all the same, and only its answer was another."""
    tag: str | None = None
    """Only commands of this word."""
    view: Coming = "keep"
    """What becomes of the view of who sent a command."""
    followers: frozenset[Broker] | None = None
    """The followers that a batch reaches. Its answer is then the quorum's, and not the fault's."""
    authority: View | None = None
    """The control plane after a command, where somebody has seen it."""

    def hits(self, number: int, tag: str) -> bool:
        """Whether the effect of this number is meant."""
        return self.at in {None, number} and self.tag in {None, tag}


class Script:
    """The faults of one call, handed out as effects come."""

    def __init__(self, faults: Collection[Fault]) -> None:
        self._faults = faults
        self._counts: dict[Kind, int] = {}

    def next(self, kind: Kind, effect: Effect) -> Fault | None:
        """The fault that hits the next effect of a kind."""
        if not self._faults:
            return None
        number = self._counts.get(kind, 0)
        self._counts[kind] = number + 1
        tag = effect.command.tag if isinstance(effect, CommandEffect) else ""
        hit = (each for each in self._faults if each.kind == kind and each.hits(number, tag))
        return next(hit, None)


class Told(NamedTuple):
    """A command that changed the control plane, behind those before it."""

    before: "Told | None"
    command: Command
    now: Millis | None


@dataclass(frozen=True, slots=True)
class World:
    """All that the frontends share, as a value."""

    mode: Mode
    authority: View
    told: Told | None = None
    """What the control plane was told and changed by, the latest first."""
    logs: Map[SegmentId, Log] = Map()
    """One log a segment: that of its primary, and of all replicas where they hold the same."""
    policies: Map[PolicyName, TopicPolicy] = Map()
    copies: Map[SegmentId, Held] = Map()
    """The replicas of each segment where they do not hold the same."""
    repairs: frozenset[str] = frozenset()
    """The repairs with which commands are applied, in the control plane and in each view."""

    @property
    def logged(self) -> LoggedView:
        """The control plane as the commands that led to it."""
        found, told = [], self.told
        while told is not None:
            found.append((told.command, told.now))
            told = told.before
        return LoggedView(self.authority.ring, tuple(reversed(found)))


def world_of(
    mode: Mode,
    tokens: Iterable[tuple[VnodeId, int]] | None = None,
    policies: Map[PolicyName, TopicPolicy] = Map(),
) -> World:
    """A world in which nothing happened yet. One vnode owns everything unless some are named."""
    view = vnodes.single() if tokens is None else vnodes.sharded(tokens)
    return World(mode, view, policies=policies)


def world_at(world: World, view: View, commands: Iterable[tuple[Command, Millis | None]]) -> World:
    """A world whose control plane is a view, which these commands have led to."""
    told = None
    for command, now in commands:
        told = Told(told, command, now)
    return replace(world, authority=view, told=told)


class Settled(NamedTuple):
    """What came of an effect."""

    world: World
    answer: Answer
    view: View | None = None
    """The caller's view from then on; none where the effect is no command."""


def settle(
    world: World, effect: Effect, fault: Fault | None, view: View, now: Millis | None
) -> Settled:
    """Answer an effect of a frontend that holds a view."""
    match effect:
        case CommandEffect(command):
            if fault is None:
                return _submit(world, command, view, now)
            # Whether the command took, and whether a view comes back, is the fault's to say.
            after = _unanswered(world, command, now) if fault.is_applied else world
            if fault.authority is not None:
                after = replace(after, authority=fault.authority)
            answer = CommandAnswer(told_by(fault), fault.view)
            return Settled(after, answer, came(fault.view, view, command, now, world.repairs))
        case ReplicateEffect():
            return _replicate(world, effect, fault)
        case ReadEffect():
            log = log_at(world, effect.segment, effect.primary)
            found = Eof() if log is None else store.read(log, effect.offset, effect.max)
            return Settled(world, found if fault is None else told_by(fault))
        case PolicyEffect(name):
            return Settled(world, world.policies.get(name))


def told_by(fault: Fault) -> Any:  # noqa: ANN401 # a reply to an effect of its kind
    """What a fault answers."""
    return fault.answer


def came(
    coming: Coming, view: View, command: Command, now: Millis | None, repairs: Collection[str] = ()
) -> View:
    """The view of who sent a command, once its answer is there."""
    match coming:
        case Installed(newest):
            found: View = newest
            return found
        case "apply":
            return decided(repairs, partial(vnodes.command, now=now), view, command)[0]
        case "keep":
            return view


def _submit(world: World, command: Command, view: View, now: Millis | None) -> Settled:
    if world.repairs:
        return _submit_repaired(world, command, view, now)
    match world.mode:
        case "memory":
            view, reply = commanding.in_memory(view, command, now)
            return Settled(world, CommandAnswer(reply, "apply"), view)
        case "authoritative":
            authority, view, reply = commanding.authoritative(world.authority, view, command, now)
            after = commanded(world, authority, command, now)
            return Settled(after, CommandAnswer(reply, Installed(authority)), view)
        case "raft":
            authority, view, reply = commanding.raft(world.authority, view, command, now)
            after = commanded(world, authority, command, now)
            return Settled(after, CommandAnswer(reply, "apply"), view)


def _submit_repaired(world: World, command: Command, view: View, now: Millis | None) -> Settled:
    own, reply = _decided(world, view, command, now)
    if world.mode == "memory":
        return Settled(world, CommandAnswer(reply, "apply"), own)
    authority, reply = _decided(world, world.authority, command, now)
    after = commanded(world, authority, command, now)
    if world.mode == "raft":
        return Settled(after, CommandAnswer(reply, "apply"), own)
    return Settled(after, CommandAnswer(reply, Installed(authority)), authority)


def _decided(
    world: World, view: View, command: Command, now: Millis | None
) -> tuple[View, CommandReply]:
    send = vnodes.submit if world.mode == "raft" else vnodes.command
    return decided(world.repairs, partial(send, now=now), view, command)


def _unanswered(world: World, command: Command, now: Millis | None) -> World:
    """The world after a command whose answer nobody hears, also where each view is its own."""
    authority, _ = _decided(world, world.authority, command, now)
    return commanded(world, authority, command, now)


def commanded(world: World, authority: View, command: Command, now: Millis | None) -> World:
    """The world after its control plane was told a command."""
    if authority is world.authority:
        return world
    told = Told(world.told, command, now)
    return World(
        world.mode, authority, told, world.logs, world.policies, world.copies, world.repairs
    )


def tell(world: World, command: Command, now: Millis | None = None) -> tuple[World, CommandReply]:
    """Somebody else's command. A migration mark goes to the vnode that has the topic."""
    if not isinstance(command, BeginMigration | EndMigration):
        send = partial(vnodes.command, now=now)
        authority, reply = decided(world.repairs, send, world.authority, command)
        return commanded(world, authority, command, now), reply
    owner = vnodes.route(world.authority, command.topic)
    if owner is None:
        return world, NoVnode()
    authority, reply = vnodes.submit_to(world.authority, owner, command)
    return commanded(world, authority, command, now), reply


def _replicate(world: World, effect: ReplicateEffect, fault: Fault | None) -> Settled:
    segment_id, base, records = effect.segment, effect.base_offset, effect.records
    reached = None if fault is None else fault.followers
    if reached is None and segment_id not in world.copies:
        after, reply = append_at(world, segment_id, base, records)
    else:
        after, reply = append_to_replicas(
            world, segment_id, effect.replica_set, base, records, reached
        )
    if fault is None or reached is not None:
        return Settled(after, reply)
    return Settled(after if fault.is_applied else world, told_by(fault))


def with_log(world: World, segment_id: SegmentId, log: Log) -> World:
    """A world in which the log of a segment is another.

    Where its replicas do not hold the same it is the primary's, and followers that are open and
    hold nothing else catch up.
    """
    logs, copies = world.logs.set(segment_id, log), world.copies
    if segment_id in copies:
        held = copies[segment_id]
        primary = primary_of(world, segment_id, min(held))
        for broker, one in held.items():
            is_behind = not one.fenced and one.records == log.records[: len(one.records)]
            if broker == primary:
                held = held.set(broker, log)
            elif is_behind:
                held = held.set(broker, replace(one, records=log.records))
        copies = copies.set(segment_id, held)
    return World(
        world.mode, world.authority, world.told, logs, world.policies, copies, world.repairs
    )


def append_at(
    world: World,
    segment_id: SegmentId,
    base: Offset,
    records: tuple[Record, ...],
    *,
    is_forced: bool = False,
) -> tuple[World, ReplicateReply]:
    """A batch at a store, if its latch lets it in, or is passed by."""
    log = world.logs.get(segment_id) or Log(base)
    if is_forced:
        longer = store.append_past_latch(log, records)
        return with_log(world, segment_id, longer), Appended(Offset(longer.end - 1))
    longer, reply = store.append(log, records)
    return with_log(world, segment_id, longer), reply


def fence_at(world: World, segment_id: SegmentId, base: Offset) -> tuple[World, Offset, ByteSize]:
    """Close a log; its end and its bytes."""
    log, end, size = store.fence(world.logs.get(segment_id) or Log(base))
    return with_log(world, segment_id, log), end, size


def drop_at(world: World, segment_id: SegmentId) -> World:
    """A log that is gone, with its latch."""
    return replace(
        world, logs=without(world.logs, segment_id), copies=without(world.copies, segment_id)
    )


def log_at(world: World, segment_id: SegmentId, broker: Broker | None = None) -> Log | None:
    """What a broker holds of a segment, or its primary; none where it holds no copy."""
    held = world.copies.get(segment_id)
    if held is None or broker is None:
        return world.logs.get(segment_id)
    return held.get(broker)


def append_to_replicas(
    world: World,
    segment_id: SegmentId,
    replica_set: tuple[Broker, ...],
    base: Offset,
    records: tuple[Record, ...],
    reached: frozenset[Broker] | None,
) -> tuple[World, ReplicateReply]:
    """Bring a batch to the primary, and from there to the followers that it reaches.

    It reaches all that are there unless some are named, and is acknowledged by a majority.
    """
    strange = sorted((reached or frozenset()) - set(replica_set))
    if strange:
        known = ", ".join(replica_set)
        raise MalformedError(f"the batch reaches {strange[0]!r}, and its replicas are {known}")
    held = copies_of(world, segment_id, replica_set, base)
    followers = frozenset(replica_set) if reached is None else reached
    held, answer = store.append_with_quorum(held, replica_set, base, records, followers)
    return with_copies(world, segment_id, held, replica_set[0]), answer


def fence_replica(
    world: World, segment_id: SegmentId, broker: Broker, start: Offset
) -> tuple[World, Offset, ByteSize]:
    """Close the copy of one broker; the others stay as they are."""
    held = copies_of(world, segment_id, (broker,), start)
    log, end, size = store.fence(held.get(broker, Log(start)))
    primary = primary_of(world, segment_id, broker)
    return with_copies(world, segment_id, held.set(broker, log), primary), end, size


def change_replica(
    world: World, segment_id: SegmentId, broker: Broker, records: Count | tuple[Record, ...]
) -> World:
    """Leave one broker with the first so many of its records, or with others."""
    start = start_of(world, segment_id)
    held = copies_of(world, segment_id, (broker,), start)
    log = held.get(broker, Log(start))
    if isinstance(records, tuple):
        log = store.append_past_latch(replace(log, records=()), records)
    elif records > len(log.records):
        raise MalformedError(f"holds is {records}, and {broker} has {len(log.records)} of them")
    else:
        log = replace(log, records=log.records[:records])
    primary = primary_of(world, segment_id, broker)
    return with_copies(world, segment_id, held.set(broker, log), primary)


def copies_of(
    world: World, segment_id: SegmentId, brokers: tuple[Broker, ...], start: Offset
) -> Held:
    """The copies of a segment, each of which holds the same as the others at first."""
    if segment_id in world.copies:
        return world.copies[segment_id]
    segment = listed(world, segment_id)
    log = world.logs.get(segment_id, Log(start))
    return Map(dict.fromkeys((*(() if segment is None else segment.replica_set), *brokers), log))


def with_copies(world: World, segment_id: SegmentId, held: Held, primary: Broker) -> World:
    """A world in which the replicas of a segment hold this."""
    logs = world.logs.set(segment_id, held[primary]) if primary in held else world.logs
    return replace(world, logs=logs, copies=world.copies.set(segment_id, held))


def primary_of(world: World, segment_id: SegmentId, broker: Broker) -> Broker:
    """The primary of a segment, as it is listed; the broker itself where none is."""
    segment = listed(world, segment_id)
    return segment.replica_set[0] if segment is not None and segment.replica_set else broker


def start_of(world: World, segment_id: SegmentId) -> Offset:
    """Where a segment begins: as its log does, or as it is listed."""
    segment, log = listed(world, segment_id), world.logs.get(segment_id)
    if log is not None:
        return log.start
    return Offset(0) if segment is None else segment.start_offset


def listed(world: World, segment_id: SegmentId) -> Segment | None:
    """A segment as the control plane lists it."""
    return vnodes.merged(world.authority).segments.get(segment_id)


class Exchange(NamedTuple):
    """One effect, its answer, and the world after it."""

    effect: Effect
    answer: Answer
    world: World
    is_true: bool = True
    """Whether the world gave the answer, and not a fault."""

    @property
    def reply(self) -> CommandReply | ReplicateReply | ReadReply | TopicPolicy | None:
        """What the caller was answered, without the view that may come with it."""
        return self.answer.reply if isinstance(self.answer, CommandAnswer) else self.answer


class Environment:
    """What one call reaches."""

    def __init__(
        self, world: World, faults: Collection[Fault] = (), now: Millis | None = None
    ) -> None:
        self.exchanges: list[Exchange] = []
        self.world = world
        """As it is after the last effect."""
        self._script = Script(faults)
        self.now = now

    def command(self, view: View, command: Command) -> tuple[View, CommandReply]:
        """Tell the control plane."""
        settled = self.settled("command", CommandEffect(command), view)
        assert isinstance(settled.answer, CommandAnswer)
        assert settled.view is not None
        return settled.view, settled.answer.reply

    def replicate(self, dispatch: Dispatch) -> ReplicateReply:
        """Send a batch."""
        effect = replicating(dispatch)
        answer = self.settled("replicate", effect, self.world.authority).answer
        assert isinstance(answer, ReplicateReply)
        return answer

    def read(
        self, broker: Broker, segment_id: SegmentId, offset: Offset, max_records: Count
    ) -> ReadReply:
        """Read from a log."""
        effect = ReadEffect(broker, segment_id, offset, max_records)
        answer = self.settled("read", effect, self.world.authority).answer
        assert isinstance(answer, ReadReply)
        return answer

    def policy(self, name: PolicyName) -> TopicPolicy | None:
        """Look up a policy. Nobody counts how often."""
        return self.world.policies.get(name)

    def settled(self, kind: Kind, effect: Effect, view: View) -> Settled:
        """Let an effect happen, for a caller that holds a view."""
        fault = self._script.next(kind, effect)
        settled = settle(self.world, effect, fault, view, self.now)
        self.world = settled.world
        answer = self.heard(kind, effect, settled.answer)
        is_true = fault is None or fault.followers is not None
        self.exchanges.append(Exchange(effect, answer, settled.world, is_true))
        return settled if answer is settled.answer else settled._replace(answer=answer)

    def heard(self, kind: Kind, effect: Effect, answer: Answer) -> Answer:
        """What the caller hears. Others may know better."""
        del kind, effect
        return answer
