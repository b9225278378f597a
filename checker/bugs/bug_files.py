"""Reads the files of the known bugs, and says which release has which. This loads no model.

A *case* of a bug is one way to show it: a counterexample, a script or a budget. Malachi may close a
whole bug, or only some of its cases. What the fix of a closed bug leaves belongs to an open one.

`checker/bugs/known/README.md` explains their fields.
"""

import re
from collections.abc import Mapping
from functools import cache
from typing import Any, NamedTuple

from malachi_model.checker.support.checkouts import INSTALLED
from malachi_model.checker.support.inputs import UnreadableError, read_toml
from malachi_model.checker.support.wording import DataFileError
from malachi_model.reference.releases import NAMED, NEWEST, OLDEST, RELEASES, Release

FOLDER = "checker/bugs/known"


class FixedIn(NamedTuple):
    """Where Malachi has closed a bug or a case."""

    release: str
    """The first of Malachi's releases with the fix. We need not model that one."""
    commit: str

    def __str__(self) -> str:
        """Return a text such as `v0.30.0 (e5009d2c)`."""
        return f"{self.release} ({self.commit[:8]})"


class Remainder(NamedTuple):
    """What Malachi's fix of a bug has left."""

    bug: str
    owner: str
    """The open bug that it now belongs to."""
    cases: tuple[str, ...]
    repairs: tuple[str, ...]


@cache
def bug_files() -> Mapping[str, Mapping[str, Any]]:
    """Return the content of each file by its bug's name. Malachi's worst bug comes first."""
    files = {}
    for path in sorted((INSTALLED / FOLDER).glob("*.toml")):
        try:
            files[path.stem] = read_toml(path)
        except UnreadableError as error:
            raise DataFileError(error.with_location(path)) from None
    return dict(sorted(files.items(), key=lambda file: file[1].get("rank", float("inf"))))


def fix_of(bug: str, case: str = "") -> FixedIn | None:
    """Return where Malachi has closed a bug, or one of its cases; None if it is open."""
    file = bug_files()[bug]
    if any(case in left["cases"] for left in file.get("remains", ())):
        return None
    partial = (fix for fix in file.get("partly_fixed_in", ()) if case in fix["cases"])
    fix = next(partial, file.get("fixed_in"))
    return FixedIn(fix["release"], fix["commit"]) if fix else None


def is_in(release: Release, bug: str, case: str = "") -> bool:
    """Return whether a release has a bug, or one of its cases, as far as the dates say."""
    fix, since = fix_of(bug, case), bug_files()[bug].get("since", OLDEST.version)
    return release.has(since) and not (fix and release.has(fix.release))


def last_release_with(bug: str, case: str = "") -> Release:
    """Return the newest release that has a bug, or one of its cases."""
    for release in reversed(RELEASES):
        if is_in(release, bug, case):
            return release
    raise DataFileError(f"{FOLDER}/{bug}.toml: no release that we model has {case or bug}")


@cache
def bugs_not_in(version: str) -> frozenset[str]:
    """Return the bugs that a release has closed, or has yet to get. "" is no release."""
    return frozenset(bug for bug in bug_files() if version and not is_in(NAMED[version], bug))


@cache
def remainders_in(version: str) -> tuple[Remainder, ...]:
    """Return what is left in a release of the bugs that it has closed."""
    return tuple(
        Remainder(bug, left["owner"], tuple(left["cases"]), tuple(left["repairs"]))
        for bug in sorted(bugs_not_in(version))
        for left in bug_files()[bug].get("remains", ())
    )


def on_release(scope: str, release: Release) -> str:
    """Return the name of a scope with Malachi's callers for a release. Any other name is kept."""
    callers = "today" if release == NEWEST else release.version
    return re.sub(r"\bcallers=(today|v[\d.]+)", f"callers={callers}", scope)


def where_shown(scope: str, bug: str, case: str = "") -> str:
    """Return the name of a scope for the last release in which it shows a bug."""
    return on_release(scope, last_release_with(bug, case))
