"""Notices a source file that is saved while a run is under way, so that the run records nothing.

A proof takes minutes. If an editor saves `store.py` in the second minute, then some worker
processes have loaded the old text and others the new one, and neither text has been proved. So a
run that may write a record takes a `Snapshot` first, and asks it for a changed file at the end.

Equal text is not enough: after `git stash` and `git stash pop`, the text is the same again, but a
worker may have loaded the other one in between. That is why the times of the files are compared.
"""

import time
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from malachi_model.checker.support.checkouts import INSTALLED
from malachi_model.checker.support.processes import STARTED
from malachi_model.checker.versions.recorded_rules import current_sources


class Stamp(NamedTuple):
    """What changes when a file is saved."""

    status_changed_at: float
    content_changed_at: float
    size: int


class Snapshot:
    """Some source files, as they were when this process began."""

    def __init__(self, patterns: Sequence[str]) -> None:
        """`patterns` choose the files, relative to the sources, as in `reference/**/*.py`."""
        self._patterns = patterns
        self._stamps = self._current_stamps()
        self.rules = current_sources()
        """The modules of `reference`, by their paths in it."""
        # This process imported the rules before it took the stamps, so a file that was saved since
        # the process `STARTED` counts as changed too. A time in the future does not count, because
        # it comes from a file server whose clock is ahead.
        now = time.time()
        self._saved_early = [
            path
            for path, stamp in self._stamps.items()
            if STARTED <= stamp.status_changed_at <= now
        ]

    def changed_file(self) -> str | None:
        """Return a file that was saved, added or removed since this process began, or None."""
        stamps = self._current_stamps()
        changed = {path for path, _ in stamps.items() ^ self._stamps.items()}
        return min([*changed, *self._saved_early], default=None)

    def _current_stamps(self) -> dict[str, Stamp]:
        """Return the times and the size of each matching file, by its relative path."""
        stamps = {}
        for pattern in self._patterns:
            for path in INSTALLED.glob(pattern):
                if path.name.startswith("."):
                    continue  # an editor's lock file
                with suppress(FileNotFoundError):  # it has just been removed
                    status = path.stat()
                    name = path.relative_to(INSTALLED).as_posix()
                    stamps[name] = Stamp(status.st_ctime, status.st_mtime, status.st_size)
        return stamps
