"""Checkpoints of a search with decision trees. They use the files of `checkpoints`.

A checkpoint holds the vectors, the mails and the visited states, and each step and state for which
Python has run. To resume, those runs are repeated. That gives each value its old id again, and
shows that the code still does the same.
"""

import json
import time
from array import array
from pathlib import Path
from typing import Any

from malachi_model.checker.search.compiled import tree_kernels as k
from malachi_model.checker.search.compiled.checkpoints import (
    CALLS,
    STATE,
    VERSION,
    append_durably,
    checksum_of,
    read_state,
    read_verified,
    replace_file,
    rules_hash,
)
from malachi_model.checker.search.compiled.memory import WORD
from malachi_model.checker.search.compiled.tree_tables import Trees
from malachi_model.checker.search.model import Model
from malachi_model.checker.support.errors import CheckpointError

SAVED_TABLES = (k.VECTORS, k.CELLS, k.VISITS)


class TreeKeeper:
    """Writes and reads the checkpoints of one search."""

    def __init__(self, folder: Path, model: Model, trees: Trees, seconds: float) -> None:
        self.folder, self._model, self._trees, self._seconds = folder, model, trees, seconds
        self._last = time.monotonic()
        self._files: dict[str, list[int]] = {}
        """For each file, how many bytes are valid, and their checksum."""
        trees.misses = array("I")

    def is_due(self) -> bool:
        """Return whether it is time to write the next checkpoint."""
        return time.monotonic() - self._last >= self._seconds

    def write(self, position: dict[str, Any]) -> None:
        """Save the tables and the search's position. On OSError, the last checkpoint stays."""
        trees = self._trees
        self.folder.mkdir(parents=True, exist_ok=True)
        if not self._files:  # the files of an earlier search are about to be overwritten
            (self.folder / STATE).unlink(missing_ok=True)
        assert trees.misses is not None, "they are kept for this"
        contents = {CALLS: memoryview(trees.misses).cast("B")}
        for field in SAVED_TABLES:
            table = trees.tables[field]
            rows = table.rows.view[: (table.count + 1) * table.row_words]
            contents[self._file_of(field)] = rows.cast("B")
        files = {}
        for name, content in contents.items():
            start, checksum = self._files.get(name, (0, 0))
            checksum = append_durably(self.folder / name, start, content[start:], checksum)
            files[name] = [len(content), checksum]
        state = {
            "version": VERSION,
            "rules": rules_hash(self._model),
            "files": files,
            "traces": trees.checksum,
            "passes": trees.passes,
            "position": position,
        }
        replace_file(self.folder / STATE, json.dumps({**state, "sum": checksum_of(state)}).encode())
        for name in self._files.keys() - files.keys():
            (self.folder / name).unlink(missing_ok=True)
        self._files, self._last = files, time.monotonic()

    def discard(self) -> None:
        """Remove this search's checkpoint, so that another search can use the folder."""
        if self._files:
            for name in (STATE, *self._files):
                (self.folder / name).unlink(missing_ok=True)
            self._files = {}

    def is_of_another_search(self) -> bool:
        """Return whether the folder has a checkpoint of this model by a search without trees."""
        state = read_state(self.folder, self._model)
        return state is not None and "traces" not in state

    def _file_of(self, field: int) -> str:
        return f"visits-{self._trees.passes}" if field == k.VISITS else f"table-{field}"

    def resume(self) -> dict[str, Any] | None:
        """Fill the tables and trees, and return the position; None if there is no checkpoint.

        Raises CheckpointError if it is damaged, or was written for other code.
        """
        trees, state = self._trees, read_state(self.folder, self._model)
        if state is None:
            return None
        if "traces" in state:
            trees.passes, self._files = state["passes"], state["files"]
            for field in SAVED_TABLES:
                table = trees.tables[field]
                rows = self._read(self._file_of(field))
                table.restore(rows, len(rows) // WORD // table.row_words - 1, trees.kernels.reindex)
            if trees.repeat_misses(array("I", self._read(CALLS))) == state["traces"]:
                return dict(state["position"])
        raise CheckpointError(
            f"{self.folder} is a checkpoint for other rules than {self._model.name} has now;"
            " remove it to start again"
        )

    def _read(self, name: str) -> bytes:
        return read_verified(self.folder / name, *self._files[name])
