"""Collects the facts that explain an invariant, a defect or a finding."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache, partial
from inspect import getsourcefile, getsourcelines, unwrap
from pathlib import Path

from malachi_model.checker.pages.citations import (
    Place,
    first_words,
    keeping,
    laws_written,
    place_of_law,
)
from malachi_model.checker.pages.lookup import properties
from malachi_model.checker.search.model import Law, ProgressGoal, StepLaw
from malachi_model.checker.world.causes import ASSUMED, cause_of, repair_in_words
from malachi_model.checker.world.defects import DEFECTS, defect_named
from malachi_model.checker.world.findings import FINDINGS, Finding, Remedy, finding_named
from malachi_model.checker.world.harms import HARMS, witness_for
from malachi_model.checker.world.idling import why_idle
from malachi_model.checker.world.scopes import SCOPES
from malachi_model.checker.world.seeding import Defect, judging
from malachi_model.checker.world.today import STATUSES
from malachi_model.spec.clauses import Clause, clauses, sentence_of
from malachi_model.spec.premises import in_words, premises

FIRST = 5
"""The most scopes that an explanation lists by name; the rest are only counted."""


@dataclass(frozen=True, slots=True)
class KnownLaw:
    """The name, clause and description of an invariant that can be explained."""

    name: str
    clause: str
    sentence: str
    at: Place | None = None
    """The source location, if the invariant is defined with its scopes and not in `spec.laws`."""

    @property
    def scopes(self) -> tuple[str, ...]:
        """The names of the scopes in which this invariant is checked."""
        return tuple(scope for scope, judges in _judges().items() if self.name in judges)


@dataclass(frozen=True, slots=True)
class Explanation:
    """The facts that explain one invariant, defect or finding."""

    kind: str
    """`law`, `defect` or `finding`."""
    name: str
    title: str
    words: str
    """A one-sentence description."""
    law: KnownLaw
    facts: tuple[tuple[str, str], ...] = ()
    """Further facts, as pairs of a short label and a text."""
    grounds: tuple[tuple[str, str], ...] = ()
    """For a finding, each step of its run with the clauses and assumptions that permit it."""
    changed: tuple[Place, ...] = ()
    """The source locations of the functions that a defect puts in place of the correct ones."""
    shown_by: Defect | Finding | None = None
    """The defect or finding whose counterexample is shown; None if none breaks the invariant."""

    @property
    def clause(self) -> Clause | None:
        """The clause that the invariant checks."""
        return next((each for each in clauses() if each.id == self.law.clause), None)

    @property
    def properties(self) -> tuple[tuple[str, str], ...]:
        """The high-level properties that the clause supports, as (id, sentence) pairs.

        They are defined in `spec/properties.md`.
        """
        known, clause = properties(), self.clause
        named = () if clause is None else clause.properties
        return tuple((each, known[each]) for each in named if each in known)

    @property
    def code(self) -> tuple[Place, ...]:
        """The functions that implement the clause: in the reference, or else in its callers."""
        return keeping(self.law.clause)

    @property
    def law_at(self) -> Place | None:
        """The source location of the invariant."""
        return place_of_law(self.law.name) or self.law.at


def explanation_of(name: str) -> Explanation | None:
    """Return the explanation of the named invariant, defect or finding; None if unknown."""
    defect, finding = defect_named(name), finding_named(name)
    if defect is not None:
        return of_defect(defect)
    if finding is not None:
        return of_finding(finding)
    if name in laws():
        return of_law(laws()[name])
    return of_proved_law(proved_alone()[name]) if name in proved_alone() else None


def known_names() -> Iterator[str]:
    """Yield every name that `explanation_of` accepts."""
    named: list[Defect | Finding] = [*DEFECTS, *FINDINGS]
    for each in named:
        yield each.name
        yield each.title
    yield from laws()
    yield from proved_alone()


def laws_about(name: str) -> tuple[str, ...]:
    """Return the names of the invariants that check a clause, given the clause's id.

    Given the id of a property in `spec/properties.md`, such as `S6`, return those of all clauses
    that cite the property.
    """
    wanted = name.upper()
    ids = {each.id for each in clauses() if wanted == each.id or wanted in each.properties}
    if not ids:
        return ()
    judged = tuple(law.name for law in laws().values() if law.clause in ids)
    own = tuple(each for each in judged if each not in HARMS)  # a harm is about many clauses
    return own or tuple(law.name for law in proved_alone().values() if law.clause in ids) or judged


def of_defect(defect: Defect) -> Explanation:
    """Return the explanation of a defect."""
    return Explanation(
        kind="defect",
        name=defect.name,
        title=defect.title,
        words=defect.change,
        law=_law_of(defect, defect.caught_by),
        changed=tuple(changes_of(defect)),
        shown_by=defect,
    )


def of_finding(finding: Finding) -> Explanation:
    """Return the explanation of a finding."""
    return Explanation(
        kind="finding",
        name=finding.name,
        title=finding.title,
        words=finding.meaning,
        law=_law_of(finding, finding.law),
        facts=tuple(facts_of(finding)),
        grounds=tuple(grounds_of(finding)),
        shown_by=finding,
    )


def facts_of(finding: Finding) -> Iterator[tuple[str, str]]:
    """Yield the facts about a finding, as pairs of a label and a text."""
    yield "mode", finding.mode
    if (status := STATUSES.get(finding.name)) is not None:
        again = (
            f". To search it as Malachi's code makes the calls: malachi-model check {status.scope}"
        )
        yield "today", status.in_words + (again if status.scope else "")
    if (cause := cause_of(finding.name)) is not None:
        yield "cause", f"{cause.title} (the hole {cause.name}: {', '.join(cause.variants)})"
    if (name := ASSUMED.get(finding.name)) is not None:
        yield "cause", f"a broken assumption, not the protocol: malachi-model assumptions {name}"
    if finding.seen_as:
        yield "seen as", finding.seen_as
    yield from (("assumes", each) for each in finding.assumes)
    if cause is not None:
        yield from (("repair", repair_in_words(each)) for each in cause.repairs)
    elif finding.remedy is not None:
        yield from closing_facts(finding.remedy)


def grounds_of(finding: Finding) -> Iterator[tuple[str, str]]:
    """Yield, for each step of a finding, the clauses and assumptions that permit the step."""
    for number, ground in enumerate(finding.grounds(), 1):
        said = [f"{each}: {sentence_of(each)}" for each in ground.clauses]
        said += [f"Assumed: {each.removesuffix('.')}." for each in ground.assumed]
        yield f"step {number}", " ".join(said)


def closing_facts(remedy: Remedy) -> Iterator[tuple[str, str]]:
    """Yield (label, text) pairs on a remedy: its rule, what it changes and what stays broken."""
    yield "closed by", remedy.rule
    for clause in remedy.amends:
        yield "which changes", f"{clause}: {sentence_of(clause)}"
    for each in remedy.gives_up:
        yield "which breaks", f"{each.law}: {each.reason}"
    for each in remedy.leaves:
        yield "which leaves", f"{each.law} broken: {each.reason}"


def titled(name: str, title: str) -> str:
    """Return a heading such as `D09 SEAL-KEEPS-MAX`. A defect without an id gets only its title."""
    return title if name.islower() else f"{name} {title}"


def of_law(law: KnownLaw) -> Explanation:
    """Return the explanation of an invariant.

    Its example is the defect or finding that breaks the invariant in the fewest steps.
    """
    defects = sorted((d for d in DEFECTS if d.caught_by == law.name), key=lambda d: d.steps)
    if law.name in HARMS and not defects:
        defects = list(witness_for(law.name))
    breakers: list[Defect | Finding] = list(defects)
    breakers += [each for each in FINDINGS if each.law == law.name]
    facts = [*speaking_facts(law), ("searched in", some_of(law.scopes) or "findings alone")]
    facts += [proof_of(law.name)]
    facts += [("broken by", titled(each.name, each.title)) for each in breakers]
    return Explanation(
        kind="law",
        name=law.name,
        title="",
        words=law.sentence,
        law=law,
        facts=tuple(facts),
        changed=tuple(changes_of(defects[0])) if defects else (),
        shown_by=next(iter(breakers), None),
    )


def of_proved_law(law: KnownLaw) -> Explanation:
    """Return the explanation of an invariant that is only proved, and checked in no scope."""
    facts = (("searched in", "no scope: only `malachi-model prove` checks it"),)
    return Explanation(
        kind="law",
        name=law.name,
        title="",
        words=law.sentence,
        law=law,
        facts=(*facts, proof_of(law.name)),
    )


def some_of(scopes: tuple[str, ...]) -> str:
    """Return the first few scope names as a string, with a count of the rest."""
    more = len(scopes) - FIRST
    return ", ".join(scopes) if more <= 1 else f"{', '.join(scopes[:FIRST])} and {more} more scopes"


def speaking_facts(law: KnownLaw) -> Iterator[tuple[str, str]]:
    """Yield an invariant's precondition, and the default scopes in which that never holds."""
    premise = premises().get(law.name)
    if premise is not None:
        yield "it applies", f"where {premise.words}" if premise.words else "always"
    idle: dict[str, list[str]] = {}
    for scope in law.scopes:
        reason = why_idle(scope, law.name)
        if reason:
            idle.setdefault(reason, []).append(scope)
    yield from (("but not in", f"{', '.join(scopes)}: {said}") for said, scopes in idle.items())


def proof_of(law: str) -> tuple[str, str]:
    """Return a (label, text) pair that says whether an invariant is proved, or only searched."""
    from malachi_model.checker.prove.obligations import law_names  # noqa: PLC0415 - the solver is slow to import

    if law in law_names():
        return "proved", f"for every integer: malachi-model prove {law}"
    return "not proved", "it is only searched, within the limits of these scopes"


@cache
def laws() -> Mapping[str, KnownLaw]:
    """Return by name every invariant that a search checks.

    This includes plausible but false invariants, which are checked only for a finding.
    """
    judges = {name: law for each in _judges().values() for name, law in each.items()}
    found = {name: _known(law) for name, law in judges.items()}
    return found | {each.law: _law_of(each, each.law) for each in FINDINGS if each.law not in found}


@cache
def _judges() -> Mapping[str, Mapping[str, Law | StepLaw | ProgressGoal]]:
    """Map the name of each scope to its invariants and progress goals, by name."""
    return {scope.name: {law.name: law for law in judging(scope.build())} for scope in SCOPES}


def _law_of(breaker: Defect | Finding, name: str) -> KnownLaw:
    return next(_known(law) for law in judging(breaker.build()) if law.name == name)


def _known(law: Law | StepLaw | ProgressGoal) -> KnownLaw:
    at = None if place_of_law(law.name) else place_of(judge_of(law))
    return KnownLaw(law.name, law.clause, law.sentence, at)


def judge_of(law: Law | StepLaw | ProgressGoal) -> Callable[..., object]:
    """Return the predicate of an invariant or of a progress goal."""
    return law.reached if isinstance(law, ProgressGoal) else law.holds


@cache
def proved_alone() -> Mapping[str, KnownLaw]:
    """Return the invariants that the prover checks but no search does, by name."""
    from malachi_model.checker.prove.obligations import clause_of_law, law_names  # noqa: PLC0415 - slow to import

    names = (name for name in laws_written() if name in law_names() and name not in laws())
    return {name: KnownLaw(name, clause_of_law(name), in_words(name)) for name in names}


def changes_of(defect: Defect) -> Iterator[Place]:
    """Yield the source location of each function that a defect puts in place of a correct one."""
    for function in dict.fromkeys(defect.changes.values()):
        place = place_of(function) if callable(function) else None
        if place is not None:
            yield place


def place_of(function: Callable[..., object]) -> Place | None:
    """Return the source location of a function, or None if it has no source file."""
    plain = unwrap(function.func if isinstance(function, partial) else function)
    file = getsourcefile(plain) if callable(plain) and hasattr(plain, "__code__") else None
    if file is None:
        return None
    module = plain.__module__.removeprefix("malachi_model.").split(".")
    shown = "/".join([*module[:-1], Path(file).name])
    lines, first = getsourcelines(plain)
    begins = next((at for at, line in enumerate(lines) if line.lstrip().startswith("def ")), 0)
    return Place(shown, first + begins, plain.__name__, first_words(plain.__doc__ or ""))
