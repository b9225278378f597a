"""Finds the variables that an action with the budget `any` lets grow without end.

In a finite model, a long random run soon meets only values that it has met before. A variable that
still takes new ones, long after the run has spent its budget, makes the model infinite.
"""

from collections import Counter
from collections.abc import Hashable, Iterator
from contextlib import suppress
from itertools import islice
from random import Random

from malachi_model.checker.machine.moves import Acting
from malachi_model.checker.search.model import Model, Parts
from malachi_model.checker.search.traces import moves_of
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.wording import listed

RUNS, STEPS = 4, 400
MANY = 10
"""So many new values in the second half of a run count as growth."""


def growth_in(model: Model) -> str:
    """Return a sentence that names the growing variables, or "" if some runs show none."""
    for seed in range(RUNS):
        seen: set[tuple[str, Hashable]] = set()
        late = Counter[str]()
        with suppress(ModelError):  # the search reports it once it gets there
            for taken, state in enumerate(islice(_run(model, Random(seed)), STEPS)):  # noqa: S311 - no secret
                if taken >= STEPS // 2:
                    late.update(name for name, _ in state.items() - seen)
                seen.update(state.items())
        if names := [name for name, count in late.most_common() if count >= MANY]:
            return (
                f"`{names[0]}` keeps growing"
                + (f", and so do {listed(names[1:])}" if names[1:] else "")
                + f": it still takes new values after {STEPS // 2} steps of a run."
                " Give the action that changes it a number in place of `any`."
            )
    return ""


def _run(model: Model, dice: Random) -> Iterator[Parts]:
    state = model.initial
    steps = [step for step in model.steps if isinstance(step.rule, Acting)]
    while True:
        dice.shuffle(steps)
        possible = (it for it in steps if not it.guard or it.guard.holds(state[it.guard.reads[0]]))
        moves = next(filter(None, (moves_of(step, state) for step in possible)), None)
        if moves is None:
            return
        state = dice.choice(moves).parts
        yield state
