"""Ends a call of a rule that does not return, by raising EndlessRuleError inside it.

A timer samples the stacks of this process. A rule normally returns within microseconds, so one
call that is seen in sample after sample will never end. The rules themselves pay nothing.

A call is judged by the CPU time that it has used, since on a busy computer any call may take long.
A rule that sleeps or blocks uses none, so there is also a much longer limit by the clock.
"""

import signal
import sys
import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from time import process_time
from types import FrameType

from malachi_model.checker.support.errors import EndlessRuleError
from malachi_model.checker.support.rule_errors import interruption_in, rule_frames

INTERVAL = 0.1
"""The seconds between two samples."""
PATIENCE = 10.0
"""The CPU seconds after which a call of a rule counts as endless."""
LONGEST_WAIT = 300.0
"""The same in seconds of the clock."""
LEAST_PATIENCE = 1.0
"""How long a call may delay a request to stop, and the lower bound for a time limit's effect."""


def _stack(frame: FrameType | None) -> Iterator[FrameType]:
    """Yield a frame and its callers."""
    while frame is not None:
        yield frame
        frame = frame.f_back


@dataclass(slots=True)
class _Call:
    """A call of a rule, since the first sample that saw it."""

    frame: FrameType
    """The outermost frame of the rule."""
    innermost: FrameType
    """Its innermost frame at the last sample."""
    samples: int = 0
    cpu_seconds: float = 0

    @property
    def clock_seconds(self) -> float:
        """How long it has lasted, without any time for which the computer was suspended."""
        return self.samples * INTERVAL

    def interruption(self) -> KeyboardInterrupt:
        """Return the exception that ends it after a request to stop."""
        code = self.innermost.f_code
        line = self.innermost.f_lineno or code.co_firstlineno
        return KeyboardInterrupt(interruption_in(code.co_name, code.co_filename, line))


@dataclass(slots=True)
class Watchdog:
    """Watches the calls of rules in all threads of this process."""

    patience: float = PATIENCE
    longest_wait: float = LONGEST_WAIT
    is_stopping: Callable[[], bool] | None = None
    """Returns whether the process was asked to stop. None while the watchdog is off."""
    on_sample: Callable[[], None] | None = None
    """Called with each sample, for whoever else needs a timer: a process has only one."""
    _calls: dict[int, _Call] = field(default_factory=dict)
    """The current call of each thread."""
    _cpu_at_sample: float = 0

    def start(self, is_stopping: Callable[[], bool]) -> None:
        """Begin to watch. Only the main thread may call this."""
        self.is_stopping = is_stopping
        signal.signal(signal.SIGALRM, self.sample)
        self.resume()

    def resume(self) -> None:
        """Start the timer if the watchdog is on. A fork does not inherit it."""
        if self.is_stopping is not None:
            signal.setitimer(signal.ITIMER_REAL, INTERVAL, INTERVAL)

    def stop(self) -> None:
        """Stop the timer, whose signal would kill a Python that is shutting down."""
        if self.is_stopping is not None:
            signal.setitimer(signal.ITIMER_REAL, 0)
        self.is_stopping = None

    def limit(self, seconds: float | None) -> None:
        """Let no call of a rule outlast a command's time limit, if it has one."""
        if seconds is not None:
            self.patience = max(LEAST_PATIENCE, min(self.patience, seconds))
            self.longest_wait = max(LEAST_PATIENCE, min(self.longest_wait, seconds))

    def interruption(self) -> KeyboardInterrupt:
        """Return the exception that stops the main thread. It names a rule that is taking long."""
        call = self._calls.get(threading.main_thread().ident or 0)
        is_long = call is not None and call.clock_seconds >= LEAST_PATIENCE
        return call.interruption() if call and is_long else KeyboardInterrupt()

    def sample(self, _number: int, interrupted: FrameType | None) -> None:
        """Count the running call of each thread, and end one that has lasted too long."""
        if self.on_sample is not None:
            self.on_sample()
        main = threading.get_ident()
        tops = {**sys._current_frames(), main: interrupted}  # noqa: SLF001 - documented
        is_stopping = self.is_stopping is not None and self.is_stopping()
        before, self._cpu_at_sample = self._cpu_at_sample, process_time()
        cpu_seconds = max(0, self._cpu_at_sample - before)  # a fork's CPU time begins at 0 again
        for thread, top in tops.items():
            call = self._count(thread, list(_stack(top)), cpu_seconds)
            if call is None:
                continue
            error: BaseException
            if is_stopping and call.clock_seconds >= LEAST_PATIENCE:
                error = call.interruption()
            elif call.cpu_seconds >= self.patience or call.clock_seconds >= self.longest_wait:
                # The call may be repeated to find the run that leads to it.
                self.limit(LEAST_PATIENCE)
                error = EndlessRuleError()
            else:
                continue
            if thread == main:
                raise error
            _raise_in_thread(thread, type(error))

    def _count(self, thread: int, stack: list[FrameType], cpu_seconds: float) -> _Call | None:
        """Add a sample to a thread's running call, and return that; None if no rule is running.

        A sample does not count while the rule waits for the checker, as for an answer from the
        network or the solver, or while somebody steps through it in a debugger.
        """
        call = self._calls.pop(thread, None)
        if call is not None and call.frame in stack:
            self._calls[thread] = call
        running = rule_frames(stack)
        if not running or any(each.f_globals.get("__name__") == "bdb" for each in stack):
            return None
        if call is not None and call.frame in running:
            call.cpu_seconds += cpu_seconds
            call.innermost = running[0]
        else:
            # An import includes the imports in it, so only the innermost one is timed.
            imports = (each for each in running if each.f_code.co_name == "<module>")
            call = self._calls[thread] = _Call(next(imports, running[-1]), running[0])
        call.samples += 1
        return call


def _raise_in_thread(thread: int, kind: type[BaseException]) -> None:
    """Make another thread raise an exception."""
    import ctypes  # noqa: PLC0415 - rarely needed

    error = ctypes.py_object(kind)
    ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread), error)


WATCHDOG = Watchdog()
