"""Finds the conditions whose form decides their truth, such as `[size == 3]` and `x or "b2"`.

Python takes a collection or a text for true unless it is empty. So an invariant with a bracket too
many would hold for no reason.
"""

import ast
from collections.abc import Iterator
from types import GeneratorType
from typing import Any

from malachi_model.checker.versions.observing.output import is_hook

INSIDE = "use `all` or `any` for the conditions inside"
LAZY = frozenset({GeneratorType, filter, map})


def misjudged_in(file: ast.Module) -> dict[ast.AST, str]:
    """Return those conditions of a file, each with what it is and what to write instead."""
    return {it: said for it in _tested_in(file) if (said := _complaint(it))}


def calls_tested_in(file: ast.Module) -> set[ast.AST]:
    """Return the calls of whose result only the truth is used. `misjudged_result` tests those."""
    return {it for it in _tested_in(file) if isinstance(it, ast.Call) and not is_hook(it)}


def misjudged_result(result: Any) -> str:  # noqa: ANN401 - any value
    """Return what a result is and what to write instead, if it is true whatever it says."""
    kind = type(result)
    if kind in LAZY:
        return f"a {kind.__name__}, which is always true: {INSIDE}"
    if kind in {list, tuple, set} and {*map(type, result)} == {bool} and not all(result):
        return f"a {kind.__name__} of conditions, which is true although one is false: {INSIDE}"
    return ""


def _tested_in(file: ast.Module) -> Iterator[ast.expr]:
    return (it for node in ast.walk(file) for test in _tests_of(node) for it in _operands(test))


def _tests_of(node: ast.AST) -> list[ast.expr]:
    """Return the parts of a node of which only the truth is used."""
    match node:
        case ast.If(test) | ast.While(test) | ast.IfExp(test) | ast.Assert(test):
            return [test]
        case ast.UnaryOp(ast.Not(), test) | ast.Call(ast.Name("bool" | "require"), [test, *_]):
            return [test]
        case ast.comprehension(ifs=tests):
            return tests
        case ast.match_case(guard=ast.expr() as test):
            return [test]
        case ast.Call(ast.Name("all" | "any"), [members]):
            return _members_of(members)
        case _:
            return []


def _members_of(collection: ast.expr) -> list[ast.expr]:
    match collection:
        case ast.GeneratorExp(member) | ast.ListComp(member) | ast.SetComp(member):
            return [member]
        case ast.List(members) | ast.Tuple(members) | ast.Set(members):
            return members
        case _:
            return []


def _operands(test: ast.expr) -> Iterator[ast.expr]:
    """Yield the simple conditions in a test, without the probes around them."""
    match test:
        case ast.BoolOp(_, values):
            yield from (it for value in values for it in _operands(value))
        case ast.Call(ast.Attribute(_, "decide"), [value, *_]) if is_hook(test):
            yield from _operands(value)
        case _:
            yield test


def _complaint(test: ast.expr) -> str:
    match test:
        case ast.List(members) | ast.Tuple(members) | ast.Set(members):
            if not all(isinstance(it, ast.Starred) for it in members):
                kind = type(test).__name__.lower()
                return f"a {kind} that is never empty, and so always true: remove its brackets"
        case ast.GeneratorExp():
            return f"a generator, which is always true: {INSIDE}"
        case ast.ListComp(member) | ast.SetComp(member):
            if any(isinstance(it, ast.Compare) for it in _operands(member)):
                return f"a collection, which is true unless it is empty: {INSIDE}"
        case ast.Constant(str() | bytes() as text) if text:
            return f"{text!r}, which is always true: compare something with it"
        case _:
            pass
    return ""
