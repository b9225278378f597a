"""Puts the rules of a user's files in force in all models, as an edit of the reference is."""

import ast
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache, partial
from inspect import signature
from types import FunctionType

from malachi_model.checker.machine.user_code.experiments import Experiment
from malachi_model.checker.overrides import replacing
from malachi_model.checker.overrides.experimenting import checked_rule
from malachi_model.checker.overrides.redirection import may_call_rules, named_by
from malachi_model.checker.rules.rules import Function, Rules
from malachi_model.checker.support.rule_loader import plain_function
from malachi_model.checker.versions.edits import REPLACED, Edit
from malachi_model.checker.versions.own_edits import OwnEdit, OwnRule, ProbedFunctions, Reports
from malachi_model.checker.versions.own_rules import OWN
from malachi_model.checker.versions.patching import Patch, replaced
from malachi_model.checker.versions.probes import Probe


class RuleFiles:
    """The rules that some files replace."""

    def __init__(self, experiment: Experiment) -> None:
        self.experiment, functions = experiment, experiment.rules
        below = {name: _own_functions_below(function) for name, function in functions.items()}
        self.code = ProbedFunctions({function for some in below.values() for function in some})
        self._written = {name: some[0] for name, some in below.items() if some}
        """The function in which each rule is written, without its decorators."""
        reached = {function.__name__ for some in below.values() for function in some}
        self.unused = [name for name in experiment.unlisted if name not in reached]
        """What the files offer besides, although no rule uses it."""
        self.rules = [self._own_rule(name, function) for name, function in functions.items()]

    def _own_rule(self, name: str, function: Function) -> OwnRule:
        written = self._written.get(name)
        place = Edit(name, self.experiment.files[-1], 1, REPLACED)
        if written is not None:
            code = written.__code__
            place = place._replace(path=code.co_filename, line=code.co_firstlineno)
        call = Probe(f"own {name}", None, place.path, place.line, name, "never called")
        parameters = [*signature(replacing.ALL_RULES[name]).parameters]
        return OwnRule(
            place,
            _reporting(checked_rule(name, function), call, self.code.reports),
            call,
            parameters,
        )

    @property
    def probes(self) -> list[Probe]:
        """The probes of the rules' calls, and those inside the user's functions."""
        return [*(rule.call for rule in self.rules), *self.code.probes]

    @contextmanager
    def in_force(self) -> Iterator[None]:
        """Let every model of Malachi's protocols run these rules, within the block."""
        own = {rule.place.name: rule.function for rule in self.rules}
        apply = partial(replacing.with_own_rules, own=own)
        patches = [
            Patch(OWN, "files", tuple(self.experiment.files)),
            Patch(OWN, "edits", tuple(rule.place for rule in self.rules)),
            Patch(OWN, "apply", cache(apply)),
            Patch(OWN, "apply_anew", apply),
        ]
        with self.code.probing(), replaced(patches):
            yield

    def as_edit(self, recorded: Mapping[str, bytes], current: Mapping[str, bytes]) -> OwnEdit:
        """Return these rules as an edit, on top of any between two versions of the reference."""
        return OwnEdit((recorded, current), self.rules, self.code, replacing.with_own_rules)

    def dropping(self, rules: Rules) -> list[Edit]:
        """Return the functions that never use `original`, although `rules` add to their rule."""
        return [
            rule.place
            for rule in self.rules
            if replacing.adds_to(rules, name := rule.place.name)
            and name in self._written
            and _ignores_original(self.code.sources.get(self._written[name]))
        ]


def _reporting(function: Function, call: Probe, reports: Reports) -> Function:
    """Return a rule that reports its calls, and that `old_functions` can undo."""

    def rule(*given: object) -> object:
        if call.function in OWN.undone:
            return OWN.undone[call.function](*given)
        reports.add(call.name)
        return function(*given)

    return rule


def _own_functions_below(rule: Function) -> list[FunctionType]:
    """Return the user's functions that a rule is or may call, beginning with the rule itself."""
    found: list[FunctionType] = []
    seen = set()
    left: list[object] = [plain_function(rule), rule]
    while left:
        value = left.pop(0)
        if id(value) in seen:
            continue
        seen.add(id(value))
        if isinstance(value, FunctionType) and _is_own(value):
            found.append(value)
        elif isinstance(value, type) and not value.__module__.startswith("malachi_model."):
            left += vars(value).values()
        left += named_by(value)
    return found


def _is_own(function: FunctionType) -> bool:
    """Return whether a function is written in a file of the user's."""
    names = function.__globals__
    is_written = function.__code__.co_filename == names.get("__file__")
    return (
        is_written and may_call_rules(names) and not names["__name__"].startswith("malachi_model.")
    )


def _ignores_original(definition: ast.FunctionDef | None) -> bool:
    if definition is None:
        return False
    names = (node.id for node in ast.walk(definition) if isinstance(node, ast.Name))
    return replacing.ORIGINAL.isdisjoint(names)
