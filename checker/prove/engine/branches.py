"""Tells which branches of the reference the paths of a proof take.

A proof says nothing of a branch that none of its paths takes. An `or` can hide a whole rule, so
each comparison and each operand counts as two branches here.

A branch is named by its text, as in "target.store.heal: `a < b` is true". So a list of branches
stays true when lines move.
"""

import ast
from collections import Counter
from collections.abc import Collection, Iterable
from contextlib import AbstractContextManager
from functools import cache
from types import ModuleType

from malachi_model.checker.prove.engine.edited_branches import edited_probes_in
from malachi_model.checker.versions.branches import Kind, branches_in
from malachi_model.checker.versions.probes import (
    Probe,
    ProbedModules,
    unexercised,
)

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
_UNTAKEN = "no path takes"
"""How the complaint about a branch begins, unless it is probed as part of an edit."""


def definition_name(path: str, function: str) -> str:
    """Return the proof's name for a function of a file, such as `target.store.locate`."""
    module = path.removeprefix("reference/").removesuffix(".py").replace("/", ".")
    return f"{module}.{function}"


def branches_of(modules: Iterable[ModuleType]) -> list[Probe]:
    """Return the branches of some modules. The `function` of each is a `definition_name`."""
    return _probed(*modules, has_edits=False).points


def untaken_edits(modules: Iterable[ModuleType], taken: Collection[str]) -> list[Probe]:
    """Return the outermost edited branches of some modules that are not among the `taken` ones."""
    probes = _probed(*modules, has_edits=True).points
    return unexercised((it for it in probes if not it.missing.startswith(_UNTAKEN)), taken)


def probing(modules: Iterable[ModuleType], *, has_edits: bool) -> AbstractContextManager[set[str]]:
    """Within the block, each branch of some modules adds its name to the yielded set.

    With `has_edits`, so does each edited statement, for `untaken_edits`. A function whose code is
    not that of its file gets no probes, and so counts as never called.
    """
    return _probed(*modules, has_edits=has_edits).measuring()


@cache
def _probed(*modules: ModuleType, has_edits: bool) -> ProbedModules[Probe]:
    return ProbedModules(modules, _with_edits if has_edits else _named_branches)


def _named_branches(call: Probe, node: ast.FunctionDef) -> dict[int, Probe]:
    probes, counts = {}, Counter[str]()
    function = definition_name(call.path, call.function)
    for branch in branches_in(node):
        if branch.kind in _EVENTS:
            text = f"{function}: {_EVENTS[branch.kind].format(branch.code)}"
            counts[text] += 1
            name = text if counts[text] == 1 else f"{text} ({counts[text]})"
            missing = f'{_UNTAKEN} "{name}"'
            probes[branch.number] = Probe(name, None, call.path, branch.line, function, missing)
    return probes


def _with_edits(call: Probe, node: ast.FunctionDef) -> dict[int, Probe]:
    probes, names = _named_branches(call, node), dict[str | None, str]()
    for number, edited in edited_probes_in(call, node).items():
        # A branch has only one probe, so an edited one keeps the name that it has already.
        name = names[edited.name] = probes.pop(number, edited).name
        probes[number] = edited._replace(name=name, within=names.get(edited.within))
    return probes
