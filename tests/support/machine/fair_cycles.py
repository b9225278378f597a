"""A plain search for fair cycles over the machine's `successors`, with no code of the checker.

It finds no components. As in Emerson and Lei's method, it discards states until each that is left
can reach, among those, a turn of every fair step.
"""

from collections import defaultdict
from copy import copy

from malachi_model.reference.machine import actions
from tests.support.machine.plain_walk import key_of


class FairGraph:
    """The states of a budget, in which a negative number means `any`, and the steps between."""

    def __init__(self, start, budget):
        self.states, self.depths, self.edges = [start], [0], []
        self.fair = defaultdict(list)
        """For each frontend and fair action, its edges."""
        budgets, numbers = [budget], {(key_of(start), *budget.values()): 0}
        for source, (state, left) in enumerate(zip(self.states, budgets, strict=True)):
            for after in actions.successors(state):
                action = after.step.action
                times = -1 if action in actions.MESSAGES else left.get(action.__name__, 0)
                if times == 0:
                    continue
                rest = {**left, action.__name__: times - 1} if times > 0 else left
                target = numbers.setdefault((key_of(after), *rest.values()), len(numbers))
                if target == len(self.states):
                    self.states.append(after)
                    self.depths.append(self.depths[source] + 1)
                    budgets.append(rest)
                self.edges.append((source, target))
                if times < 0 and source != target:
                    self.fair[after.step.frontend, action].append((source, target))

    def leads_to(self, cause, outcome):
        """Return whether each fair run that meets `cause` meets `outcome` then or later."""
        left = {at for at, state in enumerate(self.states) if not outcome(copy(state))}
        while True:
            size = len(left)
            for edges in self.fair.values():
                disabled = left - {source for source, _ in edges}
                taken = {source for source, target in edges if source in left and target in left}
                left = self._reaching(disabled | taken, left)
            if len(left) == size:
                return not any(cause(copy(self.states[at])) for at in left)

    def _reaching(self, goals, within):
        sources = defaultdict(list)
        for source, target in self.edges:
            if source in within:
                sources[target].append(source)
        found, waiting = set(goals), list(goals)
        while waiting:
            new = {*sources[waiting.pop()]} - found
            found |= new
            waiting += new
        return found

    def steps_to_violation(self, holds):
        """Return the length of a shortest run that violates an action property, or None."""
        for source, target in self.edges:
            before, after = self.states[source], self.states[target]
            if key_of(before) != key_of(after) and not holds(copy(before), copy(after)):
                return self.depths[source] + 1
        return None
