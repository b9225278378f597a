"""Plays case files for `judge`, and words the report."""

import os
import shlex
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from itertools import chain
from pathlib import Path

from malachi_model.checker.bugs.protocol_bugs import protocol_bug_of
from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.judge.checklists import (
    case_item,
    cases_checklist,
    frozen_revision,
)
from malachi_model.checker.judge.file_verdicts import JudgeOutcome
from malachi_model.checker.machine.scopes.machine_scopes import is_of_machine
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT
from malachi_model.checker.model.cases.call_cases import run_case
from malachi_model.checker.model.cases.case_files import error_with_location, parse, read
from malachi_model.checker.model.cases.case_types import Case, CaseResult, ScopeCase, TargetCase
from malachi_model.checker.model.cases.exporting import export_case
from malachi_model.checker.model.cases.scope_cases import new_scope_run
from malachi_model.checker.model.common.own_design import with_own_code
from malachi_model.checker.model.malachi.counterexamples.catalogue import counterexample_named
from malachi_model.checker.model.malachi.defects.defects import defect_named
from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.checker.report.malachi.bugs.expectations import expectation_of
from malachi_model.checker.report.malachi.runs.counterexamples import (
    save_diagram,
    save_exported,
    unused_stem,
)
from malachi_model.checker.report.malachi.runs.malachi_stories import RunStory, story_of
from malachi_model.checker.report.malachi.runs.marked_steps import defect_in, edit_in
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.inputs import files_below
from malachi_model.checker.support.output import complain
from malachi_model.checker.support.verdicts import (
    Failed,
    Untested,
    conclude,
)
from malachi_model.checker.support.wording import counted, cut_middle, listed, printable, wrapped
from malachi_model.checker.versions.edits import edited_definitions
from malachi_model.checker.versions.evidence import gathering
from malachi_model.checker.versions.watched_edits import WatchedEdits

SUFFIX = ".toml"
SHOWN = 20
"""The most mismatches of a case that the text report shows."""

VERDICTS = {
    Exit.OK: "as expected",
    Exit.BROKEN: "differs",
    Exit.USAGE: "unreadable",
    Exit.UNDETERMINED: "undecided",
    Exit.NOTHING: "empty",
}
"""The field `verdict` of the JSON report on cases, for each exit code."""


def run_cases(
    paths: Sequence[str],
    copies: Mapping[str, Path],
    *,
    is_told: bool,
    folder: Path | None,
    files: Sequence[Path] = (),
) -> JudgeOutcome:
    """Run the case files and return the outcome. `copies` maps each pipe to its saved content."""
    run, edits = CaseRunner(folder, files), WatchedEdits()
    with edits.probing(), gathering() as evidence:
        for path in find_case_files(paths, run):
            run.run_case(path, copies.get(str(path), path))
    if files and not all(_is_of_machine(result) for _, result in run.results):
        raise CommandError("--with is only for cases of the machine: leave out the others")
    checklist = cases_checklist(run.results, run.unplayed, is_told=is_told)
    ran_target = any(isinstance(result.case, TargetCase) for _, result in run.results)
    checklist = with_own_code(checklist, evidence, edits, ran_target=ran_target)

    def json_report() -> dict[str, object]:
        files = [case_json(path, result) for path, result in run.results]
        verdict = VERDICTS[conclude(checklist).exit_code]
        return {"files": files, "unreadable": run.unreadable, "verdict": verdict}

    lines = (line for each in run.results for line in case_lines(*each, is_told=is_told))
    shown = (printable(cut_middle(line)) for line in lines)
    return JudgeOutcome(checklist, "run", json_report, chain(shown, [run.summary]))


def _is_of_machine(result: CaseResult) -> bool:
    return isinstance(result.case, ScopeCase) and is_of_machine(result.case.setup.scope)


class CaseRunner:
    """Runs cases one after the other and collects their results."""

    def __init__(self, folder: Path | None, files: Sequence[Path]) -> None:
        self.folder = folder
        self.experiment = NO_EXPERIMENT
        """What the files of `--with` change."""
        if files:
            from malachi_model.checker.overrides.experimenting import TriedChange  # noqa: PLC0415 - slow to import

            self.experiment = TriedChange(files).experiment
        self.results: list[tuple[Path, CaseResult]] = []
        self.unreadable: list[str] = []
        self.unplayed: list[Untested] = []
        self._saved_names: set[str] = set()

    def run_case(self, path: Path, content: Path) -> None:
        """Run the case file `content`, and store its result or its error under the name `path`."""
        written = ""
        try:
            written = read(content)
            case = parse(written)
            result = self.play(case)
            self.results.append((path, result))
            if self.folder is None:
                return
            case = result.case
            if isinstance(case, TargetCase):
                complain(f"{path} is not saved: a case of the target protocol has no other form")
            else:
                has_defect = isinstance(case, ScopeCase) and case.setup.defect is not None
                stem = unused_stem(path.stem, self._saved_names)
                save_exported(self.folder, stem, export_case(case), has_defect=has_defect)
                if isinstance(case, ScopeCase) and is_of_machine(case.setup.scope):
                    story, is_violation = story_of_case(case)
                    save_diagram(self.folder, stem, story, is_violation=is_violation)
        except MalformedError as error:
            self.refuse(path, error_with_location(path, written, error))

    def play(self, case: Case) -> CaseResult:
        """Play a case with what it was saved with. Raises MalformedError if that is missing.

        Only a regression test may do without, since the fix may be to drop that code.
        """
        if not isinstance(case, ScopeCase):
            return run_case(case)
        case = replace(case, setup=replace(case.setup, experiment=self.experiment))
        if case.setup.is_of_adapter:
            lacking, advice = "your frontend", "give it to `check`, with --adapter"
        elif case.setup.files and not self.experiment.files:
            options = (word for file in case.setup.files for word in ("--with", file))
            lacking, advice = listed(case.setup.files), f"add {shlex.join(options)}"
        else:
            return run_case(case)
        if case.is_regression_test:
            with suppress(MalformedError):  # its steps or its invariant come from that code
                result = run_case(case)
                left_out = (lacking, f"the run was saved with it: {advice}")
                return replace(result, left_out=(*result.left_out, left_out))
        raise MalformedError(f"the run was saved with {lacking}: {advice}")

    def refuse(self, path: Path, error: str) -> None:
        """Report a file or a folder that cannot be used."""
        self.unreadable.append(error)
        self.unplayed.append(Untested(str(path), "an error prevented the check", Exit.USAGE))
        complain(cut_middle(error))

    @property
    def summary(self) -> str:
        """The line of the text report that counts what was run."""
        results = [result for _, result in self.results]
        line = f"ran {counted(len(results), 'case')}"
        if results:
            line += f" ({totals_phrase(results)})"
        failed = sum(isinstance(case_item(str(path), it), Failed) for path, it in self.results)
        return f"{line}, of which {failed:,} failed" if failed else line


def totals_phrase(results: Sequence[CaseResult]) -> str:
    """Return a phrase with the runs' numbers of steps, expectations and successful writes."""
    steps = counted(sum(len(each.taken) for each in results), "step")
    said = f"{steps}, {counted(sum(each.expectation_count for each in results), 'expectation')}"
    outcomes = [each.outcome for each in results if each.outcome and each.outcome.writes]
    if not outcomes:
        return said
    writes = counted(sum(each.writes for each in outcomes), "write")
    return f"{said}, {sum(each.succeeded for each in outcomes):,} of {writes} succeeded"


def find_case_files(paths: Sequence[str], run: CaseRunner) -> Iterator[Path]:
    """Yield the case files that the paths name; report empty folders, and note them in `run`."""
    for each in paths:
        path = Path(each)
        if not os.path.isdir(path):  # noqa: PTH112 - Path raises for too long a name
            yield path
            continue
        below = files_below(path, {SUFFIX})
        for error in below.errors:
            run.refuse(path, error)
        if not below.files and not below.errors:
            run.unplayed.append(Untested(each, "it holds no case", Exit.NOTHING))
            complain(f"{each}: no {SUFFIX} file in this folder: nothing to run")
        yield from below.files


def case_lines(path: Path, result: CaseResult, *, is_told: bool) -> Iterator[str]:
    """Yield the text report of one case. Its lines may be long, and hold a user's text."""
    taken, steps = len(result.taken), len(result.case.steps)
    whole = counted(steps, "step") if taken == steps else f"{taken} of {counted(steps, 'step')}"
    if revision := frozen_revision(result.case):
        whole += f" on frozen revision {revision}"
    name = result.case.heading.name
    yield f"{path}: {result.verdict}, {whole}" + (f": {name}" if name != path.stem else "")
    if is_told:
        yield from told_lines(result)
    for mismatch in result.mismatches[:SHOWN]:
        yield from indented(mismatch.text())
    if len(result.mismatches) > SHOWN:
        yield f"  and {len(result.mismatches) - SHOWN} more mismatches (--format json)"
    if is_told or not result.breaks_as_expected:
        for broken in result.broken:
            yield from indented(broken.text())
    if result.breaks is not None and not result.breaks_as_expected:
        yield f"  expected step {result.breaks.step} to break {result.breaks.invariant}"
    yield from (f"  note: {note}" for note in result.notes)
    if result.verdict == "undecided":
        yield f"  {result.why_undecided}: {advice_for_undecided(result)}"


def told_lines(result: CaseResult) -> Iterator[str]:
    """Yield each step of a case with what it has changed."""
    if isinstance(result.case, ScopeCase):
        yield from scope_case_lines(result.case)
        return
    width = len(str(len(result.taken)))
    for number, step in enumerate(result.taken, 1):
        yield f"{number:>{width}}. {step.said}"
        for line in step.changes or ("nothing changes",):
            yield f"{'':>{width}}    {line}"


def story_of_case(case: ScopeCase) -> tuple[RunStory, bool]:
    """Return the story of a case in a scope, and whether the run ends with its violation."""
    scope, run = scope_named(case.setup.scope, case.setup.experiment), new_scope_run(case)
    assert scope is not None, "the case has been run"
    broken = {(each.invariant, each.step) for each in run.result().broken}
    trace = run.trace()
    change = defect_in(scope) if case.setup.defect else None
    if change is None and not (case.setup.finding or case.setup.remedy):
        change = edit_in(scope, edited_definitions())
    story = story_of(scope, run.model, trace, change, protocol_bug_of(case.setup.finding or ""))
    return story, (trace.law.name, len(trace.moves)) in broken


def scope_case_lines(case: ScopeCase) -> list[str]:
    """Return the story of a case in a scope. It tells of a harm only if the run has done one."""
    story, is_violation = story_of_case(case)
    if is_violation:
        known = defect_named(case.setup.defect or "") or counterexample_named(
            case.setup.finding or ""
        )
        return story.lines(expectation_of(known).harm_beyond(story.trace) if known else "")
    steps = story.step_lines()
    return [*wrapped(story.legend(steps)), *steps]


def advice_for_undecided(result: CaseResult) -> str:
    """Say how to change a case that has tested too little."""
    if result.is_regression_test:
        return "check its scope instead"
    if result.unreached_expectations:
        return "remove those steps, or move them before the violation"
    if result.unread:
        return "restart the stopped nodes before `Serve`, and lose fewer copies"
    return "add `reply = ...` to the steps that matter"


def indented(text: str) -> Iterator[str]:
    """Yield the lines of a string, indented."""
    return (f"  {line}" for line in text.split("\n"))


def case_json(path: Path, result: CaseResult) -> dict[str, object]:
    """Return the JSON report entry for one case."""
    breaks, outcome = result.breaks, result.outcome
    return {
        "file": str(path),
        "name": result.case.heading.name,
        "verdict": result.verdict,
        "steps": len(result.case.steps),
        "taken": [asdict(one) for one in result.taken],
        "departures": [asdict(one) for one in result.mismatches],
        "broken": [one.as_json() for one in result.broken],
        "expected_break": None
        if breaks is None
        else {"law": breaks.invariant, "step": breaks.step},
        "expectations": result.expectation_count,
        "writes": outcome and {"sent": outcome.writes, "succeeded": outcome.succeeded},
        "notes": list(result.notes),
    }
