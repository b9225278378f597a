"""`malachi-model findings --exunit`: writes counterexamples as failing tests for Malachi."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from shlex import quote

from malachi_model.checker.commands.core.known_bugs.findings_searches import (
    require_pass,
    search_with_todays_callers,
)
from malachi_model.checker.model.malachi.bugs.bugs import (
    BUGS,
    RANKED_PROTOCOL_BUGS,
)
from malachi_model.checker.model.malachi.bugs.today import STATUSES, Status
from malachi_model.checker.report.malachi.bugs.bug_tests import server_test
from malachi_model.checker.report.malachi.exunit.elixir_files import exunit_files
from malachi_model.checker.report.malachi.exunit.todays_runs import HarmfulRun
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import say
from malachi_model.checker.support.wording import counted


def write_exunit_tests(statuses: Sequence[Status], folder: Path) -> Exit:
    """Write an ExUnit test to `folder` for each counterexample that has one, and list the tests.

    Raises CommandError if a search contradicts `today.toml`, or if a file exists and differs.
    """
    tested = [each for each in statuses if each.promise]
    if not tested:
        having = ", ".join(name for name, each in STATUSES.items() if each.promise)
        raise CommandError(
            f"none of these counterexamples has a test: name some of {having}", Exit.NOTHING
        )
    runs, items = search_with_todays_callers(tested)
    require_pass(items)
    files = {output.make_folder(folder) / name: text for name, text in exunit_files(runs).items()}
    for path, text in files.items():
        if path.exists() and not (path.is_file() and path.read_bytes() == text.encode()):
            raise CommandError(f"{path} exists and differs: remove it, or name another folder")
    for path, text in files.items():
        output.write_file(path, text)
    list_exunit_tests(statuses, runs, folder)
    return Exit.OK


def list_exunit_tests(
    statuses: Sequence[Status], runs: Mapping[str, HarmfulRun], folder: Path
) -> None:
    """Print which counterexamples got an ExUnit test, which did not, and how to run the tests."""
    protocol_bugs = [each for each in RANKED_PROTOCOL_BUGS if runs.keys() & each.variants]
    for protocol_bug in protocol_bugs:
        say(
            f"{protocol_bug.name:<20}"
            f"{', '.join(each for each in protocol_bug.variants if each in runs)}"
        )
    for each in (each for each in statuses if not each.promise and len(statuses) < len(STATUSES)):
        say(f"{each.counterexample} has no test. It is {each.in_words}")
    for bug in BUGS.values() if len(statuses) == len(STATUSES) else ():
        if bug.protocol_bug not in protocol_bugs:
            where = "its test is in its report" if server_test(bug) else "no ExUnit test"
            say(f"{bug.name:<20}{where}: see `findings {bug.name} --issue`")
    if unreached := [each for each in runs if not STATUSES[each].is_reachable]:
        say(f"{', '.join(unreached)}: the flaw is in Malachi's modules, but no caller reaches it")
    said = (
        f"wrote {counted(len(runs), 'test')} for {counted(len(protocol_bugs), 'design flaw')} to"
        f" {folder}"
    )
    say(f"{said}; each test fails on the version of Malachi that we read, until its flaw is fixed")
    say(f"Run them in the checkout: mix test {quote(str(folder))}")
