"""The scopes of the target protocol: the entries of `scopes.toml` that have a table `network`."""

from collections.abc import Mapping
from functools import partial
from typing import Any

from malachi_model.checker.model.common.scopes_file import error_at
from malachi_model.checker.model.scopes.scope_types import Scope
from malachi_model.checker.search.model import Model, Parts
from malachi_model.checker.support.values import with_tuples
from malachi_model.extensions.target.model.scopes.bounds import Bounds, LineError
from malachi_model.extensions.target.model.scopes.target_settings import network_table


def target_scope(name: str, entries: Mapping[str, Mapping[str, Any]]) -> Scope:
    """Return the scope of one of the entries. Its lines are read only when its model is built."""
    bounds = bounds_of(name, entries)
    return Scope(
        name,
        entries[name]["sentence"],
        partial(target_model, name, bounds),
        show=_format_state,
        is_target=True,
        first=bounds.first,
        is_uncut=bounds.is_lossy,
        is_generated="is_generated" in entries[name],
        default_limit=None if bounds.is_lossy else bounds.most_states,
    )


def bounds_of(name: str, entries: Mapping[str, Mapping[str, Any]]) -> Bounds:
    """Return the bounds in an entry's table `network`, with those of the entry that it is like."""
    return Bounds(**with_tuples(network_table(name, entries)))


def target_model(name: str, bounds: Bounds, *, is_own: bool = False) -> Model:
    """Return the model of a scope, with the roles of the reference."""
    from malachi_model.extensions.target.model.scope_model import build_model  # noqa: PLC0415 - a list of scopes does not wait for it

    try:
        return build_model(name, bounds, is_own=is_own)
    except LineError as error:
        raise error_at(name, error.line, str(error)) from None


def _format_state(state: Parts) -> Parts:
    from malachi_model.extensions.target.model.scopes.scope_runs import format_state  # noqa: PLC0415 - as above

    return format_state(state)
