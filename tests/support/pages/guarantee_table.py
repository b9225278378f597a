"""Derives a verdict for each guarantee and protocol, and writes them as a page and as JSON."""

import json
import tomllib
from dataclasses import asdict, replace
from functools import cache
from pathlib import Path

from malachi_model.checker.commands.core.shared.protocols import DOCUMENTED, REPAIRED, TARGET, TODAY
from malachi_model.checker.model.malachi.bugs.bugs import BUGS
from malachi_model.checker.report.lookup.guarantees import Cell
from malachi_model.checker.report.lookup.spec_lookup import properties
from malachi_model.checker.report.malachi.bugs.explanations import searched_invariants
from malachi_model.checker.tools.traceability.properties import properties_checked_by
from tests.support.pages.guarantee_evidence import RUNS, collect, proved_protocols

HERE = Path(__file__).parent
ROWS = tomllib.loads((HERE / "guarantee_rows.toml").read_text("utf-8"))
COLUMNS = (DOCUMENTED, TODAY, REPAIRED, TARGET)


def ranked(bugs):
    """Return the names of bugs in the order of `findings`, and then those that Malachi lacks."""
    return [bug for bug in BUGS if bug in bugs] + sorted({*bugs} - BUGS.keys())


def cell_of(protocol, evidence, wider=(), proved_if=""):
    """Return the weakest verdict among the invariants of a row, given the evidence by invariant.

    The invariants in `wider` demand more than the row says, so their violation decides nothing.
    """
    violations = {}
    suspects = set()
    for invariant, found in evidence.items():
        suspects |= {*found.suspects, *found.violations}
        if invariant not in wider:
            violations = found.violations | violations
    if bugs := ranked(violations):
        others = ranked(suspects - {*bugs})
        return Cell("violated", bugs=bugs, suspects=others, command=violations[bugs[0]])
    if bugs := ranked(suspects):
        return Cell("undecided", suspects=bugs)
    if proved_if:
        return Cell("proved", proved_if, command=f"prove{protocol.options}")
    if all(found.is_replaced for found in evidence.values()):
        return Cell("not applicable")
    return tested_cell(protocol, evidence.values())


def tested_cell(protocol, evidence):
    """Return the verdict on invariants that nothing has violated."""
    tested = [found for found in evidence if found.scopes or found.is_sampled]
    if not tested:
        return Cell("no result")
    limit = "in part" if len(tested) < len(evidence) else ""
    if all(found.scopes for found in tested):
        return Cell("searched", limit, command=f"check -v {tested[0].scopes[-1]}")
    return Cell("sampled", limit, command=f"simulate{protocol.options} --runs {RUNS}")


def invariants_of(row):
    """Return the invariants that check a row in Malachi's three protocols."""
    if row in ROWS["guarantees"]:
        return [row]
    return [
        name
        for name, invariant in searched_invariants().items()
        if row in properties_checked_by(name, invariant.rule_id, invariant.sentence)
    ]


def evidence_for(row, protocol, evidence):
    """Return the evidence on each invariant that checks a row in a protocol."""
    if protocol != TARGET:
        return {name: evidence[protocol, name] for name in invariants_of(row)}
    found = {name: evidence[protocol, name] for name in ROWS["target"].get(row, ())}
    for name in found.keys() - ROWS["exercised_in_target_scopes"]:
        found[name] = replace(found[name], scopes=[])
    return found


@cache
def derived_table():
    """Return the cells by row and protocol, as the results are now."""
    evidence = collect()
    proved = proved_protocols()
    table = {}
    for row in (*ROWS["guarantees"], *properties()):
        table[row] = {}
        for protocol in COLUMNS:
            is_proved = protocol in proved and row in ROWS["theorem"]["rows"]
            table[row][protocol.name] = cell_of(
                protocol,
                evidence_for(row, protocol, evidence),
                wider=ROWS["wider"].get(row, ()),
                proved_if=ROWS["theorem"][protocol.name] if is_proved else "",
            )
    return table


def record():
    """Return the text of `guarantees.json`."""
    rows = {}
    for name, cells in derived_table().items():
        rows[name] = {
            protocol: {key: value for key, value in asdict(cell).items() if value}
            for protocol, cell in cells.items()
        }
    return json.dumps(rows, indent=1) + "\n"


def table_text(sentences):
    """Return the rows with these names and sentences as a Markdown table."""
    rows = [["what should hold", *(each.name for each in COLUMNS)], ["---"] * (len(COLUMNS) + 1)]
    for name, sentence in sentences.items():
        cells = (cell.text(most_bugs=1) for cell in derived_table()[name].values())
        rows.append([f"`{name}`: {sentence}", *cells])
    return "\n".join(f"| {' | '.join(row)} |" for row in rows)


def page():
    """Return the text of `docs/reference/guarantees.md`."""
    template = (HERE / "guarantees.md.in").read_text("utf-8")
    return template.format(
        runs=RUNS, guarantees=table_text(ROWS["guarantees"]), properties=table_text(properties())
    )
