"""Measures whether scenarios bring awkward values to the code that compares and matches them.

A *pitfall* is a careless way to do that, such as comparing numbers as text. We watch each
comparison, lookup, grouping and sort while the reference makes a call. For example, `forget_sealed`
orders two segment ids, so it is *exposed* to that pitfall. A scenario *reaches* the pitfall if the
two are 9 and 10, and not if they are 1 and 2.
"""

import ast
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack
from ctypes import c_int32
from itertools import combinations
from random import Random
from typing import Any, TypeVar

from malachi_model.checker.conform.frontend.checking.steps import BrokerCall
from malachi_model.checker.conform.frontend.scenarios.scenarios import Scenario
from malachi_model.checker.versions.probes import insert_observers, observed_by
from malachi_model.extensions.tools.mutants.patches import mutated
from testbed.walks.conditions import OF_FRONTEND, OF_VIEW, Observed, module_named
from testbed.walks.walk_draft import Coverage, Draft

Value = TypeVar("Value")
OF_ORDER: Mapping[str, Callable[[int, int], bool]] = {
    "numbers as text": lambda low, high: str(low) > str(high),
    "numbers in 32 bits": lambda low, high: c_int32(low).value >= c_int32(high).value,
}
OF_NAMES: Mapping[str, Callable[[str, str], bool]] = {
    "prefix": lambda low, high: high.startswith(low),
    "case": lambda low, high: low.lower() == high.lower(),
    "names as numbers": lambda low, high: _as_number(low) == _as_number(high),
    "punctuation": lambda low, high: re.split(r"[\W_]+", low) == re.split(r"[\W_]+", high),
    "reserved names": lambda low, high: bool({low, high} & {"__proto__", "constructor"}),
}
"""For each pitfall, whether it goes wrong on two different values."""
ZERO = "zero as none"


def _as_number(name: str) -> float | str:
    try:
        return float(name)
    except ValueError:
        return name


class Observer:
    """Collects what one call compares. Each public method returns the value that it is given."""

    def __init__(self) -> None:
        self.ordered: set[tuple[Any, Any]] = set()
        self.matched: set[tuple[Any, Any]] = set()
        self.optional: set[int] = set()
        self._held: dict[str, Any] = {}

    def hold(self, place: str, value: Value) -> Value:
        """Keep the first operand until the second is known."""
        self._held[place] = value
        return value

    def order(self, place: str, value: Value) -> Value:
        """Note the right side of `<` and the like."""
        self.ordered.add((self._held[place], value))
        return value

    def match(self, place: str, value: Value) -> Value:
        """Note the right side of `==` or `!=`."""
        if isinstance(value, str | tuple):
            self.matched.add((self._held[place], value))
        return value

    def key(self, place: str, value: Value) -> Value:
        """Note a key that is looked up in the held map."""
        self.matched.update((other, value) for other in self._held[place])
        return value

    def keys(self, place: str, value: Iterable[Value]) -> Iterable[Value]:
        """Note the right side of `in`."""
        self.matched.update((other, self._held[place]) for other in value)
        return value

    def maybe(self, _place: str, value: object) -> object:
        """Note a value that may be none."""
        if type(value) is int:
            self.optional.add(value)
        return value

    def sort(self, _place: str, value: Iterable[Value]) -> list[Value]:
        """Note items that are sorted, or of which the least or greatest is taken."""
        items = list(value)
        self.ordered.update(combinations(items, 2))
        return items

    def group(self, _place: str, value: Iterable[Value]) -> list[Value]:
        """Note items of which the equal ones are put together."""
        items = list(value)
        self.matched.update(combinations(items, 2))
        return items

    def take_pitfalls(self) -> Iterator[tuple[str, bool]]:
        """Yield each pitfall to which the call was exposed, and whether it was reached."""
        for pairs, kind, table in ((self.ordered, int, OF_ORDER), (self.matched, str, OF_NAMES)):
            for parts in {_first_difference(*pair) for pair in pairs}:
                if {*map(type, parts)} == {kind}:
                    yield from (
                        (name, is_wrong(*sorted(parts))) for name, is_wrong in table.items()
                    )
        yield from ((ZERO, number == 0) for number in self.optional)
        self.ordered, self.matched, self.optional = set(), set(), set()


def _first_difference(left: object, right: object) -> tuple[Any, ...]:
    """Return the first parts in which two values differ, or nothing if they are equal."""
    if isinstance(left, tuple) and isinstance(right, tuple):
        return next(filter(None, map(_first_difference, left, right)), ())
    return () if left == right else (left, right)


def _operands(node: ast.AST) -> Iterator[tuple[ast.expr, str]]:
    """Yield the operands of a node that are watched, each with its method of `Observer`."""
    match node:
        case ast.Compare(left, [ast.Is() | ast.IsNot()]):
            yield left, "maybe"
        case ast.Compare(left, [ast.In() | ast.NotIn()], [right]):
            yield from ((left, "hold"), (right, "keys"))
        case ast.Compare(left, [ast.Eq() | ast.NotEq()], [right]):
            yield from ((left, "hold"), (right, "match"))
        case ast.Compare(_, _, [ast.Constant()]):
            return  # such as `len(ring) <= 1`, which no careless order gets wrong
        case ast.Compare(left, _, rest) | ast.Call(ast.Name("min" | "max"), [left, *rest]) if rest:
            yield left, "hold"
            for right in rest:
                yield from ((right, "order"), (right, "hold"))
        case ast.Call(ast.Name("sorted" | "min" | "max"), [items]):
            yield items, "sort"
        case ast.Call(ast.Name("set" | "Counter"), [items]) | ast.Call(
            ast.Name("len"), [ast.SetComp() as items]
        ):
            yield items, "group"
        case ast.Call(ast.Attribute(held, "get" | "setdefault"), [key, *_]):
            yield from ((held, "hold"), (key, "key"), (node, "maybe"))
        case _:
            return


def _watched(name: str) -> ast.Module:
    """Return the syntax tree of a module of the reference, made to report to an `Observer`."""
    module = module_named(name)
    for own, function in module.functions:
        observed: Observed = {}
        for number, node in enumerate(ast.walk(function)):
            for operand, method in _operands(node):
                observed.setdefault(operand, []).append((method, f"{name}.{own} {number}"))
        insert_observers(function, own, observed)
    return module.tree


def pitfalls_of(scenarios: Iterable[Scenario]) -> dict[tuple[str, str], bool]:
    """For each call and each pitfall to which it is exposed, return whether that is reached."""
    observer, found = Observer(), dict[tuple[str, str], bool]()
    with ExitStack() as undo:
        for name in (*OF_FRONTEND, *OF_VIEW):
            code = compile(_watched(name), module_named(name).path, "exec")
            undo.enter_context(mutated(name, observed_by(lambda *_: observer, code)))
        for scenario in scenarios:
            draft = Draft(Random(0), scenario.backend, [], Coverage())  # noqa: S311 - nothing is drawn
            for step in scenario.steps:
                draft.add_step(step)
                for pitfall, is_reached in observer.take_pitfalls():
                    if isinstance(step, BrokerCall) and not found.get((step.op, pitfall)):
                        found[step.op, pitfall] = is_reached
    return found
