"""Groups findings by their cause, a protocol hole or a broken assumption: see `holes.toml`."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any, Literal

from malachi_model.checker.model.calls.repairs import REPAIRS, with_dependencies
from malachi_model.checker.support.inputs import shipped_toml
from malachi_model.spec.clauses import sentence_of

Likelihood = Literal["likely", "possible", "unlikely", "not in production"]


@dataclass(frozen=True, slots=True)
class Hole:
    """One hole of the protocol, with the findings that show it."""

    name: str
    title: str
    way: str
    """The most likely way in which the hole is triggered in production."""
    seen_as: str
    likelihood: Likelihood
    because: str
    closed_by: str
    """The clauses of the hole's repairs, in one paragraph."""
    variants: Mapping[str, str]
    """For each finding of this hole, by name, what distinguishes it from the others."""
    repairs: tuple[str, ...] = ()
    breaks: tuple[str, ...] = ()
    """The invariants of harm (the promises to users) that the hole is known to break."""


def repair_in_words(name: str) -> str:
    """Return a description of a repair: its clause, and the other repairs that it needs."""
    repair = REPAIRS[name]
    needs = " and ".join(each for each in with_dependencies([name]) if each != name)
    said = f"{name} ({repair.clause}): {sentence_of(repair.clause)}"
    return f"{said} Adopt it only with {needs}." if needs else said


def _parse_hole(entry: dict[str, Any]) -> Hole:
    lists = {key: tuple(entry[key]) for key in ("repairs", "breaks")}
    return Hole(closed_by=" ".join(map(repair_in_words, entry["repairs"])), **(entry | lists))


_LISTED = shipped_toml("malachi_model.checker.model.findings", "holes.toml")
CAUSES: tuple[Hole, ...] = tuple(map(_parse_hole, _LISTED["cause"]))
"""All known holes of the protocol, the most important first."""
ASSUMED: Mapping[str, str] = _LISTED["assumed"]
"""For each finding that needs a broken assumption, the name of that assumption."""


def hole_of(finding: str) -> Hole | None:
    """Return the hole that causes a finding, or None if a broken assumption causes it."""
    return next((cause for cause in CAUSES if finding in cause.variants), None)


def holes_with_invariants(holes: Collection[str]) -> tuple[tuple[str, tuple[str, ...]], ...]:
    """Return each known hole named in `holes`, with the invariants that it breaks."""
    return tuple((each.name, each.breaks) for each in CAUSES if each.name in holes)


def open_holes(repairs: Collection[str]) -> list[Hole]:
    """Return the holes that these repairs do not close."""
    return [it for it in CAUSES if not (it.repairs and {*it.repairs} <= {*repairs})]
