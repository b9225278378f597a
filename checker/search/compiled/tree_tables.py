"""The memory of `tree_kernels`, and the calls of its loops.

A loop never allocates, and never calls Python. It ends with a status instead: `FULL` if a table
needs more room, and `MISSED` if a tree lacks a branch. `Trees.call` mends both, and repeats it.
"""

import os
import sys
import zlib
from array import array
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from malachi_model.checker.search.cache import has_machine_code
from malachi_model.checker.search.compiled import graph_kernels, scout_kernels
from malachi_model.checker.search.compiled import tree_kernels as k
from malachi_model.checker.search.compiled.memory import HALF, WORD, Block
from malachi_model.checker.search.report import llvmlite_error

FIRST_SLOTS = 1 << 12
FULLEST = 0.6
"""The share of a table's slots that may be in use."""
FORMAT = 2
"""Raise it if the rows of a table change their meaning. An older checkpoint is then refused."""
STEP_REGISTERS = 0xFF
"""The most registers that one step may use."""
STACK_REGISTERS = 8 * STEP_REGISTERS
_INTERPRETED: dict[str, Any] = {**vars(scout_kernels), **vars(graph_kernels)}

Learn = Callable[[int, list[int], int], None]
"""Adds a trace to a step's tree. It gets the step, the halves of a register, and a free frame."""


def instruction(operation: int, register: int = 0, place: int = 0, number: int = 0) -> int:
    """Return an instruction as one word."""
    return operation | register << 8 | place << 16 | number << 32


class Table:
    """A hash table whose rows are numbered, and are in a file if it has a folder."""

    def __init__(self, key_words: int, row_words: int, folder: Path | None = None) -> None:
        self.row_words = row_words
        self._path = folder and folder / f"table-{os.getpid()}"
        self.header = Block(k.TABLE_WORDS)
        self.header.view[k.ROW_BYTES] = row_words * WORD
        self.header.view[k.KEY_WORDS] = key_words
        self.rows = Block(1, self._path)
        self.slots = Block(1)
        self.resize(FIRST_SLOTS, k.reindex)

    @property
    def count(self) -> int:
        """The number of the last row."""
        return self.header.view[k.COUNT]

    def row(self, number: int) -> list[int]:
        """Return the halves of a row."""
        start = number * self.row_words
        return self.rows.view[start : start + self.row_words].cast("B").cast("I").tolist()

    def resize(self, slots: int, reindex: Callable[[int], None]) -> None:
        """Give the table so many slots. Raises MemoryError, or OSError if the disk is full."""
        fields, room = self.header.view, int(slots * FULLEST)
        self.rows.ensure_size(room * self.row_words)
        fields[k.ROWS] = self.rows.address
        self.slots = Block(slots, self._path)
        self.slots.ensure_size(slots)
        fields[k.SLOTS], fields[k.MASK], fields[k.ROOM] = self.slots.address, slots - 1, room
        reindex(self.header.address)

    def grow(self, spread: Callable[[int], None]) -> None:
        """Double the slots, without reading the rows."""
        old = self.slots
        self.header.view[k.OLD_SLOTS] = old.address
        self.resize(2 * old.words, spread)

    def restore(self, rows: bytes, count: int, reindex: Callable[[int], None]) -> None:
        """Replace all rows."""
        self.rows.ensure_size(len(rows) // WORD)
        self.rows.view[: len(rows) // WORD] = memoryview(rows).cast("Q")
        self.header.view[k.COUNT] = count
        self.resize(max(FIRST_SLOTS, 1 << int(count / FULLEST + 2).bit_length()), reindex)


class Workspace:
    """The memory that a thread has for itself: its context, its registers and its caches."""

    def __init__(self, register_bytes: int) -> None:
        self._context = Block(k.CONTEXT_WORDS)
        self.address, self.fields = self._context.address, self._context.view
        self.stack = Block(STACK_REGISTERS * register_bytes // WORD)
        self._waiting = Block(k.MOST_WAITING * (k.ITS_WORDS + register_bytes // WORD))
        self._edits = Block(2 << k.EDIT_BITS)
        self._broken = Block(1)
        self._own = {
            k.MISSED_STATE: self.stack.address,  # the first register takes the state of a miss
            k.STACK: self.stack.address + register_bytes,
            k.STACK_END: self.stack.address
            + (STACK_REGISTERS - 2 * STEP_REGISTERS) * register_bytes,
            k.WAITING: self._waiting.address,
            k.EDITS: self._edits.address,
        }
        self._point_to_own()

    def _point_to_own(self) -> None:
        for field, address in self._own.items():
            self.fields[field] = address

    def copy_context(self, fields: memoryview) -> None:
        """Use the tables and settings of another thread, but note no violation there."""
        self.fields[:] = fields
        self._point_to_own()
        self._broken.ensure_size(fields[k.INVARIANTS_END])
        self.fields[k.BROKEN] = self._broken.address


class Trees:
    """The decision trees of a model, with the vectors and states that a search has found."""

    def __init__(self, variables: int, learn: Learn, folder: Path | None = None) -> None:
        """With a `folder`, the large tables are in files there."""
        self.kernels: Any = k
        """The loops: as Python at first, since compiling them takes a second."""
        self._learn, self._folder = learn, folder
        self.before_moving: Callable[[], None] | None = None
        """Halts the other threads, which must not see a table or an array move."""
        self._arrays: dict[int, Block] = {}
        vector_words = (variables + 1) // 2
        self.register_bytes = k.VECTOR_START + vector_words * WORD
        self.workspace = Workspace(self.register_bytes)
        self.fields = self.workspace.fields
        self.halves = self.workspace.stack.view.cast("B").cast("I")
        """All registers. A *frame* is the index of one's first half."""
        self.register_halves = self.register_bytes // HALF
        self.fields[k.REGISTER_BYTES] = self.register_bytes
        self.fields[k.VECTOR_WORDS] = vector_words
        self.fields[k.VARIABLES], self.fields[k.CODE_END] = variables, 1
        self.tables: dict[int, Table] = {}
        self.add_table(k.VECTORS, Table(vector_words, vector_words + k.NOTE_WORDS, folder))
        self.add_table(k.CELLS, Table(1, 2, folder))
        self.add_table(k.EDGES, Table(1, 0))
        self.passes = 0
        self.forget_states()
        self.misses: array[int] | None = None
        """For a checkpoint: each step and register that the search has had traced, in order."""
        self.checksum = FORMAT
        """That of all traces, if the misses are kept."""

    def add_table(self, field: int, table: Table) -> None:
        """Give the loops a table, whose address a field of the context then has."""
        self.tables[field] = table
        self.fields[field] = table.header.address

    def forget_states(self) -> None:
        """Empty the set of visited states. The trees stay."""
        self.passes += 1
        self.add_table(k.VISITS, Table(1, 3, self._folder))

    @property
    def is_compiled(self) -> bool:
        """Whether the loops run as machine code."""
        return self.kernels is not k

    def use_machine_code(self, warn: Callable[[str], None] | None, *, may_compile: bool) -> None:
        """Run the loops as machine code from now on. Raises NoMachineCodeError without LLVM."""
        if not (may_compile or "llvmlite" in sys.modules or has_machine_code()):
            return  # LLVM is slow to load, and would find nothing to run
        try:
            from malachi_model.checker.search.compiled import machinecode  # noqa: PLC0415 - slow to import
        except (ImportError, OSError) as error:
            raise llvmlite_error(error) from error
        if may_compile or machinecode.is_compiled(machinecode.TREES):
            self.kernels = machinecode.load_kernels(machinecode.TREES, warn)

    def words_at(self, field: int, words: int) -> memoryview:
        """Return the array whose address a field of the context has, with room for some words."""
        block = self._arrays.get(field)
        if block is None or block.words < words:
            self._halt_others()
            block = self._arrays.setdefault(field, block or Block(FIRST_SLOTS))
            block.ensure_size(words)
            self.fields[field] = block.address
        return block.view

    def put(self, field: int, words: Sequence[int]) -> None:
        """Write some words at the start of an array."""
        self.words_at(field, len(words))[: len(words)] = array("Q", words)

    def address_of(self, frame: int) -> int:
        """Return the address of a frame."""
        return self.workspace.stack.address + frame * HALF

    def register(self, frame: int) -> list[int]:
        """Return the halves of a register."""
        return self.halves[frame : frame + self.register_halves].tolist()

    def messages_in(self, mail: int) -> Iterator[int]:
        """Yield the messages of a mail."""
        while mail:
            message, mail, *_ = self.tables[k.CELLS].row(mail)
            yield message

    def call(self, kernel: str, arguments: dict[int, int], free: int = 0) -> int:
        """Run a loop with some fields of the context set, and return its status.

        A step that has to be traced meanwhile gets the frames from `free` on. By default, only the
        search's first register survives that.
        """
        fields = self.fields
        loop = getattr(self.kernels, kernel, None) or _INTERPRETED[kernel]
        while True:
            for field, value in arguments.items():
                fields[field] = value
            fields[k.STATUS] = 0
            loop(self.workspace.address)
            status = fields[k.STATUS]
            if status == k.MISSED:
                self._trace_step(fields[k.MISSED_STEP], self.register(0), free)
            elif status == k.FULL:
                self._make_room()
            else:
                return status

    def _trace_step(self, step: int, register: list[int], free: int) -> None:
        if self.misses is not None and not free:
            self.misses.extend((step, *register))
        self._learn(step, register, free or 2 * self.register_halves)

    def repeat_misses(self, misses: array[int]) -> int | None:
        """Trace a checkpoint's steps again. Return the checksum; None if an id is unknown."""
        size = 1 + self.register_halves
        try:
            for at in range(0, len(misses), size):
                self._trace_step(misses[at], misses[at + 1 : at + size].tolist(), 0)
        except IndexError:
            return None
        return self.checksum

    def note(self, words: Sequence[int]) -> None:
        """Add some words to the checksum."""
        if self.misses is not None:
            self.checksum = zlib.crc32(array("Q", words), self.checksum)

    def execute(self, word: int, frame: int, top: int) -> int:
        """Execute an instruction for a step that has the frames up to `top`; return its result."""
        places = {k.INSTRUCTION: word, k.FRAME: self.address_of(frame), k.TOP: self.address_of(top)}
        self.call("execute_instruction", places, top)
        return self.fields[k.RESULT]

    def add_trace(self, step: int, trace: Sequence[int]) -> int:
        """Add a trace to a step's tree, and return the leaf at which it ends."""
        self.put(k.TRACE, trace)
        self.words_at(k.CODE, self.fields[k.CODE_END] + 2 * len(trace) + 1)
        self.call("add_trace", {k.STEP: step, k.RESULT: 0})
        self.note(trace)
        return self.fields[k.RESULT]

    def is_marked(self, leaf: int) -> bool:
        """Return whether a loop has got to a leaf, other than within `TRY`."""
        return bool(self._arrays[k.CODE].view[leaf])

    def _halt_others(self) -> None:
        if self.before_moving is not None:
            self.before_moving()

    def _make_room(self) -> None:
        self._halt_others()
        for table in self.tables.values():
            if table.count + 1 >= table.header.view[k.ROOM]:
                table.grow(self.kernels.spread)

    def release_ram(self) -> None:
        """Free the RAM of the tables that are in files."""
        for table in self.tables.values():
            table.rows.release_ram()
            table.slots.release_ram()
