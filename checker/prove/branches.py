"""Tells which branches of the reference the paths of a proof take.

A proof says nothing of a branch that none of its paths takes. An `or` can hide a whole rule, so
each comparison and each operand counts as two branches here. The search's `branch_probes` look only
at statements, since they run millions of times.

A branch is named by its text, so a list of branches stays true when lines move.
"""

import ast
import tokenize
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from types import CodeType, ModuleType
from typing import Any, NamedTuple, TypeVar

from malachi_model.checker.search.branch_probes import PLACEHOLDER, writing_to
from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.rule_loader import functions_in

Value = TypeVar("Value")


class Branch(NamedTuple):
    """A function, a case, a loop's body, or one outcome of a condition."""

    name: str
    """Such as "target.store.heal: `a < b` is true"."""
    path: str
    line: int

    @property
    def function(self) -> str:
        """The function that it is in."""
        return self.name.partition(": ")[0]

    @property
    def complaint(self) -> str:
        """The sentence that says that no path takes it."""
        return f'{self.path}:{self.line}: no path takes "{self.name}"'


class Notebook:
    """Takes the names of the branches that have run."""

    def __init__(self) -> None:
        self.taken: set[str] = set()
        self.add = self.taken.add

    def decide(self, value: Value, if_true: str, if_false: str) -> Value:
        """Note the outcome of a condition, and return its value."""
        self.add(if_true if value else if_false)
        return value


def branches_of(modules: Iterable[ModuleType]) -> list[Branch]:
    """Return the branches of the functions and methods of some modules."""
    return [branch for module in modules for branch in _probed(str(module.__file__))[1]]


@contextmanager
def probing(modules: Iterable[ModuleType]) -> Iterator[set[str]]:
    """Within the block, each branch of some modules adds its name to the yielded set.

    A function whose code is not that of its file gets no probes, and so counts as never called.
    """
    notebook = Notebook()
    with ExitStack() as undo:
        for module in modules:
            codes, _ = _probed(str(module.__file__))
            for function in functions_in(module):
                if function.__code__ in codes:
                    undo.callback(setattr, function, "__code__", function.__code__)
                    function.__code__ = writing_to(notebook, codes[function.__code__])
        yield notebook.taken


@cache
def _probed(file: str) -> tuple[dict[CodeType, CodeType], list[Branch]]:
    """Return the code with probes for each plain code of a file, and the file's branches."""
    with tokenize.open(file) as source:
        tree = ast.parse(source.read())
    plain = codes_in(compile(tree, file, "exec", dont_inherit=True))
    prober = _Prober(path_in_model(file) or file)
    prober.probe_functions(tree.body)
    probed = codes_in(compile(ast.fix_missing_locations(tree), file, "exec", dont_inherit=True))
    return {code: probed[key] for key, code in plain.items() if key in probed}, prober.branches


def codes_in(code: CodeType) -> dict[tuple[str, int], CodeType]:
    """Return a code and all codes inside it, by name and line."""
    found = {(code.co_qualname, code.co_firstlineno): code}
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            found |= codes_in(constant)
    return found


class _Prober(ast.NodeTransformer):
    """Adds the probes to the functions of one file, and lists their branches."""

    def __init__(self, path: str) -> None:
        self.branches: list[Branch] = []
        self._path, self._function = path, ""
        self._counts = Counter[str]()

    def probe_functions(self, body: list[ast.stmt], owner: str = "") -> None:
        """Probe the functions of a module or a class."""
        module = self._path.removeprefix("reference/").removesuffix(".py").replace("/", ".")
        for node in body:
            if isinstance(node, ast.ClassDef):
                self.probe_functions(node.body, f"{owner}{node.name}.")
            elif isinstance(node, ast.FunctionDef):
                self._function = f"{module}.{owner}{node.name}"
                node.body = self._block(node.body, node, "it is called")

    def visit_Assert(self, node: ast.Assert) -> ast.AST:
        """Leave an assertion alone: it is meant never to be false."""
        return node

    def visit_If(self, node: ast.If | ast.While) -> ast.AST:
        """Probe the condition of a statement."""
        node.test = self._condition(node.test)
        node.body = [self.visit(each) for each in node.body]
        node.orelse = [self.visit(each) for each in node.orelse]
        return node

    visit_While = visit_If  # noqa: N815 - as `ast` names it

    def visit_IfExp(self, node: ast.IfExp) -> ast.AST:
        """Probe the condition of an expression."""
        node.test = self._condition(node.test)
        node.body, node.orelse = self.visit(node.body), self.visit(node.orelse)
        return node

    def visit_Compare(self, node: ast.Compare) -> ast.AST:
        """Probe a comparison, whatever becomes of its result."""
        return self._condition(node)

    def visit_BoolOp(self, node: ast.BoolOp) -> ast.AST:
        """Probe each operand. The last one may be a mere value, as in `limit or 0`."""
        *tests, last = node.values
        node.values = [*map(self._condition, tests), self.visit(last)]
        return node

    def visit_Call(self, node: ast.Call) -> ast.AST:
        """Probe a call that answers a question."""
        is_test = isinstance(node.func, ast.Name) and node.func.id in {"any", "all", "isinstance"}
        return self._condition(node) if is_test else self.generic_visit(node)

    def visit_comprehension(self, node: ast.comprehension) -> ast.AST:
        """Probe the body and the filters of a comprehension."""
        note = self._call("add", node.iter, f"`{ast.unparse(node.iter)}` has an element")
        node.iter = self.visit(node.iter)
        node.ifs = [ast.UnaryOp(ast.Not(), note), *map(self._condition, node.ifs)]
        return node

    def visit_For(self, node: ast.For) -> ast.AST:
        """Probe the body of a loop."""
        node.body = self._block(node.body, node, f"`{ast.unparse(node.iter)}` has an element")
        node.iter, node.orelse = self.visit(node.iter), [self.visit(it) for it in node.orelse]
        return node

    def visit_match_case(self, node: ast.match_case) -> ast.AST:
        """Probe one case of a `match`."""
        node.guard = node.guard and self._condition(node.guard)
        node.body = self._block(node.body, node.pattern, f"`{ast.unparse(node.pattern)}` matches")
        return node

    def visit_ExceptHandler(self, node: ast.ExceptHandler) -> ast.AST:
        """Probe the handler of an exception."""
        node.body = self._block(node.body, node, "an exception is caught")
        return node

    def _condition(self, node: ast.expr) -> ast.expr:
        if isinstance(node, ast.BoolOp):
            node.values = [self._condition(each) for each in node.values]
        elif isinstance(node, ast.UnaryOp) and isinstance(node.op, ast.Not):
            node.operand = self._condition(node.operand)
        elif not isinstance(node, ast.Constant):
            text = ast.unparse(node)
            probe = self._call("decide", node, f"`{text}` is true", f"`{text}` is false")
            self.generic_visit(node)
            probe.args.insert(0, node)
            return probe
        return node

    def _block(self, block: list[ast.stmt], place: ast.AST, what: str) -> list[ast.stmt]:
        probe = ast.copy_location(ast.Expr(self._call("add", place, what)), place)
        return [probe, *map(self.visit, block)]

    def _call(self, method: str, place: Any, *outcomes: str) -> ast.Call:  # noqa: ANN401 - any node with a line
        """List new branches, and return the call of the notebook that gets their names."""
        names: list[ast.expr] = []
        for what in outcomes:
            name = f"{self._function}: {what}"
            self._counts[name] += 1
            if self._counts[name] > 1:
                name += f" ({self._counts[name]})"
            self.branches.append(Branch(name, self._path, place.lineno))
            names.append(ast.Constant(name))
        note = ast.Attribute(ast.Constant(PLACEHOLDER), method, ast.Load())
        return ast.copy_location(ast.Call(note, names, []), place)
