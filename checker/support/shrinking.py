"""The shrinker of all failing runs. It removes steps, and knows nothing of what a step is.

Each kind of run brings a function that plays a candidate. Some also simplify their own values,
such as the size of a cluster, between the passes. A violation matters more than a short report of
it, so all of that runs within `best_effort`.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from math import inf

from malachi_model.checker.support.errors import EndlessRuleError, InternalError, ModelError
from malachi_model.checker.support.processes import REQUEST

# They only end the shrinking of a real failure.
_CACHE_IGNORES = ("ALLOWANCE", "REQUEST", "best_effort")


@contextmanager
def best_effort() -> Iterator[None]:
    """End a block that shrinks a run if its code fails, so that the best run so far is reported.

    That includes an error of a rule, since the shrinker has made up the run that causes it. An
    interrupt, a time limit or the end of a user's program is left to the caller.
    """
    try:
        yield
    except OSError, MemoryError:
        raise
    except (Exception, EndlessRuleError) as error:
        is_of_the_model = isinstance(error, ModelError | InternalError | EndlessRuleError)
        if not is_of_the_model and type(error).__module__ != "builtins":
            raise
        from malachi_model.checker.support.output import complain  # noqa: PLC0415 - rarely needed

        complain(
            "the checker could not finish shrinking a failing run, so the report may show needless"
            " steps. The failure itself is real.",
            [f"While it tried a simpler run: {error!r}"],
        )


def may_go_on(budget: int) -> bool:
    """Return whether shrinking may try another run, given the steps that it may still play."""
    if budget > 0 and REQUEST.is_made:
        REQUEST.has_cut_shrinking = True
    return budget > 0 and not REQUEST.is_made


@dataclass(slots=True)
class Allowance:
    """The steps that several shrinkers may play together, as when a user waits for a failure.

    It counts steps and not seconds, so that a report is the same on every machine.
    """

    steps: float = inf
    has_run_out: bool = False
    """Whether a shrinker has been refused a run that it wanted to try."""

    @property
    def is_limited(self) -> bool:
        """Whether the steps can run out."""
        return self.steps < inf

    @contextmanager
    def limited_to(self, steps: float) -> Iterator[None]:
        """Allow so many steps within a block."""
        before = self.steps, self.has_run_out
        self.steps, self.has_run_out = steps, False
        try:
            yield
        finally:
            self.steps, self.has_run_out = before

    def spend(self, steps: int) -> bool:
        """Pay for a run of so many steps. Return False if nothing was left."""
        self.has_run_out = self.steps <= 0
        self.steps -= steps
        return not self.has_run_out


ALLOWANCE = Allowance()
"""What is left to the shrinkers of Malachi's runs, whose steps are slow."""


def limits_of_shrinking() -> list[str]:
    """Return what a verdict has to add if an interrupt or the allowance has ended the shrinking."""
    if REQUEST.has_cut_shrinking:
        return ["An interrupt cut the shrinking short, so the run may have needless steps."]
    if ALLOWANCE.has_run_out:
        return ["-x cut the shrinking short, so the run may have needless steps; --shrink goes on."]
    return []


@dataclass
class Shrinker[Step]:
    """Removes stretches of steps from a run, as long as the rest fails in the same way."""

    steps: Sequence[Step]
    """The shortest failing run so far."""
    attempt: Callable[[tuple[Step, ...]], Sequence[Step] | None]
    """Plays a candidate. It returns the steps that took place if the run fails, or else None."""
    has_budget: Callable[[], bool] = lambda: True
    _has_failed: bool = field(default=False, init=False)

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
        if not self._has_failed:
            self._has_failed = True  # unless the pass gets to its end
            with best_effort():
                self._remove_each(size)
                self._has_failed = False
        return self.steps

    def _remove_each(self, size: int) -> None:
        end = len(self.steps)
        while end > 0 and self.has_budget():
            start = max(0, end - size)
            kept = self.attempt((*self.steps[:start], *self.steps[end:]))
            if kept is not None:
                self.steps = kept
            end = min(start, len(self.steps))
