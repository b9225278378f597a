"""Processes: the signals that end ours, and searches side by side on several cores."""

import math
import os
import pickle
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from selectors import EVENT_READ, DefaultSelector
from types import FrameType
from typing import Generic, TypeVar

from malachi_model.checker.cgroups import cpu_quotas
from malachi_model.checker.search.report import REQUEST

STARTED = time.time() - time.process_time()
"""About when this process started: this module is among the first that a command imports."""
INTERRUPTED = "interrupted before there was anything to report"
SIGNALS = tuple(
    getattr(signal, name) for name in ("SIGINT", "SIGTERM", "SIGHUP") if hasattr(signal, name)
)


def interrupt(_number: int, _frame: FrameType | None) -> None:
    """Ask the search to stop, or where none listens end what runs. A second time changes nothing.

    A command that was told once is busy writing what it found.
    """
    if REQUEST.is_made:
        return
    REQUEST.is_made = True
    if not REQUEST.listeners:
        raise KeyboardInterrupt


def listen() -> None:
    """Take the signals over from the interpreter."""
    for number in SIGNALS:
        if signal.getsignal(number) is not signal.SIG_IGN:
            signal.signal(number, interrupt)


Task = TypeVar("Task")
Answer = TypeVar("Answer")

ENDED = "a process that searched was ended from outside (was memory short?): search again"


class EndedError(Exception):
    """A process of ours ended before its work was done."""


BREATH = 0.1
"""Seconds after which it is looked at whether somebody interrupted."""


def cores() -> int:
    """Return how many cores this process may use, within the CPU quota of its container."""
    count = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()
    return min([count or 1, *map(math.ceil, cpu_quotas())])


def side_by_side(
    work: Callable[[Task], Answer],
    tasks: Sequence[Task],
    workers: int,
    batches: Sequence[Sequence[int]] | None = None,
) -> Iterator[tuple[int, Answer]]:
    """Answer what work makes of each task, with the task's index, as they come.

    The answers have to be picklable; the tasks need not be, since the workers are forks. An
    exception of a worker is raised here. Where this process has other threads, or there is
    nothing to share, the tasks are done here one after the other.

    With `batches` of indices, each batch gets a fresh fork as soon as a core is free.
    """
    if batches is None:
        batches = [range(share, len(tasks), workers) for share in range(min(workers, len(tasks)))]
    if min(workers, len(batches)) <= 1 or threading.active_count() > 1 or not hasattr(os, "fork"):
        return ((index, work(tasks[index])) for batch in batches for index in batch)
    return _gathered((_Worker(work, tasks, batch) for batch in batches), workers)


class _Worker(Generic[Task, Answer]):
    """A fork that does some tasks, and writes each answer as it has it."""

    def __init__(
        self, work: Callable[[Task], Answer], tasks: Sequence[Task], batch: Sequence[int]
    ) -> None:
        self.pipe, ours = os.pipe()
        sys.stdout.flush()
        sys.stderr.flush()
        # What comes in between is heard here only: a fork that heard it might leave by our endings.
        before = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
        self.pid = os.fork()
        if self.pid == 0:
            os.close(self.pipe)
            _serve(work, [tasks[index] for index in batch], batch, ours, before)
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
        os.close(ours)
        self.stream = os.fdopen(self.pipe, "rb")
        self.owed = len(batch)
        """How many answers it has still to give."""

    def answers(self) -> Iterator[tuple[int, Answer]]:
        """The next answer; none where the worker has come to its end, which is to be after all."""
        try:
            index, answer = pickle.load(self.stream)  # noqa: S301 - written by this program's fork
        except (EOFError, pickle.UnpicklingError):
            if self.owed and not REQUEST.is_made:
                raise EndedError(ENDED) from None
            return
        self.owed -= 1
        if isinstance(answer, BaseException):
            raise answer
        yield index, answer

    def end(self) -> None:
        """Let it go, whatever it is doing."""
        self.stream.close()
        with suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGKILL)
        with suppress(ChildProcessError):
            os.waitpid(self.pid, 0)


def _serve(
    work: Callable[[Task], Answer],
    tasks: Sequence[Task],
    places: Sequence[int],
    pipe: int,
    mask: Iterable[int],
) -> None:
    """Do the tasks of one worker, and leave the process without any of its parent's endings."""
    with suppress(BaseException), os.fdopen(pipe, "wb") as stream:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        for index, task in zip(places, tasks, strict=True):
            try:
                answer: object = work(task)
            except BaseException as error:  # noqa: BLE001 - it is raised where somebody hears it
                answer = error
            pickle.dump((index, answer), stream)
            stream.flush()
    os._exit(0)


def _gathered(waiting: Iterator[_Worker[Task, Answer]], most: int) -> Iterator[tuple[int, Answer]]:
    with DefaultSelector() as ready:
        try:
            while not REQUEST.is_made:
                for worker in islice(waiting, most - len(ready.get_map())):
                    ready.register(worker.stream, EVENT_READ, worker)
                if not ready.get_map():
                    return
                for key, _ in ready.select(BREATH):
                    came = list(key.data.answers())
                    yield from came
                    if not came:
                        ready.unregister(key.fileobj).data.end()
        finally:
            for key in ready.get_map().values():
                key.data.end()
