"""Puts a mutant, or probes for coverage, into the modules of the reference that are loaded.

Other modules have imported the reference's functions by name, so replacing a module would have no
effect. Each function object therefore stays, and gets the code of its mutated version. Constants
are replaced in every module that imported them by name.
"""

import ast
import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from importlib import import_module
from operator import itemgetter
from types import CodeType, FunctionType
from typing import Any

from malachi_model.checker.support.checkouts import module_name
from malachi_model.checker.support.rule_loader import plain_function
from malachi_model.checker.versions import probes
from malachi_model.checker.versions.branches import Kind, branches_in
from malachi_model.checker.versions.loading import Source
from malachi_model.checker.versions.patching import Patch, code_patches, patched
from malachi_model.extensions.tools.mutants.mutants import Mutant
from malachi_model.extensions.tools.mutants.operators import Module
from malachi_model.spec.maps import Map

PLAIN = (int, str, bytes, tuple, frozenset, re.Pattern, Map, itemgetter)
"""The types of the constants that a mutant can replace."""
REFERENCE = "malachi_model.reference"
PACKAGES = ("malachi_model", "testbed", "tests", "extensions")
"""A mutant may change a constant, from which any cached table of these may have been derived."""


def mutated(name: str, code: CodeType) -> AbstractContextManager[None]:
    """Within the block, let a loaded module of the reference have a mutant's `code`."""
    return patched(_module_patches(name, code), PACKAGES)


def _module_patches(name: str, code: CodeType) -> Iterator[Patch]:
    """Run a mutant's `code` as a module of its own, and yield the patches for the loaded one."""
    real = import_module(f"{REFERENCE}.{name}")
    other = Source(real.__name__, code.co_filename, code).load()
    for key, new in list(vars(other).items()):
        old = vars(real).get(key)
        if isinstance(old, type) and old.__module__ == real.__name__:
            yield from _patch_methods(old, new)
        elif (function := plain_function(old)) is not None:
            if function.__module__ == real.__name__:
                yield from _patch_function(function, plain_function(new))
        elif isinstance(new, PLAIN) and old != new:
            yield from _replace_constant(key, old, new)


def _patch_methods(old: type, new: Any) -> Iterator[Patch]:  # noqa: ANN401 - whatever the changed module has
    """Give each method of the class `old` the code and defaults of its namesake in `new`."""
    for key, value in vars(new).items():
        function = plain_function(vars(old).get(key))
        if function is not None:
            yield from _patch_function(function, plain_function(value))


def _patch_function(old: FunctionType, new: FunctionType | None) -> Iterator[Patch]:
    """Give `old` the defaults of `new`, and also its code unless `old` is a closure."""
    if new is None:
        return
    if not old.__code__.co_freevars:
        yield Patch(old, "__code__", new.__code__)
    if old.__defaults__ and new.__defaults__:
        defaults = tuple(map(_default_of, old.__defaults__, new.__defaults__))
        yield Patch(old, "__defaults__", defaults)
    if (named := old.__kwdefaults__) and new.__kwdefaults__:
        by_name = {
            name: _default_of(named[name], value) for name, value in new.__kwdefaults__.items()
        }
        yield Patch(old, "__kwdefaults__", by_name)


def _default_of(old: object, new: object) -> object:
    """Return the mutant's default of a parameter, or the loaded one if they are written alike.

    The mutant's module has classes of its own, whose values equal none of the loaded classes'.
    """
    return old if repr(old) == repr(new) else new


def _replace_constant(key: str, old: object, new: object) -> Iterator[Patch]:
    """Replace a constant in every module that holds its old value under the name `key`."""
    for module in list(sys.modules.values()):
        if type(vars(module).get(key)) is type(old) and vars(module)[key] == old:
            yield Patch(module, key, new)


def is_importable(mutant: Mutant) -> bool:
    """Return whether a mutant's module still imports; only changes outside functions are tried."""
    if mutant.function is None:
        try:
            Source(f"{REFERENCE}.{mutant.page.name}", mutant.page.path, mutant.source).load()
        except Exception:  # noqa: BLE001 - whatever the change raises
            return False
    return True


Probe = tuple[str, int]
"""Identifies a statement of the reference for coverage: its module's name and its line."""


def probe_of(mutant: Mutant) -> Probe | None:
    """Return (module name, line) of the innermost statement that a mutant changes.

    Return None for a change outside any function.
    """
    if mutant.function is None:
        return None
    page, edit = mutant.page, mutant.edit

    def surrounds(node: ast.stmt) -> bool:
        return page.start(node) <= edit.start and edit.end <= page.end(node)

    around = [
        node
        for outer in filter(surrounds, mutant.function.body)
        for node in ast.walk(outer)
        if isinstance(node, ast.stmt) and surrounds(node)
    ]
    return page.name, max(around, key=page.start).lineno


def _statements_in(call: probes.Probe, function: ast.FunctionDef) -> dict[int, Probe]:
    module = module_name(call.path).removeprefix(f"{REFERENCE}.")
    return {
        it.number: (module, it.line) for it in branches_in(function) if it.kind is Kind.STATEMENT
    }


class CoverageProbes:
    """Instruments each statement of the reference to record whether it runs."""

    def __init__(self, pages: Sequence[Module]) -> None:
        modules = (import_module(f"{REFERENCE}.{page.name}") for page in pages)
        probed = probes.ProbedModules(modules, _statements_in, replaces_patches=True)
        self.known = probed.points
        self._taken: set[int] = set()
        """The indexes in `known` of the statements that have run."""
        self._patches = code_patches(probed.codes(self._taken))

    def measuring(self) -> AbstractContextManager[None]:
        """Forget which statements have run, and record those that run within the block."""
        self._taken.clear()
        return patched(self._patches, PACKAGES)

    def executed_statements(self) -> list[Probe]:
        """Return (module name, line) of each statement that ran in the last measurement."""
        return [self.known[index] for index in sorted(self._taken)]
