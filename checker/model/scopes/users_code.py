"""Puts a user's code into a scope, and loads nothing for a user who has none."""

from malachi_model.checker.machine.scopes.machine_scopes import TRIED
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.common.own_design import (
    has_own_invariants,
    refuse_unusable_invariants,
)


def with_users_code(scope: Scope) -> Scope:
    """Return a scope that checks `spec/own_invariants.py`, as those of the target always do.

    A scope of the machine also gets the change that the command was given.
    """
    if scope.machine and (change := TRIED.get()):
        scope = change.applied_to(scope)
    if not has_own_invariants():
        return scope
    from malachi_model.checker.model.scopes.added_invariants import extended  # noqa: PLC0415 - slow to import

    refuse_unusable_invariants()
    return extended(scope)
