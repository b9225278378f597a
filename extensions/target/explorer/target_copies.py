"""Draws the copies of a segment. All get the same cells, so that they are aligned by offset."""

from collections.abc import Collection, Iterable, Iterator
from itertools import pairwise

from malachi_model.extensions.target.explorer.target_harms import Marks
from malachi_model.extensions.target.model.invariants.truth import (
    Truth,
    disk_name,
    request_name,
    segment_name,
)
from malachi_model.extensions.tools.explorer.views.picture import Box
from malachi_model.reference.target.messages import Status
from malachi_model.reference.target.store import Store
from malachi_model.reference.target.values import Disk, Segment

LOST = "disk lost"
MOST_CELLS = 5
"""In a longer segment, the records between two ends share a cell."""


def columns_of(
    truth: Truth, lost: Collection[Disk], marks: Marks, proposed: Iterable[Segment] = ()
) -> Iterator[Column]:
    """Yield a column for each segment that is listed or proposed, or that a disk still has."""
    for name in sorted(truth.listings):
        for segment in sorted(truth.segments_ever(name), key=lambda each: each.id):
            column = Column(truth, segment, lost, marks)
            statuses = {copy.status for copy in column.copies.values()}
            if column.is_listed or statuses - {Status.REMOVED}:
                yield column
    for head in {each.id: each for each in proposed}.values():
        # A vnode that has handed a topic over may still have a proposal for it.
        if head.id.seq >= truth.log(head.id.range_id).next_seq:
            yield Column(truth, head, lost, marks)


class Column:
    """One segment in the picture: its offsets, and what each store has of them."""

    def __init__(
        self, truth: Truth, segment: Segment, lost: Collection[Disk], marks: Marks
    ) -> None:
        self.segment = segment
        self.name = segment_name(segment.id)
        self.is_listed = truth.topic(segment.id.range_id.topic).segment(segment.id) is not None
        self.is_proposed = segment.id.seq >= truth.log(segment.id.range_id).next_seq
        self.copies = {
            store.disk: store.copies[segment.id]
            for store in truth.stores.values()
            if segment.id in store.copies and store.disk not in lost
        }
        self.lost = [disk for disk in segment.replicas if disk in lost]
        self.written = truth.written.get(segment.id)
        self.seal = None if segment.seal is None else segment.seal.end
        self.acknowledged = _acknowledged_end(truth, segment)
        self.owed = max(self.acknowledged, self.seal or 0)
        """The end of the records that consumers have to get."""
        # The offsets at which one cell ends and the next begins.
        ends = {segment.start, self.acknowledged, self.owed, self.seal or segment.start}
        ends |= {copy.span.end for copy in self.copies.values()}
        self.marks = {offset: mark for (at, offset), mark in marks.items() if at == segment.id}
        # The records that share a cell have the same mark.
        ends |= {
            end
            for offset in self.marks
            for end in (offset, offset + 1)
            if self.marks.get(end - 1) != self.marks.get(end)
        }
        if max(ends) - segment.start <= MOST_CELLS:
            ends |= set(range(segment.start, max(ends)))
        self.ends = sorted(ends)

    def ruler(self) -> Box:
        """Return the offsets, with the seal and the acknowledged end."""
        cells = [Box("offset", _offsets(start, end)) for start, end in pairwise(self.ends)]
        boxes = list(self._marked(cells, is_labelled=True))
        return Box(
            "copy", self.name, "" if self.is_listed or self.is_proposed else "expired", boxes
        )

    def copy_at(self, store: Store) -> Box:
        """Return what a store has of the segment."""
        copy, part = self.copies.get(store.disk), self._part_of(store)
        if not part:
            cells = [Box("blank") for _ in pairwise(self.ends)]
            return Box("gap", self.name, boxes=list(self._marked(cells)))
        fence = None
        if copy is not None and copy.status is Status.FENCED:
            fence = copy.span.end
        elif copy is not None and copy.status is not Status.OPEN:
            part += f", {copy.status.value}"
        cells = [self._cell(store, start, end) for start, end in pairwise(self.ends)]
        style = "" if self._is_replica(store) or self.is_proposed else "unlisted"
        boxes = list(self._marked(cells, fence))
        return Box("copy", self.name, part, boxes, style, self._lead_text(store))

    def _is_replica(self, store: Store) -> bool:
        return self.is_listed and store.disk in set(self.segment.replicas) - set(self.lost)

    def _part_of(self, store: Store) -> str:
        """Return the store's part in the segment, such as `primary`; empty if it has none."""
        segment = self.segment
        if self._is_replica(store):
            if segment.seal is not None:
                return "replica"
            return "primary" if store.disk == segment.primary else "follower"
        if self.is_proposed and store.disk in segment.replicas:
            return "proposed"
        if store.disk in self.copies:
            return "not listed"
        was_here = any(disk.broker == store.disk.broker for disk in self.lost)
        return LOST if was_here and self.is_listed else ""

    def _cell(self, store: Store, start: int, end: int) -> Box:
        """Draw what a store has from `start` up to `end`. A record is named by its request."""
        copy, offsets = self.copies.get(store.disk), _offsets(start, end)
        requests = () if copy is None else copy.span.between(start, end).requests
        if self._part_of(store) == LOST and end <= self.owed:
            return Box("record", offsets, "✗", style="lost")
        if not requests:
            is_missed = self._is_replica(store) and end <= self.owed
            return Box("record", offsets, "missing", style="missing") if is_missed else Box("blank")
        text = request_name(requests[0]) if len(requests) == 1 else f"{len(requests)} records"
        if self.written is not None and requests != self.written.between(start, end).requests:
            return Box("record", offsets, f"{text} ✗", style="harmed", note="wrong record")
        if start in self.marks:
            return Box("record", offsets, f"{text} ✗", style="harmed", note=self.marks[start])
        if self.seal is not None and start >= self.seal:
            return Box("record", offsets, text, style="beyond", note="cut off")
        return Box("record", offsets, f"{text} ✓" if end <= self.acknowledged else text)

    def _marked(
        self, cells: list[Box], fence: int | None = None, *, is_labelled: bool = False
    ) -> Iterator[Box]:
        """Yield the cells, with a mark at each end. Only the ruler names those of all copies."""
        for place, end in enumerate(self.ends):
            if end == self.acknowledged > self.segment.start:
                yield Box("acked", "acked", str(end)) if is_labelled else Box("acked")
            if end == self.seal:
                yield Box("edge", "seal", str(end)) if is_labelled else Box("edge")
            if end == fence:
                yield Box("latch", "fence", str(end))
            yield from cells[place : place + 1]

    def _lead_text(self, store: Store) -> str:
        """Say what a primary knows: which replies it holds back, and how far each replica is."""
        lead = store.leads.get(self.segment.id)
        if lead is None:
            return ""
        parts = [f"{request_name(it.answer.request)} waits" for it in lead.waiters]
        parts += [f"{disk_name(it)} holds below {lead.held[it]}" for it in sorted(lead.held)]
        return ", ".join(parts)


def _acknowledged_end(truth: Truth, segment: Segment) -> int:
    """Return the end of a segment's records that clients were told of."""
    # `promised` is that end for the whole range, so it is cut to this segment's offsets.
    range_id, written = segment.id.range_id, truth.written.get(segment.id)
    end = min(truth.promised.get(range_id, 0), segment.start if written is None else written.end)
    if segment.seal is not None and segment.id.seq + 1 < truth.log(range_id).next_seq:
        # The offsets above the seal belong to the next segment.
        end = min(end, segment.seal.end)
    return max(end, segment.start)


def _offsets(start: int, end: int) -> str:
    return str(start) if end == start + 1 else f"{start}-{end - 1}"
