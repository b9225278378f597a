"""Finds the conditions that stand between an invariant and a failure.

An invariant that holds never reaches a `return` of a sentence, so coverage of its lines cannot show
that it was tested. It was if it evaluated the *last condition* before such a return:

    if not isinstance(call.result, Page):
        return None
    for record in call.result.records:
        if record.key is None:             # the last condition
            return "a record has no key"

In `a and b`, that is `b`. A result that is computed, as in `return end <= limit`, is its own last
condition. This module only reads syntax, and `probed_invariants` makes the conditions report.
"""

import ast
from collections.abc import Callable, Iterator, Sequence

Conditions = list[ast.AST]
"""The last conditions before one place, one for each way of getting there."""
Function = ast.FunctionDef | ast.Lambda
_GIVE_A_SENTENCE = ("str", "repr", "Harm", "format", "join", "strip", "min", "max", "pop")
_JUMPS = (ast.Return, ast.Continue, ast.Break)


def _deciding(test: ast.expr, *, outcome: bool) -> Conditions:
    """Return the operands of a test that can be the last before it has an outcome."""
    match test:
        case ast.UnaryOp(ast.Not(), operand):
            return _deciding(operand, outcome=not outcome)
        case ast.BoolOp(operator, values):
            operands = [it for it in values if not isinstance(it, ast.Constant | ast.JoinedStr)]
            if isinstance(operator, ast.And) == outcome:
                operands = operands[-1:]
            return [last for operand in operands for last in _deciding(operand, outcome=outcome)]
        case ast.Call(ast.Name(name), [ast.GeneratorExp(element) | ast.ListComp(element)]) if (
            name == ("any" if outcome else "all") and not isinstance(element, ast.Constant)
        ):
            return _deciding(element, outcome=outcome)
        case _:
            return [test]


def _is_success(value: ast.expr | None) -> bool:
    return value is None or (isinstance(value, ast.Constant) and value.value in {None, True})


def _is_sentence(value: ast.expr) -> bool:
    """Whether an expression only words a failure, and does not decide whether there is one."""
    match value:
        case ast.Call(ast.Name(name) | ast.Attribute(attr=name)):
            return name in _GIVE_A_SENTENCE
        case _:
            return isinstance(value, ast.Constant | ast.JoinedStr | ast.BinOp | ast.Subscript)


class Failures:
    """Follows the control flow of a function to each result that can be a failure."""

    def __init__(
        self, function: Function, of_helper: Callable[[ast.expr], list[Conditions] | None]
    ) -> None:
        """`of_helper` gives the failures of a called function, or None if they are unknown."""
        self.found: list[Conditions] = []
        """The last conditions of each failure. There are none if it is unconditional."""
        self._of_helper = of_helper
        self._assigned: dict[str, list[tuple[ast.expr, Conditions]]] = {}
        """The values of each variable so far, with the last conditions before their assignments."""
        if isinstance(function, ast.Lambda):
            self._result(function.body, [])
        else:
            self._block(function.body, [])

    def _block(self, statements: Sequence[ast.stmt], last: Conditions) -> Conditions:
        """Walk some statements, and return the last conditions with which a call gets past them."""
        for statement in statements:
            after = self._statement(statement, last)
            if isinstance(statement, (*_JUMPS, ast.Raise)):
                return []
            # Without a jump, its conditions do not decide whether the next statement runs.
            if any(isinstance(node, _JUMPS) for node in ast.walk(statement)):
                last = after
        return last

    def _statement(self, statement: ast.stmt, last: Conditions) -> Conditions:
        match statement:
            case ast.Return(ast.expr() as value):
                self._result(value, last)
            case ast.Raise():
                self.found.append(last)
            case ast.Assert():
                self.found.append([statement])
            case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(
                ast.Name(name), _, ast.expr() as value
            ):
                self._assigned.setdefault(name, []).append((value, last))
            case ast.If(test, body, orelse) | ast.While(test, body, orelse):
                after = self._block(body, _deciding(test, outcome=True))
                return after + self._block(orelse, _deciding(test, outcome=False))
            case ast.For(_, collection, body, orelse):
                self._block(body, [collection])
                return self._block(orelse, [collection]) or [collection]
            case ast.Match():
                return list(self._cases(statement))
            case ast.With(_, body):
                return self._block(body, last)
            case ast.Try(body, handlers, orelse, final):
                caught = [it for handler in handlers for it in self._block(handler.body, [body[0]])]
                return self._block(final, caught + self._block([*body, *orelse], last))
            case _:
                pass
        return last

    def _cases(self, statement: ast.Match) -> Iterator[ast.AST]:
        """Walk a `match`, and yield the last conditions with which a call gets past it."""
        for case in statement.cases:
            chosen: Conditions = [statement.subject]
            if case.guard is not None:
                chosen = _deciding(case.guard, outcome=True)
            yield from self._block(case.body, chosen)
        if ast.unparse(statement.cases[-1].pattern) != "_":
            yield statement.subject

    def _result(self, value: ast.expr, last: Conditions) -> None:
        """Note the failures among the values of a returned expression."""
        match value:
            case _ if _is_success(value):
                pass
            case ast.IfExp(test, body, orelse):
                self._result(body, _deciding(test, outcome=True))
                self._result(orelse, _deciding(test, outcome=False))
            case ast.BoolOp(ast.Or(), [*_, before, final]) if _is_success(final):
                self.found.append(_deciding(before, outcome=True))
            case ast.BoolOp(ast.Or(), [*_, before, final]):
                self._result(final, _deciding(before, outcome=False))
            case ast.Call(ast.Name("next"), [ast.GeneratorExp(element, [*_, loop]), default]):
                is_chosen = _deciding(loop.ifs[-1], outcome=True) if loop.ifs else [loop.iter]
                self._result(element, list(is_chosen))
                self._result(default, [value])
            case ast.Call(callee) if (inner := self._of_helper(callee)) is not None:
                self.found += [conditions or last for conditions in inner]
            case ast.Name():
                self._variable(value, last)
            case _:
                self.found.append(last if _is_sentence(value) else _deciding(value, outcome=False))

    def _variable(self, name: ast.Name, last: Conditions) -> None:
        """Note the failures among the values of a returned variable."""
        # It is taken out meanwhile, because its value may refer to the variable itself.
        assigned = self._assigned.pop(name.id, [])
        values = [value for value, _ in assigned]
        read = {node.id for test in last for node in ast.walk(test) if isinstance(node, ast.Name)}
        is_of_helper = any(
            isinstance(it, ast.Call) and any(self._of_helper(it.func) or ()) for it in values
        )
        # The assignments decide in `harm = _check(call)`, or if `harm = None` is overwritten later.
        if is_of_helper or any(map(_is_success, values)):
            for value, conditions in assigned:
                self._result(value, conditions)
        elif name.id != "built_in" and (name.id in read or all(map(_is_sentence, values))):
            self.found.append(last)
        else:
            self.found.append([name])
        self._assigned[name.id] = assigned
