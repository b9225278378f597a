"""Reports which known bugs of Malachi a frontend still has, and which repairs it must have.

A *repair* is one of our fixes, and a *probe* is a short scenario that shows whether a frontend has
it. A bug is *closed* if the frontend has all repairs for it, and *open* if it lacks one. It is *not
visible* if the probes cannot tell, for example because the repair belongs in the stores.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from typing import Literal, NamedTuple

from malachi_model.checker.bugs.bugs import BUGS, RANKED_PROTOCOL_BUGS, open_bugs_in
from malachi_model.checker.bugs.plan import advised_changes
from malachi_model.checker.bugs.protocol_bugs import ProtocolBug
from malachi_model.checker.bugs.repair_order import in_plan_order
from malachi_model.checker.bugs.today import STATUSES, status_of
from malachi_model.checker.conform.frontend.checking.variants import OF_FRONTENDS
from malachi_model.checker.conform.frontend.scenarios.probes import (
    ProbeResults,
    RepairProbe,
    Seen,
    fix_name,
    probes,
)
from malachi_model.checker.model.malachi.fixes.fix_options import options_of
from malachi_model.checker.rules.repairs import OF_PLANE, with_dependencies
from malachi_model.reference.releases import Release
from malachi_model.reference.repair_table import REPAIRS

Status = Literal["open", "closed", "not visible", "declared fixed"]
OUTSIDE: Mapping[str, str] = {
    "fence-primary": "the coordinator",
    "enough-fences": "the coordinator",
    "keep-latch": "the stores",
    "orphan-sweep": "the stores",
    "write-back": "the stores",
    "confirm-end": "the server",
    "topic-versions": "the server and the control plane",
    "numbered-removals": "the stores",
    "wipe-first": "the server and the stores",
    "full-sets": "the server",
}
"""The repairs that are not in a frontend, each with the component that it changes.

The conformance tests cannot observe them.
"""
OF_CALLERS: Mapping[str, str] = {
    "expected-replicas": "the coordinator may name the old set itself",
    "fixed-head": "the callers may never send that command",
}
"""Repairs that a frontend does not need if its callers avoid the bug.

Each value says how the callers can avoid it.
"""
UNKNOWN: Mapping[Seen | None, str] = {
    "neither": "{probe} matches neither the documented protocol nor {repair}",
    "unsupported": "the adapter cannot run {probe}",
    "unseen": "the adapter imitates the code that {repair} changes",
    None: "the adapter broke down before {probe} was run",
}


class BugVerdict(NamedTuple):
    """Whether one bug is open, closed or not visible in the tested frontend, and why."""

    protocol_bug: str
    status: Status
    reason: str


def bug_verdicts(results: ProbeResults) -> tuple[BugVerdict, ...]:
    """Return a verdict for each bug: open, closed or not visible in the tested frontend."""
    return tuple(_decide_bug(bug, results) for bug in RANKED_PROTOCOL_BUGS)


def _decide_bug(bug: ProtocolBug, results: ProbeResults) -> BugVerdict:
    """Decide whether a bug is open, closed or not visible in the tested frontend.

    It is open if the frontend lacks a repair that the bug needs, and closed if the frontend was
    seen to have them all.
    """
    lacking, unknown, present = [], [], []
    for repair in in_plan_order(with_dependencies(bug.repairs)):
        failed_probes = [
            each for each in _probes_of(repair, bug) if results.result_of(each) != "repaired"
        ]
        if repair in OUTSIDE:
            unknown.append(f"{repair} lies in {OUTSIDE[repair]}")
        elif not failed_probes:
            present.append(repair)
        elif all(results.result_of(each) != "documented" for each in failed_probes):
            text = UNKNOWN[results.result_of(failed_probes[0])]
            unknown.append(text.format(probe=failed_probes[0].scenario.id, repair=repair))
        elif repair in OF_CALLERS:
            unknown.append(OF_CALLERS[repair])
        else:
            lacking.append(repair)
    own = [each for each in present if each in bug.repairs]
    has = f"it has {', '.join(own)}" if own else ""
    # If only a prerequisite is lacking, and some repair cannot be seen, the bug stays undecided.
    is_elsewhere = bool(unknown) and not set(lacking) & set(bug.repairs)
    if lacking and not is_elsewhere:
        symptom = bug.seen_as.partition(". ")[0].removesuffix(".")
        return BugVerdict(bug.name, "open", f"{symptom}. It lacks {', '.join(lacking)}")
    if unknown:
        return BugVerdict(bug.name, "not visible", "; ".join(filter(None, (has, *unknown))))
    return BugVerdict(
        bug.name, "closed", "; ".join((has, *_remaining_counterexamples(bug, results)))
    )


def _remaining_counterexamples(bug: ProtocolBug, results: ProbeResults) -> Iterator[str]:
    """Yield a note for each counterexample of a closed bug that can still occur.

    Such a counterexample also needs the repair of another bug, which the frontend did not show.
    """
    for status in map(STATUSES.__getitem__, bug.variants):
        lacking = [each for each in status.repairs if each not in results.repairs]
        others = [each for each in lacking if each not in with_dependencies(bug.repairs)]
        if status.is_reachable and others:
            yield f"but {status.counterexample} also needs {', '.join(others)}"


def _probes_of(repair: str, bug: ProtocolBug) -> list[RepairProbe]:
    """Return a repair's probes for this bug, or all its probes if none is for the bug."""
    every = [each for each in probes() if each.repair == repair]
    return [each for each in every if each.protocol_bug == bug.name] or every


def bugs_to_declare(detected: Collection[str], declared: Collection[str]) -> list[str]:
    """Return the bugs that need a detected repair, and no other that the frontend lacks."""
    present = {*detected, *declared}
    needs = {name: REPAIRS.keys() & advised_changes(bug) for name, bug in BUGS.items()}
    return [
        name
        for name, repairs in needs.items()
        if repairs.intersection(detected) and repairs - OUTSIDE.keys() <= present
    ]


def entries_to_declare(detected: Collection[str], declared: Collection[str]) -> list[str]:
    """Return the entries of `fixed` for the detected repairs and fixes of Malachi's code."""
    absent = (bug for bug in BUGS.values() if fix_name(bug.name) in detected)
    return [*(options_of(bug)[0].entry for bug in absent), *bugs_to_declare(detected, declared)]


def todays_bug_lines(
    results: ProbeResults, fixed: Collection[str], release: Release, *, is_verbose: bool
) -> Iterator[str]:
    """Yield which bugs of a release its protocol still tolerates."""
    gone = {*fixed, *results.absent_bugs, *bugs_to_declare(results.undeclared, results.repairs)}
    left = [name for name in open_bugs_in(release) if name not in gone]
    names = ", ".join(left) if is_verbose else f"{len(left)} (-v lists them)"
    yield f"open bugs of Malachi, whose own wrong answers are expected: {names}"
    if absent := ", ".join(bug for bug in results.absent_bugs if bug not in fixed):
        yield f"possibly fixed, but `fixed` does not name them: {absent}"


def bug_lines(
    results: ProbeResults, fixed: Collection[str] = (), *, is_verbose: bool
) -> Iterator[str]:
    """Yield a line of totals, and if `is_verbose`, whether the frontend has closed each bug.

    Yield a single line if none of the scenarios that detect repairs could be played.
    """
    if not {"repaired", "documented", "neither"}.intersection(results.seen.values()):
        why = "as the adapter lacks calls"
        yield f"repairs of the protocol's known bugs: not tested, {why}"
        return
    # The scenarios judge a declared fix, which may need fewer repairs than the whole flaw does.
    every = [
        verdict._replace(status="declared fixed", reason="see the verdict")
        if verdict.protocol_bug in fixed
        else verdict
        for verdict in bug_verdicts(results)
    ]
    counts = Counter(each.status for each in every)
    totals = (
        f"design flaws of the documented protocol: {counts['open']} open,"
        f" {counts['closed']} closed, {counts['not visible']} not visible from here"
    )
    if declared := counts["declared fixed"]:
        totals += f", {declared} declared fixed"
    if not is_verbose:
        yield f"{totals} (-v lists them)"
        return
    yield totals
    width = max(len(each.protocol_bug) for each in every)
    unreachable = next(
        (each for each in RANKED_PROTOCOL_BUGS if not status_of(each).is_reachable), None
    )
    for bug, each in zip(RANKED_PROTOCOL_BUGS, every, strict=True):
        if bug is unreachable:
            yield "  the callers of Malachi do not reach these:"
        yield f"  {each.protocol_bug:<{width}}  {each.status}: {each.reason}"


def required_repair_lines(asked: Collection[str]) -> Iterator[str]:
    """Yield which requested repairs the run enforces, and which lie outside a frontend."""
    if demanded := [each for each in REPAIRS if each in asked and each in OF_FRONTENDS]:
        yield f"repairs demanded: {', '.join(demanded)}"
    places: dict[str, list[str]] = {}
    for name in REPAIRS:
        if name in asked and name not in OF_FRONTENDS:
            place = "the control plane" if name in OF_PLANE else OUTSIDE[name]
            places.setdefault(place, []).append(name)
    if places:
        text = "; ".join(f"{', '.join(names)} in {place}" for place, names in places.items())
        yield f"not demanded, as they lie outside a frontend: {text}"
