"""Lists the invariants of a model, and makes copies of it that check only some."""

from collections.abc import Callable, Collection
from dataclasses import replace

from malachi_model.checker.search.model import Law, Model, ProgressGoal, StepLaw


def judged_by(model: Model, invariants: Collection[str]) -> Model:
    """Return a copy of the model that checks only the named invariants and progress goals.

    The copy does not require that coverage goals are reached, or that every rule fires.
    """
    return replace(
        model,
        goals=(),
        limits=(),
        laws=tuple(each for each in model.laws if each.name in invariants),
        step_laws=tuple(each for each in model.step_laws if each.name in invariants),
        progress=tuple(each for each in model.progress if each.name in invariants),
        termination=ending if (ending := model.termination) and ending.name in invariants else None,
    )


def build_without_invariants(build: Callable[[], Model], invariants: Collection[str]) -> Model:
    """Build a model, and remove the named invariants and progress goals from it."""
    return model_without(build(), invariants)


def model_without(model: Model, invariants: Collection[str]) -> Model:
    """Return a model without the named invariants and progress goals."""
    judged = judged_by(model, invariant_names_of(model) - {*invariants})
    return replace(judged, goals=model.goals, limits=model.limits)


def all_checks(model: Model) -> tuple[Law | StepLaw | ProgressGoal, ...]:
    """Return a model's state invariants, step invariants and progress goals."""
    return (*model.laws, *model.step_laws, *model.liveness)


def invariant_names_of(model: Model) -> frozenset[str]:
    """Return the names of a model's invariants and progress goals."""
    return frozenset(invariant.name for invariant in all_checks(model))
