"""Collects the facts that explain an invariant, a defect or a known counterexample."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from functools import cache

from malachi_model.checker.bugs.bugs import bug_shown_by
from malachi_model.checker.bugs.protocol_bugs import (
    ASSUMED,
    protocol_bug_of,
    repair_in_words,
)
from malachi_model.checker.bugs.today import STATUSES
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
    KnownCounterexample,
    Remedy,
)
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.model.scopes.counts import is_claimed
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.report.lookup import citations
from malachi_model.checker.report.lookup.citations import SourcePlace, place_of
from malachi_model.checker.report.lookup.spec_lookup import properties
from malachi_model.checker.search.chosen_invariants import all_checks
from malachi_model.checker.search.model import Law, ProgressGoal, StepLaw
from malachi_model.spec.clauses import Clause, clauses, sentence_of


@dataclass(frozen=True, slots=True)
class KnownInvariant:
    """The name, rule and description of an invariant that can be explained."""

    name: str
    rule_id: str
    sentence: str
    at: SourcePlace | None = None
    """The source location, if the invariant is defined with its scopes and not in `spec.laws`."""

    @property
    def scopes(self) -> tuple[str, ...]:
        """The names of the scopes in which this invariant is checked."""
        return tuple(
            scope for scope, invariants in _invariants_by_scope().items() if self.name in invariants
        )


@dataclass(frozen=True, slots=True)
class Explanation:
    """The facts that explain one invariant, defect or known counterexample."""

    kind: str
    """`invariant`, `defect` or `finding`."""
    name: str
    title: str
    words: str
    """A one-sentence description."""
    invariant: KnownInvariant
    facts: tuple[tuple[str, str], ...] = ()
    """Further facts, as pairs of a short label and a text."""
    grounds: tuple[tuple[str, str], ...] = ()
    """For a counterexample, each step of its run with the rules and assumptions that permit it."""
    changed: tuple[SourcePlace, ...] = ()
    """The source locations of the functions that a defect puts in place of the correct ones."""
    shown_by: Defect | KnownCounterexample | None = None
    """The defect or known counterexample whose run is shown; None if none breaks the invariant."""

    @property
    def spec_rule(self) -> Clause | None:
        """The rule that the invariant checks."""
        return next((each for each in clauses() if each.id == self.invariant.rule_id), None)

    @property
    def properties(self) -> tuple[tuple[str, str], ...]:
        """The properties in `spec/properties.md` that the rule supports, as (id, sentence)."""
        known, spec_rule = properties(), self.spec_rule
        named = () if spec_rule is None else spec_rule.properties
        return tuple((each, known[each]) for each in named if each in known)

    @property
    def code(self) -> tuple[SourcePlace, ...]:
        """The functions that implement the rule: in the reference, or else in its callers."""
        return citations.implementers(self.invariant.rule_id)

    @property
    def invariant_at(self) -> SourcePlace | None:
        """The source location of the invariant."""
        return citations.place_of_invariant(self.invariant.name) or self.invariant.at


def explain_defect(defect: Defect) -> Explanation:
    """Return the explanation of a defect."""
    return Explanation(
        kind="defect",
        name=defect.name,
        title=defect.title,
        words=defect.change,
        invariant=_invariant_of(defect, defect.caught_by),
        changed=tuple(replacement_places(defect)),
        shown_by=defect,
    )


def explain_counterexample(counterexample: KnownCounterexample) -> Explanation:
    """Return the explanation of a counterexample."""
    return Explanation(
        kind="finding",
        name=counterexample.name,
        title=counterexample.title,
        words=counterexample.meaning,
        invariant=_invariant_of(counterexample, counterexample.invariant),
        facts=tuple(counterexample_facts(counterexample)),
        grounds=tuple(step_justifications(counterexample)),
        shown_by=counterexample,
    )


def counterexample_facts(counterexample: KnownCounterexample) -> Iterator[tuple[str, str]]:
    """Yield the facts about a counterexample, as pairs of a label and a text."""
    yield "mode", counterexample.mode
    if (status := STATUSES.get(counterexample.name)) is not None:
        again = (
            f". To search it as Malachi's code makes the calls: malachi-model check {status.scope}"
        )
        yield "today", status.in_words + (again if status.scope else "")
    if (protocol_bug := protocol_bug_of(counterexample.name)) is not None:
        yield (
            "cause",
            (
                f"{protocol_bug.title} (the known bug {protocol_bug.name}:"
                f" {', '.join(protocol_bug.variants)})"
            ),
        )
    if (name := ASSUMED.get(counterexample.name)) is not None:
        yield "cause", f"a broken assumption, not the protocol: malachi-model assumptions {name}"
        if (bug := bug_shown_by(counterexample.name)) is not None:
            yield "today", f"Malachi breaks that assumption: malachi-model findings {bug.name}"
    if counterexample.seen_as:
        yield "seen as", counterexample.seen_as
    yield from (("assumes", each) for each in counterexample.assumes)
    if protocol_bug is not None:
        yield from (("repair", repair_in_words(each)) for each in protocol_bug.repairs)
    elif counterexample.remedy is not None:
        yield from remedy_facts(counterexample.remedy)


def step_justifications(counterexample: KnownCounterexample) -> Iterator[tuple[str, str]]:
    """Yield (`step N`, text) for each step of a counterexample:
    the rules and assumptions it needs.
    """
    for number, ground in enumerate(counterexample.grounds(), 1):
        said = [f"{each}: {sentence_of(each)}" for each in ground.rule_ids]
        said += [f"Assumed: {each.removesuffix('.')}." for each in ground.assumed]
        yield f"step {number}", " ".join(said)


def remedy_facts(remedy: Remedy) -> Iterator[tuple[str, str]]:
    """Yield (label, text) pairs on a remedy: its rule, what it changes and what stays broken."""
    yield "closed by", remedy.rule
    for rule_id in remedy.amends:
        yield "which changes", f"{rule_id}: {sentence_of(rule_id)}"
    for each in remedy.gives_up:
        yield "which breaks", f"{each.invariant}: {each.reason}"
    for each in remedy.leaves:
        yield "which leaves", f"{each.invariant} broken: {each.reason}"


def heading_of(name: str, title: str) -> str:
    """Return a heading such as `D09 SEAL-KEEPS-MAX`. A lower-case name is left out."""
    return title if name.islower() else f"{name} {title}"


@cache
def searched_invariants() -> Mapping[str, KnownInvariant]:
    """Return by name every invariant that a search checks.

    This includes plausible but false invariants, which are checked only for a counterexample.
    """
    invariants = {
        name: invariant
        for each in _invariants_by_scope().values()
        for name, invariant in each.items()
    }
    found = {name: _known_invariant(invariant) for name, invariant in invariants.items()}
    return found | {
        each.invariant: _invariant_of(each, each.invariant)
        for each in COUNTEREXAMPLES
        if each.invariant not in found
    }


@cache
def _invariants_by_scope() -> Mapping[str, Mapping[str, Law | StepLaw | ProgressGoal]]:
    """Map the name of each scope to the invariants and progress goals that it claims, by name."""
    return {
        scope.name: {it.name: it for it in all_checks(scope.build()) if is_claimed(scope, it.name)}
        for scope in SCOPES
    }


def _invariant_of(breaker: Defect | KnownCounterexample, name: str) -> KnownInvariant:
    """Return the named invariant from the model of a defect or a known counterexample."""
    return next(
        _known_invariant(invariant)
        for invariant in all_checks(breaker.build())
        if invariant.name == name
    )


def _known_invariant(invariant: Law | StepLaw | ProgressGoal) -> KnownInvariant:
    """Convert an invariant or a progress goal of a model to a `KnownInvariant`."""
    predicate = invariant.reached if isinstance(invariant, ProgressGoal) else invariant.holds
    at = None if citations.place_of_invariant(invariant.name) else place_of(predicate)
    return KnownInvariant(invariant.name, invariant.clause, invariant.sentence, at)


def replacement_places(defect: Defect) -> Iterator[SourcePlace]:
    """Yield the source location of each function that a defect puts in place of a correct one."""
    for function in dict.fromkeys(defect.changes.values()):
        place = place_of(function) if callable(function) else None
        if place is not None:
            yield place
