"""Records how the conditions in a frontend's functions come out, and in which circumstances.

A line that ran says little about a mistake in it. So an outcome is finer than true or false: a
comparison is far below, just below, at, just above or far above equality, and a loop has no, one or
more items. With each call of a function go its circumstances, such as an owed roll in its range.
"""

import ast
import operator
import sys
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar, cast

from bench.circumstances import circumstances, distance, size_class
from malachi_model import reference
from malachi_model.checker.tools.mutants.operators import Module
from malachi_model.checker.tools.mutants.patches import REFERENCE, install_mutant

Value = TypeVar("Value")
OF_FRONTEND = (
    *("frontend", "healing", "placing", "producing"),
    *("ranges", "reading", "refreshing", "rolling"),
)
"""The modules of the reference that only a frontend runs."""
OF_VIEW = ("controlplane", "keyspace", "vnodes")
"""The modules by which a frontend changes its view. The simulated control plane runs them too."""
UNWATCHED = {"ranges_of", "segments_of", "active_segment", "metadata_of", "route", "topic_of"}
"""The lookups in a view. Nearly every call makes many of them."""
RELATIONS: Mapping[str, Callable[[Any, Any], bool]] = {
    "Lt": operator.lt,
    "LtE": operator.le,
    "Gt": operator.gt,
    "GtE": operator.ge,
    "Eq": operator.eq,
    "NotEq": operator.ne,
}


def module_named(name: str) -> Module:
    """Read a module of the reference."""
    return Module(name, Path(reference.__file__).with_name(f"{name}.py"))


@dataclass(slots=True)
class Visit:
    """One call of a function of the reference. Each method notes an outcome at a place in it."""

    function: str
    circumstances: tuple[frozenset[Hashable], ...]
    outcomes: dict[str, set[Hashable]] = field(default_factory=dict)

    def _note(self, place: str, outcome: Hashable) -> None:
        self.outcomes.setdefault(place, set()).add(outcome)

    def truth(self, place: str, value: Value) -> Value:
        """Note whether a value is true, and return it."""
        self._note(place, bool(value))
        return value

    def kind(self, place: str, value: Value) -> Value:
        """Note the type of a value, or of the reply in a pair, and return the value."""
        is_pair = type(value) is tuple and bool(value)
        last = cast("tuple[object, ...]", value)[-1] if is_pair else value
        self._note(place, type(last).__name__)
        return value

    def compare(self, place: str, relation: str, left: object, right: object) -> bool:
        """Note how far two values are apart, and compare them."""
        self._note(place, distance(left, right))
        return RELATIONS[relation](left, right)

    def count(self, place: str, items: Iterable[Value]) -> list[Value]:
        """Note how many items a loop has, and return them."""
        found = list(items)
        self._note(place, size_class(len(found)))
        return found

    def mixture(self, place: str, items: Iterable[Value]) -> list[Value]:
        """Note which truth values `any` or `all` meets, in their order, and return the items."""
        found = list(items)
        self._note(place, (min(len(found), 2), *dict.fromkeys(map(bool, found))))
        return found

    def order(self, place: str, items: Iterable[Value]) -> list[Value]:
        """Note how the first and last item of `min` or `max` compare, and return the items."""
        found = list(items)
        self._note(place, distance(found[0], found[-1]) if found[1:] else f"{len(found)} items")
        return found


class Instrumenter(ast.NodeTransformer):
    """Rewrites the body of a function so that it reports its outcomes to a `Visit`."""

    def __init__(self, function: str) -> None:
        self._function = function

    def _noted(self, method: str, node: ast.expr, *given: ast.expr) -> ast.Call:
        """Return a call of a method of `Visit`. The place is named by the source of `node`."""
        place = ast.Constant(f"{self._function}: {ast.unparse(node)}")
        method_of_visit = ast.Attribute(ast.Name("_visit", ast.Load()), method, ast.Load())
        return ast.Call(method_of_visit, [place, *given], [])

    def _wrapped(self, method: str, node: ast.expr) -> ast.expr:
        """Return an expression that passes its value through a method of `Visit`."""
        call = self._noted(method, node)
        call.args.append(self.visit(node))
        return call

    def _condition(self, node: ast.expr) -> ast.expr:
        """Return a condition that notes its truth, unless its parts note theirs."""
        if isinstance(node, ast.Compare | ast.BoolOp):
            found: ast.expr = self.visit(node)
            return found
        return self._wrapped("truth", node)

    def visit_Compare(self, node: ast.Compare) -> ast.expr:
        """Note each comparison of a chain."""
        parts: list[ast.expr] = []
        operands = [node.left, *node.comparators]
        for left, relation, right in zip(operands, node.ops, operands[1:], strict=False):
            one, name = ast.Compare(left, [relation], [right]), type(relation).__name__
            if name in RELATIONS:
                parts.append(self._noted("compare", one, ast.Constant(name), left, right))
            else:
                parts.append(self._noted("truth", one, one))
        return ast.BoolOp(ast.And(), parts) if parts[1:] else parts[0]

    def visit_BoolOp(self, node: ast.BoolOp) -> ast.expr:
        """Note each operand of `and` and `or`, but no constant, as in `length or 0`."""
        operands = (
            it if isinstance(it, ast.Constant) else self._condition(it) for it in node.values
        )
        return ast.BoolOp(node.op, [*operands])

    def visit_IfExp(self, node: ast.IfExp) -> ast.expr:
        """Note the condition."""
        return ast.IfExp(self._condition(node.test), self.visit(node.body), self.visit(node.orelse))

    def visit_If(self, node: ast.If) -> ast.stmt:
        """Note the condition."""
        return ast.If(self._condition(node.test), *map(self._block, (node.body, node.orelse)))

    def visit_For(self, node: ast.For) -> ast.stmt:
        """Note the number of items."""
        return ast.For(node.target, self._wrapped("count", node.iter), self._block(node.body), [])

    def visit_comprehension(self, node: ast.comprehension) -> ast.comprehension:
        """Note the number of items, and each filter."""
        filters = [*map(self._condition, node.ifs)]
        return ast.comprehension(node.target, self._wrapped("count", node.iter), filters, 0)

    def visit_Match(self, node: ast.Match) -> ast.stmt:
        """Note the type of the subject."""
        cases = [ast.match_case(it.pattern, it.guard, self._block(it.body)) for it in node.cases]
        return ast.Match(self._wrapped("kind", node.subject), cases)

    def visit_Return(self, node: ast.Return) -> ast.stmt:
        """Note the type of the result."""
        return ast.Return(node.value and self._wrapped("kind", node.value))

    def visit_Call(self, node: ast.Call) -> ast.AST:
        """Note the items of `any`, `all`, `min` and `max`."""
        name = node.func.id if isinstance(node.func, ast.Name) else ""
        if name not in {"any", "all", "min", "max"}:
            return self.generic_visit(node)
        items = ast.List(node.args, ast.Load()) if node.args[1:] else node.args[0]
        method = "mixture" if name in {"any", "all"} else "order"
        return ast.Call(node.func, [self._wrapped(method, items)], node.keywords)

    def _block(self, statements: list[ast.stmt]) -> list[ast.stmt]:
        return [*map(self.visit, statements)]


def instrumented(name: str) -> ast.Module:
    """Return a module's syntax tree, in which each function begins a `Visit` and reports to it."""
    module = module_named(name)
    for own, function in module.functions:
        if name in OF_VIEW and own in UNWATCHED:
            continue
        begin = ast.parse(f"_visit = _begin_visit('{name}.{own}', locals())").body
        function.body = [*begin, *map(Instrumenter(f"{name}.{own}").visit, function.body)]
    return ast.parse(ast.unparse(ast.fix_missing_locations(module.tree)))


def places_in(names: Iterable[str]) -> list[str]:
    """Return the places of the conditions and loops in modules of the reference."""
    calls = (
        it for name in names for it in ast.walk(instrumented(name)) if isinstance(it, ast.Call)
    )
    noting = {f"_visit.{method}" for method in ("truth", "compare", "count", "mixture", "order")}
    return [ast.literal_eval(each.args[0]) for each in calls if ast.unparse(each.func) in noting]


@contextmanager
def watching(names: Iterable[str], *, has_circumstances: bool = True) -> Iterator[list[Visit]]:
    """Instrument modules of the reference for a while. Each call is added to the yielded list."""
    visits: list[Visit] = []

    def begin_visit(function: str, arguments: Mapping[str, object]) -> Visit:
        visits.append(Visit(function, circumstances(arguments) if has_circumstances else ()))
        return visits[-1]

    modules = [module_named(name) for name in names]
    try:
        for module in modules:
            install_mutant(module.name, compile(instrumented(module.name), module.path, "exec"))
            vars(sys.modules[f"{REFERENCE}.{module.name}"])["_begin_visit"] = begin_visit
        yield visits
    finally:
        for module in modules:
            install_mutant(module.name, compile(module.source, module.path, "exec"))
