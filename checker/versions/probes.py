"""Puts probes into the edited parts of a function, to learn whether runs exercise them.

A statement is exercised when it runs. A condition is exercised when it has been both true and
false, and so is each operand of an `and` or an `or`.
"""

import ast
from collections.abc import Collection, Iterable, Iterator
from difflib import SequenceMatcher
from typing import NamedTuple

NOTE, DECIDE = "__note__", "__decide__"
"""The functions that probed code calls: `NOTE(name)`, and `DECIDE(value, if_true, if_false)`."""
BLOCKS = ("body", "orelse", "finalbody", "cases", "handlers")
Line = ast.stmt | ast.match_case | ast.ExceptHandler


class Probe(NamedTuple):
    """Something that a run has to do to exercise an edit."""

    name: str
    within: str | None
    """The probe that a run has to pass first; None for the call of a function."""
    path: str
    line: int
    function: str
    missing: str
    """What has not happened, if no run has passed it."""
    is_recorded: bool
    """Whether it is in the recorded code, which the edit has removed or replaced."""


def unexercised(probes: Iterable[Probe], taken: Collection[str]) -> list[Probe]:
    """Return the outermost probes that are not taken.

    Of a function's recorded code, they are returned only if all of its new code has run.
    """
    missed = [
        probe
        for probe in probes
        if probe.name not in taken and (probe.within is None or probe.within in taken)
    ]
    named = {(probe.path, probe.function) for probe in missed if not probe.is_recorded}
    return [it for it in missed if not (it.is_recorded and (it.path, it.function) in named)]


def _lines(node: ast.AST, depth: int = 0) -> Iterator[tuple[Line, str]]:
    """Yield each statement in a node, with its indented text up to its first block."""
    for block in BLOCKS:
        for line in getattr(node, block, ()):
            header = ast.unparse(line).strip().partition("\n")[0]
            yield line, f"{depth} {block} {header}"
            yield from _lines(line, depth + 1)


def _edited_lines(function: ast.FunctionDef, other: ast.AST | None) -> set[Line]:
    """Return the statements of a function that its other version does not have in that place."""
    own = list(_lines(function))
    others = [] if other is None else [text for _, text in _lines(other)]
    matcher = SequenceMatcher(None, [text for _, text in own], others, autojunk=False)
    return {
        line
        for change, start, end, _, _ in matcher.get_opcodes()
        if change != "equal"
        for line, _ in own[start:end]
    }


def _only_raises(block: list[ast.stmt]) -> bool:
    return len(block) == 1 and isinstance(block[0], ast.Raise)


class Prober(ast.NodeTransformer):
    """Adds probes to a function where it differs from its other version, and lists them."""

    def __init__(self, function: ast.FunctionDef, other: ast.AST | None, call: Probe) -> None:
        self.probes = [call]
        self._within = call.name
        self._edited = _edited_lines(function, other)
        function.body = [self._note(call.name, function), *self._block(function.body)]

    def _block(self, block: list[ast.stmt]) -> list[ast.stmt]:
        outer, probed = self._within, []
        for line in block:
            # What may not happen is raised, so no run has to get there.
            if line in self._edited and not isinstance(line, ast.Raise | ast.Assert):
                self._within = self._add(line, "this line never ran")
                probed.append(self._note(self._within, line))
                self._probe_expressions(line)
            self._probe_blocks(line)
            probed.append(line)
        self._within = outer
        return probed

    def _probe_expressions(self, line: ast.stmt) -> None:
        if isinstance(line, ast.If | ast.While):
            if not _only_raises(line.body):
                line.test = self._condition(line.test)
            return
        for name, value in ast.iter_fields(line):
            if isinstance(value, ast.expr):
                setattr(line, name, self.visit(value))

    def _probe_blocks(self, line: Line) -> None:
        for name in ("body", "orelse", "finalbody"):
            if hasattr(line, name):
                setattr(line, name, self._block(getattr(line, name)))
        for case in (*getattr(line, "cases", ()), *getattr(line, "handlers", ())):
            if case in self._edited:
                self._edited.add(case.body[0])
                if getattr(case, "guard", None) is not None:
                    case.guard = self._condition(case.guard)
            self._probe_blocks(case)

    def visit_IfExp(self, node: ast.IfExp) -> ast.expr:
        """Probe the condition of an expression."""
        node.test = self._condition(node.test)
        node.body, node.orelse = self.visit(node.body), self.visit(node.orelse)
        return node

    def visit_comprehension(self, node: ast.comprehension) -> ast.comprehension:
        """Probe the filters of a comprehension."""
        node.iter = self.visit(node.iter)
        node.ifs = [self._condition(each) for each in node.ifs]
        return node

    def visit_BoolOp(self, node: ast.BoolOp) -> ast.expr:
        """Probe the operands. The last one may be no condition, as in `limit or 0`."""
        *first, last = node.values
        is_condition = isinstance(last, ast.Compare | ast.UnaryOp)
        node.values = [self._condition(each) for each in first]
        node.values.append(self._condition(last) if is_condition else self.visit(last))
        return node

    def _condition(self, node: ast.expr) -> ast.expr:
        if isinstance(node, ast.Constant):
            return node
        if isinstance(node, ast.BoolOp):
            node.values = [self._condition(each) for each in node.values]
            return node
        text = ast.unparse(node)
        names = [self._add(node, f"`{text}` was never {side}") for side in ("true", "false")]
        arguments = [self.visit(node), *map(ast.Constant, names)]
        return ast.copy_location(ast.Call(ast.Name(DECIDE, ast.Load()), arguments, []), node)

    def _add(self, node: ast.stmt | ast.expr, missing: str) -> str:
        """List a new probe, and return its name."""
        call = self.probes[0]
        name = f"{call.name}:{len(self.probes)}"
        self.probes.append(
            call._replace(name=name, within=self._within, line=node.lineno, missing=missing)
        )
        return name

    @staticmethod
    def _note(name: str, place: ast.stmt) -> ast.stmt:
        call = ast.Call(ast.Name(NOTE, ast.Load()), [ast.Constant(name)], [])
        return ast.copy_location(ast.Expr(call), place)
