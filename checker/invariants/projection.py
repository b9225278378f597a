"""Converts frontends, views and logs to the types of `spec.truth`, which invariants take."""

from collections.abc import Callable, Hashable, Mapping
from typing import TYPE_CHECKING

from malachi_model.checker.versions.patching import register_cache
from malachi_model.reference.calling import PendingRead
from malachi_model.reference.controlplane import ranges_of, segments_of
from malachi_model.reference.frontend import Frontend
from malachi_model.reference.store import Log
from malachi_model.reference.vnodes import View, metadata_of, route, topic_of
from malachi_model.spec import truth
from malachi_model.spec.commands import Command
from malachi_model.spec.maps import Map
from malachi_model.spec.vocabulary import PolicyName, Range, RangeId, State, TopicName, TopicPolicy

_CACHE_IGNORES = ("id",)  # it is the key of a memo

MOST_KEPT = 1 << 16


class IdentityCached[**Given, Answer]:
    """Caches a function of immutable values by the identity of its first argument.

    Hashing a frontend costs more than most of these functions, and a search passes the same
    objects again and again.
    """

    def __init__(self, function: Callable[Given, Answer]) -> None:
        self.__wrapped__ = function
        self._known: dict[Hashable, tuple[object, Answer]] = {}
        """The cached results.

        Each keeps its first argument alive, so that its `id` is not reused.
        """
        register_cache(self)

    def _call_cached(self, first: object, *rest: Hashable) -> Answer:
        key = (id(first), rest) if rest else id(first)
        known = self._known.get(key)
        if known is not None:
            return known[1]
        if len(self._known) >= MOST_KEPT:
            self._known.clear()
        answer = self.__wrapped__(first, *rest)  # type: ignore[call-arg,arg-type] # callers pass no keyword arguments
        self._known[key] = first, answer
        return answer

    if TYPE_CHECKING:

        def __call__(self, *values: Given.args, **_: Given.kwargs) -> Answer:
            """Call the wrapped function, or return its cached result."""

    else:
        __call__ = _call_cached

    def cache_clear(self) -> None:
        """Empty the cache of results."""
        self._known.clear()


@IdentityCached
def topics_in(view: View) -> tuple[TopicName, ...]:
    """Return the topics that a view lists, sorted."""
    return tuple(sorted({topic for shard in view.vnodes.values() for topic in shard.topics}))


@IdentityCached
def blocks_in(view: View, topic: TopicName) -> truth.Blocks:
    """Return the id and the entry of each range that a view lists for a topic."""
    return ranges_of(metadata_of(view, topic), topic)


@IdentityCached
def ranges_in(view: View) -> tuple[RangeId, ...]:
    """Return the ids of all ranges that a view lists."""
    return tuple(each for topic in topics_in(view) for each, _ in blocks_in(view, topic))


def range_entry(view: View, range_id: RangeId) -> Range | None:
    """Return a view's entry for a range (its keys, state and ancestors), or None."""
    return metadata_of(view, range_id.topic).ranges.get(range_id)


@IdentityCached
def listing_in(view: View, range_id: RangeId) -> truth.Listing:
    """Return the segments that a view lists for a range."""
    return segments_of(metadata_of(view, range_id.topic), range_id)


@IdentityCached
def segments_in(view: View, topic: TopicName) -> truth.Listing:
    """Return the segments that a view lists for all ranges of a topic."""
    listed = metadata_of(view, topic).segments.items()
    return tuple(sorted(pair for pair in listed if pair[0].range_id.topic == topic))


def sources_of(front: Frontend, range_id: RangeId) -> tuple[RangeId, ...]:
    """Return the ancestors of a range and then the range itself, from a frontend's view."""
    block = range_entry(front.view, range_id)
    return () if block is None else (*block.parents, range_id)


@IdentityCached
def seen_by(front: Frontend, range_id: RangeId) -> truth.Seen:
    """Return a frontend's state for one range, as the `Seen` value that invariants take."""
    block = range_entry(front.view, range_id)
    return truth.Seen(
        counter=front.offsets.get(range_id),
        sequence=front.sequences.get(range_id),
        head=front.heads.get(range_id),
        owed=front.rolling.get(range_id),
        awaited=front.fencing.get(range_id),
        listing=listing_in(front.view, range_id),
        journal=journal_of(front, range_id),
        is_recovered=range_id not in front.unrecovered,
        is_guessed=range_id in front.guessed,
        is_retired=block is not None and block.state is State.SEALED,
    )


def journal_of(front: Frontend, range_id: RangeId) -> tuple[Command, ...]:
    """Return the commands of a frontend's journal that may concern a range."""
    return tuple(each for each in front.journal or () if _may_concern_range(each, range_id))


def _may_concern_range(command: Command, range_id: RangeId) -> bool:
    """Return whether a command names a segment of this range, or names no segment at all."""
    segment_id = getattr(command, "segment_id", None)
    return segment_id is None or segment_id.range_id == range_id


@IdentityCached
def copy_of(log: Log) -> truth.Copy:
    """Convert one replica's log to `Copy`, the type that invariants take as an argument."""
    latch = log.latch
    fence = None if latch is None else (latch.end, latch.byte_size)
    return truth.Copy(log.start, log.records, fence)


@IdentityCached
def catalog_of(view: View) -> truth.Catalog:
    """Convert a view to a `Catalog`: each vnode's topics, ranges, segments and commits."""
    return Map(
        (vnode, truth.Shard(each.topics, each.ranges, each.segments, each.committed))
        for vnode, each in view.vnodes.items()
    )


def as_known(front: Frontend) -> truth.Known:
    """Return a frontend's view, cached heads and journal, as a `Known` value."""
    return truth.Known(catalog_of(front.view), front.heads, front.journal)


def as_viewed(read: PendingRead) -> truth.Viewed:
    """Convert a read of the control plane to the `Viewed` value that invariants take.

    Commands for vnodes that did not answer the read are left out.
    """
    since = tuple(
        each
        for each in read.since
        if (topic := topic_of(each)) is None or route(read.view, topic) not in read.unread
    )
    return truth.Viewed(catalog_of(read.view), read.unread, since)


def placement_rules(
    policies: Mapping[PolicyName, TopicPolicy], front: Frontend, topic: TopicName | None
) -> truth.Wish:
    """Return the rules by which a frontend must place the replicas of a topic's segments.

    If `topic` is None, only the frontend's options count, and no topic policy.
    """
    options = front.options
    known = None if topic is None else metadata_of(front.view, topic).topics.get(topic)
    policy = None if known is None or known.policy is None else policies.get(known.policy)
    return truth.Wish(
        options.brokers,
        options.replication_factor,
        options.spread_by if policy is None else policy.spread_by,
        options.broker_attributes,
        options.min_domains,
        options.placement_policy != "soft",
    )
