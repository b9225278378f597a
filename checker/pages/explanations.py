"""What there is to know of an invariant, a fault or a finding, gathered from where it stands."""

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
"""So many scopes are named, and the others are counted."""


@dataclass(frozen=True, slots=True)
class KnownLaw:
    """A law that some world is judged by."""

    name: str
    clause: str
    sentence: str
    at: Place | None = None
    """Where it stands, where that is beside its worlds and not in `spec.laws`."""

    @property
    def scopes(self) -> tuple[str, ...]:
        """The worlds that it judges."""
        return tuple(scope for scope, judges in _judges().items() if self.name in judges)


@dataclass(frozen=True, slots=True)
class Explanation:
    """One law, defect or finding."""

    kind: str
    """`law`, `defect` or `finding`."""
    name: str
    title: str
    words: str
    """What it is, in a sentence."""
    law: KnownLaw
    facts: tuple[tuple[str, str], ...] = ()
    """What else is said of it, by a word each."""
    changed: tuple[Place, ...] = ()
    """The functions that the change puts in place of others."""
    shown_by: Defect | Finding | None = None
    """Whose counterexample tells the story; none where no named one breaks the law."""

    @property
    def clause(self) -> Clause | None:
        """The clause that the law keeps."""
        return next((each for each in clauses() if each.id == self.law.clause), None)

    @property
    def properties(self) -> tuple[tuple[str, str], ...]:
        """The properties that the clause follows from, each with its sentence."""
        known, clause = properties(), self.clause
        named = () if clause is None else clause.properties
        return tuple((each, known[each]) for each in named if each in known)

    @property
    def code(self) -> tuple[Place, ...]:
        """The functions that keep the clause: the reference's, or else the callers'."""
        return keeping(self.law.clause)

    @property
    def law_at(self) -> Place | None:
        """Where the law stands."""
        return place_of_law(self.law.name) or self.law.at


def explanation_of(name: str) -> Explanation | None:
    """What there is to know of a name; none for one that nobody knows."""
    defect, finding = defect_named(name), finding_named(name)
    if defect is not None:
        return of_defect(defect)
    if finding is not None:
        return of_finding(finding)
    if name in laws():
        return of_law(laws()[name])
    return of_proved_law(proved_alone()[name]) if name in proved_alone() else None


def known_names() -> Iterator[str]:
    """Every name that can be explained."""
    named: list[Defect | Finding] = [*DEFECTS, *FINDINGS]
    for each in named:
        yield each.name
        yield each.title
    yield from laws()
    yield from proved_alone()


def laws_about(name: str) -> tuple[str, ...]:
    """The laws that judge a clause, or the clauses that a property stands behind."""
    wanted = name.upper()
    ids = {each.id for each in clauses() if wanted == each.id or wanted in each.properties}
    if not ids:
        return ()
    judged = tuple(law.name for law in laws().values() if law.clause in ids)
    own = tuple(each for each in judged if each not in HARMS)  # a harm is about many clauses
    return own or tuple(law.name for law in proved_alone().values() if law.clause in ids) or judged


def of_defect(defect: Defect) -> Explanation:
    """What there is to know of a defect."""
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
    """What there is to know of a finding."""
    return Explanation(
        kind="finding",
        name=finding.name,
        title=finding.title,
        words=finding.meaning,
        law=_law_of(finding, finding.law),
        facts=tuple(facts_of(finding)),
        shown_by=finding,
    )


def facts_of(finding: Finding) -> Iterator[tuple[str, str]]:
    """What is said of a finding, by a word each."""
    yield "mode", finding.mode
    if (status := STATUSES.get(finding.name)) is not None:
        again = f". With its callers: malachi-model check {status.scope}" if status.scope else ""
        yield "today", status.in_words + again
    if (cause := cause_of(finding.name)) is not None:
        yield "cause", f"{cause.title} ({', '.join(cause.variants)})"
    if (name := ASSUMED.get(finding.name)) is not None:
        yield "cause", f"a broken assumption, not the protocol: malachi-model assumptions {name}"
    if finding.seen_as:
        yield "seen as", finding.seen_as
    yield from (("assumes", each) for each in finding.assumes)
    if cause is not None:
        yield from (("repair", repair_in_words(each)) for each in cause.repairs)
    elif finding.remedy is not None:
        yield from closing_facts(finding.remedy)
    yield from grounds_of(finding)


def grounds_of(finding: Finding) -> Iterator[tuple[str, str]]:
    """What permits each step of a finding."""
    for number, ground in enumerate(finding.grounds(), 1):
        said = [f"{each}: {sentence_of(each)}" for each in ground.clauses]
        said += [f"assumed: {each}" for each in ground.assumed]
        yield f"step {number}", "; ".join(said)


def closing_facts(remedy: Remedy) -> Iterator[tuple[str, str]]:
    """What closes a finding, and at what price."""
    yield "closed by", remedy.rule
    for clause in remedy.amends:
        yield "which changes", f"{clause}: {sentence_of(clause)}"
    for each in remedy.gives_up:
        yield "which breaks", f"{each.law}: {each.reason}"
    for each in remedy.leaves:
        yield "which leaves", f"{each.law} broken: {each.reason}"


def titled(name: str, title: str) -> str:
    """`D09 SEAL-KEEPS-MAX`; the title alone of a fault that has no number."""
    return title if name.islower() else f"{name} {title}"


def of_law(law: KnownLaw) -> Explanation:
    """What there is to know of a law: the story is that of the shortest change that breaks it."""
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
    """What there is to know of a law that judges no world."""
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
    """The first scopes of a list, and how many more there are."""
    more = len(scopes) - FIRST
    return ", ".join(scopes) if more <= 1 else f"{', '.join(scopes[:FIRST])} and {more} more scopes"


def speaking_facts(law: KnownLaw) -> Iterator[tuple[str, str]]:
    """When a law speaks, and in which of its default worlds it never does."""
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
    """Whether a law is proved as well as searched, as a fact."""
    from malachi_model.checker.prove.obligations import law_names  # noqa: PLC0415 - the solver is slow to import

    if law in law_names():
        return "proved", f"for every integer: malachi-model prove {law}"
    return "not proved", "it is only searched, within the limits of these scopes"


@cache
def laws() -> Mapping[str, KnownLaw]:
    """Every law that judges a world, by name; those that only look true judge findings alone."""
    judges = {name: law for each in _judges().values() for name, law in each.items()}
    found = {name: _known(law) for name, law in judges.items()}
    return found | {each.law: _law_of(each, each.law) for each in FINDINGS if each.law not in found}


@cache
def _judges() -> Mapping[str, Mapping[str, Law | StepLaw | ProgressGoal]]:
    """What judges each scope, by name."""
    return {scope.name: {law.name: law for law in judging(scope.build())} for scope in SCOPES}


def _law_of(breaker: Defect | Finding, name: str) -> KnownLaw:
    return next(_known(law) for law in judging(breaker.build()) if law.name == name)


def _known(law: Law | StepLaw | ProgressGoal) -> KnownLaw:
    at = None if place_of_law(law.name) else place_of(judge_of(law))
    return KnownLaw(law.name, law.clause, law.sentence, at)


def judge_of(law: Law | StepLaw | ProgressGoal) -> Callable[..., object]:
    """What answers whether a law holds, or whether a goal is reached."""
    return law.reached if isinstance(law, ProgressGoal) else law.holds


@cache
def proved_alone() -> Mapping[str, KnownLaw]:
    """The laws that judge no world, by name: those that the prover alone is asked about."""
    from malachi_model.checker.prove.obligations import clause_of_law, law_names  # noqa: PLC0415 - slow to import

    names = (name for name in laws_written() if name in law_names() and name not in laws())
    return {name: KnownLaw(name, clause_of_law(name), in_words(name)) for name in names}


def changes_of(defect: Defect) -> Iterator[Place]:
    """The functions that a defect puts in place of others."""
    for function in dict.fromkeys(defect.changes.values()):
        place = place_of(function) if callable(function) else None
        if place is not None:
            yield place


def place_of(function: Callable[..., object]) -> Place | None:
    """Where a function stands; none where it has no page."""
    plain = unwrap(function.func if isinstance(function, partial) else function)
    file = getsourcefile(plain) if callable(plain) and hasattr(plain, "__code__") else None
    if file is None:
        return None
    module = plain.__module__.removeprefix("malachi_model.").split(".")
    shown = "/".join([*module[:-1], Path(file).name])
    lines, first = getsourcelines(plain)
    begins = next((at for at, line in enumerate(lines) if line.lstrip().startswith("def ")), 0)
    return Place(shown, first + begins, plain.__name__, first_words(plain.__doc__ or ""))
