"""A breadth-first search that is specialised for the cluster's state space.

It finds the same states, counts and counterexamples as the general search. It is faster because it
builds no labels, and caches the steps of the cluster and of the observer separately.

A `State` is (remaining work, cluster, observer's history), so `state[1].numbers[PLANE]` is the
interned number of its control plane. A `Move` is (step index, next state, verdict, task, result).
That verdict comes from the invariants of harm, which judge what clients are told.
"""

from collections import Counter
from collections.abc import Callable
from operator import itemgetter
from typing import Any

from malachi_model.checker.model.malachi.cluster.search.space import Move, Space, State
from malachi_model.checker.model.malachi.cluster.steps.stepping import PLANE, Verdict
from malachi_model.checker.search.evaluation import Evaluation, SearchSize, finish_and_report
from malachi_model.checker.search.model import Model, StepLaw, Verdicts
from malachi_model.checker.search.report import (
    STATES_BETWEEN_LOOKS,
    Limits,
    Progress,
    Report,
    Trace,
    progress_goals,
)
from malachi_model.checker.search.tables import Row, Tables, run_rule, step_invariant_holds
from malachi_model.checker.search.traces import note_run, trace_through
from malachi_model.checker.support.errors import InternalError, ModelError

WATCHED = "control"
"""The name of the state variable that holds the control plane.

This search requires that all invariants, except those of harm, read only this component.
"""

Case = tuple[int, Verdict, int, int]
"""A group of transitions on which all invariants give the same verdicts.

It has the step's index, the verdict of the invariants of harm, and the interned numbers of the
control plane before and after.
"""


def create_cluster_search(
    model: Model, limits: Limits, space: Space, weighed: Callable[[Verdict], Verdicts]
) -> ClusterSearch | None:
    """Return a `ClusterSearch`, or None if the model has features that it cannot check."""
    if model.goals or model.limits or progress_goals(model):
        return None
    if any(invariant.reads != (WATCHED,) for invariant in model.laws):
        return None
    return ClusterSearch(model, limits, space, weighed)


class ClusterSearch:
    """A running breadth-first search of the cluster's state space."""

    def __init__(
        self, model: Model, limits: Limits, space: Space, weighed: Callable[[Verdict], Verdicts]
    ) -> None:
        self.model, self.limits, self.space, self._weighed = model, limits, space, weighed
        self.tables = Tables(model)
        self.evaluation = Evaluation(self.tables)
        first = space.state_of(tuple(model.initial.values()))
        self.parents: dict[State, State | None] = {first: None}
        self.layer = [first]
        self.starts = [0]
        """For each depth of the search, the number of states found at smaller depths."""
        self.stopped_by: str | None = None
        self._cases: Counter[Case] = Counter()
        self._said: dict[Case, Verdicts] = {}
        self._of_changes: dict[tuple[str, int, int], Verdicts] = {}
        self._planes: list[State] = []
        """For each value of the control plane, the first state that has it."""
        self._rows: dict[int, Row] = {}
        self._violation: tuple[State, Move] | None = None

    def run(self) -> Report:
        """Search layer by layer until an invariant breaks, a limit is passed or nothing is left."""
        try:
            while not self._check_layer() and self.layer and self._expand_layer():
                pass
        except MemoryError:
            self.stopped_by = "memory"
            self.parents = dict.fromkeys(range(len(self.parents)))  # type: ignore[arg-type] # frees memory; only the count is read
        return self._report()

    def _check_layer(self) -> bool:
        """Check the latest layer, and return whether any invariant is broken so far."""
        start = len(self._planes)
        for state in self.layer if self.model.laws else ():
            if state[1].numbers[PLANE] not in self._rows:
                self._rows[state[1].numbers[PLANE]] = self._interned_row(state)
                self._planes.append(state)
        return (
            self.evaluation.check_states([*self._rows.values()], start)
            or self._violation is not None
        )

    def _expand_layer(self) -> bool:
        """Find and judge the next layer of states; return False if a limit stops the search."""
        layer, parents, following = self.layer, self.parents, list[State]()
        before, moves_of = len(parents), self.space.moves
        for start in range(0, len(layer), STATES_BETWEEN_LOOKS):
            self.stopped_by = self.limits.passed(len(parents))
            if self.stopped_by is not None:
                return False
            self.limits.report_progress(self._progress)
            some, cases = layer[start : start + STATES_BETWEEN_LOOKS], list[Case]()
            for state in some:
                plane = state[1].numbers[PLANE]
                try:
                    moves = moves_of(state)
                except KeyboardInterrupt, MemoryError:
                    raise
                except BaseException:
                    self._rerun_for_error(state)
                    raise
                for step, after, verdict, _, _ in moves:
                    cases.append((step, verdict, plane, after[1].numbers[PLANE]))
                    if after not in parents:
                        parents[after] = state
                        following.append(after)
            self._count_and_judge(some, cases)
        self.starts.append(before)
        self.layer = following
        return True

    def _rerun_for_error(self, state: State) -> None:
        """Re-run a state's rules as the general search does, so that an error names its run."""
        try:
            for step in self.model.steps:
                run_rule(step, self.space.values_of(state))
        except ModelError as error:
            note_run(error, self.tables, self._path_to(state))
            raise

    def _count_and_judge(self, states: list[State], cases: list[Case]) -> None:
        """Count the transitions `cases` out of `states`; record the first that is a violation."""
        known = len(self._cases)
        self._cases.update(cases)
        if len(self._cases) == known:
            return
        new = {each: self._verdicts(each) for each in set(cases).difference(self._said)}
        self._said |= new
        if self._violation is None and any(each.broken for each in new.values()):
            moves = ((state, move) for state in states for move in self.space.moves(state))
            self._violation = next(
                pair for pair in moves if self._said[_transition_group(*pair)].broken
            )

    def _verdicts(self, case: Case) -> Verdicts:
        """Return the verdicts of all step invariants for one group of transitions."""
        step, verdict, before, after = case
        key = self.model.steps[step].rule_name, before, after
        if key not in self._of_changes:
            self._of_changes[key] = self._plane_verdicts(step, before, after)
        harm, other = self._weighed(verdict), self._of_changes[key]
        names = self.tables.together
        known = tuple(each for each in harm.known if each[0] in names) + other.known
        return Verdicts(harm.broken & names | other.broken, harm.met & names | other.met, known)

    def _plane_verdicts(self, place: int, *numbers: int) -> Verdicts:
        """Return the verdicts of the step invariants that read only the control plane."""
        # `place` is the step's index, and `numbers` are the control plane before and after it.
        step = self.model.steps[place]
        watched = ({WATCHED: self.space.stepper.values[each]} for each in numbers)
        given: Any = (step, *watched)
        invariants = [
            invariant
            for _, invariant in self.tables.step_invariants(place)
            if not invariant.together
        ]
        # The broken invariants, those whose precondition is met, and the known counterexamples that
        # show.
        return Verdicts(
            frozenset(
                invariant.name
                for invariant in invariants
                if not step_invariant_holds(invariant, *given)
            ),
            frozenset(
                invariant.name
                for invariant in invariants
                if invariant.speaks and invariant.speaks(*given)
            ),
            tuple(
                (invariant.name, name)
                for invariant in invariants
                for name, shows in invariant.but_for
                if shows(*given)
            ),
        )

    def _progress(self, seconds: float) -> Progress:
        moves, runs = self._cases.total(), self.space.stepper.runs
        # The depth, and the numbers of states, of transitions and of states in the current layer.
        far = len(self.starts) - 1, len(self.parents), moves, len(self.layer)
        return Progress(self.model.name, *far, runs, moves, min(runs, moves), seconds)

    def _report(self) -> Report:
        """Record the counted verdicts in the tables, and return the report of the search."""
        tables, trace = self.tables, self._trace()
        counts: Counter[tuple[int, Verdicts]] = Counter()
        for case, times in self._cases.items():
            counts[case[0], self._said[case]] += times
        for (step, verdicts), times in counts.items():
            tables.record_verdicts(step, verdicts, times)
        tables.rule_calls = self.space.stepper.runs
        # The last layer of a finished search is empty, and does not count.
        depth = len(self.starts) - 1 - (not self.layer)
        tally = SearchSize(len(self.parents), self._cases.total(), depth, self.starts)
        return finish_and_report(
            tables,
            self.evaluation,
            tally,
            engine="cluster",
            limits=self.limits,
            stopped_by=self.stopped_by,
            trace=trace,
        )

    def _trace(self) -> Trace | None:
        """Return the shortest counterexample, or None. Ties are broken by the order of steps."""
        # The earliest violation of a state invariant, as (index in `_planes`, index of the
        # invariant). `_violation` is the earliest of a step invariant. The one reached first wins.
        found = min(
            ((at, invariant) for invariant, at in self.evaluation.violations.items()), default=None
        )
        if self._violation is not None:
            state, move = self._violation
            if found is None or self._transition_key(state, move[1]) <= self._arrival_key(
                self._planes[found[0]]
            ):
                broken = self._said[_transition_group(state, move)].broken
                invariant: StepLaw = next(
                    each for each in self.model.step_laws if each.name in broken
                )
                own = self.space.moves(state, move[0])
                path = self._path_to(state)
                return trace_through(self.tables, path, invariant, (move[0], own.index(move)))
        if found is None:
            return None
        way = self._path_to(self._planes[found[0]])
        return trace_through(self.tables, way, self.model.laws[found[1]], None)

    def _arrival_key(self, state: State) -> tuple[int, int]:
        """Return the sort key of the transition by which a state was first reached."""
        parent = self.parents[state]
        assert parent is not None, "a step has broken an invariant before"
        return self._transition_key(parent, state)

    def _transition_key(self, state: State, after: State) -> tuple[int, int]:
        """Return a transition's sort key: the index of its source state, then its own index."""
        for at, each in enumerate(self.parents):
            if each == state:
                return at, [*map(itemgetter(1), self.space.moves(state))].index(after)
        raise InternalError(f"{self.model.name}: the search has lost a state")

    def _path_to(self, last: State) -> list[Row]:
        way, state = [], self.parents[last]
        while state is not None:
            way.append(self._interned_row(state))
            state = self.parents[state]
        return [*way[::-1], self._interned_row(last)]

    def _interned_row(self, state: State) -> Row:
        values = enumerate(self.space.values_of(state))
        return tuple(self.tables.intern(at, each, "the cluster") for at, each in values)


def _transition_group(state: State, move: Move) -> Case:
    """Return the group of transitions that get the same verdicts as this one."""
    return move[0], move[2], state[1].numbers[PLANE], move[1][1].numbers[PLANE]
