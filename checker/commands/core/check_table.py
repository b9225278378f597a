"""The end of the report of `check`: a table with a row for each protocol, and the verdict."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from malachi_model.checker.commands.core import check_report, check_summary
from malachi_model.checker.commands.core.check_report import Searched, names_line
from malachi_model.checker.commands.core.check_state import CheckState
from malachi_model.checker.commands.core.protocols import (
    DOCUMENTED,
    REPAIRED,
    TARGET,
    Protocol,
    protocol_of,
)
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.search.report import SAMPLED_COORDINATOR
from malachi_model.checker.support.exits import Exit
from malachi_model.checker.support.wording import counted

LABELS = {
    DOCUMENTED: "documented (Malachi today)",
    REPAIRED: "repaired (with our fixes)",
    TARGET: "target (our redesign)",
}
"""The name of each protocol in the table, in the order in which a check takes them."""
VIOLATED, CHANGED, UNFINISHED = "VIOLATES an invariant", "differs from the baseline", "unfinished"
UNDECIDED, KNOWN_BUGS, CLEAN = "undecided", "only known bugs", "no violation found"
EDIT_RESULTS = {
    "changed": "edited, no new violation found",
    "not exercised": UNDECIDED,
    "unfinished": UNFINISHED,
    "broken": UNFINISHED,  # by another protocol, which has ended the check
}
"""The result of an edited protocol that has violated nothing, for each outcome of the edit."""
VERDICTS = {
    "changed": "FAIL (changed): no new violation was found, but some results have changed.",
    "not exercised": "UNDECIDED (not exercised): no run reached some of the edited code.",
    "unfinished": "UNDECIDED (unfinished): the check stopped early, with no new violation so far.",
    "undetermined": "UNDECIDED (undetermined): the check could not show all that it had to.",
    "broken": "FAIL (broken): the rules or the invariants are not deterministic.",
}
"""The verdicts of a check that has not passed, and has no counterexample."""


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
    return [*LABELS, protocol].index(protocol)


def row_protocol(scope: Scope, checked: Sequence[Protocol]) -> Protocol:
    """Return the protocol in whose row a scope counts.

    A scope with only some repairs still has known bugs, so it counts as the documented protocol.
    """
    if len(checked) == 1:
        return checked[0]
    return protocol if (protocol := protocol_of(scope)) in LABELS else DOCUMENTED


def result_of(searched: Searched, *, are_runs_whole: bool, has_known_bugs: bool) -> str:
    """Return the result of one protocol's searches, given how its random runs have ended."""
    if any(report.trace for _, report in searched):
        return VIOLATED
    if any(check_report.display_verdict(*each) == "changed" for each in searched):
        return CHANGED
    if not are_runs_whole or any(report.stopped_by for _, report in searched):
        return UNFINISHED
    if any(check_report.why_undetermined(report) for _, report in searched):
        return UNDECIDED
    return KNOWN_BUGS if has_known_bugs or check_summary.known_violations(searched) else CLEAN


def rows_of(run: CheckState, skipped: Sequence[Scope]) -> Iterator[Row]:
    """Yield a row for each protocol of which the check had something to do."""
    for protocol in run.protocols if len(run.protocols) == 1 else LABELS:
        searched = [it for it in run.reports if row_protocol(it[0], run.protocols) == protocol]
        is_cut_short = any(row_protocol(it, run.protocols) == protocol for it in skipped)
        campaigns = [it for it in run.campaigns.campaigns if it.protocol == protocol]
        if not (searched or is_cut_short or campaigns):
            continue
        tallies = [tally for campaign in campaigns for tally in campaign.ended_tallies()]
        runs = sum(tally.runs for tally in tallies)
        result = result_of(
            searched,
            are_runs_whole=not is_cut_short and runs == sum(len(it.seeds) for it in campaigns),
            has_known_bugs=any(tally.holes for tally in tallies),
        )
        if any(tally.failing is not None for tally in tallies):
            result = VIOLATED
        elif result in {KNOWN_BUGS, CLEAN}:
            result = _result_of_other_checks(run, protocol) or result
        if protocol == DOCUMENTED and result in {KNOWN_BUGS, CLEAN}:
            result = _with_harm(run, searched, result)
        whole = sum(not (it.stopped_by or it.trace) for _, it in searched)
        guided = run.edit_check.runs if run.edit_check else ()
        guided_runs = sum(it.near.tally.runs for it in guided if it.protocol == protocol)
        yield Row(protocol, result, whole, runs, guided_runs)


def _result_of_other_checks(run: CheckState, protocol: Protocol) -> str | None:
    """Return what the check of an edit or the self-test holds against a protocol, if anything."""
    is_edited = run.edit_check and any(it.protocol == protocol for it in run.edit_check.runs)
    if is_edited and run.edit_outcome in EDIT_RESULTS:
        return EDIT_RESULTS[run.edit_outcome]
    if protocol == TARGET and any(each.problem for each in run.target_defects):
        return CHANGED
    if protocol == DOCUMENTED and run.expected and Exit.BROKEN in run.expected.exits:
        return CHANGED
    return None


def _with_harm(run: CheckState, searched: Searched, result: str) -> str:
    """Return the documented protocol's result, which says so if its known bugs lost a record."""
    if not check_summary.losses(check_summary.known_violations(searched, run.expected)):
        return result
    from malachi_model.checker.model.findings.bugs import BUGS  # noqa: PLC0415 - slow to import

    return f"loses records: {len(BUGS)} known bugs, none new"


def table_lines(rows: Sequence[Row]) -> Iterator[str]:
    """Yield the table with its heading; nothing if there are no rows."""
    cells = [("protocol", "result", "exhaustive", "random")] if rows else []
    for protocol, result, scopes, runs, guided_runs in rows:
        label = LABELS.get(protocol, protocol.adjective)
        searched, sampled = counted(scopes, "scope"), counted(runs, "run")
        if result == VIOLATED:
            # The check may have stopped at the violation, and a bare 0 would seem to deny it.
            searched = searched if scopes else "none finished"
            sampled = (
                sampled if runs or not guided_runs else counted(guided_runs, "edit-guided run")
            )
        cells.append((label, result, searched, sampled))
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    for row in cells:
        aligned = zip(row, "<<>>", widths, strict=True)
        yield "  ".join(f"{cell:{side}{width}}" for cell, side, width in aligned)


def verdict_line(run: CheckState) -> str:
    """Return the verdict of the whole check, with the word for it that the manual uses."""
    if broken := check_report.broken_invariants(run.reports):
        return names_line("FAIL (broken): a run violates ", [each.law.name for each in broken])
    if run.display_verdict == "changed" and run.edit_check and run.edit_check.false_guarantee:
        return "FAIL (changed): no new violation was found, but a message breaks its guarantee."
    if run.display_verdict != "holds":
        return VERDICTS[run.display_verdict]
    if _has_known_bugs(run):
        return "PASS: nothing is broken apart from the known bugs."
    return "PASS: no invariant was violated."


def unchecked_lines(run: CheckState) -> Iterator[str]:
    """Yield what a check that has passed does not show, and where to read on."""
    others = "the other protocols, or " if len(run.protocols) == 1 else ""
    if run.campaigns.results:
        yield f"Not checked: {others}Malachi's own code. Larger clusters were only sampled."
    else:
        yield f"Not checked: larger clusters, or {others}Malachi's own code."
    if any(SAMPLED_COORDINATOR in report.sampled for _, report in run.reports):
        yield "In some of the target's scopes, what its coordinator does was only sampled."
    if not run.is_verbose:
        bugs = "`malachi-model findings` lists the bugs, and " if _has_known_bugs(run) else ""
        yield f"Next: {bugs}`malachi-model check -v` has the details."


def _has_known_bugs(run: CheckState) -> bool:
    in_runs = any(each.tally.holes for each in run.campaigns.results)
    return in_runs or bool(check_summary.known_violations(run.reports, run.expected))
