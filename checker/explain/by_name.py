"""Explains an invariant, a defect or a known counterexample by its name,
with what the prover says of it.
"""

from collections.abc import Iterator, Mapping
from functools import cache

from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
    counterexample_named,
)
from malachi_model.checker.model.malachi.defects.defects import DEFECTS, defect_named
from malachi_model.checker.model.scopes.defect_harms import HARMS, witness_defects
from malachi_model.checker.model.scopes.vacuity import why_vacuous
from malachi_model.checker.prove.contracts.claims import CLAIMS
from malachi_model.checker.report.lookup.catalogues import ids_and_titles
from malachi_model.checker.report.lookup.citations import spec_invariant_names
from malachi_model.checker.report.lookup.guarantees import verdict_facts
from malachi_model.checker.report.malachi.bugs import explanations
from malachi_model.checker.report.malachi.bugs.explanations import (
    KnownInvariant,
    searched_invariants,
)
from malachi_model.spec.clauses import clauses
from malachi_model.spec.premises import in_words, premises

FIRST = 5
"""The most scopes that an explanation lists by name; the rest are only counted."""


def explanation_of(name: str) -> explanations.Explanation | None:
    """Return the explanation of the named invariant, defect or counterexample; None if unknown."""
    defect, counterexample = defect_named(name), counterexample_named(name)
    if defect is not None:
        return explanations.explain_defect(defect)
    if counterexample is not None:
        return explanations.explain_counterexample(counterexample)
    if name in searched_invariants():
        return explain_invariant(searched_invariants()[name])
    if name in proved_only_invariants():
        invariant = proved_only_invariants()[name]
        facts = ("searched in", "no scope: only `malachi-model prove` checks it"), proof_fact(name)
        return explanations.Explanation(
            kind="law",
            name=name,
            title="",
            words=invariant.sentence,
            invariant=invariant,
            facts=facts,
        )
    return None


def known_names() -> Iterator[str]:
    """Yield the names and titles of all defects and known counterexamples,
    then the names of invariants.
    """
    yield from ids_and_titles(DEFECTS + COUNTEREXAMPLES)
    yield from searched_invariants()
    yield from proved_only_invariants()


def invariants_of_spec_rule(name: str) -> tuple[str, ...]:
    """Return the names of a rule's invariants, preferring those that a search checks.

    Given the id of a property in `spec/properties.md`, such as `S6`, return those of all rules
    that cite the property.
    """
    wanted = name.upper()
    ids = {each.id for each in clauses() if wanted == each.id or wanted in each.properties}
    if not ids:
        return ()

    def of_the_rules(invariants: Mapping[str, KnownInvariant]) -> tuple[str, ...]:
        return tuple(each.name for each in invariants.values() if each.rule_id in ids)

    judged = of_the_rules(searched_invariants())
    # `HARMS` are the guarantees to clients. They are the last resort.
    own = tuple(each for each in judged if each not in HARMS)  # a harm is about many rules
    return own or of_the_rules(proved_only_invariants()) or judged


def explain_invariant(invariant: KnownInvariant) -> explanations.Explanation:
    """Return the explanation of an invariant, with an example that breaks it if one is known.

    The example is the defect with the shortest run, or else a known counterexample.
    """
    defects = sorted((d for d in DEFECTS if d.caught_by == invariant.name), key=lambda d: d.steps)
    if invariant.name in HARMS and not defects:
        defects = list(witness_defects(invariant.name))
    breakers = defects + [each for each in COUNTEREXAMPLES if each.invariant == invariant.name]
    searched = format_scopes(invariant.scopes) or "counterexamples only"
    facts = [*precondition_facts(invariant)]
    facts += [*verdict_facts(invariant.name)] or [
        ("searched in", searched),
        proof_fact(invariant.name),
    ]
    facts += [("violated by", explanations.heading_of(each.name, each.title)) for each in breakers]
    return explanations.Explanation(
        kind="law",
        name=invariant.name,
        title="",
        words=invariant.sentence,
        invariant=invariant,
        facts=tuple(facts),
        changed=tuple(explanations.replacement_places(defects[0])) if defects else (),
        shown_by=next(iter(breakers), None),
    )


def format_scopes(scopes: tuple[str, ...]) -> str:
    """Return the first few scope names as a string, with a count of the rest."""
    more = len(scopes) - FIRST
    return ", ".join(scopes) if more <= 1 else f"{', '.join(scopes[:FIRST])} and {more} more scopes"


def precondition_facts(invariant: KnownInvariant) -> Iterator[tuple[str, str]]:
    """Yield an invariant's precondition, and the default scopes in which that never holds."""
    precondition = premises().get(invariant.name)
    if precondition is not None:
        yield "it applies", f"where {precondition.words}" if precondition.words else "always"
    idle: dict[str, list[str]] = {}
    for scope in invariant.scopes:
        reason = why_vacuous(scope, invariant.name)
        if reason:
            idle.setdefault(reason, []).append(scope)
    yield from (("but not in", f"{', '.join(scopes)}: {said}") for said, scopes in idle.items())


def proof_fact(invariant: str) -> tuple[str, str]:
    """Return a (label, text) pair that says whether an invariant is proved, or only searched."""
    from malachi_model.checker.prove.contracts.names import invariant_names  # noqa: PLC0415 - the solver is slow to import

    if invariant in CLAIMS["documented"].conditional:
        return "proved", f"where no known bug of reading occurs: malachi-model prove {invariant}"
    if invariant in invariant_names():
        return "proved", f"for every integer: malachi-model prove {invariant}"
    return "not proved", "it is only searched, within the limits of these scopes"


@cache
def proved_only_invariants() -> Mapping[str, KnownInvariant]:
    """Return the invariants that the prover checks but no search does, by name."""
    from malachi_model.checker.prove.contracts.names import (  # noqa: PLC0415 - slow to import
        invariant_names,
        invariant_rule_id,
    )

    known = (name for name in spec_invariant_names() if name in invariant_names())
    names = (name for name in known if name not in searched_invariants())
    return {name: KnownInvariant(name, invariant_rule_id(name), in_words(name)) for name in names}
