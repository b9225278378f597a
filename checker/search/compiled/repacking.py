"""Converts packed states from one bit layout to another.

A search packs each state variable into as few bits as its values so far need. When a variable gets
a value that does not fit, all stored states have to move to a wider layout. For example, if a
variable grows from two bits to three, those behind it shift, and one may move to the next word.

The conversion is described as a list of bit fields to copy, which a compiled loop applies to each
state. That loop (in `k`, for kernels) gets its arguments in an array, the `context`.
"""

from collections.abc import Sequence

from malachi_model.checker.search.compiled import kernels as k
from malachi_model.checker.search.compiled.layout import BITS, BitLayout
from malachi_model.checker.search.compiled.machinecode import Kernels
from malachi_model.checker.search.compiled.memory import FULL_WORD, WORD, Block
from malachi_model.checker.search.compiled.partitions import Buffers, Partition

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
    variables = [
        (word, shift, (1 << width) - 1, new.word[variable], new.shift[variable])
        for variable, (word, shift, width) in enumerate(fields)
    ]
    extras = [(old.words + each, 0, FULL_WORD, new.words + each, 0) for each in range(extra_words)]
    # The first field is the top bit of the first word, which is set in every packed state.
    return [(0, BITS - 1, 1, 0, BITS - 1), *variables, *extras]


def fields_from_ids(new: BitLayout) -> list[Field]:
    """Return the bit fields to copy when unpacked states are packed into the layout `new`.

    An unpacked state has one 64-bit integer for each state variable, followed by a 1.
    """
    variables = [
        (variable, 0, FULL_WORD, word, new.shift[variable])
        for variable, word in enumerate(new.word)
    ]
    return [*variables, (len(variables), 0, 1, 0, BITS - 1)]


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
        batch_address = address + start * stride * WORD
        repacking.repack(
            machine, buffers.context, (batch_address, stride, batch_size), (copied.address, words)
        )
        buffers.clear()
        view[k.ROWS], view[k.FIRST], view[k.LAST] = copied.address, 0, batch_size
        machine.distribute(buffers.context.address)
        for number, partition in enumerate(partitions):
            partition.add_states(machine, buffers.successors_for(number))
    buffers.clear()
