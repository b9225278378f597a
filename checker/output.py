"""How commands write: text, JSON and files, with progress and errors on standard error."""

import errno
import json
import os
import re
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryFile
from time import monotonic
from typing import TypeVar

from malachi_model.checker.exits import CommandError
from malachi_model.checker.processes import cores, side_by_side
from malachi_model.checker.protocol.terms import printable
from malachi_model.checker.search.report import REQUEST

Task = TypeVar("Task")
Answer = TypeVar("Answer")
Show = Callable[[str], None]
"""Shows a line of progress."""


class Trouble:
    """What went wrong with standard output, if anything did: the first of it counts."""

    error: OSError | None = None


def say(text: str, *, nl: bool = True) -> None:
    """Write on standard output. Where that fails the command goes on, and its end tells."""
    if sys.stdout is None:
        Trouble.error = OSError(errno.EBADF, "it is closed")
    if Trouble.error is not None:
        return
    try:
        sys.stdout.write(text + "\n" * nl)
    except OSError as error:
        Trouble.error = error


def deliver() -> None:
    """Bring what was written to its reader now, before something that takes long."""
    if sys.stdout is None or Trouble.error is not None:
        return
    try:
        sys.stdout.flush()
    except OSError as error:
        Trouble.error = error


LONG = re.compile(r"\S{400,}")
"""No name and hardly a path is as long as that."""


def shortened(word: re.Match[str]) -> str:
    """The ends of a long word."""
    return f"{word[0][:100]}...{word[0][-20:]}"


def complain(line: str, details: Iterable[str] = ()) -> None:
    """Write one line on standard error, if there is anybody to read it, and its details below."""
    if sys.stderr is None:
        return
    with suppress(OSError):
        sys.stderr.write(f"malachi-model: {printable(LONG.sub(shortened, line))}\n")
        sys.stderr.writelines(f"  {printable(each)}\n" for each in details)
        sys.stderr.flush()


def write_json(schema: str, content: Mapping[str, object]) -> None:
    """Write one object, with the name of the schema that it keeps to."""
    say(json.dumps({"schema": f"malachi-model/{schema}/1", **content}, indent=2))


def is_watched() -> bool:
    """Whether standard output is a terminal."""
    return sys.stdout is not None and sys.stdout.isatty()


def settle() -> OSError | None:
    """Bring what was written to its reader; answer what went wrong with that.

    Nothing is left for the interpreter to write at its end, where it would fail once more.
    """
    for stream, number in ((sys.stdout, 1), (sys.stderr, 2)):
        try:
            if stream is not None:
                stream.flush()
        except OSError as error:
            if number == 1 and Trouble.error is None:
                Trouble.error = error
            os.dup2(os.open(os.devnull, os.O_WRONLY), number)
    trouble, Trouble.error = Trouble.error, None
    return trouble


QUIET_SECONDS = 60
"""How long work goes on in a pipe or a log before a line says how far it is, and between two."""


@contextmanager
def progress_line() -> Iterator[Callable[[str], None] | None]:
    """A line that is written over as work goes on; in a log, a new line from time to time."""
    if sys.stderr is None:
        yield None
        return
    if not sys.stderr.isatty():
        yield _now_and_then()
        return
    from rich.console import Console  # noqa: PLC0415 - not needed in a pipe, and slow to import
    from rich.live import Live  # noqa: PLC0415 - as above

    # No thread refreshes the line: a process with threads cannot fork its searches.
    console = Console(stderr=True, markup=False)
    with Live("starting", console=console, auto_refresh=False, transient=True) as line:
        yield lambda text: line.update(printable(text), refresh=True)


def _now_and_then() -> Callable[[str], None]:
    """Complain at most once in so many seconds."""
    last = monotonic()

    def show(text: str) -> None:
        nonlocal last
        if monotonic() - last >= QUIET_SECONDS:
            last = monotonic()
            complain(text)

    return show


MARK = ".malachi-model"
"""The file by which a folder is known again; it holds the word of the command."""


def write_file(path: Path, text: str, *, parents: bool = False) -> None:
    """Write one file whole, and with `parents` its folder too where it is missing.

    Text that has no UTF-8 form is escaped: others may say anything.
    """
    try:
        if parents:
            path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, "utf-8", errors="backslashreplace")
    except OSError as error:
        raise CommandError(f"{path} cannot be written: {error.strerror or error}") from None


def writable(path: Path) -> Path:
    """The folder, made where it is not there; an error where nothing can be written into it."""
    try:
        path.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise CommandError(f"{path} cannot be made a folder: {error.strerror}") from None
    try:
        with TemporaryFile(dir=path):
            return path
    except OSError as error:
        raise CommandError(f"{path} cannot be written into: {error.strerror}") from None


def own(path: Path, word: str) -> Path:
    """The folder, empty or of an earlier run of the command; one with other files is refused."""
    mark = writable(path) / MARK
    try:
        if any(path.iterdir()) and not (mark.is_file() and mark.read_text("utf-8") == word):
            raise CommandError(f"{path} holds files of others: name an empty or a new folder")
        mark.write_text(word, "utf-8")
    except (OSError, UnicodeDecodeError) as error:
        raise CommandError(f"{path} cannot be used: {error}") from None
    return path


def watched(answers: Iterable[Answer], total: int) -> Iterator[Answer]:
    """The same answers, and on a terminal a line that counts them."""
    with progress_line() as show:
        for done, answer in enumerate(answers, 1):
            if show is not None:
                show(f"{done} of {total} searched")
            yield answer


def on_two_cores(
    work: Callable[[Task], Answer | None], tasks: Sequence[Task], name_of: Callable[[Task], str]
) -> tuple[dict[int, Answer], tuple[str, ...]]:
    """What work answers of each task, by index; and the names of those that an interrupt left."""
    with REQUEST:
        answers = watched(side_by_side(work, tasks, cores()), len(tasks))
        found = {index: answer for index, answer in answers if answer is not None}
    left = tuple(name_of(task) for index, task in enumerate(tasks) if index not in found)
    if left:
        complain(f"interrupted: {', '.join(left)} not searched")
    return dict(sorted(found.items())), left
