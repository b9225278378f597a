"""Makes Python's garbage collector run rarely, for work that creates many lasting objects."""

import gc
from collections.abc import Iterator
from contextlib import contextmanager

ALLOCATIONS = 500_000
"""The number of allocations between garbage collections of the youngest generation."""


@contextmanager
def infrequent_gc() -> Iterator[None]:
    """Run the garbage collector rarely within the block, and freeze all existing objects.

    They stay frozen afterwards: scanning them once at the end would cost much of the gain.
    """
    before = gc.get_threshold()
    gc.freeze()
    gc.set_threshold(ALLOCATIONS, 50, 100)
    try:
        yield
    finally:
        gc.set_threshold(*before)
