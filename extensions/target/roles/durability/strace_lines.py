r"""Parses the output of `strace -f -y -xx` into system calls.

With `-xx`, strace writes each byte of a string or a path as `\xNN`. So no data can look like a
quote, a comma or a bracket, and a call can be split by its punctuation alone.

If another thread makes a call in the meantime, strace writes a call in two lines:

    71 fsync(3<\x2f\x61> <unfinished ...>
    72 write(1<\x70>, "\x6f\x6b", 2) = 2
    71 <... fsync resumed>) = 0

Each call therefore has the numbers of its first and its last line. Here they show that thread 72
wrote "ok" before the sync had finished.
"""

import os
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import NamedTuple

UNFINISHED = " <unfinished ...>"
RESUMED = re.compile(r"<\.\.\. [\w?]+ resumed>")
NAME = re.compile(r"(\w+)\(")
NUMBER = re.compile(r"-?(0x[0-9a-f]+|[0-9]+)")
DESCRIPTOR = re.compile(r"(-?\w+)(?:<((?:\\x[0-9a-f]{2})*)[^>]*>)?")
PUNCTUATION = re.compile(r"[][(){},]")


class UnreadableTraceError(ValueError):
    """Raised for output that is no complete record of a call."""


class Descriptor(NamedTuple):
    """A file descriptor, and what it referred to when the call was made."""

    number: int | None
    """None for `AT_FDCWD`."""
    path: str
    """A path, a name such as `pipe:[7]`, or nothing if strace does not know."""


@dataclass(frozen=True, slots=True)
class Call:
    """A system call that has returned."""

    thread: int
    name: str
    arguments: tuple[str, ...]
    result: str
    began: int
    ended: int

    @property
    def has_succeeded(self) -> bool:
        """Whether the call has returned no error."""
        return not self.result.startswith(("-", "?"))


def read_calls(lines: Iterable[str]) -> Iterator[Call]:
    """Yield the calls in the order in which they returned. Raises UnreadableTraceError."""
    unfinished: dict[int, tuple[int, str]] = {}
    for line_index, line in enumerate(lines):
        if not line.endswith("\n"):
            return  # strace was killed in the middle of this line.
        first_word, _, text = line[:-1].partition(" ")
        if not first_word.isdecimal():
            raise UnreadableTraceError(f"line {line_index + 1} of the trace names no thread")
        thread, began, text = int(first_word), line_index, text.lstrip()
        if resumed := RESUMED.match(text):
            if thread not in unfinished:
                continue  # The thread has taken the id of its process, in an `execve`.
            began, beginning = unfinished.pop(thread)
            text = beginning + text[resumed.end() :]
        if text.endswith(UNFINISHED):
            unfinished[thread] = (began, text.removesuffix(UNFINISHED))
        elif not text.startswith(("+++", "---", "???")) and not text.endswith("<detached ...>"):
            yield _parse_call(thread, text, began, line_index)


def _parse_call(thread: int, text: str, began: int, ended: int) -> Call:
    """Parse a complete call, such as `fsync(3) = 0`, which spans the lines `began` to `ended`."""
    head, _, result = text.rpartition("= ")
    name, head = NAME.match(head), head.rstrip()
    if name is None or not head.endswith(")"):
        raise UnreadableTraceError(f"line {ended + 1} of the trace is no system call")
    return Call(thread, name[1], _split_arguments(head[name.end() : -1]), result, began, ended)


def _split_arguments(text: str) -> tuple[str, ...]:
    """Split arguments at the commas that are in no brackets."""
    arguments, depth, start = [], 0, 0
    for mark in PUNCTUATION.finditer(text):
        if mark[0] in "([{":
            depth += 1
        elif mark[0] != ",":
            depth -= 1
        elif depth == 0:
            arguments.append(text[start : mark.start()].strip())
            start = mark.end()
    last = text[start:].strip()
    return (*arguments, last) if last else tuple(arguments)


def number_in(text: str) -> int:
    """Return the first number in an argument or a result, such as 7 in `[7] => [9]`."""
    if (found := NUMBER.search(text)) is None:
        raise UnreadableTraceError(f"the trace has {text[:40]!r} in the place of a number")
    return int(found[0], 16 if "x" in found[0] else 10)


def bytes_in(text: str) -> bytes:
    """Return a string, or the strings of a list of buffers joined."""
    # The odd parts are inside quotes. strace puts `...` outside them where it has left data out.
    parts = text.split('"')
    if any("..." in between for between in parts[::2]):
        raise UnreadableTraceError("a write is too large for the trace")
    return b"".join(map(_unescaped, parts[1::2]))


def path_in(text: str) -> str:
    """Return a string that is a path."""
    return os.fsdecode(bytes_in(text))


def descriptor_in(text: str) -> Descriptor:
    """Return a file descriptor that is an argument or a result."""
    if (found := DESCRIPTOR.match(text)) is None:
        raise UnreadableTraceError(f"the trace has {text[:40]!r} in the place of a descriptor")
    number = None if found[1] == "AT_FDCWD" else number_in(found[1])
    # Older releases of strace put this mark inside the brackets.
    return Descriptor(number, os.fsdecode(_unescaped(found[2] or "")).removesuffix(" (deleted)"))


def _unescaped(text: str) -> bytes:
    """Decode a string in which each byte is a hexadecimal escape."""
    try:
        return bytes.fromhex(text.replace("\\x", ""))
    except ValueError:
        raise UnreadableTraceError("the trace has a string that is not hexadecimal") from None
