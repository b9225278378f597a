"""Writes the README's table of the machine's invariants, and the page with each cell's commands."""

import inspect
import re
from pathlib import Path

from malachi_model.checker.support.wording import listed
from malachi_model.reference.machine.state import REPLICAS
from tests.support.pages.machine_verdicts import INVARIANTS, SCOPE_NAMES, budgets, verdict_on

HERE = Path(__file__).parent
PAGE = "docs/reference/verdicts.md"
TABLE = re.compile(r"(?m)^\| invariant .*\n(?:\|.*\n)+")
OF_SHORT_SET = {"acknowledged_is_durable", "consumer_catches_up", "new_consumer_catches_up"}
"""The invariants that `short-set` violates with three replicas too. The machine lacks its fault."""


def sentence_of(invariant):
    """Return the first paragraph of an invariant's docstring."""
    return " ".join(inspect.getdoc(INVARIANTS[invariant]).partition("\n\n")[0].split())


def violated_with(counts):
    """Say with which numbers of replicas an invariant is violated."""
    noun = "replica" if counts == [1] else "replicas"
    return f"violated with {listed([*map(str, counts)], 'or')} {noun}"


def cell_text(verdict):
    """Return a verdict as the README gives it."""
    if verdict.held is None:
        return "violated"
    if verdict.violations:
        return f"{violated_with(sorted(verdict.violations))}, held with {REPLICAS}"
    return "held"


def readme():
    """Return the text of the README, with the table as the results are now."""
    rows = [["invariant", *SCOPE_NAMES], ["---"] * (len(SCOPE_NAMES) + 1)]
    for name in INVARIANTS:
        cells = (cell_text(verdict_on(name, protocol, budgets())) for protocol in SCOPE_NAMES)
        rows.append([f"{sentence_of(name)} ([commands]({PAGE}#{name}))", *cells])
        if name in OF_SHORT_SET:
            rows[-1][-1] += " only because the machine lacks `short-set`"
    table = "".join(f"| {' | '.join(row)} |\n" for row in rows)
    before, after = TABLE.split((HERE.parents[2] / "README.md").read_text("utf-8"))
    return before + table + after


def results_of(verdict):
    """Yield the searches behind a verdict, each after its result in words."""
    for replicas, found in sorted(verdict.violations.items()):
        yield violated_with([replicas]), found
    if verdict.held:
        yield f"held in {verdict.held.states:,} states", verdict.held
        yield "catches a seeded defect", verdict.seeded


def section_of(invariant):
    """Return the commands of one row."""
    lines = [f"### {invariant}", "", sentence_of(invariant), ""]
    lines += ["| protocol | result | command |", "| --- | --- | --- |"]
    for protocol in SCOPE_NAMES:
        for words, found in results_of(verdict_on(invariant, protocol, budgets())):
            lines.append(f"| {protocol} | {words} | `{found.command}` |")
    return "\n".join(lines)


def page():
    """Return the text of `PAGE`."""
    template = (HERE / "verdicts.md.in").read_text("utf-8")
    return template.format(
        sections="\n\n".join(map(section_of, INVARIANTS)),
        budgets="\n".join(f"- `{budget}`" for budget in budgets()),
    )
