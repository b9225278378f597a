"""Runs a case whose steps call frontends and deliver their messages to the stores."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal

from malachi_model.checker.model.calls.environment import (
    change_replica,
    fence_replica,
    replicating,
    settle,
    start_of,
)
from malachi_model.checker.model.calls.recorded_calls import answer
from malachi_model.checker.model.calls.recording_codecs import (
    HELD,
    LISTED,
    NATURAL,
    SEGMENT,
    STATE,
    STORE,
    form_of,
)
from malachi_model.checker.model.calls.terms import MalformedError, Term, fields, items, text
from malachi_model.checker.model.cases.broken_clauses import clause_of
from malachi_model.checker.model.cases.case_files import StepError, inline, only
from malachi_model.checker.model.cases.case_judge import CaseJudge, judging_invariants
from malachi_model.checker.model.cases.case_types import (
    AnyStep,
    Broken,
    CallCase,
    CallStep,
    Case,
    CaseResult,
    Departure,
    MessageStep,
    ReplicaStep,
    Taken,
    Verb,
    WorldCase,
)
from malachi_model.checker.model.cases.machine import IMPLEMENTATION, Called, Caller
from malachi_model.checker.model.cases.recordings import Call, Header
from malachi_model.checker.model.cases.replaying import abridged
from malachi_model.checker.model.cases.request_faults import faults_of
from malachi_model.checker.model.cases.scope_cases import possible, run_world
from malachi_model.checker.model.cases.value_paths import Difference, differences, term_at
from malachi_model.checker.model.cases.write_summary import Write, outcome_of, writes_in
from malachi_model.checker.model.invariants.run_history import shared
from malachi_model.checker.support.wording import in_brief, unknown
from malachi_model.reference.store import Latch, Log
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, Failed, Ok, Planned, Refusal, Sealed
from malachi_model.spec.vocabulary import Broker, Dispatch, Offset, Record, Roll, SegmentId


def expected_differences(expected: Mapping[str, Term], made: Called) -> Iterator[Difference]:
    """Yield each difference between what a case's step expects and what its call did."""
    if "reply" in expected:
        yield from differences("reply", expected["reply"], made.shown)
    for path, value in fields(expected.get("reply_at", {}), "reply_at").items():
        yield from place_differing_in(made.shown, path, value, f"reply.{path}")
    if "effects" in expected:
        yield from effects_differing(items(expected["effects"], "effects"), made.effects)
    for key, there, known in (
        ("state", made.state, sorted(HELD)),
        ("plane", made.plane, sorted(LISTED)),
        ("store", {"store": made.store}, ["store"]),
    ):
        for path, value in fields(expected.get(key, {}), key).items():
            yield from place_differing(key, path, value, there, known)


def place_differing(
    key: str, path: str, value: Term, there: Term, known: list[str]
) -> Iterator[Difference]:
    """Yield the differences between the expected and the actual value at a state's path.

    `key` says whether the path is in the frontend, the control plane or the store. Raises
    MalformedError if the path does not begin with a name in `known`.
    """
    at = f"store{path}" if key == "store" else path
    root = at.partition(".")[0].partition("[")[0]
    if root not in known:
        raise MalformedError(unknown(f"part of {key} called", root, known))
    under = {"state": f"state.{path}", "plane": f"authority.{path}", "store": at}[key]
    yield from place_differing_in(there, at, value, under)


def place_differing_in(there: Term, at: str, value: Term, under: str) -> Iterator[Difference]:
    """Yield the differences between the expected `value` and the value at path `at` in `there`.

    If None is expected for a path that ends in `[key]`, a missing entry matches too.
    """
    is_there, found = term_at(there, at)
    if is_there:
        yield from differences(under, value, found)
    elif value is not None or not at.endswith("]"):
        yield Difference(under, value, "(absent)")


def effects_differing(expected: list[Term], there: list[Term]) -> Iterator[Difference]:
    """Yield the differences between the requests that a call should send and those it sent.

    A field that the case omits matches any value.
    """
    if len(expected) != len(there):
        kinds: list[Term] = [fields(one, "an effect").get("kind") for one in there]
        yield Difference("effects", [fields(one, "effect").get("kind") for one in expected], kinds)
        return
    for at, (one, other) in enumerate(zip(expected, there, strict=True)):
        said = fields(one, "an effect")
        only(said, ("kind", "request", "reply"), "an effect")
        for name, value in said.items():
            yield from differences(f"effects[{at}].{name}", value, fields(other, "effect")[name])


def store_differences(
    before: Mapping[SegmentId, Log], after: Mapping[SegmentId, Log]
) -> Iterator[Difference]:
    """Yield each difference between the stores' logs before and after a step.

    Records that a log kept unchanged are skipped without being encoded.
    """
    for segment_id in (*sorted(before), *sorted(set(after) - set(before))):
        old, new = before.get(segment_id), after.get(segment_id)
        if old is new:
            continue
        kept = 0 if new is None else shared(old, new)
        tails = (
            {segment_id: Log(Offset(log.start + kept), log.records[kept:], log.latch)}
            if log
            else {}
            for log in (old, new)
        )
        for one in differences("store", *(STORE.encode(Map(each)) for each in tails)):
            key = re.fullmatch(r"(?s)(.*\.keys)\[(\d+)\]", one.path)
            yield replace(one, path=f"{key[1]}[{int(key[2]) + kept}]") if key else one


def as_recorded(made: Called) -> Call:
    """Convert a call that the reference made into the form that a recording uses."""
    effects = [fields(one, "effect") for one in made.effects]
    return Call(0, 0, made.frontend, made.call, made.terms, made.shown, effects)


Stage = Literal["sent", "answered", "heard", "lost"]
STAGES: Mapping[Stage, tuple[Verb, ...]] = {
    "sent": ("deliver", "lose"),
    "answered": ("hear", "lose"),
    "heard": (),
    "lost": (),
}
"""For each stage of a message's delivery, the actions that a case may take next."""


@dataclass(slots=True)
class Message:
    """A batch or a fence that a frontend sends to a store, and the stage of its delivery."""

    frontend: str
    body: Dispatch | Roll
    stage: Stage = "sent"
    answer: object = None


class Messages:
    """The batches and fences that the steps of a case have saved with `keep`, by name."""

    def __init__(self, caller: Caller) -> None:
        self.caller = caller
        self.kept: dict[str, list[Message]] = {}

    def keep(self, name: str, made: Called) -> None:
        """Save the batches or fences that a call returned, for later steps to deliver by name."""
        match made.reply:
            case Planned(_, dispatches):
                bodies: Sequence[Dispatch | Roll] = dispatches
            case Roll() as roll:
                bodies = [roll]
            case tuple() as rolls if made.call == "fences_to_send":
                bodies = rolls
            case _:
                return
        self.kept[name] = [Message(made.frontend, each) for each in bodies]

    def take(self, step: MessageStep) -> Called | None:
        """Run a step that delivers or loses a saved batch or fence, or the store's answer to it."""
        message = self.found(step)
        due: Stage = "answered" if step.verb == "hear" else "sent"
        if step.verb == "lose" and message.stage in {"sent", "answered"}:
            message.stage = "lost"
            return None
        if message.stage != due and not step.again:
            raise MalformedError(self.refusal(step, message))
        if step.verb == "deliver":
            made = self.deliver(message, step)
            if message.stage == due:
                message.stage, message.answer = "answered", made.reply
            return made
        message.stage = "heard"
        return self.hear(message, step)

    def refusal(self, step: MessageStep, message: Message) -> str:
        """Return the error for a step that a message's stage does not allow.

        The error lists the steps that are possible instead.
        """
        can = [
            f"{verb} = {inline(name)}" + (f", item = {item}" if item else "")
            for name, several in self.kept.items()
            for item, one in enumerate(several)
            for verb in STAGES[one.stage]
        ]
        said = f"cannot {step.verb} {step.message!r}: it is {message.stage}"
        return f"{said}; of messages, {possible(can)}"

    def found(self, step: MessageStep) -> Message:
        """Return the saved message that a step refers to, or raise MalformedError."""
        if step.message not in self.kept:
            raise MalformedError(unknown("message called", step.message, self.kept))
        several = self.kept[step.message]
        if step.item >= len(several):
            raise MalformedError(f"{step.message!r} has {len(several)} messages, counted from 0")
        return several[step.item]

    def deliver(self, message: Message, step: MessageStep) -> Called:
        """Deliver a batch or a fence to its store."""
        body, running, faults = message.body, self.caller.machine, faults_of(step.answers)
        segment_id, is_apart = body.segment_id, body.segment_id in running.world.copies
        if isinstance(body, Roll):
            if faults:
                raise MalformedError(
                    "a step that delivers a fence cannot have `answers`: remove it"
                )
            args = {"segment": segment_id, "start_offset": body.start_offset}
            if not is_apart:
                return self.caller.call_with(message.frontend, "store_fence", args)
            running.world, end, size = fence_replica(
                running.world, segment_id, body.primary, body.start_offset
            )
            made = self.caller.note(message.frontend, "store_fence", args, Latch(end, size))
            return replace(made, args={**args, "broker": body.primary})
        if any(each.kind != "replicate" for each in faults):
            raise MalformedError("a step that delivers a batch accepts only answers.replicate")
        args = {
            "segment": segment_id,
            "base_offset": body.base_offset,
            "records": body.records,
        }
        if not faults and not is_apart:
            return self.caller.call_with(message.frontend, "store_append", args)
        fault = next((one for one in faults if one.hits(0, "")), None)
        settled = settle(running.world, replicating(body), fault, running.world.authority, None)
        running.world = settled.world
        self.caller.unrecorded = "a batch is answered otherwise than its one log would answer"
        return self.caller.note(message.frontend, "store_append", args, settled.answer)

    def hear(self, message: Message, step: MessageStep) -> Called | None:
        """Deliver the store's answer to the frontend that sent the message."""
        body, faults = message.body, faults_of(step.answers)
        names: dict[str, Any] = {"range": body.range_id, "segment": body.segment_id}
        match message.answer:
            case Latch(end, size):
                args = {"roll": body, "end_offset": end, "byte_size": size, "sealed_at": step.now}
                return self.caller.call_with(message.frontend, "record_fence", args, faults)
            case Appended(last):
                return self.caller.call_with(
                    message.frontend, "adopt_offsets", {**names, "last": last}
                )
            case Sealed(end):
                args = {**names, "end_offset": end}
                return self.caller.call_with(message.frontend, "forget_sealed", args)
            case _:
                return None


ERRORS = (
    *sorted(each.name for each in Refusal.__subclasses__() if each is not Failed),
    *("no_quorum", "timeout", "unreachable"),
)
"""The error names that a call may return, apart from those that a case injects."""


def run_calls(case: CallCase) -> CaseResult:
    """Run a case whose steps are calls, check the invariants after each, and return the result.

    Raises MalformedError for a call that cannot be made.
    """
    return begun(case, keeps_states=False).result()


def begun(case: CallCase, *, keeps_states: bool = True) -> "Run":
    """Return a new run of a case. Raises MalformedError if it names an unknown invariant."""
    names = judging_invariants()
    if case.breaks is not None and case.breaks.law not in names:
        raise MalformedError(unknown("invariant of calls named", case.breaks.law, names))
    return Run(case, keeps_states=keeps_states)


class Run:
    """One execution of a case that lists calls: the simulated cluster and the results."""

    def __init__(self, case: CallCase, *, keeps_states: bool = True) -> None:
        self.case = case
        self.caller = Caller(Header(case.heading.name, IMPLEMENTATION, case.plane))
        self.caller.is_shown = keeps_states
        self.kept: dict[str, Called] = {}
        self.messages = Messages(self.caller)
        self.judge = CaseJudge(self.caller.machine, case.plane)
        self.names = sorted({step.frontend for step in case.steps if isinstance(step, CallStep)})
        self.states = [self.state()]
        """The full state before the first step and, if states are kept, after each step."""
        self.writes: list[Write] = []
        self.taken: list[Taken] = []
        self.departures: list[Departure] = []
        self.broken: tuple[Broken, ...] = ()

    def result(self) -> CaseResult:
        """Run all steps, and return the result of the case."""
        for number, step in enumerate(self.case.steps, 1):
            self.play(number, step)
        found = tuple(self.taken), tuple(self.departures), self.broken
        return CaseResult(self.case, *found, outcome_of(self.caller.machine, self.writes))

    def play(self, number: int, step: AnyStep) -> Called | None:
        """Run one step, check its expectations and the invariants, and return its call."""
        shown, logs = self.shown(has_store=False), self.caller.machine.world.logs
        try:
            self.judge.begin(self.caller_of(step))
            made = self.take(step)
            self.compare(number, step, made)
        except MalformedError as error:
            raise StepError(number, str(error)) from None
        changed = (
            *differences("", shown, self.shown(has_store=False)),
            *store_differences(logs, self.caller.machine.world.logs),
        )
        said = tuple(
            f"{one.path}: {in_brief(one.expected)} -> {in_brief(one.observed)}" for one in changed
        )
        self.taken.append(Taken(self.phrase(step, made), said))
        if self.caller.is_shown:
            self.states.append(self.state())
        if made is not None:
            self.writes += writes_in(number, made)
            self.broken += self.judge.end(number, made, is_planned=is_again(step))
        return made

    def caller_of(self, step: AnyStep) -> str:
        """Return the name of the frontend that a step concerns.

        For a step that changes a replica directly, this is the frontend of the last call.
        """
        match step:
            case CallStep():
                return step.frontend
            case MessageStep():
                return self.messages.found(step).frontend
            case ReplicaStep():
                return self.caller.called[-1].frontend if self.caller.called else ""

    def calls(self) -> list[Called]:
        """Run all steps without checks, and return the calls for use in a conformance test."""
        for number, step in enumerate(self.case.steps, 1):
            if isinstance(step, ReplicaStep):
                said = "a broker is tested over one log for each segment: leave out the replica"
                raise StepError(number, f"{said}, or give this case to `malachi-model run`")
            try:
                self.take(step)
            except MalformedError as error:
                raise StepError(number, str(error)) from None
        return self.caller.called

    def take(self, step: AnyStep) -> Called | None:
        """Run one step, and return its call, or None if it made no call."""
        match step:
            case MessageStep():
                made = self.messages.take(step)
            case ReplicaStep():
                made = self.change(step)
            case CallStep():
                args = {key: self.resolved(value) for key, value in step.args.items()}
                made = self.caller.call(step.frontend, step.call, args, faults_of(step.answers))
        if step.keep is not None:
            if step.keep in self.kept:
                raise MalformedError(f"keep is {step.keep!r}, and an earlier step has that name")
            if made is None:
                raise MalformedError("this step has no reply to keep: remove `keep`")
            self.kept[step.keep] = made
            self.messages.keep(step.keep, made)
        return made

    def change(self, step: ReplicaStep) -> Called:
        """Fence one replica of a segment, truncate it, or replace its records."""
        running, broker = self.caller.machine, Broker(step.replica)
        terms: dict[str, Term] = {"segment": self.resolved(step.segment)}
        segment_id = SEGMENT.decode(terms["segment"], "segment")
        reply: object = Ok()
        if step.fenced:
            start = start_of(running.world, segment_id)
            running.world, end, size = fence_replica(running.world, segment_id, broker, start)
            reply = Latch(end, size)
        else:
            holds = terms["holds"] = self.resolved(step.holds)
            form = NATURAL if isinstance(holds, int) else form_of(tuple[Record, ...])
            left = form.decode(holds, "holds")
            running.world = change_replica(running.world, segment_id, broker, left)
        self.caller.unrecorded = "it tells replicas apart, and a recording has one log of a segment"
        return self.caller.note(step.replica, "replica", {"segment": segment_id}, reply, terms)

    def resolved(self, term: Term) -> Term:
        """Return an argument with each reference to a saved reply replaced by its value."""
        match term:
            case {"from": str(name), **rest} if rest.keys() <= {"at"}:
                if name not in self.kept:
                    raise MalformedError(unknown("kept reply called", name, self.kept))
                path = text(fields(term, "a reference").get("at", ""), "at")
                is_there, found = term_at(self.kept[name].shown, path)
                if not is_there:
                    raise MalformedError(f"the reply {name!r} has nothing at {path!r}")
                return found
            case dict():
                return {key: self.resolved(each) for key, each in term.items()}
            case list():
                return [self.resolved(each) for each in term]
            case _:
                return term

    def state(self) -> dict[str, object]:
        """Return all frontends, the control plane and the store. An unopened frontend is None."""
        machine = self.caller.machine
        fronts: dict[str, object] = {name: machine.frontends.get(name) for name in self.names}
        return fronts | {"plane": machine.world.authority, "store": machine.world.logs}

    def shown(self, *, has_store: bool = True) -> dict[str, Term]:
        """Return all frontends, the control plane and the store, encoded as in a recording."""
        machine = self.caller.machine
        fronts: dict[str, Term] = {
            name: STATE.encode(front) for name, front in sorted(machine.frontends.items())
        }
        _, fronts["plane"], fronts["store"] = machine.shown("", has_store=has_store)
        return fronts

    def phrase(self, step: AnyStep, made: Called | None) -> str:
        """Describe a step and its reply in a few words."""
        if isinstance(step, MessageStep) and made is None:
            return f"{step.verb} {step.message}"
        assert made is not None, "a call was made"
        if isinstance(step, ReplicaStep):
            what = "is fenced" if step.fenced else "holds something else"
            return f"the copy of {step.replica} {what}: {in_brief(made.shown, 120)}"
        said = f"{made.frontend} calls {made.call}: {in_brief(made.shown, 120)}"
        return f"{step.verb} {step.message}: {said}" if isinstance(step, MessageStep) else said

    def compare(self, number: int, step: AnyStep, made: Called | None) -> None:
        """Compare a step's reply and state with its expectations, and record each mismatch."""
        if made is None:
            if step.expected:
                raise MalformedError("this step makes no call, so it cannot expect a result")
            return
        self.refuse_unknown_error(step.expected.get("reply"), made)
        has_store = "store" in step.expected
        state, plane, store = self.caller.machine.shown(made.frontend, has_store=has_store)
        made = replace(made, state=state, plane=plane, store=store)
        for found in expected_differences(step.expected, made):
            clause = clause_of(as_recorded(made), found, self.case.plane.mode)
            self.departures.append(
                Departure(
                    number,
                    f"{made.frontend} calls {made.call}",
                    found.path,
                    abridged(found.expected),
                    abridged(found.observed),
                    clause,
                )
            )

    def refuse_unknown_error(self, expected: Term, made: Called) -> None:
        """Raise MalformedError if a step expects an error with an unknown name.

        The name must be one that the reference returns, or that the case injects.
        """
        match expected:
            case {"error": str(name)} | {"error": [str(name), *_]} if expected != made.shown:
                known = {*ERRORS, *(each for step in self.case.steps for each in errors_in(step))}
                if name not in known:
                    raise MalformedError(unknown("error called", name, sorted(known)))
            case _:
                pass


def is_again(step: AnyStep) -> bool:
    """Return whether a step delivers to a store a batch that a client has already sent."""
    match step:
        case MessageStep():
            return True
        case CallStep(call="store_append" | "store_force"):
            return "'from'" in repr(step.args.get("records"))
        case _:
            return False


def errors_in(step: AnyStep) -> Iterator[str]:
    """Yield the name of each error that a step injects into a command, append or read."""
    for one in () if isinstance(step, ReplicaStep) else faults_of(step.answers):
        match answer(one.answer):
            case {"error": str(name)} | {"error": [str(name), *_]}:
                yield name
            case _:
                pass


def run_case(case: Case) -> CaseResult:
    """Run a case, whether it lists calls or the steps of a scope, and return its result.

    Raises MalformedError if it cannot be run: for an unknown name, or a step that cannot be taken.
    """
    match case:
        case WorldCase():
            return run_world(case)
        case CallCase():
            return run_calls(case)
