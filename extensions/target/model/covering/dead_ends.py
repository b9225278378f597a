"""Tests liveness, and the invariants that depend on the order of events, on a sample of runs.

The covering search checks only safety, and its states do not remember the order of faults and
requests. So this module picks a few reachable states at random, constructs a real run to each, and
replays that run in the simulator of the random runs, which checks every invariant. It then stops
all faults, lifts the scope's bounds, and requires the cluster to recover and serve requests.

A *dead end* is a state from which the cluster does not recover. This is only a sample, so a dead
end that is not picked goes unnoticed.

Each state is tested in four steps: `witness` lists the events that lead to the state, the
`Replayer` runs them on the scope's model and returns a `Replay`, `played` repeats that in the
simulator and returns a `Run`, and `served` adds the recovery. The `broken` of either result has the
names of the violated invariants.
"""

from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from malachi_model.checker.search.report import InvariantReport, Trace
from malachi_model.checker.support.statements import title_of
from malachi_model.extensions.target.covering.search import Graph
from malachi_model.extensions.target.covering.system import members
from malachi_model.extensions.target.covering.witnesses import witness
from malachi_model.extensions.target.model.covering.replaying import Replay, Replayer
from malachi_model.extensions.target.model.invariants.statements import invariant_named
from malachi_model.extensions.target.model.random.random_runs import Run
from malachi_model.extensions.target.model.scopes.scope_runs import (
    IN_RUNS_ONLY,
    THEN_LIVENESS,
    played,
    served,
)

_CACHE_IGNORES = ("Random",)  # it draws from a fixed seed

MOST_MOVES = 60
"""Ends a random path through the search's states, if it has not run out of moves by then."""


@dataclass
class LivenessSample:
    """Picks states of a scope one by one, and tests that the cluster recovers from each."""

    graph: Graph
    replayer: Replayer
    left_out: frozenset[str]
    """The names of the invariants that the user does not want checked."""
    drawn: int = 0
    """How many states have been tested."""
    required: int = 0
    """In how many of them liveness was required, because the protocol tolerates their faults."""

    def try_another(self) -> Trace | None:
        """Test one more random state, and return a counterexample if an invariant is violated."""
        random = Random(self.drawn)  # noqa: S311 - a repeatable sample, not a secret
        self.drawn += 1
        path = self.graph.random_path(random, MOST_MOVES)
        # Little has happened in the first third of a path, so recovery from there says little.
        state = random.choice(path[len(path) // 3 :])
        # A state of the search has a set of states for each node. Pick one from each set.
        chosen = {
            node_index: random.choice([*members(states)])
            for node_index, states in enumerate(state.sets)
        }
        replay = self.replayer.play(witness(self.graph, state, chosen))
        run = self._run_with_recovery(replay)
        if run.was_due:  # Liveness was required in this run.
            self.required += 1
        if not run.broken - self.left_out:
            return None
        # If the run violates an invariant even before the recovery, report that.
        return self.violation_in(replay) or self._shrunk_violation(
            replay, self._run_with_recovery, THEN_LIVENESS
        )

    def violation_in(self, replay: Replay) -> Trace | None:
        """Return a counterexample if a run violates an invariant in the simulator, or else None."""
        return self._shrunk_violation(replay, self._run, IN_RUNS_ONLY)

    def _shrunk_violation(
        self, replay: Replay, play: Callable[[Replay], Run], remark: str
    ) -> Trace | None:
        """Run `replay` with `play`, and return a shrunk counterexample if an invariant fails.

        The report prints `remark` with the counterexample. If several invariants fail, the first
        by name is reported, so that the result is repeatable.
        """
        name = min(play(replay).broken - self.left_out, default=None)
        if name is None:
            return None
        replay = self.replayer.shrunk(replay, lambda shorter: name in play(shorter).broken)
        invariant = InvariantReport(*title_of(invariant_named(name)), "broken")
        return Trace(self.replayer.model.initial, replay.moves, invariant, remark=remark)

    def _run(self, replay: Replay) -> Run:
        """Repeat a run in the simulator of the random runs, which checks every invariant."""
        return played(self.replayer.system.scope.wiring, replay.happenings)

    def _run_with_recovery(self, replay: Replay) -> Run:
        """Repeat a run in the simulator, then stop all faults and test liveness."""
        return served(self._run(replay))

    def __str__(self) -> str:
        return (
            f"liveness from a sample of {self.drawn} states, "
            f"in {self.required} of which it is required"
        )
