"""The simulated cluster on which recordings and cases run, and the calls that it accepts.

The calls are the functions of a frontend, the coordinators' decisions, and outside actions:
opening, restarting or refreshing a frontend, and a third party's requests to the control plane or
the stores. The arguments of each call follow from the signature of its function.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from typing import Any, Literal, get_type_hints

from malachi_model.checker.calls import recorded_calls
from malachi_model.checker.calls.calls import CALLS as FUNCTIONS
from malachi_model.checker.calls.calls import (
    Answered,
    Call,
    Effects,
    Forwarder,
    plain_options,
)
from malachi_model.checker.calls.environment import (
    KINDS,
    Backend,
    Environment,
    RoundTrip,
    append_to_log,
    apply_outside_command,
    drop_segment,
    fence_segment_log,
    new_backend,
)
from malachi_model.checker.calls.events import Callbacks, EffectDone
from malachi_model.checker.calls.operations import (
    ALIKE,
    OPERATIONS,
    with_repair_changes,
)
from malachi_model.checker.calls.recorded_calls import (
    ARGUMENTS,
    reply_writer,
    write_reply,
)
from malachi_model.checker.calls.recording_codecs import (
    PLANE,
    STATE,
    STORE,
    codec_for,
)
from malachi_model.checker.calls.wire_values import without_vnodes
from malachi_model.checker.json_codecs.terms import (
    MalformedError,
    Term,
    check_known_fields,
    describe,
)
from malachi_model.checker.model.cases import request_faults
from malachi_model.checker.model.cases.recordings import FORMAT, Preamble, encode_plane, footer_of
from malachi_model.checker.model.cases.request_faults import Faults, encode_faults
from malachi_model.checker.rules.repairs import OF_PLANE, rules_with
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.support.errors import EndlessRuleError, FailedRun, RuleError
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.reference import coordinating, frontend, placing, refreshing
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.store import Latch
from malachi_model.reference.vnodes import View, merged
from malachi_model.spec import vocabulary
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import CommandReply, Ok, Refusal, ReplicateReply
from malachi_model.spec.vocabulary import Attributes, Broker, Offset, Record, SegmentId, VnodeId

FAULT = frozenset({"fault"})
"""The name of the extra argument that injects faults into the requests of a recorded call."""
FIRST = Offset(0)
POLICIES = {None, "hard", "soft"}
REFUSED: Term = {"raise": "ArgumentError"}
"""The reply that a recording shows when a frontend is opened with invalid options."""


@dataclass(slots=True)
class Testbed:
    """The simulated cluster of one recording or case: frontends, control plane and stores."""

    backend: Backend
    empty: View
    """The initial control plane, which each frontend starts from in the mode `memory`."""
    repairs: frozenset[str]
    frontends: dict[str, Frontend] = field(default_factory=dict)
    opened: dict[str, tuple[Options, bool]] = field(default_factory=dict)
    """The options that each frontend was last opened with, and whether it keeps a journal."""
    snapshots: dict[str, View] = field(default_factory=dict)
    """Saved snapshots of the control plane, by name."""

    @property
    def rules(self) -> Rules:
        """The rules of the protocol, with the repairs."""
        return rules_with(self.repairs)

    def copy(self) -> Testbed:
        """Return a cluster in the same state, on which calls leave this one unchanged."""
        tables = dict(self.frontends), dict(self.opened), dict(self.snapshots)
        return Testbed(self.backend, self.empty, self.repairs, *tables)

    def front(self, name: str) -> Frontend:
        """Return the named frontend. Raises MalformedError if it is not open."""
        if name not in self.frontends:
            raise MalformedError(f'frontend "{name}" is not open')
        return self.frontends[name]

    def options(self, name: str) -> Options:
        """Return the options that a frontend's `open` call was given, even if it refused them."""
        if name not in self.opened:
            raise MalformedError(f'frontend "{name}" is not open')
        return self.opened[name][0]

    def snapshot(self, name: str) -> View:
        """Return the named snapshot of the control plane, or raise MalformedError."""
        if name not in self.snapshots:
            raise MalformedError(f'no snapshot is named "{name}"')
        return self.snapshots[name]

    def encoded_state(self, name: str, *, has_store: bool = True) -> tuple[Term, Term, Term]:
        """Encode frontend `name`, the control plane and, if `has_store`, the store as JSON."""
        front = self.frontends.get(name)
        state = None if front is None else STATE.encode(front)
        plane = PLANE.encode(self.backend.authority)
        return state, plane, STORE.encode(self.backend.logs) if has_store else None


def new_testbed(header: Preamble) -> Testbed:
    """Return the simulated cluster in the initial state that a recording's header describes."""
    backend = new_backend(header.plane.mode, header.plane.vnodes, Map(header.plane.policies))
    backend = replace(backend, repairs=header.repairs & OF_PLANE)
    return Testbed(backend, backend.authority, header.repairs)


@dataclass(slots=True)
class CallContext:
    """The context of one call: the simulated cluster, the called frontend and its environment."""

    machine: Testbed
    name: str
    environment: Environment
    args: Mapping[str, Any] = field(default_factory=dict)
    reply: object = None
    other: Callable[..., Any] | None = None
    """A function to run in place of the reference's, such as a defect; None for the reference.

    In a refresh, it replaces only `drop_stale_active_segments`.
    """
    effects: Effects | None = None
    """An optional wrapper around the environment that records the call's requests and answers."""

    @property
    def front(self) -> Frontend:
        """The frontend that is called."""
        return self.machine.front(self.name)

    @front.setter
    def front(self, front: Frontend) -> None:
        self.machine.frontends[self.name] = front

    @property
    def is_memory_mode(self) -> bool:
        """Whether the mode is `memory`, in which each frontend is its own control plane."""
        return self.machine.backend.mode == "memory"

    @property
    def authority(self) -> View:
        """The current state of the control plane."""
        return self.environment.backend.authority

    def command(self, held: View, command: Command) -> tuple[View, CommandReply]:
        """Send a command from the view `held`; return the frontend's next view and the reply."""
        view, reply = (self.effects or self.environment).command(held, command)
        # "apply" means that the reply updates the caller's view. The rule `bring` decides how.
        is_applied = getattr(self.environment.exchanges[-1].answer, "view", "") == "apply"
        if is_applied and not self.is_memory_mode:
            view = self.machine.rules.bring(self.authority, held, command, reply)
        return view, reply


Run = Callable[[CallContext, Mapping[str, Any]], object]
"""A function that makes a call with the given arguments, and returns its reply."""


@dataclass(frozen=True)
class CallSpec:
    """Describes one call that recordings and cases may contain.

    It holds the function that makes the call, the call's arguments, and the encoder of its reply.
    """

    function: Callable[..., object]
    """The function that implements the call. Its docstring names the call's spec rule."""
    run: Run
    arguments: recorded_calls.Arguments
    write: Callable[[Any], Term]
    has_effects: bool = False

    @cached_property
    def required(self) -> frozenset[str]:
        """The names of the call's required arguments."""
        return frozenset(each.said_as for each in self.arguments.values() if each.is_needed)

    @cached_property
    def known(self) -> frozenset[str]:
        """The names of all arguments that the call accepts."""
        own = frozenset(each.said_as for each in self.arguments.values())
        return own | FAULT if self.has_effects else own

    def check_args(self, args: dict[str, Term]) -> None:
        """Raise MalformedError if an argument is unknown, or a required one is missing."""
        if not self.required <= args.keys() <= self.known:
            check_known_fields(args, self.known, "args")
            raise MalformedError(f"args.{min(self.required - args.keys())} is missing")


def do_call(
    turn: CallContext, entry: CallSpec, terms: dict[str, Term], way: Run | None = None
) -> Term:
    """Make a call, updating `turn`; return the encoded reply. Raises MalformedError.

    `way`, if given, runs the call in place of the reference. Raises RuleError if a rule raises.
    Any other exception is returned as a reply, which then shows as a mismatch.
    """
    try:
        turn.args = recorded_calls.read_args(entry.arguments, terms)
        turn.reply = (way or entry.run)(turn, turn.args)
    except MalformedError:
        raise
    except (Exception, SystemExit, EndlessRuleError) as error:
        if (rule := as_rule_error(error)) is not None:
            raise rule from error
        return {"raise": f"{type(error).__name__} in the reference: {error}"}
    finally:
        turn.machine.backend = turn.environment.backend
    return write_reply(turn.reply) if isinstance(turn.reply, Refusal) else entry.write(turn.reply)


def parse_open_options(
    brokers: Any,  # noqa: ANN401 # what is no list is refused, and not malformed
    replication_factor: int | None = None,
    segment_max_bytes: vocabulary.ByteSize | None = None,
    spread_by: str | None = None,
    broker_attributes: Map[Broker, Attributes] | None = None,
    min_domains: int | None = None,
    placement_policy: str | None = None,
    journal: bool | None = None,
) -> tuple[Options, bool]:
    """Convert the arguments of `open` to a frontend's options and whether it keeps a journal.

    [PLC-13] Any placement policy other than `soft` counts as `hard`.
    """
    is_list = isinstance(brokers, list)
    given: dict[str, Any] = {
        "replication_factor": replication_factor,
        "segment_max_bytes": segment_max_bytes,
        "spread_by": spread_by,
        "broker_attributes": broker_attributes,
        "min_domains": min_domains,
    }
    return Options(
        codec_for(tuple[Broker, ...]).decode(brokers, "args.brokers") if is_list else (),
        placement_policy="soft" if placement_policy == "soft" else "hard",
        **{name: value for name, value in given.items() if value is not None},
    ), bool(journal)


def open_call(turn: CallContext, args: Mapping[str, Any]) -> Term:
    """[PLC-2] Open a frontend on the control plane, or refuse if its options are invalid."""
    running, (asked, keeps_journal) = turn.machine, parse_open_options(**args)
    running.opened.setdefault(turn.name, (asked, keeps_journal))
    if not isinstance(args["brokers"], list) or args["placement_policy"] not in POLICIES:
        return REFUSED
    try:
        view = running.empty if turn.is_memory_mode else turn.authority
        front = frontend.open(**plain_options(asked), view=view)
    except ValueError:
        return REFUSED
    running.opened[turn.name] = front.options, keeps_journal
    turn.front = refreshing.journal(front) if keeps_journal else front
    return "ok"


def restart(turn: CallContext) -> Ok:
    """[RFR-28] Restart a frontend, which loses everything but the options it was opened with."""
    held = turn.front
    options, keeps_journal = turn.machine.opened[turn.name]
    front = Frontend(options, held.view if turn.is_memory_mode else turn.authority)
    turn.front = refreshing.journal(front) if keeps_journal else front
    return Ok()


def refresh(
    turn: CallContext, snapshot: str | None = None, unreachable: tuple[VnodeId, ...] = ()
) -> Map[str, tuple[Command, ...]]:
    """[RFR-3] Refresh the frontend's view, and return the commands that were in its journal.

    It reads the named snapshot, or else the control plane, except the `unreachable` vnodes.
    """
    view = turn.authority if snapshot is None else turn.machine.snapshot(snapshot)
    rules, taken = turn.machine.rules, refreshing.take_journal(turn.front)[0]
    if turn.other is not None:
        drop = partial(turn.other, rules.drop_stale_active_segments)
        rules = replace(rules, drop_stale_active_segments=drop)
    since = () if snapshot is None else taken
    read = PendingRead(without_vnodes(view, unreachable), frozenset(unreachable), since)
    turn.front = rules.install(turn.front, read)
    return Map({"replayed": taken})


def put_cache(
    turn: CallContext, blank: tuple[VnodeId, ...] = (), unreachable: tuple[VnodeId, ...] = ()
) -> Ok:
    """[RFR-1] Replace the frontend's view with the control plane's current state.

    The vnodes in `blank` are read as empty. For those in `unreachable`, the old view is kept.
    """
    view = without_vnodes(turn.authority, blank)
    turn.front = turn.machine.rules.put_cache(turn.front, view, unreachable)
    return Ok()


def snapshot(turn: CallContext, name: str) -> Ok:
    """[RFR-3] Save a snapshot of the control plane under a name."""
    turn.machine.snapshots[name] = turn.authority
    return Ok()


def authority_command(turn: CallContext, command: Command) -> CommandReply:
    """[RNG-4] Send a command straight to the control plane, as a third party would."""
    turn.environment.backend, reply = apply_outside_command(turn.environment.backend, command)
    return reply


def store_fence(
    turn: CallContext, segment: SegmentId, start_offset: Offset = FIRST
) -> Latch | Refusal:
    """[ROL-1] Fence a log permanently, and return its end offset and size in bytes."""
    turn.environment.backend, end, size = fence_segment_log(
        turn.environment.backend, segment, start_offset
    )
    return Latch(end, size)


def store_append(
    turn: CallContext, segment: SegmentId, records: tuple[Record, ...], base_offset: Offset = FIRST
) -> ReplicateReply:
    """[ROL-2] Append a batch directly to a segment's log, unless the log is fenced."""
    backend = turn.environment.backend
    turn.environment.backend, reply = append_to_log(backend, segment, base_offset, records)
    return reply


def store_force(
    turn: CallContext, segment: SegmentId, records: tuple[Record, ...], base_offset: Offset = FIRST
) -> ReplicateReply:
    """[ROL-31] Append a batch even if the log is fenced. The fence keeps its old end offset."""
    backend = turn.environment.backend
    turn.environment.backend, reply = append_to_log(
        backend, segment, base_offset, records, is_forced=True
    )
    return reply


def store_drop(turn: CallContext, segment: SegmentId) -> Ok:
    """[ROL-34] Delete a segment's log from the store, together with any fence on it."""
    turn.environment.backend = drop_segment(turn.environment.backend, segment)
    return Ok()


def domain_violations(
    turn: CallContext, over: Literal["authority"] | None = None
) -> Map[vocabulary.TopicName, vocabulary.Count]:
    """[PLC-18] Count each topic's segments that span too few failure domains.

    Uses the frontend's own view, or the control plane if `over` is given.
    """
    return placing.domain_violations(turn.front, None if over is None else merged(turn.authority))


def frontend_call_spec(call: Call) -> CallSpec:
    """Return the `CallSpec` with which recordings and cases call a frontend's function."""

    def run(turn: CallContext, args: Mapping[str, Any]) -> object:
        made: Callable[..., Answered]
        made = call.run if turn.other is None else partial(call.run_with, turn.other)
        effects = turn.effects or turn.environment
        # Wrap the call in its repairs, and send its commands through `turn.command`, where a repair
        # may change the view that a reply brings.
        if repairs := turn.machine.repairs:
            plain = replace(OPERATIONS[call.name], run=made)
            made, args = with_repair_changes(plain, repairs).run, {**call.later, **args}
            effects = Forwarder(effects, command=turn.command)
        after, reply = made(turn.front, args, effects)
        if not call.is_query:
            turn.front = after
        return reply

    return CallSpec(
        call.function, run, ARGUMENTS[call.name], reply_writer(call.reply), bool(call.effects)
    )


def outside_call_spec(function: Callable[..., object]) -> CallSpec:
    """Return the `CallSpec` for an outside action, such as a restart or a store's fence."""
    arguments = recorded_calls.arguments_of(function)
    writer = reply_writer(get_type_hints(function)["return"])
    return CallSpec(function, lambda turn, args: function(turn, **args), arguments, writer)


def coordinator_call_spec(function: Callable[..., object], **said_as: str) -> CallSpec:
    """Return the `CallSpec` that calls a coordinator's function on the current metadata."""
    # `said_as` maps a parameter to its name in recordings, where that differs.
    arguments = recorded_calls.arguments_of(function).items()
    taken = {name: each._replace(said_as=said_as.get(name, name)) for name, each in arguments}

    def run(turn: CallContext, args: Mapping[str, Any]) -> object:
        rule = getattr(turn.machine.rules, function.__name__, function)
        return rule(merged(turn.authority), *(args[each] for each in taken if each in args))

    return CallSpec(function, run, taken, reply_writer(get_type_hints(function)["return"]))


AROUND = (
    restart,
    refresh,
    put_cache,
    snapshot,
    authority_command,
    store_fence,
    store_append,
    store_force,
    store_drop,
    domain_violations,
)
CALLS: Mapping[str, CallSpec] = {
    name: frontend_call_spec(call)
    for name, call in FUNCTIONS.items()
    if View not in call.arguments.values()
} | {
    "open": CallSpec(
        open_call,
        open_call,
        recorded_calls.arguments_of(parse_open_options, first=0),
        lambda reply: reply,
    ),
    **{each.__name__: outside_call_spec(each) for each in AROUND},
    "failover_candidates": coordinator_call_spec(coordinating.failover_candidates),
    "failover_plan": coordinator_call_spec(coordinating.failover_plan, answers="probes"),
    "orphaned_fence_candidates": coordinator_call_spec(coordinating.orphaned_fence_candidates),
    "orphaned_fence_plan": coordinator_call_spec(coordinating.orphaned_fence_plan),
    "retention_expired": coordinator_call_spec(coordinating.retention_expired),
}
"""Every call that a recording or a case may contain, by name."""


def runner_with(name: str, other: Callable[..., Any]) -> Run:
    """Return a function that makes the call `name` with `other` in place of the reference."""
    # A call in `ALIKE` is made as its twin: with the frontend that `other` returns, and the reply
    # Ok.
    if name in ALIKE:
        return runner_with(ALIKE[name], lambda *given: (other(*given)[0], Ok()))
    return lambda turn, args: CALLS[name].run(replace(turn, other=other), args)


def call_spec_named(name: str) -> CallSpec:
    """Return the `CallSpec` of the named call. Raises MalformedError for an unknown name."""
    if name not in CALLS:
        raise MalformedError(f"call is {describe(name)}, which the format does not have")
    return CALLS[name]


def encode_args(name: str, args: Mapping[str, Any]) -> dict[str, Term]:
    """Encode the given arguments of a call for a recording, keeping their order."""
    known = CALLS[name].arguments
    return {known[each].said_as: known[each].form.encode(value) for each, value in args.items()}


IMPLEMENTATION = "malachi-model reference"


@dataclass(frozen=True, slots=True)
class MadeCall:
    """A call that was made, with its reply, the requests it sent and the state after it."""

    frontend: str
    call: str
    terms: dict[str, Term]
    """The call's arguments, encoded as in a recording."""
    faults: Faults
    shown: Term
    """The call's reply, encoded as in a recording."""
    effects: list[Term] = field(default_factory=list)
    state: Term = None
    """The encoded frontend after the call; None if it was never opened."""
    plane: Term = None
    store: Term = None
    args: Mapping[str, Any] = field(default_factory=dict)
    reply: object = None
    exchanges: tuple[RoundTrip, ...] = ()
    made: tuple[EffectDone, ...] = ()
    """The call's requests with their answers, including policy lookups, for the invariants."""


class CaseCaller:
    """Makes calls on the reference, and keeps the data needed to write a recording of them."""

    def __init__(self, header: Preamble) -> None:
        self.header = header
        self.machine = new_testbed(header)
        self.called: list[MadeCall] = []
        self.unrecorded = ""
        """Why the run cannot be written as a recording; empty if it can."""
        self.is_shown = True
        """Whether to encode and keep the state after each call.

        Conformance scenarios for frontends do not need it.
        """

    def call(
        self, frontend: str, name: str, terms: Mapping[str, Term], faults: Faults = ()
    ) -> MadeCall:
        """Make a call with JSON arguments, record it and return it. Raises MalformedError."""
        given, entry = dict(terms), CALLS[name]
        entry.check_args({**given, "fault": {}} if faults else given)
        environment = Environment(self.machine.backend, faults)
        effects = Callbacks({kind: getattr(environment, kind) for kind in KINDS.values()})
        turn = CallContext(self.machine, frontend, environment, effects=effects)
        try:
            shown, exchanges = do_call(turn, entry, given), tuple(environment.exchanges)
        except RuleError as error:
            calls = [*((each.frontend, each.call) for each in self.called), (frontend, name)]
            steps = tuple(f"{who}: {call}".removeprefix(": ") for who, call in calls)
            error.run = FailedRun(f"the case `{self.header.name}`", steps)
            raise
        made = MadeCall(
            frontend,
            name,
            given,
            request_faults.with_quorum_faults(faults, exchanges),
            shown,
            [
                recorded_calls.write_effect(KINDS[type(each.effect)], each.effect, each.reply)
                for each in exchanges
            ],
            *(self.machine.encoded_state(frontend) if self.is_shown else (None, None, None)),
            turn.args,
            turn.reply,
            exchanges,
            tuple(effects.made),
        )
        self.called.append(made)
        return made

    def call_with(
        self, frontend: str, name: str, args: Mapping[str, Any], faults: Faults = ()
    ) -> MadeCall:
        """Make one call whose arguments are given as Python values instead of JSON."""
        return self.call(frontend, name, encode_args(name, args), faults)

    def as_made_call(
        self,
        frontend: str,
        call: str,
        args: Mapping[str, Any],
        reply: object,
        terms: dict[str, Term] | None = None,
    ) -> MadeCall:
        """Describe an action that was done directly on a store as a call, without recording it."""
        said = encode_args(call, args) if terms is None else terms
        shown = self.machine.encoded_state(frontend) if self.is_shown else (None, None, None)
        # It has no injected faults, and has sent no requests.
        return MadeCall(frontend, call, said, (), write_reply(reply), [], *shown, args, reply)


def recording_lines(header: Preamble, called: Sequence[MadeCall]) -> list[dict[str, Term]]:
    """Return the lines of a recording of these calls.

    A line includes the control plane and the store only if they changed.
    """
    lines: list[dict[str, Term]] = [
        {
            "format": FORMAT,
            "name": header.name,
            "implementation": header.implementation,
            "options": encode_plane(header.plane),
            "footer": True,
        }
    ]
    plane: Term = None
    store: Term = None
    for n, one in enumerate(called):
        line: dict[str, Term] = {
            "n": n,
            "frontend": one.frontend,
            "call": one.call,
            "args": one.terms | ({"fault": encode_faults(one.faults)} if one.faults else {}),
            "reply": one.shown,
            "effects": one.effects,
            "state": one.state,
        }
        if one.plane != plane:
            line["authority"] = plane = one.plane
        if one.store != store:
            line["store"] = store = one.store
        lines.append(line)
    return [*lines, footer_of(len(called))]
