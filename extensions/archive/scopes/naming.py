"""Turns scope names such as `roll` or `roll:faults=2` into settings. See `scopes.toml`."""

import re
from collections.abc import Callable, Mapping
from functools import cache, partial
from typing import Any

from malachi_model.checker.model.malachi.scopes.naming import (
    counterexamples_among,
    is_scripted,
    like_of,
    scope_entries,
    scope_entry,
    settings_among,
)
from malachi_model.checker.scope_files.name_parts import (
    AUTHORITATIVE,
    parse_name,
)
from malachi_model.checker.scope_files.scopes_file import Table, error_at
from malachi_model.checker.support.values import with_tuples
from malachi_model.extensions.archive.mechanisms.calling import COMMANDED
from malachi_model.extensions.archive.mechanisms.goals import scope_kind
from malachi_model.extensions.archive.mechanisms.settings import Duty, FaultKind, ScopeSettings
from malachi_model.extensions.archive.mechanisms.variables import Left, Troubles
from malachi_model.extensions.archive.scopes.mistakes import conflicts_in, mistakes_in
from malachi_model.spec.values import replace

SETS: Mapping[str, Callable[[str], object]] = {
    "kinds": lambda name: FaultKind[name.upper()],
    "duties": lambda name: Duty[name.upper()],
    "idle": str,
}
"""The settings whose values are sets, each with the function that parses one member."""
NUMBERS: Mapping[str, tuple[str, Callable[[ScopeSettings], bool], int]] = {
    "segments": ("segments", lambda settings: not settings.is_calls_only, 1),
    "faults": ("faults", lambda _: True, 0),
    "rollat": ("roll_at", lambda settings: not (settings.is_reshaped or settings.is_calls_only), 0),
    "tries": ("tries", lambda settings: settings.is_reshaped, 1),
    "expiries": ("expiries", lambda settings: settings.retainer is not None, 0),
    "atonce": ("at_once", lambda settings: settings.is_calls_only, 1),
    "reads": ("reads", lambda settings: settings.has_brokers, 0),
}
"""The numeric settings that may follow the colon in a scope's name, as in `roll:faults=2`.

Each has its field of `ScopeSettings`, a predicate that says which scopes accept it, and its lowest
value.
"""
SHAPES = ((0,), (1, 2), (3,))
"""The splits and merges that a scope can make, in order, as the numbers of the parent ranges.

The first range is split, its children are merged, and the result is split again.
"""
FAULTS = {
    "breaks": FaultKind.BREAK,
    "stops": FaultKind.STOP,
    "turns": FaultKind.TURN,
    "misses": FaultKind.MISS,
}
DUTIES = {"fails": Duty.FAILOVER, "cuts": Duty.OVERRUNS}
"""The coordinator duties that a setting in a scope's name can add, by the setting's name."""
SETTING = re.compile(r"([a-z]+)=([0-9](?:\+[0-9])*)")
"""Matches one setting: a name and a number, or one number for each frontend."""


@cache
def settings_by_name() -> Mapping[str, ScopeSettings]:
    """Return the settings that `scopes.toml` and `COMMANDED` define, by name."""
    found = dict(COMMANDED)
    for name, entry in scope_entries().items():
        if "world" in entry and not is_scripted(name):
            for word, reason in mistakes_in(entry["world"]):
                raise error_at(name, word, reason)
            found[name] = settings_of(name, entry["world"], like_of(name, entry["world"], found))
    return found


def settings_of(name: str, table: Table, like: ScopeSettings | None) -> ScopeSettings:
    """Return the settings in a scope's table `world`, with those of the one that it is like."""
    settings = with_tuples(table)
    settings.pop("like", "")
    for key, kind in SETS.items():
        if key in settings:
            settings[key] = frozenset(map(kind, settings[key]))
    if "future" in settings:
        settings = {"batches": (), "refreshes": (), "budgets": (1, 2)} | settings
    for key, counts in (("future", Left), ("before", Left), ("troubles", Troubles)):
        if key in settings or "future" in settings:
            settings[key] = counts(**settings.get(key, {}))
    scope_settings = replace(like or ScopeSettings(), **settings)
    for word, reason in conflicts_in(scope_settings):
        raise error_at(name, word, reason)
    return scope_settings


def settings_named(name: str) -> ScopeSettings | None:
    """Return the settings for a scope's name; None if it is unknown or not supported.

    Settings after a colon change the bounds. `batches` and `refreshes` have a number for each
    frontend, as in `roll:batches=2+1,faults=0`, and `roll:batches=1+1+1` has three frontends.
    """
    stem, stores, mode, settings, repairs = parse_name(name)
    scope_settings = settings_among(settings_by_name(), name)
    if scope_settings is None or repairs:  # the invariants describe the documented rules
        return None
    if scope_settings.duties is not None:
        if mode == "raft" and stem in AUTHORITATIVE:  # released so: `cuts=1` adds the duty again
            scope_settings = replace(scope_settings, duties=scope_settings.duties - {Duty.OVERRUNS})
        scope_settings = replace(scope_settings, idle=frozenset()) if settings else scope_settings
    elif (scope_settings.settles and settings) or (stores and scope_settings.retainer is None):
        return None
    return with_name_settings(
        replace(scope_settings, idle=frozenset(scope_entry(name).get("idle", scope_settings.idle))),
        name,
    )


def counterexamples_of_kind(name: str, settings: ScopeSettings) -> tuple[str, ...]:
    """Return the known counterexamples of the listed scopes of the same kind and mode."""
    return counterexamples_among(name, lambda other: kind_named(other) == scope_kind(settings))


def kind_named(name: str) -> str | None:
    """Return the `scope_kind` of a small model's scope, `scripted` for a script, or else None."""
    if is_scripted(name):
        return "scripted"
    return None if (settings := settings_named(name)) is None else scope_kind(settings)


def with_name_settings(scope_settings: ScopeSettings | None, name: str) -> ScopeSettings | None:
    """Apply the settings after the colon in a scope's name; return None if one does not apply."""
    settings = parse_name(name).settings
    for setting in settings[1:].split(",") if settings else ():
        found = SETTING.fullmatch(setting)
        if scope_settings is None or found is None:
            return None
        scope_settings = with_setting(
            scope_settings, found[1], tuple(map(int, found[2].split("+")))
        )
    return scope_settings


def with_setting(  # noqa: C901, PLR0911 - one case for each setting
    settings: ScopeSettings, name: str, numbers: tuple[int, ...]
) -> ScopeSettings | None:
    """Return `settings` with the setting `name` set to `numbers`, or None if it does not apply."""
    match name, numbers:
        case _, (number,) if settings.has_consumer:
            return _with_budget(settings, name, number)
        case "orders", _ if settings.further and len(numbers) == len(settings.orders):
            known = zip(settings.orders, settings.further.orders, numbers, strict=True)
            return replace(
                settings, orders=tuple((*some, *more)[:count] for some, more, count in known)
            )
        case "others", (count,) if settings.further:
            return replace(
                settings, operator=(*settings.operator, *settings.further.operator)[:count]
            )
        case _, (number,) if name in NUMBERS:
            setting, applies, least = NUMBERS[name]
            changed: dict[str, Any] = {setting: number}
            return replace(settings, **changed) if applies(settings) and number >= least else None
        case "late", (1,) if settings.has_brokers:
            return replace(settings, is_late=True)
        case _, (1,) if name in FAULTS and settings.has_brokers:
            return replace(settings, kinds=settings.kinds | {FAULTS[name]})
        case _, (1,) if name in DUTIES and settings.duties is not None:
            return replace(settings, duties=settings.duties | {DUTIES[name]})
        case "restarts", (times,) if settings.restarts:
            return replace(
                settings, restarts=dict.fromkeys(settings.restarts, times) if times else {}
            )
        case "refreshes", _ if len(numbers) == len(settings.frontends) and not settings.has_brokers:
            return replace(settings, refreshes=numbers)
        case "batches", (_, _) if settings.is_reshaped:
            keys = map(partial(_record_keys, 1 << settings.bits), settings.batches, numbers)
            return replace(settings, batches=tuple(keys))
        case "batches", (_, _, *_) if any(numbers) and not (
            settings.is_reshaped or settings.is_calls_only
        ):
            refreshes = (*settings.refreshes, *(0 for _ in numbers))[: len(numbers)]
            batches = tuple((1,) * number for number in numbers)
            return replace(settings, batches=batches, refreshes=refreshes)
        case _:
            return None


def _with_budget(settings: ScopeSettings, name: str, number: int) -> ScopeSettings | None:
    """Return a consumer scope's settings with the budget `name` set to `number`.

    A budget that is a list gets up to so many entries. Return None if the scope has no such budget.
    """
    listed = {
        "keys": tuple(place % 2 for place in range(number)),
        "shapes": SHAPES[:number],
        "own": SHAPES[:number],
    }
    setting: dict[str, Any] = {name: listed.get(name, number)}
    if hasattr(settings.future, name):
        return replace(settings, future=replace(settings.future, **setting))
    if hasattr(settings.troubles, name):
        return replace(settings, troubles=replace(settings.troubles, **setting))
    return None


def _record_keys(positions: int, keys: tuple[int | str, ...], count: int) -> tuple[str, ...]:
    """Return `keys` cut or extended to `count` record keys.

    Each added key is the next position in a keyspace of size `positions`, wrapping around.
    """
    last = int(keys[-1]) if keys else 0
    further = (str((last + step) % positions) for step in range(1, count + 1))
    return (*map(str, keys), *further)[:count]
