"""What each hole and finding is in today's Malachi, with its real callers: see `today.toml`."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any, Literal, get_args

from malachi_model.checker.inputs import shipped_toml
from malachi_model.checker.world.causes import CAUSES, Cause, Likelihood, breaches_of

Verdict = Literal["reachable", "fixed", "impossible"]
Evidence = Literal["run", "read", "modelled"]
"""The strongest first."""
EVIDENCE: Mapping[Evidence, str] = {
    "run": "run on its modules",
    "read": "read in its source, not run",
    "modelled": "only modelled",
}


@dataclass(frozen=True, slots=True)
class Status:
    """What one finding is today. `today.toml` explains the fields."""

    finding: str
    verdict: Verdict
    evidence: Evidence
    note: str = ""
    scope: str = ""
    """With the setting `callers=today`; empty where no script shows the verdict."""
    is_new: bool = False
    repairs: tuple[str, ...] = ()
    promise: str = ""
    switch: str = ""

    @property
    def is_reachable(self) -> bool:
        """Whether today's callers can make it happen."""
        return self.verdict == "reachable"

    @property
    def rank(self) -> tuple[bool, int]:
        """Sorts the reachable ones first, and among them those with the strongest evidence."""
        return not self.is_reachable, get_args(Evidence).index(self.evidence)

    @property
    def in_words(self) -> str:
        """The verdict, with the version, the evidence and the note."""
        said = f"{self.verdict} in Malachi {VERSION} ({EVIDENCE[self.evidence]})"
        return f"{said}: {self.note}" if self.note else said


def _status(cause: Cause, finding: str, entry: Mapping[str, Any]) -> Status:
    scope = f"{entry['scope']}:callers=today" if "scope" in entry else ""
    repairs = tuple(entry.get("repairs", cause.repairs))
    return Status(finding, **{**entry, "scope": scope, "repairs": repairs})


_LISTED = shipped_toml("malachi_model.checker.world", "today.toml")
VERSION: str = _LISTED["version"]
COMMITS: str = _LISTED["commits"]
STATUSES: Mapping[str, Status] = {
    finding: _status(cause, finding, _LISTED["findings"][finding])
    for cause in CAUSES
    for finding in cause.variants
}
"""By the name of each finding that belongs to a hole."""


def status_of(hole: Cause) -> Status:
    """Return the status of the variant that speaks for a hole.

    That is the reachable one with the strongest evidence. If none is reachable, it is the one
    with the weakest, since the hole is no better known than that.
    """
    variants = [STATUSES[each] for each in hole.variants]
    choose = min if any(each.is_reachable for each in variants) else max
    return choose(variants, key=lambda each: each.rank)


HOLES: tuple[Cause, ...] = tuple(
    sorted(CAUSES, key=lambda it: (status_of(it).rank, get_args(Likelihood).index(it.likelihood)))
)
"""The real ones first: those that were run, the likeliest first, then the other reachable ones."""


def breaches_today(holes: Collection[str]) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Return those of some holes that are reachable, with the invariants that each breaks today."""
    reachable = {each.name for each in CAUSES if status_of(each).is_reachable}
    return tuple(
        (hole, (*breaks, *_LISTED["also_breaks"].get(hole, ())))
        for hole, breaks in breaches_of(reachable.intersection(holes))
    )
