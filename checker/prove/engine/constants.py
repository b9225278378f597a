"""Finds the numbers that a function uses, each of which may be a limit beyond a proof's bounds.

The constants are read from the source, because each release of Python compiles them differently.
"""

import ast
import operator
from collections.abc import Callable, Collection, Iterator, Mapping
from inspect import getsource, isclass
from math import isfinite
from types import ModuleType

from malachi_model.checker.support.rule_loader import functions_in
from malachi_model.checker.versions.definitions import definitions
from malachi_model.reference import target
from malachi_model.spec.maps import Map

FEW = 4
"""No collection in the proof needs more entries than this, except with more replicas."""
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
    except ArithmeticError, TypeError, ValueError:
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
