"""Builds rules in which some functions are the user's. The reference stays as it is."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import fields, replace
from functools import cache, partial
from importlib import import_module
from pkgutil import iter_modules
from types import FunctionType, ModuleType
from typing import Any, get_args, get_origin, get_type_hints

from malachi_model.checker.overrides.own_functions import Watch
from malachi_model.checker.overrides.redirection import Redirection
from malachi_model.checker.rules.rules import (
    COMPOSITE,
    RAFT,
    REFERENCE,
    Function,
    Rules,
)
from malachi_model.checker.support.signatures import signature
from malachi_model.checker.support.wording import unknown
from malachi_model.reference import repairs, target

ORIGINAL = frozenset({"original", "_original"})
PLAIN: Mapping[str, Any] = {
    rule.name: rule.default or getattr(repairs, rule.name)
    for rule in fields(Rules)
    if callable(rule.default) or (rule.default is None and hasattr(repairs, rule.name))
}
"""The function behind each rule, which other rules call directly: the documented or a repair's."""
ALL_RULES: Mapping[str, Function] = {**PLAIN, **{name: getattr(RAFT, name) for name in COMPOSITE}}
"""The rules that some protocol has."""


@cache
def result_type_of(name: str) -> object:
    """Return the type that the rule of this name returns, or `Any` if there is no such rule."""
    prefix, _, function = name.rpartition(".")
    if name in COMPOSITE:
        return get_type_hints(getattr(Rules, name))["return"]
    if not prefix:
        declared = get_type_hints(Rules).get(name)
        # A rule that only a repair has is declared as a function or None.
        found = [each for each in (declared, *get_args(declared)) if get_origin(each) is Callable]
        return get_args(found[0])[-1] if found else Any
    original = getattr(target_modules().get(prefix), function, None)
    if not isinstance(original, FunctionType):
        return Any
    return get_type_hints(original).get("return", Any)


def with_own_rules(rules: Rules, own: Mapping[str, Function]) -> Rules:
    """Return `rules` with a user's functions in the place of some. Each takes `original` first.

    Where a model calls a rule, `original` is the version that `rules` has, with all that its
    protocol adds. Where another rule calls it, `original` is what that rule would have called.
    A rule that is None stays None: the protocol has no step that would call it.
    """
    redirection = _redirection(rules, own)
    return _redirected(rules, redirection, {name: redirection.reaching(own[name]) for name in own})


def rules_replacing(rules: Rules, own: Mapping[str, Function], watch: Watch) -> Rules:
    """Return `rules` with the library's `rules=`, whose functions need not take `original`."""
    for name, function in own.items():
        if name in ALL_RULES and (name in COMPOSITE or not getattr(rules, name)):
            _require_original(name, function)
    validate(own, ALL_RULES)
    redirection = _redirection(rules, own)
    watched = _watched(redirection, own, watch)
    watch.warnings += filter(None, (_dropped_by(name, own[name], rules) for name in own))
    return _redirected(rules, redirection, watched)


def _redirection(rules: Rules, names: Collection[str]) -> Redirection:
    """Return what leads calls of some rules away from their plain functions.

    `rules` may come from a copy of the reference. The user's functions call the imported one.
    """
    defaults: dict[str, Any] = {rule.name: rule.default for rule in fields(rules)}
    plain = {name: PLAIN[name] for name in names if name in PLAIN}
    return Redirection(plain, twins={name: defaults[name] or plain[name] for name in plain})


def _redirected(rules: Rules, redirection: Redirection, own: Mapping[str, Function]) -> Rules:
    """Return `rules` in which every call of some rules goes to a function of `own`."""

    def copy(value: object) -> Any:  # noqa: ANN401 - like the value
        if isinstance(value, partial) and value.args and isinstance(value.args[0], type(rules)):
            # A fix that calls other rules holds those to which it was added.
            held = _redirected(value.args[0], redirection, own)
            return partial(copy(value.func), held, *value.args[1:])
        return redirection.reaching(value)

    redirection.own.update(own)
    changes: dict[str, Any] = {}
    for name in PLAIN:
        if rule := getattr(rules, name):
            changes[name] = redirection.entry(name, rule) if name in own else copy(rule)
    around = [(name, copy(change)) for name, change in rules.around]
    around += [(name, own[name]) for name in own if name in COMPOSITE]
    return replace(rules, around=tuple(around), **changes)


def redirect(
    originals: Mapping[str, FunctionType],
    own: Mapping[str, Function],
    watch: Watch,
) -> Redirection:
    """Return what leads calls of `originals` to the user's functions."""
    redirection = Redirection(originals)
    redirection.own.update(_watched(redirection, own, watch))
    return redirection


def _watched(
    redirection: Redirection,
    own: Mapping[str, Function],
    watch: Watch,
) -> dict[str, Function]:
    """Return the user's functions as `watch` sees them. Each of the results takes `original`."""
    watch.bypassed = redirection.bypassed
    found = {}
    for name, function in own.items():
        copy = redirection.copy(function)
        watched = watch.add(f"the rule {name}", copy, result_type_of(name))
        # Observing is slow, and a rule alone has no other to bypass.
        watched = redirection.observed(watched) if len(own) > 1 else watched
        found[name] = watched if takes_original(function) else partial(_without_original, watched)
    return found


def _without_original(
    function: Function, _original: object, /, *given: object, **named: object
) -> object:
    return function(*given, **named)


def takes_original(function: Function) -> bool:
    """Return whether a function's first parameter is `original`, or `_original` if unused."""
    return next(iter(signature(function).parameters), None) in ORIGINAL


def _require_original(name: str, function: Function) -> None:
    if not takes_original(function):
        why = "combines other rules" if name in COMPOSITE else "is not in this scope's protocol"
        raise ValueError(f"the rule {name} {why}: give it the first parameter `original`")


def adds_to(rules: Rules, name: str) -> bool:
    """Return whether a protocol has another version of a documented rule."""
    if name in COMPOSITE:
        return name in dict(rules.around)
    documented = getattr(RAFT if rules.is_raft else REFERENCE, name)
    return documented is not None and getattr(rules, name) is not documented


def _dropped_by(name: str, function: Function, rules: Rules) -> str:
    """Return a warning if a function hides what the protocol adds to a rule, or else ""."""
    if takes_original(function) or not adds_to(rules, name):
        return ""
    return (
        f"Your {name} drops what this scope's protocol adds to the documented {name}. To keep"
        " that, give your function the first parameter `original`, and call that."
    )


def target_modules() -> dict[str, ModuleType]:
    """Return the modules of `reference/target`, by their last names."""
    return {
        each.name: import_module(f"{target.__name__}.{each.name}")
        for each in iter_modules(target.__path__)
    }


def validate(own: Mapping[str, Function], originals: Mapping[str, Function]) -> None:
    """Raise unless each function replaces an original whose arguments it can take."""
    for name, function in own.items():
        if name not in originals:
            raise ValueError(unknown("rule", name, originals))
        needed = ["original"] if takes_original(function) else []
        needed += _required_parameters(originals[name])
        try:
            signature(function).bind(*needed)
        except TypeError:
            # Some callers also pass the parameters that have a default.
            has_more = len(signature(originals[name]).parameters) > len({*needed} - {"original"})
            needed += ["*rest"] if has_more else []
            raise TypeError(f"the rule {name} must take ({', '.join(needed)})") from None


def _required_parameters(function: Callable[..., object]) -> Collection[str]:
    return [
        name
        for name, each in signature(function).parameters.items()
        if each.default is each.empty and each.kind is each.POSITIONAL_OR_KEYWORD
    ]
