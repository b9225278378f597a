"""Gives random values to the settings that a change of the design has added.

The random runs know what today's settings mean, and draw them with care. A setting that somebody
adds to `Settings` should be varied too, without an edit of the checker, so its values are derived
from its type. For example, a new `max_resends: int = 10` is 1, 2 or 3 in most runs.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import fields, replace
from enum import Enum
from types import NoneType, UnionType
from typing import TYPE_CHECKING, Any, Literal, NewType, Union, get_args, get_origin, get_type_hints

from malachi_model.reference.target.values import Settings

if TYPE_CHECKING:
    from random import Random  # the cache of verdicts could not follow it

DRAWN_BY_MEANING = frozenset(
    {
        *("first_disks", "replicas", "attributes", "tokens", "first_ring", "policies"),
        *("default_policy", "segment_max_bytes", "segment_max_age_ms", "patience", "timeout"),
        *("grace", "healing_window", "healing_patience"),
    }
)
"""The settings that `mixes.draw_layout` draws."""


def new_settings(settings: Settings) -> dict[str, object]:
    """Return the value of each setting whose meaning the checker does not know."""
    names = [field.name for field in fields(settings) if field.name not in DRAWN_BY_MEANING]
    return {name: getattr(settings, name) for name in names}


def with_new_settings_drawn(dice: Random, settings: Settings) -> Settings:
    """Draw each new setting. It keeps its default if `Settings` raises ValueError for the value."""
    for name, default in new_settings(settings).items():
        values = _values_of(get_type_hints(type(settings))[name], default)
        if values and dice.randrange(3):  # One run in three keeps the default.
            with suppress(ValueError):
                settings = replace(settings, **{name: dice.choice(values)})
    return settings


def _values_of(kind: Any, default: object) -> Sequence[Any]:  # noqa: ANN401 - any type that an annotation names
    """Return some values of a type. Numbers are small, so that a short run reaches a limit."""
    if isinstance(kind, NewType):
        return _values_of(kind.__supertype__, default)
    if get_origin(kind) in {Union, UnionType}:
        return [value for member in get_args(kind) for value in _values_of(member, default)]
    if get_origin(kind) is Literal:
        return get_args(kind)
    if isinstance(kind, type) and issubclass(kind, Enum):
        return list(kind)
    if kind is int:
        # A large default is a size or a time. A short run still reaches 100 of either, because 100
        # bytes are two records, and 100 ms are ten rounds of ticks.
        is_large = isinstance(default, int) and default > 100  # noqa: PLR2004 - see above
        return (1, 2, 3, 50, 100) if is_large else (1, 2, 3)
    plain: dict[type, Sequence[Any]] = {bool: (False, True), NoneType: (None,)}
    return plain.get(kind, ())
