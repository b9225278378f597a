"""Helpers for messages: counts with plural nouns, and suggestions for misspelt names."""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from difflib import get_close_matches
from textwrap import wrap
from unicodedata import category

FOREVER = "And for ever:"
"""The line before the steps of a counterexample that repeat."""
FEW = 12
"""If a misspelt name resembles none, all known names are listed if there are at most this many."""
LONG = 4
"""The minimum length of an unknown name that is treated as a prefix of known names."""
MOST = 3
COMMAND = re.compile(r"[a-z]+(_[a-z]+)+")
"""Matches the name of a control plane command, such as `seal_segment`."""
LONGEST = 80
"""The maximum number of characters of an unknown name that a message quotes."""


class DataFileError(Exception):
    """A mistake in a data file of the checkout. The message says where, and what to do."""


def suggestions(name: str, words: Sequence[str]) -> list[str]:
    """Return up to three words for a misspelt name: those that begin with it, then similar ones.

    Case is ignored.
    """
    plain, known = name[: 4 * LONGEST].lower(), {word.lower(): word for word in words}
    begun = [word for word in known if len(plain) >= LONG and word.startswith(plain)]
    near = dict.fromkeys([*begun, *get_close_matches(plain, known, n=MOST)])
    return [known[word] for word in near][:MOST]


def matches_ignoring_zeros(name: str, known: Iterable[str]) -> list[str]:
    """Return the known names that equal `name` if leading zeros and letter case are ignored."""

    def normalise(word: str) -> str:
        return re.sub(r"(?<!\d)0+(?=\d)", "", word.lower())

    return [each for each in known if normalise(each) == normalise(name)]


def unknown(kind: str, name: str, known: Iterable[str], listing: str | None = None) -> str:
    """Return the error message for an unknown name. `listing` is a command that lists all names.

    It suggests similar names. If there are none, it lists all known names, provided that they are
    few.
    """
    words = list(known)
    near = [it for it in matches_ignoring_zeros(name, words) if it != name] or suggestions(
        name, words
    )
    said = f"{name[:LONGEST]}..." if len(name) > LONGEST else name
    if near:
        return f"there is no {kind} {said!r}: did you mean {' or '.join(near)}?"
    if words and len(words) <= FEW:
        return f"there is no {kind} {said!r}: there are {', '.join(words)}"
    return f"there is no {kind} {said!r}" + (f": `{listing}` lists them" if listing else "")


def counted(number: int, noun: str) -> str:
    """Format a count with its noun in singular or plural: `1 state`, `2 states`."""
    return f"{number:,} {noun}" if number == 1 else f"{number:,} {noun}s"


def listed(words: Sequence[str], conjunction: str = "and") -> str:
    """Join words as in a sentence: `b1, b2 and b3`."""
    return f" {conjunction} ".join(filter(None, [", ".join(words[:-1]), *words[-1:]]))


def wrapped(paragraph: str, indent: str = "", width: int = 100) -> list[str]:
    """Break a paragraph into lines of a report. All but the first are indented."""
    return wrap(
        paragraph, width, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )


def cut_middle(line: str, longest: int = 2_000) -> str:
    """Return a line of a report, with its middle cut out if it is too long."""
    if len(line) <= longest:
        return line
    kept = longest // 4
    return f"{line[:kept]}... ({len(line) - 2 * kept:,} characters) ...{line[-kept:]}"


def id_text(value: object) -> str:
    """Return a range as `t/r0`, and a segment as `t/r0/s1`, whether it is an id or its JSON."""
    match value:
        case [str() as topic, number]:
            return f"{topic}/r{number}"
        case [[str(), _] as range_id, number]:
            return f"{id_text(range_id)}/s{number}"
        case _:
            return str(value)


def in_brief(term: object, longest: int = 400) -> str:
    """Format a JSON value from a recording of calls as a short phrase.

    Empty parts are omitted, and a long phrase is truncated. An id is one word: see `id_text`.
    """
    text = _format_term(term) or "empty"
    return text if len(text) <= longest else f"{text[:longest]}... ({len(text)} characters)"


def _format_term(term: object) -> str:
    """Format a JSON value of a recording in plain words; a range id becomes `t/r0`."""
    match term:
        case None | bool():
            said = {None: "none", True: "yes", False: "no"}[term]
        case [str(), int()] | [[str(), int()], int()]:
            said = id_text(term)
        case [([str(), int()] | [[str(), int()], int()]) as key, value]:
            said = f"{_format_term(key)}: {_format_term(value)}"
        case [str() as name, *given] if COMMAND.fullmatch(name):
            said = f"{name}({', '.join(map(_format_term, given))})"
        case {"ok": value, **rest} if not rest:
            said = f"ok, {_format_term(value)}"
        case {"error": value, **rest} if not rest:
            said = f"error {_format_reason(value)}"
        case Mapping():
            parts = ((name, _nested_text(each)) for name, each in term.items() if each is not None)
            said = ", ".join(f"{name.replace('_', ' ')} {part}" for name, part in parts if part)
        case list() | tuple():
            said = ", ".join(filter(None, map(_nested_text, term)))
        case _:
            said = "nothing" if term == "(absent)" else str(term)
    return said


def _format_reason(term: object) -> str:
    """Format the reason of an error reply, so that `["sealed", 4]` does not look like an id."""
    match term:
        case [str(word), int(number)]:
            return f"{word}({number})"
        case _:
            return _format_term(term)


def _nested_text(term: object) -> str:
    """Format a value inside a recorded value, in parentheses if it contains commas."""
    said = _format_term(term)
    return f"({said})" if ", " in said else said


CONTROLS = re.compile(r"[\x00-\x08\x0b-\x1f\x7f-\x9f]")
JOINERS = "\u200c\u200d"
"""The zero-width joiner and non-joiner, which occur in Persian, Hindi and many emoji."""


def printable(line: str) -> str:
    """Return the line with control characters escaped, so that it is safe on a terminal."""
    if line.isprintable():
        return line
    return "".join(
        one if is_safe_to_print(one) else one.encode("unicode_escape").decode() for one in line
    )


def escape_text(text: str) -> str:
    """Escape unprintable characters, except newlines, so that XML and HTML accept the text."""
    return "\n".join(map(printable, text.split("\n")))


def without_controls(text: str) -> str:
    """Escape what a terminal would take for a command, except tabs and newlines."""
    return CONTROLS.sub(lambda found: printable(found[0]), text)


def is_safe_to_print(letter: str) -> bool:
    """Return whether a character can be printed without escaping.

    This accepts more than `str.isprintable`, because some spaces, emoji and scripts need it.
    """
    return letter.isprintable() or letter in JOINERS or category(letter) == "Zs"


def step_lines(
    labels: Sequence[str],
    details: Sequence[Iterable[str]] = (),
    *,
    loop: int | None = None,
    width: int | None = None,
) -> Iterator[str]:
    """Yield the numbered steps of a run as plain text, each with its `details` below it.

    The steps from the index `loop` on repeat for ever. `width` is that of the numbers.
    """
    width = width or len(str(len(labels)))
    for index, label in enumerate(labels):
        if index == loop:
            yield FOREVER
        yield f"{index + 1:>{width}}. {label}"
        if details:
            yield from (f"{'':{width}}  {line}" for line in details[index])
