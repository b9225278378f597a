"""Blocks of raw memory, addressed by 64-bit words.

The first functions are all that a kernel may do beside arithmetic. Each becomes one machine
instruction; in Python they do the same, so that a kernel can be run without a compiler.
"""

import ctypes
import errno
import mmap
import os
import resource
import sys
import weakref
from array import array
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import TypeVar

Mapped = TypeVar("Mapped")

WORD, HALF = 8, 4
FULL_WORD = (1 << 64) - 1
NO_RESERVE = 0x4000 if sys.platform == "linux" else 0
"""MAP_NORESERVE, which `mmap` does not name."""
ANONYMOUS = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | NO_RESERVE
GROWTH = 1.5
"""A block that is too small becomes so many times as large, or as large as it has to be."""
PORTION = 4 << 20
"""So many bytes are copied before those copied are let go of."""
HUGE = 2 << 20
"""The size of a large page; bigger blocks ask for such pages."""
STATM = Path("/proc/self/statm")
RUSAGE_WORDS, FOOTPRINT = 12, 9
"""The size of `rusage_info_v0` of macOS, and the place of `ri_phys_footprint` in it."""


def load(address: int, index: int) -> int:
    """Answer a word."""
    return ctypes.c_int64.from_address(address + WORD * index).value


def store(address: int, index: int, value: int) -> None:
    """Set a word."""
    ctypes.c_int64.from_address(address + WORD * index).value = value


def load_half(address: int, index: int) -> int:
    """Answer 32 bits, without a sign."""
    return ctypes.c_uint32.from_address(address + HALF * index).value


def store_half(address: int, index: int, value: int) -> None:
    """Set 32 bits."""
    ctypes.c_uint32.from_address(address + HALF * index).value = value


def fetch(address: int, index: int) -> None:
    """Ask the processor to have a word near soon."""


def shifted(value: int, bits: int) -> int:
    """Answer a word shifted to the right, zeros following."""
    return (value & 0xFFFF_FFFF_FFFF_FFFF) >> bits


def lowest(bits: int) -> int:
    """Answer the place of the lowest bit that is set; there has to be one."""
    return (bits & -bits).bit_length() - 1


def product(left: int, right: int) -> int:
    """Answer the lower word of a product."""
    return ctypes.c_int64(left * right).value


class Block:
    """So many words, zero at first, or more once `ensure` was asked for them.

    MemoryError where the system grants none.
    With a file they are kept there, and memory holds only what was touched of late.
    """

    def __init__(self, words: int, path: Path | None = None) -> None:
        self.words = words
        self._file: int | None = None
        self._reserved = 0
        """How many bytes of the file have their room on the disk."""
        if path is not None:
            self._file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600)
            weakref.finalize(self, os.close, self._file)
            path.unlink()  # gone with the process, however that ends
        self._lay_open(self._mapped(words))

    def _mapped(self, words: int) -> mmap.mmap:
        size = size_for(words)
        if self._file is not None:
            if os.fstat(self._file).st_size < size:
                os.ftruncate(self._file, size)
            return granted(size, lambda: mmap.mmap(self._file or 0, size))
        return granted(size, lambda: mmap.mmap(-1, size, flags=ANONYMOUS))

    def _lay_open(self, mapped: mmap.mmap) -> None:
        self._map = mapped
        if self._file is None and len(mapped) > HUGE and hasattr(mmap, "MADV_HUGEPAGE"):
            with suppress(OSError):  # a kernel may be built without them
                mapped.madvise(mmap.MADV_HUGEPAGE)
        self.view = memoryview(mapped).cast("Q")
        self.address = ctypes.addressof(ctypes.c_char.from_buffer(mapped))

    def ensure(self, words: int) -> None:
        """Make room for the first so many words, on the disk too; the address may be another then.

        OSError where the disk has none: a mapped file without room would end the process without a
        word. MemoryError where the system grants no memory.
        """
        if self._file is not None and (size := max(words, 1) * WORD) > self._reserved:
            reserve(self._file, self._reserved, size)
            self._reserved = size
        if words <= self.words:
            return
        try:
            self._extend(max(words, int(self.words * GROWTH)))
        except MemoryError:
            self._extend(words)

    def _extend(self, words: int) -> None:
        if self._file is not None:
            self._lay_open(self._mapped(words))
        elif sys.platform == "linux":
            size = size_for(words)
            self.view.release()
            try:
                # The system moves the pages, and copies nothing.
                granted(size, lambda: self._map.resize(size))
            finally:
                self._lay_open(self._map)
        else:
            old, mapped = self._map, self._mapped(words)
            mapped[: len(old)] = old
            self._lay_open(mapped)
        self.words = words

    def rest(self) -> None:
        """Let go of the memory in which the words of a file are at hand."""
        if self._file is not None:
            self._map.madvise(mmap.MADV_DONTNEED)

    def clear(self, words: int) -> None:
        """Set the first so many words to zero."""
        for start in range(0, words * WORD, PORTION):
            ctypes.memset(self.address + start, 0, min(PORTION, words * WORD - start))
            self.rest()

    def moved(self, words: int, path: Path) -> "Block":
        """Answer a block in a file, as large as this one, with its first words.

        OSError where the disk has no room, and this one is still whole; else it is used up.
        """
        copy = Block(self.words, path)
        copy.ensure(words)
        for start in range(0, words * WORD, PORTION):
            size = min(PORTION, words * WORD - start)
            ctypes.memmove(copy.address + start, self.address + start, size)
            copy.rest()
            self._map.madvise(mmap.MADV_DONTNEED, start, size)
        return copy

    def put(self, start: int, values: Sequence[int]) -> None:
        """Set words from a place on."""
        self.view[start : start + len(values)] = memoryview(array("Q", values))


def reserve(file: int, start: int, end: int) -> None:
    """Take room on the disk for a part of a file; OSError where there is none.

    Where the system has no call for that, the part is written, with the content that it has.
    """
    if hasattr(os, "posix_fallocate"):
        try:
            os.posix_fallocate(file, 0, end)
        except OSError as error:
            if error.errno not in {errno.EINVAL, errno.EOPNOTSUPP}:
                raise
        else:
            return
    while start < end:
        size = min(PORTION, end - start)
        start += os.pwrite(file, os.pread(file, size, start).ljust(size, b"\0"), start)


def size_for(words: int) -> int:
    """Answer the bytes that are mapped for so many words: large blocks are whole large pages."""
    size = max(words, 1) * WORD
    return size if size < HUGE else -(-size // HUGE) * HUGE


def granted(size: int, ask: Callable[[], Mapped]) -> Mapped:
    """Answer what the system maps; MemoryError where it maps no more."""
    try:
        return ask()
    except (OSError, OverflowError) as error:
        raise MemoryError(f"the system grants no {size >> 20:,} MB{why_not()}") from error


def why_not() -> str:
    """Say which limit of address space there is, if there is one."""
    most = resource.getrlimit(resource.RLIMIT_AS)[0]
    return "" if most == resource.RLIM_INFINITY else f" more: ulimit -v allows {most >> 20:,} MB"


def address_space_left() -> int:
    """Answer how many bytes more `ulimit -v` lets this process map, as far as the system tells."""
    most = resource.getrlimit(resource.RLIMIT_AS)[0]
    if most == resource.RLIM_INFINITY:
        return FULL_WORD
    try:
        with STATM.open(encoding="ascii") as file:
            return most - int(file.read().split()[0]) * mmap.PAGESIZE
    except OSError:
        return most


def resident() -> int:
    """Return how many bytes of memory this process holds.

    Linux and macOS say so. Otherwise it is the peak so far, in bytes as macOS counts it.
    """
    with suppress(OSError), STATM.open(encoding="ascii") as file:
        return int(file.read().split()[1]) * mmap.PAGESIZE
    words, ask = (ctypes.c_uint64 * RUSAGE_WORDS)(), getattr(_libc(), "proc_pid_rusage", None)
    if ask is not None and ask(os.getpid(), 0, words) == 0:
        return int(words[FOOTPRINT])
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


@cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None)
