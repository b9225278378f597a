"""Keeps the arguments with which runs call the edited rules, and repeats a call on both versions.

Each function that an edit may affect gets a decorator in both copies of the rules. It keeps a few
calls for each path through the edit, so that a rare path is not crowded out.

Some arguments are callbacks into the simulator, such as the `command_fun` that sends a command to
the control plane. Such an argument is kept as the list of its replies. When the call is repeated,
what the function asks of the callback counts as a part of its outcome.
"""

import ast
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterator, MappingView, Sequence
from copy import copy
from functools import partial, wraps
from inspect import BoundArguments, Parameter, Signature
from itertools import cycle
from math import inf
from operator import call
from random import Random
from typing import Any, NamedTuple

from malachi_model.checker.support.signatures import signature
from malachi_model.checker.versions.definitions import definitions_by_name
from malachi_model.checker.versions.mutated_values import Value
from malachi_model.checker.versions.own_edits import OwnEdit, OwnRule
from malachi_model.checker.versions.rule_copies import PACKAGE, RuleCopy, module_of
from malachi_model.checker.versions.rule_edits import RuleEdit
from malachi_model.checker.versions.step_counts import StepCounter, TooLargeError, TooManyStepsError

Function = Callable[..., Any]
Outcome = dict[str, Value]
"""A call's `result` and its effects on its arguments, or else its `failure`."""

WATCH = "__watch__"
ORIGINAL = "original_rule"
"""What a report calls the first argument of a user's rule. No rule has such a parameter."""
DESCRIPTORS = ("property", "cached_property", "classmethod", "staticmethod")
KEPT = 40
"""How many calls of a function are kept for one path through the edit, and one size."""
MOST_STEPS = 2_000
"""An input on which the recorded function takes more steps is not compared."""
SLOWDOWN = 200
"""The edited function may take so many times more, before it counts as endless."""


class Replies(tuple[Value, ...]):
    """Stands for a callback into the simulator: what it has answered, in order."""

    __slots__ = ()


class Version(NamedTuple):
    """One version of a function."""

    function: Function
    signature: Signature


class RealCalls:
    """Watches the copies of an edit, none of whose modules may be loaded yet."""

    def __init__(self, edit: RuleEdit) -> None:
        self.edit = edit
        self.counter = StepCounter()
        self.is_listening = True
        self._dice = Random(0)  # noqa: S311 - it has to repeat
        self._recorded: dict[str, Version] = {}
        self._current: dict[str, Version] = {}
        self._kept: dict[str, dict[Hashable, list[Sequence[Value]]]] = defaultdict(dict)
        self._counts: Counter[Hashable] = Counter()
        self._modules: dict[str, str] = {}
        edit.guards.attach(edit.recorded, edit.current)
        self._decorate(edit.recorded, self._note_recorded)
        self._decorate(edit.current, self._note_current)
        if isinstance(edit, OwnEdit):
            for name, rule in edit.own_rules.items():
                edit.own_rules[name] = rule._replace(function=partial(self._call_own, name, rule))
            edit.code.reports.listener = self._note_own_probe

    def _decorate(self, rules: RuleCopy, note: Callable[[str, Function], Function]) -> None:
        rules.define(WATCH, lambda name: partial(note, name))
        for file, tree in rules.trees.items():
            for short, definition in definitions_by_name(tree).items():
                name, node = f"{module_of(file)}.{short}", definition.node
                if name in self.edit.affected and isinstance(node, ast.FunctionDef):
                    self._modules[name] = module_of(file)
                    watch = ast.Call(ast.Name(WATCH, ast.Load()), [ast.Constant(name)], [])
                    outer = sum(ast.unparse(it) in DESCRIPTORS for it in node.decorator_list)
                    node.decorator_list.insert(outer, watch)
        self.counter.attach(rules)

    def _note_recorded(self, name: str, function: Function) -> Function:
        self._recorded[name] = Version(function, signature(function))
        return function

    def _note_current(self, name: str, function: Function) -> Function:
        self._current[name] = Version(function, signature(function))

        @wraps(function)
        def watched(*given: Value, **named: Value) -> Value:
            if not self.is_listening:
                return function(*given, **named)
            return self._call_and_keep(name, self._current[name].signature.bind(*given, **named))

        return watched

    def _call_own(self, name: str, rule: OwnRule, *given: Value) -> Value:
        """Call a user's rule. Its recorded version just calls its first argument, `original`."""
        if name not in self._current:
            # The user's function may take `*given`, so the first call shows how many there are.
            names = [ORIGINAL, *rule.parameters][: len(given)]
            form = Signature([Parameter(it, Parameter.POSITIONAL_OR_KEYWORD) for it in names])
            self._recorded[name] = Version(call, form)
            self._current[name] = Version(rule.function, form)
        form = self._current[name].signature
        if self.is_listening and len(given) == len(form.parameters):
            return self._call_and_keep(name, form.bind(*given))
        return rule.function(*given)

    def _note_own_probe(self, label: str) -> None:
        """Count a probe as a step, since a user's file is not rewritten to count its loops."""
        self.edit.taken.add(label)
        self.counter.step()

    def _call_and_keep(self, name: str, bound: BoundArguments) -> Value:
        bound.apply_defaults()
        kept: list[Value] = []
        for parameter, value in bound.arguments.items():
            if isinstance(value, (Iterator, MappingView)):
                kept.append(tuple(bound.arguments[parameter]))
                if isinstance(value, Iterator):
                    bound.arguments[parameter] = iter(kept[-1])
                continue
            if parameter != ORIGINAL and _is_callback(value):
                bound.arguments[parameter] = _Callback(value)
            kept.append(_own(bound.arguments[parameter]))
        taken, begun = self.edit.taken, self.counter.steps
        taken_before = set(taken)
        taken.clear()
        try:
            result = self._current[name].function(*bound.args, **bound.kwargs)
            path = frozenset(taken)
        finally:
            taken |= taken_before
        # A generator has not run yet, so it may still reach the edit.
        if path or isinstance(result, Iterator):
            self._keep(name, (path, (self.counter.steps - begun).bit_length()), kept)
        return result

    def _keep(self, name: str, kind: Hashable, arguments: Sequence[Value]) -> None:
        """Keep a uniform sample of the calls of one kind (reservoir sampling)."""
        sample = self._kept[name].setdefault(kind, [])
        self._counts[name, kind] += 1
        if len(sample) < KEPT:
            sample.append(arguments)
        elif (at := self._dice.randrange(self._counts[name, kind])) < KEPT:
            sample[at] = arguments

    def calls_of(self, name: str) -> Iterator[list[Value]]:
        """Yield the kept arguments of a function. The kinds of calls take turns."""
        for turn in range(KEPT):
            for sample in self._kept[name].values():
                if turn < len(sample):
                    yield [
                        Replies(value.replies) if isinstance(value, _Callback) else value
                        for value in sample[turn]
                    ]

    def parameters_of(self, name: str) -> list[str] | None:
        """Return a function's parameters, or None unless both versions take the same arguments."""
        if name not in self._current:
            return None
        if name in self._modules:
            self.edit.recorded.module(self._modules[name])  # loading it fills `_recorded`
        if name not in self._recorded:
            return None
        old = list(self._recorded[name].signature.parameters)
        new = list(self._current[name].signature.parameters)
        is_reordered = any(old.index(it) != new.index(it) for it in old if it in new)
        return None if len(old) != len(new) or is_reordered else new

    def outcomes(self, name: str, arguments: Sequence[Value]) -> tuple[Outcome, Outcome] | None:
        """Call both versions. Return None if the recorded one cannot handle these arguments."""
        try:
            old = self._outcome(self._recorded[name], arguments, MOST_STEPS)
            if "failure" in old:
                return None
            return old, self._outcome(self._current[name], arguments, MOST_STEPS * SLOWDOWN)
        except TooLargeError:
            return None

    def _outcome(self, version: Version, arguments: Sequence[Value], most_steps: int) -> Outcome:
        given: Any = {}
        effects: Outcome = {}
        names = version.signature.parameters
        for number, (parameter, value) in enumerate(zip(names, arguments, strict=True), 1):
            if isinstance(value, Replies):
                asked = effects[f"calls of argument {number}"] = []
                given[parameter] = partial(_reply, cycle(value), asked)
            else:
                given[parameter] = _own(value)
                if given[parameter] is not value:
                    effects[f"argument {number}"] = given[parameter]
        bound = BoundArguments(version.signature, given)
        self.counter.limit = self.counter.steps + most_steps
        try:
            result = version.function(*bound.args, **bound.kwargs)
            result = tuple(result) if isinstance(result, (Iterator, list)) else result
        except TooManyStepsError:
            return {"failure": f"does not return within {most_steps:,} calls and turns of loops"}
        except Exception as error:  # noqa: BLE001 - it is the outcome
            return {"failure": f"raises {type(error).__name__}"}
        finally:
            self.counter.limit = inf
        return {"result": result, **effects}


class _Callback:
    """Passes calls on to the simulator, and notes the replies."""

    def __init__(self, function: Function) -> None:
        self._function = function
        self.replies: list[Value] = []

    def __call__(self, *given: Value, **named: Value) -> Value:
        self.replies.append(self._function(*given, **named))
        return self.replies[-1]


def _reply(replies: Iterator[Value], asked: list[Value], /, *given: Value, **named: Value) -> Value:
    asked.append((*given, *named.values()))
    return next(replies)


def _is_callback(value: Value) -> bool:
    """Whether a value is a function that may have effects, as even a closure of a rule may."""
    if not callable(value) or isinstance(value, type):
        return False
    is_rule = str(getattr(value, "__module__", "")).startswith(PACKAGE)
    return not is_rule or "<locals>" in getattr(value, "__qualname__", "")


def _own(value: Value) -> Value:
    """Return a copy of a value that a function could change, and any other value as it is."""
    return copy(value) if isinstance(value, (list, dict, set)) else value
