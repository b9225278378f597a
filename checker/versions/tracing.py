"""Watches code that has no probes. No other module sets a profiler or a tracer.

`tracing_calls` and `tracing_lines` see every frame with its variables, but slow down all code, so
they suit the replay of a few steps. `noting_first_calls` is cheap enough for a whole search.
"""

import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, ExitStack, contextmanager
from types import CodeType, FrameType, FunctionType
from typing import Any

from malachi_model.checker.support.signatures import signature
from malachi_model.checker.versions.patching import assign

Listener = Callable[[FrameType, str, object], object]
"""Gets a frame, an event such as "call" or "return", and the value that is returned."""


def tracing_calls(listener: Listener) -> AbstractContextManager[None]:
    """Report each call and return of a Python function. An enclosing block still gets them too."""
    return _profiling(listener, {"call", "return"})


def tracing_builtins(listener: Listener) -> AbstractContextManager[None]:
    """Report each call of a function that is written in C. That function is the value."""
    return _profiling(listener, {"c_call"})


@contextmanager
def _profiling(listener: Listener, events: set[str]) -> Iterator[None]:
    before: Any = sys.getprofile()

    def profile(frame: FrameType, event: str, value: object) -> None:
        if event in events:
            listener(frame, event, value)
        if callable(before):
            before(frame, event, value)

    sys.setprofile(profile)
    try:
        yield
    finally:
        if before is None or callable(before):
            sys.setprofile(before)
        else:
            before.enable()  # cProfile


@contextmanager
def tracing_lines(listener: Listener, is_wanted: Callable[[str], object] = bool) -> Iterator[None]:
    """Report each call, and each line and return in the files whose path `is_wanted`."""

    def trace(frame: FrameType, event: str, value: object) -> Any:  # noqa: ANN401 - itself
        listener(frame, event, value)
        return trace if is_wanted(frame.f_code.co_filename) else None

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        yield
    finally:
        sys.settrace(before)


@contextmanager
def noting_first_calls(
    names: Mapping[FunctionType, str], ran: set[str], probed: Mapping[FunctionType, CodeType] = {}
) -> Iterator[None]:
    """Within the block, add the name of each of some functions to `ran` once it is called."""
    with ExitStack() as undo:
        for function, name in names.items():
            undo.callback(track_call(function, name, ran, probed.get(function)))
        yield


def _call_stub(*values: object, **named: object) -> object:
    """Provide the code that `track_call` copies into a function, to intercept its first call."""
    # `track_call` replaces this string, in a copy of the code, by the function to call.
    first_call: Any = "replaced by track_call"
    return first_call(*values, **named)


def track_call(
    function: FunctionType, name: str, ran: set[str], probed: CodeType | None = None
) -> Callable[[], None]:
    """Patch a function so that its first call adds `name` to the set `ran`.

    That call also restores the original code, or puts `probed` in its place. Returns a function
    that undoes the patch. The function stays the same object, so every reference to it sees the
    patch. A profiler would double the time of a search.
    """
    code, stand_in = function.__code__, _call_stub.__code__

    def restore() -> None:
        """Give the function its original code back."""
        assign(function, "__code__", code)
        vars(function).pop("__signature__", None)

    def first_call(*values: object, **named: object) -> object:
        """Note that the function has run, stop tracking it, and call it."""
        ran.add(name)
        restore()
        assign(function, "__code__", probed or code)
        return function(*values, **named)

    # The stub calls a string constant. Put `first_call` in place of that string.
    constants = (first_call if isinstance(each, str) else each for each in stand_in.co_consts)
    # The stub takes any arguments, so keep the real signature for code that inspects the function.
    vars(function)["__signature__"] = signature(function)
    assign(function, "__code__", stand_in.replace(co_consts=tuple(constants)))
    return restore
