"""Records whether each bug and counterexample can happen in today's Malachi: see `known/`.

That depends on how Malachi really calls its frontend, which differs from its documentation.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Literal, get_args

from malachi_model.checker.bugs.bug_files import (
    FixedIn,
    bug_files,
    bugs_not_in,
    fix_of,
    remainders_in,
    where_shown,
)
from malachi_model.checker.bugs.protocol_bugs import (
    PROTOCOL_BUGS,
    ProtocolBug,
    bugs_with_invariants,
)
from malachi_model.checker.bugs.repair_order import in_plan_order
from malachi_model.reference.releases import NEWEST
from malachi_model.reference.today_table import CODE_BUGS

Verdict = Literal["reachable", "fixed", "impossible"]
Evidence = Literal["run", "read", "modelled"]
"""The kinds of evidence on whether a counterexample can happen in Malachi, the strongest first.

`run` means that Malachi's modules were run, `read` that its source was read, and `modelled` that
only a model was searched.
"""
EVIDENCE: Mapping[Evidence, str] = {
    "run": "run on its modules",
    "read": "read in its source, not run",
    "modelled": "only modelled",
}


@dataclass(frozen=True, slots=True)
class Status:
    """Whether one counterexample can happen in today's Malachi, and how that is known.

    `known/README.md` explains the fields.
    """

    counterexample: str
    verdict: Verdict
    evidence: Evidence
    note: str = ""
    scope: str = ""
    """The scope whose search confirms the verdict, or an empty string if there is none.

    Its setting `callers` names the newest release, or the last one before `fixed_in`.
    """
    is_new: bool = False
    lacks_caller: bool = False
    repairs: tuple[str, ...] = ()
    promise: str = ""
    fixed_in: FixedIn | None = None
    """Where Malachi has closed it, if a release that we model could still reach it."""

    @property
    def is_reachable(self) -> bool:
        """Whether the counterexample can happen in today's Malachi, with its real callers."""
        return self.verdict == "reachable"

    @property
    def was_reachable(self) -> bool:
        """Whether it can happen in any release that we model."""
        return self.is_reachable or self.fixed_in is not None

    @property
    def is_in_code(self) -> bool:
        """Whether the code of some release has the flaw, even if no client can trigger it."""
        return self.was_reachable or self.lacks_caller

    @property
    def rank(self) -> tuple[bool, bool, int]:
        """The sort key: what can happen today, then what could, then the stronger evidence."""
        return (
            not self.is_reachable,
            not self.was_reachable,
            get_args(Evidence).index(self.evidence),
        )

    @property
    def in_words(self) -> str:
        """A sentence on whether the counterexample can happen in Malachi, with the evidence."""
        if self.fixed_in:
            return f"fixed in Malachi {self.fixed_in}"
        said = f"{self.verdict} in Malachi ({EVIDENCE[self.evidence]})"
        return f"{said}: {self.note}" if self.note else said


def _parse_status(bug: ProtocolBug, counterexample: str) -> Status:
    entry = {**bug_files()[bug.name]["counterexamples"][counterexample]}
    del entry["variant"]
    scope = f"{entry['scope']}:callers=today" if "scope" in entry else ""
    scope = where_shown(scope, bug.name, counterexample)
    if (fix := fix_of(bug.name, counterexample)) and entry["verdict"] == "reachable":
        entry |= {"verdict": "fixed", "fixed_in": fix}
    for left in remainders_in(NEWEST.version):
        if counterexample in left.cases:
            entry["note"] += f". Since {bug.name} is fixed, it belongs to {left.owner}"
    repairs = in_plan_order(entry.get("repairs", bug.repairs))
    return Status(counterexample, **{**entry, "scope": scope, "repairs": repairs})


STATUSES: Mapping[str, Status] = {
    counterexample: _parse_status(bug, counterexample)
    for bug in PROTOCOL_BUGS
    for counterexample in bug.variants
}
"""The status in today's Malachi of each counterexample that belongs to a bug, by its name."""


def status_of(bug: ProtocolBug) -> Status:
    """Return a bug's status in today's Malachi, which is the status of one of its counterexamples.

    If some can happen, or could in an older release, the one with the strongest evidence is chosen.
    Otherwise the one with the weakest evidence is chosen, because ruling out the bug depends on it.
    """
    left = {case for it in remainders_in(NEWEST.version) for case in it.cases}
    variants = [STATUSES[each] for each in bug.variants if each not in left]
    choose = min if any(each.was_reachable for each in variants) else max
    return choose(variants, key=lambda each: each.rank)


_NEVER_IN_CODE = frozenset(each.name for each in PROTOCOL_BUGS if not status_of(each).is_in_code)
BROKEN_BY_CODE_BUG: Mapping[str, list[str]] = {bug: bug_files()[bug]["breaks"] for bug in CODE_BUGS}
"""The invariants that each bug of `CODE_BUGS` breaks."""


def absent_bugs(version: str) -> frozenset[str]:
    """Return the known bugs that a release does not have. They excuse nothing there."""
    return _NEVER_IN_CODE | bugs_not_in(version)


def bugs_open_in(version: str, bugs: Collection[str]) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Return each named bug that a release has, with the invariants that it breaks.

    The version "" stands for the documented protocol.
    """
    if not version:
        return bugs_with_invariants(bugs)
    bugs = set(bugs) - absent_bugs(version)
    of_code = ((bug, tuple(breaks)) for bug, breaks in BROKEN_BY_CODE_BUG.items() if bug in bugs)
    of_protocol = {bug: _broken_by(bug) for bug, _ in bugs_with_invariants(bugs)}
    for left in remainders_in(version):
        if left.owner in bugs:
            own = of_protocol.get(left.owner, ())
            of_protocol[left.owner] = tuple(dict.fromkeys((*own, *_broken_by(left.bug))))
    # The first bug that fits gets the blame, and those of the code have the narrower triggers.
    return (*of_code, *of_protocol.items())


def _broken_by(flaw: str) -> tuple[str, ...]:
    """Return the invariants that a flaw of the protocol breaks with Malachi's callers."""
    design = bug_files()[flaw]["design"]
    return (*design["breaks"], *design.get("also_breaks", ()))
