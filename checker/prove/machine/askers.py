"""Finds the line of the machine, of a rule or of a user's file that asks a stand-in for something.

Code with the checker's own purposes, such as storing a state, does not count. Neither does code
that only passes a question on, such as `Counter` or the `__hash__` of a dataclass.
"""

import sys
import sysconfig
from functools import cache
from types import FrameType
from typing import Literal

from malachi_model.checker.support.checkouts import path_in_model

Role = Literal["checker", "messenger", "subject"]

_CHECKER = tuple(
    f"malachi_model.checker.{folder}."
    for folder in (
        *("check", "commands", "library", "machine", "overrides"),
        *("prove", "search", "support", "versions"),
    )
)
_MESSENGERS = (
    "malachi_model.checker.machine.user_code.questions",
    "malachi_model.spec.typed",
    "malachi_model.spec.maps",
    "malachi_model.spec.values",
)


@cache
def role_in(module: str, file: str) -> Role:
    """Return `role_of` for the code of a module that was compiled from this file."""
    is_standard = module.partition(".")[0] in sys.stdlib_module_names and file.startswith(
        sysconfig.get_path("stdlib")
    )
    is_generated = file.startswith(("<string>", "<frozen "))
    if is_standard or is_generated or module in _MESSENGERS:
        return "messenger"
    return "checker" if module.startswith(_CHECKER) else "subject"


def role_of(frame: FrameType) -> Role:
    """Return whose code a frame runs. The *subject* is what the search is about."""
    return role_in(frame.f_globals.get("__name__", ""), frame.f_code.co_filename)


def caller() -> FrameType:
    """Return the frame that has called the function which calls this one."""
    return sys._getframe(2)  # noqa: SLF001 - documented, and `inspect` is too slow for each hash


def asker(frame: FrameType | None) -> FrameType | None:
    """Return the subject's frame behind a call from `frame`; None if the checker itself asks."""
    while frame is not None and (role := role_of(frame)) != "checker":
        if role == "subject":
            return frame
        frame = frame.f_back
    return None


def line_of(file: str, number: int) -> str:
    """Return a line's place as a report shows it."""
    return f"{path_in_model(file) or file}:{number}"


def running_line() -> str:
    """Return the innermost line of the subject that is running, or "" if the search itself is."""
    frame: FrameType | None = caller()
    while frame is not None and frame.f_code.co_name != "search_case":
        if role_of(frame) == "subject":
            return line_of(frame.f_code.co_filename, frame.f_lineno)
        frame = frame.f_back
    return ""
