"""Measures how much memory this process uses."""

import os
from functools import lru_cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import psutil


@lru_cache(maxsize=1)
def _process(pid: int) -> psutil.Process:
    """Return a process. That takes longer than a look at its memory, which a search does often."""
    import psutil  # noqa: PLC0415 - slow to import, and a browser lacks it

    return psutil.Process(pid)


def resident_bytes() -> int:
    """Return the resident memory of this process."""
    return _process(os.getpid()).memory_info().rss


def mapped_bytes() -> int:
    """Return the size of this process's address space, which `ulimit -v` limits."""
    return _process(os.getpid()).memory_info().vms
