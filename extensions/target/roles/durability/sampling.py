"""Chooses a bounded number of faults, so that each kind of fault gets its turn.

A log that is compacted once in 300 steps has thousands of crashes in the middle of an append, and
five in the middle of the compaction. A uniform sample would miss those five. So the faults are
grouped by what they look like, and the groups take turns.
"""

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from itertools import chain, islice, zip_longest

SERIAL = re.compile(r"[0-9a-f]*[0-9][0-9a-f]*")


@lru_cache(maxsize=1024)
def shape_of(path: str) -> str:
    """Return a path without its serial numbers and hashes, so that files of one kind are equal."""
    return SERIAL.sub("#", path)


def in_turns[Fault](groups: Iterable[Sequence[Fault]], most: int | None = None) -> list[Fault]:
    """Return the first fault of each group, then the second of each, and so on."""
    faults = (each for each in chain.from_iterable(zip_longest(*groups)) if each is not None)
    return list(islice(faults, most))
