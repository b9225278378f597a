"""Times the machine's search without trees against a plain walk, as a user would write it."""

import sys
import time
from collections.abc import Mapping
from dataclasses import fields
from operator import attrgetter
from typing import Any, Self

from malachi_model.checker.machine.searching.model import machine_model
from malachi_model.checker.rules.todays_rules import rules_for_callers
from malachi_model.checker.search.explore import Options, search
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.state import State, Step, initial
from malachi_model.reference.repair_table import REPAIRS

NAMES = [it.name for it in fields(State) if it.init]
variables_in = attrgetter(*(it for it in NAMES if it not in {"rules", "is_today", "constants"}))


class Edited(State):
    """Replaces a method for which the traced search stands in, so that it cannot be used."""

    __slots__ = ()

    def begin(self, step: Step) -> Self:
        """Do what `State` does."""
        return super().begin(step)


def walk(start: State, budget: Mapping[str, int]) -> int:
    """Check the invariants in each state within a budget, and return the number of states."""
    queue, seen = [(start, dict(budget))], set()
    for state, left in queue:
        assert not any(invariant(state) for invariant in invariants.ALWAYS)
        if invariants.is_at_rest(state):
            settled = invariants.settled(state)
            assert not any(it(settled) for it in (*invariants.AT_REST, *invariants.ALWAYS))
        for action in (*(getattr(actions, it) for it in left if left[it]), *actions.MESSAGES):
            rest = {name: times - (name == action.__name__) for name, times in left.items()}
            for frontend in state.constants.frontends:
                for after in actions.outcomes(state, action, frontend):
                    if (key := (variables_in(after), *rest.values())) not in seen:
                        seen.add(key)
                        queue.append((after, rest))
    return len(queue)


def seconds_of_both(budget: Mapping[str, int]) -> tuple[int, float, float]:
    """Return the states of a budget, and the CPU time of the search and of the walk."""
    rules: Any = rules_for_callers("documented", frozenset(REPAIRS))
    plain = initial(rules)
    start = Edited(**{name: getattr(plain, name) for name in NAMES})
    warnings: list[str] = []
    began = time.process_time()
    report = search(machine_model("edited", start, budget), options=Options(warn=warnings.append))
    searched = time.process_time()
    states = walk(start, budget)
    if not warnings or (report.verdict, report.states) != ("holds", states):
        sys.exit(f"the search has used trees, or has not found the {states:,} states of the walk")
    return states, searched - began, time.process_time() - searched
