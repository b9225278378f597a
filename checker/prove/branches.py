"""Tells which branches of the reference the paths of a proof take.

A proof says nothing of a branch that none of its paths takes. An `or` can hide a whole rule, so
each comparison and each operand counts as two branches here.

A branch is named by its text, as in "target.store.heal: `a < b` is true". So a list of branches
stays true when lines move.
"""

import ast
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import cache
from types import CodeType, FunctionType, ModuleType
from typing import NamedTuple

from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.rule_loader import functions_in
from malachi_model.checker.versions.branches import Kind, branches_in
from malachi_model.checker.versions.probes import Labels, ProbedFile, running

_EVENTS = {
    Kind.CALL: "it is called",
    Kind.CASE: "`{}` matches",
    Kind.HANDLER: "an exception is caught",
    Kind.ELEMENT: "`{}` has an element",
    Kind.LAMBDA: "the lambda that returns `{}` is called",
    Kind.CALLBACK: "`{}` is called",
    Kind.TRUE: "`{}` is true",
    Kind.FALSE: "`{}` is false",
}
"""The kinds of branches that the paths have to take, with their names. The others follow."""


class Branch(NamedTuple):
    """A function, a case, a loop's body, or one outcome of a condition."""

    name: str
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


def branches_of(modules: Iterable[ModuleType]) -> list[Branch]:
    """Return the branches of the functions and methods of some modules."""
    return [branch for module in modules for branch in _probed(str(module.__file__))[1]]


@contextmanager
def probing(modules: Iterable[ModuleType]) -> Iterator[set[str]]:
    """Within the block, each branch of some modules adds its name to the yielded set.

    A function whose code is not that of its file gets no probes, and so counts as never called.
    """
    taken: set[str] = set()
    codes: dict[FunctionType, CodeType] = {}
    for module in modules:
        probed, _ = _probed(str(module.__file__))
        codes |= probed.codes(filter(probed.is_source_of, functions_in(module)), taken)
    with running(codes):
        yield taken


@cache
def _probed(file: str) -> tuple[ProbedFile, list[Branch]]:
    """Return a file with its probes, and their branches."""
    path = path_in_model(file) or file
    module = path.removeprefix("reference/").removesuffix(".py").replace("/", ".")
    listed: list[Branch] = []

    def label(function: str, node: ast.FunctionDef) -> Labels:
        labels, counts = {}, Counter[str]()
        for branch in branches_in(node):
            if branch.kind in _EVENTS:
                name = f"{module}.{function}: {_EVENTS[branch.kind].format(branch.code)}"
                counts[name] += 1
                labels[branch.number] = name if counts[name] == 1 else f"{name} ({counts[name]})"
                listed.append(Branch(labels[branch.number], path, branch.line))
        return labels

    return ProbedFile(file, label), listed
