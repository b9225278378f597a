"""Prints the report of `conform run`, and writes the report files that were asked for."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, fields, replace
from datetime import UTC, date, datetime
from pathlib import Path

from malachi_model.checker.conform.frontend import selection
from malachi_model.checker.conform.frontend.reports import (
    event_stream,
    junit,
    markdown,
    page,
    sarif,
    terminal,
)
from malachi_model.checker.conform.frontend.reports.checklists import conclusion_of
from malachi_model.checker.conform.frontend.reports.summary import Summary
from malachi_model.checker.conform.frontend.runner import known_failures
from malachi_model.checker.conform.frontend.runner.accepted import split_tables
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    UnwritableError,
    case_of,
)
from malachi_model.checker.conform.running.accepting import write_accepted
from malachi_model.checker.conform.transport.channel import (
    format_transcript,
)
from malachi_model.checker.model.cases.case_files import case_to_toml
from malachi_model.checker.support.atomic_files import locked
from malachi_model.checker.support.differences import shown
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.job_logs import is_on_github
from malachi_model.checker.support.output import (
    save_case_file,
    say,
    write_file,
)
from malachi_model.checker.support.overwrites import FILES
from malachi_model.checker.support.verdicts import (
    Untested,
)
from malachi_model.checker.support.wording import printable


@dataclass(frozen=True, slots=True)
class ReportPaths:
    """The paths of the requested reports. Fields are named after the options of `conform run`."""

    events_path: Path | None = None
    junit_path: Path | None = None
    markdown_path: Path | None = None
    sarif_path: Path | None = None
    transcript_path: Path | None = None
    html_path: Path | None = None
    save: Path | None = None
    write_known: Path | None = None

    @property
    def need_messages(self) -> bool:
        """Whether a requested report needs the messages exchanged with the adapter."""
        return self.html_path is not None or self.transcript_path is not None

    def declare(self) -> None:
        """Note the reports, which a configuration may name. Raises CommandError for an input."""
        for field in fields(self):
            if (path := getattr(self, field.name)) is None:
                continue
            if field.name.endswith("_path"):
                FILES.add_output(path, f"--{field.name.removesuffix('_path')}")
            else:  # a folder, or a list that is read before it is replaced
                FILES.add_input(path, "--out" if field.name == "save" else "--write-known")


EarlierKnown = Sequence[known_failures.KnownFailure]
"""The entries of `--known` that the file of `--write-known` lacks."""


def write_reports(
    reports: ReportPaths,
    summary: Summary,
    stream: event_stream.Writer,
    earlier: EarlierKnown,
    *,
    is_verbose: bool,
) -> Exit:
    """Print the terminal report, write the requested files, and end with the verdict."""
    if is_on_github():
        for line in markdown.github_annotations(summary):
            say(line)
    for line in terminal.report_lines(summary, is_verbose=is_verbose):
        say(printable(line))
    try:
        write_report_files(reports, summary, stream, earlier)
    except CommandError as error:
        unwritten = Untested("the reports", str(error), Exit.USAGE)
        error.code = show_verdict(replace(summary, errors=(*summary.errors, unwritten)))
        raise
    return show_verdict(summary)


def show_verdict(summary: Summary) -> Exit:
    """Print the verdict block after a blank line, and return the exit code."""
    say("")
    return conclusion_of(summary).show()


def write_report_files(
    reports: ReportPaths, summary: Summary, stream: event_stream.Writer, earlier: EarlierKnown
) -> None:
    """Write each requested report file; raise CommandError at the end if any failed."""
    has_passed = conclusion_of(summary).verdict == "PASS"
    ways: tuple[tuple[Path | None, Callable[[Path], object]], ...] = (
        (reports.events_path, lambda _: stream.finish(summary)),
        (reports.markdown_path, lambda path: write_file(path, markdown.markdown_report(summary))),
        (reports.sarif_path, lambda path: write_file(path, sarif.sarif_report(summary))),
        (
            reports.transcript_path,
            lambda path: write_file(path, b"".join(transcript_chunks(summary))),
        ),
        (reports.junit_path, lambda path: junit.write_junit(summary, path)),
        (reports.html_path, lambda path: write_file(path, page.html_report(summary))),
        (reports.save, lambda path: save_failures(path, summary)),
        (reports.write_known, lambda path: rewrite_known(path, summary, earlier)),
        (summary.accepts_into if has_passed else None, lambda _: write_accepted(summary)),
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


def rewrite_known(path: Path, summary: Summary, earlier: EarlierKnown) -> None:
    """Update a list of known failures, and keep what was written into it during this run."""
    with locked(path):
        before = (*earlier, *read_earlier_known(path))
        text = known_failures.known_failures_toml(
            summary.weighed, summary.shared_defects, before, today()
        )
        _, tables = split_tables(path.read_text("utf-8") if path.is_file() else "")
        write_file(path, text + tables["accepted"])


def read_earlier_known(path: Path | None) -> tuple[known_failures.KnownFailure, ...]:
    """Read the list of known failures that will be rewritten, so that its reasons are kept.

    A file that is not such a list raises an error and is not overwritten.
    """
    return selection.load_known_failures(path if path is not None and path.is_file() else None)


def today() -> date:
    """Return today's date in UTC, which decides whether a known failure has expired."""
    return datetime.now(UTC).date()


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
