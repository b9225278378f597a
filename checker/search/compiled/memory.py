"""Blocks of raw memory, used as arrays of 64-bit words.

The functions from `load` to `product` are the only primitives that the compiled search loops may
use besides arithmetic. Each compiles to one machine instruction, except `copy_words`. They also
work in Python, so that the loops can run without a compiler, though only in one thread.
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
from pathlib import Path

from malachi_model.checker.support.process_memory import mapped_bytes

WORD, HALF = 8, 4
"""The sizes of a 64-bit and of a 32-bit integer, in bytes."""
FULL_WORD = (1 << 64) - 1
NO_RESERVE = 0x4000 if sys.platform == "linux" else 0
"""The Linux flag MAP_NORESERVE, for which Python's `mmap` module has no constant."""
ANONYMOUS = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | NO_RESERVE
GROWTH = 1.5
"""The factor by which a block of memory is enlarged, at least, when it is too small."""
PORTION = 4 << 20
"""The number of bytes that are copied at a time, before their source memory is released."""
HUGE = 2 << 20
"""The size of a huge memory page, in bytes. Larger allocations ask for huge pages."""
_WORDS = ctypes.cast(WORD, ctypes.POINTER(ctypes.c_int64))
_HALVES = ctypes.cast(HALF, ctypes.POINTER(ctypes.c_uint32))
"""All memory as arrays, from the second element on, since ctypes refuses a null pointer.

As in machine code, an address has to be a multiple of the element's size.
"""


def load(address: int, index: int) -> int:
    """Return the signed 64-bit word at `index` of the array at `address`."""
    return _WORDS[(address >> 3) + index - 1]  # type: ignore[no-any-return] # ctypes returns an int


def store(address: int, index: int, value: int) -> None:
    """Write the 64-bit word at `index` of the array at `address`."""
    _WORDS[(address >> 3) + index - 1] = value


load_shared, store_shared = load, store
"""A thread that loads such a word also sees all that its writer had written before."""


def swap(address: int, index: int, value: int) -> int:
    """Replace a word that threads share, and return the old one, in one step."""
    old = load(address, index)
    store(address, index, value)
    return old


def call_c(function: int, argument: int) -> None:
    """Call the C function at an address with one `int`."""
    ctypes.CFUNCTYPE(None, ctypes.c_int)(function)(argument)


def load_half(address: int, index: int) -> int:
    """Return the unsigned 32-bit integer at `index` of the array at `address`."""
    return _HALVES[(address >> 2) + index - 1]  # type: ignore[no-any-return] # ctypes returns an int


def store_half(address: int, index: int, value: int) -> None:
    """Write the 32-bit integer at `index` of the array at `address`."""
    _HALVES[(address >> 2) + index - 1] = value


def copy_words(target: int, source: int, words: int) -> None:
    """Copy 64-bit words from one address to another. The two arrays must not overlap in part."""
    ctypes.memmove(target, source, WORD * words)


def fetch(address: int, index: int) -> None:
    """Prefetch memory into the processor's cache. In plain Python this does nothing."""


def shifted(value: int, bits: int) -> int:
    """Return the logical (zero-filling) right shift of a 64-bit word."""
    return (value & 0xFFFF_FFFF_FFFF_FFFF) >> bits


def lowest_bit(bits: int) -> int:
    """Return the position of the lowest set bit. `bits` must not be 0."""
    return (bits & -bits).bit_length() - 1


def product(left: int, right: int) -> int:
    """Return the low 64 bits of a product, as a signed integer."""
    return ctypes.c_int64(left * right).value


class Block:
    """A zero-initialised array of 64-bit words, which `ensure_size` can enlarge.

    Raises MemoryError if the system grants no memory. If it is backed by a file, only recently used
    pages stay in memory.
    """

    def __init__(self, words: int, path: Path | None = None) -> None:
        """Map room for `words` words: in a new file at `path` if that is given, or else in RAM."""
        self.words = words
        self._file: int | None = None
        """The descriptor of the backing file, or None if the array is in RAM only."""
        self._reserved = 0
        """The number of bytes of the backing file that are allocated on the disk."""
        if path is not None:
            self._file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC, 0o600)
            weakref.finalize(self, os.close, self._file)
            # Without a name, the file disappears when the process ends, even if it is killed.
            path.unlink()
        self._use_mapping(self._map_memory(words))

    def _map_memory(self, words: int) -> mmap.mmap:
        """Map room for `words` 64-bit words: in the array's file if it has one, or else in RAM."""
        size = bytes_to_map(words)
        if (file := self._file) is not None:
            if os.fstat(file).st_size < size:
                os.ftruncate(file, size)
            return map_or_raise(size, lambda: mmap.mmap(file, size))
        return map_or_raise(size, lambda: mmap.mmap(-1, size, flags=ANONYMOUS))

    def _use_mapping(self, mapped: mmap.mmap) -> None:
        """Make `mapped` the array's memory: set `view` and `address`, and ask for huge pages."""
        self._map = mapped
        if self._file is None and len(mapped) > HUGE and hasattr(mmap, "MADV_HUGEPAGE"):
            with suppress(OSError):  # the operating system may have no huge pages
                mapped.madvise(mmap.MADV_HUGEPAGE)
        self.view = memoryview(mapped).cast("Q")
        self.address = ctypes.addressof(ctypes.c_char.from_buffer(mapped))

    def ensure_size(self, words: int) -> None:
        """Enlarge the array, and its file if it has one, to at least `words` 64-bit words.

        The address may change. Raises OSError if the disk is full; a later write to the mapped file
        would otherwise kill the process silently. Raises MemoryError if the system grants no
        memory.
        """
        if self._file is not None and (size := max(words, 1) * WORD) > self._reserved:
            reserve_disk(self._file, self._reserved, size)
            self._reserved = size
        if words <= self.words:
            return
        try:
            self._grow_to(max(words, int(self.words * GROWTH)))
        except MemoryError:
            # There is no memory for the spare room, but perhaps for what is needed now.
            self._grow_to(words)

    def _grow_to(self, words: int) -> None:
        """Enlarge the array to `words` 64-bit words, and keep its contents."""
        if self._file is not None:
            # The contents are in the file, so a larger mapping of that file has them too.
            self._use_mapping(self._map_memory(words))
        elif sys.platform == "linux":
            size = bytes_to_map(words)
            # A mapping cannot be resized while a view of it exists.
            self.view.release()
            try:
                # The system moves the pages, and copies nothing.
                map_or_raise(size, lambda: self._map.resize(size))
            finally:
                self._use_mapping(self._map)
        else:
            old, mapped = self._map, self._map_memory(words)
            mapped[: len(old)] = old
            self._use_mapping(mapped)
        self.words = words

    def release_ram(self) -> None:
        """Free the RAM that this array uses, if a file backs it. The data stays in the file."""
        if self._file is not None:
            self._map.madvise(mmap.MADV_DONTNEED)

    def clear(self, words: int) -> None:
        """Set the first `words` elements of the array to zero."""
        # Work in portions, so that a file-backed array never has to be in RAM as a whole.
        for start in range(0, words * WORD, PORTION):
            ctypes.memset(self.address + start, 0, min(PORTION, words * WORD - start))
            self.release_ram()

    def move_to_file(self, words: int, path: Path) -> Block:
        """Move the first `words` elements to a new, file-backed array, and return that array.

        It has the same size as this one, which is unusable afterwards. Raises OSError if the disk
        is full; this array is then still intact.
        """
        copy = Block(self.words, path)
        # Reserve the disk space first, so that a full disk is noticed before anything is moved.
        copy.ensure_size(words)
        for start in range(0, words * WORD, PORTION):
            size = min(PORTION, words * WORD - start)
            ctypes.memmove(copy.address + start, self.address + start, size)
            # Free the RAM of both copies of this portion.
            copy.release_ram()
            self._map.madvise(mmap.MADV_DONTNEED, start, size)
        return copy

    def put(self, start: int, values: Sequence[int]) -> None:
        """Write `values` into the array, beginning at index `start`."""
        self.view[start : start + len(values)] = memoryview(array("Q", values))


def reserve_disk(file: int, start: int, end: int) -> None:
    """Allocate disk space for a byte range of a file. Raises OSError if the disk is full.

    If the system has no call for that, the range is rewritten with its current content.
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


def bytes_to_map(words: int) -> int:
    """Return how many bytes to map for `words` 64-bit words.

    A large size is rounded up to a multiple of the huge page size.
    """
    size = max(words, 1) * WORD
    return size if size < HUGE else -(-size // HUGE) * HUGE


def map_or_raise[Mapped](size: int, call: Callable[[], Mapped]) -> Mapped:
    """Call `call` to map memory, and return its result. Raises MemoryError if mapping fails."""
    try:
        return call()
    except (OSError, OverflowError) as error:
        raise MemoryError(f"the system grants no {size >> 20:,} MB{ulimit_hint()}") from error


def ulimit_hint() -> str:
    """Return a suffix for an out-of-memory message that names the `ulimit -v` limit, if any."""
    most, _hard_limit = resource.getrlimit(resource.RLIMIT_AS)
    return "" if most == resource.RLIM_INFINITY else f" more: ulimit -v allows {most >> 20:,} MB"


def address_space_left() -> int:
    """Return how many more bytes `ulimit -v` lets this process map."""
    most, _hard_limit = resource.getrlimit(resource.RLIMIT_AS)
    if most == resource.RLIM_INFINITY:
        return FULL_WORD  # the largest 64-bit number stands for "no limit"
    return most - mapped_bytes()
