"""The marks that a harmed record gets in a picture, and the sentences that name such records."""

from collections.abc import Iterable
from enum import StrEnum


class Mark(StrEnum):
    """What has happened to a record, the worst first. The value is written on the record."""

    LOST = "lost"
    EXPOSED = "too few copies"
    TAKEN_BACK = "read, then lost"
    OFFSET_REUSED = "same offset"
    MISPLACED = "misplaced"
    SKIPPED = "skipped"
    UNREAD = "not delivered"
    DUPLICATE = "duplicate"
    REORDERED = "out of order"


def worst(marks: Iterable[Mark]) -> Mark | None:
    """Return the worst of some marks, or None if there are none."""
    return min(marks, key=list(Mark).index, default=None)


def records_named(names: Iterable[str]) -> str:
    """Return `record a0`, or `records a0 and b0`."""
    *earlier, last = dict.fromkeys(names)
    return f"records {', '.join(earlier)} and {last}" if earlier else f"record {last}"


def loss_sentence(names: Iterable[str]) -> str:
    """Return the sentence that tells of the loss of some acknowledged records."""
    names = list(dict.fromkeys(names))
    return f"The acknowledged {records_named(names)} {'were' if names[1:] else 'was'} lost."


def as_sentence(phrase: str) -> str:
    """Return a phrase with a full stop, and with a capital unless it begins with a name: b1, t."""
    first_word = phrase.partition(" ")[0]
    is_name = not first_word.isalpha() or (len(first_word) == 1 and first_word != "a")
    start = phrase[:1] if is_name else phrase[:1].upper()
    return f"{start}{phrase[1:].removesuffix('.')}."
