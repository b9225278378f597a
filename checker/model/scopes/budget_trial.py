"""Searches a budget of the machine with the fixes that a maintainer has declared.

The fast search ends at its first violation, so an open bug would hide all deeper ones. If it finds
any, a plain walk visits the budget again, and judges a shortest run to each violating state. An
open bug *explains* a violation if the same actions keep the invariant once that bug is fixed too.
"""

from collections import deque
from collections.abc import Iterator
from functools import cache, partial
from operator import not_

from malachi_model.checker.machine.causes import Fix, HarmfulRun
from malachi_model.checker.model.malachi.bugs.protocol_bugs import bugs_left_in, fixes_of
from malachi_model.checker.model.malachi.bugs.today import ABSENT_BUGS
from malachi_model.checker.model.malachi.calls.rules import Rules
from malachi_model.checker.model.malachi.fixes.fix_check import TODAY
from malachi_model.checker.model.scopes.fix_trial import ADDED, UNEXPLAINED, FixTrial
from malachi_model.checker.model.scopes.machine_bugs import size_of_local_fix
from malachi_model.checker.model.scopes.machine_scopes import model_of, start_of
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.search.explore import Options, search
from malachi_model.checker.search.report import InvariantReport, Move, Trace
from malachi_model.checker.search.traces import moves_of
from malachi_model.checker.support.processes import REQUEST
from malachi_model.reference.machine.state import State
from malachi_model.reference.variants import CHANGES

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
        if report.trace is not None and report.trace.loop is not None:
            return report.trace, "and no open bug excuses a violation of liveness"
        if report.trace is not None:
            if self.model.progress:
                self.stopped_by = "an open bug, before it could check liveness"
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
        run = HarmfulRun(self.model, trace)

        def is_kept_by(rules: Rules, invariant: str = trace.law.name) -> bool:
            return run.is_harmless_from(start_of(self._settings, rules), invariant)

        if trial.fixed.own and is_kept_by(trial.before):
            return "which does not happen with our fix in the place of yours"
        # A fix may turn one harm into another, such as a loss into an error.
        is_new = is_kept_by(TODAY) and all(is_kept_by(TODAY, it.name) for it in self.model.laws)
        # It may also allow a request, such as by showing a segment, that then meets an open bug.
        if is_new and run.is_possible_from(start_of(self._settings, TODAY)):
            return ADDED
        known = ({*bugs_left_in(trial.after)} - ABSENT_BUGS).union(trial.fixed.bugs)
        fixed = [bug for bug in sorted(known) if bug in trial.fixed.bugs]
        still_open = sorted(known.difference(fixed))
        fixes = [self._fix_of(bug) for bug in (*fixed, *still_open)]
        fixes += (self._local_fix_of(bug) for bug in still_open if bug in CHANGES)
        if causes := run.curing(fixes):
            if causes[0].bug in fixed:
                return f"so {causes[0].bug} is not fixed"
            self.bugs.add(causes[0].bug)
            return None
        return ADDED if is_new else UNEXPLAINED

    def _fix_of(self, bug: str) -> Fix:
        changes = fixes_of(bug)
        return Fix(bug, len(changes), partial(self._start_with, changes))

    def _local_fix_of(self, bug: str) -> Fix:
        return Fix(bug, size_of_local_fix(bug), partial(self._start_with, frozenset({bug})))

    def _start_with(self, changes: frozenset[str]) -> State:
        return start_of(self._settings, self._rules_with(changes))
