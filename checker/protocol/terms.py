"""Terms of recordings and messages: the few shapes of JSON that they are made of, and their lines.

What a term says is checked where it is taken apart, and every complaint names the field.
"""

import json
import re
from codecs import BOM_UTF8
from typing import TypeAlias
from unicodedata import category

import orjson

from malachi_model.checker.inputs import STRICT, UnreadableError, is_deep, value_of

Term: TypeAlias = "bool | int | str | list[Term] | dict[str, Term] | None"
"""JSON without floats: those that a file holds are refused where a number is expected."""

SHOWN = 60
"""Characters of an offending term that a complaint shows."""
BITS = 128
JOINERS = "\u200c\u200d"
"""They stand between the letters of Persian, of Hindi, and of many emoji."""


class MalformedError(Exception):
    """The recording is not what its format allows; the text says what, without the place."""


def whole(term: Term, name: str) -> int:
    """A whole number of a size that any broker can hold."""
    if isinstance(term, int) and not isinstance(term, bool):
        if term.bit_length() <= BITS:
            return term
        raise wrong(name, f"one of at most {BITS} bits", term)
    raise wrong(name, "a whole number", term)


def count(term: Term, name: str) -> int:
    """A whole number from 0."""
    if isinstance(term, int) and whole(term, name) >= 0:
        return term
    raise wrong(name, "a whole number from 0", term)


def text(term: Term, name: str) -> str:
    """A string that has a UTF-8 form, so that it can stand for bytes."""
    if not isinstance(term, str):
        raise wrong(name, "a string", term)
    if term.isascii():
        return term
    try:
        term.encode()
    except UnicodeEncodeError:
        raise MalformedError(f"{name} holds half a surrogate pair") from None
    return term


def flag(term: Term, name: str) -> bool:
    """True or false."""
    if isinstance(term, bool):
        return term
    raise wrong(name, "true or false", term)


def items(term: Term, name: str, size: int | None = None) -> list[Term]:
    """A list, of a given size where one is given."""
    if isinstance(term, list) and (size is None or size == len(term)):
        return term
    raise wrong(name, "a list" if size is None else f"a list of {size}", term)


def fields(term: Term, name: str) -> dict[str, Term]:
    """An object."""
    if isinstance(term, dict):
        return term
    raise wrong(name, "an object", term)


def field(term: dict[str, Term], key: str, name: str) -> Term:
    """One field of an object."""
    if key not in term:
        raise MalformedError(f"{name}.{key} is missing" if name else f"{key} is missing")
    return term[key]


def only(term: dict[str, Term], names: frozenset[str], name: str) -> None:
    """Refuse fields that the format does not have."""
    unknown = term.keys() - names
    if unknown:
        raise MalformedError(f"{name} has the unknown field {shown(min(unknown))}")


def wrong(name: str, wanted: str, term: Term) -> MalformedError:
    """The complaint that a field is something else than it should be."""
    return MalformedError(f"{name} is {shown(term)}, not {wanted}")


def shown(term: Term) -> str:
    """A term in a few characters."""
    match term:
        case list():
            return f"a list of {len(term)}"
        case dict():
            return f"an object of {len(term)}"
        case str():
            return f'"{term}"' if len(term) <= SHOWN else f'"{term[:SHOWN]}..."'
        case True | False | None:
            return {True: "true", False: "false", None: "null"}[term]
        case _:
            return number(term)


def printable(line: str) -> str:
    """A line as it may stand on a terminal: what a terminal would obey is escaped."""
    if line.isprintable():
        return line
    return "".join(one if is_text(one) else one.encode("unicode_escape").decode() for one in line)


def is_text(letter: str) -> bool:
    """Whether a letter is shown as it is. Some spaces, emoji and scripts need more than Python's
    printable ones.
    """
    return letter.isprintable() or letter in JOINERS or category(letter) == "Zs"


def number(value: int) -> str:
    """A number, or only how long it is where it is very long."""
    is_short = abs(value) < 1 << SHOWN * 3
    return str(value) if is_short else f"a number of {int(value).bit_length()} bits"


LINE_BYTES = 16 * 2**20
VALUES = 1_000_000
"""So many values, at most, a line may hold: a small text can ask for a lot of memory."""
EXCERPT = 80
MANY_DIGITS = 400
DIGITS = re.compile(rb"[0-9]{%d}" % MANY_DIGITS)
"""No number of the protocol is that long, and reading one takes time in its square."""
PATIENT_ENCODER = json.JSONEncoder(separators=(",", ":"), check_circular=False)
"""Writes what the quick one does not: halves of surrogate pairs, and very large numbers."""


def text_of(term: Term) -> bytes:
    """A term as we write it."""
    try:
        return orjson.dumps(term)
    except TypeError:
        return PATIENT_ENCODER.encode(term).encode()


def write_line(message: dict[str, Term]) -> bytes:
    """A message as its line."""
    return text_of(message) + b"\n"


def read_line(line: bytes) -> dict[str, Term]:
    """The message that a line holds; raises MalformedError for anything else."""
    if line.startswith(BOM_UTF8):
        raise MalformedError("begins with a byte order mark")
    if len(line) > VALUES and marks(line) > VALUES and not is_deep(line):
        raise MalformedError(f"holds more than {VALUES:,} values")
    if len(line) > MANY_DIGITS and DIGITS.search(line):
        raise MalformedError(f"holds a number of more than {MANY_DIGITS} digits")
    try:
        return fields(value_of(line, STRICT), "the message")
    except UnicodeDecodeError as error:
        raise MalformedError(f"not UTF-8 at byte {error.start}") from None
    except UnreadableError as error:
        raise MalformedError(str(error)) from None


def marks(line: bytes) -> int:
    """How many values a line may hold: each stands behind one of these."""
    return line.count(b",") + line.count(b"[") + line.count(b"{")


def quoted(line: bytes) -> str:
    """The beginning of a line, as it may stand on a terminal."""
    text = line[:EXCERPT].decode(errors="replace").rstrip("\r\n")
    return printable(text) + ("..." if len(line) > EXCERPT else "")
