"""Describes the circumstances in which a function of a frontend is called, as a set of facts.

A mistake often asks about something that the correct code ignores, or takes one number for another.
It shows only where that thing is so, or where the two numbers differ. So the facts say what the
frontend holds of the range at hand, and how the numbers relate.
"""

from bisect import bisect_right
from collections.abc import Hashable, Iterator, Mapping
from functools import cache
from itertools import pairwise

from malachi_model.checker.json_codecs.wire_codecs import Memoized
from malachi_model.reference.controlplane import segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.vnodes import metadata_of
from malachi_model.spec.vocabulary import Cursor, Head, RangeId, Roll, Segment, SegmentId

Facts = Iterator[Hashable]
HELD = ("heads", "rolling", "fencing", "unrecovered", "guessed")
"""The fields of a frontend that hold something for some ranges."""
SIZES = (1, 2, 3, 5, 9)
"""Where each class of sizes begins, after that of 0."""
MAGNITUDES = (1, 10, 256, 2**16, 2**32)
"""Where each class of offsets and sequence numbers begins, after that of 0."""


def size_class(size: int) -> int:
    """Return the class of a number of items."""
    return bisect_right(SIZES, size)


def magnitude(number: int | None) -> int | None:
    """Return the class of an offset or a sequence number."""
    return None if number is None else bisect_right(MAGNITUDES, number)


def distance(left: object, right: object) -> Hashable:
    """Return how one value lies to another: from -2 (far below) to 2, for integers and ids.

    It also says where they lie on both sides of a power, at which a digit or a byte is added.
    """
    if isinstance(left, int) and isinstance(right, int):
        is_across = magnitude(left) != magnitude(right) and abs(left - right) < min(left, right)
        return max(-2, min(2, left - right)), magnitude(max(left, right)) if is_across else None
    if isinstance(left, RangeId | SegmentId | Cursor) and isinstance(right, type(left)):
        if left[0] == right[0]:
            return distance(left[1], right[1])
        return "another", distance(left[0], right[0]) if isinstance(left, Cursor) else None
    if left is None or right is None:
        return left is None, right is None
    is_prefix = isinstance(left, str) and isinstance(right, str) and left.startswith(right)
    return "same" if left == right else ("other", is_prefix)


def circumstances(arguments: Mapping[str, object]) -> tuple[frozenset[Hashable], ...]:
    """Return some sets of facts about a function's arguments, and the frontend among them."""
    front = arguments.get("front")
    if not isinstance(front, Frontend):
        return ()
    named = (_range_in(each) for each in reversed([*arguments.values()]))
    range_id = next(filter(None, named), None)
    ranges = sorted({*front.offsets, *front.rolling}) if range_id is None else [range_id]
    own = frozenset(_argument_facts(front, range_id, arguments))
    return own, facts_of_frontend(front), *(facts_of_range(front, _same(each)) for each in ranges)


@cache
def _same(range_id: RangeId) -> RangeId:
    """Return one object for equal ids, since facts are cached by identity."""
    return range_id


def _range_in(value: object) -> RangeId | None:
    """Return the range that an argument names, if any."""
    return value if isinstance(value, RangeId) else getattr(value, "range_id", None)


@Memoized
def facts_of_frontend(front: Frontend) -> frozenset[Hashable]:
    """Return the facts about a frontend as a whole."""
    options = front.options
    held = {name: getattr(front, name) for name in HELD}
    return frozenset(
        {
            *((name, min(len(ranges), 3)) for name, ranges in held.items()),
            *((name, "topics", len({it.topic for it in ranges})) for name, ranges in held.items()),
            ("journal", None if front.journal is None else size_class(len(front.journal))),
            ("vnodes", len(front.view.ring)),
            ("replicas", distance(options.replication_factor, len(options.brokers))),
            ("spread", options.spread_by, options.min_domains is None, options.placement_policy),
        }
    )


@Memoized
def facts_of_range(front: Frontend, range_id: RangeId) -> frozenset[Hashable]:
    """Return the facts about what a frontend holds of a range, and what its view lists of it."""
    return frozenset((*_listing_facts(front, range_id), *_held_facts(front, range_id)))


def _listed(front: Frontend, range_id: RangeId) -> dict[SegmentId, Segment]:
    return dict(segments_of(metadata_of(front.view, range_id.topic), range_id))


def _edge(segment: Segment) -> int:
    return segment.start_offset + (segment.length or 0)


def _listing_facts(front: Frontend, range_id: RangeId) -> Facts:
    """Yield the facts about a range and its segments in a frontend's view."""
    metadata = metadata_of(front.view, range_id.topic)
    block, topic = metadata.ranges.get(range_id), metadata.topics.get(range_id.topic)
    segments = [*_listed(front, range_id).values()]
    yield "range", block and block.state
    yield "policy", topic and topic.policy
    yield "ancestors", block and size_class(len(block.parents))
    yield "ancestors unrecovered", block and len(front.unrecovered & {*block.parents}) > 0
    yield "segments", size_class(len(segments))
    if segments:
        yield "first segment", min(segments[0].start_offset, 1), segments[0].length == 0
        yield "last segment", segments[-1].state, segments[-1].length == 0
        yield "gap", any(_edge(one) < other.start_offset for one, other in pairwise(segments))
        yield "empty segment", any(each.length == 0 for each in segments[:-1])


def _held_facts(front: Frontend, range_id: RangeId) -> Facts:
    """Yield the facts about a frontend's counter, sequence, head, roll and fence of a range."""
    listed, counter = _listed(front, range_id), front.offsets.get(range_id)
    head, roll = front.heads.get(range_id), front.rolling.get(range_id)
    fencing, sequence = front.fencing.get(range_id), front.sequences.get(range_id)
    last = max(listed, default=None)
    yield "end", range_id in front.unrecovered, range_id in front.guessed, counter is None
    for name in HELD:
        others = [each for each in getattr(front, name) if each != range_id]
        yield name, "before", min(sum(each < range_id for each in others), 2)
        yield name, "after", min(sum(each > range_id for each in others), 2)
        yield name, "same number", any(each.seq == range_id.seq for each in others)
    yield "counter", magnitude(counter)
    yield "counter to edge", distance(counter, last and _edge(listed[last]))
    yield "counter to head", distance(counter, head and head.start_offset)
    yield "sequence", magnitude(sequence)
    yield "sequence to listed", distance(sequence, last and last.seq + 1)
    yield "roll to head", distance(roll and roll.segment_id, head and head.id)
    yield "fence to roll", distance(fencing and fencing.segment_id, roll and roll.segment_id)
    if head is not None:
        segment = listed.get(head.id)
        yield "head", segment and segment.state, distance(head.id, last)
        yield "head moved", segment and segment.replica_set != head.replica_set
        yield "primary moved", segment and segment.replica_set[:1] != head.replica_set[:1]
        yield "head size", head.bytes > 0, head.bytes >= front.options.segment_max_bytes
    if roll is not None:
        segment = listed.get(roll.segment_id)
        yield "roll", segment and segment.state, distance(roll.segment_id, last)
        yield "roll sent", roll.fence_sent_at is None
        yield "roll moved", segment and roll.primary not in segment.replica_set[:1]


def _argument_facts(
    front: Frontend, range_id: RangeId | None, arguments: Mapping[str, object]
) -> Facts:
    """Yield how a function's numbers, lists and segments relate to what the frontend holds."""
    for name, value in arguments.items():
        if isinstance(value, Roll | Head | SegmentId):
            yield from ((name, each) for each in _segment_facts(front, value))
        elif isinstance(value, int):
            yield name, magnitude(value)
            if range_id is not None:
                head, listed = front.heads.get(range_id), [*_listed(front, range_id).values()]
                yield name, "to counter", distance(value, front.offsets.get(range_id))
                yield name, "to head", distance(value, head and head.start_offset)
                yield name, "to edge", distance(value, _edge(listed[-1]) if listed else None)
        elif type(value) is tuple:
            yield name, "items", size_class(len(value))


def _segment_facts(front: Frontend, value: Roll | Head | SegmentId) -> Facts:
    """Yield how a segment relates to the head, the roll, the fence and the view."""
    segment_id = value.segment_id if isinstance(value, Roll) else getattr(value, "id", value)
    assert isinstance(segment_id, SegmentId)
    range_id = segment_id.range_id
    head, roll = front.heads.get(range_id), front.rolling.get(range_id)
    fencing, listed = front.fencing.get(range_id), _listed(front, range_id)
    segment = listed.get(segment_id)
    yield "to head", distance(segment_id, head and head.id)
    yield "to roll", distance(segment_id, roll and roll.segment_id)
    yield "to fence", distance(segment_id, fencing and fencing.segment_id)
    yield "to listed", segment and segment.state, distance(segment_id, max(listed, default=None))
    yield "is empty", segment and segment.length == 0
