"""Keeps a command's output from replacing one of its inputs.

An input is a file that another word of the command line names, that the command reads, or that it
imports. Which files those are is known only bit by bit. So the rule is tested whenever an input or
an output becomes known, and once more before each write.
"""

import os
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from malachi_model.checker.support.exits import CommandError


def _identity_of(path: Path) -> object:
    """Return a key that is equal for all paths of one file; None for a special file."""
    try:
        status = path.stat()
    except FileNotFoundError:
        with suppress(OSError):  # the current folder may have been deleted
            return os.path.realpath(path)
    except OSError, ValueError:  # whoever opens it reports that
        pass
    else:
        if stat.S_ISREG(status.st_mode):
            return status.st_dev, status.st_ino
    return None


class CommandFiles:
    """The inputs and outputs of the running command. A terminal or a pipe may be shared."""

    def __init__(self) -> None:
        self._is_watching = False
        self._inputs: dict[object, str] = {}
        """The option that names each input, if one does, by the file's identity."""
        self._outputs: dict[object, str] = {}

    @contextmanager
    def watching(self) -> Iterator[None]:
        """Run one command in the block. Outside of it, nothing is refused."""
        self._is_watching = True
        try:
            yield
        finally:
            self._is_watching = False
            self._inputs, self._outputs = {}, {}

    def add_input(self, path: Path, option: str = "") -> None:
        """Note a file that no output may replace. Raises CommandError if one would."""
        if self._is_watching and (identity := _identity_of(path)) is not None:
            self._inputs.setdefault(identity, option)
            if identity in self._outputs:
                raise _refusal(path, self._outputs[identity], option)

    def add_output(self, path: Path, option: str) -> None:
        """Note what an option will write. Raises CommandError if that file has another use."""
        if self._is_watching and (identity := _identity_of(path)) is not None:
            if (other := self._outputs.setdefault(identity, option)) != option:
                raise _refusal(path, other, option)
            self.require_no_input(path)

    def require_no_input(self, path: Path) -> None:
        """Raise CommandError if a file is both an output and an input."""
        if not self._outputs or (identity := _identity_of(path)) not in self._outputs:
            return
        imported = _imported_files() if path.exists() else ()  # there are thousands
        if identity in self._inputs or identity in map(_identity_of, imported):
            raise _refusal(path, self._inputs.get(identity, ""), self._outputs[identity])


def _imported_files() -> Iterator[Path]:
    for module in list(sys.modules.values()):
        if isinstance(file := getattr(module, "__dict__", {}).get("__file__"), str):
            yield Path(file)


def _refusal(path: Path, first: str, second: str) -> CommandError:
    if first and second:
        return CommandError(f"{first} and {second} name one file, {path}: give each its own")
    return CommandError(f"{first or second} would overwrite the input {path}: name another file")


FILES = CommandFiles()
