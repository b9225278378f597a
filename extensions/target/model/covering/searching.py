"""Runs the covering search on one scope, with the fastest method that can decide it.

The core of the search (`search.covering`) misses no state, provided that the roles and invariants
are pure functions. To be fast enough, the first `Attempt` adds shortcuts. If one of them fails, the
search starts again with more precision, as in abstraction refinement. There are four kinds.

Over-approximations add runs that cannot happen, so they can raise a false alarm but hide nothing:

- The *wide* search merges similar states, and the *loose* search merges more (`phases`).
- If the scope allows only one fault, the loose search leaves restarts, deaths and damaged copies
  out of the history, so that each node can have one (`phases.QUIET_FAULTS`). That hides nothing as
  long as no invariant of the search reads the recorded faults.

Some assumptions are checked at each use, by stand-ins that notice every read except `is` and
`type()` (`excerpts`):

- In a *slim* search, a segment's invariants read only its own copies and the latest metadata
  (`state_checks`). A frontend does not read its cached views after its last produce, so states that
  differ only in those views are merged (`system`).
- A coordinator's tick does not depend on fields of the reports that it does not read
  (`read_cache`).

Three assumptions are only tested, so a bug can escape through them:

- In a slim search, histories that differ only in the order of events get the same verdicts. The
  test is complete in small scopes, and a sample in large ones (`history_classes`).
- A *free* coordinator, which may tick and restart at any time, sends only what it sends in simple
  rounds. The test is always a sample, of random walks (`rounds`).
- What a free coordinator sends about a segment depends only on what its messages say about that
  segment. So views that agree on the segment are merged, and the first stands for all of them
  (`rounds.CoordinatorSlice`). The same random walks test this, because they get complete messages.

Two pieces of code are trusted. Every method relies on them, even the exact one, and none checks
them. A mistake there can hide a bug, so review both whenever the history records something new:

- `system.Note` is all that the history variables learn of a step (see `history_classes`).
- `phases.TargetPhase.is_visible` says which notes can change the history, and the others are
  dropped. For example, it drops that a follower has stored records which the primary already had.

Liveness, and the invariants that depend on the order of faults and requests, are not searched at
all. They are checked on a sample of runs (`dead_ends`).

For example, the loose search finds a state in which a record is lost. An exact search then looks
for a real run with the same history. If it finds one, that run is replayed on the scope's *plain
model*, which takes no shortcut, and the verdict is `broken`. If it finds none, the scope is
searched again with the wide search, and then if necessary with the exact one. The verdict `holds`
needs a finished search without any alarm, whose assumptions have passed their tests.

A `State` of the search has a *history*, which is the number of a value of the history variables,
the set of the messages `sent` so far, and a set of possible states for each node. A *goal* is a
situation that some run has to reach, or else the scope has not tested what it was written for.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import astuple, fields, is_dataclass, replace
from itertools import islice
from random import Random
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from malachi_model.checker.search.evaluation import with_verdict
from malachi_model.checker.search.model import Goal, Law, Model, StepLaw
from malachi_model.checker.search.report import (
    SAMPLED_COORDINATOR,
    BoundReport,
    Felt,
    GoalReport,
    InvariantReport,
    Progress,
    Report,
    Trace,
    Verdict,
)
from malachi_model.checker.support.errors import InternalError, ModelError
from malachi_model.extensions.target.covering.node_sets import NodeSets, ShallowNodeSets
from malachi_model.extensions.target.covering.search import Graph, Search, State, node_sets
from malachi_model.extensions.target.covering.system import EndlessError
from malachi_model.extensions.target.covering.witnesses import witness
from malachi_model.extensions.target.model.covering.dead_ends import LivenessSample
from malachi_model.extensions.target.model.covering.excerpts import ReadsMoreError
from malachi_model.extensions.target.model.covering.history_classes import (
    HistoryClasses,
    LooseHistories,
)
from malachi_model.extensions.target.model.covering.replaying import Replay, Replayer
from malachi_model.extensions.target.model.covering.rounds import (
    ROUNDS_BY_COST,
    Rounds,
    UndecidedError,
    Walk,
)
from malachi_model.extensions.target.model.covering.state_checks import (
    GoalFinder,
    Selection,
    StateChecker,
)
from malachi_model.extensions.target.model.covering.system import NodeState, TargetSystem
from malachi_model.extensions.target.model.invariants.invariant_checker import OWN
from malachi_model.extensions.target.model.scopes.goals import conditions_of
from malachi_model.extensions.target.model.scopes.history_variables import (
    BUILT_IN,
    SAFETY,
    Invariants,
    ScopeChecker,
)
from malachi_model.extensions.target.model.scopes.plain_scope import TargetScope
from malachi_model.extensions.target.model.scopes.scope_runs import played
from malachi_model.reference.target.messages import CheckHealth

if TYPE_CHECKING:
    from malachi_model.checker.search.report import Limits

_CACHE_IGNORES = ("Random",)  # it draws from a fixed seed

ENGINE = "covering"
LIVENESS_GOAL = "liveness is required in one of the `service_samples`"
"""It is missed if each sampled state has had more faults than the protocol tolerates."""
WALKS = 60
"""How many random walks test that a free coordinator sends only what it sends in rounds."""
WALKS_WITH_NEW_FIELDS = 1_000
"""The number of walks for a coordinator with a new field, which rounds may not account for."""
EARLY_TEST_OF_ROUNDS = 1_000
"""The walks also run after this many states, so that a long search restarts early if it must."""
MOST_TRIES = 8
"""For how many histories, and how many states of each, the search tries to construct a real run.

The limit applies to violations, and to each goal. Beyond it, a stricter method takes over.
"""
MOST_STATES_ALONG = 2_000
"""How many states an exact search may visit to confirm one state of a wide search."""
DEPTHS = (4, 8, 16, 48)
"""Before it gives up, the search looks for a violation within so many changes of each node."""
MOST_SHALLOW_WORK = 15_000
"""How many calls of roles, transitions and checks of segments one such attempt may take."""
VIOLATION: Final = None
"""Takes the place of a goal where the search looks for a run that violates an invariant."""


class Method(NamedTuple):
    """The shortcuts that one attempt takes. The module's docstring explains them."""

    is_wide: bool = True
    """Whether to merge similar states, which adds runs that cannot happen."""
    is_slim: bool = True
    """Whether to leave out values that today's roles and invariants do not read."""
    rounds: Rounds = Rounds()
    is_loose: bool = False
    """Whether a wide search merges still more: see `phases.TargetPhase`."""
    depth: int | None = None
    """How often each node's state may change. With such a cut, an attempt can only find bugs."""


class _RetryError(Exception):
    """A shortcut does not work with these roles or invariants. `method` is the one to try next."""

    def __init__(self, method: Method) -> None:
        self.method = method


class _LimitError(Exception):
    """The caller's limit, such as on time or states, is reached. The text is the limit's name."""


class _OutOfWorkError(Exception):
    """A last look for a violation has taken `MOST_SHALLOW_WORK`."""


def search_lossy(scope: TargetScope, model: Model, limits: Limits) -> Report:
    """Search a scope with a lossy network, for the invariants and goals that `model` has.

    Each failed shortcut starts a new attempt, until one gives a verdict or reaches a limit.
    """
    # A user's own invariant may read other segments or old metadata, so it gets no slim search.
    method = Method(is_slim=scope.checker.invariants == BUILT_IN, is_loose=True)
    while True:
        attempt = Attempt(scope, model, limits, method)
        try:
            return attempt.report(attempt.run())
        except _RetryError as retry:
            method = retry.method
        except ReadsMoreError:
            method = method._replace(is_slim=False)
        except EndlessError as error:
            return _report_on_giving_up(attempt, _endless_text(error))
        except UndecidedError as error:
            return _report_on_giving_up(attempt, str(error), depths=())
        except _LimitError as error:
            return attempt.report(None, str(error))
        except MemoryError:
            # Writing the report needs some memory too.
            attempt.search.queue.clear()
            return attempt.report(None, "memory")


def _report_on_giving_up(attempt: Attempt, reason: str, depths: Sequence[int] = DEPTHS) -> Report:
    """Report a violation among the states that are within reach, or else that the search gave up.

    A counter that grows for ever is often wrong after its first few steps. So this checks the
    states that still wait, and then searches again with each node cut off at each of `depths`.
    """
    scope, model, limits = attempt.scope, attempt.model, attempt.limits
    try:
        # Each entry of the priority queue has its sort keys first, and its state last.
        waiting = [state for *_, state in sorted(attempt.search.queue)]
        if (trace := attempt.violation_among(waiting)) is not None:
            return attempt.report(trace)
        for depth in depths:
            shallow = Attempt(scope, model, limits, attempt.method._replace(depth=depth))
            if (trace := shallow.violation_among(shallow.search)) is not None:
                return shallow.report(trace)
    except _LimitError as error:
        return attempt.report(None, str(error))
    return attempt.report(None, reason, has_given_up=True)


class Attempt:
    """One search of a scope, by one method."""

    def __init__(self, scope: TargetScope, model: Model, limits: Limits, method: Method) -> None:
        self.scope, self.model, self.limits, self.method = scope, model, limits, method
        self._most_work: int | None = None
        invariants: list[Law | StepLaw] = [*model.laws, *model.step_laws]
        self.invariants = {
            it.name: InvariantReport(it.name, it.clause, it.sentence, "broken") for it in invariants
        }
        """For each invariant to check, the report that a counterexample to it carries."""
        if unknown := self.invariants.keys() - _names_of(scope.checker.invariants):
            raise ModelError(f"{model.name}: the covering search cannot check {min(unknown)}")
        # The user may have selected some invariants, and only those are in the model.
        checker = _checker_of_only(self.invariants.keys(), scope)
        self.system = system = TargetSystem(
            scope, method.rounds, self._check_limits, is_slim=method.is_slim
        )
        self.nodes = self._node_sets()
        """For each node, the tables of its states and of the steps between them."""
        conditions = [each for goal in model.goals for each in conditions_of(goal)]
        self.histories = HistoryClasses(system, checker, conditions, is_slim=method.is_slim)
        self.checker = StateChecker(self.histories, self.nodes, self._check_limits)
        self.exact = Graph(system, self.nodes, self.histories)
        """The graph without over-approximation, in which real runs are constructed."""
        histories = LooseHistories(self.histories) if method.is_loose else self.histories
        self.search = Search(Graph(system, self.nodes, histories, is_wide=method.is_wide))
        self.replayer = Replayer(model, system, checker)
        self.unreached = {
            goal: GoalFinder(self.checker, conditions_of(goal)) for goal in model.goals
        }
        """The goals that no real run has confirmed yet, each with what looks for it in a state."""
        self.notes: list[str] = []
        """Lines for the report, which say what was only tested on a sample."""
        self._walks: dict[str, int] = {}
        """For each free coordinator, how many random walks the latest test of its rounds took."""
        self._is_liveness_untested = False
        """Whether states were sampled for liveness, and it was required in none of them."""
        self._runs_to_goals: list[Replay] = []
        self._tried: dict[Goal | None, set[int]] = {}
        """For each goal, the histories for which a real run was sought.

        The key `VIOLATION` is present as soon as the search has raised an alarm.
        """

    def _node_sets(self) -> Sequence[NodeSets]:
        # These tables hold each node's states and steps. The shallow ones stop after `depth`
        # changes.
        system, depth = self.system, self.method.depth
        if depth is None:
            return node_sets(system, self._check_limits)
        return [
            ShallowNodeSets(system, name, self._check_limits, depth) for name in system.first_states
        ]

    def violation_among(self, states: Iterable[State]) -> Trace | None:
        """Look for a counterexample in some states, with limited effort. None proves nothing."""
        self._most_work = self._work() + MOST_SHALLOW_WORK
        with suppress(_OutOfWorkError, EndlessError, UndecidedError, ReadsMoreError):
            for state in states:
                self._check_limits()
                if self.checker.violation_in(state) is None:
                    continue
                if (trace := self._counterexample(state)) is not None:
                    return trace
        return None

    def _work(self) -> int:
        # This is the effort that `MOST_SHALLOW_WORK` limits.
        return self._role_calls() + self.search.transitions + self.checker.cases

    def run(self) -> Trace | None:
        """Search, test the shortcuts' assumptions, and return a counterexample if there is one.

        If this method cannot decide the scope, this raises an error that `search_lossy` handles.
        """
        visited = []
        for state in self.search:
            self._check_limits()
            visited.append(state)
            if len(visited) == EARLY_TEST_OF_ROUNDS:
                with suppress(UndecidedError):  # the search may still find a violation
                    self._test_rounds(visited)
            if self.checker.violation_in(state) is not None:
                if (trace := self._counterexample(state)) is not None:
                    return trace
                if len(self._tried[VIOLATION]) == MOST_TRIES:
                    break
            else:
                self._look_for_goals(state)
        # An alarm that no real run confirmed may still be real, so this attempt proves nothing.
        if VIOLATION in self._tried:
            self._retry_more_exactly()
        self._test_rounds(visited)
        for name, walks in self._walks.items():
            self.notes.append(
                f"{name} sends no more than in rounds, on a sample of {walks:,} random runs"
            )
        # A goal that was seen, but not confirmed, may be reachable by a run that was not tried.
        if any(goal in self._tried for goal in self.unreached):
            self._retry_more_exactly()
        if self.method.is_slim:
            # The audit raises ReadsMoreError if two merged histories behave differently.
            is_complete = self.histories.audit()
            extent = "all their steps" if is_complete else "a sample of their steps"
            self.notes.append(f"the invariant checkers treat merged histories alike, on {extent}")
        # A role or an invariant may have caught a stand-in's ReadsMoreError, so raise it again.
        self.system.tripwire.require_intact()
        return self._check_sampled_runs()

    def _runs_to(
        self, sought: Goal | None, find: Callable[[State], Selection | None], state: State
    ) -> Iterator[Replay]:
        """Yield replayed runs that may confirm what `find` has found in a state of the search.

        `sought` is a goal or `VIOLATION`. Each history is tried only once, and noted in `_tried`.
        """
        tried = self._tried.setdefault(sought, set())
        if state.history in tried or len(tried) == MOST_TRIES:
            return
        tried.add(state.history)
        # A state of a wide search may have no real run. So an exact search follows the same
        # histories, and looks for states in which `find` succeeds too.
        along = Search(self.exact, self.histories.similar_to(state.histories_on_path))
        states = islice(along, MOST_STATES_ALONG) if self.method.is_wide else [state]
        found = (
            (candidate, selection)
            for candidate in states
            if (selection := find(candidate)) is not None
        )
        for candidate, selection in islice(found, MOST_TRIES):
            yield self.replayer.play(witness(self.exact, candidate, *selection))

    def _look_for_goals(self, state: State) -> None:
        """Remove from `unreached` each goal that this state shows and a real run confirms."""
        for goal, finder in list(self.unreached.items()):
            if finder(state) is None:
                continue
            for replay in self._runs_to(goal, finder, state):
                if goal.reached(*(replay.last[name] for name in goal.reads)):
                    self._runs_to_goals.append(replay)
                    del self.unreached[goal]
                    break

    def _counterexample(self, state: State) -> Trace | None:
        """Return a shrunk real run for the violation in a state, or None if none is found."""
        replays = self._runs_to(VIOLATION, self.checker.violation_in, state)
        replay = next((candidate for candidate in replays if candidate.broken), None)
        if replay is None:
            return None
        name = replay.broken[0]
        replay = self.replayer.shrunk(replay, lambda shorter: name in shorter.broken)
        # As a second opinion, the simulator of the random runs has to object to the run too. It
        # does not know the invariants that are passed to the library's `check`.
        run = played(self.scope.wiring, replay.happenings)
        if name in _names_of(SAFETY) and not run.broken:
            if any(invariant.__name__ == name for invariant in OWN.all):
                raise UndecidedError(f"a violation of {name} that a single run does not show")
            raise InternalError(f"{self.model.name}: the plain network does not break {name}")
        return Trace(self.model.initial, replay.moves, self.invariants[name])

    def _retry_more_exactly(self) -> None:
        """Start again with one shortcut fewer, because no real run confirms what the search saw.

        This always raises: _RetryError, or UndecidedError if no shortcut is left to drop.
        """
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

    def _test_rounds(self, visited: Sequence[State]) -> None:
        """Test on random walks that each free coordinator sends only what the search let it send.

        Each walk runs the real coordinator on the messages of a random visited state. If a walk
        sends more, this raises _RetryError with the cheapest rounds that send those messages too,
        or UndecidedError if there are none.
        """
        random = Random(0)  # noqa: S311 - a repeatable sample
        missed: list[Walk] = []  # the walks that sent a message which the search did not have
        for name, coordinator in self.system.free.items():
            self._walks[name] = 0
            # A walk may discover a new field. The walks then go on for longer, until one is missed.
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
        costlier = ROUNDS_BY_COST[ROUNDS_BY_COST.index(self.method.rounds) + 1 :]
        for rounds in costlier:
            system = TargetSystem(self.scope, rounds, self._check_limits)
            if all(walk.is_explained_by(system) for walk in missed):
                raise _RetryError(self.method._replace(rounds=rounds))
        raise UndecidedError(f"a run of {missed[0].name} that is not made of rounds")

    def _check_sampled_runs(self) -> Trace | None:
        """Check what no single state shows, and return a counterexample if there is one.

        The invariants that depend on the order of events are checked on the runs to the goals, and
        on the runs to some random states. Liveness is tested from those random states.
        """
        left_out = _names_of(SAFETY).difference(self.invariants)
        sample = LivenessSample(self.exact, self.replayer, left_out)
        for replay in self._runs_to_goals:
            if (trace := sample.violation_in(replay)) is not None:
                return trace
        for _ in range(self.scope.bounds.service_samples):
            self._check_limits()
            if (trace := sample.try_another()) is not None:
                return trace
        if sample.drawn:
            self.notes.append(str(sample))
            self._is_liveness_untested = not sample.required
        runs = len(self._runs_to_goals) + sample.drawn
        self.notes.append(f"the guarantees to operators, only on a sample of runs: {runs}")
        return None

    def _check_limits(self) -> None:
        """Raise _LimitError if the caller's limit is reached, and otherwise report progress."""
        if limit := self.limits.passed(self.search.states):
            raise _LimitError(limit)
        if self._most_work is not None and self._work() > self._most_work:
            raise _OutOfWorkError
        self.limits.report_progress(self._progress)

    def _role_calls(self) -> int:
        """Count how often the search has called a role's step function."""
        return sum(node.calls for node in self.nodes) + sum(
            coordinator.calls for coordinator in self.system.free.values()
        )

    def _progress(self, seconds: float) -> Progress:
        """Return the counters for the progress display."""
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
        """Return the report of the search, as far as it has come.

        `trace` is the counterexample, if there is one, and `stopped_by` says what ended the search
        early. `has_given_up` means that the cause lies in the model, and not in a caller's limit.
        """
        # A counterexample ends the search early, so the other invariants are unfinished.
        # `with_verdict` derives the verdict of the whole scope at the end.
        verdict: Verdict = "unfinished" if trace or stopped_by else "holds"
        # Any other count of cases would depend on the order of the search.
        cases = dict.fromkeys(self._invariants_without_a_case(), 0)
        invariants = {
            name: replace(invariant, verdict=verdict, cases=cases.get(name))
            for name, invariant in self.invariants.items()
        }
        if trace is not None:
            invariants[trace.law.name] = trace.law
        # Only these bounds can drop a step. The others are built into the model, so they apply
        # "always". An unfinished search cannot tell whether it would have hit a bound later.
        bound_status: dict[str, Felt] = {}
        for name in ("most_segments", "most_moves", *self.model.needed_bounds):
            if_not_hit: Felt = "not hit" if verdict == "holds" else "unknown"
            bound_status[name] = "hit" if name in self.system.hit_bounds else if_not_hit
        bounds = self.model.bounds.items()
        report = Report(
            self.model.name,
            verdict,
            self.search.states,
            self.search.transitions,
            self.search.depth,
            self.limits.seconds(),
            laws=tuple(invariants.values()),
            goals=tuple(self._goal_reports()),
            dead_rules=(),
            woken_rules=(),
            bounds=tuple(
                BoundReport(name, text, bound_status.get(name, "always")) for name, text in bounds
            ),
            rule_calls=self._role_calls(),
            engine=f"{ENGINE}, {'wide' if self.method.is_wide else 'exact'}",
            stopped_by=stopped_by,
            trace=trace,
            is_reduced=True,
            has_given_up=has_given_up,
            notes=tuple(self.notes),
            sampled=tuple(self._sampled_parts()),
            left_out=("the client",) if self.scope.needs_client() else (),
        )
        return with_verdict(report)

    def _invariants_without_a_case(self) -> Iterator[str]:
        """Yield the names of the invariants that have had no segment, change or reply to check."""
        invariants = self.histories.checker.invariants
        if not self.checker.cases:
            yield from (invariant.__name__ for invariant in invariants.of_segments)
        if not self.histories.has_seen_a_change():
            yield from (invariant.__name__ for invariant in invariants.of_changes)
        if not self.histories.has_seen_a_reply():
            yield from (invariant.__name__ for invariant in invariants.of_answers)

    def _goal_reports(self) -> Iterator[GoalReport]:
        """Yield each goal, and each bound that has to be hit, with whether it was reached.

        Unlike a goal, a hit bound is not confirmed by a real run, so a wide search may overstate
        it.
        """
        for goal in self.model.goals:
            yield GoalReport(goal.name, goal not in self.unreached)
        for bound, name in self.model.needed_bounds.items():
            yield GoalReport(name, bound in self.system.hit_bounds)
        if self._is_liveness_untested:
            yield GoalReport(LIVENESS_GOAL, reached=False)

    def _sampled_parts(self) -> Iterator[str]:
        """Yield the sampled parts that the verdict names, where a violation most likely escapes.

        The samples of liveness and of merged histories appear only in the report's notes.
        """
        if self.system.free:
            yield SAMPLED_COORDINATOR
        # The reply to a health check depends on the order of faults, which only a run remembers.
        if any(isinstance(ask.operation, CheckHealth) for ask in self.scope.requests):
            yield "health checks"


def _checker_of_only(names: Collection[str], scope: TargetScope) -> ScopeChecker:
    """Return invariant checkers like those of a scope, but for the named invariants only."""
    given = scope.checker
    selected = (
        tuple(invariant for invariant in kind if invariant.__name__ in names)
        for kind in astuple(given.invariants)
    )
    return ScopeChecker(scope.layout, Invariants(*selected), given.suspected, given.clocks)


def _names_of(invariants: Invariants) -> frozenset[str]:
    """Return the names of the invariants of all kinds."""
    return frozenset(each.__name__ for kind in astuple(invariants) for each in kind)


def _endless_text(error: EndlessError) -> str:
    """Say what grows without bound: a field of a node's state, or a kind of message."""
    values: list[Any] = [
        each.node if isinstance(each, NodeState) else each for each in error.values
    ]
    # The values are either states of a role, which all declare their `DURABLE` fields, or events.
    if all(is_dataclass(each) and hasattr(each, "DURABLE") for each in values):
        # Blame the field that has the most different values.
        names = [each.name for each in fields(values[0]) if each.compare]
        widest = max(names, key=lambda name: len({getattr(each, name) for each in values}))
        return f"ever new values of {type(values[0]).__name__}.{widest}"
    kinds = Counter(type(getattr(each, "message", each)).__name__ for each in values)
    return f"ever new messages {kinds.most_common(1)[0][0]}"
