"""Reads the start of a pipe twice: first to detect its kind, then to judge it.

A pipe cannot be rewound, so the bytes that detection reads are copied to a temporary file. The
second reader gets that file first, and then the rest of the pipe.
"""

import io
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import cast

from malachi_model.checker.support.inputs import CHUNK, UnreadableError

STANDARD_INPUT = Path("-")


class CallbackStream(io.RawIOBase):
    """A binary stream that gets its bytes from a function. An empty result ends the stream."""

    def __init__(self, read: Callable[[int], bytes]) -> None:
        self._read = read

    def readable(self) -> bool:
        """Return True: the stream supports reading."""
        return True

    def readinto(self, buffer: memoryview) -> int:  # type: ignore[override] # callers pass a memoryview
        """Read the available bytes into a buffer, and return their number."""
        chunk = self._read(len(buffer))
        buffer[: len(chunk)] = chunk
        return len(chunk)


class Pipe:
    """A pipe, with a temporary file that holds the bytes that were read to detect its kind."""

    def __init__(self, file: io.BufferedReader, copy: Path, kept: io.BufferedRandom) -> None:
        self.copy = copy
        """The path of the temporary file."""
        self._file, self._kept = file, kept
        self._is_ended = self._is_binary = False

    def copying_stream(self) -> CallbackStream:
        """Return a stream of the pipe that also writes each byte to the temporary file."""
        return CallbackStream(self._read_and_copy)

    def copy_the_rest(self) -> None:
        """Read the pipe to its end, into the temporary file. Raises UnreadableError."""
        try:
            while self._read_and_copy(CHUNK):
                pass
        except OSError as error:
            raise UnreadableError(error.strerror or str(error)) from None

    def stream_from_start(self) -> CallbackStream:
        """Return a stream of the pipe's whole content: the bytes already read, then the rest.

        The rest is not written to the temporary file.
        """
        self._kept.seek(0)
        return CallbackStream(lambda size: self._kept.read(size) or self._read_chunk(size))

    def _read_and_copy(self, size: int) -> bytes:
        """Read a chunk and copy it to the temporary file. Binary input raises UnreadableError."""
        is_first = self._kept.tell() == 0
        chunk = self._read_chunk(size)
        self._kept.write(chunk)
        self._kept.flush()
        self._is_binary |= is_first and b"\0\0\0\0" in chunk.partition(b"\n")[0]
        if self._is_binary:  # such input may never end, as with /dev/zero
            raise UnreadableError("it is not a text file: if it is an archive, unpack it first")
        return chunk

    def _read_chunk(self, size: int) -> bytes:
        """Read up to `size` available bytes, or return `b""` once the pipe has ended."""
        # A terminal would wait for more input after its end.
        chunk = b"" if self._is_ended else self._file.read1(size)
        self._is_ended = not chunk
        return chunk


@contextmanager
def open_pipe(path: Path) -> Iterator[Pipe]:
    """Open a pipe or a device; `-` is standard input. Raises UnreadableError."""
    if path == STANDARD_INPUT and sys.stdin is None:
        raise UnreadableError("it is closed")
    with ExitStack() as stack:
        try:
            if path == STANDARD_INPUT:
                file = cast("io.BufferedReader", sys.stdin.buffer)
            else:
                file = stack.enter_context(path.open("rb"))
            copy = Path(stack.enter_context(TemporaryDirectory(prefix="malachi-"))) / "input"
            kept = stack.enter_context(copy.open("x+b"))
        except OSError as error:
            raise UnreadableError(error.strerror or str(error)) from None
        yield Pipe(file, copy, kept)
