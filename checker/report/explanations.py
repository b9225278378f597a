"""Collects the facts that explain an invariant, a defect or a finding."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache, partial
from inspect import getsourcefile, getsourcelines, unwrap
from pathlib import Path

from malachi_model.checker.model.defects.seeding import Defect, judging
from malachi_model.checker.model.findings.findings import FINDINGS, Finding, Remedy
from malachi_model.checker.model.findings.holes import ASSUMED, cause_of, repair_in_words
from malachi_model.checker.model.findings.today import STATUSES
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.report.citations import Place, first_words, keeping, place_of_law
from malachi_model.checker.report.spec_lookup import properties
from malachi_model.checker.search.model import Law, ProgressGoal, StepLaw
from malachi_model.spec.clauses import Clause, clauses, sentence_of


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
