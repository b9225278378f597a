"""Sends each frontend call of the simulated cluster to its implementation, and judges it.

The implementation (a `Member`) makes the call, and `ClusterEffects` carries out its commands,
appends and reads. The reference then replays the call with the same answers. The specification
leaves some choices open, so a frontend that hides its state may be in one of several states. A call
is a *mismatch* if it fits none of them.
"""

from dataclasses import dataclass, field
from typing import Any, Protocol

from malachi_model.checker.calls import environment
from malachi_model.checker.calls.calls import CALLS, Answered, Arguments, Kind
from malachi_model.checker.calls.environment import Effect
from malachi_model.checker.calls.events import Callbacks
from malachi_model.checker.calls.wire_values import LoggedView, empty_unread_vnodes
from malachi_model.checker.conform.frontend.checking import mismatches
from malachi_model.checker.conform.frontend.checking.behaviours import (
    PredictionEffects,
    planned_ranges,
)
from malachi_model.checker.conform.frontend.checking.mismatches import format_truncated
from malachi_model.checker.conform.frontend.checking.steps import EPOCH
from malachi_model.checker.conform.frontend.checking.variants import (
    DeclaredProtocol,
    missing_repair,
)
from malachi_model.checker.conform.frontend.stand_ins.serving import frontend_in_state
from malachi_model.checker.conform.transport.reported_state import BLANK, state_of
from malachi_model.checker.model.malachi.cluster.control_plane import TIMEOUT
from malachi_model.checker.model.malachi.cluster.state import POLICIES
from malachi_model.checker.model.malachi.guarantees.internal_events import Happening, Replied
from malachi_model.checker.rules.rules import Rules, view_with_own_command
from malachi_model.checker.support.differences import differences
from malachi_model.extensions.observe.logs.calls import logged_calls
from malachi_model.extensions.observe.logs.calls.logged_calls import (
    LoggedCall,
    Mismatch,
    reply_json,
)
from malachi_model.reference import commanding, vnodes
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import View
from malachi_model.spec.commands import Command, OtherCommand
from malachi_model.spec.replies import CommandReply
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Count, Dispatch, Offset, RangeId
from testbed.simulation import run_types
from testbed.simulation.implementations import CallOutput, Crashed, Member
from testbed.simulation.run_types import (
    CallRecord,
    Exchanged,
    PlaneSnapshot,
)

STATES = 256
"""The most candidate states that are tracked for a frontend that does not report its state."""
OF_OPTIONS = frozenset({"open", "set_brokers", "set_broker_attributes"})
"""The calls that change a frontend's options. Implementations do not report their options."""


class AbortedError(Exception):
    """Raised to abandon the current action, because a call crashed or is not implemented."""


class Host(Protocol):
    """The interface that a simulated frontend needs from the simulation."""

    run: run_types.SeedRun
    rules: Rules
    time: int
    backend: environment.Backend
    indexes: dict[Any, int]
    happenings: list[Happening]

    def tell(self, held: View, command: Command) -> tuple[View, CommandReply]:
        """Send a command to the control plane, and return the sender's new view and the reply."""

    def flush_changes(self) -> list[Happening]:
        """Add the buffered changes of control plane and stores to the run, and return them."""


@dataclass(slots=True)
class SimulatedFrontend:
    """One frontend of the simulated cluster: its implementation, and what is known of its state."""

    name: str
    member: Member
    incarnation: int = 0
    planned: frozenset[RangeId] = frozenset()
    """The ranges whose offset counter may come from planned batches alone."""
    shown: Frontend | None = None
    """The frontend's state, if the implementation reports all of it."""
    allowed: list[Frontend] = field(default_factory=list)
    """The reference states that this frontend may be in after its calls; empty after a mismatch."""
    given: Frontend | None = None
    """The `Frontend` value that the simulated cluster holds for this frontend."""

    def call(
        self,
        host: Host,
        op: str,
        front: Frontend,
        args: Arguments,
        functions: Callbacks,
        read: PlaneSnapshot | None = None,
    ) -> Answered:
        """Make, record and judge a call. Raises AbortedError if it crashes or is unsupported.

        If an argument is a view, `read` is the snapshot of the control plane from which it was
        read.
        """
        member, run, log = self.member, host.run, None
        self._abort_if_unsupported(run, op, args)
        if "view" in args and member.takes_logs:
            args, log = args_and_view_log(args, read, host.backend)
        if front is not self.given and self.shown is self.given is not None:
            # The cluster changed the frontend between two calls, so go on from that state.
            self.shown = front
            self.allowed = [front] if self.allowed else []
        if host.happenings:
            host.flush_changes()
        is_state_known = front is self.shown and (not self.allowed or self.allowed[0] is front)
        if is_state_known and op not in member.own and op != "open":
            return self._call_reference(host, op, args, functions, read)
        step_index = len(run.steps)
        effects = ClusterEffects(host, front.view, functions, is_remote=not member.is_local)
        before = run.blank if op == "open" else self.shown
        start = run.blank if op == "open" else front
        output = member.call(self.name, op, start, args, effects, log)
        is_crashed = isinstance(output.reply, Crashed)
        self.shown = before if is_crashed else output.front
        record = CallRecord(
            *(host.time, self.name, self.incarnation, op, args, effects.made),
            *(output.reply, before, self.shown, read),
        )
        # The call goes before the steps that its effects have added meanwhile.
        run.steps.insert(step_index, record)
        run.calls += 1
        allowed_before = self.allowed
        if mismatch := self._judge(run, record, output, effects.authorities):
            run.mismatch = run_types.RunMismatch(step_index, self.name, op, mismatch)
        elif member.own and allowed_before and self.allowed:
            self.planned = planned_ranges(
                op, args, allowed_before[0], self.allowed[0], self.planned
            )
        if is_crashed:
            raise self._record_crash(run, op, output.reply)
        self.given = self._frontend_after(host, op, front, args, output)
        return self.given, output.reply

    def _abort_if_unsupported(self, run: run_types.SeedRun, op: str, args: Arguments) -> None:
        """Raise AbortedError if the implementation lacks a call, or cannot be sent its command."""
        if op not in self.member.ops:
            said = f"{self.member.name} does not have {op}: actions that need it were left out"
            run.unjudged.add(said)
            raise AbortedError
        if not self.member.is_local and OtherCommand in map(type, args.get("commands", ())):
            raise AbortedError  # the wire protocol has no unknown command

    def _call_reference(
        self, host: Host, op: str, args: Arguments, functions: Callbacks, read: PlaneSnapshot | None
    ) -> Answered:
        """Make and record a call that runs the reference's own code, and so needs no judging."""
        run, before = host.run, self.shown
        assert before is not None, "the reference shows its state"
        effects = ClusterEffects(host, before.view, functions) if CALLS[op].effects else NO_EFFECTS
        step_index = len(run.steps)
        reply, after, _ = self.member.call(self.name, op, before, args, effects, None)
        assert after is not None, "the reference shows its state"
        name, made = self.name, effects.made
        record = CallRecord(
            host.time, name, self.incarnation, op, args, made, reply, before, after, read
        )
        run.steps.insert(step_index, record)
        run.calls += 1
        if type(reply) is Crashed:  # on a state that a defective call has left
            raise self._record_crash(run, op, reply)
        if after is not before:
            if self.member.own:
                self.planned = planned_ranges(op, args, before, after, self.planned)
            self.shown = self.given = after
            self.allowed = [after] if self.allowed else []
        return after, reply

    def _record_crash(self, run: run_types.SeedRun, op: str, crashed: Crashed) -> AbortedError:
        """Record a frontend's crash as harm, and return the exception that abandons the action."""
        said = f"{op} crashes {self.name}: {crashed.text}"
        run.harm.append(run_types.ClientHarm("crash", mismatches.rule_id_of_call(op), said))
        return AbortedError()

    def _frontend_after(
        self, host: Host, op: str, front: Frontend, args: Arguments, output: CallOutput
    ) -> Frontend:
        """Return the `Frontend` with which the simulated cluster goes on after a call.

        If the implementation hides its state, this may ask it for its view with `metadata`.
        """
        if CALLS[op].is_query:
            return front
        if output.front is not None and self.member.is_local:
            return output.front
        options = front.options
        if op in OF_OPTIONS:
            options = CALLS[op].run(front, args, Callbacks({}))[0].options
        # An adapter merges the metadata of its vnodes, but the cluster needs to tell them apart.
        empty = Frontend(options, args.get("view", front.view))
        if output.front is not None:
            (routed, *_) = self.allowed or [frontend_in_state(empty, state_of(output.front))]
            return replace(output.front, options=options, view=routed.view)
        if len({each.view for each in self.allowed}) == 1:
            return self.allowed[0]
        effects = ClusterEffects(host, front.view, Callbacks({}))
        metadata = self.member.call(self.name, "metadata", front, {}, effects, None).reply
        if isinstance(metadata, Crashed):
            return front
        return frontend_in_state(empty, replace(state_of(empty), view=metadata))

    def _judge(
        self,
        run: run_types.SeedRun,
        record: CallRecord,
        output: CallOutput,
        authorities: list[View],
    ) -> Mismatch | None:
        """Judge a call, update the frontend's allowed states, and return any mismatch."""
        op, comparison, mode = record.op, self.member.comparison, run.begun.mode
        fronts = [run.blank] if op == "open" else self.allowed
        self.allowed = []
        if not fronts or run.mismatch:
            return None
        if op not in self.member.own and output.front and fronts[0] is record.before:
            self.allowed = [output.front]  # the reference itself has made the call
            return None
        state = output.state or (output.front and comparison.visible_state(output.front))

        def check_state(front: Frontend) -> Mismatch | None:
            """Return the first difference between an allowed state and the reported one."""
            for path, allowed, shown in differences(
                comparison.visible_state(front), state, "state"
            ):
                rule_id = mismatches.rule_id_of_state(op, path, mode)
                return Mismatch(path, format_truncated(allowed), format_truncated(shown), rule_id)
            return None

        effects = [(each.effect, each.answer) for each in record.effects]
        reply = encode_reply(record)
        logged = LoggedCall(op, record.args, effects, reply, mode, POLICIES, self.planned)
        logged.authorities = authorities

        def judge_with(repairs: DeclaredProtocol) -> list[Frontend] | Mismatch:
            """Judge the call as that of a frontend with these repairs."""
            logged.protocol = repairs
            return logged_calls.judge_call(
                fronts, logged, check_state if state else None, is_whole=bool(output.front)
            )

        outcome = judge_with(self.member.repairs)
        if isinstance(outcome, Mismatch):
            # If the call would be right without one repair, cite that repair's rule.
            repair = missing_repair(
                self.member.repairs, op, lambda fewer: isinstance(judge_with(fewer), list)
            )
            return outcome if repair is None else outcome._replace(rule_id=repair.rule_id)
        if len(outcome) > STATES:
            run.unjudged.add(f"{self.name} may be in too many states: let it show its own (L3)")
        else:
            is_shown = output.front is not None and output.front in outcome
            self.allowed = [output.front] if output.front and is_shown else outcome
        return None


def args_and_view_log(
    args: Arguments, read: PlaneSnapshot | None, now: environment.Backend
) -> tuple[Arguments, LoggedView]:
    """Return a call's arguments, and the log of commands that builds the view among them.

    This is for adapters that accept a view only as such a log of commands. No log builds a view
    that a caller has mixed from two reads (REP-2), so the current control plane replaces such a
    view.
    """
    backend = now if read is None else read.backend
    view, log = empty_unread_vnodes(backend.authority, backend.as_log, args.get("unreachable", ()))
    if read is None:
        args = {**args, "view": view}
    return args, log


def encode_reply(record: CallRecord) -> Any:  # noqa: ANN401 # a term
    """Encode a call's reply, or its crash, as JSON for an event log."""
    reply = record.reply
    return {"raise": reply.text} if isinstance(reply, Crashed) else reply_json(record.op, reply)


class NoEffects(PredictionEffects):
    """The environment for a call of the reference that sends no command, append or read."""

    made: tuple[Exchanged, ...] = ()


NO_EFFECTS = NoEffects(environment.new_backend("raft"))


class ClusterEffects(PredictionEffects):
    """Executes one call's commands, appends and reads on the simulated cluster, without delay."""

    def __init__(
        self, host: Host, view: View, functions: Callbacks, *, is_remote: bool = False
    ) -> None:
        super().__init__(host.backend, (), EPOCH)
        self._host, self._view, self._functions = host, view, functions
        self._is_remote = is_remote
        self.made: list[Exchanged] = []
        self.authorities = [host.backend.authority]
        """The control plane before the call, and after each of its commands."""

    def carry_out(self, kind: Kind, effect: Effect, view: View) -> environment.Performed:
        """Execute a command, an append or a read on the cluster, and return its answer.

        An append or a read times out if the current action supplies no function for it.
        """
        host, exchange = self._host, Exchanged(effect, TIMEOUT)
        if isinstance(effect, environment.CommandEffect):
            # An adapter does not send its view along.
            view, reply = host.tell(self._view if view is BLANK.view else view, effect.command)
            self._view, happened = view, host.flush_changes()
            (replied,) = (each for each in happened if isinstance(each, Replied))
            topic = vnodes.topic_of(effect.command) if replied.is_answered else None
            vnode = None if topic is None else vnodes.route(host.backend.authority, topic)
            answer = environment.CommandAnswer(reply, self._view_change(replied))
            self.authorities.append(host.backend.authority)
            brings_view = replied.is_answered and host.rules.bring is not view_with_own_command
            new_view = replied.came if brings_view else None
            exchange = Exchanged(effect, answer, host.indexes.get(vnode), new_view)
        elif isinstance(effect, environment.ReplicateEffect) and self._functions.has_callback(kind):
            exchange = Exchanged(effect, self._functions.replicate(dispatch_of(effect)))
            host.flush_changes()
        elif isinstance(effect, environment.ReadEffect) and self._functions.has_callback(kind):
            got = self._functions.read(effect.primary, effect.segment, effect.offset, effect.max)
            exchange = Exchanged(effect, got)
        self.made.append(exchange)
        self.backend = host.backend
        self.exchanges.append(environment.RoundTrip(effect, exchange.answer, self.backend))
        return environment.Performed(self.backend, exchange.answer, view)

    def _view_change(self, replied: Replied) -> environment.Coming:
        """Return what a command's reply does to the caller's view: keep, apply or replace.

        These are the choices of the conformance protocol; `apply` means that the caller applies its
        own command.
        """
        if not replied.is_answered:
            return "keep"
        if self._is_remote and self.backend.mode == "raft":
            return "apply"  # with REP-1 it fetches the topic itself
        is_own = self._host.rules.bring is view_with_own_command or (
            self.backend.mode == "raft"
            and replied.came == commanding.raft_view(replied.held, replied.command, EPOCH)
        )
        return "apply" if is_own else environment.Installed(replied.came)


def dispatch_of(batch: environment.ReplicateEffect) -> Dispatch:
    """Wrap a batch in a `Dispatch`. Its planned offsets are dummies, as stores ignore them."""
    count, base = len(batch.records), batch.base_offset
    return Dispatch(
        range_id=batch.segment.range_id,
        primary=batch.primary,
        segment_id=batch.segment,
        replica_set=batch.replica_set,
        base_offset=base,
        records=batch.records,
        first=base,
        last=Offset(base + count - 1),
        count=Count(count),
    )
