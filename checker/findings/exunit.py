"""`malachi-model findings --exunit`: writes tests that show Malachi's bugs on whole nodes."""

import re
from collections.abc import Sequence
from pathlib import Path
from shlex import quote
from textwrap import fill

from malachi_model.checker.bugs.bugs import BUGS, Bug
from malachi_model.checker.model.malachi.fixes.declared_fixes import DeclaredFixes
from malachi_model.checker.report.malachi.bugs.bug_overview import WIDTH
from malachi_model.checker.report.malachi.exunit.node_tests import (
    has_node_test,
    is_unedited,
    node_test_files,
)
from malachi_model.checker.support import output
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import say
from malachi_model.checker.support.wording import counted, listed, printable
from malachi_model.reference.releases import Release, release_for


def write_exunit_tests(
    named: Sequence[Bug], folder: Path, fixed: DeclaredFixes | None, checkout: Path
) -> Exit:
    """Write the tests of the named bugs to `folder`, or those of all bugs if none is named.

    `fixed` is None if there is no such setting. Raises CommandError if no named bug has a test.
    """
    bugs = {bug.name: bug for bug in named} or BUGS
    tested = [bug for bug in bugs.values() if has_node_test(bug)]
    untested = [name for name, bug in bugs.items() if not has_node_test(bug)]
    if not tested:
        raise CommandError(
            f"we have no test of {listed(untested)}: `malachi-model findings {untested[0]}` has"
            " the steps for one",
            Exit.NOTHING,
        )
    skipped = [] if fixed is None else bugs_to_skip(for_checkout(fixed, checkout))
    output.make_folder(folder)
    for name, text in node_test_files(tested, skipped).items():
        if is_edited(path := folder / name):
            say(printable(f"Kept {path}, which differs from ours. To get ours, remove it."))
        else:
            output.write_file(path, text)

    say(printable(f"The tests of {counted(len(tested), 'bug')} are in {folder}."))
    if untested:
        say(fill(f"No test: {listed(untested)}.", WIDTH, break_on_hyphens=False))
    if fixed is None:
        say("Each fails while its bug is there, and has a control that passes.")
    else:
        required = listed([bug.name for bug in tested if bug not in skipped]) or "none"
        said = (
            "Your configuration skips the tests of open bugs, until you list them under `fixed`."
            f" These run, and have to pass: {required}."
        )
        say(fill(said, WIDTH, break_on_hyphens=False))
    say("They start whole nodes, for about a minute a bug, so a plain `mix test` leaves them out.")
    say(printable(f"Run them in the checkout: mix test {quote(str(folder))}"))
    say(f"Run one, even if skipped: mix test --only finding:{tested[0].name}")
    return Exit.OK


def for_checkout(fixed: DeclaredFixes, checkout: Path) -> DeclaredFixes:
    """Return the setting for an older release, if the checkout's `mix.exs` has its version."""
    project = checkout / "mix.exs"
    text = project.read_text("utf-8", "replace") if project.is_file() else ""
    version = re.search(r'(?:@version|version:) "(\d[^"]*)"', text)
    release = release_for(version[1]) if version else fixed.release
    return fixed.on(release) if fixed.release.has(release.version) else fixed


def bugs_to_skip(fixed: DeclaredFixes) -> list[Bug]:
    """Return the tested bugs that neither the setting nor its release has fixed in full."""
    return [
        bug
        for bug in filter(has_node_test, BUGS.values())
        if bug.name not in fixed.bugs and not is_fixed_in(fixed.release, bug)
    ]


def is_fixed_in(release: Release, bug: Bug) -> bool:
    """Return whether a release has Malachi's own fix of a bug."""
    return bug.fixed_in is not None and release.has(bug.fixed_in.release)


def is_edited(path: Path) -> bool:
    """Return whether writing to a path would destroy somebody's work."""
    if not path.exists():
        return False
    return not (path.is_file() and is_unedited(path.read_text("utf-8", "replace")))
