"""Finds the lines of the machine that read the clock, or keep something in a global variable.

A search runs an action once for the same values, and repeats only a sample of those runs. So it
would rarely notice such a line, and a clock may not even move between two runs. The source shows
the usual forms, also in a branch that few runs take.
"""

import ast
import inspect
import sys
import time
from collections.abc import Iterable, Iterator, Mapping
from datetime import date
from functools import cache
from types import ModuleType

from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.errors import RuleError
from malachi_model.reference import machine

CLOCKS = tuple(
    getattr(time, f"{name}{unit}")
    for name in ("time", "monotonic", "perf_counter", "process_time")
    for unit in ("", "_ns")
)
OF_DATES = ("now", "utcnow", "today")
CHANGING = ("append", "extend", "insert", "pop")
"""The methods that change a list anew with each call."""


@cache
def first_hidden_state() -> RuleError | None:
    """Return an error at the machine's first such line, or None if there is none."""
    names = sorted(name for name in sys.modules if name.startswith(f"{machine.__name__}."))
    return hidden_state_in(sys.modules[name] for name in names)


def hidden_state_in(modules: Iterable[ModuleType]) -> RuleError | None:
    """Return an error at the first such line of some modules, or None if there is none."""
    return next((error for module in modules for error in _errors_in(module)), None)


def _errors_in(module: ModuleType) -> Iterator[RuleError]:
    try:
        tree = ast.parse(inspect.getsource(module))
    except OSError:
        return
    path = path_in_model(inspect.getfile(module)) or inspect.getfile(module)
    for function in _functions_in(tree.body):
        nodes = list(ast.walk(function))
        visible = _globals_among(nodes, vars(module))
        for node in nodes:
            if isinstance(node, ast.expr | ast.stmt) and (said := _complaint(node, visible)):
                yield RuleError(f"{function.name} {said}", path, node.lineno, function.name)


def _functions_in(body: list[ast.stmt]) -> Iterator[ast.FunctionDef]:
    for statement in body:
        if isinstance(statement, ast.FunctionDef):
            yield statement
        elif isinstance(statement, ast.ClassDef):
            yield from _functions_in(statement.body)


def _globals_among(nodes: list[ast.AST], namespace: Mapping[str, object]) -> dict[str, object]:
    """Return the global variables that no local one of a function hides."""
    local = {it.id for it in nodes if isinstance(it, ast.Name) and isinstance(it.ctx, ast.Store)}
    local |= {it.arg for it in nodes if isinstance(it, ast.arg)}
    local -= {name for it in nodes if isinstance(it, ast.Global) for name in it.names}
    return {name: value for name, value in namespace.items() if name not in local}


def _complaint(node: ast.AST, visible: Mapping[str, object]) -> str | None:
    if isinstance(node, ast.Call) and _is_clock(node.func, visible):
        return "reads the clock: make the timer an action, which may then happen at any moment"
    match node:
        case (
            ast.Name(name, ast.Store())
            | ast.AugAssign(ast.Subscript(ast.Name(name)) | ast.Attribute(ast.Name(name)))
            | ast.Call(ast.Name("next"), [ast.Name(name), *_])
        ):
            is_changed = name in visible
        case ast.Call(ast.Attribute(ast.Name(name), method)):
            is_changed = method in CHANGING and isinstance(visible.get(name), list)
        case _:
            return None
    return f"changes the global variable {name}: make it a field of State" if is_changed else None


def _is_clock(called: ast.expr, visible: Mapping[str, object]) -> bool:
    if isinstance(called, ast.Attribute) and called.attr in OF_DATES:
        owner = _value_of(called.value, visible)
        return isinstance(owner, type) and issubclass(owner, date)
    function = _value_of(called, visible)
    return any(function is clock for clock in CLOCKS)


def _value_of(node: ast.expr, visible: Mapping[str, object]) -> object:
    """Return what a dotted name stands for, if it begins with a global or a module."""
    match node:
        case ast.Name(name):
            return visible.get(name, sys.modules.get(name))
        case ast.Attribute(owner, name) if inspect.ismodule(found := _value_of(owner, visible)):
            return getattr(found, name, None)
        case _:
            return None
