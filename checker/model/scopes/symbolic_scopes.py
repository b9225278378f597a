"""Decides which scopes can be searched with symbolic integers, without loading the solver."""

from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.malachi.cluster.settings import ScriptSettings
from malachi_model.checker.model.malachi.scopes.naming import any_settings_named
from malachi_model.checker.model.malachi.scopes.small_models import small_models


def why_not_symbolic(scope: Scope) -> str | None:
    """Return why a scope cannot be searched with symbolic integers, or None if it can."""
    if scope.machine:
        return None
    settings = any_settings_named(scope.name)
    if settings is None:
        return "it is a model of its own, whose numbers are no data"
    if isinstance(settings, ScriptSettings):
        return "its script names each record, and its clients count them"
    return small_models().why_not_symbolic(settings)
