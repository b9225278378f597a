"""Describes the ids that have no counterexample of their own, such as bugs, scopes and calls.

One id may be of several kinds: `read` is a scope, a call and a check of event logs. The
catalogues of the conformance tests and of the extensions are slow to import. So a name that this
module knows is looked up in them only if `SHARED_NAMES` lists it.
"""

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import fields
from functools import cache
from typing import get_args

from malachi_model.checker.bugs.bugs import BUGS, RANKED_PROTOCOL_BUGS
from malachi_model.checker.bugs.plan import PLAN
from malachi_model.checker.bugs.repair_order import repairs_needed_by
from malachi_model.checker.calls.calls import CALLS
from malachi_model.checker.explain.by_name import invariants_of_spec_rule
from malachi_model.checker.findings.budgets import budget_showing
from malachi_model.checker.machine.additions.optional_modules import (
    built_in_invariants,
    optional_actions,
)
from malachi_model.checker.machine.settings.liveness import built_in_pairs, lacking_in, sentence_of
from malachi_model.checker.machine.steps.moves import recovery_comes_to_an_end
from malachi_model.checker.machine.steps.variables import CONSTANTS
from malachi_model.checker.model.cases.deviations import known_deviations
from malachi_model.checker.model.cases.machine import CALLS as RECORDED_CALLS
from malachi_model.checker.model.malachi.counterexamples.assumptions import all_assumptions
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    COUNTEREXAMPLES,
    counterexample_named,
)
from malachi_model.checker.model.malachi.defects.defects import defect_named
from malachi_model.checker.model.malachi.random.whole_runs import OF_WHOLE_RUNS
from malachi_model.checker.model.malachi.scopes.naming import scope_entries
from malachi_model.checker.model.scopes.scopes import ALL_SCOPES, scope_named
from malachi_model.checker.registry import EXPLAINERS
from malachi_model.checker.report.lookup import glossary
from malachi_model.checker.report.lookup.catalogues import (
    Catalogue,
    Facts,
    IdEntry,
    Story,
    docstring_facts,
    ids_and_titles,
    spec_rule_sentences,
    spec_rule_titles,
)
from malachi_model.checker.report.lookup.citations import implementers, spec_invariant_names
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
from malachi_model.checker.report.malachi.runs.notation import whole_legend
from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.signatures import signature
from malachi_model.checker.support.wording import counted
from malachi_model.checker.traceability import broker_map
from malachi_model.checker.traceability.machine_stories import stories_about
from malachi_model.checker.traceability.properties import checks_by_property
from malachi_model.reference.machine.actions import ACTIONS
from malachi_model.reference.machine.state import State, initial
from malachi_model.reference.repair_table import REPAIRS
from malachi_model.reference.target.messages import Message
from malachi_model.spec.clauses import TARGET, clauses, page
from malachi_model.spec.freedoms import FREEDOMS
from malachi_model.spec.premises import in_words

REMEDY = "-remedy"
FIXED_FIELDS = (*CONSTANTS, "step")
FOREIGN_TERM = "term of Kafka or Raft"
SHARED_NAMES = frozenset(
    {
        *("append", "command", "commands", "copy", "fence", "heal", "history", "p1", "p2", "p3"),
        *("p4", "p5", "p6", "p7", "policy", "position", "produce", "read", "recover", "refresh"),
        *("drop", "reshape", "roll", "seal", "snapshot", "stores", "views"),
        *("a_producer_is_told_where_its_records_are", "a_wrong_request_is_refused"),
        *("late-seal-hides-the-head", "no_acknowledged_record_is_lost"),
        "no_consumer_gets_more_than_it_asked_for",
        "no_consumer_is_caught_up_while_records_are_stored",
        *("no_loss_is_told_that_did_not_happen", "no_record_expires_before_its_time"),
        *("no_record_outlives_its_retention", "no_segment_is_closed_without_a_cause"),
        "records_are_kept_where_the_operator_asked",
    }
)
"""The names, in lower case, that have a meaning both here and in a further catalogue."""


def describe_spec_rule(name: str) -> Facts:
    """Describe a rule of the specification."""
    (spec_rule,) = find(name).clauses
    yield "rule", f"{spec_rule.title}: {spec_rule.sentence}"
    yield "why", spec_rule.why
    yield from (("property", f"{each}: {properties()[each]}") for each in spec_rule.properties)
    yield from (("code", f"{each.text()}: {each.said}") for each in implementers(name))
    if spec_rule.chapter == TARGET:
        invariants = [it for catalogue in further_catalogues() for it in catalogue.checking(name)]
    else:
        invariants = list(invariants_of_spec_rule(name))
    yield "invariants", ", ".join(invariants) or "none; tests check this rule"
    yield "more", f"malachi-model spec {spec_rule.page}"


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
    counterexamples = list(counterexample_statuses(subject))
    yield "the bug", subject.title
    yield from ((what[0].lower() + what[1:], said) for what, said in facts_of(subject).items())
    if budget := budget_showing(name):
        yield "shortest run", f"malachi-model check {budget}"
    elif counterexamples:
        yield "shortest run", f"malachi-model explain {counterexamples[0]}"
    if counterexamples:
        yield "every variant", f"malachi-model findings {name} --all"


def describe_repair(name: str) -> Facts:
    """Describe a repair, with the bugs that it helps to close."""
    yield from spec_rule_sentences([REPAIRS[name].rule_id])
    yield "why", find(REPAIRS[name].rule_id).clauses[0].why
    yield "needs", ", ".join(repairs_needed_by(name))
    if name in PLAN:
        yield "in Malachi", f"It changes {', '.join(PLAN[name].places)}. {PLAN[name].change}"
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
    found = next(each for each in all_assumptions() if name in {each.name, each.title})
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


def machine_invariants() -> dict[str, Callable[..., object]]:
    """Return each invariant that the report on a budget can name."""
    return {**built_in_invariants(), recovery_comes_to_an_end.__name__: recovery_comes_to_an_end}


def describe_machine_invariant(name: str) -> Facts:
    """Describe an invariant of the machine, with the budgets in which a known bug violates it."""
    invariant = machine_invariants()[name]
    yield "says", " ".join((invariant.__doc__ or "").split())
    is_always = invariant in getattr(sys.modules[invariant.__module__], "ALWAYS", ())
    yield "checked", "in every state" if is_always else "once the cluster is at rest"
    code = invariant.__code__
    if path := path_in_model(code.co_filename):
        yield "code", f"{path}:{code.co_firstlineno}"
    for scope, entry in scope_entries().items():
        if "shows" in entry and entry["shows"]["invariant"] == name:
            yield "violated by", f"{entry['shows']['bug']}: malachi-model check {scope}"
    yield "search it", "malachi-model check machine"


def describe_machine_liveness(name: str) -> Facts:
    """Describe a liveness property of the machine, with the timers that it relies on."""
    cause, outcome = built_in_pairs()[name]
    yield "says", sentence_of(outcome)
    yield "checked", f"after each state with {cause.__name__}, in every fair run"
    yield "needs", ",".join(lacking_in({}, name))
    yield "code", f"{path_in_model(outcome.__code__.co_filename)}:{outcome.__code__.co_firstlineno}"
    yield "search it", "malachi-model check machine-timers"


def machine_actions() -> dict[str, Callable[..., object]]:
    """Return the actions and messages of the machine and of its optional modules, by name."""
    return {**{action.__name__: action for action in ACTIONS}, **optional_actions()}


def describe_machine_action(name: str) -> Facts:
    """Describe an action of the machine, with the parameters that a replacement has to take."""
    code = (action := machine_actions()[name]).__code__
    yield from docstring_facts(action)
    yield "written as", f"{name}({', '.join(signature(action).parameters)})"
    yield "code", f"{path_in_model(code.co_filename)}:{code.co_firstlineno}"


def describe_machine_state(_: str) -> Facts:
    """Describe the class whose variables an action or an invariant reads."""
    yield from docstring_facts(State)
    yield "variables", ", ".join(it.name for it in fields(State) if it.name not in FIXED_FIELDS)
    yield "methods", ", ".join(name for name in State.__dict__ if _is_helper_of_state(name))
    yield "code", str(path_in_model(initial.__code__.co_filename))


def _is_helper_of_state(name: str) -> bool:
    return not name.startswith("_") and name not in State.__dataclass_fields__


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


def describe_call(name: str) -> Facts:
    """Describe a call of the wire protocol, of a recording or of a case."""
    if name in CALLS:
        yield from broker_map.call_facts(CALLS[name])
        return
    recorded = RECORDED_CALLS[name]
    yield from docstring_facts(recorded.function)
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
_FIRST = (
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
    Catalogue("assumption", lambda: ids_and_titles(all_assumptions()), describe_assumption),
    Catalogue("scope", lambda: (each.name for each in ALL_SCOPES), describe_scope, scope_named),
    Catalogue("chapter", lambda: PAGES, describe_chapter),
    Catalogue(
        "call", lambda: {**CALLS, **RECORDED_CALLS}, describe_call, story=broker_map.call_story
    ),
    Catalogue("issue of Malachi", broker_map.ISSUES.keys, broker_map.issue_facts),
    *map(mention_catalogue, ("functions", "commands", "replies")),
    Catalogue("freedom", lambda: (each.name for each in FREEDOMS), describe_freedom),
    Catalogue(
        "known deviation", lambda: (it.name for it in known_deviations().kinds), describe_deviation
    ),
)
_LAST = (
    Catalogue("guarantee", WHILE_A_FAULT_LASTS.keys, describe_guarantee),
    Catalogue("invariant of whole runs", OF_WHOLE_RUNS.keys, describe_run_invariant),
    Catalogue("invariant of the machine", machine_invariants, describe_machine_invariant),
    Catalogue("action of the machine", machine_actions, describe_machine_action),
    Catalogue("class of the machine", lambda: [State.__name__], describe_machine_state),
    Catalogue("liveness property of the machine", built_in_pairs, describe_machine_liveness),
    Catalogue("message of the target", TARGET_MESSAGES.keys, describe_target_message),
    word_catalogue("notation", lambda: {"legend": (("in a run", "\n".join(whole_legend())),)}),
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
OTHERS = (*_FIRST, *_LAST)
"""The other catalogues that are quick to import."""
PROOF = Catalogue("invariant of the proof", proof_invariants, describe_proof_invariant)
"""The catalogue of the proof's invariants. It is searched last, because it imports the solver."""


def further_catalogues() -> list[Catalogue]:
    """Import and return the catalogues of the conformance tests and of the extensions."""
    from malachi_model.checker.explain.conformance_ids import CATALOGUES  # noqa: PLC0415 - slow to import

    return [*CATALOGUES, *(catalogue for part in EXPLAINERS.parts() for catalogue in part)]


def is_known_here(name: str) -> bool:
    """Return whether a name has a meaning outside the further catalogues."""
    if defect_named(name) or counterexample_named(name):
        return True
    is_listed = any(catalogue.name_of(name) for catalogue in (*SPEC_RULES, *OTHERS))
    return is_listed or name.lower() in spec_invariant_names()


def catalogues_for(name: str) -> tuple[Catalogue, ...]:
    """Return the catalogues that may have a name, apart from `SPEC_RULES` and `PROOF`."""
    if name.lower() not in SHARED_NAMES and is_known_here(name):
        return OTHERS
    return (*_FIRST, *further_catalogues(), *_LAST)


def facts_and_story(entry: IdEntry) -> Story:
    """Return what a text report shows of an entry."""
    for catalogue in catalogues_for(entry.name):
        if catalogue.kind == entry.kind:
            return catalogue.story(entry)
    return entry.facts, []


def entries_of(name: str, catalogues: Iterable[Catalogue]) -> list[IdEntry]:
    """Return a description of each meaning that a name has in these catalogues."""
    return [found for each in catalogues if (found := each.entry(name))]


def searched_entries(query: str) -> list[IdEntry]:
    """Return what the manual has on words that are no id: their definition, and some passages."""
    definitions = [each for each in OTHERS if each.kind in {"word", FOREIGN_TERM}]
    entries = entries_of(subject_of(query), definitions)
    for story in stories_about(query):
        entries.append(IdEntry("story of the API document", story.name, tuple(story.facts())))
    facts = tuple(("in", f"{found.place}: {found.excerpt}") for found in search_manual(query))
    if facts:
        entries.append(IdEntry("search of the manual", query, facts))
    return entries
