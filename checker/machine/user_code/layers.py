"""Puts what some files add on top of the machine, one *layer* after the other."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from functools import cache, partial, wraps
from typing import Any, NamedTuple

from malachi_model.checker.versions.evidence import note, note_seen
from malachi_model.reference.machine.state import State
from malachi_model.spec.additions import Additions

Function = Callable[..., Any]
IS_ENABLED = "is enabled"


class Version(NamedTuple):
    """A file's function in the place of an action."""

    action: Function
    function: Function
    takes_original: bool


class Layer(NamedTuple):
    """What an optional module adds, or a user's files."""

    kinds: tuple[type[State], ...]
    lists: Additions
    versions: tuple[Version, ...]

    @property
    def parts(self) -> dict[str, object]:
        """Each action, message and invariant that it adds, and each variable's class, by name."""
        lists = self.lists
        functions = (*lists.spontaneous, *lists.messages, *lists.always, *lists.at_rest)
        variables = {name: kind for kind in self.kinds for name in variables_added_by(kind)}
        return {**variables, **{it.__name__: it for it in functions}}


def variables_added_by(kind: type[State]) -> list[str]:
    """Return the fields that a subclass of `State` declares itself."""
    inherited = {
        field
        for base in kind.__bases__
        for field in getattr(base, "__dataclass_fields__", {}).values()
    }
    return [it.name for it in fields(kind) if it not in inherited]


def extended(start: State, layers: Sequence[Layer]) -> State:
    """Return an initial state of the machine with some layers."""

    def joined(listing: str) -> tuple[Function, ...]:
        return tuple(dict.fromkeys(it for layer in layers for it in getattr(layer.lists, listing)))

    added = Additions(
        {action: it for layer in layers for action, it in layer.lists.spontaneous.items()},
        joined("to_brokers"),
        joined("to_frontends"),
        joined("always"),
        joined("at_rest"),
        _replacements([it for layer in layers for it in layer.versions]),
    )
    values = {it.name: getattr(start, it.name) for it in fields(start) if it.init}
    values["constants"] = replace(start.constants, added=added)
    kinds = tuple(kind for layer in layers for kind in layer.kinds)
    return class_of(kinds)(**values)  # type: ignore[arg-type] # a class is hashable


def _replacements(versions: Sequence[Version]) -> Mapping[Function, Function]:
    found: dict[Function, Function] = {}
    for action, function, takes_original in versions:
        bound = partial(function, found.get(action, action)) if takes_original else function
        found[action] = _noting(action.__name__, bound, function.__doc__)
    return found


def _noting(name: str, function: Function, sentence: str | None) -> Function:
    @wraps(function)
    def replacement(*arguments: object) -> object:
        note(f"action {name}")
        result = function(*arguments)
        note(f"action {name} {IS_ENABLED}")
        note_seen(f"action {name}")
        return result

    replacement.__name__, replacement.__doc__ = name, sentence
    return replacement


@cache
def class_of(kinds: tuple[type[State], ...]) -> type[State]:
    """Return the class with the variables of some others. The methods of a later one come first."""
    bases = [it for it in dict.fromkeys(kinds) if not any(it in one.__mro__[1:] for one in kinds)]
    if not bases:
        return State
    return dataclass(type("State", tuple(reversed(bases)), {"__module__": State.__module__}))
