"""Finds the requests, and the fields of requests, that a change of the design has added.

The checker knows what today's requests mean. It draws, reads and prints any others by their types.
"""

from collections.abc import Iterator, Mapping
from dataclasses import MISSING, fields
from typing import Any, get_args, get_type_hints

from malachi_model.reference.target.messages import Operation

KNOWN_FIELDS: Mapping[str, tuple[str, ...]] = {
    "Produce": ("topic", "records"),
    "Consume": ("range_id", "cursor", "max_records"),
    "Describe": ("topic",),
    "Roll": ("range_id",),
    "Commit": ("group", "range_id", "cursor"),
    "GetCommitted": ("group", "range_id"),
    "AddVnode": ("vnode",),
    "AddBroker": ("disk", "attributes"),
    "RetireBroker": ("broker",),
    "CheckHealth": (),
    "CreateTopic": ("topic", "bits"),
    "SealTopic": ("topic",),
    "DeleteTopic": ("topic",),
    "BindTopicPolicy": ("topic", "policy"),
    "SplitRange": ("range_id",),
    "MergeRanges": ("first", "second"),
}


def _known_fields(kind: type) -> tuple[str, ...] | None:
    """Return the known fields of a kind of request. A subclass means what its base class does."""
    for base in kind.__mro__:
        if base.__name__ in KNOWN_FIELDS:
            return KNOWN_FIELDS[base.__name__]
    return None


def is_new(kind: type) -> bool:
    """Whether the checker does not know what a kind of request means."""
    return _known_fields(kind) is None


def new_fields(kind: type) -> dict[str, Any]:
    """Return the type of each field of a request whose meaning the checker does not know."""
    known = _known_fields(kind) or ()
    names = [field.name for field in fields(kind) if field.name not in known]
    return {name: get_type_hints(kind)[name] for name in names}


EXTENDED: tuple[type, ...] = tuple(
    kind for kind in get_args(Operation) if is_new(kind) or new_fields(kind)
)
"""The kinds of requests that are new, or have a new field."""
NEW_REQUESTS: tuple[str, ...] = tuple(kind.__name__ for kind in EXTENDED if is_new(kind))
"""The names of the kinds that are new."""
NEW_FIELDS: tuple[str, ...] = tuple(
    f"{kind.__name__}.{name}" for kind in EXTENDED if not is_new(kind) for name in new_fields(kind)
)
"""The new fields of the other kinds, such as `Commit.reset`."""


def exercised_by(operation: Operation) -> Iterator[str]:
    """Yield the name of a request's kind, and of each of `NEW_FIELDS` that is not its default."""
    kind = type(operation).__name__
    yield kind
    for field in fields(operation):
        if (name := f"{kind}.{field.name}") in NEW_FIELDS:
            default = field.default if field.default_factory is MISSING else field.default_factory()
            if getattr(operation, field.name) != default:
                yield name
