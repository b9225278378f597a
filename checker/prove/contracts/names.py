"""The invariants of the documented protocol that `prove` takes by name."""

from malachi_model.checker.invariants.bindings import all_invariants
from malachi_model.checker.prove.contracts.claims import CLAIMS
from malachi_model.spec.laws import contracts
from malachi_model.spec.premises import clause_cited


def invariant_names() -> tuple[str, ...]:
    """Return their sorted names."""
    return tuple(sorted(CLAIMS["documented"].invariants))


def invariant_rule_id(name: str) -> str:
    """Return the id of the rule that one of them checks."""
    return clause_cited(all_invariants().get(name) or vars(contracts)[name])
