"""Chooses the branches that a search records, so that `check -v` can list those that never ran.

A *probe* is a piece of code that is compiled into a branch, and adds the branch's name to a set
when it runs. A rule runs millions of times in a search. So only the cheap branches get a probe: the
two sides of each `if`, and the cases of each `match`.

A `Probe` describes one such branch, with its name and its line. The caller is the cache of
verdicts, which stores with each result the names of the functions and branches that ran to compute
it.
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
    """Compile copies of top-level functions that add each branch that they take to `taken`.

    `names` maps each function to the name with which the names of its branches begin. A function is
    left out if its source file cannot be read, or no longer matches the code that is loaded.
    """
    found = Probed({}, [])
    for file, functions in groupby(sorted(names, key=_file_of), _file_of):
        with suppress(OSError, SyntaxError, UnicodeError):
            code, branches = _probed_file(file, {each: names[each] for each in functions}, taken)
            found.code.update(code)
            found.branches.extend(branches)
    return found


def _probed_file(file: str, names: Mapping[FunctionType, str], taken: set[str]) -> Probed:
    """Compile the functions in `names`, which are all in one source file, with probes.

    The arguments and the result are those of `with_probes`.
    """
    by_name = {function.__code__.co_qualname: function for function in names}
    probes: dict[FunctionType, dict[int, Probe]] = {}

    def choose_probes(name: str, node: ast.FunctionDef) -> Labels:
        """Choose the probes of the function that `node` defines, and record them in `probes`.

        Returns the name of each probe to insert, by the number of its branch.
        """
        if (function := by_name.get(name)) is None or "." in name:
            # The function is not asked for, or is a method or a nested function.
            return {}
        call = Probe(names[function], None, file, node.lineno, name, "never called")
        probes[function] = probes_for(
            [branch for branch in branches_in(node) if branch.kind in _KINDS], call
        )
        # The entry into the function is listed as a branch, but gets no probe. The cache of
        # verdicts already records a function's first call, and a probe would slow down every call.
        return {
            number: probe.name for number, probe in probes[function].items() if probe is not call
        }

    # This parses the file and calls `choose_probes` for each definition, which fills `probes`.
    probed = ProbedFile(file, choose_probes)
    # Leave out a function whose loaded code differs from the file, for example after a patch.
    unpatched = [function for function in probes if probed.is_source_of(function)]
    branches = [probe for function in unpatched for probe in probes[function].values()]
    return Probed(probed.codes(unpatched, taken), branches)


def untaken(branches: Iterable[Probe], taken: frozenset[str]) -> list[Probe]:
    """Return the branches and functions whose names are not in `taken`, by file and line.

    A branch is left out if the branch or function around it never ran either.
    """
    return sorted(unexercised(branches, taken), key=lambda each: (each.path, each.line))


def _file_of(function: FunctionType) -> str:
    return function.__code__.co_filename
