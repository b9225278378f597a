"""Workers that are new Python processes, for work that a fork cannot do.

A fork has its parent's rules and hash seed, and is not safe beside threads. A new process is sent
a function `main`, which prepares the work and then calls `serve(work)`. That answers each task with
`work(task)`. The function, the tasks and the answers are pickled. An exception ends the worker, and
is its last answer.
"""

import os
import pickle
import signal
import subprocess
import sys
import traceback
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from operator import call
from typing import Any

from malachi_model.checker.support.processes import Worker, collect_answers, send
from malachi_model.checker.support.rule_errors import as_rule_error

Serve = Callable[[Callable[[Any], object]], None]
Main = Callable[[Serve], None]

PROGRAM = f"import sys; sys.path[:] = sys.argv[1:]; from {__name__} import run_worker; run_worker()"
HASH_SEED = "0"
"""The seed for work whose result may depend on the order in which a set or a `Map` is walked."""
LEAVE_SECONDS = 10.0
"""How long a worker that handles SIGTERM may take to clean up."""


class WorkerError(Exception):
    """A worker has failed, and no rule is to blame. A note has the traceback, if there is one."""


class WorkerMemoryError(WorkerError, MemoryError):
    """A worker has run out of memory, which is no bug."""


def unless_error(answer: Any) -> Any:  # noqa: ANN401 - whatever the work returns
    """Return a worker's answer, or raise it if it is an exception."""
    if isinstance(answer, BaseException):
        raise answer
    return answer


def make_calls(serve: Serve) -> None:
    """Be the `main` of a worker whose tasks are functions without arguments."""
    serve(call)


class NewPython(Worker):
    """A worker that imports everything anew, from the same folders as this process."""

    def __init__(self, main: Main, *, hash_seed: str = "", is_quiet: bool = False) -> None:
        """Start the process, or raise OSError. It prints to standard error, unless it is quiet."""
        self.process = subprocess.Popen(  # noqa: S603 - this module
            # An empty entry would be the current folder, whose files might hide a module.
            [sys.executable, "-c", PROGRAM, *filter(None, sys.path)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL if is_quiet or sys.stderr is None else None,
            env=os.environ | {"PYTHONHASHSEED": hash_seed} if hash_seed else None,
            start_new_session=True,  # Ctrl-C is for the command, which may still need answers
        )
        assert self.process.stdout is not None
        super().__init__(self.process.stdout)
        self.send(main)

    def send(self, task: object) -> None:
        """Send a task. If the worker has ended, `receive` says so."""
        assert self.process.stdin is not None
        with suppress(BrokenPipeError):
            send(task, self.process.stdin)

    def death(self) -> Exception:
        """Return the error that stands for an answer which never came."""
        return WorkerError("a worker process ended before it returned its results")

    def stop(self) -> None:
        """End the worker and its forks, even if they are busy."""
        if self.answers.closed:
            return
        assert self.process.stdin is not None
        for number in (signal.SIGTERM, signal.SIGKILL):
            with suppress(ProcessLookupError, PermissionError):  # macOS, if all have ended
                os.killpg(self.process.pid, number)
            with suppress(subprocess.TimeoutExpired):
                self.process.wait(LEAVE_SECONDS)
        self.answers.close()
        with suppress(BrokenPipeError):
            self.process.stdin.close()


class Pool(ExitStack):
    """Up to `size` workers, which start when they are needed and end with the `with` block."""

    def __init__(self, start: Callable[[], NewPython], size: int) -> None:
        super().__init__()
        self._start, self._size = start, size
        self.workers: list[NewPython] = []

    def map(
        self, tasks: Iterable[object], is_stopped: Callable[[], bool] = lambda: False
    ) -> Iterator[tuple[int, Any]]:
        """Give each task to a free worker, and yield (index, answer) as each finishes.

        If a worker fails, the answer is a RuleError or a WorkerError, and a new one replaces it.
        """
        assigned = (self._assign(index, task) for index, task in enumerate(tasks))
        for _, index, answer in collect_answers(assigned, self._size, is_stopped):
            yield index, answer

    def _assign(self, index: int, task: object) -> NewPython:
        worker = next((it for it in self.workers if not it.owed and not it.has_failed), None)
        if worker is None:
            worker = self._start()
            self.callback(worker.stop)
            self.workers.append(worker)
        worker.owed.append(index)
        worker.send(task)
        return worker


def run_worker() -> None:
    """Be a worker: read `main` and then the tasks from standard input."""
    tasks, answers = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "wb")
    # A rule may read or print, which must not touch the pipes.
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(2, 1)
    sys.stdout = sys.stderr
    # An interrupt is for the parent. If it were ignored, a user's program would ignore it too.
    signal.signal(signal.SIGINT, lambda *_: None)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)

    def serve(work: Callable[[Any], object]) -> None:
        while tasks.peek():
            send(work(pickle.load(tasks)), answers)  # noqa: S301 - from the parent

    with suppress(BrokenPipeError), tasks, answers:
        try:
            pickle.load(tasks)(serve)  # noqa: S301 - from the parent
        except MemoryError as error:
            error.__traceback__ = None  # it holds on to all that filled the memory
            send(WorkerMemoryError("out of memory"), answers)
        except BaseException as error:  # noqa: BLE001 - the parent reports it
            failure = WorkerError(f"{type(error).__name__}: {error}")
            failure.add_note(traceback.format_exc())
            send(as_rule_error(error) or failure, answers)
