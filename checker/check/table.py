"""The table in the report of `check`, which has a row for each protocol."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from malachi_model.checker.check import summary
from malachi_model.checker.check.plan import Results
from malachi_model.checker.invariants import UNLISTED
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.protocols.protocols import (
    DOCUMENTED,
    REPAIRED,
    TODAY,
    Protocol,
    all_protocols,
    protocol_of,
    protocol_of_release,
)
from malachi_model.checker.report.searches import search_verdicts
from malachi_model.checker.report.searches.search_verdicts import Searched
from malachi_model.checker.support.wording import counted
from malachi_model.reference.releases import RELEASES

VIOLATED, CHANGED, UNFINISHED = "VIOLATES an invariant", "differs from the baseline", "unfinished"
UNDECIDED, KNOWN_BUGS, CLEAN = "undecided", "only known bugs", "no violation found"
UNLISTED_BUG = "an unlisted bug, which our fixes cure"
KNOWN_LIMITS = "has known limits, none new"
"""Stored runs, which a check does not play, violate guarantees even with all repairs."""
LOSS_IN_THE_MACHINE = "acknowledged_is_durable"
"""The machine's invariant that a lost record violates. An edit may remove it, so it is a name."""
UNITS = ("scope", "random run")
"""What the table counts."""
EDIT_RESULTS = {
    "changed": "edited, no new violation found",
    "not exercised": UNDECIDED,
    "not equivalent": UNDECIDED,
    "unfinished": UNFINISHED,
    "inherited": UNFINISHED,
    "broken": UNFINISHED,  # by another protocol, which has ended the check
}
"""The result of an edited protocol that has violated nothing, for each outcome of the edit."""


class Row(NamedTuple):
    """What a check has found in one protocol, and how much of it was searched."""

    protocol: Protocol
    result: str
    scopes: int
    runs: int
    guided_runs: int = 0
    """The runs that an edit has guided. They come first, and a violation there ends the check."""


def rank_of(protocol: Protocol) -> int:
    """Return the number of a protocol's row."""
    return [*_in_order(), protocol].index(protocol)


def row_protocol(scope: Scope, checked: Sequence[Protocol]) -> Protocol:
    """Return the protocol in whose row a scope counts.

    A scope with only some repairs still has known bugs, so it counts as the documented protocol.
    """
    if len(checked) == 1:
        return checked[0]
    return protocol if (protocol := protocol_of(scope)) in _in_order() else DOCUMENTED


def result_of(searched: Searched, *, are_runs_whole: bool, bugs_in_runs: set[str]) -> str:
    """Return the result of one protocol's searches, given how its random runs have ended."""
    if any(report.trace for _, report in searched):
        return VIOLATED
    if any(search_verdicts.display_verdict(*each) == "changed" for each in searched):
        return CHANGED
    if not are_runs_whole or any(report.stopped_by for _, report in searched):
        return UNFINISHED
    if any(search_verdicts.why_undetermined(report) for _, report in searched):
        return UNDECIDED
    causes = bugs_in_runs.union(*(report.but_for for _, report in searched))
    if UNLISTED in causes:
        return UNLISTED_BUG
    return KNOWN_BUGS if causes else CLEAN


def rows_of(results: Results) -> Iterator[Row]:
    """Yield a row for each protocol of which the check had something to do."""
    of_scopes = results.plan.protocols if len(results.plan.protocols) == 1 else _in_order()
    of_runs = (campaign.protocol for campaign in results.plan.campaigns.campaigns)
    for protocol in dict.fromkeys((*of_scopes, *of_runs)):
        searched = [
            it for it in results.reports if row_protocol(it[0], results.plan.protocols) == protocol
        ]
        is_cut_short = any(
            row_protocol(it, results.plan.protocols) == protocol for it in results.skipped
        )
        campaigns = [it for it in results.plan.campaigns.campaigns if it.protocol == protocol]
        if not (searched or is_cut_short or campaigns):
            continue
        tallies = [tally for campaign in campaigns for tally in campaign.ended_tallies()]
        runs = sum(tally.runs for tally in tallies)
        bugs_in_runs = {bug for tally in tallies for bug in tally.bugs}
        result = result_of(
            searched,
            are_runs_whole=not is_cut_short and runs == sum(it.size for it in campaigns),
            bugs_in_runs=bugs_in_runs,
        )
        if any(tally.failing is not None for tally in tallies):
            result = VIOLATED
        elif result in {UNLISTED_BUG, KNOWN_BUGS, CLEAN}:
            result = _result_of_other_checks(results, protocol) or result
        if (protocol == DOCUMENTED or protocol.release) and result in {KNOWN_BUGS, CLEAN}:
            result = _loss_result(results, protocol, searched, bugs_in_runs) or result
        if protocol == REPAIRED and result == CLEAN:
            result = KNOWN_LIMITS
        whole = sum(not (it.stopped_by or it.trace) for _, it in searched)
        guided_runs = sum(
            it.near.tally.runs for it in results.plan.guided if it.protocol == protocol
        )
        yield Row(protocol, result, whole, runs, guided_runs)


def _result_of_other_checks(results: Results, protocol: Protocol) -> str | None:
    """Return what the check of an edit or the self-test holds against a protocol, if anything."""
    is_edited = any(it.protocol == protocol for it in results.plan.guided)
    if is_edited and results.edit_outcome in EDIT_RESULTS:
        return EDIT_RESULTS[results.edit_outcome]
    if results.proof_verdict_of(protocol) == "refuted":
        return UNDECIDED
    if not protocol.is_of_malachi and any(each.problem for each in results.target_defects):
        return CHANGED
    if any(each.problem for each in results.caught if each.record.protocol == protocol.name):
        return CHANGED
    return None


def _loss_result(
    results: Results, protocol: Protocol, searched: Searched, bugs_in_runs: set[str]
) -> str | None:
    """Return a protocol's result if its known bugs have lost a record, and otherwise None."""
    expected = results.expected if protocol == DOCUMENTED else None
    violations = summary.known_violations(searched, expected)
    found_again = {it.caught_by for it in results.caught if it.record.protocol == protocol.name}
    if not (summary.losses(violations) or LOSS_IN_THE_MACHINE in found_again):
        return None
    # We count the bugs of Malachi's code, which has fixed some design flaws and added others.
    # A sample meets too few of them for the count to mean anything.
    if protocol != TODAY or results.plan.left_out.scopes or results.plan.left_out.runs:
        return "loses records: known bugs, none new"
    from malachi_model.checker.bugs.bugs import OPEN_BUGS  # noqa: PLC0415 - slow to import

    reproduced = OPEN_BUGS.keys() & (bugs_in_runs | {bug for _, bug in violations})
    modelled = sum(not bug.no_run for bug in OPEN_BUGS.values())
    return f"loses records: met {len(reproduced)} of {modelled} modelled bugs, none new"


def table_lines(rows: Sequence[Row]) -> Iterator[str]:
    """Yield the table with its heading; nothing if there are no rows."""
    cells = [("protocol", "result", "exhaustive", "random")] if rows else []
    for protocol, result, scopes, runs, guided_runs in rows:
        label = protocol.label or protocol.adjective
        searched, sampled = counted(scopes, "scope"), counted(runs, "run")
        if result == VIOLATED:
            # The check may have stopped at the violation, and a bare 0 would seem to deny it.
            searched = searched if scopes else "none finished"
            unit = "edit-guided run" if protocol.is_of_malachi else "compared run"
            sampled = sampled if runs or not guided_runs else counted(guided_runs, unit)
        cells.append((label, result, searched, sampled))
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    for row in cells:
        aligned = zip(row, "<<>>", widths, strict=True)
        yield "  ".join(f"{cell:{side}{width}}" for cell, side, width in aligned)


def _in_order() -> list[Protocol]:
    """Return the protocols of the table, in the order in which a check takes them."""
    releases = map(protocol_of_release, RELEASES)
    return [*dict.fromkeys((DOCUMENTED, *releases, *all_protocols()))]
