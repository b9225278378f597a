"""A consume at a frontend: one page of a range's stream.

The stream is what the range's ancestors hold for its keys, oldest first, and then its own records.
A cursor is an index into these sources and an offset there. A page comes from one segment.

Each consume fetches its own view. With a cached one, a primary that has missed its fence could say
"caught up" while the next segment has acknowledged records.
"""

from malachi_model.reference.target.jobs import Job, Wait, close, turn_to
from malachi_model.reference.target.messages import Consume, Read, Result, Send, Served
from malachi_model.reference.target.values import Log, Segment, Topic, owns
from malachi_model.spec.replies import NoSuchRange
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import (
    Count,
    Cursor,
    Offset,
    Origin,
    Page,
    RangeId,
    Skip,
    Source,
)


def proceed(job: Job, consume: Consume, view: Topic) -> Wait | Result:
    """[TGT-40] Move the cursor on to a segment that may have records for it, and read there."""
    block = view.metadata.ranges.get(consume.range_id)
    if block is None:
        return NoSuchRange()
    sources = (*block.parents, consume.range_id)
    cursor, skips = _progress(job, consume)
    while cursor.source < len(sources):
        source = sources[cursor.source]
        log = view.logs[source]
        if cursor.offset < log.start:
            skips = (*skips, _skip(consume, source, cursor.offset, log.start))
            cursor = Cursor(cursor.source, Offset(log.start))
        segment = _segment_at(log, cursor.offset)
        if segment is not None:
            job = replace(job, view=view, page=Page((), cursor, skips))
            return _read(job, consume, view, segment, cursor.offset)
        if source == consume.range_id:
            break
        cursor = Cursor(cursor.source + 1, Offset(0))
    return Page((), cursor, skips)


def _read(job: Job, consume: Consume, view: Topic, segment: Segment, offset: int) -> Wait:
    """[TGT-41] Ask those replicas that can serve a segment, or close a head that cannot be read."""
    read = Read(job.request, segment, offset, consume.max_records)
    if segment.seal is not None:
        # Any one replica may be dead, short or damaged. The first answer counts.
        return Wait(turn_to(job, segment), tuple(Send(d.broker, read) for d in segment.replicas))
    if segment.id == job.given_up or not view.is_active(segment.id.range_id):
        # A cursor never returns to an ancestor, so it cannot leave one whose end is not fixed. And
        # it cannot wait there: the other parent of a merge may have records.
        return close(job, segment)
    return Wait(turn_to(job, segment), (Send(segment.primary.broker, read),))


def deliver(job: Job, consume: Consume, served: Served) -> Wait | Result:
    """[TGT-42] Make a page of the served records, or read on if none is for this range."""
    assert job.view is not None
    cursor, skips = _progress(job, consume)
    span = served.span
    source = served.segment_id.range_id
    block = job.view.metadata.ranges[consume.range_id]
    if span.start != cursor.offset or (*block.parents, consume.range_id)[cursor.source] != source:
        # It answers an earlier read of this job, whose records the cursor has passed.
        return Wait(job)
    records = tuple(
        replace(record, offset=Offset(span.start + place))
        for place, record in enumerate(span.records)
        if owns(block, record.key)
    )
    page = Page(records, Cursor(cursor.source, Offset(span.end)), skips)
    if records or not span.records:
        return page
    # All were for the other half of a split. An empty page would tell the consumer to stop.
    return proceed(replace(job, page=page), consume, job.view)


def _progress(job: Job, consume: Consume) -> tuple[Cursor, tuple[Skip, ...]]:
    """Return how far a job has come: its cursor, and what that has skipped."""
    page = Page((), consume.cursor) if job.page is None else job.page
    cursor = page.cursor if isinstance(page.cursor, Cursor) else Cursor(0, Offset(0))
    return cursor, page.skips


def _segment_at(log: Log, offset: int) -> Segment | None:
    """Return the segment that has an offset, or will have it. The offset has not expired."""
    for segment in log.segments:
        if segment.seal is None or offset < segment.seal.end:
            return segment
    return None


def _skip(consume: Consume, source: RangeId, start: Offset, end: int) -> Skip:
    origin = Origin.CURSOR if isinstance(consume.cursor, Cursor) else Origin.START
    kind = Source.SELF if source == consume.range_id else Source.ANCESTOR
    return Skip(consume.range_id, source, start, Count(end - start), origin, kind)
