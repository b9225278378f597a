"""`malachi-model findings --exunit`: writes counterexamples as tests for Malachi."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from shlex import quote

from malachi_model.checker.model.malachi.bugs.bugs import (
    BUGS,
    RANKED_PROTOCOL_BUGS,
)
from malachi_model.checker.model.malachi.bugs.today import STATUSES, Status
from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes
from malachi_model.checker.report.malachi.bugs.bug_tests import server_test, server_test_name
from malachi_model.checker.report.malachi.bugs.required_tests import (
    fixed_helper,
    required_server_tests,
    required_tests,
    tests_of,
)
from malachi_model.checker.report.malachi.exunit.elixir_files import FIXED_HELPER, exunit_files
from malachi_model.checker.report.malachi.exunit.todays_runs import HarmfulRun
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import say
from malachi_model.checker.support.wording import counted, listed, printable
from malachi_model.checker.tools.known_bugs.findings_searches import (
    require_pass,
    search_for_tests,
)
from malachi_model.reference.releases import NEWEST, release_for


def write_exunit_tests(
    statuses: Sequence[Status], folder: Path, fixed: DeclaredFixes | None, config: Path | None
) -> Exit:
    """Write an ExUnit test to `folder` for each counterexample that has one, and list the tests.

    `fixed` is the setting in the file `config`, or None if there is no such setting. Raises
    CommandError if a search contradicts a bug's file.
    """
    tested = [each for each in statuses if each.promise]
    if not tested:
        having = ", ".join(name for name, each in STATUSES.items() if each.promise)
        raise CommandError(
            f"none of these counterexamples has a test: name some of {having}", Exit.NOTHING
        )
    runs, items = search_for_tests(tested)
    require_pass(items)
    files = {output.make_folder(folder) / name: text for name, text in exunit_files(runs).items()}
    if fixed is None or config is None:
        write_failing_tests(files, folder)
        list_exunit_tests(statuses, runs, folder)
    else:
        fixed = for_checkout(fixed, config.parent)
        write_tests_of_fixes(files, folder, fixed, config)
        list_tests_of_fixes(runs, folder, fixed, config)
    say(f"Run them in the checkout: mix test {quote(str(folder))}")
    return Exit.OK


def for_checkout(fixed: DeclaredFixes, checkout: Path) -> DeclaredFixes:
    """Return the setting for an older release, if the checkout's `mix.exs` has its version."""
    project = checkout / "mix.exs"
    text = project.read_text("utf-8", "replace") if project.is_file() else ""
    version = re.search(r'(?:@version|version:) "(\d[^"]*)"', text)
    release = release_for(version[1]) if version else fixed.release
    return fixed.on(release) if fixed.release.has(release.version) else fixed


def differs(path: Path, text: str) -> bool:
    """Return whether writing a text would destroy something else."""
    return path.exists() and not (path.is_file() and path.read_bytes() == text.encode())


def write_failing_tests(files: Mapping[Path, str], folder: Path) -> None:
    """Write the tests, and skip none. Raises CommandError if a file exists and differs."""
    for path, text in files.items():
        if differs(path, text):
            raise CommandError(f"{path} exists and differs: remove it, or name another folder")
    for path, text in files.items():
        output.write_file(path, text)
    output.write_file(folder / FIXED_HELPER, fixed_helper(STATUSES, None, folder))


def write_tests_of_fixes(
    files: Mapping[Path, str], folder: Path, fixed: DeclaredFixes, config: Path
) -> None:
    """Write the tests, and skip those of open bugs. A file that was adapted stays as it is."""
    wanted = dict(files)
    for bug in filter(server_test, BUGS.values()):
        path = folder / f"server_{server_test_name(bug)}"
        if bug in required_server_tests(fixed, config.parent):
            wanted[path] = server_test(bug)
        elif not differs(path, server_test(bug)):
            path.unlink(missing_ok=True)  # its bug is no longer declared fixed
    for path, text in wanted.items():
        if differs(path, text):
            say(printable(f"Kept {path}, which differs from ours. To get ours, remove it."))
        else:
            output.write_file(path, text)
    output.write_file(folder / FIXED_HELPER, fixed_helper(required_tests(fixed), config, folder))


def list_tests_of_fixes(
    runs: Mapping[str, HarmfulRun], folder: Path, fixed: DeclaredFixes, config: Path
) -> None:
    """Print how many tests have to pass, and which fixed bugs have none."""
    required = required_tests(fixed).intersection(runs)
    of_servers = required_server_tests(fixed, config.parent)
    say(printable(f"Wrote {counted(len(runs) + len(of_servers), 'test')} to {folder}."))
    say(f"Skipped: {len(runs) - len(required)}, for open bugs or for code that the tests imitate.")
    tested = {bug.name for bug in of_servers}
    for bug in BUGS.values():
        if required.intersection(test.counterexample for test in tests_of(bug)):
            tested.add(bug.name)
    declared = [*fixed.bugs, *(fix.bug.name for fix in fixed.partial)]
    closed = [bug.name for bug in BUGS.values() if not bug.is_in(fixed.release)]
    if seen := [name for name in (*declared, *closed) if name in tested]:
        say(f"The others have to pass, and test the fixes of {listed(seen)}.")
    if unseen := [name for name in declared if name not in tested]:
        say(f"Not tested: {listed(unseen)}. `conform run` says which fixes it cannot see either.")


def list_exunit_tests(
    statuses: Sequence[Status], runs: Mapping[str, HarmfulRun], folder: Path
) -> None:
    """Print which counterexamples got an ExUnit test, and which did not."""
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
    if unreached := [each for each in runs if STATUSES[each].verdict == "impossible"]:
        say(f"{', '.join(unreached)}: the flaw is in Malachi's modules, but no caller reaches it")
    if closed := [each for each in runs if STATUSES[each].verdict == "fixed"]:
        say(f"{', '.join(closed)}: Malachi {NEWEST.version} has fixed the flaw")
    said = (
        f"wrote {counted(len(runs), 'test')} for {counted(len(protocol_bugs), 'design flaw')} to"
        f" {folder}"
    )
    say(f"{said}; each test fails until its flaw is fixed")
