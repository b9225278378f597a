"""Mutates the invariants, to show that the tests need each of their conditions.

For example, `a and b` gives the variants `True and b` and `a and True`, and `x <= y < z` gives `y <
z` and `x <= y`. Some example has to tell each variant from the real invariant.
"""

import ast
import inspect
import sys
from collections.abc import Callable, Iterator
from copy import deepcopy
from importlib.resources import files
from typing import cast

Invariant = Callable[..., bool]


def invariants() -> dict[str, Invariant]:
    """Return all invariants by name: the functions whose docstring begins with a rule's id."""
    found: dict[str, Invariant] = {}
    for file in files("malachi_model.spec.laws").iterdir():
        name = file.name.removesuffix(".py")
        # The name is unchanged if this is not a Python file.
        if name in {file.name, "__init__"}:
            continue
        __import__(f"malachi_model.spec.laws.{name}")
        members = inspect.getmembers(
            sys.modules[f"malachi_model.spec.laws.{name}"], inspect.isfunction
        )
        found |= {
            each: invariant
            for each, invariant in members
            if invariant.__module__ == f"malachi_model.spec.laws.{name}"
            and (invariant.__doc__ or "").startswith("[")
        }
    return dict(sorted(found.items()))


def struck(invariant: Invariant) -> Iterator[tuple[str, Invariant]]:
    """Yield each variant of an invariant that lacks one condition, after that condition's text."""
    tree = ast.parse(inspect.getsource(invariant))
    (function,) = tree.body
    assert isinstance(function, ast.FunctionDef)
    function.decorator_list = []
    for index, node in enumerate(ast.walk(function)):
        for removed, part in parts_of(node):
            changed = deepcopy(tree)
            copied_node = list(ast.walk(changed.body[0]))[index]
            strike(copied_node, part)
            namespace = dict(vars(sys.modules[invariant.__module__]))
            code = compile(ast.fix_missing_locations(changed), f"<{invariant.__name__}>", "exec")
            exec(code, namespace)  # noqa: S102 - a variant of our own invariant
            yield removed, cast("Invariant", namespace[invariant.__name__])


def parts_of(node: ast.AST) -> Iterator[tuple[str, int]]:
    """Yield the text and the index of each condition that can be removed from an expression."""
    match node:
        case ast.BoolOp(op, values):
            word = "and" if isinstance(op, ast.And) else "or"
            # An expression such as `length or 0` gives a default, and is not a condition.
            if not any(isinstance(operand, ast.Constant) for operand in values):
                yield from (
                    (f"{word} {ast.unparse(operand)}", index)
                    for index, operand in enumerate(values)
                )
        case ast.Compare(left, [_, _], [middle, right]):
            yield f"{ast.unparse(left)} beside {ast.unparse(middle)}", 0
            yield f"{ast.unparse(right)} beside {ast.unparse(middle)}", 1
        case _:
            pass


def strike(node: ast.AST, part: int) -> None:
    """Remove the condition with this index from an expression, in place."""
    match node:
        case ast.BoolOp():
            # True has no effect in an `and`, and False has none in an `or`.
            node.values[part] = ast.Constant(value=isinstance(node.op, ast.And))
        case ast.Compare():
            if part == 0:
                node.left = node.comparators[0]
            del node.ops[part], node.comparators[part]
        case _:
            pass
