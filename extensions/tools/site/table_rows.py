"""The rows of the site's tables: scopes, names and results."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from malachi_model.checker.conform.frontend.formats import event_stream
from malachi_model.checker.conform.frontend.scenarios.scenarios import shipped_scenarios
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.scopes.naming import tolerated_counterexamples
from malachi_model.checker.report.lookup.spec_lookup import find, names
from malachi_model.checker.report.malachi.runs.known_causes import causes_text
from malachi_model.spec.clauses import clauses


@dataclass(frozen=True, slots=True)
class TableRow:
    """A row of a table on the site, whose title may be a link."""

    title: str
    cells: tuple[tuple[str, ...], ...]
    id: str = ""
    link: str = ""


def scope_row(scope: Scope) -> TableRow:
    """Return the table row of a scope, with its size and verdict.

    A size is recorded only if a complete search found no new violation.
    """
    verdict, lines = "not searched completely", list[str]()
    if size := scope.size:
        verdict = (
            "no new violation" if tolerated_counterexamples(scope.name) else "every invariant holds"
        )
        lines = [
            f"{size.states:,} states",
            f"{size.transitions:,} transitions",
            f"depth {size.depth:,}",
        ]
    elif scope.machine and scope.level:
        verdict = "not recorded, because its search does not count all the states that it covers"
    if scope.is_uncut:
        verdict = (
            "not recorded, because the scope has arbitrary message loss, delay and duplication"
        )
    verdict += f"; known violations by {causes_text(scope.findings)}" if scope.findings else ""
    verdict += f", in the mode {scope.mode}" if scope.mode else ""
    numbers = tuple(line.replace(" ", "\N{NO-BREAK SPACE}") for line in lines)
    cells = (scope.sentence, f"Verdict: {verdict}."), numbers
    return TableRow(scope.name, cells, scope.name, f"explorer/index.html#{scope.name}")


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
    scenarios = list(shipped_scenarios())
    for spec_rule in clauses():
        about = {scenario.id for scenario in scenarios if spec_rule.id in scenario.rule_ids}
        told = [tuple(_result_cell_lines(run, spec_rule.id, about)) for run in runs]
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
