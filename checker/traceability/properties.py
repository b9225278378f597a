"""Lists the invariants, liveness goals and tests that check each property in `properties.md`.

The properties are the specification's high-level guarantees, with ids such as `S6`.
"""

import ast
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Literal

from malachi_model.checker.invariants.bindings import all_invariants
from malachi_model.checker.model.scopes.scopes import SCOPES
from malachi_model.checker.report.common.endings import (
    exit_code_for_gaps,
)
from malachi_model.checker.report.lookup.citations import (
    ROOT,
    files_of_tests,
    is_checkout,
)
from malachi_model.checker.report.lookup.guarantees import verdict_facts
from malachi_model.checker.report.lookup.spec_lookup import properties
from malachi_model.checker.search.chosen_invariants import all_checks
from malachi_model.checker.search.model import Law, ProgressGoal
from malachi_model.checker.support.exits import CommandError, Exit
from malachi_model.checker.support.output import say
from malachi_model.spec.clauses import clauses

Kind = Literal["always", "step", "possible", "inevitable", "pinned"]
KINDS: tuple[Kind, ...] = ("always", "step", "possible", "inevitable", "pinned")
"""The kinds of checks that can cover a property of the specification.

In order: a state invariant, a step invariant, a goal that stays reachable, a goal that is always
reached in the end, and a test.
"""
NAMED = re.compile(r"\b[SP]\d+\b")


@dataclass(frozen=True, slots=True)
class Guarantee:
    """A property of the specification, with the checks that cover it."""

    name: str
    """The property's id, such as `S6`."""
    sentence: str
    by: Mapping[Kind, tuple[str, ...]] = field(default_factory=dict)
    """The names of the invariants, goals or tests that check the property, by kind of check."""

    @property
    def kinds(self) -> tuple[Kind, ...]:
        """The kinds of checks that cover this property, in the order of `KINDS`."""
        return tuple(kind for kind in KINDS if self.by.get(kind))

    def coverage_gaps(self) -> Iterator[str]:
        """Yield a message if the property has no check, or is about liveness and only tested."""
        if not self.kinds:
            yield f"{self.name}: nothing checks it"
        elif self.name.startswith("P") and self.kinds == ("pinned",):
            yield f"{self.name}: no invariant and no goal looks at a run, and only tests pin it"


def properties_with_checks(root: Path = ROOT) -> tuple[Guarantee, ...]:
    """Return each property with its checks. Only a checkout has the tests among them."""
    pinned = tests_by_property(files_of_tests(root) if is_checkout(root) else ())
    return tuple(
        Guarantee(
            name, sentence, {**checks_by_property().get(name, {}), "pinned": pinned.get(name, ())}
        )
        for name, sentence in properties().items()
    )


@cache
def checks_by_property() -> Mapping[str, Mapping[Kind, tuple[str, ...]]]:
    """Return, for each property of the specification, the invariants and goals that check it."""
    found: defaultdict[str, defaultdict[Kind, set[str]]] = defaultdict(lambda: defaultdict(set))
    for scope in SCOPES:
        for invariant in all_checks(scope.build()):
            for name in properties_checked_by(invariant.name, invariant.clause, invariant.sentence):
                found[name][kind_of(invariant)].add(invariant.name)
    return {
        name: {kind: tuple(sorted(invariants)) for kind, invariants in kinds.items()}
        for name, kinds in found.items()
    }


@cache
def properties_checked_by(invariant: str, rule_id: str, sentence: str) -> tuple[str, ...]:
    """Return the properties that an invariant's description cites, or else those of its rule."""
    function = all_invariants().get(invariant)
    if cited := NAMED.findall(f"{sentence} {function.__doc__ if function else ''}"):
        return tuple(cited)
    return next((each.properties for each in clauses() if each.id == rule_id), ())


def kind_of(invariant: object) -> Kind:
    """Return the kind of check that an invariant or a progress goal is."""
    if isinstance(invariant, ProgressGoal):
        return invariant.kind
    return "always" if isinstance(invariant, Law) else "step"


def tests_by_property(pages: Iterable[Path]) -> Mapping[str, tuple[str, ...]]:
    """Return, for each property, the tests whose docstrings name it."""
    found: defaultdict[str, list[str]] = defaultdict(list)
    for page in pages:
        source = page.read_text("utf-8-sig")
        for node in ast.walk(ast.parse(source)) if NAMED.search(source) else ():
            if isinstance(node, ast.FunctionDef) and node.name.startswith("test_"):
                for name in dict.fromkeys(NAMED.findall(ast.get_docstring(node) or "")):
                    found[name].append(f"{page.name}::{node.name}")
    return {name: tuple(tests) for name, tests in found.items()}


def as_text(kept: Iterable[Guarantee]) -> str:
    """Format the properties for a terminal, each followed by its verdicts and its checks."""
    lines: list[str] = []
    for each in kept:
        lines.append(f"{each.name} {each.sentence}")
        for protocol, text in verdict_facts(each.name):
            verdict, *details = text.splitlines()
            lines.append(f"  {protocol:<11}{verdict}")
            lines += [f"  {'':<11}{detail}" for detail in details]
        for kind in each.kinds:
            checks = each.by[kind]
            if kind == "pinned" and len(checks) > 1:
                checks = (f"{checks[0]} and {len(checks) - 1} more",)
            lines += [f"  {kind:<11}{name}" for name in checks]
    return "\n".join(lines)


def report_properties(wanted: Sequence[str], form: str) -> Exit:
    """Print the checks of the named properties, or of all; fail if one is not checked enough."""
    if form != "text":
        raise CommandError("--properties has only the format text")
    kept = properties_with_checks()
    names = {name.upper() for name in wanted}
    unknown = sorted(names - {each.name for each in kept})
    if unknown:
        raise CommandError(f"{unknown[0]} is not a property: they are S1 to S38 and P1 to P10")
    chosen = [each for each in kept if not names or each.name in names]
    missing = [gap for each in chosen for gap in each.coverage_gaps()]
    say("\n".join([as_text(chosen), *missing]))
    return exit_code_for_gaps(missing, len(chosen), "statement")
