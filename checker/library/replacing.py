"""Builds rules or roles in which some functions are the user's. The reference stays as it is."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import fields, replace
from importlib import import_module
from inspect import signature
from pkgutil import iter_modules
from types import FunctionType, ModuleType
from typing import Any, get_args, get_origin, get_type_hints

from malachi_model.checker.model.calls.rules import Function, Rules
from malachi_model.checker.model.network.nodes import Roles
from malachi_model.checker.support.wording import unknown
from malachi_model.reference import target


def result_type_of(name: str) -> object:
    """Return the type that the rule of this name returns, or `Any` if there is no such rule."""
    prefix, _, function = name.rpartition(".")
    if not prefix:
        declared = get_type_hints(Rules).get(name)
        # A rule that only a repair has is declared as a function or None.
        found = [each for each in (declared, *get_args(declared)) if get_origin(each) is Callable]
        return get_args(found[0])[-1] if found else Any
    original = getattr(_target_modules().get(prefix), function, None)
    if not isinstance(original, FunctionType):
        return Any
    return get_type_hints(original).get("return", Any)


def rules_replacing(rules: Rules, own: Mapping[str, Function]) -> Rules:
    """Return rules of the documented protocol in which these fields are replaced."""
    functions = {each.name: getattr(rules, each.name) for each in fields(rules)}
    _validate(own, {name: each for name, each in functions.items() if callable(each)})
    changes: dict[str, Any] = dict(own)
    return replace(rules, **changes)


def roles_replacing(roles: Roles, own: Mapping[str, Function]) -> Roles:
    """Return roles of the target that call these functions, named as `store.committed_end`.

    A function calls another by its global name. So the roles run in a copy of the target's modules,
    in which those names mean the user's functions. The classes are shared, and so are the values.
    """
    modules = _target_modules()
    copies: dict[int, Any] = {id(each): ModuleType(each.__name__) for each in modules.values()}
    functions: dict[str, Function] = {}
    for prefix, module in modules.items():
        for name, value in vars(module).items():
            if isinstance(value, FunctionType) and value.__module__ == module.__name__:
                functions[f"{prefix}.{name}"] = value
                copies[id(value)] = _with_globals(value, vars(copies[id(module)]))
    _validate(own, functions)
    copies.update((id(functions[name]), function) for name, function in own.items())
    for module in modules.values():
        copied = {name: copies.get(id(value), value) for name, value in vars(module).items()}
        vars(copies[id(module)]).update(copied)
    steps = {each.name: getattr(roles, each.name) for each in fields(Roles)}
    return replace(roles, **{name: copies.get(id(step), step) for name, step in steps.items()})


def _target_modules() -> dict[str, ModuleType]:
    return {
        each.name: import_module(f"{target.__name__}.{each.name}")
        for each in iter_modules(target.__path__)
    }


def _with_globals(function: FunctionType, names: dict[str, Any]) -> FunctionType:
    copy = FunctionType(
        function.__code__, names, function.__name__, function.__defaults__, function.__closure__
    )
    copy.__kwdefaults__ = function.__kwdefaults__
    return copy


def _validate(own: Mapping[str, Function], originals: Mapping[str, Function]) -> None:
    """Raise unless each function replaces an original whose arguments it can take."""
    for name, function in own.items():
        if name not in originals:
            raise ValueError(unknown("rule", name, originals))
        needed = _required_parameters(originals[name])
        try:
            signature(function).bind(*needed)
        except TypeError:
            raise TypeError(f"the rule {name} must take ({', '.join(needed)})") from None


def _required_parameters(function: Callable[..., object]) -> Collection[str]:
    return [
        name
        for name, each in signature(function).parameters.items()
        if each.default is each.empty and each.kind is each.POSITIONAL_OR_KEYWORD
    ]
