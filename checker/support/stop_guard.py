"""Ends a command that was told to stop while a rule hangs inside a built-in function.

Python runs a signal's handler only between two instructions, so a rule that is in
`sum(itertools.count())` would never hear SIGTERM. No thread can help, since that call keeps the
interpreter's lock. So a small child process, the guard, listens on a pipe:

1. When a signal arrives, `faulthandler` writes the stack to the pipe. That needs no lock.
2. The signal's handler writes `HEARD`, as soon as Python runs it.
3. If that does not follow, and the stack is in a rule, the guard kills the command.

The checker's own long calls, such as those of the solver, are left to finish.
"""

import atexit
import faulthandler
import os
import re
import select
import signal
import sysconfig
import threading
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from malachi_model.checker.support.checkouts import FOLDERS, INSTALLED
from malachi_model.checker.support.rule_errors import interruption_in, is_checker

HEARD = b"\0"
PATIENCE = 3.0
"""The seconds that a rule has to hear a signal."""
FRAME = re.compile(r'File "([^<].*)", line (\d+) in (.*)')
STDERR = 2


class StopGuard:
    """The command's side of the guard."""

    def __init__(self) -> None:
        self._pipe: int | None = None

    def start(self, signals: Collection[signal.Signals]) -> None:
        """Start the guard for signals that have their handlers. Without a process, do nothing."""
        command = os.getpid()
        source, sink = os.pipe()
        before = signal.pthread_sigmask(signal.SIG_BLOCK, signals)  # the guard keeps them blocked
        try:
            guard = os.fork()
        except OSError:
            os.close(sink)
        else:
            if guard == 0:
                with suppress(BaseException):
                    os.close(sink)
                    _guard(command, source)
                os._exit(0)
            self._pipe = sink
            # `faulthandler` gives the thread that calls it a small stack for all signal handlers.
            # Several signals at once would overflow that, so it must not be the main thread.
            registering = threading.Thread(target=_register, args=(signals, sink))
            with suppress(RuntimeError):  # there is no thread to be had
                registering.start()
                registering.join()
            os.register_at_fork(after_in_child=self._disconnect)  # the command ends its workers
            atexit.register(self._stop, guard)
        os.close(source)
        signal.pthread_sigmask(signal.SIG_SETMASK, before)

    def confirm_signal(self) -> None:
        """Tell the guard that a signal's handler runs."""
        if self._pipe is not None:
            with suppress(OSError):
                os.write(self._pipe, HEARD)

    def _disconnect(self) -> None:
        """Close the pipe, but keep its number in use, since `faulthandler` still writes there."""
        if self._pipe is not None:
            nowhere = os.open(os.devnull, os.O_WRONLY)
            os.dup2(nowhere, self._pipe, inheritable=False)
            os.close(nowhere)
            self._pipe = None

    def _stop(self, guard: int) -> None:
        self._disconnect()
        with suppress(ChildProcessError):
            os.waitpid(guard, 0)


def _register(signals: Collection[signal.Signals], sink: int) -> None:
    for number in signals:
        faulthandler.register(number, sink, chain=True)


def _guard(command: int, pipe: int) -> None:
    """Be the guard, until the command has ended."""
    unheard, place = b"", None
    while select.select([pipe], [], [], PATIENCE if place else None)[0]:
        if not (received := os.read(pipe, 1 << 16)):
            return
        unheard = (unheard + received).rpartition(HEARD)[2]
        place = rule_in(unheard.decode("unicode_escape", "replace"))
    if os.getppid() == command:
        with suppress(OSError):
            said = f"malachi-model: {place}. It is in a built-in function, so the command is killed"
            os.write(STDERR, f"{said}\n".encode(errors="backslashreplace"))
        os.kill(command, signal.SIGKILL)


def rule_in(stacks: str) -> str | None:
    """Say which rule is running, given what `faulthandler` has written; None if none is."""
    for stack in stacks.split("(most recent call first)"):
        for file, line, function in FRAME.findall(stack):
            path = Path(file).resolve()
            if any(path.is_relative_to(INSTALLED / folder) for folder in FOLDERS):
                module = ".".join(path.relative_to(INSTALLED).parts)
                if is_checker(module):
                    break
                if module.startswith("checker."):  # it supervises its caller
                    continue
            elif any(map(path.is_relative_to, _libraries())):
                continue
            return interruption_in(function, file, int(line))
    return None


def _libraries() -> list[Path]:
    return [Path(sysconfig.get_path(name)).resolve() for name in ("stdlib", "purelib", "platlib")]


GUARD = StopGuard()
