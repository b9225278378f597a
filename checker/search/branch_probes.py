"""Chooses the branches that a search records, so that `check -v` can list those that never ran.

A rule runs millions of times in a search. So only the cheap branches get `probes`: the two sides of
each `if`, and the cases of each `match`. The cache of verdicts stores with each result the names of
the functions and branches that ran to compute it.
"""

import ast
from collections.abc import Iterable, Mapping
from contextlib import suppress
from inspect import getmodule
from types import CodeType, FunctionType
from typing import NamedTuple

from malachi_model.checker.versions.branches import SIDES, Kind, branches_in
from malachi_model.checker.versions.probes import Probe, ProbedModules, probes_for, unexercised

SEPARATOR = ":"
"""The name of a branch is that of its function, this character, and a number."""
_KINDS = {Kind.CALL, Kind.CASE, *SIDES}


class Probed(NamedTuple):
    """The code of some functions with probes, and their branches."""

    code: dict[FunctionType, CodeType]
    branches: list[Probe]


def with_probes(names: Mapping[FunctionType, str], taken: set[str]) -> Probed:
    """Compile copies of top-level functions that add each branch that they take to `taken`.

    `names` maps each function to the name with which the names of its branches begin. A function is
    left out if its source file cannot be read, or no longer matches the code that is loaded.
    """
    by_name = {f"{it.__module__}.{it.__qualname__}": it for it in names}
    listed: dict[FunctionType, Iterable[Probe]] = {}

    def choose(call: Probe, node: ast.FunctionDef) -> dict[int, Probe]:
        if (function := by_name.get(call.name)) is None:
            return {}
        branches = [branch for branch in branches_in(node) if branch.kind in _KINDS]
        probes = probes_for(branches, call._replace(name=names[function]))
        listed[function] = probes.values()
        # The entry into the function is listed as a branch, but gets no probe. The cache of
        # verdicts already records a function's first call, and a probe would slow down every call.
        return {number: probe for number, probe in probes.items() if probe.within}

    found = Probed({}, [])
    for module in filter(None, {getmodule(function) for function in names}):
        with suppress(OSError, SyntaxError, UnicodeError):
            probed = ProbedModules([module], choose)
            found.code.update(probed.codes(taken))
            found.branches.extend(it for each in probed.functions() for it in listed.pop(each, ()))
    return found


def untaken(branches: Iterable[Probe], taken: frozenset[str]) -> list[Probe]:
    """Return the branches and functions whose names are not in `taken`, by file and line.

    A branch is left out if the branch or function around it never ran either.
    """
    return sorted(unexercised(branches, taken), key=lambda each: (each.path, each.line))
