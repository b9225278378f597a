"""Finds the lines of a user's file that may spell a key of the machine as a plain tuple.

`(ROOT, 7) in state.disks` is true for the real seventh segment. But a map looks only at the keys
with the same hash, so the unknown number in a segment's id is never compared with 7, and no guard
can notice. The same goes for an `Ack`. So each way to put a number after a range is a doubt, unless
the result is taken apart at once.
"""

import ast
from collections.abc import Callable, Iterator
from itertools import product

from malachi_model.reference.machine.state import Ack
from malachi_model.spec.vocabulary import RangeId, SegmentId

UNRESOLVED = object()
"""The value of an expression that is not known before it runs."""
OTHER_THINGS = ("frontend", "value", "key", "segment_id")
"""The attributes that are neither a range nor a number."""
PLAIN_ID = "makes a tuple that may stand for a segment's id: use `SegmentId`"
PLAIN_ACK = "makes an `Ack`, which a set of them would not find: compare their fields"

ValueOf = Callable[[ast.AST], object]


def taken_apart(tree: ast.Module) -> set[ast.AST]:
    """Return the tuples and lists that are only unpacked, looped over, or returned by a rule."""
    found: set[ast.AST] = set()
    for node in ast.walk(tree):
        match node:
            case (
                ast.Call(ast.Name("isinstance"), [_, members])
                | ast.For(iter=members)
                | ast.comprehension(iter=members)
                | ast.Compare(_, [ast.In() | ast.NotIn()], [members])
                | ast.Assign([ast.Tuple()], members)
            ):
                found.add(members)
            case ast.FunctionDef(args=ast.arguments(args=[first, *_])) if "original" in first.arg:
                found.update(_results_of(node))
            case _:
                pass
    calls = {it.func for it in found if isinstance(it, ast.Call)}
    kept = {it.id for it in ast.walk(tree) if isinstance(it, ast.Name) and it not in calls}
    for node in tree.body:
        if isinstance(node, ast.FunctionDef) and node.name not in kept:
            found.update(_results_of(node))
    return found


def _results_of(function: ast.FunctionDef) -> Iterator[ast.expr]:
    return (it.value for it in ast.walk(function) if isinstance(it, ast.Return) and it.value)


def doubt_of_key(node: ast.AST, value_of: ValueOf, *, is_inside: bool) -> str:
    """Return the doubt of an expression, or "". Outside a function, an id is a known constant."""

    def is_pair(first: ast.expr, second: ast.expr) -> bool:
        return _may_be(first, value_of, tuple) and _may_be(second, value_of, int)

    match node:
        case ast.Call(function) if value_of(function) is Ack:
            return PLAIN_ACK
        case ast.Tuple([_, _, first, second, _], ast.Load()):
            return PLAIN_ACK * (_names_a_range(first, value_of) and is_pair(first, second))
        case ast.Tuple([first, second], ast.Load()) | ast.List([first, second], ast.Load()):
            is_id = is_pair(first, second)
        case ast.BinOp(ast.Tuple([first]) | ast.List([first]), ast.Add()):
            is_id = _names_a_range(first, value_of)
        case ast.Call(function, arguments, named) if _makes_tuples(value_of(function)):
            is_id = any(_names_a_range(it, value_of) for it in (*arguments, *named))
        case _:
            return ""
    return PLAIN_ID * (is_id and is_inside)


def _may_be(node: ast.expr, value_of: ValueOf, kind: type) -> bool:
    if isinstance(node, ast.Attribute) and node.attr in OTHER_THINGS:
        return False
    if isinstance(node, ast.Tuple):
        return kind is tuple
    return (value := value_of(node)) is UNRESOLVED or isinstance(value, kind)


def _names_a_range(node: ast.AST, value_of: ValueOf) -> bool:
    is_range = any(isinstance(value_of(part), RangeId) for part in ast.walk(node))
    return is_range or any(it in ast.unparse(node) for it in ("range_id", "ranges"))


def _makes_tuples(function: object) -> bool:
    if isinstance(function, type) and issubclass(function, tuple):
        return function is not SegmentId and len(getattr(function, "_fields", ())) == len(
            SegmentId._fields
        )
    return function is zip or function is product
