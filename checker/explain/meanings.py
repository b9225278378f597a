"""Looks an id up in all catalogues, and prints its meanings."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Literal

from malachi_model.checker.explain import by_name
from malachi_model.checker.model.malachi.counterexamples.catalogue import counterexample_named
from malachi_model.checker.model.malachi.defects.defects import defect_named
from malachi_model.checker.model.scopes.scopes import no_such_scope, scope_named
from malachi_model.checker.report.common.fact_tables import plain_facts, rendered, rich_facts
from malachi_model.checker.report.lookup.citations import spec_invariant_names
from malachi_model.checker.report.lookup.guarantees import verdict_facts
from malachi_model.checker.report.malachi.bugs import stories
from malachi_model.checker.report.malachi.bugs.expectations import expectation_of, search_recorded
from malachi_model.checker.report.malachi.bugs.explanations import Explanation
from malachi_model.checker.report.malachi.bugs.stories import DisplayedRun
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import is_terminal, say, write_json
from malachi_model.checker.support.wording import matches_ignoring_zeros, unknown
from malachi_model.checker.traceability import broker_map

if TYPE_CHECKING:
    from malachi_model.checker.report.lookup.catalogues import IdEntry


def print_meanings(name: str, form: Literal["text", "json", "mermaid", "markdown"]) -> int:
    """Print each meaning of an id, and return the exit code."""
    if form == "mermaid" and (diagram := target_diagram(name)) is not None:
        say(diagram, nl=False)
        return Exit.OK
    found, entries = look_up(name)
    entries.sort(key=lambda each: each.kind != "word")  # a plain definition comes first
    if found is None and form == "mermaid":
        said = f"{entries[0].heading} has no sequence diagram"
        raise CommandError(f"{said}: name an invariant, a seeded defect or a counterexample")
    told, code = DisplayedRun(), Exit.OK
    if found is not None:
        searched = search_recorded([expectation_of(found.shown_by)] if found.shown_by else [])
        code = searched.exit
        for each in searched.caught:
            if each.trace is not None:
                told = stories.displayed_run(found, each.record, each.trace)
    match form:
        case "json":
            content = {} if found is None else stories.as_json(found, told)
            rows = list(map(entry_json, entries))
            write_json("explain" if found else "explain-id", content | {"entries": rows})
        case "mermaid":
            say(told.diagram, nl=False)
        case "markdown":
            pages = [
                "\n".join([*stories.markdown_facts(it.heading, it.facts), ""]) for it in entries
            ]
            say("\n".join([*pages, stories.markdown(found, told)] if found else pages), nl=False)
        case "text":
            say("\n\n".join(explanation_texts(found, told, entries)), is_styled=is_terminal())
    return code


def target_diagram(name: str) -> str | None:
    """Return the run of a defect of the target as a Mermaid diagram; None for any other id."""
    from malachi_model.checker.explain.known_ids import catalogues_for  # noqa: PLC0415 - slow to import

    diagrams = (catalogue.diagram(name) for catalogue in catalogues_for(name.strip()))
    return next(filter(None, diagrams), None)


def look_up(name: str) -> tuple[Explanation | None, list[IdEntry]]:
    """Return this id's invariant, defect or counterexample (or None), and its other meanings.

    The id of a rule or a property that has exactly one invariant gives that invariant. Raises
    CommandError for words that are no id, and are not in the manual either.
    """
    wanted = name.strip().strip("[]`,:")
    if issue := broker_map.issue_named(wanted):
        return by_name.explanation_of(broker_map.ISSUES[issue]["defect"]), other_id_entries(issue)
    if function := broker_map.function_named(wanted):
        wanted = function.call.name
    if evidence := defect_named(wanted) or counterexample_named(wanted):
        # A title may have other meanings: NO-REPLAY is a defect, and no-replay a repair.
        return by_name.explanation_of(wanted), other_id_entries(
            wanted
        ) if evidence.title == wanted.upper() else []
    if wanted.lower() in spec_invariant_names() and (
        found := by_name.explanation_of(wanted.lower())
    ):
        # The target protocol may have an invariant of the same name.
        others = other_id_entries(wanted)
        return found, [entry for entry in others if entry.kind == "invariant of the target"]
    return look_up_fallback(wanted)


def other_id_entries(wanted: str) -> list[IdEntry]:
    """Return the meanings of an id apart from invariants, defects, counterexamples and rules."""
    from malachi_model.checker.explain.known_ids import catalogues_for, entries_of  # noqa: PLC0415 - slow to import

    return entries_of(wanted, catalogues_for(wanted))


def look_up_fallback(wanted: str) -> tuple[Explanation | None, list[IdEntry]]:
    """Finish `look_up` for the ids that are slow to find, such as rules and glossary words."""
    from malachi_model.checker.explain.known_ids import (  # noqa: PLC0415 - slow to import
        PROOF,
        SPEC_RULES,
        catalogues_for,
        entries_of,
        searched_entries,
    )

    others = other_id_entries(wanted)
    about = by_name.invariants_of_spec_rule(wanted)
    if len(about) == 1:
        # Only the entry of a property has its verdicts.
        verdicts = [each for each in entries_of(wanted, SPEC_RULES) if each.kind == "property"]
        return by_name.explanation_of(about[0]), verdicts + others
    if entries := entries_of(wanted, SPEC_RULES) + others:
        return None, entries
    # Listing the invariants takes a second, because it builds every scope.
    spelled = {each.lower(): each for each in by_name.known_names()}
    if wanted.lower() in spelled:
        return by_name.explanation_of(spelled[wanted.lower()]), []
    if entries := entries_of(wanted, [PROOF]):
        return None, entries
    if ":" in wanted and scope_named(wanted.lower().partition(":")[0]):
        raise CommandError(no_such_scope(wanted.lower()))
    catalogues = (*SPEC_RULES, *catalogues_for(wanted), PROOF)
    listed = (name for catalogue in catalogues for name in catalogue.names())
    known = dict.fromkeys([*listed, *spelled.values()])
    if (same := matches_ignoring_zeros(wanted, known)) and same[0].lower() != wanted.lower():
        return look_up(same[0])
    if entries := searched_entries(wanted):
        return None, entries
    said = unknown("id", wanted, known)
    hint = "" if "did you mean" in said else ", nor such a text in the manual or the specification"
    raise CommandError(said + hint)


def entry_json(entry: IdEntry) -> dict[str, object]:
    """Return one meaning of an id as a JSON object."""
    facts = [{"what": what, "said": said} for what, said in entry.facts]
    return {"kind": entry.kind, "name": entry.name, "facts": facts}


def explanation_texts(
    found: Explanation | None, told: DisplayedRun, entries: Sequence[IdEntry]
) -> Iterator[str]:
    """Yield the explanation of each meaning of an id: tables on a terminal, else plain text."""
    described = [(entry.heading, *_facts_and_story(entry)) for entry in entries]
    if found and (verdicts := tuple(verdict_facts(found.name))):
        # Whether a guarantee holds matters more than the long example of a violation.
        described.insert(0, (f"{found.name} (guarantee)", verdicts, []))
        found = replace(found, facts=tuple(fact for fact in found.facts if fact not in verdicts))
    if not is_terminal():
        for heading, facts, story in described:
            yield "\n".join([*plain_facts(heading, facts), *story])
        yield from ["\n".join(stories.plain_lines(found, told))] if found else []
        return
    parts = [(rich_facts(heading, facts), story) for heading, facts, story in described]
    for pieces, story in [*parts, (stories.rich_explanation(found, told), [])] if found else parts:
        yield "\n".join([rendered(pieces), *story])


def _facts_and_story(entry: IdEntry) -> tuple[tuple[tuple[str, str], ...], list[str]]:
    from malachi_model.checker.explain.known_ids import facts_and_story  # noqa: PLC0415 - slow to import

    return facts_and_story(entry)
