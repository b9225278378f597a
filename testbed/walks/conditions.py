"""Records how the conditions in a frontend's functions come out, and in which circumstances.

A line that ran says little about a mistake in it. So an outcome is finer than true or false: a
comparison is far below, just below, at, just above or far above equality, and a loop has no, one or
more items. With each call of a function go its circumstances, such as an owed roll in its range.
"""

import ast
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar, cast

from malachi_model import reference
from malachi_model.checker.versions.probes import insert_observers, observed_by
from malachi_model.extensions.tools.mutants.operators import Module
from malachi_model.extensions.tools.mutants.patches import mutated
from testbed.walks.circumstances import circumstances, distance, size_class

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
RELATIONS = (ast.Lt, ast.LtE, ast.Gt, ast.GtE, ast.Eq, ast.NotEq)
"""The comparisons whose two sides have a distance."""
Observed = dict[ast.expr, list[tuple[str, str]]]
"""For some expressions, the methods of `Visit` that get their values, each with a place."""


def module_named(name: str) -> Module:
    """Read a module of the reference."""
    return Module(name, Path(reference.__file__).with_name(f"{name}.py"))


@dataclass(slots=True)
class Visit:
    """One call of a function of the reference. Each method notes an outcome at a place in it."""

    function: str
    circumstances: tuple[frozenset[Hashable], ...]
    outcomes: dict[str, set[Hashable]] = field(default_factory=dict)
    left_sides: dict[str, object] = field(default_factory=dict)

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

    def left(self, place: str, value: Value) -> Value:
        """Keep the left side of a comparison until the right one is known, and return it."""
        self.left_sides[place] = value
        return value

    def right(self, place: str, value: Value) -> Value:
        """Note how far the two sides of a comparison are apart, and return the right one."""
        self._note(place, distance(self.left_sides[place], value))
        return value

    def count(self, place: str, items: Iterable[Value]) -> list[Value]:
        """Note how many items a loop has, and return them."""
        found = list(items)
        self._note(place, size_class(len(found)))
        return found

    def mixture(self, place: str, function: Callable[..., bool]) -> Callable[..., bool]:
        """Return `any` or `all`, made to note which truth values it meets, in their order."""

        def noting(items: Iterable[object]) -> bool:
            found = list(items)
            self._note(place, (min(len(found), 2), *dict.fromkeys(map(bool, found))))
            return function(found)

        return noting

    def order(self, place: str, function: Callable[..., object]) -> Callable[..., object]:
        """Return `min` or `max`, made to note how its first and its last item compare."""

        def noting(*given: Any, **options: object) -> object:  # noqa: ANN401 - as for `min`
            found = list(given if given[1:] else given[0])
            self._note(place, distance(found[0], found[-1]) if found[1:] else f"{len(found)} items")
            return function(found, **options)

        return noting


class Chooser(ast.NodeVisitor):
    """Chooses the expressions of a function whose values a `Visit` gets."""

    def __init__(self, function: str) -> None:
        self._function = function
        self.observed: Observed = {}

    def _choose(self, method: str, node: ast.expr, named_by: ast.expr | None = None) -> None:
        """Pass an expression to a method of `Visit`. The place is named by its source."""
        place = f"{self._function}: {ast.unparse(named_by or node)}"
        self.observed.setdefault(node, []).append((method, place))

    def _observe(self, method: str, node: ast.expr) -> None:
        self.visit(node)
        self._choose(method, node)

    def _condition(self, node: ast.expr) -> None:
        """Note the truth of a condition, unless its parts note theirs."""
        if isinstance(node, ast.Compare | ast.BoolOp):
            self.visit(node)
        else:
            self._observe("truth", node)

    def visit_Compare(self, node: ast.Compare) -> None:
        """Note each comparison of a chain."""
        if not all(isinstance(relation, RELATIONS) for relation in node.ops):
            self._choose("truth", node)
            return
        operands = [node.left, *node.comparators]
        for left, relation, right in zip(operands, node.ops, operands[1:], strict=False):
            link = ast.Compare(left, [relation], [right])
            self._choose("left", left, link)
            self._choose("right", right, link)

    def visit_BoolOp(self, node: ast.BoolOp) -> None:
        """Note each operand of `and` and `or`, but no constant, as in `length or 0`."""
        for operand in node.values:
            if not isinstance(operand, ast.Constant):
                self._condition(operand)

    def visit_IfExp(self, node: ast.IfExp) -> None:
        """Note the condition."""
        self._condition(node.test)
        self._visit_all([node.body, node.orelse])

    def visit_If(self, node: ast.If) -> None:
        """Note the condition."""
        self._condition(node.test)
        self._visit_all([*node.body, *node.orelse])

    def visit_For(self, node: ast.For) -> None:
        """Note the number of items."""
        self._observe("count", node.iter)
        self._visit_all([*node.body, *node.orelse])

    def visit_comprehension(self, node: ast.comprehension) -> None:
        """Note the number of items, and each filter."""
        self._observe("count", node.iter)
        for each in node.ifs:
            self._condition(each)

    def visit_Match(self, node: ast.Match) -> None:
        """Note the type of the subject."""
        self._observe("kind", node.subject)
        self._visit_all(statement for case in node.cases for statement in case.body)

    def visit_Return(self, node: ast.Return) -> None:
        """Note the type of the result."""
        if node.value is not None:
            self._observe("kind", node.value)

    def visit_Call(self, node: ast.Call) -> None:
        """Note the items of `any`, `all`, `min` and `max`."""
        name = node.func.id if isinstance(node.func, ast.Name) else ""
        if name not in {"any", "all", "min", "max"}:
            self.generic_visit(node)
            return
        items = ast.List(node.args, ast.Load()) if node.args[1:] else node.args[0]
        self._choose("mixture" if name in {"any", "all"} else "order", node.func, items)
        self.visit(items)

    def _visit_all(self, nodes: Iterable[ast.AST]) -> None:
        for node in nodes:
            self.visit(node)


def observed_in(module: Module) -> Iterator[tuple[str, ast.FunctionDef, Observed]]:
    """Yield the full name of each watched function, its definition, and what is observed in it."""
    for own, function in module.functions:
        if not (module.name in OF_VIEW and own in UNWATCHED):
            chooser = Chooser(f"{module.name}.{own}")
            for statement in function.body:
                chooser.visit(statement)
            yield f"{module.name}.{own}", function, chooser.observed


def instrumented(name: str) -> ast.Module:
    """Return a module's syntax tree, in which each function begins a `Visit` and reports to it."""
    module = module_named(name)
    for full_name, function, observed in observed_in(module):
        insert_observers(function, full_name, observed)
    return module.tree


def places_in(names: Iterable[str]) -> list[str]:
    """Return the places of the conditions and loops in modules of the reference."""
    return [
        place
        for name in names
        for _, _, observed in observed_in(module_named(name))
        for calls in observed.values()
        for method, place in calls
        if method not in {"kind", "left"}
    ]


@contextmanager
def watching(names: Iterable[str], *, has_circumstances: bool = True) -> Iterator[list[Visit]]:
    """Instrument modules of the reference for a while. Each call is added to the yielded list."""
    visits: list[Visit] = []

    def begin_visit(function: str, arguments: Mapping[str, object]) -> Visit:
        visits.append(Visit(function, circumstances(arguments) if has_circumstances else ()))
        return visits[-1]

    with ExitStack() as undo:
        for module in map(module_named, names):
            code = compile(instrumented(module.name), module.path, "exec")
            undo.enter_context(mutated(module.name, observed_by(begin_visit, code)))
        yield visits
