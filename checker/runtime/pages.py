"""Limits the bytes of a page. Only a store's host can, because only it knows the records' sizes.

A shortened answer is the one that the store would have given to a read of fewer records.
"""

from bisect import bisect_right
from itertools import accumulate

from malachi_model.reference.producing import encoded_size
from malachi_model.reference.target.messages import Read, Served
from malachi_model.reference.target.store import Store
from malachi_model.spec.values import replace

MOST_PAGE_BYTES = 2**20


def shortened(served: Served) -> Served:
    """Return the records that fit into a page. One stays, because none would mean "caught up"."""
    span = served.span
    count = bisect_right(list(accumulate(map(encoded_size, span.records))), MOST_PAGE_BYTES)
    return replace(served, span=span.between(span.start, span.start + max(1, count)))


def narrowed(read: Read, store: Store) -> Read:
    """Return a read of about a page, so that the store does not load a whole segment for it."""
    copy = store.copies.get(read.segment.id)
    if copy is None or copy.size <= MOST_PAGE_BYTES:
        return read
    count = MOST_PAGE_BYTES * len(copy.span.records) // copy.size
    return replace(read, max_records=min(read.max_records, max(1, count)))
