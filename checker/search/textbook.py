"""The textbook search: the definition of what every faster search has to find.

Every rule runs in every state, and nothing is cached. Only tests run it, to check the others.

A state (`Parts`) maps the name of each state variable to its value. A step's rule takes the values
that the step reads, and returns outcomes, each with new values for the variables that the step
writes.
"""

from collections.abc import Iterator
from typing import NamedTuple

from malachi_model.checker.search.model import Model, Parts, Step
from malachi_model.checker.search.tables import run_rule


class Counted(NamedTuple):
    """The size of the searched graph, and the names of the invariants that fail first."""

    states: int
    transitions: int
    depth: int
    broken: set[str]


def search(model: Model) -> Counted:
    """Visit the states layer by layer, until a layer breaks an invariant or none is left."""
    layer, seen = [model.initial], {_key_of(model, model.initial)}
    transitions, depth, broken = 0, 0, broken_in_state(model, model.initial)
    while layer and not broken:
        next_layer = []
        for state in layer:
            for step, after in successors(model, state):
                transitions += 1
                broken |= broken_by_step(model, step, state, after)
                if (values := _key_of(model, after)) not in seen:
                    seen.add(values)
                    next_layer.append(after)
                    broken |= broken_in_state(model, after)
        layer = next_layer
        if layer:
            depth += 1
    return Counted(len(seen), transitions, depth, broken)


def _key_of(model: Model, state: Parts) -> tuple[object, ...]:
    values = state.values()
    return tuple(map(model.key_of_value, values) if model.key_of_value else values)


def successors(model: Model, state: Parts) -> Iterator[tuple[Step, Parts]]:
    """Yield each step that is enabled in a state, with each state that it can lead to."""
    for step in model.steps:
        for outcome in run_rule(step, tuple(state[name] for name in step.reads)):
            yield step, {**state, **dict(zip(step.writes, outcome.values, strict=True))}


def broken_in_state(model: Model, state: Parts) -> set[str]:
    """Return the names of the invariants that do not hold in a state."""
    return {
        invariant.name
        for invariant in model.laws
        if not invariant.holds(*(state[name] for name in invariant.reads))
    }


def broken_by_step(model: Model, step: Step, before: Parts, after: Parts) -> set[str]:
    """Return the names of the step invariants that do not hold for one transition."""
    read = {name: before[name] for name in step.reads}
    written = read | {name: after[name] for name in step.writes}
    # An invariant that names no rules applies to every step.
    invariants = (
        invariant
        for invariant in model.step_laws
        if not invariant.rule_names or step.rule_name in invariant.rule_names
    )
    return {invariant.name for invariant in invariants if not invariant.holds(step, read, written)}
