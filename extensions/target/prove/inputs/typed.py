"""Generates an arbitrary value of a type from its annotations, as Hypothesis's `from_type` does.

The choices are explored exhaustively, and not drawn at random. An integer becomes an unknown, and a
union, an enum or the length of a collection becomes a choice among paths. For example, `tuple[int,
...] | None` gives four paths: None, `()`, `(a,)` and `(a, b)`, with unknowns a and b. So a new
field of a message or a role is covered without a change to the prover.

A caller may *narrow* a field, which means to supply its value, only if `narrowing.FIELDS` lists the
field with its current type. Other modules register generators with `@makes`, for the types that
have an invariant or need a symbolic representation.
"""

from collections.abc import Callable, Mapping
from dataclasses import fields, is_dataclass
from enum import Enum
from functools import cache, partial
from types import FunctionType, GenericAlias, NoneType
from typing import Any, Literal, NewType, Protocol, TypeVar, cast, get_args, get_type_hints

from malachi_model.checker.prove.engine.type_hints import Hint, alternatives, is_record, origin_of
from malachi_model.extensions.target.prove.bounds.constants import string_keys
from malachi_model.extensions.target.prove.bounds.narrowing import (
    FIELDS,
    FIXED,
    Case,
    Varies,
    most_entries,
)
from malachi_model.extensions.target.prove.symbolic.lazy import Lazy
from malachi_model.extensions.target.prove.symbolic.names import AnyString
from malachi_model.reference.target.values import Settings
from malachi_model.spec.maps import Map

Value = TypeVar("Value")
Maker = TypeVar("Maker", bound=Callable[..., object])

_MAKERS: dict[Hint, Callable[..., object]] = {}
_NARROWED = {
    (kind, name): hint
    for kinds in FIELDS.values()
    for kind in kinds
    for name, hint in kinds[kind].items()
}


class Chooser(Protocol):
    """What this module needs of a `Scene`."""

    case: Case

    def integer(self, name: str) -> int:
        """Return any integer."""

    def pick(self, name: str, *options: Value) -> Value:
        """Return any one of the options."""

    def may(self, name: str) -> bool:
        """Return either answer."""


class UncoveredError(Exception):
    """Raised when the protocol has a value that the inputs of the proof cannot stand for."""


def makes(hint: Hint) -> Callable[[Maker], Maker]:
    """Let the decorated function choose all values of a type. It takes a scene and a name."""

    def register(maker: Maker) -> Maker:
        _MAKERS[hint] = maker
        return maker

    return register


def any_of_type(scene: Chooser, hint: Hint, name: str) -> Any:  # noqa: ANN401, PLR0911 - one case for each kind of type
    """Return any value of a type. The names of its unknowns begin with `name`."""
    if hint is int:
        return scene.integer(name)
    if hint in _MAKERS:
        return _MAKERS[hint](scene, name)
    if hint in {str, bytes}:
        # An unknown string, which may equal any of the strings in the roles' own tables.
        return AnyString(scene.integer(name), string_keys(), hint)
    if isinstance(hint, NewType):
        return any_of_type(scene, hint.__supertype__, name)
    if values := listed_values(hint):
        return scene.pick(name, *values)
    if (kinds := alternatives(hint)) != (hint,):  # a union
        return any_of_type(scene, scene.pick(f"the type of {name}", *kinds), name)
    if is_record(hint):
        return build(scene, hint, name)
    return _any_collection(scene, hint, name)


def _any_collection(scene: Chooser, hint: Hint, name: str) -> object:
    """Return any map, tuple or frozenset within the size limits of the current case."""
    kind, parts = origin_of(hint), get_args(hint)
    if kind is Map:
        count = scene.pick(f"the entries of {name}", *range(most_entries(scene.case) + 1))
        entry_type = GenericAlias(tuple, parts)  # `tuple[Key, Value]`
        return Map(any_of_type(scene, entry_type, f"{name}.{n}") for n in range(count))
    if kind not in {tuple, frozenset}:
        raise UncoveredError(
            f"the proof cannot choose every {getattr(hint, '__name__', hint)} for {name}:"
            " use int, bool, str, an enum, a dataclass, a tuple, a frozenset or a Map"
        )
    # `tuple[X, Y]` has a fixed length. For `tuple[X, ...]` and sets, the length is a choice.
    if kind is frozenset or ... in parts:
        parts = parts[:1] * scene.pick(f"the length of {name}", *range(scene.case.elements + 1))
    return kind(any_of_type(scene, part, f"{name}.{place}") for place, part in enumerate(parts))


def build[Value](
    scene: Chooser,
    kind: type[Value],
    name: str,
    renamed: Mapping[str, str] | None = None,
    /,
    **narrowed: object,
) -> Value:
    """Return a symbolic value of a dataclass or a named tuple.

    Each field gets its value from the first of these that has one:

    1. The case of the proof may fix it as empty, because it does not vary that aspect of the state.
    2. The caller may give it in `narrowed`, as a value or as a function that makes the value.
    3. Otherwise it is any value of its type, with unknowns that are named `name.field`.

    Unknowns with one name are the same unknown. So if `renamed` gives a field another name, it
    equals the value of that name elsewhere, as when a reply is about the segment under proof.

    Making a field may fork the path, so that is put off until a step first reads the field. The
    exceptions are the classes that `_can_be_lazy` rules out, such as named tuples.
    """
    # Each of these is either a finished value, or a function that makes one.
    values = dict(narrowed)
    for field, hint in _free_fields(cast("type", kind), tuple(narrowed)):
        its_name = (renamed or {}).get(field, f"{name}.{field}")
        # An integer costs no paths, so it is made at once. Settings are the exception: a report
        # shows the fields that were made, and should show only the settings that the step read.
        is_plain = hint is int and kind is not Settings
        values[field] = (
            scene.integer(its_name) if is_plain else partial(any_of_type, scene, hint, its_name)
        )
    values |= _fixed_fields(cast("type", kind), scene.case.varies)
    later: dict[str, Any] = {
        field: value for field, value in values.items() if type(value) in {FunctionType, partial}
    }
    if later and _can_be_lazy(cast("type", kind)):
        known = {field: value for field, value in values.items() if field not in later}
        return cast("Value", Lazy(kind, later, known))
    return kind(**values | {field: make() for field, make in later.items()})


@cache
def _free_fields(kind: type, narrowed: tuple[str, ...]) -> list[tuple[str, Hint]]:
    """Return the name and type of each field that is not narrowed.

    Raises UncoveredError if `narrowing.FIELDS` does not list a narrowed field with its current
    type, because the supplied values might then miss some of the real ones.
    """
    hints = field_types(kind)
    for name in narrowed:
        if name not in hints or hints[name] != _NARROWED.get((kind, name)):
            raise UncoveredError(
                f"the proof narrows {kind.__name__}.{name}, whose type has changed:"
                " see extensions/target/prove/bounds/narrowing.py"
            )
    return [(name, hint) for name, hint in hints.items() if name not in narrowed]


@cache
def _fixed_fields(kind: type, varies: Varies) -> dict[str, object]:
    """Return the fields of a class that stay empty because the case does not vary them."""
    # `FIXED` maps an aspect to classes, and each class to the empty values of some of its fields.
    fixed = (kinds.get(kind, {}) for aspect, kinds in FIXED.items() if aspect not in varies)
    return {
        name: value for some in fixed for name, value in some.items() if name in field_types(kind)
    }


@cache
def _can_be_lazy(kind: type) -> bool:
    """Whether a class has no special method that a `Lazy` would bypass."""
    # `Settings.__post_init__` only refuses invalid settings, so it may be bypassed. The module
    # `substitutes` reports any edit of that class's special methods.
    if kind is Settings:
        return True
    return is_dataclass(kind) and not special_methods(kind)


def special_methods(kind: type) -> list[FunctionType]:
    """Return the hand-written methods such as `__eq__` of a class, without generated ones."""
    # A method that `dataclass` generates was compiled under another qualified name. Newer releases
    # of Python also add an `__annotate__` function to a class, which is not hand-written either.
    return [
        method
        for base in kind.__mro__
        for name, method in vars(base).items()
        if name.startswith("__") and isinstance(method, FunctionType) and "annotate" not in name
        if method.__code__.co_qualname == f"{base.__qualname__}.{name}"
        if base.__module__.startswith("malachi_model.")
    ]


@cache
def field_types(kind: Hint) -> dict[str, Hint]:
    """Return the type of each field of a dataclass or a named tuple."""
    try:
        hints = get_type_hints(kind)
    except NameError as error:
        raise UncoveredError(f"a type in {kind.__name__} cannot be read: {error}") from None
    return {each.name: hints[each.name] for each in fields(kind)} if is_dataclass(kind) else hints


@cache
def listed_values(hint: Hint) -> tuple[object, ...]:
    """Return all values of a type that has only a few, and else nothing."""
    if hint is NoneType:
        return (None,)
    if hint is bool:
        return (False, True)
    if origin_of(hint) is Literal:
        return get_args(hint)
    return tuple(hint) if isinstance(hint, type) and issubclass(hint, Enum) else ()
