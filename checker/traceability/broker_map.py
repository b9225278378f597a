"""Leads from the API document of `Malachi.Broker` to our code and rules."""

import ast
import inspect
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

from malachi_model.checker.bugs.bugs import bug_name_of
from malachi_model.checker.calls.calls import CALL_OF_RULE, CALLS, Call
from malachi_model.checker.invariants.bindings import all_invariants
from malachi_model.checker.model.malachi.defects.defects import DEFECTS
from malachi_model.checker.model.malachi.defects.seeding import Defect
from malachi_model.checker.report.common.fact_tables import plain_facts
from malachi_model.checker.report.lookup.catalogues import (
    IdEntry,
    Story,
    docstring_facts,
    spec_rule_sentences,
)
from malachi_model.checker.report.lookup.citations import ID, SourcePlace, place_of
from malachi_model.checker.rules.rules import Rules
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.checker.traceability.machine_stories import stories_about
from malachi_model.reference import frontend, machine
from malachi_model.spec.clauses import Clause, clauses
from malachi_model.spec.premises import is_tempting

_LISTED = shipped_toml("malachi_model.spec", "statements.toml")
ISSUES: Mapping[str, Mapping[str, str]] = _LISTED["issues"]
"""The issues of Malachi that the document describes, by a name such as `#41`."""
OVERLOADS = {"domain_violations/2": "domain_violations_over"}
"""The calls that have another name here, because Python does not tell functions apart by arity."""


@cache
def _rules_that_list(function: str) -> tuple[Clause, ...]:
    return tuple(rule for rule in clauses() if function in rule.functions)


@cache
def _uses_in_machine() -> list[tuple[str, str]]:
    """Return each rule that a function of the machine names, with the place of that function."""
    folder = Path(machine.__file__).parent
    uses = []
    for path in sorted(folder.rglob("*.py"), key=lambda path: (len(path.parts), path)):
        file = f"reference/machine/{path.relative_to(folder).as_posix()}"
        for function in ast.parse(path.read_bytes()).body:
            if isinstance(function, ast.FunctionDef):
                uses += [
                    (node.attr, f"{file}:{function.lineno}: {function.name}")
                    for node in ast.walk(function)
                    if isinstance(node, ast.Attribute) and ast.unparse(node.value).endswith("rules")
                ]
    return list(dict.fromkeys(uses))


@dataclass(frozen=True, slots=True)
class DocumentedFunction:
    """One function of the document."""

    signature: str
    """Its name and arity in Elixir, such as `awaiting_fence?/5`."""

    @property
    def name(self) -> str:
        """Its name without the arity and without a question mark."""
        return self.signature.partition("/")[0].removesuffix("?")

    @property
    def name_in_spec(self) -> str:
        """The name under which rules and statements list it."""
        return f"is_{self.name}" if "?" in self.signature else self.name

    @property
    def call(self) -> Call:
        """The call of the reference that implements it."""
        return CALLS[OVERLOADS.get(self.signature, self.name)]

    def code(self) -> Callable[..., object]:
        """Return its function in the reference."""
        # The function of a call may only adapt its arguments for the wire.
        rule = next(rule for rule, call in CALL_OF_RULE.items() if call.name == self.name)
        # The checker reaches `open` only through the restart of a frontend.
        return frontend.open if self.name == "open" else getattr(Rules(), rule)

    def place(self) -> SourcePlace:
        """Return where the reference defines it."""
        place = place_of(self.code())
        assert place is not None, "the reference ships as source"
        return place

    def spec_rules(self) -> list[Clause]:
        """Return the rules that concern it."""
        return list(_rules_that_list(self.name_in_spec))

    def invariants(self) -> list[str]:
        """Return the names of the invariants that check one of its rules."""
        return [
            name
            for name, invariant in sorted(all_invariants().items())
            if self._is_cited_by(invariant) and not is_tempting(invariant)
        ]

    def defects(self) -> list[Defect]:
        """Return the seeded defects of it or of its rules."""
        return [
            defect
            for defect in DEFECTS
            if self._is_cited_by(defect.function)
            or any(CALL_OF_RULE.get(rule) is self.call for rule in defect.rule.split())
        ]

    def _is_cited_by(self, code: object) -> bool:
        cited = ID.findall(code.__doc__ or "")
        return any(rule.id in cited for rule in self.spec_rules())

    def callers_in_machine(self) -> list[str]:
        """Return the places of the machine's functions that call it directly."""
        return [place for rule, place in _uses_in_machine() if CALL_OF_RULE.get(rule) is self.call]

    def false_statements(self) -> list[Mapping[str, Any]]:
        """Return the entries of `statements.toml` on it that a counterexample refutes."""
        return [
            statement
            for statement in _LISTED["statement"]
            if statement["function"] == self.name_in_spec and statement["decision"] == "bug"
        ]


FUNCTIONS = tuple(map(DocumentedFunction, _LISTED["functions"]))
"""All functions, in the order of the document."""


def function_named(name: str) -> DocumentedFunction | None:
    """Return the function with a name such as `record_seal` or `Malachi.Broker.record_seal/5`."""
    plain = re.sub(r"^(malachi\.)?broker\.", "", name.lower())
    for function in FUNCTIONS:
        if plain in {function.call.name, function.signature, function.signature.partition("/")[0]}:
            return function
    return None


def issue_named(name: str) -> str | None:
    """Return the key in `ISSUES` for `#41`, `issue #41` or `issue 41`; None for other words."""
    key = re.sub(r"^issue +#?", "#", name.lower())
    return key if key in ISSUES else None


def call_facts(call: Call) -> Iterator[tuple[str, str]]:
    """Yield what a call does, its function's part of the map, and its form on the wire."""
    about, *cited = docstring_facts(call.function)
    yield about
    if function := function_named(call.name):
        yield from function_facts(function)
    yield from cited
    yield "arguments", ", ".join(call.arguments) or "none"
    yield "effects", ", ".join(call.effects) or "none"
    yield "profile", call.profile


def call_story(entry: IdEntry) -> Story:
    """Lay out a call for people: its code, the rules that the code cites, and then the rest."""
    if (function := function_named(entry.name)) is None:
        return entry.facts, []
    source = inspect.getsource(function.code())
    first = tuple(fact for fact in entry.facts if fact[0] in {"about", "in Malachi", "code"})
    own = [*spec_rule_sentences(dict.fromkeys(ID.findall(source)))]
    rest = [fact for fact in entry.facts if fact not in {*first, *own}]
    return first, ["", source, *plain_facts("Its rules", own), "", *plain_facts("Related", rest)]


def function_facts(function: DocumentedFunction) -> Iterator[tuple[str, str]]:
    """Yield a function's part of the map, as pairs of a label and a text."""
    yield "in Malachi", f"Malachi.Broker.{function.signature}"
    yield "code", function.place().text()
    yield from (("rule", f"{each.id}: {each.sentence}") for each in function.spec_rules())
    places = (place_of(all_invariants()[name]) for name in function.invariants())
    yield from (("invariant", place.text()) for place in places if place)
    yield from (("in the machine", place) for place in function.callers_in_machine())
    if defects := function.defects():
        yield "defects", ", ".join(defect.function.__name__ for defect in defects)
    for statement in function.false_statements():
        run = statement["counterexamples"][0]
        shown = f"The bug {bug_name_of(run)}: malachi-model explain {run}"
        yield "false", f"The document: {statement['says']}\nIn fact: {statement['why']}\n{shown}"
    for name, issue in ISSUES.items():
        if issue["function"] == function.signature:
            yield "issue", f"malachi-model explain '{name}'"


def issue_facts(name: str) -> Iterator[tuple[str, str]]:
    """Yield an issue's part of the map, as pairs of a label and a text."""
    issue = ISSUES[name]
    yield "function", issue["function"]
    yield "the bug", issue["bug"]
    yield "the race", f"malachi-model explain {issue['defect']}"
    yield "the guard", issue["guard"]
    yield "with it", f"malachi-model defects {issue['defect']} --harm"
    yield "without it", f"malachi-model defects {issue['unguarded']} --harm"
    for story in stories_about(f"issue {name}"):
        yield "in the machine", story.command
