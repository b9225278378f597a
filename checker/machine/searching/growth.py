"""Finds the variables that grow without end, and so keep a search from ending.

In a finite model, a long run soon meets only values that it has met before, or else it ends. A
variable that still takes new ones, long after the run has spent its budget, makes it infinite.
"""

from collections import Counter
from collections.abc import Hashable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from random import Random

from malachi_model.checker.machine.settings.liveness import fair_actions
from malachi_model.checker.machine.steps.moves import Acting
from malachi_model.checker.search.model import Model, Parts
from malachi_model.checker.search.traces import moves_of
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.wording import listed

STEPS = 400
"""Without an action that is `any`, a search gives up at a run of this length."""
ENDLESS = f"a run of {STEPS} steps that has not come to rest"
MANY = 10
"""So many new values in the second half of a run count as growth."""


def growth_in(model: Model) -> str:
    """Return a sentence that names the growing variables, or "" if some random runs show none."""
    # Without `any`, most runs end after a few steps.
    for seed in range(4 if fair_actions(model) else 32):
        with suppress(ModelError):  # the search reports it once it gets there
            run = list(islice(_run(model, Random(seed)), STEPS))  # noqa: S311 - no secret
            if said := growth_along(model, run):
                return said
    return ""


def growth_along(model: Model, run: Sequence[Parts]) -> str:
    """Return a sentence that names the variables that grow in a run, or "" if none does."""
    seen: set[tuple[str, Hashable]] = set()
    late = Counter[str]()
    for taken, state in enumerate(run):
        if taken >= STEPS // 2:
            late.update(name for name, _ in state.items() - seen)
        seen.update(state.items())
    # The variable `f1 seal` has the messages `seal` of f1.
    names = [*dict.fromkeys(it.split()[-1] for it, count in late.most_common() if count >= MANY)]
    if not names:
        return ""
    advice = "Give the action that changes it a number in place of `any`."
    if not fair_actions(model):
        advice = "Messages keep causing each other: limit how often they are sent again."
    others = f", and so do {listed(names[1:])}" if names[1:] else ""
    return (
        f"`{names[0]}` keeps growing{others}:"
        f" it still takes new values after {STEPS // 2} steps of a run. {advice}"
    )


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
