"""Checks the answers that clients got against the invariants of harm: the promises to users."""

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
"""For each type of answer that a client can get, the invariants that check it."""


def broken_and_met(answers: Iterable[Answer]) -> tuple[frozenset[str], frozenset[str]]:
    """Check answers to clients, and return two sets of invariant names.

    The first has the invariants that some answer breaks, the second those whose precondition some
    answer meets.
    """
    broken, met = set[str](), set[str]()
    for answer in answers:
        for invariant in JUDGES[type(answer)]:
            if premise_of(invariant).is_met(answer):
                met.add(invariant.__name__)
            if not invariant(answer):
                broken.add(invariant.__name__)
    return frozenset(broken), frozenset(met)


def broken_invariants(answers: Iterable[Answer]) -> frozenset[str]:
    """Return the names of the invariants that some answer breaks."""
    return frozenset(
        [each.__name__ for answer in answers for each in JUDGES[type(answer)] if not each(answer)]
    )
