"""Tells whether a call reads a clock or a source of randomness.

Every library gets those from a few functions of the interpreter. So a call of a library that is not
known to be pure runs under a profiler, which sees `uuid4` end in `urandom`.
"""

import sys
from collections.abc import Callable
from datetime import date
from random import Random
from types import BuiltinFunctionType, FrameType, ModuleType
from typing import Any

from malachi_model.checker.support.rule_errors import PACKAGE
from malachi_model.checker.versions.tracing import tracing_builtins

CLOCK = (
    "reads the clock: make the timer an action, which may then happen at any moment."
    " If it only measures a duration, log the time before and after instead,"
    " as in `print(time.time())`"
)
CHOICE = "make the choice an argument, and list its values, so that the search tries each"
CHANCE = f"calls `random`: {CHOICE}"
PURE = frozenset(
    {
        *("abc", "bisect", "builtins", "collections", "contextlib", "copy", "dataclasses", "enum"),
        *("functools", "heapq", "itertools", "math", "operator", "re", "typing"),
        *("malachi_model", "malachi_own"),
    }
)
"""The packages whose calls need no profiler."""
UNSEEN = ("importlib.", "logging.", "warnings.", "_py_warnings.", "weakref.", f"{PACKAGE}checker.")
"""These read the clock, but not for the call's result. The checker's timer may interrupt any call,
and so may the garbage collector."""
OF_SYSTEM = {"urandom": CHANCE, "getrandom": CHANCE, "getpid": CHANCE, "times": CLOCK}
OF_DATES = frozenset({"now", "utcnow", "today"})
SEEDING = frozenset({"__init__", "seed", "getstate", "setstate"})


def home_of(function: object) -> str:
    """Return the module that implements a callable."""
    if type(function) is BuiltinFunctionType:
        owner = function.__self__
        if isinstance(owner, ModuleType):
            return owner.__name__
        return (owner if isinstance(owner, type) else type(owner)).__module__
    return str(getattr(function, "__module__", None) or type(function).__module__)


def package_of(function: object) -> str:
    """Return the top package of a callable. A part that is written in C counts as its package."""
    return home_of(function).partition(".")[0].lstrip("_")


def source_in(function: object) -> str:
    """Return the complaint about a callable that is itself such a source, or ""."""
    name, owner = getattr(function, "__name__", ""), getattr(function, "__self__", None)
    home = home_of(function)
    if isinstance(owner, Random) or home.startswith(("numpy.random", "_uuid")):
        return "" if name in SEEDING or isinstance(function, type) else CHANCE
    if home == "time" or (name in OF_DATES and isinstance(owner, type) and issubclass(owner, date)):
        return CLOCK
    return OF_SYSTEM.get(name, "") if home in {"posix", "nt"} else ""


def profiled(function: Callable[..., Any], refuse: Callable[[str], None]) -> Callable[..., Any]:
    """Return a function that does the same, and then calls `refuse` if it has used a source."""

    def call(*arguments: object, **named: object) -> object:
        found = [source_in(function)]
        top = sys._getframe()  # noqa: SLF001 - documented

        def note(frame: FrameType, _event: str, builtin: object) -> None:
            if (said := source_in(builtin)) and not _is_unseen(frame, top):
                found.append(said)

        with tracing_builtins(note):
            result = function(*arguments, **named)
        if said := next(filter(None, found), ""):
            refuse(said)
        return result

    return call


def _is_unseen(frame: FrameType | None, top: FrameType) -> bool:
    while frame is not None and frame is not top:
        module = f"{frame.f_globals.get('__name__')}."
        if module.startswith(UNSEEN) or frame.f_code.co_name == "__del__":
            return True
        frame = frame.f_back
    return False
