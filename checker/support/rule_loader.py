"""Imports the modules of `reference` so that two slips in a rule cannot go unnoticed.

A rule that forgets its `return` raises, because its None could pass for False, or fail far away.
And `print` writes to standard error, because standard output may be JSON or a wire protocol.
"""

import sys
from collections.abc import Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from inspect import CO_GENERATOR, unwrap
from opcode import opmap
from types import CodeType, FunctionType, ModuleType, NoneType, UnionType
from typing import Any, Literal, TypeVar, Union, get_args, get_origin, get_type_hints

from malachi_model.checker.support.rule_errors import NO_RESULT

PACKAGE = "malachi_model.reference."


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
        """Run the module. Only a function that can return None against its type is changed."""
        source = self.get_data(self.path)
        if b"print(" in source:
            vars(module)["print"] = _print_to_stderr
        super().exec_module(module)
        if suspects := [each for each in _functions(module) if _may_lack_result(each)]:
            _require_results(suspects, source, self.path)


def _print_to_stderr(*values: object, **options: Any) -> None:  # noqa: ANN401 - those of print
    """Print at once, and by default to standard error."""
    print(*values, **{"file": sys.stderr, "flush": True, **options})  # noqa: T201 - a rule's own


def _functions(module: ModuleType) -> Iterator[FunctionType]:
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


def _require_results(functions: Sequence[FunctionType], source: bytes, path: str) -> None:
    """Compile the functions again, so that they raise where they would return None."""
    import ast  # noqa: PLC0415 - rarely needed

    def raising(place: ast.AST) -> ast.stmt:
        error = ast.Call(ast.Name("TypeError", ast.Load()), [ast.Constant(NO_RESULT)], [])
        return ast.copy_location(ast.Raise(error), place)

    class Guard(ast.NodeTransformer):
        def visit_Return(self, node: ast.Return) -> ast.stmt:
            is_none = node.value is None or ast.unparse(node.value) == "None"
            return raising(node) if is_none else node

        def visit_FunctionDef(self, node: ast.FunctionDef) -> ast.stmt:
            return node  # a nested function has its own type

    tree, by_line = ast.parse(source), {each.__code__.co_firstlineno: each for each in functions}
    for node in ast.walk(tree):
        if not isinstance(node, ast.FunctionDef):
            continue
        if min(each.lineno for each in (node, *node.decorator_list)) in by_line:
            node.body = [*map(Guard().visit, node.body), raising(node.body[-1])]
    for code in _nested_code(compile(ast.fix_missing_locations(tree), path, "exec")):
        function = by_line.get(code.co_firstlineno)
        if function is not None and function.__code__.co_qualname == code.co_qualname:
            function.__code__ = code


def _nested_code(code: CodeType) -> Iterator[CodeType]:
    """Yield the code of all functions and classes in a piece of code."""
    for each in code.co_consts:
        if isinstance(each, CodeType):
            yield each
            yield from _nested_code(each)
