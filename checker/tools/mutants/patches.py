"""Puts a mutant, or probes for coverage, into the modules of the reference that are loaded.

Other modules have imported the reference's functions by name, so replacing a module would have no
effect. Each function object therefore stays, and gets the code of its mutated version. Constants
are replaced in every module that imported them by name.
"""

import ast
import re
import sys
from collections.abc import Sequence
from importlib import import_module
from operator import itemgetter
from types import CodeType, FunctionType, ModuleType
from typing import Any

from malachi_model.checker.tools.mutants.mutants import OUTSIDE, Mutant
from malachi_model.checker.tools.mutants.operators import Module, named_functions
from malachi_model.checker.versions.branches import Kind, branches_in
from malachi_model.checker.versions.probes import Labels, give_code, insert_probes, reporting_to
from malachi_model.spec.maps import Map

PLAIN = (int, str, bytes, tuple, frozenset, re.Pattern, Map, itemgetter)
"""The types of the constants that a mutant can replace."""
REFERENCE = "malachi_model.reference"
PACKAGES = {"malachi_model", "testbed", "tests"}


def install_mutant(name: str, code: CodeType) -> None:
    """Patch a loaded module of the reference with a mutant's `code`, and clear the caches."""
    real = import_module(f"{REFERENCE}.{name}")
    other = ModuleType(real.__name__)
    other.__file__ = real.__file__
    exec(code, other.__dict__)  # noqa: S102 - that is what a mutant is
    for key, new in list(vars(other).items()):
        old = vars(real).get(key)
        if isinstance(old, type) and old.__module__ == real.__name__:
            _patch_methods(old, new)
        elif (function := unwrap_function(old)) is not None:
            if function.__module__ == real.__name__:
                _patch_function(function, unwrap_function(new))
        elif isinstance(new, PLAIN) and old != new:
            _replace_constant(key, old, new)
    clear_caches()


def unwrap_function(value: object) -> FunctionType | None:
    """Unwrap a function, a property or a cached function to its plain function, or return None."""
    if isinstance(value, property):
        value = value.fget
    inner = getattr(value, "__wrapped__", value)
    return inner if isinstance(inner, FunctionType) else None


def clear_caches() -> None:
    """Clear the caches of module-level functions in the project's and tests' loaded modules."""
    for name, module in sorted(sys.modules.items()):
        if name.split(".")[0] in PACKAGES:
            for value in list(vars(module).values()):
                if hasattr(value, "cache_clear") and not isinstance(value, type):
                    value.cache_clear()


def _patch_methods(old: type, new: Any) -> None:  # noqa: ANN401 - whatever the changed module has
    """Give each method of the class `old` the code and defaults of its namesake in `new`."""
    for key, value in vars(new).items():
        function = unwrap_function(vars(old).get(key))
        if function is not None:
            _patch_function(function, unwrap_function(value))


def _patch_function(old: FunctionType, new: FunctionType | None) -> None:
    """Give `old` the defaults of `new`, and also its code unless `old` is a closure."""
    if new is None:
        return
    if not old.__code__.co_freevars:
        give_code(old, new.__code__)
    if old.__defaults__ and new.__defaults__:
        old.__defaults__ = tuple(map(_default_of, old.__defaults__, new.__defaults__))
    if (named := old.__kwdefaults__) and new.__kwdefaults__:
        old.__kwdefaults__ = {
            name: _default_of(named[name], value) for name, value in new.__kwdefaults__.items()
        }


def _default_of(old: object, new: object) -> object:
    """Return the mutant's default of a parameter, or the loaded one if they are written alike.

    The mutant's module has classes of its own, whose values equal none of the loaded classes'.
    """
    return old if repr(old) == repr(new) else new


def _replace_constant(key: str, old: object, new: object) -> None:
    """Replace a constant in every module that holds its old value under the name `key`."""
    for module in list(sys.modules.values()):
        if type(vars(module).get(key)) is type(old) and vars(module)[key] == old:
            setattr(module, key, new)


def loads_cleanly(name: str, code: CodeType) -> bool:
    """Return whether a mutated module of the reference can be loaded without an exception."""
    try:
        exec(code, ModuleType(f"{REFERENCE}.{name}").__dict__)  # noqa: S102 - a mutant
    except Exception:  # noqa: BLE001 - whatever the change raises
        return False
    return True


Probe = tuple[str, int]
"""Identifies a statement of the reference for coverage: its module's name and its line."""


def probe_of(mutant: Mutant) -> Probe | None:
    """Return (module name, line) of the innermost statement that a mutant changes.

    Return None for a change outside any function.
    """
    if mutant.name.split(":")[1] == OUTSIDE:
        return None
    page, edit = mutant.page, mutant.edit

    def surrounds(node: ast.stmt) -> bool:
        return page.start(node) <= edit.start and edit.end <= page.end(node)

    around = [
        node
        for _, function in named_functions(page.tree)
        for outer in filter(surrounds, function.body)
        for node in ast.walk(outer)
        if isinstance(node, ast.stmt) and surrounds(node)
    ]
    return page.name, max(around, key=page.start).lineno


class CoverageProbes:
    """Instruments each statement of the reference to record whether it runs.

    That cannot be undone, so use it in a forked process.
    """

    def __init__(self, pages: Sequence[Module]) -> None:
        self.known: list[Probe] = []
        self._taken: set[int] = set()
        """The indexes in `known` of the statements that have run."""
        for page in pages:
            tree = ast.parse(page.source)
            for _, function in named_functions(tree):
                insert_probes(function, self._label_statements(page, function))
            code = compile(tree, str(page.path), "exec")
            install_mutant(page.name, reporting_to(self._taken, code))

    def _label_statements(self, page: Module, function: ast.FunctionDef) -> Labels:
        labels = {}
        for branch in branches_in(function):
            if branch.kind is Kind.STATEMENT:
                labels[branch.number] = len(self.known)
                self.known.append((page.name, branch.line))
        return labels

    def reset(self) -> None:
        """Reset the record of which statements ran, and clear all function caches."""
        self._taken.clear()
        clear_caches()

    def executed_statements(self) -> list[Probe]:
        """Return (module name, line) of each statement that has run since the last `reset`."""
        return [self.known[index] for index in sorted(self._taken)]
