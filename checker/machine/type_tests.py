"""Finds the lines that ask for the exact type of a value.

An unknown number passes for an `int` in `isinstance` and `match`. But `type(end) is int` is false
for it, and no method of the number gets to know. So such a line would take the wrong branch.
"""

import ast
from collections.abc import Iterable, Iterator
from types import ModuleType

from malachi_model.checker.machine.user_sources import syntax_of
from malachi_model.checker.support.checkouts import path_in_model


def type_tests_in(modules: Iterable[ModuleType]) -> Iterator[str]:
    """Yield the place of each use of `type` as a function, unless it only words a message."""
    for module in modules:
        file, nodes = getattr(module, "__file__", ""), list(ast.walk(syntax_of(module)))
        named = {name for node in nodes for name in _named_for_a_message(node)}
        for node in nodes:
            if node not in named and _uses_type(node):
                yield f"{path_in_model(file) or file}:{getattr(node, 'lineno', 1)}"


def _uses_type(node: ast.AST) -> bool:
    match node:
        case ast.Call(ast.Name("type"), [_]) | ast.Call(ast.Name("map"), [ast.Name("type"), *_]):
            return True
        case _:
            return False


def _named_for_a_message(node: ast.AST) -> Iterator[ast.AST]:
    """Yield each `type(x)` whose name a node passes to a function, or puts into a text."""
    if isinstance(node, ast.Call | ast.FormattedValue):
        for part in node.args if isinstance(node, ast.Call) else [node.value]:
            if isinstance(part, ast.Attribute) and part.attr == "__name__":
                yield part.value
