"""Partial views: the few segments of a topic that one request needs."""

from malachi_model.reference.target.messages import Fetch, Place
from malachi_model.reference.target.values import Log, Segment, Topic
from malachi_model.spec.maps import Map
from malachi_model.spec.values import replace


def fetched(topic: Topic, fetch: Fetch) -> Topic:
    """[TGT-21, TGT-57] Return the view that a `Fetch` asks for."""
    if fetch.segment_id is not None:
        return brief(topic, topic.segment(fetch.segment_id))
    if fetch.place is not None:
        return brief(topic, _segment_at(topic, fetch.place))
    return topic


def brief(topic: Topic, wanted: Segment | None = None) -> Topic:
    """[TGT-57] Return a view with one wanted segment, and the first and the last of each range.

    A consumer enters a range at its first segment. The last one shows where the log ends.
    """
    logs = Map((range_id, _shortened(log, wanted)) for range_id, log in topic.logs.items())
    return replace(topic, logs=logs)


def _shortened(log: Log, wanted: Segment | None) -> Log:
    if len(log.segments) <= 1:
        return log
    first, last = log.segments[0], log.segments[-1]
    shown: tuple[Segment, ...] = (first, last)
    if wanted is not None and first.id < wanted.id < last.id:
        shown = (first, wanted, last)
    # Without the count, a frontend would take a segment that is left out for an expired one.
    return replace(log, segments=shown, omitted=len(log.segments) - len(shown))


def _segment_at(topic: Topic, place: Place) -> Segment | None:
    if place.range_id not in topic.metadata.ranges:
        return None
    sources = topic.sources_of(place.range_id)
    if not 0 <= place.cursor.source < len(sources):
        return None
    return topic.logs[sources[place.cursor.source]].segment_at(place.cursor.offset)
