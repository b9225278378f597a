"""Calls a user's functions of the machine's state, so that no slip in one passes for an answer."""

import ast
import linecache
import traceback
from collections.abc import Callable
from contextlib import suppress
from copy import copy, deepcopy
from functools import wraps
from inspect import currentframe, unwrap
from types import FrameType, FunctionType, MethodType
from typing import Any, NoReturn

from malachi_model.checker.machine.steps.moves import plain_bool
from malachi_model.checker.machine.steps.slips import slip
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.rule_errors import PACKAGE
from malachi_model.checker.versions.observing.observer import NOW, error_at
from malachi_model.reference.machine.state import State

_CACHE_IGNORES = ("ReadOnly", "NOW", "error_at")  # no answer to a user's question is cached


class ReadOnly(State):  # noqa: PLW1641 - a state has no hash
    """A view of a state that refuses assignments. A copy of it is an ordinary state."""

    def __init__(self, state: State) -> None:
        object.__setattr__(self, "_viewed", state)

    def __getattribute__(self, name: str) -> Any:  # noqa: ANN401 - a variable of any type
        viewed = object.__getattribute__(self, "_viewed")
        if name in {"_viewed", "__deepcopy__"}:
            return object.__getattribute__(self, name)
        # A method has to get the view, or else it could assign.
        method = getattr(viewed.__class__, name, None)
        return (
            MethodType(method, self) if isinstance(method, FunctionType) else getattr(viewed, name)
        )

    def __eq__(self, other: object) -> bool:
        return bool(self._viewed == other)

    def __repr__(self) -> str:
        return repr(self._viewed)

    def __setattr__(self, name: str, _value: object) -> NoReturn:
        frame, line = next(it for it in traceback.walk_stack(currentframe()) if _is_users(it[0]))
        code = frame.f_code
        said = f"{code.co_name} assigns to state.{name}: only read the state, or change a copy"
        raise RuleError(said, code.co_filename, line, code.co_name)

    def __copy__(self) -> object:
        return copy(self._viewed)

    def __deepcopy__(self, memo: dict[int, object]) -> object:
        return deepcopy(self._viewed, memo)


def _is_users(frame: FrameType) -> bool:
    return not frame.f_globals.get("__name__", "").startswith(PACKAGE)


def as_invariant(function: Callable[..., object]) -> Callable[..., Any]:
    """Return an invariant of one state or two, in which a failed `assert` is a violation.

    It may hold by None or by True, but not by both: in `log and log.fenced`, None means false.
    """
    first: dict[str, object] = {"result": True} if _returns_a_conjunction(function) else {}

    @wraps(function)
    def invariant(*states: State) -> object:
        NOW.forget_look_up()
        try:
            result = plain_bool(function(*map(ReadOnly, states)))
        except AssertionError as error:
            *_, (frame, line) = traceback.walk_tb(error.__traceback__)
            if not _is_users(frame):
                raise
            return str(error) or f"the `assert` in line {line} of {frame.f_code.co_name} fails"
        if (result is None or result is True) and first.setdefault("result", result) is not result:
            advice = "return a bool on every path, or else only None and sentences"
            raise slip(function, f"mixes bools with None, which may mean false: {advice}")
        if result is None and NOW.looked_up is not None:
            advice = "write `bool(...)` around it, or `... or None` if None means that all is well"
            raise error_at(
                NOW.looked_up, f"returns the None of a look-up, which may mean false: {advice}"
            )
        return None if result == "" else result

    return invariant


def _returns_a_conjunction(function: Callable[..., object]) -> bool:
    """Whether a function has `return a and b`, which is meant as a bool even if it never is one."""
    with suppress(AttributeError, SyntaxError):  # without its source, only its results can tell
        code = unwrap(function).__code__
        lines = {line for _, _, line in code.co_lines()}
        kind = ast.Lambda if code.co_name == "<lambda>" else ast.Return
        for node in ast.walk(ast.parse("".join(linecache.getlines(code.co_filename)))):
            match node:
                case ast.Return(ast.BoolOp(ast.And())) | ast.Lambda(_, ast.BoolOp(ast.And())):
                    if node.lineno in lines and isinstance(node, kind):
                        return True
                case _:
                    pass
    return False


def as_condition(function: Callable[[State], object]) -> Callable[[State], bool]:
    """Return a condition in which a forgotten `return` does not pass for False."""

    @wraps(function)
    def condition(state: State) -> bool:
        if not isinstance(result := plain_bool(function(ReadOnly(state))), bool):
            raise slip(function, f"must return True or False, not {type(result).__name__}")
        return result

    return condition
