"""Reads the user's input files: text, TOML and JSON lines.

Accepts UTF-8 and UTF-16, with or without a byte order mark, and lines that end in a line feed, a
carriage return or both. Windows PowerShell writes UTF-16 when a command's output is redirected to a
file.

Reading JSON lines takes memory for a few lines, and time linear in the input. An object with
duplicate keys is refused, since parsers disagree on its meaning.
"""

import codecs
import io
import json
import mmap
import os
import re
from collections import Counter
from collections.abc import Collection, Iterator
from importlib.resources import files
from math import isinf
from pathlib import Path
from typing import Any, NamedTuple, NoReturn, cast

import orjson

try:
    import tomli as tomllib
except ModuleNotFoundError:  # in a browser
    import tomllib  # type: ignore[no-redef] # the same interface

LINE_BYTES = 16 << 20
"""The maximum length of an input line, in bytes."""
FILE_BYTES = 4 << 20
"""The maximum size, in bytes, of a file that is read into memory at once."""
CHUNK = 1 << 16
UTF_16 = re.compile(rb"\xff\xfe|\xfe\xff|[\t-~]\0|\0[\t-~]")
"""Matches the first bytes of a UTF-16 file: a byte order mark, or ASCII with a zero byte."""
LONE_RETURN = re.compile(rb"\r[^\r\n]")
SPARE_BYTES, PARSED_PER_BYTE = 4 << 20, 12
"""The memory that has to be free before lines are parsed: a fixed part, and a part per byte."""


class UnreadableError(Exception):
    """Raised when a file cannot be read. The message says why, and often what to do."""

    def __init__(self, reason: str, line: int | None = None, *, is_cut_off: bool = False) -> None:
        super().__init__(reason)
        self.reason = reason
        self.line = line
        """The number of the offending line, counted from 1, if there is such a line."""
        self.is_cut_off = is_cut_off
        """Whether the file ends in the middle of a line."""

    def with_location(self, path: Path) -> str:
        """Return the error message, prefixed with the file's path and the line number."""
        if self.line is None:
            return f"{path} cannot be read: {self}"
        return f"{path}:{self.line}: {self}"


class FilesBelow(NamedTuple):
    """The files that were found below a folder, sorted, and the places that could not be read."""

    files: list[Path]
    unreadable: dict[Path, str]
    """The reason for each place."""

    @property
    def errors(self) -> list[str]:
        """A message for each place that could not be read."""
        return [f"{path}: {reason}" for path, reason in self.unreadable.items()]


def files_below(top: Path, suffixes: Collection[str]) -> FilesBelow:
    """Find the files with these suffixes at any depth, entering each folder once.

    `Path.rglob` would skip a linked folder and a forbidden one in silence.
    """
    found, entered, waiting = FilesBelow([], {}), set(), [top]
    while waiting:
        path = waiting.pop()
        try:
            if not path.is_dir():
                if path.suffix in suffixes:
                    found.files.append(path)
            elif (real := os.path.realpath(path)) not in entered:
                entered.add(real)
                waiting += sorted(path.iterdir(), reverse=True)
        except OSError as error:
            found.unreadable[path] = error.strerror or str(error)
    return found


def read_text(path: Path, longest: int = FILE_BYTES) -> str:
    """Return a file's text with LF line ends. Raises UnreadableError if unreadable or too long."""
    try:
        with path.open("rb") as file:
            found = file.read(longest + 1)
    except OSError as error:
        raise UnreadableError(error.strerror or str(error)) from None
    if len(found) > longest:
        raise UnreadableError(f"longer than {longest >> 20} MiB")
    return decode_text(found)


def decode_text(found: bytes) -> str:
    """Decode bytes and normalise the line ends to line feeds. Raises UnreadableError."""
    encoding = encoding_of(found)
    try:
        text = found.decode(encoding)
    except UnicodeDecodeError as error:
        line = decode_text(found[: error.start]).count("\n") + 1
        raise decoding_error(encoding, error, line) from None
    return text.removeprefix("\ufeff").replace("\r\n", "\n").replace("\r", "\n")


def encoding_of(begin: bytes) -> str:
    """Return `utf-8`, `utf-16-be` or `utf-16-le`, judging by a file's first bytes."""
    if not UTF_16.match(begin):
        return "utf-8"
    return "utf-16-be" if begin[0] in {0xFE, 0} else "utf-16-le"


def decoding_error(encoding: str, error: UnicodeDecodeError, line: int | None) -> UnreadableError:
    """Return the error to raise for bytes that are not valid in the file's encoding."""
    name = encoding[:6].upper().rstrip("-")
    advice = "save the file as UTF-8"
    if error.reason == "truncated data":
        advice = "the file was cut off there, or another encoding stands before that"
    return UnreadableError(f"not {name} at byte {error.start}: {advice}", line)


def read_lines(path: Path, longest: int = LINE_BYTES) -> Iterator[tuple[int, bytes]]:
    """Yield each non-blank line of a file as UTF-8, with its line number, counted from 1.

    Needs memory for only a few lines, and also reads pipes. Raises UnreadableError.
    """
    for batch in read_batches(path, longest):
        yield from batch


def read_batches(
    path: Path | io.RawIOBase, longest: int = LINE_BYTES, size: int = io.DEFAULT_BUFFER_SIZE
) -> Iterator[list[tuple[int, bytes]]]:
    """Yield numbered non-blank lines in batches of about `size` bytes. Raises UnreadableError.

    A line from a pipe is yielded without waiting for the next line.
    """
    number = 1
    try:
        raw = path.open("rb", buffering=0) if isinstance(path, Path) else path
        with io.BufferedReader(raw, size) as file:
            source, first = open_as_utf8(cast("io.BufferedReader", file), longest)
            lines = [first]
            while lines[0]:
                if len(lines[0]) > longest:
                    raise UnreadableError(f"longer than {longest >> 20} MiB", number)
                require_room_to_parse(sum(map(len, lines)))
                yield [each for each in enumerate(lines, number) if not each[1].isspace()]
                number += len(lines)
                ready = source.read(source.peek().rfind(b"\n", 0, longest) + 1)
                lines = io.BytesIO(ready).readlines() or [source.readline(longest + 1)]
    except OSError as error:
        raise UnreadableError(error.strerror or str(error)) from None
    except UnicodeDecodeError as error:
        raise decoding_error("utf-16", error, number) from None


def require_room_to_parse(size: int) -> None:
    """Raise MemoryError unless there is memory left to parse `size` bytes of JSON.

    If an allocation fails inside orjson, the process dies by a signal.
    """
    try:
        mmap.mmap(-1, SPARE_BYTES + PARSED_PER_BYTE * size, flags=mmap.MAP_PRIVATE).close()
    except OSError:
        raise MemoryError from None


def open_as_utf8(file: io.BufferedReader, longest: int) -> tuple[io.BufferedReader, bytes]:
    """Detect a file's encoding, and read its first line, up to `longest` + 1 bytes.

    Returns a reader of the remaining lines, and that first line. Both are in UTF-8.
    """
    # Lines that end in carriage returns may never bring the line feed that `readline` waits for.
    lone = LONE_RETURN.search(file.peek(), 0, longest)
    line = file.readline(lone.end() if lone else longest + 1)
    encoding = encoding_of(line)
    if encoding != "utf-8" or LONE_RETURN.search(line):
        file = io.BufferedReader(Utf8Stream(line, file, encoding))
        line = file.readline(longest + 1)
    return file, line.removeprefix(codecs.BOM_UTF8)


class Utf8Stream(io.RawIOBase):
    """A stream that converts UTF-16 to UTF-8, and carriage returns to line feeds."""

    def __init__(self, begin: bytes, file: io.BufferedReader, encoding: str) -> None:
        # Bytes that are UTF-8 already pass as they are: one letter of Latin-1 is one byte.
        self._from, self._to = (encoding, "utf-8") if encoding != "utf-8" else ("latin-1",) * 2
        self._decoder = codecs.getincrementaldecoder(self._from)()
        self._file = file
        self._taken = 0
        self._is_behind_return = False
        self._error: UnicodeDecodeError | None = None
        """A decoding error, to be raised once all the data before it has been read."""
        self._ready = begin and self._convert(begin)

    def readable(self) -> bool:
        """Return True: the stream supports reading."""
        return True

    def readinto(self, buffer: memoryview) -> int:  # type: ignore[override] # callers pass a memoryview
        """Fill a buffer with the next converted bytes. From a pipe, take only what has arrived."""
        while not self._ready:
            if self._error:
                raise self._error
            chunk = self._file.read1(CHUNK)
            self._ready = self._convert(chunk)
            if not chunk and not self._error:
                break
        size = min(len(buffer), len(self._ready))
        buffer[:size], self._ready = self._ready[:size], self._ready[size:]
        return size

    def _convert(self, chunk: bytes) -> bytes:
        """Re-encode a chunk with LF line ends. An empty chunk marks the end of the file.

        A decoding error is saved, so that the text before it can be read first.
        """
        self._taken += len(chunk)
        try:
            text = self._decoder.decode(chunk, final=not chunk)
        except UnicodeDecodeError as error:
            text, self._error = error.object[: error.start].decode(self._from), error
            error.start += self._taken - len(error.object)
        if text:
            is_second_half = self._is_behind_return and text[0] == "\n"
            text, self._is_behind_return = text[is_second_half:], text[-1] == "\r"
        return text.replace("\r\n", "\n").replace("\r", "\n").encode(self._to)


PLACE = re.compile(r" \(at line (\d+), column (\d+)\)$")


def read_toml(path: Path) -> dict[str, Any]:
    """Read and parse a TOML file. Raises UnreadableError."""
    return parse_toml(read_text(path))


def parse_toml(text: str) -> dict[str, Any]:
    """Parse a TOML string. Raises UnreadableError if it is invalid or nested too deep."""
    try:
        content = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        reason, place = str(error), PLACE.search(str(error))
        if place is None:
            raise UnreadableError(f"not TOML: {reason}") from None
        reason = f"not TOML: {PLACE.sub('', reason)}, column {place[2]}"
        raise UnreadableError(reason, int(place[1])) from None
    except RecursionError:
        raise UnreadableError("nested too deep") from None
    except ValueError:
        raise UnreadableError("a number has too many digits") from None
    level: list[Any] = [content]
    for _ in range(DEPTH):  # dotted keys and table headers nest without a bracket
        inside = (each.values() if isinstance(each, dict) else each for each in level)
        level = [one for each in inside for one in each if isinstance(one, dict | list)]
    if level:
        raise UnreadableError(f"nested too deep: more than {DEPTH} levels")
    return content


def shipped_toml(package: str, name: str) -> dict[str, Any]:
    """Read and parse a TOML file that is shipped in one of the checker's packages."""
    return parse_toml(files(package).joinpath(name).read_text("utf-8"))


DEPTH = 64
"""The maximum nesting depth of an input value."""
SHOWN = 60
EXACT = 1 << 53
"""The limit up to which a float represents every integer exactly."""

STRING = re.compile(rb'"[^"]*(?:"|\Z)')
TO_SQUARE = bytes.maketrans(b"{}", b"[]")
STEEP = b"[" * (DEPTH + 1)
NOT_BRACKETS = bytes(set(range(256)) - set(b"[]{}"))
SPACES = b" \t\r\n"
TO_ZERO = bytes.maketrans(b"123456789E", b"000000000e")


def may_have_float(line: bytes, decoder: json.JSONDecoder) -> bool:
    """Return whether a JSON line may contain a float that `decoder` refuses or converts.

    Only numbers that `decoder` treats specially count: `STRICT` refuses every float, and `WHOLE`
    turns 1.0 into 1. The test is approximate: text inside a string can match too.
    """
    digits = line.translate(TO_ZERO)
    return b"0e" in digits or (b"0." in digits if decoder is STRICT else b".0" in line)


def round_trips(value: object, line: bytes) -> bool:
    """Return whether a parsed value serialises back to its JSON line, ignoring spaces.

    If it does, the fast parser dropped no duplicate key and rounded no large number. Checking for
    these directly would take longer than all the rest of reading.
    """
    written = orjson.dumps(value)
    return written == line.removesuffix(b"\n") or written.translate(None, SPACES) == line.translate(
        None, SPACES
    )


def parse_strictly(line: bytes, decoder: json.JSONDecoder) -> Any:  # noqa: ANN401 # see above
    """Parse a JSON line with the slow decoder, which checks every object for duplicate keys."""
    text = line.decode()
    try:
        return decoder.decode(text)
    except json.JSONDecodeError as error:
        reason = f"not JSON: {error.msg}, column {error.colno}"
        raise UnreadableError(reason, is_cut_off=not line.endswith(b"\n")) from None
    except RecursionError:
        raise UnreadableError(f"nested more than {DEPTH} deep") from None
    except ValueError:
        raise UnreadableError("a number has too many digits") from None


def is_too_deep(line: bytes) -> bool:
    """Return whether a JSON line is nested more than `DEPTH` levels deep.

    A bracket inside a string can mislead the quick test, so a positive result is checked again with
    the strings removed.
    """
    if line.count(b"[") + line.count(b"{") <= DEPTH:
        return False
    brackets = line.translate(TO_SQUARE, NOT_BRACKETS)
    if STEEP not in brackets and not strip_bracket_pairs(brackets):
        return False
    bare = STRING.sub(b"", line.replace(rb"\\", b"").replace(rb"\"", b""))
    brackets = bare.translate(TO_SQUARE, NOT_BRACKETS)
    return STEEP in brackets or b"[]" in strip_bracket_pairs(brackets)


def strip_bracket_pairs(brackets: bytes) -> bytes:
    """Remove the innermost pairs of brackets `DEPTH` times, and return what remains.

    Each round is one `replace`, which is as fast as copying.
    """
    for _ in range(DEPTH):
        fewer = brackets.replace(b"[]", b"")
        if len(fewer) == len(brackets):
            break
        brackets = fewer
    return brackets


def unique_dict(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build a dict from a JSON object's pairs. Raises UnreadableError for a duplicate key."""
    found = dict(pairs)
    if len(found) != len(pairs):
        [(twice, _)] = Counter(key for key, _ in pairs).most_common(1)
        raise UnreadableError(f"key {json.dumps(twice[:SHOWN])} occurs twice in one object")
    return found


def refuse_non_integer(literal: str) -> NoReturn:
    """Raise UnreadableError for a JSON number that is not written as an integer."""
    raise UnreadableError(f"{literal[:SHOWN]} is not an integer")


def refuse_constant(literal: str) -> NoReturn:
    """Raise UnreadableError for NaN or Infinity, which Python accepts but JSON does not have."""
    raise UnreadableError(f"{literal} is not a valid JSON number")


def parse_float(literal: str) -> float:
    """Parse a JSON float, giving an int if it is exactly one. Overflow raises UnreadableError."""
    number = float(literal)
    if isinf(number):
        raise UnreadableError(f"{literal[:SHOWN]} is too large a number")
    return int(number) if number.is_integer() and abs(number) <= EXACT else number


WHOLE = json.JSONDecoder(
    object_pairs_hook=unique_dict, parse_float=parse_float, parse_constant=refuse_constant
)
"""A JSON decoder that reads 1.0 as the integer 1."""
STRICT = json.JSONDecoder(
    object_pairs_hook=unique_dict, parse_float=refuse_non_integer, parse_constant=refuse_non_integer
)
"""A JSON decoder that refuses every number with a decimal point or an exponent."""


def read_json_lines(
    path: Path, decoder: json.JSONDecoder = WHOLE, *, longest: int = LINE_BYTES
) -> Iterator[tuple[int, Any, bytes]]:
    """Yield (line number, parsed value, raw line) for each non-blank line of a JSON lines file.

    Raises UnreadableError, which names the line.
    """
    return parse_json_lines(read_lines(path, longest), decoder)


def parse_json_lines(
    lines: Iterator[tuple[int, bytes]], decoder: json.JSONDecoder = WHOLE
) -> Iterator[tuple[int, Any, bytes]]:
    """Yield (line number, parsed value, raw line) for each JSON line. Raises UnreadableError."""
    for number, line in lines:
        try:
            value = parse_line(line, decoder)
        except UnicodeDecodeError as error:
            raise decoding_error("utf-8", error, number) from None
        except UnreadableError as error:
            is_cut_off = error.is_cut_off
            reason = f"{error}: the file ends in this line" if is_cut_off else str(error)
            raise UnreadableError(reason, number, is_cut_off=is_cut_off) from None
        yield number, value, line


def parse_line(line: bytes, decoder: json.JSONDecoder = WHOLE) -> Any:  # noqa: ANN401 # any value of JSON
    """Parse one JSON line.

    `decoder` decides how numbers with a decimal point are read. Raises UnreadableError or
    UnicodeDecodeError.
    """
    if is_too_deep(line):
        raise UnreadableError(f"nested more than {DEPTH} deep")
    try:
        value = orjson.loads(line)
        if not may_have_float(line, decoder) and round_trips(value, line):
            return value
    except (TypeError, ValueError):
        # The patient decoder says what is wrong, if anything is.
        pass
    return parse_strictly(line, decoder)
