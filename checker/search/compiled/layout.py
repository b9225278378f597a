"""The bit layout of a packed state: which bits hold each state variable.

The code calls a packed state a row. Each distinct value of a variable has a small number, its id,
and the variable's bits hold that id. For example, variables with 4 and 7 values need 2 and 3 bits,
and the ids 1 and 5 are packed as 0b101_01.

The search finds new values as it runs. When an id no longer fits, all states are repacked in a
wider layout. That is slow, so spare bits go to the variables that are most likely to grow.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from malachi_model.checker.search.compiled.kernels import ARRIVAL

PRESENT = 1 << 63
"""A bit that is set in every packed state, so that no packed state is all zeros."""
BITS = 64
"""The number of bits in a word."""


Field = tuple[int, int, int]
"""A bit field of a packed state: the index of its 64-bit word, its shift, and its mask."""


def ids_in_fields(words: Sequence[int], fields: Sequence[Field]) -> tuple[int, ...]:
    """Return the value ids that the given bit fields of a packed state hold."""
    return tuple([(words[word] >> shift) & mask for word, shift, mask in fields])


@dataclass(frozen=True, slots=True)
class BitLayout:
    """Says where a packed state stores each state variable: 64-bit word, shift and width."""

    words: int
    """The number of 64-bit words in a packed state."""
    word: tuple[int, ...]
    """For each state variable, the index of the word that holds it."""
    shift: tuple[int, ...]
    width: tuple[int, ...]

    def mask(self, variables: Sequence[int]) -> list[int]:
        """Return a bit mask that selects the given state variables in a packed state."""
        words = [0] * self.words
        for variable in variables:
            words[self.word[variable]] |= ((1 << self.width[variable]) - 1) << self.shift[variable]
        return words

    def pack_ids(self, variables: Sequence[int], ids: Sequence[int]) -> list[int]:
        """Pack the value ids of some state variables into 64-bit words; other bits are zero."""
        words, word, shift = [0] * self.words, self.word, self.shift
        for variable, value_id in zip(variables, ids):  # noqa: B905 - of one length; hot
            words[word[variable]] |= value_id << shift[variable]
        return words

    def pack_state(self, ids: Sequence[int]) -> list[int]:
        """Pack a whole state, given as one value id for each variable, into 64-bit words."""
        words = self.pack_ids(range(len(self.word)), ids)
        words[0] |= PRESENT
        return words

    def fields(self, variables: Sequence[int]) -> list[Field]:
        """Return the bit fields in which a packed state stores the given state variables."""
        return [
            (self.word[variable], self.shift[variable], (1 << self.width[variable]) - 1)
            for variable in variables
        ]

    def unpack_ids(self, variables: Sequence[int], words: Sequence[int]) -> tuple[int, ...]:
        """Extract the value ids of the given state variables from a packed state."""
        return ids_in_fields(words, self.fields(variables))

    def has_room_for(self, counts: Sequence[int]) -> bool:
        """Return whether each state variable `i` has enough bits for `counts[i]` values."""
        return all(count <= 1 << width for count, width in zip(counts, self.width, strict=True))


def layout_for(
    counts: Sequence[int], before: Sequence[int] | None = None, least_words: int = 1
) -> BitLayout:
    """Return a bit layout with room for `counts[i]` values of each state variable `i`.

    The layout has at least `least_words` words. `before` has the counts at an earlier time. Spare
    bits go to the variables whose counts grew, the fastest first.
    """
    needed_widths = [max(1, (count - 1).bit_length()) for count in counts]
    words = least_words
    while _assign_words(needed_widths, words) is None:
        words += 1
    growth = [count / max(1, old) for count, old in zip(counts, before or counts, strict=True)]
    by_growth = sorted(
        range(len(counts)), key=lambda variable: (-growth[variable], -counts[variable])
    )
    # A variable that has only its initial value may not have begun to change yet.
    growing = [variable for variable in by_growth if growth[variable] > 1 or counts[variable] == 1]
    widths, word_of = list(needed_widths), _assign_words(needed_widths, words)
    assert word_of is not None, "the loop above found that the variables fit"
    free = _free_bits(words)
    for variable, word in enumerate(word_of):
        free[word] -= widths[variable]
    # Hand out the spare bits one at a time: up to six for a growing variable, and two for others.
    for variable in (*growing, *growing, *by_growth) * 2:
        if free[word_of[variable]]:
            free[word_of[variable]] -= 1
            widths[variable] += 1
    return _build_layout(widths, word_of, words)


def _free_bits(words: int) -> list[int]:
    """Return for each 64-bit word of a packed state how many bits are free for value ids."""
    # In the first word, only the bits below position ARRIVAL are free. The higher ones hold the
    # step that first reached the state, and PRESENT.
    return [ARRIVAL, *[BITS] * (words - 1)]


def _assign_words(widths: Sequence[int], words: int) -> list[int] | None:
    """Assign each state variable to a 64-bit word of a packed state; None if they do not fit.

    The widest variable is placed first. Each goes into the word with the most free bits.
    """
    free = _free_bits(words)
    placed = [0] * len(widths)
    for variable in sorted(range(len(widths)), key=lambda variable: -widths[variable]):
        word = max(range(words), key=lambda word: free[word])
        if free[word] < widths[variable]:
            return None
        placed[variable] = word
        free[word] -= widths[variable]
    return placed


def _build_layout(widths: Sequence[int], placed: Sequence[int], words: int) -> BitLayout:
    """Return the layout in which variable `i` has `widths[i]` bits in the word `placed[i]`."""
    shifts, taken = [], [0] * words
    for width, word in zip(widths, placed, strict=True):
        shifts.append(taken[word])
        taken[word] += width
    return BitLayout(words, tuple(placed), tuple(shifts), tuple(widths))
