"""Describes the ids that have no counterexample of their own, such as bugs, scopes and calls.

One id may be of several kinds: `read` is a scope, a call and a check of event logs.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, fields
from functools import cache
from typing import get_args

from malachi_model.checker.conform.frontend.scenarios.defensive import DEFENSIVE
from malachi_model.checker.conform.frontend.scenarios.exhaustive import SOURCES
from malachi_model.checker.conform.frontend.scenarios.scenarios import (
    shipped_names,
    shipped_scenario,
)
from malachi_model.checker.conform.frontend.scenarios.selected_walks import (
    selected_walk,
    selected_walk_names,
)
from malachi_model.checker.conform.frontend.stand_ins.defective import FAULTY_BROKERS
from malachi_model.checker.conform.transport.messages import LEVELS
from malachi_model.checker.model.cases.deviations import known_deviations
from malachi_model.checker.model.cases.machine import CALLS as RECORDED_CALLS
from malachi_model.checker.model.malachi.bugs.bugs import BUGS, RANKED_PROTOCOL_BUGS
from malachi_model.checker.model.malachi.bugs.repair_order import STEPS, repairs_needed_by
from malachi_model.checker.model.malachi.calls.calls import CALLS, PROFILES
from malachi_model.checker.model.malachi.calls.operations import OPERATIONS
from malachi_model.checker.model.malachi.counterexamples.assumptions import ASSUMPTIONS
from malachi_model.checker.model.malachi.counterexamples.catalogue import COUNTEREXAMPLES
from malachi_model.checker.model.malachi.defects.defects import defect_named
from malachi_model.checker.model.malachi.machine import transitions
from malachi_model.checker.model.malachi.random.whole_runs import OF_WHOLE_RUNS
from malachi_model.checker.model.malachi.scopes.naming import scope_entries
from malachi_model.checker.model.scopes.scopes import ALL_SCOPES, scope_named
from malachi_model.checker.model.target.defects.catalogue import TARGET_DEFECTS, target_defect_named
from malachi_model.checker.model.target.invariants.retired_invariants import RETIRED_INVARIANTS
from malachi_model.checker.model.target.invariants.statements import (
    ALL_INVARIANTS as TARGET_INVARIANTS,
)
from malachi_model.checker.model.target.playing import wording
from malachi_model.checker.observe.histories.anomalies import MEANINGS
from malachi_model.checker.observe.logs.formats.log_format import KIND_OF
from malachi_model.checker.observe.logs.results.log_report import INVARIANTS
from malachi_model.checker.report.lookup import glossary
from malachi_model.checker.report.lookup.citations import CITED, ID, first_paragraph, implementers
from malachi_model.checker.report.lookup.guarantees import WHILE_A_FAULT_LASTS, verdict_facts
from malachi_model.checker.report.lookup.manual_search import search_manual, subject_of
from malachi_model.checker.report.lookup.spec_lookup import PAGES, find, properties
from malachi_model.checker.report.malachi.bugs.bug_overview import (
    SUBJECTS,
    counterexample_statuses,
    facts_of,
)
from malachi_model.checker.report.malachi.bugs.explanations import remedy_facts
from malachi_model.checker.report.malachi.runs.modes import mode_in_words
from malachi_model.checker.report.target.target_defects import TargetResult, play_defect
from malachi_model.checker.report.target.target_runs import script_lines
from malachi_model.checker.report.target.target_stories import counterexample_lines
from malachi_model.checker.support.checkouts import MACHINE
from malachi_model.checker.support.wording import counted
from malachi_model.checker.tools.explain.by_name import ids_and_titles, invariants_of_spec_rule
from malachi_model.checker.tools.explorer.stepping.lessons import all_lessons
from malachi_model.checker.tools.traceability import broker_map
from malachi_model.checker.tools.traceability.properties import checks_by_property
from malachi_model.reference.machine.invariants import ALWAYS
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.target.messages import Message
from malachi_model.spec.clauses import TARGET, Clause, clauses, page, sentence_of
from malachi_model.spec.freedoms import FREEDOMS
from malachi_model.spec.premises import in_words

Facts = Iterator[tuple[str, str]]
"""The (label, text) pairs that describe an id. A pair with an empty text is not shown."""

REMEDY = "-remedy"
FOREIGN_TERM = "term of Kafka or Raft"
WALK = re.compile(rf"walk-({'|'.join(PROFILES)}|mixed)-(\d{{1,9}})")
LOCAL = re.compile(rf"local-({'|'.join(SOURCES)})(-\d{{1,9}}){{1,2}}")
KINDS_IN_TEXT = {"clause": "rule", "hole": "design flaw", "remedy": "experimental fix"}
"""The kinds that text shows under another name than JSON, where the names are fixed."""
COMPARED = {
    "L0": "The adapter uses the wire protocol without an error.",
    "L1": "Each call has the right reply.",
    "L2": "Each call has the right reply, and sends the right commands and reads.",
    "L3": "Each call has the right reply, sends the right requests, and leaves the right state.",
}


@dataclass(frozen=True, slots=True)
class IdEntry:
    """The description of one meaning of an id, for example of `read` as a scope."""

    kind: str
    name: str
    facts: tuple[tuple[str, str], ...]

    @property
    def heading(self) -> str:
        """The heading of the description: the id, and its kind."""
        return f"{self.name} ({KINDS_IN_TEXT.get(self.kind, self.kind)})"


@dataclass(frozen=True, slots=True)
class Catalogue:
    """All ids of one kind, such as scopes, and the function that describes such an id."""

    kind: str
    names: Callable[[], Iterable[str]]
    facts: Callable[[str], Facts]
    is_generated: Callable[[str], object] = lambda _: False
    """A function that recognises unlisted ids of this kind, such as a scope with other bounds."""

    def entry(self, wanted: str) -> IdEntry | None:
        """Return the entry for a name in any letter case, or None if it is not of this kind."""
        plain = wanted.lower()
        name = next((each for each in self.names() if each.lower() == plain), None)
        name = name or (plain if self.is_generated(plain) else None)
        if name is None:
            return None
        facts = dict.fromkeys(each for each in self.facts(name) if each[1])
        return IdEntry(self.kind, name, tuple(facts))


def spec_rule_sentences(ids: Iterable[str]) -> Facts:
    """Yield the pair ("rule", id and sentence) for each spec rule id."""
    return (("rule", f"{each}: {sentence_of(each)}") for each in ids)


def spec_rule_titles(found: Iterable[Clause]) -> Facts:
    """Yield (id, title) for each rule."""
    return ((each.id, each.title) for each in found)


def describe_spec_rule(name: str) -> Facts:
    """Describe a rule of the specification."""
    (spec_rule,) = find(name).clauses
    yield "rule", f"{spec_rule.title}: {spec_rule.sentence}"
    yield "why", spec_rule.why
    yield from (("property", f"{each}: {properties()[each]}") for each in spec_rule.properties)
    yield from (("code", f"{each.text()}: {each.said}") for each in implementers(name))
    invariants = (
        target_invariants_of(name) if spec_rule.chapter == TARGET else invariants_of_spec_rule(name)
    )
    yield "invariants", ", ".join(invariants) or "none; tests check this rule"
    yield "more", f"malachi-model spec {spec_rule.page}"


TARGET_DEFECT = "defect of the target"


def describe_target_defect(name: str) -> Facts:
    """Describe a defect of the target protocol, with a short run in which it does harm."""
    result = _shrunk_result(name)
    defect = result.defect
    yield "defect", f"{defect.name} {defect.title}, of the {defect.role}"
    yield "the change", defect.change
    yield from spec_rule_sentences([defect.rule_id])
    yield "the run", defect.shown_in.arrange.__doc__ or ""
    yield "changed", result.problem or ""
    if result.run.broken:
        player = result.run.player
        yield "cluster", wording.layout_text(player.network.layout)
        yield from ((f"step {at}", it) for at, it in enumerate(script_lines(result.run), 1))
        yield from (("harm", it) for it in wording.harm_lines(player.played, player.violations))
    yield "more", f"malachi-model explore {defect.name}"


@cache
def _shrunk_result(name: str) -> TargetResult:
    defect = target_defect_named(name)
    assert defect is not None
    return play_defect(defect, is_shrunk=True)


def facts_and_story(entry: IdEntry) -> tuple[tuple[tuple[str, str], ...], list[str]]:
    """Return what a text report shows of an entry: its facts, and the lines that follow them.

    The run of a defect of the target is told as a story, in place of the facts that list its steps.
    """
    if entry.kind != TARGET_DEFECT or not (result := _shrunk_result(entry.name)).run.broken:
        return entry.facts, []
    of_the_run = {"the run", "cluster", "step", "harm"}
    facts = tuple(fact for fact in entry.facts if fact[0].rstrip("0123456789 ") not in of_the_run)
    return facts, ["", *counterexample_lines(result.simplified().run)]


def describe_property(name: str) -> Facts:
    """Describe a high-level property, which several rules guarantee together."""
    yield "property", properties()[name]
    yield from verdict_facts(name)
    yield from spec_rule_titles(find(name).clauses)
    checks = checks_by_property().get(name, {}).values()
    yield "invariants", ", ".join(invariant for names in checks for invariant in names)
    yield "more", f"malachi-model spec {name}"


def describe_guarantee(name: str) -> Facts:
    """Describe a row of the table of guarantees that has no invariant of its own."""
    yield "guarantee", WHILE_A_FAULT_LASTS[name]
    yield from verdict_facts(name)


def describe_run_invariant(name: str) -> Facts:
    """Describe an invariant about a whole run."""
    yield "invariant", f"{in_words(name)} {OF_WHOLE_RUNS[name].__doc__}"
    yield "checked by", f"a single run with the setting demands={name}"


def describe_chapter(name: str) -> Facts:
    """Describe a chapter by its first paragraph and its rules."""
    paragraphs = (each for each in page(name).split("\n\n") if not each.startswith(("#", "|")))
    yield "about", next(paragraphs, "")
    yield from spec_rule_titles(find(name).clauses)
    yield "read it", f"malachi-model spec {name}"


def describe_protocol_bug(name: str) -> Facts:
    """Describe a bug of the protocol with its known counterexamples, or another bug of Malachi."""
    subject = SUBJECTS[name]
    # One line for each of its counterexamples, by name.
    lines = counterexample_statuses(subject)
    yield "the bug", subject.title
    yield from ((what[0].lower() + what[1:], said) for what, said in facts_of(subject).items())
    yield from lines.items()
    yield from (("shortest run", f"malachi-model explain {each}") for each in list(lines)[:1])


def describe_repair(name: str) -> Facts:
    """Describe a repair, with the bugs that it helps to close."""
    yield from spec_rule_sentences([REPAIRS[name].rule_id])
    yield "why", find(REPAIRS[name].rule_id).clauses[0].why
    yield "needs", ", ".join(repairs_needed_by(name))
    if name in STEPS:
        yield (
            "the plan",
            f"step {STEPS[name]} of {max(STEPS.values())}: malachi-model findings --plan",
        )
    yield from (
        ("fixes", f"{it.name}: {it.title}") for it in RANKED_PROTOCOL_BUGS if name in it.repairs
    )
    yield "try it", f"malachi-model check --repairs {name}"


def describe_remedy(name: str) -> Facts:
    """Describe the remedy of a known counterexample."""
    counterexample = next(each for each in COUNTEREXAMPLES if each.name + REMEDY == name)
    assert counterexample.remedy is not None
    yield (
        "counterexample",
        f"{counterexample.name} {counterexample.title}: {counterexample.meaning}",
    )
    yield from remedy_facts(counterexample.remedy)
    yield (
        "caution",
        "This fix is only an experiment, and may conflict with others. Adopt the repairs instead.",
    )
    yield "try it", f"malachi-model findings --remedies {counterexample.name}"


def describe_assumption(name: str) -> Facts:
    """Describe an assumption, given its id or its title."""
    found = next(each for each in ASSUMPTIONS if name in {each.name, each.title})
    yield "assumption", f"{found.name} {found.title}: {found.sentence}"
    yield from spec_rule_sentences([found.rule_id])
    yield "without it", found.without
    yield "clients see", found.clients_see
    if found.in_malachi:
        yield "in Malachi", found.in_malachi
    yield "it violates", found.invariant or f"no invariant in the scope {found.scope}"
    yield "search it", f"malachi-model assumptions {found.name}"


def describe_scope(name: str) -> Facts:
    """Describe a scope, with its bounds and its recorded size."""
    scope = scope_named(name)
    assert scope is not None
    yield "about", scope.sentence
    yield "mode", mode_in_words(scope.mode) if scope.mode else ""
    if size := scope.size:
        yield "size", f"{size.states:,} states, {size.transitions:,} steps, depth {size.depth}"
    yield from (("bound", f"{bound}: {said}") for bound, said in scope.build().bounds.items())
    yield "known counterexamples", ", ".join(scope.findings)
    yield "search it", scope.command


def describe_machine_invariant(name: str) -> Facts:
    """Describe an invariant of the machine, with the budgets in which a known bug violates it."""
    invariant = transitions.INVARIANTS[name]
    yield "says", " ".join((invariant.__doc__ or "").split())
    yield "checked", "in every state" if invariant in ALWAYS else "once the cluster is at rest"
    yield "code", f"{MACHINE}invariants.py:{invariant.__code__.co_firstlineno}"
    for scope, entry in scope_entries().items():
        if "shows" in entry and entry["shows"]["invariant"] == name:
            yield "violated by", f"{entry['shows']['bug']}: malachi-model check {scope}"
    yield "search it", "malachi-model check machine"


def describe_lesson(name: str) -> Facts:
    """Describe a lesson without giving away its answer."""
    lesson = all_lessons()[name]
    yield from (("title", lesson.title), ("story", lesson.story), ("question", lesson.question))
    yield "take it", f"malachi-model explore {name}"


def describe_scenario(name: str) -> Facts:
    """Describe a conformance scenario: handwritten, a walk, or generated by `--exhaustive`."""
    options = f"--only {name}"
    if walk := WALK.fullmatch(name):
        yield "about", f"random calls of the profile {walk[1]}, from the seed {walk[2]}"
    elif name in selected_walk_names():
        yield "about", selected_walk(name).about
    elif local := LOCAL.fullmatch(name):
        yield "about", f"the calls that a frontend can make in one state of the scope {local[1]}"
        options = f"--exhaustive {local[1]} {options}"
    else:
        scenario = shipped_scenario(name)
        yield "about", scenario.about
        yield "profiles", ", ".join(scenario.reported_profiles)
        yield "calls", ", ".join(sorted(scenario.ops))
        yield from spec_rule_sentences(scenario.rule_ids)
    yield "run it", f"malachi-model conform run {options}"


def describe_profile(name: str) -> Facts:
    """Describe a profile (a group of calls), and give the command that runs its scenarios."""
    if name == DEFENSIVE:
        yield "about", "the scenarios with inputs that no real caller or control plane produces"
    else:
        yield "calls", ", ".join(it.name for it in OPERATIONS.values() if it.profile == name)
    yield "run it", f"malachi-model conform run --profile {name}"


def describe_level(name: str) -> Facts:
    """Describe a conformance level."""
    yield "it means", COMPARED[name]
    yield "run it", f"malachi-model conform run --level {name}"


@cache
def faulty_broker_names() -> tuple[str, ...]:
    """Return the ids and titles of the defective frontends, unless they also name a defect."""
    return tuple(name for name in ids_and_titles(FAULTY_BROKERS) if defect_named(name) is None)


def describe_broker(name: str) -> Facts:
    """Describe a defective frontend, given its id or its title."""
    broker = next(it for it in FAULTY_BROKERS if name in {it.name, it.title})
    said = broker.sentence or f"the reference itself, with its known bug {broker.protocol_bug}"
    yield "the defect", f"{broker.name} {broker.title}: {said}"
    yield "in the calls", ", ".join(broker.calls)
    served = f"malachi-model conform serve --wrong {broker.name}"
    yield "test it", f"malachi-model conform run -- {served}"


def describe_freedom(name: str) -> Facts:
    """Describe a way in which an implementation may differ from the reference."""
    freedom = next(each for each in FREEDOMS if each.name == name)
    yield "allowed", freedom.sentence
    yield "in the calls", ", ".join(sorted(freedom.calls))
    yield "rules", ", ".join(freedom.clauses)


def describe_deviation(name: str) -> Facts:
    """Describe a known way in which recordings of Malachi differ from the reference."""
    deviation = next(each for each in known_deviations().kinds if each.name == name)
    yield "in the call", deviation.call
    yield "reason", deviation.reason
    yield from spec_rule_sentences([deviation.clause])


def describe_log_check(name: str) -> Facts:
    """Describe a check that `judge` applies to event logs."""
    yield "it checks", INVARIANTS[name].sentence
    yield "kinds to log", ", ".join(INVARIANTS[name].kinds) or "any kind of a frontend's calls"
    yield "require it", f"malachi-model judge --require {name} FILE..."


def describe_event(name: str) -> Facts:
    """Describe an event of a store or of the control plane in an event log."""
    yield "logged by", "the control plane" if KIND_OF[name] == "command" else "a store"
    checks = (check for check, each in INVARIANTS.items() if KIND_OF[name] in each.kinds)
    yield "checks", ", ".join(checks)
    yield "its fields", "malachi-model schema events"


def describe_anomaly(name: str) -> Facts:
    """Describe an anomaly that `judge` looks for in client histories."""
    yield "it means", MEANINGS[name]


def docstring_facts(function: Callable[..., object]) -> Facts:
    """Yield the first paragraph of a function's docstring, and the rules that it cites."""
    doc = function.__doc__ or ""
    yield "about", first_paragraph(doc)
    ids = re.findall(r"[A-Z]{3}-\d+", found[0]) if (found := CITED.search(doc)) else []
    yield from spec_rule_sentences(ids)


def describe_call(name: str) -> Facts:
    """Describe a call of the wire protocol, of a recording or of a case."""
    call, recorded = CALLS.get(name), RECORDED_CALLS.get(name)
    about, *cited = docstring_facts(call.function if call else RECORDED_CALLS[name].function)
    yield about
    if function := broker_map.function_named(name):
        yield from broker_map.function_facts(function)
    yield from cited
    if call:
        yield "arguments", ", ".join(call.arguments) or "none"
        yield "effects", ", ".join(call.effects) or "none"
        yield "profile", call.profile
    elif recorded:
        yield "arguments", ", ".join(each.said_as for each in recorded.arguments.values()) or "none"
        yield "used in", "cases and recordings, not on the wire"


def mention_catalogue(field: str) -> Catalogue:
    """Return the `Catalogue` of the names that rules list under `field`, such as `replies`."""

    def names() -> Iterator[str]:
        """Yield the names that rules mention, except the calls, which have their own entries."""
        found = (name for each in clauses() for name in getattr(each, field))
        return (name for name in found if field != "functions" or name not in CALLS)

    def facts(name: str) -> Facts:
        """Yield the rules that mention a name, and the command that prints them."""
        found = [each for each in clauses() if name in getattr(each, field)]
        yield from spec_rule_titles(found)
        yield f"read {counted(len(found), 'rule')}", f"malachi-model spec {name}"

    kind = {"functions": "function", "commands": "control plane command", "replies": "reply"}
    return Catalogue(kind[field], names, facts)


def describe_word(name: str) -> Facts:
    """Describe a word of the manual, given as it is defined or in another form, such as `views`."""
    words = glossary.word_definitions()
    yield from words.get(name) or words[glossary.base_form(name) or name]


def word_catalogue(kind: str, definitions: Callable[[], glossary.Definitions]) -> Catalogue:
    """Return the `Catalogue` of words that the manual or the specification defines."""
    return Catalogue(kind, definitions, lambda name: iter(definitions()[name]))


@cache
def proof_invariants() -> Mapping[str, Callable[..., object]]:
    """Return by name the invariants of the proof for the repaired protocol."""
    from malachi_model.checker.prove.repaired.proof import PARTS  # noqa: PLC0415 - the solver is slow to import

    return {each.__name__: each for each in PARTS}


def describe_proof_invariant(name: str) -> Facts:
    """Describe an invariant of the proof for the repaired protocol."""
    yield from docstring_facts(proof_invariants()[name])
    yield "prove it", "malachi-model prove --repaired -v"


def target_invariants_of(rule_id: str) -> list[str]:
    """Return the names of the target's invariants that cite a rule."""
    return [
        name
        for name, each in TARGET_INVARIANTS.items()
        if rule_id in ID.findall(each.__doc__ or "")
    ]


def describe_target_invariant(name: str) -> Facts:
    """Describe an invariant of the target protocol."""
    yield from docstring_facts(TARGET_INVARIANTS[name])
    yield "check it", "malachi-model simulate --protocol target"


def describe_retired_invariant(name: str) -> Facts:
    """Describe an invariant of the target that an earlier release judged."""
    yield (
        "about",
        "It restated these rules. `check` now compares each step with the recorded rules instead.",
    )
    yield from spec_rule_sentences(RETIRED_INVARIANTS[name])
    yield "check an edit", "malachi-model check --protocol target"


TARGET_MESSAGES: Mapping[str, type] = {each.__name__: each for each in get_args(Message)}


def describe_target_message(name: str) -> Facts:
    """Describe a message of the target protocol, with the rules that name it."""
    yield from docstring_facts(TARGET_MESSAGES[name])
    yield "fields", ", ".join(each.name for each in fields(TARGET_MESSAGES[name]))
    rules = find(TARGET).clauses
    yield from spec_rule_titles(it for it in rules if f"`{name}`" in f"{it.sentence} {it.why}")


SPEC_RULES = (
    Catalogue("clause", lambda: (each.id for each in clauses()), describe_spec_rule),
    Catalogue("property", properties, describe_property),
)
"""The catalogues of rules and properties.

If such an id has exactly one invariant, `explain` describes that invariant.
"""
OTHERS = (
    Catalogue("hole", lambda: (each.name for each in RANKED_PROTOCOL_BUGS), describe_protocol_bug),
    Catalogue(
        "bug",
        lambda: (it.name for it in BUGS.values() if not it.protocol_bug),
        describe_protocol_bug,
    ),
    Catalogue("repair", REPAIRS.keys, describe_repair),
    Catalogue(
        "remedy", lambda: (it.name + REMEDY for it in COUNTEREXAMPLES if it.remedy), describe_remedy
    ),
    Catalogue("assumption", lambda: ids_and_titles(ASSUMPTIONS), describe_assumption),
    Catalogue(TARGET_DEFECT, lambda: ids_and_titles(TARGET_DEFECTS), describe_target_defect),
    Catalogue("scope", lambda: (each.name for each in ALL_SCOPES), describe_scope, scope_named),
    Catalogue("chapter", lambda: PAGES, describe_chapter),
    Catalogue("lesson", all_lessons, describe_lesson),
    Catalogue("call", lambda: {**CALLS, **RECORDED_CALLS}, describe_call),
    Catalogue("issue of Malachi", broker_map.ISSUES.keys, broker_map.issue_facts),
    *map(mention_catalogue, ("functions", "commands", "replies")),
    Catalogue(
        "conformance scenario",
        shipped_names,
        describe_scenario,
        lambda name: WALK.fullmatch(name) or LOCAL.fullmatch(name) or name in selected_walk_names(),
    ),
    Catalogue("conformance profile", lambda: (*PROFILES, DEFENSIVE), describe_profile),
    Catalogue("conformance level", lambda: LEVELS, describe_level),
    Catalogue("defective broker", faulty_broker_names, describe_broker),
    Catalogue("freedom", lambda: (each.name for each in FREEDOMS), describe_freedom),
    Catalogue(
        "known deviation", lambda: (it.name for it in known_deviations().kinds), describe_deviation
    ),
    Catalogue("check of event logs", INVARIANTS.keys, describe_log_check),
    Catalogue("event", lambda: (each for each in KIND_OF if each not in CALLS), describe_event),
    Catalogue("anomaly in a client history", MEANINGS.keys, describe_anomaly),
    Catalogue("guarantee", WHILE_A_FAULT_LASTS.keys, describe_guarantee),
    Catalogue("invariant of whole runs", OF_WHOLE_RUNS.keys, describe_run_invariant),
    Catalogue("invariant of the machine", transitions.INVARIANTS.keys, describe_machine_invariant),
    Catalogue("invariant of the target", TARGET_INVARIANTS.keys, describe_target_invariant),
    Catalogue("retired invariant", RETIRED_INVARIANTS.keys, describe_retired_invariant),
    Catalogue("message of the target", TARGET_MESSAGES.keys, describe_target_message),
    word_catalogue("mode", glossary.modes),
    word_catalogue("protocol generation", glossary.generations),
    word_catalogue("excuse", glossary.excuses),
    Catalogue("word", glossary.word_definitions, describe_word, glossary.base_form),
    Catalogue(
        FOREIGN_TERM,
        glossary.foreign_terms,
        lambda name: iter(glossary.translation_of(name)),
        glossary.translation_of,
    ),
)
PROOF = Catalogue("invariant of the proof", proof_invariants, describe_proof_invariant)
"""The catalogue of the proof's invariants. It is searched last, because it imports the solver."""


def entries_of(name: str, catalogues: Iterable[Catalogue]) -> list[IdEntry]:
    """Return a description of each meaning that a name has in these catalogues."""
    return [found for each in catalogues if (found := each.entry(name))]


def searched_entries(query: str) -> list[IdEntry]:
    """Return what the manual has on words that are no id: their definition, and some passages."""
    definitions = [each for each in OTHERS if each.kind in {"word", FOREIGN_TERM}]
    entries = entries_of(subject_of(query), definitions)
    facts = tuple(("in", f"{found.place}: {found.excerpt}") for found in search_manual(query))
    if facts:
        entries.append(IdEntry("search of the manual", query, facts))
    return entries
