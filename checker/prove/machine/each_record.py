"""Recognises an invariant that judges each record by itself.

The search shows such an invariant one arbitrary record of each batch, which Z3 chooses. That finds
each violation of these two:

    return all(ack.offset < 2**31 for ack in state.acknowledged)

    for record in state.listed_records(segment_id):
        if record.offset < segment.start_offset:
            return f"{record.value} lies below its segment"

It would not do for an invariant that counts records, compares two, or asks that one exists. So the
function may assign to nothing, and may use records only in such loops, one at a time.
"""

import ast
from collections.abc import Iterable, Sequence

from malachi_model.checker.versions.observing.output import output_call_in

LOOPED = ("acknowledged", "withheld", "records")
"""The attributes over which an invariant may loop."""
ASKED = ("delivered", "expired")
"""Those in which it may look for its record's value."""
KNOWN = ("offset", "key", "range_id", "frontend")
"""What it may read of a record. A value would be text made from an unknown number."""
OF_RECORDS = (*LOOPED, *ASKED, "listed_records", "ordered", "retried", "value")


class _OtherFormError(Exception):
    """The function does more than to judge each record."""


def lines_for_each_record(function: ast.FunctionDef) -> set[int]:
    """Return the lines in which a function takes single records; none if it has another form."""
    reader = _Reader()
    try:
        reader.read_block(function.body, None)
    except _OtherFormError:
        return set()
    return set() if function.decorator_list else reader.lines


class _Reader:
    """Reads a function. In each method, `record` is the variable of the loop over records."""

    def __init__(self) -> None:
        self.lines: set[int] = set()
        self._records: set[str] = set()
        """The variables of all loops over records so far, which outlive their loops."""

    def read_block(self, statements: Sequence[ast.stmt], record: str | None) -> None:
        for statement in statements:
            self._read_statement(statement, record)

    def _read_statement(self, statement: ast.stmt, record: str | None) -> None:
        match statement:
            case ast.Expr(ast.Constant()) | ast.Continue() | ast.Pass():
                pass
            case ast.Expr() if output_call_in(statement):
                pass  # if it does run, the records that it reads are doubted in its own line
            case ast.For(target, source, body, []):
                self.read_block(body, self._read_loop(statement, target, source, record))
            case ast.If(test, body, orelse):
                self._read_expression(test, record)
                self.read_block([*body, *orelse], record)
            case ast.Assert(claim):
                self._read_claim(claim, record)
            case ast.Return(result) if _is_harm(result):
                pass
            case ast.Return(result) if record is None:
                self._read_claim(result or ast.Constant(None), record)
            case _:
                raise _OtherFormError

    def _read_claim(self, claim: ast.expr, record: str | None) -> None:
        match claim:
            case ast.Call(ast.Name("all"), [ast.GeneratorExp() as each]) | ast.UnaryOp(
                ast.Not(), ast.Call(ast.Name("any"), [ast.GeneratorExp() as each])
            ):
                for loop in each.generators:
                    record = self._read_loop(each, loop.target, loop.iter, record)
                    self._read_expressions(loop.ifs, record)
                self._read_expression(each.elt, record)
            case _:
                self._read_expression(claim, record)

    def _read_loop(
        self,
        loop: ast.For | ast.GeneratorExp,
        target: ast.expr,
        source: ast.expr,
        record: str | None,
    ) -> str | None:
        """Return the variable that holds a record within a loop."""
        match source:
            case ast.Attribute(owner, name) | ast.Call(
                ast.Name("sorted"), [ast.Attribute(owner, name)], []
            ) if name in LOOPED:
                parts = [owner]
            case ast.Call(ast.Attribute(owner, "listed_records"), arguments, []):
                parts = [owner, *arguments]
            case _:
                self._read_expression(source, record)
                return record
        if record is not None or not isinstance(target, ast.Name):
            raise _OtherFormError
        self._read_expressions(parts, record)
        self.lines.update(range(loop.lineno, (source.end_lineno or 0) + 1))
        self._records.add(target.id)
        return target.id

    def _read_expression(self, node: ast.AST, record: str | None) -> None:
        match node:
            case ast.Compare(
                ast.Attribute(ast.Name(name), "value"),
                [ast.In() | ast.NotIn()],
                [ast.Attribute(ast.Name(), variable) as asked],
            ) if name == record and variable in ASKED:
                self.lines.add(asked.lineno)
            case ast.Call(ast.Name("len"), [ast.Attribute(owner, "records")]):
                self._read_expression(owner, record)
            case ast.Attribute(_, name) if name in OF_RECORDS:
                raise _OtherFormError
            case ast.Attribute(ast.Name(name), field) if name == record and field in KNOWN:
                pass
            case ast.Name(name) if name in {*self._records, "getattr", "next", "iter"}:
                raise _OtherFormError
            case ast.NamedExpr() | ast.Lambda():
                raise _OtherFormError
            case _:
                self._read_expressions(ast.iter_child_nodes(node), record)

    def _read_expressions(self, nodes: Iterable[ast.AST], record: str | None) -> None:
        for node in nodes:
            self._read_expression(node, record)


def _is_harm(result: ast.expr | None) -> bool:
    """Whether a result is surely a violation: False, or a text that is not empty."""
    match result:
        case ast.Constant(value):
            return value is False or (isinstance(value, str) and bool(value))
        case ast.JoinedStr(parts):
            return any(map(_is_harm, parts))
        case ast.Call(ast.Attribute(ast.Name("json"), "dumps")):
            return True
        case _:
            return False
