"""Outputs a counterexample as text, as JSON, or as files.

The files are a case that replays it, its states, and the calls that a tested frontend would get. A
run of the machine has no such calls, but a sequence diagram.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from pathlib import Path
from typing import TYPE_CHECKING

from malachi_model.checker.machine.counterexamples.transitions import harm_at_end
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.report.common.narrators import narrator_of
from malachi_model.checker.report.malachi.runs.malachi_stories import (
    RunStory,
    first_run_lines,
    story_of_scope,
)
from malachi_model.checker.report.malachi.runs.marked_steps import MarkedRun
from malachi_model.checker.report.malachi.runs.sequence_diagrams import (
    diagram_of_steps,
    sequence_mermaid,
    sequence_svg,
)
from malachi_model.checker.report.malachi.runs.shown_steps import ShownStep
from malachi_model.checker.report.malachi.runs.state_texts import label_text
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.differences import diff_lines
from malachi_model.checker.support.output import complain, replace_file
from malachi_model.checker.support.wording import step_lines
from malachi_model.checker.versions.edits import edited_definitions
from malachi_model.spec.clauses import clauses

if TYPE_CHECKING:
    from malachi_model.checker.model.cases.case_types import Found, Setup
    from malachi_model.checker.model.cases.scope_runs import CaseModel
    from malachi_model.checker.model.cases.state_traces import ExportedRun


def format_trace(trace: Trace) -> str:
    """Format a trace that has no story: its steps, and then the broken invariant."""
    return "\n".join(_trace_lines(trace, trace, ["nothing changes"]))


def steps_without_messages(trace: Trace) -> list[ShownStep]:
    """Return the steps of a trace with their labels only."""
    return [ShownStep(label_text(move.label, trace.initial)) for move in trace.moves]


def _trace_lines(trace: Trace, shown: Trace, unchanged: Sequence[str] = ()) -> Iterator[str]:
    """Yield each step with its changes, as `shown` has them, and then the invariant that breaks."""
    states = pairwise([shown.initial, *(move.parts for move in shown.moves)])
    details = [[f"  {line}" for line in diff_lines(*ends) or unchanged] for ends in states]
    labels = [step.label for step in steps_without_messages(trace)]
    yield from step_lines(labels, details, loop=trace.loop)
    if trace.remark:
        yield trace.remark
    yield _violation_line(trace)


def displayed_trace(scope: Scope, trace: Trace) -> Trace:
    """Return a trace with each state converted to the scope's display form."""
    moves = tuple(replace(move, parts=scope.show(move.parts)) for move in trace.moves)
    return replace(trace, initial=scope.show(trace.initial), moves=moves)


def trace_report(scope: Scope, trace: Trace, command: str, steps: Sequence[ShownStep] = ()) -> str:
    """Format a counterexample as text, with the rule of its invariant and a rerun command.

    Pass `steps` if the scope's own model cannot replay the trace, as after a symbolic search.
    """
    if narrator_of(scope):  # most steps change only what is not shown: jobs, and messages in flight
        lines = _trace_lines(trace, displayed_trace(scope, trace))
        return _with_spec_rule([*first_run_lines(scope, trace), *lines], trace, command)
    if steps:
        return story_report(RunStory(scope, scope.build(), trace, MarkedRun(steps)), command)
    return story_report(story_of_scope(scope, trace, edited_definitions()), command)


def story_report(story: RunStory, command: str, harm: str = "") -> str:
    """Format a story as text, with the rule of its invariant and a rerun command."""
    return _with_spec_rule([*story.lines(harm), _violation_line(story.trace)], story.trace, command)


def _violation_line(trace: Trace) -> str:
    where = "This violates" if trace.moves else "The initial state violates"
    return f"{where} {trace.law.name} [{trace.law.clause}]: {trace.law.sentence}"


def _with_spec_rule(lines: Sequence[str], trace: Trace, command: str) -> str:
    told = "\n".join(lines)
    spec_rule = next((each for each in clauses() if each.id == trace.law.clause), None)
    said = "" if spec_rule is None else f"\n{spec_rule.id}: {spec_rule.sentence}"
    return f"{told}{said}\nSee it again: {command}"


def trace_json(trace: Trace) -> dict[str, object]:
    """Return a counterexample as JSON: its steps, their changes and the broken invariant."""
    states = pairwise([trace.initial, *(move.parts for move in trace.moves)])
    steps = [
        {"step": move.step, "label": move.label, "changes": list(diff_lines(*ends))}
        for move, ends in zip(trace.moves, states, strict=True)
    ]
    invariant = trace.law
    broken = {"name": invariant.name, "clause": invariant.clause, "sentence": invariant.sentence}
    content: dict[str, object] = {"steps": steps, "law": broken}
    if trace.loop is not None:
        content["loop"] = trace.loop
    if trace.remark:
        content["remark"] = trace.remark
    return content


UNSAFE = re.compile(r"[^A-Za-z0-9.+-]+")


def save_trace(
    folder: Path, name: str, about: str, setup: Setup, scope: Scope, trace: Trace
) -> None:
    """Write a counterexample in each format that applies, named by the first word of `name`."""
    from malachi_model.checker.model.cases.case_files import case_to_toml  # noqa: PLC0415 - slow to import
    from malachi_model.checker.model.cases.scope_runs import case_of, with_built_in_violation  # noqa: PLC0415 - slow to import

    stem = safe_file_stem(name)
    case = case_of(trace, setup.with_change_of(scope), scope.show, name, about)
    if scope.options or scope.without:
        if not trace.moves:
            complain(f"{stem} is not saved: the initial state violates your invariant")
            return
        case = with_built_in_violation(
            case, _model_of_case(case.setup, scope), _found(scope, trace)
        )
    replace_file(folder / f"{stem}.toml", case_to_toml(case))
    exported = _exported(scope, trace, name, about)
    save_exported(folder, stem, exported, has_defect=setup.defect is not None)
    if scope.machine:
        try:
            story = story_of_scope(scope, trace, edited_definitions())
        except Exception as error:  # noqa: BLE001 - the violation matters more than its picture
            complain(f"{stem} is not drawn: the checker could not explain it", [repr(error)])
        else:
            save_diagram(folder, stem, story, is_violation=True)


def _found(scope: Scope, trace: Trace) -> Found:
    from malachi_model.checker.model.cases.case_types import Found  # noqa: PLC0415 - slow to import

    harm = harm_at_end(scope.build(), trace) if scope.machine else None
    return Found(trace.law.name, trace.law.sentence, harm or "", trace.loop)


def _model_of_case(setup: Setup, scope: Scope) -> CaseModel:
    if scope.machine:
        from malachi_model.checker.model.cases.scope_runs import budget_model  # noqa: PLC0415 - slow to import

        return budget_model(setup)
    from malachi_model.checker.model.cases.scope_cases import case_model  # noqa: PLC0415 - it loads the older models

    return case_model(setup)


def _exported(scope: Scope, trace: Trace, name: str, about: str) -> ExportedRun:
    if scope.machine:
        from malachi_model.checker.model.cases import state_traces  # noqa: PLC0415 - slow to import

        states = state_traces.states_of(scope.build(), trace, name, about)
        return state_traces.ExportedRun(states, None)
    from malachi_model.checker.model.cases.exporting import export_trace  # noqa: PLC0415 - it loads the older models

    return export_trace(scope.build(), trace, name, about)


def save_diagram(folder: Path, stem: str, story: RunStory, *, is_violation: bool) -> None:
    """Write a run as a sequence diagram, in SVG and in Mermaid."""
    scope, trace = story.scope, story.trace
    scene = diagram_of_steps(tuple(story.run.steps), scope.name, is_machine=bool(scope.machine))
    notes = [] if trace.loop is None else [f"From step {trace.loop + 1} on, the steps repeat."]
    if is_violation:
        scene = replace(scene, opening=" ".join(["What happened:", *story.opening()]))
        notes.append(_violation_line(trace))
    replace_file(folder / f"{stem}.svg", sequence_svg(scene, scope.name, notes))
    replace_file(folder / f"{stem}.mmd", sequence_mermaid(scene, notes))


def save_exported(folder: Path, stem: str, exported: ExportedRun, *, has_defect: bool) -> None:
    """Write a counterexample's states, and if possible its case and its calls, to files.

    Warn if replaying the calls leads to other states than the trace has. The calls are made without
    any seeded defect, so they show the replies of a correct frontend.
    """
    replace_file(folder / f"{stem}.itf.json", exported.states)
    if exported.case is not None:
        replace_file(folder / f"{stem}.calls.toml", exported.case)
    if exported.calls is None:
        if exported.why_not:
            complain(f"{stem} is not written as calls: {exported.why_not}")
        return
    replace_file(folder / f"{stem}.jsonl", exported.calls)
    if exported.mismatch_at is not None and not has_defect:
        complain(
            f"{stem}.jsonl does not reproduce the run: from step {exported.mismatch_at} on, its"
            " calls lead the documented frontend to other states"
        )


def safe_file_stem(name: str) -> str:
    """Convert a name's first word to a file name, without extension, for any file system."""
    return UNSAFE.sub("-", name.split(" ", 1)[0]).strip("-.") or "case"


def unused_stem(stem: str, taken: set[str]) -> str:
    """Return a file name, with a number if the command has used it, and add it to `taken`."""
    chosen, number = stem, 1
    while chosen.casefold() in taken:  # some file systems ignore case
        number += 1
        chosen = f"{stem}-{number}"
    taken.add(chosen.casefold())
    return chosen
