"""Detects the kind of a file that was given to `judge`, from the file's content.

The first line that is an event, or a header of one of our formats, determines the kind. So events
from an open pipe are judged as they arrive, and an event log may begin with any other text. A file
without such a line is read to its end; it may then be a case or the log of another tool.
"""

import io
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import chain
from pathlib import Path

import orjson

from malachi_model.checker.json_codecs.terms import MalformedError
from malachi_model.checker.judge.inputs import BY_FORMAT, NAMED_FORMAT, Input, Kind
from malachi_model.checker.support import inputs
from malachi_model.checker.support.inputs import FILE_BYTES, encoding_of, read_batches
from malachi_model.extensions.observe.histories import formats, history_files
from malachi_model.extensions.observe.histories.history_files import HEAD, WHOLE_BYTES, HistoryFile
from malachi_model.extensions.observe.inputs.json_documents import one_object_per_line
from malachi_model.extensions.observe.logs.formats.log_format import Line, contains_event
from malachi_model.extensions.observe.logs.reading.lines import (
    COLOUR,
    json_object_in,
    known_event_name,
)

BY_TOOL: Mapping[formats.Kind, Kind] = {
    formats.Kind.VERIFIABLE: "kafka",
    formats.Kind.JEPSEN_EDN: "jepsen",
    formats.Kind.JEPSEN_JSON: "jepsen",
}
NOT_JUDGED = {
    "mapping": "is a mapping: give it as --mapping, with the log that it describes",
    "model": "is a report of malachi-model: give the file that it is about",
}
"""The error message for each of our formats that `judge` does not take.

The key is the `NAME` in the format name `malachi-NAME`.
"""
TAKEN = (
    "`judge` takes cases, recordings, client histories and event logs (other logs with --mapping)"
)

CLUE = re.compile(rb'malachi-|"event"|"resourceLogs"|\\u00[2-7]')
"""Matches each line that may be an event or a header; the others need not be parsed."""
FORMAT_NAME = re.compile(r"malachi-(\w+)")
HEADERLESS: tuple[tuple[re.Pattern[str], Kind], ...] = (
    (re.compile(r"(?m)^[ \t]*\[\[[ \t]*steps[ \t]*\]\]"), "case"),
    (re.compile(r'(?m)^(?=.*"frontend"\s*:)(?=.*"call"\s*:)\{'), "recording"),
    (re.compile(r'"invoke"\s*:\s*\d'), "history"),
)
"""Patterns that recognise a file in one of our formats whose header is missing.

The parser of that format then reports the missing header.
"""
QUOTED = 100
"""The most lines in a case file's comments and strings that may look like events or headers.

A file with more such lines is not treated as a case.
"""


def detect_kind(file: Input) -> Input:
    """Return an input with its kind, or with a refusal. Raises UnreadableError."""
    hint = read_kind_hint(file.pipe.copying_stream() if file.pipe else file.path)
    if file.pipe and not hint.must_stop_reading:
        file.pipe.copy_the_rest()
    if hint.kind and not hint.is_quoted:
        return replace(file, kind=hint.kind)
    try:
        return replace(file, kind=kind_of_content(HistoryFile(file.content_path, file.name), hint))
    except history_files.HistoryError as error:
        return replace(file, refusal=str(error))


@dataclass(frozen=True, slots=True)
class KindHint:
    """What the start of a file, up to its first event or header, shows about the file's kind."""

    kind: Kind | None = None
    is_quoted: bool = False
    """Whether the event or header is inside a TOML comment or string, as in a case file."""
    is_binary: bool = False

    @property
    def must_stop_reading(self) -> bool:
        """Whether detection must stop reading: the input is binary, or is plainly an event log."""
        return self.is_binary or (self.kind == "events" and not self.is_quoted)


def read_kind_hint(source: Path | io.RawIOBase) -> KindHint:
    """Return the kind that a file's first event or header suggests, or that the file is binary.

    Reading usually stops at that line. But a case file (TOML) may quote such a line in a comment
    or a string, so reading goes on while the text could be a case. If that lasts to the end of the
    file, the hint is marked `is_quoted`. A file with no event or header gives an empty hint.
    """
    prefix, size = bytearray(), 0
    kinds_seen: list[Kind] = []
    # The reader of the file's kind reports what cannot be read.
    with suppress(inputs.UnreadableError):
        # `WHOLE_BYTES` limits one line. It is large, as a whole history may be on a single line.
        for _, line in chain.from_iterable(one_object_per_line(read_batches(source, WHOLE_BYTES))):
            # A NUL means binary only near the start: in a line that begins within `HEAD` bytes.
            if size < HEAD and b"\0" in line:
                return KindHint(is_binary=True)
            size += len(line)
            # No case file is larger than `FILE_BYTES`, so no more is kept for the test for TOML.
            if size <= FILE_BYTES:
                prefix += line
            if CLUE.search(line) and (kind := kind_of_line(line)):
                kinds_seen.append(kind)
                # Stop once this cannot be a case. Each such line parses the prefix again, and
                # `QUOTED` limits how often that happens.
                if (
                    size > FILE_BYTES
                    or len(kinds_seen) > QUOTED
                    or not can_begin_toml(bytes(prefix))
                ):
                    return KindHint(kinds_seen[0])
    return KindHint(kinds_seen[0], is_quoted=True) if kinds_seen else KindHint()


def kind_of_line(line: bytes) -> Kind | None:
    """Return the kind of file that a header or event in this line shows, or None without one."""
    try:
        found: Line = json_object_in(COLOUR.sub(b"", line), is_native=True) or {}
    except MalformedError, orjson.JSONDecodeError, RecursionError:
        return None
    if (known_event_name(found) and "node" in found) or "resourceLogs" in found:
        return "events"
    return BY_FORMAT.get(format_name(found))


def format_name(found: Mapping[str, object]) -> str:
    """Return `NAME` if an object's `format` is `malachi-NAME/...`, or else an empty string."""
    name = found.get("format")
    named = FORMAT_NAME.match(name) if isinstance(name, str) else None
    return named[1] if named else ""


def can_begin_toml(lines: bytes) -> bool:
    """Return whether these lines, which may end inside a value, can be the start of a TOML file."""
    for closing in ("", '"""', "'''", "]"):
        with suppress(inputs.UnreadableError):
            inputs.parse_toml(inputs.decode_text(lines) + closing)
            return True
    return False


def kind_of_content(source: HistoryFile, hint: KindHint) -> Kind:
    """Detect a file's kind from its content, when its first lines (`hint`) left that open.

    Raises HistoryError if the kind is unknown.
    """
    head = source.read_head()
    text = head.decode(encoding_of(head), "replace").replace("\r", "\n")
    if not text.strip() and len(head) < HEAD:
        raise history_files.HistoryError(f"{source.name} is empty: there is nothing to check")
    format_word = ""
    with suppress(inputs.UnreadableError):
        format_word = format_name(inputs.read_toml(source.path))
    if hint.kind and not format_word:
        return hint.kind
    description = None
    if not format_word:
        try:
            if (tool := formats.detect_format(source)) in BY_TOOL:
                return BY_TOOL[tool]
        except formats.OtherFormatError as error:
            description = error.looks
        format_word = named[1] if (named := NAMED_FORMAT.search(text)) else ""
    if format_word in NOT_JUDGED:
        raise history_files.HistoryError(f"{source.name} {NOT_JUDGED[format_word]}")
    if not hint.is_binary and (kind := BY_FORMAT.get(format_word) or guess_damaged_kind(text)):
        return kind
    is_json = text.lstrip().startswith(("{", "["))
    description = description or ("JSON" if is_json else formats.guess_text_format(text))
    raise history_files.HistoryError(f"{source.name} looks like {description}; {TAKEN}")


def guess_damaged_kind(text: str) -> Kind | None:
    """Guess the kind of a damaged file that has no header and no complete event, or return None."""
    found = (kind for pattern, kind in HEADERLESS if pattern.search(text))
    return next(found, "events" if contains_event(text) else None)
