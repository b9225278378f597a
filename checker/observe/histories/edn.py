"""Reads the top-level values (forms) of an EDN file with their line numbers, in bounded memory.

The parser library needs hundreds of bytes for each character of a string and each element of a
vector. So it is given only a few forms at a time, and no long strings.
"""

import re
from collections.abc import Iterator
from hashlib import blake2b
from typing import Any

import edn_format

from malachi_model.checker.observe.histories import history_files
from malachi_model.checker.observe.histories.anomalies import LONGEST, shorten
from malachi_model.checker.observe.histories.history_files import HistoryError, HistoryFile

PIECE = 1 << 17
"""The approximate number of characters given to the EDN parser in one call.

Each call has a high startup cost, so several values are parsed together.
"""
FORM = 1 << 20
"""The most characters in one top-level EDN value, not counting its long strings."""
STRING = 1_000
"""A string longer than this is replaced by its beginning and a hash."""
TOKEN = re.compile(r'[\[\](){}]|"(?:[^"\\]++|\\.)*+"?|;.*+|\\.')
OPENING = re.compile(r"(?:\s|;.*+)*+([\[(])")
BLANK = re.compile(r"(?:[\s,]++|;.*+)*+")
TAG = re.compile(r"#([A-Za-z][\w.*+!?$%&=<>/-]*)")
BUILT_IN = frozenset({"inst", "uuid"})
CLOSING = {"[": "]", "(": ")"}

Lines = Iterator[tuple[int, bytes]]


def read_forms(source: HistoryFile, lines: Lines | None = None) -> Iterator[tuple[int, Any]]:
    """Yield each top-level EDN value of a file, with its line number.

    If the file is a single vector, yield its elements instead. `lines` replaces the file's own
    lines. Raises HistoryError.
    """
    piece: list[tuple[int, str]] = []
    size = 0
    for line, text in split_forms(source, lines or source.lines(history_files.WHOLE_BYTES)):
        piece.append((line, text))
        size += len(text)
        if size > PIECE:
            yield from parse_batch(source, piece)
            piece, size = [], 0
    yield from parse_batch(source, piece)


def split_forms(source: HistoryFile, lines: Lines) -> Iterator[tuple[int, str]]:
    """Split a file into its EDN values, or those of its outer list, and yield (line, text)."""
    text = history_files.join_lines(lines)
    at, end = 0, len(text.rstrip())
    if opening := OPENING.match(text):
        closing = CLOSING[opening[1]]
        if text[end - 1] != closing:
            raise HistoryError(f"{source.name} was cut off: it does not end in {closing}")
        at, end = opening.end(), end - 1
    line, counted = 1, 0
    while (blank := BLANK.match(text, at, end)) and (at := blank.end()) < end:
        line, counted = line + text.count("\n", counted, at), at
        try:
            form, at = form_at(text, at, end)
        except ValueError as error:
            raise source.error_at(line, str(error)) from None
        yield line, form


def form_at(text: str, start: int, end: int) -> tuple[str, int]:
    """Return the bracketed EDN text at `start`, with long strings shortened, and its end index."""
    parts, copied, depth, stop, dropped = [], start, 0, end, 0
    for token in TOKEN.finditer(text, start, end):
        at, to = token.span()
        if text[at] in "[({":
            depth += 1
        elif text[at] in "])}":
            depth -= 1
            if depth < 1:
                stop = to
                break
        elif text[at] == '"' and to - at > STRING:
            parts += [text[copied:at], shorten_string(token[0])]
            copied, dropped = to, dropped + to - at - LONGEST
        if to - start - dropped > FORM:
            break
    if stop - start - dropped > FORM:
        raise ValueError(f"a bracket is not closed, or the form is longer than {FORM >> 20} MiB")
    return "".join([*parts, text[copied:stop]]), stop


def shorten_string(string: str) -> str:
    """Return a short EDN string that replaces a long one: its beginning and its hash."""
    digest = blake2b(string.encode("utf-8", "surrogateescape"), digest_size=12).hexdigest()
    begin = re.sub(r'[\\"]', "", string[: LONGEST // 2])
    return f'"{begin}... (hash {digest})"'


def parse_batch(source: HistoryFile, piece: list[tuple[int, str]]) -> Iterator[tuple[int, Any]]:
    """Yield the parsed EDN values of a batch with their lines. Raises HistoryError if invalid."""
    if not piece:
        return
    try:
        found = parse_forms("\n".join(text for _, text in piece))
    except ValueError as error:
        if len(piece) == 1:
            said = " ".join(str(error).split()).replace("EOF Reached", "a bracket is not closed")
            raise source.error_at(piece[0][0], f"it is not EDN ({shorten(said)})") from None
        found = []
    if len(piece) == 1:
        yield from ((piece[0][0], each) for each in found)
    elif len(found) == len(piece):
        yield from zip((line for line, _ in piece), found, strict=True)
    else:
        yield from parse_batch(source, piece[: len(piece) // 2])
        yield from parse_batch(source, piece[len(piece) // 2 :])


def parse_forms(text: str) -> list[Any]:
    """Parse a text into its EDN values, ignoring custom tags. Raises ValueError."""
    for tag in set(TAG.findall(text)) - BUILT_IN:
        edn_format.add_tag(tag, drop_tag)
    try:
        found: list[Any] = edn_format.loads_all(text, write_ply_tables=False)
    except (ArithmeticError, AttributeError, LookupError, NotImplementedError, TypeError) as error:
        raise ValueError(str(error)) from None
    except RecursionError:
        raise ValueError("nested too deeply") from None
    return found


def drop_tag(element: object) -> object:
    """Return a tagged EDN element without its tag: only the maps of a history matter."""
    return element


def term_text(term: object) -> str:
    """Convert an EDN keyword, symbol or number to a string, so that `:ok` equals JSON's `"ok"`."""
    if isinstance(term, edn_format.Keyword):
        return str(term.name)
    return term.removeprefix(":") if isinstance(term, str) else str(term)
