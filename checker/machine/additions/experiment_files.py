"""Reads an experiment from a user's files.

A file has the form of the machine's own files. For example, this one counts the fences:

    @dataclass
    class Counting(State):                  # further variables
        fences: int = 0

    def fence(original, state, head):       # the name of an action or a rule replaces it
        state.fences += 1
        original(state, head)

    ALWAYS = [...]                          # and AT_REST, LEADS_TO, SPONTANEOUS, TO_BROKERS, ...
"""

import ast
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import MISSING, dataclass, fields
from functools import partial, wraps
from itertools import chain, count
from pathlib import Path
from types import FunctionType, ModuleType

from malachi_model.checker.machine.settings.liveness import built_in_pairs
from malachi_model.checker.machine.steps.slips import IMMUTABLE, initial_slip, slip
from malachi_model.checker.machine.user_code.experiments import Experiment, OwnPair
from malachi_model.checker.machine.user_code.layers import Version, variables_added_by
from malachi_model.checker.machine.user_code.user_files import UserFiles
from malachi_model.checker.machine.user_code.user_sources import (
    CHECKS,
    OF_STATE,
    Function,
    UserSource,
    parameters_of,
    refuse_namesakes,
    syntax_of,
)
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.signatures import annotations_of
from malachi_model.checker.support.wording import unknown
from malachi_model.reference.machine import actions, invariants
from malachi_model.reference.machine.state import Action, State
from malachi_model.spec.maps import Map

MESSAGE_LISTS = ("TO_BROKERS", "TO_FRONTENDS")
LISTS = ("SPONTANEOUS", *MESSAGE_LISTS, "ALWAYS", "AT_REST")
REPLACING = "_replacing_"
"""Under this prefix a file keeps its version of a message: see `_bind_to_message`."""


class Reader:
    """Adds what one file has to an experiment. Its methods raise RuleError."""

    def __init__(
        self,
        experiment: Experiment,
        source: UserSource,
        rule_names: Collection[str],
        optional: Mapping[str, Function] = Map(),
    ) -> None:
        self.optional = optional
        self.experiment, self.source, self.rule_names = experiment, source, rule_names
        self._names = vars(source.module)
        self._placed: list[Function] = []
        """The functions that the file's lists have."""
        self._rules: list[Function] = []

    def read(self) -> None:
        """Read the whole file."""
        self.experiment.files.append(self.source.path)
        for kind in kinds_in(self.source.module):
            if kind not in self.experiment.kinds:
                self._add_kind(kind)
        self._read_lists()
        self._read_rules(self._names.get("RULES", {}))
        self._read_liveness(self._names.get("LEADS_TO", {}))
        for name, function in self._offered().items():
            refuse_namesakes(self.source.module, name)
            self._read_function(name, function)
        for name, functions in self.source.containers():
            is_state = any(self._names[name] is kind for kind in self.experiment.kinds)
            is_read = is_state or name in {*LISTS, "RULES", "LEADS_TO"}
            if not is_read and not (functions and all(it in self._placed for it in functions)):
                self.experiment.unlisted.append(name)

    def _read_rules(self, rules: object) -> None:
        named = rules if isinstance(rules, Mapping) else dict(self.source.named("RULES", rules))
        for name, function in named.items():
            if not callable(function):
                raise RuleError(f"RULES has {function!r}, which is no function", self.source.path)
            self._replace_rule(name, function)
            self._rules.append(function)
        self._placed += self._rules

    def _read_liveness(self, pairs: object) -> None:
        """Read `LEADS_TO`. A list has the pairs that need no timer."""
        if isinstance(pairs, list | tuple | set | frozenset) and all(map(_is_pair, pairs)):
            pairs = dict.fromkeys(pairs, ())
        if not (isinstance(pairs, Mapping) and all(map(_is_pair, pairs))):
            said = "LEADS_TO needs pairs and their timers, as in {(cause, outcome): (refresh,)}"
            raise RuleError(said, self.source.path)
        for pair, timers in pairs.items():
            if pair not in invariants.LEADS_TO or timers != invariants.LEADS_TO[pair]:
                self._add_pair(pair, timers)

    def _add_pair(self, pair: tuple[Function, Function], timers: object) -> None:
        for condition in pair:
            if parameters_of(condition) != OF_STATE:
                raise slip(condition, "is in LEADS_TO, and so must have the one parameter `state`")
        self._placed += pair
        name = self._name_for(pair)
        listed = self.source.named("a value of LEADS_TO", [timers] if callable(timers) else timers)
        fair = tuple(timer for timer, _ in listed)
        messages = {message.__name__ for message in self._messages()}
        known = sorted({*self._replaceable(), *self.optional} - messages)
        if wrong := [timer for timer in fair if timer not in known]:
            said = f"LEADS_TO has a timer, but {unknown('action', wrong[0], known)}"
            raise RuleError(said, self.source.path)
        self.experiment.leads_to[name] = OwnPair(name, *pair, fair)

    def _name_for(self, pair: tuple[Function, Function]) -> str:
        """Return the name of a pair's second condition, unless another property has that."""
        taken = {it.__name__ for it in (*invariants.ALWAYS, *invariants.AT_REST)}
        taken.update(built_in_pairs(), self.experiment.changes["adds"]["invariant"])
        cause, outcome = (name for name, _ in self.source.named("LEADS_TO", pair))
        numbered = (f"{cause}_leads_to_{outcome}_{number}" for number in count(2))
        names = chain([outcome, f"{cause}_leads_to_{outcome}"], numbered)
        return next(name for name in names if name not in taken)

    def _offered(self) -> dict[str, Function]:
        """Return the public functions. An import that the file calls is only a helper."""
        source = self.source
        return _replaced_messages(source.module) | {
            name: function
            for name, function in source.functions.items()
            if source.is_written_here(function) or name not in source.used
        }

    def _read_function(self, name: str, function: Function) -> None:
        is_used = name in self.source.used
        action = self._replaceable(function).get(name, function)
        if not (self.source.is_exported(name) or function in self._placed):
            return
        is_rule = function in self._rules
        if action is not function and not is_rule and _is_action(name, function, self.rule_names):
            self._replace_action(name, function)
        elif function in self._placed:
            return
        elif _takes_original(function) or (name in self.rule_names and not is_used):
            self._replace_rule(name, function)
        elif not is_used and (
            self.source.is_written_here(function) or parameters_of(function) in CHECKS
        ):
            self.experiment.unlisted.append(name)

    def _messages(self) -> tuple[Action, ...]:
        return (*actions.MESSAGES, *self.experiment.to_brokers, *self.experiment.to_frontends)

    def _replaceable(self, function: Function | None = None) -> dict[str, Function]:
        """Return the actions by name. Only one that takes `original` means an optional one."""
        optional = self.optional if function and _takes_original(function) else {}
        known: list[Function] = [*self.experiment.spontaneous, *self._messages(), *actions.ACTIONS]
        known += actions.send_fences, invariants.settled
        return {**optional, **{it.__name__: it for it in known}}

    def _add_kind(self, kind: type[State]) -> None:
        if "__dataclass_fields__" not in vars(kind):
            _require_plain_variables(kind)
            dataclass(kind, kw_only=True)
        taken = {*dir(State), *(it.name for it in fields(State))}
        taken.update(*map(variables_added_by, self.experiment.kinds))
        for variable in (it for it in fields(kind) if it.name in variables_added_by(kind)):
            if variable.name in taken:
                raise initial_slip(
                    kind, variable.name, "is a name that the state has already: rename it"
                )
            if variable.default is MISSING and variable.default_factory is MISSING:
                raise initial_slip(kind, variable.name, "needs an initial value")
        self.experiment.kinds.append(kind)

    def _read_lists(self) -> None:
        for listing in (name for name in LISTS if name in self._names):
            entries = self._names[listing]
            if listing == "SPONTANEOUS" and not isinstance(entries, Mapping):
                said = "SPONTANEOUS needs the arguments to try, as in {my_action: [()]}"
                raise RuleError(said, self.source.path)
            for name, function in self.source.named(listing, entries):
                self._placed.append(function)
                if listing in {"ALWAYS", "AT_REST"}:
                    self.experiment.add_invariant(name, function, is_at_rest=listing == "AT_REST")
                elif listing == "SPONTANEOUS":
                    self._add_choices(self._listed(name, function), entries[function])
                else:
                    self._add_message(listing, self._listed(name, function))

    def _listed(self, name: str, function: Function) -> Action:
        """Return the action that a list means. With the name of a known one, it is that one."""
        known = self._replaceable()
        if function in known.values():
            return function
        if name in known:
            return known[name]
        if not isinstance(function, FunctionType):
            raise slip(
                function, "is listed as an action, but is no plain function: write it with `def`"
            )
        if _takes_original(function):
            raise slip(function, f"takes `original`, but {unknown('action', name, known)}")
        if function.__qualname__ != name:  # it comes from a decorator or a factory
            function.__name__ = function.__qualname__ = name
            function.__module__ = self.source.module.__name__
            self._names.setdefault(name, function)
        return function

    def _add_choices(self, action: Action, choices: list[tuple[object, ...]]) -> None:
        if choices != actions.SPONTANEOUS.get(action):
            self.experiment.spontaneous[action] = choices

    def _add_message(self, listing: str, action: Action) -> None:
        own = (
            self.experiment.to_brokers if listing == "TO_BROKERS" else self.experiment.to_frontends
        )
        if action in own or action in getattr(actions, listing):
            return
        if action in self._messages():
            said = f"{action.__name__} is in {listing}, and in the other list of messages: keep one"
            raise RuleError(said, self.source.path)
        own.append(action)

    def _replace_rule(self, name: str, function: Function) -> None:
        if name not in self.rule_names:
            said = unknown("rule or action", name, sorted({*self.rule_names, *self._replaceable()}))
            raise slip(function, f"takes `original`, but {said}")
        if not _takes_original(function):
            raise slip(function, "replaces a rule: give it the first parameter `original`")
        earlier = self.experiment.rules.get(name)
        self.experiment.rules[name] = function if earlier is None else _around(function, earlier)

    def _replace_action(self, name: str, function: Function) -> None:
        action = self._replaceable(function)[name]
        self.experiment.versions.append(Version(action, function, _takes_original(function)))
        if action in self._messages():
            _bind_to_message(self.source, action, function)


def _require_plain_variables(kind: type[State]) -> None:
    """Raise RuleError for an initial value that `dataclass` would refuse in its own words."""
    for name in annotations_of(kind):
        if not isinstance(vars(kind).get(name), Hashable):
            raise initial_slip(kind, name, f"begins with a value that can change: {IMMUTABLE}")


def kinds_in(module: ModuleType) -> Iterator[type[State]]:
    """Yield the subclasses of `State` that a module has, each after those that it builds on."""
    for value in vars(module).values():
        if isinstance(value, type) and issubclass(value, State):
            yield from (
                it for it in reversed(value.__mro__) if issubclass(it, State) and it is not State
            )


def _is_pair(value: object) -> bool:
    return isinstance(value, tuple) and [*map(callable, value)] == [True, True]


def _takes_original(function: Function) -> bool:
    return parameters_of(function)[:1] == ("original",)


def _is_action(name: str, function: Function, rule_names: Collection[str]) -> bool:
    """Whether a function with an action's name is one. A rule may have that name too."""
    return name not in rule_names or "state" in parameters_of(function)[:2]


def _around(outer: Function, inner: Function) -> Function:
    """Return the rule in which a later file gets the version of an earlier one as `original`."""
    return wraps(outer)(lambda original, *given: outer(partial(inner, original), *given))


def _replaced_messages(module: ModuleType) -> dict[str, Function]:
    kept = (pair for pair in vars(module).items() if pair[0].startswith(REPLACING))
    return {name.removeprefix(REPLACING): function for name, function in kept}


def _bind_to_message(source: UserSource, message: Action, function: Function) -> None:
    """Let the name of a replaced message mean that message in the file, too.

    Otherwise `state.send(fence)` would send another kind of message than the machine does, and
    `step.action is fence` would always be false.
    """
    name = message.__name__
    for node in ast.walk(syntax_of(source.module)):
        if isinstance(node, ast.Call) and isinstance(node.func, ast.Name) and node.func.id == name:
            said = f"{name} is a message: send it, or perform it at once with state.do({name}, ...)"
            raise RuleError(said, source.path, node.lineno)
    vars(source.module).update({REPLACING + name: function, name: message})


def _baseline_among(sources: Sequence[UserSource], changing: Collection[str]) -> list[str]:
    """Return the files before the last that changes the protocol, and those that say they are."""
    last = max((at for at, source in enumerate(sources) if source.path in changing), default=0)
    return [it.path for at, it in enumerate(sources) if at < last or it.is_set("BASELINE")]


def load_experiment(
    paths: Iterable[Path],
    rule_names: Collection[str],
    files: UserFiles | None = None,
    optional: Mapping[str, Function] = Map(),
) -> Experiment:
    """Read some files, which may replace `optional` actions. Raises CommandError or RuleError."""
    experiment, files = Experiment(), files or UserFiles()
    sources = [UserSource(module) for module in dict.fromkeys(map(files.load, paths))]
    origins: dict[tuple[str, str], str] = {}
    for source in sources:
        before = experiment.parts
        Reader(experiment, source, rule_names, optional).read()
        new = (key for key, part in experiment.parts.items() if part is not before.get(key))
        origins |= dict.fromkeys(new, source.path)
    changing = {path for (kind, _), path in origins.items() if kind != "invariant"}
    experiment.baseline = _baseline_among(sources, changing)
    experiment.of_baseline = {key for key, path in origins.items() if path in experiment.baseline}
    if not (experiment.rules or experiment.changes_machine):
        said = "it changes nothing: give a function the name of a rule or an action, or add a list"
        raise RuleError(f"{said} such as ALWAYS or SPONTANEOUS", experiment.files[-1])
    files.accept_variables()
    return experiment
