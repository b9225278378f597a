"""A solver whose constraints are never taken back, and whose queries can be stopped."""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from functools import cache, partial

import z3

from malachi_model.checker.prove.engine.integers import Atom
from malachi_model.checker.prove.engine.solving import (
    Clause,
    UndecidedError,
    Values,
    model_values,
    z3_formula,
)
from malachi_model.checker.search.report import collector_paused

POLL = 0.05
"""The seconds after which a query asks again whether it has to stop."""


class GrowingSolver:
    """Constraints that are only added to, so that Z3 keeps what it has learnt of them.

    It gives up as soon as `is_stopped` says so, or once a query takes too long. Python runs no
    signal handler during a call of Z3, so another thread makes that call.
    """

    def __init__(self, is_stopped: Callable[[], bool], seconds_per_query: int) -> None:
        self._is_stopped = is_stopped
        self._formula = cache(partial(z3_formula, cache(z3.Int)))
        self._solver = z3.SimpleSolver()
        # With `ctrl_c`, Z3 would keep the signal to itself.
        self._solver.set(ctrl_c=False, timeout=seconds_per_query * 1000)

    def add(self, *alternatives: Clause) -> None:
        """Assert that at least one of the given sets of constraints holds."""
        self._solver.add(z3.Or([z3.And([*map(self._formula, atoms)]) for atoms in alternatives]))

    def satisfying_values(self, *further: Atom) -> Values | None:
        """Return integers that satisfy all constraints and `further`, or None.

        Raises UndecidedError if it gives up.
        """
        answer = self._check([*map(self._formula, further)])
        if answer == z3.unknown:
            raise UndecidedError(f"the solver gave up: {self._solver.reason_unknown()}")
        return model_values(self._solver.model()) if answer == z3.sat else None

    def _check(self, assumed: Sequence[z3.BoolRef]) -> z3.CheckSatResult:
        if self._is_stopped():
            raise UndecidedError("it was asked to stop")
        # The collector would free Z3's objects in one thread while the other uses them.
        with collector_paused(), ThreadPoolExecutor(1) as thread:
            answer = thread.submit(self._solver.check, *assumed)
            try:
                while not (wait([answer], POLL).done or self._is_stopped()):
                    pass
            finally:
                while not answer.done():
                    self._solver.interrupt()
                    wait([answer], POLL)
        return answer.result()
