"""Hides from an invariant the fields of a node that a search does not track."""

from collections.abc import Callable, Collection
from dataclasses import fields
from functools import cache, partial
from typing import Any, NoReturn

from malachi_model.checker.model.common.refused_reads import refuse

Refusal = Callable[[str, Any], NoReturn]
"""Refuses the read of a field, given its name and the value that has it."""


def visible_node[Value](node: Value, cleared: tuple[str, ...] = ()) -> Value:
    """Return a node's state without the `cleared` fields, and those with `compare=False`.

    A search takes states that differ only in the latter for one, and keeps the first.
    """
    kind: type = type(node)
    ignored = (*cleared, *_uncompared_fields(kind))
    return hiding(node, ignored, _refuse_untracked) if ignored else node


def _refuse_untracked(name: str, node: object) -> NoReturn:
    kind: type = type(node)
    advice = ": remove its `compare=False`" if name in _uncompared_fields(kind) else ""
    refuse(f"this scope does not track {kind.__name__}.{name}{advice}")


@cache
def _uncompared_fields(kind: type) -> tuple[str, ...]:
    return tuple(field.name for field in fields(kind) if not field.compare)


def hiding[Value](value: Value, names: tuple[str, ...], refusal: Refusal) -> Value:
    """Return a copy of a dataclass value, as an instance of a subclass that refuses some fields."""
    kind: type = type(value)
    return copy_without(value, names, _subclass_refusing(kind, names, refusal))


@cache
def _subclass_refusing(kind: type, names: tuple[str, ...], refusal: Refusal) -> type:
    refusals = {name: property(partial(refusal, name)) for name in names}
    return type(kind.__name__, (kind,), {"__slots__": (), **refusals})


def copy_without[Value](value: Value, names: Collection[str], kind: type) -> Value:
    """Copy a dataclass value into an instance of `kind`, and leave some fields unset."""
    copy: Value = object.__new__(kind)
    for field in fields(kind):
        if field.name not in names:
            object.__setattr__(copy, field.name, getattr(value, field.name))
    return copy
