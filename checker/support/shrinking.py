"""The shrinker of all failing runs. It removes steps, and knows nothing of what a step is.

Each kind of run brings a function that plays a candidate. Some also simplify their own values,
such as the size of a cluster, between the passes.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar

Step = TypeVar("Step")


@dataclass
class Shrinker(Generic[Step]):
    """Removes stretches of steps from a run, as long as the rest fails in the same way."""

    steps: Sequence[Step]
    """The shortest failing run so far."""
    attempt: Callable[[tuple[Step, ...]], Sequence[Step] | None]
    """Plays a candidate. It returns the steps that took place if the run fails, or else None."""
    has_budget: Callable[[], bool] = lambda: True

    def shrink(self) -> Sequence[Step]:
        """Remove ever shorter stretches, until no single step can go or the budget is used up."""
        size = len(self.steps)
        while (size := size // 2) > 1:
            self.remove_stretches(size)
        length = len(self.steps)
        self.remove_stretches(1)
        self.remove_stretches(2)  # some steps go only together, such as a stop and its restart
        while len(self.steps) < length:  # one removal can allow another
            length = len(self.steps)
            self.remove_stretches(1)
        return self.steps

    def remove_stretches(self, size: int) -> Sequence[Step]:
        """Try once to remove each stretch of `size` steps, from the last to the first."""
        end = len(self.steps)
        while end > 0 and self.has_budget():
            start = max(0, end - size)
            kept = self.attempt((*self.steps[:start], *self.steps[end:]))
            if kept is not None:
                self.steps = kept
            end = min(start, len(self.steps))
        return self.steps
