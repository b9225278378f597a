"""Demands service from a sample of a scope's states, on the plain network and without bounds.

There the judge of the random runs also sees the invariants that need the order of events.
"""

from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from malachi_model.checker.model.network.ghosts import title_of
from malachi_model.checker.model.network.random_runs import Run
from malachi_model.checker.model.network.scope_runs import (
    IN_RUNS_ONLY,
    THEN_SERVICE,
    played,
    served,
)
from malachi_model.checker.model.network.statements import invariant_named
from malachi_model.checker.model.network.uncut.replaying import Replay, Replayer
from malachi_model.checker.search.covering.search import Graph
from malachi_model.checker.search.covering.system import members
from malachi_model.checker.search.covering.witnesses import witness
from malachi_model.checker.search.report import LawReport, Trace

_CACHE_IGNORES = ("Random",)  # it draws from a fixed seed

MOST_MOVES = 60


@dataclass
class ServiceSample:
    """The states from which service has been demanded so far."""

    graph: Graph
    replayer: Replayer
    left_out: frozenset[str]
    """The invariants that the user does not want judged."""
    drawn: int = 0
    due: int = 0
    """How many of them were within the promise."""

    def try_another(self) -> Trace | None:
        """Draw a state from a random run, and return a short run to it if it is a dead end."""
        random = Random(self.drawn)  # noqa: S311 - a sample
        self.drawn += 1
        path = self.graph.random_path(random, MOST_MOVES)
        state = random.choice(path[len(path) // 3 :])
        chosen = {place: random.choice([*members(it)]) for place, it in enumerate(state.sets)}
        replay = self.replayer.play(witness(self.graph, state, chosen))
        run = self._served(replay)
        self.due += run.was_due
        if not run.broken - self.left_out:
            return None
        return self.breach_in(replay) or self._trace(replay, self._served, THEN_SERVICE)

    def breach_in(self, replay: Replay) -> Trace | None:
        """Return a counterexample if the judge of the random runs objects to a run itself."""
        return self._trace(replay, self._played, IN_RUNS_ONLY)

    def _trace(self, replay: Replay, play: Callable[[Replay], Run], remark: str) -> Trace | None:
        name = min(play(replay).broken - self.left_out, default=None)
        if name is None:
            return None
        replay = self.replayer.shrunk(replay, lambda shorter: name in play(shorter).broken)
        law = LawReport(*title_of(invariant_named(name)), "broken")
        return Trace(self.replayer.model.initial, replay.moves, law, remark=remark)

    def _played(self, replay: Replay) -> Run:
        return played(self.replayer.system.scope.wiring, replay.happenings)

    def _served(self, replay: Replay) -> Run:
        return served(self._played(replay))

    def __str__(self) -> str:
        return (
            f"liveness from a sample of {self.drawn} states, in {self.due} of which it is required"
        )
