"""The client of a Dask scheduler: runs functions on workers, with this machine's source code."""

import logging
import pickle
import sys
import warnings
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import contextmanager, suppress
from importlib import import_module
from io import BytesIO
from pathlib import Path
from time import monotonic, sleep
from typing import Any
from uuid import uuid4
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

import malachi_model
from malachi_model.checker.checkouts import FOLDERS, INSTALLED, unused_edit
from malachi_model.checker.distribution import worker
from malachi_model.checker.exits import PROGRAM, CommandError, Exit
from malachi_model.checker.output import Answer, Show, Task, complain
from malachi_model.checker.processes import BREATH
from malachi_model.checker.search.report import REQUEST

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
SECONDS_BETWEEN_LOOKS = 1
"""The seconds between two checks that the scheduler still has workers."""
PATIENCE = "distributed.comm.timeouts.connect"
"""The name of the Dask setting for how long to wait while a scheduler has no workers."""


def packed_sources() -> bytes:
    """Return the source code of the running package as a zip file, to send to workers.

    The same files give the same bytes.
    """
    files = {each.name: each for each in Path(malachi_model.__file__).parent.iterdir()}
    for path in (path for each in FOLDERS for path in (INSTALLED / each).rglob("[!.]*")):
        if "__pycache__" not in path.parts[len(INSTALLED.parts) :]:
            files[path.relative_to(INSTALLED).as_posix()] = path
    packed = BytesIO()
    with ZipFile(packed, "w") as archive:
        for name, path in sorted(files.items()):
            if path.is_file():
                archive.writestr(ZipInfo(f"malachi_model/{name}"), path.read_bytes(), ZIP_DEFLATED)
    return packed.getvalue()


@contextmanager
def connected(address: str) -> Iterator["Scheduler"]:
    """Connect to a Dask scheduler, and wait for a worker. Raises CommandError if that fails."""
    if not address.strip():  # Dask would start a cluster of its own
        raise CommandError("--scheduler is empty: give an address such as tcp://10.0.0.5:8786")
    if (edit := unused_edit()) is not None:
        raise CommandError(f"the workers would not get {edit}: run the command of that checkout")
    try:
        dask, distributed = map(import_module, ("dask", "distributed"))
    except ImportError:
        raise CommandError("--scheduler needs Dask: pip install 'malachi-model[dask]'") from None
    patience = dask.utils.parse_timedelta(dask.config.get(PATIENCE))
    sources = packed_sources()
    with _quiet():
        try:
            timeout = min(patience, CONNECT_SECONDS)
            client = distributed.Client(address.strip(), timeout=timeout, set_as_default=False)
        except Exception as error:  # noqa: BLE001 - each transport has errors of its own
            said = f"no Dask scheduler answers at {address} ({_one_line(error)})"
            raise CommandError(f"{said}: give the address that `dask scheduler` prints") from None
        try:
            yield Scheduler(client, sources, patience)
        finally:
            with suppress(OSError):
                client.close(timeout)


@contextmanager
def _quiet() -> Iterator[None]:
    """Silence the logs and warnings of Dask; this program reports errors itself, in one line."""
    before = logging.root.manager.disable
    logging.disable()
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", module="(dask|distributed|tornado)")
            yield
    finally:
        logging.disable(before)


def _one_line(error: BaseException) -> str:
    return " ".join(str(error).split())[:200] or type(error).__name__


class Scheduler:
    """A connection to a Dask scheduler."""

    def __init__(self, client: Any, sources: bytes, patience: float) -> None:  # noqa: ANN401 - Dask has few types
        self._client, self._patience = client, patience
        self._said: set[str] = set()
        self._topic, self._progress = f"malachi-model-{uuid4().hex}", ""
        self._staffed = monotonic()
        """When the scheduler was last seen to have a worker."""
        self.threads = 0
        """The total number of worker threads when the scheduler first had a worker."""
        while (trouble := self._look()) is None and not self.threads:
            sleep(BREATH)
        if trouble is not None:
            raise CommandError(f"nothing was done: {trouble}", Exit.UNFINISHED)
        self._refuse_other_pythons()
        client.subscribe_topic(self._topic, self._hear)
        # Dask computes the result of a task again if it is lost, but not data that is scattered.
        self._sources = client.submit(bytes, sources, key=f"sources-{self._topic}")

    def _look(self) -> str | None:
        """Check that the scheduler has workers; return a reason to give up waiting, or None."""
        try:
            threads = sum(self._client.nthreads().values())
        except Exception as error:  # noqa: BLE001 - Dask raises a bare Exception for a closed client
            return f"{GONE} ({_one_line(error)})"
        self.threads = self.threads or threads
        if threads:
            self._staffed = monotonic()
        elif monotonic() - self._staffed > self._patience:
            return f"the scheduler has had no worker for {self._patience:g} s: start `dask worker`"
        return None

    def _refuse_other_pythons(self) -> None:
        """Raise CommandError if a machine of the cluster runs another minor version of Python.

        Such a machine could not load the byte code of the module `worker`, which is sent to it.
        """
        versions, own = self._client.get_versions(), [*map(str, sys.version_info[:2])]
        for name, found in {"the scheduler": versions["scheduler"], **versions["workers"]}.items():
            if (other := found["host"]["python"].split(".")[:2]) != own:
                said = f"{name} runs Python {'.'.join(other)}, and this command {'.'.join(own)}"
                raise CommandError(f"{said}: Dask needs the same version on all machines")

    def _hear(self, event: tuple[float, str]) -> None:
        self._progress = event[1]

    def answers(
        self, work: Callable[[Task, Show], Answer], tasks: Sequence[Task], tell: Show | None
    ) -> Generator[tuple[int, Answer], None, None]:
        """Run `work` on each task on the workers, and yield (index, result) as each finishes.

        A task that gets no result is left out, and a message says why. An error in `work` is raised
        as a CommandError. `tell` is called with the latest progress that the workers have reported.
        """
        calls = [pickle.dumps((work, task)) for task in tasks]
        try:
            waiting = {at: self._submitted(call, -at) for at, call in enumerate(calls)}
        except Exception as error:  # noqa: BLE001 - see `_look`
            self._say(f"work is missing: {GONE} ({_one_line(error)})")
            return
        try:
            for at in self._ended(waiting, tell):
                with suppress(TimeoutError):  # the answer died with its worker: Dask makes it again
                    found = self._answer(waiting[at], tasks[at])
                    del waiting[at]
                    yield from ((at, each) for each in found)
        finally:
            self._progress = ""
            with suppress(Exception):  # the scheduler may be gone
                self._client.cancel(list(waiting.values()))

    def _submitted(self, call: bytes, priority: int) -> Any:  # noqa: ANN401 - Dask has few types
        """Submit a pickled call to the scheduler, and return its future."""
        import_module("cloudpickle").register_pickle_by_value(worker)
        run = worker.run
        return self._client.submit(
            lambda *given: run(*given),  # noqa: PLW0108 - Dask would pickle `run` by its name
            *(self._sources, call, self._topic),
            key=f"malachi_model-{uuid4().hex}",
            priority=priority,
            retries=RETRIES,
        )

    def _ended(self, waiting: dict[int, Any], tell: Show | None) -> Iterator[int]:
        """Wait for the futures in `waiting`, and yield the index of each as it finishes.

        Stops early on an interrupt, or if the scheduler or all its workers are gone.
        """
        looked = monotonic()
        while waiting and not REQUEST.is_made:
            ended = [at for at, future in waiting.items() if future.status in ENDS]
            yield from ended
            sleep(0 if ended else BREATH)
            if waiting and monotonic() - looked >= SECONDS_BETWEEN_LOOKS:
                looked = monotonic()
                if (trouble := self._look()) is not None:
                    self._say(f"work is missing: {trouble}")
                    return
                if tell is not None:
                    tell(self._progress)

    def _answer(self, future: Any, task: object) -> list[Any]:  # noqa: ANN401 - Dask has few types
        """Return a finished future's result as a list of one item, or an empty list if it has none.

        Raises the CommandError with which the call failed, if any.
        """
        try:
            address, outcome, errors = future.result(timeout=self._patience)
        except Exception as error:  # whatever Dask or a worker's machine raises
            if isinstance(error, TimeoutError) and future.status != "error":
                raise
            is_gone = future.cancelled()
            said = GONE if is_gone else f"{task}: {_one_line(error)}"
            self._say(f"work is missing: {said}")
            return []
        if outcome is None:
            reason = (errors.strip().splitlines() or ["its process ended"])[-1]
            said = f"the worker {address} cannot run these sources ({reason})"
            raise CommandError(f"{said}: install this release of malachi-model there")
        for line in errors.splitlines():
            self._say(line.removeprefix(f"{PROGRAM}: "))
        answer = pickle.loads(outcome)  # noqa: S301 - a client of Dask trusts its workers
        if isinstance(answer, CommandError):
            raise answer
        return [answer]

    def _say(self, line: str) -> None:
        if line not in self._said:
            self._said.add(line)
            complain(line)
