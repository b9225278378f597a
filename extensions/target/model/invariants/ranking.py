"""Ranks the target's invariants by their harm, so that a report begins with the worst."""

from collections.abc import Callable, Iterable, Mapping
from enum import IntEnum

from malachi_model.extensions.target.model.invariants import (
    copy_invariants,
    listing_invariants,
    liveness_invariants,
)
from malachi_model.extensions.target.model.invariants.invariant_checker import OF_ANSWERS, OWN
from malachi_model.extensions.target.model.invariants.operator_invariants import (
    an_answer_on_health_is_true,
)
from malachi_model.extensions.target.model.invariants.truth import Violation


class Rank(IntEnum):
    """A kind of harm. A lower number is worse."""

    LOST_DATA = 0
    WRONG_ANSWER = 1
    UNSAFE_STATE = 2
    FAILED_REQUEST = 3
    UNFINISHED_WORK = 4
    NEEDLESS_WORK = 5


_INVARIANTS: Mapping[Rank, Iterable[Callable[..., str | None]]] = {
    Rank.LOST_DATA: (
        copy_invariants.no_acknowledged_record_is_lost,
        copy_invariants.no_acknowledged_record_lies_above_a_seal,
        listing_invariants.no_record_expires_before_its_time,
        listing_invariants.no_committed_position_is_forgotten,
    ),
    Rank.WRONG_ANSWER: (*OF_ANSWERS, an_answer_on_health_is_true),
    Rank.FAILED_REQUEST: (
        liveness_invariants.every_valid_request_succeeds,
        liveness_invariants.repeated_consumes_make_progress,
        *OWN.of_liveness,
    ),
    Rank.NEEDLESS_WORK: liveness_invariants.COST_INVARIANTS,
    Rank.UNFINISHED_WORK: liveness_invariants.LIVENESS_INVARIANTS,
}
"""The first row that has an invariant gives its rank."""


def rank_of(invariant: str) -> Rank:
    """Return the harm of violating an invariant. One that is not listed is taken for safety."""
    for rank, functions in _INVARIANTS.items():
        if any(function.__name__ == invariant for function in functions):
            return rank
    return Rank.UNSAFE_STATE


def worst_first(violations: Iterable[Violation]) -> list[Violation]:
    """Sort the violations of one step by their harm."""
    return sorted(violations, key=lambda violation: rank_of(violation.invariant))
