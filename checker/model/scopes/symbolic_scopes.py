"""Decides which scopes can be searched with symbolic integers, without loading the solver."""

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.scopes.naming import settings_named


def why_not_symbolic(scope: Scope) -> str | None:  # noqa: PLR0911 - one case for each reason
    """Return why a scope cannot be searched with symbolic integers, or None if it can."""
    if scope.machine:
        return None
    settings = settings_named(scope.name)
    if settings is None:
        return "it is a model of its own, whose numbers are no data"
    if settings.has_consumer:
        return (
            "its pages are made of single records;"
            " `malachi-model prove` checks them for all integers"
        )
    if settings.is_calls_only:
        return "nothing is produced in it, so that no integer of it can be any other"
    if settings.is_reshaped:
        return "its records are told apart by their keys, one by one"
    if settings.script:
        return "its script names each record, and its clients count them"
    if settings.settles:
        return "its liveness goals are checked on the graph of its explicit states"
    return "its consumer takes single records" if settings.reads else None
