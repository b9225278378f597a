"""Finds constants in the roles that may be limits beyond the bounds of the proof.

The proof keeps collections short, so a role that behaves differently after the 1,000th segment
would pass unnoticed. This static check therefore requires that some path has compared each large
constant with an unknown integer, which can lie on either side of it.

For example, `if size > 65536` is tested, because `size` is an unknown. `segments[-1000:]` is not,
and leaves the proof undecided. A constant is large if it exceeds `FEW`, the most entries that a
collection has in the proof.

The constants are read from the source, because each release of Python compiles them differently.
"""

import ast
import operator
import sys
from collections.abc import Callable, Collection, Iterator, Mapping
from functools import cache
from inspect import getsource, isclass
from math import isfinite
from types import ModuleType

from malachi_model.checker.prove.engine.inputs.lazy import FEW
from malachi_model.checker.support.rule_loader import functions_in
from malachi_model.checker.versions.definitions import definitions
from malachi_model.reference import target
from malachi_model.reference.target import ring
from malachi_model.spec.maps import Map

LARGEST_EXPONENT = 256
"""A power or a shift beyond this is not calculated, because that might never end."""
_ARITHMETIC: dict[type[ast.AST], Callable[..., object]] = {
    ast.UAdd: operator.pos,
    ast.USub: operator.neg,
    ast.Invert: operator.invert,
    ast.Add: operator.add,
    ast.Sub: operator.sub,
    ast.Mult: operator.mul,
    ast.Div: operator.truediv,
    ast.FloorDiv: operator.floordiv,
    ast.Mod: operator.mod,
    ast.Pow: operator.pow,
    ast.LShift: operator.lshift,
    ast.RShift: operator.rshift,
    ast.BitAnd: operator.and_,
    ast.BitOr: operator.or_,
    ast.BitXor: operator.xor,
}


def modules_in(package: ModuleType) -> list[ModuleType]:
    """Return the loaded modules of a package."""
    prefix = f"{package.__name__}."
    return [module for name, module in sorted(sys.modules.items()) if name.startswith(prefix)]


@cache
def string_keys() -> tuple[object, ...]:
    """Return the strings that are keys of a dict literal, or in a set literal, in the roles.

    A role may look an unknown string up in such a table, so the proof has to try each of these
    keys.
    """
    tables = (
        node.keys if isinstance(node, ast.Dict) else node.elts
        for module in modules_in(target)
        for node in ast.walk(ast.parse(getsource(module)))
        if isinstance(node, ast.Dict | ast.Set)
    )
    keys = (key.value for table in tables for key in table if isinstance(key, ast.Constant))
    return tuple(dict.fromkeys(key for key in keys if isinstance(key, str | bytes)))


def untested_constants(compared: Collection[int], skipped: Collection[str] = ()) -> list[str]:
    """Describe each constant that may be a limit which the proof never reaches.

    `compared` has the absolute values of the numbers with which some path has compared an unknown.
    `skipped` names functions whose constants are not reported, as in "target.store.append".
    """
    # `x < 100` and `x >= 100` are both kept as a comparison with 99.
    tested = {number + near for number in compared for near in (-1, 0, 1)}
    untested = {(where, number) for where, number in large_constants() if abs(number) not in tested}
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
    """Yield the small constants under a node, from `least` to `FEW + 1` in absolute value.

    A constant that is directly compared is skipped, because branch coverage checks it. In a slice,
    2 already counts, because `[-2:]` drops nothing from the proof's tuples of two.
    """
    # The value of a named constant or of a literal. Any other node gives something that is no int.
    number = vars(module).get(node.id) if isinstance(node, ast.Name) else vars(node).get("value")
    if type(number) is int and least <= abs(number) <= FEW + 1:
        yield number
    for part in ast.iter_child_nodes(node):
        is_compared = isinstance(node, ast.Compare) and isinstance(part, ast.Constant | ast.Name)
        if not is_compared:
            yield from _limits_in(part, module, 2 if isinstance(node, ast.Slice) else least)


def large_constants() -> set[tuple[str, int]]:
    """Return each large constant of the roles, after the name of the function that has it."""
    return {
        (f"{module.__name__.rpartition('.')[2]}.{name}", number)
        for module in modules_in(target)
        if module is not ring  # whose hashing the theorem does not depend on
        for name, number in constants_of(module)
        if abs(number) > FEW
    }


def constants_of(module: ModuleType) -> Iterator[tuple[str, int]]:
    """Yield each function of a module with each number that it has, literally or by a name."""
    names = dict(vars(module))
    for kind in filter(isclass, vars(module).values()):
        # The source `self.LIMIT` does not say which class it means, so the integer constants of
        # all classes go into the one table of names.
        if kind.__module__.startswith(target.__name__):
            names |= {name: each for name, each in vars(kind).items() if type(each) is int}
    for name, definition in definitions(ast.parse(getsource(module)).body):
        if not isinstance(definition.node, ast.ClassDef):  # its members are listed too
            for code in _code_of_functions(definition.node):
                yield from ((name, number) for number in _constants_in(code, names))
    for function in functions_in(module):
        # A default may be the result of a call, which the source does not show.
        defaults = function.__defaults__, function.__kwdefaults__
        yield from ((function.__qualname__, number) for number in _numbers_in(defaults))


def _code_of_functions(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the defaults and the bodies of the outermost functions and lambdas in a statement."""
    if isinstance(node, ast.FunctionDef | ast.Lambda):
        yield from filter(None, (*node.args.defaults, *node.args.kw_defaults))
        yield from node.body if isinstance(node.body, list) else [node.body]
    else:
        for part in ast.iter_child_nodes(node):
            yield from _code_of_functions(part)


def _constants_in(node: ast.AST, names: Mapping[str, object]) -> Iterator[int]:
    """Yield the numbers that the code under a node uses, with names resolved through `names`."""
    yield from _numbers_in(_value_of(node, names))
    # `64 * 1024` is one constant, so do not descend into an expression that has a value without
    # any names. In `LIMIT * 4`, however, `LIMIT` is a constant as well.
    if _value_of(node, {}) is None:
        for part in ast.iter_child_nodes(node):
            yield from _constants_in(part, names)


def _value_of(node: ast.AST, names: Mapping[str, object]) -> object:
    """Return the value of a literal, of a name, or of arithmetic on those, and otherwise None."""
    match node:
        case ast.Constant(value):
            return value
        case ast.Name(name):
            return names.get(name)
        case ast.Attribute(owner, name):
            # Either `module.LIMIT`, or `self.LIMIT`, which `names` has under its bare name.
            holder = _value_of(owner, names)
            return vars(holder).get(name) if isinstance(holder, ModuleType) else names.get(name)
        case ast.UnaryOp(operation, operand):
            return _calculate(operation, _value_of(operand, names))
        case ast.BinOp(left, operation, right):
            return _calculate(operation, _value_of(left, names), _value_of(right, names))
        case _:
            return None


def _calculate(operation: ast.AST, *operands: object) -> object:
    """Return the result of arithmetic on numbers, or None if there is none of a sensible size."""
    numbers = [each for each in operands if isinstance(each, int | float)]
    if type(operation) not in _ARITHMETIC or len(numbers) < len(operands):
        return None
    if isinstance(operation, ast.Pow | ast.LShift) and numbers[1] > LARGEST_EXPONENT:
        return None  # the exponent is then reported as a constant itself
    try:
        return _ARITHMETIC[type(operation)](*numbers)
    except (ArithmeticError, TypeError, ValueError):
        return None


def _numbers_in(value: object) -> Iterator[int]:
    """Yield a number, or the numbers in a table."""
    if type(value) is int or (type(value) is float and isfinite(value)):
        yield int(value)
    elif type(value) is dict or type(value) is Map:
        yield from _numbers_in(tuple(value.items()))
    elif isinstance(value, Collection) and type(value) in {tuple, list, set, frozenset}:
        for each in value:
            yield from _numbers_in(each)
