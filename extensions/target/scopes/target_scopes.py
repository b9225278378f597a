"""The scopes of the target protocol: the entries of `scopes.toml` that have a table `network`."""

from collections.abc import Hashable, Iterator, Mapping
from dataclasses import replace
from functools import cache, partial
from typing import Any

from malachi_model.checker.machine.scopes.lookup import with_record
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.model.scopes.scope_kinds import ScopeKind
from malachi_model.checker.scope_files.scopes_file import (
    Table,
    error_at,
    listed_entries,
    read_entries_of,
)
from malachi_model.checker.search.model import Model, Parts
from malachi_model.checker.support.values import with_tuples
from malachi_model.extensions.target.model.scopes.bounds import Bounds, LineError
from malachi_model.extensions.target.model.scopes.target_settings import (
    generated_file,
    network_mistakes,
    network_table,
    validate_networks,
)
from malachi_model.extensions.target.scopes.generated_scopes import generated_entries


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


@cache
def target_entries() -> Mapping[str, Table]:
    """Return the entries of all listed scopes, and those of the generated ones."""
    entries = {**listed_entries(), **generated_entries(read_entries_of(generated_file()))}
    validate_networks(entries)
    return entries


def _listed() -> Iterator[Scope]:
    for name, entry in target_entries().items():
        if "sentence" in entry and "network" in entry:
            yield with_record(name, target_scope(name, target_entries()), entry)


def _settings_of(name: str, own: Mapping[str, Table]) -> Bounds:
    return bounds_of(name, {**target_entries(), **own})


def _own_scope(name: str, own: Mapping[str, Table]) -> Scope:
    build = partial(target_model, name, _settings_of(name, own), is_own=True)
    return replace(target_scope(name, {**target_entries(), **own}), build=build)


def _cache_root() -> Hashable:
    from malachi_model.extensions.target.model import scope_model  # noqa: F401, PLC0415 - it is hashed from memory

    return target_model


NETWORKS = ScopeKind(_listed, network_mistakes, _settings_of, _own_scope, _cache_root)
