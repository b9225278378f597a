"""Decides which scopes can be searched with symbolic integers, without loading the solver."""

from collections.abc import Callable

from malachi_model.checker.model.malachi.mechanisms.settings import ScopeSettings
from malachi_model.checker.model.malachi.scopes.naming import settings_named
from malachi_model.checker.model.scopes.scope_types import Scope

IN_THE_END = "its liveness goals are checked on the graph of its explicit states"
REFUSALS: tuple[tuple[Callable[[ScopeSettings], object], str], ...] = (
    (
        lambda settings: settings.has_consumer,
        "its pages are made of single records; `malachi-model prove` checks them for all integers",
    ),
    (
        lambda settings: settings.is_calls_only,
        "nothing is produced in it, so that no integer of it can be any other",
    ),
    (lambda settings: settings.is_reshaped, "its records are told apart by their keys, one by one"),
    (lambda settings: settings.script, "its script names each record, and its clients count them"),
    (lambda settings: settings.settles, IN_THE_END),
    (lambda settings: settings.reads, "its consumer takes single records"),
)
"""The settings that rule out a symbolic search, as pairs of a predicate and a reason."""


def why_not_symbolic(scope: Scope) -> str | None:
    """Return why a scope cannot be searched with symbolic integers, or None if it can."""
    settings = settings_named(scope.name)
    if settings is None:
        return "it is a model of its own, whose numbers are no data"
    return next(
        (reason for stands_in_the_way, reason in REFUSALS if stands_in_the_way(settings)), None
    )
