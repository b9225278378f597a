"""Detects the format of a client history, and passes the file to the checker for that format.

We read our own (native) format, the logs of Kafka's verifiable producer and consumer, and Jepsen's
histories. Many other formats are recognised only so that the error can say what the file is.
"""

import csv
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum, auto
from typing import Any

import orjson

from malachi_model.checker.support.inputs import encoding_of
from malachi_model.extensions.observe.histories import history_files, kafka
from malachi_model.extensions.observe.histories.anomalies import HistoryVerdict, shorten
from malachi_model.extensions.observe.histories.history_checker import judge_history
from malachi_model.extensions.observe.histories.history_files import HEAD, HistoryError, HistoryFile
from malachi_model.extensions.observe.histories.native import FORMAT, read_events


class Kind(Enum):
    """The supported formats of client histories."""

    NATIVE = auto()
    VERIFIABLE = auto()
    JEPSEN_EDN = auto()
    JEPSEN_JSON = auto()


class OtherFormatError(HistoryError):
    """Raised for a file whose format is not a format of client histories."""

    def __init__(self, message: str, looks: str) -> None:
        super().__init__(message)
        self.looks = looks
        """What the file looks like, such as `XML or HTML`."""


OPERATIONS = re.compile(r"(?:\s|;.*\n)*+[\[(]?(?:\s|;.*\n)*+(?:#[\w./-]+\s*)?\{\s*:")
"""Matches the start of an EDN history, after any comments."""
ARRAY = re.compile(r"\s*\[\s*\{")
"""Matches the start of a JSON array of objects, with any whitespace."""
INDENTED = re.compile(r"\s*\{[ \r]*\n")
"""Matches the start of a JSON object that spans several lines, as jq prints it."""
JSON_OBJECT = re.compile(r'\s*\[?\s*\{\s*"')
"""Matches the start of a JSON object, alone or in an array."""
CLUE = re.compile(
    rf"(?P<VERIFIABLE>{kafka.EVENT})|(?P<JEPSEN_EDN>:f[\s,]+:(?:send|poll|txn)\b)"
    r'|(?P<JEPSEN_JSON>"f\\*"\s*:\s*\\*":?(?:send|poll|txn)\b)'.encode()
)
"""Matches an event or an operation of another tool, in a group that is named after its `Kind`."""
PACKED: Mapping[bytes, str] = {
    b"\x1f\x8b": "a gzip archive: unpack it first",
    b"\x28\xb5\x2f\xfd": "a Zstandard archive: unpack it first",
    b"PK\x03\x04": "a zip archive: unpack it first",
    b"BZh": "a bzip2 archive: unpack it first",
    b"\xfd7zXZ": "an xz archive: unpack it first",
    b"JEPSEN": "Jepsen's binary test file: take history.edn, which lies beside it",
    b"SQLite format 3": "an SQLite database",
    b"PAR1": "a Parquet file",
    b"Obj\x01": "an Avro file",
    b"%PDF": "a PDF document",
}
"""The magic bytes of binary file formats, each with a description for the error message."""

BINARY = "a binary file, or text that is neither UTF-8 nor UTF-16 (save it as UTF-8)"

OURS: Mapping[str, str] = {
    "malachi-trace": "a recording of a frontend: `malachi-model judge FILE` checks it",
    "malachi-case": "a case: `malachi-model judge FILE` checks it",
}
"""Describes this project's formats that are not histories, for error messages.

The key is the beginning of the format's name.
"""

TEXTS: tuple[tuple[re.Pattern[str], str], ...] = (
    (
        re.compile(r"(?m)^(Dumping \S+|baseOffset: \d+ |\| offset: \d+ |Log starting offset: )"),
        "what kafka-dump-log prints",
    ),
    (re.compile(r"(?m)^\d+\t:(invoke|ok|info|fail)\t"), "Jepsen's history.txt: take history.edn"),
    (re.compile(r"(?m)^(CreateTime|LogAppendTime):\d+\t"), "what kafka-console-consumer prints"),
    (re.compile(r"(?m)^\[[\d-]+ [\d:,]+\] (TRACE|DEBUG|INFO|WARN|ERROR) "), "the log of a server"),
    (re.compile(r"\A\s*<(\?xml|!DOCTYPE|\w+[ >])"), "XML or HTML"),
    (re.compile(r"(?m)^format = \"malachi-case/"), OURS["malachi-case"]),
    (re.compile(r"(?m)^(\[[\w.\"-]+\]|\[\[[\w.\"-]+\]\]|[\w-]+ = .*)$"), "TOML"),
    (re.compile(r"\A(---\n|[\w-]+:( .*)?\n)"), "YAML"),
)
"""Patterns that recognise unsupported text formats, each with a name for the error message.

The most specific pattern comes first.
"""


def detect_format(source: HistoryFile) -> Kind:
    """Detect the format of a file. Raises HistoryError for an unsupported format."""
    head = source.read_head()
    text = head.decode(encoding_of(head), "replace")
    first_object = next(json_objects_in(text), None)
    is_ours = str((first_object or {}).get("format")).startswith("malachi-") or is_native_json(text)
    if not is_ours and "\0" not in text and (kind := format_by_lines(source)):
        return kind
    for magic, description in PACKED.items():
        if head.startswith(magic):
            raise unsupported_error(source, description)
    if "\0" in text:
        raise unsupported_error(source, BINARY)
    first = next((line for line in text.splitlines() if line.strip()), "").strip()
    if not first.strip("\ufffd"):
        return Kind.NATIVE  # whose reader says what is wrong
    if OPERATIONS.match(text) and (":type" in text or len(head) == HEAD):
        return Kind.JEPSEN_EDN
    if ARRAY.match(text):
        return format_by_start(source, text)
    if first_object is not None:
        return format_by_object(source, first_object)
    if first.startswith(("{", "[")):
        return format_by_start(source, text)
    raise unsupported_error(source, guess_text_format(text))


def format_by_lines(source: HistoryFile) -> Kind | None:
    """Return the most frequent format of Kafka or Jepsen events in a file; None if it has none.

    Raises HistoryError if several lines are of a second tool: they would not be judged.
    """
    clues = (CLUE.search(line) for _, line in source.lines(history_files.WHOLE_BYTES))
    counts = Counter(each.lastgroup or "" for each in clues if each).most_common()
    if any(count > 1 for _, count in counts[1:]):
        said = "mixes the formats of several tools: put each into a file of its own"
        raise HistoryError(f"{source.name} {said}")
    return Kind[counts[0][0]] if counts else None


def is_native_json(text: str) -> bool:
    """Return whether a text starts as a JSON array or indented object, and names our format."""
    return bool(ARRAY.match(text) or INDENTED.match(text)) and FORMAT in text.replace("\\/", "/")


def json_objects_in(text: str) -> Iterator[dict[str, Any]]:
    """Yield, parsed, each line that is a JSON object, and then the whole text if it is one."""
    lines = [line.strip() for line in text.split("\n")]
    for candidate in [*(line for line in lines if line.startswith("{")), text]:
        try:
            found = orjson.loads(candidate)
        except orjson.JSONDecodeError:
            continue
        if isinstance(found, dict):
            yield found


def format_by_object(source: HistoryFile, first_object: dict[str, Any]) -> Kind:
    """Detect a file's format from its first JSON object. Raises HistoryError if unsupported."""
    if "format" in first_object and "type" not in first_object:
        for prefix, description in OURS.items():
            if str(first_object["format"]).startswith(prefix):
                raise unsupported_error(source, description)
        return Kind.NATIVE
    if first_object.keys() >= {"type", "process"}:
        return Kind.JEPSEN_JSON
    if "#meta" in first_object or first_object.keys() >= {"vars", "states"}:
        raise unsupported_error(source, "an ITF trace, as Apalache and Quint write it")
    if first_object.keys() & {"invoke", "ok", "fail", "lost", "footer"}:
        return Kind.NATIVE  # without its header, which the native reader asks for
    keys = shorten(", ".join(list(first_object)[:3])) or "nothing in it"
    raise unsupported_error(source, f"JSON with {keys}")


def format_by_start(source: HistoryFile, text: str) -> Kind:
    """Guess a file's format from a first value that is invalid or cut off. Raises HistoryError."""
    is_json = ARRAY.match(text) or INDENTED.match(text)
    if is_native_json(text):
        return Kind.NATIVE
    if is_json and re.search(r'"type"\s*:\s*":?(invoke|info)"', text):
        return Kind.JEPSEN_JSON
    if '"#meta"' in text or re.search(r'"vars"\s*:', text):
        raise unsupported_error(source, "an ITF trace, as Apalache and Quint write it")
    if re.match(r"[\[(]?\s*\{\s*:", text):
        raise unsupported_error(
            source, "EDN without operations: Jepsen's history is in history.edn"
        )
    looks = guess_text_format(text)
    if text.startswith("[") and looks != "plain text":
        raise unsupported_error(source, looks)
    return Kind.NATIVE


def guess_text_format(text: str) -> str:
    """Guess the format of a text that is neither JSON nor EDN, for the error message."""
    for pattern, description in TEXTS:
        if pattern.search(text):
            return description
    lines = text.splitlines()[:20]
    for name, delimiter in (
        ("CSV", ","),
        ("CSV with semicolons", ";"),
        ("a table with tabs", "\t"),
    ):
        rows = [len(row) for row in csv.reader(lines, delimiter=delimiter) if row]
        # A table has rows of equal length. The last is ignored, because it may be cut off.
        if len(rows) > 1 and rows[0] > 1 and len(set(rows[:-1])) == 1:
            return name
    return "plain text"


def unsupported_error(source: HistoryFile, looks: str) -> HistoryError:
    """Return the error for a file in an unsupported format, which `looks` describes."""
    return OtherFormatError(
        f"{source.name} looks like {looks}; it is no client history. "
        f"`malachi-model schema history` prints the schema of {FORMAT}, and "
        "extensions/observe/docs/histories.md lists the other formats that are read",
        looks,
    )


def judge_native(source: HistoryFile) -> HistoryVerdict:
    """Judge a history file. Raises HistoryError unless it is valid and in our own format."""
    if detect_format(source) is not Kind.NATIVE:
        raise HistoryError(
            f"{source.name} is a history of another tool, and only {FORMAT} can be traced to"
            " events: check it with `malachi-model judge FILE`"
        )
    return judge_history(read_events(source))


def format_for_tool(source: HistoryFile, tool: str) -> Kind:
    """Return a file's format when the user has named its tool: `history`, `kafka` or `jepsen`."""
    if tool != "jepsen":
        return Kind.VERIFIABLE if tool == "kafka" else Kind.NATIVE
    if (kind := format_by_lines(source)) and kind is not Kind.VERIFIABLE:
        return kind
    head = source.read_head()
    text = head.decode(encoding_of(head), "replace")
    return Kind.JEPSEN_JSON if JSON_OBJECT.match(text) else Kind.JEPSEN_EDN


def judge_files(
    sources: Sequence[HistoryFile], *, is_complete: bool = False, tool: str | None = None
) -> HistoryVerdict:
    """Judge one client history, or several Kafka logs; `tool` overrides format detection."""
    kinds = [format_for_tool(source, tool) if tool else detect_format(source) for source in sources]
    if set(kinds) == {Kind.VERIFIABLE}:
        return kafka.judge_client_logs(sources, is_complete=is_complete)
    pairs = zip(sources, kinds, strict=True)
    source, kind = next(each for each in pairs if each[1] is not Kind.VERIFIABLE)
    if len(sources) > 1:
        problem = "is no log" if source.read_head().strip() else "is empty, and no log"
        raise HistoryError(
            f"{source.name} {problem} of Kafka's verifiable tools: only their logs are read"
            " together, and any other history is checked alone"
        )
    if kind is Kind.NATIVE:
        if is_complete:
            raise HistoryError(
                f"{source.name} marks the readings that reached the end with `final`: "
                "leave out --complete, which is for formats without such a mark"
            )
        return judge_history(read_events(source))
    from malachi_model.extensions.observe.histories import jepsen  # noqa: PLC0415 - slow to import, and rare

    return jepsen.judge_file(source, is_edn=kind is Kind.JEPSEN_EDN, is_complete=is_complete)
