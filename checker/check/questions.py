"""`check --with`, `--invariant`, `--leads-to` and `--reach`: a user's files for the machine.

Such a file may read anything, so neither the cache nor a checkpoint keeps an answer.
"""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from typing import Any

from malachi_model.checker.check.plan import Plan
from malachi_model.checker.check.request import QUESTIONS, Request
from malachi_model.checker.check.selected_scopes import require_machine
from malachi_model.checker.machine.additions.optional_modules import (
    built_in_invariants,
    optional_modules,
)
from malachi_model.checker.machine.additions.own_checks import OwnChecks
from malachi_model.checker.machine.scopes.machine_scopes import with_faults_anywhere
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.settings.liveness import built_in_pairs, with_built_in
from malachi_model.checker.machine.user_code.questions import as_invariant
from malachi_model.checker.machine.user_code.user_sources import CHECKS, OF_STATE, plain_check
from malachi_model.checker.model.scopes.added_invariants import (
    Condition,
    extended,
    leads_to_name,
    with_leads_to,
)
from malachi_model.checker.model.scopes.users_code import with_users_code
from malachi_model.checker.overrides.confirmation import Confirmation
from malachi_model.checker.overrides.experimenting import TriedChange
from malachi_model.checker.search.chosen_invariants import model_without
from malachi_model.checker.search.model import Model
from malachi_model.checker.support.exits import CommandError
from malachi_model.checker.support.verdicts import Untested
from malachi_model.checker.support.wording import unknown
from malachi_model.checker.versions.probed_invariants import noting_calls

Functions = dict[str, Callable[..., Any]]
Rebuild = Callable[[Model], Model]


class Questions:
    """The files of one `check`. Their code is watched until its `resources` end."""

    def __init__(self, request: Request, resources: ExitStack) -> None:
        self._request, self._resources = request, resources
        self.change = TriedChange(request.files)
        self.invariants: Functions = {}
        self.conditions: dict[str, Condition] = {}
        """Those of `--reach`."""
        self.liveness: tuple[str, ...] = ()
        """The names of the properties of liveness that the user has asked for."""
        self._asked: list[Callable[..., Any]] = []
        self._words: set[str] = set()
        """The actions in the budgets."""
        self._left_out: dict[str, str] = {}
        self._rebuilds: list[tuple[Sequence[str], Rebuild]] = []

    def added_to(self, plan: Plan, scopes: Sequence[Scope]) -> Plan:
        """Load the questions for some budgets, and return a plan that watches the user's code."""
        request = self._request
        require_machine(min(request.options() & {"--with", *QUESTIONS}), scopes)
        self._words = {word for it in scopes if it.machine for word in it.machine.budget}
        self._add_liveness(request.leads_to)
        self._add_invariants(request.invariants)
        self.conditions = self.conditions_in(request.conditions)
        left_out = [
            Untested(name, reason, is_optional=True)
            for name, reason in self._left_out.items()
            if name not in self.invariants
        ]
        return replace(
            plan,
            own_code=self._resources.enter_context(self.change.watch(self.invariants)),
            asked_of=self.asked_of,
            blaming=self.change.blaming,
            confirm=self.confirmation,
            liveness=tuple(name for name in self.liveness if name not in request.without),
            untested=[*left_out, *plan.untested],
        )

    @property
    def confirmation(self) -> Confirmation | None:
        """What confirms the searches of these files. Symbolic ones confirm themselves."""
        if self._request.is_symbolic or not self.change.files.modules:
            return None
        return Confirmation(self.change, self._asked)

    def _checks_in(self, values: Sequence[str], *, is_invariant: bool) -> OwnChecks:
        checks = OwnChecks(CHECKS if is_invariant else [OF_STATE], self.change.files)
        for value in dict.fromkeys(values):
            if not (value.endswith(".py") or value.rpartition(":")[0].endswith(".py")):
                known = [*built_in_invariants(), *built_in_pairs()]
                other = f", since {unknown('built-in invariant', value, known)}"
                said = f"{value} names no Python file: write FILE.py or FILE.py:NAME"
                raise CommandError(said + other * is_invariant)
            checks.add(value)
        self._left_out |= checks.left_out
        self._asked += (*checks.functions.values(), *checks.at_rest.values())
        return checks

    def conditions_in(self, values: Sequence[str]) -> dict[str, Condition]:
        """Return the conditions that the values of an option mean."""
        functions = self._checks_in(values, is_invariant=False).functions
        return {name: noting_calls(name, plain_check(name, it)) for name, it in functions.items()}

    def _add_invariants(self, values: Sequence[str]) -> None:
        built_in = {**built_in_invariants(), **built_in_pairs()}.keys()
        checks = self._checks_in([it for it in values if it not in built_in], is_invariant=True)
        experiment = self.change.experiment
        listed = [*experiment.always.values(), *experiment.at_rest.values()]
        self.invariants = {name: it for name, it in checks.functions.items() if it not in listed}
        for name, function in checks.at_rest.items():
            experiment.add_invariant(name, function, is_at_rest=True)
        for name in built_in & values:
            self._require_module_of(name)
        left_out = built_in - {*values, *self.invariants} if built_in & values else set()
        if left_out:
            self._left_out["the other built-in invariants"] = "left out by --invariant"
        for name in sorted(built_in_pairs().keys() & values):
            self.liveness += (name,)
            self._rebuilds.append(((), partial(with_built_in, name=name, is_asked=True)))
        if words := [word for value in values for word in ("--invariant", value)]:
            self._rebuilds.append((words, partial(model_without, invariants=left_out)))

    def _require_module_of(self, invariant: str) -> None:
        """Raise CommandError if no budget has the optional module that checks an invariant."""
        for module in optional_modules():
            if (
                module.layer
                and invariant in module.names
                and self._words.isdisjoint(module.actions)
            ):
                raise CommandError(f"{invariant} needs a budget with {module.actions[0]}=1: add it")

    def _add_liveness(self, values: Sequence[tuple[str, str]]) -> None:
        pairs = [[self._condition_in(value) for value in pair] for pair in values]
        self.liveness = names = tuple(map(leads_to_name, pairs))
        if twice := [name for name in names if names.count(name) > 1]:
            raise CommandError(f"{twice[0]} is given twice: rename a function, or leave it out")
        if words := [word for pair in values for word in ("--leads-to", *pair)]:
            self._rebuilds.append((words, partial(with_leads_to, pairs=pairs)))

    def _condition_in(self, value: str) -> Condition:
        (name, function), *others = self.conditions_in([value]).items()
        if others:
            raise CommandError(f"{value} has several functions: name one, as in {value}:{name}")
        return function

    def asked_of(self, scope: Scope) -> Scope:
        """Return a scope that has the change, and also checks the invariants and liveness."""
        if self.change.files.modules:
            scope = with_faults_anywhere(scope) or scope
        scope = with_users_code(scope, self.change.experiment)
        checks = (plain_check(name, it) for name, it in self.invariants.items())
        if own := [as_invariant(noting_calls(it.__name__, it)) for it in checks]:
            scope = extended(scope, own)
        for words, rebuild in self._rebuilds:
            # What is recorded of a scope applies only to its own invariants.
            scope = replace(scope, size=None, level=None, options=(*scope.options, *words))
            scope = scope.changed_by(rebuild)
        return scope
