"""A walk that replays every command that a view has to refuse.

Elsewhere the control plane refuses such a command, and the frontend may discard its own result. So
only a replay shows whether a port's copy of the state machine has each guard.
"""

from collections.abc import Iterator
from itertools import product
from random import Random

from bench.generators.porting.tour import Tour
from malachi_model.checker.support.values import grouped
from malachi_model.reference import controlplane
from malachi_model.spec import commands
from malachi_model.spec.replies import Refusal
from malachi_model.spec.vocabulary import ByteSize, Count, Offset, SegmentId, Sequence


def refusals(chance: Random) -> Iterator[Tour]:
    """Build ranges of several sizes and states in two topics, and replay what they refuse."""
    tour = Tour(chance)
    ranges = [tour.create("t", 3)]
    for _ in range(5):
        ranges += tour.reshape(commands.SplitRange(ranges.pop(0)))
    tour.reshape(commands.SplitRange(tour.create("t1", 3)))
    for range_id in ranges[:2]:
        tour.add_segment(range_id, tour.draw_records([range_id] * 2))
    tour.register(ranges[1])
    tour.add_segment(ranges[2], ())
    tour.open()
    metadata = tour.draft.metadata()
    by_reply = grouped((type(controlplane.apply(metadata, it)[1]), it) for it in _commands(tour))
    for reply, alike in by_reply.items():
        if issubclass(reply, Refusal):
            tour.call("replay_journal", commands=tuple(alike))
    tour.call("metadata")
    yield tour


def _commands(tour: Tour) -> Iterator[commands.Command]:
    """Yield each kind of command, for all topics, ranges and segments, and some unlisted ones."""
    metadata = tour.draft.metadata()
    ranges = sorted(metadata.ranges)
    yield from (commands.CreateTopic(topic, 1) for topic in tour.topics)
    yield from map(commands.SplitRange, ranges)
    yield from (commands.MergeRanges(first, second) for first, second in product(ranges, ranges))
    for range_id, number in product(ranges, (0, 1, 2)):
        segment_id, replicas = SegmentId(range_id, Sequence(number)), tour.draw_brokers(1)
        for start in (1, 2, 3):
            yield commands.RegisterSegment(range_id, segment_id, replicas, Offset(start))
        for length in (1, 3):
            yield commands.SealSegment(segment_id, Count(length), ByteSize(60), tour.draft.now)
        yield commands.SetSegmentReplicas(segment_id, replicas)
        yield commands.DeleteSegment(segment_id)
