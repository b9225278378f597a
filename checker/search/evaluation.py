"""Evaluates invariants, goals and limits, once for each combination of the values they read.

An invariant must hold in every state. A goal must hold in some state, which shows that the search
reaches the situations that matter. A limit detects that a size bound of the model has blocked a
step. All three are predicates on a few state variables.

A state is a tuple of value ids (a *row*). For example, an invariant reads only the first variable,
and a layer has the rows (0, 0), (0, 1) and (1, 1). The invariant is then evaluated on 0 and 1, and
on neither of them in a later layer.

`Tables` translates value ids back to values, and calls the model's functions. It also checks the
step invariants, whose violations it lists in `violations`. A *place* is an index in one of the
model's lists, such as its invariants. A `Key` is a tuple of value ids, or a single id on its own.

The second half of the module builds a search's report. There, `whole` means that the search has
visited every reachable state, and `evaluation` is the search's `Evaluation`. A *progress goal* is a
liveness property, which can be checked only after a whole search.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import pairwise

from malachi_model.checker.search.model import Law, Model, StepLaw
from malachi_model.checker.search.report import (
    BoundReport,
    Felt,
    GoalReport,
    GoalResult,
    InvariantReport,
    Limits,
    Report,
    Trace,
    progress_goals,
)
from malachi_model.checker.search.tables import (
    MOST_MET,
    Key,
    Row,
    Tables,
    ids_of,
    key_getter,
    key_of,
)
from malachi_model.checker.support.processes import REQUEST

MOST_ASKED = 1 << 9
"""A limit on the work of counting the states that reach a goal.

Once a goal has been evaluated on more than this many combinations of values, the states of later
layers are not counted.
"""


@dataclass(slots=True)
class Property:
    """An invariant, goal or limit as a predicate, with the values on which it was evaluated."""

    variables: tuple[int, ...]
    """The indices of the state variables that the predicate reads."""
    ask: Callable[[Row], bool]
    """Evaluates the predicate on the ids of the values that it reads."""
    asked: set[Key] = field(default_factory=set)
    """The combinations of value ids on which the predicate was evaluated."""
    met: set[Key] = field(default_factory=set)
    """The combinations of value ids for which a goal or a limit was true."""
    kinds: int = 0
    """The number of distinct combinations of values on which the predicate was evaluated."""
    getter: Callable[[Row], Key] = field(init=False)
    """Extracts from a state the ids of the values that the predicate reads."""

    def __post_init__(self) -> None:
        self.getter = key_getter(self.variables)

    def evaluate_new(self, layer: Sequence[Row]) -> list[tuple[Row, bool]]:
        """Evaluate the predicate on the states in `layer`, skipping inputs that it already saw.

        Returns pairs of the value ids and the result.
        """
        fresh = set(map(self.getter, layer)) - self.asked
        self.asked |= fresh
        self.kinds += len(fresh)
        return [
            (ids, self.ask(ids))
            for ids in sorted(ids_of(key, len(self.variables)) for key in fresh)
        ]

    def count_satisfying(self, layer: Sequence[Row]) -> int:
        """Evaluate the predicate on new inputs; return how many states of `layer` satisfy it."""
        self.met |= {key_of(ids) for ids, result in self.evaluate_new(layer) if result}
        return sum(map(self.met.__contains__, map(self.getter, layer))) if self.met else 0

    def inputs_in(self, row: Row) -> Row:
        """Return the predicate's inputs in a state: the value ids of the variables it reads."""
        return ids_of(self.getter(row), len(self.variables))


def _split_per_variable(invariant: Law) -> list[Law]:
    """Split an invariant that applies to each of its variables separately into one per variable.

    Any other invariant is returned as a list of one.
    """
    return (
        [replace(invariant, reads=(variable,)) for variable in invariant.reads]
        if invariant.is_of_each
        else [invariant]
    )


class Evaluation:
    """Evaluates the invariants, goals and limits during a search, and holds the results so far."""

    counts_states = True
    """Whether the states that reach a goal are counted. False under symmetry reduction."""

    def __init__(self, tables: Tables) -> None:
        model = tables.model
        self.tables = tables
        self.violations: dict[int, int] = {}
        """For each broken invariant's index, the first discovered state that breaks it."""
        self.reached: set[int] = set()
        """The indices of the goals that some state reached, and of the size limits that it hit.

        The limits are numbered after the goals.
        """
        split_invariants = [
            (place, split_invariant)
            for place, invariant in enumerate(model.laws)
            for split_invariant in _split_per_variable(invariant)
        ]
        self.invariants = [
            Property(tables.positions_of(invariant.reads), partial(tables.check_state, invariant))
            for _, invariant in split_invariants
        ]
        """The predicates of the state invariants. One invariant may have several."""
        wanted = [(f"the goal {goal.name}", goal.reached, goal.reads) for goal in model.goals]
        wanted += [(f"the limit of {each.bound}", each.is_hit, each.reads) for each in model.limits]
        self.goals = [
            Property(tables.positions_of(reads), partial(tables.ask, who, predicate, reads))
            for who, predicate, reads in wanted
        ]
        """The predicates of the goals, followed by those of the limits."""
        self.invariant_places = [place for place, _ in split_invariants]
        """For each predicate in `invariants`, the index of the model's invariant that it checks."""
        self.goal_places = list(range(len(self.goals)))
        """For each predicate in `goals`, which of the model's goals or limits it evaluates.

        Limits are numbered after goals. Under symmetry reduction, a subclass replaces this list,
        because one goal then has several predicates.
        """
        self.counts = [0] * len(model.goals)
        """For each goal, the number of states found to reach it."""
        self.is_counted = [True] * len(model.goals)
        """For each goal, whether its count is exact and not just a lower bound."""
        self._first_limit = len(model.goals)
        """The number of the first limit. All lower numbers are those of goals."""

    def mark_reached(self, predicate: int) -> None:
        """Record that some state satisfies the goal or limit predicate with this index.

        A limit is a predicate that detects that a bound of the model was hit. A bound may have
        several limits; all of them are then marked.
        """
        place = self.goal_places[predicate]
        if place < self._first_limit:
            self.reached.add(place)
        else:
            limit = self.tables.model.limits[place - self._first_limit]
            self.reached |= self._limits_of(limit.bound)

    def _limits_of(self, bound: str) -> set[int]:
        """Return the numbers of all limits that detect the named bound."""
        limits = enumerate(self.tables.model.limits, self._first_limit)
        return {place for place, limit in limits if limit.bound == bound}

    def stop_costly_counts(self) -> None:
        """Stop counting the states of each goal that was evaluated over `MOST_ASKED` times."""
        for place, goal in enumerate(self.goals[: self._first_limit]):
            self.is_counted[place] &= goal.kinds <= MOST_ASKED

    def open_goals(self) -> list[int]:
        """Return the indices of the goal and limit predicates that must still be evaluated."""
        return [
            predicate
            for predicate, place in enumerate(self.goal_places)
            if place not in self.reached or self._is_counting(predicate)
        ]

    def _is_counting(self, predicate: int) -> bool:
        """Return whether this predicate is a goal whose states are still being counted."""
        return self.counts_states and predicate < self._first_limit and self.is_counted[predicate]

    def add_counts(self, tallied: Callable[[int], int]) -> None:
        """Add newly found states to each goal's count of the states that reach it.

        `tallied(goal)` returns how many there are. Goals that are no longer counted are skipped.
        """
        for goal in range(len(self.counts)):
            self.counts[goal] += tallied(goal) if self.is_counted[goal] else 0

    def goal_count(self, goal: int) -> tuple[int | None, bool]:
        """Return how many states reach a goal (None if not counted), and whether that is exact."""
        return self.counts[goal] if self.counts_states else None, self.is_counted[goal]

    def case_count(self, invariant: int) -> int | None:
        """Return on how many combinations of values an invariant was evaluated; None if unknown."""
        pairs = zip(self.invariant_places, self.invariants, strict=True)
        combinations = sum(predicate.kinds for place, predicate in pairs if place == invariant)
        return combinations if self.counts_states else None

    def is_bound_hit(self, bound: str) -> bool:
        """Return whether the named bound of the model prevented a step in some state."""
        return not self.reached.isdisjoint(self._limits_of(bound))

    def check_states(self, rows: Sequence[Row], start: int) -> bool:
        """Check invariants and goals from `start` on; return whether any violation is recorded."""
        layer = rows[start:]
        self._check_invariants(layer, start)
        self._check_goals_and_limits(layer)
        return bool(self.violations)

    def _check_invariants(self, layer: Sequence[Row], start: int) -> None:
        """Record in `violations` the first state of `layer` that violates each invariant.

        `start` is the index of the layer's first state among all states of the search.
        """
        for invariant_index, invariant in zip(self.invariant_places, self.invariants, strict=True):
            violating_inputs = {ids for ids, holds in invariant.evaluate_new(layer) if not holds}
            if violating_inputs:
                first = next(
                    index
                    for index, row in enumerate(layer)
                    if invariant.inputs_in(row) in violating_inputs
                )
                self.violations[invariant_index] = min(
                    start + first, self.violations.get(invariant_index, start + first)
                )

    def _check_goals_and_limits(self, layer: Sequence[Row]) -> None:
        """Record the goals and limits that states of `layer` satisfy, and add to their counts."""
        self.stop_costly_counts()
        for predicate in self.open_goals():
            if self._is_counting(predicate):
                states = self.goals[predicate].count_satisfying(layer)
                self.counts[predicate] += states
                if states:
                    self.reached.add(predicate)
            # An earlier predicate in this loop may have reached the same goal.
            elif self.goal_places[predicate] not in self.reached and any(
                result for _, result in self.goals[predicate].evaluate_new(layer)
            ):
                self.mark_reached(predicate)


@dataclass(frozen=True, slots=True)
class SearchSize:
    """The size of a search: its states, transitions and depth."""

    states: int
    transitions: int
    depth: int
    starts: Sequence[int] = ()
    """For each depth, the number of states at smaller depths."""

    @property
    def layers(self) -> tuple[int, ...]:
        """The number of states at each depth."""
        spans = pairwise([*self.starts, self.states])
        return tuple(end - start for start, end in spans if end > start)


def finish_and_report(
    tables: Tables,
    evaluation: Evaluation,
    tally: SearchSize,
    *,
    engine: str,
    limits: Limits,
    stopped_by: str | None,
    trace: Trace | None,
) -> Report:
    """Run the final checks of a search, such as its progress goals, and build its report.

    `stopped_by` names the limit that ended the search early, if one did. `trace` is the
    counterexample, if the search found a violation.
    """
    model = tables.model
    is_searched = stopped_by is None and trace is None
    goal_results = _run_final_checks(tables, limits, whole=is_searched)
    if goal_results is None:
        # Memory ran out during the final checks.
        stopped_by, goal_results = stopped_by or "memory", ()
    elif is_searched and len(goal_results) < len(progress_goals(model)):
        # The check of the progress goals ended early, for one of these two reasons.
        # `REQUEST.is_made` is set when a signal, such as Ctrl-C, asks this process to stop.
        stopped_by = "interrupt" if REQUEST.is_made else "max_seconds"
    whole = stopped_by is None and trace is None
    dead_rules = tables.rule_names(fired=False) - model.expected_dead
    report = Report(
        model=model.name,
        verdict="holds" if stopped_by is None else "unfinished",
        states=tally.states,
        transitions=tally.transitions,
        depth=tally.depth,
        seconds=limits.seconds(),
        laws=(
            *_invariant_reports(tables, evaluation, whole=whole),
            *(each.invariant for each in goal_results),
            # The progress goals are checked in order, so those without a result are the last ones.
            *_unfinished_progress_reports(model)[len(goal_results) :],
        ),
        goals=tuple(_goal_reports(model, evaluation)),
        dead_rules=tuple(sorted(dead_rules)) if whole else (),
        woken_rules=tuple(sorted(tables.rule_names(fired=True) & model.expected_dead)),
        bounds=_bound_reports(model, evaluation, whole=whole),
        rule_calls=tables.rule_calls,
        engine=engine,
        stopped_by=stopped_by,
        trace=trace or next((each.trace for each in goal_results if each.trace), None),
        layers=tally.layers if whole else (),
        known=tuple(sorted(tables.known.items())),
    )
    return with_verdict(report)


def _goal_reports(model: Model, evaluation: Evaluation) -> Iterator[GoalReport]:
    """Yield each goal, and each bound that some state has to hit, with whether it was reached."""
    for place, goal in enumerate(model.goals):
        yield GoalReport(goal.name, place in evaluation.reached, *evaluation.goal_count(place))
    for bound, name in model.needed_bounds.items():
        yield GoalReport(name, evaluation.is_bound_hit(bound))


def _unfinished_progress_reports(model: Model) -> tuple[InvariantReport, ...]:
    """Return a report with the verdict `unfinished` for each progress goal of a model."""
    return tuple(
        InvariantReport(name, goal.clause, goal.sentence, "unfinished")
        for name, goal in progress_goals(model)
    )


def _run_final_checks(
    tables: Tables, limits: Limits, *, whole: bool
) -> tuple[GoalResult, ...] | None:
    """Repeat a sample of the rule calls, and check the progress goals after a `whole` search.

    Returns the results for those goals, or None if memory runs out.
    """
    try:
        tables.watch.repeat_calls()
        if not whole or not progress_goals(tables.model):
            return ()
        from malachi_model.checker.search.progress import check_progress  # noqa: PLC0415 - numpy is slow to import

        return check_progress(tables.model, tables, limits)
    except MemoryError:
        return None


def with_verdict(report: Report) -> Report:
    """Return the report, with the verdict `broken` if it lists any failure."""
    return replace(report, verdict="broken") if report.failures else report


def _bound_reports(model: Model, evaluation: Evaluation, *, whole: bool) -> tuple[BoundReport, ...]:
    """Return for each bound of the model whether the search ran into it."""
    limited = {limit.bound for limit in model.limits}

    def hit_status(bound: str) -> Felt:
        """Say whether a bound was hit. One that no limit detects is built into the model."""
        if bound not in limited:
            return "always"
        if evaluation.is_bound_hit(bound):
            return "hit"
        return "not hit" if whole else "unknown"

    return tuple(BoundReport(name, text, hit_status(name)) for name, text in model.bounds.items())


def _invariant_reports(
    tables: Tables, evaluation: Evaluation, *, whole: bool
) -> Iterator[InvariantReport]:
    """Yield a report for each state and step invariant. None holds unless the search is `whole`."""
    # Symmetry reduction and the rebuilding of a trace both evaluate invariants again, which
    # distorts the counts of how often the preconditions were met.
    is_counted = evaluation.counts_states and not evaluation.violations and not tables.violations

    def report(invariant: Law | StepLaw, cases: int | None, *, is_broken: bool) -> InvariantReport:
        met = tables.met.get(invariant.name) if is_counted else None
        tolerated = (known for name, known in tables.occurred if name == invariant.name)
        return InvariantReport(
            invariant.name,
            invariant.clause,
            invariant.sentence,
            verdict="broken" if is_broken else "holds" if whole else "unfinished",
            cases=cases,
            met=met,
            is_all=met is None or met < MOST_MET,  # counting stops there
            but_for=tuple(sorted(tolerated)),
        )

    for place, each in enumerate(tables.model.laws):
        yield report(each, evaluation.case_count(place), is_broken=place in evaluation.violations)
    broken_steps = {violation.invariant for violation in tables.violations}
    for place, cases in enumerate(tables.check_count):
        yield report(tables.model.step_laws[place], cases, is_broken=place in broken_steps)
