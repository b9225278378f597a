"""Finds the numbers that an edit brings into the rules, so that runs can try values around them.

For example, an edit adds `MAX_BYTES = 8 * 1024` and the condition `tries > 3`. Its numbers are then
8192 and 3. Nothing here knows that one is a size and the other a count.
"""

import ast
from collections.abc import Callable, Iterator
from contextlib import suppress

SMALLEST = 2
"""The smallest number that is worth trying. Every run has sizes and counts of 0 and 1 anyway."""


def numbers_in(code: ast.AST, evaluate: Callable[[str], object]) -> set[int]:
    """Return the values of the literals and the named constants in some code.

    `evaluate` gives the value of an expression there. Values below `SMALLEST` are left out.
    """
    found = set()
    for expression in _constant_expressions(code):
        with suppress(Exception):  # the name may be a local one, or the module may not load
            value = evaluate(ast.unparse(expression))
            if isinstance(value, int | float) and value >= SMALLEST:
                found.add(int(value))
    return found


def _constant_expressions(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the largest constant expressions in some code: `8 * 1024`, but neither 8 nor 1024."""
    if _is_constant(node):
        yield node
    else:
        for child in ast.iter_child_nodes(node):
            yield from _constant_expressions(child)


def _is_constant(node: ast.AST) -> bool:
    """Whether an expression has only literals and upper-case names, joined by operators."""
    match node:
        case ast.Constant():
            return True
        case ast.Name(id=name) | ast.Attribute(attr=name):
            return name.isupper()
        case ast.BinOp(left=left, right=right):
            return _is_constant(left) and _is_constant(right)
        case _:
            return False
