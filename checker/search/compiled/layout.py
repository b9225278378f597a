"""The bit layout of a packed state: which bits hold each state variable.

The code calls a state variable a part, and a packed state a row. A variable's bits hold the id of
its value.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from malachi_model.checker.search.compiled.kernels import ARRIVAL

PRESENT = 1 << 63
"""A bit that is set in every packed state, so that no packed state is all zeros."""
BITS = 64


Field = tuple[int, int, int]
"""A bit field of a packed state: the index of its 64-bit word, its shift, and its mask."""


def ids_in_fields(words: Sequence[int], fields: Sequence[Field]) -> tuple[int, ...]:
    """Return the value ids that the given bit fields of a packed state hold."""
    return tuple([(words[word] >> shift) & kept for word, shift, kept in fields])


@dataclass(frozen=True, slots=True)
class BitLayout:
    """Says where a packed state stores each state variable: 64-bit word, shift and width."""

    words: int
    word: tuple[int, ...]
    shift: tuple[int, ...]
    width: tuple[int, ...]

    def mask(self, parts: Sequence[int]) -> list[int]:
        """Return a bit mask that selects the given state variables in a packed state."""
        words = [0] * self.words
        for part in parts:
            words[self.word[part]] |= ((1 << self.width[part]) - 1) << self.shift[part]
        return words

    def pack_ids(self, parts: Sequence[int], ids: Sequence[int]) -> list[int]:
        """Pack the value ids of some state variables into 64-bit words; other bits are zero."""
        words, word, shift = [0] * self.words, self.word, self.shift
        for part, known in zip(parts, ids):  # noqa: B905 - of one length; hot
            words[word[part]] |= known << shift[part]
        return words

    def pack_state(self, ids: Sequence[int]) -> list[int]:
        """Pack a whole state, given as one value id for each variable, into 64-bit words."""
        words = self.pack_ids(range(len(self.word)), ids)
        words[0] |= PRESENT
        return words

    def fields(self, parts: Sequence[int]) -> list[Field]:
        """Return the bit fields in which a packed state stores the given state variables."""
        return [(self.word[part], self.shift[part], (1 << self.width[part]) - 1) for part in parts]

    def unpack_ids(self, parts: Sequence[int], words: Sequence[int]) -> tuple[int, ...]:
        """Extract the value ids of the given state variables from a packed state."""
        return ids_in_fields(words, self.fields(parts))

    def has_room_for(self, counts: Sequence[int]) -> bool:
        """Return whether each state variable `i` has enough bits for `counts[i]` values."""
        return all(count <= 1 << width for count, width in zip(counts, self.width, strict=True))


def layout_for(
    counts: Sequence[int], before: Sequence[int] | None = None, least_words: int = 1
) -> BitLayout:
    """Return a bit layout with room for `counts[i]` values of each state variable `i`.

    `before` has the counts at an earlier time. Spare bits go to the variables whose counts grew,
    the fastest first.
    """
    needs = [max(1, (count - 1).bit_length()) for count in counts]
    words = least_words
    while _assign_words(needs, words) is None:
        words += 1
    growth = [count / max(1, old) for count, old in zip(counts, before or counts, strict=True)]
    eager = sorted(range(len(counts)), key=lambda part: (-growth[part], -counts[part]))
    growing = [part for part in eager if growth[part] > 1 or counts[part] == 1]
    widths, placed = list(needs), _assign_words(needs, words)
    assert placed is not None, "so many words were tried"
    free = _free_bits(words)
    for part, word in enumerate(placed):
        free[word] -= widths[part]
    for part in (*growing, *growing, *eager) * 2:
        if free[placed[part]]:
            free[placed[part]] -= 1
            widths[part] += 1
    return _build_layout(widths, placed, words)


def _free_bits(words: int) -> list[int]:
    """Return for each 64-bit word of a packed state how many bits are free for value ids."""
    return [ARRIVAL, *[BITS] * (words - 1)]


def _assign_words(widths: Sequence[int], words: int) -> list[int] | None:
    """Assign each state variable to a 64-bit word of a packed state; None if they do not fit.

    The widest variable is placed first. Each goes into the word with the most free bits.
    """
    free = _free_bits(words)
    placed = [0] * len(widths)
    for part in sorted(range(len(widths)), key=lambda part: -widths[part]):
        word = max(range(words), key=lambda word: free[word])
        if free[word] < widths[part]:
            return None
        placed[part] = word
        free[word] -= widths[part]
    return placed


def _build_layout(widths: Sequence[int], placed: Sequence[int], words: int) -> BitLayout:
    """Return the layout in which variable `i` has `widths[i]` bits in the word `placed[i]`."""
    shifts, taken = [], [0] * words
    for width, word in zip(widths, placed, strict=True):
        shifts.append(taken[word])
        taken[word] += width
    return BitLayout(words, tuple(placed), tuple(shifts), tuple(widths))
