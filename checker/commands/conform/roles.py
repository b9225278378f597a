"""What `conform run`, `serve` and `init` do with `--role`."""

import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from junitparser import Skipped

from malachi_model.checker.conform.channel import Line, format_transcript
from malachi_model.checker.conform.messages import Limits
from malachi_model.checker.conform.pipes_and_sockets import StartError, start_over_pipes
from malachi_model.checker.conform.reports.markdown import WIDTH
from malachi_model.checker.conform.reports.summary import shell_command
from malachi_model.checker.conform.reports.terminal import last_lines
from malachi_model.checker.conform.roles import trials
from malachi_model.checker.conform.roles.programs import Process, ProgramError, Programs
from malachi_model.checker.conform.roles.saved_steps import check_message_ids
from malachi_model.checker.conform.roles.serving import RoleServer, serve_role
from malachi_model.checker.conform.roles.trials import AbortedRunError, Failure, Play
from malachi_model.checker.conform.selection import name_matches
from malachi_model.checker.model.calls.terms import MalformedError
from malachi_model.checker.model.cases.case_files import (
    CaseError,
    StepError,
    case_to_toml,
    load_case,
)
from malachi_model.checker.model.cases.case_types import Heading, TargetCase
from malachi_model.checker.model.cases.target_cases import case_of_run, script_of
from malachi_model.checker.model.defects.target.catalogue import TARGET_DEFECTS, target_defect_named
from malachi_model.checker.model.network.actions import Elapse
from malachi_model.checker.model.network.nodes import Roles
from malachi_model.checker.support import ci_formats
from malachi_model.checker.support.exits import CommandError, Exit, unknown_name
from malachi_model.checker.support.inputs import files_below
from malachi_model.checker.support.output import progress_line, save_case_file, say, write_file
from malachi_model.checker.support.wording import counted, cut_middle, printable

PAGE_LINES = 200
"""The most lines of a report on the Markdown page. So many long lines still fit GitHub's limit."""
LOG_LINES = 10
"""How many lines of each node's standard error a report shows."""


@dataclass(frozen=True, slots=True)
class RoleOptions:
    """The options of `conform run` that apply to a role."""

    role: str
    argv: tuple[str, ...]
    reference: bool
    only: tuple[str, ...]
    files: tuple[Path, ...]
    walks: int | None
    seed: int
    no_shrink: bool
    save: Path | None
    junit_path: Path | None
    markdown_path: Path | None
    transcript_path: Path | None
    start_ms: int
    turn_ms: int

    def starter(self) -> Callable[[], Process]:
        """Return the function that starts one process of the program."""
        if self.reference == bool(self.argv):
            raise CommandError("with --role, give either a PROGRAM after --, or --reference")
        if self.reference:
            return partial(RoleServer, self.role)
        limits = replace(Limits(), start_ms=self.start_ms, turn_ms=self.turn_ms)
        return partial(start_over_pipes, self.argv, limits)

    def command(self, *selection: str) -> str:
        """Return the command that tests the same program in some runs."""
        program = ["--reference"] if self.reference else ["--", *self.argv]
        words = ["malachi-model", "conform", "run", "--role", self.role, *selection]
        # Whether a program hangs depends on these limits.
        if self.start_ms != Limits().start_ms:
            words += ["--start-ms", str(self.start_ms)]
        if self.turn_ms != Limits().turn_ms:
            words += ["--turn-ms", str(self.turn_ms)]
        return shell_command([*words, *program])


@dataclass(slots=True)
class Results:
    """The runs that have passed, and the one that has failed. No run is played after that."""

    passed: list[str] = field(default_factory=list)
    failed: tuple[str, Failure] | None = None
    error: CommandError | None = None
    """Set if the run has failed because the program hung, died or wrote nonsense."""
    steps: int = 0
    """How many steps the program's nodes took in the runs that passed."""
    remarks: list[str] = field(default_factory=list)
    """For each run that passed but did not go as it is written, the reason."""
    undecided: dict[str, str] = field(default_factory=dict)
    """The cases that broke nothing but are no pass, each with the reason."""


def run_role(asked: RoleOptions) -> int:
    """Test a program in one role, and return the exit code."""
    start, plays = asked.starter(), selected_plays(asked)
    with TemporaryDirectory(prefix="malachi-role-", ignore_cleanup_errors=True) as root:
        programs = Programs(asked.role, start, Path(root))
        try:
            results = play_all(asked, programs, plays)
            programs.finish()
        except StartError as error:
            raise CommandError(f"{error}; no {asked.role} was judged") from None
        finally:
            programs.close()
    report: list[str] = []
    for line in report_lines(asked, results):
        say(printable(line))
        report.append(line)
    if results.failed is None and not results.steps and not results.undecided:
        said = f"no step of the selected runs reaches a {asked.role}: select others"
        raise CommandError(said, Exit.UNDETERMINED)
    verdict = verdict_line(asked.role, results, len(plays))
    say(verdict)
    write_transcript(
        asked, programs.lines if results.failed is None else results.failed[1].transcript
    )
    if asked.junit_path is not None:
        write_file(asked.junit_path, junit_report(asked.role, results))
    if asked.markdown_path is not None:
        write_file(asked.markdown_path, markdown_report(verdict, report))
    if results.error is not None:
        raise results.error
    if results.failed is not None:
        return Exit.BROKEN
    return Exit.UNDETERMINED if results.undecided else Exit.OK


def selected_plays(asked: RoleOptions) -> dict[str, Play]:
    """Return the runs that the options select, by their names."""
    if asked.files:
        plays = {str(path): saved_play(path) for each in asked.files for path in cases_in(each)}
    else:
        count = trials.RANDOM_RUNS if asked.walks is None else asked.walks
        plays = trials.default_plays(asked.seed, count, asked.role)
    for pattern in asked.only:
        if not any(name_matches(name, (pattern,)) for name in plays):
            raise CommandError(f"no run is selected by --only {pattern}", Exit.NOTHING)
    return {name: play for name, play in plays.items() if name_matches(name, asked.only)}


def cases_in(path: Path) -> list[Path]:
    """Return a file, or the cases below a folder."""
    if not path.is_dir():
        return [path]
    below = files_below(path, {".toml"})
    if below.errors:
        raise CommandError(below.errors[0])
    if not below.files:
        raise CommandError(
            f"no run is selected by --scenarios {path}: it has no case", Exit.NOTHING
        )
    return below.files


def saved_play(path: Path) -> Play:
    """Read a case of the target protocol."""
    try:
        case = load_case(path)
        if not isinstance(case, TargetCase):
            raise CommandError(f"{path} has no [target]: --role plays cases of the target protocol")
        script = script_of(case)
        check_message_ids(script)
    except CaseError as error:
        raise CommandError(str(error)) from None
    except MalformedError as error:
        raise CommandError(f"{path}: {error}") from None
    return partial(trials.play_saved, script.layout, script.steps)


def play_all(asked: RoleOptions, programs: Programs, plays: Mapping[str, Play]) -> Results:
    """Play the runs up to the first that fails, and shrink that one."""
    results = Results()
    with progress_line() as show:
        for name, play in plays.items():
            if show is not None:
                show(f"{len(results.passed)}/{len(plays)} {name}")
            try:
                trial = play(programs)
            except StepError as error:
                raise CommandError(f"{name}: {error}") from None
            except AbortedRunError as error:
                # It is not shrunk, since each hang would cost a timeout.
                results.failed, results.error = (name, error.failure), program_error(error, name)
                break
            if (failure := trial.failure) is not None:
                results.failed = (
                    name,
                    failure if asked.no_shrink else trials.shrink(failure, programs),
                )
                break
            if trial.doubt:
                results.undecided[name] = trial.doubt
                continue
            results.passed.append(name)
            results.steps += trial.cast.steps
            if trial.remark:
                results.remarks.append(f"{name}: {trial.remark}")
    return results


def program_error(error: ProgramError, name: str) -> CommandError:
    """Return the one line for a program that hangs, dies or writes nonsense."""
    said = f"{error.outcome}: in the run {name}, {error}"
    return CommandError(said, Exit.BROKEN, last_lines(error.complaints))


def report_lines(asked: RoleOptions, results: Results) -> Iterator[str]:
    """Yield the remarks, the failing run, and the command that plays it again."""
    yield from results.remarks
    yield from (f"UNDECIDED {name}: {why}" for name, why in results.undecided.items())
    if results.failed is None:
        return
    name, failure = results.failed
    if results.error is None:
        yield f"FAILED {name}, in {counted(len(failure.run.script), 'step')}"
        yield from failure.lines()
        yield from log_lines(failure)
    yield f"again: {prepare_replay(asked, name, failure)}"


def log_lines(failure: Failure) -> Iterator[str]:
    """Yield the end of what each node wrote on standard error, up to a failure."""
    for name, log in failure.logs.items():
        yield f"{name} last wrote on standard error:"
        yield from (f"  {line}" for line in last_lines(log)[-LOG_LINES:])


def verdict_line(role: str, results: Results, selected: int) -> str:
    """Return the last line of the report."""
    if results.failed is not None:
        return f"the {role} fails, after {len(results.passed)} of {selected} runs had passed"
    if results.undecided:
        return f"the {role} is undecided in {len(results.undecided)} of {counted(selected, 'run')}"
    count = counted(len(results.passed), "run")
    return f"the {role} passes {count}, in which it took {counted(results.steps, 'step')}"


def prepare_replay(asked: RoleOptions, name: str, failure: Failure) -> str:
    """Return the command that plays a failing run again, and save the run if that is asked."""
    if asked.save is not None:
        stem = f"{asked.role}-{Path(name).stem.removeprefix(f'{asked.role}-')}"
        # A case needs a step, and a program can fail while the cluster is formed.
        run = replace(failure.run, script=failure.run.script or (Elapse(1),))
        case = case_of_run(run, Heading(stem, printable(failure.title)))
        # The breach is the program's, so the case must not expect it of the reference.
        path = save_case_file(asked.save, stem, case_to_toml(replace(case, breaks=None)))
        for node, log in failure.logs.items():
            write_file(path.with_suffix(f".{node}.log"), log.decode(errors="replace"))
        selection = ["--scenarios", str(path)]
    elif asked.files:
        selection = ["--scenarios", name]
    elif name.startswith(("random-", "slow-")):
        selection = ["--seed", name.partition("-")[2], "--walks", "1", "--only", name]
    else:
        selection = ["--only", name]
    return asked.command(*selection)


def write_transcript(asked: RoleOptions, lines: Sequence[Line]) -> None:
    """Write the lines of one run, if that is asked."""
    if asked.transcript_path is not None:
        write_file(asked.transcript_path, format_transcript(lines).decode(errors="replace"))


def junit_report(role: str, results: Results) -> str:
    """Return a JUnit file with a test case for each run that was played."""
    cases = [ci_formats.junit_case(printable(name), role, seconds=None) for name in results.passed]
    for name, why in results.undecided.items():
        skipped = Skipped(printable(why))
        cases.append(ci_formats.junit_case(printable(name), role, skipped, seconds=None))
    if results.failed is not None:
        name, failure = results.failed
        text = "\n".join(map(printable, [*failure.lines(), *log_lines(failure)]))
        result = ci_formats.junit_failure(printable(failure.title), "fail", text)
        cases.append(ci_formats.junit_case(printable(name), role, result, seconds=None))
    return ci_formats.junit_xml({"malachi-model conform": cases}, ("role", role), is_strict=True)


def markdown_report(verdict: str, report: Sequence[str]) -> str:
    """Return the page for a CI job. Of a long report it has the end, which names the breach."""
    page = [f"## Conformance: {verdict}"]
    if len(report) > PAGE_LINES:
        page += ["", f"The job's log has {counted(len(report) - PAGE_LINES, 'earlier line')}."]
    if report:
        shown = (cut_middle(printable(line), WIDTH) for line in report[-PAGE_LINES:])
        page += ["", *ci_formats.code_block("\n".join(shown))]
    return "\n".join([*page, ""])


def role_options(given: Mapping[str, Any]) -> RoleOptions:
    """Collect the options of `conform run --role`."""
    return RoleOptions(**{name: given[name] for name in RoleOptions.__dataclass_fields__})


def serve_as(role: str, wrong: str | None) -> None:
    """Run the reference of a role on standard input and output, perhaps with a defect."""
    roles = Roles()
    if wrong is not None:
        defect = target_defect_named(wrong)
        if defect is None or defect.role != role:
            names = [each.name for each in TARGET_DEFECTS if each.role == role]
            listing = "malachi-model defects --protocol target"
            raise unknown_name(f"defect of the {role}", wrong, names, listing)
        roles = defect.roles
    try:
        serve_role(RoleServer(role, roles), sys.stdin.buffer, sys.stdout.buffer)
    except MalformedError as error:
        raise CommandError(f"standard input, {error}") from None
