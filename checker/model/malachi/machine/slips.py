"""Finds the mistakes in how an action or invariant is written, and says where they are."""

import inspect
import random
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from types import FrameType

from malachi_model.checker.model.malachi.machine.variables import FIELDS
from malachi_model.checker.search.contract import why_mutable
from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.versions.tracing import tracing_lines
from malachi_model.reference.machine.actions import MESSAGES
from malachi_model.reference.machine.state import FRONTENDS, ActionError, State

# These only locate a mistake, which ends the search without a result.
_CACHE_IGNORES = ("inspect", "random", "path_in_model", "tracing_lines", "why_mutable", "hash")

IMMUTABLE = "use a tuple, a frozenset, a Map or a frozen dataclass"
REPEATS = 30
"""A step that tosses a coin gives the same result so often only once in a billion tries."""


def slip(function: object, said: str) -> RuleError:
    """Return an error at the first line of an action or invariant. `said` follows its name."""
    function = getattr(function, "func", function)  # that of a `partial`
    code = getattr(inspect.unwrap(function) if callable(function) else None, "__code__", None)
    name = getattr(function, "__name__", repr(function))
    if code is None:
        return RuleError(f"{name} {said}", function=name)
    path = path_in_model(code.co_filename) or code.co_filename
    return RuleError(f"{name} {said}", path, code.co_firstlineno, name)


def initial_slip(field: str, said: str) -> RuleError:
    """Return an error at the line of `State` that declares a variable."""
    lines, first = inspect.getsourcelines(State)
    place = next((at for at, line in enumerate(lines) if line.startswith(f"    {field}:")), 0)
    return RuleError(f"{field} {said}", path_in_model(inspect.getfile(State)), first + place, field)


@contextmanager
def blaming_actions() -> Iterator[None]:
    """Put the machine's own complaint about an action at that action's line."""
    try:
        yield
    except ActionError as error:
        raise slip(*error.args) from None


def require_names(functions: Iterable[object]) -> None:
    """Raise RuleError unless each function has a name of its own, by which a report can call it."""
    named: dict[str, object] = {}
    for function in functions:
        name = getattr(function, "__name__", "")
        if not name or named.setdefault(name, function) is not function:
            raise slip(function, "is listed without a name of its own: write it with `def`")


def require_constant_start(start: State) -> None:
    """Raise RuleError if a variable begins with a value that can change."""
    for field in FIELDS:
        if why := _why_not_constant(getattr(start, field)):
            raise initial_slip(field, f"is not constant, since {why}: {IMMUTABLE}")


def require_valid_state(before: State, after: State, *, is_thorough: bool = False) -> None:
    """Raise RuleError if a step has left something that a search cannot store.

    Values that can change although they have a hash are found only with `is_thorough`.
    """
    action = after.step.action
    if after.rules is not before.rules or after.is_today != before.is_today:
        raise slip(action, "changes the protocol: add a variable, and let the actions read that")
    if set(after.frontends) != set(FRONTENDS):
        raise slip(action, "adds or removes a frontend: list them all in FRONTENDS")
    for field in ("frontends", "network", *FIELDS):
        value = getattr(after, field)
        if value is not getattr(before, field) and (is_thorough or not _has_hash(value)):  # noqa: SIM102 - the second test is slow
            if why := _why_not_constant(value):
                raise slip(
                    action,
                    f"stores a value in {field} that is not constant, since {why}: {IMMUTABLE}",
                )
    for message in after.network:
        if message.action not in MESSAGES:
            name = getattr(message.action, "__name__", "it")
            raise slip(
                action, f"sends an unknown message: add {name} to TO_BROKERS or TO_FRONTENDS"
            )
        if message.frontend not in FRONTENDS:
            raise slip(action, f"sends a message for {message.frontend!r}, which is no frontend")


def _has_hash(value: object) -> bool:
    try:
        hash(value)
    except TypeError:
        return False
    return True


def _why_not_constant(value: object) -> str | None:
    return why_mutable(value) or (None if _has_hash(value) else "it has no hash")


def require_repeatable(function: object, call: Callable[[], object]) -> None:
    """Raise RuleError if a call, which runs `function`, depends on more than the state."""
    seed = random.getstate()
    first = call()
    if random.getstate() != seed:
        raise _use_of_random(call) or slip(function, "calls `random`")
    if any(call() != first for _ in range(REPEATS)):
        said = "gives different results in the same state: let it read nothing but `state`"
        raise slip(function, said)


def _use_of_random(call: Callable[[], object]) -> RuleError | None:
    """Return an error at the first line of the model that draws a random number."""
    seed = random.getstate()
    lines: list[tuple[str, int, str]] = []

    def note_line(frame: FrameType, _event: str, _value: object) -> None:
        code = frame.f_code
        if random.getstate() == seed and (path := path_in_model(code.co_filename)):
            lines.append((path, frame.f_lineno, code.co_qualname.partition(".<")[0]))

    with tracing_lines(note_line, path_in_model):
        call()
    if not lines or random.getstate() == seed:
        return None
    path, line, name = lines[-1]
    advice = "make the choice an argument, and list its values, so that the search tries each"
    return RuleError(f"{name} calls `random`: {advice}", path, line, name)
