"""The bugs and the plan of repairs, as `malachi-model findings --format json` prints them."""

from collections.abc import Sequence
from dataclasses import asdict

from malachi_model.checker.bugs.bugs import (
    BUGS,
    RANKED_PROTOCOL_BUGS,
    Bug,
    BugEvidence,
    bug_shown_by,
)
from malachi_model.checker.bugs.plan import (
    FIX_ORDER,
    PLAN,
    PLANNED_BUGS,
    TRIED_BUGS,
    planned_repairs,
    unplanned_bugs,
)
from malachi_model.checker.bugs.protocol_bugs import (
    ASSUMED,
    ProtocolBug,
)
from malachi_model.checker.bugs.today import STATUSES, Status, status_of
from malachi_model.checker.model.malachi.counterexamples.catalogue import (
    KnownCounterexample,
)
from malachi_model.checker.model.malachi.fixes.fix_results import recorded
from malachi_model.checker.report.malachi.bugs.fix_reports import fixes_json
from malachi_model.reference.releases import NEWEST

RELEASED_EVIDENCE = {
    BugEvidence.NODES: "run",
    BugEvidence.SCHEDULER: "run",
    BugEvidence.READ: "read",
    BugEvidence.MODEL: "modelled",
}
"""The values of the field `evidence`, which programs compare."""


def plan_json() -> dict[str, object]:
    """Return the tried fixes, the model's fixes and repairs, and the bugs that those leave."""
    fixes = [
        {"bug": it.name, "places": [*it.places], "change": it.fix, "scenarios": [*it.scenarios]}
        for it in PLANNED_BUGS.values()
        if it.fix and not it.no_run
    ]
    return {
        "tried": [{"bug": bug.name, **asdict(bug.tried)} for bug in TRIED_BUGS if bug.tried],
        "order": [list(step.changes) for step in FIX_ORDER],
        "fixes": fixes,
        "plan": [asdict(each) for each in PLAN.values()],
        "unrepaired": unplanned_bugs(),
    }


def protocol_bugs_json(chosen: Sequence[KnownCounterexample]) -> dict[str, object]:
    """Return the JSON fields for the bugs and the violated assumptions of some counterexamples."""
    names = {each.name for each in chosen}
    bugs = [each for each in RANKED_PROTOCOL_BUGS if names.intersection(each.variants)]
    return {
        "causes": [asdict(bug) for bug in bugs],
        "today": {
            "version": NEWEST.version.removeprefix("v"),
            "holes": {each.name: status_json(status_of(each)) for each in bugs},
            "findings": {
                name: status_json(each) for name, each in STATUSES.items() if name in names
            },
        },
        "assumed": {name: each for name, each in ASSUMED.items() if name in names},
    }


def bugs_json(
    chosen: Sequence[KnownCounterexample], named: Sequence[Bug | ProtocolBug]
) -> dict[str, object]:
    """Return the JSON fields for the bugs, named or shown by a counterexample,
    and for their repairs.
    """
    names = {it.name for each in chosen if (it := bug_shown_by(each.name))}
    names |= {it.name for it in named}
    bugs = [each for each in BUGS.values() if each.name in names]
    needed = {step.name for each in bugs for step in planned_repairs(each)}
    return {
        "bugs": [bug_json(each) for each in bugs],
        "fixes": fixes_json(bugs, recorded().results),
        "plan": [asdict(each) for each in PLAN.values() if each.name in needed],
    }


def bug_json(bug: Bug) -> dict[str, object]:
    """Return a bug as a JSON object."""
    internal = {
        "documented",
        "withdrawn",
        "risk",
        "places_in",
        "fix_in",
        "warning_run",
        "leaves",
        "not_checked",
        "deviating_run",
        "breaks",
        "with_purge",
    }
    evidence = RELEASED_EVIDENCE[bug.evidence]
    return {
        **{name: value for name, value in asdict(bug).items() if name not in internal},
        "places": {name: place.fault for name, place in bug.places.items()},
        "status": bug.status,
        "status_reason": bug.documented or bug.withdrawn,
        "fixed_in": bug.fixed_in and bug.fixed_in._asdict(),
        "evidence": evidence,
        "evidence_kind": bug.evidence,
        "ran_on": f"{bug.evidence} of {bug.last_release.version}" if evidence == "run" else "",
    }


def status_json(status: Status) -> dict[str, object]:
    """Return a JSON object that says whether a counterexample is real
    in today's Malachi, and why.
    """
    return {name: getattr(status, name) for name in ("verdict", "evidence", "note", "scope")}
