"""Groups values, and takes nested ones apart, whatever their types are."""

from collections.abc import Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from dataclasses import fields, is_dataclass
from functools import cache
from typing import Any


def grouped[Key, Item](pairs: Iterable[tuple[Key, Item]]) -> dict[Key, list[Item]]:
    """Return the items of each key. Both keep their order, and the pairs need not be sorted."""
    groups: dict[Key, list[Item]] = {}
    for key, item in pairs:
        groups.setdefault(key, []).append(item)
    return groups


@cache
def field_names(kind: type) -> tuple[str, ...]:
    """Return the field names of a dataclass or a named tuple, in order. Other types have none."""
    if is_dataclass(kind):
        return tuple(each.name for each in fields(kind))
    return getattr(kind, "_fields", ()) if issubclass(kind, tuple) else ()


def values_in(value: object) -> Iterable[object]:
    """Return the values directly inside a tuple, list, dataclass, mapping or set."""
    if isinstance(value, tuple | list):
        return value
    kind: type = type(value)
    if names := field_names(kind):
        return [getattr(value, name) for name in names]
    if isinstance(value, Mapping):
        return [each for pair in value.items() for each in pair]
    return value if isinstance(value, AbstractSet) else ()


def with_tuples(value: Any) -> Any:  # noqa: ANN401 - what JSON or TOML holds
    """Turn the lists in a value that was read from a file into tuples, at every depth."""
    if isinstance(value, Mapping):
        return {key: with_tuples(each) for key, each in value.items()}
    return tuple(map(with_tuples, value)) if isinstance(value, list) else value


def json_scalars(term: object) -> Iterator[object]:
    """Yield the strings, numbers and other scalars inside a JSON value, in order."""
    if isinstance(term, list | dict):
        for each in term.values() if isinstance(term, dict) else term:
            yield from json_scalars(each)
    else:
        yield term
