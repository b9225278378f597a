"""Writes the README's table of the machine's invariants, and the page with each cell's commands."""

import inspect
import re
from pathlib import Path

from tests.support.pages.machine_verdicts import INVARIANTS, SCOPE_NAMES, budgets, verdict_on

HERE = Path(__file__).parent
PAGE = "docs/reference/verdicts.md"
TABLE = re.compile(r"(?m)^\| invariant .*\n(?:\|.*\n)+")
REPLACED = ("consumer_catches_up", "produce_succeeds", "owed_roll_blocks_nothing")
"""The invariants at rest that only the page has. In the README, liveness takes their place."""
ROWS = [name for name in INVARIANTS if name not in REPLACED]


def sentence_of(invariant):
    """Return the first paragraph of an invariant's docstring."""
    return " ".join(inspect.getdoc(INVARIANTS[invariant]).partition("\n\n")[0].split())


def cell_text(verdict):
    """Return a verdict as the README gives it."""
    return "violated" if verdict.violation else "held"


def readme():
    """Return the text of the README, with the table as the results are now."""
    rows = [["invariant", *SCOPE_NAMES], ["---"] * (len(SCOPE_NAMES) + 1)]
    for name in ROWS:
        cells = (cell_text(verdict_on(name, protocol, budgets())) for protocol in SCOPE_NAMES)
        rows.append([f"{sentence_of(name)} ([commands]({PAGE}#{name}))", *cells])
    table = "".join(f"| {' | '.join(row)} |\n" for row in rows)
    before, after = TABLE.split((HERE.parents[2] / "README.md").read_text("utf-8"))
    return before + table + after


def results_of(verdict):
    """Yield the searches behind a verdict, each after its result in words."""
    if verdict.violation:
        yield "violated", verdict.violation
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
