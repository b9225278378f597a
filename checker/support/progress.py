"""Shows how far a command has come: a bar on a terminal, and an occasional line in a pipe.

A command tells `METER` which tasks it expects and what each costs, and then which are done. Only
the ratios of the costs matter, because the speed of the machine is measured. For example, if tasks
that cost 30 of 120 took one minute, the command is 25% done and has three minutes left.

The watchdog's timer calls `tick`, so that the display goes on during work that reports nothing.
A thread cannot do this, because a process with threads cannot fork its searches.
"""

import math
import os
import sys
from collections.abc import Hashable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from time import monotonic
from typing import TYPE_CHECKING

from malachi_model.checker.support.job_logs import without_commands
from malachi_model.checker.support.wording import printable

if TYPE_CHECKING:
    from malachi_model.checker.support.progress_bar import ProgressBar

SWITCH = "MALACHI_MODEL_NO_PROGRESS"
QUIET_SECONDS = 10
"""The seconds between two lines in a pipe. A long call of machine code can delay a line."""
REDRAW_SECONDS = 0.2
LEAST_SHARE, LEAST_SECONDS = 0.02, 2
"""Before this share of the work is done, and this time has passed, an estimate would be a guess."""


@dataclass(slots=True)
class Plan:
    """The tasks that a command expects, and how much of them is done."""

    started: float
    costs: dict[Hashable, float] = field(default_factory=dict)
    """The cost of each task that has not ended."""
    shares: dict[Hashable, float] = field(default_factory=dict)
    """The finished share of those tasks that report one."""
    ended: float = 0
    """The cost of the tasks that have ended."""
    measured: float = 0
    """The time at which work was last reported as done."""

    def done_and_left(self) -> tuple[float, float]:
        """Return the cost of the work that is done, and of the work that is left."""
        begun = sum(self.costs.get(task, 0) * share for task, share in self.shares.items())
        return self.ended + begun, sum(self.costs.values()) - begun

    def share_done(self) -> float:
        """Return the share of the expected time that the finished work accounts for."""
        done, left = self.done_and_left()
        return done / (done + left) if done else 0

    def seconds_left(self, now: float) -> float | None:
        """Estimate the remaining time; None if it is too early, or the estimate has run out."""
        if self.share_done() < LEAST_SHARE or now - self.started < LEAST_SECONDS:
            return None
        done, left = self.done_and_left()
        seconds = left * (self.measured - self.started) / done - (now - self.measured)
        return seconds if seconds > 0 else None


class Meter:
    """The progress display of this process, on standard error."""

    def __init__(self) -> None:
        self._owner: int | None = None
        """The process that shows progress, while one does. Its forks stay silent."""
        self._activity = ""
        self._plan = Plan(0)
        self._started = self._shown = 0.0
        self._deadline = math.inf
        self._bar: ProgressBar | None = None
        """None unless standard error is a terminal."""
        self._pauses = 0

    @contextmanager
    def running(self, activity: str | None = None) -> Iterator[None]:
        """Show progress during a block, or a function. An inner block continues the outer one."""
        is_outermost, outer_activity = self._owner is None, self._activity
        if is_outermost:
            self._started = self._shown = monotonic()
            self._plan, self._deadline = Plan(self._started), math.inf
            self._bar = _new_bar()
            self._owner = os.getpid()
        self._activity = activity or outer_activity or "working"
        try:
            yield
        finally:
            self._activity = outer_activity
            if is_outermost:
                with self.paused():
                    self._owner, self._bar = None, None

    def announce(self, line: str) -> None:
        """Say at once what the command is going to do, or what a part of it has found."""
        if _is_wanted():
            with self.paused():
                _write(_log_line(line))

    def expect(self, costs: Mapping[Hashable, float]) -> None:
        """Add tasks with their costs. If all earlier tasks have ended, start again at 0%."""
        if not self._plan.costs:
            self._plan = Plan(monotonic())
        self._plan.costs.update(costs)

    def expect_end(self, seconds: float) -> None:
        """Note that the command ends after this time, even if tasks are left."""
        self._deadline = monotonic() + seconds

    def advance(self, task: Hashable, share: float = 1) -> None:
        """Note that a task is done, or this share of it. A task that is not expected is ignored."""
        plan = self._plan
        if task not in plan.costs:
            return
        plan.measured = monotonic()
        if share < 1:
            plan.shares[task] = share
        else:
            plan.shares.pop(task, None)
            plan.ended += plan.costs.pop(task)

    def skip(self, task: Hashable) -> None:
        """Forget a task that took no time, such as a cached one, which says nothing about speed."""
        self._plan.costs.pop(task, None)

    def skip_rest(self) -> None:
        """Forget all tasks that have not ended."""
        self._plan.costs.clear()

    def show(self, activity: str) -> None:
        """Set the text that says what the command is doing now."""
        self._activity = activity
        self.tick()

    def tick(self) -> None:
        """Draw the bar or print a line, if one is due. A signal handler may call this."""
        if self._pauses or self._owner != os.getpid():
            return
        now = monotonic()
        if now - self._shown < (REDRAW_SECONDS if self._bar else QUIET_SECONDS):
            return
        self._shown = now
        if not _is_wanted():
            return
        if self._bar:
            self._bar.draw(self._estimate(now)[0] or 0, printable(self._text(now)))
        else:
            _write(_log_line(self._text(now)))

    @contextmanager
    def paused(self) -> Iterator[None]:
        """Take the bar off the screen while the block writes other text."""
        self._pauses += 1
        try:
            if self._bar:
                self._bar.erase()
            yield
        finally:
            if self._bar:  # in a long report, the bar would flicker between the lines
                self._shown = monotonic()
            self._pauses -= 1

    def _text(self, now: float) -> str:
        """Return a line such as `[1:05] 25%, about 3 min left: 40 of 204 scopes`."""
        minutes, seconds = divmod(int(now - self._started), 60)
        clock = f"[{minutes}:{seconds:02}]"
        share, left = self._estimate(now)
        if share is None:
            return f"{clock} {self._activity}"
        estimate = "" if left is None else f", about {rough_duration(left)} left"
        return f"{clock} {int(share * 100)}%{estimate}: {self._activity}"

    def _estimate(self, now: float) -> tuple[float | None, float | None]:
        """Return the share that is done and the seconds that are left, as far as they are known."""
        share = self._plan.share_done() if self._plan.costs else None
        left = self._plan.seconds_left(now) if self._plan.costs else None
        if now < self._deadline < math.inf:
            of_time = (now - self._started) / (self._deadline - self._started)
            return max(share or 0, of_time), min(left or math.inf, self._deadline - now)
        return share, left


def rough_duration(seconds: float) -> str:
    """Return a time with no more precision than an estimate has, such as `40 s` or `3 min`."""
    if (fives := math.ceil(seconds / 5) * 5) < 100:  # noqa: PLR2004 - two digits
        return f"{fives} s"
    if (minutes := round(seconds / 60)) < 100:  # noqa: PLR2004 - two digits
        return f"{minutes} min"
    return f"{round(seconds / 3600):,} h"


def _is_wanted() -> bool:
    return os.environ.get(SWITCH, "") in {"", "0"}


def _new_bar() -> ProgressBar | None:
    if sys.stderr is None or not sys.stderr.isatty() or os.environ.get("TERM") == "dumb":
        return None
    # Not later: a signal handler draws the bar, and may have interrupted another import.
    from malachi_model.checker.support.progress_bar import ProgressBar  # noqa: PLC0415 - slow

    return ProgressBar()


def _log_line(text: str) -> str:
    return without_commands(printable(f"malachi-model: {text}")) + "\n"


def _write(text: str) -> None:
    # RuntimeError means that the timer's signal has interrupted another write to this stream.
    if sys.stderr is not None:
        with suppress(OSError, RuntimeError):
            sys.stderr.write(text)
            sys.stderr.flush()


METER = Meter()
