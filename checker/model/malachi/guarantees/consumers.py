"""Judges the pages that consumers get.

A record is *promised* once it was acknowledged or delivered, and *due* at a frontend that has heard
enough to have to deliver it. A *skip* is a page's report of offsets that it has passed over.
"""

from collections.abc import Iterable, Iterator

from malachi_model.checker.model.malachi.guarantees import facts
from malachi_model.checker.model.malachi.guarantees.excuses import NO_END, may_fail
from malachi_model.checker.model.malachi.guarantees.notes import Bookmark
from malachi_model.checker.model.malachi.guarantees.observation import DUPLICATE, Observation
from malachi_model.spec.answers import Consumed, Ending, Stream, Written
from malachi_model.spec.replies import MetadataUnavailable
from malachi_model.spec.values import replace
from malachi_model.spec.vocabulary import Count, Offset, RangeId, Record, Skip


def on_consuming(observer: Observation, fact: facts.Consuming) -> None:
    """Record a consumer's pages. If `fact.is_judged`, pass its records to the invariants."""
    streams = tuple(extend_stream(observer, fact, each) for each in fact.ranges)
    if not fact.is_judged:
        return
    history = observer.history
    due, written, expired, promised = (
        records.difference([each for each in records if each.range_id.topic != fact.topic])
        for records in (observer.exposure.due, history.written, history.expired, history.promised)
    )
    given = {record.value for each in streams for record in each.records}
    missing = sorted(each.value.decode() for each in due - expired if each.value not in given)
    if missing and all(each.ended == "caught up" for each in streams):
        observer.phrases.append(f"not delivered: {' '.join(missing)}")
    if not fact.has_ancestors:
        active = {each.range_id for each in streams}
        due = frozenset(each for each in due if each.range_id in active)
        promised = frozenset(each for each in promised if each.range_id in active)
    longest = max((len(page.records) for each in fact.ranges for page in each.pages), default=0)
    observer.answer(
        Consumed(
            streams,
            due,
            written,
            expired,
            history.order,
            fact.budget,
            longest,
            promised,
            deleted_records(observer, fact),
            history.acknowledged,
        ),
        fact.topic,
    )


def on_redirected_for_ever(observer: Observation, fact: facts.RedirectedForEver) -> None:
    """Count an endless redirect as a failed read, unless one of its frontends has an excuse."""
    if any(may_fail(observer, name) for name in fact.circle):
        return
    path = " to ".join((*fact.circle, fact.circle[0]))
    observer.phrases.append(f"r{fact.range_id.seq} is redirected for ever, from {path}")
    stream = Stream(fact.range_id, positions=range(0), records=(), skips=(), ended="error")
    none = frozenset[Written]()
    observer.answer(
        Consumed((stream,), none, none, none, order=frozenset(), budget=0, longest_page=0),
        fact.range_id.topic,
    )


def extend_stream(observer: Observation, fact: facts.Consuming, got: facts.Pages) -> Stream:
    """Add new pages to what a consumer has got from a range, and return the whole stream."""
    key = (fact.consumer, got.range_id)
    mark = observer.history.bookmarks.get(key, Bookmark())
    records = [one for page in got.pages for one in page.records]
    new = tuple(mark_duplicates(observer, records, mark)) if records else ()
    skips = tuple(clip_skips(observer, [one for page in got.pages for one in page.skips]))
    cursor = got.pages[-1].cursor if got.pages else mark.cursor
    mark = Bookmark(cursor, mark.records + new, mark.skips + skips)
    if fact.consumer:
        observer.update(bookmarks=observer.history.bookmarks.set(key, mark))
    if new:
        observer.mark_promised({each.value for each in new})
    is_paused = got.is_elsewhere or (fact.is_once and new)
    ended: Ending = "error" if got.error else "paused" if is_paused else "caught up"
    has_no_end = got.error == MetadataUnavailable.name and any(
        NO_END.applies(observer, observer.name, each) for each in got.sources
    )
    return Stream(
        got.range_id,
        got.positions,
        mark.records,
        mark.skips if fact.has_skips else None,
        "never" if got.is_endless else ended,
        may_fail(observer) or has_no_end,
    )


def deleted_records(observer: Observation, fact: facts.Consuming) -> frozenset[Written]:
    """Return the records of deleted topics in the ranges read, except in ranges reused since."""
    history = observer.history
    if not history.deleted:
        return history.deleted
    read = {source for each in fact.ranges for source in each.sources}
    read -= {each.range_id for each in history.written} - fact.unlisted
    return frozenset(each for each in history.deleted if each.range_id in read)


def mark_duplicates(
    observer: Observation, records: Iterable[Record], mark: Bookmark
) -> Iterator[Record]:
    """Yield the records, marking those that the network duplicated so that they count as new."""
    # The history has a duplicate under its value plus the suffix `DUPLICATE`. Each excuses one
    # delivery at its offset, unless the consumer's earlier records (`mark`) already include it.
    written = observer.history.written | observer.history.deleted
    duplicates = {(one.value, one.offset) for one in written if one.value.endswith(DUPLICATE)}
    if duplicates:
        duplicates -= {(each.value, each.offset) for each in mark.records}
    for record in records:
        if duplicates and (place := (record.value + DUPLICATE, record.offset)) in duplicates:
            duplicates.remove(place)
            yield replace(record, value=place[0])
        else:
            yield record


def clip_skips(observer: Observation, skips: Iterable[Skip]) -> Iterator[Skip]:
    """Yield the skips without the offsets below a range's first, which never held a record."""
    for skip in skips:
        below = _first_offset(observer, skip.source_range_id) - skip.from_offset
        if below <= 0 or skip.offsets is None:
            yield skip
        elif skip.offsets > below:
            start, left = Offset(skip.from_offset + below), Count(skip.offsets - below)
            yield replace(skip, from_offset=start, offsets=left)


def _first_offset(observer: Observation, range_id: RangeId) -> int:
    """Return where a range begins. After a known bug, it may have begun again further down."""
    first = observer.history.first_offsets.get(range_id)
    if first is None:
        return 0
    return min([first, *(it.offset for it in observer.history.written if it.range_id == range_id)])


def on_began(observer: Observation, fact: facts.Began) -> None:
    """Record where a range begins."""
    observer.update(first_offsets=observer.history.first_offsets.set(fact.range_id, fact.offset))


def on_fetched(observer: Observation, _: facts.Fetched) -> None:
    """Ignore a read at one offset: no invariant of harm checks it."""
