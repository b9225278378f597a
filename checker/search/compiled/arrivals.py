"""Finds successors that need not be generated, because another order of steps reaches them.

Two steps commute if neither writes a part that the other reads or writes. Suppose that `t` was
first reached from `s` by step `a`, and that an earlier step `b` commutes with `a`. Then `t.b` is
also `s.b.a`, and `s.b` is in no later layer than `t`. There `a` is taken, or is skipped for a still
later step, which cannot go on for ever. So every state is found, in the same layer.

A skipped step is still looked up, checked and counted. Only its successor is not looked up in the
visited set.
"""

from collections.abc import Sequence

from malachi_model.checker.search.compiled.kernels import ARRIVALS
from malachi_model.checker.search.compiled.memory import FULL_WORD


def skipped_after(reads: Sequence[Sequence[int]], writes: Sequence[Sequence[int]]) -> list[int]:
    """Return for each step a 128-bit mask, as two words, that says when the step can be skipped.

    Bit n + 1 is set if the step need not be taken in a state that was first reached by step n,
    because the two commute. Bit 0 stands for an unknown step and bit 127 for all later steps
    together, so neither is ever set.
    """
    written = [sum(1 << part for part in set(parts)) for parts in writes]
    touched = [sum(1 << part for part in {*a, *b}) for a, b in zip(reads, writes, strict=True)]
    words: list[int] = []
    for step in range(len(reads)):
        bits = sum(
            1 << (later + 1)
            for later in range(step + 1, min(len(reads), ARRIVALS - 1))
            if not (written[step] & touched[later] or written[later] & touched[step])
        )
        words += bits & FULL_WORD, bits >> 64
    return words
