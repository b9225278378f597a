"""Prepares a process for rules that misbehave. Each process that runs rules begins with this."""

import atexit
import os
import sys
from typing import NoReturn

from malachi_model.checker.support.processes import REQUEST
from malachi_model.checker.support.progress import METER
from malachi_model.checker.support.rule_errors import rule_frames
from malachi_model.checker.support.rule_loader import guard_reference
from malachi_model.checker.support.watchdog import WATCHDOG

_exit_at_once = os._exit


def supervise_rules() -> None:
    """Make a rule raise if it forgets its result, never returns, or ends the process.

    Call this once, in the main thread.
    """
    guard_reference()
    os._exit = _exit_unless_in_rule
    WATCHDOG.on_sample = METER.tick
    WATCHDOG.start(lambda: REQUEST.is_made)
    atexit.register(WATCHDOG.stop)


def _exit_unless_in_rule(status: int) -> NoReturn:
    """Do what `os._exit` does; but a rule, whose exit code 0 would be a pass, gets SystemExit."""
    if rule_frames([sys._getframe(1)]):  # noqa: SLF001 - documented
        raise SystemExit(status)
    _exit_at_once(status)
