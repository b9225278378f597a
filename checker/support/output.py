"""Output of the commands: text, JSON and files, with progress and errors on standard error."""

import errno
import json
import os
import re
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path
from tempfile import TemporaryFile
from typing import Literal, TypeVar

from malachi_model.checker.support.atomic_files import locked, replace_atomically
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.job_logs import without_commands
from malachi_model.checker.support.overwrites import FILES
from malachi_model.checker.support.processes import REQUEST, cores, map_in_workers
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.wording import counted, printable, without_controls

Task = TypeVar("Task")
Answer = TypeVar("Answer")
Format = Literal["text", "json"]
Show = Callable[[str], None]
"""The type of a function that shows a line of progress."""


class OutputFailure:
    """Holds the first error that occurred while writing to standard output, if any."""

    error: OSError | None = None


def say(text: str, *, nl: bool = True, is_styled: bool = False) -> None:
    """Write to standard output. A write error is saved, and reported when the command ends.

    Control characters are escaped, unless the text `is_styled` by us for a terminal.
    """
    text = without_commands(text) if is_styled else without_controls(without_commands(text))
    if sys.stdout is None:
        OutputFailure.error = OSError(errno.EBADF, "it is closed")
    if OutputFailure.error is not None:
        return
    try:
        with METER.paused():
            sys.stdout.write(text + "\n" * nl)
    except OSError as error:
        OutputFailure.error = error


def flush_stdout() -> None:
    """Flush standard output. A write error is saved, and reported when the command ends."""
    if sys.stdout is None or OutputFailure.error is not None:
        return
    try:
        sys.stdout.flush()
    except OSError as error:
        OutputFailure.error = error


LONG = re.compile(r"\S{400,}")
"""Matches a word of 400 or more characters, which is shortened in messages."""


def shorten_word(word: re.Match[str]) -> str:
    """Return a long word with its middle replaced by `...`."""
    return f"{word[0][:100]}...{word[0][-20:]}"


def complain(line: str, details: Iterable[str] = ()) -> None:
    """Write a message, with very long words shortened, and its details to standard error."""
    if sys.stderr is None:
        return
    lines = [f"malachi-model: {LONG.sub(shorten_word, line)}", *(f"  {it}" for it in details)]
    with suppress(OSError), METER.paused():
        sys.stderr.writelines(f"{without_commands(printable(each))}\n" for each in lines)
        sys.stderr.flush()


def write_json(schema: str, content: Mapping[str, object]) -> None:
    """Print one JSON object, with a `schema` field that names its schema."""
    say(json.dumps({"schema": f"malachi-model/{schema}/1", **content}, indent=2))


def is_terminal() -> bool:
    """Return whether standard output is a terminal."""
    return sys.stdout is not None and sys.stdout.isatty()


def flush_streams() -> OSError | None:
    """Flush both output streams; return and clear the first error on standard output, if any.

    Nothing is left for the interpreter to flush at exit, where it would fail again.
    """
    for stream, number in ((sys.stdout, 1), (sys.stderr, 2)):
        try:
            if stream is not None:
                stream.flush()
        except OSError as error:
            if number == 1 and OutputFailure.error is None:
                OutputFailure.error = error
            os.dup2(os.open(os.devnull, os.O_WRONLY), number)
    trouble, OutputFailure.error = OutputFailure.error, None
    return trouble


MARK = ".malachi-model"
"""The file that marks an output folder; it holds the name of the command that wrote there."""


def write_file(path: Path, text: str | bytes) -> None:
    """Write a file atomically, or raise CommandError.

    Characters that UTF-8 cannot encode are escaped, since the text may come from other programs.
    """
    FILES.require_no_input(path)
    content = text.encode(errors="backslashreplace") if isinstance(text, str) else text
    with _reporting_write_errors(path):
        replace_atomically(path, content)


def _make_parents(path: Path) -> None:
    with _reporting_write_errors(path):
        path.parent.mkdir(parents=True, exist_ok=True)


@contextmanager
def _reporting_write_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise CommandError(f"{path} cannot be written: {error.strerror or error}") from None


def replace_file(path: Path, text: str) -> None:
    """Write a file of `--out`, and keep one with other content as a numbered backup.

    Scripts look for the newest run under its fixed name, and people edit saved runs.
    """
    _make_parents(path)
    with locked(path):
        if _differs(path, text):
            move_to_backup(path)
        write_file(path, text)


def move_to_backup(path: Path) -> None:
    """Rename a file to its next numbered backup, and say so. Do nothing if there is no file."""
    if not os.path.isfile(path):  # noqa: PTH113 - Path raises where access is denied
        return
    names = (Path(f"{path}.~{number}~") for number in count(1))
    backup = next(name for name in names if not os.path.lexists(name))
    with _reporting_write_errors(path):
        path.rename(backup)
    complain(f"the earlier {path} is kept as {backup.name}")


def save_case_file(folder: Path, stem: str, text: str) -> Path:
    """Add a case to the folder of `conform run --out`, and return its file.

    The folder may be a suite that is played again, so another case of that name stays in place.
    """
    path = folder / f"{stem}.toml"
    _make_parents(path)
    with locked(path):
        numbers = count(2)
        while _differs(path, text):
            path = folder / f"{stem}-{next(numbers)}.toml"
        write_file(path, text)
    if path.stem != stem:
        complain(f"{folder} has another {stem}, which is kept: this run is saved as {path.stem}")
    return path


def _differs(path: Path, text: str) -> bool:
    """Return whether there is a file at a path that is not known to hold this text."""
    if not os.path.isfile(path):  # noqa: PTH113 - Path raises where access is denied
        return False
    try:
        return path.read_bytes() != text.encode(errors="backslashreplace")
    except OSError:
        return True


def make_folder(path: Path) -> Path:
    """Create a folder if needed, and return it. Raises CommandError if it is not writable."""
    try:
        path.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise CommandError(f"{path} cannot be created as a folder: {error.strerror}") from None
    try:
        with TemporaryFile(dir=path):
            return path
    except OSError as error:
        raise CommandError(f"{path} cannot be written into: {error.strerror}") from None


def claim_folder(path: Path, word: str) -> Path:
    """Mark a folder as the output folder of the command named `word`, and return it.

    Raises CommandError unless the folder is empty or was written by an earlier run of that command.
    """
    mark = make_folder(path) / MARK
    try:
        if any(path.iterdir()) and not (mark.is_file() and mark.read_text("utf-8") == word):
            raise CommandError(f"{path} holds other files: name an empty or a new folder")
        replace_atomically(mark, word.encode())
    except (OSError, UnicodeDecodeError) as error:
        raise CommandError(f"{path} cannot be used: {error}") from None
    return path


class TaskCounts:
    """Counts the finished tasks of each kind, for a progress line.

    `kinds` has a noun for each task, such as `scope`, in the order of the tasks.
    """

    def __init__(self, kinds: Sequence[str]) -> None:
        self.kinds = kinds
        self.totals = Counter(kinds)
        self.done: Counter[str] = Counter()

    def add(self, index: int) -> None:
        """Count the task with this index as finished."""
        self.done[self.kinds[index]] += 1

    def __str__(self) -> str:
        """Return a line such as `searched so far: 3 of 142 scopes, 0 of 150 defects`."""
        parts = (f"{self.done[it]:,} of {counted(total, it)}" for it, total in self.totals.items())
        return f"searched so far: {', '.join(parts)}"


def track_progress[Answer](
    answers: Iterable[tuple[int, Answer]], kinds: Sequence[str]
) -> Iterator[tuple[int, Answer]]:
    """Yield each pair of a task's index and its result, and show the progress meanwhile.

    `kinds` has a noun for each task, such as `scope`.
    """
    tally = TaskCounts(kinds)
    with METER.running(str(tally)):
        METER.expect({(tally, index): 1 for index in range(len(kinds))})
        for index, answer in answers:
            tally.add(index)
            METER.advance((tally, index))
            METER.show(str(tally))
            yield index, answer


def run_in_parallel[Task, Answer](
    work: Callable[[Task], Answer | None], tasks: Sequence[Task], name_of: Callable[[Task], str]
) -> tuple[dict[int, Answer], tuple[str, ...]]:
    """Run `work` on the tasks in parallel, showing progress; return results by task index.

    Also returns the names of the tasks that an interrupt left undone.
    """
    with REQUEST:
        answers = track_progress(map_in_workers(work, tasks, cores()), ["model"] * len(tasks))
        found = {index: answer for index, answer in answers if answer is not None}
    left = tuple(name_of(task) for index, task in enumerate(tasks) if index not in found)
    if left:
        complain(f"interrupted: {', '.join(left)} not searched")
    return dict(sorted(found.items())), left
