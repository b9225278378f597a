"""Counts the steps that a copy of the rules takes, and ends a call that takes too many.

A made-up argument may send a correct function into an endless loop, or make it compute `1 << n` for
an enormous `n`. A timer would end such a call at another point on each machine. So the copy counts
a *step* for each call and each turn of a loop, and refuses to build very large values.
"""

import ast
from math import inf

from malachi_model.checker.versions.rule_copies import RuleCopy

STEP, SMALL = "__step__", "__small__"
LARGEST = 100_000
"""The largest exponent, number of repetitions, or length of a `range`."""


class TooManyStepsError(BaseException):
    """A call has passed its limit. A rule's `except Exception` does not catch this."""


class TooLargeError(BaseException):
    """A call would build a very large value, so its result stays unknown."""


class StepCounter:
    """The number of steps of some copies of the rules."""

    def __init__(self) -> None:
        self.steps = 0
        self.limit = inf
        """The count at which the running call is ended."""

    def attach(self, rules: RuleCopy) -> None:
        """Count the steps of a copy, none of whose modules is loaded yet."""
        rules.define(STEP, self.step)
        rules.define(SMALL, self._small)
        for tree in rules.trees.values():
            _Counting().visit(tree)

    def step(self) -> bool:
        """Count a step, and end the running call if it is past the limit."""
        self.steps += 1
        if self.steps > self.limit:
            raise TooManyStepsError
        return True

    def _small(self, value: object) -> object:
        is_long = isinstance(value, range) and bool(value[LARGEST:])
        if self.limit < inf and (is_long or (isinstance(value, int) and value > LARGEST)):
            raise TooLargeError
        return value


class _Counting(ast.NodeTransformer):
    """Inserts the calls of `__step__` and `__small__`."""

    def visit(self, node: ast.AST) -> ast.AST:
        self.generic_visit(node)
        match node:
            case ast.FunctionDef() | ast.For() | ast.While():
                node.body.insert(0, ast.Expr(_call(STEP)))
            case ast.comprehension():
                node.ifs.insert(0, _call(STEP))
            case ast.BinOp(right=ast.Constant()):
                pass
            case ast.BinOp(op=ast.LShift() | ast.Pow()) | ast.BinOp(
                ast.Tuple() | ast.List() | ast.Constant(bytes() | str()), ast.Mult()
            ):
                node.right = _call(SMALL, node.right)
            case ast.Call(func=ast.Name("range")):
                return _call(SMALL, node)
            case _:
                pass
        return node


def _call(name: str, *arguments: ast.expr) -> ast.Call:
    return ast.Call(ast.Name(name, ast.Load()), list(arguments), [])
