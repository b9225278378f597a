"""The bugs that Malachi has today, with their places in its source: see `bugs.toml`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from malachi_model.checker.model.malachi.bugs.protocol_bugs import CAUSES, Hole, hole_of
from malachi_model.checker.model.malachi.bugs.repair_order import LISTED, in_plan_order
from malachi_model.checker.model.malachi.bugs.today import STATUSES, Evidence, Status, status_of


@dataclass(frozen=True, slots=True)
class Bug:
    """A hole that Malachi's callers can reach, or another place where it does harm.

    `bugs.toml` explains the fields.
    """

    name: str
    title: str
    seen_as: str
    harm: str
    trigger: str
    needs: str
    places: Mapping[str, str]
    lines: Mapping[str, int]
    """The line of each place, in its file at the commit that `source_of` gives."""
    evidence: Evidence = "run"
    repairs: Sequence[str] = ()
    """The repairs that close all of it, in the plan's order, without those that they need."""
    hides: bool = False
    instead: str = ""
    doubt: str = ""
    upstream: int | None = None
    scenarios: Sequence[str] = ()
    scripts: Sequence[str] = ()
    deviations: Sequence[str] = ()
    fix: str = ""
    on_nodes: str = ""
    steps: Sequence[str] = ()
    finding: str = ""
    model_run: str = ""
    unrepaired: str = ""
    wrong_step: int | None = None
    wrong_answer: str = ""
    no_run: str = ""
    fix_in: str = ""
    needs_first: Mapping[str, Sequence[str]] = field(default_factory=dict)
    harm_of_fix: str = ""
    not_checked: str = ""
    deviating_run: str = ""

    @property
    def hole(self) -> Hole | None:
        """The flaw of the protocol behind this bug; None if the model has no such hole."""
        return _HOLES.get(self.name)


def reachable_findings(hole: Hole) -> list[Status]:
    """Return the statuses of a hole's findings that can happen in today's Malachi."""
    return [STATUSES[each] for each in hole.variants if STATUSES[each].is_reachable]


def _parse_bug(name: str, entry: Mapping[str, Any]) -> Bug:
    """Build a `Bug` from its entry in `bugs.toml` and from the hole of the same name, if any."""
    entry = {
        **entry,
        "places": {place: fault for place, (_, fault) in entry["places"].items()},
        "lines": {place: line for place, (line, _) in entry["places"].items()},
    }
    if (hole := _HOLES.get(name)) is None:
        return Bug(name, **{**entry, "repairs": in_plan_order(entry.get("repairs", ()))})
    repairs = in_plan_order(it for each in reachable_findings(hole) for it in each.repairs)
    fields = {"seen_as": hole.seen_as, "evidence": status_of(hole).evidence, **entry}
    return Bug(name, hole.title, repairs=repairs, **fields)


def bug_shown_by(finding: str) -> Bug | None:
    """Return the bug of Malachi that a finding shows, whether or not it belongs to a hole."""
    hole = hole_of(finding)
    return next(
        (it for it in BUGS.values() if finding == it.finding or (hole and it.hole is hole)), None
    )


def source_of(place: str) -> tuple[str, str]:
    """Return the file of a place such as `Broker.put_cache/3`, and the Malachi commit we read."""
    file, commit = LISTED["modules"][place.partition(".")[0]]
    return file, commit


_HOLES = {each.name: each for each in CAUSES}
REPOSITORY: str = LISTED["repository"]
BUGS: Mapping[str, Bug] = {name: _parse_bug(name, each) for name, each in LISTED["bugs"].items()}
"""Malachi's bugs by name, the worst first."""
FIRST: Mapping[str, str] = LISTED["first"]
"""The names of the bugs to fix first, in that order, each with the reason for its rank."""
NOT_FIRST: str = LISTED["not_first"]
"""Why a bug that does as much harm as those in `FIRST` is not among them."""
FIXED: Mapping[str, str] = LISTED["fixed"]
"""For each known deviation that today's source no longer has, the reason."""
HOLES: tuple[Hole, ...] = (
    *(each.hole for each in BUGS.values() if each.hole),
    *(each for each in CAUSES if each.name not in BUGS),
)
"""All holes: first those that Malachi has today, in the order of `BUGS`."""
