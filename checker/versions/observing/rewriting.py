"""Puts the hooks of an `Observer` into the syntax tree of a user's file.

A hook takes a value and returns it, so each operation still happens in the user's own frame:

    for ack in acks:             for ack in observer.iterated(acks):
        if ack.value == x:           if observer.left(7, ack.value) == observer.right(7, x):

The number stands for the place, so that the second hook finds what the first has seen.
"""

import ast
from collections.abc import Iterator
from copy import deepcopy
from itertools import count
from typing import Any

from malachi_model.checker.versions.definitions import is_docstring
from malachi_model.checker.versions.observing.conditions import calls_tested_in, misjudged_in
from malachi_model.checker.versions.observing.output import helpers_in, is_hook, output_call_in
from malachi_model.checker.versions.patching import OBSERVER

BLIND_TO_ORDER = frozenset(
    {"all", "any", "bool", "frozenset", "len", "max", "min", "set", "sorted", "sum"}
)
"""Without a `key` or a second argument, these give one result for every order of the members."""
COMPARING: dict[type, str] = {
    ast.In: "container",
    ast.NotIn: "container",
    ast.Is: "identical",
    ast.IsNot: "identical",
}
"""The operators that have a hook of their own."""
OF_SETS = (ast.BitAnd, ast.BitXor, ast.Sub)
"""The operators that compare the members of two sets."""
LOOK_UPS = frozenset({"get", "getattr", "pop"})
PICKS = frozenset({"max", "min", "next"})
"""These return one of their arguments' members, not the result of the call that ran last."""


def with_hooks(tree: ast.Module) -> ast.Module:
    """Return a copy of a file's syntax that reports to its observer."""
    tree = deepcopy(tree)
    blind = {node for parent in ast.walk(tree) for node in _unordered_uses(parent)}
    misjudged, tested = misjudged_in(tree), calls_tested_in(tree)
    # `_Origins` comes first, since it has to recognise a look-up as its author wrote it.
    places = count()
    _Hooks(blind, misjudged, tested, places, helpers_in(tree)).visit(_Origins(places).visit(tree))
    return ast.fix_missing_locations(tree)


def _hook(name: str, place: ast.AST, *arguments: ast.expr | str | int) -> ast.expr:
    function = ast.Attribute(ast.Name(OBSERVER, ast.Load()), name, ast.Load())
    values = [it if isinstance(it, ast.expr) else ast.Constant(it) for it in arguments]
    return ast.copy_location(ast.Call(function, values, []), place)


def _unordered_uses(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the collections whose order cannot change the value of a node."""
    match node:
        case ast.Call(ast.Name(name), [only], keywords) if name in BLIND_TO_ORDER:
            if all(it.arg in {"default", "reverse"} for it in keywords):
                yield from _with_sources(only)
        case ast.SetComp() | ast.Set():
            yield from (it for it in _with_sources(node) if it is not node)
        case ast.Compare(comparators=[last], ops=[ast.In() | ast.NotIn()]):
            yield from _with_sources(last)
        case _:
            return


def _with_sources(collection: ast.expr) -> Iterator[ast.AST]:
    """Yield a collection, and those from which it takes its members."""
    yield collection
    match collection:
        case ast.GeneratorExp() | ast.ListComp() | ast.SetComp():
            # With `:=`, the member that comes last outlives the loop.
            if not any(isinstance(it, ast.NamedExpr) for it in ast.walk(collection)):
                yield from (it for loop in collection.generators for it in _with_sources(loop.iter))
        case ast.Set(members) | ast.Tuple(members) | ast.List(members):
            yield from (it.value for it in members if isinstance(it, ast.Starred))
        case _:
            return


class _Origins(ast.NodeTransformer):
    """Lets each function say that it runs, and whether a None that it returns was looked up."""

    def __init__(self, places: Iterator[int]) -> None:
        self._places = places
        self._returned: set[str] = set()
        """The local variables whose values the current function may return."""

    def visit_FunctionDef(self, node: ast.FunctionDef) -> ast.stmt:
        outer = self._returned
        self._returned = _returned_names(node)
        self.generic_visit(node)
        self._returned = outer
        start = int(is_docstring(node.body[0]))
        first, last = node.body[min(start, len(node.body) - 1)], node.body[-1]
        node.body.insert(start, _at_line(ast.Expr(_hook("enter", first)), node.lineno))
        node.body.append(_at_line(ast.Expr(_hook("written", last)), last.lineno))
        return node

    def visit_Lambda(self, node: ast.Lambda) -> ast.expr:
        self.generic_visit(node)
        either = ast.BoolOp(ast.Or(), [_hook("enter", node.body), self._traced(node.body)])
        node.body = ast.copy_location(either, node.body)
        return node

    def visit_Return(self, node: ast.Return) -> ast.stmt:
        self.generic_visit(node)
        node.value = _hook("written", node) if node.value is None else self._traced(node.value)
        return node

    def _visit_assignment(self, node: ast.Assign | ast.AnnAssign | ast.NamedExpr) -> ast.AST:
        self.generic_visit(node)
        for name in self._returned.intersection(_assigned_by(node)):
            if node.value is not None:
                node.value = _hook("kept", node.value, name, self._traced(node.value))
        return node

    visit_Assign = visit_AnnAssign = visit_NamedExpr = _visit_assignment  # noqa: N815 - Python's names

    def _traced(self, value: ast.expr) -> ast.expr:
        """Return an expression that also says where its value comes from."""
        match value:
            case ast.IfExp():
                value.body, value.orelse = self._traced(value.body), self._traced(value.orelse)
            case ast.BoolOp():
                value.values = [self._traced(it) for it in value.values]
            case ast.Call() if is_hook(value):
                value.args[:1] = map(self._traced, value.args[:1])
            case ast.Name(name):
                return _hook("recalled", value, name, value)
            case ast.Call(ast.Name(name) | ast.Attribute(_, name)) if name in LOOK_UPS:
                return _hook("looked_up", value, value)
            case ast.Attribute() | ast.Subscript():
                return _hook("looked_up", value, value)
            case ast.Call(function) if getattr(function, "id", "") not in PICKS:
                place = next(self._places)
                value.func = _hook("called", function, place, function)
                return _hook("result", value, place, value)
            case _:
                return _hook("written", value, value)
        return value


def _at_line[Node: ast.AST](statement: Node, line: int) -> Node:
    for node in ast.walk(statement):
        vars(node).update(lineno=line, end_lineno=line, col_offset=0, end_col_offset=0)
    return statement


def _assigned_by(node: ast.AST) -> list[str]:
    targets = getattr(node, "targets", [getattr(node, "target", None)])
    return [it.id for it in targets if isinstance(it, ast.Name)]


def _returned_names(function: ast.FunctionDef) -> set[str]:
    """Return the names in a function's `return`s, and in what it assigns to those."""
    nodes = [it for it in ast.walk(function) if getattr(it, "value", None) is not None]
    found: set[str] = set()
    while True:
        sources = (
            it
            for it in nodes
            if isinstance(it, ast.Return) or not found.isdisjoint(_assigned_by(it))
        )
        names = {it.id for node in sources for it in ast.walk(node) if isinstance(it, ast.Name)}
        if names <= found:
            return found
        found |= names


class _Hooks(ast.NodeTransformer):
    """Hooks into calls, iterations, comparisons and assignments to attributes."""

    def __init__(
        self,
        blind: set[ast.AST],
        misjudged: dict[ast.AST, str],
        tested: set[ast.AST],
        places: Iterator[int],
        helpers: set[str],
    ) -> None:
        self._blind, self._misjudged, self._tested = blind, misjudged, tested
        self._places, self._helpers = places, helpers

    def visit(self, node: ast.AST) -> Any:  # noqa: ANN401 - a node of the same kind
        hooked = super().visit(node)
        if said := self._misjudged.get(node):
            # The condition stays, so that the file has the same pieces of code with hooks.
            either = ast.BoolOp(ast.Or(), [_hook("misjudged", node, said), hooked])
            return ast.copy_location(either, node)
        return _hook("tested", node, hooked) if node in self._tested else hooked

    def generic_visit(self, node: ast.AST) -> ast.AST:
        # An annotation may be turned back into text.
        types: dict[str, Any] = {
            it: vars(node)[it] for it in ("annotation", "returns") if it in vars(node)
        }
        vars(node).update(dict.fromkeys(types))
        super().generic_visit(node)
        vars(node).update(types)
        return node

    def _iterating(self, node: Any, field: str) -> Any:  # noqa: ANN401 - a node with that field
        is_blind = getattr(node, field) in self._blind
        self.generic_visit(node)
        if not is_blind:
            setattr(node, field, _hook("iterated", getattr(node, field), getattr(node, field)))
        return node

    def _visit_loop(self, node: ast.For | ast.comprehension) -> Any:  # noqa: ANN401 - the same node
        return self._iterating(node, "iter")

    def _visit_use(self, node: ast.YieldFrom | ast.FormattedValue) -> Any:  # noqa: ANN401 - the same node
        return self._iterating(node, "value")

    visit_For = visit_comprehension = _visit_loop  # noqa: N815 - Python's names
    visit_YieldFrom = visit_FormattedValue = _visit_use  # noqa: N815 - Python's names

    def _iterating_if(self, is_iteration: bool, node: ast.AST) -> Any:  # noqa: ANN401 - the same node
        return self._iterating(node, "value") if is_iteration else self.generic_visit(node)

    def visit_Starred(self, node: ast.Starred) -> Any:  # noqa: ANN401 - the same node
        return self._iterating_if(isinstance(node.ctx, ast.Load), node)

    def visit_Assign(self, node: ast.Assign) -> Any:  # noqa: ANN401 - the same node
        return self._iterating_if(isinstance(node.targets[-1], ast.Tuple | ast.List), node)

    def visit_AugAssign(self, node: ast.AugAssign) -> Any:  # noqa: ANN401 - the same node
        first = _read_again(node.target) if isinstance(node.op, OF_SETS) else None
        self._iterating_if(isinstance(node.op, ast.Add), node)
        if first is not None and not isinstance(node.value, ast.Constant):
            node.value = _hook("combined_with", node.value, first, node.value)
        return node

    def visit_Dict(self, node: ast.Dict) -> ast.expr:
        self.generic_visit(node)
        pairs = zip(node.keys, node.values, strict=True)
        node.values = [it if key else _hook("iterated", it, it) for key, it in pairs]
        return node

    def visit_Expr(self, node: ast.Expr) -> ast.AST:
        """Give no hooks to what is only printed or logged, and let the observer leave it out."""
        call = output_call_in(node, self._helpers)
        if call is None or not _is_plain(call.func):
            return self.generic_visit(node)
        is_left_out = _hook("leaves_out", call, deepcopy(call.func))
        node.value = ast.copy_location(ast.BoolOp(ast.Or(), [is_left_out, call]), call)
        return node

    def visit_Call(self, node: ast.Call) -> ast.expr:
        is_ours, is_blind = is_hook(node), [it in self._blind for it in node.args]
        self.generic_visit(node)
        if is_ours:
            return node
        place = next(self._places)
        node.func = _hook("callee", node.func, place, node.func, node not in self._blind)
        for at, value in enumerate(node.args):
            if not (is_blind[at] or isinstance(value, ast.Starred)):
                node.args[at] = _as_argument(place, value)
        for keyword in node.keywords:
            keyword.value = _as_argument(place, keyword.value)
        return node

    def _paired(self, first: ast.expr, second: ast.expr, hook: str) -> tuple[ast.expr, ast.expr]:
        place = next(self._places)
        return _hook("left", first, place, first), _hook(hook, second, place, second)

    def visit_Compare(self, node: ast.Compare) -> ast.expr:
        self.generic_visit(node)
        operands = [node.left, *node.comparators]
        for at, operator in enumerate(node.ops):
            pair = operands[at : at + 2]
            if not any(map(_fits_anything, pair)):
                hook = COMPARING.get(type(operator), "right")
                operands[at : at + 2] = self._paired(pair[0], pair[1], hook)
        node.left, *node.comparators = operands
        return node

    def visit_BinOp(self, node: ast.BinOp) -> ast.expr:
        self.generic_visit(node)
        is_of_sets = isinstance(node.op, OF_SETS)
        if is_of_sets and not any(isinstance(it, ast.Constant) for it in (node.left, node.right)):
            node.left, node.right = self._paired(node.left, node.right, "combined")
        return node

    def visit_Subscript(self, node: ast.Subscript) -> ast.expr:
        self.generic_visit(node)
        if isinstance(node.ctx, ast.Load) and _is_literal(node.slice):
            node.value, node.slice = self._paired(node.value, node.slice, "key")
        return node

    def visit_MatchValue(self, node: ast.MatchValue) -> ast.pattern:
        """Put the hook behind a dot, since a pattern is a literal or an attribute."""
        if _is_literal(node.value) or isinstance(node.value, ast.Attribute):
            hooked = ast.Attribute(_hook("case", node.value, node.value), "pattern", ast.Load())
            node.value = ast.copy_location(hooked, node.value)
        return node

    def visit_MatchClass(self, node: ast.MatchClass) -> ast.pattern:
        node.patterns = [self.visit(it) for it in node.patterns]
        node.kwd_patterns = [self.visit(it) for it in node.kwd_patterns]
        return node

    def visit_Attribute(self, node: ast.Attribute) -> ast.expr:
        self.generic_visit(node)
        if not isinstance(node.ctx, ast.Load):
            node.value = _hook("assigned", node.value, node.value, node.attr)
        elif node.attr == "__class__":
            return _hook("type_of", node, node.value)
        return node


def _as_argument(place: int, value: ast.expr) -> ast.expr:
    match value:
        case ast.Call(ast.Attribute(ast.Constant(), "watch")):  # a probe hides the function
            value.args[0] = _as_argument(place, value.args[0])
            return value
        case _:
            return _hook("argument", value, place, value)


def _read_again(target: ast.expr) -> ast.expr | None:
    """Return an expression for the value of a target, if that consists of names alone."""
    match target:
        case ast.Name(name):
            return ast.Name(name, ast.Load())
        case ast.Attribute(owner, name) if value := _read_again(owner):
            return ast.Attribute(value, name, ast.Load())
        case _:
            return None


def _is_plain(function: ast.expr) -> bool:
    """Whether an expression has no code of its own, of which a copy would make a second."""
    return not any(isinstance(it, ast.Lambda | ast.GeneratorExp) for it in ast.walk(function))


def _is_literal(node: ast.expr) -> bool:
    return isinstance(node, ast.Constant) and type(node.value) in {str, bytes, int}


def _fits_anything(node: ast.expr) -> bool:
    return isinstance(node, ast.Constant) and not _is_literal(node)
