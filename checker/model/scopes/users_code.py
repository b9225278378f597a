"""Puts a user's code into a scope, and loads nothing for a user who has none."""

from malachi_model.checker.machine.scopes.machine_scopes import with_change
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.user_code.experiments import NO_EXPERIMENT, Experiment
from malachi_model.checker.model.common.own_design import (
    has_own_invariants,
    refuse_unusable_invariants,
)


def with_users_code(scope: Scope, experiment: Experiment = NO_EXPERIMENT) -> Scope:
    """Return a scope that checks `spec/own_invariants.py`, as those of the target always do.

    A scope of the machine also gets the user's change.
    """
    scope = with_change(scope, experiment)
    if not has_own_invariants():
        return scope
    from malachi_model.checker.model.scopes.added_invariants import extended  # noqa: PLC0415 - slow to import

    refuse_unusable_invariants()
    return extended(scope)
