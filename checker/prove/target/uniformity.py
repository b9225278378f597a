"""Finds the statements that could tell the proof's small inputs from larger ones.

The proof assumes that the roles treat a long collection as they treat a short one. No path can show
that: a flag that leaks from one turn of a loop to the next needs two elements, and `sorted(x)[1:]`
needs them out of order. A variable carries that to any other line of the function. So somebody has
to accept each function with such a statement, and an edit of it leaves the proof undecided until
then. The cases of a `match` that ends a function count apart, so that a message can be added.

Two uses of a collection need no acceptance: access by a key, and a tuple with one result for each
element.
"""

import ast
from collections.abc import Iterator
from copy import copy
from functools import cache

from malachi_model.checker.prove.target.constants import modules_in
from malachi_model.checker.prove.target.narrowing import FIELDS, SAMPLED
from malachi_model.checker.prove.target.typed import (
    UncoveredError,
    alternatives,
    field_types,
    is_record,
    origin_of,
)
from malachi_model.reference import target
from malachi_model.spec.maps import Map

_BLOCKS = (ast.stmt, ast.match_case, ast.ExceptHandler)


@cache
def _fields_of(*collections: type) -> set[str]:
    """Return the names of the fields that hold one of these kinds of collection."""
    kinds = {kind for kinds in FIELDS.values() for kind in kinds}
    values = (value for module in modules_in(target) for value in vars(module).values())
    kinds |= {value for value in values if isinstance(value, type) and is_record(value)}
    found = set()
    for kind in kinds:
        try:
            hints = field_types(kind)
        except UncoveredError:
            continue  # an obligation that needs the class reports this
        for name, hint in hints.items():
            if any(origin_of(member) in collections for member in alternatives(hint)):
                found.add(name)
    return found


def bounded_parts(definition: ast.AST) -> Iterator[tuple[ast.AST, int, str]]:
    """Yield a function or a constant, or each case, if it depends on the bounds, and say why."""
    parts: list[ast.AST] = []
    match definition:
        case ast.FunctionDef(body=[*first, ast.Match(subject, cases)]):
            for case in cases:
                function = copy(definition)
                function.body = [*first, ast.Match(subject, [case])]
                parts.append(function)
        case ast.FunctionDef() | ast.Assign():
            parts.append(definition)
        case _:
            return
    for part in parts:
        if use := next(bounded_uses(part), None):
            yield part, *use


def bounded_uses(node: ast.AST) -> Iterator[tuple[int, str]]:
    """Yield the line and the reason of each loop or expression that depends on the bounds."""
    if isinstance(node, ast.For | ast.While):
        yield node.lineno, "a loop"
        return
    for part in ast.iter_child_nodes(node):
        if isinstance(part, _BLOCKS):
            yield from bounded_uses(part)
        elif isinstance(part, ast.expr | ast.pattern) and (reason := next(_reasons(part), None)):
            yield part.lineno, reason


def _reasons(node: ast.AST) -> Iterator[str]:
    match node:
        case ast.Attribute(attr=name) | ast.Name(name) if name in SAMPLED or (
            isinstance(node, ast.Attribute) and _is_collection(name)
        ):
            yield f"a use of `{name}`"
        case ast.keyword(arg=str(name)) if _is_collection(name) and not _keyed_parts(node.value):
            yield f"a new value of `{name}`"
        case ast.comprehension():
            yield "a comprehension"
        case ast.Subscript(slice=ast.Slice() | ast.Constant(int()) | ast.UnaryOp()):
            yield "a choice by position"
        case ast.Starred() | ast.MatchSequence():
            yield "an unpacking"
        case ast.Call(ast.Name("len" | "min" | "max" | "sum" | "iter" | "reversed" as name), [_]):
            yield f"a call of `{name}`"
        case _:
            for part in _keyed_parts(node) or _mapped_parts(node) or ast.iter_child_nodes(node):
                yield from _reasons(part)


def _is_collection(name: str) -> bool:
    return name in _fields_of(tuple, frozenset, Map)


def _keyed_parts(node: ast.AST) -> list[ast.expr]:
    """Return the other parts of an access to a map's entry, and nothing for anything else."""
    match node:
        case ast.Call(ast.Attribute(ast.Attribute(owner, name), "get" | "set" | "delete"), rest):
            parts = [owner, *rest]
        case ast.Subscript(ast.Attribute(owner, name), key) | ast.Compare(
            key, [ast.In() | ast.NotIn()], [ast.Attribute(owner, name)]
        ):
            parts = [owner, key]
        case _:
            return []
    return parts if name in _fields_of(Map) - SAMPLED else []


def _mapped_parts(node: ast.AST) -> list[ast.expr]:
    """Return the other parts of `tuple(f(x) for x in some)`, or of a set that is only sorted."""
    match node:
        case ast.Call(ast.Name("tuple"), [ast.GeneratorExp(result, [loop])]) if not loop.ifs:
            some = loop.iter
            is_field = isinstance(some, ast.Attribute) and some.attr not in SAMPLED
            return [result, vars(some)["value"] if is_field else some]
        case ast.Call(ast.Name("sorted"), [ast.Attribute(owner, name)], []):
            return [owner] if name in _fields_of(frozenset) - SAMPLED else []
        case _:
            return []
