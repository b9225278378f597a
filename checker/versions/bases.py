"""Finds the commit on which the user's work is based, such as the base of a pull request.

Reports use it to name edited invariants and models. The rules are never compared with it.
"""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from malachi_model.checker.support.checkouts import (
    INSTALLED,
    differing_file,
    has_sources,
    working_copy,
)

DEFAULT_BRANCHES = ("origin/HEAD", "origin/main", "origin/master", "main", "master")
LAST_COMMIT = "the last commit"


class Base(NamedTuple):
    """A commit that the sources are compared with."""

    root: Path
    """The checkout that has the commit, and the same sources as this program."""
    commit: str
    name: str
    """What a report calls it, such as `origin/main`."""

    def text_of(self, path: str) -> str:
        """Return the text that a file has in this commit; "" if it is not there."""
        return git(self.root, "show", f"{self.commit}:./{path}")


def git(root: Path, *arguments: str) -> str:
    """Return the output of git in a folder, or an empty string if it fails."""
    with suppress(OSError, subprocess.CalledProcessError):
        command = ["git", "--no-optional-locks", "-C", str(root), *arguments]
        done = subprocess.run(command, capture_output=True, check=True)  # noqa: S603 - no shell
        return done.stdout.decode("utf-8-sig", errors="replace")
    return ""


def tracked_sources() -> Path | None:
    """Return a folder in which Git tracks the very sources that this program runs, if any.

    The candidates are the folder of the running package (`INSTALLED`), the checkout around the
    current folder, and the checkout of the GitHub action, which installs a copy of its sources. A
    candidate counts only if its model files equal the running ones.
    """
    action = os.environ.get("GITHUB_ACTION_PATH")
    for root in (INSTALLED, working_copy(), *([Path(action)] if action else [])):
        is_same = has_sources(root) and differing_file(root) is None
        if is_same and git(root, "ls-files", "reference/__init__.py"):
            return root
    return None


def bases() -> Iterator[Base]:
    """Yield the commits to compare with, the most reliable first, and finally `HEAD` itself.

    For a branch such as `origin/main`, the commit is the merge base: the point at which the current
    work left that branch.
    """
    root = tracked_sources()
    head = "" if root is None else git(root, "rev-parse", "--verify", "--quiet", "HEAD").strip()
    if root is None or not head:
        return
    seen = set()
    # Several revisions may lead to the same commit, which keeps the first of their names.
    for revision, name in (*_revisions(root), (head, LAST_COMMIT)):
        commit = git(root, "merge-base", "--", revision, head).strip()
        if commit and commit not in seen:
            seen.add(commit)
            yield Base(root, commit, LAST_COMMIT if commit == head else name)


def _revisions(root: Path) -> Iterator[tuple[str, str]]:
    """Yield each revision that the current work may have begun from, and its name."""
    # What CI states is the most reliable, so it comes before the guesses from the repository.
    if branch := os.environ.get("GITHUB_BASE_REF"):
        yield f"origin/{branch}", f"origin/{branch}"
    if commit := os.environ.get("CI_MERGE_REQUEST_DIFF_BASE_SHA"):
        yield commit, "the base of the merge request"
    upstream = git(root, "rev-parse", "--abbrev-ref", "@{upstream}").strip()
    is_merge = git(root, "rev-parse", "--verify", "--quiet", "HEAD^2")
    if is_merge and not git(root, "branch", "--show-current").strip():
        # CI checks a pull request out as a detached merge commit, whose first parent is the base.
        yield "HEAD^1", "the base of the pull request"
    if upstream:
        yield upstream, upstream
    for each in DEFAULT_BRANCHES:
        yield each, "the default branch" if each == "origin/HEAD" else each
    if commit := _commit_before_push():
        yield commit, "the previous push"


def _commit_before_push() -> str:
    """Return the commit that a branch had before the push that started this CI job, or ""."""
    # GitHub describes the push in a JSON file, and GitLab in a variable.
    with suppress(KeyError, OSError, ValueError, TypeError):
        return str(json.loads(Path(os.environ["GITHUB_EVENT_PATH"]).read_bytes())["before"])
    return os.environ.get("CI_COMMIT_BEFORE_SHA", "")
