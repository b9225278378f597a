"""The client of a Dask scheduler: runs functions on workers, with this machine's source code."""

import logging
import pickle
import warnings
from collections.abc import Callable, Generator, Iterator, Sequence
from concurrent.futures import Future, wait
from contextlib import contextmanager, suppress
from functools import partial
from importlib import import_module
from io import BytesIO
from pathlib import Path
from threading import Thread
from time import monotonic, sleep
from typing import Any
from uuid import uuid4
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

import malachi_model
from malachi_model.checker.support.checkouts import FOLDERS, INSTALLED, source_files
from malachi_model.checker.support.errors import RuleError
from malachi_model.checker.support.exits import PROGRAM, CommandError, Exit
from malachi_model.checker.support.output import Answer, Show, Task, complain
from malachi_model.checker.support.processes import BREATH, REQUEST
from malachi_model.extensions.tools.distribution import worker

RETRIES = 2
"""How often a call is retried if its process is killed.

Dask has a similar limit for workers that die.
"""
ENDS = frozenset({"finished", "error", "cancelled"})
"""The statuses of a Dask future that is done.

`lost` is not among them, because Dask computes a lost future again.
"""
GONE = "the scheduler is gone"
CONNECT_SECONDS = 10
LEAVING_SECONDS = 2
"""How long to wait for Dask to cancel the remaining work, and again to close the connection."""
RUN = "exec(text, names := {}) or names['run'](sources, *given)"
"""The expression that a worker evaluates. `text` is the source code of the module `worker`."""
SECONDS_BETWEEN_LOOKS = 1
"""The seconds between two checks that the scheduler still has workers."""
PATIENCE = "distributed.comm.timeouts.connect"
"""The name of the Dask setting for how long to wait for a scheduler's answer, or for a worker."""


def zip_package() -> bytes:
    """Return the running package's source code as a reproducible zip file, to send to workers."""
    files = {each.name: each for each in Path(malachi_model.__file__).parent.iterdir()}
    for path in source_files(INSTALLED, *FOLDERS):
        files[path.relative_to(INSTALLED).as_posix()] = path
    packed = BytesIO()
    with ZipFile(packed, "w") as archive:
        for name, path in sorted(files.items()):
            if path.is_file():
                archive.writestr(ZipInfo(f"malachi_model/{name}"), path.read_bytes(), ZIP_DEFLATED)
    return packed.getvalue()


@contextmanager
def connect_scheduler(address: str) -> Iterator[Scheduler]:
    """Yield a connection to a Dask scheduler once it has a worker, or raise CommandError."""
    if not address.strip():  # Dask would start a cluster of its own
        raise CommandError("--scheduler is empty: give an address such as tcp://10.0.0.5:8786")
    try:
        dask, distributed = map(import_module, ("dask", "distributed"))
    except ImportError:
        raise CommandError("--scheduler needs Dask: pip install 'malachi-model[dask]'") from None
    patience = dask.utils.parse_timedelta(dask.config.get(PATIENCE))
    sources = zip_package()
    with _silence_dask():
        try:
            timeout = min(patience, CONNECT_SECONDS)
            connect = partial(distributed.Client, timeout=timeout, set_as_default=False)
            client = _call_with_timeout(timeout + LEAVING_SECONDS, connect, address.strip())
        except Exception as error:  # noqa: BLE001 - each transport has errors of its own
            said = f"no Dask scheduler answers at {address} ({_one_line(error)})"
            raise CommandError(f"{said}: give the address that `dask scheduler` prints") from None
        try:
            yield Scheduler(client, sources, patience)
        finally:
            _try_clean_up(client.close, LEAVING_SECONDS)


class NoAnswerError(Exception):
    """Dask did not answer in time, or a signal ended the wait."""


def _call_with_timeout(
    seconds: float, function: Callable[..., Any], *given: object, is_last: bool = False
) -> Any:  # noqa: ANN401 - Dask has few types
    """Return what a blocking Dask function returns, or raise NoAnswerError after `seconds`.

    A signal ends the wait too, unless this is one of the last calls, which clean up.
    """
    result: Future[Any] = Future()

    def call() -> None:
        """Call the function, and put its result or its exception into the future."""
        try:
            result.set_result(function(*given))
        except BaseException as error:  # noqa: BLE001 - the waiting thread raises it
            result.set_exception(error)

    Thread(target=call, daemon=True).start()
    due = monotonic() + seconds
    while not wait([result], BREATH).done:
        if REQUEST.is_made and not is_last:
            raise NoAnswerError("interrupted")
        if monotonic() > due:
            raise NoAnswerError(f"no answer for {seconds:g} s")
    return result.result()


def _try_clean_up(function: Callable[..., Any], *given: object) -> None:
    """Call a clean-up function of Dask with a timeout. Ignore errors: the scheduler may be gone."""
    with suppress(Exception):
        _call_with_timeout(LEAVING_SECONDS, function, *given, is_last=True)


def _refuse_other_python(name: str, version: str) -> None:
    """Raise CommandError if a machine of the cluster runs another minor version of Python."""
    if (other := ".".join(version.split(".")[:2])) != worker.PYTHON:
        said = f"{name} runs Python {other}, and this command {worker.PYTHON}"
        raise CommandError(f"{said}: Dask needs the same version on all machines")


@contextmanager
def _silence_dask() -> Iterator[None]:
    """Silence all logging and Dask's warnings; this program reports errors itself, in one line."""
    before = logging.root.manager.disable
    logging.disable()
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", module="(dask|distributed|tornado)")
            yield
    finally:
        logging.disable(before)


def _one_line(error: BaseException) -> str:
    """Return an error's message as one line of up to 200 characters, or else its type's name."""
    return " ".join(str(error).split())[:200] or type(error).__name__


class Scheduler:
    """A connection to a Dask scheduler."""

    def __init__(self, client: Any, sources: bytes, patience: float) -> None:  # noqa: ANN401 - Dask has few types
        self._client, self._patience = client, patience
        self._said: set[str] = set()
        self._known: set[str] = set()
        """The addresses of the workers that have told their version of Python."""
        self._trouble: str | None = None
        """Why the wait for workers was given up, if it was."""
        self._topic, self._progress = f"malachi-model-{uuid4().hex}", ""
        self._staffed = monotonic()
        """When the scheduler was last seen to have a worker."""
        self.threads = 0
        """The total number of worker threads when the scheduler first had a worker."""
        while self._check_workers() and not self.threads:
            sleep(BREATH)
        self._call_client(client.subscribe_topic, self._topic, self._on_progress)
        # Dask computes the result of a task again if it is lost, but not data that is scattered.
        self._sources = self._call_client(
            partial(client.submit, key=f"sources-{self._topic}"), bytes, sources
        )
        if self._trouble:
            raise CommandError(f"nothing was done: {self._trouble}", Exit.UNFINISHED)

    def _call_client(self, function: Callable[..., Any], *given: object) -> Any:  # noqa: ANN401 - Dask has few types
        """Call the Dask client with a timeout. After any failure, every call returns None."""
        try:
            return None if self._trouble else _call_with_timeout(self._patience, function, *given)
        except Exception as error:  # noqa: BLE001 - Dask raises a bare Exception for a closed client
            self._trouble = "interrupted" if REQUEST.is_made else f"{GONE} ({_one_line(error)})"
            return None

    def _check_workers(self) -> bool:
        """Poll the workers, and return whether work can go on. Raises if their Python differs."""
        threads = self._call_client(self._client.nthreads) or {}
        if threads.keys() - self._known and (
            versions := self._call_client(self._client.get_versions)
        ):
            self._known.update(versions["workers"])
            machines = {"the scheduler": versions["scheduler"], **versions["workers"]}.items()
            for name, found in machines:
                _refuse_other_python(name, found["host"]["python"])
        self.threads = self.threads or sum(threads.values())
        if threads:
            self._staffed = monotonic()
        elif not self._trouble and monotonic() - self._staffed > self._patience:
            said = f"the scheduler has had no worker for {self._patience:g} s"
            self._trouble = f"{said}: start `dask worker`"
        return not self._trouble

    def _on_progress(self, event: tuple[float, str]) -> None:
        """Remember the latest progress that a worker has published."""
        # Dask passes an event as (timestamp, message).
        self._progress = event[1]

    def run_all(
        self, work: Callable[[Task, Show], Answer], tasks: Sequence[Task], tell: Show | None
    ) -> Generator[tuple[int, Answer]]:
        """Run `work` on each task on the workers, and yield (index, result) as each finishes.

        A task that gets no result is left out, and a message says why. An error in `work` is raised
        as a CommandError. `tell` is called with the latest progress that the workers have reported.
        """
        calls = [pickle.dumps((work, task)) for task in tasks]
        waiting = dict(enumerate(self._call_client(self._submit, calls) or ()))
        try:
            for at in self._as_completed(waiting, tell):
                with suppress(TimeoutError):  # the answer died with its worker: Dask makes it again
                    found = self._result_of(waiting[at], tasks[at])
                    del waiting[at]
                    yield from ((at, each) for each in found)
        finally:
            self._progress = ""
            _try_clean_up(self._client.cancel, list(waiting.values()))
        if self._trouble and not REQUEST.is_made:
            self._warn_once(f"work is missing: {self._trouble}")

    def _submit(self, calls: Sequence[bytes]) -> list[Any]:
        """Submit pickled calls, earlier ones with higher priority, and return their futures."""
        names = {"text": Path(worker.__file__).read_text("utf-8"), "sources": self._sources}
        return [
            self._client.submit(
                eval,
                *(RUN, names | {"given": (call, self._topic, worker.PYTHON)}),
                key=f"malachi_model-{uuid4().hex}",
                priority=-at,
                retries=RETRIES,
            )
            for at, call in enumerate(calls)
        ]

    def _as_completed(self, waiting: dict[int, Any], tell: Show | None) -> Iterator[int]:
        """Yield the index of each future as it ends; the caller must remove it from `waiting`.

        Stops early on an interrupt, or if the scheduler or all its workers are gone.
        """
        looked = monotonic()
        while waiting and not REQUEST.is_made:
            ended = [at for at, future in waiting.items() if future.status in ENDS]
            yield from ended[:1]  # each answer may take as long as the patience lasts
            sleep(0 if ended else BREATH)
            if waiting and monotonic() - looked >= SECONDS_BETWEEN_LOOKS:
                looked = monotonic()
                if not self._check_workers():
                    return
                if tell is not None:
                    tell(self._progress)

    def _result_of(self, future: Any, task: object) -> list[Any]:  # noqa: ANN401 - Dask has few types
        """Return a list with the future's result, or warn and return [] if the work was lost.

        Raises TimeoutError if the result does not arrive, and CommandError if the call failed.
        """
        try:
            seconds = self._patience
            address, python, outcome, errors = _call_with_timeout(
                2 * seconds, future.result, seconds
            )
        except Exception as error:  # noqa: BLE001 - whatever Dask or a worker's machine raises
            if isinstance(error, TimeoutError | NoAnswerError) and future.status != "error":
                raise TimeoutError from None
            is_gone = future.cancelled()
            said = GONE if is_gone else f"{task}: {_one_line(error)}"
            self._warn_once(f"work is missing: {said}")
            return []
        _refuse_other_python(address, python)
        if outcome is None:
            reason = (errors.strip().splitlines() or ["its process ended"])[-1]
            said = f"the worker {address} cannot run these sources ({reason})"
            raise CommandError(f"{said}: install this release of malachi-model there")
        for line in errors.splitlines():
            self._warn_once(line.removeprefix(f"{PROGRAM}: "))
        answer = pickle.loads(outcome)  # noqa: S301 - a client of Dask trusts its workers
        if isinstance(answer, CommandError | RuleError):
            raise answer
        return [answer]

    def _warn_once(self, line: str) -> None:
        """Print a warning, unless it was printed before."""
        if line not in self._said:
            self._said.add(line)
            complain(line)
