"""Finds the mistakes in how an action or invariant is written, and says where they are."""

import inspect
import random
import re
import traceback
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import cache
from types import FrameType

from malachi_model.checker.machine.variables import FIELDS
from malachi_model.checker.search.contract import why_mutable
from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.rule_errors import OWN_RULES, as_rule_error
from malachi_model.checker.support.wording import unknown
from malachi_model.checker.versions.tracing import tracing_lines
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.actions import MESSAGES
from malachi_model.reference.machine.state import Action, ActionError, State, Step

# These only locate a mistake, which ends the search without a result.
_CACHE_IGNORES = (
    *("inspect", "random", "path_in_model", "tracing_lines", "why_mutable", "hash"),
    *("traceback", "_why_unfit", "_slip_in_list", "_at_line_of_step", "explained", "runs_line_of"),
    *("as_rule_error", "unknown", "re", "_is_users", "_at_users_line", "_move_to_return"),
)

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


def require_fitting_arguments() -> None:
    """Raise RuleError unless `SPONTANEOUS` lists arguments that each action can take."""
    for action, choices in actions.SPONTANEOUS.items():
        if not _are_tuples(choices):
            said = "needs a list of tuples in SPONTANEOUS, as in [()] or [(B1,), (B2,)]"
            raise _slip_in_list(action, said)
        for choice in choices:
            if why := _why_unfit(action, len(choice)):
                raise _slip_in_list(action, f"cannot take {choice} from SPONTANEOUS: {why}")
            if not _has_hash(choice):
                raise _slip_in_list(action, f"is listed with an argument {_changing(choice)}")


def _are_tuples(choices: object) -> bool:
    return isinstance(choices, Collection) and all(isinstance(it, tuple) for it in choices)


@cache
def _why_unfit(action: Action, count: int) -> str | None:
    """Return why an action cannot take so many arguments after `state`, or None if it can."""
    try:
        inspect.signature(action).bind(None, *range(count))
    except TypeError as error:
        return str(error)
    return None


def _slip_in_list(action: Action, said: str) -> RuleError:
    """Return an error at an action's entry in `SPONTANEOUS`, or else at the action."""
    error = slip(action, said)
    entry = re.compile(rf"\s+(\w+\.)?{re.escape(error.function)}: [\[({{]")
    for number, line in enumerate(inspect.getsource(actions).splitlines(), 1):
        if entry.match(line):
            error.path, error.line = path_in_model(inspect.getfile(actions)), number
    return error


def require_valid_state(before: State, after: State, *, is_thorough: bool = False) -> None:
    """Raise RuleError if a step has left something that a search cannot store.

    Values that can change although they have a hash are found only with `is_thorough`.
    """
    if said := _complaint(before, after, is_thorough=is_thorough):
        raise _at_line_of_step(before, after.step, said)


def _complaint(before: State, after: State, *, is_thorough: bool = True) -> str | None:
    if after.rules is not before.rules or after.is_today != before.is_today:
        return "changes the protocol: add a variable, and let the actions read that"
    if after.constants != before.constants:
        return "changes the constants: add a variable, and let the actions read that"
    if set(after.frontends) != set(before.frontends):
        return "adds or removes a frontend: give their number in the scope, as in frontends=3"
    for field in ("frontends", "network", *FIELDS):
        value = getattr(after, field)
        is_suspect = value is not getattr(before, field) and (is_thorough or not _has_hash(value))
        if is_suspect and _why_not_constant(value):
            return f"stores a value in {field} {_changing(value)}"
    sent = (it for it in after.network if it not in before.network)
    return min(filter(None, (_complaint_of_message(after, it) for it in sent)), default=None)


def _complaint_of_message(state: State, message: Step) -> str | None:
    name = getattr(message.action, "__name__", "it")
    if message.action not in MESSAGES:
        return f"sends an unknown message: add {name} to TO_BROKERS or TO_FRONTENDS"
    if message.frontend not in state.frontends:
        return f"sends a message for {message.frontend!r}, which is no frontend"
    if why := _why_unfit(message.action, len(message.arguments)):
        return f"sends {name} with the wrong arguments ({why})"
    return None


def _at_line_of_step(before: State, step: Step, said: str) -> RuleError:
    """Take a step again, and return an error at the line since which the complaint has applied."""
    error = slip(step.action, said)
    after = before.begin(step)
    running: list[FrameType] = []
    lines: dict[FrameType, int] = {}
    applies = False

    def note_line(frame: FrameType, event: str, _value: object) -> None:
        nonlocal applies
        if not _is_users(frame):
            return
        applied, applies = applies, _complaint(before, after) == said
        if applies and not applied and running:
            error.path, error.line = _place_of(running[-1], lines[running[-1]])
        lines[frame] = frame.f_lineno
        if event == "call":
            running.append(frame)
        elif event == "return":
            running.pop()

    with suppress(Exception), tracing_lines(note_line):
        step.action(after, *step.arguments)
    return error


def _is_users(frame: FrameType) -> bool:
    """Whether a frame runs an action, an invariant or their helper, and no method of a value."""
    module: str = frame.f_globals.get("__name__", "")
    return module.startswith((f"{actions.__package__}.", OWN_RULES)) and module != State.__module__


def _place_of(frame: FrameType, line: int) -> tuple[str, int]:
    return path_in_model(frame.f_code.co_filename) or frame.f_code.co_filename, line


def explained(call: Callable[[], object]) -> object:
    """Return the result of a call of the machine's code. Reword the errors that are usual slips."""
    try:
        with blaming_actions():
            return call()
    except RuleError as error:
        _move_to_return(error, call)
        raise
    except AttributeError as error:
        # Python names no object if an assignment fails.
        found = re.match(r"'(?:[\w.]+\.)?State' object has no attribute '(\w+)'", str(error))
        if found is None:
            raise
        if found[1] == "step":
            said = "runs for no frontend, and so has no `front` or `step`: use state.frontends"
            raise _at_users_line(error, said) from None
        variables = ("front", "frontends", "metadata", "network", "rules", *FIELDS)
        said = unknown("variable", found[1], variables)
        advice = " If not, add it" if said.endswith("?") else ": add it"
        raise _at_users_line(
            error, f"uses state.{found[1]}, but {said}{advice} as a field of State"
        ) from None
    except TypeError as error:
        rule = as_rule_error(error)
        if rule is None or rule.function != "State.send":
            raise
        if "unhashable" not in str(error):
            raise _at_users_line(error, f"calls send wrongly: {error}") from None
        said = f"sends a message with an argument that is not constant ({error}): {IMMUTABLE}"
        raise _at_users_line(error, said) from None


def _at_users_line(error: Exception, said: str) -> Exception:
    """Return an error at the innermost line of an action or invariant in a traceback."""
    found = error
    for frame, line in traceback.walk_tb(error.__traceback__):
        if _is_users(frame):
            name = frame.f_code.co_qualname.partition(".<")[0]
            found = RuleError(f"{name} {said}", *_place_of(frame, line), name)
    return found


def _move_to_return(error: RuleError, call: Callable[[], object]) -> None:
    """Put a complaint about a function's result at the line that has returned it."""
    function = error.function, error.line

    def note_line(frame: FrameType, event: str, _value: object) -> None:
        if event == "return" and (frame.f_code.co_name, frame.f_code.co_firstlineno) == function:
            error.line = frame.f_lineno

    with suppress(Exception), tracing_lines(note_line, path_in_model):
        call()


def _changing(value: object) -> str:
    return f"that is not constant, since {_why_not_constant(value)}: {IMMUTABLE}"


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


def runs_line_of(error: RuleError, call: Callable[[], object]) -> bool:
    """Return whether a call executes the line of an error."""
    lines: dict[FrameType, list[int]] = {}

    def note_line(frame: FrameType, event: str, _value: object) -> None:
        if event != "line":
            return
        ran = lines.setdefault(frame, [])
        # A probe in edited code seems to run the first and the last line of its block, twice.
        match ran[-4:]:
            case [first, last, *again] if first < last and again == [first, last]:
                del ran[-4:]
            case _:
                pass
        ran.append(frame.f_lineno)

    with tracing_lines(note_line, lambda file: file.endswith(error.path or "")):
        call()
    return any(error.line in ran for ran in lines.values())
