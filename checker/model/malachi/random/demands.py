"""Lets a run check an invariant that runs normally leave out, or let a known bug violate.

For example, `run:demands=a_broker_never_forgets_a_fence,steps=...` fails where that invariant does.
The witnesses in the table of guarantees are such runs.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import cache
from typing import Any

from malachi_model.checker.invariants.bindings import all_invariants
from malachi_model.checker.invariants.known_counterexamples import STRICT, Tolerance
from malachi_model.checker.invariants.of_harm import INVARIANTS
from malachi_model.checker.invariants.run_checker import (
    OF_AUTHORITATIVE,
    RunChecker,
    why_not_judged,
)
from malachi_model.checker.model.malachi.cluster.settings import Script
from malachi_model.checker.model.malachi.cluster.state import POLICIES, Task
from malachi_model.checker.model.malachi.guarantees.facts import Fact
from malachi_model.checker.model.malachi.guarantees.observer import Observer
from malachi_model.checker.model.malachi.guarantees.violations import Violation
from malachi_model.checker.model.malachi.random.rule_invariants import TracedPlayer, VerdictPlayer
from malachi_model.checker.model.malachi.random.whole_runs import OF_WHOLE_RUNS, Run
from malachi_model.checker.rules.rules import Rules

UNSOUND = "an_acknowledged_record_stands_in_the_queue_of_its_key"
"""It raises false alarms in the cluster model: after a split and a produce, with any rules."""


@cache
def demandable() -> Mapping[str, Callable[..., Any]]:
    """Return the invariants that a run can check, by name."""
    of_events = {
        name: invariant
        for name, invariant in all_invariants().items()
        if why_not_judged(name) is None and name not in {*OF_AUTHORITATIVE, UNSOUND}
    }
    return {**of_events, **INVARIANTS, **OF_WHOLE_RUNS}


class DemandingPlayer(TracedPlayer):
    """A player that also checks the `demanded` invariants, and excuses no violation of them."""

    def __init__(
        self,
        script: Script,
        rules: Rules,
        without: Collection[str] = (),
        tolerance: Tolerance = STRICT,
        forbidden: frozenset[str] = frozenset(),
    ) -> None:
        super().__init__(script, rules, without, tolerance, forbidden)
        usual, self._run = self._checker, Run(self)
        self._checker = RunChecker("raft", POLICIES, self.demanded, judges_harm=False)
        self._checker.history, self._checker.exempt = usual.history, usual.exempt
        self._checker.broken = {it for it in usual.broken if it.__name__ not in self.demanded}

    @property
    def demanded(self) -> Collection[str]:
        """The names of the further invariants."""
        return (self.script.demands,)

    def observe(self, facts: Sequence[Fact], *, is_wrong: bool) -> Observer:
        """Observe a step, and keep its events, which `TracedPlayer` is about to clear."""
        self._run.advance(tuple(self.events))
        return super().observe(facts, is_wrong=is_wrong)

    def run_and_judge(self, task: Task) -> list[Task]:
        """Run and judge one step as `TracedPlayer` does, and check the whole run so far."""
        sent = super().run_and_judge(task)
        for name in filter(self.demanded.__contains__, OF_WHOLE_RUNS):
            results = list(OF_WHOLE_RUNS[name](self._run))
            if results and self._checker.met is not None:
                self._checker.met.add(name)
            if not all(results):
                self.note_violation(Violation(name), self.history.holes, ())
        return sent

    def note_violation(
        self, violation: Violation, bugs: frozenset[str], suspects: tuple[str, ...]
    ) -> None:
        """Record a violation, without suspects if its invariant is demanded."""
        is_demanded = violation.invariant in self.demanded
        super().note_violation(violation, bugs, () if is_demanded else suspects)


class DemandingVerdictPlayer(VerdictPlayer, DemandingPlayer):
    """The `VerdictPlayer` of a script that has the setting `demands`."""
