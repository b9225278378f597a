"""Finds large constants in the roles that the proof has not tested.

The proof keeps some collections short. A role that acts otherwise past the 1,000th segment would
pass unnoticed. So each large constant in a role must have been compared with an unknown integer.
"""

import ast
import sys
from collections.abc import Collection, Iterator
from functools import cache
from inspect import getsource, isclass, isfunction, unwrap
from types import CodeType, FunctionType, ModuleType

from malachi_model.checker.prove.target.lazy import FEW
from malachi_model.checker.versions.definitions import definitions
from malachi_model.reference import target
from malachi_model.reference.target import ring


def modules_in(package: ModuleType) -> list[ModuleType]:
    """Return the loaded modules of a package."""
    prefix = f"{package.__name__}."
    return [module for name, module in sorted(sys.modules.items()) if name.startswith(prefix)]


@cache
def string_keys() -> tuple[object, ...]:
    """Return the strings in the tables of the roles, among which any string may be looked up."""
    tables = (
        node.keys if isinstance(node, ast.Dict) else node.elts
        for module in modules_in(target)
        for node in ast.walk(ast.parse(getsource(module)))
        if isinstance(node, ast.Dict | ast.Set)
    )
    keys = (key.value for table in tables for key in table if isinstance(key, ast.Constant))
    return tuple(dict.fromkeys(key for key in keys if isinstance(key, str | bytes)))


def untested_constants(compared: Collection[int], skipped: Collection[str] = ()) -> list[str]:
    """Describe each constant that may be a limit beyond the proof, outside `skipped`."""
    # `x < 100` and `x >= 100` are both kept as a comparison with 99.
    tested = {number + near for number in compared for near in (-1, 0, 1)}
    untested = {pair for pair in large_constants() if abs(pair[1]) not in tested}
    return sorted(
        f"{where} has the constant {number:,}, which the proof never compared with an unknown"
        for where, number in untested | set(_small_limits())
        if f"target.{where}" not in skipped
    )


def _small_limits() -> Iterator[tuple[str, int]]:
    """Yield small constants as in `[-2:]` and `len(x) - 3`, which the proof may never exceed.

    One that is only compared needs no report, since the comparison has to come out both ways.
    """
    for module in modules_in(target):
        for name, definition in definitions(ast.parse(getsource(module)).body):
            if isinstance(definition.node, ast.FunctionDef):
                where = f"{module.__name__.rpartition('.')[2]}.{name}"
                yield from ((where, it) for it in _limits_in(definition.node, module, least=3))


def _limits_in(node: ast.AST, module: ModuleType, least: int) -> Iterator[int]:
    number = vars(module).get(node.id) if isinstance(node, ast.Name) else vars(node).get("value")
    if type(number) is int and least <= abs(number) <= FEW + 1:
        yield number
    for part in ast.iter_child_nodes(node):
        if not (isinstance(node, ast.Compare) and isinstance(part, ast.Constant | ast.Name)):
            yield from _limits_in(part, module, 2 if isinstance(node, ast.Slice) else least)


def large_constants() -> set[tuple[str, int]]:
    """Return each large constant of the roles, after the name of the function that has it."""
    return {
        (f"{module.__name__.rpartition('.')[2]}.{function.__qualname__}", number)
        for module in modules_in(target)
        if module is not ring  # whose hashing the theorem does not depend on
        for function in _functions_of(module)
        for number in _constants_in(function)
        if abs(number) > FEW
    }


def _functions_of(module: ModuleType) -> Iterator[FunctionType]:
    members = list(vars(module).values())
    members += [each for kind in members if isclass(kind) for each in vars(kind).values()]
    for member in members:
        function = member.fget if isinstance(member, property) else member
        if isfunction(function) and unwrap(function).__code__.co_filename == module.__file__:
            yield unwrap(function)


def _constants_in(function: FunctionType) -> Iterator[int]:
    """Yield the integers that a function's code has, as literals, as defaults or by name."""
    left: list[object] = [function.__code__, function.__defaults__]
    left += (function.__kwdefaults__ or {}).values()
    names = dict(function.__globals__)
    for kind in filter(isclass, function.__globals__.values()):
        if kind.__module__.startswith(target.__name__):
            names |= {name: each for name, each in vars(kind).items() if type(each) is int}
    while left:
        value = left.pop()
        if isinstance(value, CodeType):
            left += [*value.co_consts, *map(names.get, value.co_names)]
        elif type(value) is tuple or type(value) is frozenset:
            left += value
        elif type(value) is int:
            yield value
