"""What a comparison finds, as plain data: nothing here refers to a value of either version."""

from dataclasses import dataclass, field, fields
from typing import Literal

SIDES = ("old", "new")
Kind = Literal["replaced", "added", "removed", "raises", "law", "reply", "free"]
"""`law`: an invariant judges a run otherwise. `reply`: a step differs in its reply alone.
`free`: a call goes otherwise, and both suites accept both ways."""
Subject = Literal[
    "scope", "label", "scenario", "finding", "code", "declaration", "law", "clause", "suite"
]


@dataclass(frozen=True, slots=True)
class Cause:
    """The innermost function that answers otherwise for the same arguments."""

    function: str
    place: str = ""
    """File and line."""
    clauses: tuple[str, ...] = ()
    fields: tuple[str, ...] = ()
    """The parts of its answer that differ; none where that is not known."""

    def is_like(self, other: "Cause") -> bool:
        """Whether both are taken for one change."""
        overlap = not self.fields or not other.fields or {*self.fields} & {*other.fields}
        files = {each.place.partition(":")[0] for each in (self, other)}
        return self.function == other.function and len(files) == 1 and bool(overlap)


@dataclass(frozen=True, slots=True)
class Change:
    """Something that has a name, as each version has it."""

    name: str
    old: str
    new: str


@dataclass(frozen=True, slots=True)
class Ending:
    """How one version ends the run of a difference."""

    outcome: str | None
    """None where it has no such step."""
    breaks: tuple[str, ...] = ()
    """The invariants that the run breaks first."""
    case: str | None = None
    """The text of a case file; none where the format cannot express the run."""


@dataclass(frozen=True, slots=True)
class Difference:
    """A run that both versions take alike, and the step at which they part."""

    kind: Kind
    cause: Cause
    run: tuple[str, ...]
    old: Ending
    new: Ending
    values: tuple[Change, ...] = ()
    scopes: tuple[str, ...] = ()
    """Where it shows. The run is from the first scope, or else from the first scenario."""
    scenarios: tuple[str, ...] = ()
    also_breaks: tuple[tuple[str, str], ...] = ()
    """Invariants that its run in another scope breaks in the new version, each with that scope."""


@dataclass(frozen=True, slots=True)
class Searched:
    """One scope that both versions were run in."""

    name: str
    states: int
    is_finished: bool


@dataclass(frozen=True, slots=True)
class Verdicts:
    """A scenario that judges the brokers of the two versions differently."""

    name: str
    suite: str
    """The version whose suite it is from."""
    old: str
    new: str


@dataclass(frozen=True, slots=True)
class Gap:
    """Something that changed, or may have, and was not compared."""

    subject: Subject
    name: str
    reason: str


@dataclass(slots=True)
class Result:
    """What some or all of a comparison found."""

    differences: list[Difference] = field(default_factory=list)
    verdicts: list[Verdicts] = field(default_factory=list)
    changed_findings: list[Change] = field(default_factory=list)
    gaps: list[Gap] = field(default_factory=list)
    scopes: list[Searched] = field(default_factory=list)
    scenarios: list[str] = field(default_factory=list)
    findings: list[str] = field(default_factory=list)
    functions: list[str] = field(default_factory=list)
    """The edited functions that ran, and that no difference is attributed to."""
    probes: list[int] = field(default_factory=list)
    """The changed code that ran where its effect was compared."""
    stopped: list[str] = field(default_factory=list)
    """What a limit or an interrupt ended."""

    def add(self, other: "Result") -> None:
        """Take in what another part found."""
        for each in fields(self):
            getattr(self, each.name).extend(getattr(other, each.name))

    def stop(self, subject: Subject, name: str, reason: str) -> None:
        """Note that something was not compared to its end."""
        self.stopped.append(name)
        self.gaps.append(Gap(subject, name, reason))

    @property
    def verdict(self) -> Literal["different", "undetermined", "same"]:
        """`same` only where nothing that changed was left out."""
        if self.differences or self.verdicts or self.changed_findings:
            return "different"
        return "undetermined" if self.gaps else "same"

    def failing(self, broker: str) -> list[Verdicts]:
        """The scenarios of the other version that the broker of one version fails."""
        others = (each for each in self.verdicts if each.suite != broker)
        return [each for each in others if getattr(each, broker) != "pass"]

    @property
    def direction(self) -> Literal["stricter", "looser", "neither"] | None:
        """Whether runs were only forbidden, only allowed, or both; none where no run was."""
        kinds = {each.kind for each in self.differences}
        forbids = bool(kinds & {"replaced", "reply", "removed", "raises"} or self.failing("old"))
        allows = bool(kinds & {"replaced", "reply", "added", "raises"} or self.failing("new"))
        if forbids:
            return "neither" if allows else "stricter"
        return "looser" if allows else None


def raised(error: BaseException) -> str:
    """An exception in one line."""
    return " ".join(f"raises {type(error).__name__}: {error}".split()).removesuffix(":")
