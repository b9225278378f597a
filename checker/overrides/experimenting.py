"""Loads the change that a user's files describe, and watches its code."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial, wraps
from itertools import count
from pathlib import Path

from malachi_model.checker.machine.additions.experiment_files import load_experiment
from malachi_model.checker.machine.additions.optional_modules import optional_actions
from malachi_model.checker.machine.additions.own_code import OwnCode
from malachi_model.checker.machine.steps.slips import slip
from malachi_model.checker.machine.user_code.experiments import Experiment
from malachi_model.checker.machine.user_code.user_files import UserFiles
from malachi_model.checker.machine.user_code.user_sources import syntax_of
from malachi_model.checker.overrides import replacing
from malachi_model.checker.overrides.result_types import fits, wrong_result
from malachi_model.checker.rules.rules import Function, Rules
from malachi_model.checker.search.contract import is_power_of_two
from malachi_model.checker.support.errors import ModelError, RuleError
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.support.rule_loader import plain_function
from malachi_model.checker.versions.edited_numbers import numbers_in
from malachi_model.checker.versions.evidence import note, note_seen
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
        if self.experiment.rules:
            self.experiment.put_rules_into = partial(_with_own_rules, self.experiment.rules)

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


def _with_own_rules(functions: Mapping[str, Function], rules: Rules) -> Rules:
    own = {name: checked_rule(name, rule) for name, rule in functions.items()}
    return replacing.with_own_rules(rules, own)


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
        note_seen(f"rule {name}")
        result = function(*arguments, **named)
        # The machine looks after each step, but the other models do not.
        if observer is not None and is_power_of_two(next(calls)):
            observer.require_unchanged()
        if not fits(result, result_type):
            raise slip(function, wrong_result(result, result_type))
        return result

    return checked
