"""Imports the modules of `reference` so that slips in a rule cannot go unnoticed.

A rule that forgets its `return` raises, because its None could pass for False, or fail far away.
And `print` writes to standard error, because standard output may be JSON or a wire protocol.
Neither the rules nor the invariants in `spec` run from byte code that is older than their source.
"""

import ast
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import cache_from_source
from inspect import isgeneratorfunction, unwrap
from pathlib import Path
from types import CodeType, FunctionType, ModuleType, NoneType, UnionType
from typing import Any, Literal, TypeVar, Union, get_args, get_origin, get_type_hints

from malachi_model.checker.support.byte_code import is_newer_than_byte_code
from malachi_model.checker.support.rule_errors import NO_RESULT

PACKAGE = "malachi_model.reference."
SPEC = "malachi_model.spec."
_CACHE_IGNORES = ("sys",)  # the cache refuses the rule that prints, and so can name it
_BLOCKS = ("body", "orelse", "finalbody", "handlers", "cases")
REWRITES: dict[str, Callable[[ast.Module], ast.Module]] = {}
"""For each file whose code runs with hooks, the function that inserts them."""


def compile_file(tree: ast.Module, file: str) -> CodeType:
    """Compile the syntax of a file, with its hooks if it has any."""
    rewrite = REWRITES.get(file)
    return compile(rewrite(tree) if rewrite else tree, file, "exec", dont_inherit=True)


class RuleFinder:
    """Gives each module below `reference` a `RuleLoader`, and each below `spec` a `FreshLoader`."""

    @staticmethod
    def find_spec(
        name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return how to import a module of those two packages; None for any other module."""
        if not name.startswith((PACKAGE, SPEC)):
            return None
        spec = PathFinder.find_spec(name, path, target)
        if spec is None or not isinstance(spec.loader, SourceFileLoader):
            return None
        loader = RuleLoader if name.startswith(PACKAGE) else FreshLoader
        spec.loader = loader(name, spec.loader.path)
        return spec


class FreshLoader(SourceFileLoader):
    """Compiles a module again if its source was touched after its byte code was written."""

    def get_data(self, path: str) -> bytes:
        """Return the content of a file. Byte code that may be stale counts as missing."""
        if path == cache_from_source(self.path) and is_newer_than_byte_code(Path(self.path)):
            raise FileNotFoundError(path)
        return super().get_data(path)


class RuleLoader(FreshLoader):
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
        vars(module)["print"] = print_to_stderr


def print_to_stderr(*values: object, **options: Any) -> None:  # noqa: ANN401 - those of print
    """Print at once, and by default to standard error."""
    print(*values, **{"file": sys.stderr, "flush": True, **options})  # noqa: T201 - a rule's own


def functions_in(module: ModuleType) -> Iterator[FunctionType]:
    """Yield the functions and methods that are written in a module."""
    values = list(vars(module).values())
    for each in values.copy():
        if isinstance(each, type) and each.__module__ == module.__name__:
            # The compiler adds a function that computes the annotations.
            values += (it for name, it in vars(each).items() if not name.startswith("__annotate"))
    for function in filter(None, map(plain_function, values)):
        if function.__code__.co_filename == module.__file__:
            yield function


def plain_function(value: object) -> FunctionType | None:
    """Return a function without its decorators, or that of a property; None for other values."""
    inner = value.fget if isinstance(value, property) else value
    function = unwrap(inner) if callable(inner) and not isinstance(inner, type) else None
    return function if isinstance(function, FunctionType) else None


def _needs_result(function: FunctionType) -> bool:
    """Return whether a function's type forbids it to return None."""
    try:
        hint = get_type_hints(function).get("return", Any)
    except NameError:  # a type that only the type checker imports
        return False
    return not (isgeneratorfunction(function) or _allows_none(hint))


def _allows_none(hint: object) -> bool:
    """Return whether None is a value of a type."""
    if get_origin(hint) in {Union, UnionType, Literal}:
        return any(map(_allows_none, get_args(hint)))
    return isinstance(hint, TypeVar) or any(hint is it for it in (None, NoneType, Any, object))


def _guard_results(module: ModuleType) -> None:
    """Compile again each function that may return None against its type, so that it raises.

    Only the source decides which functions those are, because byte code differs between Pythons.
    A `match` is trusted to have a case for every value. So the unedited reference keeps its code,
    and its cached verdicts are the same in every process.
    """
    tree = ast.parse(Path(str(module.__file__)).read_bytes())
    suspects = {
        (node.name, _first_line(node)): node
        for node in _statements_in(tree.body, is_nested=True)
        if isinstance(node, ast.FunctionDef) and _may_return_none(node)
    }
    for function in list(functions_in(module)):
        old = function.__code__
        node = suspects.pop((old.co_name, old.co_firstlineno), None)
        if node is None or not _needs_result(function):
            continue
        node.body = [*map(_RequireResult().visit, node.body), _raising(node.body[-1])]
        compiled = compile_file(ast.fix_missing_locations(tree), old.co_filename)
        for code in codes_in(compiled):
            if (code.co_qualname, code.co_firstlineno) == (old.co_qualname, old.co_firstlineno):
                function.__code__ = code


def _may_return_none(function: ast.FunctionDef) -> bool:
    """Return whether a function has a `return` without a result, or may end without any."""
    statements = _statements_in(function.body, is_nested=False)
    return _reaches_end(function.body) or any(map(_returns_none, statements))


def _returns_none(statement: ast.AST) -> bool:
    match statement:
        case ast.Return(None | ast.Constant(None)):
            return True
        case _:
            return False


def _statements_in(body: Iterable[ast.AST], *, is_nested: bool) -> Iterator[ast.AST]:
    """Yield the statements of a block at any depth, and with `is_nested` those of its functions."""
    for statement in body:
        yield statement
        if is_nested or not isinstance(statement, ast.FunctionDef):
            for block in _BLOCKS:
                if inner := getattr(statement, block, None):
                    yield from _statements_in(inner, is_nested=is_nested)


def _reaches_end(body: Sequence[ast.stmt]) -> bool:
    """Return whether some statements may end with neither `return` nor `raise`."""
    match body[-1] if body else None:
        case ast.Return() | ast.Raise():
            return False
        case ast.If() as branch:
            return _reaches_end(branch.body) or _reaches_end(branch.orelse)
        case ast.Match() as choice:
            return any(_reaches_end(each.body) for each in choice.cases)
        case ast.While(ast.Constant(True), loop):
            return any(isinstance(it, ast.Break) for it in _statements_in(loop, is_nested=False))
        case ast.Try(tried, handlers, otherwise):
            return _reaches_end(otherwise or tried) or any(_reaches_end(it.body) for it in handlers)
        case _:
            return True


def _first_line(function: ast.FunctionDef) -> int:
    """Return the line at which a function begins, with its decorators."""
    return min([function.lineno, *(each.lineno for each in function.decorator_list)])


class _RequireResult(ast.NodeTransformer):
    """Replaces `return` and `return None` by a `raise`."""

    def visit_Return(self, node: ast.Return) -> ast.stmt:
        """Return the statement that takes the place of a `return`."""
        return _raising(node) if _returns_none(node) else node

    def visit_FunctionDef(self, node: ast.FunctionDef) -> ast.stmt:
        """Leave an inner function as it is: it has its own type."""
        return node


def _raising(place: ast.AST) -> ast.stmt:
    """Return the statement that reports a missing result, at the line of `place`."""
    error = ast.Call(ast.Name("TypeError", ast.Load()), [ast.Constant(NO_RESULT)], [])
    return ast.copy_location(ast.Raise(error), place)


def codes_in(code: CodeType) -> Iterator[CodeType]:
    """Yield some code, and that of all functions, classes and comprehensions inside it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from codes_in(constant)
