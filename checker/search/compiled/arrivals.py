"""Finds successors that need not be generated, because another order of steps reaches them.

This is a simple form of *sleep sets*: it saves transitions, but leaves out no state.

Two steps commute if neither writes a state variable that the other reads or writes. Suppose that
state `t` was first reached from `s` by step `a`, and that a step `b` with a lower number commutes
with `a`. Then taking `b` from `t` gives the same state as taking `b` and then `a` from `s`. The
state after `b` from `s` is no deeper than `t`. From there, `a` is either taken, or skipped in
favour of a step with a still higher number, which cannot go on for ever. So every state is found,
and at the same depth.

For example, step 0 increments x and step 1 increments y. The state (x=0, y=1) was reached by step
1, so step 0 is skipped there. Its successor (1, 1) is still found, by step 1 from (1, 0).

A skipped step is still looked up, checked and counted. Only its successor is not looked up in the
visited set.
"""

from collections.abc import Sequence

from malachi_model.checker.search.compiled.kernels import ARRIVALS
from malachi_model.checker.search.compiled.memory import FULL_WORD


def skip_masks(reads: Sequence[Sequence[int]], writes: Sequence[Sequence[int]]) -> list[int]:
    """Return for each step a 128-bit mask that says after which steps it can be skipped.

    `reads` and `writes` have, for each step, the indices of the state variables that it uses. The
    result has two 64-bit integers for each step: the low half of its mask, and then the high half.

    Bit n + 1 is set if the step need not be taken in a state that was first reached by step n,
    because the two commute. Bit 0 means an unknown step, and bit 127 (`ARRIVALS`) means any step
    whose number is too high to have its own bit, so neither is ever set.
    """
    written = [sum(1 << variable for variable in set(variables)) for variables in writes]
    touched = [
        sum(1 << variable for variable in {*read, *write})
        for read, write in zip(reads, writes, strict=True)
    ]
    words: list[int] = []
    for step in range(len(reads)):
        bits = sum(
            1 << (later + 1)
            for later in range(step + 1, min(len(reads), ARRIVALS - 1))
            if not (written[step] & touched[later] or written[later] & touched[step])
        )
        words += bits & FULL_WORD, bits >> 64
    return words
