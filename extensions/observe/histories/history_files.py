"""Reads the files of a history as lines, as text, or as JSON values."""

import json
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from typing import Any

from malachi_model.checker.support import inputs
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.inputs import DEPTH, LINE_BYTES, WHOLE, UnreadableError
from malachi_model.checker.support.pipes import STANDARD_INPUT, open_pipe
from malachi_model.extensions.observe.inputs.json_documents import one_object_per_line

WHOLE_BYTES = 256 << 20
"""The maximum length of a line. It is large because a whole history may be on one line."""
HEAD = 1 << 16
"""The number of bytes that are read to detect a file's format."""
ARRAY = re.compile(rb"\s*\[\s*(\{|$)")
SPACE = re.compile(r"\s*")


class HistoryError(CommandError):
    """The file is not a valid history. The message says where and why."""


class Cutoff(HistoryError):  # noqa: N818 # it is one of the errors above
    """The history file is truncated: it ends before all of its events."""


@dataclass(frozen=True, slots=True)
class HistoryFile:
    """An input file, with the name that messages use for it."""

    path: Path
    name: str
    label: str = ""
    """The file's short name for reports; empty if only one file is judged."""

    def read_head(self) -> bytes:
        """Return the first `HEAD` bytes of the file. Raises HistoryError."""
        try:
            with self.path.open("rb") as file:
                return file.read(HEAD)
        except OSError as error:
            raise HistoryError(f"{self.name} cannot be read: {error.strerror}") from None

    def lines(self, longest: int = LINE_BYTES) -> Iterator[tuple[int, bytes]]:
        """Yield the lines that are not blank, in UTF-8, with their numbers. Raises HistoryError."""
        try:
            yield from inputs.read_lines(self.path, longest)
        except UnreadableError as error:
            raise self.error_at(error.line, str(error)) from None

    def json_values(self) -> Iterator[tuple[int, Any]]:
        """Yield the JSON value of each line, or of each element if the file is one array.

        Each value comes with its line number. Elements on the same line get consecutive numbers, so
        that the numbers keep increasing. Raises HistoryError.
        """
        try:
            lines = inputs.read_lines(self.path, WHOLE_BYTES)
            first = next(lines, None)
            if first is None:
                return
            if ARRAY.match(first[1]):
                yield from array_entries(join_lines(chain([first], lines)))
            else:
                batches = one_object_per_line(
                    [each] for each in check_lengths(chain([first], lines))
                )
                for number, value, _ in inputs.parse_json_lines(chain.from_iterable(batches)):
                    yield number, value
        except UnreadableError as error:
            if error.is_cut_off:
                reason = f"line {error.line} ends in the middle"
                raise Cutoff(f"{self.name} was cut off: {reason}") from None
            raise HistoryError(error.with_location(Path(self.name))) from None

    def error_at(self, line: int | None, reason: str) -> HistoryError:
        """Return a HistoryError that names this file and, if one is given, the line."""
        if line is None:
            return HistoryError(f"{self.name} cannot be read: {reason}")
        return HistoryError(f"{self.name}, line {line}: {reason}")


def check_lengths(lines: Iterator[tuple[int, bytes]]) -> Iterator[tuple[int, bytes]]:
    """Yield the lines unchanged. Raises UnreadableError for a line longer than `LINE_BYTES`."""
    for each in lines:
        if len(each[1]) > LINE_BYTES:
            raise UnreadableError(f"longer than {LINE_BYTES >> 20} MiB", each[0])
        yield each


def join_lines(lines: Iterator[tuple[int, bytes]]) -> str:
    """Join numbered lines into one string, and restore the blank lines between them."""
    text, last = bytearray(), 0
    for number, line in lines:
        text += b"\n" * (number - last - 1) + line
        last = number
    return text.decode("utf-8", "surrogateescape")


def array_entries(text: str) -> Iterator[tuple[int, Any]]:
    """Yield (line, entry) for a JSON array; entries on one line get consecutive numbers."""
    at = text.index("[")
    line, counted_until = 1, 0  # the line number at the index `counted_until`
    number = 0
    # The decoder sees only a window of the text, which bounds the size of one entry.
    window_start, window = 0, text[:LINE_BYTES]
    while text[at : at + 1] != "]":
        at = skip_space(text, at + 1)
        line += text.count("\n", counted_until, at)
        counted_until = at
        number = max(number + 1, line)
        if at - window_start > LINE_BYTES // 2:
            window_start, window = at, text[at : at + LINE_BYTES]
        try:
            value, end = WHOLE.raw_decode(window, at - window_start)
            if inputs.is_too_deep(
                window[at - window_start : end].encode("utf-8", "surrogateescape")
            ):
                raise UnreadableError(f"nested more than {DEPTH} deep")  # noqa: TRY301 - gets its line
        except json.JSONDecodeError as error:
            is_cut_off = not text.rstrip().endswith("]")
            reason = f"not JSON, or an entry of more than {LINE_BYTES >> 21} MiB: {error.msg}"
            raise UnreadableError(reason, line, is_cut_off=is_cut_off) from None
        except RecursionError:
            raise UnreadableError(f"nested more than {DEPTH} deep", line) from None
        except UnreadableError as error:
            raise UnreadableError(str(error), line) from None
        except ValueError:
            raise UnreadableError("a number has too many digits", line) from None
        yield number, value
        at = skip_space(text, window_start + end)
        if text[at : at + 1] not in {",", "]"}:
            raise UnreadableError("not JSON: a comma is missing", line, is_cut_off=at == len(text))
    if skip_space(text, at + 1) < len(text):
        raise UnreadableError("something follows the array", text.count("\n", 0, at) + 1)


def skip_space(text: str, at: int) -> int:
    """Return the index of the next character, from `at` on, that is not whitespace."""
    found = SPACE.match(text, at)
    return found.end() if found else at


@contextmanager
def open_sources(
    paths: Sequence[Path], copies: Mapping[Path, Path] | None = None
) -> Iterator[list[HistoryFile]]:
    """Yield a `HistoryFile` for each path; a pipe is copied, so that it can be read again.

    Raises HistoryError. `-` is standard input. `copies` has a file with the content of each pipe
    that was already read.
    """
    for index, path in enumerate(paths):
        if any(path.exists() and path.samefile(each) for each in paths[:index] if each.exists()):
            raise HistoryError(f"{path} is given twice: name each file once")
    labels = [str(path) if path.is_fifo() else path.name for path in paths]
    if len(set(labels)) < len(labels):
        labels = list(map(str, paths))
    with ExitStack() as stack:
        sources = []
        for path, label in zip(paths, labels, strict=True):
            name, brief = ("standard input",) * 2 if str(path) == "-" else (str(path), label)
            content = (copies or {}).get(path, path)
            if content == STANDARD_INPUT or not os.path.isfile(content):  # noqa: PTH113 - Path raises where access is denied
                try:
                    pipe = stack.enter_context(open_pipe(content))
                    pipe.copy_the_rest()
                except UnreadableError as error:
                    raise HistoryError(f"{name} cannot be read: {error}") from None
                content = pipe.copy
            sources.append(HistoryFile(content, name, brief if len(paths) > 1 else ""))
        yield sources
