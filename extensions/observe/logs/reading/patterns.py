"""Compiles a mapping's regular expressions, accepting the syntax of PCRE, Elixir, Go and Java."""

import re

from malachi_model.checker.json_codecs.terms import MalformedError, Term, text

LONGEST = 100_000
"""The maximum length of a regular expression, as compiling needs 150 bytes per character."""
CLASSES = {
    "alnum": "a-zA-Z0-9",
    "alpha": "a-zA-Z",
    "blank": r" \t",
    "digit": "0-9",
    "graph": "!-~",
    "lower": "a-z",
    "print": " -~",
    "punct": r"!-/:-@\[-`{-~",
    "space": r"\s",
    "upper": "A-Z",
    "word": r"\w",
    "xdigit": "0-9a-fA-F",
}
"""Translations of POSIX character classes such as `[[:digit:]]`, which Python misreads."""
POSIX = re.compile(rf"\[:({'|'.join(CLASSES)}):\]")
PIECE = re.compile(
    r"""\\k[<{'](?P<again>\w+)[>}']
      | \\.
      | (?P<set>\[\^?\]?(?:\[:\w+:\]|\\.|[^\]\\])*+\]?)
      | \(\?[<'](?P<group>\w+)[>']""",
    re.VERBOSE | re.DOTALL,
)
"""Matches the pieces of a regular expression that must be translated for Python's `re`.

It also matches escapes and character sets, so that their content is not mistaken for such a piece.
"""


def to_python_syntax(piece: re.Match[str]) -> str:
    """Translate one piece of a regular expression to the syntax of Python's `re`."""
    if piece["group"]:
        return f"(?P<{piece['group']}>"
    if piece["again"]:
        return f"(?P={piece['again']})"
    if piece["set"]:
        return "[" + POSIX.sub(lambda found: CLASSES[found[1]], piece[0][1:])
    return {r"\z": r"\Z", r"\h": r"[ \t]"}.get(piece[0], piece[0])


def compile_pattern(term: Term, name: str) -> re.Pattern[str] | None:
    """Return a compiled pattern, if one is given. Raises MalformedError."""
    if term is None:
        return None
    if len(pattern := text(term, name)) > LONGEST:
        raise MalformedError(f"{name} is longer than {LONGEST:,} characters: split the rule")
    try:
        return re.compile(PIECE.sub(to_python_syntax, pattern))
    except (re.error, OverflowError, ValueError) as error:
        raise MalformedError(f"{name} is not a regular expression: {error!s:.200}") from None
    except RecursionError:
        raise MalformedError(f"{name} is nested too deep: use fewer groups") from None
