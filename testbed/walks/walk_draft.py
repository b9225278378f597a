"""A walk that is being built: its steps so far, and what each call covers on the reference."""

from collections.abc import Hashable, Iterable
from copy import copy
from math import sqrt
from random import Random
from typing import NamedTuple, Self

from malachi_model.checker.calls.calls import PROFILES
from malachi_model.checker.calls.environment import Backend
from malachi_model.checker.calls.operations import OPERATIONS
from malachi_model.checker.conform.frontend.checking.behaviours import (
    Behaviour,
    CallInput,
    run_on_reference,
)
from malachi_model.checker.conform.frontend.checking.steps import BrokerCall, Step
from malachi_model.checker.conform.frontend.scenarios.random_values import Walker
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.conform.frontend.scenarios.selected_walks import FRONTEND
from malachi_model.checker.conform.transport.reported_state import BLANK
from malachi_model.checker.rules.rules import Profile
from malachi_model.reference.frontend import Frontend
from malachi_model.spec.vocabulary import RangeId
from testbed.walks.conditions import Visit

NEW_OUTCOME = 20
"""What an outcome that was never seen is worth, beside its pairs."""
ITEMS_OF_A_CALL, EVENTS_OF_A_CALL = 28, 10
"""How many ranges and segments in a view, or steps from outside, take as long as a call does."""


class Mark(NamedTuple):
    """What one call of a function covers, as numbers from `Coverage`."""

    outcomes: tuple[int, ...]
    """The numbers of its outcomes; that of its path is negative."""
    company: int
    """A bit for each outcome but the path, and for each fact about the circumstances."""


class Coverage:
    """The pairs that calls have covered: an outcome with another in its function, or with a fact.

    Here an outcome is all that one call of a function saw at one place. So a filter that passed
    some items and refused others has another outcome than one that passed all. All
    outcomes of one call together, its path, count as one more.
    """

    def __init__(self) -> None:
        self._numbers: dict[Hashable, int] = {}
        self._paths: dict[Hashable, int] = {}
        self._bits: dict[frozenset[Hashable], int] = {}
        self._seen_with: dict[int, int] = {}

    @property
    def pairs(self) -> int:
        """How many pairs are covered."""
        return sum(each.bit_count() for each in self._seen_with.values())

    def mark_of(self, visit: Visit, op: str) -> Mark:
        """Return what a visit covers during the frontend's call `op`."""
        outcomes = [(place, frozenset(seen)) for place, seen in visit.outcomes.items()]
        path = -1 - self._paths.setdefault(frozenset(outcomes), len(self._paths))
        company = self._bits_of(frozenset([op, *outcomes]))
        for facts in visit.circumstances:
            company |= self._bits_of(facts)
        return Mark((path, *(self._numbers[each] for each in outcomes)), company)

    def _bits_of(self, things: frozenset[Hashable]) -> int:
        if things not in self._bits:
            numbers = self._numbers
            self._bits[things] = sum(1 << numbers.setdefault(it, len(numbers)) for it in things)
        return self._bits[things]

    def gain(self, marks: Iterable[Mark]) -> float:
        """Return what marks would add. The roots keep a long function from outweighing the rest."""
        gain, added = 0.0, dict[int, int]()
        for outcomes, company in marks:
            for outcome in outcomes:
                seen = added.get(outcome) or self._seen_with.get(outcome, 0)
                if new := (company & ~seen).bit_count():
                    is_new = not seen and outcome >= 0
                    gain += sqrt(new / len(outcomes)) + (NEW_OUTCOME if is_new else 0)
                    added[outcome] = seen | company
        return gain

    def add(self, marks: Iterable[Mark]) -> None:
        """Count marks as covered."""
        for outcomes, company in marks:
            for outcome in outcomes:
                self._seen_with[outcome] = self._seen_with.get(outcome, 0) | company


class MadeCall(NamedTuple):
    """A call that ran on the reference."""

    asked: CallInput
    front: Frontend
    backend: Backend
    did: Behaviour
    functions: frozenset[str]
    """The functions of the reference that it ran."""
    marks: tuple[Mark, ...]
    steps: int
    """The number of the walk's steps up to this call, and with it."""

    @property
    def cost(self) -> float:
        """The time that the call takes in a run. One on an empty view takes 1."""
        views = self.did.front.view.vnodes.values()
        return 1 + sum(len(each.ranges) + len(each.segments) for each in views) / ITEMS_OF_A_CALL


class Draft(Walker):
    """A walk whose calls run on the instrumented reference, which reports to `visits`."""

    focus: RangeId | None = None
    """The range that most moves are about for now, so that its state grows rich."""
    profiles: frozenset[Profile] = frozenset(PROFILES)
    """The profiles whose calls the walk may make."""

    def __init__(
        self, chance: Random, begun: Backend, visits: list[Visit], coverage: Coverage
    ) -> None:
        super().__init__(chance, begun)
        self.begun, self._visits, self._coverage = begun, visits, coverage
        self.calls: list[MadeCall] = []
        self._cost_of_calls = 0.0

    @property
    def front(self) -> Frontend:
        """The state of the walk's frontend."""
        return self._fronts[FRONTEND]

    @property
    def backend(self) -> Backend:
        """The control plane and the stores."""
        return self._outside.backend

    @property
    def cost(self) -> float:
        """The time that the walk takes in a run, in calls on an empty view."""
        events = len(self.steps) - len(self.calls)
        return self._cost_of_calls + events / EVENTS_OF_A_CALL

    def as_scenario(self, name: str = "", about: str = "") -> Scenario:
        """Return the steps so far as a scenario."""
        return Scenario(name, self.begun, tuple(self.steps), (), about)

    def fork(self) -> Self:
        """Return a copy that can go on in another way."""
        other = copy(self)
        for name in ("steps", "brokers", "remembered", "cursors", "calls", "_fronts"):
            setattr(other, name, copy(getattr(self, name)))
        other._outside = self._outside.fork()  # noqa: SLF001 - a copy of this object
        return other

    def add_step(self, step: Step) -> None:
        """Run a step on the reference, and append it. Of a call, note what it covers."""
        if not isinstance(step, BrokerCall):
            super().add_step(step)
            return
        self.steps.append(step)
        _, args = self._outside.resolve_arguments(step.args, is_logged=False)
        asked = CallInput(OPERATIONS[step.op], args, step.faults, step.now)
        front, backend = BLANK if step.op == "open" else self._fronts[step.broker], self.backend
        self._visits.clear()
        did = run_on_reference(*asked, front, backend)
        marks = dict.fromkeys(self._coverage.mark_of(each, step.op) for each in self._visits)
        functions = frozenset(each.function for each in self._visits)
        self.calls.append(
            MadeCall(asked, front, backend, did, functions, (*marks,), len(self.steps))
        )
        self._cost_of_calls += self.calls[-1].cost
        self._outside.backend = did.exchanges[-1].backend if did.exchanges else backend
        self._fronts[step.broker] = did.front
        if step.broker not in self.brokers:
            self.brokers.append(step.broker)
        self._save_for_later(step, did.reply)
