"""The results of comparing two versions, as plain data that holds no objects of either."""

from dataclasses import dataclass, field, fields
from typing import Literal

SIDES = ("old", "new")
Kind = Literal["replaced", "added", "removed", "raises", "law", "reply", "free"]
"""The kind of a difference between two versions.

`replaced`: a step has a different outcome. `added`, `removed`: it has one outcome more, or one
fewer. `raises`: a version raises an exception. `law`: an invariant holds in only one version.
`reply`: a step differs only in its reply. `free`: a call behaves differently, and both conformance
suites accept both behaviours.
"""
Subject = Literal[
    "scope", "label", "scenario", "finding", "code", "declaration", "law", "clause", "suite"
]


@dataclass(frozen=True, slots=True)
class Origin:
    """The innermost function whose result differs between the versions for the same arguments."""

    function: str
    place: str = ""
    """The function's file and line, as `path:line`."""
    clauses: tuple[str, ...] = ()
    fields: tuple[str, ...] = ()
    """The fields of the function's result that differ; empty if they are unknown."""

    def is_like(self, other: Origin) -> bool:
        """Return whether two causes name the same function, with overlapping or unknown fields."""
        overlap = not self.fields or not other.fields or {*self.fields} & {*other.fields}
        files = {each.place.partition(":")[0] for each in (self, other)}
        return self.function == other.function and len(files) == 1 and bool(overlap)


@dataclass(frozen=True, slots=True)
class ValueDiff:
    """A named value, with its text in the old and in the new version."""

    name: str
    old: str
    new: str


@dataclass(frozen=True, slots=True)
class VersionEnding:
    """How a run that shows a difference ends in one version: last step and broken invariants."""

    outcome: str | None
    """The label of the last step's outcome; None if this version has no such step."""
    breaks: tuple[str, ...] = ()
    """The invariants that the run breaks, at the earliest step that breaks any."""
    case: str | None = None
    """The run as the text of a case file; None if the format cannot express the run."""


@dataclass(frozen=True, slots=True)
class VersionDifference:
    """A run on which both versions agree, and the step at which they then diverge."""

    kind: Kind
    cause: Origin
    run: tuple[str, ...]
    old: VersionEnding
    new: VersionEnding
    values: tuple[ValueDiff, ...] = ()
    scopes: tuple[str, ...] = ()
    """The scopes that show the difference.

    The example in `run` comes from the first of them, or from a conformance scenario if there is
    none.
    """
    scenarios: tuple[str, ...] = ()
    also_breaks: tuple[tuple[str, str], ...] = ()
    """Further invariants that the new version breaks, each with the scope that shows it."""

    @property
    def broken(self) -> tuple[str, ...]:
        """The invariants that either version breaks."""
        return (*self.old.breaks, *self.new.breaks, *dict(self.also_breaks))


@dataclass(frozen=True, slots=True)
class ComparedScope:
    """A scope that was searched in both versions, with the number of states compared."""

    name: str
    states: int
    is_finished: bool


@dataclass(frozen=True, slots=True)
class ScenarioVerdicts:
    """A conformance scenario in which the old and the new version get different verdicts."""

    name: str
    suite: str
    """The version whose suite contains the scenario: `old` or `new`."""
    old: str
    new: str


@dataclass(frozen=True, slots=True)
class Gap:
    """A note for the report on something that may have changed, but was not compared."""

    subject: Subject
    name: str
    reason: str


@dataclass(slots=True)
class Comparison:
    """The result of a comparison, or of one part of it."""

    differences: list[VersionDifference] = field(default_factory=list)
    verdicts: list[ScenarioVerdicts] = field(default_factory=list)
    changed_counterexamples: list[ValueDiff] = field(default_factory=list)
    gaps: list[Gap] = field(default_factory=list)
    scopes: list[ComparedScope] = field(default_factory=list)
    scenarios: list[str] = field(default_factory=list)
    counterexamples: list[str] = field(default_factory=list)
    functions: list[str] = field(default_factory=list)
    """The names of the edited functions that ran, but caused no reported difference."""
    probes: list[int] = field(default_factory=list)
    """The ids of the pieces of changed code that ran while the versions were compared.

    Each piece is marked by a probe, an inserted call that reports when it runs.
    """
    stopped: list[str] = field(default_factory=list)
    """The names of the scopes, counterexamples and scenarios that a limit
    or an interrupt stopped.
    """

    def add(self, other: Comparison) -> None:
        """Merge another partial result into this one."""
        for each in fields(self):
            getattr(self, each.name).extend(getattr(other, each.name))

    def record_stop(self, subject: Subject, name: str, reason: str) -> None:
        """Record that the comparison of a scope, counterexample or scenario was stopped early."""
        self.stopped.append(name)
        self.gaps.append(Gap(subject, name, reason))

    @property
    def verdict(self) -> Literal["different", "undetermined", "same"]:
        """The overall verdict: `same` only if nothing differs and every change was compared."""
        if self.differences or self.verdicts or self.changed_counterexamples:
            return "different"
        return "undetermined" if self.gaps else "same"

    def failed_by(self, version: str) -> list[ScenarioVerdicts]:
        """Return the scenarios of the other version's suite that `version` (`old` or `new`) fails.

        Only scenarios in which the versions differ are considered.
        """
        others = (each for each in self.verdicts if each.suite != version)
        return [each for each in others if getattr(each, version) != "pass"]

    @property
    def direction(self) -> Literal["stricter", "looser", "neither"] | None:
        """How the new version's allowed runs compare with the old one's.

        It is `stricter` if it only forbids runs, `looser` if it only allows new ones, `neither` if
        it does both, and None if it does neither.
        """
        kinds = {each.kind for each in self.differences}
        forbids = bool(kinds & {"replaced", "reply", "removed", "raises"} or self.failed_by("old"))
        allows = bool(kinds & {"replaced", "reply", "added", "raises"} or self.failed_by("new"))
        if forbids:
            return "neither" if allows else "stricter"
        return "looser" if allows else None


def error_line(error: BaseException) -> str:
    """Return `raises TYPE: MESSAGE` for an exception, on one line."""
    return " ".join(f"raises {type(error).__name__}: {error}".split()).removesuffix(":")
