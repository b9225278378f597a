"""Checks the invariants on a few long random walks, for models too large to search fully.

A walk draws one of the enabled steps, then one of its outcomes. It depends only on the model, the
seed and its own number, not on the version of Python or its hashes. A run that breaks an invariant
is shrunk to a short one. Walks are a sample, so finding no violation proves nothing.

A state is a *row*: a tuple with the id of each state variable's value. `entries` has, for each
step, its index and its outcomes in that state, or None if it is disabled. A `Choice` is a move: the
index of a step, and the index of one of its outcomes.

`Tables` gives the values their ids, and runs the rules. Whenever it runs a rule, it also checks the
step invariants on all outcomes, and appends each violation to its list `violations`. A step's
outcome is an `Update`: the positions that it writes in a row, and their new value ids. A *dead end*
is a state that no step changes, and that is not one of the model's `Accepting` states.
"""

import random
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal, NamedTuple

from malachi_model.checker.search.model import Accepting, Law, Model, StepLaw
from malachi_model.checker.search.report import (
    NO_DEAD_END,
    STUCK,
    GoalReport,
    InvariantReport,
    Limits,
    Trace,
)
from malachi_model.checker.search.tables import (
    Choice,
    Entries,
    Row,
    StateTest,
    Tables,
    Update,
    apply_update,
)
from malachi_model.checker.search.traces import (
    confirm_dead_end,
    confirm_violation,
    failed_run,
    trace_of_moves,
)
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.shrinking import Shrinker

Broken = Law | StepLaw | Accepting
"""What a walk can violate: a state invariant, a step invariant, or the absence of dead ends."""


def violation_report(broken: Broken) -> InvariantReport:
    """Return an `InvariantReport` with the verdict `broken` for an invariant or a dead end."""
    name = NO_DEAD_END if isinstance(broken, Accepting) else broken.name
    return InvariantReport(name, broken.clause, broken.sentence, "broken")


def state_after(row: Row, entries: Entries, choice: Choice) -> Row:
    """Return the state that results from the chosen step and outcome."""
    step, outcome = choice
    return apply_update(row, step_outcomes(entries, step)[outcome])


def step_outcomes(entries: Entries, step: int) -> tuple[Update, ...]:
    """Return one step's outcomes from `entries`, which has those of all steps in a state."""
    entry = entries[step]
    if entry is None:
        return ()
    _, outcomes = entry
    return outcomes


def is_at_rest(row: Row, entries: Entries) -> bool:
    """Return whether no step changes a state."""
    changes = (change for _, outcomes in filter(None, entries) for change in outcomes)
    return all(apply_update(row, change) == row for change in changes)


class WalkMonitor:
    """Checks the invariants and goals on the states and transitions of random walks."""

    def __init__(self, tables: Tables) -> None:
        model = tables.model
        self.tables = tables
        self.successors = tables.new_step_cache()
        self.reached: set[str] = set()
        """The names of the goals that some state has reached."""
        self._invariants = [
            (
                invariant,
                StateTest(
                    tables, f"the invariant {invariant.name}", invariant.holds, invariant.reads
                ),
            )
            for invariant in model.laws
        ]
        """Each state invariant, paired with a cached test that evaluates it on a row."""
        self._affected_invariants = [
            [
                (invariant, test)
                for invariant, test in self._invariants
                if set(written) & set(test.positions)
            ]
            for written in tables.step_writes
        ]
        """For each step, the invariants that read a variable that the step writes."""
        self._goals = {
            goal.name: StateTest(tables, f"the goal {goal.name}", goal.reached, goal.reads)
            for goal in model.goals
        }
        """The tests of the goals that no state has reached yet, by the goals' names."""
        accepting = model.accepting
        self._accepting = (
            None
            if accepting is None
            else StateTest(tables, "the accepting states", accepting.accepts, accepting.reads)
        )

    def state_violation(self, row: Row, step: int | None) -> Law | None:
        """Return the first invariant that a state breaks; if none, record the goals it reaches.

        `step` led here, or is None at the start. Only invariants that read its writes are checked.
        """
        for invariant, test in (
            self._invariants if step is None else self._affected_invariants[step]
        ):
            if not test.holds_in(row):
                return invariant
        for name in [name for name, goal in self._goals.items() if goal.holds_in(row)]:
            self.reached.add(name)
            del self._goals[name]
        return None

    def is_dead_end(self, row: Row, entries: Entries) -> bool:
        """Return whether a state is a dead end: it has no way out, and is not accepting."""
        if self._accepting is None:
            return False
        return is_at_rest(row, entries) and not self._accepting.holds_in(row)


MOST_MOVES = 1_000_000
"""The maximum number of transitions that are replayed to shorten a counterexample.

After that, the shortest counterexample found so far is used.
"""


class WalkShrinker:
    """Shortens a counterexample by removing moves while the rest still breaks the invariant.

    Moves that become impossible are removed too, and so are cycles. In the end no single move can
    be removed, unless the limit MOST_MOVES was reached first.
    """

    def __init__(self, monitor: WalkMonitor, broken: Broken) -> None:
        self._monitor, self._broken = monitor, broken
        self._invariant = (
            StateTest(monitor.tables, f"the invariant {broken.name}", broken.holds, broken.reads)
            if isinstance(broken, Law)
            else None
        )
        """The test of the violated invariant if that is a state invariant, and otherwise None."""
        self._moves_left = MOST_MOVES

    def shrink(self, run: Sequence[Choice]) -> list[Choice]:
        """Return a shorter run that breaks the same invariant, or this run without its cycles."""
        best = self._replay(run)
        assert best is not None, "a run that broke an invariant breaks it again"
        # The shrinker removes stretches of moves, and keeps each candidate that `_replay` accepts.
        return list(Shrinker(best, self._replay, lambda: self._moves_left > 0).shrink())

    def _replay(self, run: Sequence[Choice]) -> list[Choice] | None:
        """Replay a run until the invariant fails, skipping impossible moves and cycles.

        Return the moves taken, or None if the invariant never fails.
        """
        path = AcyclicRun(self._monitor)
        for choice in run:
            if self._is_broken_in_state(path.row, path.entries):
                return path.choices
            step, outcome = choice
            is_possible = outcome < len(step_outcomes(path.entries, step))
            if is_possible:
                if (self._broken, choice) in list(self._monitor.tables.violations_from(path.row)):
                    return [*path.choices, choice]
                self._moves_left -= 1
                path.take_move(choice)
        return path.choices if self._is_broken_in_state(path.row, path.entries) else None

    def _is_broken_in_state(self, row: Row, entries: Entries) -> bool:
        """Return whether this state shows the violation that the shrunk run must keep."""
        if isinstance(self._broken, Accepting):
            return self._monitor.is_dead_end(row, entries)
        return self._invariant is not None and not self._invariant.holds_in(row)


class AcyclicRun:
    """A run without cycles: when it returns to a state, it drops the moves in between."""

    def __init__(self, monitor: WalkMonitor) -> None:
        self._successors = monitor.successors
        self.row = monitor.tables.initial
        # `outcomes_in` reuses the outcomes in the previous state. `nothing` says there is none.
        self.entries = self._successors.outcomes_in(self.row, *self._successors.nothing)
        self.choices: list[Choice] = []
        self._rows = [self.row]
        """The states of the run. Move number i leads from state i to state i + 1."""
        self._positions = {self.row: 0}
        """The index of each state in `_rows`."""

    def take_move(self, choice: Choice) -> None:
        """Take the chosen step and outcome; if that revisits a state, drop the cycle."""
        self.row = state_after(self.row, self.entries, choice)
        step, _ = choice
        self.entries = self._successors.outcomes_in(self.row, self.entries, step)
        self.choices.append(choice)
        position = self._positions.get(self.row)
        if position is None:
            self._positions[self.row] = len(self._rows)
            self._rows.append(self.row)
            return
        for forgotten in self._rows[position + 1 :]:
            del self._positions[forgotten]
        del self._rows[position + 1 :], self.choices[position:]


@dataclass(frozen=True, slots=True)
class WalkReport:
    """The result of a series of random walks. Walks that find no violation prove nothing."""

    model: str
    verdict: Literal["broken", "unbroken"]
    seed: int
    walks: int
    """How many random walks were started."""
    steps: int
    """The total number of steps in all walks."""
    rests: int
    """The number of walks that ended in a state that no step changes."""
    seconds: float
    goals: tuple[GoalReport, ...]
    unfired_rules: tuple[str, ...]
    """The rules that no walk has taken; a longer walk may take them."""
    stopped_by: str | None
    """`max_seconds` if the time limit ended the walks, otherwise None."""
    broken: InvariantReport | None = None
    trace: Trace | None = None
    """A short run that breaks the invariant."""
    walked: int | None = None
    """The length of the walk that broke the invariant, before it was shrunk."""
    longest: tuple[Choice, ...] = ()
    """The longest random walk (the first, on a tie), as pairs of step and outcome number."""


WalkFun = Callable[[int, int], None]
"""A progress callback. It receives the numbers of random walks and of steps so far."""


class FailingWalk(NamedTuple):
    """A run that breaks an invariant."""

    broken: Broken
    run: list[Choice]


def simulate(
    model: Model,
    *,
    walks: int = 100,
    steps: int = 1_000,
    seed: int = 0,
    max_seconds: float | None = None,
    progress: WalkFun | None = None,
) -> WalkReport:
    """Take `walks` random walks of up to `steps` steps, stopping at the first broken invariant.

    Progress goals are not checked. Dead ends are, if the model declares accepting states. The
    counterexample is shrunk, and confirmed by replaying the rules. Raises ModelError if the model
    breaks its contract.
    """
    walker = _RandomWalker(model, steps, max_seconds)
    found = None
    for number in range(walks):
        if found is not None or walker.limits.is_out_of_time():
            break
        found = walker.walk(_walk_rng(seed, number))
        if progress is not None:
            progress(walker.walks, walker.steps)
    # Repeat a sample of the rule calls. This raises ModelError if a rule is not deterministic.
    walker.monitor.tables.watch.repeat_calls()
    return walker.report(seed, found)


def _walk_rng(seed: int, number: int) -> random.Random:
    """Return the random generator of one walk, a different one for each seed and walk number."""
    return random.Random(f"{seed}/{number}")  # noqa: S311 - repeatable, and no secret


def _random_below(rng: random.Random, count: int) -> int:
    """Return a random integer below `count`.

    It uses only `random()`, the one method whose results are the same in all Python versions.
    """
    return int(rng.random() * count)


class _RandomWalker:
    """Takes random walks through one model, and keeps their statistics."""

    def __init__(self, model: Model, most_steps: int, max_seconds: float | None) -> None:
        self.monitor = WalkMonitor(Tables(model))
        self.walks = self.steps = self.rests = 0
        """The numbers of walks, of their steps, and of walks that came to rest."""
        self._longest: list[Choice] = []
        self._unfired = {step.rule_name for step in model.steps}
        self._model, self._most_steps = model, most_steps
        self.limits = Limits(max_seconds=max_seconds)

    def walk(self, rng: random.Random) -> FailingWalk | None:
        """Take one random walk, and return the violation that it found, or None."""
        run = list[Choice]()
        try:
            found = self._walk_to_violation(rng, run)
        except ModelError as error:
            # Replay the walk to get the labels of its moves, so that the error can show them. If a
            # rule is not deterministic, the replay may fail, and the error then shows no run.
            with suppress(ModelError):
                unused_report = InvariantReport("", "", "", "broken")
                moves = trace_of_moves(self._model, run, unused_report).moves
                error.run = failed_run(self._model, (each.label for each in moves), error)
            raise
        self._longest = max(self._longest, run, key=len)
        taken = found.run if found else run
        self._unfired -= {self._model.steps[step].rule_name for step, _ in taken}
        return found

    def _walk_to_violation(self, rng: random.Random, run: list[Choice]) -> FailingWalk | None:
        """Take one random walk, appending its moves to `run`, and return any violation it finds."""
        self.walks += 1
        successors = self.monitor.successors
        row, step = self.monitor.tables.initial, None
        # `outcomes_in` reuses the outcomes in the previous state. `nothing` says there is none.
        entries = successors.outcomes_in(row, *successors.nothing)
        while True:
            found = self._violation_at(row, entries, step, run)
            if found is not None or len(run) == self._most_steps or self.limits.is_out_of_time():
                return found
            choice = self._draw_move(rng, entries)
            if choice is None:
                self.rests += 1
                return None
            run.append(choice)
            self.steps += 1
            if is_at_rest(row, entries):  # further steps would check nothing new
                self.rests += 1
                return None
            step, _ = choice
            row = state_after(row, entries, choice)
            entries = successors.outcomes_in(row, entries, step)

    def _draw_move(self, rng: random.Random, entries: Entries) -> Choice | None:
        """Pick an enabled step and one of its outcomes at random, or None if no step is enabled."""
        enabled = [step for step, _ in filter(None, entries)]
        if not enabled:
            return None
        step = enabled[_random_below(rng, len(enabled))]
        return step, _random_below(rng, len(step_outcomes(entries, step)))

    def _violation_at(
        self, row: Row, entries: Entries, step: int | None, run: list[Choice]
    ) -> FailingWalk | None:
        """Return a violation in the state `row` or in a step from it; `run` leads to `row`.

        `step` is the last step of `run`, or None in the initial state.
        """
        invariant = self.monitor.state_violation(row, step)
        if invariant is not None:
            return FailingWalk(invariant, run)
        for step_invariant, violating_move in self.monitor.tables.violations_from(row):
            return FailingWalk(step_invariant, [*run, violating_move])
        if self._model.accepting is not None and self.monitor.is_dead_end(row, entries):
            return FailingWalk(self._model.accepting, run)
        return None

    def report(self, seed: int, found: FailingWalk | None) -> WalkReport:
        """Return the report of all walks taken."""
        model = self._model
        return WalkReport(
            model=model.name,
            verdict="unbroken" if found is None else "broken",
            seed=seed,
            walks=self.walks,
            steps=self.steps,
            rests=self.rests,
            seconds=self.limits.seconds(),
            goals=tuple(
                GoalReport(goal.name, goal.name in self.monitor.reached) for goal in model.goals
            ),
            unfired_rules=tuple(sorted(self._unfired)),
            stopped_by="max_seconds" if found is None and self.limits.is_out_of_time() else None,
            broken=None if found is None else violation_report(found.broken),
            trace=None if found is None else self._shrunk_trace(found),
            walked=None if found is None else len(found.run),
            longest=tuple(self._longest),
        )

    def _shrunk_trace(self, found: FailingWalk) -> Trace:
        """Shrink a failing walk, confirm it by replay, and return it as a trace."""
        run = WalkShrinker(self.monitor, found.broken).shrink(found.run)
        invariant = violation_report(found.broken)
        if isinstance(found.broken, Accepting):
            trace = trace_of_moves(self._model, run, invariant, remark=STUCK)
            confirm_dead_end(self._model, trace, found.broken)
        else:
            trace = trace_of_moves(self._model, run, invariant)
            confirm_violation(self._model, trace, found.broken)
        return trace
