"""Searches a budget of the machine with the fixes that a maintainer has declared.

The fast search ends at its first violation, so an open bug would hide all deeper ones. If it finds
any, a plain walk visits the budget again, and judges a shortest run to each violating state. An
open bug *explains* a violation if the run triggers it, and the same actions keep the invariant once
that bug is fixed too.
"""

from collections import deque
from collections.abc import Iterator
from functools import cache
from operator import not_

from malachi_model.checker.machine.moves import SETTLING
from malachi_model.checker.machine.transitions import is_kept_after, run_of
from malachi_model.checker.model.malachi.bugs.machine_replay import triggered_bugs
from malachi_model.checker.model.malachi.bugs.protocol_bugs import bugs_left_in, fixes_of
from malachi_model.checker.model.malachi.bugs.today import ABSENT_BUGS
from malachi_model.checker.model.malachi.calls.rules import Rules
from malachi_model.checker.model.malachi.fixes.fix_check import TODAY
from malachi_model.checker.model.scopes.fix_trial import ADDED, UNEXPLAINED, FixTrial
from malachi_model.checker.model.scopes.machine_scopes import model_of, start_of
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.report import InvariantReport, Move, Trace
from malachi_model.checker.search.traces import moves_of
from malachi_model.checker.support.processes import REQUEST

MOST_STATES = 100_000
"""The plain walk keeps whole states, and needs minutes for so many."""


class BudgetTrial:
    """One search of a budget with declared fixes."""

    def __init__(self, scope: Scope, trial: FixTrial) -> None:
        assert scope.machine is not None, "it is a scope of the machine"
        self._settings = scope.machine
        self._trial = trial
        self._rules_with = cache(trial.fixed.rules)
        self.model = model_of(scope.name, scope.machine, trial.after)
        self.bugs: set[str] = set()
        """The open bugs that have explained a violation."""
        self.stopped_by: str | None = None
        self.missed_goals: list[str] = []

    def counterexample(self) -> tuple[Trace, str] | None:
        """Search, and return a shortest run that counts against the fixes, with the reason."""
        report = search(self.model, options=Options(workers=1))
        if report.trace is not None:
            objections = ((trace, self._objection_to(trace)) for trace in self._violations())
            return next(((trace, reason) for trace, reason in objections if reason), None)
        self.stopped_by = report.stopped_by
        self.missed_goals = [goal.name for goal in report.goals if not goal.reached]
        return None

    def _violations(self) -> Iterator[Trace]:
        """Yield each violation, breadth first. A run ends at one, unless that is only at rest."""
        model = self.model
        queue = deque[tuple[Move, ...]]([()])
        seen = {tuple(model.initial.values())}
        unspent = [goal for goal in model.goals if goal.reached is not_]
        while queue:
            if len(seen) > MOST_STATES or REQUEST.is_made:
                self.stopped_by = f"its limit of {MOST_STATES:,} states in a scope with open bugs"
                return
            moves = queue.popleft()
            state = moves[-1].parts if moves else model.initial
            unspent = [goal for goal in unspent if state[goal.reads[0]] != 0]
            broken = [it for it in model.laws if not it.holds(*(state[name] for name in it.reads))]
            for it in broken:
                invariant = InvariantReport(it.name, it.clause, it.sentence, "broken")
                yield Trace(dict(model.initial), moves, invariant)
            if broken:
                continue
            for move in (move for step in model.steps for move in moves_of(step, state)):
                if (values := tuple(move.parts.values())) not in seen:
                    seen.add(values)
                    queue.append((*moves, move))
        self.missed_goals = [goal.name for goal in unspent]

    def _objection_to(self, trace: Trace) -> str | None:
        """Return why a violation counts against the fixes; None if an open bug explains it."""
        trial = self._trial
        run = run_of(self.model, trace)
        steps = [
            transitions[0].after.step
            for transitions, move in zip(run, trace.moves, strict=True)
            if move.label != SETTLING
        ]

        def is_kept_by(rules: Rules, invariant: str = trace.law.name) -> bool:
            return is_kept_after(start_of(self._settings, rules), steps, invariant)

        if trial.fixed.own and is_kept_by(trial.before):
            return "which does not happen with our fix in the place of yours"
        # A fix may turn one harm into another, such as a loss into an error.
        if is_kept_by(TODAY) and all(is_kept_by(TODAY, it.name) for it in self.model.laws):
            return ADDED
        known = ({*bugs_left_in(trial.after)} - ABSENT_BUGS).union(trial.fixed.bugs)
        triggered = [bug for bug in triggered_bugs(run, trial.after) if bug in known]
        # A large fix includes those that it builds on, so the smallest one names the cause.
        triggered.sort(key=lambda bug: len(fixes_of(bug)))
        still_open = [bug for bug in triggered if bug not in trial.fixed.bugs]
        for bugs in (*([bug] for bug in triggered), still_open):
            if bugs and is_kept_by(self._rules_with(frozenset().union(*map(fixes_of, bugs)))):
                if bugs[0] not in still_open:
                    return f"so {bugs[0]} is not fixed"
                self.bugs.update(bugs)
                return None
        return UNEXPLAINED
