"""Do searches up to symmetry agree with whole ones? `python -m bench.agreement`.

Every listed scope up to a size, and every named defect, is searched in both ways if its model
declares symmetries and has no progress goals. The verdicts must be the same, and where they hold,
the goals too. It prints a line for each model, with the share of its states that was left, and
exits with 1 where two searches disagree.
"""

import argparse
import sys
from collections.abc import Iterator
from dataclasses import dataclass

from malachi_model.checker.model.defects.defects import DEFECTS
from malachi_model.checker.model.scopes.scopes import SCOPES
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
    """Answer what came of the laws: a search that leaves states out calls no rule dead."""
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


def models(most: int) -> Iterator[tuple[str, Model]]:
    """Answer the scopes of at most so many states, and all defects."""
    for scope in SCOPES:
        if scope.size is not None and scope.size.states <= most:
            yield scope.name, scope.build()
    for defect in DEFECTS:
        yield f"defect {defect.name}", defect.build()


def main() -> int:
    """Compare all models; answer 1 where any searches disagree."""
    parser = argparse.ArgumentParser(prog="python -m bench.agreement", description=__doc__)
    parser.add_argument("--most", type=int, default=60_000, help="states of a scope (60,000)")
    disagreements: list[str] = []
    for name, model in models(parser.parse_args().most):
        if found := compared(name, model):
            print(found.line(), flush=True)
            disagreements += found.disagreements()
    for each in disagreements:
        print(f"WRONG: {each}", file=sys.stderr)
    return 1 if disagreements else 0


if __name__ == "__main__":
    sys.exit(main())
