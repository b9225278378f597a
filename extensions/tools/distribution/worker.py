"""The task that a Dask worker runs: it unpacks the client's source code and calls a function.

This module is sent as text, because byte code would crash another version of Python. It imports
nothing of the project, so it does not matter which release a worker has installed. Each call has a
process of its own, which keeps clients with different rules apart and frees the memory afterwards.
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

CALLS = "malachi_model.extensions.tools.distribution.remote_call"
PYTHON = ".".join(map(str, sys.version_info[:2]))


def run(sources: bytes, call: bytes, topic: str, python: str) -> tuple[str, str, bytes | None, str]:
    """Run a pickled call in a new process that uses the zipped `sources`.

    Returns the worker's address and Python, the pickled outcome or None, and the error output.
    Nothing runs unless its version of Python is `python`. Raises ChildProcessError if the process
    was killed, so that Dask tries again.
    """
    worker = import_module("distributed").get_worker()
    if python != PYTHON:
        return worker.address, PYTHON, None, ""
    folder = _unpack(sources, Path(worker.local_directory))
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
        outcome = _call_child(process, call, worker, topic)
        if outcome is None and process.wait() < 0:
            raise ChildProcessError(
                f"signal {-process.returncode} ended its process on {worker.address}"
            )
        errors.seek(0)
        return worker.address, PYTHON, outcome, errors.read().decode(errors="replace")


def _call_child(process: Any, call: bytes, worker: Any, topic: str) -> bytes | None:  # noqa: ANN401 - Dask has few types
    """Send the child a pickled call; return the pickled outcome. Cancelling kills the child.

    Progress messages are forwarded as Dask events under `topic`. Returns None if the process ends
    without an outcome.
    """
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


def _unpack(sources: bytes, parent: Path) -> Path:
    """Unzip `sources` into a folder under `parent`, unless it exists, and return the folder.

    The folder is created atomically, since other tasks may look for it at the same time.
    """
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
