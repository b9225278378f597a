"""The part of the list of scopes that a search of the machine needs.

The module `scopes` builds all listed scopes, which loads the cluster model. This one does not.
"""

import re
from collections.abc import Iterable
from dataclasses import replace
from functools import cache

from malachi_model.checker.machine.scopes.machine_scopes import is_of_machine, machine_scope
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.scope_files.name_parts import parse_name
from malachi_model.checker.scope_files.scope_levels import Level, Size
from malachi_model.checker.scope_files.scopes_file import (
    NO_SETTINGS,
    Table,
    error_at,
    listed_entries,
)

IN_FILE = re.compile(r"(.+\.toml)(?::(.+))?", re.IGNORECASE)
"""Matches `FILE.toml` and `FILE.toml:NAME`, which name scopes in a user's own file."""
OF_A_VARIANT = "a listed scope with other settings"


def find_among(scopes: Iterable[Scope], name: str) -> Scope | None:
    """Return the first of the scopes that has this name, in any of its spellings."""
    for scope in scopes:
        if scope.name == name or (scope.mode and parse_name(scope.name) == parse_name(name)):
            return scope
    return None


@cache
def listed_machine_scopes() -> tuple[Scope, ...]:
    """Return the scopes of the machine that `scopes.toml` lists."""
    return tuple(map(_listed, _listed_names()))


def listed_machine_scope(name: str) -> Scope | None:
    """Return the listed scope that has this name in any spelling. It builds no other."""
    wanted = parse_name(name)
    return next((_listed(it) for it in _listed_names() if parse_name(it) == wanted), None)


def _listed_names() -> list[str]:
    entries = listed_entries().items()
    return [name for name, entry in entries if "sentence" in entry and is_of_machine(name)]


@cache
def _listed(name: str) -> Scope:
    entry = listed_entries()[name]
    return with_record(name, machine_scope(name, entry["sentence"]), entry)


def with_record(name: str, scope: Scope | None, entry: Table) -> Scope:
    """Return a scope with what its entry records about it. Raises DataFileError for None."""
    if scope is None:
        raise error_at(name, "", NO_SETTINGS)
    return replace(
        scope,
        size=Size(*entry["size"]) if "size" in entry else None,
        level=Level(entry["level"]) if "level" in entry else None,
        needs=entry.get("needs", {}),
        findings=tuple(entry.get("findings", ())),
        wants_counts=entry.get("counted", False),
    )
