"""Plays the random walks of the machine, and turns a failing one into a budget with its run."""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from random import Random

from malachi_model.checker.machine.budgets import CONSTANTS
from malachi_model.checker.machine.confirming import confirmed_trace, raise_slip_after
from malachi_model.checker.machine.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.machine.model import parts_along
from malachi_model.checker.machine.moves import start_in
from malachi_model.checker.machine.scopes import machine_scopes
from malachi_model.checker.machine.scopes.lookup import OF_A_VARIANT
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.walk_plans import WRITES, Plan, draw_plan, sizes_near
from malachi_model.checker.machine.walks import Walker
from malachi_model.checker.search.model import Model
from malachi_model.checker.search.report import Trace
from malachi_model.checker.support.errors import InternalError
from malachi_model.reference.machine.state import Step

NAMES = {
    "documented": "machine:{}",
    "today": "machine:{},callers=today",
    "repaired": "machine-repaired:{}",
}
TURNS = ("repaired", "documented", "repaired", "today", "repaired")
"""The protocol of each seed, in turn. Only the repaired one can have every fault."""
RECORDS_FOR_A_NUMBER, FEWEST_WALKS, MOST_WALKS = 6_000, 5, 25
"""A number of an edit gets fewer walks the larger it is, since those take longer."""

Draw = tuple[int, Plan]
"""A walk's seed, and the settings that it must have."""


def draws(seeds: range, numbers: Sequence[int]) -> Iterator[Draw]:
    """Yield the walks of a check. The first ones try the numbers of an edit."""
    for number in numbers:
        count = min(max(RECORDS_FOR_A_NUMBER // number, FEWEST_WALKS), MOST_WALKS)
        for seed in range(seeds.start, seeds.start + count):
            sizes = sizes_near(number, seed)
            yield seed, {name: it for name, it in sizes.items() if it in CONSTANTS[name]}
    yield from ((seed, {}) for seed in seeds)


class Walks:
    """The walks of one command."""

    def __init__(
        self,
        protocols: Collection[str],
        asked_of: Callable[[Scope], Scope],
        experiment: Experiment = NO_EXPERIMENT,
    ) -> None:
        self._protocols, self._asked_of = protocols, asked_of
        self._experiment = experiment
        self.played = 0

    def failure_of(self, seed: int, sizes: Plan) -> tuple[Scope, Trace] | None:
        """Play a walk, if its protocol is checked. Raises ModelError if some code goes wrong."""
        protocol = TURNS[seed % len(TURNS)]
        dice = Random(seed)  # noqa: S311 - repeatable, and no secret
        plan = draw_plan(dice, sizes, self._experiment.new_actions, protocol)
        plan = {
            word: it
            for word, it in plan.items()
            if not machine_scopes.why_left_out([word], self._experiment)
        }
        if protocol not in self._protocols or plan.keys().isdisjoint(WRITES):
            return None
        self.played += 1
        model, walker = self._walker(protocol, plan)
        try:
            invariant = walker.walk(dice)
        except Exception:
            raise_slip_after(model, parts_along(model, walker.path))
            raise
        if invariant is None:
            return None
        steps = walker.shrunk([state.step for state in walker.path], invariant)
        return self._simplest(protocol, plan, steps, invariant)

    def _scope(self, protocol: str, plan: Plan) -> Scope | None:
        name = NAMES[protocol].format(",".join(f"{word}={it}" for word, it in plan.items()))
        scope = machine_scopes.machine_scope(name, OF_A_VARIANT, self._experiment)
        return scope and self._asked_of(scope)

    def _walker(self, protocol: str, plan: Plan) -> tuple[Model, Walker]:
        scope = self._scope(protocol, plan)
        assert scope is not None, "a plan is a budget"
        model = scope.build()
        budget = {word: times for word, times in plan.items() if word not in CONSTANTS}
        return model, Walker(start_in(model), budget, {it.name for it in model.laws})

    def _simplest(
        self, protocol: str, plan: Plan, steps: Sequence[Step], invariant: str
    ) -> tuple[Scope, Trace]:
        """Return a failing run in a budget without the settings and actions that it can spare."""
        for word in reversed([*plan]):
            fewer = {other: it for other, it in plan.items() if other != word}
            # Another number of frontends could bring a known bug in.
            if word != "frontends" and self._scope(protocol, fewer):
                _, walker = self._walker(protocol, fewer)
                if path := walker.replay(steps, invariant):
                    plan, steps = fewer, walker.shrunk([it.step for it in path], invariant)
        taken = Counter(step.action.__name__ for step in steps)
        plan = {word: it if word in CONSTANTS else taken[word] or 1 for word, it in plan.items()}
        model, walker = self._walker(protocol, plan)
        path = walker.replay(steps, invariant) or []
        parts = parts_along(model, path)
        trace = confirmed_trace(model, parts, is_settled=False)
        trace = trace or confirmed_trace(model, parts, is_settled=True)
        if trace is None or (scope := self._scope(protocol, plan)) is None:
            raise InternalError(f"{model.name} does not confirm a walk that violates {invariant}")
        return replace(scope, again=scope.command), trace  # so that no report calls it shortest
