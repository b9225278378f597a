"""`simulate BUDGET`: random walks within one budget of any size, on all cores.

Each walk has its own seed. Workers take them in batches, and the first failing walk is repeated
here, so no result depends on the number of workers.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial
from itertools import count, islice
from random import Random

from malachi_model.checker.machine.counterexamples.confirming import moves_through
from malachi_model.checker.machine.scopes.blaming import trace_of
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.scopes.tapping import tappable
from malachi_model.checker.machine.searching.model import parts_along
from malachi_model.checker.machine.settings.budgets import ANY
from malachi_model.checker.machine.steps.lists import actions_of, code_of
from malachi_model.checker.machine.steps.moves import (
    Asking,
    Holding,
    Stepping,
    changes_nothing,
    first_failing,
    note_effect,
    start_in,
)
from malachi_model.checker.machine.steps.slips import explained, require_valid_state
from malachi_model.checker.machine.steps.variables import key_of, values_of
from malachi_model.checker.machine.walking.walks import ERROR, Run, Walker, shrunk
from malachi_model.checker.search.chosen_invariants import invariant_names_of
from malachi_model.checker.search.report import GoalReport, InvariantReport, Limits, Trace
from malachi_model.checker.search.simulation import WalkReport
from malachi_model.checker.support.processes import REQUEST, map_in_order
from malachi_model.checker.support.shrinking import may_go_on
from malachi_model.checker.versions.evidence import Evidence, gathering
from malachi_model.checker.versions.observing.observer import observed
from malachi_model.checker.versions.recorded_rules import edited_files
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import State, Step

BATCH, BATCHES = 10, 32
"""The walks of one task, and the tasks that are handed out at a time."""
CAREFUL_WALKS = 2
"""The first walks look at each step of a user's code as closely as a search does."""
SHRINKING_STEPS = 50_000
"""Shrinking ends after it has played so many steps. Its cost grows with the square of a run."""


@dataclass
class Tally:
    """What some walks have come to."""

    walks: int = 0
    steps: int = 0
    rests: int = 0
    most: Counter[str] = field(default_factory=Counter)
    """How often a single walk has taken each action, at most."""
    longest: tuple[int, int] = (0, 0)
    """The steps of the longest walk, and its negated number."""
    failing: int | None = None
    evidence: Evidence = field(default_factory=Evidence)

    def add(self, other: Tally) -> None:
        """Count the walks that come next."""
        self.walks += other.walks
        self.steps += other.steps
        self.rests += other.rests
        self.most |= other.most
        self.longest, self.failing = max(self.longest, other.longest), other.failing
        self.evidence.update(other.evidence)


class Simulation:
    """The walks of one command."""

    def __init__(self, scope: Scope, seed: int, most_steps: int) -> None:
        assert scope.machine is not None, "it is a budget"
        self._scope, self._seed, self._most_steps = scope, seed, most_steps
        self._model = model = scope.build()
        self._budget = {**dict.fromkeys(scope.machine.added, 1), **scope.machine.budget}
        self._further = [it for it in model.laws if not isinstance(it.holds, Holding)]
        start, is_checked = start_in(model), invariant_names_of(model).__contains__
        further = self._broken if self._further or model.step_laws else None
        self._careful = Walker(start, is_checked, further)
        self._walker = Walker(tappable(start), is_checked, further)
        self._idle = {it for it in actions_of(start) if scope.machine.experiment}
        """The actions that have not changed a state yet."""
        self._is_changed = bool(scope.options or edited_files())
        self.tally = Tally()

    def _broken(self, before: State, after: State) -> str | None:
        """Return a violated invariant or action property that the machine does not list."""
        for demand in self._further:
            if isinstance(demand.holds, Asking):
                if first_failing(after, [demand.holds.invariant]):
                    return demand.name
            elif not demand.holds(*map(values_of(after).__getitem__, demand.reads)):
                return demand.name
        is_change = self._model.step_laws and key_of(before) != key_of(after)
        for of_steps in self._model.step_laws if is_change else ():
            holds = of_steps.holds
            if isinstance(holds, Stepping) and holds.harm_between(before, after):
                return of_steps.name
        return None

    def walk(self, number: int) -> Run:
        """Take the walk that has this number."""
        dice = Random(f"{self._seed}/{number}")  # noqa: S311 - repeatable, and no secret
        is_careful = number < CAREFUL_WALKS and self._is_changed
        walker = self._careful if is_careful else self._walker
        take = _take_carefully if is_careful else actions.take
        return walker.judged(islice(walker.drawn(dice, self._budget, take), self._most_steps))

    def _batch(self, limits: Limits, numbers: Sequence[int]) -> Tally:
        tally = Tally()
        with gathering() as tally.evidence:
            for number in numbers:
                if limits.passed(0):
                    break
                # This notices a variable outside the state.
                run, _ = observed(partial(self.walk, number), lambda _: True)
                taken = Counter(step.action.__name__ for step in run.steps)
                steps, is_at_rest = len(run.steps), not run.path[-1].network
                tally.add(Tally(1, steps, is_at_rest, taken, (steps, -number)))
                self._note_effects(run)
                if run.harm:
                    tally.failing = number
                    break
        return tally

    def _note_effects(self, run: Run) -> None:
        for before, after in zip(run.path, run.path[1:], strict=False) if self._idle else ():
            if (action := after.step.action) in self._idle:
                has_effect = not changes_nothing(before, after)
                note_effect(action, has_effect=has_effect)
                self._idle -= {action} if has_effect else set()

    def run(
        self, walks: int | None, limits: Limits, workers: int, progress: Callable[[int, int], None]
    ) -> WalkReport:
        """Take so many walks, or as many as fit into the time. Raises ModelError."""
        tally = self.tally
        for outcome in self._outcomes(islice(count(), walks), limits, workers):
            tally.add(outcome)
            progress(tally.walks, tally.steps)
        return self._report(limits, is_cut_short=tally.walks < (walks or 0))

    def _outcomes(self, numbers: Iterator[int], limits: Limits, workers: int) -> Iterator[Tally]:
        """Yield the tallies of the batches in order, up to one that fails."""
        batches = iter(lambda: [*islice(numbers, BATCH)], [])
        while not limits.passed(0) and (due := [*islice(batches, BATCHES * workers)]):
            together = max(len(due) // (4 * workers), 1)
            outcomes = map_in_order(partial(self._batch, limits), due, workers, together)
            with closing(outcomes):
                for outcome in outcomes:
                    yield outcome
                    if outcome.failing is not None:
                        return

    def _report(self, limits: Limits, *, is_cut_short: bool) -> WalkReport:
        tally, trace, walked = self.tally, None, None
        if tally.failing is not None:
            run = self.walk(tally.failing)
            walked = len(run.steps)
            trace = trace_of(self._scope, self._shrunk(run))
        spent = ((it, times) for it, times in self._budget.items() if times not in {0, ANY})
        goals = (
            GoalReport(f"use up the budget {action}={times}", tally.most[action] == times)
            for action, times in spent
        )
        unfired = {it.rule_name for it in self._model.steps[:-1]} - {*tally.most}
        return WalkReport(
            model=self._model.name,
            verdict="broken" if trace else "unbroken",
            seed=self._seed,
            walks=tally.walks,
            steps=tally.steps,
            rests=tally.rests,
            seconds=limits.seconds(),
            goals=tuple(goals),
            unfired_rules=tuple(sorted(unfired)),
            stopped_by="max_seconds" if is_cut_short and not trace else None,
            broken=trace.law if trace else None,
            trace=trace,
            walked=walked,
        )

    def _shrunk(self, run: Run) -> Run:
        """Return a shorter run with the same harm. An interrupt only ends the shrinking."""
        walker, steps_left = self._careful, SHRINKING_STEPS
        take = _take_carefully if run.harm == ERROR else actions.take

        def failing(steps: Sequence[Step]) -> Run | None:
            nonlocal steps_left
            steps_left -= len(steps)
            found = walker.judged(walker.along(steps, take))
            return found if found.harm == run.harm else None

        with REQUEST:
            return shrunk(run, failing, lambda: may_go_on(steps_left))

    def longest(self, invariant: InvariantReport) -> Trace:
        """Return the longest walk that was taken, as a trace that names an invariant."""
        path = self.walk(-self.tally.longest[1]).path
        moves = moves_through(self._model, parts_along(self._model, path[1:]))
        return Trace(dict(self._model.initial), tuple(moves), invariant)


def _take_carefully(state: State, step: Step) -> State | None:
    after = explained(partial(actions.take, state, step), code_of(state, step.action))
    if after is not None:
        require_valid_state(state, after)
    return after
