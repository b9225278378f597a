"""Finds the mistakes in how an action or invariant is written, and says where they are."""

import inspect
import linecache
import random
import re
import traceback
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import fields
from functools import lru_cache
from types import FrameType

from malachi_model.checker.machine.steps.lists import actions_of, code_of, messages_of
from malachi_model.checker.machine.steps.variables import NO_VARIABLES, fields_of, key_of
from malachi_model.checker.search.contract import why_mutable
from malachi_model.checker.support.checkouts import path_in_model
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.rule_errors import OWN_RULES, as_rule_error, is_own
from malachi_model.checker.support.signatures import annotations_of, signature
from malachi_model.checker.support.wording import unknown
from malachi_model.checker.versions.observing.observer import observed
from malachi_model.checker.versions.observing.sources import CHANCE
from malachi_model.checker.versions.patching import register_cache
from malachi_model.checker.versions.probed_invariants import written_function
from malachi_model.checker.versions.tracing import tracing_lines
from malachi_model.reference.machine import actions
from malachi_model.reference.machine.state import Action, ActionError, State, Step

# These only locate a mistake, which ends the search without a result.
_CACHE_IGNORES = (
    *("inspect", "random", "path_in_model", "tracing_lines", "why_mutable", "hash"),
    *("traceback", "_why_unfit", "_slip_in_list", "_at_line_of_step", "explained", "runs_line_of"),
    *("as_rule_error", "unknown", "re", "_is_users", "_at_users_line", "_move_to_return"),
    *("written_function", "require_fitting_actions", "_why_changing", "linecache", "is_own"),
    "observed",
)


IMMUTABLE = "use a tuple, a frozenset, a Map or a frozen dataclass"
COPIES = "to have a message under way twice, give it a further argument that counts the copies"
WATCHED = "watched_"
"""How the attributes begin that the checker itself puts on a state."""
REPEATS = 30
"""A step that tosses a coin gives the same result so often only once in a billion tries."""


def slip(function: object, said: str) -> RuleError:
    """Return an error at the first line of an action or invariant. `said` follows its name."""
    written = written_function(function)
    name = str(getattr(function, "__name__", "") or getattr(written, "__name__", function))
    if written is None:
        return RuleError(f"{name} {said}", function=name)
    code = written.__code__
    path = path_in_model(code.co_filename) or code.co_filename
    return RuleError(f"{name} {said}", path, code.co_firstlineno, name)


def initial_slip(kind: type, field: str, said: str) -> RuleError:
    """Return an error at the line of a class of states that declares a variable."""
    owner = next(it for it in kind.__mro__ if field in annotations_of(it))
    lines, first = inspect.getsourcelines(owner)
    place = next((at for at, line in enumerate(lines) if line.strip().startswith(f"{field}:")), 0)
    file = inspect.getfile(owner)
    return RuleError(f"{field} {said}", path_in_model(file) or file, first + place, field)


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


def require_known_variables() -> None:
    """Raise RuleError if an edit has renamed a variable that the checker itself reads."""
    declared = {field.name for field in fields(State)}
    for name in (*NO_VARIABLES, "control", "restarts", "live"):
        if name not in declared:
            said = f"State has no variable {name}, which the checker reads: keep that name"
            raise RuleError(said, path_in_model(inspect.getfile(State)))


def require_constant_start(start: State) -> None:
    """Raise RuleError if a variable begins with a value that a search cannot store."""
    if type(start.network) is not frozenset:
        raise initial_slip(type(start), "network", f"has to be a frozenset: {COPIES}")
    for field in fields_of(start):
        if why := _why_not_constant(getattr(start, field)):
            raise initial_slip(type(start), field, f"is not constant, since {why}: {IMMUTABLE}")
        if field in start.frontends:
            raise initial_slip(type(start), field, "is the name of a frontend: rename it")


def require_fitting_actions(start: State, settings: Collection[str]) -> None:
    """Raise RuleError unless a budget can name each action, and each can take its arguments."""
    require_names(actions_of(start))
    for action, choices in {**actions.SPONTANEOUS, **start.constants.added.spontaneous}.items():
        if action.__name__ in settings:
            raise slip(action, "has the name of a setting, so no budget can name it: rename it")
        if action in messages_of(start):
            raise _slip_in_list(action, "is listed both as a message and in SPONTANEOUS: keep one")
        if not _are_tuples(choices):
            said = "needs a list of tuples in SPONTANEOUS, as in [()] or [(B1,), (B2,)]"
            raise _slip_in_list(action, said)
        function = code_of(start, action)
        for choice in choices:
            if why := _why_unfit(function, len(choice)):
                raise _slip_in_list(function, f"cannot take {choice} from SPONTANEOUS: {why}")
            if _why_not_constant(choice):
                raise _slip_in_list(function, f"is listed with an argument {_changing(choice)}")


def _are_tuples(choices: object) -> bool:
    return (
        isinstance(choices, Collection)
        and bool(choices)
        and all(isinstance(it, tuple) for it in choices)
    )


@lru_cache
def _why_unfit(action: Action, count: int) -> str | None:
    """Return why an action cannot take so many arguments after `state`, or None if it can."""
    try:
        signature(action).bind(None, *range(count))
    except TypeError as error:
        return str(error)
    return None


def _slip_in_list(action: Action, said: str) -> RuleError:
    """Return an error at an action's entry in `SPONTANEOUS`, or else at the action."""
    error = slip(action, said)
    entry = re.compile(rf"[\s{{,](\w+\.)?{re.escape(error.function)}: [\[({{]")
    file = inspect.getfile(written_function(action) or actions)
    for number, line in enumerate(linecache.getlines(file), 1):
        if entry.search(line):
            error.line = number
    return error


def require_valid_state(before: State, after: State) -> None:
    """Raise RuleError if a step has left something that a search cannot store."""
    if said := _complaint(before, after):
        raise _at_line_of_step(before, after.step, said)


def _complaint(before: State, after: State) -> str | None:
    if after.rules is not before.rules or after.is_today != before.is_today:
        return "changes the protocol: add a variable, and let the actions read that"
    if after.constants != before.constants:
        return "changes the constants: add a variable, and let the actions read that"
    if set(after.frontends) != set(before.frontends):
        return "adds or removes a frontend: give their number in the scope, as in frontends=3"
    return _complaint_of_network(before, after) or _complaint_of_variables(before, after)


def _complaint_of_variables(before: State, after: State) -> str | None:
    for name in getattr(after, "__dict__", ()):
        if name not in (*fields_of(before), *NO_VARIABLES) and not name.startswith(WATCHED):
            return _no_such_variable(name, fields_of(before))
    for field in ("frontends", *fields_of(before)):
        value = getattr(after, field)
        if value is not getattr(before, field) and _why_not_constant(value):
            return f"stores a value in {field} {_changing(value)}"
    return None


def _no_such_variable(name: str, variables: Iterable[str]) -> str:
    said = unknown(
        "variable", name, ("front", "frontends", "metadata", "network", "rules", *variables)
    )
    advice = " If not, add it" if said.endswith("?") else ": add it"
    return f"uses state.{name}, but {said}{advice} as a field of State, with a type annotation"


def _complaint_of_network(before: State, after: State) -> str | None:
    if type(after.network) is not frozenset:
        return f"makes the network a {type(after.network).__name__}, not a frozenset: {COPIES}"
    sent = after.network - before.network
    return min(filter(None, (_complaint_of_message(after, it) for it in sent)), default=None)


def _complaint_of_message(state: State, message: object) -> str | None:
    if not (isinstance(message, Step) and callable(message.action)):
        return "puts a value into the network that is no message: use state.send(action, argument)"
    name = getattr(message.action, "__name__", "it")
    if message.action not in messages_of(state):
        return f"sends an unknown message: add {name} to TO_BROKERS or TO_FRONTENDS"
    if message.frontend not in state.frontends:
        return f"sends a message for {message.frontend!r}, which is no frontend"
    if why := _why_unfit(code_of(state, message.action), len(message.arguments)):
        return f"sends {name} with the wrong arguments ({why})"
    if _why_not_constant(message.arguments):
        return f"sends {name} with an argument {_changing(message.arguments)}"
    return None


def _at_line_of_step(before: State, step: Step, said: str) -> RuleError:
    """Take a step again, and return an error at the line since which the complaint has applied."""
    error = slip(code_of(before, step.action), said)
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
            blamed = next((it for it in reversed(running) if is_own(it)), running[-1])
            error.path, error.line = _place_of(blamed, lines[blamed])
        lines[frame] = frame.f_lineno
        if event == "call":
            running.append(frame)
        elif event == "return":
            running.pop()

    with suppress(Exception), tracing_lines(note_line):
        after.do(step.action, *step.arguments)
    return error


def _is_users(frame: FrameType) -> bool:
    """Whether a frame runs an action, an invariant or their helper, and no method of a value."""
    module: str = frame.f_globals.get("__name__", "")
    return module.startswith((f"{actions.__package__}.", OWN_RULES)) and module != State.__module__


def _place_of(frame: FrameType, line: int) -> tuple[str, int]:
    return path_in_model(frame.f_code.co_filename) or frame.f_code.co_filename, line


def explained[Result](call: Callable[[], Result], function: object) -> Result:
    """Return the result of a call that runs `function`. Reword the errors that are usual slips."""
    try:
        return observed(call, lambda result: _gist(call()) == _gist(result))[0]
    except ActionError as error:
        action, said = error.args
        is_replaced = getattr(function, "__name__", "") == action.__name__
        blamed = slip(function if is_replaced else action, said)
        _move_to_return(blamed, call)
        raise blamed from None
    except RuleError as error:
        _move_to_return(error, call)
        raise
    except Exception as error:
        if (reworded := _reworded(error, function)) is None:
            raise
        raise reworded from None


def _gist(result: object) -> object:
    """Return what matters of the result of an action or invariant. A harm's wording does not."""
    if isinstance(result, list):
        return Counter(map(_gist, result))
    return key_of(result) if isinstance(result, State) else bool(result)


def _reworded(error: Exception, function: object) -> Exception | None:
    # Python names no object if an assignment fails.
    missing = re.match(r"'(?:[\w.]+\.)?State' object has no attribute '(\w+)'", str(error))
    if isinstance(error, AttributeError) and missing:
        if missing[1] == "step":
            said = "runs for no frontend, and so has no `front` or `step`: use state.frontends"
            return _at_users_line(error, said)
        kind = type(error.obj) if isinstance(error.obj, State) else State
        return _at_users_line(
            error, _no_such_variable(missing[1], (it.name for it in fields(kind)))
        )
    return _reworded_call(error, function) if isinstance(error, TypeError) else None


def _reworded_call(error: TypeError, function: object) -> Exception | None:
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    if "unhashable type: 'State'" in str(error) or "unhashable type: 'ReadOnly'" in str(error):
        said = "needs the hash of a state, which has none: take out any cache"
        return _at_users_line(error, said) if any(map(is_own, frames)) else slip(function, said)
    if frames[-1].f_code.co_qualname == "State.send":
        if "unhashable" not in str(error):
            return _at_users_line(error, f"calls send wrongly: {error}")
        said = f"sends a message with an argument that is not constant ({error}): {IMMUTABLE}"
        return _at_users_line(error, said)
    # The call has failed before its first line, as if a decorator takes other arguments.
    return None if as_rule_error(error) else slip(function, f"cannot be called: {error}")


def _at_users_line(error: Exception, said: str) -> Exception:
    """Return an error at the innermost line of an action or invariant in a traceback."""
    places = [it for it in traceback.walk_tb(error.__traceback__) if _is_users(it[0])]
    if not places:
        return error
    frame, line = ([it for it in places if is_own(it[0])] or places)[-1]
    name = frame.f_code.co_qualname.partition(".<")[0]
    return RuleError(f"{name} {said}", *_place_of(frame, line), name)


def _move_to_return(error: RuleError, call: Callable[[], object]) -> None:
    """Put a complaint about a function's result at the line that has returned it."""
    function = error.function, error.line

    def note_line(frame: FrameType, event: str, _value: object) -> None:
        if event == "return" and (frame.f_code.co_name, frame.f_code.co_firstlineno) == function:
            error.line = frame.f_lineno

    with (
        suppress(Exception),
        tracing_lines(note_line, lambda file: file.endswith(error.path or "")),
    ):
        call()


def _changing(value: object) -> str:
    return f"that is not constant, since {_why_not_constant(value)}: {IMMUTABLE}"


def _why_not_constant(value: object) -> str | None:
    try:
        return _why_changing(value)
    except TypeError:
        return why_mutable(value) or "it has no hash"


_why_changing = lru_cache(4096)(why_mutable)
register_cache(_why_changing)  # a symbolic value must not outlive its case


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
        path = code.co_filename if is_own(frame) else path_in_model(code.co_filename)
        if path and random.getstate() == seed:
            lines.append((path, frame.f_lineno, code.co_qualname.partition(".<")[0]))

    with tracing_lines(note_line):
        call()
    if not lines or random.getstate() == seed:
        return None
    path, line, name = lines[-1]
    return RuleError(f"{name} {CHANCE}", path, line, name)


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
