"""Validates, reads and writes the JSON values (terms) in recordings and messages.

A value is validated when it is read as a particular type, and every error names the field.
"""

import json
from codecs import BOM_UTF8
from collections.abc import Collection
from typing import IO

import orjson

from malachi_model.checker.support.inputs import STRICT, UnreadableError, is_too_deep, parse_line
from malachi_model.checker.support.wording import printable, unknown

type Term = bool | int | str | list[Term] | dict[str, Term] | None
"""A JSON value without floats. A float in a file is rejected where a number is expected."""

SHOWN = 60
"""The maximum number of characters of an invalid value that an error message quotes."""
BITS = 128


class MalformedError(Exception):
    """The input violates its format. The message says how, but not in which file or line."""


def whole(term: Term, name: str) -> int:
    """Return a JSON value if it is an integer of at most `BITS` bits; else raise an error."""
    if isinstance(term, int) and not isinstance(term, bool):
        if term.bit_length() <= BITS:
            return term
        raise wrong_value(name, f"an integer of at most {BITS} bits", term)
    raise wrong_value(name, "an integer", term)


def count(term: Term, name: str) -> int:
    """Return a non-negative JSON integer of at most `BITS` bits; else raise MalformedError."""
    if isinstance(term, int) and whole(term, name) >= 0:
        return term
    raise wrong_value(name, "an integer of 0 or more", term)


def text(term: Term, name: str) -> str:
    """Return a JSON value if it is a string that UTF-8 can encode; else raise an error."""
    if not isinstance(term, str):
        raise wrong_value(name, "a string", term)
    if term.isascii():
        return term
    try:
        term.encode()
    except UnicodeEncodeError:
        raise MalformedError(f"{name} holds half a surrogate pair") from None
    return term


def as_text(term: Term) -> str:
    """Return a string unchanged, and serialize any other JSON value to a string."""
    return term if isinstance(term, str) else json.dumps(term, sort_keys=True)


def as_boolean(term: Term, name: str) -> bool:
    """Return a JSON value if it is a boolean; else raise MalformedError."""
    if isinstance(term, bool):
        return term
    raise wrong_value(name, "true or false", term)


def items(term: Term, name: str, size: int | None = None) -> list[Term]:
    """Return a JSON value if it is a list (of length `size`, if given); else raise an error."""
    if isinstance(term, list) and (size is None or size == len(term)):
        return term
    raise wrong_value(name, "a list" if size is None else f"a list of {size}", term)


def fields(term: Term, name: str) -> dict[str, Term]:
    """Return a JSON value if it is an object; else raise MalformedError."""
    if isinstance(term, dict):
        return term
    raise wrong_value(name, "an object", term)


def field(term: dict[str, Term], key: str, name: str) -> Term:
    """Return the object's value for `key`, or raise MalformedError; `name` is the object's path."""
    if key not in term:
        raise MalformedError(f"{name}.{key} is missing" if name else f"{key} is missing")
    return term[key]


def check_known_fields(term: dict[str, Term], names: frozenset[str], name: str) -> None:
    """Raise MalformedError if the object has a field that is not in `names`."""
    if others := term.keys() - names:
        raise MalformedError(f"{name} has the unknown field {describe(min(others))}")


def require_known(kind: str, name: str, known: Collection[str]) -> None:
    """Raise MalformedError for a name that is not in `known`, and suggest the closest ones."""
    if name not in known:
        raise MalformedError(unknown(kind, name, known))


def wrong_value(name: str, wanted: str, term: Term) -> MalformedError:
    """Return the error for a field whose value is not the `wanted` kind of value."""
    return MalformedError(f"{name} is {describe(term)}, not {wanted}")


def describe(term: Term) -> str:
    """Describe a JSON value briefly for an error message, such as `a list of 3`."""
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
            return format_integer(term)


def format_integer(value: int) -> str:
    """Format an integer, or only its length in bits if it is very large."""
    is_short = abs(value) < 1 << SHOWN * 3
    return str(value) if is_short else f"a number of {int(value).bit_length()} bits"


VALUES = 1_000_000
"""The maximum number of JSON values in one line, which limits the memory for parsing."""
EXCERPT = 80
MANY_DIGITS = 400
TO_ZERO = bytes.maketrans(b"123456789", b"000000000")
"""Matches numbers too long for the protocol, which would take quadratic time to parse."""
PATIENT_ENCODER = json.JSONEncoder(separators=(",", ":"), check_circular=False)
"""The fallback encoder for what orjson rejects: lone surrogates and very large integers."""


def to_json_bytes(term: Term) -> bytes:
    """Serialize a JSON value to bytes, without spaces."""
    try:
        return orjson.dumps(term)
    except TypeError:
        return PATIENT_ENCODER.encode(term).encode()


def to_json_line(message: dict[str, Term]) -> bytes:
    """Serialize a message as one line of JSON."""
    return to_json_bytes(message) + b"\n"


def send_json_line(out: IO[bytes], message: dict[str, Term]) -> None:
    """Write a message as one line of JSON, and flush it."""
    rest = to_json_line(message)
    # Under PYTHONUNBUFFERED, standard output takes only a part if the process is paused meanwhile.
    while rest:
        rest = rest[out.write(rest) :]
    out.flush()


def parse_json_line(line: bytes) -> dict[str, Term]:
    """Parse a line as a JSON object; raise MalformedError if it is invalid or too large."""
    if line.startswith(BOM_UTF8):
        raise MalformedError("begins with a byte order mark")
    if len(line) > VALUES and max_value_count(line) > VALUES and not is_too_deep(line):
        raise MalformedError(f"holds more than {VALUES:,} values")
    if len(line) > MANY_DIGITS and b"0" * MANY_DIGITS in line.translate(TO_ZERO):
        raise MalformedError(f"holds a number of more than {MANY_DIGITS} digits")
    try:
        return fields(parse_line(line, STRICT), "the message")
    except UnicodeDecodeError as error:
        raise MalformedError(f"not UTF-8 at byte {error.start}") from None
    except UnreadableError as error:
        raise MalformedError(str(error)) from None


def max_value_count(line: bytes) -> int:
    """Return an upper bound on the number of values nested in a JSON line, without parsing it."""
    return line.count(b",") + line.count(b"[") + line.count(b"{")


def line_excerpt(line: bytes) -> str:
    """Return the first `EXCERPT` bytes of a line, escaped so that they are safe to print."""
    text = line[:EXCERPT].decode(errors="replace").rstrip("\r\n")
    return printable(text) + ("..." if len(line) > EXCERPT else "")
