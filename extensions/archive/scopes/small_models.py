"""The answers to what the core asks about the small models."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

from malachi_model.checker.model.malachi.scopes.idle_faults import Allowed
from malachi_model.checker.model.malachi.scopes.small_models import SmallModels
from malachi_model.checker.scope_files.scopes_file import Table
from malachi_model.checker.search.model import Parts
from malachi_model.extensions.archive.mechanisms.formatting import (
    format_one_range,
    of_calls,
    of_copies,
    of_ranges,
    of_reader,
)
from malachi_model.extensions.archive.mechanisms.settings import FaultKind, ScopeSettings
from malachi_model.extensions.archive.scopes import building, mistakes, naming

FAULTS_OF_WRITERS = ("spares", "shortages", "failovers", "deaths")
SHOWN: tuple[tuple[Callable[[ScopeSettings], bool], Callable[[Parts], Parts]], ...] = (
    (lambda settings: settings.is_reshaped, of_ranges),
    (lambda settings: settings.has_brokers, of_copies),
    (lambda settings: settings.has_consumer, of_reader),
    (lambda settings: settings.is_calls_only, of_calls),
)
"""The functions that format states, each with a predicate that says which scopes use it."""


def formatter_of(settings: ScopeSettings) -> Callable[[Parts], Parts]:
    """Return the function that formats the states of a scope with these settings."""
    return next((show for applies, show in SHOWN if applies(settings)), format_one_range)


def faults_in(table: Table, settings: ScopeSettings) -> Iterator[Allowed]:
    """Yield the faults that the table itself names, and not those that it has through `like`."""
    if table.get("faults"):
        yield Allowed("faults", replace(settings, faults=0))
    for word in table.get("kinds", ()):
        yield Allowed(word, replace(settings, kinds=settings.kinds - {FaultKind[word.upper()]}))
    for name, times in table.get("restarts", {}).items():
        if times:
            yield Allowed("restarts", replace(settings, restarts={**settings.restarts, name: 0}))
    if table.get("expiries"):
        yield Allowed("expiries", replace(settings, expiries=0))
    yield from _allowed_beside_a_consumer(table, settings)


def _allowed_beside_a_consumer(table: Table, settings: ScopeSettings) -> Iterator[Allowed]:
    for word, times in table.get("troubles", {}).items():
        if times:
            yield Allowed(word, replace(settings, troubles=replace(settings.troubles, **{word: 0})))
    for word in FAULTS_OF_WRITERS:
        if table.get("future", {}).get(word):
            none: dict[str, Any] = {word: 0}
            yield Allowed(word, replace(settings, future=replace(settings.future, **none)))


SMALL_MODELS = SmallModels(
    settings_named=naming.settings_named,
    settings_by_name=naming.settings_by_name,
    settings_of=naming.settings_of,
    mistakes_in=mistakes.mistakes_in,
    build_model=building.build_model,
    formatter_of=formatter_of,
    counterexamples_of_kind=naming.counterexamples_of_kind,
    faults_in=faults_in,
)
