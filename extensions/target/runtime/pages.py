"""Limits the bytes of a page. Only a store's host can, because only it knows the records' sizes.

A shortened answer is the one that the store would have given to a read of fewer records.
"""

from bisect import bisect_right
from itertools import accumulate

from malachi_model.reference.producing import encoded_size
from malachi_model.reference.target.messages import Read, Served
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import RequestId
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import SegmentId

MOST_PAGE_BYTES = 2**20
LARGE_PAGE_BYTES = 2**16

PageId = tuple[RequestId, SegmentId, int]


class SentPages:
    """The large pages that a store has sent lately, and does not send again yet.

    A frontend repeats each open read at each tick. If the pages are merely slow, more of them would
    slow down all else. To the protocol, a repeat that is ignored is a lost message.
    """

    def __init__(self, ticks: int) -> None:
        self._ticks = ticks
        self._ticks_left: dict[PageId, int] = {}

    def add(self, served: Served) -> None:
        """Note a page that is being sent."""
        if served.span.size >= LARGE_PAGE_BYTES:
            self._ticks_left[served.request, served.segment_id, served.span.start] = self._ticks

    def has_answered(self, read: Read) -> bool:
        """Whether the page for a read is on its way."""
        return (read.request, read.segment.id, read.start) in self._ticks_left

    def tick(self) -> None:
        """Forget the old pages, which may have been lost."""
        self._ticks_left = {page: left - 1 for page, left in self._ticks_left.items() if left > 1}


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
