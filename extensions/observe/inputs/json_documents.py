"""Reformats a log that is a JSON array, or has indented objects, to one object per line."""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice

from malachi_model.checker.support.inputs import LINE_BYTES, UnreadableError

Batch = Sequence[tuple[int, bytes]]
"""A batch of lines, each with its line number."""
BEGINNING = re.compile(rb'\s*(\{\s*$|\[\s*(\]\s*$|\{\s*"|\{?\s*$))')
"""Matches the first line of a JSON array or an indented object.

It does not match an ordinary log line such as `[info] ...`.
"""
TOKEN = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|[{}]')
PUNCTUATION = b"[], \t\r\n"
"""The characters that a JSON array has between and around its objects."""
AT_ONCE = 512
"""The most objects in one batch of lines. A one-line JSON array is split into such batches."""


def one_object_per_line(batches: Iterable[Batch]) -> Iterator[Batch]:
    """Yield the same log with each object on one line, numbered by the line where it begins.

    Raises UnreadableError for an object that is longer than a line may be.
    """
    remaining = filter(None, batches)
    first = next(remaining, None)
    if first is None or not BEGINNING.match(first[0][1]):
        yield from chain([first or ()], remaining)
        return
    joiner = Joiner()
    for batch in chain([first], remaining):
        lines = (each for number, raw in batch for each in joiner.add_line(number, raw))
        while chunk := list(islice(lines, AT_ONCE)):
            yield chunk
    if joiner.held:
        yield [(joiner.begun, bytes(joiner.held))]  # without a line end, so it counts as cut off


class Joiner:
    """Joins the lines of a JSON object that spans several lines."""

    def __init__(self) -> None:
        self.held = bytearray()
        """The text so far of the object that is still open."""
        self.begun = 0
        """The number of the line on which that object began."""
        self._depth = 0

    def add_line(self, number: int, raw: bytes) -> Iterator[tuple[int, bytes]]:
        """Take the next line, and yield the JSON objects that it ends and any other text."""
        start = 0
        for token in TOKEN.finditer(raw):
            if token[0] == b"{":
                if not self._depth:
                    yield from text_as_line(number, raw[start : token.start()])
                    self.begun, start = number, token.start()
                self._depth += 1
            elif token[0] == b"}" and self._depth:
                self._depth -= 1
                if not self._depth:
                    yield self.begun, bytes(self.held) + raw[start : token.end()] + b"\n"
                    self.held, start = bytearray(), token.end()
        if not self._depth:
            yield from text_as_line(number, raw[start:])
            return
        self.held += raw[start:].strip() + b" "
        if len(self.held) > LINE_BYTES:
            raise UnreadableError(f"an object is longer than {LINE_BYTES >> 20} MiB", self.begun)


def text_as_line(number: int, between: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the text between two objects as a line, unless it is only array punctuation."""
    if text := between.strip(PUNCTUATION):
        yield number, text + b"\n"
