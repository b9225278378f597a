"""The task that a Dask worker runs: it unpacks the caller's sources and makes a call in them.

This module is sent to the workers by value, and imports nothing of the project. So it does not
matter which release a worker has installed. Each call has a process of its own, which keeps
callers with different rules apart and gives the memory of a search back.
"""

import os
import pickle
import subprocess
import sys
from contextlib import suppress
from hashlib import sha256
from importlib import import_module
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from typing import Any
from zipfile import ZipFile

CALLS = "malachi_model.checker.distribution.calls"


def run(sources: bytes, call: bytes, topic: str) -> tuple[str, bytes | None, str]:
    """Return the worker's address, the pickled outcome of a call if any, and its error output.

    Raises ChildProcessError if the process was killed, so that Dask tries again.
    """
    worker = import_module("distributed").get_worker()
    folder = _unpacked(sources, Path(worker.local_directory))
    path = os.pathsep.join(filter(None, (str(folder), os.environ.get("PYTHONPATH"))))
    with (
        TemporaryFile() as errors,
        subprocess.Popen(  # noqa: S603 - the worker's own Python
            [sys.executable, "-P", "-m", CALLS, str(folder)],
            env=os.environ | {"PYTHONPATH": path, "PYTHONDONTWRITEBYTECODE": ""},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=errors,
        ) as process,
    ):
        outcome = _outcome(process, call, worker, topic)
        if outcome is None and process.wait() < 0:
            raise ChildProcessError(
                f"signal {-process.returncode} ended its process on {worker.address}"
            )
        errors.seek(0)
        return worker.address, outcome, errors.read().decode(errors="replace")


def _outcome(process: Any, call: bytes, worker: Any, topic: str) -> bytes | None:  # noqa: ANN401 - Dask has few types
    """Send a call and pass its progress on. Return its outcome; None if it ends without one."""
    task = worker.state.tasks[worker.get_current_task()]
    with suppress(BrokenPipeError, EOFError, pickle.UnpicklingError):
        with open(process.stdin.fileno(), "wb", closefd=False) as stream:
            stream.write(call)
        while task.state != "cancelled" and worker.status.name not in {"closing", "closed"}:
            message = pickle.load(process.stdout)  # noqa: S301 - written by our own child
            if isinstance(message, bytes):
                return message
            if message:
                worker.log_event(topic, message)
        process.kill()
    return None


def _unpacked(sources: bytes, parent: Path) -> Path:
    """Return the folder with these sources. It appears whole, since other tasks look for it too."""
    folder = parent / f"malachi-model-{sha256(sources).hexdigest()[:32]}"
    if not folder.exists():
        with TemporaryDirectory(dir=parent) as scratch, ZipFile(BytesIO(sources)) as archive:
            archive.extractall(Path(scratch, "sources"))
            try:
                Path(scratch, "sources").rename(folder)
            except OSError:
                if not folder.exists():
                    raise
    return folder
