"""The invariants of the documented protocol that `prove` takes by name, from either proof."""

from functools import cache

from malachi_model.checker.invariants.bindings import all_invariants
from malachi_model.checker.prove.contracts.claims import CLAIMS
from malachi_model.checker.registry import PROVED_INVARIANTS
from malachi_model.spec.laws import contracts
from malachi_model.spec.premises import clause_cited


@cache
def added_invariant_names() -> tuple[str, ...]:
    """Return the names of those that the proof in the mode `authoritative` has, if installed."""
    return tuple(name for proof in PROVED_INVARIANTS.parts() for name in proof.invariant_names())


@cache
def invariant_names() -> tuple[str, ...]:
    """Return their sorted names."""
    return tuple(sorted({*added_invariant_names(), *CLAIMS["documented"].invariants}))


def invariant_rule_id(name: str) -> str:
    """Return the id of the rule that one of them checks."""
    invariant = all_invariants().get(name) or vars(contracts).get(name)
    if invariant:
        return clause_cited(invariant)
    return PROVED_INVARIANTS.part("archive").invariant_rule_id(name)
