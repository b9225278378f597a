"""Finds what a tool printed in a log, behind the prefixes and inside the JSON of log collectors.

For example, Docker Compose prints `consumer-1 | {"name": ...}`, and Docker's own log file has the
same event as a string inside `{"log": "..."}`. Both give the tool's object. The text around it is
kept as its *context*, which tells which tool wrote the line.
"""

import json
import re
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import orjson

Object = dict[str, Any]

COLOUR = re.compile(r"\x1b\[[0-9;]*[A-Za-z]")
OBJECT = re.compile(r'\{\s*"')
DECODER = json.JSONDecoder()
DEPTH = 8
"""The most wrappers around one line. What lies deeper is returned as text."""
CHANGING = re.compile(
    r"\d+[-/]\d\d?[-/]\d+T?|\d+:\d\d(?::\d\d)?(?:[.,]\d+)?(?:Z|[+-]\d\d:?\d\d)?|\d{9,}(?:\.\d+)?"
    r"|\b(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec) +\d\d?\b"
    r"|(?<![\w.-])(?:\d+\.\d+s?|trace|debug|info|warn|warning|error|stdout|stderr)(?![\w.-])",
    re.IGNORECASE,
)
"""Matches the parts of a prefix that do not tell who wrote the line: times and log levels."""
NAME = re.compile(r"(?<![\w.\[-])(?:([A-Za-z][\w.-]*) +\| |\[(pod/[^\]]+)\] |([\w.-]+\[\d+\]): )")
"""Matches the name that Docker Compose, kubectl or syslog puts before a line."""
WORD = re.compile(r"[\w.=/-]+")


class LinePart(NamedTuple):
    """A JSON object of the tool, or a piece of other text, from one line of a log."""

    content: Object | str
    context: str
    """The prefixes before the content, and the other fields of the wrappers around it."""


def split_line(line: bytes, is_wanted: Callable[[Object], bool]) -> Iterator[LinePart]:
    """Split a line into wanted JSON objects and other text, also searching inside other objects."""
    return split_text(line.decode("utf-8", "surrogateescape"), is_wanted, "", DEPTH)


def split_text(
    text: str, is_wanted: Callable[[Object], bool], context: str, depth: int
) -> Iterator[LinePart]:
    """Yield a text's wanted JSON objects and other text, unwrapping JSON up to `depth` deep."""
    text, at = COLOUR.sub("", text), 0
    while depth and (opening := OBJECT.search(text, at)):
        try:
            json_object, end = object_at(text, opening.start())
        except RecursionError, ValueError:
            break
        if before := text[at : opening.start()].strip(", \t"):
            yield LinePart(before, context)
            context += f" {before} "
        yield from unwrap_object(json_object, is_wanted, context, depth)
        at = end
    if text[at:].strip():
        yield LinePart(text[at:], context)


def object_at(text: str, start: int) -> tuple[Object, int]:
    """Return the JSON object at `start` and its end index. Raises RecursionError or ValueError."""
    end = DECODER.raw_decode(text, start)[1]
    return orjson.loads(text[start:end]), end  # which refuses what is not UTF-8


def unwrap_object(
    json_object: Object, is_wanted: Callable[[Object], bool], context: str, depth: int
) -> Iterator[LinePart]:
    """Yield a JSON object if it is wanted, or else what a log collector wrapped in it."""
    if is_wanted(json_object):
        yield LinePart(json_object, context)
        return
    inner: list[Object | str] = []
    fields = list(json_object.items())
    # The list grows during the loop, which flattens nested objects and lists.
    for name, value in fields:
        if isinstance(value, dict) and not is_wanted(value):
            fields += value.items()
        elif isinstance(value, list):
            fields += ((name, each) for each in value)
        elif isinstance(value, dict) or (isinstance(value, str) and re.search("[{}]", value)):
            inner.append(value)
        else:
            context += f" {name}={value} "
    for wrapped in inner:
        if isinstance(wrapped, str):
            yield from split_text(wrapped, is_wanted, context, depth - 1)
        else:
            yield LinePart(wrapped, context)


class Writers:
    """Tells apart the tools whose lines are mixed in one log.

    A line belongs to the tool of the same container or process. If there are several, or the line
    names none, it belongs to the tool whose first line had the most similar context. So a part of
    the prefix that changes from line to line never makes two tools of one.
    """

    def __init__(self) -> None:
        self._known: dict[str, dict[frozenset[str], str]] = {}
        """By container or process, and then by the words of a context: the name of the tool."""

    def identify(self, context: str, line: int, *, is_start: bool) -> str:
        """Return a name for the tool that wrote a line, judging by its prefixes (`context`).

        A startup event (`is_start`) with new prefixes counts as the start of another tool.
        """
        context = context and CHANGING.sub("", context)
        named = " ".join(map("".join, NAME.findall(context)))
        words, known = frozenset(WORD.findall(context)), self._known.setdefault(named, {})
        if not known:
            known[words] = named
        elif is_start and words not in known:
            known[words] = f"{named or 'the tool'} from line {line}"
        if words not in known:
            words = min(reversed(known), key=lambda each: len(each ^ words))
        return known[words]
