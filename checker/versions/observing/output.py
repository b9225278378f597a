"""Recognises the statements that only print or log, and so cannot change a verdict."""

import ast
import logging
import sys
import warnings
from collections.abc import Collection

from malachi_model.checker.support.rule_loader import print_to_stderr
from malachi_model.checker.versions.definitions import is_docstring
from malachi_model.checker.versions.patching import OBSERVER

LEVELS = ("debug", "info", "warning", "warn", "error", "exception", "critical", "log")
NAMES = frozenset({"print", "pprint", "pp", "write", "flush", *LEVELS})
STREAMS = frozenset({"sys.stdout", "sys.stderr", "stdout", "stderr"})
WORDING = frozenset(
    {
        *("abs", "all", "any", "bool", "dict", "enumerate", "frozenset", "getattr", "hex", "id"),
        *("int", "isinstance", "len", "list", "max", "min", "range", "repr", "reversed", "round"),
        *("set", "sorted", "str", "sum", "tuple", "type", "zip"),
        *("count", "decode", "format", "get", "items", "join", "keys", "lower", "upper", "values"),
        *("asdict", "_asdict", "copies", "dumps", "getLogger", "listed_records", "pformat"),
        *("isoformat", "monotonic", "now", "perf_counter", "strftime", "time"),
    }
)
"""The functions and methods that such a statement may call for its text. They change nothing."""


def output_call_in(statement: ast.AST, helpers: Collection[str] = ()) -> ast.Call | None:
    """Return the call of a statement that does nothing else, provided that it `is_output`.

    Its arguments may also call some `helpers`.
    """
    match statement:
        case ast.Expr(ast.Call(function, arguments, keywords) as call) if _name_of(call) in NAMES:
            streams = [it.value for it in keywords if it.arg in {"file", "stream", None}]
            streams += arguments[1:2] if _name_of(call) in {"pprint", "pp"} else ()
            is_idle = all(_has_no_effect(it, helpers) for it in (function, *arguments, *keywords))
            return call if is_idle and STREAMS.issuperset(map(ast.unparse, streams)) else None
        case _:
            return None


def helpers_in(file: ast.Module) -> set[str]:
    """Return the functions of a file that only return an expression without an effect."""
    found: set[str] = set()
    for function in (it for it in file.body if isinstance(it, ast.FunctionDef)):
        body = [it for it in function.body if not (is_docstring(it) or _is_probe(it))]
        is_plain = [*map(type, body)] == [ast.Return] and not function.decorator_list
        if is_plain and _has_no_effect(body[0], found):
            found.add(function.name)
    return found


def is_output(function: object) -> bool:
    """Return whether a callable prints, or writes to a log or to a standard stream."""
    owner = getattr(function, "__self__", None)
    if isinstance(owner, logging.Logger | logging.LoggerAdapter):
        return True
    if owner is sys.stdout or owner is sys.stderr:
        return True
    is_of_library = getattr(function, "__module__", "") in {"logging", "pprint"}
    return is_of_library or any(function is it for it in (print, print_to_stderr, warnings.warn))


def is_hook(call: ast.Call) -> bool:
    """Return whether a call is to the observer, or is one of the `probes`."""
    match call.func:
        case ast.Attribute(ast.Name(name)):
            return name == OBSERVER
        case ast.Attribute(ast.Constant(), method):
            return method in {"add", "decide", "watch"}
        case _:
            return False


def _is_probe(statement: ast.stmt) -> bool:
    value = statement.value if isinstance(statement, ast.Expr) else None
    return isinstance(value, ast.Call) and is_hook(value)


def _name_of(call: ast.Call) -> str:
    return str(getattr(call.func, "id", None) or getattr(call.func, "attr", ""))


def _has_no_effect(code: ast.AST, helpers: Collection[str]) -> bool:
    for node in ast.walk(code):
        if isinstance(node, ast.NamedExpr | ast.Yield | ast.YieldFrom | ast.Await):
            return False
        if isinstance(node, ast.Call):
            is_helper = isinstance(node.func, ast.Name) and node.func.id in helpers
            if not (is_helper or is_hook(node) or _name_of(node) in WORDING):
                return False
    return True
