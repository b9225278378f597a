"""Checks the answers that clients got against the invariants of harm: the promises to users."""

from collections.abc import Iterable, Mapping
from typing import get_type_hints

from malachi_model.spec.answers import Answer
from malachi_model.spec.laws import harm
from malachi_model.spec.premises import Judgement, laws_read, premise_of

INVARIANTS: Mapping[str, Judgement] = {
    name: each for name, each in laws_read().items() if each.__module__ == harm.__name__
}
"""The invariants of harm, by name."""
ANSWER_TYPES: Mapping[str, type] = {
    name: next(iter(get_type_hints(each).values())) for name, each in INVARIANTS.items()
}
"""The type of each invariant's one parameter, by the invariant's name."""
INVARIANTS_BY_ANSWER: Mapping[type, tuple[Judgement, ...]] = {
    kind: tuple(INVARIANTS[name] for name, its in ANSWER_TYPES.items() if its is kind)
    for kind in ANSWER_TYPES.values()
}
"""For each type of answer that an invariant takes, the invariants that check it."""


def check_answers(answers: Iterable[Answer]) -> tuple[frozenset[str], frozenset[str]]:
    """Return the names of the invariants that answers break, and of those that apply to them."""
    broken, met = set[str](), set[str]()
    for answer in answers:
        for invariant in INVARIANTS_BY_ANSWER[type(answer)]:
            if premise_of(invariant).is_met(answer):
                met.add(invariant.__name__)
            if not invariant(answer):
                broken.add(invariant.__name__)
    return frozenset(broken), frozenset(met)


def broken_invariants(answers: Iterable[Answer]) -> frozenset[str]:
    """Return the names of the invariants that some answer breaks."""
    return frozenset(
        [
            each.__name__
            for answer in answers
            for each in INVARIANTS_BY_ANSWER[type(answer)]
            if not each(answer)
        ]
    )
