"""Puts the change that a user's files describe into the scopes of the machine."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial, wraps
from itertools import count
from pathlib import Path

from malachi_model.checker.library import replacing
from malachi_model.checker.library.result_types import fits, wrong_result
from malachi_model.checker.machine.budgets import MachineSettings
from malachi_model.checker.machine.experiment_files import load_experiment
from malachi_model.checker.machine.experiments import Experiment
from malachi_model.checker.machine.optional_modules import optional_actions
from malachi_model.checker.machine.own_code import OwnCode
from malachi_model.checker.machine.own_liveness import with_own_pair
from malachi_model.checker.machine.scopes import machine_scopes
from malachi_model.checker.machine.scopes.scope_types import Scope
from malachi_model.checker.machine.slips import slip
from malachi_model.checker.machine.user_files import UserFiles
from malachi_model.checker.machine.user_sources import syntax_of
from malachi_model.checker.model.malachi.calls.rules import Function, Rules
from malachi_model.checker.model.scopes.added_invariants import with_own_invariants
from malachi_model.checker.search.contract import is_power_of_two
from malachi_model.checker.search.model import Model
from malachi_model.checker.support.errors import ModelError, RuleError
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.support.rule_loader import plain_function
from malachi_model.checker.versions.edited_numbers import numbers_in
from malachi_model.checker.versions.evidence import note
from malachi_model.checker.versions.observing.observer import observer_of


class TriedChange:
    """The experiment of one command, or of one call of the library."""

    def __init__(self, paths: Sequence[Path], files: UserFiles | None = None) -> None:
        """Load the files. Raises CommandError or RuleError."""
        self.files = files or UserFiles()
        self.experiment = Experiment()
        if paths:
            self.experiment = load_experiment(
                paths, replacing.ALL_RULES, self.files, optional_actions()
            )
        for name, function in self.experiment.rules.items():
            _require_parameters(name, function)

    @contextmanager
    def naming_scopes(self) -> Iterator[None]:
        """Within the block, the name of a scope of the machine means that with the change."""
        token = machine_scopes.TRIED.set(self)
        try:
            yield
        finally:
            machine_scopes.TRIED.reset(token)

    def applied_to(self, scope: Scope) -> Scope:
        """Return a scope with the change. A new action that its budget lacks may happen once."""
        settings = scope.machine
        if settings is None or not (self.experiment.files or self.experiment.at_rest):
            return scope
        new = (action for action in self.experiment.new_actions if action not in settings.budget)
        settings = replace(settings, experiment=self.experiment, added=(*settings.added, *new))
        return replace(
            scope,
            build=partial(model_of, scope.name, settings),
            machine=settings,
            size=None,  # what is recorded of a scope applies only to the unchanged machine
            level=None,
            options=(*self.experiment.options, *scope.options),
        )

    @contextmanager
    def blaming(self) -> Iterator[None]:
        """Let an error of the block point to the files, unless it names one of their lines."""
        try:
            yield
        except ModelError as error:
            rule = as_rule_error(error) or RuleError(str(error))
            own = {str(module.__file__) for module in self.files.modules}
            if rule.path in own or not self.experiment.files:
                raise
            blamed = RuleError(
                f"with this change, our code fails: {rule}", self.experiment.files[-1]
            )
            blamed.run = rule.run or error.run
            raise blamed from None

    def numbers(self) -> list[int]:
        """Return the numbers in the files, which random walks try as sizes."""
        found: set[int] = set()
        for module in self.files.modules:
            found |= numbers_in(syntax_of(module), partial(_value_in, vars(module)))
        return sorted(found)

    def watch(self, invariants: Mapping[str, Function], given: Sequence[Function] = ()) -> OwnCode:
        """Return the block in which its code, and some further invariants, leave evidence.

        `given` has the functions that a program passes to the machine, beside the files.
        """
        modules = self.files.modules if self.experiment.files else []
        return OwnCode(invariants, self.experiment, modules, [*self.files.modules, *given])


def _value_in(names: dict[str, object], constant: str) -> object:
    return eval(constant, names)  # noqa: S307 - a constant of a file that has already run


def rules_of(settings: MachineSettings) -> Rules:
    """Return the rules of a scope's protocol, with those of the user's files."""
    rules = machine_scopes.rules_of(settings)
    if settings.experiment is None or not settings.experiment.rules:
        return rules
    own = {name: checked_rule(name, rule) for name, rule in settings.experiment.rules.items()}
    return replacing.with_own_rules(rules, own)


def model_of(name: str, settings: MachineSettings, rules: Rules | None = None) -> Model:
    """Return a scope's model with the user's files. It runs `rules` if they are given."""
    model = machine_scopes.model_of(name, settings, rules or rules_of(settings))
    if (experiment := settings.experiment) is None:
        return model
    for pair in experiment.leads_to.values():
        model = with_own_pair(model, pair, settings.budget)
    return with_own_invariants(model, experiment.action_properties, is_scripted=False)


def _require_parameters(name: str, function: Function) -> None:
    try:
        replacing.validate({name: function}, replacing.ALL_RULES)
    except TypeError as error:
        raise slip(function, f"does not fit: {error}. An action takes `state`") from None


def checked_rule(name: str, function: Function) -> Function:
    """Return a rule that leaves evidence of its calls. A wrong result would fail far from it."""
    result_type = replacing.result_type_of(name)
    observer, calls = observer_of(plain_function(function)), count(1)

    @wraps(function)
    def checked(*arguments: object, **named: object) -> object:
        note(f"rule {name}")
        result = function(*arguments, **named)
        # The machine looks after each step, but the other models do not.
        if observer is not None and is_power_of_two(next(calls)):
            observer.require_unchanged()
        if not fits(result, result_type):
            raise slip(function, wrong_result(result, result_type))
        return result

    return checked
