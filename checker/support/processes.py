"""Handles termination signals, and runs tasks in parallel in forked processes."""

import math
import os
import pickle
import signal
import sys
import threading
import time
import warnings
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Generator, Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import dataclass
from io import TextIOWrapper
from itertools import islice
from selectors import EVENT_READ, DefaultSelector
from types import FrameType
from typing import IO, Any, NoReturn, Self, TypeVar

from malachi_model.checker.support.cgroups import cpu_quotas
from malachi_model.checker.support.errors import ModelError
from malachi_model.checker.support.rule_errors import as_rule_error
from malachi_model.checker.support.stop_guard import GUARD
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
    GUARD.confirm_signal()
    if REQUEST.is_made:
        return
    REQUEST.is_made = True
    if not REQUEST.listeners:
        raise WATCHDOG.interruption()


def install_handlers() -> None:
    """Install `handle_signal` as the handler of each termination signal that is not ignored."""
    heeded = [number for number in SIGNALS if signal.getsignal(number) is not signal.SIG_IGN]
    for number in heeded:
        signal.signal(number, handle_signal)
    GUARD.start(heeded)


Task = TypeVar("Task")
Answer = TypeVar("Answer")

ENDED = "a process that searched was ended from outside (was memory short?): search again"


class WorkerDiedError(Exception):
    """A worker process exited before it finished its tasks."""


BREATH = 0.1
"""The interval, in seconds, between checks for an interrupt."""
_IS_WORKER = threading.Event()


def cores() -> int:
    """Return how many cores this process may use, within the CPU quota of its container."""
    count = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()
    return min([count or 1, *map(math.ceil, cpu_quotas())])


def spare_cores() -> int:
    """Return how many further threads would have a core. In a worker, its siblings have those."""
    return 0 if _IS_WORKER.is_set() else cores() - 1


def map_in_workers[Task, Answer](
    work: Callable[[Task], Answer],
    tasks: Sequence[Task],
    workers: int,
    batches: Sequence[Sequence[int]] | None = None,
) -> Generator[tuple[int, Answer]]:
    """Run `work` on the tasks in forked workers, and yield (index, result) as each finishes.

    The results must be picklable; the tasks need not be, since the workers are forks. A worker's
    exception is re-raised here. If this process has other threads, or there is no work to share,
    the tasks run here in sequence.

    With `batches` of indices, each batch gets a fresh fork as soon as a core is free.
    """
    if batches is None:
        batches = [range(share, len(tasks), workers) for share in range(min(workers, len(tasks)))]
    if min(workers, len(batches)) <= 1 or not _can_fork():
        return ((index, work(tasks[index])) for batch in batches for index in batch)
    return _map_in_forks(work, tasks, workers, batches)


def map_in_order[Task, Answer](
    work: Callable[[Task], Answer], tasks: Sequence[Task], workers: int, together: int = 1
) -> Generator[Answer]:
    """Do what `map_in_workers` does, but yield the results in the order of the tasks.

    So whoever stops at the first failure finds the same one with any number of workers.
    """
    batches = [range(len(tasks))[at : at + together] for at in range(0, len(tasks), together)]
    ended, due = dict[int, Answer](), 0
    with closing(map_in_workers(work, tasks, workers, batches)) as answers:
        for index, answer in answers:
            ended[index] = answer
            while due in ended:
                yield ended.pop(due)
                due += 1


def _can_fork() -> bool:
    return threading.active_count() == 1 and hasattr(os, "fork")


@contextmanager
def meanwhile[Task, Answer](
    work: Callable[[Task], Answer], tasks: Sequence[Task]
) -> Iterator[Iterator[tuple[Task, Answer]]]:
    """Begin each task in a fork, and yield an iterator that waits for their answers.

    It leaves out each task that has failed, or for which there can be no fork.
    """
    with ExitStack() as stopping:
        forks = []
        for at in range(len(tasks)) if _can_fork() else ():
            forks.append(Fork(work, tasks, [at]))
            stopping.callback(forks[-1].stop)
        answers = collect_answers(iter(forks), len(forks), lambda: REQUEST.is_made)
        stopping.enter_context(closing(answers))
        yield ((tasks[at], it) for _, at, it in answers if not isinstance(it, BaseException))


def _map_in_forks[Task, Answer](
    work: Callable[[Task], Answer],
    tasks: Sequence[Task],
    most: int,
    batches: Iterable[Sequence[int]],
) -> Generator[tuple[int, Answer]]:
    forks = (Fork(work, tasks, batch) for batch in batches if batch)
    with closing(collect_answers(forks, most, lambda: REQUEST.is_made)) as answers:
        for worker, index, answer in answers:
            if not worker.owed:
                worker.stop()
            if not isinstance(answer, BaseException):
                yield index, answer
            elif not (isinstance(answer, WorkerDiedError) and REQUEST.is_made):
                raise answer


def fork() -> int:
    """Do what `os.fork` does, in a process that runs no other thread of Python."""
    # Python also warns of the idle threads that libraries such as NumPy start.
    with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
        return os.fork()


def send(value: object, pipe: IO[bytes]) -> None:
    """Write a value to a pipe: all of it, or nothing if it cannot be pickled."""
    pipe.write(pickle.dumps(value))
    pipe.flush()


class Worker(ABC):
    """A child process that writes an answer to a pipe for each of its tasks, in their order."""

    def __init__(self, answers: IO[bytes]) -> None:
        self.answers = answers
        self.owed: deque[int] = deque()
        """The indices of the tasks that it has not answered yet."""
        self.has_failed = False

    def receive(self) -> Any:  # noqa: ANN401 - whatever the work returns
        """Wait for the next answer, which is an exception if the task raised or the worker died."""
        try:
            answer = pickle.load(self.answers)  # noqa: S301 - written by our own child
        except EOFError, pickle.UnpicklingError:
            answer = self.death()
        self.has_failed = isinstance(answer, BaseException)
        return answer

    def death(self) -> Exception:
        """Return the error that stands for an answer which never came."""
        return WorkerDiedError(ENDED)

    @abstractmethod
    def stop(self) -> None:
        """End the process, and wait for that."""


class Fork(Worker):
    """A copy of this process, which runs the tasks whose indices are in `batch`."""

    def __init__(
        self, work: Callable[[Task], object], tasks: Sequence[Task], batch: Sequence[int]
    ) -> None:
        source, sink = os.pipe()
        sys.stdout.flush()
        sys.stderr.flush()
        # What comes in between is heard here only: a fork that heard it might leave by our endings.
        before = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
        self.pid = fork()
        if self.pid == 0:
            os.close(source)
            _run_fork(work, [tasks[index] for index in batch], sink, before)
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
        os.close(sink)
        super().__init__(os.fdopen(source, "rb"))
        self.owed.extend(batch)

    def stop(self) -> None:
        """Kill the process, and wait for it to exit."""
        if self.answers.closed:
            return
        self.answers.close()
        with suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGKILL)
        with suppress(ChildProcessError):
            os.waitpid(self.pid, 0)


def _run_fork[Task](
    work: Callable[[Task], object], tasks: Sequence[Task], pipe: int, mask: Iterable[int]
) -> NoReturn:
    """Run the tasks, write each result or exception to `pipe`, and end the process."""
    with suppress(BaseException), os.fdopen(pipe, "wb") as stream:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        WATCHDOG.resume()
        _IS_WORKER.set()
        for each in (sys.stdout, sys.stderr):
            if isinstance(each, TextIOWrapper):
                each.reconfigure(line_buffering=True)  # a worker is killed, and flushes nothing
        for task in tasks:
            try:
                answer = work(task)
            except BaseException as error:  # noqa: BLE001 - it is raised where somebody hears it
                answer = _portable(error)
            send(answer, stream)
    os._exit(0)


def _portable(error: BaseException) -> BaseException:
    """Return the exception to send to the parent. A rule's is located first, by its traceback."""
    sent = as_rule_error(error) or error
    if isinstance(sent, ModelError):
        sent.arguments = None
    return sent


def collect_answers(
    waiting: Iterator[Worker], most: int, is_stopped: Callable[[], bool]
) -> Generator[tuple[Worker, int, Any]]:
    """Keep `most` workers busy, and yield each answer after its worker and its task's index.

    Taking a worker from `waiting` sets it to work. Those that are busy at the end are stopped.
    """
    with DefaultSelector() as ready:
        try:
            while not is_stopped():
                for worker in islice(waiting, most - len(ready.get_map())):
                    ready.register(worker.answers, EVENT_READ, worker)
                if not ready.get_map():
                    return
                for key, _ in ready.select(BREATH):
                    worker = key.data
                    answer = worker.receive()
                    index = worker.owed.popleft()
                    if not worker.owed:
                        ready.unregister(worker.answers)
                    yield worker, index, answer
        finally:
            for key in ready.get_map().values():
                key.data.stop()


@dataclass(slots=True)
class StopFlag:
    """A flag that asks running searches to stop, with a count of the searches that poll it."""

    is_made: bool = False
    listeners: int = 0
    has_cut_shrinking: bool = False
    """Whether the request has kept this command from trying a shorter failing run."""

    def __enter__(self) -> Self:
        """Register the caller as watching for a stop request."""
        self.listeners += 1
        return self

    def __exit__(self, *_: object) -> None:
        """Unregister the caller. A stop request that was made stays in force."""
        self.listeners -= 1

    @contextmanager
    def interrupting(self) -> Iterator[None]:
        """Let a stop request raise KeyboardInterrupt in a block that does not poll."""
        if self.is_made:
            raise KeyboardInterrupt
        listeners, self.listeners = self.listeners, 0
        try:
            yield
        finally:
            self.listeners = listeners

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
