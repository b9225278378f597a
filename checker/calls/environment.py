"""Simulates the control plane, the stores and the policies with which a frontend talks.

A request that a call sends to them is called an effect. Their state is an immutable `Backend`. A
call runs in an `Environment`, which updates the backend for each request, injects faults, and
records each request with its answer.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from types import MappingProxyType
from typing import Any, Literal, NamedTuple, get_args

from malachi_model.checker.calls.calls import Kind, Mode
from malachi_model.checker.calls.wire_values import (
    BOOK,
    LoggedView,
    codec_of,
    record_codec,
    view,
)
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.json_codecs.wire_codecs import (
    Codec,
    constant_case,
    one_field_case,
    record_of,
    union_of,
)
from malachi_model.checker.rules.repairs import decide_command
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
    """A frontend's request that the control plane apply a command."""

    command: Command


@dataclass(frozen=True, slots=True)
class ReplicateEffect:
    """A request to the primary of a segment to append and replicate a batch."""

    primary: Broker
    segment: SegmentId
    replica_set: tuple[Broker, ...]
    base_offset: Offset
    records: tuple[Record, ...]


@dataclass(frozen=True, slots=True)
class ReadEffect:
    """A request to read records from one broker's log of a segment."""

    primary: Broker
    segment: SegmentId
    offset: Offset
    max: Count


@dataclass(frozen=True, slots=True)
class PolicyEffect:
    """A lookup in the policy store. It changes nothing, and may happen at any time."""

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
    """A view that comes with the reply to a command, and replaces the caller's own view."""

    view: Any
    """The view, given as a value or as the log of commands that builds it."""


Coming = Installed | Literal["keep", "apply"]
"""How the reply to a command changes the sender's view.

The sender keeps its view, applies the command to it, or replaces it with a new one.
"""


@dataclass(frozen=True, slots=True)
class CommandAnswer:
    """The control plane's reply to a command, and how the caller's view changes."""

    reply: CommandReply
    view: Coming


ANSWERS: Mapping[Kind, Codec[Any]] = MappingProxyType(
    {
        "command": record_of(
            CommandAnswer,
            reply=codec_of(CommandReply),
            view=union_of(
                constant_case("keep", "keep"),
                constant_case("apply", "apply"),
                one_field_case("set", Installed, "view", view),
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


def as_effect(dispatch: Dispatch) -> ReplicateEffect:
    """Convert a planned batch to the request that asks its primary to append it."""
    return ReplicateEffect(
        dispatch.primary,
        dispatch.segment_id,
        dispatch.replica_set,
        dispatch.base_offset,
        dispatch.records,
    )


MODES: tuple[Mode, ...] = get_args(Mode)
Held = Map[Broker, Log]
"""The log of each replica of one segment, by broker."""


@dataclass(frozen=True, slots=True)
class Injected:
    """An injected fault: it overrides the answer to a command, batch or read that a call sends."""

    kind: Kind
    at: int | None
    """Which request of this kind the fault hits, counted from 0; None for all of them."""
    answer: CommandReply | ReplicateReply | ReadReply
    is_applied: bool = False
    """Whether the request still takes effect, so that only its answer is replaced."""
    tag: str | None = None
    """If set, the fault applies only to commands with this tag."""
    view: Coming = "keep"
    """How the frontend's view changes when this fault hits one of its commands."""
    followers: frozenset[Broker] | None = None
    """The followers that a batch reaches.

    If set, the quorum decides the answer, and `answer` is ignored.
    """
    authority: View | None = None
    """The control plane's state after the command, if it is known from outside; else None."""

    def applies_to(self, number: int, tag: str) -> bool:
        """Return whether the fault applies to the request with this index and command tag."""
        return self.at in {None, number} and self.tag in {None, tag}


class FaultSchedule:
    """Decides which injected fault applies to each request that a call makes, in order."""

    def __init__(self, faults: Collection[Injected]) -> None:
        self._faults = faults
        self._counts: dict[Kind, int] = {}

    def next_fault(self, kind: Kind, effect: Effect) -> Injected | None:
        """Count one more request of this kind, and return the fault to inject into it, or None."""
        if not self._faults:
            return None
        number = self._counts.get(kind, 0)
        self._counts[kind] = number + 1
        tag = effect.command.tag if isinstance(effect, CommandEffect) else ""
        hit = (each for each in self._faults if each.kind == kind and each.applies_to(number, tag))
        return next(hit, None)


class CommandLink(NamedTuple):
    """A node in the linked list of the commands that changed the control plane."""

    before: CommandLink | None
    command: Command
    now: Millis | None


@dataclass(frozen=True, slots=True)
class Backend:
    """The immutable state that all frontends share: control plane, stores and policies."""

    mode: Mode
    authority: View
    told: CommandLink | None = None
    """The commands that changed the control plane, latest first."""
    logs: Map[SegmentId, Log] = Map()
    """The primary's log of each segment.

    Unless the segment is in `copies`, all of its replicas are assumed to hold this same log.
    """
    policies: Map[PolicyName, TopicPolicy] = Map()
    copies: Map[SegmentId, Held] = Map()
    """The log of each replica, for the segments whose replicas may differ."""
    repairs: frozenset[str] = frozenset()
    """The names of the repairs that change how the control plane and the views apply a command."""

    @property
    def as_log(self) -> LoggedView:
        """The control plane's state, given as the log of commands that builds it."""
        found, told = [], self.told
        while told is not None:
            found.append((told.command, told.now))
            told = told.before
        return LoggedView(self.authority.ring, tuple(reversed(found)))


def new_backend(
    mode: Mode,
    tokens: Iterable[tuple[VnodeId, int]] | None = None,
    policies: Map[PolicyName, TopicPolicy] = Map(),
) -> Backend:
    """Return an empty control plane and stores, with the vnodes of `tokens` or else only one."""
    view = vnodes.single() if tokens is None else vnodes.sharded(tokens)
    return Backend(mode, view, policies=policies)


def with_plane_history(
    backend: Backend, view: View, commands: Iterable[tuple[Command, Millis | None]]
) -> Backend:
    """Return the environment with `view` as its control plane, built by `commands`."""
    told = None
    for command, now in commands:
        told = CommandLink(told, command, now)
    return replace(backend, authority=view, told=told)


class Performed(NamedTuple):
    """The result of one request: the new control plane and stores, the answer, and the new view."""

    backend: Backend
    answer: Answer
    view: View | None = None
    """The caller's new view; None if the request is not a command."""


def perform_request(
    backend: Backend, effect: Effect, fault: Injected | None, view: View, now: Millis | None
) -> Performed:
    """Perform a frontend's command, append, read or policy lookup, with any injected fault."""
    match effect:
        case CommandEffect(command):
            if fault is None:
                return _submit_command(backend, command, view, now)
            # Whether the command took, and whether a view comes back, is the fault's to say.
            after = _apply_unanswered(backend, command, now) if fault.is_applied else backend
            if fault.authority is not None:
                after = replace(after, authority=fault.authority)
            answer = CommandAnswer(injected_answer(fault), fault.view)
            seen = view_after_reply(fault.view, view, command, now, backend.repairs)
            return Performed(after, answer, seen)
        case ReplicateEffect():
            return _append_batch(backend, effect, fault)
        case ReadEffect():
            log = log_at(backend, effect.segment, effect.primary)
            found = Eof() if log is None else store.read(log, effect.offset, effect.max)
            return Performed(backend, found if fault is None else injected_answer(fault))
        case PolicyEffect(name):
            return Performed(backend, backend.policies.get(name))


def injected_answer(fault: Injected) -> Any:  # noqa: ANN401 # a reply to an effect of its kind
    """Return the answer that a fault injects."""
    return fault.answer


def view_after_reply(
    coming: Coming, view: View, command: Command, now: Millis | None, repairs: Collection[str] = ()
) -> View:
    """Return the view of a command's sender after the reply has arrived."""
    match coming:
        case Installed(newest):
            found: View = newest
            return found
        case "apply":
            return decide_command(repairs, partial(vnodes.command, now=now), view, command)[0]
        case "keep":
            return view


def _submit_command(
    backend: Backend, command: Command, view: View, now: Millis | None
) -> Performed:
    """Apply a command to the view and, unless the mode is `memory`, to the control plane."""
    if backend.repairs:
        return _submit_repaired(backend, command, view, now)
    match backend.mode:
        case "memory":
            view, reply = commanding.in_memory(view, command, now)
            return Performed(backend, CommandAnswer(reply, "apply"), view)
        case "authoritative":
            authority, view, reply = commanding.authoritative(backend.authority, view, command, now)
            after = with_plane(backend, authority, command, now)
            return Performed(after, CommandAnswer(reply, Installed(authority)), view)
        case "raft":
            authority, view, reply = commanding.raft(backend.authority, view, command, now)
            after = with_plane(backend, authority, command, now)
            return Performed(after, CommandAnswer(reply, "apply"), view)


def _submit_repaired(
    backend: Backend, command: Command, view: View, now: Millis | None
) -> Performed:
    """Like `_submit_command`, but decide the command with the repairs of `backend`."""
    own, reply = _apply_to_view(backend, view, command, now)
    if backend.mode == "memory":
        return Performed(backend, CommandAnswer(reply, "apply"), own)
    authority, reply = _apply_to_view(backend, backend.authority, command, now)
    after = with_plane(backend, authority, command, now)
    if backend.mode == "raft":
        return Performed(after, CommandAnswer(reply, "apply"), own)
    return Performed(after, CommandAnswer(reply, Installed(authority)), authority)


def _apply_to_view(
    backend: Backend, view: View, command: Command, now: Millis | None
) -> tuple[View, CommandReply]:
    """Apply a command to `view` with the environment's repairs; return the new view and reply."""
    send = vnodes.submit if backend.mode == "raft" else vnodes.command
    return decide_command(backend.repairs, partial(send, now=now), view, command)


def _apply_unanswered(backend: Backend, command: Command, now: Millis | None) -> Backend:
    """Apply a command whose reply is lost to the shared control plane, even in `memory` mode."""
    authority, _ = _apply_to_view(backend, backend.authority, command, now)
    return with_plane(backend, authority, command, now)


def with_plane(backend: Backend, authority: View, command: Command, now: Millis | None) -> Backend:
    """Return the environment after `command` took the control plane to the state `authority`."""
    if authority is backend.authority:
        return backend
    told = CommandLink(backend.told, command, now)
    return Backend(
        backend.mode,
        authority,
        told,
        backend.logs,
        backend.policies,
        backend.copies,
        backend.repairs,
    )


def apply_outside_command(
    backend: Backend, command: Command, now: Millis | None = None
) -> tuple[Backend, CommandReply]:
    """Apply a third party's command to the control plane; return the new environment and reply."""
    if not isinstance(command, BeginMigration | EndMigration):
        send = partial(vnodes.command, now=now)
        authority, reply = decide_command(backend.repairs, send, backend.authority, command)
        return with_plane(backend, authority, command, now), reply
    owner = vnodes.route(backend.authority, command.topic)
    if owner is None:
        return backend, NoVnode()
    authority, reply = vnodes.submit_to(backend.authority, owner, command)
    return with_plane(backend, authority, command, now), reply


def _append_batch(backend: Backend, effect: ReplicateEffect, fault: Injected | None) -> Performed:
    """Append a batch at the stores; `fault` may drop it, limit its reach or change the answer."""
    segment_id, base, records = effect.segment, effect.base_offset, effect.records
    reached = None if fault is None else fault.followers
    if reached is None and segment_id not in backend.copies:
        after, reply = append_to_log(backend, segment_id, base, records)
    else:
        after, reply = append_to_replicas(
            backend, segment_id, effect.replica_set, base, records, reached
        )
    if fault is None or reached is not None:
        return Performed(after, reply)
    return Performed(after if fault.is_applied else backend, injected_answer(fault))


def with_log(backend: Backend, segment_id: SegmentId, log: Log) -> Backend:
    """Return the environment with a segment's log replaced, and its followers caught up.

    If the replicas are tracked separately, this is the primary's log. A follower then catches up if
    it is not fenced and holds a prefix of that log.
    """
    logs, copies = backend.logs.set(segment_id, log), backend.copies
    if segment_id in copies:
        held = copies[segment_id]
        primary = primary_of(backend, segment_id, min(held))
        for broker, one in held.items():
            is_behind = not one.fenced and one.records == log.records[: len(one.records)]
            if broker == primary:
                held = held.set(broker, log)
            elif is_behind:
                held = held.set(broker, replace(one, records=log.records))
        copies = copies.set(segment_id, held)
    return Backend(
        backend.mode,
        backend.authority,
        backend.told,
        logs,
        backend.policies,
        copies,
        backend.repairs,
    )


def append_to_log(
    backend: Backend,
    segment_id: SegmentId,
    base: Offset,
    records: tuple[Record, ...],
    *,
    is_forced: bool = False,
) -> tuple[Backend, ReplicateReply]:
    """Append a batch and return the new environment and reply. `is_forced` ignores a fence."""
    log = backend.logs.get(segment_id) or Log(base)
    if is_forced:
        longer = store.append_past_latch(log, records)
        return with_log(backend, segment_id, longer), Appended(Offset(longer.end - 1))
    longer, reply = store.append(log, records)
    return with_log(backend, segment_id, longer), reply


def fence_segment_log(
    backend: Backend, segment_id: SegmentId, base: Offset
) -> tuple[Backend, Offset, ByteSize]:
    """Fence a segment's log; return the new environment, the end offset and the byte size."""
    log, end, size = store.fence(backend.logs.get(segment_id) or Log(base))
    return with_log(backend, segment_id, log), end, size


def drop_segment(backend: Backend, segment_id: SegmentId) -> Backend:
    """Return the environment with all copies of a segment deleted, including their fences."""
    logs = without(backend.logs, segment_id)
    return replace(backend, logs=logs, copies=without(backend.copies, segment_id))


def log_at(backend: Backend, segment_id: SegmentId, broker: Broker | None = None) -> Log | None:
    """Return `broker`'s copy of a segment's log if copies are tracked, or else the primary's."""
    held = backend.copies.get(segment_id)
    if held is None or broker is None:
        return backend.logs.get(segment_id)
    return held.get(broker)


def append_to_replicas(
    backend: Backend,
    segment_id: SegmentId,
    replica_set: tuple[Broker, ...],
    base: Offset,
    records: tuple[Record, ...],
    reached: frozenset[Broker] | None,
) -> tuple[Backend, ReplicateReply]:
    """Append a batch at the primary, and acknowledge it if a majority of the replicas stores it.

    It is replicated to the followers in `reached`, or to all of them if that is None.
    """
    strange = sorted((reached or frozenset()) - set(replica_set))
    if strange:
        known = ", ".join(replica_set)
        raise MalformedError(
            f"the batch reaches {strange[0]!r}, which is not among its replicas {known}"
        )
    held = copies_of(backend, segment_id, replica_set, base)
    followers = frozenset(replica_set) if reached is None else reached
    held, answer = store.append_with_quorum(held, replica_set, base, records, followers)
    return with_copies(backend, segment_id, held, replica_set[0]), answer


def fence_replica(
    backend: Backend, segment_id: SegmentId, broker: Broker, start: Offset
) -> tuple[Backend, Offset, ByteSize]:
    """Fence one replica of a segment; return the new environment, the copy's end and size."""
    held = copies_of(backend, segment_id, (broker,), start)
    log, end, size = store.fence(held.get(broker, Log(start)))
    primary = primary_of(backend, segment_id, broker)
    return with_copies(backend, segment_id, held.set(broker, log), primary), end, size


def change_replica(
    backend: Backend, segment_id: SegmentId, broker: Broker, records: Count | tuple[Record, ...]
) -> Backend:
    """Return the environment with one broker's copy of a segment truncated or overwritten.

    `records` is the number of records to keep, or the new records.
    """
    start = start_of(backend, segment_id)
    held = copies_of(backend, segment_id, (broker,), start)
    log = held.get(broker, Log(start))
    if isinstance(records, tuple):
        log = store.append_past_latch(replace(log, records=()), records)
    elif records > len(log.records):
        raise MalformedError(f"holds is {records}, but {broker} has only {len(log.records)}")
    else:
        log = replace(log, records=log.records[:records])
    primary = primary_of(backend, segment_id, broker)
    return with_copies(backend, segment_id, held.set(broker, log), primary)


def copies_of(
    backend: Backend, segment_id: SegmentId, brokers: tuple[Broker, ...], start: Offset
) -> Held:
    """Return each replica's log of a segment, by broker.

    If the replicas are not yet tracked separately, each gets the segment's single log.
    """
    if segment_id in backend.copies:
        return backend.copies[segment_id]
    segment = listed_segment(backend, segment_id)
    log = backend.logs.get(segment_id, Log(start))
    return Map(dict.fromkeys((*(() if segment is None else segment.replica_set), *brokers), log))


def with_copies(backend: Backend, segment_id: SegmentId, held: Held, primary: Broker) -> Backend:
    """Return the environment with the logs of a segment's replicas replaced by `held`."""
    logs = backend.logs.set(segment_id, held[primary]) if primary in held else backend.logs
    return replace(backend, logs=logs, copies=backend.copies.set(segment_id, held))


def primary_of(backend: Backend, segment_id: SegmentId, broker: Broker) -> Broker:
    """Return the primary that the control plane lists for a segment, or else `broker`."""
    segment = listed_segment(backend, segment_id)
    return segment.replica_set[0] if segment is not None and segment.replica_set else broker


def start_of(backend: Backend, segment_id: SegmentId) -> Offset:
    """Return a segment's start offset: from its log, else from the control plane, else 0."""
    segment, log = listed_segment(backend, segment_id), backend.logs.get(segment_id)
    if log is not None:
        return log.start
    return Offset(0) if segment is None else segment.start_offset


def listed_segment(backend: Backend, segment_id: SegmentId) -> Segment | None:
    """Return the control plane's entry for a segment, or None."""
    return vnodes.merged(backend.authority).segments.get(segment_id)


class RoundTrip(NamedTuple):
    """One request that a call made, its answer, and the control plane and stores after it."""

    effect: Effect
    answer: Answer
    backend: Backend
    is_true: bool = True
    """Whether the answer came from the control plane or store, and not from an injected fault."""

    @property
    def reply(self) -> CommandReply | ReplicateReply | ReadReply | TopicPolicy | None:
        """The reply to the caller, without the view that may come with it."""
        return self.answer.reply if isinstance(self.answer, CommandAnswer) else self.answer


class Environment:
    """Answers the requests of one call from simulated stores and a simulated control plane.

    It injects the given faults, and records each request with its answer.
    """

    def __init__(
        self, backend: Backend, faults: Collection[Injected] = (), now: Millis | None = None
    ) -> None:
        self.exchanges: list[RoundTrip] = []
        self.backend = backend
        """The state of the control plane and the stores after the call's latest request."""
        self._script = FaultSchedule(faults)
        self.now = now

    def command(self, view: View, command: Command) -> tuple[View, CommandReply]:
        """Send a command to the control plane, and return the new view and the reply."""
        settled = self.carry_out("command", CommandEffect(command), view)
        assert isinstance(settled.answer, CommandAnswer)
        assert settled.view is not None
        return settled.view, settled.answer.reply

    def replicate(self, dispatch: Dispatch) -> ReplicateReply:
        """Send a batch to its primary."""
        effect = as_effect(dispatch)
        answer = self.carry_out("replicate", effect, self.backend.authority).answer
        assert isinstance(answer, ReplicateReply)
        return answer

    def read(
        self, broker: Broker, segment_id: SegmentId, offset: Offset, max_records: Count
    ) -> ReadReply:
        """Read records from a broker's log of a segment."""
        effect = ReadEffect(broker, segment_id, offset, max_records)
        answer = self.carry_out("read", effect, self.backend.authority).answer
        assert isinstance(answer, ReadReply)
        return answer

    def policy(self, name: PolicyName) -> TopicPolicy | None:
        """Look up a storage policy. Unlike other requests, a lookup is not recorded."""
        return self.backend.policies.get(name)

    def carry_out(self, kind: Kind, effect: Effect, view: View) -> Performed:
        """Perform a request with any fault that is due, and update `backend` and `exchanges`."""
        fault = self._script.next_fault(kind, effect)
        settled = perform_request(self.backend, effect, fault, view, self.now)
        self.backend = settled.backend
        answer = self.answer_for_caller(kind, effect, settled.answer)
        is_true = fault is None or fault.followers is not None
        self.exchanges.append(RoundTrip(effect, answer, settled.backend, is_true))
        return settled if answer is settled.answer else settled._replace(answer=answer)

    def answer_for_caller(self, kind: Kind, effect: Effect, answer: Answer) -> Answer:
        """Return the answer that the caller receives. A subclass may substitute another."""
        del kind, effect
        return answer
