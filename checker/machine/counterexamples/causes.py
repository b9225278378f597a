"""Names the known bug behind a counterexample: that whose fix makes the same run harmless.

A run is replayed by its actions, as far as the other rules allow them. For example, with the fix
of `refused-command`, f2 no longer sends its record to the wrong segment, and nothing is lost.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import copy
from functools import cached_property
from itertools import islice, product
from typing import NamedTuple

from malachi_model.checker.machine.counterexamples.transitions import harm_by_name, run_of
from malachi_model.checker.machine.steps.labels import call_text
from malachi_model.checker.machine.steps.lists import (
    actions_of,
    at_rest_of,
    messages_of,
    spontaneous_of,
)
from malachi_model.checker.machine.steps.moves import SETTLING, recovery_comes_to_an_end, start_in
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State, Step

MOST_STAND_INS = 5_000
"""This allows for three new actions in one run."""


class Fix(NamedTuple):
    """One way to close a known bug."""

    bug: str
    size: int
    """A large fix closes other bugs too, so the smallest one that helps names the cause."""
    start: Callable[[], State]
    """Returns the initial state with this fix."""
    basis: Callable[[], State] | None = None
    """The same with only the fixes that it builds on. If those suffice, it names no cause."""


class HarmfulRun:
    """The actions of a counterexample, which can be tried with other rules."""

    def __init__(self, model: Model, trace: Trace) -> None:
        self._model, self._trace = model, trace
        self.invariant = trace.law.name

    @cached_property
    def steps(self) -> list[Step]:
        """Its steps, without those of the test of recovery."""
        moves = zip(run_of(self._model, self._trace), self._trace.moves, strict=True)
        return [taken[0].after.step for taken, move in moves if move.step != SETTLING]

    def end_from(self, start: State) -> State:
        """Return the state after those of its actions that can be taken."""
        return _replayed(start, self.steps)

    def is_harmless_from(self, start: State, invariant: str = "") -> bool:
        """Return whether its actions keep an invariant, by default the violated one."""
        return _keeps(self.end_from(start), invariant or self.invariant)

    def is_harmful_from(self, start: State) -> bool:
        """Return whether its actions violate the same invariant, if the machine has that one."""
        return _has(start, self.invariant) and not self.is_harmless_from(start)

    def is_possible_from(self, start: State) -> bool:
        """Return whether each of its requests, timers and faults can happen."""
        messages = messages_of(start)
        requests = [step for step in self.steps if step.action not in messages]
        taken = [it for it in states_along(start, self.steps) if it.step.action not in messages]
        return len(taken) == len(requests)

    def with_stand_ins(self, start: State) -> Iterator[tuple[list[str], HarmfulRun]]:
        """Yield each run in which actions of a machine take the place of those that it lacks."""
        own = spontaneous_of(start_in(self._model)).keys() - spontaneous_of(start).keys()
        new = [*dict.fromkeys(step.action for step in self.steps if step.action in own)]
        known = [it for it in spontaneous_of(start) if it is not actions.lose]
        for chosen in islice(product(known, repeat=len(new)), MOST_STAND_INS if new else 0):
            other, run = dict(zip(new, chosen, strict=True)), copy(self)
            run.steps = [it._replace(action=other.get(it.action, it.action)) for it in self.steps]
            yield [it.__name__ for it in chosen], run

    def curing(self, fixes: Iterable[Fix]) -> list[Fix]:
        """Return the fixes with which it is harmless, the likeliest cause first."""
        cures = [fix for fix in fixes if self.is_harmless_from(fix.start())]
        return sorted(cures, key=lambda fix: (self._is_needless(fix), fix.size))

    def _is_needless(self, fix: Fix) -> bool:
        return fix.basis is not None and self.is_harmless_from(fix.basis())

    def trigger(self, start: State, fixed: State) -> int:
        """Return the number of the last step from which on a fix still prevents the harm."""
        for taken in reversed(range(len(self._trace.moves))):
            state = copy(_replayed(start, self.steps[:taken]))
            state.rules = fixed.rules
            if _keeps(_replayed(state, self.steps[taken:]), self.invariant):
                return taken + 1
        return 1


def states_along(state: State, steps: Sequence[Step]) -> Iterator[State]:
    """Yield the state after each of some steps that can be taken, or after one like it."""
    for step in steps:
        is_known = step.action in actions_of(state)
        found = list(actions.outcomes(state, step.action, step.frontend)) if is_known else []
        same = [after for after in found if call_text(after.step) == call_text(step)]
        if found:
            state = min(same or found, key=lambda after: str(after.step))
            yield state


def _replayed(state: State, steps: Sequence[Step]) -> State:
    return [state, *states_along(state, steps)][-1]


def _has(state: State, invariant: str) -> bool:
    return any(it.__name__ == invariant for it in (*at_rest_of(state), recovery_comes_to_an_end))


def _keeps(state: State, invariant: str) -> bool:
    return _has(state, invariant) and harm_by_name(state, invariant) is None
