"""Exports a run for other tools: as a trace of states (ITF), a recording and a case."""

from contextlib import suppress
from dataclasses import replace
from json import dumps

from malachi_model.checker.json_codecs.terms import MalformedError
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
from malachi_model.checker.model.cases.state_traces import (
    SOURCE,
    ExportedRun,
    itf_text,
    states_of,
    trace_in_itf,
)
from malachi_model.checker.model.malachi.scopes.naming import is_scripted
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace


def export_trace(model: Model, trace: Trace, name: str, about: str) -> ExportedRun:
    """Export a trace, such as a counterexample, in every format that can express it."""
    states = states_of(model, trace, name, about)
    try:
        recorded = transcript_of(model, trace, name)
        calls = as_recording(recorded.caller)
        exported = ExportedRun(states, calls, mismatch_at=recorded.mismatch_at)
    except MalformedError as error:
        exported = ExportedRun(states, None, str(error))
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
