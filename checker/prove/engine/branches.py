"""Tells which branches of the reference the paths of a proof take.

A proof says nothing of a branch that none of its paths takes. An `or` can hide a whole rule, so
each comparison and each operand counts as two branches here.

A branch is named by its text, as in "target.store.heal: `a < b` is true". So a list of branches
stays true when lines move.
"""

import ast
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from functools import cache
from types import ModuleType
from typing import NamedTuple

from malachi_model.checker.prove.engine.edited_branches import edited_probes_in
from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.rule_loader import functions_in
from malachi_model.checker.versions.branches import Kind, branches_in
from malachi_model.checker.versions.patching import Patch, code_patches, patched
from malachi_model.checker.versions.probes import Labels, Probe, ProbedFile, unexercised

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
    function: str
    """The function that it is in, such as `target.store.locate`."""
    path: str
    line: int

    @property
    def complaint(self) -> str:
        """The sentence that says that no path takes it."""
        return f'{self.path}:{self.line}: no path takes "{self.name}"'


class _File(NamedTuple):
    """A file of the roles with its probes."""

    probed: ProbedFile
    branches: list[Branch]
    edited: list[tuple[Probe, str]]
    """Each edited branch, with the label under which a path reports it."""


def definition_name(path: str, function: str) -> str:
    """Return the proof's name for a function of a file, such as `target.store.locate`."""
    module = path.removeprefix("reference/").removesuffix(".py").replace("/", ".")
    return f"{module}.{function}"


def branches_of(modules: Iterable[ModuleType]) -> list[Branch]:
    """Return the branches of the functions and methods of some modules."""
    return [it for module in modules for it in _probed(module, has_edits=False).branches]


def untaken_edits(modules: Iterable[ModuleType], taken: Collection[str]) -> list[Probe]:
    """Return the outermost edited branches of some modules that are not among the `taken` ones."""
    edited = [each for module in modules for each in _probed(module, has_edits=True).edited]
    passed = {probe.name for probe, label in edited if label in taken}
    return unexercised((probe for probe, _ in edited), passed)


@contextmanager
def probing(modules: Iterable[ModuleType], *, has_edits: bool) -> Iterator[set[str]]:
    """Within the block, each branch of some modules adds its name to the yielded set.

    With `has_edits`, so does each edited statement, for `untaken_edits`. A function whose code is
    not that of its file gets no probes, and so counts as never called.
    """
    taken: set[str] = set()
    patches: list[Patch] = []
    for module in modules:
        probed = _probed(module, has_edits=has_edits).probed
        functions = filter(probed.is_source_of, functions_in(module))
        patches += code_patches(probed.codes(functions, taken))
    with patched(patches):
        yield taken


@cache
def _probed(module: ModuleType, *, has_edits: bool) -> _File:
    # A probe is code inserted at a branch, which reports its label when a path gets there. `label`
    # names one function's probes, and fills the two lists as it goes.
    file = str(module.__file__)
    path = path_in_model(file) or file
    branches: list[Branch] = []
    edited: list[tuple[Probe, str]] = []

    def label(function: str, node: ast.FunctionDef) -> Labels:
        labels, counts = {}, Counter[str]()
        full_name = definition_name(path, function)
        for branch in branches_in(node):
            if branch.kind in _EVENTS:
                event = _EVENTS[branch.kind].format(branch.code)
                name = f"{full_name}: {event}"
                counts[name] += 1
                labels[branch.number] = name if counts[name] == 1 else f"{name} ({counts[name]})"
                branches.append(Branch(labels[branch.number], full_name, path, branch.line))
        if has_edits:
            for number, probe in edited_probes_in(path, function).items():
                # A branch has only one probe, so an edited one keeps the name that it has already.
                edited.append((probe, labels.setdefault(number, probe.name)))
        return labels

    return _File(ProbedFile(file, label), branches, edited)
