"""Builds the model of a scope with a user's invariants and rules."""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast

from malachi_model.checker.machine.scopes import machine_scopes
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.settings.budgets import MachineSettings
from malachi_model.checker.model.malachi.scopes import building, naming
from malachi_model.checker.model.scopes.added_invariants import (
    Harm,
    extended,
    with_own_invariants,
)
from malachi_model.checker.model.scopes.own_scopes import Definition
from malachi_model.checker.overrides import replacing
from malachi_model.checker.overrides.own_functions import Watch
from malachi_model.checker.registry import MODEL_BUILDERS
from malachi_model.checker.rules.rules import Function
from malachi_model.checker.search.model import Model
from malachi_model.checker.support.wording import DataFileError

if TYPE_CHECKING:
    from malachi_model.checker.model.malachi.scopes.small_models import Settings


class ModelBuilder:
    """Builds the scopes of Malachi's protocols. An extension has a subclass for its own."""

    def adding(self, _own: list[Harm], /) -> AbstractContextManager[None]:
        """Return the block in which a model with these invariants is built and searched."""
        return nullcontext()

    def model_of(
        self,
        definition: Definition,
        own: list[Harm],
        rules: Mapping[str, Function],
        roles: object,
        watch: Watch,
    ) -> Model:
        """Return the model, whose calls of the user's functions `watch` notes."""
        name, settings = definition.scope.name, definition.settings
        is_own = bool(definition.scope.file)
        if roles is not None:
            raise ValueError(f"{name} is no scope of the target, and has no roles: replace `rules`")
        if isinstance(settings, MachineSettings):
            changed = replacing.rules_replacing(machine_scopes.rules_of(settings), rules, watch)
            model = machine_scopes.model_of(name, settings, changed)
        else:
            of_scope = cast("Settings", settings)
            changed = replacing.rules_replacing(naming.rules_for(name, of_scope), rules, watch)
            model = as_value_error(
                lambda: building.build_model(
                    name, of_scope, changed, definition.tolerated, is_own=is_own
                )
            )
        model = extended(replace(definition.scope, build=lambda: model)).build()
        return with_own_invariants(model, own, is_scripted=definition.scope.script is not None)


def builder_of(scope: Scope) -> ModelBuilder:
    """Return the builder of a scope's protocol."""
    return MODEL_BUILDERS.part(scope.extension) if scope.extension else ModelBuilder()


def as_value_error(function: Callable[[], Any]) -> Any:  # noqa: ANN401 - what the function returns
    """Call a function. A mistake in a file of scopes is a wrong argument here."""
    try:
        return function()
    except DataFileError as error:
        raise ValueError(str(error)) from None
