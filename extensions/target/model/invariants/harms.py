"""What an invariant returns when it is violated, and the phrases that such sentences share.

A harm is one sentence that says what has happened, with the names and the numbers. It has no full
stop, because reports put it into longer sentences, such as "After the last step, ...".
"""

from collections.abc import Iterable
from itertools import groupby
from typing import Self

from malachi_model.checker.support.wording import listed
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.vocabulary import Cursor, SegmentId

Subject = SegmentId | RequestId | None
MOST_STRETCHES = 4
"""How many stretches of consecutive offsets a sentence names."""


class Harm(str):  # noqa: SLOT000 - it has a field, and a subclass of str cannot have slots
    """The sentence of a violation, with the segment or the request that the sentence is about.

    It is a string because users write invariants too, and theirs return plain sentences.
    """

    subject: Subject

    def __new__(cls, sentence: str, subject: Subject = None) -> Self:
        """Return the sentence with its subject."""
        harm = super().__new__(cls, sentence)
        harm.subject = subject
        return harm


def subject_of(harm: str) -> Subject:
    """Return the segment or the request that a harm is about. A plain sentence has neither."""
    return harm.subject if isinstance(harm, Harm) else None


def offsets_text(start: int, end: int) -> str:
    """Name the offsets from `start` up to `end`: `offset 3`, or `offsets 3 to 5`."""
    if end <= start:
        return "no records"
    return f"offset {start}" if end == start + 1 else f"offsets {start} to {end - 1}"


def scattered_offsets_text(offsets: Iterable[int]) -> str:
    """Name some offsets, which may have gaps: `offset 0 and offsets 2 to 4`."""
    stretches = []
    # Consecutive offsets all have the same distance from their index.
    for _, pairs in groupby(enumerate(offsets), lambda pair: pair[1] - pair[0]):
        stretch = [offset for _, offset in pairs]
        stretches.append(offsets_text(stretch[0], stretch[-1] + 1))
    if len(stretches) > MOST_STRETCHES:
        stretches[MOST_STRETCHES:] = ["others"]
    return listed(stretches)


def cursor_text(cursor: Cursor | str) -> str:
    """Return a cursor as `(source 0, offset 7)`, or as `the start`."""
    if isinstance(cursor, Cursor):
        return f"(source {cursor.source}, offset {cursor.offset})"
    return "the start"
