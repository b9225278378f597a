"""The conditions that the proof shows, each with a name, a rule id and a sentence for reports.

A condition is written as a function that returns a formula. The first line of its docstring, such
as "[TGT-25] A segment is sealed once", supplies the rule id and the sentence. Reports print that
line, and ignore the rest of the docstring.
"""

import re
from collections.abc import Callable
from functools import cache
from typing import NamedTuple

from malachi_model.checker.support.formulas import Formula
from malachi_model.extensions.target.model.invariants.guarantees import sentence_of
from malachi_model.spec.premises import clause_cited


class Condition(NamedTuple):
    """Something that a step has to keep."""

    name: str
    rule_id: str
    sentence: str


class Claim(NamedTuple):
    """A condition applied to particular values: a formula that Z3 has to prove."""

    condition: Condition
    formula: Formula


@cache
def condition_of(function: Callable[..., Formula]) -> Condition:
    """Return the condition that a function states. Its docstring begins with a rule."""
    sentence = (function.__doc__ or "").splitlines()[0].partition("] ")[2]
    return Condition(function.__name__, clause_cited(function), sentence)


def claim(function: Callable[..., Formula], *values: object) -> Claim:
    """Return the claim that a function is true of some values."""
    return Claim(condition_of(function), function(*values))


# For each kind of message, the rule that a report cites when the message's guarantee fails.
_SENT_BY_SPEC_RULE = {
    "Append": "TGT-38",
    "Replicate": "TGT-6",
    "Holds": "TGT-7",
    "Fence": "TGT-18",
    "SendTail": "TGT-19",
    "Tail": "TGT-10",
    "Resend": "TGT-66",
    "Read": "TGT-40",
    "Locate": "TGT-39",
    "Remove": "TGT-51",
    "Stored": "TGT-8",
    "Absent": "TGT-16",
    "Served": "TGT-15",
    "Fenced": "TGT-9",
    "Inventory": "TGT-17",
    "RecordSeal": "TGT-18",
    "MoveReplica": "TGT-49",
    "Expire": "TGT-50",
    "View": "TGT-22",
    "Decided": "TGT-28",
    "Response": "TGT-38",
}


def guarantee_of(kind: type) -> Condition:
    """Return the condition that each message of a kind keeps its guarantee."""
    words = re.sub(r"(?<!^)(?=[A-Z])", "_", kind.__name__).lower()  # SendTail becomes send_tail
    sentence = f"{kind.__name__} guarantees: {sentence_of(kind)}"
    # For a kind that the table lacks, cite the rule of the main theorem.
    rule_id = _SENT_BY_SPEC_RULE.get(kind.__name__, "TGT-8")
    return Condition(f"the_guarantee_of_{words}", rule_id, sentence)
