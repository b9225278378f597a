"""Run one command to its end, and measure how long it took."""

import os
import subprocess
import time
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import NamedTuple

LIMIT_SECONDS = 3600


class FailedError(Exception):
    """The command cannot run, ended in an error, or printed no counts."""


class Run(NamedTuple):
    """What one command cost."""

    seconds: float
    """Wall time of the whole process, its start included."""
    cpu_seconds: float
    """Time on a core, user and system, of the command and of the children it waited for."""
    output: str


def run(command: Sequence[str], folder: Path, codes: Collection[int] = (0,)) -> Run:
    """Run the command in the folder. Raises FailedError unless it exits with one of `codes`."""
    begun, used = time.perf_counter(), _cpu_seconds_of_children()
    ended = subprocess.run(
        command, cwd=folder, capture_output=True, text=True, timeout=LIMIT_SECONDS, check=False
    )
    if ended.returncode not in codes:
        said = ended.stdout + ended.stderr
        raise FailedError(f"{command[0]} exited with {ended.returncode}: {said[-2000:]}")
    return Run(time.perf_counter() - begun, _cpu_seconds_of_children() - used, ended.stdout)


def _cpu_seconds_of_children() -> float:
    times = os.times()
    return times.children_user + times.children_system
