"""Builds a searchable `Model` from the cluster's state space and the invariants of harm.

The invariants of harm judge what clients are told. A state of the `Space` is (remaining work,
cluster, observer's history), and a `Move` is (step index, next state, verdict, chosen task,
result).
"""

from collections import Counter
from collections.abc import Collection, Hashable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from operator import is_
from typing import Any, NamedTuple

from malachi_model.checker.invariants.known_counterexamples import Tolerance
from malachi_model.checker.invariants.of_harm import INVARIANTS
from malachi_model.checker.invariants.of_repairs import OF_REPAIRS
from malachi_model.checker.model.malachi.cluster.monitors import monitored_names
from malachi_model.checker.model.malachi.cluster.search.searching import create_cluster_search
from malachi_model.checker.model.malachi.cluster.search.space import Move, Space
from malachi_model.checker.model.malachi.cluster.steps.stepping import Verdict
from malachi_model.checker.search.model import Guard, Model, Outcome, Parts, Step, StepLaw, Verdicts
from malachi_model.checker.versions.patching import register_cache
from malachi_model.spec.maps import Map
from malachi_model.spec.premises import Judgement, clause_cited, in_words

_CACHE_IGNORES = ("create_cluster_search", "register_cache")  # they are no part of a model


class Way(NamedTuple):
    """One outcome of a step, in two forms: the general search's `Outcome` and a `Move`."""

    outcome: Outcome
    move: Move


class JudgedRule:
    """The function that computes a step's outcomes, and remembers the latest ones.

    It remembers them because the invariants need the answers that clients got in each outcome, and
    states do not hold those answers.
    """

    def __init__(self, space: Space, step: int) -> None:
        self.space, self.step = space, step
        self._last: Sequence[Way] = ()
        self._values: Sequence[Hashable] = ()
        register_cache(self)

    def cache_clear(self) -> None:
        """Forget the latest outcomes, which refer to results in the stepper's memos."""
        self._last, self._values = (), ()

    def __reduce__(self) -> tuple[object, ...]:
        """Pickle the rule without its caches, which change no result.

        `search/audit.py` compares pickles to see whether a rule has changed, and must not see the
        caches.
        """
        return tuple, ((self.space.stepper.setup, self.space.stepper.rules, self.step),)

    def __call__(self, *values: Hashable) -> list[Outcome]:
        """Return the outcomes of the step in the state that has the given values.

        Outcomes with the same label get a number, since a saved case selects an outcome by its
        label.
        """
        space, seen, ways = self.space, Counter[str](), []
        state = space.state_of(values)
        for move in space.moves(state, self.step):
            label = space.label(state, move)
            seen[label] += 1
            label += f" (way {seen[label]})" if seen[label] > 1 else ""
            ways.append(Way(Outcome(label, space.values_of(move[1])), move))
        self._values, self._last = values, ways
        return [each.outcome for each in ways]

    def answers(self, step: Step, before: Parts, after: Parts) -> list[Any]:
        """Return the answers that clients get in a transition from `before` to `after`."""
        values = [before[each] for each in step.reads]
        state, written = self.space.state_of(values), tuple(after[each] for each in step.writes)
        moves = (each.move for each in self.outcomes_from(values) if each.outcome.values == written)
        return [
            answer
            for _, _, _, _, done in moves
            if done is not None
            for answer in self.space.stepper.answers(state[2], done)
        ]

    def outcomes_from(self, values: Sequence[Hashable]) -> Sequence[Way]:
        """Return the step's outcomes from a state, reusing them if it is the same as last time."""
        if not self._values or not all(map(is_, values, self._values)):
            self(*values)
        return self._last


class _InvariantChecker:
    """Evaluates all invariants of harm on the outcomes of a step."""

    def __init__(self, rules: Mapping[str, JudgedRule], tolerance: Tolerance) -> None:
        self._rules, self._tolerance = rules, tolerance
        self._known: dict[Verdict, Verdicts] = {}

    def __reduce__(self) -> tuple[object, ...]:
        return _InvariantChecker, (self._rules, self._tolerance)

    def verdicts_per_outcome(self, step: Step, values: Sequence[Hashable]) -> list[Verdicts]:
        """Return the invariants' verdicts for each outcome of a step, in order."""
        ways = self._rules[step.name].outcomes_from(values)
        return [self.excuse_bugs(each.move[2]) for each in ways]

    def excuse_bugs(self, verdict: Verdict) -> Verdicts:
        """Return a verdict as `Verdicts`, with violations that a bug explains moved to `known`."""
        if verdict not in self._known:
            bugs = {
                name: self._tolerance.bug_in_all(name, verdict.suspects_of(name))
                for name in sorted(verdict.broken)
            }
            known = tuple((name, bug) for name, bug in bugs.items() if bug is not None)
            broken = verdict.broken.difference(dict(known))
            self._known[verdict] = Verdicts(broken, verdict.met, known + verdict.known)
        return self._known[verdict]

    def _verdicts_between(self, step: Step, before: Parts, after: Parts) -> list[Verdicts]:
        """Return the verdicts of the step's outcomes that lead to `after`, with bugs excused."""
        ways = self._rules[step.name].outcomes_from([before[each] for each in step.reads])
        written = tuple(after[each] for each in step.writes)
        return [self.excuse_bugs(each.move[2]) for each in ways if each.outcome.values == written]

    def holds(self, name: str, step: Step, before: Parts, after: Parts) -> bool:
        """Return whether the named invariant holds for a transition from `before` to `after`."""
        return not any(name in each.broken for each in self._verdicts_between(step, before, after))

    def meets_precondition(self, name: str, step: Step, before: Parts, after: Parts) -> bool:
        """Return whether a transition meets the precondition of the named invariant."""
        return any(name in each.met for each in self._verdicts_between(step, before, after))


def cluster_model(
    name: str,
    space: Space,
    steps: Sequence[tuple[str, str, Guard]],
    bounds: Mapping[str, str],
    tolerance: Tolerance,
    others: Mapping[str, Judgement] = Map(),
) -> Model:
    """Return a searchable `Model` of the cluster's state space, with the invariants of harm.

    It also has the invariants of the repairs that are on, and `others`, which the space's
    verdicts may name. Each of `steps` is a name, a rule name and a guard.
    """
    variables = space.names
    rules = {step: JudgedRule(space, at) for at, (step, _, _) in enumerate(steps)}
    made = tuple(
        Step(step, rule, variables, variables, rules[step], guard) for step, rule, guard in steps
    )
    checker, names = _InvariantChecker(rules, tolerance), frozenset(each.rule_name for each in made)
    of_each, stepper = checker.verdicts_per_outcome, space.stepper
    monitored = monitored_names(stepper.rules.repairs, stepper.setup.is_today)
    invariants = tuple(
        StepLaw(
            checked_invariant,
            clause_cited(invariant),
            in_words(invariant),
            names,
            partial(checker.holds, checked_invariant),
            partial(checker.meets_precondition, checked_invariant),
            together=of_each,
        )
        for checked_invariant, invariant in (
            *INVARIANTS.items(),
            *OF_REPAIRS.items(),
            *others.items(),
        )
        if checked_invariant not in OF_REPAIRS or checked_invariant in monitored
    )
    initial = dict(zip(variables, space.values_of(space.first), strict=True))
    own = _OwnSearch(space, made, checker, tolerance)
    return Model(name, initial, made, step_laws=invariants, bounds=bounds, own_search=own)


@dataclass(frozen=True)
class _OwnSearch:
    """Creates the model's fast `ClusterSearch`, unless the model's steps were replaced."""

    space: Space
    steps: tuple[Step, ...]
    checker: _InvariantChecker
    tolerance: Tolerance

    def __call__(self, model: Model, limits: Any) -> Any:  # noqa: ANN401 - see `Model.own_search`
        if model.steps is not self.steps:
            return None
        return create_cluster_search(model, limits, self.space, self.checker.excuse_bugs)


def go_on_after(model: Model, skipped: Collection[str]) -> None:
    """Let the runs of a new cluster model go on after they break one of these invariants.

    Other models stay as they are. In a search, a violation that a known bug explains still ends
    its run.
    """
    if isinstance(own := model.own_search, _OwnSearch):
        own.space.stepper.is_skipped = lambda name, suspects: (
            name in skipped and own.tolerance.bug_in_all(name, suspects) is None
        )
