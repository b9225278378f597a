"""Imports the modules of `reference` so that two slips in a rule cannot go unnoticed.

A rule that forgets its `return` raises, because its None could pass for False, or fail far away.
And `print` writes to standard error, because standard output may be JSON or a wire protocol.
"""

import ast
import sys
import tokenize
from collections.abc import Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from inspect import CO_GENERATOR, getblock, unwrap
from opcode import opmap
from pathlib import Path
from types import CodeType, FunctionType, ModuleType, NoneType, UnionType
from typing import Any, Literal, TypeVar, Union, get_args, get_origin, get_type_hints

from malachi_model.checker.support.rule_errors import NO_RESULT

PACKAGE = "malachi_model.reference."
_CACHE_IGNORES = ("sys",)  # the cache refuses the rule that prints, and so can name it


class RuleFinder:
    """Gives each module below `reference` a `RuleLoader`."""

    @staticmethod
    def find_spec(
        name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return how to import a module of the reference; None for any other module."""
        spec = PathFinder.find_spec(name, path, target) if name.startswith(PACKAGE) else None
        if spec is None or not isinstance(spec.loader, SourceFileLoader):
            return None
        spec.loader = RuleLoader(name, spec.loader.path)
        return spec


class RuleLoader(SourceFileLoader):
    """Runs a module of the reference, and then guards its functions."""

    def exec_module(self, module: ModuleType) -> None:
        """Run the module; what it prints meanwhile goes to standard error too."""
        _redirect_print(module)
        super().exec_module(module)
        _guard_results(module)


def guard_reference() -> None:
    """Guard the modules of the reference: those that are imported, and those that will be."""
    sys.meta_path.insert(0, RuleFinder)
    for name, module in list(sys.modules.items()):
        if name.startswith(PACKAGE) and module.__file__:
            _redirect_print(module)
            _guard_results(module)


def _redirect_print(module: ModuleType) -> None:
    """Give a module that prints its own `print`."""
    if b"print(" in Path(str(module.__file__)).read_bytes():
        vars(module)["print"] = _print_to_stderr


def _print_to_stderr(*values: object, **options: Any) -> None:  # noqa: ANN401 - those of print
    """Print at once, and by default to standard error."""
    print(*values, **{"file": sys.stderr, "flush": True, **options})  # noqa: T201 - a rule's own


def functions_in(module: ModuleType) -> Iterator[FunctionType]:
    """Yield the functions and methods that are written in a module."""
    values = list(vars(module).values())
    for each in values.copy():
        if isinstance(each, type) and each.__module__ == module.__name__:
            values += vars(each).values()
    for each in values:
        inner = each.fget if isinstance(each, property) else each
        function = unwrap(inner) if callable(inner) and not isinstance(inner, type) else None
        if isinstance(function, FunctionType) and function.__code__.co_filename == module.__file__:
            yield function


def _may_lack_result(function: FunctionType) -> bool:
    """Return whether a function has a way to return None, although its type forbids that."""
    code = function.__code__
    if code.co_flags & CO_GENERATOR or None not in code.co_consts:
        return False
    none = code.co_consts.index(None) % 256
    returns = [bytes((opmap["LOAD_CONST"], none, opmap["RETURN_VALUE"]))]
    if "RETURN_CONST" in opmap:  # Python 3.12 and 3.13
        returns.append(bytes((opmap["RETURN_CONST"], none)))
    if not any(each in code.co_code for each in returns):
        return False
    try:
        return not _allows_none(get_type_hints(function).get("return", Any))
    except NameError:  # a type that only the type checker imports
        return False


def _allows_none(hint: object) -> bool:
    """Return whether None is a value of a type."""
    if get_origin(hint) in {Union, UnionType, Literal}:
        return any(map(_allows_none, get_args(hint)))
    return isinstance(hint, TypeVar) or any(hint is it for it in (None, NoneType, Any, object))


def _guard_results(module: ModuleType) -> None:
    """Compile again each function that may return None against its type, so that it raises.

    A `match` is trusted to have a case for every value. So the unedited reference keeps its code,
    and its cached verdicts are the same in every process.
    """
    for function in filter(_may_lack_result, list(functions_in(module))):
        old = function.__code__
        tree = _parse_definition(old)
        nodes = (each for each in ast.walk(tree) if isinstance(each, ast.FunctionDef))
        node = next((each for each in nodes if _first_line(each) == old.co_firstlineno), None)
        if node is None:
            continue
        guard = _RequireResult()
        body = list(map(guard.visit, node.body))
        if not (guard.has_replaced or _reaches_end(body)):
            continue
        node.body = [*body, _raising(body[-1])]
        compiled = compile(ast.fix_missing_locations(tree), old.co_filename, "exec")
        for code in _nested_code(compiled):
            if (code.co_qualname, code.co_firstlineno) == (old.co_qualname, old.co_firstlineno):
                function.__code__ = code


def _reaches_end(body: Sequence[ast.stmt]) -> bool:
    """Return whether some statements may end with neither `return` nor `raise`."""
    match body[-1] if body else None:
        case ast.Return() | ast.Raise():
            return False
        case ast.If() as branch:
            return _reaches_end(branch.body) or _reaches_end(branch.orelse)
        case ast.Match() as choice:
            return any(_reaches_end(each.body) for each in choice.cases)
        case _:
            return True


def _parse_definition(code: CodeType) -> ast.Module:
    """Parse the source of a function; for a method or an inner function, that of its module."""
    with tokenize.open(code.co_filename) as file:
        lines = file.readlines()
    before = code.co_firstlineno - 1
    if before >= len(lines) or lines[before][0].isspace():
        return ast.parse("".join(lines))
    return ast.parse("\n" * before + "".join(getblock(lines[before:])))


def _first_line(function: ast.FunctionDef) -> int:
    """Return the line at which a function begins, with its decorators."""
    return min([function.lineno, *(each.lineno for each in function.decorator_list)])


class _RequireResult(ast.NodeTransformer):
    """Replaces `return` and `return None` by a `raise`."""

    has_replaced = False

    def visit_Return(self, node: ast.Return) -> ast.stmt:
        """Return the statement that takes the place of a `return`."""
        is_none = node.value is None or ast.unparse(node.value) == "None"
        self.has_replaced |= is_none
        return _raising(node) if is_none else node

    def visit_FunctionDef(self, node: ast.FunctionDef) -> ast.stmt:
        """Leave an inner function as it is: it has its own type."""
        return node


def _raising(place: ast.AST) -> ast.stmt:
    """Return the statement that reports a missing result, at the line of `place`."""
    error = ast.Call(ast.Name("TypeError", ast.Load()), [ast.Constant(NO_RESULT)], [])
    return ast.copy_location(ast.Raise(error), place)


def _nested_code(code: CodeType) -> Iterator[CodeType]:
    """Yield the code of all functions and classes in a piece of code."""
    for each in code.co_consts:
        if isinstance(each, CodeType):
            yield each
            yield from _nested_code(each)
