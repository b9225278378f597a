"""Judges what clients were answered by the invariants of harm."""

from collections.abc import Iterable, Mapping
from typing import get_args, get_type_hints

from malachi_model.spec.answers import Answer
from malachi_model.spec.laws import harm
from malachi_model.spec.premises import Judgement, laws_read, premise_of

INVARIANTS: Mapping[str, Judgement] = {
    name: each for name, each in laws_read().items() if each.__module__ == harm.__name__
}
"""The invariants of harm, by name."""
JUDGES: Mapping[type, tuple[Judgement, ...]] = {
    kind: tuple(each for each in INVARIANTS.values() if kind in get_type_hints(each).values())
    for kind in get_args(Answer)
}
"""By the class of an answer, the invariants that take it."""


def broken_by(answers: Iterable[Answer]) -> frozenset[str]:
    """Return the names of the invariants that some answer breaks."""
    return frozenset(
        invariant.__name__
        for answer in answers
        for invariant in JUDGES[type(answer)]
        if not invariant(answer)
    )


def meets_precondition(invariant: Judgement, answers: Iterable[Answer]) -> bool:
    """Whether some answer meets the precondition of an invariant."""
    is_met = premise_of(invariant).is_met
    return any(is_met(each) for each in answers if invariant in JUDGES[type(each)])
