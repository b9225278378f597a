"""The summary of `check`: what it has shown, and what was not searched or decided."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from malachi_model.checker.invariants import UNLISTED
from malachi_model.checker.model.scopes.counts import added_harm
from malachi_model.checker.protocols.protocols import TODAY, protocol_of
from malachi_model.checker.report.common.failures import MOST
from malachi_model.checker.report.malachi.runs.known_causes import UNLISTED_HARM
from malachi_model.checker.report.searches.failure_report import names_line
from malachi_model.checker.report.searches.search_verdicts import Searched, why_undetermined
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.search.report import SAMPLED_COORDINATOR
from malachi_model.checker.support.wording import counted
from malachi_model.reference.repair_table import REPAIRS

if TYPE_CHECKING:
    from malachi_model.checker.bugs.protocol_bugs import ProtocolBug
    from malachi_model.checker.report.malachi.bugs.expectations import ResultsByKind


LOSSES = frozenset(
    {
        "no_acknowledged_record_is_lost",
        "no_acknowledged_record_is_hidden",
        "acknowledged_records_lie_below_the_edge",
    }
)
"""The invariants that break only if an acknowledged record is lost, or hidden from consumers."""

PAST_BUGS_LIMIT = (
    "Only one run to each such state was judged, and none was followed past a violation of safety."
)

NUMBERED = {"defects": "seeded defects", "findings": "counterexamples of known bugs"}
"""The kinds of searches whose ids mean nothing to a reader. Only JSON and JUnit list those."""

Violations = set[tuple[str, str]]
"""Known violations, as pairs of an invariant and the bug or known counterexample that breaks it."""


def known_violations(searched: Searched, expected: ResultsByKind | None = None) -> Violations:
    """Return the known violations that occurred in the scopes,
    or in the searches for known counterexamples.
    """
    invariants = (invariant for _, report in searched for invariant in report.laws)
    found = {(invariant.name, name) for invariant in invariants for name in invariant.but_for}
    counterexamples = expected["findings"].caught if expected else ()
    return found | {
        (each.caught_by, each.record.name) for each in counterexamples if each.caught_by
    }


def bugs_causing(violations: Violations) -> list[ProtocolBug]:
    """Return the bugs that cause some of these violations, the most important first."""
    from malachi_model.checker.bugs.protocol_bugs import PROTOCOL_BUGS  # noqa: PLC0415 - slow to import

    names = {name for _, name in violations}
    return [bug for bug in PROTOCOL_BUGS if names & {bug.name, *bug.variants}]


def pass_claim(*, has_known_bugs: bool, causes: Collection[str] = ()) -> str:
    """Return what the verdict says of searches or random runs that have passed."""
    if UNLISTED in causes:
        return f"a run has {UNLISTED_HARM}"
    if has_known_bugs:
        return "nothing is broken apart from the known bugs"
    return "no invariant was violated"


def passed_lines(
    searched: Searched,
    expected: ResultsByKind | None,
    sampled: Sequence[str] = (),
    *,
    has_target_defects: bool = False,
) -> Iterator[str]:
    """Yield the details of a check that passed; `sampled` are the lines on its random runs."""
    if searched:
        yield f"Searched: every state of {counted(len(searched), 'scope')}."
        yield from (f"  {line}" for line in protocol_lines(searched, expected))
    if count := sum(SAMPLED_COORDINATOR in report.sampled for _, report in searched):
        yield f"  In {count} of these scopes, what the coordinator can do is only sampled."
    yield from sampled
    if has_target_defects or (expected and expected["defects"].caught):
        yield "Self-test: the check caught every bug that we injected on purpose to test it."
    yield ""
    yield from next_command_lines(searched, expected)
    yield "A proof of the target protocol: malachi-model prove --protocol target"


def protocol_lines(searched: Searched, expected: ResultsByKind | None = None) -> Iterator[str]:
    """Yield what the searches have shown of each protocol that one of them ran."""
    older = [each for each in searched if each[0].mode and protocol_of(each[0]).is_of_malachi]
    repaired = [each for each in older if parse_name(each[0].name).repairs == REPAIRS.keys()]
    others = [each for each in older if parse_name(each[0].name).repairs != REPAIRS.keys()]
    yield from _known_bug_lines(others, expected)
    if left := bugs_causing(known_violations(repaired)):
        yield names_line(
            "The repaired protocol still has known bugs: ", [each.name for each in left]
        )
    elif repaired:
        yield _no_violation_line("The repaired protocol, which fixes the known bugs,", repaired)
    yield from _target_lines([each for each in searched if not protocol_of(each[0]).is_of_malachi])


def _known_bug_lines(searched: Searched, expected: ResultsByKind | None) -> Iterator[str]:
    """Yield a line for each protocol whose own searches have met a known bug."""
    found: defaultdict[str, Violations] = defaultdict(set)
    found["The documented protocol"] = known_violations((), expected)
    for scope, report in searched:
        if protocol_of(scope) == TODAY:
            which = "Today's protocol"
        elif release := protocol_of(scope).release:
            which = f"Malachi {release.version}"
        elif parse_name(scope.name).repairs:
            which = "With only some repairs, the protocol"
        else:
            which = "The documented protocol"
        found[which] |= known_violations([(scope, report)])
    for which, violations in found.items():
        if violations and all(cause != UNLISTED for _, cause in violations):
            yield f"{which} violates invariants, but only because of its known bugs."
    if any(map(losses, found.values())):
        yield "Some of these bugs lose acknowledged records, or hide them from consumers."


def _no_violation_line(protocol: str, searched: Searched) -> str:
    # One small scope tests few invariants, so the sentence must not speak for the whole protocol.
    return f"{protocol} violates no invariant in the {counted(len(searched), 'scope')} searched."


def _target_lines(searched: Searched) -> Iterator[str]:
    if searched:
        yield _no_violation_line("The target protocol, a new design,", searched)
    generated = [report.states for scope, report in searched if scope.is_generated]
    if len(generated) > 1:
        states = counted(sum(generated), "state")
        yield (
            f"{len(generated)} of its scopes are generated, and have no network partitions:"
            f" {states}."
        )


def next_command_lines(searched: Searched, expected: ResultsByKind | None) -> Iterator[str]:
    """Yield the commands that say more about the bugs, if one occurred."""
    violations = known_violations(searched, expected)
    if not violations:
        return
    from malachi_model.checker.bugs.bugs import BUGS, OPEN_BUGS  # noqa: PLC0415 - slow to import

    heading = f"The {len(OPEN_BUGS)} known bugs of Malachi:"
    outside = ", ".join(bug.name for bug in OPEN_BUGS.values() if bug.no_run)
    lacking = f"  # the model lacks {outside}" if outside else ""
    yield f"{heading:<32}malachi-model findings{lacking}"
    if flaws := [it.name for it in bugs_causing(known_violations(searched)) if it.name not in BUGS]:
        yield f"Flaws of its design alone:      malachi-model findings {' '.join(flaws)}"
    protocol_bugs = bugs_causing(losses(violations)) or bugs_causing(violations)
    if protocol_bugs and protocol_bugs[0].name not in flaws:
        yield f"A counterexample for one bug:   malachi-model findings {protocol_bugs[0].name}"


def losses(violations: Violations) -> Violations:
    """Return the violations in which an acknowledged record is lost or hidden."""
    return {(invariant, name) for invariant, name in violations if invariant in LOSSES}


def added_harm_lines(searched: Searched, *, is_whole: bool) -> Iterator[str]:
    """Yield a warning if known bugs excuse more violations than on record, and where they do."""
    found = [f"  {it.name}: {said}" for it, report in searched for said in added_harm(it, report)]
    if not found:
        return
    yield "Warning: more runs trigger known bugs than before. Check whether an edit is the cause."
    shown = found if is_whole else found[:MOST]
    yield from shown
    if rest := len(found) - len(shown):
        yield f"  and {rest} more; -v lists them"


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
    """Yield a line for each kind in `names`, such as scopes, with those not searched."""
    for kind, some in names.items():
        if kind in NUMBERED:
            yield f"{NUMBERED[kind]} not searched: {len(some):,}"
        else:
            yield names_line(f"{kind} not searched: ", some)
