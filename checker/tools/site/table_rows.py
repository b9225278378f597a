"""The rows of the site's tables: traceability, scopes, deviations, names and results."""

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from importlib.resources import files
from pathlib import Path

from malachi_model.checker.conform.frontend.reports import event_stream
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenarios
from malachi_model.checker.model.scopes.scopes import ALL_SCOPES
from malachi_model.checker.report.lookup.spec_lookup import find, names
from malachi_model.checker.tools.traceability.rule_links import SpecRuleRow, row_cells
from malachi_model.spec.clauses import clauses


@dataclass(frozen=True, slots=True)
class TableRow:
    """A row of a table on the site, whose title may be a link."""

    title: str
    cells: tuple[tuple[str, ...], ...]
    id: str = ""
    link: str = ""


def traceability_rows(table: Sequence[SpecRuleRow]) -> Iterator[TableRow]:
    """Yield a table row for each rule, with its code, tests, invariants and defects."""
    for row in table:
        title, *columns = row_cells(row)
        link = f"{row.spec_rule.page}.html#{row.spec_rule.id}"
        yield TableRow(title, tuple(columns), row.spec_rule.id, link)


def scope_rows() -> Iterator[TableRow]:
    """Yield a table row for each scope, with its size and verdict.

    A size is recorded only if a complete search found that every invariant holds.
    """
    for scope in ALL_SCOPES:
        size = scope.size
        numbers = ("-",) * 3 if size is None else (size.states, size.transitions, size.depth)
        shown = tuple((f"{each:,}" if isinstance(each, int) else each,) for each in numbers)
        verdict = "not searched completely" if size is None else "every invariant holds"
        verdict = (
            ("not recorded, because the scope has arbitrary message loss, delay and duplication")
            if scope.is_uncut
            else verdict
        )
        verdict += f" except for {', '.join(scope.findings)}" if scope.findings else ""
        verdict += f", in the mode {scope.mode}" if scope.mode else ""
        link = f"explorer/index.html#{scope.name}"
        yield TableRow(scope.name, ((scope.sentence,), *shown, (verdict,)), scope.name, link)


def deviation_rows() -> Iterator[TableRow]:
    """Yield a table row for each known difference between Malachi and the specification."""
    text = files("malachi_model.checker.model.cases").joinpath("deviations.json").read_text("utf-8")
    for each in json.loads(text)["deviations"]:
        yield TableRow(each["name"], ((each["clause"],), (each["reason"],), (each["call"],)))


def name_rows() -> Iterator[TableRow]:
    """Yield a table row for each name in the specification, with the rules that mention it."""
    for name in names():
        found = find(name)
        if found.kind == "page":
            page = "protocol" if name == "index" else name
            yield TableRow(name, (("a page",),), name, f"{page}.html")
            continue
        first = found.clauses[0] if found.clauses else None
        link = "" if first is None else f"{first.page}.html#{first.id}"
        said = tuple(f"{spec_rule.id} {spec_rule.title}" for spec_rule in found.clauses)
        said = (found.text.replace("*", ""), *said) if found.kind == "noun" else said
        yield TableRow(name, (said,), name, link)


FEW = 3
"""The most scenarios that a table cell lists by name."""


def read_runs(files: Sequence[Path]) -> dict[str, event_stream.RunEvents]:
    """Read conformance runs by implementation name; a repeated name gets its file name appended."""
    found: dict[str, event_stream.RunEvents] = {}
    for file in files:
        stream = event_stream.read_events(file)
        name = stream.implementation
        found[f"{name} ({file.stem})" if name in found else name] = stream
    return found


def result_rows(runs: Sequence[event_stream.RunEvents]) -> Iterator[TableRow]:
    """Yield a table row for each tested rule, with a cell for each implementation in `runs`."""
    about: dict[str, set[str]] = {}
    for scenario in shipped_scenarios():
        for name in scenario.rule_ids:
            about.setdefault(name, set()).add(scenario.id)
    for spec_rule in clauses():
        told = [
            tuple(_result_cell_lines(run, spec_rule.id, about.get(spec_rule.id, set())))
            for run in runs
        ]
        if any(cell != ("not tested",) for cell in told):
            link = f"{spec_rule.page}.html#{spec_rule.id}"
            yield TableRow(f"{spec_rule.id} {spec_rule.title}", tuple(told), spec_rule.id, link)


def _result_cell_lines(
    run: event_stream.RunEvents, rule_id: str, scenarios: set[str]
) -> Iterator[str]:
    """Yield the lines of the table cell for one rule in one implementation's conformance run.

    A failed scenario is shown if the failure names the rule. A passed scenario is counted if it
    tests the rule.
    """
    failed = [each for each in run.results.values() if each.get("clause") == rule_id]
    passes = (each for each in run.results.values() if each["outcome"] == "pass")
    passed = [each for each in passes if each["id"] in scenarios]
    if failed:
        yield f"fails in {len(failed)} of {len(failed) + len(passed)}:"
        yield from (str(each["id"]) for each in failed[:FEW])
        if len(failed) > FEW:
            yield f"and {len(failed) - FEW} more"
    elif passed:
        yield f"passes in {len(passed)}"
    else:
        yield "not tested"
