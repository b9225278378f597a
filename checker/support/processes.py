"""Handles termination signals, and runs tasks in parallel in forked processes."""

import math
import os
import pickle
import signal
import sys
import threading
import time
import warnings
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from io import TextIOWrapper
from itertools import islice
from selectors import EVENT_READ, DefaultSelector
from types import FrameType
from typing import Generic, Self, TypeVar

from malachi_model.checker.support.cgroups import cpu_quotas
from malachi_model.checker.support.errors import EndlessRuleError, ModelError
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.support.watchdog import WATCHDOG

STARTED = time.time() - time.process_time()
"""The approximate start time of this process; a command imports this module very early."""
INTERRUPTED = "interrupted before there was anything to report"
SIGNALS = tuple(
    getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGHUP") if hasattr(signal, name)
)


def handle_signal(_number: int, _frame: FrameType | None) -> None:
    """Set the stop flag, and raise KeyboardInterrupt if no search is polling that flag.

    A second signal is ignored, because the command is then busy writing what it found.
    """
    if REQUEST.is_made:
        return
    REQUEST.is_made = True
    if not REQUEST.listeners:
        raise EndlessRuleError if WATCHDOG.is_rule_stuck() else KeyboardInterrupt


def install_handlers() -> None:
    """Install `handle_signal` as the handler of each termination signal that is not ignored."""
    for number in SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, handle_signal)


Task = TypeVar("Task")
Answer = TypeVar("Answer")

ENDED = "a process that searched was ended from outside (was memory short?): search again"


class WorkerDiedError(Exception):
    """A worker process exited before it finished its tasks."""


BREATH = 0.1
"""The interval, in seconds, between checks for an interrupt."""


def cores() -> int:
    """Return how many cores this process may use, within the CPU quota of its container."""
    count = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()
    return min([count or 1, *map(math.ceil, cpu_quotas())])


def map_in_workers(
    work: Callable[[Task], Answer],
    tasks: Sequence[Task],
    workers: int,
    batches: Sequence[Sequence[int]] | None = None,
) -> Iterator[tuple[int, Answer]]:
    """Run `work` on the tasks in forked workers, and yield (index, result) as each finishes.

    The results must be picklable; the tasks need not be, since the workers are forks. A worker's
    exception is re-raised here. If this process has other threads, or there is no work to share,
    the tasks run here in sequence.

    With `batches` of indices, each batch gets a fresh fork as soon as a core is free.
    """
    if batches is None:
        batches = [range(share, len(tasks), workers) for share in range(min(workers, len(tasks)))]
    if min(workers, len(batches)) <= 1 or threading.active_count() > 1 or not hasattr(os, "fork"):
        return ((index, work(tasks[index])) for batch in batches for index in batch)
    return _collect_results((_Worker(work, tasks, batch) for batch in batches), workers)


def fork() -> int:
    """Do what `os.fork` does, in a process that runs no other thread of Python."""
    # From 3.12 on, Python also warns of the idle threads that libraries such as NumPy start.
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        return os.fork()


class _Worker(Generic[Task, Answer]):
    """A forked process that runs some tasks and writes each result to a pipe when it is ready."""

    def __init__(
        self, work: Callable[[Task], Answer], tasks: Sequence[Task], batch: Sequence[int]
    ) -> None:
        self.pipe, ours = os.pipe()
        sys.stdout.flush()
        sys.stderr.flush()
        # What comes in between is heard here only: a fork that heard it might leave by our endings.
        before = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
        self.pid = fork()
        if self.pid == 0:
            os.close(self.pipe)
            _run_worker(work, [tasks[index] for index in batch], batch, ours, before)
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
        os.close(ours)
        self.stream = os.fdopen(self.pipe, "rb")
        self.owed = len(batch)
        """The number of results that the worker has not sent yet."""

    def read_result(self) -> Iterator[tuple[int, Answer]]:
        """Yield the worker's next (index, result), if any; re-raise a task's exception.

        Raises WorkerDiedError if it exited before it sent all its results.
        """
        try:
            index, answer = pickle.load(self.stream)  # noqa: S301 - written by this program's fork
        except (EOFError, pickle.UnpicklingError):
            if self.owed and not REQUEST.is_made:
                raise WorkerDiedError(ENDED) from None
            return
        self.owed -= 1
        if isinstance(answer, BaseException):
            raise answer
        yield index, answer

    def kill(self) -> None:
        """Kill the worker process and wait for it to exit."""
        self.stream.close()
        with suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGKILL)
        with suppress(ChildProcessError):
            os.waitpid(self.pid, 0)


def _run_worker(
    work: Callable[[Task], Answer],
    tasks: Sequence[Task],
    places: Sequence[int],
    pipe: int,
    mask: Iterable[int],
) -> None:
    """Run the tasks, write each (index, result or exception) to `pipe`, and end the process."""
    with suppress(BaseException), os.fdopen(pipe, "wb") as stream:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        WATCHDOG.resume()
        for each in (sys.stdout, sys.stderr):
            if isinstance(each, TextIOWrapper):
                each.reconfigure(line_buffering=True)  # a worker is killed, and flushes nothing
        for index, task in zip(places, tasks, strict=True):
            try:
                answer: object = work(task)
            except BaseException as error:  # noqa: BLE001 - it is raised where somebody hears it
                answer = _portable(error)
            pickle.dump((index, answer), stream)
            stream.flush()
    os._exit(0)


def _portable(error: BaseException) -> BaseException:
    """Return the exception to send to the parent. A rule's is located first, by its traceback."""
    sent = as_rule_error(error) or error
    if isinstance(sent, ModelError):
        sent.arguments = None
    return sent


def _collect_results(
    waiting: Iterator[_Worker[Task, Answer]], most: int
) -> Iterator[tuple[int, Answer]]:
    """Run at most `most` workers at once, and yield their results until done or interrupted."""
    with DefaultSelector() as ready:
        try:
            while not REQUEST.is_made:
                for worker in islice(waiting, most - len(ready.get_map())):
                    ready.register(worker.stream, EVENT_READ, worker)
                if not ready.get_map():
                    return
                for key, _ in ready.select(BREATH):
                    came = list(key.data.read_result())
                    yield from came
                    if not came:
                        ready.unregister(key.fileobj).data.kill()
        finally:
            for key in ready.get_map().values():
                key.data.kill()


@dataclass(slots=True)
class StopFlag:
    """A flag that asks running searches to stop, with a count of the searches that poll it."""

    is_made: bool = False
    listeners: int = 0

    def __enter__(self) -> Self:
        """Register the caller as watching for a stop request."""
        self.listeners += 1
        return self

    def __exit__(self, *_: object) -> None:
        """Unregister the caller. A stop request that was made stays in force."""
        self.listeners -= 1

    def outlast(self, work: Callable[[], Answer]) -> Answer:
        """Do short work to its end, again if a stop request cuts in. The request stays in force."""
        was_made = False
        with self:
            try:
                while True:
                    was_made |= self.is_made
                    self.is_made = False
                    answer = work()
                    if not self.is_made:
                        return answer
            finally:
                self.is_made |= was_made


REQUEST = StopFlag()
"""The stop request of this process: a signal handler sets it, and searches poll it."""
