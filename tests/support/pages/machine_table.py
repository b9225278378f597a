"""Writes the page with the table of the machine's invariants, and each cell's commands."""

import inspect
from pathlib import Path

from malachi_model.checker.model.scopes.scopes import scope_named
from malachi_model.reference.machine.state import REPLICAS
from tests.support.pages.machine_verdicts import (
    INVARIANTS,
    LIVENESS,
    SCOPE_NAMES,
    budgets,
    is_judged_in,
    verdict_on,
)

HERE = Path(__file__).parent
PAGE = "docs/reference/verdicts.md"
NUMBERS = ("no", "one", "two", "three", "four", "five")
REPLACED = (
    *("consumer_catches_up", "produce_succeeds", "owed_roll_blocks_nothing"),
    *("sealed_records_are_held", "new_record_is_read"),
)
"""The invariants at rest that have only commands. In the table, liveness takes their place."""
ROWS = [name for name in INVARIANTS if name not in REPLACED]


def sentence_of(invariant):
    """Return the first paragraph of an invariant's docstring."""
    return " ".join(inspect.getdoc(INVARIANTS[invariant]).partition("\n\n")[0].split())


def cell_text(verdict):
    """Return a verdict as the table gives it."""
    return "violated" if verdict.violation else "held"


def extent_of(invariant):
    """Say how many replicas and faults the budgets have that judge an invariant."""
    scopes = map(SCOPE_NAMES["repaired"].format, budgets())
    judging = [scope_named(it).machine for it in scopes if is_judged_in(it, invariant)]
    replicas = sorted({it.constants.get("replicas", REPLICAS) for it in judging})
    stops, pauses = (max(it.budget.get(word, 0) for it in judging) for word in ("stop", "pause"))
    return (
        f"a segment has {' or '.join(NUMBERS[it] for it in replicas)} replicas,"
        f" {_brokers(stops, 'stop')}, and {_brokers(pauses, 'pause')}"
    )


def _brokers(most, verb):
    limit = "at most " * bool(most) + NUMBERS[most]
    return f"{limit} brokers {verb}" if most > 1 else f"{limit} broker {verb}s"


def coverage():
    """Return the paragraph on what the table covers."""
    live = [name for name in ROWS if name in LIVENESS]
    assert ROWS[-len(live) :] == live, "the rows of liveness come last"
    of_safety = {extent_of(name) for name in ROWS if name not in live}
    of_liveness = {*map(extent_of, live)}
    assert len(of_safety) == len(of_liveness) == 1, "the rows of a kind need alike budgets"
    return (
        f"In those budgets, {min(of_safety)}. The last {NUMBERS[len(live)]} rows cover less:"
        f" [the timers are fair](../../spec/machine.md#liveness), {min(of_liveness)}."
    )


def table():
    """Return the verdict on each main invariant in each protocol."""
    rows = [["invariant", *SCOPE_NAMES], ["---"] * (len(SCOPE_NAMES) + 1)]
    for name in ROWS:
        cells = (cell_text(verdict_on(name, protocol, budgets())) for protocol in SCOPE_NAMES)
        rows.append([f"{sentence_of(name)} ([commands](#{name}))", *cells])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def results_of(verdict):
    """Yield the searches behind a verdict, each after its result in words."""
    if verdict.violation:
        yield "violated", verdict.violation
    if verdict.held:
        yield f"held in {verdict.held.states:,} states", verdict.held
        yield "catches a seeded defect", verdict.seeded


def section_of(invariant):
    """Return the commands of one row."""
    lines = [f"### {invariant}", ""]
    if invariant not in ROWS:
        lines += [sentence_of(invariant), ""]
    lines += ["| protocol | result | command |", "| --- | --- | --- |"]
    for protocol in SCOPE_NAMES:
        for words, found in results_of(verdict_on(invariant, protocol, budgets())):
            lines.append(f"| {protocol} | {words} | `{found.command}` |")
    return "\n".join(lines)


def page():
    """Return the text of `PAGE`."""
    template = (HERE / "verdicts.md.in").read_text("utf-8")
    return template.format(
        coverage=coverage(),
        table=table(),
        sections="\n\n".join(map(section_of, INVARIANTS)),
    )
