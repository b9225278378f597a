"""Finds a counterexample to one invariant quickly, by running only a part of its proof.

A proof obligation first picks the *shape* of a state, such as its number of segments, and leaves
the integers symbolic. A test that knows which shape shows a defect fixes those picks.
"""

from collections.abc import Mapping, Sequence

from malachi_model.checker.prove.engine.paths import Draw, Explorer, Value
from malachi_model.checker.prove.engine.stand_ins import symbolic_lengths
from malachi_model.extensions.archive.prove.proving import Obligation, StepCounterexample


class Narrowed:
    """Passes every choice on to `draw`, except those for which `picks` gives an index."""

    def __init__(self, draw: Draw, picks: Mapping[str, int]) -> None:
        self.draw = draw
        self.picks = picks
        self.integer = draw.integer
        self.assume = draw.assume
        self.once = draw.once

    def pick(self, name: str, options: Sequence[Value]) -> Value:
        """Return the fixed option for this choice, if it has one."""
        return options[self.picks[name]] if name in self.picks else self.draw.pick(name, options)


def refuted(stage: Obligation, invariant: str, picks: Mapping[str, int]) -> StepCounterexample:
    """Return the first values that violate an invariant, given some picks. Fails if none do."""
    explorer = Explorer()
    with symbolic_lengths():
        paths = explorer.paths(lambda: tuple(stage(Narrowed(explorer, picks))))
        for path in paths:
            claims = (each for taken in path.outcome for each in taken.claims)
            for claim in (each for each in claims if each.invariant == invariant):
                for branch in explorer.branches(claim.holds):
                    # The invariant is false on this branch, and its witness has concrete integers.
                    if not branch.outcome:
                        paths.close()
                        return StepCounterexample(
                            {**path.picks, **branch.picks, **picks}, branch.witness
                        )
    raise AssertionError(f"{invariant} is proved")
