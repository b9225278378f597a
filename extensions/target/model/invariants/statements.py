"""The invariants of the target protocol by name, with the rule and the sentence of each.

Both are read from the invariant's docstring, which begins as in `[TGT-8] Every record ...`. So the
reports and the tables of the specification quote the text that stands next to the code.
"""

from collections.abc import Callable, Mapping

from malachi_model.checker.support.statements import Statement, statement_in
from malachi_model.extensions.target.model.invariants.invariant_checker import (
    OWN,
    SAFETY_INVARIANTS,
)
from malachi_model.extensions.target.model.invariants.liveness_invariants import LIVENESS_INVARIANTS
from malachi_model.extensions.target.model.invariants.message_checker import (
    each_message_keeps_its_guarantee,
)

INVARIANTS: Mapping[str, Callable[..., str | None]] = {
    **{each.__name__: each for each in (*SAFETY_INVARIANTS, *LIVENESS_INVARIANTS)},
    **{each.__name__: each for each in OWN.all},
}
"""The safety and liveness invariants, by name."""
ALL_INVARIANTS: Mapping[str, Callable[..., str | None]] = {
    **INVARIANTS,
    each_message_keeps_its_guarantee.__name__: each_message_keeps_its_guarantee,
}


def invariant_named(name: str) -> Callable[..., str | None]:
    """Return any invariant that a run can break, also those that no search checks."""
    # The library's `check` adds invariants for the time of a search.
    return {own.__name__: own for own in OWN.all}.get(name) or ALL_INVARIANTS[name]


def statement_of(invariant: str) -> Statement:
    """Return the rule's id and the sentence of an invariant."""
    rule_id, sentence = statement_in(invariant_named(invariant))
    return Statement(rule_id or "own", sentence or invariant)
