"""Keeps a search within its memory limit, by moving the visited states to files or by stopping.

Before a search stores more states, it asks its `RamBudget` for room. For example, a search may use
1 GB and already has 900 MB, and its hash index is about to grow by 256 MB. If the user has given
`--memory`, the visited states move (are *spilled*) to memory-mapped files, and the search goes on.
Otherwise the search stops with a message, so that the operating system does not have to kill it.

The visited set consists of two halves, the `partitions`. A stored state is called a row.
"""

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryFile, gettempdir
from typing import NamedTuple

from malachi_model.checker.search.compiled.memory import address_space_left
from malachi_model.checker.search.compiled.partitions import FIRST_BITS, FULL, PARTITIONS, Partition
from malachi_model.checker.support.cgroups import memory_limits
from malachi_model.checker.support.process_memory import resident_bytes

PLENTY_OF_MEMORY = 2 << 30
"""With more bytes than this, a hash index may be allocated at its expected size at once."""
MOST_EXPECTED = 10_000_000
"""The visited set is sized in advance for at most this many states: a search may end early."""
NEARLY_FULL = 0.75
"""Above this fraction of the memory limit, states that are in files are dropped from RAM."""
WORKING_SHARE = 16
"""The fraction 1/WORKING_SHARE of the memory limit is kept free for the search's working data."""
LEAST_ROOM = 1 << 20
"""The smallest slice of the hash index, in bytes, that one insertion pass may be limited to.

Smaller slices would save little memory, and each pass reads all of the new states.
"""
LEFT_TO_OTHERS = 1 / 16
"""The share of the memory that is left to other processes and to the system."""
LASTING = Path("/var/tmp")  # noqa: S108 - files there have random names, and are gone at once
"""The folder for temporary files that are too large for memory."""
IN_MEMORY = ("tmpfs", "ramfs")
"""The types of file system that keep their files in memory."""


class StopReason(NamedTuple):
    """The reason why a search cannot continue, with a message for the user."""

    reason: str
    """The resource that ran out: `memory` or `disk`."""
    sentence: str


def disk_full_text(folder: Path | None, error: OSError) -> str:
    """Return the error message for a disk that has no room for more visited states."""
    return f"no room for states in {folder}: {error.strerror or error}; use --spill OTHER_FOLDER"


class RamBudget:
    """The memory limit of a search, and an optional folder for the states that do not fit."""

    def __init__(self, most: int, folder: Path | None) -> None:
        self.most = most
        self.folder = folder
        self.is_spilled = False
        """Whether the visited states have been moved from memory to files."""
        self._first_bits = FIRST_BITS

    def presize(self, states: int) -> None:
        """Make future hash indexes start at a size for `states` states, if memory is plentiful."""
        if self.folder is None and min(self.most, address_space_left()) > PLENTY_OF_MEMORY:
            bits = int(min(states, MOST_EXPECTED) / PARTITIONS / FULL).bit_length()
            self._first_bits = max(FIRST_BITS, bits)

    def new_partitions(self, words: int, rows: int) -> list[Partition]:
        """Return an empty visited set for about `rows` states, in files if memory is short."""
        partitions = [Partition(words, self._first_bits) for _ in range(PARTITIONS)]
        if self.folder is None:
            return partitions
        needed = sum(partition.estimate_bytes(rows) for partition in partitions)
        if self.is_spilled or resident_bytes() + needed > self.most:
            try:
                self.spill(partitions)
                for partition in partitions:
                    partition.reserve_disk_space(rows)
            except OSError:
                # The disk is full. Stay in memory for now: `make_room_or_stop` reports the problem.
                self.is_spilled = False
                return [Partition(words) for _ in range(PARTITIONS)]
        return partitions

    def spill(self, partitions: Sequence[Partition]) -> None:
        """Move the visited states from memory to files. Raises OSError if the disk is full."""
        assert self.folder is not None, "without a folder no rows go to files"
        self.is_spilled = True
        for number, partition in enumerate(partitions):
            partition.spill(self.folder, f"rows-{os.getpid()}-{number}")

    def make_room_or_stop(self, partitions: Sequence[Partition], rows: int) -> StopReason | None:
        """Make room for `rows` more states, in files if allowed, or return why the search stops."""
        if self.folder is None:
            growth = sum(partition.index_growth(rows) for partition in partitions)
            needed = resident_bytes() + growth
            return None if needed <= self.most else StopReason("memory", self._overrun_text(needed))
        if not self.is_spilled:
            # The states stay in memory only while both hash indexes could still double.
            growth = sum(partition.index_bytes for partition in partitions)
            if resident_bytes() + growth + self.most // WORKING_SHARE <= self.most:
                return None
            try:
                self.spill(partitions)
            except OSError as error:
                return StopReason("disk", disk_full_text(self.folder, error))
        self.release_if_full(partitions)
        resident = resident_bytes()
        for partition in partitions:
            # Both partitions are at work at once, and half of the room is for what else they touch.
            partition.limit_pass_size(max(LEAST_ROOM, (self.most - resident) // (2 * PARTITIONS)))
        if resident <= self.most:
            return None
        taken = f"what cannot be kept in files takes {resident >> 20:,} MB"
        return StopReason("memory", f"{taken}, and {self.most >> 20:,} MB are allowed")

    def _overrun_text(self, needed: int) -> str:
        """Return the message for a search that needs `needed` bytes, which exceeds its limit."""
        return (
            f"the search needs {needed >> 20:,} MB of memory, and {self.most >> 20:,} MB are there"
            " for it: --memory SIZE keeps what does not fit on the disk"
        )

    def release_if_full(self, partitions: Sequence[Partition]) -> None:
        """If memory is nearly full, drop from RAM the visited states that are in files."""
        if self.is_spilled and resident_bytes() > self.most * NEARLY_FULL:
            for partition in partitions:
                partition.release_ram()


def memory_budget(
    most: int | None, folder: Path | None, warn: Callable[[str], None] | None = None
) -> RamBudget:
    """Return a search's memory budget: the available memory, or `most` bytes if that is less.

    Visited states are moved to files only if `most` is given.
    """
    if most is None:
        return RamBudget(memory_allowed(), None)
    return RamBudget(min(most, memory_allowed()), spill_folder(folder, warn))


def memory_allowed(root: Path = Path("/")) -> int:
    """Return how many bytes a search may use: most of what the machine and its cgroups allow."""
    machine = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    return int(min([machine, *memory_limits(root)]) * (1 - LEFT_TO_OTHERS))


def spill_folder(asked: Path | None, warn: Callable[[str], None] | None = None) -> Path:
    """Choose the folder for states that do not fit in memory, and warn if it is a RAM disk."""
    if asked is not None:
        folder = asked
    else:
        folder = Path(gettempdir())
        if is_in_memory(folder) and not is_in_memory(LASTING) and _is_writable(LASTING):
            folder = LASTING
    if warn is not None and is_in_memory(folder):
        warn(
            f"the files in {folder} are in memory: what goes there frees none;"
            " name a folder on a disk by --spill"
        )
    return folder


def is_in_memory(folder: Path, mounts: Path = Path("/proc/self/mountinfo")) -> bool:
    """Return whether a folder is on an in-memory file system, as far as that is known."""
    with suppress(OSError):
        device = folder.stat().st_dev
        number = f"{os.major(device)}:{os.minor(device)}"
        for line in mounts.read_text("utf-8", "replace").splitlines():
            # A line's third field is the device, and the type of the file system follows " - ".
            mounted, _, kind = line.partition(" - ")
            if mounted.split()[2] == number:
                return kind.startswith(IN_MEMORY)
    return False


def _is_writable(folder: Path) -> bool:
    """Return whether a temporary file can be created in a folder."""
    with suppress(OSError), TemporaryFile(dir=folder):
        return True
    return False
