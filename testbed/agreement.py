"""Searches a model with and without symmetry, and compares the results."""

from collections.abc import Iterator
from dataclasses import dataclass

from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Report


@dataclass(frozen=True, slots=True)
class Compared:
    """What came of one model."""

    name: str
    whole: Report
    symmetric: Report

    def disagreements(self) -> Iterator[str]:
        """Yield a line if the two searches have different results."""
        whole, symmetric = self.whole, self.symmetric
        if verdict(symmetric) != verdict(whole):
            yield f"{self.name}: {verdict(symmetric)} up to symmetry, {verdict(whole)} whole"
        elif symmetric.trace is None and reached(symmetric) != reached(whole):
            yield f"{self.name}: other goals are reached up to symmetry than whole"

    def line(self) -> str:
        """Return the verdict and the sizes as one line."""
        share = f"{self.symmetric.states / self.whole.states:.0%} up to symmetry"
        return f"{self.name:<28} {verdict(self.whole):<10} {self.whole.states:>9,} states, {share}"


def verdict(report: Report) -> str:
    """Answer what came of the invariants: a search that leaves states out calls no rule dead."""
    if report.trace is not None:
        return "broken"
    return "unfinished" if report.stopped_by else "holds"


def reached(report: Report) -> list[bool]:
    """Answer which goals some state reaches; in how many states is another matter."""
    return [goal.reached for goal in report.goals]


def compared(name: str, model: Model) -> Compared | None:
    """Search a model in both ways. Return None if it cannot be searched up to symmetry."""
    if not model.symmetries or model.progress or model.accepting is not None:
        return None
    return Compared(name, search(model), search(model, options=Options(symmetry=True)))
