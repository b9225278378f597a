"""Exports a run for other tools: as a trace of states (ITF), a recording and a case."""

from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from contextlib import suppress
from dataclasses import dataclass, fields, is_dataclass, replace
from enum import Enum
from json import dumps

from malachi_model.checker.model.cases import case_files
from malachi_model.checker.model.cases.call_cases import new_call_run, run_call_case
from malachi_model.checker.model.cases.case_types import (
    Breaks,
    CallCase,
    CallStep,
    Heading,
    ScopeCase,
)
from malachi_model.checker.model.cases.counterexample_calls import has_ring_changed, transcript_of
from malachi_model.checker.model.cases.machine import CaseCaller, recording_lines
from malachi_model.checker.model.cases.scope_cases import new_scope_run
from malachi_model.checker.model.common.terms import MalformedError, Term
from malachi_model.checker.model.common.wire_codecs import UNIT, encode_bigint
from malachi_model.checker.model.malachi.mechanisms.variables import CommandResult
from malachi_model.checker.model.malachi.scopes.naming import is_scripted
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace

FORMAT_PAGE = "https://apalache-mc.org/docs/adr/015adr-trace.html"
RELEASED_TAGS: Mapping[type, str] = {CommandResult: "Told"}
"""The tags that differ from the name of their class. Readers of exported traces match on tags."""

State = Mapping[str, object]


def trace_in_itf(
    states: Sequence[State],
    phrases: Sequence[str],
    source: str,
    description: str,
    loop: int | None = None,
) -> dict[str, Term]:
    """Return `states` in the Informal Trace Format, with `phrases` as the labels of the steps.

    If the run ends in a cycle, `loop` is the index of the state to which it returns.
    """
    names = list(states[0])
    said = ["the initial state", *phrases]
    told: list[Term] = [
        {"#meta": {"index": index, "label": said[index]}, **_encode_state(state, names)}
        for index, state in enumerate(states)
    ]
    written: dict[str, Term] = {
        "#meta": {
            "format": "ITF",
            "format-description": FORMAT_PAGE,
            "source": source,
            "description": description,
        },
        "vars": list[Term](names),
    }
    if loop is not None:
        written["loop"] = loop
    return written | {"states": told}


def _encode_state(state: State, names: Sequence[str]) -> dict[str, Term]:
    return {name: encode_value(state[name]) for name in names}


def itf_text(trace: Mapping[str, Term]) -> str:
    """Serialize a trace as JSON, with one line for each state."""
    states = trace["states"]
    assert isinstance(states, list), "a trace has states"
    head = dumps({**trace, "states": []}).removesuffix("]}")
    return head + "\n" + ",\n".join(map(dumps, states)) + "\n]}\n"


def encode_value(value: object) -> Term:  # noqa: C901, PLR0911 - one case for each kind of value
    """Encode a value in the Informal Trace Format. Equal values get the same encoding."""
    match value:
        case bool() | str():
            return value.value if isinstance(value, Enum) else value
        case Enum():
            return {"tag": value.name, "value": UNIT}
        case int():
            return encode_bigint(value)
        case None:
            return {"tag": "None", "value": UNIT}
        case bytes():
            return _encode_bytes(value)
        case Mapping():
            pairs = [[encode_value(key), encode_value(each)] for key, each in value.items()]
            return {"#map": sorted(pairs, key=dumps)}
        case AbstractSet():
            return {"#set": sorted(map(encode_value, value), key=dumps)}
        case tuple() if hasattr(value, "_fields"):
            return encode_variant(value, value._fields)
        case tuple() | list():
            return [encode_value(each) for each in value]
        case _ if is_dataclass(value):
            return encode_variant(value, tuple(each.name for each in fields(value)))
        case _:
            name = getattr(value, "__qualname__", type(value).__qualname__)
            return {"#unserializable": str(name)}


def encode_variant(value: object, names: Sequence[str]) -> Term:
    """Encode an instance in the Informal Trace Format, tagged with the name of its class."""
    record: dict[str, Term] = {name: encode_value(getattr(value, name)) for name in names}
    kind = type(value)
    return {"tag": RELEASED_TAGS.get(kind, kind.__name__), "value": record}


def _encode_bytes(value: bytes) -> Term:
    """Encode bytes as a string if they are valid UTF-8, and otherwise in hexadecimal."""
    try:
        return {"tag": "Text", "value": value.decode()}
    except UnicodeDecodeError:
        return {"tag": "Bytes", "value": value.hex()}


SOURCE = "malachi-model"


@dataclass(frozen=True, slots=True)
class ExportedRun:
    """One run, exported as a trace of states, a recording and possibly a case file."""

    states: str
    """The run's states in the Informal Trace Format."""
    calls: str | None
    """The run's calls as a recording in JSON Lines; None if they cannot be recorded."""
    why_not: str = ""
    """Why the run cannot be exported as a recording; empty if it can."""
    mismatch_at: int | None = None
    """The first step after which the recorded calls no longer reproduce the run, or None."""
    case: str | None = None
    """The text of a case file with the run's calls; None unless the scope is scripted.

    The case tracks each replica separately. It ends early if the calls stop reproducing the run.
    """


def export_trace(model: Model, trace: Trace, name: str, about: str) -> ExportedRun:
    """Export a trace, such as a counterexample, in every format that can express it."""
    breaks = f"breaks {trace.law.name} [{trace.law.clause}]"
    said = f"{about}; {breaks}" if trace.law.verdict == "broken" else about
    states = [trace.initial, *(move.parts for move in trace.moves)]
    labels = [move.label for move in trace.moves]
    content = trace_in_itf(states, labels, f"{SOURCE} {model.name}", f"{name}: {said}", trace.loop)
    try:
        recorded = transcript_of(model, trace, name)
        calls = as_recording(recorded.caller)
        exported = ExportedRun(itf_text(content), calls, mismatch_at=recorded.mismatch_at)
    except MalformedError as error:
        exported = ExportedRun(itf_text(content), None, str(error))
    if not is_scripted(model.name):
        return exported
    with suppress(MalformedError):  # then no calls bring the run about, as `why_not` says
        made = transcript_of(model, trace, name, has_replicas=True)
        if made.mismatch_at is not None:  # later steps would script answers that no longer fit
            # Keep the step that differs, unless it changes the ring, which no case can express.
            taken = trace.moves[: made.mismatch_at - has_ring_changed(trace, made.mismatch_at)]
            made = transcript_of(model, replace(trace, moves=taken), name, has_replicas=True)
            if len(taken) < len(trace.moves):
                name += f" (only the first {len(taken)} of its {len(trace.moves)} steps)"
        case = cut_at_violation(made.as_case(Heading(name, about)))
        if case.breaks is None:
            case = expect_last_reply(case)
        return replace(exported, case=case_files.case_to_toml(case))
    return exported


def cut_at_violation(case: CallCase) -> CallCase:
    """Run a case; if it breaks an invariant, cut it after that step and expect the violation."""
    broken = run_call_case(case).broken
    if not broken:
        return case
    breaks = Breaks(broken[0].invariant, broken[0].step)
    return replace(case, steps=case.steps[: broken[0].step], breaks=breaks)


def expect_last_reply(case: CallCase) -> CallCase:
    """Run a case, and let its last call expect the reply that it gets.

    A case that expects nothing is undecided if none of its writes succeeds.
    """
    run = new_call_run(case)
    made = [run.run_step(step) for step in case.steps]
    steps = list(case.steps)
    last = max(at for at, step in enumerate(steps) if isinstance(step, CallStep))
    call = made[last]
    assert call is not None, "each CallStep makes a call"
    steps[last] = replace(steps[last], expected={"reply": call.shown})
    return replace(case, steps=tuple(steps))


def export_case(case: CallCase | ScopeCase) -> ExportedRun:
    """Run a case and export the run. Raises MalformedError if the case cannot be run."""
    heading = case.heading
    if not isinstance(case, CallCase):
        run = new_scope_run(case)
        run.result()
        return export_trace(run.model, run.trace(), heading.name, heading.about)
    made = new_call_run(case)
    result = made.result()
    phrases = [taken.said for taken in result.taken]
    content = trace_in_itf(made.states, phrases, SOURCE, f"{heading.name}: {heading.about}")
    try:
        return ExportedRun(itf_text(content), as_recording(made.caller))
    except MalformedError as error:
        return ExportedRun(itf_text(content), None, str(error))


def as_recording(caller: CaseCaller) -> str:
    """Serialize the calls so far as a recording in JSON Lines. Raises MalformedError."""
    if caller.unrecorded:
        raise MalformedError(caller.unrecorded)
    return "".join(dumps(line) + "\n" for line in recording_lines(caller.header, caller.called))
