"""Reads the top-level values (forms) of an EDN file with their line numbers, in bounded memory.

The parser library needs hundreds of bytes for each character of a string and each element of a
vector. So it is given only a few forms at a time, and no long strings.
"""

import re
from collections.abc import Iterator
from hashlib import blake2b
from typing import Any

import edn_format

from malachi_model.extensions.observe.histories import history_files
from malachi_model.extensions.observe.histories.anomalies import LONGEST, shorten
from malachi_model.extensions.observe.histories.history_files import HistoryError, HistoryFile

PIECE = 1 << 17
"""The approximate number of characters given to the EDN parser in one call.

Each call has a high startup cost, so several values are parsed together.
"""
FORM = 1 << 20
"""The most characters in one top-level EDN value, not counting its long strings."""
STRING = 1_000
"""A string longer than this is replaced by its beginning and a hash."""
TOKEN = re.compile(r'[\[\](){}]|"(?:[^"\\]++|\\.)*+"?|;.*+|\\.')
"""Matches a bracket, or text whose brackets do not count: a string, comment or character."""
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
    batch: list[tuple[int, str]] = []
    size = 0
    for line, text in split_forms(source, lines or source.lines(history_files.WHOLE_BYTES)):
        batch.append((line, text))
        size += len(text)
        if size > PIECE:
            yield from parse_batch(source, batch)
            batch, size = [], 0
    yield from parse_batch(source, batch)


def split_forms(source: HistoryFile, lines: Lines) -> Iterator[tuple[int, str]]:
    """Split a file into its EDN values, or those of its outer list, and yield (line, text)."""
    text = history_files.join_lines(lines)
    at, end = 0, len(text.rstrip())
    if opening := OPENING.match(text):
        closing = CLOSING[opening[1]]
        if text[end - 1] != closing:
            raise HistoryError(f"{source.name} was cut off: it does not end in {closing}")
        at, end = opening.end(), end - 1
    line, counted_until = 1, 0
    while (blank := BLANK.match(text, at, end)) and (at := blank.end()) < end:
        line += text.count("\n", counted_until, at)
        counted_until = at
        try:
            form, at = form_at(text, at, end)
        except ValueError as error:
            raise source.error_at(line, str(error)) from None
        yield line, form


def form_at(text: str, start: int, end: int) -> tuple[str, int]:
    """Return the bracketed EDN text at `start`, with long strings shortened, and its end index."""
    parts = []
    copied_until, stop = start, end
    depth = 0
    dropped = 0  # about how many characters the shortening of strings has saved
    for token in TOKEN.finditer(text, start, end):
        token_start, token_end = token.span()
        if text[token_start] in "[({":
            depth += 1
        elif text[token_start] in "])}":
            depth -= 1
            if depth < 1:
                stop = token_end
                break
        elif text[token_start] == '"' and token_end - token_start > STRING:
            parts += [text[copied_until:token_start], shorten_string(token[0])]
            copied_until, dropped = token_end, dropped + token_end - token_start - LONGEST
        if token_end - start - dropped > FORM:
            break
    if stop - start - dropped > FORM:
        raise ValueError(f"a bracket is not closed, or the form is longer than {FORM >> 20} MiB")
    return "".join([*parts, text[copied_until:stop]]), stop


def shorten_string(string: str) -> str:
    """Return a short EDN string that replaces a long one: its beginning and its hash."""
    digest = blake2b(string.encode("utf-8", "surrogateescape"), digest_size=12).hexdigest()
    begin = re.sub(r'[\\"]', "", string[: LONGEST // 2])
    return f'"{begin}... (hash {digest})"'


def parse_batch(source: HistoryFile, batch: list[tuple[int, str]]) -> Iterator[tuple[int, Any]]:
    """Yield the parsed EDN values of a batch with their lines. Raises HistoryError if invalid."""
    if not batch:
        return
    try:
        values = parse_forms("\n".join(text for _, text in batch))
    except ValueError as error:
        if len(batch) == 1:
            reason = " ".join(str(error).split()).replace("EOF Reached", "a bracket is not closed")
            raise source.error_at(batch[0][0], f"it is not EDN ({shorten(reason)})") from None
        values = []
    if len(batch) == 1:
        yield from ((batch[0][0], each) for each in values)
    elif len(values) == len(batch):
        yield from zip((line for line, _ in batch), values, strict=True)
    else:
        # A text is invalid, or is not exactly one value. Bisect the batch to find its line.
        yield from parse_batch(source, batch[: len(batch) // 2])
        yield from parse_batch(source, batch[len(batch) // 2 :])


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
