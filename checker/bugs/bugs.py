"""The bugs that Malachi has or had, with their places in its source: see `known/`."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, NamedTuple

from malachi_model.checker.bugs.bug_files import (
    FixedIn,
    bug_files,
    fix_of,
    is_in,
    last_release_with,
)
from malachi_model.checker.bugs.protocol_bugs import (
    OVERVIEW,
    PROTOCOL_BUGS,
    ProtocolBug,
    protocol_bug_of,
)
from malachi_model.checker.bugs.repair_order import in_plan_order
from malachi_model.checker.bugs.today import STATUSES, Status
from malachi_model.reference.releases import NAMED, NEWEST, Release

_FRONTEND = ("lib/malachi/broker.ex", "lib/malachi/broker/")


class BugStatus(StrEnum):
    """What has become of a bug. Only an open one counts, but our model still tolerates any that a
    release has not fixed.
    """

    OPEN = "open"
    FIXED = "fixed upstream"
    DOCUMENTED = "documented by Malachi"
    WITHDRAWN = "withdrawn"


class BugEvidence(StrEnum):
    """How we know of a bug, the strongest kind first."""

    NODES = "real nodes"
    SCHEDULER = "real servers under our scheduler"
    READ = "read"
    MODEL = "model only"


class Place(NamedTuple):
    """A function of Malachi that has a part in a bug."""

    line: int
    """In the release `places_in`."""
    fault: str
    atom: str = ""
    """An atom in the head that is meant, if the function has several."""


class CuredTest(StrEnum):
    """The test that shows a bug on the unchanged release, and not with our fixes."""

    SCHEDULE = "stored schedule"
    NODES = "test of real nodes"


@dataclass(frozen=True, slots=True)
class TriedFix:
    """A small fix that we have made in `TRIED_ON`, and tested there together with the others."""

    cures: CuredTest
    place: str
    change: str
    risk: str = ""
    is_partial: bool = False
    """Whether it leaves a way to the bug, which `risk` then names."""
    after: Sequence[str] = ()
    """The bugs whose tried fixes it needs."""


@dataclass(frozen=True, slots=True)
class Bug:
    """A protocol bug that Malachi's callers can reach, or another place where it does harm.

    `known/README.md` explains the fields.
    """

    name: str
    title: str
    seen_as: str
    harm: str
    trigger: str
    needs: str
    places: Mapping[str, Place]
    """By a name such as `Broker.put_cache/3`, the main one first."""
    evidence: BugEvidence
    places_in: str = OVERVIEW["places_in"]
    fixed_in: FixedIn | None = None
    documented: str = ""
    withdrawn: str = ""
    needs_split: bool = False
    needs_setting: str = ""
    tried: TriedFix | None = None
    repairs: Sequence[str] = ()
    """The repairs that close all of it, in the plan's order, without those that they need."""
    hides: bool = False
    instead: str = ""
    doubt: str = ""
    known_upstream: str = ""
    upstream: int | None = None
    scenarios: Sequence[str] = ()
    scripts: Sequence[str] = ()
    deviations: Sequence[str] = ()
    fix: str = ""
    with_purge: str = ""
    on_nodes: str = ""
    steps: Sequence[str] = ()
    finding: str = ""
    model_run: str = ""
    unrepaired: str = ""
    wrong_step: int | None = None
    wrong_answer: str = ""
    no_run: str = ""
    fix_in: str = ""
    warning: str = ""
    warning_run: str = ""
    risk: str = ""
    leaves: Sequence[str] = ()
    not_checked: str = ""
    deviating_run: str = ""
    breaks: Sequence[str] = ()

    @property
    def protocol_bug(self) -> ProtocolBug | None:
        """The flaw of the protocol behind this bug; None if the model has no such flaw."""
        return _PROTOCOL_BUGS.get(self.name)

    @property
    def status(self) -> BugStatus:
        """What has become of it."""
        if self.fixed_in:
            return BugStatus.FIXED
        if self.withdrawn:
            return BugStatus.WITHDRAWN
        return BugStatus.DOCUMENTED if self.documented else BugStatus.OPEN

    @property
    def commit(self) -> str:
        """The commit of its places."""
        return NAMED[self.places_in].commit

    @property
    def is_fixed_in_frontend(self) -> bool:
        """Whether its smallest fix is in `Broker`, or in a module below it."""
        return bool(self.fix_in) and file_of(self.fix_in).startswith(_FRONTEND)

    @property
    def last_release(self) -> Release:
        """The newest release that has it."""
        return last_release_with(self.name)

    def is_in(self, release: Release) -> bool:
        """Return whether a release has it."""
        return is_in(release, self.name)

    @property
    def open_cases(self) -> str:
        """The cases that its smaller fix `leaves`, in words."""
        return "; ".join(_PROTOCOL_BUGS[self.name].variants[case] for case in self.leaves)


def reachable_counterexamples(bug: ProtocolBug) -> list[Status]:
    """Return the statuses of a bug's counterexamples that can happen in some release."""
    return [STATUSES[each] for each in bug.variants if STATUSES[each].was_reachable]


def _parse_tried_fix(entry: Mapping[str, Any]) -> TriedFix:
    """Build the table `tried`. Without a `change`, it is about the bug's option A."""
    table = {**entry["tried"], "cures": CuredTest(entry["tried"]["cures"])}
    if "change" not in table:
        table |= {"place": entry["fix_in"], "change": entry.get("instead") or entry["fix"]}
    return TriedFix(**table)


def _parse_bug(name: str, file: Mapping[str, Any]) -> Bug:
    """Build a `Bug` from its file, and from the protocol bug of the same name, if any."""
    read_elsewhere = {"rank", "first", "budgets", "design", "counterexamples"}
    read_elsewhere |= {"since", "partly_fixed_in", "remains"}
    entry = {key: value for key, value in file.items() if key not in read_elsewhere}
    entry |= {
        "fixed_in": fix_of(name),
        "places": {place: Place(*fields) for place, fields in entry["places"].items()},
        "evidence": BugEvidence(entry["evidence"]),
        "tried": _parse_tried_fix(entry) if "tried" in entry else None,
    }
    if (protocol_bug := _PROTOCOL_BUGS.get(name)) is None:
        return Bug(name, **{**entry, "repairs": in_plan_order(entry.get("repairs", ()))})
    repairs = in_plan_order(
        it for each in reachable_counterexamples(protocol_bug) for it in each.repairs
    )
    return Bug(name, repairs=repairs, **{"seen_as": protocol_bug.seen_as, **entry})


def bug_shown_by(counterexample: str) -> Bug | None:
    """Return the bug of Malachi that a counterexample shows, whether or not it belongs to a
    protocol bug.
    """
    protocol_bug = protocol_bug_of(counterexample)
    return next(
        (
            it
            for it in BUGS.values()
            if counterexample == it.finding or (protocol_bug and it.protocol_bug is protocol_bug)
        ),
        None,
    )


def bug_name_of(cause: str) -> str | None:
    """Return the name of the known bug behind a counterexample's id, or behind a bug's own name."""
    bug = _PROTOCOL_BUGS.get(cause) or BUGS.get(cause) or protocol_bug_of(cause)
    bug = bug or bug_shown_by(cause)
    return bug.name if bug else None


def file_of(place: str) -> str:
    """Return the file of a place such as `Broker.put_cache/3`."""
    file: str = OVERVIEW["modules"][place.partition(".")[0]]
    return file


def bugs_in(release: Release) -> dict[str, Bug]:
    """Return the bugs that a release has not fixed, the worst first, even if they do not count."""
    return {name: bug for name, bug in BUGS.items() if bug.is_in(release)}


def open_bugs_in(release: Release) -> dict[str, Bug]:
    """Return the bugs that count in a release, the worst first."""
    bugs = bugs_in(release).items()
    return {name: bug for name, bug in bugs if not (bug.documented or bug.withdrawn)}


_PROTOCOL_BUGS = {each.name: each for each in PROTOCOL_BUGS}
REPOSITORY: str = OVERVIEW["repository"]
TRIED_ON = NAMED[OVERVIEW["tried_on"]]
"""The release in which we have made the tried fixes."""
BUGS: Mapping[str, Bug] = {
    name: _parse_bug(name, file) for name, file in bug_files().items() if "rank" in file
}
"""The bugs of all releases by name: the open ones, the worst first, and then the others."""
OPEN_BUGS = open_bugs_in(NEWEST)
CLOSED_BUGS = {name: bug for name, bug in BUGS.items() if bug.fixed_in}
FIRST: Mapping[str, str] = {
    name: bug_files()[name]["first"] for name in OPEN_BUGS if "first" in bug_files()[name]
}
"""The names of the leading open bugs, the worst first, each with the reason for its rank."""
FIXED: Mapping[str, str] = OVERVIEW["fixed"]
"""For each known deviation that today's source no longer has, the reason."""
RANKED_PROTOCOL_BUGS: tuple[ProtocolBug, ...] = (
    *(each.protocol_bug for each in BUGS.values() if each.protocol_bug),
    *(each for each in PROTOCOL_BUGS if each.name not in BUGS),
)
"""All protocol bugs: first those that are bugs of Malachi, in their order."""
