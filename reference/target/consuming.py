"""A consume at a frontend: one page of a range's stream.

The stream is what the range's ancestors hold for its keys, oldest first, and then its own records.
A cursor is an index into these sources and an offset there. A page comes from one segment.

Each consume fetches its own view. With a cached one, a primary that has missed its fence could say
"caught up" while the next segment has acknowledged records.
"""

from malachi_model.reference.target.jobs import Job, Wait, close, turn_to
from malachi_model.reference.target.messages import (
    Consume,
    Fetch,
    LastPage,
    Place,
    Read,
    Result,
    Send,
    Served,
    Successor,
)
from malachi_model.reference.target.values import Topic, owns
from malachi_model.spec.replies import InvalidArgument, NoSuchRange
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

BEYOND_THE_END = InvalidArgument("cursor", "lies beyond the end of the range")


def ask(job: Job, consume: Consume) -> Wait:
    """[TGT-37] Ask the vnode for a view that shows the segment at the job's cursor."""
    cursor, _ = _progress(job, consume)
    place = Place(consume.range_id, cursor)
    return Wait(job, to_vnode=Fetch(job.request, consume.range_id.topic, place=place))


def proceed(job: Job, consume: Consume, view: Topic) -> Wait | Result:
    """[TGT-40] Move the cursor on to a segment that may have records for it, and read there."""
    if consume.range_id not in view.metadata.ranges:
        return NoSuchRange()
    sources = view.sources_of(consume.range_id)
    cursor, skips = _progress(job, consume)
    if is_beyond_end(view, consume.range_id, cursor):
        return refuse(job, consume)
    for index in range(cursor.source, len(sources)):
        log = view.logs[sources[index]]
        if index > cursor.source:
            cursor = Cursor(index, Offset(0))
        if cursor.offset < log.start:
            skips = (*skips, _skip(consume, sources[index], cursor.offset, log.start))
            cursor = Cursor(index, Offset(log.start))
        job = replace(job, view=view, page=Page((), cursor, skips))
        segment = log.segment_at(cursor.offset)
        if segment is not None:
            return read_at(
                job, view, Read(job.request, segment, cursor.offset, consume.max_records)
            )
        if cursor.offset < log.edge:
            # The view leaves that segment out. To go on would pass its records in silence.
            return ask(replace(job, segment=None), consume)
    if view.is_active(consume.range_id):
        return Page((), cursor, skips)
    return LastPage((), cursor, skips, successors(view, consume.range_id))


def is_beyond_end(view: Topic, range_id: RangeId, cursor: Cursor) -> bool:
    """[TGT-62] Whether a view shows that a cursor would pass records that are yet to come.

    Where a head ends, only its primary knows.
    """
    sources = view.sources_of(range_id)
    if cursor.source >= len(sources):
        return True
    log = view.logs[sources[cursor.source]]
    return log.head is None and cursor.offset > log.edge


def refuse(job: Job, consume: Consume) -> Wait | Result:
    """[TGT-62] Refuse a cursor that seems to lie beyond the end, if it is still the client's."""
    cursor, _ = _progress(job, consume)
    if cursor != consume.cursor:
        # The job has moved it by a newer view, which has overtaken the one that denies it.
        return ask(replace(job, segment=None), consume)
    return BEYOND_THE_END


def successors(view: Topic, retired: RangeId) -> tuple[Successor, ...]:
    """[TGT-63] Return the ranges that a split or a merge has made of a range."""
    ranges = view.metadata.ranges
    found = []
    for range_id in sorted(ranges):
        ancestors = ranges[range_id].parents
        older = {each for ancestor in ancestors for each in ranges[ancestor].parents}
        made_of = tuple(ancestor for ancestor in ancestors if ancestor not in older)
        if retired in made_of:
            found.append(Successor(range_id, Cursor(len(ancestors), Offset(0)), made_of))
    return tuple(found)


def read_at(job: Job, view: Topic, read: Read) -> Wait:
    """[TGT-41] Ask the replicas that can serve a segment, or close one that cannot be read."""
    segment = read.segment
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
    # The ticks begin again, or a long run of them would time out each try at the same place.
    return proceed(replace(job, page=page, ticks=0), consume, job.view)


def _progress(job: Job, consume: Consume) -> tuple[Cursor, tuple[Skip, ...]]:
    """Return how far a job has come: its cursor, and what that has skipped."""
    page = Page((), consume.cursor) if job.page is None else job.page
    cursor = page.cursor if isinstance(page.cursor, Cursor) else Cursor(0, Offset(0))
    return cursor, page.skips


def _skip(consume: Consume, source: RangeId, start: Offset, end: int) -> Skip:
    origin = Origin.CURSOR if isinstance(consume.cursor, Cursor) else Origin.START
    kind = Source.SELF if source == consume.range_id else Source.ANCESTOR
    return Skip(consume.range_id, source, start, Count(end - start), origin, kind)
