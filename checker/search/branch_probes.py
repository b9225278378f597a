"""Compiles functions again with a probe in each branch, to learn which branches a search takes.

A branch is one side of an `if`, as a statement or as an expression, or a case of a `match`. A probe
adds the name of its branch to a set. That costs far less than a tracer, which doubles the time of a
search.
"""

import ast
import tokenize
from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby
from types import CodeType, FunctionType
from typing import NamedTuple

PLACEHOLDER = "replaced by a _Notebook"
SEPARATOR = ":"
"""The name of a branch is that of its function, this character, and a number."""


class Branch(NamedTuple):
    """A branch, or a whole function."""

    name: str
    within: str | None
    """The name of the branch or function that it is directly in; None for a function."""
    file: str
    line: int
    function: str
    missing: str
    """What has not happened, if it was never taken."""


class Probed(NamedTuple):
    """The code of some functions with probes, and their branches."""

    code: dict[FunctionType, CodeType]
    branches: list[Branch]


class _Notebook:
    """Adds names to a set. Unlike the set, it can be hashed, as a constant of code must."""

    __slots__ = ("add",)

    def __init__(self, taken: set[str]) -> None:
        self.add = taken.add


def with_probes(names: Mapping[FunctionType, str], taken: set[str]) -> Probed:
    """Compile functions of modules so that they add each branch that they take to `taken`.

    `names` has a name for each function. A function whose code is not that of its file is left out.
    """
    found = Probed({}, [])
    by_file = sorted(names, key=_file_of)
    for file, functions in groupby(by_file, _file_of):
        try:
            with tokenize.open(file) as source:
                tree = ast.parse(source.read())
        except (OSError, SyntaxError, UnicodeError):
            continue
        written = {*_functions_in(compile(tree, file, "exec", dont_inherit=True))}
        chosen = {each.__name__: each for each in functions if each.__code__ in written}
        for node in tree.body:
            if isinstance(node, ast.FunctionDef) and node.name in chosen:
                found.branches.extend(_Prober(names[chosen[node.name]], file, node).branches)
        for code in _functions_in(compile(tree, file, "exec", dont_inherit=True)):
            function = chosen.get(code.co_name)
            if function and code.co_firstlineno == function.__code__.co_firstlineno:
                found.code[function] = writing_to(_Notebook(taken), code)
    return found


def untaken(branches: Iterable[Branch], taken: frozenset[str]) -> list[Branch]:
    """Return the branches and functions that are not `taken`, but none inside another one."""
    missed = (each for each in branches if each.name not in taken)
    outermost = (each for each in missed if each.within is None or each.within in taken)
    return sorted(outermost, key=lambda each: (each.file, each.line))


def _file_of(function: FunctionType) -> str:
    return function.__code__.co_filename


def _functions_in(module: CodeType) -> Iterator[CodeType]:
    return (each for each in module.co_consts if isinstance(each, CodeType))


def writing_to(notebook: object, code: CodeType) -> CodeType:
    """Return the code with `notebook` as a constant in the place of `PLACEHOLDER`.

    A constant needs no global name, which would change the hash of the module.
    """

    def filled(constant: object) -> object:
        if isinstance(constant, CodeType):
            return writing_to(notebook, constant)
        return notebook if isinstance(constant, str) and constant == PLACEHOLDER else constant

    return code.replace(co_consts=tuple(map(filled, code.co_consts)))


class _Prober(ast.NodeTransformer):
    """Adds the probes to the definition of one function, and lists its branches."""

    def __init__(self, name: str, file: str, function: ast.FunctionDef) -> None:
        self._within = name
        self.branches = [Branch(name, None, file, function.lineno, function.name, "never called")]
        function.body = [self.visit(each) for each in function.body]

    def visit_If(self, node: ast.If) -> ast.If:
        """Probe both sides of a statement, even if it has no `else`."""
        node.test = self.visit(node.test)
        node.body = self._probed_block(node.body, node.test, "the condition is never true")
        node.orelse = self._probed_block(node.orelse, node.test, "the condition is never false")
        return node

    def visit_IfExp(self, node: ast.IfExp) -> ast.IfExp:
        """Probe both sides of an expression."""
        node.test = self.visit(node.test)
        node.body = self._probed_value(node.body, node.test, "the condition is never true")
        node.orelse = self._probed_value(node.orelse, node.test, "the condition is never false")
        return node

    def visit_match_case(self, node: ast.match_case) -> ast.match_case:
        """Probe one case of a `match`."""
        node.body = self._probed_block(node.body, node.pattern, "the case never matches")
        return node

    def _probed_block(
        self, block: list[ast.stmt], place: ast.expr | ast.pattern, missing: str
    ) -> list[ast.stmt]:
        outer, probe = self._within, self._enter_branch(place, missing)
        block = [ast.copy_location(ast.Expr(probe), place), *map(self.visit, block)]
        self._within = outer
        return block

    def _probed_value(self, value: ast.expr, place: ast.expr, missing: str) -> ast.expr:
        outer, probe = self._within, self._enter_branch(place, missing)
        probed = ast.BoolOp(ast.Or(), [probe, self.visit(value)])  # a probe returns None
        self._within = outer
        return ast.copy_location(probed, value)

    def _enter_branch(self, place: ast.expr | ast.pattern, missing: str) -> ast.expr:
        """List a new branch, go on inside it, and return its probe."""
        whole = self.branches[0]
        name = f"{whole.name}{SEPARATOR}{len(self.branches)}"
        self.branches.append(
            whole._replace(name=name, within=self._within, line=place.lineno, missing=missing)
        )
        self._within = name
        note = ast.Attribute(ast.Constant(PLACEHOLDER), "add", ast.Load())
        probe = ast.Call(note, [ast.Constant(name)], [])
        for node in (probe, note, note.value, *probe.args):
            ast.copy_location(node, place)
        return probe
