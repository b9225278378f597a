"""Searches on in a budget that a known bug breaks.

The fast search ends at its first violation, so a known bug would hide all deeper ones. A plain walk
then visits the budget again, and judges a shortest run to each violating state. A known bug
*explains* a violation if the same actions keep the invariant once that bug is fixed.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from graphlib import CycleError, TopologicalSorter
from operator import not_
from typing import NamedTuple

from malachi_model.checker.machine.scopes.machine_bugs import KnownCauses
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.search.model import Law, Model, Step, StepLaw
from malachi_model.checker.search.report import (
    GoalReport,
    InvariantReport,
    Limits,
    Move,
    Progress,
    Report,
    Trace,
)
from malachi_model.checker.search.tables import applies_to_step
from malachi_model.checker.search.traces import holds_at_the_end, moves_of
from malachi_model.checker.versions.evidence import gathering

MOST_STATES = 100_000
"""The plain walk keeps whole states, and needs minutes for so many."""


class Cause(NamedTuple):
    """The known bugs that explain a violation, or else why none does."""

    bugs: Sequence[str] = ()
    objection: str = "and no known bug explains that"


def _among_known_bugs(scope: Scope, model: Model) -> Callable[[Scope, Model, Trace], Cause]:
    assert scope.machine is not None, "it is a budget"
    causes = KnownCauses(scope.machine, model)
    return lambda _scope, _model, trace: Cause(causes.bugs_in(trace))


def search_on(
    scope: Scope,
    first: Report,
    cause_of: Callable[[Scope, Model, Trace], Cause] | None,
    limits: Limits | None,
) -> tuple[Report, str]:
    """Return the report of a search that passes over known bugs, and the objection to its trace.

    `first` has a violation. Without `limits`, no walk is possible, and only that one is judged.
    Without `cause_of`, all known bugs of the budget's protocol count as open.
    """
    assert first.trace is not None, "it has a violation"
    if first.trace.loop is not None:
        return first, "and no open bug excuses a violation of liveness"
    model = scope.build()
    cause_of = cause_of or _among_known_bugs(scope, model)
    if not (cause := cause_of(scope, model, first.trace)).bugs:
        return first, cause.objection
    walk = _Walk(model, limits or Limits())
    excused: defaultdict[str, set[str]] = defaultdict(set)
    excused[first.trace.law.name].update(cause.bugs)
    found = None
    with gathering() as evidence:
        for trace in walk.violations() if limits else ():
            if not (cause := cause_of(scope, model, trace)).bugs:
                found = trace
                break
            excused[trace.law.name].update(cause.bugs)
    if limits is None:
        walk.stopped_by = "a known bug, which a symbolic search cannot pass"
    elif not (found or walk.stopped_by) and (model.progress or walk.may_not_end()):
        walk.stopped_by = "an open bug, before it could check liveness"
    report = walk.report(first, found, excused)
    return replace(report, evidence=first.evidence + evidence), cause.objection if found else ""


class _Walk:
    """Visits each state of a model breadth first. A run ends at its first violation."""

    def __init__(self, model: Model, limits: Limits) -> None:
        self.model, self.limits = model, limits
        self.seen = {tuple(model.initial.values()): 0}
        """Each state with its number."""
        self.graph = TopologicalSorter[int]()
        self.transitions = self.depth = 0
        self.goals = [goal for goal in model.goals if goal.reached is not_]
        """Each says that some run uses up the budget of an action."""
        self.reached: set[str] = set()
        self.stopped_by: str | None = None

    def violations(self) -> Iterator[Trace]:
        model = self.model
        queue = deque[tuple[Move, ...]]([()])
        while queue and not self._must_stop():
            moves = queue.popleft()
            self.depth = len(moves)
            self.limits.report_progress(partial(self._progress, len(queue)))
            state = moves[-1].parts if moves else model.initial
            self.reached.update(goal.name for goal in self.goals if state[goal.reads[0]] == 0)
            if broken := [*self._broken(model.laws, moves, None)]:
                yield from broken
                continue
            number = self.seen[tuple(state.values())]
            for step in model.steps:
                of_step = [it for it in model.step_laws if applies_to_step(it, step)]
                for move in moves_of(step, state):
                    self.transitions += 1
                    yield from self._broken(of_step, (*moves, move), step)
                    if (values := tuple(move.parts.values())) not in self.seen:
                        self.seen[values] = len(self.seen)
                        queue.append((*moves, move))
                    self.graph.add(self.seen[values], number)

    def may_not_end(self) -> bool:
        """Return whether the model's runs have to end, although the walk has found a loop."""
        try:
            self.graph.prepare()
        except CycleError:
            return self.model.termination is not None
        return False

    def _progress(self, frontier: int, seconds: float) -> Progress:
        return Progress(
            model=self.model.name,
            layer=self.depth,
            states=len(self.seen),
            transitions=self.transitions,
            frontier=frontier,
            rule_calls=self.transitions,
            lookups=0,
            misses=0,
            seconds=seconds,
        )

    def _must_stop(self) -> bool:
        self.stopped_by = self.limits.passed(len(self.seen))
        if len(self.seen) > (self.limits.max_states or MOST_STATES) and not self.stopped_by:
            self.stopped_by = f"its limit of {MOST_STATES:,} states in a scope with open bugs"
        return self.stopped_by is not None

    def _broken(
        self, invariants: Sequence[Law | StepLaw], moves: tuple[Move, ...], step: Step | None
    ) -> Iterator[Trace]:
        initial = self.model.initial
        before = moves[-2].parts if moves[1:] else initial
        for it in invariants:
            trace = Trace(
                initial, moves, InvariantReport(it.name, it.clause, it.sentence, "broken")
            )
            if not holds_at_the_end(it, trace, step, before):
                yield trace

    def report(self, first: Report, trace: Trace | None, excused: dict[str, set[str]]) -> Report:
        is_whole = not (trace or self.stopped_by)
        invariants = tuple(
            InvariantReport(
                it.name,
                it.clause,
                it.sentence,
                "holds" if is_whole else "unfinished",
                but_for=tuple(sorted(excused.get(it.name, ()))),
            )
            for it in first.laws
        )
        if trace:
            invariants = tuple(trace.law if it.name == trace.law.name else it for it in invariants)
        return Report(
            first.model,
            "broken" if trace else "holds" if is_whole else "unfinished",
            len(self.seen),
            self.transitions,
            self.depth,
            self.limits.seconds(),
            invariants,
            goals=tuple(GoalReport(it.name, it.name in self.reached) for it in self.goals),
            dead_rules=(),
            woken_rules=(),
            bounds=(),
            rule_calls=self.transitions,
            engine="plain",
            stopped_by=None if trace else self.stopped_by,
            trace=trace,
            missed_goals=tuple(
                it.name for it in self.goals if is_whole and it.name not in self.reached
            ),
        )
