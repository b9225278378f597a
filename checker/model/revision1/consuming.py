"""A consume at a frontend of revision 1."""

from malachi_model.reference.target.consuming import _progress, _skip, read_at
from malachi_model.reference.target.jobs import Job, Wait
from malachi_model.reference.target.messages import Consume, Read, Result, Served
from malachi_model.reference.target.values import Log, Segment, Topic, owns
from malachi_model.spec.replies import NoSuchRange
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Cursor, Offset, Page


def proceed(job: Job, consume: Consume, view: Topic) -> Wait | Result:
    """Read at the cursor. At or beyond the end of any range, the page is an empty one."""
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
            read = Read(job.request, segment, cursor.offset, consume.max_records)
            return read_at(job, view, read)
        if source == consume.range_id:
            break
        cursor = Cursor(cursor.source + 1, Offset(0))
    return Page((), cursor, skips)


def deliver(job: Job, consume: Consume, served: Served) -> Wait | Result:
    """Make a page of the served records, or read on. The timeout does not begin again."""
    assert job.view is not None
    cursor, skips = _progress(job, consume)
    span = served.span
    source = served.segment_id.range_id
    block = job.view.metadata.ranges[consume.range_id]
    if span.start != cursor.offset or (*block.parents, consume.range_id)[cursor.source] != source:
        return Wait(job)
    records = tuple(
        replace(record, offset=Offset(span.start + place))
        for place, record in enumerate(span.records)
        if owns(block, record.key)
    )
    page = Page(records, Cursor(cursor.source, Offset(span.end)), skips)
    if records or not span.records:
        return page
    return proceed(replace(job, page=page), consume, job.view)


def _segment_at(log: Log, offset: int) -> Segment | None:
    """Return the segment that has an offset, or will have it. The offset has not expired."""
    for segment in log.segments:
        if segment.seal is None or offset < segment.seal.end:
            return segment
    return None
