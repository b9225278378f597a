"""Explains an invariant, a defect or a finding by its name, with what the prover says of it."""

from collections.abc import Iterator, Mapping
from functools import cache

from malachi_model.checker.model.malachi.counterexamples.findings import FINDINGS, finding_named
from malachi_model.checker.model.malachi.defects.defects import DEFECTS, defect_named
from malachi_model.checker.model.scopes.defect_harms import HARMS, witness_defects
from malachi_model.checker.model.scopes.vacuity import why_vacuous
from malachi_model.checker.report.lookup.citations import spec_invariant_names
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
    """Return the explanation of the named invariant, defect or finding; None if unknown."""
    defect, finding = defect_named(name), finding_named(name)
    if defect is not None:
        return explanations.explain_defect(defect)
    if finding is not None:
        return explanations.explain_finding(finding)
    if name in searched_invariants():
        return explain_invariant(searched_invariants()[name])
    if name in proved_only_invariants():
        return explain_proved_invariant(proved_only_invariants()[name])
    return None


def known_names() -> Iterator[str]:
    """Yield the names and titles of all defects and findings, then the names of invariants."""
    for each in DEFECTS + FINDINGS:
        yield each.name
        yield each.title
    yield from searched_invariants()
    yield from proved_only_invariants()


def invariants_of_clause(name: str) -> tuple[str, ...]:
    """Return the names of a clause's invariants, preferring those that a search checks.

    Given the id of a property in `spec/properties.md`, such as `S6`, return those of all clauses
    that cite the property.
    """
    wanted = name.upper()
    ids = {each.id for each in clauses() if wanted == each.id or wanted in each.properties}
    if not ids:
        return ()
    judged = tuple(law.name for law in searched_invariants().values() if law.clause in ids)
    own = tuple(each for each in judged if each not in HARMS)  # a harm is about many clauses
    return (
        own
        or tuple(law.name for law in proved_only_invariants().values() if law.clause in ids)
        or judged
    )


def explain_invariant(law: KnownInvariant) -> explanations.Explanation:
    """Return the explanation of an invariant, with an example that breaks it if one is known.

    The example is the defect with the shortest run, or else a finding.
    """
    defects = sorted((d for d in DEFECTS if d.caught_by == law.name), key=lambda d: d.steps)
    if law.name in HARMS and not defects:
        defects = list(witness_defects(law.name))
    breakers = defects + [each for each in FINDINGS if each.law == law.name]
    searched = format_scopes(law.scopes) or "counterexamples only"
    facts = [*precondition_facts(law), ("searched in", searched)]
    facts += [proof_fact(law.name)]
    facts += [("violated by", explanations.heading_of(each.name, each.title)) for each in breakers]
    return explanations.Explanation(
        kind="law",
        name=law.name,
        title="",
        words=law.sentence,
        law=law,
        facts=tuple(facts),
        changed=tuple(explanations.replacement_places(defects[0])) if defects else (),
        shown_by=next(iter(breakers), None),
    )


def explain_proved_invariant(law: KnownInvariant) -> explanations.Explanation:
    """Return the explanation of an invariant that is only proved, and checked in no scope."""
    facts = (("searched in", "no scope: only `malachi-model prove` checks it"),)
    with_proof = (*facts, proof_fact(law.name))
    return explanations.Explanation(
        kind="law", name=law.name, title="", words=law.sentence, law=law, facts=with_proof
    )


def format_scopes(scopes: tuple[str, ...]) -> str:
    """Return the first few scope names as a string, with a count of the rest."""
    more = len(scopes) - FIRST
    return ", ".join(scopes) if more <= 1 else f"{', '.join(scopes[:FIRST])} and {more} more scopes"


def precondition_facts(law: KnownInvariant) -> Iterator[tuple[str, str]]:
    """Yield an invariant's precondition, and the default scopes in which that never holds."""
    premise = premises().get(law.name)
    if premise is not None:
        yield "it applies", f"where {premise.words}" if premise.words else "always"
    idle: dict[str, list[str]] = {}
    for scope in law.scopes:
        reason = why_vacuous(scope, law.name)
        if reason:
            idle.setdefault(reason, []).append(scope)
    yield from (("but not in", f"{', '.join(scopes)}: {said}") for said, scopes in idle.items())


def proof_fact(law: str) -> tuple[str, str]:
    """Return a (label, text) pair that says whether an invariant is proved, or only searched."""
    from malachi_model.checker.prove.documented.obligations import invariant_names  # noqa: PLC0415 - the solver is slow to import

    if law in invariant_names():
        return "proved", f"for every integer: malachi-model prove {law}"
    return "not proved", "it is only searched, within the limits of these scopes"


@cache
def proved_only_invariants() -> Mapping[str, KnownInvariant]:
    """Return the invariants that the prover checks but no search does, by name."""
    from malachi_model.checker.prove.documented.obligations import invariant_clause, invariant_names  # noqa: PLC0415 - slow to import

    known = (name for name in spec_invariant_names() if name in invariant_names())
    names = (name for name in known if name not in searched_invariants())
    return {name: KnownInvariant(name, invariant_clause(name), in_words(name)) for name in names}
