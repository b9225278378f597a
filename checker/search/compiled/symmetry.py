"""Symmetry reduction in machine code: of all symmetric states, only the smallest is stored.

The plain Python search still verifies the symmetries, and computes the renamed values;
`search.symmetry` explains the method. This module copies those renamings into flat tables, so that
the compiled code can rename a packed state with one look-up for each state variable.

A value's *id* is its number among its variable's values.

A packed state holds these ids in bit fields, and the `BitLayout` has each field's word, shift and
width. A `Permutation` moves the value of variable `p` to the variable `variables[p]`, and changes
its id from `i` to `known[p][i]`. Its `sources` is the inverse of `variables`.

A `Block` is an array of 64-bit words in raw memory. The compiled loops (`k`, for kernels) get their
arguments in such an array, the `context`, at indices such as `k.OUT`. The search works in rounds,
and a round's *misses* are the states for which Python still has to run a rule.
"""

from collections.abc import Callable, Sequence

from malachi_model.checker.search.compiled import kernels as k
from malachi_model.checker.search.compiled import partitions
from malachi_model.checker.search.compiled.budget import RamBudget
from malachi_model.checker.search.compiled.layout import PRESENT, BitLayout
from malachi_model.checker.search.compiled.memory import WORD, Block
from malachi_model.checker.search.compiled.search import Compiled
from malachi_model.checker.search.symmetry import ClosedTables, Permutation, SymmetricSearch

FIELD = 7
"""The number of integers that describe how a symmetry renames one state variable."""


class CompiledSymmetricSearch(Compiled):
    """A compiled search that visits only one state of each symmetry class."""

    engine = "compiled, up to symmetry"

    def __init__(
        self,
        begun: SymmetricSearch,
        workers: int,
        warn: Callable[[str], None] | None,
        budget: RamBudget,
    ) -> None:
        self._closed = begun.closed
        """The tables of values and their renamings. The base class needs them for `_allocate`."""
        super().__init__(begun, workers, warn, budget)

    def _allocate(self, rows: int) -> None:
        """Allocate the visited set and the buffers, and build the symmetries' renaming tables."""
        super()._allocate(rows)
        self._renaming = RenamingTables(self._closed, self.layout)
        self._renaming.add_new_values()
        # Only compiled code uses these buffers. The attribute keeps their memory alive.
        self._second_buffers = [SecondBuffers(each, self.layout.words) for each in self.buffers]
        for each in self.buffers:
            self._renaming.attach(each.context)

    def _finish_round(self) -> None:
        """Extend the renaming tables with the new values, then finish the round as usual."""
        self._renaming.add_new_values()
        super()._finish_round()

    def _expand(self, context: int) -> None:
        """Generate successors, and replace each by its canonical form under the symmetries."""
        super()._expand(context)
        self.machine.canonicalise(context)

    def _expand_misses(self, context: int) -> None:
        """Generate the successors skipped at cache misses, and put them into canonical form."""
        super()._expand_misses(context)
        self.machine.canonicalise(context)

    def symmetric_states(self, row: Sequence[int]) -> list[list[int]]:
        """Return a packed state and all states that are symmetric to it."""
        layout = self.layout
        ids = layout.unpack_ids(range(len(layout.word)), row)
        return [layout.pack_state(image) for image in self._closed.symmetric_states(ids)]


class SecondBuffers:
    """One thread's second pair of successor buffers, used under symmetry reduction.

    They receive the canonical form of each successor. Either pair can hold all of the thread's
    successors.
    """

    def __init__(self, buffers: partitions.Buffers, words: int) -> None:
        """Allocate both pairs for states of `words` words, and enter them in a thread's context."""
        # A thread has one buffer for each half of the visited set, and a state's hash selects its
        # half. All canonical forms may fall into one half, so the first pair is replaced too, by
        # buffers with room for the successors of both halves.
        view, most = buffers.context.view, partitions.PARTITIONS * buffers.rows
        self.rows = [Block(most * words) for _ in range(2 * partitions.PARTITIONS)]
        self._image = Block(words)
        """Scratch space for one renamed state."""
        view[k.OUT], view[k.OUT + 1], view[k.CANONICAL], view[k.CANONICAL + 1] = (
            block.address for block in self.rows
        )
        view[k.IMAGE] = self._image.address


class RenamingTables:
    """The tables by which compiled code applies symmetries to packed states.

    For each permutation they map a value's id to the id of the renamed value, shifted to its bit
    field.
    """

    def __init__(self, tables: ClosedTables, layout: BitLayout) -> None:
        self._permutations, self._layout = tables.other_permutations, layout
        self._values = tables.values
        self._variables = range(len(tables.names))
        self._sizes = [1 << width for width in layout.width]
        """For each state variable, the size of its table: one entry for each id that can occur."""
        self._ids = [Block(sum(self._sizes)) for _ in self._permutations]
        """For each permutation, the tables of all state variables, one after another."""
        self._firsts = [sum(self._sizes[:variable]) for variable in self._variables]
        """For each state variable, the index at which its table begins in a block of `_ids`."""
        self._covered = [0] * len(self._variables)
        """For each state variable, how many of its values the renaming tables cover so far."""
        self._is_fixed = [True] * len(self._variables)
        """For each state variable, whether all permutations have left its values unchanged."""
        self._words = 1 + layout.words + FIELD * len(self._variables)
        """The number of words that describe one permutation (see `_pack_permutation`)."""
        self._packed = Block(len(self._permutations) * self._words)
        """The descriptions of all permutations, one after another."""

    def attach(self, context: Block) -> None:
        """Write the renaming tables' address and sizes into the arguments of a compiled loop."""
        view = context.view
        view[k.PERMUTATIONS], view[k.PERMUTATION_COUNT] = (
            self._packed.address,
            len(self._permutations),
        )
        view[k.PERMUTATION_WORDS] = self._words

    def add_new_values(self) -> None:
        """Extend the renaming tables with the values that were created since the last call."""
        counts, shift = [len(values) for values in self._values], self._layout.shift
        if counts == self._covered:
            return
        for permutation, table in zip(self._permutations, self._ids, strict=True):
            for variable, first_new_id in enumerate(self._covered):
                renamed_ids, target = permutation.known[variable], permutation.variables[variable]
                for old_id, new_id in enumerate(renamed_ids[first_new_id:], first_new_id):
                    table.view[self._firsts[variable] + old_id] = new_id << shift[target]
                    self._is_fixed[variable] &= (target, new_id) == (variable, old_id)
        # A new value may have changed `_is_fixed`, so describe the permutations again.
        for number, permutation in enumerate(self._permutations):
            self._packed.put(number * self._words, self._pack_permutation(permutation, number))
        self._covered = counts

    def _pack_permutation(self, permutation: Permutation, number: int) -> list[int]:
        """Encode the permutation with the index `number` as the integers that compiled code reads.

        They are the number of renamed fields, a mask of the bits that stay as they are, and `FIELD`
        integers for each renamed field.
        """
        layout, is_fixed = self._layout, self._is_fixed
        fields: list[int] = []
        for target, source in enumerate(permutation.sources):
            # A variable that no permutation changes needs no field: its bits are simply kept.
            if not is_fixed[source]:
                table_address = self._ids[number].address + WORD * self._firsts[source]
                [(source_word, source_shift, source_mask)] = layout.fields([source])
                target_word = layout.word[target]
                target_mask = layout.mask([target])[target_word]
                fields += [source_word, source_shift, source_mask, table_address]
                fields += [target_word, target_mask, layout.shift[target]]
        keep = layout.mask([variable for variable in self._variables if is_fixed[variable]])
        keep[0] |= PRESENT  # the bit that is set in every packed state
        return [len(fields) // FIELD, *keep, *fields]
