"""Builds the model of a scope of the target, and chooses the search that suits the scope."""

from dataclasses import astuple, replace
from functools import partial

from malachi_model.checker.search.model import Model
from malachi_model.extensions.target.model.covering.searching import search_lossy
from malachi_model.extensions.target.model.invariants.invariant_checker import OWN
from malachi_model.extensions.target.model.scopes.bounds import Bounds
from malachi_model.extensions.target.model.scopes.history_variables import (
    SAFETY,
    Invariants,
)
from malachi_model.extensions.target.model.scopes.implied_goals import implied_goals
from malachi_model.extensions.target.model.scopes.plain_scope import TargetScope
from malachi_model.extensions.target.model.scopes.retries import excusing_missing_ticks
from malachi_model.extensions.target.model.scopes.withheld import guarded
from malachi_model.extensions.target.model.simulator.nodes import Roles


def build_model(
    name: str,
    bounds: Bounds,
    roles: Roles = Roles(),
    invariants: Invariants = SAFETY,
    *,
    is_own: bool = False,
) -> Model:
    """Return the model of a scope. Raises LineError for a line that is wrong.

    A user's own scope (`is_own`) and a lossy-network scope (`is_lossy`) have no recorded number of
    states that would show if a part of them stopped happening. So they get the goals that their
    lines imply. They always give up at `most_states`; for the others, see `Scope.default_limit`.
    """
    scope = TargetScope(bounds, roles, _with_own_guarded(invariants))
    model = scope.model(name)
    # If the setup already violates an invariant, the model is only that run, and needs no search.
    is_setup_safe = not scope.first.violations
    if is_own or bounds.is_lossy:
        model = replace(model, most_states=bounds.most_states)
    if (is_own or bounds.is_lossy) and is_setup_safe:
        model = replace(model, goals=(*model.goals, *implied_goals(scope)))
        model = scope.with_needed_losses(model)
    if bounds.is_lossy and is_setup_safe:
        model = replace(model, reduced_search=partial(search_lossy, scope))
    # A built-in scope is known to need no retry, so there a lack of ticks excuses nothing.
    if is_own and bounds.must_succeed:
        model = replace(model, review=partial(excusing_missing_ticks, scope))
    return model


def _with_own_guarded(invariants: Invariants) -> Invariants:
    """Apply any replacements, and hide from the user's invariants what a search leaves out."""
    kinds = (
        tuple(
            OWN.in_force([invariant], guarded)[0] if invariant in built_in else guarded(invariant)
            for invariant in given
        )
        for given, built_in in zip(astuple(invariants), astuple(SAFETY), strict=True)
    )
    return Invariants(*kinds)
