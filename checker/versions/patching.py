"""Patches the loaded rules for a while, and clears the caches that would hide the patch.

Mutants, coverage probes and the replay of a failure on the old code all change a function in place,
because other modules have imported it by name:

    with patched(code_patches({record_seal: mutated_code})):
        ...

A cache gets in the way twice. A result from before the block keeps the patched code from running,
and a result from inside the block outlives the patch. Either makes an outcome depend on what the
process did earlier. So `patched` clears the caches both on entry and on exit.

The caches in `reference` are found by looking, since it cannot import the checker. Any other cache
that holds results of the rules across a patch has to call `register_cache`.
"""

import sys
import warnings
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from operator import methodcaller
from types import CodeType, FunctionType, ModuleType
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

OBSERVER = "__observer__"
"""The global variable in which a user's file has its observer."""
RULES = ("malachi_model.reference",)
_CACHE_IGNORES = ("clear_caches", "_REGISTRY", "warnings")  # they change no result
_CACHE_CLEAR = methodcaller("cache_clear")
_REGISTRY: WeakKeyDictionary[Any, Callable[[Any], object]] = WeakKeyDictionary()
"""Each registered cache that is still alive, with the function that clears it."""


def register_cache[Cache](cache: Cache, clear: Callable[[Cache], object] | None = None) -> None:
    """Have a cache cleared around every patch, by `clear(cache)` or else by its `cache_clear`."""
    _REGISTRY[cache] = clear or _CACHE_CLEAR


def clear_caches(packages: Iterable[str] = RULES, also: Iterable[object] = ()) -> None:
    """Clear the registered caches, the cached functions of some packages, and those in `also`."""
    for cache, clear in list(_REGISTRY.items()):
        clear(cache)
    for function in (*_cached_functions_in(packages), *also):
        _CACHE_CLEAR(function)


def _cached_functions_in(packages: Iterable[str]) -> Iterator[object]:
    """Yield the globals with a `cache_clear`, in the loaded modules of some packages."""
    prefixes = tuple(f"{package}." for package in packages)
    for name in list(sys.modules):
        if name.startswith(prefixes):
            # A module whose import is blocked is None, and has no globals.
            values = list(getattr(sys.modules[name], "__dict__", {}).values())
            for value in filter(callable, values):
                if not isinstance(value, type) and hasattr(value, "cache_clear"):
                    yield value


class Patch(NamedTuple):
    """A new value for one attribute of a function, a class or a module."""

    owner: object
    attribute: str
    value: object


def code_patches(codes: Mapping[FunctionType, CodeType]) -> list[Patch]:
    """Return the patches that let some functions run other code."""
    return [Patch(function, "__code__", code) for function, code in codes.items()]


@contextmanager
def patched(patches: Iterable[Patch], packages: tuple[str, ...] = RULES) -> Iterator[None]:
    """Apply some patches within the block, with the caches cleared before and after it.

    Each patch is applied before the next is read. `packages` is passed to `clear_caches`.
    """
    try:
        with replaced(patches):
            clear_caches(packages)
            yield
    finally:
        clear_caches(packages)


@contextmanager
def replaced(patches: Iterable[Patch]) -> Iterator[None]:
    """Apply some patches within the block, and leave the caches as they are."""
    with ExitStack() as undo:
        for owner, attribute, value in patches:
            # What a class has inherited must not become its own.
            if attribute in vars(owner) if isinstance(owner, type) else hasattr(owner, attribute):
                undo.callback(assign, owner, attribute, getattr(owner, attribute))
            else:
                undo.callback(_remove, owner, attribute)
            assign(owner, attribute, value)
        yield


def assign(owner: object, attribute: str, value: object) -> None:
    """Set an attribute, also if that turns a function into a generator or back."""
    # Python warns of that, because the function then returns another kind of value.
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        setattr(owner, attribute, value)
    _tell_observer(owner)


def _remove(owner: object, attribute: str) -> None:
    delattr(owner, attribute)
    _tell_observer(owner)


def _tell_observer(owner: object) -> None:
    """Keep a patch of a user's file from counting as a change that the file itself has made."""
    if isinstance(owner, ModuleType) and (observer := vars(owner).get(OBSERVER)):
        observer.start_again()
