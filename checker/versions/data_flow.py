"""Finds the conditions that feed a condition of an invariant.

    late = [row for row in rows if row.is_sealed and row.end > limit]
    if late:
        return "a row ends too late"

Every call evaluates `late`, but that tests nothing until one has evaluated `row.end > limit`. So a
condition counts only together with the last conditions of the variables, comprehensions and
helpers that it reads.
"""

import ast
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

RESULT = "return"
"""Stands for the variable that holds what a function returns or yields."""
_GIVE_A_SENTENCE = {
    *("str", "repr", "ascii", "Harm", "min", "max", "pop"),
    *("capitalize", "casefold", "center", "decode", "expandtabs", "format", "format_map", "join"),
    *("ljust", "lower", "lstrip", "removeprefix", "removesuffix", "replace", "rjust", "rstrip"),
    *("strip", "title", "upper"),
    *("cleandoc", "dedent", "dump", "dumps", "escape", "fill", "getvalue", "indent", "pformat"),
    *("safe_dump", "safe_substitute", "shorten", "substitute", "tabulate", "render"),
}
"""Built-in functions, the methods of a text, and the functions of libraries that word one."""


class Condition(NamedTuple):
    """An expression or statement, and the outcome with which it leads towards a failure."""

    node: ast.AST
    outcome: bool = True


Conditions = list[Condition]
"""The last conditions before one place, one for each way of getting there."""


class Way(NamedTuple):
    """What has to be evaluated before a failure, or some value, could have come about."""

    conditions: Sequence[ast.AST]
    """One of these, if there are any."""
    inputs: Sequence[Sequence[Way]] = ()
    """And one way of each value that they read."""


class Write(NamedTuple):
    """A value that is assigned to a variable, or added to it as an element."""

    value: ast.expr
    guards: Conditions
    is_element: bool = False


def deciding(test: ast.expr, *, outcome: bool) -> Conditions:
    """Return the operands of a test that can be the last before it has an outcome."""
    match test:
        case ast.UnaryOp(ast.Not(), operand):
            return deciding(operand, outcome=not outcome)
        case ast.BoolOp(operator, values):
            operands = [it for it in values if not isinstance(it, ast.Constant | ast.JoinedStr)]
            if isinstance(operator, ast.And) == outcome:
                operands = operands[-1:]
            return [last for operand in operands for last in deciding(operand, outcome=outcome)]
        case ast.Call(ast.Name(name), [ast.GeneratorExp(element) | ast.ListComp(element)]) if (
            name == ("any" if outcome else "all") and not isinstance(element, ast.Constant)
        ):
            return deciding(element, outcome=outcome)
        case _:
            return [Condition(test, outcome)]


def is_sentence(value: ast.expr) -> bool:
    """Whether an expression only words a failure, and does not decide whether there is one."""
    match value:
        case ast.Call(ast.Name(name) | ast.Attribute(attr=name)):
            return name in _GIVE_A_SENTENCE
        case _:
            return isinstance(value, ast.Constant | ast.JoinedStr | ast.BinOp | ast.Subscript)


def known_outcome(value: ast.expr) -> bool | None:
    """Return whether a value is true, if its syntax says so."""
    match value:
        case ast.Constant(constant):
            return bool(constant)
        case ast.JoinedStr(parts) | ast.List(parts) | ast.Tuple(parts) | ast.Dict(values=parts):
            return bool(parts)
        case ast.IfExp(_, body, orelse) if known_outcome(body) == known_outcome(orelse):
            return known_outcome(body)
        case ast.Call(ast.Name("list" | "set" | "dict" | "Counter"), [], []):
            return False
        case ast.Call(ast.Name("defaultdict"), [_]):
            return False
        case _:
            return None


def _is_culprit(write: Write) -> bool:
    """Whether a value may only say what is wrong, so that no correct run has to compute it."""
    match write.value:
        case ast.Compare() | ast.BoolOp() | ast.UnaryOp(ast.Not()):
            return False
        case ast.BinOp(op=ast.Sub() | ast.BitAnd() | ast.BitXor()):  # as of two sets
            return write.is_element
        case ast.Name() | ast.Attribute():
            return True
        case value:
            return write.is_element or is_sentence(value)


class DataFlow:
    """The values that the variables of one function get, and under which conditions."""

    def __init__(self, of_helper: Callable[[ast.expr], DataFlow | None]) -> None:
        self._of_helper = of_helper
        self._is_open = False
        self._writes: dict[str, list[Write]] = {}

    def record(self, statement: ast.stmt, guards: Conditions) -> None:
        """Note what a statement writes, without the statements inside it."""
        match statement:
            case ast.Return(ast.expr() as value) | ast.Expr(ast.YieldFrom(value)):
                self._write(ast.Name(RESULT), Write(value, guards))
            case ast.Expr(ast.Yield(ast.expr() as value)):
                self._write(ast.Name(RESULT), Write(value, guards, is_element=True))
            case (
                ast.Assign([*_, target], value)
                | ast.AnnAssign(target, _, ast.expr() as value)
                | ast.AugAssign(target, _, value)
                | ast.For(target, value)
            ):
                self._write(target, Write(value, guards))
            case ast.Expr(ast.Call(ast.Attribute(collection, method), [*_, value])):
                self._write(collection, Write(value, guards, method not in {"extend", "update"}))
            case _:
                pass

    def _write(self, target: ast.expr, write: Write) -> None:
        match target:
            case ast.Name(name):
                self._writes.setdefault(name, []).append(write)
            case ast.Tuple(parts):
                for part in parts:
                    self._write(part, write)
            case ast.Subscript(whole) | ast.Attribute(whole) | ast.Call(whole):
                self._write(whole, write._replace(is_element=True))
            case _:
                pass

    def way_past(self, conditions: Conditions) -> Way:
        """Return some last conditions together with those that feed them."""
        ways = [Way([node], self.inputs(node, outcome=outcome)) for node, outcome in conditions]
        is_fed = any(way.inputs for way in ways)
        return Way([node for node, _ in conditions], [ways] if is_fed else [])

    def inputs(self, node: ast.AST, *, outcome: bool = True) -> list[list[Way]]:
        """Return the ways of each value that an expression reads, if conditions decide on it."""
        return [ways for ways in self._inputs(node, outcome=outcome) if any(map(any, ways))]

    def _inputs(self, node: ast.AST, *, outcome: bool = True) -> Iterator[list[Way]]:
        match node:
            case ast.Name(name) if name in self._writes:
                earlier = [it for it in self._writes[name] if _is_before(it.value, node)]
                # In `ok = ok and b`, the earlier values are listed anyway, beside this one.
                if not any(node in ast.walk(it.value) for it in self._writes[name]):
                    yield self._ways(_not_derived(earlier, name), outcome=outcome)
            case ast.Name() | ast.Attribute() if helper := self._of_helper(node):
                yield helper.results(outcome=outcome)
            case ast.Call(callee, arguments, keywords):
                yield from self._inputs(callee, outcome=outcome)
                is_negated = not outcome and ast.unparse(callee) in {"all", "bool"}
                for argument in (*arguments, *keywords):
                    yield from self._inputs(argument, outcome=not is_negated)
            case (
                ast.ListComp(element, loops)
                | ast.SetComp(element, loops)
                | ast.GeneratorExp(element, loops)
                | ast.DictComp(_, element, loops)
            ):
                yield from self._inputs(loops[0].iter)
                tests = [test for loop in loops for test in (loop.iter, *loop.ifs)][1:]
                guards = deciding(tests[-1], outcome=True) if tests else []
                yield self._ways([Write(element, guards, is_element=True)], outcome=outcome)
            case ast.BoolOp() | ast.IfExp():
                yield self._ways([Write(node, [])], outcome=outcome)
            case ast.JoinedStr() | ast.stmt():
                pass
            case _:
                for child in ast.iter_child_nodes(node):
                    yield from self._inputs(child)

    def results(self, *, outcome: bool) -> list[Way]:
        """Return the ways in which the function's result can have an outcome."""
        if self._is_open:
            return []  # The function is recursive.
        self._is_open = True
        ways = self._ways(self._writes.get(RESULT, []), outcome=outcome)
        self._is_open = False
        return ways

    def _ways(self, writes: Sequence[Write], *, outcome: bool) -> list[Way]:
        """Return the ways in which some writes can make a value true, or false."""
        found = []
        for write in writes:
            value, guards, is_element = write
            known = known_outcome(value)
            if known is not None and known != outcome:
                continue  # It is a default, such as `bad = []` or `ok = True`.
            if isinstance(value, ast.IfExp) and known is None:
                sides = [
                    Write(side, deciding(value.test, outcome=side is value.body), is_element)
                    for side in (value.body, value.orelse)
                ]
                found += self._ways(sides, outcome=outcome)
            elif known is not None:
                found.append(self.way_past(guards))
            elif outcome and _is_culprit(write):
                way = self.way_past(guards)
                found.append(Way(way.conditions, [*way.inputs, *self.inputs(value)]))
            else:
                found.append(self.way_past(deciding(value, outcome=outcome)))
        return found


def _not_derived(writes: Sequence[Write], name: str) -> list[Write]:
    """Leave out writes such as `bad = sorted(bad)`, which add no condition."""
    return [
        write
        for write in writes
        if not (isinstance(write.value, ast.Call) and name in map(ast.unparse, write.value.args))
    ]


def names_in(node: ast.AST) -> set[str]:
    """Return the variables that some code mentions."""
    return {it.id for it in ast.walk(node) if isinstance(it, ast.Name)}


def _is_before(first: ast.expr, second: ast.expr) -> bool:
    return (first.end_lineno or 0, first.end_col_offset or 0) <= (second.lineno, second.col_offset)
