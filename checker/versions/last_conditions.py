"""Finds the conditions that stand between an invariant and a failure.

An invariant that holds never reaches a `return` of a sentence, so coverage of its lines cannot show
that it was tested. It was if it evaluated the *last condition* before such a return:

    if not isinstance(call.result, Page):
        return None
    for record in call.result.records:
        if record.key is None:             # the last condition
            return "a record has no key"

In `a and b`, that is `b`. A result that is computed, as in `return end <= limit`, is its own last
condition. A condition that only chooses between failures is none. This module only reads syntax:
`data_flow` adds the conditions that feed these, and `probed_invariants` makes them all report.
"""

import ast
from collections.abc import Callable, Iterator, Sequence

from malachi_model.checker.versions.data_flow import (
    Condition,
    Conditions,
    DataFlow,
    Way,
    deciding,
    is_sentence,
    known_outcome,
    names_in,
)

Function = ast.FunctionDef | ast.Lambda
_JUMPS = (ast.Return, ast.Continue, ast.Break)


def _is_success(value: ast.expr | None) -> bool:
    return value is None or (isinstance(value, ast.Constant) and value.value in {None, True})


def _is_failure(value: ast.expr | None) -> bool:
    if isinstance(value, ast.IfExp):
        return _is_failure(value.body) and _is_failure(value.orelse)
    return value is not None and not _is_success(value) and is_sentence(value)


def _always_fails(statements: Sequence[ast.stmt]) -> bool:
    """Whether a call that gets to some statements fails, whatever their conditions say."""
    jumps = (node for it in statements for node in ast.walk(it) if isinstance(node, _JUMPS))
    if not all(isinstance(it, ast.Return) and _is_failure(it.value) for it in jumps):
        return False
    match statements:
        case [*_, ast.If(_, body, orelse)]:
            return _always_fails(body) and _always_fails(orelse)
        case _:
            return any(isinstance(it, ast.Return | ast.Raise) for it in statements)


def _only_words(function: ast.FunctionDef) -> bool:
    results = (node.value for node in ast.walk(function) if isinstance(node, ast.Return))
    return _always_fails(function.body) and all(it and known_outcome(it) for it in results)


class Failures:
    """Follows the control flow of a function to each result that can be a failure."""

    def __init__(
        self,
        function: Function,
        of_helper: Callable[[ast.expr], Failures | None],
        flow_of_helper: Callable[[ast.expr], DataFlow | None],
    ) -> None:
        """The callbacks analyse a function whose result is returned, and one that is only read."""
        self.found: list[Way] = []
        """The way to each failure. It has no conditions if the failure is unconditional."""
        self.raised: list[Way] = []
        """Those of them that raise, and so also fail a caller that ignores the result."""
        self.flow = DataFlow(self._flow_of)
        self._of_helper = of_helper
        self._flow_of_helper = flow_of_helper
        self._inner: dict[str, Failures] = {}
        """The functions that are defined inside this one."""
        self._assigned: dict[str, list[tuple[ast.expr, Conditions]]] = {}
        """The values of each variable so far, with the last conditions before their assignments."""
        if isinstance(function, ast.Lambda):
            self._block([ast.Return(function.body)], [])
        else:
            self._block(function.body, [])
            if _only_words(function):
                self.flow = DataFlow(self._flow_of)  # None of its conditions feeds a caller's.

    def _flow_of(self, callee: ast.expr) -> DataFlow | None:
        inner = self._inner.get(ast.unparse(callee))
        return inner.flow if inner else self._flow_of_helper(callee)

    def _failures_of(self, callee: ast.expr) -> list[Way] | None:
        helper = self._inner.get(ast.unparse(callee)) or self._of_helper(callee)
        return helper.found if helper else None

    def _fail(self, last: Conditions) -> None:
        self.found.append(self.flow.way_past(last))

    def _block(self, statements: Sequence[ast.stmt], last: Conditions) -> Conditions:
        """Walk some statements, and return the last conditions with which a call gets past them."""
        settled = None
        for at, statement in enumerate(statements):
            if settled is None and _always_fails(statements[at:]):
                settled = [*self.found, self.flow.way_past(last)]
            self.flow.record(statement, last)
            after = self._statement(statement, last)
            if settled is not None:
                self.found = list(settled)  # Later conditions only choose the wording.
            if isinstance(statement, (*_JUMPS, ast.Raise)):
                return []
            # Without a jump, its conditions do not decide whether the next statement runs.
            if any(isinstance(node, _JUMPS) for node in ast.walk(statement)):
                last = after
        return last

    def _call_for_effect(self, callee: ast.expr, last: Conditions) -> None:
        helper = self._inner.get(ast.unparse(callee)) or self._of_helper(callee)
        for way in helper.raised if helper else ():
            self.raised.append(way if way.conditions else self.flow.way_past(last))
            self.found.append(self.raised[-1])

    def _statement(self, statement: ast.stmt, last: Conditions) -> Conditions:  # noqa: C901 - a case for each kind
        match statement:
            case ast.Return(ast.expr() as value):
                self._result(value, last)
            case ast.Raise():
                self._fail(last)
                self.raised.append(self.found[-1])
            case ast.Expr(ast.Call(callee)):
                self._call_for_effect(callee, last)
            case ast.FunctionDef(name):
                self._inner[name] = Failures(statement, self._of_helper, self._flow_of_helper)
            case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(
                ast.Name(name), _, ast.expr() as value
            ):
                self._assigned.setdefault(name, []).append((value, last))
            case ast.If(test, body, orelse) | ast.While(test, body, orelse):
                after = self._block(body, deciding(test, outcome=True))
                return after + self._block(orelse, deciding(test, outcome=False))
            case ast.For(_, collection, body, orelse):
                self._block(body, [Condition(collection)])
                return self._block(orelse, [Condition(collection)]) or [Condition(collection)]
            case ast.Match():
                return list(self._cases(statement))
            case ast.With(_, body):
                return self._block(body, last)
            case ast.Try(body, handlers, orelse, final):
                caught = [
                    it
                    for handler in handlers
                    for it in self._block(handler.body, [Condition(body[0])])
                ]
                return self._block(final, caught + self._block([*body, *orelse], last))
            case _:
                pass
        return last

    def _cases(self, statement: ast.Match) -> Iterator[Condition]:
        """Walk a `match`, and yield the last conditions with which a call gets past it."""
        for case in statement.cases:
            chosen: Conditions = [Condition(statement.subject)]
            if case.guard is not None:
                chosen = deciding(case.guard, outcome=True)
            yield from self._block(case.body, chosen)
        if ast.unparse(statement.cases[-1].pattern) != "_":
            yield Condition(statement.subject)

    def _result(self, value: ast.expr, last: Conditions) -> None:
        """Note the failures among the values of a returned expression."""
        match value:
            case _ if _is_success(value):
                pass
            case _ if _is_failure(value):
                self._fail(last)
            case ast.IfExp(test, body, orelse):
                self._result(body, deciding(test, outcome=True))
                self._result(orelse, deciding(test, outcome=False))
            case ast.BoolOp(ast.Or(), [*_, before, final]) if _is_success(final):
                self._fail(deciding(before, outcome=True))
            case ast.BoolOp(ast.Or(), [*_, before, final]):
                self._result(final, deciding(before, outcome=False))
            case ast.Call(ast.Name("next"), [ast.GeneratorExp(element, [*_, loop]), default]):
                is_chosen = (
                    deciding(loop.ifs[-1], outcome=True) if loop.ifs else [Condition(loop.iter)]
                )
                self._result(element, is_chosen)
                self._result(default, [Condition(value)])
            case ast.Call(callee, arguments) if (inner := self._failures_of(callee)) is not None:
                given = [ways for argument in arguments for ways in self.flow.inputs(argument)]
                for conditions, inputs in inner:
                    way = Way(conditions, [*inputs, *given])
                    self.found.append(way if conditions else self.flow.way_past(last))
            case ast.Name():
                self._variable(value, last)
            case _:
                self._fail(deciding(value, outcome=False))

    def _variable(self, name: ast.Name, last: Conditions) -> None:
        """Note the failures among the values of a returned variable."""
        # It is taken out meanwhile, because its value may refer to the variable itself.
        assigned = self._assigned.pop(name.id, [])
        values = [value for value, _ in assigned]
        read = {it for test in last for it in names_in(test.node)}
        callees = (it.func for it in values if isinstance(it, ast.Call))
        is_of_helper = any(way.conditions for it in callees for way in self._failures_of(it) or ())
        # The assignments decide in `harm = _check(call)`, or if `harm = None` is overwritten later.
        if is_of_helper or any(map(_is_success, values)):
            for value, conditions in assigned:
                self._result(value, conditions)
        elif name.id != "built_in" and (name.id in read or all(map(is_sentence, values))):
            self._fail(last)
        else:
            self._fail([Condition(name, outcome=False)])
        self._assigned[name.id] = assigned
