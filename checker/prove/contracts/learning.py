"""A solver that answers most queries from what Z3 said about earlier ones.

The paths of a page ask the same comparison under constraints that differ only in what does not
matter to it. If a query has no solution, Z3 names some constraints that already contradict each
other, an *unsat core*. Any later query with those has no solution either.
"""

from collections import defaultdict
from collections.abc import Sequence

import z3

from malachi_model.checker.prove.engine.integers import Atom
from malachi_model.checker.prove.engine.solving import (
    Clause,
    Solver,
    UndecidedError,
    Values,
    _Frame,
    model_values,
)


class LearningSolver(Solver):
    """A `Solver` that keeps the unsat cores of its queries."""

    def __init__(self, timeout: float | None) -> None:
        super().__init__(timeout)
        # These settings suit many small queries.
        self._solver.set(**{"arith.solver": 2, "relevancy": 0, "auto_config": False})
        self._cores = defaultdict[Clause, list[frozenset[int]]](list)
        """By what was asked, the sets of assertions that exclude it, as their numbers."""
        self._terms: dict[int, z3.BoolRef] = {}

    def _solve(self, frames: Sequence[_Frame], further: tuple[Atom, ...]) -> Values | None:
        numbers = {frame.number for frame in frames}
        if any(core <= numbers for core in self._cores[further]):
            return None
        self._solver.push()  # or Z3 would go on deciding the comparisons of all earlier queries
        try:
            return self._ask(frames, further)
        finally:
            self._solver.pop()

    def _ask(self, frames: Sequence[_Frame], further: tuple[Atom, ...]) -> Values | None:
        numbers = [frame.number for frame in frames]
        for frame in frames:
            if frame.number not in self._terms:
                self._terms[frame.number] = self._disjunction(frame.alternatives)
        terms = [*(self._terms[number] for number in numbers), *map(self._formula, further)]
        # `Solver.check` would spend more time on checking each argument than on solving.
        array = (z3.Ast * len(terms))(*(term.ast for term in terms))
        solver = self._solver
        answer = z3.Z3_solver_check_assumptions(solver.ctx.ref(), solver.solver, len(terms), array)
        if answer == z3.Z3_L_UNDEF:
            raise UndecidedError(f"the solver gave up: {solver.reason_unknown()}")
        if answer == z3.Z3_L_FALSE:
            used = {term.ast.value for term in solver.unsat_core()}
            core = (number for number in numbers if self._terms[number].ast.value in used)
            self._cores[further].append(frozenset(core))
            return None
        return model_values(solver.model())
