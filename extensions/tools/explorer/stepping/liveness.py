"""Finds out whether a run of the machine violates a liveness property.

No single state shows that. The run has to end in a loop that may repeat for ever, or in a state in
which it may stay. The search's own test of such a run decides, so it works for any run that the
user takes, and a link needs nothing but the steps.
"""

from collections.abc import Iterator
from dataclasses import replace

from malachi_model.checker.model.cases.case_types import Violated
from malachi_model.checker.search.model import Model, ProgressGoal
from malachi_model.checker.search.traces import confirm_cycle
from malachi_model.checker.support.errors import InternalError
from malachi_model.extensions.tools.explorer.stepping.stages import Path, trace_of


def mark_endless_run(model: Model, path: Path) -> None:
    """Add to a run's last state each property that is violated if the run goes on like this."""
    last = path[-1]
    for goal in model.liveness:
        loop = next(_loops_that_miss(model, path, goal), None)
        violated = Violated(len(path) - 1, goal.name, goal.clause, goal.sentence)
        if loop is not None and violated not in last.broken:
            last.broken += (violated,)
            last.loops[goal.name] = loop


def _loops_that_miss(model: Model, path: Path, goal: ProgressGoal) -> Iterator[int]:
    """Yield each step after which a fair loop begins that never reaches a goal, shortest first."""
    for loop in reversed(range(len(path))):
        if path[loop].variables == path[-1].variables:
            try:
                confirm_cycle(model, replace(trace_of(path), loop=loop), goal)
            except InternalError:
                continue
            yield loop


def loop_sentence(path: Path, name: str) -> str:
    """Say how a run that violates a property goes on; "" if the property is an invariant."""
    loop, last = path[-1].loops.get(name), len(path) - 1
    if loop is None:
        return ""
    if loop == last:
        return "The cluster may stay in this state for ever."
    steps = f"Step {last}" if loop + 1 == last else f"Steps {loop + 1} to {last}"
    return f"{steps} may repeat for ever."
