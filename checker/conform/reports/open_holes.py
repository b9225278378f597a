"""Reports which holes of the protocol a frontend still has, and which repairs it must have."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from typing import Literal, NamedTuple

from malachi_model.checker.conform.probes import ProbeResults, RepairProbe, Seen, probes
from malachi_model.checker.conform.variants import OF_FRONTENDS
from malachi_model.checker.model.calls.repairs import OF_PLANE, REPAIRS, with_dependencies
from malachi_model.checker.model.findings.bugs import HOLES
from malachi_model.checker.model.findings.holes import Hole
from malachi_model.checker.model.findings.repair_order import in_plan_order
from malachi_model.checker.model.findings.today import STATUSES, status_of

Status = Literal["open", "closed", "not visible"]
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
}
"""The repairs that are not in a frontend, each with the component that it changes.

The conformance tests cannot observe them.
"""
OF_CALLERS: Mapping[str, str] = {
    "expected-replicas": "the coordinator may name the old set itself",
    "fixed-head": "the callers may never send that command",
}
"""Repairs that a frontend does not need if its callers avoid the hole.

Each value says how the callers can avoid it.
"""
UNKNOWN: Mapping[Seen | None, str] = {
    "neither": "{probe} matches neither the documented protocol nor {repair}",
    "unsupported": "the adapter cannot run {probe}",
    "unseen": "the adapter imitates the code that {repair} changes",
    None: "the adapter broke down before {probe} was run",
}


class HoleVerdict(NamedTuple):
    """Whether one hole is open, closed or not visible in the tested frontend, and why."""

    hole: str
    status: Status
    reason: str


def hole_verdicts(found: ProbeResults) -> tuple[HoleVerdict, ...]:
    """Return a verdict for each hole: open, closed or not visible in the tested frontend."""
    return tuple(_decide_hole(cause, found) for cause in HOLES)


def _decide_hole(cause: Hole, found: ProbeResults) -> HoleVerdict:
    """Decide whether a hole is open, closed or not visible in the tested frontend.

    It is open if the frontend lacks a repair that the hole needs, and closed if the frontend was
    seen to have them all.
    """
    lacking, unknown, had = [], [], []
    for repair in in_plan_order(with_dependencies(cause.repairs)):
        odd = [each for each in _probes_of(repair, cause) if found.result_of(each) != "repaired"]
        if repair in OUTSIDE:
            unknown.append(f"{repair} lies in {OUTSIDE[repair]}")
        elif not odd:
            had.append(repair)
        elif all(found.result_of(each) != "documented" for each in odd):
            said = UNKNOWN[found.result_of(odd[0])]
            unknown.append(said.format(probe=odd[0].scenario.id, repair=repair))
        elif repair in OF_CALLERS:
            unknown.append(OF_CALLERS[repair])
        else:
            lacking.append(repair)
    own = [each for each in had if each in cause.repairs]
    has = f"it has {', '.join(own)}" if own else ""
    is_elsewhere = bool(unknown) and not set(lacking) & set(cause.repairs)
    if lacking and not is_elsewhere:
        suffered = cause.seen_as.partition(". ")[0].removesuffix(".")
        return HoleVerdict(cause.name, "open", f"{suffered}. It lacks {', '.join(lacking)}")
    if unknown:
        return HoleVerdict(cause.name, "not visible", "; ".join(filter(None, (has, *unknown))))
    return HoleVerdict(cause.name, "closed", "; ".join((has, *_remaining_findings(cause, found))))


def _remaining_findings(cause: Hole, found: ProbeResults) -> Iterator[str]:
    """Yield a note for each reachable finding of a closed hole that needs further repairs.

    Such a finding also needs a repair of another hole, and the frontend did not show that repair.
    """
    for status in map(STATUSES.__getitem__, cause.variants):
        lacking = [each for each in status.repairs if each not in found.repairs]
        others = [each for each in lacking if each not in with_dependencies(cause.repairs)]
        if status.is_reachable and others:
            yield f"but {status.finding} also needs {', '.join(others)}"


def _probes_of(repair: str, cause: Hole) -> list[RepairProbe]:
    """Return a repair's probes for this hole, or all its probes if none is for the hole."""
    every = [each for each in probes() if each.repair == repair]
    return [each for each in every if each.hole == cause.name] or every


def hole_lines(found: ProbeResults) -> Iterator[str]:
    """Yield a line of totals, then a line per hole that says whether the frontend closed it.

    Yield a single line if none of the scenarios that detect repairs could be played.
    """
    if not {"repaired", "documented", "neither"}.intersection(found.seen.values()):
        why = "as the adapter lacks calls"
        yield f"repairs of the protocol's known bugs: not tested, {why}"
        return
    every = hole_verdicts(found)
    counts = Counter(each.status for each in every)
    yield (
        f"known bugs of the documented protocol: {counts['open']} open, {counts['closed']} closed,"
        f" {counts['not visible']} not visible from here"
    )
    width = max(len(each.hole) for each in every)
    unreachable = next((each for each in HOLES if not status_of(each).is_reachable), None)
    for cause, each in zip(HOLES, every, strict=True):
        if cause is unreachable:
            yield "  the callers of Malachi do not reach these:"
        yield f"  {each.hole:<{width}}  {each.status}: {each.reason}"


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
        said = "; ".join(f"{', '.join(names)} in {place}" for place, names in places.items())
        yield f"not demanded, as they lie outside a frontend: {said}"
