"""The last stage: prints the report, and writes the files that were asked for."""

import fnmatch
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

from malachi_model.checker.conform.frontend.formats import junit, markdown, page, sarif, terminal
from malachi_model.checker.conform.frontend.playing.accepted import accepted_toml, split_tables
from malachi_model.checker.conform.frontend.results.known_failures import known_failures_toml, today
from malachi_model.checker.conform.frontend.results.summary import Summary
from malachi_model.checker.conform.frontend.scenarios.scenarios import UnwritableError, case_of
from malachi_model.checker.conform.frontend.selection import load_known_failures
from malachi_model.checker.conform.stages.adapter_start import WelcomeError, start_error
from malachi_model.checker.conform.stages.judge import judge
from malachi_model.checker.conform.stages.options import selection_phrase
from malachi_model.checker.conform.stages.run import Results
from malachi_model.checker.conform.transport.channel import format_transcript
from malachi_model.checker.conform.transport.messages import Welcome
from malachi_model.checker.conform.transport.pipes_and_sockets import OutOfDateError, StartError
from malachi_model.checker.model.cases.case_files import case_to_toml
from malachi_model.checker.support.atomic_files import locked
from malachi_model.checker.support.differences import shown
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.job_logs import is_on_github
from malachi_model.checker.support.output import complain, save_case_file, say, write_file
from malachi_model.checker.support.pool import WorkerError
from malachi_model.checker.support.verdicts import Conclusion, Untested
from malachi_model.checker.support.wording import printable, unknown


def report(results: Results, conclusion: Conclusion) -> Exit:
    """Write all reports. Then raise the error that has ended the run, or return its exit code.

    If a file cannot be written, the run is judged again with that error, and cannot pass.
    """
    summary, trouble, asked = results.summary, results.trouble, results.plan.asked
    if not isinstance(results.plan.welcome, Welcome):
        return _report_no_start(results, conclusion)
    if isinstance(trouble, KeyboardInterrupt):
        complain(summary.interruption)
    for line in markdown.github_annotations(summary) if is_on_github() else ():
        say(line)
    for line in terminal.report_lines(summary, is_verbose=asked.verbose):
        say(printable(line))
    try:
        _write_files(results, conclusion)
    except CommandError as error:
        unwritten = Untested("the reports", str(error), Exit.USAGE)
        error.code = _show(judge(replace(summary, errors=(*summary.errors, unwritten))))
        raise
    code = _show(conclusion)
    if isinstance(trouble, WorkerError):
        raise trouble
    if isinstance(trouble, StartError):
        raise start_error(trouble, summary.interruption, code)
    if code is Exit.NOTHING and not summary.weighed and not summary.left_out:
        names = [each.id for each in results.plan.inputs.available]
        unmatched = [pattern for pattern in asked.only if not fnmatch.filter(names, pattern)]
        hints = [unknown("scenario", it, names, "malachi-model conform list") for it in unmatched]
        said = f"no scenario is selected{selection_phrase(asked)}"
        raise CommandError("; ".join([said, *hints[:1]]), Exit.NOTHING)
    return code


def _report_no_start(results: Results, conclusion: Conclusion) -> Exit:
    error = results.trouble
    _write_files(results, conclusion)
    if isinstance(error, WelcomeError):
        complain(str(error), error.details)
    elif isinstance(error, StartError) and not isinstance(error, OutOfDateError):
        raise start_error(error)
    return _show(conclusion)


def _show(conclusion: Conclusion) -> Exit:
    say("")
    return conclusion.show()


def _write_files(results: Results, conclusion: Conclusion) -> None:
    """Write each requested file; raise CommandError at the end if any failed."""
    summary, paths = results.summary, results.plan.asked.reports

    def text(of: Callable[[Summary, Conclusion], str]) -> Callable[[Path], object]:
        return lambda path: write_file(path, of(summary, conclusion))

    has_passed = conclusion.verdict == "PASS"
    ways: tuple[tuple[Path | None, Callable[[Path], object]], ...] = (
        (paths.events_path, lambda _: results.stream.finish(summary, conclusion)),
        (paths.markdown_path, text(markdown.markdown_report)),
        (paths.sarif_path, text(sarif.sarif_report)),
        (paths.transcript_path, lambda it: write_file(it, b"".join(transcript_chunks(summary)))),
        (paths.junit_path, lambda path: junit.write_junit(summary, conclusion, path)),
        (paths.html_path, text(page.html_report)),
        (paths.save, lambda path: save_failures(path, summary)),
        (paths.write_known, lambda path: _rewrite_known(path, results)),
        (summary.accepts_into if has_passed else None, lambda it: _rewrite_accepted(it, summary)),
    )
    unwritten = []
    for path, write in ways:
        try:
            if path is not None:
                write(path)
        except CommandError as error:
            unwritten.append(str(error))
        except (OSError, ValueError) as error:
            why = error.strerror if isinstance(error, OSError) else None
            unwritten.append(f"{path} cannot be written: {why or error}")
    if unwritten:
        raise CommandError("; ".join(unwritten))


def _rewrite_known(path: Path, results: Results) -> None:
    """Update a list of known failures, and keep what was written into it during this run."""
    summary = results.summary
    with locked(path):
        before = (
            *results.plan.inputs.carried,
            *load_known_failures(path if path.is_file() else None),
        )
        text = known_failures_toml(summary.weighed, before, today(), summary.mistakes)
        _, tables = split_tables(path.read_text("utf-8") if path.is_file() else "")
        write_file(path, text + tables["accepted"])


def _rewrite_accepted(path: Path, summary: Summary) -> None:
    """Replace all accepted changes in a file, even those against another release or level."""
    if not (summary.changes or path.is_file()):
        return
    with locked(path):
        opening, tables = split_tables(path.read_text("utf-8") if path.is_file() else "")
        accepted = "".join(accepted_toml(found) for found in summary.changes)
        write_file(path, (opening + tables["known"] + accepted).lstrip("\n"))


def transcript_chunks(summary: Summary) -> Iterator[bytes]:
    """Yield the message transcript of each scenario, or of its smallest failing run."""
    for each in summary.weighed:
        yield f"# {each.result.scenario.id}\n".encode()
        yield format_transcript(each.result.lines)


def save_failures(folder: Path, summary: Summary) -> None:
    """Save each failing run as a case in `folder`, skipping those that no case can express."""
    folder.mkdir(parents=True, exist_ok=True)
    for each in summary.weighed:
        result = each.result
        if result.steps:
            try:
                case = case_of(result.scenario, result.steps)
            except UnwritableError:
                continue
            if (found := result.mismatch) is not None:
                places = (
                    f"{at.path} is {shown(at.after)}, not {shown(at.before)}" for at in found.places
                )
                said = "; ".join(places) or found.text
                about = (
                    f"The broker failed in {found.op} ({found.rule_id or found.outcome}): {said}"
                )
                if summary.release:
                    about += f", under the rules of Malachi {summary.release.version}"
                case = replace(case, heading=replace(case.heading, about=printable(about)))
            save_case_file(folder, result.scenario.id, case_to_toml(case))
