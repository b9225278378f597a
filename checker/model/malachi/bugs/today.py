"""Records whether each bug and counterexample can happen in today's Malachi: see `known/`.

That depends on how Malachi really calls its frontend, which differs from its documentation.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Literal, get_args

from malachi_model.checker.model.common.bug_files import bug_files
from malachi_model.checker.model.malachi.bugs.protocol_bugs import (
    OVERVIEW,
    PROTOCOL_BUGS,
    ProtocolBug,
    bugs_with_invariants,
)
from malachi_model.checker.model.malachi.bugs.repair_order import in_plan_order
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

    Its name has the setting `callers=today`, which models Malachi's real callers.
    """
    is_new: bool = False
    lacks_caller: bool = False
    repairs: tuple[str, ...] = ()
    promise: str = ""
    switch: str = ""

    @property
    def is_reachable(self) -> bool:
        """Whether the counterexample can happen in today's Malachi, with its real callers."""
        return self.verdict == "reachable"

    @property
    def is_in_code(self) -> bool:
        """Whether Malachi's code has the flaw, even if no client can trigger it today."""
        return self.is_reachable or self.lacks_caller

    @property
    def rank(self) -> tuple[bool, int]:
        """The sort key: counterexamples that can happen today come first,
        then stronger evidence.
        """
        return not self.is_reachable, get_args(Evidence).index(self.evidence)

    @property
    def in_words(self) -> str:
        """A sentence on whether the counterexample can happen in Malachi, with the evidence."""
        said = f"{self.verdict} in Malachi ({EVIDENCE[self.evidence]})"
        return f"{said}: {self.note}" if self.note else said


def _parse_status(bug: ProtocolBug, counterexample: str) -> Status:
    entry = {**bug_files()[bug.name]["counterexamples"][counterexample]}
    del entry["variant"]
    scope = f"{entry['scope']}:callers=today" if "scope" in entry else ""
    repairs = in_plan_order(entry.get("repairs", bug.repairs))
    return Status(counterexample, **{**entry, "scope": scope, "repairs": repairs})


VERSION: str = OVERVIEW["version"]
"""The newest version of Malachi at which a file was read; other files were read at older ones."""
STATUSES: Mapping[str, Status] = {
    counterexample: _parse_status(bug, counterexample)
    for bug in PROTOCOL_BUGS
    for counterexample in bug.variants
}
"""The status in today's Malachi of each counterexample that belongs to a bug, by its name."""


def status_of(bug: ProtocolBug) -> Status:
    """Return a bug's status in today's Malachi, which is the status of one of its counterexamples.

    If some counterexamples can happen today, the one with the strongest evidence is chosen.
    Otherwise the one with the weakest evidence is chosen, because ruling out the bug depends on it.
    """
    variants = [STATUSES[each] for each in bug.variants]
    choose = min if any(each.is_reachable for each in variants) else max
    return choose(variants, key=lambda each: each.rank)


ABSENT_BUGS = frozenset(each.name for each in PROTOCOL_BUGS if not status_of(each).is_in_code)
"""The bugs of the documented protocol that today's Malachi does not have."""
BROKEN_BY_CODE_BUG: Mapping[str, list[str]] = {bug: bug_files()[bug]["breaks"] for bug in CODE_BUGS}
"""The invariants that each bug of `CODE_BUGS` breaks."""


def bugs_open_today(bugs: Collection[str]) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Return each named bug that Malachi's code has, with the invariants that it breaks."""
    of_code = ((bug, tuple(breaks)) for bug, breaks in BROKEN_BY_CODE_BUG.items() if bug in bugs)
    of_protocol = (
        (bug, (*breaks, *bug_files()[bug]["design"].get("also_breaks", ())))
        for bug, breaks in bugs_with_invariants(set(bugs) - ABSENT_BUGS)
    )
    # The first bug that fits gets the blame, and those of the code have the narrower triggers.
    return (*of_code, *of_protocol)
