"""Chooses the branches that a search records, so that `check -v` can list those that never ran.

A *probe* is a piece of code that is compiled into a branch, and adds the branch's name to a set
when it runs. A rule runs millions of times in a search. So only the cheap branches get a probe: the
two sides of each `if`, and the cases of each `match`.
"""

import ast
from collections.abc import Iterable, Mapping
from contextlib import suppress
from itertools import groupby
from types import CodeType, FunctionType
from typing import NamedTuple

from malachi_model.checker.versions.branches import SIDES, Kind, branches_in
from malachi_model.checker.versions.probes import (
    Labels,
    Probe,
    ProbedFile,
    probes_for,
    unexercised,
)

SEPARATOR = ":"
"""The name of a branch is that of its function, this character, and a number."""
_KINDS = {Kind.CALL, Kind.CASE, *SIDES}


class Probed(NamedTuple):
    """The code of some functions with probes, and their branches."""

    code: dict[FunctionType, CodeType]
    branches: list[Probe]


def with_probes(names: Mapping[FunctionType, str], taken: set[str]) -> Probed:
    """Compile functions of modules so that they add each branch that they take to `taken`.

    `names` has a name for each function. A function whose code is not that of its file is left out.
    """
    found = Probed({}, [])
    for file, functions in groupby(sorted(names, key=_file_of), _file_of):
        with suppress(OSError, SyntaxError, UnicodeError):
            code, branches = _probed_file(file, {each: names[each] for each in functions}, taken)
            found.code.update(code)
            found.branches.extend(branches)
    return found


def _probed_file(file: str, names: Mapping[FunctionType, str], taken: set[str]) -> Probed:
    """Do the work of `with_probes` for the functions of one source file."""
    by_name = {function.__code__.co_qualname: function for function in names}
    probes: dict[FunctionType, dict[int, Probe]] = {}

    def label(name: str, node: ast.FunctionDef) -> Labels:
        """Choose the probes of one function. Return each probe's name, by its branch's number."""
        if (function := by_name.get(name)) is None or "." in name:
            # The function is not asked for, or is a method or a nested function.
            return {}
        call = Probe(names[function], None, file, node.lineno, name, "never called")
        probes[function] = probes_for(
            [branch for branch in branches_in(node) if branch.kind in _KINDS], call
        )
        # The cache notes the call itself, and at no cost after the first one.
        return {
            number: probe.name for number, probe in probes[function].items() if probe is not call
        }

    probed = ProbedFile(file, label)
    current = [function for function in probes if probed.is_source_of(function)]
    branches = [probe for function in current for probe in probes[function].values()]
    return Probed(probed.codes(current, taken), branches)


def untaken(branches: Iterable[Probe], taken: frozenset[str]) -> list[Probe]:
    """Return the branches and functions that never ran, except those inside another such one."""
    return sorted(unexercised(branches, taken), key=lambda each: (each.path, each.line))


def _file_of(function: FunctionType) -> str:
    return function.__code__.co_filename
