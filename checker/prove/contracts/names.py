"""The invariants of the documented protocol that `prove` takes by name, from either proof."""

from functools import cache

from malachi_model.checker.model.malachi.invariants.bindings import all_invariants
from malachi_model.checker.prove.contracts.claims import CLAIMS
from malachi_model.checker.prove.documented import obligations
from malachi_model.spec.laws import contracts
from malachi_model.spec.premises import clause_cited


@cache
def invariant_names() -> tuple[str, ...]:
    """Return their sorted names."""
    return tuple(sorted({*obligations.invariant_names(), *CLAIMS["documented"].invariants}))


def invariant_rule_id(name: str) -> str:
    """Return the id of the rule that one of them checks."""
    invariant = all_invariants().get(name) or vars(contracts).get(name)
    return clause_cited(invariant) if invariant else obligations.invariant_rule_id(name)
