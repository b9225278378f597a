"""Does one `conform run`, from its options to its exit code."""

import fnmatch
from contextlib import closing
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

from malachi_model.checker.conform.frontend import selection
from malachi_model.checker.conform.frontend.reports.summary import SearchResults
from malachi_model.checker.conform.frontend.runner import known_failures
from malachi_model.checker.conform.frontend.runner.bench import Bench
from malachi_model.checker.conform.frontend.runner.configuration import release_line
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    Scenario,
)
from malachi_model.checker.conform.running.adapter_start import (
    WelcomeError,
    read_welcome,
    start_error,
)
from malachi_model.checker.conform.running.options import (
    RunOptions,
    refuse_unknown_scopes,
    selection_phrase,
)
from malachi_model.checker.conform.running.reports import (
    EarlierKnown,
    read_earlier_known,
    show_verdict,
    write_report_files,
    write_reports,
)
from malachi_model.checker.conform.running.results import (
    RunResults,
    empty_results,
    play_selected,
)
from malachi_model.checker.conform.transport.pipes_and_sockets import OutOfDateError, StartError
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.garbage import infrequent_gc
from malachi_model.checker.support.output import (
    complain,
    flush_stdout,
    say,
)
from malachi_model.checker.support.pool import WorkerError
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import printable, unknown

if TYPE_CHECKING:
    from malachi_model.checker.conform.running.search import Search


def run_test(asked: RunOptions, search: Search) -> Exit:
    """Test a frontend, and write the reports. Raises CommandError."""
    if asked.config is not None:
        say(f"configuration: {printable(str(asked.config))}")
        flush_stdout()
    if asked.jobs < 1 or (asked.jobs > 1 and asked.adapter.address is not None):
        raise CommandError("-j must be 1 or more, and exactly 1 with --connect")
    refuse_unknown_scopes(asked.scopes)
    asked.refuse_accepting_blindly()
    with closing(asked.adapter.new_bench(asked.limits)) as bench:
        bench.keep_lines = asked.reports.need_messages
        try:
            asked = _with_release(asked, bench)
            known, before, every = _inputs_of(asked)
            notes = [*asked.adapter.fixed.lines(), *known_failures.closed_bug_notes(known)]
            level = asked.level or read_welcome(asked.adapter, bench).level
            bench.acceptance, of_changes = asked.acceptance(level)
            for line in (*notes, *of_changes):
                say(printable(line))
            flush_stdout()
            make = partial(
                asked.adapter.new_bench, asked.limits, bench.acceptance, keep_lines=bench.keep_lines
            )
            with infrequent_gc():
                entries = known_failures.index_entries(known)
                found = play_selected(asked, bench, make, every, entries)
        except (StartError, WelcomeError) as error:
            return _report_no_start(asked, error)
    return report_results(asked, _with_search(asked, found, search), before, every)


def _with_release(asked: RunOptions, bench: Bench) -> RunOptions:
    """Settle the release of today's protocol, and say which it is."""
    if not asked.adapter.today:
        return asked
    welcome = read_welcome(asked.adapter, bench)
    say(release_line(asked.adapter, welcome))
    adapter = asked.adapter.after(welcome)
    adapter.set_protocol_of(bench)
    return replace(asked, adapter=adapter)


def _inputs_of(asked: RunOptions) -> tuple[EarlierKnown, EarlierKnown, list[Scenario]]:
    """Return the known failures, those that `--write-known` has to add, and the scenarios."""
    known = asked.known_failures()
    in_output = read_earlier_known(asked.reports.write_known)
    before = [entry for entry in known if entry not in in_output]
    with infrequent_gc():
        every = asked.available_scenarios()
    selection.check_known_names(known, every)
    return known, before, every


def _report_no_start(asked: RunOptions, error: StartError | WelcomeError) -> Exit:
    """Write the reports for an adapter that gave no valid welcome. Raises CommandError."""
    _, before, every = _inputs_of(asked)
    summary, stream = empty_results(asked, error, len(asked.select(every)))
    if isinstance(error, OutOfDateError):
        summary = replace(summary, unstarted_code=error.exit_code)
        write_report_files(asked.reports, summary, stream, before)
        return show_verdict(summary)
    if isinstance(error, StartError):
        write_report_files(asked.reports, summary, stream, before)
        raise start_error(error) from None
    summary = replace(summary, errors=(error.item,))
    write_report_files(asked.reports, summary, stream, before)
    complain(str(error), error.details)
    return show_verdict(summary)


def _with_search(asked: RunOptions, found: RunResults, search: Search) -> RunResults:
    if reason := asked.why_no_search(found.summary):
        results = asked.without_search(reason)
    else:
        from malachi_model.checker.conform.running.search import searched  # noqa: PLC0415 - slow to import

        # The scenarios' results are reported whatever happens here.
        try:
            with asked.adapter.fixed.blaming_files(StartError, WorkerError):
                results = searched(asked, found.summary, search)
        except KeyboardInterrupt:
            results = SearchResults((Untested("the search", "interrupted", Exit.UNFINISHED),))
        except CommandError as error:
            complain(str(error), error.details)
            code = Exit.USAGE if error.code is Exit.BROKEN else error.code
            results = SearchResults((Untested("the search", str(error), code),))
    return replace(found, summary=replace(found.summary, search=results))


def report_results(
    asked: RunOptions, found: RunResults, before: EarlierKnown, every: list[Scenario]
) -> Exit:
    """Write all reports. Then raise the error that has ended the run, or return its exit code."""
    summary, trouble = found.summary, found.trouble
    if isinstance(trouble, KeyboardInterrupt):
        complain(summary.interruption)
    code = write_reports(asked.reports, summary, found.stream, before, is_verbose=asked.verbose)
    if isinstance(trouble, WorkerError):
        raise trouble
    if isinstance(trouble, StartError):
        raise start_error(trouble, summary)
    if code is Exit.NOTHING and not summary.weighed and not summary.left_out:
        names = [each.id for each in every]
        unmatched = [pattern for pattern in asked.only if not fnmatch.filter(names, pattern)]
        hints = [unknown("scenario", it, names, "malachi-model conform list") for it in unmatched]
        said = f"no scenario is selected{selection_phrase(asked)}"
        raise CommandError("; ".join([said, *hints[:1]]), Exit.NOTHING)
    return code
