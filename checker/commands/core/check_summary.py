"""The summary of `check`: which known holes occurred, and what was not searched or decided."""

from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from malachi_model.checker.commands.core.check_report import Searched, names_line, why_undetermined
from malachi_model.checker.model.calls.repairs import REPAIRS
from malachi_model.checker.model.findings.holes import CAUSES, Hole
from malachi_model.checker.model.scopes.naming import parse_name
from malachi_model.checker.support.wording import counted
from malachi_model.spec.laws import harm, producing

if TYPE_CHECKING:
    from malachi_model.checker.report.expectations import DefectsAndFindings

LOSSES = frozenset(
    each.__name__
    for each in (
        harm.no_acknowledged_record_is_lost,
        harm.no_acknowledged_record_is_hidden,
        producing.acknowledged_records_lie_below_the_edge,
    )
)
"""The invariants that break only if an acknowledged record is lost, or hidden from consumers."""

Breaches = set[tuple[str, str]]
"""Known violations, as pairs of an invariant and the hole or finding that breaks it."""


def known_violations(searched: Searched, expected: "DefectsAndFindings | None" = None) -> Breaches:
    """Return the known violations that occurred in the scopes, or in the searches for findings."""
    laws = (law for _, report in searched for law in report.laws)
    found = {(law.name, name) for law in laws for name in law.but_for}
    findings = () if expected is None else expected.findings.caught
    return found | {(each.caught_by, each.record.name) for each in findings if each.caught_by}


def holes_causing(breaches: Breaches) -> list[Hole]:
    """Return the holes that cause some of these violations, the most important first."""
    names = {name for _, name in breaches}
    return [hole for hole in CAUSES if names & {hole.name, *hole.variants}]


def holes_phrase(searched: Searched, expected: "DefectsAndFindings | None") -> str:
    """Return a phrase such as ` apart from 2 known holes`; an empty string if no hole occurred."""
    holes = holes_causing(known_violations(searched, expected))
    return f" apart from {counted(len(holes), 'known hole')}" if holes else ""


def passed_lines(
    searched: Searched, expected: "DefectsAndFindings | None", sampled: Sequence[str] = ()
) -> Iterator[str]:
    """Yield the summary of a check that passed; `sampled` are the lines on its random runs."""
    breaches = known_violations(searched, expected)
    holes = holes_causing(breaches)
    losing = holes_causing({(law, name) for law, name in breaches if law in LOSSES})
    if holes:
        reached = f"{len(holes)} of the {len(CAUSES)} known ones"
        is_partial = searched and all(parse_name(scope.name).repairs for scope, _ in searched)
        which = "With only some repairs" if is_partial else "Without repairs"
        yield f"{which}, the protocol has holes: this run reached {reached}."
    if losing:
        which = "It" if len(holes) == 1 else f"At least {len(losing)} of them"
        yield f"{which} lost acknowledged records, or hid them from consumers."
    if holes and searched:
        yield "Outside the known holes, no invariant breaks in any scope that was searched."
    yield from _repaired_lines(searched)
    if of_target := [report for scope, report in searched if scope.is_target]:
        states = counted(sum(report.states for report in of_target), "state")
        yield f"The target protocol holds in {counted(len(of_target), 'scope')} ({states})."
    yield from sampled
    if expected is not None:
        if defects := len(expected.defects.caught):
            yield f"Seeded defects (bugs put in to test the check): {defects} of {defects} caught."
        if findings := len(expected.findings.caught):
            yield f"Findings (runs that show a known flaw): {findings} of {findings} reproduced."
    if holes:
        names, variants = {name for _, name in breaches}, (losing or holes)[0].variants
        example = next((each for each in variants if each in names), next(iter(variants)))
        yield "The holes and their repairs:  malachi-model findings"
        yield f"The shortest run of one:      malachi-model explain {example}"


def _repaired_lines(searched: Searched) -> Iterator[str]:
    """Yield a summary of the searches of the repaired protocol, if there were any."""
    repaired = [each for each in searched if parse_name(each[0].name).repairs == REPAIRS.keys()]
    if left := holes_causing(known_violations(repaired)):
        yield names_line("The repaired protocol still has holes: ", [each.name for each in left])
    elif repaired:
        states = counted(sum(report.states for _, report in repaired), "state")
        scopes = counted(len(repaired), "scope")
        yield f"The repaired protocol holds, with no hole, in {scopes} ({states})."


def undecided_lines(searched: Searched) -> Iterator[str]:
    """Yield a line for each reason why searches gave no verdict, with the names of their scopes."""
    scopes: dict[str, list[str]] = {}
    for scope, report in searched:
        if report.stopped_by is not None:
            scopes.setdefault(f"stopped by {report.stopped_by}", []).append(scope.name)
        elif (reason := why_undetermined(report)) is not None:
            scopes.setdefault(f"undecided, as {reason}", []).append(scope.name)
    return (names_line(f"{reason}: ", names) for reason, names in scopes.items())


def not_searched_lines(names: Mapping[str, Sequence[str]]) -> Iterator[str]:
    """Yield a line for each kind in `names`, such as scopes, listing those not searched."""
    return (names_line(f"{kind} not searched: ", some) for kind, some in names.items())
