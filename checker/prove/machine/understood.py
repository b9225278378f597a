"""Finds the lines that could tell a stand-in from a real value, without the stand-in noticing.

`end + 0.5` calls a method of the unknown number, which raises a doubt. But `type(end) is int` and
`sys.getsizeof(batch)` call none, and just get a wrong answer. Python has no end of such things. So
this module lists what is known to ask a value only through its methods, and doubts the rest.
"""

import ast
import builtins
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from io import IOBase
from logging import Logger, LoggerAdapter
from types import ModuleType
from typing import Any

from malachi_model.checker.machine.user_code.user_sources import syntax_of
from malachi_model.checker.prove.machine.askers import line_of
from malachi_model.checker.prove.machine.plain_keys import UNRESOLVED, doubt_of_key, taken_apart
from malachi_model.checker.prove.machine.subject import Subject, is_own
from malachi_model.checker.support.values import values_in
from malachi_model.checker.versions.observing.output import is_output, output_call_in

BUILTINS = {
    *("abs", "all", "any", "bin", "bool", "bytearray", "bytes", "callable", "chr", "classmethod"),
    *("dict", "divmod", "enumerate", "filter", "float", "format", "frozenset", "getattr"),
    *("hasattr", "hex", "int", "isinstance", "issubclass", "iter", "len", "list", "map"),
    *("max", "min", "next", "object", "ord", "print", "property", "range", "repr", "reversed"),
    *("round", "set", "slice", "sorted", "staticmethod", "str", "sum", "super", "tuple", "zip"),
}
LIBRARIES = {
    *("abc", "bisect", "collections", "contextlib", "copy", "dataclasses", "enum", "functools"),
    *("hashlib", "heapq", "itertools", "math", "operator", "re", "struct", "typing"),
    *("json", "logging", "pprint", "string", "textwrap", "types", "zlib"),
}
OURS = ("malachi_model.reference.", "malachi_model.spec.", "malachi_model.checker.prove.machine.")
"""The last has the functions that count records in the place of `len` and `enumerate`."""
IDENTITY = ("is_", "is_not")
"""The functions of `operator` that stand for `is`."""
SPECIAL = ("__name__", "__main__", "__init__", "__post_init__", "__doc__", "__all__")
"""The special names that reveal nothing."""
OF_STAND_INS = (TypeError, AttributeError)
"""What Python raises if it does not accept a stand-in."""


_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda)
_NAMESPACES = (ModuleType, type, Logger, LoggerAdapter, IOBase)


def doubts_in(subject: Subject, *, is_start_unknown: bool) -> dict[str, str]:
    """Return the lines of the subject that are not understood, each with what it does."""
    found: dict[str, str] = {}
    for module in (*subject.own, *subject.reference):
        reader = _Reader(module, checks_keys=is_start_unknown)
        for node, doubt in reader.doubts_in(syntax_of(module), {}, is_inside=False):
            found.setdefault(line_of(str(module.__file__), getattr(node, "lineno", 1)), doubt)
    return found


class _Reader:
    """Reads one module. In each method, `local` has what a function has imported or assigned."""

    def __init__(self, module: ModuleType, *, checks_keys: bool) -> None:
        self._globals = {**vars(builtins), **vars(module)}
        self._is_own = is_own(module.__name__)
        self._checks_keys = checks_keys
        self._taken_apart = taken_apart(syntax_of(module)) if self._is_own else set()
        self._harmless: set[ast.AST] = set()
        """The nodes whose parent makes only a harmless use of them."""

    def doubts_in(
        self, node: ast.AST, local: dict[str, object], *, is_inside: bool
    ) -> Iterator[tuple[ast.AST, str]]:
        """Yield the doubts of a node and its parts. `is_inside` is true within a function."""
        if self._is_output(node, local):
            return
        if isinstance(node, _FUNCTIONS):
            local, is_inside = {**local, **_locals_of(node)}, True
        self._harmless.update(self._harmless_parts(node, local, is_inside=is_inside))
        if node not in self._harmless:
            doubt = self._doubt_of_name(node, local)
            if not doubt and is_inside:
                doubt = self._doubt_of_catching(node, local)
            if not doubt and self._is_own:
                doubt = self._doubt_of_own(node, local, is_inside=is_inside)
            if doubt:
                yield node, doubt
        for part in _parts_that_run(node):
            yield from self.doubts_in(part, local, is_inside=is_inside)

    def _is_output(self, node: ast.AST, local: dict[str, object]) -> bool:
        """Whether a node is a statement that only prints or logs. The cases leave those out."""
        call = output_call_in(node)
        return call is not None and is_output(self._value_of(call.func, local))

    def _value_of(self, node: ast.AST | None, local: dict[str, object]) -> Any:  # noqa: ANN401 - any value
        """Return what a constant, a global name, or a member of a module or a class stands for."""
        match node:
            case ast.Constant(value):
                return value
            case ast.Name(name):
                return local.get(name, self._globals.get(name, UNRESOLVED))
            case ast.Attribute(owner, name):
                holder = self._value_of(owner, local)
                is_namespace = isinstance(holder, _NAMESPACES)
                return getattr(holder, name, UNRESOLVED) if is_namespace else UNRESOLVED
            case _:
                return UNRESOLVED

    def _harmless_parts(
        self, node: ast.AST, local: dict[str, object], *, is_inside: bool
    ) -> Iterator[ast.AST]:
        match node:
            case ast.Attribute(ast.Call(ast.Name("type") as function), "__name__"):
                yield function  # a stand-in has the name of what it stands for
            case ast.Attribute(owner) if not is_inside or isinstance(
                self._value_of(owner, local), ModuleType
            ):
                yield owner
            case ast.Call(function) if not is_inside:
                # It has run before the search. Its result is judged where a function uses it.
                if getattr(function, "id", "") not in {"exec", "eval", "setattr", "vars"}:
                    yield function
            case ast.Subscript(ast.Attribute() as table) if not is_inside:
                yield table
            case ast.Expr(ast.Constant() as docstring):
                yield docstring
            case _:
                return

    def _doubt_of_name(self, node: ast.AST, local: dict[str, object]) -> str:
        match node:
            case ast.Attribute(_, name) if name.startswith("__") and name not in SPECIAL:
                is_understood = False
            case ast.Attribute(ast.Name("int" | "tuple"), name):
                is_understood = name == "from_bytes"  # the others bypass a stand-in's methods
            case ast.Name(ctx=ast.Load()) | ast.Attribute(ctx=ast.Load()):
                is_understood = _is_understood(self._value_of(node, local))
            case _:
                return ""
        if is_understood:
            return ""
        advice = ": use `isinstance`" * (ast.unparse(node) == "type")
        return f"uses `{ast.unparse(node)}`, which may tell unknown values from real ones{advice}"

    def _doubt_of_catching(self, node: ast.AST, local: dict[str, object]) -> str:
        caught: Iterable[ast.expr | None]
        match node:
            case ast.ExceptHandler(body=[*before, ast.Raise(None)]) if all(
                self._is_output(it, local) for it in before
            ):
                return ""
            case ast.ExceptHandler(ast.Tuple(kinds)):
                caught = kinds
            case ast.ExceptHandler(kind):
                caught = [kind]
            case ast.Try(finalbody=last):
                parts = (part for statement in last for part in ast.walk(statement))
                leaving = ast.Return | ast.Break | ast.Continue | ast.Raise
                caught = [None for part in parts if isinstance(part, leaving)]
            case ast.With(items):
                caught = [it for item in items for it in self._caught_by(item.context_expr, local)]
            case _:
                return ""
        if all(_is_narrow(self._value_of(kind, local)) for kind in caught):
            return ""
        return "may catch the TypeError or AttributeError of an unknown value: catch less"

    def _caught_by(self, manager: ast.expr, local: dict[str, object]) -> Iterable[ast.expr | None]:
        if isinstance(manager, ast.Call) and self._value_of(manager.func, local) is suppress:
            return manager.args
        return [None]

    def _doubt_of_own(self, node: ast.AST, local: dict[str, object], *, is_inside: bool) -> str:
        """Return a doubt of something that the reference does only in reviewed ways."""
        value_of = partial(self._value_of, local=local)
        match node:
            case ast.Constant(str(text)) if "__" in text and text not in SPECIAL:
                return f"names `{text}`, which may tell unknown values from real ones"
            case ast.Attribute(owner, _, ast.Store()) if value_of(owner) is not UNRESOLVED:
                return f"assigns to `{ast.unparse(node)}`, and so may change reviewed code"
            case ast.Compare(first, operators, others) if is_inside:
                for operator, *sides in zip(operators, [first, *others], others, strict=False):
                    is_unique = (_is_unique(side, value_of(side)) for side in sides)
                    if isinstance(operator, ast.Is | ast.IsNot) and not any(is_unique):
                        return "compares with `is`, which is wrong for unknown numbers: use `==`"
            case ast.Call(ast.Name("getattr" | "hasattr"), [_, name, *_]):
                if value_of(name) is UNRESOLVED:
                    return "computes the name of an attribute, which may be a stand-in's own"
            case _:
                pass
        is_key = self._checks_keys and node not in self._taken_apart
        return doubt_of_key(node, value_of, is_inside=is_inside) if is_key else ""


def _parts_that_run(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the children of a node, apart from annotations and a file's main program."""
    match node:
        case ast.If(ast.Compare(ast.Name("__name__"), [ast.Eq()]), _, others):
            yield from others
        case _:
            hints = getattr(node, "annotation", None), getattr(node, "returns", None)
            for part in ast.iter_child_nodes(node):
                if part not in hints and not isinstance(part, ast.expr_context):
                    yield part


def _locals_of(function: ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda) -> dict[str, object]:
    """Return a function's own names. The others may be global, and so are judged as that."""
    found: dict[str, object] = {}
    for node in ast.walk(function):
        match node:
            case ast.arg(name) | ast.Name(name, ast.Store()):
                found.setdefault(name, UNRESOLVED)
            case ast.Import(aliases):
                for alias in aliases:
                    name = alias.name if alias.asname else alias.name.partition(".")[0]
                    found[alias.asname or name] = _imported(name)
            case ast.ImportFrom(source, aliases):
                for alias in aliases:
                    module = _imported(source or "")
                    found[alias.asname or alias.name] = getattr(module, alias.name, module)
            case _:
                pass
    return found


def _imported(name: str) -> object:
    """Return a module that a function imports. One that is not loaded yet cannot be judged."""
    return sys.modules.get(name, ModuleType(name))


def _is_understood(value: Any) -> bool:  # noqa: ANN401 - any value
    """Whether a global, and each value in it, reaches a stand-in only through its methods."""
    if value is UNRESOLVED or isinstance(value, int | float | str | bytes | range | None):
        return True
    if isinstance(value, IOBase) or is_output(value):
        return True
    if isinstance(value, partial):
        return _is_understood((value.func, value.args, value.keywords))
    if isinstance(value, ModuleType):  # handed on as a whole, so that any member may be used
        return False
    if not callable(value):
        return _is_understood(type(value)) and all(map(_is_understood, values_in(value)))
    return _is_known_callable(value)


def _is_known_callable(value: object) -> bool:
    if isinstance(value, type) and issubclass(value, BaseException):
        return True
    owner = getattr(value, "__objclass__", None)  # as for `int.bit_length`
    home, name = getattr(value, "__module__", None), getattr(value, "__name__", "")
    if owner is not None or home is None:
        return owner not in {int, tuple, object, type}
    if home == "builtins":
        return name in BUILTINS or name in {"NotImplementedType", "ellipsis", "mappingproxy"}
    is_listed = home.partition(".")[0].lstrip("_") in LIBRARIES and name not in IDENTITY
    return is_listed or home.startswith(OURS) or is_own(home)


def _is_narrow(kind: object) -> bool:
    """Whether a class of exceptions leaves out those that only a stand-in may cause."""
    return isinstance(kind, type) and not any(issubclass(it, kind) for it in OF_STAND_INS)


def _is_unique(node: ast.expr, value: object) -> bool:
    """Whether one side of `is` is surely neither a number nor a batch."""
    if isinstance(node, ast.Attribute) and node.attr == "action":
        return True
    return value is not UNRESOLVED and type(value) not in {int, tuple}
