"""Finds the violations that a scope tolerates because of a known bug.

A check goes on past them, so that it can find new ones. But somebody who steps through a run has to
see that a record was lost, whether or not we knew the cause.
"""

from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import replace
from functools import cache, partial

from malachi_model.checker.search.model import Law, Model, Parts, Step, StepLaw, Verdicts
from malachi_model.checker.search.tables import applies_to_step, run_rule

Group = Callable[[Step, Sequence[Hashable]], Sequence[Verdicts]]
"""See `StepLaw.together`."""


def known_violations(
    model: Model, step: Step, before: Parts, after: Parts
) -> Iterator[tuple[Law | StepLaw, str]]:
    """Yield the tolerated violations of a transition, each with its bug or counterexample."""
    read = {name: before[name] for name in step.reads}
    touched = {name: after[name] for name in (*step.reads, *step.writes)}
    for of_step in model.step_laws:
        if applies_to_step(of_step, step):
            yield from ((of_step, cause) for cause in _causes(of_step, step, read, touched))
    for of_state in model.laws:
        values = [after[name] for name in of_state.reads]
        yield from ((of_state, cause) for cause, occurs in of_state.but_for if occurs(*values))


def _causes(invariant: StepLaw, step: Step, before: Parts, after: Parts) -> list[str]:
    """Return the known bugs or counterexamples for which a transition may violate an invariant."""
    if invariant.together is None:
        return [cause for cause, occurs in invariant.but_for if occurs(step, before, after)]
    values = [before[name] for name in step.reads]
    written = tuple(after[name] for name in step.writes)
    return [
        cause
        for index, verdicts in enumerate(invariant.together(step, values))
        for name, cause in verdicts.known
        if name == invariant.name and run_rule(step, values)[index].values == written
    ]


def without_excuses(model: Model) -> Model:
    """Return the model in which a search stops at a known violation too."""
    # The invariants of a group have to keep sharing one function.
    strict_group = cache(lambda group: group and partial(_strict_verdicts, group))
    return replace(
        model,
        laws=tuple(replace(it, holds=partial(_state_keeps, it), but_for=()) for it in model.laws),
        step_laws=tuple(
            replace(
                it, holds=partial(_step_keeps, it), but_for=(), together=strict_group(it.together)
            )
            for it in model.step_laws
        ),
        progress=tuple(replace(goal, but_for=()) for goal in model.progress),
        own_search=None,  # it has the excuses built in
    )


def _state_keeps(invariant: Law, *values: Hashable) -> bool:
    return invariant.holds(*values) and not any(occurs(*values) for _, occurs in invariant.but_for)


def _step_keeps(invariant: StepLaw, step: Step, before: Parts, after: Parts) -> bool:
    return invariant.holds(step, before, after) and not _causes(invariant, step, before, after)


def _strict_verdicts(group: Group, step: Step, values: Sequence[Hashable]) -> list[Verdicts]:
    return [
        Verdicts(verdicts.broken.union(name for name, _ in verdicts.known), verdicts.met)
        for verdicts in group(step, values)
    ]
