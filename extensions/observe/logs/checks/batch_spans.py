"""Finds acknowledged batches of one segment whose offsets overlap.

`adopt_offsets` logs only a batch's last offset. Its size is in an earlier `produce_plan`, but the
log does not say in which, because the primary may assign other offsets than the plan did.

So we use a lower bound. If batches of 2 and 5 records are in flight, an acknowledgement of offset 9
covers at least 8 and 9. The batch that is still in flight then also has at least 2 records.
"""

from bisect import bisect_left
from collections import Counter, deque
from collections.abc import Iterator
from operator import attrgetter

from malachi_model.extensions.observe.logs.checks.segment_facts import OffsetSpan
from malachi_model.extensions.observe.logs.formats.log_format import parse_segment_id
from malachi_model.spec.vocabulary import SegmentId

_END = attrgetter("end")


def planned_batches(reply: object) -> Iterator[tuple[SegmentId, int] | None]:
    """Yield the segment and size of each batch in a plan's reply, or None if that is not logged."""
    match reply:
        case {"ok": [_, [*dispatches]]}:
            for dispatch in dispatches:
                match dispatch:
                    case {"segment_id": segment, "count": int(count)} if count > 0:
                        yield parse_segment_id(segment, "reply.segment_id"), count
                    case _:
                        yield None
        case {"error": _}:
            pass
        case _:
            yield None


def take_least_size(in_flight: Counter[int]) -> int:
    """Return the least size that an answered batch may have, and remove one batch."""
    if not in_flight:
        return 1
    least, most = min(in_flight), max(in_flight)
    # Without the largest, the others stay lower bounds, whichever batch was really answered.
    in_flight -= Counter([most])
    return least


class AcknowledgedSpans:
    """The offsets of the most recently acknowledged batches, which do not overlap."""

    def __init__(self, most: int) -> None:
        self._most = most
        self._sorted: dict[SegmentId, list[OffsetSpan]] = {}
        self._by_age: deque[tuple[SegmentId, OffsetSpan]] = deque()

    def add(self, segment_id: SegmentId, new: OffsetSpan) -> OffsetSpan | None:
        """Remember a batch, or else return an earlier one that has some of its offsets."""
        spans = self._sorted.setdefault(segment_id, [])
        at = bisect_left(spans, new.start + 1, key=_END)
        if at < len(spans) and spans[at].start < new.end:
            return spans[at]
        spans.insert(at, new)
        self._by_age.append((segment_id, new))
        if len(self._by_age) > self._most:
            self._forget(*self._by_age.popleft())
        return None

    def _forget(self, segment_id: SegmentId, span: OffsetSpan) -> None:
        self._sorted[segment_id].remove(span)
        if not self._sorted[segment_id]:
            del self._sorted[segment_id]
