"""Runs a case whose steps call frontends and deliver their messages to the stores.

A `Term` is a JSON value. `fields`, `items` and `text` return one as an object, a list or a string,
or raise an error with the name in their second argument. A `Divergence` is (path, expected,
observed). A `Dispatch` is a batch, a `Roll` is a fence, and a `Latch` is a fence's answer.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Literal

from malachi_model.checker.calls import environment, recording_codecs
from malachi_model.checker.calls.environment import (
    as_effect,
    change_replica,
    fence_replica,
)
from malachi_model.checker.calls.recorded_calls import write_reply
from malachi_model.checker.invariants.run_history import kept_prefix_length
from malachi_model.checker.json_codecs.terms import (
    MalformedError,
    Term,
    fields,
    items,
    require_known,
    text,
)
from malachi_model.checker.model.cases import case_types
from malachi_model.checker.model.cases.broken_rules import rule_id_of
from malachi_model.checker.model.cases.case_checker import CaseChecker, checked_invariants
from malachi_model.checker.model.cases.case_files import (
    StepError,
    in_step,
)
from malachi_model.checker.model.cases.case_types import AnyStep, CallStep, CaseResult, MessageStep
from malachi_model.checker.model.cases.machine import IMPLEMENTATION, CaseCaller, MadeCall
from malachi_model.checker.model.cases.recordings import CallLine, Preamble
from malachi_model.checker.model.cases.request_faults import decode_answers
from malachi_model.checker.model.cases.value_paths import (
    Divergence,
    abridged_json,
    differences,
    path_text,
    term_at,
    with_stored_ids,
)
from malachi_model.checker.model.cases.write_summary import Write, summarize_writes, writes_in
from malachi_model.checker.support.toml_text import toml_value
from malachi_model.checker.support.wording import in_brief
from malachi_model.reference.store import Latch, Log
from malachi_model.spec.maps import Map
from malachi_model.spec.replies import Appended, Failed, Ok, Planned, Refusal, Sealed
from malachi_model.spec.vocabulary import Broker, Dispatch, Offset, Record, Roll, SegmentId


def expected_differences(expected: Mapping[str, Term], made: MadeCall) -> Iterator[Divergence]:
    """Yield each difference between what a case's step expects and what its call did."""
    if "reply" in expected:
        yield from differences("reply", expected["reply"], made.shown)
    for path, value in fields(expected.get("reply_at", {}), "reply_at").items():
        yield from path_differences(made.shown, path, value, f"reply.{path}")
    if "effects" in expected:
        yield from effect_differences(items(expected["effects"], "effects"), made.effects)
    for key, there, known in (
        ("state", made.state, sorted(recording_codecs.HELD)),
        ("plane", made.plane, sorted(recording_codecs.LISTED)),
        ("store", {"store": made.store}, ["store"]),
    ):
        for path, value in fields(expected.get(key, {}), key).items():
            yield from state_differences(key, path, value, there, known)


def state_differences(
    key: str, path: str, value: Term, there: Term, known: list[str]
) -> Iterator[Divergence]:
    """Yield the differences between the expected and the actual value at a state's path.

    `key` says whether the path is in the frontend, the control plane or the store. Raises
    MalformedError if the path does not begin with a name in `known`.
    """
    path = with_stored_ids(path)  # it may be copied from a report
    at = f"store{path}" if key == "store" else path
    require_known(f"part of {key} called", at.partition(".")[0].partition("[")[0], known)
    under = {"state": f"state.{path}", "plane": f"authority.{path}", "store": at}[key]
    yield from path_differences(there, at, value, under)


def path_differences(there: Term, at: str, value: Term, under: str) -> Iterator[Divergence]:
    """Yield the differences between the expected `value` and the value at path `at` in `there`.

    If None is expected for a path that ends in `[key]`, a missing entry matches too.
    """
    is_there, found = term_at(there, at)
    if is_there:
        yield from differences(under, value, found)
    elif value is not None or not at.endswith("]"):
        yield Divergence(under, value, "(absent)")


def effect_differences(expected: list[Term], there: list[Term]) -> Iterator[Divergence]:
    """Yield the differences between the requests that a call should send and those it sent.

    A field that the case omits matches any value.
    """
    if len(expected) != len(there):
        kinds: list[Term] = [fields(one, "an effect").get("kind") for one in there]
        yield Divergence("effects", [fields(one, "effect").get("kind") for one in expected], kinds)
        return
    for at, (one, other) in enumerate(zip(expected, there, strict=True)):
        for name, value in fields(one, "an effect").items():
            yield from differences(f"effects[{at}].{name}", value, fields(other, "effect")[name])


def store_differences(
    before: Mapping[SegmentId, Log], after: Mapping[SegmentId, Log]
) -> Iterator[Divergence]:
    """Yield each difference between the stores' logs before and after a step."""
    for segment_id in (*sorted(before), *sorted(set(after) - set(before))):
        old, new = before.get(segment_id), after.get(segment_id)
        if old is new:
            continue
        # Compare only the records after the common prefix, and add its length back to the reported
        # index.
        kept = 0 if new is None else kept_prefix_length(old, new)
        tails = (
            {segment_id: Log(Offset(log.start + kept), log.records[kept:], log.latch)}
            if log
            else {}
            for log in (old, new)
        )
        for one in differences(
            "store", *(recording_codecs.STORE.encode(Map(each)) for each in tails)
        ):
            key = re.fullmatch(r"(?s)(.*\.keys)\[(\d+)\]", one.path)
            yield replace(one, path=f"{key[1]}[{int(key[2]) + kept}]") if key else one


def as_call_line(made: MadeCall) -> CallLine:
    """Convert a call that the reference made into the form that a recording uses."""
    effects = [fields(one, "effect") for one in made.effects]
    # The call comes from no file, so its line and its number are 0.
    return CallLine(0, 0, made.frontend, made.call, made.terms, made.shown, effects)


Stage = Literal["sent", "answered", "heard", "lost"]
STAGES: Mapping[Stage, tuple[case_types.Verb, ...]] = {
    "sent": ("deliver", "lose"),
    "answered": ("hear", "lose"),
    "heard": (),
    "lost": (),
}
"""For each stage of a message's delivery, the actions that a case may take next."""


@dataclass(slots=True)
class SavedMessage:
    """A batch or a fence that a frontend sends to a store, and the stage of its delivery."""

    frontend: str
    body: Dispatch | Roll
    stage: Stage = "sent"
    answer: object = None


class SavedMessages:
    """The batches and fences that the steps of a case have saved with `keep`, by name."""

    def __init__(self, caller: CaseCaller) -> None:
        self.caller = caller
        self.kept: dict[str, list[SavedMessage]] = {}

    def save(self, name: str, made: MadeCall) -> None:
        """Save under `name` the batches or fences in a call's reply, if it has any."""
        match made.reply:
            case Planned(_, dispatches):
                bodies: Sequence[Dispatch | Roll] = dispatches
            case Roll() as roll:
                bodies = [roll]
            case tuple() as rolls if made.call == "fences_to_send":
                bodies = rolls
            case _:
                return
        self.kept[name] = [SavedMessage(made.frontend, each) for each in bodies]

    def run_step(self, step: MessageStep) -> MadeCall | None:
        """Deliver or lose a saved message or its answer; return the call made, if any."""
        message = self.message_for(step)
        if step.verb not in STAGES[message.stage] and not step.again:
            raise MalformedError(self.wrong_stage_text(step, message))
        if step.verb == "lose":
            message.stage = "lost"
            return None
        if step.verb == "deliver":
            made = self.deliver(message, step)
            if message.stage == "sent":
                message.stage, message.answer = "answered", made.reply
            return made
        message.stage = "heard"
        return self.deliver_answer(message, step)

    def wrong_stage_text(self, step: MessageStep, message: SavedMessage) -> str:
        """Explain that a step is too early or too late for its message, and list valid steps."""
        can = [
            f"{verb} = {toml_value(name)}" + (f", item = {item}" if item else "")
            for name, several in self.kept.items()
            for item, one in enumerate(several)
            for verb in STAGES[one.stage]
        ]
        from malachi_model.checker.model.cases.scope_runs import possible_steps_text  # noqa: PLC0415 - it loads the small models

        said = f"cannot {step.verb} {step.message!r}: it is {message.stage}"
        return f"{said}; of messages, {possible_steps_text(can)}"

    def message_for(self, step: MessageStep) -> SavedMessage:
        """Return the saved message that a step refers to, or raise MalformedError."""
        require_known("message called", step.message, self.kept)
        several = self.kept[step.message]
        if step.item >= len(several):
            raise MalformedError(f"{step.message!r} has {len(several)} messages, counted from 0")
        return several[step.item]

    def deliver(self, message: SavedMessage, step: MessageStep) -> MadeCall:
        """Deliver a batch or a fence to its store, with the step's faults; return the call."""
        # `is_apart` says that the case tracks this segment's replicas one by one, and not as one
        # log.
        body, running, faults = message.body, self.caller.machine, decode_answers(step.answers)
        segment_id, is_apart = body.segment_id, body.segment_id in running.backend.copies
        if isinstance(body, Roll):
            if faults:
                raise MalformedError(
                    "a step that delivers a fence cannot have `answers`: remove it"
                )
            args = {"segment": segment_id, "start_offset": body.start_offset}
            if not is_apart:
                return self.caller.call_with(message.frontend, "store_fence", args)
            running.backend, end, size = fence_replica(
                running.backend, segment_id, body.primary, body.start_offset
            )
            made = self.caller.as_made_call(message.frontend, "store_fence", args, Latch(end, size))
            return replace(made, args={**args, "broker": body.primary})
        if any(each.kind != "replicate" for each in faults):
            raise MalformedError("a step that delivers a batch accepts only answers.replicate")
        args = {"segment": segment_id, "base_offset": body.base_offset, "records": body.records}
        if not faults and not is_apart:
            return self.caller.call_with(message.frontend, "store_append", args)
        # The batch is this step's request number 0, and has no command tag.
        fault = next((one for one in faults if one.applies_to(0, "")), None)
        settled = environment.perform_request(
            running.backend, as_effect(body), fault, running.backend.authority, None
        )
        running.backend = settled.backend
        self.caller.unrecorded = "a batch is answered otherwise than its one log would answer"
        return self.caller.as_made_call(message.frontend, "store_append", args, settled.answer)

    def deliver_answer(self, message: SavedMessage, step: MessageStep) -> MadeCall | None:
        """Give a store's answer to the sender, and return the call that handles it, if any."""
        body, faults = message.body, decode_answers(step.answers)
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
    *sorted(
        each.name
        for each in Refusal.__subclasses__()
        # The target protocol has a refusal of its own, which no call of a frontend returns.
        if each is not Failed and each.__module__ == Refusal.__module__
    ),
    *("no_quorum", "timeout", "unreachable"),
)
"""The error names that a call may return, apart from those that a case injects."""


def run_call_case(case: case_types.CallCase) -> CaseResult:
    """Run a case of calls, checking the invariants after each; raise MalformedError if invalid."""
    return new_call_run(case, keeps_states=False).result()


def new_call_run(case: case_types.CallCase, *, keeps_states: bool = True) -> CallCaseRun:
    """Return a new run of a case. Raises MalformedError if it names an unknown invariant."""
    if case.breaks is not None:
        require_known("invariant of calls named", case.breaks.invariant, checked_invariants())
    return CallCaseRun(case, keeps_states=keeps_states)


class CallCaseRun:
    """One execution of a case that lists calls: the simulated cluster and the results."""

    def __init__(self, case: case_types.CallCase, *, keeps_states: bool = True) -> None:
        self.case = case
        self.caller = CaseCaller(Preamble(case.heading.name, IMPLEMENTATION, case.plane))
        self.caller.is_shown = keeps_states
        self.kept: dict[str, MadeCall] = {}
        self.messages = SavedMessages(self.caller)
        self.checker = CaseChecker(self.caller.machine, case.plane)
        self.names = sorted({step.frontend for step in case.steps if isinstance(step, CallStep)})
        self.states = [self.state()]
        """The full state before the first step and, if states are kept, after each step."""
        self.writes: list[Write] = []
        self.taken: list[case_types.StepDone] = []
        self.mismatches: list[case_types.CaseMismatch] = []
        self.broken: tuple[case_types.Violated, ...] = ()

    def result(self) -> CaseResult:
        """Run all steps, and return the result of the case."""
        for number, step in enumerate(self.case.steps, 1):
            self.run_and_check(number, step)
        found = tuple(self.taken), tuple(self.mismatches), self.broken
        return CaseResult(self.case, *found, summarize_writes(self.caller.machine, self.writes))

    def run_and_check(self, number: int, step: AnyStep) -> MadeCall | None:
        """Run a step, record what it changes and which checks fail, and return any call made."""
        shown, logs = self.encoded_state(has_store=False), self.caller.machine.backend.logs
        with in_step(number):
            self.checker.begin_step(self.caller_of(step))
            made = self.run_step(step)
            self.record_mismatches(number, step, made)
        of_calls = differences("", shown, self.encoded_state(has_store=False))
        changed = (*of_calls, *store_differences(logs, self.caller.machine.backend.logs))
        said = tuple(
            f"{path_text(one.path)}: {in_brief(one.expected)} -> {in_brief(one.observed)}"
            for one in changed
        )
        self.taken.append(case_types.StepDone(self.describe_step(step, made), said))
        if self.caller.is_shown:
            self.states.append(self.state())
        if made is not None:
            self.writes += writes_in(number, made)
            self.broken += self.checker.check_step(
                number, made, is_planned=uses_earlier_message(step)
            )
        return made

    def caller_of(self, step: AnyStep) -> str:
        """Return the name of the frontend that a step concerns.

        For a step that changes a replica directly, this is the frontend of the last call.
        """
        match step:
            case CallStep():
                return step.frontend
            case MessageStep():
                return self.messages.message_for(step).frontend
            case case_types.ReplicaStep():
                return self.caller.called[-1].frontend if self.caller.called else ""

    def calls(self) -> list[MadeCall]:
        """Run all steps without checking the results, and return the calls that they make.

        Raises StepError for a step that is invalid or changes a single replica.
        """
        for number, step in enumerate(self.case.steps, 1):
            if isinstance(step, case_types.ReplicaStep):
                said = "a broker is tested over one log for each segment: leave out the replica"
                raise StepError(number, f"{said}, or give this case to `malachi-model judge`")
            with in_step(number):
                self.run_step(step)
        return self.caller.called

    def run_step(self, step: AnyStep) -> MadeCall | None:
        """Run a step and return its call, if any. Later steps can refer to it by its `keep`."""
        match step:
            case MessageStep():
                made = self.messages.run_step(step)
            case case_types.ReplicaStep():
                made = self.change_replica(step)
            case CallStep():
                args = {key: self.resolve_references(value) for key, value in step.args.items()}
                answers = decode_answers(step.answers)
                made = self.caller.call(step.frontend, step.call, args, answers)
        if step.keep is not None:
            if step.keep in self.kept:
                raise MalformedError(f"keep is {step.keep!r}, and an earlier step has that name")
            if made is None:
                raise MalformedError("this step has no reply to keep: remove `keep`")
            self.kept[step.keep] = made
            self.messages.save(step.keep, made)
        return made

    def change_replica(self, step: case_types.ReplicaStep) -> MadeCall:
        """Fence one replica of a segment, truncate it, or replace its records."""
        running, broker = self.caller.machine, Broker(step.replica)
        terms: dict[str, Term] = {"segment": self.resolve_references(step.segment)}
        segment_id = recording_codecs.SEGMENT.decode(terms["segment"], "segment")
        reply: object = Ok()
        if step.fenced:
            start = environment.start_of(running.backend, segment_id)
            running.backend, end, size = fence_replica(running.backend, segment_id, broker, start)
            reply = Latch(end, size)
        else:
            holds = terms["holds"] = self.resolve_references(step.holds)
            form = (
                recording_codecs.NATURAL
                if isinstance(holds, int)
                else recording_codecs.codec_for(tuple[Record, ...])
            )
            left = form.decode(holds, "holds")
            running.backend = change_replica(running.backend, segment_id, broker, left)
        self.caller.unrecorded = "it tells replicas apart, and a recording has one log of a segment"
        return self.caller.as_made_call(
            step.replica, "replica", {"segment": segment_id}, reply, terms
        )

    def resolve_references(self, term: Term) -> Term:
        """Return an argument with each reference to a saved reply replaced by its value."""
        match term:
            case {"from": str(name), **rest} if rest.keys() <= {"at"}:
                require_known("kept reply called", name, self.kept)
                path = text(fields(term, "a reference").get("at", ""), "at")
                is_there, found = term_at(self.kept[name].shown, path)
                if not is_there:
                    raise MalformedError(f"the reply {name!r} has nothing at {path!r}")
                return found
            case dict():
                return {key: self.resolve_references(each) for key, each in term.items()}
            case list():
                return [self.resolve_references(each) for each in term]
            case _:
                return term

    def state(self) -> dict[str, object]:
        """Return all frontends, the control plane and the store. An unopened frontend is None."""
        machine = self.caller.machine
        fronts: dict[str, object] = {name: machine.frontends.get(name) for name in self.names}
        return fronts | {"plane": machine.backend.authority, "store": machine.backend.logs}

    def encoded_state(self, *, has_store: bool = True) -> dict[str, Term]:
        """Return the cluster's state as JSON, under each frontend's name, `plane` and `store`."""
        machine = self.caller.machine
        by_name = sorted(machine.frontends.items())
        fronts: dict[str, Term] = {
            name: recording_codecs.STATE.encode(front) for name, front in by_name
        }
        _, fronts["plane"], fronts["store"] = machine.encoded_state("", has_store=has_store)
        return fronts

    def describe_step(self, step: AnyStep, made: MadeCall | None) -> str:
        """Describe a step and its reply in a few words."""
        if isinstance(step, MessageStep) and made is None:
            return f"{step.verb} {step.message}"
        assert made is not None, "a call was made"
        if isinstance(step, case_types.ReplicaStep):
            what = "is fenced" if step.fenced else "holds something else"
            return f"the copy of {step.replica} {what}: {in_brief(made.shown, 120)}"
        said = f"{made.frontend} calls {made.call}: {in_brief(made.shown, 120)}"
        return f"{step.verb} {step.message}: {said}" if isinstance(step, MessageStep) else said

    def record_mismatches(self, number: int, step: AnyStep, made: MadeCall | None) -> None:
        """Compare a step's reply and state with its expectations, and record each mismatch."""
        if made is None:
            if step.expected:
                raise MalformedError("this step makes no call, so it cannot expect a result")
            return
        self.check_error_name(step.expected.get("reply"), made)
        has_store = "store" in step.expected
        state, plane, store = self.caller.machine.encoded_state(made.frontend, has_store=has_store)
        made = replace(made, state=state, plane=plane, store=store)
        for found in expected_differences(step.expected, made):
            rule_id = rule_id_of(as_call_line(made), found, self.case.plane.mode)
            who = f"{made.frontend} calls {made.call}"
            expected = abridged_json(found.expected)
            observed = abridged_json(found.observed)
            mismatch = case_types.CaseMismatch(number, who, found.path, expected, observed, rule_id)
            self.mismatches.append(mismatch)

    def check_error_name(self, expected: Term, made: MadeCall) -> None:
        """Raise MalformedError if a step expects an error that is neither known nor injected."""
        match expected:
            case {"error": str(name)} | {"error": [str(name), *_]} if expected != made.shown:
                injected = (each for step in self.case.steps for each in injected_errors(step))
                require_known("error called", name, sorted({*ERRORS, *injected}))
            case _:
                pass


def uses_earlier_message(step: AnyStep) -> bool:
    """Return whether a step delivers or loses a saved message, or appends saved records."""
    match step:
        case MessageStep():
            return True
        case CallStep(call="store_append" | "store_force"):
            return has_reference(step.args.get("records"))
        case _:
            return False


def has_reference(term: Term) -> bool:
    """Return whether an argument refers to a saved reply, at any depth."""
    if isinstance(term, dict):
        return "from" in term or any(map(has_reference, term.values()))
    return isinstance(term, list) and any(map(has_reference, term))


def injected_errors(step: AnyStep) -> Iterator[str]:
    """Yield the name of each error that a step injects into a command, append or read."""
    for one in () if isinstance(step, case_types.ReplicaStep) else decode_answers(step.answers):
        match write_reply(one.answer):
            case {"error": str(name)} | {"error": [str(name), *_]}:
                yield name
            case _:
                pass


def run_case(case: case_types.Case) -> CaseResult:
    """Run a case, of any kind, and return its result.

    Raises MalformedError if it cannot be run: for an unknown name, or a step that cannot be taken.
    """
    match case:
        case case_types.ScopeCase():
            from malachi_model.checker.model.cases.scope_cases import run_scope_case  # noqa: PLC0415 - it loads the small models

            return run_scope_case(case)
        case case_types.CallCase():
            return run_call_case(case)
        case case_types.TargetCase():
            return case_types.target_player().run(case)
