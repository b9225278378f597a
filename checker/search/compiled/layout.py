"""The bit layout of a packed state (a row): which bits hold the value id of each part."""

from collections.abc import Sequence
from dataclasses import dataclass

from malachi_model.checker.search.compiled.kernels import ARRIVAL

PRESENT = 1 << 63
"""A bit that is set in the first word of every row, so that no row is all zeros."""
BITS = 64


Field = tuple[int, int, int]
"""A bit field of a row: the index of its word, its shift, and its mask."""


def ids_in(words: Sequence[int], fields: Sequence[Field]) -> tuple[int, ...]:
    """Extract the ids from the given bit fields of a row."""
    return tuple([(words[word] >> shift) & kept for word, shift, kept in fields])


@dataclass(frozen=True, slots=True)
class Layout:
    """The word, shift and bit width of each part's id in a packed row."""

    words: int
    word: tuple[int, ...]
    shift: tuple[int, ...]
    width: tuple[int, ...]

    def mask(self, parts: Sequence[int]) -> list[int]:
        """Return a row-sized mask in which the bits of the given parts are set."""
        words = [0] * self.words
        for part in parts:
            words[self.word[part]] |= ((1 << self.width[part]) - 1) << self.shift[part]
        return words

    def packed(self, parts: Sequence[int], ids: Sequence[int]) -> list[int]:
        """Pack the ids of the given parts into row words, with all other bits zero."""
        words, word, shift = [0] * self.words, self.word, self.shift
        for part, known in zip(parts, ids):  # noqa: B905 - of one length; hot
            words[word[part]] |= known << shift[part]
        return words

    def row(self, ids: Sequence[int]) -> list[int]:
        """Pack the ids of all parts of a state into a row."""
        words = self.packed(range(len(self.word)), ids)
        words[0] |= PRESENT
        return words

    def fields(self, parts: Sequence[int]) -> list[Field]:
        """Return the bit fields of the given parts, for `ids_in`."""
        return [(self.word[part], self.shift[part], (1 << self.width[part]) - 1) for part in parts]

    def ids(self, parts: Sequence[int], words: Sequence[int]) -> tuple[int, ...]:
        """Extract the ids of the given parts from a packed row."""
        return ids_in(words, self.fields(parts))

    def holds(self, counts: Sequence[int]) -> bool:
        """Return whether each part's bit field is wide enough for its number of distinct values."""
        return all(count <= 1 << width for count, width in zip(counts, self.width, strict=True))


def layout_for(
    counts: Sequence[int], before: Sequence[int] | None = None, least_words: int = 1
) -> Layout:
    """Return a bit layout for packed states, with room for `counts[i]` values of each part `i`.

    `before` has the counts at an earlier time. Spare bits go to the parts whose counts grew, the
    fastest first.
    """
    needs = [max(1, (count - 1).bit_length()) for count in counts]
    words = least_words
    while _placed(needs, words) is None:
        words += 1
    growth = [count / max(1, old) for count, old in zip(counts, before or counts, strict=True)]
    eager = sorted(range(len(counts)), key=lambda part: (-growth[part], -counts[part]))
    growing = [part for part in eager if growth[part] > 1 or counts[part] == 1]
    widths, placed = list(needs), _placed(needs, words)
    assert placed is not None, "so many words were tried"
    free = _room(words)
    for part, word in enumerate(placed):
        free[word] -= widths[part]
    for part in (*growing, *growing, *eager) * 2:
        if free[placed[part]]:
            free[placed[part]] -= 1
            widths[part] += 1
    return _laid_out(widths, placed, words)


def _room(words: int) -> list[int]:
    """Return how many bits of each word may hold ids."""
    return [ARRIVAL, *[BITS] * (words - 1)]


def _placed(widths: Sequence[int], words: int) -> list[int] | None:
    """Return for each part the word of a packed state that holds it; None if they do not fit.

    The widest part is placed first, each into the word with the most free bits.
    """
    free = _room(words)
    placed = [0] * len(widths)
    for part in sorted(range(len(widths)), key=lambda part: -widths[part]):
        word = max(range(words), key=lambda word: free[word])
        if free[word] < widths[part]:
            return None
        placed[part] = word
        free[word] -= widths[part]
    return placed


def _laid_out(widths: Sequence[int], placed: Sequence[int], words: int) -> Layout:
    shifts, taken = [], [0] * words
    for width, word in zip(widths, placed, strict=True):
        shifts.append(taken[word])
        taken[word] += width
    return Layout(words, tuple(placed), tuple(shifts), tuple(widths))
