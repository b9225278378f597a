"""Reads from a docstring the rule that an invariant cites, and the sentence that it states."""

import re
from collections.abc import Callable
from typing import NamedTuple

CITING = re.compile(r"\[(TGT-\d+)[^]]*\] (.*)", re.DOTALL)


class Statement(NamedTuple):
    """What a docstring says in its first paragraph."""

    rule_id: str
    """The id of the first rule that it cites."""
    sentence: str


def statement_in(function: Callable[..., object]) -> Statement:
    """Return the first rule id and the first paragraph of a function's docstring.

    A docstring that cites no rule is returned whole, with an empty id.
    """
    found = CITING.match(function.__doc__ or "")
    if found is None:
        return Statement("", function.__doc__ or "")
    rule_id, text = found.groups()
    first_paragraph, _, _ = text.partition("\n\n")
    return Statement(rule_id, " ".join(first_paragraph.split()))


def title_of(invariant: Callable[..., object]) -> tuple[str, str, str]:
    """Return the name, the rule's id and the sentence with which reports show an invariant."""
    # Both come from the docstring. A user's own invariant may cite no rule, or have no docstring.
    rule_id, sentence = statement_in(invariant)
    return invariant.__name__, rule_id or "own", sentence.partition("\n")[0] or invariant.__name__
