"""Converts the events of a run into the steps of a case that lists calls.

Each step is also run on the reference. So the case injects an answer only where the simulated
control plane or store would answer differently. The calls can also be written as a recording.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from malachi_model.checker.calls import environment
from malachi_model.checker.calls.environment import Backend, ReadEffect, as_effect
from malachi_model.checker.calls.event_recorder import AnyEvent, OuterEvent
from malachi_model.checker.calls.events import EffectDone, Event
from malachi_model.checker.calls.recorded_calls import write_reply
from malachi_model.checker.calls.recording_codecs import (
    PLANE,
    SEGMENT,
    STATE,
    codec_for,
)
from malachi_model.checker.calls.wire_values import without_vnodes
from malachi_model.checker.invariants.run_history import APPENDS
from malachi_model.checker.invariants.subjects import is_unanswered
from malachi_model.checker.json_codecs.terms import MalformedError, Term
from malachi_model.checker.model.cases import case_types
from malachi_model.checker.model.cases.call_cases import CallCaseRun
from malachi_model.checker.model.cases.case_types import CallCase, CallStep, Plane, ReplicaStep
from malachi_model.checker.model.cases.machine import CALLS, encode_args
from malachi_model.reference.controlplane import Metadata
from malachi_model.reference.frontend import Frontend, Options
from malachi_model.reference.vnodes import View, merged
from malachi_model.spec.commands import Command, CreateTopic, MergeRanges, SplitRange
from malachi_model.spec.replies import Appended, Failed, Planned
from malachi_model.spec.vocabulary import RangeId, Record, Roll
from malachi_model.spec.vocabulary import Sequence as Number

MOMENTS = frozenset({"fence_sent_at", "sent_at", "sealed_at"})
APPLIED = Failed("unanswered")
"""The reply that a frontend gets for a command that was applied, but whose answer was lost."""


class RecordingError(MalformedError):
    """Raised when no sequence of calls to a frontend can reproduce a run."""


class RunStep(NamedTuple):
    """One step of a run: its events, and the control plane and frontends after it."""

    events: Sequence[AnyEvent]
    plane: View
    """The control plane's state after the step."""
    fronts: Mapping[str, Frontend] = {}
    """The frontends after the step, by name; empty if the case need not reproduce their states."""


class Transcript:
    """Builds a case that lists calls, step by step, from the events of a run.

    With `has_replicas`, each broker has its own copy of a segment, and only `judge` can
    run the case. Otherwise a segment has one log, as in a recording. With `is_exact`, the case also
    injects a store's successful answer if the simulated store would give another.
    """

    def __init__(self, name: str, plane: Plane, *, has_replicas: bool, is_exact: bool) -> None:
        self.has_replicas, self.is_exact = has_replicas, is_exact
        self.steps: list[case_types.AnyStep] = []
        self.mismatch_at: int | None = None
        """The first step after which the reference's state differs from the run's, if any."""
        self._run = CallCaseRun(CallCase(case_types.Heading(name), plane, ()))
        self.caller = self._run.caller
        self._clocks: dict[str, int] = {}
        self._messages: dict[object, tuple[str, int]] = {}
        """Maps each batch or fence to the `keep` name under which it is saved, and its index."""
        self._snapshots: dict[int, str] = {}
        self._anybody = "f1"

    @property
    def backend(self) -> Backend:
        """The simulated control plane and stores after the steps written so far."""
        return self.caller.machine.backend

    def as_case(self, heading: case_types.Heading) -> CallCase:
        """Return the steps written so far as a case with this heading."""
        return CallCase(heading, self._run.case.plane, tuple(self.steps))

    def add_run(self, first: RunStep, played: Sequence[RunStep]) -> Transcript:
        """Convert the steps of a run into steps of the case, and return this object.

        `first` is the run's initial state. Raises RecordingError if no calls can reach it.
        """
        self._anybody = min(first.fronts, default=self._anybody)
        for command in _setup_commands(merged(first.plane)):
            self._add_call("", "authority_command", {"command": command})
        if PLANE.encode(self.backend.authority) != PLANE.encode(first.plane):
            raise RecordingError("the trace's initial state has more than topics and ranges")
        for name, front in sorted(first.fronts.items()):
            if front != Frontend(front.options, first.plane, journal=front.journal and ()):
                raise RecordingError(f"{name} is not newly opened at the start of the trace")
            self._add_open_call(name, front)
        reads = _snapshot_steps([first, *played])
        for number, step in enumerate([first, *played]):
            for event in step.events:
                self._add_event(event, reads.get(id(event)))
            if number in reads.values():
                self._snapshots[number] = name = f"read {len(self._snapshots) + 1}"
                self._add_call("", "snapshot", {"name": name})
            if self.mismatch_at is None and step.fronts and not self._matches_state(step):
                self.mismatch_at = number
        return self

    def _matches_state(self, step: RunStep) -> bool:
        """Return whether the reference is in the step's state, ignoring timestamps."""
        ours = self.caller.machine.frontends
        pairs = [(PLANE.encode(step.plane), PLANE.encode(self.backend.authority))]
        pairs += [(STATE.encode(it), STATE.encode(ours[name])) for name, it in step.fronts.items()]
        return all(_without_times(one) == _without_times(other) for one, other in pairs)

    def _add_step(self, step: case_types.AnyStep) -> Any:  # noqa: ANN401 # the reply of any call
        """Run a step on the reference, add it to the case, and return its reply, if any."""
        made = self._run.run_step(step)
        self.steps.append(step)
        return None if made is None else made.reply

    def _add_call(self, name: str, call: str, args: Mapping[str, Any]) -> None:
        """Add a step in which frontend `name`, or by default the first frontend, makes a call."""
        self._add_step(CallStep(name or self._anybody, call, _encode_args(call, args)))

    def _add_open_call(self, name: str, front: Frontend) -> None:
        """Run and add the step that opens a frontend with the options of `front`."""
        self._add_call(name, "open", _open_arguments(front.options, front.journal is not None))

    def _add_event(self, event: AnyEvent, read_at: int | None) -> None:
        """Add the steps for an event; `read_at` is the step whose snapshot a refresh installs."""
        name, args = event.frontend, event.args
        if isinstance(event, OuterEvent):
            self._add_outer_event(event)
        elif event.call == "wait":
            self._clocks[name] = self._clocks.get(name, 0) + 1
        elif event.call == "refresh":
            given = {"snapshot": None if read_at is None else self._snapshots[read_at]}
            unread = {"unreachable": tuple(sorted(args["read"].unread))}
            self._add_call(name, "refresh", {key: it for key, it in (given | unread).items() if it})
        elif event.call == "restart":
            # `opened` is (options, has a journal). A restart with other options has to be a new
            # `open`.
            opened = self.caller.machine.opened.get(name)
            if opened and _open_arguments(opened[0], False) == _open_arguments(
                event.after.options, False
            ):
                self._add_call(name, "restart", {})
            else:
                self._add_open_call(name, event.after)
        elif event.call == "domain_violations_over":
            self._add_call(name, "domain_violations", {"over": "authority"})
        elif event.call in CALLS:
            self._add_frontend_call(event)

    def _add_frontend_call(self, event: Event) -> None:
        """Add a step for a frontend's call.

        If replicas are tracked separately, the batches and fences that the call returns are saved
        for later steps to deliver.
        """
        args = dict(event.args)
        for moment in {"now", "sealed_at"} & args.keys():
            args[moment] += self._clocks.get(event.frontend, 0)
        said: dict[str, list[Term]] = {}
        deliveries, backend = iter(args.get("deliveries", ())), self.backend
        for each in event.effects:
            if each.kind != "policy":
                delivery = next(deliveries, None) if each.kind == "replicate" else None
                said.setdefault(each.kind, []).append(
                    self._answer_to_inject(backend, each, delivery)
                )
        answers = {kind: some for kind, some in said.items() if some != ["ok"] * len(some)}
        is_kept = self.has_replicas and _message_keys(event.reply)
        keep = f"sent {len(self.steps) + 1}" if is_kept else None
        step = CallStep(event.frontend, event.call, _encode_args(event.call, args), answers, keep)
        for item, message in enumerate(_message_keys(self._add_step(step))):
            self._messages[message] = keep or "", item

    def _answer_to_inject(
        self, backend: Backend, made: EffectDone, reached: frozenset[str] | None
    ) -> Term:
        """Return the answer to inject so that a request ends as it did in the original run.

        The result is an item of the step's `answers` table. `reached` holds the replicas that got a
        batch, or None if the batch was lost.
        """
        # A command's answer is (view, reply). "ok" stands for the simulation's own answer.
        got = made.answer[1] if made.kind == "command" else made.answer
        if made.kind == "command":
            return (
                {"reply": write_reply(got), "done": got == APPLIED} if is_unanswered(got) else "ok"
            )
        if made.kind == "read":
            effect = ReadEffect(*made.asked)
            own = environment.perform_request(backend, effect, None, backend.authority, None)
            is_own = got == own.answer or not (self.is_exact or isinstance(got, Failed))
            return "ok" if is_own else {"reply": write_reply(got)}
        is_heard = not isinstance(got, Failed) or got.reason == "no_quorum"
        if self.has_replicas and reached is not None and is_heard:
            return {"reaches": [*sorted(reached)]}
        own = environment.perform_request(
            backend, as_effect(*made.asked), None, backend.authority, None
        )
        is_done = isinstance(got, Appended) or (reached is not None and isinstance(got, Failed))
        return "ok" if got == own.answer else {"reply": write_reply(got), "done": is_done}

    def _add_outer_event(self, event: OuterEvent) -> None:
        """Add the steps for an event of the control plane or a store, if it needs any."""
        call, args, backend = event.call, event.args, self.backend
        if call == "authority_command":
            self._add_call("", call, args)
        if not call.startswith("store_"):
            return
        listed = environment.listed_segment(backend, args["segment"])
        is_primary = listed is not None and args.get("broker") in listed.replica_set[:1]
        if call == "store_drop" and (listed is None or "broker" not in args):
            if args["segment"] in backend.logs:
                self._add_call(event.frontend, call, args)
        elif self.has_replicas:
            self._add_replica_event(event)
        elif call in APPENDS or (
            call == "store_fence" and (is_primary or "is_failover" not in args)
        ):
            self._add_call(event.frontend, call, args)

    def _add_replica_event(self, event: OuterEvent) -> None:
        """Add the steps that repeat a store's event when each broker has its own copy."""
        call, args, segment_id = event.call, event.args, event.args["segment"]
        segment, log = SEGMENT.encode(segment_id), args.get("log")
        # A saved batch is keyed by (segment, records), and a saved fence by (segment, None).
        message = self._messages.get((segment_id, args.get("records")))
        if call in APPENDS and message is not None:
            listed = environment.listed_segment(self.backend, segment_id)
            if listed is not None and {*listed.replica_set[1:]} <= args["reached"]:
                del self._messages[segment_id, args["records"]]  # a duplicate counts as a retry
            answers: dict[str, Term] = {"replicate": {"reaches": [*sorted(args["reached"])]}}
            self._add_step(case_types.MessageStep("deliver", *message, again=True, answers=answers))
        elif call in APPENDS:
            self._add_call(event.frontend, call, args)
        elif call == "store_fence" and message is not None and "is_failover" not in args:
            if segment_id not in self.backend.copies:  # or the fence would close all replicas
                held = self.backend.logs.get(segment_id)
                held_count = len(held.records if held else ())
                self._add_step(ReplicaStep(args["broker"], segment, holds=held_count))
            self._add_step(case_types.MessageStep("deliver", *message, again=True))
        elif call == "store_fence":
            self._add_step(ReplicaStep(args["broker"], segment, fenced=True))
        elif call in {"store_cut", "store_copy", "store_drop"}:
            records = codec_for(tuple[Record, ...]).encode(log.records if log else ())
            self._add_step(ReplicaStep(args["broker"], segment, holds=records or 0))
            own = environment.log_at(self.backend, segment_id, args["broker"])
            if log is not None and log.fenced and not (own and own.fenced):
                self._add_step(ReplicaStep(args["broker"], segment, fenced=True))


def _encode_args(call: str, args: Mapping[str, Any]) -> dict[str, Term]:
    """Encode an event's arguments for a case file, dropping those that the call lacks."""
    known = CALLS[call].arguments
    return encode_args(call, {name: args[name] for name in known if name in args})


def _message_keys(reply: object) -> list[object]:
    """Return a key for each batch or fence that a reply asks the caller to send."""
    if isinstance(reply, Planned):
        return [(each.segment_id, each.records) for each in reply.dispatches]
    rolls = reply if isinstance(reply, tuple) else (reply,)
    return [(each.segment_id, None) for each in rolls if isinstance(each, Roll)]


def _snapshot_steps(played: Sequence[RunStep]) -> dict[int, int]:
    """Find, for each refresh in a run, the step at which it read the control plane.

    Returns a map from the `id` of the refresh event to the first step that ended in the state that
    was read. A refresh that installs the result of its own step's commands is left out.
    """
    found, first = {}, dict[View, int]()
    for number, step in enumerate(played):
        for event in step.events:
            if event.call == "refresh":
                read = event.args["read"]
                blank = without_vnodes(read.view, read.unread)
                alike = (at for it, at in first.items() if without_vnodes(it, read.unread) == blank)
                at = next(alike, None) if read.unread else first.get(read.view)
                if at is not None:
                    found[id(event)] = at
        first.setdefault(step.plane, number)
    return found


def _without_times(term: Term) -> Term:
    """Return a recorded state with its timestamps dropped or reduced to whether they are set."""
    match term:
        case dict():
            return {
                key: value is not None if key in MOMENTS else _without_times(value)
                for key, value in term.items()
            }
        case ["seal_segment", segment, length, size, _]:
            return ["seal_segment", segment, length, size]
        case list():
            return [_without_times(each) for each in term]
        case _:
            return term


def _setup_commands(metadata: Metadata) -> Iterator[Command]:
    """Yield the commands that create the topics and ranges of a control plane."""
    for name, topic in sorted(metadata.topics.items()):
        yield CreateTopic(name, topic.keyspace_size.bit_length() - 1)
    # A split makes two ranges with consecutive ids and the same ancestors, whose last is the
    # parent. Any other range with ancestors was merged from the last two of them.
    made: set[RangeId] = set()
    for range_id, block in sorted(metadata.ranges.items()):
        twin = RangeId(range_id.topic, Number(range_id.seq + 1))
        if not block.parents or range_id in made:
            continue
        if twin in metadata.ranges and metadata.ranges[twin].parents == block.parents:
            made.add(twin)
            yield SplitRange(block.parents[-1])
        else:
            yield MergeRanges(*block.parents[-2:])


def _open_arguments(given: Options, keeps_journal: bool) -> Mapping[str, Any]:
    """Return the arguments with which a frontend is opened."""
    args = {
        "brokers": list(given.brokers),
        "replication_factor": given.replication_factor,
        "segment_max_bytes": given.segment_max_bytes,
        "placement_policy": given.placement_policy,
        "journal": keeps_journal,
        "spread_by": given.spread_by,
        "min_domains": given.min_domains,
        "broker_attributes": given.broker_attributes or None,
    }
    return {name: value for name, value in args.items() if value is not None}
