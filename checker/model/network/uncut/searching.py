"""The search of an uncut scope: the fastest way first, and a slower one where that cannot decide.

`holds` needs a finished search whose assumptions have passed their checks. `broken` and a reached
goal need a run of the plain model.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import astuple, fields, is_dataclass
from itertools import islice
from random import Random
from typing import TYPE_CHECKING, Any, NamedTuple

from malachi_model.checker.model.network.ghosts import SAFETY, Invariants, Judges
from malachi_model.checker.model.network.goals import conditions_of
from malachi_model.checker.model.network.plain_scope import TargetScope
from malachi_model.checker.model.network.scope_runs import played
from malachi_model.checker.model.network.uncut.dead_ends import ServiceSample
from malachi_model.checker.model.network.uncut.excerpts import ReadsMoreError
from malachi_model.checker.model.network.uncut.ghost_classes import GhostClasses, LooseGhosts
from malachi_model.checker.model.network.uncut.judging import GoalFinder, Spot, StateJudge
from malachi_model.checker.model.network.uncut.replaying import Replay, Replayer
from malachi_model.checker.model.network.uncut.rounds import EFFORTS, Rounds, UndecidedError, Walk
from malachi_model.checker.model.network.uncut.system import Local, TargetSystem
from malachi_model.checker.search.covering.search import Graph, Search, State, node_sets
from malachi_model.checker.search.covering.system import EndlessError
from malachi_model.checker.search.covering.witnesses import witness
from malachi_model.checker.search.evaluation import with_verdict
from malachi_model.checker.search.model import Goal, Law, Model, StepLaw
from malachi_model.checker.search.report import (
    SAMPLED_COORDINATOR,
    BoundReport,
    Felt,
    GoalReport,
    LawReport,
    Progress,
    Report,
    Trace,
    Verdict,
)
from malachi_model.checker.support.errors import InternalError, ModelError
from malachi_model.reference.target.messages import CheckHealth

if TYPE_CHECKING:
    from malachi_model.checker.search.report import Limits

_CACHE_IGNORES = ("Random",)  # it draws from a fixed seed

ENGINE = "covering"
LIVENESS_GOAL = "liveness is required in one of the `service_samples`"
"""It is missed if each sampled state has had more faults than the protocol tolerates."""
WALKS = 60
"""How many random walks of each free coordinator test its rounds."""
WALKS_WITH_NEW_FIELDS = 1_000
"""The same for a coordinator that remembers something new, and so may not work in rounds."""
EARLY_AUDIT = 1_000
"""After so many states they also do so, so that a long search begins again early if it must."""
MOST_TRIES = 8
"""How many wide states are followed up for a breach, or for one goal."""
MOST_STATES_ALONG = 2_000
"""How far an exact search follows up one wide state."""


class Method(NamedTuple):
    """The short cuts that a search takes."""

    is_wide: bool = True
    is_slim: bool = True
    rounds: Rounds = Rounds()
    is_loose: bool = False
    """Whether a wide search is wider still: see `phases.TargetPhase`."""


class _RetryError(Exception):
    """A short cut does not work with these roles or judges."""

    def __init__(self, method: Method) -> None:
        self.method = method


class _LimitError(Exception):
    """The caller's limit is reached. The text is its name."""


def search_uncut(scope: TargetScope, model: Model, limits: "Limits") -> Report:
    """Search the model of an uncut scope, for those invariants and goals that it still has."""
    # Nothing is known of what a user's invariant reads.
    method = Method(is_slim=scope.judges.invariants == SAFETY, is_loose=True)
    while True:
        attempt = Attempt(scope, model, limits, method)
        try:
            return attempt.report(attempt.run())
        except _RetryError as retry:
            method = retry.method
        except ReadsMoreError:
            method = method._replace(is_slim=False)
        except EndlessError as error:
            return attempt.report(None, _endless_text(error), has_given_up=True)
        except UndecidedError as error:
            return attempt.report(None, str(error), has_given_up=True)
        except _LimitError as error:
            return attempt.report(None, str(error))
        except MemoryError:
            attempt.search.queue.clear()
            return attempt.report(None, "memory")


class Attempt:
    """One search of a scope, by one method."""

    def __init__(self, scope: TargetScope, model: Model, limits: "Limits", method: Method) -> None:
        self.scope, self.model, self.limits, self.method = scope, model, limits, method
        laws: list[Law | StepLaw] = [*model.laws, *model.step_laws]
        self.laws = {law.name: law for law in laws}
        if strange := self.laws.keys() - _names_of(scope.judges.invariants):
            raise ModelError(f"{model.name}: the covering search cannot check {min(strange)}")
        kinds = astuple(scope.judges.invariants)
        kept = (tuple(it for it in kind if it.__name__ in self.laws) for kind in kinds)
        judges = Judges(scope.layout, Invariants(*kept), scope.judges.suspected, scope.judges.now)
        self.system = system = TargetSystem(
            scope, method.rounds, self._watch, is_slim=method.is_slim
        )
        self.nodes = node_sets(system, self._watch)
        conditions = [each for goal in model.goals for each in conditions_of(goal)]
        self.ghosts = GhostClasses(system, judges, conditions, is_slim=method.is_slim)
        self.judge = StateJudge(self.ghosts, self.nodes)
        self.exact = Graph(system, self.nodes, self.ghosts)
        ghosts = LooseGhosts(self.ghosts) if method.is_loose else self.ghosts
        self.search = Search(Graph(system, self.nodes, ghosts, is_wide=method.is_wide))
        self.replayer = Replayer(model, system, judges)
        self.unreached = {it: GoalFinder(self.judge, conditions_of(it)) for it in model.goals}
        self.notes: list[str] = []
        self._walks: dict[str, int] = {}
        """For each free coordinator, how many random walks have last tested its rounds."""
        self._is_liveness_untested = False
        self._runs_to_goals: list[Replay] = []
        self._tried: dict[Goal | None, set[int]] = {}
        """For each goal, and for a breach, the ghosts at which a run to it was looked for."""

    def run(self) -> Trace | None:
        """Search, check what that has assumed, and return a counterexample if there is one."""
        visited = []
        for state in self.search:
            self._watch()
            visited.append(state)
            if len(visited) == EARLY_AUDIT:
                with suppress(UndecidedError):  # the search may still find a breach
                    self._audit_rounds(visited)
            if self.judge.breach_in(state) is not None:
                if (trace := self._counterexample(state)) is not None:
                    return trace
                if len(self._tried[None]) == MOST_TRIES:
                    break
            else:
                self._look_for_goals(state)
        if None in self._tried:
            self._retry_more_exactly()
        self._audit_rounds(visited)
        for name, walks in self._walks.items():
            self.notes.append(
                f"{name} sends no more than in rounds, on a sample of {walks:,} random runs"
            )
        if any(goal in self._tried for goal in self.unreached):
            self._retry_more_exactly()
        if self.method.is_slim:
            extent = "all their steps" if self.ghosts.audit() else "a sample of their steps"
            self.notes.append(f"the invariant checkers treat merged histories alike, on {extent}")
        self.system.tripwire.require_intact()
        return self._judge_runs()

    def _runs_to(
        self, sought: Goal | None, find: Callable[[State], Spot | None], state: State
    ) -> Iterator[Replay]:
        """Yield plain runs that should end in what was found in a state."""
        tried = self._tried.setdefault(sought, set())
        if state.ghost in tried or len(tried) == MOST_TRIES:
            return
        tried.add(state.ghost)
        along = Search(self.exact, self.ghosts.like(state.past))
        states = islice(along, MOST_STATES_ALONG) if self.method.is_wide else [state]
        found = ((each, spot) for each in states if (spot := find(each)) is not None)
        for each, spot in islice(found, MOST_TRIES):
            yield self.replayer.play(witness(self.exact, each, *spot))

    def _look_for_goals(self, state: State) -> None:
        for goal, finder in list(self.unreached.items()):
            if finder(state) is not None and self._is_reached(goal, state):
                del self.unreached[goal]

    def _is_reached(self, goal: Goal, state: State) -> bool:
        for replay in self._runs_to(goal, self.unreached[goal], state):
            if goal.reached(*(replay.last[name] for name in goal.reads)):
                self._runs_to_goals.append(replay)
                return True
        return False

    def _counterexample(self, state: State) -> Trace | None:
        replays = self._runs_to(None, self.judge.breach_in, state)
        replay = next((each for each in replays if each.broken), None)
        if replay is None:
            return None
        law = self.laws[replay.broken[0]]
        replay = self.replayer.shrunk(replay, lambda shorter: law.name in shorter.broken)
        run = played(self.scope.wiring, replay.happenings)
        if law.name in _names_of(SAFETY) and not run.broken:
            raise InternalError(f"{self.model.name}: the plain network does not break {law.name}")
        broken = LawReport(law.name, law.clause, law.sentence, "broken")
        return Trace(self.model.initial, replay.moves, broken)

    def _retry_more_exactly(self) -> None:
        """Give up a short cut, as the search has seen something that no plain run confirms."""
        method = self.method
        if method.is_loose:
            raise _RetryError(method._replace(is_loose=False))
        if method.is_wide:
            raise _RetryError(method._replace(is_wide=False))
        if method.rounds.is_by_segment and self.system.free:
            raise _RetryError(method._replace(rounds=method.rounds._replace(is_by_segment=False)))
        if method.is_slim:
            raise _RetryError(method._replace(is_slim=False))
        raise UndecidedError("a state that the plain model does not reach")

    def _audit_rounds(self, visited: Sequence[State]) -> None:
        """Raise unless random walks of the free coordinators send only what the search has sent."""
        random, missed = Random(0), list[Walk]()  # noqa: S311 - a sample
        for name, coordinator in self.system.free.items():
            self._walks[name] = 0
            while self._walks[name] < WALKS or (
                coordinator.has_new_fields
                and not missed
                and self._walks[name] < WALKS_WITH_NEW_FIELDS
            ):
                self._walks[name] += 1
                state = random.choice(visited)
                walk = coordinator.random_walk(state.sent, random)
                if not walk.is_within(state.sent, self.system):
                    missed.append(walk)
        if not missed:
            return
        for rounds in EFFORTS[EFFORTS.index(self.method.rounds) + 1 :]:
            system = TargetSystem(self.scope, rounds, self._watch)
            if all(walk.is_explained_by(system) for walk in missed):
                raise _RetryError(self.method._replace(rounds=rounds))
        raise UndecidedError(f"a run of {missed[0].name} that is not made of rounds")

    def _judge_runs(self) -> Trace | None:
        """Judge what no state shows: on the runs to the goals, and on the samples."""
        left_out = _names_of(SAFETY).difference(self.laws)
        sample = ServiceSample(self.exact, self.replayer, left_out)
        for replay in self._runs_to_goals:
            if (trace := sample.breach_in(replay)) is not None:
                return trace
        for _ in range(self.scope.bounds.service_samples):
            self._watch()
            if (trace := sample.try_another()) is not None:
                return trace
        if sample.drawn:
            self.notes.append(str(sample))
            self._is_liveness_untested = not sample.due
        runs = len(self._runs_to_goals) + sample.drawn
        self.notes.append(f"the guarantees to operators, only on a sample of runs: {runs}")
        return None

    def _watch(self) -> None:
        if limit := self.limits.passed(self.search.states):
            raise _LimitError(limit)
        self.limits.report_progress(self._progress)

    def _role_calls(self) -> int:
        return sum(it.calls for it in self.nodes) + sum(
            it.calls for it in self.system.free.values()
        )

    def _progress(self, seconds: float) -> Progress:
        return Progress(
            self.model.name,
            layer=self.search.depth,
            states=self.search.states,
            transitions=self.search.transitions,
            frontier=len(self.search.queue),
            rule_calls=self._role_calls(),
            lookups=sum(each.lookups for each in self.nodes),
            misses=sum(each.misses for each in self.nodes),
            seconds=seconds,
        )

    def report(
        self, trace: Trace | None, stopped_by: str | None = None, *, has_given_up: bool = False
    ) -> Report:
        """Return the report of the search, as far as it has come."""
        verdict: Verdict = "unfinished" if trace or stopped_by else "holds"
        laws = {
            name: LawReport(name, law.clause, law.sentence, verdict)
            for name, law in self.laws.items()
        }
        if trace is not None:
            laws[trace.law.name] = trace.law
        felt: dict[str, Felt] = {}
        for name in ("most_segments", "most_moves", *self.model.needed_bounds):
            unhit: Felt = "not hit" if verdict == "holds" else "unknown"
            felt[name] = "hit" if name in self.system.hit_bounds else unhit
        bounds = self.model.bounds.items()
        report = Report(
            self.model.name,
            verdict,
            self.search.states,
            self.search.transitions,
            self.search.depth,
            self.limits.seconds(),
            laws=tuple(laws.values()),
            goals=tuple(self._goal_reports()),
            dead_rules=(),
            woken_rules=(),
            bounds=tuple(
                BoundReport(name, text, felt.get(name, "always")) for name, text in bounds
            ),
            rule_calls=self._role_calls(),
            engine=f"{ENGINE}, {'wide' if self.method.is_wide else 'exact'}",
            stopped_by=stopped_by,
            trace=trace,
            is_reduced=True,
            has_given_up=has_given_up,
            notes=tuple(self.notes),
            sampled=tuple(self._sampled_parts()),
        )
        return with_verdict(report)

    def _goal_reports(self) -> Iterator[GoalReport]:
        for goal in self.model.goals:
            yield GoalReport(goal.name, goal not in self.unreached)
        for bound, name in self.model.needed_bounds.items():
            yield GoalReport(name, bound in self.system.hit_bounds)
        if self._is_liveness_untested:
            yield GoalReport(LIVENESS_GOAL, reached=False)

    def _sampled_parts(self) -> Iterator[str]:
        """Yield the parts of the scope in which a violation can escape the search."""
        if self.system.free:
            yield SAMPLED_COORDINATOR
        if any(isinstance(ask.operation, CheckHealth) for ask in self.scope.requests):
            yield "health checks"


def _names_of(invariants: Invariants) -> frozenset[str]:
    return frozenset(each.__name__ for kind in astuple(invariants) for each in kind)


def _endless_text(error: EndlessError) -> str:
    """Name the field of a node, or the kind of message, that takes ever new values."""
    values: list[Any] = [each.node if isinstance(each, Local) else each for each in error.values]
    if all(is_dataclass(each) and hasattr(each, "DURABLE") for each in values):
        names = [each.name for each in fields(values[0]) if each.compare]
        widest = max(names, key=lambda name: len({getattr(each, name) for each in values}))
        return f"ever new values of {type(values[0]).__name__}.{widest}"
    kinds = Counter(type(getattr(each, "message", each)).__name__ for each in values)
    return f"ever new messages {kinds.most_common(1)[0][0]}"
