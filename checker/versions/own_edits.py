"""Makes a user's functions an edit of the rules, for the machinery that checks edits.

    def fence(original, log):    # in mine.py
        ...

counts as an edited function, whose recorded version is `original`. All of its branches get probes,
and so do those of the helpers that it names.
"""

import ast
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import partial
from types import FunctionType, ModuleType
from typing import Any, NamedTuple

from malachi_model.checker.support.rule_loader import functions_in
from malachi_model.checker.versions.branches import edited_branches
from malachi_model.checker.versions.edited_numbers import numbers_in
from malachi_model.checker.versions.edits import Edit
from malachi_model.checker.versions.evidence import note
from malachi_model.checker.versions.patching import code_patches, patched
from malachi_model.checker.versions.probes import Probe, ProbedModules, probes_for
from malachi_model.checker.versions.rule_edits import RuleEdit

Function = Callable[..., Any]


class Reports(set[str]):
    """A set for probes, which counts each label as evidence and passes it on to `listener`."""

    listener: Callable[[str], object] | None = None

    def add(self, label: str, /) -> None:
        """Note that a probe was passed."""
        note(label)
        if self.listener is not None:
            self.listener(label)


class ProbedFunctions:
    """Some functions of a user's files, with probes."""

    def __init__(self, functions: Collection[FunctionType]) -> None:
        self.reports = Reports()
        self.sources: dict[FunctionType, ast.FunctionDef] = {}
        """The definition of each function that has probes. A lambda or a closure has none."""
        self.numbers: set[int] = set()
        self.words: set[str] = set()
        """The numbers and the names in those definitions."""
        modules = {it.__code__.co_filename: _module_of(it) for it in functions}
        self._functions = {
            f"{module.__name__}.{function.__code__.co_qualname}": function
            for module in modules.values()
            for function in functions_in(module)
            if function in functions
        }
        self._probed = ProbedModules(modules.values(), self._choose, replaces_patches=True)
        self.probes: list[Probe] = self._probed.points

    def _choose(self, call: Probe, definition: ast.FunctionDef) -> dict[int, Probe]:
        if (function := self._functions.get(call.name)) is None:
            return {}
        self.sources[function] = definition
        for statement in definition.body:
            self.numbers |= numbers_in(statement, partial(_evaluate, function))
            self.words.update(re.findall(r"\w+", ast.unparse(statement)))
        branches = [it for it in edited_branches(definition, None) if not it.is_failure]
        return probes_for(branches, call)

    def probing(self) -> AbstractContextManager[None]:
        """Let the functions report to `reports`, within a block."""
        return patched(code_patches(self._probed.codes(self.reports)))


def _module_of(function: FunctionType) -> ModuleType:
    """Return a module with a function's globals. A user's file need not be in `sys.modules`."""
    module = ModuleType("")
    vars(module).update(function.__globals__)
    return module


def _evaluate(function: FunctionType, expression: str) -> object:
    return eval(expression, function.__globals__)  # noqa: S307 - constants of code that runs anyway


class OwnRule(NamedTuple):
    """A rule that a user's file replaces."""

    place: Edit
    function: Function
    """It takes `original` first, and passes the probe `call`."""
    call: Probe
    parameters: Sequence[str]
    """The names of the documented rule's parameters."""


class OwnEdit(RuleEdit):
    """A user's functions, together with any edit of `reference`."""

    def __init__(
        self,
        sources: tuple[Mapping[str, bytes], Mapping[str, bytes]],
        rules: Sequence[OwnRule],
        code: ProbedFunctions,
        replacing: Callable[[Any, Mapping[str, Function]], Any],
    ) -> None:
        """`replacing` puts some functions into a protocol's rules."""
        super().__init__(*sources)
        self.own_rules = {rule.call.name: rule for rule in rules}
        self.code, self._replacing = code, replacing
        self.edits = [*(rule.place for rule in rules), *self.edits]
        self.probes += dict.fromkeys([*(rule.call for rule in rules), *code.probes])
        code.reports.listener = self.taken.add

    def with_own_functions(self, rules: Any) -> Any:  # noqa: ANN401 - the models define `Rules`
        """Return a protocol's rules from the copy `current`, with the user's functions."""
        return self._replacing(
            rules, {it.place.name: it.function for it in self.own_rules.values()}
        )

    def edited_functions(self) -> dict[str, Edit]:
        """Return the replaced rules, and then the edited functions of the reference."""
        return {name: it.place for name, it in self.own_rules.items()} | super().edited_functions()

    def place_of(self, name: str) -> Edit:
        """Return the file and the line of a replaced rule, or of a definition of the reference."""
        return self.own_rules[name].place if name in self.own_rules else super().place_of(name)

    def words(self) -> set[str]:
        """Return the names in the user's functions and in the edited code."""
        return self.code.words | super().words()

    def numbers(self) -> list[int]:
        """Return the numbers in the user's functions and in the edited code."""
        return sorted({*self.code.numbers, *super().numbers()})
