"""Reconstructs the commands that produce a view, for frontends that cannot load a view directly.

For example, a view with one sealed segment becomes `CreateTopic`, `RegisterSegment` and
`SealSegment`. The commands are a guess, so `command_log` applies them, and checks that they give
the same view.
"""

from collections.abc import Iterator
from functools import lru_cache

from malachi_model.checker.calls.wire_values import LoggedView, as_view
from malachi_model.reference.controlplane import Metadata, ranges_of, segments_of
from malachi_model.reference.vnodes import View, merged
from malachi_model.spec import commands, vocabulary
from malachi_model.spec.commands import Command
from malachi_model.spec.vocabulary import ByteSize, Millis, RangeId, Segment, SegmentId, Sequence

Timed = tuple[Command, Millis | None]
"""A command with the clock time at which it is applied."""
KEPT = 4096
"""The maximum number of views for which `command_log` caches its result."""


@lru_cache(KEPT)
def command_log(view: View) -> LoggedView | None:
    """Return the commands that would build a view from scratch, or None if none are found."""
    log = LoggedView(view.ring, tuple(metadata_commands(merged(view))))
    return log if as_view(log) == view else None


def metadata_commands(metadata: Metadata) -> Iterator[Timed]:
    """Yield the commands that rebuild this metadata on an empty control plane."""
    for name, topic in sorted(metadata.topics.items()):
        yield commands.CreateTopic(name, topic.keyspace_size.bit_length() - 1), None
        yield from topic_commands(metadata, name)
        if topic.policy is not None:
            yield commands.BindTopicPolicy(name, topic.policy), None
    for (group, name), positions in sorted(metadata.committed.items()):
        yield commands.CommitOffset(group, name, positions), None
    for name, topic in sorted(metadata.topics.items()):
        if topic.state is vocabulary.State.SEALED:
            yield commands.SealTopic(name), None
    yield from ((commands.BeginMigration(name), None) for name in sorted(metadata.migrating))


def topic_commands(metadata: Metadata, topic: vocabulary.TopicName) -> Iterator[Timed]:
    """Yield the commands that rebuild a topic's ranges and their segments.

    A range gets its segments right after it is created, and so before it is split or merged.
    """
    ranges = dict(ranges_of(metadata, topic))
    created = {RangeId(topic, Sequence(0))}
    for range_id, block in sorted(ranges.items()):
        if range_id not in created:
            *_, parent = block.parents
            # A range that is narrower than its parent comes from a split, which also creates its
            # sibling under the next id. Any other comes from a merge of its last two ancestors.
            if key_width(block) < key_width(ranges[parent]):
                created.add(RangeId(topic, Sequence(range_id.seq + 1)))
                yield commands.SplitRange(parent), None
            else:
                yield commands.MergeRanges(block.parents[-2], parent), None
        yield from range_commands(metadata, range_id)


def key_width(block: vocabulary.Range) -> int:
    """Return the number of key positions that a range covers."""
    return block.key_end - block.key_start


def range_commands(metadata: Metadata, range_id: RangeId) -> Iterator[Timed]:
    """Yield the commands that rebuild a range's segments in offset order.

    A gap is bridged by a temporary segment, which is deleted afterwards.
    """
    listed = segments_of(metadata, range_id)
    spare = SegmentId(range_id, Sequence(1 + max((one.seq for one, _ in listed), default=0)))
    end: vocabulary.Offset | None = None
    for segment_id, segment in sorted(listed, key=lambda pair: (pair[1].start_offset, pair[0])):
        has_gap = end is not None and end < segment.start_offset
        if end is not None and has_gap:
            gap = vocabulary.Count(segment.start_offset - end)
            yield commands.RegisterSegment(range_id, spare, segment.replica_set, end), None
            yield commands.SealSegment(spare, gap, ByteSize(0), Millis(0)), None
        yield from segment_commands(segment_id, segment)
        if has_gap:
            yield commands.DeleteSegment(spare), None
        if segment.length is not None:
            end = vocabulary.Offset(max(end or 0, segment.start_offset + segment.length))


def segment_commands(segment_id: SegmentId, segment: Segment) -> Iterator[Timed]:
    """Yield the commands that register a segment and, if it is sealed, seal it."""
    replicas, start = segment.replica_set, segment.start_offset
    opened = commands.RegisterSegment(segment.range_id, segment_id, replicas, start)
    yield opened, segment.opened_at
    if segment.length is not None:
        size, at = segment.byte_size or ByteSize(0), segment.sealed_at or Millis(0)
        yield commands.SealSegment(segment_id, segment.length, size, at), None
