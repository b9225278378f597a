"""Stores the visited states in two halves (partitions), on the disk if memory is short.

The lowest bit of a state's hash selects its half, so that two threads never write to the same
table. The code calls a packed state a row. Each half is an array of rows in their order of
discovery (the log), which is also the search's queue, and a hash index into that array.

If memory is short, both are moved (spilled) to memory-mapped files. Random accesses to a large
index would then keep all of it in RAM. So states are inserted in several passes, each of which
touches only one slice of the index. For example, with four passes the first inserts only the states
whose hash begins with the bits 00.

The compiled loops (`k`, for kernels) get their arguments in an array, the `context`, at indices
such as `k.FIRST`.
"""

import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryFile, gettempdir
from typing import NamedTuple

from malachi_model.checker.search.compiled import kernels as k
from malachi_model.checker.search.compiled.layout import BITS, BitLayout
from malachi_model.checker.search.compiled.machinecode import Kernels
from malachi_model.checker.search.compiled.memory import (
    FULL_WORD,
    HALF,
    WORD,
    Block,
    address_space_left,
    resident_bytes,
)
from malachi_model.checker.support.cgroups import memory_limits

FIELD = 5
"""The number of integers that describe how to copy one bit field to a new layout.

They are the old word index, old shift, mask, new word index and new shift.
"""


Field = tuple[int, int, int, int, int]


def fields_between(old: BitLayout, new: BitLayout, extra_words: int = 0) -> list[Field]:
    """Return the bit fields to copy when packed states are converted to a new bit layout.

    Each state may be followed by `extra_words` more 64-bit words, which are copied unchanged.
    """
    fields = zip(old.word, old.shift, old.width, strict=True)
    parts = [
        (word, shift, (1 << width) - 1, new.word[part], new.shift[part])
        for part, (word, shift, width) in enumerate(fields)
    ]
    extras = [(old.words + each, 0, FULL_WORD, new.words + each, 0) for each in range(extra_words)]
    # The first field is the top bit of the first word, which is set in every packed state.
    return [(0, BITS - 1, 1, 0, BITS - 1), *parts, *extras]


def fields_from_ids(new: BitLayout) -> list[Field]:
    """Return the bit fields to copy when unpacked states are packed into the layout `new`.

    An unpacked state has one 64-bit integer for each state variable, followed by a 1.
    """
    parts = [(part, 0, FULL_WORD, word, new.shift[part]) for part, word in enumerate(new.word)]
    return [*parts, (len(parts), 0, 1, 0, BITS - 1)]


class Repacking:
    """Converts packed states from one bit layout to another."""

    def __init__(self, fields: Sequence[Field]) -> None:
        self._count = len(fields)
        self._fields = Block(self._count * FIELD)
        self._fields.put(0, [number for field in fields for number in field])

    def repack(
        self, machine: Kernels, context: Block, source: tuple[int, int, int], to: tuple[int, int]
    ) -> None:
        """Convert an array of packed states to the new bit layout.

        `source` is the array's address, record size and count; `to` is the target's address and
        record size.
        """
        view = context.view
        view[k.ROWS], view[k.STRIDE], view[k.LAST] = source
        view[k.TO], view[k.TO_STRIDE] = to
        view[k.FIRST], view[k.FIELDS], view[k.FIELD_COUNT] = 0, self._fields.address, self._count
        machine.repack_states(context.address)


WORD_BITS = 64
FIRST_BITS = 13
"""A new hash index has 2**FIRST_BITS entries."""
FIRST_ROWS = 1 << FIRST_BITS
FULL = 0.7
"""The fraction of its slots that the visited set's hash index may fill before it grows."""
MOST_BITS = 32
"""The maximum number of bits for a state's position in an entry of the visited set's index."""
PARTITIONS = 2
MOST_PORTION_BITS = 10
"""An insertion takes at most 2**MOST_PORTION_BITS passes, since each reads all of the input."""
IMBALANCE = 1.1
"""A safety factor for reserving disk space: one half of the visited set may be the larger."""
PORTION = 1 << 16
"""While a hash index is rebuilt, memory is released each time this many states are inserted."""


class Buffers:
    """The output buffers of one thread of the compiled search.

    They hold successors for each half of the visited set, cache misses, and the states that a loop
    was looking for.
    """

    def __init__(self, words: int, rows: int, functions: int) -> None:
        self.rows = rows
        self.context = Block(k.CONTEXT_WORDS)
        self._out = [Block(rows * words) for _ in range(PARTITIONS)]
        self._successors = Block(rows * words)
        self._misses = Block(2 * rows)
        self._hits = Block(2 * rows)
        self._tallies = Block(functions)
        self._entries = Block(2 * k.BLOCK)
        self._functions = functions
        view = self.context.view
        view[k.OUT], view[k.OUT + 1] = (block.address for block in self._out)
        view[k.ENTRIES], view[k.TALLIES] = self._entries.address, self._tallies.address
        view[k.SUCCESSORS] = self._successors.address
        view[k.OUT_ROOM], view[k.MISS_ROOM] = rows, rows
        view[k.MISSES], view[k.HITS] = self._misses.address, self._hits.address

    def clear(self) -> None:
        """Empty the buffers and reset the counts, keeping the allocated memory."""
        view = self.context.view
        view[k.OUT_COUNT] = view[k.OUT_COUNT + 1] = view[k.MISS_COUNT] = view[k.HIT_COUNT] = 0
        self._tallies.put(0, [0] * self._functions)

    def successors_for(self, partition: int) -> tuple[int, int]:
        """Return the address and count of the successors buffered for a half of the visited set."""
        view = self.context.view
        return view[k.OUT + partition], view[k.OUT_COUNT + partition]

    def matched_indices(self) -> list[int]:
        """Return the indices of the states that matched in the last compiled loop.

        For example, these are the states that break an invariant.
        """
        return self._hits.view[: 2 * self.context.view[k.HIT_COUNT] : 2].tolist()

    def count_of(self, function: int) -> int:
        """Return how many states broke the invariant, or reached the goal, with this number."""
        return self._tallies.view[function]


class Partition:
    """One half of the visited set: an array of packed states (the log), and its hash index."""

    def __init__(self, words: int, bits: int = FIRST_BITS) -> None:
        self.words = words
        self.count = 0
        self._portion_bits = 0
        self._context = Block(k.CONTEXT_WORDS)
        self._log = Block(FIRST_ROWS * words)
        self._bits = bits
        self._seen = Block(self.index_bytes // WORD)
        self._hashes = Block(2 * k.BATCH)

    @property
    def address(self) -> int:
        """The address of the array of visited states. It may change when the array grows."""
        return self._log.address

    def add_states(self, machine: Kernels, rows: tuple[int, int]) -> None:
        """Add the states that are new to this half of the visited set.

        `rows` is their address and count. If memory is short, this takes several passes, each over
        one slice of the hash index.
        """
        view = self._context.view
        view[k.IN], view[k.IN_COUNT] = rows
        self.make_room(rows[1])
        for portion in range(1 << self._portion_bits):
            self._add_portion(machine, rows[1], portion)
            if self._portion_bits:
                self.release_ram()

    def make_room(self, rows: int) -> None:
        """Enlarge the array of visited states now, so that adding `rows` more cannot move it."""
        self._log.ensure_size((self.count + rows) * self.words)

    def _add_portion(self, machine: Kernels, last: int, portion: int) -> None:
        """Add the input states, up to index `last`, whose hash falls into slice `portion`."""
        context, view, start = self._context, self._context.view, 0
        while start < last:
            self.attach(view, portion)
            view[k.FIRST] = start
            machine.insert_states(context.address)
            start, self.count = view[k.NEXT], view[k.LOG_COUNT]
            if start < last:
                self._grow(machine)

    def limit_pass_size(self, size: int) -> None:
        """Divide insertions into passes that each touch about `size` bytes of the hash index."""
        self._portion_bits = min(MOST_PORTION_BITS, (2 * self.index_bytes // size).bit_length())

    def attach(self, view: memoryview, portion: int = 0) -> None:
        """Write the addresses and sizes of the stored states and their index into `view`.

        `view` is the argument array of a kernel.
        """
        size = 1 << self._bits
        view[k.SEEN], view[k.SEEN_SHIFT] = self._seen.address, WORD_BITS - self._bits
        view[k.SEEN_LAST], view[k.SEEN_LIMIT] = size - 1, int(FULL * size)
        view[k.LOG], view[k.LOG_COUNT], view[k.HASHES] = (
            self.address,
            self.count,
            self._hashes.address,
        )
        view[k.PORTION], view[k.PORTION_SHIFT] = portion, WORD_BITS - 1 - self._portion_bits

    def _grow(self, machine: Kernels) -> None:
        """Double the hash index and rebuild it; raise MemoryError if it is at its largest size."""
        if self._bits == MOST_BITS:
            raise MemoryError(f"a search can store only about {PARTITIONS * self.count:,} states")
        view = self._context.view
        self._seen.ensure_size(2 * self.index_bytes // WORD)
        self._seen.clear(self.index_bytes // WORD)
        self._bits += 1
        for portion in range(1 << self._portion_bits):
            self.attach(view, portion)
            for first in range(0, self.count, PORTION):
                view[k.FIRST], view[k.LAST] = first, min(first + PORTION, self.count)
                machine.reindex_states(self._context.address)
                self._log.release_ram()
            self._seen.release_ram()

    @property
    def index_bytes(self) -> int:
        """The size of the hash index in bytes. Doubling the index needs this much more memory."""
        return HALF << self._bits

    def index_growth(self, rows: int) -> int:
        """Return the bytes that doubling the hash index costs, or 0 if `rows` more states fit."""
        return self.index_bytes if self.count + rows > int(FULL * (1 << self._bits)) else 0

    def estimate_bytes(self, rows: int) -> int:
        """Estimate the bytes that this half needs if the whole visited set has `rows` states."""
        # Each state needs its row, and its share of an index that may just have doubled.
        return int(rows / PARTITIONS * (self.words * WORD + 2 * HALF / FULL))

    def reserve_disk_space(self, rows: int) -> None:
        """Reserve disk space for this half of a visited set that has `rows` states in all.

        Raises OSError if the disk is full.
        """
        share = int(rows * IMBALANCE / PARTITIONS)
        self._log.ensure_size(max(1, share * self.words))
        size = 1 << max(FIRST_BITS, int(share / FULL).bit_length())
        self._seen.ensure_size(size * HALF // WORD)

    def spill(self, folder: Path, name: str) -> None:
        """Move the stored states and their hash index into files in `folder`."""
        self._log = self._log.move_to_file(self.count * self.words, folder / f"{name}-log")
        self._seen = self._seen.move_to_file(self.index_bytes // WORD, folder / f"{name}-seen")

    def release_ram(self) -> None:
        """Free the RAM that the visited states and their index use, if they are in files."""
        self._log.release_ram()
        self._seen.release_ram()

    def packed_bytes(self, start: int, end: int) -> memoryview:
        """Return the packed states from index `start` up to `end`, as bytes."""
        return self._log.view[start * self.words : end * self.words].cast("B")

    def state_at(self, index: int) -> list[int]:
        """Return the packed state with this index, as a list of 64-bit integers."""
        return self._log.view[index * self.words : (index + 1) * self.words].tolist()


def repack_into_halves(
    machine: Kernels,
    partitions: list[Partition],
    buffers: Buffers,
    repacking: Repacking,
    source: tuple[int, int, int],
) -> None:
    """Repack the states at `source` (address, record size, count) and add them to `partitions`."""
    address, stride, count = source
    words = partitions[0].words
    copied = Block(min(count, buffers.rows) * words)
    view = buffers.context.view
    for start in range(0, count, buffers.rows):
        batch_size = min(count - start, buffers.rows)
        batch_address = address + start * stride * 8
        repacking.repack(
            machine, buffers.context, (batch_address, stride, batch_size), (copied.address, words)
        )
        buffers.clear()
        view[k.ROWS], view[k.FIRST], view[k.LAST] = copied.address, 0, batch_size
        machine.distribute(buffers.context.address)
        for number, partition in enumerate(partitions):
            partition.add_states(machine, buffers.successors_for(number))
    buffers.clear()


PLENTY_OF_MEMORY = 2 << 30
"""With more bytes than this, a hash index may be allocated at its expected size at once."""
MOST_EXPECTED = 10_000_000
"""The visited set is sized in advance for at most this many states: a search may end early."""
NEARLY_FULL = 0.75
"""Above this fraction of the memory limit, states that are in files are dropped from RAM."""
WORKING_SHARE = 16
"""The fraction 1/WORKING_SHARE of the memory limit is kept free for the search's working data."""
LEAST_ROOM = 1 << 20
"""The smallest slice of the hash index, in bytes, that one insertion pass may be limited to."""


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
        if (
            self.is_spilled
            or resident_bytes() + sum(each.estimate_bytes(rows) for each in partitions) > self.most
        ):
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
            needed = resident_bytes() + sum(
                partition.index_growth(rows) for partition in partitions
            )
            return None if needed <= self.most else StopReason("memory", self._overrun_text(needed))
        if not self.is_spilled:
            growth = (
                sum(partition.index_bytes for partition in partitions) + self.most // WORKING_SHARE
            )
            if resident_bytes() + growth <= self.most:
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


NO_BUDGET = RamBudget(1 << 62, None)
"""A budget with no memory limit."""
