"""`malachi-model run` and `replay`: play case files, and check recorded calls of a frontend."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, replace
from itertools import chain
from pathlib import Path
from typing import Any

import click

from malachi_model.checker.commands.file_verdicts import JudgeOutcome
from malachi_model.checker.commands.options import FOLDER, Format, format_option
from malachi_model.checker.model.calls.terms import MalformedError
from malachi_model.checker.model.cases.call_cases import run_case
from malachi_model.checker.model.cases.case_files import error_with_location, parse, read
from malachi_model.checker.model.cases.case_types import CaseResult, ScopeCase, TargetCase
from malachi_model.checker.model.cases.deviations import DeviationsError
from malachi_model.checker.model.cases.exporting import export_case
from malachi_model.checker.model.cases.replaying import ROWS, ReplayResult, replay_paths
from malachi_model.checker.report.counterexamples import save_exported
from malachi_model.checker.support.exits import CommandError, Exit, worst
from malachi_model.checker.support.inputs import files_below
from malachi_model.checker.support.output import complain, progress_line
from malachi_model.checker.support.wording import counted, cut_middle, printable

SUFFIX = ".toml"
SHOWN = 20
"""The most mismatches of a case that the text report shows."""

EXITS = {"as expected": Exit.OK, "undecided": Exit.UNDETERMINED}


@click.command("run", hidden=True)
@click.argument("paths", nargs=-1, required=True, metavar="PATH...")
@click.option("--story", "is_told", is_flag=True, help="Show each step and what it changed.")
@click.option(
    "--out",
    "folder",
    type=FOLDER,
    help="Save each run in this folder, as a recording (.jsonl) and as states in the Informal Trace"
    " Format (.itf.json).",
)
@format_option
def run_command(paths: tuple[str, ...], is_told: bool, folder: Path | None, form: Format) -> int:
    """Like `judge`, for cases only.

    PATH is a case, or a folder of cases. Each is run, and compared with what it expects. A case may
    expect an invariant to break at a given step.
    """
    return run_cases(paths, {}, is_told=is_told, folder=folder).show(form)


def run_cases(
    paths: Sequence[str], copies: Mapping[str, Path], *, is_told: bool, folder: Path | None
) -> JudgeOutcome:
    """Run the case files and return the outcome. `copies` maps each pipe to its saved content."""
    run = CaseRunner(folder)
    for path in find_case_files(paths, run):
        run.run_case(path, copies.get(str(path), path))

    def json_report() -> dict[str, object]:
        files = [case_json(path, result) for path, result in run.results]
        return {"files": files, "unreadable": run.unreadable, "verdict": run.verdict}

    lines = (line for each in run.results for line in printable_case_lines(*each, is_told=is_told))
    return JudgeOutcome(run.exit, "run", json_report, chain(lines, [run.summary]))


class CaseRunner:
    """Runs cases one after the other and collects their results."""

    def __init__(self, folder: Path | None) -> None:
        self.folder = folder
        self.results: list[tuple[Path, CaseResult]] = []
        self.unreadable: list[str] = []
        self.empty: list[str] = []

    def run_case(self, path: Path, content: Path) -> None:
        """Run the case file `content`, and store its result or its error under the name `path`."""
        written = ""
        try:
            written = read(content)
            case = parse(written)
            self.results.append((path, run_case(case)))
            if self.folder is None:
                return
            if isinstance(case, TargetCase):
                complain(f"{path} is not saved: a case of the target protocol has no other form")
            else:
                has_defect = isinstance(case, ScopeCase) and case.world.defect is not None
                save_exported(self.folder, path.stem, export_case(case), has_defect=has_defect)
        except MalformedError as error:
            self.unreadable.append(error_with_location(path, written, error))
            complain(cut_middle(self.unreadable[-1]))

    @property
    def exit(self) -> Exit:
        """The exit code for all cases together."""
        exits = [EXITS.get(result.verdict, Exit.BROKEN) for _, result in self.results]
        exits += [Exit.USAGE] * len(self.unreadable) + [Exit.NOTHING] * len(self.empty)
        return worst(exits)

    @property
    def counts_phrase(self) -> str:
        """A phrase with the number of cases run, and of unreadable files if there are any."""
        cases, files = counted(len(self.results), "case"), counted(len(self.unreadable), "file")
        if self.results:
            cases += f" ({totals_phrase([result for _, result in self.results])})"
        if not self.unreadable:
            return cases
        return f"{files}, beside {cases}" if self.results else files

    @property
    def summary(self) -> str:
        """The last line of the text report."""
        if self.exit is not Exit.BROKEN:
            return f"{self.verdict}: {self.counts_phrase}"
        results = [result for _, result in self.results]
        failed = sum(each.verdict not in EXITS for each in results)
        said = f"failed: {failed:,} of {counted(len(results), 'case')} ({totals_phrase(results)})"
        files = counted(len(self.unreadable), "file")
        return f"{said}; unreadable: {files}" if self.unreadable else said

    @property
    def verdict(self) -> str:
        """The overall verdict in the JSON report, such as `as expected` or `differs`."""
        words = {Exit.OK: "as expected", Exit.BROKEN: "differs", Exit.USAGE: "unreadable"}
        return (words | {Exit.UNDETERMINED: "undecided"}).get(self.exit, "empty")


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
    if "" in paths:
        raise CommandError("a PATH is empty: name a case or a folder of them (. is this one)")
    for each in paths:
        path = Path(each)
        if not is_folder(path):
            yield path
            continue
        below = files_below(path, {SUFFIX})
        for error in below.errors:
            run.unreadable.append(error)
            complain(error)
        if not below.files and not below.errors:
            run.empty.append(each)
            complain(f"{each}: no {SUFFIX} file in this folder: nothing to run")
        yield from below.files


def is_folder(path: Path) -> bool:
    """Return whether a path is a folder; False on any OSError, such as too long a name."""
    try:
        return path.is_dir()
    except OSError:
        return False


def printable_case_lines(path: Path, result: CaseResult, *, is_told: bool) -> Iterator[str]:
    """Yield the text report of one case, with each line shortened and safe to print."""
    taken, steps = len(result.taken), len(result.case.steps)
    whole = counted(steps, "step") if taken == steps else f"{taken} of {counted(steps, 'step')}"
    for line in raw_case_lines(path, result, whole, is_told=is_told):
        yield printable(cut_middle(line))


def raw_case_lines(path: Path, result: CaseResult, whole: str, *, is_told: bool) -> Iterator[str]:
    """Yield a case's report lines at full width. `whole` is a phrase such as `3 of 5 steps`."""
    name = result.case.heading.name
    yield f"{path}: {result.verdict}, {whole}" + (f": {name}" if name != path.stem else "")
    if is_told:
        width = len(str(len(result.taken)))
        for number, step in enumerate(result.taken, 1):
            yield f"{number:>{width}}. {step.said}"
            for line in step.changes or ("nothing changes",):
                yield f"{'':>{width}}    {line}"
    for departure in result.departures[:SHOWN]:
        yield from indented(departure.text())
    if len(result.departures) > SHOWN:
        yield f"  and {len(result.departures) - SHOWN} more mismatches (--format json)"
    if is_told or not result.breaks_as_expected:
        for broken in result.broken:
            yield from indented(broken.text())
    if result.breaks is not None and not result.breaks_as_expected:
        yield f"  expected step {result.breaks.step} to break {result.breaks.law}"
    yield from (f"  note: {note}" for note in (result.outcome.notes if result.outcome else ()))
    if result.verdict == "undecided":
        advice = (
            "restart the stopped nodes before `Serve`, and lose fewer copies"
            if result.unread
            else "add `reply = ...` to the steps that matter"
        )
        yield f"  {result.why_undecided}: {advice}"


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
        "departures": [asdict(one) for one in result.departures],
        "broken": [asdict(one) for one in result.broken],
        "expected_break": None if breaks is None else {"law": breaks.law, "step": breaks.step},
        "expectations": result.expectation_count,
        "writes": outcome and {"sent": outcome.writes, "succeeded": outcome.succeeded},
        "notes": list(outcome.notes if outcome else ()),
    }


WARNED = 5
"""The most recordings without a footer that are listed by name."""


@click.command(hidden=True)
@click.argument("paths", nargs=-1, required=True, metavar="PATH...")
@format_option
def replay(paths: tuple[str, ...], form: Format) -> int:
    """Like `judge`, for recordings only.

    PATH is a recording, or a folder of recordings. Each call is replayed on the reference, and its
    effects, its reply and the state after it are compared.
    """
    return replay_recordings(paths, {}).show(form)


def replay_recordings(
    paths: Sequence[str], copies: Mapping[str, Path], repairs: Sequence[str] = ()
) -> JudgeOutcome:
    """Replay recordings and folders. `copies` maps each pipe to a file with its content."""
    try:
        with progress_line() as show:
            found = replay_paths(
                [copies.get(each, each) for each in paths],
                lambda done, of: show(f"{done}/{of} files") if show else None,
                repairs=repairs,
            )
    except DeviationsError as error:
        raise CommandError(str(error)) from None
    result = with_file_names(found, {str(copy): name for name, copy in copies.items()})
    complaints = [cut_middle(each.text()) for each in (*result.malformed, *result.unselected)]
    complaints += [f"warning: {each.text()}" for each in result.without_footer[:WARNED]]
    if (more := len(result.without_footer) - WARNED) > 0:
        complaints.append(f"warning: {more} more recordings have no footer")
    return JudgeOutcome(
        Exit(result.exit_code),
        "replay",
        lambda: {key: each for key, each in result.as_json().items() if key != "schema"},
        replay_lines(result),
        complaints,
        result.interrupted,
    )


def with_file_names(result: ReplayResult, names: Mapping[str, str]) -> ReplayResult:
    """Return the result of a replay with its files renamed; `names` maps old names to new ones."""
    rows: dict[str, Any] = {
        row: tuple(replace(one, file=names.get(one.file, one.file)) for one in getattr(result, row))
        for row in ("differences", *ROWS)
    }
    return replace(result, **rows)


def replay_lines(result: ReplayResult) -> Iterator[str]:
    """Yield the text report of a replay: the first differences, the deviations and the totals."""
    for difference in result.differences[:SHOWN]:
        yield from map(cut_middle, difference.text().split("\n"))
    if len(result.differences) > SHOWN:
        yield f"and {len(result.differences) - SHOWN} more calls that differ (--format json)"
    for stale in result.stale:
        yield f"stale deviation: {stale.text()}"
    kinds = Counter((known.deviation, known.clause) for known in result.known)
    for (kind, clause), covered in sorted(kinds.items()):
        yield f"known deviation from {clause}, {kind}: {counted(covered, 'call')}"
    yield (
        f"{result.verdict}: {counted(result.files, 'file')}, {counted(result.calls, 'call')}, "
        f"{result.agree:,} agree, {result.known_deviations:,} known deviations, "
        f"{result.unexplained:,} unexplained"
    )
