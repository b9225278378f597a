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
import unicodedata
from collections import Counter
from collections.abc import Collection, Iterator
from importlib.resources import files
from math import isinf
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

import orjson

from malachi_model.checker.support.overwrites import FILES

try:
    import tomli as tomllib
except ModuleNotFoundError:  # in a browser
    import tomllib  # type: ignore[no-redef] # the same interface

LINE_BYTES = 16 << 20
"""The maximum length of an input line, in bytes."""
FILE_BYTES = 4 << 20
"""The maximum size, in bytes, of a file that is read into memory at once."""
CHUNK = 1 << 16
ASCII_IN_UTF_16 = re.compile(rb"[\t-~]\0|\0[\t-~]")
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
    return decode_text(_read_bytes(path, longest))


def _read_bytes(path: Path, longest: int) -> bytes:
    FILES.add_input(path)
    try:
        with path.open("rb") as file:
            found = file.read(longest + 1)
    except OSError as error:
        raise UnreadableError(error.strerror or str(error)) from None
    if len(found) > longest:
        raise UnreadableError(f"longer than {longest >> 20} MiB")
    return found


def decode_text(found: bytes) -> str:
    """Decode bytes and normalise the line ends to line feeds. Raises UnreadableError."""
    try:
        return io.TextIOWrapper(io.BytesIO(found), encoding_of(found)).read()
    except UnicodeDecodeError as error:
        raise decoding_error(error, len(f"{_text_before(error)}.".encode().splitlines())) from None


def encoding_of(begin: bytes) -> str:
    """Return the codec for a file with these first bytes. It drops a byte order mark."""
    if begin.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    if not ASCII_IN_UTF_16.match(begin):
        return "utf-8-sig"
    return "utf-16-le" if begin[0] else "utf-16-be"


def _text_before(error: UnicodeDecodeError) -> str:
    return error.object[: error.start].decode(error.encoding)


def decoding_error(error: UnicodeDecodeError, line: int) -> UnreadableError:
    """Return the error to raise for bytes that are not valid in the file's encoding."""
    if error.encoding != "utf-8":
        return UnreadableError("not UTF-16: the file is cut off, or mixes encodings", line)
    return UnreadableError(f"not UTF-8 at byte {error.start}: save the file as UTF-8", line)


def read_python(path: Path) -> str:
    """Return the text of a Python file. Raises UnreadableError, also for UTF-16, as Python does."""
    found = _read_bytes(path, FILE_BYTES)
    if encoding_of(found) != "utf-8-sig":
        raise UnreadableError("Python does not read UTF-16: save the file as UTF-8")
    return decode_text(found)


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

    A line from a pipe is yielded without waiting for the next line, unless it ends in a lone CR.
    """
    if isinstance(path, Path):
        FILES.add_input(path)
    number, begun = 1, bytearray()
    try:
        raw = path.open("rb", buffering=0) if isinstance(path, Path) else path
        with io.BufferedReader(raw) as file:
            for chunk in _as_utf8(file, min(size, longest)):
                if len(begun) + (chunk.find(b"\n") + 1 or len(chunk)) > longest:
                    raise UnreadableError(f"longer than {longest >> 20} MiB", number)
                begun += chunk
                if b"\n" in chunk:
                    lines = io.BytesIO(begun).readlines()
                    begun[:] = b"" if chunk.endswith(b"\n") else lines.pop()
                    yield _batch(lines, number)
                    number += len(lines)
        if begun:
            yield _batch([bytes(begun)], number)
    except OSError as error:
        raise UnreadableError(error.strerror or str(error)) from None
    except UnicodeDecodeError as error:
        raise decoding_error(error, number) from None


def _batch(lines: list[bytes], first_number: int) -> list[tuple[int, bytes]]:
    require_room_to_parse(sum(map(len, lines)))
    return [each for each in enumerate(lines, first_number) if not each[1].isspace()]


def _as_utf8(file: io.BufferedIOBase, size: int) -> Iterator[bytes]:
    """Yield a file in UTF-8 with LF line ends, as far as it has arrived.

    Wrong bytes in UTF-8 pass unchanged, so that they spoil only their own line. Wrong UTF-16
    raises UnicodeDecodeError, after the text before it.
    """
    chunk = file.read(2)
    encoding = encoding_of(chunk)
    errors = "surrogateescape" if encoding == "utf-8-sig" else "strict"
    decoder = codecs.getincrementaldecoder(encoding)(errors)
    line_ends = io.IncrementalNewlineDecoder(None, translate=True)
    while True:
        try:
            text = decoder.decode(chunk, final=not chunk)
        except UnicodeDecodeError as error:
            yield line_ends.decode(_text_before(error), final=True).encode()
            raise
        yield line_ends.decode(text, final=not chunk).encode(errors=errors)
        if not chunk:
            return
        chunk = file.read1(size)


def require_room_to_parse(size: int) -> None:
    """Raise MemoryError unless there is memory left to parse `size` bytes of JSON.

    If an allocation fails inside orjson, the process dies by a signal.
    """
    try:
        mmap.mmap(-1, SPARE_BYTES + PARSED_PER_BYTE * size, flags=mmap.MAP_PRIVATE).close()
    except OSError:
        raise MemoryError from None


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
        line, column = int(place[1]), int(place[2])
        reason = f"not TOML: {PLACE.sub('', reason)}, column {column}"
        found = text.split("\n")[line - 1][column - 1 : column]
        if not found.isascii():  # a no-break space or a curly quote looks like the right character
            name = unicodedata.name(found, "no letter").lower()
            reason += f": retype U+{ord(found):04X} ({name}) in ASCII"
        raise UnreadableError(reason, line) from None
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
TO_COLON = bytes.maketrans(b",[E", b"::e")


def may_have_float(line: bytes, decoder: json.JSONDecoder) -> bool:
    """Return whether a JSON line may contain a float that `decoder` refuses or converts.

    Only numbers that `decoder` treats specially count: `STRICT` refuses every float, and `WHOLE`
    turns 1.0 into 1. The test is approximate: text inside a string can match too.
    """
    # Without its digits, a number follows what a value follows. The `0e` of a hash does not.
    bare = b":" + line.translate(TO_COLON, b"-0123456789" + SPACES)
    return b":e" in bare or b".e" in bare or (b":." in bare if decoder is STRICT else b".0" in line)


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
            raise decoding_error(error, number) from None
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
    except TypeError, ValueError:
        # The patient decoder says what is wrong, if anything is.
        pass
    return parse_strictly(line, decoder)
