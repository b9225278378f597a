"""Stores the visited states in two halves (partitions), on the disk if memory is short.

The lowest bit of a state's hash selects its half, so that two threads never write to the same
table. The code calls a packed state a row. Each half is an array of rows in their order of
discovery (the log), which is also the search's queue, and a hash index into that array.

If memory is short, both are moved (spilled) to memory-mapped files. Random accesses to a large
index would then keep all of it in RAM. So states are inserted in several passes, each of which
touches only one slice of the index. For example, with four passes the first inserts only the states
whose hash begins with the bits 00. `budget` decides when that is necessary.

The compiled loops (`k`, for kernels) get their arguments in an array, the `context`, at indices
such as `k.FIRST`.
"""

from pathlib import Path
from typing import TYPE_CHECKING

from malachi_model.checker.search.compiled import kernels as k
from malachi_model.checker.search.compiled.memory import HALF, WORD, Block

if TYPE_CHECKING:  # it loads LLVM
    from malachi_model.checker.search.compiled.machinecode import Kernels

WORD_BITS = 64
FIRST_BITS = 13
"""A new hash index has 2**FIRST_BITS entries: few, because it doubles whenever it is full."""
FIRST_ROWS = 1 << FIRST_BITS
FULL = 0.7
"""The fraction of its slots that the visited set's hash index may fill before it grows.

A fuller index takes less memory, but a lookup has to pass more occupied slots.
"""
MOST_BITS = 32
"""The maximum number of bits for a state's position in an entry of the visited set's index."""
PARTITIONS = 2
"""The visited set has one half for each value of a hash's lowest bit."""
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
        # Each hit takes two words, of which the first is the state's index.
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
        address, count = rows
        view[k.IN], view[k.IN_COUNT] = address, count
        self.make_room(count)
        for portion in range(1 << self._portion_bits):
            self._add_portion(machine, count, portion)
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
            # The kernel stops early only when the index is full.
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
        view[k.LOG], view[k.LOG_COUNT] = self.address, self.count
        view[k.HASHES] = self._hashes.address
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

        Call `spill` first, which creates the files. Raises OSError if the disk is full.
        """
        share = int(rows * IMBALANCE / PARTITIONS)
        self._log.ensure_size(max(1, share * self.words))
        size = 1 << max(FIRST_BITS, int(share / FULL).bit_length())
        # The index has `size` entries of half a word each, and `ensure_size` counts whole words.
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
