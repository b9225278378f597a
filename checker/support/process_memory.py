"""Measures how much memory this process uses, on Linux and on macOS."""

import ctypes
import mmap
import os
import resource
from contextlib import suppress
from functools import cache
from pathlib import Path

STATM = Path("/proc/self/statm")
"""Linux's memory statistics of this process. The first two are its mapped and resident pages."""
RUSAGE_WORDS, FOOTPRINT = 12, 9
"""The size of macOS's `rusage_info_v0` in words, and the index of `ri_phys_footprint` in it."""


def resident_bytes() -> int:
    """Return the resident memory of this process, in bytes.

    Linux and macOS report it. The fallback is the peak so far, read as bytes, which is the unit on
    macOS.
    """
    with suppress(OSError), STATM.open(encoding="ascii") as file:
        return int(file.read().split()[1]) * mmap.PAGESIZE
    # macOS has no such file. Its `proc_pid_rusage` fills `words` with the structure of version 0,
    # and returns 0 on success.
    words, call = (ctypes.c_uint64 * RUSAGE_WORDS)(), getattr(_libc(), "proc_pid_rusage", None)
    if call is not None and call(os.getpid(), 0, words) == 0:
        return int(words[FOOTPRINT])
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


@cache
def _libc() -> ctypes.CDLL:
    """Return the C library that this process has loaded."""
    return ctypes.CDLL(None)
