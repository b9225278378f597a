"""Checks action properties and liveness with the trees of a traced search.

After that search, `graph_kernels` lists each state and edge, and evaluates the properties by trees
of their own. It then looks for fair components. If there is one, `progress` picks a short run into
it, as it does for any model. The plain machine replays each counterexample.
"""

from array import array
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from malachi_model.checker.machine.counterexamples.confirming import (
    is_same,
    move_texts,
    moves_through,
    raise_slip_after,
)
from malachi_model.checker.machine.searching.numbering import Task
from malachi_model.checker.machine.searching.passes import BATCH, Passes
from malachi_model.checker.machine.searching.traced_state import (
    UnfollowedError,
    calling_trees,
    delivering_by_trees,
    is_traced,
)
from malachi_model.checker.machine.steps.moves import FAILED, Acting, Asking, Stepping, harm_in
from malachi_model.checker.machine.steps.variables import values_of
from malachi_model.checker.search import traces
from malachi_model.checker.search.compiled import graph_kernels as g
from malachi_model.checker.search.compiled import tree_kernels as k
from malachi_model.checker.search.compiled.memory import HALF, WORD, Block
from malachi_model.checker.search.compiled.tree_tables import Table
from malachi_model.checker.search.contract import call_model_function
from malachi_model.checker.search.model import Goal, Model, Parts, ProgressGoal, StepLaw
from malachi_model.checker.search.report import (
    GoalReport,
    GoalResult,
    InvariantReport,
    Move,
    OutOfTimeError,
    Trace,
)
from malachi_model.checker.search.state_graph import StateGraph
from malachi_model.checker.search.tables import Tables
from malachi_model.checker.support.errors import InternalError, ModelError
from malachi_model.reference.machine.state import State

if TYPE_CHECKING:
    import numpy as np
    import numpy.typing as npt

    from malachi_model.checker.search.progress import Lasso

FIRST_ARCS = 1 << 12
FIRST_LOOK = 200_000
"""From so many states on, each doubling of the graph is searched for a fair component."""


def conditions_of(model: Model) -> list[object]:
    """Return the conditions of a model's liveness properties, and those that are its goals."""
    found: list[object] = [it for goal in model.progress for it in (goal.owed, goal.reached)]
    found += (goal.reached for goal in model.goals if isinstance(goal.reached, Asking))
    return list({id(it): it for it in found}.values())


def has_only_known_properties(model: Model) -> bool:
    """Return whether all action and liveness properties are functions of the machine's state."""
    acting = {step.rule_name for step in model.steps if isinstance(step.rule, Acting)}
    return (
        all(isinstance(it.holds, Stepping) and it.rule_names == acting for it in model.step_laws)
        and not any(it.speaks or it.but_for or it.together for it in model.step_laws)
        and all(it.kind == "inevitable" and not it.but_for for it in model.progress)
        and all(isinstance(it, Asking) for it in conditions_of(model))
        and len(conditions_of(model)) <= g.MOST_CONDITIONS
    )


class TracedGraph:
    """The state graph of one search. As in a `StateGraph`, its states are numbered from 0."""

    def __init__(self, passes: Passes) -> None:
        self._passes, self.model = passes, passes.model
        self._trees, self._numbering = passes.trees, passes.tracer.numbering
        self._conditions = [it for it in conditions_of(self.model) if isinstance(it, Asking)]
        self._nodes = Table(2, g.NODE_WORDS, passes.folder)
        self._header = self._trees.words_at(k.GRAPH, g.GRAPH_WORDS)
        self._layers: list[int] = []
        self._graph: StateGraph | None = None
        self.is_whole = False

    def build(self, most_steps: int | None) -> Trace | None:
        """List the runs up to a length, and return a shortest that violates an action property."""
        with calling_trees(self._numbering.start), delivering_by_trees():
            self._add_tasks()
            status = self._expand(most_steps)
        if not status:
            return None
        path = self._path_to(self._header[g.SOURCE] - 1)
        if status == g.CHECK_FAILS:
            failed = self.model.step_laws[
                self._header[g.FAILED_CHECK] - self._header[g.FIRST_CHECK]
            ]
            return self._confirmed(failed, [*path, self._parts_of(self._header[g.TARGET] - 1)])
        self._raise_slip_after(path)
        raise UnfollowedError("the search cannot follow the code of a property")

    def _add_tasks(self) -> None:
        numbering, header = self._numbering, self._header
        header[g.FIRST_CONDITION] = len(numbering.tasks)
        for condition in self._conditions:
            numbering.add_task(Task("question", partial(_is_met, condition)))
        header[g.FIRST_CHECK] = len(numbering.tasks)
        for invariant in self.model.step_laws:
            assert isinstance(invariant.holds, Stepping), "it is a known kind of property"
            numbering.add_task(Task("question", partial(self._is_kept, invariant.holds)))
        header[g.CHECKS_END] = len(numbering.tasks)

    def _is_kept(self, check: Stepping, after: State) -> int:
        if is_traced(after):
            before: State = after.before_the_step()
        else:
            before = self._numbering.state_in(self._trees.register(self._trees.register_halves))
        return k.DONE if check.harm_between(before, after) is None else k.DISABLED

    def _expand(self, most_steps: int | None) -> int:
        """Expand the states layer by layer, and return the status with which that has ended."""
        passes, trees, header = self._passes, self._trees, self._header
        trees.forget_states()  # to make room
        trees.add_table(k.NODES, self._nodes)
        passes.tracer.put_start()
        trees.call("add_first_node", {k.RESULT: passes.budget.initial})
        header[g.SOURCE], layer_end, next_look = 1, 0, FIRST_LOOK
        while header[g.SOURCE] <= self._nodes.count:
            if header[g.SOURCE] > layer_end:
                if len(self._layers) == most_steps:
                    return 0
                if layer_end > next_look and most_steps is None:
                    if any(map(self._is_violated, self.model.progress)):
                        return 0
                    next_look = 2 * layer_end
                self._layers.append(layer_end)
                layer_end = self._nodes.count
            if limit := passes.limit_passed(self._nodes.count):
                passes.stopped_by = limit
                return 0
            header[g.LAST_SOURCE] = min(layer_end, header[g.SOURCE] + BATCH)
            while (status := trees.call("expand_nodes", {})) == g.NO_ROOM:
                header[g.ARC_ROOM] = max(FIRST_ARCS, 2 * header[g.ARC_ROOM])
                trees.words_at(k.ARCS, header[g.ARC_ROOM])
            if status:
                return status
        self.is_whole = True
        return 0

    def _column(self, word: int) -> npt.NDArray[np.int64]:
        """Return one word of each state."""
        import numpy as np  # noqa: PLC0415 - slow to import

        rows = self._nodes.rows.view[g.NODE_WORDS : (self._nodes.count + 1) * g.NODE_WORDS]
        return np.frombuffer(rows, np.int64)[word :: g.NODE_WORDS].copy()

    def _state_graph(self) -> StateGraph:
        """Return the edges that were listed, in the form that `progress` reads."""
        import numpy as np  # noqa: PLC0415 - slow to import

        if self._graph is None:
            count = self._header[g.ARC_COUNT]
            halves = np.frombuffer(self._trees.words_at(k.ARCS, count)[:count], np.uint32)
            targets = halves[::2].astype(np.int64) - 1
            ends = self._column(g.ARCS_END)
            ends[self._header[g.SOURCE] - 1 :] = count
            # A state gets its number from the first edge that leads to it, so that edge is the
            # first whose target is so high.
            parents = np.searchsorted(np.maximum.accumulate(targets), np.arange(1, len(ends)))
            graph = self._graph = StateGraph(Tables(self.model), self._passes.limits)
            graph.layers = self._layers
            graph.starts.frombytes(ends.tobytes())
            graph.parents.frombytes(parents.astype(np.int64).tobytes())
            graph.targets.frombytes(targets.tobytes())
            steps = np.array(self._steps_by_label(), graph.steps.typecode)
            graph.steps.frombytes(steps[halves[1::2]].tobytes())
            graph.outcomes = array("b", bytes(count))  # the replay finds each by its target
        return self._graph

    def _steps_by_label(self) -> list[int]:
        """Return for each label of an edge the index of its step in the model."""
        numbering = self._numbering
        found = [0] * g.FIRST_CHOICE
        for index, step in enumerate(self.model.steps):
            rule = step.rule
            if (
                isinstance(rule, Acting)
                and (kind := rule.lost or rule.action) in numbering.messages
            ):
                who = numbering.frontends.index(rule.frontend)
                label = numbering.kind_of(kind) >> k.WHO_SHIFT | who
                found[label + g.LOSS * bool(rule.lost)] = index
        return [*found, *self._passes.budget.steps_of_choices]

    def _parts_of(self, state: int) -> Parts:
        vector, mail, low, high, *_ = self._nodes.row(state + 1)
        found = self._numbering.state(self._trees.tables[k.VECTORS].row(vector), mail)
        return {**values_of(found), **self._passes.budget.decode(high << 32 | low), FAILED: ()}

    def _path_to(self, state: int) -> list[Parts]:
        graph = self._state_graph()
        return [self._parts_of(graph.targets[edge]) for edge in graph.path_to(state)]

    def _confirmed(self, invariant: StepLaw, path: Sequence[Parts]) -> Trace:
        moves = moves_through(self.model, path)
        broken = InvariantReport(invariant.name, invariant.clause, invariant.sentence, "broken")
        trace = Trace(dict(self.model.initial), tuple(moves), broken)
        with suppress(InternalError):
            traces.confirm_violation(self.model, trace, invariant)
            return trace
        raise UnfollowedError("the plain machine does not confirm a counterexample")

    def _raise_slip_after(self, path: Sequence[Parts]) -> None:
        """Raise ModelError, with its run, if a property goes wrong at or next to a path's end."""
        model, moves = self.model, moves_through(self.model, path)
        state = moves[-1].parts if moves else model.initial
        try:
            for goal in model.progress:
                for condition in filter(None, (goal.reached, goal.owed)):
                    values = (state[name] for name in goal.reads)
                    call_model_function(f"the progress goal {goal.name}", condition, *values)
            for step in model.steps[:-1]:
                for move in traces.moves_of(step, state):
                    moves.append(move)
                    for invariant in model.step_laws:
                        who = f"the invariant {invariant.name}"
                        call_model_function(who, invariant.holds, step, state, move.parts)
                    moves.pop()
        except ModelError as error:
            error.run = traces.failed_run(model, move_texts(model, moves), error)
            raise
        raise_slip_after(model, path)

    def _bit_of(self, condition: object) -> int:
        return 1 << next(at for at, it in enumerate(self._conditions) if it is condition)

    def _find_components(self, cause: object, outcome: object) -> Block:
        """Run the search for fair components, and return what it has noted of each state."""
        header, model = self._header, self.model
        is_fair = [not model.fair.isdisjoint((it.name, it.rule_name)) for it in model.steps]
        numbers = [(index + 1) * is_fair[index] for index in self._steps_by_label()]
        steps, tallies = Block(len(numbers)), Block(2 * len(is_fair) + 2)
        steps.put(0, numbers)
        work = Block((self._nodes.count + 1) * g.WORK_BYTES // WORD)
        header[g.CAUSE], header[g.OUTCOME] = self._bit_of(cause), self._bit_of(outcome)
        header[g.FAIR_STEPS], header[g.TALLIES] = steps.address, tallies.address
        header[g.WORK] = work.address
        header[g.VISITED] = header[g.OWING] = header[g.FAIR_COMPONENTS] = 0
        self._trees.call("find_fair_components", {})
        return work

    def _is_violated(self, goal: ProgressGoal) -> bool:
        self._find_components(goal.owed, goal.reached)
        return self._header[g.FAIR_COMPONENTS] > 0

    def goal_report(self, goal: Goal) -> GoalReport:
        """Return how many states meet the condition of a goal."""
        self._find_components(goal.reached, goal.reached)  # this only counts
        states = self._header[g.OWING]
        return GoalReport(goal.name, states > 0, states, self.is_whole)

    def liveness(self) -> Iterator[GoalResult]:
        """Yield the result of each liveness property, until a limit is passed.

        A part of the graph can show a violation, but not that there is none.
        """
        try:
            for goal in self.model.progress:
                if limit := self._passes.limit_passed(0):
                    self._passes.stopped_by = limit
                    return
                if self.is_whole or self._is_violated(goal):
                    yield self._result_of(goal)
        except OutOfTimeError:
            self._passes.stopped_by = "max_seconds"

    def _lasso(self, goal: ProgressGoal, work: Block) -> Lasso:
        """Return a short run into one of the fair components that were found."""
        import numpy as np  # noqa: PLC0415 - slow to import

        from malachi_model.checker.search.progress import FairRuns  # noqa: PLC0415 - as above

        words = np.frombuffer(work.view, np.uint32, (self._nodes.count + 1) * g.WORK_BYTES // HALF)
        rows = words.reshape(self._nodes.count + 1, -1)
        roots, marks = rows[1:, g.COMPONENT].astype(np.int64), self._column(g.MARKS)
        return FairRuns(self._state_graph(), is_thorough=True).lasso_into(
            np.where(rows[roots, g.IS_FAIR], roots, -1),
            avoiding=bytearray((marks & self._bit_of(goal.reached) == 0).tobytes()),
            owed=bytearray((marks & self._bit_of(goal.owed) != 0).tobytes()),
        )

    def _result_of(self, goal: ProgressGoal) -> GoalResult:
        work = self._find_components(goal.owed, goal.reached)
        title = goal.name, goal.clause, goal.sentence
        if not self._header[g.FAIR_COMPONENTS]:
            return GoalResult(InvariantReport(*title, "holds", met=self._header[g.OWING]), None)
        graph, lasso = self._state_graph(), self._lasso(goal, work)
        broken = InvariantReport(*title, "broken")
        with suppress(InternalError, StopIteration):
            moves = self._moves_along(graph, [*lasso.stem, *lasso.cycle])
            trace = Trace(dict(self.model.initial), moves, broken, len(lasso.stem), lasso.remark)
            traces.confirm_lasso(self.model, trace, goal)
            return GoalResult(broken, trace)
        raise UnfollowedError("the plain machine does not confirm a counterexample")

    def _moves_along(self, graph: StateGraph, edges: Sequence[int]) -> tuple[Move, ...]:
        """Replay some edges, each by its own step: for fairness it matters which one that is."""
        moves: list[Move] = []
        for edge in map(graph.edge, edges):
            state = moves[-1].parts if moves else self.model.initial
            found = traces.moves_of(self.model.steps[edge.step], state)
            wanted = self._parts_of(edge.target)
            moves.append(next(move for move in found if is_same(move.parts, wanted)))
        return tuple(moves)


def _is_met(condition: Asking, state: State) -> int:
    return k.DONE if harm_in(state, condition.invariant) is None else k.DISABLED
