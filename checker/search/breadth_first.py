"""The plain search: that of `textbook` with caches, limits, goals and counterexamples.

A state is stored as a row: a tuple with one small integer (a value id) for each state variable.
`rows` holds the states in the order of discovery, and serves as the queue. A layer is the slice of
it with the states of one depth. The outcomes of a step are cached by the values that the step
reads: see `tables`.

For example, with `layers` = [0, 1, 4], row 0 is the initial state, rows 1 to 3 are one step away
from it, and the rows from 4 on are two steps away. The invariants are checked on a whole layer
before it is expanded, so the first violation has a shortest counterexample.

A state invariant is checked on each state, by an `Evaluation`. A step invariant is
checked on a step's outcomes when `Tables` runs the step's rule. A *move* is the index of a step and
the index of one of its outcomes.
"""

from array import array
from dataclasses import replace

from malachi_model.checker.search.evaluation import Evaluation, SearchSize, finish_and_report
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import (
    STATES_BETWEEN_LOOKS,
    Limits,
    Progress,
    ProgressFun,
    Report,
    Trace,
    collector_paused,
)
from malachi_model.checker.search.tables import Entries, Row, StepViolation, Tables
from malachi_model.checker.search.traces import first_move, note_run, trace_through
from malachi_model.checker.support.errors import ModelError


class Search:
    """A running breadth-first search. Subclasses change how states are expanded or checked."""

    engine = "plain"
    is_reduced = False
    """Whether the search stores only one representative of several equivalent states."""

    def __init__(self, model: Model, limits: Limits, evaluation: Evaluation | None = None) -> None:
        self.limits = limits
        self.evaluation = evaluation or Evaluation(Tables(model))
        self.tables = self.evaluation.tables
        self.rows: list[Row] = [self.tables.initial]
        self.seen = {self.tables.initial}
        self.parents = array("q", [-1])
        """For each state, the index of the state from which it was first reached."""
        self.transitions = 0
        self.layers = [0]
        """For each depth, the index in `rows` of the first state at that depth."""
        self.violation: tuple[int, StepViolation] | None = None
        """The first violation of a step invariant, with the index of the state in which the step
        began.
        """
        self.stopped_by: str | None = None
        """The name of the limit that ended the search early, such as `max_states`, or None."""
        self.successors = self.tables.new_step_cache()
        """The cache of each step's outcomes. Its `nothing` is the origin of a parentless state."""
        self._origins = [self.successors.nothing]
        """For each of the deepest states: the outcomes in its parent, and the step from there.

        The search reuses the parent's outcomes of those steps whose inputs did not change.
        """

    def run(self, most: int | None = None) -> bool:
        """Search layer by layer, and return True once the search is over.

        Returns False if it paused because it knows more than `most` states. The invariants have
        then not been checked on the newest layer.
        """
        try:
            return self._search_layers(most)
        except MemoryError:
            self.stop_out_of_memory()
            return True

    def stop_out_of_memory(self) -> None:
        """Mark the search as stopped for lack of memory, and free its visited set."""
        self.stopped_by = "memory"
        self.seen.clear()
        self._origins.clear()

    def _search_layers(self, most: int | None) -> bool:
        """Search layer by layer, pausing past `most` states. Return whether the search is over."""
        while not self.check_last_layer():
            layer_end = len(self.rows)
            is_layer_empty = self.layers[-1] == layer_end
            if is_layer_empty or not self._expand_layer(layer_end):
                return True
            self.layers.append(layer_end)
            if most is not None and len(self.rows) > most:
                return False
        return True

    def check_last_layer(self) -> bool:
        """Check the invariants on the deepest states, and return whether any has failed so far."""
        return (
            self.evaluation.check_states(self.rows, self.layers[-1]) or self.violation is not None
        )

    @property
    def depth(self) -> int:
        """The greatest depth (number of steps from the initial state) that the search reached."""
        # A complete search ends with an empty layer, which does not count.
        is_last_empty = self.layers[-1] == len(self.rows)
        return len(self.layers) - 1 - is_last_empty

    def _expand_layer(self, layer_end: int) -> bool:
        """Expand the deepest states; return False if a limit stopped the search first."""
        # `_expand` fills the new list with the origins of the next layer.
        origins, self._origins = self._origins, []
        # The states are expanded in batches, and the limits are checked before each batch.
        for start in range(self.layers[-1], layer_end, STATES_BETWEEN_LOOKS):
            self.stopped_by = self.limits.passed(len(self.rows))
            if self.stopped_by is not None:
                return False
            self._report_progress(layer_end)
            for state_index in range(start, min(start + STATES_BETWEEN_LOOKS, layer_end)):
                try:
                    self._expand(state_index, *origins[state_index - self.layers[-1]])
                except ModelError as error:
                    # Attach the path to this state, so that the error message can show it.
                    note_run(error, self.tables, self.path_to(state_index))
                    raise
        return True

    def _step_outcomes(self, state_index: int, inherited: Entries, origin: int) -> Entries:
        """Return each step's outcomes in a state, and record any violated step invariant.

        `inherited` has the steps' outcomes in the state's parent, and `origin` is the step from
        there. A rule that runs here appends its violations to `tables.violations`.
        """
        entries = self.successors.outcomes_in(self.rows[state_index], inherited, origin)
        if self.violation is None and self.tables.violations:
            self.violation = state_index, self.tables.violations[0]
        return entries

    def _expand(self, state_index: int, inherited: Entries, origin: int) -> None:
        """Compute all successors of a state, and append the new ones to `rows`.

        `inherited` has the steps' outcomes in the state's parent, and `origin` is the step from
        there.
        """
        row, seen = self.rows[state_index], self.seen
        entries = self._step_outcomes(state_index, inherited, origin)
        # A disabled step's entry is None. Each outcome lists the positions that it writes in the
        # row, and their new value ids.
        for step, changes in filter(None, entries):
            self.transitions += len(changes)
            for positions, ids in changes:
                successor = list(row)
                for position, value in zip(positions, ids):  # noqa: B905 - equal lengths, and `strict` is slow
                    successor[position] = value
                after = tuple(successor)
                if after not in seen:
                    seen.add(after)
                    self.rows.append(after)
                    self.parents.append(state_index)
                    self._origins.append((entries, step))

    def _report_progress(self, layer_end: int) -> None:
        """Report the counters, if a report is due. The current layer ends at index `layer_end`."""
        self.limits.report_progress(
            lambda seconds: Progress(
                model=self.tables.model.name,
                layer=self.depth,
                states=len(self.rows),
                transitions=self.transitions,
                frontier=layer_end - self.layers[-1],
                rule_calls=self.tables.rule_calls,
                lookups=self.successors.lookups,
                misses=self.tables.rule_calls,
                seconds=seconds,
            )
        )

    def counterexample(self) -> Trace | None:
        """Return the shortest counterexample, or None. Ties are broken by the order of steps."""
        model = self.tables.model
        # The first state that violates a state invariant, and the index of that invariant.
        bad_state, invariant_index = min(
            (
                (state_index, invariant)
                for invariant, state_index in self.evaluation.violations.items()
            ),
            default=(None, 0),
        )
        if self.violation is not None:
            source, violation = self.violation
            move = violation.step, violation.outcome
            # If both kinds of invariant are violated, report the one that the search met first.
            if bad_state is None or (source, move) <= self._incoming_move(bad_state):
                invariant = model.step_laws[violation.invariant]
                return trace_through(self.tables, self.path_to(source), invariant, move)
        if bad_state is None:
            return None
        return trace_through(
            self.tables, self.path_to(bad_state), model.laws[invariant_index], None
        )

    def _incoming_move(self, state_index: int) -> tuple[int, tuple[int, int]]:
        """Return a state's parent, and the first (step, outcome) that leads from there to it."""
        source = self.parents[state_index]
        return source, first_move(self.tables, self.rows[source], self.rows[state_index])

    def report(self) -> Report:
        """Run the final checks of this search, and return its report."""
        report = finish_and_report(
            self.tables,
            self.evaluation,
            SearchSize(len(self.rows), self.transitions, self.depth, self.layers),
            engine=self.engine,
            limits=self.limits,
            stopped_by=self.stopped_by,
            trace=self.counterexample(),
        )
        return replace(report, is_reduced=self.is_reduced)

    def path_to(self, state_index: int) -> list[Row]:
        """Return the states on the path by which the search first reached state `state_index`."""
        return [self.rows[each] for each in self.path_indices(state_index)]

    def path_indices(self, state_index: int) -> list[int]:
        """Return the indices of the states on the path from the initial state to a state."""
        path = []
        while state_index >= 0:
            path.append(state_index)
            state_index = self.parents[state_index]
        return path[::-1]


def search(
    model: Model,
    *,
    max_states: int | None = None,
    max_seconds: float | None = None,
    progress: ProgressFun | None = None,
) -> Report:
    """Search every reachable state of a model in plain Python, and return the report."""
    run = Search(model, Limits(max_states, max_seconds, progress))
    with collector_paused():
        run.run()
    return run.report()
