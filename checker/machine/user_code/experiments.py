"""The change of the design that some files describe: an *experiment*."""

import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, NamedTuple

from malachi_model.checker.machine.steps.slips import slip
from malachi_model.checker.machine.user_code.layers import (
    Layer,
    Version,
    class_of,
    variables_added_by,
)
from malachi_model.checker.machine.user_code.questions import as_invariant
from malachi_model.checker.machine.user_code.user_sources import (
    CHECKS,
    OF_STATE,
    OF_STEP,
    Function,
    parameters_of,
    plain_check,
)
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.wording import listed
from malachi_model.checker.versions.probed_invariants import noting_calls
from malachi_model.reference.machine import actions, invariants, optional
from malachi_model.reference.machine.state import Action, State
from malachi_model.spec.additions import Additions


class OwnPair(NamedTuple):
    """An entry of `LEADS_TO`: one condition leads to another, if some timers are fair."""

    name: str
    cause: Function
    outcome: Function
    timers: tuple[str, ...]


@dataclass(eq=False)
class Experiment:
    """What some files add and replace. `experiment_files` fills it in."""

    files: list[str] = field(default_factory=list)
    rules: dict[str, Function] = field(default_factory=dict)
    """Each takes `original` first."""
    put_rules_into: Callable[[Any], Any] = lambda rules: rules
    """Returns a protocol's rules with those. The library, which checks types, supplies it."""
    kinds: list[type[State]] = field(default_factory=list)
    spontaneous: dict[Action, list[tuple[object, ...]]] = field(default_factory=dict)
    to_brokers: list[Action] = field(default_factory=list)
    to_frontends: list[Action] = field(default_factory=list)
    versions: list[Version] = field(default_factory=list)
    always: dict[str, Function] = field(default_factory=dict)
    """The invariants and action properties, by name."""
    at_rest: dict[str, Function] = field(default_factory=dict)
    leads_to: dict[str, OwnPair] = field(default_factory=dict)
    """The liveness properties. Each has the name of its second condition."""
    unlisted: list[str] = field(default_factory=list)
    """The public functions and lists that nothing refers to."""
    baseline: list[str] = field(default_factory=list)
    """The files on top of which the change is tried. A pass does not need all of their code."""
    of_baseline: set[tuple[str, str]] = field(default_factory=set)
    """Those of `parts` that only these files have."""

    @property
    def parts(self) -> dict[tuple[str, str], object]:
        """The newest version of each thing that it adds or replaces, by its kind and name."""
        messages = *self.to_brokers, *self.to_frontends
        checks = *self.always.items(), *self.at_rest.items(), *self.leads_to.items()
        return {
            **{("rule", name): rule for name, rule in self.rules.items()},
            **{("action", it.__name__): choices for it, choices in self.spontaneous.items()},
            **{("action", it.__name__): it for it in messages},
            **{("action", it.action.__name__): it for it in self.versions},
            **{("state", it.__name__): it for it in self.kinds},
            **{("invariant", name): check for name, check in checks},
        }

    @property
    def options(self) -> tuple[str, ...]:
        """The words of a command line that give its files."""
        return tuple(word for file in self.files for word in ("--with", file))

    @property
    def new_actions(self) -> list[str]:
        """The names of the spontaneous actions that the machine lacks."""
        return [it.__name__ for it in self.spontaneous if it not in actions.SPONTANEOUS]

    @property
    def new_messages(self) -> list[str]:
        """The names of the further kinds of message."""
        return [it.__name__ for it in (*self.to_brokers, *self.to_frontends)]

    @property
    def changes(self) -> dict[str, dict[str, list[str]]]:
        """The names of what it replaces and adds, by their kinds."""
        changed = (it.__name__ for it in self.spontaneous if it in actions.SPONTANEOUS)
        replaced = dict.fromkeys((*(it.action.__name__ for it in self.versions), *changed))
        return {
            "replaces": {"rule": [*self.rules], "action": [*replaced]},
            "adds": {
                "variable": [name for kind in self.kinds for name in variables_added_by(kind)],
                "action": self.new_actions,
                "message": self.new_messages,
                "invariant": [*self.always, *self.at_rest, *self.leads_to],
            },
        }

    @property
    def changes_machine(self) -> bool:
        """Whether it does more than to replace rules, which the other models have too."""
        added = self.kinds, *self.changes["adds"].values()
        return bool(self.changes["replaces"]["action"]) or any(added)

    def without_effect(self) -> Experiment:
        """Return one that replaces the same built-in actions, each by a call of `original`."""
        versions = [Version(it.action, _unchanged, takes_original=True) for it in self.versions]
        return Experiment(self.files, versions=versions)

    def summary(self) -> str:
        """Say what it changes."""
        sentences: list[str] = []
        for verb, kinds in self.changes.items():
            parts = [
                f"the {kind}{'s' * (len(names) > 1)} {listed(names)}"
                for kind, names in kinds.items()
                if names
            ]
            if parts:
                subject = "It" if sentences else f"The change in {listed(self.files)}"
                sentences.append(f"{subject} {verb} {', and '.join(parts)}.")
        return " ".join(sentences) or f"The change in {listed(self.files)} has only methods."

    def stronger_check(self) -> str:
        """Return how to go on after a pass of the machine."""
        command = shlex.join(["malachi-model", "check", *self.options])
        if not self.changes_machine:
            return f"To check it with all models, run: {command}"
        advice = "Only the machine can run this change, so try larger budgets."
        other = " A file with only its rules gets all models: malachi-model check --with FILE.py"
        return advice + other * bool(self.rules)

    @property
    def action_properties(self) -> list[Function]:
        """Those of `always` that take the states around a step, ready for a search."""
        return _checks(self.always, OF_STEP)

    @cached_property
    def layer(self) -> Layer:
        """What it adds to the machine. Raises RuleError."""
        try:
            class_of(tuple(self.kinds))  # type: ignore[arg-type] # a class is hashable
        except TypeError as error:
            said = f"its states cannot be combined ({error}): leave out slots=True"
            raise RuleError(said, self.files[-1]) from None
        messages = tuple(self.to_brokers), tuple(self.to_frontends)
        checks = tuple(_checks(self.always, OF_STATE)), tuple(_checks(self.at_rest, OF_STATE))
        lists = Additions(self.spontaneous, *messages, *checks)
        return Layer(tuple(self.kinds), lists, tuple(self.versions))

    def add_invariant(self, name: str, function: Function, *, is_at_rest: bool) -> None:
        """Add an invariant, unless the machine checks it already. Raises RuleError."""
        if function in invariants.ALWAYS or (is_at_rest and function in invariants.AT_REST):
            return
        if parameters_of(function) not in ([OF_STATE] if is_at_rest else CHECKS):
            forms = "the one parameter `state`" + ", or `before` and `after`" * (not is_at_rest)
            raise slip(function, f"is listed as an invariant, and so must have {forms}")
        known = {it.__name__: it for it in (*invariants.ALWAYS, *invariants.AT_REST)}
        known |= self.always | self.at_rest
        if known.get(name, function) is not function or function in invariants.AT_REST:
            raise slip(function, "has the name of another invariant: rename it")
        if name not in self.always:
            self.at_rest.pop(name, None)
            (self.at_rest if is_at_rest else self.always)[name] = function
            vars(self).pop("layer", None)  # it is cached, and lacks this invariant


def _unchanged(original: Function, *arguments: object) -> object:
    return original(*arguments)


def _checks(functions: Mapping[str, Function], form: Sequence[str]) -> list[Function]:
    chosen = (pair for pair in functions.items() if parameters_of(pair[1]) == form)
    return [it if _is_ours(it) else _watched(name, it) for name, it in chosen]


def _is_ours(function: Function) -> bool:
    return str(getattr(function, "__module__", "")).startswith(optional.__name__)


def _watched(name: str, function: Function) -> Function:
    return as_invariant(noting_calls(name, plain_check(name, function)))


NO_EXPERIMENT = Experiment()
