"""Checks that a model's functions are pure and use only the state that they declare.

A search calls each rule and each invariant once for each combination of its declared inputs, and
caches the result. A function that also depends on something else, such as a global counter, would
make the search miss states without any sign of it.

The audit visits the first states of a model and repeats every call: with equal copies of the
values, and later in another order. For example, a rule that takes the first element of a set gives
another result for a copy whose sets iterate backward. The audit also inspects what the functions
can reach besides their arguments. It is a test on a sample, and so can miss an impure function.

A *rule* is the function of a step, and returns the step's outcomes. A *guard* is a cheap test that
lets a search skip a rule. `who` is the description of the function that an error blames, such as
`step f1 plans`.
"""

import dis
import pickle
import random
import warnings
from collections import Counter
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from functools import cache, partial
from types import BuiltinFunctionType, CodeType, FunctionType, MethodType, ModuleType
from typing import Literal, NamedTuple, cast

from malachi_model.checker.search import contract, tables
from malachi_model.checker.search.model import Guard, Model, Outcome, Parts, Step, StepLaw
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.rule_loader import codes_in
from malachi_model.checker.support.values import values_in

Kind = Literal[
    "names",
    "fails",
    "wrong shape",
    "not constant",
    "two kinds of equal",
    "undeclared read",
    "undeclared write",
    "answers differently",
    "shuts out",
]


class AuditError(NamedTuple):
    """One error that the audit found in a model, such as a rule that reads undeclared state."""

    kind: Kind
    who: str
    """The name of the step or invariant that has to be fixed, such as `step f1 plans`."""
    text: str


class AuditErrors:
    """The errors that the audit found in a model: one of each kind per step or invariant."""

    def __init__(self) -> None:
        self._found: dict[tuple[Kind, str], AuditError] = {}

    def add(self, kind: Kind, who: str, text: str) -> None:
        """Record an error in the step or invariant `who`; a second one of this kind is ignored."""
        self._found.setdefault((kind, who), AuditError(kind, who, text))

    def all(self) -> tuple[AuditError, ...]:
        """Return the errors in the order in which the audit found them."""
        return tuple(self._found.values())


class UndeclaredReadError(Exception):
    """An invariant of a step accessed a state variable that the step neither reads nor writes."""


class DeclaredVariables(Mapping[str, Hashable]):
    """The state variables that a step declares. Accessing others raises UndeclaredReadError."""

    def __init__(self, variables: Parts) -> None:
        self._variables = dict(variables)

    def __getitem__(self, name: str) -> Hashable:
        if name not in self._variables:
            raise UndeclaredReadError(name)
        return self._variables[name]

    def __contains__(self, name: object) -> bool:
        return name in self._variables

    def __iter__(self) -> Iterator[str]:
        return iter(self._variables)

    def __len__(self) -> int:
        return len(self._variables)


Answer = Sequence[Outcome] | bool
"""The result of a model's function: the outcomes of a rule, or the truth value of a predicate."""
Ask = Callable[..., Answer]
"""A rule or a predicate, wrapped so that each of its failures is raised as a ModelError."""


class AuditedCall(NamedTuple):
    """One recorded call of a model function, with its result."""

    who: str
    ask: Ask
    arguments: tuple[Hashable, ...]
    answer: Answer


class _KnownValues:
    """Remembers a copy and the types of each argument, by the argument's identity.

    A step that reads the whole state gets mostly the same objects in every call, and returns them.
    """

    def __init__(self) -> None:
        self._copies: dict[int, object] = {}
        self._types: dict[int, tuple[object, object]] = {}
        """Each value is kept with its types, so that no other object gets its `id`."""

    def copy_of(self, value: object) -> object:
        """Return a deep copy of a value, in which sets iterate in reverse order."""
        if id(value) not in self._copies:
            copy = self._copies[id(value)] = contract.clone(value)
            self._remember(value)
            self._remember(copy)
        return self._copies[id(value)]

    def _remember(self, value: object) -> None:
        if id(value) not in self._types:
            for member in values_in(value):
                self._remember(member)
            self._types[id(value)] = value, self.types_of(value)

    def types_of(self, value: object) -> object:
        """Return something that is equal for two values only if their nested types are."""
        if known := self._types.get(id(value)):
            return known[1]
        members = map(self.types_of, values_in(value))
        if isinstance(value, frozenset | Mapping):
            # A copy has a subclass of frozenset, and another order.
            kind = frozenset if isinstance(value, frozenset) else type(value)
            return kind.__qualname__, frozenset(Counter(members).items())
        return type(value).__qualname__, *members

    def forget(self) -> None:
        """Forget all values, since a function has changed one."""
        self._copies.clear()
        self._types.clear()


class CallAuditor:
    """Calls a model's rules and predicates, and checks that they are deterministic.

    Each call is made twice and cached, and all calls can be repeated later in another order.
    """

    def __init__(self, errors: AuditErrors) -> None:
        self._errors = errors
        self.known = _KnownValues()
        self._calls: dict[tuple[str, tuple[int, ...]], AuditedCall | None] = {}
        """Each call so far, by its function's description and its arguments' ids.

        The value is None if the call failed, so that a failing call is not made again.
        """

    def evaluate(
        self,
        who: str,
        key: tuple[int, ...],
        ask: Ask,
        names: Sequence[str],
        arguments: tuple[Hashable, ...],
    ) -> Answer | None:
        """Call the rule or predicate `ask` on `arguments`, and return its result; None on error.

        The call is repeated on copies, to check that it changes no argument and gives the same
        result. `names` are the state variables that the arguments come from. Results are cached by
        `who` and `key`.
        """
        call_key = who, key
        if call_key not in self._calls:
            self._calls[call_key] = None
            copies = tuple(map(self.known.copy_of, arguments))
            result = self._try_call(who, ask, arguments)
            self._check_unmodified(who, names, arguments, copies)
            if result is not None:
                self._calls[call_key] = AuditedCall(who, ask, arguments, result)
                self._check_same_result(
                    who, result, self._try_call(who, ask, copies), "answers differently"
                )
        known = self._calls[call_key]
        return None if known is None else known.answer

    def repeat_calls(self, seed: int, most: int) -> None:
        """Repeat up to `most` recorded calls in shuffled order; record results that differ."""
        calls = list(filter(None, self._calls.values()))
        random.Random(seed).shuffle(calls)  # noqa: S311 - any other order will do
        for who, ask, arguments, answer in calls[:most]:
            self._check_same_result(
                who, answer, self._try_call(who, ask, arguments), "undeclared read"
            )

    def _try_call(self, who: str, ask: Ask, arguments: Sequence[object]) -> Answer | None:
        """Return `ask(*arguments)`; on a ModelError, record it against `who` and return None."""
        try:
            return ask(*arguments)
        except ModelError as error:
            if isinstance(error.__cause__, UndeclaredReadError):
                variable = error.__cause__
                self._errors.add("undeclared read", who, f"{who} reads {variable}, undeclared")
            else:
                # An error has a cause if the function raised, and none if its result was refused.
                kind: Kind = "wrong shape" if error.__cause__ is None else "fails"
                self._errors.add(kind, who, str(error))
            return None

    def _check_unmodified(
        self, who: str, names: Sequence[str], arguments: Sequence[object], copies: Sequence[object]
    ) -> None:
        """Record an error for each argument that no longer equals its copy in `copies`."""
        for name, value, copy in zip(names, arguments, copies, strict=True):
            if value != copy:
                text = f"{who} changes the value of {name} that it is given"
                self._errors.add("undeclared write", who, text)
                self.known.forget()

    def _check_same_result(
        self, who: str, first: Answer, second: Answer | None, kind: Kind
    ) -> None:
        """Record an error if a repeated call returned another value, or one of other types.

        `kind` is `answers differently` if the call was repeated at once, on copies of the values.
        It is `undeclared read` if the call was repeated later, on the original values.
        """
        if second is None:
            # The repeated call failed, and `_try_call` has recorded that.
            return
        if first == second and self.known.types_of(first) == self.known.types_of(second):
            return
        when = "equal values" if kind == "answers differently" else "the same values, later"
        text = f"{who} answers {_format_result(first)}, and for {when} {_format_result(second)}"
        self._errors.add(kind, who, text)


def _format_result(answer: Answer) -> str:
    """Describe a predicate's result, or the labels of a rule's outcomes, for an error message."""
    return str(answer) if isinstance(answer, bool) else contract.quoted_labels(answer)


def mutable_objects(rule: object) -> tuple[tuple[str, object], ...]:
    """Return (name, object) for all that could hold hidden state of a rule or of its helpers.

    Only helper functions in the rule's own package are inspected.
    """
    found: dict[int, tuple[str, object]] = {}
    for function in _reachable_functions(rule):
        for name, value in _referenced_objects(function):
            is_code = _is_function_or_module(value) or _is_cache(value)
            if not is_code and contract.why_mutable(value) is not None:
                found.setdefault(id(value), (name, value))
    return tuple(found.values())


def assigned_outer_names(rule: object) -> tuple[str, ...]:
    """Return the global and nonlocal variables that a rule, or one of its helpers, assigns.

    Only helper functions in the rule's own package are inspected.
    """
    functions = (it for it in _reachable_functions(rule) if isinstance(it, FunctionType))
    names = (name for it in functions for name in _outer_names_assigned_by(it.__code__))
    return tuple(dict.fromkeys(names))


@cache
def _outer_names_assigned_by(outermost: CodeType) -> tuple[str, ...]:
    return tuple(
        str(instruction.argval)
        for code in codes_in(outermost)
        for instruction in dis.get_instructions(code)
        if instruction.opname in {"STORE_GLOBAL", "DELETE_GLOBAL"}
        # STORE_DEREF also assigns a local variable that an inner function captures, which is
        # harmless. Only the free variables belong to an enclosing function.
        or (instruction.opname == "STORE_DEREF" and instruction.argval in outermost.co_freevars)
    )


def snapshot_bytes(value: object) -> bytes:
    """Return an object's pickle, or else its `repr`, so that a later change can be detected."""
    try:
        with warnings.catch_warnings(action="ignore"):
            return pickle.dumps(value)
    except Exception:  # noqa: BLE001 - what cannot be written down is at least shown
        return repr(value).encode()


def _reachable_functions(rule: object) -> list[object]:
    """Return a rule and the functions and modules of its package that it uses, even indirectly."""
    package, found, waiting = _top_package_name(rule), [rule], [rule]
    while waiting:
        for _, value in _referenced_objects(waiting.pop()):
            is_helper = _is_function_or_module(value) and _top_package_name(value) == package
            if is_helper and not any(value is each for each in found):
                found.append(value)
                waiting.append(value)
    return found


def _referenced_objects(function: object) -> Iterator[tuple[str, object]]:
    """Yield (name, object) for all that a callable binds, captures or names as a global."""
    if isinstance(function, partial):
        yield getattr(function.func, "__name__", "function"), function.func
        yield from ((f"argument {place}", value) for place, value in enumerate(function.args))
        yield from function.keywords.items()
    elif isinstance(function, MethodType):
        yield "self", function.__self__
        yield function.__func__.__name__, function.__func__
    elif isinstance(function, FunctionType):
        yield from _function_references(function)
    else:
        # Treat anything else as a callable object, which may keep state in its attributes.
        yield "self", function
        yield "__call__", getattr(type(function), "__call__", None)  # noqa: B004 - it is what runs


def _function_references(function: FunctionType) -> Iterator[tuple[str, object]]:
    """Yield (name, object) for a function's closure cells, defaults and used globals."""
    code = function.__code__
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        try:
            yield name, cell.cell_contents
        except ValueError:  # the cell is empty: its name is assigned later, or never
            continue
    yield from (("a default", value) for value in function.__defaults__ or ())
    yield from (function.__kwdefaults__ or {}).items()
    names = {name for inner in codes_in(code) for name in inner.co_names}
    for name in sorted(names & function.__globals__.keys()):
        yield name, function.__globals__[name]


def _is_function_or_module(value: object) -> bool:
    """Return whether a value is code, and not data that could hold hidden state."""
    return isinstance(value, FunctionType | MethodType | partial | BuiltinFunctionType | ModuleType)


def _is_cache(value: object) -> bool:
    """Return whether a value is a function with a cache, as `functools.cache` makes."""
    return hasattr(value, "__wrapped__") and hasattr(value, "cache_clear")


def _top_package_name(value: object) -> str:
    """Return the top package that defines a value, ignoring the prefix `malachi_model`.

    For example, this is `reference` for a function of `malachi_model.reference.roll`.
    """
    while isinstance(value, partial):
        value = value.func
    name = str(getattr(value, "__module__", None))
    return name.removeprefix("malachi_model.").partition(".")[0]


MAX_STATES = 3_000
"""How many states the audit visits by default. It repeats every call, so it is slow."""
MAX_ASKED_AGAIN = 20_000
"""The most calls that are repeated in another order at the end."""

State = tuple[Hashable, ...]
Numbers = tuple[int, ...]
"""The ids of some values. Each distinct value of a state variable has its own id."""


def audit(model: Model, *, max_states: int = MAX_STATES, seed: int = 0) -> tuple[AuditError, ...]:
    """Check that a model's rules are pure, and read and write only what they declare.

    Returns the errors found in the first `max_states` states, instead of raising them. The seed
    chooses the order in which all calls are repeated.
    """
    errors = AuditErrors()
    for who, text in contract.declaration_errors(model):
        errors.add("names", who, text)
    if errors.all():
        return errors.all()
    try:
        with REQUEST.interrupting():  # half an audit must not pass for one without errors
            contract.call_model_function(
                f"looking into {model.name}", _audit_states, model, errors, max_states, seed
            )
    except ModelError as error:
        errors.add("fails", model.name, str(error))
    return errors.all()


def _audit_states(model: Model, errors: AuditErrors, max_states: int, seed: int) -> None:
    """Audit the first `max_states` states, and add the errors found to `errors`."""
    watched = []
    for who, function in _labelled_functions(model):
        for name in assigned_outer_names(function):
            errors.add(
                "undeclared write", who, f"{who} assigns to {name}, which lies outside of it"
            )
        for name, held in mutable_objects(function):
            watched.append((who, name, held, snapshot_bytes(held)))
    walk = _AuditWalk(model, errors)
    walk.run(max_states)
    walk.questions.repeat_calls(seed, MAX_ASKED_AGAIN)
    for who, name, held, before in watched:
        if snapshot_bytes(held) != before:
            text = f"{who} can reach {name}, which changes while rules run"
            errors.add("undeclared read", who, text)


def _labelled_functions(model: Model) -> Iterator[tuple[str, object]]:
    """Yield each rule, guard and predicate of a model, with its name for error messages."""
    yield from ((f"step {step.name}", step.rule) for step in model.steps)
    for step in model.steps:
        if step.guard is not None:
            yield f"the guard of step {step.name}", step.guard.holds
    yield from (
        (f"the step invariant {invariant.name}", invariant.holds) for invariant in model.step_laws
    )
    yield from ((who, function) for who, function, _ in _predicates(model))


def _predicates(model: Model) -> Iterator[tuple[str, Callable[..., bool], Sequence[str]]]:
    """Yield (description, function, variables read) for each predicate on a model's states."""
    yield from (
        (f"the invariant {invariant.name}", invariant.holds, invariant.reads)
        for invariant in model.laws
    )
    yield from ((f"the goal {goal.name}", goal.reached, goal.reads) for goal in model.goals)
    yield from ((f"the limit of {each.bound}", each.is_hit, each.reads) for each in model.limits)
    for goal in model.progress:
        yield f"the progress goal {goal.name}", goal.reached, goal.reads
        if goal.owed is not None:
            yield f"what is owed of {goal.name}", goal.owed, goal.reads
    if model.accepting is not None:
        yield "the accepting states", model.accepting.accepts, model.accepting.reads


class _AuditWalk:
    """Visits the first states of a model for the audit, and gives each value in them an id."""

    def __init__(self, model: Model, errors: AuditErrors) -> None:
        self.questions = CallAuditor(errors)
        self._model, self._errors = model, errors
        self._names = tuple(model.initial)
        self._numbers: dict[tuple[str, Hashable], int] = {}
        """The id of each value seen so far, by the name of its state variable and the value."""
        self._checked: dict[tuple[str, int], int] = {}
        """The same for the immutable objects in `_values`, by their identity."""
        self._values: dict[str, list[Hashable]] = {name: [] for name in self._names}
        """For each state variable, its values in the order of their ids."""
        self._predicates = [
            (who, _checked_predicate(who, function), reads)
            for who, function, reads in _predicates(model)
        ]
        self._outcomes: dict[tuple[str, Numbers], list[Numbers]] = {}
        """For a step's name and the ids that it reads, the ids that each of its outcomes writes."""

    def run(self, max_states: int) -> None:
        """Audit every step and predicate in the first `max_states` states, breadth first."""
        initial = tuple(self._model.initial.values())
        initial_ids = self._value_ids("the initial state", self._names, initial)
        if initial_ids is None:
            return
        known, queue = {initial_ids}, [initial_ids]
        for state in queue:
            id_by_variable = dict(zip(self._names, state, strict=True))
            for after in self._audited_successors(id_by_variable):
                if after not in known and len(known) < max_states:
                    known.add(after)
                    queue.append(after)
            for who, ask, reads in self._predicates:
                read_ids = tuple(id_by_variable[name] for name in reads)
                self.questions.evaluate(who, read_ids, ask, reads, self._values_of(reads, read_ids))

    def _audited_successors(self, id_by_variable: dict[str, int]) -> Iterator[Numbers]:
        """Yield the successors of a state, and audit each rule call that was not made before.

        `id_by_variable` is the state: the id of each variable's value, in the model's order.
        """
        for step in self._model.steps:
            read_ids = tuple(id_by_variable[name] for name in step.reads)
            outcomes = self._outcomes.get((step.name, read_ids))
            if outcomes is None:
                outcomes = self._outcomes[step.name, read_ids] = self._check_step(step, read_ids)
            for written in outcomes:
                successor = id_by_variable | dict(zip(step.writes, written, strict=True))
                yield tuple(successor.values())

    def _check_step(self, step: Step, read_ids: Numbers) -> list[Numbers]:
        """Check a step's outcomes and invariants; return the value ids that each outcome writes."""
        who, values = f"step {step.name}", self._values_of(step.reads, read_ids)
        answer = self.questions.evaluate(
            who, read_ids, lambda *given: tables.run_rule(step, given), step.reads, values
        )
        if answer and step.guard is not None:
            self._check_guard(
                step, step.guard, dict(zip(step.reads, read_ids, strict=True)), answer
            )
        invariants = [each for each in self._model.step_laws if tables.applies_to_step(each, step)]
        written = []
        for outcome in cast("Sequence[Outcome]", answer or ()):
            if type(outcome.label) is not str:
                text = f"{who} labels an outcome {outcome.label!r}, which is no text"
                self._errors.add("wrong shape", who, text)
            written_ids = self._value_ids(who, step.writes, outcome.values)
            if written_ids is None:
                continue
            written.append(written_ids)
            # A step invariant takes the values that the step read, and then those that it wrote.
            names, arguments = (*step.reads, *step.writes), (*values, *outcome.values)
            for invariant in invariants:
                invariant_who = f"the step invariant {invariant.name}, asked of {step.name},"
                ask = _step_invariant_caller(invariant, step)
                self.questions.evaluate(
                    invariant_who, (*read_ids, *written_ids), ask, names, arguments
                )
        return written

    def _check_guard(
        self, step: Step, guard: Guard, id_by_variable: dict[str, int], outcomes: Answer
    ) -> None:
        """Record an error if a guard disables a step although its rule has outcomes."""
        who, read_ids = (
            f"the guard of step {step.name}",
            tuple(id_by_variable[variable] for variable in guard.reads),
        )
        values = self._values_of(guard.reads, read_ids)
        result = self.questions.evaluate(
            who, read_ids, _checked_predicate(who, guard.holds), guard.reads, values
        )
        if result is False:
            text = tables.wrong_guard_text(step.name, cast("Sequence[Outcome]", outcomes))
            self._errors.add("shuts out", who, text)

    def _values_of(self, names: Sequence[str], numbers: Numbers) -> State:
        """Return the values that these ids stand for, given the state variable of each."""
        return tuple(
            self._values[name][number] for name, number in zip(names, numbers, strict=True)
        )

    def _value_ids(self, who: str, names: Sequence[str], values: State) -> Numbers | None:
        """Return the ids of `values`, or record an error and return None if one is unusable."""
        numbers = [
            self._try_value_id(who, name, value) for name, value in zip(names, values, strict=True)
        ]
        return tuple(cast("list[int]", numbers)) if None not in numbers else None

    def _try_value_id(self, who: str, variable: str, value: Hashable) -> int | None:
        """Return a value's id; if computing it raises, record a complaint and return None."""
        if (variable, id(value)) in self._checked:
            return self._checked[variable, id(value)]
        asked = f"{who}: the value of {variable}"
        try:
            return cast(
                "int | None",
                contract.call_model_function(asked, self._value_id, who, variable, value),
            )
        except ModelError as error:
            self._errors.add("fails", who, str(error))
            return None

    def _value_id(self, who: str, variable: str, value: Hashable) -> int | None:
        """Return the id of a state variable's value, or None if the value is unhashable.

        Records an error if the value is mutable, or equals an earlier value of another type.
        """
        why = contract.why_mutable(value)
        if why is not None:
            self._errors.add("not constant", who, f"{who}: the value of {variable}: {why}")
        try:
            hash(value)
        except TypeError:
            return None
        values, types_of = self._values[variable], self.questions.known.types_of
        number = self._numbers.setdefault((variable, value), len(values))
        if number == len(values):
            values.append(value)
            if why is None:
                self._checked[variable, id(value)] = number
        elif types_of(values[number]) != types_of(value):
            # For example, True equals 1. The search would treat them as one value.
            text = (
                f"{who}: {variable} takes {value!r}, equal to a value of another kind it has taken"
            )
            self._errors.add("two kinds of equal", who, text)
        return number


def _checked_predicate(who: str, function: Callable[..., bool]) -> Ask:
    """Wrap a predicate to raise ModelError if it fails or does not return a bool."""

    def ask(*values: Hashable) -> bool:
        """Call the model's predicate, and require that its result is a bool."""
        return tables.require_bool(who, contract.call_model_function(who, function, *values))

    return ask


def _step_invariant_caller(invariant: StepLaw, step: Step) -> Ask:
    """Return a step invariant as a function of the values read and then those written."""

    def ask(*values: Hashable) -> bool:
        """Evaluate the invariant on mappings that raise if it reads an undeclared variable."""
        # `zip` stops after the values that the step read. The remaining values are those written.
        before = dict(zip(step.reads, values, strict=False))
        after = before | dict(zip(step.writes, values[len(before) :], strict=True))
        return tables.step_invariant_holds(
            invariant, step, DeclaredVariables(before), DeclaredVariables(after)
        )

    return ask
