"""Validates the settings of a small model: its table `world` in a file of scopes."""

from collections.abc import Iterator, Mapping
from dataclasses import fields

from malachi_model.checker.model.malachi.scopes.malachi_settings import BOUNDS_OF_A_SCRIPT, COUNTS
from malachi_model.checker.scope_files.scopes_file import (
    Table,
    out_of_bounds,
    type_mistakes,
    unknown_words,
)
from malachi_model.extensions.archive.mechanisms.settings import Duty, FaultKind, ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import Left, Troubles

BOUNDS_OF_SETTINGS = {
    "segments": (1, 99),
    "batches": (1, 99),
    "tries": (1, 99),
    "at_once": (1, 99),
    "bits": (1, 8),
    "spares": (0, 1),
    "budgets": (1, 999_999),
    "roll_at": (0, 999_999),
}
OF_LEFT: Table = {
    **{each.name: each.default for each in fields(Left)},
    "keys": [0],
    "shapes": [[0]],
    "own": [[0]],
}
TABLES: Mapping[str, Table] = {
    "future": OF_LEFT,
    "before": OF_LEFT,
    "troubles": {each.name: each.default for each in fields(Troubles)},
}
"""For each sub-table of a scope's settings in `scopes.toml`, the keys that it allows.

Only scopes with a consumer have these sub-tables.
"""
OF_SETTINGS: Table = {
    **{each.name: each.default for each in fields(ScopeSettings) if isinstance(each.default, int)},
    **dict.fromkeys(("like", "retainer", "settles"), ""),
    **{key: [""] for key in ("sweepers", "kinds", "duties", "idle")},
    **{key: [0] for key in ("refreshes", "splits", "budgets")},
    **{key: {} for key in ("restarts", "script", *TABLES)},
    "batches": [[(0, "")]],
    "reshapes": [[0]],
}
"""The settings of `ScopeSettings` that `scopes.toml` may give, each with a sample value of its
type.

Where the sample is a tuple, the setting may have the type of any of its items.
"""


def mistakes_in(settings: Table) -> Iterator[tuple[str, str]]:
    """Yield (offending word, reason) for each mistake in a table `world`."""
    yield from type_mistakes(settings, OF_SETTINGS)
    for key, examples in TABLES.items():
        yield from type_mistakes(settings.get(key, {}), examples)
    restarts = settings.get("restarts", {})
    yield from type_mistakes(restarts, dict.fromkeys(restarts, 0))
    for key, value in settings.items():
        yield from out_of_bounds(key, value, *BOUNDS_OF_SETTINGS.get(key, COUNTS))
    for key, kind in (("kinds", FaultKind), ("duties", Duty)):
        named = [str(each).lower() for each in settings.get(key, ())]
        yield from unknown_words(kind.__name__.lower(), named, [each.name.lower() for each in kind])


def conflicts_in(settings: ScopeSettings) -> Iterator[tuple[str, str]]:
    """Yield each conflict between a scope's settings, as (offending word, reason)."""
    if len(settings.refreshes) != (count := len(settings.frontends)):
        yield "refreshes", f"`refreshes` needs a number for each frontend: `batches` has {count}"
    if len(settings.frontends) > (most := BOUNDS_OF_A_SCRIPT["frontends"][1]):
        yield "batches", f"`batches` has a list for each frontend, and there are at most {most}"
    named = [*settings.sweepers, *settings.restarts, *filter(None, [settings.retainer])]
    yield from unknown_words("frontend", named, settings.frontends)
    yield from _feature_conflicts(settings)
    yield from _key_mistakes(settings)
    yield from _range_mistakes(settings)


def _feature_conflicts(settings: ScopeSettings) -> Iterator[tuple[str, str]]:
    """Yield (key, reason) for each setting that excludes another, or lacks one that it needs."""
    features = {
        "reshapes": settings.is_reshaped,
        "duties": settings.has_brokers,
        "budgets": settings.has_consumer,
        "like": settings.is_calls_only,
    }
    chosen = [key for key, is_on in features.items() if is_on]
    if len(chosen) > 1:
        yield chosen[0], f"`{chosen[0]}` and `{chosen[1]}` do not go together"
    for key in TABLES:
        if getattr(settings, key) != getattr(ScopeSettings(), key) and not settings.has_consumer:
            yield key, f"`{key}` needs a consumer: give `future`, and do not empty `budgets`"
    if settings.has_consumer and settings.batches:
        yield "budgets", "with `budgets`, the records come from `future`, and not from `batches`"
    if not (settings.has_consumer or settings.frontends):
        yield "batches", "`batches` needs a list for each frontend, and there has to be one"
    if settings.reads and not settings.has_brokers:
        yield "reads", "`reads` needs `duties`"
    for name in sorted(settings.restarts.keys() - settings.readers):
        yield "restarts", f"{name} cannot restart without a refresh: give it one in `refreshes`"


def _key_mistakes(settings: ScopeSettings) -> Iterator[tuple[str, str]]:
    """Yield (key, reason) if a record's key is no position of the keyspace, where it must be."""
    last = (1 << settings.bits) - 1
    if any(key > last for key in (*settings.before.keys, *settings.future.keys)):
        yield "keys", f"`keys` has to be from 0 to {last}: or raise `bits`"
    positions = {str(each) for each in range(last + 1)}
    if settings.is_reshaped and not all(positions.issuperset(each) for each in settings.batches):
        yield "batches", f'with `reshapes`, each of `batches` is a key from "0" to "{last}"'


def _range_mistakes(settings: ScopeSettings) -> Iterator[tuple[str, str]]:
    """Yield (key, reason) for each split or merge of a range that no other one can have made."""
    shapes: dict[str, list[tuple[int, ...]]] = {
        "splits": [(each,) for each in settings.splits],
        "reshapes": [each for each in settings.reshapes if each],
        "shapes": [*settings.before.shapes, *settings.future.shapes],
        "own": [*settings.before.own, *settings.future.own],
    }
    last = 2 * (sum(map(len, shapes.values())) - 1)  # each of the others makes at most two ranges
    for key, listed in shapes.items():
        for parents in listed:
            if len(parents) not in {1, 2}:
                yield key, f"each of `{key}` is one range to split, or two to merge"
            elif max(parents) > last:
                yield key, f"`{key}` names r{max(parents)}, which no split or merge makes"
